//! Maps internal errors to Kafka's error codes. The matches are exhaustive, so a new variant does
//! not compile until it has a code.

use ottla_coordinator::core::Unserved;
use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::transaction::request::TxnError;
use ottla_replica::request::{Refusal, RequestError};
use ottla_storage::ReadError;
use ottla_storage::batch::BatchError;
use ottla_storage::log::PrepareError;
use ottla_storage::producer_state::ProducerError;
use ottla_storage::validate::ValidateError;
use ottla_wire::error_code::ErrorCode;

use crate::fetch_session::SessionError;

/// An error that a response reports with one of the protocol's error codes.
pub(crate) trait ToErrorCode {
    /// The code that the client receives.
    fn code(&self) -> ErrorCode;
}

impl ToErrorCode for Refusal {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            Self::Gone => ErrorCode::UnknownTopicOrPartition,
            Self::Offline => ErrorCode::KafkaStorageError,
            Self::NotEnoughReplicas => ErrorCode::NotEnoughReplicas,
            Self::TimedOut => ErrorCode::RequestTimedOut,
            Self::OffsetOutOfRange => ErrorCode::OffsetOutOfRange,
            Self::Mirrored => ErrorCode::PolicyViolation,
        }
    }
}

impl ToErrorCode for GroupError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotCoordinator => ErrorCode::NotCoordinator,
            Self::LoadInProgress | Self::Restoring => ErrorCode::CoordinatorLoadInProgress,
            Self::NotAvailable => ErrorCode::CoordinatorNotAvailable,
            Self::InvalidGroupId => ErrorCode::InvalidGroupId,
            Self::InvalidSessionTimeout => ErrorCode::InvalidSessionTimeout,
            Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
            Self::UnknownMemberId => ErrorCode::UnknownMemberId,
            Self::MemberIdRequired => ErrorCode::MemberIdRequired,
            Self::GroupMaxSizeReached | Self::NoRoomForMember(_) => ErrorCode::GroupMaxSizeReached,
            Self::InconsistentGroupProtocol => ErrorCode::InconsistentGroupProtocol,
            Self::IllegalGeneration => ErrorCode::IllegalGeneration,
            Self::RebalanceInProgress => ErrorCode::RebalanceInProgress,
            Self::FencedInstanceId => ErrorCode::FencedInstanceId,
            Self::UnreleasedInstanceId => ErrorCode::UnreleasedInstanceId,
            Self::FencedMemberEpoch(_) => ErrorCode::FencedMemberEpoch,
            Self::FencedStateEpoch => ErrorCode::FencedStateEpoch,
            Self::StaleMemberEpoch => ErrorCode::StaleMemberEpoch,
            Self::UnsupportedAssignor => ErrorCode::UnsupportedAssignor,
            Self::InvalidRegularExpression(_) => ErrorCode::InvalidRegularExpression,
            Self::OffsetMetadataTooLarge => ErrorCode::OffsetMetadataTooLarge,
            // Kafka returns `UNKNOWN_SERVER_ERROR` here. `RECORD_LIST_TOO_LARGE` is more useful,
            // because it points to a size limit that can be raised.
            Self::TooLarge => ErrorCode::RecordListTooLarge,
            Self::GroupIdNotFound | Self::NotOfKind(_) | Self::NotUpgradable(_) => {
                ErrorCode::GroupIdNotFound
            }
            Self::NotAdmitted(error) => error.code(),
            Self::NonEmptyGroup => ErrorCode::NonEmptyGroup,
            Self::GroupSubscribedToTopic => ErrorCode::GroupSubscribedToTopic,
            Self::ReadOnly | Self::NoRoomForGroup(_) => ErrorCode::PolicyViolation,
            Self::UnsupportedVersion(_) => ErrorCode::UnsupportedVersion,
            // Return a retriable error, so that the producer resends its offsets and the broker
            // verifies the transaction again.
            Self::Producer(ProducerError::NotVerified { .. }) => {
                ErrorCode::CoordinatorLoadInProgress
            }
            Self::Producer(error) => error.code(),
        }
    }
}

impl ToErrorCode for TxnError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Unserved(Unserved::NotCoordinator) => ErrorCode::NotCoordinator,
            Self::Unserved(Unserved::NotAvailable) => ErrorCode::CoordinatorNotAvailable,
            Self::Unserved(Unserved::LoadInProgress) | Self::NeedsProducerId => {
                ErrorCode::CoordinatorLoadInProgress
            }
            Self::EmptyId => ErrorCode::InvalidRequest,
            Self::NotFound => ErrorCode::TransactionalIdNotFound,
            Self::InvalidTimeout => ErrorCode::InvalidTransactionTimeout,
            Self::WrongProducerId => ErrorCode::InvalidProducerIdMapping,
            Self::Fenced => ErrorCode::ProducerFenced,
            Self::InvalidState => ErrorCode::InvalidTxnState,
            Self::Concurrent => ErrorCode::ConcurrentTransactions,
            Self::NoRoom | Self::ReadOnly => ErrorCode::PolicyViolation,
            // Kafka has no specific code for this error.
            Self::TooLarge => ErrorCode::UnknownServerError,
        }
    }
}

impl ToErrorCode for RequestError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Refused(refusal) => refusal.code(),
            Self::Prepare(error) => error.code(),
            Self::Write(_) => ErrorCode::KafkaStorageError,
            Self::UsedSequence => ErrorCode::OutOfOrderSequenceNumber,
            // The error code must not be retriable, because a retry could reorder batches. The log
            // has no state for this producer, so it may accept any sequence number. The producer's
            // next batch could therefore be appended before the retry of this one.
            Self::TooManyProducers(_) => ErrorCode::PolicyViolation,
            // Clients retry this error at the same leader. `OUT_OF_ORDER_SEQUENCE_NUMBER` would be
            // fatal to a librdkafka producer that the log has only forgotten.
            Self::UnconfirmedSequence => ErrorCode::NotEnoughReplicas,
            Self::NotLeaderBeforeAppend => ErrorCode::NotLeaderOrFollower,
        }
    }
}

impl ToErrorCode for PrepareError {
    fn code(&self) -> ErrorCode {
        match self {
            // This replica cannot accept writes, temporarily or permanently. The client retries,
            // possibly at a new leader.
            Self::GroupFull
            | Self::Truncating
            | Self::DiskFull
            | Self::Backlogged
            | Self::Offline(_)
            | Self::Failed
            | Self::OffsetsExhausted => ErrorCode::KafkaStorageError,
            Self::StaleEpoch { .. } => ErrorCode::NotLeaderOrFollower,
            Self::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            Self::Batch(error) => error.code(),
            Self::Invalid(error) => error.code(),
            Self::Check(_) => ErrorCode::CorruptMessage,
            Self::Producer(error) => error.code(),
        }
    }
}

impl ToErrorCode for BatchError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Truncated { .. } | Self::OldMagic { .. } | Self::NegativeBaseOffset { .. } => {
                ErrorCode::InvalidRecord
            }
            Self::UnknownMagic { .. } | Self::Length { .. } => ErrorCode::CorruptMessage,
        }
    }
}

impl ToErrorCode for ValidateError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NoBatch { .. }
            | Self::OldMagic { .. }
            | Self::SeveralBatches { .. }
            | Self::BaseOffset { .. }
            | Self::OffsetRange { .. }
            | Self::ControlBatch
            | Self::TransactionWithoutProducer
            | Self::MissingSequence { .. }
            | Self::MissingEpoch { .. }
            | Self::DeleteHorizon
            | Self::Decompress(_)
            | Self::Malformed(_)
            | Self::InvalidRecords { .. } => ErrorCode::InvalidRecord,
            Self::Corrupt | Self::Crc { .. } => ErrorCode::CorruptMessage,
            Self::TooLarge { .. } | Self::DecompressedTooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            Self::LogAppendTime | Self::InvalidTimestamps { .. } => ErrorCode::InvalidTimestamp,
            Self::UnknownCompression(_) | Self::ZstdTooEarly => {
                ErrorCode::UnsupportedCompressionType
            }
            Self::Recompress(_) => ErrorCode::UnknownServerError,
        }
    }
}

impl ToErrorCode for ProducerError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            Self::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            Self::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
            // `NotEnoughReplicas` is chosen because it makes producers resend the batch without
            // looking for another leader.
            Self::NotVerified { .. } => ErrorCode::NotEnoughReplicas,
            Self::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}

impl ToErrorCode for ReadError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::Segment { .. } | Self::Lost { .. } | Self::Longer => ErrorCode::KafkaStorageError,
            Self::Records { .. } => ErrorCode::CorruptMessage,
        }
    }
}

impl From<SessionError> for ErrorCode {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::IdNotFound => Self::FetchSessionIdNotFound,
            SessionError::InvalidEpoch => Self::InvalidFetchSessionEpoch,
            SessionError::TopicIdMode => Self::FetchSessionTopicIdError,
        }
    }
}
