//! The pool of receive buffers, and the *budgets* that limit the memory of requests in flight.
//!
//! - Large buffers are aligned to a page. Without this, a large block from the allocator would
//!   start 16 bytes after a page boundary, which halves the speed of copying from the socket. Small
//!   buffers are aligned to a cache line, because each reuse clears the skipped bytes.
//! - Buffers are reused, because faulting in new pages costs more than copying into them. Buffers
//!   that stay unused are freed.
//! - Invariant W1: once a frame's size prefix has arrived, the connection reserves memory for the
//!   frame before it reads more. The memory normally counts against both the connection's budget
//!   and the listener's budget. Reading stops when either budget is exhausted.
//! - An incomplete frame's reservation grows as bytes arrive, so a client cannot reserve much
//!   memory just by announcing a large frame.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// The size of an ordinary receive buffer.
pub(crate) const SMALL_BUFFER_BYTES: usize = 64 << 10;
/// The size of a large receive buffer. It holds a produce request with a full batch of 1 MiB and
/// its headers.
pub(crate) const LARGE_BUFFER_BYTES: usize = (1 << 20) + SMALL_BUFFER_BYTES;
const POOLED_SMALL_BUFFERS_MAX: usize = 32;
const POOLED_LARGE_BUFFERS_MAX: usize = 8;
const PAGE_BYTES: usize = 4096;
const CACHE_LINE_BYTES: usize = 64;
/// How often the pool frees the buffers that were not used during the last interval.
const POOL_SHRINK_INTERVAL: Duration = Duration::from_secs(5);

/// The idle receive buffers of one data core.
#[derive(Debug, Default)]
pub(crate) struct BufferPool {
    small: BufferStack,
    large: BufferStack,
    /// Whether the [`shrink_pool_periodically`] task is active. That task is parked while the pool
    /// has nothing to free.
    is_shrink_task_active: bool,
    grown: Rc<Notify>,
}

/// A stack of idle buffers of one size.
#[derive(Debug, Default)]
struct BufferStack {
    buffers: Vec<BytesMut>,
    /// The number of buffers that have not been used since the last call of `shrink`.
    unused: usize,
}

impl BufferStack {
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

/// Periodically frees the idle buffers that a burst of requests has left in the pool. This future
/// never completes.
pub(crate) async fn shrink_pool_periodically(pool: &RefCell<BufferPool>) {
    let grown = pool.borrow().grown.clone();
    loop {
        grown.notified().await;
        while pool.borrow().is_shrink_task_active {
            tokio::time::sleep(POOL_SHRINK_INTERVAL).await;
            pool.borrow_mut().shrink();
        }
    }
}

impl BufferPool {
    /// An empty buffer with room for at least `size` bytes.
    pub(crate) fn take(&mut self, size: usize) -> BytesMut {
        if size > LARGE_BUFFER_BYTES {
            aligned_buffer(size, PAGE_BYTES)
        } else if size > SMALL_BUFFER_BYTES {
            let pooled = self.large.pop();
            pooled.unwrap_or_else(|| aligned_buffer(LARGE_BUFFER_BYTES, PAGE_BYTES))
        } else {
            let pooled = self.small.pop();
            pooled.unwrap_or_else(|| aligned_buffer(SMALL_BUFFER_BYTES, CACHE_LINE_BYTES))
        }
    }

    /// Returns a buffer to the pool. The buffer is dropped instead if requests still reference it,
    /// its size is unusual, or the pool is full.
    pub(crate) fn put(&mut self, mut buffer: BytesMut) {
        buffer.clear();
        if self.large.buffers.len() < POOLED_LARGE_BUFFERS_MAX
            && buffer.try_reclaim(LARGE_BUFFER_BYTES + PAGE_BYTES)
        {
            if buffer.capacity() <= 2 * LARGE_BUFFER_BYTES {
                align(&mut buffer, PAGE_BYTES);
                self.large.buffers.push(buffer);
            }
        } else if self.small.buffers.len() < POOLED_SMALL_BUFFERS_MAX
            && buffer.try_reclaim(SMALL_BUFFER_BYTES + CACHE_LINE_BYTES)
            && buffer.capacity() <= 2 * SMALL_BUFFER_BYTES
        {
            align(&mut buffer, CACHE_LINE_BYTES);
            self.small.buffers.push(buffer);
        }
        if !self.is_shrink_task_active && self.has_freeable_buffers() {
            self.is_shrink_task_active = true;
            self.grown.notify_one();
        }
    }

    /// Whether the pool has buffers that could be freed. The last small buffer does not count,
    /// because the next request will need it.
    fn has_freeable_buffers(&self) -> bool {
        self.small.buffers.len() > 1 || !self.large.buffers.is_empty()
    }

    /// Frees the buffers that have not been used since the previous call of this method, but keeps
    /// one small buffer.
    fn shrink(&mut self) {
        self.small.shrink(1);
        self.large.shrink(0);
        self.is_shrink_task_active = self.has_freeable_buffers();
    }
}

fn aligned_buffer(size: usize, alignment: usize) -> BytesMut {
    let mut buffer = BytesMut::with_capacity(size + alignment);
    align(&mut buffer, alignment);
    buffer
}

/// Advances the start of an empty buffer to the next multiple of `alignment`.
fn align(buffer: &mut BytesMut, alignment: usize) {
    let pad = buffer.as_ptr().align_offset(alignment);
    if pad < alignment {
        buffer.resize(pad, 0);
        buffer.advance(pad);
    }
}

/// A limit on the bytes of requests in flight, which many connections can share.
///
/// A frame's reservation grows as its bytes arrive. Incomplete frames could therefore fill the
/// budget and wait for each other for ever. To prevent that deadlock, one frame at a time may
/// exceed the limit.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    used: AtomicUsize,
    limit: usize,
    freed: Arc<Notify>,
    is_overdrawn: AtomicBool,
    /// Whether a connection may be waiting for memory. The flag is set when a reservation hits the
    /// limit, and cleared when bytes are released. It is always false in a budget that has a
    /// `parent`.
    is_awaited: AtomicBool,
    /// The enclosing budget, to which every reservation is also charged.
    parent: Option<Arc<Self>>,
}

impl MemoryBudget {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Self::with_parent(None, limit)
    }

    /// Creates a child budget with its own `limit`. Every reservation in the child is also charged
    /// to `self`.
    pub(crate) fn child(self: &Arc<Self>, limit: usize) -> Arc<Self> {
        Self::with_parent(Some(self.clone()), limit)
    }

    fn with_parent(parent: Option<Arc<Self>>, limit: usize) -> Arc<Self> {
        Arc::new(Self {
            used: AtomicUsize::new(0),
            limit,
            freed: Arc::default(),
            is_overdrawn: AtomicBool::new(false),
            is_awaited: AtomicBool::new(false),
            parent,
        })
    }

    /// Reserves `size` bytes if they fit into this budget and its parents. A budget in which
    /// nothing is reserved accepts any size. Otherwise a frame that is larger than the whole budget
    /// could never be read.
    pub(crate) fn try_reserve(self: &Arc<Self>, size: usize) -> Option<Reservation> {
        let mut reservation = Reservation {
            budget: self.clone(),
            size: 0,
            overdraws: false,
        };
        reservation.try_grow_to(size).then_some(reservation)
    }

    /// Adds `more` bytes to a reservation of `held` bytes, and returns whether that succeeded.
    ///
    /// If the top-level budget is exhausted, one reservation at a time may still grow beyond its
    /// limit. `*overdraws` says whether this reservation is that one, and is set to true when it
    /// becomes that one.
    fn try_extend_reservation(&self, more: usize, held: usize, overdraws: &mut bool) -> bool {
        let Some(parent) = &self.parent else {
            if self.try_add_used_bytes(more, held, *overdraws) {
                return true;
            }
            self.is_awaited.store(true, Ordering::Release);
            if held == 0 || self.is_overdrawn.swap(true, Ordering::AcqRel) {
                return false;
            }
            *overdraws = true;
            return self.try_add_used_bytes(more, held, true);
        };
        if !self.try_add_used_bytes(more, held, false) {
            return false;
        }
        let is_wide_enough = parent.try_extend_reservation(more, held, overdraws);
        if !is_wide_enough {
            self.release_bytes(more);
        }
        is_wide_enough
    }

    fn try_add_used_bytes(&self, more: usize, held: usize, is_beyond: bool) -> bool {
        let fits = |used: usize| {
            let after = used.saturating_add(more);
            (is_beyond || used <= held || after <= self.limit).then_some(after)
        };
        self.used
            .try_update(Ordering::AcqRel, Ordering::Acquire, fits)
            .is_ok()
    }

    fn release_bytes(&self, size: usize) {
        // Releasing zero bytes must not wake the connections that wait for memory.
        if size == 0 {
            return;
        }
        self.used.fetch_sub(size, Ordering::AcqRel);
        self.is_awaited.store(false, Ordering::Release);
        self.freed.notify_waiters();
    }

    /// Returns a future that resolves when bytes are next released. Call this before trying to
    /// reserve, so that no release is missed.
    pub(crate) fn wait_for_next_release(&self) -> OwnedNotified {
        self.freed.clone().notified_owned()
    }

    /// Whether a connection may be waiting for bytes to be released.
    pub(crate) fn may_have_waiters(&self) -> bool {
        self.is_awaited.load(Ordering::Acquire)
    }

    #[cfg(test)]
    pub(crate) fn used_bytes(&self) -> usize {
        self.used.load(Ordering::Acquire)
    }
}

/// A reservation of bytes in a budget. Dropping it releases the bytes.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<MemoryBudget>,
    size: usize,
    overdraws: bool,
}

impl Reservation {
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Tries to grow the reservation to `size` bytes, and returns whether that succeeded.
    pub(crate) fn try_grow_to(&mut self, size: usize) -> bool {
        let more = size.saturating_sub(self.size);
        let is_taken = self
            .budget
            .try_extend_reservation(more, self.size, &mut self.overdraws);
        if is_taken {
            self.size += more;
        }
        is_taken
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut budget = Some(&self.budget);
        while let Some(here) = budget {
            if self.overdraws && here.parent.is_none() {
                here.is_overdrawn.store(false, Ordering::Release);
            }
            here.release_bytes(self.size);
            budget = here.parent.as_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_aligned_and_have_the_requested_capacity() {
        let mut pool = BufferPool::default();
        for (size, alignment) in [
            (1, CACHE_LINE_BYTES),
            (SMALL_BUFFER_BYTES, CACHE_LINE_BYTES),
            (SMALL_BUFFER_BYTES + 1, PAGE_BYTES),
            (LARGE_BUFFER_BYTES, PAGE_BYTES),
            (3 * LARGE_BUFFER_BYTES, PAGE_BYTES),
        ] {
            let buffer = pool.take(size);
            assert!(buffer.is_empty() && buffer.capacity() >= size, "{size}");
            assert_eq!(buffer.as_ptr().align_offset(alignment), 0, "{size}");
        }
    }

    #[test]
    fn a_buffer_is_reused_once_its_split_off_parts_are_dropped() {
        let mut pool = BufferPool::default();
        let mut buffer = pool.take(10);
        let place = buffer.as_ptr();
        buffer.extend_from_slice(&[7; 100]);
        drop(buffer.split_to(60));
        pool.put(buffer);
        let again = pool.take(10);
        assert_eq!(again.as_ptr(), place);
        assert!(again.capacity() >= SMALL_BUFFER_BYTES);
    }

    #[test]
    fn a_buffer_that_is_still_referenced_is_not_pooled() {
        let mut pool = BufferPool::default();
        let mut buffer = pool.take(10);
        buffer.extend_from_slice(&[7; 100]);
        let part = buffer.split_to(60);
        pool.put(buffer);
        assert!(pool.small.buffers.is_empty());
        assert_eq!(part[..], [7; 60]);
    }

    /// Regression: the pool never freed the buffers that it had allocated at its peak load.
    #[test]
    fn the_pool_shrinks_to_the_buffers_in_use() {
        let mut pool = BufferPool::default();
        let burst = [
            SMALL_BUFFER_BYTES,
            SMALL_BUFFER_BYTES,
            SMALL_BUFFER_BYTES,
            LARGE_BUFFER_BYTES,
            LARGE_BUFFER_BYTES,
            LARGE_BUFFER_BYTES,
        ]
        .map(|size| pool.take(size));
        for buffer in burst {
            pool.put(buffer);
        }
        let counts = |pool: &BufferPool| (pool.small.buffers.len(), pool.large.buffers.len());
        pool.shrink();
        assert_eq!(counts(&pool), (3, 3));
        let used = pool.take(LARGE_BUFFER_BYTES);
        pool.put(used);
        pool.shrink();
        assert_eq!(counts(&pool), (1, 1));
        assert!(pool.is_shrink_task_active);
        pool.shrink();
        assert_eq!(counts(&pool), (1, 0));
        assert!(!pool.is_shrink_task_active);
    }

    #[test]
    fn a_new_reservation_may_exceed_the_limit_only_if_the_budget_is_unused() {
        let budget = MemoryBudget::new(100);
        let alone = budget.try_reserve(150).unwrap();
        assert!(budget.try_reserve(1).is_none());
        drop(alone);
        let first = budget.try_reserve(60).unwrap();
        assert!(budget.try_reserve(41).is_none());
        let second = budget.try_reserve(40).unwrap();
        assert_eq!(budget.used_bytes(), 100);
        drop((first, second));
        assert_eq!(budget.used_bytes(), 0);
    }

    /// Two half-received frames fill the memory budget. One of them must be allowed to exceed it,
    /// or neither could ever be completed.
    #[test]
    fn only_one_partial_frame_may_exceed_the_budget() {
        let budget = MemoryBudget::new(100);
        let [one, other] = [budget.child(1000), budget.child(1000)];
        let mut first = one.try_reserve(50).unwrap();
        let mut second = other.try_reserve(50).unwrap();
        assert!(!budget.may_have_waiters());
        assert!(budget.try_reserve(1).is_none(), "none begins beyond it");
        assert!(budget.may_have_waiters());
        assert!(first.try_grow_to(80));
        assert!(!second.try_grow_to(60));
        assert!(first.try_grow_to(500));
        drop(first);
        assert!(!budget.may_have_waiters());
        assert!(second.try_grow_to(100));
        drop(second);
        assert_eq!(
            (budget.used_bytes(), one.used_bytes(), other.used_bytes()),
            (0, 0, 0)
        );
    }
}
