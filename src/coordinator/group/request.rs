//! The requests and responses of the group coordinator.
//!
//! These types are independent of the protocol's versions. The broker's handlers fill in the fields
//! that an old version lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_storage::producer_state::{MarkerAppend, TxnContext};
use ottla_storage::{ProducerEpoch, ProducerId};

use super::census::{Census, SurveyGroups, TakeCensus};
use super::error::GroupError;
use super::names::{GroupId, InstanceId, MemberId};
use super::readers::RestorePositions;
use super::share::{
    AlterShareOffsets, DeleteShareOffsets, DescribeShare, FetchShareOffsets, ShareDescribed,
    ShareHeartbeat, ShareOffsets, StoreShare,
};
pub use crate::core::{AskId, TopicPartition};
use crate::share::Stored;
use ottla_metadata::{PartitionIndex, TopicId};

/// The estimated fixed overhead of a log record, in bytes. Size estimates add the lengths of the
/// record's strings to it.
pub(super) const RECORD_OVERHEAD_BYTES: usize = 96;
/// The estimated fixed overhead of one list entry in a record, such as a member or a topic. Strings
/// are counted separately.
pub(super) const ENTRY_OVERHEAD_BYTES: usize = 32;

/// Partitions by topic.
pub type Partitions = BTreeMap<TopicId, BTreeSet<PartitionIndex>>;

/// A request to the group coordinator.
#[derive(Clone, Debug)]
pub enum Request {
    /// `JoinGroup` of the classic protocol.
    Join(Join),
    /// `SyncGroup` of the classic protocol.
    Sync(Sync),
    /// `Heartbeat` of the classic protocol.
    Heartbeat(Heartbeat),
    /// `LeaveGroup` of the classic protocol.
    Leave(Leave),
    /// A member of a consumer group joins, stays or leaves (KIP-848).
    ConsumerHeartbeat(ConsumerHeartbeat),
    /// Commits offsets.
    CommitOffsets(CommitOffsets),
    /// Fetches committed offsets.
    FetchOffsets(FetchOffsets),
    /// Deletes committed offsets.
    DeleteOffsets(DeleteOffsets),
    /// Deletes a group and its offsets.
    DeleteGroup(GroupId),
    /// Describes a classic group.
    Describe(GroupId),
    /// Describes a consumer group (KIP-848).
    DescribeConsumer(GroupId),
    /// Lists the groups that pass the filter.
    List(ListFilter),
    /// Returns all groups with their committed offsets in one response. The metrics use
    /// [`Request::SurveyGroups`] instead.
    Survey(Survey),
    /// Writes the commit or abort marker of a transaction that may have offsets in this partition
    /// of `__consumer_offsets`.
    EndTransaction(MarkerAppend),
    /// A member of a share group joins, stays or leaves.
    ShareHeartbeat(ShareHeartbeat),
    /// Describes a share group.
    DescribeShare(DescribeShare),
    /// Reads a share group's progress.
    FetchShareOffsets(FetchShareOffsets),
    /// Resets a share group's progress.
    AlterShareOffsets(AlterShareOffsets),
    /// Deletes a share group's progress.
    DeleteShareOffsets(DeleteShareOffsets),
    /// A partition's leader loads or saves a share group's progress in that partition.
    StoreShare(StoreShare),
    /// Stores a group's committed offsets or share progress for a topic that is being restored from
    /// a backup.
    RestorePositions(RestorePositions),
    /// Counts the groups, and selects the groups for which lag metrics are reported.
    TakeCensus(TakeCensus),
    /// Returns the given groups with their committed offsets, for the metrics.
    SurveyGroups(SurveyGroups),
}

/// A response of the group coordinator. Each variant answers the `Request` variant with the same
/// name.
#[derive(Clone, Debug)]
pub enum Response {
    /// The response to [`Request::Join`].
    Join(Result<Joined, GroupError>),
    /// The response to [`Request::Sync`].
    Sync(Result<Synced, GroupError>),
    /// The response to [`Request::Heartbeat`].
    Heartbeat(Result<(), GroupError>),
    /// The response to [`Request::Leave`], with a result for each member that was named.
    Leave(Result<Vec<Result<(), GroupError>>, GroupError>),
    /// The response to [`Request::ConsumerHeartbeat`].
    ConsumerHeartbeat(Result<ConsumerHeard, GroupError>),
    /// The response to [`Request::CommitOffsets`], with a result for each partition, in the order
    /// of the request.
    CommitOffsets(Result<Vec<Result<(), GroupError>>, GroupError>),
    /// The response to [`Request::FetchOffsets`].
    FetchOffsets(Result<FetchedOffsets, GroupError>),
    /// The response to [`Request::DeleteOffsets`], with a result for each partition, in the order
    /// of the request.
    DeleteOffsets(Result<Vec<Result<(), GroupError>>, GroupError>),
    /// The response to [`Request::DeleteGroup`].
    DeleteGroup(Result<(), GroupError>),
    /// The response to [`Request::Describe`].
    Describe(Result<Described, GroupError>),
    /// The response to [`Request::DescribeConsumer`].
    DescribeConsumer(Result<ConsumerDescribed, GroupError>),
    /// The response to [`Request::List`].
    List(Result<Vec<Listed>, GroupError>),
    /// The response to [`Request::Survey`].
    Survey(Result<Vec<Surveyed>, GroupError>),
    /// The response to [`Request::EndTransaction`].
    EndTransaction(Result<(), GroupError>),
    /// The response to [`Request::ShareHeartbeat`].
    ShareHeartbeat(Result<ConsumerHeard, GroupError>),
    /// The response to [`Request::DescribeShare`].
    DescribeShare(Result<ShareDescribed, GroupError>),
    /// The response to [`Request::FetchShareOffsets`].
    FetchShareOffsets(Result<ShareOffsets, GroupError>),
    /// The response to [`Request::AlterShareOffsets`].
    AlterShareOffsets(Result<(), GroupError>),
    /// The response to [`Request::DeleteShareOffsets`].
    DeleteShareOffsets(Result<BTreeSet<TopicId>, GroupError>),
    /// The response to [`Request::StoreShare`].
    StoreShare(Result<Stored, GroupError>),
    /// The response to [`Request::RestorePositions`].
    RestorePositions(Result<Vec<PartitionIndex>, GroupError>),
    /// The response to [`Request::TakeCensus`].
    TakeCensus(Result<Census, GroupError>),
    /// The response to [`Request::SurveyGroups`].
    SurveyGroups(Result<Vec<Surveyed>, GroupError>),
}

macro_rules! impl_refused {
    ($($kind:ident),*) => {
        impl Request {
            /// Builds the response that refuses this request with `error`.
            #[must_use]
            pub fn refused(&self, error: GroupError) -> Response {
                match self {
                    $(Self::$kind(_) => Response::$kind(Err(error)),)*
                }
            }

            pub(crate) const fn kind(&self) -> &'static str {
                match self {
                    $(Self::$kind(_) => stringify!($kind),)*
                }
            }
        }

        impl Response {
            /// Builds a response of the same kind that contains `error`.
            #[must_use]
            pub fn refused(&self, error: GroupError) -> Self {
                match self {
                    $(Self::$kind(_) => Self::$kind(Err(error)),)*
                }
            }
        }
    };
}

impl_refused!(
    Join,
    Sync,
    Heartbeat,
    Leave,
    ConsumerHeartbeat,
    CommitOffsets,
    FetchOffsets,
    DeleteOffsets,
    DeleteGroup,
    Describe,
    DescribeConsumer,
    List,
    Survey,
    EndTransaction,
    ShareHeartbeat,
    DescribeShare,
    FetchShareOffsets,
    AlterShareOffsets,
    DeleteShareOffsets,
    StoreShare,
    RestorePositions,
    TakeCensus,
    SurveyGroups
);

/// A protocol that a classic member supports, with the member's metadata for it. For consumers, a
/// protocol is an assignor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// The protocol's name, such as `range`.
    pub name: Arc<str>,
    /// The member's metadata. For a consumer, this is its encoded subscription.
    pub metadata: Bytes,
}

/// A client's id and address, as shown in descriptions of its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// `client.id`.
    pub id: Arc<str>,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub host: Arc<str>,
}

/// A `JoinGroup` request.
#[derive(Clone, Debug)]
pub struct Join {
    /// The group's id.
    pub group: GroupId,
    /// The member id. Empty if the client has none yet.
    pub member: MemberId,
    /// The member id to assign if `member` is empty. It is the instance id (or else the client id)
    /// followed by a UUID.
    pub new_member: MemberId,
    /// Whether a new dynamic member is first only told its member id, and must then join again with
    /// that id (KIP-394).
    pub must_know_id: bool,
    /// Whether the client understands `skip_assignment` in the response (from version 9).
    pub knows_skipped_assignment: bool,
    /// `group.instance.id`, if the member is static.
    pub instance: Option<InstanceId>,
    /// The member's client id and host, as shown when the group is described.
    pub client: Client,
    /// `session.timeout.ms`. The member is removed if it sends no heartbeat for this long.
    pub session_timeout: Duration,
    /// How long a rebalance waits for the member to rejoin. In version 0, this is the session
    /// timeout.
    pub rebalance_timeout: Duration,
    /// The protocol type, such as `consumer` or `connect`.
    pub protocol_type: Arc<str>,
    /// The protocols that the member supports, in order of preference.
    pub protocols: Vec<Protocol>,
    /// The client's reason for joining, which is only logged.
    pub reason: Option<String>,
}

/// A successful `JoinGroup` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The generation id, which the member sends in its later requests.
    pub generation: i32,
    /// The protocol type of the group.
    pub protocol_type: Arc<str>,
    /// The protocol that was chosen.
    pub protocol: Arc<str>,
    /// The member that computes the group's assignment. Empty in a consumer group, where the
    /// coordinator computes it.
    pub leader: MemberId,
    /// Whether the leader should skip computing an assignment (KIP-814).
    pub skip_assignment: bool,
    /// The id of the member that receives this response.
    pub member: MemberId,
    /// All members with their metadata. Empty unless the response goes to the leader.
    pub members: Vec<JoinedMember>,
}

/// An entry in the member list that the group's leader receives in its `JoinGroup` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id`, if the member is static.
    pub instance: Option<InstanceId>,
    /// The member's metadata for the chosen protocol.
    pub metadata: Bytes,
}

/// The fields with which a member identifies itself in a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id`, if the member is static.
    pub instance: Option<InstanceId>,
    /// The generation or the member epoch, or -1 if the client has none.
    pub generation: i32,
}

impl Identity {
    /// Whether the request has no member id, no instance id and no generation.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.member.is_empty() && self.instance.is_none() && self.generation < 0
    }
}

/// A `SyncGroup` request.
#[derive(Clone, Debug)]
pub struct Sync {
    /// The group's id.
    pub group: GroupId,
    /// The member that sent the request.
    pub by: Identity,
    /// The protocol type that the member expects. `None` before version 5.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol that the member expects. `None` before version 5.
    pub protocol: Option<Arc<str>>,
    /// The assignment of each member. Only the leader sends this.
    pub assignments: Vec<(MemberId, Bytes)>,
}

/// A successful `SyncGroup` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    /// The group's protocol type.
    pub protocol_type: Arc<str>,
    /// The protocol that was chosen.
    pub protocol: Arc<str>,
    /// The member's encoded assignment. Empty if the leader sent none for this member.
    pub assignment: Bytes,
}

/// A `Heartbeat` request of the classic protocol.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    /// The group's id.
    pub group: GroupId,
    /// The member that sent the request.
    pub by: Identity,
}

/// A `LeaveGroup` request.
#[derive(Clone, Debug)]
pub struct Leave {
    /// The group's id.
    pub group: GroupId,
    /// The members to remove. A static member may be named by its instance id alone.
    pub members: Vec<Leaving>,
}

/// A member that a `LeaveGroup` request asks to remove.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaving {
    /// The member id. It may be empty if `instance` is set.
    pub member: MemberId,
    /// `group.instance.id`, if the member is static.
    pub instance: Option<InstanceId>,
    /// The client's reason for leaving, which is only logged.
    pub reason: Option<String>,
}

/// A `ConsumerGroupHeartbeat` request. A client may omit a field that has not changed since its
/// last heartbeat. The field is then `None`.
#[derive(Clone, Debug)]
pub struct ConsumerHeartbeat {
    /// The group's id.
    pub group: GroupId,
    /// The member id. If a client joins with request version 0 and sends no id, the broker's
    /// request handler generates the id.
    pub member: MemberId,
    /// The member's epoch, or 0 to join, -1 to leave, and -2 for a static member to leave
    /// temporarily.
    pub epoch: i32,
    /// `group.instance.id`, if the member is static.
    pub instance: Option<InstanceId>,
    /// `client.rack`.
    pub rack: Option<Arc<str>>,
    /// How long the member may take to revoke partitions before it is fenced.
    pub rebalance_timeout: Option<Duration>,
    /// The topics that the member subscribes to by name.
    pub topics: Option<BTreeSet<Arc<str>>>,
    /// The regular expression (RE2) that the member subscribes to. An empty string removes the
    /// pattern.
    pub topics_regex: Option<Arc<str>>,
    /// The server-side assignor that the member asks for.
    pub assignor: Option<Arc<str>>,
    /// The partitions that the member currently owns.
    pub owned: Option<Partitions>,
    /// The member's client id and host, as shown when the group is described.
    pub client: Client,
    /// The topics that the client is authorized to see. `None` means all topics.
    pub sight: Option<Sight>,
}

/// A predicate that tells whether a client is authorized to see the topic with a given name.
#[derive(Clone)]
pub struct Sight(Arc<dyn Fn(&str) -> bool + Send + core::marker::Sync>);

impl Sight {
    pub fn new(sees: impl Fn(&str) -> bool + Send + core::marker::Sync + 'static) -> Self {
        Self(Arc::new(sees))
    }

    pub(crate) fn sees(&self, topic: &str) -> bool {
        (self.0)(topic)
    }
}

impl core::fmt::Debug for Sight {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Sight")
    }
}

/// A successful response to a heartbeat in a consumer group or a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeard {
    /// The member id.
    pub member: MemberId,
    /// The member epoch.
    pub epoch: i32,
    /// How long to wait before the next heartbeat.
    pub heartbeat_interval: Duration,
    /// The member's assignment. `None` if the member already knows it, or is leaving.
    pub assignment: Option<Partitions>,
}

/// An offset that a client commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewOffset {
    /// The partition that the offset belongs to.
    pub of: TopicPartition,
    /// The offset of the next record to consume.
    pub offset: i64,
    /// The leader epoch of the last record that was read; -1 if not known.
    pub leader_epoch: i32,
    /// An opaque string that the client stores with the offset.
    pub metadata: Arc<str>,
}

/// An `OffsetCommit` or `TxnOffsetCommit` request, from a member or from a client outside the
/// group.
#[derive(Clone, Debug)]
pub struct CommitOffsets {
    /// The group's id.
    pub group: GroupId,
    /// The sender. An admin tool, or a consumer with a manual assignment, sends an empty member id
    /// and the generation -1.
    pub by: Identity,
    /// Whether the request's version supports the error `GROUP_ID_NOT_FOUND`, as `OffsetCommit`
    /// does from version 9. Such a version also supports member epochs.
    pub knows_unknown_group: bool,
    /// How long to keep the offsets, if the client specifies that (versions 2 to 4).
    pub retention: Option<Duration>,
    /// The offsets, one for each partition.
    pub offsets: Vec<NewOffset>,
    /// The transaction that the offsets belong to, if any. The offsets take effect only if the
    /// transaction commits.
    pub transaction: Option<InTransaction>,
}

/// A transaction that offsets are committed in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InTransaction {
    /// The transaction's producer id.
    pub producer: ProducerId,
    /// The producer epoch from the request. It is validated when the offsets are appended to the
    /// log.
    pub epoch: ProducerEpoch,
    /// Says whether the transaction coordinator has confirmed that this partition of
    /// `__consumer_offsets` is part of the transaction.
    pub context: TxnContext,
}

/// An `OffsetFetch` request for one group.
#[derive(Clone, Debug)]
pub struct FetchOffsets {
    /// The group's id.
    pub group: GroupId,
    /// The member id and epoch of the sender, if the request has them (from version 9).
    pub by: Option<Identity>,
    /// The partitions to fetch. `None` means all partitions.
    pub of: Option<Vec<TopicPartition>>,
    /// The request's `RequireStable` flag (KIP-447). If set, the fetch waits for offset commits
    /// that are still being written, and reports a partition as unstable if an open transaction has
    /// an offset for it.
    pub require_stable: bool,
}

/// A successful `OffsetFetch` response for one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchedOffsets {
    /// The offsets in the order of the request. If the request is for all offsets, they are sorted
    /// by topic and partition.
    pub offsets: Vec<FetchedOffset>,
}

/// The result of an offset fetch for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedOffset {
    /// The partition that the offset belongs to.
    pub of: TopicPartition,
    /// The committed offset, or `None` if there is none.
    pub committed: Option<CommittedOffset>,
    /// Whether the client must retry, because an open transaction has an offset for the partition
    /// or the topic is being restored from a backup. Always false unless the request set
    /// `require_stable`.
    pub is_unstable: bool,
}

/// A committed offset as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset of the next record to consume.
    pub offset: i64,
    /// The leader epoch of the last record that was read; -1 if not known.
    pub leader_epoch: i32,
    /// The opaque string that the client stored with the offset.
    pub metadata: Arc<str>,
}

/// An `OffsetDelete` request.
#[derive(Clone, Debug)]
pub struct DeleteOffsets {
    /// The group's id.
    pub group: GroupId,
    /// The partitions whose offsets are deleted.
    pub of: Vec<TopicPartition>,
}

/// The description of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    /// Kafka's name for the state, such as `Stable`, `PreparingRebalance`, `CompletingRebalance` or
    /// `Empty`.
    pub state: &'static str,
    /// The protocol type, such as `consumer`. Empty for a group that only stores offsets.
    pub protocol_type: Arc<str>,
    /// The chosen protocol; empty unless the group is stable.
    pub protocol: Arc<str>,
    /// The group's members.
    pub members: Vec<DescribedMember>,
}

/// The description of a classic group's member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id`, if the member is static.
    pub instance: Option<InstanceId>,
    /// The member's client id and host.
    pub client: Client,
    /// The member's metadata for the chosen protocol. Empty unless the group is stable.
    pub metadata: Bytes,
    /// The member's most recent assignment.
    pub assignment: Bytes,
}

/// The description of a consumer group (KIP-848).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerDescribed {
    /// Kafka's name for the group's state: `Empty`, `Assigning`, `Reconciling` or `Stable`.
    pub state: &'static str,
    /// The group's epoch.
    pub epoch: i32,
    /// The epoch of the target assignment.
    pub assignment_epoch: i32,
    /// The assignor's name.
    pub assignor: Arc<str>,
    /// The group's members.
    pub members: Vec<ConsumerDescribedMember>,
}

/// The description of a consumer group's member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerDescribedMember {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id`, if the member is static.
    pub instance: Option<InstanceId>,
    /// `client.rack`.
    pub rack: Option<Arc<str>>,
    /// The member epoch.
    pub epoch: i32,
    /// The member's client id and host.
    pub client: Client,
    /// The topics that the member subscribes to by name.
    pub topics: BTreeSet<Arc<str>>,
    /// The regular expression that the member subscribes to.
    pub topics_regex: Option<Arc<str>>,
    /// The partitions that the member owns, including those that it is revoking.
    pub assigned: Partitions,
    /// The member's target assignment.
    pub target: Partitions,
    /// Whether the member uses the classic protocol.
    pub is_classic: bool,
}

/// Selects the groups to list. An empty set matches all groups.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// The states to list, in lower case.
    pub states: BTreeSet<String>,
    /// The group types to list, in lower case: `classic`, `consumer` or `share`.
    pub types: BTreeSet<String>,
}

/// A group's entry in a `ListGroups` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The group's id.
    pub group: GroupId,
    /// The protocol type, such as `consumer`. Empty for a group that only stores offsets.
    pub protocol_type: Arc<str>,
    /// Kafka's name for the group's state.
    pub state: &'static str,
    /// `classic`, `consumer` or `share`.
    pub kind: &'static str,
}

/// A snapshot of a group's state and offsets, from which the metrics are computed.
#[derive(Clone, Debug)]
pub struct Surveyed {
    pub listed: Listed,
    pub member_count: usize,
    /// The generation or the group epoch, which rises with each rebalance.
    pub epoch: i32,
    /// The committed offsets, or a share group's start offsets, sorted by topic and partition.
    pub offsets: Vec<(TopicPartition, i64)>,
}

impl Request {
    /// Whether the request could add a member to a group.
    pub(super) const fn is_join(&self) -> bool {
        match self {
            Self::Join(_) => true,
            Self::ConsumerHeartbeat(heartbeat) => heartbeat.epoch == 0,
            Self::ShareHeartbeat(heartbeat) => heartbeat.epoch == 0,
            _ => false,
        }
    }

    /// Whether the coordinator treats the request as a write. It refuses writes while too many of
    /// its records are uncommitted.
    ///
    /// A heartbeat is treated as a write only if it joins the group. Other heartbeats can write
    /// records too, but refusing them would make the members' sessions expire. The number of
    /// members limits how many records they write.
    pub(crate) fn writes(&self) -> bool {
        match self {
            Self::ConsumerHeartbeat(heartbeat) => heartbeat.epoch == 0,
            Self::ShareHeartbeat(heartbeat) => heartbeat.epoch == 0,
            Self::Join(_)
            | Self::Sync(_)
            | Self::Leave(_)
            | Self::CommitOffsets(_)
            | Self::DeleteOffsets(_)
            | Self::EndTransaction(_)
            | Self::AlterShareOffsets(_)
            | Self::DeleteShareOffsets(_)
            | Self::StoreShare(_)
            | Self::RestorePositions(_)
            | Self::DeleteGroup(_) => true,
            Self::Heartbeat(_)
            | Self::FetchOffsets(_)
            | Self::Describe(_)
            | Self::DescribeConsumer(_)
            | Self::List(_)
            | Self::DescribeShare(_)
            | Self::FetchShareOffsets(_)
            | Self::TakeCensus(_)
            | Self::SurveyGroups(_)
            | Self::Survey(_) => false,
        }
    }

    /// A rough estimate of the size that the request's data would have in the log. Requests that
    /// carry no such data count as 0.
    pub(crate) fn bytes(&self) -> usize {
        let of = |group: &GroupId, of: &TopicPartition| {
            RECORD_OVERHEAD_BYTES + group.as_str().len() + of.topic.len()
        };
        match self {
            Self::Join(join) => join.bytes(),
            Self::Sync(sync) => sync.bytes(),
            Self::ConsumerHeartbeat(heartbeat) => heartbeat.estimated_size(),
            Self::ShareHeartbeat(heartbeat) => heartbeat.bytes(),
            Self::AlterShareOffsets(alter) => alter.bytes(),
            Self::StoreShare(store) => store.state.bytes(),
            Self::RestorePositions(restore) => restore.estimated_size(),
            Self::CommitOffsets(commit) => {
                let all = commit.offsets.iter();
                all.map(|new| of(&commit.group, &new.of) + new.metadata.len())
                    .sum()
            }
            Self::DeleteOffsets(delete) => delete.of.iter().map(|it| of(&delete.group, it)).sum(),
            Self::Heartbeat(_)
            | Self::Leave(_)
            | Self::FetchOffsets(_)
            | Self::DeleteGroup(_)
            | Self::Describe(_)
            | Self::DescribeConsumer(_)
            | Self::List(_)
            | Self::EndTransaction(_)
            | Self::DescribeShare(_)
            | Self::FetchShareOffsets(_)
            | Self::DeleteShareOffsets(_)
            | Self::TakeCensus(_)
            | Self::SurveyGroups(_)
            | Self::Survey(_) => 0,
        }
    }
}

impl Protocol {
    /// The protocol's approximate size in the log.
    pub(crate) fn bytes(&self) -> usize {
        ENTRY_OVERHEAD_BYTES + self.name.len() + self.metadata.len()
    }

    /// The size of the largest of a member's protocols. This bounds the size of the member's
    /// subscription in a classic group's record, which stores only the one protocol that the group
    /// has chosen.
    pub(super) fn size_of_largest(protocols: &[Self]) -> usize {
        protocols.iter().map(Self::bytes).max().unwrap_or(0)
    }
}

impl Client {
    /// The approximate size of the id and the address in the log.
    pub(crate) fn bytes(&self) -> usize {
        ENTRY_OVERHEAD_BYTES + self.id.len() + self.host.len()
    }
}

impl Join {
    /// The joining member's approximate size in the log.
    pub(crate) fn bytes(&self) -> usize {
        let names = self.group.as_str().len() + self.new_member.as_str().len();
        let protocols = self.protocols.iter().map(Protocol::bytes);
        RECORD_OVERHEAD_BYTES + names + self.client.bytes() + protocols.sum::<usize>()
    }
}

impl Sync {
    /// The approximate size of the assignments in the log.
    pub(crate) fn bytes(&self) -> usize {
        let parts = self.assignments.iter();
        parts
            .map(|(_, part)| ENTRY_OVERHEAD_BYTES + part.len())
            .sum()
    }
}

impl ConsumerHeartbeat {
    fn estimated_size(&self) -> usize {
        let names = [self.group.as_str(), self.member.as_str()];
        let names = names.map(str::len).into_iter().sum::<usize>();
        let topics = self.topics.iter().flatten();
        let topics: usize = topics.map(|topic| ENTRY_OVERHEAD_BYTES + topic.len()).sum();
        let pattern = self.topics_regex.as_ref().map_or(0, |it| it.len());
        RECORD_OVERHEAD_BYTES + names + self.client.bytes() + topics + pattern
    }
}

/// Links a request type to the type of its successful response, so that callers need not match on
/// `Response`.
pub trait Question {
    /// The type of a successful response.
    type Answer;

    /// Wraps the value in its `Request` variant.
    fn into_request(self) -> Request;

    /// Extracts the typed answer from the response to this request.
    ///
    /// # Errors
    /// The response contains an error.
    fn answer(response: Response) -> Result<Self::Answer, GroupError>;
}

/// A request to delete a group and its offsets. It is sent as [`Request::DeleteGroup`].
#[derive(Clone, Debug)]
pub struct DeleteGroup(pub GroupId);
/// A request to describe a classic group. It is sent as [`Request::Describe`].
#[derive(Clone, Debug)]
pub struct Describe(pub GroupId);
/// A request to describe a consumer group. It is sent as [`Request::DescribeConsumer`].
#[derive(Clone, Debug)]
pub struct DescribeConsumer(pub GroupId);
/// A request for all groups with their committed offsets. It is sent as [`Request::Survey`].
#[derive(Clone, Debug)]
pub struct Survey;

macro_rules! impl_question {
    ($($question:ty: $variant:ident($into:expr) -> $answer:ty;)*) => {
        $(
            impl Question for $question {
                type Answer = $answer;

                fn into_request(self) -> Request {
                    let into: fn(Self) -> _ = $into;
                    Request::$variant(into(self))
                }

                fn answer(response: Response) -> Result<Self::Answer, GroupError> {
                    match response {
                        Response::$variant(answer) => answer,
                        other => unreachable!("an answer to another question: {other:?}"),
                    }
                }
            }
        )*
    };
}

impl_question! {
    Join: Join(|it| it) -> Joined;
    Sync: Sync(|it| it) -> Synced;
    Heartbeat: Heartbeat(|it| it) -> ();
    Leave: Leave(|it| it) -> Vec<Result<(), GroupError>>;
    ConsumerHeartbeat: ConsumerHeartbeat(|it| it) -> ConsumerHeard;
    CommitOffsets: CommitOffsets(|it| it) -> Vec<Result<(), GroupError>>;
    FetchOffsets: FetchOffsets(|it| it) -> FetchedOffsets;
    DeleteOffsets: DeleteOffsets(|it| it) -> Vec<Result<(), GroupError>>;
    DeleteGroup: DeleteGroup(|it| it.0) -> ();
    Describe: Describe(|it| it.0) -> Described;
    DescribeConsumer: DescribeConsumer(|it| it.0) -> ConsumerDescribed;
    ListFilter: List(|it| it) -> Vec<Listed>;
    Survey: Survey(|it| it) -> Vec<Surveyed>;
    TakeCensus: TakeCensus(|it| it) -> Census;
    SurveyGroups: SurveyGroups(|it| it) -> Vec<Surveyed>;
    MarkerAppend: EndTransaction(|it| it) -> ();
    ShareHeartbeat: ShareHeartbeat(|it| it) -> ConsumerHeard;
    DescribeShare: DescribeShare(|it| it) -> ShareDescribed;
    FetchShareOffsets: FetchShareOffsets(|it| it) -> ShareOffsets;
    AlterShareOffsets: AlterShareOffsets(|it| it) -> ();
    DeleteShareOffsets: DeleteShareOffsets(|it| it) -> BTreeSet<TopicId>;
    StoreShare: StoreShare(|it| it) -> Stored;
    RestorePositions: RestorePositions(|it| it) -> Vec<PartitionIndex>;
}
