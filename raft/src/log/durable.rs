//! The file `durable`, which records how far the log has been synced.
//!
//! Without this file, recovery could not notice that the end of the log was zeroed, cut off or
//! removed.
//!
//! The writer updates `durable` after it has synced the log, but syncs `durable` only at a clean
//! shutdown. After a crash, the recorded position may therefore be too low, but never too high.
//! Recovery ignores the file if it is missing or unreadable.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::archive::LogIdRecord;
use crate::cursor::Cursor;
use crate::fs::{File, Fs};

pub(super) const FILE_NAME: &str = "durable";
/// The first bytes of the file: the magic number, the format version and three bytes of padding.
const FILE_HEADER: [u8; 8] = *b"OTRD\x01\0\0\0";
const FILE_SIZE: usize = 28;

/// A point up to which the log has been synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SyncedEnd {
    /// The sequence number of the first frame after the synced part of the log.
    pub(super) sequence: u64,
    /// The index of the next entry.
    pub(super) log_end: u64,
}

impl SyncedEnd {
    pub(super) fn new(sequence: u64, last: Option<LogIdRecord>) -> Self {
        let log_end = last.map_or(0, |id| id.index + 1);
        Self { sequence, log_end }
    }

    pub(super) fn read(fs: &dyn Fs, dir: &Path) -> Option<Self> {
        let file = fs.open_to_read(&dir.join(FILE_NAME)).ok()?;
        if file.size().ok()? < FILE_SIZE as u64 {
            return None;
        }
        let mut bytes = [0; FILE_SIZE];
        file.read_at(0, &mut bytes).ok()?;
        let mut cursor = Cursor::new(bytes.get(FILE_HEADER.len()..)?);
        let sequence = cursor.read_u64()?;
        let log_end = cursor.read_u64()?;
        let read = Self { sequence, log_end };
        (read.encode() == bytes).then_some(read)
    }

    fn encode(self) -> Vec<u8> {
        let fields = [
            FILE_HEADER,
            self.sequence.to_le_bytes(),
            self.log_end.to_le_bytes(),
        ];
        let mut bytes = fields.concat();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }
}

/// Writes the file named `durable`, which records how far the log has been synced. I/O errors are
/// ignored, because the log is correct without the file, and a full disk must not stop a node.
#[derive(Debug)]
pub(super) struct SyncedEndFile(Option<Arc<dyn File>>);

impl SyncedEndFile {
    pub(super) fn open(fs: &dyn Fs, dir: &Path) -> Self {
        let path = dir.join(FILE_NAME);
        let file = match fs.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => fs.create(&path),
            file => file,
        };
        Self(file.ok())
    }

    pub(super) fn write(&self, durable: SyncedEnd) {
        if let Some(file) = &self.0 {
            let _ = file.write_at(0, &durable.encode());
        }
    }

    pub(super) fn sync(&self) {
        if let Some(file) = &self.0 {
            let _ = file.sync();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::memory::MemoryFs;

    /// The expected bytes follow the layout in docs/formats/raft-log.md.
    #[test]
    fn the_encoding_matches_the_docs_and_a_damaged_file_is_ignored() {
        let durable = SyncedEnd::new(3, Some(LogIdRecord { term: 9, index: 1 }));
        let bytes = durable.encode();
        let fields = b"OTRD\x01\0\0\0\x03\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0";
        let checksum = crc32fast::hash(fields).to_le_bytes();
        assert_eq!(bytes, [&fields[..], &checksum].concat());
        let fs = MemoryFs::default();
        let dir = Path::new("/log");
        for (position, byte) in (0..).zip(bytes) {
            SyncedEndFile::open(&fs, dir).write(durable);
            assert_eq!(SyncedEnd::read(&fs, dir), Some(durable));
            let file = fs.open(&dir.join(FILE_NAME)).unwrap();
            file.write_at(position, &[byte ^ 1]).unwrap();
            assert_eq!(SyncedEnd::read(&fs, dir), None);
        }
    }
}
