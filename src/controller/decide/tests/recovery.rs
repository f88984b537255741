//! Tests unclean recovery, from collecting the log reports to the election, and an operator's
//! election of a specific replica.

use std::sync::Arc;

use ottla_metadata::ids::DIRECTORY_LOST;
use ottla_metadata::image::{QuorumRecovery, SurvivingLog};
use ottla_metadata::record::{Record, Resource};
use ottla_metadata::schemas::{TOPIC, TOPIC_SETTINGS};
use ottla_metadata::snapshot;
use ottla_storage::epoch_cache::EpochEntry;
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::{LeaderEpoch, Offset};
use ottla_telemetry::problems::WaitReason;

use super::*;
use crate::decide::recovery::{
    ACTIVE_BROKER_REPORT_TIMEOUT, OFFLINE_BROKER_REPORT_TIMEOUT, partitions_with_lossless_election,
};
use crate::{Inquiry, PartitionKey};

const FLUSH_ON_ACK: (&str, &str) = ("flush.on.ack", "true");
const ALLOW_UNCLEAN_ELECTION: (&str, &str) = ("unclean.leader.election.enable", "true");
const IMMEDIATELY: Duration = Duration::ZERO;
const MUCH_LATER: Duration = Duration::from_hours(1);

/// A replica's report on its log: the broker id, the last leader epoch, the log end offset, and
/// whether the log is undamaged.
pub(super) type LogSummary = (i32, i32, i64, bool);

/// A cluster with the topic "t" on brokers 1 to 3. The topic has `min.insync.replicas=2` and the
/// configs in `more`.
fn world_with_min_isr_2(more: &[(&str, &str)]) -> TestCluster {
    let all = [&[("min.insync.replicas", "2")], more].concat();
    TestCluster::with_brokers(settings(), 3).with_configured_topic(&[1, 2, 3], &all)
}

/// The parameters for rebuilding the quorum from node 1, with node 3 declared as permanently lost.
fn quorum_recovery_parameters(logs: Vec<SurvivingLog>) -> QuorumRecovery {
    QuorumRecovery {
        node: broker(1),
        lost: [broker(3)].into(),
        logs,
        internal_topics: Vec::new(),
        generation: 1,
        keeps_records: false,
        now: WallMillis::from_millis(0),
    }
}

/// A cluster in which all three brokers have crashed and restarted. Broker 1 left the ISR first, so
/// the last known ELR holds 2 and 3.
fn world_after_power_cut(more: &[(&str, &str)]) -> TestCluster {
    let mut world = world_with_min_isr_2(more);
    for id in 1..=3 {
        world.restart(id, false);
    }
    let partition = world.partition("t", 0);
    assert_eq!(partition.leader, None);
    assert_eq!(partition.last_known_elr, broker_ids(&[3, 2]));
    world
}

impl TestCluster {
    pub(super) fn partition_key(&self) -> PartitionKey {
        (self.topic("t").id(), PartitionIndex::ZERO)
    }

    pub(super) fn log_report(&self, summary: LogSummary) -> LogReport {
        let (id, last_epoch, end, is_intact) = summary;
        LogReport {
            broker: broker(id),
            broker_epoch: self.broker_epoch(id),
            leader_epoch: self.partition("t", 0).leader_epoch,
            last_epoch: LeaderEpoch::from_wire(last_epoch),
            epochs: Vec::new(),
            high_watermark: Offset::ZERO,
            log_end: Offset::from_wire(end).unwrap(),
            is_intact,
            is_in_doubt: false,
        }
    }

    /// Starts an unclean recovery and gives it one report: `log`, marked as possibly lacking
    /// records at its end.
    fn start_recovery_with_possibly_truncated_log(&self, log: LogSummary) -> Inquiry {
        let mut inquiry = Inquiry::default();
        self.request_log_reports(&mut inquiry);
        let report = LogReport {
            is_in_doubt: true,
            ..self.log_report(log)
        };
        inquiry.hear(
            MonoMillis::from_millis(1_000_000),
            self.partition_key(),
            report,
        );
        inquiry
    }

    /// Updates `inquiry`, the state of the unclean recoveries, from the current image. Returns the
    /// brokers that it asks for log reports.
    fn request_log_reports(&self, inquiry: &mut Inquiry) -> Vec<BrokerId> {
        inquiry.follow(&self.settings, &Arc::new(self.image.clone()));
        inquiry.questions(0).into_keys().collect()
    }

    /// Gives the replicas' log reports `logs` to the unclean recovery `inquiry`, and lets the time
    /// `waited` pass. If an election is due by then, runs it and returns the new leader.
    fn elect_leader_from_log_reports(
        &mut self,
        mut inquiry: Inquiry,
        logs: &[LogSummary],
        waited: Duration,
    ) -> Option<i32> {
        self.request_log_reports(&mut inquiry);
        let start = MonoMillis::from_millis(1_000_000);
        for log in logs {
            inquiry.hear(start, self.partition_key(), self.log_report(*log));
        }
        let command = inquiry.due(start.saturating_add(waited))?;
        self.run(Command::RecoverPartitions(command));
        assert!(self.request_log_reports(&mut inquiry).is_empty() && inquiry.is_empty());
        self.partition("t", 0).leader.map(BrokerId::get)
    }

    pub(super) fn run_unclean_recovery(
        &mut self,
        logs: &[LogSummary],
        waited: Duration,
    ) -> Option<i32> {
        self.elect_leader_from_log_reports(Inquiry::default(), logs, waited)
    }

    /// What the controller says about "t" once `waited` has passed since these `reports`.
    pub(super) fn wait_after(
        &self,
        reports: Vec<LogReport>,
        waited: Duration,
    ) -> (WaitReason, Vec<i32>) {
        let mut inquiry = Inquiry::default();
        self.request_log_reports(&mut inquiry);
        for report in reports {
            inquiry.hear(MonoMillis::ZERO, self.partition_key(), report);
        }
        let now = MonoMillis::ZERO.saturating_add(waited);
        let mut waits = inquiry.explain(now, &self.settings, &self.image, &self.sessions);
        assert_eq!(waits.len(), 1, "{waits:?}");
        let wait = waits.remove(0);
        (wait.reason, wait.brokers)
    }

    fn recover_quorum(&mut self, logs: Vec<SurvivingLog>) {
        let recovered = self.image.recovered(&quorum_recovery_parameters(logs));
        self.image = snapshot::decode(&snapshot::encode(&recovered.unwrap()).unwrap()).unwrap();
    }

    fn is_leader_uncleanly_elected(&self) -> bool {
        let partition = self.partition("t", 0);
        partition.unclean_epoch == Some(partition.leader_epoch)
    }

    fn elect_replica(&mut self, id: i32, seen: i32) -> Result<LeaderEpoch, ElectReplicaError> {
        match self.run(Command::ElectReplica(ElectReplica {
            topic: "t".to_owned(),
            partition: 0,
            replica: id,
            leader_epoch: LeaderEpoch::from_wire(seen),
        })) {
            Outcome::ElectReplica(result) => result,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_quorum_recovery_does_not_disable_compaction_of_the_schemas_topic() {
    let mut world = world_with_min_isr_2(&[]);
    world.create_topic(new_topic(TOPIC)).unwrap();
    let resource = Resource::Topic(world.topic(TOPIC).id().to_bytes());
    let managed = TOPIC_SETTINGS.map(|(key, value)| Record::Config {
        resource: resource.clone(),
        key: key.to_owned(),
        value: Some(value.to_owned()),
    });
    world.image.apply_records(&managed).unwrap();
    let recovery = QuorumRecovery {
        keeps_records: true,
        ..quorum_recovery_parameters(Vec::new())
    };
    let image = world.image.recovered(&recovery).unwrap();
    for (name, policy) in [(TOPIC, "compact"), ("t", "delete")] {
        let settings = image.topic_overrides(world.topic(name).id()).unwrap();
        assert_eq!(settings["cleanup.policy"], policy);
    }
}

/// Regression: the last leader restarted from an older disk snapshot and was elected, so the
/// complete replicas truncated their logs.
///
/// Each case lists the logs as `(broker, last leader epoch, log end offset, is intact)`, followed
/// by the broker that must be elected.
#[test]
fn the_replica_with_the_most_complete_log_wins_over_the_last_leader() {
    for (logs, leader) in [
        ([(1, 0, 99, true), (2, 0, 100, true), (3, 0, 50, true)], 2),
        ([(1, 0, 100, true), (2, 0, 100, true), (3, 0, 100, true)], 1),
        ([(1, 0, 100, true), (2, 0, 100, true), (3, 1, 90, true)], 3),
        ([(1, 0, 100, false), (2, 0, 100, true), (3, -1, 0, true)], 2),
        ([(1, 0, 99, true), (2, 0, 99, true), (3, 0, 100, false)], 3),
        ([(1, 4096, 100, true), (2, 0, 90, true), (3, 0, 5, true)], 2),
    ] {
        let mut world = world_after_power_cut(&[]);
        assert_eq!(
            world.run_unclean_recovery(&logs, IMMEDIATELY),
            Some(leader),
            "{logs:?}"
        );
        assert_eq!(world.partition("t", 0).isr, broker_ids(&[leader]));
        assert!(!world.is_leader_uncleanly_elected());
    }
}

/// Broker 1 has the latest leader epoch, and the logs of brokers 2 and 3 end at offset 74. Broker 1
/// is elected if its epoch starts at 74. If the epoch starts at 71, broker 1 lacks their last three
/// records, and broker 2 is elected.
#[test]
fn a_log_with_a_later_epoch_wins_only_if_it_extends_the_logs_of_the_last_isr() {
    for (start, leader) in [(71, 2), (74, 1)] {
        let mut world = world_after_power_cut(&[]);
        let mut inquiry = Inquiry::default();
        world.request_log_reports(&mut inquiry);
        let epoch = LeaderEpoch::from(1);
        let start = Offset::from_wire(start).unwrap();
        let former_leader = LogReport {
            epochs: vec![EpochEntry { epoch, start }],
            ..world.log_report((1, 1, 80, true))
        };
        inquiry.hear(
            MonoMillis::from_millis(1_000_000),
            world.partition_key(),
            former_leader,
        );
        let members = [(2, 0, 74, true), (3, 0, 74, true)];
        assert_eq!(
            world.elect_leader_from_log_reports(inquiry, &members, IMMEDIATELY),
            Some(leader)
        );
    }
}

/// Broker 1 has a longer log and a later leader epoch than broker 2. However, it lacks the record
/// that broker 2 has from leader epoch 1. Broker 2 is in the last known ELR, so its log is trusted,
/// and broker 2 is elected.
#[test]
fn a_replica_missing_an_epoch_of_the_last_isr_is_not_elected_despite_a_later_epoch() {
    let mut world = world_after_power_cut(&[]);
    let mut inquiry = Inquiry::default();
    world.request_log_reports(&mut inquiry);
    for (log, (epoch, start)) in [
        ((1, 2, 27, true), (2_u16, 25_u32)),
        ((2, 1, 8, true), (1, 7)),
    ] {
        let epochs = [(0, 0), (epoch, start)].map(|(epoch, start)| EpochEntry {
            epoch: epoch.into(),
            start: start.into(),
        });
        let report = LogReport {
            epochs: epochs.to_vec(),
            ..world.log_report(log)
        };
        inquiry.hear(
            MonoMillis::from_millis(1_000_000),
            world.partition_key(),
            report,
        );
    }
    assert_eq!(
        world.elect_leader_from_log_reports(inquiry, &[(3, 0, 7, true)], IMMEDIATELY),
        Some(2)
    );
}

/// Broker 3 restarts from an old disk snapshot. Its log has epoch 1 from offset 65 on, while broker
/// 2's log stays in epoch 0. The higher epoch normally wins the election. Broker 2 wins only if it
/// can show that epoch 1 was abandoned: its log must be intact, and its high watermark must be
/// above 65.
#[test]
fn a_replica_that_diverges_below_the_high_watermark_of_an_intact_log_is_not_elected() {
    for (committed, is_intact, leader) in [(76, true, 2), (65, true, 3), (76, false, 3)] {
        let mut world = world_after_power_cut(&[]);
        let mut inquiry = Inquiry::default();
        world.request_log_reports(&mut inquiry);
        let restored = LogReport {
            epochs: vec![EpochEntry {
                epoch: 1.into(),
                start: 65.into(),
            }],
            ..world.log_report((3, 1, 67, true))
        };
        let whole = LogReport {
            high_watermark: Offset::from_wire(committed).unwrap(),
            ..world.log_report((2, 0, 76, is_intact))
        };
        for report in [restored, whole] {
            inquiry.hear(
                MonoMillis::from_millis(1_000_000),
                world.partition_key(),
                report,
            );
        }
        assert_eq!(
            world.elect_leader_from_log_reports(inquiry, &[(1, 0, 50, true)], IMMEDIATELY),
            Some(leader)
        );
    }
}

#[test]
fn unclean_recovery_waits_for_the_last_known_elr_and_all_active_replicas() {
    let logs = [(1, 0, 7, true), (2, 0, 8, true), (3, 0, 9, true)];
    let mut world = world_after_power_cut(&[]);
    assert_eq!(
        world.run_unclean_recovery(&logs[1..], MUCH_LATER),
        None,
        "1 is active"
    );
    world.change_broker(3, BrokerState::Fenced);
    assert_eq!(
        world.run_unclean_recovery(&logs, MUCH_LATER),
        None,
        "3 is a member"
    );
    world.change_broker(3, BrokerState::Unfenced);
    world.change_broker(1, BrokerState::Fenced);
    assert_eq!(
        world.run_unclean_recovery(&logs[1..], IMMEDIATELY),
        None,
        "1 may be starting"
    );
    assert_eq!(
        world.run_unclean_recovery(&logs[1..], OFFLINE_BROKER_REPORT_TIMEOUT),
        Some(3)
    );
}

/// Regression: two machines returned from a power failure with all records, but the partition
/// waited for the third, which was dead.
#[test]
fn with_flush_on_ack_one_intact_isr_member_suffices_for_an_election() {
    let with_dead_machine = |more| {
        let mut world = world_with_min_isr_2(more);
        world.restart(1, false);
        world.restart(2, false);
        world.change_broker(3, BrokerState::Fenced);
        world
    };
    let logs = [(1, 0, 8, true), (2, 0, 9, true)];
    let mut world = with_dead_machine(&[]);
    assert_eq!(
        world.request_log_reports(&mut Inquiry::default()),
        [],
        "it waits for 3"
    );
    assert_eq!(world.run_unclean_recovery(&logs, MUCH_LATER), None);

    let mut world = with_dead_machine(&[FLUSH_ON_ACK]);
    assert_eq!(
        world.request_log_reports(&mut Inquiry::default()),
        broker_ids(&[1, 2])
    );
    assert_eq!(world.run_unclean_recovery(&logs, IMMEDIATELY), None);
    assert_eq!(
        world.run_unclean_recovery(&logs[1..], OFFLINE_BROKER_REPORT_TIMEOUT),
        None,
        "1 is recovering"
    );
    let damaged = [(1, 0, 8, true), (2, 0, 9, false)];
    assert_eq!(world.run_unclean_recovery(&damaged, MUCH_LATER), None);
    let in_doubt = world.start_recovery_with_possibly_truncated_log(logs[1]);
    assert_eq!(
        world.elect_leader_from_log_reports(in_doubt, &logs[..1], MUCH_LATER),
        None
    );
    assert_eq!(
        world.run_unclean_recovery(&logs[1..], ACTIVE_BROKER_REPORT_TIMEOUT),
        Some(2)
    );
    assert!(!world.is_leader_uncleanly_elected());
}

/// Regression: the last replica in the ISR had lost its final record, which was damaged and
/// therefore truncated. That replica was elected leader, although a former ISR member still had the
/// record.
#[test]
fn with_flush_on_ack_a_possibly_truncated_log_waits_for_the_other_replicas() {
    let last_member_is_back = |settings| {
        let mut world = TestCluster::with_brokers(super::settings(), 2)
            .with_configured_topic(&[1, 2], settings);
        world.change_broker(2, BrokerState::Fenced);
        world.restart(1, false);
        world
    };
    let shortened = (1, 0, 99, true);
    let mut world = last_member_is_back(&[]);
    let inquiry = world.start_recovery_with_possibly_truncated_log(shortened);
    assert_eq!(
        world.elect_leader_from_log_reports(inquiry, &[], OFFLINE_BROKER_REPORT_TIMEOUT),
        Some(1)
    );

    for flushed in [&[FLUSH_ON_ACK], &[("flush.messages", "1")]] {
        let mut world = last_member_is_back(flushed);
        let inquiry = world.start_recovery_with_possibly_truncated_log(shortened);
        assert_eq!(
            world.elect_leader_from_log_reports(inquiry, &[], MUCH_LATER),
            None
        );
        world.change_broker(2, BrokerState::Unfenced);
        let inquiry = world.start_recovery_with_possibly_truncated_log(shortened);
        assert_eq!(
            world.elect_leader_from_log_reports(inquiry, &[(2, 0, 100, true)], IMMEDIATELY),
            Some(2)
        );
    }
}

/// Broker 2 was in the last ISR, but may have lost its final records. Broker 1 has a longer log
/// with a later leader epoch, but the records of that epoch were never committed. Broker 2 must be
/// elected.
#[test]
fn a_possibly_truncated_isr_member_is_preferred_to_a_replica_with_an_uncommitted_epoch() {
    let mut world = world_after_power_cut(&[]);
    let mut inquiry = world.start_recovery_with_possibly_truncated_log((2, 0, 74, true));
    let former_leader = LogReport {
        epochs: vec![EpochEntry {
            epoch: 1.into(),
            start: 71.into(),
        }],
        ..world.log_report((1, 1, 80, true))
    };
    inquiry.hear(MonoMillis::ZERO, world.partition_key(), former_leader);
    assert_eq!(
        world.elect_leader_from_log_reports(inquiry, &[(3, 0, 73, false)], IMMEDIATELY),
        Some(2)
    );
}

/// Broker 2 restarts from an older copy of its data directory. Its log is intact, but may lack
/// acknowledged records.
#[test]
fn a_report_from_an_older_copy_of_the_data_elects_no_leader() {
    let mut world = world_with_min_isr_2(&[FLUSH_ON_ACK]);
    world.restart(1, false);
    let older = BrokerEpoch::from_wire(world.broker_epoch(2).get() - 1);
    world.register_and_unfence(RegisterBroker {
        incarnation: Incarnation(Uuid::from_bytes([0x77; 16])),
        previous_epoch: older,
        ..registration(2)
    });
    world.change_broker(3, BrokerState::Fenced);
    let logs = [(1, 0, 8, true), (2, 0, 9, true)];
    assert_eq!(world.run_unclean_recovery(&logs, MUCH_LATER), None);
}

/// A follower may repair damage by truncating its log and fetching the records again. Until it has
/// caught up, its log is undamaged but lacks acknowledged records, so its report alone must not get
/// it elected.
#[test]
fn no_leader_is_elected_if_only_a_repaired_replica_reports_its_log() {
    let mut world = world_with_min_isr_2(&[FLUSH_ON_ACK]);
    world.change_broker(3, BrokerState::Fenced);
    world.report_damaged(2);
    world.report_repaired(2);
    world.change_broker(1, BrokerState::Fenced);
    assert_eq!(
        world.run_unclean_recovery(&[(2, 0, 5, true)], MUCH_LATER),
        None
    );
}

#[test]
fn recovery_waits_for_the_disk_of_a_replica_that_was_enough_for_the_minimum_isr() {
    let mut world = TestCluster::with_brokers(settings(), 3)
        .with_configured_topic(&[1, 2, 3], &[("min.insync.replicas", "1"), FLUSH_ON_ACK]);
    world.change_broker(2, BrokerState::Fenced);
    world.restart(3, false);
    let new = DirectoryId::new(Uuid::from_bytes([0x77; 16]));
    world.register_and_unfence(RegisterBroker {
        incarnation: Incarnation(Uuid::from_bytes([0x77; 16])),
        directories: vec![new],
        ..registration(1)
    });
    let answer = world.report_directory(1, new, "t");
    assert_eq!(answer, Err(AssignReplicaError::DirectoryAwaited));
    world.change_broker(2, BrokerState::Unfenced);
    let logs = [(1, -1, 0, true), (3, 0, 8, true), (2, 0, 9, true)];
    assert_eq!(world.run_unclean_recovery(&logs, MUCH_LATER), None);
}

#[test]
fn a_log_report_with_a_stale_broker_or_leader_epoch_is_ignored() {
    let mut world = world_after_power_cut(&[]);
    let mut inquiry = Inquiry::default();
    assert_eq!(
        world.request_log_reports(&mut inquiry),
        broker_ids(&[1, 2, 3])
    );
    let mut hear = |report| inquiry.hear(MonoMillis::ZERO, world.partition_key(), report);
    hear(LogReport {
        leader_epoch: LeaderEpoch::from_wire(0).unwrap(),
        ..world.log_report((1, 0, 9, true))
    });
    hear(world.log_report((2, 0, 9, true)));
    hear(world.log_report((3, 0, 9, true)));
    assert_eq!(world.request_log_reports(&mut inquiry), broker_ids(&[1]));
    inquiry.hear(
        MonoMillis::ZERO,
        world.partition_key(),
        world.log_report((1, 0, 9, true)),
    );
    let command = inquiry.due(MonoMillis::ZERO).unwrap();
    world.restart(2, false);
    world.run(Command::RecoverPartitions(command));
    assert_eq!(world.partition("t", 0).leader, None);
    assert_eq!(world.request_log_reports(&mut inquiry), broker_ids(&[2]));
}

#[test]
fn an_unclean_election_picks_the_most_complete_reported_log() {
    let logs = [(1, 0, 7, true), (2, 0, 8, true)];
    for is_operator in [false, true] {
        let mut world = world_with_min_isr_2(if is_operator {
            &[]
        } else {
            &[ALLOW_UNCLEAN_ELECTION]
        });
        for id in [1, 2] {
            world.change_broker(id, BrokerState::Fenced);
            world.change_broker(id, BrokerState::Unfenced);
        }
        world.restart(2, false);
        world.change_broker(3, BrokerState::Fenced);
        let inquiry = || {
            let chosen = is_operator.then(|| Inquiry::chosen([world.partition_key()].into()));
            chosen.unwrap_or_default()
        };
        let first = inquiry();
        let second = inquiry();
        let outcome = world.run(Command::ElectLeaders(ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions: None,
        }));
        let unanswered = TopicElections {
            topic: "t".to_owned(),
            partitions: vec![(0, Err(ElectionError::NotAnswered))],
        };
        assert_eq!(outcome, Outcome::ElectLeaders(vec![unanswered]));
        assert_eq!(
            world.elect_leader_from_log_reports(first, &logs[..1], OFFLINE_BROKER_REPORT_TIMEOUT),
            None
        );
        assert_eq!(
            world.elect_leader_from_log_reports(second, &logs, IMMEDIATELY),
            Some(2)
        );
        assert!(world.is_leader_uncleanly_elected());
    }
}

#[test]
fn a_lossless_recovery_needs_all_last_isr_members_or_one_with_flush_on_ack() {
    let [outsider, member, other_member] = [1, 2, 3].map(|id| (id, 0, 9, true));
    let damaged = [(2, 0, 9, false), (3, 0, 9, false)];
    for (settings, logs, expected) in [
        (&[][..], &[member, other_member][..], true),
        (&[ALLOW_UNCLEAN_ELECTION], &[member, other_member], true),
        (&[ALLOW_UNCLEAN_ELECTION], &[outsider, member], false),
        (&[FLUSH_ON_ACK], &[member], true),
        (&[FLUSH_ON_ACK, ALLOW_UNCLEAN_ELECTION], &[outsider], false),
        (&[], &damaged, false),
    ] {
        let world = world_after_power_cut(settings);
        let (topic, partition) = world.partition_key();
        let command = Command::RecoverPartitions(RecoverPartitions {
            partitions: vec![PartitionLogs {
                topic,
                partition,
                reports: logs.iter().map(|log| world.log_report(*log)).collect(),
                waited: MUCH_LATER,
            }],
            is_chosen: false,
        });
        let found = partitions_with_lossless_election(&world.settings, &world.image, &command);
        assert_eq!(!found.is_empty(), expected, "{settings:?} {logs:?}");
    }
}

#[test]
fn below_level_7_the_last_leader_is_elected_without_comparing_logs() {
    let mut world = world_after_power_cut(&[]).at_feature_level_without_repair();
    assert_eq!(world.request_log_reports(&mut Inquiry::default()), []);
    assert_eq!(world.elect_replica(1, -1), Err(ElectReplicaError::Level(6)));
    world.balance();
    assert_eq!(world.partition("t", 0).leader, Some(broker(3)));
}

#[test]
fn an_operator_elects_a_replica_even_while_the_partition_has_a_leader() {
    let mut world = world_with_min_isr_2(&[]);
    world.change_broker(3, BrokerState::Fenced);
    world.report_damaged(2);
    let down = ElectReplicaError::NotAvailable(broker(3));
    assert_eq!(world.elect_replica(3, -1), Err(down));
    let stranger = ElectReplicaError::NotReplica(4);
    assert_eq!(world.elect_replica(4, -1), Err(stranger));

    let current = world.elect_replica(1, 0).unwrap();
    assert_eq!(current.get(), 1, "the leader begins a new epoch");
    assert!(world.is_leader_uncleanly_elected());
    let stale = ElectReplicaError::OtherEpoch { current };
    assert_eq!(world.elect_replica(2, 0), Err(stale));

    world.elect_replica(2, 1).unwrap();
    world.balance();
    let partition = world.partition("t", 0);
    assert_eq!(partition.leader, Some(broker(2)));
    assert_eq!(
        (&partition.isr, &partition.elr),
        (&broker_ids(&[2]), &broker_ids(&[]))
    );
    assert!(world.is_leader_uncleanly_elected());
}

/// After a quorum recovery, a leader election must wait until broker 2 has reported its log. That
/// log has records from a leader epoch that the recovered metadata do not know. Broker 3 was
/// declared lost, so the election does not wait for it.
#[test]
fn after_a_quorum_recovery_elections_wait_for_all_nodes_not_declared_lost() {
    for settings in [&[][..], &[FLUSH_ON_ACK], &[ALLOW_UNCLEAN_ELECTION]] {
        let mut world = world_with_min_isr_2(settings);
        world.recover_quorum(Vec::new());
        assert_eq!(
            world.image.lost_brokers().collect::<Vec<_>>(),
            broker_ids(&[3])
        );
        world.restart(1, true);
        assert_eq!(
            world.run_unclean_recovery(&[(1, 0, 50, true)], MUCH_LATER),
            None
        );
        world.restart(2, false);
        let logs = [(1, 0, 50, true), (2, 700, 90, true)];
        assert_eq!(
            world.run_unclean_recovery(&logs, OFFLINE_BROKER_REPORT_TIMEOUT),
            Some(2)
        );
        assert!(!world.is_leader_uncleanly_elected());
    }
}

#[test]
fn a_quorum_recovery_raises_the_level_to_9_and_blocks_downgrades_below_it() {
    let mut world = world_with_min_isr_2(&[]).at_feature_level_without_repair();
    world.recover_quorum(Vec::new());
    assert_eq!(world.image.feature_level(), 9);
    let lower = UpdateFeatures {
        updates: vec![FeatureUpdate {
            feature: FEATURE.to_owned(),
            level: 8,
            change: FeatureChange::UnsafeDowngrade,
        }],
        validate_only: false,
    };
    let refusal = update_features(&world.image, &lower).outcome.unwrap_err();
    assert_eq!(refusal.kind, FeatureErrorKind::Recovered);
}

#[test]
fn a_quorum_recovery_adds_unknown_surviving_logs_to_the_metadata() {
    let mut world = world_with_min_isr_2(&[]);
    let known = world.topic("t").id();
    let other = TopicId::from_random(7).unwrap();
    let log = |topic, partition| SurvivingLog {
        node: broker(4),
        directory: registration(4).directories[0],
        name: "t".to_owned(),
        topic,
        partition: PartitionIndex::from_wire(partition).unwrap(),
        last_epoch: LeaderEpoch::from_wire(5_000_000),
        is_displaced: false,
    };
    world.recover_quorum(vec![log(known, 0), log(known, 2), log(other, 0)]);
    assert_eq!(
        world.partition("t", 0).last_known_elr,
        broker_ids(&[1, 2, 4])
    );
    world.register_and_unfence(registration(4));
    for (name, index) in [("t", 1), ("t", 2), (&format!("t-{other}"), 0)] {
        let partition = world.partition(name, index);
        assert_eq!(partition.leader, Some(broker(4)));
        assert!(partition.leader_epoch.get() > 6_000_000);
    }
    assert_eq!(
        world.image.topic_overrides(other).unwrap()["retention.ms"],
        "-1"
    );
}

/// The topic allows unclean elections. A move is adding broker 4, and broker 1 has stopped as the
/// last member of the ISR. Broker 2 is down, and broker 3 lags.
fn world_with_unfinished_copy(level: u16) -> TestCluster {
    let configs = [("min.insync.replicas", "1"), ALLOW_UNCLEAN_ELECTION];
    let mut world = TestCluster::with_brokers(settings(), 4)
        .at_feature_level(level)
        .with_configured_topic(&[1, 2, 3], &configs);
    world.change_broker(2, BrokerState::Fenced);
    world.change_broker(3, BrokerState::Fenced);
    world.reassign(Some(&[4, 1, 3])).unwrap();
    world.change_broker(1, BrokerState::Fenced);
    world
}

/// Invariant R16. Regression: healing's new copy was elected while the only complete replica
/// restarted, and that replica then truncated its log.
#[test]
fn an_unfinished_copy_is_elected_automatically_only_after_all_members_have_reported() {
    let copy = (4, 0, 10, true);
    let mut world = world_with_unfinished_copy(FEATURE_MAX);
    assert_eq!(world.run_unclean_recovery(&[copy], MUCH_LATER), None);

    // A settled replica is still elected, but only if it has the best log.
    for (end, expected) in [(5, None), (20, Some(3))] {
        let mut world = world_with_unfinished_copy(FEATURE_MAX);
        world.change_broker(3, BrokerState::Unfenced);
        let logs = [copy, (3, 0, end, true)];
        assert_eq!(world.run_unclean_recovery(&logs, MUCH_LATER), expected);
    }

    // The member returns after a crash, with or without its records.
    for (end, expected) in [(300, 1), (5, 4)] {
        let mut world = world_with_unfinished_copy(FEATURE_MAX);
        world.restart(1, false);
        assert_eq!(world.run_unclean_recovery(&[copy], MUCH_LATER), None);
        let logs = [copy, (1, 0, end, true)];
        assert_eq!(
            world.run_unclean_recovery(&logs, MUCH_LATER),
            Some(expected)
        );
    }

    let chosen = Inquiry::chosen([world.partition_key()].into());
    let elected = world.elect_leader_from_log_reports(chosen, &[copy], MUCH_LATER);
    assert_eq!(elected, Some(4));
}

/// Invariant R16.
#[test]
fn without_log_reports_only_an_operator_elects_an_unfinished_copy() {
    let leader = |world: &TestCluster| world.partition("t", 0).leader.map(BrokerId::get);
    let mut world = world_with_unfinished_copy(Feature::Repair.level() - 1);
    assert_eq!(leader(&world), None);
    world.change_broker(3, BrokerState::Unfenced);
    assert_eq!(leader(&world), Some(3));

    let mut world = world_with_unfinished_copy(Feature::Repair.level() - 1);
    world.run(Command::ElectLeaders(ElectLeaders {
        kind: ElectionKind::Unclean,
        partitions: None,
    }));
    assert_eq!(leader(&world), Some(4));
}

/// Invariant R16. Below level 29, a replica leaves the last known ELR when it returns after a hang
/// and a restart, although it probably has all records.
#[test]
fn an_unfinished_copy_also_waits_for_a_running_replica_that_is_no_longer_a_member() {
    let copy = (4, 0, 10, true);
    let mut world = world_with_unfinished_copy(Feature::LostDirectories.level() - 1);
    world.report_directory(1, DIRECTORY_LOST, "t").unwrap();
    world.restart(1, true);
    let home = registration(1).directories[0];
    world.report_directory(1, home, "t").unwrap();
    let partition = world.partition("t", 0);
    assert!(partition.elr.is_empty() && partition.last_known_elr.is_empty());
    assert_eq!(world.run_unclean_recovery(&[copy], MUCH_LATER), None);

    // While the broker is fenced, only its session shows that it runs.
    world.change_broker(1, BrokerState::Fenced);
    let mut inquiry = Inquiry::default();
    world.request_log_reports(&mut inquiry);
    inquiry.hear(
        MonoMillis::ZERO,
        world.partition_key(),
        world.log_report(copy),
    );
    let election = Command::RecoverPartitions(inquiry.due(MonoMillis::ZERO).unwrap());
    world.sessions = Sessions::with_settings(&world.settings);
    world.sessions.activate(MonoMillis::ZERO, &world.image);
    for (after, expected) in [(Duration::ZERO, None), (MUCH_LATER, Some(broker(4)))] {
        world
            .sessions
            .hear(MonoMillis::ZERO.saturating_add(after), &election);
        world.run(election.clone());
        assert_eq!(world.partition("t", 0).leader, expected);
    }
}

#[test]
fn a_replica_that_returns_with_its_directory_after_a_hang_leads_again() {
    let mut world = world_with_unfinished_copy(FEATURE_MAX);
    world.report_directory(1, DIRECTORY_LOST, "t").unwrap();
    world.restart(1, true);
    let home = registration(1).directories[0];
    world.report_directory(1, home, "t").unwrap();
    assert_eq!(world.partition("t", 0).leader, Some(broker(1)));
}

/// Invariant R16. Regression: the move of a partition's only replica was completed with the little
/// that it had copied, because that replica's broker had started without its disk.
#[test]
fn an_unfinished_copy_does_not_stand_in_for_a_replaced_disk() {
    let mut world = TestCluster::with_brokers(settings(), 2).with_configured_topic(&[1], &[]);
    world.reassign(Some(&[2])).unwrap();
    world.change_broker(1, BrokerState::Fenced);
    let new_disk = DirectoryId::new(Uuid::from_u128(9_001));
    world.register_and_unfence(RegisterBroker {
        incarnation: Incarnation(Uuid::from_u128(9_002)),
        directories: vec![new_disk],
        ..registration(1)
    });
    let answer = world.report_directory(1, new_disk, "t");
    assert_eq!(answer, Err(AssignReplicaError::DirectoryAwaited));
    let logs = [(1, -1, 0, true), (2, 0, 10, true)];
    assert_eq!(world.run_unclean_recovery(&logs, MUCH_LATER), None);
}

/// Only an election that somebody chose may permit followers to cut committed records.
#[test]
fn an_election_from_outside_the_isr_and_the_elr_is_recorded_from_level_29_on() {
    let logs = [(1, 0, 5, true), (2, 0, 9, true), (3, 0, 7, true)];
    for (level, configs, is_recorded, is_unclean) in [
        (29, &[][..], true, false),
        (29, &[ALLOW_UNCLEAN_ELECTION], true, true),
        (28, &[], false, false),
    ] {
        let mut world = world_after_power_cut(configs);
        let name = FEATURE.to_owned();
        world.apply(vec![Record::FeatureLevel { name, level }]);
        assert_eq!(world.run_unclean_recovery(&logs, MUCH_LATER), Some(2));
        let partition = world.partition("t", 0);
        let expected = is_recorded.then_some(partition.leader_epoch);
        assert_eq!(partition.outsider_epoch, expected);
        assert_eq!(world.is_leader_uncleanly_elected(), is_unclean);
    }
}

#[test]
fn an_operators_election_is_an_outsider_election_only_outside_the_isr() {
    let mut world = world_with_min_isr_2(&[]);
    world.restart(1, false);
    assert_eq!(world.partition("t", 0).leader, Some(broker(2)));
    world.elect_replica(3, -1).unwrap();
    assert_eq!(world.partition("t", 0).outsider_epoch, None);
    let epoch = world.elect_replica(1, -1).unwrap();
    assert_eq!(world.partition("t", 0).outsider_epoch, Some(epoch));
}

#[test]
fn an_election_after_a_power_cut_says_what_it_waits_for() {
    use WaitReason::{AllMembers, AllReplicas, AnyReplica, Due, Grace, LogReports, SyncedMember};
    type Ids = &'static [i32];
    let plain = ("flush.on.ack", "false");
    let unclean = ALLOW_UNCLEAN_ELECTION;
    // The setting, the brokers that are down, those with sound logs, those with logs in doubt, and
    // the wait. Brokers 2 and 3 are the members.
    let table: [(_, Ids, Ids, Ids, _, Ids); 11] = [
        (plain, &[2, 3], &[1], &[], AllMembers, &[2, 3]),
        (plain, &[3], &[2], &[], AllMembers, &[1, 3]),
        (plain, &[], &[2, 3], &[], LogReports, &[1]),
        (plain, &[1], &[2, 3], &[], Grace, &[1]),
        (plain, &[], &[1, 2, 3], &[], Due, &[3]),
        (FLUSH_ON_ACK, &[2, 3], &[1], &[], SyncedMember, &[2, 3]),
        (FLUSH_ON_ACK, &[3], &[1], &[2], SyncedMember, &[3]),
        (FLUSH_ON_ACK, &[3], &[1, 2], &[], Grace, &[3]),
        (FLUSH_ON_ACK, &[1], &[], &[2, 3], AllReplicas, &[1]),
        (unclean, &[2, 3], &[], &[], LogReports, &[1]),
        (unclean, &[1, 2, 3], &[], &[], AnyReplica, &[1, 2, 3]),
    ];
    for row in table {
        let (setting, down, sound, in_doubt, reason, brokers) = row;
        let mut world = world_after_power_cut(&[setting]);
        for id in down {
            world.change_broker(u8::try_from(*id).unwrap(), BrokerState::Fenced);
        }
        let reports = sound.iter().chain(in_doubt).map(|id| LogReport {
            is_in_doubt: in_doubt.contains(id),
            ..world.log_report((*id, 0, (*id).into(), true))
        });
        let wait = world.wait_after(reports.collect(), IMMEDIATELY);
        assert_eq!(wait, (reason, brokers.to_vec()), "{row:?}");
    }
}

#[test]
fn an_election_names_the_eligible_replicas_or_the_member_beside_an_unfinished_copy() {
    let mut world = world_with_min_isr_2(&[]);
    for id in 1..=3 {
        world.change_broker(id, BrokerState::Fenced);
    }
    let wait = world.wait_after(Vec::new(), MUCH_LATER);
    assert_eq!(wait, (WaitReason::EligibleReplica, vec![2, 3]));

    let world = world_with_unfinished_copy(FEATURE_MAX);
    let wait = world.wait_after(vec![world.log_report((4, 0, 10, true))], MUCH_LATER);
    assert_eq!(wait, (WaitReason::UnfinishedCopy, vec![1]));
    let now = MonoMillis::ZERO;
    let waits = Inquiry::default().explain(now, &world.settings, &world.image, &world.sessions);
    assert_eq!(waits[0].unfinished, [4]);
}
