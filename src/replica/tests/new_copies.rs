//! Tests of invariant R15: a new copy syncs once before it can join the ISR.

use super::flushes::follower_view;
use super::*;

/// Starts an epoch in which this broker follows, outside the ISR.
fn follow(world: &mut TestBroker, is_being_added: bool) {
    follow_partition(world, replica_key(), is_being_added);
}

fn follow_partition(world: &mut TestBroker, key: ReplicaKey, is_being_added: bool) -> Arc<Replica> {
    world.leader_epoch = 1;
    let replicas = [OTHER_BROKER, LOCAL_BROKER];
    let mut partition = world.partition_image(Some(OTHER_BROKER), &replicas, &[OTHER_BROKER]);
    partition.adding_replicas = Vec::from_iter(is_being_added.then_some(LOCAL_BROKER));
    world.apply_partition(key, &partition);
    let replica = world.replicas.find(key.topic, key.partition).unwrap();
    replica.ask_open();
    world.run_io();
    replica
}

/// Answers a fetch with one record, and returns whether the follower may fetch again at once.
fn copy_a_record(world: &TestBroker, high_watermark: u32) -> bool {
    let offset = follower_view(world).log.log_end();
    answer(&world.replica(), offset, high_watermark);
    follower_view(world).is_fetchable
}

fn answer(replica: &Replica, offset: Offset, high_watermark: u32) {
    let mut records = batch(1, 10);
    records[..8].copy_from_slice(&offset.get().to_be_bytes());
    records[12..16].copy_from_slice(&1_i32.to_be_bytes());
    replica.leader_said(FromLeader {
        leader_epoch: LeaderEpoch::from(1_u16),
        offset,
        answer: following::Answer::Records {
            records: records.into(),
            state: following::LeaderState {
                high_watermark: high_watermark.into(),
                log_start: Offset::ZERO,
            },
        },
    });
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

/// Regression: a durable write waited for the syncs of all copies that had caught up before it.
#[test]
fn the_syncs_of_many_new_copies_do_not_delay_another_flush() {
    let mut world = TestBroker::new(&[]);
    let mut replicas = Vec::new();
    for index in 0..=200 {
        let is_copy = index < 200;
        if !is_copy {
            world
                .flags
                .push(("flush.on.ack".to_owned(), "true".to_owned()));
        }
        let key = ReplicaKey {
            partition: PartitionIndex::from_wire(index).unwrap(),
            ..replica_key()
        };
        let replica = follow_partition(&mut world, key, is_copy);
        // The first answer only creates the log.
        for _ in 0..2 {
            answer(&replica, Offset::ZERO, 2);
            world.run_io();
        }
        replicas.push(replica);
    }
    let durable = replicas.pop().unwrap();
    for copy in &replicas {
        answer(copy, Offset::from(1_u32), 2);
    }
    let (sender, synced_before) = mpsc::sync_channel(1);
    let disk = world.disk.clone();
    world.disk.during_next_sync(move || {
        answer(&durable, Offset::from(1_u32), 2);
        count_copies_once_flushed(&disk, durable, replicas, sender);
    });
    world.run_io();
    let count = synced_before.try_recv().unwrap();
    assert!(count <= 2 * 64, "{count}");
}

/// Sends the number of `copies` that are synced, at the first sync after `durable` was flushed.
fn count_copies_once_flushed(
    disk: &SimDisk,
    durable: Arc<Replica>,
    copies: Vec<Arc<Replica>>,
    sender: mpsc::SyncSender<usize>,
) {
    let is_flushed =
        |replica: &Replica| matches!(&**replica.view(), View::Followed(it) if it.is_fetchable);
    let again = disk.clone();
    disk.during_next_sync(move || {
        if is_flushed(&durable) {
            sender
                .send(copies.iter().filter(|it| is_flushed(it)).count())
                .unwrap();
        } else {
            count_copies_once_flushed(&again, durable, copies, sender);
        }
    });
}
