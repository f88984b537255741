//! Validates and changes dynamic configs. Each resource in a request succeeds or fails
//! independently.
//!
//! - Values are validated and normalised before they are stored. An unchanged value produces no
//!   record.
//! - Changing a setting that affects elections also updates the affected partitions, in several
//!   commits if necessary.
//! - The new value is written in the last commit. The reason is that a lower `min.insync.replicas`
//!   lets leaders acknowledge records that the eligible leader replicas (ELR) lack. These replicas
//!   must therefore leave the ELR before the new value takes effect.

use std::sync::Arc;

use ottla_config::cordon::CORDONED_LOG_DIRS;
use ottla_config::keys::key::{Effect, Kind, list_items};
use ottla_config::keys::topic_keys::{self, TopicKey};
use ottla_config::keys::{broker_keys, group_keys};
use ottla_config::move_throttle::{BEGIN, END, MARKER};
use ottla_config::security::{acl_groups, tls};
use ottla_config::subscription::SubscriptionError;
use ottla_config::{
    DELETED_TOPIC_RETENTION, Layers, LiveConfig, REMOTE_STORAGE_URL, Tiering, TopicConfig,
    TopicConfigError, agreement, healing, http_produce, registry, schedule, share, subscription,
};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::{
    ASSIGNMENTS, Assignments, BrokerImage, CLUSTER_ID, HAD_FIRST_ADMINISTRATOR, HAD_FIRST_USERS,
};
use ottla_metadata::mirror::{NO_MIRROR, follows_source, follows_source_of, is_about_tiering};
use ottla_metadata::record::Record;
use ottla_metadata::remote::BACKUP_EXCLUDE;
use ottla_metadata::{
    BrokerId, ConfigResource, MetadataImage, Overrides, PartitionImage, is_internal,
};

use crate::Sessions;
use crate::command::{
    AlterConfigs, AlterConfigsError, AlterResource, ConfigChange, ConfigOp, LOGGERS, Mirrored,
    NamedResource, OperationTooLarge, count_occurrences,
};
use crate::decide::brokers::update_matching_partitions;
use crate::decide::partitions::LeaderEligibility;
use crate::decide::spread::BALANCE_ENABLE_KEY;
use crate::decide::topics::check_name;
use crate::decide::{Decision, Settings, check_leaving, schedules, throttles};

/// The maximum length of a config value in bytes, as in Kafka.
const VALUE_SIZE_MAX: usize = 32_767;
const CLEANUP_POLICY: &str = topic_keys::CLEANUP_POLICY.key.name;
const LOG_CLEANUP_POLICY: &str = broker_keys::LOG_CLEANUP_POLICY.name;
const MIN_INSYNC_REPLICAS: &str = topic_keys::MIN_INSYNC_REPLICAS.key.name;
const UNCLEAN_ELECTION_KEY: &str = topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.key.name;
const FLUSH_KEYS: [&str; 3] = [
    topic_keys::FLUSH_ON_ACK.key.name,
    topic_keys::FLUSH_MESSAGES.key.name,
    broker_keys::LOG_FLUSH_INTERVAL_MESSAGES.name,
];

pub(super) fn alter(
    settings: &Settings,
    image: &MetadataImage,
    command: &AlterConfigs,
    sessions: &Sessions,
) -> Decision<Vec<Result<(), AlterConfigsError>>> {
    let named = count_occurrences(command.resources.iter().map(|change| &change.resource));
    let mut records = Vec::new();
    let outcome = command.resources.iter().map(|change| {
        if named.get(&change.resource).is_some_and(|count| *count > 1) {
            return Err(AlterConfigsError::DuplicateResource);
        }
        let facts = alter_resource_configs(settings, image, &records, change)?;
        if records.len() + facts.len() > settings.operation_records_max {
            return Err(OperationTooLarge {
                max: settings.operation_records_max,
            }
            .into());
        }
        records.extend(facts);
        Ok(())
    });
    let outcome: Vec<_> = outcome.collect();
    if command.validate_only {
        records.clear();
    }
    if records.iter().any(is_election_config_change) {
        let mut after = image.clone();
        // Ignoring an error is safe: these records were just validated, and the controller checks
        // them again before it commits them.
        let _ = after.apply_records(&records);
        let (changes, is_all) = on_election_config_change(settings, &after, sessions);
        if !is_all {
            return Decision::step(changes, outcome, false);
        }
        records.extend(changes);
    }
    Decision::last_step(records, outcome)
}

fn is_election_config_change(record: &Record) -> bool {
    matches!(record, Record::Config { key, .. } if key == MIN_INSYNC_REPLICAS || key == UNCLEAN_ELECTION_KEY)
}

/// After a config change, updates the eligible leader replicas (ELR) and retries the elections of
/// leaderless partitions. Returns the metadata records, and whether all partitions are done. If
/// not, the caller must commit the records and call again.
fn on_election_config_change(
    settings: &Settings,
    image: &MetadataImage,
    sessions: &Sessions,
) -> (Vec<Record>, bool) {
    let eligibility = LeaderEligibility::new(image).with_sessions(sessions);
    let mut changes = Vec::new();
    let is_concerned = |partition: &PartitionImage| {
        partition.leader.is_none()
            || !partition.elr.is_empty()
            || !partition.last_known_elr.is_empty()
    };
    let is_all = update_matching_partitions(
        settings,
        image,
        &mut changes,
        eligibility,
        is_concerned,
        |_| (),
    );
    (changes, is_all)
}

/// Validates the config changes of one resource, and returns their metadata records.
/// `earlier` holds the records for the preceding resources of the request.
fn alter_resource_configs(
    settings: &Settings,
    image: &MetadataImage,
    earlier: &[Record],
    change: &AlterResource,
) -> Result<Vec<Record>, AlterConfigsError> {
    let resource = resolve_resource(image, &change.resource)?;
    if throttles::sets_throttle_control_key_to(image, &change.change, END) {
        if matches!(&change.change, ConfigChange::Incremental(ops) if ops.len() > 1) {
            let problem = format!("{MARKER}={END} cannot be combined with other keys.");
            return Err(AlterConfigsError::Conflict(problem));
        }
        return Ok(throttles::requested_removal_records(
            settings, image, &resource,
        ));
    }
    let old = image.configs().find(&resource).cloned().unwrap_or_default();
    let mut new = match &change.change {
        ConfigChange::Incremental(ops) => {
            refuse_duplicate_keys(ops.iter().map(|(key, _)| key))?;
            apply_incremental_ops(settings, image, &resource, &old, ops)?
        }
        ConfigChange::Replace(values) => {
            refuse_duplicate_keys(values.iter().map(|(key, _)| key))?;
            let mut new: Overrides = values
                .iter()
                .map(|(key, value)| refuse_null_value(key, value.as_deref()))
                .collect::<Result<_, _>>()?;
            // A tool that does not know a key cannot mean to remove it.
            for (key, value) in old
                .iter()
                .filter(|(key, _)| is_unknown_to_kafka(&resource, key))
            {
                new.entry(key.clone()).or_insert_with(|| value.clone());
            }
            new
        }
    };
    let is_for_move = throttles::sets_throttle_control_key_to(image, &change.change, BEGIN);
    if is_for_move {
        new.remove(MARKER);
    }
    for (key, value) in &new {
        if value.len() > VALUE_SIZE_MAX {
            let key = key.clone();
            let max = VALUE_SIZE_MAX;
            return Err(AlterConfigsError::ValueTooLong { key, max });
        }
    }
    new = match &resource {
        ConfigResource::Topic(id) => {
            let name = image.topics().by_id(*id).map_or("", |topic| topic.name());
            // A tiered topic may inherit the default cleanup policy, and an earlier part of this
            // request may have changed that default. In that case, check the topic against an image
            // that includes the earlier changes.
            let changes_default = |record: &Record| matches!(record, Record::Config { key, .. } if key == LOG_CLEANUP_POLICY);
            let after = (is_tiered_with_default_cleanup_policy(&new)
                && earlier.iter().any(changes_default))
            .then(|| {
                let mut after = image.clone();
                let _ = after.apply_records(earlier);
                after
            });
            validated_topic_configs(settings, after.as_ref().unwrap_or(image), name, &old, &new)?
        }
        ConfigResource::Broker(_) | ConfigResource::Cluster => {
            // Keep any existing values of these keys, because they hold internal state that clients
            // must not change.
            for key in [CLUSTER_ID, HAD_FIRST_ADMINISTRATOR, HAD_FIRST_USERS] {
                new.extend(old.get(key).map(|value| (key.to_owned(), value.clone())));
            }
            let new = validated_broker_configs(&resource, &old, &new)?;
            check_broker_config_conflicts(settings, image, &resource, &new)?;
            new
        }
        ConfigResource::Group(_) => {
            let new = group_keys::check(&new, &settings.consumer_groups)?;
            settings.share_groups.check(&new)?;
            let added = new.keys().filter(|key| !old.contains_key(*key));
            if let Some(needed) = added.filter_map(|key| share::level_of(key)).max()
                && image.feature_level() < needed
            {
                let feature = if needed == Feature::ShareGroups.level() {
                    Feature::ShareGroups
                } else {
                    Feature::ShareRetries
                };
                return Err(AlterConfigsError::Level {
                    what: feature.name(),
                    needed,
                    level: image.feature_level(),
                });
            }
            new
        }
        ConfigResource::ClientMetrics(_) => subscription::check(&new)?,
    };
    let cordon = new.get(CORDONED_LOG_DIRS);
    if cordon.is_some_and(|it| !it.is_empty()) && cordon != old.get(CORDONED_LOG_DIRS) {
        require_feature(image, Feature::DirectoryStates)?;
    }
    for (key, feature) in [
        (http_produce::KEY, Feature::HttpProduce),
        (healing::KEY, Feature::Healing),
        (acl_groups::CLAIM, Feature::Groups),
        (acl_groups::ISSUERS, Feature::Groups),
    ] {
        if resource == ConfigResource::Cluster && new.contains_key(key) {
            require_feature(image, feature)?;
        }
    }
    let mut facts = config_diff_records(&resource, &old, &new);
    if is_for_move {
        facts.extend(throttles::temporary_throttle_records(
            image,
            &resource,
            &change.change,
            &new,
        ));
    }
    if let ConfigResource::Topic(id) = resource
        && let Some(mirror) = image.mirrors().writer_of(id)
    {
        let is_standby = image.mirrors().is_standby(mirror);
        let is_fixed = |key: &str| {
            follows_source_of(key, is_standby) || (is_about_tiering(key) && mirror == NO_MIRROR)
        };
        if facts
            .iter()
            .any(|it| matches!(it, Record::Config { key, .. } if is_fixed(key)))
        {
            return Err(Mirrored(mirror.to_owned()).into());
        }
    }
    if matches!(resource, ConfigResource::Topic(_))
        && let Some(reason) = image.read_only()
        && facts
            .iter()
            .any(|it| matches!(it, Record::Config { key, .. } if follows_source(key)))
    {
        return Err(AlterConfigsError::ReadOnlyCluster(reason));
    }
    let assignments = new.get(ASSIGNMENTS);
    let are_limited =
        assignments.is_some_and(|value| Assignments::parse(value) != Assignments::All);
    if are_limited && old.get(ASSIGNMENTS) != assignments {
        check_enough_nodes_remain(image, earlier, &facts)?;
    }
    if old.get(LOG_CLEANUP_POLICY) != new.get(LOG_CLEANUP_POLICY) {
        check_no_tiered_topic_inherits_compaction(image, earlier, &facts)?;
    }
    if FLUSH_KEYS.iter().any(|key| old.get(*key) != new.get(*key)) {
        check_no_election_trusts_unsynced_logs(settings, image, &resource, &facts)?;
        schedules::check_targets_stay_durable(settings, image, earlier, &facts)?;
    }
    Ok(facts)
}

fn is_unknown_to_kafka(resource: &ConfigResource, name: &str) -> bool {
    let key = match resource {
        ConfigResource::Topic(_) => topic_keys::find(name).map(|it| it.key),
        ConfigResource::Broker(_) | ConfigResource::Cluster => broker_keys::find(name),
        ConfigResource::Group(_) => {
            let mut keys = group_keys::GROUP_KEYS.iter().map(|it| it.key);
            keys.find(|it| it.name == name)
        }
        ConfigResource::ClientMetrics(_) => None,
    };
    key.is_some_and(|it| it.is_unknown_to_kafka)
}

/// Refuses to make a partition wait for the disk while it has no leader, or has replicas outside the
/// ISR that could be elected. The controller would take a crashed replica's log for synced, and
/// elect it without hearing from the replicas that have the rest.
fn check_no_election_trusts_unsynced_logs(
    settings: &Settings,
    image: &MetadataImage,
    resource: &ConfigResource,
    facts: &[Record],
) -> Result<(), AlterConfigsError> {
    let mut after = image.clone();
    let _ = after.apply_records(facts);
    let topics: Vec<_> = match resource {
        ConfigResource::Topic(id) => image.topics().by_id(*id).into_iter().collect(),
        _ => image.topics().iter_by_name().collect(),
    };
    for topic in topics {
        for (index, partition) in topic.partitions() {
            let is_flushed_in = |image| settings.flushes_on_ack(image, topic, partition);
            if let Some(obstacle) = obstacle_to_flush_on_ack(partition)
                && !is_flushed_in(image)
                && is_flushed_in(&after)
            {
                let message = format!("{}-{index} {obstacle}", topic.name());
                return Err(AlterConfigsError::Conflict(message));
            }
        }
    }
    Ok(())
}

/// Why an election in this partition could trust an unsynced log, and when that will be over.
fn obstacle_to_flush_on_ack(partition: &PartitionImage) -> Option<&'static str> {
    if partition.replicas.len() == 1 {
        None
    } else if partition.leader.is_none() {
        Some(
            "has no leader, and with this setting its election would trust records that were never \
             synced. Repeat the change when it has a leader and min.insync.replicas in sync; \
             `ottla partition elect` shows what it waits for.",
        )
    } else if !partition.elr.is_empty() || !partition.last_known_elr.is_empty() {
        Some(
            "has too few replicas in sync, and with this setting its next election could trust \
             records that were never synced. Repeat the change when min.insync.replicas are in \
             sync again; `ottla topic describe` shows them.",
        )
    } else {
        None
    }
}

/// Whether a topic without its own `cleanup.policy` is compacted. That requires all brokers to
/// default to compaction (decision 0045).
fn compacts_by_default(image: &MetadataImage) -> bool {
    let compacts = |policy: &str| list_items(policy).contains(&"compact");
    agreement::values(image, LOG_CLEANUP_POLICY)
        .map(|(_, policy)| compacts(policy))
        .reduce(|all, one| all && one)
        .unwrap_or_else(|| {
            // No node has published its static settings, as in a one-node cluster or at an older
            // feature level. Use the dynamic configs.
            image
                .brokers()
                .iter()
                .map(|broker| {
                    let mut layers = image
                        .broker_overrides(broker.id)
                        .into_iter()
                        .chain(image.cluster_overrides());
                    let policy = layers.find_map(|it| it.get(LOG_CLEANUP_POLICY));
                    policy.is_some_and(|it| compacts(it))
                })
                .min()
                == Some(true)
        })
}

fn is_tiered_with_default_cleanup_policy(overrides: &Overrides) -> bool {
    Tiering::is_enabled(overrides) && !overrides.contains_key(CLEANUP_POLICY)
}

/// Refuses a change of the default `log.cleanup.policy` if it would enable compaction for a tiered
/// topic that uses this default.
fn check_no_tiered_topic_inherits_compaction(
    image: &MetadataImage,
    earlier: &[Record],
    facts: &[Record],
) -> Result<(), AlterConfigsError> {
    let mut after = image.clone();
    for facts in [earlier, facts] {
        let _ = after.apply_records(facts);
    }
    if compacts_by_default(image) || !compacts_by_default(&after) {
        return Ok(());
    }
    for topic in after.topics().iter_by_name() {
        // Skip mirrored topics. Their mirror gives them the source topic's cleanup policy, whatever
        // this cluster's default is.
        let is_mirrored = after
            .mirrors()
            .writer_of(topic.id())
            .is_some_and(|it| it != NO_MIRROR);
        if !is_mirrored
            && after
                .topic_overrides(topic.id())
                .is_some_and(is_tiered_with_default_cleanup_policy)
        {
            let name = topic.name();
            return Err(AlterConfigsError::Conflict(format!(
                "The tiered topic {name} inherits {LOG_CLEANUP_POLICY} and cannot be \
                 compacted. Run `ottla topic alter {name} --set {CLEANUP_POLICY}=delete` first."
            )));
        }
    }
    Ok(())
}

fn require_feature(image: &MetadataImage, feature: Feature) -> Result<(), AlterConfigsError> {
    if image.supports(feature) {
        return Ok(());
    }
    Err(AlterConfigsError::Level {
        what: feature.name(),
        needed: feature.level(),
        level: image.feature_level(),
    })
}

/// Checks that the cluster still works after a broker is drained or decommissioned:
/// - Some broker can lead partitions.
/// - Some node can vote in the quorum.
/// - Enough brokers remain to hold the replicas.
fn check_enough_nodes_remain(
    image: &MetadataImage,
    earlier: &[Record],
    facts: &[Record],
) -> Result<(), AlterConfigsError> {
    require_feature(image, Feature::Reassignments)?;
    let mut after = image.clone();
    for facts in [earlier, facts] {
        let _ = after.apply_records(facts);
    }
    let leads = |broker: &Arc<BrokerImage>| {
        broker.is_active() && after.assignments(broker.id) == Assignments::All
    };
    if !after.brokers().iter().any(leads) {
        return Err(AlterConfigsError::NobodyLeft);
    }
    let brokers = after.brokers().iter().map(|broker| broker.id);
    let mut nodes = brokers.chain(after.nodes().map(|(id, _)| id));
    if !nodes.any(|id| after.may_vote(id)) {
        return Err(AlterConfigsError::NoControllerLeft);
    }
    check_leaving(&after)
}

fn refuse_null_value(
    key: &str,
    value: Option<&str>,
) -> Result<(String, String), AlterConfigsError> {
    match value {
        Some(value) => Ok((key.to_owned(), value.to_owned())),
        None => Err(AlterConfigsError::NullValue {
            key: key.to_owned(),
        }),
    }
}

fn refuse_duplicate_keys<'a>(
    keys: impl Iterator<Item = &'a String>,
) -> Result<(), AlterConfigsError> {
    match count_occurrences(keys)
        .into_iter()
        .find(|(_, count)| *count > 1)
    {
        Some((key, _)) => Err(AlterConfigsError::DuplicateKey { key: key.clone() }),
        None => Ok(()),
    }
}

fn resolve_resource(
    image: &MetadataImage,
    resource: &NamedResource,
) -> Result<ConfigResource, AlterConfigsError> {
    match resource {
        NamedResource::Topic(name) => {
            check_name(name).map_err(AlterConfigsError::Name)?;
            let topic = image.topics().by_name(name);
            let topic = topic.ok_or_else(|| AlterConfigsError::UnknownTopic {
                topic: name.clone(),
            })?;
            Ok(ConfigResource::Topic(topic.id()))
        }
        NamedResource::Broker(name) if name.is_empty() => Ok(ConfigResource::Cluster),
        NamedResource::Broker(name) => {
            let broker = name.parse().ok().and_then(BrokerId::from_wire);
            let broker =
                broker.ok_or_else(|| AlterConfigsError::BrokerName { name: name.clone() })?;
            // Also accept two kinds of nodes that are not registered as brokers: a decommissioned
            // broker that still has configs, and a controller-only node.
            let is_known = image.brokers().find(broker).is_some()
                || image.broker_overrides(broker).is_some()
                || image.node(broker).is_some();
            if is_known {
                Ok(ConfigResource::Broker(broker))
            } else {
                Err(AlterConfigsError::UnknownBroker { broker })
            }
        }
        NamedResource::Group(name) if name.is_empty() => Err(AlterConfigsError::GroupName),
        NamedResource::Group(name) => {
            require_feature(image, Feature::GroupConfigs)?;
            Ok(ConfigResource::Group(name.as_str().into()))
        }
        NamedResource::ClientMetrics(name) if name.is_empty() => {
            Err(SubscriptionError::NoName.into())
        }
        NamedResource::ClientMetrics(name) => {
            require_feature(image, Feature::ClientMetrics)?;
            Ok(ConfigResource::ClientMetrics(name.as_str().into()))
        }
        NamedResource::Loggers(_) => Err(AlterConfigsError::UnsupportedResource { kind: LOGGERS }),
        NamedResource::Other { kind, .. } => {
            Err(AlterConfigsError::UnsupportedResource { kind: *kind })
        }
    }
}

fn apply_incremental_ops(
    settings: &Settings,
    image: &MetadataImage,
    resource: &ConfigResource,
    old: &Overrides,
    ops: &[(String, ConfigOp)],
) -> Result<Overrides, AlterConfigsError> {
    let mut new = old.clone();
    for (key, op) in ops {
        let null = || AlterConfigsError::NullValue { key: key.clone() };
        let (word, items) = match op {
            ConfigOp::Set(value) => {
                new.insert(key.clone(), value.clone().ok_or_else(null)?);
                continue;
            }
            ConfigOp::Delete => {
                new.remove(key);
                continue;
            }
            ConfigOp::Append(items) => ("APPEND", items.as_ref().ok_or_else(null)?),
            ConfigOp::Subtract(items) => ("SUBTRACT", items.as_ref().ok_or_else(null)?),
        };
        let current = effective_value_of_list_config(settings, image, resource, old, key)
            .ok_or_else(|| AlterConfigsError::NotAList {
                op: word,
                key: key.clone(),
            })?;
        let items = list_items(items);
        let mut list: Vec<&str> = list_items(&current);
        if word == "APPEND" {
            let fresh: Vec<&str> = items
                .into_iter()
                .filter(|item| !list.contains(item))
                .collect();
            list.extend(fresh);
        } else {
            list.retain(|item| !items.contains(item));
        }
        new.insert(key.clone(), list.join(","));
    }
    Ok(new)
}

/// Returns the list that an `APPEND` or `SUBTRACT` operation on the config `key` starts from: the
/// resource's own value in `old`, or else the inherited value. Returns `None` if `key` does not
/// support these operations.
fn effective_value_of_list_config(
    settings: &Settings,
    image: &MetadataImage,
    resource: &ConfigResource,
    old: &Overrides,
    key: &str,
) -> Option<String> {
    let layers = Layers {
        topic: None,
        broker: None,
        cluster: image.cluster_overrides(),
        fixed: &settings.fixed,
    };
    let (kind, inherited) = match resource {
        ConfigResource::Topic(_) => {
            let entry: &TopicKey = topic_keys::find(key)?;
            (entry.key.kind, layers.topic_value(entry).0)
        }
        // Without an override, treat `cordoned.log.dirs` as empty. The only static config known
        // here is the controller's own, and that names the controller's directories, not those of
        // the broker being configured.
        ConfigResource::Broker(_) if key == CORDONED_LOG_DIRS => (Kind::List, None),
        ConfigResource::Broker(_) | ConfigResource::Cluster => {
            let entry = broker_keys::find(key)?;
            (entry.kind, layers.broker_value(&entry).0)
        }
        // Groups have no list configs, and Kafka does not support appending to the configs of a
        // client metrics subscription.
        ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => return None,
    };
    (kind == Kind::List).then(|| {
        old.get(key)
            .cloned()
            .unwrap_or_else(|| inherited.unwrap_or_default())
    })
}

/// Validates `new`, which replaces `old` as the config overrides of the topic `name`. Returns `new`
/// in normalised form.
pub(super) fn validated_topic_configs(
    settings: &Settings,
    image: &MetadataImage,
    name: &str,
    old: &Overrides,
    new: &Overrides,
) -> Result<Overrides, TopicConfigError> {
    let mut new = TopicConfig::normalise(new)?;
    if new.contains_key(BACKUP_EXCLUDE) && !image.supports(Feature::Stamps) {
        return Err(TopicConfigError::ExclusionLevel);
    }
    let exists = image.topics().by_name(name).is_some();
    schedule::check(image, name, exists.then_some(old), &mut new)?;
    super::schemas::enforce_schema_rules(image, name, &mut new)?;
    if super::schemas::is_dead_letter_topic_with_validation(&new)
        && !super::schemas::is_dead_letter_topic_with_validation(old)
    {
        return Err(TopicConfigError::ValidatedDeadLetters);
    }
    let was_tiered = Tiering::is_enabled(old);
    if Tiering::is_enabled(&new) && !was_tiered {
        // Tiering needs an object store. Either this node has `remote.storage.url`, or a broker has
        // already recorded a store in the metadata.
        let url = settings.fixed.text(REMOTE_STORAGE_URL);
        if url.is_none_or(str::is_empty) && image.remote().store().is_none() {
            return Err(TopicConfigError::RemoteStorage);
        }
        let is_mirrored = image
            .topics()
            .by_name(name)
            .is_some_and(|it| image.mirrors().writer_of(it.id()).is_some());
        let feature = if is_mirrored {
            Feature::Failover
        } else {
            Feature::Remote
        };
        if !image.supports(feature) {
            return Err(TopicConfigError::TieringLevel {
                needed: feature.level(),
                level: image.feature_level(),
            });
        }
        if is_internal(name) {
            return Err(TopicConfigError::TieredInternalTopic);
        }
    }
    let layers = Layers {
        topic: Some(&new),
        cluster: image.cluster_overrides(),
        ..Layers::of_static(&settings.fixed)
    };
    Tiering::check(&layers, was_tiered)?;
    // `Tiering::check` used the controller's default cleanup policy. The brokers' default may
    // differ, so check that too.
    if is_tiered_with_default_cleanup_policy(&new)
        && !is_tiered_with_default_cleanup_policy(old)
        && compacts_by_default(image)
    {
        return Err(TopicConfigError::TieredAndCompacted);
    }
    Ok(new)
}

/// Validates `new`, which replaces `old` as the config overrides of `resource`. Returns `new` in
/// normalised form.
fn validated_broker_configs(
    resource: &ConfigResource,
    old: &Overrides,
    new: &Overrides,
) -> Result<Overrides, AlterConfigsError> {
    let is_one_broker = matches!(resource, ConfigResource::Broker(_));
    let mut checked = Overrides::new();
    for (name, value) in new {
        // An unchanged value was already validated when it was set.
        if old.get(name) == Some(value) {
            checked.insert(name.clone(), value.clone());
            continue;
        }
        if tls::store_key(name).is_some() {
            if !is_one_broker {
                return Err(AlterConfigsError::OnlyPerBroker { key: name.clone() });
            }
            // The target broker has already validated this keystore or truststore setting, because
            // only that broker can read the files.
            checked.insert(name.clone(), value.clone());
            continue;
        }
        let key = broker_keys::find_given(name)
            .ok_or_else(|| AlterConfigsError::UnknownBrokerKey { key: name.clone() })?;
        if key.is_stored_only() {
            checked.insert(name.clone(), key.normalise(value)?);
            continue;
        }
        if key.effect == Effect::Unused {
            return Err(AlterConfigsError::Unused { key: name.clone() });
        }
        if !key.is_dynamic() {
            return Err(AlterConfigsError::ReadOnly { key: name.clone() });
        }
        if !is_one_broker && [ASSIGNMENTS, CORDONED_LOG_DIRS].contains(&name.as_str()) {
            return Err(AlterConfigsError::OnlyPerBroker { key: name.clone() });
        }
        if is_one_broker
            && [
                MIN_INSYNC_REPLICAS,
                BALANCE_ENABLE_KEY,
                DELETED_TOPIC_RETENTION,
                registry::ENABLE,
                http_produce::KEY,
                healing::KEY,
                acl_groups::CLAIM,
                acl_groups::ISSUERS,
            ]
            .contains(&name.as_str())
        {
            return Err(AlterConfigsError::NotPerBroker { key: name.clone() });
        }
        checked.insert(name.clone(), key.normalise(value)?);
    }
    Ok(checked)
}

/// Refuses broker configs that conflict with each other. The check uses this node's static
/// configuration, because the controller does not know the full static configuration of other
/// nodes.
fn check_broker_config_conflicts(
    settings: &Settings,
    image: &MetadataImage,
    resource: &ConfigResource,
    new: &Overrides,
) -> Result<(), AlterConfigsError> {
    let is_cluster = *resource == ConfigResource::Cluster;
    let layers = Layers {
        topic: None,
        broker: (!is_cluster).then_some(new),
        cluster: if is_cluster {
            Some(new)
        } else {
            image.cluster_overrides()
        },
        fixed: &settings.fixed,
    };
    let checked = LiveConfig::resolve(&layers).check();
    checked
        .map(|_| ())
        .map_err(|error| AlterConfigsError::Conflict(error.to_string()))
}

pub(super) fn config_diff_records(
    resource: &ConfigResource,
    old: &Overrides,
    new: &Overrides,
) -> Vec<Record> {
    let record = |key: &String, value: Option<&String>| Record::Config {
        resource: resource.to_record(),
        key: key.clone(),
        value: value.cloned(),
    };
    let removed = old
        .keys()
        .filter(|key| !new.contains_key(*key))
        .map(|key| record(key, None));
    let set = new
        .iter()
        .filter(|(key, value)| old.get(*key) != Some(*value))
        .map(|(key, value)| record(key, Some(value)));
    removed.chain(set).collect()
}
