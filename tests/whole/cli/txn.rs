//! `ottla txn`, `ottla producer` and `produce --transactional-id`, judged by what `read_committed`
//! consumers see.

use std::io::Write as _;
use std::process::Child;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla::wire::records::Records;
use ottla_storage::batch::{BatchBuilder, NewRecord, ProducerStamp};
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};
use rustix::process::Signal;
use serde_json::json;

use super::secured::{ADMIN, secured};
use crate::lab::run::{finish, run_against, signal};
use crate::lab::{IDS, Lab, until_answer};

const FEW_PARTITIONS: &str = "transaction.state.log.num.partitions=2";

fn lab(settings: &[&str]) -> Lab {
    let lab = Lab::with(settings);
    lab.run("topic create t", "");
    lab
}

fn read(lab: &Lab, level: &str) -> String {
    lab.run(
        &format!("consume t --from-beginning --exit --isolation {level}"),
        "",
    )
}

/// Markers follow the answer to the producer.
#[track_caller]
fn await_records(lab: &Lab, level: &str, expected: &str) {
    until_answer(|| read(lab, level), |records| records == expected);
}

/// A producer whose transaction is open, with one record as the topic's first.
fn open(lab: &Lab, flags: &str) -> Child {
    let mut producer = lab.background(&format!("produce t --transactional-id first {flags}"));
    producer
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"open\n")
        .unwrap();
    await_records(lab, "read_uncommitted", "open\n");
    producer
}

#[test]
fn r7_an_open_transaction_holds_back_what_follows_until_it_is_committed() {
    let lab = lab(&[FEW_PARTITIONS]);
    lab.run("produce t --transactional-id unused", "");
    let producer = open(&lab, "");
    assert_eq!(
        lab.json("txn abort first --dry-run")["status"],
        "would-fence"
    );
    lab.run("produce t", "plain\n");
    assert_eq!(read(&lab, "read_committed"), "");
    lab.try_run("find t --isolation read_committed", "")
        .assert_said(0, &["a transaction is open in partition 0"]);
    let described = lab.json("txn describe first");
    assert_eq!(
        described["topics"],
        json!([{"topic": "t", "partitions": [0]}])
    );
    assert_eq!(
        lab.json("txn list --state ongoing")["transactions"][0]["transactional_id"],
        "first"
    );
    assert_eq!(
        lab.json("txn list --older-than 1h")["transactions"],
        json!([])
    );
    assert_eq!(lab.json("txn list --hanging")["producers"], json!([]));
    let first = &lab.json("producer list t")["producers"][0];
    assert_eq!(
        (&first["producer_id"], &first["start_offset"]),
        (&described["producer_id"], &json!(0))
    );
    lab.try_run("txn abort --topic t -p 0 --start-offset 0 --yes", "")
        .assert_failed(&["is not hanging", "txn abort first"]);
    finish(producer, b"last\n").succeeded();
    await_records(&lab, "read_committed", "open\nplain\nlast\n");
    assert_eq!(lab.json("txn abort first")["status"], "none-open");
    lab.try_run("txn describe other", "")
        .assert_failed(&["no transactional id other"]);
}

#[test]
fn c4_a_fenced_producer_commits_nothing() {
    for fence in [
        "txn abort first --yes",
        "produce t --transactional-id first",
    ] {
        let lab = lab(&[FEW_PARTITIONS]);
        let producer = open(&lab, "");
        lab.run(fence, "");
        finish(producer, b"zombie\n").assert_failed(&["not committed", "another producer"]);
        lab.run("produce t --transactional-id second", "next\n");
        await_records(&lab, "read_committed", "next\n");
        assert_eq!(read(&lab, "read_uncommitted"), "open\nnext\n");
    }
}

/// C3.
#[test]
fn c3_sigterm_and_a_refused_record_abort_everything() {
    let lab = lab(&[FEW_PARTITIONS]);
    let mut producer = open(&lab, "--acks all");
    let _input = producer.stdin.take();
    signal(producer.id(), Signal::TERM);
    assert_eq!(producer.wait().unwrap().code(), Some(1));
    assert_ne!(lab.json("txn describe first")["state"], "Ongoing");
    lab.try_run(
        "produce t --transactional-id first",
        &format!("small\n{}\n", "x".repeat(2 << 20)),
    )
    .assert_failed(&["will not see its records", "MESSAGE_TOO_LARGE"]);
    lab.try_run(
        "produce t --transactional-id first --transaction-timeout 1h",
        "",
    )
    .assert_failed(&["transaction.max.timeout.ms"]);
    lab.run("produce t", "plain\n");
    await_records(&lab, "read_committed", "plain\n");
}

/// C3. Ctrl-C ends the program that writes the input too. Stopped, the producer finds both the end
/// and the signal when it goes on.
#[test]
fn c3_ctrl_c_aborts_even_if_the_input_has_ended_first() {
    for _ in 0..5 {
        let lab = lab(&[FEW_PARTITIONS]);
        let mut producer = open(&lab, "");
        signal(producer.id(), Signal::STOP);
        drop(producer.stdin.take());
        signal(producer.id(), Signal::INT);
        signal(producer.id(), Signal::CONT);
        assert_eq!(producer.wait().unwrap().code(), Some(1));
        lab.run("produce t", "plain\n");
        await_records(&lab, "read_committed", "plain\n");
    }
}

#[test]
fn what_a_dead_producer_left_open_times_out_and_stays_aborted_over_crashes() {
    let mut lab = lab(&[FEW_PARTITIONS]);
    let mut producer = open(&lab, "--transaction-timeout 5s");
    producer.kill().unwrap();
    producer.wait().unwrap();
    lab.run("produce t", "plain\n");
    for _ in 0..2 {
        lab.crash_and_restart(1);
        await_records(&lab, "read_committed", "plain\n");
    }
}

/// Opens a transaction of producer 5000 in topic `t`, which no coordinator knows. The node must not
/// verify transactions.
pub(crate) fn begin_hanging_transaction(lab: &Lab) {
    let mut batch = BatchBuilder::new()
        .transactional(true)
        .producer(ProducerStamp {
            id: ProducerId::from_wire(5000).unwrap(),
            epoch: ProducerEpoch::ZERO,
            base_sequence: Some(Sequence::ZERO),
        });
    let record = NewRecord {
        timestamp: ottla::clock::wall(),
        ..NewRecord::default()
    };
    batch.append(&record).unwrap();
    let records = Some(Records::Shared(batch.build().unwrap().into()));
    let request = ProduceRequest {
        transactional_id: Some("late".into()),
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![TopicProduceData {
            name: "t".into(),
            partition_data: vec![PartitionProduceData { index: 0, records }],
            ..TopicProduceData::default()
        }],
    };
    let code = lab.connect(1).call(11, &request, |it| {
        it.responses[0].partition_responses[0].error_code
    });
    assert_eq!(code, ErrorCode::None);
}

#[test]
fn a_hanging_transaction_is_found_and_aborted() {
    let lab = lab(&[
        FEW_PARTITIONS,
        "transaction.partition.verification.enable=false",
    ]);
    begin_hanging_transaction(&lab);
    lab.run("txn abort --topic t -p 0 --start-offset 0 --dry-run", "");
    lab.run("produce t", "plain\n");
    assert_eq!(read(&lab, "read_committed"), "");
    let hanging = &lab.json("txn list --hanging")["producers"][0];
    assert_eq!(
        (&hanging["producer_id"], &hanging["start_offset"]),
        (&json!(5000), &json!(0))
    );
    lab.try_run("txn abort --topic t -p 0 --start-offset 1 --yes", "")
        .assert_failed(&["no open transaction"]);
    lab.try_run("txn abort --topic t -p 0 --start-offset 0", "")
        .assert_failed(&["--yes"]);
    lab.run("txn abort --topic t -p 0 --start-offset 0 --yes", "");
    assert_eq!(read(&lab, "read_committed"), "plain\n");
}

/// Three nodes with one transactional id, `first`, and the number of its coordinator.
fn cluster(setting: &str) -> (Lab, i32) {
    let mut lab = Lab::three();
    lab.listen(
        "PLAINTEXT",
        &["transaction.state.log.num.partitions=1", setting],
    );
    lab.until_live(&IDS);
    lab.run("topic create t", "");
    lab.run("produce t --transactional-id first", "record\n");
    let coordinator = lab.json("txn list")["transactions"][0]["coordinator"].as_i64();
    (lab, i32::try_from(coordinator.unwrap()).unwrap())
}

/// One broker that did not answer made the whole listing fail.
#[test]
fn a_listing_names_a_coordinator_that_is_unavailable_and_shows_the_rest() {
    let (lab, coordinator) = cluster("broker.session.timeout.ms=600000");
    let paused = coordinator % 3 + 1;
    signal(lab.node(paused).id(), Signal::STOP);
    let bootstrap = lab.address(coordinator).to_string();
    let done = run_against(&bootstrap, "txn list --timeout 3s --output json", "");
    signal(lab.node(paused).id(), Signal::CONT);
    let listed: serde_json::Value = serde_json::from_str(&done.succeeded()).unwrap();
    assert_eq!(listed["transactions"][0]["transactional_id"], "first");
    assert_eq!(listed["unavailable_coordinators"], json!([paused]));
    assert!(
        done.stderr()
            .contains(&format!("broker {paused} is unavailable"))
    );
}

/// A new coordinator waited for its log to be committed, which cannot happen below the minimum ISR,
/// and listed nothing meanwhile.
#[test]
fn a_new_coordinator_below_its_minimum_isr_lists_its_ids() {
    let (mut lab, coordinator) = cluster("transaction.state.log.min.isr=3");
    // While a paused replica is still in sync, the coordinator appends a record for this id and
    // cannot commit it.
    let lost = coordinator % 3 + 1;
    signal(lab.node(lost).id(), Signal::STOP);
    let bootstrap = lab.address(coordinator).to_string();
    let refused = run_against(
        &bootstrap,
        "produce t --transactional-id second --timeout 2s",
        "record\n",
    );
    assert_ne!(refused.code(), 0);
    lab.kill(lost);
    lab.stop_and_restart(coordinator);
    let listed = until_answer(
        || lab.try_run("txn list", "").stdout(),
        |listed| listed.contains("first"),
    );
    assert!(listed.contains("second"), "{listed}");
}

/// The coordinator left the id out of its list, so its healthy transaction was reported as hanging.
#[test]
fn a_transaction_whose_id_is_hidden_is_not_called_hanging() {
    let lab = secured(&[FEW_PARTITIONS]);
    lab.admin("topic create t");
    lab.try_admin("user create bob", "password").succeeded();
    lab.admin("acl add --allow bob --operation read --topic *");
    let mut producer = lab.background(&format!(
        "produce t --transactional-id first --transaction-timeout 10m {ADMIN}"
    ));
    producer
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"open\n")
        .unwrap();
    until_answer(
        || lab.admin("consume t --from-beginning --exit"),
        |records| records == "open\n",
    );
    let search = || lab.try_as("bob", "password", "txn list --hanging --topic t", "");
    search().assert_failed(&["every transactional id"]);
    lab.admin("acl add --allow bob --operation describe --transactional-id * --cluster");
    assert_eq!(search().succeeded().lines().count(), 1);
    lab.admin("acl add --deny bob --operation describe --transactional-id fir --prefixed");
    search().assert_failed(&["every transactional id"]);
    finish(producer, b"").succeeded();
}
