//! The image: the cluster's complete metadata at one version. Pure: it uses no I/O and no clock.
//!
//! Applying an entry of the quorum's log to an image produces a new image. This is cheap, because
//! the maps consist of chunks that clones share, so a change copies only a few small chunks.
//!
//! - [`MetadataImage::apply`] never fails. It either applies the entry, or rejects it and only
//!   counts the rejection. The result depends on nothing but the image and the entry (invariant
//!   M1).
//! - The digest depends only on the image's content, and is updated incrementally.

mod acls;
mod apply;
mod assignments;
mod brokers;
mod conditions;
mod configs;
pub(crate) mod cow_map;
mod deletions;
mod digest;
mod directory_states;
mod durability;
mod load;
mod mirrors;
mod move_throttles;
mod nodes;
mod partition;
mod quotas;
mod recovery;
mod remote;
mod replica_directory;
mod topics;
mod users;

use std::collections::BTreeMap;

use crate::feature::Feature;
use crate::record::{FEATURE, Record};
use crate::{BrokerEpoch, BrokerId, ImageVersion, TopicId};

pub use acls::AclsImage;
pub use apply::{ApplyOutcome, RecordError, Rejection};
pub use assignments::{ASSIGNMENTS, Assignments};
pub use brokers::{BrokerImage, BrokersImage, FeatureRange};
pub use conditions::{Ailment, Condition};
pub use configs::{
    CLUSTER_ID, ConfigResource, ConfigsImage, HAD_FIRST_ADMINISTRATOR, HAD_FIRST_USERS, Overrides,
};
pub use deletions::{Deletion, DeletionsImage};
pub use directory_states::{DirectoryStates, Vacancy};
pub use load::BrokerLoad;
pub use mirrors::MirrorsImage;
pub use move_throttles::{MoveThrottle, MoveThrottleChange};
pub use partition::{PartitionImage, RecoveryState, is_under_replicated};
pub use quotas::QuotasImage;
pub use recovery::{COUNTER_MARGIN, KEEPING_SETTINGS, QuorumRecovery, SurvivingLog};
pub use remote::RemoteImage;
pub use replica_directory::ReplicaDirectory;
pub(crate) use topics::squashed_name;
pub use topics::{TopicImage, TopicsImage};
pub use users::UsersImage;

use digest::Digest;
use directory_states::DirectoryStatesImage;

/// The cluster's complete metadata at one version.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataImage {
    version: ImageVersion,
    rejected: u64,
    features: BTreeMap<String, u16>,
    brokers: BrokersImage,
    nodes: nodes::NodesImage,
    topics: TopicsImage,
    deletions: DeletionsImage,
    configs: ConfigsImage,
    users: UsersImage,
    acls: AclsImage,
    quotas: QuotasImage,
    directory_states: DirectoryStatesImage,
    pub(crate) conditions: std::sync::Arc<conditions::NodeAndTopicStatusImage>,
    mirrors: MirrorsImage,
    remote: RemoteImage,
    next_broker_epoch: BrokerEpoch,
    next_producer_id: i64,
    brokers_and_acls_version: LastChangeVersion,
}

/// The image version at which this process last saw some part of the metadata change. Nodes with
/// identical metadata can have different values here. All values of this type therefore compare
/// equal, so that such nodes' images still compare equal.
#[derive(Clone, Copy, Debug, Default)]
struct LastChangeVersion(ImageVersion);

impl PartialEq for LastChangeVersion {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl MetadataImage {
    /// A version that changes whenever the brokers, the ACLs, the first administrator or the
    /// feature levels change. It may also change at other times. Compare it only between images of
    /// the same node: it is not part of the digest or of a snapshot.
    pub const fn brokers_and_acls_version(&self) -> ImageVersion {
        self.brokers_and_acls_version.0
    }

    /// The number of metadata log entries that were applied to this image, not counting rejected
    /// entries.
    pub const fn version(&self) -> ImageVersion {
        self.version
    }

    /// The number of metadata log entries that were rejected as stale or invalid.
    pub const fn rejected(&self) -> u64 {
        self.rejected
    }

    /// The level of `ottla.version`, or 0 in a new cluster that has no level yet.
    pub fn feature_level(&self) -> u16 {
        self.features.get(FEATURE).copied().unwrap_or(0)
    }

    /// The registered brokers.
    pub const fn brokers(&self) -> &BrokersImage {
        &self.brokers
    }

    /// The topics.
    pub const fn topics(&self) -> &TopicsImage {
        &self.topics
    }

    /// The recent topic deletions, including the deleted topics that can still be restored.
    pub const fn deletions(&self) -> &DeletionsImage {
        &self.deletions
    }

    /// Whether the image still remembers that the topic was deleted and then purged (removed for
    /// good).
    pub fn is_purged(&self, id: TopicId) -> bool {
        let deletion = self.deletions.find(id);
        deletion.is_some_and(|it| it.topic.is_none()) && self.topics.by_id(id).is_none()
    }

    /// The dynamic configs.
    pub const fn configs(&self) -> &ConfigsImage {
        &self.configs
    }

    pub const fn users(&self) -> &UsersImage {
        &self.users
    }

    pub const fn acls(&self) -> &AclsImage {
        &self.acls
    }

    pub const fn quotas(&self) -> &QuotasImage {
        &self.quotas
    }

    /// The mirrors, which copy topics from other clusters into this one.
    pub const fn mirrors(&self) -> &MirrorsImage {
        &self.mirrors
    }

    /// The broker epoch that the next registration will get.
    pub const fn next_broker_epoch(&self) -> BrokerEpoch {
        self.next_broker_epoch
    }

    /// The lowest producer id that has not been allocated.
    pub const fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// A topic's dynamic configs, if it has any.
    pub fn topic_overrides(&self, topic: TopicId) -> Option<&Overrides> {
        self.configs.find(&ConfigResource::Topic(topic))
    }

    /// A broker's dynamic configs, if it has any.
    pub fn broker_overrides(&self, broker: BrokerId) -> Option<&Overrides> {
        self.configs.find(&ConfigResource::Broker(broker))
    }

    /// Whether the cluster-wide configs contain the key `mark`, such as [`HAD_FIRST_ADMINISTRATOR`]
    /// or [`HAD_FIRST_USERS`].
    pub fn has_mark(&self, mark: &str) -> bool {
        self.cluster_overrides()
            .is_some_and(|values| values.contains_key(mark))
    }

    /// The dynamic defaults of all brokers, if there are any.
    pub fn cluster_overrides(&self) -> Option<&Overrides> {
        self.configs.find(&ConfigResource::Cluster)
    }

    /// The cluster id that the operator chose, if it differs from the id in the data directories.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_overrides()?
            .get(CLUSTER_ID)
            .map(String::as_str)
    }

    /// A group's dynamic configs, if it has any.
    pub fn group_overrides(&self, group: &str) -> Option<&Overrides> {
        self.configs.find(&ConfigResource::Group(group.into()))
    }

    /// Whether the broker leads at least one partition.
    pub fn leads_any(&self, broker: BrokerId) -> bool {
        self.topics.load(broker).led > 0
    }

    /// A hash of the image's version and content, used to detect diverging nodes (invariant M1).
    ///
    /// It omits the count of rejected entries. A rejection does not change the version, so two
    /// nodes at the same version can have different counts.
    pub fn digest(&self) -> u64 {
        let mut digest = Digest::new(0);
        digest.write_u64(self.version.0);
        digest.write_u64(self.next_broker_epoch.get().cast_unsigned());
        digest.write_u64(self.next_producer_id.cast_unsigned());
        for (name, level) in &self.features {
            digest.write_str(name);
            digest.write_u64(u64::from(*level));
        }
        digest.write_u64(self.brokers.digest());
        digest.write_u64(self.topics.digest());
        digest.write_u64(self.configs.digest());
        // Older releases lack the following parts, so each part is hashed only if it is enabled or
        // non-empty. An image that does not use them then has the same digest as in older releases
        // and in their snapshots.
        if self.supports(Feature::Security) {
            digest.write_u64(self.users.digest());
            digest.write_u64(self.acls.digest());
            digest.write_u64(self.quotas.digest());
        }
        if !self.deletions.is_empty() {
            digest.write_u64(self.deletions.digest());
        }
        if let Some(nodes) = self.nodes.digest() {
            digest.write_u64(nodes);
        }
        if let Some(states) = self.directory_states.digest() {
            digest.write_u64(states);
        }
        if let Some(conditions) = self.conditions.digest {
            digest.write_u64(conditions);
        }
        if let Some(throttles) = self.conditions.throttles.digest() {
            digest.write_u64(throttles);
        }
        if self.mirrors.revision() != 0 {
            digest.write_u64(self.mirrors.revision());
        }
        if self.remote.digest != 0 {
            digest.write_u64(self.remote.digest);
        }
        digest.finish()
    }

    /// The records that rebuild this image from an empty image. Equal images produce equal lists. A
    /// snapshot stores the counters separately: the version, the number of rejected entries, the
    /// next broker epoch and the next producer id.
    pub fn to_records(&self) -> Vec<Record> {
        let features = self.features.iter();
        let features = features.map(|(name, level)| Record::FeatureLevel {
            name: name.clone(),
            level: *level,
        });
        let mut records: Vec<Record> = features.collect();
        self.brokers.append_records(&mut records);
        records.extend(self.directory_states.records());
        self.deletions
            .append_topic_and_deletion_records(&self.topics, &mut records);
        self.configs.append_records(&mut records);
        records.extend(self.security_records(true));
        records.extend(self.mirrors.records());
        records.extend(self.remote.records());
        records.extend(self.conditions.records());
        records.extend(self.nodes().map(|(id, value)| Record::Node {
            node: id.get(),
            value: Some(value.clone()),
        }));
        records
    }

    /// The records that create all users, ACLs and quotas, or that remove them if `is_present` is
    /// false.
    pub fn security_records(&self, is_present: bool) -> impl Iterator<Item = Record> {
        let credentials = self.users.iter();
        let credentials = credentials.map(move |(user, hash, credential)| Record::Credential {
            user: user.to_owned(),
            hash,
            credential: is_present.then(|| credential.clone()),
        });
        let administrator = self
            .users
            .administrator()
            .map(|user| Record::Administrator {
                user: is_present.then(|| user.to_owned()),
            });
        let acls = self.acls.iter().map(move |acl| Record::Acl {
            acl: acl.clone(),
            is_present,
        });
        let quotas = self.quotas.iter();
        let quotas = quotas.map(move |(entity, key, value)| Record::Quota {
            entity: entity.clone(),
            key,
            value: is_present.then_some(value),
        });
        credentials.chain(administrator).chain(acls).chain(quotas)
    }

    /// Restores the counters that [`MetadataImage::to_records`] omits.
    pub(crate) fn with_counters_from_snapshot(
        mut self,
        version: ImageVersion,
        rejected: u64,
        next_broker_epoch: BrokerEpoch,
        next_producer_id: i64,
    ) -> Self {
        self.version = version;
        self.brokers_and_acls_version = LastChangeVersion(version);
        self.rejected = rejected;
        self.next_broker_epoch = next_broker_epoch;
        self.next_producer_id = next_producer_id;
        self
    }
}

#[cfg(test)]
pub(crate) mod tests;
