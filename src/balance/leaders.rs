//! Spreads preferred leaders over the replicas that there are.
//!
//! - A leadership can only go to another replica of its partition, so it may take several that move
//!   on by one broker each until a broker with fewer is reached. The shortest such chain is found
//!   first; when there is none, no order is more even.
//! - Each topic comes first, because one may have nearly all of the traffic. Then brokers that lead
//!   more than others over all topics hand over what makes no topic less even.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_metadata::BrokerId;

use super::Place;

/// Puts replicas in an order in which each broker that stays is the first of about as many
/// partitions. `topics` has the topic of each.
pub(super) fn spread(
    places: &BTreeMap<BrokerId, Place>,
    topics: &[usize],
    partitions: &mut [Vec<BrokerId>],
) {
    let mut by_topic: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (position, topic) in topics.iter().enumerate() {
        by_topic.entry(*topic).or_default().push(position);
    }
    for positions in by_topic.values().filter(|it| it.len() > 1) {
        Leaderships::new(places, None, positions, partitions).even_out(partitions);
    }
    if by_topic.len() > 1 {
        let all: Vec<_> = (0..partitions.len()).collect();
        Leaderships::new(places, Some(topics), &all, partitions).even_out(partitions);
    }
}

/// Who is the first of which partitions, and who could be.
struct Leaderships<'a> {
    /// The topic of each partition, if none may get less even.
    topics: Option<&'a [usize]>,
    counts: BTreeMap<BrokerId, usize>,
    /// The same by topic.
    counts_by_topic: BTreeMap<(usize, BrokerId), usize>,
    /// The partitions that one broker could hand over to another one.
    transfers: BTreeMap<(BrokerId, BrokerId), BTreeSet<usize>>,
}

impl<'a> Leaderships<'a> {
    fn new(
        places: &BTreeMap<BrokerId, Place>,
        topics: Option<&'a [usize]>,
        positions: &[usize],
        partitions: &[Vec<BrokerId>],
    ) -> Self {
        let mut leaderships = Self {
            topics,
            counts: places.keys().map(|id| (*id, 0)).collect(),
            counts_by_topic: BTreeMap::new(),
            transfers: BTreeMap::new(),
        };
        for position in positions {
            if let Some(replicas) = partitions.get(*position) {
                leaderships.add_leadership(*position, replicas);
            }
        }
        leaderships
    }

    fn even_out(&mut self, partitions: &mut [Vec<BrokerId>]) {
        while let Some(chain) = self.find_chain() {
            // Chosen before the first one goes: what holds for each step holds for all together.
            let steps = chain.iter().zip(chain.iter().skip(1));
            let steps = steps.filter_map(|(from, to)| {
                Some((self.transferable_partition(*from, *to)?, *from, *to))
            });
            for (position, from, to) in steps.collect::<Vec<_>>() {
                let Some(replicas) = partitions.get_mut(position) else {
                    continue;
                };
                self.remove_leadership(position, from);
                // The others stay in their order: the next leader is the same as before.
                replicas.retain(|id| *id != to);
                replicas.insert(0, to);
                self.add_leadership(position, replicas);
            }
        }
    }

    fn topic(&self, position: usize) -> usize {
        let topic = self.topics.and_then(|topics| topics.get(position));
        topic.copied().unwrap_or_default()
    }

    fn add_leadership(&mut self, position: usize, replicas: &[BrokerId]) {
        let Some((leader, others)) = replicas.split_first() else {
            return;
        };
        *self.counts.entry(*leader).or_default() += 1;
        let of_topic = (self.topic(position), *leader);
        *self.counts_by_topic.entry(of_topic).or_default() += 1;
        for other in others {
            let transfer = self.transfers.entry((*leader, *other)).or_default();
            transfer.insert(position);
        }
    }

    fn remove_leadership(&mut self, position: usize, leader: BrokerId) {
        let own = self.transfers.range_mut((leader, BrokerId::ZERO)..);
        for (_, transfer) in own.take_while(|((first, _), _)| *first == leader) {
            transfer.remove(&position);
        }
        let of_topic = (self.topic(position), leader);
        let counts = [
            self.counts.entry(leader).or_default(),
            self.counts_by_topic.entry(of_topic).or_default(),
        ];
        for count in counts {
            *count = count.saturating_sub(1);
        }
    }

    /// A partition that one broker can hand over to the other.
    fn transferable_partition(&self, from: BrokerId, to: BrokerId) -> Option<usize> {
        let mut transfer = self.transfers.get(&(from, to))?.iter().copied();
        let led = |topic, id| self.counts_by_topic.get(&(topic, id)).copied().unwrap_or(0);
        transfer.find(|position| {
            let topic = self.topic(*position);
            self.topics.is_none() || led(topic, from) > led(topic, to)
        })
    }

    /// From a broker with many to one with at least two fewer: who hands over to whom.
    fn find_chain(&self) -> Option<Vec<BrokerId>> {
        let mut by_count: Vec<_> = self
            .counts
            .iter()
            .map(|(id, count)| (*count, *id))
            .collect();
        by_count.sort_unstable();
        let fewest = by_count.first()?.0;
        let many = by_count.iter().rev();
        many.take_while(|(count, _)| *count > fewest + 1)
            .find_map(|(count, from)| self.find_chain_from(*from, *count))
    }

    fn find_chain_from(&self, from: BrokerId, count: usize) -> Option<Vec<BrokerId>> {
        let mut before = BTreeMap::from([(from, from)]);
        let mut next = VecDeque::from([from]);
        while let Some(at) = next.pop_front() {
            if self.counts.get(&at).is_some_and(|fewer| fewer + 1 < count) {
                let mut chain = vec![at];
                let mut step = at;
                while let Some(earlier) = before.get(&step).copied().filter(|id| *id != step) {
                    chain.push(earlier);
                    step = earlier;
                }
                chain.reverse();
                return Some(chain);
            }
            let transfers = self.transfers.range((at, BrokerId::ZERO)..);
            let transfers = transfers.take_while(|((leader, _), _)| *leader == at);
            for (_, to) in transfers.map(|(transfer, _)| *transfer) {
                if !before.contains_key(&to) && self.transferable_partition(at, to).is_some() {
                    before.insert(to, at);
                    next.push_back(to);
                }
            }
        }
        None
    }
}
