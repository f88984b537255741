//! The `.log` file of a segment. The file may be closed while it is idle, to save descriptors. The
//! next read or write reopens it.
//!
//! - Invariant S7: a file with writes that still need a sync keeps its descriptor. The kernel
//!   records a failed write-back in the inode, and it may evict an inode that has no descriptor. A
//!   later sync would then succeed although the bytes were lost.
//! - Invariant S5: the bytes of a `FileRange` never change. Before a file is renamed or removed, it
//!   is opened for the ranges that refer to it, and it stays open until the last range is dropped.
//!   If no descriptor is available, reads of those ranges fail instead.
//! - A reopened file must have the same inode and length as when it was closed.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard, Weak};

use ottla_platform::sync::Mutex;
use rustix::io::Errno;

use super::linked::{self, HardLinkStatus};
use super::open_files::OpenFiles;
use super::{FileKind, SegmentDir};
use crate::directory::Fault;
use crate::fs::{File, FileStat, OpenMode};
use crate::ids::Offset;
use crate::time::WallMillis;

/// A `FileRange` of at least this size keeps its file open, because `sendfile` needs a descriptor.
/// This ties up only a bounded number of descriptors, because only so many ranges of this size fit
/// within a fetch response's size limit.
const SENDFILE_BYTES_MIN: u64 = 64 << 10;
/// The `Arc` count of a `SegmentFile` that no `FileRange` refers to. The segment holds one
/// reference, and the method that reads the count holds the other as `self`.
const REF_COUNT_WITHOUT_FILE_RANGES: usize = 2;

#[derive(Debug)]
pub(crate) struct SegmentFile {
    this: Weak<Self>,
    base: Offset,
    home: Arc<SegmentDir>,
    /// This lock is held to clone, open or close the descriptor, but never during a read, a write
    /// or a sync.
    state: Mutex<DescriptorState>,
    /// Whether the file has writes that still need a sync. The file is not closed while this flag
    /// is set.
    unsynced: AtomicBool,
}

#[derive(Debug, Default)]
struct DescriptorState {
    open: Option<Arc<dyn File>>,
    /// The file's inode and length when it was last closed.
    identity_at_close: Option<FileIdentity>,
    /// Whether the file was used since `close_if_idle` last examined it.
    was_recently_used: bool,
    name: PathState,
}

/// Whether the segment's path still refers to this file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PathState {
    /// The path refers to this file, and will do so at least until `prepare_for_unlink` is called.
    #[default]
    Kept,
    /// The file may be renamed or removed at any time, because the segment has left its log or the
    /// log was closed.
    Unguarded,
    /// The file is being renamed or removed, and the path may soon refer to another file.
    Lost,
}

/// Distinguishes a file from another file that has replaced it at the same path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileIdentity {
    inode: u64,
    len: u64,
}

impl FileIdentity {
    fn of(file: &dyn File) -> io::Result<Self> {
        let FileStat { inode, len, .. } = file.stat()?;
        Ok(Self { inode, len })
    }
}

impl SegmentFile {
    /// Creates the handle for the segment with the base offset `base`. `open` is the file, if the
    /// caller has already opened it.
    pub(super) fn new(
        base: Offset,
        home: Arc<SegmentDir>,
        open: Option<Arc<dyn File>>,
    ) -> Arc<Self> {
        let file = Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            base,
            home,
            state: Mutex::default(),
            unsynced: AtomicBool::new(false),
        });
        if let Some(open) = open {
            file.make_room_for_descriptor();
            file.store_descriptor(&mut file.lock(), open);
        }
        file
    }

    fn lock(&self) -> MutexGuard<'_, DescriptorState> {
        self.state.lock()
    }

    fn open_files(&self) -> Option<&OpenFiles> {
        self.home.open_files()
    }

    /// Closes idle files if the data directory has too many open. Returns false if the directory is
    /// still at its limit.
    fn make_room_for_descriptor(&self) -> bool {
        self.open_files()
            .is_none_or(OpenFiles::make_room_for_descriptor)
    }

    fn store_descriptor(&self, state: &mut DescriptorState, file: Arc<dyn File>) {
        state.open = Some(file);
        state.was_recently_used = true;
        if let Some(table) = self.open_files() {
            table.register_opened_file(Weak::clone(&self.this));
        }
    }

    /// Returns the descriptor if the file is open. The file stays open while the caller holds the
    /// returned `Arc`.
    pub(super) fn descriptor_if_open(&self) -> Option<Arc<dyn File>> {
        self.lock().open.clone()
    }

    /// Whether the segment's files may be gone, because the segment was removed from its log or the
    /// log was closed.
    pub(super) fn may_be_unlinked(&self) -> bool {
        self.lock().name != PathState::Kept
    }

    /// Returns the descriptor if it is open, and marks the file as recently used.
    fn use_descriptor(&self) -> Option<Arc<dyn File>> {
        let mut state = self.lock();
        state.was_recently_used = true;
        state.open.clone()
    }

    /// Returns the descriptor, and opens the file if necessary, even if that exceeds the data
    /// directory's limit on open files. The excess is harmless for reads, because a file that was
    /// only read can be closed again without a sync.
    pub(super) fn get_or_open(&self) -> io::Result<Arc<dyn File>> {
        if let Some(file) = self.use_descriptor() {
            return Ok(file);
        }
        self.make_room_for_descriptor();
        self.open(&mut self.lock(), OpenMode::Existing)
    }

    /// The descriptor for the segment's writer, and whether the file may have been created just
    /// now. The writer must call [`SegmentFile::mark_unsynced`] before it drops the descriptor.
    pub(super) fn get_or_open_for_write(&self) -> io::Result<(Arc<dyn File>, bool)> {
        if let Some(file) = self.use_descriptor() {
            return Ok((file, false));
        }
        if !self.make_room_for_descriptor() {
            return Err(Errno::MFILE.into());
        }
        let mut state = self.lock();
        let is_new = state.open.is_none() && state.identity_at_close.is_none();
        let mode = if is_new {
            OpenMode::Create
        } else {
            OpenMode::Existing
        };
        Ok((self.open(&mut state, mode)?, is_new))
    }

    /// Returns the file handle for a `FileRange` of `len` bytes.
    ///
    /// When descriptors are scarce, a small range gets a handle that holds no descriptor and
    /// reopens the file on demand. Otherwise one fetch response with very many small ranges could
    /// need more descriptors than the process has.
    pub(super) fn handle_for_file_range(self: &Arc<Self>, len: u64) -> io::Result<Arc<dyn File>> {
        // Clone the `Arc` before opening the file. A concurrent `prepare_for_unlink` then either
        // sees the extra reference and keeps the file open, or finishes before `get_or_open` checks
        // the file.
        let reference: Arc<dyn File> = Arc::<Self>::clone(self);
        let descriptor = self.get_or_open()?;
        let keeps_it = len >= SENDFILE_BYTES_MIN
            || self
                .open_files()
                .is_none_or(OpenFiles::has_spare_descriptors);
        Ok(if keeps_it { descriptor } else { reference })
    }

    fn open(&self, state: &mut DescriptorState, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if let Some(file) = &state.open {
            return Ok(Arc::clone(file));
        }
        // The path may now belong to another file, so do not open it. Return a retriable error,
        // because nothing is damaged: the caller is reading an outdated snapshot of the log, and
        // can retry with the current snapshot.
        if state.name == PathState::Lost {
            return Err(Errno::AGAIN.into());
        }
        match self.open_same_file(state.identity_at_close, mode) {
            Ok(file) => {
                self.store_descriptor(state, Arc::clone(&file));
                Ok(file)
            }
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && state.name != PathState::Kept =>
            {
                Err(Errno::AGAIN.into())
            }
            Err(error) => Err(error),
        }
    }

    /// Opens the file, and checks that it is still the one that was closed.
    fn open_same_file(
        &self,
        known: Option<FileIdentity>,
        mode: OpenMode,
    ) -> io::Result<Arc<dyn File>> {
        let path = self.home.path(self.base, FileKind::Log);
        let file = self.home.fs.open(&path, mode)?;
        match known {
            Some(known) if known != FileIdentity::of(&*file)? => Err(io::Error::new(
                io::ErrorKind::NotFound,
                "the file was replaced or resized while it was closed",
            )),
            _ => Ok(file),
        }
    }

    /// Prepares for the file to be renamed or removed, and advances the state of its path to
    /// `name`. After an error, the caller may retry.
    ///
    /// If a `FileRange` refers to the file, the file is opened now, so that the range stays
    /// readable once the path is gone. The file is not opened if too many files are open already.
    pub(crate) fn prepare_for_unlink(self: Arc<Self>, name: PathState) -> io::Result<()> {
        let mut state = self.lock();
        state.name = state.name.max(PathState::Unguarded);
        if Arc::strong_count(&self) > REF_COUNT_WITHOUT_FILE_RANGES
            && self
                .open_files()
                .is_none_or(OpenFiles::can_pin_another_file)
        {
            match self.open(&mut state, OpenMode::Existing) {
                // The file has already been removed, so it cannot be kept open.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                opened => drop(opened?),
            }
        }
        state.name = state.name.max(name);
        Ok(())
    }

    /// Closes the file if it is idle, and returns true if this call closed it. A file with unsynced
    /// writes stays open, and a flush of its log is requested instead.
    ///
    /// If `spares_used` is true, a file that was used since the previous call also stays open.
    pub(super) fn close_if_idle(self: Arc<Self>, spares_used: bool) -> bool {
        // If another thread holds the lock, the file is in use.
        let Some(mut state) = self.state.try_lock() else {
            return false;
        };
        if std::mem::take(&mut state.was_recently_used) && spares_used {
            return false;
        }
        // First check whether another thread holds the descriptor, and then read `unsynced`. A
        // writer sets that flag before it releases the descriptor, so this order cannot miss a
        // write.
        let is_held = state.open.as_mut().and_then(Arc::get_mut).is_none();
        if self.is_unsynced() {
            drop(state);
            if let Some(log) = self.home.log.get().and_then(Weak::upgrade) {
                log.request_low_priority_flush();
            }
            return false;
        }
        if is_held
            || (state.name != PathState::Kept
                && Arc::strong_count(&self) > REF_COUNT_WITHOUT_FILE_RANGES)
        {
            return false;
        }
        let Some(Ok(identity)) = state.open.as_deref().map(FileIdentity::of) else {
            return false;
        };
        state.identity_at_close = Some(identity);
        state.open = None;
        true
    }

    pub(super) fn mark_unsynced(&self) {
        self.unsynced.store(true, Ordering::Release);
    }

    pub(super) fn clear_unsynced(&self) {
        self.unsynced.store(false, Ordering::Release);
    }

    pub(super) fn is_unsynced(&self) -> bool {
        self.unsynced.load(Ordering::Acquire)
    }

    /// Truncates the segment's file to `size` bytes. Call this only on the data directory's I/O
    /// thread.
    ///
    /// A file that has a hard link outside the log, for example in Kafka's directory, must not be
    /// modified. The segment's path then gets a truncated copy instead. If that path no longer
    /// refers to the linked file, nothing is done.
    pub(crate) fn truncate_to_size(&self, size: u64) -> Result<(), Fault> {
        let file = self.get_or_open().map_err(Fault::from_io_error)?;
        let fs = &*self.home.fs;
        let path = self.home.path(self.base, FileKind::Log);
        match linked::classify_hard_links(fs, &path, &*file)? {
            HardLinkStatus::Own => self.set_len(size).map_err(Fault::from_io_error),
            HardLinkStatus::Others => Ok(()),
            HardLinkStatus::Shared => {
                let copy = linked::replace_with_copy(fs, &path, &*file, size)?;
                // The copy takes the place of the old descriptor, so the data directory's count of
                // open files stays the same. The old descriptor cannot have been closed as idle in
                // the meantime, because `file` still holds it.
                self.lock().open = Some(copy);
                fs.sync_dir(&self.home.dir)
                    .map_err(Fault::from_sync_dir_error)
            }
        }
    }

    fn modify_file<T>(&self, change: impl FnOnce(&dyn File) -> io::Result<T>) -> io::Result<T> {
        let file = self.get_or_open()?;
        let result = change(&*file);
        self.mark_unsynced();
        result
    }
}

impl File for SegmentFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.get_or_open()?.read_at(buf, position)
    }

    /// Always fails, because other threads share the descriptor.
    fn read_uncached_at(&self, _buf: &mut [u8], _position: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.modify_file(|file| file.write_at(bufs, position))
    }

    /// Does nothing unless there were writes since the last sync.
    fn sync(&self) -> io::Result<()> {
        if !self.is_unsynced() {
            return Ok(());
        }
        let state = self.lock();
        // Clear the flag first, so that a write during the sync sets it again. The cloned
        // descriptor keeps the file open during the sync.
        let was_unsynced = self.unsynced.swap(false, Ordering::AcqRel);
        let file = state.open.clone().filter(|_| was_unsynced);
        drop(state);
        file.map_or(Ok(()), |file| file.sync())
    }

    /// Does nothing unless there were writes since the last sync.
    fn start_sync(&self) -> io::Result<()> {
        let file = self.descriptor_if_open().filter(|_| self.is_unsynced());
        file.map_or(Ok(()), |file| file.start_sync())
    }

    /// Does nothing unless there were writes since the last sync.
    fn write_back(&self, bytes: Range<u32>) -> io::Result<()> {
        let file = self.descriptor_if_open().filter(|_| self.is_unsynced());
        file.map_or(Ok(()), |file| file.write_back(bytes))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.modify_file(|file| file.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.modify_file(|file| file.allocate(len))
    }

    fn stat(&self) -> io::Result<FileStat> {
        self.get_or_open()?.stat()
    }

    fn link_count(&self) -> io::Result<u64> {
        self.get_or_open()?.link_count()
    }

    fn set_modified(&self, modified: WallMillis) -> io::Result<()> {
        self.get_or_open()?.set_modified(modified)
    }

    /// Always `None`, because the descriptor may be closed at any moment.
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

impl Drop for SegmentFile {
    fn drop(&mut self) {
        if let Some(table) = self
            .open_files()
            .filter(|_| self.descriptor_if_open().is_some())
        {
            table.decrement_open_count();
        }
    }
}
