//! The switch for *cheap rolls*, which append to a log's checksum file instead of rewriting it, and may skip the producer snapshot.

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

    /// Whether a roll may avoid writing a checksum file or snapshot in full. Small files are normally excluded, because they fit one
    /// disk block and there is nothing to save.
    pub(crate) fn apply_to(&self, is_small: bool) -> bool {
        let is_included = !is_small || self.includes_small_files.load(Ordering::Relaxed);
        is_included && self.is_allowed.load(Ordering::Relaxed)
    }
}
