//! Decides what speaks against giving a replica to a broker, for each move that the planner drafts.
//!
//! | The broker | Balancing | Healing | A needed move |
//! |---|---|---|---|
//! | is closed, has a replica already, or lacks the space | never | never | never |
//! | is drained | never | never | prefers another |
//! | would crowd a rack, or has no rack | never | never | prefers another rack |
//! | has no store for a tiered topic, or has not declared its settings | never | never | last |
//! | keeps less than the broker that gives the replica up | never | prefers another | prefers another |
//! | keeps less than the old replicas, together with those that stay | never | never | last |
//! | refuses batches that the present replicas accept | never | prefers another | prefers another |
//!
//! A draft may have a needed move that [loses records](Flaw::loses_records), so that a command can
//! show it with its flaw. The controller starts no such move by itself.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::BrokerId;

use super::Loads;
use crate::flaws::{Flaw, Inspection};
use crate::{Place, Room};

/// Why replicas move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Motive {
    /// A decommission, or a plan's brokers or replication factor.
    Needed,
    Healing,
    Balancing,
}

/// Why a broker does not get a replica. A later kind means that the earlier ones do not apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Objection {
    Unavailable,
    FewerRacks,
    Flaw(Flaw),
    NoSpace,
}

/// How much a broker that may get a replica is disliked, apart from its rack.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Dislike {
    /// Even a crowded rack is better.
    pub(super) is_last_resort: bool,
    pub(super) is_second_choice: bool,
}

impl Loads<'_> {
    /// What forbids giving a replica to `to`, in place of `from` or as a further one.
    pub(super) fn objection(
        &self,
        position: usize,
        from: Option<BrokerId>,
        to: BrokerId,
    ) -> Option<Objection> {
        if !self.is_available(position, to) {
            return Some(Objection::Unavailable);
        }
        if let Some(from) = from.filter(|_| self.motive != Motive::Needed) {
            if self.loses_rack(from, to) || self.crowding(position, from, to).is_gt() {
                return Some(Objection::FewerRacks);
            }
            if let Some(flaw) = self.forbidding_flaws(position, from, to).into_iter().max() {
                return Some(Objection::Flaw(flaw));
            }
        }
        (!self.fits(position, to)).then_some(Objection::NoSpace)
    }

    pub(super) fn is_available(&self, position: usize, id: BrokerId) -> bool {
        let takes_replicas = |place: &Place| {
            place.room == Room::Open
                || (place.room == Room::Drained && self.motive == Motive::Needed)
        };
        // Most candidates of a large plan fail the first test, which is also the cheapest.
        !self.has_replica(position, id)
            && self.places.get(&id).is_some_and(takes_replicas)
            && !self.is_unusable(position, id)
    }

    /// A broker without a rack may be in any rack, so it cannot stand in for one that has a rack.
    fn loses_rack(&self, from: BrokerId, to: BrokerId) -> bool {
        self.rack(to).is_none() && self.rack(from).is_some()
    }

    fn forbidding_flaws(&self, position: usize, from: BrokerId, to: BrokerId) -> Vec<Flaw> {
        let Some((inspection, present)) = self.inspection(position) else {
            return Vec::new();
        };
        let own = inspection.own_flaws(to, present);
        if self.motive == Motive::Balancing {
            return own.chain(inspection.shortfalls(&[from], &[to])).collect();
        }
        let after = self.replicas_after(position, Some(from), to);
        own.filter(|it| !matches!(it, Flaw::RefusesBatches { .. }))
            .chain(inspection.shortfalls(present, &after))
            .collect()
    }

    pub(super) fn dislike(&self, position: usize, from: Option<BrokerId>, to: BrokerId) -> Dislike {
        let mut dislike = Dislike {
            is_last_resort: false,
            is_second_choice: !self.is_open(to),
        };
        if let Some((inspection, present)) = self.inspection(position) {
            let after = self.replicas_after(position, from, to);
            let own = inspection.own_flaws(to, present);
            for flaw in own.chain(inspection.shortfalls(present, &after)) {
                dislike.is_last_resort |= !matches!(flaw, Flaw::RefusesBatches { .. });
                dislike.is_second_choice = true;
            }
            dislike.is_second_choice |= inspection.shortfalls(present, &[to]).next().is_some();
        }
        dislike
    }

    /// The worst flaw through which the partition would lose records on the brokers `new`.
    pub(super) fn loss(&self, position: usize, new: &[BrokerId]) -> Option<(Flaw, BrokerId)> {
        let (inspection, present) = self.inspection(position)?;
        inspection.loss(present, new)
    }

    /// Whether the partition would keep less without its replica on this broker.
    pub(super) fn keeps_most(&self, position: usize, id: BrokerId) -> bool {
        self.inspection(position)
            .is_some_and(|(inspection, present)| {
                let mut others = self.replicas_of(position).to_vec();
                others.retain(|other| *other != id);
                inspection.shortfalls(present, &others).next().is_some()
            })
    }

    fn replicas_after(
        &self,
        position: usize,
        from: Option<BrokerId>,
        to: BrokerId,
    ) -> Vec<BrokerId> {
        let replicas = self.replicas_of(position).iter().copied();
        replicas
            .filter(|id| Some(*id) != from)
            .chain([to])
            .collect()
    }

    /// The means to find flaws, and the replicas before any move. `None` if the brokers are alike.
    fn inspection(&self, position: usize) -> Option<(Inspection<'_>, &[BrokerId])> {
        let partition = self
            .partitions
            .get(position)
            .filter(|_| self.terms_differ)?;
        let inspection = Inspection {
            places: self.places,
            needs: &partition.needs,
        };
        Some((
            inspection,
            partition.origin.as_ref().unwrap_or(&partition.replicas),
        ))
    }

    /// The flaws that keep replicas of fuller brokers from `to`, one for each setting.
    pub(crate) fn flaws_against_filling(&self, to: BrokerId) -> impl Iterator<Item = Flaw> {
        let mut by_setting = BTreeMap::new();
        let fuller = self.open_brokers().into_iter();
        for from in fuller.filter(|from| self.count(*from) > self.count(to) + 1) {
            let mut seen_topics = BTreeSet::new();
            let mut flaws = BTreeSet::new();
            for (_, position) in self.held_by(from) {
                let topic = self.partitions.get(position).map(|it| it.topic);
                if self.is_available(position, to)
                    && self.crowding(position, from, to).is_le()
                    && seen_topics.insert(topic)
                {
                    flaws.extend(self.loses_rack(from, to).then_some(Flaw::NoRack));
                    flaws.extend(self.forbidding_flaws(position, from, to));
                }
            }
            by_setting.extend(flaws.into_iter().map(|it| (it.setting(), it)));
        }
        by_setting.into_values()
    }
}
