//! What dead letters contain, and how `ottla group redrive` sends them back.

use serde_json::{Value, json};

use super::member::configure;
use super::{DEAD_LETTERS, EARLIEST, SETTINGS};
use crate::lab::problems::Health as _;
use crate::lab::{Lab, until_answer};

const REDRIVE: &str = "group redrive g --execute";
const ACLS: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];

fn queue(has_copies: bool, dead_letter_flags: &str) -> Lab {
    let lab = Lab::with(&[SETTINGS, &ACLS].concat());
    lab.run("topic create t -p 1", "");
    lab.run(format!("topic create dlq.t -p 1 -c errors.deadletterqueue.group.enable=true {dead_letter_flags}").trim(), "");
    configure(
        &lab,
        &[
            EARLIEST,
            DEAD_LETTERS[0],
            (DEAD_LETTERS[1].0, &has_copies.to_string()),
        ],
    );
    lab
}

/// Finishes the jobs, and returns their keys, values and headers.
fn work(lab: &Lab, flags: &str) -> Vec<Value> {
    let printed = lab.run(&format!("consume t --queue g --json {flags}"), "");
    until_answer(
        || lab.json("group describe g"),
        |it| it["groups"][0]["lag"] == 0,
    );
    let records = printed
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    records
        .map(|it| json!([it["key"], it["value"], it["headers"]]))
        .collect()
}

/// Letters used to lack the headers and the value of a compressed job, and a compacted topic
/// refused those without a key.
#[test]
fn letters_alone_bring_their_jobs_back_whole_and_only_once() {
    let lab = queue(true, "-c cleanup.policy=compact");
    lab.run(
        "produce t -k k -H type=mail -H type=again -H __dlq.errors.topic=own",
        "a\n",
    );
    lab.run("produce t", "keyless\n");
    lab.run(
        "produce t -k large --compression zstd",
        &"x".repeat(100_000),
    );
    lab.run("topic alter t --set max.message.bytes=5000", "");
    lab.run("topic alter dlq.t --set max.message.bytes=5000", "");
    lab.run("produce dlq.t -k other", "not a letter\n");
    let dead = work(&lab, "--reject -n 3");
    lab.run("topic trim t --all --yes", "");
    lab.run(
        "group reset-offsets audit --topic t --to-latest --execute",
        "",
    );

    let preview = lab.json("group redrive g");
    assert_eq!([&preview["records"], &preview["foreign"]], [3, 1]);
    assert!(
        preview["warnings"].to_string().contains("audit"),
        "{preview}"
    );
    assert_eq!(lab.json("group redrive g --execute -n 1")["has_more"], true);
    assert_eq!(lab.json(REDRIVE)["records"], 2);
    assert_eq!(lab.json(REDRIVE)["records"], 0);
    assert_eq!(work(&lab, "--reject -n 3"), dead);

    lab.run("topic create retries -p 1", "");
    assert_eq!(
        lab.json("group redrive g --execute --to retries")["topics"],
        json!({"retries": 3})
    );
    assert_eq!(lab.run("consume retries --from-beginning -n 1", ""), "a\n");
}

#[test]
fn a_letter_that_is_too_small_for_its_job_is_reported_and_a_refusal_loses_nothing() {
    let lab = queue(true, "-c max.decompressed.message.bytes=1000");
    lab.run(
        "produce t -k order -H type=mail",
        &format!("a\n{}\nc\n", "b".repeat(2000)),
    );
    let dead = work(&lab, "--reject -n 3");
    let letter = lab.json("consume dlq.t --offset 1 -n 1");
    assert_eq!(
        json!([letter["key"], letter["value"]]),
        json!(["order", null])
    );
    assert!(letter["headers"].to_string().contains("mail"), "{letter}");
    assert!(
        lab.try_run("group describe g", "")
            .stderr()
            .contains("missing from 1 of")
    );

    lab.run(
        "topic alter t --set max.message.bytes=1000 --set compression.type=uncompressed",
        "",
    );
    lab.try_run(REDRIVE, "")
        .assert_failed(&["offset 1 of dlq.t-0", "--to-offset 2"]);
    lab.run("topic alter t --delete max.message.bytes", "");
    lab.run(REDRIVE, "");
    assert_eq!(work(&lab, "-n 3"), dead);
}

#[test]
fn a_letter_without_a_copy_brings_back_its_original_and_never_another_record() {
    let lab = queue(false, "");
    lab.run("produce t -k k -H type=mail", "gone\nkept\n");
    let dead = work(&lab, "--reject -n 2");
    // The group's second pass writes the letter about `kept` again.
    lab.run(
        "group reset-offsets g --topic t --to-offset 1 --execute",
        "",
    );
    work(&lab, "--reject -n 1");
    lab.run("topic trim t -p 0 --to-offset 1 --yes", "");
    let done = lab.try_run(REDRIVE, "");
    assert!(
        done.code() == 1 && done.stderr().contains("offset 0 of t-0"),
        "{}",
        done.stderr()
    );
    assert_eq!(work(&lab, "--reject -n 1"), dead[1..]);

    lab.run("topic delete t --yes", "");
    lab.run("topic create t -p 1", "");
    lab.run("produce t", "x\ny\nz\n");
    lab.try_run(REDRIVE, "")
        .assert_failed(&["is not read by the group"]);
    work(&lab, "-n 3");
    lab.try_run(REDRIVE, "")
        .assert_failed(&["newer than the letter"]);
    assert_eq!(
        lab.json("group redrive g --ignore-timestamps")["records"],
        1
    );
}

#[test]
fn a_missing_permission_neither_skips_a_letter_nor_repeats_it() {
    let lab = queue(false, "");
    lab.run("produce t", "a\n");
    let dead = work(&lab, "--reject -n 1");
    let allow = |rule: &str| {
        lab.run(
            &format!("acl add --allow User:ANONYMOUS --operation {rule}"),
            "",
        )
    };
    allow("describe --group g.redrive --topic t");
    for (refusal, rule) in [
        (
            "cannot update the group g.redrive",
            "read --group g.redrive",
        ),
        ("original record cannot be read", "read --topic t"),
        ("TOPIC_AUTHORIZATION_FAILED", "write --topic t"),
    ] {
        lab.try_run(REDRIVE, "").assert_failed(&[refusal]);
        allow(rule);
    }
    lab.run(REDRIVE, "");
    assert_eq!(work(&lab, "-n 1"), dead);
}

/// The command said that there were no new letters, and succeeded.
#[test]
fn letters_that_were_deleted_unread_are_reported_once() {
    let lab = queue(true, "");
    // The first round has no bookmark yet.
    for _ in 0..2 {
        lab.run("produce t", "a\nb\n");
        work(&lab, "--reject -n 2");
        lab.run("topic trim dlq.t --all --yes", "");
        assert_eq!(lab.json("group redrive g")["deleted"], 2);
        let done = lab.try_run(REDRIVE, "");
        assert!(
            done.code() == 1 && done.stderr().contains("deleted 2 of"),
            "{}",
            done.stderr()
        );
        assert_eq!(lab.json(REDRIVE)["deleted"], 0);
    }
    lab.run("produce t", "c\n");
    work(&lab, "--reject -n 1");
    lab.run(REDRIVE, "");
    lab.run("topic trim dlq.t --all --yes", "");
    assert_eq!(lab.json(REDRIVE)["deleted"], 0);
}

/// The advice was to skip the letter or to create an empty topic, and either would have lost jobs.
#[test]
fn an_unusable_topic_is_no_reason_to_give_letters_up() {
    let lab = queue(true, "");
    lab.run("produce t", "a\n");
    work(&lab, "--reject -n 1");
    let refused = |flags: &str, words: &str| {
        let done = lab.try_run(&format!("{REDRIVE}{flags}"), "");
        done.assert_failed(&[words]);
        assert!(!done.stderr().contains("skip"), "{}", done.stderr());
    };
    refused(" --to missing", "another topic with --to");
    lab.run("topic create closed", "");
    lab.run(
        "acl add --allow User:ANONYMOUS --operation describe --topic closed",
        "",
    );
    refused(" --to closed", "TOPIC_AUTHORIZATION_FAILED");
    for topic in ["t", "dlq.t"] {
        lab.run(&format!("topic delete {topic} --yes"), "");
        refused("", &format!("ottla topic restore {topic}"));
    }
}

/// The group that holds the command's position used to look like a second queue.
#[test]
fn a_redrive_adds_no_group_to_the_lists() {
    let lab = queue(true, "");
    lab.run("produce t", "a\n");
    work(&lab, "--reject -n 1");
    lab.run(REDRIVE, "");
    for line in ["group list", "top groups --once"] {
        assert!(!lab.run(line, "").contains("g.redrive"), "{line}");
    }
    assert!(lab.run("group list --internal", "").contains("g.redrive"));
}

/// The setting was accepted, and the first letter then stopped the queue.
#[test]
fn a_dead_letter_topic_cannot_require_schema_ids() {
    let lab = queue(true, "");
    lab.run(
        "topic alter t --set confluent.key.schema.validation=true",
        "",
    );
    for line in [
        "topic alter dlq.t --set confluent.value.schema.validation=true",
        "topic alter t --set errors.deadletterqueue.group.enable=true",
    ] {
        let said = lab.try_run(line, "").stdout();
        assert!(said.contains("cannot require schema ids"), "{said}");
    }
}

/// A user who could change a group's settings could have its jobs copied to a topic of their own.
#[test]
fn a1_dead_letters_copy_no_job_for_a_user_who_may_not_read_it() {
    let lab = queue(true, "");
    for rule in [
        "ANONYMOUS --operation all --group g --topic t --topic dlq.t",
        "eve --operation alter-configs --group g",
        "eve --operation read --topic dlq.t",
    ] {
        lab.run(&format!("acl add --allow User:{rule}"), "");
    }
    lab.run("produce t", "secret\n");
    lab.run("consume t --queue g --reject -n 1", "");
    let letter = lab.run("consume dlq.t --from-beginning -n 1 --json", "");
    assert!(
        letter.contains("is not copied") && !letter.contains("secret"),
        "{letter}"
    );
    let said = lab.try_run("group describe g", "").stderr();
    assert!(said.contains("would have been disclosed"), "{said}");
    lab.until_problem("dead-letters-withheld", "group:g");
    // A worker that drains the queue took the withholding for a reason to fail.
    assert_eq!(lab.run("consume t --queue g --exit", ""), "");

    lab.run("acl add --allow User:eve --operation read --topic t", "");
    lab.until_cured("dead-letters-withheld");
    lab.run(REDRIVE, "");
    assert_eq!(lab.run("consume t --queue g --reject -n 1", ""), "secret\n");
    let letters = lab.run("consume dlq.t --from-beginning -n 2", "");
    assert!(letters.ends_with("\nsecret\n"), "{letters}");
}
