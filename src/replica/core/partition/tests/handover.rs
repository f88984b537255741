//! Tests of R14: when a leader grants a handover, and which writes it acknowledges until then.

use super::*;

fn asked(partition_epoch: i32, others: &[i32]) -> Leadership {
    Leadership {
        is_handing_over: true,
        ..leadership(1, partition_epoch, others)
    }
}

/// A leader that has acknowledged the offsets below 10, which its followers lack.
fn ahead(min_insync_replicas: u32, others: &[i32]) -> World {
    let mut world = World::new(settings(min_insync_replicas, false));
    world.lead(leadership(1, 1, others));
    let ticket = world.produce(Acks::Leader, 10_000);
    assert_eq!(world.answers[&ticket], Some(Outcome::Done));
    world
}

fn proposed(world: &World) -> Vec<Vec<i32>> {
    let raw = |members: &Vec<BrokerId>| members.iter().map(|id| id.get()).collect();
    world.proposals.iter().map(|(_, it)| raw(it)).collect()
}

#[test]
fn a_leader_grants_once_every_member_has_what_it_acknowledged_alone() {
    // With a minimum of three and only two ISR members, the high watermark cannot advance.
    for (minimum, others) in [(1, &[2, 3][..]), (3, &[3])] {
        let mut world = ahead(minimum, others);
        world.lead(asked(2, others));
        let held = world.produce(Acks::Leader, 10_000);
        world.fetch(2, offset(20), false);
        assert!(world.proposals.is_empty());
        world.fetch(3, offset(10), true);
        assert_eq!(proposed(&world), [others]);
        assert_eq!(world.answers[&held], None);
        world.follow(2);
        let refused = Outcome::Refused(Refusal::NotLeader);
        assert_eq!(world.answers[&held], Some(refused));
    }
}

#[test]
fn a_leader_that_has_promised_nothing_alone_grants_at_once_and_then_waits_for_its_followers() {
    let mut world = World::new(settings(1, false));
    world.lead(leadership(1, 1, &[2]));
    world.produce(Acks::All, 10_000);
    world.now = 5_000;
    world.lead(asked(2, &[2]));
    assert_eq!(proposed(&world), [[2]]);
    let held = world.produce(Acks::Leader, 10_000);
    assert_eq!(world.answers[&held], None);
    world.fetch(2, offset(20), true);
    assert_eq!(world.answers[&held], Some(Outcome::Done));
}

#[test]
fn a_leader_whose_followers_do_not_fetch_goes_on_acknowledging_and_does_not_grant() {
    let mut world = ahead(1, &[2]);
    world.now = 5_000;
    world.lead(asked(2, &[2]));
    let ticket = world.produce(Acks::Leader, 10_000);
    assert_eq!(world.answers[&ticket], Some(Outcome::Done));
    world.fetch(2, offset(10), true);
    assert!(world.proposals.is_empty());
    world.fetch(2, offset(20), true);
    assert_eq!(proposed(&world), [[2]]);
}

#[test]
fn a_leader_without_a_follower_in_sync_grants_only_what_is_committed() {
    let mut world = ahead(2, &[]);
    world.lead(asked(2, &[]));
    assert!(world.proposals.is_empty());
}

#[test]
fn a_promise_outlasts_a_new_epoch_of_the_same_leader() {
    let mut world = ahead(1, &[2]);
    world.lead(Leadership {
        leader_epoch: epoch(2),
        ..asked(2, &[2])
    });
    assert!(world.proposals.is_empty());
}

#[test]
fn a_withdrawn_handover_holds_nothing_back() {
    let mut world = ahead(1, &[2]);
    world.lead(asked(2, &[2]));
    world.lead(leadership(1, 3, &[2]));
    let ticket = world.produce(Acks::Leader, 10_000);
    assert_eq!(world.answers[&ticket], Some(Outcome::Done));
    world.fetch(2, offset(20), true);
    assert!(world.proposals.is_empty());
}

/// The change that adds a move's last replica to the ISR also requests the handover. The leader learns of that request only from the
/// metadata, which arrive after the controller's answer.
#[test]
fn a_handover_request_applies_after_the_isr_answer_of_the_same_epoch() {
    let mut world = World::new(settings(1, false));
    world.lead(leadership(1, 1, &[]));
    world.fetch(2, Offset::ZERO, true);
    let next = asked(2, &[2]);
    world.answer_isr(IsrAnswer::Accepted {
        leader_epoch: next.leader_epoch,
        partition_epoch: next.partition_epoch,
        isr: members(&[1, 2]),
    });
    world.lead(next);
    assert_eq!(proposed(&world), [&[1, 2][..], &[2]]);
}

#[test]
fn only_a_replica_that_has_not_led_grants_without_its_log() {
    for (world, count) in [(World::new(settings(1, false)), 1), (ahead(1, &[2]), 0)] {
        let mut effects = Effects::new();
        world.partition.lead_later(&asked(2, &[2]), &mut effects);
        assert_eq!(effects.len(), count);
    }
}
