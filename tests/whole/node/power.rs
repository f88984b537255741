//! The tools say so when they create a topic that a power failure can cost records.

use crate::backups::{back_up, lab_with};
use crate::lab::Lab;
use crate::lab::run::Done;
use crate::restore::restore;

/// The topics that a successful command warns of.
#[track_caller]
fn warned_of(done: &Done) -> Vec<String> {
    let said = done.succeeded() + &done.stderr();
    let warnings = said.lines().filter_map(|line| {
        let (_, rest) = line.split_once("a power failure can lose acknowledged records of ")?;
        assert!(rest.contains("flush.on.ack=true"), "{line}");
        Some(rest.split_once(", because")?.0.to_owned())
    });
    warnings.collect()
}

/// Regression: a topic with one replica lost records in a cluster of three, and nothing had said
/// that it could.
#[test]
fn a_topic_needs_three_replicas_or_the_disk() {
    let lab = Lab::start_three();
    lab.run("cluster health --wait --brokers 3", "");
    for (line, expected) in [
        ("topic create one -r 1", &["one"][..]),
        ("topic create two -r 2", &["two"]),
        (
            "topic create counted -r 1 -c flush.messages=2",
            &["counted"],
        ),
        ("topic create three", &[]),
        ("topic create synced -r 1 -c flush.on.ack=true", &[]),
        ("topic create each -r 1 -c flush.messages=1", &[]),
        ("topic create one -r 1 --if-not-exists", &[]),
    ] {
        assert_eq!(warned_of(&lab.try_run(line, "")), expected, "{line}");
    }
}

#[test]
fn every_tool_that_creates_a_topic_warns_once() {
    let lab = lab_with(&["flush.on.ack=false"]);
    let assert_warns = |line: &str, input: &str, expected: &[&str]| {
        assert_eq!(warned_of(&lab.try_run(line, input)), expected, "{line}");
    };
    assert_warns("produce t", "a\n", &["t"]);
    assert_warns("produce t", "b\n", &[]);
    back_up(&lab);
    assert_warns("backup restore t --as copy", "", &["copy"]);
    assert_eq!(warned_of(&restore(&lab, &Lab::alone(), 1, "")), ["t"]);
    assert_warns("apply - --yes", "topic.a.partitions = 1", &["a"]);
    assert_warns(
        "queue create q --dead-letter-topic dlq.q",
        "",
        &["q", "dlq.q"],
    );
}

#[test]
fn a_cluster_whose_only_founder_is_a_controller_waits_for_the_disk() {
    let mut lab = Lab::three();
    let _controller = lab.start_separate_controller(&[]);
    lab.spawn(1);
    lab.until_serves(1);
    assert!(warned_of(&lab.try_run("topic create t", "")).is_empty());
    assert_eq!(lab.run("topic config get t flush.on.ack", ""), "true\n");
}
