//! Problems of brokers, of the quorum and of partitions.

use rustix::process::Signal;

use crate::lab::http::{http_address, shows};
use crate::lab::problems::{Health as _, report};
use crate::lab::run::{run_against, signal};
use crate::lab::{Lab, at, free_address, until};
use crate::repair::create;

#[test]
fn a_stopped_broker_is_named_with_its_partitions_and_keeps_its_age() {
    let mut lab = Lab::start_three();
    create(&lab, &[3], &[]);
    lab.run("cluster health --wait --brokers 3", "");
    lab.run("quorum transfer 1", "");
    lab.run("topic create shared -p 1 -r 3", "");
    lab.stop(3);
    let since = lab.until_problem("broker-down", "broker:3")["since_ms"].clone();
    lab.until_problem("partition-leaderless", "partition:t-0");
    lab.until_problem("partition-under-replicated", "partition:shared-0");
    assert_eq!(
        lab.until_problem("broker-down", "broker:3")["since_ms"],
        since
    );
    let series = r#"ottla_problems{code="broker-down",severity="error"} 1"#;
    shows(&http_address(lab.node(1), "http://"), "/metrics", &[series]);
    let plan = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[3,1]}]}"#;
    lab.run("reassign apply - --force", plan);
    lab.until_problem("move-unfinished", "partition:t-0");

    lab.start_all();
    lab.until_cured("broker-down");
    lab.until_cured("partition-leaderless");
    lab.until_cured("partition-under-replicated");
    lab.until_cured("move-unfinished");
}

/// Health said "healthy" while neither clients nor followers could reach a leader.
#[test]
fn a_live_broker_that_nobody_reaches_is_an_error() {
    let mut lab = Lab::three();
    let correct = lab.commands[at(3)].clone();
    let closed = format!("advertised.listeners=PLAINTEXT://{}", free_address());
    lab.commands[at(3)] = correct.clone().arguments(["--config", &closed]);
    lab.add_flags(1, &["-c", "broker.sideline.enable=false"]);
    lab.start_all();
    create(&lab, &[3, 1], &[]);
    assert_eq!(
        lab.until_problem("broker-unreachable", "broker:3")["severity"],
        "error"
    );
    assert_eq!(
        lab.until_problem("leader-unreachable", "broker:3")["node"],
        1
    );

    let taken = format!(
        "advertised.listeners=PLAINTEXT://localhost:{}",
        lab.address(2).port()
    );
    lab.commands[at(3)] = correct.clone().arguments(["--config", &taken]);
    lab.stop_and_restart(3);
    lab.until_health(|it| {
        it["missing"]
            .to_string()
            .contains("leads to another broker")
    });

    lab.commands[at(3)] = correct;
    lab.stop_and_restart(3);
    lab.until_cured("broker-unreachable");
    lab.until_cured("leader-unreachable");
}

#[test]
fn a_node_that_is_due_to_vote_is_awaited_until_it_has_caught_up() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &["broker.session.timeout.ms=600000"]);
    lab.run("cluster health --wait --brokers 3", "");
    lab.run("quorum transfer 1", "");
    let join = ["--id", "4", "--join", &lab.quorum[0].to_string()];
    let spare = lab.command(4, "").arguments(join).start().unwrap();
    lab.run("cluster health --wait --brokers 4", "");
    signal(spare.id(), Signal::STOP);
    lab.until_problem("broker-unreachable", "broker:4");
    until("node 3 has lost its vote", || {
        lab.try_run("quorum remove 3", "").code() == 0
    });
    lab.until_problem("voter-awaited", "node:4");
    signal(spare.id(), Signal::CONT);
    lab.until_cured("voter-awaited");
}

#[test]
fn the_bootstrap_addresses_must_lead_to_one_running_cluster() {
    let mut lab = Lab::alone();
    let mut other = Lab::start();
    lab.until_problem("cluster-unreachable", "address:127.0.0.1");
    lab.start_all();
    lab.until_cured("cluster-unreachable");

    let bootstrap = format!("{},{}", lab.address(1), other.address(1));
    let both = || report(&run_against(&bootstrap, "cluster health --json", ""));
    both.until_problem("clusters-mixed", &format!("address:{}", other.address(1)));
    other.stop(1);
    both.until_cured("clusters-mixed");
}
