//! What each broker carries while a plan is made, and which replica goes where.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::BrokerId;

use super::{Movable, Place, Room};

/// Brokers whose disks differ by less than this, or by less than a fifth of what one has on
/// average, exchange nothing.
const GAP_BYTES_MIN: u64 = 1 << 30;

/// The replicas of one broker.
#[derive(Debug, Default)]
struct Load {
    bytes: u64,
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
}

impl<'a> Loads<'a> {
    pub(super) fn new(places: &'a BTreeMap<BrokerId, Place>, partitions: &'a [Movable]) -> Self {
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
        Self {
            places,
            partitions,
            replicas: replicas.collect(),
            by_broker,
        }
    }

    /// How many brokers can have a replica of a partition.
    pub(super) fn room_for(&self, position: usize) -> usize {
        let can_have = |id: &&BrokerId| {
            self.is_open(**id) || (self.stays(**id) && self.has_replica(position, **id))
        };
        self.places.keys().filter(can_have).count()
    }

    pub(super) fn into_replicas(self) -> Vec<Vec<BrokerId>> {
        self.replicas
    }

    fn is_open(&self, id: BrokerId) -> bool {
        let place = self.places.get(&id);
        place.is_some_and(|place| place.room == Room::Open)
    }

    /// Whether a broker keeps its replicas. One that is gone for good is no place any more.
    fn stays(&self, id: BrokerId) -> bool {
        let place = self.places.get(&id);
        place.is_some_and(|place| place.room != Room::Leaving)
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

    /// Gives a partition as many replicas as it should have, on brokers that stay. A replica that
    /// has to go is replaced in its place, so that the preferred leader stays where it can.
    pub(super) fn settle(&mut self, position: usize, factor: usize) {
        let Some(replicas) = self.replicas.get(position).cloned() else {
            return;
        };
        for leaving in replicas
            .into_iter()
            .filter(|id| !self.stays(*id))
            .collect::<Vec<_>>()
        {
            let count = self.replicas.get(position).map_or(0, Vec::len);
            let next = (count <= factor).then(|| self.best_broker(position, Some(leaving)));
            match next.flatten() {
                Some(next) => self.replace(position, leaving, next),
                None => self.remove(position, leaving),
            }
        }
        while let Some(replicas) = self.replicas.get(position)
            && replicas.len() != factor
        {
            if replicas.len() < factor {
                let Some(next) = self.best_broker(position, None) else {
                    return;
                };
                self.add(position, next);
            } else {
                let Some(last) = self.most_dispensable(position) else {
                    return;
                };
                self.remove(position, last);
            }
        }
    }

    /// The replica that a lower factor drops. The preferred leader stays, whatever it carries,
    /// unless it is out of sync.
    fn most_dispensable(&self, position: usize) -> Option<BrokerId> {
        let replicas = self.replicas.get(position)?;
        let out_of_sync = &self.partitions.get(position)?.out_of_sync;
        replicas.iter().copied().max_by_key(|id| {
            let is_behind = out_of_sync.contains(id);
            let cannot_catch_up = is_behind && !self.is_open(*id);
            let is_follower = replicas.first() != Some(id);
            let neighbours = self.rack_neighbours(position, *id, None);
            let load = (self.count(*id), self.bytes(*id));
            (
                cannot_catch_up,
                is_behind,
                is_follower,
                neighbours,
                load,
                *id,
            )
        })
    }

    /// The broker for another replica: in a rack that has none of the partition, with the fewest
    /// replicas and bytes.
    fn best_broker(&self, position: usize, instead_of: Option<BrokerId>) -> Option<BrokerId> {
        let open = self.places.keys().copied().filter(|id| self.is_open(*id));
        let free = open.filter(|id| !self.has_replica(position, *id));
        free.min_by_key(|id| {
            let neighbours = self.rack_neighbours(position, *id, instead_of);
            (neighbours, self.count(*id), self.bytes(*id), *id)
        })
    }

    /// Moves one replica from a broker that has more to one that has fewer; `false` if nothing gets
    /// more even by that.
    pub(super) fn even_out(&mut self) -> bool {
        let open = self.places.keys().copied().filter(|id| self.is_open(*id));
        let mut by_count: Vec<_> = open.collect();
        by_count.sort_by_key(|id| (self.count(*id), self.bytes(*id), *id));
        for from in by_count.iter().rev() {
            for to in &by_count {
                if self.count(*from) <= self.count(*to) + 1 {
                    break;
                }
                if let Some(position) = self.find_movable(*from, *to) {
                    self.replace(position, *from, *to);
                    return true;
                }
            }
        }
        false
    }

    /// Has the fullest broker exchange a replica for a smaller one; `false` if the disks are even,
    /// or no exchange helps.
    pub(super) fn even_out_bytes(&mut self) -> bool {
        let open = self.places.keys().copied().filter(|id| self.is_open(*id));
        let mut by_bytes: Vec<_> = open.collect();
        by_bytes.sort_by_key(|id| (self.bytes(*id), *id));
        let total: u64 = by_bytes.iter().map(|id| self.bytes(*id)).sum();
        let average = total / (by_bytes.len().max(1) as u64);
        let Some(fullest) = by_bytes.pop() else {
            return false;
        };
        for other in by_bytes {
            let gap = self.bytes(fullest) - self.bytes(other);
            if gap < GAP_BYTES_MIN.max(average / 5) {
                break;
            }
            if let Some((given, taken)) = self.find_exchange(fullest, other, gap) {
                self.replace(given, fullest, other);
                self.replace(taken, other, fullest);
                return true;
            }
        }
        false
    }

    /// Two partitions whose exchange brings brokers with this gap nearest to each other. At most
    /// four bytes are copied for each that the gap shrinks by.
    fn find_exchange(&self, full: BrokerId, other: BrokerId, gap: u64) -> Option<(usize, usize)> {
        let given = self.by_broker.get(&full)?.partitions.iter();
        let given = given.filter(|(_, position)| self.can_move(*position, full, other));
        let pairs = given.filter_map(|(size, given)| {
            // At best the one is larger by half of the gap.
            let taken = self.nearest_in_size(other, full, size.saturating_sub(gap / 2))?;
            let smaller = self.size(taken);
            let copied = size + smaller;
            let closed = 2 * size.checked_sub(smaller)?;
            let left = gap.abs_diff(closed);
            (left < gap && copied <= 4 * (gap - left)).then_some((left, copied, *given, taken))
        });
        pairs.min().map(|(_, _, given, taken)| (given, taken))
    }

    /// A partition whose replica can go from one broker to the other: the one that makes their
    /// bytes most even.
    fn find_movable(&self, from: BrokerId, to: BrokerId) -> Option<usize> {
        let half = self.bytes(from).saturating_sub(self.bytes(to)) / 2;
        self.nearest_in_size(from, to, half)
    }

    /// A partition whose replica can go from one broker to the other, of this size or the next
    /// smaller one, else of the next larger one.
    fn nearest_in_size(&self, from: BrokerId, to: BrokerId, bytes: u64) -> Option<usize> {
        let partitions = &self.by_broker.get(&from)?.partitions;
        let can_move = |(_, position): &&(u64, usize)| self.can_move(*position, from, to);
        let below = partitions
            .range(..=(bytes, usize::MAX))
            .rev()
            .find(can_move);
        let above = || partitions.range((bytes, usize::MAX)..).find(can_move);
        below.or_else(above).map(|(_, position)| *position)
    }

    /// Whether a replica can go from one broker to the other, and its partition is in as many racks
    /// then.
    fn can_move(&self, position: usize, from: BrokerId, to: BrokerId) -> bool {
        !self.has_replica(position, to)
            && self.rack_neighbours(position, to, Some(from))
                <= self.rack_neighbours(position, from, None)
    }

    fn size(&self, position: usize) -> u64 {
        self.partitions.get(position).map_or(0, |one| one.bytes)
    }

    fn add_load(&mut self, position: usize, id: BrokerId) {
        let bytes = self.size(position);
        let load = self.by_broker.entry(id).or_default();
        load.bytes += bytes;
        load.partitions.insert((bytes, position));
    }

    fn remove_load(&mut self, position: usize, id: BrokerId) {
        let bytes = self.size(position);
        let load = self.by_broker.entry(id).or_default();
        load.bytes = load.bytes.saturating_sub(bytes);
        load.partitions.remove(&(bytes, position));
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
        self.remove_load(position, from);
        self.add_load(position, to);
        let replicas = self.replicas.get_mut(position).into_iter().flatten();
        for replica in replicas.filter(|replica| **replica == from) {
            *replica = to;
        }
    }
}
