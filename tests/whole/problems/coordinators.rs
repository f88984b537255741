//! Problems of groups, queues and transactions.

use std::fs;
use std::io::Write as _;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::list_groups::ListGroupsRequest;

use super::FEW_PARTITIONS;
use crate::lab::Lab;
use crate::lab::problems::Health as _;
use crate::repair::create;

const COMMIT: &str = "group reset-offsets g --topic t --to-earliest --execute";

#[test]
fn groups_have_no_coordinator_without_their_topic_or_with_a_hole_in_it() {
    let mut lab = Lab::with(&["offsets.topic.replication.factor=3"]);
    lab.run("topic create t", "");
    // On a busy machine, an attempt can time out before it reaches the node.
    let after_attempt = || {
        lab.try_run(&format!("{COMMIT} --timeout 1s"), "");
        lab.health()
    };
    after_attempt.until_problem("coordinator-unavailable", "topic:__consumer_offsets");
    lab.listen("PLAINTEXT", &FEW_PARTITIONS);
    lab.run(COMMIT, "");
    lab.run(COMMIT, "");
    lab.until_cured("coordinator-unavailable");

    lab.stop(1);
    let segment = lab
        .data(1)
        .join("__consumer_offsets-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[70] ^= 1;
    fs::write(segment, bytes).unwrap();
    lab.start_all();
    lab.until_problem("records-lost", "partition:__consumer_offsets-0");
    let problem = lab.until_problem("coordinator-unavailable", "partition:__consumer_offsets-0");
    lab.run("log repair --skip-lost --yes", "");
    // The coordinator waited for a timer after the repair. The first request may overtake the news
    // of the repair.
    lab.run(
        "consume __consumer_offsets --from-beginning -n 1 --json",
        "",
    );
    let request = ListGroupsRequest::default();
    let list = || lab.connect(1).call(4, &request, |it| it.error_code);
    list();
    let code = list();
    let is_loading = code == ErrorCode::CoordinatorLoadInProgress;
    assert!(code == ErrorCode::None || is_loading, "{code:?}");
    assert!(!problem.to_string().contains("log repair"), "{problem}");
    lab.until_cured("coordinator-unavailable");
}

/// `doctor` found nothing while a queue had stopped for want of its dead-letter topic.
#[test]
fn dead_letters_that_cannot_be_written_are_reported_also_after_a_restart() {
    let mut lab = Lab::with(&FEW_PARTITIONS);
    lab.run("produce jobs", "bad\n");
    lab.run(
        "group config set q errors.deadletterqueue.topic.name=dlq.q",
        "",
    );
    lab.run("consume jobs --queue q --from-beginning --reject -n 1", "");
    lab.stop_and_restart(1);
    let doctor = lab.try_run("doctor", "");
    assert_eq!(doctor.code(), 10);
    assert!(
        doctor.stdout().contains("topic dlq.q does not exist"),
        "{}",
        doctor.stdout()
    );

    lab.run(
        "topic create dlq.q -c errors.deadletterqueue.group.enable=true -c max.message.bytes=10",
        "",
    );
    lab.run("produce jobs", "bad\n");
    lab.run("consume jobs --queue q --reject -n 1", "");
    let problem = lab.until_problem("dead-letters-blocked", "group:q");
    assert!(!problem.to_string().contains("does not exist"), "{problem}");
    lab.run("topic alter dlq.q --delete max.message.bytes", "");
    lab.until_cured("dead-letters-blocked");
}

#[test]
fn a_transaction_that_waits_for_a_stopped_broker_is_reported() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &FEW_PARTITIONS);
    lab.run("cluster health --wait --brokers 3", "");
    create(&lab, &[3], &[]);
    let mut producer = lab.background("produce t --transactional-id x --transaction-timeout 10m");
    producer
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"open\n")
        .unwrap();
    lab.run(
        "consume t --from-beginning -n 1 --isolation read_uncommitted",
        "",
    );

    lab.stop(3);
    producer.wait().unwrap();
    lab.until_problem("transaction-stuck", "partition:t-0");
    lab.start_all();
    lab.until_cured("transaction-stuck");
}
