//! A node behind a firewall.

use std::net::SocketAddr;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::produce::ProduceRequest;
use rustix::process::Signal;

use crate::lab::machine::Gate;
use crate::lab::problems::{Health as _, report};
use crate::lab::records::{PRODUCE_VERSION, batch, consume, produce_request};
use crate::lab::run::{run_against, signal};
use crate::lab::{Lab, free_address, until};
use crate::repair::{create, until_in_sync};

/// Three nodes, the gate in front of the third one's quorum port, and the address behind it.
fn gated() -> (Lab, Gate, SocketAddr) {
    let mut lab = Lab::three();
    let behind = free_address();
    let gate = Gate::open(lab.quorum[2], behind);
    lab.add_flags(3, &["--quorum-listen", &behind.to_string()]);
    lab.start_all();
    (lab, gate, behind)
}

/// N1. The node won the election and fenced the others. As a mere broker, it acknowledged writes
/// into a deleted topic.
#[test]
fn a_node_whose_quorum_port_is_closed_fences_only_itself() {
    let (lab, gate, behind) = gated();
    lab.let_control(1);
    create(&lab, &[3], &[]);
    lab.until_written(3);
    drop(gate);
    let through = |id| {
        report(&run_against(
            &lab.address(id).to_string(),
            "cluster health --json",
            "",
        ))
    };
    (|| through(1)).until_problem("link-broken", "node:3");
    (|| through(1)).until_problem("broker-down", "broker:3");
    (|| through(3)).until_problem("metadata-stale", "broker:3");
    assert_eq!(lab.try_write(3), ErrorCode::NotLeaderOrFollower);

    let _gate = Gate::open(lab.quorum[2], behind);
    lab.until_cured("metadata-stale");
    lab.until_cured("link-broken");
    lab.until_written(3);
}

#[test]
fn a_controller_that_hears_no_broker_hands_over() {
    let (lab, gate, _) = gated();
    lab.let_control(3);
    create(&lab, &[3, 1, 2], &[]);
    drop(gate);
    lab.until_written(1);
}

#[test]
fn a_leader_that_its_followers_cannot_reach_loses_its_partitions_and_returns() {
    let mut lab = Lab::three();
    let front = free_address();
    lab.add_flags(3, &["--advertise", &front.to_string()]);
    lab.start_all();
    let gate = Gate::open(front, lab.address(3));
    lab.let_control(3);
    create(&lab, &[3, 1, 2], &[]);
    drop(gate);
    assert_eq!(until_in_sync(&lab, &[1, 2]), 1);
    // Only a controller reports this, so node 3 has handed over.
    lab.until_problem("broker-sidelined", "broker:3");
    lab.until_written(1);

    // The ISR needs the sidelined replica back.
    lab.stop(2);
    assert_eq!(until_in_sync(&lab, &[1, 3]), 1);
    let _gate = Gate::open(front, lab.address(3));
    lab.start_all();
    until("the cluster is healthy", || {
        lab.try_run("cluster health", "").code() == 0
    });
}

/// R14. Sidelining cut off what such a leader had acknowledged, and it went on acknowledging while
/// it stopped.
#[test]
fn an_unreachable_leader_keeps_its_partition_until_its_followers_have_its_records() {
    let mut lab = Lab::three();
    let front = free_address();
    lab.add_flags(3, &["--advertise", &front.to_string()]);
    lab.start_all();
    let gate = Gate::open(front, lab.address(3));
    lab.let_control(1);
    create(&lab, &[3, 1, 2], &[]);
    drop(gate);
    let mut client = lab.connect(3);
    let mut write = |value| {
        let records = batch(&[value]);
        let request = ProduceRequest {
            timeout_ms: 100,
            ..produce_request("t", 1, &records)
        };
        client.call(PRODUCE_VERSION, &request, |it| {
            it.responses[0].partition_responses[0].error_code
        })
    };
    assert_eq!(write("alone"), ErrorCode::None);
    let problem = lab.until_problem("broker-sidelined", "broker:3");
    let cure = problem["cure"].to_string();
    assert!(cure.contains("do not restart it"), "{cure}");
    until("the leader stops holding writes", || {
        write("sidelined") == ErrorCode::None
    });

    let behind = lab.address(3);
    let stopping = lab.take(3);
    signal(stopping.id(), Signal::TERM);
    until("the broker acknowledges nothing alone", || {
        write("stopping") == ErrorCode::RequestTimedOut
    });
    let _gate = Gate::open(front, behind);
    let leader = until_in_sync(&lab, &[1, 2]);
    lab.until_written(leader);
    assert_eq!(
        consume(&mut lab.connect(leader), "t")[..2],
        ["alone", "sidelined"]
    );
}

/// Writes with `acks=all` waited for `replica.lag.time.max.ms`, and health said "healthy"
/// meanwhile.
#[test]
fn a_follower_replaces_a_connection_that_a_firewall_has_forgotten() {
    let mut lab = Lab::three();
    let front = free_address();
    lab.add_flags(3, &["--advertise", &front.to_string()]);
    // No other timeout ends the wait.
    for setting in [
        "replica.lag.time.max.ms=600000",
        "request.timeout.ms=600000",
        "broker.sideline.enable=false",
    ] {
        for id in [1, 2, 3] {
            lab.add_flags(id, &["-c", setting]);
        }
    }
    lab.start_all();
    let gate = Gate::open(front, lab.address(3));
    lab.let_control(1);
    create(&lab, &[3, 1], &[]);
    for _ in 0..3 {
        lab.until_written(3);
    }
    gate.forget_connections();
    lab.until_written(3);
    assert_eq!(until_in_sync(&lab, &[1, 3]), 3);
}
