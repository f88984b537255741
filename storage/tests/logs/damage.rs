//! Tests with damaged files. Readers must get the right batches or an error. A repair from an
//! intact replica must restore every record.
//!
//! These tests check the invariants S9, S10 and S11.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::batch::{BatchBuilder, BatchView, Batches, EndTxnMarker, ProducerStamp};
use ottla_storage::fs::{Fs, OpenMode, StdFs, write_all_at};
use ottla_storage::log::{LogConfig, PartitionLog};
use ottla_storage::log_dir::{Repair, Repaired};
use ottla_storage::producer_state::{AppendOrigin, TxnContext};
use ottla_storage::time::WallMillis;
use ottla_storage::{
    LogEvent, LogView, Offset, ProducerEpoch, ProducerId, ReadError, Sequence, verify,
};

use crate::compaction::support::{
    DATA, clean_with, cleaner_tools, commit_and_flush, config, file, keyed_batch, open,
};
use crate::support::*;

/// The first offset of each aborted transaction, and the offset of its abort marker.
type AbortedRanges = BTreeSet<(Offset, Offset)>;

const FIRST_SEGMENT_NAME: &str = "00000000000000000000.log";

fn producer_stamp(sequence: Option<i32>) -> ProducerStamp {
    let base_sequence = sequence.and_then(Sequence::from_wire);
    ProducerStamp {
        id: ProducerId::from_wire(7).unwrap(),
        epoch: ProducerEpoch::ZERO,
        base_sequence,
    }
}

/// Appends plain batches and transactions that span several segments and three leader epochs. The
/// transactions alternate between abort and commit. Most keys repeat, so that compaction has
/// records to remove.
fn append_plain_and_txn_batches(log: &mut PartitionLog) {
    for round in 0..7_u16 {
        let leader = epoch(1 + round / 3);
        let time = 1_000_000 + 10 * i64::from(round);
        let own = format!("key {round}");
        append(
            log,
            leader,
            keyed_batch(BatchBuilder::new(), &[(&own, Some("kept"))], time),
        )
        .unwrap();
        let data = BatchBuilder::new()
            .producer(producer_stamp(Some(round.into())))
            .transactional(true);
        append(
            log,
            leader,
            keyed_batch(data, &[("t", Some("x"))], time + 2),
        )
        .unwrap();
        let marker = EndTxnMarker {
            is_commit: round % 2 == 1,
            coordinator_epoch: 0,
        };
        let marker = BatchBuilder::end_txn(
            producer_stamp(None),
            marker,
            WallMillis::from_millis(time + 3),
        );
        append_as(
            log,
            leader,
            marker.unwrap().build().unwrap(),
            AppendOrigin::Coordinator,
            TxnContext::default(),
        )
        .unwrap();
        append(
            log,
            leader,
            keyed_batch(
                BatchBuilder::new(),
                &[("a", Some("1")), ("b", Some("2"))],
                time + 4,
            ),
        )
        .unwrap();
    }
    log.note_high_watermark(log.log_end());
}

/// The baseline for the damage tests: a disk with one intact log after a clean shutdown, and the
/// results of querying that log.
struct UndamagedLog {
    disk: SimDisk,
    config: Arc<LogConfig>,
    answers: LogReadAndLookupResults,
}

/// The results of reading a whole log, and of looking up its offsets by timestamp and by leader
/// epoch.
#[derive(Debug, PartialEq)]
struct LogReadAndLookupResults {
    bounds: Range<Offset>,
    batches: Vec<Vec<u8>>,
    aborted: AbortedRanges,
    by_time: Vec<Option<Offset>>,
    epoch_ends: Vec<Option<Offset>>,
}

fn batch_offset_range(batch: &[u8]) -> Range<Offset> {
    let header = *BatchView::parse(batch).unwrap().header();
    header.base_offset()..header.next_offset()
}

/// Reads from `offsets.start` to at least `offsets.end`. Returns the batches, and the aborted
/// transactions among them. Omits empty batches that have no producer id.
fn read_batches(
    view: &LogView,
    offsets: Range<Offset>,
) -> Result<(Vec<Vec<u8>>, AbortedRanges), ReadError> {
    let mut batches = Vec::new();
    let mut aborted = BTreeSet::new();
    let mut at = offsets.start;
    while at < offsets.end {
        let wants_copy = at.get() % 2 == 0;
        let range = view.verify(at, view.locate(at, read_limits(200))?, wants_copy)?;
        assert!(!range.is_empty(), "a reader is stuck at {at}");
        if let Some(copy) = range.in_memory(range.position()..range.position() + range.len()) {
            assert_eq!(copy, range.read_to_vec().unwrap());
        }
        aborted.extend(
            view.aborted_in(at, &range)?
                .iter()
                .map(|txn| (txn.first_offset, txn.last_offset)),
        );
        for batch in Batches::new(&range.read_to_vec().unwrap()) {
            let batch = batch.unwrap();
            let was = at;
            at = batch.header().next_offset();
            assert!(at > was);
            if batch.header().record_count() > 0 || batch.header().producer_id().is_some() {
                batches.push(batch.bytes().to_vec());
            }
        }
    }
    Ok((batches, aborted))
}

fn query_whole_log(view: &LogView) -> Result<LogReadAndLookupResults, ReadError> {
    let bounds = view.log_start()..view.log_end();
    let by_time = (1_000_000..1_000_070).step_by(3).map(|time| {
        Ok(view
            .offset_for_timestamp(WallMillis::from_millis(time), usize::MAX)?
            .map(|hit| hit.offset))
    });
    let by_time = by_time.collect::<Result<_, _>>()?;
    let (batches, aborted) = read_batches(view, bounds.clone())?;
    let epoch_ends = (1..=3)
        .map(|raw| view.end_offset_for(epoch(raw)).map(|end| end.end))
        .collect();
    Ok(LogReadAndLookupResults {
        bounds,
        batches,
        aborted,
        by_time,
        epoch_ends,
    })
}

fn repair_log(bench: &Bench, log: PartitionLog, repair: Repair) -> Repaired {
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    bench.dir.repair(
        log,
        repair,
        Box::new(move |repaired| sender.send(repaired).unwrap()),
    );
    bench.dir.run_pending();
    receiver.recv().unwrap()
}

fn repair_successfully(bench: &Bench, log: PartitionLog, what: Repair) -> PartitionLog {
    let Repaired { log, is_done } = repair_log(bench, log, what);
    assert!(is_done);
    log.unwrap()
}

impl UndamagedLog {
    fn new(is_compacted: bool) -> Self {
        let config = if is_compacted {
            config()
        } else {
            small_config()
        };
        let (disk, bench, mut log) = open(&config);
        append_plain_and_txn_batches(&mut log);
        commit_and_flush(&mut log, &bench);
        if is_compacted {
            clean_with(&mut log, &bench, &cleaner_tools(), |_, _, _| {}).unwrap();
        }
        let answers = query_whole_log(&log.view()).unwrap();
        bench.close(log);
        bench.dir.stop(7).unwrap();
        disk.kill();
        Self {
            disk,
            config,
            answers,
        }
    }

    /// The paths of the files in the log's directory and in the data directory, except the
    /// `meta.properties` files.
    fn file_paths(&self) -> Vec<PathBuf> {
        let fs = self.disk.mount();
        let of = |dir: PathBuf| {
            Fs::list(&fs, &dir)
                .unwrap()
                .into_iter()
                .filter(|entry| !entry.is_dir)
                .map(move |entry| dir.join(entry.name))
        };
        let all = of(file("")).chain(of(DATA.into()));
        all.filter(|path| !path.to_string_lossy().contains("meta.properties"))
            .collect()
    }

    /// Returns a copy of the disk on which the file at `path` contains `bytes`. If `bytes` is
    /// `None`, the file is removed.
    fn disk_with_replaced_file(&self, path: &Path, bytes: Option<Vec<u8>>) -> SimDisk {
        let disk = self.disk.fork();
        if let Some(bytes) = bytes {
            disk.plant(path, bytes);
        } else {
            Fs::remove(&disk.mount(), path).unwrap();
            disk.mount().sync_dir(path.parent().unwrap()).unwrap();
        }
        disk
    }

    fn recover_and_open(&self, disk: &SimDisk) -> (Bench, PartitionLog) {
        let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
        bench.recover(&self.config);
        let log = bench.create(key(0), &self.config).unwrap();
        (bench, log)
    }

    /// Opens the log on `disk`, then alternates between reading it and running `Repair::Salvage`
    /// until the reads find no more damage. That repair keeps the intact batches and marks the
    /// other offsets as lost. `what` names the test case in assertion messages.
    fn open_and_drop_damaged_batches(&self, disk: &SimDisk, what: &str) -> (Bench, PartitionLog) {
        let (bench, mut log) = self.recover_and_open(disk);
        for _ in 0..4 {
            let view = log.view();
            if let Ok(found) = query_whole_log(&view) {
                assert_eq!(found, self.answers, "{what}");
            }
            for batch in &self.answers.batches {
                if let Ok((found, _)) = read_batches(&view, batch_offset_range(batch)) {
                    assert_eq!(found.first(), Some(batch), "{what}");
                }
            }
            if !view.is_suspect() {
                log.rebuild_indexes();
                bench.dir.run_pending();
                return (bench, log);
            }
            bench.dir.run_pending();
            assert!(
                bench.events.of(key(0)).contains(&LogEvent::Damaged),
                "{what}"
            );
            log = repair_successfully(&bench, log, Repair::Salvage);
        }
        panic!("{what}: the salvage does not end");
    }

    fn build_patch_for_offsets(&self, offsets: Range<Offset>) -> Repair {
        let within = self
            .answers
            .batches
            .iter()
            .filter(|batch| offsets.contains(&batch_offset_range(batch).start));
        Repair::Patch {
            records: within.flatten().copied().collect(),
            offsets,
        }
    }

    /// Opens the damaged log on `disk`, restores its lost batches from the undamaged log, and
    /// asserts that both logs then give the same query results. Returns the number of batches that
    /// had been lost.
    fn repair_copy_and_assert_it_matches(&self, disk: &SimDisk, what: &str) -> usize {
        let (bench, mut log) = self.open_and_drop_damaged_batches(disk, what);
        let view = log.view();
        let holes: Vec<_> = view.holes().collect();
        let mut lost_count = 0;
        for batch in &self.answers.batches {
            let is_lost = holes
                .iter()
                .any(|hole| hole.contains(&batch_offset_range(batch).start));
            let found = view.read(batch_offset_range(batch).start, read_limits(1));
            assert_eq!(
                is_lost,
                matches!(found, Err(ReadError::Lost { .. })),
                "{what}: {found:?}"
            );
            lost_count += usize::from(is_lost);
        }
        for hole in holes {
            log = repair_successfully(&bench, log, self.build_patch_for_offsets(hole));
        }
        log.note_high_watermark(log.log_end());
        assert_eq!(
            query_whole_log(&log.view()).unwrap(),
            self.answers,
            "{what}"
        );
        assert_eq!(
            log.view().last_stable_offset(log.log_end()),
            log.log_end(),
            "{what}"
        );
        assert!(
            !log.view().is_suspect() && bench.dir.failure().is_none(),
            "{what}"
        );
        append_values(&mut log, epoch(4), &["after"]);
        lost_count
    }
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

/// Invariant S9: a read never returns damaged bytes. A flipped bit loses at most one batch, and
/// only if the bit is in a `.log` file.
#[test]
fn s9_a_flipped_bit_in_any_file_loses_at_most_one_batch() {
    for is_compacted in [false, true] {
        let original = UndamagedLog::new(is_compacted);
        for path in original.file_paths() {
            let whole = original.disk.read(&path).unwrap();
            for at in 0..whole.len() {
                let mut bytes = whole.clone();
                bytes[at] ^= 1 << (at % 7);
                let what = format!("byte {at} of {}, compacted: {is_compacted}", path.display());
                let lost_count = original.repair_copy_and_assert_it_matches(
                    &original.disk_with_replaced_file(&path, Some(bytes)),
                    &what,
                );
                assert!(
                    lost_count <= usize::from(is_segment(&path)),
                    "{what}: {lost_count} batches are lost"
                );
            }
        }
    }
}

/// Invariant S9: a corrupt base offset or leader epoch is detected, although the batch's CRC
/// includes neither field. Two cases are hard:
/// - In a compacted log, a wrong base offset can fall into an offset gap and look valid.
/// - A missing index is rebuilt from the damaged segment, so it cannot reveal the error.
#[test]
fn s9_a_flipped_bit_in_a_base_offset_or_epoch_is_detected() {
    for (is_compacted, has_index) in [(false, true), (true, true), (false, false)] {
        let original = UndamagedLog::new(is_compacted);
        for path in original
            .file_paths()
            .into_iter()
            .filter(|path| is_segment(path))
        {
            let whole = original.disk.read(&path).unwrap();
            let mut position = 0;
            for batch in Batches::new(&whole) {
                for (field, bit) in [7, 15]
                    .into_iter()
                    .flat_map(|field| (0..6).map(move |bit| (field, bit)))
                {
                    let mut bytes = whole.clone();
                    bytes[position + field] ^= 1 << bit;
                    let what = format!(
                        "bit {bit} of byte {field} at {position} of {}, compacted: {is_compacted}, indexed: {has_index}",
                        path.display()
                    );
                    let disk = original.disk_with_replaced_file(&path, Some(bytes));
                    if !has_index {
                        disk.lose(&path.with_extension("index"));
                    }
                    assert!(
                        original.repair_copy_and_assert_it_matches(&disk, &what) <= 1,
                        "{what}"
                    );
                }
                position += batch.unwrap().bytes().len();
            }
        }
    }
}

/// Invariant S9: a batch is never served at a wrong offset. Regression: disk damage zeroed a
/// batch's base offset but not the rest of the batch. The CRC does not include the base offset, so
/// the batch seemed to be intact and at offset 0.
#[test]
fn s9_a_batch_with_a_zeroed_base_offset_is_not_served_at_offset_zero() {
    for is_compacted in [false, true] {
        let original = UndamagedLog::new(is_compacted);
        let whole = original.disk.read(&file(FIRST_SEGMENT_NAME)).unwrap();
        let mut position = 0;
        for batch in Batches::new(&whole) {
            let mut bytes = whole.clone();
            bytes[..position + 8].fill(0);
            let what = format!("zeros up to the batch at {position}");
            original.repair_copy_and_assert_it_matches(
                &original.disk_with_replaced_file(&file(FIRST_SEGMENT_NAME), Some(bytes)),
                &what,
            );
            position += batch.unwrap().bytes().len();
        }
    }
}

/// Invariant S10: records that are missing from a damaged segment file are reported as lost, and
/// can be restored from another copy.
#[test]
fn s10_a_truncated_zeroed_or_missing_file_can_be_repaired() {
    for is_compacted in [false, true] {
        let original = UndamagedLog::new(is_compacted);
        for path in original.file_paths() {
            let whole = original.disk.read(&path).unwrap();
            let mut contents = vec![None];
            for at in (0..whole.len()).step_by(17) {
                let mut zeroed = whole.clone();
                zeroed[at..whole.len().min(at + 128)].fill(0);
                contents.extend([Some(whole[..at].to_vec()), Some(zeroed)]);
            }
            for (number, bytes) in contents.into_iter().enumerate() {
                let what = format!(
                    "variant {number} of {}, compacted: {is_compacted}",
                    path.display()
                );
                let lost_count = original.repair_copy_and_assert_it_matches(
                    &original.disk_with_replaced_file(&path, bytes),
                    &what,
                );
                assert!(is_segment(&path) || lost_count == 0, "{what}");
            }
        }
    }
}

/// Invariant S8: the `.txnindex` files and the `has-aborted-transactions` file can be rebuilt from
/// the segments.
#[test]
fn s8_aborted_transactions_are_recovered_without_their_index_files() {
    let original = UndamagedLog::new(false);
    assert_eq!(original.answers.aborted.len(), 4);
    let disk = original.disk.fork();
    for path in original.file_paths() {
        if ["txnindex", "has-aborted-transactions"]
            .iter()
            .any(|end| path.to_string_lossy().ends_with(end))
        {
            Fs::remove(&disk.mount(), &path).unwrap();
        }
    }
    assert_eq!(
        original.repair_copy_and_assert_it_matches(&disk, "without transaction indexes"),
        0
    );
}

/// Invariant S10: if a log's directory has disappeared, all its offsets are reported as lost. The
/// log does not silently restart as empty.
#[test]
fn s10_all_offsets_of_a_log_are_reported_as_lost_if_its_directory_is_missing() {
    let original = UndamagedLog::new(false);
    let (bench, log) = original.recover_and_open(
        &original.disk_with_replaced_file(&Path::new(DATA).join("orders-0"), None),
    );
    assert_eq!(
        log.view().holes().collect::<Vec<_>>(),
        std::slice::from_ref(&original.answers.bounds)
    );
    assert_eq!(bench.dir.clean_broker_epoch(), None);
    let log = repair_successfully(
        &bench,
        log,
        original.build_patch_for_offsets(original.answers.bounds.clone()),
    );
    assert_eq!(query_whole_log(&log.view()).unwrap(), original.answers);
}

/// Invariant S11: damage to the file `partition-journal`, which stores each log's start and end
/// offsets, does not change the log's records.
#[test]
fn s11_a_damaged_journal_does_not_change_the_records_of_a_log() {
    let config = small_config();
    let (disk, bench, mut log) = open(&config);
    append_many(&mut log, 60);
    log.advance_log_start(offset(30));
    assert!(log.apply_retention(arrival().now, log.log_end()).segments > 0);
    let expected = contents(&log);
    bench.close(log);
    bench.dir.stop(7).unwrap();
    disk.kill();
    let path = Path::new(DATA).join("partition-journal");
    let whole = disk.read(&path).unwrap();
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 4;
        for bytes in [flipped, whole[..at].to_vec()] {
            let disk = disk.fork();
            disk.plant(&path, bytes);
            let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
            assert_eq!(bench.dir.clean_broker_epoch(), None, "byte {at}");
            bench.recover(&config);
            assert_eq!(
                contents(&bench.create(key(0), &config).unwrap()),
                expected,
                "byte {at}"
            );
        }
    }
}

/// Invariant S11: damage to the file `partition-journal`, which lists the logs, loses no records.
///
/// Regression: a topic was recreated, but the damaged file still listed the old topic id. The new
/// topic's log was treated as empty.
#[test]
fn s11_the_log_of_a_recreated_topic_is_found_without_its_journal_entry() {
    let original = UndamagedLog::new(false);
    let path = Path::new(DATA).join("partition-journal");
    let mut journal = original.disk.read(&path).unwrap();
    journal.extend([1; 9]);
    let disk = original.disk_with_replaced_file(&path, Some(journal));
    disk.lose(&Path::new(DATA).join(".kafka_cleanshutdown"));
    let mut recreated = key(0);
    recreated.log = ottla_storage::LogId::new(uuid::Uuid::from_bytes([0x77; 16]));
    let metadata = ottla_storage::partition_metadata::encode(recreated.log);
    disk.plant(&file("partition.metadata"), metadata.into_bytes());
    let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
    bench.recover(&original.config);
    assert_eq!(
        bench.dir.log(recreated).unwrap().log_end,
        original.answers.bounds.end
    );
}

/// Invariant S11: a log keeps its records even if `partition-journal`, the file that stores the
/// log's offsets, loses its last entries. Recovery must cope without knowing of that loss, because
/// after a crash a shortened journal looks like an unfinished write.
#[test]
fn s11_a_journal_truncated_after_retention_loses_no_records() {
    let config = small_config();
    let (disk, bench, mut log) = open(&config);
    append_many(&mut log, 60);
    bench.settle();
    log.advance_log_start(offset(30));
    log.apply_retention(arrival().now, log.log_end());
    bench.dir.run_pending();
    let expected = contents(&log);
    disk.kill();
    let path = Path::new(DATA).join("partition-journal");
    let whole = disk.read(&path).unwrap();
    for len in (16..whole.len()).step_by(30) {
        let disk = disk.fork();
        disk.plant(&path, whole[..len].to_vec());
        let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
        bench.recover(&config);
        assert!(
            contents(&bench.create(key(0), &config).unwrap()).ends_with(&expected),
            "{len} bytes"
        );
    }
}

/// Invariant S8: lookups give correct results despite a truncated time index, and the index can be
/// rebuilt from the segment.
#[test]
fn s8_a_damaged_index_is_rebuilt_while_the_log_stays_open() {
    let original = UndamagedLog::new(false);
    let path = file("00000000000000000000.timeindex");
    let whole = original.disk.read(&path).unwrap();
    let disk = original.disk_with_replaced_file(&path, Some(whole[..12].to_vec()));
    let (bench, log) = original.recover_and_open(&disk);
    assert_eq!(query_whole_log(&log.view()).unwrap(), original.answers);
    log.rebuild_indexes();
    bench.dir.run_pending();
    assert!(!log.view().is_suspect());
    assert_eq!(disk.read(&path), Some(whole));
}

/// Invariant S8: an index file is checked only once, so a reader can meet an entry that was damaged
/// later. Regression: the read failed, and the intact segment was marked for repair.
#[test]
fn s8_a_wrong_offset_in_an_index_that_was_already_checked_fails_no_read() {
    let original = UndamagedLog::new(false);
    let path = file("00000000000000000000.index");
    let whole = original.disk.read(&path).unwrap();
    assert!(whole.len() >= 16, "the index has too few entries");
    // An entry has four bytes for the offset, and four for the position.
    for at in (3..whole.len()).step_by(8) {
        for wrong in [whole[at] - 1, whole[at] + 1] {
            let (bench, log) = original.recover_and_open(&original.disk.fork());
            let view = log.view();
            assert_eq!(query_whole_log(&view).unwrap(), original.answers);
            let index = bench.fs.open(&path, OpenMode::Existing).unwrap();
            write_all_at(&*index, &[wrong], at as u64).unwrap();
            for batch in &original.answers.batches {
                view.distrust();
                let (found, _) = read_batches(&view, batch_offset_range(batch)).unwrap();
                assert_eq!(found.first(), Some(batch), "byte {at} is {wrong}");
            }
            assert!(!view.is_suspect(), "byte {at} is {wrong}");
        }
    }
}

#[test]
fn removing_an_open_logs_directory_does_not_fail_the_data_directory() {
    let root = tempfile::tempdir().unwrap();
    let bench = start(Arc::new(StdFs), root.path()).unwrap();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    append_many(&mut log, 5);
    StdFs.remove(&root.path().join("orders-0")).unwrap();
    bench.settle();
    assert!(log.view().is_suspect());
    let log = repair_successfully(&bench, log, Repair::Salvage);
    assert_eq!(log.view().holes().next(), Some(offset(0)..offset(5)));
    assert!(bench.dir.failure().is_none());
}

/// The batch at offset 3 has two records, so the log start of 4 lies inside it.
#[test]
fn a_missing_segment_is_restored_when_the_log_starts_inside_a_batch() {
    let original = UndamagedLog::new(false);
    let disk = original.disk.fork();
    let (bench, mut log) = original.recover_and_open(&disk);
    log.advance_log_start(offset(4));
    let expected = query_whole_log(&log.view()).unwrap();
    bench.close(log);
    Fs::remove(&disk.mount(), &file(FIRST_SEGMENT_NAME)).unwrap();
    let log = bench.create(key(0), &original.config).unwrap();
    let offsets = log.view().holes().next().unwrap();
    let Repair::Patch { records, .. } = original.build_patch_for_offsets(offset(3)..offsets.end)
    else {
        unreachable!()
    };
    let log = repair_successfully(&bench, log, Repair::Patch { offsets, records });
    assert_eq!(query_whole_log(&log.view()).unwrap(), expected);
}

/// Regression: both files that store a log's topic id, `partition-journal` and
/// `partition.metadata`, had lost it. The broker could not identify the log's directory, so the
/// replica stayed offline forever.
#[test]
fn a_log_whose_topic_id_was_lost_is_renamed_and_replaced_by_an_empty_log() {
    let original = UndamagedLog::new(false);
    let disk = original.disk_with_replaced_file(&Path::new(DATA).join("partition-journal"), None);
    disk.plant(&file("partition.metadata"), b"damaged".to_vec());
    let (_bench, log) = original.recover_and_open(&disk);
    assert_eq!(log.log_end(), offset(0));
    let names = disk.mount().list(Path::new(DATA)).unwrap();
    assert!(names.iter().any(|name| name.ends_with("-stray")));
}

/// Invariant S11: losing the partition journal must not hide a loss of records. Regression: a power
/// failure destroyed the journal and the log's first segment. The replica then reported that
/// segment's records as deleted instead of lost.
#[test]
fn s11_a_missing_first_segment_is_reported_as_lost_even_without_the_journal() {
    let original = UndamagedLog::new(false);
    for is_journal_missing in [false, true] {
        let disk = original.disk_with_replaced_file(&file(FIRST_SEGMENT_NAME), None);
        let path = Path::new(DATA).join("partition-journal");
        if is_journal_missing {
            disk.lose(&path);
        } else {
            disk.plant(&path, vec![0xff; disk.read(&path).unwrap().len()]);
        }
        disk.lose(&Path::new(DATA).join(".kafka_cleanshutdown"));
        let (_bench, log) = original.recover_and_open(&disk);
        let view = log.view();
        assert_eq!(view.log_start()..view.log_end(), original.answers.bounds);
        assert_eq!(view.holes().next().unwrap().start, offset(0));
    }
}

fn disk_with_flipped_bit(original: &UndamagedLog, at: usize) -> SimDisk {
    let mut bytes = original.disk.read(&file(FIRST_SEGMENT_NAME)).unwrap();
    bytes[at] ^= 1;
    original.disk_with_replaced_file(&file(FIRST_SEGMENT_NAME), Some(bytes))
}

#[test]
fn a_crash_at_any_step_of_a_repair_loses_no_intact_batch() {
    let original = UndamagedLog::new(false);
    for is_patch in [false, true] {
        for changes in 0.. {
            let disk = disk_with_flipped_bit(&original, 300);
            let (bench, log) = if is_patch {
                original.open_and_drop_damaged_batches(&disk, "before the crash")
            } else {
                original.recover_and_open(&disk)
            };
            assert!(query_whole_log(&log.view()).is_err());
            let what = log.view().holes().next().map_or(Repair::Salvage, |hole| {
                original.build_patch_for_offsets(hole)
            });
            disk.crash_in(changes, changes);
            let is_over = repair_log(&bench, log, what).is_done && bench.dir.failure().is_none();
            disk.crash(changes);
            drop(bench);
            let lost_count = original.repair_copy_and_assert_it_matches(
                &disk,
                &format!("{changes} changes, patch: {is_patch}"),
            );
            assert!(lost_count <= 1);
            if is_over {
                assert_eq!(lost_count, usize::from(!is_patch));
                break;
            }
        }
    }
}

#[test]
fn lost_records_are_restored_in_any_order_but_only_from_valid_batches() {
    let original = UndamagedLog::new(false);
    let (bench, mut log) = original.open_and_drop_damaged_batches(
        &original.disk_with_replaced_file(&file(FIRST_SEGMENT_NAME), None),
        "without the first segment",
    );
    let hole = log.view().holes().next().unwrap();
    let Repair::Patch { records, .. } = original.build_patch_for_offsets(offset(0)..offset(2))
    else {
        unreachable!()
    };
    let mut damaged = records.to_vec();
    damaged[70] ^= 1;
    for (offsets, records) in [
        (offset(0)..offset(1), records.clone()),
        (offset(1)..offset(2), records),
        (offset(0)..offset(2), damaged.into()),
    ] {
        let refused = repair_log(&bench, log, Repair::Patch { offsets, records });
        assert!(!refused.is_done);
        log = refused.log.unwrap();
    }
    for offsets in [
        offset(5)..offset(7),
        offset(7)..hole.end,
        offset(0)..offset(2),
        offset(2)..offset(5),
    ] {
        log = repair_successfully(&bench, log, original.build_patch_for_offsets(offsets));
    }
    while let Some(hole) = {
        let view = log.view();
        view.holes().next()
    } {
        log = repair_successfully(&bench, log, original.build_patch_for_offsets(hole));
    }
    assert_eq!(query_whole_log(&log.view()).unwrap(), original.answers);
}

/// Regression: the rest of the hole took the epoch of the patch. A leader then told the followers
/// that had the later epochs to truncate them.
#[test]
fn a_hole_without_epochs_has_none_until_it_is_filled() {
    let original = UndamagedLog::new(false);
    let disk = original.disk.fork();
    for path in original.file_paths() {
        if path.starts_with(file("")) {
            Fs::remove(&disk.mount(), &path).unwrap();
        }
    }
    disk.mount().sync_dir(&file("")).unwrap();
    let (bench, mut log) = original.open_and_drop_damaged_batches(&disk, "without any file");
    let end = original.answers.bounds.end;
    assert_eq!(log.view().start_of_lost_epochs(end), Some(offset(0)));
    for rest in [offset(2), offset(5)] {
        let start = log.view().holes().next().unwrap().start;
        log = repair_successfully(&bench, log, original.build_patch_for_offsets(start..rest));
        assert_eq!(log.view().start_of_lost_epochs(end), Some(rest));
        assert_eq!(log.view().start_of_lost_epochs(rest), None);
    }
    let log = repair_successfully(
        &bench,
        log,
        original.build_patch_for_offsets(offset(5)..end),
    );
    assert_eq!(log.view().start_of_lost_epochs(end), None);
    assert_eq!(query_whole_log(&log.view()).unwrap(), original.answers);
}

/// Regression: without the checkpoint, a hole took the epoch of the batch before it, although a
/// later epoch had begun among the lost records.
#[test]
fn a_salvage_without_the_checkpoint_guesses_no_epoch() {
    let original = UndamagedLog::new(false);
    let disk = original.disk_with_replaced_file(&file("leader-epoch-checkpoint"), None);
    let first_batch = original.answers.batches[0].clone();
    disk.plant(&file(FIRST_SEGMENT_NAME), first_batch);
    let (bench, log) = original.open_and_drop_damaged_batches(&disk, "a shortened segment");
    let hole = log.view().holes().next().unwrap();
    assert_eq!(log.view().start_of_lost_epochs(hole.end), Some(offset(1)));
    let log = repair_successfully(&bench, log, original.build_patch_for_offsets(hole));
    assert_eq!(query_whole_log(&log.view()).unwrap(), original.answers);
}

/// Regression: a range of lost offsets (a hole) was split at the log start offset. The batch that
/// spans the log start offset fitted in neither part, so the repair always rejected that batch.
#[test]
fn a_zeroed_batch_that_spans_the_log_start_is_restored() {
    let mut original = UndamagedLog::new(false);
    let patch = original.build_patch_for_offsets(offset(3)..offset(5));
    let (bench, mut log) = original.recover_and_open(&original.disk);
    assert!(log.advance_log_start(offset(4)));
    commit_and_flush(&mut log, &bench);
    bench.close(log);
    bench.dir.stop(8).unwrap();
    original.disk.kill();
    let mut zeroed = original.disk.read(&file(FIRST_SEGMENT_NAME)).unwrap();
    zeroed.fill(0);
    let (bench, log) = original.recover_and_open(
        &original.disk_with_replaced_file(&file(FIRST_SEGMENT_NAME), Some(zeroed)),
    );
    assert!(log.view().read(offset(4), read_limits(1)).is_err());
    let log = repair_successfully(&bench, log, Repair::Salvage);
    let Repair::Patch { records, .. } = patch else {
        unreachable!()
    };
    let offsets = offset(4)..offset(5);
    let log = repair_successfully(&bench, log, Repair::Patch { offsets, records });
    let (found, _) = read_batches(&log.view(), offset(4)..offset(5)).unwrap();
    assert_eq!(found[0], original.answers.batches.remove(3));
}

/// Regression: the patch also covered the deleted offsets, so the replica lacked their records
/// without knowing it.
#[test]
fn deleted_records_before_a_patch_are_copied_again_when_the_log_start_moves_back() {
    let original = UndamagedLog::new(false);
    let disk = original.disk.fork();
    let (bench, mut log) = original.recover_and_open(&disk);
    assert!(log.advance_log_start(offset(1)));
    let retained = query_whole_log(&log.view()).unwrap();
    corrupt_byte(&disk.mount(), &file(FIRST_SEGMENT_NAME), 30);
    let second_batch = original.answers.batches[0].len() as u64;
    corrupt_byte(&disk.mount(), &file(FIRST_SEGMENT_NAME), second_batch + 30);
    log.view().distrust();
    assert!(log.view().read(offset(1), read_limits(1)).is_err());
    let log = repair_successfully(&bench, log, Repair::Salvage);
    let patch = original.build_patch_for_offsets(offset(1)..offset(2));
    let log = repair_successfully(&bench, log, patch);
    assert_eq!(log.view().holes().next(), None);
    assert_eq!(query_whole_log(&log.view()).unwrap(), retained);

    let log = repair_successfully(&bench, log, Repair::StartEarlier(offset(0)));
    assert_eq!(log.view().holes().next(), Some(offset(0)..offset(1)));
    let patch = original.build_patch_for_offsets(offset(0)..offset(1));
    let log = repair_successfully(&bench, log, patch);
    assert_eq!(query_whole_log(&log.view()).unwrap(), original.answers);
}

/// The test damages the batch at offset 2, which is the abort marker for the transactional record
/// at offset 1.
#[test]
fn a_transaction_stays_aborted_after_a_repair_skips_its_lost_marker() {
    let original = UndamagedLog::new(false);
    let marker_at = original.answers.batches[..2].concat().len() + 65;
    for has_index in [true, false] {
        let disk = disk_with_flipped_bit(&original, marker_at);
        if !has_index {
            Fs::remove(&disk.mount(), &file("00000000000000000000.txnindex")).unwrap();
        }
        let (bench, mut log) = original.open_and_drop_damaged_batches(&disk, "a lost marker");
        log.note_high_watermark(log.log_end());
        let stable_end = if has_index { log.log_end() } else { offset(1) };
        assert_eq!(log.view().last_stable_offset(log.log_end()), stable_end);
        let log = repair_successfully(&bench, log, Repair::Skip);
        let found = query_whole_log(&log.view()).unwrap();
        assert_eq!(found.aborted, original.answers.aborted);
        assert!(
            BatchView::parse(&found.batches[2])
                .unwrap()
                .header()
                .attributes()
                .is_control()
        );
        assert_eq!(log.view().last_stable_offset(log.log_end()), log.log_end());
    }
}

#[test]
fn copies_of_damaged_or_truncated_records_are_kept_temporarily() {
    let original = UndamagedLog::new(false);
    let (bench, log) = original
        .open_and_drop_damaged_batches(&disk_with_flipped_bit(&original, 300), "a flipped bit");
    let aside_count = || {
        bench
            .files()
            .iter()
            .filter(|name| name.ends_with(".aside"))
            .count()
    };
    let pass = |hours| {
        bench.dir.run_pending();
        bench.clock.advance(Duration::from_hours(hours));
        bench.dir.run_pending();
    };
    pass(30);
    assert_eq!(aside_count(), 1, "it stays while records are missing");
    let hole = log.view().holes().next().unwrap();
    let mut log = repair_successfully(&bench, log, original.build_patch_for_offsets(hole));
    pass(0);
    assert_eq!(aside_count(), 0);
    log.truncate_and_set_aside(offset(10), ottla_storage::Clock::wall(&*bench.clock))
        .unwrap();
    pass(23);
    let kept = bench
        .files()
        .into_iter()
        .filter(|name| name.ends_with(".aside"));
    let kept: Vec<u8> = kept
        .flat_map(|name| ottla_storage::fs::read_all(&*bench.fs, &file(&name), 1 << 20).unwrap())
        .collect();
    assert_eq!(kept, original.answers.batches[8..].concat());
    pass(2);
    assert_eq!(aside_count(), 0);
}

fn corrupt_byte(fs: &dyn Fs, path: &Path, position: u64) {
    let file = fs.open(path, OpenMode::Existing).unwrap();
    write_all_at(&*file, b"!", position).unwrap();
    file.sync().unwrap();
}

/// Invariant S9: a read verifies CRCs unless this process wrote or verified the same bytes within
/// the last 10 seconds.
#[test]
fn s9_reads_skip_the_crc_check_only_for_recently_written_or_verified_bytes() {
    let (_disk, bench, mut log) = open(&small_config());
    append_many(&mut log, 3);
    let is_checked = |log: &PartitionLog| {
        log.view()
            .locate(offset(0), read_limits(1000))
            .unwrap()
            .is_checked()
    };
    assert!(is_checked(&log));
    bench.clock.advance(Duration::from_secs(10));
    assert!(!is_checked(&log));
    contents(&log);
    assert!(is_checked(&log));
    corrupt_byte(&*bench.fs, &file(FIRST_SEGMENT_NAME), 70);
    log.view().distrust();
    assert!(log.view().read(offset(0), read_limits(1000)).is_err() && log.view().is_suspect());
}

/// The first batch is damaged after its verification, so a read that verified it again would fail.
#[test]
fn a_sequential_reader_verifies_each_batch_once_even_without_index_entries() {
    let (_disk, bench, mut log) = open(&Arc::default());
    append_many(&mut log, 3);
    bench.clock.advance(Duration::from_secs(10));
    let view = log.view();
    let first = view.read(offset(0), read_limits(1)).unwrap();
    corrupt_byte(&*bench.fs, &file(FIRST_SEGMENT_NAME), 65);
    let next = view.offset_after(&first).unwrap().unwrap();
    assert!(!view.read(next, read_limits(1)).unwrap().is_empty());
}

#[test]
fn a_scrub_and_an_offline_check_find_damage_in_batches_that_were_never_read() {
    let root = tempfile::tempdir().unwrap();
    let fs: Arc<dyn Fs> = Arc::new(StdFs);
    let config = small_config();
    let bench = start(fs.clone(), root.path()).unwrap();
    let mut log = bench.create(key(0), &config).unwrap();
    append_many(&mut log, 30);
    let size = log.view().size_bytes();
    bench.close(log);
    let scrub = |step: &dyn Fn(Offset) -> Option<ottla_storage::Scrubbed>| {
        let mut next = Some(Offset::ZERO);
        let mut bytes = 0;
        let mut damaged_count = 0;
        while let Some(from) = next {
            let scrubbed = step(from)?;
            (next, bytes) = (scrubbed.next, bytes + scrubbed.bytes);
            damaged_count += usize::from(scrubbed.is_damaged);
        }
        Some((bytes, damaged_count))
    };
    assert!(
        scrub(&|from| bench.dir.scrub(key(0), from, 300)).is_some_and(|(bytes, _)| bytes >= size)
    );
    let segment = root.path().join("orders-0").join(FIRST_SEGMENT_NAME);
    corrupt_byte(&*fs, &segment, 220);
    assert_eq!(scrub(&|from| bench.dir.scrub(key(0), from, 300)), None);
    let log = bench.create(key(0), &config).unwrap();
    assert_eq!(
        scrub(&|from| Some(log.view().scrub(from, 300))).unwrap().1,
        1
    );
    assert!(log.view().is_suspect());
    bench.close(log);
    assert!(matches!(
        verify::directory(&fs, root.path(), drop),
        Err(verify::VerifyError::InUse(_))
    ));
    bench.dir.stop(7).unwrap();
    let mut findings = Vec::new();
    let summary = verify::directory(&fs, root.path(), |finding| {
        findings.push((finding.path, finding.lost));
    })
    .unwrap();
    assert_eq!((summary.logs, summary.bytes), (1, size));
    assert_eq!(findings, [(segment, Some(offset(2)..offset(3)))]);
}

#[test]
fn a_tombstone_stays_until_every_replica_has_cleaned_past_it() {
    let (_disk, bench, mut log) = open(&config());
    log.hold_deletes();
    append(
        &mut log,
        epoch(1),
        keyed_batch(BatchBuilder::new(), &[("gone", None)], 1_000_000),
    )
    .unwrap();
    let mut has_tombstone_after_a_round = |allowed: u32| {
        bench.dir.compacted()[0].allow_deletes_below(offset(allowed));
        for _ in 0..15 {
            append(
                &mut log,
                epoch(1),
                keyed_batch(BatchBuilder::new(), &[("other", Some("value"))], 1_000_000),
            )
            .unwrap();
        }
        bench.clock.advance(Duration::from_hours(1));
        commit_and_flush(&mut log, &bench);
        clean_with(&mut log, &bench, &cleaner_tools(), |_, _, _| {}).unwrap();
        batch_offset_range(
            &read_batches(&log.view(), offset(0)..log.log_end())
                .unwrap()
                .0[0],
        )
        .start
            == offset(0)
    };
    assert_eq!(
        [0, 0, 0, 1].map(&mut has_tombstone_after_a_round),
        [true, true, true, false]
    );
}

#[test]
fn an_existing_data_directory_starts_on_a_full_disk() {
    let (disk, bench, mut log) = open(&small_config());
    let expected = append_many(&mut log, 3);
    bench.close(log);
    bench.dir.stop(7).unwrap();
    disk.kill();
    disk.limit_space(Some(50_000));
    let bench = start_with(Arc::new(disk.mount()), Path::new(DATA), |options| {
        options.tuning.ballast_bytes = 60_000;
    })
    .unwrap();
    assert!(bench.dir.is_disk_full());
    assert_eq!(
        contents(&bench.create(key(0), &small_config()).unwrap()),
        expected
    );
    disk.limit_space(None);
    bench.settle();
    assert!(!bench.dir.is_disk_full());
}

#[test]
fn a_log_that_a_repair_could_not_reopen_is_recovered_later() {
    let config = small_config();
    let (disk, bench, mut log) = open(&config);
    let records = append_many(&mut log, 3);
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    let done = Box::new(move |repaired: Repaired| sender.send(repaired).unwrap());
    disk.spend_descriptors(true);
    bench.dir.repair(log, Repair::Salvage, done);
    for _ in 0..20 {
        bench.clock.advance(Duration::from_secs(1));
        bench.dir.run_pending();
    }
    assert!(receiver.try_recv().unwrap().log.is_err());
    disk.spend_descriptors(false);
    bench.settle();
    assert_eq!(contents(&bench.create(key(0), &config).unwrap()), records);
}

/// Regression: a salvage took a batch with its neighbour's epoch for a part of that epoch. It then
/// kept the batch, which reads either accepted or refused for ever.
#[test]
fn a_batch_with_the_epoch_of_its_neighbour_is_lost() {
    // Each batch has two records. The log starts inside the first one.
    let epochs = [2, 3, 3, 3, 6, 6, 7, 7];
    for (damaged, wrong_epoch) in [(0, 3), (0, 1), (4, 3), (5, 7), (6, 6)] {
        let config = Arc::new(LogConfig::default());
        let (disk, bench, mut log) = open(&config);
        for leader in epochs {
            append_values(&mut log, epoch(leader), &["a", "b"]);
        }
        commit_and_flush(&mut log, &bench);
        assert!(log.advance_log_start(offset(1)));
        commit_and_flush(&mut log, &bench);
        let answers = query_whole_log(&log.view()).unwrap();
        bench.close(log);
        bench.dir.stop(7).unwrap();
        disk.kill();
        let original = UndamagedLog {
            disk,
            config,
            answers,
        };
        let path = file(FIRST_SEGMENT_NAME);
        let mut bytes = original.answers.batches.clone();
        bytes[damaged][15] = wrong_epoch;
        let disk = original.disk_with_replaced_file(&path, Some(bytes.concat()));
        let what = format!("batch {damaged} has epoch {wrong_epoch}");
        let (_bench, log) = original.open_and_drop_damaged_batches(&disk, &what);
        let ends: Vec<_> = log.view().holes().map(|hole| hole.end).collect();
        let lost = batch_offset_range(&original.answers.batches[damaged]);
        assert_eq!(ends, [lost.end], "{what}");
    }
}

/// Regression: the patch made its own batch for skipped offsets, with the epoch of an earlier one.
#[test]
fn a_patch_copies_the_batches_of_skipped_offsets() {
    let original = UndamagedLog::new(false);
    let disk = original.disk_with_replaced_file(&file("leader-epoch-checkpoint"), None);
    disk.plant(
        &file(FIRST_SEGMENT_NAME),
        original.answers.batches[0].clone(),
    );
    let whole_hole = |log: &PartitionLog| {
        let holes: Vec<_> = log.view().holes().collect();
        holes[0].start..holes[holes.len() - 1].end
    };
    let bytes_of = |log: &PartitionLog, offsets: Range<Offset>| {
        let mut bytes = Vec::new();
        let mut at = offsets.start;
        while at < offsets.end {
            let batch = log.view().read(at, read_limits(1)).unwrap();
            let batch = batch.read_to_vec().unwrap();
            at = batch_offset_range(&batch).end;
            bytes.extend(batch);
        }
        bytes
    };
    let (bench, donor) = original.open_and_drop_damaged_batches(&disk.fork(), "the donor");
    let offsets = whole_hole(&donor);
    let middle = original.build_patch_for_offsets(offset(2)..offset(3));
    let donor = repair_successfully(&bench, donor, middle);
    let donor = repair_successfully(&bench, donor, Repair::Skip);
    let records = bytes_of(&donor, offsets.clone());

    let (bench, log) = original.open_and_drop_damaged_batches(&disk, "the borrower");
    let patch = Repair::Patch {
        offsets: offsets.clone(),
        records: records.clone().into(),
    };
    let log = repair_successfully(&bench, log, patch);
    assert_eq!(bytes_of(&log, offsets), records);
}
