//! Removes logs from a data directory. A removed log is either deleted, or kept in a subdirectory
//! whose name ends in `-stray`.
//!
//! - A removal takes effect when the log's subdirectory is renamed, even if the process exits right
//!   afterwards. The files are deleted later.
//! - If the log is being scanned, the removal waits for the scan.
//! - A removal that runs out of disk space or descriptors is retried until it succeeds, and the log
//!   cannot be opened meanwhile. If a recreated topic has taken the old name by then, the retry
//!   leaves that new log alone.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::{Catalog, Done, LogDir, LogStatus, names, size_of_segments};
use crate::directory::aside_notes::{AsideNote, NotedOffsets};
use crate::directory::freed_space;
use crate::directory::queue::QueueFull;
use crate::directory::{Directory, DirectoryFailure, Fault, TRANSIENT_ERROR_RETRY_DELAY};
use crate::journal::{LogKey, LogState};
use crate::log::{PartitionLog, files::ignore_missing};
use crate::recovery::{self, OpenError};
use crate::segment::FileKind;
use crate::write_ahead;

/// Why a log was not removed.
#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    /// The queue of the I/O thread is full: try again later.
    #[error(transparent)]
    Busy(#[from] QueueFull),
    /// The log is open, and the caller did not pass its `PartitionLog`.
    #[error("the log is open")]
    Open,
    /// The directory is offline.
    #[error("the directory is offline")]
    Offline,
}

impl LogDir {
    /// Makes the I/O thread call `found` with the journal's record of a log. `found` is not called
    /// if the log is unknown or being removed, or if the directory is offline.
    pub fn look_up(&self, key: LogKey, found: Done<LogState>) {
        let catalog = Arc::clone(&self.catalog);
        self.directory
            .queue
            .push_exclusive_job(Box::new(move |directory| {
                if let Some(state) = directory
                    .journal
                    .state(key)
                    .filter(|_| !catalog.is_being_removed(key) && !directory.is_offline())
                {
                    found(state);
                }
            }));
    }

    /// Removes a log, and deletes its files after `delay`. If the log is open, pass its writer as
    /// `log`. Removing an unknown log succeeds.
    pub fn delete(
        &self,
        key: LogKey,
        log: Option<PartitionLog>,
        delay: Duration,
        done: Done<Result<(), RemoveError>>,
    ) {
        self.queue_removal(key, log, Some(delay), None, done);
    }

    /// Deletes a log's files without the usual delay, once the log is closed. Also deletes the
    /// log's `-stray` directories. An unknown log is not an error.
    pub fn purge(&self, key: LogKey) {
        self.schedule_deletion_of_stray_dirs(key);
        let pending = self.directory.freed_space.announce_deletion();
        let catalog = Arc::clone(&self.catalog);
        self.directory
            .queue
            .push_exclusive_job(Box::new(move |directory| {
                delete_log_once_closed(directory, catalog, key);
                drop(pending);
            }));
    }

    /// Takes a log out of use but keeps its files, in a subdirectory whose name ends in `-stray`.
    /// This is for a log that the cluster's metadata does not assign to this data directory.
    pub fn set_aside(
        &self,
        key: LogKey,
        log: Option<PartitionLog>,
        done: Done<Result<(), RemoveError>>,
    ) {
        self.queue_removal(key, log, None, None, done);
    }

    /// Like [`Self::set_aside`], and leaves a note for a day that the log had `offsets`.
    pub fn set_aside_with_note(
        &self,
        key: LogKey,
        log: Option<PartitionLog>,
        offsets: NotedOffsets,
        done: Done<Result<(), RemoveError>>,
    ) {
        let since = self.directory.clock.wall();
        let note = AsideNote {
            key,
            offsets,
            since,
        };
        self.queue_removal(key, log, None, Some(note), done);
    }

    fn queue_removal(
        &self,
        key: LogKey,
        log: Option<PartitionLog>,
        delay: Option<Duration>,
        note: Option<AsideNote>,
        done: Done<Result<(), RemoveError>>,
    ) {
        if log.is_none() && matches!(self.status(key), LogStatus::Open) {
            done(Err(RemoveError::Open));
            return;
        }
        let removal = LogRemovalJob {
            key,
            delay,
            note,
            catalog: Arc::clone(&self.catalog),
            is_renamed: false,
            done,
        };
        // Use `push_exclusive_job`, which ignores the queue's size limit. The job takes ownership
        // of `log`, so the caller could not retry a refused job.
        self.directory
            .queue
            .push_exclusive_job(Box::new(move |directory| {
                if let Some(log) = log {
                    log.discard();
                }
                removal.begin(directory);
            }));
    }
}

fn delete_log_once_closed(directory: &Arc<Directory>, catalog: Arc<Catalog>, key: LogKey) {
    if matches!(catalog.status(key), LogStatus::Open) && !directory.is_offline() {
        return directory.run_after(TRANSIENT_ERROR_RETRY_DELAY, move |directory| {
            delete_log_once_closed(directory, catalog, key);
        });
    }
    let removal = LogRemovalJob {
        key,
        delay: Some(Duration::ZERO),
        note: None,
        catalog,
        is_renamed: false,
        // The result is not needed: a removal fails only if the directory is offline, which is
        // reported separately.
        done: Box::new(drop),
    };
    removal.begin(directory);
}

/// A job for the I/O thread that deletes one log or renames it to `-stray`. The job is retried
/// after a temporary error.
struct LogRemovalJob {
    key: LogKey,
    /// The delay before the files are deleted. `None` means that they are kept, in a `-stray`
    /// directory.
    delay: Option<Duration>,
    note: Option<AsideNote>,
    catalog: Arc<Catalog>,
    /// Whether the rename step is done. A retry must skip that step, because a new log may have
    /// taken the old directory name.
    is_renamed: bool,
    done: Done<Result<(), RemoveError>>,
}

impl LogRemovalJob {
    fn begin(self, directory: &Arc<Directory>) {
        if self.catalog.lock_logs_being_removed().insert(self.key) {
            self.run(directory);
        } else {
            // Report success at once, because an earlier removal of the same log is in progress and
            // is retried until it is done.
            (self.done)(Ok(()));
        }
    }

    fn run(mut self, directory: &Arc<Directory>) {
        // If a recovery scan is using the log, try again later. The scan would mistake the missing
        // files for a broken disk.
        let Some(claim) = self.catalog.try_lock_log_files(self.key) else {
            return self.run_later(directory);
        };
        let result = match self.remove_log(directory) {
            Ok(()) => {
                self.catalog.set_status(self.key, LogStatus::Closed);
                Ok(())
            }
            Err(fault) if fault.is_transient() => {
                directory.handle_fault(fault);
                return self.run_later(directory);
            }
            Err(fault) => {
                directory.handle_fault(fault);
                Err(RemoveError::Offline)
            }
        };
        self.catalog.lock_logs_being_removed().remove(&self.key);
        drop(claim);
        (self.done)(result);
    }

    fn run_later(self, directory: &Arc<Directory>) {
        directory.run_after(TRANSIENT_ERROR_RETRY_DELAY, move |directory| {
            self.run(directory);
        });
    }

    fn remove_log(&mut self, directory: &Arc<Directory>) -> Result<(), Fault> {
        if let Some(failure) = directory.failure() {
            let DirectoryFailure { source, .. } = &*failure;
            return Err(Fault::Call(source.kind().into()));
        }
        let Some(state) = directory.journal.state(self.key) else {
            return Ok(());
        };
        if let Some(note) = self.note {
            directory.write_aside_note(note)?;
        }
        write_ahead::remove_log_entries(directory, self.key)?;
        // The cleaner's checkpoint lists logs by name. Remove this log's entry first, so that a new
        // log of that name cannot inherit it.
        directory.first_dirty_offsets.forget(self.key);
        directory.first_dirty_offsets.write(directory)?;
        directory.cleanup_delays.remove_log(self.key);
        let to = names::suffixed_dir_name(&state.topic, self.key, names::DELETE_SUFFIX);
        let to = directory.path.join(to);
        if !self.is_renamed {
            let from = names::log_dir_name(&state.topic, self.key.partition);
            let from = directory.path.join(from);
            if !belongs_to_other_log(directory, &from, self.key)? {
                let renamed = if self.delay.is_some() {
                    rename_dir_for_deletion(directory, &from, &to)
                } else {
                    rename_to_stray(directory, &from, &state.topic, self.key)
                };
                ignore_missing(renamed).map_err(Fault::from_io_error)?;
            }
            self.is_renamed = true;
        }
        let synced = directory.fs.sync_dir(&directory.path);
        synced.map_err(Fault::from_sync_dir_error)?;
        let removed = directory.journal.remove(self.key);
        removed.map_err(Fault::from_io_error)?;
        if let Some(delay) = self.delay {
            remove_files_later(directory, to, delay);
        }
        Ok(())
    }
}

/// Whether `dir` belongs to a log other than `key`. Returns false if its `partition.metadata` is
/// missing or damaged, and an error if reading that file fails.
fn belongs_to_other_log(directory: &Directory, dir: &Path, key: LogKey) -> Result<bool, Fault> {
    match recovery::read_topic_id(&*directory.fs, dir) {
        Ok(found) => Ok(found.is_some_and(|log| log != key.log)),
        Err(OpenError::DiskFull) => Err(Fault::Full),
        Err(OpenError::OutOfResources { source }) => Err(Fault::OutOfResources(source)),
        Err(OpenError::Io { source }) => Err(Fault::Call(source)),
        Err(_) => Ok(false),
    }
}

/// Renames a log's directory to `to`, a name that ends in `-delete`. If `to` already exists, it is
/// deleted first. That happens if the replica was recently moved out of this data directory and
/// then back into it.
fn rename_dir_for_deletion(directory: &Directory, from: &Path, to: &Path) -> io::Result<()> {
    match directory.fs.rename(from, to) {
        Err(error) if is_target_exists_error(&error) => {
            directory.fs.remove(to)?;
            directory.fs.rename(from, to)
        }
        renamed => renamed,
    }
}

/// Whether a rename failed because the target directory exists.
pub(super) fn is_target_exists_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::AlreadyExists | io::ErrorKind::DirectoryNotEmpty
    )
}

/// Renames a log's directory to an unused `-stray` name. Older `-stray` directories of the log
/// stay, because an operator may need them.
pub(super) fn rename_to_stray(
    directory: &Directory,
    dir: &Path,
    topic: &str,
    key: LogKey,
) -> io::Result<()> {
    let mut suffix = names::STRAY_SUFFIX.to_owned();
    for number in 2_u32.. {
        let name = names::suffixed_dir_name(topic, key, &suffix);
        match directory.fs.rename(dir, &directory.path.join(&name)) {
            Err(error) if is_target_exists_error(&error) => {
                suffix = format!("{}.{number}", names::STRAY_SUFFIX);
            }
            renamed => return renamed.inspect(|()| directory.register_if_stray(&name)),
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// Deletes a log's directory, one segment at a time. Deleting a large log in one file system call
/// could be mistaken for a hung disk.
pub(super) fn remove_files(directory: &Directory, dir: &Path) -> io::Result<()> {
    for entry in directory.fs.list(dir).unwrap_or_default() {
        if matches!(
            FileKind::parse_file_name(&entry.name),
            Some((_, FileKind::Log))
        ) {
            ignore_missing(directory.fs.remove(&dir.join(entry.name)))?;
        }
    }
    ignore_missing(directory.fs.remove(dir))
}

/// Removes the files of a deleted log when `delay` has passed.
pub(super) fn remove_files_later(directory: &Directory, dir: PathBuf, delay: Duration) {
    let pending = delay
        .is_zero()
        .then(|| directory.freed_space.announce_deletion());
    directory.run_after(delay, move |directory| {
        // Sync the journal's record of the log's removal first. Otherwise, after a power failure,
        // the journal could still list a log whose files are gone.
        if let Err(error) = directory.journal.sync_removals() {
            return directory.handle_fault(Fault::Sync(error));
        }
        let bytes = size_of_segments(directory, &dir);
        let removed = freed_space::track(directory, bytes, || remove_files(directory, &dir));
        drop(pending);
        let Err(error) = removed else {
            return;
        };
        tracing::warn!(path = %dir.display(), %error, "could not remove the files of a deleted log");
        // Retry only after a temporary error. After any other error, leave the files in place.
        // Their directory has been renamed, so it does not prevent a new log from using the
        // original name.
        if Fault::from_io_error(error).is_transient() {
            remove_files_later(directory, dir, TRANSIENT_ERROR_RETRY_DELAY);
        }
    });
}
