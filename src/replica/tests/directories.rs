//! Tests with several data directories: where logs may be created, and which directories are
//! reported to the controller.

use std::collections::BTreeSet;

use ottla_metadata::ids::{DIRECTORY_LOST, DIRECTORY_UNASSIGNED};
use ottla_metadata::image::ReplicaDirectory;

use super::*;
use crate::request::Refusal;

/// A broker with two directories, each on a disk of its own.
struct TwoDiskBroker {
    disks: [SimDisk; 2],
    dirs: Vec<Arc<LogDir>>,
    replicas: Replicas,
    work_queue: mpsc::Receiver<Arc<Replica>>,
}

const OTHER_BROKER: BrokerId = BrokerId::from_wire(2).unwrap();

fn partition_key(number: i32) -> ReplicaKey {
    ReplicaKey {
        partition: PartitionIndex::from_wire(number).unwrap(),
        ..replica_key()
    }
}

impl TwoDiskBroker {
    fn new() -> Self {
        Self::start_on_disks([SimDisk::new(), SimDisk::new()])
    }

    fn start_on_disks(disks: [SimDisk; 2]) -> Self {
        let map = Arc::new(ReplicaMap::default());
        let start = |disk: &SimDisk| {
            let mut options = LogDirOptions::new(
                PathBuf::from("/data"),
                Arc::new(disk.mount()),
                Arc::new(clock::SystemClock),
                map.clone(),
                1,
            );
            options.tuning = Tuning {
                threads: 0,
                ballast_bytes: 0,
                ..Tuning::default()
            };
            Arc::new(LogDir::start(options).unwrap())
        };
        let dirs: Vec<_> = disks.iter().map(start).collect();
        let config = NodeConfig::load(&Sources::default()).unwrap();
        let (outbound, work_queue) = outbound_with_work_queue();
        let settings = (config.storage, config.replica.lag_max);
        let replicas = Replicas::new(LOCAL_BROKER, map, dirs.clone(), settings, outbound);
        Self {
            disks,
            dirs,
            replicas,
            work_queue,
        }
    }

    /// Applies metadata with the given leader, and the given directory for this broker's replica.
    fn apply_metadata(
        &self,
        key: ReplicaKey,
        leader: BrokerId,
        directory: impl Into<ReplicaDirectory>,
    ) -> Arc<Replica> {
        self.apply_move(key, leader, directory, &[])
    }

    fn apply_move(
        &self,
        key: ReplicaKey,
        leader: BrokerId,
        directory: impl Into<ReplicaDirectory>,
        adding: &[BrokerId],
    ) -> Arc<Replica> {
        let directory = directory.into();
        let image = PartitionImage {
            replicas: vec![LOCAL_BROKER, OTHER_BROKER],
            directories: vec![directory.reported, DIRECTORY_UNASSIGNED],
            lost_in: Vec::from_iter(directory.lost_in.map(|home| (LOCAL_BROKER, home))),
            isr: vec![leader],
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            adding_replicas: adding.to_vec(),
            removing_replicas: Vec::new(),
            leader: Some(leader),
            leader_epoch: LeaderEpoch::from(0_u16),
            partition_epoch: PartitionEpoch::ZERO,
            recovery_state: RecoveryState::Recovered,
            unclean_epoch: None,
            outsider_epoch: None,
            is_handing_over: false,
        };
        let config = NodeConfig::load(&Sources::default()).unwrap();
        self.replicas.apply(
            vec![PartitionChange {
                key,
                topic: &Arc::from("t"),
                partition: &image,
                config: &TopicConfig::resolve(&Layers::of_static(&config.values)),
            }],
            &ottla_metadata::MetadataImage::default(),
        );
        self.replicas.find(key.topic, key.partition).unwrap()
    }

    fn open_log(&self, replica: &Replica) {
        replica.ask_open();
        self.run_io();
    }

    fn run_io(&self) {
        loop {
            self.dirs.iter().for_each(|dir| dir.run_pending());
            let Ok(replica) = self.work_queue.try_recv() else {
                return;
            };
            replica.work_for(1);
        }
    }

    /// Sends a record, so that the replica tries to create its log. A leader gets a produce
    /// request, and a follower a fetch response.
    fn send_record(&self, replica: &Arc<Replica>) {
        self.open_log(replica);
        let batch = batch(1, 10);
        if let View::Followed(followed) = &**replica.view() {
            let leader_epoch = followed.leader_epoch;
            let state = following::LeaderState {
                high_watermark: Offset::ZERO,
                log_start: Offset::ZERO,
            };
            replica.leader_said(FromLeader {
                leader_epoch,
                offset: Offset::ZERO,
                answer: following::Answer::Records {
                    records: batch.into(),
                    state,
                },
            });
        } else {
            let heard = Arc::new(RecordedResults(Mutex::new(vec![None])));
            let produce = Produce {
                batch: Batch {
                    writer: Writer::Client,
                    bytes: BytesMut::from(&*batch),
                    accepts_zstd: true,
                    checked: None,
                    topic_deleted_at: None,
                    holding: None,
                    guard: None,
                },
                acks: Acks::Leader,
                deadline: clock::mono().saturating_add(LONG_TIMEOUT),
                by: AskedBy {
                    asker: heard,
                    part: 0,
                },
            };
            let mut submission = Submission::from(Request::Produce(produce));
            let submitted = replica.poll_submit(&mut submission, Waker::noop());
            assert!(submitted.is_ready());
        }
        self.run_io();
    }

    /// Takes the replicas that are due to be reported to the controller, each with the directory to
    /// report.
    fn take_directory_reports(&self) -> Vec<(ReplicaKey, Option<DirectoryId>)> {
        let keys = self.replicas.in_doubt().take().into_iter();
        keys.map(|key| (key, self.replicas.lies_in(key))).collect()
    }

    fn dir_id(&self, at: usize) -> DirectoryId {
        self.dirs[at].id()
    }

    fn has_log(&self, at: usize, key: ReplicaKey) -> bool {
        self.dirs[at].log(Replicas::log_key(key)).is_some()
    }

    fn kill_and_restart(self) -> Self {
        let Self {
            disks,
            dirs,
            replicas,
            ..
        } = self;
        drop((replicas, dirs));
        disks.iter().for_each(SimDisk::kill);
        Self::start_on_disks(disks)
    }
}

fn is_offline(replica: &Replica) -> bool {
    matches!(**replica.view(), View::Refused(Refusal::Offline))
}

#[test]
fn new_replicas_are_spread_over_directories_and_reported_before_their_logs_exist() {
    let pair = TwoDiskBroker::new();
    for number in 0..10 {
        pair.apply_metadata(partition_key(number), LOCAL_BROKER, DIRECTORY_UNASSIGNED);
    }
    let told = pair.take_directory_reports();
    let homes: Vec<_> = told.iter().filter_map(|(_, home)| *home).collect();
    assert_eq!(homes.len(), 10);
    let in_first = homes.iter().filter(|home| **home == pair.dir_id(0)).count();
    assert_eq!(in_first, 5);
    // Each log is created in the directory that was reported for its replica.
    for (key, home) in &told {
        let replica = pair.apply_metadata(*key, LOCAL_BROKER, home.unwrap());
        pair.send_record(&replica);
        assert!(pair.has_log(usize::from(*home == Some(pair.dir_id(1))), *key));
    }
    assert!(pair.take_directory_reports().is_empty());
}

#[test]
fn a_log_is_created_in_its_assigned_directory_without_a_report_to_the_controller() {
    let pair = TwoDiskBroker::new();
    let replica = pair.apply_metadata(partition_key(0), LOCAL_BROKER, pair.dir_id(1));
    pair.send_record(&replica);
    assert!(pair.has_log(1, partition_key(0)) && !pair.has_log(0, partition_key(0)));
    assert!(pair.take_directory_reports().is_empty());
}

/// Regression: an empty partition with one replica stayed offline after a hang and a restart.
#[test]
fn a_lost_replica_that_was_never_written_to_returns_to_its_directory() {
    let pair = TwoDiskBroker::new();
    pair.apply_metadata(
        partition_key(0),
        OTHER_BROKER,
        ReplicaDirectory::lost(Some(pair.dir_id(1))),
    );
    assert_eq!(
        pair.take_directory_reports(),
        [(partition_key(0), Some(pair.dir_id(1)))]
    );
}

#[test]
fn a_restarted_broker_reports_a_logs_actual_directory_if_the_metadata_differ() {
    let pair = TwoDiskBroker::new();
    let replica = pair.apply_metadata(partition_key(0), LOCAL_BROKER, pair.dir_id(1));
    pair.send_record(&replica);
    drop(replica);
    let pair = pair.kill_and_restart();
    for other in [DIRECTORY_UNASSIGNED, DIRECTORY_LOST, pair.dir_id(0)] {
        pair.apply_metadata(partition_key(0), OTHER_BROKER, other);
        assert_eq!(
            pair.take_directory_reports(),
            [(partition_key(0), Some(pair.dir_id(1)))]
        );
    }
}

/// If a replica's log may be in a failed directory, no new log is created. The empty log would be
/// mistaken for the real log.
#[test]
fn no_log_is_created_if_the_replicas_old_log_may_be_in_a_failed_directory() {
    let pair = TwoDiskBroker::new();
    pair.disks[0].fail_next_syncs(1);
    let lost = pair.apply_metadata(partition_key(0), OTHER_BROKER, pair.dir_id(0));
    pair.send_record(&lost);
    assert!(pair.dirs[0].failure().is_some());
    assert!(is_offline(&lost));
    let elsewhere = DirectoryId::new(uuid::Uuid::from_u128(1 << 90));
    for (number, directory) in [(1, DIRECTORY_LOST), (2, elsewhere)] {
        let replica = pair.apply_metadata(partition_key(number), OTHER_BROKER, directory);
        pair.send_record(&replica);
        assert!(is_offline(&replica));
        assert!(!pair.has_log(1, partition_key(number)));
    }
    // A new replica goes to the healthy directory.
    let new = pair.apply_metadata(partition_key(3), OTHER_BROKER, DIRECTORY_UNASSIGNED);
    pair.send_record(&new);
    assert!(pair.has_log(1, partition_key(3)));
}

#[test]
fn a_replica_that_moves_back_avoids_the_failed_directory_with_its_old_log() {
    // The controller names the directory if it knows that only one works.
    for is_named in [false, true] {
        let pair = TwoDiskBroker::new();
        let key = partition_key(0);
        pair.send_record(&pair.apply_metadata(key, OTHER_BROKER, pair.dir_id(0)));
        pair.disks[0].fail_next_syncs(1);
        pair.send_record(&pair.apply_metadata(partition_key(1), OTHER_BROKER, pair.dir_id(0)));
        assert!(pair.dirs[0].failure().is_some());
        pair.replicas.delete(&[key], Refusal::NotLeader, |_| None);
        pair.run_io();
        let assigned = if is_named {
            pair.dir_id(1)
        } else {
            DIRECTORY_UNASSIGNED
        };
        pair.send_record(&pair.apply_move(key, OTHER_BROKER, assigned, &[LOCAL_BROKER]));
        assert!(pair.has_log(1, key), "{is_named}");
    }
}

/// Regression: if no directory was usable for a moment, a new replica stayed offline until the
/// broker restarted.
#[test]
fn a_new_log_is_created_once_a_directory_becomes_usable() {
    let pair = TwoDiskBroker::new();
    pair.disks[0].fail_next_syncs(1);
    let lost = pair.apply_metadata(partition_key(0), OTHER_BROKER, pair.dir_id(0));
    pair.send_record(&lost);
    assert!(pair.dirs[0].failure().is_some());
    pair.replicas.set_hanging([pair.dir_id(1)].into());
    let new = pair.apply_metadata(partition_key(1), LOCAL_BROKER, DIRECTORY_UNASSIGNED);
    pair.send_record(&new);
    assert!(matches!(**new.view(), View::Closed), "{:?}", new.view());
    pair.replicas.set_hanging(BTreeSet::new());
    new.allow_open_retry_at(MonoMillis::from_millis(0));
    pair.send_record(&new);
    assert!(pair.has_log(1, partition_key(1)));
    // A replica whose directory is `DIRECTORY_LOST` must go offline instead of waiting, because its
    // log may be in the failed directory.
    pair.replicas.set_hanging([pair.dir_id(1)].into());
    let unknown = pair.apply_metadata(partition_key(2), LOCAL_BROKER, DIRECTORY_LOST);
    pair.send_record(&unknown);
    assert!(is_offline(&unknown));
}

/// The metadata mark the replica's log as lost. None of the broker's directories has failed, so the
/// log is not on a disk that could come back later. A follower may therefore start a new log and
/// fetch the leader's records.
#[test]
fn a_lost_log_is_recreated_by_a_follower_but_not_by_a_leader() {
    let pair = TwoDiskBroker::new();
    let follower = pair.apply_metadata(partition_key(0), OTHER_BROKER, DIRECTORY_LOST);
    pair.send_record(&follower);
    let home = usize::from(pair.has_log(1, partition_key(0)));
    assert!(pair.has_log(home, partition_key(0)));
    assert_eq!(
        pair.take_directory_reports(),
        [(partition_key(0), Some(pair.dir_id(home)))]
    );
    let leader = pair.apply_metadata(partition_key(1), LOCAL_BROKER, DIRECTORY_LOST);
    pair.send_record(&leader);
    assert!(!pair.has_log(0, partition_key(1)) && !pair.has_log(1, partition_key(1)));
    assert!(matches!(**leader.view(), View::Closed));
}

/// Regression: a log that could not be opened was not reported to the controller, so its broker
/// kept the leadership.
#[test]
fn a_log_that_cannot_be_opened_is_reported_as_lost() {
    let pair = TwoDiskBroker::new();
    let replica = pair.apply_metadata(partition_key(0), LOCAL_BROKER, pair.dir_id(0));
    pair.send_record(&replica);
    drop(replica);
    let pair = pair.kill_and_restart();
    let metadata = PathBuf::from("/data/t-0/partition.metadata");
    pair.disks[0].plant(
        &metadata,
        b"version: 0\ntopic_id: 6vqwWuVFTgiWvyWXgV8mYg".to_vec(),
    );
    let replica = pair.apply_metadata(partition_key(0), LOCAL_BROKER, pair.dir_id(0));
    assert!(pair.take_directory_reports().is_empty());
    pair.replicas.recover().unwrap();
    pair.send_record(&replica);
    assert!(is_offline(&replica) && pair.dirs[0].failure().is_none());
    assert_eq!(
        pair.take_directory_reports(),
        [(partition_key(0), Some(DIRECTORY_LOST))]
    );
}

#[test]
fn replicas_are_reported_as_lost_while_their_directory_hangs() {
    let pair = TwoDiskBroker::new();
    for number in 0..2 {
        pair.apply_metadata(partition_key(number), LOCAL_BROKER, pair.dir_id(0));
    }
    pair.apply_metadata(partition_key(2), LOCAL_BROKER, pair.dir_id(1));
    let hanging: BTreeSet<_> = [pair.dir_id(0)].into();
    assert_eq!(pair.replicas.set_hanging(hanging.clone()), hanging);
    let all = |home| [0, 1].map(|number| (partition_key(number), Some(home)));
    assert_eq!(pair.take_directory_reports(), all(DIRECTORY_LOST));
    assert!(pair.replicas.set_hanging(hanging.clone()).is_empty());
    // No new replica is placed in the directory while it hangs.
    for number in 3..6 {
        let replica =
            pair.apply_metadata(partition_key(number), LOCAL_BROKER, DIRECTORY_UNASSIGNED);
        assert_eq!(replica.directory(), Some(pair.dir_id(1)));
    }
    pair.take_directory_reports();
    assert_eq!(pair.replicas.set_hanging(BTreeSet::new()), hanging);
    assert_eq!(pair.take_directory_reports(), all(pair.dir_id(0)));
}

/// Regression: while a disk was missing, its replicas continued in another directory. When the disk
/// returned, the broker opened the outdated copies on that disk.
#[test]
fn a_log_found_in_two_directories_opens_in_the_assigned_directory() {
    let pair = TwoDiskBroker::new();
    let old = pair.apply_metadata(partition_key(0), OTHER_BROKER, pair.dir_id(0));
    pair.send_record(&old);
    drop(old);
    let [first, second] = &pair.disks;
    let disks = [first.clone(), second.clone()];
    drop(pair);
    let away = TwoDiskBroker::start_on_disks([SimDisk::new(), disks[1].clone()]);
    let new = away.apply_metadata(partition_key(0), OTHER_BROKER, away.dir_id(1));
    away.send_record(&new);
    assert!(away.has_log(1, partition_key(0)));
    drop(new);
    drop(away);
    let pair = TwoDiskBroker::start_on_disks(disks);
    assert!(pair.has_log(0, partition_key(0)) && pair.has_log(1, partition_key(0)));
    let replica = pair.apply_metadata(partition_key(0), OTHER_BROKER, pair.dir_id(1));
    assert_eq!(replica.directory(), Some(pair.dir_id(1)));
    assert!(pair.take_directory_reports().is_empty());
}
