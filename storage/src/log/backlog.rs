//! Slows down a log's writers while the log has many pending jobs on the I/O thread, such as
//! sealing, deleting or truncating segments.
//!
//! An unthrottled writer can saturate the disk. Syncs on the I/O thread then become slow, deletions
//! fall behind, and the disk fills up despite retention. So the pause before an append grows with
//! the number of pending jobs. At `PENDING_JOBS_MAX`, a batch that would start a new segment has to
//! wait for [`LogEvent::CaughtUp`].
//!
//! A second throttle applies while the data directory is close to its limit of open files. It
//! delays appends that must open a file.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{LogShared, PartitionLog};
use crate::directory::events::LogEvent;
use crate::segment::Segment;
use crate::segment::open_files::OpenFiles;
use crate::view::LogView;

/// Appends to a log are throttled once it has more than this many jobs pending on the I/O thread.
/// Two pending jobs, one segment roll and one deletion, are normal at any time.
const PENDING_JOBS_BEFORE_THROTTLING: usize = 2;
/// With this many pending jobs, a log refuses appends that would start a new segment.
const PENDING_JOBS_MAX: usize = 64;
/// The scale of a throttled writer's pause. For each byte, the writer pauses
/// `PAUSE_NANOS_PER_BYTE * excess * excess` nanoseconds, where `excess` is the number of the log's
/// pending I/O jobs above [`PENDING_JOBS_BEFORE_THROTTLING`]. An excess of 1 thus limits the writer
/// to 1 GB/s, and an excess of 10 to 10 MB/s.
const PAUSE_NANOS_PER_BYTE: u64 = 1;
/// The longest pause of a throttled writer before one append. The value is far below the request
/// timeouts of clients.
const WRITE_PAUSE_MAX: Duration = Duration::from_millis(250);

impl PartitionLog {
    /// Whether the log must not roll a new segment now, because too many of its jobs are pending on
    /// the I/O thread. [`LogEvent::CaughtUp`] reports when it can roll again.
    pub fn is_backlogged(&self) -> bool {
        self.shared.pending_job_count() >= PENDING_JOBS_MAX
    }
}

impl LogShared {
    /// Decrements the log's count of pending jobs, and sends `CaughtUp` when the count falls below
    /// `PENDING_JOBS_MAX`. Runs on the I/O thread.
    pub(super) fn decrement_pending_jobs(&self) {
        let before = self.home.jobs.fetch_sub(1, Ordering::AcqRel);
        if before == PENDING_JOBS_MAX {
            self.directory
                .events
                .partition(self.key, LogEvent::CaughtUp);
        }
    }
}

impl LogView {
    /// How long a writer should wait before it appends `bytes` bytes. The pause slows writers down
    /// when I/O jobs pile up or too many files are open. It reflects the current state, even if
    /// this view is old.
    pub fn write_pause(&self, bytes: usize) -> Duration {
        let Some(segment) = self.active_segment() else {
            return Duration::ZERO;
        };
        let jobs = segment.home().jobs.load(Ordering::Relaxed);
        let excess = jobs
            .min(PENDING_JOBS_MAX)
            .saturating_sub(PENDING_JOBS_BEFORE_THROTTLING) as u64;
        Duration::from_nanos((PAUSE_NANOS_PER_BYTE * excess * excess).saturating_mul(bytes as u64))
            .min(WRITE_PAUSE_MAX)
            .max(throttle_time_near_open_file_limit(segment))
    }
}

fn throttle_time_near_open_file_limit(segment: &Segment) -> Duration {
    match segment
        .home()
        .open_files()
        .map(OpenFiles::descriptor_shortage_percent)
    {
        Some(percent @ 1..) if segment.descriptor_if_open().is_none() => {
            WRITE_PAUSE_MAX / 100 * u32::try_from(percent).unwrap_or(100)
        }
        _ => Duration::ZERO,
    }
}
