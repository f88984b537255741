//! Tests invariant R14: in a planned change of a partition's leader (a handover), the controller
//! waits for the old leader's consent.

use ottla_metadata::image::Ailment;
use ottla_metadata::snapshot;

use super::*;

/// A cluster of brokers 1 to 4, with the topic "t" on `replicas`. When the controller asks a leader
/// to hand over its leadership, the test must consent on the leader's behalf. It does so by
/// proposing an ISR without the leader, which is answered with `NewLeaderElected`.
fn world_with_manual_handovers(replicas: &[i32]) -> TestCluster {
    let mut world = TestCluster::with_brokers(settings(), 4).with_topic_on_brokers(replicas);
    world.grants_handovers = false;
    world
}

fn report_broker_1_health(world: &mut TestCluster, ailment: Option<Ailment>) {
    let checkup = Checkup::Health(broker(1), world.broker_epoch(1), ailment);
    world.run(Command::Checkup(checkup));
}

fn request_broker_2_as_leader(world: &mut TestCluster) {
    world.reassign(Some(&[2, 1, 3])).unwrap();
    let kind = ElectionKind::Preferred;
    let partitions = None;
    world.run(Command::ElectLeaders(ElectLeaders { kind, partitions }));
}

fn is_leader_handover_pending(world: &TestCluster) -> bool {
    world.partition("t", 0).is_handing_over
}

#[test]
fn a_planned_leader_change_waits_for_the_old_leaders_consent() {
    type HandoverTrigger = fn(&mut TestCluster);
    let plans: [(HandoverTrigger, &[i32]); 5] = [
        (
            |it| report_broker_1_health(it, Some(Ailment::Slow)),
            &[2, 3],
        ),
        (|it| it.change_broker(1, BrokerState::ShuttingDown), &[2, 3]),
        (|it| it.reassign(Some(&[2, 3])).unwrap(), &[2, 3]),
        (request_broker_2_as_leader, &[1, 2, 3]),
        (
            |it| {
                it.reassign(Some(&[2, 3, 4])).unwrap();
                it.propose_isr(&[1, 2, 3, 4]).unwrap();
            },
            &[2, 3, 4],
        ),
    ];
    for (row, (plan, isr)) in plans.into_iter().enumerate() {
        let mut world = world_with_manual_handovers(&[1, 2, 3]);
        plan(&mut world);
        assert_eq!(
            (world.leader_isr_elr().0, is_leader_handover_pending(&world)),
            (1, true),
            "{row}"
        );
        let granted = world.propose_isr(&[2, 3]);
        assert_eq!(granted, Err(AlterPartitionError::NewLeaderElected), "{row}");
        assert_eq!(world.leader_isr_elr(), (2, isr.to_vec(), vec![]), "{row}");
        assert!(!is_leader_handover_pending(&world), "{row}");
    }
}

#[test]
fn fencing_a_follower_does_not_complete_a_pending_handover() {
    let mut world = world_with_manual_handovers(&[1, 2, 3]);
    report_broker_1_health(&mut world, Some(Ailment::Slow));
    world.change_broker(3, BrokerState::Fenced);
    assert_eq!(world.leader_isr_elr(), (1, vec![1, 2], vec![]));
    assert!(is_leader_handover_pending(&world));
}

#[test]
fn a_fenced_leader_is_replaced_without_its_consent() {
    let mut world = world_with_manual_handovers(&[1, 2, 3]);
    report_broker_1_health(&mut world, Some(Ailment::Slow));
    world.change_broker(1, BrokerState::Fenced);
    assert_eq!(world.leader_isr_elr(), (2, vec![2, 3], vec![]));
    assert!(!is_leader_handover_pending(&world));
}

#[test]
fn a_handover_is_cancelled_if_the_leader_recovers_or_no_successor_remains() {
    let endings: [fn(&mut TestCluster); 2] = [
        |it| report_broker_1_health(it, None),
        |it| it.change_broker(2, BrokerState::Fenced),
    ];
    for end in endings {
        let mut world = world_with_manual_handovers(&[1, 2]);
        report_broker_1_health(&mut world, Some(Ailment::Slow));
        let requested_at = world.partition("t", 0).partition_epoch;
        end(&mut world);
        assert_eq!(
            (world.leader_isr_elr().0, is_leader_handover_pending(&world)),
            (1, false)
        );
        assert!(world.partition("t", 0).partition_epoch > requested_at);
        assert_eq!(
            world.propose_isr(&[2]),
            Err(AlterPartitionError::WithoutLeader)
        );
    }
}

#[test]
fn a_leader_in_controlled_shutdown_can_shrink_its_isr_before_handing_over() {
    let mut world = world_with_manual_handovers(&[1, 2, 3]);
    world.change_broker(1, BrokerState::ShuttingDown);
    world.propose_isr(&[1, 3]).unwrap();
    assert!(is_leader_handover_pending(&world));
    world.propose_isr(&[3]).unwrap_err();
    assert_eq!(world.leader_isr_elr().0, 3);
}

/// Regression: when the controller asked the leader to hand over, it also removed the slow broker 2
/// from the ISR. The reassignment needed broker 2 to be in sync, so it never completed.
#[test]
fn a_slow_target_of_a_reassignment_stays_in_the_isr_during_a_handover() {
    let mut world = world_with_manual_handovers(&[1, 2]);
    let checkup = Checkup::Health(broker(2), world.broker_epoch(2), Some(Ailment::Slow));
    world.run(Command::Checkup(checkup));
    world.reassign(Some(&[3, 2])).unwrap();
    world.propose_isr(&[1, 2, 3]).unwrap();
    world.propose_isr(&[2, 3]).unwrap_err();
    assert_eq!(world.leader_isr_elr(), (3, vec![2, 3], vec![]));
}

#[test]
fn a_leader_that_asks_to_be_fenced_during_shutdown_is_replaced_at_once() {
    let mut world = world_with_manual_handovers(&[1, 2, 3]);
    world.change_broker(1, BrokerState::ShuttingDown);
    world.run(Command::Heartbeat(Heartbeat {
        broker: broker(1),
        epoch: world.broker_epoch(1),
        applied: world.image.version(),
        wants_fence: true,
        wants_shut_down: true,
        offline_directories: vec![],
    }));
    assert_eq!(world.leader_isr_elr(), (2, vec![2, 3], vec![]));
}

#[test]
fn cancelling_a_move_waits_for_a_handover_if_an_added_replica_leads() {
    let mut world = world_with_manual_handovers(&[1]);
    world.reassign(Some(&[2, 3])).unwrap();
    world.propose_isr(&[1, 2]).unwrap();
    world.balance();
    world.propose_isr(&[2]).unwrap_err();
    world.reassign(None).unwrap();
    assert_eq!(
        (world.leader_isr_elr().0, is_leader_handover_pending(&world)),
        (2, true)
    );
    world.propose_isr(&[1]).unwrap_err();
    assert_eq!(world.leader_isr_elr(), (1, vec![1], vec![]));
    assert_eq!(world.partition("t", 0).replicas, broker_ids(&[1]));
}

#[test]
fn a_pending_handover_survives_a_snapshot_and_blocks_a_downgrade() {
    let mut world = world_with_manual_handovers(&[1, 2, 3]);
    report_broker_1_health(&mut world, Some(Ailment::Slow));
    let loaded = snapshot::decode(&snapshot::encode(&world.image).unwrap()).unwrap();
    assert_eq!(loaded.topics(), world.image.topics());
    let lower = |world: &mut TestCluster| {
        let level = Feature::Handovers.level() - 1;
        features::update_feature_level(world, level, FeatureChange::SafeDowngrade)
    };
    let refusal = lower(&mut world).unwrap_err();
    assert!(refusal.contains("changing its leader"), "{refusal}");
    report_broker_1_health(&mut world, None);
    lower(&mut world).unwrap();
    report_broker_1_health(&mut world, Some(Ailment::Slow));
    assert_eq!(
        world.leader_isr_elr().0,
        2,
        "an older release would never grant it"
    );
}
