//! R8: replicas repair each other, and an operator skips the offsets that none of them has.

use std::fs;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::elect_leaders::ElectLeadersRequest;

use super::{
    all_but, consumed, create, damage, fill, holes, scrub, segments, shown, skip, stored,
    until_in_sync,
};
use crate::lab::records::{batch, produce};
use crate::lab::{Lab, assert_says, until, until_answer};

#[test]
fn consumers_get_every_record_although_a_bit_flipped_on_the_leader() {
    let mut lab = Lab::start_three();
    fill(&lab, &[1, 2, 3]);
    let whole = stored(&lab, 1);
    lab.stop(1);
    damage(&lab, 1, &[60]);
    lab.start_all();
    until_in_sync(&lab, &[1, 2, 3]);
    let elect_preferred = ElectLeadersRequest {
        topic_partitions: None,
        ..ElectLeadersRequest::default()
    };
    until("node 1 leads", || {
        lab.connect(1).call(2, &elect_preferred, |_| ());
        until_in_sync(&lab, &[1, 2, 3]) == 1
    });

    assert_eq!(consumed(&lab), all_but(&[]));
    assert_says(
        lab.node(1),
        &["repaired a damaged range", "offsets=60-60", "bytes=200"],
    );
    until("node 1 holds the original bytes", || {
        stored(&lab, 1) == whole
    });
    until_in_sync(&lab, &[1, 2, 3]);
}

/// Nodes 1 and 2 hold the replicas. They are damaged at these offsets, and have both been scrubbed.
fn two_damaged(on_1: &[i64], on_2: &[i64]) -> (Lab, Vec<u8>) {
    let mut lab = Lab::start_three();
    fill(&lab, &[1, 2]);
    let whole = stored(&lab, 1);
    for (node, offsets) in [(2, on_2), (1, on_1)] {
        lab.stop(node);
        damage(&lab, node, offsets);
        lab.start_all();
        until_in_sync(&lab, &[1, 2]);
    }
    scrub(&lab, 1);
    scrub(&lab, 2);
    (lab, whole)
}

/// The scrubber may reach the second damaged segment while the first one is being patched. That
/// finding used to be forgotten.
#[test]
fn two_replicas_that_are_damaged_in_different_places_repair_each_other() {
    let (lab, whole) = two_damaged(&[10, 60], &[11, 70, 110]);
    for node in [1, 2] {
        until("the node holds the original bytes", || {
            stored(&lab, node) == whole
        });
    }
    until_in_sync(&lab, &[1, 2]);
    assert_eq!(consumed(&lab), all_but(&[]));
}

#[test]
fn where_the_damage_of_two_replicas_overlaps_only_the_overlap_is_lost() {
    let (lab, _) = two_damaged(&[60, 61, 62], &[59, 61, 63]);
    for node in [1, 2] {
        until_answer(|| holes(&lab, node), |holes| *holes == [(61, 62, true)]);
    }
    let skip_at_leader = || skip(&lab, shown(&lab, 3).unwrap().leader.max(1), false);
    assert_eq!(
        until_answer(skip_at_leader, Result::is_ok),
        Ok(vec![(61, 62)])
    );
    until_in_sync(&lab, &[1, 2]);
    assert_eq!(consumed(&lab), all_but(&[61]));
    until("the replicas are equal", || {
        stored(&lab, 1) == stored(&lab, 2)
    });
}

/// The journal did not hear of the syncs, so recovery took the missing records for an unfinished
/// write and reused their offsets.
#[test]
fn records_that_were_synced_before_a_crash_are_named_as_lost_without_a_reader() {
    let mut lab = Lab::start();
    create(&lab, &[1], &[("flush.on.ack", "true")]);
    let mut client = lab.connect(1);
    // The write-ahead log would restore smaller records.
    let value = "v".repeat(70_000);
    for offset in 0..5 {
        let answer = produce(&mut client, "t", -1, &batch(&[&value]));
        assert_eq!(answer, (ErrorCode::None, offset));
    }
    lab.kill(1);
    let bytes = stored(&lab, 1);
    fs::write(&segments(&lab, 1)[0], &bytes[..bytes.len() / 5 * 2]).unwrap();
    lab.start_all();
    assert_says(lab.node(1), &["records are lost", "offsets=2-4"]);
}

#[test]
fn a_single_node_names_its_loss_once_and_skips_it_on_request() {
    let mut lab = Lab::start();
    fill(&lab, &[1]);
    lab.stop(1);
    damage(&lab, 1, &[20, 21, 90]);
    lab.start_all();
    assert_eq!(scrub(&lab, 1).logs_damaged, 1);
    assert_eq!(holes(&lab, 1), [(20, 22, true), (90, 91, true)]);
    for offsets in ["offsets=20-21", "offsets=90-90"] {
        assert_says(
            lab.node(1),
            &[
                "records are lost",
                offsets,
                "ottla log repair t -p 0 --skip-lost",
            ],
        );
    }

    assert_eq!(skip(&lab, 1, false), Ok(vec![(20, 22), (90, 91)]));
    assert_eq!(consumed(&lab), all_but(&[20, 21, 90]));
    let output = lab.node(1).output();
    let reports = output
        .iter()
        .filter(|line| line.contains("records are lost"));
    assert_eq!(reports.count(), 2);
    lab.stop_and_restart(1);
    assert_eq!(scrub(&lab, 1).logs_damaged, 0);
    assert_eq!(skip(&lab, 1, false), Ok(Vec::new()));
}

/// The new replica cannot get past the hole at the start of the log, so it has no log when the
/// leader asks it.
#[test]
fn a_replica_without_a_log_confirms_a_loss() {
    let mut lab = Lab::start_three();
    fill(&lab, &[1]);
    lab.stop(1);
    damage(&lab, 1, &[0]);
    lab.start_all();
    scrub(&lab, 1);
    let plan = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}"#;
    lab.run("reassign apply - --force", plan);
    let skipped = until_answer(|| skip(&lab, 1, false), Result::is_ok);
    assert_eq!(skipped, Ok(vec![(0, 1)]));
    until_in_sync(&lab, &[1, 2]);
    assert_eq!(stored(&lab, 2), stored(&lab, 1));
}

/// Node 1 leads with a hole at offset 60, and node 2, which has the only other replica, is down.
fn damaged_without_donor() -> Lab {
    let mut lab = Lab::start_three();
    fill(&lab, &[1, 2]);
    lab.stop(1);
    damage(&lab, 1, &[60]);
    lab.start_all();
    until_in_sync(&lab, &[1, 2]);
    lab.stop(2);
    until_in_sync(&lab, &[1]);
    scrub(&lab, 1);
    assert_eq!(holes(&lab, 1), [(60, 61, false)]);
    lab
}

/// Node 2 takes over when it returns. Node 1's only answer from it was an order to truncate, after
/// which the fetch session left the idle partition out, so node 1 never learned that it was aligned
/// and never asked for its hole.
#[test]
fn offsets_are_not_skipped_while_a_replica_that_may_have_them_is_down() {
    let mut lab = damaged_without_donor();
    let (code, message) = skip(&lab, 1, false).unwrap_err();
    assert_eq!(code, ErrorCode::PolicyViolation);
    assert!(
        message.contains("broker 2 may have offsets 60-60"),
        "{message}"
    );
    assert_eq!(
        skip(&lab, 3, false).unwrap_err().0,
        ErrorCode::NotLeaderOrFollower
    );

    lab.start_all();
    assert_says(lab.node(1), &["repaired a damaged range", "source=2"]);
    assert_eq!(consumed(&lab), all_but(&[]));
}

#[test]
fn force_skips_offsets_although_a_replica_is_down() {
    let lab = damaged_without_donor();
    assert_eq!(skip(&lab, 1, true), Ok(vec![(60, 61)]));
    assert_eq!(consumed(&lab), all_but(&[60]));
}
