//! Maps the controller's errors to Kafka's error codes. The matches are exhaustive, so a new
//! variant does not compile until it has a code.

use ottla_config::subscription::SubscriptionError;
use ottla_controller::command::{
    AllocateError, AlterConfigsError, AlterPartitionError, AssignReplicaError, ChangeBrokerError,
    CreatePartitionsError, CreateTopicError, DeleteTopicError, ElectReplicaError, ElectionError,
    KeptTopicError, ReassignError, RegisterError,
};
use ottla_wire::error_code::ErrorCode;

use crate::ToErrorCode;

impl ToErrorCode for CreateTopicError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Duplicate | Self::Reserved | Self::NumberWithAssignment { .. } => {
                ErrorCode::InvalidRequest
            }
            Self::Name(_) | Self::Collision { .. } => ErrorCode::InvalidTopicException,
            Self::Exists { .. } => ErrorCode::TopicAlreadyExists,
            Self::NullConfig { .. } | Self::Config(_) => ErrorCode::InvalidConfig,
            Self::Assignment(_) => ErrorCode::InvalidReplicaAssignment,
            Self::Partitions => ErrorCode::InvalidPartitions,
            Self::Placement(_) => ErrorCode::InvalidReplicationFactor,
            Self::TooLarge(_) | Self::Memory(_) => ErrorCode::PolicyViolation,
        }
    }
}

impl DeleteTopicErrorCode for DeleteTopicError {
    fn code(&self, version: i16) -> ErrorCode {
        match self {
            Self::Disabled if version < 3 => ErrorCode::InvalidRequest,
            Self::Disabled => ErrorCode::TopicDeletionDisabled,
            Self::Duplicate => ErrorCode::InvalidRequest,
            Self::UnknownName => ErrorCode::UnknownTopicOrPartition,
            Self::UnknownId => ErrorCode::UnknownTopicId,
            Self::Protected => ErrorCode::PolicyViolation,
        }
    }
}

/// Like `ToErrorCode`, for `DeleteTopics`, whose error code depends on the request's version.
pub(crate) trait DeleteTopicErrorCode {
    fn code(&self, version: i16) -> ErrorCode;
}

impl ToErrorCode for CreatePartitionsError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Duplicate | Self::Internal { .. } => ErrorCode::InvalidRequest,
            Self::UnknownTopic => ErrorCode::UnknownTopicOrPartition,
            Self::Unchanged { .. } | Self::Fewer { .. } | Self::ReplacingSchedule { .. } => {
                ErrorCode::InvalidPartitions
            }
            Self::Assignment(_) => ErrorCode::InvalidReplicaAssignment,
            Self::Placement(_) => ErrorCode::InvalidReplicationFactor,
            Self::TooLarge(_) | Self::TooMany { .. } | Self::Memory(_) | Self::Mirrored(_) => {
                ErrorCode::PolicyViolation
            }
        }
    }
}

impl ToErrorCode for ElectionError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NotNeeded => ErrorCode::ElectionNotNeeded,
            Self::PreferredNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
            Self::NobodyAvailable | Self::NotAnswered => ErrorCode::EligibleLeadersNotAvailable,
            Self::TooLarge(_) => ErrorCode::PolicyViolation,
            Self::HandingOver => ErrorCode::RequestTimedOut,
        }
    }
}

impl ToErrorCode for ElectReplicaError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Level(_) => ErrorCode::UnsupportedVersion,
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NotReplica(_) => ErrorCode::InvalidReplicaAssignment,
            Self::NotAvailable(_) => ErrorCode::EligibleLeadersNotAvailable,
            Self::OtherEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::NoEpochLeft => ErrorCode::InvalidRequest,
        }
    }
}

impl ToErrorCode for KeptTopicError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotKept => ErrorCode::UnknownTopicId,
            Self::Name(error) => error.code(),
            Self::Internal(_) => ErrorCode::InvalidTopicException,
            Self::NoReplica(_) => ErrorCode::EligibleLeadersNotAvailable,
            Self::TooLarge(_) => ErrorCode::PolicyViolation,
        }
    }
}

impl ToErrorCode for ReassignError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownPartition { .. } => ErrorCode::UnknownTopicOrPartition,
            Self::Duplicate { .. } => ErrorCode::InvalidRequest,
            Self::NotReassigning => ErrorCode::NoReassignmentInProgress,
            Self::Assignment(_) | Self::KeepsLess { .. } | Self::Unclean { .. } => {
                ErrorCode::InvalidReplicaAssignment
            }
            Self::OtherFactor { .. } => ErrorCode::InvalidReplicationFactor,
            Self::Level { .. } => ErrorCode::UnsupportedVersion,
            Self::TooLarge(_) => ErrorCode::PolicyViolation,
        }
    }
}

impl ToErrorCode for AlterConfigsError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::DuplicateResource
            | Self::DuplicateKey { .. }
            | Self::NullValue { .. }
            | Self::BrokerName { .. }
            | Self::UnsupportedResource { .. }
            | Self::GroupName
            | Self::Subscription(
                SubscriptionError::NoName | SubscriptionError::UnknownKey { .. } | SubscriptionError::Interval(_),
            )
            | Self::ReadOnly { .. }
            | Self::Unused { .. } => ErrorCode::InvalidRequest,
            Self::UnknownTopic { .. } => ErrorCode::UnknownTopicOrPartition,
            Self::Name(_) => ErrorCode::InvalidTopicException,
            Self::UnknownBroker { .. } => ErrorCode::BrokerIdNotRegistered,
            Self::NotAList { .. }
            | Self::Topic(_)
            | Self::UnknownBrokerKey { .. }
            | Self::NotPerBroker { .. }
            | Self::OnlyPerBroker { .. }
            | Self::Conflict(_)
            // A feature level that is too low maps to INVALID_CONFIG. With UNSUPPORTED_VERSION,
            // kafka-configs.sh would hide the message and print that the cluster lacks the API.
            | Self::Level { .. }
            | Self::Group(_)
            | Self::Subscription(SubscriptionError::Value(_) | SubscriptionError::Pattern { .. })
            | Self::Value(_)
            | Self::NoControllerLeft
            | Self::ValueTooLong { .. } => ErrorCode::InvalidConfig,
            Self::NoRoom { .. } | Self::NobodyLeft => ErrorCode::InvalidReplicationFactor,
            Self::TooLarge(_) | Self::Mirrored(_) | Self::ReadOnlyCluster(_) => ErrorCode::PolicyViolation,
}
    }
}

impl ToErrorCode for ChangeBrokerError {
    fn code(&self) -> ErrorCode {
        match self {
            // `NotRegistered` also counts as a stale epoch, because the request's epoch matches no
            // current registration.
            Self::NotRegistered { .. } | Self::StaleEpoch { .. } => ErrorCode::StaleBrokerEpoch,
        }
    }
}

impl ToErrorCode for RegisterError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Duplicate { .. } => ErrorCode::DuplicateBrokerRegistration,
            Self::Directories | Self::DirectoryOwned { .. } => ErrorCode::InvalidRegistration,
            Self::Feature { .. } => ErrorCode::UnsupportedVersion,
            Self::Decommissioned { .. } => ErrorCode::BrokerIdNotRegistered,
            Self::NoEpochLeft => ErrorCode::UnknownServerError,
        }
    }
}

impl ToErrorCode for AlterPartitionError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownTopic => ErrorCode::UnknownTopicId,
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NotController => ErrorCode::NotController,
            Self::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::InvalidUpdateVersion { .. } => ErrorCode::InvalidUpdateVersion,
            Self::NotLeader
            | Self::NotReplicas
            | Self::WithoutLeader
            | Self::RecoveryState
            | Self::Duplicate => ErrorCode::InvalidRequest,
            Self::IneligibleReplica { .. } => ErrorCode::IneligibleReplica,
            Self::NotAttempted => ErrorCode::OperationNotAttempted,
            Self::NewLeaderElected => ErrorCode::NewLeaderElected,
        }
    }
}

impl ToErrorCode for AssignReplicaError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownTopic => ErrorCode::UnknownTopicId,
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NotReplica => ErrorCode::NotLeaderOrFollower,
            Self::NotADirectory | Self::Duplicate => ErrorCode::InvalidRequest,
            Self::DirectoryAwaited => ErrorCode::ReplicaNotAvailable,
            Self::NotAttempted => ErrorCode::OperationNotAttempted,
        }
    }
}

impl ToErrorCode for AllocateError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Broker(error) => error.code(),
            Self::NoneLeft => ErrorCode::UnknownServerError,
        }
    }
}
