//! A log that breaks an invariant stops its replica, and nothing else.

use std::fs;

use ottla::wire::error_code::ErrorCode;
use ottla_storage::batch::Batches;

use super::{consumed, create, segments, stored, until_in_sync};
use crate::lab::problems::Health as _;
use crate::lab::records::{batch, produce};
use crate::lab::{Lab, assert_says, until};

/// Gives the last batch of a stopped node's log the leader epoch 1000, which breaks R5. The CRC
/// does not cover that field.
pub(crate) fn break_invariant(lab: &Lab, node: i32) {
    let path = segments(lab, node).pop().unwrap();
    let mut bytes = fs::read(&path).unwrap();
    let last = bytes.len()
        - Batches::new(&bytes)
            .last()
            .unwrap()
            .unwrap()
            .header()
            .size();
    bytes[last + 12..last + 16].copy_from_slice(&1000_i32.to_be_bytes());
    fs::write(&path, bytes).unwrap();
    // Without this file, the node reads the epochs from the batches.
    fs::remove_file(path.with_file_name("leader-epoch-checkpoint")).unwrap();
}

#[test]
fn r5_a_broken_leader_is_replaced_and_keeps_its_files_until_it_is_moved() {
    let mut lab = Lab::start_three();
    create(&lab, &[1, 2], &[("min.insync.replicas", "2")]);
    let write =
        |lab: &Lab, node, acks, value| produce(&mut lab.connect(node), "t", acks, &batch(&[value]));
    assert_eq!(write(&lab, 1, -1, "0"), (ErrorCode::None, 0));
    // Both replicas stay eligible, and node 1 is elected because it returns first.
    lab.stop(2);
    lab.stop(1);
    break_invariant(&lab, 1);
    let broken = stored(&lab, 1);
    let breach = ["a log breaks an invariant", "R5", "leader epoch 1000"];
    lab.spawn(1);
    lab.until_serves(1);
    until("the leader has opened its log", || {
        write(&lab, 1, 1, "refused").0 == ErrorCode::KafkaStorageError
    });
    assert_says(lab.node(1), &breach);
    lab.start_all();
    until_in_sync(&lab, &[2]);
    assert_eq!(write(&lab, 2, 1, "1"), (ErrorCode::None, 1));
    lab.stop_and_restart(1);
    assert_says(lab.node(1), &breach);
    assert_eq!(stored(&lab, 1), broken);
    assert_eq!(
        lab.until_problem("invariant-broken", "partition:t-0")["node"],
        1
    );

    for (to, replicas) in [("2,3", [2, 3]), ("1,2", [1, 2])] {
        lab.run(&format!("reassign plan t --to {to} --out to-{to}.json"), "");
        lab.run(&format!("reassign apply to-{to}.json --wait"), "");
        until_in_sync(&lab, &replicas);
    }
    lab.until_cured("invariant-broken");
    assert_says(
        lab.node(1),
        &["deleting a log", "start=0 end=1", "moved to another broker"],
    );
    assert_eq!(
        (stored(&lab, 1), consumed(&lab)),
        (stored(&lab, 2), vec![0, 1])
    );
}
