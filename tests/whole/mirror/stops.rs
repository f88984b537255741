//! X4: a partition stops and keeps its records if copying would make it differ from the source's.

use rustix::process::Signal;

use super::{
    assert_has, await_partition, await_records, mirror_of, node, read, roll_back, source, status,
    take_snapshot,
};
use crate::lab::problems::Health as _;
use crate::lab::run::signal;
use crate::lab::{Lab, copy_directory, until, until_answer};

#[track_caller]
fn assert_stops(lab: &Lab, words: &str) {
    let partition = await_partition(lab, "state", "stopped");
    assert!(
        partition["reason"].as_str().unwrap().contains(words),
        "{partition}"
    );
    assert_eq!(lab.try_run("mirror status", "").code(), 1);
}

#[test]
fn a_source_that_has_lost_records_or_made_the_topic_anew_stops_the_copy() {
    let mut source = source();
    let target = mirror_of(&source);
    signal(source.node(1).id(), Signal::STOP);
    copy_directory(&source.data(1), &source.path("backup"));
    signal(source.node(1).id(), Signal::CONT);
    source.run("produce t", "lost\n");
    await_records(&target, "a\nb\nlost\n");
    source.kill(1);
    source.wipe(1);
    copy_directory(&source.path("backup"), &source.data(1));
    source.start_all();
    source.run("produce t", "c\nd\n");
    assert_stops(&target, "truncated its log at offset 2");
    assert_eq!(read(&target), "a\nb\nlost\n");

    target.run("topic delete t --yes", "");
    await_records(&target, "a\nb\nc\nd\n");
    // The first copy still has the source's producers, so it takes no writes before a promotion.
    target.run("topic restore t --as u", "");
    target
        .try_run("produce u", "x\n")
        .assert_failed(&["POLICY_VIOLATION"]);
    target.run("mirror promote m --topic u --force --yes", "");
    target.run("produce u", "x\n");
    source.run("topic delete t --yes", "");
    source.run("produce t", "1\n2\n3\n4\n5\n");
    assert_stops(&target, "created a new one");
    target
        .try_run("mirror promote m", "")
        .assert_failed(&["created a new one"]);
    assert_eq!(read(&target), "a\nb\nc\nd\n");
}

/// The mirror judged by the source's present setting, and called a copy with the deleted key
/// complete.
#[test]
fn a_purge_of_tombstones_during_a_pause_stops_the_mirror() {
    let source = node(&["log.cleaner.backoff.ms=20"]);
    source.run("topic create t -p 1 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0", "");
    source.run("produce t -K :", "key:old\n");
    let target = mirror_of(&source);
    target.run("mirror pause m", "");
    await_partition(&target, "state", "paused");
    source.run("topic alter t --set delete.retention.ms=1", "");
    source.run("produce t -K : -Z", "key:\n");
    until("the source has dropped the tombstone", || {
        source.run("produce t -K :", "other:new\n");
        read(&source).starts_with("new")
    });
    source.run("topic alter t --delete delete.retention.ms", "");
    target.run("mirror resume m", "");
    assert_stops(&target, "delete.retention.ms");
    assert_eq!(read(&target), "old\n");
}

#[test]
fn compaction_past_a_paused_mirror_stops_it() {
    let source = node(&["log.cleaner.backoff.ms=20"]);
    source.run("topic create t -p 1 -c cleanup.policy=compact -c delete.retention.ms=1 -c segment.ms=1 -c min.cleanable.dirty.ratio=0", "");
    source.run("produce t -K :", "key:old\n");
    let target = mirror_of(&source);
    target.run("mirror pause m", "");
    await_partition(&target, "state", "paused");
    source.run("produce t -K : -Z", "key:\n");
    until("the source has dropped the tombstone", || {
        source.run("produce t -K :", "other:new\n");
        read(&source).starts_with("new")
    });
    target.run("mirror resume m", "");
    assert_stops(&target, "delete.retention.ms");
    assert_eq!(read(&target), "old\n");
    target.until_problem("mirror-stopped", "partition:t-0");
    target.run("mirror alter m --allow-missed-deletes", "");
    target.until_cured("mirror-stopped");
    await_partition(&target, "lag", 0);
}

/// The sync notices that the source's metadata have gone back. Once that is accepted, only the
/// records can show the fork.
fn accept_source(lab: &Lab) {
    until_answer(
        || status(lab).to_string(),
        |it| it.contains("--accept-source"),
    );
    lab.run("mirror resume m --accept-source --yes", "");
    until_answer(
        || status(lab)["topics"].to_string(),
        |it| !it.contains("--accept-source"),
    );
}

/// The source used its leader epoch for a second time, so the mirror joined the two histories and
/// called the copy complete.
#[test]
fn a_source_with_other_records_halts_the_mirror_until_the_topic_is_deleted() {
    let mut source = source();
    source.run("topic create u -p 1", "");
    source.run("produce u", "1\n");
    take_snapshot(&mut source);
    // The mirror notices the rollback only if it has seen metadata that are newer than the
    // snapshot.
    let target = mirror_of(&source);
    source.run("produce t", "undone\n");
    await_records(&target, "a\nb\nundone\n");
    target.run("mirror pause m", "");
    await_partition(&target, "state", "paused");
    roll_back(&mut source);
    source.run("produce t", "c\nd\n");
    accept_source(&target);
    assert_stops(&target, "other records than this copy at offset 2");

    let other = || status(&target)["topics"][1]["partitions"][0].clone();
    let halted = until_answer(other, |it| it["state"] == "stopped");
    assert_has(&halted["reason"].to_string(), &["the copy of t-0"]);
    source.run("produce u", "2\n");
    until_answer(other, |it| it["lag"] == 1 && it["end_offset"] == 1);
    target.run("topic delete t --yes", "");
    await_records(&target, "a\nb\nc\nd\n");
    until_answer(other, |it| it["end_offset"] == 2);
}

/// The partition waited for ever, with the advice that copying would continue by itself.
#[test]
fn a_source_whose_leader_epoch_stays_older_stops_the_copy() {
    let mut source = source();
    take_snapshot(&mut source);
    source.stop_and_restart(1);
    source.run("produce t", "undone\n");
    let target = mirror_of(&source);
    roll_back(&mut source);
    accept_source(&target);
    assert_stops(&target, "leader epoch is older");
    target.run("topic delete t --yes", "");
    await_records(&target, "a\nb\n");
}
