//! Turns a backup into the first image of the new cluster. Pure, so that every node arrives at the
//! same one.
//!
//! The old cluster went on after the backup, and its clients remember that. Leader epochs and
//! producer ids therefore jump.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use ottla_platform::collect::CollectTree as _;
use ottla_remote::backup::Backup;

use crate::config::keys::broker_keys;
use crate::config::{Layers, StaticConfig, agreement};
use crate::controller::decide::pause_for_restore;
use crate::metadata::feature::Feature;
use crate::metadata::image::{COUNTER_MARGIN, HAD_FIRST_ADMINISTRATOR, HAD_FIRST_USERS};
use crate::metadata::mirror::PRODUCER_ID_MARGIN;
use crate::metadata::record::{PartitionState, Record, Resource};
use crate::metadata::{MetadataImage, Overrides, epochs, is_internal, schedules};
use crate::offline::import::image::{at_level, awaited_broker, leaderless};
use crate::offline::mirrors;

const CONTRADICTION: &str = "the backup contradicts itself";

/// A recovery takes its producer ids from the clock, in microseconds. This is nearly nine years of
/// them.
const CLOCK_MARGIN: i64 = 1 << 48;

/// Everything on which the image depends.
pub(super) struct Plan<'a> {
    pub(super) backup: &'a Backup,
    /// The old cluster's directory.
    pub(super) url: &'a str,
    /// The generation of the backup's object.
    pub(super) generation: u64,
    /// The new brokers, in order. There is at least one.
    pub(super) nodes: &'a [i32],
    /// The rack of every broker, or of none.
    pub(super) racks: BTreeMap<i32, String>,
    /// `None` if secrets are left out.
    pub(super) secrets: Option<Vec<Record>>,
    pub(super) keeps_records: bool,
    pub(super) pauses_mirrors: bool,
    /// The settings of this node.
    pub(super) own: &'a StaticConfig,
}

impl Plan<'_> {
    pub(super) fn image(&self) -> Result<MetadataImage> {
        let brokers = (COUNTER_MARGIN..).zip(self.nodes);
        let mut records: Vec<_> = brokers
            .map(|(epoch, id)| Record::BrokerRegistration(awaited_broker(*id, epoch)))
            .collect();
        let cut_epochs: BTreeMap<_, _> = self
            .backup
            .logs
            .iter()
            .map(|it| ((it.topic, it.partition), it.leader_epoch))
            .collect_tree();
        let mut placement = Placement::new(self.nodes, self.racks.clone());
        for mut record in self.backup.facts()?.into_iter().filter(|it| self.takes(it)) {
            if let Record::Partition {
                topic,
                partition,
                state,
            } = &mut record
            {
                let cut_epoch = cut_epochs
                    .get(&(*topic, *partition))
                    .or_else(|| (!self.backup.lacks.is_empty()).then_some(&0))
                    .context(CONTRADICTION)?;
                let placed = PartitionState {
                    replicas: placement.place(replication_factor(state)),
                    leader_epoch: state.leader_epoch.max(*cut_epoch),
                    partition_epoch: state.partition_epoch,
                    ..PartitionState::default()
                };
                *state = leaderless(placed, epochs::after_restore);
            }
            records.push(record);
        }
        records.extend(self.secrets.iter().flatten().cloned());
        let after_promotions = self
            .backup
            .next_producer_id
            .saturating_add(2 * PRODUCER_ID_MARGIN);
        let after_recoveries = self
            .backup
            .moment_ms
            .saturating_mul(1000)
            .saturating_add(CLOCK_MARGIN);
        records.push(Record::ProducerIds {
            broker: 0,
            broker_epoch: 0,
            next: after_promotions.max(after_recoveries),
        });

        let mut image = at_level(
            records
                .iter()
                .map(level_of)
                .fold(Feature::Remote.level(), u16::max),
        );
        image.apply_records(&records).context(CONTRADICTION)?;
        let mut records = self.backup.inheritance(&image, self.url, self.generation);
        records.extend(
            self.kept_defaults()?
                .into_iter()
                .map(|(key, value)| Record::Config {
                    resource: Resource::Cluster,
                    key,
                    value: Some(value),
                }),
        );
        for topic in image
            .topics()
            .iter()
            .filter(|it| self.keeps_records && !is_internal(it.name()))
        {
            records.push(Record::Config {
                resource: Resource::Topic(topic.id().to_bytes()),
                key: "retention.ms".to_owned(),
                value: Some("-1".to_owned()),
            });
        }
        let schedules = image.schedules();
        records.extend(schedules.filter_map(|it| pause_for_restore(&image, it.id())));
        if self.pauses_mirrors {
            records.extend(mirrors::pauses(&image));
        }
        image.apply_records(&records).context(CONTRADICTION)?;
        Ok(image)
    }

    /// The dynamic defaults that the restore sets.
    pub(super) fn kept_defaults(&self) -> Result<Overrides> {
        let mut kept = self.old_defaults()?;
        kept.extend(self.raised_defaults()?);
        Ok(kept)
    }

    /// This node's values that keep even more than the old defaults, which would otherwise override
    /// them.
    pub(super) fn raised_defaults(&self) -> Result<Overrides> {
        let old = self.old_defaults()?;
        let mut own = defaults_of(self.own);
        own.retain(|name, own| {
            old.get(name).is_some_and(|old| {
                agreement::keeps_more(name, own, old) && !agreement::keeps_more(name, old, own)
            })
        });
        Ok(own)
    }

    /// The old nodes' defaults that keep more than the built-in ones. Without them, a node whose
    /// file was lost would delete records.
    fn old_defaults(&self) -> Result<Overrides> {
        let built_in = defaults_of(&StaticConfig::default());
        let mut kept = self.backup.defaults()?;
        kept.retain(|name, value| {
            broker_keys::find(name)
                .is_some_and(|key| key.is_dynamic() && key.normalise(value).is_ok())
                && built_in
                    .get(name)
                    .is_some_and(|other| agreement::keeps_more(name, value, other))
        });
        for record in self.backup.facts()? {
            if let Record::Config {
                resource: Resource::Cluster,
                key,
                ..
            } = record
            {
                kept.remove(&key);
            }
        }
        Ok(kept)
    }

    fn takes(&self, record: &Record) -> bool {
        match record {
            // A cluster that has lost its users must create the first ones again, or nobody could
            // log in.
            Record::Administrator { .. } => self.secrets.is_some(),
            Record::Config { key, .. }
                if [HAD_FIRST_ADMINISTRATOR, HAD_FIRST_USERS].contains(&key.as_str()) =>
            {
                self.secrets.is_some()
            }
            // These lists name the old brokers.
            Record::Config { key, value, .. }
                if key.ends_with(".replication.throttled.replicas") =>
            {
                value.as_deref() == Some("*")
            }
            _ => true,
        }
    }
}

/// The feature level that a restored cluster needs for this record.
fn level_of(record: &Record) -> u16 {
    match record {
        Record::Config { key, .. } if key == schedules::TARGET => Feature::Schedules.level(),
        Record::MirrorStanding { .. } | Record::Site(_) => Feature::Standby.level(),
        Record::MirrorHistory { .. } => Feature::Failover.level(),
        Record::Mirror {
            value: Some(it), ..
        } if it.secret.is_version_2() => Feature::Failover.level(),
        _ => Feature::Remote.level(),
    }
}

fn defaults_of(node: &StaticConfig) -> Overrides {
    agreement::defaults(&Layers::of_static(node), &MetadataImage::default())
}

/// The number of replicas that the partition has once its move is over.
pub(super) fn replication_factor(state: &PartitionState) -> usize {
    state.replicas.len().saturating_sub(state.removing.len())
}

/// Gives the partitions their leaders in turn. Each follower goes to a rack with the fewest of its
/// partition's replicas, and there to the broker that has the fewest replicas.
struct Placement {
    /// The brokers with their numbers of replicas. The first one leads next.
    loads: Vec<(i32, usize)>,
    racks: BTreeMap<i32, String>,
}

impl Placement {
    fn new(nodes: &[i32], racks: BTreeMap<i32, String>) -> Self {
        debug_assert!(!nodes.is_empty(), "the new cluster has no brokers");
        Self {
            loads: nodes.iter().map(|id| (*id, 0)).collect(),
            racks,
        }
    }

    fn place(&mut self, replication_factor: usize) -> Vec<i32> {
        let mut order: Vec<_> = self.loads.iter_mut().collect();
        order[1..].sort_by_key(|(_, load)| *load);
        let mut replicas: Vec<i32> = Vec::new();
        while replicas.len() < replication_factor {
            let replicas_in_rack = |at: &usize| {
                let rack = self.racks.get(&order[*at].0);
                replicas
                    .iter()
                    .filter(|id| self.racks.get(*id) == rack)
                    .count()
            };
            let Some(best) = (0..order.len()).min_by_key(replicas_in_rack) else {
                break;
            };
            let (id, load) = order.remove(best);
            *load += 1;
            replicas.push(*id);
        }
        self.loads.rotate_left(1);
        replicas
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_is_in_as_many_racks_as_possible() {
        for layout in ["aabb", "aabbcc", "aaaab", "abc", "aaa"] {
            let racks: BTreeMap<i32, String> =
                (1..).zip(layout.chars().map(String::from)).collect();
            let nodes: Vec<i32> = racks.keys().copied().collect();
            let rack_count = |ids: &[i32]| {
                let used: std::collections::BTreeSet<_> = ids.iter().map(|id| &racks[id]).collect();
                used.len()
            };
            let mut placement = Placement::new(&nodes, racks.clone());
            for factor in [2, 3, 1, 3, 2].repeat(6) {
                let replicas = placement.place(factor);
                assert_eq!(replicas.len(), factor);
                assert_eq!(
                    rack_count(&replicas),
                    rack_count(&nodes).min(factor),
                    "{layout}"
                );
            }
        }
    }

    #[test]
    fn leaders_and_replicas_are_spread_evenly() {
        let nodes = [2, 3, 5, 7, 11];
        let mut placement = Placement::new(&nodes, BTreeMap::new());
        let all: Vec<_> = (0..100)
            .map(|at| placement.place([3, 1, 3, 9, 3][at % 5]))
            .collect();
        for node in nodes {
            assert_eq!(all.iter().filter(|it| it[0] == node).count(), 20);
            let held = all.iter().filter(|it| it.contains(&node)).count();
            assert!((59..=61).contains(&held), "{node} holds {held}");
        }
    }
}
