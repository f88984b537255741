//! Tests of retention by age and by size, in both open and closed logs.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::Clock;
use ottla_storage::fs::{Fs, OpenMode};
use ottla_storage::log::{CompactionConfig, LogConfig, RetentionConfig};
use ottla_storage::time::WallMillis;

use crate::support::*;

const DATA_DIR: &str = "/data";

/// The timestamp of the records that `append_many` writes.
fn record_timestamp() -> WallMillis {
    WallMillis::from_millis(1_000_000)
}

fn config_with_retention(retention: RetentionConfig) -> Arc<LogConfig> {
    Arc::new(LogConfig {
        retention,
        ..(*small_config()).clone()
    })
}

fn retention_by_age(age: Duration) -> RetentionConfig {
    RetentionConfig {
        age: Some(age),
        file_delete_delay: Duration::from_secs(10),
        ..RetentionConfig::default()
    }
}

fn retention_by_size(bytes: u64) -> RetentionConfig {
    RetentionConfig {
        bytes: Some(bytes),
        age: None,
        ..RetentionConfig::default()
    }
}

/// The name and size of each `.log` file of partition 0, including files renamed to `.log.deleted`.
fn segment_names_and_sizes(bench: &Bench) -> Vec<(String, u64)> {
    let dir = Path::new(DATA_DIR).join(format!("{TOPIC}-0"));
    let size = |name: &String| {
        let file = bench.fs.open(&dir.join(name), OpenMode::Read).unwrap();
        file.stat().unwrap().len
    };
    let files = bench.files().into_iter();
    let files = files.filter(|name| name.contains(".log"));
    files.map(|name| (name.clone(), size(&name))).collect()
}

/// The name and size of the empty segment file that remains when all records have expired. The file
/// is named after the log end offset.
fn empty_segment_name_and_size(end: u32) -> (String, u64) {
    (format!("{end:020}.log"), 0)
}

#[test]
fn retention_deletes_whole_segments_up_to_the_high_watermark() {
    let bench = start(Arc::new(SimDisk::new().mount()), Path::new(DATA_DIR)).unwrap();
    let mut log = bench
        .create(key(0), &config_with_retention(retention_by_size(2500)))
        .unwrap();
    append_many(&mut log, 100);
    bench.dir.run_pending();
    let size = log.view().size_bytes();
    let removed = log.apply_retention(record_timestamp(), offset(3));
    assert_eq!(removed.segments, 0, "nothing beyond the high watermark");
    let removed = log.apply_retention(record_timestamp(), offset(100));
    assert!(removed.segments > 0 && log.view().size_bytes() == size - removed.bytes);
    let kept = log.view().size_bytes();
    assert!((2500..3500).contains(&kept), "{kept}");
    assert_eq!(contents(&log).first().unwrap().0, log.log_start().get());
}

/// Regression: a topic without new writes kept the records of its last segment forever.
#[test]
fn an_idle_log_expires_completely_and_keeps_its_end_offset() {
    let bench = start(Arc::new(SimDisk::new().mount()), Path::new(DATA_DIR)).unwrap();
    let config = config_with_retention(retention_by_age(Duration::from_secs(100)));
    let mut log = bench.create(key(0), &config).unwrap();
    append_many(&mut log, 30);
    bench.dir.run_pending();
    let late = record_timestamp().saturating_add(Duration::from_secs(100));
    assert_eq!(log.apply_retention(late, offset(30)).segments, 0);
    let late = late.saturating_add(Duration::from_millis(1));
    log.apply_retention(late, offset(29));
    assert!(log.log_start() < log.log_end(), "one is not committed");
    log.apply_retention(late, offset(30));
    assert_eq!((log.log_start(), log.log_end()), (offset(30), offset(30)));
    assert_eq!(log.view().last_epoch(), Some(epoch(1)));
    assert_eq!(log.apply_retention(late, offset(30)).segments, 0);
    bench.dir.run_pending();
    bench.settle();
    assert_eq!(
        segment_names_and_sizes(&bench),
        [empty_segment_name_and_size(30)]
    );
    let expected = append_many(&mut log, 2);
    assert_eq!(expected[0].0, 30);
    bench.close(log);
    let log = bench.create(key(0), &config).unwrap();
    assert_eq!(contents(&log), expected);
}

#[test]
fn size_retention_empties_a_log_only_with_a_limit_of_zero() {
    let compacted = LogConfig {
        compaction: CompactionConfig {
            is_enabled: true,
            ..CompactionConfig::default()
        },
        ..(*config_with_retention(retention_by_size(0))).clone()
    };
    for (config, is_kept) in [
        (config_with_retention(retention_by_size(0)), false),
        (Arc::new(compacted), false),
        (config_with_retention(retention_by_size(1)), true),
    ] {
        let bench = start(Arc::new(SimDisk::new().mount()), Path::new(DATA_DIR)).unwrap();
        let mut log = bench.create(key(0), &config).unwrap();
        append_many(&mut log, 30);
        bench.dir.run_pending();
        log.apply_retention(record_timestamp(), offset(30));
        assert_eq!(!contents(&log).is_empty(), is_kept, "{config:?}");
    }
}

/// Regression: retention applied only to open logs. A restart opens no logs, so the records of an
/// unused partition never expired.
#[test]
fn retention_applies_to_closed_logs() {
    for is_killed in [false, true] {
        let disk = SimDisk::new();
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        let config = config_with_retention(retention_by_age(Duration::from_secs(100)));
        for partition in 0..3 {
            let mut log = bench.create(key(partition), &config).unwrap();
            append_many(&mut log, 30);
            // Only the first seven records of partition 2 are known to be committed.
            log.note_high_watermark(offset(if partition == 2 { 7 } else { 30 }));
            bench.settle();
            if !is_killed {
                bench.close(log);
            }
        }
        drop(bench);
        disk.kill();
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        let needs_leader = Arc::new(AtomicBool::new(false));
        let retain = || {
            for partition in 0..3 {
                let needs_leader = Arc::clone(&needs_leader);
                let tell = move || {
                    assert_eq!(partition, 2);
                    needs_leader.store(true, Ordering::Relaxed);
                };
                let config = Arc::clone(&config);
                bench.dir.retain(key(partition), config, Box::new(tell));
            }
            bench.dir.run_pending();
        };
        let starts = || [0, 1, 2].map(|partition| bench.dir.log(key(partition)).unwrap().log_start);
        retain();
        assert_eq!(starts(), [offset(0); 3]);
        bench.clock.advance(Duration::from_secs(99));
        let reads = disk.counts();
        retain();
        assert_eq!(starts(), [offset(0); 3]);
        assert_eq!(disk.counts(), reads);
        bench.clock.advance(Duration::from_secs(100));
        assert!(bench.clock.wall() > record_timestamp());
        retain();
        assert_eq!(starts(), [offset(30), offset(30), offset(0)]);
        assert!(needs_leader.load(Ordering::Relaxed));
        bench.settle();
        assert_eq!(
            segment_names_and_sizes(&bench),
            [empty_segment_name_and_size(30)]
        );
        let mut log = bench.create(key(0), &config).unwrap();
        assert_eq!((log.log_start(), log.log_end()), (offset(30), offset(30)));
        append_many(&mut log, 1);
    }
}

/// Regression: once all records of a log had expired, only the partition journal stored the log end
/// offset. If the journal was lost, the log restarted at offset 0, below the offsets that consumers
/// had committed.
#[test]
fn a_fully_expired_log_keeps_its_end_offset_without_the_journal() {
    let config = config_with_retention(retention_by_age(Duration::from_secs(100)));
    let late = record_timestamp().saturating_add(Duration::from_secs(101));
    for (is_open, is_begun_anew) in [(true, false), (false, false), (true, true)] {
        let disk = SimDisk::new();
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        let mut log = bench.create(key(0), &config).unwrap();
        append_many(&mut log, 30);
        log.note_high_watermark(offset(30));
        if is_begun_anew {
            log.truncate_to(offset(2), late).unwrap();
            bench.dir.run_pending();
            log.restart_at(offset(30), late).unwrap();
        } else if is_open {
            assert!(log.apply_retention(late, offset(30)).segments > 1);
        }
        bench.settle();
        bench.close(log);
        if !is_open {
            bench.clock.advance(Duration::from_secs(101));
            let done = Box::new(|| panic!("all of it is committed"));
            bench.dir.retain(key(0), Arc::clone(&config), done);
            bench.dir.run_pending();
        }
        drop(bench);
        disk.crash(1);
        let fs = disk.mount();
        Fs::remove(&fs, &Path::new(DATA_DIR).join("partition-journal")).unwrap();
        let bench = start(Arc::new(fs), Path::new(DATA_DIR)).unwrap();
        bench.recover(&config);
        let mut log = bench.create(key(0), &config).unwrap();
        // If `restart_at` has emptied the log (`is_begun_anew`), its files look as if the crash had
        // destroyed the first segments. Recovery then reports the offsets below 30 as lost. If
        // retention has emptied the log, recovery knows that they were deleted, and starts it
        // at 30.
        let start = offset(if is_begun_anew { 0 } else { 30 });
        assert_eq!((log.log_start(), log.log_end()), (start, offset(30)));
        assert_eq!(log.view().holes().count(), usize::from(is_begun_anew));
        assert_eq!(append_many(&mut log, 1)[0].0, 30);
    }
}

/// Regression: a retention check that ran out of descriptors concluded that the log never expires.
#[test]
fn a_failed_retention_check_is_retried() {
    let config = config_with_retention(retention_by_age(Duration::from_secs(100)));
    let mut refused = 0;
    for opens in 0..40 {
        let disk = SimDisk::new();
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        let mut log = bench.create(key(0), &config).unwrap();
        append_many(&mut log, 30);
        log.note_high_watermark(offset(30));
        bench.settle();
        bench.close(log);
        // Damage the indexes, so that retention must open each segment file and read the timestamps
        // from the batches.
        let dir = Path::new(DATA_DIR).join(format!("{TOPIC}-0"));
        for name in bench.files() {
            if name.ends_with("index") {
                disk.plant(&dir.join(name), vec![0xff; 7]);
            }
        }
        let retain = || {
            let done = Box::new(|| panic!("all of it is committed"));
            bench.dir.retain(key(0), Arc::clone(&config), done);
            bench.dir.run_pending();
            bench.dir.log(key(0)).unwrap().log_start
        };
        disk.spend_descriptors_after(opens);
        assert_eq!(retain(), offset(0));
        refused += u32::from(disk.mount().list(Path::new(DATA_DIR)).is_err());
        disk.spend_descriptors(false);
        bench.clock.advance(Duration::from_secs(101));
        assert_eq!(retain(), offset(30), "after {opens} opens");
        assert!(bench.dir.failure().is_none());
    }
    assert!((5..40).contains(&refused), "{refused} looks met it");
}

/// Regression (invariant S6): retention removed the active segment before that segment was synced.
/// Records in the next segment were then flushed. After a power failure, part of the removed
/// segment reappeared. Recovery found an offset gap between the two segments, and discarded the
/// flushed records.
#[test]
fn flushed_records_survive_a_power_failure_if_the_previous_segment_expired_unsynced() {
    let config = config_with_retention(retention_by_age(Duration::from_secs(100)));
    let late = record_timestamp().saturating_add(Duration::from_secs(101));
    let mut crashes = 0;
    for (changes, seed) in (0..25).flat_map(|changes| (0..8).map(move |seed| (changes, seed))) {
        let disk = SimDisk::new();
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        let mut log = bench.create(key(0), &config).unwrap();
        append_many(&mut log, 3);
        assert_eq!(log.apply_retention(late, offset(3)).segments, 1);
        append_many(&mut log, 3);
        log.request_flush();
        disk.crash_in(changes, seed);
        bench.dir.run_pending();
        disk.call_off_crash();
        crashes += disk.counts().crashes;
        let flushed = log.flushed_end();
        drop((log, bench));
        disk.crash(seed);
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        bench.recover(&config);
        let log = bench.create(key(0), &config).unwrap();
        assert!(
            log.log_end() >= flushed,
            "crash {changes}, seed {seed}: {flushed} was flushed, and it ends at {}",
            log.log_end()
        );
    }
    assert!(crashes >= 50, "{crashes} crashes in the middle");
}
