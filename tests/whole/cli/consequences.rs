//! A command that destroys something says what, with numbers, before it acts.

use serde_json::{Value, json};

use super::secured::secured;
use super::{GROUPS, numbers};
use crate::lab::{Lab, until_answer};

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
        (
            "apply short.toml --allow shorter-retention",
            json!([["records", 60]]),
        ),
        ("topic trim t --all", json!([["records", 100]])),
        (
            "topic alter __consumer_offsets --set cleanup.policy=delete",
            json!([["offsets", null]]),
        ),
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
fn changes_that_lose_records_only_together_or_by_a_detour_are_counted() {
    let lab = Lab::with(&["delete.topic.retention.free.percent=0"]);
    lab.run("topic create t gone future -c retention.ms=7d", "");
    lab.run("produce t", "a");
    let soon = ottla::clock::wall().as_millis() + 600_000;
    let record = json!({"value": "a", "timestamp": soon});
    lab.run("produce future --input json", &record.to_string());
    lab.run("topic delete gone --yes", "");
    lab.write(
        "both.toml",
        "[settings]\n\"log.retention.ms\" = 1\n[topic.t]\n",
    );
    lab.write(
        "own.toml",
        "[settings]\n\"log.retention.ms\" = 1\n[topic.heir]\n\"retention.ms\" = \"30d\"\n",
    );
    for (line, expected) in [
        (
            "apply both.toml --allow shorter-retention",
            json!([["records", 1]]),
        ),
        (
            "topic alter future --set cleanup.policy=compact",
            json!([["records", 1]]),
        ),
        (
            "broker config set delete.topic.retention.free.percent=100",
            json!([["records", null]]),
        ),
        (
            "broker config set delete.topic.retention.free.percent=0",
            json!([]),
        ),
        (
            "topic alter t --set unclean.leader.election.enable=true",
            json!([]),
        ),
    ] {
        let report = lab.json(&format!("{line} --dry-run"));
        assert_eq!(losses(&report), expected, "{line}: {report}");
    }
    // The file gives this topic a retention of its own.
    lab.run("produce heir", "a");
    let report = lab.json("apply own.toml --allow shorter-retention --dry-run");
    assert_eq!(losses(&report), json!([]));
}

#[test]
fn every_brokers_own_settings_and_leaderless_partitions_count() {
    let mut lab = Lab::start_three();
    lab.run("cluster health --wait --brokers 3", "");
    crate::repair::create(&lab, &[3], &[]);
    lab.run("produce t", "a");
    for id in [1, 2] {
        lab.run(
            &format!("broker config set --id {id} log.retention.ms=-1"),
            "",
        );
    }
    let shorter = lab.json("broker config set log.retention.ms=1 --dry-run");
    assert_eq!(losses(&shorter), json!([["records", 1]]));
    lab.stop(3);
    let line = "topic alter t --set unclean.leader.election.enable=true --dry-run";
    until_answer(
        || losses(&lab.json(line)),
        |it| *it == json!([["records", null]]),
    );
    // A file that also changes the topic must not hide that.
    let file = "[settings]\n\"unclean.leader.election.enable\" = true\n[topic.t]\n\"segment.ms\" = \"1h\"\n";
    lab.write("unclean.toml", file);
    let said = lab.try_run("apply unclean.toml --dry-run", "").stderr();
    assert!(
        said.contains("an unclean election loses the records that only"),
        "{said}"
    );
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

    // The coordinator does not show the offsets in hidden topics.
    lab.admin("topic create hidden");
    lab.admin("group reset-offsets g --topic hidden --to-earliest --execute");
    lab.admin("acl add --allow bob --group g --operation delete");
    lab.try_as("bob", "password", "group delete g --yes", "")
        .assert_said(0, &["an unknown number of offsets"]);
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
    lab.run("topic create u", "");
    let reset = lab.json("group reset-offsets g --topic t --topic u --to-earliest --execute");
    assert_ne!(lab.run("group export-offsets g", ""), before);
    assert_eq!(
        reset["undo"],
        r"printf '%s\n' t,0,70 | ottla group import-offsets --execute g - && ottla group delete-offsets --yes --topic=u:0 g"
    );
    lab.run("group import-offsets --execute g -", "t,0,70\n");
    lab.run("group delete-offsets --yes --topic=u:0 g", "");
    assert_eq!(lab.run("group export-offsets g", ""), before);
    lab.run("topic trim t --to-offset 90 --yes", "");
    lab.try_run("group reset-offsets g --topic t --to-latest", "")
        .assert_said(0, &["skips up to 10 records"]);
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
    lab.try_admin("user delete admin --dry-run", "")
        .assert_said(0, &["your own login", "no user with a password"]);
    lab.try_admin("user create bob", "password").succeeded();
    lab.admin("acl add --allow bob --cluster --operation all");
    let line = "acl remove --allow bob --dry-run";
    lab.try_as("bob", "password", line, "")
        .assert_said(0, &["your own right to manage users"]);
    lab.admin("acl add --allow carl --cluster --operation alter,describe");
    lab.try_admin("user create carl", "password").succeeded();
    lab.try_as("carl", "password", "acl remove --cluster --dry-run", "")
        .assert_said(0, &["whether the cluster has a super user is unknown"]);
    lab.write("bob.toml", "[user.bob]\nmechanisms = [\"SCRAM-SHA-256\"]\n");
    let narrowed = lab.admin_json("apply bob.toml --allow delete --dry-run");
    assert_eq!(losses(&narrowed), json!([["access", 1]]));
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
fn files_beyond_the_limits_are_refused() {
    let lab = Lab::start();
    lab.write("plan.json", vec![b' '; 33 << 20]);
    lab.try_run("reassign apply plan.json", "")
        .assert_failed(&["32 MiB"]);
    let replicas = vec![1; 1_000_001];
    let plan = json!({"partitions": [{"topic": "t", "partition": 0, "replicas": replicas}]});
    lab.try_run("reassign apply -", &plan.to_string())
        .assert_failed(&["1000000 replicas"]);
    let lines = format!("{}t,0,1", "#\n".repeat(500_000));
    lab.try_run("group import-offsets g -", &lines)
        .assert_failed(&["500000 lines"]);
    lab.try_run("group import-offsets g -", &",".repeat(100_000))
        .assert_failed(&["line 1 is too long"]);
    lab.write("cluster.toml", format!("a = [{}]", "{},".repeat(200_000)));
    lab.try_run("diff cluster.toml", "")
        .assert_failed(&["split it into several"]);
}
