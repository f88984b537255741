//! What each broker carries while a plan is made, and which replica goes where.

mod bytes;
mod counts;
mod needed;
mod objections;
mod shares;
mod topics;

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::BrokerId;

use super::{Fill, Movable, Place, Room, Terms};
pub(crate) use objections::Motive;
use topics::TopicLoads;

/// More would make the size of a log matter too little in the choice of a replica.
const LEADERS_PASSED_MAX: usize = 3;

/// The replicas of one broker.
#[derive(Debug, Default)]
struct Load {
    bytes: u64,
    /// The part of `bytes` that the plan copies here. A replica that leaves frees nothing, because
    /// it stays until its move has finished.
    copied_bytes: u64,
    /// By size: a pair of log size and position.
    partitions: BTreeSet<(u64, usize)>,
}

/// Who has what, after the moves planned so far.
#[derive(Debug)]
pub(super) struct Loads<'a> {
    places: &'a BTreeMap<BrokerId, Place>,
    partitions: &'a [Movable],
    replicas: Vec<Vec<BrokerId>>,
    by_broker: BTreeMap<BrokerId, Load>,
    /// The same replicas by topic. An even cluster does not need them, so they are counted late.
    topics: OnceCell<TopicLoads>,
    motive: Motive,
    fill: Fill,
    terms_differ: bool,
    /// How many more replicas may move for the sake of racks or an even load.
    pub(super) moves_left: usize,
}

impl<'a> Loads<'a> {
    pub(super) fn new(
        places: &'a BTreeMap<BrokerId, Place>,
        partitions: &'a [Movable],
        motive: Motive,
    ) -> Self {
        let mut by_broker: BTreeMap<BrokerId, Load> = BTreeMap::new();
        for id in places.keys() {
            by_broker.entry(*id).or_default();
        }
        for (position, partition) in partitions.iter().enumerate() {
            for id in &partition.replicas {
                let load = by_broker.entry(*id).or_default();
                load.bytes += partition.bytes;
                load.partitions.insert((partition.bytes, position));
            }
        }
        let replicas = partitions
            .iter()
            .map(|partition| partition.replicas.clone());
        let mut loads = Self {
            places,
            partitions,
            replicas: replicas.collect(),
            by_broker,
            topics: OnceCell::new(),
            motive,
            fill: Fill::Whole,
            terms_differ: Terms::differ(places.values().map(|it| it.terms)),
            moves_left: usize::MAX,
        };
        loads.set_motive(motive);
        loads
    }

    pub(super) fn set_motive(&mut self, motive: Motive) {
        self.motive = motive;
        self.fill = match motive {
            Motive::Needed => Fill::Whole,
            Motive::Healing => Fill::Healing,
            Motive::Balancing => {
                let staying = self.places.values().filter(|it| it.room != Room::Leaving);
                Fill::for_balancing(staying.map(|it| &it.space))
            }
        };
    }

    pub(super) fn into_replicas(self) -> Vec<Vec<BrokerId>> {
        self.replicas
    }

    fn is_open(&self, id: BrokerId) -> bool {
        let place = self.places.get(&id);
        place.is_some_and(|place| place.room == Room::Open)
    }

    pub(super) fn open_brokers(&self) -> Vec<BrokerId> {
        let brokers = self.places.keys().copied();
        brokers.filter(|id| self.is_open(*id)).collect()
    }

    /// The replicas of a broker, as pairs of log size and position, from the smallest on.
    fn held_by(&self, id: BrokerId) -> impl Iterator<Item = (u64, usize)> {
        let load = self.by_broker.get(&id);
        load.into_iter()
            .flat_map(|it| it.partitions.iter().copied())
    }

    fn topics(&self) -> &TopicLoads {
        self.topics
            .get_or_init(|| TopicLoads::new(self.partitions, &self.replicas))
    }

    fn rack(&self, id: BrokerId) -> Option<&str> {
        self.places.get(&id)?.rack.as_deref()
    }

    fn count(&self, id: BrokerId) -> usize {
        self.by_broker
            .get(&id)
            .map_or(0, |load| load.partitions.len())
    }

    fn bytes(&self, id: BrokerId) -> u64 {
        self.by_broker.get(&id).map_or(0, |load| load.bytes)
    }

    /// How many replicas of a partition, but for one of them, share a broker's rack.
    fn rack_neighbours(&self, position: usize, id: BrokerId, except: Option<BrokerId>) -> usize {
        let replicas = self.replicas.get(position).into_iter().flatten();
        let others = replicas.filter(|other| **other != id && Some(**other) != except);
        others
            .filter(|other| self.rack(**other) == self.rack(id))
            .count()
    }

    fn has_replica(&self, position: usize, id: BrokerId) -> bool {
        let replicas = self.replicas.get(position);
        replicas.is_some_and(|replicas| replicas.contains(&id))
    }

    fn replicas_of(&self, position: usize) -> &[BrokerId] {
        self.replicas.get(position).map_or(&[], Vec::as_slice)
    }

    fn is_unusable(&self, position: usize, id: BrokerId) -> bool {
        let partition = self.partitions.get(position);
        partition.is_some_and(|it| it.unusable.contains(&id))
    }

    /// Whether the broker had no replica of the partition before the plan.
    fn needs_copy(&self, position: usize, id: BrokerId) -> bool {
        let partition = self.partitions.get(position);
        partition.is_some_and(|it| !it.replicas.contains(&id))
    }

    fn fits(&self, position: usize, id: BrokerId) -> bool {
        self.fits_within(position, id, self.fill)
    }

    fn fits_within(&self, position: usize, id: BrokerId, fill: Fill) -> bool {
        self.places.contains_key(&id)
            && (!self.needs_copy(position, id) || self.has_space(id, self.size(position), fill))
    }

    /// Whether a broker's disks can take a copy of this size beside those of the plan.
    fn has_space(&self, id: BrokerId, bytes: u64, fill: Fill) -> bool {
        let found = self.places.get(&id).zip(self.by_broker.get(&id));
        found.is_some_and(|(place, load)| place.space.fits(bytes, load.copied_bytes, fill))
    }

    /// The brokers that could take another replica of a partition, apart from their space, racks
    /// and settings.
    fn candidates(&self, position: usize) -> impl Iterator<Item = BrokerId> {
        let brokers = self.places.keys().copied();
        brokers.filter(move |id| self.is_available(position, *id))
    }

    /// The best of the candidates against which there is no objection: without a flaw, in a rack that
    /// has none of the partition, with the fewest replicas and bytes.
    fn best_broker(
        &self,
        position: usize,
        candidates: impl Iterator<Item = BrokerId>,
        instead_of: Option<BrokerId>,
    ) -> Option<BrokerId> {
        let allowed = candidates.filter(|id| self.objection(position, instead_of, *id).is_none());
        allowed.min_by_key(|id| {
            let dislike = self.dislike(position, instead_of, *id);
            let neighbours = self.rack_neighbours(position, *id, instead_of);
            let may_fill_a_disk = !self.fits_within(position, *id, Fill::Balancing(100));
            (
                dislike.is_last_resort,
                neighbours,
                may_fill_a_disk,
                dislike.is_second_choice,
                self.count(*id),
                self.bytes(*id),
                *id,
            )
        })
    }

    /// Compares how many other replicas share the rack of `to`, and that of `from`.
    fn crowding(&self, position: usize, from: BrokerId, to: BrokerId) -> std::cmp::Ordering {
        let before = self.rack_neighbours(position, from, None);
        self.rack_neighbours(position, to, Some(from)).cmp(&before)
    }

    /// Moves one replica out of a partition's most crowded rack; `false` if no other rack is better.
    pub(super) fn relieve_rack(&mut self, position: usize) -> bool {
        let neighbours = |id: &BrokerId| self.rack_neighbours(position, *id, None);
        let replicas = self.replicas_of(position).iter().copied();
        let crowded = replicas.filter(|id| neighbours(id) > 0);
        let from =
            crowded.max_by_key(|id| (neighbours(id), Reverse(self.is_open(*id)), self.count(*id)));
        let Some(from) = from.filter(|_| self.moves_left > 0) else {
            return false;
        };
        let candidates = self.candidates(position);
        let better = candidates.filter(|to| self.crowding(position, from, *to).is_lt());
        let Some(to) = self.best_broker(position, better, Some(from)) else {
            return false;
        };
        self.replace(position, from, to);
        true
    }

    /// A partition of `topic` whose replica can go from one broker to the other. It has this size or
    /// the next smaller one, or else the next larger one.
    fn nearest_in_topic(
        &self,
        topic: usize,
        from: BrokerId,
        to: BrokerId,
        bytes: u64,
    ) -> Option<usize> {
        let mut nearest = self.topics().by_nearness(topic, from, bytes);
        nearest.find(|position| self.can_move(*position, from, to))
    }

    /// Like [`Self::nearest_in_topic`], but passes over a few partitions that `from` leads. Which
    /// leaders have to change shows only once the replicas are in place.
    fn nearest_follower(
        &self,
        topic: usize,
        from: BrokerId,
        to: BrokerId,
        bytes: u64,
    ) -> Option<usize> {
        let nearest = self.topics().by_nearness(topic, from, bytes);
        let mut movable = nearest.filter(|position| self.can_move(*position, from, to));
        let first = movable.next()?;
        let mut few = std::iter::once(first).chain(movable.take(LEADERS_PASSED_MAX));
        few.find(|position| self.replicas_of(*position).first() != Some(&from))
            .or(Some(first))
    }

    fn can_move(&self, position: usize, from: BrokerId, to: BrokerId) -> bool {
        self.objection(position, Some(from), to).is_none()
    }

    fn size(&self, position: usize) -> u64 {
        self.partitions.get(position).map_or(0, |one| one.bytes)
    }

    fn add_load(&mut self, position: usize, id: BrokerId) {
        let bytes = self.size(position);
        let is_copied = self.needs_copy(position, id);
        let load = self.by_broker.entry(id).or_default();
        load.bytes += bytes;
        if is_copied {
            load.copied_bytes += bytes;
        }
        load.partitions.insert((bytes, position));
        if let Some(topics) = self.topics.get_mut() {
            topics.add(id, position, bytes);
        }
    }

    fn remove_load(&mut self, position: usize, id: BrokerId) {
        let bytes = self.size(position);
        let was_copied = self.needs_copy(position, id);
        let load = self.by_broker.entry(id).or_default();
        load.bytes = load.bytes.saturating_sub(bytes);
        if was_copied {
            load.copied_bytes = load.copied_bytes.saturating_sub(bytes);
        }
        load.partitions.remove(&(bytes, position));
        if let Some(topics) = self.topics.get_mut() {
            topics.remove(id, position, bytes);
        }
    }

    fn add(&mut self, position: usize, id: BrokerId) {
        self.add_load(position, id);
        if let Some(replicas) = self.replicas.get_mut(position) {
            replicas.push(id);
        }
    }

    fn remove(&mut self, position: usize, id: BrokerId) {
        self.remove_load(position, id);
        if let Some(replicas) = self.replicas.get_mut(position) {
            replicas.retain(|replica| *replica != id);
        }
    }

    fn replace(&mut self, position: usize, from: BrokerId, to: BrokerId) {
        self.moves_left = self.moves_left.saturating_sub(1);
        self.remove_load(position, from);
        self.add_load(position, to);
        let replicas = self.replicas.get_mut(position).into_iter().flatten();
        for replica in replicas.filter(|replica| **replica == from) {
            *replica = to;
        }
    }
}
