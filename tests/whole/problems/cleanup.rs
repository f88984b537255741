//! Retention and compaction that have stopped. Each test runs the command that the problem names as
//! its cure.

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;
use ottla_storage::batch::{BatchBuilder, NewRecord};
use ottla_storage::time::WallMillis;
use serde_json::Value;

use crate::cli::txn::begin_hanging_transaction;
use crate::lab::problems::Health as _;
use crate::lab::records::produce;
use crate::lab::{Lab, until_answer};

/// The command in a problem's cure, without the program's name.
fn cure(problem: &Value) -> &str {
    let command = problem["cure"].as_str().unwrap().split('`').nth(1).unwrap();
    command.strip_prefix("ottla ").unwrap()
}

/// Only `ottla txn list --hanging` showed such a transaction, while the compacted log behind it
/// kept growing.
#[test]
fn a_transaction_that_no_timeout_ends_is_reported_until_it_is_aborted() {
    let lab = Lab::with(&[
        "transaction.partition.verification.enable=false",
        "transaction.max.timeout.ms=1000",
    ]);
    lab.run("topic create t", "");
    begin_hanging_transaction(&lab);
    let problem = lab.until_problem("transaction-hanging", "partition:t-0");
    assert!(problem.to_string().contains("producer 5000"), "{problem}");
    lab.run(&format!("{} --yes", cure(&problem)), "");
    lab.until_cured("transaction-hanging");
}

/// One timestamp in microseconds stopped a partition's retention or compaction, and nothing said
/// so.
#[test]
fn a_timestamp_in_the_future_is_reported_until_the_clean_up_can_go_on() {
    let lab = Lab::with(&[
        "log.message.timestamp.after.max.ms=9223372036854775807",
        "log.retention.check.interval.ms=100",
        "log.cleaner.backoff.ms=50",
    ]);
    let write_future_record = |topic: &str| {
        let mut batch = BatchBuilder::new();
        let record = NewRecord {
            timestamp: WallMillis::from_millis(wall().as_millis() * 1000),
            key: Some(b"key"),
            value: Some(b"future"),
            ..NewRecord::default()
        };
        batch.append(&record).unwrap();
        let bytes = batch.build().unwrap();
        let write = || produce(&mut lab.connect(1), topic, -1, &bytes).0;
        until_answer(write, |code| *code == ErrorCode::None);
    };

    lab.run("topic create events", "");
    write_future_record("events");
    let problem = lab.until_problem("cleanup-stopped", "partition:events-0");
    lab.run("produce events", "later\n");
    lab.run(&format!("{} --yes", cure(&problem)), "");
    lab.until_cured("cleanup-stopped");
    assert_eq!(
        lab.run("consume events --from-beginning --exit", ""),
        "later\n"
    );

    let settings =
        "-c cleanup.policy=compact -c min.compaction.lag.ms=1 -c max.compaction.lag.ms=100";
    lab.run(&format!("topic create table {settings}"), "");
    write_future_record("table");
    let problem = lab.until_problem("cleanup-stopped", "partition:table-0");
    lab.run(cure(&problem), "");
    lab.until_cured("cleanup-stopped");
}
