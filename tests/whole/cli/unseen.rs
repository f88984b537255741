//! A command that could not look says so, instead of reporting a zero or an empty list.

use serde_json::Value;

use super::secured::{rows, secured};
use crate::lab::{Lab, until_answer};
use crate::repair::{create, damage};
use crate::tiering::{ALL_REMOTE, SETTINGS, chunks, until_local_start};

#[test]
fn consume_explains_why_it_exits_without_a_record() {
    let lab = Lab::for_groups();
    lab.run("topic create t", "");
    lab.run("produce t", "a");
    for line in ["consume t -e", "consume t -e -g g"] {
        lab.try_run(line, "").assert_said(0, &["--from-beginning"]);
    }
    assert_eq!(lab.try_run("consume t -e -o end", "").stderr(), "");
}

/// Such a topic had a size of 0, and a search without the store only advised a longer search.
#[test]
fn a_tiered_topic_has_its_whole_size_and_a_search_names_what_the_store_withholds() {
    let mut lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("topic create plain", "");
    lab.run(
        "topic create both -c remote.storage.enable=true -c segment.bytes=1048576",
        "",
    );
    // The second record starts a new segment, so the first is in both tiers and the second is only
    // on the disk.
    for topic in ["t", "plain", "both", "both"] {
        lab.run(&format!("produce {topic} -z none"), &"x".repeat(600_000));
    }
    until_local_start(&lab, 1, 1);
    let top = |name: &str| lab.json(&format!("top topics {name}"))["topics"][0].clone();
    let one = top("plain")["bytes"].as_u64().unwrap();
    until_answer(
        || top("t"),
        |it| it["bytes"] == 0 && it["total_bytes"] == one,
    );
    let both = until_answer(|| top("both"), |it| it["remote_bytes"] == one);
    assert_eq!(both["total_bytes"], 2 * one);
    assert!(rows(&lab.run("top topics t", ""))[0].ends_with("KiB 1 tiered"));

    lab.stop(1);
    for chunk in chunks(&lab) {
        std::fs::remove_file(chunk).unwrap();
    }
    lab.start_all();
    until_answer(
        || lab.try_run("find t --within 300ms", "").stderr(),
        |said| said.contains("ottla remote status") && said.contains("a match may exist"),
    );
}

/// One lost record made the whole search fail, without the matches that it could read.
#[test]
fn a_search_reads_up_to_a_lost_record_and_names_it() {
    let mut lab = Lab::start();
    crate::repair::fill(&lab, &[1]);
    lab.stop(1);
    damage(&lab, 1, &[117]);
    lab.start_all();
    let search = || {
        let found = lab.try_run("find t --within 1s --json", "").stdout();
        serde_json::from_str::<Value>(&found).unwrap_or_default()
    };
    let found = until_answer(search, |it| {
        it["unreadable"][0]["offset"] == 117 && it["searched"].as_u64() >= Some(2)
    });
    assert_eq!(found["records"][1]["offset"], 118);
}

#[test]
fn partitions_and_coordinators_without_a_leader_are_not_reported_as_empty() {
    let mut lab = Lab::three();
    lab.listen(
        "PLAINTEXT",
        &[
            "offsets.topic.num.partitions=3",
            "offsets.topic.replication.factor=1",
        ],
    );
    lab.run("cluster health --wait --brokers 3", "");
    create(&lab, &[3], &[]);
    lab.run("produce t", "a");
    // Each of these groups has another coordinator.
    for group in ["a", "b", "c"] {
        lab.run(
            &format!("group reset-offsets {group} --topic t --to-earliest --execute"),
            "",
        );
    }
    lab.stop(3);
    let top = until_answer(
        || lab.json("top groups"),
        |it| {
            it["groups"][0]["unknown_partitions"] == 1
                && it["warnings"].to_string().contains("have no leader")
        },
    );
    assert_eq!(top["groups"].as_array().unwrap().len(), 2);
    assert!(rows(&lab.run("top topics t", ""))[0].ends_with(" - -"));
    assert!(lab.run("topic describe t -s", "").ends_with(" -\n"));
    for (line, code, words) in [
        ("find t", 1, "a match may exist"),
        ("topic list --messages", 0, "t could not be counted"),
        ("log repair", 0, "broker 3 is down"),
    ] {
        lab.try_run(line, "").assert_said(code, &[words]);
    }
}

#[test]
fn what_a_user_may_not_see_is_not_reported_as_absent() {
    let lab = secured(&[]);
    lab.admin("topic create t");
    lab.try_admin("user create bob", "password").succeeded();
    lab.try_admin("topic offsets t -p 0,9", "")
        .assert_said(0, &["partition 9"]);
    let bob = |line| lab.try_as("bob", "password", line, "");
    for line in [
        "topic list",
        "group list",
        "txn list",
        "txn list --hanging",
        "topic deleted",
        "top groups",
        "broker list",
    ] {
        bob(line).assert_said(0, &["permission to describe"]);
    }
    assert_eq!(lab.try_admin("group list", "").stderr(), "");
    assert!(
        bob("top topics t")
            .succeeded()
            .contains("TOPIC_AUTHORIZATION_FAILED")
    );
    assert!(bob("broker list").succeeded().contains("unknown"));
    lab.admin("acl add --allow bob --topic t --operation describe,describe-configs");
    bob("topic describe t").assert_said(0, &["the size of t is incomplete"]);
    lab.admin("acl add --allow bob --cluster --operation describe");
    bob("reassign status").assert_said(0, &["DescribeConfigs"]);
}

/// An export lacked the hidden topics without a note, and the group seemed to have no lag.
#[test]
fn offsets_and_lags_say_that_they_leave_out_hidden_topics() {
    let lab = secured(&[]);
    for topic in ["open", "hidden"] {
        lab.admin(&format!("topic create {topic}"));
        lab.admin(&format!(
            "group reset-offsets g --topic {topic} --to-earliest --execute"
        ));
    }
    lab.try_admin("user create bob", "password").succeeded();
    lab.admin("acl add --allow bob --group g --operation describe");
    let bob = |line| lab.try_as("bob", "password", line, "");
    bob("group export-offsets g").assert_failed(&["permission to describe"]);
    lab.admin("acl add --allow bob --topic open --operation describe");
    for line in [
        "group export-offsets g",
        "group describe g",
        "group list",
        "group reset-offsets g --all-topics --to-latest",
        "top groups",
    ] {
        bob(line).assert_said(0, &["permission to describe"]);
        assert!(
            !lab.try_admin(line, "").stderr().contains("permission"),
            "{line}"
        );
    }
}

/// The command waited for ever, and advised a reset of the group's offsets.
#[test]
fn a_queue_names_the_store_that_withholds_its_records() {
    let mut lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "a");
    until_local_start(&lab, 1, 1);
    lab.stop(1);
    let chunk = chunks(&lab).remove(0);
    std::fs::rename(&chunk, lab.path("aside")).unwrap();
    lab.start_all();
    lab.run(
        "group reset-offsets g --queue --topic t --to-earliest --execute",
        "",
    );
    let words = ["object store has not delivered offset 0 of t-0"];
    let done = lab.try_run("consume t --queue g --exit --timeout 5s", "");
    done.assert_said(1, &words);
    assert!(!done.stderr().contains("reset-offsets"));
    lab.try_run("group describe g", "").assert_said(0, &words);

    std::fs::rename(lab.path("aside"), &chunk).unwrap();
    until_answer(
        || lab.try_run("group describe g", "").stderr(),
        |said| !said.contains("object store"),
    );
    assert_eq!(lab.run("consume t --queue g --exit", ""), "a\n");
}

#[test]
fn the_status_of_the_store_names_a_broker_that_is_down() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &SETTINGS);
    lab.run("cluster health --wait --brokers 3", "");
    create(&lab, &[1], &ALL_REMOTE);
    lab.stop(3);
    until_answer(
        || lab.try_run("remote status", "").stdout(),
        |said| said.contains("broker 3 is down"),
    );
}
