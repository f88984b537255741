//! What the brokers have reported about their logs and their free space.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_balance::Space;
use ottla_metadata::{BrokerId, MetadataImage};

use crate::PartitionKey;
use crate::command::LogSizes;

/// One measurement of the brokers' disks.
#[derive(Clone, Debug)]
pub struct Disks {
    /// The metadata at the start of the measurement. The free space does not yet reflect a replica
    /// that was not in sync then.
    image: Arc<MetadataImage>,
    sizes: LogSizes,
    /// The sizes of the logs on brokers that were not in sync.
    partial: BTreeMap<(PartitionKey, BrokerId), u64>,
    spaces: BTreeMap<BrokerId, Space>,
    /// The brokers whose offline replicas are explained by a failed directory.
    pub failed: BTreeSet<BrokerId>,
}

impl Disks {
    /// Begins a measurement.
    pub fn new(image: Arc<MetadataImage>) -> Self {
        Self {
            image,
            sizes: LogSizes::default(),
            partial: BTreeMap::new(),
            spaces: BTreeMap::new(),
            failed: BTreeSet::new(),
        }
    }

    /// A measurement in which every broker has answered, and none knows its free space.
    pub fn of_sizes(image: &MetadataImage, sizes: LogSizes) -> Self {
        let brokers = image.brokers().iter();
        Self {
            sizes,
            spaces: brokers.map(|it| (it.id, Space::default())).collect(),
            ..Self::new(Arc::new(image.clone()))
        }
    }

    /// Adds a broker's answer, with the size of each of its logs.
    pub fn add(&mut self, broker: BrokerId, space: Space, logs: &[(PartitionKey, u64)]) {
        self.spaces.insert(broker, space);
        let load = self.image.topics().load(broker);
        let sizes = Arc::make_mut(&mut self.sizes);
        for &(key, bytes) in logs {
            let largest = sizes.entry(key).or_default();
            *largest = bytes.max(*largest);
            if load.in_sync < load.replicas {
                self.partial.insert((key, broker), bytes);
            }
        }
    }

    /// Whether a broker has started, or a directory has changed its state, since the measurement.
    pub fn is_outdated(&self, image: &MetadataImage) -> bool {
        let mut active = image.brokers().iter().filter(|it| it.is_active());
        active.any(|it| {
            self.image.brokers().find(it.id) != Some(it)
                || self.image.directory_states(it.id) != image.directory_states(it.id)
                || self.image.assignments(it.id) != image.assignments(it.id)
        })
    }

    pub(super) fn is_like(&self, other: &Self) -> bool {
        let mut spaces = self.spaces.values().zip(other.spaces.values());
        self.spaces.keys().eq(other.spaces.keys())
            && spaces.all(|(own, others)| own.is_like(others))
            && self.failed == other.failed
            && self.sizes == other.sizes
    }

    /// `None` if the broker has not answered.
    pub(crate) fn space(&self, broker: BrokerId) -> Option<&Space> {
        self.spaces.get(&broker)
    }

    /// The size of the partition's largest replica. A partition that nobody has listed is new.
    pub(crate) fn size(&self, key: PartitionKey) -> u64 {
        self.sizes.get(&key).copied().unwrap_or(0)
    }

    /// The bytes that a replica has taken or will take beyond what was measured.
    pub(crate) fn unmeasured_bytes(&self, key: PartitionKey, broker: BrokerId) -> u64 {
        let (topic, index) = key;
        let topic = self.image.topics().by_id(topic);
        let measured = topic.and_then(|it| it.partition(index));
        if measured.is_some_and(|it| it.isr.contains(&broker)) {
            return 0;
        }
        let present = self.partial.get(&(key, broker)).copied().unwrap_or(0);
        self.size(key).saturating_sub(present)
    }
}
