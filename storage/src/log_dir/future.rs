//! The copy of a log in another directory of the same node, which takes its place once it is whole: Kafka's future replica.
//!
//! - While the log is in use, [`FutureLog::catch_up`] copies what its views show. A segment that a later view does not share
//!   with the one that was copied has been cut or cleaned since, and is copied anew.
//! - Once the log is closed, [`FutureLog::finish`] copies the rest and gives the copy the log's name. Then both directories
//!   hold the same log, and a crash may leave it so. The old one must be removed before the new one is written to.
//! - An unfinished copy has a name that ends in `-future`, by which the next start finds it. What it holds is compared then,
//!   and only what differs is written again.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use super::remove::{is_taken, remove_files};
use super::{LogDir, names, rename};
use crate::checkpoint::{LEADER_EPOCH_FILE, encode_epochs};
use crate::checksums::is_damage;
use crate::directory::{Directory, Fault, replace_file};
use crate::fs::{File, OpenMode, write_all_at};
use crate::ids::Offset;
use crate::journal::{LogKey, LogState};
use crate::log::aborted_files;
use crate::log::files::ignore_missing;
use crate::partition_metadata;
use crate::segment::{FileKind, Home, Segment, write_file};
use crate::view::LogView;

/// Bytes that are read and written at once.
const CHUNK_BYTES: u64 = 1 << 20;
/// A copy is synced after so many bytes: the sync of a whole segment would take so long that the disk counts as hanging.
const SYNC_BYTES: u64 = 16 << 20;
/// No index or producer snapshot is larger.
const SMALL_FILE_BYTES_MAX: u64 = 1 << 30;

/// Called after so many bytes, with an offset below which everything is copied: waits if they came too fast, and says whether to
/// go on.
pub type Pace<'a> = &'a mut dyn FnMut(u64, Offset) -> bool;

/// Why a copy did not go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveError {
    /// The disk is full, or there are no descriptors or no memory left: try again later.
    #[error("out of disk space, file descriptors or memory")]
    Shortage,
    /// The copy would fill its disk, which other logs need.
    #[error("the log does not fit on the other disk")]
    NoRoom,
    /// Files of an earlier log have the name that the copy is to get: try again later.
    #[error("an earlier log of this name is still being removed")]
    NameTaken,
    /// One of the two directories is offline.
    #[error("a directory is offline")]
    Offline,
    /// The log's files are not those of the view: try again with a newer one.
    #[error("the log has changed while it was copied")]
    NotAsShown,
    /// The caller did not want to go on.
    #[error("stopped")]
    Stopped,
}

/// A copy of a log that may still be in use.
#[derive(Debug)]
pub struct FutureLog {
    key: LogKey,
    from: Arc<Directory>,
    to: Arc<Directory>,
    home: Home,
    copied: BTreeMap<Offset, Copied>,
}

/// What the copy has of one segment.
#[derive(Debug)]
struct Copied {
    /// Not kept alive: files of segments that nobody reads are cut and removed.
    of: Weak<Segment>,
    file: Arc<dyn File>,
    size: u64,
    /// The files beside the log file were copied; they are written when a segment is sealed.
    is_indexed: bool,
}

impl LogDir {
    /// Begins the copy of a log of `from` here, or goes on with one that a stop has cut short. `None` if `from` has no such log.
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
        // A kept log of a deleted topic may have the name that the copy is to get.
        let (catalog, topic) = (Arc::clone(&self.catalog), Arc::clone(&state.topic));
        to.queue.post(Box::new(move |to| {
            if !to.is_offline()
                && let Err(fault) = rename::free_name(to, &catalog, key, &topic)
            {
                to.handle(fault);
            }
        }));
        let dir = self.note_future(key, &state.topic)?;
        let home = Home::new(Arc::clone(&to.fs), dir);
        home.checksums.append_under(&to.cheap_rolls);
        let text = partition_metadata::encode(key.log);
        let path = home.dir.join(partition_metadata::FILE);
        replace_file(&*to.fs, &path, text.as_bytes()).map_err(|fault| judged(to, fault))?;
        Ok(Some(FutureLog {
            key,
            from: Arc::clone(&from.directory),
            to: Arc::clone(to),
            home,
            copied: BTreeMap::new(),
        }))
    }

    /// Makes the directory of a copy, by which the next start knows of the move. Returns its path.
    ///
    /// # Errors
    /// [`MoveError`].
    pub fn note_future(&self, key: LogKey, topic: &str) -> Result<PathBuf, MoveError> {
        let to = &self.directory;
        if to.is_full() {
            return Err(MoveError::NoRoom);
        }
        let dir = to.path.join(names::renamed(topic, key, names::FUTURE));
        to.fs
            .create_dir(&dir)
            .map_err(|error| judged(to, Fault::of_call(error)))?;
        Ok(dir)
    }

    /// The unfinished copies here.
    ///
    /// # Errors
    /// What the file system says.
    pub fn futures(&self) -> io::Result<Vec<LogKey>> {
        let entries = self.directory.fs.list(&self.directory.path)?;
        let entries = entries.iter().filter(|entry| entry.is_dir);
        let keys = entries.filter_map(|entry| names::parse_renamed(&entry.name, names::FUTURE));
        Ok(keys.collect())
    }

    /// Removes an unfinished copy, if there is one. Takes as long as its files do.
    ///
    /// # Errors
    /// What the file system says.
    pub fn remove_future(&self, key: LogKey) -> io::Result<()> {
        let entries = self.directory.fs.list(&self.directory.path)?;
        let is_it = |name: &str| names::parse_renamed(name, names::FUTURE) == Some(key);
        for entry in entries.iter().filter(|entry| is_it(&entry.name)) {
            let path = self.directory.path.join(&entry.name);
            remove_files(&self.directory, &path)?;
        }
        Ok(())
    }
}

/// Tells the directory of a fault. Returns what it means for the copy.
fn judged(directory: &Directory, fault: Fault) -> MoveError {
    let is_passing = fault.is_passing();
    directory.handle(fault);
    if is_passing {
        MoveError::Shortage
    } else {
        MoveError::Offline
    }
}

impl FutureLog {
    /// Whether it copies from this directory.
    pub fn is_from(&self, dir: &LogDir) -> bool {
        Arc::ptr_eq(&self.from, &dir.directory)
    }

    /// Bytes that the copy has.
    pub fn size_bytes(&self) -> u64 {
        self.copied.values().map(|copied| copied.size).sum()
    }

    /// Copies what `view` shows and the copy lacks. Returns how many bytes that was: what was written to the log meanwhile is
    /// left for the next time.
    ///
    /// # Errors
    /// [`MoveError`]; what was copied is kept.
    pub fn catch_up(&mut self, view: &LogView, pace: Pace<'_>) -> Result<u64, MoveError> {
        let first = view.segments.first().map_or(view.log_end, |one| one.base());
        // Retention has taken them; their files go at the end.
        self.copied.retain(|base, _| *base >= first);
        let mut bytes = 0;
        for at in 0..view.segments.len() {
            let Some(visible) = view.visible(at) else {
                continue;
            };
            let is_sealed = at + 1 < view.segments.len();
            bytes += self.copy(visible.segment, visible.size, is_sealed, pace)?;
        }
        Ok(bytes)
    }

    fn copy(
        &mut self,
        segment: &Arc<Segment>,
        size: u64,
        is_sealed: bool,
        pace: Pace<'_>,
    ) -> Result<u64, MoveError> {
        let base = segment.base();
        let is_same = |copied: &Copied| Weak::as_ptr(&copied.of) == Arc::as_ptr(segment);
        let mut copied = match self.copied.remove(&base).filter(is_same) {
            Some(copied) => copied,
            None => self.begin_segment(segment, size)?,
        };
        let before = copied.size;
        let result = if copied.size < size {
            self.copy_bytes(segment, &mut copied, size, pace)
        } else {
            Ok(())
        };
        let result = result.and_then(|()| {
            if is_sealed && !copied.is_indexed && !segment.awaits_index_files() {
                self.copy_files_beside(segment)?;
                copied.is_indexed = true;
            }
            Ok(())
        });
        let bytes = copied.size - before;
        self.copied.insert(base, copied);
        result.map(|()| bytes)
    }

    fn begin_segment(&self, segment: &Arc<Segment>, size: u64) -> Result<Copied, MoveError> {
        let path = self.home.path(segment.base(), FileKind::Log);
        let opened = self.home.fs.open(&path, OpenMode::Create);
        let opened = opened.and_then(|file| {
            // What an earlier copy left may be longer.
            if file.stat()?.len > size {
                file.set_len(size)?;
            }
            Ok(file)
        });
        Ok(Copied {
            of: Arc::downgrade(segment),
            file: opened.map_err(|error| judged(&self.to, Fault::of_call(error)))?,
            size: 0,
            is_indexed: false,
        })
    }

    /// Makes the copy of a segment as long as `size`, and syncs it.
    fn copy_bytes(
        &self,
        segment: &Segment,
        copied: &mut Copied,
        size: u64,
        pace: Pace<'_>,
    ) -> Result<(), MoveError> {
        let reading = |error| judged(&self.from, Fault::of_call(error));
        let writing = |error| judged(&self.to, Fault::of_call(error));
        // A cleaned segment is read through the file that its writer has: the name may still be the originals'. Other files are
        // not kept open for this.
        let source = if let Some(file) = segment.opened_file() {
            file
        } else {
            let path = segment.path(FileKind::Log);
            match segment.home().fs.open(&path, OpenMode::Read) {
                // Retention took it after the view was made; the next one does not show it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
                // The same holds for the cleaner, whose copy may have the name by now.
                Ok(_) if segment.is_disowned() => return Ok(()),
                file => file.map_err(reading)?,
            }
        };
        let there = copied.file.stat().map_err(writing)?.len;
        let mut chunk = Vec::new();
        let mut found = Vec::new();
        while copied.size < size {
            let bytes = CHUNK_BYTES.min(size - copied.size);
            let len = usize::try_from(bytes).unwrap_or(usize::MAX);
            chunk.resize(len, 0);
            if source.read_at(&mut chunk, copied.size).map_err(reading)? < len {
                // The name belongs to another file by now, or the file was shortened.
                segment.suspect(&"the file is shorter than the segment");
                return Err(MoveError::NotAsShown);
            }
            found.resize(if copied.size + bytes <= there { len } else { 0 }, 0);
            copied
                .file
                .read_at(&mut found, copied.size)
                .map_err(writing)?;
            if found != chunk {
                self.check_room(size.saturating_sub(there.max(copied.size)))?;
                write_all_at(&*copied.file, &chunk, copied.size).map_err(writing)?;
            }
            copied.size += bytes;
            if copied.size == size || copied.size % SYNC_BYTES < bytes {
                let synced = copied.file.sync();
                synced.map_err(|error| judged(&self.to, Fault::Sync(error)))?;
            }
            if !pace(bytes, segment.base()) {
                return Err(MoveError::Stopped);
            }
        }
        // Retention goes by it where records have no timestamps.
        let modified = source.stat().map_err(reading)?.modified;
        copied.file.set_modified(modified).map_err(writing)
    }

    /// Whether so many bytes fit, and leave as much free as a full disk needs to take writes again.
    fn check_room(&self, bytes: u64) -> Result<(), MoveError> {
        let needed = bytes + 2 * self.to.ballast_bytes;
        let space = self.to.fs.space(&self.to.path);
        if self.to.is_full() || space.is_ok_and(|space| space.available < needed) {
            return Err(MoveError::NoRoom);
        }
        Ok(())
    }

    /// Copies a segment's indexes and the producers at its start. What is missing is made again when the log is opened.
    fn copy_files_beside(&self, segment: &Segment) -> Result<(), MoveError> {
        for kind in FileKind::ALL {
            if kind != FileKind::Log {
                self.copy_file(segment.home(), segment.base(), kind)?;
            }
        }
        Ok(())
    }

    fn copy_file(&self, from: &Home, base: Offset, kind: FileKind) -> Result<(), MoveError> {
        let read = from.checksums.read(&kind.name(base), SMALL_FILE_BYTES_MAX);
        let copied = match read {
            Ok(bytes) => write_file(&self.home, base, kind, &bytes),
            // One that was copied earlier belongs to a segment that is no more.
            Err(error) if error.kind() == io::ErrorKind::NotFound || is_damage(&error) => {
                let removed = self.home.fs.remove(&self.home.path(base, kind));
                ignore_missing(removed).map_err(Fault::of_call)
            }
            Err(error) => return Err(judged(&self.from, Fault::of_call(error))),
        };
        copied.map_err(|fault| judged(&self.to, fault))
    }

    /// Copies the rest of the log, which was closed as `view` shows it, and gives the copy the log's name. Returns with all of it
    /// on stable storage.
    ///
    /// # Errors
    /// [`MoveError`]: the log is where it was, and nothing here has its name.
    pub fn finish(mut self, view: &LogView) -> Result<(), MoveError> {
        self.catch_up(view, &mut |_, _| true)?;
        let has_all_of = |at| {
            let visible = view.visible(at);
            let copied = visible.and_then(|visible| self.copied.get(&visible.base()));
            let is_last = at + 1 == view.segments.len();
            copied.is_some_and(|copied| {
                copied.size == view.size_of(at) && (copied.is_indexed || is_last)
            })
        };
        let last = view.segments.last();
        let last = last.filter(|_| (0..view.segments.len()).all(has_all_of));
        let last = last.ok_or(MoveError::NotAsShown)?;
        self.copy_files_beside(last)?;
        // The producers at the end, which closing the log has written.
        self.copy_file(last.home(), view.log_end, FileKind::ProducerSnapshot)?;
        let state = self.from.journal.state(self.key);
        let state = state.ok_or(MoveError::NotAsShown)?;
        let result = self.remove_others(view).and_then(|()| {
            if !view.transactions.is_partial {
                aborted_files::save(&self.home, view)?;
            }
            let epochs = encode_epochs(&view.epochs);
            self.home
                .checksums
                .write(&[(LEADER_EPOCH_FILE, epochs.as_bytes())])?;
            self.home.checksums.consolidate()?;
            let synced = self.home.fs.sync_dir(&self.home.dir);
            synced.map_err(Fault::of_sync_dir)
        });
        result.map_err(|fault| judged(&self.to, fault))?;
        self.take_name(state, view)
    }

    /// Removes files of segments that the log no longer has.
    fn remove_others(&self, view: &LogView) -> Result<(), Fault> {
        let entries = self.home.fs.list(&self.home.dir).map_err(Fault::of_call)?;
        for entry in entries {
            let Some((base, kind)) = FileKind::parse(&entry.name) else {
                continue;
            };
            let is_at_end = kind == FileKind::ProducerSnapshot && base == view.log_end;
            if !is_at_end && !view.begins_a_segment(base) {
                let removed = self.home.fs.remove(&self.home.dir.join(&entry.name));
                ignore_missing(removed).map_err(Fault::of_call)?;
            }
        }
        Ok(())
    }

    fn take_name(&self, state: LogState, view: &LogView) -> Result<(), MoveError> {
        let to = &self.to;
        if to.is_offline() {
            return Err(MoveError::Offline);
        }
        // The same log may have been here before: its end would be taken for this one's.
        let synced = to.journal.sync_removals();
        synced.map_err(|error| judged(to, Fault::Sync(error)))?;
        let path = to
            .path
            .join(names::log_dir_name(&state.topic, self.key.partition));
        match to.fs.rename(&self.home.dir, &path) {
            Err(error) if is_taken(&error) => return Err(MoveError::NameTaken),
            renamed => renamed.map_err(|error| judged(to, Fault::of_call(error)))?,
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
        let noted = to.fs.sync_dir(&to.path).map_err(Fault::of_sync_dir);
        let noted = noted.and_then(|()| to.journal.put(self.key, state).map_err(Fault::of_call));
        if let Err(fault) = noted {
            // A log that the journal does not know must not stand there.
            let undone = to.fs.rename(&path, &self.home.dir);
            undone.map_err(|error| judged(to, Fault::of_call(error)))?;
            return Err(judged(to, fault));
        }
        let synced = to.journal.sync();
        synced.map_err(|error| judged(to, Fault::Sync(error)))?;
        if let Some(end) = self.from.cleaned.get(self.key) {
            to.cleaned.set(self.key, end, || true);
            // What passes is written after the next round, and until then costs only work.
            if let Err(fault) = to.cleaned.write(to)
                && judged(to, fault) == MoveError::Offline
            {
                return Err(MoveError::Offline);
            }
        }
        view.forgo_names();
        Ok(())
    }
}
