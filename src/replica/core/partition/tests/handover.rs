//! Tests of invariant R14: when a leader agrees to hand its leadership over, and which writes it
//! acknowledges until then.

use super::*;

fn handover_request(partition_epoch: i32, others: &[i32]) -> LeaderMetadata {
    LeaderMetadata {
        is_handing_over: true,
        ..leader_metadata(1, partition_epoch, others)
    }
}

/// A leader that has acknowledged the offsets below 10, which its followers lack.
fn leader_ahead_of_followers(min_insync_replicas: u32, others: &[i32]) -> SimulatedReplica {
    let mut world = SimulatedReplica::new(settings(min_insync_replicas, false));
    world.lead(leader_metadata(1, 1, others));
    let ticket = world.produce(Acks::Leader, 10_000);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
    world
}

fn proposed_isrs(world: &SimulatedReplica) -> Vec<Vec<i32>> {
    let raw = |members: &Vec<BrokerId>| members.iter().map(|id| id.get()).collect();
    world.proposals.iter().map(|(_, it)| raw(it)).collect()
}

#[test]
fn a_handover_waits_until_the_isr_has_all_acks_1_writes() {
    // Each case gives `min.insync.replicas` and the followers in the ISR. In the second case the
    // ISR is below its minimum size, so nothing can be committed. The handover must succeed anyway.
    for (minimum, others) in [(1, &[2, 3][..]), (3, &[3])] {
        let mut world = leader_ahead_of_followers(minimum, others);
        world.lead(handover_request(2, others));
        let held = world.produce(Acks::Leader, 10_000);
        world.fetch(2, offset(20), false);
        assert!(world.proposals.is_empty());
        world.fetch(3, offset(10), true);
        assert_eq!(proposed_isrs(&world), [others]);
        assert_eq!(world.answers[&held], None);
        world.follow(2);
        let refused = RequestOutcome::Refused(Refusal::NotLeader);
        assert_eq!(world.answers[&held], Some(refused));
    }
}

#[test]
fn a_handover_stops_waiting_for_answers_before_it_stops_holding_writes() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[2]));
    world.produce(Acks::All, 10_000);
    world.now = 5_000;
    world.lead(handover_request(2, &[2]));
    world.now = 6_499;
    world.lead(handover_request(3, &[2]));
    assert!(world.proposals.is_empty());
    world.now = 6_500;
    world.lead(handover_request(3, &[2]));
    assert_eq!(proposed_isrs(&world), [[2]]);
    assert!(world.partition.is_draining(MonoMillis::from_millis(6_999)));
    assert!(!world.partition.is_draining(MonoMillis::from_millis(7_000)));
    let held = world.produce(Acks::Leader, 10_000);
    assert_eq!(world.answers[&held], None);
    world.fetch(2, offset(20), true);
    assert_eq!(world.answers[&held], Some(RequestOutcome::Done));
}

#[test]
fn silent_followers_delay_a_handover_but_not_acks_1_writes() {
    let mut world = leader_ahead_of_followers(1, &[2]);
    world.now = 5_000;
    world.lead(handover_request(2, &[2]));
    let ticket = world.produce(Acks::Leader, 10_000);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
    world.fetch(2, offset(10), true);
    assert!(world.proposals.is_empty());
    world.fetch(2, offset(20), true);
    assert_eq!(proposed_isrs(&world), [[2]]);
}

#[test]
fn a_leader_alone_in_the_isr_hands_over_only_if_its_writes_are_committed() {
    let mut world = leader_ahead_of_followers(2, &[]);
    world.lead(handover_request(2, &[]));
    assert!(world.proposals.is_empty());
}

/// Regression: the last leader was elected again after a restart, and handed over to a member of
/// the ELR that lacked what it had acknowledged with `acks=1` before.
#[test]
fn a_leader_alone_in_the_isr_also_keeps_the_uncommitted_records_that_it_began_with() {
    let mut world = leader_ahead_of_followers(2, &[]);
    world.partition = Partition::new(LOCAL_BROKER, settings(2, false));
    let mut effects = Effects::new();
    let request = LeaderMetadata {
        leader_epoch: epoch(2),
        ..handover_request(2, &[])
    };
    world
        .partition
        .on_elected_before_log_is_ready(&request, &mut effects);
    world.lead(request);
    assert!(effects.is_empty() && world.proposals.is_empty());
}

#[test]
fn a_handover_waits_for_acks_1_writes_of_the_previous_epoch() {
    let mut world = leader_ahead_of_followers(1, &[2]);
    world.lead(LeaderMetadata {
        leader_epoch: epoch(2),
        ..handover_request(2, &[2])
    });
    assert!(world.proposals.is_empty());
}

#[test]
fn a_withdrawn_handover_delays_no_writes() {
    let mut world = leader_ahead_of_followers(1, &[2]);
    world.lead(handover_request(2, &[2]));
    world.lead(leader_metadata(1, 3, &[2]));
    let ticket = world.produce(Acks::Leader, 10_000);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
    world.fetch(2, offset(20), true);
    assert!(world.proposals.is_empty());
}

/// During a reassignment, one metadata change both adds the last new replica to the ISR and asks
/// the leader to hand its leadership over. The leader first gets the controller's answer to its ISR
/// proposal, which has the new partition epoch but no handover request. It must still act on the
/// request when the metadata with that same epoch arrive.
#[test]
fn a_handover_request_applies_after_the_isr_answer_of_the_same_epoch() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.fetch(2, Offset::ZERO, true);
    let next = handover_request(2, &[2]);
    world.answer_isr_proposal(IsrAnswer::Accepted {
        leader_epoch: next.leader_epoch,
        partition_epoch: next.partition_epoch,
        isr: broker_ids(&[1, 2]),
    });
    world.lead(next);
    assert_eq!(proposed_isrs(&world), [&[1, 2][..], &[2]]);
}

#[test]
fn only_a_replica_that_has_not_led_hands_over_before_its_log_is_ready() {
    for (world, count) in [
        (SimulatedReplica::new(settings(1, false)), 1),
        (leader_ahead_of_followers(1, &[2]), 0),
    ] {
        let mut effects = Effects::new();
        world
            .partition
            .on_elected_before_log_is_ready(&handover_request(2, &[2]), &mut effects);
        assert_eq!(effects.len(), count);
    }
}

/// The leader consented at once, and the controller elected a follower that had just frozen.
#[test]
fn a_handover_waits_until_a_frozen_follower_has_left_the_isr() {
    let mut world = SimulatedReplica::new(settings(2, false));
    world.lead(leader_metadata(1, 1, &[2, 3]));
    let appended = world.produce(Acks::All, 10_000);
    world.lead(handover_request(2, &[2, 3]));
    world.fetch(3, offset(10), true);
    assert!(world.proposals.is_empty());
    world.now = 1_000;
    world.lead(handover_request(3, &[3]));
    assert_eq!(world.answers[&appended], Some(RequestOutcome::Done));
    assert_eq!(proposed_isrs(&world), [[3]]);
}

#[test]
fn a_handover_waits_for_the_flush_of_an_acks_1_write() {
    let mut world = SimulatedReplica::new(settings(1, true));
    world.lead(leader_metadata(1, 1, &[2]));
    world.produce(Acks::Leader, 10_000);
    world.lead(handover_request(2, &[2]));
    world.fetch(2, offset(10), true);
    assert!(world.proposals.is_empty());
    world.finish_flush();
    assert_eq!(proposed_isrs(&world), [[2]]);
}

/// A move that kept the leader refused the appended writes, so their retries stored them twice. In
/// an epoch that the leader has missed, another broker may have led.
#[test]
fn a_write_outlives_the_end_of_a_move_unless_an_epoch_was_missed() {
    let refused = RequestOutcome::Refused(Refusal::NotLeader);
    for (leader_epoch, expected) in [(2, RequestOutcome::Done), (3, refused)] {
        let mut world = SimulatedReplica::new(settings(1, false));
        world.lead(leader_metadata(1, 1, &[2, 3]));
        let appended = world.produce(Acks::All, 10_000);
        world.lead(LeaderMetadata {
            replicas: broker_ids(&[1, 2]).into_iter().collect(),
            settled_count: 2,
            ..leader_metadata(leader_epoch, 2, &[2])
        });
        world.fetch(2, offset(10), true);
        assert_eq!(world.answers[&appended], Some(expected));
    }
}
