//! `ottla queue`, `consume --queue`, and `ottla group` with share groups.

use rustix::process::Signal;
use serde_json::{Value, json};

use super::member::Consumer;
use super::numbers;
use crate::lab::{Lab, until_answer};

fn lab_with_jobs(count: u32) -> Lab {
    let lab = Lab::with(super::GROUPS);
    lab.run("topic create jobs -p 1", "");
    lab.run("produce jobs", &numbers(0..count));
    lab
}

fn counts(lab: &Lab) -> Value {
    let group = &lab.json("group describe q")["groups"][0];
    json!([group["waiting"], group["lent"], group["dead"]])
}

/// Records that were borrowed and not printed would use up their deliveries.
#[test]
fn a_limit_borrows_only_the_records_that_it_prints() {
    let lab = lab_with_jobs(5);
    let take = |flags: &str| {
        let record = lab.json(&format!(
            "consume jobs --queue q --from-beginning -n 1 {flags}"
        ));
        json!([record["value"], record["delivery_count"]])
    };
    assert_eq!(take(""), json!(["0", 1]));
    assert_eq!(take("--release"), json!(["1", 1]));
    assert_eq!(take("--reject"), json!(["1", 2]));
    assert_eq!(counts(&lab), json!([3, 0, 1]));
    assert_eq!(lab.json("group list --type share")["groups"][0]["lag"], 3);
    assert_eq!(lab.json("top groups --once")["groups"][0]["type"], "share");
    assert_eq!(
        lab.run("consume jobs --queue q --release", ""),
        numbers(2..5)
    );
    assert_eq!(lab.run("consume jobs --queue q -e", ""), numbers(2..5));
    assert_eq!(counts(&lab), json!([0, 0, 1]));
}

#[test]
fn records_that_could_not_be_printed_are_not_accepted() {
    let lab = lab_with_jobs(0);
    let mut member = lab.background("consume jobs --queue q --from-beginning");
    drop(member.stdout.take());
    lab.run("produce jobs", &numbers(0..3));
    member.wait().unwrap();
    assert_eq!(lab.run("consume jobs --queue q -n 3", ""), numbers(0..3));
}

#[test]
fn a_member_survives_a_restart_and_blocks_changes_until_it_leaves() {
    let mut lab = lab_with_jobs(1);
    let mut member = Consumer::of(lab.background("consume jobs --queue q --from-beginning"));
    assert_eq!(member.line(), "0\n");
    until_answer(|| counts(&lab), |counts| *counts == json!([0, 0, 0]));
    lab.stop_and_restart(1);
    lab.run("produce jobs", "1\n");
    assert_eq!(member.line(), "1\n");
    let reset = "group reset-offsets q --all-topics --shift-by -1 --execute";
    let forget = "group delete-offsets q --topic jobs --yes";
    for line in [reset, forget] {
        lab.try_run(line, "").assert_failed(&["must stop first"]);
    }
    assert_eq!(member.end(Signal::TERM), "");

    lab.run(reset, "");
    let exported = lab.run("group export-offsets q", "");
    assert_eq!(exported, "jobs,0,1\n");
    lab.run("group import-offsets copy - --queue --execute", &exported);
    assert_eq!(lab.run("consume jobs --queue copy -e", ""), "1\n");
    lab.try_run("group delete-offsets q --topic jobs:0 --yes", "")
        .assert_failed(&["whole topics"]);
    lab.run(forget, "");
    assert_eq!(
        lab.json("group describe q")["groups"][0]["partitions"],
        json!([])
    );
    lab.run("group delete q copy --yes", "");
    assert_eq!(lab.json("group list")["groups"], json!([]));
}

#[test]
fn the_name_of_a_consumer_group_is_refused() {
    let lab = lab_with_jobs(1);
    let reset = "group reset-offsets g --topic jobs --to-earliest --execute";
    lab.run(reset, "");
    for line in [
        "consume jobs --queue g",
        "queue create g",
        "consume jobs --queue g --from-beginning",
        &format!("{reset} --queue"),
    ] {
        lab.try_run(line, "")
            .assert_failed(&["is not a share group"]);
    }
    lab.try_run("consume jobs -g g --reject", "")
        .assert_failed(&["add --queue"]);
}

#[test]
fn settings_are_changed_and_a_missing_dead_letter_topic_is_reported() {
    let lab = lab_with_jobs(1);
    let key = "errors.deadletterqueue.topic.name";
    lab.try_run("group config set q share.delivery.count.limit=99", "")
        .assert_failed(&["2 to 25"]);
    lab.run("group config set q share.record.lock.duration.ms=12h", "");
    let set = lab.try_run(&format!("group config set q {key}=dlq.missing"), "");
    set.succeeded();
    for advice in ["does not exist yet", "may not accept dead letters"] {
        assert!(set.stderr().contains(advice), "{}", set.stderr());
    }
    assert!(lab.run("group config list q", "").contains("dlq.missing"));
    lab.run("consume jobs --queue q --from-beginning --reject -n 1", "");
    until_answer(
        || lab.try_run("group describe q", "").stderr(),
        |said| said.contains("dlq.missing"),
    );
    lab.run(&format!("group config unset q {key}"), "");
    assert!(!lab.run("group config list q", "").contains("dlq.missing"));
}

/// A queue took five commands, skipped the jobs that were waiting, and wrote letters without their
/// jobs.
#[test]
fn one_command_makes_a_queue_that_delivers_waiting_jobs_and_keeps_dead_ones() {
    let lab = lab_with_jobs(2);
    lab.run("queue create jobs --lock 5m", "");
    assert_eq!(lab.json("queue list")["queues"][0]["waiting"], 2);
    lab.run("consume jobs --queue jobs --reject -n 1", "");
    assert_eq!(lab.run("consume dlq.jobs --from-beginning -n 1", ""), "0\n");
    assert_eq!(lab.json("queue redrive jobs --dry-run")["records"], 1);
    assert_eq!(lab.json("queue describe jobs")["new_dead_letters"], 1);
    lab.run("queue redrive jobs", "");

    lab.run(
        "group config set jobs errors.deadletterqueue.copy.record.enable=false",
        "",
    );
    let change = "queue create jobs --max-deliveries 20";
    assert_eq!(
        lab.json(change)["settings"],
        json!({"share.delivery.count.limit": "20"})
    );
    assert_eq!(lab.json(change)["queue"]["action"], "keep");
    let queue = lab.json("queue describe jobs");
    assert_eq!(queue["new_dead_letters"], 0);
    assert_eq!(queue["lock_ms"], 300_000);
    assert_eq!(queue["max_deliveries"], 20);
    assert_eq!(lab.run("consume jobs --queue jobs -n 2", ""), "1\n0\n");
    assert!(!lab.run("queue list", "").contains("redrive"));
}

#[test]
fn neither_a_dry_run_nor_a_refused_queue_leaves_anything_behind() {
    let lab = Lab::with(super::GROUPS);
    lab.run("queue create mail --dry-run", "");
    for (flags, reason) in [
        ("--max-deliveries 99", "2 to 25"),
        ("--dead-letter-topic failed", "must start with `dlq.`"),
        ("--topic dlq.mail", "cannot hold both"),
    ] {
        lab.try_run(&format!("queue create mail {flags}"), "")
            .assert_failed(&[reason]);
    }
    for line in ["topic list", "queue list", "group config list mail"] {
        assert!(!lab.run(line, "").contains("mail"), "{line}");
    }
}

#[test]
fn a_group_that_has_skipped_jobs_is_told_how_to_get_them() {
    let lab = lab_with_jobs(1);
    assert_eq!(lab.run("consume jobs --queue q -e", ""), "");
    let cure = "group reset-offsets q --all-topics --to-earliest --execute";
    for line in [
        "consume jobs --queue q --from-beginning -e",
        "queue create q",
    ] {
        let said = lab.try_run(line, "").stderr();
        assert!(said.contains(cure), "{said}");
    }
    assert_eq!(lab.json("queue describe q")["topics"], json!(["jobs"]));
    lab.run(cure, "");
    assert_eq!(lab.run("consume jobs --queue q -n 1", ""), "0\n");
}

#[test]
fn a_deleted_queue_leaves_nothing_but_the_topics_that_others_use() {
    let lab = lab_with_jobs(2);
    lab.run("queue create q --topic jobs --retry-delay 2h", "");
    lab.run(
        "queue create other --topic jobs --dead-letter-topic dlq.q",
        "",
    );
    lab.try_run("queue delete q", "").assert_failed(&["--yes"]);
    lab.try_run("queue delete q --with-topics --yes", "")
        .assert_failed(&["also used by other"]);
    lab.run("queue delete other --yes", "");
    lab.run("queue delete q --with-topics --dry-run", "");
    assert_eq!(counts(&lab), json!([2, 0, 0]));

    lab.run("queue delete q --with-topics --yes", "");
    assert_eq!(lab.json("topic list")["topics"], json!([]));
    lab.try_run("queue delete q --yes", "")
        .assert_failed(&["does not exist"]);
    lab.run("queue create q", "");
    assert_eq!(lab.json("queue describe q")["retry_delay_ms"], 0);
}

#[test]
fn a_consumer_that_has_committed_nothing_keeps_the_topic_of_a_queue() {
    let lab = lab_with_jobs(0);
    lab.run("queue create jobs", "");
    let _reader = Consumer::of(lab.background("consume jobs --group audit --from-beginning"));
    let plan = || {
        lab.try_run("queue delete jobs --with-topics --dry-run", "")
            .stderr()
    };
    until_answer(plan, |said| said.contains("also used by audit"));
}

/// The note advised the deletion that `--with-topics` refuses.
#[test]
fn deleting_a_queue_advises_deleting_only_its_unshared_topics() {
    let lab = lab_with_jobs(2);
    lab.run("queue create q --topic jobs", "");
    lab.run("queue create other --topic jobs", "");
    let said = lab.try_run("queue delete q --yes", "").stderr();
    assert!(said.contains("`ottla topic delete dlq.q`"), "{said}");
}
