//! Tests of one replica with a real log on a simulated disk. They check the results of requests and
//! the `View` that readers see.
//!
//! The data directory of a `TestBroker` has no I/O threads, so a test calls `run_io` to perform the
//! pending I/O.

use std::path::PathBuf;
use std::sync::atomic::AtomicI64;
use std::task::Waker;
use std::time::Duration;

use bytes::BytesMut;
use ottla_config::{Layers, NodeConfig, Sources, TopicConfig};
use ottla_metadata::{PartitionEpoch, PartitionImage, RecoveryState};
use ottla_platform::sync::Mutex;
use ottla_sim_disk::SimDisk;
use ottla_storage::batch::{BatchBuilder, BatchView, NewRecord, ProducerStamp};
use ottla_storage::log_dir::{LogDir, LogDirOptions, Tuning};
use ottla_storage::time::WallMillis;
use ottla_storage::{LeaderEpoch, ProducerEpoch, ReadLimits, Sequence};
use ottla_telemetry::clock;

use super::replicas::Outbound;
use super::request::{
    Acks, AskedBy, Asker, Batch, DeleteRecords, Done, Holding, Produce, Request, RequestError,
    Writer,
};
use super::view::{Change, Led};
use super::*;

mod agenda;
mod backlog;
mod damage;
mod directories;
mod directory_moves;
mod duplicates;
mod first_batches;
mod flushes;
mod giving_way;
mod handovers;
mod new_copies;
mod outsiders;

/// Records the result of each request as text.
#[derive(Debug, Default)]
struct RecordedResults(Mutex<Vec<Option<String>>>);

impl RecordedResults {
    fn result_of(&self, part: usize) -> Option<String> {
        self.0.lock().get(part).cloned().flatten()
    }
}

impl Asker for RecordedResults {
    fn decided(&self, part: usize, outcome: Result<Done, RequestError>) {
        let text = match outcome {
            Ok(done) => format!("at {} from {}", done.base_offset, done.log_start),
            Err(error) => error.to_string(),
        };
        let mut heard = self.0.lock();
        assert!(heard[part].is_none(), "W2: one answer for part {part}");
        heard[part] = Some(text);
    }
}

#[derive(Debug, Default)]
struct RecordedViewChanges(Mutex<Vec<Change>>);

impl Watch for RecordedViewChanges {
    fn changed(&self, change: Change) {
        self.0.lock().push(change);
    }
}

/// The system's clocks, each shifted by an adjustable number of milliseconds.
#[derive(Debug, Default)]
struct ShiftedClock {
    mono: AtomicU64,
    wall: AtomicI64,
}

impl ShiftedClock {
    fn advance_monotonic(&self, time: Duration) {
        self.mono
            .fetch_add(time.as_millis().try_into().unwrap(), Ordering::Relaxed);
    }
}

impl Clock for ShiftedClock {
    fn mono(&self) -> MonoMillis {
        MonoMillis::from_millis(clock::mono().as_millis() + self.mono.load(Ordering::Relaxed))
    }

    fn wall(&self) -> WallMillis {
        WallMillis::from_millis(clock::wall().as_millis() + self.wall.load(Ordering::Relaxed))
    }
}

struct TestBroker {
    disk: SimDisk,
    clock: Arc<ShiftedClock>,
    proposals: Mutex<tokio::sync::mpsc::UnboundedReceiver<isr_change::IsrProposal>>,
    dir: Arc<LogDir>,
    replicas: Replicas,
    /// The replica worker's queue, which `run_io` processes.
    work_queue: Mutex<mpsc::Receiver<Arc<Replica>>>,
    heard: Arc<RecordedResults>,
    leader_epoch: u16,
    is_handing_over: bool,
    flags: Vec<(String, String)>,
}

const LOCAL_BROKER: BrokerId = BrokerId::from_wire(1).unwrap();
const OTHER_BROKER: BrokerId = BrokerId::from_wire(2).unwrap();

fn replica_key() -> ReplicaKey {
    ReplicaKey {
        topic: TopicId::new(uuid::Uuid::from_u128(7 << 64)),
        partition: PartitionIndex::ZERO,
    }
}

/// Returns an `Outbound` and the receiver of its work queue, which the tests process themselves.
/// The other queues have no receivers.
fn outbound_with_work_queue() -> (Outbound, mpsc::Receiver<Arc<Replica>>) {
    #[expect(
        clippy::disallowed_methods,
        reason = "the tests work the line off themselves"
    )]
    let (work, work_queue) = mpsc::channel();
    let outbound = Outbound {
        isr_proposals: isr_change::queue().0,
        fetch_orders: following::queue().0,
        work,
        clock: Arc::new(clock::SystemClock),
        counters: Arc::default(),
    };
    (outbound, work_queue)
}

impl TestBroker {
    fn new(flags: &[(&str, &str)]) -> Self {
        let flags = flags
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
        Self::start_on_disk(SimDisk::new(), flags)
    }

    fn start_on_disk(disk: SimDisk, flags: Vec<(String, String)>) -> Self {
        let world = Self::start_without_recovery(disk, flags);
        world.replicas.recover().unwrap();
        world
    }

    /// Starts on `disk` without running the recovery scans.
    fn start_without_recovery(disk: SimDisk, flags: Vec<(String, String)>) -> Self {
        let map = Arc::new(ReplicaMap::default());
        let clock = Arc::new(ShiftedClock::default());
        let mut options = LogDirOptions::new(
            PathBuf::from("/data"),
            Arc::new(disk.mount()),
            clock.clone(),
            map.clone(),
            1,
        );
        options.tuning = Tuning {
            threads: 0,
            ballast_bytes: 0,
            ..Tuning::default()
        };
        let dir = Arc::new(LogDir::start(options).unwrap());
        let config = NodeConfig::load(&Sources {
            flags: flags.clone(),
            ..Sources::default()
        });
        let config = config.unwrap();
        let (mut outbound, work_queue) = outbound_with_work_queue();
        let (isr_proposals, proposals) = isr_change::queue();
        (outbound.clock, outbound.isr_proposals) = (clock.clone(), isr_proposals);
        let settings = (config.storage, config.replica.lag_max);
        let replicas = Replicas::new(LOCAL_BROKER, map, vec![dir.clone()], settings, outbound);
        let world = Self {
            disk,
            clock,
            proposals: Mutex::new(proposals),
            dir,
            replicas,
            work_queue: Mutex::new(work_queue),
            heard: Arc::default(),
            leader_epoch: 0,
            is_handing_over: false,
            flags,
        };
        world.become_leader();
        world
    }

    fn topic_config(&self) -> TopicConfig {
        let sources = Sources {
            flags: self.flags.clone(),
            ..Sources::default()
        };
        let config = NodeConfig::load(&sources).unwrap();
        TopicConfig::resolve(&Layers::of_static(&config.values))
    }

    fn become_leader(&self) {
        self.apply_metadata_with_leader(replica_key(), Some(LOCAL_BROKER));
    }

    fn apply_metadata_with_leader(&self, key: ReplicaKey, leader: Option<BrokerId>) {
        self.apply_metadata_with_replicas(key, leader, &[LOCAL_BROKER], &[LOCAL_BROKER]);
    }

    /// Begins an epoch in which this broker and another one are in sync.
    fn elect_one_of_two(&mut self, leader: BrokerId) {
        let both = [LOCAL_BROKER, OTHER_BROKER];
        self.leader_epoch += 1;
        self.apply_metadata_with_replicas(replica_key(), Some(leader), &both, &both);
        self.run_io();
    }

    fn acknowledge_as_other_broker(&self, offset: u32) {
        self.replica().follower_fetched(FollowerFetch {
            follower: OTHER_BROKER,
            broker_epoch: None,
            is_eligible: true,
            judged_by: ImageVersion(1),
            leader_epoch: LeaderEpoch::from(self.leader_epoch),
            offset: offset.into(),
            log_start: Offset::ZERO,
            leader_end: self.leader_view().log.log_end(),
            sent_end: None,
        });
    }

    fn apply_metadata_with_replicas(
        &self,
        key: ReplicaKey,
        leader: Option<BrokerId>,
        replicas: &[BrokerId],
        isr: &[BrokerId],
    ) {
        self.apply_partition(key, &self.partition_image(leader, replicas, isr));
    }

    fn partition_image(
        &self,
        leader: Option<BrokerId>,
        replicas: &[BrokerId],
        isr: &[BrokerId],
    ) -> PartitionImage {
        PartitionImage {
            replicas: replicas.to_vec(),
            directories: vec![self.dir.id(); replicas.len()],
            lost_in: Vec::new(),
            isr: isr.to_vec(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            adding_replicas: Vec::new(),
            removing_replicas: Vec::new(),
            leader,
            leader_epoch: LeaderEpoch::from(self.leader_epoch),
            partition_epoch: PartitionEpoch::ZERO,
            recovery_state: RecoveryState::Recovered,
            unclean_epoch: None,
            outsider_epoch: None,
            is_handing_over: self.is_handing_over,
        }
    }

    fn apply_partition(&self, key: ReplicaKey, partition: &PartitionImage) {
        self.replicas.apply(
            vec![PartitionChange {
                key,
                topic: &Arc::from("t"),
                partition,
                config: &self.topic_config(),
            }],
            &ottla_metadata::MetadataImage::default(),
        );
    }

    fn replica(&self) -> Arc<Replica> {
        self.replicas
            .find(replica_key().topic, replica_key().partition)
            .unwrap()
    }

    /// Runs all pending work of the I/O thread and of the replica worker.
    fn run_io(&self) {
        loop {
            self.dir.run_pending();
            let Ok(replica) = self.work_queue.lock().try_recv() else {
                return;
            };
            replica.work_for(1);
        }
    }

    /// Creates a broker whose log already exists, and is empty and open.
    fn with_open_log(flags: &[(&str, &str)]) -> Self {
        let world = Self::new(flags);
        let made = Arc::new(Mutex::new(None));
        let tell = made.clone();
        let done = move |log: Result<_, _>| *tell.lock() = log.ok();
        let log_key = Replicas::log_key(replica_key());
        let config = Arc::default();
        world.dir.create(log_key, "t", config, Box::new(done));
        world.run_io();
        let log = made.lock().take().unwrap();
        world.dir.close(log, Box::new(|result| result.unwrap()));
        world.run_io();
        world.replica().ask_open();
        world.run_io();
        world
    }

    fn submit_request(&self, request: impl FnOnce(AskedBy) -> Request) -> usize {
        let part = {
            let mut heard = self.heard.0.lock();
            heard.push(None);
            heard.len() - 1
        };
        let mut submission = Submission::from(request(AskedBy {
            asker: self.heard.clone(),
            part,
        }));
        assert!(
            self.replica()
                .poll_submit(&mut submission, Waker::noop())
                .is_ready()
        );
        part
    }

    fn produce(&self, acks: Acks, wait: Duration) -> usize {
        self.produce_bytes(acks, wait, &batch(1, 10))
    }

    fn produce_bytes(&self, acks: Acks, wait: Duration, batch: &[u8]) -> usize {
        self.produce_with_memory_reservation(None, acks, wait, batch)
    }

    fn produce_with_memory_reservation(
        &self,
        holding: Option<Holding>,
        acks: Acks,
        wait: Duration,
        batch: &[u8],
    ) -> usize {
        let batch = Batch {
            writer: Writer::Client,
            bytes: BytesMut::from(batch),
            accepts_zstd: true,
            checked: None,
            topic_deleted_at: None,
            holding,
            guard: request::OrderGuard::new(&self.replica(), batch),
        };
        let deadline = clock::mono().saturating_add(wait);
        self.submit_request(|by| {
            Request::Produce(Produce {
                batch,
                acks,
                deadline,
                by,
            })
        })
    }

    fn delete_records_before(&self, before: Option<Offset>) -> usize {
        let deadline = clock::mono().saturating_add(LONG_TIMEOUT);
        self.submit_request(|by| {
            Request::DeleteRecords(DeleteRecords {
                before,
                deadline,
                by,
            })
        })
    }

    fn result_of(&self, part: usize) -> Option<String> {
        self.heard.result_of(part)
    }

    fn leader_view(&self) -> Led {
        match &**self.replica().view() {
            View::Led(led) => led.clone(),
            other => panic!("not led: {other:?}"),
        }
    }

    /// Returns the offset and the leader epoch of each batch that a consumer can read.
    fn visible_batch_offsets_and_epochs(&self) -> Vec<(i64, i32)> {
        let led = self.leader_view();
        let limits = ReadLimits {
            bytes_max: u64::MAX,
            upper_bound: led.high_watermark(),
            is_one_batch_due: true,
        };
        let bytes = led
            .log
            .read(led.log.log_start(), limits)
            .unwrap()
            .read_to_vec()
            .unwrap();
        let mut rest = &bytes[..];
        let mut batches = Vec::new();
        while !rest.is_empty() {
            let batch = BatchView::parse(rest).unwrap();
            let header = batch.header();
            batches.push((
                header.base_offset().get(),
                LeaderEpoch::to_wire(header.leader_epoch()),
            ));
            rest = &rest[batch.bytes().len()..];
        }
        batches
    }
}

/// A timeout that tests exceed by advancing the clock. It is long enough not to expire by itself
/// between two lines of a test.
const SHORT_TIMEOUT: Duration = Duration::from_secs(10);
const LONG_TIMEOUT: Duration = Duration::from_mins(1);

/// A batch with one record, always from the same producer.
fn idempotent_batch(sequence: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new().producer(ProducerStamp {
        id: ProducerId::from_wire(7).unwrap(),
        epoch: ProducerEpoch::ZERO,
        base_sequence: Sequence::from_wire(sequence),
    });
    let record = NewRecord {
        timestamp: clock::wall(),
        ..NewRecord::default()
    };
    builder.append(&record).unwrap();
    builder.build().unwrap()
}

fn batch(count: usize, size: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    let value = vec![b'v'; size];
    for _ in 0..count {
        let record = NewRecord {
            timestamp: clock::wall(),
            value: Some(&value),
            ..NewRecord::default()
        };
        builder.append(&record).unwrap();
    }
    builder.build().unwrap()
}

#[expect(
    clippy::unnecessary_wraps,
    reason = "compared with what may not have been said yet"
)]
fn expected_result(text: &str) -> Option<String> {
    Some(text.to_owned())
}

/// The first produce request triggers the creation of the log, and waits until the log is open.
#[test]
fn a_log_is_created_by_its_first_write() {
    let world = TestBroker::new(&[]);
    assert!(matches!(**world.replica().view(), View::Closed));
    let part = world.produce(Acks::All, LONG_TIMEOUT);
    assert_eq!(world.result_of(part), None, "there is none yet");
    world.run_io();
    assert_eq!(world.result_of(part), expected_result("at 0 from 0"));
    assert_eq!(world.visible_batch_offsets_and_epochs(), [(0, 0)]);
}

/// Regression: merely asking for a topic's offsets made the broker create and sync a directory for
/// each of the topic's partitions.
#[test]
fn reading_an_unwritten_partition_creates_no_files() {
    let mut world = TestBroker::new(&[]);
    let before = world.disk.counts();
    world.replica().ask_open();
    let led = world.leader_view();
    let bounds = (led.log.log_start(), led.log.log_end(), led.high_watermark());
    assert_eq!(bounds, (Offset::ZERO, Offset::ZERO, Offset::ZERO));
    assert!(world.visible_batch_offsets_and_epochs().is_empty());
    assert_eq!(world.delete_records_before(None), 0);
    assert_eq!(world.result_of(0), expected_result("at 0 from 0"));
    world.leader_epoch = 3;
    world.become_leader();
    let end_of = |epoch: u16| {
        let found = world
            .leader_view()
            .log
            .end_offset_for(LeaderEpoch::from(epoch));
        found.map(|found| (found.epoch.get(), found.end.get()))
    };
    assert_eq!((end_of(3), end_of(4)), (Some((3, 0)), None));
    world.replica().attend(Chore::Retain);
    world.run_io();
    assert_eq!((world.disk.counts(), world.dir.log_count()), (before, 0));
    // The first record gets leader epoch 3, although that epoch began before the log had any files.
    let part = world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    assert_eq!(world.result_of(part), expected_result("at 0 from 0"));
    assert_eq!(world.visible_batch_offsets_and_epochs(), [(0, 3)]);
    let end_of_first = world
        .leader_view()
        .log
        .end_offset_for(LeaderEpoch::from(3_u16));
    assert_eq!(end_of_first.map(|found| found.end.get()), Some(1));
}

/// Regression: if the disk was full when a follower had to truncate its log, the replica stayed
/// offline until the next start.
#[test]
fn a_follower_retries_a_truncation_that_failed_on_a_full_disk() {
    let mut world = TestBroker::new(&[]);
    world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    world.leader_epoch = 1;
    world.apply_metadata_with_leader(replica_key(), BrokerId::from_wire(2));
    let end = || match &**world.replica().view() {
        View::Followed(followed) => followed.log.log_end(),
        other => panic!("not followed: {other:?}"),
    };
    for is_full in [true, false] {
        world.disk.refuse_writes(is_full);
        world.replica().leader_said(FromLeader {
            leader_epoch: LeaderEpoch::from(1_u16),
            offset: Offset::from(1_u32),
            answer: following::Answer::OutOfRange {
                start: Offset::ZERO,
                end: Offset::ZERO,
            },
        });
        assert_eq!(end(), Offset::from(u32::from(is_full)));
    }
}

/// Regression: a follower's log ended with records that diverged from the new leader's history, and
/// the leader's log start was exactly the follower's log end. The leader no longer knew the leader
/// epochs below its log start, so it reported no divergence. The follower therefore kept the
/// divergent records and their producer state.
#[test]
fn a_follower_discards_its_log_if_the_leader_cannot_detect_a_divergence() {
    // The follower fetches one record in leader epoch 3, and learns the high watermark `committed`.
    // Then the leader of `epoch` reports that its log starts right after that record. The follower
    // must discard its log only if the record was uncommitted and the epoch has changed. `left` is
    // the expected last epoch of the follower's log, which is `None` for a discarded log.
    for (epoch, committed, left) in [(4_u16, 0_u32, None), (4, 1, Some(3)), (3, 0, Some(3))] {
        let mut world = TestBroker::with_open_log(&[]);
        let mut records = batch(1, 10);
        records[12..16].copy_from_slice(&3_i32.to_be_bytes());
        for (epoch, at, records, committed) in
            [(3, 0_u32, records, committed), (epoch, 1, Vec::new(), 1)]
        {
            world.leader_epoch = epoch;
            world.apply_metadata_with_leader(replica_key(), BrokerId::from_wire(2));
            world.replica().leader_said(FromLeader {
                leader_epoch: LeaderEpoch::from(epoch),
                offset: Offset::from(at),
                answer: following::Answer::Records {
                    records: records.into(),
                    state: following::LeaderState {
                        high_watermark: Offset::from(committed),
                        log_start: Offset::from(at),
                    },
                },
            });
        }
        let View::Followed(followed) = &*world.replica().view_owned() else {
            panic!("not followed")
        };
        assert_eq!(followed.log.log_start().get(), 1);
        assert_eq!(followed.log.last_epoch().map(LeaderEpoch::get), left);
    }
}

/// A follower creates no files until its leader sends the first record.
#[test]
fn a_follower_creates_its_log_when_the_first_record_arrives() {
    let mut world = TestBroker::new(&[]);
    world.leader_epoch = 1;
    world.apply_metadata_with_leader(replica_key(), BrokerId::from_wire(2));
    world.replica().ask_open();
    let goes_on_at = || match &**world.replica().view() {
        View::Followed(followed) => (followed.is_fetchable, followed.goes_on_at()),
        other => panic!("not followed: {other:?}"),
    };
    let state = |high_watermark: u32| following::LeaderState {
        high_watermark: Offset::from(high_watermark),
        log_start: Offset::ZERO,
    };
    let say = |answer| {
        world.replica().leader_said(FromLeader {
            leader_epoch: LeaderEpoch::from(1_u16),
            offset: Offset::ZERO,
            answer,
        });
    };
    say(following::Answer::Records {
        records: bytes::Bytes::new(),
        state: state(0),
    });
    assert_eq!(goes_on_at(), (true, (Offset::ZERO, None)));
    assert_eq!(world.dir.log_count(), 0);
    let mut records = batch(1, 10);
    records[12..16].copy_from_slice(&1_i32.to_be_bytes());
    let first = || following::Answer::Records {
        records: records.clone().into(),
        state: state(1),
    };
    say(first());
    assert_eq!(
        goes_on_at(),
        (false, (Offset::ZERO, None)),
        "it is being made"
    );
    world.run_io();
    assert_eq!(goes_on_at(), (true, (Offset::ZERO, None)));
    say(first());
    let last_epoch = Some(LeaderEpoch::from(1_u16));
    assert_eq!(goes_on_at(), (true, (Offset::from(1_u32), last_epoch)));
}

/// Regression: batches that timed out during a long recovery scan were still appended afterwards,
/// once for each of the client's retries.
#[test]
fn a_request_waiting_for_its_log_times_out() {
    let world = TestBroker::new(&[]);
    let in_time = world.produce(Acks::All, LONG_TIMEOUT);
    let late = world.produce(Acks::All, SHORT_TIMEOUT);
    world.clock.advance_monotonic(SHORT_TIMEOUT * 2);
    assert_eq!(world.result_of(late), None);
    world.replica().tick();
    assert!(world.result_of(late).is_some());
    assert_eq!(world.result_of(in_time), None);
    world.run_io();
    assert_eq!(world.result_of(in_time), expected_result("at 0 from 0"));
    assert_eq!(world.visible_batch_offsets_and_epochs(), [(0, 0)]);
}

/// A waiting batch counts against the memory budget until it is appended or times out.
#[test]
fn a_batch_holds_its_memory_budget_until_appended_or_dropped() {
    let world = TestBroker::new(&[("flush.on.ack", "true")]);
    let holding: Holding = Arc::new("a share");
    let produce = |wait| {
        let holding = Some(holding.clone());
        world.produce_with_memory_reservation(holding, Acks::All, wait, &batch(1, 10))
    };
    let appended = produce(LONG_TIMEOUT);
    let dropped = produce(SHORT_TIMEOUT);
    assert_eq!(Arc::strong_count(&holding), 3);
    world.clock.advance_monotonic(SHORT_TIMEOUT * 2);
    world.replica().tick();
    assert!(world.result_of(dropped).is_some());
    assert_eq!(Arc::strong_count(&holding), 2);
    world.dir.run_pending();
    assert_eq!(Arc::strong_count(&holding), 2);
    world.replica().work_for(4);
    assert_eq!(Arc::strong_count(&holding), 1);
    assert_eq!(world.result_of(appended), None, "it waits for its flush");
}

#[test]
fn requests_waiting_for_a_log_run_in_order() {
    let world = TestBroker::new(&[]);
    let first = world.produce(Acks::None, LONG_TIMEOUT);
    let delete = world.delete_records_before(None);
    let second = world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    assert_eq!(world.result_of(first), expected_result("at 0 from 0"));
    assert_eq!(world.result_of(delete), expected_result("at 0 from 1"));
    assert_eq!(world.result_of(second), expected_result("at 1 from 1"));
}

/// Regression: each failure to create a log woke the waiting requests, which retried at once and
/// kept a data core fully busy.
#[test]
fn a_failed_log_creation_is_retried_after_a_pause() {
    let world = TestBroker::new(&[]);
    world.disk.limit_space(Some(0));
    let start = clock::mono();
    let refused = world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    let offline = expected_result("the partition's directory is offline");
    assert_eq!(world.result_of(refused), offline);
    assert_eq!(
        world.leader_view().log.log_end(),
        Offset::ZERO,
        "it can be read"
    );
    world.disk.limit_space(None);
    let is_refused = || {
        let part = world.produce(Acks::All, LONG_TIMEOUT);
        world.run_io();
        world.result_of(part) == offline
    };
    assert!(is_refused() || clock::mono().since(start) >= OPEN_PAUSE);
    while is_refused() {
        assert!(
            clock::mono().since(start) < LONG_TIMEOUT,
            "it is never made"
        );
        std::thread::park_timeout(Duration::from_millis(20));
    }
    assert_eq!(world.leader_view().log.log_end(), Offset::from(1_u32));
}

/// Regression: if a log's path was occupied, creating the log was retried only when another log was
/// opened or deleted. The creation could therefore wait for ever, and block the node's shutdown.
#[test]
fn creating_a_log_whose_path_is_taken_is_retried_without_blocking_shutdown() {
    let taken = || {
        let world = TestBroker::new(&[]);
        let earlier = ottla_storage::LogId::new(uuid::Uuid::from_u128(9 << 64));
        let text = ottla_storage::partition_metadata::encode(earlier);
        let path = PathBuf::from("/data/t-0/partition.metadata");
        world.disk.plant(&path, text.into_bytes());
        let refused = world.produce(Acks::All, LONG_TIMEOUT);
        world.run_io();
        assert!(world.result_of(refused).is_some());
        (world, path)
    };
    let (world, _) = taken();
    world.close_logs();

    let (world, path) = taken();
    let start = clock::mono();
    ottla_storage::fs::Fs::remove(&world.disk.mount(), &path).unwrap();
    loop {
        let served = world.produce(Acks::All, LONG_TIMEOUT);
        world.run_io();
        if world.result_of(served) == expected_result("at 0 from 0") {
            return;
        }
        assert!(
            clock::mono().since(start) < LONG_TIMEOUT,
            "it is never made"
        );
        std::thread::park_timeout(Duration::from_millis(20));
    }
}

/// A replica without a leader refuses requests with `NotLeader`. That must stop when this broker
/// becomes the leader.
#[test]
fn a_leaderless_partition_is_served_once_this_broker_is_elected() {
    let world = TestBroker::new(&[]);
    let key = ReplicaKey {
        partition: PartitionIndex::from_wire(1).unwrap(),
        ..replica_key()
    };
    world.apply_metadata_with_leader(key, None);
    let replica = world.replicas.find(key.topic, key.partition).unwrap();
    replica.tick();
    assert!(matches!(
        **replica.view(),
        View::Refused(Refusal::NotLeader)
    ));
    world.apply_metadata_with_leader(key, Some(LOCAL_BROKER));
    assert!(matches!(**replica.view(), View::Closed));
}

/// Invariants R7, R4: records acknowledged with `acks=all` are visible, with the leader's epoch and
/// with consecutive offsets.
#[test]
fn appends_are_visible_when_they_are_acknowledged() {
    let world = TestBroker::with_open_log(&[]);
    for (count, at) in [(3, 0), (1, 3), (2, 4)] {
        let part = world.produce_bytes(Acks::All, LONG_TIMEOUT, &batch(count, 5));
        assert_eq!(
            world.result_of(part),
            expected_result(&format!("at {at} from 0"))
        );
    }
    assert_eq!(
        world.visible_batch_offsets_and_epochs(),
        [(0, 0), (3, 0), (4, 0)]
    );
    assert_eq!(world.leader_view().high_watermark(), Offset::from(6_u32));
}

/// With `flush.on.ack`, records are neither acknowledged nor visible until they are flushed. Only
/// `acks=0` completes earlier.
#[test]
fn with_flush_on_ack_nothing_is_acknowledged_before_its_flush() {
    let world = TestBroker::with_open_log(&[("flush.on.ack", "true")]);
    let all = world.produce(Acks::All, LONG_TIMEOUT);
    let leader = world.produce(Acks::Leader, LONG_TIMEOUT);
    let none = world.produce(Acks::None, LONG_TIMEOUT);
    assert_eq!(
        (world.result_of(all), world.result_of(leader)),
        (None, None)
    );
    assert_eq!(world.result_of(none), expected_result("at 2 from 0"));
    assert!(world.visible_batch_offsets_and_epochs().is_empty(), "R7");
    world.run_io();
    assert_eq!(world.result_of(all), expected_result("at 0 from 0"));
    world.run_io();
    assert_eq!(world.result_of(leader), expected_result("at 1 from 0"));
    assert_eq!(world.visible_batch_offsets_and_epochs().len(), 3);
}

/// Regression: with `flush.messages=1`, a write was acknowledged before its fsync. Kafka's users
/// rely on that setting for durability.
#[test]
fn the_flush_messages_setting_delays_acknowledgements_only_if_it_is_one() {
    for (count, before_flush) in [("1", None), ("2", expected_result("at 0 from 0"))] {
        let world = TestBroker::with_open_log(&[("log.flush.interval.messages", count)]);
        let part = world.produce(Acks::Leader, LONG_TIMEOUT);
        assert_eq!(world.result_of(part), before_flush);
        world.run_io();
        assert_eq!(world.result_of(part), expected_result("at 0 from 0"));
    }
}

/// Invariant S7: a failed sync takes the directory offline, and no pending write is acknowledged.
#[test]
fn a_failed_flush_fails_pending_and_later_writes() {
    let world = TestBroker::with_open_log(&[("flush.on.ack", "true")]);
    world.disk.fail_next_syncs(1);
    let part = world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    assert_eq!(
        world.result_of(part),
        expected_result("the partition's directory is offline")
    );
    let later = world.produce(Acks::Leader, LONG_TIMEOUT);
    assert_eq!(
        world.result_of(later),
        expected_result("the partition's directory is offline")
    );
    assert!(matches!(
        **world.replica().view(),
        View::Refused(Refusal::Offline)
    ));
}

/// Appends fail while the disk is full, and existing records stay readable (design decision 0022).
#[test]
fn a_full_disk_refuses_appends_and_stays_readable() {
    let world = TestBroker::with_open_log(&[]);
    let first = world.produce(Acks::All, LONG_TIMEOUT);
    world.disk.limit_space(Some(20));
    let refused = world.produce_bytes(Acks::All, LONG_TIMEOUT, &batch(1, 5000));
    assert_eq!(world.result_of(first), expected_result("at 0 from 0"));
    assert_eq!(
        world.result_of(refused),
        expected_result("the write failed: no space left on the disk")
    );
    let refused = world.produce(Acks::Leader, LONG_TIMEOUT);
    assert_eq!(
        world.result_of(refused),
        expected_result("no space left on the disk")
    );
    assert_eq!(world.visible_batch_offsets_and_epochs(), [(0, 0)]);
}

#[test]
fn an_invalid_batch_does_not_fail_the_others_in_its_write() {
    let world = TestBroker::new(&[]);
    let good = world.produce(Acks::All, LONG_TIMEOUT);
    let mut damaged = batch(1, 10);
    *damaged.last_mut().unwrap() ^= 1;
    let bad = world.produce_bytes(Acks::All, LONG_TIMEOUT, &damaged);
    let none = world.produce_bytes(Acks::All, LONG_TIMEOUT, b"");
    let also_good = world.produce(Acks::All, LONG_TIMEOUT);
    // All four requests wait for the log to be created, and are then processed together.
    world.run_io();
    assert_eq!(world.result_of(good), expected_result("at 0 from 0"));
    assert!(
        world.result_of(bad).unwrap().contains("crc"),
        "{:?}",
        world.result_of(bad)
    );
    assert!(world.result_of(none).is_some());
    assert_eq!(world.result_of(also_good), expected_result("at 1 from 0"));
    assert_eq!(world.visible_batch_offsets_and_epochs(), [(0, 0), (1, 0)]);
}

#[test]
fn batches_that_exceed_one_write_together_are_appended_in_order() {
    let world = TestBroker::new(&[]);
    let parts: Vec<_> = (0..5)
        .map(|_| world.produce_bytes(Acks::All, LONG_TIMEOUT, &batch(1, 600_000)))
        .collect();
    world.run_io();
    for (at, part) in parts.into_iter().enumerate() {
        assert_eq!(
            world.result_of(part),
            expected_result(&format!("at {at} from 0"))
        );
    }
    assert_eq!(world.visible_batch_offsets_and_epochs().len(), 5);
}

#[test]
fn a_produce_awaiting_a_flush_times_out_at_its_deadline() {
    let world = TestBroker::with_open_log(&[("flush.on.ack", "true")]);
    let part = world.produce(Acks::All, Duration::ZERO);
    world.replica().tick();
    let late = "timed out waiting for all in-sync replicas to acknowledge the write";
    assert_eq!(world.result_of(part), expected_result(late));
    // The flush finishes after the timeout, and must not answer the request a second time.
    world.run_io();
    assert_eq!(world.visible_batch_offsets_and_epochs().len(), 1);
}

#[test]
fn a_new_leader_epoch_refuses_pending_writes_and_stamps_new_batches() {
    let mut world = TestBroker::with_open_log(&[("flush.on.ack", "true")]);
    let old = world.produce(Acks::All, LONG_TIMEOUT);
    world.leader_epoch = 1;
    world.become_leader();
    assert_eq!(
        world.result_of(old),
        expected_result("this broker does not lead the partition")
    );
    let new = world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    assert_eq!(world.result_of(new), expected_result("at 1 from 0"));
    assert_eq!(world.visible_batch_offsets_and_epochs(), [(0, 0), (1, 1)]);
    assert_eq!(world.leader_view().state.epoch_start, Offset::from(1_u32));
}

#[test]
fn deleted_records_are_gone_for_readers() {
    let world = TestBroker::with_open_log(&[]);
    for _ in 0..5 {
        world.produce(Acks::All, LONG_TIMEOUT);
    }
    let part = world.delete_records_before(Some(Offset::from(3_u32)));
    assert_eq!(world.result_of(part), expected_result("at 0 from 3"));
    assert_eq!(world.visible_batch_offsets_and_epochs(), [(3, 0), (4, 0)]);
    let all = world.delete_records_before(None);
    assert_eq!(world.result_of(all), expected_result("at 0 from 5"));
    let beyond = world.delete_records_before(Some(Offset::from(6_u32)));
    assert_eq!(
        world.result_of(beyond),
        expected_result("the offset is out of the partition's range")
    );
}

#[test]
fn watchers_are_notified_of_the_number_of_newly_visible_bytes() {
    let world = TestBroker::with_open_log(&[]);
    let seen = Arc::new(RecordedViewChanges::default());
    let watching = world.replica().watch(seen.clone());
    let bytes = batch(2, 30);
    world.produce_bytes(Acks::Leader, LONG_TIMEOUT, &bytes);
    let expected = Change {
        visible_bytes: u64::try_from(bytes.len()).unwrap(),
        appended_bytes: u64::try_from(bytes.len()).unwrap(),
        is_other: false,
    };
    assert_eq!(*seen.0.lock(), [expected]);
    drop(watching);
    world.produce(Acks::Leader, LONG_TIMEOUT);
    assert_eq!(seen.0.lock().len(), 1);
}

/// A deleted partition's log must be removed, so that a new topic with the same name starts empty.
#[test]
fn a_deleted_partition_refuses_requests_and_its_log_is_removed() {
    let world = TestBroker::with_open_log(&[]);
    world.produce(Acks::All, LONG_TIMEOUT);
    let replica = world.replica();
    world
        .replicas
        .delete(&[replica_key()], Refusal::Gone, |_| None);
    assert!(
        world
            .replicas
            .find(replica_key().topic, replica_key().partition)
            .is_none()
    );
    assert!(matches!(**replica.view(), View::Refused(Refusal::Gone)));
    world.run_io();
    assert_eq!(world.dir.log_count(), 0);
}

#[test]
fn deleting_a_partition_during_log_creation_leaves_no_log() {
    let world = TestBroker::new(&[]);
    let part = world.produce(Acks::All, LONG_TIMEOUT);
    let replica = world.replica();
    world
        .replicas
        .delete(&[replica_key()], Refusal::Gone, |_| None);
    world.run_io();
    world.run_io();
    assert_eq!(
        world.result_of(part),
        expected_result("the partition is not on this broker")
    );
    assert_eq!(world.dir.log_count(), 0);
    drop(replica);
}

/// Invariant S6: records that were flushed and acknowledged survive a power cut.
#[test]
fn flushed_records_survive_a_power_cut() {
    for seed in 0..20 {
        let flags = [("flush.on.ack", "true")];
        let world = TestBroker::with_open_log(&flags);
        let mut acknowledged = 0;
        for _ in 0..4 {
            let part = world.produce(Acks::All, LONG_TIMEOUT);
            world.run_io();
            assert!(world.result_of(part).unwrap().starts_with("at"));
            acknowledged += 1;
        }
        world.produce(Acks::All, LONG_TIMEOUT);
        let disk = world.disk.clone();
        let flags = world.flags.clone();
        disk.crash(seed);
        drop(world);
        let world = TestBroker::start_on_disk(disk, flags);
        world.replica().ask_open();
        world.run_io();
        assert!(
            world.visible_batch_offsets_and_epochs().len() >= acknowledged,
            "seed {seed}: {:?}",
            world.visible_batch_offsets_and_epochs()
        );
    }
}

/// After an unclean shutdown, a log is scanned before it is opened. Its requests wait, and are
/// served after the scan.
#[test]
fn requests_wait_for_the_recovery_scan_of_their_log() {
    let world = TestBroker::with_open_log(&[("flush.on.ack", "true")]);
    world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    world.produce(Acks::All, LONG_TIMEOUT);
    let disk = world.disk.clone();
    let flags = world.flags.clone();
    disk.crash(3);
    drop(world);
    let world = TestBroker::start_without_recovery(disk, flags);
    let part = world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    assert_eq!(world.result_of(part), None);
    assert!(matches!(**world.replica().view(), View::Closed));
    world.replicas.recover().unwrap();
    world.run_io();
    world.run_io();
    assert!(
        world.result_of(part).unwrap().starts_with("at"),
        "{:?}",
        world.result_of(part)
    );
}

/// Retention also applies to a log that has not been opened since a restart. The log stays closed.
#[test]
fn retention_applies_to_a_closed_log() {
    let flags = |bytes| {
        [
            ("log.segment.bytes", "1048576"),
            ("log.retention.bytes", bytes),
        ]
    };
    let mut world = TestBroker::with_open_log(&flags("1"));
    for _ in 0..3 {
        world.produce_bytes(Acks::All, LONG_TIMEOUT, &batch(1, 900_000));
        world.run_io();
    }
    let log_start = |world: &TestBroker| {
        world.replica().attend(Chore::Retain);
        world.run_io();
        assert!(matches!(**world.replica().view(), View::Closed));
        let log = world.dir.log(Replicas::log_key(replica_key()));
        log.unwrap().log_start
    };
    world = world.restart_cleanly();
    // Regression: after one failed attempt to open a log, retention skipped that log permanently.
    world.disk.spend_descriptors(true);
    world.replica().ask_open();
    world.run_io();
    world.disk.spend_descriptors(false);
    let replica = world.replica();
    replica.allow_open_retry_at(MonoMillis::from_millis(0));
    drop(replica);
    assert_eq!(log_start(&world), Offset::from(2_u32));
    let flags = flags("0").map(|(key, value)| (key.to_owned(), value.to_owned()));
    world.flags = flags.into();
    world
        .replicas
        .configure(replica_key(), &world.topic_config());
    assert_eq!(log_start(&world), Offset::from(3_u32));
    world.replica().ask_open();
    world.run_io();
    let next = world.produce(Acks::All, LONG_TIMEOUT);
    assert_eq!(world.result_of(next), expected_result("at 3 from 3"));
}

impl TestBroker {
    /// Shuts down cleanly with broker epoch 3, and starts again on the same disk.
    fn restart_cleanly(self) -> Self {
        self.close_logs();
        let Self {
            disk,
            dir,
            replicas,
            flags,
            ..
        } = self;
        drop(replicas);
        let dir = Arc::into_inner(dir).expect("nobody holds the directory any more");
        dir.stop(3).unwrap();
        Self::start_on_disk(disk, flags)
    }

    /// Closes all logs while running the directory's I/O. Hangs if a partition never finishes
    /// closing.
    fn close_logs(&self) {
        std::thread::scope(|scope| {
            let closing = scope.spawn(|| self.replicas.close());
            while !closing.is_finished() {
                self.run_io();
                std::thread::yield_now();
            }
        });
    }
}

/// Regression: a leader that could not create its log answered "not the leader". That misled the
/// client, which refreshed its metadata only to be sent to the same broker again.
#[test]
fn a_leader_that_cannot_create_its_log_reports_a_storage_error() {
    let world = TestBroker::new(&[]);
    world.disk.limit_space(Some(0));
    let part = world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    let offline = expected_result("the partition's directory is offline");
    assert_eq!(world.result_of(part), offline);
    let again = world.produce(Acks::All, LONG_TIMEOUT);
    assert_eq!(world.result_of(again), offline);
}

/// Shuts down with a log that is offline, was never opened, is being created, or awaits its
/// recovery scan. A failure shows as a hang.
#[test]
fn a_shutdown_does_not_wait_for_logs_that_cannot_be_closed() {
    let offline = TestBroker::with_open_log(&[("flush.on.ack", "true")]);
    offline.disk.fail_next_syncs(1);
    offline.produce(Acks::All, LONG_TIMEOUT);
    offline.run_io();
    offline.close_logs();

    let closed = TestBroker::new(&[]);
    closed.close_logs();

    let opening = TestBroker::new(&[]);
    opening.produce(Acks::All, LONG_TIMEOUT);
    opening.close_logs();

    let dirty = TestBroker::with_open_log(&[]);
    dirty.produce(Acks::All, LONG_TIMEOUT);
    let disk = dirty.disk.clone();
    let flags = dirty.flags.clone();
    disk.crash(1);
    drop(dirty);
    let waiting = TestBroker::start_without_recovery(disk, flags);
    waiting.replica().ask_open();
    waiting.run_io();
    waiting.close_logs();
}

#[test]
fn a_clean_stop_closes_every_log() {
    let world = TestBroker::with_open_log(&[]);
    world.produce(Acks::All, LONG_TIMEOUT);
    let again = world.restart_cleanly();
    assert_eq!(again.dir.clean_broker_epoch(), Some(3));
    again.replica().ask_open();
    again.run_io();
    assert_eq!(again.visible_batch_offsets_and_epochs(), [(0, 0)]);
}

/// KAFKA-7415: a leader must record its epoch before its first write, or it cannot tell followers
/// where the earlier epochs end.
#[test]
fn a_leader_records_its_epoch_start_before_its_first_write() {
    let mut world = TestBroker::with_open_log(&[]);
    world.produce(Acks::Leader, LONG_TIMEOUT);
    world.leader_epoch = 2;
    world.become_leader();
    let end_of = |world: &TestBroker, epoch: u16| {
        let found = world
            .leader_view()
            .log
            .end_offset_for(LeaderEpoch::from(epoch));
        found.map(|found| (found.epoch.get(), found.end.get()))
    };
    assert_eq!(end_of(&world, 2), Some((2, 1)));
    assert_eq!(end_of(&world, 0), Some((0, 1)));
}

/// KAFKA-15510: after an empty response, a follower must still send its last epoch, or the leader
/// cannot detect a divergence.
#[test]
fn an_empty_fetch_response_keeps_the_followers_last_epoch() {
    let mut world = TestBroker::with_open_log(&[]);
    world.leader_epoch = 3;
    world.apply_metadata_with_leader(replica_key(), BrokerId::from_wire(2));
    let goes_on_at = || match &**world.replica().view() {
        View::Followed(followed) => followed.goes_on_at(),
        other => panic!("not followed: {other:?}"),
    };
    let mut records = batch(1, 10);
    // Write the leader epoch into the batch header, as a leader does.
    records[12..16].copy_from_slice(&3_i32.to_be_bytes());
    for records in [records, Vec::new()] {
        world.replica().leader_said(FromLeader {
            leader_epoch: LeaderEpoch::from(3_u16),
            offset: goes_on_at().0,
            answer: following::Answer::Records {
                records: records.into(),
                state: following::LeaderState {
                    high_watermark: Offset::ZERO,
                    log_start: Offset::ZERO,
                },
            },
        });
    }
    let last_epoch = Some(LeaderEpoch::from(3_u16));
    assert_eq!(goes_on_at(), (Offset::from(1_u32), last_epoch));
}
