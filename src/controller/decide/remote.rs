//! Updates the metadata about the object store after uploads and backups, and before *sweeps*,
//! which delete unused objects (decisions 0039 and 0040).
//!
//! - Invariant T1: only a partition's current leader changes the partition's remote log. A new
//!   manifest (the list of uploaded objects) must be based on the manifest that the metadata
//!   currently names.
//! - Invariant T3: the metadata never gain a reference to an object that a sweep may delete.

mod history;
mod restore;

use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::Phase;
use ottla_metadata::record::Record;
use ottla_metadata::remote::{LogChange, RemoteChange, RemoteLog, RemoteStore};
use ottla_metadata::{MetadataImage, PartitionIndex, TopicId};

use crate::command::RemoteError;
use crate::decide::{Decision, Draw, Settings};

pub(super) fn update_remote_metadata(
    settings: &Settings,
    image: &MetadataImage,
    change: &RemoteChange,
    draw: &mut Draw,
) -> Decision<Result<(), RemoteError>> {
    match records_for_change(settings, image, change, draw) {
        Ok(records) => Decision::last_step(records, Ok(())),
        Err(error) => Decision::last_step(Vec::new(), Err(error)),
    }
}

fn records_for_change(
    settings: &Settings,
    image: &MetadataImage,
    change: &RemoteChange,
    draw: &mut Draw,
) -> Result<Vec<Record>, RemoteError> {
    if !image.supports(Feature::Remote) {
        return Err(RemoteError::Level);
    }
    let mut store = image.remote().store().cloned().unwrap_or_default();
    let mut records = Vec::new();
    match change {
        RemoteChange::Claim { id, now_ms } => {
            validate_object_store_id(id)?;
            if store.id.is_none() {
                (store.id, store.swept_at_ms) = (Some(id.clone()), *now_ms);
            }
            records.push(Record::of_store(store));
        }
        RemoteChange::Disown(id) => {
            if store.id.take().as_ref() != Some(id) || store.is_held || image.remote().is_in_use() {
                return Err(RemoteError::Outdated);
            }
            // Uploads to the old prefix in the object store may still be running. Refuse them by
            // raising `fence`, which is the lowest store generation that an upload may carry.
            store.generation += 1;
            store.fence = store.generation;
            records.push(Record::of_store(store));
        }
        RemoteChange::Log {
            topic,
            partition,
            leader_epoch,
            change,
        } => {
            let key = TopicId::from_wire(*topic)
                .zip(PartitionIndex::from_wire(*partition))
                .ok_or(RemoteError::Invalid)?;
            records.push(Record::of_remote_log(
                key,
                remote_log_after_change(image, &store, key.0, key.1, *leader_epoch, change)?,
            ));
            // After a quorum recovery, the leader may have found uploads that the metadata had
            // lost, so the remote log may now end beyond the local log. Start a new leader epoch,
            // which makes the leader continue from the end of the remote log (invariant T4). The
            // local log has accepted no writes since the recovery.
            if matches!(change, LogChange::Replace { .. })
                && image.may_have_forgotten_uploads(key.0, key.1)
            {
                let partition = image
                    .topics()
                    .by_id(key.0)
                    .and_then(|it| it.partition(key.1));
                records.push(Record::PartitionChange(
                    partition
                        .and_then(|it| it.change_in_next_epoch(key.0, key.1))
                        .ok_or(RemoteError::Invalid)?,
                ));
                if image.remote().is_overtaken(key.0, key.1) {
                    let mut history = image.remote().history().clone();
                    history.overtaken.retain(|it| *it != (*topic, key.1.get()));
                    records.push(history.into());
                }
            }
        }
        RemoteChange::AddBackup { backup, basis } => {
            let moments = || image.remote().backups().map(|it| it.object.number);
            // Refuse the backup in two cases:
            //
            // - A sweep (a deletion of unused objects) started while the backup ran. It may have
            //   deleted objects that the backup needs.
            // - `basis`, the backup on which this one builds, is not the latest. Sweeps assume that
            //   each backup builds on the previous one.
            if backup.object.generation != store.generation || moments().last() != *basis {
                return Err(RemoteError::Outdated);
            }
            // Drop any existing backups that are dated after the new one, because the clock was
            // probably wrong when they were taken. However, if two or more backups exist and all
            // are dated later, it is more likely that the clock is wrong now. In that case, refuse
            // the new backup instead.
            records.extend(
                moments()
                    .filter(|it| *it > backup.object.number)
                    .map(|moment_ms| Record::Backup {
                        moment_ms,
                        value: None,
                    }),
            );
            if records.len() > 1 && records.len() == moments().count() {
                return Err(RemoteError::Clock);
            }
            records.push(Record::of_backup(*backup));
        }
        RemoteChange::DropBackup(moment_ms) => records.push(Record::Backup {
            moment_ms: *moment_ms,
            value: None,
        }),
        RemoteChange::BeginSweep {
            now_ms,
            backups_from_ms,
            is_thorough,
            ends_hold,
        } => {
            if std::mem::take(&mut store.is_held) {
                ends_hold.then_some(()).ok_or(RemoteError::Held)?;
                check_metadata_knows_all_uploads(image)?;
            }
            store.fence = store.generation + u64::from(*is_thorough);
            store.generation += 1;
            store.swept_at_ms = *now_ms;
            records.push(Record::of_store(store));
            let expired = image
                .remote()
                .backups()
                .map(|it| it.object.number)
                .take_while(|moment| moment < backups_from_ms);
            records.extend(expired.map(|moment_ms| Record::Backup {
                moment_ms,
                value: None,
            }));
        }
        _ if !image.supports(Feature::Stamps) => return Err(RemoteError::StampsLevel),
        RemoteChange::Stamp { base, next } => {
            return history::compare_and_set_stamp(image, *base, *next);
        }
        RemoteChange::Overtake(partitions) => {
            return Ok(history::block_writes_to_partitions(image, partitions));
        }
        RemoteChange::Attach {
            id,
            generation,
            tiered,
        } => {
            return history::adopt_store_prefix(settings, image, id, *generation, tiered);
        }
        RemoteChange::BeginRestore(topic) => return restore::begin(settings, image, topic, draw),
        RemoteChange::ThawRestore(topic) => return restore::start_copying(image, *topic),
        RemoteChange::FinishRestore {
            topic,
            ends,
            now_ms,
        } => return restore::finish(image, *topic, ends, *now_ms),
    }
    Ok(records)
}

fn validate_object_store_id(id: &str) -> Result<(), RemoteError> {
    let is_valid = !id.is_empty() && id.bytes().all(|it| it.is_ascii_alphanumeric());
    is_valid.then_some(()).ok_or(RemoteError::Invalid)
}

fn remote_log_after_change(
    image: &MetadataImage,
    store: &RemoteStore,
    topic: TopicId,
    index: PartitionIndex,
    leader_epoch: i32,
    change: &LogChange,
) -> Result<RemoteLog, RemoteError> {
    let partition = image
        .topics()
        .by_id(topic)
        .and_then(|it| it.partition(index));
    if !image.is_tiered(topic) || partition.is_none_or(|it| it.leader_epoch.get() != leader_epoch) {
        return Err(RemoteError::Outdated);
    }
    // Refuse changes while a mirrored topic is `Frozen`. The log must stay unchanged while the
    // mirror makes the topic writable or reverses the direction of mirroring.
    let mirrored = image.mirrors().topic(topic);
    if mirrored.is_some_and(|it| matches!(it.phase, Phase::Frozen(_))) {
        return Err(RemoteError::Outdated);
    }
    let current = image
        .remote()
        .log(topic, index)
        .copied()
        .unwrap_or_else(|| RemoteLog::empty_at(0));
    match change {
        LogChange::StartAt(start) => Ok(current.starting_at(*start)),
        LogChange::Replace {
            base,
            generation,
            log,
        } => {
            if *base != current.manifest || !(store.fence..=store.generation).contains(generation) {
                return Err(RemoteError::Outdated);
            }
            // Do not let the start offset fall below its current value, because records may have
            // been deleted during the upload.
            let log = RemoteLog {
                leader_epoch,
                ..**log
            }
            .starting_at(current.start);
            if log.end < current.end || log.manifest.is_some() != (log.start < log.end) {
                return Err(RemoteError::Invalid);
            }
            Ok(log)
        }
    }
}

fn check_metadata_knows_all_uploads(image: &MetadataImage) -> Result<(), RemoteError> {
    for topic in image.topics().iter().filter(|it| image.is_tiered(it.id())) {
        if let Some((index, _)) = topic
            .partitions()
            .find(|(index, _)| image.may_have_forgotten_uploads(topic.id(), *index))
        {
            return Err(RemoteError::NotAdopted(format!("{}-{index}", topic.name())));
        }
    }
    Ok(())
}
