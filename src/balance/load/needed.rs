//! The changes that a partition needs: other brokers for replicas that leave or are lost, and
//! another number of replicas.

use ottla_metadata::BrokerId;

use super::Loads;
use super::objections::Objection;
use crate::{Hindrance, Movable, Room, TooFewBrokers};

impl Loads<'_> {
    /// Gives a partition as many replicas as it should have, on brokers that stay. After an error,
    /// the partition is unchanged.
    pub(crate) fn settle(&mut self, position: usize, partition: &Movable) -> Result<(), Hindrance> {
        let staying = self.staying_count(position);
        if staying == partition.factor && staying == partition.replicas.len() {
            return Ok(());
        }
        if staying + self.candidates(position).count() < partition.factor {
            return Err(self.too_few_brokers(position, partition.factor));
        }
        let settled = self.reach_factor(position, partition);
        let settled = settled.and_then(|()| self.check_absent_racks(position, partition));
        let settled = settled.and_then(|()| self.check_other_target(position, partition));
        if settled.is_err() {
            while let Some(&id) = self.replicas_of(position).last() {
                self.remove(position, id);
            }
            for id in &partition.replicas {
                self.add(position, *id);
            }
        }
        settled
    }

    /// Replaces a lost replica. If no broker may take it, the one that came closest gives the reason.
    pub(crate) fn substitute(&mut self, position: usize, lost: BrokerId) -> Result<(), Hindrance> {
        if let Some(next) = self.best_broker(position, self.candidates(position), Some(lost)) {
            self.replace(position, lost, next);
            return Ok(());
        }
        let objections = self
            .candidates(position)
            .filter_map(|id| Some((self.objection(position, Some(lost), id)?, id)));
        Err(match objections.max() {
            None | Some((Objection::Unavailable, _)) => {
                self.too_few_brokers(position, self.replicas_of(position).len())
            }
            Some((Objection::FewerRacks, _)) => Hindrance::FewerRacks,
            Some((Objection::Flaw(flaw), id)) => Hindrance::Flawed(id, flaw),
            Some((Objection::NoSpace, _)) => Hindrance::NoSpace,
        })
    }

    /// Whether a broker keeps its replica. One that is gone for good is no place any more.
    fn stays(&self, position: usize, id: BrokerId) -> bool {
        let place = self.places.get(&id);
        place.is_some_and(|place| place.room != Room::Leaving) && !self.is_unusable(position, id)
    }

    fn staying_count(&self, position: usize) -> usize {
        let replicas = self.replicas_of(position).iter();
        replicas.filter(|id| self.stays(position, **id)).count()
    }

    fn too_few_brokers(&self, position: usize, factor: usize) -> Hindrance {
        Hindrance::TooFewBrokers(TooFewBrokers {
            partition: position,
            factor,
            there: self.staying_count(position) + self.candidates(position).count(),
        })
    }

    /// A replica that has to go is replaced in its place, so that the preferred leader stays where
    /// it can. All of them are removed first, so that none still counts for its rack.
    fn reach_factor(&mut self, position: usize, partition: &Movable) -> Result<(), Hindrance> {
        let mut gaps = Vec::new();
        for (index, id) in partition.replicas.iter().enumerate() {
            if !self.stays(position, *id) {
                self.remove(position, *id);
                gaps.push(index);
            }
        }
        let surplus = partition.replicas.len().saturating_sub(partition.factor);
        let mut gaps = gaps.into_iter().skip(surplus).map(|index| index - surplus);
        while self.replicas_of(position).len() < partition.factor {
            let next = self.best_broker(position, self.candidates(position), None);
            self.add(position, next.ok_or(Hindrance::NoSpace)?);
            if let Some(gap) = gaps.next()
                && let Some(replicas) = self.replicas.get_mut(position)
                && let Some(from_gap) = replicas.get_mut(gap..)
            {
                from_gap.rotate_right(1);
            }
        }
        while self.replicas_of(position).len() > partition.factor
            && let Some(last) = self.most_dispensable(position, partition)
        {
            self.remove(position, last);
        }
        Ok(())
    }

    /// The replica that a lower factor drops. The preferred leader stays, whatever it carries,
    /// unless it is out of sync.
    fn most_dispensable(&self, position: usize, partition: &Movable) -> Option<BrokerId> {
        let replicas = self.replicas_of(position);
        replicas.iter().copied().max_by_key(|id| {
            let is_behind = partition.out_of_sync.contains(id);
            let cannot_catch_up = is_behind && !self.is_open(*id);
            let is_follower = replicas.first() != Some(id);
            let neighbours = self.rack_neighbours(position, *id, None);
            let load = (self.count(*id), self.bytes(*id));
            (
                cannot_catch_up,
                !self.keeps_most(position, *id),
                neighbours,
                is_behind,
                is_follower,
                load,
                *id,
            )
        })
    }

    /// Fails if a move that is under way would lose records with another broker for a target that is
    /// stuck. The move may still finish with that target.
    fn check_other_target(&self, position: usize, partition: &Movable) -> Result<(), Hindrance> {
        let mut replicas = partition.replicas.iter();
        if partition.origin.is_none() || !replicas.any(|id| self.is_unusable(position, *id)) {
            return Ok(());
        }
        let loss = self.loss(position, self.replicas_of(position));
        loss.map_or(Ok(()), |(flaw, id)| Err(Hindrance::Flawed(id, flaw)))
    }

    /// Fails if the partition's new replicas would be spread better once a broker has returned:
    /// by keeping that broker's replica, or by giving it one of the new copies.
    fn check_absent_racks(&self, position: usize, partition: &Movable) -> Result<(), Hindrance> {
        let is_better = |away: &BrokerId| {
            let was_dropped = partition.replicas.contains(away);
            self.replicas_of(position).iter().any(|chosen| {
                (was_dropped || self.needs_copy(position, *chosen))
                    && self.crowding(position, *chosen, *away).is_lt()
            })
        };
        let away = self.places.iter().filter(|(id, place)| {
            place.room == Room::Away && place.rack.is_some() && !self.has_replica(position, **id)
        });
        let awaited: Vec<_> = away.map(|(id, _)| *id).filter(is_better).collect();
        if awaited.is_empty() {
            Ok(())
        } else {
            Err(Hindrance::RackDown(awaited))
        }
    }
}
