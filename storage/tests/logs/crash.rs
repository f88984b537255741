//! Runs random sequences of operations, power failures and failed syncs on a simulated disk. After
//! each failure, the recovered log must:
//! - be a prefix of the appended records, and include all flushed records (invariants S6, S1);
//! - have the right leader epochs (invariant R6).

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::rng::Rng;
use ottla_sim_disk::{DiskCounts, SimDisk};
use ottla_storage::Offset;
use ottla_storage::log::{FlushConfig, LogConfig, PartitionLog, RetentionConfig, SegmentConfig};
use ottla_storage::log_dir::{LogDirOptions, StartError};

use crate::support::*;

/// The contents that the log may have after a crash. The log must be a prefix of one of the
/// `histories`, and must not end below `flushed`.
struct PossibleLogContents {
    /// The versions of the log that a crash may leave, each as a list of (offset, value). The last
    /// is the current log. Each earlier one is the log before a truncation that a crash may still
    /// undo.
    histories: Vec<Vec<(i64, String)>>,
    flushed: i64,
    log_start: i64,
    /// The log end offset after the latest truncation, or -1 if the log has not been truncated
    /// since it was recovered.
    end_after_last_truncation: i64,
    appended: u64,
}

impl PossibleLogContents {
    fn new() -> Self {
        Self {
            histories: vec![Vec::new()],
            flushed: 0,
            log_start: 0,
            end_after_last_truncation: -1,
            appended: 0,
        }
    }

    fn current_records(&mut self) -> &mut Vec<(i64, String)> {
        self.histories.last_mut().unwrap()
    }

    fn next_unique_record_value(&mut self) -> String {
        self.appended += 1;
        format!("value {}", self.appended)
    }

    /// Records the log's flushed end offset. Once a crash can no longer undo the latest truncation,
    /// also drops the outdated `histories`. `is_clean` says that the log is marked as needing no
    /// recovery, which implies that the truncation is durable.
    fn update_after_flush(&mut self, log: &PartitionLog, is_clean: bool) {
        self.flushed = log.flushed_end().get();
        let is_all_flushed =
            self.flushed == log.log_end().get() && self.flushed > self.end_after_last_truncation;
        if is_all_flushed || is_clean {
            let start = log.log_start().get();
            let visible = |history: &[(i64, String)]| -> Vec<(i64, String)> {
                history
                    .iter()
                    .filter(|(offset, _)| *offset >= start)
                    .cloned()
                    .collect()
            };
            let newest = visible(self.current_records());
            self.histories.retain(|history| visible(history) == newest);
        }
    }

    /// Treats all records as flushed, because the page cache keeps them when only the process is
    /// killed. Does nothing while a truncation is pending, when the log has several histories.
    fn expect_all_records(&mut self) {
        if let [only] = self.histories.as_slice() {
            let end = only.last().map_or(self.log_start, |(offset, _)| offset + 1);
            self.flushed = self.flushed.max(end);
        }
    }

    /// Asserts that `found`, the log's records after a crash, is an outcome that the model allows.
    /// Then updates the model to that outcome.
    fn assert_valid_recovery_then_resync_model(
        &mut self,
        found: &[(i64, String)],
        log: &PartitionLog,
        seed: u64,
    ) {
        let start = log.log_start().get();
        let end = log.log_end().get();
        assert!(
            end >= self.flushed,
            "seed {seed}: ends at {end}, flushed {}",
            self.flushed
        );
        assert!(start <= self.log_start, "seed {seed}: starts at {start}");
        let is_prefix = |history: &Vec<(i64, String)>| {
            let mut wanted = history
                .iter()
                .filter(|(offset, _)| *offset >= start && *offset < end);
            let is_same = found.iter().all(|record| wanted.next() == Some(record));
            is_same && wanted.next().is_none()
        };
        // Keep every history that matches the recovered log. Several may match if they differ only
        // below the log start, and that difference still matters, because a later crash may bring
        // those deleted records back.
        let newest = self
            .histories
            .last()
            .and_then(|history| history.last())
            .cloned();
        self.histories.retain(is_prefix);
        assert!(
            !self.histories.is_empty(),
            "seed {seed}: {start}..{end} is no prefix: {:?} of {newest:?}",
            found.last(),
        );
        for history in &mut self.histories {
            history.retain(|(offset, _)| *offset < end);
        }
        self.flushed = end;
        self.log_start = start;
        self.end_after_last_truncation = -1;
    }
}

fn random_config(rng: &mut Rng) -> Arc<LogConfig> {
    Arc::new(LogConfig {
        segment: SegmentConfig {
            bytes: 400 + u32::try_from(rng.below(1500)).unwrap(),
            index_interval_bytes: 200,
            ..SegmentConfig::default()
        },
        retention: RetentionConfig {
            bytes: Some(3000),
            file_delete_delay: Duration::from_secs(5),
            ..RetentionConfig::default()
        },
        flush: FlushConfig {
            on_ack: rng.chance(20),
            ..FlushConfig::default()
        },
        ..LogConfig::default()
    })
}

/// Invariant R6: checks that the log reports the right epoch for each batch, and the right end
/// offset for each epoch.
fn assert_epoch_cache_matches_batches(log: &PartitionLog, seed: u64) {
    let view = log.view();
    let batches = batch_epochs(log);
    for (at, (base, epoch)) in batches.iter().enumerate() {
        let first = (*base).max(view.log_start());
        assert_eq!(view.epoch_at(first), Some(*epoch), "seed {seed}, at {base}");
        let next = batches[at..].iter().find(|(_, later)| later > epoch);
        let end = next.map_or_else(|| view.log_end(), |(base, _)| *base);
        let found = view.end_offset_for(*epoch).map(|found| found.end);
        assert_eq!(found, Some(end), "seed {seed}, of {epoch}");
    }
}

fn append_random_batch(
    log: &mut PartitionLog,
    model: &mut PossibleLogContents,
    leader: u16,
    rng: &mut Rng,
) {
    let count = 1 + rng.below(4);
    let values: Vec<String> = (0..count)
        .map(|_| model.next_unique_record_value())
        .collect();
    let refs: Vec<&str> = values.iter().map(String::as_str).collect();
    let base = log.log_end().get();
    if append(log, epoch(leader), batch(&refs, 1_000_000)).is_err() {
        return;
    }
    let records: Vec<_> = (base..).zip(values).collect();
    for history in &mut model.histories {
        if history.last().map_or(base, |(offset, _)| offset + 1) == base {
            history.extend_from_slice(&records);
        }
    }
}

fn truncate_at_random(
    log: &mut PartitionLog,
    model: &mut PossibleLogContents,
    rng: &mut Rng,
    bench: &Bench,
) {
    let start = log.log_start().get();
    let end = log.log_end().get();
    let back = i64::try_from(rng.below(20)).unwrap();
    let target = Offset::from_wire((end - back).max(start)).unwrap();
    let Ok(end) = log.truncate_to(target, arrival().now) else {
        return;
    };
    let mut history = model.histories.last().unwrap().clone();
    history.retain(|(offset, _)| *offset < end.get());
    model.histories.push(history);
    model.end_after_last_truncation = end.get();
    if rng.chance(70) {
        bench.dir.run_pending();
        assert!(log.is_ready());
    }
}

/// With an odd seed, a test uses the settings of a directory with very many logs. Idle files are
/// closed, and small logs get no index files and no producer snapshot.
fn is_frugal(seed: u64) -> bool {
    seed % 2 == 1
}

fn start_directory(disk: &SimDisk, seed: u64) -> Result<Bench, StartError> {
    let tune = |options: &mut LogDirOptions| {
        options.tuning.write_ahead_file_bytes = 2000;
        if is_frugal(seed) {
            (options.tuning.open_files, options.tuning.crowded_from) = (6, 0);
        }
    };
    start_with(Arc::new(disk.mount()), Path::new("/data"), tune)
}

/// Simulates one run of the broker. It recovers the log, and performs fewer than `steps` random
/// operations.
fn run_random_operations(
    disk: &SimDisk,
    model: &mut PossibleLogContents,
    rng: &mut Rng,
    seed: u64,
    leader: u16,
    steps: u64,
) -> (PartitionLog, Bench) {
    let bench =
        start_directory(disk, seed).unwrap_or_else(|error| panic!("seed {seed}: {error:?}"));
    if seed % 4 >= 2 {
        // Enable two optional storage features. Disable them again in leader epoch 3, as if the
        // cluster's feature level had been lowered.
        bench.dir.allow_cheap_rolls(leader != 3);
        bench.dir.allow_write_ahead_log(leader != 3);
        bench.dir.treat_files_as_large();
    }
    let config = random_config(rng);
    bench.recover(&config);
    let mut log = bench
        .create(key(0), &config)
        .unwrap_or_else(|error| panic!("seed {seed}: {error:?}"));
    let found = contents(&log);
    model.assert_valid_recovery_then_resync_model(&found, &log, seed);
    assert_epoch_cache_matches_batches(&log, seed);
    if rng.chance(50) {
        log.assign_epoch(epoch(leader));
    }
    for step in 0..rng.below(steps) {
        if is_frugal(seed) && step % 5 == 4 {
            // Run the pending flushes. Otherwise the unsynced segments would use up the limit on
            // open files.
            bench.dir.run_pending();
        }
        match rng.below(12) {
            0..6 => append_random_batch(&mut log, model, leader, rng),
            6 => {
                log.request_flush();
                bench.dir.run_pending();
            }
            7 => bench.settle(),
            8 => truncate_at_random(&mut log, model, rng, &bench),
            9 => {
                let to = log.log_start().saturating_add(rng.below(8));
                log.advance_log_start(to);
                // Sometimes run retention so late that the whole log has expired.
                let age = Duration::from_hours(if rng.chance(30) { 24 * 8 } else { 0 });
                let now = arrival().now.saturating_add(age);
                log.apply_retention(now, log.log_end());
                model.log_start = log.log_start().get();
            }
            10 if log.is_ready() => {
                bench.close(log);
                assert!(!bench.dir.log(key(0)).unwrap().is_dirty);
                log = bench.create(key(0), &config).unwrap();
            }
            _ => bench.dir.run_pending(),
        }
        let is_clean = !bench.dir.log(key(0)).unwrap().is_dirty;
        model.update_after_flush(&log, is_clean);
        assert!(log.flushed_end() <= log.log_end(), "S1, seed {seed}");
        if log.is_ready() {
            let start = log.log_start().get();
            let wanted: Vec<_> = model
                .current_records()
                .iter()
                .filter(|(offset, _)| *offset >= start)
                .cloned()
                .collect();
            assert_eq!(contents(&log), wanted, "seed {seed}");
            assert_epoch_cache_matches_batches(&log, seed);
        }
    }
    (log, bench)
}

fn run_random_operations_and_crashes(seed: u64) {
    let mut rng = Rng::new(seed);
    let disk = SimDisk::new();
    let mut model = PossibleLogContents::new();
    for life in 0..6 {
        drop(run_random_operations(
            &disk, &mut model, &mut rng, seed, life, 60,
        ));
        if rng.chance(80) {
            disk.crash(rng.next_u64());
        } else {
            disk.kill();
            model.expect_all_records();
        }
    }
}

/// Appends a few records, some of which may be flushed, and then lets a sync fail.
fn append_until_a_sync_fails(
    disk: &SimDisk,
    bench: &Bench,
    log: &mut PartitionLog,
    model: &mut PossibleLogContents,
    leader: u16,
    rng: &mut Rng,
) {
    for _ in 0..rng.below(6) {
        append_random_batch(log, model, leader, rng);
        bench.flush(log);
    }
    for _ in 0..rng.below(12) {
        append_random_batch(log, model, leader, rng);
    }
    if rng.chance(70) {
        disk.make_rewrites_vain();
    }
    disk.fail_next_syncs(1);
    if rng.chance(50) {
        bench.flush(log);
    } else {
        bench.settle();
    }
    model.update_after_flush(log, false);
    // A disk that fails one sync may also have failed the writes to other files.
    disk.fail_write_backs(rng.next_u64());
}

/// Draws the circumstances of the recovery after a failed sync.
fn prepare_restart(disk: &SimDisk, model: &mut PossibleLogContents, rng: &mut Rng, seed: u64) {
    // In the next two cases, the scan does not write the batches again before it compares them.
    if rng.chance(15) {
        disk.limit_space(Some(1 << 20));
    }
    if rng.chance(15) {
        let dir = Path::new("/data").join(format!("{TOPIC}-0"));
        let names = disk.mount().list(&dir).unwrap();
        for name in names.iter().filter(|name| name.ends_with(".log")) {
            disk.hard_link(&dir.join(name), &Path::new("/backup").join(name));
        }
    }
    let drops_pages = rng.chance(60);
    if drops_pages {
        disk.drop_pages(5 + rng.below(25), rng.next_u64());
    }
    if rng.chance(20) {
        // The power fails during the recovery, or right after it.
        disk.crash_in(rng.below(40), rng.next_u64());
        if let Ok(bench) = start_directory(disk, seed) {
            bench.recover(&random_config(rng));
        }
        disk.crash(rng.next_u64());
    } else if !drops_pages {
        model.expect_all_records();
    }
}

fn run_random_operations_and_failed_syncs(seed: u64) -> DiskCounts {
    let mut rng = Rng::new(seed);
    let disk = SimDisk::new();
    let mut model = PossibleLogContents::new();
    for life in 0..6 {
        // Long runs would mostly delete the recovered records before the next failure.
        let steps = if rng.chance(70) { 3 } else { 30 };
        let (mut log, bench) =
            run_random_operations(&disk, &mut model, &mut rng, seed, life, steps);
        let fails_sync = life == 0 || rng.chance(50);
        if fails_sync {
            append_until_a_sync_fails(&disk, &bench, &mut log, &mut model, life, &mut rng);
            disk.kill();
            drop((log, bench));
            prepare_restart(&disk, &mut model, &mut rng, seed);
        } else {
            disk.crash(rng.next_u64());
        }
    }
    disk.counts()
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("OTTLA_SEEDS").map_or(300, |seeds| seeds.parse().unwrap())
}

#[test]
fn the_log_after_a_crash_is_a_prefix_that_includes_every_flushed_record() {
    seeds().for_each(run_random_operations_and_crashes);
}

/// Invariants S1 and S7: what recovery keeps after a failed sync is on the disk, even if writing it
/// again is in vain or the kernel drops its pages (decision 0004).
#[test]
fn the_log_after_a_failed_sync_is_a_prefix_that_survives_the_next_crash() {
    let counts: Vec<_> = seeds()
        .map(run_random_operations_and_failed_syncs)
        .collect();
    assert!(counts.iter().any(|it| it.vain_writes > 0));
    assert!(counts.iter().any(|it| it.dropped_pages > 0));
}
