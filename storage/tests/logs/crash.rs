//! Runs random sequences of operations and power failures on a simulated disk. After each failure,
//! the recovered log must:
//! - be a prefix of the appended records, and include all flushed records (invariants S6, S1);
//! - have the right leader epochs (invariant R6).

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_sim_disk::rng::Rng;
use ottla_storage::Offset;
use ottla_storage::log::{FlushConfig, LogConfig, PartitionLog, RetentionConfig, SegmentConfig};
use ottla_storage::log_dir::LogDirOptions;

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

/// Simulates one run of the broker. It recovers the log, performs random operations, and ends
/// without a clean shutdown.
fn run_random_operations_until_crash(
    disk: &SimDisk,
    model: &mut PossibleLogContents,
    rng: &mut Rng,
    seed: u64,
    leader: u16,
) {
    // With an odd seed, use the settings of a directory with very many logs. Idle files are closed,
    // and small logs get no index files and no producer snapshot.
    let is_frugal = seed % 2 == 1;
    let tune = |options: &mut LogDirOptions| {
        options.tuning.write_ahead_file_bytes = 2000;
        if is_frugal {
            (options.tuning.open_files, options.tuning.crowded_from) = (6, 0);
        }
    };
    let bench = start_with(Arc::new(disk.mount()), Path::new("/data"), tune).unwrap();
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
    for step in 0..rng.below(60) {
        if is_frugal && step % 5 == 4 {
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
}

fn run_random_operations_and_crashes(seed: u64) {
    let mut rng = Rng::new(seed);
    let disk = SimDisk::new();
    let mut model = PossibleLogContents::new();
    for life in 0..6 {
        run_random_operations_until_crash(&disk, &mut model, &mut rng, seed, life);
        if rng.chance(80) {
            disk.crash(rng.next_u64());
        } else {
            // Killing the process preserves the page cache, so no record may be lost. To check
            // that, the model treats all records as flushed. It does not do so while a truncation
            // is pending, when the log has more than one possible history.
            disk.kill();
            if let [only] = model.histories.as_slice() {
                let end = only
                    .last()
                    .map_or(model.log_start, |(offset, _)| offset + 1);
                model.flushed = model.flushed.max(end);
            }
        }
    }
}

#[test]
fn the_log_after_a_crash_is_a_prefix_that_includes_every_flushed_record() {
    let seeds = std::env::var("OTTLA_SEEDS")
        .ok()
        .and_then(|seeds| seeds.parse().ok())
        .unwrap_or(300);
    for seed in 0..seeds {
        run_random_operations_and_crashes(seed);
    }
}
