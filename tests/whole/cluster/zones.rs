//! Clusters in racks: what they survive, where their votes go, and how they heal.
//!
//! Healing copies nothing to a disk that is more than 80 % full, so these tests need a temporary
//! directory with more room than that.

use ottla_launch::NodeProcess;
use serde_json::{Value, json};

use crate::lab::http::{http_address, shows};
use crate::lab::problems::Health as _;
use crate::lab::{IDS, Lab, until, until_answer};

/// Three founders, and the topic `t` with one replica and one record on each.
fn founders_in(racks: [&str; 3]) -> Lab {
    let mut lab = Lab::three();
    for (id, rack) in IDS.into_iter().zip(racks) {
        lab.add_flags(id, &["--rack", rack]);
    }
    lab.start_all();
    lab.run("cluster health --wait --brokers 3", "");
    lab.run("quorum transfer 1", "");
    lab.run("topic create t -p 1 -r 3", "");
    lab.run("produce t", "first\n");
    lab
}

fn join(lab: &Lab, id: i32, rack: &str) -> NodeProcess {
    let command = lab
        .joiner(id)
        .arguments(["--id", &id.to_string(), "--rack", rack]);
    let node = command.start().unwrap();
    until("the node is live", || lab.cluster(1).1.contains(&id));
    node
}

fn until_replicas(lab: &Lab, ids: [i64; 3]) {
    until("the replicas have moved", || {
        lab.whole("t")
            .is_some_and(|it| it[0].len() == 3 && ids.iter().all(|id| it[0].contains(id)))
    });
}

#[track_caller]
fn assert_has(text: &str, words: &str) {
    assert!(text.contains(words), "{text}");
}

fn message(problem: &Value) -> &str {
    problem["message"].as_str().unwrap()
}

#[test]
fn a_third_rack_gets_a_vote_by_itself_and_replicas_from_a_plan() {
    let lab = founders_in(["a", "a", "b"]);
    let without_a = json!({"kind": "rack", "name": "a", "stops_quorum": true, "stopped_partitions": 1, "partitions": ["t-0"]});
    assert_eq!(
        lab.json("cluster status")["survival"]["losses"][0],
        without_a
    );
    let series = [
        r#"ottla_cluster_loss_stops_quorum{kind="rack",name="a"} 1"#,
        r#"ottla_cluster_loss_stops_partitions{kind="rack",name="b"} 0"#,
    ];
    shows(&http_address(lab.node(1), "http://"), "/metrics", &series);
    lab.until_cured("rack-critical");

    let _fourth = join(&lab, 4, "c");
    until("rack c has a vote", || lab.voters() == [1, 3, 4]);
    assert_has(
        message(&lab.until_problem("rack-critical", "rack:a")),
        "1 of the partitions",
    );
    let plan = lab.run("reassign plan --balance --out -", "");
    lab.run("reassign apply - --wait", &plan);
    lab.until_cured("rack-critical");
    until("the status says so", || {
        lab.run("cluster status", "")
            .contains("survive the loss of any one node or rack")
    });
    let warnings = lab.try_run("broker decommission 4 --dry-run", "").stderr();
    assert_has(&warnings, "the loss of rack a would stop t-0");
    assert_has(
        &warnings,
        "the quorum would stop without any one of: rack a",
    );
}

#[test]
fn a_voter_that_the_operator_adds_stays_and_one_that_the_operator_removes_stays_out() {
    let lab = founders_in(["a", "b", "c"]);
    let _fourth = join(&lab, 4, "a");
    lab.run("quorum add 4", "");
    lab.run("quorum remove 3", "");
    assert_has(
        message(&lab.until_problem("rack-critical", "rack:a")),
        "no majority",
    );
    assert_eq!(lab.voters(), [1, 2, 4]);
    let _fifth = join(&lab, 5, "c");
    until("the leader has given up its own vote", || {
        lab.voters() == [2, 4, 5]
    });
}

#[test]
fn a_dead_brokers_replica_is_replaced_once_its_rack_has_a_destination() {
    let mut lab = founders_in(["a", "b", "c"]);
    lab.kill(3);
    assert_has(
        message(&lab.until_problem("healing-blocked", "broker:3")),
        "no other broker",
    );
    let _fourth = join(&lab, 4, "c");
    assert_has(
        message(&lab.until_problem("healing-pending", "broker:3")),
        "1 due in",
    );
    lab.until_cured("healing-blocked");
    lab.run("broker config set balance.repair.after.ms=1s", "");
    lab.until_problem("broker-lost", "broker:3");
    lab.until_cured("healing-pending");
    lab.until_cured("healing-blocked");
    until_replicas(&lab, [1, 2, 4]);

    lab.start_all();
    lab.until_cured("broker-lost");
    assert_has(
        message(&lab.until_problem("stray-logs", "directory:")),
        "-stray: 1, with 1 MiB",
    );
    assert!(lab.json("broker describe 3")["directories"][0]["stray_bytes"].as_u64() > Some(0));
    assert_eq!(lab.run("consume t --from-beginning --exit", ""), "first\n");
}

/// Regression: partitions that fit into one fetch were copied at any speed, and a lower rate was
/// ignored. The topic showed four replicas meanwhile.
#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "only time shows that the copy stays paused"
)]
fn a_repair_keeps_to_a_low_rate_until_the_operator_raises_it() {
    let mut lab = founders_in(["a", "b", "c"]);
    lab.run("topic create empty -p 1 -r 3", "");
    lab.run("produce t", &"x".repeat(100_000));
    let _fourth = join(&lab, 4, "c");
    assert_eq!(
        lab.json("reassign status")["healing_bytes_per_second"],
        32 << 20
    );
    lab.run(
        "broker config set follower.replication.throttled.rate=100",
        "",
    );
    lab.run("broker config set balance.repair.after.ms=1s", "");
    lab.kill(3);
    let moves = || lab.json("reassign status")["moves"].clone();
    let is_waiting = |moves: &Value| moves[1].is_null() && moves[0]["topic"] == "t";
    until_answer(moves, is_waiting);
    std::thread::sleep(std::time::Duration::from_secs(2));
    assert!(is_waiting(&moves()));
    // The rate was once spent on a first answer that the new replica dropped.
    until_answer(moves, |it| it[0]["copied_bytes"].as_u64() > Some(0));
    assert_eq!(lab.json("reassign status")["healing_bytes_per_second"], 100);
    assert_has(
        message(&lab.until_problem("healing-pending", "broker:3")),
        "copies 100 bytes a second",
    );
    assert_eq!(
        lab.json("topic describe t")["topics"][0]["replication_factor"],
        3
    );
    let listed = lab.run("topic list", "");
    assert!(!listed.contains('4'), "{listed}");

    lab.run(
        "broker config set follower.replication.throttled.rate=1000000",
        "",
    );
    until_replicas(&lab, [1, 2, 4]);
}

/// Regression: the table named only `__consumer_offsets`, and nothing mentioned the empty broker.
#[test]
fn the_status_names_the_topics_at_risk_and_the_doctor_an_empty_broker() {
    let lab = founders_in(["a", "a", "b"]);
    lab.run("consume t --group g --from-beginning -n 1", "");
    let status = lab.run("cluster status", "");
    assert_has(&status, "t, __consumer_offsets");
    let advice = || lab.try_run("doctor", "").stdout();
    assert!(!advice().contains("less than half"));
    let _fourth = join(&lab, 4, "b");
    until_answer(advice, |said| {
        said.contains("advice: some brokers have less than half of their share of the replicas (broker 4 has 0 of")
    });
}

#[test]
fn a_decommission_and_a_new_factor_wait_for_a_rack_that_is_only_down() {
    let lab = founders_in(["a", "b", "c"]);
    let _fourth = join(&lab, 4, "a");
    join(&lab, 5, "d").kill().unwrap();
    lab.until_live(&[1, 2, 3, 4]);
    lab.try_run("topic alter t --replication-factor 4", "")
        .assert_failed(&["start or decommission broker 5"]);
    lab.try_run("topic alter t -r 4 --set min.insync.replicas=3", "")
        .assert_failed(&["start or decommission broker 5"]);
    let minimum = lab.run("topic config get t min.insync.replicas", "");
    assert!(
        !minimum.contains('3'),
        "the refused command has set {minimum}"
    );
    assert_has(
        &lab.try_run("broker decommission 3 --yes", "").stderr(),
        "start or decommission broker 5",
    );
    assert_has(
        message(&lab.until_problem("move-blocked", "broker:3")),
        "the rack of broker 5",
    );
    assert_has(
        &lab.try_run("reassign status", "").stderr(),
        "start or decommission broker 5",
    );
    lab.run("broker recommission 3", "");
    lab.until_cured("move-blocked");
    lab.run("broker config set balance.repair.after.ms=1s", "");
    lab.until_problem("broker-lost", "broker:5");
    lab.run("topic alter t --replication-factor 4 --wait", "");
}

/// The advised `reassign cancel` was refused, and the decommission waited for ever.
#[test]
fn cancelling_gives_a_decommission_another_target() {
    let mut lab = founders_in(["a", "a", "a"]);
    join(&lab, 4, "a").kill().unwrap();
    let _fifth = join(&lab, 5, "a");
    lab.until_live(&[1, 2, 3, 5]);
    let plan = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2,4]}]}"#;
    lab.run("reassign apply - --force", plan);
    lab.run("broker decommission 3 --yes", "");
    let _leaving = lab.take(3);
    lab.until_problem("move-blocked", "broker:4");
    assert_has(
        &lab.run("reassign status", ""),
        "`ottla reassign cancel --all` chooses other targets",
    );
    assert_has(&lab.run("reassign cancel --all", ""), "retargeted");
    until_replicas(&lab, [1, 2, 5]);
}
