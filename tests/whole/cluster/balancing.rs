//! Invariant H3: moves to a node whose settings differ, and what commands say about balancing.

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};

use crate::lab::problems::Health as _;
use crate::lab::{IDS, Lab, until, until_answer};
use crate::repair::create;

const FOR_EVER: [&str; 2] = ["-c", "log.retention.ms=-1"];
const TO_NODE_3: &str =
    r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[3]}]}"#;

/// Nodes 1 and 2 have these flags, and node 3 keeps records for a week. The topic `t` is on node 1.
fn with_odd_third_node(flags: &[&str]) -> Lab {
    let mut lab = Lab::three();
    lab.add_flags(1, flags);
    lab.add_flags(2, flags);
    lab.add_flags(3, &["-c", "log.retention.ms=604800000"]);
    lab.start_all();
    lab.until_live(&IDS);
    create(&lab, &[1], &[]);
    lab
}

#[test]
fn a_move_that_shortens_the_retention_is_refused_whoever_asks_for_it() {
    let mut lab = with_odd_third_node(&FOR_EVER);
    let refused = lab.try_run("reassign apply - --force", TO_NODE_3);
    assert_eq!(refused.code(), 1);
    let cure = "set retention.ms=-1 on the topic";
    assert!(refused.stdout().contains(cure), "{}", refused.stdout());
    assert!(lab.run("reassign plan --to 3", "").contains(cure));

    // Kafka's tools send this request, which moved the partition.
    let partitions = vec![ReassignablePartition {
        partition_index: 0,
        replicas: Some(vec![3]),
    }];
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 30_000,
        topics: vec![ReassignableTopic {
            name: "t".into(),
            partitions,
        }],
        ..AlterPartitionReassignmentsRequest::default()
    };
    lab.connect(1).call(0, &request, |it| {
        let answer = &it.responses[0].partitions[0];
        assert_eq!(answer.error_code, ErrorCode::InvalidReplicaAssignment);
        assert!(answer.error_message.as_ref().unwrap().contains(cure));
    });

    // A decommission prefers node 2, and is refused once that one takes no replicas.
    lab.run("broker decommission 1 --dry-run", "");
    lab.run("broker decommission 2 --yes", "");
    let _leaving = lab.take(2);
    until_answer(
        || {
            lab.try_run("broker decommission 1 --dry-run --force", "")
                .stderr()
        },
        |said| said.contains("cannot be decommissioned") && said.contains(cure),
    );

    lab.run("topic alter t --set retention.ms=-1", "");
    until("the topic's own setting counts", || {
        lab.try_run("reassign apply - --wait", TO_NODE_3).code() == 0
    });
}

#[test]
fn a_plan_warns_of_a_lower_size_limit_and_refuses_a_node_without_the_store() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("remote.storage.url=file://{}", store.path().display());
    let lab = with_odd_third_node(&["-c", "message.max.bytes=9000000", "-c", &url]);
    let allowed = lab.try_run("reassign apply - --dry-run", TO_NODE_3);
    allowed.succeeded();
    assert!(
        allowed
            .stderr()
            .contains("set message.max.bytes=9000000 on broker 3")
    );
    until("the topic is tiered", || {
        lab.try_run("topic alter t --set remote.storage.enable=true", "")
            .code()
            == 0
    });
    until_answer(
        || {
            lab.try_run("reassign apply - --dry-run", TO_NODE_3)
                .stdout()
        },
        |said| said.contains("broker 3 has no remote.storage.url"),
    );
}

#[test]
fn health_names_the_setting_that_keeps_a_node_empty_and_commands_mention_balancing() {
    let mut lab = with_odd_third_node(&FOR_EVER);
    lab.run("topic alter t --partitions 6", "");
    let plan = lab.run("reassign plan --to 1,2 --balance --out -", "");
    lab.run("reassign apply - --wait", &plan);
    assert_eq!(lab.json("reassign status")["automatic_balancing"], false);
    lab.run("reassign auto on", "");
    let problem = lab.until_problem("balancing-blocked", "setting:log.retention.ms");
    assert!(problem["cure"].as_str().unwrap().contains("broker 3"));
    let status = lab.try_run("reassign status", "");
    assert!(status.stdout().contains("automatic balancing is on"));
    assert!(status.stderr().contains("log.retention.ms"));
    let planned = lab.try_run("reassign plan --balance", "");
    assert!(planned.stderr().contains("broker 3 does not get its share"));
    assert!(!lab.try_run("doctor", "").stdout().contains("auto on"));

    lab.stop(3);
    lab.add_flags(3, &FOR_EVER);
    lab.start_all();
    lab.until_cured("balancing-blocked");
    until("node 3 has its share", || {
        let on_third = |all: Vec<Vec<i64>>| all.iter().filter(|it| **it == [3]).count();
        lab.whole("t").map(on_third) == Some(2)
    });
    let plan = lab.run("reassign plan --to 1 --out -", "");
    let applied = lab.try_run("reassign apply - --dry-run", &plan).stderr();
    assert!(applied.contains("`ottla reassign auto off`"), "{applied}");
}

#[test]
fn a_decommission_whose_target_is_down_gets_no_other_that_shortens_the_retention() {
    let mut lab = with_odd_third_node(&FOR_EVER);
    lab.kill(2);
    lab.until_live(&[1, 3]);
    lab.run("reassign apply - --force", &TO_NODE_3.replace("[3]", "[2]"));
    lab.run("broker decommission 1 --yes", "");
    assert_eq!(lab.try_run("reassign cancel --all", "").code(), 1);
    lab.run("broker config set balance.repair.after.ms=1s", "");
    let problem = lab.until_problem("move-blocked", "broker:1").to_string();
    assert!(
        problem.contains("broker 3 keeps fewer records"),
        "{problem}"
    );
}
