//! The interface through which a mirror copies another cluster's partition into a partition that
//! this broker leads (decision 0037).

use bytes::Bytes;
use ottla_storage::{LeaderEpoch, Offset};
use tokio::sync::oneshot;

use super::Replica;
use super::driver::Event;

/// One change of a mirrored log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Appends the source's batches unchanged.
    Append(Bytes),
    /// Deletes the records below the source's log start. If that offset is beyond the log's end,
    /// the log restarts there, empty.
    StartAt(Offset),
    /// Truncates the log at this offset when the direction of mirroring is reversed. The removed
    /// records are kept in renamed files.
    SetAside(Offset),
}

/// The reason why a mirror's change to the log failed, wholly or in part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotTaken {
    /// The partition's current state does not allow the change. For example, its leader epoch has
    /// changed, or its log is not ready yet.
    Outdated,
    /// The change cannot be written to the disk at the moment.
    Disk(String),
    /// The bytes are not valid batches, or cannot follow the log's last batch.
    Invalid(String),
}

/// A mirror's queued change to the log, with the expected leader epoch and log end, and the channel
/// for the result.
#[derive(Debug)]
pub(crate) struct MirrorChangeRequest {
    pub(crate) step: Step,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) log_end: Offset,
    pub(crate) done: oneshot::Sender<Result<(), NotTaken>>,
}

impl Replica {
    /// Applies `step` if this broker still leads in `leader_epoch` and the log still ends at
    /// `log_end`. On return, `Replica::view` shows the result.
    ///
    /// # Errors
    /// Returns [`NotTaken`] if the step was not applied, or was applied only in part.
    pub async fn mirror(
        &self,
        leader_epoch: LeaderEpoch,
        log_end: Offset,
        step: Step,
    ) -> Result<(), NotTaken> {
        let (done, answer) = oneshot::channel();
        self.post_event(Event::Mirror(Box::new(MirrorChangeRequest {
            step,
            leader_epoch,
            log_end,
            done,
        })));
        answer.await.unwrap_or(Err(NotTaken::Outdated))
    }
}
