//! Tests that a log keeps its producers through kills, whatever has deleted their records.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::batch::{BatchBuilder, EndTxnMarker, ProducerStamp};
use ottla_storage::log::{LogConfig, PartitionLog, RetentionConfig};
use ottla_storage::producer_state::{AppendOrigin, AppendedBatch, ProducerEntry, TxnContext};
use ottla_storage::{Clock as _, Offset, ProducerEpoch, ProducerId, Sequence};
use proptest::prelude::*;

use crate::compaction::support::{DATA, file, keyed_batch};
use crate::support::*;

const RETENTION: Duration = Duration::from_secs(10);

/// A producer's id, epoch, last sequence, last batch, and the start of its open transaction.
type Producer = (
    ProducerId,
    Option<ProducerEpoch>,
    Option<Sequence>,
    Option<(Offset, Offset)>,
    Option<Offset>,
);

fn producers_of(log: &PartitionLog) -> Vec<Producer> {
    let offsets = |batch: AppendedBatch| (batch.base_offset, batch.last_offset);
    let all = log.producers().iter().map(|(id, entry)| {
        (
            id,
            entry.epoch(),
            entry.last_sequence(),
            entry.last_batch().map(offsets),
            entry.txn_first_offset(),
        )
    });
    all.collect()
}

fn config() -> Arc<LogConfig> {
    let retention = RetentionConfig {
        age: Some(RETENTION),
        ..RetentionConfig::default()
    };
    Arc::new(LogConfig {
        retention,
        ..LogConfig::clone(&small_config())
    })
}

/// One log on a simulated disk.
struct Node {
    disk: SimDisk,
    /// Whether the log leaves out the snapshots that it may, as with many logs and many producers.
    saves_snapshots: bool,
    bench: Bench,
    log: PartitionLog,
}

impl Node {
    fn start(disk: SimDisk, saves_snapshots: bool) -> Self {
        let bench = Self::start_directory(&disk, saves_snapshots);
        let log = bench.create(key(0), &config()).unwrap();
        Self {
            disk,
            saves_snapshots,
            bench,
            log,
        }
    }

    fn start_directory(disk: &SimDisk, saves_snapshots: bool) -> Bench {
        let bench = start_with(Arc::new(disk.mount()), Path::new(DATA), |options| {
            if saves_snapshots {
                options.tuning.crowded_from = 0;
            }
        });
        let bench = bench.unwrap();
        if saves_snapshots {
            bench.dir.allow_cheap_rolls(true);
            bench.dir.treat_files_as_large();
        }
        bench.recover(&config());
        bench
    }

    /// The disk as a kill leaves it, without the work that is still queued for the I/O thread.
    fn killed_disk(&self) -> SimDisk {
        let killed = self.disk.fork();
        killed.kill();
        killed
    }

    fn after_kill(&self) -> Self {
        Self::start(self.killed_disk(), self.saves_snapshots)
    }

    fn stamp(&self, id: i64, raises_epoch: bool) -> ProducerStamp {
        let id = ProducerId::from_wire(id).unwrap();
        let known = self.log.producers().get(id);
        let epoch = known.map_or(0, |it| it.epoch().unwrap().get()) + i16::from(raises_epoch);
        let last_sequence = known.and_then(ProducerEntry::last_sequence);
        ProducerStamp {
            id,
            epoch: ProducerEpoch::from_wire(epoch).unwrap(),
            base_sequence: Some(last_sequence.map_or(Sequence::ZERO, Sequence::next)),
        }
    }

    /// Producers with even ids use transactions.
    fn send(&mut self, id: i64) {
        let builder = BatchBuilder::new()
            .producer(self.stamp(id, false))
            .transactional(id % 2 == 0);
        let value = "x".repeat(100);
        let batch = keyed_batch(builder, &[("a", Some(&value)), ("b", None)], 1_000_000);
        append(&mut self.log, epoch(1), batch).unwrap();
    }

    fn end_transaction(&mut self, id: i64, is_commit: bool, raises_epoch: bool) {
        let stamp = ProducerStamp {
            base_sequence: None,
            ..self.stamp(id, raises_epoch)
        };
        let marker = EndTxnMarker {
            is_commit,
            coordinator_epoch: 0,
        };
        let batch = BatchBuilder::end_txn(stamp, marker, arrival().now).unwrap();
        let batch = batch.build().unwrap();
        let origin = AppendOrigin::Coordinator;
        append_as(
            &mut self.log,
            epoch(1),
            batch,
            origin,
            TxnContext::default(),
        )
        .unwrap();
    }

    fn delete_records(&mut self, before: Offset) {
        self.log.advance_log_start(before);
        self.log.remove_passed(arrival().now);
    }

    /// Lets all records expire.
    fn apply_retention(&mut self) {
        let later = arrival().now.saturating_add(2 * RETENTION);
        self.log.apply_retention(later, self.log.log_end());
    }

    /// Lets all records expire after a kill, before the log is opened again.
    fn after_retention_of_closed_log(&mut self) -> Self {
        self.log.note_high_watermark(self.log.log_end());
        self.log.request_flush();
        self.bench.settle();
        let disk = self.killed_disk();
        let bench = Self::start_directory(&disk, self.saves_snapshots);
        bench.clock.advance(2 * RETENTION);
        bench.dir.retain(key(0), config(), Box::new(|| ()));
        bench.dir.run_pending();
        disk.kill();
        Self::start(disk, self.saves_snapshots)
    }

    /// Appends a batch that the next leader lacks, and truncates it.
    fn send_and_truncate(&mut self, id: i64) {
        let end = self.log.log_end();
        self.send(id);
        self.log.truncate_to(end, self.bench.clock.wall()).unwrap();
        self.bench.dir.run_pending();
        assert!(self.log.is_ready());
    }
}

#[derive(Clone, Debug)]
enum Step {
    Send(i64),
    End(i64, bool, bool),
    /// Deletes all but this many of the last offsets.
    DeleteRecords(u64),
    Retention,
    RetentionOfClosedLog,
    RunJobs,
    Kill,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => (0..6_i64).prop_map(Step::Send),
        4 => (0..3_i64, any::<bool>(), any::<bool>())
            .prop_map(|(half, is_commit, raises)| Step::End(2 * half, is_commit, raises)),
        3 => (0..12_u64).prop_map(Step::DeleteRecords),
        1 => Just(Step::Retention),
        1 => Just(Step::RetentionOfClosedLog),
        3 => Just(Step::RunJobs),
        1 => Just(Step::Kill),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    /// Invariant S13. Regression: recovery replayed only the batches from the log start on, and
    /// retention could remove a log's last segment without a snapshot.
    #[test]
    fn s13_after_a_kill_each_producer_keeps_its_epoch_last_batch_and_open_transaction(
        steps in prop::collection::vec(step(), 1..50),
        saves_snapshots in any::<bool>(),
    ) {
        let mut node = Node::start(SimDisk::new(), saves_snapshots);
        for step in steps {
            let before = producers_of(&node.log);
            match step {
                Step::Send(id) => node.send(id),
                Step::End(id, is_commit, raises) => node.end_transaction(id, is_commit, raises),
                Step::DeleteRecords(left) => node.delete_records(node.log.log_end().saturating_sub(left)),
                Step::Retention => node.apply_retention(),
                Step::RetentionOfClosedLog => node = node.after_retention_of_closed_log(),
                Step::RunJobs => node.bench.dir.run_pending(),
                Step::Kill => node = node.after_kill(),
            }
            let expected = producers_of(&node.log);
            if !matches!(step, Step::Send(_) | Step::End(..)) {
                prop_assert_eq!(&expected, &before);
            }
            prop_assert_eq!(producers_of(&node.after_kill().log), expected);
        }
    }
}

/// A worker deletes its finished job, and the commit marker stays.
fn node_with_purged_job() -> Node {
    let mut node = Node::start(SimDisk::new(), false);
    node.send(0);
    node.end_transaction(0, true, false);
    node.delete_records(offset(2));
    node
}

#[test]
fn retention_of_a_closed_log_without_a_snapshot_keeps_its_producers() {
    let mut node = node_with_purged_job();
    let emptied = node.after_retention_of_closed_log();
    assert_eq!(emptied.log.log_start(), node.log.log_end());
    assert_eq!(producers_of(&emptied.log), producers_of(&node.log));
}

/// Regression: a former leader forgot all producers if its log was truncated back to its start.
#[test]
fn a_truncation_to_the_log_start_keeps_the_producers_of_deleted_records() {
    for removes_segment in [false, true] {
        let mut node = node_with_purged_job();
        node.log.advance_log_start(node.log.log_end());
        if removes_segment {
            node.log.remove_passed(arrival().now);
        }
        let expected = producers_of(&node.log);
        node.send_and_truncate(0);
        assert_eq!(producers_of(&node.log), expected, "{removes_segment}");
        node.bench.dir.run_pending();
        assert_eq!(producers_of(&node.after_kill().log), expected);
        node.log.assign_epoch(epoch(1));
        node.send(1);
        assert_eq!(
            producers_of(&node.after_kill().log),
            producers_of(&node.log)
        );
    }
}

/// A follower restarts its log at its own end if its last records may differ from the leader's.
#[test]
fn a_restarted_log_forgets_its_producers_even_if_a_kill_leaves_the_old_segments() {
    for has_run_jobs in [false, true] {
        let mut node = Node::start(SimDisk::new(), false);
        node.send(0);
        let end = node.log.log_end();
        node.log.restart_at(end, arrival().now).unwrap();
        if has_run_jobs {
            node.bench.dir.run_pending();
        }
        let log = node.after_kill().log;
        assert_eq!(log.log_end(), end);
        assert_eq!(producers_of(&log), [], "{has_run_jobs}");
    }
}

#[test]
fn damage_below_the_log_start_costs_no_record_and_leaves_no_transaction_open() {
    let mut node = Node::start(SimDisk::new(), true);
    node.send(0);
    node.end_transaction(0, true, false);
    for _ in 0..12 {
        node.send(1);
    }
    node.bench.settle();
    // Without `remove_passed`, the first segment stays.
    node.log
        .advance_log_start(node.log.log_end().saturating_sub(2));
    let disk = node.killed_disk();
    for name in node.bench.files() {
        if name.ends_with(".snapshot") {
            disk.lose(&file(&name));
        }
    }
    disk.corrupt(&file(&format!("{:020}.log", 0)), |bytes| bytes[250] ^= 1);
    let log = Node::start(disk, true).log;
    assert_eq!(log.log_end(), node.log.log_end());
    assert_eq!(log.view().holes().count(), 0);
    assert!(!log.view().is_suspect());
    assert_eq!(log.producers().first_open_transaction(), None);
    assert_eq!(log.producers().len(), 1);
}
