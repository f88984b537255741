//! The cluster state that plans are based on: the brokers, their disks, and the placement and size
//! of each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use anyhow::{Result, bail, ensure};
use ottla_balance::{Movable, Needs, Place, Room, Space, Terms};
use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::extent::Name;
use ottla_client::{Client, Topics};
use ottla_metadata::BrokerId;
use ottla_metadata::image::Assignments;
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::problems::Code;

use super::flaws;
use super::moves::{self, Ongoing};
use super::plan_file::Target;
use crate::broker::assignments;
use crate::queries::log_dirs::{self, LogDir, Sizes};
use crate::queries::problems;

pub(crate) fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter()
        .copied()
        .filter_map(BrokerId::from_wire)
        .collect()
}

/// The bytes that the moves in progress have yet to copy to each broker.
fn incoming_bytes(ongoing: &BTreeMap<Name, Ongoing>, sizes: &Sizes) -> BTreeMap<i32, u64> {
    let mut incoming = BTreeMap::new();
    for (name, ongoing) in ongoing {
        let Some(sizes) = sizes.get(name) else {
            continue;
        };
        let whole = sizes.values().max().unwrap_or(&0);
        for id in &ongoing.adding {
            *incoming.entry(*id).or_default() += whole - sizes.get(id).unwrap_or(&0);
        }
    }
    incoming
}

#[derive(Clone, Debug, Default)]
pub(super) struct Layout {
    pub(super) cluster_id: String,
    pub(super) brokers: BTreeMap<i32, Broker>,
    pub(super) dirs: Vec<LogDir>,
    pub(super) partitions: BTreeMap<Name, Located>,
    /// `min.insync.replicas` for each topic where it is explicitly set. The default depends on the
    /// number of replicas.
    pub(super) minimums: BTreeMap<String, usize>,
    /// The needs of the topics that have settings of their own. They are read only if the brokers'
    /// terms differ.
    pub(super) needs: BTreeMap<String, Arc<Needs>>,
}

#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct Broker {
    pub(super) rack: Option<String>,
    pub(super) is_fenced: bool,
    pub(super) is_decommissioned: bool,
    pub(super) is_drained: bool,
    pub(super) terms: Terms,
    /// Whether it is down, and moves no longer wait for it.
    pub(super) is_lost: bool,
    /// The bytes that the moves of all topics have yet to copy to it.
    pub(super) incoming_bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Located {
    /// The partition's replicas, or its target replicas if it is moving.
    pub(super) replicas: Vec<i32>,
    pub(super) isr: Vec<i32>,
    pub(super) offline: Vec<i32>,
    pub(super) ongoing: Option<Ongoing>,
    /// The size of its largest replica.
    pub(super) bytes: u64,
}

impl Located {
    /// The partition's replicas before any move in progress.
    pub(super) fn settled(&self) -> Vec<i32> {
        self.ongoing
            .as_ref()
            .map_or_else(|| self.replicas.clone(), Ongoing::origin)
    }
}

impl Layout {
    /// Reads the layout with the partitions of these topics, or of all topics if `topics` is empty.
    pub(super) async fn query(client: &mut Client, topics: &[String]) -> Result<Self> {
        let requested = match topics {
            [] => Topics::All,
            names => Topics::Named {
                names,
                may_create: false,
            },
        };
        // List the moves first, so that the metadata include the result of a move that finishes in
        // between.
        let mut ongoing = moves::ongoing(client).await?;
        let metadata = client.metadata(requested).await?;
        for name in topics {
            metadata.existing(name)?;
        }
        let cluster = client.cluster().await?;
        let restrictions = assignments::of_all(client, &cluster).await?;
        let names: Vec<_> = metadata.topics.keys().cloned().collect();
        let minimums =
            configs::described(client, Kind::Topic, &names, &["min.insync.replicas"]).await?;
        let minimums = minimums
            .into_iter()
            .filter_map(|(topic, value)| Some((topic, value.parse().ok()?)));
        let live: Vec<_> = metadata.brokers.keys().copied().collect();
        let terms = flaws::terms(client, &live).await;
        let dirs = log_dirs::query_with_facts(client, &live).await;
        let sizes = log_dirs::sizes(&dirs);
        let incoming = incoming_bytes(&ongoing, &sizes);
        let mut lost = Vec::new();
        if cluster
            .brokers
            .iter()
            .any(|it| it.is_fenced && it.rack.is_some())
        {
            let problems = problems::of_controller(client, Code::BrokerLost).await;
            lost.extend(problems.into_iter().flat_map(|it| it.affects));
        }
        let mut partitions = BTreeMap::new();
        for (topic, known) in metadata.topics {
            for (index, partition) in known.partitions {
                let name = (topic.clone(), index);
                let ongoing = ongoing.remove(&name);
                let largest = sizes.get(&name).and_then(|sizes| sizes.values().max());
                let located = Located {
                    replicas: ongoing.as_ref().map_or(partition.replicas, Ongoing::target),
                    isr: partition.isr,
                    offline: partition.offline,
                    bytes: largest.copied().unwrap_or(0),
                    ongoing,
                };
                partitions.insert(name, located);
            }
        }
        let brokers = cluster.brokers.into_iter().map(|one| {
            let restriction = restrictions.get(&one.id).map(|it| Assignments::parse(it));
            (
                one.id,
                Broker {
                    rack: one.rack,
                    is_fenced: one.is_fenced,
                    is_decommissioned: restriction == Some(Assignments::Nothing),
                    is_drained: restriction == Some(Assignments::Replicas),
                    terms: terms.get(&one.id).copied().unwrap_or_default(),
                    is_lost: lost.contains(&format!("broker:{}", one.id)),
                    incoming_bytes: incoming.get(&one.id).copied().unwrap_or(0),
                },
            )
        });
        let mut layout = Self {
            cluster_id: cluster.id,
            brokers: brokers.collect_tree(),
            dirs,
            partitions,
            minimums: minimums.collect_tree(),
            needs: BTreeMap::new(),
        };
        if layout.do_terms_differ() {
            layout.needs = flaws::needs(client, &names).await?;
        }
        Ok(layout)
    }

    pub(super) fn do_terms_differ(&self) -> bool {
        Terms::differ(self.brokers.values().map(|it| it.terms))
    }

    pub(super) fn needs_of(&self, topic: &str) -> Arc<Needs> {
        static NONE: LazyLock<Arc<Needs>> = LazyLock::new(Arc::default);
        self.needs.get(topic).unwrap_or(&NONE).clone()
    }

    /// The space in a broker's working, uncordoned directories.
    pub(super) fn space(&self, broker: i32) -> Space {
        let mut space = Space::default();
        space.incoming_bytes = self.brokers.get(&broker).map_or(0, |it| it.incoming_bytes);
        for dir in self
            .dirs
            .iter()
            .filter(|dir| dir.broker == broker && !dir.is_cordoned)
        {
            let capacity = dir.facts.map(|it| it.capacity_bytes).or(dir.total_bytes);
            if let Some((free, capacity)) = dir.free_bytes.zip(capacity) {
                space.add_directory(dir.facts.map(|it| it.file_system), free, capacity);
            }
        }
        space
    }

    /// The partitions in their order, for the planner. `factor` is their new number of replicas.
    pub(super) fn movables(&self, factor: Option<u16>) -> Vec<Movable> {
        let mut topics: BTreeMap<&str, usize> = BTreeMap::new();
        let silent = self.silent_brokers();
        let movables = self.partitions.iter().map(|(name, now)| {
            let number = topics.len();
            let factor = factor.map_or(now.replicas.len(), usize::from);
            // A lower factor would wait for these replicas, although their brokers run.
            let mut unusable = moves::without(&moves::without(&now.replicas, &now.isr), &silent);
            unusable.retain(|id| self.is_running(*id) && self.is_stuck(name, now, *id));
            unusable.truncate(now.replicas.len().saturating_sub(factor));
            unusable.extend(moves::without(&now.offline, &now.replicas));
            let in_sync = moves::without(&now.isr, &silent);
            Movable {
                topic: *topics.entry(&name.0).or_insert(number),
                factor,
                replicas: broker_ids(&now.replicas),
                out_of_sync: broker_ids(&moves::without(&now.replicas, &in_sync)),
                unusable: broker_ids(&unusable),
                origin: now.ongoing.as_ref().map(|it| broker_ids(&it.origin())),
                bytes: now.bytes,
                needs: self.needs_of(&name.0),
            }
        });
        movables.collect()
    }

    /// The partitions once the moves to `targets` are over.
    pub(super) fn movables_after(&self, targets: &[Target]) -> Vec<Movable> {
        let targets: BTreeMap<_, _> = targets.iter().map(|it| (it.name(), it)).collect_tree();
        let mut movables = self.movables(None);
        for (name, movable) in self.partitions.keys().zip(&mut movables) {
            if let Some(target) = targets.get(name) {
                movable.replicas = broker_ids(&target.replicas);
                movable.factor = movable.replicas.len();
                movable.origin = None;
            }
        }
        movables
    }

    pub(super) fn is_running(&self, broker: i32) -> bool {
        self.brokers.get(&broker).is_some_and(|it| !it.is_fenced)
    }

    /// Whether the broker's replica is offline or on a full disk.
    pub(super) fn is_stuck(&self, name: &Name, now: &Located, broker: i32) -> bool {
        now.offline.contains(&broker) || super::retarget::is_full(&self.dirs, name, broker)
    }

    /// The brokers that have not described their directories, although another has. The controller
    /// may not have fenced them yet.
    pub(super) fn silent_brokers(&self) -> Vec<i32> {
        if self.dirs.is_empty() {
            return Vec::new();
        }
        super::directories::silent(&self.dirs, self.brokers.keys().copied())
    }

    /// Whether all working directories of a broker are cordoned.
    pub(super) fn is_cordoned(&self, broker: i32) -> bool {
        let dirs = self.dirs.iter().filter(|dir| dir.broker == broker);
        let mut working = dirs.filter(|dir| !dir.error.is_error()).peekable();
        working.peek().is_some() && working.all(|dir| dir.is_cordoned)
    }

    /// The brokers as candidates for replicas. If `only` is not empty, all other brokers must give
    /// up their replicas.
    pub(super) fn places(&self, only: &BTreeSet<i32>) -> Result<BTreeMap<BrokerId, Place>> {
        for id in only {
            let Some(broker) = self.brokers.get(id) else {
                bail!("there is no broker {id}: `ottla broker list` shows them");
            };
            ensure!(
                !broker.is_decommissioned,
                "broker {id} is being decommissioned"
            );
            // A move to a fenced broker would never finish.
            ensure!(!broker.is_fenced, "broker {id} is fenced: start it first");
        }
        let silent = self.silent_brokers();
        let places = self.brokers.iter().filter_map(|(id, broker)| {
            let space = self.space(*id);
            let room = if broker.is_decommissioned || (!only.is_empty() && !only.contains(id)) {
                Room::Leaving
            } else if broker.is_lost || self.is_cordoned(*id) || space.free_bytes() == Some(0) {
                Room::Closed
            } else if broker.is_fenced
                || (silent.contains(id) && broker.rack.is_some() && only.is_empty())
            {
                Room::Away
            } else if broker.is_drained && !only.contains(id) {
                Room::Drained
            } else {
                Room::Open
            };
            Some((
                BrokerId::from_wire(*id)?,
                Place {
                    rack: broker.rack.clone(),
                    room,
                    space,
                    terms: broker.terms,
                },
            ))
        });
        Ok(places.collect_tree())
    }
}

#[cfg(test)]
mod tests {
    use ottla_balance::Extent;

    use super::*;

    #[test]
    fn a_lower_factor_drops_an_offline_replica_even_if_its_rack_has_no_other() {
        let broker = |rack: &str| Broker {
            rack: Some(rack.to_owned()),
            ..Broker::default()
        };
        let located = Located {
            replicas: vec![1, 2, 3],
            isr: vec![1, 2],
            offline: vec![3],
            ..Located::default()
        };
        let layout = Layout {
            brokers: (1..).zip(["a", "a", "b"].map(broker)).collect(),
            partitions: [(("t".to_owned(), 0), located)].into(),
            ..Layout::default()
        };
        let targets =
            super::super::plan::targets(&layout, &BTreeSet::new(), Some(2), Extent::Needed);
        assert_eq!(targets.unwrap()[0].replicas, [1, 2]);
    }
}
