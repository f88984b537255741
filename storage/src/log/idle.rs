//! Compacts an idle log up to its end, including the active segment, so that the values of deleted
//! keys are removed there too.
//!
//! - A log is idle when its files have not been written for the longer of `segment.ms` and
//!   `delete.retention.ms`. Idleness does not depend on record timestamps, because clients choose
//!   them.
//! - Rolling an idle log normally costs no extra segment: `segment.ms` has passed, so the next
//!   append would roll it too.
//! - An idle log is rolled once and compacted once, regardless of its dirty ratio.

use std::io;

use super::{LogConfig, PartitionLog};
use crate::time::WallMillis;

impl LogConfig {
    /// The time at which a compacted log that was last written at `written` becomes idle. An idle
    /// log is compacted up to its end, including the active segment.
    pub(crate) fn becomes_idle_at(&self, written: WallMillis) -> WallMillis {
        written.saturating_add(self.segment.age.max(self.compaction.delete_retention))
    }
}

impl PartitionLog {
    /// If the log is idle, rolls a non-empty active segment and lets the cleaner compact up to the
    /// log end. Does nothing while too many of the log's I/O jobs are pending.
    pub(super) fn allow_cleaning_if_idle(&mut self, now: WallMillis) {
        let confirmed = now.min(self.shared.directory.clock.confirmed());
        let is_idle = matches!(self.idle_cleaning_deadline(), Ok(Some(due)) if due <= confirmed);
        if !is_idle || self.is_backlogged() {
            return;
        }
        if self.active.size > 0 {
            self.roll(now);
        }
        self.shared
            .mailbox
            .set_forced_compaction_end_offset(self.bounds.log_end);
    }

    /// The time at which the log, unless it is written again, counts as idle and is compacted up to
    /// its end. Returns `None` if compaction is disabled, or if all records are already compacted
    /// or scheduled for compaction.
    pub(super) fn idle_cleaning_deadline(&self) -> io::Result<Option<WallMillis>> {
        if !self.config.compaction.is_enabled {
            return Ok(None);
        }
        let cleaned = self
            .shared
            .directory
            .first_dirty_offsets
            .get(self.shared.key);
        let handed_over = self
            .shared
            .mailbox
            .forced_compaction_end_offset()
            .max(self.bounds.log_start);
        if cleaned.max(Some(handed_over)) >= Some(self.bounds.log_end) {
            return Ok(None);
        }
        let has_active_records = self.active.size > 0;
        let mut newest_first = self.segments.iter().rev();
        let Some(last) = newest_first.nth(usize::from(!has_active_records)) else {
            return Ok(None);
        };
        let modified = last.modified_time()?;
        // Take the modification time as the time of the last write, unless it is before the active
        // segment's creation. That can happen on a network file system whose clock is behind the
        // node's.
        let created = self.active.created.filter(|_| has_active_records);
        let written = created.map_or(modified, |created| created.max(modified));
        Ok(Some(self.config.becomes_idle_at(written)))
    }
}
