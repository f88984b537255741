//! Tests how a replica handles two situations: its own log is damaged, or its leader lacks
//! committed records.

use ottla_metadata::feature::Feature;
use ottla_metadata::ids::{DIRECTORY_DAMAGED, DIRECTORY_LOST};
use ottla_storage::fs::Fs;

use super::*;
use crate::following::{Answer, LeaderState};
use crate::repair::{Condition, Lent, Need};

const OTHER_BROKER: BrokerId = BrokerId::from_wire(2).unwrap();

impl TestBroker {
    /// Creates a broker that leads in epoch 0 and has committed three records.
    fn with_three_records() -> Self {
        let world = Self::with_open_log(&[]);
        for _ in 0..3 {
            world.produce(Acks::All, LONG_TIMEOUT);
        }
        world.run_io();
        world.replicas.set_feature_level(Feature::Repair.level());
        world
    }

    fn become_follower(&self, epoch: u16, change: impl FnOnce(&mut PartitionImage)) {
        let mut partition = PartitionImage {
            replicas: vec![LOCAL_BROKER, OTHER_BROKER],
            directories: vec![self.dir.id(); 2],
            lost_in: Vec::new(),
            isr: vec![OTHER_BROKER],
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            adding_replicas: Vec::new(),
            removing_replicas: Vec::new(),
            leader: Some(OTHER_BROKER),
            leader_epoch: epoch.into(),
            partition_epoch: PartitionEpoch::from_wire(epoch.into()).unwrap(),
            recovery_state: RecoveryState::Recovered,
            unclean_epoch: None,
            outsider_epoch: None,
            is_handing_over: false,
        };
        change(&mut partition);
        let topic = Arc::from("t");
        let config = self.topic_config();
        self.replicas.apply(
            vec![PartitionChange {
                key: replica_key(),
                topic: &topic,
                partition: &partition,
                config: &config,
            }],
            &ottla_metadata::MetadataImage::default(),
        );
        self.run_io();
    }

    fn replica_log_status(&self) -> Condition {
        self.replica().condition().unwrap()
    }

    fn apply_fetch_response(&self, answer: Answer) {
        let Condition {
            leader_epoch,
            log_end,
            ..
        } = self.replica_log_status();
        self.replica().leader_said(FromLeader {
            leader_epoch,
            offset: log_end,
            answer,
        });
        self.run_io();
    }

    fn log_file_names(&self) -> Vec<String> {
        let entries = Fs::list(&self.disk.mount(), "/data/t-0".as_ref());
        entries
            .unwrap_or_default()
            .into_iter()
            .map(|entry| entry.name)
            .collect()
    }

    /// Makes this broker a follower, corrupts the batch at `offset`, and lets a scrub detect that.
    /// Returns the batch's original bytes.
    fn damage_as_follower(&self, offset: u32) -> bytes::Bytes {
        let need = Need {
            leader_epoch: LeaderEpoch::ZERO,
            offsets: offset.into()..(offset + 1).into(),
        };
        let Some(Lent::Records { records, .. }) = self.replica().lend(&need, 1000) else {
            panic!("nothing is lent")
        };
        self.become_follower(1, |_| {});
        let file = self
            .disk
            .mount()
            .open("/data/t-0/00000000000000000000.log".as_ref())
            .unwrap();
        file.write_some_at(u64::from(offset) * records.len() as u64 + 65, b"!")
            .unwrap();
        let View::Followed(followed) = &*self.replica().view_owned() else {
            panic!("it does not follow")
        };
        assert!(followed.log.scrub(Offset::ZERO, 1000).is_damaged);
        self.run_io();
        assert_eq!(self.replica_log_status().holes, [need.offsets]);
        assert_eq!(
            self.replicas.lies_in(replica_key()),
            Some(DIRECTORY_DAMAGED)
        );
        records
    }
}

fn empty_fetch_response() -> Answer {
    let state = LeaderState {
        high_watermark: 3.into(),
        log_start: Offset::ZERO,
    };
    Answer::Records {
        records: bytes::Bytes::new(),
        state,
    }
}

/// Invariant R8: a follower does not repair damaged records from another replica until a fetch has
/// confirmed that the follower's log has not diverged from the leader's.
#[test]
fn r8_a_follower_is_repaired_only_after_its_leader_finds_no_divergence() {
    let world = TestBroker::with_three_records();
    let records = world.damage_as_follower(1);
    let need = Need {
        leader_epoch: 1.into(),
        offsets: 1.into()..2.into(),
    };
    let patch = || {
        let mut done = world.replica().patch(
            need.clone(),
            Lent::Records {
                records: records.clone(),
                end: 2.into(),
            },
        );
        world.run_io();
        done.try_recv().unwrap()
    };
    assert!(world.replica().needs().is_empty() && !patch());
    world.apply_fetch_response(empty_fetch_response());
    assert_eq!(world.replica().needs(), std::slice::from_ref(&need));
    assert_eq!(
        world.replica().lend(&need, 1000),
        Some(Lent::Lacks { until: 2.into() })
    );
    assert!(patch());
    assert_eq!(world.replicas.lies_in(replica_key()), Some(world.dir.id()));
    assert!(world.replicas.damaged().is_empty());
}

#[test]
fn a_damaged_log_end_is_truncated_only_once_the_replica_cannot_be_elected() {
    let world = TestBroker::with_three_records();
    let records = world.damage_as_follower(2);
    world.apply_fetch_response(empty_fetch_response());
    assert_eq!(world.replica_log_status().log_end, 3.into());
    // The controller can still elect a damaged replica that it has left in the ISR or the ELR.
    let keep_eligible: [fn(&mut PartitionImage); 2] = [
        |partition| partition.isr.push(LOCAL_BROKER),
        |partition| partition.elr.push(LOCAL_BROKER),
    ];
    for (epoch, keep) in (2..).zip(keep_eligible) {
        world.become_follower(epoch, |partition| {
            partition.directories[0] = DIRECTORY_DAMAGED;
            keep(partition);
        });
        assert_eq!(world.replica_log_status().log_end, 3.into(), "{epoch}");
    }
    world.become_follower(4, |partition| partition.directories[0] = DIRECTORY_DAMAGED);
    let Condition {
        log_end,
        holes,
        is_in_doubt,
        ..
    } = world.replica_log_status();
    assert_eq!((log_end, holes.len(), is_in_doubt), (2.into(), 0, true));
    assert_eq!(
        world.replicas.lies_in(replica_key()),
        Some(DIRECTORY_DAMAGED)
    );
    // The replica must be reported as damaged until it has fetched the truncated record again.
    // Regression: a delayed fetch from before the truncation got the replica into the ISR without
    // that record.
    world.apply_fetch_response(empty_fetch_response());
    assert_eq!(
        world.replicas.lies_in(replica_key()),
        Some(DIRECTORY_DAMAGED)
    );
    let Answer::Records { state, .. } = empty_fetch_response() else {
        unreachable!()
    };
    world.apply_fetch_response(Answer::Records { records, state });
    assert_eq!(world.replicas.lies_in(replica_key()), Some(world.dir.id()));
}

/// Invariant R9: a follower truncates committed records only after an authorized unclean election.
#[test]
fn r9_committed_records_are_truncated_only_after_an_authorized_unclean_election() {
    let world = TestBroker::with_three_records();
    let diverged = || Answer::Diverged {
        epoch: LeaderEpoch::ZERO,
        end: 1.into(),
    };
    world.become_follower(1, |_| {});
    world.apply_fetch_response(diverged());
    assert_eq!(
        (
            world.replica_log_status().log_end,
            world.replica_log_status().conflict
        ),
        (3.into(), Some(1.into()))
    );
    assert_eq!(
        world.replicas.lies_in(replica_key()),
        Some(DIRECTORY_DAMAGED)
    );
    world.become_follower(2, |partition| partition.unclean_epoch = Some(2.into()));
    world.apply_fetch_response(diverged());
    world.apply_fetch_response(empty_fetch_response());
    assert_eq!(
        (
            world.replica_log_status().log_end,
            world.replica_log_status().conflict
        ),
        (1.into(), None)
    );
    assert!(
        world
            .log_file_names()
            .iter()
            .any(|name| name.rsplit('.').next() == Some("aside"))
    );
}

#[test]
fn an_offline_log_is_deleted_with_its_topic() {
    let world = TestBroker::with_three_records();
    world.replica().post_log_event(LogEvent::RecoveryFailed);
    world.run_io();
    assert!(!world.log_file_names().is_empty());
    world
        .replicas
        .delete(&[replica_key()], Refusal::Gone, |_| None);
    world.run_io();
    assert!(world.log_file_names().is_empty() && world.dir.log_count() == 0);
}

/// Returns the descriptions of the broken invariants that the node reports.
fn invariant_violations(world: &TestBroker) -> Vec<String> {
    let broken = world.replicas.broken_invariants();
    broken.into_iter().map(|(_, text)| text).collect()
}

/// Returns a broker whose log has a record of leader epoch 7, but whose metadata say that the
/// current leader epoch is 0.
fn broker_with_log_epoch_above_metadata() -> TestBroker {
    let mut world = TestBroker::with_open_log(&[]);
    world.leader_epoch = 7;
    world.become_leader();
    world.produce(Acks::All, LONG_TIMEOUT);
    let _closed = world.replicas.begin_to_close();
    world.run_io();
    world.replicas.forget();
    world.leader_epoch = 0;
    world.become_leader();
    world
}

/// Invariant R5: a replica stops if its log has a later leader epoch than the metadata.
#[test]
fn r5_a_replica_stays_offline_while_its_log_has_a_later_epoch_than_the_metadata() {
    let world = broker_with_log_epoch_above_metadata();
    let part = world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    assert_eq!(world.result_of(part), Some(Refusal::Offline.to_string()));
    assert_eq!(
        invariant_violations(&world),
        ["R5: the log contains leader epoch 7, but the metadata have only reached epoch 0"]
    );
    assert!(world.replicas.in_doubt().take().contains(&replica_key()));
    assert_eq!(world.replicas.lies_in(replica_key()), Some(DIRECTORY_LOST));
    assert_eq!(
        world
            .dir
            .log(Replicas::log_key(replica_key()))
            .unwrap()
            .log_end,
        1.into()
    );
    world
        .replicas
        .delete(&[replica_key()], Refusal::NotLeader, |_| None);
    world.run_io();
    world.become_follower(1, |_| {});
    assert!(invariant_violations(&world).is_empty());
}

#[test]
fn retention_deletes_nothing_from_a_closed_log_that_breaks_an_invariant() {
    let world = broker_with_log_epoch_above_metadata();
    world.clock.wall.store(365 * 86_400_000, Ordering::Relaxed);
    world.replica().attend(Chore::Retain);
    world.run_io();
    assert_eq!(invariant_violations(&world).len(), 1);
    assert_eq!(
        world
            .dir
            .log(Replicas::log_key(replica_key()))
            .unwrap()
            .log_start,
        Offset::ZERO
    );
}

/// Invariant R1: a replica stops if its reopened log ends below the high watermark.
#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the test shortens the log behind the judge's back"
)]
fn r1_a_reopened_log_that_lacks_committed_records_stops_its_replica() {
    let world = TestBroker::with_three_records();
    let mut log = world.replica().take_log_for_move().unwrap();
    log.truncate_to(1.into(), clock::wall()).unwrap();
    world.run_io();
    let high_watermark = Offset::ZERO;
    world.replica().post_open_result(Ok(OpenedLog {
        log,
        high_watermark,
    }));
    assert_eq!(
        invariant_violations(&world),
        ["R1: the high watermark 3 is outside the log, which reaches from offset 0 to 1"]
    );
    assert_eq!(world.replicas.lies_in(replica_key()), Some(DIRECTORY_LOST));
}

/// Invariant W1: extreme offsets from the network neither cause a panic nor stop the replica.
#[test]
fn w1_extreme_offsets_from_a_client_or_a_leader_stop_no_replica() {
    let offsets = [Offset::ZERO, 2.into(), 4.into(), Offset::MAX];
    for (start, end) in offsets.into_iter().flat_map(|a| offsets.map(|b| (a, b))) {
        let world = TestBroker::with_three_records();
        world.delete_records_before(Some(end));
        world.become_follower(1, |_| {});
        world.apply_fetch_response(Answer::OutOfRange { start, end });
        let state = LeaderState {
            high_watermark: end,
            log_start: start,
        };
        world.apply_fetch_response(Answer::Records {
            records: batch(2, 1).into(),
            state,
        });
        world.apply_fetch_response(Answer::Diverged {
            epoch: u16::MAX.into(),
            end,
        });
        assert!(world.replica().condition().is_some(), "{start} {end}");
    }
}
