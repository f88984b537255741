//! Starting a directory: refuse what is not ours, take the marker away, read the journal, replay the write-ahead log, look for strangers.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::sync::Mutex;

use super::identity::{Identity, IdentityError};
use super::reconcile::reconcile;
use super::{Catalog, LogDir, LogDirOptions, LogStatus, names, remove, worker};
use crate::clean_shutdown::{self, CleanStop};
use crate::directory::events::Clock;
use crate::directory::group::Threads;
use crate::directory::health::Health;
use crate::directory::watch::Watch;
use crate::directory::watched_fs::WatchedFs;
use crate::directory::{Directory, Fault, Parts, ballast, is_full};
use crate::fs::{DirEntry, File, Fs};
use crate::journal::{Journal, JournalError};
use crate::write_ahead::{WriteAhead, replay, upkeep};

/// How often the journal is looked at for old records.
const TIDY_EVERY: Duration = Duration::from_mins(1);

/// Why a directory did not start. Nothing in it was changed but what a retry does again.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process has it.
    #[error(
        "{path} is in use by another process: stop that process, or use another --data directory"
    )]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// Apache Kafka has its logs there.
    #[error(
        "{path} holds data of Apache Kafka ({found}), on which ottla does not start: give --data \
         an empty directory. To bring the data along, first run \
         `ottla import kafka {path} --data NEW_DIR`"
    )]
    OfKafka {
        /// The directory.
        path: PathBuf,
        /// Some of what is there.
        found: String,
    },
    /// Somebody's directories are there, which would be taken for logs.
    #[error(
        "{path} is not ottla's data directory, and has subdirectories that would be mistaken for partitions ({found}): \
         give --data an empty directory"
    )]
    OfOthers {
        /// The directory.
        path: PathBuf,
        /// Some of what is there.
        found: String,
    },
    /// Something else has the name.
    #[error(
        "{path} is a file, or a link that leads nowhere: give --data a directory, and mount the disk that it is on"
    )]
    NotADirectory {
        /// What was given.
        path: PathBuf,
    },
    /// There is no room even for the ballast.
    #[error(
        "the disk that holds {path} is full: free up space or use a larger disk, because the node needs more than {needed} bytes to start"
    )]
    DiskFull {
        /// The directory.
        path: PathBuf,
        /// What is needed.
        needed: u64,
    },
    /// It is not ours.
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
        /// What was touched.
        path: PathBuf,
        /// What it said.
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
        /// The system's reason.
        source: io::Error,
    },
}

impl LogDir {
    /// Starts a directory. Opens no log: see [`LogDir::unrecovered`] and [`LogDir::recover`].
    ///
    /// # Errors
    /// [`StartError`]: one line that says what is wrong and what to do.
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
        let at = |source| fault(&path, tuning.ballast_bytes, source);
        plain.create_dir(&path).map_err(at)?;
        let lock = lock(&*plain, &path, tuning.ballast_bytes)?;
        let watch = Arc::new(Watch::default());
        let health = Arc::new(Health::new(&path, Arc::clone(&events)));
        let watchers = (Arc::clone(&watch), Arc::clone(&health));
        let fs: Arc<dyn Fs> = Arc::new(WatchedFs::new(plain, watchers, Arc::clone(&clock)));
        let identity = Identity::load_or_create(&*fs, &path, node_id, new_id)?;
        health.set_id(identity.id);
        let is_used = Journal::is_there(&*fs, &path)?;
        let has_room =
            ballast::take_at_start(&*fs, &path, tuning.ballast_bytes, is_used).map_err(at)?;
        let stop = CleanStop::read(&*fs, &path).map_err(at)?;
        let journal = Journal::read(&fs, &path, stop)?;
        let sync_threads = match tuning.threads {
            0 => Threads::Caller,
            _ => Threads::OnDemand,
        };
        let directory = Arc::new(Directory::new(Parts {
            path: path.clone(),
            id: identity.id,
            fs,
            clock: Arc::<dyn Clock>::clone(&clock),
            events,
            journal,
            write_ahead: WriteAhead::new(tuning.write_ahead_file_bytes, sync_threads),
            watch,
            health,
            queue_capacity: tuning.queue_capacity,
            open_files: tuning.open_files,
            crowded_from: tuning.crowded_from,
            ballast_bytes: tuning.ballast_bytes,
        }));
        let catalog = Arc::new(Catalog::default());
        let entries = directory.fs.list(&path).map_err(at)?;
        reconcile(&directory, &entries, stop.is_some()).map_err(at)?;
        if stop.is_some() {
            // It is gone, durably, before anything is served: the next crash must not look clean.
            directory
                .fs
                .remove(&path.join(clean_shutdown::FILE))
                .map_err(at)?;
        }
        // A killed process may also have removed a file of the write-ahead log, which must not return with a power failure.
        directory.fs.sync_dir(&path).map_err(at)?;
        replay_write_ahead_log(&directory, &entries)?;
        let is_complete = judge(&directory, &catalog, &entries);
        // A directory that may have lost records cannot prove to the controller that it has lost none.
        let clean_epoch = stop
            .and_then(|stop| stop.broker_epoch)
            .filter(|_| is_complete && directory.journal.outdated().is_none());
        if !has_room {
            directory.met_full_disk();
        }
        load_cleaned(&directory, &entries).map_err(at)?;
        remove_leftovers(&directory, &entries);
        for entry in &entries {
            directory.note_stray(&entry.name);
        }
        tidy(&directory);
        if directory.journal.announces_write_ahead() {
            upkeep::wake(&directory);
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
        started.write_checkpoints_from_time_to_time();
        Ok(started)
    }
}

/// A power failure frees the space of unsynced records, so the replay may need that of the ballast.
fn replay_write_ahead_log(directory: &Directory, entries: &[DirEntry]) -> Result<(), StartError> {
    let mut replayed = replay::at_start(directory, entries);
    if matches!(&replayed, Err(JournalError::Io { source, .. }) if is_full(source)) {
        directory.met_full_disk();
        ballast::give_up(directory);
        replayed = replay::at_start(directory, entries);
    }
    replayed.map_err(|error| match error {
        JournalError::Io { path, source } => StartError::Replay { path, source },
        other => other.into(),
    })
}

pub(super) fn fault(path: &Path, ballast_bytes: u64, source: io::Error) -> StartError {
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

pub(super) fn lock(
    fs: &dyn Fs,
    dir: &Path,
    ballast_bytes: u64,
) -> Result<Arc<dyn File>, StartError> {
    fs.lock(&dir.join(names::LOCK))
        .map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => StartError::Locked {
                path: dir.to_owned(),
            },
            _ => fault(dir, ballast_bytes, error),
        })
}

/// Says of every log in the journal what can be said from the outside. Returns false if the directory of a log is missing.
fn judge(directory: &Directory, catalog: &Catalog, entries: &[DirEntry]) -> bool {
    let mut is_complete = true;
    let there: BTreeSet<&str> = entries
        .iter()
        .filter(|entry| entry.is_dir)
        .map(|entry| entry.name.as_str())
        .collect();
    for (key, state) in directory.journal.logs() {
        let name = names::log_dir_name(&state.topic, key.partition);
        let is_taken_away = [names::DELETE, names::STRAY].iter().any(|suffix| {
            // A second stray has a number behind its name.
            let renamed = names::renamed(&state.topic, key, suffix);
            let first = there.range(renamed.as_str()..).next();
            first.is_some_and(|first| first.starts_with(&renamed))
        });
        if is_taken_away && !there.contains(name.as_str()) {
            // The process ended between the rename and the journal. Should this fail, the next start does it.
            let _ = directory.journal.remove(key);
        } else if !there.contains(name.as_str()) {
            tracing::error!(%key, name, "the log's directory is missing: its records have to come from another replica");
            is_complete = false;
            catalog.set(key, LogStatus::Unrecovered);
        } else if state.is_dirty {
            catalog.set(key, LogStatus::Unrecovered);
        }
    }
    is_complete
}

/// Reads how far the logs that are there were cleaned.
fn load_cleaned(directory: &Directory, entries: &[DirEntry]) -> io::Result<()> {
    let there: BTreeSet<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
    let mut logs = directory.journal.logs();
    logs.retain(|(key, state)| {
        there.contains(names::log_dir_name(&state.topic, key.partition).as_str())
    });
    directory.cleaned.load(directory, &logs)?;
    directory
        .cleaned
        .write(directory)
        .map_err(Fault::into_source)
}

/// Posts the removal of what was being removed when the process ended.
fn remove_leftovers(directory: &Directory, entries: &[DirEntry]) {
    for entry in entries
        .iter()
        .filter(|entry| entry.is_dir && names::is_renamed(&entry.name, names::DELETE))
    {
        remove::remove_later(directory, directory.path.join(&entry.name), Duration::ZERO);
    }
}

/// Rewrites the journal when that pays, from time to time.
fn tidy(directory: &Arc<Directory>) {
    if directory.is_offline() {
        return;
    }
    if directory.journal.is_compaction_due()
        && let Err(fault) = directory.journal.compact()
    {
        directory.handle(fault);
    }
    directory.after(TIDY_EVERY, tidy);
}
