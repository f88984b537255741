//! Makes a log's start durable on request. Without that, a power failure can bring deleted records
//! back, because the start is only an unsynced record in the partition journal.

use std::sync::Arc;

use super::PartitionLog;
use crate::LogEvent;
use crate::directory::Fault;
use crate::ids::Offset;

/// Which log start is on stable storage.
#[derive(Clone, Copy, Debug)]
pub(super) struct StartSync {
    synced: Offset,
    pending: Option<JournaledStart>,
}

#[derive(Clone, Copy, Debug)]
struct JournaledStart {
    start: Offset,
    record_number: u64,
}

impl StartSync {
    pub(super) const fn new(synced: Offset) -> Self {
        Self {
            synced,
            pending: None,
        }
    }
}

impl PartitionLog {
    /// No record below this offset returns after a power failure. It advances only after
    /// [`Self::request_flush_of_start`].
    pub fn flushed_start(&self) -> Offset {
        let journal = &self.shared.directory.journal;
        let start = match self.start_sync.pending {
            Some(pending) if journal.is_synced(pending.record_number) => pending.start,
            _ => self.start_sync.synced,
        };
        start.min(self.log_start())
    }

    /// Requests a sync of the log start, unless it is durable or a sync is pending. Call this again
    /// after each [`LogEvent::Flushed`].
    pub fn request_flush_of_start(&mut self) {
        let start = self.log_start();
        let directory = &self.shared.directory;
        let is_synced = |it: &mut JournaledStart| directory.journal.is_synced(it.record_number);
        if let Some(done) = self.start_sync.pending.take_if(is_synced) {
            self.start_sync.synced = done.start;
        }
        // A truncation can lower the start.
        self.start_sync.synced = self.start_sync.synced.min(start);
        if self.start_sync.synced == start || self.start_sync.pending.is_some() {
            return;
        }
        let shared = Arc::clone(&self.shared);
        // The write that accompanied the change of the start may have failed.
        if let Err(error) = shared.write_journal_record() {
            directory.handle_fault(Fault::from_io_error(error));
            return shared.schedule_flush_retry();
        }
        self.start_sync.pending = Some(JournaledStart {
            start,
            record_number: directory.journal.last_record_number(),
        });
        directory
            .queue
            .push_exclusive_job(Box::new(move |directory| {
                if let Err(source) = directory.journal.sync() {
                    directory.handle_fault(Fault::Sync(source));
                    return;
                }
                let up_to = shared.flushed_offset();
                directory
                    .events
                    .partition(shared.key, LogEvent::Flushed { up_to });
            }));
    }
}
