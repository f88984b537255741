//! X6: a reversal destroys no only copy, and the changes of the active cluster win.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Child;

use ottla::wire::error_code::ErrorCode;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{
    allows, assert_has, await_partition, await_records, commit, committed, create, guarded,
    mirror_of, node, roll_back, run_all, source, status, take_snapshot, verified,
};
use crate::backups::{back_up, lab_with};
use crate::lab::records::{batch, produce};
use crate::lab::run::{finish, signal};
use crate::lab::{Lab, copy_directory, until, until_answer};

fn records(lab: &Lab, topic: &str) -> String {
    lab.run(&format!("consume {topic} --from-beginning -e"), "")
}

fn topic<'a>(receipt: &'a Value, name: &str) -> &'a Value {
    receipt["topics"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["name"] == name)
        .unwrap()
}

#[test]
fn topics_that_cannot_be_cut_are_kept_and_copied_again() {
    let east = node(&["delete.topic.retention.ms=0"]);
    run_all(
        &east,
        &[
            "topic create expired trimmed deleted renewed rehearsed plain -p 1",
            "topic create compacted uncompacted purged -p 1 -c cleanup.policy=compact",
        ],
    );
    let kept = [
        "expired",
        "trimmed",
        "deleted",
        "renewed",
        "compacted",
        "uncompacted",
        "purged",
    ];
    for name in kept {
        east.run(&format!("produce {name} -K :"), "1:a\n2:b\n");
    }
    let west = mirror_of(&east);
    run_all(
        &west,
        &[
            "mirror promote m --topic rehearsed --force --yes",
            "topic delete rehearsed --yes",
            "mirror promote m --force --yes",
            "topic trim trimmed --to-offset 1 --yes",
            "topic delete deleted renewed --yes",
            "topic alter uncompacted --set cleanup.policy=delete",
            "topic alter plain --set flush.on.ack=true",
        ],
    );
    west.run("produce renewed", "new\n");
    // The settings do not show whether the cleaner was allowed to remove this tombstone in the
    // meantime.
    west.run("produce purged -K : -Z", "1:\n");
    run_all(
        &east,
        &[
            "topic trim expired --to-offset 1 --yes",
            "topic create unseen",
        ],
    );
    east.run("produce compacted -K :", "3:extra\n");

    let receipt = east.json(&create(&west, "--reverse --yes"));
    assert!(
        kept.iter()
            .all(|name| topic(&receipt, name)["kept"].is_object())
            && topic(&receipt, "plain")["kept"].is_null(),
        "{receipt}"
    );
    assert_has(&receipt["notes"].to_string(), &["rehearsed", "unseen"]);
    verified(&east);
    for (name, expected) in [
        ("expired", "a\nb\n"),
        ("trimmed", "b\n"),
        ("renewed", "new\n"),
        ("compacted", "a\nb\n"),
        ("rehearsed", ""),
        ("unseen", ""),
    ] {
        assert_eq!(records(&east, name), expected, "{name}");
    }
    assert!(!east.run("topic list", "").contains("deleted"));
    assert_has(&east.run("topic describe plain", ""), &["flush.on.ack"]);
    for (name, expected) in [
        ("trimmed", "a\nb\n"),
        ("deleted", "a\nb\n"),
        ("compacted", "a\nb\nextra\n"),
    ] {
        east.run(&format!("topic restore {name} --as old-{name}"), "");
        assert_eq!(records(&east, &format!("old-{name}")), expected);
    }
}

/// The restore counted as the later promotion, so neither cluster could follow the other.
#[test]
fn a_topic_from_a_backup_does_not_make_its_cluster_the_active_one() {
    let east = lab_with(&[]);
    east.run("produce t", "a\n");
    back_up(&east);
    let west = mirror_of(&east);
    west.run("mirror promote m --force --yes", "");
    west.run("produce t", "b\n");
    run_all(&east, &["topic delete t --yes", "backup restore t"]);

    let receipt = east.json(&create(&west, "--reverse --yes"));
    assert!(topic(&receipt, "t")["kept"].is_object(), "{receipt}");
    await_records(&east, "a\nb\n");

    east.run("mirror promote m --force --yes", "");
    east.try_run(
        &format!(
            "mirror create wrong --source {} --reverse --yes",
            west.address(1)
        ),
        "",
    )
    .assert_failed(&["this is the active cluster"]);
}

#[test]
fn a_reversal_lists_all_records_from_where_the_logs_really_part() {
    let mut east = source();
    east.stop(1);
    copy_directory(&east.data(1), &east.path("old"));
    east.start_all();
    east.run("produce t", "west\n");
    let west = mirror_of(&east);
    west.run("mirror promote m --force --yes", "");
    east.kill(1);
    east.wipe(1);
    copy_directory(&east.path("old"), &east.data(1));
    east.run("quorum recover --data data-1 --yes", "");
    east.start_all();
    east.run("produce t", "east\neast\n");
    commit(&east, 4);

    let receipt = east.json(&create(&west, "--reverse --yes"));
    assert_eq!(
        topic(&receipt, "t")["set_aside"],
        json!([{"partition": 0, "start": 2, "end": 4}])
    );
    await_records(&east, "a\nb\nwest\n");
    assert_eq!(committed(&east), 2);
}

#[test]
fn a_reversal_keeps_a_partition_that_the_promoted_cluster_has_lost_and_filled_again() {
    let east = source();
    let mut west = mirror_of(&east);
    west.run("mirror promote m --force --yes", "");
    west.stop(1);
    std::fs::remove_dir_all(west.data(1).join("t-0")).unwrap();
    for file in ["partition-journal", ".kafka_cleanshutdown"] {
        std::fs::remove_file(west.data(1).join(file)).unwrap();
    }
    west.start_all();
    west.run("produce t", "x\ny\nz\n");

    let receipt = east.json(&create(&west, "--reverse --yes"));
    assert_eq!(
        topic(&receipt, "t")["set_aside"],
        json!([{"partition": 0, "start": 0, "end": 2}])
    );
    await_records(&east, "x\ny\nz\n");
    east.run("topic restore t --as old", "");
    assert_eq!(records(&east, "old"), "a\nb\n");
}

#[test]
fn a_transaction_whose_marker_stayed_behind_is_named_by_both_commands() {
    let east = source();
    let west = mirror_of(&east);
    let mut producer =
        east.background("produce t --transactional-id late --transaction-timeout 10m");
    producer.stdin.as_mut().unwrap().write_all(b"c\n").unwrap();
    await_partition(&west, "end_offset", 3);
    assert_eq!(
        west.json("mirror promote m --force --yes")["split_transactions"][0]["open_in"],
        json!(["t-0"])
    );
    assert!(producer.wait().unwrap().success());
    await_records(&east, "a\nb\nc\n");
    assert_eq!(
        topic(&east.json(&create(&west, "--reverse --dry-run")), "t")["aborted"],
        json!([{"partition": 0, "start": 2, "end": 3}])
    );
}

#[test]
fn switches_can_be_repeated_and_keep_the_rights_that_were_set_last() {
    let [east, west] = [guarded(), guarded()];
    run_all(
        &east,
        &[
            "topic create t -p 1",
            "acl add --allow contractor --operation read --topic t",
            "acl add --allow intern --operation read --topic *",
            "quota set user:changed --consume 1000",
            "quota set user:removed --consume 1000",
            "group config set q share.delivery.count.limit=3",
        ],
    );
    west.run(&create(&east, ""), "");
    verified(&west);
    // The source could not follow, so the promotion does not happen either.
    west.try_run(
        &format!("mirror switch m --yes --address {}", east.address(1)),
        "",
    )
    .assert_failed(&["nothing was changed"]);
    west.try_run("produce t", "early\n")
        .assert_failed(&["POLICY_VIOLATION"]);

    run_all(
        &west,
        &[
            "mirror promote m --force --yes",
            "acl remove --principal contractor --yes",
            "quota set user:changed --consume 2000",
            "quota set user:removed --off",
            "group config set q share.delivery.count.limit=4",
        ],
    );
    east.run("acl add --allow unseen --operation read --topic t", "");
    let quotas = west.json("quota list");
    let settings = west.run("group config list q", "");
    assert_has(
        &west.run("mirror switch m --yes", ""),
        &[
            "remove Allow User:contractor",
            "User:unseen",
            "(was 1000)",
            "(was 3)",
        ],
    );
    assert!(west.json("mirror switch m --yes")["reversal"].is_null());
    west.run("acl remove --principal intern --yes", "");
    for (active, record) in [(&east, "1\n"), (&west, "2\n"), (&east, "3\n")] {
        active.run("mirror switch m --yes", "");
        active.run("produce t", record);
    }
    for lab in [&east, &west] {
        await_records(lab, "1\n2\n3\n");
        assert!(
            allows(lab, "unseen read topic:t")
                && !allows(lab, "contractor read topic:t")
                && !allows(lab, "intern read topic:t")
        );
        assert_eq!(
            (&lab.json("quota list"), &lab.run("group config list q", "")),
            (&quotas, &settings)
        );
    }
}

/// Returns a source, its promoted copy, and a consumer at the source that has read a record which
/// the copy lacks.
fn failover_with_member_ahead() -> (Lab, Lab, Child) {
    let east = source();
    let west = mirror_of(&east);
    west.run("mirror promote m --force --yes", "");
    east.run("produce t", "extra\n");
    commit(&east, 3);
    let member = east.background("consume t --group g");
    until_answer(
        || east.run("group list", "").to_lowercase(),
        |it| it.contains("stable"),
    );
    (east, west, member)
}

/// The source finishes the order of a switch that was killed. The next run failed with "already
/// exists" if that happened after its start.
#[test]
fn a_switch_succeeds_if_another_run_reverses_the_source_first() {
    let (east, west, member) = failover_with_member_ahead();
    let mut overtaken = west.background("mirror switch m --yes --json");
    let mut messages = BufReader::new(overtaken.stderr.as_mut().unwrap()).lines();
    assert!(messages.any(|line| line.unwrap().starts_with("waiting: the group g")));
    signal(overtaken.id(), Signal::STOP);
    signal(member.id(), Signal::INT);
    finish(member, b"");
    let other = west.try_run("mirror switch m --yes", "");
    signal(overtaken.id(), Signal::CONT);
    other.succeeded();

    let report: Value = serde_json::from_str(&finish(overtaken, b"").succeeded()).unwrap();
    assert_eq!(report.get("reversal"), Some(&Value::Null));
    west.run("produce t", "c\n");
    await_records(&east, "a\nb\nc\n");
}

#[test]
fn a_switch_waits_for_the_members_that_have_read_beyond_the_cut() {
    let (_east, west, mut member) = failover_with_member_ahead();
    let done = west.try_run("mirror switch m --yes --within 1s", "");
    member.kill().unwrap();
    member.wait().unwrap();
    done.assert_failed(&["timed out: the group g", "nothing was changed"]);
}

#[test]
fn a_narrowed_wildcard_survives_a_drill_but_not_a_revocation() {
    let [east, west] = [guarded(), guarded()];
    run_all(
        &east,
        &[
            "topic create t payroll -p 1",
            "acl add --allow bob --operation read --topic *",
            "acl add --allow eve --operation read --topic *",
        ],
    );
    west.run(&create(&east, "--exclude payroll"), "");
    verified(&west);
    run_all(
        &west,
        &[
            "mirror promote m --force --yes",
            "acl add --deny * --operation write --topic t",
            "mirror switch m --yes",
            "acl remove --principal bob --yes",
        ],
    );
    east.run("mirror switch m --yes", "");
    assert!(!allows(&east, "bob read topic:t") && !allows(&west, "bob read topic:t"));
    assert!(allows(&east, "bob read topic:payroll") && allows(&east, "eve read topic:future"));
    assert_has(&east.run("acl list", ""), &["User:*"]);

    east.run(
        "acl remove --allow eve --operation read --topic * --yes",
        "",
    );
    verified(&west);
    assert!(!allows(&east, "eve read topic:t") && !allows(&west, "eve read topic:t"));
}

#[test]
fn a_switch_neither_leaves_a_topic_writable_nor_resumes_a_paused_standby() {
    let east = source();
    east.run("topic create u", "");
    let west = mirror_of(&east);
    assert!(super::downgrade(&east));
    west.try_run("mirror switch m --yes", "")
        .assert_failed(&["feature level 16"]);
    east.run("cluster upgrade", "");
    west.run("mirror alter m --topic u", "");
    west.try_run("mirror switch m --yes", "")
        .assert_failed(&["no longer selects"]);
    run_all(
        &west,
        &[
            "mirror alter m --all-topics",
            "mirror promote m --force --yes",
            "mirror switch m --yes",
        ],
    );
    east.run("mirror pause m", "");
    assert_has(
        &west.try_run("mirror switch m", "").stderr(),
        &["is paused"],
    );
}

#[test]
fn a_recreated_topic_and_the_original_of_an_unfinished_copy_are_kept() {
    let east = source();
    let west = mirror_of(&east);
    west.run("mirror promote m --force --yes", "");
    east.run("topic delete t --yes", "");
    east.run("produce t", "new\n");
    assert!(topic(&east.json(&create(&west, "--reverse --paused --yes")), "t")["kept"].is_object());
    run_all(
        &east,
        &["mirror promote m --force --yes", "mirror switch m --yes"],
    );
    west.run("topic restore t --as old", "");
    assert_eq!(records(&west, "old"), "a\nb\n");
}

#[test]
fn a_partial_failover_pauses_the_mirror_and_a_switch_cuts_nothing_by_surprise() {
    let east = source();
    east.run("topic create u", "");
    let west = mirror_of(&east);
    west.run("mirror promote m --force --except u --yes", "");
    assert_eq!(status(&west)["state"], "paused");
    east.run("produce t", "late\n");
    west.run("mirror resume m", "");
    west.try_run("mirror switch m --yes", "")
        .assert_failed(&["late writes"]);

    west.run("mirror promote m --force --yes", "");
    assert_has(&status(&west)["missing"].to_string(), &["forced promotion"]);
    let mut switch = west.background("mirror switch m --yes --within 1s");
    let mut producer = east.connect(1);
    until("the switch has given up", || {
        assert_eq!(
            produce(&mut producer, "t", -1, &batch(&["more"])).0,
            ErrorCode::None
        );
        switch.try_wait().unwrap().is_some()
    });
    finish(switch, b"").assert_failed(&["stop its producers"]);
}

/// The copy got an override in place of the source's default, and the reversal copied it back.
#[test]
fn a_drill_between_sites_with_different_defaults_pins_no_setting() {
    let east = node(&["log.retention.hours=100"]);
    let west = node(&["log.retention.hours=24"]);
    east.run("topic create t -p 1", "");
    west.run(&create(&east, ""), "");
    verified(&west);
    west.run("mirror switch m --yes", "");
    verified(&east);
    for (lab, origin) in [(&west, "TOPIC_CONFIG"), (&east, "BROKER_CONFIG")] {
        let described = lab.run("topic describe t", "");
        let line = described.lines().find(|it| it.starts_with("retention.ms "));
        assert_has(line.unwrap(), &[" 360000000 ", origin]);
    }
}

/// The reversal stayed in the topic's state, and cut the records of the new partition off again and
/// again.
#[test]
fn a_reversal_leaves_no_state_and_added_partitions_are_copied() {
    let east = source();
    let west = mirror_of(&east);
    west.run("mirror promote m --force --yes", "");
    east.run("produce t", "extra\n");
    west.run("topic alter t --partitions 2", "");
    west.run("produce t -p 1", "early\n");
    let receipt = east.json(&create(&west, "--reverse --yes"));
    assert!(topic(&receipt, "t")["kept"].is_null(), "{receipt}");
    until_answer(
        || status(&east),
        |it| it["topics"][0]["set_aside"] == json!([]),
    );

    west.run("topic alter t --partitions 3", "");
    west.run("produce t -p 2", "late\n");
    until_answer(
        || status(&east),
        |it| it["topics"][0]["partitions"][2]["end_offset"] == 1,
    );
    verified(&east);
    let mut copied: Vec<_> = records(&east, "t").lines().map(str::to_owned).collect();
    copied.sort();
    assert_eq!(copied, ["a", "b", "early", "late"]);
}

/// Equal leader epochs made the reversal take different records for shared ones.
#[test]
fn a_reversal_keeps_a_topic_whose_last_shared_batch_differs() {
    let mut east = source();
    take_snapshot(&mut east);
    east.run("produce t", "west\n");
    east.run("produce t", "west\n");
    let west = mirror_of(&east);
    west.run("mirror promote m --force --yes", "");
    roll_back(&mut east);
    east.run("produce t", "east\neast\n");

    let receipt = east.json(&create(&west, "--reverse --yes"));
    assert_eq!(
        topic(&receipt, "t")["set_aside"],
        json!([{"partition": 0, "start": 2, "end": 4}])
    );
    await_records(&east, "a\nb\nwest\nwest\n");
}
