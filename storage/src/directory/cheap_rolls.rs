//! Whether a directory's logs may append to their checksums and leave out producer snapshots.

use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Debug, Default)]
pub(crate) struct CheapRolls {
    /// Follows the cluster's feature level.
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

    /// A small file fits a block of the disk, so writing it whole costs no more.
    pub(crate) fn apply_to(&self, is_small: bool) -> bool {
        let is_included = !is_small || self.includes_small_files.load(Ordering::Relaxed);
        is_included && self.is_allowed.load(Ordering::Relaxed)
    }
}
