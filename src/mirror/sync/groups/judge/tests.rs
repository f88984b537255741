//! Tables for the decisions about offsets. The local log of `t-0` has the offsets 2 to 9.

use ottla_coordinator::share::{Progress, Span};
use ottla_metadata::PartitionIndex;

use super::*;

fn offset(raw: i64) -> Offset {
    Offset::from_wire(raw).unwrap()
}

fn key(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex::ZERO)
}

fn at(raw: i64) -> Position {
    Position {
        offset: offset(raw),
        metadata: String::new(),
        is_from_consumer: false,
        later: Later::Unread,
    }
}

fn consumed(position: Position) -> Position {
    Position {
        is_from_consumer: true,
        ..position
    }
}

/// The job at `start` waits for a retry, and the later ones before `end` are finished.
fn delayed(start: i64, end: i64) -> Position {
    let waiting = Span {
        end: start + 1,
        fate: Fate::Delayed,
        failures: 1,
    };
    let finished = Span {
        end,
        fate: Fate::Finished,
        failures: 0,
    };
    Position {
        later: Later::Exact(Progress {
            spans: vec![waiting, finished],
            ..Progress::at(start)
        }),
        ..at(start)
    }
}

fn hidden(start: i64, lag: Option<u64>, end: Option<i64>) -> Position {
    let end = end.map(offset);
    Position {
        later: Later::Hidden { lag, end },
        ..at(start)
    }
}

fn group(kind: Kind, key: TopicPartition, found: Result<Option<Position>, ErrorCode>) -> Group {
    Group {
        kind,
        protocol: crate::sync::groups::Protocol::Other,
        has_members: false,
        has_had_members: false,
        offsets: Some(Positions::new(vec![(key, found)])),
    }
}

fn consumers(position: Position) -> Group {
    group(Kind::Consumer, key("t"), Ok(Some(position)))
}

fn queue(position: Position) -> Group {
    group(Kind::Queue, key("t"), Ok(Some(position)))
}

fn elsewhere(kind: Kind) -> Group {
    group(kind, key("other"), Ok(Some(at(1))))
}

fn active(group: Group) -> Group {
    Group {
        has_members: true,
        ..group
    }
}

fn used(group: Group) -> Group {
    Group {
        has_had_members: true,
        ..group
    }
}

fn judged(pair: Pair<'_>, adjust: impl Fn(&mut Rules<'_>)) -> Result<Changes, Obstacle> {
    let mut rules = Rules {
        mode: Mode::Ordinary,
        bounds: &[(key("t"), offset(2)..=offset(10))].into(),
        followed: &["t"].into(),
        renews: false,
        stores_progress: true,
    };
    adjust(&mut rules);
    judge(pair, &rules)
}

fn pair<'a>(there: &'a Group, here: &'a Group) -> Pair<'a> {
    Pair {
        there,
        here: Some(here),
        earlier: None,
    }
}

fn stores(position: Position) -> Changes {
    Changes {
        commits: vec![(key("t"), position)],
        ..Changes::default()
    }
}

fn keeps(words: &str) -> Changes {
    Changes {
        kept: vec![words.to_owned()],
        ..Changes::default()
    }
}

fn nothing() -> Changes {
    Changes::default()
}

#[test]
fn only_a_standby_moves_back_consumers_that_have_read_further_here() {
    use Mode::{Ordinary, Reversal, Standby};
    let kept = || keeps("t-0 at 8 instead of 5");
    let table = [
        (Ordinary, 5, consumers(at(5)), nothing()),
        (Ordinary, 5, consumers(at(3)), stores(at(5))),
        (Ordinary, 12, consumers(at(3)), stores(at(10))),
        (Ordinary, 0, consumers(at(3)), stores(at(2))),
        (Ordinary, 5, consumers(at(8)), stores(at(5))),
        (Ordinary, 5, consumers(consumed(at(8))), kept()),
        (Ordinary, 5, consumers(consumed(at(5))), nothing()),
        (Ordinary, 5, used(consumers(at(8))), kept()),
        (Ordinary, 5, active(consumers(at(8))), kept()),
        (Ordinary, 2, active(consumers(at(1))), nothing()),
        (Reversal, 5, used(consumers(at(8))), stores(at(5))),
        (Reversal, 5, consumers(consumed(at(8))), kept()),
        (Standby, 5, used(consumers(consumed(at(8)))), stores(at(5))),
        (Standby, 5, consumers(consumed(at(5))), stores(at(5))),
        (Standby, 5, used(consumers(at(5))), nothing()),
    ];
    for (row, (mode, there, here, expected)) in table.into_iter().enumerate() {
        let actual = judged(pair(&consumers(at(there)), &here), |it| it.mode = mode);
        assert_eq!(actual, Ok(expected), "row {row}");
    }
}

#[test]
fn a_replay_and_a_renewal_are_stored() {
    let there = consumers(at(5));
    let here = consumers(consumed(at(8)));
    for (earlier, expected) in [(6, stores(at(5))), (5, keeps("t-0 at 8 instead of 5"))] {
        let earlier = consumers(at(earlier));
        let facts = Pair {
            earlier: Some(&earlier),
            ..pair(&there, &here)
        };
        assert_eq!(judged(facts, |_| {}), Ok(expected));
    }
    let renewed = judged(pair(&there, &there), |it| it.renews = true);
    assert_eq!(renewed, Ok(stores(at(5))));
}

/// C6
#[test]
fn a_queue_gets_the_finished_jobs_that_the_log_has_and_only_if_they_differ() {
    let table = [
        (delayed(3, 8), queue(at(3)), stores(delayed(3, 8))),
        (delayed(3, 8), queue(delayed(3, 8)), nothing()),
        (delayed(3, 8), queue(delayed(3, 9)), stores(delayed(3, 8))),
        (delayed(3, 50), queue(delayed(3, 8)), stores(delayed(3, 10))),
        (delayed(3, 50), queue(delayed(3, 10)), nothing()),
        (delayed(3, 8), active(queue(delayed(3, 9))), nothing()),
        (
            delayed(3, 8),
            active(queue(delayed(3, 7))),
            stores(delayed(3, 8)),
        ),
        (hidden(3, None, None), queue(at(3)), nothing()),
        (hidden(12, None, None), queue(at(3)), stores(at(10))),
    ];
    for (row, (there, here, expected)) in table.into_iter().enumerate() {
        let actual = judged(pair(&queue(there), &here), |it| it.renews = true);
        assert_eq!(actual, Ok(expected), "row {row}");
    }
    let at_lower_level = judged(pair(&queue(delayed(3, 8)), &queue(at(2))), |it| {
        it.stores_progress = false;
    });
    assert_eq!(at_lower_level, Ok(stores(at(3))));
}

#[test]
fn a_group_of_the_other_kind_is_replaced_only_if_it_is_a_copy() {
    use Mode::{Ordinary, Reversal, Standby};
    let table = [
        (Ordinary, consumers(at(5)), true),
        (Ordinary, consumers(consumed(at(5))), false),
        (Ordinary, used(consumers(at(5))), false),
        (Ordinary, active(consumers(at(5))), false),
        (Ordinary, elsewhere(Kind::Consumer), false),
        (Reversal, used(consumers(at(5))), true),
        (Standby, used(consumers(consumed(at(5)))), true),
    ];
    for (row, (mode, here, is_replaced)) in table.into_iter().enumerate() {
        let expected = if is_replaced {
            Ok(Changes {
                replaces: true,
                ..stores(at(5))
            })
        } else {
            Err(Obstacle::OtherKind(Kind::Consumer))
        };
        let actual = judged(pair(&queue(at(5)), &here), |it| it.mode = mode);
        assert_eq!(actual, expected, "row {row}");
    }
}

#[test]
fn only_a_standby_deletes_offsets_and_only_on_a_clear_answer() {
    use Kind::{Consumer, Queue};
    use Mode::{Ordinary, Standby};
    let deletes = || {
        Ok(Changes {
            deletions: vec![key("t")],
            ..nothing()
        })
    };
    let code = ErrorCode::UnstableOffsetCommit;
    let sibling = TopicPartition::from_wire("t", 1).unwrap();
    let table = [
        (Standby, elsewhere(Consumer), deletes()),
        (Standby, elsewhere(Queue), deletes()),
        (Standby, group(Queue, key("t"), Ok(None)), deletes()),
        (Standby, group(Queue, sibling, Ok(None)), Ok(nothing())),
        (
            Standby,
            group(Consumer, key("t"), Err(code)),
            Err(Obstacle::Unknown(code)),
        ),
        (Ordinary, elsewhere(Consumer), Ok(nothing())),
    ];
    for (row, (mode, there, expected)) in table.into_iter().enumerate() {
        let here = group(there.kind, key("t"), Ok(Some(at(5))));
        let actual = judged(pair(&there, &here), |it| it.mode = mode);
        assert_eq!(actual, expected, "row {row}");
    }
    let not_copied = judged(pair(&consumers(at(5)), &elsewhere(Consumer)), |it| {
        it.mode = Standby;
    });
    assert_eq!(not_copied, Ok(stores(at(5))));
}

#[test]
fn finished_jobs_that_are_not_copied_are_counted() {
    let ends = [(key("t"), offset(10))].into();
    for (position, stores_progress, expected) in [
        (delayed(3, 8), true, Repeats::Counted(0)),
        (delayed(3, 8), false, Repeats::Counted(4)),
        (hidden(3, Some(3), None), true, Repeats::Counted(4)),
        (hidden(3, Some(3), Some(6)), true, Repeats::Counted(0)),
        (hidden(3, None, None), true, Repeats::Unknown),
        (hidden(10, None, None), true, Repeats::Counted(0)),
    ] {
        let there = queue(position);
        assert_eq!(
            repeats(&there, &ends, stores_progress),
            expected,
            "{there:?}"
        );
    }
}

#[test]
fn a_new_standby_names_what_its_groups_lose() {
    let offsets = || Some(Loss::Offsets("t-0".to_owned()));
    let here = consumers(at(5));
    for (there, expected) in [
        (None, Some(Loss::Group(Kind::Consumer))),
        (Some(queue(at(5))), Some(Loss::Kind(Kind::Consumer))),
        (Some(consumers(at(4))), offsets()),
        (Some(elsewhere(Kind::Consumer)), offsets()),
        (Some(consumers(at(5))), None),
        (Some(consumers(at(6))), None),
    ] {
        assert_eq!(loss(&here, there.as_ref()), expected, "{there:?}");
    }
    assert_eq!(
        loss(&active(here.clone()), Some(&here)),
        Some(Loss::Members)
    );
}

#[test]
fn a_reversal_leaves_no_position_beyond_its_cut() {
    let cut = offset(6);
    for (kind, own, stores_progress, expected) in [
        (Kind::Consumer, consumed(at(6)), true, None),
        (Kind::Consumer, consumed(at(7)), true, Some(at(6))),
        (Kind::Queue, delayed(3, 8), true, Some(delayed(3, 6))),
        (Kind::Queue, delayed(3, 8), false, Some(at(3))),
    ] {
        assert_eq!(
            rewound(kind, &own, cut, stores_progress),
            expected,
            "{own:?}"
        );
    }
}

/// A reversal must not reduce a queue's progress to its start offset, or finished jobs would run
/// again if no sync followed.
#[test]
fn a_reversal_keeps_the_finished_jobs_of_a_queue() {
    for (kind, own, there, expected) in [
        (Kind::Consumer, consumed(at(5)), at(8), Some(at(5))),
        (Kind::Consumer, consumed(at(5)), at(3), Some(at(3))),
        (Kind::Queue, delayed(3, 8), delayed(3, 9), None),
    ] {
        assert_eq!(yielded(kind, &own, &there), expected, "{own:?} {there:?}");
    }
    for (own, there, stores_progress, expected) in [
        (at(8), None, true, Some(at(6))),
        (at(4), None, true, Some(at(4))),
        (at(4), Some(at(5)), true, None),
        (delayed(3, 8), None, true, Some(delayed(3, 6))),
        (delayed(3, 8), None, false, Some(at(3))),
    ] {
        let actual = carried(&own, there.as_ref(), offset(6), stores_progress);
        assert_eq!(actual, expected, "{own:?} {there:?}");
    }
}
