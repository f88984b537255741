//! One segment of a log, which consists of a file of batches and its indexes.
//!
//! - The writer only appends to the file. Bytes below a size that has been published to readers never change (S5), so readers share the
//!   segment with the writer and never wait for it.
//! - The index is a cache (S8). A lookup returns a position at or before its target, and the search then continues in the log file.
//! - A sealed segment stores its own size. The size of the active segment is stored in each view of the log.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwapOption;
use ottla_platform::sync::Mutex;

use crate::batch::{BatchHeader, BatchView, HEADER_SIZE, is_placeholder};
use crate::checksums::Checksums;
use crate::directory::events::{Clock, LogEvent};
use crate::directory::{Directory, Fault, replace_file};
use crate::fs::{File, Fs, OpenMode};
use crate::ids::Offset;
use crate::index::{SegmentIndex, TimestampOffset};
use crate::journal::LogKey;
use crate::log::{LogShared, aborted_files};
use crate::time::{MonoMillis, WallMillis};

pub(crate) mod checked;
pub(crate) mod file;
mod index_files;
pub(crate) mod linked;
pub(crate) mod open_files;
pub(crate) mod reader;
pub(crate) mod scan;
pub(crate) mod stored_index;
pub(crate) mod trust;
pub(crate) mod visible;

use file::{PathState, SegmentFile};
use index_files::{Checked, IndexFiles};
use open_files::OpenFiles;
use stored_index::{Entries, StoredIndex};
use trust::Trust;

/// The highest timestamp of a segment and the last offset of the first batch that has it.
pub(crate) type MaxTimestamp = TimestampOffset;

/// The kinds of files a segment consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
    ProducerSnapshot,
}

impl FileKind {
    pub(crate) const ALL: [Self; 5] = [
        Self::Log,
        Self::OffsetIndex,
        Self::TimeIndex,
        Self::TransactionIndex,
        Self::ProducerSnapshot,
    ];

    pub(crate) const fn extension(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::OffsetIndex => "index",
            Self::TimeIndex => "timeindex",
            Self::TransactionIndex => "txnindex",
            Self::ProducerSnapshot => "snapshot",
        }
    }

    /// The name of a segment's file: the base offset in 20 digits, and the kind.
    pub(crate) fn name(self, base: Offset) -> String {
        format!("{:020}.{}", base.get(), self.extension())
    }

    /// Parses a file name into its base offset and kind. Returns `None` if it is not the name of a segment file.
    pub(crate) fn parse(name: &str) -> Option<(Offset, Self)> {
        let (digits, extension) = name.split_once('.')?;
        if digits.len() != 20 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let kind = Self::ALL
            .into_iter()
            .find(|kind| kind.extension() == extension)?;
        Some((Offset::from_wire(digits.parse().ok()?)?, kind))
    }
}

/// The directory of one log, and the state that its segments share.
#[derive(Debug)]
pub(crate) struct SegmentDir {
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) dir: PathBuf,
    /// The number of unfinished jobs that have been posted to the I/O thread for this log's files.
    pub(crate) jobs: AtomicUsize,
    pub(crate) checksums: Checksums,
    /// How far the indexes of aborted transactions are known to be up to date.
    pub(crate) aborted_saved: Mutex<Option<aborted_files::Saved>>,
    /// `None` for files that are only copied or inspected.
    owner: Option<Owner>,
    /// Set once the log is open, so that it can be flushed when its files are to be closed.
    pub(crate) log: OnceLock<Weak<LogShared>>,
}

/// The open data directory that a log belongs to.
#[derive(Debug)]
struct Owner {
    directory: Weak<Directory>,
    clock: Arc<dyn Clock>,
    open_files: Arc<OpenFiles>,
    key: LogKey,
}

impl SegmentDir {
    pub(crate) fn new(fs: Arc<dyn Fs>, dir: PathBuf) -> Self {
        Self {
            checksums: Checksums::new(Arc::clone(&fs), &dir),
            fs,
            dir,
            jobs: AtomicUsize::new(0),
            aborted_saved: Mutex::default(),
            owner: None,
            log: OnceLock::new(),
        }
    }

    /// Creates the `SegmentDir` of the log `key`, which is in the subdirectory `name` of an open data directory.
    pub(crate) fn of(directory: &Arc<Directory>, key: LogKey, name: &str) -> Self {
        let owner = Owner {
            directory: Arc::downgrade(directory),
            clock: Arc::clone(&directory.clock),
            open_files: Arc::clone(&directory.open_files),
            key,
        };
        Self {
            owner: Some(owner),
            ..Self::new(Arc::clone(&directory.fs), directory.path.join(name))
        }
    }

    pub(crate) fn now(&self) -> Option<MonoMillis> {
        self.owner.as_ref().map(|owner| owner.clock.mono())
    }

    pub(crate) fn wall(&self) -> Option<WallMillis> {
        self.owner.as_ref().map(|owner| owner.clock.wall())
    }

    /// The limit on the directory's open files. Files that are only copied or inspected stay open until they are dropped.
    pub(crate) fn open_files(&self) -> Option<&OpenFiles> {
        self.owner.as_ref().map(|owner| &*owner.open_files)
    }

    /// Sends [`LogEvent::Damaged`] from the I/O thread, because the caller may be the log's writer.
    fn report_damage(&self) {
        if let Some(Owner { directory, key, .. }) = &self.owner
            && let Some(directory) = directory.upgrade()
        {
            let key = *key;
            directory.queue.post(Box::new(move |directory| {
                directory.events.partition(key, LogEvent::Damaged);
            }));
        }
    }

    pub(crate) fn path(&self, base: Offset, kind: FileKind) -> PathBuf {
        self.dir.join(kind.name(base))
    }
}

/// One segment of a log. The last segment is active, and all others are sealed.
#[derive(Debug)]
pub(crate) struct Segment {
    base: Offset,
    home: Arc<SegmentDir>,
    /// Opened or created when first needed.
    file: Arc<SegmentFile>,
    /// The in-memory index of a sealed segment, which is kept until its index files have been written.
    index: ArcSwapOption<StoredIndex>,
    checked: Checked,
    /// Whether the index files with this base offset may now belong to another segment, such as a compacted copy.
    is_disowned: AtomicBool,
    /// Set once, when the segment stops growing.
    size: OnceLock<u64>,
    max_timestamp: OnceLock<Option<MaxTimestamp>>,
    /// Whether the file holds a placeholder for lost records.
    is_hole: bool,
    /// Whether the file holds an `Excerpt`. Reads then skip verification, because the caller that supplied the file has verified it.
    pub(crate) is_excerpt: bool,
    /// Whether the segment has failed a check and must be salvaged.
    is_suspect: AtomicBool,
    pub(crate) trust: Trust,
}

impl Segment {
    /// Creates a segment that is not sealed yet. `file` is its log file, if the caller has already opened it.
    pub(crate) fn growing(
        base: Offset,
        home: Arc<SegmentDir>,
        file: Option<Arc<dyn File>>,
    ) -> Self {
        let file = SegmentFile::new(base, Arc::clone(&home), file);
        Self::in_file(base, home, file)
    }

    /// Creates a segment that shares this segment's file. It represents the part that remains after a truncation.
    pub(crate) fn in_same_file(&self) -> Self {
        Self::in_file(self.base, Arc::clone(&self.home), Arc::clone(&self.file))
    }

    fn in_file(base: Offset, home: Arc<SegmentDir>, file: Arc<SegmentFile>) -> Self {
        Self {
            base,
            home,
            file,
            index: ArcSwapOption::empty(),
            checked: Checked::default(),
            is_disowned: AtomicBool::new(false),
            size: OnceLock::new(),
            max_timestamp: OnceLock::new(),
            is_hole: false,
            is_excerpt: false,
            is_suspect: AtomicBool::new(false),
            trust: Trust::default(),
        }
    }

    /// Creates a sealed segment for an existing file of `size` bytes.
    pub(crate) fn sealed(base: Offset, home: Arc<SegmentDir>, size: u64) -> Self {
        let mut segment = Self::growing(base, home, None);
        segment.size = OnceLock::from(size);
        segment
    }

    /// Like [`Segment::sealed`], for a segment that is already being salvaged, so that further damage is not reported.
    pub(crate) fn damaged(base: Offset, home: Arc<SegmentDir>, size: u64) -> Self {
        Self {
            is_suspect: AtomicBool::new(true),
            ..Self::sealed(base, home, size)
        }
    }

    /// Like [`Segment::sealed`], but also detects whether the segment is a hole. Reads the file only if it has the size of a placeholder.
    pub(crate) fn found(base: Offset, home: Arc<SegmentDir>, size: u64) -> io::Result<Self> {
        let mut segment = Self::sealed(base, home, size);
        if size == HEADER_SIZE as u64 {
            let file = segment
                .home
                .fs
                .open(&segment.path(FileKind::Log), OpenMode::Read)?;
            segment.is_hole = placeholder_in(&*file, size)?.is_some();
        }
        Ok(segment)
    }

    pub(crate) fn is_hole(&self) -> bool {
        self.is_hole
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.is_suspect.load(Ordering::Acquire)
    }

    /// Marks the segment as one that must be salvaged, and reports that once.
    pub(crate) fn suspect(&self, why: &dyn std::fmt::Display) {
        if self.home.owner.is_some() && !self.is_suspect.swap(true, Ordering::AcqRel) {
            tracing::warn!(path = %self.path(FileKind::Log).display(), %why, "a segment failed a \
                check and may be corrupt, so the broker will salvage its intact records; see \
                `ottla log repair`, and check the disk");
            self.home.report_damage();
        }
    }

    pub(crate) fn has_bad_index(&self) -> bool {
        self.checked.is_bad.load(Ordering::Acquire)
    }

    /// Stops using the index files, and asks once for them to be rebuilt.
    pub(crate) fn reject_index(&self, kind: FileKind, why: &io::Error) {
        if !self.checked.is_bad.swap(true, Ordering::AcqRel)
            && self.home.owner.is_some()
            && !self.is_suspect()
        {
            tracing::warn!(path = %self.path(kind).display(), %why, "rebuilding a damaged or missing index");
            self.home.report_damage();
        }
    }

    /// Allows the index files to be used again, after they have been rebuilt.
    pub(crate) fn accept_index(&self) {
        self.checked.is_bad.store(false, Ordering::Release);
    }

    /// Marks the segment as suspect if the error means that its file is damaged or missing.
    pub(crate) fn mark_suspect_if_damaged(&self, error: &scan::ScanError) {
        if error.is_damage() {
            self.suspect(error);
        }
    }

    pub(crate) fn base(&self) -> Offset {
        self.base
    }

    pub(crate) fn home(&self) -> &Arc<SegmentDir> {
        &self.home
    }

    pub(crate) fn path(&self, kind: FileKind) -> PathBuf {
        self.home.path(self.base, kind)
    }

    /// The size of a sealed segment.
    pub(crate) fn sealed_size(&self) -> Option<u64> {
        self.size.get().copied()
    }

    /// Seals the segment at `size`. Lookups use a snapshot of `index` until the index files are written. Only the writer calls this, once.
    pub(crate) fn seal(&self, size: u64, index: &SegmentIndex) {
        self.index
            .store(Some(Arc::new(StoredIndex::snapshot(index))));
        self.max_timestamp.get_or_init(|| index.max_timestamp());
        self.size.get_or_init(|| size);
    }

    /// Returns the log file, and opens it if necessary. If the descriptor is closed while idle, the next use reopens it.
    pub(crate) fn file(&self) -> io::Result<&dyn File> {
        self.file.hold()?;
        Ok(&*self.file)
    }

    /// The descriptor of the log file, and whether the file may have been created just now. Only the writer of a growing segment
    /// calls this, and it holds the descriptor until it has called [`Segment::mark_unsynced`].
    pub(crate) fn file_or_create(&self) -> io::Result<(Arc<dyn File>, bool)> {
        self.file.hold_for_write()
    }

    /// Returns the file through which a `FileRange` of `len` bytes reads. The range's bytes never change while it exists (S5).
    pub(crate) fn file_for_range(&self, len: u64) -> io::Result<Arc<dyn File>> {
        self.file.for_range(len)
    }

    /// Returns a handle to the log file for later use. The handle keeps a descriptor open only once the file may be renamed or removed.
    pub(crate) fn file_handle(&self) -> Arc<SegmentFile> {
        Arc::clone(&self.file)
    }

    /// Whether the error means that the closed log file can never be opened again. If the log still needs the file, the segment
    /// becomes suspect.
    pub(crate) fn is_gone(&self, error: &io::Error) -> bool {
        let is_missing = error.kind() == io::ErrorKind::NotFound;
        if is_missing {
            self.suspect(error);
        }
        is_missing || (error.kind() == io::ErrorKind::WouldBlock && self.opened_file().is_none())
    }

    /// The descriptor of the log file, if it is open. It always is while there are unsynced writes.
    pub(crate) fn opened_file(&self) -> Option<Arc<dyn File>> {
        self.file.if_open()
    }

    /// Prepares for the log file to be renamed or removed, by opening it for any ranges that still refer to it. Returns the file, so that
    /// the caller can call [`SegmentFile::prepare_for_unlink`] again later.
    pub(crate) fn prepare_for_unlink(&self, name: PathState) -> Weak<SegmentFile> {
        // If the file cannot be opened, reads of its ranges may fail later. They never return the bytes of another file.
        let _ = Arc::clone(&self.file).prepare_for_unlink(name);
        Arc::downgrade(&self.file)
    }

    /// Marks the file as having unsynced writes. The writer must call this *after* its write. Otherwise a concurrent sync could clear the
    /// mark without covering the write.
    pub(crate) fn mark_unsynced(&self) {
        self.file.mark_unsynced();
    }

    /// Lets the file be closed without a sync, because nobody will rely on its bytes again.
    pub(crate) fn forgo_sync(&self) {
        self.file.forgo_sync();
    }

    /// Whether there were writes since the last sync.
    pub(crate) fn is_unsynced(&self) -> bool {
        self.file.is_unsynced()
    }

    /// Syncs the file if there were writes since the last sync. On the I/O thread only.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    /// Whether the segment is sealed but its index files have not been written yet. Any existing index files may be stale.
    pub(crate) fn awaits_index_files(&self) -> bool {
        self.index.load().is_some()
    }

    /// Frees the in-memory index. Call it after the index files have been written.
    pub(crate) fn drop_index(&self) {
        self.index.store(None);
    }

    /// Stops this segment from using its index files, because their names may soon belong to another segment.
    pub(crate) fn disown_index_files(&self) {
        self.is_disowned.store(true, Ordering::Release);
    }

    /// When the log file was last changed.
    pub(crate) fn modified(&self) -> io::Result<WallMillis> {
        Ok(self.file()?.stat()?.modified)
    }

    pub(crate) fn is_disowned(&self) -> bool {
        self.is_disowned.load(Ordering::Acquire)
    }

    /// Searches the index of a sealed segment.
    pub(crate) fn search<T>(&self, search: impl Fn(&dyn Entries) -> Option<T>) -> Option<T> {
        match self.index.load_full() {
            Some(index) => search(&*index),
            None => search(&IndexFiles::of(self)),
        }
    }

    /// The cached highest timestamp. The outer `None` means that it has not been determined yet.
    pub(crate) fn known_max_timestamp(&self) -> Option<&Option<MaxTimestamp>> {
        self.max_timestamp.get()
    }

    /// Caches the highest timestamp, unless a value is already cached. Returns the cached value.
    pub(crate) fn learn_max_timestamp(&self, found: Option<MaxTimestamp>) -> Option<MaxTimestamp> {
        *self.max_timestamp.get_or_init(|| found)
    }
}

/// Writes both index files of a sealed segment, each through a temporary file. On the I/O thread only.
///
/// The caller must sync the directory.
pub(crate) fn write_index_files(
    home: &SegmentDir,
    base: Offset,
    index: &SegmentIndex,
) -> Result<(), Fault> {
    home.checksums.write(&[
        (
            &FileKind::OffsetIndex.name(base),
            &index.offsets().encode_from(0),
        ),
        (
            &FileKind::TimeIndex.name(base),
            &index.times().encode_from(0),
        ),
    ])
}

/// Replaces one small file of a segment, by writing, syncing and renaming a temporary file.
pub(crate) fn write_file(
    home: &SegmentDir,
    base: Offset,
    kind: FileKind,
    bytes: &[u8],
) -> Result<(), Fault> {
    match kind {
        // These formats have checksums of their own.
        FileKind::Log | FileKind::ProducerSnapshot => {
            replace_file(&*home.fs, &home.path(base, kind), bytes)
        }
        _ => home.checksums.write(&[(&kind.name(base), bytes)]),
    }
}

/// If the file of `size` bytes consists of a single placeholder batch, returns that batch's header.
pub(crate) fn placeholder_in(file: &dyn File, size: u64) -> io::Result<Option<BatchHeader>> {
    let mut bytes = [0; HEADER_SIZE];
    if size != HEADER_SIZE as u64 || file.read_at(&mut bytes, 0)? < HEADER_SIZE {
        return Ok(None);
    }
    let batch = BatchView::parse(&bytes).ok().filter(is_placeholder);
    Ok(batch.map(|batch| *batch.header()))
}
