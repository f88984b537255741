//! The values of settings: their canonical form, their human-readable form, and which settings
//! protect records. Pure.

use ottla_config::keys::key::{self, ConfigKey, ValueError};
use ottla_config::keys::{broker_keys, group_keys, topic_keys};
use ottla_config::share::TAKES_DEAD_LETTERS;
use ottla_metadata::remote::{BACKUP_EXCLUDE, TIERING};

use super::state::{Id, Settings};

const UNITS: [(&str, i64); 8] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1000),
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
];

/// The definition of a resource's setting. Apache Kafka and later releases may have settings that
/// this release does not know.
pub(super) fn definition(id: &Id, name: &str) -> Option<ConfigKey> {
    match id {
        Id::Settings => broker_keys::find_given(name),
        Id::Topic(_) => topic_keys::find(name).map(|it| it.key),
        Id::Group(_) => group_keys::GROUP_KEYS
            .iter()
            .map(|it| it.key)
            .find(|key| key.name == name),
        // A size has the same meaning everywhere in a file.
        Id::Quota(_) if name.ends_with("_byte_rate") => Some(topic_keys::RETENTION_BYTES.key),
        _ => None,
    }
}

/// Returns the canonical text of a value, which is the same for all its spellings.
pub(super) fn canonical(id: &Id, name: &str, value: &str) -> Result<String, ValueError> {
    let Some(definition) = definition(id, name) else {
        return Ok(value.to_owned());
    };
    let text = definition.normalise(value)?;
    if is_cleanup_policy(name) {
        let mut policies = key::list_items(&text);
        policies.sort_unstable();
        return Ok(policies.join(","));
    }
    Ok(match text.parse::<f64>() {
        Ok(number) if definition.kind == key::Kind::Double => number.to_string(),
        _ => text,
    })
}

/// A canonical value in the largest unit that expresses it exactly, such as `7d`.
pub(super) fn readable(id: &Id, name: &str, value: &str) -> String {
    let Ok(number @ 1..) = value.parse::<i64>() else {
        return value.to_owned();
    };
    let mut spellings = UNITS
        .iter()
        .map(|(unit, size)| format!("{}{unit}", number / size));
    let exact = spellings.find(|text| canonical(id, name, text).is_ok_and(|it| it == value));
    exact.unwrap_or_else(|| value.to_owned())
}

/// Whether a group's settings are those of a queue.
pub(super) fn is_queue(values: &Settings) -> bool {
    values.keys().any(|name| ottla_config::share::is_key(name))
}

pub(super) fn starts_at_oldest_job(values: &Settings) -> bool {
    values
        .get("share.auto.offset.reset")
        .is_some_and(|it| it == "earliest")
}

/// Whether the setting is a throttle. Moves set and remove throttles, so the files do not manage
/// them.
pub(super) fn is_throttle(name: &str) -> bool {
    name.contains(".replication.throttled.")
        || name == "replica.alter.log.dirs.io.max.bytes.per.second"
}

pub(super) fn is_cleanup_policy(name: &str) -> bool {
    name.ends_with("cleanup.policy")
}

/// The kind of change to a setting that lets records be deleted sooner.
#[derive(Clone, Copy, Debug)]
pub(super) enum SoonerDeletion {
    Lower,
    Higher,
    Leaving(&'static str),
    Becoming(&'static str),
}

/// Which change of this topic or broker setting lets records be deleted sooner, if any.
pub(super) fn sooner_deletion(name: &str) -> Option<SoonerDeletion> {
    let of_topics = topic_keys::TOPIC_KEYS
        .iter()
        .find(|key| key.synonyms.iter().any(|it| it.broker == name));
    let unit = name.rsplit_once("retention.").map(|(_, unit)| unit);
    match of_topics.map_or(name, |it| it.key.name) {
        _ if matches!(unit, Some("ms" | "minutes" | "hours" | "bytes")) => {
            Some(SoonerDeletion::Lower)
        }
        // Retention and compaction leave the newest segment alone.
        "min.compaction.lag.ms"
        | "max.compaction.lag.ms"
        | "min.cleanable.dirty.ratio"
        | "segment.ms"
        | "segment.bytes" => Some(SoonerDeletion::Lower),
        "delete.topic.retention.free.percent" => Some(SoonerDeletion::Higher),
        // A producer's timestamps can be older than the retention.
        "message.timestamp.type" => Some(SoonerDeletion::Leaving("LogAppendTime")),
        TIERING | TAKES_DEAD_LETTERS => Some(SoonerDeletion::Leaving("true")),
        BACKUP_EXCLUDE => Some(SoonerDeletion::Becoming("true")),
        _ => None,
    }
}

/// Whether a change of this setting can remove records.
pub(super) fn is_guarded(name: &str) -> bool {
    is_cleanup_policy(name) || sooner_deletion(name).is_some()
}
