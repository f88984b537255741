//! The write-ahead log of a directory, which makes small appends to many logs durable with one sync (decision 0055).
//!
//! Appends always go to their segments. A flush copies the new bytes into an *entry* of the current file and syncs that file instead
//! of the segment. [`upkeep`] later syncs the segments and removes the file. After a crash, [`replay`] writes the entries back.
//!
//! - An entry only extends a segment whose name, earlier bytes and leader epochs are durable ([`LogShared::extension`]).
//! - A file is removed only after the segments of all its entries are synced.
//! - While a file may exist, the journal has a version that earlier releases refuse.
//! - Invariant S12: code that truncates, replaces or hands over a log's segments calls [`release`] first, so a replay restores no removed
//!   record.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_platform::sync::Mutex;

use crate::directory::group::Threads;
use crate::directory::{Directory, Fault};
use crate::ids::Offset;
use crate::journal::LogKey;
use crate::log::{Extension, LogShared};
use crate::time::MonoMillis;

mod coverage;
mod file;
mod format;
pub(crate) mod replay;
pub(crate) mod upkeep;

use coverage::Coverage;
use file::Writer;
pub(crate) use format::FILE_BYTES_MAX;

/// The largest flush that uses the write-ahead log. Above this size, writing the bytes twice costs more than the shared sync saves.
pub(crate) const EXTENSION_BYTES_MAX: u64 = 64 << 10;
/// The approximate size limit of one write to the write-ahead log. It bounds the buffer, and how long the first log waits for its sync.
pub(crate) const WRITE_BYTES_MAX: u64 = 2 << 20;
/// If at least this many logs need a flush and no write-ahead file exists, creating one is faster than syncing each log's segment.
const LOGS_TO_CREATE_FILE_INLINE: usize = 16;

#[derive(Debug)]
pub(crate) struct WriteAhead {
    file_bytes_max: u64,
    threads: Threads,
    /// Whether the cluster's feature level allows a write-ahead log.
    is_allowed: AtomicBool,
    is_upkeep_posted: AtomicBool,
    /// The current and old files. This lock is held during syncs, so a data-plane thread must never wait for it.
    files: Mutex<Files>,
}

#[derive(Debug, Default)]
struct Files {
    current: Option<Current>,
    /// The files that take no more entries and are still to be removed.
    old: Vec<Coverage>,
    /// Whether a new file should be created, because a flush found the current one missing or nearly full.
    is_new_wanted: bool,
    /// Whether a warning about a lack of space or descriptors was logged since the last file was created.
    has_warned: bool,
    created: u64,
}

/// The file that takes new entries.
#[derive(Debug)]
struct Current {
    writer: Writer,
    coverage: Coverage,
    first_entry_at: Option<MonoMillis>,
}

/// A log that waits for a flush, and the bytes that are not yet durable.
pub(crate) type Waiting = (Arc<LogShared>, Extension);

impl WriteAhead {
    pub(crate) fn new(file_bytes_max: u64, threads: Threads) -> Self {
        Self {
            file_bytes_max: file_bytes_max.min(FILE_BYTES_MAX),
            threads,
            is_allowed: AtomicBool::new(false),
            is_upkeep_posted: AtomicBool::new(false),
            files: Mutex::default(),
        }
    }

    pub(crate) fn is_allowed(&self) -> bool {
        self.is_allowed.load(Ordering::Acquire)
    }
}

impl Files {
    fn all(&self) -> impl Iterator<Item = &Coverage> {
        let current = self.current.iter().map(|current| &current.coverage);
        self.old.iter().chain(current)
    }

    fn close_current(&mut self) {
        self.old.extend(self.current.take().map(|it| it.coverage));
    }

    /// Syncs a few of the segments that have entries in an old file, and removes the file once all of them are synced.
    fn advance_old_file_removal(&mut self, directory: &Directory) -> Result<(), Fault> {
        let Some(old) = self.old.last_mut() else {
            return Ok(());
        };
        old.sync_some(directory);
        // Keep the file if the directory is offline. After any failed sync, a segment may look synced although its bytes are lost
        // (invariant S7).
        if let Some(failure) = directory.failure() {
            return Err(Fault::Call(failure.source.kind().into()));
        }
        if old.is_synced() {
            // Once the file is gone, only the journal's recovery points show that its records were durable, so sync them first.
            directory.journal.sync().map_err(Fault::Sync)?;
            file::remove(&*directory.fs, &directory.path, old.name)?;
            self.old.pop();
        }
        Ok(())
    }

    fn drain(&mut self, directory: &Directory) -> Result<(), Fault> {
        self.close_current();
        // Sync all segments first, so that they are durable even if a temporary error prevents the removal of a file.
        for old in &mut self.old {
            while !old.is_synced() {
                old.sync_some(directory);
            }
        }
        while !self.old.is_empty() {
            self.advance_old_file_removal(directory)?;
        }
        Ok(())
    }
}

/// Enables or disables the write-ahead log. Its files are created and removed in the background.
pub(crate) fn allow(directory: &Directory, is_allowed: bool) {
    let allowed = &directory.write_ahead.is_allowed;
    let was_allowed = allowed.swap(is_allowed, Ordering::AcqRel);
    if was_allowed && !is_allowed {
        upkeep::wake(directory);
    }
}

/// Makes the logs' new bytes durable with one sync. Returns the logs that are now durable, and the logs that must sync their own segment
/// instead. On the I/O thread only.
pub(crate) fn append(directory: &Directory, waiting: Vec<Waiting>) -> (Vec<Waiting>, Vec<Waiting>) {
    if waiting.is_empty() || directory.is_offline() {
        return (Vec::new(), waiting);
    }
    let mut files = directory.write_ahead.files.lock();
    if files.current.is_none() {
        files.is_new_wanted = true;
        if waiting.len() >= LOGS_TO_CREATE_FILE_INLINE {
            upkeep::step(directory, &mut files);
        } else {
            upkeep::wake(directory);
        }
    }
    let Some(current) = &mut files.current else {
        return (Vec::new(), waiting);
    };
    let (mut taken, mut refused): (Vec<_>, Vec<_>) = waiting
        .into_iter()
        .partition(|(log, extension)| current.add(directory, log, extension));
    if let Err(fault) = current.writer.commit() {
        // A temporary error is ignored. The bytes are already in the segments, so the logs can sync those instead.
        if !fault.is_passing() {
            directory.handle(fault);
        }
        refused.append(&mut taken);
        files.close_current();
        upkeep::wake(directory);
    } else if current.writer.is_nearly_full() {
        files.is_new_wanted = true;
        upkeep::wake(directory);
    }
    (taken, refused)
}

impl Current {
    /// Adds a log's unflushed batches to the next write. Returns false if they do not fit or cannot be read.
    fn add(&mut self, directory: &Directory, log: &Arc<LogShared>, extension: &Extension) -> bool {
        if extension.bytes.is_empty() {
            return true;
        }
        if !self.writer.add(log.key, extension) {
            return false;
        }
        // Register the segment before the write, because a write that fails may still leave the entry in the file.
        self.coverage.add(log, extension);
        if self.first_entry_at.is_none() {
            self.first_entry_at = Some(directory.now());
            directory.after(upkeep::AGE_MAX, |directory| upkeep::wake(directory));
        }
        true
    }
}

/// Durably removes all entries of a log from the write-ahead log. Even if this fails with a temporary error, the records of those entries
/// are synced in the log's segments.
///
/// While the log has entries, only the I/O thread and its helper threads may call this. They must call it before they sync the log.
pub(crate) fn release(directory: &Directory, key: LogKey) -> Result<(), Fault> {
    release_up_to(directory, key, Offset::MAX)
}

/// Like [`release`], for the log's segments up to the one at `last_base`.
pub(crate) fn release_up_to(
    directory: &Directory,
    key: LogKey,
    last_base: Offset,
) -> Result<(), Fault> {
    let mut files = directory.write_ahead.files.lock();
    if !files.all().any(|it| it.has_entries_up_to(key, last_base)) {
        return Ok(());
    }
    files.drain(directory)
}

/// Removes the write-ahead log of a stopping directory, and resets the journal's version so that earlier releases accept it.
pub(crate) fn remove(directory: &Directory) -> Result<(), Fault> {
    directory.write_ahead.files.lock().drain(directory)?;
    directory.journal.announce_write_ahead(false)
}
