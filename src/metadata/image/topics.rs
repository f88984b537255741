//! Topics by id and by name, with their partitions.

use std::sync::Arc;

use crate::image::cow_map::CowMap;
use crate::image::digest::Digest;
use crate::image::load::{BrokerLoad, PartitionCountsByBroker};
use crate::image::{PartitionImage, RecordError};
use crate::record::{PartitionChange, PartitionState, Record};
use crate::{BrokerId, PartitionIndex, TopicId};

/// One topic.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicImage {
    id: TopicId,
    name: Arc<str>,
    partitions: CowMap<PartitionIndex, Arc<PartitionImage>>,
}

impl TopicImage {
    /// The topic's id.
    pub const fn id(&self) -> TopicId {
        self.id
    }

    /// The topic's name.
    pub const fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The number of partitions. They are numbered consecutively from 0.
    pub const fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// The partition with this index.
    pub fn partition(&self, index: PartitionIndex) -> Option<&Arc<PartitionImage>> {
        self.partitions.find(&index)
    }

    /// Every partition, sorted by index.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionIndex, &Arc<PartitionImage>)> {
        self.partitions
            .iter()
            .map(|(index, partition)| (*index, partition))
    }

    /// The number of replicas of the first partition, excluding any that a reassignment is still
    /// adding.
    pub fn replication_factor(&self) -> usize {
        self.partitions
            .find(&PartitionIndex::ZERO)
            .map_or(0, |first| first.settled_count())
    }

    pub(crate) const fn partition_map(&self) -> &CowMap<PartitionIndex, Arc<PartitionImage>> {
        &self.partitions
    }

    fn digest_of_id_and_name(&self) -> u64 {
        let mut digest = Digest::new(1);
        digest.write_uuid(self.id.to_bytes());
        digest.write_str(&self.name);
        digest.finish()
    }

    /// The digest of the topic and all its partitions.
    pub(super) fn digest_with_partitions(&self) -> u64 {
        let partitions = self.partitions();
        let digests = partitions.map(|(index, partition)| partition.digest(self.id, index));
        digests.fold(self.digest_of_id_and_name(), u64::wrapping_add)
    }

    /// The topic as the feature levels below 29 store it, or `None` if that makes no difference.
    pub(super) fn below_level_29(&self) -> Option<Self> {
        let mut cleared = None;
        for (index, old) in self.partitions() {
            if let Some(new) = old.below_level_29() {
                let topic = cleared.get_or_insert_with(|| self.clone());
                topic.partitions.insert(index, Arc::new(new));
            }
        }
        cleared
    }

    pub(super) fn append_records(&self, records: &mut Vec<Record>) {
        let id = self.id.to_bytes();
        records.push(Record::Topic {
            id,
            name: self.name.to_string(),
        });
        for (index, partition) in self.partitions() {
            records.push(Record::Partition {
                topic: id,
                partition: index.get(),
                state: partition.to_record(),
            });
            records.extend(
                partition
                    .unclean_epoch
                    .map(|epoch| Record::UncleanElection {
                        topic: id,
                        partition: index.get(),
                        leader_epoch: epoch.get(),
                    }),
            );
            records.extend(
                partition
                    .outsider_epoch
                    .map(|epoch| Record::OutsiderElection {
                        topic: id,
                        partition: index.get(),
                        leader_epoch: epoch.get(),
                    }),
            );
            records.extend(partition.is_handing_over.then_some(Record::Handover {
                topic: id,
                partition: index.get(),
                is_asked: true,
            }));
        }
    }
}

/// All topics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicsImage {
    by_id: CowMap<TopicId, Arc<TopicImage>>,
    by_name: CowMap<Arc<str>, TopicId>,
    /// An index for finding topic names that collide because they differ only in '.' versus '_'. It
    /// holds `(squashed_name(name), name)` for every topic whose name contains either character.
    squashed: CowMap<(Arc<str>, Arc<str>), ()>,
    partition_count: usize,
    loads: PartitionCountsByBroker,
    digest: u64,
}

/// Replaces '.' with '_'. Topic names must be unique in this form, because older tools treat the
/// two characters alike in metric names.
pub(crate) fn squashed_name(name: &str) -> String {
    name.replace('.', "_")
}

impl TopicsImage {
    /// How many topics there are.
    pub const fn count(&self) -> usize {
        self.by_id.len()
    }

    /// The total number of partitions in all topics.
    pub const fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// The broker's replica and leadership counts, whether or not it is registered.
    pub fn load(&self, broker: BrokerId) -> BrokerLoad {
        self.loads.counts_of_broker(broker)
    }

    /// The replica and leadership counts of every broker that has a replica.
    pub fn loads(&self) -> impl Iterator<Item = (BrokerId, BrokerLoad)> {
        self.loads.iter()
    }

    /// The topic with this id.
    pub fn by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.by_id.find(&id)
    }

    /// The topic called `name`.
    pub fn by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_id(*self.by_name.find(name)?)
    }

    /// Every topic, sorted by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_id.iter().map(|(_, topic)| topic)
    }

    /// Every topic, sorted by name.
    pub fn iter_by_name(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_name.iter().filter_map(|(_, id)| self.by_id(*id))
    }

    /// The topics from `name` on, sorted by name.
    pub fn iter_from_name(&self, name: &str) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_name
            .iter_from(name)
            .filter_map(|(_, id)| self.by_id(*id))
    }

    /// The name of another topic that differs from `name` only in '.' and '_'.
    pub fn colliding_name(&self, name: &str) -> Option<&Arc<str>> {
        let squashed: Arc<str> = squashed_name(name).into();
        let from = (squashed.clone(), Arc::from(""));
        self.squashed
            .iter_from(&from)
            .map(|(key, ())| key)
            .take_while(|(key, _)| *key == squashed)
            .map(|(_, other)| other)
            .find(|other| &***other != name)
    }

    pub(crate) const fn by_id_map(&self) -> &CowMap<TopicId, Arc<TopicImage>> {
        &self.by_id
    }

    pub(super) const fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn create(&mut self, id: TopicId, name: &str) -> Result<(), RecordError> {
        self.insert(id, name, CowMap::default())
    }

    /// Reinserts a removed topic, possibly under a different name.
    pub(super) fn reinsert_removed_topic(
        &mut self,
        topic: &TopicImage,
        name: &str,
    ) -> Result<(), RecordError> {
        self.insert(topic.id, name, topic.partitions.clone())
    }

    fn insert(
        &mut self,
        id: TopicId,
        name: &str,
        partitions: CowMap<PartitionIndex, Arc<PartitionImage>>,
    ) -> Result<(), RecordError> {
        if name.is_empty() || self.by_name.find(name).is_some() || self.by_id(id).is_some() {
            return Err(RecordError::TopicExists);
        }
        let name: Arc<str> = name.into();
        let topic = TopicImage {
            id,
            name: name.clone(),
            partitions,
        };
        self.partition_count += topic.partition_count();
        for (_, partition) in topic.partitions() {
            self.loads.add_partition(partition);
        }
        self.digest = self.digest.wrapping_add(topic.digest_with_partitions());
        if let Some(key) = name_collision_key(&name) {
            self.squashed.insert(key, ());
        }
        self.by_name.insert(name, id);
        self.by_id.insert(id, Arc::new(topic));
        Ok(())
    }

    pub(super) fn remove(&mut self, id: TopicId) -> Result<Arc<TopicImage>, RecordError> {
        let topic = self.by_id.remove(&id).ok_or(RecordError::UnknownTopic)?;
        self.by_name.remove(&*topic.name);
        if let Some(key) = name_collision_key(&topic.name) {
            self.squashed.remove(&key);
        }
        self.partition_count -= topic.partition_count();
        for (_, partition) in topic.partitions() {
            self.loads.subtract_partition(partition);
        }
        self.digest = self.digest.wrapping_sub(topic.digest_with_partitions());
        Ok(topic)
    }

    pub(super) fn create_partition(
        &mut self,
        id: TopicId,
        index: i32,
        state: &PartitionState,
    ) -> Result<(), RecordError> {
        let partition = Arc::new(PartitionImage::from_record(state)?);
        let topic = self.topic_mut(id)?;
        let index = PartitionIndex::from_wire(index)
            .filter(|index| index.position() == topic.partitions.len())
            .ok_or(RecordError::Field("partition index"))?;
        let digest = partition.digest(id, index);
        topic.partitions.insert(index, partition.clone());
        self.loads.add_partition(&partition);
        self.partition_count += 1;
        self.digest = self.digest.wrapping_add(digest);
        Ok(())
    }

    pub(super) fn change_partition(&mut self, change: &PartitionChange) -> Result<(), RecordError> {
        self.replace_partition(change.topic, change.partition, |old| {
            old.with_change(change)
        })
    }

    pub(super) fn set_unclean_election_epoch(
        &mut self,
        topic: [u8; 16],
        partition: i32,
        leader_epoch: i32,
    ) -> Result<(), RecordError> {
        self.replace_partition(topic, partition, |old| {
            old.with_unclean_election_epoch(leader_epoch)
        })
    }

    pub(super) fn set_outsider_election_epoch(
        &mut self,
        topic: [u8; 16],
        partition: i32,
        leader_epoch: i32,
    ) -> Result<(), RecordError> {
        self.replace_partition(topic, partition, |old| {
            old.with_outsider_election_epoch(leader_epoch)
        })
    }

    pub(super) fn set_leader_handover_pending(
        &mut self,
        topic: [u8; 16],
        partition: i32,
        is_pending: bool,
    ) -> Result<(), RecordError> {
        self.replace_partition(topic, partition, |old| {
            Ok(old.with_leader_handover_pending(is_pending))
        })
    }

    /// Cancels the pending leadership handovers of a topic that is being deleted. No broker would
    /// complete a handover of a deleted topic.
    pub(super) fn cancel_leader_handovers(&mut self, id: TopicId) -> Result<(), RecordError> {
        let topic = self.by_id(id).ok_or(RecordError::UnknownTopic)?;
        let handing_over = topic.partitions().filter(|(_, it)| it.is_handing_over);
        let handing_over: Vec<_> = handing_over.map(|(index, _)| index.get()).collect();
        for partition in handing_over {
            self.set_leader_handover_pending(id.to_bytes(), partition, false)?;
        }
        Ok(())
    }

    /// Clears `unclean_epoch` in every partition, for a downgrade to a feature level that cannot
    /// store that field.
    pub(super) fn clear_unclean_election_epochs(&mut self) -> Result<(), RecordError> {
        let before = self.clone();
        for topic in before.iter() {
            let partitions = topic.partitions();
            for (index, _) in partitions.filter(|(_, old)| old.unclean_epoch.is_some()) {
                self.replace_partition(topic.id.to_bytes(), index.get(), |old| {
                    Ok(PartitionImage {
                        unclean_epoch: None,
                        ..old.clone()
                    })
                })?;
            }
        }
        Ok(())
    }

    fn replace_partition(
        &mut self,
        topic: [u8; 16],
        partition: i32,
        change: impl FnOnce(&PartitionImage) -> Result<PartitionImage, RecordError>,
    ) -> Result<(), RecordError> {
        let id = TopicId::from_wire(topic).ok_or(RecordError::UnknownTopic)?;
        let index = PartitionIndex::from_wire(partition).ok_or(RecordError::UnknownPartition)?;
        let topic = self.topic_mut(id)?;
        let slot = topic.partitions.find_mut(&index);
        let slot = slot.ok_or(RecordError::UnknownPartition)?;
        let new = Arc::new(change(slot)?);
        let old = std::mem::replace(slot, new.clone());
        self.loads.add_partition(&new);
        self.loads.subtract_partition(&old);
        let was = old.digest(id, index);
        let is = new.digest(id, index);
        self.digest = self.digest.wrapping_sub(was).wrapping_add(is);
        Ok(())
    }

    fn topic_mut(&mut self, id: TopicId) -> Result<&mut TopicImage, RecordError> {
        let topic = self.by_id.find_mut(&id).ok_or(RecordError::UnknownTopic)?;
        Ok(Arc::make_mut(topic))
    }
}

fn name_collision_key(name: &Arc<str>) -> Option<(Arc<str>, Arc<str>)> {
    name.contains(['.', '_'])
        .then(|| (squashed_name(name).into(), name.clone()))
}
