//! Consumers at offsets that the replicas have lost.

use std::io::Write as _;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::own_client;

use super::{Fetched, batches, fetch, request};
use crate::lab::{Lab, until, until_answer};
use crate::repair::{all_but, damage, fill, holes, scrub, skip, until_in_sync};

const LOST: i64 = 60;

fn lose_a_record(lab: &mut Lab, replicas: &[i32]) {
    fill(lab, replicas);
    for id in replicas.iter().rev() {
        lab.stop(*id);
        damage(lab, *id, &[LOST]);
        lab.start_all();
        until_in_sync(lab, replicas);
    }
    for id in replicas {
        scrub(lab, *id);
    }
    for id in replicas {
        until_answer(|| holes(lab, *id), |it| *it == [(LOST, LOST + 1, true)]);
    }
}

#[test]
fn a_consumer_waits_at_a_hole_without_an_error_and_goes_on_after_the_skip() {
    let mut lab = Lab::start();
    lose_a_record(&mut lab, &[1]);
    let mut client = lab.connect(1);
    let mut at_hole = request("t", LOST, 1 << 20);
    assert_eq!(
        fetch(&mut client, &at_hole),
        Fetched::nothing(ErrorCode::None)
    );
    let own = fetch(&mut lab.connect(1).named(own_client::CLIENT_ID), &at_hole);
    assert_eq!(own.error, ErrorCode::KafkaStorageError);

    // The hole does not end the wait for the record of another partition.
    lab.run("produce other", "first\n");
    at_hole.topics.extend(request("other", 1, 1 << 20).topics);
    at_hole.max_wait_ms = 60_000;
    let mut producer = lab.background("produce other");
    let mut input = producer.stdin.take().unwrap();
    input.write_all(b"second\n").unwrap();
    drop(input);
    let answer: Vec<_> = client.call(12, &at_hole, |it| {
        let partitions = it.responses.iter().map(|topic| &topic.partitions[0]);
        partitions.map(Fetched::of).collect()
    });
    assert!(producer.wait().unwrap().success());
    assert_eq!(answer[0], Fetched::nothing(ErrorCode::None));
    assert_eq!(answer[1].full, [1]);

    skip(&lab, 1, false).unwrap();
    assert_eq!(
        batches(&mut client, 120, 1 << 20),
        (all_but(&[LOST]), vec![])
    );
}

#[test]
fn a_follower_sends_a_consumer_at_its_hole_to_the_leader() {
    let mut lab = Lab::start_three();
    lose_a_record(&mut lab, &[1, 2]);
    until(
        "one replica leads, and the other serves what it has",
        || {
            let errors = |offset| {
                [1, 2].map(|id| fetch(&mut lab.connect(id), &request("t", offset, 1)).error)
            };
            let at_hole = errors(LOST);
            errors(0) == [ErrorCode::None; 2]
                && at_hole.contains(&ErrorCode::None)
                && at_hole.contains(&ErrorCode::NotLeaderOrFollower)
        },
    );
}
