//! The configs of a single group: Kafka 4.4's names, types and ranges, for the new consumer protocol (KIP-848) and share groups.
//!
//! A group without one has the broker's. The node's bounds hold for every value, also for one that was set while they
//! were wider.

use crate::group::{ConsumerGroupConfig, Timing};
use crate::key::{ConfigKey, Effect, Kind, Update, Valid, ValueError};
use crate::{Overrides, share, suggest};

/// A group's config and the broker config that gives its default.
#[derive(Clone, Copy, Debug)]
pub struct GroupKey {
    /// The key itself.
    pub key: ConfigKey,
    /// The broker key. It is empty if the key has a default of its own.
    pub broker: &'static str,
}

/// `consumer.assignment.interval.ms`.
pub(super) const ASSIGNMENT_INTERVAL: &str = "consumer.assignment.interval.ms";
/// `consumer.heartbeat.interval.ms`.
pub(super) const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";
/// `consumer.session.timeout.ms`.
pub(super) const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
const SHARE_ASSIGNMENT_INTERVAL: &str = "share.assignment.interval.ms";

/// Every config of a group, by name.
pub static GROUP_KEYS: &[GroupKey] = &[
    of(
        ASSIGNMENT_INTERVAL,
        Valid::AtLeast(0),
        "group.consumer.assignment.interval.ms",
        "The shortest time between two target assignments of the group.",
    ),
    of(
        HEARTBEAT_INTERVAL,
        Valid::AtLeast(1),
        "group.consumer.heartbeat.interval.ms",
        "How often a member of a consumer group sends a heartbeat.",
    ),
    of(
        SESSION_TIMEOUT,
        Valid::AtLeast(1),
        "group.consumer.session.timeout.ms",
        "A member of a consumer group is removed after this time without a heartbeat.",
    ),
    own(
        share::COPY_RECORD,
        Kind::Boolean,
        "false",
        Valid::Any,
        "Whether a dead letter contains the key, the value and the headers of its record.",
    ),
    own(
        share::DEAD_LETTER_TOPIC,
        Kind::String,
        "",
        Valid::Any,
        "The topic that gets a dead letter for each record that is rejected or reaches the delivery limit.",
    ),
    own(
        share::ASSIGNMENT,
        Kind::String,
        "all",
        Valid::OneOf(&["all", "divided"]),
        "With `all`, every member of a share group fetches from all partitions. With `divided`, and below feature level 17, the members divide the partitions, so one that hangs holds up its own.",
    ),
    own(
        share::OFFSET_RESET,
        Kind::String,
        "latest",
        Valid::NonEmpty,
        "Where a share group starts in a topic: `latest`, `earliest`, or `by_duration:` followed by an ISO 8601 duration.",
    ),
    of(
        share::DELIVERY_LIMIT,
        Valid::AtLeast(2),
        "group.share.delivery.count.limit",
        "The maximum number of times that a share group delivers a record.",
    ),
    of(
        share::HEARTBEAT_INTERVAL,
        Valid::AtLeast(1),
        "group.share.heartbeat.interval.ms",
        "How often a member of a share group sends a heartbeat.",
    ),
    own(
        share::ISOLATION_LEVEL,
        Kind::String,
        "read_uncommitted",
        Valid::OneOf(&["read_committed", "read_uncommitted"]),
        "With `read_committed`, a share group gets no records of open or aborted transactions.",
    ),
    of(
        share::LOCKS_MAX,
        Valid::AtLeast(100),
        "group.share.partition.max.record.locks",
        "A share group delivers no new batch of a partition while this many of its records are unfinished.",
    ),
    of(
        share::LOCK_DURATION,
        Valid::AtLeast(1000),
        "group.share.record.lock.duration.ms",
        "How long a member of a share group may hold a record before it is delivered again.",
    ),
    own(
        share::RENEW,
        Kind::Boolean,
        "true",
        Valid::Any,
        "Whether members of a share group may renew their locks.",
    ),
    own(
        share::RETRY_DELAY_MAX,
        Kind::Int,
        share::RETRY_DELAY_MAX_DEFAULT,
        Valid::AtLeast(0),
        "The longest time that a share group waits before it delivers a failed record again.",
    ),
    own(
        share::RETRY_DELAY,
        Kind::Int,
        "0",
        Valid::AtLeast(0),
        "How long a share group waits before it delivers a failed record again. The delay doubles with each further failure. With 0, there is no delay.",
    ),
    of(
        share::SESSION_TIMEOUT,
        Valid::AtLeast(1),
        "group.share.session.timeout.ms",
        "A member of a share group is removed after this time without a heartbeat.",
    ),
];

const fn own(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    valid: Valid,
    doc: &'static str,
) -> GroupKey {
    let mut entry = of(name, valid, "", doc);
    entry.key.kind = kind;
    entry.key.default = Some(default);
    entry
}

const fn of(name: &'static str, valid: Valid, broker: &'static str, doc: &'static str) -> GroupKey {
    GroupKey {
        key: ConfigKey {
            name,
            kind: Kind::Int,
            default: None,
            valid,
            update: Update::Dynamic,
            effect: Effect::Used,
            doc,
        },
        broker,
    }
}

/// Why a group's configs are refused (`INVALID_CONFIG`). Texts follow Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupConfigError {
    /// No group config has this name.
    #[error("Unknown group config name: {key}{}", suggest::hint(suggestion.as_deref()))]
    UnknownKey {
        /// The name.
        key: String,
        /// The name that was probably meant.
        suggestion: Option<String>,
    },
    /// The key is of a kind of group that ottla lacks.
    #[error("{key} would have no effect: ottla has no streams groups.")]
    NoSuchGroups {
        /// The key.
        key: String,
    },
    /// The key doesn't take the value.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// The value is beyond the node's bounds.
    #[error("{key} must be in the range {min} to {max} inclusive. To change the range, set group.{} or group.{} on every node and restart the nodes.", key.replacen('.', ".min.", 1), key.replacen('.', ".max.", 1))]
    Bounds {
        /// The key.
        key: &'static str,
        /// The node's minimum.
        min: u128,
        /// The node's maximum.
        max: u128,
    },
    /// A member could not show up in time.
    #[error("{SESSION_TIMEOUT} must be greater than {HEARTBEAT_INTERVAL}")]
    Session,
    /// A setting of share groups breaks another rule.
    #[error("{key} {rule}")]
    Rule {
        /// The key.
        key: &'static str,
        /// The rest of the sentence.
        rule: &'static str,
    },
}

/// The canonical form of a group's configs, checked one by one and together.
///
/// # Errors
/// A name is unknown, a value isn't legal, or two contradict each other.
pub fn check(
    overrides: &Overrides,
    node: &ConsumerGroupConfig,
) -> Result<Overrides, GroupConfigError> {
    let mut checked = Overrides::new();
    for (name, value) in overrides {
        let Some(entry) = GROUP_KEYS.iter().find(|entry| entry.key.name == name) else {
            let key = name.clone();
            if name == SHARE_ASSIGNMENT_INTERVAL {
                let rule =
                    "would have no effect: ottla assigns the partitions of a share group at once.";
                return Err(GroupConfigError::Rule {
                    key: SHARE_ASSIGNMENT_INTERVAL,
                    rule,
                });
            }
            if name.starts_with("streams.") {
                return Err(GroupConfigError::NoSuchGroups { key });
            }
            let suggestion = suggest::nearest(name, GROUP_KEYS.iter().map(|entry| entry.key.name));
            return Err(GroupConfigError::UnknownKey { key, suggestion });
        };
        checked.insert(name.clone(), entry.key.normalise(value)?);
    }
    let given = Timing::given(&checked);
    for (key, value, bounds) in [
        (
            ASSIGNMENT_INTERVAL,
            given.assignment_interval,
            &node.assignment_interval_bounds,
        ),
        (
            HEARTBEAT_INTERVAL,
            given.heartbeat_interval,
            &node.heartbeat_interval_bounds,
        ),
        (
            SESSION_TIMEOUT,
            given.session_timeout,
            &node.session_timeout_bounds,
        ),
    ] {
        if value.is_some_and(|value| !bounds.contains(&value)) {
            return Err(GroupConfigError::Bounds {
                key,
                min: bounds.start().as_millis(),
                max: bounds.end().as_millis(),
            });
        }
    }
    let session = given.session_timeout.unwrap_or(node.session_timeout);
    let heartbeat = given.heartbeat_interval.unwrap_or(node.heartbeat_interval);
    let is_given = given.session_timeout.is_some() || given.heartbeat_interval.is_some();
    if is_given && session <= heartbeat {
        return Err(GroupConfigError::Session);
    }
    Ok(checked)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::GroupConfig;

    fn overrides(pairs: &[(&str, &str)]) -> Overrides {
        pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect()
    }

    #[test]
    fn a_groups_configs_keep_to_the_nodes_bounds() {
        let node = GroupConfig::default().consumer;
        let check = |pairs: &[(&str, &str)]| check(&overrides(pairs), &node);
        let checked = check(&[(SESSION_TIMEOUT, " 50s ")]);
        assert_eq!(checked, Ok(overrides(&[(SESSION_TIMEOUT, "50000")])));
        let beyond = check(&[(SESSION_TIMEOUT, "60001")]).unwrap_err();
        assert_eq!(
            beyond.to_string(),
            "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive. To change the range, set \
             group.consumer.min.session.timeout.ms or group.consumer.max.session.timeout.ms on every node and restart the nodes."
        );
        let typo = check(&[("consumer.session.timeout", "50000")]).unwrap_err();
        assert!(
            typo.to_string()
                .contains("did you mean consumer.session.timeout.ms?")
        );
        assert!(matches!(
            check(&[("streams.num.standby.replicas", "1")]),
            Err(GroupConfigError::NoSuchGroups { .. })
        ));
    }

    #[test]
    fn a_value_that_was_set_under_wider_bounds_counts_up_to_these() {
        let node = GroupConfig::default().consumer;
        let own = overrides(&[(SESSION_TIMEOUT, "90000"), (ASSIGNMENT_INTERVAL, "1000")]);
        let timing = node.timing(Some(&own));
        assert_eq!(timing.session_timeout, Duration::from_mins(1));
        assert_eq!(timing.assignment_interval, Duration::from_secs(1));
        assert_eq!(timing.heartbeat_interval, node.heartbeat_interval);
    }
}
