//! The inbox through which requests and notifications reach the coordinator's thread.
//!
//! - The number of requests is limited, and further requests are refused immediately. Notifications
//!   need no limit: each one either reports the end of work that the thread started, or is merged
//!   with an earlier notification of its kind.
//! - Sending never blocks on a full inbox, because a partition's writer sends notifications while
//!   it holds the partition's lock.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_metadata::{MetadataImage, PartitionIndex};
use ottla_platform::sync::{Condvar, Mutex};
use ottla_replica::request::RequestError;
use ottla_storage::Offset;
use tokio::sync::{mpsc, oneshot};

use super::{Job, Machine};
use crate::caller::Caller;
use crate::core::{BatchId, Unserved};

/// The maximum number of requests that may wait for the coordinator's thread. Further requests are
/// refused.
const QUEUED_REQUESTS_MAX: usize = 10_000;

/// The channel for the response to a request.
pub(super) type ResponseSender<M> = oneshot::Sender<Result<<M as Machine>::Response, Unserved>>;

/// A request that waits for the coordinator's thread, with the channel for its response.
#[derive(Debug)]
pub(super) struct QueuedRequest<M: Machine> {
    pub(super) partition: PartitionIndex,
    pub(super) request: M::Request,
    pub(super) caller: Option<Caller>,
    pub(super) to: ResponseSender<M>,
}

impl<M: Machine> QueuedRequest<M> {
    pub(super) fn refuse(self, why: Unserved) {
        // Sending fails only if the caller has stopped waiting.
        let _ = self.to.send(Err(why));
    }
}

/// The result of appending a batch.
#[derive(Debug)]
pub(super) struct AppendResult {
    pub(super) partition: PartitionIndex,
    /// A token that shows whether the shard that wrote the batch is still loaded. If it is not,
    /// this result is ignored.
    pub(super) life: Weak<()>,
    pub(super) batch: BatchId,
    /// The offset after the batch's last record, or the reason why the append failed.
    pub(super) end: Result<Offset, RequestError>,
}

/// New cluster metadata and settings for the coordinator's thread.
#[derive(Debug)]
pub(super) struct MetadataUpdate<M: Machine> {
    pub(super) image: Arc<MetadataImage>,
    /// The names of newly deleted topics. The list can also contain placeholder names. A deleted
    /// topic's committed offsets are stored under such a name while the topic can still be
    /// restored, and the name is listed here when the topic is restored or purged.
    pub(super) deleted: Vec<Arc<str>>,
    /// Whether the shards must be notified of this update, for example because topics were created,
    /// deleted or expanded.
    pub(super) concerns_shards: bool,
    pub(super) settings: M::Settings,
}

/// The contents of the inbox, which the thread takes all at once.
#[derive(Debug, Default)]
pub(super) struct Inputs<M: Machine> {
    pub(super) requests: VecDeque<QueuedRequest<M>>,
    pub(super) append_results: Vec<AppendResult>,
    pub(super) finished_jobs: Vec<Job<M>>,
    /// The partitions that the thread must look at again, for example because the local replica has
    /// changed or a load is unfinished.
    pub(super) changed: BTreeSet<PartitionIndex>,
    pub(super) metadata_update: Option<MetadataUpdate<M>>,
    pub(super) is_stopping: bool,
    /// How many requests the coordinator's thread has taken from the inbox but not handled yet,
    /// according to its last report. They still count towards `QUEUED_REQUESTS_MAX`.
    taken_count: usize,
}

impl<M: Machine> Inputs<M> {
    fn is_empty(&self) -> bool {
        self.requests.is_empty()
            && self.append_results.is_empty()
            && self.finished_jobs.is_empty()
            && self.changed.is_empty()
            && self.metadata_update.is_none()
            && !self.is_stopping
    }
}

/// The thread's input queue.
#[derive(Debug)]
pub(super) struct Inbox<M: Machine> {
    inputs: Mutex<Inputs<M>>,
    wakeup: Condvar,
    /// The channel on which the shards send out work that must run outside the coordinator's
    /// thread.
    pub(super) jobs: mpsc::UnboundedSender<Job<M>>,
}

impl<M: Machine> Inbox<M> {
    pub(super) fn new(jobs: mpsc::UnboundedSender<Job<M>>) -> Self {
        Self {
            inputs: Mutex::default(),
            wakeup: Condvar::new(),
            jobs,
        }
    }

    /// Changes the inputs with `put`, and wakes the thread.
    fn post(&self, put: impl FnOnce(&mut Inputs<M>)) {
        put(&mut self.inputs.lock());
        self.wakeup.notify_one();
    }

    /// Queues a request for the coordinator's thread.
    ///
    /// # Errors
    /// The inbox is full, or the thread is stopping.
    pub(super) fn push_request(&self, queued: QueuedRequest<M>) -> Result<(), Unserved> {
        let mut inputs = self.inputs.lock();
        if inputs.is_stopping {
            return Err(Unserved::NotCoordinator);
        }
        if inputs.requests.len() + inputs.taken_count >= QUEUED_REQUESTS_MAX {
            return Err(Unserved::NotAvailable);
        }
        inputs.requests.push_back(queued);
        drop(inputs);
        self.wakeup.notify_one();
        Ok(())
    }

    pub(super) fn push_append_result(&self, appended: AppendResult) {
        self.post(|inputs| inputs.append_results.push(appended));
    }

    pub(super) fn push_finished_job(&self, job: Job<M>) {
        // Drop the job if the thread is stopping. A job holds an `Arc` of the inbox, so a job that
        // stayed in the inbox would form a reference cycle and leak.
        self.post(|inputs| {
            inputs
                .finished_jobs
                .extend((!inputs.is_stopping).then_some(job));
        });
    }

    pub(super) fn mark_partition_changed(&self, partition: PartitionIndex) {
        self.post(|inputs| {
            inputs.changed.insert(partition);
        });
    }

    pub(super) fn push_metadata_update(&self, update: MetadataUpdate<M>) {
        self.post(|inputs| match &mut inputs.metadata_update {
            Some(waiting) => {
                waiting.image = update.image;
                waiting.deleted.extend(update.deleted);
                waiting.concerns_shards |= update.concerns_shards;
                waiting.settings = update.settings;
            }
            None => inputs.metadata_update = Some(update),
        });
    }

    pub(super) fn request_stop(&self) {
        self.post(|inputs| inputs.is_stopping = true);
    }

    pub(super) fn has_input(&self) -> bool {
        !self.inputs.lock().is_empty()
    }

    /// Takes the contents of the inbox, waiting up to `wait` while it is empty. `taken_count` is
    /// the number of requests that the thread has taken earlier and not handled yet.
    pub(super) fn receive(&self, wait: Duration, taken_count: usize) -> Inputs<M> {
        let mut inputs = self.inputs.lock();
        inputs.taken_count = taken_count;
        let mut inputs = self
            .wakeup
            .wait_timeout_while(inputs, wait, |inputs| inputs.is_empty());

        let is_stopping = inputs.is_stopping;
        let taken = std::mem::take(&mut *inputs);
        inputs.is_stopping = is_stopping;
        inputs.taken_count = taken_count;
        taken
    }
}
