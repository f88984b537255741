//! The mailbox through which the cleaner and a log's writer communicate. Neither side holds a lock
//! while it works.
//!
//! The cleaner posts a request and notifies the writer with an event. The request is either to
//! begin a compaction pass, or to replace some segments with their compacted copy. The writer takes
//! the request and posts an answer. The cleaner polls for the answer.
//!
//! Once the writer has accepted a copy, it finishes installing the copy even if the cleaner stops
//! waiting.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use ottla_platform::sync::Mutex;

use super::deletes::TombstoneRemovalSchedule;
use super::swap::CleanedSegment;
use crate::ids::Offset;
use crate::log::LogConfig;
use crate::producer_state::ProducerStates;
use crate::time::MonoMillis;
use crate::view::LogView;

/// A consistent snapshot of a log, which the log's writer takes for the cleaner at the start of a
/// compaction pass.
#[derive(Debug)]
pub(crate) struct CompactionSnapshot {
    pub(crate) view: Arc<LogView>,
    pub(crate) config: Arc<LogConfig>,
    pub(crate) producers: ProducerStates,
}

/// The cleaner's current request to a log's writer, or the writer's answer.
#[derive(Debug, Default)]
pub(crate) enum MailboxState {
    #[default]
    Idle,
    /// The cleaner asks to begin a compaction pass.
    RoundRequested,
    /// The log's writer allows the compaction pass, and provides a snapshot of the log.
    Begun(Box<CompactionSnapshot>),
    /// The cleaner asks the log's writer to replace some segments with this compacted copy.
    Offered(Box<CleanedSegment>),
    /// The log's writer has taken the cleaner's request and has not answered yet. This state also
    /// lasts while the files of an accepted compacted copy are being renamed. Readers already see
    /// the copy during that time.
    Swapping,
    /// The files of the compacted copy have replaced the files of the original segments.
    Swapped,
    /// The log's writer either rejected the request or failed to install the compacted copy.
    Refused,
}

/// The compaction state of one log, including the slot in which the cleaner and the log's writer
/// exchange requests and answers.
#[derive(Debug, Default)]
pub(crate) struct CleanerMailbox {
    state: Mutex<MailboxState>,
    /// The offset at which compaction failed permanently. The cleaner skips the log for as long as
    /// the segment with this offset exists. For an error without an offset, this is the log end
    /// offset at the time of the failure.
    uncleanable_offset: Mutex<Option<Offset>>,
    /// The monotonic time in milliseconds at which the latest compaction failed. It is 0 after a
    /// success, and before the first compaction.
    failed_at: AtomicU64,
    /// The cleaner keeps all tombstones and transaction markers at or above this offset, because
    /// another replica may still need them. `None` means that there is no such restriction.
    deletable_end: Mutex<Option<Offset>>,
    tombstone_schedule: Mutex<TombstoneRemovalSchedule>,
    /// Dirty segments below this offset are compacted regardless of the dirty ratio. The log's
    /// writer sets it to the log end offset after a long time without appends (see `log::idle`). A
    /// truncation resets it to zero.
    idle_end: Mutex<Offset>,
}

impl CleanerMailbox {
    fn lock(&self) -> MutexGuard<'_, MailboxState> {
        self.state.lock()
    }

    /// Posts a request from the cleaner. Returns false, and posts nothing, if the log's writer is
    /// still processing an earlier request.
    pub(super) fn post_request(&self, request: MailboxState) -> bool {
        let mut state = self.lock();
        let is_free = !matches!(*state, MailboxState::Swapping);
        if is_free {
            *state = request;
        }
        is_free
    }

    /// Removes and returns the log writer's answer to the cleaner's request. Returns `None` if the
    /// writer has not answered.
    pub(super) fn take_answer(&self) -> Option<MailboxState> {
        let mut state = self.lock();
        let is_answer = matches!(
            *state,
            MailboxState::Begun(_) | MailboxState::Swapped | MailboxState::Refused
        );
        is_answer.then(|| std::mem::take(&mut *state))
    }

    /// Withdraws the cleaner's request, unless the log's writer has already taken the request. If
    /// the withdrawn request offered a compacted copy, returns that copy.
    pub(super) fn withdraw_request(&self) -> Option<Box<CleanedSegment>> {
        let mut state = self.lock();
        if matches!(*state, MailboxState::Swapping) {
            return None;
        }
        match std::mem::take(&mut *state) {
            MailboxState::Offered(cleaned) => Some(cleaned),
            _ => None,
        }
    }

    /// Lets the log's writer take the cleaner's request, if there is one. For either kind of
    /// request, the state is then `Swapping` until the writer calls `post_answer`.
    pub(crate) fn take_request(&self) -> Option<MailboxState> {
        let mut state = self.lock();
        let is_request = matches!(
            *state,
            MailboxState::RoundRequested | MailboxState::Offered(_)
        );
        is_request.then(|| std::mem::replace(&mut *state, MailboxState::Swapping))
    }

    pub(crate) fn post_answer(&self, answer: MailboxState) {
        *self.lock() = answer;
    }

    /// Whether the log's writer has taken a request and not answered it yet. This includes the time
    /// during which the files of a compacted copy are being renamed.
    pub(crate) fn is_writer_handling_request(&self) -> bool {
        matches!(*self.lock(), MailboxState::Swapping)
    }

    pub(crate) fn tombstone_removal_end_offset(&self) -> Offset {
        self.deletable_end.lock().unwrap_or(Offset::MAX)
    }

    pub(crate) fn set_tombstone_removal_end_offset(&self, end: Offset) {
        *self.deletable_end.lock() = Some(end);
    }

    pub(super) fn tombstone_schedule(&self) -> TombstoneRemovalSchedule {
        *self.tombstone_schedule.lock()
    }

    pub(crate) fn set_tombstone_schedule(&self, tombstone_schedule: TombstoneRemovalSchedule) {
        *self.tombstone_schedule.lock() = tombstone_schedule;
    }

    pub(crate) fn forced_compaction_end_offset(&self) -> Offset {
        *self.idle_end.lock()
    }

    pub(crate) fn set_forced_compaction_end_offset(&self, end: Offset) {
        *self.idle_end.lock() = end;
    }

    pub(super) fn uncleanable_offset(&self) -> Option<Offset> {
        *self.uncleanable_offset.lock()
    }

    /// The time at which the latest compaction of the log failed. Zero if that compaction
    /// succeeded, or if none has run yet.
    pub(super) fn last_failure_time(&self) -> MonoMillis {
        MonoMillis::from_millis(self.failed_at.load(Ordering::Relaxed))
    }

    pub(super) fn set_last_failure_time(&self, at: MonoMillis) {
        self.failed_at.store(at.as_millis(), Ordering::Relaxed);
    }

    pub(crate) fn set_uncleanable_offset(&self, uncleanable_offset: Option<Offset>) {
        *self.uncleanable_offset.lock() = uncleanable_offset;
    }
}
