//! A data directory, which creates, opens, closes, recovers and removes partition logs.
//!
//! All logs of a directory share one I/O thread and one partition journal, the file that records
//! each log's offsets. They also go offline together. Most requests are queued for the I/O thread,
//! which answers through a callback.
//!
//! - Startup refuses a directory that another process uses, that belongs to another cluster or
//!   node, or that has a newer format. It does so before it changes anything.
//! - Startup reads the journal and opens no log, so a clean directory of any size starts at once.
//!   After an unclean stop, startup replays the write-ahead log. Recovery then scans the logs that
//!   the journal marks as dirty. A dirty log cannot be opened before its scan.
//! - A log whose subdirectory is missing does not start over at offset 0. It keeps its offsets, and
//!   its records are marked as lost.
//! - A clean stop durably writes a clean-shutdown file as its last step. Startup durably removes
//!   that file before it serves anything.
//! - Invariant S7: a failed sync takes the directory offline until a restart.
//!
//! The files of a directory are described in docs/formats/log-directory.md.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_platform::sync::Mutex;
use rustix::process::{Resource, getrlimit};
use uuid::Uuid;

use crate::compact::CompactedLog;
use crate::directory::events::{Clock, LogEvents};
use crate::directory::queue::{QueueFull, QueuedJob};
use crate::directory::{Directory, DirectoryFailure};
use crate::directory::{Fault, doubts::LogsInDoubt};
use crate::fs::{File, Fs, OpenMode, Space};
use crate::holdup::Holdup;
use crate::ids::{DirectoryId, Offset};
use crate::journal::{LogKey, LogState};
use crate::log::{LogConfig, PartitionLog};
use crate::recovery::OpenError;
use crate::segment::FileKind;
use crate::write_ahead;

mod aside_notes;
mod future;
mod identity;
pub(crate) mod names;
mod open;
mod reconcile;
mod recover;
mod remove;
mod rename;
mod repair;
mod retain;
mod start;
mod stop;
mod stopped;
mod strays;
mod survey;
mod worker;

#[cfg(test)]
mod tests;

pub use crate::directory::aside_notes::NotedOffsets;
pub use crate::segment::open_files::SegmentFiles;
pub use aside_notes::NotedRecords;
pub use future::{FutureLog, MoveError, Pace};
pub use identity::IdentityError;
pub use remove::RemoveError;
pub use repair::{Repair, Repaired};
pub use retain::NeedsLeader;
pub use start::StartError;
pub use stop::{CloseError, StopError};
pub use stopped::{StoppedDir, StoredLog};

/// A callback that receives the result of a request. It is called at most once, normally on the I/O
/// thread.
pub type Done<T> = Box<dyn FnOnce(T) + Send>;

/// The options for starting a data directory.
#[derive(Clone, Debug)]
pub struct LogDirOptions {
    /// The directory's path. It is created if it does not exist.
    pub path: PathBuf,
    /// The file system that holds the directory.
    pub fs: Arc<dyn Fs>,
    /// The source of monotonic and wall-clock time.
    pub clock: Arc<dyn Clock>,
    /// The receiver of the directory's events.
    pub events: Arc<dyn LogEvents>,
    /// The node that the directory belongs to.
    pub node_id: i32,
    /// The id to give the directory if it has none yet.
    pub new_id: DirectoryId,
    /// Resource limits and intervals.
    pub tuning: Tuning,
}

/// The resource limits and intervals of a data directory.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// `num.recovery.threads.per.data.dir`. With 0, the directory starts neither recovery threads
    /// nor an I/O thread, and its owner must call [`LogDir::run_pending`].
    pub threads: usize,
    /// The size of the reserve file that is deleted when the disk becomes full.
    pub ballast_bytes: u64,
    /// The queue length at which the I/O thread refuses further requests. Internal jobs and
    /// removals bypass this limit.
    pub queue_capacity: usize,
    /// How often the directory writes its Kafka-compatible offset checkpoint files.
    pub checkpoint_every: Duration,
    /// The limit on open segment files. Reads may exceed it. Idle files are closed once two thirds
    /// of the limit are in use.
    ///
    /// The default is three quarters of the process's descriptor limit. [`LogDir::segment_files`]
    /// can change the limit at run time.
    pub open_files: usize,
    /// If the directory has at least this many logs, closing or recovering a small log may skip
    /// writing its index and producer snapshot. Rereading a small log at the next open takes less
    /// time than syncing its index and snapshot files.
    pub crowded_from: usize,
    /// The size limit of one file of the write-ahead log. At most two such files exist. The default
    /// of 32 MiB is also the maximum.
    pub write_ahead_file_bytes: u64,
}

impl Default for Tuning {
    fn default() -> Self {
        let descriptors = getrlimit(Resource::Nofile).current;
        let descriptors = descriptors.and_then(|limit| u32::try_from(limit).ok());
        Self {
            threads: 2,
            ballast_bytes: 64 << 20,
            queue_capacity: 65_536,
            checkpoint_every: Duration::from_mins(10),
            open_files: descriptors.unwrap_or(u32::MAX) as usize / 4 * 3,
            crowded_from: 1000,
            write_ahead_file_bytes: write_ahead::FILE_BYTES_MAX,
        }
    }
}

impl LogDirOptions {
    /// Creates options with a random directory id and the default limits.
    pub fn new(
        path: PathBuf,
        fs: Arc<dyn Fs>,
        clock: Arc<dyn Clock>,
        events: Arc<dyn LogEvents>,
        node_id: i32,
    ) -> Self {
        let new_id = DirectoryId::new(Uuid::new_v4());
        Self {
            path,
            fs,
            clock,
            events,
            node_id,
            new_id,
            tuning: Tuning::default(),
        }
    }
}

/// The status of a log in its data directory.
#[derive(Clone, Debug)]
pub enum LogStatus {
    /// The log is closed and can be opened.
    Closed,
    /// The log was not closed cleanly, and is waiting for its recovery scan.
    Unrecovered,
    /// The log is open, or is being repaired.
    Open,
    /// The log cannot be opened, for the given reason.
    Offline(Arc<OpenError>),
}

/// A data directory that is in use. It creates, opens, closes, recovers and removes partition logs.
#[derive(Debug)]
pub struct LogDir {
    directory: Arc<Directory>,
    catalog: Arc<Catalog>,
    waiting: Arc<retain::PendingRetentionChecks>,
    identity: identity::Identity,
    clean_epoch: Option<i64>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    tuning: Tuning,
    /// The lock file, which is held until the directory is stopped.
    lock: Mutex<Option<Arc<dyn File>>>,
}

/// The state of the directory's logs that is kept only in memory, such as whether each log is open.
#[derive(Debug, Default)]
struct Catalog {
    /// The status of each log. A log without an entry is closed.
    statuses: Mutex<BTreeMap<LogKey, LogStatus>>,
    /// The logs whose status is [`LogStatus::Unrecovered`], kept separately so that health probes
    /// need not scan `statuses`. The set changes only while `statuses` is locked.
    unrecovered: Mutex<BTreeSet<LogKey>>,
    /// The closed logs that a job is currently scanning or removing. The job has exclusive access
    /// to the log's files.
    claimed: Mutex<BTreeSet<LogKey>>,
    /// The logs whose removal is in progress.
    being_removed: Mutex<BTreeSet<LogKey>>,
    /// The result of the last retention check of each closed log.
    retention_check: Mutex<BTreeMap<LogKey, retain::RetentionCheckResult>>,

    /// The logs in which recovery has rebuilt a possibly damaged segment or its indexes since
    /// startup.
    salvaged: Mutex<BTreeSet<LogKey>>,
    /// The logs that may have lost their last records, according to their recovery scan.
    uncertain_ends: Mutex<BTreeMap<LogKey, recover::LogEndInDoubt>>,
}

/// A guard that gives one job exclusive access to the files of a closed log, until the guard is
/// dropped.
struct LogFilesGuard {
    catalog: Arc<Catalog>,
    key: LogKey,
}

impl Drop for LogFilesGuard {
    fn drop(&mut self) {
        self.catalog.lock_logs_in_exclusive_use().remove(&self.key);
    }
}

impl Catalog {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<LogKey, LogStatus>> {
        self.statuses.lock()
    }

    fn status(&self, key: LogKey) -> LogStatus {
        self.lock().get(&key).cloned().unwrap_or(LogStatus::Closed)
    }

    fn set_status(&self, key: LogKey, status: LogStatus) {
        self.retention_check.lock().remove(&key);
        let mut logs = self.lock();
        if matches!(status, LogStatus::Unrecovered) {
            self.lock_unrecovered_logs().insert(key);
        } else {
            self.lock_unrecovered_logs().remove(&key);
        }
        match status {
            LogStatus::Closed => drop(logs.remove(&key)),
            status => drop(logs.insert(key, status)),
        }
    }

    fn lock_unrecovered_logs(&self) -> MutexGuard<'_, BTreeSet<LogKey>> {
        self.unrecovered.lock()
    }

    fn lock_logs_in_exclusive_use(&self) -> MutexGuard<'_, BTreeSet<LogKey>> {
        self.claimed.lock()
    }

    fn lock_logs_being_removed(&self) -> MutexGuard<'_, BTreeSet<LogKey>> {
        self.being_removed.lock()
    }

    fn lock_salvaged_logs(&self) -> MutexGuard<'_, BTreeSet<LogKey>> {
        self.salvaged.lock()
    }

    fn is_being_removed(&self, key: LogKey) -> bool {
        self.lock_logs_being_removed().contains(&key)
    }

    fn cached_retention_check(&self, key: LogKey) -> Option<retain::RetentionCheckResult> {
        self.retention_check.lock().get(&key).cloned()
    }

    /// Caches the result of a retention check until the log's status next changes.
    fn cache_retention_check(&self, key: LogKey, check: retain::RetentionCheckResult) {
        self.retention_check.lock().insert(key, check);
    }

    /// Takes exclusive access to a closed log's files, for a recovery scan or a removal. Returns
    /// `None` if another job has that access.
    fn try_lock_log_files(self: &Arc<Self>, key: LogKey) -> Option<LogFilesGuard> {
        let catalog = Arc::clone(self);
        let is_free = self.lock_logs_in_exclusive_use().insert(key);
        // Construct the guard only on success. If another job holds the lock, dropping a guard here
        // would release that job's lock.
        is_free.then(|| LogFilesGuard { catalog, key })
    }

    fn log_keys_matching_status(&self, is_wanted: impl Fn(&LogStatus) -> bool) -> Vec<LogKey> {
        let logs = self.lock();
        logs.iter()
            .filter(|(_, status)| is_wanted(status))
            .map(|(key, _)| *key)
            .collect()
    }
}

impl LogDir {
    /// The directory's UUID, as stored in `meta.properties`.
    pub fn id(&self) -> DirectoryId {
        self.directory.id
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.directory.path
    }

    /// A handle for counting and limiting the open segment files of this directory.
    pub fn segment_files(&self) -> SegmentFiles {
        SegmentFiles(Arc::clone(&self.directory.open_files))
    }

    /// The broker epoch that the last shutdown recorded, if that shutdown was clean. Returns `None`
    /// if records may have been lost, for example because the journal is damaged or a log's
    /// subdirectory is missing.
    pub fn clean_broker_epoch(&self) -> Option<i64> {
        self.clean_epoch
    }

    /// The state of every log as recorded in the partition journal. The recorded state of an open
    /// or unrecovered log may be out of date.
    pub fn logs(&self) -> Vec<(LogKey, LogState)> {
        self.directory.journal.logs()
    }

    /// The number of logs in this directory, open or closed.
    pub fn log_count(&self) -> usize {
        self.directory.journal.len()
    }

    /// The state of the log `key` as recorded in the partition journal, or `None` if the journal
    /// does not list the log.
    pub fn log(&self, key: LogKey) -> Option<LogState> {
        self.directory.journal.state(key)
    }

    /// The total size of a log's `.log` files, found without opening the log. An unreadable file
    /// counts as 0 bytes.
    pub fn size_on_disk(&self, key: LogKey) -> u64 {
        self.log(key).map_or(0, |state| {
            let name = names::log_dir_name(&state.topic, key.partition);
            size_of_segments(&self.directory, &self.path().join(name))
        })
    }

    /// Whether a log is closed, open, waiting for recovery or offline. An unknown log counts as
    /// closed.
    pub fn status(&self, key: LogKey) -> LogStatus {
        self.catalog.status(key)
    }

    /// Whether the log may have lost an unknown number of synced records at its end.
    pub fn is_in_doubt(&self, key: LogKey) -> bool {
        self.directory.journal.possibly_outdated_logs().is_some()
            || self.directory.doubts.contains(key)
    }

    /// The logs that may have lost synced records at their end, and whose replicas have not been in
    /// sync since.
    pub fn logs_in_doubt(&self) -> Vec<LogKey> {
        self.directory.doubts.all()
    }

    /// Clears the mark that a log may have lost synced records. Call this when its replica is in
    /// sync again.
    pub fn end_doubt(&self, key: LogKey) {
        if self.directory.doubts.unmark_log(key) {
            self.queue_doubts_write(LogsInDoubt::save);
        }
    }

    /// Starts to record on disk which logs may have lost synced records. The recording stays
    /// enabled after a restart.
    pub fn store_doubts(&self) {
        self.queue_doubts_write(LogsInDoubt::start_persisting);
    }

    /// Enables or disables two optimizations of a segment roll, which need feature level 21. A roll
    /// may then skip a large producer snapshot, and may append to the log's `checksums` file
    /// instead of rewriting it.
    pub fn allow_cheap_rolls(&self, is_allowed: bool) {
        self.directory
            .roll_write_policy
            .set_may_skip_full_writes(is_allowed);
    }

    /// Sets whether small flushes may use the directory's write-ahead log, which needs feature
    /// level 23. Disabling the write-ahead log syncs the segments that rely on it, and then removes
    /// its files.
    pub fn allow_write_ahead_log(&self, is_allowed: bool) {
        write_ahead::set_enabled(&self.directory, is_allowed);
    }

    /// Whether the write-ahead log is enabled or its removal is unfinished. While this is true, an
    /// older release without write-ahead log support cannot use the directory.
    pub fn uses_write_ahead_log(&self) -> bool {
        self.directory.write_ahead.is_allowed() || self.directory.journal.write_ahead_may_exist()
    }

    /// Lets a segment roll take the shortcuts of `allow_cheap_rolls` even for small files. The
    /// shortcuts are appending to the checksum file instead of rewriting it, and skipping the
    /// producer snapshot. Without this, simulations would not exercise them, because simulated logs
    /// have few segments and producers.
    #[doc(hidden)]
    pub fn treat_files_as_large(&self) {
        self.directory
            .roll_write_policy
            .skip_full_writes_of_small_files_too();
    }

    fn queue_doubts_write(&self, write: fn(&LogsInDoubt) -> Result<(), Fault>) {
        self.directory
            .queue
            .push_exclusive_job(Box::new(move |directory| {
                if !directory.is_offline()
                    && let Err(fault) = write(&directory.doubts)
                {
                    directory.handle_fault(fault);
                }
            }));
    }

    /// The logs that recovery has *salvaged* since startup. In each of them, it has rebuilt a
    /// possibly damaged segment, or that segment's indexes.
    pub fn salvaged(&self) -> Vec<LogKey> {
        self.catalog.lock_salvaged_logs().iter().copied().collect()
    }

    /// Whether recovery has rebuilt a possibly damaged segment of the log, or the segment's
    /// indexes, since startup. `LogView::holes` shows whether records were lost.
    pub fn was_salvaged(&self, key: LogKey) -> bool {
        self.catalog.lock_salvaged_logs().contains(&key)
    }

    /// The offset below which the cleaner has cleaned a log.
    pub fn cleaned_to(&self, key: LogKey) -> Offset {
        self.directory
            .first_dirty_offsets
            .get(key)
            .unwrap_or_default()
    }

    /// The logs that were not closed cleanly, and are waiting for their recovery scan.
    pub fn unrecovered(&self) -> Vec<LogKey> {
        self.catalog
            .lock_unrecovered_logs()
            .iter()
            .copied()
            .collect()
    }

    /// The age of the oldest file system call under way; zero if there is none.
    pub fn oldest_call_age(&self) -> Duration {
        self.directory.oldest_pending_fs_call_age()
    }

    /// Takes the directory offline because a file system call has been blocked for `age`. The
    /// directory stays offline even if the call returns later (invariant S7).
    pub fn give_up(&self, age: Duration) {
        let text = format!(
            "the disk hangs: a file system call has not returned for {} ms",
            age.as_millis()
        );
        let source = std::io::Error::new(std::io::ErrorKind::TimedOut, text);
        self.directory.take_offline(source);
    }

    /// Why the directory is offline, if it is.
    pub fn failure(&self) -> Option<Arc<DirectoryFailure>> {
        self.directory.failure()
    }

    /// Whether the disk counts as full. Only coordinators may then append.
    pub fn is_disk_full(&self) -> bool {
        self.directory.is_full()
    }

    /// The total and free space of the directory's volume.
    ///
    /// # Errors
    /// The file system failed.
    pub fn space(&self) -> std::io::Result<Space> {
        self.directory.fs.space(&self.directory.path)
    }

    /// Like `space`, but the total excludes the blocks that are reserved for privileged processes,
    /// as in the `Use%` column of `df`.
    ///
    /// # Errors
    /// The file system failed.
    pub fn usable_space(&self) -> std::io::Result<Space> {
        let space = self.space()?;
        let reserved = self.directory.fs.reserved(&self.directory.path)?;
        Ok(Space {
            total: space.total.saturating_sub(reserved),
            ..space
        })
    }

    /// Returns how many more bytes must become free so that `percent` of the disk is free and the
    /// directory accepts writes. The result is 0 if `percent` is 0, or if the free space cannot be
    /// read.
    pub fn bytes_to_free(&self, percent: u64) -> u64 {
        let space = self.usable_space().ok().filter(|_| percent > 0);
        space.map_or(0, |space| {
            // If the disk is full, free at least enough space for writes to resume. `percent` alone
            // may ask for too little: a full directory deletes its reserve file, and on a small
            // disk that can meet `percent` while writes are still refused.
            let to_heal = if self.is_disk_full() {
                crate::directory::ballast::free_bytes_needed_to_resume_writes(
                    self.directory.ballast_bytes,
                )
            } else {
                0
            };
            (space.total / 100 * percent)
                .max(to_heal)
                .saturating_sub(space.available)
        })
    }

    /// The bytes of the blocks beyond the ends of the active segments. XFS reserves them for growing
    /// files and counts them as used, but gives them back when the disk fills. This lists the
    /// directory of every log.
    pub fn bytes_reserved_ahead(&self) -> u64 {
        let fs = &self.directory.fs;
        let of_log = |(key, state): (LogKey, LogState)| {
            let dir = self
                .path()
                .join(names::log_dir_name(&state.topic, key.partition));
            let segments = fs.list(&dir).ok()?.into_iter().filter_map(|entry| {
                let (base, kind) = FileKind::parse_file_name(&entry.name)?;
                (kind == FileKind::Log).then_some((base, entry.name))
            });
            let file = fs.open(&dir.join(segments.max()?.1), OpenMode::Read).ok()?;
            crate::fs::bytes_beyond_end(&*file)
        };
        self.logs().into_iter().filter_map(of_log).sum()
    }

    /// Whether the files of a log are about to be deleted, so that the free space will rise.
    pub fn has_pending_deletion(&self) -> bool {
        self.directory.freed_space.has_pending_deletion()
    }

    /// The bytes of recently deleted logs that the file system does not report as free yet.
    pub fn bytes_freed_but_hidden(&self) -> u64 {
        let now = self.directory.now();
        self.directory.freed_space.hidden_bytes(now)
    }

    /// The conditions that currently delay retention or compaction in this directory, each with its
    /// log.
    pub fn holdups(&self) -> Vec<(LogKey, Holdup)> {
        self.directory.cleanup_delays.all()
    }

    /// The open logs that have compaction enabled. The cleaner picks its work from this list.
    pub fn compacted(&self) -> Vec<CompactedLog> {
        let logs = self.directory.compacted_logs();
        logs.into_iter().map(CompactedLog).collect()
    }

    fn try_queue_job(&self, job: QueuedJob) -> Result<(), QueueFull> {
        self.directory.queue.try_push(job)
    }

    /// Closes the job queue, and waits for the directory's threads to finish their queued work and
    /// exit.
    fn join_threads(&self) {
        self.directory.queue.close();
        let threads = std::mem::take(&mut *self.threads.lock());
        // The I/O thread can start this one, so it is taken last.
        let freeing = std::iter::from_fn(|| self.directory.freeing.take_thread());
        for thread in threads.into_iter().chain(freeing) {
            // Skip the current thread, which cannot join itself. This case arises when a callback
            // on the I/O thread drops the `LogDir`.
            if thread.thread().id() != std::thread::current().id() {
                // Ignore a panic of the thread. The panic was reported when it happened, and
                // recovery handles the files as after a crash.
                let _ = thread.join();
            }
        }
    }

    /// Releases the lock file, so that another process can use the directory.
    fn release_lock_file(&self) {
        *self.lock.lock() = None;
    }

    /// Runs the queued jobs and the due timers on the calling thread. Use this for a directory
    /// whose `Tuning::threads` is 0.
    pub fn run_pending(&self) {
        worker::run_pending(&self.directory);
    }
}

/// The total size of the `.log` files in `dir`. An unreadable file counts as 0 bytes.
fn size_of_segments(directory: &Directory, dir: &Path) -> u64 {
    let fs = &directory.fs;
    let size = |name: &str| {
        FileKind::parse_file_name(name).filter(|(_, kind)| *kind == FileKind::Log)?;
        let file = fs.open(&dir.join(name), OpenMode::Read).ok()?;
        Some(file.stat().ok()?.len)
    };
    let entries = fs.list(dir).unwrap_or_default();
    entries.iter().filter_map(|entry| size(&entry.name)).sum()
}

impl Drop for LogDir {
    /// Stops the directory's threads, so that nothing touches its files after the lock is released.
    fn drop(&mut self) {
        self.join_threads();
    }
}

fn fail_open_request<T>(done: Done<Result<T, OpenError>>, error: impl Into<OpenError>) {
    done(Err(error.into()));
}

/// The callback of a request to open a log.
pub type OpenDone = Done<Result<PartitionLog, OpenError>>;

type SharedLogConfig = Arc<LogConfig>;
