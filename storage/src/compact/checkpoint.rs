//! Tracks the first dirty offset of each log in a data directory, and stores it in Kafka's
//! `cleaner-offset-checkpoint` file.
//!
//! The first dirty offset is where the uncompacted part of a log begins. A value that is too low
//! only causes extra work. A value that is too high is dangerous, because the cleaner assumes that
//! the records below it are already compacted. The cleaner could then remove an expired tombstone
//! but keep an older record with the same key, so the deleted key would reappear.
//!
//! The stored offset must therefore be corrected when a log is truncated or removed:
//!
//! - A truncation caps the offset at the new log end. Opening a log repeats this, in case the node
//!   crashed before the file was written.
//! - When a log is removed, its line in the file is removed before another log can have the same
//!   topic name and partition.

use std::collections::BTreeMap;
use std::io;

use std::sync::MutexGuard;

use ottla_platform::sync::Mutex;

use crate::checkpoint::{CLEANER_FILE, LogName, decode_offsets, encode_offsets};
use crate::checksums::is_corruption_error;
use crate::directory::{Directory, Fault};
use crate::ids::Offset;
use crate::journal::{LogKey, LogState};

/// The size limit of the checkpoint file. It is enough for about a million logs with the longest
/// topic names. A larger file is ignored.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The first dirty offset of each compacted log in a data directory. The cleaner has processed
/// everything below that offset.
#[derive(Debug, Default)]
pub(crate) struct FirstDirtyOffsets {
    known: Mutex<CachedOffsets>,
    /// Held while the checkpoint file is written, so that only one thread writes it at a time.
    writing: Mutex<()>,
}

#[derive(Debug, Default)]
struct CachedOffsets {
    offsets: BTreeMap<LogKey, Offset>,
    /// Whether the checkpoint file is out of date and must be rewritten from `offsets`.
    is_unwritten: bool,
}

impl FirstDirtyOffsets {
    /// Loads from the checkpoint file the offset up to which each of `logs` has been compacted (its
    /// first dirty offset). If the file lists any other log, the next write of the file drops that
    /// line. Otherwise, a new log could inherit the offset of a deleted log with the same name.
    pub(crate) fn load(
        &self,
        directory: &Directory,
        logs: &[(LogKey, LogState)],
    ) -> io::Result<()> {
        let lines = read_checkpoint(directory)?;
        let offsets: BTreeMap<LogKey, Offset> = logs
            .iter()
            .filter_map(|(key, state)| Some((*key, *lines.get(&checkpoint_log_name(*key, state))?)))
            .collect();
        *self.lock() = CachedOffsets {
            is_unwritten: offsets.len() != lines.len(),
            offsets,
        };
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, CachedOffsets> {
        self.known.lock()
    }

    pub(crate) fn get(&self, key: LogKey) -> Option<Offset> {
        self.lock().offsets.get(&key).copied()
    }

    /// Sets the log's first dirty offset to `end` if `is_valid` returns true. Returns whether the
    /// offset was set.
    ///
    /// The cleaner uses `is_valid` to check that the log has not been truncated meanwhile. No
    /// truncation can be missed: `is_valid` runs under the same lock as `cap_offset_at`, which the
    /// log's writer calls after it has published a truncation. So either `is_valid` sees the
    /// truncation, or `cap_offset_at` corrects the offset afterwards.
    pub(crate) fn set_offset_if_valid(
        &self,
        key: LogKey,
        end: Offset,
        is_valid: impl FnOnce() -> bool,
    ) -> bool {
        let mut known = self.lock();
        let is_set = is_valid();
        if is_set {
            known.is_unwritten |= known.offsets.insert(key, end) != Some(end);
        }
        is_set
    }

    /// Caps the log's first dirty offset at `end`. Call this method after truncating the log at
    /// `end`.
    pub(crate) fn cap_offset_at(&self, key: LogKey, end: Offset) {
        let mut known = self.lock();
        let CachedOffsets {
            offsets,
            is_unwritten,
        } = &mut *known;
        if let Some(offset) = offsets.get_mut(&key).filter(|offset| **offset > end) {
            *offset = end;
            *is_unwritten = true;
        }
    }

    /// Removes the log's first dirty offset. The next compaction of a log with this key begins at
    /// the log start.
    pub(crate) fn forget(&self, key: LogKey) {
        let mut known = self.lock();
        known.is_unwritten |= known.offsets.remove(&key).is_some();
    }

    /// Writes the `cleaner-offset-checkpoint` file if it is out of date. Blocks until the file is
    /// durable.
    pub(crate) fn write(&self, directory: &Directory) -> Result<(), Fault> {
        let _one = self.writing.lock();
        let Some(offsets) = self.take_offsets_to_write() else {
            return Ok(());
        };
        write_checkpoint(directory, offsets).inspect_err(|_| self.lock().is_unwritten = true)
    }

    fn take_offsets_to_write(&self) -> Option<BTreeMap<LogKey, Offset>> {
        let mut known = self.lock();
        let is_unwritten = std::mem::take(&mut known.is_unwritten);
        is_unwritten.then(|| known.offsets.clone())
    }
}

fn checkpoint_log_name(key: LogKey, state: &LogState) -> LogName {
    LogName {
        topic: state.topic.to_string(),
        partition: key.partition,
    }
}

/// Reads the first dirty offsets from the directory's `cleaner-offset-checkpoint` file. A missing
/// or damaged file counts as empty.
fn read_checkpoint(directory: &Directory) -> io::Result<BTreeMap<LogName, Offset>> {
    let path = directory.path.join(CLEANER_FILE);
    let offsets = match directory
        .checksums
        .read_verified(CLEANER_FILE, FILE_BYTES_MAX)
    {
        Ok(bytes) => decode_offsets(&bytes).map_err(|error| error.to_string()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(error) if is_corruption_error(&error) => Err(error.to_string()),
        Err(error) => return Err(error),
    };
    Ok(offsets.unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "the cleaner's checkpoint is damaged, so \
            how far logs were cleaned is not known; compaction starts again from the beginning of \
            each log");
        BTreeMap::new()
    }))
}

fn write_checkpoint(directory: &Directory, offsets: BTreeMap<LogKey, Offset>) -> Result<(), Fault> {
    let mut lines = BTreeMap::new();
    for (key, offset) in offsets {
        if let Some(state) = directory.journal.state(key) {
            // A log that is being removed can have the same name as a new log, but the file has
            // only one line per name. Write the lower of the two offsets, which at worst causes
            // extra cleaning.
            let line: &mut Offset = lines
                .entry(checkpoint_log_name(key, &state))
                .or_insert(offset);
            *line = offset.min(*line);
        }
    }
    let text = encode_offsets(&lines);
    directory
        .checksums
        .write_files_with_checksums(&[(CLEANER_FILE, text.as_bytes())])?;
    directory
        .fs
        .sync_dir(&directory.path)
        .map_err(Fault::from_sync_dir_error)
}
