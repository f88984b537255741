//! Tests of appending to one log and reading from it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::batch::{BatchBuilder, Batches, Compression, CompressionLevels, NewRecord};
use ottla_storage::log::{
    FollowerAppendError, LeaderAppend, LogConfig, PartitionLog, PrepareError, Prepared,
    SegmentConfig,
};
use ottla_storage::producer_state::{AppendOrigin, TxnContext};
use ottla_storage::time::WallMillis;
use ottla_storage::validate::Policy;
use ottla_storage::{Offset, ReadError, ReadLimits};

use crate::support::*;

fn start_log_dir_on_empty_disk() -> Bench {
    start(Arc::new(SimDisk::new().mount()), Path::new("/data")).unwrap()
}

#[test]
fn appended_records_are_read_back_across_segments() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    let expected = append_many(&mut log, 100);
    bench.dir.run_pending();
    assert_eq!(contents(&log), expected);
    assert_eq!(log.log_end(), offset(100));
    let end = log.view().end_offset_for(epoch(1)).unwrap();
    assert_eq!(end.end, offset(100));
    bench.settle();
    assert_eq!(log.flushed_end(), offset(100));
    assert!(!bench.dir.log(key(0)).unwrap().is_dirty);
    bench.close(log);
    let log = bench.create(key(0), &small_config()).unwrap();
    assert_eq!(contents(&log), expected);
    assert_eq!(log.log_start(), Offset::ZERO);
}

/// Invariant S5: later changes to the log do not affect the bytes of a `FileRange` that a reader
/// holds.
#[test]
fn file_ranges_keep_their_bytes_after_truncation_and_retention() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    append_many(&mut log, 60);
    bench.dir.run_pending();
    let view = log.view();
    let ranges: Vec<_> = (0..60)
        .map(|at| view.read(offset(at), read_limits(1 << 20)).unwrap())
        .collect();
    let before: Vec<_> = ranges
        .iter()
        .map(|range| range.read_to_vec().unwrap())
        .collect();
    log.truncate_to(offset(31), arrival().now).unwrap();
    bench.dir.run_pending();
    for i in 0..40 {
        append_values(&mut log, epoch(2), &[&format!("other {i}")]);
    }
    log.advance_log_start(offset(20));
    log.apply_retention(arrival().now, offset(70));
    bench.settle();
    let after: Vec<_> = ranges
        .iter()
        .map(|range| range.read_to_vec().unwrap())
        .collect();
    assert_eq!(before, after);
    drop((ranges, view));
    bench.settle();
    assert_eq!(contents(&log).len(), 51);
}

#[test]
fn each_batch_in_an_atomic_append_is_sequence_checked_against_the_earlier_ones() {
    let bench = start_log_dir_on_empty_disk();
    let config = Arc::new(LogConfig::default());
    let mut log = bench.create(key(0), &config).unwrap();
    let policy = Policy::default();
    let mut batches = [
        producer_batch(9, 0, &["a", "b"], 1_000_000),
        producer_batch(9, 2, &["c"], 1_000_000),
        producer_batch(9, 2, &["c"], 1_000_000),
        producer_batch(9, 5, &["gap"], 1_000_000),
    ];
    let mut group = log.begin();
    let mut outcomes = Vec::new();
    for bytes in &mut batches {
        let append = LeaderAppend {
            batch: bytes,
            policy: &policy,
            arrival: arrival(),
            leader_epoch: epoch(1),
            origin: AppendOrigin::Client,
            txn: TxnContext::default(),
        };
        outcomes.push(log.prepare(&mut group, append));
    }
    assert!(matches!(outcomes[0], Ok(Prepared::Append { at, .. }) if at.last_offset == offset(1)));
    assert!(matches!(outcomes[1], Ok(Prepared::Append { at, .. }) if at.base_offset == offset(2)));
    assert!(matches!(outcomes[2], Ok(Prepared::Duplicate { at }) if at.base_offset == offset(2)));
    assert!(matches!(outcomes[3], Err(PrepareError::Producer(_))));
    assert_eq!(log.log_end(), Offset::ZERO, "preparing changes nothing");
    log.write(&group).unwrap();
    assert_eq!(
        log.view().log_end(),
        Offset::ZERO,
        "written is not committed"
    );
    let committed = log.commit(group);
    assert_eq!(
        (committed.first_offset, committed.log_end),
        (offset(0), offset(3))
    );
    assert_eq!(contents(&log).len(), 3);
}

#[test]
fn a_producers_retry_is_recognised_after_reopening() {
    let bench = start_log_dir_on_empty_disk();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    append(
        &mut log,
        epoch(1),
        producer_batch(9, 0, &["a", "b"], 1_000_000),
    )
    .unwrap();
    append_many(&mut log, 30);
    bench.close(log);
    let mut log = bench.create(key(0), &config).unwrap();
    let again = append(
        &mut log,
        epoch(1),
        producer_batch(9, 0, &["a", "b"], 1_000_000),
    )
    .unwrap();
    assert!(matches!(again.0, Prepared::Duplicate { at } if at.last_offset == offset(1)));
    let next = append(&mut log, epoch(1), producer_batch(9, 2, &["c"], 1_000_000)).unwrap();
    assert!(matches!(next.0, Prepared::Append { .. }));
}

/// Invariant S3: leader epochs never decrease along the log.
#[test]
fn a_leader_of_an_earlier_epoch_can_not_append() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    append_values(&mut log, epoch(5), &["a"]);
    let refused = append(&mut log, epoch(4), batch(&["b"], 1_000_000));
    assert!(matches!(refused, Err(PrepareError::StaleEpoch { .. })));
    assert!(!log.assign_epoch(epoch(4)));
    assert!(log.assign_epoch(epoch(6)));
    assert_eq!(log.view().last_epoch(), Some(epoch(6)));
}

#[test]
fn a_read_returns_whole_batches_within_its_size_and_offset_limits() {
    let bench = start_log_dir_on_empty_disk();
    let segment = SegmentConfig {
        index_interval_bytes: 150,
        ..SegmentConfig::default()
    };
    let config = Arc::new(LogConfig {
        segment,
        ..LogConfig::default()
    });
    let mut log = bench.create(key(0), &config).unwrap();
    for i in 0..20 {
        append_values(&mut log, epoch(1), &[&format!("{i}"), "x", "y"]);
    }
    let view = log.view();
    let size = u64::try_from(batch(&["10", "x", "y"], 1_000_000).len()).unwrap();
    let read = |at: u32, bytes_max: u64, bound: u32, is_one_batch_due: bool| {
        let upper_bound = offset(bound);
        let limits = ReadLimits {
            bytes_max,
            upper_bound,
            is_one_batch_due,
        };
        let bytes = view
            .read(offset(at), limits)
            .unwrap()
            .read_to_vec()
            .unwrap();
        let bounds = |batch: &ottla_storage::batch::BatchView<'_>| {
            (
                batch.header().base_offset().get(),
                batch.header().last_offset().get(),
            )
        };
        let batches: Vec<_> = Batches::new(&bytes)
            .map(|batch| bounds(&batch.unwrap()))
            .collect();
        batches
    };
    assert_eq!(
        read(31, 1, 60, true),
        [(30, 32)],
        "the first batch whatever its size"
    );
    assert_eq!(read(31, 1, 60, false), []);
    assert_eq!(read(30, size, 60, false), [(30, 32)]);
    assert_eq!(read(30, 2 * size - 1, 60, false), [(30, 32)]);
    assert_eq!(read(30, 2 * size, 60, false), [(30, 32), (33, 35)]);
    assert_eq!(
        read(30, 1 << 20, 35, false),
        [(30, 32)],
        "a bound within a batch excludes it"
    );
    assert_eq!(read(30, 1 << 20, 36, false), [(30, 32), (33, 35)]);
    assert_eq!(read(30, 1 << 20, 30, true), []);
    assert_eq!(
        read(60, 1 << 20, 60, true),
        [],
        "the end is empty, not an error"
    );
    let beyond = view.read(offset(61), read_limits(1));
    assert!(matches!(beyond, Err(ReadError::OutOfRange { .. })));
    log.advance_log_start(offset(4));
    let below = log.view().read(offset(3), read_limits(1));
    assert!(matches!(below, Err(ReadError::OutOfRange { .. })));
}

#[test]
fn a_segment_rolls_by_size_and_age() {
    let bench = start_log_dir_on_empty_disk();
    let segment = SegmentConfig {
        bytes: 300,
        age: Duration::from_mins(1),
        ..SegmentConfig::default()
    };
    let config = Arc::new(LogConfig {
        segment,
        ..LogConfig::default()
    });
    let mut log = bench.create(key(0), &config).unwrap();
    let append_at = |log: &mut _, timestamp| {
        append(log, epoch(1), batch(&["0123456789"], timestamp)).unwrap();
    };
    append_at(&mut log, 1_000_000);
    append_at(&mut log, 1_060_000);
    assert_eq!(log.view().active_base(), offset(0));
    append_at(&mut log, 1_060_001);
    assert_eq!(log.view().active_base(), offset(2), "older than segment.ms");
    for _ in 0..10 {
        append_at(&mut log, 1_060_001);
    }
    assert_eq!(
        log.view().active_base(),
        offset(11),
        "three batches fill a segment"
    );
}

/// KAFKA-6264: an index stores each offset in 31 bits, relative to the segment's base offset. An
/// offset gap in a compacted log can exceed that range.
#[test]
fn a_batch_whose_relative_offset_exceeds_31_bits_rolls_the_segment() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    append_many(&mut log, 2);
    let far = Offset::from_wire(1 << 31).unwrap();
    log.append_as_follower(&replicated_batch(far, epoch(1), &["far"]), arrival().now)
        .unwrap();
    assert_eq!(log.view().active_base(), offset(2));
    assert_eq!(log.log_end(), far.next());
    assert_eq!(contents(&log).len(), 3);
    // This offset gap is about three times 2^31. A node that mirrors a Kafka cluster can receive
    // such a gap.
    let farther = Offset::from_wire(9_000_000_000).unwrap();
    log.append_as_follower(
        &replicated_batch(farther, epoch(2), &["farther"]),
        arrival().now,
    )
    .unwrap();
    assert_eq!(log.log_end(), farther.next());
    assert_eq!(contents(&log).len(), 4);
}

/// Regression: if the index size limit was too small for one entry, even an empty segment counted
/// as full. The follower then rolled segments forever while holding a lock, which stalled all
/// replication to that broker.
#[test]
fn a_follower_appends_even_if_the_index_size_limit_is_below_one_entry() {
    let bench = start_log_dir_on_empty_disk();
    let segment = SegmentConfig {
        index_bytes: 16,
        index_interval_bytes: 1,
        ..SegmentConfig::default()
    };
    let config = Arc::new(LogConfig {
        segment,
        ..LogConfig::default()
    });
    let mut log = bench.create(key(0), &config).unwrap();
    for at in 0..5 {
        let batch = replicated_batch(offset(at), epoch(1), &["value"]);
        log.append_as_follower(&batch, arrival().now).unwrap();
        bench.dir.run_pending();
    }
    assert_eq!(contents(&log).len(), 5);
}

/// A read may stop early, at a segment boundary or at its size limit, and must then report that
/// more data follows. Otherwise a fetch that has not reached `fetch.min.bytes` would wait for
/// records that already exist.
#[test]
fn a_read_reports_whether_more_data_follows() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    append_many(&mut log, 60);
    let view = log.view();
    let read = |from, limits| view.read(offset(from), limits).unwrap().has_more();
    assert!(read(0, read_limits(1 << 20)), "another segment");
    let last = u32::try_from(view.active_base().get()).unwrap();
    assert!(!read(last, read_limits(1 << 20)));
    assert!(read(last, read_limits(1)), "the limit came first");
    let bounded = ReadLimits {
        upper_bound: view.active_base(),
        ..read_limits(1 << 20)
    };
    let before = log.view().log_start();
    assert!(
        !read(last - 1, bounded),
        "{before}: the rest is not for this reader"
    );
}

#[test]
fn a_batch_larger_than_a_segment_is_refused_by_a_leader_but_not_a_follower() {
    let bench = start_log_dir_on_empty_disk();
    let segment = SegmentConfig {
        bytes: 100,
        ..SegmentConfig::default()
    };
    let config = Arc::new(LogConfig {
        segment,
        ..LogConfig::default()
    });
    let mut log = bench.create(key(0), &config).unwrap();
    let long = "x".repeat(200);
    let refused = append(&mut log, epoch(1), batch(&[&long], 1_000_000));
    assert!(matches!(
        refused,
        Err(PrepareError::LargerThanSegment { .. })
    ));
    let placed = replicated_batch(offset(0), epoch(1), &[&long]);
    log.append_as_follower(&placed, arrival().now).unwrap();
    assert_eq!(log.log_end(), offset(1));
}

#[test]
fn a_lookup_finds_the_first_record_at_or_after_a_timestamp() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    for i in 0..50_i64 {
        // The timestamps are not in ascending order.
        let timestamp = 1_000_000 + i + i % 3;
        append(&mut log, epoch(3), batch(&[&format!("{i}")], timestamp)).unwrap();
    }
    bench.dir.run_pending();
    let timestamps: Vec<_> = (0..50_i64).map(|i| 1_000_000 + i + i % 3).collect();
    let check = |log: &PartitionLog| {
        for target in 999_990..1_000_060 {
            let wanted = timestamps.iter().position(|timestamp| *timestamp >= target);
            let found = log
                .view()
                .offset_for_timestamp(WallMillis::from_millis(target), usize::MAX)
                .unwrap();
            assert_eq!(
                found.map(|hit| hit.offset.get()),
                wanted.map(|at| at as i64),
                "{target}"
            );
        }
        let max = log.view().max_timestamp(usize::MAX).unwrap().unwrap();
        assert_eq!((max.offset, max.leader_epoch), (offset(49), Some(epoch(3))));
    };
    check(&log);
    bench.close(log);
    check(&bench.create(key(0), &small_config()).unwrap());
}

#[test]
fn the_timestamp_of_an_offset_is_exact_at_the_ends_of_a_batch_and_interpolated_within() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &Arc::default()).unwrap();
    for timestamps in [&[1000, 1001, 1100][..], &[5000]] {
        let mut builder = BatchBuilder::new();
        for timestamp in timestamps {
            let record = NewRecord {
                timestamp: WallMillis::from_millis(*timestamp),
                ..NewRecord::default()
            };
            builder.append(&record).unwrap();
        }
        append(&mut log, epoch(3), builder.build().unwrap()).unwrap();
    }
    let near = |at| {
        log.view()
            .timestamp_near(offset(at))
            .unwrap()
            .map(WallMillis::as_millis)
    };
    assert_eq!(
        [0, 1, 2, 3, 4].map(near),
        [Some(1000), Some(1050), Some(1100), Some(5000), None]
    );
}

/// Regression: a producer that saturated the disk left the I/O thread no time to delete segments.
/// The log grew to four times its retention limit, and then appends were refused.
#[test]
fn appends_are_throttled_while_the_io_thread_has_a_backlog() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    let mut pauses = Vec::new();
    while append(&mut log, epoch(3), batch(&["value"], 1_000_000)).is_ok() {
        pauses.push(log.view().write_pause(1_000_000).as_millis());
    }
    pauses.dedup();
    assert_eq!(
        (&pauses[..4], pauses.last()),
        (&[0, 1, 4, 9][..], Some(&250))
    );
    let view = log.view();
    bench.dir.run_pending();
    assert!(view.write_pause(1_000_000).is_zero());
}

/// Regression: timestamp lookups failed on a batch that decompresses to more than 64 MiB.
#[test]
fn a_timestamp_is_found_in_a_batch_that_decompresses_to_65_mib() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &Arc::default()).unwrap();
    let zeros = vec![0; 65 << 20];
    let mut builder =
        BatchBuilder::new().compression(Compression::Zstd, CompressionLevels::default());
    for (timestamp, value) in [
        (1_000_000, zeros.as_slice()),
        (1_000_007, b"later".as_slice()),
    ] {
        let record = NewRecord {
            timestamp: WallMillis::from_millis(timestamp),
            value: Some(value),
            ..NewRecord::default()
        };
        builder.append(&record).unwrap();
    }
    append(&mut log, epoch(3), builder.build().unwrap()).unwrap();
    let later = WallMillis::from_millis(1_000_001);
    let search = |work_max| log.view().offset_for_timestamp(later, work_max);
    assert!(matches!(search(1 << 20), Err(ReadError::Longer)));
    let hit = search(usize::MAX).unwrap().unwrap();
    assert_eq!(hit.offset, offset(1));
    assert_eq!(log.view().max_timestamp(usize::MAX).unwrap(), Some(hit));
}

#[test]
fn a_follower_copies_the_leaders_records_and_epochs() {
    let bench = start_log_dir_on_empty_disk();
    let mut leader = bench.create(key(0), &small_config()).unwrap();
    let mut follower = bench.create(key(1), &small_config()).unwrap();
    for i in 0..60_u16 {
        append_values(&mut leader, epoch(i / 20), &[&format!("v{i}"), "w"]);
    }
    while follower.log_end() < leader.log_end() {
        let range = leader
            .view()
            .read(follower.log_end(), read_limits(700))
            .unwrap();
        let mut bytes = range.read_to_vec().unwrap();
        // Add a batch without its last byte, because a fetch response may end with an incomplete
        // batch.
        let next = leader
            .view()
            .read(offset(0), read_limits(1))
            .unwrap()
            .read_to_vec()
            .unwrap();
        bytes.extend_from_slice(&next[..next.len() - 1]);
        let before = follower.log_end();
        let done = follower.append_as_follower(&bytes, arrival().now);
        assert!(done.unwrap().log_end > before);
    }
    assert_eq!(contents(&follower), contents(&leader));
    for raw in 0..3 {
        let one = follower.view();
        let other = leader.view();
        assert_eq!(
            one.end_offset_for(epoch(raw)),
            other.end_offset_for(epoch(raw))
        );
    }
}

/// Invariants S2, S3 and S4: a follower rejects a batch with overlapping offsets, an older leader
/// epoch or a wrong CRC. The valid batches before the rejected batch stay in the log.
#[test]
fn a_follower_rejects_a_bad_offset_epoch_or_crc() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    let good = replicated_batch(offset(0), epoch(2), &["a", "b"]);
    let overlap = replicated_batch(offset(1), epoch(2), &["c"]);
    let stale = replicated_batch(offset(2), epoch(1), &["c"]);
    let mut flipped = replicated_batch(offset(2), epoch(2), &["c"]);
    *flipped.last_mut().unwrap() ^= 1;
    for bad in [overlap, stale, flipped] {
        let set = [good.clone(), bad].concat();
        let set = if log.log_end() == offset(0) {
            set
        } else {
            set[good.len()..].to_vec()
        };
        let refused = log.append_as_follower(&set, arrival().now);
        assert!(
            matches!(refused, Err(FollowerAppendError::Check { .. })),
            "{refused:?}"
        );
        assert_eq!(log.log_end(), offset(2));
    }
    assert_eq!(contents(&log).len(), 2);
}

#[test]
fn an_empty_follower_accepts_a_batch_that_starts_below_its_log_end_offset() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    log.restart_at(offset(12), arrival().now).unwrap();
    bench.dir.run_pending();
    let straddling = replicated_batch(offset(10), epoch(1), &["a", "b", "c", "d"]);
    let outcome = log.append_as_follower(&straddling, arrival().now);
    if matches!(
        outcome,
        Err(FollowerAppendError::NotWritable(PrepareError::Truncating))
    ) {
        assert_eq!(log.log_end(), offset(12), "the next fetch asks the same");
        bench.dir.run_pending();
        log.append_as_follower(&straddling, arrival().now).unwrap();
    }
    assert_eq!(
        (log.log_start(), log.log_end()),
        (offset(12), offset(14)),
        "it begins where its leader's log does, or every fetch of it would be out of range"
    );
    assert_eq!(contents(&log).len(), 2);
}

#[test]
fn records_below_the_log_start_offset_stay_hidden_after_reopening() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    append_many(&mut log, 30);
    assert!(log.advance_log_start(offset(7)));
    assert!(!log.advance_log_start(offset(7)));
    bench.close(log);
    let log = bench.create(key(0), &small_config()).unwrap();
    assert_eq!(log.log_start(), offset(7));
    assert_eq!(contents(&log).first().unwrap().0, 7);
}

/// KAFKA-10706: a leader epoch in which nothing was written starts at the log end offset. A
/// truncation to the log end offset must remove such an epoch. Otherwise the follower would keep
/// fetching with an epoch that the leader reports as diverging.
#[test]
fn a_truncation_to_the_log_end_removes_epochs_without_records() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    append_values(&mut log, epoch(1), &["a"]);
    assert!(log.assign_epoch(epoch(3)));
    assert_eq!(log.view().last_epoch(), Some(epoch(3)));
    assert_eq!(
        log.truncate_to(offset(1), arrival().now).unwrap(),
        offset(1)
    );
    assert_eq!(log.view().last_epoch(), Some(epoch(1)));
    assert_eq!(contents(&log).len(), 1);
}

#[test]
fn the_copy_of_a_small_append_does_not_outlive_its_truncation() {
    let (_disk, bench, mut log) = crate::compaction::support::open(&small_config());
    let has_true_copy = |log: &PartitionLog| {
        let range = log.view().read(offset(1), read_limits(1000)).unwrap();
        let copy = range.in_memory(range.position()..range.position() + range.len());
        copy.map(|copy| copy == range.read_to_vec().unwrap())
    };
    append_values(&mut log, epoch(1), &["kept"]);
    append_values(&mut log, epoch(1), &["old"]);
    assert_eq!(has_true_copy(&log), Some(true));
    log.truncate_to(offset(1), arrival().now).unwrap();
    bench.settle();
    let replacement = replicated_batch(offset(1), epoch(2), &["new"]);
    log.append_as_follower(&replacement, arrival().now).unwrap();
    assert_eq!(has_true_copy(&log), None);
}

/// KAFKA-7415: the leader epoch cache keeps an epoch even if no record was written in that epoch.
#[test]
fn a_leader_epoch_without_records_survives_a_clean_close() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    append_values(&mut log, epoch(1), &["a"]);
    bench.settle();
    assert!(log.assign_epoch(epoch(3)));
    bench.close(log);
    let log = bench.create(key(0), &small_config()).unwrap();
    assert_eq!(log.view().last_epoch(), Some(epoch(3)));
}

/// Regression: after a restart, a tiered partition with no records left on its local disk did not
/// recognise a producer's retry, and stored the batch twice.
#[test]
fn a_retry_is_recognised_after_reopening_a_log_without_local_records() {
    let bench = start_log_dir_on_empty_disk();
    let config = small_config();
    let sent = || producer_batch(9, 0, &["a", "b"], 1_000_000);
    let mut log = bench.create(key(0), &config).unwrap();
    append(&mut log, epoch(1), sent()).unwrap();
    assert!(log.advance_log_start(offset(2)));
    bench.close(log);
    let mut log = bench.create(key(0), &config).unwrap();
    let again = append(&mut log, epoch(1), sent()).unwrap();
    assert!(matches!(again.0, Prepared::Duplicate { .. }));
}

#[test]
fn max_timestamp_ignores_records_below_the_log_start_offset() {
    let bench = start_log_dir_on_empty_disk();
    let mut log = bench.create(key(0), &Arc::default()).unwrap();
    for timestamps in [[9000, 1000, 8000], [2000, 7000, 3000]] {
        let mut builder = BatchBuilder::new();
        for timestamp in timestamps {
            let record = NewRecord {
                timestamp: WallMillis::from_millis(timestamp),
                ..NewRecord::default()
            };
            builder.append(&record).unwrap();
        }
        append(&mut log, epoch(1), builder.build().unwrap()).unwrap();
    }
    for (start, expected) in [
        (0, Some(0)),
        (1, Some(2)),
        (3, Some(4)),
        (5, Some(5)),
        (6, None),
    ] {
        log.advance_log_start(offset(start));
        let hit = log.view().max_timestamp(usize::MAX).unwrap();
        assert_eq!(hit.map(|hit| hit.offset.get()), expected, "from {start}");
    }
}
