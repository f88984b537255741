//! The level that the cluster works at: the format versions and facts that every node understands.
//!
//! - A new cluster has none until all of its first nodes have registered; it then takes the highest that all of them know.
//!   Until then everything is written in the oldest form.
//! - Later only an operator changes it. It never passes what a registered broker works with, alive or not.

use std::collections::{BTreeMap, BTreeSet};

use ottla_config::cordon::CORDONED_LOG_DIRS;
use ottla_config::{DELETED_TOPIC_RETENTION, agreement, registry, share};
use ottla_metadata::image::{Assignments, FeatureRange};
use ottla_metadata::record::{
    CHECKUPS_SINCE, CLIENT_METRICS_SINCE, DIRECTORY_STATES_SINCE, FAILOVER_SINCE, FEATURE,
    FEATURE_MAX, FEATURE_MIN, GROUP_CONFIGS_SINCE, HANDOVERS_SINCE, KEPT_TOPICS_SINCE,
    MIRRORS_SINCE, NODES_SINCE, REASSIGNMENTS_SINCE, REMOTE_SINCE, Record, Resource, SCHEMAS_SINCE,
    SECURITY_SINCE, SHARE_GROUPS_SINCE, STAMPS_SINCE, TRANSACTIONS_SINCE,
};
use ottla_metadata::remote::BACKUP_EXCLUDE;
use ottla_metadata::{BrokerId, ConfigResource, MetadataImage, TRANSACTION_TOPIC};

use crate::command::{
    FeatureChange, FeatureError, FeatureErrorKind, FeatureUpdate, UpdateFeatures,
};
use crate::decide::{Decision, Settings, schemas};

/// The level that a new cluster begins with, once the registered brokers and these nodes are all of its first nodes. Each comes with
/// the highest level that it knows.
pub(super) fn first_level(
    settings: &Settings,
    image: &MetadataImage,
    mut nodes: BTreeMap<BrokerId, u16>,
) -> Option<Record> {
    if image.feature_level() > 0 {
        return None;
    }
    for broker in image.brokers().iter() {
        nodes.entry(broker.id).or_insert(broker.feature.max);
    }
    let is_complete = nodes.len() >= settings.founder_count;
    is_complete.then(|| level_of(nodes.into_values().fold(FEATURE_MAX, u16::min)))
}

/// If `records` raise the level, turns off the features that a new cluster has by default and that the operator has not asked for.
/// Operators rely on a deletion to free the disks, and an upgrade must not open a new way to write.
pub(super) fn turn_off_at_upgrade(
    settings: &Settings,
    image: &MetadataImage,
    records: &mut Vec<Record>,
) {
    for (since, key, off) in [
        (KEPT_TOPICS_SINCE, DELETED_TOPIC_RETENTION, "0"),
        (SCHEMAS_SINCE, registry::ENABLE, "false"),
    ] {
        let enables = |record: &Record| matches!(record, Record::FeatureLevel { name, level } if name == FEATURE && *level >= since);
        // One node's `false` does not reach the other nodes.
        let is_chosen = settings.fixed.text(key).is_some_and(|it| it != "false")
            || image
                .cluster_overrides()
                .is_some_and(|values| values.contains_key(key));
        if image.feature_level() < since && !is_chosen && records.iter().any(enables) {
            let off = Record::Config {
                resource: Resource::Cluster,
                key: key.to_owned(),
                value: Some(off.to_owned()),
            };
            records.insert(0, off);
        }
    }
}

/// Sets levels, all or none.
pub fn update(
    image: &MetadataImage,
    command: &UpdateFeatures,
) -> Decision<Result<(), FeatureError>> {
    let mut named = BTreeSet::new();
    let mut records = Vec::new();
    for update in &command.updates {
        let facts = if named.insert(&update.feature) {
            update_one(image, update)
        } else {
            Err(FeatureErrorKind::Duplicate)
        };
        match facts {
            Ok(facts) => records.extend(facts),
            Err(kind) => {
                let error = FeatureError {
                    feature: update.feature.clone(),
                    level: update.level,
                    kind,
                };
                return Decision::last(Vec::new(), Err(error));
            }
        }
    }
    if command.validate_only {
        records.clear();
    }
    Decision::last(records, Ok(()))
}

fn update_one(
    image: &MetadataImage,
    update: &FeatureUpdate,
) -> Result<Vec<Record>, FeatureErrorKind> {
    if update.feature != FEATURE {
        return Err(FeatureErrorKind::Unknown);
    }
    let current = image.feature_level();
    let wanted = u16::try_from(update.level).unwrap_or(0);
    let own = FeatureRange {
        min: FEATURE_MIN,
        max: FEATURE_MAX,
    };
    let lacks = |range: FeatureRange| !(range.min..=range.max).contains(&wanted);
    if lacks(own) {
        return Err(FeatureErrorKind::NotKnown { range: own });
    }
    if let Some((broker, range)) = ranges(image).find(|(_, range)| lacks(*range)) {
        return Err(FeatureErrorKind::NotSupported { broker, range });
    }
    if wanted == current {
        return Ok(Vec::new());
    }
    let mut records = Vec::new();
    match update.change {
        FeatureChange::Upgrade if wanted < current => return Err(FeatureErrorKind::Lower),
        FeatureChange::Upgrade => {}
        _ if wanted > current => return Err(FeatureErrorKind::Higher),
        _ if wanted < NODES_SINCE && image.is_recovered() => {
            return Err(FeatureErrorKind::Recovered);
        }
        _ if wanted < HANDOVERS_SINCE && has_handovers(image) => {
            return Err(FeatureErrorKind::HandingOver);
        }
        _ if wanted < STAMPS_SINCE && needs_stamps(image) => {
            return Err(FeatureErrorKind::NeedsStamps);
        }
        _ if wanted < FAILOVER_SINCE && tiers_mirrored_topic(image) => {
            return Err(FeatureErrorKind::TiersMirroredTopic);
        }
        _ if wanted < FAILOVER_SINCE
            && image
                .mirrors()
                .iter()
                .any(|(_, it)| it.secret.is_version_2()) =>
        {
            return Err(FeatureErrorKind::HasMirrorLogin);
        }
        _ if wanted < MIRRORS_SINCE && has_mirrors(image) => {
            return Err(FeatureErrorKind::HasMirrors);
        }
        _ if wanted < REMOTE_SINCE && uses_store(image) => {
            return Err(FeatureErrorKind::HasRemote);
        }
        change => {
            if change == FeatureChange::SafeDowngrade && wanted < CHECKUPS_SINCE {
                check_agreement(image)?;
            }
            let has_transactions = image.topics().by_name(TRANSACTION_TOPIC).is_some();
            if has_transactions
                && wanted < TRANSACTIONS_SINCE
                && change == FeatureChange::SafeDowngrade
            {
                return Err(FeatureErrorKind::LosesTransactions);
            }
            if let Some((node, _)) = image.nodes().next().filter(|_| wanted < NODES_SINCE) {
                return Err(FeatureErrorKind::HasNodeRecord { node });
            }
            let mut brokers = image.brokers().iter().map(|broker| broker.id);
            if wanted < DIRECTORY_STATES_SINCE
                && let Some(broker) = brokers.find(|id| has_cordon(image, *id))
            {
                return Err(FeatureErrorKind::Cordoned { broker });
            }
            let count = moving(image);
            if count > 0 && wanted < REASSIGNMENTS_SINCE {
                return Err(FeatureErrorKind::Moving { count });
            }
            let brokers = image.configs().brokers();
            let count = brokers
                .filter(|id| image.assignments(*id) != Assignments::All)
                .count();
            if count > 0 && wanted < REASSIGNMENTS_SINCE {
                return Err(FeatureErrorKind::Limited { count });
            }
            let (count, removals) = beyond(image, |resource| {
                wanted < GROUP_CONFIGS_SINCE && matches!(resource, ConfigResource::Group(_))
            });
            if count > 0 && change == FeatureChange::SafeDowngrade {
                return Err(FeatureErrorKind::Loses { count });
            }
            records = removals;
            let (count, removals) = beyond(image, |resource| {
                wanted < CLIENT_METRICS_SINCE
                    && matches!(resource, ConfigResource::ClientMetrics(_))
            });
            if count > 0 && change == FeatureChange::SafeDowngrade {
                return Err(FeatureErrorKind::LosesSubscriptions { count });
            }
            records.extend(removals);
            // Below the level of group settings, they are all removed above.
            if wanted >= GROUP_CONFIGS_SINCE {
                records.extend(remove_share_settings(image, wanted, change)?);
            }
            if wanted < SCHEMAS_SINCE {
                records.extend(schemas::remove_settings(image, change)?);
            }
            if wanted < KEPT_TOPICS_SINCE {
                records.extend(purge_all(image, change)?);
            }
            if wanted < SECURITY_SINCE {
                let removals: Vec<Record> = image.security_records(false).collect();
                if !removals.is_empty() && change == FeatureChange::SafeDowngrade {
                    return Err(FeatureErrorKind::LosesSecurity);
                }
                records.extend(removals);
            }
        }
    }
    records.push(level_of(wanted));
    Ok(records)
}

/// The facts that remove the settings of share groups which the level `wanted` does not have.
fn remove_share_settings(
    image: &MetadataImage,
    wanted: u16,
    change: FeatureChange,
) -> Result<Vec<Record>, FeatureErrorKind> {
    let (_, mut removals) = beyond(image, |it| matches!(it, ConfigResource::Group(_)));
    removals.retain(
        |it| matches!(it, Record::Config { key, .. } if share::level_of(key) > Some(wanted)),
    );
    if removals.is_empty() || change != FeatureChange::SafeDowngrade {
        Ok(removals)
    } else if wanted < SHARE_GROUPS_SINCE {
        Err(FeatureErrorKind::LosesShareGroups)
    } else {
        Err(FeatureErrorKind::LosesRetryDelays)
    }
}

fn check_agreement(image: &MetadataImage) -> Result<(), FeatureErrorKind> {
    let deleting = agreement::differences(image)
        .find(|it| it.used.is_some() && it.name != agreement::SIDELINE_ENABLE);
    deleting.map_or(Ok(()), |it| {
        Err(FeatureErrorKind::SettingsDiffer { setting: it.name })
    })
}

/// A topic that was restored after its mirror's deletion counts too.
fn has_mirrors(image: &MetadataImage) -> bool {
    let mirrors = image.mirrors();
    mirrors.iter().next().is_some()
        || image
            .topics()
            .iter()
            .any(|it| mirrors.writer_of(it.id()).is_some())
}

fn tiers_mirrored_topic(image: &MetadataImage) -> bool {
    let mirrors = image.mirrors();
    mirrors
        .iter()
        .flat_map(|(name, _)| mirrors.topics_of(name))
        .any(|(id, state)| state.is_read_only() && image.is_tiered(id))
}

fn needs_stamps(image: &MetadataImage) -> bool {
    let mut settings = image
        .topics()
        .iter()
        .filter_map(|it| image.topic_overrides(it.id()));
    image.restoring_topics().next().is_some()
        || !image.remote().history().overtaken.is_empty()
        || settings.any(|it| it.contains_key(BACKUP_EXCLUDE))
}

fn uses_store(image: &MetadataImage) -> bool {
    let kept = image.deletions().iter().map(|it| it.id);
    let mut topics = image.topics().iter().map(|it| it.id()).chain(kept);
    image.remote().backups().next().is_some() || topics.any(|id| image.is_tiered(id))
}

/// The levels that each node supports.
fn ranges(image: &MetadataImage) -> impl Iterator<Item = (BrokerId, FeatureRange)> {
    let controllers = image.nodes().filter(|(_, node)| !node.is_broker);
    let controllers = controllers.map(|(id, node)| {
        (
            id,
            FeatureRange {
                min: node.feature_min,
                max: node.feature_max,
            },
        )
    });
    image
        .brokers()
        .iter()
        .map(|broker| (broker.id, broker.feature))
        .chain(controllers)
}

/// A stopped broker has not yet reported a cordon that was set for it.
fn has_cordon(image: &MetadataImage, broker: BrokerId) -> bool {
    let set = image
        .broker_overrides(broker)
        .and_then(|it| it.get(CORDONED_LOG_DIRS));
    set.is_some_and(|it| !it.is_empty()) || !image.directory_states(broker).cordoned.is_empty()
}

/// The facts that forget every deletion.
fn purge_all(
    image: &MetadataImage,
    change: FeatureChange,
) -> Result<Vec<Record>, FeatureErrorKind> {
    let all = || image.deletions().iter();
    let needed = all().filter(|it| it.topic.is_some() || it.unwritten().next().is_some());
    let count = needed.count();
    if count > 0 && change == FeatureChange::SafeDowngrade {
        return Err(FeatureErrorKind::LosesKeptTopics { count });
    }
    let ids = all().map(|deletion| deletion.id.to_bytes());
    Ok(ids
        .map(|id| Record::TopicPurge {
            id,
            purged_at: None,
        })
        .collect())
}

fn has_handovers(image: &MetadataImage) -> bool {
    let mut partitions = image.topics().iter().flat_map(|topic| topic.partitions());
    partitions.any(|(_, partition)| partition.is_handing_over)
}

/// How many partitions move to other brokers.
fn moving(image: &MetadataImage) -> usize {
    let partitions = image.topics().iter().flat_map(|topic| topic.partitions());
    partitions
        .filter(|(_, partition)| partition.is_reassigning())
        .count()
}

/// How many resources have configs although a level does not know their kind, and what removes these.
fn beyond(
    image: &MetadataImage,
    is_unknown: impl Fn(&ConfigResource) -> bool,
) -> (usize, Vec<Record>) {
    let all = image.configs().iter();
    let unknown = all.filter(|(resource, _)| is_unknown(resource));
    let mut count = 0;
    let mut removals = Vec::new();
    for (resource, values) in unknown {
        count += 1;
        removals.extend(values.keys().map(|key| Record::Config {
            resource: resource.to_record(),
            key: key.clone(),
            value: None,
        }));
    }
    (count, removals)
}

fn level_of(level: u16) -> Record {
    Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level,
    }
}
