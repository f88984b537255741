//! The cluster state that plans are based on: the brokers, their disks, and the placement and size
//! of each partition.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use ottla_balance::{Place, Room};
use ottla_client::{Client, Topics};
use ottla_metadata::BrokerId;
use ottla_platform::collect::CollectTree as _;

use super::moves::{self, Name, Ongoing};
use crate::broker::assignments;
use crate::configs::{self, Kind};
use crate::log_dirs::{self, LogDir};

#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) cluster_id: String,
    pub(super) brokers: BTreeMap<i32, Broker>,
    pub(super) dirs: Vec<LogDir>,
    pub(super) partitions: BTreeMap<Name, Located>,
    /// `min.insync.replicas` for each topic where it is explicitly set. The default depends on the
    /// number of replicas.
    pub(super) minimums: BTreeMap<String, usize>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Broker {
    pub(super) rack: Option<String>,
    pub(super) is_fenced: bool,
    pub(super) is_decommissioned: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Located {
    /// The partition's replicas, or its target replicas if it is moving.
    pub(super) replicas: Vec<i32>,
    pub(super) isr: Vec<i32>,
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
        let leaving = assignments::leaving(client, &cluster).await?;
        let names: Vec<_> = metadata.topics.keys().cloned().collect();
        let minimums =
            configs::described(client, Kind::Topic, &names, &["min.insync.replicas"]).await?;
        let minimums = minimums
            .into_iter()
            .filter_map(|(topic, value)| Some((topic, value.parse().ok()?)));
        let live: Vec<_> = metadata.brokers.keys().copied().collect();
        let dirs = log_dirs::query(client, &live, None).await;
        let sizes = log_dirs::sizes(&dirs);
        let mut partitions = BTreeMap::new();
        for (topic, known) in metadata.topics {
            for (index, partition) in known.partitions {
                let name = (topic.clone(), index);
                let ongoing = ongoing.remove(&name);
                let largest = sizes.get(&name).and_then(|sizes| sizes.values().max());
                let located = Located {
                    replicas: ongoing.as_ref().map_or(partition.replicas, Ongoing::target),
                    isr: partition.isr,
                    bytes: largest.copied().unwrap_or(0),
                    ongoing,
                };
                partitions.insert(name, located);
            }
        }
        let brokers = cluster.brokers.into_iter().map(|one| {
            let is_decommissioned = leaving.contains(&one.id);
            (
                one.id,
                Broker {
                    rack: one.rack,
                    is_fenced: one.is_fenced,
                    is_decommissioned,
                },
            )
        });
        Ok(Self {
            cluster_id: cluster.id,
            brokers: brokers.collect_tree(),
            dirs,
            partitions,
            minimums: minimums.collect_tree(),
        })
    }

    /// The free space in a broker's working, uncordoned directories. `None` if the broker does not
    /// report it.
    pub(super) fn free_bytes(&self, broker: i32) -> Option<u64> {
        let dirs = self
            .dirs
            .iter()
            .filter(|dir| dir.broker == broker && !dir.is_cordoned);
        dirs.filter_map(|dir| dir.free_bytes)
            .reduce(u64::saturating_add)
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
        let places = self.brokers.iter().filter_map(|(id, broker)| {
            let room = if broker.is_decommissioned || (!only.is_empty() && !only.contains(id)) {
                Room::Leaving
            } else if broker.is_fenced || self.is_cordoned(*id) || self.free_bytes(*id) == Some(0) {
                Room::Closed
            } else {
                Room::Open
            };
            Some((
                BrokerId::from_wire(*id)?,
                Place {
                    rack: broker.rack.clone(),
                    room,
                },
            ))
        });
        Ok(places.collect_tree())
    }
}
