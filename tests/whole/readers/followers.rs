//! Consumers at a follower that is out of sync.

use std::net::SocketAddr;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::fetch::FetchRequest;
use rustix::process::Signal;

use super::{Fetched, fetch, request};
use crate::lab::client::Client;
use crate::lab::machine::Gate;
use crate::lab::run::signal;
use crate::lab::{Lab, free_address, until_answer};
use crate::repair::{create, fill, until_in_sync};

const SELECTOR: &str =
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Makes a node advertise an address at which the test opens a [`Gate`].
fn advertise_gate(lab: &mut Lab, id: i32) -> SocketAddr {
    let front = free_address();
    lab.add_flags(id, &["--advertise", &front.to_string()]);
    front
}

fn until_served(client: &mut Client, offset: i64) {
    until_answer(
        || fetch(client, &request("t", offset, 1)),
        |it| it.full == [offset],
    );
}

fn until_error(client: &mut Client, offset: i64, error: ErrorCode) {
    until_answer(
        || fetch(client, &request("t", offset, 1)),
        |it| *it == Fetched::nothing(error),
    );
}

/// The error and the preferred read replica in the answer.
fn redirection(client: &mut Client, request: &FetchRequest<'_>) -> (ErrorCode, i32) {
    client.call(12, request, |it| {
        let partition = &it.responses[0].partitions[0];
        (partition.error_code, partition.preferred_read_replica)
    })
}

/// Regression: it refused every fetch, so some libraries got nothing while it was sidelined.
#[test]
fn a_sidelined_follower_serves_its_records_and_gives_up_its_consumers_when_it_cannot_copy() {
    let mut lab = Lab::three();
    lab.configure("PLAINTEXT", &[SELECTOR]);
    let leader_front = advertise_gate(&mut lab, 1);
    let follower_front = advertise_gate(&mut lab, 3);
    lab.start_all();
    let leader_gate = Gate::open(leader_front, lab.address(1));
    let follower_gate = Gate::open(follower_front, lab.address(3));
    lab.let_control(2);
    create(&lab, &[3, 1, 2], &[]);
    drop(follower_gate);
    assert_eq!(until_in_sync(&lab, &[1, 2]), 1);
    lab.until_written(1);
    let mut client = lab.connect(3);
    until_served(&mut client, 0);

    let mut beyond_end = request("t", 50, 1);
    for last_fetched_epoch in [-1, 0, 1] {
        beyond_end.topics[0].partitions[0].last_fetched_epoch = last_fetched_epoch;
        let answer = fetch(&mut client, &beyond_end);
        assert_eq!(answer.error, ErrorCode::NotLeaderOrFollower);
    }

    // Only a consumer that has missed no election is redirected.
    beyond_end.rack_id = "near".into();
    for (leader_epoch, preferred) in [(-1, 1), (0, -1)] {
        beyond_end.topics[0].partitions[0].current_leader_epoch = leader_epoch;
        assert_eq!(redirection(&mut client, &beyond_end).1, preferred);
    }

    // The follower still counts as copying when the leader's answers have long omitted the partition.
    let mut long_wait = request("t", 1, 1);
    long_wait.max_wait_ms = 5000;
    fetch(&mut client, &long_wait);
    for _ in 0..3 {
        until_error(&mut client, 1, ErrorCode::None);
    }

    drop(leader_gate);
    until_error(&mut client, 1, ErrorCode::NotLeaderOrFollower);
    until_served(&mut client, 0);
}

/// Its metadata still show it in the ISR.
#[test]
fn a_follower_that_hears_no_other_node_gives_up_the_consumers_at_its_end() {
    let mut lab = Lab::three();
    let short_session = [
        "broker.session.timeout.ms=4000",
        "broker.heartbeat.interval.ms=500",
    ];
    lab.configure("PLAINTEXT", &[&[SELECTOR], &short_session[..]].concat());
    lab.start_all();
    create(&lab, &[1, 2, 3], &[]);
    lab.until_written(1);
    let mut client = lab.connect(3);
    until_served(&mut client, 0);
    until_error(&mut client, 50, ErrorCode::OffsetOutOfRange);
    // Repeated fetches let the partition rest, and no change of the replica will wake it.
    for _ in 0..3 {
        until_error(&mut client, 1, ErrorCode::None);
    }

    for id in [1, 2] {
        signal(lab.node(id).id(), Signal::STOP);
    }
    until_error(&mut client, 1, ErrorCode::NotLeaderOrFollower);
    until_error(&mut client, 50, ErrorCode::NotLeaderOrFollower);
    until_served(&mut client, 0);
    let mut with_rack = request("t", 1, 1);
    with_rack.rack_id = "near".into();
    assert_eq!(redirection(&mut client, &with_rack), (ErrorCode::None, 1));
}

#[test]
fn a_follower_serves_no_record_that_an_unclean_election_has_discarded() {
    let mut lab = Lab::three();
    let front = advertise_gate(&mut lab, 2);
    lab.start_all();
    let settings = [
        ("min.insync.replicas", "1"),
        ("unclean.leader.election.enable", "true"),
    ];
    create(&lab, &[1, 2], &settings);
    lab.stop(2);
    lab.until_written(1);
    lab.stop(1);
    lab.spawn(2);
    lab.until_serves(2);
    let gate = Gate::open(front, lab.address(2));
    until_in_sync(&lab, &[2]);
    // Node 1 never learns that its log differs from that of node 2.
    drop(gate);
    lab.start_all();
    until_in_sync(&lab, &[2]);
    assert_eq!(
        fetch(&mut lab.connect(1), &request("t", 0, 1)),
        Fetched::nothing(ErrorCode::NotLeaderOrFollower)
    );
}

/// Regression: the offset was out of range there, so a consumer reset its group's position.
#[test]
fn a_follower_with_a_new_disk_sends_a_consumer_to_the_leader() {
    let mut lab = Lab::start_three();
    fill(&lab, &[1, 2]);
    lab.run(
        "broker config set follower.replication.throttled.rate=0",
        "",
    );
    lab.run(
        "topic alter t --set follower.replication.throttled.replicas=*",
        "",
    );
    lab.stop(2);
    lab.wipe(2);
    lab.start_all();
    let answer = fetch(&mut lab.connect(2), &request("t", 60, 1));
    assert_eq!(answer.error, ErrorCode::NotLeaderOrFollower);
    assert_ne!(
        lab.json("topic describe t")["topics"][0]["partitions"][0]["isr"][1],
        2
    );
}
