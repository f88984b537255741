//! R10: compaction keeps a tombstone or a transaction marker until every replica has cleaned past
//! it.

use std::io::Write as _;

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;
use ottla_storage::batch::{BatchBuilder, Batches, NewRecord};

use super::{create, described, stored, until_in_sync};
use crate::lab::records::produce;
use crate::lab::run::finish;
use crate::lab::{Lab, until};

const SETTINGS: [&str; 2] = [
    "log.cleaner.backoff.ms=50",
    "transaction.state.log.num.partitions=1",
];
const COMPACTED: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "0"),
    ("segment.ms", "100"),
    ("min.cleanable.dirty.ratio", "0.001"),
];

/// Writes a record to node 1 and returns its offset.
fn put(lab: &Lab, key: &str, value: Option<&str>) -> i64 {
    let mut builder = BatchBuilder::new();
    let record = NewRecord {
        timestamp: wall(),
        key: Some(key.as_bytes()),
        value: value.map(str::as_bytes),
        ..NewRecord::default()
    };
    builder.append(&record).unwrap();
    let (code, offset) = produce(&mut lab.connect(1), "t", -1, &builder.build().unwrap());
    assert_eq!(code, ErrorCode::None);
    offset
}

/// Keeps writing, so that the cleaner keeps running, until something is so.
#[track_caller]
fn write_until(lab: &Lab, what: &str, is_so: impl Fn() -> bool) {
    until(what, || {
        put(lab, "filler", Some("filler"));
        is_so()
    });
}

/// The keys in a node's files, apart from the filler. A transaction marker appears as "marker".
fn keys(lab: &Lab, node: i32) -> Vec<String> {
    let bytes = stored(lab, node);
    let mut keys = Vec::new();
    for batch in Batches::new(&bytes).map_while(Result::ok) {
        for record in &batch.records(1 << 20).unwrap() {
            keys.push(if batch.header().attributes().is_control() {
                "marker".to_owned()
            } else {
                String::from_utf8(record.unwrap().key.unwrap().to_vec()).unwrap()
            });
        }
    }
    keys.retain(|key| key != "filler");
    keys
}

/// The other replicas removed the tombstone and the abort marker while one was down. That one then
/// kept the deleted value, and served the aborted record as committed.
#[test]
fn a_replica_that_was_down_still_gets_the_tombstone_and_the_marker() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &SETTINGS);
    create(&lab, &[1, 2, 3], &COMPACTED);
    put(&lab, "deleted", Some("old"));
    let mut producer = lab.background("produce t --transactional-id first -K :");
    producer
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"aborted:x\n")
        .unwrap();
    until("node 3 has both records", || {
        keys(&lab, 3) == ["deleted", "aborted"]
    });
    lab.stop(3);

    lab.run("txn abort first --yes", "");
    finish(producer, b"");
    until("the marker is written", || {
        keys(&lab, 1).contains(&"marker".to_owned())
    });
    let mut offset = put(&lab, "deleted", None);
    // Without the floor, the third round would have removed both.
    for _ in 0..4 {
        write_until(&lab, "the cleaner runs", || {
            described(&lab, 1).cleaned_to > offset
        });
        offset = put(&lab, "filler", Some("filler"));
    }
    until("node 1 keeps both", || {
        keys(&lab, 1) == ["marker", "deleted"]
    });

    lab.start_all();
    until_in_sync(&lab, &[1, 2, 3]);
    for node in [3, 2, 1] {
        write_until(&lab, "both keys are gone", || {
            keys(&lab, node).iter().all(|key| key == "marker")
        });
    }
}

#[test]
fn a_partition_with_one_replica_removes_its_tombstones() {
    let lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &COMPACTED);
    put(&lab, "deleted", Some("old"));
    put(&lab, "deleted", None);
    put(&lab, "kept", Some("new"));
    write_until(&lab, "the tombstone is gone", || keys(&lab, 1) == ["kept"]);
}
