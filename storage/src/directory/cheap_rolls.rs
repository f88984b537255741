//! The switch that enables *cheap rolls*. A cheap segment roll appends to the log's `checksums` file instead of rewriting the file, and
//! may skip writing the producer snapshot.

use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Debug, Default)]
pub(crate) struct CheapRolls {
    /// Whether the cluster's feature level lets a segment roll append to the checksum file and skip the producer snapshot.
    is_allowed: AtomicBool,
    includes_small_files: AtomicBool,
}

impl CheapRolls {
    pub(crate) fn allow(&self, is_allowed: bool) {
        self.is_allowed.store(is_allowed, Ordering::Relaxed);
    }

    pub(crate) fn include_small_files(&self) {
        self.includes_small_files.store(true, Ordering::Relaxed);
    }

    /// Whether a segment roll may append to the `checksums` file or skip the producer snapshot. `is_small` says that the file in question
    /// takes at most about one disk block. Such a file is normally written in full, because the shortcut would save no I/O.
    pub(crate) fn allows_shortcut(&self, is_small: bool) -> bool {
        let is_included = !is_small || self.includes_small_files.load(Ordering::Relaxed);
        is_included && self.is_allowed.load(Ordering::Relaxed)
    }
}
