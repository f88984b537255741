//! Computes the effects of a mirror change on the cluster. The controller, the audit log and dry
//! runs all use these functions.

use std::collections::{BTreeMap, BTreeSet};

use super::{Mirror, MirrorChange, MirrorState, Phase, Site, SourceTopic};
use crate::record::Record;
use crate::{MetadataImage, TopicId};

impl Mirror {
    /// The records that update the cluster's ACLs and quotas when `self` becomes the new state of
    /// the mirror `name`.
    pub fn access_records(&self, name: &str, image: &MetadataImage) -> Vec<Record> {
        let mut records = Vec::new();
        // After a promotion, the mirror no longer manages the ACLs and quotas that it copied.
        if self.state == MirrorState::Promoted {
            return records;
        }
        let old = image
            .mirrors()
            .find(name)
            .filter(|it| it.state != MirrorState::Promoted);
        if self.options.copy_acls {
            let before = old.map_or(&[][..], |it| &it.acls);
            let gone = before
                .iter()
                .filter(|acl| self.acls.binary_search(acl).is_err() && !self.has_released(acl));
            let missing = self.acls.iter().filter(|acl| {
                !(image.acls().contains(acl)
                    || (self.has_released(acl) && before.binary_search(acl).is_ok()))
            });
            records.extend(gone.map(|acl| Record::Acl {
                acl: acl.clone(),
                is_present: false,
            }));
            records.extend(missing.map(|acl| Record::Acl {
                acl: acl.clone(),
                is_present: true,
            }));
        }
        if self.options.copy_quotas {
            let mut before: BTreeMap<_, _> = old
                .iter()
                .flat_map(|old| &old.quotas)
                .map(|(entity, key, value)| ((entity, *key), *value))
                .collect();
            for (entity, key, value) in &self.quotas {
                let copied = before.remove(&(entity, *key));
                let current = image.quotas().find(entity.clone(), *key);
                if current.is_none() || ![copied, current].contains(&Some(*value)) {
                    records.push(Record::Quota {
                        entity: entity.clone(),
                        key: *key,
                        value: Some(*value),
                    });
                }
            }
            for ((entity, key), value) in before {
                // This quota was copied earlier, but is no longer among the source's quotas. Remove
                // it, unless an operator has changed it here.
                if image.quotas().find(entity.clone(), key) == Some(value) {
                    records.push(Record::Quota {
                        entity: entity.clone(),
                        key,
                        value: None,
                    });
                }
            }
        }
        records
    }
}

impl MirrorChange {
    /// Whether, after this change, the mirror `name` makes this cluster a standby (an exact,
    /// read-only copy of the source cluster).
    fn is_standby_after_this_change(&self, name: &str, image: &MetadataImage) -> bool {
        match &self.standby.standing {
            Some(standing) => standing.is_standby,
            None => image.mirrors().is_standby(name),
        }
    }

    /// The ACL and quota records that result from this change to the mirror `name`. If this cluster
    /// is a standby (an exact copy of the source), the result also has the records that copy the
    /// source's users and schema registry setting.
    pub fn access_records(&self, name: &str, image: &MetadataImage) -> Vec<Record> {
        // For a standby (an exact copy of the source cluster), the broker has already computed the
        // records and put them into the change.
        if self.is_standby_after_this_change(name, image) {
            return self.standby.facts.clone();
        }
        match &self.mirror {
            Some(mirror) => mirror.access_records(name, image),
            None => Vec::new(),
        }
    }

    /// Whether the topics that this change deletes were deleted at the source, so that they need no
    /// protection here. A change that removes anything else also stores the mirror or its standby
    /// state, or creates the topics anew.
    pub fn follows_deletions(&self) -> bool {
        self.mirror.is_none() && self.standby.standing.is_none() && self.topics.is_empty()
    }

    /// Describes what this change to the mirror `name` does, as `(resource, effect)` pairs such as
    /// `("Topic:orders", "promote")`.
    pub fn effects(&self, name: &str, image: &MetadataImage) -> Vec<(String, String)> {
        let topic = |id: &[u8; 16]| image.topics().by_id(TopicId::from_wire(*id)?);
        let mut effects = Vec::new();
        let fate = if self.follows_deletions() {
            "as the source has done"
        } else {
            "and keep it restorable"
        };
        for kept in self.addition.keep.iter().filter_map(topic) {
            effects.push((
                format!("Topic:{}", kept.name()),
                format!("delete the topic with the id {}, {fate}", kept.id()),
            ));
        }
        for (id, state) in &self.states {
            let is_new = |id| {
                image
                    .mirrors()
                    .topic(id)
                    .is_some_and(|old| old.phase != state.phase)
            };
            let verb = match state.phase {
                Phase::Following => "follow the source",
                Phase::Frozen(_) => "freeze",
                Phase::Aborting(_) => "abort the open transactions",
                Phase::Promoted(_) => "promote",
            };
            effects.extend(
                topic(id)
                    .filter(|it| is_new(it.id()))
                    .map(|it| (format!("Topic:{}", it.name()), verb.to_owned())),
            );
        }
        for source in &self.topics {
            let changes = source.describe_changes_to_local_topic(
                image,
                self.is_standby_after_this_change(name, image),
            );
            if !changes.is_empty() {
                effects.push((format!("Topic:{}", source.name), changes.join(", ")));
            }
        }
        let records = self.access_records(name, image);
        effects.extend(
            records
                .iter()
                .filter_map(|it| describe_record_effect(it, image)),
        );
        if let Some(site) = &self.standby.site {
            effects.extend(
                site.describe_changes_from(image.mirrors().site())
                    .map(|it| ("Cluster".to_owned(), it)),
            );
        }
        effects
    }
}

fn describe_record_effect(record: &Record, image: &MetadataImage) -> Option<(String, String)> {
    Some(match record {
        Record::Acl { acl, is_present } => {
            let verb = if *is_present { "add" } else { "remove" };
            ("Acl".to_owned(), format!("{verb} {acl}"))
        }
        Record::Quota { entity, key, value } => {
            let [old, new] = [image.quotas().find(entity.clone(), *key), *value]
                .map(|it| Some(it?.get().to_string()));
            (
                format!("Quota:{entity}"),
                describe_value_change(key.name(), old.as_ref(), new.as_ref()),
            )
        }
        Record::Credential {
            user,
            hash,
            credential,
        } => {
            let verb = match (credential, image.users().find(user, *hash)) {
                (None, _) => "remove",
                (Some(_), Some(_)) => "replace",
                (Some(_), None) => "add",
            };
            (
                format!("User:{user}"),
                format!("{verb} the credential for {}", hash.mechanism()),
            )
        }
        Record::Administrator { user } => {
            let old = image.users().administrator().map(str::to_owned);
            (
                "Cluster".to_owned(),
                describe_value_change("administrator", old.as_ref(), user.as_ref()),
            )
        }
        Record::Config { key, value, .. } => (
            "Cluster".to_owned(),
            describe_value_change(key, None, value.as_ref()),
        ),
        _ => return None,
    })
}

impl Site {
    fn describe_changes_from(&self, old: &Self) -> impl Iterator<Item = String> {
        let mut changes = Vec::new();
        match (old.is_read_only, self.is_read_only) {
            (false, true) => changes.push("make read-only".to_owned()),
            (true, false) => changes.push("end the read-only state".to_owned()),
            _ => {}
        }
        if old.user_export != self.user_export {
            changes.push(match &self.user_export {
                Some(principal) => format!("allow {principal} to export the users"),
                None => "allow nobody to export the users".to_owned(),
            });
        }
        changes.into_iter()
    }
}

impl SourceTopic {
    fn describe_changes_to_local_topic(
        &self,
        image: &MetadataImage,
        is_standby: bool,
    ) -> Vec<String> {
        let local = image.topics().by_name(&self.name);
        let count = self.partition_count;
        let old = local
            .and_then(|it| image.topic_overrides(it.id()))
            .cloned()
            .unwrap_or_default();
        let mut changes = Vec::new();
        let new = if self
            .first_state
            .as_ref()
            .is_some_and(|it| it.reversal.is_none())
        {
            changes.push(format!("create with a partition count of {count}"));
            self.settings.iter().cloned().collect()
        } else {
            changes.extend(
                self.first_state
                    .as_ref()
                    .map(|_| "make read-only".to_owned()),
            );
            if local.is_some_and(|it| usize::try_from(count) != Ok(it.partition_count())) {
                changes.push(format!("grow to {count} partitions"));
            }
            self.settings_over(&old, is_standby)
        };
        let keys: BTreeSet<_> = old
            .keys()
            .chain(new.keys())
            .filter(|key| old.get(*key) != new.get(*key))
            .collect();
        changes.extend(
            keys.into_iter()
                .map(|key| describe_value_change(key, old.get(key), new.get(key))),
        );
        changes
    }
}

fn describe_value_change(key: &str, old: Option<&String>, new: Option<&String>) -> String {
    let was = old.map_or_default(|old| format!(" (was {old})"));
    match new {
        Some(new) => format!("set {key}={new}{was}"),
        None => format!("delete {key}{was}"),
    }
}
