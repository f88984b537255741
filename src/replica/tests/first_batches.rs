//! Tests that a producer's second batch cannot overtake its first, however the first has failed in
//! the replica.

use super::*;

/// After this time without a failure, a leader lets an unknown producer start at any sequence.
const CALM_AFTER: Duration = Duration::from_mins(10);
const NO_TIMEOUT: Duration = Duration::from_hours(1);

fn submit(world: &TestBroker, sequence: i32, acks: Acks, wait: Duration) -> usize {
    world.produce_bytes(acks, wait, &idempotent_batch(sequence))
}

fn send(world: &TestBroker, sequence: i32) -> String {
    let part = submit(world, sequence, Acks::Leader, NO_TIMEOUT);
    world.run_io();
    world.result_of(part).unwrap()
}

fn assert_must_be_retried(world: &TestBroker, sequence: i32) {
    let refusal = RequestError::UnconfirmedSequence.to_string();
    assert_eq!(send(world, sequence), refusal);
}

fn assert_is_not_overtaken(world: &TestBroker, first: i32) {
    assert_must_be_retried(world, first + 1);
    if first > 0 {
        assert_must_be_retried(world, first);
    }
    assert_eq!(send(world, first), "at 0 from 0");
    assert_eq!(send(world, first + 1), "at 1 from 0");
}

/// A new producer starts at 0, and a forgotten one anywhere.
#[test]
fn a_batch_that_timed_out_waiting_for_its_log_is_not_overtaken() {
    for first in [0, 5] {
        let world = TestBroker::new(&[]);
        world.clock.advance_monotonic(CALM_AFTER);
        let late = submit(&world, first, Acks::All, Duration::ZERO);
        assert_eq!(world.result_of(late), Some(Refusal::TimedOut.to_string()));
        assert_is_not_overtaken(&world, first);
    }
}

#[test]
fn a_batch_whose_log_could_not_be_created_is_not_overtaken() {
    let world = TestBroker::new(&[]);
    world.clock.advance_monotonic(CALM_AFTER);
    world.disk.limit_space(Some(0));
    assert_eq!(send(&world, 0), Refusal::Offline.to_string());
    world.disk.limit_space(None);
    world.clock.advance_monotonic(OPEN_PAUSE);
    assert_is_not_overtaken(&world, 0);
}

#[test]
fn a_batch_that_finds_the_disk_full_twice_is_not_overtaken() {
    let world = TestBroker::with_open_log(&[]);
    world.clock.advance_monotonic(CALM_AFTER);
    world.disk.limit_space(Some(0));
    for error in [
        "the write failed: no space left on the disk",
        "no space left on the disk",
    ] {
        assert_eq!(send(&world, 0), error);
        assert_must_be_retried(&world, 1);
    }
}

#[test]
fn a_batch_that_finds_too_few_replicas_twice_is_not_overtaken() {
    let mut world = TestBroker::with_open_log(&[]);
    let replicas = [1, 2, 3].map(|id| BrokerId::from_wire(id).unwrap());
    world.leader_epoch += 1;
    world.apply_metadata_with_replicas(
        replica_key(),
        Some(LOCAL_BROKER),
        &replicas,
        &[LOCAL_BROKER],
    );
    world.clock.advance_monotonic(CALM_AFTER);
    for _ in 0..2 {
        let refused = submit(&world, 0, Acks::All, NO_TIMEOUT);
        assert_eq!(
            world.result_of(refused),
            Some(Refusal::NotEnoughReplicas.to_string())
        );
        assert_must_be_retried(&world, 1);
    }
}

/// During a stall, two copies of the second batch can queue up while both attempts of the first
/// batch find the queue full.
#[test]
fn a_copy_that_has_timed_out_does_not_count_as_the_first_attempt() {
    let world = TestBroker::with_open_log(&[]);
    world.clock.advance_monotonic(SHORT_TIMEOUT * 2);
    submit(&world, 1, Acks::All, SHORT_TIMEOUT);
    assert_is_not_overtaken(&world, 0);
}

#[test]
fn requests_without_a_guard_cost_a_forgotten_producer_no_retry() {
    let world = TestBroker::with_open_log(&[]);
    world.clock.advance_monotonic(CALM_AFTER);
    world.produce_bytes(Acks::All, NO_TIMEOUT, b"no batch");
    world.delete_records_before(Some(Offset::from(9_u32)));
    assert_eq!(send(&world, 5), "at 0 from 0");
}
