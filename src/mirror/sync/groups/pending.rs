//! Decides when offsets that were read from the source may be stored. Pure.
//!
//! A group's offset can imply that its members have written records to any other partition. If the
//! offset were stored before those records are copied, a forced promotion would skip the input and
//! lack the output. Offsets are therefore *confirmed* only once the copy has all records that the
//! source had when the offsets were read. One earlier set of offsets is kept waiting for that,
//! because a copy that always lags could never confirm the latest set.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_storage::Offset;

use super::position::Group;
use crate::partition::TopicPartition;

/// Offsets wait this long for partitions that do not advance. It is longer than a failover takes.
const STALL_MAX: Duration = Duration::from_secs(30);
/// The longest time that offsets wait if the stored ones are unconfirmed too, as during the first
/// copy.
const UNCONFIRMED_WAIT_MAX: Duration = Duration::from_mins(5);

/// Where the source's partitions ended just after the offsets were read. `None` if a leader has not
/// answered.
pub(super) type Goals = BTreeMap<TopicPartition, Option<Offset>>;

/// The local partitions whose leaders have reported.
pub(super) type Logs = BTreeMap<TopicPartition, Log>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Log {
    /// The high watermark.
    At(Offset),
    Stopped,
}

/// Whether the copy has the records that a set of offsets depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cover {
    Whole,
    /// Only stopped partitions lack records, so waiting does not help.
    Final,
    Behind,
}

/// Returns the partitions that have not reached their goals. `latest` shows which partitions still
/// exist, and whether the source has truncated one.
pub(super) fn lacking<'g>(
    goals: &'g Goals,
    latest: &Goals,
    logs: &Logs,
) -> Vec<&'g TopicPartition> {
    let lacks = |key: &TopicPartition, goal: Option<Offset>| {
        let Some(latest) = latest.get(key) else {
            return false;
        };
        let Some(goal) = goal.into_iter().chain(*latest).min() else {
            return true;
        };
        match logs.get(key) {
            Some(Log::At(end)) => *end < goal,
            Some(Log::Stopped) => true,
            None => goal > Offset::ZERO,
        }
    };
    let lacking = goals.iter().filter(|(key, goal)| lacks(key, **goal));
    lacking.map(|(key, _)| key).collect()
}

pub(super) fn cover(lacking: &[&TopicPartition], logs: &Logs) -> Cover {
    if lacking.is_empty() {
        return Cover::Whole;
    }
    let is_stopped = |key: &&TopicPartition| logs.get(*key) == Some(&Log::Stopped);
    if lacking.iter().all(is_stopped) {
        return Cover::Final;
    }
    Cover::Behind
}

/// Whether any of these partitions has received records between two checks.
pub(super) fn has_advanced(lacking: &[&TopicPartition], before: &Logs, now: &Logs) -> bool {
    lacking
        .iter()
        .any(|key| match (before.get(*key), now.get(*key)) {
            (Some(Log::At(before)), Some(Log::At(now))) => now > before,
            _ => false,
        })
}

/// Whether the source's group `there` has a position in a copied partition in which the local group
/// has none yet, but could get one.
pub(super) fn awaits_first_offset(there: &Group, here: Option<&Group>, logs: &Logs) -> bool {
    // The mirror cannot store offsets for such a group. Counting it would permanently keep the
    // offsets of all other groups from waiting.
    if here.is_some_and(|it| it.has_members || it.offsets.is_none()) {
        return false;
    }
    there.positions().any(|(key, _)| {
        let is_copied = matches!(logs.get(key), Some(Log::At(_)));
        is_copied && here.and_then(|it| it.position(key)).is_none()
    })
}

/// The state of the offsets that this cluster has already stored in the mirror's topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Present {
    /// A group has no local offset in a partition in which it has one at the source.
    Lacking,
    Unconfirmed,
    Confirmed,
}

/// The pending set of offsets, which an earlier sync has read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    pub(super) cover: Cover,
    pub(super) age: Duration,
    /// For how long none of the partitions that it waits for has advanced.
    pub(super) stalled_for: Duration,
}

/// Which set of offsets to store. An older set is never stored after a newer one, because that
/// would look as if the source's group had been moved back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Latest { is_confirmed: bool },
    Waiting { is_confirmed: bool },
    Neither,
}

pub(super) fn choose(latest: Cover, waiting: Option<Waiting>, present: Present) -> Choice {
    if latest == Cover::Whole {
        return Choice::Latest { is_confirmed: true };
    }
    if waiting.is_some_and(|it| it.cover == Cover::Whole) {
        return Choice::Waiting { is_confirmed: true };
    }
    // A consumer without any offset would reset its position, and might skip every record.
    if latest == Cover::Final || present == Present::Lacking {
        return Choice::Latest {
            is_confirmed: false,
        };
    }
    let Some(waiting) = waiting else {
        return Choice::Neither;
    };
    let is_stuck = waiting.cover == Cover::Final || waiting.stalled_for >= STALL_MAX;
    let is_overdue = present == Present::Unconfirmed && waiting.age >= UNCONFIRMED_WAIT_MAX;
    if is_stuck || is_overdue {
        return Choice::Waiting {
            is_confirmed: false,
        };
    }
    Choice::Neither
}

#[cfg(test)]
mod tests {
    use ottla_metadata::PartitionIndex;

    use super::*;
    use crate::sync::groups::position::{Kind, Later, Position};

    fn key() -> TopicPartition {
        TopicPartition::new("t", PartitionIndex::ZERO)
    }

    fn at(end: i64) -> Option<Log> {
        Offset::from_wire(end).map(Log::At)
    }

    fn logs(log: Option<Log>) -> Logs {
        log.map(|it| (key(), it)).into_iter().collect()
    }

    /// A goal of -1 means that the source has not reported the end offset.
    #[test]
    fn offsets_are_covered_once_every_log_has_reached_its_goal() {
        let goals = |end| Goals::from([(key(), Offset::from_wire(end))]);
        for (goal, latest, log, expected) in [
            (5, goals(9), at(5), Cover::Whole),
            (5, goals(9), at(4), Cover::Behind),
            (5, goals(4), at(4), Cover::Whole),
            (5, goals(-1), at(5), Cover::Whole),
            (5, Goals::new(), None, Cover::Whole),
            (5, goals(9), None, Cover::Behind),
            (0, goals(9), None, Cover::Whole),
            (-1, goals(9), at(8), Cover::Behind),
            (-1, goals(-1), at(8), Cover::Behind),
            (5, goals(9), Some(Log::Stopped), Cover::Final),
        ] {
            let logs = logs(log);
            let actual = cover(&lacking(&goals(goal), &latest, &logs), &logs);
            assert_eq!(actual, expected, "{goal} {latest:?} {log:?}");
        }
        for (now, expected) in [(at(5), true), (at(4), false), (None, false)] {
            assert_eq!(has_advanced(&[&key()], &logs(at(4)), &logs(now)), expected);
        }
    }

    /// A new group must get an offset while its topic's copy lags, even if other groups already
    /// have one.
    #[test]
    fn a_group_awaits_its_first_offset_in_each_copied_partition() {
        let position = Position {
            offset: Offset::ZERO,
            metadata: String::new(),
            is_from_consumer: false,
            later: Later::Unread,
        };
        let group = |topic: Option<&str>, has_members| Group {
            kind: Kind::Consumer,
            protocol: crate::sync::groups::Protocol::Other,
            has_members,
            has_had_members: false,
            offsets: topic.map(|topic| {
                let key = TopicPartition::new(topic, PartitionIndex::ZERO);
                super::super::position::Positions::new(vec![(key, Ok(Some(position.clone())))])
            }),
        };
        let there = group(Some("t"), true);
        for (here, log, expected) in [
            (None, at(0), true),
            (Some(group(Some("other"), false)), at(0), true),
            (Some(group(Some("t"), false)), at(0), false),
            (Some(group(Some("other"), true)), at(0), false),
            (Some(group(None, false)), at(0), false),
            (None, Some(Log::Stopped), false),
            (None, None, false),
        ] {
            let actual = awaits_first_offset(&there, here.as_ref(), &logs(log));
            assert_eq!(actual, expected, "{here:?} {log:?}");
        }
    }

    #[test]
    fn offsets_wait_for_a_copy_that_advances_and_for_no_other() {
        use Cover::{Behind, Final, Whole};
        use Present::{Confirmed, Lacking, Unconfirmed};
        let waits = |cover, age, stalled_for| {
            Some(Waiting {
                cover,
                age: Duration::from_secs(age),
                stalled_for: Duration::from_secs(stalled_for),
            })
        };
        let latest = |is_confirmed| Choice::Latest { is_confirmed };
        let earlier = |is_confirmed| Choice::Waiting { is_confirmed };
        for (cover, waiting, present, expected) in [
            (Whole, waits(Whole, 10, 0), Confirmed, latest(true)),
            (Behind, waits(Whole, 10, 0), Unconfirmed, earlier(true)),
            (Behind, None, Confirmed, Choice::Neither),
            (Behind, waits(Behind, 9000, 29), Confirmed, Choice::Neither),
            (Behind, waits(Behind, 30, 30), Confirmed, earlier(false)),
            (Behind, waits(Final, 10, 0), Confirmed, earlier(false)),
            (Final, None, Confirmed, latest(false)),
            (Behind, None, Lacking, latest(false)),
            (Behind, waits(Behind, 10, 0), Lacking, latest(false)),
            (Behind, waits(Behind, 299, 0), Unconfirmed, Choice::Neither),
            (Behind, waits(Behind, 300, 0), Unconfirmed, earlier(false)),
        ] {
            let actual = choose(cover, waiting, present);
            assert_eq!(actual, expected, "{cover:?} {waiting:?} {present:?}");
        }
    }
}
