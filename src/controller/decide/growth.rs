//! Adds replicas to the internal topics that were created before enough brokers had joined the
//! cluster.
//!
//! A topic gains replicas only if its replication factor was not set explicitly, and only until an
//! operator changes that factor.

use ottla_config::agreement;
use ottla_config::keys::broker_keys;
use ottla_metadata::feature::Feature;
use ottla_metadata::image::{Assignments, BrokerImage, Condition, TopicImage, Vacancy};
use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage, TRANSACTION_TOPIC, TopicId, is_internal, schemas};

use super::Settings;
use super::partitions::PartitionUpdate;
use crate::command::NewTopic;

const TARGET_REPLICA_COUNT: usize = 3;

/// Returns the record that makes the controller add replicas to a new topic as brokers join, or
/// `None` if the topic does not qualify.
///
/// Only internal topics and the schema registry's topic qualify, and only if neither the request
/// nor the configuration specifies a replication factor. `factor` is the number of replicas with
/// which the topic starts.
pub(super) fn build_enable_growth_record(
    settings: &Settings,
    image: &MetadataImage,
    id: TopicId,
    topic: &NewTopic,
    factor: usize,
) -> Option<Record> {
    let is_chosen = topic.replication_factor != -1
        || !topic.assignments.is_empty()
        || settings.replication_factor_default.is_some();
    let is_registry = topic.name == schemas::TOPIC
        && topic.configs.iter().any(|(key, _)| key == schemas::MANAGED);
    let is_growing =
        (is_internal(&topic.name) || is_registry) && !is_chosen && factor < TARGET_REPLICA_COUNT;
    (is_growing && image.supports(Feature::Checkups)).then(|| {
        Condition::Growing {
            topic: id.to_bytes(),
            is_growing,
        }
        .into()
    })
}

/// The record that stops the controller from adding replicas to the topic automatically.
pub(super) fn build_disable_growth_record(topic: TopicId) -> Record {
    Condition::Growing {
        topic: topic.to_bytes(),
        is_growing: false,
    }
    .into()
}

/// Raises the replication factor of the topics in `image.growing_topics()`. A partition with too
/// few replicas gets a reassignment that adds one replica. A topic is taken off that list once all
/// its partitions have at least `TARGET_REPLICA_COUNT` replicas.
pub(super) fn grow_topics(settings: &Settings, image: &MetadataImage) -> Vec<Record> {
    let takes_replicas = |it: &&BrokerImage| {
        it.is_active()
            && image.assignments(it.id) != Assignments::Nothing
            && image.vacancy(it.id) == Vacancy::Open
            && image.ailment(it.id).is_none()
    };
    let open: Vec<_> = image
        .brokers()
        .iter()
        .map(|it| &**it)
        .filter(takes_replicas)
        .collect();
    let rack = |id: &BrokerId| image.brokers().find(*id).map(|it| &it.rack);
    let mut records = Vec::new();
    for id in image.growing_topics() {
        let is_short = |topic: &&TopicImage| {
            topic
                .partitions()
                .any(|(_, it)| it.settled_count() < TARGET_REPLICA_COUNT)
        };
        let Some(topic) = image.topics().by_id(id).map(|it| &**it).filter(is_short) else {
            records.push(build_disable_growth_record(id));
            continue;
        };
        let wanted = wanted_replication_factor(image, topic);
        for (turn, (index, partition)) in topic.partitions().enumerate() {
            // Skip partitions with a replica on a broker that is being decommissioned, because
            // moving that replica has priority.
            let stays = |id: &BrokerId| image.assignments(*id) != Assignments::Nothing;
            if partition.replicas.len() >= wanted
                || partition.is_reassigning()
                || !partition.replicas.iter().all(stays)
            {
                continue;
            }
            let in_turn = open.iter().cycle().skip(turn).take(open.len());
            let free = in_turn.filter(|it| !partition.has_replica(it.id));
            let neighbours = |it: &&&BrokerImage| {
                partition
                    .replicas
                    .iter()
                    .filter(|id| rack(id) == Some(&it.rack))
                    .count()
            };
            if let Some(added) = free.min_by_key(neighbours) {
                let mut update =
                    PartitionUpdate::with_topic_settings(settings, image, topic, partition);
                update.start_reassignment(&[&partition.replicas[..], &[added.id]].concat());
                records.extend(update.build_records(id, index).into_iter().flatten());
            }
        }
    }
    records
}

/// The replication factor to which the topic should grow. Returns 0 until all active brokers have
/// reported their static settings, because one of those settings may ask for fewer replicas.
fn wanted_replication_factor(image: &MetadataImage, topic: &TopicImage) -> usize {
    if image
        .brokers()
        .iter()
        .any(|it| it.is_active() && image.declared_settings().all(|(node, _)| node != it.id))
    {
        return 0;
    }
    let chosen = |name| {
        agreement::values(image, name)
            .filter_map(|(_, value)| value.parse().ok())
            .max()
    };
    let own = if **topic.name() == *TRANSACTION_TOPIC {
        broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.name
    } else {
        broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name
    };
    chosen(own)
        .or_else(|| chosen(broker_keys::DEFAULT_REPLICATION_FACTOR.name))
        .map_or(TARGET_REPLICA_COUNT, |it: usize| {
            it.min(TARGET_REPLICA_COUNT)
        })
}
