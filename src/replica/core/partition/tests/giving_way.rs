//! Tests of invariant N1 in the state machine: a leader that gives way, and a leader that knows
//! that it has been replaced.

use super::*;

const NOT_LEADER: Option<RequestOutcome> = Some(RequestOutcome::Refused(Refusal::NotLeader));

/// A leader in epoch 1 with these in-sync followers, and a minimum ISR of 2.
fn leader_with(followers: &[i32]) -> SimulatedReplica {
    let mut world = SimulatedReplica::new(settings(2, false));
    world.lead(leader_metadata(1, 1, followers));
    world
}

#[test]
fn a_leader_that_gives_way_answers_acks_one_once_all_in_sync_followers_have_the_record() {
    for followers in [&[][..], &[2], &[2, 3]] {
        let mut world = leader_with(followers);
        world.handle(Event::GiveWay(true));
        let ticket = world.produce(Acks::Leader, 100);
        for follower in followers {
            assert_eq!(world.answers[&ticket], None, "{followers:?}");
            world.fetch(*follower, offset(10), true);
        }
        assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
    }
}

#[test]
fn a_leader_waits_to_give_way_only_for_what_it_has_acknowledged_alone() {
    let mut world = leader_with(&[2, 3]);
    world.produce(Acks::Leader, 100);
    world.produce(Acks::All, 100);
    assert!(!world.partition.waits_to_give_way());
    world.handle(Event::GiveWay(true));
    world.produce(Acks::Leader, 100);
    world.fetch(2, offset(30), true);
    assert!(world.partition.waits_to_give_way());
    world.fetch(3, offset(10), true);
    assert!(!world.partition.waits_to_give_way());
}

#[test]
fn a_leader_that_stops_giving_way_answers_its_waiting_writes() {
    let mut world = leader_with(&[2]);
    world.handle(Event::GiveWay(true));
    let ticket = world.produce(Acks::Leader, 100);
    world.handle(Event::GiveWay(false));
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
}

#[test]
fn a_leader_goes_on_giving_way_in_its_next_epoch() {
    let mut world = leader_with(&[2]);
    world.handle(Event::GiveWay(true));
    world.lead(leader_metadata(2, 2, &[2]));
    let ticket = world.produce(Acks::Leader, 100);
    assert_eq!(world.answers[&ticket], None);
}

#[test]
fn with_flush_on_ack_a_leader_that_gives_way_still_waits_for_its_disk() {
    let mut world = SimulatedReplica::new(settings(2, true));
    world.lead(leader_metadata(1, 1, &[2]));
    world.handle(Event::GiveWay(true));
    let ticket = world.produce(Acks::Leader, 100);
    world.fetch(2, offset(10), true);
    assert_eq!(world.answers[&ticket], None);
    world.finish_flush();
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
}

#[test]
fn a_deposed_leader_refuses_waiting_and_new_writes_until_it_leads_a_later_epoch() {
    let mut world = leader_with(&[2]);
    world.handle(Event::GiveWay(true));
    let waiting = [Acks::Leader, Acks::All].map(|acks| world.produce(acks, 100));
    world.handle(Event::Deposed(Some(epoch(1))));
    let late = world.produce(Acks::Leader, 100);
    for ticket in waiting.into_iter().chain([late]) {
        assert_eq!(world.answers[&ticket], NOT_LEADER);
    }
    assert_eq!(world.bounds.end, offset(20));

    world.lead(leader_metadata(3, 3, &[]));
    let ticket = world.produce(Acks::Leader, 100);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
}

#[test]
fn news_of_an_earlier_epoch_and_withdrawn_news_depose_nobody() {
    for news in [&[Some(epoch(0))][..], &[Some(epoch(1)), None]] {
        let mut world = leader_with(&[2]);
        for leader_epoch in news {
            world.handle(Event::Deposed(*leader_epoch));
        }
        let ticket = world.produce(Acks::Leader, 100);
        assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
    }
}
