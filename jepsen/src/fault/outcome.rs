//! Decides whether an error proves that an operation had no effect, or leaves its outcome unknown.
//!
//! Pure. A wrong `fail` would make the checker report an aborted read in a healthy log, so any
//! doubt gives `info`. For example, a leader that is deposed while a record waits for its followers
//! answers `NOT_LEADER_OR_FOLLOWER`, but the record may survive.

use ottla::wire::error_code::ErrorCode;

use super::client::CallError;
use crate::history::{Datum, Kind};

/// Why an operation did not succeed.
#[derive(Debug, thiserror::Error)]
pub(super) enum OperationError {
    /// The partition has no known leader, so nothing was sent.
    #[error("no leader is known")]
    NoLeader,
    /// No answer.
    #[error(transparent)]
    Call(CallError),
    /// The node refused.
    #[error("{}", .0.name())]
    Refused(ErrorCode),
}

/// The error codes that a broker returns only if it appended nothing.
const NOTHING_WRITTEN: [ErrorCode; 12] = [
    ErrorCode::NotEnoughReplicas,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::InvalidTopicException,
    ErrorCode::InvalidRequiredAcks,
    ErrorCode::InvalidRecord,
    ErrorCode::InvalidTimestamp,
    ErrorCode::CorruptMessage,
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
    ErrorCode::UnsupportedVersion,
    ErrorCode::OutOfOrderSequenceNumber,
];

impl OperationError {
    /// The outcome of a send that failed with this error.
    pub(super) fn of_send(&self) -> Kind {
        let is_proof = match self {
            Self::NoLeader | Self::Call(CallError::Connect(_)) => true,
            Self::Call(_) => false,
            Self::Refused(code) => NOTHING_WRITTEN.contains(code),
        };
        if is_proof { Kind::Fail } else { Kind::Info }
    }

    /// The error as the history records it.
    pub(super) fn datum(&self) -> Datum {
        Datum::Text(self.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_what_proves_that_nothing_was_written_fails() {
        let broken = || io::Error::from(io::ErrorKind::ConnectionReset);
        let proofs = [
            OperationError::NoLeader,
            OperationError::Call(CallError::Connect(broken())),
            OperationError::Refused(ErrorCode::NotEnoughReplicas),
            OperationError::Refused(ErrorCode::UnknownTopicId),
        ];
        let doubts = [
            OperationError::Call(CallError::Broken(broken())),
            OperationError::Call(CallError::Late(Duration::ZERO)),
            OperationError::Call(CallError::Garbled(String::new())),
            OperationError::Refused(ErrorCode::RequestTimedOut),
            OperationError::Refused(ErrorCode::NotEnoughReplicasAfterAppend),
            OperationError::Refused(ErrorCode::NotLeaderOrFollower),
            OperationError::Refused(ErrorCode::KafkaStorageError),
            OperationError::Refused(ErrorCode::UnknownServerError),
        ];
        assert!(proofs.iter().all(|error| error.of_send() == Kind::Fail));
        assert!(doubts.iter().all(|error| error.of_send() == Kind::Info));
    }
}
