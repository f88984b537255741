//! Applies an entry of the quorum's log to an image.
//!
//! An entry is rejected as a whole if it is based on another version of the image, or contains an
//! invalid record. All nodes reject the same entries, because they apply them to the same image
//! (invariant M1).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_storage::time::WallMillis;

use crate::feature::Feature;
use crate::image::{
    ConfigResource, Deletion, DirectoryStatesImage, LastChangeVersion, MetadataImage, MirrorsImage,
};
use crate::record::{Entry, FEATURE, FEATURE_MAX, Record, Resource};
use crate::remote::{StoreHistory, TIERING};
use crate::{ImageVersion, TopicId};

/// Why a record cannot be applied. Except for `Upgrade`, this indicates a bug in the controller
/// that wrote the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The topic does not exist.
    #[error("unknown topic")]
    UnknownTopic,
    /// A topic with that name or id already exists.
    #[error("the topic exists")]
    TopicExists,
    /// The partition does not exist.
    #[error("unknown partition")]
    UnknownPartition,
    /// The broker registration does not exist.
    #[error("unknown broker registration")]
    UnknownBroker,
    /// The named field has an invalid value, or breaks a rule for a partition's epochs or replica
    /// lists (invariants M2 and M3).
    #[error("illegal {0}")]
    Field(&'static str),
    /// This release does not support the feature level, so the node must stop.
    #[error(
        "feature {FEATURE} is at level {0}, but this release supports only levels up to {FEATURE_MAX}: upgrade me by \
         installing a newer ottla"
    )]
    Upgrade(u16),
}

/// Why an entry was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The controller based the entry on a different version of the image.
    #[error("decided on image version {decided_on}, the image is at {version}")]
    Stale {
        /// The version on which the entry was based.
        decided_on: ImageVersion,
        /// The image's actual version.
        version: ImageVersion,
    },
    /// One of the entry's records cannot be applied.
    #[error("record {position}: {reason}")]
    Invalid {
        /// The record's position in the entry.
        position: usize,
        /// Why the record cannot be applied.
        reason: RecordError,
    },
}

/// The result of applying an entry.
#[derive(Clone, Debug)]
pub struct ApplyOutcome {
    /// The new image. If the entry was rejected, only the count of rejections has changed.
    pub image: MetadataImage,
    /// The reason, if the entry was rejected.
    pub rejection: Option<Rejection>,
}

impl MetadataImage {
    /// Applies `entry` to a copy of this image.
    pub fn apply(&self, entry: &Entry) -> ApplyOutcome {
        let decided_on = ImageVersion(entry.decided_on);
        let mut next = self.clone();
        let result = if decided_on == self.version {
            next.apply_records(&entry.records)
        } else {
            Err(Rejection::Stale {
                decided_on,
                version: self.version,
            })
        };
        if let Err(rejection) = result {
            next = self.clone();
            next.rejected = next.rejected.saturating_add(1);
            return ApplyOutcome {
                image: next,
                rejection: Some(rejection),
            };
        }
        next.version = next.version.next();
        ApplyOutcome {
            image: next,
            rejection: None,
        }
    }

    /// Applies records in place, without raising the version. The controller uses this to preview
    /// records before it proposes them.
    ///
    /// # Errors
    /// Returns a [`Rejection`] for an invalid record. The image is then partly updated and must be
    /// discarded.
    pub fn apply_records(&mut self, records: &[Record]) -> Result<(), Rejection> {
        for (position, record) in records.iter().enumerate() {
            self.apply_record(record)
                .map_err(|reason| Rejection::Invalid { position, reason })?;
            if affects_brokers_or_acls(record) {
                self.brokers_and_acls_version = LastChangeVersion(self.version.next());
            }
        }
        self.forget_outdated_syncs();
        Ok(())
    }

    fn apply_record(&mut self, record: &Record) -> Result<(), RecordError> {
        match record {
            Record::FeatureLevel { name, level } => self.apply_feature_level(name, *level),
            Record::BrokerRegistration(registration) => {
                let epoch = self
                    .brokers
                    .register(registration, self.next_broker_epoch)?;
                let next = epoch.next().ok_or(RecordError::Field("broker epoch"))?;
                self.next_broker_epoch = self.next_broker_epoch.max(next);
                Ok(())
            }
            Record::BrokerChange(change) => self.brokers.apply_change(change),
            Record::BrokerRemoval { broker, epoch } => {
                self.brokers.remove(*broker, *epoch)?;
                self.clear_node_status_if_node_removed(*broker);
                self.directory_states.set(*broker, &[], &[])
            }
            Record::DirectoryStates {
                broker,
                full,
                cordoned,
            } => self.directory_states.set(*broker, full, cordoned),
            Record::Node { node, value } => {
                let node =
                    crate::BrokerId::from_wire(*node).ok_or(RecordError::Field("node id"))?;
                self.nodes.set(node, value.as_ref());
                self.clear_node_status_if_node_removed(node.get());
                Ok(())
            }
            Record::Condition(condition) => Arc::make_mut(&mut self.conditions).set(condition),
            Record::Mirror { name, value } => {
                self.mirrors.set(name, value.as_deref());
                Ok(())
            }
            Record::MirrorHistory { name, value } => {
                self.mirrors
                    .find(name)
                    .ok_or(RecordError::Field("mirror"))?;
                self.mirrors.set_mirror_history(name, Some(value));
                Ok(())
            }
            Record::MirrorStanding { name, value } => {
                self.mirrors
                    .find(name)
                    .ok_or(RecordError::Field("mirror"))?;
                self.mirrors.set_standby_state(name, Some(value));
                Ok(())
            }
            Record::Site(site) => {
                self.mirrors.set_own_state_as_mirror_source(site);
                Ok(())
            }
            Record::MirroredTopic { topic, value } => {
                let id = parse_topic_id(topic)?;
                self.existing_or_kept(id).ok_or(RecordError::UnknownTopic)?;
                self.mirrors.set_mirrored_topic(id, Some(value));
                Ok(())
            }
            Record::StoreHistory(history) => {
                self.remote.set_object_store_history(history);
                Ok(())
            }
            Record::RemoteStore(store) => {
                self.remote.set_object_store(store);
                Ok(())
            }
            Record::RemoteLog {
                topic,
                partition,
                value,
            } => {
                let id = parse_topic_id(topic)?;
                let topic = self.existing_or_kept(id).ok_or(RecordError::UnknownTopic)?;
                let partition = crate::PartitionIndex::from_wire(*partition)
                    .filter(|it| topic.partition(*it).is_some());
                self.remote.set_remote_log(
                    (id, partition.ok_or(RecordError::UnknownPartition)?),
                    Some(value),
                );
                Ok(())
            }
            Record::Backup { moment_ms, value } => {
                self.remote
                    .set_backup(*moment_ms, value.as_deref().copied());
                Ok(())
            }
            Record::Topic { id, name } => self.topics.create(parse_topic_id(id)?, name),
            Record::Partition {
                topic,
                partition,
                state,
            } => self
                .topics
                .create_partition(parse_topic_id(topic)?, *partition, state),
            Record::PartitionChange(change) => self.topics.change_partition(change),
            Record::UncleanElection {
                topic,
                partition,
                leader_epoch,
            } => self
                .topics
                .set_unclean_election_epoch(*topic, *partition, *leader_epoch),
            Record::OutsiderElection {
                topic,
                partition,
                leader_epoch,
            } => self
                .topics
                .set_outsider_election_epoch(*topic, *partition, *leader_epoch),
            Record::Handover {
                topic,
                partition,
                is_asked,
            } => self
                .topics
                .set_leader_handover_pending(*topic, *partition, *is_asked),
            Record::TopicRemoval { id } => self.remove_topic(parse_topic_id(id)?),
            Record::TopicDeletion {
                id,
                name,
                deleted_at,
                kept_until,
                next_broker_epoch,
                next_producer_id,
            } => {
                self.topics.cancel_leader_handovers(parse_topic_id(id)?)?;
                let topic = self.topics.remove(parse_topic_id(id)?)?;
                self.deletions.insert(Deletion {
                    id: topic.id(),
                    name: name.as_str().into(),
                    former_names: BTreeSet::new(),
                    deleted_at: WallMillis::from_millis(*deleted_at),
                    kept_until: WallMillis::from_millis(*kept_until),
                    next_broker_epoch: *next_broker_epoch,
                    next_producer_id: *next_producer_id,
                    topic: Some(topic),
                    markers: BTreeMap::new(),
                });
                Ok(())
            }
            Record::TopicRestoration { id, name } => self.restore_topic(parse_topic_id(id)?, name),
            Record::TopicPurge { id, purged_at } => {
                self.purge_topic(parse_topic_id(id)?, *purged_at)
            }
            Record::DeferredMarker {
                topic,
                producer_id,
                marker,
            } => self
                .deletions
                .modify_deletion(parse_topic_id(topic)?, |deletion| {
                    deletion.markers.insert(*producer_id, marker.clone());
                }),
            Record::Config {
                resource,
                key,
                value,
            } => self.apply_config_record(resource, key, value.as_deref()),
            Record::ProducerIds { next, .. } => {
                if *next <= self.next_producer_id {
                    return Err(RecordError::Field("producer ids"));
                }
                self.next_producer_id = *next;
                Ok(())
            }
            Record::Credential {
                user,
                hash,
                credential,
            } => {
                self.users.set_credential(user, *hash, credential.as_ref());
                Ok(())
            }
            Record::Administrator { user } => {
                self.users.set_administrator(user.as_deref());
                Ok(())
            }
            Record::Acl { acl, is_present } => {
                if *is_present {
                    self.acls.insert(acl);
                } else {
                    self.acls.remove(acl);
                }
                Ok(())
            }
            Record::Quota { entity, key, value } => {
                self.quotas.set(entity, *key, *value);
                Ok(())
            }
        }
    }

    fn remove_topic(&mut self, id: TopicId) -> Result<(), RecordError> {
        self.topics.remove(id)?;
        self.mirrors.set_mirrored_topic(id, None);
        self.remote.remove_topic(id);
        self.deletions.remove(id);
        self.configs.remove_resource(&ConfigResource::Topic(id));
        Ok(())
    }

    fn restore_topic(&mut self, id: TopicId, name: &str) -> Result<(), RecordError> {
        let kept = self.deletions.modify_deletion(id, |it| it.topic.take())?;
        let kept = kept.ok_or(RecordError::TopicExists)?;
        self.topics.reinsert_removed_topic(&kept, name)
    }

    fn purge_topic(&mut self, id: TopicId, purged_at: Option<i64>) -> Result<(), RecordError> {
        let deletion = self.deletions.remove(id).ok_or(RecordError::UnknownTopic)?;
        if deletion.topic.is_none() {
            return purged_at.map_or(Ok(()), |_| Err(RecordError::UnknownTopic));
        }
        self.configs.remove_resource(&ConfigResource::Topic(id));
        self.mirrors.set_mirrored_topic(id, None);
        self.remote.remove_topic(id);
        if let Some(purged_at) = purged_at {
            self.deletions.insert(Deletion {
                kept_until: WallMillis::from_millis(purged_at),
                next_producer_id: 0,
                topic: None,
                markers: BTreeMap::new(),
                name: deletion.name.clone(),
                former_names: BTreeSet::new(),
                ..*deletion
            });
        }
        Ok(())
    }

    fn apply_feature_level(&mut self, name: &str, level: u16) -> Result<(), RecordError> {
        if name == FEATURE && level > FEATURE_MAX {
            return Err(RecordError::Upgrade(level));
        }
        let lacks = |feature: Feature| name == FEATURE && !feature.exists_at(level);
        if lacks(Feature::Repair) && self.supports(Feature::Repair) {
            self.topics.clear_unclean_election_epochs()?;
        }
        if lacks(Feature::OutsiderElections) && self.supports(Feature::OutsiderElections) {
            self.lower_partitions_below_level_29()?;
        }
        if lacks(Feature::DirectoryStates) {
            self.directory_states = DirectoryStatesImage::default();
        }
        if lacks(Feature::Standby) {
            self.mirrors.clear_standby_state();
        }
        if lacks(Feature::Failover) {
            self.mirrors.forget_mirror_histories();
        }
        if lacks(Feature::Stamps) {
            self.remote
                .set_object_store_history(&StoreHistory::default());
        }
        if lacks(Feature::MoveThrottles) {
            Arc::make_mut(&mut self.conditions).throttles =
                super::move_throttles::ReassignmentThrottlesImage::default();
        }
        if lacks(Feature::SpreadVotes) {
            self.nodes.remove_pins();
        }
        if lacks(Feature::Checkups) {
            self.conditions = Arc::default();
        }
        if lacks(Feature::Mirrors) {
            self.mirrors = MirrorsImage::default();
        }
        if lacks(Feature::Remote) {
            self.remote = super::RemoteImage::default();
        }
        self.features.insert(name.to_owned(), level);
        Ok(())
    }

    /// Deleted topics that can be restored are cleared too, because snapshots contain them.
    fn lower_partitions_below_level_29(&mut self) -> Result<(), RecordError> {
        let topics = self.topics.clone();
        for cleared in topics.iter().filter_map(|it| it.below_level_29()) {
            self.topics.remove(cleared.id())?;
            self.topics
                .reinsert_removed_topic(&cleared, cleared.name())?;
        }
        let deletions = self.deletions.clone();
        let kept = deletions.iter().filter_map(|it| it.topic.as_ref());
        for cleared in kept.filter_map(|it| it.below_level_29()) {
            self.deletions
                .modify_deletion(cleared.id(), |it| it.topic = Some(Arc::new(cleared)))?;
        }
        Ok(())
    }

    fn apply_config_record(
        &mut self,
        resource: &Resource,
        key: &str,
        value: Option<&str>,
    ) -> Result<(), RecordError> {
        let resource =
            ConfigResource::from_record(resource).ok_or(RecordError::Field("config resource"))?;
        if let ConfigResource::Topic(id) = resource
            && self.topics.by_id(id).is_none()
            && self.deletions.kept(id).is_none()
        {
            return Err(RecordError::UnknownTopic);
        }
        if let ConfigResource::Topic(id) = resource
            && key == TIERING
            && value != Some("true")
        {
            self.remote.remove_topic(id);
        }
        self.configs.set(resource, key, value);
        Ok(())
    }
}

fn affects_brokers_or_acls(record: &Record) -> bool {
    if let Record::Config { key, .. } = record {
        // `min.insync.replicas` counts as a change to the brokers, because it affects whether a
        // slow or unreachable broker may join an ISR.
        return key == super::conditions::MIN_INSYNC_REPLICAS_KEY;
    }
    matches!(
        record,
        Record::FeatureLevel { .. }
            | Record::BrokerRegistration(_)
            | Record::BrokerChange(_)
            | Record::BrokerRemoval { .. }
            | Record::DirectoryStates { .. }
            | Record::Condition(_)
            | Record::Administrator { .. }
            | Record::Acl { .. }
    )
}

fn parse_topic_id(bytes: &[u8; 16]) -> Result<TopicId, RecordError> {
    TopicId::from_wire(*bytes).ok_or(RecordError::UnknownTopic)
}
