//! Maintains a directory's `checksums` file. It stores the CRCs of files whose format has no
//! checksum, such as indexes.
//!
//! - A file that does not match its recorded CRC is not used. No data is lost, because the file can
//!   be rebuilt from the log (invariant S8).
//! - A file without a recorded CRC is trusted, because earlier releases recorded none. A damaged
//!   `checksums` file is treated as empty.
//! - An intact file can also mismatch, which only costs a rebuild. For example, the node may crash
//!   after writing the file but before recording its CRC, or an earlier release may change the
//!   file.
//! - A large `checksums` file may be updated by appending lines. Earlier releases cannot read
//!   appended lines, so the file is rewritten in full when the log is closed.
//!
//! The format is described in docs/formats/log-directory.md.

mod format;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use ottla_platform::sync::Mutex;

use self::format::{CrcsByFileName, DecodedChecksumsFile, EntryChange, ValidPrefixSize};
use crate::directory::cheap_rolls::SegmentRollWritePolicy;
use crate::directory::{Fault, replace_file_atomically};
use crate::fs::{Fs, OpenMode, read_all, write_all_at};

pub(crate) const FILE_NAME: &str = "checksums";
/// A `checksums` file above this size is treated as damaged. The limit allows a million segments,
/// even if half of the lines are outdated.
const FILE_BYTES_MAX: u64 = 512 << 20;
/// Up to this many entries, the `checksums` file is normally rewritten in full instead of appended
/// to. Such a file takes about one disk block, so appending would save no I/O.
const ENTRY_COUNT_THRESHOLD_FOR_APPENDING: usize = 64;

/// The CRCs in one directory's `checksums` file. The file is loaded on first use. Only one thread
/// at a time may make changes.
#[derive(Debug)]
pub(crate) struct Checksums {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    state: Mutex<Option<LoadedChecksums>>,
    roll_write_policy: OnceLock<Arc<SegmentRollWritePolicy>>,
}

#[derive(Debug, Default)]
struct LoadedChecksums {
    contents: DecodedChecksumsFile,
    /// The file names whose entries have been removed from memory but are still on disk. The next
    /// write of the `checksums` file removes these entries from the disk.
    dropped: Vec<String>,
}

impl LoadedChecksums {
    /// Whether `count` lines may be appended to the `checksums` file. The file may grow to twice as
    /// many lines as it has current entries, and must then be rewritten. This limit keeps the
    /// amortized cost of a change constant.
    fn has_room_for_lines(&self, count: usize) -> bool {
        self.contents.extent.lines + count <= 2 * self.contents.entries.len()
    }
}

impl Checksums {
    pub(crate) fn new(fs: Arc<dyn Fs>, dir: &Path) -> Self {
        Self {
            fs,
            dir: dir.to_owned(),
            state: Mutex::default(),
            roll_write_policy: OnceLock::new(),
        }
    }

    /// Allows later changes to be appended to the `checksums` file, which is cheaper than a
    /// rewrite. Appends happen only while the feature switch in `roll_write_policy` is on.
    ///
    /// Call [`Self::rewrite_file_if_appended_to`] before closing the log, because earlier releases
    /// cannot read appended lines.
    pub(crate) fn enable_appends(&self, roll_write_policy: &Arc<SegmentRollWritePolicy>) {
        self.roll_write_policy
            .get_or_init(|| Arc::clone(roll_write_policy));
    }

    fn with_loaded_checksums<T>(
        &self,
        then: impl FnOnce(&mut LoadedChecksums) -> T,
    ) -> io::Result<T> {
        let mut state = self.state.lock();
        if state.is_none() {
            *state = Some(LoadedChecksums {
                contents: self.load()?,
                dropped: Vec::new(),
            });
        }
        Ok(then(state.get_or_insert_default()))
    }

    fn load(&self) -> io::Result<DecodedChecksumsFile> {
        let path = self.dir.join(FILE_NAME);
        let contents = match read_all(&*self.fs, &path, FILE_BYTES_MAX) {
            Ok(bytes) => format::decode(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Some(DecodedChecksumsFile::default())
            }
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => None,
            Err(error) => return Err(error),
        };
        Ok(contents.unwrap_or_else(|| {
            tracing::warn!(path = %path.display(), "ignoring a damaged file of checksums");
            DecodedChecksumsFile::default()
        }))
    }

    /// The recorded CRC-32 of the file `name`, or `None` if no checksum is recorded for that file.
    pub(crate) fn expected_crc(&self, name: &str) -> io::Result<Option<u32>> {
        self.with_loaded_checksums(|state| state.contents.entries.get(name).copied())
    }

    /// The names of all files that have a recorded checksum, in ascending order.
    pub(crate) fn file_names(&self) -> io::Result<Vec<String>> {
        self.with_loaded_checksums(|state| state.contents.entries.keys().cloned().collect())
    }

    /// Reads the file `name` from this directory. Fails with `InvalidData` if the file has a
    /// recorded checksum and does not match it.
    pub(crate) fn read_verified(&self, name: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
        let bytes = read_all(&*self.fs, &self.dir.join(name), bytes_max)?;
        match self.expected_crc(name)? {
            Some(crc) if crc != crc32fast::hash(&bytes) => Err(checksum_mismatch_error()),
            _ => Ok(bytes),
        }
    }

    /// Replaces each named file with the given bytes, and records its new checksum. The caller must
    /// sync the directory.
    pub(crate) fn write_files_with_checksums(&self, files: &[(&str, &[u8])]) -> Result<(), Fault> {
        for (name, bytes) in files {
            replace_file_atomically(&*self.fs, &self.dir.join(name), bytes)?;
        }
        self.record_checksums_of_files(files)
    }

    /// Records the checksums of files that the caller has already written. Each pair is a file's
    /// name and its contents.
    pub(crate) fn record_checksums_of_files(&self, files: &[(&str, &[u8])]) -> Result<(), Fault> {
        let changes = files.iter().map(|(name, bytes)| EntryChange {
            name: (*name).to_owned(),
            crc: Some(crc32fast::hash(bytes)),
        });
        self.persist_changes(changes.collect())
    }

    /// Removes the entry for the file `name` from the `checksums` file.
    pub(crate) fn remove_entry(&self, name: &str) -> Result<(), Fault> {
        self.persist_changes(vec![EntryChange::removal(name)])
    }

    /// Drops the checksums of the deleted files `names` from memory. The entries stay in the
    /// `checksums` file until its next write.
    pub(crate) fn remove_entries_from_memory(
        &self,
        names: impl IntoIterator<Item = String>,
    ) -> io::Result<()> {
        self.with_loaded_checksums(|state| {
            for name in names {
                if state.contents.entries.remove(&name).is_some() {
                    state.dropped.push(name);
                }
            }
        })
    }

    /// Rewrites the `checksums` file if it has appended lines, because earlier releases cannot read
    /// them. A crash leaves either the old or the new file, and both are valid.
    pub(crate) fn rewrite_file_if_appended_to(&self) -> Result<(), Fault> {
        let has_additions = self.with_loaded_checksums(|state| state.contents.extent.has_additions);
        if has_additions.map_err(Fault::from_io_error)? {
            self.rewrite_file(&[])?;
        }
        Ok(())
    }

    /// Writes `changes` to the `checksums` file. Appends them if possible, and otherwise rewrites
    /// the file.
    ///
    /// The `state` lock is not held during the write, so a thread that looks up a CRC does not have
    /// to wait for the fsync.
    fn persist_changes(&self, mut changes: Vec<EntryChange>) -> Result<(), Fault> {
        self.with_loaded_checksums(|state| {
            changes.retain(|it| it.would_alter(&state.contents.entries));
        })
        .map_err(Fault::from_io_error)?;
        if changes.is_empty() || self.try_append_changes(&changes)? {
            return Ok(());
        }
        self.rewrite_file(&changes)
    }

    /// Appends `changes` to the `checksums` file and syncs it. Returns false, and writes nothing,
    /// if the file has to be rewritten instead.
    fn try_append_changes(&self, changes: &[EntryChange]) -> Result<bool, Fault> {
        let Some(roll_write_policy) = self.roll_write_policy.get() else {
            return Ok(false);
        };
        let planned = self.with_loaded_checksums(|state| {
            let removals = state.dropped.iter().map(|name| EntryChange::removal(name));
            let all: Vec<_> = removals.chain(changes.iter().cloned()).collect();
            let is_small = state.contents.entries.len() <= ENTRY_COUNT_THRESHOLD_FOR_APPENDING;
            let may_append = roll_write_policy.may_skip_full_file_write(is_small)
                && state.has_room_for_lines(all.len());
            may_append.then_some((all, state.contents.extent))
        });
        let Some((all, extent)) = planned.map_err(Fault::from_io_error)? else {
            return Ok(false);
        };
        let file = match self.fs.open(&self.dir.join(FILE_NAME), OpenMode::Existing) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            opened => opened.map_err(Fault::from_io_error)?,
        };
        // A crash or a failed write may have left a partial line. If the file's length is
        // unexpected, make the caller rewrite the file.
        if file.stat().map_err(Fault::from_io_error)?.len != extent.bytes {
            return Ok(false);
        }
        let text = format::encode_appended_lines(&all);
        write_all_at(&*file, text.as_bytes(), extent.bytes).map_err(Fault::from_io_error)?;
        file.sync().map_err(Fault::Sync)?;
        self.with_loaded_checksums(|state| {
            for change in changes {
                change.apply(&mut state.contents.entries);
            }
            state.dropped.clear();
            state.contents.extent = ValidPrefixSize {
                bytes: extent.bytes + text.len() as u64,
                lines: extent.lines + all.len(),
                has_additions: true,
            };
        })
        .map_err(Fault::from_io_error)?;
        Ok(true)
    }

    fn rewrite_file(&self, changes: &[EntryChange]) -> Result<(), Fault> {
        let entries = self.with_loaded_checksums(|state| state.contents.entries.clone());
        let mut entries: CrcsByFileName = entries.map_err(Fault::from_io_error)?;
        for change in changes {
            change.apply(&mut entries);
        }
        let text = format::encode_table(&entries);
        replace_file_atomically(&*self.fs, &self.dir.join(FILE_NAME), text.as_bytes())?;
        let extent = ValidPrefixSize {
            bytes: text.len() as u64,
            lines: entries.len(),
            has_additions: false,
        };
        *self.state.lock() = Some(LoadedChecksums {
            contents: DecodedChecksumsFile { entries, extent },
            dropped: Vec::new(),
        });
        Ok(())
    }
}

pub(crate) fn checksum_mismatch_error() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the file does not match its checksum",
    )
}

/// Whether an error of [`Checksums::read_verified`] means that the file is damaged, rather than
/// that reading it failed.
pub(crate) fn is_corruption_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::FileTooLarge
    )
}
