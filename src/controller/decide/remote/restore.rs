//! Restores a topic from a backup. It creates the topic, and makes the topic writable once its
//! records have been copied (decision 0047).
//!
//! The topic follows the rules for mirrored topics (invariants X1 to X3), with the backup as its
//! source. From feature level 20 on it starts in `Phase::Frozen`, so that consumer groups wait
//! until their offsets have been restored.

use ottla_metadata::epochs::{self, RaiseError};
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{MirroredTopic, NO_MIRROR, Phase, Promotion};
use ottla_metadata::record::Record;
use ottla_metadata::remote::TopicRestore;
use ottla_metadata::{MetadataImage, Overrides, is_internal, schedules};

use crate::command::{NewTopic, RemoteError};
use crate::decide::{Draw, Settings, topics};

pub(super) fn begin(
    settings: &Settings,
    image: &MetadataImage,
    topic: &TopicRestore,
    draw: &mut Draw,
) -> Result<Vec<Record>, RemoteError> {
    if is_internal(&topic.name) {
        return Err(restore_error(
            &"only the coordinators write to an internal topic",
        ));
    }
    if let Some(reason) = image.read_only() {
        return Err(restore_error(&reason));
    }
    let epoch = epochs::above_source(topic.leader_epoch)
        .ok_or_else(|| restore_error(&RaiseError::Exhausted))?;
    let mut overrides: Overrides = topic.settings.iter().cloned().collect();
    // A schedule topic would otherwise deliver at once all that has become due since the backup.
    if schedules::target_in(&overrides).is_some() {
        overrides.insert(schedules::PAUSED.to_owned(), "true".to_owned());
    }
    let new = NewTopic {
        name: topic.name.clone(),
        partitions: topic.partition_count,
        replication_factor: topic.replication_factor,
        assignments: Vec::new(),
        configs: overrides
            .into_iter()
            .map(|(key, value)| (key, Some(value)))
            .collect(),
    };
    let created = topics::create_topic(settings, image, &new, settings.operation_records_max, draw);
    let (created, mut records) = created.map_err(|error| restore_error(&error))?;
    let phase = if image.supports(Feature::Standby) {
        Phase::Frozen(0)
    } else {
        Phase::Following
    };
    let state = MirroredTopic {
        mirror: NO_MIRROR.to_owned(),
        source_id: topic.source_id,
        phase,
        complete_at: topic.backup_ms,
        stops: Vec::new(),
        reversal: None,
    };
    records.push(Record::of_mirrored_topic(created.id, &state));
    Ok(epochs::beginning_in(epoch, records))
}

pub(super) fn start_copying(
    image: &MetadataImage,
    id: [u8; 16],
) -> Result<Vec<Record>, RemoteError> {
    let found = image
        .restoring_topics()
        .find(|(topic, _)| topic.id().to_bytes() == id && image.awaits_positions(topic.id()));
    let (topic, state) = found.ok_or(RemoteError::Outdated)?;
    let (_, changes) = epochs::raise_topic(topic, 0).map_err(|error| restore_error(&error))?;
    let state = MirroredTopic {
        phase: Phase::Following,
        ..MirroredTopic::clone(state)
    };
    Ok([vec![Record::of_mirrored_topic(topic.id(), &state)], changes].concat())
}

pub(super) fn finish(
    image: &MetadataImage,
    id: [u8; 16],
    ends: &[(i32, i64)],
    now_ms: i64,
) -> Result<Vec<Record>, RemoteError> {
    let found = image
        .restoring_topics()
        .find(|(topic, _)| topic.id().to_bytes() == id);
    let (topic, state) = found.ok_or(RemoteError::Outdated)?;
    // Refuse the request if a leader epoch has changed since the end offsets were reported. After
    // an unclean election, the new leader may still have records to copy from the backup.
    if !topic
        .partitions()
        .map(|(_, it)| it.leader_epoch.get())
        .eq(ends.iter().map(|(epoch, _)| *epoch))
    {
        return Err(RemoteError::Outdated);
    }
    let (first_epoch, changes) =
        epochs::raise_topic(topic, 0).map_err(|error| restore_error(&error))?;
    // Invariant X3: producers whose batches are in the backup may still be running. Record where
    // the restored data ends, so that the leader does not check their new batches against the
    // restored ones. It could otherwise mistake new batches for duplicates.
    let phase = Phase::Promoted(Promotion {
        at_ms: now_ms,
        forced: false,
        end_offsets: ends.iter().map(|(_, end)| *end).collect(),
        first_epoch,
        first_producer_id: image.next_producer_id(),
        aborted: Vec::new(),
    });
    let state = MirroredTopic {
        phase,
        ..MirroredTopic::clone(state)
    };
    Ok([vec![Record::of_mirrored_topic(topic.id(), &state)], changes].concat())
}

fn restore_error(reason: &dyn std::fmt::Display) -> RemoteError {
    RemoteError::Restore(reason.to_string())
}
