//! Protects the data in the object store when two copies of one cluster run separately and write to
//! the same prefix (decision 0046).
//!
//! Each copy writes tokens, called *stamps*, to the store. Brokers detect the other copy when they
//! find its stamps. If the other copy has uploaded later records of a partition than this copy has,
//! the partition is *overtaken* and refuses writes.

use std::collections::BTreeSet;

use ottla_config::keys::topic_keys;
use ottla_metadata::record::Record;
use ottla_metadata::remote::{GENERATION_MARGIN, RemoteStore, Stamp, StoreHistory, TIERING};
use ottla_metadata::{ConfigResource, MetadataImage, PartitionIndex, TopicId};

use crate::command::RemoteError;
use crate::decide::{Settings, configs};

type WirePartitionKey = ([u8; 16], i32);

pub(super) fn compare_and_set_stamp(
    image: &MetadataImage,
    base: Option<Stamp>,
    next: Stamp,
) -> Result<Vec<Record>, RemoteError> {
    let old = image.remote().history();
    if old.stamp != base {
        return Err(RemoteError::Outdated);
    }
    // Clear the list `overtaken`, whose partitions refuse writes because a clone of the cluster has
    // uploaded later records. A partition stays listed if, after a quorum recovery, its leader has
    // yet to choose between the local and the uploaded records.
    let is_undecided = |key: &WirePartitionKey| {
        parse_partition_key(*key).is_some_and(|(topic, index)| {
            image.is_tiered(topic) && image.may_have_forgotten_uploads(topic, index)
        })
    };
    let mut records = store_history_records(
        image,
        Some(next),
        old.overtaken.iter().copied().filter(is_undecided).collect(),
    );
    // `overtaken` lists the partitions for which a clone of this cluster has uploaded records.
    // Those records may exist only in the object store. So if the list had entries, set `is_held`,
    // which suspends the deletion of unused objects until an operator resumes it.
    if let Some(store) = image.remote().store().filter(|_| !old.overtaken.is_empty()) {
        records.insert(
            0,
            Record::of_store(RemoteStore {
                is_held: true,
                ..store.clone()
            }),
        );
    }
    Ok(records)
}

pub(super) fn block_writes_to_partitions(
    image: &MetadataImage,
    partitions: &[WirePartitionKey],
) -> Vec<Record> {
    let old = image.remote().history();
    store_history_records(
        image,
        old.stamp,
        old.overtaken.iter().chain(partitions).copied().collect(),
    )
}

fn parse_partition_key(key: WirePartitionKey) -> Option<(TopicId, PartitionIndex)> {
    let (topic, index) = key;
    TopicId::from_wire(topic).zip(PartitionIndex::from_wire(index))
}

/// Returns the metadata records that store `stamp` and `overtaken`.
///
/// `overtaken` lists the partitions that must refuse writes, because a clone of this cluster has
/// uploaded records that they lack. A leader checks that list only once per leader epoch, so a
/// partition that enters or leaves the list gets a new leader epoch.
fn store_history_records(
    image: &MetadataImage,
    stamp: Option<Stamp>,
    overtaken: BTreeSet<WirePartitionKey>,
) -> Vec<Record> {
    let old = image.remote().history().overtaken.iter().copied().collect();
    let changes = overtaken.symmetric_difference(&old).filter_map(|key| {
        let (topic, index) = parse_partition_key(*key)?;
        let partition = image
            .topics()
            .by_id(topic)?
            .partition(index)
            .filter(|it| it.leader.is_some())?;
        partition
            .change_in_next_epoch(topic, index)
            .map(Record::PartitionChange)
    });
    let mut records: Vec<_> = changes.collect();
    records.insert(
        0,
        StoreHistory {
            stamp,
            overtaken: Vec::from_iter(overtaken),
        }
        .into(),
    );
    records
}

pub(super) fn adopt_store_prefix(
    settings: &Settings,
    image: &MetadataImage,
    id: &str,
    generation: u64,
    tiered: &[[u8; 16]],
) -> Result<Vec<Record>, RemoteError> {
    super::validate_object_store_id(id)?;
    let mut store = image.remote().store().cloned().unwrap_or_default();
    let mut records = Vec::new();
    if store.id.as_deref() != Some(id) {
        if image.remote().is_in_use() || !image.is_recovered() {
            return Err(RemoteError::InUse);
        }
        store.generation = store
            .generation
            .max(generation)
            .saturating_add(GENERATION_MARGIN);
        (store.id, store.fence, store.is_held) = (Some(id.to_owned()), store.generation, true);
        records = vec![Record::of_store(store), StoreHistory::default().into()];
    } else if !store.is_held {
        return Ok(records);
    }
    for topic in tiered
        .iter()
        .filter_map(|id| image.topics().by_id(TopicId::from_wire(*id)?))
    {
        let old = image
            .topic_overrides(topic.id())
            .cloned()
            .unwrap_or_default();
        let mut new = old.clone();
        let is_unlimited = |name: &str| old.get(name).is_some_and(|it| it == "-1");
        // Re-enable tiering only for topics with unlimited retention. A retention limit in the
        // recovered metadata may be outdated, and could make the topic delete its remote records at
        // once. This rule does not exclude the topics that a quorum recovery has rebuilt from their
        // logs, because they are given unlimited retention.
        if is_unlimited(topic_keys::RETENTION_MS.key.name)
            && is_unlimited(topic_keys::RETENTION_BYTES.key.name)
            && image.mirrors().writer_of(topic.id()).is_none()
            && new.insert(TIERING.to_owned(), "true".to_owned()).is_none()
            && configs::validated_topic_configs(settings, image, topic.name(), &old, &new).is_ok()
        {
            records.extend(configs::config_diff_records(
                &ConfigResource::Topic(topic.id()),
                &old,
                &new,
            ));
        }
    }
    Ok(records)
}
