//! Starts a data directory.
//!
//! Startup locks the directory, checks its identity, and reconciles the journal with the logs on
//! disk. It then removes the marker of a clean stop, replays the write-ahead log, and determines
//! which logs need recovery.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::sync::Mutex;

use super::identity::{Identity, IdentityError};
use super::reconcile::reconcile_journal;
use super::{Catalog, LogDir, LogDirOptions, LogStatus, names, remove, worker};
use crate::clean_shutdown::{self, CleanShutdownMarker};
use crate::directory::events::Clock;
use crate::directory::group::Parallelism;
use crate::directory::health::Health;
use crate::directory::watch::FsCallTracker;
use crate::directory::watched_fs::WatchedFs;
use crate::directory::{Directory, Fault, NewDirectoryArgs, ballast, is_disk_full_error};
use crate::fs::{DirEntry, File, Fs};
use crate::journal::{Journal, JournalError};
use crate::write_ahead::{WriteAhead, replay, upkeep};

/// How often the directory checks whether its journal needs a rewrite.
const JOURNAL_COMPACTION_CHECK_INTERVAL: Duration = Duration::from_mins(1);

/// Why a directory did not start. It is safe to retry the start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process has locked the directory.
    #[error(
        "{path} is in use by another process: stop that process, or use another --data directory"
    )]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// The directory holds data of Apache Kafka.
    #[error(
        "{path} holds data of Apache Kafka ({found}), on which ottla does not start: give --data \
         an empty directory. To bring the data along, first run \
         `ottla import kafka {path} --data NEW_DIR`"
    )]
    OfKafka {
        /// The directory.
        path: PathBuf,
        /// The names of a few entries in the directory that show that it belongs to Kafka.
        found: String,
    },
    /// The directory has subdirectories that ottla did not create, but that are named like logs.
    #[error(
        "{path} is not ottla's data directory, and has subdirectories that would be mistaken for partitions ({found}): \
         give --data an empty directory"
    )]
    OfOthers {
        /// The directory.
        path: PathBuf,
        /// The names of a few of the subdirectories that are named like logs.
        found: String,
    },
    /// The path is a file or a broken link.
    #[error(
        "{path} is a file, or a link that leads nowhere: give --data a directory, and mount the disk that it is on"
    )]
    NotADirectory {
        /// The configured path.
        path: PathBuf,
    },
    /// The disk is too full for the directory to start.
    #[error(
        "the disk that holds {path} is full: free up space or use a larger disk, because the node needs more than {needed} bytes to start"
    )]
    DiskFull {
        /// The directory.
        path: PathBuf,
        /// The minimum free space, in bytes.
        needed: u64,
    },
    /// `meta.properties` is unusable, or names another node.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The journal can not be read.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The file system failed.
    #[error(
        "cannot use the data directory {path}; check that its disk is mounted and that the node's user may write to it"
    )]
    Io {
        /// The directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The file system failed while the write-ahead log was replayed.
    #[error(
        "cannot replay the write-ahead log at {path}; free some space or repair the disk, and start the node again. \
         Keep the files write-ahead-*, because they hold acknowledged records (see docs/durability.md)"
    )]
    Replay {
        /// The file that could not be read or written, or its directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl LogDir {
    /// Locks and starts a data directory, without opening any log. Call [`LogDir::recover`] next to
    /// scan the logs that [`LogDir::unrecovered`] lists.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start(options: LogDirOptions) -> Result<Self, StartError> {
        let LogDirOptions {
            path,
            fs: plain,
            clock,
            events,
            node_id,
            new_id,
            tuning,
        } = options;
        let at = |source| to_start_error(&path, tuning.ballast_bytes, source);
        plain.create_dir(&path).map_err(at)?;
        let lock = lock_data_dir(&*plain, &path, tuning.ballast_bytes)?;
        let call_tracker = Arc::new(FsCallTracker::default());
        let health = Arc::new(Health::new(&path, Arc::clone(&events)));
        let fs: Arc<dyn Fs> = Arc::new(WatchedFs::new(
            plain,
            Arc::clone(&call_tracker),
            Arc::clone(&health),
            Arc::clone(&clock),
        ));
        remove_marker_if_emptied(&*fs, &path).map_err(at)?;
        let identity = Identity::load_or_create(&*fs, &path, node_id, new_id)?;
        health.set_id(identity.id);
        let is_used = Journal::is_there(&*fs, &path)?;
        let has_room =
            ballast::reserve_disk_space_at_startup(&*fs, &path, tuning.ballast_bytes, is_used)
                .map_err(at)?;
        let stop = CleanShutdownMarker::read(&*fs, &path).map_err(at)?;
        let journal = Journal::open_without_repair(&fs, &path, stop)?;
        let sync_threads = match tuning.threads {
            0 => Parallelism::Caller,
            _ => Parallelism::OnDemand,
        };
        let directory = Arc::new(Directory::new(NewDirectoryArgs {
            path: path.clone(),
            id: identity.id,
            fs,
            clock: Arc::<dyn Clock>::clone(&clock),
            events,
            journal,
            write_ahead: WriteAhead::new(tuning.write_ahead_file_bytes, sync_threads),
            call_tracker,
            health,
            threads: sync_threads,
            queue_capacity: tuning.queue_capacity,
            open_files: tuning.open_files,
            crowded_from: tuning.crowded_from,
            ballast_bytes: tuning.ballast_bytes,
        }));
        let catalog = Arc::new(Catalog::default());
        let entries = directory.fs.list(&path).map_err(at)?;
        reconcile_journal(&directory, &entries, stop.is_some()).map_err(at)?;
        if stop.is_some() {
            // Remove the clean-shutdown file durably before serving anything, so that the next
            // crash does not look like a clean stop.
            directory
                .fs
                .remove(&path.join(clean_shutdown::FILE))
                .map_err(at)?;
        }
        // This sync is needed even if there was no clean-shutdown file to remove. A crashed process
        // may have deleted a write-ahead file without a sync, and a power failure must not bring
        // that file back.
        directory.fs.sync_dir(&path).map_err(at)?;
        replay_write_ahead_log(&directory, &entries)?;
        let is_complete = set_initial_statuses(&directory, &catalog, &entries);
        // The broker proves a clean shutdown by reporting its previous broker epoch to the
        // controller. Withhold that epoch if the directory may have lost records.
        let clean_epoch = stop
            .and_then(|stop| stop.broker_epoch)
            .filter(|_| is_complete && directory.journal.possibly_outdated_logs().is_none());
        if !has_room {
            directory.mark_disk_full();
        }
        load_cleaner_checkpoint(&directory, &entries).map_err(at)?;
        schedule_removal_of_deleted_dirs(&directory, &entries);
        for entry in &entries {
            directory.register_if_stray(&entry.name);
            directory.register_if_aside_note(&entry.name);
        }
        compact_journal_periodically(&directory);
        if directory.journal.write_ahead_may_exist() {
            upkeep::queue_file_maintenance(&directory);
        }
        let mut threads = Vec::new();
        if tuning.threads > 0 {
            threads.push(worker::spawn(&directory).map_err(at)?);
        }
        let threads = Mutex::new(threads);
        let started = Self {
            directory,
            catalog,
            waiting: Arc::default(),
            identity,
            clean_epoch,
            threads,
            tuning,
            lock: Mutex::new(Some(lock)),
        };
        started.schedule_checkpoints();
        Ok(started)
    }
}

/// Removes a clean-shutdown marker that has outlived the directory's data, as after `rm DIR/*`.
/// This precedes the first write, so that no crash leaves the marker beside a new journal.
fn remove_marker_if_emptied(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    let entries = fs.list(path)?;
    let has_data = entries.iter().any(|it| {
        it.name.starts_with(crate::meta_properties::FILE)
            || it.name == crate::journal::FILE_NAME
            || (it.is_dir && names::parse_log_dir_name(&it.name).is_some())
    });
    if !has_data && entries.iter().any(|it| it.name == clean_shutdown::FILE) {
        fs.remove(&path.join(clean_shutdown::FILE))?;
        fs.sync_dir(path)?;
    }
    Ok(())
}

/// Replays the write-ahead log. If the disk is full, deletes the file that reserves emergency space
/// and tries again. The replay needs free space to rewrite the records that the segments lost in a
/// power failure.
fn replay_write_ahead_log(directory: &Directory, entries: &[DirEntry]) -> Result<(), StartError> {
    let mut replayed = replay::replay_and_remove_files(directory, entries);
    if matches!(&replayed, Err(JournalError::Io { source, .. }) if is_disk_full_error(source)) {
        directory.mark_disk_full();
        ballast::delete_space_reserve_file(directory);
        replayed = replay::replay_and_remove_files(directory, entries);
    }
    replayed.map_err(|error| match error {
        JournalError::Io { path, source } => StartError::Replay { path, source },
        other => other.into(),
    })
}

pub(super) fn to_start_error(path: &Path, ballast_bytes: u64, source: io::Error) -> StartError {
    let path = path.to_owned();
    match source.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => StartError::DiskFull {
            path,
            needed: ballast_bytes.max(1 << 20),
        },
        io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => {
            StartError::NotADirectory { path }
        }
        _ => StartError::Io { path, source },
    }
}

pub(super) fn lock_data_dir(
    fs: &dyn Fs,
    dir: &Path,
    ballast_bytes: u64,
) -> Result<Arc<dyn File>, StartError> {
    fs.lock(&dir.join(names::LOCK_FILE))
        .map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => StartError::Locked {
                path: dir.to_owned(),
            },
            _ => to_start_error(dir, ballast_bytes, error),
        })
}

/// Sets the initial status of every log in the journal, without opening any. Returns false if a
/// log's directory is missing.
fn set_initial_statuses(directory: &Directory, catalog: &Catalog, entries: &[DirEntry]) -> bool {
    let mut is_complete = true;
    let there: BTreeSet<&str> = entries
        .iter()
        .filter(|entry| entry.is_dir)
        .map(|entry| entry.name.as_str())
        .collect();
    for (key, state) in directory.journal.logs() {
        let name = names::log_dir_name(&state.topic, key.partition);
        let is_taken_away = [names::DELETE_SUFFIX, names::STRAY_SUFFIX]
            .iter()
            .any(|suffix| {
                // Match by prefix, because a second `-stray` directory of the same log has a number
                // appended.
                let renamed = names::suffixed_dir_name(&state.topic, key, suffix);
                let first = there.range(renamed.as_str()..).next();
                first.is_some_and(|first| first.starts_with(&renamed))
            });
        if is_taken_away && !there.contains(name.as_str()) {
            // The previous process renamed the log to `-delete` or `-stray`, but the journal still
            // lists it. Finish the removal. An error can be ignored, because the next startup tries
            // again.
            let _ = directory.journal.remove(key);
        } else if !there.contains(name.as_str()) {
            tracing::error!(%key, name, "the log's directory is missing: its records have to come from another replica");
            is_complete = false;
            catalog.set_status(key, LogStatus::Unrecovered);
        } else if state.is_dirty {
            catalog.set_status(key, LogStatus::Unrecovered);
        }
    }
    is_complete
}

/// Loads the cleaner's checkpoint, and drops the entries of logs that no longer exist.
fn load_cleaner_checkpoint(directory: &Directory, entries: &[DirEntry]) -> io::Result<()> {
    let there: BTreeSet<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
    let mut logs = directory.journal.logs();
    logs.retain(|(key, state)| {
        there.contains(names::log_dir_name(&state.topic, key.partition).as_str())
    });
    directory.first_dirty_offsets.load(directory, &logs)?;
    directory
        .first_dirty_offsets
        .write(directory)
        .map_err(Fault::into_source)
}

/// Schedules the deletion of the `-delete` directories that the previous process left behind.
fn schedule_removal_of_deleted_dirs(directory: &Directory, entries: &[DirEntry]) {
    for entry in entries
        .iter()
        .filter(|it| it.is_dir && names::is_suffixed_dir_name(&it.name, names::DELETE_SUFFIX))
    {
        remove::remove_files_later(directory, directory.path.join(&entry.name), Duration::ZERO);
    }
}

/// Rewrites the journal if most of its records are obsolete, and schedules the next check.
fn compact_journal_periodically(directory: &Arc<Directory>) {
    if directory.is_offline() {
        return;
    }
    if directory.journal.is_compaction_due()
        && let Err(fault) = directory.journal.compact()
    {
        directory.handle_fault(fault);
    }
    directory.run_after(
        JOURNAL_COMPACTION_CHECK_INTERVAL,
        compact_journal_periodically,
    );
}
