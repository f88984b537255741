//! The controller's checks of schedule topics that involve a second topic. `ottla_config::schedule`
//! owns the rules.

use ottla_config::schedule::{self, ScheduleError, TargetError, TargetFlaw};
use ottla_config::{Layers, TopicConfig, TopicConfigError};
use ottla_metadata::record::{Record, Resource};
use ottla_metadata::schedules::{PAUSED, TARGET, target_in};
use ottla_metadata::{MetadataImage, TopicId};

use super::Settings;
use super::topics::{check_name, refuse_null_config_values};
use crate::command::{AlterConfigsError, CreateTopicError, NewTopic};

/// Whether a client asks for a schedule topic.
pub(super) fn is_requested(topic: &NewTopic) -> bool {
    topic.configs.iter().any(|(key, _)| key == TARGET)
}

/// Checks the target of a schedule topic that a client creates, and gives the topic as many
/// partitions as the target has, unless the client has chosen a number.
///
/// A mirror or a restore creates its schedule topics without this, because their targets may come
/// later.
pub(super) fn fit_to_target(
    settings: &Settings,
    image: &MetadataImage,
    topic: &NewTopic,
) -> Result<NewTopic, CreateTopicError> {
    let mut fitted = topic.clone();
    let overrides = TopicConfig::normalise(&refuse_null_config_values(&topic.configs)?)?;
    // The creation reports a name that is taken, which clients often take for a success.
    let is_new = image.topics().by_name(&topic.name).is_none();
    let Some(name) = target_in(&overrides).filter(|_| is_new) else {
        return Ok(fitted);
    };
    check_name(name).map_err(CreateTopicError::Name)?;
    let target = if name == topic.name {
        Err(TargetError {
            target: name.to_owned(),
            flaw: TargetFlaw::Schedule,
        })
    } else {
        schedule::find_target(image, &defaults(settings, image), &overrides)
    };
    let target = target.map_err(|error| TopicConfigError::from(ScheduleError::from(error)))?;
    if topic.partitions == -1 && topic.assignments.is_empty() {
        fitted.partitions = i32::try_from(target.partition_count()).unwrap_or(i32::MAX);
    }
    Ok(fitted)
}

/// Refuses a change of settings that would make a schedule topic more durable than its target.
/// `earlier` holds the records for the preceding resources of the request.
pub(super) fn check_targets_stay_durable(
    settings: &Settings,
    image: &MetadataImage,
    earlier: &[Record],
    facts: &[Record],
) -> Result<(), AlterConfigsError> {
    if !image.has_schedules() {
        return Ok(());
    }
    let mut before = image.clone();
    let _ = before.apply_records(earlier);
    let mut after = before.clone();
    let _ = after.apply_records(facts);
    for topic in image.schedules() {
        let is_less_durable = |image: &MetadataImage| {
            let own = image.topic_overrides(topic.id());
            let found = own.map(|it| schedule::find_target(image, &defaults(settings, image), it));
            matches!(found, Some(Err(error)) if error.flaw == TargetFlaw::LessDurable)
        };
        if is_less_durable(&after) && !is_less_durable(&before) {
            return Err(AlterConfigsError::Conflict(format!(
                "The schedule {} would wait for the disk, and its target {} would not, so a power cut could lose deliveries. \
                 The target needs flush.on.ack=true for as long as the schedule has it.",
                topic.name(),
                image.schedule_target(topic.id()).unwrap_or_default()
            )));
        }
    }
    Ok(())
}

/// The record that pauses a topic that is being restored, if it is a schedule topic. It would
/// otherwise deliver at once all that has become due since.
pub fn pause_for_restore(image: &MetadataImage, topic: TopicId) -> Option<Record> {
    image.schedule_target(topic).map(|_| Record::Config {
        resource: Resource::Topic(topic.to_bytes()),
        key: PAUSED.to_owned(),
        value: Some("true".to_owned()),
    })
}

fn defaults<'a>(settings: &'a Settings, image: &'a MetadataImage) -> Layers<'a> {
    Layers {
        cluster: image.cluster_overrides(),
        ..Layers::of_static(&settings.fixed)
    }
}
