//! The mailbox through which the cleaner and a log's writer communicate. Neither side holds a lock while it works.
//!
//! The cleaner posts a request, either to begin a round or to install a copy, and notifies the writer with an event. The writer takes the
//! request and posts an answer, for which the cleaner polls.
//!
//! Once the writer has accepted a copy, it finishes installing the copy even if the cleaner stops waiting.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use ottla_platform::sync::Mutex;

use super::deletes::Deletes;
use super::swap::CleanedCopy;
use crate::ids::Offset;
use crate::log::LogConfig;
use crate::producer_state::ProducerStates;
use crate::time::MonoMillis;
use crate::view::LogView;

/// A consistent snapshot of the log, which the writer takes at the start of a round.
#[derive(Debug)]
pub(crate) struct RoundSnapshot {
    pub(crate) view: Arc<LogView>,
    pub(crate) config: Arc<LogConfig>,
    pub(crate) producers: ProducerStates,
}

/// The current request or answer in the mailbox.
#[derive(Debug, Default)]
pub(crate) enum MailboxState {
    #[default]
    Idle,
    /// The cleaner wants to begin a round.
    Asked,
    /// The writer allows the round, and provides a snapshot of the log.
    Begun(Box<RoundSnapshot>),
    /// The cleaner asks the writer to install a copy.
    Offered(Box<CleanedCopy>),
    /// The writer has taken the request. If it accepted a copy, readers already see that copy while its files are being renamed.
    Swapping,
    /// The copy's files have replaced the originals.
    Swapped,
    /// The writer rejected the round or the copy, for example because the log has changed, or installing the copy failed.
    Refused,
}

/// The mailbox and the compaction state of one log.
#[derive(Debug, Default)]
pub(crate) struct CleanerMailbox {
    turn: Mutex<MailboxState>,
    /// The offset at which a round failed with a permanent error. The log is uncleanable for as long as it has the segment with that
    /// offset.
    uncleanable_offset: Mutex<Option<Offset>>,
    /// The monotonic time in milliseconds at which the last round failed, or 0 if that round did not fail.
    failed_at: AtomicU64,
    /// Tombstones and markers at or above this offset stay, because another replica may still need them. `None` is no limit.
    deletable_end: Mutex<Option<Offset>>,
    deletes: Mutex<Deletes>,
    /// The log end offset when the log became idle, that is, went without writes for a long time. Everything below this offset is cleaned,
    /// regardless of the dirty ratio.
    idle_end: Mutex<Offset>,
}

impl CleanerMailbox {
    fn lock(&self) -> MutexGuard<'_, MailboxState> {
        self.turn.lock()
    }

    /// Posts a request from the cleaner. Returns false if an earlier copy is still being installed.
    pub(super) fn post_request(&self, wish: MailboxState) -> bool {
        let mut turn = self.lock();
        let is_free = !matches!(*turn, MailboxState::Swapping);
        if is_free {
            *turn = wish;
        }
        is_free
    }

    /// Takes the writer's answer, if there is one.
    pub(super) fn take_answer(&self) -> Option<MailboxState> {
        let mut turn = self.lock();
        let is_answer = matches!(
            *turn,
            MailboxState::Begun(_) | MailboxState::Swapped | MailboxState::Refused
        );
        is_answer.then(|| std::mem::take(&mut *turn))
    }

    /// Withdraws the cleaner's request, unless the log's writer is processing it. If it was a request to install a compacted copy, returns
    /// that copy.
    pub(super) fn withdraw_request(&self) -> Option<Box<CleanedCopy>> {
        let mut turn = self.lock();
        if matches!(*turn, MailboxState::Swapping) {
            return None;
        }
        match std::mem::take(&mut *turn) {
            MailboxState::Offered(cleaned) => Some(cleaned),
            _ => None,
        }
    }

    /// Takes the cleaner's request, if there is one. The state is then `Swapping` until `answer` is called.
    pub(crate) fn take_request(&self) -> Option<MailboxState> {
        let mut turn = self.lock();
        let is_wish = matches!(*turn, MailboxState::Asked | MailboxState::Offered(_));
        is_wish.then(|| std::mem::replace(&mut *turn, MailboxState::Swapping))
    }

    pub(crate) fn answer(&self, answer: MailboxState) {
        *self.lock() = answer;
    }

    /// Whether the log's writer has taken a request and not answered it yet. A compacted copy may then be visible to readers while its
    /// files are still being renamed.
    pub(crate) fn is_swapping(&self) -> bool {
        matches!(*self.lock(), MailboxState::Swapping)
    }

    pub(crate) fn deletable_end(&self) -> Offset {
        self.deletable_end.lock().unwrap_or(Offset::MAX)
    }

    pub(crate) fn set_deletable_end(&self, end: Offset) {
        *self.deletable_end.lock() = Some(end);
    }

    pub(super) fn deletes(&self) -> Deletes {
        *self.deletes.lock()
    }

    pub(crate) fn set_deletes(&self, deletes: Deletes) {
        *self.deletes.lock() = deletes;
    }

    pub(crate) fn idle_end(&self) -> Offset {
        *self.idle_end.lock()
    }

    pub(crate) fn set_idle_end(&self, end: Offset) {
        *self.idle_end.lock() = end;
    }

    pub(super) fn uncleanable_offset(&self) -> Option<Offset> {
        *self.uncleanable_offset.lock()
    }

    /// The time at which the last round failed, or zero if that round did not fail.
    pub(super) fn failed_at(&self) -> MonoMillis {
        MonoMillis::from_millis(self.failed_at.load(Ordering::Relaxed))
    }

    pub(super) fn set_failed_at(&self, at: MonoMillis) {
        self.failed_at.store(at.as_millis(), Ordering::Relaxed);
    }

    pub(crate) fn set_uncleanable_offset(&self, uncleanable_offset: Option<Offset>) {
        *self.uncleanable_offset.lock() = uncleanable_offset;
    }
}
