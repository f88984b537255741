//! The state that a mirror stores about its source and its earlier syncs (decision 0048).
//!
//! The types are part of format version 16 of the metadata, so their fields keep their order.

use rkyv::{Archive, Deserialize, Serialize};

use crate::acl::Acl;
use crate::quota::{QuotaEntity, QuotaKey};

/// A mirror's record of earlier syncs. A reversal uses it to distinguish items deleted in this cluster from items that were never copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MirrorHistory {
    /// The incarnation of an ottla source, which changes with every recovery and restore.
    pub source_incarnation: Option<String>,
    /// Whether a reversal has created the mirror.
    pub is_reversal: bool,
    /// The mirror's ACLs that an earlier release copied or that a reversal took over, sorted. They are never narrowed.
    pub inherited_acls: Vec<Acl>,
    /// The source's ACLs that were also in effect in this cluster at the last sync, sorted.
    pub shared_acls: Vec<Acl>,
    /// The quotas that both clusters had at the last sync.
    pub shared_quotas: Vec<(QuotaEntity, QuotaKey)>,
    /// The group settings that follow the source, as `((group, key), value)`. The value is the one that both clusters had.
    pub group_settings: Vec<((String, String), String)>,
    /// The topics that the mirror had when it was promoted as a whole.
    pub promoted_topics: Vec<PromotedTopic>,
    /// The offsets that the source deleted before they were copied, with at most one range for each partition.
    pub missed: Vec<MissedRecords>,
}

#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PromotedTopic {
    pub name: String,
    pub id: [u8; 16],
    pub source_id: [u8; 16],
    /// The topic's config overrides that mirrors do not copy.
    pub local_settings: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MissedRecords {
    /// The id of the local topic.
    pub topic: [u8; 16],
    pub partition: i32,
    pub first: i64,
    pub last: i64,
    /// Whether an operator has accepted the loss.
    pub is_accepted: bool,
}
