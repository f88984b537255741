//! How many leaders change when a cluster grows.

use super::*;

/// Topics of these sizes on three brokers, with even leaders.
fn on_three_brokers(sizes: &[i32]) -> Vec<Movable> {
    let mut partitions = Vec::new();
    for (topic, size) in sizes.iter().enumerate() {
        for _ in 0..*size {
            let turn = i32::try_from(partitions.len()).unwrap();
            let step = 1 + turn / 3 % 2;
            let replicas = [0, step, 2 * step].map(|it| 1 + (turn + it) % 3);
            let bytes = (topic as u64 + 1) * 1000 + u64::from(turn.unsigned_abs()) * 37 % 101;
            partitions.push(Movable {
                topic,
                ..partition(&replicas, bytes)
            });
        }
    }
    partitions
}

/// Balances in steps, and returns how often a preferred leader has changed.
fn balance(places: &BTreeMap<BrokerId, Place>, partitions: &mut [Movable], step: usize) -> usize {
    let mut changes = 0;
    loop {
        let moves = draft(places, partitions, Extent::Even, step).moves;
        if moves.is_empty() {
            return changes;
        }
        for one in moves {
            let replicas = &mut partitions[one.partition].replicas;
            changes += usize::from(replicas[0] != one.replicas[0]);
            *replicas = one.replicas;
        }
    }
}

/// Regression: from three brokers to five, 79 of 91 leaders changed.
#[test]
fn growth_changes_hardly_more_leaders_than_the_new_brokers_need() {
    for sizes in [
        &[50, 24, 12, 4, 1][..],
        &[24, 24, 24, 12, 6, 1],
        &[3; 30],
        &[300, 100],
    ] {
        for brokers in [4, 5, 6, 9] {
            for step in [8, usize::MAX] {
                let places = places(brokers, &[]);
                let mut partitions = on_three_brokers(sizes);
                let changes = balance(&places, &mut partitions, step);
                let needed = partitions.len() * (places.len() - 3) / places.len();
                let case = format!("{sizes:?} on {brokers} brokers: {changes} for {needed}");
                assert!(5 * changes <= 6 * needed, "{case}");
                for topic in 0..sizes.len() {
                    let led = |id: &BrokerId| {
                        let of_topic = partitions.iter().filter(|it| it.topic == topic);
                        of_topic.filter(|it| it.replicas[0] == *id).count()
                    };
                    let counts = || places.keys().map(led);
                    assert!(counts().max() <= counts().min().map(|it| it + 1), "{case}");
                }
            }
        }
    }
}
