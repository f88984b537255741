//! Tracks the uncommitted batches of one coordinator partition, and the requests that wait for the
//! batches to be committed.
//!
//! Batches are committed in the order of their ids, so waiting for one batch also means waiting for
//! all earlier batches.

use std::collections::{BTreeMap, VecDeque};

use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;

use super::BatchId;

#[derive(Clone, Debug)]
struct UncommittedBatch<Contents> {
    id: BatchId,
    /// The changes that take effect when the batch is committed. `None` if the log has refused the
    /// batch.
    contents: Option<Contents>,
    record_count: usize,
    /// The offset after the batch's last record. `None` until the batch is appended, and 0 if the
    /// log has refused it.
    end: Option<Offset>,
}

/// The batches that became committed when the high watermark advanced.
#[derive(Debug)]
pub struct Reached<Contents, Waiter> {
    /// The id of the newest batch that became committed.
    pub last: BatchId,
    /// The contents of the batches in order, except for batches that the log has refused.
    pub contents: Vec<Contents>,
    /// The requests that were waiting for these batches, in batch order.
    pub waiters: Vec<Waiter>,
}

/// The queue of uncommitted batches. `Contents` holds the changes that take effect when a batch is
/// committed.
#[derive(Clone, Debug)]
pub struct Uncommitted<Contents, Waiter> {
    batches: VecDeque<UncommittedBatch<Contents>>,
    next: BatchId,
    record_count: usize,
    waiters: BTreeMap<BatchId, Vec<Waiter>>,
    /// The time at which each batch's waiters time out. The queue is sorted by time, because all
    /// waiters have the same timeout.
    timeouts: VecDeque<(MonoMillis, BatchId)>,
}

impl<Contents, Waiter> Default for Uncommitted<Contents, Waiter> {
    fn default() -> Self {
        Self {
            batches: VecDeque::new(),
            next: BatchId::default(),
            record_count: 0,
            waiters: BTreeMap::new(),
            timeouts: VecDeque::new(),
        }
    }
}

impl<Contents, Waiter> Uncommitted<Contents, Waiter> {
    /// The id that the next batch will get. Waiters can register for that batch before it is
    /// pushed.
    pub(crate) fn next(&self) -> BatchId {
        self.next
    }

    /// The id of the newest uncommitted batch.
    pub fn last(&self) -> Option<BatchId> {
        self.batches.back().map(|batch| batch.id)
    }

    /// The number of records in all uncommitted batches.
    pub(crate) fn record_count(&self) -> usize {
        self.record_count
    }

    /// Adds a batch to the end of the queue, and returns its id.
    pub fn push(&mut self, contents: Contents, record_count: usize) -> BatchId {
        let id = self.next;
        self.next = BatchId(id.0 + 1);
        self.record_count += record_count;
        self.batches.push_back(UncommittedBatch {
            id,
            contents: Some(contents),
            record_count,
            end: None,
        });
        id
    }

    /// Registers a waiter for a batch. All waiters of a batch time out together, at the `until` of
    /// the first waiter.
    pub fn wait(&mut self, id: BatchId, until: MonoMillis, waiter: Waiter) {
        let waiters = self.waiters.entry(id).or_default();
        if waiters.is_empty() {
            self.timeouts.push_back((until, id));
        }
        waiters.push(waiter);
    }

    fn batch_mut(&mut self, id: BatchId) -> Option<&mut UncommittedBatch<Contents>> {
        self.batches.iter_mut().find(|batch| batch.id == id)
    }

    /// Records that the batch has been appended to the log. `end` is the batch's last offset plus
    /// one.
    pub fn appended(&mut self, id: BatchId, end: Offset) {
        if let Some(batch) = self.batch_mut(id) {
            batch.end = Some(end);
        }
    }

    /// Marks the batch as refused by the log, and returns its contents. The requests that wait for
    /// the batch stay queued. The method `committed` returns them once all earlier batches are
    /// committed.
    pub(crate) fn refused(&mut self, id: BatchId) -> Option<Contents> {
        let batch = self.batch_mut(id)?;
        batch.end = Some(Offset::ZERO);
        batch.contents.take()
    }

    /// The requests that are waiting for the batch `id` to be committed.
    pub(crate) fn waiters_mut(&mut self, id: BatchId) -> impl Iterator<Item = &mut Waiter> {
        self.waiters.get_mut(&id).into_iter().flatten()
    }

    /// Removes the batches below `high_watermark` and returns them with their waiters. Returns
    /// `None` if there are no such batches.
    pub fn committed(&mut self, high_watermark: Offset) -> Option<Reached<Contents, Waiter>> {
        let is_committed = |batch: &mut UncommittedBatch<Contents>| {
            batch.end.is_some_and(|end| end <= high_watermark)
        };
        let mut last = None;
        let mut contents = Vec::new();
        while let Some(batch) = self.batches.pop_front_if(is_committed) {
            self.record_count -= batch.record_count;
            contents.extend(batch.contents);
            last = Some(batch.id);
        }
        let last = last?;
        let later = self.waiters.split_off(&BatchId(last.0 + 1));
        let due = std::mem::replace(&mut self.waiters, later);
        self.timeouts.retain(|(_, id)| *id > last);
        Some(Reached {
            last,
            contents,
            waiters: due.into_values().flatten().collect(),
        })
    }

    /// Removes and returns the waiters that have timed out.
    pub fn overdue(&mut self, now: MonoMillis) -> Vec<Waiter> {
        let mut overdue = Vec::new();
        while let Some((_, id)) = self.timeouts.pop_front_if(|(until, _)| *until <= now) {
            overdue.extend(self.waiters.remove(&id).into_iter().flatten());
        }
        overdue
    }

    /// The time at which the next waiter times out.
    pub fn next_deadline(&self) -> Option<MonoMillis> {
        self.timeouts.front().map(|(until, _)| *until)
    }
}
