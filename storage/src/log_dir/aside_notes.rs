//! Finds the records that were set aside with a note, and that are still on the disk.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::{LogDir, names};
use crate::directory::aside_notes::{AsideNote, NotedOffsets};
use crate::journal::LogKey;
use crate::log::aside;
use crate::time::WallMillis;

/// Records that were set aside with a note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotedRecords {
    /// The log that had the records.
    pub key: LogKey,
    /// Their offsets in that log.
    pub offsets: NotedOffsets,
    /// The subdirectory that has their files: the log's own, or a stray log's.
    pub dir: PathBuf,
    /// Whether the whole log was set aside, and not only the end that its leader lacked.
    pub is_whole_log: bool,
}

impl LogDir {
    /// Whether a log has a note that has not expired. This does not use the disk.
    pub fn has_aside_note(&self, key: LogKey) -> bool {
        let first = AsideNote {
            key,
            offsets: NotedOffsets::default(),
            since: WallMillis::from_millis(i64::MIN),
        };
        let notes = self.directory.aside_notes.lock();
        notes.range(first..).next().is_some_and(|it| it.key == key)
    }

    /// The records of all notes that have not expired, except those whose files an operator has
    /// removed. This blocks on the disk.
    pub fn noted_records(&self) -> Vec<NotedRecords> {
        let notes = self.directory.aside_notes.lock().clone();
        let mut strays = BTreeMap::<_, Vec<_>>::new();
        for (key, name) in self.strays() {
            strays.entry(key).or_default().push(self.path().join(name));
        }
        let found = notes.into_iter().filter_map(|note| {
            let strays = strays.get(&note.key).map_or(&[][..], Vec::as_slice);
            let after_truncation = self.dir_with_noted_files(note, strays);
            let is_whole_log = after_truncation.is_none();
            // A whole log keeps the names of its files. Its directory is the latest stray one.
            let exists = |dir: &&PathBuf| self.directory.fs.list(dir).is_ok();
            Some(NotedRecords {
                key: note.key,
                offsets: note.offsets,
                dir: after_truncation.or_else(|| strays.iter().rfind(exists).cloned())?,
                is_whole_log,
            })
        });
        found.collect()
    }

    fn dir_with_noted_files(&self, note: AsideNote, strays: &[PathBuf]) -> Option<PathBuf> {
        let fs = &self.directory.fs;
        let ending = format!(".{}.{}", note.since.as_millis(), aside::SUFFIX);
        let has_files = |dir: &&PathBuf| {
            let entries = fs.list(dir).unwrap_or_default();
            entries.iter().any(|it| it.name.ends_with(&ending))
        };
        let own = self.log(note.key).map(|state| {
            let name = names::log_dir_name(&state.topic, note.key.partition);
            self.path().join(name)
        });
        own.iter().chain(strays).find(has_files).cloned()
    }
}
