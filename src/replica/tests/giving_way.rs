//! Tests of invariant N1 on a replica: its directory gives way, or it has been replaced.

use std::collections::BTreeSet;
use std::task::Context;

use super::*;

fn leader_with_a_follower() -> TestBroker {
    let mut world = TestBroker::with_open_log(&[]);
    world.elect_one_of_two(LOCAL_BROKER);
    world
}

fn depose(world: &TestBroker) {
    let epoch = LeaderEpoch::from(world.leader_epoch);
    world.replica().set_deposed(Some(epoch));
    // Only the replica worker runs, because the disk hangs.
    let replica = world.work_queue.lock().try_recv().unwrap();
    replica.work_for(8);
}

#[test]
fn a_directory_has_given_way_once_the_follower_has_what_was_acknowledged() {
    let world = leader_with_a_follower();
    let early = world.produce(Acks::Leader, LONG_TIMEOUT);
    assert_eq!(world.result_of(early), expected_result("at 0 from 0"));

    let mut given = Box::pin(world.replicas.give_way(&[world.dir.id()].into()));
    let mut has_given = || {
        world.run_io();
        let mut context = Context::from_waker(Waker::noop());
        given.as_mut().poll(&mut context).is_ready()
    };
    // The write overtakes the replica worker.
    let late = world.produce(Acks::Leader, LONG_TIMEOUT);
    assert!(!has_given());
    world.acknowledge_as_other_broker(1);
    assert!(has_given());
    assert_eq!(world.result_of(late), None);

    drop(world.replicas.give_way(&BTreeSet::new()));
    world.run_io();
    assert_eq!(world.result_of(late), expected_result("at 1 from 0"));
}

#[test]
fn a_leader_in_another_directory_goes_on_acknowledging_alone() {
    let world = leader_with_a_follower();
    let other = DirectoryId::new(uuid::Uuid::from_u128(9000));
    drop(world.replicas.give_way(&[other].into()));
    let part = world.produce(Acks::Leader, LONG_TIMEOUT);
    assert_eq!(world.result_of(part), expected_result("at 0 from 0"));
}

#[test]
fn a_deposed_leader_refuses_its_clients_without_its_disk() {
    let mut unwritten = TestBroker::new(&[]);
    unwritten.elect_one_of_two(LOCAL_BROKER);
    for world in [leader_with_a_follower(), unwritten] {
        let waiting = world.produce(Acks::All, LONG_TIMEOUT);
        assert_eq!(world.result_of(waiting), None);
        depose(&world);
        let late = world.produce(Acks::Leader, LONG_TIMEOUT);
        for part in [waiting, late] {
            assert_eq!(world.result_of(part), Some(Refusal::NotLeader.to_string()));
        }
        let view = world.replica().view().clone();
        assert!(
            matches!(*view, View::Refused(Refusal::NotLeader)),
            "{view:?}"
        );
    }
}
