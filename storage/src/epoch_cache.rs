//! The leader epoch cache, which records the offset at which each leader epoch of a log starts.
//! Pure: it uses no I/O and no clock.
//!
//! Invariant R6: a follower compares its epochs with the leader's epochs to find the offset at
//! which the logs diverge, and truncates there.
//!
//! - Both the epochs and their start offsets are strictly increasing.
//! - An epoch is recorded when a replica becomes the leader, and also when a batch with a new epoch
//!   is appended. This can leave an entry for an epoch without records, which is safer than missing
//!   an epoch.
//! - Looking up an epoch above all known epochs returns `None`, not the log end offset.

use crate::ids::{LeaderEpoch, Offset};

/// One leader epoch and the offset at which it starts in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEntry {
    /// The leader's epoch.
    pub epoch: LeaderEpoch,
    /// The first offset of the epoch. `truncate_from_start` may raise it to the log start offset.
    pub start: Offset,
}

/// The result of looking up the end offset of a leader epoch in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The log's highest epoch at or below the requested epoch. If the log has only higher epochs,
    /// this field repeats the requested epoch.
    pub epoch: LeaderEpoch,
    /// The start offset of the next higher epoch, or the log end offset if `epoch` is the latest.
    pub end: Offset,
}

/// The leader epochs of one log with their start offsets, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochCache {
    entries: Vec<EpochEntry>,
}

impl EpochCache {
    /// Creates an empty cache.
    pub(crate) const fn new() -> Self {
        Self {
            entries: Vec::new(),
        }
    }

    /// Builds a cache by calling `assign` for each of `entries` in order.
    pub fn from_entries(entries: impl IntoIterator<Item = EpochEntry>) -> Self {
        let mut cache = Self::new();
        for entry in entries {
            cache.assign(entry.epoch, entry.start);
        }
        cache
    }

    /// Records that `epoch` begins at `start`, and removes conflicting entries. Does nothing if
    /// `epoch` is already the latest epoch and begins at or below `start`. Returns true if the
    /// cache changed, which makes the `leader-epoch-checkpoint` file out of date.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if self
            .entries
            .last()
            .is_some_and(|last| last.epoch == epoch && start >= last.start)
        {
            return false;
        }
        // Remove conflicting entries, so that epochs and start offsets stay strictly increasing.
        while self
            .entries
            .last()
            .is_some_and(|last| last.epoch >= epoch || last.start >= start)
        {
            self.entries.pop();
        }
        self.entries.push(EpochEntry { epoch, start });
        true
    }

    /// Returns where `epoch` ends in a log that ends at `log_end`. Returns `None` if the cache is
    /// empty or has only lower epochs.
    pub fn end_offset_for(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<EpochEnd> {
        let latest = self.latest()?;
        if epoch == latest.epoch {
            return Some(EpochEnd {
                epoch,
                end: log_end,
            });
        }
        let higher = self.entries.partition_point(|entry| entry.epoch <= epoch);
        // If no entry has a higher epoch, the requested epoch is newer than all epochs of this log.
        // Its end is unknown, so return `None`.
        let end = self.entries.get(higher)?.start;
        let floor = higher.checked_sub(1).and_then(|i| self.entries.get(i));
        Some(EpochEnd {
            epoch: floor.map_or(epoch, |entry| entry.epoch),
            end,
        })
    }

    /// The epoch in which `offset` was or will be written. Returns `None` for an offset below the
    /// first entry.
    pub(crate) fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        let end = self.entries.partition_point(|entry| entry.start <= offset);
        self.entries
            .get(end.checked_sub(1)?)
            .map(|entry| entry.epoch)
    }

    /// Removes the epochs that start at or above `end`, and returns true if there were any.
    ///
    /// Call this even if the log itself needs no truncation. A leader that failed before its first
    /// append leaves an entry at the log end offset.
    pub fn truncate_from_end(&mut self, end: Offset) -> bool {
        let kept = self.entries.partition_point(|entry| entry.start < end);
        let is_change = kept < self.entries.len();
        self.entries.truncate(kept);
        is_change
    }

    /// Trims the cache after the log start offset has advanced to `start`. Returns true if the
    /// cache changed.
    ///
    /// The epoch that contains that offset is changed to begin there, and older epochs are removed.
    pub(crate) fn truncate_from_start(&mut self, start: Offset) -> bool {
        let below = self.entries.partition_point(|entry| entry.start <= start);
        let Some(index) = below.checked_sub(1) else {
            return false;
        };
        let is_change = index > 0 || self.entries.first().is_some_and(|e| e.start < start);
        self.entries.drain(..index);
        if let Some(first) = self.entries.first_mut() {
            first.start = start;
        }
        is_change
    }

    /// Removes all entries.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }

    /// The entry with the highest epoch, or `None` if the cache is empty.
    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    /// The entries in ascending order of epoch, as the checkpoint file stores them.
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn epoch(raw: u16) -> LeaderEpoch {
        LeaderEpoch::from(raw)
    }

    fn offset(raw: u32) -> Offset {
        Offset::from(raw)
    }

    fn cache_with_entries(entries: &[(u16, u32)]) -> EpochCache {
        EpochCache::from_entries(entries.iter().map(|(e, o)| EpochEntry {
            epoch: epoch(*e),
            start: offset(*o),
        }))
    }

    fn epoch_end(cache: &EpochCache, requested: u16, log_end: u32) -> Option<(i32, i64)> {
        let end = cache.end_offset_for(epoch(requested), offset(log_end))?;
        Some((end.epoch.get(), end.end.get()))
    }

    /// Regression in Kafka (KAFKA-6857): a follower that asked for an unknown epoch got the log end
    /// offset, and truncated nothing.
    #[test]
    fn an_epoch_above_all_known_epochs_has_no_end_offset() {
        assert_eq!(epoch_end(&EpochCache::new(), 0, 9), None);
        let cache = cache_with_entries(&[(2, 10), (5, 20)]);
        assert_eq!(epoch_end(&cache, 6, 30), None);
        assert_eq!(epoch_end(&cache, 5, 30), Some((5, 30)));
        assert_eq!(epoch_end(&cache, 4, 30), Some((2, 20)));
        assert_eq!(epoch_end(&cache, 2, 30), Some((2, 20)));
        assert_eq!(epoch_end(&cache, 1, 30), Some((1, 10)));
    }

    /// Regression test: elections without appends left epoch entries at the log end offset.
    /// Truncation did not remove these entries, so the follower never converged with its leader.
    #[test]
    fn truncating_at_the_log_end_removes_an_empty_epoch() {
        let mut cache = cache_with_entries(&[(1, 0), (2, 10)]);
        assert!(cache.truncate_from_end(offset(10)));
        assert_eq!(
            cache.latest(),
            Some(EpochEntry {
                epoch: epoch(1),
                start: offset(0)
            })
        );
        assert!(!cache.truncate_from_end(offset(10)));
    }

    #[test]
    fn the_epoch_containing_the_log_start_is_kept() {
        let mut cut = cache_with_entries(&[(1, 0), (3, 10), (4, 20)]);
        assert!(cut.truncate_from_start(offset(15)));
        assert_eq!(cut, cache_with_entries(&[(3, 15), (4, 20)]));
        assert!(cut.truncate_from_start(offset(20)));
        assert_eq!(cut, cache_with_entries(&[(4, 20)]));
        assert!(!cut.truncate_from_start(offset(20)));
        assert!(!cut.truncate_from_start(offset(5)));
        assert_eq!(cut, cache_with_entries(&[(4, 20)]));
    }

    #[test]
    fn assign_removes_conflicting_entries() {
        let mut known = cache_with_entries(&[(1, 0), (3, 10), (4, 20)]);
        assert!(!known.assign(epoch(4), offset(25)));
        assert!(known.assign(epoch(5), offset(10)));
        assert_eq!(known, cache_with_entries(&[(1, 0), (5, 10)]));
        assert!(known.assign(epoch(2), offset(40)));
        assert_eq!(known, cache_with_entries(&[(1, 0), (2, 40)]));
    }

    #[derive(Clone, Debug)]
    enum LogOperation {
        Append { epochs: u16, count: u32 },
        TruncateEnd { to: u32 },
        RaiseLogStart { to: u32 },
    }

    fn any_log_operation() -> impl Strategy<Value = LogOperation> {
        prop_oneof![
            4 => (0..3_u16, 0..6_u32).prop_map(|(epochs, count)| LogOperation::Append { epochs, count }),
            1 => (0..40_u32).prop_map(|to| LogOperation::TruncateEnd { to }),
            1 => (0..40_u32).prop_map(|to| LogOperation::RaiseLogStart { to }),
        ]
    }

    /// A model of a log, which stores the epoch of every record and the current leader's epoch.
    #[derive(Debug, Default)]
    struct ModelLog {
        records: Vec<u16>,
        log_start: usize,
        current: u16,
    }

    impl ModelLog {
        /// Finds the end offset of the epoch `requested` by scanning all records.
        fn epoch_end(&self, requested: u16) -> usize {
            let higher = self
                .records
                .iter()
                .skip(self.log_start)
                .position(|e| *e > requested);
            higher.map_or(self.records.len(), |i| i + self.log_start)
        }
    }

    proptest! {
        #[test]
        fn epoch_lookups_match_a_scan_of_the_log(steps in vec(any_log_operation(), 1..60)) {
            let mut model = ModelLog::default();
            let mut cache = EpochCache::new();
            for step in steps {
                match step {
                    LogOperation::Append { epochs, count } => {
                        model.current += epochs;
                        if epochs > 0 || cache.latest().is_none() {
                            let end = u32::try_from(model.records.len()).unwrap();
                            cache.assign(epoch(model.current), offset(end));
                        }
                        for _ in 0..count {
                            let at = u32::try_from(model.records.len()).unwrap();
                            cache.assign(epoch(model.current), offset(at));
                            model.records.push(model.current);
                        }
                    }
                    LogOperation::TruncateEnd { to } => {
                        let to = usize::try_from(to).unwrap();
                        let to = to.clamp(model.log_start, model.records.len());
                        model.records.truncate(to);
                        cache.truncate_from_end(offset(u32::try_from(to).unwrap()));
                    }
                    LogOperation::RaiseLogStart { to } => {
                        let to = usize::try_from(to).unwrap().min(model.records.len());
                        model.log_start = model.log_start.max(to);
                        let start = u32::try_from(model.log_start).unwrap();
                        cache.truncate_from_start(offset(start));
                    }
                }
                let rising = |w: &[EpochEntry]| w[0].epoch < w[1].epoch && w[0].start < w[1].start;
                prop_assert!(cache.entries().windows(2).all(rising));
                let log_end = offset(u32::try_from(model.records.len()).unwrap());
                for (at, wrote) in model.records.iter().enumerate().skip(model.log_start) {
                    let at = offset(u32::try_from(at).unwrap());
                    prop_assert_eq!(cache.epoch_for_offset(at), Some(epoch(*wrote)));
                    let end = cache.end_offset_for(epoch(*wrote), log_end).unwrap();
                    prop_assert_eq!(end.epoch, epoch(*wrote));
                    let scanned = offset(u32::try_from(model.epoch_end(*wrote)).unwrap());
                    prop_assert_eq!(end.end, scanned);
                }
            }
        }
    }
}
