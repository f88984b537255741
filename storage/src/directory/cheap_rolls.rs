//! The switch for *cheap rolls*, which append to a log's checksum file instead of rewriting it, and may skip the producer snapshot.

use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Debug, Default)]
pub(crate) struct CheapRolls {
    /// Whether the cluster's feature level allows cheap rolls.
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

    /// Whether cheap rolls apply to a file. Small files are normally excluded: they fit one disk block, so a rewrite is just as cheap.
    pub(crate) fn apply_to(&self, is_small: bool) -> bool {
        let is_included = !is_small || self.includes_small_files.load(Ordering::Relaxed);
        is_included && self.is_allowed.load(Ordering::Relaxed)
    }
}
