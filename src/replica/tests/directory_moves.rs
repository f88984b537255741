//! Tests that move a replica between two data directories of one broker. The directories have real
//! I/O threads.

use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::JoinHandle;

use ottla_metadata::ids::DIRECTORY_UNASSIGNED;

use super::*;
use crate::directory_moves::MoveRefusal;
use crate::worker;

struct TwoDiskBroker {
    disks: [SimDisk; 2],
    dirs: Vec<Arc<LogDir>>,
    replicas: Arc<Replicas>,
    moving: JoinHandle<()>,
}

/// Sends the result of one request to a channel.
#[derive(Debug)]
struct ResultSender(SyncSender<Result<Offset, String>>);

impl Asker for ResultSender {
    fn decided(&self, _part: usize, outcome: Result<Done, RequestError>) {
        let outcome = outcome.map(|done| done.base_offset);
        self.0
            .send(outcome.map_err(|error| error.to_string()))
            .unwrap();
    }
}

impl TwoDiskBroker {
    fn start_on_disks(disks: [SimDisk; 2]) -> Self {
        let map = Arc::new(ReplicaMap::default());
        let dirs = disks.iter().map(|disk| {
            let mut options = LogDirOptions::new(
                PathBuf::from("/data"),
                Arc::new(disk.mount()),
                Arc::new(clock::SystemClock),
                map.clone(),
                1,
            );
            options.tuning = Tuning {
                threads: 1,
                ballast_bytes: 0,
                ..Tuning::default()
            };
            Arc::new(LogDir::start(options).unwrap())
        });
        let dirs: Vec<_> = dirs.collect();
        let config = NodeConfig::load(&Sources::default()).unwrap();
        let outbound = Outbound {
            work: worker::start().unwrap(),
            ..outbound_with_work_queue().0
        };
        let settings = (config.storage, config.replica.lag_max);
        let replicas = Replicas::new(LOCAL_BROKER, map, dirs.clone(), settings, outbound);
        let replicas = Arc::new(replicas);
        replicas.recover().unwrap();
        let moving = replicas.start_directory_moves(|| true).unwrap();
        Self {
            disks,
            dirs,
            replicas,
            moving,
        }
    }

    fn become_leader_in_directory(&self, directory: DirectoryId) -> Arc<Replica> {
        let partition = PartitionImage {
            replicas: vec![LOCAL_BROKER],
            directories: vec![directory],
            lost_in: Vec::new(),
            isr: vec![LOCAL_BROKER],
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            adding_replicas: Vec::new(),
            removing_replicas: Vec::new(),
            leader: Some(LOCAL_BROKER),
            leader_epoch: LeaderEpoch::ZERO,
            partition_epoch: PartitionEpoch::ZERO,
            recovery_state: RecoveryState::Recovered,
            unclean_epoch: None,
            outsider_epoch: None,
            is_handing_over: false,
        };
        let config = NodeConfig::load(&Sources::default()).unwrap();
        self.replicas.apply(
            vec![PartitionChange {
                key: replica_key(),
                topic: &Arc::from("t"),
                partition: &partition,
                config: &TopicConfig::resolve(&Layers::of_static(&config.values)),
            }],
            &ottla_metadata::MetadataImage::default(),
        );
        self.replicas
            .find(replica_key().topic, replica_key().partition)
            .unwrap()
    }

    /// Plays the controller's part in a move: if the broker has a new directory to report for the
    /// replica, puts that directory into the metadata. Returns whether all moves have finished.
    fn advance_moves(&self) -> bool {
        if self.replicas.in_doubt().take().contains(&replica_key()) {
            self.become_leader_in_directory(self.replicas.lies_in(replica_key()).unwrap());
        }
        self.replicas.directory_moves().futures().is_empty()
    }

    fn dir_id(&self, at: usize) -> DirectoryId {
        self.dirs[at].id()
    }

    fn has_log(&self, at: usize) -> bool {
        self.dirs[at]
            .log(Replicas::log_key(replica_key()))
            .is_some()
    }

    fn stop(self) -> [SimDisk; 2] {
        self.replicas.directory_moves().stop();
        self.moving.join().unwrap();
        self.replicas.close();
        for dir in &self.dirs {
            dir.stop(1).unwrap();
        }
        drop(self.dirs);
        self.disks.iter().for_each(SimDisk::kill);
        self.disks
    }
}

fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = clock::mono();
    while !is_so() {
        assert!(clock::mono().since(begun) < LONG_TIMEOUT, "never: {what}");
        std::thread::yield_now();
    }
}

fn produce(replica: &Arc<Replica>, size: usize) -> Receiver<Result<Offset, String>> {
    let (tell, told) = mpsc::sync_channel(1);
    let produce = Produce {
        batch: Batch {
            writer: Writer::Client,
            bytes: BytesMut::from(&*batch(1, size)),
            accepts_zstd: true,
            checked: None,
            topic_deleted_at: None,
            holding: None,
            guard: None,
        },
        acks: Acks::All,
        deadline: clock::mono().saturating_add(LONG_TIMEOUT),
        by: AskedBy {
            asker: Arc::new(ResultSender(tell)),
            part: 0,
        },
    };
    let mut submission = Submission::from(Request::Produce(produce));
    wait_until("room in the queue", || {
        let submitted = replica.poll_submit(&mut submission, Waker::noop());
        submitted.is_ready()
    });
    told
}

fn committed_batch_offsets(replica: &Replica) -> Vec<i64> {
    let View::Led(led) = &**replica.view() else {
        panic!("not led");
    };
    let mut found = Vec::new();
    let mut at = led.log.log_start();
    while at < led.high_watermark() {
        let limits = ReadLimits {
            bytes_max: 1 << 20,
            upper_bound: led.high_watermark(),
            is_one_batch_due: true,
        };
        let bytes = led.log.read(at, limits).unwrap().read_to_vec().unwrap();
        for batch in ottla_storage::batch::Batches::new(&bytes) {
            let header = *batch.unwrap().header();
            found.push(header.base_offset().get());
            at = header.next_offset();
        }
    }
    found
}

#[test]
fn writes_succeed_while_a_replica_moves_between_directories() {
    let pair = TwoDiskBroker::start_on_disks([SimDisk::new(), SimDisk::new()]);
    let replica = pair.become_leader_in_directory(pair.dir_id(0));
    produce(&replica, 10).recv().unwrap().unwrap();
    let mut count = 1;
    for turn in 0..20 {
        let to = (turn + 1) % 2;
        pair.replicas
            .move_to_directory(replica_key(), pair.dir_id(to))
            .unwrap();
        while replica.directory() != Some(pair.dir_id(to)) {
            // Send several requests at once, so that some are likely to arrive while the replica
            // switches directories.
            let told: Vec<_> = (0..5).map(|_| produce(&replica, 500)).collect();
            for told in told {
                let mut at = None;
                wait_until("an answer", || {
                    pair.advance_moves();
                    at = told.try_recv().ok();
                    at.is_some()
                });
                assert_eq!(at.unwrap().unwrap().get(), count);
                count += 1;
            }
        }
        wait_until("the end of the move", || pair.advance_moves());
        assert!(pair.has_log(to) && !pair.has_log(1 - to));
    }
    wait_until(
        "the last view",
        || matches!(&**replica.view(), View::Led(led) if led.high_watermark().get() == count),
    );
    assert_eq!(
        committed_batch_offsets(&replica),
        (0..count).collect::<Vec<_>>()
    );
    assert_eq!(replica.assigned_directory(), pair.dir_id(0));
    pair.stop();
}

#[test]
fn a_move_resumes_after_a_restart_and_can_be_cancelled() {
    let pair = TwoDiskBroker::start_on_disks([SimDisk::new(), SimDisk::new()]);
    let replica = pair.become_leader_in_directory(pair.dir_id(0));
    for _ in 0..3 {
        produce(&replica, 600_000).recv().unwrap().unwrap();
    }
    let begin = |pair: &TwoDiskBroker| {
        let moves = pair.replicas.directory_moves();
        moves.set_rate(Some(0));
        let moved = pair
            .replicas
            .move_to_directory(replica_key(), pair.dir_id(1));
        moved.unwrap();
        wait_until("something to be copied", || {
            let futures = moves.futures();
            futures
                .get(&replica_key())
                .is_some_and(|one| one.size_bytes > 0)
        });
    };
    begin(&pair);
    drop(replica);
    let pair = TwoDiskBroker::start_on_disks(pair.stop());
    let replica = pair.become_leader_in_directory(pair.dir_id(0));
    pair.replicas.resume_directory_moves();
    wait_until("the end of the move", || pair.advance_moves());
    wait_until("the log", || {
        matches!(**replica.view(), View::Led(_)) && pair.has_log(1)
    });
    assert!(!pair.has_log(0));
    assert_eq!(committed_batch_offsets(&replica), [0, 1, 2]);
    drop(replica);

    let pair = TwoDiskBroker::start_on_disks(pair.stop());
    let replica = pair.become_leader_in_directory(pair.dir_id(1));
    let moves = pair.replicas.directory_moves();
    moves.set_rate(Some(0));
    pair.replicas
        .move_to_directory(replica_key(), pair.dir_id(0))
        .unwrap();
    wait_until("a copy", || !pair.dirs[0].futures().unwrap().is_empty());
    pair.replicas
        .move_to_directory(replica_key(), pair.dir_id(1))
        .unwrap();
    wait_until("no copy", || pair.dirs[0].futures().unwrap().is_empty());
    assert!(moves.futures().is_empty() && pair.has_log(1));
    drop(replica);
    pair.stop();
}

#[test]
fn a_move_applies_to_a_replica_that_is_empty_or_not_yet_created() {
    let pair = TwoDiskBroker::start_on_disks([SimDisk::new(), SimDisk::new()]);
    let nowhere = DirectoryId::new(uuid::Uuid::from_u128(1 << 90));
    let move_to = |to| pair.replicas.move_to_directory(replica_key(), to);
    assert_eq!(move_to(nowhere), Err(MoveRefusal::NoSuchDirectory));
    assert_eq!(move_to(pair.dir_id(1)), Err(MoveRefusal::NoReplica));
    let replica = pair.become_leader_in_directory(DIRECTORY_UNASSIGNED);
    assert_eq!(replica.directory(), Some(pair.dir_id(1)));
    move_to(pair.dir_id(0)).unwrap();
    wait_until("another home", || pair.advance_moves());
    produce(&replica, 10).recv().unwrap().unwrap();
    assert!(pair.has_log(0) && !pair.has_log(1));
    drop(replica);
    pair.stop();
}

/// The old log must stay until the metadata name the new directory. Otherwise a crash that loses
/// the new disk would leave the metadata naming a directory without the log, and an empty replica
/// would lead.
#[test]
fn the_old_log_stays_and_nothing_is_written_until_the_metadata_names_the_new_directory() {
    let pair = TwoDiskBroker::start_on_disks([SimDisk::new(), SimDisk::new()]);
    let replica = pair.become_leader_in_directory(pair.dir_id(0));
    produce(&replica, 10).recv().unwrap().unwrap();
    pair.replicas
        .move_to_directory(replica_key(), pair.dir_id(1))
        .unwrap();
    wait_until("the report", || {
        pair.replicas.lies_in(replica_key()) == Some(pair.dir_id(1))
    });
    let told = produce(&replica, 10);
    drop(replica);
    let pair = TwoDiskBroker::start_on_disks(pair.stop());
    assert!(told.recv().unwrap().is_err());
    let [old, new] = [0, 1].map(|at| pair.dirs[at].log(Replicas::log_key(replica_key())).unwrap());
    assert_eq!((old.log_end.get(), &old), (1, &new));
    pair.stop();
}

/// The mover took the refusals of a deposed leader for the end of the replica, and stopped it.
#[test]
fn a_move_finishes_although_its_leader_is_deposed_during_the_switch() {
    let pair = TwoDiskBroker::start_on_disks([SimDisk::new(), SimDisk::new()]);
    let replica = pair.become_leader_in_directory(pair.dir_id(0));
    produce(&replica, 10).recv().unwrap().unwrap();
    pair.replicas
        .move_to_directory(replica_key(), pair.dir_id(1))
        .unwrap();
    wait_until("the report", || {
        pair.replicas.lies_in(replica_key()) == Some(pair.dir_id(1))
    });
    replica.set_deposed(Some(LeaderEpoch::ZERO));
    wait_until("the refusal", || {
        matches!(**replica.view(), View::Refused(_))
    });
    // The mover looks at the replica many times meanwhile.
    std::thread::park_timeout(Duration::from_millis(200));
    replica.set_deposed(None);
    pair.become_leader_in_directory(pair.dir_id(1));
    wait_until("the end of the move", || pair.advance_moves());
    wait_until("the leader", || {
        !matches!(**replica.view(), View::Refused(_))
    });
    assert_eq!(produce(&replica, 10).recv().unwrap().unwrap().get(), 1);
    pair.stop();
}

#[test]
fn a_move_to_a_disk_with_too_little_space_is_abandoned_before_the_disk_fills() {
    let pair = TwoDiskBroker::start_on_disks([SimDisk::new(), SimDisk::new()]);
    let replica = pair.become_leader_in_directory(pair.dir_id(0));
    produce(&replica, 600_000).recv().unwrap().unwrap();
    pair.disks[1].limit_space(Some(300_000));
    pair.replicas
        .move_to_directory(replica_key(), pair.dir_id(1))
        .unwrap();
    wait_until("no move and no copy", || {
        pair.advance_moves() && pair.dirs[1].futures().unwrap().is_empty()
    });
    assert!(pair.has_log(0) && !pair.has_log(1) && !pair.dirs[1].is_disk_full());
    produce(&replica, 10).recv().unwrap().unwrap();
    drop(replica);
    pair.stop();
}

/// Regression: a move's destination directory was marked as failed, but the move did not notice,
/// because its writes still succeeded. The move therefore finished, and deleted the log in the
/// healthy source directory.
#[test]
fn a_directory_that_fails_during_the_copy_does_not_get_the_log() {
    let pair = TwoDiskBroker::start_on_disks([SimDisk::new(), SimDisk::new()]);
    let replica = pair.become_leader_in_directory(pair.dir_id(0));
    produce(&replica, 600_000).recv().unwrap().unwrap();
    let moves = pair.replicas.directory_moves();
    moves.set_rate(Some(0));
    pair.replicas
        .move_to_directory(replica_key(), pair.dir_id(1))
        .unwrap();
    wait_until("something to be copied", || {
        moves.futures()[&replica_key()].size_bytes > 0
    });
    pair.dirs[1].give_up(LONG_TIMEOUT);
    moves.set_rate(None);
    wait_until("the end of the move", || pair.advance_moves());
    assert!(pair.has_log(0) && !pair.has_log(1));
    produce(&replica, 10).recv().unwrap().unwrap();
    moves.stop();
}
