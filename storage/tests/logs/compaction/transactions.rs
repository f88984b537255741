//! Tests of compacting transactions. Aborted records are removed, committed records are compacted
//! normally, and the records of open transactions are kept.

use std::time::Duration;

use ottla_storage::batch::{BatchBuilder, BatchHeader, EndTxnMarker, ProducerStamp};
use ottla_storage::compact::CleanError;
use ottla_storage::log::PartitionLog;
use ottla_storage::time::WallMillis;
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};

use crate::support::*;

use super::support::*;

pub(super) fn txn_batch(id: i64, sequence: i32, records: &[KeyValue<'_>]) -> Vec<u8> {
    let stamp = ProducerStamp {
        id: ProducerId::from_wire(id).unwrap(),
        epoch: ProducerEpoch::ZERO,
        base_sequence: Sequence::from_wire(sequence),
    };
    keyed_batch(
        BatchBuilder::new().producer(stamp).transactional(true),
        records,
        1_000_000,
    )
}

pub(super) fn end_txn(log: &mut PartitionLog, id: i64, is_commit: bool) {
    let stamp = ProducerStamp {
        id: ProducerId::from_wire(id).unwrap(),
        epoch: ProducerEpoch::ZERO,
        base_sequence: None,
    };
    let marker = EndTxnMarker {
        is_commit,
        coordinator_epoch: 0,
    };
    let at = log.log_end();
    let bytes = BatchBuilder::end_txn(stamp, marker, WallMillis::from_millis(1_000_000)).unwrap();
    let bytes = bytes
        .base_offset(at)
        .leader_epoch(epoch(1))
        .build()
        .unwrap();
    log.append_as_follower(&bytes, arrival().now).unwrap();
}

/// For each transaction marker in the log, returns its producer id, its offset, and whether it has
/// a delete horizon.
pub(super) fn txn_markers(log: &PartitionLog) -> Vec<(i64, i64, bool)> {
    let control = read_batches(log)
        .into_iter()
        .filter(|(h, _)| h.attributes().is_control());
    let of = |(h, _): (BatchHeader, Vec<u8>)| {
        assert_eq!(h.record_count(), 1, "some clients fail at an empty marker");
        (
            h.producer_id().unwrap().get(),
            h.base_offset().get(),
            h.delete_horizon().is_some(),
        )
    };
    control.map(of).collect()
}

/// The cleaner leaves an open transaction alone. For an aborted transaction, it removes the records
/// first, and the abort marker in a later cleaning round.
#[test]
fn aborted_records_are_removed_first_and_their_marker_later() {
    let (_disk, bench, mut log) = open(&config());
    append_keyed(
        &mut log,
        &[("a", Some("committed before")), ("b", Some("b"))],
    );
    append(
        &mut log,
        epoch(1),
        txn_batch(1, 0, &[("a", Some("aborted"))]),
    )
    .unwrap();
    append(
        &mut log,
        epoch(1),
        txn_batch(2, 0, &[("t", Some("in a transaction"))]),
    )
    .unwrap();
    append(
        &mut log,
        epoch(1),
        txn_batch(1, 1, &[("b", Some("aborted too"))]),
    )
    .unwrap();
    end_txn(&mut log, 1, false);
    end_txn(&mut log, 2, true);
    // Producer 3's record is in a segment that will be compacted, but its abort marker is in the
    // next segment.
    append(
        &mut log,
        epoch(1),
        txn_batch(3, 0, &[("a", Some("aborted later"))]),
    )
    .unwrap();
    append_until_roll(&mut log);
    end_txn(&mut log, 3, false);
    // A transaction that stays open.
    append(&mut log, epoch(1), txn_batch(4, 0, &[("a", Some("open"))])).unwrap();
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let opened = log.producers().first_open_transaction().unwrap();
    let report = clean_once(&mut log, &bench);
    assert!(
        report.first_dirty <= opened,
        "never past the last stable offset"
    );
    let found = read_records(&log);
    let values = |found: &[StoredRecord], key: &str| -> Vec<String> {
        let of = |found: &&StoredRecord| {
            found.key.as_deref() == Some(key) && found.offset < opened.get()
        };
        found
            .iter()
            .filter(of)
            .map(|found| found.value.clone().unwrap())
            .collect()
    };
    assert_eq!(values(&found, "a"), ["committed before"]);
    assert_eq!(values(&found, "b"), ["b"]);
    assert_eq!(values(&found, "t"), ["in a transaction"]);
    // The markers of producers 1, 2 and 3 are kept, because their transactions still had records
    // when the cleaning began.
    assert_eq!(
        txn_markers(&log)
            .iter()
            .filter(|(_, at, _)| *at < opened.get())
            .count(),
        3
    );
    assert!(
        txn_markers(&log)
            .iter()
            .all(|(_, _, has_horizon)| !has_horizon)
    );

    // Commit the open transaction and expire all producers. Until producer 1 expires, the cleaner
    // keeps the header of its last batch, to preserve its sequence number.
    end_txn(&mut log, 4, true);
    bench.clock.advance(Duration::from_hours(48));
    log.expire_producers(WallMillis::from_millis(1_000_000 + 48 * 3_600_000));
    assert!(log.producers().is_empty());
    let mut seen = Vec::new();
    for _ in 0..4 {
        append_until_roll(&mut log);
        commit_and_flush(&mut log, &bench);
        clean_once(&mut log, &bench);
        bench.clock.advance(DELETE_RETENTION);
        let of_1: Vec<_> = txn_markers(&log)
            .into_iter()
            .filter(|(id, ..)| *id == 1)
            .collect();
        seen.push(of_1.first().map(|(_, _, has_horizon)| *has_horizon));
    }
    assert_eq!(
        seen.last(),
        Some(&None),
        "the aborted marker goes: {seen:?}"
    );
    assert!(seen.contains(&Some(true)), "after a horizon: {seen:?}");
    assert!(
        txn_markers(&log).iter().any(|(id, ..)| *id == 2),
        "that of data which stays stays"
    );
    assert_eq!(values(&read_records(&log), "t"), ["in a transaction"]);
}

/// Regression: the cleaner missed an abort marker while it built its offset map. It then treated
/// the producer's later, committed records as aborted, so older values of their keys were not
/// removed.
#[test]
fn records_committed_after_an_abort_supersede_older_values() {
    let (_disk, bench, mut log) = open(&config());
    // Start the log with an aborted batch. The cleaner keeps the header of a leader epoch's first
    // batch, so the second cleaning still finds this transaction in the compacted part of the log.
    append(
        &mut log,
        epoch(1),
        txn_batch(1, 0, &[("x", Some("aborted"))]),
    )
    .unwrap();
    end_txn(&mut log, 1, false);
    append_keyed(&mut log, &[("a", Some("first"))]);
    for round in 1..3 {
        append(
            &mut log,
            epoch(1),
            txn_batch(1, round, &[("a", Some("committed"))]),
        )
        .unwrap();
        let at = log.log_end().get() - 1;
        end_txn(&mut log, 1, true);
        append_until_roll(&mut log);
        commit_and_flush(&mut log, &bench);
        clean_once(&mut log, &bench);
        assert_eq!(
            offsets_of_key(&read_records(&log), "a"),
            [at],
            "round {round}"
        );
    }
}

/// The cleaner must not rely on a transaction marker above the last stable offset, because the
/// marker may still be truncated.
///
/// Regression: the cleaner treated a transaction as committed while its abort marker was above that
/// offset. Aborted records then replaced the committed values of their keys.
#[test]
fn cleaning_stops_at_an_undecided_transaction() {
    let (_disk, bench, mut log) = open(&config());
    append_keyed(&mut log, &[("b", Some("old"))]);
    append_keyed(&mut log, &[("b", Some("new")), ("a", Some("committed"))]);
    let began = log.log_end();
    append(
        &mut log,
        epoch(1),
        txn_batch(1, 0, &[("a", Some("aborted"))]),
    )
    .unwrap();
    append_until_roll(&mut log);
    append_until_roll(&mut log);
    // Producer 2 opens a transaction before producer 1 aborts, so the last stable offset stays
    // below producer 1's abort marker.
    append(&mut log, epoch(1), txn_batch(2, 0, &[("c", Some("open"))])).unwrap();
    end_txn(&mut log, 1, false);
    commit_and_flush(&mut log, &bench);
    let report = clean_once(&mut log, &bench);
    assert_eq!(report.first_dirty, began);
    assert_eq!(offsets_of_key(&read_records(&log), "a"), [2, 3]);
    assert_eq!(offsets_of_key(&read_records(&log), "b"), [1]);
    // Another cleaning round makes no progress until the last stable offset has passed producer 1's
    // abort marker.
    let refused = clean_with(&mut log, &bench, &cleaner_tools(), |_, _, _| {}).unwrap_err();
    assert!(matches!(refused, CleanError::Aborted), "{refused}");
    end_txn(&mut log, 2, true);
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    clean_once(&mut log, &bench);
    assert_eq!(offsets_of_key(&read_records(&log), "a"), [2]);
}
