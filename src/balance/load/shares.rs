//! How many replicas of a topic a broker should have at most.
//!
//! A broker's *share* of a topic is what it would have if the topic were spread as evenly as the
//! racks and the free space permit.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::BrokerId;

use super::Loads;
use super::topics::Topic;

/// Fractions are multiples of one part in this many. They are always rounded down.
const WHOLE: u64 = 1 << 24;

/// A broker's share of one partition, by the replication factor.
#[derive(Debug)]
pub(super) struct Shares(BTreeMap<(usize, BrokerId), u64>);

impl Shares {
    /// The most replicas of a topic that a broker should have: 1.5 times its share, rounded up.
    pub(super) fn limit(&self, topic: &Topic, id: BrokerId) -> usize {
        let fraction = self.0.get(&(topic.factor, id)).copied().unwrap_or(0);
        let limit = (3 * topic.partition_count * fraction).div_ceil(2 * WHOLE);
        usize::try_from(limit).unwrap_or(usize::MAX)
    }
}

/// The brokers of one rack, each with how much it takes in comparison with the others.
type Weights = Vec<(BrokerId, u64)>;

impl Loads<'_> {
    /// The brokers of a rack have equal shares. The exception is a broker that can take no more
    /// replicas: its share is in proportion to the replicas that it has.
    pub(super) fn shares(&self) -> Shares {
        let bytes: u64 = self.partitions.iter().map(|it| it.bytes).sum();
        let average = bytes / self.partitions.len().max(1) as u64;
        let mut racks: BTreeMap<_, Vec<BrokerId>> = BTreeMap::new();
        for id in self.places.keys() {
            racks.entry(self.rack(*id)).or_default().push(*id);
        }
        let weigh = |brokers: Vec<BrokerId>| -> Weights {
            let most = brokers.iter().map(|id| self.count(*id)).max().unwrap_or(0);
            let weights = brokers.into_iter().map(|id| {
                if self.is_open(id) && self.has_space(id, average, self.fill) {
                    (id, WHOLE)
                } else {
                    (id, WHOLE * self.count(id) as u64 / most.max(1) as u64)
                }
            });
            weights.filter(|(_, weight)| *weight > 0).collect()
        };
        let racks: Vec<_> = racks.into_values().map(weigh).collect();
        let factors: BTreeSet<_> = self.topics().all.iter().map(|it| it.factor).collect();
        let mut fractions = BTreeMap::new();
        for factor in factors {
            let each = spread(&racks, factor as u64);
            fractions.extend(each.into_iter().map(|(id, share)| ((factor, id), share)));
        }
        Shares(fractions)
    }
}

/// Each broker's share of a partition with `factor` replicas, which uses as many racks as it can.
fn spread(racks: &[Weights], factor: u64) -> Vec<(BrokerId, u64)> {
    let held = |rack: &Weights, depth: u64| depth.min(rack.len() as u64);
    let holds_all = |depth: &u64| racks.iter().map(|it| held(it, *depth)).sum::<u64>() >= factor;
    // No rack has more than `depth` replicas, and none has two fewer if it has the brokers.
    let depth = (1..factor).find(holds_all).unwrap_or(factor);
    let weight = |rack: &Weights| rack.iter().map(|(_, weight)| weight).sum::<u64>();
    let rack_share = |rack: &Weights, level: u64| {
        let least = held(rack, depth.saturating_sub(1)) * WHOLE;
        (level.saturating_mul(weight(rack)) / WHOLE).clamp(least, held(rack, depth) * WHOLE)
    };
    // Search for the highest share of a broker that the replicas suffice for.
    let (mut level, mut too_high) = (0, factor * WHOLE + 1);
    while level + 1 < too_high {
        let middle = level.midpoint(too_high);
        if racks.iter().map(|it| rack_share(it, middle)).sum::<u64>() <= factor * WHOLE {
            level = middle;
        } else {
            too_high = middle;
        }
    }
    let brokers = racks.iter().flat_map(|rack| {
        let (share, total) = (rack_share(rack, level), weight(rack));
        rack.iter()
            .map(move |(id, own)| (*id, share.saturating_mul(*own) / total))
    });
    brokers.collect()
}
