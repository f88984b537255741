//! A topic's settings for tiered storage, and the rules by which they must fit together.

use std::time::Duration;

use crate::keys::key::ValueError;
use crate::keys::topic_keys;
use crate::topic::Typed;
use crate::{Layers, Overrides, TopicConfigError};

/// The value of `local.retention.*` that stands for the total retention.
const AS_TOTAL: i64 = -2;

/// The value of `remote.copy.lag.*` that stands for the local retention.
const AS_LOCAL: i64 = -1;

/// How a tiered topic uses its two tiers. A limit of `None` is never reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tiering {
    /// `retention.ms`, which covers both tiers; `None` without `cleanup.policy=delete`.
    pub retention: Option<Duration>,
    /// The same for `retention.bytes`.
    pub retention_size: Option<u64>,
    /// `local.retention.ms`.
    pub local_retention: Option<Duration>,
    /// `local.retention.bytes`.
    pub local_retention_size: Option<u64>,
    /// The opposite of `remote.log.copy.disable`.
    pub is_copying: bool,
    /// `remote.copy.lag.ms`. A sealed segment is uploaded as soon as either lag is reached.
    pub copy_lag: Option<Duration>,
    /// `remote.copy.lag.bytes`.
    pub copy_lag_size: Option<u64>,
}

impl Tiering {
    /// Whether a topic with these canonical overrides is tiered. The key has no broker default.
    pub fn is_enabled(overrides: &Overrides) -> bool {
        overrides
            .get(topic_keys::REMOTE_STORAGE_ENABLE.key.name)
            .is_some_and(|value| value == "true")
    }

    /// Whether a topic key is a limit that only a tiered topic obeys.
    pub fn is_limit(key: &str) -> bool {
        key.starts_with("local.retention.") || key.starts_with("remote.copy.lag.")
    }

    pub(super) fn resolve(layers: &Layers<'_>) -> Option<Self> {
        layers.topic.filter(|topic| Self::is_enabled(topic))?;
        let typed = Typed(layers);
        let deletes = typed.cleanup().delete;
        let time = Limits::of_time(&typed);
        let size = Limits::of_size(&typed);
        let limit = |value: i64| u64::try_from(value).ok().filter(|_| value != i64::MAX);
        let duration = |value| limit(value).map(Duration::from_millis);
        Some(Self {
            retention: duration(time.total).filter(|_| deletes),
            retention_size: limit(size.total).filter(|_| deletes),
            local_retention: duration(time.effective_local()),
            local_retention_size: limit(size.effective_local()),
            is_copying: !typed.flag(topic_keys::REMOTE_LOG_COPY_DISABLE),
            copy_lag: duration(time.effective_lag()),
            copy_lag_size: limit(size.effective_lag()),
        })
    }

    /// Checks a topic's new settings together with the defaults that it inherits, in the same order
    /// as Kafka.
    ///
    /// # Errors
    /// They contradict each other, or they turn tiering off without permission to delete the
    /// uploaded records.
    pub fn check(layers: &Layers<'_>, was_enabled: bool) -> Result<(), TopicConfigError> {
        let typed = Typed(layers);
        if !layers.topic.is_some_and(Self::is_enabled) {
            if was_enabled && !typed.flag(topic_keys::REMOTE_LOG_DELETE_ON_DISABLE) {
                return Err(TopicConfigError::TieringTurnedOff);
            }
            return Ok(());
        }
        if typed.cleanup().compact {
            return Err(TopicConfigError::TieredAndCompacted);
        }
        let both = [Limits::of_size(&typed), Limits::of_time(&typed)];
        both.iter().try_for_each(Limits::check_local)?;
        both.iter().try_for_each(Limits::check_lag)?;
        match both.iter().find(|it| it.effective_local() != it.total) {
            Some(&Limits { unit, .. }) if typed.flag(topic_keys::REMOTE_LOG_COPY_DISABLE) => {
                Err(TopicConfigError::LocalRetentionWithoutCopying { unit })
            }
            _ => Ok(()),
        }
    }
}

/// The total retention, the local retention and the copy lag in one unit. They may still have their
/// special values.
struct Limits {
    /// The last part of their keys: `ms` or `bytes`.
    unit: &'static str,
    total: i64,
    local: i64,
    lag: i64,
}

impl Limits {
    fn of_time(typed: &Typed<'_>) -> Self {
        Self {
            unit: "ms",
            total: typed.long(topic_keys::RETENTION_MS),
            local: typed.long(topic_keys::LOCAL_RETENTION_MS),
            lag: typed.long(topic_keys::REMOTE_COPY_LAG_MS),
        }
    }

    fn of_size(typed: &Typed<'_>) -> Self {
        Self {
            unit: "bytes",
            total: typed.long(topic_keys::RETENTION_BYTES),
            local: typed.long(topic_keys::LOCAL_RETENTION_BYTES),
            lag: typed.long(topic_keys::REMOTE_COPY_LAG_BYTES),
        }
    }

    const fn effective_local(&self) -> i64 {
        if self.local == AS_TOTAL {
            self.total
        } else {
            self.local
        }
    }

    const fn effective_lag(&self) -> i64 {
        if self.lag == AS_LOCAL {
            self.effective_local()
        } else {
            self.lag
        }
    }

    fn check_local(&self) -> Result<(), ValueError> {
        let unit = self.unit;
        let total = self.total;
        let local = self.effective_local();
        if total < 0 || (0..=total).contains(&local) {
            return Ok(());
        }
        let rule = if local < 0 {
            format!("Value must not be -1 as retention.{unit} value is set as {total}.")
        } else {
            format!("Value must not be more than retention.{unit} property value: {total}")
        };
        Err(self.refusal("local.retention", local, rule))
    }

    fn check_lag(&self) -> Result<(), ValueError> {
        let unit = self.unit;
        let local = self.effective_local();
        if local < 0 || self.lag <= local {
            return Ok(());
        }
        let rule =
            format!("Value must not exceed local.retention.{unit} (effective value: {local})");
        Err(self.refusal("remote.copy.lag", self.lag, rule))
    }

    fn refusal(&self, stem: &str, value: i64, rule: String) -> ValueError {
        ValueError::Range {
            key: format!("{stem}.{}", self.unit),
            value: value.to_string(),
            rule,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{StaticConfig, TopicConfig};

    fn tiered(topic: &str, cluster: &str) -> (TopicConfig, Result<(), TopicConfigError>) {
        let [topic, cluster] =
            [&format!("remote.storage.enable=true {topic}"), cluster].map(|text| {
                let pairs = text.split(' ').filter_map(|it| it.split_once('='));
                pairs
                    .map(|(k, v)| (k.to_owned(), v.to_owned()))
                    .collect::<Overrides>()
            });
        let fixed = StaticConfig::default();
        let layers = Layers {
            topic: Some(&topic),
            cluster: Some(&cluster),
            ..Layers::of_static(&fixed)
        };
        (
            TopicConfig::resolve(&layers),
            Tiering::check(&layers, false),
        )
    }

    #[test]
    fn special_values_follow_the_next_larger_limit() {
        let (config, checked) = tiered("retention.bytes=9", "log.local.retention.ms=5");
        let expected = Tiering {
            retention: Some(Duration::from_hours(168)),
            retention_size: Some(9),
            local_retention: Some(Duration::from_millis(5)),
            local_retention_size: Some(9),
            is_copying: true,
            copy_lag: Some(Duration::ZERO),
            copy_lag_size: Some(9),
        };
        assert_eq!((config.tiering, checked), (Some(expected), Ok(())));
    }

    #[test]
    fn a_compacting_default_neither_compacts_nor_expires_a_tiered_topic() {
        let (config, checked) = tiered("", "log.cleanup.policy=compact");
        assert_eq!(checked, Err(TopicConfigError::TieredAndCompacted));
        assert!(!config.cleanup.compact);
        assert_eq!(config.tiering.unwrap().retention, None);
    }

    #[test]
    fn contradictions_are_refused_in_kafkas_words() {
        for (settings, text) in [
            (
                "local.retention.ms=-1",
                "local.retention.ms: Value must not be -1 as retention.ms value is set as 604800000.",
            ),
            (
                "retention.bytes=5 local.retention.bytes=6",
                "Value must not be more than retention.bytes property value: 5",
            ),
            (
                "retention.ms=5 remote.copy.lag.ms=6",
                "Value must not exceed local.retention.ms (effective value: 5)",
            ),
            (
                "remote.log.copy.disable=true local.retention.bytes=5",
                "`local.retention.bytes` and `retention.bytes` must be set",
            ),
        ] {
            let refusal = tiered(settings, "").1.unwrap_err().to_string();
            assert!(refusal.contains(text), "{refusal}");
        }
        let equal =
            "retention.ms=5 local.retention.ms=5 remote.copy.lag.ms=5 remote.log.copy.disable=true";
        assert_eq!(tiered(equal, "").1, Ok(()));
    }
}
