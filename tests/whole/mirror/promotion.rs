//! Promotion, with and without the source, and the way back.

use std::io::Write as _;

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;
use ottla_storage::batch::{BatchBuilder, Batches, NewRecord, ProducerStamp};
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};
use serde_json::json;

use super::{
    await_partition, await_records, batches, commit, committed, create, mirror_of, read, source,
    status,
};
use crate::lab::records::produce;
use crate::lab::{Lab, until_answer};

/// Sends the first batch of the producer with the id 7, and returns its offset.
fn produce_as_seven(lab: &Lab, value: &str) -> i64 {
    let stamp = ProducerStamp {
        id: ProducerId::from_wire(7).unwrap(),
        epoch: ProducerEpoch::ZERO,
        base_sequence: Some(Sequence::ZERO),
    };
    let mut builder = BatchBuilder::new().producer(stamp);
    builder
        .append(&NewRecord {
            value: Some(value.as_bytes()),
            timestamp: wall(),
            ..NewRecord::default()
        })
        .unwrap();
    let (code, offset) = produce(&mut lab.connect(1), "t", -1, &builder.build().unwrap());
    assert_eq!(code, ErrorCode::None);
    offset
}

/// X2 and X3. Both clusters count their producers from 0, so a new batch could pass for the repeat
/// of a mirrored one.
#[test]
fn after_a_promotion_neither_producers_nor_epochs_collide_with_the_sources() {
    let source = source();
    assert_eq!(produce_as_seven(&source, "there"), 2);
    let mut target = mirror_of(&source);
    target.run("produce own", "takes a block of producer ids\n");
    target.run("mirror alter m --sync-interval 1h", "");
    target.run("mirror status m --wait", "");
    commit(&source, 3);
    assert_eq!(
        target.json("mirror promote m")["topics"][0]["promotion"]["end_offsets"],
        json!([3])
    );
    assert_eq!(committed(&target), 3);

    assert_eq!(produce_as_seven(&target, "here"), 3);
    target.run("produce t", "c\n");
    let bytes = batches(&target);
    let last = *Batches::new(&bytes).last().unwrap().unwrap().header();
    assert!(
        last.producer_id().unwrap().get() > 1 << 40 && last.leader_epoch().unwrap().get() > 1 << 16,
        "{last:?}"
    );

    source.run("produce t", "late\n");
    target.run("mirror alter m --sync-interval 1s", "");
    until_answer(
        || status(&target),
        |it| it["topics"][0]["late_writes"] == json!([{"partition": 0, "start": 3, "end": 4}]),
    );
    source.run("produce forgotten", "late\n");
    until_answer(
        || status(&target)["problems"].to_string(),
        |it| it.contains("forgotten"),
    );
    target.run("mirror delete m --yes", "");
    target.crash_and_restart(1);
    target.run("cluster health --wait", "");
    assert_eq!(
        produce_as_seven(&target, "here"),
        3,
        "a true repeat is still recognised"
    );
    await_records(&target, "a\nb\nthere\nhere\nc\n");
}

#[test]
fn force_aborts_open_transactions_and_a_reversal_sets_the_extra_records_aside() {
    let mut source = source();
    source.run("produce untouched", "idle\n");
    let target = mirror_of(&source);
    let mut producer =
        source.background("produce t --transactional-id open --transaction-timeout 10m");
    producer
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"open\n")
        .unwrap();
    await_partition(&target, "end_offset", 3);
    until_answer(
        || target.try_run("mirror promote m --within 1s", "").stderr(),
        |it| it.contains("a transaction is open"),
    );
    target.run("mirror pause m", "");
    await_partition(&target, "state", "paused");
    source.run("produce t", "extra\n");
    commit(&source, 4);
    producer.kill().unwrap();
    producer.wait().unwrap();
    source.kill(1);

    let promotion = target.json("mirror promote m --force --yes")["topics"][0]["promotion"].clone();
    assert_eq!(
        (
            &promotion["end_offsets"],
            &promotion["aborted"][0]["first_offset"]
        ),
        (&json!([3]), &json!(2))
    );
    target.run("produce t", "c\n");
    assert_eq!(read(&target), "a\nb\nc\n");

    source.start_all();
    until_answer(|| committed(&source), |it| *it == 4);
    let reversal = source.json(&create(&target, "--reverse --yes"));
    assert_eq!(
        reversal["topics"][0]["set_aside"],
        json!([{"partition": 0, "start": 3, "end": 4}])
    );
    assert_eq!(committed(&source), 3);
    await_records(&source, "a\nb\nc\n");
    source.run("mirror status m --wait --within 1m", "");
    let files = std::fs::read_dir(source.data(1).join("t-0"))
        .unwrap()
        .map(|it| it.unwrap().path());
    let aside = files
        .filter(|it| it.extension().is_some_and(|kind| kind == "aside"))
        .flat_map(|it| std::fs::read(it).unwrap());
    assert!(String::from_utf8_lossy(&aside.collect::<Vec<_>>()).contains("extra"));
}

/// The restored topic stayed read-only, and its writers were told to promote a mirror that no
/// longer existed.
#[test]
fn a_copy_that_is_restored_after_its_mirror_was_deleted_is_writable() {
    let mut source = source();
    let target = mirror_of(&source);
    source.kill(1);
    super::run_all(
        &target,
        &["mirror delete m --delete-topics --yes", "topic restore t"],
    );
    target.run("produce t", "c\n");
    assert_eq!(read(&target), "a\nb\nc\n");
}

/// Nothing compared the users, so one whom the source had deleted could log in again after a
/// switch.
#[test]
fn a_promotion_names_the_users_that_differ() {
    let source = source();
    let target = super::node(&[]);
    for lab in [&source, &target] {
        for user in ["leaver", "renewed", "steady"] {
            lab.run(&format!("user create {user}"), "first-password\n");
        }
    }
    target.run(&create(&source, ""), "");
    super::verified(&target);
    source.run("user delete leaver --yes", "");
    source.run("user create joiner", "first-password\n");
    source.run("user passwd renewed", "second-password\n");
    let promoted = target.try_run("mirror promote m --yes", "");
    let said = promoted.stdout() + &promoted.stderr();
    assert_eq!(promoted.code(), 0, "{said}");
    super::assert_has(&said, &["leaver", "joiner", "renewed"]);
    assert!(!said.contains("steady"), "{said}");
}
