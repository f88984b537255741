//! How a mirror changes a partition that this broker leads (decision 0037).

use bytes::Bytes;
use ottla_storage::{LeaderEpoch, Offset};
use tokio::sync::oneshot;

use super::Replica;
use super::driver::Event;

/// One change of a mirrored log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Appends batches of the source as they are.
    Append(Bytes),
    /// Drops the records below the source's log start. If that is beyond the log's end, the log begins anew there.
    StartAt(Offset),
    /// Sets the records from this offset on aside, in a reversal.
    SetAside(Offset),
}

/// Why a step was not taken, or only in part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotTaken {
    /// The partition is not as the mirror saw it, or its files are not ready yet.
    Outdated,
    /// The disk does not take it now.
    Disk(String),
    /// The bytes are not batches that can follow the log's last one.
    Invalid(String),
}

/// A step on its way to the partition's writer.
#[derive(Debug)]
pub(crate) struct Asked {
    pub(crate) step: Step,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) log_end: Offset,
    pub(crate) done: oneshot::Sender<Result<(), NotTaken>>,
}

impl Replica {
    /// Takes a step if this broker still leads in `leader_epoch` and the log still ends at `log_end`. The view then shows it.
    ///
    /// # Errors
    /// [`NotTaken`].
    pub async fn mirror(
        &self,
        leader_epoch: LeaderEpoch,
        log_end: Offset,
        step: Step,
    ) -> Result<(), NotTaken> {
        let (done, answer) = oneshot::channel();
        self.post(Event::Mirror(Box::new(Asked {
            step,
            leader_epoch,
            log_end,
            done,
        })));
        answer.await.unwrap_or(Err(NotTaken::Outdated))
    }
}
