//! Which batches of a request are still to be sent, and what became of the others. Pure.
//!
//! A partition has one batch on its way at a time. After a batch that the client may send again,
//! none of the partition's later ones is sent, so that a retry keeps their order.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use ottla_storage::Offset;

use super::batches::Batch;
use super::refusal::{Code, Refusal};
use crate::metadata::PartitionIndex;

/// What became of one record. The records of a batch share their refusal.
pub(super) type Outcome = Result<(PartitionIndex, Offset), Rc<Refusal>>;

#[derive(Debug, Default)]
pub(super) struct Progress {
    waiting: BTreeMap<PartitionIndex, VecDeque<Batch>>,
    /// By the position of the record in the request.
    outcomes: BTreeMap<usize, Outcome>,
}

impl Progress {
    pub(super) fn new(batches: Vec<Batch>) -> Self {
        let mut progress = Self::default();
        for batch in batches {
            let queue = progress.waiting.entry(batch.partition).or_default();
            queue.push_back(batch);
        }
        progress
    }

    /// The batches to send now.
    pub(super) fn due(&self) -> impl Iterator<Item = &Batch> {
        self.waiting.values().filter_map(VecDeque::front)
    }

    /// Records the base offset or the refusal of the partition's due batch.
    pub(super) fn settle(&mut self, partition: PartitionIndex, result: Result<Offset, Refusal>) {
        let Some(batch) = self
            .waiting
            .get_mut(&partition)
            .and_then(VecDeque::pop_front)
        else {
            return;
        };
        let result = result.map_err(Rc::new);
        for (position, delta) in batch.positions.into_iter().zip(0..) {
            let outcome = result
                .clone()
                .map(|base| (partition, base.saturating_add(delta)));
            self.outcomes.insert(position, outcome);
        }
        let Err(refusal) = result else {
            return;
        };
        match refusal.code {
            Code::Unavailable => self.abandon(partition, &refusal),
            Code::Unknown => self.abandon(
                partition,
                &not_sent("an earlier record of its partition is unconfirmed"),
            ),
            _ => {}
        }
    }

    /// The outcomes in the order of the request. Batches that still wait were not written.
    pub(super) fn finish(self) -> Vec<Outcome> {
        self.refuse_rest(&not_sent("the request has run out of time"))
    }

    /// Like [`Self::finish`], with another reason for the batches that still wait.
    pub(super) fn refuse_rest(mut self, refusal: &Rc<Refusal>) -> Vec<Outcome> {
        while let Some(partition) = self.waiting.keys().next().copied() {
            self.abandon(partition, refusal);
        }
        self.outcomes.into_values().collect()
    }

    fn abandon(&mut self, partition: PartitionIndex, refusal: &Rc<Refusal>) {
        let batches = self.waiting.remove(&partition).unwrap_or_default();
        for position in batches.into_iter().flat_map(|batch| batch.positions) {
            self.outcomes.insert(position, Err(refusal.clone()));
        }
    }
}

fn not_sent(reason: &str) -> Rc<Refusal> {
    Rc::new(Code::Unavailable.because(format!(
        "The record was not written, and can be sent again: {reason}."
    )))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn index(number: i32) -> PartitionIndex {
        PartitionIndex::from_wire(number).unwrap()
    }

    /// Partition 0 has the records 0 and 2 in one batch and 3 in the next. Partition 1 has the
    /// record 1.
    fn progress() -> Progress {
        let batch = |partition, positions: &[usize]| Batch {
            partition: index(partition),
            bytes: Bytes::new(),
            positions: positions.to_vec(),
        };
        Progress::new(vec![batch(0, &[0, 2]), batch(0, &[3]), batch(1, &[1])])
    }

    fn finish(progress: Progress) -> Vec<Result<(i32, i64), Code>> {
        let plain = |outcome: Outcome| match outcome {
            Ok((partition, offset)) => Ok((partition.get(), offset.get())),
            Err(refusal) => Err(refusal.code),
        };
        progress.finish().into_iter().map(plain).collect()
    }

    #[test]
    fn each_record_gets_its_own_offset_in_the_order_of_the_request() {
        let mut progress = progress();
        for (partition, base) in [(1, 7), (0, 10), (0, 20)] {
            progress.settle(index(partition), Ok(Offset::from_wire(base).unwrap()));
        }
        assert_eq!(progress.due().count(), 0);
        assert_eq!(
            finish(progress),
            [Ok((0, 10)), Ok((1, 7)), Ok((0, 11)), Ok((0, 20))]
        );
    }

    #[test]
    fn no_batch_overtakes_one_that_the_client_may_send_again() {
        for (code, is_next_due, of_next) in [
            (Code::Unknown, false, Code::Unavailable),
            (Code::Unavailable, false, Code::Unavailable),
            (Code::TooLarge, true, Code::Unavailable),
        ] {
            let mut progress = progress();
            progress.settle(index(0), Err(code.because("")));
            let is_due = progress.due().any(|it| it.partition == index(0));
            assert_eq!(is_due, is_next_due, "{code:?}");
            let expected = [Err(code), Err(Code::Unavailable), Err(code), Err(of_next)];
            assert_eq!(finish(progress), expected, "{code:?}");
        }
    }
}
