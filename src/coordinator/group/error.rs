//! Why a coordinator refuses.

use ottla_config::pattern::InvalidPattern;
use ottla_storage::producer_state::ProducerError;

use crate::core::Unserved;

/// Why a request on a group is refused; each is an error code of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// The partition of the group is led by another broker.
    #[error("this broker does not coordinate the group")]
    NotCoordinator,
    /// The partition's log is being read.
    #[error("the group is being loaded")]
    LoadInProgress,
    /// What was decided is not known to be committed; the client asks again.
    #[error("the coordinator cannot write to __consumer_offsets, or the write timed out")]
    NotAvailable,
    /// A group without a name, or one that is not allowed.
    #[error("the group's id is not valid")]
    InvalidGroupId,
    /// Outside of `group.min.session.timeout.ms` and `group.max.session.timeout.ms`.
    #[error(
        "the session timeout is outside the range from group.min.session.timeout.ms to group.max.session.timeout.ms"
    )]
    InvalidSessionTimeout,
    /// A field makes no sense.
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// No such member in the group.
    #[error("the group has no such member")]
    UnknownMemberId,
    /// The member shall ask again with the id that it is given.
    #[error("the member must rejoin with the member id in this response")]
    MemberIdRequired,
    /// `group.max.size`.
    #[error(
        "the group has reached its maximum number of members (group.max.size, group.consumer.max.size or group.share.max.size)"
    )]
    GroupMaxSizeReached,
    /// The members have no protocol in common, or not this one.
    #[error("the member's protocols or assignors are incompatible with those of the group")]
    InconsistentGroupProtocol,
    /// The request is of another generation.
    #[error("the group is in another generation")]
    IllegalGeneration,
    /// The member must join again.
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    /// A newer member has taken the instance id.
    #[error("another member has joined with the same group.instance.id")]
    FencedInstanceId,
    /// The instance id is in use.
    #[error("the instance id belongs to another member")]
    UnreleasedInstanceId,
    /// The member's epoch is not the one that the coordinator knows; it must join again.
    #[error("the member's epoch does not match the coordinator's, so the member must rejoin: {0}")]
    FencedMemberEpoch(&'static str),
    /// The member's epoch is not its newest.
    #[error("the member epoch in the request is stale")]
    StaleMemberEpoch,
    /// Another leader has loaded a share group's progress, or an operator has reset it.
    #[error("another leader has loaded the share group's progress, or an operator has reset it")]
    FencedStateEpoch,
    /// No such assignor here.
    #[error("the broker does not support this assignor")]
    UnsupportedAssignor,
    /// The subscription's pattern is none.
    #[error("the regular expression is not valid: {0}")]
    InvalidRegularExpression(String),
    /// The metadata of a commit is longer than `offset.metadata.max.bytes`.
    #[error("the offset's metadata is longer than offset.metadata.max.bytes")]
    OffsetMetadataTooLarge,
    /// More than one batch of the log may hold.
    #[error(
        "the group's records would exceed a quarter of segment.bytes of __consumer_offsets; raise the limit with \
         `ottla topic alter __consumer_offsets --set segment.bytes=BYTES`, and raise socket.request.max.bytes to the same value"
    )]
    TooLarge,
    /// No such group.
    #[error("there is no such group")]
    GroupIdNotFound,
    /// The group exists, but is not of the kind that the request is for: `classic`, `consumer` or `share`.
    #[error("the group is not a {0} group")]
    NotOfKind(&'static str),
    /// A classic group with members cannot become a consumer group, for this reason.
    #[error("the classic group cannot become a consumer group because {0}")]
    NotUpgradable(&'static str),
    /// A consumer group refuses the join of a classic member. Unlike a classic group, it does not repeat the member's id.
    #[error(transparent)]
    NotAdmitted(Box<Self>),
    /// Members are in the group.
    #[error("the group has members")]
    NonEmptyGroup,
    /// A member reads the topic.
    #[error("a member of the group is subscribed to the topic")]
    GroupSubscribedToTopic,
    /// The request's version lacks what the group needs.
    #[error("{0}")]
    UnsupportedVersion(&'static str),
    /// The log has refused a transaction's offsets or its marker.
    #[error(transparent)]
    Producer(ProducerError),
    /// A read-only cluster has no members.
    #[error(
        "the cluster is a standby or was made read-only, so nobody can join a group: use the active cluster"
    )]
    ReadOnly,
    /// The client holds too much state to add a member, or a group with its first member. The text names the limit.
    #[error("{0}")]
    NoRoomForMember(String),
    /// The client holds too much state to add a group by storing offsets. The text names the limit.
    #[error("{0}")]
    NoRoomForGroup(String),
}

impl From<Unserved> for GroupError {
    fn from(unserved: Unserved) -> Self {
        match unserved {
            Unserved::NotCoordinator => Self::NotCoordinator,
            Unserved::LoadInProgress => Self::LoadInProgress,
            Unserved::NotAvailable => Self::NotAvailable,
        }
    }
}

impl From<InvalidPattern> for GroupError {
    fn from(InvalidPattern(reason): InvalidPattern) -> Self {
        Self::InvalidRegularExpression(reason)
    }
}
