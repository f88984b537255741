//! Computes the difference between two images, which tells a broker what it has to update. Pure: it
//! uses no I/O and no clock.
//!
//! A delta comes from comparing the two images rather than from tracking records. The delta is
//! therefore correct even if many Raft log entries, or a snapshot, lie between the images. The
//! comparison skips the parts that both images share.
//!
//! Topics are identified by id. A topic that was deleted and recreated appears as both deleted and
//! created, and so does a topic that was deleted and restored under another name. Users of a delta
//! must process the deletions first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::image::cow_map::Change;
use crate::{
    BrokerId, BrokerImage, ConfigResource, MetadataImage, PartitionImage, PartitionIndex, TopicId,
    TopicImage,
};

/// A partition that was created or changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDelta {
    /// The previous state, or `None` for a new partition.
    pub old: Option<Arc<PartitionImage>>,
    /// The current state.
    pub new: Arc<PartitionImage>,
}

/// A broker registration that was added, changed or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerDelta {
    /// The previous registration, or `None` for a new broker.
    pub old: Option<Arc<BrokerImage>>,
    /// The current registration, or `None` if the broker was unregistered.
    pub new: Option<Arc<BrokerImage>>,
}

/// The difference between two images.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataDelta {
    /// The deleted topics, with their state in the old image.
    pub topics_deleted: BTreeMap<TopicId, Arc<TopicImage>>,
    /// The topics that were created or restored. Their partitions also appear in `partitions`.
    pub topics_created: BTreeMap<TopicId, Arc<TopicImage>>,
    /// The topics that the old image kept as deleted but restorable, and that have since been
    /// restored or purged. Each value is the topic's state in the old image.
    pub topics_released: BTreeMap<TopicId, Arc<TopicImage>>,
    /// The partitions that were created or changed.
    pub partitions: BTreeMap<(TopicId, PartitionIndex), PartitionDelta>,
    /// The resources whose effective configuration may have changed. Deleted topics are left out.
    /// The set contains:
    /// - each resource whose dynamic configs changed;
    /// - each topic whose mirroring phase or inherited durability changed;
    /// - the cluster, if there was a change in the static settings that nodes report to the
    ///   controller.
    pub configs: BTreeSet<ConfigResource>,
    /// The broker registrations that changed.
    pub brokers: BTreeMap<BrokerId, BrokerDelta>,
}

impl MetadataDelta {
    /// Returns the changes from `old` to `new`.
    pub fn between(old: &MetadataImage, new: &MetadataImage) -> Self {
        let mut delta = Self::default();
        delta.collect_topic_changes(old, new);
        delta.collect_restorable_topic_changes(old, new);
        delta.collect_config_changes(old, new);
        if old.conditions.settings != new.conditions.settings {
            // The static settings that nodes report to the controller can affect every topic, so
            // treat this as a cluster-wide change.
            delta.configs.insert(ConfigResource::Cluster);
        }
        delta.collect_mirrored_topic_changes(old, new);
        delta.collect_durability_changes(old, new);
        delta.collect_broker_changes(old, new);
        delta
    }

    /// Whether the delta contains no changes.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn collect_topic_changes(&mut self, old: &MetadataImage, new: &MetadataImage) {
        for change in old
            .topics()
            .by_id_map()
            .diff(new.topics().by_id_map(), Arc::ptr_eq)
        {
            match change {
                Change::Removed(id, topic) => {
                    self.topics_deleted.insert(*id, topic.clone());
                }
                Change::Added(_, topic) => self.add_created_topic(topic),
                Change::Changed(id, was, is) if was.name() != is.name() => {
                    self.topics_deleted.insert(*id, was.clone());
                    self.add_created_topic(is);
                }
                Change::Changed(id, was, is) => self.collect_partition_changes(*id, was, is),
            }
        }
    }

    fn collect_durability_changes(&mut self, old: &MetadataImage, new: &MetadataImage) {
        let topics = old
            .topics_inheriting_durability()
            .chain(new.topics_inheriting_durability());
        for id in topics.map(|it| it.id()) {
            let has_changed = old.inherits_durability(id) != new.inherits_durability(id);
            if has_changed && new.topics().by_id(id).is_some() {
                self.configs.insert(ConfigResource::Topic(id));
            }
        }
    }

    fn add_created_topic(&mut self, topic: &Arc<TopicImage>) {
        self.topics_created.insert(topic.id(), topic.clone());
        for (index, partition) in topic.partitions() {
            self.add_partition_change(topic.id(), index, None, partition);
        }
    }

    fn collect_restorable_topic_changes(&mut self, old: &MetadataImage, new: &MetadataImage) {
        let was = old.deletions().by_id_map();
        let is = new.deletions().by_id_map();
        for change in was.diff(is, Arc::ptr_eq) {
            if let Change::Removed(id, was) | Change::Changed(id, was, _) = change
                && let Some(topic) = &was.topic
                && new.deletions().kept(*id) != Some(topic)
            {
                self.topics_released.insert(*id, topic.clone());
            }
        }
    }

    fn collect_partition_changes(&mut self, id: TopicId, was: &TopicImage, is: &TopicImage) {
        let is_same =
            |a: &Arc<PartitionImage>, b: &Arc<PartitionImage>| Arc::ptr_eq(a, b) || a == b;
        for change in was.partition_map().diff(is.partition_map(), is_same) {
            match change {
                Change::Added(index, new) => self.add_partition_change(id, *index, None, new),
                Change::Changed(index, old, new) => {
                    self.add_partition_change(id, *index, Some(old.clone()), new);
                }
                // Partitions are never removed from an existing topic.
                Change::Removed(..) => {}
            }
        }
    }

    fn add_partition_change(
        &mut self,
        id: TopicId,
        index: PartitionIndex,
        old: Option<Arc<PartitionImage>>,
        new: &Arc<PartitionImage>,
    ) {
        self.partitions.insert(
            (id, index),
            PartitionDelta {
                old,
                new: new.clone(),
            },
        );
    }

    fn collect_config_changes(&mut self, old: &MetadataImage, new: &MetadataImage) {
        let was = old.configs().by_resource_map();
        let is = new.configs().by_resource_map();
        let resources = was
            .diff(is, PartialEq::eq)
            .into_iter()
            .map(|change| match change {
                Change::Added(resource, _)
                | Change::Removed(resource, _)
                | Change::Changed(resource, ..) => resource.clone(),
            });
        self.configs = resources
            .filter(|resource| match resource {
                ConfigResource::Topic(id) => new.topics().by_id(*id).is_some(),
                ConfigResource::Broker(_)
                | ConfigResource::Cluster
                | ConfigResource::Group(_)
                | ConfigResource::ClientMetrics(_) => true,
            })
            .collect();
    }

    fn collect_mirrored_topic_changes(&mut self, old: &MetadataImage, new: &MetadataImage) {
        let was = &old.mirrors().topics;
        let is = &new.mirrors().topics;
        for change in was.diff(is, |was, is| was.phase == is.phase) {
            let (Change::Added(id, _) | Change::Removed(id, _) | Change::Changed(id, ..)) = change;
            if new.topics().by_id(*id).is_some() {
                self.configs.insert(ConfigResource::Topic(*id));
            }
        }
    }

    fn collect_broker_changes(&mut self, old: &MetadataImage, new: &MetadataImage) {
        let was = old.brokers().by_id_map();
        let is = new.brokers().by_id_map();
        for change in was.diff(is, PartialEq::eq) {
            let (id, old, new) = match change {
                Change::Added(id, new) => (id, None, Some(new.clone())),
                Change::Removed(id, old) => (id, Some(old.clone()), None),
                Change::Changed(id, old, new) => (id, Some(old.clone()), Some(new.clone())),
            };
            self.brokers.insert(*id, BrokerDelta { old, new });
        }
    }
}
