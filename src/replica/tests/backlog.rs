//! Tests of a log that rolls segments faster than the disk can flush them.

use super::*;

/// A log limits the number of rolled segments that are waiting to be flushed. With one batch per
/// segment, this many batches exceed that limit.
const BATCHES_TO_EXCEED_ROLL_BACKLOG: usize = 100;

/// Advances the wall clock by more than `segment.ms` before each batch. The pending I/O is not run,
/// so no rolled segment is flushed.
fn produce_one_batch_per_segment(world: &TestBroker, wait: Duration) -> Vec<usize> {
    let produce = |_| {
        world.clock.wall.fetch_add(2000, Ordering::Relaxed);
        world.produce(Acks::Leader, wait)
    };
    (0..BATCHES_TO_EXCEED_ROLL_BACKLOG).map(produce).collect()
}

fn broker_with_one_second_segments() -> TestBroker {
    TestBroker::with_open_log(&[
        ("log.roll.ms", "1000"),
        ("log.message.timestamp.type", "LogAppendTime"),
    ])
}

/// Regression: when too many rolled segments awaited their flush, producers got
/// `KAFKA_STORAGE_ERROR` although the disk was healthy.
#[test]
fn batches_wait_in_order_until_the_disk_has_caught_up() {
    let world = broker_with_one_second_segments();
    let batches = produce_one_batch_per_segment(&world, LONG_TIMEOUT);
    let delete = world.delete_records_before(None);
    let last = world.produce(Acks::Leader, LONG_TIMEOUT);
    assert_eq!(
        world.result_of(batches[BATCHES_TO_EXCEED_ROLL_BACKLOG - 1]),
        None
    );
    world.run_io();
    for (offset, part) in batches.into_iter().enumerate() {
        assert_eq!(
            world.result_of(part),
            expected_result(&format!("at {offset} from 0"))
        );
    }
    assert_eq!(world.result_of(delete), expected_result("at 0 from 100"));
    assert_eq!(world.result_of(last), expected_result("at 100 from 100"));
}

#[test]
fn a_batch_that_timed_out_waiting_for_the_disk_is_never_appended() {
    let world = broker_with_one_second_segments();
    let batches = produce_one_batch_per_segment(&world, LONG_TIMEOUT);
    let end = world.leader_view().log.log_end();
    world.clock.advance_monotonic(LONG_TIMEOUT * 2);
    world.replica().tick();
    let timed_out = RequestError::from(Refusal::TimedOut).to_string();
    assert_eq!(
        world.result_of(batches[BATCHES_TO_EXCEED_ROLL_BACKLOG - 1]),
        Some(timed_out)
    );
    world.run_io();
    assert_eq!(world.leader_view().log.log_end(), end);
}
