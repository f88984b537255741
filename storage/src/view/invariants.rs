//! Checks a view against the invariants S1 to S3 before it is published. Only debug builds do so.
//!
//! Lists that a view shares with its predecessor are not checked again, so the cost of an append
//! does not grow with the log.

use std::sync::Arc;

use super::LogView;
use crate::ids::{LeaderEpoch, Offset};

impl LogView {
    /// Describes the first invariant that this view breaks. `previous` is the view that it
    /// replaces, and `flushed_end` the end of the records on stable storage.
    pub(crate) fn broken_invariant(
        &self,
        previous: Option<&Self>,
        flushed_end: Offset,
    ) -> Option<&'static str> {
        let has_new_segments = previous.is_none_or(|it| !Arc::ptr_eq(&it.segments, &self.segments));
        let has_new_epochs = previous.is_none_or(|it| !Arc::ptr_eq(&it.epochs, &self.epochs));
        let untruncated = previous.filter(|it| it.generation == self.generation);
        if self.log_start > self.log_end {
            Some("S1: the log starts after its end")
        } else if flushed_end > self.log_end {
            Some("S1: the log is flushed beyond its end")
        } else if untruncated.is_some_and(|it| it.log_end > self.log_end) {
            Some("S2: the log's end has decreased without a truncation")
        } else if self.active_base() > self.log_end
            || (has_new_segments && !self.segments.is_sorted_by(|a, b| a.base() < b.base()))
        {
            Some("S2: the segments' offsets do not increase")
        } else if has_new_epochs && !self.has_ascending_epochs() {
            Some("S3: the leader epochs do not increase")
        } else if untruncated.is_some_and(|it| self.ends_in_earlier_epoch_than(it)) {
            Some("S3: the last record's leader epoch has decreased without a truncation")
        } else {
            None
        }
    }

    fn has_ascending_epochs(&self) -> bool {
        let entries = self.epochs.entries();
        entries.is_sorted_by(|a, b| a.epoch < b.epoch && a.start < b.start)
    }

    fn ends_in_earlier_epoch_than(&self, other: &Self) -> bool {
        let epochs = self.last_record_epoch().zip(other.last_record_epoch());
        epochs.is_some_and(|(own, others)| own < others)
    }

    fn last_record_epoch(&self) -> Option<LeaderEpoch> {
        let has_records = self.log_start < self.log_end;
        self.epoch_at(self.log_end.saturating_sub(1))
            .filter(|_| has_records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::epoch_cache::{EpochCache, EpochEntry};

    fn view(start: u32, end: u32, epoch: u16, generation: u64) -> LogView {
        let entry = EpochEntry {
            epoch: epoch.into(),
            start: start.into(),
        };
        LogView {
            log_start: start.into(),
            log_end: end.into(),
            epochs: Arc::new(EpochCache::from_entries([entry])),
            generation,
            ..LogView::unwritten(None)
        }
    }

    /// Invariants S1, S2 and S3: only a truncation may lower the end or the last epoch.
    #[test]
    fn a_view_is_checked_against_its_predecessor() {
        let previous = view(0, 10, 5, 0);
        for (next, flushed_end, expected) in [
            (view(3, 12, 6, 0), 12_u32, None),
            (view(0, 8, 4, 1), 8, None),
            (view(13, 12, 5, 0), 0, Some("S1")),
            (view(0, 12, 5, 0), 13, Some("S1")),
            (view(0, 8, 5, 0), 0, Some("S2")),
            (view(0, 12, 4, 0), 0, Some("S3")),
        ] {
            let broken = next.broken_invariant(Some(&previous), Offset::from(flushed_end));
            assert_eq!(broken.map(|text| &text[..2]), expected, "{next:?}");
        }
    }
}
