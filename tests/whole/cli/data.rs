//! Everyday work with records: JSON input, copies, ranges, selections of topics and trimming.

use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;

use serde_json::json;

use super::numbers;
use crate::lab::run::finish;
use crate::lab::{Lab, until_answer};

const FEW_PARTITIONS: &[&str] = &["transaction.state.log.num.partitions=2"];
const RECORDS: &str = "{\"key\":\"k1\",\"value\":\"Z\u{fc}rich \u{20ac}\"}\r\n\r\n{\"key\":\"k2\",\"value\":\"b\"}\r\n";

/// The standard output and the standard error of a command that must succeed.
#[track_caller]
fn said(lab: &Lab, line: &str, input: &str) -> (String, String) {
    let done = lab.try_run(line, input);
    (done.succeeded(), done.stderr())
}

#[track_caller]
fn silent(lab: &Lab, line: &str, input: &str) -> String {
    let (output, messages) = said(lab, line, input);
    assert_eq!(messages, "", "{line}");
    output
}

/// Writes the values 0 to 2 with timestamps in 2020, one day apart, and then the value 3 with the
/// current time.
fn write_old_and_new(lab: &Lab) {
    let mut input = String::new();
    for n in 0..3 {
        let day = n + 1;
        writeln!(input, r#"{{"value":"{n}","timestamp":"2020-01-0{day}"}}"#).unwrap();
    }
    input.push_str(r#"{"value":"3"}"#);
    silent(lab, "produce t --input json --quiet", &input);
}

#[test]
fn json_records_are_read_in_every_encoding() {
    let lab = Lab::start();
    let marked = format!("\u{feff}{RECORDS}");
    let mut saved = vec![RECORDS.as_bytes().to_vec(), marked.as_bytes().to_vec()];
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        for text in [RECORDS, &marked] {
            saved.push(text.encode_utf16().flat_map(order).collect());
        }
    }
    lab.run("topic create t -p 1", "");
    for bytes in &saved {
        let done = lab.try_with("produce t --json", &[], bytes);
        assert_eq!((done.code(), done.stderr().as_str()), (0, ""), "{bytes:?}");
    }
    assert_eq!(
        lab.run("consume t -o start -e -f %k=%v\\n", ""),
        "k1=Z\u{fc}rich \u{20ac}\nk2=b\n".repeat(saved.len())
    );
}

#[test]
fn a_bad_line_stops_a_file_before_its_first_record_and_a_pipe_at_a_known_one() {
    let lab = Lab::with(FEW_PARTITIONS);
    let good = (0..10_000).map(|n| json!({"value": n.to_string()}).to_string() + "\n");
    let input = good.collect::<String>() + "{\"key\":\"k\"}\n";
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("records.jsonl");
    fs::write(&file, &input).unwrap();
    lab.run("topic create t u -p 1", "");
    lab.try_run(&format!("produce t --json {}", file.display()), "")
        .assert_failed(&["nothing was sent", "records.jsonl", "line 10001", "`value`"]);
    assert_eq!(lab.run("consume t -o start -e", ""), "");

    let piped = lab.try_run("produce t --json", &input);
    let stored = lab.run("consume t -o start -e", "");
    let count = u32::try_from(stored.lines().count()).unwrap();
    piped.assert_failed(&[&format!("only the first {count} records"), "line 10001"]);
    assert_eq!(stored, numbers(0..count));

    lab.try_run("produce u --json --transactional-id x", &input)
        .assert_failed(&["not committed", "line 10001"]);
    let committed = "consume u -o start -e --isolation read_committed";
    assert_eq!(lab.run(committed, ""), "");
    assert!(said(&lab, "produce t", "").1.contains("no records"));
}

/// The copy put each key into the partition that Java's hash chooses, although other clients hash
/// differently.
#[test]
fn a_copy_keeps_partitions_or_says_that_it_does_not() {
    let lab = Lab::start();
    lab.run("topic create old kept moved -p 3", "");
    lab.run("topic create small -p 1", "");
    for partition in 0..3 {
        lab.run(&format!("produce old -k k -p {partition}"), "v\n");
    }
    let records = lab.run("consume old -o start -e -f json", "");
    silent(&lab, "produce kept --keep-partitions", &records);
    for partition in 0..3 {
        let line = format!("consume kept -o start -e -p {partition} -f %k=%v");
        assert_eq!(lab.run(&line, ""), "k=v");
    }
    let (_, warnings) = said(&lab, "produce moved --json", &records);
    assert_eq!(warnings.matches("--keep-partitions").count(), 1);
    silent(&lab, "produce moved --json --partitioner murmur2", &records);
    lab.try_run("produce small --keep-partitions", &records)
        .assert_failed(&["has no partition"]);
    lab.try_run("produce kept --keep-partitions", RECORDS)
        .assert_failed(&["line 1", "no field `partition`"]);
}

/// A copy turned the records of aborted transactions into committed ones without a word.
#[test]
fn records_of_open_and_aborted_transactions_are_not_printed_in_silence() {
    let lab = Lab::with(FEW_PARTITIONS);
    lab.run("produce t", "plain\n");
    let mut producer = lab.background("produce t --transactional-id x");
    let input = producer.stdin.as_mut().unwrap();
    input.write_all(b"doomed\n").unwrap();
    let read = |flags: &str| said(&lab, &format!("consume t -o start -e{flags}"), "");
    until_answer(|| read("").0, |records| records == "plain\ndoomed\n");
    assert!(read("").1.contains("a transaction is open in t-0"));
    let (records, warning) = read(" --isolation read_committed");
    assert_eq!(records, "plain\n");
    assert!(warning.contains("reading stops"), "{warning}");

    lab.run("txn abort x --yes", "");
    finish(producer, b"");
    until_answer(|| read("").1, |said| said.contains("aborted transaction"));
    assert_eq!(read(" --isolation read_uncommitted").1, "");
    let clean = ("plain\n".to_owned(), String::new());
    until_answer(|| read(" --isolation read_committed"), |got| *got == clean);
}

#[test]
fn consuming_stops_before_an_offset_or_a_time() {
    let lab = Lab::start();
    write_old_and_new(&lab);
    for (flags, expected) in [
        ("--until 2", 0..2),
        ("-o 1 --until 3", 1..3),
        ("--until -1", 0..3),
        ("-o @2020-01-02 --until @2020-01-03", 1..2),
        ("--until @2100-01-01", 0..4),
        ("--until -1h", 0..3),
        ("-o -1h -e", 3..4),
        ("-o 4 -e", 4..4),
    ] {
        let line = format!("consume t {flags}");
        assert_eq!(silent(&lab, &line, ""), numbers(expected), "{flags}");
    }
    let (records, warning) = said(&lab, "consume t --until 99", "");
    assert_eq!(records, numbers(0..4));
    assert!(warning.contains("does not wait"), "{warning}");
    let (_, warning) = said(&lab, "consume t -o 3 --until 1", "");
    assert!(warning.contains("no record lies between"), "{warning}");
    let (_, warning) = said(&lab, "consume t -o start -e -f csv", "");
    assert!(warning.contains("no directive"), "{warning}");
}

/// The command printed nothing and exited with 0.
#[test]
fn a_start_beyond_the_end_is_reported() {
    let lab = Lab::start();
    lab.run("topic create t -p 2", "");
    lab.run("produce t -p 1", &numbers(0..5));
    lab.try_run("consume t -o 999 -e", "")
        .assert_failed(&["offset 999", "t-1", "at 5"]);
    let (records, warning) = said(&lab, "consume t -o 3 -e", "");
    assert_eq!(records, numbers(3..5));
    assert!(warning.contains("beyond the end of t-0"), "{warning}");
}

#[test]
fn topics_are_selected_by_expression_and_internal_ones_on_request() {
    let lab = Lab::with(FEW_PARTITIONS);
    for topic in ["log-a", "log-b", "blog-c"] {
        lab.run(&format!("produce {topic} --transactional-id x"), "v\n");
    }
    assert_eq!(lab.run("topic list -q", ""), "blog-c\nlog-a\nlog-b\n");
    assert_eq!(lab.run("topic list -q -r log-.*", ""), "log-a\nlog-b\n");
    assert!(said(&lab, "topic list log-.*", "").1.contains("--regex"));
    let read = lab.run("consume -r log-.* -o start -e -f %t\\n", "");
    let mut read: Vec<_> = read.lines().collect();
    read.sort_unstable();
    assert_eq!(read, ["log-a", "log-b"]);
    for (flags, count) in [("", 3), (" -i", 4), (" -r .*", 3), (" -i -r _.*", 1)] {
        let described = lab.json(&format!("topic describe{flags}"));
        let topics = described["topics"].as_array().unwrap();
        assert_eq!(topics.len(), count, "{flags}");
    }
    lab.try_run("consume -r log", "")
        .assert_failed(&["no topic matches `log`", "whole name"]);
    lab.try_run("topic describe -r *", "")
        .assert_failed(&["not a regular expression"]);
    let (_, warning) = said(&lab, "topic describe -r log-a typo", "");
    assert!(warning.contains("`typo`"), "{warning}");
}

#[test]
fn the_list_has_messages_retention_and_policy() {
    let lab = Lab::start();
    lab.run("topic create t -p 2 -c retention.ms=86400000", "");
    lab.run("produce t -p 0", &numbers(0..5));
    lab.run("produce t -p 1", &numbers(0..2));
    lab.run("topic trim t -p 0 --to-offset 1 --yes", "");
    let topic = &lab.json("topic list --messages")["topics"][0];
    for (field, expected) in [
        ("messages", json!(6)),
        ("retention_ms", json!(86_400_000)),
        ("retention_bytes", json!(-1)),
        ("cleanup_policy", json!("delete")),
        ("leaderless_partitions", json!(0)),
    ] {
        assert_eq!(topic[field], expected, "{field}");
    }
    assert!(lab.json("topic list")["topics"][0]["messages"].is_null());
}

#[test]
fn a_topic_is_trimmed_to_an_offset_a_time_or_its_end() {
    let lab = Lab::start();
    lab.run("topic create t -c retention.ms=-1", "");
    write_old_and_new(&lab);
    let left = || lab.run("consume t -o start -e", "");
    lab.try_run("topic trim t --all", "")
        .assert_failed(&["--yes"]);
    lab.try_run("topic trim t --to-offset 9 --yes", "")
        .assert_failed(&["offset 9", "at 4"]);
    lab.try_run("topic trim t --all -p 7 --yes", "")
        .assert_failed(&["there is no partition 7"]);
    assert_eq!(lab.try_run("topic trim t --yes", "").code(), 2);
    let planned = lab.json("topic trim t --all --dry-run");
    assert_eq!(planned["partitions"][0]["deleted"], 4);
    assert_eq!(left(), numbers(0..4));
    for (limit, start) in [
        ("--to-offset 1", 1),
        ("--to-time 2020-01-03", 2),
        ("--to-time -1d", 3),
        ("--all", 4),
    ] {
        let trimmed = lab.json(&format!("topic trim t {limit} --yes"));
        let cut = &trimmed["partitions"][0];
        assert_eq!(cut["log_start_offset"], start, "{limit}");
        assert_eq!(cut["deleted"], 1, "{limit}");
        assert_eq!(left(), numbers(start..4));
    }
    let (_, message) = said(&lab, "topic trim t --to-offset 2", "");
    assert!(message.contains("no such records"), "{message}");

    lab.run("topic create c -c cleanup.policy=compact", "");
    lab.run("produce c -k k", "v\n");
    for how in ["--yes", "--dry-run"] {
        lab.try_run(&format!("topic trim c --all {how}"), "")
            .assert_failed(&["cleanup.policy"]);
    }
}

#[test]
fn produce_says_when_it_has_created_the_topic() {
    let lab = Lab::start();
    assert!(said(&lab, "produce t", "v\n").1.contains("did not exist"));
    assert!(!said(&lab, "produce t", "v\n").1.contains("did not exist"));
}
