//! Limits the number of segment files that the logs of one data directory keep open.
//!
//! - Idle files are closed once the number of open files reaches the *eviction threshold*, which is
//!   two thirds of the limit.
//! - The thread that wants to open a file does the closing. It visits open files in round-robin
//!   order, and tries to close each file that was not used since the previous visit. At the limit,
//!   it also tries to close recently used files.
//! - An idle file with unsynced writes is flushed, and closed at a later visit. While such flushes
//!   run, the number of open files can grow from the threshold to the limit. At the limit, a writer
//!   gets an error if no file can be closed to make room for its file.
//! - A read may open a file even at the limit, so the limit can be exceeded.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use ottla_platform::sync::Mutex;

use super::file::SegmentFile;

/// The maximum number of open files that one call of `make_room_for_descriptor` visits and tries to
/// close.
///
/// A file with unsynced writes normally needs three visits: one marks it idle, one requests a
/// flush, and one closes it. Each call precedes the opening of another file. So by the time all
/// files have had three visits, about 5 % (3 / 64) more files are open.
const EVICTION_ATTEMPTS_MAX: usize = 64;
/// A file can be *pinned*, that is, kept open for a reader. Pinning normally stops near the limit
/// on open files, but is always allowed while fewer than this many files are open.
const PINNED_FILES_ALWAYS_ALLOWED: usize = 16;

/// A handle for counting and limiting the open segment files of one data directory. Its methods do
/// no disk I/O.
#[derive(Clone, Debug)]
pub struct SegmentFiles(pub(crate) Arc<OpenFiles>);

impl SegmentFiles {
    /// The number of open segment files.
    pub fn open_count(&self) -> usize {
        self.0.count()
    }

    /// The number of open logs.
    pub fn log_count(&self) -> usize {
        self.0.log_count.load(Ordering::Relaxed)
    }

    /// Overrides [`Tuning::open_files`](crate::log_dir::Tuning::open_files). After the limit is
    /// lowered, excess files are closed gradually as other files are opened.
    pub fn set_limit(&self, limit: usize) {
        self.0.limit.store(limit.max(1), Ordering::Relaxed);
    }
}

#[derive(Debug)]
pub(crate) struct OpenFiles {
    limit: AtomicUsize,
    count: AtomicUsize,
    log_count: AtomicUsize,
    /// The open files, in the order in which `make_room_for_descriptor` will try to close them.
    /// Entries of files that have been dropped are removed lazily.
    eviction_queue: Mutex<VecDeque<Weak<SegmentFile>>>,
}

impl OpenFiles {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            limit: AtomicUsize::new(limit.max(1)),
            count: AtomicUsize::new(0),
            log_count: AtomicUsize::new(0),
            eviction_queue: Mutex::default(),
        }
    }

    fn limit(&self) -> usize {
        self.limit.load(Ordering::Relaxed)
    }

    fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// The number of open files at which idle files start to be closed.
    fn eviction_threshold(&self) -> usize {
        let limit = self.limit();
        limit - limit / 3
    }

    /// Whether descriptors are plentiful: less than a third of the limit is in use. A small
    /// `FileRange` keeps its file open only in that case, whereas a large one always does.
    pub(super) fn has_spare_descriptors(&self) -> bool {
        self.count() < self.limit() / 3
    }

    /// Whether another file may be pinned, that is, kept open for as long as a reader needs it.
    /// Pinning normally stops at five sixths of the limit on open files, so that descriptors remain
    /// for writers.
    pub(super) fn can_pin_another_file(&self) -> bool {
        let limit = self.limit();
        self.count() < PINNED_FILES_ALWAYS_ALLOWED.max(limit - limit / 6)
    }

    /// How close the number of open files is to its limit: 0 up to five sixths of the limit, rising
    /// to 100 at the limit. A high value suggests slow flushes, because a file with unsynced writes
    /// cannot be closed.
    pub(crate) fn descriptor_shortage_percent(&self) -> usize {
        let span = (self.limit() / 6).max(1);
        let left = self.limit().saturating_sub(self.count());
        span.saturating_sub(left) * 100 / span
    }

    pub(super) fn register_opened_file(&self, file: Weak<SegmentFile>) {
        let count = self.count.fetch_add(1, Ordering::Relaxed);
        let mut queue = self.eviction_queue.lock();
        if queue.len() > 2 * count + EVICTION_ATTEMPTS_MAX {
            queue.retain(|file| file.strong_count() > 0);
        }
        queue.push_back(file);
    }

    pub(super) fn decrement_open_count(&self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn increment_log_count(&self) {
        self.log_count.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn decrement_log_count(&self) {
        self.log_count.fetch_sub(1, Ordering::Relaxed);
    }

    /// Pops the next file that `make_room_for_descriptor` should try to close. Skips the entries of
    /// files that have been dropped.
    fn next_eviction_candidate(&self) -> Option<Arc<SegmentFile>> {
        let mut queue = self.eviction_queue.lock();
        std::iter::from_fn(|| queue.pop_front()).find_map(|file| file.upgrade())
    }

    /// Tries to close idle files if the eviction threshold is reached. Returns whether the number
    /// of open files is now below the limit.
    pub(super) fn make_room_for_descriptor(&self) -> bool {
        for _ in 0..EVICTION_ATTEMPTS_MAX.min(self.count()) {
            if self.count() < self.eviction_threshold() {
                break;
            }
            let Some(file) = self.next_eviction_candidate() else {
                break;
            };
            let queue_entry = Arc::downgrade(&file);
            if file.close_if_idle(self.count() < self.limit()) {
                self.decrement_open_count();
            } else {
                self.eviction_queue.lock().push_back(queue_entry);
            }
        }
        self.count() < self.limit()
    }
}
