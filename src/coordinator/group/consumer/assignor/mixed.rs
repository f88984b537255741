//! The uniform assignor for members that subscribe to different topics. A member's *load* is its
//! number of partitions.
//!
//! - A partition's owner has at most one partition more than any other subscriber of the topic,
//!   unless balancing hit its round limit.
//! - A partition moves only to balance the loads, or because its owner no longer subscribes to the
//!   topic.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use ottla_metadata::{PartitionIndex, TopicId};

use super::{Assignment, AssignorInput, count_partitions, subscribers_by_topic};
use crate::group::names::MemberId;
use crate::group::request::Partitions;

/// The maximum number of balancing rounds over all topics. Several rounds can be needed, because
/// balancing one topic can unbalance another. Balancing always converges, so this limit only bounds
/// the running time.
const BALANCING_ROUNDS_MAX: usize = 16;

/// Assigns the unassigned partitions, and then moves partitions between each topic's subscribers to
/// even out their partition counts.
pub(super) fn assign(subscribers: &AssignorInput<'_>) -> Assignment {
    let (kept, free) = subscribers.split_retained_partitions();
    let mut builder = AssignmentBuilder::new(subscribers, kept);
    let mut free_of: BTreeMap<TopicId, Vec<PartitionIndex>> = BTreeMap::new();
    for (topic, index) in free {
        free_of.entry(topic).or_default().push(index);
    }
    let order = topics_in_assignment_order(subscribers, &builder.subscribers);
    for topic in &order {
        builder.assign_to_least_loaded(*topic, free_of.remove(topic).unwrap_or_default());
    }
    for _ in 0..BALANCING_ROUNDS_MAX {
        let moved: usize = order
            .iter()
            .map(|topic| builder.balance_topic(*topic))
            .sum();
        if moved == 0 {
            break;
        }
    }
    builder.into_assignment()
}

/// Returns the topics in assignment order: most partitions per subscriber first, because such
/// topics are the hardest to balance.
fn topics_in_assignment_order(
    subscribers: &AssignorInput<'_>,
    members_of: &BTreeMap<TopicId, Vec<usize>>,
) -> Vec<TopicId> {
    let count = |topic: &TopicId| subscribers.partition_counts.get(topic).copied();
    let count = |topic: &TopicId| count(topic).unwrap_or(0) as u128;
    let readers = |topic: &TopicId| members_of.get(topic).map_or(0, Vec::len) as u128;
    let mut order: Vec<TopicId> = members_of.keys().copied().collect();
    order.sort_by(|a, b| {
        let by_ratio = (count(b) * readers(a)).cmp(&(count(a) * readers(b)));
        by_ratio.then_with(|| readers(a).cmp(&readers(b)))
    });
    order
}

/// The assignment under construction. A member is identified by its position in the vectors.
#[derive(Debug)]
struct AssignmentBuilder {
    ids: Vec<MemberId>,
    held: Vec<Partitions>,
    counts: Vec<usize>,
    subscribers: BTreeMap<TopicId, Vec<usize>>,
}

impl AssignmentBuilder {
    fn new(subscribers: &AssignorInput<'_>, kept: Assignment) -> Self {
        // `kept` and `subscribers.members` have the same keys, so a member has the same position in
        // both.
        let (ids, held): (Vec<_>, Vec<_>) = kept.into_iter().unzip();
        let counts = held.iter().map(count_partitions).collect();
        Self {
            ids,
            held,
            counts,
            subscribers: subscribers_by_topic(subscribers.members.values()),
        }
    }

    /// For each subscriber of the topic: the total number of partitions that it holds, and its
    /// index in `ids`.
    fn subscriber_loads(&self, topic: TopicId) -> impl Iterator<Item = (usize, usize)> {
        let positions = self.subscribers.get(&topic).map_or(&[][..], Vec::as_slice);
        positions.iter().map(|at| (self.counts[*at], *at))
    }

    /// The topic's subscribers, the least loaded first.
    fn subscribers_by_load(&self, topic: TopicId) -> BinaryHeap<Reverse<(usize, usize)>> {
        self.subscriber_loads(topic).map(Reverse).collect()
    }

    /// Gives each partition to the least loaded subscriber.
    fn assign_to_least_loaded(&mut self, topic: TopicId, partitions: Vec<PartitionIndex>) {
        if partitions.is_empty() {
            return;
        }
        let mut takers = self.subscribers_by_load(topic);
        for index in partitions {
            let Some(Reverse((count, at))) = takers.pop() else {
                return;
            };
            self.add_partition(at, topic, index);
            takers.push(Reverse((count + 1, at)));
        }
    }

    /// Moves the topic's partitions from the most loaded to the least loaded subscribers, and
    /// returns how many have moved.
    ///
    /// The highest load only falls and the lowest only rises, so no member both loses and gains
    /// partitions in one call.
    fn balance_topic(&mut self, topic: TopicId) -> usize {
        let Some((lowest, _)) = self.subscriber_loads(topic).min() else {
            return 0;
        };
        let can_give = |(load, at): &(usize, usize)| {
            *load >= lowest + 2 && self.held[*at].contains_key(&topic)
        };
        let mut givers: BinaryHeap<_> = self.subscriber_loads(topic).filter(can_give).collect();
        if givers.is_empty() {
            return 0;
        }
        let mut takers = self.subscribers_by_load(topic);
        let mut moved = 0;
        while let Some((most, giver)) = givers.pop()
            && let Some(Reverse((least, taker))) = takers.pop()
            && most >= least + 2
            && let Some(index) = self.remove_last_partition(giver, topic)
        {
            self.add_partition(taker, topic, index);
            moved += 1;
            if self.held[giver].contains_key(&topic) {
                givers.push((most - 1, giver));
            }
            takers.push(Reverse((least + 1, taker)));
        }
        moved
    }

    fn add_partition(&mut self, at: usize, topic: TopicId, index: PartitionIndex) {
        self.held[at].entry(topic).or_default().insert(index);
        self.counts[at] += 1;
    }

    fn remove_last_partition(&mut self, at: usize, topic: TopicId) -> Option<PartitionIndex> {
        let indexes = self.held[at].get_mut(&topic)?;
        let index = indexes.pop_last()?;
        if indexes.is_empty() {
            self.held[at].remove(&topic);
        }
        self.counts[at] -= 1;
        Some(index)
    }

    fn into_assignment(self) -> Assignment {
        self.ids.into_iter().zip(self.held).collect()
    }
}
