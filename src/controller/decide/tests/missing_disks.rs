//! Tests the wait for a data directory that is missing (invariant R17).

use std::sync::Arc;

use ottla_metadata::feature::Feature;
use ottla_metadata::ids::{DIRECTORY_DAMAGED, DIRECTORY_LOST};
use ottla_storage::time::MonoMillis;
use ottla_telemetry::problems::WaitReason;

use super::*;
use crate::Inquiry;
use crate::decide::recovery::{ACTIVE_BROKER_REPORT_TIMEOUT, OFFLINE_BROKER_REPORT_TIMEOUT};

const AWAITED: Result<(), AssignReplicaError> = Err(AssignReplicaError::DirectoryAwaited);

/// A broker's first or second disk. The partition is on the second.
fn disk(id: u8, number: u8) -> DirectoryId {
    // An imported directory keeps Kafka's id, which need not be a UUID of version 4.
    let mut bytes = [number; 16];
    bytes[0] = id;
    bytes[6] = 0xf0;
    bytes[8] = 0x80;
    DirectoryId::new(Uuid::from_bytes(bytes))
}

impl TestCluster {
    fn on_second_disks(level: u16, replicas: &[i32], configs: &[(&str, &str)]) -> Self {
        let mut world = Self::new(settings());
        for id in 1..=3 {
            world.start_with(id, &[1, 2], None);
        }
        let mut world = world
            .at_feature_level(level)
            .with_configured_topic(replicas, configs);
        for id in replicas {
            assert_eq!(world.report_disk(u8::try_from(*id).unwrap(), 2), Ok(()));
        }
        world
    }

    fn start_with(&mut self, id: u8, disks: &[u8], previous_epoch: Option<BrokerEpoch>) {
        self.register_and_unfence(RegisterBroker {
            incarnation: Incarnation(Uuid::from_u128(self.image.version().0.into())),
            previous_epoch,
            directories: disks.iter().map(|number| disk(id, *number)).collect(),
            ..registration(id)
        });
    }

    /// Fences the brokers in the order of their ids, so that the last two remain as members.
    fn stop_all(&mut self) {
        for id in 1..=3 {
            self.change_broker(id, BrokerState::Fenced);
        }
    }

    fn report_disk(&mut self, id: u8, number: u8) -> Result<(), AssignReplicaError> {
        self.report_directory(id.into(), disk(id, number), "t")
    }

    /// Lets each broker that is asked report a log that ends as `ends` says, and returns the leader.
    fn recover(&mut self, mut inquiry: Inquiry, ends: [i64; 3]) -> Option<i32> {
        inquiry.follow(&self.settings, &Arc::new(self.image.clone()));
        for id in inquiry.questions(0).into_keys().map(BrokerId::get) {
            let end = ends[usize::try_from(id - 1).unwrap()];
            let report = self.log_report((id, if end == 0 { -1 } else { 0 }, end, true));
            inquiry.hear(MonoMillis::ZERO, self.partition_key(), report);
        }
        if let Some(command) = inquiry.due(MonoMillis::MAX) {
            self.run(Command::RecoverPartitions(command));
        }
        self.partition("t", 0).leader.map(BrokerId::get)
    }

    fn after_start_without_disks(level: u16, replicas: &[i32], configs: &[(&str, &str)]) -> Self {
        let mut world = Self::on_second_disks(level, replicas, configs);
        world.stop_all();
        for id in 1..=3 {
            world.start_with(id, &[1], None);
        }
        world
    }
}

/// Regression: all members reported empty logs on their first disks. One of those was elected, and
/// the complete logs were cut when the disks returned.
#[test]
fn a_partition_waits_until_one_member_has_its_disk() {
    for level in [Feature::Repair.level(), FEATURE_MAX] {
        let mut world = TestCluster::after_start_without_disks(level, &[1, 2, 3], &[]);
        let answers = [1, 2, 3].map(|id| world.report_disk(id, 1));
        assert_eq!(answers, [Ok(()), AWAITED, AWAITED]);
        assert_eq!(world.report_directory(2, DIRECTORY_LOST, "t"), AWAITED);
        assert_eq!(world.recover(Inquiry::default(), [0, 0, 0]), None);
        let wait = world.wait_after(Vec::new(), Duration::ZERO);
        assert_eq!(wait, (WaitReason::MissingDisk, vec![2, 3]));

        world.start_with(2, &[1, 2], None);
        assert_eq!(world.report_disk(3, 1), Ok(()));
        assert_eq!(world.recover(Inquiry::default(), [0, 10, 0]), Some(2));
        assert_eq!(world.partition("t", 0).unclean_epoch, None);
    }
}

#[test]
fn a_replaced_disk_is_given_up_once_another_member_runs() {
    let mut world = TestCluster::on_second_disks(FEATURE_MAX, &[1, 2, 3], &[]);
    world.stop_all();
    world.start_with(3, &[1, 3], None);
    assert_eq!(world.report_disk(3, 3), AWAITED);
    for id in [1, 2] {
        world.start_with(id, &[1, 2], None);
    }
    assert_eq!(world.report_disk(3, 3), Ok(()));
    assert_eq!(world.recover(Inquiry::default(), [5, 10, 0]), Some(2));
}

/// The leader alone meets the minimum ISR, so its follower would stop being a member.
#[test]
fn after_a_kill_of_both_replicas_either_disk_can_be_replaced_in_either_order() {
    for (order, replaced, ends) in [
        ([1, 2], 1, [0, 9, 0]),
        ([2, 1], 1, [0, 9, 0]),
        ([1, 2], 2, [9, 0, 0]),
        ([2, 1], 2, [9, 0, 0]),
    ] {
        let mut world = TestCluster::on_second_disks(FEATURE_MAX, &[1, 2], &[]);
        world.sessions.activate(MonoMillis::ZERO, &world.image);
        for id in order {
            world.start_with(id, &[1, if id == replaced { 3 } else { 2 }], None);
        }
        assert_eq!(
            world.report_disk(replaced, 3),
            Ok(()),
            "{order:?} {replaced}"
        );
        assert_eq!(
            world.recover(Inquiry::default(), ends),
            Some(3 - i32::from(replaced))
        );
    }
}

#[test]
fn a_damaged_member_does_not_end_the_wait() {
    let mut world = TestCluster::on_second_disks(FEATURE_MAX, &[1, 2, 3], &[]);
    world.stop_all();
    assert_eq!(world.report_directory(3, DIRECTORY_DAMAGED, "t"), Ok(()));
    for id in [3, 2] {
        world.start_with(id, &[1], None);
    }
    assert_eq!(world.report_disk(2, 1), AWAITED);
}

#[test]
fn an_operator_or_the_topics_setting_ends_the_wait() {
    let unclean = [("unclean.leader.election.enable", "true")];
    for (replicas, last) in [(&[1, 2, 3][..], 3), (&[1, 2], 2), (&[1], 1)] {
        let assert_leads = |world: &TestCluster| {
            let partition = world.partition("t", 0);
            let leader = partition.leader.unwrap();
            assert_eq!(partition.unclean_epoch, Some(partition.leader_epoch));
            let directory = partition.directory_of(leader).unwrap();
            assert!(
                world
                    .image
                    .brokers()
                    .find(leader)
                    .unwrap()
                    .is_online(directory)
            );
        };
        let mut world = TestCluster::after_start_without_disks(FEATURE_MAX, replicas, &unclean);
        // A replica that is no member has reported its new log.
        let _ = world.report_disk(1, 1);
        world.recover(Inquiry::default(), [0, 0, 0]);
        assert_leads(&world);

        let mut world = TestCluster::after_start_without_disks(FEATURE_MAX, replicas, &[]);
        assert_eq!(world.recover(Inquiry::default(), [0, 0, 0]), None);
        let kind = ElectionKind::Unclean;
        let outcome = world.run(Command::ElectLeaders(ElectLeaders {
            kind,
            partitions: None,
        }));
        let Outcome::ElectLeaders(topics) = outcome else {
            panic!("{outcome:?}");
        };
        assert_eq!(topics[0].partitions, [(0, Err(ElectionError::NotAnswered))]);
        world.recover(Inquiry::chosen([world.partition_key()].into()), [0, 0, 0]);
        assert_leads(&world);

        let mut world = TestCluster::after_start_without_disks(FEATURE_MAX, replicas, &[]);
        world.run(Command::ElectReplica(ElectReplica {
            topic: "t".to_owned(),
            partition: 0,
            replica: last,
            leader_epoch: None,
        }));
        assert_leads(&world);
    }
}

/// The report of a hang erased the directory, so any later report was taken for the old log.
#[test]
fn a_disk_that_goes_missing_after_a_hang_is_awaited() {
    let mut world = TestCluster::on_second_disks(FEATURE_MAX, &[1], &[]);
    assert_eq!(world.report_directory(1, DIRECTORY_LOST, "t"), Ok(()));
    assert_eq!(world.replica_directory("t", 1), Some(DIRECTORY_LOST));
    world.start_with(1, &[1], None);
    assert_eq!(world.report_disk(1, 1), AWAITED);
    world.start_with(1, &[1, 2], None);
    assert_eq!(world.report_disk(1, 2), Ok(()));
    assert_eq!(world.partition("t", 0).leader, Some(broker(1)));
}

#[test]
fn below_level_29_a_lost_replica_is_stored_as_older_releases_expect() {
    let older = Feature::LostDirectories.level() - 1;
    for level in [older, FEATURE_MAX] {
        let mut world = TestCluster::on_second_disks(level, &[1, 2], &[]);
        assert_eq!(world.report_directory(1, DIRECTORY_LOST, "t"), Ok(()));
        let home = world.partition("t", 0).home_of(broker(1));
        assert_eq!(home, (level > older).then(|| disk(1, 2)));
        let world = world.at_feature_level(older);
        assert_eq!(
            world.partition("t", 0).directories,
            [DIRECTORY_LOST, disk(2, 2)]
        );
    }
}

/// A node's only disk has the epoch from before it was left out, like an older copy of itself.
#[test]
fn a_disk_that_returns_is_not_taken_for_an_older_copy() {
    let mut world = TestCluster::on_second_disks(FEATURE_MAX, &[1, 2], &[]);
    world.stop_all();
    let stopped_in = world.broker_epoch(2);
    world.start_with(2, &[3], None);
    world.start_with(2, &[1, 2], Some(stopped_in));
    assert_eq!(world.partition("t", 0).last_known_elr, [broker(2)]);
}

/// The broker may have stopped before it could report where it had created the log.
#[test]
fn a_partition_waits_for_a_disk_that_may_hold_a_replica_without_a_directory() {
    let mut world = TestCluster::new(settings());
    world.start_with(1, &[1, 2], None);
    let mut world = world
        .at_feature_level(FEATURE_MAX)
        .with_configured_topic(&[1], &[]);
    world.start_with(1, &[1], None);
    assert_eq!(world.report_disk(1, 1), AWAITED);
    world.start_with(1, &[1, 2], None);
    assert_eq!(world.report_disk(1, 2), Ok(()));
    assert_eq!(world.partition("t", 0).leader, Some(broker(1)));
}

/// Nobody else would make the broker start a log, so the partition would stay offline.
#[test]
fn an_only_replica_in_an_unknown_directory_is_asked_if_elections_may_be_unclean() {
    let unclean = [("unclean.leader.election.enable", "true")];
    for (configs, is_asked) in [(&unclean[..], true), (&[], false)] {
        let mut world = TestCluster::on_second_disks(Feature::Repair.level(), &[1], configs);
        assert_eq!(world.report_directory(1, DIRECTORY_LOST, "t"), Ok(()));
        let mut inquiry = Inquiry::default();
        inquiry.follow(&world.settings, &Arc::new(world.image.clone()));
        assert_eq!(inquiry.questions(0).contains_key(&broker(1)), is_asked);
    }
}

/// Regression: all nodes started together, and the one with a new disk was the first to report.
#[test]
fn an_unclean_election_gives_the_other_replicas_time_before_it_takes_an_empty_log() {
    // An empty log in place of a missing one is not complete, although the topic syncs its records.
    let configs = [
        ("unclean.leader.election.enable", "true"),
        ("flush.on.ack", "true"),
    ];
    let mut world = TestCluster::on_second_disks(FEATURE_MAX, &[1, 2, 3], &configs);
    world.stop_all();
    world.start_with(3, &[1, 3], None);
    let empty = [(3, -1, 0, true)];
    for (waited, expected) in [
        (OFFLINE_BROKER_REPORT_TIMEOUT, None),
        (ACTIVE_BROKER_REPORT_TIMEOUT, Some(3)),
    ] {
        assert_eq!(world.run_unclean_recovery(&empty, waited), expected);
    }
}
