//! Flushes the log of a partition with `flush.on.ack`, and of a new copy that has caught up.
//!
//! Only the log knows whether a flush is pending. The driver asks for one after every turn that
//! leaves something unflushed, and the log merges these requests. So no order of events can leave
//! records waiting without a flush.

use std::ops::Range;

use ottla_storage::Offset;
use ottla_storage::log::PartitionLog;
use ottla_storage::time::MonoMillis;

use super::{Driver, Log};

impl Driver {
    pub(super) fn request_due_flush(&mut self, now: MonoMillis) {
        if self.core.awaits_first_sync() {
            self.with_log(PartitionLog::request_low_priority_sync);
        }
        let log = match &mut self.log {
            Log::Open(log) if self.config.settings.flush_on_ack => log,
            _ => {
                self.flush_requested_at = None;
                return;
            }
        };
        if log.flushed_end() < log.log_end() {
            self.flush_requested_at.get_or_insert(now);
            log.request_flush();
        }
        log.request_flush_of_start();
    }

    pub(super) fn unflushed_offsets(&self) -> Option<Range<Offset>> {
        let is_known = matches!(self.log, Log::Open(_) | Log::Unwritten(_) | Log::Creating);
        let bounds = self.log_bounds();
        (is_known && self.config.settings.flush_on_ack).then_some(bounds.flushed_end..bounds.end)
    }

    pub(super) fn on_flushed(&mut self, now: MonoMillis) {
        if let Some(requested_at) = self.flush_requested_at.take() {
            let waited = now.as_millis().saturating_sub(requested_at.as_millis());
            self.counters.awaited_flush_millis.add(waited);
            self.counters.awaited_flushes.add(1);
        }
        self.on_bounds_changed(now);
    }
}
