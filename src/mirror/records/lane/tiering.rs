//! A lane's requests to tiered storage. The lane never waits for a response, because its feed
//! serves other partitions too.

use std::time::Duration;

use ottla_broker::remote::{Answer, Call, Remote};
use ottla_config::TopicConfig;
use ottla_replica::ReplicaKey;
use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::Lane;
use crate::records::progress::Log;

/// The maximum size of a portion. A lane requests an upload after each portion, and copies one more
/// portion while that upload runs.
const PORTION_BYTES_MAX: u32 = 256 << 20;
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct TieringCalls {
    portion_bytes: u64,
    /// The bytes that were appended since the current portion began.
    appended_bytes: u64,
    upload: Request,
    start: Request,
}

impl TieringCalls {
    pub(super) fn configure(&mut self, config: &TopicConfig) {
        self.portion_bytes = config.segment_size.min(PORTION_BYTES_MAX).into();
    }

    pub(super) fn appended(&mut self, bytes: usize) {
        self.appended_bytes += bytes as u64;
    }
}

/// Tracks one kind of call to tiered storage. At most one such call is in flight.
#[derive(Default)]
struct Request {
    answer: Option<oneshot::Receiver<Result<(), String>>>,
    /// The time and the reason, if the last completed call has failed.
    failure: Option<(MonoMillis, String)>,
}

impl Request {
    /// Sends the call, unless the last one is still in flight or has just failed. Returns whether
    /// the call was sent.
    fn send(&mut self, remote: &Remote, call: impl FnOnce(Answer<()>) -> Call) -> bool {
        let now = clock::mono();
        match self.answer.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return false,
            Some(Ok(result)) => self.failure = result.err().map(|reason| (now, reason)),
            Some(Err(TryRecvError::Closed)) | None => {}
        }
        let (answer, answered) = oneshot::channel();
        let is_due = self
            .failure
            .as_ref()
            .is_none_or(|(at, _)| now.since(*at) >= RETRY_AFTER);
        let is_sent = is_due
            && remote
                .calls
                .get()
                .is_some_and(|calls| calls.try_send(call(answer)).is_ok());
        self.answer = is_sent.then_some(answered);
        is_sent
    }
}

impl Lane {
    /// Asks the controller to move the start of a tiered log. Returns whether the log still starts
    /// earlier.
    pub(crate) fn record_start(&self, log: &Log, start: Offset) -> bool {
        let is_needed = log.remote_end.is_some() && start > log.start;
        if is_needed {
            let call =
                |answer| Call::StartAt(self.replica.key(), self.leader_epoch(), start, answer);
            self.tiering_calls
                .borrow_mut()
                .start
                .send(&self.broker.remote, call);
        }
        is_needed
    }

    /// Asks for an upload if a portion is full, and returns whether the next fetch has to wait for
    /// the store.
    pub(crate) fn awaits_store(&self, log: &Log) -> bool {
        let mut calls = self.tiering_calls.borrow_mut();
        let call = |answer| Call::Upload(self.replica.key(), answer);
        if log.remote_end.is_some()
            && calls.appended_bytes >= calls.portion_bytes
            && calls.upload.send(&self.broker.remote, call)
            && calls.upload.failure.is_none()
        {
            calls.appended_bytes = 0;
        }
        self.is_ahead_of_uploads(&calls, log) || self.doubts_remote_log()
    }

    /// Whether the lane has to wait for its uploads. A copy that has caught up never waits, just
    /// like the producers of a tiered topic.
    pub(super) fn is_ahead_of_uploads(&self, calls: &TieringCalls, log: &Log) -> bool {
        log.remote_end.is_some()
            && calls.appended_bytes >= calls.portion_bytes
            && self.state().progress.is_catching_up(clock::wall(), log)
    }

    /// T4: whether the object store may have records that the metadata do not list. If so, nothing
    /// may be written to the partition.
    pub(super) fn doubts_remote_log(&self) -> bool {
        let image = self.broker.metadata.load();
        let ReplicaKey { topic, partition } = self.replica.key();
        self.replica.is_tiered()
            && (image.may_have_forgotten_uploads(topic, partition)
                || image.remote().is_overtaken(topic, partition))
    }

    /// Why the store keeps the partition from being copied. Uploads that are merely slow show as
    /// lag.
    pub(super) fn store_fault(&self, log: &Log) -> Option<String> {
        if self.doubts_remote_log() {
            return Some("the object store may have records that the metadata does not list: see `ottla remote status`".to_owned());
        }
        let calls = self.tiering_calls.borrow();
        let (_, reason) = calls.upload.failure.as_ref()?;
        self.is_ahead_of_uploads(&calls, log).then(|| {
            format!("the copy would fill the disk, because its uploads fail ({reason}): see `ottla remote status`")
        })
    }
}
