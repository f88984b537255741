//! X4 for transactions in a compacted topic whose copy is more than `delete.retention.ms` behind.

use std::io::Write as _;
use std::process::Child;

use ottla_storage::batch::Batches;

use crate::lab::{Lab, until, until_answer};
use crate::mirror::{await_partition, batches, create, node, read};

/// A source, its paused copy, and a producer whose open transaction has the offsets 1 and 2 in both.
fn paused_in_a_transaction() -> (Lab, Lab, Child) {
    let (source, target) = (node(&["log.cleaner.backoff.ms=20"]), node(&[]));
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

/// Commits further transactions of the same producer until the records at the offsets 2 and 3 are gone.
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
    assert_stops_at_a_lost_marker(1);
}

/// The mirror judged by the source's present setting, and the copy showed the aborted records as committed.
#[test]
fn a_purge_of_markers_during_a_pause_stops_the_mirror() {
    assert_stops_at_a_lost_marker(86_400_000);
}

/// The source has this `delete.retention.ms` when the mirror resumes.
fn assert_stops_at_a_lost_marker(retention_ms: u32) {
    let (source, target, mut producer) = paused_in_a_transaction();
    producer.kill().unwrap();
    producer.wait().unwrap();
    compact(&source);
    source.run(
        &format!("topic alter t --set delete.retention.ms={retention_ms}"),
        "",
    );
    target.run("mirror resume m", "");
    let reason = await_partition(&target, "state", "stopped")["reason"].to_string();
    assert!(
        reason.contains("outcome is unknown: raise delete.retention.ms"),
        "{reason}"
    );
    assert_eq!(read(&target), "a\n");
}
