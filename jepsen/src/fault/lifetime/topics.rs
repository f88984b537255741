//! The topics of a lifetime. Each has a fixed name and purpose, although it may be deleted and
//! created again.

use super::plan::Feature;

/// The partitions with which each topic is created.
pub(super) const PARTITIONS: [i32; 2] = [0, 1];
/// The partitions that the operator may add.
pub(super) const ADDED_PARTITIONS: [i32; 2] = [2, 3];
pub(super) const PROFILES: &str = "profiles";
/// The topic of the share group.
pub(super) const JOBS: &str = "jobs";
/// The topic with one replica.
pub(super) const SCRATCH: &str = "scratch";
/// The topic of the schema registry. It is not in [`ALL`], because only the registry writes to it.
pub(super) const SCHEMAS: &str = "_schemas";
/// The schedule topic and its target. They are not in [`ALL`], because the ledger judges timers
/// instead of their offsets.
pub(super) const TIMERS: &str = "timers";
pub(super) const ALARMS: &str = "alarms";
pub(super) const OF_TIMERS: [&str; 2] = [TIMERS, ALARMS];

/// The records of some topics are a month old when they are written. The nodes keep records for a
/// year, and the operator may lower that to a day. The ledger therefore needs no clock to know
/// which records may expire.
pub(super) const OLD_AGE_MS: i64 = 30 * 86_400_000;
pub(super) const LONG_RETENTION_MS: &str = "31536000000";
pub(super) const SHORT_RETENTION_MS: &str = "86400000";

pub(super) const TIERED: &str = "remote.storage.enable=true local.retention.ms=4000";

/// Each topic with the feature that needs it and its settings.
pub(super) const ALL: [(&str, Option<Feature>, &str); 7] = [
    ("orders", None, ""),
    ("orders-old", None, ""),
    (
        PROFILES,
        Some(Feature::Compaction),
        "cleanup.policy=compact",
    ),
    ("archive", Some(Feature::Tiering), TIERED),
    (
        "archive-old",
        Some(Feature::Tiering),
        "remote.storage.enable=true local.retention.bytes=1",
    ),
    (JOBS, Some(Feature::Queues), ""),
    (SCRATCH, Some(Feature::Unreplicated), "flush.on.ack=true"),
];

/// The name of one of these topics.
pub(super) type Topic = &'static str;

pub(super) fn names() -> impl Iterator<Item = Topic> {
    ALL.into_iter().map(|(name, ..)| name)
}

pub(super) fn find(name: &str) -> Option<Topic> {
    names().find(|topic| *topic == name)
}

pub(super) fn has_old_records(topic: &str) -> bool {
    topic.ends_with("-old")
}
