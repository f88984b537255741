//! The partition journal, which records the state of every log in a data directory. The node can
//! read these states without opening a log.
//!
//! The journal is one append-only file of checksummed records. Each record holds the whole state of
//! one log, so the last record of a log is its current state. The format is described in
//! docs/formats/partition-journal.md.
//!
//! - A log is marked dirty before its first unsynced write. It is marked clean only after all its
//!   writes are synced.
//! - A crash can leave an incomplete write, called a *torn tail*, at the end of the file.
//! - Invalid bytes that are followed by an intact record are damage, not a torn tail. Replay skips
//!   them. They may have held a log's latest record, so a log's state may be outdated unless the
//!   journal has a record for that log after the damage.
//! - Any thread may call `put`, which never syncs. After startup, only the I/O thread may call
//!   `compact`. The threads that serve requests must not call `sync`, because it waits for the
//!   disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};

use ottla_platform::sync::Mutex;

use crate::clean_shutdown::CleanShutdownMarker;
use crate::directory::Fault;
use crate::fs::{File, Fs, OpenMode, write_all_at};
use crate::ids::{LeaderEpoch, LogId, Offset};

pub(crate) mod format;
mod replay;
#[cfg(test)]
mod tests;

pub use format::{DecodeError, Entry, Records, decode_header, header};
use format::{FORMAT_WITH_WRITE_AHEAD, FORMAT_WITHOUT_WRITE_AHEAD, FileFormat};
pub(crate) use replay::{ReplayedJournal, replay};

/// The name of the partition journal's file in a data directory.
pub const FILE_NAME: &str = "partition-journal";
/// The size that the journal must exceed before compaction becomes due.
const COMPACTION_THRESHOLD_BYTES: u64 = 1 << 20;
/// The journal is due for compaction only if it is more than this many times the size of its live
/// records. The live records are the latest record of each log.
const COMPACTION_THRESHOLD_RATIO: u64 = 4;

/// Identifies a log within a data directory, by topic id and partition number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogKey {
    /// The topic's id.
    pub log: LogId,
    /// The partition's number in the topic.
    pub partition: u32,
}

impl std::fmt::Display for LogKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.log, self.partition)
    }
}

/// The state of one log, as recorded in the journal.
///
/// Invariant S1: `recovery_point <= log_end`, `log_start <= log_end`, and everything below
/// `recovery_point` is on stable storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogState {
    /// The topic's name. Together with the partition number, it gives the name of the log's
    /// directory.
    pub topic: Arc<str>,
    /// All records below this offset are on stable storage.
    pub recovery_point: Offset,
    /// The log end offset when this state was recorded. If `is_dirty` is false, the log still ends
    /// at this offset.
    pub log_end: Offset,
    /// The first offset that may be read.
    pub log_start: Offset,
    /// The last high watermark that the replica reported to the log.
    pub high_watermark: Offset,
    /// The log's latest leader epoch, which may have no batch yet.
    pub last_epoch: Option<LeaderEpoch>,
    /// Base offset of the active segment.
    pub active_base: Offset,
    /// The size in bytes that the active segment had when the log ended at `log_end`.
    pub active_size: u64,
    /// Whether the log needs a recovery scan after a crash, for example because it may have
    /// unsynced writes.
    pub is_dirty: bool,
}

/// Why the journal could not be opened, or the write-ahead log could not be replayed.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The file does not start with a valid journal header.
    #[error("{path} is not a partition journal")]
    NotAJournal {
        /// The path of the rejected file.
        path: PathBuf,
    },
    /// A later release of ottla wrote the file, in a format that this release cannot read.
    #[error(
        "{path} has format {found}, and this version reads up to {known}: use the newer ottla that wrote it"
    )]
    Newer {
        /// The path of the rejected file.
        path: PathBuf,
        /// The format version in the file's header.
        found: u32,
        /// The newest version that this release reads.
        known: u32,
    },
    /// A file system call failed.
    #[error("{path}")]
    Io {
        /// The path on which the call failed.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl JournalError {
    pub(crate) fn from_header_error(path: PathBuf, error: DecodeError) -> Self {
        match error {
            DecodeError::Newer { found, known } => Self::Newer { path, found, known },
            DecodeError::NotAJournal => Self::NotAJournal { path },
        }
    }
}

/// The open partition journal of a data directory. It is an append-only file that records the state
/// of each log.
#[derive(Debug)]
pub struct Journal {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    inner: Mutex<JournalState>,
    /// Whether a sync has failed. The mutex also lets only one sync run at a time. If two ran at
    /// once, the kernel would report a write error to only one of them, and the other would seem to
    /// succeed.
    has_sync_failed: Mutex<bool>,
    existed_at_start: bool,
    /// The logs whose latest journal entry may be lost, because the journal is damaged. `None` if
    /// no damage was found at startup.
    outdated: Option<BTreeSet<LogKey>>,
}

#[derive(Debug)]
struct JournalState {
    format: FileFormat,
    file: Arc<dyn File>,
    len: u64,
    /// The rewritten file that will replace `file`. Until the replacement is complete, new records
    /// are written to both files.
    successor: Option<ReplacementFile>,
    /// Buffers the records that are appended while the journal is being rewritten. The rewrite then
    /// adds them to the new file.
    records_during_rewrite: Option<Vec<u8>>,
    /// Whether the last rewrite failed before its file replaced the journal.
    has_rewrite_failed: bool,
    logs: BTreeMap<LogKey, LogState>,
    /// The approximate size that the journal would have after a rewrite, which keeps only one
    /// record per log.
    live_bytes: u64,
    appended: u64,
    synced: u64,
    /// The sequence number of the last `Entry::Removed` record. When an existing file is opened,
    /// this starts at 1 while `synced` starts at 0. That makes `sync_removals` sync the file, in
    /// which the previous process may have left unsynced removals.
    last_removal: u64,
}

#[derive(Debug)]
struct ReplacementFile {
    format: FileFormat,
    file: Arc<dyn File>,
    len: u64,
    /// The records up to this sequence number are known to be synced in this file. It is set once,
    /// when the rewrite of the journal syncs the file. Later syncs do not update it.
    synced: u64,
}

impl Journal {
    /// Whether `dir` has a journal that [`Journal::open`] would read. A file without a complete,
    /// valid header does not count.
    ///
    /// # Errors
    /// [`JournalError`] if the file cannot be read, or has a newer format than this release
    /// supports.
    pub(crate) fn is_there(fs: &dyn Fs, dir: &Path) -> Result<bool, JournalError> {
        let path = dir.join(FILE_NAME);
        let mut head = [0; format::HEADER_BYTES];
        let read = fs
            .open(&path, OpenMode::Read)
            .and_then(|file| file.read_at(&mut head, 0));
        match read {
            Ok(read) if read < head.len() => Ok(false),
            Ok(_) => match decode_header(&head) {
                Ok(_) => Ok(true),
                Err(error @ DecodeError::Newer { .. }) => {
                    Err(JournalError::from_header_error(path, error))
                }
                // An invalid header is not an error here, because startup can recover from a
                // damaged journal.
                Err(DecodeError::NotAJournal) => Ok(false),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(source) => Err(JournalError::Io { path, source }),
        }
    }

    /// Opens the journal of `dir`, and removes an incomplete write from its end. Creates an empty
    /// journal if `dir` has none.
    ///
    /// # Errors
    /// [`JournalError`] if the header is invalid or has a newer format, or if a file system call
    /// fails.
    pub fn open(fs: &Arc<dyn Fs>, dir: &Path) -> Result<Self, JournalError> {
        let journal = Self::open_without_repair(fs, dir, None)?;
        let mut head = [0; format::HEADER_BYTES];
        let path = dir.join(FILE_NAME);
        let read = journal.lock().file.read_at(&mut head, 0);
        if read.is_ok() {
            decode_header(&head)
                .map_err(|error| JournalError::from_header_error(path.clone(), error))?;
        }
        let cut = journal.remove_torn_tail();
        cut.map_err(|source| JournalError::Io { path, source })?;
        Ok(journal)
    }

    /// Opens the journal of `dir` without repairing it. Creates an empty journal if `dir` has none.
    /// `stop` holds the contents of the clean shutdown marker, if that file exists.
    pub(crate) fn open_without_repair(
        fs: &Arc<dyn Fs>,
        dir: &Path,
        stop: Option<CleanShutdownMarker>,
    ) -> Result<Self, JournalError> {
        let path = dir.join(FILE_NAME);
        let io = |source| JournalError::Io {
            path: path.clone(),
            source,
        };
        let file = match fs.open(&path, OpenMode::Existing) {
            // Use the file only if it has a complete header. A shorter file holds no records, and
            // is replaced below.
            Ok(file) if file.stat().map_err(io)?.len >= format::HEADER_BYTES as u64 => file,
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io(error)),
            _ => {
                return Ok(Self {
                    outdated: stop.map(|_| BTreeSet::new()),
                    ..Self::create(fs, dir).map_err(io)?
                });
            }
        };
        let ReplayedJournal {
            format,
            logs,
            end,
            outdated,
        } = replay(&*file, &path, stop)?;
        Ok(Self {
            outdated,
            ..Self::from_file(fs, dir, file, format, end, logs, true)
        })
    }

    /// Removes the bytes after the last intact record, and returns whether there were any.
    pub(crate) fn remove_torn_tail(&self) -> io::Result<bool> {
        let inner = self.lock();
        let torn = inner.file.stat()?.len.saturating_sub(inner.len);
        if torn > 0 {
            tracing::warn!(path = %self.dir.join(FILE_NAME).display(), bytes = torn, "removing an \
                incomplete write (a torn tail) from the end of the partition journal, which is \
                normal after a crash");
            inner.file.set_len(inner.len)?;
            inner.file.sync()?;
        }
        Ok(torn > 0)
    }

    /// The logs whose latest journal record may have been lost to damage, or `None` if startup
    /// found the journal undamaged. A log is not in the set if none of its journal records
    /// survived.
    pub(crate) fn possibly_outdated_logs(&self) -> Option<&BTreeSet<LogKey>> {
        self.outdated.as_ref()
    }

    /// The size of the journal in bytes, up to the end of its last record.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.lock().len
    }

    fn create(fs: &Arc<dyn Fs>, dir: &Path) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        crate::fs::replace(&**fs, &path, &header())?;
        let file = fs.open(&path, OpenMode::Existing)?;
        let len = format::HEADER_BYTES as u64;
        Ok(Self::from_file(
            fs,
            dir,
            file,
            FORMAT_WITHOUT_WRITE_AHEAD,
            len,
            BTreeMap::new(),
            false,
        ))
    }

    fn from_file(
        fs: &Arc<dyn Fs>,
        dir: &Path,
        file: Arc<dyn File>,
        format: FileFormat,
        len: u64,
        logs: BTreeMap<LogKey, LogState>,
        existed_at_start: bool,
    ) -> Self {
        // If the previous process was killed, its last records may be only in the page cache. So
        // treat an existing journal as unsynced.
        let inherited = u64::from(existed_at_start);
        let inner = JournalState {
            format,
            file,
            len,
            successor: None,
            records_during_rewrite: None,
            has_rewrite_failed: false,
            live_bytes: logs.values().map(format::estimate_record_size).sum(),
            logs,
            appended: inherited,
            synced: 0,
            last_removal: inherited,
        };
        Self {
            fs: Arc::clone(fs),
            dir: dir.to_owned(),
            inner: Mutex::new(inner),
            has_sync_failed: Mutex::new(false),
            existed_at_start,
            outdated: None,
        }
    }

    /// Whether a journal existed at startup and had no damage. Such a journal lists every existing
    /// log that has completed a flush.
    pub(crate) fn was_intact_at_start(&self) -> bool {
        self.existed_at_start && self.outdated.is_none()
    }

    fn lock(&self) -> MutexGuard<'_, JournalState> {
        self.inner.lock()
    }

    /// The recorded state of a log.
    pub fn state(&self, key: LogKey) -> Option<LogState> {
        self.lock().logs.get(&key).cloned()
    }

    /// The recorded states of all logs, sorted by key.
    pub(crate) fn logs(&self) -> Vec<(LogKey, LogState)> {
        let inner = self.lock();
        inner
            .logs
            .iter()
            .map(|(key, state)| (*key, state.clone()))
            .collect()
    }

    /// The number of logs that the journal lists.
    pub(crate) fn len(&self) -> usize {
        self.lock().logs.len()
    }

    /// Appends a record with the state of a log, without syncing it. Returns the record's number,
    /// for use with [`Journal::is_synced`].
    ///
    /// # Errors
    /// The record cannot be encoded or written. [`Journal::state`] then still returns the old
    /// state.
    pub fn put(&self, key: LogKey, state: LogState) -> io::Result<u64> {
        self.append(Entry::Put(key, state))
    }

    /// Appends a record that removes a log from the journal, and returns the record's number.
    ///
    /// # Errors
    /// The write failed. The journal then still lists the log.
    pub fn remove(&self, key: LogKey) -> io::Result<u64> {
        self.append(Entry::Removed(key))
    }

    fn append(&self, entry: Entry) -> io::Result<u64> {
        let record = entry.encode()?;
        let mut inner = self.lock();
        // If this write fails halfway, `len` does not advance, so the next record overwrites the
        // partial record.
        write_all_at(&*inner.file, &record, inner.len)?;
        if let Some(successor) = &mut inner.successor {
            write_all_at(&*successor.file, &record, successor.len)?;
            successor.len += record.len() as u64;
        }
        if let Some(tee) = &mut inner.records_during_rewrite {
            tee.extend_from_slice(&record);
        }
        inner.len += record.len() as u64;
        inner.appended += 1;
        let replaced = match entry {
            Entry::Put(key, state) => {
                inner.live_bytes += format::estimate_record_size(&state);
                inner.logs.insert(key, state)
            }
            Entry::Removed(key) => {
                inner.last_removal = inner.appended;
                inner.logs.remove(&key)
            }
        };
        inner.live_bytes -= replaced.as_ref().map_or(0, format::estimate_record_size);
        Ok(inner.appended)
    }

    /// Makes earlier calls of `remove` durable, so that a power failure cannot bring a removed log
    /// back. Syncs only if needed.
    ///
    /// # Errors
    /// Returns the errors of [`Journal::sync`].
    pub(crate) fn sync_removals(&self) -> io::Result<()> {
        let last = self.lock().last_removal;
        if self.is_synced(last) {
            return Ok(());
        }
        self.sync()
    }

    /// The sequence number of the last appended record. If two calls return the same number, no
    /// recorded state has changed in between.
    pub(crate) fn last_record_number(&self) -> u64 {
        self.lock().appended
    }

    /// Whether a record is on stable storage. `number` is the sequence number that `put` or
    /// `remove` returned for the record.
    pub fn is_synced(&self, number: u64) -> bool {
        self.lock().synced >= number
    }

    /// Syncs all records that were appended so far. Does nothing if they are already synced.
    ///
    /// # Errors
    /// This sync or an earlier sync failed. The caller must take the data directory offline
    /// (invariant S7).
    pub fn sync(&self) -> io::Result<()> {
        let mut has_failed = self.has_sync_failed.lock();
        if *has_failed {
            return Err(io::Error::other("an earlier sync of the journal failed"));
        }
        self.sync_files().inspect_err(|_| *has_failed = true)
    }

    fn sync_files(&self) -> io::Result<()> {
        let (file, successor, appended) = {
            let inner = self.lock();
            if inner.synced == inner.appended {
                return Ok(());
            }
            let successor = inner.successor.as_ref();
            let successor = successor.map(|successor| Arc::clone(&successor.file));
            (Arc::clone(&inner.file), successor, inner.appended)
        };
        // Sync without holding the `inner` lock. Otherwise a data core that calls `put` would have
        // to wait for the disk.
        file.sync()?;
        successor.map_or(Ok(()), |successor| successor.sync())?;
        let mut inner = self.lock();
        inner.synced = inner.synced.max(appended);
        Ok(())
    }

    /// Whether [`Journal::compact`] should run: either the journal is large and mostly obsolete, or
    /// an earlier rewrite has failed or is unfinished.
    pub(crate) fn is_compaction_due(&self) -> bool {
        let inner = self.lock();
        let live = inner.live_bytes;
        inner.has_rewrite_failed
            || inner.successor.is_some()
            || inner.len > COMPACTION_THRESHOLD_BYTES.max(COMPACTION_THRESHOLD_RATIO * live)
    }

    /// Replaces the journal with a new file that has only the current record of each log. After
    /// startup, only the I/O thread may call this.
    ///
    /// A crash always leaves a complete journal. From the moment the new file is complete until its
    /// rename is durable, new records are written to both files.
    ///
    /// # Errors
    /// A file system call failed. After a temporary error no record is lost, and the next call
    /// completes the rewrite.
    pub(crate) fn compact(&self) -> Result<(), Fault> {
        let format = self.lock().format;
        self.rewrite(format)
    }

    /// Whether the directory may have a write-ahead log. The journal signals this with a format
    /// version that older releases refuse, because they cannot replay such a log. While the journal
    /// is being rewritten, returns true if the old or the new file has that version.
    pub(crate) fn write_ahead_may_exist(&self) -> bool {
        !self.has_format(FORMAT_WITHOUT_WRITE_AHEAD)
    }

    /// Durably records whether a write-ahead log may exist. The flag is stored as the journal's
    /// format version, so a change rewrites the journal. Must not run concurrently with `compact`.
    pub(crate) fn set_write_ahead_may_exist(&self, may_exist: bool) -> Result<(), Fault> {
        let format = if may_exist {
            FORMAT_WITH_WRITE_AHEAD
        } else {
            FORMAT_WITHOUT_WRITE_AHEAD
        };
        // The loop can run twice: if an earlier rewrite is unfinished, the first call finishes that
        // rewrite and ignores `format`.
        while !self.has_format(format) {
            self.rewrite(format)?;
        }
        Ok(())
    }

    fn has_format(&self, format: FileFormat) -> bool {
        let inner = self.lock();
        inner.format == format && inner.successor.iter().all(|it| it.format == format)
    }

    fn rewrite(&self, format: FileFormat) -> Result<(), Fault> {
        let path = self.dir.join(FILE_NAME);
        let aside = path.with_added_extension("tmp");
        if self.lock().successor.is_none() {
            let written = self.write_replacement_file(&aside, format).and_then(|()| {
                let renamed = self.fs.rename(&aside, &path);
                renamed.map_err(Fault::from_io_error)
            });
            self.lock().has_rewrite_failed = written.is_err();
            if written.is_err() {
                // A partial file would hold the last free space of a full disk.
                let _ = self.fs.remove(&aside);
                let mut inner = self.lock();
                (inner.records_during_rewrite, inner.successor) = (None, None);
                return written;
            }
        }
        self.fs
            .sync_dir(&self.dir)
            .map_err(Fault::from_sync_dir_error)?;
        let mut inner = self.lock();
        if let Some(successor) = inner.successor.take() {
            inner.format = successor.format;
            inner.file = successor.file;
            inner.len = successor.len;
            inner.synced = inner.synced.max(successor.synced);
        }
        Ok(())
    }

    /// Writes the current state of all logs to a temporary file, and syncs it. From then on,
    /// `append` writes to that file too.
    fn write_replacement_file(&self, aside: &Path, format: FileFormat) -> Result<(), Fault> {
        let mut bytes = format.header().to_vec();
        {
            let mut inner = self.lock();
            for (key, state) in &inner.logs {
                let record = Entry::Put(*key, state.clone()).encode();
                bytes.extend_from_slice(&record.map_err(Fault::from_io_error)?);
            }
            inner.records_during_rewrite = Some(Vec::new());
        }
        let file = self.fs.open(aside, OpenMode::Create);
        let file = file.map_err(Fault::from_io_error)?;
        file.set_len(0).map_err(Fault::from_io_error)?;
        write_all_at(&*file, &bytes, 0).map_err(Fault::from_io_error)?;
        // Sync the bulk of the file now, so that the second sync below is short.
        file.sync().map_err(Fault::Sync)?;
        let appended = {
            let mut inner = self.lock();
            let late = inner.records_during_rewrite.take().unwrap_or_default();
            write_all_at(&*file, &late, bytes.len() as u64).map_err(Fault::from_io_error)?;
            inner.successor = Some(ReplacementFile {
                format,
                file: Arc::clone(&file),
                len: (bytes.len() + late.len()) as u64,
                synced: 0,
            });
            inner.appended
        };
        file.sync().map_err(Fault::Sync)?;
        if let Some(successor) = &mut self.lock().successor {
            successor.synced = appended;
        }
        Ok(())
    }
}
