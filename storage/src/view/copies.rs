//! Copies of segment bytes. Most were in memory anyway, and save a reader from reading the file.
//! Others join batches that lie apart, and save a reader from fetching each on its own.
//!
//! A copy is optional. Its memory is limited whatever the number of logs and readers, and a reader
//! that gets none reads the file.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use ottla_platform::sync::Mutex;

/// Up to this size, copying an appended batch costs much less than the system call that reads it
/// back.
const APPEND_BYTES_MAX: usize = 4 << 10;
/// The number of its latest appends that a thread keeps. Readers that wait for records take them
/// long before they are displaced.
const APPENDS_KEPT: usize = 64;

/// The size limit of a buffer for verification. It holds the 1 MiB that clients fetch from a
/// partition by default.
pub(super) const BUFFER_BYTES_MAX: usize = (1 << 20) + (64 << 10);
/// The number of such buffers in the process. More bytes would leave the CPU's caches before they
/// are sent, and save nothing.
const BUFFER_COUNT: usize = 8;

/// The buffers that are not lent.
static BUFFERS: Mutex<[Option<Vec<u8>>; BUFFER_COUNT]> =
    Mutex::new([const { Some(Vec::new()) }; BUFFER_COUNT]);

/// The size limit of all joined batches in the process.
const JOINED_BYTES_MAX: usize = 32 << 20;
static JOINED_BYTES: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static LATEST_APPENDS: RefCell<VecDeque<Arc<SegmentCopy>>> = const { RefCell::new(VecDeque::new()) };
}

/// Consecutive bytes of one segment.
#[derive(Default)]
pub(crate) struct SegmentCopy {
    /// Begins with the bytes of `range`. The rest may be left over from another log.
    pub(super) buffer: Vec<u8>,
    pub(super) range: Range<u64>,
    /// The index in [`BUFFERS`] to which a borrowed buffer returns.
    home: Option<usize>,
    /// This copy's share of [`JOINED_BYTES`].
    joined_bytes: usize,
}

impl SegmentCopy {
    /// Copies a small batch that was just written at `position`. The copy lasts until the calling
    /// thread has made [`APPENDS_KEPT`] more.
    pub(crate) fn of_append(batch: &[u8], position: u64) -> Weak<Self> {
        if batch.len() > APPEND_BYTES_MAX {
            return Weak::new();
        }
        let copy = Arc::new(Self {
            buffer: batch.to_vec(),
            range: position..position + batch.len() as u64,
            home: None,
            joined_bytes: 0,
        });
        let weak = Arc::downgrade(&copy);
        LATEST_APPENDS.with_borrow_mut(|latest| {
            latest.truncate(APPENDS_KEPT - 1);
            latest.push_front(copy);
        });
        weak
    }

    /// An empty copy with a buffer for verification, or `None` if all those buffers are in use.
    pub(super) fn with_shared_buffer() -> Option<Self> {
        let mut buffers = BUFFERS.lock();
        let home = buffers.iter().position(Option::is_some)?;
        Some(Self {
            buffer: buffers.get_mut(home)?.take()?,
            range: 0..0,
            home: Some(home),
            joined_bytes: 0,
        })
    }

    /// An empty copy with a buffer of `size` bytes for joining batches, or `None` if such buffers
    /// have reached their limit.
    pub(super) fn for_joining(size: usize) -> Option<Self> {
        let add = |used: usize| Some(used + size).filter(|sum| *sum <= JOINED_BYTES_MAX);
        JOINED_BYTES
            .try_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .ok()?;
        Some(Self {
            buffer: vec![0; size],
            range: 0..0,
            home: None,
            joined_bytes: size,
        })
    }

    /// Keeps the first `size` bytes of a buffer for joining, and frees the rest.
    pub(super) fn keep_joined(&mut self, size: usize) {
        self.buffer.truncate(size);
        self.buffer.shrink_to_fit();
        self.range = 0..size as u64;
        JOINED_BYTES.fetch_sub(self.joined_bytes - size, Ordering::Relaxed);
        self.joined_bytes = size;
    }

    /// The bytes at these positions of the segment, if the copy has all of them.
    pub(super) fn get(&self, wanted: Range<u64>) -> Option<&[u8]> {
        let index = |position: u64| usize::try_from(position.checked_sub(self.range.start)?).ok();
        let own = self.buffer.get(..index(self.range.end)?)?;
        own.get(index(wanted.start)?..index(wanted.end)?)
    }
}

impl Drop for SegmentCopy {
    fn drop(&mut self) {
        if self.joined_bytes > 0 {
            JOINED_BYTES.fetch_sub(self.joined_bytes, Ordering::Relaxed);
        }
        if let Some(home) = self.home
            && let Some(place) = BUFFERS.lock().get_mut(home)
        {
            *place = Some(std::mem::take(&mut self.buffer));
        }
    }
}

impl fmt::Debug for SegmentCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SegmentCopy").field(&self.range).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_hides_what_its_buffer_held_before() {
        let copy = SegmentCopy {
            buffer: b"ownFOREIGN".to_vec(),
            range: 10..13,
            home: None,
            joined_bytes: 0,
        };
        assert_eq!(copy.get(10..13).unwrap(), b"own");
        assert_eq!(copy.get(11..12).unwrap(), b"w");
        for outside in [9..12, 10..14, 13..15] {
            assert_eq!(copy.get(outside), None);
        }
    }

    #[test]
    fn joined_batches_share_one_limit() {
        let half = JOINED_BYTES_MAX / 2 + 1;
        let mut first = SegmentCopy::for_joining(half).unwrap();
        assert!(SegmentCopy::for_joining(half).is_none());
        first.keep_joined(100);
        assert!(SegmentCopy::for_joining(half).is_some());
        assert!(SegmentCopy::for_joining(JOINED_BYTES_MAX).is_none());
        drop(first);
        assert!(SegmentCopy::for_joining(JOINED_BYTES_MAX).is_some());
    }

    #[test]
    fn a_thread_keeps_only_its_latest_small_appends() {
        let first = SegmentCopy::of_append(b"first", 0);
        assert_eq!(
            SegmentCopy::of_append(&[0; APPEND_BYTES_MAX + 1], 0).strong_count(),
            0
        );
        for _ in 0..APPENDS_KEPT {
            assert_eq!(first.strong_count(), 1);
            SegmentCopy::of_append(b"later", 0);
        }
        assert_eq!(first.strong_count(), 0);
    }
}
