//! Remembers which replication throttle settings were set for *moves* (reassignments), so that the
//! controller removes only those settings.
//!
//! The throttles themselves are Kafka's ordinary configs, which operators and other tools set too.

use std::collections::BTreeSet;

use rkyv::{Archive, Deserialize, Serialize};

use super::cow_map::CowMap;
use super::{Condition, ConfigResource, Digest, MetadataImage, RecordError};
use crate::record::{Record, Resource};

/// How reassignments have changed one replication throttle setting. The setting is either a rate or
/// a list of throttled replicas.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MoveThrottle {
    /// The value that the setting would have if no reassignment had changed it, or `None` if it
    /// would be unset.
    pub previous: Option<String>,
    /// The value to which the latest reassignment has set this throttle setting.
    pub value: String,
}

/// Records how reassignments have changed one replication throttle setting (see [`MoveThrottle`]).
/// If `throttle` is `None`, that information is removed instead.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MoveThrottleChange {
    pub resource: Resource,
    pub key: String,
    pub throttle: Option<MoveThrottle>,
}

impl MoveThrottle {
    /// Builds the metadata record that remembers how reassignments have changed the throttle
    /// setting `key` of `resource`. If `throttle` is `None`, the record removes that information.
    pub fn record(resource: &ConfigResource, key: &str, throttle: Option<Self>) -> Record {
        let change = MoveThrottleChange {
            resource: resource.to_record(),
            key: key.to_owned(),
            throttle,
        };
        Condition::MoveThrottle(Box::new(change)).into()
    }

    /// Returns what the throttle setting should be once the changes made by reassignments are taken
    /// out of its `current` value. `None` means that the setting should be unset.
    ///
    /// If an operator has set a rate or added a throttled replica in the meantime, that change is
    /// preserved.
    pub fn undone(&self, current: &str) -> Option<String> {
        if current == self.value {
            return self.previous.clone();
        }
        let mut added: BTreeSet<&str> = self.value.split(',').collect();
        for item in self.previous.iter().flat_map(|list| list.split(',')) {
            added.remove(item);
        }
        let kept: Vec<&str> = current
            .split(',')
            .filter(|item| !added.contains(item))
            .collect();
        (!kept.is_empty()).then(|| kept.join(","))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ReassignmentThrottlesImage {
    by_setting: CowMap<(ConfigResource, String), MoveThrottle>,
    digest: u64,
}

impl ReassignmentThrottlesImage {
    pub(super) fn set(&mut self, change: &MoveThrottleChange) -> Result<(), RecordError> {
        let resource = ConfigResource::from_record(&change.resource)
            .ok_or(RecordError::Field("config resource"))?;
        let setting = (resource.clone(), change.key.clone());
        let old = match &change.throttle {
            Some(throttle) => self.by_setting.insert(setting, throttle.clone()),
            None => self.by_setting.remove(&setting),
        };
        let record = |throttle| MoveThrottle::record(&resource, &change.key, Some(throttle));
        let new = change.throttle.clone();
        self.digest = Digest::hash_sum_after_replacing_record(
            self.digest,
            [old.map(record), new.map(record)],
        );
        Ok(())
    }

    /// Returns `None` if no throttle is recorded, so that the image's digest matches the digest of
    /// older releases.
    pub(super) fn digest(&self) -> Option<u64> {
        self.by_setting.iter().next().map(|_| self.digest)
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        self.by_setting.iter().map(|((resource, key), throttle)| {
            MoveThrottle::record(resource, key, Some(throttle.clone()))
        })
    }
}

impl MetadataImage {
    /// The throttle settings that reassignments have changed, each as a resource and a config key.
    /// The resource may no longer exist.
    pub fn move_throttles(&self) -> impl Iterator<Item = &(ConfigResource, String)> {
        self.conditions
            .throttles
            .by_setting
            .iter()
            .map(|(setting, _)| setting)
    }

    /// How reassignments have changed this throttle setting, or `None` if no change is recorded.
    pub fn move_throttle(&self, resource: &ConfigResource, key: &str) -> Option<&MoveThrottle> {
        let setting = (resource.clone(), key.to_owned());
        self.conditions.throttles.by_setting.find(&setting)
    }
}
