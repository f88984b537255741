//! Reads a journal from its start, skipping any damaged parts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::format::{
    FORMAT_WITH_WRITE_AHEAD, FORMAT_WITHOUT_WRITE_AHEAD, FileFormat, HEADER_BYTES, RECORD_BYTES_MAX,
};
use super::{DecodeError, Entry, JournalError, LogKey, LogState, Records, decode_header};
use crate::clean_shutdown::CleanShutdownMarker;
use crate::fs::File;

/// How many bytes of the journal are read with one call.
const READ_CHUNK_BYTES: usize = 1 << 20;

/// The result of reading a journal.
#[derive(Debug)]
pub(crate) struct ReplayedJournal {
    pub(super) format: FileFormat,
    pub(crate) logs: BTreeMap<LogKey, LogState>,
    /// The byte position in the file at which the last intact record ends.
    pub(crate) end: u64,
    /// The logs whose state may be out of date, because the journal is damaged somewhere after its
    /// last intact record for that log. `None` if the journal is undamaged. An incomplete last
    /// write after a crash does not count as damage.
    pub(crate) outdated: Option<BTreeSet<LogKey>>,
}

/// Reads every intact record of the journal.
///
/// `stop` is the clean shutdown marker, if there is one. A clean shutdown leaves no incomplete
/// write, so with a marker, missing or invalid bytes at the end of the journal count as damage.
pub(crate) fn replay(
    file: &dyn File,
    path: &Path,
    stop: Option<CleanShutdownMarker>,
) -> Result<ReplayedJournal, JournalError> {
    let io = |source| JournalError::Io {
        path: path.to_owned(),
        source,
    };
    let mut replayed = ReplayedJournal {
        format: FORMAT_WITHOUT_WRITE_AHEAD,
        logs: BTreeMap::new(),
        end: HEADER_BYTES as u64,
        outdated: None,
    };
    let mut bytes = vec![0; READ_CHUNK_BYTES];
    let count = file.read_at(&mut bytes[..HEADER_BYTES], 0).map_err(io)?;
    match decode_header(&bytes[..count]) {
        Ok(_) if bytes.starts_with(&FORMAT_WITHOUT_WRITE_AHEAD.header()) => {}
        Ok(_) => replayed.format = FORMAT_WITH_WRITE_AHEAD,
        Err(DecodeError::NotAJournal) => replayed.mark_known_logs_outdated(),
        Err(error) => return Err(JournalError::from_header_error(path.to_owned(), error)),
    }
    let mut position = replayed.end;
    loop {
        let count = file.read_at(&mut bytes, position).map_err(io)?;
        // A record that starts in the last `RECORD_BYTES_MAX` bytes of a full chunk may be cut off.
        // Leave such records to the next read.
        let limit = if count < READ_CHUNK_BYTES {
            count
        } else {
            count - RECORD_BYTES_MAX
        };
        let mut at = 0;
        while at < limit {
            let mut records = Records::new(&bytes[at..count]);
            if let Some(entry) = records.next() {
                let start = position + at as u64;
                replayed.apply_record(entry, start, start + records.position());
            }
            at += usize::try_from(records.position()).unwrap_or(limit).max(1);
        }
        position += at as u64;
        if count < READ_CHUNK_BYTES {
            break;
        }
    }
    if stop.is_some_and(|stop| stop.journal_bytes.unwrap_or(position) != replayed.end) {
        replayed.mark_known_logs_outdated();
    }
    Ok(replayed)
}

impl ReplayedJournal {
    fn mark_known_logs_outdated(&mut self) {
        self.outdated = Some(self.logs.keys().copied().collect());
    }

    fn apply_record(&mut self, entry: Entry, start: u64, end: u64) {
        if start != self.end {
            self.mark_known_logs_outdated();
        }
        self.end = end;
        let (Entry::Put(key, _) | Entry::Removed(key)) = entry;
        if let Some(outdated) = &mut self.outdated {
            outdated.remove(&key);
        }
        match entry {
            Entry::Put(_, state) => self.logs.insert(key, state),
            Entry::Removed(_) => self.logs.remove(&key),
        };
    }
}
