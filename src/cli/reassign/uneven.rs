//! Finds the brokers that have far fewer replicas than a balancing plan would give them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use ottla_balance::{Extent, Room, draft};
use ottla_client::{Client, Metadata};
use ottla_metadata::BrokerId;

use super::layout::Layout;

/// A broker that accepts replicas, and has less than half of its share.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Underused {
    pub(crate) broker: BrokerId,
    pub(crate) replicas: usize,
    /// The replicas that it has after a plan.
    pub(crate) share: usize,
}

/// Asks the brokers for their disks only if `metadata` show that a plan could find such a broker.
pub(crate) async fn underused_brokers(
    client: &mut Client,
    metadata: &Metadata,
) -> Result<Vec<Underused>> {
    let mut counts: BTreeMap<_, usize> = metadata.brokers.keys().map(|id| (*id, 0)).collect();
    for id in metadata.partitions().flat_map(|it| &it.replicas) {
        counts.entry(*id).and_modify(|count| *count += 1);
    }
    let most = counts.values().copied().max().unwrap_or(0);
    if counts.values().all(|count| 2 * count >= most) {
        return Ok(Vec::new());
    }
    underused_in(&Layout::query(client, &[]).await?)
}

fn underused_in(layout: &Layout) -> Result<Vec<Underused>> {
    let places = layout.places(&BTreeSet::new())?;
    let mut partitions = layout.movables(None);
    let count = |partitions: &[ottla_balance::Movable], id: &BrokerId| {
        partitions
            .iter()
            .filter(|it| it.replicas.contains(id))
            .count()
    };
    let open = places.iter().filter(|(_, place)| place.room == Room::Open);
    let before: Vec<_> = open.map(|(id, _)| (*id, count(&partitions, id))).collect();
    for planned in draft(&places, &partitions, Extent::Even, usize::MAX).moves {
        if let Some(partition) = partitions.get_mut(planned.partition) {
            partition.replicas = planned.replicas;
        }
    }
    let brokers = before.into_iter().map(|(broker, replicas)| Underused {
        broker,
        replicas,
        share: count(&partitions, &broker),
    });
    Ok(brokers.filter(|it| 2 * it.replicas < it.share).collect())
}

#[cfg(test)]
mod tests {
    use super::super::layout::{Broker, Located};
    use super::*;

    #[test]
    fn only_a_live_broker_that_a_plan_would_fill_is_underused() {
        // Each broker's rack, which is upper case if it is down, and the digits of each partition.
        for (racks, placed, expected) in [
            ("abab", "12 12 12 12", vec![(3, 0, 2), (4, 0, 2)]),
            ("abab", "12 12 12 34", vec![]),
            ("abaB", "12 12 12 12", vec![(3, 0, 2)]),
            ("abbb", "12 13 14", vec![]),
            ("aaa", "12", vec![]),
        ] {
            let brokers = racks.chars().map(|rack| Broker {
                rack: Some(rack.to_lowercase().to_string()),
                is_fenced: rack.is_uppercase(),
                ..Broker::default()
            });
            let partitions = (0..).zip(placed.split(' ')).map(|(index, digits)| {
                let replicas: Vec<_> = digits.bytes().map(|it| i32::from(it - b'0')).collect();
                let located = Located {
                    isr: replicas.clone(),
                    replicas,
                    ..Located::default()
                };
                (("t".to_owned(), index), located)
            });
            let layout = Layout {
                brokers: (1..).zip(brokers).collect(),
                partitions: partitions.collect(),
                ..Layout::default()
            };
            let found = underused_in(&layout).unwrap().into_iter();
            let found: Vec<_> = found
                .map(|it| (it.broker.get(), it.replicas, it.share))
                .collect();
            assert_eq!(found, expected, "{racks} {placed}");
        }
    }
}
