//! Stores a share group's progress in a partition as two log records: a full snapshot, and a
//! *supplement* with the later changes.
//!
//! - A supplement holds all changes since its snapshot, so compaction needs to keep only the latest
//!   record of each kind.
//! - A supplement names the revision of its snapshot, so any new snapshot invalidates it. That
//!   works even if the new snapshot comes from an older release, which does not know supplements.

use super::progress::{Revision, Span, Stored, Tally};

/// A share group's progress is saved as a delta (`Supplement`) only if that saves more than this
/// many spans compared with a full snapshot. A span is a range of consecutive offsets in the same
/// delivery state.
const SPANS_SAVED_BY_DELTA_MIN: usize = 16;

/// An incremental record: the changes to a partition's progress since its last snapshot, and its
/// delivery statistics (`Tally`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Supplement {
    /// The revision of the snapshot that this supplement applies to. That snapshot's `claim` must
    /// also equal `state.claim`.
    pub(crate) base: Revision,
    /// The spans (offset ranges) of the snapshot that no longer apply. Each is identified by its
    /// end offset, in ascending order.
    pub(crate) removed: Vec<i64>,
    /// The partition's current progress. Its spans (ranges of offsets in the same state) omit those
    /// that the snapshot already has.
    pub(crate) state: Stored,
}

fn spans_of(state: &Stored) -> &[Span] {
    state.progress.as_ref().map_or(&[], |it| &it.spans)
}

/// Returns the spans that are in `one` but not in `other`. A span is a range of consecutive offsets
/// in the same delivery state.
fn spans_missing_from_other<'a>(
    one: &'a Stored,
    other: &'a Stored,
) -> impl Iterator<Item = &'a Span> {
    let mut others = spans_of(other).iter().peekable();
    spans_of(one).iter().filter(move |span| {
        while others.next_if(|it| it.end < span.end).is_some() {}
        others.peek() != Some(span)
    })
}

impl Supplement {
    fn difference_between(snapshot: &Stored, next: &Stored) -> Self {
        let mut state = next.clone();
        if let Some(progress) = &mut state.progress {
            progress.spans = spans_missing_from_other(next, snapshot).copied().collect();
        }
        Self {
            base: snapshot.revision,
            removed: spans_missing_from_other(snapshot, next)
                .map(|it| it.end)
                .collect(),
            state,
        }
    }

    fn span_count(&self) -> usize {
        self.removed.len() + spans_of(&self.state).len()
    }
}

/// A share group's progress in one partition, as stored in the log: the latest full snapshot, and
/// the record with the changes since that snapshot (the supplement).
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotWithDelta {
    snapshot: Stored,
    supplement: Option<Supplement>,
    /// The combined size of all incremental records (`Supplement`) written since the snapshot,
    /// counted in offset ranges (`Span`). When it approaches the size of a full snapshot,
    /// `records_to_write` writes a new snapshot instead.
    supplement_spans_written: usize,
}

impl SnapshotWithDelta {
    pub(crate) fn set_snapshot(&mut self, snapshot: Stored) {
        (self.snapshot, self.supplement_spans_written) = (snapshot, 0);
    }

    pub(crate) fn set_delta(&mut self, supplement: Option<Supplement>) {
        self.supplement_spans_written += supplement.as_ref().map_or(0, Supplement::span_count);
        self.supplement = supplement;
    }

    pub(crate) fn span_count(&self) -> usize {
        let supplement = self.supplement.as_ref();
        spans_of(&self.snapshot).len() + supplement.map_or(0, Supplement::span_count)
    }

    pub(crate) fn has_delta(&self) -> bool {
        self.supplement.is_some()
    }

    pub(crate) fn current_state(&self) -> Stored {
        let name = (self.snapshot.claim, self.snapshot.revision);
        let Some(supplement) = self
            .supplement
            .as_ref()
            .filter(|it| (it.state.claim, it.base) == name)
        else {
            return self.snapshot.clone();
        };
        let mut state = supplement.state.clone();
        if let Some(progress) = &mut state.progress {
            let is_kept = |span: &&Span| supplement.removed.binary_search(&span.end).is_err();
            progress
                .spans
                .extend(spans_of(&self.snapshot).iter().filter(is_kept));
            progress.spans.sort_by_key(|span| span.end);
        }
        state
    }

    /// Returns the records that make `next` the current state: a full snapshot, a *supplement* (the
    /// changes since the snapshot), or both. Only a supplement stores the delivery statistics
    /// (`Tally`), so the statistics are lost if `may_supplement` is false.
    pub(crate) fn records_to_write(
        &self,
        next: &Stored,
        may_supplement: bool,
    ) -> (Option<Stored>, Option<Supplement>) {
        let budget = spans_of(next)
            .len()
            .saturating_sub(self.supplement_spans_written + SPANS_SAVED_BY_DELTA_MIN);
        if may_supplement && budget > 0 && next.claim == self.snapshot.claim {
            let supplement = Supplement::difference_between(&self.snapshot, next);
            if supplement.span_count() < budget {
                return (None, Some(supplement));
            }
        }
        let mut snapshot = next.clone();
        let tally = snapshot
            .progress
            .as_mut()
            .map(|it| std::mem::take(&mut it.tally));
        let is_needed = may_supplement && tally.is_some_and(|it| it != Tally::default());
        (
            Some(snapshot),
            is_needed.then(|| Supplement::difference_between(next, next)),
        )
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::share::{Fate, Progress};

    /// Builds a state with one span of offsets for each non-zero `failures[i]`. That span ends at
    /// offset `i + 1` (exclusive), and each of its records has `failures[i]` failed deliveries.
    fn state_with_failures(revision: i64, failures: &[i8]) -> Stored {
        let mut progress = Progress::at(0);
        let spans = (1..).zip(failures).filter(|it| *it.1 > 0);
        progress.spans.extend(spans.map(|(end, &failures)| Span {
            end,
            fate: Fate::Open,
            failures,
        }));
        progress.tally.expired = revision;
        Stored {
            revision: Revision(revision),
            progress: Some(progress),
            ..Stored::default()
        }
    }

    /// Stores `next` in `logged`, as the coordinator would. Returns the number of spans that were
    /// written.
    fn store_and_count_spans(logged: &mut SnapshotWithDelta, next: &Stored) -> usize {
        let (snapshot, supplement) = logged.records_to_write(next, true);
        let mut count = supplement.as_ref().map_or(0, Supplement::span_count);
        if let Some(snapshot) = snapshot {
            count += spans_of(&snapshot).len();
            logged.set_snapshot(snapshot);
        }
        logged.set_delta(supplement);
        count
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        /// Regression: every save of a share group's progress wrote all its offset ranges (spans),
        /// even those that had not changed.
        #[test]
        fn small_changes_to_a_large_state_round_trip_in_small_records(edits in prop::collection::vec((0..1000_usize, 0..3_i8), 100)) {
            let mut logged = SnapshotWithDelta::default();
            let mut failures = [1; 1000];
            let mut written = 0;
            for (revision, (at, value)) in (1..).zip(edits) {
                failures[at] = value;
                let next = state_with_failures(revision, &failures);
                written += store_and_count_spans(&mut logged, &next);
                prop_assert_eq!(logged.current_state(), next);
            }
            prop_assert!(written < 100 * 100);
        }
    }

    #[test]
    fn a_snapshot_written_after_a_downgrade_invalidates_the_delta_record() {
        let mut logged = SnapshotWithDelta::default();
        store_and_count_spans(&mut logged, &state_with_failures(1, &[1; 100]));
        let (Some(snapshot), None) =
            logged.records_to_write(&state_with_failures(2, &[1; 99]), false)
        else {
            panic!("the level has no supplements");
        };
        logged.set_snapshot(snapshot.clone());
        assert_eq!(logged.current_state(), snapshot);
    }
}
