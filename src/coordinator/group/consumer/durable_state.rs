//! The durable state of a consumer group.
//!
//! - The state depends only on the group's records, so a coordinator that replays the log arrives
//!   at the same state.
//! - Records can be applied in any order. Compaction keeps only the last record of each key, so a
//!   member's assignment may come before the member's own record.
//! - Invariant C1: a partition's only owner is the member whose current assignment lists it as
//!   assigned or as being revoked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::{PartitionIndex, TopicId};
use ottla_storage::time::WallMillis;

use super::members::{Member, Members};
use super::reconcile::STATE_STABLE;
use crate::group::heap;
use crate::group::names::{InstanceId, MemberId};
use crate::group::record::{
    ConsumerCurrentValue, ConsumerEpochValue, ConsumerRegexValue, ConsumerTargetEpochValue, Fact,
};
use crate::group::request::Partitions;

/// The durable part of a consumer group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct DurableState {
    epoch: Option<ConsumerEpochValue>,
    target_epoch: Option<ConsumerTargetEpochValue>,
    members: Members,
    patterns: BTreeMap<Arc<str>, ConsumerRegexValue>,
    targets: BTreeMap<MemberId, Partitions>,
    currents: BTreeMap<MemberId, ConsumerCurrentValue>,
    /// The owner of each partition, derived from the current assignments.
    owners: BTreeMap<TopicId, BTreeMap<PartitionIndex, MemberId>>,
    /// The number of members in the state `STATE_STABLE`, by their epoch. An epoch without such
    /// members has no entry.
    stable_counts: BTreeMap<i32, usize>,
    /// The estimated memory use of the resolved topic patterns and of the target and current
    /// assignments.
    heap_bytes: usize,
}

impl DurableState {
    /// Applies the content of one log record, and returns whether the group's subscribed topics may
    /// have changed. Records about offsets and about other kinds of groups are ignored.
    pub(super) fn apply(&mut self, fact: Fact) -> bool {
        let id = match &fact {
            Fact::ConsumerMember(id, _) | Fact::ConsumerCurrent(id, _) => id.clone(),
            _ => return self.store_fact(fact),
        };
        if let Some(epoch) = self.member_epoch_if_stable(&id) {
            let left = self.stable_member_count(epoch) - 1;
            insert_or_remove(&mut self.stable_counts, epoch, (left > 0).then_some(left));
        }
        let may_change_topics = self.store_fact(fact);
        if let Some(epoch) = self.member_epoch_if_stable(&id) {
            *self.stable_counts.entry(epoch).or_default() += 1;
        }
        may_change_topics
    }

    /// The member's epoch, if the member exists and is stable.
    fn member_epoch_if_stable(&self, id: &MemberId) -> Option<i32> {
        let current = self.current_assignment(id);
        (self.member(id).is_some() && current.state == STATE_STABLE).then_some(current.epoch)
    }

    fn stable_member_count(&self, epoch: i32) -> usize {
        self.stable_counts.get(&epoch).copied().unwrap_or(0)
    }

    /// Whether every member is stable at the target assignment's epoch. Called for each heartbeat,
    /// so it must not iterate over the members.
    pub(super) fn are_all_reconciled(&self) -> bool {
        self.stable_member_count(self.target_epoch()) == self.members().len()
    }

    /// Like `apply`, but does not update the counts of stable members.
    fn store_fact(&mut self, fact: Fact) -> bool {
        let (old_bytes, new_bytes) = self.heap_bytes_change(&fact);
        self.heap_bytes = self.heap_bytes + new_bytes.unwrap_or(0) - old_bytes.unwrap_or(0);
        match fact {
            Fact::Offset(..) | Fact::Classic(_) | Fact::Share(_) => {}
            Fact::ConsumerEpoch(value) => self.epoch = value,
            Fact::ConsumerTargetEpoch(value) => self.target_epoch = value,
            Fact::ConsumerMember(id, value) => {
                return self
                    .members
                    .set_or_remove(id, value.map(Member::from_record_value));
            }
            Fact::ConsumerRegex(pattern, value) => {
                insert_or_remove(&mut self.patterns, pattern, value);
                return true;
            }
            Fact::ConsumerTarget(id, value) => insert_or_remove(&mut self.targets, id, value),
            Fact::ConsumerCurrent(id, value) => self.set_current_assignment(id, value),
        }
        false
    }

    fn set_current_assignment(&mut self, id: MemberId, value: Option<ConsumerCurrentValue>) {
        if let Some(old) = self.currents.get(&id) {
            for (topic, indexes) in owned_partitions(old) {
                let Some(owners) = self.owners.get_mut(topic) else {
                    continue;
                };
                for index in indexes {
                    if owners.get(index) == Some(&id) {
                        owners.remove(index);
                    }
                }
                if owners.is_empty() {
                    self.owners.remove(topic);
                }
            }
        }
        for (topic, indexes) in value.iter().flat_map(owned_partitions) {
            let owners = self.owners.entry(*topic).or_default();
            owners.extend(indexes.iter().map(|index| (*index, id.clone())));
        }
        insert_or_remove(&mut self.currents, id, value);
    }

    /// Returns the estimated memory use of the pattern or assignment that `fact` sets, before and
    /// after `fact` is applied.
    fn heap_bytes_change(&self, fact: &Fact) -> (Option<usize>, Option<usize>) {
        match fact {
            Fact::ConsumerRegex(pattern, value) => (
                self.patterns.get(pattern).map(heap::resolved_pattern_bytes),
                value.as_ref().map(heap::resolved_pattern_bytes),
            ),
            Fact::ConsumerTarget(id, value) => (
                self.targets.get(id).map(heap::assignment_bytes),
                value.as_ref().map(heap::assignment_bytes),
            ),
            Fact::ConsumerCurrent(id, value) => (
                self.currents.get(id).map(heap::current_assignment_bytes),
                value.as_ref().map(heap::current_assignment_bytes),
            ),
            _ => (None, None),
        }
    }

    pub(super) const fn heap_bytes(&self) -> usize {
        self.heap_bytes + self.members.heap_bytes()
    }

    /// Whether the group has no durable state at all.
    pub(super) fn has_no_records(&self) -> bool {
        *self == Self::default()
    }

    /// The group epoch, or 0 if none has been written.
    pub(super) fn epoch(&self) -> i32 {
        self.epoch.map_or(0, |value| value.epoch)
    }

    /// The hash of the subscribed topics' metadata, as of the last bump of the group epoch. It is 0
    /// before the first bump.
    pub(super) fn metadata_hash(&self) -> i64 {
        self.epoch.map_or(0, |value| value.metadata_hash)
    }

    /// The epoch of the target assignment, or 0 if there is no target yet.
    pub(super) fn target_epoch(&self) -> i32 {
        self.target_epoch.map_or(0, |value| value.epoch)
    }

    /// When the target assignment was computed, if that is recorded.
    pub(super) fn target_computed_at(&self) -> Option<WallMillis> {
        self.target_epoch.and_then(|value| value.at)
    }

    pub(super) const fn members(&self) -> &BTreeMap<MemberId, Member> {
        self.members.by_id()
    }

    /// The members, together with counts of how many members use each topic, pattern and assignor.
    pub(super) const fn indexed_members(&self) -> &Members {
        &self.members
    }

    pub(super) fn member(&self, id: &MemberId) -> Option<&Member> {
        self.members().get(id)
    }

    /// The id of the member that has this instance id.
    pub(super) fn member_id_of_instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.members.member_id_of_instance(instance)
    }

    /// The subscription patterns (regular expressions) that have been evaluated, each with the
    /// topics that it matched.
    pub(super) const fn resolved_patterns(&self) -> &BTreeMap<Arc<str>, ConsumerRegexValue> {
        &self.patterns
    }

    /// The member's target assignment.
    pub(super) fn target_assignment(&self, id: &MemberId) -> Option<&Partitions> {
        self.targets.get(id)
    }

    /// The member's current assignment. Returns an empty assignment with epoch 0 if none is stored.
    pub(super) fn current_assignment(&self, id: &MemberId) -> &ConsumerCurrentValue {
        static EMPTY_ASSIGNMENT: ConsumerCurrentValue = ConsumerCurrentValue {
            epoch: 0,
            previous_epoch: 0,
            state: STATE_STABLE,
            assigned: Partitions::new(),
            revoking: Partitions::new(),
            assigned_since: BTreeMap::new(),
        };
        self.currents.get(id).unwrap_or(&EMPTY_ASSIGNMENT)
    }

    /// The member that owns the partition, even if it is revoking the partition.
    pub(super) fn partition_owner(
        &self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Option<&MemberId> {
        self.owners.get(&topic)?.get(&index)
    }

    /// The topics that members subscribe to, by name or through a resolved pattern. The topics need
    /// not exist.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<&Arc<str>> {
        let by_name = self.members.topics();
        let patterns = self.members.patterns();
        let resolved = patterns.filter_map(|text| self.patterns.get(text));
        by_name
            .chain(resolved.flat_map(|value| &value.topics))
            .collect()
    }

    /// The tombstones that delete the group. They are ordered so that no remaining record refers to
    /// a deleted record.
    pub(super) fn tombstones(&self) -> Vec<Fact> {
        let ids = |keys: Vec<&MemberId>, fact: fn(MemberId) -> Fact| -> Vec<Fact> {
            keys.into_iter().cloned().map(fact).collect()
        };
        let mut facts = ids(self.currents.keys().collect(), |id| {
            Fact::ConsumerCurrent(id, None)
        });
        facts.extend(ids(self.targets.keys().collect(), |id| {
            Fact::ConsumerTarget(id, None)
        }));
        facts.extend(self.target_epoch.map(|_| Fact::ConsumerTargetEpoch(None)));
        facts.extend(ids(self.members().keys().collect(), |id| {
            Fact::ConsumerMember(id, None)
        }));
        let patterns = self.patterns.keys().cloned();
        facts.extend(patterns.map(|pattern| Fact::ConsumerRegex(pattern, None)));
        facts.extend(self.epoch.map(|_| Fact::ConsumerEpoch(None)));
        facts
    }
}

/// The partitions that a member owns, including those that it is revoking.
fn owned_partitions(
    value: &ConsumerCurrentValue,
) -> impl Iterator<Item = (&TopicId, &BTreeSet<PartitionIndex>)> {
    value.assigned.iter().chain(&value.revoking)
}

fn insert_or_remove<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => {
            map.insert(key, value);
        }
        None => {
            map.remove(&key);
        }
    }
}
