//! What is asked of a coordinator, and what it answers.
//!
//! The versions of the protocol end before this: a field that an old version lacks has its meaning here.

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

/// What a record takes besides its texts, at most.
pub(super) const RECORD_BYTES: usize = 96;
/// What a field of a record takes besides its text, at most.
pub(super) const FIELD_BYTES: usize = 32;

/// Partitions by topic.
pub type Partitions = BTreeMap<TopicId, BTreeSet<PartitionIndex>>;

/// What a client asks.
#[derive(Clone, Debug)]
pub enum Request {
    /// Join a group (classic).
    Join(Join),
    /// Give or get the assignment (classic).
    Sync(Sync),
    /// Still here (classic).
    Heartbeat(Heartbeat),
    /// Members leave (classic).
    Leave(Leave),
    /// Still here, or join, or leave (KIP-848).
    ConsumerHeartbeat(ConsumerHeartbeat),
    /// Note how far the group has come.
    CommitOffsets(CommitOffsets),
    /// How far has the group come?
    FetchOffsets(FetchOffsets),
    /// Forget offsets.
    DeleteOffsets(DeleteOffsets),
    /// Forget a group.
    DeleteGroup(GroupId),
    /// Tell of a group (classic).
    Describe(GroupId),
    /// Tell of a group (KIP-848).
    DescribeConsumer(GroupId),
    /// Which groups are there?
    List(ListFilter),
    /// Every group with its committed offsets, in one step. A node uses [`Request::SurveyGroups`] instead.
    Survey(Survey),
    /// A transaction that may have committed offsets here ends.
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
    /// A leader loads or saves a share group's progress.
    StoreShare(StoreShare),
    /// Gives a group its positions in a topic that comes back from a backup.
    RestorePositions(RestorePositions),
    /// How many groups are there, and which of them matter most to the metrics?
    TakeCensus(TakeCensus),
    /// Some groups with their committed offsets, for the metrics.
    SurveyGroups(SurveyGroups),
}

/// The answer to the request of the same name.
#[derive(Clone, Debug)]
pub enum Response {
    /// To [`Request::Join`].
    Join(Result<Joined, GroupError>),
    /// To [`Request::Sync`].
    Sync(Result<Synced, GroupError>),
    /// To [`Request::Heartbeat`].
    Heartbeat(Result<(), GroupError>),
    /// To [`Request::Leave`]: an answer for each member that was named.
    Leave(Result<Vec<Result<(), GroupError>>, GroupError>),
    /// To [`Request::ConsumerHeartbeat`].
    ConsumerHeartbeat(Result<ConsumerHeard, GroupError>),
    /// To [`Request::CommitOffsets`]: an answer for each partition, in the order of the request.
    CommitOffsets(Result<Vec<Result<(), GroupError>>, GroupError>),
    /// To [`Request::FetchOffsets`].
    FetchOffsets(Result<FetchedOffsets, GroupError>),
    /// To [`Request::DeleteOffsets`]: an answer for each partition, in the order of the request.
    DeleteOffsets(Result<Vec<Result<(), GroupError>>, GroupError>),
    /// To [`Request::DeleteGroup`].
    DeleteGroup(Result<(), GroupError>),
    /// To [`Request::Describe`].
    Describe(Result<Described, GroupError>),
    /// To [`Request::DescribeConsumer`].
    DescribeConsumer(Result<ConsumerDescribed, GroupError>),
    /// To [`Request::List`].
    List(Result<Vec<Listed>, GroupError>),
    /// To [`Request::Survey`].
    Survey(Result<Vec<Surveyed>, GroupError>),
    /// To [`Request::EndTransaction`].
    EndTransaction(Result<(), GroupError>),
    /// To [`Request::ShareHeartbeat`].
    ShareHeartbeat(Result<ConsumerHeard, GroupError>),
    /// To [`Request::DescribeShare`].
    DescribeShare(Result<ShareDescribed, GroupError>),
    /// To [`Request::FetchShareOffsets`].
    FetchShareOffsets(Result<ShareOffsets, GroupError>),
    /// To [`Request::AlterShareOffsets`].
    AlterShareOffsets(Result<(), GroupError>),
    /// To [`Request::DeleteShareOffsets`].
    DeleteShareOffsets(Result<BTreeSet<TopicId>, GroupError>),
    /// To [`Request::StoreShare`].
    StoreShare(Result<Stored, GroupError>),
    /// To [`Request::RestorePositions`].
    RestorePositions(Result<Vec<PartitionIndex>, GroupError>),
    /// To [`Request::TakeCensus`].
    TakeCensus(Result<Census, GroupError>),
    /// To [`Request::SurveyGroups`].
    SurveyGroups(Result<Vec<Surveyed>, GroupError>),
}

macro_rules! refusals {
    ($($kind:ident),*) => {
        impl Request {
            /// The answer of a coordinator that refuses.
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
            /// The same, refused.
            #[must_use]
            pub fn refused(&self, error: GroupError) -> Self {
                match self {
                    $(Self::$kind(_) => Self::$kind(Err(error)),)*
                }
            }
        }
    };
}

refusals!(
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

/// A protocol that a member can speak (an assignor, for consumers), and what it says about itself in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// Its name.
    pub name: Arc<str>,
    /// Opaque to the coordinator; for consumers the subscription.
    pub metadata: Bytes,
}

/// Who a client is, for whoever describes the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// `client.id`.
    pub id: Arc<str>,
    /// Its address, as Kafka writes it: `/127.0.0.1`.
    pub host: Arc<str>,
}

/// A member wants to be in the next generation.
#[derive(Clone, Debug)]
pub struct Join {
    /// The group's id.
    pub group: GroupId,
    /// The member id; empty if it has none yet.
    pub member: MemberId,
    /// The id that it gets if it has none: the client's or instance's name and a UUID.
    pub new_member: MemberId,
    /// Whether it must ask again with its new id (KIP-394).
    pub must_know_id: bool,
    /// Whether it understands that it need not assign again (version 9).
    pub knows_skipped_assignment: bool,
    /// `group.instance.id`, of a static member.
    pub instance: Option<InstanceId>,
    /// The client's name and address, for descriptions of the group.
    pub client: Client,
    /// `session.timeout.ms`: without a heartbeat for so long the member is removed.
    pub session_timeout: Duration,
    /// How long a rebalance waits for it to join again; the session timeout for version 0.
    pub rebalance_timeout: Duration,
    /// `consumer`, `connect`, ...
    pub protocol_type: Arc<str>,
    /// In the order of preference.
    pub protocols: Vec<Protocol>,
    /// What the client gives as its reason; only logged.
    pub reason: Option<String>,
}

/// The member is in the generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The generation's number, which its members name in every request.
    pub generation: i32,
    /// The protocol type of the group.
    pub protocol_type: Arc<str>,
    /// The protocol that was chosen.
    pub protocol: Arc<str>,
    /// The member that computes the assignment for all.
    pub leader: MemberId,
    /// The leader need not assign (KIP-814).
    pub skip_assignment: bool,
    /// The id of the member that is answered.
    pub member: MemberId,
    /// For the leader: everybody, with what they say of themselves. Empty for others.
    pub members: Vec<JoinedMember>,
}

/// A member of a generation, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id`, of a static member.
    pub instance: Option<InstanceId>,
    /// What it says of itself in the chosen protocol.
    pub metadata: Bytes,
}

/// A member of a generation, as it shows itself with every request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id`, of a static member.
    pub instance: Option<InstanceId>,
    /// Its generation or member epoch; -1 if it has none.
    pub generation: i32,
}

impl Identity {
    /// Whether it claims to be no member.
    pub fn is_anonymous(&self) -> bool {
        self.member.is_empty() && self.instance.is_none() && self.generation < 0
    }
}

/// A member waits for its assignment; the leader brings everybody's.
#[derive(Clone, Debug)]
pub struct Sync {
    /// The group's id.
    pub group: GroupId,
    /// The member that asks.
    pub by: Identity,
    /// What the member thinks was chosen; `None` before version 5.
    pub protocol_type: Option<Arc<str>>,
    /// Likewise.
    pub protocol: Option<Arc<str>>,
    /// What each member is to read; only the leader sends it.
    pub assignments: Vec<(MemberId, Bytes)>,
}

/// What the member is to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    /// The group's protocol type.
    pub protocol_type: Arc<str>,
    /// The protocol that was chosen.
    pub protocol: Arc<str>,
    /// As the leader gave it; empty if it gave none.
    pub assignment: Bytes,
}

/// A member is still there.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    /// The group's id.
    pub group: GroupId,
    /// The member that shows itself.
    pub by: Identity,
}

/// Members leave.
#[derive(Clone, Debug)]
pub struct Leave {
    /// The group's id.
    pub group: GroupId,
    /// Who; a static member may be named by its instance id alone.
    pub members: Vec<Leaving>,
}

/// A member that leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaving {
    /// Who; may be empty with an instance id.
    pub member: MemberId,
    /// `group.instance.id`, of a static member.
    pub instance: Option<InstanceId>,
    /// What the client gives as its reason; only logged.
    pub reason: Option<String>,
}

/// Everything that a member of the new protocol says. `None` means: as before.
#[derive(Clone, Debug)]
pub struct ConsumerHeartbeat {
    /// The group's id.
    pub group: GroupId,
    /// Who. Never empty: a client that has no id is given one before it comes here.
    pub member: MemberId,
    /// 0 joins, -1 leaves, -2 leaves for a while (static members), else the member's epoch.
    pub epoch: i32,
    /// `group.instance.id`, of a static member.
    pub instance: Option<InstanceId>,
    /// `client.rack`.
    pub rack: Option<Arc<str>>,
    /// How long it may take to give up partitions that it has to; then it is fenced.
    pub rebalance_timeout: Option<Duration>,
    /// The topics that it subscribes to by name.
    pub topics: Option<BTreeSet<Arc<str>>>,
    /// What it reads, as a pattern (RE2); empty: none any more.
    pub topics_regex: Option<Arc<str>>,
    /// The server-side assignor that it asks for.
    pub assignor: Option<Arc<str>>,
    /// The partitions that it has now.
    pub owned: Option<Partitions>,
    /// The client's name and address, for descriptions of the group.
    pub client: Client,
    /// Which topics the client may see; `None`: all.
    pub sight: Option<Sight>,
}

/// Says of a topic's name whether a client may see it.
#[derive(Clone)]
pub struct Sight(Arc<dyn Fn(&str) -> bool + Send + core::marker::Sync>);

impl Sight {
    pub fn new(sees: impl Fn(&str) -> bool + Send + core::marker::Sync + 'static) -> Self {
        Self(Arc::new(sees))
    }

    pub fn sees(&self, topic: &str) -> bool {
        (self.0)(topic)
    }
}

impl core::fmt::Debug for Sight {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Sight")
    }
}

/// What a member of the new protocol is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeard {
    /// Who it is.
    pub member: MemberId,
    /// Its epoch.
    pub epoch: i32,
    /// How long to wait before the next heartbeat.
    pub heartbeat_interval: Duration,
    /// What it is to read, if that is new or it asked for all.
    pub assignment: Option<Partitions>,
}

/// An offset that a client commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewOffset {
    /// Of which partition.
    pub of: TopicPartition,
    /// The next record to read.
    pub offset: i64,
    /// The leader epoch of the last record that was read; -1 if not known.
    pub leader_epoch: i32,
    /// Whatever the client wants to find again.
    pub metadata: Arc<str>,
}

/// A member, or someone outside of the group, says how far the group has come.
#[derive(Clone, Debug)]
pub struct CommitOffsets {
    /// The group's id.
    pub group: GroupId,
    /// Who. Neither member nor instance, and generation -1: a simple consumer or an admin.
    pub by: Identity,
    /// Whether the version tells an unknown group from an old generation (version 9).
    pub knows_unknown_group: bool,
    /// How long to keep them, if the client says so (versions 2 to 4).
    pub retention: Option<Duration>,
    /// The offsets, one for each partition.
    pub offsets: Vec<NewOffset>,
    /// The transaction that decides whether they count.
    pub transaction: Option<InTransaction>,
}

/// A transaction that offsets are committed in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InTransaction {
    /// The producer that it belongs to.
    pub producer: ProducerId,
    /// The epoch that the producer claims; the log checks it.
    pub epoch: ProducerEpoch,
    /// Whether the transaction's coordinator has confirmed this partition.
    pub context: TxnContext,
}

/// How far has the group come?
#[derive(Clone, Debug)]
pub struct FetchOffsets {
    /// The group's id.
    pub group: GroupId,
    /// Who asks, if it says so (version 9).
    pub by: Option<Identity>,
    /// Of which partitions; `None`: of all.
    pub of: Option<Vec<TopicPartition>>,
    /// Wait for commits that are on their way, and tell which partitions an open transaction has committed for (KIP-447).
    pub require_stable: bool,
}

/// Offsets of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchedOffsets {
    /// In the order that was asked for, or by topic and partition.
    pub offsets: Vec<FetchedOffset>,
}

/// How far a group has come in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedOffset {
    /// Which partition.
    pub of: TopicPartition,
    /// The offset; `None`: none was committed.
    pub committed: Option<CommittedOffset>,
    /// Whether an open transaction has an offset for it, and the request asks for stable ones.
    pub is_unstable: bool,
}

/// An offset that was committed, as it is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next record to read.
    pub offset: i64,
    /// The leader epoch of the last record that was read; -1 if not known.
    pub leader_epoch: i32,
    /// Whatever the client wanted to find again.
    pub metadata: Arc<str>,
}

/// Forget how far a group has come in partitions.
#[derive(Clone, Debug)]
pub struct DeleteOffsets {
    /// The group's id.
    pub group: GroupId,
    /// Which partitions.
    pub of: Vec<TopicPartition>,
}

/// A group in the classic words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    /// As Kafka writes it: `Stable`, `PreparingRebalance`, `CompletingRebalance`, `Empty`, `Dead`.
    pub state: &'static str,
    /// `consumer`, ...; empty for a simple group.
    pub protocol_type: Arc<str>,
    /// The chosen protocol; empty unless the group is stable.
    pub protocol: Arc<str>,
    /// Who is in it.
    pub members: Vec<DescribedMember>,
}

/// A member in the classic words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id`, of a static member.
    pub instance: Option<InstanceId>,
    /// The client's name and address, for descriptions of the group.
    pub client: Client,
    /// What it says of itself in the chosen protocol; empty unless the group is stable.
    pub metadata: Bytes,
    /// What it reads, or read last.
    pub assignment: Bytes,
}

/// A group of the new protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerDescribed {
    /// As Kafka writes it: `Empty`, `Assigning`, `Reconciling`, `Stable`, `Dead`.
    pub state: &'static str,
    /// The group's epoch.
    pub epoch: i32,
    /// The epoch of the target assignment.
    pub assignment_epoch: i32,
    /// The assignor's name.
    pub assignor: Arc<str>,
    /// Who is in it.
    pub members: Vec<ConsumerDescribedMember>,
}

/// A member of the new protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerDescribedMember {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id`, of a static member.
    pub instance: Option<InstanceId>,
    /// `client.rack`.
    pub rack: Option<Arc<str>>,
    /// Its epoch.
    pub epoch: i32,
    /// The client's name and address, for descriptions of the group.
    pub client: Client,
    /// What it subscribed to by name.
    pub topics: BTreeSet<Arc<str>>,
    /// What it subscribed to by pattern.
    pub topics_regex: Option<Arc<str>>,
    /// The partitions that it has now.
    pub assigned: Partitions,
    /// The partitions that it is to have once others have given them up.
    pub target: Partitions,
    /// Whether it speaks the classic protocol.
    pub is_classic: bool,
}

/// Which groups to list; an empty set takes all.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// States, lower case.
    pub states: BTreeSet<String>,
    /// Types, lower case: `classic`, `consumer`, `share`.
    pub types: BTreeSet<String>,
}

/// A group in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Which.
    pub group: GroupId,
    /// `consumer`, ...; empty for a simple group.
    pub protocol_type: Arc<str>,
    /// As Kafka writes it.
    pub state: &'static str,
    /// `classic`, `consumer` or `share`.
    pub kind: &'static str,
}

/// A group as the metrics show it.
#[derive(Clone, Debug)]
pub struct Surveyed {
    pub listed: Listed,
    pub member_count: usize,
    /// Its generation or group epoch: rises with each rebalance.
    pub epoch: i32,
    /// By topic and partition.
    pub offsets: Vec<(TopicPartition, i64)>,
}

impl Request {
    /// Whether it could add a member to a group.
    pub(super) const fn joins(&self) -> bool {
        match self {
            Self::Join(_) => true,
            Self::ConsumerHeartbeat(heartbeat) => heartbeat.epoch == 0,
            Self::ShareHeartbeat(heartbeat) => heartbeat.epoch == 0,
            _ => false,
        }
    }

    /// Whether it adds to what is on the way into the log. What a heartbeat of somebody who is in the group leads to has an
    /// end with the members, and one that is not heard costs the member its place.
    pub fn writes(&self) -> bool {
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

    /// What its own words take in the log, about: a group's name is in the key of each of its records.
    pub fn bytes(&self) -> usize {
        let of = |group: &GroupId, of: &TopicPartition| {
            RECORD_BYTES + group.as_str().len() + of.topic.len()
        };
        match self {
            Self::Join(join) => join.bytes(),
            Self::Sync(sync) => sync.bytes(),
            Self::ConsumerHeartbeat(heartbeat) => heartbeat.bytes(),
            Self::ShareHeartbeat(heartbeat) => heartbeat.bytes(),
            Self::AlterShareOffsets(alter) => alter.bytes(),
            Self::StoreShare(store) => store.state.bytes(),
            Self::RestorePositions(restore) => restore.bytes(),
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
    /// What it takes in the log, about.
    pub fn bytes(&self) -> usize {
        FIELD_BYTES + self.name.len() + self.metadata.len()
    }

    /// What a member's protocols take in the record of a classic group, at most. It stores only the chosen one.
    pub(super) fn largest_bytes(protocols: &[Self]) -> usize {
        protocols.iter().map(Self::bytes).max().unwrap_or(0)
    }
}

impl Client {
    /// What it takes in the log, about.
    pub fn bytes(&self) -> usize {
        FIELD_BYTES + self.id.len() + self.host.len()
    }
}

impl Join {
    /// What the member takes in the log, about.
    pub fn bytes(&self) -> usize {
        let names = self.group.as_str().len() + self.new_member.as_str().len();
        let protocols = self.protocols.iter().map(Protocol::bytes);
        RECORD_BYTES + names + self.client.bytes() + protocols.sum::<usize>()
    }
}

impl Sync {
    /// What its assignments take in the log, about.
    pub fn bytes(&self) -> usize {
        let parts = self.assignments.iter();
        parts.map(|(_, part)| FIELD_BYTES + part.len()).sum()
    }
}

impl ConsumerHeartbeat {
    fn bytes(&self) -> usize {
        let names = [self.group.as_str(), self.member.as_str()];
        let names = names.map(str::len).into_iter().sum::<usize>();
        let topics = self.topics.iter().flatten();
        let topics: usize = topics.map(|topic| FIELD_BYTES + topic.len()).sum();
        let pattern = self.topics_regex.as_ref().map_or(0, |it| it.len());
        RECORD_BYTES + names + self.client.bytes() + topics + pattern
    }
}

/// A request with the type of its answer.
pub trait Question {
    /// What the coordinator says if it does not refuse.
    type Answer;

    /// The request.
    fn into_request(self) -> Request;

    /// The answer, out of the response to that request.
    ///
    /// # Errors
    /// The coordinator's refusal.
    fn answer(response: Response) -> Result<Self::Answer, GroupError>;
}

/// [`Request::DeleteGroup`].
#[derive(Clone, Debug)]
pub struct DeleteGroup(pub GroupId);
/// [`Request::Describe`].
#[derive(Clone, Debug)]
pub struct Describe(pub GroupId);
/// [`Request::DescribeConsumer`].
#[derive(Clone, Debug)]
pub struct DescribeConsumer(pub GroupId);
/// [`Request::Survey`].
#[derive(Clone, Debug)]
pub struct Survey;

macro_rules! questions {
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

questions! {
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
