//! The replicas of each topic on each broker, while a plan is made. Topics are numbered from 0 here.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::BrokerId;

use crate::Movable;

/// A replica, as its topic, the size of its log, and its partition's position.
type Replica = (usize, u64, usize);

#[derive(Debug, Default)]
pub(super) struct Topic {
    pub(super) partition_count: u64,
    /// The highest replication factor of its partitions.
    pub(super) factor: usize,
    counts: Vec<(BrokerId, usize)>,
}

impl Topic {
    /// The number of its replicas on a broker.
    pub(super) fn count(&self, id: BrokerId) -> usize {
        let found = self.counts.iter().find(|(known, _)| *known == id);
        found.map_or(0, |(_, count)| *count)
    }

    fn change_count(&mut self, id: BrokerId, change: isize) {
        match self.counts.iter_mut().find(|(known, _)| *known == id) {
            Some((_, count)) => *count = count.saturating_add_signed(change),
            None => self.counts.push((id, change.unsigned_abs())),
        }
    }
}

#[derive(Debug)]
pub(super) struct TopicLoads {
    /// The topic of each partition.
    numbers: Vec<usize>,
    pub(super) all: Vec<Topic>,
    by_broker: BTreeMap<BrokerId, BTreeSet<Replica>>,
}

impl TopicLoads {
    pub(super) fn new(partitions: &[Movable], replicas: &[Vec<BrokerId>]) -> Self {
        let mut known = BTreeMap::new();
        let mut numbers = Vec::new();
        let mut all = Vec::<Topic>::new();
        let mut held: BTreeMap<BrokerId, Vec<Replica>> = BTreeMap::new();
        for (position, (partition, replicas)) in partitions.iter().zip(replicas).enumerate() {
            let number = *known.entry(partition.topic).or_insert(all.len());
            numbers.push(number);
            all.resize_with(known.len(), Topic::default);
            let Some(topic) = all.get_mut(number) else {
                continue;
            };
            topic.partition_count += 1;
            topic.factor = topic.factor.max(partition.factor);
            for id in replicas {
                topic.change_count(*id, 1);
                held.entry(*id)
                    .or_default()
                    .push((number, partition.bytes, position));
            }
        }
        let by_broker = held
            .into_iter()
            .map(|(id, all)| (id, BTreeSet::from_iter(all)));
        Self {
            numbers,
            all,
            by_broker: by_broker.collect(),
        }
    }

    /// The topic of a partition.
    pub(super) fn of(&self, position: usize) -> usize {
        self.numbers.get(position).copied().unwrap_or(usize::MAX)
    }

    pub(super) fn add(&mut self, id: BrokerId, position: usize, bytes: u64) {
        let number = self.of(position);
        self.by_broker
            .entry(id)
            .or_default()
            .insert((number, bytes, position));
        if let Some(topic) = self.all.get_mut(number) {
            topic.change_count(id, 1);
        }
    }

    pub(super) fn remove(&mut self, id: BrokerId, position: usize, bytes: u64) {
        let number = self.of(position);
        self.by_broker
            .entry(id)
            .or_default()
            .remove(&(number, bytes, position));
        if let Some(topic) = self.all.get_mut(number) {
            topic.change_count(id, -1);
        }
    }

    /// The topics on a broker, each with the size of its smallest log there.
    pub(super) fn on(&self, id: BrokerId) -> impl Iterator<Item = (usize, u64)> {
        let mut last = None;
        let replicas = self.by_broker.get(&id).into_iter().flatten();
        let firsts = replicas.filter(move |(topic, ..)| last.replace(*topic) != Some(*topic));
        firsts.map(|(topic, bytes, _)| (*topic, *bytes))
    }

    /// The positions of a topic's replicas on a broker: from this size downwards, and then the
    /// larger ones.
    pub(super) fn by_nearness(
        &self,
        topic: usize,
        id: BrokerId,
        bytes: u64,
    ) -> impl Iterator<Item = usize> {
        let limit = (topic, bytes, usize::MAX);
        let held = self.by_broker.get(&id).into_iter();
        let is_of_topic = move |replica: &&Replica| replica.0 == topic;
        let smaller = held.clone().flat_map(move |all| all.range(..limit).rev());
        let larger = held.flat_map(move |all| all.range(limit..));
        let nearest = smaller
            .take_while(is_of_topic)
            .chain(larger.take_while(is_of_topic));
        nearest.map(|(.., position)| *position)
    }
}
