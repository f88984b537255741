//! Rebuilds damaged indexes of sealed segments while the log stays open (invariant S8).
//! Until a segment's index is rebuilt, lookups scan that segment from its start.

use std::sync::Arc;

use super::{LogShared, PartitionLog, add_batch_to_index, empty_index};
use crate::directory::{Directory, Fault};
use crate::index::SegmentIndex;
use crate::segment::checked::{SegmentExpectations, VerifyingBatchReader};
use crate::segment::scan::ScanError;
use crate::segment::write_index_files;

impl PartitionLog {
    /// Asks the I/O thread to rebuild the indexes that have failed a check. Call this after
    /// [`LogEvent::Damaged`](crate::LogEvent).
    pub fn rebuild_indexes(&self) {
        if self.segments.iter().any(|segment| segment.has_bad_index()) {
            self.shared.post_job(rebuild_bad_indexes);
        }
    }
}

fn rebuild_bad_indexes(directory: &Arc<Directory>, log: &Arc<LogShared>) {
    let view = log.view.load_full();
    for at in 0..view.segments.len().saturating_sub(1) {
        let Some(visible) = view.segment_at_index(at) else {
            continue;
        };
        let segment = visible.segment;
        if log.is_closed()
            || !segment.has_bad_index()
            || segment.is_hole()
            || segment.has_stopped_using_index_files()
        {
            continue;
        }
        let index = empty_index(segment.base(), &log.config().segment);
        let written = match build_segment_index(view.expected_segment_contents(at, visible), index)
        {
            Ok(index) => log.run_on_files(|| write_index_files(&log.home, segment.base(), &index)),
            Err(ScanError::Io { source, .. }) if crate::directory::is_transient_error(&source) => {
                Err(Fault::from_io_error(source))
            }
            Err(error) => {
                segment.report_error_if_damage(&error);
                continue;
            }
        };
        match written {
            Ok(()) => segment.clear_bad_index_flag(),
            Err(fault) => {
                if fault.is_transient() {
                    log.schedule_job_retry(rebuild_bad_indexes);
                }
                return directory.handle_fault(fault);
            }
        }
    }
}

fn build_segment_index(
    expected: SegmentExpectations<'_>,
    mut index: SegmentIndex,
) -> Result<SegmentIndex, ScanError> {
    let mut reader = VerifyingBatchReader::new(
        expected,
        expected.segment.file()?,
        expected.segment.first_boundary(),
        1 << 20,
    );
    loop {
        let position = reader.next_boundary().position();
        let Some(batch) = reader.next()? else { break };
        add_batch_to_index(&mut index, None, batch.header(), position);
    }
    // The scan added the entries in ascending order, so closing the index cannot fail.
    let _ = index.close();
    Ok(index)
}
