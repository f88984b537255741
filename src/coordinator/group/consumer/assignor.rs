//! The server-side assignors, which compute a consumer group's target assignment.
//!
//! - Each partition of a subscribed topic goes to exactly one of the topic's subscribers. No other
//!   partition is assigned (invariant C1).
//! - The result is deterministic: the same input always gives the same assignment.

mod mixed;
mod range;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_config::group::Assignor;
use ottla_metadata::{PartitionIndex, TopicId};

use crate::group::names::{InstanceId, MemberId};
use crate::group::request::Partitions;

/// The partitions assigned to each member.
pub(super) type Assignment = BTreeMap<MemberId, Partitions>;

/// One member in an assignor's input.
#[derive(Debug)]
pub(super) struct Subscriber<'a> {
    /// `group.instance.id`, if the member is static.
    pub(super) instance: Option<&'a InstanceId>,
    /// The existing topics that the member subscribes to.
    pub(super) topics: Arc<BTreeSet<TopicId>>,
    /// The member's previous target assignment.
    pub(super) target: Option<&'a Partitions>,
}

/// The input of an assignor.
#[derive(Debug, Default)]
pub(super) struct AssignorInput<'a> {
    pub(super) members: BTreeMap<MemberId, Subscriber<'a>>,
    /// The number of partitions of each subscribed topic.
    pub(super) partition_counts: BTreeMap<TopicId, usize>,
}

/// Computes an assignment with the given assignor.
pub(super) fn assign(assignor: Assignor, subscribers: &AssignorInput<'_>) -> Assignment {
    match assignor {
        Assignor::Uniform if subscribers.all_subscribe_to_same_topics() => {
            uniform::assign(subscribers)
        }
        Assignor::Uniform => mixed::assign(subscribers),
        Assignor::Range => range::assign(subscribers),
    }
}

impl AssignorInput<'_> {
    /// Whether all members read the same topics.
    fn all_subscribe_to_same_topics(&self) -> bool {
        let classes = group_by_subscription(self.members.values());
        classes
            .windows(2)
            .all(|pair| pair[0].topics == pair[1].topics)
    }

    /// Returns the partitions that each member may keep from its previous target assignment. Also
    /// returns all other partitions, sorted.
    fn split_retained_partitions(&self) -> (Assignment, Vec<(TopicId, PartitionIndex)>) {
        let counts = self.partition_counts.iter();
        let mut are_free: BTreeMap<TopicId, Vec<bool>> = counts
            .map(|(topic, count)| (*topic, vec![true; *count]))
            .collect();
        let mut kept = Assignment::new();
        for (id, member) in &self.members {
            let mut partitions = Partitions::new();
            for (topic, old) in member.target.into_iter().flatten() {
                let Some(are_free) = are_free
                    .get_mut(topic)
                    .filter(|_| member.topics.contains(topic))
                else {
                    continue;
                };
                // If the stored target assignments wrongly give a partition to two members, the
                // first member keeps the partition.
                let own = old.iter().filter(|index| {
                    are_free
                        .get_mut(index.position())
                        .is_some_and(std::mem::take)
                });
                let own: BTreeSet<_> = own.copied().collect();
                if !own.is_empty() {
                    partitions.insert(*topic, own);
                }
            }
            kept.insert(id.clone(), partitions);
        }
        let mut free = Vec::new();
        for (topic, are_free) in are_free {
            let all = all_partition_indexes(are_free.len()).zip(are_free);
            free.extend(all.filter_map(|(index, is_free)| is_free.then_some((topic, index))));
        }
        (kept, free)
    }
}

/// Members that subscribe to the same topics. `positions` holds their indexes in the input of
/// `group_by_subscription`.
struct MembersWithSameTopics<'a> {
    topics: &'a BTreeSet<TopicId>,
    positions: Vec<usize>,
}

/// Groups together the members that subscribe to the same set of topics. The result is in no
/// particular order. Sets are compared by pointer, so members whose sets are equal but separately
/// allocated are not grouped together.
fn group_by_subscription<'a>(
    members: impl Iterator<Item = &'a Subscriber<'a>>,
) -> Vec<MembersWithSameTopics<'a>> {
    let mut classes = BTreeMap::new();
    for (position, member) in members.enumerate() {
        let class = classes
            .entry(Arc::as_ptr(&member.topics))
            .or_insert_with(|| MembersWithSameTopics {
                topics: &member.topics,
                positions: Vec::new(),
            });
        class.positions.push(position);
    }
    classes.into_values().collect()
}

/// Maps each topic to its subscribers, which are given as ascending indexes into `members`.
fn subscribers_by_topic<'a>(
    members: impl Iterator<Item = &'a Subscriber<'a>>,
) -> BTreeMap<TopicId, Vec<usize>> {
    let mut readers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for class in group_by_subscription(members) {
        for topic in class.topics {
            readers.entry(*topic).or_default().extend(&class.positions);
        }
    }
    for positions in readers.values_mut() {
        positions.sort_unstable();
    }
    readers
}

/// The indexes of a topic's partitions.
fn all_partition_indexes(count: usize) -> impl Iterator<Item = PartitionIndex> {
    (0..count).filter_map(PartitionIndex::from_position)
}

/// The total number of partitions in all topics.
fn count_partitions(partitions: &Partitions) -> usize {
    partitions.values().map(BTreeSet::len).sum()
}

/// Removes and returns the last partition.
fn pop_last_partition(partitions: &mut Partitions) -> Option<(TopicId, PartitionIndex)> {
    let mut last = partitions.last_entry()?;
    let topic = *last.key();
    let index = last.get_mut().pop_last();
    if last.get().is_empty() {
        last.remove();
    }
    index.map(|index| (topic, index))
}

#[cfg(test)]
mod tests;
