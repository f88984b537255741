//! Decides which offsets and groups a mirror stores, keeps, moves back or deletes. Pure.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use ottla_coordinator::share::Fate;
use ottla_storage::Offset;
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;

use super::position::{Bounds, Commits, Group, Kind, Later, Position, Positions};
use crate::partition::{Offsets, TopicPartition};

/// The kind of mirror, which determines whether consumers may also have committed offsets here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// Consumers may have moved to this cluster.
    Ordinary,
    /// Consumers may have moved here, but a group's past members are no evidence of that, because
    /// this cluster used to be the active one.
    Reversal,
    /// No consumer can commit here, so the groups follow the source exactly.
    Standby,
}

pub(super) struct Rules<'a> {
    pub(super) mode: Mode,
    pub(super) bounds: &'a Bounds,
    /// The mirror's topics that are not promoted.
    pub(super) followed: &'a BTreeSet<&'a str>,
    /// Whether equal offsets are committed again, so that they do not expire.
    pub(super) renews: bool,
    /// Whether this cluster's feature level allows storing a queue's whole progress.
    pub(super) stores_progress: bool,
}

/// One group of the source, and the local group with its name.
#[derive(Clone, Copy)]
pub(super) struct Pair<'a> {
    pub(super) there: &'a Group,
    pub(super) here: Option<&'a Group>,
    /// The source's group when it was last copied.
    pub(super) earlier: Option<&'a Group>,
}

/// The changes that make the local group continue at the same positions as the source's.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    /// Whether the local group is of the other kind, and has to be deleted first.
    pub(super) replaces: bool,
    pub(super) commits: Commits,
    pub(super) deletions: Vec<TopicPartition>,
    /// A description of each local offset that stays ahead of the source's.
    pub(super) kept: Vec<String>,
}

/// Why a group is not copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// A coordinator has failed to return an offset.
    Unknown(ErrorCode),
    /// The local group is of this other kind, and is not merely a copy.
    OtherKind(Kind),
}

enum Step {
    Settled,
    Keep(Offset),
    Store,
}

pub(super) fn judge(mut pair: Pair<'_>, rules: &Rules<'_>) -> Result<Changes, Obstacle> {
    let unknown = Obstacle::Unknown(ErrorCode::CoordinatorNotAvailable);
    let source = pair.there.offsets.as_ref().ok_or(unknown)?;
    if pair.here.is_some_and(|it| it.offsets.is_none()) {
        return Err(unknown);
    }
    let mut changes = Changes::default();
    if let Some(other) = pair.here.take_if(|it| it.kind != pair.there.kind) {
        if rules.mode != Mode::Standby && !is_mere_copy(other, rules) {
            return Err(Obstacle::OtherKind(other.kind));
        }
        changes.replaces = true;
    }
    for (key, found) in source.iter() {
        let Some(log) = rules.bounds.get(key) else {
            continue;
        };
        let Some(there) = found.as_ref().map_err(|code| Obstacle::Unknown(*code))? else {
            continue;
        };
        let copy = there.within(log, rules.stores_progress);
        match step(pair, key, &copy, log, rules) {
            Step::Settled => {}
            Step::Keep(own) => {
                let instead = copy.offset;
                changes
                    .kept
                    .push(format!("{key} at {own} instead of {instead}"));
            }
            Step::Store => changes.commits.push((key.clone(), copy)),
        }
    }
    if let Some(here) = pair.here.filter(|_| rules.mode == Mode::Standby) {
        let own = here.positions().map(|(key, _)| key);
        let lacking =
            own.filter(|key| rules.bounds.contains_key(*key) && lacks(pair.there, source, key));
        changes.deletions = lacking.cloned().collect();
    }
    Ok(changes)
}

/// Whether the local group has only offsets that the mirror has stored, so that deleting it loses
/// nothing else.
fn is_mere_copy(group: &Group, rules: &Rules<'_>) -> bool {
    debug_assert!(rules.mode != Mode::Standby, "a standby replaces any group");
    let was_used = group.has_had_members && rules.mode == Mode::Ordinary;
    let is_copied = |key: &TopicPartition, position: &Position| {
        rules.followed.contains(key.topic.as_str()) && !position.is_from_consumer && !was_used
    };
    !group.has_members && group.positions().all(|(key, it)| is_copied(key, it))
}

/// Whether the source's answer confirms that the group has no position in a partition.
fn lacks(there: &Group, source: &Positions, key: &TopicPartition) -> bool {
    match source.get(key) {
        Some(found) => *found == Ok(None),
        // A queue lists all partitions of its topics. If it lists the topic but not this partition,
        // the partition was added after the response.
        None => there.kind == Kind::Consumer || !there.has_topic(&key.topic),
    }
}

fn step(
    pair: Pair<'_>,
    key: &TopicPartition,
    copy: &Position,
    log: &RangeInclusive<Offset>,
    rules: &Rules<'_>,
) -> Step {
    let Some(own) = pair.here else {
        return Step::Store;
    };
    let Some(here) = own.position(key) else {
        return Step::Store;
    };
    let store_unless = |is_settled| {
        if is_settled {
            Step::Settled
        } else {
            Step::Store
        }
    };
    let next_here = here.offset.max(*log.start());
    let next_there = copy.offset.max(*log.start());
    let is_same_next = next_here == next_there;
    let is_equal = match (&copy.later, own.kind) {
        (Later::Exact(progress), _) => here.has_progress_of(progress),
        (_, Kind::Queue) => is_same_next,
        (_, Kind::Consumer) => here.offset == copy.offset && !rules.renews,
    };
    let is_same_metadata = here.metadata == copy.metadata;
    // A mirrored schedule topic delivers nothing, so no progress here is newer than the source's.
    if rules.mode == Mode::Standby || copy.later == Later::Steps {
        // Overwrite a consumer's commit too, because a leader epoch from before a reversal may no
        // longer match the log.
        return store_unless(is_equal && is_same_metadata && !here.is_from_consumer);
    }
    let is_ahead = next_here > next_there;
    if own.has_members && is_ahead {
        return Step::Keep(here.offset);
    }
    if own.has_members {
        let repeats_jobs = matches!(&copy.later, Later::Exact(it) if here.repeats_jobs_of(it));
        return store_unless(is_same_next && !repeats_jobs);
    }
    if own.kind == Kind::Queue {
        return store_unless(is_equal);
    }
    // The group has no members, but consumers that have moved here may only be restarting.
    let has_moved = here.is_from_consumer || (own.has_had_members && rules.mode == Mode::Ordinary);
    let offset_in = |group: &Group| group.position(key).map(|it| it.offset);
    let is_replay = pair.earlier.and_then(offset_in) > offset_in(pair.there);
    if is_ahead && has_moved && !is_replay {
        return Step::Keep(here.offset);
    }
    store_unless(is_equal && (has_moved || is_same_metadata))
}

/// How many finished jobs of a queue would run again after a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repeats {
    Counted(u64),
    /// The source does not report enough to count them.
    Unknown,
}

/// `ends` has the source's end offsets in the partitions that the mirror copies.
pub(super) fn repeats(there: &Group, ends: &Offsets, stores_progress: bool) -> Repeats {
    let mut count = 0_u64;
    for (key, position) in there.positions() {
        let Some(log_end) = ends.get(key) else {
            continue;
        };
        let finished = match &position.later {
            Later::Unread | Later::Steps => 0,
            Later::Exact(_) if stores_progress => 0,
            Later::Exact(progress) => progress
                .count(0..log_end.get(), |fate| fate == Fate::Finished)
                .unsigned_abs(),
            Later::Hidden { lag, end } => {
                let later = end.unwrap_or(*log_end).since(position.offset);
                match (later, lag) {
                    (None | Some(0), _) => 0,
                    (Some(later), Some(lag)) => later.saturating_sub(*lag),
                    (Some(_), None) => return Repeats::Unknown,
                }
            }
        };
        count = count.saturating_add(finished);
    }
    Repeats::Counted(count)
}

/// The state that a local group loses if this cluster becomes a standby.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Loss {
    #[error("delete the {0}, which the source does not have")]
    Group(Kind),
    #[error("replace the {0}, because the source's group is of the other kind")]
    Kind(Kind),
    #[error("move back or delete its offsets in {0}")]
    Offsets(String),
    #[error("remove its members")]
    Members,
}

/// An offset that is only behind the source's is no loss, because every copy lags.
pub(super) fn loss(here: &Group, there: Option<&Group>) -> Option<Loss> {
    let Some(there) = there else {
        return Some(Loss::Group(here.kind));
    };
    if here.kind != there.kind {
        return Some(Loss::Kind(here.kind));
    }
    let ahead = here
        .positions()
        .filter(|(key, own)| there.position(key).is_none_or(|it| it.offset < own.offset));
    let ahead = listed(ahead.map(|(key, _)| key));
    if !ahead.is_empty() {
        return Some(Loss::Offsets(ahead));
    }
    here.has_members.then_some(Loss::Members)
}

/// Returns the position that a reversal stores for a partition that it cuts at `cut`, because other
/// records will get the later offsets.
///
/// A queue's position is stored even if it is unchanged. That write fails while the queue has
/// members, who could still finish records beyond the cut. The steps of a schedule topic can reach
/// beyond the cut although its offset does not.
pub(super) fn rewound(
    kind: Kind,
    own: &Position,
    cut: Offset,
    stores_progress: bool,
) -> Option<Position> {
    let is_due = own.offset > cut || kind == Kind::Queue || own.later == Later::Steps;
    is_due.then(|| own.within(&(Offset::ZERO..=cut), stores_progress))
}

/// Returns the position that a reversal stores so that the sync treats an offset as a copy. The
/// offset never moves forward, because the reversal may still fail.
///
/// A queue or a schedule topic keeps its progress, because the sync replaces that in any case.
pub(super) fn yielded(kind: Kind, own: &Position, there: &Position) -> Option<Position> {
    (kind == Kind::Consumer && own.later != Later::Steps)
        .then(|| own.moved_to(own.offset.min(there.offset)))
}

/// Returns the position that a reversal stores in a topic that it copies again. Returns `None` if
/// the source has a position too, because the sync copies that one.
pub(super) fn carried(
    own: &Position,
    there: Option<&Position>,
    shared_end: Offset,
    stores_progress: bool,
) -> Option<Position> {
    there
        .is_none()
        .then(|| own.within(&(Offset::ZERO..=shared_end), stores_progress))
}

#[cfg(test)]
mod tests;
