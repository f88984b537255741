//! W4: a reader refuses a message that exceeds its limits.

use ottla_wire::{
    messages::elect_leaders::{ElectLeadersRequest, TopicPartitions},
    reader::{DecodeError, Excess, Limits, Reader},
    versioned::written,
};

/// Decodes a request with these topics, each given by the length of its name and its number of
/// partitions.
fn excess(topics: &[(usize, usize)], limits: Limits) -> Option<Excess> {
    let topics = topics.iter().map(|&(length, count)| TopicPartitions {
        topic: "n".repeat(length).into(),
        partitions: vec![0; count],
    });
    let request = ElectLeadersRequest {
        topic_partitions: Some(topics.collect()),
        ..ElectLeadersRequest::default()
    };
    excess_of_bytes(&written(|w| request.encode(w, 0)).unwrap(), limits)
}

fn excess_of_bytes(bytes: &[u8], limits: Limits) -> Option<Excess> {
    match ElectLeadersRequest::decode(&mut Reader::with_limits(bytes, limits), 0) {
        Ok(_) => None,
        Err(DecodeError::OverLimit(excess)) => Some(excess),
        Err(error) => panic!("{error}"),
    }
}

const TEN_ENTRIES: Limits = Limits {
    entries: 10,
    ..Limits::NONE
};

#[test]
fn the_entries_of_all_arrays_add_up() {
    assert_eq!(excess(&[(1, 4), (1, 4)], TEN_ENTRIES), None);
    let refused = excess(&[(1, 4), (1, 5)], TEN_ENTRIES);
    assert_eq!(refused, Some(Excess::Entries { max: 10 }));
}

#[test]
fn a_long_name_makes_only_its_own_entries_count_more() {
    assert_eq!(excess(&[(511, 9)], TEN_ENTRIES), None);
    assert_eq!(excess(&[(512, 2), (1, 4)], TEN_ENTRIES), None);
    let refused = excess(&[(512, 5)], TEN_ENTRIES);
    assert_eq!(refused, Some(Excess::Entries { max: 10 }));
}

#[test]
fn strings_and_the_values_of_entries_count_as_bytes() {
    let limits = Limits {
        entries: 1,
        entry_depth: 1,
        bytes: 100,
    };
    assert_eq!(excess(&[(4, 3)], limits), None);
    assert_eq!(excess(&[(5, 3)], limits), Some(Excess::Bytes { max: 100 }));
}

#[test]
fn a_string_that_is_not_utf8_counts_with_the_size_of_its_copy() {
    let bytes = [0, 0, 0, 1, 0, 2, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0];
    let within = |max| Limits {
        bytes: max,
        ..Limits::NONE
    };
    assert_eq!(excess_of_bytes(&bytes, within(6)), None);
    let refused = excess_of_bytes(&bytes, within(5));
    assert_eq!(refused, Some(Excess::Bytes { max: 5 }));
}
