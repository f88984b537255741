//! The configs of a single group: Kafka 4.4's names, types and ranges, for the new consumer
//! protocol (KIP-848) and share groups.
//!
//! A group that does not set a config uses the broker's value. The node's bounds apply to every
//! value, even to one that was set while the bounds were wider.

use crate::group::{ConsumerGroupConfig, Timing};
use crate::keys::declare::{key, keys};
use crate::keys::key::{ConfigKey, Kind, Update, Valid, ValueError};
use crate::keys::{broker_keys, share_keys};
use crate::{Overrides, suggest};

/// A group's config and the broker config that gives its default.
#[derive(Clone, Copy, Debug)]
pub struct GroupKey {
    pub key: ConfigKey,
    /// The broker key. It is empty if the key has a default of its own.
    pub broker: &'static str,
}

/// A setting of Kafka's that ottla refuses.
const SHARE_ASSIGNMENT_INTERVAL: &str = "share.assignment.interval.ms";

keys! {
    /// Every config of a group, sorted by name.
    pub static GROUP_KEYS: &[GroupKey];

    pub(crate) CONSUMER_ASSIGNMENT_INTERVAL_MS = key("consumer.assignment.interval.ms", Kind::Int).valid(Valid::AtLeast(0))
        .doc("The shortest time between two target assignments of the group.")
        .for_groups(Some(broker_keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS));
    pub(crate) CONSUMER_HEARTBEAT_INTERVAL_MS = key("consumer.heartbeat.interval.ms", Kind::Int).valid(Valid::AtLeast(1))
        .doc("How often a member of a consumer group sends a heartbeat.")
        .for_groups(Some(broker_keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS));
    pub(crate) CONSUMER_SESSION_TIMEOUT_MS = key("consumer.session.timeout.ms", Kind::Int).valid(Valid::AtLeast(1))
        .doc("A member of a consumer group is removed after this time without a heartbeat.")
        .for_groups(Some(broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS));
    pub(crate) ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE = key("errors.deadletterqueue.copy.record.enable", Kind::Boolean)
        .default("false")
        .doc("Whether a dead letter contains the key, the value and the headers of its record.")
        .for_groups(None);
    pub(crate) ERRORS_DEADLETTERQUEUE_TOPIC_NAME = key("errors.deadletterqueue.topic.name", Kind::String).default("")
        .doc("The topic that gets a dead letter for each record that is rejected or reaches the delivery limit.")
        .for_groups(None);
    pub(crate) SHARE_ASSIGNMENT_MODE = key("share.assignment.mode", Kind::String)
        .default("all").valid(Valid::OneOf(&["all", "divided"]))
        .unknown_to_kafka()
        .doc("With `all`, every member of a share group fetches from all partitions. With `divided`, and below feature level 17, \
              the members divide the partitions, so one that hangs holds up its own.")
        .for_groups(None);
    pub(crate) SHARE_AUTO_OFFSET_RESET = key("share.auto.offset.reset", Kind::String).default("latest").valid(Valid::NonEmpty)
        .doc("Where a share group starts in a topic: `latest`, `earliest`, or `by_duration:` followed by an ISO 8601 duration.")
        .for_groups(None);
    pub(crate) SHARE_DELIVERY_COUNT_LIMIT = key("share.delivery.count.limit", Kind::Int).valid(Valid::AtLeast(2))
        .doc("The maximum number of times that a share group delivers a record.")
        .for_groups(Some(share_keys::GROUP_SHARE_DELIVERY_COUNT_LIMIT));
    pub(crate) SHARE_HEARTBEAT_INTERVAL_MS = key("share.heartbeat.interval.ms", Kind::Int).valid(Valid::AtLeast(1))
        .doc("How often a member of a share group sends a heartbeat.")
        .for_groups(Some(share_keys::GROUP_SHARE_HEARTBEAT_INTERVAL_MS));
    pub(crate) SHARE_ISOLATION_LEVEL = key("share.isolation.level", Kind::String)
        .default("read_uncommitted").valid(Valid::OneOf(&["read_committed", "read_uncommitted"]))
        .doc("With `read_committed`, a share group gets no records of open or aborted transactions.")
        .for_groups(None);
    pub(crate) SHARE_PARTITION_MAX_RECORD_LOCKS = key("share.partition.max.record.locks", Kind::Int).valid(Valid::AtLeast(100))
        .doc("A share group delivers no new batch of a partition while this many of its records are unfinished.")
        .for_groups(Some(share_keys::GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS));
    pub(crate) SHARE_RECORD_LOCK_DURATION_MS = key("share.record.lock.duration.ms", Kind::Int).valid(Valid::AtLeast(1000))
        .doc("How long a member of a share group may hold a record before it is delivered again.")
        .for_groups(Some(share_keys::GROUP_SHARE_RECORD_LOCK_DURATION_MS));
    pub(crate) SHARE_RENEW_ACKNOWLEDGE_ENABLE = key("share.renew.acknowledge.enable", Kind::Boolean).default("true")
        .doc("Whether members of a share group may renew their locks.")
        .for_groups(None);
    pub(crate) SHARE_RETRY_DELAY_MAX_MS = key("share.retry.delay.max.ms", Kind::Int).default("3600000").valid(Valid::AtLeast(0))
        .unknown_to_kafka()
        .doc("The longest time that a share group waits before it delivers a failed record again.")
        .for_groups(None);
    pub(crate) SHARE_RETRY_DELAY_MS = key("share.retry.delay.ms", Kind::Int).default("0").valid(Valid::AtLeast(0))
        .unknown_to_kafka()
        .doc("How long a share group waits before it delivers a failed record again. The delay doubles with each further \
              failure. With 0, there is no delay.")
        .for_groups(None);
    pub(crate) SHARE_SESSION_TIMEOUT_MS = key("share.session.timeout.ms", Kind::Int).valid(Valid::AtLeast(1))
        .doc("A member of a share group is removed after this time without a heartbeat.")
        .for_groups(Some(share_keys::GROUP_SHARE_SESSION_TIMEOUT_MS));
}

impl ConfigKey {
    /// Makes this a setting of groups, all of which can change at run time. `broker` gives the
    /// default, unless the key has its own.
    const fn for_groups(mut self, broker: Option<&Self>) -> GroupKey {
        self.update = Update::Dynamic;
        let broker = match broker {
            Some(broker) => broker.name,
            None => "",
        };
        GroupKey { key: self, broker }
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
    /// The key belongs to a kind of group that ottla does not support.
    #[error("{key} would have no effect: ottla has no streams groups.")]
    NoSuchGroups {
        /// The key.
        key: String,
    },
    /// The value is not valid for the key.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// The value is beyond the node's bounds.
    #[error(
        "{key} must be in the range {min} to {max} inclusive. \
         To change the range, set group.{} or group.{} on every node and restart the nodes.",
        key.replacen('.', ".min.", 1),
        key.replacen('.', ".max.", 1)
    )]
    Bounds {
        /// The key.
        key: &'static str,
        /// The node's minimum.
        min: u128,
        /// The node's maximum.
        max: u128,
    },
    /// The session timeout does not exceed the heartbeat interval, so members would time out.
    #[error("{} must be greater than {}", CONSUMER_SESSION_TIMEOUT_MS.key.name, CONSUMER_HEARTBEAT_INTERVAL_MS.key.name)]
    Session,
    /// A setting of share groups breaks another rule.
    #[error("{key} {rule}")]
    Rule {
        /// The key.
        key: &'static str,
        /// The rule, worded to follow the key in the message.
        rule: &'static str,
    },
}

/// Validates a group's configs, individually and together, and returns their canonical form.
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
            CONSUMER_ASSIGNMENT_INTERVAL_MS.key.name,
            given.assignment_interval,
            &node.assignment_interval_bounds,
        ),
        (
            CONSUMER_HEARTBEAT_INTERVAL_MS.key.name,
            given.heartbeat_interval,
            &node.heartbeat_interval_bounds,
        ),
        (
            CONSUMER_SESSION_TIMEOUT_MS.key.name,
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
        let checked = check(&[("consumer.session.timeout.ms", " 50s ")]);
        assert_eq!(
            checked,
            Ok(overrides(&[("consumer.session.timeout.ms", "50000")]))
        );
        let beyond = check(&[("consumer.session.timeout.ms", "60001")]).unwrap_err();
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
        let own = overrides(&[
            ("consumer.session.timeout.ms", "90000"),
            ("consumer.assignment.interval.ms", "1000"),
        ]);
        let timing = node.timing(Some(&own));
        assert_eq!(timing.session_timeout, Duration::from_mins(1));
        assert_eq!(timing.assignment_interval, Duration::from_secs(1));
        assert_eq!(timing.heartbeat_interval, node.heartbeat_interval);
    }
}
