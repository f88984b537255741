//! The log writer's part in compaction. The writer approves each round (pass) of the cleaner. The
//! cleaner writes a compacted copy of some segments, and the writer replaces those segments with
//! the copy.
//!
//! - The writer refuses the copy if the original segments are no longer consecutive segments of the
//!   log.
//! - It also refuses the copy if the log was truncated during the round. The truncation may have
//!   removed the newer records that allowed the cleaner to drop older records.
//! - Invariant S5: bytes that a reader may be using never change. The cleaner removes obsolete
//!   records, and the rest keep their offsets.

use std::sync::Arc;

use super::{ActiveSegmentState, PartitionLog, SegmentConfig};
use crate::compact::deletes::TombstoneRemovalSchedule;
use crate::compact::mailbox::{CompactionSnapshot, MailboxState};
use crate::compact::swap::{CleanedSegment, SegmentSwapJob};
use crate::ids::Offset;
use crate::index::SegmentIndex;
use crate::log::files::RemovedSegment;
use crate::segment::Segment;
use crate::time::WallMillis;

impl PartitionLog {
    /// Answers the cleaner's request to begin a compaction pass, or to replace segments with their
    /// compacted copy. Returns true if segments were replaced. Call this after
    /// [`LogEvent::CleanerWaits`](crate::LogEvent).
    pub fn serve_cleaner(&mut self) -> bool {
        match self.shared.mailbox.take_request() {
            Some(MailboxState::RoundRequested) => {
                let answer = self
                    .take_compaction_snapshot()
                    .map_or(MailboxState::Refused, MailboxState::Begun);
                self.shared.mailbox.post_answer(answer);
                false
            }
            Some(MailboxState::Offered(cleaned)) => {
                let is_taken = self.swap_in_cleaned_copy(*cleaned);
                if !is_taken {
                    self.shared.mailbox.post_answer(MailboxState::Refused);
                }
                is_taken
            }
            _ => false,
        }
    }

    /// Makes the cleaner keep all tombstones and markers until
    /// [`allow_deletes_below`](crate::compact::CompactedLog::allow_deletes_below) is called.
    pub fn hold_deletes(&self) {
        self.shared
            .mailbox
            .set_tombstone_removal_end_offset(Offset::ZERO);
    }

    fn take_compaction_snapshot(&mut self) -> Option<Box<CompactionSnapshot>> {
        // Do not compact a log that has lost records to damage (a hole). Without the lost records
        // and transaction markers, the cleaner cannot tell which records to keep.
        if !self.is_ready()
            || !self.config.compaction.is_enabled
            || self.view().holes().next().is_some()
        {
            return None;
        }
        // While compaction was disabled, a roll may have postponed its producer snapshot. Have that
        // snapshot written now.
        self.post_postponed_snapshot();
        Some(Box::new(CompactionSnapshot {
            view: self.shared.view.load_full(),
            config: Arc::clone(&self.config),
            producers: self.producers.clone(),
        }))
    }

    /// Replaces the original segments with their compacted copy in memory, and queues the job that
    /// swaps the files. Returns false if the copy is refused.
    fn swap_in_cleaned_copy(&mut self, cleaned: CleanedSegment) -> bool {
        let Some(at) = self
            .first_replaced_segment_index(&cleaned)
            .filter(|_| self.is_ready())
        else {
            return false;
        };
        let CleanedSegment {
            originals,
            base,
            end,
            file,
            size,
            index,
            ..
        } = cleaned;
        // The cleaned copy's indexes will replace the index files, so readers of the original
        // segments must stop using those files now.
        for original in &originals {
            original.stop_using_index_files();
        }
        let home = Arc::clone(&self.shared.home);
        let copy = Segment::new_unsealed(base, home, Some(Arc::clone(&file)));
        copy.seal(size, &index);
        let copy = Arc::new(copy);
        let before = self.segments.iter().take(at);
        let after = self.segments.iter().skip(at + originals.len());
        self.segments = before.chain([&copy]).chain(after).cloned().collect();
        self.transactions.forget_aborted_in_range(base, end);
        self.publish_view();
        let mut originals = originals.iter().map(|it| RemovedSegment::of(it));
        let swap = SegmentSwapJob {
            copy,
            index,
            _descriptor: file,
            first: originals.next(),
            others: originals.collect(),
            delete_after: self.config.retention.file_delete_delay,
        };
        self.shared
            .post_job(move |directory, log| swap.run(directory, log));
        true
    }

    /// The index of the first segment that the cleaned copy replaces. Returns `None` if the log has
    /// changed so that the copy is outdated.
    fn first_replaced_segment_index(&self, cleaned: &CleanedSegment) -> Option<usize> {
        if cleaned.generation != self.bounds.generation {
            return None;
        }
        let first = cleaned.originals.first()?;
        let is_first = |segment: &Arc<Segment>| Arc::ptr_eq(segment, first);
        let at = self.segments.iter().position(is_first)?;
        let found = self.segments.get(at..at + cleaned.originals.len())?;
        let are_same = found
            .iter()
            .zip(&cleaned.originals)
            .all(|(found, original)| Arc::ptr_eq(found, original));
        let next = self.segments.get(at + cleaned.originals.len())?;
        (are_same && next.base() == cleaned.end).then_some(at)
    }

    /// Rolls the active segment once `compaction_roll_deadline` has passed, unless the log has too
    /// many pending I/O jobs. The cleaner skips the active segment, so without this roll the last
    /// records of an idle log would not be compacted in time.
    pub(super) fn roll_if_compaction_overdue(&mut self, now: WallMillis) {
        if self.compaction_roll_deadline().is_some_and(|due| due < now) && !self.is_backlogged() {
            self.roll(now);
        }
    }

    /// The time at which the active segment's age reaches `max.compaction.lag.ms`. Returns `None`
    /// if the segment is empty, the log is not compacted or the setting is unlimited.
    pub(super) fn compaction_roll_deadline(&self) -> Option<WallMillis> {
        let compaction = &self.config.compaction;
        let lag_max = compaction
            .lag_max
            .filter(|_| compaction.is_enabled && self.active.size > 0)?;
        let ActiveSegmentState {
            first_timestamp,
            created,
            ..
        } = self.active;
        // Measure the age from the first timestamp or the segment's creation, whichever is later.
        // Otherwise old client timestamps would cause a roll at every check. Ignore a timestamp far
        // in the future, which would postpone the roll indefinitely.
        let latest = self.shared.directory.clock.wall().saturating_add(lag_max);
        let first_timestamp = first_timestamp.filter(|first| *first <= latest);
        Some(first_timestamp.max(created)?.saturating_add(lag_max))
    }

    /// Resets the cleaner's state after the log was truncated to `end`. New records from `end` on
    /// must not be mistaken for compacted ones. Also, if a batch made compaction fail, the
    /// truncation may have removed it, so the cleaner may try again.
    pub(super) fn reset_cleaner_after_truncation(&self, end: Offset) {
        self.shared.mailbox.set_uncleanable_offset(None);
        self.shared
            .mailbox
            .set_forced_compaction_end_offset(Offset::ZERO);
        let directory = &self.shared.directory;
        if directory.first_dirty_offsets.get(self.shared.key) > Some(end) {
            self.shared
                .mailbox
                .set_tombstone_schedule(TombstoneRemovalSchedule::Unknown);
        }
        directory
            .first_dirty_offsets
            .cap_offset_at(self.shared.key, end);
    }

    /// Whether the files of a cleaned segment are being swapped in. Retention and truncation must
    /// not remove files meanwhile.
    pub(super) fn is_swapping_segments(&self) -> bool {
        self.shared.mailbox.is_writer_handling_request()
    }
}

/// Creates an empty index for a segment with the base offset `base`.
pub(crate) fn empty_index(base: Offset, config: &SegmentConfig) -> SegmentIndex {
    ActiveSegmentState::new(base, config).index
}
