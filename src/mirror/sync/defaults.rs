//! Compares the cluster-wide defaults of a standby with those of its source. Pure.
//!
//! Copied topics get overrides where a different default matters, but anything that is created
//! after a switch gets the standby's own defaults.

use ottla_config::keys::{broker_keys, group_keys, topic_keys};
use ottla_config::{DELETED_TOPIC_RETENTION, Layers, StaticConfig};
use ottla_metadata::Overrides;
use ottla_platform::shell::shell_word;

/// The compared broker settings that are not defaults of topic settings.
fn other_keys() -> impl Iterator<Item = &'static str> {
    let of_groups = group_keys::GROUP_KEYS.iter().map(|it| it.broker);
    of_groups.filter(|it| !it.is_empty()).chain([
        "auto.create.topics.enable",
        broker_keys::DEFAULT_REPLICATION_FACTOR.name,
        DELETED_TOPIC_RETENTION,
        "num.partitions",
        broker_keys::OFFSETS_RETENTION_MINUTES.name,
    ])
}

/// The broker settings to ask the source for.
pub(crate) fn keys() -> impl Iterator<Item = &'static str> {
    let synonyms = topic_keys::TOPIC_KEYS.iter().flat_map(|key| key.synonyms);
    synonyms.map(|it| it.broker).chain(other_keys())
}

/// Returns each default under its main name, so that `log.retention.hours` counts as
/// `log.retention.ms`. `given` takes precedence over `layers`.
fn values(given: &Overrides, layers: &Layers<'_>) -> Vec<(&'static str, Option<String>)> {
    let of_topics = topic_keys::TOPIC_KEYS.iter().filter_map(|key| {
        let name = key.synonyms.first()?.broker;
        let mut synonyms = key.synonyms.iter();
        let value = synonyms.find_map(|it| Some(it.convert(given.get(it.broker)?)));
        Some((name, value.or_else(|| layers.topic_value(key).0)))
    });
    let others = other_keys().filter_map(broker_keys::find).map(|key| {
        let value = given.get(key.name).cloned();
        (key.name, value.or_else(|| layers.broker_value(&key).0))
    });
    of_topics.chain(others).collect()
}

/// Returns a message for each default that differs. `there` has the values that are set explicitly
/// at the source.
pub(crate) fn differences(here: &Layers<'_>, there: &Overrides) -> Vec<String> {
    let differing = values(&Overrides::new(), here)
        .into_iter()
        .zip(values(there, &Layers::of_static(&StaticConfig::default())))
        .filter(|(here, there)| here != there);
    differing
        .map(|((key, here), (_, there))| {
            format!(
                "the default {key} is {} at the source and {} here: {}",
                there.as_deref().unwrap_or("not set"),
                here.as_deref().unwrap_or("not set"),
                cure(key, here.as_deref(), there.as_deref()),
            )
        })
        .collect()
}

/// Returns advice on how to make a default equal. After a switch, the source may be the cluster
/// with the unwanted value, so the advice names both clusters, unless one of the two changes would
/// shorten a retention.
fn cure(key: &str, here: Option<&str>, there: Option<&str>) -> String {
    let at_standby = format!("{} here", way_to_set(key, there));
    let at_source = format!("{} at the source", way_to_set(key, here));
    // A negative value means no limit.
    let limit = |value: Option<&str>| value.and_then(|it| it.parse().ok()).unwrap_or(u64::MAX);
    if !key.contains("retention") && !key.contains("compaction.lag") {
        format!("{at_standby}, or {at_source}, where it also affects what exists already")
    } else if limit(here) < limit(there) {
        at_standby
    } else {
        at_source
    }
}

fn way_to_set(key: &str, value: Option<&str>) -> String {
    let is_dynamic = broker_keys::find(key).is_some_and(|it| it.is_dynamic());
    match value {
        Some(value) if is_dynamic => {
            format!("run `ottla broker config set {key}={}`", shell_word(value))
        }
        Some(value) => format!("start the nodes with {key}={value}"),
        None => "remove the setting".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_default_with_another_effect_is_named_with_its_cure() {
        let fixed = StaticConfig::default();
        for (key, value, cure) in [
            ("log.retention.hours", "168", None),
            (
                "log.retention.hours",
                "1",
                Some(
                    "here: run `ottla broker config set log.retention.ms=604800000` at the source",
                ),
            ),
            (
                "log.retention.ms",
                "-1",
                Some("set log.retention.ms=-1` here"),
            ),
            ("default.replication.factor", "1", Some("factor=1 here")),
            ("group.share.delivery.count.limit", "9", Some("limit=9")),
            ("flush.on.ack", "true", Some("set flush.on.ack=true` here")),
            (
                "num.partitions",
                "6",
                Some("start the nodes with num.partitions=6 here"),
            ),
        ] {
            let there = [(key.to_owned(), value.to_owned())].into();
            let found = differences(&Layers::of_static(&fixed), &there);
            assert_eq!(found.len(), usize::from(cure.is_some()), "{key}: {found:?}");
            assert!(cure.is_none_or(|it| found[0].contains(it)), "{found:?}");
            assert!(!key.contains("retention") || !found.concat().contains(", or "));
        }
    }
}
