//! Tests of invariant R15: a new copy syncs once before it can join the ISR.

use super::flushes::follower_view;
use super::*;

/// Starts an epoch in which this broker follows, outside the ISR.
fn follow(world: &mut TestBroker, is_being_added: bool) {
    world.leader_epoch = 1;
    let replicas = [OTHER_BROKER, LOCAL_BROKER];
    let mut partition = world.partition_image(Some(OTHER_BROKER), &replicas, &[OTHER_BROKER]);
    partition.adding_replicas = Vec::from_iter(is_being_added.then_some(LOCAL_BROKER));
    world.apply_partition(replica_key(), &partition);
    world.replica().ask_open();
    world.run_io();
}

/// Answers a fetch with one record, and returns whether the follower may fetch again at once.
fn copy_a_record(world: &TestBroker, high_watermark: u32) -> bool {
    let offset = follower_view(world).log.log_end();
    let mut records = batch(1, 10);
    records[..8].copy_from_slice(&offset.get().to_be_bytes());
    records[12..16].copy_from_slice(&1_i32.to_be_bytes());
    world.replica().leader_said(FromLeader {
        leader_epoch: LeaderEpoch::from(world.leader_epoch),
        offset,
        answer: following::Answer::Records {
            records: records.into(),
            state: following::LeaderState {
                high_watermark: high_watermark.into(),
                log_start: Offset::ZERO,
            },
        },
    });
    follower_view(world).is_fetchable
}

#[test]
fn a_new_copy_survives_a_power_failure_once_it_reports_that_it_has_caught_up() {
    let mut world = TestBroker::with_open_log(&[]);
    follow(&mut world, true);
    assert!(copy_a_record(&world, 2));
    assert!(!copy_a_record(&world, 2));
    world.run_io();
    assert!(follower_view(&world).is_fetchable);
    for seed in 0..8 {
        let disk = world.disk.fork();
        disk.crash(seed);
        let mut after = TestBroker::start_on_disk(disk, Vec::new());
        after.replica().ask_open();
        after.elect_one_of_two(OTHER_BROKER);
        assert_eq!(follower_view(&after).log.log_end().get(), 2, "{seed}");
    }
}

/// A sync after each fetch would keep it behind a busy leader for ever.
#[test]
fn a_new_copy_waits_for_its_disk_only_once() {
    let mut world = TestBroker::with_open_log(&[]);
    follow(&mut world, true);
    assert!(!copy_a_record(&world, 1));
    world.run_io();
    for high_watermark in [3, 3, 4] {
        assert!(copy_a_record(&world, high_watermark));
    }
}

#[test]
fn a_follower_with_old_records_waits_for_its_disk_only_if_a_move_adds_it() {
    for is_being_added in [false, true] {
        let mut world = TestBroker::with_open_log(&[]);
        world.produce(Acks::All, LONG_TIMEOUT);
        follow(&mut world, is_being_added);
        assert_eq!(copy_a_record(&world, 2), !is_being_added);
    }
}
