//! Decides which changes make a standby equal to its source, and whether a cluster may become a
//! standby. Pure.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::mirror::Inventory;
use ottla_config::security::acl_groups;
use ottla_metadata::acl::{Acl, Permission};
use ottla_metadata::feature::{Feature, LevelTooLow};
use ottla_metadata::mirror::{MirrorState, Phase};
use ottla_metadata::record::{Record, Resource};
use ottla_metadata::{MetadataImage, TopicId, is_internal};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::Uuid;

use crate::local::topics_of;
use crate::sync::access::{GroupSettings, Quota, group_settings_of};

/// Why this cluster cannot become the standby of a source through the mirror `name`.
pub(crate) fn obstacle(
    image: &MetadataImage,
    name: &str,
    source: Option<&Inventory>,
) -> Option<String> {
    if !image.supports(Feature::Standby) {
        return Some(Feature::Standby.refusal().to_string());
    }
    let mut mirrors = image.mirrors().iter();
    if let Some((other, _)) =
        mirrors.find(|(other, it)| ***other != *name && it.state != MirrorState::Promoted)
    {
        return Some(format!(
            "a standby has no other mirror: promote or delete the mirror {other} first"
        ));
    }
    let Some(source) = source.filter(|it| Feature::Standby.exists_at(it.level)) else {
        return Some(format!(
            "the source of a standby must be an ottla cluster at feature level {} or later, and the mirror's user needs \
             Describe on that cluster; an ordinary mirror also copies from Kafka and from earlier releases",
            Feature::Standby.level()
        ));
    };
    (source.hidden_topics > 0).then(|| hidden(source.hidden_topics))
}

pub(crate) fn hidden(count: usize) -> String {
    format!(
        "the source hides {count} of its topics from the mirror's user, so they are not copied: \
         grant that user Read and DescribeConfigs on all topics"
    )
}

/// The non-internal topics of this cluster that the mirror does not write.
pub(crate) fn own_topics(image: &MetadataImage, name: &str) -> BTreeMap<String, TopicId> {
    let own = image
        .topics()
        .iter()
        .filter(|it| !is_internal(it.name()) && image.mirrors().writer_of(it.id()) != Some(name));
    own.map(|it| (it.name().to_string(), it.id()))
        .collect_tree()
}

/// The copies whose topics the source has deleted. A standby creates a copy only after it has
/// stored the position of an inventory with that topic, so an inventory that is at least as new
/// lacks the topic only if it was deleted.
pub(crate) fn deleted_topics(
    image: &MetadataImage,
    name: &str,
    source: &Inventory,
) -> BTreeMap<String, TopicId> {
    let seen = image
        .mirrors()
        .standing(name)
        .and_then(|it| it.position.as_ref());
    if seen.is_none_or(|it| it.version > source.position.version) {
        return BTreeMap::new();
    }
    absent_topics(image, name, source)
}

/// The copies whose topics an inventory lacks, for whatever reason.
pub(crate) fn absent_topics(
    image: &MetadataImage,
    name: &str,
    source: &Inventory,
) -> BTreeMap<String, TopicId> {
    let absent = topics_of(image, name)
        .into_iter()
        .filter(|(name, (_, state))| {
            state.phase == Phase::Following
                && !has_topic(source, Uuid::from_bytes(state.source_id), name)
        });
    absent
        .map(|(name, (topic, _))| (name.to_owned(), topic.id()))
        .collect_tree()
}

/// Whether the inventory has this topic. The name must match too, because a topic that was deleted
/// and restored under another name keeps its id, but counts as a different topic.
pub(crate) fn has_topic(source: &Inventory, id: Uuid, name: &str) -> bool {
    match source.topics.get(&TopicId::new(id).to_string()) {
        Some(Some(there)) => there == name,
        Some(None) => true,
        None => false,
    }
}

/// Returns the metadata records that give this cluster exactly the source's ACLs. They may span
/// several entries of the quorum's log, so the records that restrict access come first. The
/// brokers' own principal keeps its rights, because this cluster's replication needs them.
pub(crate) fn acl_facts(
    image: &MetadataImage,
    source: &[Acl],
    own_principal: Option<&str>,
) -> Vec<Record> {
    let source: BTreeSet<_> = source.iter().collect_tree();
    let stays_local =
        |acl: &Acl| acl.permission == Permission::Allow && own_principal == Some(&acl.principal);
    let added = source
        .iter()
        .filter(|it| !image.acls().contains(it))
        .map(|it| (*it, true));
    let removed = image
        .acls()
        .iter()
        .filter(|it| !source.contains(it) && !stays_local(it))
        .map(|it| (it, false));
    let (restricting, widening): (Vec<_>, Vec<_>) = added
        .chain(removed)
        .partition(|(acl, is_present)| *is_present == (acl.permission == Permission::Deny));
    let facts = restricting.into_iter().chain(widening);
    facts
        .map(|(acl, is_present)| Record::Acl {
            acl: acl.clone(),
            is_present,
        })
        .collect()
}

/// Returns the metadata records that give this cluster exactly the source's quotas.
pub(crate) fn quota_facts(image: &MetadataImage, source: &[Quota]) -> Vec<Record> {
    let local = image
        .quotas()
        .iter()
        .map(|(entity, key, _)| ((entity, key), None));
    let mut wanted: BTreeMap<_, _> = local.collect_tree();
    wanted.extend(
        source
            .iter()
            .map(|(entity, key, value)| ((entity, *key), Some(*value))),
    );
    let mut facts = Vec::new();
    for ((entity, key), value) in wanted {
        if image.quotas().find(entity.clone(), key) != value {
            facts.push(Record::Quota {
                entity: entity.clone(),
                key,
                value,
            });
        }
    }
    facts
}

/// Adds the records that copy the source's settings for groups to the records about ACLs. A large
/// change is applied in parts, so groups are turned on before the ACLs change, and off afterwards.
///
/// Fails if this cluster cannot have groups, because the source's Denies for them would be void.
pub(crate) fn add_group_settings(
    facts: &mut Vec<Record>,
    image: &MetadataImage,
    source: &GroupSettings,
) -> Result<(), LevelTooLow> {
    if !source.is_empty() && !image.supports(Feature::Groups) {
        let refusal = Feature::Groups.refusal_of("the source's groups in ACLs");
        return Err(refusal.at(image.feature_level()));
    }
    let own = group_settings_of(image);
    let differing = acl_groups::KEYS
        .into_iter()
        .filter(|key| own.get(*key) != source.get(*key));
    let records = differing.map(|key| Record::Config {
        resource: Resource::Cluster,
        key: key.to_owned(),
        value: source.get(key).cloned(),
    });
    let is_on = source.contains_key(acl_groups::CLAIM);
    let at = if is_on { 0 } else { facts.len() };
    facts.splice(at..at, records);
    Ok(())
}

/// Whether a metadata record removes or overwrites something that this cluster has.
pub(crate) fn is_removal(image: &MetadataImage, fact: &Record) -> bool {
    match fact {
        Record::Acl { is_present, .. } => !is_present,
        Record::Quota { entity, key, .. } => image.quotas().find(entity.clone(), *key).is_some(),
        Record::Credential { user, hash, .. } => image.users().find(user, *hash).is_some(),
        Record::Administrator { .. } => image.users().administrator().is_some(),
        _ => false,
    }
}

#[cfg(test)]
mod tests;
