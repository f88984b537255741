//! What a mirror remembers about its source cluster and about earlier syncs (decision 0048). A
//! *sync* is the mirror's periodic comparison of this cluster with the source.
//!
//! Do not reorder the fields of these types, because they are part of format version 16 of the
//! metadata.

use rkyv::{Archive, Deserialize, Serialize};

use crate::acl::Acl;
use crate::quota::{QuotaEntity, QuotaKey};

/// What a mirror remembers from its earlier comparisons (syncs) with the source cluster. When the
/// mirroring direction is reversed, the history shows whether a missing topic, ACL or quota was
/// deleted in this cluster or was never copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MirrorHistory {
    /// If the source is an ottla cluster: its incarnation id, which changes with every quorum
    /// recovery and every restore from a backup.
    pub source_incarnation: Option<String>,
    /// Whether this mirror was created by reversing the direction of an earlier mirror.
    pub is_reversal: bool,
    /// The ACLs that the mirror does not narrow, sorted. Normally, the mirror narrows a prefix or
    /// wildcard ACL to the mirrored resources. These ACLs are exempt, because an earlier release
    /// copied them, or because the mirror took them over when the direction of mirroring was
    /// reversed.
    pub inherited_acls: Vec<Acl>,
    /// The ACLs that both the source cluster and this cluster had when the mirror last synchronized
    /// them. The list is sorted.
    pub shared_acls: Vec<Acl>,
    /// The quotas that existed in both the source cluster and this cluster when the mirror last
    /// synchronized them.
    pub shared_quotas: Vec<(QuotaEntity, QuotaKey)>,
    /// The group settings that the mirror keeps equal to the source's, as `((group, key), value)`.
    /// `value` is the last value that both clusters had.
    pub group_settings: Vec<((String, String), String)>,
    /// The mirror's topics at the time when the whole mirror was promoted (made writable).
    pub promoted_topics: Vec<PromotedTopic>,
    /// The offsets that the source deleted before they were copied, with at most one range for each
    /// partition.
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
