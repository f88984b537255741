//! R14: planned changes of a leader under a load with `acks=1`.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::elect_leaders::ElectLeadersRequest;
use rustix::process::Signal;

use crate::http_produce::post;
use crate::lab::problems::Health as _;
use crate::lab::records::{batch, consume, produce};
use crate::lab::run::{run_against, signal};
use crate::lab::{Lab, assert_says, until};
use crate::repair::{create, until_in_sync};

/// Writes to one broker as fast as it answers, and returns the values that it has acknowledged.
fn write(lab: &Lab, id: i32, is_over: &AtomicBool) -> Vec<String> {
    let mut client = lab.connect(id);
    let mut acknowledged = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let value = format!("{id}-{}", acknowledged.len());
        if produce(&mut client, "t", 1, &batch(&[&value])).0 == ErrorCode::None {
            acknowledged.push(value);
        }
    }
    acknowledged
}

/// The old leader went on acknowledging until it heard of its successor, and then cut those records
/// off. Later it stored records that it refused, so their retries repeated them.
#[test]
fn preferred_elections_a_drain_and_a_move_lose_no_record() {
    let lab = Lab::start_three();
    create(&lab, &[1, 2, 3], &[]);
    let is_over = AtomicBool::new(false);
    let acknowledged: Vec<_> = thread::scope(|scope| {
        let writers = [1, 2, 3].map(|id| {
            let lab = &lab;
            let is_over = &is_over;
            scope.spawn(move || write(lab, id, is_over))
        });
        let changes = scope.spawn(|| change_leaders(&lab)).join();
        is_over.store(true, Ordering::Relaxed);
        changes.unwrap();
        let written = writers.into_iter().map(|it| it.join().unwrap());
        written.flatten().collect()
    });
    let leader = until_in_sync(&lab, &[1, 3]);
    let mut client = lab.connect(leader);
    until("the last write is committed", || {
        produce(&mut client, "t", -1, &batch(&["last"])).0 == ErrorCode::None
    });
    let mut stored = BTreeSet::new();
    let mut repeated = consume(&mut client, "t");
    repeated.retain(|it| !stored.insert(it.clone()));
    assert_eq!(repeated, [] as [String; 0]);
    let lost = acknowledged.iter().filter(|it| !stored.contains(*it));
    assert_eq!(lost.collect::<Vec<_>>(), [] as [&String; 0]);
    assert!(acknowledged.iter().any(|it| it.starts_with('3')));
}

/// The refusal of a held write did not say that nothing was appended, so the sender got "outcome
/// unknown".
#[test]
fn records_from_http_are_written_once_through_planned_changes() {
    let lab = Lab::start_three();
    create(&lab, &[1, 2, 3], &[]);
    thread::scope(|scope| {
        let changes = scope.spawn(|| change_leaders(&lab));
        for offset in (0..u64::MAX).take_while(|_| !changes.is_finished()) {
            let (status, answer) = post(&lab, "/topics/t", "", "record");
            assert_eq!(status, 200, "{answer}");
            assert_eq!(answer["offset"], offset);
        }
    });
}

fn change_leaders(lab: &Lab) {
    for replicas in [[2, 3, 1], [3, 1, 2], [1, 2, 3]].repeat(3) {
        lab.assign(&replicas);
        let request = ElectLeadersRequest {
            topic_partitions: None,
            timeout_ms: 60_000,
            ..ElectLeadersRequest::default()
        };
        let mut client = lab.connect(1);
        let code = client.call(2, &request, |it| it.error_code);
        assert_eq!(code, ErrorCode::None);
        until("all nodes know the preferred leader", || {
            until_in_sync(lab, &[1, 2, 3]) == replicas[0]
        });
    }
    lab.run("broker drain 1", "");
    until("the drained broker hands over", || {
        until_in_sync(lab, &[1, 2, 3]) == 2
    });
    lab.assign(&[3, 1]);
    until_in_sync(lab, &[1, 3]);
}

/// Node 1 leads the quorum and the partition, and node 2 stays in the ISR however long it is
/// frozen.
fn with_frozen_follower() -> Lab {
    let mut lab = Lab::three();
    lab.listen(
        "PLAINTEXT",
        &[
            "broker.session.timeout.ms=600000",
            "replica.lag.time.max.ms=600000",
        ],
    );
    lab.run("cluster health --wait --brokers 3", "");
    lab.run("quorum transfer 1", "");
    create(&lab, &[1, 2], &[]);
    signal(lab.node(2).id(), Signal::STOP);
    lab
}

fn assert_is_acknowledged_alone(lab: &Lab, value: &str) {
    let code = produce(&mut lab.connect(1), "t", 1, &batch(&[value])).0;
    assert_eq!(code, ErrorCode::None, "{value}");
}

/// No fetch wakes the leader, so only its timer can release the held write before that write's
/// timeout.
#[test]
fn a_handover_to_a_frozen_follower_holds_writes_only_for_a_while_and_loses_none() {
    let lab = with_frozen_follower();
    assert_is_acknowledged_alone(&lab, "before");
    run_against(&lab.address(1).to_string(), "broker drain 1", "").succeeded();
    assert_says(
        lab.node(1),
        &["leaders are asked to hand their partitions over"],
    );
    assert_is_acknowledged_alone(&lab, "held");
    signal(lab.node(2).id(), Signal::CONT);
    until("the follower leads", || until_in_sync(&lab, &[1, 2]) == 2);
    until("both records are committed", || {
        consume(&mut lab.connect(2), "t") == ["before", "held"]
    });
}

/// Health said "healthy" whenever it knew no cause.
#[test]
fn writes_that_wait_for_a_frozen_follower_are_a_problem() {
    let lab = with_frozen_follower();
    assert_is_acknowledged_alone(&lab, "uncommitted");
    lab.until_problem("writes-stalled", "partition:t-0");
    signal(lab.node(2).id(), Signal::CONT);
    lab.until_cured("writes-stalled");
}

#[test]
fn the_last_node_to_stop_warns_when_it_truncates_what_it_acknowledged_alone() {
    let mut lab = Lab::start_three();
    create(&lab, &[1, 2, 3], &[]);
    lab.run("produce t", "replicated\n");
    lab.stop(3);
    lab.stop(2);
    assert_is_acknowledged_alone(&lab, "alone");
    lab.stop(1);
    lab.spawn(2);
    lab.spawn(3);
    lab.until_ready();
    until_in_sync(&lab, &[2, 3]);
    lab.start_all();
    assert_says(lab.node(1), &["WARN", "clean stop", "removed=1"]);
}
