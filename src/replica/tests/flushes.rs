//! Tests of a replica with `flush.on.ack`.

use super::*;

const DURABLE: [(&str, &str); 1] = [("flush.on.ack", "true")];

/// Runs the directory's I/O while the replica's lock is held, so that the resulting events have to
/// queue.
#[derive(Debug)]
struct FlushingAsker {
    dir: Arc<LogDir>,
    replica: Arc<Replica>,
    role: AssignedRole,
}

impl Asker for FlushingAsker {
    fn decided(&self, _part: usize, _outcome: Result<Done, RequestError>) {
        self.replica.assign_role(self.role.clone());
        self.dir.run_pending();
    }
}

/// The end of a move began a new epoch between a flush and its event. The leader took that flush to
/// be still pending, and requested no other.
#[test]
fn a_new_epoch_between_a_flush_and_its_event_stops_no_writes() {
    let world = TestBroker::with_open_log(&DURABLE);
    world.produce(Acks::All, LONG_TIMEOUT);
    let asker = Arc::new(FlushingAsker {
        dir: world.dir.clone(),
        replica: world.replica(),
        role: AssignedRole::Lead(core::effect::LeaderMetadata {
            leader_epoch: LeaderEpoch::from(1_u16),
            partition_epoch: PartitionEpoch::ZERO,
            replicas: [LOCAL_BROKER].into(),
            settled_count: 1,
            isr: [LOCAL_BROKER].into(),
            is_handing_over: false,
        }),
    });
    world.submit_request(|_| {
        Request::DeleteRecords(DeleteRecords {
            before: Some(Offset::MAX),
            deadline: MonoMillis::MAX,
            by: AskedBy { asker, part: 0 },
        })
    });
    world.run_io();
    let next = world.produce(Acks::All, LONG_TIMEOUT);
    world.run_io();
    assert_eq!(world.result_of(next).as_deref(), Some("at 1 from 0"));
}

/// A follower that has just appended its first record.
fn follower_with_one_record() -> TestBroker {
    let mut world = TestBroker::with_open_log(&DURABLE);
    world.leader_epoch = 1;
    world.apply_metadata_with_leader(replica_key(), Some(OTHER_BROKER));
    let mut records = batch(1, 10);
    records[12..16].copy_from_slice(&1_i32.to_be_bytes());
    answer_fetch(&world, Offset::ZERO, records);
    world
}

/// The leader's log starts at the fetch offset.
fn answer_fetch(world: &TestBroker, offset: Offset, records: Vec<u8>) {
    world.replica().leader_said(FromLeader {
        leader_epoch: LeaderEpoch::from(world.leader_epoch),
        offset,
        answer: following::Answer::Records {
            records: records.into(),
            state: following::LeaderState {
                high_watermark: offset,
                log_start: offset,
            },
        },
    });
}

pub(super) fn follower_view(world: &TestBroker) -> view::Followed {
    match &**world.replica().view() {
        View::Followed(followed) => followed.clone(),
        other => panic!("not followed: {other:?}"),
    }
}

#[test]
fn a_follower_acknowledges_records_once_it_has_flushed_them() {
    let world = follower_with_one_record();
    assert_eq!(follower_view(&world).flushing_from, Some(Offset::ZERO));
    world.run_io();
    assert!(follower_view(&world).is_fetchable);
}

/// The new log start was only in the page cache, so deleted records returned after a power failure.
#[test]
fn deleted_records_stay_deleted_after_a_power_failure() {
    let world = TestBroker::with_open_log(&DURABLE);
    for _ in 0..3 {
        world.produce(Acks::All, LONG_TIMEOUT);
        world.run_io();
    }
    let deletion = world.delete_records_before(Some(Offset::from(2_u32)));
    assert_eq!(world.result_of(deletion), None);
    world.run_io();
    assert_eq!(world.result_of(deletion).as_deref(), Some("at 0 from 2"));
    for seed in 0..8 {
        let disk = world.disk.fork();
        disk.crash(seed);
        let after = TestBroker::start_on_disk(disk, world.flags.clone());
        after.replica().ask_open();
        after.run_io();
        assert_eq!(after.leader_view().log.log_start().get(), 2, "{seed}");
    }
}

#[test]
fn a_follower_reports_a_new_log_start_once_it_is_durable() {
    let world = follower_with_one_record();
    world.run_io();
    let start = Offset::from(1_u32);
    answer_fetch(&world, start, Vec::new());
    assert_eq!(follower_view(&world).log.log_start(), start);
    assert_eq!(follower_view(&world).reported_start, Offset::ZERO);
    world.run_io();
    assert_eq!(follower_view(&world).reported_start, start);
}
