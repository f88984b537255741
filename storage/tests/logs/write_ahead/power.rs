//! Runs one workload many times, with a power failure at a different disk operation each time, and
//! a second failure during recovery. No acknowledged record may be lost (invariant S6), and no
//! removed record may reappear (invariant S12).
//!
//! The steps of `Workload` return `None` when they notice that the power has failed, which stops
//! the workload.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::batch::BatchBuilder;
use ottla_storage::journal::LogKey;
use ottla_storage::log::PartitionLog;
use ottla_storage::log_dir::Repair;
use ottla_storage::{DirectoryId, LogId};
use uuid::Uuid;

use crate::compaction::support::{clean_with, cleaner_tools, config, keyed_batch};
use crate::support::*;

/// A record's offset and value. Values are unique, so a truncated record differs from a later
/// record at the same offset.
type Record = (i64, String);

/// The expected contents of a log after a power failure: every record in `required`, and no record
/// outside `allowed`.
#[derive(Default)]
struct ExpectedRecords {
    required: BTreeSet<Record>,
    allowed: BTreeSet<Record>,
}

struct Workload {
    disk: SimDisk,
    dirs: Vec<Bench>,
    /// Each open log, with the position of its data directory in `dirs`.
    logs: BTreeMap<LogKey, (PartitionLog, usize)>,
    expected_records: BTreeMap<LogKey, ExpectedRecords>,
    epoch: u16,
    records_written: u32,
}

fn start_data_dirs(disk: &SimDisk) -> Option<Vec<Bench>> {
    let start = |(path, id)| {
        let started = start_with(Arc::new(disk.mount()), Path::new(path), |options| {
            options.new_id = DirectoryId::new(Uuid::from_u128(id));
            options.tuning.write_ahead_file_bytes = 3000;
        });
        let bench = started.ok()?;
        bench.recover(&config());
        bench.dir.allow_write_ahead_log(true);
        Some(bench)
    };
    [("/a", 1), ("/b", 2)].into_iter().map(start).collect()
}

impl Workload {
    fn new(disk: &SimDisk) -> Self {
        Self {
            dirs: start_data_dirs(disk).unwrap(),
            disk: disk.clone(),
            logs: BTreeMap::new(),
            expected_records: BTreeMap::new(),
            epoch: 1,
            records_written: 0,
        }
    }

    fn run(&mut self) -> Option<()> {
        let recreated = LogKey {
            log: LogId::new(Uuid::from_u128(u128::MAX / 7)),
            ..key(1)
        };
        for partition in 0..3 {
            self.open_log(key(partition), 0)?;
        }
        self.append_and_flush(5)?;
        self.truncate_log_by(key(0), 2)?;
        self.epoch += 1;
        self.append_and_flush(4)?;
        // This truncation removes a whole segment, and the new active segment reuses its file name.
        self.truncate_log_by(key(0), 4)?;
        self.append_and_flush(12)?;
        self.delete_log(key(1))?;
        self.open_log(recreated, 0)?;
        self.append_and_flush(4)?;
        // The replica leaves this broker and comes back empty.
        self.delete_log(recreated)?;
        self.open_log(recreated, 0)?;
        self.append_and_flush(3)?;
        self.move_log_to_dir(key(2), 1)?;
        self.truncate_log_by(key(2), 2)?;
        self.append_and_flush(3)?;
        self.move_log_to_dir(key(2), 0)?;
        self.write_until_roll(key(0))?;
        self.compact_log(key(0))?;
        self.write_until_roll(key(2))?;
        self.expire_sealed_segments(key(2))?;
        self.append_and_flush(3)?;
        self.repair_log(key(0))?;
        self.append_and_flush(3)?;
        self.flush_on_full_disk()?;
        self.append_and_flush(3)?;
        self.dirs[0].dir.allow_write_ahead_log(false);
        self.append_and_flush(1)?;
        self.dirs[0].dir.allow_write_ahead_log(true);
        self.append_and_flush(3)?;
        self.append_and_request_flush()?;
        self.disk.fail_next_syncs(1);
        self.run_jobs_and_expect_flushed_records()?;
        assert!(self.dirs[0].dir.failure().is_some());
        Some(())
    }

    /// Runs the pending I/O jobs of both data directories, and adds newly flushed records to
    /// `required`. Returns `None` if the power failed.
    fn run_jobs_and_expect_flushed_records(&mut self) -> Option<()> {
        let ends = |logs: &BTreeMap<LogKey, (PartitionLog, usize)>| -> Vec<i64> {
            let logs = logs.values();
            logs.map(|(log, _)| log.flushed_end().get()).collect()
        };
        let before = ends(&self.logs);
        self.dirs.iter().for_each(|bench| bench.dir.run_pending());
        for ((key, from), to) in self.logs.keys().zip(before).zip(ends(&self.logs)) {
            let ExpectedRecords { required, allowed } = self.expected_records.get_mut(key).unwrap();
            let flushed = allowed.iter().filter(|(at, _)| (from..to).contains(at));
            required.extend(flushed.cloned());
        }
        (self.disk.counts().crashes == 0).then_some(())
    }

    fn open_log(&mut self, key: LogKey, dir: usize) -> Option<()> {
        self.expected_records.entry(key).or_default();
        let log = self.dirs[dir].create(key, &config()).ok()?;
        self.logs.insert(key, (log, dir));
        self.run_jobs_and_expect_flushed_records()
    }

    /// Appends one record to each log, and requests a flush. The record key is always "key", so
    /// that compaction has records to remove.
    fn append_and_request_flush(&mut self) -> Option<()> {
        for (key, (log, _)) in &mut self.logs {
            self.records_written += 1;
            let value = format!("value {}", self.records_written);
            let builder = BatchBuilder::new()
                .base_offset(log.log_end())
                .leader_epoch(epoch(self.epoch));
            let batch = keyed_batch(builder, &[("key", Some(&value))], 1_000_000);
            let expected = self.expected_records.get_mut(key).unwrap();
            expected.allowed.insert((log.log_end().get(), value));
            log.append_as_follower(&batch, arrival().now).ok()?;
            log.request_flush();
        }
        Some(())
    }

    fn append_and_flush(&mut self, rounds: u32) -> Option<()> {
        for _ in 0..rounds {
            self.append_and_request_flush()?;
            self.run_jobs_and_expect_flushed_records()?;
        }
        Some(())
    }

    /// Writes until the log rolls, which seals a segment that has records in the write-ahead log.
    fn write_until_roll(&mut self, key: LogKey) -> Option<()> {
        self.append_and_flush(3)?;
        let base = self.log(key).view().active_base();
        while self.log(key).view().active_base() == base {
            self.append_and_flush(1)?;
        }
        Some(())
    }

    fn log(&mut self, key: LogKey) -> &mut PartitionLog {
        &mut self.logs.get_mut(&key).unwrap().0
    }

    /// Runs `removal`, and updates which records the log must have (`required`) and may have
    /// (`allowed`) after a crash. `is_kept` tells which offsets survive. A removed record leaves
    /// `required` when the removal begins, and leaves `allowed` when the removal's I/O jobs have
    /// finished.
    fn remove_records_and_update_expected(
        &mut self,
        key: LogKey,
        is_kept: impl Fn(i64) -> bool,
        removal: impl FnOnce(&mut Self) -> Option<()>,
    ) -> Option<()> {
        let expected = self.expected_records.get_mut(&key).unwrap();
        expected.required.retain(|(at, _)| is_kept(*at));
        removal(self)?;
        self.run_jobs_and_expect_flushed_records()?;
        let expected = self.expected_records.get_mut(&key).unwrap();
        expected.allowed.retain(|(at, _)| is_kept(*at));
        Some(())
    }

    fn truncate_log_by(&mut self, key: LogKey, records: u64) -> Option<()> {
        let end = self.log(key).log_end().saturating_sub(records);
        let cut = |it: &mut Self| it.log(key).truncate_to(end, arrival().now).ok().map(drop);
        self.remove_records_and_update_expected(key, |at| at < end.get(), cut)
    }

    fn delete_log(&mut self, key: LogKey) -> Option<()> {
        let delete = |it: &mut Self| {
            let (log, dir) = it.logs.remove(&key).unwrap();
            let dir = &it.dirs[dir].dir;
            dir.delete(key, Some(log), Duration::ZERO, Box::new(drop));
            Some(())
        };
        self.remove_records_and_update_expected(key, |_| false, delete)
    }

    fn expire_sealed_segments(&mut self, key: LogKey) -> Option<()> {
        let start = self.log(key).view().active_base();
        let expire = |it: &mut Self| {
            it.log(key).advance_log_start(start);
            it.log(key).apply_retention(arrival().now, start);
            Some(())
        };
        self.remove_records_and_update_expected(key, |at| at >= start.get(), expire)
    }

    fn compact_log(&mut self, key: LogKey) -> Option<()> {
        let last_sealed = self.log(key).view().active_base().get() - 1;
        let clean = |it: &mut Self| {
            let (log, dir) = it.logs.get_mut(&key).unwrap();
            log.note_high_watermark(log.log_end());
            let cleaned = clean_with(log, &it.dirs[*dir], &cleaner_tools(), |_, _, _| {});
            cleaned.ok().map(drop)
        };
        self.remove_records_and_update_expected(key, |at| at >= last_sealed, clean)
    }

    fn move_log_to_dir(&mut self, key: LogKey, to: usize) -> Option<()> {
        let (log, from) = self.logs.remove(&key).unwrap();
        let future = self.dirs[to].dir.begin_future(&self.dirs[from].dir, key);
        let view = log.view();
        self.dirs[from].dir.close(log, Box::new(drop));
        self.run_jobs_and_expect_flushed_records()?;
        future.ok()??.finish(&view).ok()?;
        let source = &self.dirs[from].dir;
        source.delete(key, None, Duration::ZERO, Box::new(drop));
        self.run_jobs_and_expect_flushed_records()?;
        self.open_log(key, to)
    }

    fn repair_log(&mut self, key: LogKey) -> Option<()> {
        let (log, dir) = self.logs.remove(&key).unwrap();
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let done = Box::new(move |repaired| sender.send(repaired).unwrap());
        self.dirs[dir].dir.repair(log, Repair::Salvage, done);
        self.run_jobs_and_expect_flushed_records()?;
        let log = receiver.try_recv().unwrap().log.unwrap();
        self.logs.insert(key, (log, dir));
        Some(())
    }

    /// Leaves only 200 bytes of disk space during a flush, so that the disk becomes full. Then
    /// frees the space again.
    fn flush_on_full_disk(&mut self) -> Option<()> {
        self.append_and_request_flush()?;
        self.disk.limit_space(Some(200));
        self.run_jobs_and_expect_flushed_records()?;
        assert!(self.dirs[0].dir.is_disk_full());
        self.disk.limit_space(None);
        self.dirs[0].clock.advance(Duration::from_secs(2));
        self.run_jobs_and_expect_flushed_records()
    }

    /// Runs recovery on `disk`, and asserts that each log has all `required` records and only
    /// `allowed` records. If a move has left a log in both data directories, both copies are
    /// checked.
    fn recover_and_assert_expected_records(&self, disk: &SimDisk, case: &str) {
        let dirs = start_data_dirs(disk).unwrap();
        for (key, expected) in &self.expected_records {
            let homes: Vec<_> = dirs
                .iter()
                .filter(|it| it.dir.log(*key).is_some())
                .collect();
            let may_be_gone = expected.required.is_empty();
            assert!(may_be_gone || !homes.is_empty(), "{case}: {key} is gone");
            for home in homes {
                let log = home.create(*key, &config()).unwrap();
                assert_eq!(log.view().holes().next(), None, "{case}: {key}");
                let found: BTreeSet<Record> = contents(&log).into_iter().collect();
                let lost = expected.required.difference(&found).next();
                assert_eq!(lost, None, "{case}: {key} has lost a record");
                let returned = found.difference(&expected.allowed).next();
                assert_eq!(returned, None, "{case}: a record has returned to {key}");
                home.close(log);
            }
        }
    }
}

#[test]
fn a_power_failure_at_any_step_neither_loses_nor_resurrects_records() {
    let rounds = std::env::var("OTTLA_SEEDS").map_or(1, |seeds| seeds.parse().unwrap());
    for round in 0..rounds {
        for call in 0.. {
            let case = format!("round {round}, call {call}");
            let seed = round * 10_000 + call;
            let disk = SimDisk::new();
            let mut workload = Workload::new(&disk);
            disk.crash_in(call, seed);
            let has_finished = workload.run().is_some();
            assert_eq!(has_finished, disk.counts().crashes == 0, "{case}");
            disk.crash(seed);
            workload.recover_and_assert_expected_records(&disk.fork(), &case);
            disk.crash_in(seed % 41, seed);
            drop(start_data_dirs(&disk));
            disk.crash(seed);
            workload.recover_and_assert_expected_records(
                &disk,
                &format!("{case}, and during the recovery"),
            );
            if has_finished {
                assert!(call > 500, "{case}");
                break;
            }
        }
    }
}
