//! Tests when a copy counts as complete, without running nodes.

use super::*;
use crate::failover::promote::verdicts::tests::promotion;

fn caught_up() -> PartitionStatus {
    PartitionStatus {
        state: PartitionState::Mirroring,
        start_offset: Some(10),
        end_offset: Some(50),
        source_end_offset: Some(50),
        lag: Some(0),
        ..PartitionStatus::default()
    }
}

fn synced() -> SyncStatus {
    SyncStatus {
        synced_at_ms: Some(1),
        ..SyncStatus::default()
    }
}

/// The numbers of lasting and of passing gaps.
fn gaps(partition: PartitionStatus, sync: &SyncStatus) -> (usize, usize) {
    let topic = TopicStatus {
        name: "orders".to_owned(),
        id: String::new(),
        source_id: String::new(),
        promotion: None,
        late_writes: Vec::new(),
        set_aside: Vec::new(),
        partitions: vec![partition],
    };
    let gaps = Gaps::of(&[topic], sync);
    (gaps.lasting.len(), gaps.passing.len())
}

#[test]
fn every_gap_is_named_and_only_some_pass_by_themselves() {
    let lacking = |start, end| PartitionStatus {
        missing: vec![OffsetRange {
            partition: 0,
            start,
            end,
        }],
        ..caught_up()
    };
    let resting = |state| PartitionStatus {
        state,
        reason: Some("why".to_owned()),
        ..caught_up()
    };
    for (story, partition, expected) in [
        ("caught up", caught_up(), (0, 0)),
        (
            "a lag",
            PartitionStatus {
                lag: Some(1),
                ..caught_up()
            },
            (0, 1),
        ),
        (
            "an unknown lag",
            PartitionStatus {
                lag: None,
                ..caught_up()
            },
            (0, 1),
        ),
        ("a hole", lacking(20, 30), (0, 1)),
        ("a missing start", lacking(0, 10), (1, 0)),
        ("waiting", resting(PartitionState::Waiting), (0, 1)),
        ("stopped", resting(PartitionState::Stopped), (1, 0)),
        ("paused", resting(PartitionState::Paused), (1, 0)),
    ] {
        assert_eq!(gaps(partition, &synced()), expected, "{story}");
    }
    assert_eq!(gaps(caught_up(), &SyncStatus::default()), (0, 1));
    let troubled = SyncStatus {
        problems: vec!["why".to_owned()],
        ..synced()
    };
    assert_eq!(gaps(caught_up(), &troubled), (1, 0));
}

#[test]
fn every_difference_keeps_a_standby_incomplete_but_only_hidden_topics_another_mirror() {
    let mut sync = SyncStatus {
        differences: vec!["users".to_owned()],
        ..synced()
    };
    assert_eq!(uncopied(&sync, true), ["users"]);
    assert_eq!(uncopied(&sync, false), [""; 0]);
    sync.hidden_topics = 2;
    assert_eq!(uncopied(&sync, false), [hidden(2)]);
}

#[test]
fn a_planned_promotion_needs_equal_ends_and_no_open_transaction() {
    let source = [(0, 5), (1, 9)].map(|(index, end)| {
        (
            TopicPartition::from_wire("orders", index).unwrap(),
            Offset::from_wire(end).unwrap(),
        )
    });
    for (ends, has_open_transaction, expected) in [
        (&[5, 9][..], false, None),
        (&[5, 7], false, Some("a lag of 2 in orders-1")),
        (&[6, 9], false, Some("orders-0")),
        (&[5], false, Some("only one of the clusters")),
        (&[5, 9], true, Some("a transaction is open")),
    ] {
        let endings = Endings::from([("orders".to_owned(), promotion(ends, has_open_transaction))]);
        let reason = check_ends(&endings, &Offsets::from(source.clone())).err();
        assert_eq!(reason.is_some(), expected.is_some(), "{ends:?}");
        for (reason, expected) in reason.iter().zip(expected) {
            assert!(reason.0.contains(expected), "{reason}");
        }
    }
}
