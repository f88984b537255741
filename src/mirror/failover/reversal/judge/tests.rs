//! Tests X6 without running nodes.

use super::*;

fn pairing(counterpart: Counterpart) -> Pairing {
    Pairing {
        is_standby: false,
        before_promotion: false,
        partitions: 2,
        counterpart,
        is_deleted_there: false,
        promoted_here_in: None,
    }
}

#[test]
fn x6_a_standby_keeps_the_topics_that_another_mirror_refuses_or_leaves_alone() {
    use Fate::{Alone, Keep, Pair};
    use Refusal::{ActiveHere, NotPromoted};
    let promoted = |partitions| {
        pairing(Counterpart::Promoted {
            partitions,
            first_epoch: 100,
        })
    };
    let following = |partitions| pairing(Counterpart::Following { partitions });
    let nothing = pairing(Counterpart::Nothing);
    let unrelated = pairing(Counterpart::Unrelated);
    let planned = |facts| Pairing {
        before_promotion: true,
        ..facts
    };
    let deleted = |facts| Pairing {
        is_deleted_there: true,
        ..facts
    };
    let promoted_here = |epoch, facts| Pairing {
        promoted_here_in: Some(epoch),
        ..facts
    };
    let table = [
        (promoted(2), Ok(Pair), Ok(Pair)),
        (promoted(3), Ok(Pair), Ok(Pair)),
        (
            promoted(1),
            Err(Refusal::MorePartitions(2)),
            Ok(Keep(Obstacle::MorePartitions)),
        ),
        (promoted_here(99, promoted(2)), Ok(Pair), Ok(Pair)),
        (
            promoted_here(100, promoted(2)),
            Err(ActiveHere),
            Err(ActiveHere),
        ),
        (
            promoted_here(100, promoted(1)),
            Err(ActiveHere),
            Err(ActiveHere),
        ),
        (following(2), Err(NotPromoted), Err(NotPromoted)),
        (
            planned(promoted_here(100, following(2))),
            Ok(Pair),
            Ok(Pair),
        ),
        (
            planned(following(1)),
            Err(Refusal::MorePartitions(2)),
            Ok(Pair),
        ),
        (nothing, Ok(Alone), Ok(Keep(Obstacle::OnlyHere))),
        (
            deleted(nothing),
            Ok(Keep(Obstacle::Deleted)),
            Ok(Keep(Obstacle::Deleted)),
        ),
        (
            deleted(unrelated),
            Ok(Keep(Obstacle::Deleted)),
            Ok(Keep(Obstacle::Deleted)),
        ),
        (
            unrelated,
            Err(Refusal::Unrelated),
            Ok(Keep(Obstacle::Unrelated)),
        ),
        (
            promoted_here(100, unrelated),
            Err(Refusal::Unrelated),
            Err(ActiveHere),
        ),
    ];
    for (facts, ordinary, standby) in table {
        assert_eq!(facts.fate(), ordinary, "{facts:?}");
        assert_eq!(
            Pairing {
                is_standby: true,
                ..facts
            }
            .fate(),
            standby,
            "{facts:?}"
        );
    }
}

fn tail() -> Tail {
    Tail {
        promoted_end: Some(10.into()),
        end: 10.into(),
        first_aborted: None,
        uploaded_end: None,
        lacks_start: false,
    }
}

/// Two partitions that were promoted at offset 10, a minute ago, and have five new records at the
/// source.
fn facts() -> Facts {
    let logs = Logs {
        tail: tail(),
        start: Offset::ZERO,
        source_start: Offset::ZERO,
        source_end: 15.into(),
        shared_end: 10.into(),
        copied_end: None,
        leader_epoch: 3,
        has_earlier_records: false,
    };
    Facts {
        now: WallMillis::from_millis(61_000),
        partitions: vec![logs; 2],
        is_recreated: false,
        promoted_at: WallMillis::from_millis(1000),
        is_forced: false,
        first_epoch: 100,
        has_source_jumped: false,
        is_compacted: false,
        source_tombstone_retention: None,
        has_same_cleaner_settings: true,
    }
}

#[test]
fn x6_each_fact_about_one_partition_can_forbid_the_cut() {
    type Change = fn(&mut Logs);
    let table: [(Change, Option<Obstacle>); 12] = [
        (|_| {}, None),
        (|it| it.tail.end = 12.into(), None),
        (|it| it.copied_end = Some(10.into()), None),
        (
            |it| it.copied_end = Some(11.into()),
            Some(Obstacle::Unfinished),
        ),
        (|it| it.leader_epoch = 99, None),
        (|it| it.leader_epoch = 100, Some(Obstacle::NewHistory)),
        (|it| it.shared_end = 9.into(), Some(Obstacle::Diverged)),
        (
            |it| {
                it.shared_end = 9.into();
                it.tail.end = 9.into();
            },
            None,
        ),
        (
            |it| {
                it.tail.promoted_end = None;
                it.tail.end = Offset::ZERO;
            },
            Some(Obstacle::AddedPartitions),
        ),
        (|it| it.tail.lacks_start = true, Some(Obstacle::LacksStart)),
        (|it| it.has_earlier_records = true, Some(Obstacle::Trimmed)),
        (
            |it| {
                it.has_earlier_records = true;
                it.start = 10.into();
            },
            None,
        ),
    ];
    for (change, expected) in table {
        let mut facts = facts();
        change(&mut facts.partitions[1]);
        assert_eq!(facts.obstacle(), expected, "{facts:?}");
    }
}

#[test]
fn x6_each_fact_about_the_topic_can_forbid_the_cut() {
    use Obstacle::{MissedDeletes, NewHistory, OtherCompaction, Recreated};
    let compacted = |seconds| Facts {
        is_compacted: true,
        source_tombstone_retention: Some(Duration::from_secs(seconds)),
        ..facts()
    };
    let mut idle = compacted(59);
    for logs in &mut idle.partitions {
        logs.source_end = logs.shared_end;
    }
    let table = [
        (
            Facts {
                is_recreated: true,
                ..facts()
            },
            Some(Recreated),
        ),
        (
            Facts {
                has_source_jumped: true,
                ..facts()
            },
            Some(NewHistory),
        ),
        (
            Facts {
                is_forced: true,
                ..facts()
            },
            None,
        ),
        (
            Facts {
                has_same_cleaner_settings: false,
                ..facts()
            },
            None,
        ),
        (
            Facts {
                is_compacted: true,
                ..facts()
            },
            Some(OtherCompaction),
        ),
        (
            Facts {
                is_compacted: false,
                ..compacted(60)
            },
            Some(OtherCompaction),
        ),
        (
            Facts {
                has_same_cleaner_settings: false,
                ..compacted(60)
            },
            Some(OtherCompaction),
        ),
        (compacted(60), None),
        (compacted(59), Some(MissedDeletes)),
        (
            Facts {
                is_forced: true,
                ..compacted(60)
            },
            Some(MissedDeletes),
        ),
        (idle, None),
    ];
    for (facts, expected) in table {
        assert_eq!(facts.obstacle(), expected, "{facts:?}");
    }
}

#[test]
fn x6_the_frozen_logs_are_checked_again() {
    use Obstacle::{AddedPartitions, Compacted, LacksStart, Uploaded};
    let extra = Tail {
        end: 12.into(),
        ..tail()
    };
    let aborted = Tail {
        first_aborted: Some(7.into()),
        ..tail()
    };
    let uploaded = |end: u32, tail| Tail {
        uploaded_end: Some(end.into()),
        ..tail
    };
    let added = |end: u32| Tail {
        promoted_end: None,
        end: end.into(),
        ..tail()
    };
    let table = [
        (extra, false, None),
        (extra, true, Some(Compacted)),
        (tail(), true, None),
        (uploaded(10, extra), false, None),
        (uploaded(11, extra), false, Some(Uploaded)),
        (uploaded(7, aborted), false, None),
        (uploaded(8, aborted), false, Some(Uploaded)),
        (
            Tail {
                lacks_start: true,
                ..tail()
            },
            false,
            Some(LacksStart),
        ),
        // The reversal itself adds the partitions that only the source has.
        (added(0), true, None),
        (added(1), false, Some(AddedPartitions)),
    ];
    for (other, is_compacted, expected) in table {
        assert_eq!(
            obstacle_to_cut(&[tail(), other], is_compacted),
            expected,
            "{other:?}"
        );
    }
}

#[test]
fn a_reversal_is_over_once_every_replica_has_made_its_cut() {
    let done = CutProgress {
        is_cut: true,
        replicas: 3,
        in_sync: 3,
    };
    let table = [
        (Phase::Following, done, true),
        (
            Phase::Following,
            CutProgress {
                is_cut: false,
                ..done
            },
            false,
        ),
        (Phase::Following, CutProgress { in_sync: 2, ..done }, false),
        (Phase::Frozen(0), done, false),
    ];
    for (phase, other, expected) in table {
        assert_eq!(
            is_over(&phase, &[done, other]),
            expected,
            "{phase:?} {other:?}"
        );
    }
}
