//! Plans how to fill a *hole*, which is an offset range that a damaged log lacks. The batches come
//! from the partition's other replicas, called *donors*. Pure: it uses no I/O and no clock.
//!
//! - The search moves from the start of the hole to its end. At each offset, the donors are asked
//!   in order until a donor has the batches. Several donors that are damaged themselves can thus
//!   each supply a part.
//! - Offsets count as lost only if every donor has answered that it lacks them.
//! - If a donor has deleted the offsets through retention, the other donors are still asked. The
//!   search reports the offsets as deleted only if no donor has them.

use std::ops::Range;

use ottla_metadata::BrokerId;
use ottla_storage::Offset;

/// A step in the search for missing offsets: either a request that the caller must send, or the
/// result for some of the offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The caller must ask the given broker for these offsets, and pass the [`Answer`] back to the
    /// search.
    Ask(BrokerId, Range<Offset>),
    /// The given broker has deleted these offsets, for example through retention, and no other
    /// replica has them.
    Deleted(BrokerId, Range<Offset>),
    /// Every other replica has answered that it lacks these offsets.
    Lost(Range<Offset>),
    /// The listed brokers gave no usable answer, so they may still have these offsets. The other
    /// replicas do not have them.
    Unanswered(Vec<BrokerId>, Range<Offset>),
}

/// The outcome of a [`Step::Ask`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// The asked replica has supplied the requested offsets below `end`.
    Supplied { end: Offset },
    /// The asked replica has deleted the first requested offset: its log starts at `log_start`.
    Deleted { log_start: Offset },
    /// The asked replica lacks the requested offsets below `until`.
    Lacks { until: Offset },
    /// The asked replica gave no usable answer.
    None,
}

/// One search of the other replicas (`donors`) for a range of offsets that this replica lacks.
#[derive(Debug)]
pub(super) struct MissingRangeSearch {
    /// The missing offsets that the search has not handled yet.
    rest: Range<Offset>,
    donors: Vec<BrokerId>,
    /// What the other replicas have answered so far about the next missing offset, `rest.start`.
    /// `answers[i]` is from `donors[i]`.
    answers: Vec<Answer>,
}

impl MissingRangeSearch {
    pub(super) fn new(hole: Range<Offset>, donors: Vec<BrokerId>) -> Self {
        Self {
            rest: hole,
            donors,
            answers: Vec::new(),
        }
    }

    /// Returns the next step, or `None` once the whole missing range has been handled.
    pub(super) fn next_step(&mut self) -> Option<Step> {
        if self.rest.is_empty() {
            return None;
        }
        if let Some(donor) = self.donors.get(self.answers.len()) {
            return Some(Step::Ask(*donor, self.rest.clone()));
        }
        let mut end = self.rest.end;
        let mut silent = Vec::new();
        let mut deleter = None;
        for (donor, answer) in self.donors.iter().zip(self.answers.drain(..)) {
            match answer {
                Answer::Lacks { until } => end = end.min(until),
                Answer::Deleted { log_start } => {
                    end = end.min(log_start);
                    deleter.get_or_insert(*donor);
                }
                Answer::Supplied { .. } | Answer::None => silent.push(*donor),
            }
        }
        let decided = std::mem::replace(&mut self.rest.start, end)..end;
        Some(match deleter {
            _ if !silent.is_empty() => Step::Unanswered(silent, decided),
            Some(donor) => Step::Deleted(donor, decided),
            None => Step::Lost(decided),
        })
    }

    /// Records the answer to the last [`Step::Ask`].
    pub(super) fn record_answer(&mut self, answer: Answer) {
        debug_assert!(self.answers.len() < self.donors.len(), "no donor was asked");
        match answer {
            // Treat an answer that does not advance the search as no answer. Otherwise the search
            // would loop forever.
            Answer::Supplied { end: next }
            | Answer::Deleted { log_start: next }
            | Answer::Lacks { until: next }
                if next <= self.rest.start =>
            {
                self.answers.push(Answer::None);
            }
            Answer::Supplied { end } => {
                self.rest.start = end;
                self.answers.clear();
            }
            other => self.answers.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker_id(id: i32) -> BrokerId {
        BrokerId::from_wire(id).unwrap()
    }

    fn range(start: u32, end: u32) -> Range<Offset> {
        start.into()..end.into()
    }

    fn answer_with_records_until(end: u32) -> Answer {
        Answer::Supplied { end: end.into() }
    }

    fn answer_without_records_until(until: u32) -> Answer {
        let until = until.into();
        Answer::Lacks { until }
    }

    /// Runs a search for the offsets 10..20 on brokers 1 and 2, and returns every step other than
    /// `Step::Ask`. `script` lists the expected requests as
    /// `(broker, first offset, answer to give)`.
    fn run_scripted_search(script: &[(i32, u32, Answer)]) -> Vec<Step> {
        let mut search = MissingRangeSearch::new(range(10, 20), vec![broker_id(1), broker_id(2)]);
        let mut script = script.iter();
        let mut verdicts = Vec::new();
        while let Some(step) = search.next_step() {
            if matches!(step, Step::Ask(..)) {
                let (donor, start, answer) = script.next().expect("one question too many");
                assert_eq!(step, Step::Ask(broker_id(*donor), range(*start, 20)));
                search.record_answer(*answer);
            } else {
                verdicts.push(step);
            }
        }
        assert_eq!(script.next(), None);
        verdicts
    }

    #[test]
    fn one_replica_can_supply_a_range_in_several_responses() {
        assert_eq!(
            run_scripted_search(&[
                (1, 10, answer_with_records_until(15)),
                (1, 15, answer_with_records_until(20))
            ]),
            []
        );
    }

    #[test]
    fn only_offsets_that_every_replica_lacks_are_lost() {
        let script = [
            (1, 10, answer_without_records_until(16)),
            (2, 10, answer_with_records_until(13)),
            (1, 13, answer_without_records_until(16)),
            (2, 13, answer_without_records_until(30)),
            (1, 16, answer_with_records_until(20)),
        ];
        assert_eq!(run_scripted_search(&script), [Step::Lost(range(13, 16))]);
    }

    #[test]
    fn an_unresponsive_replica_prevents_declaring_a_loss_but_not_repairs() {
        let script = [
            (1, 10, Answer::None),
            (2, 10, answer_without_records_until(12)),
            (1, 12, Answer::None),
            (2, 12, answer_with_records_until(20)),
        ];
        assert_eq!(
            run_scripted_search(&script),
            [Step::Unanswered(vec![broker_id(1)], range(10, 12))]
        );
    }

    #[test]
    fn deleted_records_are_dropped_only_if_no_other_replica_has_them() {
        let log_start = Offset::from(50);
        let deleted = Answer::Deleted { log_start };
        let script = [
            (1, 10, deleted),
            (2, 10, answer_without_records_until(14)),
            (1, 14, deleted),
            (2, 14, answer_with_records_until(20)),
        ];
        assert_eq!(
            run_scripted_search(&script),
            [Step::Deleted(broker_id(1), range(10, 14))]
        );
    }

    #[test]
    fn an_answer_without_progress_counts_as_no_answer() {
        let script = [
            (1, 10, answer_with_records_until(10)),
            (2, 10, answer_without_records_until(3)),
        ];
        assert_eq!(
            run_scripted_search(&script),
            [Step::Unanswered(
                vec![broker_id(1), broker_id(2)],
                range(10, 20)
            )]
        );
    }

    #[test]
    fn without_other_replicas_the_whole_range_is_lost() {
        let mut search = MissingRangeSearch::new(range(10, 20), Vec::new());
        assert_eq!(search.next_step(), Some(Step::Lost(range(10, 20))));
        assert_eq!(search.next_step(), None);
    }
}
