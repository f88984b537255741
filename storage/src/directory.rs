//! The shared heart of a log directory: its journal, its queue of file work, and its health.
//!
//! - S7: the first call that must not fail and does takes the directory offline, for good; nothing is retried.
//! - A full disk is a state that heals: it refuses writes, not reads, and a job that met it is done again later. So is one
//!   that found no descriptor or no memory: that says nothing of the disk.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use rustix::io::Errno;

use crate::checksums::Checksums;
use crate::compact::checkpoint::CleanedOffsets;
use crate::fs::{Fs, OpenMode, write_all_at};
use crate::holdup::{Holdups, Kind};
use crate::ids::DirectoryId;
use crate::journal::{Journal, LogKey};
use crate::log::LogShared;
use crate::segment::open_files::OpenFiles;
use crate::time::MonoMillis;
use crate::write_ahead::{self, WriteAhead};

pub(crate) mod ballast;
pub(crate) mod cheap_rolls;
pub(crate) mod doubts;
pub(crate) mod events;
pub(crate) mod flush;
pub(crate) mod group;
pub(crate) mod health;
pub(crate) mod queue;
pub(crate) mod watch;
pub(crate) mod watched_fs;

use events::{Clock, DirectoryEvent, LogEvents};
pub use health::DirectoryFailure;
use health::Health;
use queue::{Later, Queue};
use watch::Watch;

/// How soon file work that may be done again is tried again.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Why a job on files stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// A write met a full disk. It may be done again.
    #[error("no space left on the disk")]
    Full,
    /// The process or the machine has no descriptors or no memory left. It may be done again.
    #[error("out of file descriptors or memory")]
    OutOfResources(#[source] io::Error),
    /// A sync failed: nobody knows what is on the disk (S7).
    #[error("fsync failed")]
    Sync(#[source] io::Error),
    /// Another call failed.
    #[error("a file system call failed")]
    Call(#[source] io::Error),
}

impl Fault {
    /// Sorts the error of a call that is not a sync.
    pub(crate) fn of_call(error: io::Error) -> Self {
        if is_full(&error) {
            Self::Full
        } else if is_out_of_resources(&error) {
            Self::OutOfResources(error)
        } else {
            Self::Call(error)
        }
    }

    /// Sorts the error of [`Fs::sync_dir`], which opens the directory first.
    pub(crate) fn of_sync_dir(error: io::Error) -> Self {
        if is_out_of_resources(&error) {
            Self::OutOfResources(error)
        } else {
            Self::Sync(error)
        }
    }

    /// Whether the same may succeed later.
    pub(crate) fn is_passing(&self) -> bool {
        matches!(self, Self::Full | Self::OutOfResources(_))
    }

    /// What the file system said.
    pub(crate) fn into_source(self) -> io::Error {
        match self {
            Self::Full => io::ErrorKind::StorageFull.into(),
            Self::OutOfResources(source) | Self::Sync(source) | Self::Call(source) => source,
        }
    }
}

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Whether the call that failed with this may succeed later: [`Fault::is_passing`], where the error is still needed.
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    is_full(error) || is_out_of_resources(error)
}

/// Whether an error tells of the process or the machine, and not of the disk.
pub(crate) fn is_out_of_resources(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw_os_error);
    matches!(
        errno,
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::AGAIN)
    )
}

#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    pub(crate) id: DirectoryId,
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) events: Arc<dyn LogEvents>,
    pub(crate) journal: Journal,
    pub(crate) write_ahead: WriteAhead,
    pub(crate) queue: Queue,
    pub(crate) watch: Arc<Watch>,
    pub(crate) ballast_bytes: u64,
    pub(crate) cleaned: CleanedOffsets,
    pub(crate) holdups: Holdups,
    pub(crate) doubts: Arc<doubts::Doubts>,
    /// The logs that were set aside, with the names of their subdirectories.
    pub(crate) strays: Mutex<std::collections::BTreeSet<(LogKey, String)>>,
    pub(crate) checksums: Checksums,
    pub(crate) cheap_rolls: Arc<cheap_rolls::CheapRolls>,
    pub(crate) open_files: Arc<OpenFiles>,
    crowded_from: usize,
    /// The open logs that are compacted.
    compacted: Mutex<BTreeMap<LogKey, Weak<LogShared>>>,
    health: Arc<Health>,
    is_full: AtomicBool,
    /// When it was last said that the process had no descriptors or no memory, in milliseconds.
    out_of_resources_at: AtomicU64,
}

/// What a [`Directory`] is made of.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) path: PathBuf,
    pub(crate) id: DirectoryId,
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) events: Arc<dyn LogEvents>,
    pub(crate) journal: Journal,
    pub(crate) write_ahead: WriteAhead,
    pub(crate) watch: Arc<Watch>,
    pub(crate) health: Arc<Health>,
    pub(crate) queue_capacity: usize,
    pub(crate) open_files: usize,
    pub(crate) crowded_from: usize,
    pub(crate) ballast_bytes: u64,
}

impl Directory {
    pub(crate) fn new(parts: Parts) -> Self {
        Self {
            doubts: Arc::new(doubts::Doubts::new(Arc::clone(&parts.fs), &parts.path)),
            strays: Mutex::default(),
            checksums: Checksums::new(Arc::clone(&parts.fs), &parts.path),
            cheap_rolls: Arc::default(),
            path: parts.path,
            id: parts.id,
            fs: parts.fs,
            clock: parts.clock,
            events: parts.events,
            journal: parts.journal,
            write_ahead: parts.write_ahead,
            queue: Queue::new(parts.queue_capacity),
            watch: parts.watch,
            ballast_bytes: parts.ballast_bytes,
            cleaned: CleanedOffsets::default(),
            holdups: Holdups::default(),
            open_files: Arc::new(OpenFiles::new(parts.open_files)),
            crowded_from: parts.crowded_from,
            compacted: Mutex::default(),
            health: parts.health,
            is_full: AtomicBool::new(false),
            out_of_resources_at: AtomicU64::new(0),
        }
    }

    pub(crate) fn now(&self) -> MonoMillis {
        self.clock.mono()
    }

    /// Has the I/O thread do a job some time later, unless the directory is stopped before.
    pub(crate) fn after(&self, delay: Duration, job: impl FnOnce(&Arc<Self>) + Send + 'static) {
        let due = self.now().saturating_add(delay);
        self.queue.at(due, Later::Job(Box::new(job)));
    }

    /// Takes the directory offline. The first failure counts.
    pub(crate) fn fail(&self, source: io::Error) {
        self.health.fail(source);
    }

    /// Why the directory is offline, if it is.
    pub(crate) fn failure(&self) -> Option<Arc<DirectoryFailure>> {
        self.health.failure().cloned()
    }

    /// Whether it has so many logs that small ones do without index and snapshot files.
    pub(crate) fn is_crowded(&self) -> bool {
        self.journal.len() >= self.crowded_from
    }

    pub(crate) fn is_offline(&self) -> bool {
        self.health.failure().is_some()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }

    /// A write met a full disk.
    pub(crate) fn met_full_disk(&self) {
        if !self.is_full.swap(true, Ordering::AcqRel) {
            tracing::error!(path = %self.path.display(), "disk full: appends are refused until you \
                free some space, enlarge the disk, or lower the retention of the largest topics");
            self.events.directory(self.id, DirectoryEvent::DiskFull);
            self.queue.post(Box::new(ballast::heal));
            write_ahead::upkeep::wake(self);
        }
    }

    /// There is room again.
    pub(crate) fn has_space_again(&self) {
        if self.is_full.swap(false, Ordering::AcqRel) {
            tracing::info!(path = %self.path.display(), "there is room on the disk again, so the directory accepts writes");
            self.events.directory(self.id, DirectoryEvent::SpaceBack);
        }
    }

    /// A call found no descriptor or no memory. Whoever made it tries again; the directory is as good as before.
    pub(crate) fn note_out_of_resources(&self, error: &io::Error) {
        let now = self.now();
        let said_at = &self.out_of_resources_at;
        let last = MonoMillis::from_millis(said_at.load(Ordering::Relaxed));
        // Every append may meet it.
        if last == MonoMillis::ZERO || now.since(last) >= RETRY_AFTER {
            said_at.store(now.as_millis().max(1), Ordering::Relaxed);
            tracing::warn!(path = %self.path.display(), %error, "out of file descriptors or \
                memory, so a disk operation will be retried; check the node's limits on open files \
                and memory");
        }
    }

    /// Draws the consequence of a fault: a full disk heals, a limit passes, anything else is final.
    pub(crate) fn handle(&self, fault: Fault) {
        match fault {
            Fault::Full => self.met_full_disk(),
            Fault::OutOfResources(source) => self.note_out_of_resources(&source),
            Fault::Sync(source) | Fault::Call(source) => self.fail(source),
        }
    }

    /// Lets the cleaner see an open log.
    pub(crate) fn add_compacted(&self, log: &Arc<LogShared>) {
        self.compacted.lock().insert(log.key, Arc::downgrade(log));
    }

    /// A log is closed, or not compacted.
    pub(crate) fn remove_compacted(&self, key: LogKey) {
        self.compacted.lock().remove(&key);
        self.holdups.forget(key, &Kind::OF_CLEANER);
    }

    /// The open logs that are compacted.
    pub(crate) fn compacted(&self) -> Vec<Arc<LogShared>> {
        let mut compacted = self.compacted.lock();
        compacted.retain(|_, log| log.upgrade().is_some_and(|log| !log.is_closed()));
        compacted.values().filter_map(Weak::upgrade).collect()
    }

    /// The age of the oldest call under way; zero if there is none.
    pub(crate) fn oldest_call_age(&self) -> Duration {
        self.watch.oldest(self.now()).unwrap_or_default()
    }
}

/// Writes a file aside, syncs it and puts it in place; the directory's sync is left to the caller.
pub(crate) fn replace_file(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> Result<(), Fault> {
    let aside = path.with_added_extension("tmp");
    let file = fs.open(&aside, OpenMode::Create).map_err(Fault::of_call)?;
    file.set_len(0).map_err(Fault::of_call)?;
    write_all_at(&*file, bytes, 0).map_err(Fault::of_call)?;
    file.sync().map_err(Fault::Sync)?;
    drop(file);
    fs.rename(&aside, path).map_err(Fault::of_call)
}
