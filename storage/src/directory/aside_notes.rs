//! Notes of the records that were set aside and that an operator must hear of
//! (docs/formats/log-directory.md).
//!
//! - A note is an empty file in the data directory, whose name holds all its fields. A start
//!   therefore finds the notes without opening a log.
//! - A note is synced before the records leave their log, so a crash cannot hide them. A crash can
//!   leave a note without files.
//! - A note expires together with the `.aside` files of the same time.

use uuid::Uuid;

use super::{Directory, Fault};
use crate::fs::OpenMode;
use crate::ids::{LogId, Offset};
use crate::journal::LogKey;
use crate::log::aside;
use crate::log::files::ignore_missing;
use crate::time::WallMillis;

const SUFFIX: &str = "note";

/// The offsets of records that were set aside.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct NotedOffsets {
    /// The first offset.
    pub start: Offset,
    /// The offset after the last record. It is unknown for a whole log that was not opened after a
    /// crash.
    pub end: Option<Offset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AsideNote {
    pub(crate) key: LogKey,
    pub(crate) offsets: NotedOffsets,
    /// When the records were set aside. The names of their `.aside` files have the same time.
    pub(crate) since: WallMillis,
}

impl AsideNote {
    fn file_name(self) -> String {
        format!(
            "{}.{}.{}.{}.{}.{SUFFIX}",
            self.key.log.uuid().simple(),
            self.key.partition,
            self.offsets.start,
            Offset::to_wire(self.offsets.end),
            self.since.as_millis()
        )
    }

    fn parse_file_name(name: &str) -> Option<Self> {
        let fields: Vec<_> = name.strip_suffix(SUFFIX)?.split('.').collect();
        let [log, partition, start, end, since, ""] = fields[..] else {
            return None;
        };
        Some(Self {
            key: LogKey {
                log: LogId::new(Uuid::try_parse(log).ok()?),
                partition: partition.parse().ok()?,
            },
            offsets: NotedOffsets {
                start: Offset::from_wire(start.parse().ok()?)?,
                end: Offset::from_wire(end.parse().ok()?),
            },
            since: WallMillis::from_millis(since.parse().ok()?),
        })
    }
}

impl Directory {
    /// Stores a note durably. Repeating the call is safe.
    pub(crate) fn write_aside_note(&self, note: AsideNote) -> Result<(), Fault> {
        let path = self.path.join(note.file_name());
        let created = self.fs.open(&path, OpenMode::Create);
        drop(created.map_err(Fault::from_io_error)?);
        let synced = self.fs.sync_dir(&self.path);
        synced.map_err(Fault::from_sync_dir_error)?;
        self.register_aside_note(note);
        Ok(())
    }

    /// Adds an entry of the data directory to the list of notes, if it is one.
    pub(crate) fn register_if_aside_note(&self, name: &str) {
        if let Some(note) = AsideNote::parse_file_name(name) {
            self.register_aside_note(note);
        }
    }

    fn register_aside_note(&self, note: AsideNote) {
        if !self.aside_notes.lock().insert(note) {
            return;
        }
        self.run_after(aside::time_left(self, note.since), move |directory| {
            directory.aside_notes.lock().remove(&note);
            let path = directory.path.join(note.file_name());
            if let Err(error) = ignore_missing(directory.fs.remove(&path)) {
                tracing::warn!(path = %path.display(), %error, "could not delete an expired note");
            }
        });
    }
}
