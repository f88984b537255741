//! The settings of share groups: the broker's defaults and bounds, and the rules that one group
//! gets from them.

pub mod letter;

use std::time::Duration;

use ottla_metadata::feature::Feature;

use crate::keys::group_keys::{self, GroupConfigError, GroupKey};
use crate::keys::key::ConfigKey;
use crate::keys::{share_keys, topic_keys};
use crate::listener::conflict;
use crate::typed::Typed;
use crate::{ConfigError, Layers, Overrides, StaticConfig};

/// The group setting that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME.key.name;

/// The group setting that makes a dead letter contain its record.
pub const COPIES_RECORDS: &str = group_keys::ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE
    .key
    .name;

/// The topic setting that allows dead letters in a topic.
pub const TAKES_DEAD_LETTERS: &str = topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.key.name;

/// Whether a group setting applies to share groups.
pub fn is_key(name: &str) -> bool {
    name.starts_with("share.") || name.starts_with("errors.")
}

/// The feature level that a setting of share groups needs, or `None` for any other setting.
pub fn level_of(name: &str) -> Option<u16> {
    let of_retries = [
        group_keys::SHARE_ASSIGNMENT_MODE,
        group_keys::SHARE_RETRY_DELAY_MS,
        group_keys::SHARE_RETRY_DELAY_MAX_MS,
    ];
    if of_retries.iter().any(|it| it.key.name == name) {
        return Some(Feature::ShareRetries.level());
    }
    is_key(name).then_some(Feature::ShareGroups.level())
}

/// Whether a group divides its partitions among its members, as in Kafka, instead of giving each
/// member all of them.
///
/// Below the feature level that introduces the setting, a group always divides them, because it
/// could not opt out there. Level 0 is exempt, because a new cluster has it only briefly.
pub fn divides_partitions(own: Option<&Overrides>, level: u16) -> bool {
    Feature::ShareRetries.needs_upgrade_from(level)
        || text(own, group_keys::SHARE_ASSIGNMENT_MODE) == "divided"
}

/// A number that a group may choose within the broker's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BoundedSetting {
    key: &'static str,
    default: u32,
    min: u32,
    max: u32,
}

impl BoundedSetting {
    fn read(
        typed: &Typed<'_>,
        of_group: &GroupKey,
        default: &ConfigKey,
        min: &ConfigKey,
        max: &ConfigKey,
    ) -> Self {
        Self {
            key: of_group.key.name,
            default: typed.u32(default),
            min: typed.u32(min),
            max: typed.u32(max),
        }
    }

    fn given(self, own: Option<&Overrides>) -> Option<u32> {
        own?.get(self.key)?.parse().ok()
    }

    fn value(self, own: Option<&Overrides>) -> u32 {
        self.given(own)
            .map_or(self.default, |it| it.max(self.min).min(self.max))
    }
}

/// The broker's `group.share.*` settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// `group.share.max.size`.
    pub size_max: usize,
    /// `group.share.max.share.sessions`.
    pub sessions_max: usize,
    session_timeout: BoundedSetting,
    heartbeat_interval: BoundedSetting,
    lock_duration: BoundedSetting,
    delivery_limit: BoundedSetting,
    locks_max: BoundedSetting,
}

/// The effective settings of one share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareRules {
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    pub lock_duration: Duration,
    pub delivery_limit: i8,
    /// A partition lends no new batch while this many of its records are unfinished.
    pub locks_max: i64,
    pub is_read_committed: bool,
    pub may_renew: bool,
    pub has_dead_letters: bool,
    /// How long a record waits after its first failed delivery. Each further failure doubles the
    /// wait, up to `retry_delay_max`.
    pub retry_delay: Duration,
    pub retry_delay_max: Duration,
}

impl Default for ShareGroupConfig {
    fn default() -> Self {
        Self::read(&Typed(Layers::of_static(&StaticConfig::default())))
    }
}

impl ShareGroupConfig {
    pub(super) fn read(typed: &Typed<'_>) -> Self {
        Self {
            size_max: typed.usize(share_keys::GROUP_SHARE_MAX_SIZE),
            sessions_max: typed.usize(share_keys::GROUP_SHARE_MAX_SHARE_SESSIONS),
            session_timeout: BoundedSetting::read(
                typed,
                group_keys::SHARE_SESSION_TIMEOUT_MS,
                share_keys::GROUP_SHARE_SESSION_TIMEOUT_MS,
                share_keys::GROUP_SHARE_MIN_SESSION_TIMEOUT_MS,
                share_keys::GROUP_SHARE_MAX_SESSION_TIMEOUT_MS,
            ),
            heartbeat_interval: BoundedSetting::read(
                typed,
                group_keys::SHARE_HEARTBEAT_INTERVAL_MS,
                share_keys::GROUP_SHARE_HEARTBEAT_INTERVAL_MS,
                share_keys::GROUP_SHARE_MIN_HEARTBEAT_INTERVAL_MS,
                share_keys::GROUP_SHARE_MAX_HEARTBEAT_INTERVAL_MS,
            ),
            lock_duration: BoundedSetting::read(
                typed,
                group_keys::SHARE_RECORD_LOCK_DURATION_MS,
                share_keys::GROUP_SHARE_RECORD_LOCK_DURATION_MS,
                share_keys::GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS,
                share_keys::GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS,
            ),
            delivery_limit: BoundedSetting::read(
                typed,
                group_keys::SHARE_DELIVERY_COUNT_LIMIT,
                share_keys::GROUP_SHARE_DELIVERY_COUNT_LIMIT,
                share_keys::GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT,
                share_keys::GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT,
            ),
            locks_max: BoundedSetting::read(
                typed,
                group_keys::SHARE_PARTITION_MAX_RECORD_LOCKS,
                share_keys::GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS,
                share_keys::GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS,
                share_keys::GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS,
            ),
        }
    }

    pub(super) fn check_defaults(&self) -> Result<(), ConfigError> {
        if self.heartbeat_interval.default < self.session_timeout.default {
            return Ok(());
        }
        let reason = "must be less than group.share.session.timeout.ms, or members time out between their heartbeats";
        Err(conflict(
            share_keys::GROUP_SHARE_HEARTBEAT_INTERVAL_MS,
            reason.to_owned(),
        ))
    }

    /// The rules of a group that has these settings of its own.
    pub fn rules(&self, own: Option<&Overrides>) -> ShareRules {
        let millis = |number: BoundedSetting| Duration::from_millis(number.value(own).into());
        let delay = |entry: &GroupKey| {
            let given = own.and_then(|own| own.get(entry.key.name));
            let text = given.map(String::as_str).or(entry.key.default);
            // If another release has stored a value that is not a number, there is no delay.
            text.and_then(|text| text.parse().ok())
                .map_or(Duration::ZERO, Duration::from_millis)
        };
        ShareRules {
            session_timeout: millis(self.session_timeout),
            heartbeat_interval: millis(self.heartbeat_interval),
            lock_duration: millis(self.lock_duration),
            delivery_limit: i8::try_from(self.delivery_limit.value(own)).unwrap_or(i8::MAX),
            locks_max: self.locks_max.value(own).into(),
            is_read_committed: text(own, group_keys::SHARE_ISOLATION_LEVEL) == "read_committed",
            may_renew: text(own, group_keys::SHARE_RENEW_ACKNOWLEDGE_ENABLE) != "false",
            has_dead_letters: !text(own, group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME).is_empty(),
            retry_delay: delay(group_keys::SHARE_RETRY_DELAY_MS),
            retry_delay_max: delay(group_keys::SHARE_RETRY_DELAY_MAX_MS),
        }
    }

    /// Checks the share settings among a group's settings, which are in their canonical form.
    ///
    /// # Errors
    /// A value is outside the broker's bounds, is malformed, or contradicts another one.
    pub fn check(&self, own: &Overrides) -> Result<(), GroupConfigError> {
        let own = Some(own);
        for number in [
            self.heartbeat_interval,
            self.session_timeout,
            self.lock_duration,
            self.delivery_limit,
            self.locks_max,
        ] {
            let BoundedSetting { key, min, max, .. } = number;
            if number
                .given(own)
                .is_some_and(|it| !(min..=max).contains(&it))
            {
                return Err(GroupConfigError::Bounds {
                    key,
                    min: min.into(),
                    max: max.into(),
                });
            }
        }
        let topic = text(own, group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME);
        let rules = self.rules(own);
        let (entry, rule) = if self.session_timeout.value(own) <= self.heartbeat_interval.value(own)
        {
            (
                group_keys::SHARE_SESSION_TIMEOUT_MS,
                "must be greater than share.heartbeat.interval.ms",
            )
        } else if OffsetReset::of(own).is_none() {
            (
                group_keys::SHARE_AUTO_OFFSET_RESET,
                "must be earliest, latest, or by_duration: followed by an ISO 8601 duration such as PT12H",
            )
        } else if rules.retry_delay > rules.retry_delay_max {
            (
                group_keys::SHARE_RETRY_DELAY_MS,
                "must not exceed share.retry.delay.max.ms. Raise that setting too.",
            )
        } else if topic.starts_with("__") {
            (
                group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME,
                "must not start with '__'",
            )
        } else {
            return Ok(());
        };
        Err(GroupConfigError::Rule {
            key: entry.key.name,
            rule,
        })
    }
}

fn text<'a>(own: Option<&'a Overrides>, entry: &GroupKey) -> &'a str {
    own.and_then(|own| own.get(entry.key.name))
        .map_or("", String::as_str)
}

/// Where a group starts in a partition that it has not read before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

impl OffsetReset {
    /// The reset policy of a group with these settings, or `None` if the setting is malformed.
    pub fn of(own: Option<&Overrides>) -> Option<Self> {
        match text(own, group_keys::SHARE_AUTO_OFFSET_RESET) {
            "" | "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            other => iso_duration(other.strip_prefix("by_duration:")?).map(Self::ByDuration),
        }
    }
}

/// Parses `PnDTnHnMn.nS`, of which at least one part must be there.
fn iso_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let body = text
        .strip_prefix('P')
        .filter(|it| !it.is_empty() && !it.ends_with('T'))?;
    let (date, time) = body.split_once('T').unwrap_or((body, ""));
    let mut seconds = 0.0;
    for (mut rest, units) in [
        (date, &[('D', 86_400.0)][..]),
        (time, &[('H', 3600.0), ('M', 60.0), ('S', 1.0)]),
    ] {
        for &(unit, length) in units {
            if let Some((number, after)) = rest.split_once(unit) {
                let is_plain = number
                    .chars()
                    .all(|c| c.is_ascii_digit() || (c == '.' && unit == 'S'));
                seconds += length * number.parse::<f64>().ok().filter(|_| is_plain)?;
                rest = after;
            }
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Duration::try_from_secs_f64(seconds).ok()
}

/// Where a group's dead letters go, and what they contain.
#[derive(Clone, Debug)]
pub struct DeadLetterConfig {
    /// Empty if the group has no dead letters.
    pub topic: String,
    pub copies_record: bool,
    /// The prefix that the broker requires of the topic's name.
    pub prefix: String,
    pub creates_topic: bool,
}

impl DeadLetterConfig {
    /// Combines the broker's settings with the group's own.
    pub fn resolve(layers: &Layers<'_>, own: Option<&Overrides>) -> Self {
        let typed = Typed(*layers);
        Self {
            topic: text(own, group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME).to_owned(),
            copies_record: text(own, group_keys::ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE)
                == "true",
            prefix: typed
                .text(share_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX)
                .unwrap_or_default(),
            creates_topic: typed.flag(share_keys::ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_iso_8601() {
        for (text, millis) in [
            ("P2D", 172_800_000),
            ("pt1h30m", 5_400_000),
            ("P1DT0.5S", 86_400_500),
        ] {
            assert_eq!(iso_duration(text), Some(Duration::from_millis(millis)));
        }
        for text in [
            "", "P", "PT", "P1H", "PT-1S", "PT1M1H", "PT1.5H", "PT1E9S", "1h",
        ] {
            assert_eq!(iso_duration(text), None, "{text}");
        }
    }

    #[test]
    fn a_groups_settings_keep_to_the_brokers_bounds() {
        let node = ShareGroupConfig::default();
        let own = |key: &str, value: &str| Overrides::from([(key.to_owned(), value.to_owned())]);
        assert_eq!(node.check(&own("share.delivery.count.limit", "25")), Ok(()));
        for (key, value) in [
            ("share.delivery.count.limit", "26"),
            ("share.partition.max.record.locks", "4001"),
            ("share.record.lock.duration.ms", "14999"),
            ("share.auto.offset.reset", "none"),
            ("share.retry.delay.ms", "3600001"),
            (DEAD_LETTER_TOPIC, "__x"),
        ] {
            assert!(
                node.check(&own(key, value))
                    .unwrap_err()
                    .to_string()
                    .starts_with(key)
            );
        }
        assert_eq!(
            node.rules(Some(&own("share.delivery.count.limit", "30")))
                .delivery_limit,
            25
        );
    }
}
