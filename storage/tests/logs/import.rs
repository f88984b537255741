//! Tests of importing a log from Apache Kafka. The imported log must have the same records, and
//! ottla must never modify Kafka's files.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_storage::fs::{Fs, StdFs};
use ottla_storage::import::{
    ImportError, ImportOptions, ImportedLog, KafkaLog, RestoreOptions, RestoredLog,
};
use ottla_storage::journal::{Journal, LogState};
use ottla_storage::log::PartitionLog;
use ottla_storage::time::WallMillis;
use tempfile::TempDir;

use crate::support::{
    Bench, TOPIC, append_values, contents, epoch, key, offset, replicated_batch, small_config,
    start,
};

/// The base offsets of the Kafka log's three segments. Each segment has three records, so the
/// offsets 6 to 9 are a gap.
const SEGMENT_BASE_OFFSETS: [u32; 3] = [0, 3, 10];

struct ImportFixture {
    root: TempDir,
    log: KafkaLog,
}

fn encode_segment(base: u32) -> Vec<u8> {
    (base..base + 3)
        .flat_map(|at| replicated_batch(offset(at), epoch(1), &["kafka"]))
        .collect()
}

fn record_offsets(log: &PartitionLog) -> Vec<i64> {
    contents(log).into_iter().map(|(at, _)| at).collect()
}

impl ImportFixture {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let log = KafkaLog {
            dir: root.path().join("kafka"),
            topic: TOPIC.to_owned(),
            id: key(0).log,
            log_start: offset(0),
            high_watermark: offset(12),
            recovery_point: offset(10),
            is_clean: false,
        };
        fs::create_dir(&log.dir).unwrap();
        fs::create_dir(root.path().join("data")).unwrap();
        let site = Self { root, log };
        for base in SEGMENT_BASE_OFFSETS {
            fs::write(site.segment_path("kafka", base), encode_segment(base)).unwrap();
        }
        site
    }

    fn segment_path(&self, dir: &str, base: u32) -> PathBuf {
        self.root.path().join(format!("{dir}/{base:020}.log"))
    }

    fn import(&self) -> Result<ImportedLog, ImportError> {
        let to = self.root.path().join("data/orders-0");
        let options = ImportOptions {
            to: Some(&to),
            links_on: Some(self.root.path().metadata().unwrap().dev()),
            now: WallMillis::ZERO,
            producer_expiry: Duration::from_hours(24),
        };
        self.log.import(options, &mut |_| ())
    }

    fn open_imported_log(&self, state: Option<LogState>) -> (Bench, PartitionLog) {
        let fs: Arc<dyn Fs> = Arc::new(StdFs);
        let data = self.root.path().join("data");
        if let Some(state) = state {
            Journal::open(&fs, &data)
                .unwrap()
                .put(key(0), state)
                .unwrap();
        }
        let bench = start(fs, &data).unwrap();
        bench.recover(&small_config());
        let log = bench.create(key(0), &small_config()).unwrap();
        (bench, log)
    }

    fn hard_link_counts(&self) -> [u64; 3] {
        SEGMENT_BASE_OFFSETS
            .map(|base| self.segment_path("kafka", base).metadata().unwrap().nlink())
    }

    fn assert_kafka_files_unchanged(&self) {
        for base in SEGMENT_BASE_OFFSETS {
            assert_eq!(
                fs::read(self.segment_path("kafka", base)).unwrap(),
                encode_segment(base)
            );
        }
    }
}

#[test]
fn only_sealed_synced_and_committed_segments_are_hard_linked() {
    for (committed, synced, links) in [(13, 13, [2, 2, 1]), (5, 13, [2, 1, 1]), (13, 2, [1, 1, 1])]
    {
        let mut site = ImportFixture::new();
        (site.log.high_watermark, site.log.recovery_point) = (offset(committed), offset(synced));
        site.import().unwrap();
        assert_eq!(site.hard_link_counts(), links);
    }
}

/// The import must fill an offset gap with an empty batch. Otherwise a recovery scan would mistake
/// the gap for the end of the log.
#[test]
fn records_after_an_offset_gap_survive_a_recovery_scan() {
    let site = ImportFixture::new();
    let state = site.import().unwrap().state.unwrap();
    let (_bench, log) = site.open_imported_log(Some(LogState {
        recovery_point: offset(0),
        is_dirty: true,
        ..state
    }));
    assert_eq!(record_offsets(&log), [0, 1, 2, 3, 4, 5, 10, 11, 12]);
    assert_eq!(site.hard_link_counts(), [2, 2, 1]);
}

#[test]
fn an_imported_log_keeps_kafkas_log_start_offset() {
    for (log_start, end, expected) in [
        (4, 13, &[4, 5, 10, 11, 12][..]),
        (8, 13, &[10, 11, 12]),
        (20, 20, &[]),
    ] {
        let mut site = ImportFixture::new();
        site.log.log_start = offset(log_start);
        let (_bench, log) = site.open_imported_log(site.import().unwrap().state);
        assert_eq!(
            (log.log_start(), log.log_end()),
            (offset(log_start), offset(end))
        );
        assert_eq!(record_offsets(&log), expected);
    }
}

#[test]
fn a_truncation_leaves_kafkas_hard_linked_file_unchanged() {
    let site = ImportFixture::new();
    let (bench, mut log) = site.open_imported_log(site.import().unwrap().state);
    log.truncate_to(offset(4), WallMillis::ZERO).unwrap();
    bench.settle();
    append_values(&mut log, epoch(2), &["ottla"]);
    assert_eq!(record_offsets(&log), [0, 1, 2, 3, 4]);
    bench.close(log);
    site.assert_kafka_files_unchanged();
    assert_eq!(site.hard_link_counts(), [2, 1, 1]);
    drop(bench);
    assert_eq!(
        contents(&site.open_imported_log(None).1).pop(),
        Some((4, "ottla".to_owned()))
    );
}

/// The log was imported from Kafka, and shares its segment files with Kafka through hard links. The
/// first truncation must postpone shortening a file, because a reader is using it. The second
/// truncation deletes that segment. The postponed shortening must then be skipped, because it would
/// change Kafka's file.
#[test]
fn a_deferred_truncation_of_a_deleted_segment_leaves_kafkas_hard_link_unchanged() {
    let site = ImportFixture::new();
    let (bench, mut log) = site.open_imported_log(site.import().unwrap().state);
    let reader = log.view();
    for target in [4, 3] {
        log.truncate_to(offset(target), WallMillis::ZERO).unwrap();
        bench.settle();
    }
    assert_eq!(site.hard_link_counts(), [2, 1, 1]);
    drop(reader);
    bench.close(log);
    site.assert_kafka_files_unchanged();
}

/// An imported segment can be a hard link to Kafka's file, so recovery must copy it before ottla
/// modifies it. The test simulates a crash during a truncation to the offset `end`, which leaves
/// such a segment in need of a change:
/// - If `end` is 6, the segment is now the last one, so it receives appends.
/// - If `end` is 4, the segment overlaps the next one, so it must be shortened.
#[test]
fn recovery_copies_a_hard_linked_segment_before_changing_it() {
    for end in [6, 4] {
        let site = ImportFixture::new();
        let state = site.import().unwrap().state.unwrap();
        for base in [6, 10] {
            fs::remove_file(site.segment_path("data/orders-0", base)).unwrap();
        }
        if end == 4 {
            fs::write(site.segment_path("data/orders-0", end), "").unwrap();
        }
        let (bench, mut log) = site.open_imported_log(Some(LogState {
            recovery_point: offset(end),
            is_dirty: true,
            ..state
        }));
        append_values(&mut log, epoch(2), &["ottla"]);
        assert_eq!(contents(&log).pop(), Some((end.into(), "ottla".to_owned())));
        bench.close(log);
        site.assert_kafka_files_unchanged();
    }
}

#[test]
fn an_import_tolerates_a_partial_batch_only_in_data_that_kafka_had_not_synced() {
    for (base, is_clean, end) in [(10, false, Some(12)), (10, true, None), (3, false, None)] {
        let mut site = ImportFixture::new();
        site.log.is_clean = is_clean;
        fs::write(
            site.segment_path("kafka", base),
            encode_segment(base).split_last().unwrap().1,
        )
        .unwrap();
        match site.import() {
            Ok(imported) => {
                assert_eq!(
                    Some(site.open_imported_log(imported.state).1.log_end()),
                    end.map(offset)
                );
            }
            Err(error) => assert!(
                end.is_none() && matches!(error, ImportError::Damaged(..)),
                "{error}"
            ),
        }
    }
}

#[test]
fn preallocated_zeros_are_dropped_as_a_torn_tail() {
    let site = ImportFixture::new();
    fs::write(
        site.segment_path("kafka", 10),
        [encode_segment(10), vec![0; 100]].concat(),
    )
    .unwrap();
    assert_eq!(site.import().unwrap().torn_bytes, 100);
}

/// Restores a log from a backup that has batches below the log start offset, and an offset gap too
/// large for one segment.
#[test]
fn a_restored_log_keeps_its_start_offset_and_offset_gaps_after_recovery() {
    const OFFSET_BEYOND_31_BITS: u32 = 3_000_000_000;
    // A repair replaces lost records with an empty batch, so a backup can contain both the records
    // and an empty batch for the same offsets. The test obtains such a batch by importing a Kafka
    // log that lacks offsets 6 to 9, because the import fills that gap.
    let imported = ImportFixture::new();
    imported.import().unwrap();
    let filler = fs::read(imported.segment_path("data/orders-0", 6)).unwrap();
    for (log_start, segment_bytes) in [(1, 1), (4, 200), (11, 1 << 20)] {
        let site = ImportFixture::new();
        let options = RestoreOptions {
            topic: TOPIC.to_owned(),
            id: key(0).log,
            offsets: offset(log_start)..offset(OFFSET_BEYOND_31_BITS + 3),
            moment: WallMillis::ZERO,
            aborts_in: None,
            segment_bytes,
            segment_age: Duration::MAX,
            producer_expiry: Duration::MAX,
        };
        let incomplete = RestoredLog::create(None, options.clone());
        assert!(incomplete.unwrap().finish().is_err());

        let mut log =
            RestoredLog::create(Some(&site.root.path().join("data/orders-0")), options).unwrap();
        let mut expected = Vec::new();
        for base in [0, 5, 10, 20, OFFSET_BEYOND_31_BITS] {
            log.append(&encode_segment(base)).unwrap();
            if base == 5 {
                log.append(&filler).unwrap();
            }
            expected.extend((base.max(log_start)..base + 3).map(i64::from));
        }
        let (_bench, log) = site.open_imported_log(Some(LogState {
            recovery_point: offset(log_start),
            is_dirty: true,
            ..log.finish().unwrap().unwrap()
        }));
        assert_eq!(
            (log.log_start(), record_offsets(&log)),
            (offset(log_start), expected)
        );
    }
}
