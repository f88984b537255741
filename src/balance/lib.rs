//! Where replicas should be: pure, for whoever plans moves of partitions.
//!
//! - What has to change comes first: replicas leave the brokers that are given up, and each
//!   partition gets as many as it should have.
//! - Next, partitions that crowd a rack are spread over the other racks.
//! - Then replicas go from brokers that have more to those that have fewer, as long as that makes
//!   them more even. Each move takes the topic that is most uneven between its two brokers. A
//!   cluster that is even is left alone.
//! - Brokers exchange replicas if that makes their disks much more even, unless one would get far
//!   more than its share of a topic.
//! - Last, preferred leaders are spread by the order of the replicas, which copies nothing: those
//!   of each topic, and then all.
//! - Only the first step can put a partition into fewer racks or onto a broker with a
//!   [flaw](flaws), and no step puts a copy where it does not fit.
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod flaws;
mod leaders;
mod load;
mod purpose;
mod space;
pub mod survival;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::BrokerId;

pub use flaws::{Flaw, Needs, Terms};
use load::{Loads, Motive};
pub use purpose::Standing;
use space::Fill;
pub use space::Space;

/// A broker as a place for replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// Where it stands.
    pub rack: Option<String>,
    /// What it may have.
    pub room: Room,
    /// What its disks can take.
    pub space: Space,
    /// What its settings do to a topic.
    pub terms: Terms,
}

/// What a broker may have of the replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Room {
    /// It keeps what it has, and takes more.
    #[default]
    Open,
    /// It keeps what it has, and takes no more: it is cordoned or long gone, for example.
    Closed,
    /// It keeps what it has, and takes only replicas that must move. Healing would not replace them
    /// during its maintenance.
    Drained,
    /// It has to give all of them up.
    Leaving,
    /// Like `Closed`, but it is down and expected back, so a partition that needs its rack waits.
    Away,
}

/// A partition that may move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Movable {
    /// Tells the partitions of one topic from those of others.
    pub topic: usize,
    /// Its replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The replicas that it had before the move that is under way, if any.
    pub origin: Option<Vec<BrokerId>>,
    /// The size of its log.
    pub bytes: u64,
    /// How many replicas it should have.
    pub factor: usize,
    /// The replicas that are down or behind. A lower factor drops them first.
    pub out_of_sync: Vec<BrokerId>,
    /// The brokers that cannot hold this partition. Those among its replicas are replaced.
    pub unusable: Vec<BrokerId>,
    /// What its topic needs of a broker.
    pub needs: Arc<Needs>,
}

/// Other replicas for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// Its position among the partitions that were given.
    pub partition: usize,
    /// The replicas that it should have.
    pub replicas: Vec<BrokerId>,
    /// What has to be copied.
    pub bytes: u64,
}

/// Why there is no plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{factor} replicas need as many brokers, but only {there} can hold a replica")]
pub struct TooFewBrokers {
    /// The partition's position.
    pub partition: usize,
    /// Replicas that it should have.
    pub factor: usize,
    /// Brokers that have one and keep it, or can take one.
    pub there: usize,
}

/// How far a plan goes beyond what has to change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// Partitions that are where they may be stay there.
    Needed,
    /// Partitions are spread over racks, and replicas and leaders evenly over brokers.
    Even,
    /// Like `Even`, but no replica moves only for the sake of racks.
    EvenLoad,
}

/// Why a partition cannot get the replicas that it should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hindrance {
    /// Too few brokers take replicas.
    TooFewBrokers(TooFewBrokers),
    /// It would crowd a rack only because these brokers are away.
    RackDown(Vec<BrokerId>),
    /// The brokers that could take a replica lack the space.
    NoSpace,
    /// Every broker that could take a replica would crowd a rack.
    FewerRacks,
    /// The brokers that could take a replica have flaws, such as this one.
    Flawed(BrokerId, Flaw),
}

/// The moves that are possible, in the order of the partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Draft {
    /// The moves.
    pub moves: Vec<Move>,
    /// The partitions that keep a replica which should go, or lack one, by position.
    pub held: BTreeMap<usize, Hindrance>,
}

impl Draft {
    /// Holds back the moves that could delete records or make them unreadable. The arguments are
    /// those of [`draft`].
    pub fn hold_back_losses(&mut self, places: &BTreeMap<BrokerId, Place>, partitions: &[Movable]) {
        if !Terms::differ(places.values().map(|it| it.terms)) {
            return;
        }
        self.moves.retain(|one| {
            let loss = partitions.get(one.partition).and_then(|partition| {
                let needs = &partition.needs;
                let inspection = flaws::Inspection { places, needs };
                let old = partition.origin.as_ref().unwrap_or(&partition.replicas);
                let shortening = inspection.shortening(old, &one.replicas);
                shortening.or_else(|| inspection.loss(old, &one.replicas))
            });
            let hindrance = loss.map(|(flaw, id)| (one.partition, Hindrance::Flawed(id, flaw)));
            self.held.extend(hindrance);
            loss.is_none()
        });
    }
}

/// The moves of [`draft`], if there are enough brokers for every partition.
///
/// # Errors
/// A partition should have more replicas than there are brokers for.
pub fn plan(
    places: &BTreeMap<BrokerId, Place>,
    partitions: &[Movable],
    extent: Extent,
) -> Result<Vec<Move>, TooFewBrokers> {
    let Draft { moves, held } = draft(places, partitions, extent, usize::MAX);
    for hindrance in held.into_values() {
        if let Hindrance::TooFewBrokers(error) = hindrance {
            return Err(error);
        }
    }
    Ok(moves)
}

/// Brings partitions where they should be. One that cannot get there holds up no other.
///
/// The draft copies at most `count_max` partitions beyond those that have to move. Each step
/// improves the layout by itself, so a series of limited drafts comes to an end. That is not true
/// of an arbitrary part of a whole draft.
pub fn draft(
    places: &BTreeMap<BrokerId, Place>,
    partitions: &[Movable],
    extent: Extent,
    count_max: usize,
) -> Draft {
    let mut loads = Loads::new(places, partitions, Motive::Needed);
    loads.moves_left = count_max;
    let mut held = BTreeMap::new();
    for (position, partition) in partitions.iter().enumerate() {
        if let Err(hindrance) = loads.settle(position, partition) {
            held.insert(position, hindrance);
        }
    }
    if extent != Extent::Needed {
        let mut staying = places.values().filter(|it| it.room != Room::Leaving);
        loads.set_motive(Motive::Balancing);
        // While racks are being added, a broker without one may be in any of them.
        if extent == Extent::Even && staying.all(|it| it.rack.is_some()) {
            for position in 0..partitions.len() {
                while loads.relieve_rack(position) {}
            }
        }
        while loads.even_out_counts() || loads.even_out_bytes() {}
    }
    // Leaders that were spread over a part of the new replicas would change again with the next part.
    let is_last = loads.moves_left > 0;
    let mut wanted = loads.into_replicas();
    if extent != Extent::Needed && is_last {
        let topics: Vec<_> = partitions.iter().map(|one| one.topic).collect();
        leaders::spread(places, &topics, &mut wanted);
    }
    let moves = moves_to(partitions, wanted);
    Draft { moves, held }
}

/// The flaws that keep balancing from filling brokers that have fewer replicas than others.
pub fn flaws_against_balancing(
    places: &BTreeMap<BrokerId, Place>,
    partitions: &[Movable],
) -> Vec<(BrokerId, Flaw)> {
    let loads = Loads::new(places, partitions, Motive::Balancing);
    let brokers = loads.open_brokers().into_iter();
    let flaws = brokers.flat_map(|id| loads.flaws_against_filling(id).map(move |it| (id, it)));
    flaws.collect()
}

/// The repairs that run, and the partitions that cannot wait for them.
#[derive(Clone, Debug, Default)]
pub struct Repairs {
    /// How many repairs may usually run at a time.
    pub count_max: usize,
    /// The size of each partition that is being repaired.
    pub running: Vec<u64>,
    /// The positions of the partitions that refuse writes until they are repaired.
    pub urgent: BTreeSet<usize>,
}

impl Repairs {
    /// With the urgent ones, this many times `count_max` repairs may run.
    const URGENT_FACTOR: usize = 4;

    /// An urgent repair waits only for those that end at about the same time as it would.
    fn admits(&self, position: usize, bytes: u64) -> bool {
        let running = self.running.len();
        let similar = self
            .running
            .iter()
            .filter(|it| **it <= bytes.saturating_mul(2));
        running < self.count_max
            || (self.urgent.contains(&position)
                && running < self.count_max.saturating_mul(Self::URGENT_FACTOR)
                && similar.count() < self.count_max)
    }
}

/// Replaces the unusable replicas of as many partitions as `repairs` admits. The urgent partitions
/// come first, from the smallest on, and then those with the fewest in-sync replicas. It changes no
/// other replica, and crowds no rack.
pub fn heal(
    places: &BTreeMap<BrokerId, Place>,
    partitions: &[Movable],
    mut repairs: Repairs,
) -> Draft {
    let mut loads = Loads::new(places, partitions, Motive::Healing);
    let mut by_need: Vec<_> = partitions.iter().enumerate().collect();
    by_need.retain(|(_, it)| !it.unusable.is_empty());
    by_need.sort_by_key(|(position, it)| {
        let urgent_size = repairs.urgent.contains(position).then_some(it.bytes);
        let in_sync = it.replicas.len().saturating_sub(it.out_of_sync.len());
        (urgent_size.is_none(), urgent_size, in_sync)
    });
    let mut held = BTreeMap::new();
    for (position, partition) in by_need {
        if !repairs.admits(position, partition.bytes) {
            continue;
        }
        let mut is_moving = false;
        let replicas = partition.replicas.iter();
        for lost in replicas.filter(|id| partition.unusable.contains(id)) {
            if let Err(hindrance) = loads.substitute(position, *lost) {
                held.insert(position, hindrance);
            } else {
                is_moving = true;
            }
        }
        repairs.running.extend(is_moving.then_some(partition.bytes));
    }
    let moves = moves_to(partitions, loads.into_replicas());
    Draft { moves, held }
}

fn moves_to(partitions: &[Movable], wanted: Vec<Vec<BrokerId>>) -> Vec<Move> {
    let moves = partitions.iter().zip(wanted).enumerate();
    let moves = moves.filter(|(_, (partition, replicas))| partition.replicas != *replicas);
    let moves = moves.map(|(position, (partition, replicas))| {
        let is_new = |id: &&BrokerId| !partition.replicas.contains(id);
        let copies = replicas.iter().filter(is_new).count();
        Move {
            partition: position,
            bytes: partition.bytes * copies as u64,
            replicas,
        }
    });
    moves.collect()
}
