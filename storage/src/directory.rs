//! The state that all logs of a data directory share, such as the journal of log states, the I/O
//! thread's job queue and the offline flag.
//!
//! This module also decides how the directory reacts when a failed file system call is reported to
//! it as a `Fault`:
//!
//! - A lack of disk space, file descriptors or memory is temporary, so the call can be retried
//!   later. While the disk is full, the directory refuses appends but still serves reads.
//! - Any other fault takes the directory offline until the node restarts.
//! - Invariant S7: a failed sync takes the directory offline, and is not retried.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use rustix::io::Errno;

use crate::checksums::Checksums;
use crate::compact::checkpoint::FirstDirtyOffsets;
use crate::fs::{Fs, OpenMode, write_all_at};
use crate::holdup::{CleanupDelayKind, CleanupDelaysByLog};
use crate::ids::DirectoryId;
use crate::journal::{Journal, LogKey};
use crate::log::LogShared;
use crate::segment::open_files::OpenFiles;
use crate::time::MonoMillis;
use crate::write_ahead::{self, WriteAhead};

pub(crate) mod aside_notes;
pub(crate) mod ballast;
pub(crate) mod cheap_rolls;
pub(crate) mod doubts;
pub(crate) mod events;
pub(crate) mod flush;
pub(crate) mod freed_space;
pub(crate) mod freeing;
pub(crate) mod group;
pub(crate) mod health;
pub(crate) mod queue;
pub(crate) mod watch;
pub(crate) mod watched_fs;

use events::{Clock, DirectoryEvent, LogEvents};
use freed_space::FreedSpace;
use freeing::Freeing;
use group::Parallelism;
pub use health::DirectoryFailure;
use health::Health;
use queue::{Queue, TimerAction};
use watch::FsCallTracker;

/// The delay before a job that failed with a temporary error is retried.
pub(crate) const TRANSIENT_ERROR_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Why a file operation failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// The disk is full. The operation can be retried.
    #[error("no space left on the disk")]
    Full,
    /// The process or the machine is out of file descriptors or memory. The operation can be
    /// retried.
    #[error("out of file descriptors or memory")]
    OutOfResources(#[source] io::Error),
    /// A sync failed, so the contents of the disk are unknown (invariant S7).
    #[error("fsync failed")]
    Sync(#[source] io::Error),
    /// Any other failure of a file system call.
    #[error("a file system call failed")]
    Call(#[source] io::Error),
}

impl Fault {
    /// Classifies the error of any call other than a sync.
    pub(crate) fn from_io_error(error: io::Error) -> Self {
        if is_disk_full_error(&error) {
            Self::Full
        } else if is_out_of_resources(&error) {
            Self::OutOfResources(error)
        } else {
            Self::Call(error)
        }
    }

    /// Classifies an error of [`Fs::sync_dir`]. `sync_dir` opens the directory first, so it can
    /// also fail for lack of file descriptors.
    pub(crate) fn from_sync_dir_error(error: io::Error) -> Self {
        if is_out_of_resources(&error) {
            Self::OutOfResources(error)
        } else {
            Self::Sync(error)
        }
    }

    /// Whether the fault is temporary, so that a retry may succeed.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::Full | Self::OutOfResources(_))
    }

    /// Converts the fault into the underlying I/O error.
    pub(crate) fn into_source(self) -> io::Error {
        match self {
            Self::Full => io::ErrorKind::StorageFull.into(),
            Self::OutOfResources(source) | Self::Sync(source) | Self::Call(source) => source,
        }
    }
}

pub(crate) fn is_disk_full_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Whether the error reports a lack of disk space, file descriptors or memory. A retry may succeed
/// after such an error.
pub(crate) fn is_transient_error(error: &io::Error) -> bool {
    is_disk_full_error(error) || is_out_of_resources(error)
}

/// Whether the error reports a resource limit of the process or the machine, rather than a problem
/// of the disk.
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
    pub(crate) freeing: Freeing,
    pub(crate) freed_space: FreedSpace,
    pub(crate) call_tracker: Arc<FsCallTracker>,
    pub(crate) ballast_bytes: u64,
    pub(crate) first_dirty_offsets: FirstDirtyOffsets,
    pub(crate) cleanup_delays: CleanupDelaysByLog,
    pub(crate) doubts: Arc<doubts::LogsInDoubt>,
    /// The logs that the node no longer uses but keeps on disk. Each entry has the log's key and
    /// the name of its `-stray` subdirectory.
    pub(crate) strays: Mutex<std::collections::BTreeSet<(LogKey, String)>>,
    pub(crate) aside_notes: Mutex<std::collections::BTreeSet<aside_notes::AsideNote>>,
    pub(crate) checksums: Checksums,
    pub(crate) roll_write_policy: Arc<cheap_rolls::SegmentRollWritePolicy>,
    pub(crate) open_files: Arc<OpenFiles>,
    crowded_from: usize,
    /// The open logs that have compaction enabled. The cleaner picks its work from these logs.
    compacted: Mutex<BTreeMap<LogKey, Weak<LogShared>>>,
    health: Arc<Health>,
    is_full: AtomicBool,
    /// When the last warning about a lack of descriptors or memory was logged, in milliseconds of
    /// the monotonic clock.
    out_of_resources_at: AtomicU64,
}

/// The arguments for creating a [`Directory`].
#[derive(Debug)]
pub(crate) struct NewDirectoryArgs {
    pub(crate) path: PathBuf,
    pub(crate) id: DirectoryId,
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) events: Arc<dyn LogEvents>,
    pub(crate) journal: Journal,
    pub(crate) write_ahead: WriteAhead,
    pub(crate) call_tracker: Arc<FsCallTracker>,
    pub(crate) health: Arc<Health>,
    pub(crate) threads: Parallelism,
    pub(crate) queue_capacity: usize,
    pub(crate) open_files: usize,
    pub(crate) crowded_from: usize,
    pub(crate) ballast_bytes: u64,
}

impl Directory {
    pub(crate) fn new(args: NewDirectoryArgs) -> Self {
        Self {
            doubts: Arc::new(doubts::LogsInDoubt::new(Arc::clone(&args.fs), &args.path)),
            strays: Mutex::default(),
            aside_notes: Mutex::default(),
            checksums: Checksums::new(Arc::clone(&args.fs), &args.path),
            roll_write_policy: Arc::default(),
            path: args.path,
            id: args.id,
            fs: args.fs,
            clock: args.clock,
            events: args.events,
            journal: args.journal,
            write_ahead: args.write_ahead,
            queue: Queue::new(args.queue_capacity),
            freeing: Freeing::new(args.threads),
            freed_space: FreedSpace::default(),
            call_tracker: args.call_tracker,
            ballast_bytes: args.ballast_bytes,
            first_dirty_offsets: FirstDirtyOffsets::default(),
            cleanup_delays: CleanupDelaysByLog::default(),
            open_files: Arc::new(OpenFiles::new(args.open_files)),
            crowded_from: args.crowded_from,
            compacted: Mutex::default(),
            health: args.health,
            is_full: AtomicBool::new(false),
            out_of_resources_at: AtomicU64::new(0),
        }
    }

    pub(crate) fn now(&self) -> MonoMillis {
        self.clock.mono()
    }

    /// Schedules `job` to run on the I/O thread after `delay`. The job never runs if the data
    /// directory is shut down first.
    pub(crate) fn run_after(&self, delay: Duration, job: impl FnOnce(&Arc<Self>) + Send + 'static) {
        let due = self.now().saturating_add(delay);
        self.queue.set_timer(due, TimerAction::Job(Box::new(job)));
    }

    /// Takes the directory offline. Only the first failure is recorded.
    pub(crate) fn take_offline(&self, source: io::Error) {
        self.health.take_offline(source);
    }

    /// The failure that took the directory offline, or `None` if the directory is online.
    pub(crate) fn failure(&self) -> Option<Arc<DirectoryFailure>> {
        self.health.failure().cloned()
    }

    /// Whether the directory has at least `crowded_from` logs. To save I/O, a small log in such a
    /// directory may be closed without writing its index files and producer snapshot.
    pub(crate) fn has_many_logs(&self) -> bool {
        self.journal.len() >= self.crowded_from
    }

    pub(crate) fn is_offline(&self) -> bool {
        self.health.failure().is_some()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }

    /// Marks the disk as full, and starts polling for free space.
    pub(crate) fn mark_disk_full(&self) {
        if !self.is_full.swap(true, Ordering::AcqRel) {
            tracing::error!(path = %self.path.display(), "disk full: appends are refused until you \
                free some space, enlarge the disk, or lower the retention of the largest topics");
            self.events.directory(self.id, DirectoryEvent::DiskFull);
            self.queue
                .push_exclusive_job(Box::new(ballast::on_disk_full));
            write_ahead::upkeep::queue_file_maintenance(self);
        }
    }

    /// Marks the disk as no longer full, so that appends are accepted again.
    pub(crate) fn clear_disk_full_flag(&self) {
        if self.is_full.swap(false, Ordering::AcqRel) {
            tracing::info!(path = %self.path.display(), "there is room on the disk again, so the directory accepts writes");
            self.events.directory(self.id, DirectoryEvent::SpaceBack);
        }
    }

    /// Warns that a call failed for lack of file descriptors or memory. The directory stays online,
    /// and the caller must retry.
    pub(crate) fn warn_out_of_resources(&self, error: &io::Error) {
        let now = self.now();
        let said_at = &self.out_of_resources_at;
        let last = MonoMillis::from_millis(said_at.load(Ordering::Relaxed));
        // The warning is rate-limited, because every append may hit the same error.
        if last == MonoMillis::ZERO || now.since(last) >= TRANSIENT_ERROR_RETRY_DELAY {
            said_at.store(now.as_millis().max(1), Ordering::Relaxed);
            tracing::warn!(path = %self.path.display(), %error, "out of file descriptors or \
                memory, so a disk operation will be retried; check the node's limits on open files \
                and memory");
        }
    }

    /// Reacts to a failed file operation. A full disk suspends appends. A lack of file descriptors
    /// or memory is only logged. Any other fault takes the directory offline.
    pub(crate) fn handle_fault(&self, fault: Fault) {
        match fault {
            Fault::Full => self.mark_disk_full(),
            Fault::OutOfResources(source) => self.warn_out_of_resources(&source),
            Fault::Sync(source) | Fault::Call(source) => self.take_offline(source),
        }
    }

    pub(crate) fn register_with_cleaner(&self, log: &Arc<LogShared>) {
        self.compacted.lock().insert(log.key, Arc::downgrade(log));
    }

    /// Unregisters a log from the cleaner. Call it when the log is closed or compaction is disabled
    /// for the log.
    pub(crate) fn unregister_from_cleaner(&self, key: LogKey) {
        self.compacted.lock().remove(&key);
        self.cleanup_delays
            .remove(key, &CleanupDelayKind::COMPACTION_KINDS);
    }

    /// Returns the open logs that have compaction enabled.
    pub(crate) fn compacted_logs(&self) -> Vec<Arc<LogShared>> {
        let mut compacted = self.compacted.lock();
        compacted.retain(|_, log| log.upgrade().is_some_and(|log| !log.is_closed()));
        compacted.values().filter_map(Weak::upgrade).collect()
    }

    /// The age of the oldest unfinished file system call, or zero if there is none.
    pub(crate) fn oldest_pending_fs_call_age(&self) -> Duration {
        self.call_tracker
            .oldest_call_age(self.now())
            .unwrap_or_default()
    }
}

/// Replaces a file atomically by writing, syncing and renaming a temporary file. The caller must
/// sync the directory.
pub(crate) fn replace_file_atomically(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> Result<(), Fault> {
    let aside = path.with_added_extension("tmp");
    let file = fs
        .open(&aside, OpenMode::Create)
        .map_err(Fault::from_io_error)?;
    file.set_len(0).map_err(Fault::from_io_error)?;
    if let Err(error) = write_all_at(&*file, bytes, 0) {
        // A partial file would keep the last free blocks of a full disk.
        let _ = fs.remove(&aside);
        return Err(Fault::from_io_error(error));
    }
    file.sync().map_err(Fault::Sync)?;
    drop(file);
    fs.rename(&aside, path).map_err(Fault::from_io_error)
}
