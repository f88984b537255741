//! X4 for transactions in a compacted topic whose copy is more than `delete.retention.ms` behind.

use std::io::Write as _;
use std::process::Child;

use ottla_storage::batch::Batches;

use crate::lab::secured::AUTHORIZER;
use crate::lab::{Lab, until, until_answer};
use crate::mirror::{await_partition, batches, create, node, read};

const SOURCE: [&str; 3] = [
    "log.cleaner.backoff.ms=20",
    AUTHORIZER,
    "allow.everyone.if.no.acl.found=true",
];
const END_PURGE: &str = "topic alter t --set delete.retention.ms=86400000";

/// A source, its paused copy, and a producer whose open transaction has the offsets 1 and 2 in
/// both.
fn paused_in_a_transaction() -> (Lab, Lab, Child) {
    let source = node(&SOURCE);
    let target = node(&[]);
    source.run("topic create t -p 1 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0", "");
    // The cleaner always keeps the first batch of a leader epoch.
    source.run("produce t -K :", "plain:a\n");
    target.run(&create(&source, "--allow-missed-deletes"), "");
    let mut producer = source.background("produce t -K : --transactional-id x");
    for (end, line) in [(2, "key:b"), (3, "hot:old")] {
        writeln!(producer.stdin.as_mut().unwrap(), "{line}").unwrap();
        await_partition(&target, "end_offset", end);
    }
    target.run("mirror pause m", "");
    await_partition(&target, "state", "paused");
    source.run("topic alter t --set delete.retention.ms=1", "");
    (source, target, producer)
}

/// Commits further transactions of the same producer until the records at the offsets 2 and 3 are
/// gone.
fn compact(source: &Lab) {
    until("the source has compacted its log", || {
        source.run("produce t -K : --transactional-id x", "hot:new\n");
        let bytes = batches(source);
        let headers = Batches::new(&bytes).flatten().map(|it| *it.header());
        let mut offsets = headers
            .filter(|it| it.record_count() > 0)
            .map(|it| it.base_offset().get());
        offsets.find(|it| *it > 1) > Some(3)
    });
}

/// Every gap behind an open transaction stopped the copy.
#[test]
fn a_transaction_that_the_source_still_has_is_copied_across_a_gap() {
    let (source, target, mut producer) = paused_in_a_transaction();
    source.run("produce t -K :", "hot:old\n");
    assert!(producer.wait().unwrap().success());
    compact(&source);
    target.run("mirror resume m", "");
    until_answer(
        || read(&target),
        |it| it.starts_with("a\nb\n") && it.ends_with("new\n"),
    );
}

#[test]
fn a_later_commit_never_takes_the_place_of_a_lost_abort_marker() {
    assert_stops_at_a_lost_marker(|_, _| {});
}

/// The mirror judged by the source's present setting, and the copy showed the aborted records as
/// committed.
#[test]
fn a_purge_of_markers_during_a_pause_stops_the_mirror() {
    assert_stops_at_a_lost_marker(|source, _| {
        source.run(END_PURGE, "");
    });
}

#[test]
fn a_purge_is_found_although_the_source_hides_its_settings() {
    assert_stops_at_a_lost_marker(|source, _| {
        source.run("acl add --allow ANONYMOUS --operation read --topic t", "");
    });
}

#[test]
fn a_purge_is_found_after_a_restart_although_its_only_trace_has_an_old_timestamp() {
    assert_stops_at_a_lost_marker(|source, target| {
        until("only old tombstones have a delete horizon", || {
            source.run(
                "produce t --input json",
                r#"{"key": "gone", "value": null, "timestamp": 1000000000000}"#,
            );
            // Only a record with a current timestamp rolls the segment.
            source.run("produce t -K :", "roll:now\n");
            let bytes = batches(source);
            let expiring = Batches::new(&bytes)
                .flatten()
                .map(|it| *it.header())
                .filter(|it| it.delete_horizon().is_some());
            expiring.map(|it| it.max_timestamp().as_millis()).max() == Some(1_000_000_000_000)
        });
        source.run(END_PURGE, "");
        target.stop_and_restart(1);
    });
}

/// `before_resuming` gets the source and the target, once the source has removed the marker.
fn assert_stops_at_a_lost_marker(before_resuming: impl FnOnce(&Lab, &mut Lab)) {
    let (source, mut target, mut producer) = paused_in_a_transaction();
    producer.kill().unwrap();
    producer.wait().unwrap();
    compact(&source);
    before_resuming(&source, &mut target);
    target.run("mirror resume m", "");
    let reason = await_partition(&target, "state", "stopped")["reason"].to_string();
    assert!(
        reason.contains("outcome is unknown: raise delete.retention.ms"),
        "{reason}"
    );
    assert_eq!(read(&target), "a\n");
}
