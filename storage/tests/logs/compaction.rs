//! Tests of the cleaner: which records it keeps, what concurrent readers see, and how it survives a
//! crash.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::batch::{
    BatchBuilder, BatchView, Compression, CompressionLevels, ProducerStamp,
};
use ottla_storage::compact::{CleanError, CleanTools};
use ottla_storage::fs::{Fs, OpenMode, StdFs};
use ottla_storage::log::{
    CompactionConfig, FlushConfig, LogConfig, PartitionLog, RetentionConfig, SegmentConfig,
    TruncateError,
};
use ottla_storage::time::WallMillis;
use ottla_storage::{Clock, FileRange, LogReader, Offset, ProducerEpoch, ProducerId, Sequence};

mod checkpoint;
mod cleaner;
mod crash;
mod empty_batches;
mod holdups;
mod idle;
pub mod support;
mod transactions;

use support::*;

use crate::support::*;

#[test]
fn the_latest_record_of_each_key_stays_at_its_offset() {
    let (_disk, bench, mut log) = open(&config());
    for round in 0..20 {
        let value = format!("value {round}");
        append_keyed(
            &mut log,
            &[
                ("a", Some(&value)),
                ("b", Some(&value)),
                ("c", Some(&value)),
            ],
        );
    }
    append_keyed(&mut log, &[("once", Some("only"))]);
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let before = read_records(&log);
    let end = log.log_end();
    let segments = segment_file_names(&bench).len();
    let report = clean_once(&mut log, &bench);
    let after = read_records(&log);
    assert_eq!(latest_value_by_key(&after), latest_value_by_key(&before));
    for key in ["a", "b", "c", "once"] {
        assert_eq!(offsets_of_key(&after, key).len(), 1, "{key}");
    }
    assert_eq!(log.log_end(), end);
    assert_eq!(report.first_dirty, log.view().active_base());
    assert!(report.bytes_after < report.bytes_before / 2, "{report:?}");
    let dropped = u64::try_from(before.len() - after.len()).unwrap();
    assert_eq!(report.records_dropped, dropped);
    let odd = |name: &String| {
        [".swap", ".cleaned", ".tmp"]
            .iter()
            .any(|s| name.ends_with(s))
    };
    assert!(!bench.files().iter().any(odd));
    // A read at any offset returns a batch, even if the record at that offset was removed.
    let view = log.view();
    for at in 0..end.get() {
        let range = view
            .read(Offset::from_wire(at).unwrap(), read_limits(1))
            .unwrap();
        let bytes = range.read_to_vec().unwrap();
        assert!(
            BatchView::parse(&bytes)
                .unwrap()
                .header()
                .last_offset()
                .get()
                >= at
        );
    }
    // A second cleaning round is due only after new appends. That round merges the segments that
    // the first round has shrunk.
    assert!(
        !find_compacted_log(&bench, key(0))
            .is_due(&find_compacted_log(&bench, key(0)).dirtiness().unwrap())
    );
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let report = clean_once(&mut log, &bench);
    assert!(report.segments_after < report.segments_before, "{report:?}");
    assert!(segment_file_names(&bench).len() < segments);
    assert_eq!(latest_value_by_key(&read_records(&log)).len(), 5);
    bench.clock.advance(Duration::from_secs(61));
    bench.dir.run_pending();
    assert!(!bench.files().iter().any(|name| name.ends_with(".deleted")));
}

#[test]
fn a_record_without_a_key_is_removed() {
    let (_disk, bench, mut log) = open(&config());
    append_values(&mut log, epoch(1), &["nobody", "looks", "for", "these"]);
    append_keyed(&mut log, &[("a", Some("1"))]);
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    clean_once(&mut log, &bench);
    assert!(read_records(&log).iter().all(|found| found.key.is_some()));
    assert_eq!(offsets_of_key(&read_records(&log), "a"), [4]);
}

/// Regression (invariant N2): the cleaner never removed a tombstone while this node's clock was
/// behind the clocks of most other nodes.
#[test]
fn a_clock_that_is_behind_only_delays_the_removal_of_a_tombstone() {
    let (_disk, bench, mut log) = open(&config());
    let lag = Duration::from_mins(10);
    *bench.clock.lag.lock().unwrap() = Some(lag);
    append_keyed(&mut log, &[("gone", None), ("other", Some("x"))]);
    for (wait, count) in [(Duration::ZERO, 1), (DELETE_RETENTION, 1), (lag, 0)] {
        bench.clock.advance(wait);
        append_until_roll(&mut log);
        commit_and_flush(&mut log, &bench);
        clean_once(&mut log, &bench);
        assert_eq!(offsets_of_key(&read_records(&log), "gone").len(), count);
    }
}

/// KIP-534: the first cleaning round that sees a tombstone writes a time, the delete horizon, into
/// the tombstone's batch. A round that runs after the delete horizon removes the tombstone.
#[test]
fn a_tombstone_is_kept_until_its_delete_horizon() {
    let (_disk, bench, mut log) = open(&config());
    append_keyed(
        &mut log,
        &[("gone", Some("value")), ("kept", Some("value"))],
    );
    append_keyed(&mut log, &[("gone", None), ("other", Some("x"))]);
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let timestamps = |log: &PartitionLog| {
        let found = log
            .view()
            .offset_for_timestamp(WallMillis::from_millis(1_000_001), usize::MAX)
            .unwrap();
        found.map(|hit| (hit.offset, hit.timestamp))
    };
    let before = timestamps(&log);
    clean_once(&mut log, &bench);
    let found = read_records(&log);
    assert_eq!(
        offsets_of_key(&found, "gone"),
        [2],
        "the tombstone without its value"
    );
    let (header, _) = read_batches(&log)
        .into_iter()
        .find(|(h, _)| h.base_offset() == offset(2))
        .unwrap();
    let horizon = bench.clock.millis() + u64::try_from(DELETE_RETENTION.as_millis()).unwrap();
    let horizon = 1_000_000 + i64::try_from(horizon).unwrap();
    assert_eq!(
        header.delete_horizon(),
        Some(WallMillis::from_millis(horizon))
    );
    assert_eq!(timestamps(&log), before, "records keep their timestamps");

    // A cleaning round before the delete horizon keeps the tombstone, and does not postpone the
    // horizon. Stop the clock 70 s short of the horizon, because `commit_and_flush` adds 61 s.
    bench
        .clock
        .advance(DELETE_RETENTION.saturating_sub(Duration::from_secs(70)));
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    clean_once(&mut log, &bench);
    assert_eq!(offsets_of_key(&read_records(&log), "gone"), [2]);
    bench.clock.advance(Duration::from_secs(10));
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    clean_once(&mut log, &bench);
    let found = read_records(&log);
    assert!(offsets_of_key(&found, "gone").is_empty());
    assert_eq!(
        (
            offsets_of_key(&found, "kept"),
            offsets_of_key(&found, "other")
        ),
        (vec![1], vec![3])
    );
}

#[test]
fn the_last_batch_of_expired_tombstones_is_kept_as_an_empty_batch() {
    let (_disk, bench, mut log) = open(&config());
    append_keyed(&mut log, &[("first", Some("of the epoch"))]);
    for _ in 0..2 {
        append_keyed(&mut log, &[("a", None)]);
        let last = log.log_end();
        append_keyed(&mut log, &[("b", None)]);
        for _ in 0..4 {
            append_until_roll(&mut log);
            commit_and_flush(&mut log, &bench);
            clean_once(&mut log, &bench);
            bench.clock.advance(DELETE_RETENTION);
        }
        let expired: Vec<_> = read_batches(&log)
            .into_iter()
            .filter(|(header, _)| header.delete_horizon().is_some())
            .map(|(header, _)| (header.base_offset(), header.record_count()))
            .collect();
        assert_eq!(expired, [(last, 0)]);
    }
}

#[test]
fn cleaning_changes_a_batch_only_by_removing_records() {
    for codec in Compression::ALL {
        let (_disk, bench, mut log) = open(&config());
        let stamp = |sequence| ProducerStamp {
            id: ProducerId::from_wire(4).unwrap(),
            epoch: ProducerEpoch::from_wire(3).unwrap(),
            base_sequence: Sequence::from_wire(sequence),
        };
        let builder = |sequence| {
            BatchBuilder::new()
                .producer(stamp(sequence))
                .compression(codec, CompressionLevels::default())
        };
        let whole = keyed_batch(builder(0), &[("x", Some("1")), ("y", Some("2"))], 1_000_000);
        append(&mut log, epoch(1), whole).unwrap();
        let part = [
            ("a", Some("old")),
            ("b", Some("stays")),
            ("a", Some("new")),
            ("c", Some("old")),
        ];
        append(
            &mut log,
            epoch(1),
            keyed_batch(builder(2), &part, 1_000_100),
        )
        .unwrap();
        append(
            &mut log,
            epoch(2),
            keyed_batch(builder(6), &[("c", Some("new"))], 1_000_050),
        )
        .unwrap();
        append_in_epoch_until_segment_rolls(&mut log, 2);
        commit_and_flush(&mut log, &bench);
        let before = read_batches(&log);
        clean_once(&mut log, &bench);
        let after = read_batches(&log);
        assert_eq!(after[0], before[0], "byte for byte");
        let (was, _) = &before[1];
        let (is, bytes) = &after[1];
        assert_eq!(
            (is.base_offset(), is.last_offset()),
            (was.base_offset(), was.last_offset())
        );
        assert_eq!(is.base_sequence(), was.base_sequence());
        assert_eq!(is.last_sequence(), was.last_sequence());
        assert_eq!(
            (is.producer_id(), is.producer_epoch()),
            (was.producer_id(), was.producer_epoch())
        );
        assert_eq!(is.leader_epoch(), was.leader_epoch());
        assert_eq!(is.attributes(), was.attributes(), "{codec:?}");
        assert_eq!(is.record_count(), 2);
        let batch = BatchView::parse(bytes).unwrap();
        let set = batch.records(1 << 20).unwrap();
        let kept: Vec<_> = set.iter().map(Result::unwrap).collect();
        assert_eq!((kept[0].offset, kept[1].offset), (offset(3), offset(4)));
        assert_eq!(kept[0].timestamp, WallMillis::from_millis(1_000_101));
        assert_eq!(kept[1].timestamp, WallMillis::from_millis(1_000_102));
        assert_eq!(is.max_timestamp(), WallMillis::from_millis(1_000_102));
        assert_eq!(
            kept[1].headers.into_iter().next().unwrap().value,
            Some(&b"x"[..])
        );
    }
}

/// Appends filler records with the leader epoch `leader` until the log rolls to a new segment.
fn append_in_epoch_until_segment_rolls(log: &mut PartitionLog, leader: u16) {
    let base = log.view().active_base();
    while log.view().active_base() == base {
        let records = [("filler", Some("0123456789012345678901234567890123456789"))];
        append(
            log,
            epoch(leader),
            keyed_batch(BatchBuilder::new(), &records, 1_000_000),
        )
        .unwrap();
    }
}

#[test]
fn a_producer_keeps_its_sequence_after_its_records_are_compacted_away() {
    let (disk, bench, mut log) = open(&config());
    for sequence in 0..3 {
        let id = ProducerId::from_wire(9).unwrap();
        let base_sequence = Sequence::from_wire(sequence);
        let stamp = ProducerStamp {
            id,
            epoch: ProducerEpoch::ZERO,
            base_sequence,
        };
        let bytes = keyed_batch(
            BatchBuilder::new().producer(stamp),
            &[("k", Some("v"))],
            1_000_000,
        );
        append(&mut log, epoch(1), bytes).unwrap();
    }
    append_keyed(&mut log, &[("k", Some("by another"))]);
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    clean_once(&mut log, &bench);
    let of_9 = |log: &PartitionLog| -> Vec<_> {
        let own = read_batches(log)
            .into_iter()
            .filter(|(h, _)| h.producer_id().is_some());
        own.map(|(h, _)| (h.base_offset().get(), h.record_count()))
            .collect()
    };
    // Compaction removed all of the producer's records, but kept two of its batches as empty
    // batches. It kept offset 0 because that is the first batch of a leader epoch, and offset 2
    // because that is the producer's latest batch.
    assert_eq!(of_9(&log), [(0, 0), (2, 0)]);
    bench.close(log);
    let fs: Arc<dyn Fs> = Arc::new(disk.mount());
    for name in bench
        .files()
        .iter()
        .filter(|name| name.ends_with(".snapshot"))
    {
        fs.remove(&file(name)).unwrap();
    }
    let mut log = bench.create(key(0), &config()).unwrap();
    let known = log
        .producers()
        .get(ProducerId::from_wire(9).unwrap())
        .unwrap();
    assert_eq!(known.last_sequence(), Sequence::from_wire(2));
    append(
        &mut log,
        epoch(1),
        producer_batch(9, 3, &["next"], 1_000_000),
    )
    .unwrap();
}

/// A producer's latest batch may be above the high watermark, and may later be truncated. The
/// cleaner must therefore also keep the header of the producer's last batch below the high
/// watermark, so that the producer can continue from that batch's sequence number.
#[test]
fn a_producer_resumes_its_sequence_after_compaction_and_truncation() {
    let (disk, bench, mut log) = open(&config());
    let send = |log: &mut PartitionLog, sequence| {
        let stamp = ProducerStamp {
            id: ProducerId::from_wire(9).unwrap(),
            epoch: ProducerEpoch::ZERO,
            base_sequence: Sequence::from_wire(sequence),
        };
        let builder = BatchBuilder::new().producer(stamp);
        let bytes = keyed_batch(builder, &[("k", Some("v"))], 1_000_000);
        append(log, epoch(1), bytes).unwrap();
    };
    append_keyed(&mut log, &[("first of its epoch", Some("x"))]);
    send(&mut log, 0);
    send(&mut log, 1);
    append_keyed(&mut log, &[("k", Some("by another"))]);
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let committed = log.log_end();
    send(&mut log, 2);
    clean_once(&mut log, &bench);
    // Remove the producer snapshots, so that the producer state must be rebuilt from the batches,
    // as on a new follower.
    let fs: Arc<dyn Fs> = Arc::new(disk.mount());
    for name in bench.files() {
        if name.ends_with(".snapshot") {
            fs.remove(&file(&name)).unwrap();
        }
    }
    log.truncate_to(committed, arrival().now).unwrap();
    bench.dir.run_pending();
    assert!(log.is_ready());
    let known = log.producers().get(ProducerId::from_wire(9).unwrap());
    assert_eq!(known.unwrap().last_sequence(), Sequence::from_wire(1));
    send(&mut log, 2);
}

/// Invariant R6: even after cleaning, the start of every leader epoch can be rebuilt from the
/// batches.
#[test]
fn every_leader_epoch_keeps_its_first_batch() {
    let (disk, bench, mut log) = open(&config());
    for leader in 1..6 {
        for _ in 0..3 {
            let bytes = keyed_batch(BatchBuilder::new(), &[("k", Some("v"))], 1_000_000);
            append(&mut log, epoch(leader), bytes).unwrap();
        }
    }
    append_in_epoch_until_segment_rolls(&mut log, 5);
    commit_and_flush(&mut log, &bench);
    let ends = |log: &PartitionLog| -> Vec<_> {
        (0..7)
            .map(|leader| log.view().end_offset_for(epoch(leader)).map(|end| end.end))
            .collect()
    };
    let before = ends(&log);
    clean_once(&mut log, &bench);
    assert_eq!(ends(&log), before);
    bench.close(log);
    let fs: Arc<dyn Fs> = Arc::new(disk.mount());
    fs.remove(&file("leader-epoch-checkpoint")).unwrap();
    let log = bench.create(key(0), &config()).unwrap();
    assert_eq!(ends(&log), before);
}

#[test]
fn a_full_offset_map_splits_cleaning_into_several_rounds() {
    let (_disk, bench, mut log) = open(&config());
    let names: Vec<String> = (0..60).map(|at| format!("key {}", at % 30)).collect();
    for pair in names.chunks(2) {
        append_keyed(&mut log, &[(&pair[0], Some("v")), (&pair[1], Some("v"))]);
    }
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let before = latest_value_by_key(&read_records(&log));
    let small = CleanTools {
        map_bytes: 24 * 13,
        ..cleaner_tools()
    };
    let mut ends = Vec::new();
    for _ in 0..20 {
        let dirtiness = find_compacted_log(&bench, key(0)).dirtiness().unwrap();
        if dirtiness.dirty_bytes == 0 {
            break;
        }
        let report = clean_with(&mut log, &bench, &small, |_, _, _| {}).unwrap();
        assert_eq!(latest_value_by_key(&read_records(&log)), before);
        ends.push(report.first_dirty);
    }
    assert!(ends.len() > 3 && ends.is_sorted(), "{ends:?}");
    assert_eq!(ends.last(), Some(&log.view().active_base()));
    let found = read_records(&log);
    let superseded = (0..30).filter(|at| offsets_of_key(&found, &format!("key {at}")).len() > 1);
    assert_eq!(superseded.count(), 0);

    // A batch with more keys than the cleaner's offset map can hold is still compacted, over
    // several cleaning rounds.
    let large: Vec<KeyValue<'_>> = names[..40]
        .iter()
        .map(|name| (name.as_str(), Some("w")))
        .collect();
    append_keyed(&mut log, &large);
    append_keyed(&mut log, &[("key 0", None)]);
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let before = latest_value_by_key(&read_records(&log));
    let mut rounds = 0;
    while find_compacted_log(&bench, key(0))
        .dirtiness()
        .unwrap()
        .dirty_bytes
        > 0
    {
        clean_with(&mut log, &bench, &small, |_, _, _| {}).unwrap();
        assert_eq!(latest_value_by_key(&read_records(&log)), before);
        rounds += 1;
    }
    assert!(rounds > 3, "{rounds} rounds");
    let found = read_records(&log);
    assert!((0..30).all(|at| offsets_of_key(&found, &format!("key {at}")).len() == 1));

    // If the offset map cannot hold even one key, the cleaning round fails and the log is marked as
    // uncleanable.
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let none = CleanTools {
        map_bytes: 24,
        ..cleaner_tools()
    };
    let refused = clean_with(&mut log, &bench, &none, |_, _, _| {}).unwrap_err();
    assert!(matches!(refused, CleanError::MapTooSmall), "{refused}");
    assert!(find_compacted_log(&bench, key(0)).is_uncleanable());
}

#[test]
fn cleaning_a_damaged_log_marks_it_uncleanable_and_keeps_its_segments() {
    let (disk, bench, mut log) = open(&config());
    for round in 0..12 {
        append_keyed(
            &mut log,
            &[("a", Some(&format!("value {round}"))), ("b", Some("x"))],
        );
    }
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let segments: Vec<_> = segment_file_names(&bench);
    let name = file(&segments[1]);
    let mut bytes = disk.read(&name).unwrap();
    let at = bytes.len() - 3;
    bytes[at] ^= 1;
    let fs: Arc<dyn Fs> = Arc::new(disk.mount());
    let damaged = fs.open(&name, OpenMode::Existing).unwrap();
    damaged
        .write_at(&[std::io::IoSlice::new(&bytes)], 0)
        .unwrap();
    let failed = clean_with(&mut log, &bench, &cleaner_tools(), |_, _, _| {}).unwrap_err();
    assert!(matches!(failed, CleanError::Segment { .. }), "{failed}");
    assert!(failed.is_about_the_log() && find_compacted_log(&bench, key(0)).is_uncleanable());
    assert_eq!(segment_file_names(&bench), segments);
    assert!(!bench.files().iter().any(|name| name.ends_with(".cleaned")));
    assert!(
        bench.dir.failure().is_none(),
        "the directory's other logs go on"
    );
    let mut other = bench.create(key(1), &config()).unwrap();
    for _ in 0..10 {
        append_keyed(&mut other, &[("a", Some("1"))]);
    }
    append_until_roll(&mut other);
    commit_and_flush(&mut other, &bench);
    clean_once(&mut other, &bench);
    assert_eq!(offsets_of_key(&read_records(&other), "a"), [9]);
}

#[test]
fn a_truncation_during_cleaning_aborts_it_and_deletes_the_cleaned_file() {
    let (_disk, bench, mut log) = open(&config());
    for round in 0..40 {
        append_keyed(&mut log, &[("a", Some(&format!("value {round}")))]);
    }
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let has_copy = |bench: &Bench| bench.files().iter().any(|name| name.ends_with(".cleaned"));
    let result = clean_with(&mut log, &bench, &cleaner_tools(), |log, bench, _| {
        if has_copy(bench) {
            log.truncate_to(offset(39), arrival().now).unwrap();
        }
    });
    assert!(matches!(result, Err(CleanError::Aborted)), "{result:?}");
    assert!(!has_copy(&bench));
}

#[test]
fn cleaning_fails_on_a_full_disk_and_leaves_the_log_cleanable() {
    let (disk, bench, mut log) = open(&config());
    for round in 0..40 {
        append_keyed(&mut log, &[("a", Some(&format!("value {round}")))]);
    }
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let before = read_records(&log);
    disk.limit_space(Some(100));
    let failed = clean_with(&mut log, &bench, &cleaner_tools(), |_, _, _| {}).unwrap_err();
    assert!(matches!(failed, CleanError::DiskFull), "{failed}");
    assert_eq!(read_records(&log), before);
    assert!(!find_compacted_log(&bench, key(0)).is_uncleanable());
    assert!(!bench.files().iter().any(|name| name.ends_with(".cleaned")));
    disk.limit_space(None);
    clean_once(&mut log, &bench);
    assert_eq!(
        latest_value_by_key(&read_records(&log)),
        latest_value_by_key(&before)
    );
}

/// Regression: the cleaner synced the compacted copy of a segment only after writing all of it. For
/// a large segment, that sync took so long that the disk was considered hung, and the data
/// directory went offline.
#[test]
fn a_cleaned_segment_is_synced_periodically_while_it_is_written() {
    let syncs = |dirty_bytes| {
        let config = Arc::new(LogConfig {
            segment: SegmentConfig {
                bytes: 8000,
                ..config().segment.clone()
            },
            flush: FlushConfig {
                dirty_bytes,
                ..FlushConfig::default()
            },
            ..LogConfig::clone(&config())
        });
        let (disk, bench, mut log) = open(&config);
        for at in 0..100 {
            append_keyed(
                &mut log,
                &[("a", Some("old")), (&format!("key {at}"), Some("stays"))],
            );
        }
        append_until_roll(&mut log);
        commit_and_flush(&mut log, &bench);
        let before = disk.counts().file_syncs;
        let tools = cleaner_tools();
        clean_with(&mut log, &bench, &tools, |_, _, _| {}).unwrap();
        (
            disk.counts().file_syncs - before,
            tools.counters.bytes_written(),
        )
    };
    let (at_the_end, _) = syncs(u64::MAX);
    let (often, written) = syncs(1000);
    // A sync is due every 1,000 bytes, but the 512-byte write buffer and one batch can delay it. So
    // expect only one sync per 2,000 bytes.
    assert!(
        often >= at_the_end + written / 2000,
        "{often} syncs, not {at_the_end}"
    );
    assert!(written > 8000, "{written}");
}

/// Regression: the cleaner copied segments from which it removed nothing, and then discarded the
/// copies.
#[test]
fn an_unchanged_segment_is_not_copied() {
    let (_disk, bench, mut log) = open(&config());
    for round in 0..60 {
        append_keyed(&mut log, &[(&format!("key {round}"), Some("stays"))]);
    }
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    clean_once(&mut log, &bench);
    let before = read_batches(&log);
    // Supersede a single record, in the middle of a segment.
    let new = log.log_end().get();
    append_keyed(&mut log, &[("key 21", Some("new"))]);
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let tools = cleaner_tools();
    let is_written = |name: &String| name.ends_with(".cleaned");
    let mut copies = 0;
    clean_with(&mut log, &bench, &tools, |_, bench, _| {
        copies += bench.files().iter().filter(|name| is_written(name)).count();
    })
    .unwrap();
    let after = read_batches(&log);
    assert_eq!(offsets_of_key(&read_records(&log), "key 21"), [new]);
    // Of the first 60 batches, only the batch at offset 21, which held the old value of "key 21",
    // has changed.
    let mut kept = before.iter().take(60);
    assert!(kept.all(|batch| after.contains(batch) != (batch.0.base_offset() == offset(21))));
    // The cleaner makes several passes over the segments, and `bytes_read` counts each pass.
    let size: usize = before.iter().map(|(_, bytes)| bytes.len()).sum();
    assert!(tools.counters.bytes_read() > 2 * u64::try_from(size).unwrap());
    // The cleaner copies only the segments that lose records: the segment with the old "key 21",
    // and those with duplicate `filler` keys.
    assert!((1..=3).contains(&copies), "{copies} copies");
    let written = tools.counters.bytes_written();
    assert!(written < 3000, "{written} bytes written");
}

/// Invariant S5: compaction does not change the bytes of a `FileRange` that a reader holds, and an
/// earlier `LogView` stays readable.
#[test]
fn log_views_and_file_ranges_taken_before_compaction_stay_readable() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SimDisk::new();
    let places: [(Arc<dyn Fs>, &Path); 2] = [
        (Arc::new(StdFs), dir.path()),
        (Arc::new(disk.mount()), Path::new(DATA)),
    ];
    for (fs, path) in places {
        let bench = start(fs, path).unwrap();
        let mut log = bench.create(key(0), &config()).unwrap();
        for round in 0..60 {
            append_keyed(
                &mut log,
                &[("a", Some(&format!("value {round}"))), ("b", Some("x"))],
            );
        }
        append_until_roll(&mut log);
        commit_and_flush(&mut log, &bench);
        let reader: LogReader = log.reader();
        let old = reader.view();
        let end = log.log_end().get();
        let hold = |at: i64| -> (FileRange, Vec<u8>) {
            let range = old
                .read(Offset::from_wire(at).unwrap(), read_limits(300))
                .unwrap();
            let bytes = range.read_to_vec().unwrap();
            (range, bytes)
        };
        let held: Vec<_> = (0..end).map(hold).collect();
        clean_once(&mut log, &bench);
        bench.clock.advance(Duration::from_secs(61));
        bench.dir.run_pending();
        assert!(!Arc::ptr_eq(&reader.view(), &old));
        for (at, (range, bytes)) in (0..).zip(&held) {
            assert_eq!(&range.read_to_vec().unwrap(), bytes, "the range at {at}");
            assert_eq!(&hold(at).1, bytes, "the old view at {at}");
        }
    }
}

/// Regression: the cleaner kept the files of replaced segments open until the whole log was
/// compacted. A large log therefore needed twice its size in disk space.
#[cfg(target_os = "linux")]
#[test]
fn replaced_segment_files_are_closed_before_cleaning_ends() {
    let dir = tempfile::tempdir().unwrap();
    let bench = start(Arc::new(StdFs), dir.path()).unwrap();
    let mut log = bench.create(key(0), &config()).unwrap();
    for round in 0..100 {
        let own = format!("key {round}");
        append_keyed(&mut log, &[("a", Some("x")), (&own, Some("stays"))]);
    }
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let removed = || {
        let open = std::fs::read_dir("/proc/self/fd").unwrap();
        let names = open.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
        names
            .filter(|name| name.starts_with(dir.path()))
            .filter(|name| name.to_string_lossy().ends_with(" (deleted)"))
            .count()
    };
    let mut most = 0;
    let mut swaps = 0;
    clean_with(&mut log, &bench, &cleaner_tools(), |log, _, _| {
        most = most.max(removed());
        swaps += u32::from(log.serve_cleaner());
    })
    .unwrap();
    assert!(swaps > 5, "{swaps} swaps");
    assert!(most <= 1, "{most} files that are gone held open");
}

#[test]
fn a_truncation_aborts_cleaning_and_lowers_the_cleaner_checkpoint() {
    let (disk, bench, mut log) = open(&config());
    for round in 0..40 {
        append_keyed(
            &mut log,
            &[("a", Some(&format!("value {round}"))), ("b", Some("x"))],
        );
    }
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let cut = offset(20);
    for at in 1..4 {
        let before = read_records(&log);
        let mut is_cut = false;
        let result = clean_with(&mut log, &bench, &cleaner_tools(), |log, bench, count| {
            if count == at {
                is_cut = log.truncate_to(cut, arrival().now).is_ok();
                bench.dir.run_pending();
            }
        });
        // The log is truncated when the cleaner waits for the `at`-th time. The first wait comes
        // before the cleaning round begins, so the round may still succeed. A successful truncation
        // at a later wait must abort the round.
        assert!(is_cut || at > 2);
        let is_given_up = matches!(result, Err(CleanError::Aborted));
        assert!(is_given_up || !is_cut || at == 1, "{result:?}");
        if at <= 2 {
            let below = |found: &&StoredRecord| found.offset < cut.get();
            let kept: Vec<_> = before.iter().filter(below).cloned().collect();
            assert_eq!(
                latest_value_by_key(&read_records(&log)),
                latest_value_by_key(&kept)
            );
        }
        assert!(log.is_ready());
        for round in 0..40 {
            append_keyed(
                &mut log,
                &[("a", Some(&format!("more {round}"))), ("b", Some("x"))],
            );
        }
        append_until_roll(&mut log);
        commit_and_flush(&mut log, &bench);
    }
    clean_once(&mut log, &bench);
    let all = read_records(&log);
    log.truncate_to(cut, arrival().now).unwrap();
    bench.dir.run_pending();
    assert!(log.is_ready() && log.log_end() <= cut);
    let end = log.log_end().get();
    let kept: Vec<_> = all
        .iter()
        .filter(|found| found.offset < end)
        .cloned()
        .collect();
    assert_eq!(read_records(&log), kept);
    let text = disk
        .read(&Path::new(DATA).join("cleaner-offset-checkpoint"))
        .unwrap();
    assert_eq!(
        String::from_utf8(text).unwrap(),
        format!("0\n1\n{TOPIC} 0 {end}\n")
    );
}

/// Truncation and retention must not touch a log's segment files while the cleaner is replacing
/// them with compacted copies.
#[test]
fn a_truncation_is_refused_while_cleaned_segments_are_swapped_in() {
    let (_disk, bench, mut log) = open(&config());
    for round in 0..40 {
        append_keyed(&mut log, &[("a", Some(&format!("value {round}")))]);
    }
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    let mut refused = 0;
    clean_with(&mut log, &bench, &cleaner_tools(), |log, _, _| {
        if log.serve_cleaner() {
            let result = log.truncate_to(offset(3), arrival().now);
            assert!(
                matches!(result, Err(TruncateError::Truncating)),
                "{result:?}"
            );
            assert_eq!(
                log.apply_retention(arrival().now, log.log_end()).segments,
                0
            );
            refused += 1;
        }
    })
    .unwrap();
    assert!(refused > 0);
    log.truncate_to(offset(3), arrival().now).unwrap();
}

/// Settings with a size limit so low that retention deletes some segments.
fn config_with_retention_bytes() -> Arc<LogConfig> {
    Arc::new(LogConfig {
        retention: RetentionConfig {
            bytes: Some(2500),
            ..RetentionConfig::default()
        },
        ..LogConfig::clone(&config())
    })
}

/// With `cleanup.policy=compact,delete`, retention may delete even the latest record of a key. If
/// retention deletes segments during a cleaning round, the round is aborted, and the next round
/// keeps the latest value of every remaining key.
#[test]
fn compaction_and_retention_work_on_the_same_log() {
    let config = config_with_retention_bytes();
    let (_disk, bench, mut log) = open(&config);
    let write = |log: &mut PartitionLog, bench: &Bench| {
        for round in 0..60 {
            let own = format!("key {round}");
            append_keyed(log, &[("a", Some("x")), (&own, Some("y"))]);
        }
        append_until_roll(log);
        commit_and_flush(log, bench);
    };
    write(&mut log, &bench);
    let result = clean_with(&mut log, &bench, &cleaner_tools(), |log, _, count| {
        if count == 2 {
            assert!(log.apply_retention(arrival().now, log.log_end()).segments > 1);
        }
    });
    assert!(matches!(result, Err(CleanError::Aborted)), "{result:?}");
    let start = log.log_start();
    let before = read_records(&log);
    assert!(start > offset(0));
    clean_once(&mut log, &bench);
    assert_eq!(
        latest_value_by_key(&read_records(&log)),
        latest_value_by_key(&before)
    );
    assert_eq!(log.log_start(), start, "compaction does not move it");
    write(&mut log, &bench);
    assert!(log.apply_retention(arrival().now, log.log_end()).segments > 0);
    assert!(log.log_start() > start);
    commit_and_flush(&mut log, &bench);
    let before = read_records(&log);
    clean_once(&mut log, &bench);
    assert_eq!(
        latest_value_by_key(&read_records(&log)),
        latest_value_by_key(&before)
    );
    assert_eq!(offsets_of_key(&read_records(&log), "a").len(), 1);
}

/// Regression: retention deleted a segment file while the cleaner was running. The cleaner mistook
/// the missing file for damage, and skipped the log until the node restarted.
#[test]
fn retention_during_cleaning_is_not_mistaken_for_damage() {
    let config = config_with_retention_bytes();
    let (disk, bench, mut log) = open(&config);
    for round in 0..60 {
        append_keyed(&mut log, &[(&format!("key {round}"), Some("y"))]);
    }
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    // Reopen the log, so that none of its sealed segments is open yet.
    bench.close(log);
    let mut log = bench.create(key(0), &config).unwrap();
    commit_and_flush(&mut log, &bench);
    let result = clean_with(&mut log, &bench, &cleaner_tools(), |log, bench, count| {
        if count == 1 {
            log.serve_cleaner();
            assert!(log.apply_retention(arrival().now, log.log_end()).segments > 1);
            bench.dir.run_pending();
        }
    });
    assert!(matches!(result, Err(CleanError::Aborted)), "{result:?}");
    assert!(!find_compacted_log(&bench, key(0)).is_uncleanable());
    // A temporarily missing segment file does not make the log uncleanable either.
    let name = file(&segment_file_names(&bench)[1]);
    let bytes = disk.read(&name).unwrap();
    let fs: Arc<dyn Fs> = Arc::new(disk.mount());
    bench.close(log);
    let mut log = bench.create(key(0), &config).unwrap();
    commit_and_flush(&mut log, &bench);
    fs.remove(&name).unwrap();
    let failed = clean_with(&mut log, &bench, &cleaner_tools(), |_, _, _| {}).unwrap_err();
    assert!(matches!(failed, CleanError::Segment { .. }), "{failed}");
    assert!(!find_compacted_log(&bench, key(0)).is_uncleanable() && bench.dir.failure().is_none());
    disk.plant(&name, bytes);
    clean_once(&mut log, &bench);
}

/// Invariant R7: the cleaner does not touch records that are uncommitted or unsynced.
#[test]
fn nothing_above_the_high_watermark_or_the_recovery_point_is_cleaned() {
    let (_disk, bench, mut log) = open(&config());
    for _ in 0..40 {
        append_keyed(&mut log, &[("a", Some("value"))]);
    }
    log.note_high_watermark(log.log_end());
    let dirty = |bench: &Bench| {
        find_compacted_log(bench, key(0))
            .dirtiness()
            .unwrap()
            .dirty_bytes
    };
    assert_eq!(dirty(&bench), 0, "nothing is flushed");
    commit_and_flush(&mut log, &bench);
    assert!(dirty(&bench) > 0);
    log.note_high_watermark(offset(1));
    assert_eq!(dirty(&bench), 0, "nothing is committed");
    let middle = log.log_end().get() / 2;
    log.note_high_watermark(Offset::from_wire(middle).unwrap());
    let report = clean_once(&mut log, &bench);
    assert!(report.first_dirty.get() <= middle);
}

/// A follower that fetches a compacted log ends up with the leader's records and offsets. If the
/// follower then truncates to an offset in a gap left by compaction, a later crash loses no
/// records.
#[test]
fn a_follower_of_a_compacted_log_can_truncate_inside_an_offset_gap() {
    let (_disk, bench, mut leader) = open(&config());
    for round in 0..60 {
        let own = format!("key {round}");
        append_keyed(&mut leader, &[("a", Some("x")), ("b", Some("y"))]);
        if round % 7 == 0 {
            append_keyed(&mut leader, &[(&own, Some("z"))]);
        }
    }
    append_until_roll(&mut leader);
    commit_and_flush(&mut leader, &bench);
    clean_once(&mut leader, &bench);
    let sent: Vec<u8> = read_batches(&leader)
        .into_iter()
        .flat_map(|(_, bytes)| bytes)
        .collect();
    let end = leader.log_end().get();
    for cut in 0..end {
        let (disk, bench, mut log) = open(&config());
        log.append_as_follower(&sent, arrival().now).unwrap();
        assert_eq!(log.log_end(), leader.log_end());
        assert_eq!(read_records(&log), read_records(&leader));
        let new_end = log
            .truncate_to(Offset::from_wire(cut).unwrap(), arrival().now)
            .unwrap();
        assert!(new_end.get() <= cut);
        bench.dir.run_pending();
        // A truncation starts a new active segment. Crash a copy of the disk before that segment
        // has a file. Regression: if the segment began after an offset gap, recovery reported the
        // gap as lost records.
        let early = disk.fork();
        early.crash(cut.unsigned_abs());
        let bench_of_early = start(Arc::new(early.mount()), Path::new(DATA)).unwrap();
        bench_of_early.recover(&config());
        let reopened = bench_of_early.create(key(0), &config()).unwrap();
        assert_eq!(reopened.log_end(), new_end, "cut {cut}");
        assert_eq!(read_records(&reopened), read_records(&log), "cut {cut}");
        append_in_epoch_until_segment_rolls(&mut log, 2);
        log.request_flush();
        bench.dir.run_pending();
        let before = read_records(&log);
        let below = |found: &&StoredRecord| found.offset < new_end.get();
        let kept = read_records(&leader);
        let kept: Vec<_> = kept.iter().filter(below).collect();
        assert!(
            before.iter().zip(&kept).all(|(found, kept)| found == *kept),
            "cut {cut}"
        );
        disk.crash(cut.unsigned_abs());
        let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
        bench.recover(&config());
        let mut log = bench.create(key(0), &config()).unwrap();
        assert_eq!(read_records(&log), before, "cut {cut}");
        commit_and_flush(&mut log, &bench);
        clean_once(&mut log, &bench);
        assert_eq!(
            latest_value_by_key(&read_records(&log)),
            latest_value_by_key(&before),
            "cut {cut}"
        );
    }
}

/// Invariant S8: reads and timestamp lookups in a compacted log give the same results after the
/// index files are deleted. A timestamp lookup must not return a batch that compaction has emptied.
#[test]
fn deleting_the_indexes_of_a_cleaned_log_changes_no_read_or_lookup_result() {
    let (disk, bench, mut log) = open(&config());
    for round in 0..80 {
        let records = [("a", Some("x")), ("b", Some("y"))];
        let bytes = keyed_batch(BatchBuilder::new(), &records, 1_000_000 + round * 10);
        append(&mut log, epoch(1), bytes).unwrap();
    }
    let late = keyed_batch(BatchBuilder::new(), &[("a", Some("last"))], 2_000_000);
    append(&mut log, epoch(1), late).unwrap();
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    clean_once(&mut log, &bench);
    let answers = |log: &PartitionLog| {
        let view = log.view();
        let times = (999_990..1_000_900)
            .step_by(5)
            .chain([2_000_000, 2_000_001]);
        let hit = |at| {
            view.offset_for_timestamp(WallMillis::from_millis(at), usize::MAX)
                .unwrap()
        };
        let times: Vec<_> = times.map(hit).collect();
        (
            times,
            view.max_timestamp(usize::MAX).unwrap(),
            read_records(log),
        )
    };
    let before = answers(&log);
    let at = before.1.unwrap();
    assert_eq!(
        offsets_of_key(&before.2, "a"),
        [at.offset.get()],
        "the latest is a record"
    );
    bench.close(log);
    for kinds in [&["index"][..], &["timeindex"], &["index", "timeindex"]] {
        let copy = disk.fork();
        let fs: Arc<dyn Fs> = Arc::new(copy.mount());
        for entry in fs.list(&file("")).unwrap() {
            if entry
                .name
                .rsplit_once('.')
                .is_some_and(|(_, kind)| kinds.contains(&kind))
            {
                fs.remove(&file(&entry.name)).unwrap();
            }
        }
        let bench = start(fs, Path::new(DATA)).unwrap();
        let log = bench.create(key(0), &config()).unwrap();
        assert_eq!(answers(&log), before, "{kinds:?}");
    }
}

/// A log without appends is still cleaned once its records are older than `max.compaction.lag.ms`.
#[test]
fn an_idle_log_rolls_after_max_compaction_lag() {
    let compaction = CompactionConfig {
        lag_max: Some(Duration::from_secs(100)),
        dirty_ppm_min: 1_000_000,
        ..config().compaction.clone()
    };
    let config = Arc::new(LogConfig {
        compaction,
        ..LogConfig::clone(&config())
    });
    let (_disk, bench, mut log) = open(&config);
    append_keyed(&mut log, &[("a", Some("1")), ("a", Some("2"))]);
    commit_and_flush(&mut log, &bench);
    log.apply_retention(WallMillis::from_millis(1_100_001), log.log_end());
    assert_eq!(log.view().active_base(), offset(0), "not yet");
    bench.clock.advance(Duration::from_secs(101));
    log.apply_retention(WallMillis::from_millis(1_100_002), log.log_end());
    assert_eq!(log.view().active_base(), offset(2));
    commit_and_flush(&mut log, &bench);
    // The partition journal must record the new active segment. If it still recorded the previous
    // segment, which the cleaner rewrites, recovery would find a size mismatch after a crash and
    // scan the log.
    let state = bench.dir.log(key(0)).unwrap();
    assert_eq!((state.active_base, state.is_dirty), (offset(2), false));
    let due = find_compacted_log(&bench, key(0));
    assert!(due.is_due(&due.dirtiness().unwrap()));
    clean_once(&mut log, &bench);
    assert_eq!(offsets_of_key(&read_records(&log), "a"), [1]);

    // Regression: newly appended records with old timestamps made every retention check roll the
    // segment and trigger compaction.
    let mut bases = BTreeSet::new();
    for _ in 0..10 {
        let old = keyed_batch(BatchBuilder::new(), &[("b", Some("old"))], 1000);
        append(&mut log, epoch(1), old).unwrap();
        bench.clock.advance(Duration::from_secs(3));
        log.apply_retention(bench.clock.wall(), log.log_end());
        bases.insert(log.view().active_base());
    }
    assert_eq!(bases.len(), 1, "{bases:?}");
    bench.clock.advance(Duration::from_secs(101));
    log.apply_retention(bench.clock.wall(), log.log_end());
    assert_eq!(log.view().active_base(), log.log_end(), "they have now");
    // A reopened log does not know when its records were appended. It uses their timestamps
    // instead, so the old record causes a roll.
    let old = keyed_batch(BatchBuilder::new(), &[("b", Some("old"))], 1000);
    append(&mut log, epoch(1), old).unwrap();
    bench.close(log);
    let mut log = bench.create(key(0), &config).unwrap();
    log.apply_retention(bench.clock.wall(), log.log_end());
    assert_eq!(log.view().active_base(), log.log_end());
}
