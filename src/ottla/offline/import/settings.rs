//! Takes over Kafka's dynamic settings, with the checks that an admin request would meet. Pure.
//!
//! A setting that fails them is left out and reported. If records could be deleted without it, the
//! import is refused instead.

use anyhow::Result;
use ottla_client::offline::import::{Finding, ImportReport};
use ottla_storage::LogId;
use ottla_telemetry::listing::listed;

use super::records::{KafkaMetadata, TOPIC_RESOURCE};
use crate::config::cordon::CORDONED_LOG_DIRS;
use crate::config::keys::{broker_keys, topic_keys};
use crate::config::layers::MIN_INSYNC_REPLICAS;
use crate::config::{Layers, NodeConfig, TopicConfig, power, registry};
use crate::controller::command::{
    AlterConfigs, AlterResource, ConfigChange, ConfigOp, NamedResource,
};
use crate::controller::decide::{Draw, decide};
use crate::controller::{Command, Outcome, Sessions, Settings};
use crate::metadata::image::CLUSTER_ID;
use crate::metadata::record::{Record, Resource};
use crate::metadata::{GROUP_TOPIC, MetadataImage, Overrides, is_internal};

const BROKER_RESOURCE: i8 = 4;
const CLIENT_METRICS_RESOURCE: i8 = 16;
const GROUP_RESOURCE: i8 = 32;

/// The settings that keep records from being deleted, under their names for topics and for brokers.
const GUARDING: &[&str] = &[
    topic_keys::CLEANUP_POLICY.key.name,
    topic_keys::RETENTION_MS.key.name,
    topic_keys::RETENTION_BYTES.key.name,
    topic_keys::DELETE_RETENTION_MS.key.name,
    topic_keys::MIN_COMPACTION_LAG_MS.key.name,
    broker_keys::LOG_CLEANUP_POLICY.name,
    broker_keys::LOG_RETENTION_MS.name,
    broker_keys::LOG_RETENTION_BYTES.name,
    broker_keys::LOG_CLEANER_DELETE_RETENTION_MS.name,
    broker_keys::LOG_CLEANER_MIN_COMPACTION_LAG_MS.name,
];

/// Applies the settings of everything but topics. The image has no partitions yet, so no decision
/// has to walk them.
pub(super) fn of_cluster(
    kafka: &KafkaMetadata,
    config: &NodeConfig,
    image: &mut MetadataImage,
    report: &mut ImportReport,
) -> Result<()> {
    let text_id = Some(report.cluster_id.as_str()).filter(|id| id.parse::<LogId>().is_err());
    let first = [
        (MIN_INSYNC_REPLICAS, config.values.text(MIN_INSYNC_REPLICAS)),
        (CLUSTER_ID, text_id),
    ];
    image.apply_records(&first.map(|(key, value)| Record::Config {
        resource: Resource::Cluster,
        key: key.to_owned(),
        value: value.map(str::to_owned),
    }))?;

    let of_kafka = kafka.settings.get(&(BROKER_RESOURCE, String::new()));
    if kafka.brokers.len() > 1 && !of_kafka.is_some_and(|all| all.contains_key(MIN_INSYNC_REPLICAS))
    {
        report.warnings.push(format!(
            "Kafka's metadata has no min.insync.replicas for the cluster, and this node's settings \
             say {}. Only the value that is given to the import of the voter with the lowest id \
             counts.",
            config
                .values
                .text(MIN_INSYNC_REPLICAS)
                .unwrap_or("nothing, which means 2 for three or more replicas and otherwise 1")
        ));
    }

    let settings = Settings::new(config);
    for ((kind, name), values) in &kafka.settings {
        let (resource, owner) = match *kind {
            TOPIC_RESOURCE => continue,
            BROKER_RESOURCE if name.is_empty() => (
                NamedResource::Broker(String::new()),
                "the cluster".to_owned(),
            ),
            BROKER_RESOURCE if name.parse().is_ok_and(|id| kafka.brokers.contains_key(&id)) => (
                NamedResource::Broker(name.clone()),
                format!("broker {name}"),
            ),
            CLIENT_METRICS_RESOURCE => (
                NamedResource::ClientMetrics(name.clone()),
                format!("metrics subscription {name}"),
            ),
            GROUP_RESOURCE => (NamedResource::Group(name.clone()), format!("group {name}")),
            _ => {
                let reason = "it belongs to no registered broker, group or metrics subscription";
                report.left_out.extend(
                    values
                        .keys()
                        .map(|key| Finding::new(format!("setting {key} of {name}"), &reason)),
                );
                continue;
            }
        };
        take(values, &owner, report, &mut |values| {
            if values
                .get(CORDONED_LOG_DIRS)
                .is_some_and(|it| !["", "*"].contains(&it.as_str()))
            {
                return Err("it names Kafka's directories".to_owned());
            }
            let changes = values
                .iter()
                .map(|(key, value)| (key.clone(), ConfigOp::Set(Some(value.clone()))));
            let resources = vec![AlterResource {
                resource: resource.clone(),
                change: ConfigChange::Incremental(changes.collect()),
            }];
            let command = Command::AlterConfigs(AlterConfigs {
                resources,
                validate_only: false,
            });
            let decision = decide(
                &settings,
                image,
                &command,
                &mut Draw::new(0),
                &Sessions::default(),
            );
            if let Outcome::AlterConfigs(results) = &decision.outcome
                && let [Err(error)] = results.as_slice()
            {
                return Err(error.to_string());
            }
            image
                .apply_records(&decision.records)
                .map_err(|error| error.to_string())
        });
    }
    Ok(())
}

pub(super) fn of_topic(
    kafka: &KafkaMetadata,
    id: [u8; 16],
    name: &str,
    report: &mut ImportReport,
) -> Vec<Record> {
    let owner = format!("topic {name}");
    let mut taken = Overrides::new();
    let Some(values) = kafka.settings.get(&(TOPIC_RESOURCE, name.to_owned())) else {
        return Vec::new();
    };
    if values
        .get(topic_keys::REMOTE_STORAGE_ENABLE.key.name)
        .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    {
        report.refused.push(Finding::new(
            owner,
            &"it uses tiered storage, so its older records are not in these directories. Use \
              `ottla mirror`, or delete the topic in Kafka",
        ));
        return Vec::new();
    }
    take(values, &owner, report, &mut |values| {
        if values.keys().any(|key| registry::is_topic_setting(key)) {
            return Err(
                "set it again after `ottla cluster upgrade` and `ottla schema enable --take-over`"
                    .to_owned(),
            );
        }
        taken.extend(TopicConfig::check(values).map_err(|error| error.to_string())?);
        Ok(())
    });
    taken
        .into_iter()
        .map(|(key, value)| Record::Config {
            resource: Resource::Topic(id),
            key,
            value: Some(value),
        })
        .collect()
}

/// Sets all values together, because some are legal only in pairs. If that fails, it sets them one
/// by one.
fn take(
    values: &Overrides,
    owner: &str,
    report: &mut ImportReport,
    set: &mut dyn FnMut(&Overrides) -> Result<(), String>,
) {
    if set(values).is_ok() {
        report.settings += values.len();
        return;
    }
    for (key, value) in values {
        let name = format!("setting {key} of {owner}");
        match set(&Overrides::from([(key.clone(), value.clone())])) {
            Ok(()) => report.settings += 1,
            Err(reason) if GUARDING.contains(&key.as_str()) => {
                report.refused.push(Finding::new(
                    name,
                    &format!(
                        "{reason}. Records could be deleted without it, so change it in Kafka first"
                    ),
                ));
            }
            Err(reason) => report.left_out.push(Finding::new(name, &reason)),
        }
    }
}

/// Warns of what the old cluster may have had in its configuration `file`, which is not part of its
/// metadata, and of the topics that a power failure can cost records.
pub(crate) fn warnings(config: &NodeConfig, image: &MetadataImage, file: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    let is_set = |key: &str| {
        config.values.text(key).is_some()
            || image
                .cluster_overrides()
                .is_some_and(|all| all.contains_key(key))
    };
    let has_own = |values: &Overrides| {
        values.contains_key(topic_keys::RETENTION_MS.key.name)
            || values
                .get(topic_keys::CLEANUP_POLICY.key.name)
                .is_some_and(|it| !it.contains("delete"))
    };
    let mut topics = image.topics().iter().filter(|it| !is_internal(it.name()));
    if config.roles.is_broker
        && ![
            broker_keys::LOG_RETENTION_MS.name,
            broker_keys::LOG_RETENTION_MINUTES.name,
            broker_keys::LOG_RETENTION_HOURS.name,
        ]
        .into_iter()
        .any(is_set)
        && topics.any(|it| !image.topic_overrides(it.id()).is_some_and(has_own))
    {
        warnings.push(format!(
            "topics without a retention of their own will delete records after 7 days. If {file} sets log.retention.* \
             or log.cleanup.policy, give the node the same settings before its first start."
        ));
    }
    let has_groups = image.topics().by_name(GROUP_TOPIC).is_some();
    if config.roles.is_broker && has_groups && !is_set(broker_keys::OFFSETS_RETENTION_MINUTES.name)
    {
        warnings.push(format!(
            "the offsets of groups that have been empty for 7 days will expire. If {file} sets \
             offsets.retention.minutes, give the node the same setting."
        ));
    }
    if image.acls().iter().next().is_some() && config.security.authorizer.is_none() {
        warnings.push(format!("the ACLs are not enforced unless you start the node with authorizer.class.name, as in {file}."));
    }
    warnings.extend(power_failure_warning(config, image));
    warnings
}

fn power_failure_warning(config: &NodeConfig, image: &MetadataImage) -> Option<String> {
    let exposed = image.topics().iter().filter(|topic| {
        let settings = Layers {
            topic: image.topic_overrides(topic.id()),
            broker: image.broker_overrides(config.node_id),
            cluster: image.cluster_overrides(),
            fixed: &config.values,
        };
        let fewest = topic.partitions().map(|(_, it)| it.replicas.len()).min();
        !is_internal(topic.name())
            && fewest.is_some_and(|replicas| power::can_lose_records(replicas, &settings))
    });
    let names: Vec<_> = exposed.map(|it| it.name()).collect();
    (config.roles.is_broker && !names.is_empty()).then(|| power::warning(&listed(names)))
}
