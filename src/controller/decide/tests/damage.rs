//! Tests how a replica that is reported as damaged affects elections, the ISR and reassignments.

use ottla_metadata::RecoveryState;
use ottla_metadata::ids::DIRECTORY_DAMAGED;

use super::*;

fn three_brokers_with_topic(replicas: &[i32]) -> TestCluster {
    TestCluster::with_brokers(settings(), 3)
        .with_configured_topic(replicas, &[("min.insync.replicas", "2")])
}

impl TestCluster {
    pub(super) fn report_damaged(&mut self, id: i32) {
        self.report_directory(id, DIRECTORY_DAMAGED, "t").unwrap();
    }

    pub(super) fn report_repaired(&mut self, id: u8) {
        let home = registration(id).directories[0];
        self.report_directory(i32::from(id), home, "t").unwrap();
    }

    /// The leader, the ISR and the ELR of "t".
    pub(super) fn leader_isr_elr(&self) -> (i32, Vec<i32>, Vec<i32>) {
        let partition = self.partition("t", 0);
        let raw = |ids: &[BrokerId]| ids.iter().map(|id| id.get()).collect();
        let leader = BrokerId::to_wire(partition.leader);
        (leader, raw(&partition.isr), raw(&partition.elr))
    }

    /// Sends an `AlterPartition` request in which the leader of "t" proposes `isr`, and returns the
    /// result.
    pub(super) fn propose_isr(
        &mut self,
        isr: &[i32],
    ) -> Result<AlteredPartition, AlterPartitionError> {
        let partition = self.partition("t", 0);
        let leader = partition.leader.unwrap();
        let one = AlterPartitionOne {
            partition: 0,
            leader_epoch: partition.leader_epoch.get(),
            partition_epoch: partition.partition_epoch.get(),
            isr: isr.iter().map(|id| (*id, -1)).collect(),
            recovery_state: 0,
        };
        let command = AlterPartition {
            broker: leader,
            epoch: self.broker_epoch(leader.get()),
            topics: vec![(self.topic("t").id(), vec![one])],
        };
        match self.run(Command::AlterPartition(command)) {
            Outcome::AlterPartition(Ok(mut topics)) => topics.remove(0).1.remove(0).1,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn reassign(&mut self, replicas: Option<&[i32]>) -> Result<(), ReassignError> {
        let wanted = Reassignment {
            topic: "t".to_owned(),
            partition: 0,
            replicas: replicas.map(<[i32]>::to_vec),
        };
        match self.run(Command::AlterReassignments(AlterReassignments {
            partitions: vec![wanted],
            allows_other_factor: true,
        })) {
            Outcome::AlterReassignments(mut results) => results.remove(0),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_damaged_replica_leaves_the_isr_and_rejoins_only_after_its_repair() {
    let mut world = three_brokers_with_topic(&[1, 2, 3]);
    world.report_damaged(1);
    assert_eq!(
        world.leader_isr_elr(),
        (2, vec![2, 3], vec![]),
        "it hands over"
    );
    world.report_damaged(3);
    assert_eq!(
        world.leader_isr_elr(),
        (2, vec![2], vec![]),
        "and is not eligible"
    );
    let refused = AlterPartitionError::IneligibleReplica { broker: broker(1) };
    assert_eq!(world.propose_isr(&[2, 1]), Err(refused));
    world.report_repaired(1);
    assert!(world.propose_isr(&[2, 1]).is_ok());
}

#[test]
fn a_damaged_last_isr_member_leads_until_an_intact_replica_is_in_sync() {
    let mut world = three_brokers_with_topic(&[1, 2]);
    world.report_damaged(2);
    let epoch = world.partition("t", 0).leader_epoch;
    world.report_damaged(1);
    assert_eq!(world.leader_isr_elr(), (1, vec![1], vec![]));
    assert_eq!(world.partition("t", 0).leader_epoch, epoch);
    world.report_repaired(2);
    let handed_over = Err(AlterPartitionError::NewLeaderElected);
    assert_eq!(world.propose_isr(&[1, 2]), handed_over);
    assert_eq!(world.leader_isr_elr(), (2, vec![2], vec![]));
}

#[test]
fn a_damaged_leader_hands_over_to_a_returning_elr_member() {
    let mut world = three_brokers_with_topic(&[1, 2]);
    world.change_broker(2, BrokerState::Fenced);
    world.report_damaged(1);
    assert_eq!(world.leader_isr_elr(), (1, vec![1], vec![2]));
    world.change_broker(2, BrokerState::Unfenced);
    assert_eq!(world.leader_isr_elr(), (2, vec![2], vec![]));
}

#[test]
fn a_damaged_replica_in_the_elr_leads_only_if_no_intact_one_returns_first() {
    for (first, expected) in [(1, (1, vec![1], vec![2])), (2, (2, vec![2], vec![]))] {
        let mut world = three_brokers_with_topic(&[1, 2]);
        world.change_broker(2, BrokerState::Fenced);
        world.report_damaged(1);
        world.change_broker(1, BrokerState::Fenced);
        assert_eq!(world.leader_isr_elr(), (-1, vec![], vec![2, 1]));
        world.change_broker(first, BrokerState::Unfenced);
        assert_eq!(world.leader_isr_elr(), expected);
    }
}

#[test]
fn a_damaged_sole_replica_leads_again_after_any_restart() {
    for mut world in [
        three_brokers_with_topic(&[1]),
        three_brokers_with_topic(&[1]).at_feature_level_without_repair(),
    ] {
        world.report_damaged(1);
        for (is_clean, state) in [
            (true, RecoveryState::Recovered),
            (false, RecoveryState::Recovering),
        ] {
            world.restart(1, is_clean);
            assert_eq!(world.leader_isr_elr(), (1, vec![1], vec![]));
            assert_eq!(world.partition("t", 0).recovery_state, state);
        }
    }
}

/// The partition is reassigned from brokers 1 and 2 to broker 1 alone, whose log is damaged. Broker
/// 2 is down, but must stay a replica until the repair, because it may hold the only intact copy of
/// the damaged records.
#[test]
fn a_move_to_a_damaged_replica_waits_for_its_repair() {
    let mut world = three_brokers_with_topic(&[1, 2]);
    world.change_broker(2, BrokerState::Fenced);
    world.report_damaged(1);
    world.reassign(Some(&[1])).unwrap();
    assert_eq!(world.partition("t", 0).replicas, broker_ids(&[1, 2]));
    world.report_repaired(1);
    assert_eq!(world.partition("t", 0).replicas, broker_ids(&[1]));
}

#[test]
fn cancelling_a_move_does_not_remove_the_last_intact_replica() {
    let mut world = three_brokers_with_topic(&[1, 2]);
    world.change_broker(2, BrokerState::Fenced);
    world.reassign(Some(&[2, 3])).unwrap();
    world.propose_isr(&[1, 3]).unwrap();
    world.change_broker(3, BrokerState::Fenced);
    world.report_damaged(1);
    assert_eq!(world.leader_isr_elr(), (1, vec![1], vec![3]));
    let refused = world.reassign(None);
    assert!(matches!(refused, Err(ReassignError::Unclean { .. })));
    world.report_repaired(1);
    assert_eq!(world.reassign(None), Ok(()));
}
