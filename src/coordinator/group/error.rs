//! The errors of the group coordinator.

use ottla_config::pattern::InvalidPattern;
use ottla_storage::producer_state::ProducerError;

use crate::core::Unserved;

/// Why a request about a group fails. Each variant maps to an error code of Kafka's protocol.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// This broker is not, or is no longer, the group's coordinator.
    #[error("this broker does not coordinate the group")]
    NotCoordinator,
    /// The client must retry, because the coordinator is still loading its log.
    #[error("the group is being loaded")]
    LoadInProgress,
    /// An `OffsetFetch` asks about a topic that is being restored.
    #[error("a topic of the group is being restored")]
    Restoring,
    /// The coordinator cannot serve the request now, or does not know whether its write was
    /// committed. The client retries.
    #[error("the coordinator cannot write to __consumer_offsets, or the write timed out")]
    NotAvailable,
    /// The group id is empty or not allowed.
    #[error("the group's id is not valid")]
    InvalidGroupId,
    /// The session timeout is outside the range from `group.min.session.timeout.ms` to
    /// `group.max.session.timeout.ms`.
    #[error(
        "the session timeout is outside the range from group.min.session.timeout.ms to group.max.session.timeout.ms"
    )]
    InvalidSessionTimeout,
    /// A field of the request is invalid.
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// No such member in the group.
    #[error("the group has no such member")]
    UnknownMemberId,
    /// The member must join again with the id in the response (KIP-394).
    #[error("the member must rejoin with the member id in this response")]
    MemberIdRequired,
    /// The group already has its maximum number of members.
    #[error(
        "the group has reached its maximum number of members (group.max.size, group.consumer.max.size or group.share.max.size)"
    )]
    GroupMaxSizeReached,
    /// The member's protocols do not match those of the group.
    #[error("the member's protocols or assignors are incompatible with those of the group")]
    InconsistentGroupProtocol,
    /// The generation in the request is not the current one.
    #[error("the group is in another generation")]
    IllegalGeneration,
    /// The group is rebalancing, so the member must join again.
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    /// A newer member has taken the instance id.
    #[error("another member has joined with the same group.instance.id")]
    FencedInstanceId,
    /// A joining member's `group.instance.id` still belongs to another member.
    #[error("the instance id belongs to another member")]
    UnreleasedInstanceId,
    /// The coordinator refuses the member epoch in a heartbeat, for the given reason. The member
    /// must join again.
    #[error("the member's epoch does not match the coordinator's, so the member must rejoin: {0}")]
    FencedMemberEpoch(&'static str),
    /// The epoch in the request is not the member's current epoch.
    #[error("the member epoch in the request is stale")]
    StaleMemberEpoch,
    /// A partition leader's request to load or save a share group's progress is outdated. For
    /// example, a newer leader has loaded the progress, or an operator has reset it.
    #[error("another leader has loaded the share group's progress, or an operator has reset it")]
    FencedStateEpoch,
    /// The broker does not offer the requested assignor.
    #[error("the broker does not support this assignor")]
    UnsupportedAssignor,
    /// The subscription's pattern is not a valid regular expression.
    #[error("the regular expression is not valid: {0}")]
    InvalidRegularExpression(String),
    /// The metadata of a commit is longer than `offset.metadata.max.bytes`.
    #[error("the offset's metadata is longer than offset.metadata.max.bytes")]
    OffsetMetadataTooLarge,
    /// The estimated size of the records that the request would write exceeds
    /// `GroupConfig::event_bytes_max`.
    #[error(
        "the group's records would exceed a quarter of segment.bytes of __consumer_offsets; raise the limit with \
         `ottla topic alter __consumer_offsets --set segment.bytes=BYTES`, and raise socket.request.max.bytes to the same value"
    )]
    TooLarge,
    /// The group does not exist. Also returned for a request to load or save a share group's
    /// progress in a topic that it does not use.
    #[error("there is no such group")]
    GroupIdNotFound,
    /// The group exists, but is not of the kind that the request is for: `classic`, `consumer` or
    /// `share`.
    #[error("the group is not a {0} group")]
    NotOfKind(&'static str),
    /// A classic group with members cannot become a consumer group, for this reason.
    #[error("the classic group cannot become a consumer group because {0}")]
    NotUpgradable(&'static str),
    /// A consumer group or a share group refuses a `JoinGroup` request with the wrapped error. The
    /// response then omits the member id, which a classic group's error response would include.
    #[error(transparent)]
    NotAdmitted(Box<Self>),
    /// The group still has members.
    #[error("the group has members")]
    NonEmptyGroup,
    /// A topic's offsets cannot be deleted, because a member of the group subscribes to the topic.
    #[error("a member of the group is subscribed to the topic")]
    GroupSubscribedToTopic,
    /// The request's version is too old for this group.
    #[error("{0}")]
    UnsupportedVersion(&'static str),
    /// The log of `__consumer_offsets` has refused a transactional offset commit or a transaction
    /// marker.
    #[error(transparent)]
    Producer(ProducerError),
    /// The cluster is read-only, so no member can join.
    #[error(
        "the cluster is a standby or was made read-only, so nobody can join a group: use the active cluster"
    )]
    ReadOnly,
    /// Adding the member, or its new group, would exceed a limit on the memory that clients' state
    /// may use. The text names the limit.
    #[error("{0}")]
    NoRoomForMember(String),
    /// Storing the offsets would require a new group, for which there is no room under the limits
    /// on clients' memory. The string names the limit.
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
