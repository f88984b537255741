//! Tracks whether a data directory is online. The first fatal I/O error takes it offline until a
//! restart (invariant S7).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use ottla_platform::file::is_disk_failure;
use rustix::io::Errno;

use super::events::{DirectoryEvent, LogEvents};
use crate::ids::DirectoryId;

/// Why a directory is offline.
#[derive(Debug, thiserror::Error)]
#[error("directory {path} is offline")]
pub struct DirectoryFailure {
    /// The path of the data directory.
    pub path: PathBuf,
    /// The error that took the directory offline.
    pub source: io::Error,
}

#[derive(Debug)]
pub(crate) struct Health {
    path: PathBuf,
    events: Arc<dyn LogEvents>,
    /// The directory id, which is set once `meta.properties` has been read.
    id: OnceLock<DirectoryId>,
    failure: OnceLock<Arc<DirectoryFailure>>,
}

impl Health {
    pub(crate) fn new(path: &Path, events: Arc<dyn LogEvents>) -> Self {
        Self {
            path: path.to_owned(),
            events,
            id: OnceLock::new(),
            failure: OnceLock::new(),
        }
    }

    pub(crate) fn set_id(&self, id: DirectoryId) {
        self.id.get_or_init(|| id);
    }

    /// The failure that took the directory offline, or `None` if the directory is online.
    pub(crate) fn failure(&self) -> Option<&Arc<DirectoryFailure>> {
        self.failure.get()
    }

    /// Takes the directory offline. Only the first failure is recorded.
    pub(crate) fn take_offline(&self, source: io::Error) {
        // Invariant S7: a failed sync is never retried. The kernel may have dropped the dirty
        // pages, so a second sync could falsely report success. The directory goes offline instead,
        // and its partitions fail over to other replicas.
        let failure = DirectoryFailure {
            path: self.path.clone(),
            source,
        };
        let failure = Arc::new(failure);
        if self.failure.set(Arc::clone(&failure)).is_ok() {
            tracing::error!(path = %self.path.display(), error = %failure.source, "a data \
                directory goes offline with all its replicas after an I/O error: repair or replace \
                the disk, and restart the node");
            if let Some(id) = self.id.get() {
                self.events.directory(*id, DirectoryEvent::Offline);
            }
        }
    }

    /// Takes the directory offline if `error` indicates a broken disk.
    pub(crate) fn take_offline_if_disk_error(&self, error: &io::Error) {
        let errno = error.raw_os_error().map(Errno::from_raw_os_error);
        if let Some(errno) = errno.filter(|errno| is_disk_failure(*errno)) {
            self.take_offline(errno.into());
        }
    }
}
