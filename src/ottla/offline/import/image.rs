//! Turns Kafka's metadata into the first image of the new cluster. Pure.
//!
//! No partition keeps a leader. The replicas that Kafka trusted become its last known members, and
//! the controller elects the one with the most complete log once all of them have answered, as it
//! does after a recovery of the quorum (decision 0036).

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, anyhow, ensure};
use ottla_client::offline::import::{Finding, ImportReport, ImportedTopic};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::DirectoryId;
use uuid::Uuid;

use super::records::KafkaMetadata;
use super::settings;
use crate::config::NodeConfig;
use crate::controller::decide::check_name;
use crate::metadata::epochs;
use crate::metadata::ids::{DIRECTORY_UNASSIGNED, is_reserved_directory};
use crate::metadata::image::COUNTER_MARGIN;
use crate::metadata::quota::{QuotaKey, QuotaValue};
use crate::metadata::record::{
    BrokerRegistration, Entry, FEATURE, FEATURE_MAX, FEATURE_MIN, PartitionState, Record,
};
use crate::metadata::{BrokerId, MetadataImage};

const CONTRADICTION: &str = "Kafka's metadata contradicts itself";

pub(super) fn build(
    kafka: &KafkaMetadata,
    config: &NodeConfig,
    report: &mut ImportReport,
) -> Result<MetadataImage> {
    ensure!(
        kafka.version.is_some(),
        "this Kafka cluster was formatted but has never run, so there is nothing to import"
    );
    ensure!(
        !kafka.is_migrating,
        "this cluster's migration from ZooKeeper is not finished: finalize it in Kafka first"
    );
    let mut image = at_level(FEATURE_MAX);
    image
        .apply_records(&brokers(kafka, report))
        .context(CONTRADICTION)?;
    settings::of_cluster(kafka, config, &mut image, report)?;

    for (id, topic) in &kafka.topics {
        let id = id.into_bytes();
        let name = &topic.name;
        check_name(name)
            .map_err(|error| anyhow!("the topic {name:?} has an illegal name: {error}"))?;
        let mut records = vec![Record::Topic {
            id,
            name: name.clone(),
        }];
        for (index, state) in &topic.partitions {
            records.push(Record::Partition {
                topic: id,
                partition: *index,
                state: leaderless(state.clone(), epochs::after_import),
            });
        }
        records.extend(settings::of_topic(kafka, id, name, report));
        image
            .apply_records(&records)
            .with_context(|| format!("{CONTRADICTION} about the topic {name}"))?;
    }
    let mut records = security(kafka, report);
    records.push(Record::ProducerIds {
        broker: 0,
        broker_epoch: 0,
        next: kafka.next_producer_id.saturating_add(COUNTER_MARGIN),
    });
    image.apply_records(&records).context(CONTRADICTION)?;

    report.acls = image.acls().iter().count();
    for topic in image.topics().iter_by_name() {
        report.topics.push(ImportedTopic {
            name: topic.name().to_string(),
            id: topic.id().to_string(),
            partitions: topic.partition_count(),
            local_replicas: 0,
            local_bytes: 0,
        });
    }
    report.warnings.extend(settings::warnings(
        config,
        &image,
        "Kafka's server.properties",
    ));
    Ok(image)
}

/// An empty image. An entry gives it a version, so that the controller does not add the first
/// records of a new cluster.
pub(crate) fn at_level(level: u16) -> MetadataImage {
    let records = vec![Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level,
    }];
    MetadataImage::default()
        .apply(&Entry {
            decided_on: 0,
            records,
        })
        .image
}

/// A fenced registration, so that the cluster shows which brokers it still waits for. An epoch from
/// [`COUNTER_MARGIN`] on marks the cluster as one that has an incarnation.
pub(crate) fn awaited_broker(broker: i32, epoch: i64) -> BrokerRegistration {
    BrokerRegistration {
        broker,
        epoch,
        incarnation: Uuid::max().into_bytes(),
        registered_at: 0,
        endpoints: Vec::new(),
        rack: None,
        directories: Vec::new(),
        feature_min: FEATURE_MIN,
        feature_max: FEATURE_MAX,
        fenced: true,
        in_controlled_shutdown: false,
    }
}

fn brokers(kafka: &KafkaMetadata, report: &mut ImportReport) -> Vec<Record> {
    let partitions = kafka
        .topics
        .values()
        .flat_map(|topic| topic.partitions.values());
    let holders: BTreeSet<i32> = partitions
        .flat_map(|state| state.replicas.iter().copied())
        .collect_tree();
    for id in holders.iter().filter(|id| !kafka.brokers.contains_key(id)) {
        report.warnings.push(format!(
            "broker {id} has replicas, but is not registered in Kafka. Move them with \
             `ottla reassign` after the start."
        ));
    }
    let registrations = (COUNTER_MARGIN..)
        .zip(&kafka.brokers)
        .map(|(epoch, (id, broker))| BrokerRegistration {
            rack: broker.rack.clone(),
            directories: broker
                .directories
                .iter()
                .map(|it| it.uuid().into_bytes())
                .collect(),
            ..awaited_broker(*id, epoch)
        });
    registrations.map(Record::BrokerRegistration).collect()
}

/// Leaves the partition to an election by logs. `jump` is the function of [`epochs`] that chooses
/// its first leader epoch.
pub(crate) fn leaderless(mut state: PartitionState, jump: fn(i32) -> i32) -> PartitionState {
    let mut members = state.replicas.clone();
    members.retain(|id| state.isr.contains(id) || state.elr.contains(id));
    if members.is_empty() {
        // Every replica has restarted uncleanly since it was last in sync, so any of them may have
        // the longest log.
        members.clone_from(&state.replicas);
    }
    if state.directories.len() != state.replicas.len() {
        state.directories.clear();
    }
    for directory in &mut state.directories {
        if is_reserved_directory(DirectoryId::new(Uuid::from_bytes(*directory))) {
            *directory = DIRECTORY_UNASSIGNED.uuid().into_bytes();
        }
    }
    PartitionState {
        isr: Vec::new(),
        elr: Vec::new(),
        last_known_elr: members,
        leader: BrokerId::to_wire(None),
        leader_epoch: jump(state.leader_epoch),
        recovering: true,
        ..state
    }
}

fn security(kafka: &KafkaMetadata, report: &mut ImportReport) -> Vec<Record> {
    let mut records: Vec<_> = kafka
        .acls
        .values()
        .map(|acl| Record::Acl {
            acl: acl.clone(),
            is_present: true,
        })
        .collect();
    for ((user, hash), credential) in &kafka.credentials {
        records.push(Record::Credential {
            user: user.clone(),
            hash: *hash,
            credential: Some(credential.clone()),
        });
        report.users.push(user.clone());
    }
    report.users.dedup();
    for ((entity, name), value) in &kafka.quotas {
        if let Some((key, value)) = QuotaKey::from_name(name).zip(QuotaValue::new(*value)) {
            records.push(Record::Quota {
                entity: entity.clone(),
                key,
                value: Some(value),
            });
            report.quotas += 1;
        } else {
            let parts: Vec<_> = entity
                .parts()
                .map(|(kind, name)| format!("{kind} {}", name.to_wire().unwrap_or("<default>")))
                .collect();
            report.left_out.push(Finding::new(
                format!("quota {name}={value} of {}", parts.join(", ")),
                &"ottla has no such quota",
            ));
        }
    }
    for owner in kafka.tokens.values() {
        report.left_out.push(Finding::new(
            format!("a delegation token of {owner}"),
            &"ottla has no delegation tokens; create a user for its clients",
        ));
    }
    records
}
