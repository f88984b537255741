//! The settings of a schedule topic, and the rules for them and for its target (decision 0066).
//! Pure.

use std::sync::Arc;

use ottla_metadata::feature::Feature;
use ottla_metadata::schedules::{TARGET, target_in};
use ottla_metadata::{MetadataImage, TopicImage, is_internal, schemas};
use ottla_platform::shell::command_for;
use ottla_schedule::{FixedSetting, Settings, TargetLimits};

use crate::keys::topic_keys::{self, TopicKey};
use crate::topic::Typed;
use crate::{Layers, Overrides, StaticConfig};

const OWN_KEYS: [&TopicKey; 5] = [
    topic_keys::SCHEDULE_DELAY_MAX_MS,
    topic_keys::SCHEDULE_DELAY_MS,
    topic_keys::SCHEDULE_PAUSED,
    topic_keys::SCHEDULE_REPLACE,
    topic_keys::SCHEDULE_TARGET,
];

const KEEPS_RECORDS: &str =
    "it keeps each record until that is due, and deletes delivered records by itself";
const USES_TARGET_SCHEMAS: &str = "it checks schema ids by the settings of its target";

/// The settings that have only one value in a schedule topic, each with that value and the reason.
const FIXED: [(&TopicKey, &str, &str); 8] = [
    (topic_keys::CLEANUP_POLICY, "delete", KEEPS_RECORDS),
    (topic_keys::RETENTION_BYTES, "-1", KEEPS_RECORDS),
    (topic_keys::RETENTION_MS, "-1", KEEPS_RECORDS),
    (
        topic_keys::REMOTE_STORAGE_ENABLE,
        "false",
        "its leaders read the waiting records from their own disks",
    ),
    (
        topic_keys::MESSAGE_TIMESTAMP_TYPE,
        "LogAppendTime",
        "due times count from the time of the append",
    ),
    (
        topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE,
        "false",
        "a refused dead letter would stop its queue",
    ),
    (
        topic_keys::CONFLUENT_KEY_SCHEMA_VALIDATION,
        "false",
        USES_TARGET_SCHEMAS,
    ),
    (
        topic_keys::CONFLUENT_VALUE_SCHEMA_VALIDATION,
        "false",
        USES_TARGET_SCHEMAS,
    ),
];

/// Why the settings of a topic break a rule of schedule topics.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    #[error("A schedule cannot be created, because {}", Feature::Schedules.refusal())]
    Level,
    #[error("{key} is only for a schedule, which is a topic that was created with {TARGET}.")]
    NoSchedule { key: &'static str },
    #[error("{TARGET} can be given only when a topic is created. Create another topic instead.")]
    TargetChanged,
    #[error(transparent)]
    Fixed(#[from] FixedSetting),
    #[error("A schedule must have {key}={value}, because {reason}.")]
    Contradiction {
        key: &'static str,
        value: &'static str,
        reason: &'static str,
    },
    #[error("{0} cannot be a schedule, because the cluster keeps its own state there.")]
    Internal(String),
    #[error("The schedule could not deliver, because {0}.")]
    Target(#[from] TargetError),
}

/// Why a schedule topic must not deliver to its target.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its target {target} {}", self.explain())]
pub struct TargetError {
    pub target: String,
    pub flaw: TargetFlaw,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetFlaw {
    Missing,
    /// It can still be restored.
    Deleted,
    Internal,
    Schedule,
    /// A mirror or a restore is writing it.
    Copy,
    /// A power cut could keep the schedule's progress and lose the copies.
    LessDurable,
}

impl TargetError {
    fn explain(&self) -> String {
        let run = |command, flags| command_for(command, &self.target, flags);
        match self.flaw {
            TargetFlaw::Missing => format!(
                "does not exist: create it with `{}`",
                run("topic create", "")
            ),
            TargetFlaw::Deleted => format!(
                "was deleted: bring it back with `{}`, or create it again",
                run("topic restore", "")
            ),
            TargetFlaw::Internal => "holds the cluster's own state".to_owned(),
            TargetFlaw::Schedule => "is a schedule too".to_owned(),
            TargetFlaw::Copy => {
                "is read-only until its mirror is promoted or its restore ends".to_owned()
            }
            TargetFlaw::LessDurable => format!(
                "does not wait for the disk as the schedule does, so a power cut could lose deliveries: run `{}`",
                run("topic alter", "--set flush.on.ack=true")
            ),
        }
    }
}

/// Whether only schedule topics have this setting.
pub fn is_own_setting(key: &str) -> bool {
    OWN_KEYS.iter().any(|it| it.key.name == key)
}

/// The only value that `key` can have, if `topic` holds the settings of a schedule topic.
pub fn fixed_value(topic: Option<&Overrides>, key: &str) -> Option<&'static str> {
    target_in(topic?)?;
    let (_, value, _) = FIXED.iter().find(|(it, ..)| it.key.name == key)?;
    Some(value)
}

/// `None` unless `topic` holds the settings of a schedule topic.
pub fn settings(topic: &Overrides) -> Option<Settings> {
    target_in(topic)?;
    let no_defaults = StaticConfig::default();
    let layers = Layers {
        topic: Some(topic),
        ..Layers::of_static(&no_defaults)
    };
    let typed = Typed(&layers);
    Some(Settings {
        delay: typed.millis(topic_keys::SCHEDULE_DELAY_MS),
        replaces: typed.flag(topic_keys::SCHEDULE_REPLACE),
        delay_max: typed.millis(topic_keys::SCHEDULE_DELAY_MAX_MS),
        is_paused: typed.flag(topic_keys::SCHEDULE_PAUSED),
    })
}

/// What the topic with these layers demands of the records that are delivered to it.
pub fn target_limits(layers: &Layers<'_>) -> TargetLimits {
    let typed = Typed(layers);
    let bytes_max = typed
        .number(topic_keys::MAX_MESSAGE_BYTES)
        .min(typed.number(topic_keys::SEGMENT_BYTES));
    TargetLimits {
        batch_bytes_max: bytes_max as usize,
        needs_keys: typed.cleanup().compact,
    }
}

/// Checks `new`, the normalised settings that the topic `name` is to have. `old` is `None` for a
/// new topic.
///
/// Some tools send every setting, even with its default. A topic that is no schedule does not store
/// those of schedules, because older releases do not know them.
///
/// # Errors
/// [`ScheduleError`].
pub fn check(
    image: &MetadataImage,
    name: &str,
    old: Option<&Overrides>,
    new: &mut Overrides,
) -> Result<(), ScheduleError> {
    if old.is_some_and(|old| target_in(old) != target_in(new)) {
        return Err(ScheduleError::TargetChanged);
    }
    let Some(wanted) = settings(new) else {
        for TopicKey { key, .. } in OWN_KEYS {
            let given = new.remove(key.name);
            if given.is_some_and(|it| Some(it.as_str()) != key.default) {
                return Err(ScheduleError::NoSchedule { key: key.name });
            }
        }
        return Ok(());
    };
    if !image.supports(Feature::Schedules) {
        return Err(ScheduleError::Level);
    }
    if holds_state_of_cluster(name) {
        return Err(ScheduleError::Internal(name.to_owned()));
    }
    if let Some(before) = old.and_then(settings) {
        before.check_change(&wanted)?;
    }
    for (entry, value, reason) in FIXED {
        let key = entry.key.name;
        if new.get(key).is_some_and(|it| it != value) {
            return Err(ScheduleError::Contradiction { key, value, reason });
        }
    }
    Ok(())
}

/// The topic to which a schedule topic with the settings `schedule` may deliver. `defaults` are the
/// layers below those of topics.
///
/// # Errors
/// [`TargetError`].
pub fn find_target<'i>(
    image: &'i MetadataImage,
    defaults: &Layers<'_>,
    schedule: &Overrides,
) -> Result<&'i Arc<TopicImage>, TargetError> {
    let name = target_in(schedule).unwrap_or_default();
    let refuse = |flaw| TargetError {
        target: name.to_owned(),
        flaw,
    };
    if holds_state_of_cluster(name) {
        return Err(refuse(TargetFlaw::Internal));
    }
    let Some(target) = image.topics().by_name(name) else {
        let mut deletions = image.deletions().named(&name.into());
        let is_kept = deletions.any(|it| it.topic.is_some() && *it.name == *name);
        return Err(refuse(if is_kept {
            TargetFlaw::Deleted
        } else {
            TargetFlaw::Missing
        }));
    };
    let is_durable = |topic| Typed(&Layers { topic, ..*defaults }).flushes_on_ack();
    if image.schedule_target(target.id()).is_some() {
        Err(refuse(TargetFlaw::Schedule))
    } else if image.mirrors().writer_of(target.id()).is_some() {
        Err(refuse(TargetFlaw::Copy))
    } else if is_durable(Some(schedule)) && !is_durable(image.topic_overrides(target.id())) {
        Err(refuse(TargetFlaw::LessDurable))
    } else {
        Ok(target)
    }
}

fn holds_state_of_cluster(topic: &str) -> bool {
    is_internal(topic) || topic == schemas::TOPIC
}
