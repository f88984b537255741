//! Back-pressure from a log's outstanding file jobs: sealing segments, deleting them, truncations.
//!
//! The kernel lets a writer use all of a disk. Each sync of the I/O thread then takes a second, deletions fall behind, and the disk
//! fills up whatever retention says. So writers are slowed down first, more with each job. If that does not help, a batch that would
//! begin a segment has to wait for [`LogEvent::CaughtUp`].
//! The same holds for writers that need another descriptor while the directory's open files wait for their flush.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{LogShared, PartitionLog};
use crate::directory::events::LogEvent;
use crate::segment::Segment;
use crate::segment::open_files::OpenFiles;
use crate::view::LogView;

/// A roll and a deletion may be under way at any time.
const JOBS_FREE: usize = 2;
/// With so many jobs a log takes no append that would begin a segment.
const JOBS_MAX: usize = 64;
/// The pause for a byte, times the square of the jobs above [`JOBS_FREE`]: one writer gets 1 GB/s at most with one, 10 MB/s with ten.
const PAUSE_NANOS: u64 = 1;
/// Far below the timeouts of clients.
const PAUSE_MAX: Duration = Duration::from_millis(250);

impl PartitionLog {
    /// Whether so much file work is outstanding that more would only pile up. [`LogEvent::CaughtUp`] announces the end of that.
    pub fn is_backlogged(&self) -> bool {
        self.shared.jobs() >= JOBS_MAX
    }
}

impl LogShared {
    /// Counts a job as done. On the I/O thread only.
    pub(super) fn finish_job(&self) {
        let before = self.home.jobs.fetch_sub(1, Ordering::AcqRel);
        if before == JOBS_MAX {
            self.directory
                .events
                .partition(self.key, LogEvent::CaughtUp);
        }
    }
}

impl LogView {
    /// How long a writer should wait before it appends so many bytes. It follows the jobs as they are now, not as of this view.
    pub fn write_pause(&self, bytes: usize) -> Duration {
        let Some(segment) = self.active_segment() else {
            return Duration::ZERO;
        };
        let jobs = segment.home().jobs.load(Ordering::Relaxed);
        let excess = jobs.min(JOBS_MAX).saturating_sub(JOBS_FREE) as u64;
        Duration::from_nanos((PAUSE_NANOS * excess * excess).saturating_mul(bytes as u64))
            .min(PAUSE_MAX)
            .max(pause_before_opening(segment))
    }
}

fn pause_before_opening(segment: &Segment) -> Duration {
    match segment.home().open_files().map(OpenFiles::excess_percent) {
        Some(percent @ 1..) if segment.opened_file().is_none() => {
            PAUSE_MAX / 100 * u32::try_from(percent).unwrap_or(100)
        }
        _ => Duration::ZERO,
    }
}
