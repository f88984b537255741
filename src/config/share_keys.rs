//! The broker settings of share groups, with Kafka 4.4's names, defaults and ranges.

use crate::key::{ConfigKey, Kind, Update, Valid, dynamic};

pub(super) fn find(name: &str) -> Option<ConfigKey> {
    SHARE_KEYS.iter().find(|key| key.name == name).copied()
}

const fn number(
    name: &'static str,
    default: &'static str,
    valid: Valid,
    doc: &'static str,
) -> ConfigKey {
    ConfigKey {
        valid,
        update: Update::ReadOnly,
        ..dynamic(name, Kind::Int, default, doc)
    }
}

pub(super) static SHARE_KEYS: &[ConfigKey] = &[
    dynamic(
        "errors.deadletterqueue.auto.create.topics.enable",
        Kind::Boolean,
        "false",
        "Whether the broker creates a share group's dead-letter topic if it is missing.",
    ),
    dynamic(
        "errors.deadletterqueue.topic.name.prefix",
        Kind::String,
        "dlq.",
        "The prefix that the name of a dead-letter topic must have. An empty prefix allows every name.",
    ),
    number(
        "group.share.delivery.count.limit",
        "5",
        Valid::Between(2, 10),
        "The maximum number of times that a share group delivers a record.",
    ),
    number(
        "group.share.heartbeat.interval.ms",
        "5000",
        Valid::AtLeast(1),
        "How often a member of a share group sends a heartbeat.",
    ),
    number(
        "group.share.max.delivery.count.limit",
        "10",
        Valid::Between(5, 25),
        "The highest `share.delivery.count.limit` that a group may set.",
    ),
    number(
        "group.share.max.heartbeat.interval.ms",
        "15000",
        Valid::AtLeast(1),
        "The highest `share.heartbeat.interval.ms` that a group may set.",
    ),
    number(
        "group.share.max.partition.max.record.locks",
        "4000",
        Valid::Between(2000, 10000),
        "The highest `share.partition.max.record.locks` that a group may set.",
    ),
    number(
        "group.share.max.record.lock.duration.ms",
        "60000",
        Valid::Between(30000, 3_600_000),
        "The highest `share.record.lock.duration.ms` that a group may set.",
    ),
    number(
        "group.share.max.session.timeout.ms",
        "60000",
        Valid::AtLeast(1),
        "The highest `share.session.timeout.ms` that a group may set.",
    ),
    number(
        "group.share.max.share.sessions",
        "2000",
        Valid::AtLeast(1),
        "The maximum number of share sessions on a broker. A member has one on each broker that it reads from.",
    ),
    number(
        "group.share.max.size",
        "200",
        Valid::Between(1, 1000),
        "The maximum number of members of a share group.",
    ),
    number(
        "group.share.min.delivery.count.limit",
        "2",
        Valid::Between(2, 5),
        "The lowest `share.delivery.count.limit` that a group may set.",
    ),
    number(
        "group.share.min.heartbeat.interval.ms",
        "5000",
        Valid::AtLeast(1),
        "The lowest `share.heartbeat.interval.ms` that a group may set.",
    ),
    number(
        "group.share.min.partition.max.record.locks",
        "100",
        Valid::Between(100, 2000),
        "The lowest `share.partition.max.record.locks` that a group may set.",
    ),
    number(
        "group.share.min.record.lock.duration.ms",
        "15000",
        Valid::Between(1000, 30000),
        "The lowest `share.record.lock.duration.ms` that a group may set.",
    ),
    number(
        "group.share.min.session.timeout.ms",
        "45000",
        Valid::AtLeast(1),
        "The lowest `share.session.timeout.ms` that a group may set.",
    ),
    number(
        "group.share.partition.max.record.locks",
        "2000",
        Valid::Between(100, 10000),
        "A share group delivers no new batch of a partition while this many of its records are unfinished.",
    ),
    number(
        "group.share.record.lock.duration.ms",
        "30000",
        Valid::Between(1000, 3_600_000),
        "How long a member of a share group may hold a record before it is delivered again.",
    ),
    number(
        "group.share.session.timeout.ms",
        "45000",
        Valid::AtLeast(1),
        "A member of a share group is removed after this time without a heartbeat.",
    ),
];
