//! The part of the image that is built from `Condition` records:
//!
//! - The static settings that each node has reported.
//! - The *sidelined* brokers. They are slow or poorly connected, so the controller keeps them out
//!   of leaderships and ISRs where that is safe (decision 0044).
//! - The internal topics that will get more replicas when more brokers join.
//! - The replication throttles that were set for reassignments.
//! - The brokers that have synced a coordinators' topic since it began to wait for the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::move_throttles::{MoveThrottleChange, ReassignmentThrottlesImage};
use super::{Digest, MetadataImage, Overrides, PartitionImage, RecordError};
use crate::record::Record;
use crate::{BrokerId, TopicId};

pub(super) const MIN_INSYNC_REPLICAS_KEY: &str = "min.insync.replicas";

/// A health problem of a broker. The controller keeps such a broker out of leaderships and ISRs
/// where that is safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Ailment {
    /// The broker responds or flushes far more slowly than the others.
    Slow,
    /// Other brokers cannot reach this broker.
    Unreachable,
    /// This broker cannot reach other brokers. If the ISR would be too small without the broker, it
    /// stays in the ISR and may lead.
    Isolated,
}

/// A fact that the controller has recorded about a node, a topic or a replication throttle. Added
/// in metadata format version 14.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Condition {
    /// A node's startup values for the settings that should be equal on all nodes.
    Settings {
        node: i32,
        values: Vec<(String, String)>,
    },
    /// Marks a broker as unhealthy, for the reason `ailment`. The broker is then kept out of
    /// leaderships and ISRs wherever that is safe. The mark lasts as long as the broker epoch is
    /// `epoch`, or until a record with an `ailment` of `None` removes it.
    Sidelined {
        broker: i32,
        epoch: i64,
        ailment: Option<Ailment>,
    },
    /// Sets whether the controller adds replicas to an internal topic when more brokers join the
    /// cluster.
    Growing { topic: [u8; 16], is_growing: bool },
    /// Records whether a replication throttle was set for a reassignment. Added in metadata format
    /// version 24. The value is boxed so that adding this variant did not change the enum's
    /// serialized size.
    MoveThrottle(Box<MoveThrottleChange>),
    /// The broker has synced all that it has acknowledged in a topic that inherits its durability.
    /// Added in metadata format version 25. The topic's id is boxed to keep the enum's serialized
    /// size.
    Synced { topic: Box<[u8; 16]>, broker: i32 },
}

impl From<Condition> for Record {
    fn from(condition: Condition) -> Self {
        Self::Condition(Box::new(condition))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NodeAndTopicStatusImage {
    pub(crate) settings: BTreeMap<BrokerId, Arc<Overrides>>,
    sidelined: BTreeMap<BrokerId, (i64, Ailment)>,
    growing: BTreeSet<TopicId>,
    pub(super) synced: BTreeSet<(TopicId, BrokerId)>,
    /// The replication throttles that were set for reassignments. They are hashed separately, not
    /// in the `digest` field below.
    pub(super) throttles: ReassignmentThrottlesImage,
    /// The hash of the fields other than `throttles`. It is `None` if they are all empty, so that
    /// the image then has the same digest as in older releases, which lack these fields.
    pub(super) digest: Option<u64>,
}

impl NodeAndTopicStatusImage {
    pub(super) fn set(&mut self, condition: &Condition) -> Result<(), RecordError> {
        let id = |node: &i32| BrokerId::from_wire(*node).ok_or(RecordError::Field("node id"));
        match condition {
            Condition::Settings { node, values } => {
                self.settings
                    .insert(id(node)?, Arc::new(values.iter().cloned().collect()));
            }
            Condition::Sidelined {
                broker,
                epoch,
                ailment,
            } => {
                let broker = id(broker)?;
                self.sidelined.remove(&broker);
                self.sidelined
                    .extend(ailment.map(|it| (broker, (*epoch, it))));
            }
            Condition::Growing { topic, is_growing } => {
                let topic = TopicId::from_wire(*topic).ok_or(RecordError::UnknownTopic)?;
                self.growing.remove(&topic);
                self.growing.extend(is_growing.then_some(topic));
            }
            Condition::Synced { topic, broker } => {
                let topic = TopicId::from_wire(**topic).ok_or(RecordError::UnknownTopic)?;
                self.synced.insert((topic, id(broker)?));
            }
            Condition::MoveThrottle(change) => return self.throttles.set(change),
        }
        self.recompute_digest();
        Ok(())
    }

    pub(super) fn recompute_digest(&mut self) {
        let mut digest = Digest::new(30);
        for (node, values) in &self.settings {
            digest.write_i32(node.get());
            for (key, value) in values.iter() {
                digest.write_str(key);
                digest.write_str(value);
            }
        }
        for (broker, (epoch, ailment)) in &self.sidelined {
            digest.write_i32(broker.get());
            digest.write_u64(epoch.cast_unsigned());
            digest.write_u64(*ailment as u64);
        }
        for topic in &self.growing {
            digest.write_uuid(topic.to_bytes());
        }
        for (topic, broker) in &self.synced {
            digest.write_uuid(topic.to_bytes());
            digest.write_i32(broker.get());
        }
        let count =
            self.settings.len() + self.sidelined.len() + self.growing.len() + self.synced.len();
        self.digest = (count > 0).then(|| digest.finish());
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let settings = self
            .settings
            .iter()
            .map(|(node, values)| Condition::Settings {
                node: node.get(),
                values: Overrides::clone(values).into_iter().collect(),
            });
        let sidelined =
            self.sidelined
                .iter()
                .map(|(broker, &(epoch, ailment))| Condition::Sidelined {
                    broker: broker.get(),
                    epoch,
                    ailment: Some(ailment),
                });
        let growing = self.growing.iter().map(|topic| Condition::Growing {
            topic: topic.to_bytes(),
            is_growing: true,
        });
        let synced = self.synced.iter().map(|(topic, broker)| Condition::Synced {
            topic: Box::new(topic.to_bytes()),
            broker: broker.get(),
        });
        settings
            .chain(sidelined)
            .chain(growing)
            .chain(synced)
            .map(Record::from)
            .chain(self.throttles.records())
    }
}

impl MetadataImage {
    /// Whether `node` is a registered broker or a controller-only node.
    pub fn has_node(&self, node: BrokerId) -> bool {
        self.brokers.find(node).is_some() || self.node(node).is_some_and(|it| !it.is_broker)
    }

    pub(super) fn clear_node_status_if_node_removed(&mut self, node: i32) {
        if let Some(node) = BrokerId::from_wire(node).filter(|it| !self.has_node(*it)) {
            let conditions = Arc::make_mut(&mut self.conditions);
            conditions.settings.remove(&node);
            conditions.sidelined.remove(&node);
            conditions.synced.retain(|(_, broker)| *broker != node);
            conditions.recompute_digest();
        }
    }

    /// Each node's last reported values for the settings that should be equal on all nodes. Nodes
    /// that are down are included.
    pub fn declared_settings(&self) -> impl Iterator<Item = (BrokerId, &Overrides)> {
        let all = self.conditions.settings.iter();
        all.filter(|(node, _)| self.has_node(**node))
            .map(|(node, values)| (*node, &**values))
    }

    /// The health problem that the controller has recorded for this broker, if any. A restart of
    /// the broker clears it.
    pub fn ailment(&self, broker: BrokerId) -> Option<Ailment> {
        let (epoch, ailment) = self.conditions.sidelined.get(&broker)?;
        (self.brokers.find(broker)?.epoch.get() == *epoch).then_some(*ailment)
    }

    /// The internal topics to which the controller adds replicas when more brokers join the
    /// cluster.
    pub fn growing_topics(&self) -> impl Iterator<Item = TopicId> {
        self.conditions.growing.iter().copied()
    }

    /// Removing slow or unreachable brokers must not shrink an ISR of this topic below this size.
    /// The size is `min.insync.replicas`, but at least 2. Only dynamic configs count: the topic's
    /// own, or else the cluster-wide default.
    pub fn isr_floor(&self, topic: TopicId) -> usize {
        let layers = self
            .topic_overrides(topic)
            .into_iter()
            .chain(self.cluster_overrides());
        let minimum = layers
            .filter_map(|it| it.get(MIN_INSYNC_REPLICAS_KEY))
            .find_map(|it| it.parse().ok());
        minimum.unwrap_or(0).max(2)
    }

    /// Whether the replica on `broker` must stay out of the ISR even if it has caught up. There are
    /// two possible reasons:
    ///
    /// - Its disk is full.
    /// - The broker is slow or poorly connected, and the ISR is large enough without it.
    pub fn is_kept_out(
        &self,
        topic: TopicId,
        partition: &PartitionImage,
        broker: BrokerId,
    ) -> bool {
        // A replica is spare if the ISR is large enough without it. A replica that a reassignment
        // is adding is never spare, because the reassignment cannot complete until that replica has
        // joined the ISR.
        let is_spare = || {
            !partition.isr.contains(&broker)
                && !partition.adding_replicas.contains(&broker)
                && partition.isr.len() >= self.isr_floor(topic)
        };
        (self.ailment(broker).is_some() && is_spare()) || self.waits_for_room(partition, broker)
    }
}
