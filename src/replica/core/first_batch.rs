//! Decides with which batch a producer may start in a log that does not know it. Pure: the caller
//! passes the time.
//!
//! A first sequence above 0 has two causes, which the log cannot tell apart. The log may have
//! forgotten the producer. Or the batch has overtaken an earlier one that failed, perhaps on
//! another broker. Appending it would then lose the earlier batch: its retry is out of order, and
//! librdkafka even reports it as delivered without a retry.
//!
//! Clients retry their oldest batch first. So the leader refuses such a batch once, and accepts its
//! retry if no earlier batch has arrived. It does so only for a while after a failure, and only for
//! clients that retry safely (decision 0058).
//!
//! A known producer's batch that leaves a gap is refused once in the same way. The error for a gap
//! makes librdkafka start a new epoch, in which the log no longer recognises its retries.

use std::time::Duration;

use ottla_storage::producer_state::ProducerAppend;
use ottla_storage::time::MonoMillis;
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};

/// A client can write to the old leader until it refreshes its metadata, which it does every five
/// minutes by default.
const CHECK_AFTER_FAILURE: Duration = Duration::from_mins(10);
/// A later retry counts as a first attempt again.
const RETRY_WAIT_MAX: Duration = Duration::from_mins(1);
/// Further producers are refused until some of these have retried.
const AWAITED_RETRIES_MAX: usize = 1024;

/// The check of unknown producers' batches in one partition.
#[derive(Debug, Default)]
pub(crate) struct FirstBatchCheck {
    /// When a batch last failed here, or may have failed on another broker.
    last_failure: Option<MonoMillis>,
    /// The earliest refused batch of each unknown producer.
    refused: Vec<RefusedBatch>,
}

#[derive(Debug)]
struct RefusedBatch {
    id: ProducerId,
    epoch: ProducerEpoch,
    sequence: Sequence,
    at: MonoMillis,
}

impl FirstBatchCheck {
    /// Call this when any producer's batch may have failed, as after a change of the leader or the
    /// ISR. The batch that was overtaken may have failed again, so the awaited retries prove
    /// nothing any more.
    pub(crate) fn on_failure(&mut self, now: MonoMillis) {
        self.last_failure = Some(now);
        self.refused = Vec::new();
    }

    /// Like [`Self::on_failure`], but keeps the retries that cannot overtake `failed`. A producer
    /// whose later batches fail because of the refusal would otherwise be refused forever.
    pub(crate) fn on_failed_batch(&mut self, now: MonoMillis, failed: &ProducerAppend) {
        self.last_failure = Some(now);
        self.refused
            .retain(|it| it.id != failed.id || !precedes(failed.first_sequence, it.sequence));
    }

    /// Whether this batch of an unknown producer may be appended. If not, the client must get a
    /// retriable error.
    pub(crate) fn admit(&mut self, now: MonoMillis, batch: &ProducerAppend) -> bool {
        let sequence = batch.first_sequence;
        if sequence == Sequence::ZERO {
            return true;
        }
        self.refused.retain(|it| now.since(it.at) < RETRY_WAIT_MAX);
        let is_same_producer =
            |it: &&mut RefusedBatch| it.id == batch.id && it.epoch == batch.epoch;
        if let Some(earliest) = self.refused.iter_mut().find(is_same_producer) {
            let is_retry = earliest.sequence == sequence;
            if precedes(sequence, earliest.sequence) {
                earliest.sequence = sequence;
            }
            return is_retry;
        }
        let is_calm = self
            .last_failure
            .is_none_or(|at| now.since(at) >= CHECK_AFTER_FAILURE);
        if is_calm {
            return true;
        }
        if self.refused.len() < AWAITED_RETRIES_MAX {
            self.refused.push(RefusedBatch {
                id: batch.id,
                epoch: batch.epoch,
                sequence,
                at: now,
            });
        }
        false
    }

    /// Whether a batch that does not have the `expected` sequence must get a retriable error,
    /// because the batches in between may still be retried.
    pub(crate) fn awaits_earlier_batch(
        &mut self,
        now: MonoMillis,
        batch: &ProducerAppend,
        expected: Sequence,
    ) -> bool {
        precedes(expected, batch.first_sequence) && !self.admit(now, batch)
    }

    /// Stops waiting for the producer's retry, for example because the log now checks its sequence.
    pub(crate) fn forget_producer(&mut self, id: ProducerId) {
        self.refused.retain(|it| it.id != id);
    }
}

/// Sequence numbers wrap from `i32::MAX` to 0, so the shorter distance decides. A number precedes
/// itself.
fn precedes(first: Sequence, second: Sequence) -> bool {
    let distance = second.get().wrapping_sub(first.get()) & i32::MAX;
    distance < i32::MAX / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: MonoMillis = MonoMillis::ZERO;

    fn new_leader() -> FirstBatchCheck {
        let mut check = FirstBatchCheck::default();
        check.on_failure(START);
        check
    }

    fn batch(id: usize, epoch: i16, sequence: i32) -> ProducerAppend {
        let sequence = Sequence::from_wire(sequence).unwrap();
        ProducerAppend {
            id: ProducerId::from_wire(id.try_into().unwrap()).unwrap(),
            epoch: ProducerEpoch::from_wire(epoch).unwrap(),
            first_sequence: sequence,
            last_sequence: sequence,
            is_transactional: false,
        }
    }

    #[test]
    fn a_producer_starts_at_zero_or_with_the_retry_of_its_earliest_batch() {
        let cases: [(&[i32], i32); 7] = [
            (&[], 0),
            (&[5], 0),
            (&[5], 5),
            (&[5, 6, 6], 5),
            (&[6, 5, 6], 5),
            (&[i32::MAX, 3, 3], i32::MAX),
            (&[3, i32::MAX, 3], i32::MAX),
        ];
        for (refused, admitted) in cases {
            let mut check = new_leader();
            for sequence in refused {
                assert!(!check.admit(START, &batch(1, 0, *sequence)), "{refused:?}");
            }
            assert!(check.admit(START, &batch(1, 0, admitted)), "{refused:?}");
        }
    }

    #[test]
    fn only_the_first_attempt_of_a_batch_behind_a_gap_awaits_an_earlier_one() {
        let expected = Sequence::from_wire(10).unwrap();
        let mut check = new_leader();
        for (sequence, awaits) in [(3, false), (11, true), (12, true), (11, false)] {
            let batch = batch(1, 0, sequence);
            assert_eq!(check.awaits_earlier_batch(START, &batch, expected), awaits);
        }
        let mut calm = FirstBatchCheck::default();
        assert!(!calm.awaits_earlier_batch(START, &batch(1, 0, 11), expected));
    }

    #[test]
    fn a_batch_of_another_producer_or_epoch_is_no_retry() {
        let mut check = new_leader();
        for is_admitted in [false, true] {
            for (id, epoch) in [(1, 0), (2, 0), (1, 1)] {
                assert_eq!(check.admit(START, &batch(id, epoch, 5)), is_admitted);
            }
        }
    }

    #[test]
    fn a_retry_stays_admitted_until_the_next_failure() {
        let mut check = new_leader();
        for is_admitted in [false, true, true] {
            assert_eq!(check.admit(START, &batch(1, 0, 5)), is_admitted);
        }
        check.on_failure(START);
        assert!(!check.admit(START, &batch(1, 0, 5)));
    }

    #[test]
    fn a_failed_batch_cancels_only_the_retries_that_could_overtake_it() {
        for (id, sequence, is_admitted) in
            [(1, 4, false), (1, 5, false), (1, 6, true), (2, 4, true)]
        {
            let mut check = new_leader();
            assert!(!check.admit(START, &batch(1, 0, 5)));
            check.on_failed_batch(START, &batch(id, 0, sequence));
            assert_eq!(
                check.admit(START, &batch(1, 0, 5)),
                is_admitted,
                "{id} {sequence}"
            );
        }
    }

    #[test]
    fn a_calm_partition_refuses_only_batches_behind_one_that_it_has_refused() {
        let mut check = new_leader();
        let just_before =
            START.saturating_add(CHECK_AFTER_FAILURE.saturating_sub(Duration::from_secs(1)));
        assert!(!check.admit(just_before, &batch(1, 0, 5)));
        let calm = START.saturating_add(CHECK_AFTER_FAILURE);
        assert!(!check.admit(calm, &batch(1, 0, 6)));
        assert!(check.admit(calm, &batch(2, 0, 5)));
        check.on_failure(calm);
        assert!(!check.admit(calm, &batch(3, 0, 5)));
    }

    #[test]
    fn a_crowd_of_producers_is_admitted_in_rounds() {
        let mut check = new_leader();
        let mut waiting: Vec<usize> = (0..2 * AWAITED_RETRIES_MAX).collect();
        for left in [2 * AWAITED_RETRIES_MAX, AWAITED_RETRIES_MAX, 0] {
            waiting.retain(|id| {
                let first = batch(*id, 0, 5);
                let is_admitted = check.admit(START, &first);
                if is_admitted {
                    check.forget_producer(first.id);
                }
                !is_admitted
            });
            assert_eq!(waiting.len(), left);
        }
    }

    #[test]
    fn a_batch_that_is_never_retried_stops_holding_up_later_ones() {
        let mut check = new_leader();
        assert!(!check.admit(START, &batch(1, 0, 5)));
        let later = START.saturating_add(RETRY_WAIT_MAX);
        assert!(!check.admit(later, &batch(1, 0, 6)));
        assert!(check.admit(later, &batch(1, 0, 6)));
    }
}
