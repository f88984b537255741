//! Tracks the logs that may have lost synced records at their end. Such a log is called *in doubt*
//! (docs/formats/log-directory.md).
//!
//! Before recovery truncates such a log, it adds the log to the file `logs-in-doubt`, because
//! truncating removes the evidence of the loss. `start_persisting` creates that file. While the
//! file does not exist, the list is kept only in memory.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_platform::sync::Mutex;

use crate::directory::{Fault, replace_file_atomically};
use crate::fs::{Fs, read_all};
use crate::journal::LogKey;

const FILE: &str = "logs-in-doubt";
const FILE_BYTES_MAX: u64 = 64 << 20;

type LogKeys = BTreeSet<LogKey>;

#[derive(Debug)]
pub(crate) struct LogsInDoubt {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    keys: Mutex<LogKeys>,
    /// The logs whose warning about lost records has not been logged yet. `keys` cannot serve this
    /// purpose: a log that is its partition's only replica can leave `keys` before the recovery
    /// scan has logged the warning.
    unreported: Mutex<LogKeys>,
    /// The contents of the `logs-in-doubt` file, or `None` if the file is not in use. This lock is
    /// held while the file is written. It is separate from the lock on `keys`, so that lookups
    /// never wait for the disk.
    stored: Mutex<Option<Vec<u8>>>,
}

impl LogsInDoubt {
    pub(crate) fn new(fs: Arc<dyn Fs>, dir: &Path) -> Self {
        Self {
            fs,
            dir: dir.to_owned(),
            keys: Mutex::default(),
            unreported: Mutex::default(),
            stored: Mutex::default(),
        }
    }

    /// Loads the list of logs that may have lost synced records. If the file is damaged, every log
    /// that `all` returns is put on the list.
    pub(crate) fn load(&self, all: impl FnOnce() -> LogKeys) -> io::Result<()> {
        let bytes = match read_all(&*self.fs, &self.dir.join(FILE), FILE_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Vec::new(),
            read => read?,
        };
        *self.keys.lock() = decode(&bytes).unwrap_or_else(|| {
            tracing::warn!(dir = %self.dir.display(), "the file {FILE} is damaged, so every log is in doubt until it is in sync again");
            all()
        });
        *self.stored.lock() = Some(bytes);
        Ok(())
    }

    pub(crate) fn contains(&self, key: LogKey) -> bool {
        self.keys.lock().contains(&key)
    }

    /// Records that the logs in `keys` may have lost synced records. If the `logs-in-doubt` file is
    /// in use, also writes and syncs that file.
    pub(crate) fn mark_in_doubt(
        &self,
        keys: impl IntoIterator<Item = LogKey>,
    ) -> Result<(), Fault> {
        for key in keys {
            self.keys.lock().insert(key);
            self.unreported.lock().insert(key);
        }
        self.save()
    }

    /// Clears the log's pending warning about lost records. Returns whether a warning was pending.
    pub(crate) fn take_loss_warning(&self, key: LogKey) -> bool {
        self.unreported.lock().remove(&key)
    }

    pub(crate) fn all(&self) -> Vec<LogKey> {
        self.keys.lock().iter().copied().collect()
    }

    /// Takes the log off the list of logs that may have lost synced records, and returns whether
    /// the log was listed. The next [`Self::save`] writes the change to disk.
    pub(crate) fn unmark_log(&self, key: LogKey) -> bool {
        self.keys.lock().remove(&key)
    }

    /// Starts storing on disk which logs may have lost synced records. Creates the `logs-in-doubt`
    /// file if it does not exist.
    pub(crate) fn start_persisting(&self) -> Result<(), Fault> {
        self.stored.lock().get_or_insert_default();
        self.save()
    }

    pub(crate) fn save(&self) -> Result<(), Fault> {
        let mut stored = self.stored.lock();
        let bytes = encode(&self.keys.lock());
        if stored.as_ref().is_some_and(|old| *old != bytes) {
            replace_file_atomically(&*self.fs, &self.dir.join(FILE), &bytes)?;
            self.fs
                .sync_dir(&self.dir)
                .map_err(Fault::from_sync_dir_error)?;
            *stored = Some(bytes);
        }
        Ok(())
    }
}

fn encode(keys: &LogKeys) -> Vec<u8> {
    let mut text = String::from("1\n");
    for key in keys {
        let _ = writeln!(text, "{} {}", key.log, key.partition);
    }
    let _ = writeln!(text, "{:08x}", crc32fast::hash(text.as_bytes()));
    text.into_bytes()
}

fn decode(bytes: &[u8]) -> Option<LogKeys> {
    let lines = std::str::from_utf8(bytes).ok()?.lines();
    let keys = lines.filter_map(|line| {
        let (log, partition) = line.split_once(' ')?;
        Some(LogKey {
            log: log.parse().ok()?,
            partition: partition.parse().ok()?,
        })
    });
    Some(keys.collect()).filter(|keys| encode(keys) == bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_stable_and_any_flipped_bit_is_detected() {
        let golden = b"1\nAQEBAQEBAQEBAQEBAQEBAQ 7\n38ea3b19\n";
        let key = LogKey {
            log: crate::LogId::new(uuid::Uuid::from_bytes([1; 16])),
            partition: 7,
        };
        assert_eq!(decode(golden), Some([key].into()));
        for bit in 0..golden.len() * 8 {
            let mut damaged = golden.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&damaged), None, "bit {bit}");
        }
    }
}
