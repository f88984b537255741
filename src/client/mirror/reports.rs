//! The details in the reports of a forced promotion, a reversal and a verification.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// A producer whose last transactions may have reached only some partitions of the copy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SplitTransaction {
    pub producer_id: i64,
    /// The partitions in which its marker has not arrived.
    pub open_in: Vec<String>,
    /// The other partitions in which it has recently ended a transaction.
    pub ended_in: Vec<String>,
}

/// A local topic that a reversal deletes and keeps restorable.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeptTopic {
    pub id: String,
    pub reason: String,
}

/// What a cluster has changed among the things that it shared with a mirror's source. A reversal
/// makes the same changes there.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SincePromotion {
    /// The ids that the deleted topics have at the source.
    pub deleted_topics: BTreeSet<String>,
    pub removed_acls: BTreeSet<String>,
    /// Each quota is named by its entity and its key.
    pub removed_quotas: BTreeSet<(String, String)>,
    /// Each setting is named by its group and its key.
    pub removed_group_settings: BTreeSet<(String, String)>,
    /// For each topic, the changed keys among the settings that do not follow a source.
    pub changed_settings: BTreeMap<String, Vec<String>>,
}

/// The result of comparing some records of one partition.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Compared {
    /// The offset at which the comparison continues.
    pub next: i64,
    /// The offset up to which the source has decided records that belong in the copy.
    pub source_end: i64,
    /// Whether one of the logs has no further decided records.
    pub is_at_end: bool,
    pub equal: u64,
    pub different: u64,
    pub first_difference: Option<i64>,
    /// The records of a compacted topic. One that only one side has is a difference unless a later
    /// one replaces it.
    pub keyed: Vec<KeyedRecord>,
}

/// A record's offset, the hash of its key, who has it, and whether it is a tombstone.
pub type KeyedRecord = (i64, u64, Holder, bool);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Holder {
    Both,
    Source,
    Copy,
}
