//! A copy counts as complete only if it has everything that its source has.

use super::{
    allows, assert_has, await_partition, await_records, create, guarded, mirror_of, node, read,
    run_all, source, status, verified,
};
use crate::lab::problems::Health as _;
use crate::lab::{until, until_answer};

#[test]
fn a_rehearsed_topic_is_missing_until_it_is_copied_again() {
    let mut source = source();
    source.run("topic create __heartbeat", "");
    let target = mirror_of(&source);
    assert_eq!(status(&target)["complete"], true);
    run_all(
        &target,
        &[
            "mirror promote m --topic t --force --yes",
            "topic delete t --yes",
        ],
    );
    target
        .try_run("mirror promote m", "")
        .assert_failed(&["mirror resume m --topic t"]);
    until_answer(|| status(&target), |it| it["complete"] == false);

    source.kill(1);
    until_answer(
        || status(&target)["problems"].to_string(),
        |it| it.contains("cannot connect"),
    );
    assert_has(
        &target.run("mirror promote m --force --dry-run", ""),
        &["the topic t was promoted and then deleted", "__heartbeat"],
    );
    source.start_all();
    let misspelt = target.try_run("mirror resume m --topic tt", "").stderr();
    assert!(misspelt.contains("no promoted topic tt"), "{misspelt}");
    target.run("mirror resume m --topic t", "");
    await_records(&target, "a\nb\n");
}

#[test]
fn missed_records_are_a_problem_across_restarts_until_they_are_accepted() {
    let source = source();
    let mut target = mirror_of(&source);
    target.run("mirror pause m", "");
    target.run("mirror resume m --dry-run", "");
    target.run("mirror delete m --delete-topics --dry-run", "");
    await_partition(&target, "state", "paused");
    source.run("produce t", "c\nd\n");
    assert_has(
        &target.try_run("mirror verify m", "").stdout(),
        &["not complete", "from offset 2 on"],
    );
    source.run("topic trim t --to-offset 3 --yes", "");
    target.run("mirror resume m", "");
    assert_eq!(
        target.until_problem("mirror-incomplete", "mirror:m")["severity"],
        "warning"
    );
    target.stop_and_restart(1);
    until_answer(
        || status(&target),
        |it| it["missed"][0] == "t-0 from 2 to 2" && it["healthy"] == false,
    );
    run_all(&target, &["mirror pause m", "mirror resume m"]);
    assert_has(
        &target.run("mirror promote m --dry-run", ""),
        &["t-0 from 2 to 2; accept that"],
    );
    target.run("mirror resume m", "");
    target.until_cured("mirror-incomplete");
}

#[test]
fn a_recovered_source_changes_nothing_until_it_is_accepted() {
    let [mut source, target] = [guarded(), guarded()];
    run_all(
        &source,
        &[
            "topic create t -p 1 -c cleanup.policy=compact",
            "acl add --allow cashier --operation write --topic t",
        ],
    );
    source.run("produce t -K :", "k:a\n");
    target.run(&create(&source, ""), "");
    verified(&target);
    source.stop(1);
    std::fs::remove_dir_all(source.data(1).join("raft")).unwrap();
    source.run("quorum recover --data data-1 --adopt-all --yes", "");
    source.start_all();

    await_partition(&target, "state", "stopped");
    for line in ["mirror resume m", "mirror promote m"] {
        target.try_run(line, "").assert_failed(&["--accept-source"]);
    }
    assert_has(
        &target.run("mirror resume m --accept-source --dry-run", ""),
        &["remove Allow User:cashier", "(was compact)"],
    );
    assert!(allows(&target, "cashier write topic:t"));
    target.run("mirror resume m --accept-source --yes", "");
    source.run("produce t", "b\n");
    await_records(&target, "a\nb\n");
}

#[test]
fn verify_allows_for_compaction_but_finds_a_key_whose_tombstone_was_missed() {
    let source = node(&["log.cleaner.backoff.ms=20"]);
    let target = node(&["log.cleaner.backoff.ms=3600000"]);
    source.run("topic create t -p 1 -c cleanup.policy=compact -c delete.retention.ms=1 -c segment.ms=1 -c min.cleanable.dirty.ratio=0", "");
    source.run("produce t -K :", "other:first\nkey:old\n");
    target.run(&create(&source, "--allow-missed-deletes"), "");
    await_records(&target, "first\nold\n");
    let compact_to = |first| {
        until("the source has compacted", || {
            source.run("produce t -K :", "other:new\n");
            let records = read(&source);
            records.starts_with(first) && !records.contains("\n\n")
        });
    };
    compact_to("old");
    verified(&target);

    target.run("mirror pause m", "");
    await_partition(&target, "state", "paused");
    source.run("produce t -K : -Z", "key:\n");
    compact_to("new");
    run_all(&target, &["mirror resume m", "mirror status m --wait"]);
    let done = target.try_run("mirror verify m", "");
    assert_has(&done.stdout(), &["in 1 of its records, first at offset 1"]);
    assert_eq!(done.code(), 1);
}
