//! Reconciliation: moves a member's current assignment towards its target, one step for each
//! heartbeat.
//!
//! - Invariant C1: a partition is assigned only when it has no owner. A member that must revoke a
//!   partition owns it until it confirms the revocation.
//! - A member advances to the target's epoch only after it has revoked all partitions that are not
//!   in its target.
//! - A step never lowers a member's epoch. When the epoch rises, the old epoch is kept in
//!   `previous_epoch`, because a member that misses the response sends the old epoch again.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::{PartitionIndex, TopicId};

use crate::group::record::ConsumerCurrentValue;
use crate::group::request::Partitions;

/// Kafka's code for [`MemberState::Stable`].
pub(super) const STATE_STABLE: i8 = 0;
const STATE_UNREVOKED_PARTITIONS: i8 = 1;
const STATE_UNRELEASED_PARTITIONS: i8 = 2;

/// The state of a member's reconciliation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemberState {
    /// The member has no partitions to revoke and waits for none. Its epoch may still be behind
    /// that of the latest target.
    Stable,
    /// The member must give up partitions before its reconciliation can continue.
    UnrevokedPartitions,
    /// The member waits for partitions that other members still own.
    UnreleasedPartitions,
    /// The stored state code is unknown, for example because a newer release wrote it.
    Unknown,
}

impl MemberState {
    /// Decodes the state in a member's current assignment.
    pub(super) const fn of(current: &ConsumerCurrentValue) -> Self {
        match current.state {
            STATE_STABLE => Self::Stable,
            STATE_UNREVOKED_PARTITIONS => Self::UnrevokedPartitions,
            STATE_UNRELEASED_PARTITIONS => Self::UnreleasedPartitions,
            _ => Self::Unknown,
        }
    }
}

/// The inputs for one step of a member's reconciliation.
pub(super) struct ReconciliationInput<'a, F> {
    /// The group epoch for which the target assignment was computed.
    pub(super) epoch: i32,
    /// The member's target assignment.
    pub(super) target: &'a Partitions,
    /// The topics that the member still subscribes to, among the topics of its current and target
    /// assignments.
    pub(super) subscribed: &'a BTreeSet<TopicId>,
    /// The partitions that the member reports as owned. `None` if its heartbeat omits them.
    pub(super) owned: Option<&'a Partitions>,
    /// A predicate that is true for a partition that no other member owns.
    pub(super) is_free: F,
}

/// Whether the member has reached its target assignment: its state is `Stable`, and its epoch is
/// that of the target assignment.
pub(super) fn is_reconciled(current: &ConsumerCurrentValue, target_epoch: i32) -> bool {
    MemberState::of(current) == MemberState::Stable && current.epoch == target_epoch
}

/// Returns the member's current assignment after one step towards its target. The value is
/// unchanged if no step is possible.
pub(super) fn next_assignment<F>(
    current: &ConsumerCurrentValue,
    input: &ReconciliationInput<'_, F>,
) -> ConsumerCurrentValue
where
    F: Fn(TopicId, PartitionIndex) -> bool,
{
    // A member that has reached its target keeps its assignment, unless it has unsubscribed from
    // one of the assigned topics. The target may not reflect that yet, because the next target is
    // computed only after the assignment interval.
    let mut topics = current.assigned.keys();
    if is_reconciled(current, input.epoch) && topics.all(|topic| input.subscribed.contains(topic)) {
        return current.clone();
    }
    let is_revoking = MemberState::of(current) == MemberState::UnrevokedPartitions;
    if is_revoking && may_own_any_partition_of(input.owned, &current.revoking) {
        return revoke_unsubscribed_partitions(current, input.subscribed);
    }
    let (kept, revoking) = split_partitions_by(&current.assigned, |topic, index| {
        contains_partition(input.target, topic, index) && input.subscribed.contains(&topic)
    });
    if may_own_any_partition_of(input.owned, &revoking) {
        return ConsumerCurrentValue {
            state: STATE_UNREVOKED_PARTITIONS,
            assigned: kept,
            revoking,
            assigned_since: current.assigned_since.clone(),
            ..*current
        }
        .forgetting_what_is_gone();
    }
    advance_to_target_epoch(current, &kept, input)
}

/// Advances the member to the target's epoch and assigns its target partitions. Leaves out
/// partitions that another member still owns, and topics that the member has unsubscribed from.
fn advance_to_target_epoch<F>(
    current: &ConsumerCurrentValue,
    kept: &Partitions,
    input: &ReconciliationInput<'_, F>,
) -> ConsumerCurrentValue
where
    F: Fn(TopicId, PartitionIndex) -> bool,
{
    let mut target = input.target.clone();
    target.retain(|topic, _| input.subscribed.contains(topic));
    let (assigned, unreleased) = split_partitions_by(&target, |topic, index| {
        contains_partition(kept, topic, index) || (input.is_free)(topic, index)
    });
    let assigned_since = assigned.iter().map(|(topic, indexes)| {
        let before = current.assigned_since.get(topic);
        let since = indexes.iter().map(|index| {
            let before = before.and_then(|before| before.get(index)).copied();
            let before = before.filter(|_| contains_partition(kept, *topic, *index));
            (*index, before.unwrap_or(input.epoch))
        });
        (*topic, since.collect())
    });
    ConsumerCurrentValue {
        epoch: input.epoch,
        previous_epoch: if current.epoch == input.epoch {
            current.previous_epoch
        } else {
            current.epoch
        },
        state: if unreleased.is_empty() {
            STATE_STABLE
        } else {
            STATE_UNRELEASED_PARTITIONS
        },
        assigned_since: assigned_since.collect(),
        assigned,
        revoking: Partitions::new(),
    }
}

/// Moves the assigned partitions of topics that are not in `subscribed` to `revoking`. The member
/// can then give them up together with the partitions that it is already revoking.
fn revoke_unsubscribed_partitions(
    current: &ConsumerCurrentValue,
    subscribed: &BTreeSet<TopicId>,
) -> ConsumerCurrentValue {
    let mut next = current.clone();
    next.assigned.retain(|topic, indexes| {
        let stays = subscribed.contains(topic);
        if !stays {
            let revoking = next.revoking.entry(*topic).or_default();
            revoking.append(indexes);
        }
        stays
    });
    next
}

/// Whether the member owns any of `partitions`. A member that does not report its partitions is
/// assumed to own them all.
fn may_own_any_partition_of(owned: Option<&Partitions>, partitions: &Partitions) -> bool {
    let Some(owned) = owned else {
        return !partitions.is_empty();
    };
    partitions.iter().any(|(topic, indexes)| {
        let owned = owned.get(topic);
        owned.is_some_and(|owned| !owned.is_disjoint(indexes))
    })
}

/// Whether `owned` is a subset of `assigned`. False if `owned` is `None`, because the member's
/// partitions are then unknown.
pub(super) fn owns_only_assigned_partitions(
    owned: Option<&Partitions>,
    assigned: &Partitions,
) -> bool {
    let owned = owned.map(|owned| owned.iter().filter(|(_, indexes)| !indexes.is_empty()));
    owned.is_some_and(|mut owned| {
        owned.all(|(topic, indexes)| {
            let assigned = assigned.get(topic);
            assigned.is_some_and(|assigned| indexes.is_subset(assigned))
        })
    })
}

pub(super) fn contains_partition(
    partitions: &Partitions,
    topic: TopicId,
    index: PartitionIndex,
) -> bool {
    let indexes = partitions.get(&topic);
    indexes.is_some_and(|indexes| indexes.contains(&index))
}

/// Splits `partitions` in two: first the partitions for which `is_first` is true, then the rest.
fn split_partitions_by(
    partitions: &Partitions,
    is_first: impl Fn(TopicId, PartitionIndex) -> bool,
) -> (Partitions, Partitions) {
    let mut first = BTreeMap::new();
    let mut second = BTreeMap::new();
    for (topic, indexes) in partitions {
        let (these, those): (BTreeSet<_>, BTreeSet<_>) =
            indexes.iter().partition(|index| is_first(*topic, **index));
        if !these.is_empty() {
            first.insert(*topic, these);
        }
        if !those.is_empty() {
            second.insert(*topic, those);
        }
    }
    (first, second)
}
