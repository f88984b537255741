//! R14: planned changes of a leader under a load with `acks=1`.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::elect_leaders::ElectLeadersRequest;

use crate::lab::records::{batch, consume, produce};
use crate::lab::{Lab, until};
use crate::repair::{create, until_in_sync};

/// Writes to one broker as fast as it answers, and returns the values that it has acknowledged.
fn write(lab: &Lab, id: i32, is_over: &AtomicBool) -> Vec<String> {
    let mut client = lab.connect(id);
    let mut acknowledged = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let value = format!("{id}-{}", acknowledged.len());
        if produce(&mut client, "t", 1, &batch(&[&value])).0 == ErrorCode::None {
            acknowledged.push(value);
        }
    }
    acknowledged
}

/// The old leader went on acknowledging until it heard of its successor, and then cut those records off.
#[test]
fn preferred_elections_a_drain_and_a_move_lose_no_record() {
    let lab = Lab::start_three();
    create(&lab, &[1, 2, 3], &[]);
    let is_over = AtomicBool::new(false);
    let acknowledged: Vec<_> = thread::scope(|scope| {
        let writers = [1, 2, 3].map(|id| {
            let (lab, is_over) = (&lab, &is_over);
            scope.spawn(move || write(lab, id, is_over))
        });
        let changes = scope.spawn(|| change_leaders(&lab)).join();
        is_over.store(true, Ordering::Relaxed);
        changes.unwrap();
        let written = writers.into_iter().map(|it| it.join().unwrap());
        written.flatten().collect()
    });
    let leader = until_in_sync(&lab, &[1, 3]);
    let mut client = lab.connect(leader);
    until("the last write is committed", || {
        produce(&mut client, "t", -1, &batch(&["last"])).0 == ErrorCode::None
    });
    let stored = BTreeSet::from_iter(consume(&mut client, "t"));
    let lost = acknowledged.iter().filter(|it| !stored.contains(*it));
    assert_eq!(lost.collect::<Vec<_>>(), [] as [&String; 0]);
    assert!(acknowledged.iter().any(|it| it.starts_with('3')));
}

fn change_leaders(lab: &Lab) {
    for replicas in [[2, 3, 1], [3, 1, 2], [1, 2, 3]].repeat(3) {
        lab.assign(&replicas);
        let request = ElectLeadersRequest {
            topic_partitions: None,
            timeout_ms: 60_000,
            ..ElectLeadersRequest::default()
        };
        let mut client = lab.connect(1);
        let code = client.call(2, &request, |it| it.error_code);
        assert_eq!(code, ErrorCode::None);
        until("all nodes know the preferred leader", || {
            until_in_sync(lab, &[1, 2, 3]) == replicas[0]
        });
    }
    lab.run("broker drain 1", "");
    until("the drained broker hands over", || {
        until_in_sync(lab, &[1, 2, 3]) == 2
    });
    lab.assign(&[3, 1]);
    until_in_sync(lab, &[1, 3]);
}
