//! The writer's side of the cleaner: it lets rounds begin, and puts their copies in the place of the originals.
//!
//! - A copy is taken only if nothing was cut off since the round began, for that may be what superseded the records that
//!   the copy lacks, and if its originals are still the log's segments, one after the other.
//! - S5: no byte that a reader may hold a range of is changed. Offsets below the log end keep their records, but for those
//!   that a later record of the same key has superseded.

use std::sync::Arc;

use super::{Growing, PartitionLog, SegmentConfig};
use crate::compact::deletes::Deletes;
use crate::compact::desk::{Start, Turn};
use crate::compact::swap::{Cleaned, Swap};
use crate::ids::Offset;
use crate::index::SegmentIndex;
use crate::log::files::RemovedSegment;
use crate::segment::Segment;
use crate::time::WallMillis;

impl PartitionLog {
    /// Does what the cleaner waits for, after [`LogEvent::CleanerWaits`](crate::LogEvent). True if the view has changed.
    pub fn serve_cleaner(&mut self) -> bool {
        match self.shared.desk.take_wish() {
            Some(Turn::Asked) => {
                let answer = self.begin_round().map_or(Turn::Refused, Turn::Begun);
                self.shared.desk.answer(answer);
                false
            }
            Some(Turn::Offered(cleaned)) => {
                let is_taken = self.swap_in(*cleaned);
                if !is_taken {
                    self.shared.desk.answer(Turn::Refused);
                }
                is_taken
            }
            _ => false,
        }
    }

    /// Makes the cleaner keep all tombstones and markers until [`allow_deletes_below`](crate::compact::CompactedLog::allow_deletes_below)
    /// is called.
    pub fn hold_deletes(&self) {
        self.shared.desk.set_deletable_end(Offset::ZERO);
    }

    fn begin_round(&mut self) -> Option<Box<Start>> {
        // A hole may hold the record or the marker that decides about others.
        if !self.is_ready()
            || !self.config.compaction.is_enabled
            || self.view().holes().next().is_some()
        {
            return None;
        }
        // The log may have left out snapshots before it became a compacted one.
        self.post_owed_snapshot(self.bounds.log_start);
        Some(Box::new(Start {
            view: self.shared.view.load_full(),
            config: Arc::clone(&self.config),
            producers: self.producers.clone(),
        }))
    }

    /// Shows the copy to readers and posts its file work.
    fn swap_in(&mut self, cleaned: Cleaned) -> bool {
        let Some(at) = self.position_of(&cleaned).filter(|_| self.is_ready()) else {
            return false;
        };
        let Cleaned {
            originals,
            base,
            end,
            file,
            size,
            index,
            ..
        } = cleaned;
        // Before the files change: the indexes on the disk will be the copy's. Readers of an original do without.
        for original in &originals {
            original.disown_index_files();
        }
        let home = Arc::clone(&self.shared.home);
        let copy = Segment::growing(base, home, Some(Arc::clone(&file)));
        copy.seal(size, &index);
        let copy = Arc::new(copy);
        let before = self.segments.iter().take(at);
        let after = self.segments.iter().skip(at + originals.len());
        self.segments = before.chain([&copy]).chain(after).cloned().collect();
        self.transactions.forget_aborted(base, end);
        self.publish();
        let mut originals = originals.iter().map(|it| RemovedSegment::of(it));
        let swap = Swap {
            copy,
            index,
            _descriptor: file,
            first: originals.next(),
            others: originals.collect(),
            delete_after: self.config.retention.file_delete_delay,
        };
        self.shared
            .post(move |directory, log| swap.run(directory, log));
        true
    }

    /// Where the originals stand among the segments, if all of them do and end where the copy ends.
    fn position_of(&self, cleaned: &Cleaned) -> Option<usize> {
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

    /// Ends an active segment whose first record has waited for longer than `max.compaction.lag.ms`: the cleaner takes sealed
    /// segments only, and a log that nobody appends to would never have another.
    pub(super) fn roll_if_overdue(&mut self, now: WallMillis) {
        if self.roll_due().is_some_and(|due| due < now) && !self.is_backlogged() {
            self.roll(now);
        }
    }

    /// The moment after which the active segment is overdue, if there is one.
    pub(super) fn roll_due(&self) -> Option<WallMillis> {
        let compaction = &self.config.compaction;
        let lag_max = compaction
            .lag_max
            .filter(|_| compaction.is_enabled && self.active.size > 0)?;
        let Growing {
            first_timestamp,
            created,
            ..
        } = self.active;
        // A record may claim to be older than it is. One that came just now has not waited for so long: without this, every
        // pass would find another, and end another segment.
        // One from the future would put the roll off for ever.
        let latest = self.shared.directory.clock.wall().saturating_add(lag_max);
        let first_timestamp = first_timestamp.filter(|first| *first <= latest);
        Some(first_timestamp.max(created)?.saturating_add(lag_max))
    }

    /// The log now ends at `end`, or begins anew: what was cleaned above has to be cleaned again, and whatever kept the log
    /// from being cleaned may be gone.
    pub(super) fn forget_cleaned_above(&self, end: Offset) {
        self.shared.desk.set_uncleanable(false);
        self.shared.desk.set_idle_end(Offset::ZERO);
        let directory = &self.shared.directory;
        if directory.cleaned.get(self.shared.key) > Some(end) {
            self.shared.desk.set_deletes(Deletes::Unknown);
        }
        directory.cleaned.lower(self.shared.key, end);
    }

    /// Whether files of the log are being put in place, so that no others may be taken away.
    pub(super) fn is_swapping(&self) -> bool {
        self.shared.desk.is_swapping()
    }
}

/// What a copy's index begins with.
pub(crate) fn growing_index(base: Offset, config: &SegmentConfig) -> SegmentIndex {
    Growing::new(base, config).index
}
