//! Keeps, restores and purges deleted topics (decision 0032).
//!
//! - A deleted topic stays restorable for a while. During that time, broker restarts do not update
//!   its ISRs and ELRs.
//! - After a restore, a former ISR or ELR member is therefore eligible to lead only if its broker
//!   has not restarted since the deletion. The other members join the last known ELR, and the
//!   `recovery` module compares their logs.
//! - The record that restores a topic is in the same log entry as the records that clear the
//!   topic's old leaders.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{DELETED_TOPIC_RETENTION, Layers, agreement};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::Deletion;
use ottla_metadata::mirror::FORMER_MIRROR;
use ottla_metadata::record::{DeferredMarker, PartitionChange, Record};
use ottla_metadata::{
    BrokerId, MetadataImage, PartitionImage, PartitionIndex, TopicId, is_internal, schemas,
};
use ottla_storage::time::WallMillis;

use crate::command::{AlterKeptTopics, DeletedTopic, KeptTopicError, OperationTooLarge};
use crate::decide::partitions::PartitionUpdate;
use crate::decide::topics::check_new_topic_name;
use crate::decide::{Decision, RECORDS_PER_STEP_MAX, Settings, schedules};

/// After a topic is restored, the metadata keeps the record of its deletion, because transactions
/// that were open at the deletion may not have ended yet. The record is kept for this long past the
/// time at which the topic would have been purged. The value is four times the default of
/// `transaction.max.timeout.ms`.
const RESTORED_TOPIC_TRANSACTION_GRACE_PERIOD: Duration = Duration::from_hours(1);
/// How long the metadata remembers that a topic was purged. A broker that is down for longer never
/// learns of the purge. When that broker returns, it takes the topic's logs out of service instead
/// of deleting them.
const PURGE_RECORD_RETENTION: Duration = Duration::from_hours(7 * 24);
/// If the metadata remembers more purged topics than this, the oldest are forgotten early, provided
/// that all brokers are running.
const PURGE_RECORDS_MAX: usize = 1000;
/// The metadata remembers a purged topic for at least this long, so that the running brokers and
/// their coordinators can clean up.
const PURGE_RECORD_RETENTION_MIN: Duration = Duration::from_mins(5);

/// Returns the record that deletes a topic but keeps it restorable, or `None` if the topic should
/// be removed immediately. The topic stays restorable for the configured retention of deleted
/// topics, or for `at_least` if that is longer.
pub(super) fn restorable_deletion_record(
    settings: &Settings,
    image: &MetadataImage,
    topic: &DeletedTopic,
    now: WallMillis,
    at_least: Duration,
) -> Option<Record> {
    let layers = Layers {
        topic: None,
        broker: None,
        cluster: image.cluster_overrides(),
        fixed: &settings.fixed,
    };
    let retention = agreement::duration(&layers, image, DELETED_TOPIC_RETENTION).max(at_least);
    let is_kept =
        image.supports(Feature::KeptTopics) && !retention.is_zero() && !is_internal(&topic.name);
    is_kept.then(|| Record::TopicDeletion {
        id: topic.id.to_bytes(),
        name: topic.name.clone(),
        deleted_at: now.as_millis(),
        kept_until: now.saturating_add(retention).as_millis(),
        next_broker_epoch: image.next_broker_epoch().get(),
        next_producer_id: image.next_producer_id(),
    })
}

/// The metadata remember each topic deletion for a limited time. Returns the topics for which that
/// time is over at `now`.
///
/// If such a topic can still be restored, the controller now purges it. If it was already purged or
/// restored, the controller forgets the deletion.
pub fn expired(image: &MetadataImage, now: WallMillis) -> impl Iterator<Item = TopicId> {
    let surplus = excess_purged_topic_ids(image, now);
    let expired = image.deletions().iter().filter(move |deletion| {
        if deletion.topic.is_some() {
            return deletion.kept_until <= now;
        }
        if surplus.contains(&deletion.id) {
            return true;
        }
        let longer = if image.is_purged(deletion.id) {
            PURGE_RECORD_RETENTION
        } else {
            RESTORED_TOPIC_TRANSACTION_GRACE_PERIOD
        };
        deletion.kept_until.saturating_add(longer) <= now && deletion.unwritten().next().is_none()
    });
    expired.map(|deletion| deletion.id)
}

/// Selects the purged (permanently deleted) topics that the metadata should forget early. If the
/// metadata remembers more than `PURGE_RECORDS_MAX` of them, the oldest are forgotten, so that
/// frequent deletions do not bloat the metadata.
///
/// - Nothing is forgotten early while a broker is down, because that broker must learn of all
///   purges when it returns.
/// - A purge of the schema registry's topic is never forgotten early. The registry must know of it
///   to avoid reusing schema ids.
fn excess_purged_topic_ids(image: &MetadataImage, now: WallMillis) -> BTreeSet<TopicId> {
    let are_all_running = image.brokers().iter().all(|broker| broker.is_active());
    if !are_all_running {
        return BTreeSet::new();
    }
    let is_purge =
        |it: &&Arc<Deletion>| it.topic.is_none() && image.topics().by_id(it.id).is_none();
    let mut purges: Vec<_> = image.deletions().iter().filter(is_purge).collect();
    let surplus = purges.len().saturating_sub(PURGE_RECORDS_MAX);
    if surplus == 0 {
        return BTreeSet::new();
    }
    let (oldest, ..) = purges.select_nth_unstable_by_key(surplus, |it| it.kept_until);
    let has_settled =
        |it: &Deletion| it.kept_until.saturating_add(PURGE_RECORD_RETENTION_MIN) <= now;
    let forgotten = oldest
        .iter()
        .filter(|it| has_settled(it) && *it.name != *schemas::TOPIC);
    forgotten.map(|it| it.id).collect()
}

pub(super) fn alter_deleted_topics(
    settings: &Settings,
    image: &MetadataImage,
    command: &AlterKeptTopics,
) -> Decision<Result<(), KeptTopicError>> {
    let purge = |id: TopicId, now: WallMillis| Record::TopicPurge {
        id: id.to_bytes(),
        purged_at: image.deletions().kept(id).map(|_| now.as_millis()),
    };
    let records = match command {
        AlterKeptTopics::Restore { id, name } => restore_topic(settings, image, *id, name),
        AlterKeptTopics::Purge(id, now) => match image.deletions().kept(*id) {
            Some(_) => Ok(vec![purge(*id, *now)]),
            None => Err(KeptTopicError::NotKept),
        },
        AlterKeptTopics::Expire(now) => {
            let expired = expired(image, *now).take(RECORDS_PER_STEP_MAX);
            Ok(expired.map(|id| purge(id, *now)).collect())
        }
        AlterKeptTopics::DeferMarker {
            id,
            producer_id,
            marker,
        } => Ok(Vec::from_iter(deferred_marker_record(
            image,
            *id,
            *producer_id,
            marker,
        ))),
        AlterKeptTopics::MarkerWritten { id, producer_id } => {
            // A deferred transaction marker is reported as written to the restored topic. Ignore
            // the report if the topic has been deleted again, because the marker may then not have
            // reached the topic's logs.
            let deletion = image.deletions().find(*id).filter(|it| it.topic.is_none());
            let lacking = deletion.filter(|it| it.lacks_marker(*producer_id));
            Ok(Vec::from_iter(lacking.map(|_| Record::DeferredMarker {
                topic: id.to_bytes(),
                producer_id: *producer_id,
                marker: None,
            })))
        }
    };
    match records {
        Ok(records) => Decision::last_step(records, Ok(())),
        Err(error) => Decision::last_step(Vec::new(), Err(error)),
    }
}

/// Returns the record that stores a transaction marker for a deleted topic. Only a producer's first
/// marker after the deletion is stored, because the producer's later transactions wrote to a newer
/// topic with the same name.
fn deferred_marker_record(
    image: &MetadataImage,
    id: TopicId,
    producer_id: i64,
    marker: &DeferredMarker,
) -> Option<Record> {
    let deletion = image.deletions().find(id)?;
    let topic = deletion
        .topic
        .as_ref()
        .or_else(|| image.topics().by_id(id))?;
    let mut partitions = marker.partitions.clone();
    partitions.retain(|at| usize::try_from(*at).is_ok_and(|at| at < topic.partition_count()));
    partitions.sort_unstable();
    partitions.dedup();
    let marker = DeferredMarker {
        partitions,
        ..marker.clone()
    };
    deletion
        .awaits_outcome(producer_id)
        .then(|| Record::DeferredMarker {
            topic: id.to_bytes(),
            producer_id,
            marker: Some(marker),
        })
}

fn restore_topic(
    settings: &Settings,
    image: &MetadataImage,
    id: TopicId,
    name: &str,
) -> Result<Vec<Record>, KeptTopicError> {
    let deletion = image.deletions().find(id);
    let found = deletion.and_then(|deletion| Some((deletion, deletion.topic.as_ref()?)));
    let (deletion, kept) = found.ok_or(KeptTopicError::NotKept)?;
    check_new_topic_name(image, name).map_err(KeptTopicError::Name)?;
    if is_internal(name) || (name == schemas::TOPIC && image.schedule_target(id).is_some()) {
        return Err(KeptTopicError::Internal(name.to_owned()));
    }
    let max = settings.operation_records_max;
    if kept.partition_count() >= max {
        return Err(OperationTooLarge { max }.into());
    }
    let mut records = vec![Record::TopicRestoration {
        id: id.to_bytes(),
        name: name.to_owned(),
    }];
    for (index, partition) in kept.partitions() {
        let change = restored_partition_change(image, deletion, index, partition);
        let change = change.ok_or_else(|| KeptTopicError::NoReplica(index.get()))?;
        records.push(Record::PartitionChange(change));
    }
    if let Some(state) = image.mirrors().topic(id)
        && **kept.name() != *name
    {
        // A topic that is restored under a new name is no longer a copy of the mirror's source
        // topic. So clear `stops`, the list of its partitions that the mirror had stopped copying.
        // Otherwise those stale entries could halt the whole mirror.
        let mut renamed = (**state).clone();
        renamed.stops.clear();
        if renamed.is_read_only() && image.mirrors().is_standby(&renamed.mirror) {
            FORMER_MIRROR.clone_into(&mut renamed.mirror);
        }
        if renamed != **state {
            records.push(Record::of_mirrored_topic(id, &renamed));
        }
    }
    records.extend(schedules::pause_for_restore(image, id));
    let mut restored = image.clone();
    // Ignoring an error is safe: the controller checks again that the records apply before it
    // commits them.
    let _ = restored.apply_records(&records);
    if let Some(topic) = restored.topics().by_id(id) {
        let elections = topic.partitions().zip(kept.partitions());
        let elections = elections.filter_map(|((index, partition), (_, old))| {
            let mut update =
                PartitionUpdate::with_topic_settings(settings, &restored, topic, partition);
            // Prefer the leader from before the deletion, which has the longest log, and then the
            // other members of the old ISR.
            update.elect_first_eligible(old.leader.iter().chain(&old.isr).copied());
            update.build_records(id, index)
        });
        records.extend(elections.flatten());
    }
    Ok(records)
}

/// Returns the change that clears the leader and the ISR of a restored partition. The change also
/// drops the replicas on brokers that have left the cluster. Returns `None` in these cases:
///
/// - No replica remains.
/// - All members of the ISR, the ELR and the last known ELR have left.
/// - An epoch would overflow.
fn restored_partition_change(
    image: &MetadataImage,
    deletion: &Deletion,
    index: PartitionIndex,
    old: &PartitionImage,
) -> Option<PartitionChange> {
    let remaining = |lists: &[&[BrokerId]], is_wanted: &dyn Fn(i64) -> bool| {
        let mut ids = Vec::new();
        for id in lists.iter().copied().flatten() {
            let broker = image.brokers().find(*id);
            if broker.is_some_and(|it| is_wanted(it.epoch.get())) && !ids.contains(&id.get()) {
                ids.push(id.get());
            }
        }
        ids
    };
    let elr = remaining(&[&old.isr, &old.elr], &|epoch| {
        epoch < deletion.next_broker_epoch
    });
    let mut last_known_elr = remaining(&[&old.isr, &old.elr, &old.last_known_elr], &|_| true);
    let had_members = old.isr.len() + old.elr.len() + old.last_known_elr.len() > 0;
    let replicas = remaining(&[&old.replicas], &|_| true);
    if replicas.is_empty() || (had_members && last_known_elr.is_empty()) {
        return None;
    }
    last_known_elr.retain(|id| !elr.contains(id));
    // Cancel any reassignment if one of the partition's brokers has left the cluster.
    let is_shrunk = replicas.len() < old.replicas.len();
    Some(PartitionChange {
        replicas: is_shrunk.then_some(replicas),
        isr: Some(Vec::new()),
        elr: Some(elr),
        last_known_elr: Some(last_known_elr),
        adding: is_shrunk.then(Vec::new),
        removing: is_shrunk.then(Vec::new),
        leader: Some(BrokerId::to_wire(None)),
        ..old.change_in_next_epoch(deletion.id, index)?
    })
}
