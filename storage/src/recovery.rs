//! Loads a log from its files, and recovers it after a crash or damage.
//!
//! The module `load` opens a cleanly closed log and trusts its files. After an unclean shutdown,
//! the module `scan` checks the batches, starting at the segment that contains the recovery point.
//! The module `salvage` splits a damaged segment into intact segments and holes (ranges of missing
//! offsets). The module `patch` later fills the holes. The module `write_back` makes sure that the
//! scanned batches are on the disk, and not only in the page cache.
//!
//! - Invariant S6: after any crash, the log opens as a prefix of the appended records that includes
//!   all synced records. Records that are damaged or missing below the recovery point become a hole
//!   (invariant S10).
//! - Invariant S4: the scan checks the CRC of every batch that it reads. Above the recovery point,
//!   the log ends at the first invalid batch.
//! - Invariant S8: missing indexes, snapshots and leader epochs are rebuilt from the batches.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::directory::doubts::LogsInDoubt;
use crate::directory::{Directory, Fault, replace_file_atomically};
use crate::fs::{File, Fs, OpenMode, open_if_exists};
use crate::ids::{LeaderEpoch, LogId, Offset};
use crate::journal::{LogKey, LogState};
use crate::log::{LoadedLog, LogConfig};
use crate::partition_metadata::{self, PartitionMetadataError};
use crate::segment::scan::ScanError;
use crate::segment::{FileKind, SegmentDir};
use crate::time::WallMillis;
use crate::view::ReadError;

pub(crate) mod epochs;
pub(crate) mod intact;
pub(crate) mod leftovers;
mod load;
mod patch;
mod salvage;
mod scan;
pub(crate) mod write_back;

pub(crate) use load::{load, load_segments};
pub(crate) use patch::HolePatch;

/// The result of a recovery, after which the log's files are consistent and durable.
#[derive(Debug)]
pub(crate) struct RecoveredLog {
    /// The log's new state, which the caller must store in the data directory's journal.
    pub(crate) state: LogState,
    /// Whether `salvage_segment` ran on a segment that appeared damaged or missing. If so, the log
    /// may have lost records.
    pub(crate) was_salvaged: bool,
}

/// Scans a log after an unclean shutdown or damage, and rebuilds damaged segments from their intact
/// batches. `suspects` are the base offsets of the segments that the caller already believes to be
/// damaged or missing. They are repaired before the scan.
pub(crate) fn recover(
    context: &LogContext,
    state: &LogState,
    suspects: &[Offset],
) -> Result<RecoveredLog, OpenError> {
    verify_or_restore_partition_metadata(context)?;
    let first = leftovers::clean_up_and_list_files(&context.home)?
        .bases
        .first()
        .copied()
        .filter(|first| *first > state.log_start);
    let start = first
        .map(|first| epochs::infer_log_start(&context.home, first))
        .transpose()?
        .flatten();
    // `start` is `Some` if the files show that retention has advanced the log start beyond
    // `state.log_start`. The stored `state` is then out of date, so its recovery point cannot be
    // relied on to reveal a loss of synced records. Mark the log as possibly incomplete.
    context.mark_in_doubt_if(start.is_some())?;
    let log_start = start.unwrap_or(state.log_start);
    let state = &LogState {
        log_start,
        recovery_point: state.recovery_point.max(log_start),
        ..state.clone()
    };
    let mut salvaged = BTreeSet::new();
    let mut due = suspects.to_vec();
    loop {
        for base in due.drain(..) {
            salvage::salvage_segment(context, state, base)?;
            salvaged.insert(base);
        }
        let outcome = scan::recover(context, state);
        match outcome
            .as_ref()
            .err()
            .and_then(OpenError::damaged_segment_base_offset)
        {
            Some(base) if !salvaged.contains(&base) => due.push(base),
            _ => {
                return outcome.map(|found| RecoveredLog {
                    was_salvaged: !salvaged.is_empty(),
                    ..found
                });
            }
        }
    }
}

/// Prepares a closed log for lowering its log start offset to `start`. Returns true if the records
/// at `start` are gone, that is, no segment on disk begins at or below `start`.
///
/// This deletes the leader epoch checkpoint, and also the producer snapshots above `start`, because
/// those files do not describe the earlier records. The next open rebuilds the epochs and the
/// producer state from the batches.
pub(crate) fn prepare_to_lower_log_start(
    home: &SegmentDir,
    start: Offset,
) -> Result<bool, OpenError> {
    epochs::remove_checkpoint(home)?;
    crate::log::files::remove_snapshots_above(home, start)?;
    home.fs
        .sync_dir(&home.dir)
        .map_err(Fault::from_sync_dir_error)?;
    Ok(leftovers::clean_up_and_list_files(home)?
        .bases
        .first()
        .is_none_or(|first| *first > start))
}

/// Why a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The data directory has no such log.
    #[error("no such log")]
    Unknown,
    /// The log is open already.
    #[error("the log is open")]
    AlreadyOpen,
    /// The log is being removed. Retry after the removal has finished.
    #[error("the log is being removed")]
    Leaving,
    /// The log was not closed cleanly and has not been scanned yet: wait for `LogEvent::Recovered`.
    #[error("the log is waiting to be recovered")]
    Unrecovered,
    /// The queue of the I/O thread is full: try again later.
    #[error(transparent)]
    Busy(#[from] crate::directory::queue::QueueFull),
    /// The log is offline, because an earlier attempt to load or recover it failed.
    #[error("the log is offline, because it could not be opened")]
    LogOffline {
        /// The error that took the log offline.
        source: Arc<OpenError>,
    },
    /// The log's directory is missing.
    #[error("directory {name} is in the journal but not on the disk")]
    MissingDirectory {
        /// The directory's name.
        name: String,
    },
    /// The log of an earlier topic with the same name still occupies the directory.
    #[error(
        "the directory {name} is still in use by an earlier topic of the same name (log {owner}); the node tries again"
    )]
    DirectoryTaken {
        /// The directory's name.
        name: String,
        /// The log that occupies the directory.
        owner: LogKey,
    },
    /// The log's `partition.metadata` holds the id of another topic.
    #[error("partition.metadata names the topic id {found}, not {expected}")]
    WrongTopic {
        /// The topic id of the log that is being opened.
        expected: LogId,
        /// The topic id in `partition.metadata`.
        found: LogId,
    },
    /// `partition.metadata` is not there.
    #[error("partition.metadata is missing")]
    NoMetadata,
    /// The contents of `partition.metadata` are invalid.
    #[error(transparent)]
    DamagedMetadata(#[from] PartitionMetadataError),
    /// The log ends below its recovery point, so synced records are missing.
    #[error("the log ends at {found}, but everything below {recovery_point} was on stable storage")]
    LostSynced {
        /// The offset below which all records had been synced.
        recovery_point: Offset,
        /// The offset after the last batch that was found.
        found: Offset,
    },
    /// A segment can not be read.
    #[error(transparent)]
    Read(ReadError),
    /// The disk is full: try again when there is room.
    #[error("no space left on the disk")]
    DiskFull,
    /// The process or the machine has no descriptors or no memory left: try again later.
    #[error("out of file descriptors or memory")]
    OutOfResources {
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A file system call failed, which takes the data directory offline.
    #[error("a file system call failed")]
    Io {
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The data directory is offline.
    #[error(transparent)]
    Offline(Arc<crate::directory::DirectoryFailure>),
}

impl OpenError {
    /// The base offset of the damaged segment, or `None` if this error does not report a damaged
    /// segment.
    pub(crate) fn damaged_segment_base_offset(&self) -> Option<Offset> {
        match self {
            Self::Read(ReadError::Segment { base, source }) if source.is_damage() => Some(*base),
            _ => None,
        }
    }

    /// Whether the error is a temporary shortage of queue capacity, disk space, file descriptors or
    /// memory.
    pub(crate) fn is_passing(&self) -> bool {
        matches!(
            self,
            Self::Busy(_) | Self::DiskFull | Self::OutOfResources { .. }
        )
    }
}

impl From<ReadError> for OpenError {
    fn from(error: ReadError) -> Self {
        error
            .try_into_io_fault()
            .map_or_else(Self::Read, Self::from)
    }
}

impl From<Fault> for OpenError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Full => Self::DiskFull,
            Fault::OutOfResources(source) => Self::OutOfResources { source },
            Fault::Sync(source) | Fault::Call(source) => Self::Io { source },
        }
    }
}

/// The context for loading or recovering one log: its location, its settings and the current time.
#[derive(Clone, Debug)]
pub(crate) struct LogContext {
    pub(crate) key: LogKey,
    pub(crate) home: Arc<SegmentDir>,
    pub(crate) config: Arc<LogConfig>,
    pub(crate) now: WallMillis,
    /// The current time for the purpose of expiring producers. It may lag behind `now`, so that a
    /// clock that has jumped ahead does not expire them early (see `Clock::expiry`).
    expiry: WallMillis,
    /// Whether the data directory has at least `Tuning::crowded_from` logs. Recovery may then omit
    /// a small log's index and snapshot files.
    is_crowded: bool,
    /// Whether the disk is full. Recovery then leaves the remaining space to retention, and omits
    /// the files that only speed up the next opening.
    is_disk_full: bool,
    doubts: Arc<LogsInDoubt>,
}

impl LogContext {
    pub(crate) fn new(
        directory: &Arc<Directory>,
        key: LogKey,
        name: &str,
        config: Arc<LogConfig>,
    ) -> Self {
        let home = SegmentDir::in_data_directory(directory, key, name);
        Self {
            key,
            home: Arc::new(home),
            config,
            now: directory.clock.wall(),
            expiry: directory.clock.expiry(),
            is_crowded: directory.has_many_logs(),
            is_disk_full: directory.is_full(),
            doubts: Arc::clone(&directory.doubts),
        }
    }

    /// If `is_in_doubt`, records that the log may have lost synced records at its end. Call this
    /// before truncating or replacing the damaged files, because the repair destroys the evidence
    /// of the loss.
    fn mark_in_doubt_if(&self, is_in_doubt: bool) -> Result<(), Fault> {
        if is_in_doubt {
            self.doubts.mark_in_doubt([self.key])
        } else {
            Ok(())
        }
    }
}

fn open_segment_if_exists(home: &SegmentDir, base: Offset) -> Result<Option<Arc<dyn File>>, Fault> {
    open_if_exists(&*home.fs, &home.path(base, FileKind::Log), OpenMode::Read)
        .map_err(Fault::from_io_error)
}

/// Reads the topic id from `partition.metadata` in `dir`. Returns `None` if the file is missing.
pub(crate) fn read_topic_id(fs: &dyn Fs, dir: &Path) -> Result<Option<LogId>, OpenError> {
    let bytes = match crate::fs::read_all(fs, &dir.join(partition_metadata::FILE), 4096) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Vec::new(),
        Err(error) => return Err(Fault::from_io_error(error).into()),
    };
    Ok(Some(partition_metadata::decode(&bytes)?))
}

/// Checks that `partition.metadata` holds this log's topic id. If the file is missing or damaged,
/// rewrites it with the topic id from the journal. Also recreates the log's directory if necessary.
fn verify_or_restore_partition_metadata(context: &LogContext) -> Result<(), OpenError> {
    let home = &context.home;
    let expected = context.key.log;
    let problem = match read_topic_id(&*home.fs, &home.dir) {
        Ok(Some(found)) if found == expected => return Ok(()),
        Ok(Some(found)) if !ids_differ_in_one_character(found, expected) => {
            return Err(OpenError::WrongTopic { expected, found });
        }
        Ok(Some(found)) => OpenError::WrongTopic { expected, found },
        Ok(None) => OpenError::NoMetadata,
        Err(error @ OpenError::DamagedMetadata(_)) => error,
        Err(error) => return Err(error),
    };
    tracing::warn!(dir = %home.dir.display(), %problem, "writing partition.metadata again, because it is missing or damaged");
    home.fs
        .create_dir(&home.dir)
        .map_err(Fault::from_io_error)?;
    replace_file_atomically(
        &*home.fs,
        &home.dir.join(partition_metadata::FILE),
        partition_metadata::encode(expected).as_bytes(),
    )?;
    Ok(home
        .fs
        .sync_dir(&home.dir)
        .map_err(Fault::from_sync_dir_error)?)
}

/// Whether the two topic ids differ in exactly one character. Such a difference indicates damage,
/// because the random ids of two different topics differ in nearly every character.
pub(crate) fn ids_differ_in_one_character(found: LogId, expected: LogId) -> bool {
    let found = found.to_string();
    let expected = expected.to_string();
    found
        .chars()
        .zip(expected.chars())
        .filter(|(a, b)| a != b)
        .count()
        == 1
}
