//! Decides whether a downgrade is allowed, by checking whether the cluster uses any feature that
//! the lower level lacks.

use ottla_config::cordon::CORDONED_LOG_DIRS;
use ottla_config::registry::{self, is_topic_setting};
use ottla_config::security::acl_groups;
use ottla_config::{agreement, healing, http_produce, share};
use ottla_metadata::feature::{Feature, Usage};
use ottla_metadata::image::Assignments;
use ottla_metadata::record::Record;
use ottla_metadata::remote::BACKUP_EXCLUDE;
use ottla_metadata::{BrokerId, ConfigResource, MetadataImage, TRANSACTION_TOPIC};

use crate::command::{FeatureChange, FeatureErrorKind};

/// Checks a downgrade to the feature level `wanted`. Returns the records that remove the metadata
/// which that level does not support, or the first reason to refuse the downgrade.
pub(super) fn plan_downgrade(
    image: &MetadataImage,
    wanted: u16,
    change: FeatureChange,
) -> Result<Vec<Record>, FeatureErrorKind> {
    let accepts_losses = change == FeatureChange::UnsafeDowngrade;
    let mut usages = Vec::new();
    for feature in Feature::ALL.iter().filter(|it| !it.exists_at(wanted)) {
        usages.extend(feature.obstacles().iter().map(|usage| (*usage, true)));
        usages.extend(
            feature
                .losses()
                .iter()
                .map(|usage| (*usage, !accepts_losses)),
        );
    }
    usages.sort_unstable();
    let mut records = Vec::new();
    for (usage, is_blocking) in usages {
        let found = check_feature_usage(image, usage, wanted);
        if is_blocking && let Some(refusal) = found.refusal {
            return Err(refusal);
        }
        records.extend(found.removals);
    }
    Ok(records)
}

/// The result of checking, before a downgrade, whether the cluster uses a feature in one particular
/// way (a `Usage`).
#[derive(Default)]
struct FeatureUsageResult {
    /// The reason to refuse the downgrade, or `None` if the cluster does not depend on the feature.
    refusal: Option<FeatureErrorKind>,
    /// The records that remove the feature's metadata. If the downgrade proceeds, they are always
    /// written, even for a safe downgrade.
    removals: Vec<Record>,
}

impl FeatureUsageResult {
    const fn without_removals(refusal: Option<FeatureErrorKind>) -> Self {
        Self {
            refusal,
            removals: Vec::new(),
        }
    }

    fn refuse_if(is_used: bool, refusal: FeatureErrorKind) -> Self {
        Self::without_removals(is_used.then_some(refusal))
    }

    /// Treats the feature as in use if any of its metadata would have to be removed, that is, if
    /// `removals` is not empty. In that case the result has `refusal` as the reason to refuse the
    /// downgrade.
    fn refuse_if_any_removals(removals: Vec<Record>, refusal: FeatureErrorKind) -> Self {
        let is_used = !removals.is_empty();
        Self {
            refusal: is_used.then_some(refusal),
            removals,
        }
    }
}

fn check_feature_usage(image: &MetadataImage, usage: Usage, wanted: u16) -> FeatureUsageResult {
    use FeatureErrorKind as E;
    match usage {
        Usage::RecoveredQuorum => FeatureUsageResult::refuse_if(image.is_recovered(), E::Recovered),
        Usage::Handovers => {
            FeatureUsageResult::refuse_if(has_pending_leader_handover(image), E::HandingOver)
        }
        Usage::Standby => FeatureUsageResult::refuse_if(image.read_only().is_some(), E::ReadOnly),
        Usage::Stamps => FeatureUsageResult::refuse_if(
            has_restoring_excluded_or_blocked_topic(image),
            E::NeedsStamps,
        ),
        Usage::Restores => {
            FeatureUsageResult::refuse_if(restore_blocks_downgrade(image), E::Restoring)
        }
        Usage::TieredMirroredTopics => {
            FeatureUsageResult::refuse_if(has_tiered_mirrored_topic(image), E::TiersMirroredTopic)
        }
        Usage::MirrorLogins => {
            FeatureUsageResult::refuse_if(has_version_2_mirror_secret(image), E::HasMirrorLogin)
        }
        Usage::Mirrors => FeatureUsageResult::refuse_if(has_mirrors(image), E::HasMirrors),
        Usage::ObjectStore => FeatureUsageResult::refuse_if(uses_object_store(image), E::HasRemote),
        Usage::SafestSettings => {
            let deleting = agreement::differences(image).find(|it| {
                it.used.is_some() && ![agreement::SIDELINE_ENABLE, healing::KEY].contains(&it.name)
            });
            FeatureUsageResult::without_removals(
                deleting.map(|it| E::SettingsDiffer { setting: it.name }),
            )
        }
        Usage::Transactions => {
            let has_topic = image.topics().by_name(TRANSACTION_TOPIC).is_some();
            FeatureUsageResult::refuse_if(has_topic, E::LosesTransactions)
        }
        Usage::NodeRecords => {
            let first = image.nodes().find(|(_, it)| it.without_pin().is_some());
            FeatureUsageResult::without_removals(first.map(|(node, _)| E::HasNodeRecord { node }))
        }
        Usage::Cordons => {
            let first = image
                .brokers()
                .iter()
                .find(|it| has_cordoned_dirs(image, it.id));
            FeatureUsageResult::without_removals(first.map(|it| E::Cordoned { broker: it.id }))
        }
        Usage::Moves => {
            let count = count_reassigning_partitions(image);
            FeatureUsageResult::refuse_if(count > 0, E::Moving { count })
        }
        Usage::LimitedBrokers => {
            let brokers = image.configs().brokers();
            let limited = brokers.filter(|id| image.assignments(*id) != Assignments::All);
            let count = limited.count();
            FeatureUsageResult::refuse_if(count > 0, E::Limited { count })
        }
        Usage::GroupConfigs => {
            let (count, removals) = plan_config_removals(image, is_group_resource);
            FeatureUsageResult::refuse_if_any_removals(removals, E::Loses { count })
        }
        Usage::Subscriptions => {
            let (count, removals) =
                plan_config_removals(image, |it| matches!(it, ConfigResource::ClientMetrics(_)));
            FeatureUsageResult::refuse_if_any_removals(removals, E::LosesSubscriptions { count })
        }
        // Skip settings that another arm already removes. If the level `wanted` has no group
        // configs, the `GroupConfigs` arm removes the share settings. If it has no share groups,
        // the retry settings are removed together with the share settings.
        Usage::ShareSettings if !Feature::GroupConfigs.exists_at(wanted) => {
            FeatureUsageResult::default()
        }
        Usage::RetrySettings if !Feature::ShareGroups.exists_at(wanted) => {
            FeatureUsageResult::default()
        }
        Usage::ShareSettings => FeatureUsageResult::refuse_if_any_removals(
            share_config_removal_records(image, wanted),
            E::LosesShareGroups,
        ),
        Usage::RetrySettings => FeatureUsageResult::refuse_if_any_removals(
            share_config_removal_records(image, wanted),
            E::LosesRetryDelays,
        ),
        Usage::RegistrySettings => check_schema_registry_settings(image),
        Usage::KeptTopics => check_deleted_topics(image),
        Usage::SecurityRecords => FeatureUsageResult::refuse_if_any_removals(
            image.security_records(false).collect(),
            E::LosesSecurity,
        ),
        Usage::MoveThrottles => FeatureUsageResult::refuse_if(
            image.move_throttles().next().is_some(),
            E::LosesMoveThrottles,
        ),
        Usage::HttpProduce => check_switch(image, http_produce::KEY, "off", E::LosesHttpProduce),
        Usage::Healing => check_switch(image, healing::KEY, healing::OFF, E::LosesHealing),
        Usage::AclGroups => check_acl_groups(image),
        Usage::Schedules => FeatureUsageResult::refuse_if(image.has_schedules(), E::HasSchedules),
        Usage::SubgroupDenies => FeatureUsageResult::refuse_if(
            image.acls().iter().any(acl_groups::denies_subgroups),
            E::DeniesSubgroups,
        ),
    }
}

/// An empty value has no effect, but older releases do not know its key.
fn check_acl_groups(image: &MetadataImage) -> FeatureUsageResult {
    let mut result = FeatureUsageResult::default();
    for key in acl_groups::KEYS {
        let found = check_switch(image, key, "", FeatureErrorKind::HasAclGroups);
        result.refusal = result.refusal.or(found.refusal);
        result.removals.extend(found.removals);
    }
    result
}

fn has_pending_leader_handover(image: &MetadataImage) -> bool {
    let mut partitions = image.topics().iter().flat_map(|topic| topic.partitions());
    partitions.any(|(_, partition)| partition.is_handing_over)
}

fn count_reassigning_partitions(image: &MetadataImage) -> usize {
    let partitions = image.topics().iter().flat_map(|topic| topic.partitions());
    partitions
        .filter(|(_, partition)| partition.is_reassigning())
        .count()
}

/// Whether a mirror or a mirrored topic exists. A mirrored topic can outlive its mirror, if the
/// topic was deleted and later restored.
fn has_mirrors(image: &MetadataImage) -> bool {
    let mirrors = image.mirrors();
    mirrors.iter().next().is_some()
        || image
            .topics()
            .iter()
            .any(|it| mirrors.writer_of(it.id()).is_some())
}

fn has_tiered_mirrored_topic(image: &MetadataImage) -> bool {
    let mirrors = image.mirrors();
    mirrors
        .iter()
        .flat_map(|(name, _)| mirrors.topics_of(name))
        .any(|(id, state)| state.is_read_only() && image.is_tiered(id))
}

fn has_restoring_excluded_or_blocked_topic(image: &MetadataImage) -> bool {
    let mut settings = image
        .topics()
        .iter()
        .filter_map(|it| image.topic_overrides(it.id()));
    image.restoring_topics().next().is_some()
        || !image.remote().history().overtaken.is_empty()
        || settings.any(|it| it.contains_key(BACKUP_EXCLUDE))
}

/// Whether a topic is being restored from a backup while `Feature::Standby` is available. Such a
/// restore may depend on that feature.
fn restore_blocks_downgrade(image: &MetadataImage) -> bool {
    image.supports(Feature::Standby) && image.restoring_topics().next().is_some()
}

fn uses_object_store(image: &MetadataImage) -> bool {
    let kept = image.deletions().iter().map(|it| it.id);
    let mut topics = image.topics().iter().map(|it| it.id()).chain(kept);
    image.remote().backups().next().is_some() || topics.any(|id| image.is_tiered(id))
}

fn has_version_2_mirror_secret(image: &MetadataImage) -> bool {
    let mut mirrors = image.mirrors().iter();
    mirrors.any(|(_, it)| it.secret.is_version_2())
}

/// Whether the broker has directories that are closed to new replicas. Checks `cordoned.log.dirs`
/// as well as the broker's last report, because a stopped broker cannot report a recent change of
/// that setting.
fn has_cordoned_dirs(image: &MetadataImage, broker: BrokerId) -> bool {
    let set = image
        .broker_overrides(broker)
        .and_then(|it| it.get(CORDONED_LOG_DIRS));
    set.is_some_and(|it| !it.is_empty()) || !image.directory_states(broker).cordoned.is_empty()
}

/// Returns the records that remove each share group setting that needs a higher feature level than
/// `wanted`.
fn share_config_removal_records(image: &MetadataImage, wanted: u16) -> Vec<Record> {
    let (_, mut removals) = plan_config_removals(image, is_group_resource);
    removals.retain(
        |it| matches!(it, Record::Config { key, .. } if share::level_of(key) > Some(wanted)),
    );
    removals
}

/// Finds the schema registry's settings, which the downgrade must remove. Also refuses a safe
/// downgrade if the settings show that clients use the registry: either a topic validates schema
/// ids, or the registry's own topic exists.
fn check_schema_registry_settings(image: &MetadataImage) -> FeatureUsageResult {
    let mut found = FeatureUsageResult::default();
    for (resource, values) in image.configs().iter() {
        for (key, value) in values {
            if is_topic_setting(key) && value == "true" {
                found.refusal = Some(FeatureErrorKind::LosesRegistry);
            }
            if is_topic_setting(key) || key == registry::ENABLE {
                found.removals.push(config_removal_record(resource, key));
            }
        }
    }
    found
}

/// Checks the cluster setting `key` before a downgrade that would remove it. A safe downgrade is
/// refused if the setting has a value other than `off`. That value is exempt because an upgrade
/// sets it automatically.
fn check_switch(
    image: &MetadataImage,
    key: &str,
    off: &str,
    refusal: FeatureErrorKind,
) -> FeatureUsageResult {
    let values = image.cluster_overrides();
    let Some(value) = values.and_then(|it| it.get(key)) else {
        return FeatureUsageResult::default();
    };
    FeatureUsageResult {
        refusal: (value != off).then_some(refusal),
        removals: vec![config_removal_record(&ConfigResource::Cluster, key)],
    }
}

/// Returns the records that purge all deleted topics, as a downgrade must. Also refuses a safe
/// downgrade if the purge would lose something: a topic that can still be restored, or transaction
/// markers that must still be written to a restored topic.
fn check_deleted_topics(image: &MetadataImage) -> FeatureUsageResult {
    let all = || image.deletions().iter();
    let needed = all().filter(|it| it.topic.is_some() || it.unwritten().next().is_some());
    let count = needed.count();
    let purges = all().map(|deletion| Record::TopicPurge {
        id: deletion.id.to_bytes(),
        purged_at: None,
    });
    FeatureUsageResult {
        refusal: (count > 0).then_some(FeatureErrorKind::LosesKeptTopics { count }),
        removals: purges.collect(),
    }
}

/// Returns the number of resources of one kind that have configs, and the records that remove those
/// configs.
fn plan_config_removals(
    image: &MetadataImage,
    is_of_kind: fn(&ConfigResource) -> bool,
) -> (usize, Vec<Record>) {
    let mut count = 0;
    let mut removals = Vec::new();
    for (resource, values) in image.configs().iter() {
        if is_of_kind(resource) {
            count += 1;
            removals.extend(
                values
                    .keys()
                    .map(|key| config_removal_record(resource, key)),
            );
        }
    }
    (count, removals)
}

const fn is_group_resource(resource: &ConfigResource) -> bool {
    matches!(resource, ConfigResource::Group(_))
}

fn config_removal_record(resource: &ConfigResource, key: &str) -> Record {
    Record::Config {
        resource: resource.to_record(),
        key: key.to_owned(),
        value: None,
    }
}
