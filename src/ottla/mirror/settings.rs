//! Decides which overrides a local topic needs in order to behave like the source's.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::config::{Layers, Tiering, broker_keys, registry, topic_keys};
use crate::metadata::feature::Feature;
use crate::metadata::mirror::{follows_source, is_about_tiering};
use crate::metadata::remote::TIERING;
use crate::metadata::{MetadataImage, Overrides};

/// These settings decide which records a topic accepts and keeps, so they are copied even if the topic only inherits them.
const INHERITED: [&str; 11] = [
    topic_keys::CLEANUP_POLICY.key.name,
    topic_keys::COMPRESSION_TYPE.key.name,
    topic_keys::DELETE_RETENTION_MS.key.name,
    topic_keys::MAX_COMPACTION_LAG_MS.key.name,
    topic_keys::MAX_MESSAGE_BYTES.key.name,
    topic_keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS.key.name,
    topic_keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.key.name,
    topic_keys::MESSAGE_TIMESTAMP_TYPE.key.name,
    topic_keys::MIN_COMPACTION_LAG_MS.key.name,
    topic_keys::RETENTION_BYTES.key.name,
    topic_keys::RETENTION_MS.key.name,
];

/// The value that a topic setting has at the source.
pub(super) struct Setting {
    pub(super) key: String,
    pub(super) value: String,
    pub(super) is_override: bool,
}

/// The settings of each topic, or why the source does not tell them.
pub(super) type Described = BTreeMap<String, Result<Vec<Setting>, String>>;

pub(super) fn value<'s>(settings: &'s [Setting], key: &str) -> Option<&'s String> {
    Some(&settings.iter().find(|it| it.key == key)?.value)
}

/// `delete.retention.ms`, if these settings make a topic compacted.
pub(super) fn tombstones_last(settings: &[Setting]) -> Option<Duration> {
    let millis = value(settings, topic_keys::DELETE_RETENTION_MS.key.name)?
        .parse()
        .ok()?;
    value(settings, topic_keys::CLEANUP_POLICY.key.name)?
        .contains("compact")
        .then(|| Duration::from_millis(millis))
}

/// What the choice depends on besides the source's settings.
pub(super) struct Target<'a> {
    pub(super) image: &'a MetadataImage,
    /// What a local topic inherits.
    pub(super) defaults: &'a Layers<'a>,
    /// The overrides of the local topic, if it exists.
    pub(super) own: Option<Overrides>,
    /// The local settings that were changed at the source while it was the active cluster.
    pub(super) changed: &'a [String],
}

impl Target<'_> {
    /// All overrides that the local topic should have. `note` gets a sentence about each setting that is not copied.
    pub(super) fn overrides(&self, source: &[Setting], note: &mut dyn FnMut(String)) -> Overrides {
        let mut chosen = self.own.clone().unwrap_or_default();
        chosen.retain(|key, _| !follows_source(key));
        let starts_tiering =
            value(source, TIERING).is_some_and(|it| it == "true") && !chosen.contains_key(TIERING);
        for Setting {
            key,
            value,
            is_override,
        } in source
        {
            let is_explicit = *is_override || self.changed.contains(key);
            // The throttles name brokers of the source, and the switches would stop the uploads or delete them.
            let is_for_source = key.ends_with(".throttled.replicas")
                || key.starts_with("remote.log.")
                || (key == TIERING && value != "true");
            if is_for_source || !(is_explicit || INHERITED.contains(&key.as_str())) {
                continue;
            }
            let Some(normal) = topic_keys::find(key).and_then(|it| it.key.normalise(value).ok())
            else {
                note(format!(
                    "{key}={value} is not copied, because ottla does not support it"
                ));
                continue;
            };
            if registry::is_topic_setting(key) && !self.image.supports(Feature::Schemas) {
                note(format!(
                    "{key}={value} is not copied, because {}",
                    Feature::Schemas.refusal()
                ));
                continue;
            }
            let is_first = self.own.is_none()
                || (starts_tiering && is_about_tiering(key) && !chosen.contains_key(key));
            let differs = self.effective(&chosen, key).as_ref() != Some(&normal);
            if let Some(obstacle) = self.obstacle_to_tiering().filter(|_| is_about_tiering(key)) {
                if key == TIERING {
                    note(format!(
                        "the source uses tiered storage, but this copy keeps all records on the brokers' disks: {obstacle}"
                    ));
                }
            } else if follows_source(key) || is_first || self.changed.contains(key) {
                if is_explicit || differs {
                    chosen.insert(key.clone(), normal);
                }
            } else if differs {
                note(format!(
                    "the source has {key}={value}, and this cluster keeps its own value"
                ));
            }
        }
        if Tiering::is_enabled(&chosen) {
            self.fit_local_retention(&mut chosen);
        }
        chosen
    }

    fn effective(&self, overrides: &Overrides, key: &str) -> Option<String> {
        overrides
            .get(key)
            .cloned()
            .or_else(|| self.defaults.topic_value(topic_keys::find(key)?).0)
    }

    fn obstacle_to_tiering(&self) -> Option<String> {
        if self
            .defaults
            .fixed
            .text(broker_keys::REMOTE_STORAGE_URL.name)
            .is_none_or(str::is_empty)
        {
            Some("set remote.storage.url to tier it here too".to_owned())
        } else if self.image.supports(Feature::Failover) {
            None
        } else {
            Some(
                Feature::Failover
                    .refusal_of("tiering it here too")
                    .to_string(),
            )
        }
    }

    /// The controller would refuse a total retention below the local one. With -2, the local retention is the total one.
    fn fit_local_retention(&self, overrides: &mut Overrides) {
        for total in [
            topic_keys::RETENTION_MS.key.name,
            topic_keys::RETENTION_BYTES.key.name,
        ] {
            let local = format!("local.{total}");
            let number = |key| self.effective(overrides, key)?.parse::<i64>().ok();
            if number(total)
                .zip(number(&local))
                .is_some_and(|(total, local)| total >= 0 && (local == -1 || local > total))
            {
                overrides.insert(local, "-2".to_owned());
            }
        }
    }
}
