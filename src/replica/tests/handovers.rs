//! Tests of the writes that arrive during a handover.

use super::*;

/// A leader that has consented, and has not heard from the controller since.
fn consenting_leader() -> TestBroker {
    let mut world = TestBroker::with_open_log(&[]);
    world.is_handing_over = true;
    world.elect_one_of_two(LOCAL_BROKER);
    let consent = world.proposals.lock().try_recv().unwrap();
    assert_eq!(consent.isr, [(OTHER_BROKER, None)]);
    world.is_handing_over = false;
    world
}

/// The leader appended and replicated such a write, and then refused it. The client's retry stored
/// it twice.
#[test]
fn a_write_without_idempotence_is_not_appended_and_is_refused_after_the_change() {
    for acks in [Acks::Leader, Acks::All] {
        let mut world = consenting_leader();
        let held = world.produce(acks, LONG_TIMEOUT);
        assert_eq!(world.result_of(held), None);
        assert_eq!(world.leader_view().log.log_end(), Offset::ZERO);
        world.elect_one_of_two(OTHER_BROKER);
        assert_eq!(world.result_of(held), Some(Refusal::NotLeader.to_string()));
    }
}

#[test]
fn writes_that_no_retry_can_repeat_pass_the_held_ones() {
    let world = consenting_leader();
    world.produce(Acks::All, LONG_TIMEOUT);
    world.produce_bytes(Acks::All, LONG_TIMEOUT, &idempotent_batch(0));
    world.produce(Acks::None, LONG_TIMEOUT);
    assert_eq!(world.leader_view().log.log_end().get(), 2);
}

/// Invariant R14: the controller may have elected the successor.
#[test]
fn without_a_controller_held_writes_resume_in_order_but_wait_for_the_follower() {
    let world = consenting_leader();
    let first = world.produce(Acks::Leader, LONG_TIMEOUT);
    world.clock.advance_monotonic(SHORT_TIMEOUT);
    let second = world.produce(Acks::Leader, LONG_TIMEOUT);
    world.run_io();
    assert_eq!(world.result_of(first), None);
    world.acknowledge_as_other_broker(2);
    assert_eq!(world.result_of(first).as_deref(), Some("at 0 from 0"));
    assert_eq!(world.result_of(second).as_deref(), Some("at 1 from 0"));
}

#[test]
fn a_withdrawn_handover_appends_the_held_writes_unless_they_have_timed_out() {
    let mut world = consenting_leader();
    let late = world.produce(Acks::Leader, Duration::from_millis(100));
    let held = world.produce(Acks::Leader, LONG_TIMEOUT);
    world.clock.advance_monotonic(Duration::from_millis(100));
    world.replica().tick();
    assert_eq!(world.result_of(late), Some(Refusal::TimedOut.to_string()));
    world.elect_one_of_two(LOCAL_BROKER);
    assert_eq!(world.result_of(held).as_deref(), Some("at 0 from 0"));
}
