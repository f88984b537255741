//! The log file of a segment. Its descriptor may be closed while nobody uses it, and is opened again by the next call.
//!
//! - S7: a file with writes that no sync has covered keeps its descriptor. The kernel records a failed write-back in the inode, and
//!   it may evict an inode that has no descriptor. A later sync would then succeed although the bytes were lost.
//! - S5: a range keeps reading the same bytes. Before a file can lose its name, it is opened for the ranges that refer to it, and
//!   it stays open until the last of them is dropped. If descriptors are short, those ranges fail to read instead.
//! - A file that is opened again must be the file that was closed.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard, Weak};

use ottla_platform::sync::Mutex;
use rustix::io::Errno;

use super::linked::{self, Names};
use super::open_files::OpenFiles;
use super::{FileKind, Home};
use crate::directory::Fault;
use crate::fs::{File, FileStat, OpenMode};
use crate::ids::Offset;
use crate::time::WallMillis;

/// A range of this size always holds a descriptor, because it is sent with `sendfile`. A response has room for few such ranges.
const SENT_BYTES_MIN: u64 = 64 << 10;
/// The references to a file that has no ranges: its segment's, and that of the caller who counts them.
const OWN_REFERENCES: usize = 2;

#[derive(Debug)]
pub(crate) struct SegmentFile {
    this: Weak<Self>,
    base: Offset,
    home: Arc<Home>,
    /// Held to borrow, open or close the descriptor, and never during a read, a write or a sync.
    state: Mutex<State>,
    /// Whether there were writes that no sync has covered.
    unsynced: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    open: Option<Arc<dyn File>>,
    /// What the file was when it was last closed.
    closed_as: Option<Identity>,
    /// Whether it was used since the last search for idle files came by.
    is_used: bool,
    name: Name,
}

/// Whether the segment's name still leads to this file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Name {
    /// It does, and the file is told before that changes.
    #[default]
    Kept,
    /// It may be taken away at any time, because the segment has left its log or the log was closed.
    Unguarded,
    /// It is being taken away, and may soon lead to another file.
    Lost,
}

/// Tells a file from another one under the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Identity {
    /// A file in memory has none.
    inode: Option<u64>,
    len: u64,
}

impl Identity {
    fn of(file: &dyn File) -> io::Result<Self> {
        let (inode, len) = match file.fd() {
            Some(fd) => {
                let stat = rustix::fs::fstat(fd)?;
                (Some(stat.st_ino), stat.st_size.cast_unsigned())
            }
            None => (None, file.stat()?.len),
        };
        Ok(Self { inode, len })
    }
}

impl SegmentFile {
    /// The file of the segment at `base`; `open` if the caller has opened it already.
    pub(super) fn new(base: Offset, home: Arc<Home>, open: Option<Arc<dyn File>>) -> Arc<Self> {
        let file = Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            base,
            home,
            state: Mutex::default(),
            unsynced: AtomicBool::new(false),
        });
        if let Some(open) = open {
            file.make_room();
            file.keep(&mut file.lock(), open);
        }
        file
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn table(&self) -> Option<&OpenFiles> {
        self.home.open_files()
    }

    /// Closes idle files of the directory if it has too many. Returns false if it is still at its limit.
    fn make_room(&self) -> bool {
        self.table().is_none_or(OpenFiles::make_room)
    }

    fn keep(&self, state: &mut State, file: Arc<dyn File>) {
        state.open = Some(file);
        state.is_used = true;
        if let Some(table) = self.table() {
            table.add(Weak::clone(&self.this));
        }
    }

    /// The descriptor, if the file is open. It is not closed while the caller holds it.
    pub(super) fn if_open(&self) -> Option<Arc<dyn File>> {
        self.lock().open.clone()
    }

    /// Whether the segment has left its log, so that its files may be gone.
    pub(super) fn has_left(&self) -> bool {
        self.lock().name != Name::Kept
    }

    fn use_if_open(&self) -> Option<Arc<dyn File>> {
        let mut state = self.lock();
        state.is_used = true;
        state.open.clone()
    }

    /// The descriptor, opened if necessary. A reader is not refused at the limit, because its file can be closed again at once.
    pub(super) fn hold(&self) -> io::Result<Arc<dyn File>> {
        if let Some(file) = self.use_if_open() {
            return Ok(file);
        }
        self.make_room();
        self.open(&mut self.lock(), OpenMode::Existing)
    }

    /// The descriptor for the segment's writer, and whether the file may have been created just now. The writer must call
    /// [`SegmentFile::mark_unsynced`] before it drops the descriptor.
    pub(super) fn hold_for_write(&self) -> io::Result<(Arc<dyn File>, bool)> {
        if let Some(file) = self.use_if_open() {
            return Ok((file, false));
        }
        if !self.make_room() {
            return Err(Errno::MFILE.into());
        }
        let mut state = self.lock();
        let is_new = state.open.is_none() && state.closed_as.is_none();
        let mode = if is_new {
            OpenMode::Create
        } else {
            OpenMode::Existing
        };
        Ok((self.open(&mut state, mode)?, is_new))
    }

    /// What a range of `len` bytes reads through. A response may have more small ranges than the process has descriptors.
    pub(super) fn for_range(self: &Arc<Self>, len: u64) -> io::Result<Arc<dyn File>> {
        // The reference comes first: either a change of the name counts it, or the file is found open after that change.
        let reference: Arc<dyn File> = Arc::<Self>::clone(self);
        let descriptor = self.hold()?;
        let keeps_it = len >= SENT_BYTES_MIN || self.table().is_none_or(OpenFiles::has_plenty);
        Ok(if keeps_it { descriptor } else { reference })
    }

    fn open(&self, state: &mut State, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if let Some(file) = &state.open {
            return Ok(Arc::clone(file));
        }
        // Only the reader of an outdated view meets a name that is gone. That is no damage, and the next view will serve it.
        if state.name == Name::Lost {
            return Err(Errno::AGAIN.into());
        }
        match self.open_same(state.closed_as, mode) {
            Ok(file) => {
                self.keep(state, Arc::clone(&file));
                Ok(file)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound && state.name != Name::Kept => {
                Err(Errno::AGAIN.into())
            }
            Err(error) => Err(error),
        }
    }

    fn open_same(&self, known: Option<Identity>, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let path = self.home.path(self.base, FileKind::Log);
        let file = self.home.fs.open(&path, mode)?;
        match known {
            Some(known) if known != Identity::of(&*file)? => Err(io::Error::new(
                io::ErrorKind::NotFound,
                "the file was replaced or resized while it was closed",
            )),
            _ => Ok(file),
        }
    }

    /// Notes that the file's name is no longer safe, and opens the file if ranges refer to it. If that fails, the name counts
    /// as unguarded, and the call may be repeated.
    pub(crate) fn give_up_name(self: Arc<Self>, name: Name) -> io::Result<()> {
        let mut state = self.lock();
        state.name = state.name.max(Name::Unguarded);
        if Arc::strong_count(&self) > OWN_REFERENCES && self.table().is_none_or(OpenFiles::can_pin)
        {
            match self.open(&mut state, OpenMode::Existing) {
                // Somebody else has removed the file, so nothing is left to keep.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                opened => drop(opened?),
            }
        }
        state.name = state.name.max(name);
        Ok(())
    }

    /// Closes the descriptor if nothing needs it, and returns whether it did. If only a sync is missing, it asks for a flush.
    ///
    /// With `spares_used`, a file that was used since the last call is left alone.
    pub(super) fn close_if_idle(self: Arc<Self>, spares_used: bool) -> bool {
        // Whoever has the lock is using the file.
        let Some(mut state) = self.state.try_lock() else {
            return false;
        };
        if std::mem::take(&mut state.is_used) && spares_used {
            return false;
        }
        // This comes before the look at the mark, because a writer sets the mark while it still holds the descriptor.
        let is_held = state.open.as_mut().and_then(Arc::get_mut).is_none();
        if self.is_unsynced() {
            drop(state);
            if let Some(log) = self.home.log.get().and_then(Weak::upgrade) {
                log.request_unhurried_flush();
            }
            return false;
        }
        if is_held || (state.name != Name::Kept && Arc::strong_count(&self) > OWN_REFERENCES) {
            return false;
        }
        let Some(Ok(identity)) = state.open.as_deref().map(Identity::of) else {
            return false;
        };
        state.closed_as = Some(identity);
        state.open = None;
        true
    }

    pub(super) fn mark_unsynced(&self) {
        self.unsynced.store(true, Ordering::Release);
    }

    pub(super) fn forgo_sync(&self) {
        self.unsynced.store(false, Ordering::Release);
    }

    pub(super) fn is_unsynced(&self) -> bool {
        self.unsynced.load(Ordering::Acquire)
    }

    /// Shortens the file to `size`, or replaces it with a shorter copy if it is linked. On the I/O thread only.
    pub(crate) fn cut(&self, size: u64) -> Result<(), Fault> {
        let file = self.hold().map_err(Fault::of_call)?;
        let (fs, path) = (&*self.home.fs, self.home.path(self.base, FileKind::Log));
        match linked::names(&*file, &path).map_err(Fault::of_call)? {
            Names::Own => self.set_len(size).map_err(Fault::of_call),
            Names::Others => Ok(()),
            Names::Shared => {
                let copy = linked::replace_with_copy(fs, &path, &*file, size)?;
                // The old descriptor is held and therefore still open, so the number of open files stays the same.
                self.lock().open = Some(copy);
                fs.sync_dir(&self.home.dir).map_err(Fault::of_sync_dir)
            }
        }
    }

    fn change<T>(&self, change: impl FnOnce(&dyn File) -> io::Result<T>) -> io::Result<T> {
        let file = self.hold()?;
        let result = change(&*file);
        self.mark_unsynced();
        result
    }
}

impl File for SegmentFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.hold()?.read_at(buf, position)
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.change(|file| file.write_at(bufs, position))
    }

    /// Does nothing unless there were writes since the last sync.
    fn sync(&self) -> io::Result<()> {
        if !self.is_unsynced() {
            return Ok(());
        }
        let state = self.lock();
        // The mark is cleared first, so a write during the sync sets it again. Holding the descriptor keeps it open instead.
        let was_unsynced = self.unsynced.swap(false, Ordering::AcqRel);
        let file = state.open.clone().filter(|_| was_unsynced);
        drop(state);
        file.map_or(Ok(()), |file| file.sync())
    }

    /// Does nothing unless there were writes since the last sync.
    fn start_sync(&self) -> io::Result<()> {
        let file = self.if_open().filter(|_| self.is_unsynced());
        file.map_or(Ok(()), |file| file.start_sync())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(|file| file.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.change(|file| file.allocate(len))
    }

    fn stat(&self) -> io::Result<FileStat> {
        self.hold()?.stat()
    }

    fn set_modified(&self, modified: WallMillis) -> io::Result<()> {
        self.hold()?.set_modified(modified)
    }

    /// A descriptor that may be closed at any moment cannot be lent.
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

impl Drop for SegmentFile {
    fn drop(&mut self) {
        if let Some(table) = self.table().filter(|_| self.if_open().is_some()) {
            table.note_closed();
        }
    }
}
