//! Tracks how many bytes the log can accept without allocating disk space.
//!
//! Until the next segment has been preallocated, only the free part of the active segment is
//! available. A write that needs more would block the log if the disk is full. Successful writes do
//! not prove that the disk has free space, because they use preallocated bytes.

use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};

use tokio::sync::watch;

/// The space in the active segment that ordinary entries (commands) may not use until the next
/// segment has been preallocated. Elections need that space for votes and for a new leader's first
/// entry.
const BYTES_RESERVED_FOR_ELECTIONS: usize = 64 << 10;
/// The approximate overhead of the frame around a command, in bytes.
const FRAME_OVERHEAD: usize = 128;

/// The state of the spare: the file that is preallocated to become the next segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PreallocationState {
    /// The preallocation has not finished yet.
    Unknown,
    Ready,
    /// The preallocation failed because the disk is full.
    Full,
}

#[derive(Debug)]
pub(super) struct FreeSpace {
    /// Bytes left in the active segment.
    left: AtomicU32,
    /// The bytes reserved by proposals in progress. They are tracked here because `left` decreases
    /// only when an entry is written.
    claimed: AtomicUsize,
    next: watch::Sender<PreallocationState>,
    /// Whether a write is waiting for disk space. On a copy-on-write file system, this can happen
    /// even in a preallocated segment.
    is_blocked: watch::Sender<bool>,
}

impl FreeSpace {
    pub(super) fn new(left: u32, next: PreallocationState) -> Self {
        Self {
            left: AtomicU32::new(left),
            claimed: AtomicUsize::new(0),
            next: watch::Sender::new(next),
            is_blocked: watch::Sender::new(false),
        }
    }

    pub(super) fn set_bytes_left(&self, left: u32) {
        self.left.store(left, Ordering::Relaxed);
    }

    /// Sets the state of the next segment, and returns the previous state.
    pub(super) fn replace_preallocation_state(
        &self,
        next: PreallocationState,
    ) -> PreallocationState {
        self.next.send_replace(next)
    }

    /// Sets whether a write is waiting for space, and returns the previous value.
    pub(super) fn set_write_blocked(&self, is_blocked: bool) -> bool {
        let was_blocked = *self.is_blocked.borrow();
        if was_blocked != is_blocked {
            self.is_blocked.send_replace(is_blocked);
        }
        was_blocked
    }

    pub(super) fn watch_write_blocked(&self) -> watch::Receiver<bool> {
        self.is_blocked.subscribe()
    }

    pub(super) fn watch_preallocation_state(&self) -> watch::Receiver<PreallocationState> {
        self.next.subscribe()
    }

    pub(super) fn is_disk_full(&self) -> bool {
        *self.next.borrow() == PreallocationState::Full || *self.is_blocked.borrow()
    }

    pub(super) fn reserved_bytes(&self) -> usize {
        self.claimed.load(Ordering::Relaxed)
    }

    /// Whether `size` more bytes fit into the active segment, without using the space reserved for
    /// pending proposals and for elections.
    pub(super) fn fits_in_active_segment(&self, size: usize) -> bool {
        let left = usize::try_from(self.left.load(Ordering::Relaxed)).unwrap_or(0);
        size.saturating_add(self.reserved_bytes())
            .saturating_add(BYTES_RESERVED_FOR_ELECTIONS)
            <= left
    }

    /// Whether the log can accept `size` more bytes. A preallocated next segment is assumed to be
    /// large enough. Returns `false` while a write is waiting for disk space.
    pub(super) fn can_accept_bytes(&self, size: usize) -> bool {
        let is_there =
            self.fits_in_active_segment(size) || *self.next.borrow() == PreallocationState::Ready;
        is_there && !*self.is_blocked.borrow()
    }

    /// Waits until the preallocation of the next segment has succeeded or failed, or a write is
    /// blocked.
    pub(super) async fn wait_for_preallocation(&self) {
        let mut next = self.next.subscribe();
        let mut blocked = self.is_blocked.subscribe();
        // Neither wait can fail, because `self` owns the senders.
        tokio::select! {
            _ = next.wait_for(|next| *next != PreallocationState::Unknown) => {}
            _ = blocked.wait_for(|is_blocked| *is_blocked) => {}
        }
    }

    fn reserve_bytes(&self, size: usize) {
        self.claimed.fetch_add(size, Ordering::Relaxed);
    }

    fn release_bytes(&self, size: usize) {
        self.claimed.fetch_sub(size, Ordering::Relaxed);
    }
}

/// A reservation of log space for a proposal in progress. Dropping it releases the space.
pub(crate) struct SpaceReservation {
    shared: std::sync::Arc<super::store::Shared>,
    size: usize,
}

impl SpaceReservation {
    pub(super) fn new(shared: std::sync::Arc<super::store::Shared>, size: usize) -> Self {
        let size = size.saturating_add(FRAME_OVERHEAD);
        shared.free_space.reserve_bytes(size);
        Self { shared, size }
    }
}

impl Drop for SpaceReservation {
    fn drop(&mut self) {
        self.shared.free_space.release_bytes(self.size);
    }
}
