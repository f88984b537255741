//! Tracks the first dirty offset of each log in a data directory, and stores it in Kafka's `cleaner-offset-checkpoint` file.
//!
//! An offset that is too low only causes extra work. An offset that is too high is dangerous, because the cleaner skips some keys and never
//! removes their older records. When a skipped tombstone expires, the record that it deleted reappears.
//!
//! An offset must therefore never outlive the records that it describes:
//!
//! - A truncation lowers the offset. Opening the log does so too, in case the node crashed before the file was written.
//! - When a log is removed, its line is removed before another log can reuse the name.

use std::collections::BTreeMap;
use std::io;

use std::sync::MutexGuard;

use ottla_platform::sync::Mutex;

use crate::checkpoint::{CLEANER_FILE, LogName, decode_offsets, encode_offsets};
use crate::checksums::is_damage;
use crate::directory::{Directory, Fault};
use crate::ids::Offset;
use crate::journal::{LogKey, LogState};

/// Enough for about a million logs with names of the maximum length. A larger file counts as damaged and is ignored.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The first dirty offset of each log that was ever cleaned.
#[derive(Debug, Default)]
pub(crate) struct CleanedOffsets {
    known: Mutex<CachedOffsets>,
    /// Serializes writes of the file.
    writing: Mutex<()>,
}

#[derive(Debug, Default)]
struct CachedOffsets {
    offsets: BTreeMap<LogKey, Offset>,
    /// Whether `offsets` differs from the file.
    is_unwritten: bool,
}

impl CleanedOffsets {
    /// Loads the first dirty offsets of `logs` from the checkpoint file. The next write removes the lines of all other logs, because a new
    /// log with the same name would otherwise inherit a stale offset.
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

    /// Sets the log's first dirty offset to `end` after a compaction round, unless `is_valid` returns false. Returns whether it was set.
    ///
    /// `is_valid` runs under the lock. A truncation publishes its new view before it calls `lower`, so either `is_valid` sees the
    /// truncation or `lower` corrects the offset afterwards.
    pub(crate) fn set(&self, key: LogKey, end: Offset, is_valid: impl FnOnce() -> bool) -> bool {
        let mut known = self.lock();
        let is_set = is_valid();
        if is_set {
            known.is_unwritten |= known.offsets.insert(key, end) != Some(end);
        }
        is_set
    }

    /// Lowers the log's first dirty offset to `end` if it is higher. Call it after the log was truncated at `end`.
    pub(crate) fn lower(&self, key: LogKey, end: Offset) {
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

    /// Drops the first dirty offset of a log that is being removed. A later log with the same key is cleaned from its start.
    pub(crate) fn forget(&self, key: LogKey) {
        let mut known = self.lock();
        known.is_unwritten |= known.offsets.remove(&key).is_some();
    }

    /// Writes the file if it is out of date. Blocks until the file is durable.
    pub(crate) fn write(&self, directory: &Directory) -> Result<(), Fault> {
        let _one = self.writing.lock();
        let Some(offsets) = self.take_unwritten() else {
            return Ok(());
        };
        write_checkpoint(directory, offsets).inspect_err(|_| self.lock().is_unwritten = true)
    }

    fn take_unwritten(&self) -> Option<BTreeMap<LogKey, Offset>> {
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

/// Reads the file's entries. A missing or damaged file counts as empty.
fn read_checkpoint(directory: &Directory) -> io::Result<BTreeMap<LogName, Offset>> {
    let path = directory.path.join(CLEANER_FILE);
    let offsets = match directory.checksums.read(CLEANER_FILE, FILE_BYTES_MAX) {
        Ok(bytes) => decode_offsets(&bytes).map_err(|error| error.to_string()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(error) if is_damage(&error) => Err(error.to_string()),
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
            // Two logs can share a name while one is still being removed. Keep the lower offset, which can only cause extra work.
            let line: &mut Offset = lines
                .entry(checkpoint_log_name(key, &state))
                .or_insert(offset);
            *line = offset.min(*line);
        }
    }
    let text = encode_offsets(&lines);
    directory
        .checksums
        .write(&[(CLEANER_FILE, text.as_bytes())])?;
    directory
        .fs
        .sync_dir(&directory.path)
        .map_err(Fault::of_sync_dir)
}
