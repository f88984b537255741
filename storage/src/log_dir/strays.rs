//! Tracks stray logs: logs that were taken out of use and renamed to `-stray`, usually because they
//! are not assigned to this broker.

use std::collections::BTreeSet;
use std::sync::MutexGuard;
use std::time::Duration;

use super::{LogDir, names, remove};
use crate::directory::Directory;
use crate::journal::LogKey;

impl Directory {
    pub(super) fn lock_stray_dirs(&self) -> MutexGuard<'_, BTreeSet<(LogKey, String)>> {
        self.strays.lock()
    }

    /// Adds a subdirectory to the list of stray logs, if its name has the `-stray` suffix.
    pub(super) fn register_if_stray(&self, name: &str) {
        let renamed =
            names::original_name_of_stray(name).and_then(|_| name.rsplit_once(names::STRAY_SUFFIX));
        let key = renamed.and_then(|(renamed, _)| names::parse_suffixed_dir_name(renamed, ""));
        self.lock_stray_dirs()
            .extend(key.map(|key| (key, name.to_owned())));
    }
}

impl LogDir {
    /// The stray logs and the names of their `-stray` subdirectories. The list is kept in memory,
    /// so it may still include a subdirectory that an operator has deleted by hand.
    pub fn strays(&self) -> Vec<(LogKey, String)> {
        self.directory.lock_stray_dirs().iter().cloned().collect()
    }

    /// Schedules the deletion of all `-stray` directories of a log.
    pub(super) fn schedule_deletion_of_stray_dirs(&self, key: LogKey) {
        self.directory.queue.push_exclusive_job(Box::new(move |directory| {
            let mut strays = directory.lock_stray_dirs();
            for (_, name) in strays.extract_if(.., |(other, _)| *other == key) {
                tracing::info!(dir = %directory.path.display(), name, "deleting a stray log, because its topic was purged");
                remove::remove_files_later(directory, directory.path.join(name), Duration::ZERO);
            }
        }));
    }
}
