//! Where replicas should be: pure, for whoever plans moves of partitions.
//!
//! - What has to change comes first: replicas leave the brokers that are given up, and each
//!   partition gets as many as it should have.
//! - Then replicas go from brokers that have more to those that have fewer, as long as that makes
//!   them more even. A cluster that is even is left alone.
//! - Brokers with as many replicas exchange some if that makes their disks much more even.
//! - Last, preferred leaders are spread by the order of the replicas, which copies nothing: those
//!   of each topic, and then all.
//! - No step puts replicas of one partition into fewer racks than they were in.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod leaders;
mod load;
mod purpose;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::BrokerId;

use load::Loads;
pub use purpose::Standing;

/// A broker as a place for replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// Where it stands.
    pub rack: Option<String>,
    /// What it may have.
    pub room: Room,
}

/// What a broker may have of the replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Room {
    /// It keeps what it has, and takes more.
    #[default]
    Open,
    /// It keeps what it has, and takes no more: it is not there now, for example.
    Closed,
    /// It has to give all of them up.
    Leaving,
}

/// A partition that may move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Movable {
    /// Tells the partitions of one topic from those of others.
    pub topic: usize,
    /// Its replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The size of its log.
    pub bytes: u64,
    /// How many replicas it should have.
    pub factor: usize,
    /// The replicas that are down or behind. A lower factor drops them first.
    pub out_of_sync: Vec<BrokerId>,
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
    /// Replicas and leaders are spread evenly.
    Even,
}

/// The moves that bring partitions where they should be, in the order of the partitions.
///
/// # Errors
/// A partition should have more replicas than there are brokers for.
pub fn plan(
    places: &BTreeMap<BrokerId, Place>,
    partitions: &[Movable],
    extent: Extent,
) -> Result<Vec<Move>, TooFewBrokers> {
    let mut loads = Loads::new(places, partitions);
    for (position, partition) in partitions.iter().enumerate() {
        let factor = partition.factor;
        let there = loads.room_for(position);
        if factor > there {
            return Err(TooFewBrokers {
                partition: position,
                factor,
                there,
            });
        }
        loads.settle(position, factor);
    }
    if extent == Extent::Even {
        while loads.even_out() || loads.even_out_bytes() {}
    }
    let mut wanted = loads.into_replicas();
    if extent == Extent::Even {
        let topics: Vec<_> = partitions.iter().map(|one| one.topic).collect();
        leaders::spread(places, &topics, &mut wanted);
    }
    let moves = partitions.iter().zip(wanted).enumerate();
    let moves = moves.filter(|(_, (partition, replicas))| partition.replicas != *replicas);
    Ok(moves
        .map(|(position, (partition, replicas))| {
            let before: BTreeSet<_> = partition.replicas.iter().collect();
            let copies = replicas.iter().filter(|id| !before.contains(id)).count();
            Move {
                partition: position,
                bytes: partition.bytes * copies as u64,
                replicas,
            }
        })
        .collect())
}
