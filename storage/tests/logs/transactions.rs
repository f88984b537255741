//! Tests of transactions in a log: which batches a leader rejects, and which records
//! `read_committed` consumers see.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use ottla_sim_disk::SimDisk;
use ottla_sim_disk::rng::Rng;
use ottla_storage::batch::{BatchBuilder, BatchView, Batches, EndTxnMarker, ProducerStamp};
use ottla_storage::compact::CleanTools;
use ottla_storage::fs::{Fs, OpenMode};
use ottla_storage::log::{LogConfig, PartitionLog, PrepareError, Prepared, RetentionConfig};
use ottla_storage::producer_state::TxnVersion::{self, V1, V2};
use ottla_storage::producer_state::{AppendOrigin, ProducerError, TxnContext};
use ottla_storage::{Offset, ProducerEpoch, ProducerId, ReadLimits, Sequence};

use crate::age::{OpenCountingFs, append_segments, start_with_log_on_fs};
use crate::compaction::support::{
    DATA, clean_with, cleaner_tools, commit_and_flush, config, file, keyed_batch, open,
};
use crate::support::*;

/// A batch that a test appends for a producer: records, or a transaction marker.
#[derive(Clone, Copy, Debug)]
enum TestBatch {
    /// A transactional batch. The first three fields are the producer epoch, the base sequence and
    /// the transaction protocol version. The last is the log end offset when the leader asked the
    /// coordinator to verify the transaction, or `None` if it never asked.
    Data(i16, i32, TxnVersion, Option<u32>),
    /// An idempotent batch outside any transaction. The fields are the producer epoch and the base
    /// sequence.
    Plain(i16, i32),
    /// A transaction marker. The fields are the producer epoch, the coordinator epoch, the
    /// transaction protocol version, and true for a commit or false for an abort.
    Marker(i16, i32, TxnVersion, bool),
}

fn append_batch(
    log: &mut PartitionLog,
    id: i64,
    step: TestBatch,
    key: &str,
) -> Result<Prepared, PrepareError> {
    let stamp = |epoch, sequence| ProducerStamp {
        id: ProducerId::from_wire(id).unwrap(),
        epoch: ProducerEpoch::from_wire(epoch).unwrap(),
        base_sequence: Sequence::from_wire(sequence),
    };
    let records = |builder| keyed_batch(builder, &[(key, Some("value"))], 1_000_000);
    let (bytes, origin, version, verified_from) = match step {
        TestBatch::Data(epoch, sequence, version, from) => {
            let builder = BatchBuilder::new()
                .producer(stamp(epoch, sequence))
                .transactional(true);
            (
                records(builder),
                AppendOrigin::Client,
                version,
                from.map(offset),
            )
        }
        TestBatch::Plain(epoch, sequence) => (
            records(BatchBuilder::new().producer(stamp(epoch, sequence))),
            AppendOrigin::Client,
            V1,
            None,
        ),
        TestBatch::Marker(epoch, coordinator_epoch, version, is_commit) => {
            let marker = EndTxnMarker {
                is_commit,
                coordinator_epoch,
            };
            let batch = BatchBuilder::end_txn(stamp(epoch, -1), marker, arrival().now).unwrap();
            (
                batch.build().unwrap(),
                AppendOrigin::Coordinator,
                version,
                None,
            )
        }
    };
    let txn = TxnContext {
        version,
        verified_from,
    };
    append_as(log, epoch(1), bytes, origin, txn).map(|(prepared, _)| prepared)
}

/// Invariant C4: a fenced producer cannot append. The table also covers sequence numbers,
/// unverified transactions and stale coordinators.
#[test]
fn c4_a_leader_validates_transactional_batches_and_markers() {
    use TestBatch::{Data, Marker, Plain};
    let begun = Data(5, 0, V1, Some(0));
    // Each row lists batches to append in order, and the expected outcome of the last append. The
    // earlier appends must succeed.
    #[rustfmt::skip]
    let table: &[(&[TestBatch], &str)] = &[
        (&[begun], "appended"),
        (&[Data(5, 0, V1, None)], "not verified"),
        (&[Data(5, 3, V1, Some(0))], "appended"),
        (&[Data(5, 3, V2, Some(0))], "out of order"),
        (&[begun, Data(5, 1, V1, None)], "appended"),
        (&[begun, Data(5, 0, V1, None)], "duplicate"),
        (&[begun, Data(5, 2, V1, None)], "out of order"),
        (&[begun, Data(4, 1, V1, Some(1))], "old epoch"),
        (&[begun, Data(6, 0, V1, None)], "not verified"),
        (&[begun, Data(6, 1, V1, Some(1))], "out of order"),
        (&[begun, Plain(5, 1)], "outside of its transaction"),
        (&[Data(5, i32::MAX, V1, Some(0)), Data(5, 0, V1, None)], "appended"),
        // With transaction protocol version 1, a batch that begins a transaction must have been
        // verified after the latest marker.
        (&[Marker(5, 0, V1, false), Data(5, 0, V1, Some(0))], "not verified"),
        (&[Marker(5, 0, V1, false), Data(5, 0, V1, Some(1))], "appended"),
        (&[begun, Marker(5, 0, V1, false), Data(5, 1, V1, None)], "not verified"),
        (&[begun, Marker(5, 0, V1, false), Data(5, 0, V1, None)], "duplicate"),
        (&[begun, Marker(5, 0, V1, true), Plain(5, 1)], "appended"),
        // With transaction protocol version 2, a marker bumps the producer epoch, which fences late
        // batches of the ended transaction. So a batch of the next transaction is accepted even if
        // it was verified before that marker arrived.
        (&[begun, Marker(6, 0, V2, false), Data(5, 1, V2, Some(2))], "old epoch"),
        (&[begun, Marker(6, 0, V2, true), Data(6, 0, V2, Some(1))], "appended"),
        (&[begun, Marker(6, 0, V2, true), Data(6, 1, V2, Some(2))], "out of order"),
        (&[begun, Marker(4, 0, V1, true)], "old epoch"),
        (&[begun, Marker(5, 0, V2, true)], "old epoch"),
        (&[begun, Marker(6, 0, V2, true), Marker(6, 0, V2, true)], "appended"),
        (&[begun, Marker(6, 0, V2, true), Data(6, 0, V2, Some(2)), Marker(6, 0, V2, true)], "old epoch"),
        (&[Marker(5, 3, V1, true), Marker(5, 2, V1, true)], "old coordinator"),
        (&[Marker(5, 3, V1, true), Marker(5, 3, V1, true)], "appended"),
    ];
    for (steps, expected) in table {
        let (_disk, _bench, mut log) = open(&small_config());
        let (last, before) = steps.split_last().unwrap();
        for step in before {
            append_batch(&mut log, 1, *step, "k").unwrap();
        }
        let end = log.log_end();
        let found = match append_batch(&mut log, 1, *last, "k") {
            Ok(Prepared::Append { .. }) => "appended",
            Ok(Prepared::Duplicate { .. }) => "duplicate",
            Err(PrepareError::Producer(error)) => match error {
                ProducerError::InvalidEpoch { .. } => "old epoch",
                ProducerError::OutOfOrderSequence { .. } => "out of order",
                ProducerError::InvalidTxnState { .. } => "outside of its transaction",
                ProducerError::NotVerified { .. } => "not verified",
                ProducerError::CoordinatorFenced { .. } => "old coordinator",
            },
            Err(error) => panic!("{steps:?}: {error}"),
        };
        assert_eq!(found, *expected, "{steps:?}");
        assert_eq!(log.log_end() > end, found == "appended", "{steps:?}");
    }
}

/// A transactional batch is rejected if a marker may have ended its transaction after the
/// coordinator verified that transaction. A reopened log does not know where its markers are, so it
/// must assume that its last batch is one. It therefore rejects a batch that was verified when the
/// log ended at 0, and accepts one that was verified when the log ended at 1.
#[test]
fn a_transaction_verified_before_the_log_was_reopened_is_refused() {
    let (_disk, bench, mut log) = open(&small_config());
    append_batch(&mut log, 1, TestBatch::Marker(5, 0, V1, false), "k").unwrap();
    bench.close(log);
    let mut log = bench.create(key(0), &small_config()).unwrap();
    assert!(append_batch(&mut log, 1, TestBatch::Data(5, 0, V1, Some(0)), "k").is_err());
    assert!(append_batch(&mut log, 1, TestBatch::Data(5, 0, V1, Some(1)), "k").is_ok());
}

/// Invariant R7: the last stable offset passes a transaction only when the transaction's marker is
/// below the high watermark.
#[test]
fn r7_a_transaction_is_stable_once_the_high_watermark_passes_its_marker() {
    let (_disk, _bench, mut log) = open(&small_config());
    append_batch(&mut log, 3, TestBatch::Plain(0, 0), "k").unwrap();
    append_batch(&mut log, 1, TestBatch::Data(0, 0, V1, Some(1)), "k").unwrap();
    append_batch(&mut log, 2, TestBatch::Data(0, 0, V1, Some(2)), "k").unwrap();
    append_batch(&mut log, 1, TestBatch::Marker(0, 0, V1, true), "k").unwrap();
    append_batch(&mut log, 2, TestBatch::Marker(0, 0, V1, false), "k").unwrap();
    let stable = [0, 1, 2, 3, 4, 5].map(|high_watermark| {
        log.note_high_watermark(offset(high_watermark));
        log.view().last_stable_offset(offset(high_watermark)).get()
    });
    assert_eq!(stable, [0, 1, 1, 1, 2, 5]);
}

fn is_abort_marker(batch: &BatchView<'_>) -> Option<bool> {
    let records = batch.records(1 << 20).unwrap();
    let record = records.iter().next()?.unwrap();
    EndTxnMarker::decode(record.key, record.value).map(|marker| !marker.is_commit)
}

/// The offsets of the records that a `read_committed` consumer delivers, when it fetches
/// `bytes_max` bytes at a time.
fn offsets_seen_by_consumer(log: &PartitionLog, bytes_max: u64) -> Vec<Offset> {
    let view = log.view();
    let upper_bound = view.last_stable_offset(view.log_end());
    let mut at = view.log_start();
    let mut seen = Vec::new();
    while at < upper_bound {
        let range = view
            .read(
                at,
                ReadLimits {
                    upper_bound,
                    ..read_limits(bytes_max)
                },
            )
            .unwrap();
        let mut coming = view.aborted_in(at, &range).unwrap();
        let mut skipped = BTreeSet::new();
        assert!(!range.is_empty(), "nothing at {at}");
        for batch in Batches::new(&range.read_to_vec().unwrap()).map(Result::unwrap) {
            let header = batch.header();
            let producer = batch.header().producer_id().unwrap();
            let begun = coming.extract_if(.., |txn| txn.first_offset <= header.last_offset());
            skipped.extend(begun.map(|txn| txn.producer_id));
            if header.attributes().is_control() {
                if is_abort_marker(&batch) == Some(true) {
                    skipped.remove(&producer);
                }
            } else if header.record_count() > 0 && !skipped.contains(&producer) {
                seen.push(header.base_offset());
            }
            at = header.next_offset();
        }
    }
    seen
}

/// Computes the expected results by scanning the batches and markers, without the transaction
/// index. Returns the offsets of the committed records below the last stable offset, and the last
/// stable offset itself.
fn scan_for_committed_records(log: &PartitionLog) -> (Vec<Offset>, Offset) {
    let view = log.view();
    let mut open = BTreeMap::<_, Vec<_>>::new();
    let mut committed = Vec::new();
    let mut at = view.log_start();
    while at < view.log_end() {
        let bytes = view
            .read(at, read_limits(1 << 20))
            .unwrap()
            .read_to_vec()
            .unwrap();
        for batch in Batches::new(&bytes).map(Result::unwrap) {
            let header = batch.header();
            let producer = batch.header().producer_id().unwrap();
            if !header.attributes().is_control() {
                open.entry(producer)
                    .or_default()
                    .push((header.base_offset(), header.record_count() > 0));
            } else if let Some(is_abort) = is_abort_marker(&batch) {
                let ended = open.remove(&producer).into_iter().flatten();
                committed.extend(
                    ended
                        .filter(|(_, has_record)| *has_record && !is_abort)
                        .map(|(at, _)| at),
                );
            }
            at = header.next_offset();
        }
    }
    let stable = open.values().map(|all| all[0].0).min().unwrap_or(at);
    committed.retain(|at| *at < stable);
    committed.sort_unstable();
    (committed, stable)
}

fn append_random_batch_or_marker(log: &mut PartitionLog, rng: &mut Rng) {
    let id = rng.below(3) as i64;
    let known = log.producers().get(ProducerId::from_wire(id).unwrap());
    let sequence = known
        .and_then(ottla_storage::producer_state::ProducerEntry::last_sequence)
        .map_or(0, |last| last.get() + 1);
    let step = if rng.chance(60) {
        TestBatch::Data(0, sequence, V1, Some(u32::MAX))
    } else {
        TestBatch::Marker(0, 0, V1, rng.chance(50))
    };
    append_batch(log, id, step, &rng.below(30).to_string()).unwrap();
}

/// Runs random operations and crashes on a log, checking what `read_committed` consumers see.
/// Returns the number of successful compactions.
///
/// With `has_cheap_rolls`, a segment roll may skip writing its producer snapshot. Only logs without
/// compaction do that, so in this mode the test enables compaction only at the last restart.
fn check_committed_reads_under_random_operations(seed: u64, has_cheap_rolls: bool) -> usize {
    let mut rng = Rng::new(seed);
    let disk = SimDisk::new();
    let mut cleaned = 0;
    for life in 0..4 {
        let is_compacted = !has_cheap_rolls || life == 3;
        let config = if is_compacted {
            config()
        } else {
            short_retention_config()
        };
        let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
        bench.dir.allow_cheap_rolls(has_cheap_rolls);
        bench.dir.treat_files_as_large();
        bench.recover(&config);
        let mut log = bench.create(key(0), &config).unwrap();
        if has_cheap_rolls {
            // Add 15 producers to enlarge the producer snapshot, so that more of the segment rolls
            // skip writing it.
            for id in 10..25 {
                append_batch(&mut log, id, TestBatch::Marker(0, 0, V1, true), "k").unwrap();
            }
        }
        // The test never truncates below `committed`, because the cleaner assumes that the records
        // it has processed are permanent.
        let mut committed = log.log_end();
        for _ in 0..40 {
            log.note_high_watermark(log.log_end());
            let (expected, stable) = scan_for_committed_records(&log);
            let told = log.view().last_stable_offset(log.log_end());
            // If the first records of an open transaction were deleted, the last stable offset may
            // be the log start instead of `stable`.
            assert!(
                told == stable || told == log.log_start(),
                "seed {seed}: {told} for {stable}"
            );
            let expected: Vec<_> = expected.into_iter().filter(|at| *at < told).collect();
            assert_eq!(
                offsets_seen_by_consumer(&log, 100 + rng.below(600)),
                expected,
                "seed {seed}"
            );
            match rng.below(14) {
                0 => bench.settle(),
                1 => {
                    let to = log.log_end().saturating_sub(rng.below(12));
                    log.truncate_to(to.max(committed).max(log.log_start()), arrival().now)
                        .unwrap();
                    bench.dir.run_pending();
                    assert!(log.is_ready());
                }
                2 => {
                    log.advance_log_start(
                        log.log_start().saturating_add(rng.below(10)).min(committed),
                    );
                    log.apply_retention(arrival().now, log.log_end());
                }
                3 => {
                    bench.close(log);
                    // Delete some transaction indexes. Reopening the log must rebuild them
                    // (invariant S8).
                    let files = bench.files().into_iter();
                    for name in files.filter(|name| name.ends_with(".txnindex") && rng.chance(10)) {
                        bench.fs.remove(&file(&name)).unwrap();
                    }
                    log = bench.create(key(0), &config).unwrap();
                }
                4 if is_compacted => {
                    commit_and_flush(&mut log, &bench);
                    committed = log.log_end();
                    // A small offset map fills up early, so that the cleaning round stops in the
                    // middle of a segment.
                    let map_bytes = if rng.chance(50) { 256 } else { 1 << 16 };
                    let report = clean_with(
                        &mut log,
                        &bench,
                        &CleanTools {
                            map_bytes,
                            ..cleaner_tools()
                        },
                        |_, _, _| {},
                    );
                    cleaned += usize::from(report.is_ok());
                }
                5 => bench.dir.run_pending(),
                _ => (0..=rng.below(6))
                    .for_each(|_| append_random_batch_or_marker(&mut log, &mut rng)),
            }
        }
        if has_cheap_rolls {
            log.apply_retention(arrival().now, log.log_end());
            disk.crash_in(rng.below(40), rng.next_u64());
            bench.dir.run_pending();
            disk.call_off_crash();
        }
        disk.crash(rng.next_u64());
    }
    cleaned
}

/// Invariants R7 and S8: the index of aborted transactions agrees with the log's markers after
/// random sequences of rolls, truncations, deletions, compactions and crashes.
#[test]
fn r7_s8_consumers_see_the_committed_records_and_no_others() {
    let seeds = std::env::var("OTTLA_SEEDS")
        .ok()
        .and_then(|seeds| seeds.parse().ok());
    for has_cheap_rolls in [false, true] {
        let histories = (0..seeds.unwrap_or(100))
            .map(|seed| check_committed_reads_under_random_operations(seed, has_cheap_rolls));
        assert!(histories.sum::<usize>() > 0);
    }
}

/// Invariant S8: aborted transactions are still known after a restart.
///
/// Regression: the I/O job of a segment roll ran out of file descriptors. Before it was retried,
/// the next roll created the flag file `has-aborted-transactions`. The retried job then deleted
/// that file, so consumers received an aborted record.
#[test]
fn s8_aborted_transactions_survive_roll_jobs_that_finish_out_of_order() {
    let disk = SimDisk::new();
    let config = config();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
    let mut log = bench.create(key(0), &config).unwrap();
    let roll = |log: &mut PartitionLog, producer| {
        // Fifteen batches are slightly more than one segment holds, so the log rolls.
        for sequence in 0..15 {
            append_batch(log, producer, TestBatch::Plain(0, sequence), "k").unwrap();
        }
    };
    roll(&mut log, 1);
    disk.spend_descriptors(true);
    bench.dir.run_pending();
    disk.spend_descriptors(false);
    append_batch(&mut log, 2, TestBatch::Data(0, 0, V1, Some(u32::MAX)), "k").unwrap();
    append_batch(&mut log, 2, TestBatch::Marker(0, 0, V1, false), "k").unwrap();
    roll(&mut log, 3);
    bench.settle();
    let expected: Vec<_> = (0..15).chain(17..32).map(offset).collect();
    disk.kill();

    let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
    bench.recover(&config);
    let mut log = bench.create(key(0), &config).unwrap();
    log.note_high_watermark(log.log_end());
    assert_eq!(offsets_seen_by_consumer(&log, 1 << 20), expected);
}

/// Regression: a consumer had read every record, but a transaction marker followed its committed
/// offset. The marker counted as unread, so the consumer's lag in seconds grew forever.
#[test]
fn markers_and_aborted_batches_do_not_count_as_unread_records() {
    use TestBatch::{Data, Marker};
    let (_disk, _bench, mut log) = open(&small_config());
    for step in [
        Data(0, 0, V2, Some(0)),
        Marker(1, 0, V2, true),
        Data(1, 0, V2, Some(2)),
        Marker(2, 0, V2, false),
        Data(2, 0, V2, Some(4)),
        Marker(3, 0, V2, true),
    ] {
        append_batch(&mut log, 1, step, "k").unwrap();
    }
    let first = |from, to| {
        log.view()
            .first_record_in(offset(from)..offset(to))
            .unwrap()
    };
    assert_eq!(first(0, 6), Some(offset(0)));
    assert_eq!(first(1, 6), Some(offset(4)));
    assert_eq!((first(1, 4), first(5, 6)), (None, None));
}

/// Regression: each roll read the transaction index of every segment.
#[test]
fn a_roll_reads_no_transaction_index_of_an_older_segment() {
    let disk = SimDisk::new();
    let opens = OpenCountingFs::of(&disk, ".txnindex");
    let (bench, mut log) = start_with_log_on_fs(opens.clone(), true);
    append_batch(&mut log, 1, TestBatch::Data(0, 0, V1, Some(0)), "k").unwrap();
    append_batch(&mut log, 1, TestBatch::Marker(0, 0, V1, false), "k").unwrap();
    let [_, early, _, late] = [40, 5, 40, 5].map(|count| {
        append_segments(&bench, &mut log, count);
        opens.take()
    });
    assert_eq!(early, late);
    let files = bench.files();
    let count = |suffix: &str| files.iter().filter(|name| name.ends_with(suffix)).count();
    assert_eq!(count(".txnindex"), count(".log") - 1);
}

/// A log configuration with 1,000-byte segments and a `retention.bytes` of 1,500, so that about two
/// segments are kept.
fn short_retention_config() -> Arc<LogConfig> {
    let retention = RetentionConfig {
        bytes: Some(1500),
        ..RetentionConfig::default()
    };
    Arc::new(LogConfig {
        retention,
        ..LogConfig::clone(&small_config())
    })
}

/// Invariant R7: a `read_committed` consumer never receives an aborted record.
///
/// Regression: retention deleted the flag file `has-aborted-transactions` before the new log start
/// offset was durable. After a power failure, an expired aborted record was back in the log and
/// looked committed.
#[test]
fn r7_aborts_and_producer_state_survive_a_power_failure_during_retention() {
    const PRODUCER_COUNT: usize = 150;
    let config = short_retention_config();
    let started = |disk: &SimDisk| {
        let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
        bench.dir.allow_cheap_rolls(true);
        bench.recover(&config);
        let log = bench.create(key(0), &config).unwrap();
        (bench, log)
    };
    for seed in 0..120 {
        let disk = SimDisk::new();
        let (bench, mut log) = started(&disk);
        append_batch(&mut log, 0, TestBatch::Data(0, 0, V1, Some(0)), "k").unwrap();
        append_batch(&mut log, 0, TestBatch::Marker(0, 0, V1, false), "k").unwrap();
        for id in 1..PRODUCER_COUNT {
            append_batch(&mut log, id as i64, TestBatch::Plain(0, 0), "k").unwrap();
        }
        bench.settle();
        assert!(log.apply_retention(arrival().now, log.log_end()).segments > 7);
        disk.crash_in(seed % 30, seed);
        bench.dir.run_pending();
        disk.call_off_crash();
        disk.crash(seed);
        let first = file(&format!("{:020}.log", 0));
        let has_first_segment = Fs::open(&disk.mount(), &first, OpenMode::Read).is_ok();
        let (_bench, mut log) = started(&disk);
        log.note_high_watermark(log.log_end());
        assert!(
            !offsets_seen_by_consumer(&log, 1 << 20).contains(&offset(0)),
            "{seed}"
        );
        assert!(
            has_first_segment || log.producers().len() == PRODUCER_COUNT,
            "{seed}"
        );
    }
}
