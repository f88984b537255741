//! Receive buffers, and how many bytes of requests may be in flight.
//!
//! - A buffer for large frames starts on a page: a block from the allocator lies 16 bytes past one,
//!   which halves the speed of the copy out of the socket.
//! - Buffers are used again: fresh pages cost more than the copy into them. Those that stay unused are freed.
//! - W1: bytes in flight are counted against the connection's and the node's limit before they are read; who is above a
//!   limit does not read. Of a frame that is still coming in counts what has come: a size that is announced costs nothing.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// What an ordinary read has room for.
pub(crate) const SMALL: usize = 64 << 10;
/// A produce request of a full batch (1 MiB and its header) fits.
pub(crate) const LARGE: usize = (1 << 20) + SMALL;
const SMALL_COUNT_MAX: usize = 32;
const LARGE_COUNT_MAX: usize = 8;
const PAGE: usize = 4096;
/// A buffer that nobody has taken for this long is freed.
const UNUSED_FOR: Duration = Duration::from_secs(5);

/// The receive buffers of one core that nobody uses just now.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    small: Shelf,
    large: Shelf,
    /// Whether [`free_unused`] is awake. It sleeps while the pool has nothing to free.
    is_watched: bool,
    grown: Rc<Notify>,
}

/// Buffers of one size. The last one is taken first.
#[derive(Debug, Default)]
struct Shelf {
    buffers: Vec<BytesMut>,
    /// How many have not been taken since the last shrinking.
    unused: usize,
}

impl Shelf {
    fn pop(&mut self) -> Option<BytesMut> {
        let buffer = self.buffers.pop();
        self.unused = self.unused.min(self.buffers.len());
        buffer
    }

    fn shrink(&mut self, kept_min: usize) {
        let spare = self.buffers.len().saturating_sub(kept_min);
        self.buffers.drain(..self.unused.min(spare));
        self.unused = self.buffers.len();
    }
}

/// Frees the buffers that a burst has left in the pool. Runs as long as the core does.
pub(crate) async fn free_unused(pool: &RefCell<Pool>) {
    let grown = pool.borrow().grown.clone();
    loop {
        grown.notified().await;
        while pool.borrow().is_watched {
            tokio::time::sleep(UNUSED_FOR).await;
            pool.borrow_mut().shrink();
        }
    }
}

impl Pool {
    /// An empty buffer with room for at least `size` bytes.
    pub(crate) fn take(&mut self, size: usize) -> BytesMut {
        if size > LARGE {
            return aligned(size);
        }
        let (shelf, capacity) = if size > SMALL {
            (&mut self.large, LARGE)
        } else {
            (&mut self.small, SMALL)
        };
        shelf.pop().unwrap_or_else(|| aligned(capacity))
    }

    /// Takes a buffer back. One that requests still hold parts of, or of no common size, is let go.
    pub(crate) fn put(&mut self, mut buffer: BytesMut) {
        buffer.clear();
        if self.large.buffers.len() < LARGE_COUNT_MAX && buffer.try_reclaim(LARGE + PAGE) {
            if buffer.capacity() <= 2 * LARGE {
                align(&mut buffer);
                self.large.buffers.push(buffer);
            }
        } else if self.small.buffers.len() < SMALL_COUNT_MAX
            && buffer.try_reclaim(SMALL + PAGE)
            && buffer.capacity() <= 2 * SMALL
        {
            align(&mut buffer);
            self.small.buffers.push(buffer);
        }
        if !self.is_watched && self.has_spare() {
            self.is_watched = true;
            self.grown.notify_one();
        }
    }

    /// One small buffer stays, because every request needs it.
    fn has_spare(&self) -> bool {
        self.small.buffers.len() > 1 || !self.large.buffers.is_empty()
    }

    /// Frees the buffers that nobody has taken since the last call.
    fn shrink(&mut self) {
        self.small.shrink(1);
        self.large.shrink(0);
        self.is_watched = self.has_spare();
    }
}

fn aligned(size: usize) -> BytesMut {
    let mut buffer = BytesMut::with_capacity(size + PAGE);
    align(&mut buffer);
    buffer
}

/// Drops the front of an empty buffer up to the next page.
fn align(buffer: &mut BytesMut) {
    let pad = buffer.as_ptr().align_offset(PAGE);
    if pad < PAGE {
        buffer.resize(pad, 0);
        buffer.advance(pad);
    }
}

/// A limit on bytes that many connections share.
///
/// Frames grow while they come in. If all that have begun waited for each other's bytes, none would ever be done: one of them
/// at a time goes on beyond the limit.
#[derive(Debug)]
pub(crate) struct Budget {
    used: AtomicUsize,
    limit: usize,
    freed: Arc<Notify>,
    is_overdrawn: AtomicBool,
    /// Whether somebody was refused since bytes were given back last.
    is_awaited: AtomicBool,
    /// The wider limit that counts as well.
    parent: Option<Arc<Self>>,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Self::under(None, limit)
    }

    /// A narrower limit under this one.
    pub(crate) fn child(self: &Arc<Self>, limit: usize) -> Arc<Self> {
        Self::under(Some(self.clone()), limit)
    }

    fn under(parent: Option<Arc<Self>>, limit: usize) -> Arc<Self> {
        Arc::new(Self {
            used: AtomicUsize::new(0),
            limit,
            freed: Arc::default(),
            is_overdrawn: AtomicBool::new(false),
            is_awaited: AtomicBool::new(false),
            parent,
        })
    }

    /// Takes `size` bytes if they fit, or if nobody else holds any (one frame always fits).
    pub(crate) fn try_take(self: &Arc<Self>, size: usize) -> Option<Share> {
        let mut share = Share {
            budget: self.clone(),
            size: 0,
            overdraws: false,
        };
        share.grow(size).then_some(share)
    }

    /// Takes `more` for a share of `held` bytes.
    fn reserve(&self, more: usize, held: usize, overdraws: &mut bool) -> bool {
        let Some(parent) = &self.parent else {
            if self.take(more, held, *overdraws) {
                return true;
            }
            self.is_awaited.store(true, Ordering::Release);
            if held == 0 || self.is_overdrawn.swap(true, Ordering::AcqRel) {
                return false;
            }
            *overdraws = true;
            return self.take(more, held, true);
        };
        if !self.take(more, held, false) {
            return false;
        }
        let is_wide_enough = parent.reserve(more, held, overdraws);
        if !is_wide_enough {
            self.give_back(more);
        }
        is_wide_enough
    }

    fn take(&self, more: usize, held: usize, is_beyond: bool) -> bool {
        let fits = |used: usize| {
            let after = used.saturating_add(more);
            (is_beyond || used <= held || after <= self.limit).then_some(after)
        };
        self.used
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, fits)
            .is_ok()
    }

    fn give_back(&self, size: usize) {
        // No bytes are free that were not before: nobody need be woken.
        if size == 0 {
            return;
        }
        self.used.fetch_sub(size, Ordering::AcqRel);
        self.is_awaited.store(false, Ordering::Release);
        self.freed.notify_waiters();
    }

    /// Resolves when bytes were given back since the call: make it first, then try to take.
    pub(crate) fn freed(&self) -> OwnedNotified {
        self.freed.clone().notified_owned()
    }

    /// Whether somebody waits for bytes to be given back.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::Acquire)
    }

    #[cfg(test)]
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Acquire)
    }
}

/// Bytes taken from a budget, given back when dropped.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Arc<Budget>,
    size: usize,
    overdraws: bool,
}

impl Share {
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Takes what is missing to `size` bytes, if it fits.
    pub(crate) fn grow(&mut self, size: usize) -> bool {
        let more = size.saturating_sub(self.size);
        let is_taken = self.budget.reserve(more, self.size, &mut self.overdraws);
        if is_taken {
            self.size += more;
        }
        is_taken
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut budget = Some(&self.budget);
        while let Some(here) = budget {
            if self.overdraws && here.parent.is_none() {
                here.is_overdrawn.store(false, Ordering::Release);
            }
            here.give_back(self.size);
            budget = here.parent.as_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_start_on_a_page_and_have_the_room_asked_for() {
        let mut pool = Pool::default();
        for size in [1, SMALL, SMALL + 1, LARGE, 3 * LARGE] {
            let buffer = pool.take(size);
            assert!(buffer.is_empty() && buffer.capacity() >= size, "{size}");
            assert_eq!(buffer.as_ptr().align_offset(PAGE), 0, "{size}");
        }
    }

    #[test]
    fn a_buffer_is_used_again_once_its_parts_are_gone() {
        let mut pool = Pool::default();
        let mut buffer = pool.take(10);
        let place = buffer.as_ptr();
        buffer.extend_from_slice(&[7; 100]);
        drop(buffer.split_to(60));
        pool.put(buffer);
        let again = pool.take(10);
        assert_eq!(again.as_ptr(), place);
        assert!(again.capacity() >= SMALL);
    }

    #[test]
    fn a_buffer_whose_parts_are_held_is_let_go() {
        let mut pool = Pool::default();
        let mut buffer = pool.take(10);
        buffer.extend_from_slice(&[7; 100]);
        let part = buffer.split_to(60);
        pool.put(buffer);
        assert!(pool.small.buffers.is_empty());
        assert_eq!(part[..], [7; 60]);
    }

    /// The pool kept the buffers of its busiest moment for ever.
    #[test]
    fn the_pool_shrinks_to_the_buffers_in_use() {
        let mut pool = Pool::default();
        let burst = [SMALL, SMALL, SMALL, LARGE, LARGE, LARGE].map(|size| pool.take(size));
        for buffer in burst {
            pool.put(buffer);
        }
        let counts = |pool: &Pool| (pool.small.buffers.len(), pool.large.buffers.len());
        pool.shrink();
        assert_eq!(counts(&pool), (3, 3));
        let used = pool.take(LARGE);
        pool.put(used);
        pool.shrink();
        assert_eq!(counts(&pool), (1, 1));
        assert!(pool.is_watched);
        pool.shrink();
        assert_eq!(counts(&pool), (1, 0));
        assert!(!pool.is_watched);
    }

    #[test]
    fn a_budget_is_never_exceeded_but_by_one_alone() {
        let budget = Budget::new(100);
        let alone = budget.try_take(150).unwrap();
        assert!(budget.try_take(1).is_none());
        drop(alone);
        let first = budget.try_take(60).unwrap();
        assert!(budget.try_take(41).is_none());
        let second = budget.try_take(40).unwrap();
        assert_eq!(budget.used(), 100);
        drop((first, second));
        assert_eq!(budget.used(), 0);
    }

    /// Two frames of which each has come to the half, and no room for the rest of either.
    #[test]
    fn one_frame_that_has_begun_goes_on_beyond_the_limit() {
        let budget = Budget::new(100);
        let [one, other] = [budget.child(1000), budget.child(1000)];
        let (mut first, mut second) = (one.try_take(50).unwrap(), other.try_take(50).unwrap());
        assert!(!budget.is_awaited());
        assert!(budget.try_take(1).is_none(), "none begins beyond it");
        assert!(budget.is_awaited());
        assert!(first.grow(80));
        assert!(!second.grow(60));
        assert!(first.grow(500));
        drop(first);
        assert!(!budget.is_awaited());
        assert!(second.grow(100));
        drop(second);
        assert_eq!((budget.used(), one.used(), other.used()), (0, 0, 0));
    }
}
