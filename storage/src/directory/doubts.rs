//! Tracks the logs that are *in doubt*, because they may have lost synced records at their end (docs/formats/log-directory.md).
//!
//! Recovery removes the evidence of such a loss, so it first records the doubt in a file. Until `begin_to_store` has created that file,
//! doubts are kept only in memory.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_platform::sync::Mutex;

use crate::directory::{Fault, replace_file};
use crate::fs::{Fs, read_all};
use crate::journal::LogKey;

const FILE: &str = "logs-in-doubt";
const FILE_BYTES_MAX: u64 = 64 << 20;

type Keys = BTreeSet<LogKey>;

#[derive(Debug)]
pub(crate) struct Doubts {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    keys: Mutex<Keys>,
    /// The logs that were marked as in doubt since startup, and whose recovery scan has not yet warned of the possible loss. Clearing
    /// the mark leaves the log in this set, because a partition's only replica can be in sync before its scan has finished.
    unreported: Mutex<Keys>,
    /// The bytes of the file, if there is one. Only writers take this lock, so a reader never waits for the disk.
    stored: Mutex<Option<Vec<u8>>>,
}

impl Doubts {
    pub(crate) fn new(fs: Arc<dyn Fs>, dir: &Path) -> Self {
        Self {
            fs,
            dir: dir.to_owned(),
            keys: Mutex::default(),
            unreported: Mutex::default(),
            stored: Mutex::default(),
        }
    }

    /// Reads the file that lists the logs in doubt. If it is damaged, every log that `all` returns is marked as in doubt.
    pub(crate) fn load(&self, all: impl FnOnce() -> Keys) -> io::Result<()> {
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

    /// Marks the logs as in doubt: they may have lost synced records. If the file of marks is in use, this also updates it durably.
    pub(crate) fn raise(&self, keys: impl IntoIterator<Item = LogKey>) -> Result<(), Fault> {
        for key in keys {
            self.keys.lock().insert(key);
            self.unreported.lock().insert(key);
        }
        self.save()
    }

    /// Whether the log was marked as in doubt since the last call for that log.
    pub(crate) fn take_unreported(&self, key: LogKey) -> bool {
        self.unreported.lock().remove(&key)
    }

    pub(crate) fn all(&self) -> Vec<LogKey> {
        self.keys.lock().iter().copied().collect()
    }

    /// Removes a log's in-doubt mark, and returns whether it had one. The next [`Self::save`] updates the file.
    pub(crate) fn end(&self, key: LogKey) -> bool {
        self.keys.lock().remove(&key)
    }

    /// Starts keeping the in-doubt marks on disk, and creates their file if it does not exist.
    pub(crate) fn begin_to_store(&self) -> Result<(), Fault> {
        self.stored.lock().get_or_insert_default();
        self.save()
    }

    pub(crate) fn save(&self) -> Result<(), Fault> {
        let mut stored = self.stored.lock();
        let bytes = encode(&self.keys.lock());
        if stored.as_ref().is_some_and(|old| *old != bytes) {
            replace_file(&*self.fs, &self.dir.join(FILE), &bytes)?;
            self.fs.sync_dir(&self.dir).map_err(Fault::of_sync_dir)?;
            *stored = Some(bytes);
        }
        Ok(())
    }
}

fn encode(keys: &Keys) -> Vec<u8> {
    let mut text = String::from("1\n");
    for key in keys {
        let _ = writeln!(text, "{} {}", key.log, key.partition);
    }
    let _ = writeln!(text, "{:08x}", crc32fast::hash(text.as_bytes()));
    text.into_bytes()
}

fn decode(bytes: &[u8]) -> Option<Keys> {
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
    fn the_file_keeps_its_bytes_and_any_flipped_bit_is_noticed() {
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
