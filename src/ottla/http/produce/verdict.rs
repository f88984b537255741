//! What one attempt to write a batch means. Pure.
//!
//! The batches carry no producer id, so a second attempt could write them twice. A batch is
//! therefore sent again only if it is certain that no log has it. Every error that is not listed
//! here leaves the outcome unknown.

use std::time::Duration;

use ottla_client::{RETRY_BACKOFF, Said};
use ottla_storage::Offset;

use super::refusal::{Code, Refusal};
use crate::metadata::mirror::ReadOnly;
use crate::wire::error_code::ErrorCode;
use crate::wire::wording;

/// A request waits this long for a leader, for enough replicas or for the registry.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
/// A request waits only briefly for its quota, because it takes a place that other users need.
pub(super) const QUOTA_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(super) enum Attempt {
    NotSent(String),
    /// The request may have reached the leader.
    Unanswered(String),
    Answered {
        code: ErrorCode,
        base_offset: Option<Offset>,
        message: Option<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Written(Offset),
    /// Send the batch again after [`RETRY_BACKOFF`].
    Again,
    Failed(Refusal),
}

impl Attempt {
    /// Whether the cluster was made read-only, which a switch can still undo.
    pub(super) fn has_met_pause(&self) -> bool {
        matches!(self, Self::Answered { message: Some(message), .. } if is_about_pause(message))
    }

    /// `elapsed` is the time for which the request has written nothing.
    pub(super) fn judge(self, elapsed: Duration) -> Verdict {
        use ErrorCode as E;
        let is_paused = self.has_met_pause();
        let (code, message) = match self {
            Self::NotSent(reason) => return not_written(&reason, elapsed),
            Self::Unanswered(reason) => return unknown(&reason),
            Self::Answered {
                code: E::None,
                base_offset: Some(offset),
                ..
            } => return Verdict::Written(offset),
            Self::Answered { code, message, .. } => (code, message),
        };
        let may_be_appended = wording::may_be_appended(message.as_deref());
        let reason = match message {
            Some(message) => format!("{message} ({})", code.name()),
            None => Said(code).to_string(),
        };
        let refused = |code: Code| {
            Verdict::Failed(code.because(format!("The broker rejected the write: {reason}")))
        };
        match code {
            E::NotLeaderOrFollower | E::UnknownTopicOrPartition | E::UnknownTopicId
                if !may_be_appended =>
            {
                not_written(&reason, elapsed)
            }
            // Only a leader of release 0.1.4 checks the quota for each batch.
            E::NotEnoughReplicas | E::ThrottlingQuotaExceeded => not_written(&reason, elapsed),
            E::PolicyViolation if is_paused => not_written(&reason, elapsed),
            E::TopicAuthorizationFailed | E::PolicyViolation => refused(Code::Denied),
            E::InvalidTopicException => Verdict::Failed(
                Code::Denied.because("This topic is internal, and only the brokers write to it."),
            ),
            E::MessageTooLarge | E::RecordListTooLarge => refused(Code::TooLarge),
            E::InvalidRecord | E::InvalidTimestamp => refused(Code::Invalid),
            _ => unknown(&reason),
        }
    }
}

/// Whether a broker or the registry gives a pause as its reason.
pub(super) fn is_about_pause(message: &str) -> bool {
    message.contains(&ReadOnly::Ordered.to_string())
}

/// The refusal of a request that has met a pause, and that the standby may take instead.
pub(super) fn paused() -> Refusal {
    let reason = ReadOnly::Ordered;
    Code::Unavailable.because(format!("Nothing was written. {reason}"))
}

fn not_written(reason: &str, elapsed: Duration) -> Verdict {
    if elapsed + RETRY_BACKOFF < PATIENCE {
        return Verdict::Again;
    }
    Verdict::Failed(Code::Unavailable.because(format!(
        "The record was not written, and can be sent again: {reason}"
    )))
}

fn unknown(reason: &str) -> Verdict {
    Verdict::Failed(Code::Unknown.because(format!(
        "The outcome is unknown. The record may have been written, so sending it again may write it twice: {reason}"
    )))
}

/// Refuses a request that would have to wait too long for its quota.
pub(super) fn check_quota_wait(wait: Duration, waited: Duration) -> Result<(), Refusal> {
    if waited + wait < QUOTA_PATIENCE {
        return Ok(());
    }
    Err(Refusal {
        retry_after: Some(wait),
        ..Code::OverQuota.because(format!(
            "The record was not written, because the quota producer_byte_rate or request_percentage is used up: \
             send it again in {} ms.",
            wait.as_millis()
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorCode as E;

    fn answered(code: ErrorCode, message: Option<&str>) -> Attempt {
        Attempt::Answered {
            code,
            base_offset: None,
            message: message.map(str::to_owned),
        }
    }

    /// `None` stands for another attempt.
    fn code_after(attempt: &Attempt, elapsed: Duration) -> Option<Code> {
        match attempt.clone().judge(elapsed) {
            Verdict::Failed(refusal) => Some(refusal.code),
            Verdict::Again => None,
            Verdict::Written(offset) => panic!("{attempt:?} has the offset {offset}"),
        }
    }

    #[test]
    fn a_batch_that_no_log_has_is_sent_again_for_a_while() {
        for (attempt, at_last) in [
            (Attempt::NotSent(String::new()), Code::Unavailable),
            (answered(E::NotLeaderOrFollower, None), Code::Unavailable),
            (answered(E::UnknownTopicId, None), Code::Unavailable),
            (
                answered(E::PolicyViolation, Some(&ReadOnly::Ordered.to_string())),
                Code::Unavailable,
            ),
            (answered(E::NotEnoughReplicas, Some("")), Code::Unavailable),
            (
                answered(E::ThrottlingQuotaExceeded, None),
                Code::Unavailable,
            ),
        ] {
            assert_eq!(code_after(&attempt, Duration::ZERO), None, "{attempt:?}");
            assert_eq!(code_after(&attempt, PATIENCE), Some(at_last), "{attempt:?}");
        }
    }

    #[test]
    fn a_batch_that_a_log_may_have_is_never_sent_again() {
        for attempt in [
            Attempt::Unanswered(String::new()),
            answered(E::NotLeaderOrFollower, Some("")),
            answered(E::UnknownTopicOrPartition, Some("")),
            answered(E::RequestTimedOut, None),
            answered(E::NotEnoughReplicasAfterAppend, None),
            answered(E::KafkaStorageError, Some("")),
            answered(E::UnknownServerError, None),
            answered(E::None, None),
        ] {
            let code = code_after(&attempt, Duration::ZERO);
            assert_eq!(code, Some(Code::Unknown), "{attempt:?}");
        }
    }

    #[test]
    fn a_rejection_is_final() {
        for (error, expected) in [
            (E::TopicAuthorizationFailed, Code::Denied),
            (E::PolicyViolation, Code::Denied),
            (E::InvalidTopicException, Code::Denied),
            (E::MessageTooLarge, Code::TooLarge),
            (E::InvalidRecord, Code::Invalid),
        ] {
            let code = code_after(&answered(error, None), Duration::ZERO);
            assert_eq!(code, Some(expected), "{error:?}");
        }
    }
}
