//! A command that destroys something says what, with numbers, before it acts.

use serde_json::{Value, json};

use super::secured::secured;
use super::{GROUPS, numbers};
use crate::lab::Lab;

/// The kind and the count of each consequence.
fn losses(report: &Value) -> Value {
    let all = report["consequences"].as_array().into_iter().flatten();
    all.map(|it| json!([it["kind"], it["count"]])).collect()
}

/// The topic `t` has 60 records of the year 2020 and 40 new ones. The group `g` has read 70.
fn furnished() -> Lab {
    let lab = Lab::with(GROUPS);
    lab.run("topic create t -c retention.ms=-1", "");
    let old = "{\"value\":\"old\",\"timestamp\":1600000000000}\n";
    lab.run("produce t --input json", &old.repeat(60));
    lab.run("produce t", &numbers(0..40));
    lab.run(
        "group reset-offsets g --topic t --to-offset 70 --execute",
        "",
    );
    lab
}

#[test]
fn a_dry_run_counts_what_the_change_destroys() {
    let lab = furnished();
    lab.write("short.toml", "[topic.t]\n\"retention.ms\" = \"1d\"\n");
    lab.run("user create alice", "password");
    lab.run("schema register s - --format avro", "\"int\"");
    for (line, expected) in [
        (
            "topic alter t --set retention.ms=1d",
            json!([["records", 60]]),
        ),
        (
            "topic config set t retention.ms=0",
            json!([["records", 100]]),
        ),
        (
            "topic config unset t retention.ms",
            json!([["records", 60]]),
        ),
        (
            "topic alter t --set cleanup.policy=compact",
            json!([["records", 100]]),
        ),
        ("apply short.toml", json!([["records", 60]])),
        ("topic trim t --all", json!([["records", 100]])),
        ("topic delete t", json!([["records", 100]])),
        ("group delete g", json!([["offsets", 1]])),
        ("group delete-offsets g --topic t", json!([["offsets", 1]])),
        (
            "group reset-offsets g --topic t --to-latest",
            json!([["offsets", 1]]),
        ),
        ("user delete alice", json!([["access", 1]])),
        ("user passwd alice", json!([["access", 1]])),
        ("schema delete s", json!([["schemas", 1]])),
        ("topic alter t --set retention.ms=36500d", json!([])),
        ("topic alter t --set segment.ms=1h", json!([])),
        // The topic's own value takes precedence.
        ("broker config set log.retention.ms=1", json!([])),
        ("group reset-offsets g --topic t --to-offset 70", json!([])),
    ] {
        let report = lab.json(&format!("{line} --dry-run"));
        assert_eq!(losses(&report), expected, "{line}: {report}");
    }
    assert_eq!(lab.run("consume t -o start -e", "").lines().count(), 100);
}

#[test]
fn a_script_needs_no_consent_and_gets_a_warning() {
    let lab = furnished();
    lab.try_run("topic alter t --set retention.ms=1d", "")
        .assert_said(0, &["warning: this makes up to 60 records of t due"]);
    let listed = lab.json("topic list");
    assert_eq!(listed["topics"][0]["retention_ms"], 86_400_000);
}

#[test]
fn a_count_that_cannot_be_had_is_unknown_and_fails_nothing() {
    let lab = secured(&[]);
    lab.admin("topic create t");
    lab.try_admin("produce t", "a").succeeded();
    lab.try_admin("user create bob", "password").succeeded();
    lab.admin("acl add --allow bob --topic t --operation alter-configs");
    let line = "topic config set t retention.ms=1h --json";
    let done = lab.try_as("bob", "password", line, "");
    let report = serde_json::from_str(&done.succeeded()).unwrap();
    assert_eq!(losses(&report), json!([["records", null]]));
}

#[test]
fn an_internal_topic_is_deleted_only_with_its_own_flag() {
    let lab = furnished();
    for flags in ["--yes", "--dry-run", "t --yes"] {
        lab.try_run(&format!("topic delete __consumer_offsets {flags}"), "")
            .assert_failed(&["every group and queue", "--internal"]);
    }
    assert!(lab.run("group export-offsets g", "").contains("70"));
    lab.try_run("topic delete __consumer_offsets --internal --yes", "")
        .assert_said(0, &["cannot be restored"]);
}

#[test]
fn a_reset_shows_a_command_that_puts_the_offsets_back() {
    let lab = furnished();
    let before = lab.run("group export-offsets g", "");
    let reset = lab.json("group reset-offsets g --topic t --to-earliest --execute");
    assert_ne!(lab.run("group export-offsets g", ""), before);
    assert_eq!(
        reset["undo"],
        r"printf '%s\n' t,0,70 | ottla group import-offsets --execute g -"
    );
    lab.run("group import-offsets --execute g -", "t,0,70\n");
    assert_eq!(lab.run("group export-offsets g", ""), before);
}

#[test]
fn a_plan_counts_the_copies_that_it_drops() {
    let lab = Lab::start_three();
    lab.run("cluster health --wait --brokers 3", "");
    lab.run("topic create t -p 2 -r 3", "");
    lab.run("reassign plan t --replication-factor 1 --out plan.json", "");
    for line in [
        "reassign plan t --replication-factor 1",
        "reassign apply plan.json --dry-run",
        "topic alter t --replication-factor 1 --dry-run",
    ] {
        assert_eq!(losses(&lab.json(line)), json!([["copies", 4]]), "{line}");
    }
}

#[test]
fn the_loss_of_ones_own_access_and_of_the_last_administrator_is_named() {
    let lab = secured(&[]);
    for (line, words) in [
        (
            "user delete admin",
            ["your own login", "no user with a password"],
        ),
        (
            "acl add --deny admin --cluster --operation alter",
            ["your own right", "last administrator"],
        ),
    ] {
        lab.try_admin(&format!("{line} --dry-run"), "")
            .assert_said(0, &words);
    }
    let harmless = lab.admin_json("acl add --deny bob --topic t --operation read");
    assert_eq!(losses(&harmless), json!([]));
}

#[test]
fn retries_that_outlast_the_retention_get_a_warning() {
    let lab = Lab::with(GROUPS);
    lab.run("topic create jobs -c retention.ms=1m", "");
    let words = ["can expire without a dead letter"];
    let created = lab.try_run("queue create jobs --retry-delay 1s --max-deliveries 3", "");
    assert!(!created.stderr().contains(words[0]));
    for line in [
        "group config set jobs share.retry.delay.ms=30s",
        "queue describe jobs",
        "queue create other --topic jobs --retry-delay 2m --dry-run",
    ] {
        lab.try_run(line, "").assert_said(0, &words);
    }
}

#[test]
fn files_beyond_the_limits_are_refused_before_they_are_parsed() {
    let lab = Lab::start();
    lab.write("plan.json", vec![b' '; 33 << 20]);
    lab.try_run("reassign apply plan.json", "")
        .assert_failed(&["32 MiB"]);
    lab.write("cluster.toml", format!("a = [{}]", "{},".repeat(200_000)));
    lab.try_run("diff cluster.toml", "")
        .assert_failed(&["split it into several"]);
}
