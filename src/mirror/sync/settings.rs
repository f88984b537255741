//! Decides which overrides a local topic needs in order to behave like the source's. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_config::keys::{broker_keys, topic_keys};
use ottla_config::{Layers, Tiering, registry};
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{follows_source_of, is_about_tiering};
use ottla_metadata::remote::TIERING;
use ottla_metadata::{MetadataImage, Overrides};

/// These settings decide which records a topic accepts and keeps, so they are copied even if the
/// topic only inherits them.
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
pub(crate) struct Setting {
    pub(crate) key: String,
    pub(crate) value: String,
    pub(crate) is_override: bool,
    /// For an override, the value that the topic would otherwise inherit at the source, if the
    /// source reports it.
    pub(crate) overridden: Option<String>,
}

/// Converts a value of the broker setting `synonym` to the unit of the topic setting `key`.
pub(crate) fn in_topic_unit(key: &str, synonym: &str, value: &str) -> Option<String> {
    let key = topic_keys::find(key)?;
    let synonym = key.synonyms.iter().find(|it| it.broker == synonym)?;
    key.key.normalise(&synonym.convert(value)).ok()
}

/// The settings of each topic, or the reason why the source did not return them.
pub(crate) type Described = BTreeMap<String, Result<Vec<Setting>, String>>;

pub(crate) fn value<'s>(settings: &'s [Setting], key: &str) -> Option<&'s String> {
    Some(&settings.iter().find(|it| it.key == key)?.value)
}

/// `delete.retention.ms`, if these settings make a topic compacted.
pub(crate) fn tombstone_retention(settings: &[Setting]) -> Option<Duration> {
    let millis = value(settings, topic_keys::DELETE_RETENTION_MS.key.name)?
        .parse()
        .ok()?;
    value(settings, topic_keys::CLEANUP_POLICY.key.name)?
        .contains("compact")
        .then(|| Duration::from_millis(millis))
}

/// The local state that determines a topic's overrides, together with the source's settings.
pub(crate) struct Target<'a> {
    pub(crate) image: &'a MetadataImage,
    /// The defaults that a local topic inherits.
    pub(crate) defaults: &'a Layers<'a>,
    /// The overrides of the local topic, if it exists.
    pub(crate) own: Option<Overrides>,
    /// The local settings that were changed at the source while it was the active cluster.
    pub(crate) changed: &'a [String],
    pub(crate) is_standby: bool,
}

/// All overrides that the local topic should have, and a sentence about each setting that is left
/// out.
pub(crate) struct Choice {
    pub(crate) overrides: Overrides,
    pub(crate) notes: Vec<String>,
}

/// The decision about one of the source's settings.
enum Verdict {
    /// The local topic gets an override with this value.
    Override(String),
    /// The local topic needs no override.
    Needless,
    Unsupported,
    NeedsUpgrade,
    /// The copy cannot be tiered. The text says how to change that.
    NotTiered(String),
    /// The setting is local, and has another value here.
    KeepsOwn,
}

impl Verdict {
    fn note(&self, setting: &Setting) -> Option<String> {
        let Setting { key, value, .. } = setting;
        match self {
            Self::Override(_) | Self::Needless => None,
            Self::Unsupported => Some(format!(
                "{key}={value} is not copied, because ottla does not support it"
            )),
            Self::NeedsUpgrade => Some(format!(
                "{key}={value} is not copied, because {}",
                Feature::Schemas.refusal()
            )),
            Self::NotTiered(cure) => Some(format!(
                "the source uses tiered storage, but this copy keeps all records on the brokers' disks: {cure}"
            )),
            Self::KeepsOwn => Some(format!(
                "the source has {key}={value}, and this cluster keeps its own value"
            )),
        }
    }
}

impl Target<'_> {
    pub(crate) fn choose(&self, source: &[Setting]) -> Choice {
        let mut local = self.own.clone().unwrap_or_default();
        local.retain(|key, _| !follows_source_of(key, self.is_standby));
        let starts_tiering =
            value(source, TIERING).is_some_and(|it| it == "true") && !local.contains_key(TIERING);
        let mut overrides = local.clone();
        let mut notes = Vec::new();
        for setting in source {
            let verdict = self.judge(setting, &local, starts_tiering);
            notes.extend(verdict.note(setting));
            if let Verdict::Override(value) = verdict {
                overrides.insert(setting.key.clone(), value);
            }
        }
        if Tiering::is_enabled(&overrides) {
            self.fit_local_retention(&mut overrides);
        }
        Choice { overrides, notes }
    }

    /// `local` has the topic's overrides that do not follow the source.
    fn judge(&self, setting: &Setting, local: &Overrides, starts_tiering: bool) -> Verdict {
        let key = setting.key.as_str();
        let follows = follows_source_of(key, self.is_standby);
        let was_changed = !follows && self.changed.contains(&setting.key);
        let is_explicit = setting.is_override || was_changed;
        let matters = is_explicit || INHERITED.contains(&key);
        if !matters || is_only_for_source(setting) {
            return Verdict::Needless;
        }
        let Some(value) =
            topic_keys::find(key).and_then(|it| it.key.normalise(&setting.value).ok())
        else {
            return Verdict::Unsupported;
        };
        if registry::is_topic_setting(key) && !self.image.supports(Feature::Schemas) {
            return Verdict::NeedsUpgrade;
        }
        if is_about_tiering(key)
            && let Some(cure) = self.obstacle_to_tiering()
        {
            return if key == TIERING {
                Verdict::NotTiered(cure)
            } else {
                Verdict::Needless
            };
        }
        let is_first = self.own.is_none()
            || (starts_tiering && is_about_tiering(key) && !local.contains_key(key));
        let is_copied = follows || is_first || was_changed;
        let differs = self.effective(local, key).as_ref() != Some(&value);
        if differs && !is_copied {
            return Verdict::KeepsOwn;
        }
        if differs || (is_copied && is_explicit && !self.may_stand_in(setting, &value)) {
            return Verdict::Override(value);
        }
        Verdict::Needless
    }

    /// Whether an override at the source may exist only to reproduce this cluster's default. The
    /// local topic already inherits its `value`. A mirror in the other direction sets such
    /// overrides, and would set this one again. Copying it back would pin the default.
    fn may_stand_in(&self, setting: &Setting, value: &str) -> bool {
        let is_set_by_mirrors = INHERITED.contains(&setting.key.as_str());
        let inherits_so_far = self
            .own
            .as_ref()
            .is_some_and(|own| !own.contains_key(&setting.key));
        let defaults_differ = setting.overridden.as_ref().is_some_and(|it| it != value);
        is_set_by_mirrors && inherits_so_far && defaults_differ
    }

    fn effective(&self, overrides: &Overrides, key: &str) -> Option<String> {
        overrides
            .get(key)
            .cloned()
            .or_else(|| self.defaults.topic_value(topic_keys::find(key)?).0)
    }

    fn obstacle_to_tiering(&self) -> Option<String> {
        let store = self
            .defaults
            .fixed
            .text(broker_keys::REMOTE_STORAGE_URL.name);
        if store.is_none_or(str::is_empty) {
            return Some("set remote.storage.url to tier it here too".to_owned());
        }
        if !self.image.supports(Feature::Failover) {
            let refusal = Feature::Failover.refusal_of("tiering it here too");
            return Some(refusal.to_string());
        }
        None
    }

    /// Lowers a local retention that exceeds the total retention, because the controller would
    /// refuse it. The value -2 makes the local retention equal to the total one.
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

/// Whether a setting must not be copied. The lists of throttled replicas refer to the source's
/// brokers, and the tiering flags would stop this cluster's uploads or delete them.
fn is_only_for_source(setting: &Setting) -> bool {
    let Setting { key, value, .. } = setting;
    key.ends_with(".throttled.replicas")
        || key.starts_with("remote.log.")
        || (key == TIERING && value != "true")
}

#[cfg(test)]
mod tests;
