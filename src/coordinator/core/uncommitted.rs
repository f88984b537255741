//! The batches of a shard that are not committed yet, and who waits for each.
//!
//! Batches are committed in the order of their numbers, so waiting for one is waiting for all before it.

use std::collections::{BTreeMap, VecDeque};

use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;

use super::BatchId;

#[derive(Clone, Debug)]
struct Batch<Contents> {
    id: BatchId,
    /// `None` once the log has refused it.
    contents: Option<Contents>,
    record_count: usize,
    /// Where it ends, once it is appended.
    end: Option<Offset>,
}

/// What a new high watermark has committed.
#[derive(Debug)]
pub struct Reached<Contents, Waiter> {
    /// The last of the batches.
    pub last: BatchId,
    /// Of each batch, in order.
    pub contents: Vec<Contents>,
    /// Who waited for them, in order.
    pub waiters: Vec<Waiter>,
}

/// `Contents` is what takes effect when a batch is committed.
#[derive(Clone, Debug)]
pub struct Uncommitted<Contents, Waiter> {
    batches: VecDeque<Batch<Contents>>,
    next: BatchId,
    record_count: usize,
    waiters: BTreeMap<BatchId, Vec<Waiter>>,
    /// In the order of the moments, because everybody waits equally long.
    patience: VecDeque<(MonoMillis, BatchId)>,
}

impl<Contents, Waiter> Default for Uncommitted<Contents, Waiter> {
    fn default() -> Self {
        Self {
            batches: VecDeque::new(),
            next: BatchId::default(),
            record_count: 0,
            waiters: BTreeMap::new(),
            patience: VecDeque::new(),
        }
    }
}

impl<Contents, Waiter> Uncommitted<Contents, Waiter> {
    /// The number that the next batch gets. It can be waited for already.
    pub fn next(&self) -> BatchId {
        self.next
    }

    /// The last batch that is on its way.
    pub fn last(&self) -> Option<BatchId> {
        self.batches.back().map(|batch| batch.id)
    }

    /// The records of all batches that are on their way.
    pub fn record_count(&self) -> usize {
        self.record_count
    }

    /// Adds the next batch.
    pub fn push(&mut self, contents: Contents, record_count: usize) -> BatchId {
        let id = self.next;
        self.next = BatchId(id.0 + 1);
        self.record_count += record_count;
        self.batches.push_back(Batch {
            id,
            contents: Some(contents),
            record_count,
            end: None,
        });
        id
    }

    /// Lets somebody wait for a batch. All who wait for it give up at the `until` of the first.
    pub fn wait(&mut self, id: BatchId, until: MonoMillis, waiter: Waiter) {
        let waiters = self.waiters.entry(id).or_default();
        if waiters.is_empty() {
            self.patience.push_back((until, id));
        }
        waiters.push(waiter);
    }

    fn find(&mut self, id: BatchId) -> Option<&mut Batch<Contents>> {
        self.batches.iter_mut().find(|batch| batch.id == id)
    }

    /// The batch is in the log.
    pub fn appended(&mut self, id: BatchId, end: Offset) {
        if let Some(batch) = self.find(id) {
            batch.end = Some(end);
        }
    }

    /// The batch will never be in the log: returns its contents. Its waiters go on once the batches before it are committed.
    pub fn refused(&mut self, id: BatchId) -> Option<Contents> {
        let batch = self.find(id)?;
        batch.end = Some(Offset::ZERO);
        batch.contents.take()
    }

    /// Who waits for this batch.
    pub fn waiters_mut(&mut self, id: BatchId) -> impl Iterator<Item = &mut Waiter> {
        self.waiters.get_mut(&id).into_iter().flatten()
    }

    /// Takes out what lies below `high_watermark`, if anything does.
    pub fn committed(&mut self, high_watermark: Offset) -> Option<Reached<Contents, Waiter>> {
        let is_committed =
            |batch: &mut Batch<Contents>| batch.end.is_some_and(|end| end <= high_watermark);
        let (mut last, mut contents) = (None, Vec::new());
        while let Some(batch) = self.batches.pop_front_if(is_committed) {
            self.record_count -= batch.record_count;
            contents.extend(batch.contents);
            last = Some(batch.id);
        }
        let last = last?;
        let later = self.waiters.split_off(&BatchId(last.0 + 1));
        let due = std::mem::replace(&mut self.waiters, later);
        self.patience.retain(|(_, id)| *id > last);
        Some(Reached {
            last,
            contents,
            waiters: due.into_values().flatten().collect(),
        })
    }

    /// Takes out who has waited for too long.
    pub fn overdue(&mut self, now: MonoMillis) -> Vec<Waiter> {
        let mut overdue = Vec::new();
        while let Some((_, id)) = self.patience.pop_front_if(|(until, _)| *until <= now) {
            overdue.extend(self.waiters.remove(&id).into_iter().flatten());
        }
        overdue
    }

    /// When the next waiter is overdue.
    pub fn next_deadline(&self) -> Option<MonoMillis> {
        self.patience.front().map(|(until, _)| *until)
    }
}
