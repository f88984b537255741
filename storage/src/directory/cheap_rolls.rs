//! The switch that enables two shortcuts when a segment rolls: appending to the log's `checksums`
//! file instead of rewriting the file, and skipping the producer snapshot.

use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Debug, Default)]
pub(crate) struct SegmentRollWritePolicy {
    /// Whether the cluster's feature level lets a segment roll append to the checksum file and skip
    /// the producer snapshot.
    is_allowed: AtomicBool,
    includes_small_files: AtomicBool,
}

impl SegmentRollWritePolicy {
    pub(crate) fn set_may_skip_full_writes(&self, is_allowed: bool) {
        self.is_allowed.store(is_allowed, Ordering::Relaxed);
    }

    pub(crate) fn skip_full_writes_of_small_files_too(&self) {
        self.includes_small_files.store(true, Ordering::Relaxed);
    }

    /// Whether a segment roll may take a shortcut: append to the `checksums` file instead of
    /// rewriting it, or skip the producer snapshot.
    ///
    /// `is_small` means that the whole file fits in about one disk block. A shortcut would then
    /// save no I/O, so it is normally refused.
    pub(crate) fn may_skip_full_file_write(&self, is_small: bool) -> bool {
        let is_included = !is_small || self.includes_small_files.load(Ordering::Relaxed);
        is_included && self.is_allowed.load(Ordering::Relaxed)
    }
}
