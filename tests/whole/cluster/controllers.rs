//! The commands that change the quorum, and the administration of a cluster whose controllers are
//! not brokers.

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::elect_leaders::ElectLeadersRequest;
use ottla_launch::NodeCommand;
use serde_json::{Value, json};

use crate::lab::http::{http_address, shows};
use crate::lab::problems::{Health as _, report};
use crate::lab::run::{Done, run_against};
use crate::lab::{IDS, Lab, OTTLA, at, named, until};

/// How a node with these roles is started, if `--peers` names the first `voter_count` nodes.
fn command(lab: &Lab, id: i32, voter_count: usize, roles: &str) -> NodeCommand {
    let peers = named(&lab.quorum[..voter_count]);
    let listen = ["--listen", "127.0.0.1:0"];
    NodeCommand::new(OTTLA)
        .arguments(["node", "start", "--http", "127.0.0.1:0", "--data"])
        .arguments([lab.data(id)])
        .arguments(["--id", &id.to_string(), "--peers", &peers, "--roles", roles])
        .arguments(listen.iter().filter(|_| roles != "controller"))
}

/// The first `count` nodes vote and have these roles. The others are only brokers.
fn with_voters(count: usize, roles: &str) -> Lab {
    let mut lab = Lab::three();
    for id in IDS {
        let roles = if at(id) < count { roles } else { "broker" };
        lab.commands[at(id)] = command(&lab, id, count, roles);
    }
    lab.start_all();
    lab
}

impl Lab {
    fn through(&self, id: i32, line: &str) -> Done {
        run_against(&self.address(id).to_string(), line, "")
    }

    #[track_caller]
    fn json_through(&self, id: i32, line: &str) -> Value {
        serde_json::from_str(&self.through(id, &format!("{line} --json")).succeeded()).unwrap()
    }
}

#[test]
fn an_operator_chooses_the_voters_and_their_leader() {
    let lab = with_voters(2, "controller");
    let json = |line| lab.json_through(3, line);
    // The default replication factor counted the controllers as brokers.
    lab.through(3, "topic create t").succeeded();
    assert_eq!(json("quorum transfer 2")["leader"], 2);
    assert_eq!(json("quorum transfer")["leader"], 1);
    let removed = json("quorum remove 1");
    assert_eq!(
        (&removed["leader"], &removed["voters"]),
        (&json!(2), &json!([2]))
    );
    // Neither observer is due a vote, although there is only one voter.
    json("cluster health");
    for id in IDS {
        shows(&http_address(lab.node(id), "http"), "/readyz", &["200 OK"]);
    }
    for (line, words) in [
        ("quorum remove 1", "VOTER_NOT_FOUND"),
        ("quorum transfer 1", "node 1 is not a voter"),
        ("quorum remove 2", "majority"),
        ("quorum add 2", "already a voter"),
        ("quorum add 3", "cannot be a controller"),
        ("quorum add 9", "not a member"),
        ("broker decommission 2 --yes", "ottla quorum remove 2"),
    ] {
        lab.through(3, line).assert_failed(&[words]);
    }
    assert_eq!(lab.json_through(1, "quorum add 1")["voters"], json!([1, 2]));
}

#[test]
fn a_controller_that_is_no_broker_is_reported_and_answers_what_brokers_forward() {
    let mut lab = with_voters(1, "controller");
    lab.json_through(2, "cluster health --wait --brokers 2");
    let status = lab.json_through(2, "cluster status");
    assert_eq!(status["controller"], 1);
    let members = &status["quorum"]["members"];
    assert_eq!(members[0]["process_roles"], json!(["controller"]));
    assert_eq!(members[1]["process_roles"], json!(["broker"]));
    assert!(members[1]["address"].is_string());
    assert_eq!(
        lab.json_through(2, "broker list")["brokers"][0]["controller"],
        false
    );
    assert_eq!(lab.cluster(2).0, 2, "Kafka's clients need a broker");
    lab.json_through(1, "cluster upgrade");

    lab.write("password", "a password");
    let user = format!(
        "user create bob --new-password-file {}",
        lab.path("password").display()
    );
    for line in [
        "topic create t -p 1 -r 2",
        "topic alter t --partitions 2",
        "topic alter t --set min.insync.replicas=1",
        "topic delete t --yes",
        "topic restore t",
        &user,
        "cluster health --wait",
    ] {
        lab.through(2, line).succeeded();
    }
    run_against(&lab.address(2).to_string(), "produce t", "a\n").succeeded();
    let controller = http_address(lab.node(1), "http");
    let figures = [
        "ottla_controller_active 1",
        "ottla_cluster_active_brokers 2",
        "ottla_cluster_partitions 2",
    ];
    shows(&controller, "/metrics", &figures);

    // For an unclean election, the controller has to ask a broker about its logs.
    lab.stop(2);
    lab.kill(3);
    lab.spawn(2);
    lab.until_serves(2);
    shows(
        &controller,
        "/metrics",
        &["ottla_cluster_offline_partitions 2"],
    );
    let unclean = ElectLeadersRequest {
        election_type: 1,
        topic_partitions: None,
        timeout_ms: 30_000,
    };
    let result = lab.connect(2).call(2, &unclean, |response| {
        response.replica_election_results[0].partition_result[0].error_code
    });
    assert_eq!(result, ErrorCode::None);

    lab.start_all();
    let _leaving = lab.take(3);
    for line in [
        "cluster health --wait",
        "topic alter t --replication-factor 1",
        "broker decommission 3 --yes --wait",
    ] {
        lab.through(2, line).succeeded();
    }
    assert_eq!(
        lab.through(2, "consume t --from-beginning --exit")
            .succeeded(),
        "a\n"
    );
}

#[test]
fn health_and_doctor_name_a_controller_that_is_down() {
    let mut lab = Lab::three();
    lab.commands[at(3)] = command(&lab, 3, 3, "controller");
    lab.start_all();
    lab.json_through(1, "quorum transfer 1");
    lab.json_through(1, "cluster health --wait");
    lab.kill(3);
    for line in ["cluster health", "doctor"] {
        until(line, || {
            let done = lab.through(1, line);
            done.code() == 10 && done.stdout().contains("controller 3")
        });
    }
    until("the dry run sees that the majority would be lost", || {
        let done = lab.through(1, "quorum remove 2 --dry-run");
        done.stderr().contains("would not be a majority")
    });
    lab.json_through(1, "quorum remove 3 --dry-run");
    lab.json_through(1, "quorum remove 3");
    lab.json_through(1, "cluster health");
}

/// Clients cannot reach a separate controller, so a broker asks it.
#[test]
fn the_problems_of_a_separate_controller_are_listed_or_not_checked() {
    let mut lab = Lab::three();
    lab.commands[at(3)] = command(&lab, 3, 3, "controller").arguments(["-c", "num.io.threads=8"]);
    lab.start_all();
    lab.json_through(1, "quorum transfer 1");
    let broker = lab.address(1).to_string();
    let cluster = || report(&run_against(&broker, "cluster health --json", ""));
    assert_eq!(
        cluster.until_problem("setting-unused", "setting:num.io.threads")["node"],
        3
    );
    lab.kill(3);
    cluster.until_problem("controller-down", "node:3");
    assert_eq!(cluster.health()["not_checked"][0]["node"], 3);
    let series = r#"ottla_problems{code="controller-down",severity="error"} 1"#;
    shows(&http_address(lab.node(1), "http://"), "/metrics", &[series]);
    lab.start_all();
    cluster.until_cured("controller-down");
}

#[test]
fn the_last_node_that_can_be_the_controller_is_not_decommissioned() {
    let lab = with_voters(1, "broker,controller");
    lab.through(2, "broker decommission 1 --yes")
        .assert_failed(&["No other node can be the controller"]);
}
