//! Mirrors from and into tiered topics.

use std::fs;

use crate::lab::{Lab, copy_directory, until, until_answer};
use crate::mirror::{await_partition, await_records, create, mirror_of, node, source, status};
use crate::repair::{all_but, consumed, fill, until_in_sync};
use crate::restore::files;
use crate::tiering::{SETTINGS, until_local_start};

pub(super) const TIER: &str =
    "topic alter t --set remote.storage.enable=true --set local.retention.bytes=0";

#[test]
fn both_tiers_start_where_the_source_does_and_survive_a_failover() {
    // The source does not get round to its retention.
    let source = node(&["log.retention.check.interval.ms=3600000"]);
    let mut target = Lab::three();
    source.run("topic create t -p 1 -c retention.ms=1", "");
    source.run("produce t", "a\nb\n");
    target.listen("PLAINTEXT", &SETTINGS);
    target.run("cluster health --wait --brokers 3", "");
    target.run(&create(&source, "--no-groups"), "");
    target.run(TIER, "");
    let leader = until_in_sync(&target, &[1, 2, 3]);
    until_local_start(&target, leader, 2);
    await_records(&target, "a\nb\n");
    source.run("topic alter t --set retention.ms=-1", "");
    source.run("topic trim t --to-offset 1 --yes", "");
    await_partition(&target, "start_offset", 1);

    target.run("mirror pause m", "");
    await_partition(&target, "state", "paused");
    source.run("produce t", "c\nd\ne\n");
    source.run("topic trim t --to-offset 4 --yes", "");
    target.run("mirror resume m", "");
    until_local_start(&target, leader, 5);
    target.run("backup now", "");
    target.kill(leader);
    source.run("produce t", "f\n");
    await_records(&target, "e\nf\n");
    target.run("mirror promote m", "");
    target.run("produce t", "g\n");
    await_records(&target, "e\nf\ng\n");
}

#[test]
fn a_backlog_waits_for_the_store_but_a_copy_that_has_caught_up_does_not() {
    let source = node(&SETTINGS);
    let target = node(&SETTINGS);
    fill(&source, &[1]);
    let more = format!("{:<20000}\n", 0).repeat(200);
    source.run("produce t", &more);
    source.run(TIER, "");
    until_local_start(&source, 1, 320);
    target.run("backup now", "");
    let store = target.path("store");
    let away = target.path("away");
    let break_store = || {
        fs::rename(&store, &away).unwrap();
        fs::write(&store, "").unwrap();
    };
    break_store();
    target.run(&create(&source, ""), "");
    until_answer(
        || status(&target).to_string(),
        |it| it.contains("its uploads fail"),
    );
    assert_ne!(await_partition(&target, "state", "waiting")["lag"], 0);
    fs::remove_file(&store).unwrap();
    fs::rename(&away, &store).unwrap();
    until_local_start(&target, 1, 320);
    assert_eq!(consumed(&target)[..120], all_but(&[]));

    break_store();
    source.run("produce t", &more);
    await_partition(&target, "end_offset", 520);
}

#[test]
fn a_reversal_cuts_a_tiered_log_at_the_end_of_its_uploads() {
    let east = node(&SETTINGS);
    east.run("produce t", "a\nb\n");
    east.run(TIER, "");
    until_local_start(&east, 1, 2);
    east.run("topic alter t --set local.retention.bytes=-2", "");
    let west = mirror_of(&east);
    west.run("mirror promote m --force --yes", "");
    east.run("produce t", "late\n");
    west.run("produce t", "c\nd\n");
    east.run(&create(&west, "--reverse --yes"), "");
    east.run(TIER, "");
    until_local_start(&east, 1, 4);
    await_records(&east, "a\nb\nc\nd\n");
}

/// X6: the promoted log no longer listed the epoch in which the two logs part, so they kept
/// different records at one offset.
#[test]
fn a_reversal_finds_a_fork_that_the_promoted_cluster_has_uploaded() {
    let mut east = source();
    east.stop(1);
    copy_directory(&east.data(1), &east.path("snapshot"));
    east.start_all();
    east.run("produce t", "west\nwest\n");
    let west = node(&SETTINGS);
    west.run(&create(&east, ""), "");
    await_partition(&west, "end_offset", 4);
    west.run("mirror promote m --force --yes", "");
    west.run("produce t", "c\n");
    west.run(TIER, "");
    until_local_start(&west, 1, 5);
    east.kill(1);
    east.wipe(1);
    copy_directory(&east.path("snapshot"), &east.data(1));
    east.start_all();
    east.listen("PLAINTEXT", &SETTINGS);
    east.run("produce t", "east\neast\n");

    let receipt = east.json(&create(&west, "--reverse --yes"));
    assert_eq!(
        receipt["topics"][0]["set_aside"][0]["start"], 2,
        "{receipt}"
    );
    await_records(&east, "a\nb\nwest\nwest\nc\n");
}

/// T4: an upload that a reversal has overtaken is never recorded, but its objects stay in the
/// store.
#[test]
fn a_recovery_adopts_no_upload_that_a_reversal_has_taken_back() {
    let mut east = node(&SETTINGS);
    east.run("produce t", "a\n");
    east.run(TIER, "");
    until_local_start(&east, 1, 1);
    let west = mirror_of(&east);
    west.run("mirror promote m --force --yes", "");
    east.stop(1);
    let parts = [east.data(1), east.path("store")];
    for part in &parts {
        copy_directory(part, &part.with_extension("before"));
    }
    east.start_all();
    east.run("produce t", "late\n");
    until_local_start(&east, 1, 2);
    east.stop(1);
    let mut uploads = files(&east.path("store"));
    uploads.retain(|path, _| {
        path.extension()
            .is_some_and(|it| it == "chunk" || it == "manifest")
    });
    for part in &parts {
        fs::remove_dir_all(part).unwrap();
        fs::rename(part.with_extension("before"), part).unwrap();
    }
    east.start_all();
    east.run(&create(&west, "--reverse --yes"), "");
    east.stop(1);
    for (path, bytes) in uploads {
        fs::write(path, bytes).unwrap();
    }
    east.run("quorum recover --data data-1 --adopt-all --yes", "");
    east.start_all();
    until("the uploads are adopted", || {
        east.try_run("remote sweep --yes", "").code() == 0
    });
    await_records(&east, "a\n");
}

/// X4: a source did not compare leader epochs when it read from its store.
#[test]
fn a_source_that_has_uploaded_other_records_stops_the_copy() {
    let mut source = source();
    let target = mirror_of(&source);
    source.stop(1);
    copy_directory(&source.data(1), &source.path("snapshot"));
    source.start_all();
    source.run("produce t", "lost\n");
    await_partition(&target, "end_offset", 3);
    target.run("mirror pause m", "");
    await_partition(&target, "state", "paused");
    source.kill(1);
    source.wipe(1);
    copy_directory(&source.path("snapshot"), &source.data(1));
    source.start_all();
    source.listen("PLAINTEXT", &SETTINGS);
    source.run("produce t", "c\n");
    source.run("produce t", "d\n");
    source.run(TIER, "");
    until_local_start(&source, 1, 4);
    target.run("mirror resume m --accept-source --yes", "");
    await_partition(&target, "state", "stopped");
    await_records(&target, "a\nb\nlost\n");
}
