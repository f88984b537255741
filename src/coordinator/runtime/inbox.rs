//! What the coordinator's thread has to see to.
//!
//! - Requests are bounded: one that finds no room is refused at once. Everything else is the end of work that the thread
//!   began, or is kept once however often it is said.
//! - Whoever tells never waits: a partition's writer tells under its lock.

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

/// Requests that may wait for the thread.
const ASKS_MAX: usize = 10_000;

/// Where the answer to a request goes.
pub(super) type ReplyTo<M> = oneshot::Sender<Result<<M as Machine>::Response, Unserved>>;

/// A client's request.
#[derive(Debug)]
pub(super) struct Asked<M: Machine> {
    pub(super) partition: PartitionIndex,
    pub(super) request: M::Request,
    pub(super) caller: Option<Caller>,
    pub(super) to: ReplyTo<M>,
}

impl<M: Machine> Asked<M> {
    pub(super) fn refuse(self, why: Unserved) {
        // Who does not wait any more needs no answer.
        let _ = self.to.send(Err(why));
    }
}

/// A batch is appended, or was refused.
#[derive(Debug)]
pub(super) struct Appended {
    pub(super) partition: PartitionIndex,
    /// Of the shard that wrote it: what an earlier one began means nothing.
    pub(super) life: Weak<()>,
    pub(super) batch: BatchId,
    /// Where it ends in the log.
    pub(super) end: Result<Offset, RequestError>,
}

/// The cluster's metadata, and which topics are no more since the last time.
#[derive(Debug)]
pub(super) struct News<M: Machine> {
    pub(super) image: Arc<MetadataImage>,
    pub(super) deleted: Vec<Arc<str>>,
    /// Whether topics came, went or grew, the feature level fell, or the cluster became read-only or writable.
    pub(super) concerns_shards: bool,
    pub(super) settings: M::Settings,
}

/// Everything there was to see to.
#[derive(Debug, Default)]
pub(super) struct Mail<M: Machine> {
    pub(super) asked: VecDeque<Asked<M>>,
    pub(super) appended: Vec<Appended>,
    pub(super) done: Vec<Job<M>>,
    /// Partitions to look at.
    pub(super) changed: BTreeSet<PartitionIndex>,
    pub(super) news: Option<News<M>>,
    pub(super) is_stopping: bool,
    /// The requests that the thread has left undecided in its last turn.
    taken_count: usize,
}

impl<M: Machine> Mail<M> {
    fn is_empty(&self) -> bool {
        self.asked.is_empty()
            && self.appended.is_empty()
            && self.done.is_empty()
            && self.changed.is_empty()
            && self.news.is_none()
            && !self.is_stopping
    }
}

/// Where the thread's work comes in.
#[derive(Debug)]
pub(super) struct Inbox<M: Machine> {
    mail: Mutex<Mail<M>>,
    came: Condvar,
    /// Where its shards' work goes out.
    pub(super) jobs: mpsc::UnboundedSender<Job<M>>,
}

impl<M: Machine> Inbox<M> {
    pub(super) fn new(jobs: mpsc::UnboundedSender<Job<M>>) -> Self {
        Self {
            mail: Mutex::default(),
            came: Condvar::new(),
            jobs,
        }
    }

    fn put(&self, put: impl FnOnce(&mut Mail<M>)) {
        put(&mut self.mail.lock());
        self.came.notify_one();
    }

    /// # Errors
    /// There is no room for it, or the thread stops.
    pub(super) fn ask(&self, asked: Asked<M>) -> Result<(), Unserved> {
        let mut mail = self.mail.lock();
        if mail.is_stopping {
            return Err(Unserved::NotCoordinator);
        }
        if mail.asked.len() + mail.taken_count >= ASKS_MAX {
            return Err(Unserved::NotAvailable);
        }
        mail.asked.push_back(asked);
        drop(mail);
        self.came.notify_one();
        Ok(())
    }

    pub(super) fn appended(&self, appended: Appended) {
        self.put(|mail| mail.appended.push(appended));
    }

    pub(super) fn job_done(&self, job: Job<M>) {
        // A job holds the inbox, so one that nobody takes out would keep it for ever.
        self.put(|mail| mail.done.extend((!mail.is_stopping).then_some(job)));
    }

    pub(super) fn changed(&self, partition: PartitionIndex) {
        self.put(|mail| {
            mail.changed.insert(partition);
        });
    }

    pub(super) fn news(&self, news: News<M>) {
        self.put(|mail| match &mut mail.news {
            Some(waiting) => {
                waiting.image = news.image;
                waiting.deleted.extend(news.deleted);
                waiting.concerns_shards |= news.concerns_shards;
                waiting.settings = news.settings;
            }
            None => mail.news = Some(news),
        });
    }

    pub(super) fn stop(&self) {
        self.put(|mail| mail.is_stopping = true);
    }

    pub(super) fn has_mail(&self) -> bool {
        !self.mail.lock().is_empty()
    }

    /// Everything that came, as soon as something has or after `wait`. The thread still has `undecided` requests from before.
    pub(super) fn take(&self, wait: Duration, undecided: usize) -> Mail<M> {
        let mut mail = self.mail.lock();
        mail.taken_count = undecided;
        let mut mail = self
            .came
            .wait_timeout_while(mail, wait, |mail| mail.is_empty());

        let is_stopping = mail.is_stopping;
        let taken = std::mem::take(&mut *mail);
        mail.is_stopping = is_stopping;
        mail.taken_count = undecided;
        taken
    }
}
