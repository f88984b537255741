//! The dynamic configs of each resource. Values are stored as text and are not checked here: the
//! controller has already validated them.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::image::cow_map::CowMap;
use crate::image::digest::Digest;
use crate::image::durability::requires_durability;
use crate::record::{Record, Resource};
use crate::{BrokerId, TopicId, schedules};

/// The dynamic configs of one resource, as a map from keys to normalised values.
pub type Overrides = BTreeMap<String, String>;

/// The key of the cluster config that holds the cluster id shown to clients. The config exists if
/// the operator chose an id that is not in Kafka's format. It is written when the cluster is
/// created, and never changes.
pub const CLUSTER_ID: &str = "cluster.id";
/// An internal flag among the cluster's configs. It records that the first administrator was
/// created, so that a restart does not recreate that user after its deletion.
pub const HAD_FIRST_ADMINISTRATOR: &str = "cluster.had.first.administrator";
/// An internal flag among the cluster's configs. It records that the initial users from a node's
/// environment variables were created, so that a restart does not recreate deleted users.
pub const HAD_FIRST_USERS: &str = "cluster.had.first.users";

/// The resource to which a dynamic config applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    /// A topic.
    Topic(TopicId),
    /// One broker.
    Broker(BrokerId),
    /// All brokers.
    Cluster,
    /// A consumer group or a share group, whether it exists or not.
    Group(Arc<str>),
    /// A subscription to clients' metrics.
    ClientMetrics(Arc<str>),
}

impl ConfigResource {
    pub(super) fn from_record(resource: &Resource) -> Option<Self> {
        match resource {
            Resource::Topic(id) => TopicId::from_wire(*id).map(Self::Topic),
            Resource::Broker(id) => BrokerId::from_wire(*id).map(Self::Broker),
            Resource::Cluster => Some(Self::Cluster),
            Resource::Group(name) => Some(Self::Group(name.as_str().into())),
            Resource::ClientMetrics(name) => Some(Self::ClientMetrics(name.as_str().into())),
        }
    }

    /// Converts the resource to the form used in records.
    pub fn to_record(&self) -> Resource {
        match self {
            Self::Topic(id) => Resource::Topic(id.to_bytes()),
            Self::Broker(id) => Resource::Broker(id.get()),
            Self::Cluster => Resource::Cluster,
            Self::Group(name) => Resource::Group(name.to_string()),
            Self::ClientMetrics(name) => Resource::ClientMetrics(name.to_string()),
        }
    }
}

/// All dynamic configs. A resource without any is left out, instead of being stored with an empty
/// map.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigsImage {
    by_resource: CowMap<ConfigResource, Arc<Overrides>>,
    /// An index of the topics whose own settings make them wait for the disk.
    durable_topics: CowMap<TopicId, ()>,
    schedule_topics: CowMap<TopicId, ()>,
    digest: u64,
}

impl ConfigsImage {
    /// The dynamic configs of a resource, if it has any.
    pub fn find(&self, resource: &ConfigResource) -> Option<&Overrides> {
        self.by_resource.find(resource).map(|values| &**values)
    }

    /// Every resource that has dynamic configs.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &Overrides)> {
        self.by_resource
            .iter()
            .map(|(resource, values)| (resource, &**values))
    }

    /// The brokers that have dynamic configs of their own.
    pub fn brokers(&self) -> impl Iterator<Item = BrokerId> {
        self.iter().filter_map(|(resource, _)| match resource {
            ConfigResource::Broker(id) => Some(*id),
            _ => None,
        })
    }

    /// The subscriptions to clients' metrics, with their names.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&str, &Overrides)> {
        self.iter().filter_map(|(resource, values)| match resource {
            ConfigResource::ClientMetrics(name) => Some((&**name, values)),
            _ => None,
        })
    }

    pub(crate) const fn by_resource_map(&self) -> &CowMap<ConfigResource, Arc<Overrides>> {
        &self.by_resource
    }

    pub(super) fn durable_topics(&self) -> impl Iterator<Item = TopicId> {
        self.durable_topics.iter().map(|(id, ())| *id)
    }

    pub(crate) fn schedule_topics(&self) -> impl Iterator<Item = TopicId> {
        self.schedule_topics.iter().map(|(id, ())| *id)
    }

    pub(super) const fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn set(&mut self, resource: ConfigResource, key: &str, value: Option<&str>) {
        let mut values = self.find(&resource).cloned().unwrap_or_default();
        let old = match value {
            Some(value) => values.insert(key.to_owned(), value.to_owned()),
            None => values.remove(key),
        };
        let of = |value: Option<&str>| {
            value.map_or(0, |value| config_entry_digest(&resource, key, value))
        };
        self.digest = self
            .digest
            .wrapping_sub(of(old.as_deref()))
            .wrapping_add(of(value));
        if let ConfigResource::Topic(id) = resource {
            if requires_durability(&values) {
                self.durable_topics.insert(id, ());
            } else {
                self.durable_topics.remove(&id);
            }
            if schedules::target_in(&values).is_some() {
                self.schedule_topics.insert(id, ());
            } else {
                self.schedule_topics.remove(&id);
            }
        }
        if values.is_empty() {
            self.by_resource.remove(&resource);
        } else {
            self.by_resource.insert(resource, Arc::new(values));
        }
    }

    pub(super) fn remove_resource(&mut self, resource: &ConfigResource) {
        if let ConfigResource::Topic(id) = resource {
            self.durable_topics.remove(id);
            self.schedule_topics.remove(id);
        }
        let values = self.by_resource.remove(resource);
        for (key, value) in values.iter().flat_map(|values| values.iter()) {
            self.digest = self
                .digest
                .wrapping_sub(config_entry_digest(resource, key, value));
        }
    }

    pub(super) fn append_records(&self, records: &mut Vec<Record>) {
        for (resource, values) in self.iter() {
            records.extend(values.iter().map(|(key, value)| Record::Config {
                resource: resource.to_record(),
                key: key.clone(),
                value: Some(value.clone()),
            }));
        }
    }
}

fn config_entry_digest(resource: &ConfigResource, key: &str, value: &str) -> u64 {
    let mut digest = Digest::new(4);
    match resource {
        ConfigResource::Topic(id) => digest.write_uuid(id.to_bytes()),
        ConfigResource::Broker(id) => digest.write_i32(id.get()),
        ConfigResource::Cluster => digest.write_i32(-1),
        ConfigResource::Group(name) => {
            digest.write_i32(-2);
            digest.write_str(name);
        }
        ConfigResource::ClientMetrics(name) => {
            digest.write_i32(-3);
            digest.write_str(name);
        }
    }
    digest.write_str(key);
    digest.write_str(value);
    digest.finish()
}
