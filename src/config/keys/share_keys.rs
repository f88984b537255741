//! The broker settings of share groups, with Kafka 4.4's names, defaults and ranges.
//!
//! The longest lock and the highest delivery limit are above Kafka's, so that a queue of slow jobs
//! needs no restart of the brokers.

use crate::keys::declare::{key, keys};
use crate::keys::key::{ConfigKey, Kind, Valid};

pub(crate) fn find(name: &str) -> Option<ConfigKey> {
    SHARE_KEYS.iter().find(|key| key.name == name).copied()
}

keys! {
    pub(crate) static SHARE_KEYS: &[ConfigKey];

    pub(crate) ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE = key("errors.deadletterqueue.auto.create.topics.enable", Kind::Boolean)
        .default("false").dynamic()
        .doc("Whether the broker creates a share group's dead-letter topic if it is missing.");
    pub(crate) ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX = key("errors.deadletterqueue.topic.name.prefix", Kind::String)
        .default("dlq.").dynamic()
        .doc("The prefix that the name of a dead-letter topic must have. An empty prefix allows every name.");
    pub(crate) GROUP_SHARE_DELIVERY_COUNT_LIMIT = key("group.share.delivery.count.limit", Kind::Int)
        .default("5").valid(Valid::Between(2, 10))
        .doc("The maximum number of times that a share group delivers a record.");
    pub(crate) GROUP_SHARE_HEARTBEAT_INTERVAL_MS = key("group.share.heartbeat.interval.ms", Kind::Int)
        .default("5000").valid(Valid::AtLeast(1))
        .doc("How often a member of a share group sends a heartbeat.");
    pub(crate) GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT = key("group.share.max.delivery.count.limit", Kind::Int)
        .default("25").valid(Valid::Between(5, 100))
        .doc("The highest `share.delivery.count.limit` that a group may set.");
    pub(crate) GROUP_SHARE_MAX_HEARTBEAT_INTERVAL_MS = key("group.share.max.heartbeat.interval.ms", Kind::Int)
        .default("15000").valid(Valid::AtLeast(1))
        .doc("The highest `share.heartbeat.interval.ms` that a group may set.");
    pub(crate) GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS = key("group.share.max.partition.max.record.locks", Kind::Int)
        .default("4000").valid(Valid::Between(2000, 10000))
        .doc("The highest `share.partition.max.record.locks` that a group may set.");
    pub(crate) GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS = key("group.share.max.record.lock.duration.ms", Kind::Int)
        .default("43200000").valid(Valid::AtLeast(30000))
        .doc("The highest `share.record.lock.duration.ms` that a group may set.");
    pub(crate) GROUP_SHARE_MAX_SESSION_TIMEOUT_MS = key("group.share.max.session.timeout.ms", Kind::Int)
        .default("60000").valid(Valid::AtLeast(1))
        .doc("The highest `share.session.timeout.ms` that a group may set.");
    pub(crate) GROUP_SHARE_MAX_SHARE_SESSIONS = key("group.share.max.share.sessions", Kind::Int)
        .default("2000").valid(Valid::AtLeast(1))
        .doc("The maximum number of share sessions on a broker. A member has one on each broker that it reads from.");
    pub(crate) GROUP_SHARE_MAX_SIZE = key("group.share.max.size", Kind::Int).default("200").valid(Valid::Between(1, 1000))
        .doc("The maximum number of members of a share group.");
    pub(crate) GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT = key("group.share.min.delivery.count.limit", Kind::Int)
        .default("2").valid(Valid::Between(2, 5))
        .doc("The lowest `share.delivery.count.limit` that a group may set.");
    pub(crate) GROUP_SHARE_MIN_HEARTBEAT_INTERVAL_MS = key("group.share.min.heartbeat.interval.ms", Kind::Int)
        .default("5000").valid(Valid::AtLeast(1))
        .doc("The lowest `share.heartbeat.interval.ms` that a group may set.");
    pub(crate) GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS = key("group.share.min.partition.max.record.locks", Kind::Int)
        .default("100").valid(Valid::Between(100, 2000))
        .doc("The lowest `share.partition.max.record.locks` that a group may set.");
    pub(crate) GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS = key("group.share.min.record.lock.duration.ms", Kind::Int)
        .default("15000").valid(Valid::Between(1000, 30000))
        .doc("The lowest `share.record.lock.duration.ms` that a group may set.");
    pub(crate) GROUP_SHARE_MIN_SESSION_TIMEOUT_MS = key("group.share.min.session.timeout.ms", Kind::Int)
        .default("45000").valid(Valid::AtLeast(1))
        .doc("The lowest `share.session.timeout.ms` that a group may set.");
    pub(crate) GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS = key("group.share.partition.max.record.locks", Kind::Int)
        .default("2000").valid(Valid::Between(100, 10000))
        .doc("A share group delivers no new batch of a partition while this many of its records are unfinished.");
    pub(crate) GROUP_SHARE_RECORD_LOCK_DURATION_MS = key("group.share.record.lock.duration.ms", Kind::Int)
        .default("30000").valid(Valid::Between(1000, 3_600_000))
        .doc("How long a member of a share group may hold a record before it is delivered again.");
    pub(crate) GROUP_SHARE_SESSION_TIMEOUT_MS = key("group.share.session.timeout.ms", Kind::Int)
        .default("45000").valid(Valid::AtLeast(1))
        .doc("A member of a share group is removed after this time without a heartbeat.");
}
