//! Tests which partitions a fetch reads. These tests use no real replicas; the tests of the `Fetch`
//! handler do.

use proptest::prelude::*;

use super::super::tests::{fetch_params_at_offset, partition_key, result_without_records};
use super::*;

const NO_PARTITIONS: [i32; 0] = [];

/// Serves a fetch in which every partition has the result `answer`, and returns the partitions that
/// were read.
fn serve_fetch(
    partitions: &mut Partitions,
    viewpoint: &Viewpoint,
    answer: &PartitionAnswer,
) -> Vec<i32> {
    partitions.begin();
    let found = partitions.find(viewpoint, |place, key, _| (place, key.partition), |_| None);
    for (place, _) in &found {
        partitions.learn(*place, answer);
    }
    found.into_iter().map(|(_, partition)| partition).collect()
}

fn serve_fetch_without_records(partitions: &mut Partitions) -> Vec<i32> {
    serve_fetch(partitions, &Viewpoint::default(), &result_without_records())
}

fn partitions_at_offsets(named: &[(i32, i64)]) -> Vec<(PartitionKey, PartitionAsk)> {
    let ask =
        |(index, offset): &(i32, i64)| (partition_key(*index), fetch_params_at_offset(*offset));
    named.iter().map(ask).collect()
}

/// Returns partitions 0, 1 and 2, all read to the end, so that the next fetch skips them.
fn idle_partitions() -> Partitions {
    let mut partitions = Partitions::default();
    partitions.replace_all(&partitions_at_offsets(&[(0, 5), (1, 5), (2, 5)]));
    assert_eq!(serve_fetch_without_records(&mut partitions), [0, 1, 2]);
    assert_eq!(serve_fetch_without_records(&mut partitions), NO_PARTITIONS);
    partitions
}

#[test]
fn a_full_request_skips_idle_partitions_whose_parameters_are_unchanged() {
    let mut partitions = idle_partitions();
    partitions.replace_all(&partitions_at_offsets(&[(2, 5), (3, 5), (0, 6), (2, 5)]));
    assert_eq!(serve_fetch_without_records(&mut partitions), [3, 0]);
    let named = partitions
        .partitions_of_last_full_request()
        .map(|(_, key, last_sent)| (key.partition, last_sent));
    let last_sent = result_without_records().offsets;
    assert_eq!(
        named.collect::<Vec<_>>(),
        [(2, last_sent), (3, last_sent), (0, last_sent)]
    );
    assert_eq!(partitions.count(), 3);
}

#[test]
fn a_partition_is_read_again_until_its_result_is_empty_and_caught_up() {
    let more = [
        PartitionAnswer {
            has_records: true,
            ..result_without_records()
        },
        PartitionAnswer {
            has_error: true,
            ..result_without_records()
        },
        PartitionAnswer {
            must_be_named: true,
            ..result_without_records()
        },
        // Records remain but none were returned, as when other partitions have used up the
        // response's byte limit.
        PartitionAnswer {
            is_at_end: false,
            ..result_without_records()
        },
    ];
    for answer in more {
        let mut partitions = idle_partitions();
        partitions.add_or_update(&partition_key(1), fetch_params_at_offset(4));
        assert_eq!(
            serve_fetch(&mut partitions, &Viewpoint::default(), &answer),
            [1]
        );
        assert_eq!(
            serve_fetch_without_records(&mut partitions),
            [1],
            "{answer:?}"
        );
        assert_eq!(serve_fetch_without_records(&mut partitions), NO_PARTITIONS);
    }
}

#[test]
fn a_partition_that_changes_during_a_fetch_is_read_by_the_next_fetch() {
    let mut partitions = idle_partitions();
    partitions.begin();
    partitions.news.note(Place(2), 0).unwrap();
    assert!(partitions.gather());
    let found = partitions.find(&Viewpoint::default(), |place, _, _| place, |_| None);
    assert_eq!(found, [Place(2)]);
    partitions.learn(Place(2), &result_without_records());
    assert_eq!(serve_fetch_without_records(&mut partitions), [2]);
    assert_eq!(serve_fetch_without_records(&mut partitions), NO_PARTITIONS);
}

#[test]
fn a_changed_partition_is_read_again_if_its_fetch_was_never_answered() {
    let mut partitions = idle_partitions();
    partitions.news.note(Place(0), 1).unwrap();
    partitions.begin();
    partitions.find(&Viewpoint::default(), |_, _, _| (), |()| None);
    assert_eq!(serve_fetch_without_records(&mut partitions), [0]);
}

#[test]
fn all_partitions_are_read_after_acls_or_registrations_change() {
    let mut partitions = idle_partitions();
    let viewpoint = Viewpoint {
        rules: ImageVersion(7),
        ..Viewpoint::default()
    };
    assert_eq!(
        serve_fetch(&mut partitions, &viewpoint, &result_without_records()),
        [0, 1, 2]
    );
}

#[test]
fn all_partitions_are_read_after_the_change_queue_overflows() {
    let mut partitions = idle_partitions();
    while partitions.news.note(Place(0), 1).is_ok() {}
    assert_eq!(serve_fetch_without_records(&mut partitions), [0, 1, 2]);
    assert!(partitions.news.note(Place(1), 1).is_ok());
    assert_eq!(serve_fetch_without_records(&mut partitions), [1]);
}

proptest! {
    /// After each full request, the session holds exactly the request's partitions. The fetch reads
    /// only the partitions that are new or have changed parameters.
    #[test]
    fn a_full_request_replaces_all_partitions_and_reads_only_changed_ones(
        requests in prop::collection::vec(prop::collection::vec((0_i32..6, 0_i64..2), 0..8), 1..12),
    ) {
        let mut partitions = Partitions::default();
        let mut before = HashMap::new();
        for request in requests {
            partitions.replace_all(&partitions_at_offsets(&request));
            let mut order = Vec::new();
            for (index, _) in &request {
                if !order.contains(index) {
                    order.push(*index);
                }
            }
            let named: Vec<_> = partitions.partitions_of_last_full_request().map(|(_, key, _)| key.partition).collect();
            prop_assert_eq!(&named, &order);
            prop_assert_eq!(partitions.count(), order.len());
            order.retain(|index| request.iter().any(|(at, offset)| at == index && before.get(at) != Some(offset)));
            prop_assert_eq!(serve_fetch_without_records(&mut partitions), order);
            before = request.into_iter().collect();
        }
    }
}
