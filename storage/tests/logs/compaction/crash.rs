//! Tests of crashes during compaction: at every change that a cleaning round makes to the disk, and
//! in random sequences of operations.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_sim_disk::rng::Rng;
use ottla_storage::compact::CleanTools;
use ottla_storage::log::{CompactionConfig, LogConfig, PartitionLog, SegmentConfig};

use crate::support::*;

use super::support::*;

/// Invariant S6: whichever of the cleaner's disk operations a power failure interrupts, the log
/// still has the latest value of each key. Every record in the recovered log was also in the log
/// before the crash.
#[test]
fn a_crash_at_any_step_of_cleaning_keeps_each_keys_latest_value() {
    // A larger segment size makes the cleaner merge small segments, so that one compacted segment
    // replaces several files.
    let larger = SegmentConfig {
        bytes: 3000,
        ..config().segment.clone()
    };
    let larger = Arc::new(LogConfig {
        segment: larger,
        ..LogConfig::clone(&config())
    });
    let mut steps = 0;
    for is_kill in [false, true] {
        for seed in 0..6 {
            for changes in 0.. {
                let (disk, bench, mut log) = open(&config());
                for round in 0..30 {
                    let value = format!("value {round}");
                    append_keyed(
                        &mut log,
                        &[("a", Some(&value)), ("b", Some(&value)), ("c", Some("x"))],
                    );
                }
                append_keyed(&mut log, &[("c", None), ("d", Some("once"))]);
                append_until_roll(&mut log);
                append_until_roll(&mut log);
                commit_and_flush(&mut log, &bench);
                let before = read_records(&log);
                let end = log.log_end();
                log.set_config(larger.clone());
                disk.crash_in(changes, seed * 1000 + changes);
                let result = clean_with(&mut log, &bench, &cleaner_tools(), |_, _, _| {});
                let is_over = result.is_ok() && bench.dir.failure().is_none();
                if is_kill || is_over {
                    disk.kill();
                }
                drop((log, bench));
                let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
                bench.recover(&config());
                let mut log = bench.create(key(0), &config()).unwrap();
                let after = read_records(&log);
                let at = format!("{changes} changes, seed {seed}, {:?}", bench.files());
                assert_eq!(log.log_end(), end, "{at}");
                assert_eq!(
                    latest_value_by_key(&after),
                    latest_value_by_key(&before),
                    "{at}"
                );
                assert!(after.iter().all(|found| before.contains(found)), "{at}");
                let odd = |name: &String| {
                    [".swap", ".cleaned", ".tmp", ".deleted"]
                        .iter()
                        .any(|s| name.ends_with(s))
                };
                assert!(!bench.files().iter().any(odd), "{at}");
                // Cleaning the log again completes the interrupted compaction.
                append_until_roll(&mut log);
                commit_and_flush(&mut log, &bench);
                clean_once(&mut log, &bench);
                let cleaned = read_records(&log);
                assert_eq!(offsets_of_key(&cleaned, "a").len(), 1, "{at}");
                steps += 1;
                if is_over {
                    assert!(changes > 15, "a round changes the disk more often");
                    break;
                }
            }
        }
    }
    assert!(steps > 150, "{steps} steps");
}

/// A model of the log, with the records that it would hold without compaction. Each key's latest
/// value must be the same in the real log as in `appended`.
#[derive(Debug, Default)]
struct ExpectedLog {
    appended: Vec<StoredRecord>,
    flushed: i64,
}

impl ExpectedLog {
    fn assert_log_matches_then_resync_model(&mut self, log: &PartitionLog, at: &str) {
        let end = log.log_end().get();
        assert!(
            end >= self.flushed,
            "{at}: ends at {end}, flushed {}",
            self.flushed
        );
        self.appended.retain(|found| found.offset < end);
        let found = read_records(log);
        assert_eq!(
            latest_value_by_key(&found),
            latest_value_by_key(&self.appended),
            "{at}"
        );
        let is_known = |found: &StoredRecord| self.appended.contains(found);
        assert!(found.iter().all(is_known), "{at}");
        self.flushed = self.flushed.max(log.flushed_end().get());
    }
}

/// Simulates one run of the broker. It recovers the log, then appends, compacts and reopens at
/// random, and ends without a clean shutdown.
fn run_random_operations_until_crash(
    disk: &SimDisk,
    model: &mut ExpectedLog,
    rng: &mut Rng,
    at: &str,
) {
    let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
    let config = Arc::new(LogConfig {
        compaction: CompactionConfig {
            delete_retention: Duration::from_secs(rng.below(200)),
            ..config().compaction.clone()
        },
        ..LogConfig::clone(&config())
    });
    bench.recover(&config);
    let mut log = bench.create(key(0), &config).unwrap();
    model.assert_log_matches_then_resync_model(&log, at);
    for _ in 0..30 + rng.below(60) {
        match rng.below(10) {
            0..6 => {
                let count = 1 + rng.below(4);
                let base = log.log_end().get();
                let new: Vec<_> = (base..)
                    .take(usize::try_from(count).unwrap())
                    .map(|offset| StoredRecord {
                        offset,
                        key: Some(format!("key {}", rng.below(12))),
                        value: rng.chance(80).then(|| format!("value {offset}")),
                    })
                    .collect();
                let of: Vec<KeyValue<'_>> = new
                    .iter()
                    .map(|found| (found.key.as_deref().unwrap(), found.value.as_deref()))
                    .collect();
                append_keyed(&mut log, &of);
                model.appended.extend(new);
            }
            6 => commit_and_flush(&mut log, &bench),
            7 => bench.clock.advance(Duration::from_secs(rng.below(100))),
            8 if rng.chance(30) => {
                bench.close(log);
                log = bench.create(key(0), &config).unwrap();
            }
            _ => {
                let tools = CleanTools {
                    map_bytes: 24 * (6 + rng.below(40)),
                    ..cleaner_tools()
                };
                let cut = rng.chance(20).then(|| rng.below(40));
                if let Some(changes) = cut {
                    disk.crash_in(changes, rng.next_u64());
                }
                let _ = clean_with(&mut log, &bench, &tools, |_, _, _| {});
                if bench.dir.failure().is_some() {
                    return;
                }
                disk.call_off_crash();
            }
        }
        if bench.dir.failure().is_none() {
            model.assert_log_matches_then_resync_model(&log, at);
        }
    }
}

/// Invariant S6: compaction keeps the latest value of each key across power failures. A power
/// failure may lose only unflushed records.
#[test]
fn random_operations_and_crashes_keep_each_keys_latest_flushed_value() {
    let seeds = std::env::var("OTTLA_SEEDS").ok();
    let seeds = seeds.and_then(|seeds| seeds.parse().ok()).unwrap_or(150);
    for seed in 0..seeds {
        let mut rng = Rng::new(seed);
        let disk = SimDisk::new();
        let mut model = ExpectedLog::default();
        for life in 0..5 {
            run_random_operations_until_crash(
                &disk,
                &mut model,
                &mut rng,
                &format!("seed {seed}, life {life}"),
            );
            disk.crash(rng.next_u64());
        }
    }
}
