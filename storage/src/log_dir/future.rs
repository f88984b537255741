//! Moves a log to another data directory of the same node. The copy is called a future log, like
//! Kafka's future replica.
//!
//! - While the log is in use, repeated calls of [`FutureLog::catch_up`] copy its segments. A
//!   segment that was truncated or compacted since the last call is copied again.
//! - Once the log is closed, [`FutureLog::finish`] copies the rest and gives the copy the log's
//!   name. Both directories then hold the same log, and a crash may leave both in place. The old
//!   log must be removed before the new one is written to.
//! - An unfinished copy has a name that ends in `-future`, so the next start finds it. The move
//!   then resumes by comparing the copy with the log, and rewrites only the chunks that differ.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use super::remove::{is_target_exists_error, remove_files};
use super::{LogDir, names, rename};
use crate::checkpoint::{LEADER_EPOCH_FILE, encode_epochs};
use crate::checksums::is_corruption_error;
use crate::directory::{Directory, Fault, replace_file_atomically};
use crate::fs::{File, OpenMode, write_all_at};
use crate::ids::Offset;
use crate::journal::{LogKey, LogState};
use crate::log::aborted_files;
use crate::log::files::ignore_missing;
use crate::partition_metadata;
use crate::segment::{FileKind, Segment, SegmentDir, replace_small_file};
use crate::view::LogView;

/// The number of bytes that a log move copies with one read and one write.
const COPY_CHUNK_BYTES: u64 = 1 << 20;
/// A segment's copy is synced each time it has grown by this many bytes. One sync of a whole
/// segment could be mistaken for a hung disk.
const SYNC_INTERVAL_BYTES: u64 = 16 << 20;
/// An upper bound for the size of an index or a producer snapshot.
const INDEX_OR_SNAPSHOT_BYTES_MAX: u64 = 1 << 30;

/// The callback that throttles the copying of a log. Its arguments are the size of the chunk just
/// copied, in bytes, and the base offset of the segment being copied. The callback may sleep, and
/// returns false to stop the copying.
pub type Pace<'a> = &'a mut dyn FnMut(u64, Offset) -> bool;

/// Why copying a log to another directory stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveError {
    /// Disk space, file descriptors or memory ran out. Retry later.
    #[error("out of disk space, file descriptors or memory")]
    Shortage,
    /// The target disk has too little free space. The copy must leave room for the logs that are
    /// already there.
    #[error("the log does not fit on the other disk")]
    NoRoom,
    /// An older log in the target directory still has the subdirectory name that the copy needs.
    /// Retry later.
    #[error("an earlier log of this name is still being removed")]
    NameTaken,
    /// The source or the target data directory is offline.
    #[error("a directory is offline")]
    Offline,
    /// The log on disk no longer matches the `LogView` that the caller passed. Retry with a newer
    /// `LogView`.
    #[error("the log has changed while it was copied")]
    NotAsShown,
    /// The caller's `Pace` callback stopped the copy.
    #[error("stopped")]
    Stopped,
}

/// An unfinished copy of a log in another data directory. The source log can stay in use while it
/// is being copied.
#[derive(Debug)]
pub struct FutureLog {
    key: LogKey,
    from: Arc<Directory>,
    to: Arc<Directory>,
    home: SegmentDir,
    copied: BTreeMap<Offset, SegmentCopyProgress>,
}

/// The progress of copying one segment.
#[derive(Debug)]
struct SegmentCopyProgress {
    /// The source segment. A strong reference would keep the segment's file from being shortened or
    /// closed.
    of: Weak<Segment>,
    file: Arc<dyn File>,
    size: u64,
    /// Whether the segment's indexes and producer snapshot have been copied. That happens once the
    /// segment is sealed.
    is_indexed: bool,
}

impl LogDir {
    /// Starts copying a log from `from` to this directory, or resumes an interrupted copy. Returns
    /// `None` if `from` has no such log.
    ///
    /// # Errors
    /// [`MoveError`].
    pub fn begin_future(&self, from: &Self, key: LogKey) -> Result<Option<FutureLog>, MoveError> {
        let Some(state) = from.directory.journal.state(key) else {
            return Ok(None);
        };
        let to = &self.directory;
        if to.is_offline() || from.directory.is_offline() {
            return Err(MoveError::Offline);
        }
        // Free the subdirectory name that the copy will need. The log of a deleted topic with the
        // same name may still be using it.
        let catalog = Arc::clone(&self.catalog);
        let topic = Arc::clone(&state.topic);
        to.queue.push_exclusive_job(Box::new(move |to| {
            if !to.is_offline()
                && let Err(fault) = rename::rename_log_occupying_dir_name(to, &catalog, key, &topic)
            {
                to.handle_fault(fault);
            }
        }));
        let dir = self.note_future(key, &state.topic)?;
        let home = SegmentDir::new(Arc::clone(&to.fs), dir);
        home.checksums.enable_appends(&to.roll_write_policy);
        let text = partition_metadata::encode(key.log);
        let path = home.dir.join(partition_metadata::FILE);
        replace_file_atomically(&*to.fs, &path, text.as_bytes())
            .map_err(|fault| report_fault(to, fault))?;
        Ok(Some(FutureLog {
            key,
            from: Arc::clone(&from.directory),
            to: Arc::clone(to),
            home,
            copied: BTreeMap::new(),
        }))
    }

    /// Creates the `-future` subdirectory for a log that is moving to this data directory, and
    /// returns its path. After a restart, the subdirectory shows that the move is unfinished.
    ///
    /// # Errors
    /// [`MoveError`].
    pub fn note_future(&self, key: LogKey, topic: &str) -> Result<PathBuf, MoveError> {
        let to = &self.directory;
        if to.is_full() {
            return Err(MoveError::NoRoom);
        }
        let dir = to
            .path
            .join(names::suffixed_dir_name(topic, key, names::FUTURE_SUFFIX));
        to.fs
            .create_dir(&dir)
            .map_err(|error| report_fault(to, Fault::from_io_error(error)))?;
        Ok(dir)
    }

    /// The logs that have an unfinished copy in this directory.
    ///
    /// # Errors
    /// The file system failed.
    pub fn futures(&self) -> io::Result<Vec<LogKey>> {
        let entries = self.directory.fs.list(&self.directory.path)?;
        let entries = entries.iter().filter(|entry| entry.is_dir);
        let keys = entries
            .filter_map(|entry| names::parse_suffixed_dir_name(&entry.name, names::FUTURE_SUFFIX));
        Ok(keys.collect())
    }

    /// Removes the unfinished copy of a log, if there is one. Blocks until its files are deleted.
    ///
    /// # Errors
    /// The file system failed.
    pub fn remove_future(&self, key: LogKey) -> io::Result<()> {
        let entries = self.directory.fs.list(&self.directory.path)?;
        let is_it =
            |name: &str| names::parse_suffixed_dir_name(name, names::FUTURE_SUFFIX) == Some(key);
        for entry in entries.iter().filter(|entry| is_it(&entry.name)) {
            let path = self.directory.path.join(&entry.name);
            remove_files(&self.directory, &path)?;
        }
        Ok(())
    }
}

/// Reports a fault to the directory, and converts it to a `MoveError`.
fn report_fault(directory: &Directory, fault: Fault) -> MoveError {
    let is_transient = fault.is_transient();
    directory.handle_fault(fault);
    if is_transient {
        MoveError::Shortage
    } else {
        MoveError::Offline
    }
}

impl FutureLog {
    /// Whether `dir` is the source of the copy.
    pub fn is_from(&self, dir: &LogDir) -> bool {
        Arc::ptr_eq(&self.from, &dir.directory)
    }

    /// The number of bytes copied so far.
    pub fn size_bytes(&self) -> u64 {
        self.copied.values().map(|copied| copied.size).sum()
    }

    /// Brings the copy up to date with `view`, a snapshot of the source log. Returns the number of
    /// bytes by which the copy advanced.
    ///
    /// # Errors
    /// [`MoveError`]. The bytes copied so far are kept.
    pub fn catch_up(&mut self, view: &LogView, pace: Pace<'_>) -> Result<u64, MoveError> {
        let first = view.segments.first().map_or(view.log_end, |one| one.base());
        // Forget the segments that retention has deleted. `finish` removes their copies.
        self.copied.retain(|base, _| *base >= first);
        let mut bytes = 0;
        for at in 0..view.segments.len() {
            let Some(visible) = view.segment_at_index(at) else {
                continue;
            };
            let is_sealed = at + 1 < view.segments.len();
            bytes += self.copy_segment(visible.segment, visible.size, is_sealed, pace)?;
        }
        Ok(bytes)
    }

    fn copy_segment(
        &mut self,
        segment: &Arc<Segment>,
        size: u64,
        is_sealed: bool,
        pace: Pace<'_>,
    ) -> Result<u64, MoveError> {
        let base = segment.base();
        let is_same =
            |copied: &SegmentCopyProgress| Weak::as_ptr(&copied.of) == Arc::as_ptr(segment);
        let mut copied = match self.copied.remove(&base).filter(is_same) {
            Some(copied) => copied,
            None => self.open_segment_copy(segment, size)?,
        };
        let before = copied.size;
        let result = if copied.size < size {
            self.copy_segment_bytes(segment, &mut copied, size, pace)
        } else {
            Ok(())
        };
        let result = result.and_then(|()| {
            if is_sealed && !copied.is_indexed && !segment.has_unwritten_index() {
                self.copy_indexes_and_snapshot(segment)?;
                copied.is_indexed = true;
            }
            Ok(())
        });
        let bytes = copied.size - before;
        self.copied.insert(base, copied);
        result.map(|()| bytes)
    }

    fn open_segment_copy(
        &self,
        segment: &Arc<Segment>,
        size: u64,
    ) -> Result<SegmentCopyProgress, MoveError> {
        let path = self.home.path(segment.base(), FileKind::Log);
        let opened = self.home.fs.open(&path, OpenMode::Create);
        let opened = opened.and_then(|file| {
            // A file left by an earlier copy may be longer than the segment.
            if file.stat()?.len > size {
                file.set_len(size)?;
            }
            Ok(file)
        });
        Ok(SegmentCopyProgress {
            of: Arc::downgrade(segment),
            file: opened.map_err(|error| report_fault(&self.to, Fault::from_io_error(error)))?,
            size: 0,
            is_indexed: false,
        })
    }

    /// Copies a segment up to the position `size`, and syncs the copy. May skip a segment that was
    /// deleted or replaced meanwhile.
    fn copy_segment_bytes(
        &self,
        segment: &Segment,
        copied: &mut SegmentCopyProgress,
        size: u64,
        pace: Pace<'_>,
    ) -> Result<(), MoveError> {
        let reading = |error| report_fault(&self.from, Fault::from_io_error(error));
        let writing = |error| report_fault(&self.to, Fault::from_io_error(error));
        // Read from the segment's open file if it has one. Just after compaction, the path may
        // still name the uncompacted file.
        let source = if let Some(file) = segment.descriptor_if_open() {
            file
        } else {
            let path = segment.path(FileKind::Log);
            match segment.home().fs.open(&path, OpenMode::Read) {
                // Retention has deleted the segment since the view was taken, so the next view will
                // not contain it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
                // The segment has been replaced, for example by compaction. Skip it, because the
                // path may already name the new file.
                Ok(_) if segment.has_stopped_using_index_files() => return Ok(()),
                file => file.map_err(reading)?,
            }
        };
        let there = copied.file.stat().map_err(writing)?.len;
        let mut chunk = Vec::new();
        let mut found = Vec::new();
        while copied.size < size {
            let bytes = COPY_CHUNK_BYTES.min(size - copied.size);
            let len = usize::try_from(bytes).unwrap_or(usize::MAX);
            chunk.resize(len, 0);
            if source.read_at(&mut chunk, copied.size).map_err(reading)? < len {
                // The read was short, so the file has been shortened or replaced. Flag the segment
                // for a check.
                segment.report_suspected_damage(&"the file is shorter than the segment");
                return Err(MoveError::NotAsShown);
            }
            found.resize(if copied.size + bytes <= there { len } else { 0 }, 0);
            copied
                .file
                .read_at(&mut found, copied.size)
                .map_err(writing)?;
            if found != chunk {
                self.check_target_space(size.saturating_sub(there.max(copied.size)))?;
                write_all_at(&*copied.file, &chunk, copied.size).map_err(writing)?;
            }
            copied.size += bytes;
            if copied.size == size || copied.size % SYNC_INTERVAL_BYTES < bytes {
                let synced = copied.file.sync();
                synced.map_err(|error| report_fault(&self.to, Fault::Sync(error)))?;
            }
            if !pace(bytes, segment.base()) {
                return Err(MoveError::Stopped);
            }
        }
        // Preserve the modification time, which retention uses for records without timestamps.
        let modified = source.stat().map_err(reading)?.modified;
        copied.file.set_modified(modified).map_err(writing)
    }

    /// Checks that the target disk has room for `bytes`, plus a margin of twice its emergency space
    /// reserve (`ballast_bytes`).
    fn check_target_space(&self, bytes: u64) -> Result<(), MoveError> {
        let needed = bytes + 2 * self.to.ballast_bytes;
        let space = self.to.fs.space(&self.to.path);
        if self.to.is_full() || space.is_ok_and(|space| space.available < needed) {
            return Err(MoveError::NoRoom);
        }
        Ok(())
    }

    /// Copies a segment's indexes and the producer snapshot at its base offset. Skips missing or
    /// damaged files.
    fn copy_indexes_and_snapshot(&self, segment: &Segment) -> Result<(), MoveError> {
        for kind in FileKind::ALL {
            if kind != FileKind::Log {
                self.copy_index_or_snapshot(segment.home(), segment.base(), kind)?;
            }
        }
        Ok(())
    }

    fn copy_index_or_snapshot(
        &self,
        from: &SegmentDir,
        base: Offset,
        kind: FileKind,
    ) -> Result<(), MoveError> {
        let read = from
            .checksums
            .read_verified(&kind.file_name(base), INDEX_OR_SNAPSHOT_BYTES_MAX);
        let copied = match read {
            Ok(bytes) => replace_small_file(&self.home, base, kind, &bytes),
            // The source has no usable file. Remove any earlier copy, which would describe an older
            // version of the segment.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound || is_corruption_error(&error) =>
            {
                let removed = self.home.fs.remove(&self.home.path(base, kind));
                ignore_missing(removed).map_err(Fault::from_io_error)
            }
            Err(error) => return Err(report_fault(&self.from, Fault::from_io_error(error))),
        };
        copied.map_err(|fault| report_fault(&self.to, fault))
    }

    /// Copies the rest of the closed log, and renames the copy's subdirectory to
    /// `<topic>-<partition>`. `view` must be the log's final view. The copy is durable when this
    /// returns.
    ///
    /// # Errors
    /// [`MoveError`]. The log stays in its old directory. The copy keeps its `-future` name, unless
    /// the target directory has failed.
    pub fn finish(mut self, view: &LogView) -> Result<(), MoveError> {
        self.catch_up(view, &mut |_, _| true)?;
        let has_all_of = |at| {
            let visible = view.segment_at_index(at);
            let copied = visible.and_then(|visible| self.copied.get(&visible.base()));
            let is_last = at + 1 == view.segments.len();
            copied.is_some_and(|copied| {
                copied.size == view.segment_size(at) && (copied.is_indexed || is_last)
            })
        };
        let last = view.segments.last();
        let last = last.filter(|_| (0..view.segments.len()).all(has_all_of));
        let last = last.ok_or(MoveError::NotAsShown)?;
        self.copy_indexes_and_snapshot(last)?;
        // Also copy the producer snapshot at the log end offset, which is normally written when the
        // log is closed.
        self.copy_index_or_snapshot(last.home(), view.log_end, FileKind::ProducerSnapshot)?;
        let state = self.from.journal.state(self.key);
        let state = state.ok_or(MoveError::NotAsShown)?;
        let result = self.remove_obsolete_files(view).and_then(|()| {
            if !view.transactions.is_partial {
                aborted_files::save(&self.home, view)?;
            }
            let epochs = encode_epochs(&view.epochs);
            self.home
                .checksums
                .write_files_with_checksums(&[(LEADER_EPOCH_FILE, epochs.as_bytes())])?;
            self.home.checksums.rewrite_file_if_appended_to()?;
            let synced = self.home.fs.sync_dir(&self.home.dir);
            synced.map_err(Fault::from_sync_dir_error)
        });
        result.map_err(|fault| report_fault(&self.to, fault))?;
        self.commit_move(state, view)
    }

    /// Removes files of segments that the log no longer has.
    fn remove_obsolete_files(&self, view: &LogView) -> Result<(), Fault> {
        let entries = self
            .home
            .fs
            .list(&self.home.dir)
            .map_err(Fault::from_io_error)?;
        for entry in entries {
            let Some((base, kind)) = FileKind::parse_file_name(&entry.name) else {
                continue;
            };
            let is_at_end = kind == FileKind::ProducerSnapshot && base == view.log_end;
            if !is_at_end && !view.is_segment_base_offset(base) {
                let removed = self.home.fs.remove(&self.home.dir.join(&entry.name));
                ignore_missing(removed).map_err(Fault::from_io_error)?;
            }
        }
        Ok(())
    }

    /// Gives the copy a regular log's name, and adds it to the target directory's journal.
    fn commit_move(&self, state: LogState, view: &LogView) -> Result<(), MoveError> {
        let to = &self.to;
        if to.is_offline() {
            return Err(MoveError::Offline);
        }
        // If this log was in the target directory once before, the removal of its record from that
        // directory's journal may not be durable yet. Sync it now. Otherwise a crash could bring
        // the old record back, and recovery would apply its log end offset to the copy.
        let synced = to.journal.sync_removals();
        synced.map_err(|error| report_fault(to, Fault::Sync(error)))?;
        // If the source log is in doubt, mark the copy too. This must precede the rename, because
        // after a crash the renamed copy would be used as the log.
        if self.from.doubts.contains(self.key) {
            let marked = to.doubts.mark_in_doubt([self.key]);
            marked.map_err(|fault| report_fault(to, fault))?;
        }
        let path = to
            .path
            .join(names::log_dir_name(&state.topic, self.key.partition));
        match to.fs.rename(&self.home.dir, &path) {
            Err(error) if is_target_exists_error(&error) => return Err(MoveError::NameTaken),
            renamed => renamed.map_err(|error| report_fault(to, Fault::from_io_error(error)))?,
        }
        let state = LogState {
            recovery_point: view.log_end,
            log_end: view.log_end,
            log_start: view.log_start,
            active_base: view.active_base(),
            active_size: view.active.size,
            is_dirty: false,
            ..state
        };
        let noted = to.fs.sync_dir(&to.path).map_err(Fault::from_sync_dir_error);
        let noted = noted.and_then(|()| {
            to.journal
                .put(self.key, state)
                .map_err(Fault::from_io_error)
        });
        if let Err(fault) = noted {
            // The copy could not be added to the directory's journal, so undo the rename. The copy
            // may have a regular log's name, `<topic>-<partition>`, only if the journal lists it.
            let undone = to.fs.rename(&path, &self.home.dir);
            undone.map_err(|error| report_fault(to, Fault::from_io_error(error)))?;
            return Err(report_fault(to, fault));
        }
        let synced = to.journal.sync();
        synced.map_err(|error| report_fault(to, Fault::Sync(error)))?;
        if let Some(end) = self.from.first_dirty_offsets.get(self.key) {
            to.first_dirty_offsets
                .set_offset_if_valid(self.key, end, || true);
            // Ignore a temporary error. The cleaner writes its checkpoint again later, and a lost
            // checkpoint only repeats some cleaning.
            if let Err(fault) = to.first_dirty_offsets.write(to)
                && report_fault(to, fault) == MoveError::Offline
            {
                return Err(MoveError::Offline);
            }
        }
        view.open_segment_files_before_rename();
        Ok(())
    }
}
