//! The orders and the status of mirrors, which `ManageMirror` and `DescribeMirrors` carry as JSON.

mod inventory;
pub mod login;
mod reports;

use std::time::Duration;

use ottla_metadata::mirror::{MirrorOptions, MirrorState, Promotion, SourceSecret};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_mirrors::DescribeMirrorsRequest;
use ottla_wire::messages::manage_mirror::ManageMirrorRequest;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Client, ClientError, told};

pub use inventory::Inventory;
pub use reports::{Compared, Holder, KeptTopic, KeyedRecord, SincePromotion, SplitTransaction};

/// How long a broker may work on an order. It asks the source several times, and a promotion copies
/// the offsets of all groups.
const ORDER_WITHIN: Duration = Duration::from_mins(5);

/// What an operator asks of one mirror.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    Create {
        options: MirrorOptions,
        secret: SourceSecret,
        paused: bool,
        /// Takes over the local topics that the source has mirrored and promoted.
        reverse: bool,
        dry_run: bool,
        /// Lets the dry run of a reversal assume that the source has been promoted, and answer with
        /// [`Receipt::waiting_for`].
        #[serde(default)]
        before_promotion: bool,
    },
    /// Replaces the options. Other addresses need the secret again, so that a stored password
    /// cannot be sent elsewhere.
    Alter {
        options: MirrorOptions,
        secret: Option<SourceSecret>,
    },
    Pause,
    /// Ends a pause, undoes an interrupted promotion, and tries the stopped partitions again.
    Resume,
    /// Makes one attempt, which takes a few seconds. Without names, it is about the whole mirror.
    Promote {
        topics: Vec<String>,
        force: bool,
        dry_run: bool,
    },
    /// Is refused while the mirror has a topic that is neither promoted nor deleted.
    Delete,
    /// Mirrors topics again that were promoted and then deleted in this cluster.
    CopyAgain {
        topics: Vec<String>,
    },
    /// Follows a source that was recovered or restored.
    AcceptSource {
        dry_run: bool,
    },
    /// Runs a sync now, and reports what the copy will go on lacking.
    Sync,
    /// Compares some records of a partition with the source's.
    Verify {
        topic: String,
        partition: i32,
        from: i64,
    },
    /// Like [`Self::Create`], for a standby. It is an order of its own, so that an earlier release
    /// refuses it.
    CreateStandby {
        options: MirrorOptions,
        secret: SourceSecret,
        paused: bool,
        reverse: bool,
        dry_run: bool,
        before_promotion: bool,
    },
    /// Turns a mirror of a whole cluster into a standby.
    MakeStandby {
        dry_run: bool,
    },
    /// Makes the cluster read-only, or ends that, and returns once all live brokers know. It is
    /// about no mirror.
    SetReadOnly {
        is_on: bool,
    },
    /// Names the principal that may read the users' credentials. It is about no mirror.
    ExportUsers {
        principal: Option<String>,
    },
}

impl Order {
    /// What the audit log says about the order.
    pub const fn action(&self) -> &'static str {
        match self {
            Self::Create { dry_run: true, .. }
            | Self::Promote { dry_run: true, .. }
            | Self::CreateStandby { dry_run: true, .. }
            | Self::MakeStandby { dry_run: true }
            | Self::AcceptSource { dry_run: true } => "validate only",
            Self::Create { reverse: true, .. } => "create reversed",
            Self::Create { .. } => "create",
            Self::Alter { .. } => "alter",
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Promote { force: true, .. } => "promote by force",
            Self::Promote { .. } => "promote",
            Self::Delete => "delete",
            Self::CopyAgain { .. } => "copy again",
            Self::AcceptSource { .. } => "accept a new source",
            Self::Sync => "sync",
            Self::Verify { .. } => "verify",
            Self::CreateStandby { reverse: true, .. } => "create reversed standby",
            Self::CreateStandby { .. } => "create standby",
            Self::MakeStandby { .. } => "make standby",
            Self::SetReadOnly { is_on: true } => "make the cluster read-only",
            Self::SetReadOnly { .. } => "make the cluster writable",
            Self::ExportUsers { principal: Some(_) } => "allow the export of users",
            Self::ExportUsers { .. } => "deny the export of users",
        }
    }
}

/// What became of an order that was not refused.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Receipt {
    /// Why a promotion cannot happen yet. Nothing was changed, and the order can be repeated.
    pub waiting_for: Option<String>,
    /// The topics that were created, taken over or promoted, or would be.
    pub topics: Vec<TopicReceipt>,
    /// The numbers of groups, ACLs and quotas that the mirror copies.
    pub groups: usize,
    pub acls: usize,
    pub quotas: usize,
    /// What the operator should know, such as a setting that is not copied.
    pub notes: Vec<String>,
    /// Everything that the copy is known to lack.
    pub missing: Vec<String>,
    /// What a reversal or a new source changes in this cluster's topics, ACLs and quotas.
    pub changes: Vec<String>,
    pub split_transactions: Vec<SplitTransaction>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compared: Option<Compared>,
    /// The same as [`SyncStatus::differences`].
    pub differences: Vec<String>,
    /// What the creation of a standby, or a conversion to one, removes from this cluster or
    /// overwrites.
    pub removals: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicReceipt {
    pub name: String,
    pub partitions: usize,
    pub promotion: Option<Promotion>,
    /// The offsets that a reversal sets aside.
    pub set_aside: Vec<OffsetRange>,
    /// These offsets contain transactions that the forced promotion has aborted, and that this
    /// cluster may have committed.
    pub aborted: Vec<OffsetRange>,
    /// The offsets that the source has deleted since the promotion.
    pub trimmed: Vec<OffsetRange>,
    pub kept: Option<KeptTopic>,
}

/// Offsets of one partition, from `start` up to but not including `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetRange {
    pub partition: i32,
    pub start: i64,
    pub end: i64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub name: String,
    pub state: MirrorState,
    pub source_cluster_id: String,
    pub options: MirrorOptions,
    #[serde(flatten)]
    pub sync: SyncStatus,
    /// The topics, by name.
    pub topics: Vec<TopicStatus>,
    /// Whether the copy has everything that the source had when it last answered.
    #[serde(default)]
    pub complete: bool,
    /// Why it is not complete.
    #[serde(default)]
    pub missing: Vec<String>,
    #[serde(default)]
    pub since_promotion: SincePromotion,
    /// Whether the mirror is a standby, or was one until its promotion.
    #[serde(default)]
    pub standby: bool,
}

/// The result of the last comparison of topics, settings, offsets, ACLs and quotas with the source.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SyncStatus {
    /// When the last comparison without a problem began, in milliseconds since 1970.
    pub synced_at_ms: Option<i64>,
    pub groups: usize,
    pub acls: usize,
    pub quotas: usize,
    /// What the mirror cannot do, each with the reason and the way out. Stopped partitions are
    /// listed with their topics.
    pub problems: Vec<String>,
    /// What the mirror leaves out on purpose.
    pub notes: Vec<String>,
    /// The offsets that the source deleted before they were copied, until an operator accepts that.
    pub missed: Vec<String>,
    /// The partitions that start later than the source's, but lack only records that its retention
    /// is about to delete.
    pub expired_starts: Vec<(String, i32)>,
    /// The partitions that had a hole or a missing start.
    pub lacking: Vec<String>,
    /// What differs between the clusters, and the mirror does not copy. A promotion names these and
    /// goes ahead.
    pub differences: Vec<String>,
    /// Whether the copy is known to have all records that the source had when the stored offsets of
    /// groups were read.
    pub offsets_confirmed: bool,
    /// The number of users, if the mirror copies them.
    pub users: Option<usize>,
    /// How many topics the source hides from a mirror of all topics.
    pub hidden_topics: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TopicStatus {
    pub name: String,
    /// The ids of the topic in this cluster and at the source.
    pub id: String,
    pub source_id: String,
    pub promotion: Option<Promotion>,
    /// The offsets that were written at the source after the promotion, or were never mirrored.
    pub late_writes: Vec<OffsetRange>,
    /// The offsets that a reversal sets aside.
    pub set_aside: Vec<OffsetRange>,
    pub partitions: Vec<PartitionStatus>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PartitionStatus {
    pub partition: i32,
    pub state: PartitionState,
    /// Why the partition waits or has stopped.
    pub reason: Option<String>,
    /// Whether it has waited for longer than a failover takes, so that it probably needs an
    /// operator.
    #[serde(default)]
    pub stalled: bool,
    /// The local log start.
    pub start_offset: Option<i64>,
    /// The local high watermark, or the end of the mirrored records if the topic is promoted.
    pub end_offset: Option<i64>,
    /// The source's high watermark, as it was last seen.
    pub source_end_offset: Option<i64>,
    /// The difference between the two ends.
    pub lag: Option<u64>,
    /// How long ago the source had nothing that is missing here. It is 0 while the partition keeps
    /// up.
    pub lag_ms: Option<u64>,
    /// The source's log start, as it was last seen.
    pub source_start_offset: Option<i64>,
    /// The offsets below the local end that the source has and this copy lacks: holes, and a
    /// missing start.
    #[serde(default)]
    pub missing: Vec<OffsetRange>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PartitionState {
    Mirroring,
    /// Copying goes on by itself once the reason has passed.
    #[default]
    Waiting,
    Paused,
    /// Copying would make the data differ from the source's, so an operator has to act.
    Stopped,
    Promoting,
    Promoted,
}

impl PartitionState {
    /// The state's name in tables and metrics, which is the same as in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "mirroring",
            Self::Waiting => "waiting",
            Self::Paused => "paused",
            Self::Stopped => "stopped",
            Self::Promoting => "promoting",
            Self::Promoted => "promoted",
        }
    }
}

impl Client {
    /// Has a broker carry out an order.
    pub async fn manage_mirror(
        &mut self,
        name: &str,
        order: &Order,
    ) -> Result<Receipt, ClientError> {
        let request = ManageMirrorRequest {
            name: name.into(),
            action: order.action().into(),
            order: serde_json::to_vec(order).unwrap_or_default().into(),
        };
        let answer = self.call_any_waiting(&request, ORDER_WITHIN).await?;
        let response = answer.decode()?;
        told(response.error_code, response.error_message.as_deref())?;
        from_json(&response.receipt)
    }

    /// The status of one mirror, or of all.
    pub async fn mirrors(&mut self, name: Option<&str>) -> Result<Vec<MirrorStatus>, ClientError> {
        let request = DescribeMirrorsRequest {
            name: name.map(Into::into),
            ..DescribeMirrorsRequest::default()
        };
        let answer = self.call_any(&request).await?;
        let response = answer.decode()?;
        told(response.error_code, response.error_message.as_deref())?;
        from_json(&response.mirrors)
    }
}

/// Reads the JSON in a response.
pub fn from_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ClientError> {
    serde_json::from_slice(bytes).map_err(|error| ClientError::Told {
        code: ErrorCode::CorruptMessage,
        message: format!("the broker's answer about mirrors cannot be read: {error}"),
    })
}
