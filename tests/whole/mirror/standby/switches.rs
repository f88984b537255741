//! Switches, failovers and fail-backs of a standby.

use std::io::Write as _;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use serde_json::json;

use super::{records, standby_of};
use crate::lab::records::{batch, produce};
use crate::lab::run::finish;
use crate::lab::{Lab, until, until_answer};
use crate::mirror::{
    assert_has, await_partition, await_records, create, node, read, run_all, source, status,
    verified,
};

const SWITCH: &str = "mirror switch m --yes";

#[track_caller]
fn assert_refuses_records(lab: &Lab) {
    lab.try_run("produce t", "stale\n")
        .assert_failed(&["POLICY_VIOLATION"]);
}

#[test]
fn a_switch_stops_a_running_producer_and_keeps_all_of_its_records() {
    let east = source();
    let west = standby_of(&east);
    let mut producer = east.connect(1);
    let mut expected = read(&east);
    let switch = west.background(SWITCH);
    let mut was_paused = false;
    until("the source refuses records", || {
        let (code, offset) = produce(&mut producer, "t", -1, &batch(&["more"]));
        if code == ErrorCode::PolicyViolation {
            return true;
        }
        if code == ErrorCode::NotEnoughReplicas {
            was_paused = true;
            return false;
        }
        assert_eq!(code, ErrorCode::None, "at offset {offset}");
        expected.push_str("more\n");
        false
    });
    assert!(
        was_paused,
        "the error was final while the switch could be undone"
    );
    finish(switch, b"").succeeded();
    assert_eq!(read(&west), expected);

    assert!(west.json(SWITCH)["reversal"].is_null());
    west.run("produce t", "after\n");
    await_records(&east, &(expected + "after\n"));
    assert_refuses_records(&east);
    // Neither the switch nor its repetition has left the read-only state behind.
    east.run("mirror promote m --force --yes", "");
    east.run("produce t", "writable\n");
}

#[test]
fn a_switch_that_times_out_undoes_only_its_own_read_only_step() {
    let east = source();
    let west = standby_of(&east);
    let mut producer =
        east.background("produce t --transactional-id open --transaction-timeout 10m");
    producer.stdin.as_mut().unwrap().write_all(b"c\n").unwrap();
    await_partition(&west, "end_offset", 3);
    assert_has(
        &west.run("mirror switch m --dry-run", ""),
        &["a transaction is open in t-0"],
    );
    let hasty = format!("{SWITCH} --within 1s");
    assert_has(
        &west.try_run(&hasty, "").stderr(),
        &["a transaction is open", "is writable again"],
    );
    east.run("produce t", "d\n");

    east.run("cluster read-only", "");
    assert_has(
        &west.try_run(&hasty, "").stderr(),
        &["was read-only before", "ottla cluster writable"],
    );
    assert_refuses_records(&east);
    // A read-only cluster still lets a transaction end.
    assert!(producer.wait().unwrap().success());
    west.run(SWITCH, "");
    assert_eq!(read(&west), "a\nb\nc\nd\n");
}

#[test]
fn a_producer_waits_for_its_new_topic_in_a_read_only_cluster() {
    let east = source();
    east.run("cluster read-only", "");
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some("new".into()),
            ..MetadataRequestTopic::default()
        }]),
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    };
    let code = east
        .connect(1)
        .call(9, &request, |it| it.topics[0].error_code);
    assert!(code.is_retriable(), "{code:?}");
}

/// After a drill, the standby cut the records of a new partition off again and again, and reported
/// no problem.
#[test]
fn a_partition_that_is_added_after_a_drill_reaches_the_standby() {
    let east = source();
    let west = standby_of(&east);
    west.run(SWITCH, "");
    east.run(SWITCH, "");
    east.run("topic alter t --partitions 2", "");
    east.run("produce t -p 1", "added\n");
    let added = || {
        west.try_run("consume t -p 1 --from-beginning -e", "")
            .stdout()
    };
    until_answer(added, |it| it == "added\n");
    verified(&west);
    west.run("mirror promote m --force --yes", "");
    assert_eq!(added(), "added\n");
}

#[test]
fn a_source_that_returns_becomes_an_exact_copy_and_its_losses_are_named() {
    let east = source();
    let west = standby_of(&east);
    west.run("mirror promote m --force --yes", "");
    west.run("produce t", "west\n");
    east.run("produce t", "lost\n");
    east.run("produce unseen", "kept\n");

    let unconfirmed = west.try_run("mirror switch m", "");
    assert_has(&unconfirmed.stderr(), &["unseen", "set aside", "--yes"]);
    east.run("produce t", "still writable\n");
    let reversal = &west.json(SWITCH)["reversal"];
    assert_has(&reversal["removals"].to_string(), &["unseen"]);
    assert_eq!(
        reversal["topics"][0]["set_aside"],
        json!([{"partition": 0, "start": 2, "end": 4}])
    );
    await_records(&east, "a\nb\nwest\n");
    verified(&east);
    assert_eq!(status(&east)["standby"], true);
    east.run("topic restore unseen", "");
    assert_eq!(records(&east, "unseen"), "kept\n");

    // Both clusters now have a promoted mirror. The switch must not make the later one read-only.
    east.run("mirror promote m --force --yes", "");
    west.try_run(SWITCH, "")
        .assert_failed(&["nothing was changed", "active cluster"]);
    east.run("produce t", "active\n");
}

#[test]
fn a_rebuilt_site_becomes_a_standby_and_then_active_again() {
    let mut lost = source();
    let west = standby_of(&lost);
    lost.kill(1);
    run_all(
        &west,
        &["mirror promote m --force --yes", "mirror delete m --yes"],
    );
    west.run("produce t", "west\n");

    let east = node(&[]);
    east.run(&create(&west, "--standby"), "");
    run_all(&east, &["mirror status m --wait --within 1m", SWITCH]);
    east.run("produce t", "east\n");
    await_records(&west, "a\nb\nwest\neast\n");
    assert_refuses_records(&west);
}

#[test]
fn a_promotion_says_that_the_source_stays_writable() {
    let east = source();
    let west = standby_of(&east);
    let note = "still accepts writes";
    assert_has(&west.run("mirror promote m", ""), &[note]);
    let has_note = || status(&west).to_string().contains(note);
    until("the status names the writable source", has_note);
    west.run(SWITCH, "");
    until("the note is gone", || !has_note());
}
