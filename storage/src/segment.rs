//! One segment of a log, which consists of a file of batches and its indexes.
//!
//! - The writer appends to the file. Bytes that a reader can see never change (invariant S5), so
//!   readers share the segment with the writer and do not wait for its writes.
//! - The index is a cache (invariant S8). A lookup returns a file position at or before the wanted
//!   batch, and the caller scans the log file from there.
//! - A sealed (rolled) segment stores its own size. The size of the active segment is stored in
//!   each `LogView`, which is a reader's snapshot of the log.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwapOption;
use ottla_platform::sync::Mutex;

use crate::batch::{BatchHeader, BatchView, HEADER_SIZE, is_lost_records_placeholder};
use crate::checksums::Checksums;
use crate::directory::events::{Clock, LogEvent};
use crate::directory::{Directory, Fault, replace_file_atomically};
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
use index_files::{IndexFiles, IndexVerificationState};
use open_files::OpenFiles;
use stored_index::{IndexEntries, SegmentIndexSnapshot};
use trust::VerificationCache;

/// The highest timestamp in a segment, together with the last offset of the earliest batch that
/// contains this timestamp.
pub(crate) type MaxTimestampAndOffset = TimestampOffset;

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

    /// The name of a segment's file, which consists of the base offset in 20 digits and this kind's
    /// extension.
    pub(crate) fn file_name(self, base: Offset) -> String {
        format!("{:020}.{}", base.get(), self.extension())
    }

    /// Parses a file name into its base offset and kind. Returns `None` if it is not the name of a
    /// segment file.
    pub(crate) fn parse_file_name(name: &str) -> Option<(Offset, Self)> {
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
    /// How far the log's aborted transactions have been saved to its `.txnindex` files.
    pub(crate) aborted_saved: Mutex<Option<aborted_files::IndexSaveProgress>>,
    /// The open data directory that holds the log. It is `None` if the log's files are only copied
    /// or inspected.
    owner: Option<OwningDirectory>,
    /// The log that owns the segments, set when the log is opened. If a `SegmentFile` cannot be
    /// closed because it has unsynced writes, it asks this log to flush.
    pub(crate) log: OnceLock<Weak<LogShared>>,
}

/// The open data directory that a log belongs to.
#[derive(Debug)]
struct OwningDirectory {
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

    /// Creates the `SegmentDir` of the log `key`, which is in the subdirectory `name` of an open
    /// data directory.
    pub(crate) fn in_data_directory(directory: &Arc<Directory>, key: LogKey, name: &str) -> Self {
        let owner = OwningDirectory {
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

    pub(crate) fn monotonic_now(&self) -> Option<MonoMillis> {
        self.owner.as_ref().map(|owner| owner.clock.mono())
    }

    pub(crate) fn wall_clock_now(&self) -> Option<WallMillis> {
        self.owner.as_ref().map(|owner| owner.clock.wall())
    }

    /// The table that limits how many segment files the data directory keeps open. Returns `None`
    /// if the log is only being copied or inspected. The files of such a log stay open until they
    /// are dropped.
    pub(crate) fn open_files(&self) -> Option<&OpenFiles> {
        self.owner.as_ref().map(|owner| &*owner.open_files)
    }

    /// Makes the I/O thread send [`LogEvent::Damaged`] to the log's writer. The event is not sent
    /// directly, because the caller may be that writer itself.
    fn post_damaged_event(&self) {
        if let Some(OwningDirectory { directory, key, .. }) = &self.owner
            && let Some(directory) = directory.upgrade()
        {
            let key = *key;
            directory
                .queue
                .push_exclusive_job(Box::new(move |directory| {
                    directory.events.partition(key, LogEvent::Damaged);
                }));
        }
    }

    pub(crate) fn path(&self, base: Offset, kind: FileKind) -> PathBuf {
        self.dir.join(kind.file_name(base))
    }
}

/// One segment of a log. The last segment is active, and all others are sealed.
#[derive(Debug)]
pub(crate) struct Segment {
    base: Offset,
    home: Arc<SegmentDir>,
    /// The segment's `.log` file, which is opened or created when first needed.
    file: Arc<SegmentFile>,
    /// The in-memory index of a sealed segment, which is kept until its index files have been
    /// written.
    index: ArcSwapOption<SegmentIndexSnapshot>,
    index_verification: IndexVerificationState,
    /// Whether this segment has stopped using its index files. The files are named after the base
    /// offset, so another segment with the same base offset, such as a compacted copy, may have
    /// replaced them.
    are_index_files_disowned: AtomicBool,
    /// The final size of the log file in bytes. It is set when the segment is sealed.
    size: OnceLock<u64>,
    max_timestamp: OnceLock<Option<MaxTimestampAndOffset>>,
    /// Whether the segment stands for records that were lost to damage. Its file then holds only a
    /// placeholder batch for their offsets.
    is_hole: bool,
    /// Whether the segment is a hole whose leader epochs were lost together with its records.
    has_lost_epochs: bool,
    /// Whether the file is an `Excerpt`: a range of batches that was stored outside the log, such
    /// as in the object store. Reads of an excerpt skip verification, because the code that
    /// supplied the file has already verified the bytes.
    pub(crate) is_excerpt: bool,
    /// Whether the segment has failed an integrity check, so that its intact batches must be
    /// salvaged into new segments.
    is_suspect: AtomicBool,
    pub(crate) verification_cache: VerificationCache,
    /// The byte position after the last batch without records that verification has met.
    empty_batches_end: AtomicU64,
}

impl Segment {
    /// Creates a segment that is not sealed yet. `file` is its log file, if the caller has already
    /// opened it.
    pub(crate) fn new_unsealed(
        base: Offset,
        home: Arc<SegmentDir>,
        file: Option<Arc<dyn File>>,
    ) -> Self {
        let file = SegmentFile::new(base, Arc::clone(&home), file);
        Self::with_file(base, home, file)
    }

    /// Creates a second `Segment` for the same file. A truncation uses the new segment for the
    /// batches that remain.
    pub(crate) fn new_sharing_file(&self) -> Self {
        Self::with_file(self.base, Arc::clone(&self.home), Arc::clone(&self.file))
    }

    fn with_file(base: Offset, home: Arc<SegmentDir>, file: Arc<SegmentFile>) -> Self {
        Self {
            base,
            home,
            file,
            index: ArcSwapOption::empty(),
            index_verification: IndexVerificationState::default(),
            are_index_files_disowned: AtomicBool::new(false),
            size: OnceLock::new(),
            max_timestamp: OnceLock::new(),
            is_hole: false,
            has_lost_epochs: false,
            is_excerpt: false,
            is_suspect: AtomicBool::new(false),
            verification_cache: VerificationCache::default(),
            empty_batches_end: AtomicU64::new(0),
        }
    }

    /// Creates a sealed segment for an existing file of `size` bytes.
    pub(crate) fn new_sealed(base: Offset, home: Arc<SegmentDir>, size: u64) -> Self {
        let mut segment = Self::new_unsealed(base, home, None);
        segment.size = OnceLock::from(size);
        segment
    }

    /// Like [`Segment::new_sealed`], for a segment that is already known to be damaged. Reading it
    /// does not report the damage again.
    pub(crate) fn new_damaged(base: Offset, home: Arc<SegmentDir>, size: u64) -> Self {
        Self {
            is_suspect: AtomicBool::new(true),
            ..Self::new_sealed(base, home, size)
        }
    }

    /// Like [`Segment::new_sealed`], but also detects a hole: a file that holds only a placeholder
    /// batch for lost records. The file is read only if `size` equals the size of a placeholder
    /// batch.
    pub(crate) fn new_sealed_detecting_placeholder(
        base: Offset,
        home: Arc<SegmentDir>,
        size: u64,
    ) -> io::Result<Self> {
        let mut segment = Self::new_sealed(base, home, size);
        if size == HEADER_SIZE as u64 {
            let file = segment
                .home
                .fs
                .open(&segment.path(FileKind::Log), OpenMode::Read)?;
            let placeholder = read_placeholder_header(&*file, size)?;
            segment.is_hole = placeholder.is_some();
            segment.has_lost_epochs = placeholder.is_some_and(|it| it.leader_epoch().is_none());
        }
        Ok(segment)
    }

    pub(crate) fn is_hole(&self) -> bool {
        self.is_hole
    }

    pub(crate) fn has_lost_epochs(&self) -> bool {
        self.has_lost_epochs
    }

    pub(crate) fn is_damage_suspected(&self) -> bool {
        self.is_suspect.load(Ordering::Acquire)
    }

    /// Marks the segment as possibly damaged, so that a repair copies out its intact batches. The
    /// first call logs a warning and sends `LogEvent::Damaged`. Does nothing if the log is only
    /// being copied or inspected.
    pub(crate) fn report_suspected_damage(&self, why: &dyn std::fmt::Display) {
        if self.home.owner.is_some() && !self.is_suspect.swap(true, Ordering::AcqRel) {
            tracing::warn!(path = %self.path(FileKind::Log).display(), %why, "a segment failed a \
                check and may be corrupt, so the broker will salvage its intact records; see \
                `ottla log repair`, and check the disk");
            self.home.post_damaged_event();
        }
    }

    pub(crate) fn has_bad_index(&self) -> bool {
        self.index_verification.is_bad.load(Ordering::Acquire)
    }

    /// Stops using the index files after a failed check, and requests their rebuild unless they
    /// were already marked as bad. No rebuild is requested if the segment itself awaits repair, or
    /// if the log is only being copied or inspected.
    pub(crate) fn report_bad_index(&self, kind: FileKind, why: &io::Error) {
        if !self.index_verification.is_bad.swap(true, Ordering::AcqRel)
            && self.home.owner.is_some()
            && !self.is_damage_suspected()
        {
            tracing::warn!(path = %self.path(kind).display(), %why, "rebuilding a damaged or missing index");
            self.home.post_damaged_event();
        }
    }

    /// Allows the index files to be used again, after they have been rebuilt.
    pub(crate) fn clear_bad_index_flag(&self) {
        self.index_verification
            .is_bad
            .store(false, Ordering::Release);
    }

    /// Flags the segment for repair if `error` means that the segment's file is damaged or missing.
    pub(crate) fn report_error_if_damage(&self, error: &scan::ScanError) {
        if error.is_damage() {
            self.report_suspected_damage(error);
        }
    }

    /// Remembers the batch at `position` if it has no records.
    pub(crate) fn note_batch(&self, position: u64, header: &BatchHeader) {
        if header.record_count() == 0 {
            let end = position + header.size() as u64;
            self.empty_batches_end.fetch_max(end, Ordering::Relaxed);
        }
    }

    /// Whether a batch without records is known to lie at or after `position`.
    pub(crate) fn has_empty_batch_from(&self, position: u64) -> bool {
        position < self.empty_batches_end.load(Ordering::Relaxed)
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

    /// The segment's final size in bytes, or `None` if the segment is not sealed yet.
    pub(crate) fn sealed_size(&self) -> Option<u64> {
        self.size.get().copied()
    }

    /// Seals the segment at `size` bytes. Lookups use a snapshot of `index` until the index files
    /// are written. Call this at most once.
    pub(crate) fn seal(&self, size: u64, index: &SegmentIndex) {
        self.index
            .store(Some(Arc::new(SegmentIndexSnapshot::snapshot(index))));
        self.max_timestamp.get_or_init(|| index.max_timestamp());
        self.size.get_or_init(|| size);
    }

    /// Returns the log file, and opens it if necessary. If the descriptor is closed while idle, the
    /// next use reopens it.
    pub(crate) fn file(&self) -> io::Result<&dyn File> {
        self.file.get_or_open()?;
        Ok(&*self.file)
    }

    /// Returns the descriptor of the log file for an append, and whether this call may have created
    /// the file. Hold the descriptor until [`Segment::mark_unsynced`] has been called. Otherwise
    /// the file could be closed without a sync.
    pub(crate) fn open_or_create_file(&self) -> io::Result<(Arc<dyn File>, bool)> {
        self.file.get_or_open_for_write()
    }

    /// Returns the file handle for a `FileRange` of `len` bytes. The range's bytes never change
    /// while it exists (invariant S5).
    pub(crate) fn handle_for_file_range(&self, len: u64) -> io::Result<Arc<dyn File>> {
        self.file.handle_for_file_range(len)
    }

    /// Returns a handle to the log file for later use. The handle normally does not keep the file
    /// open. But after `prepare_for_unlink` the file may be impossible to reopen, so from then on
    /// the handle keeps an open file from being closed.
    pub(crate) fn file_handle(&self) -> Arc<SegmentFile> {
        Arc::clone(&self.file)
    }

    /// Whether `error` means that the log file cannot be reopened at its path. A `NotFound` error
    /// also flags the segment for repair.
    pub(crate) fn detect_missing_file(&self, error: &io::Error) -> bool {
        let is_missing = error.kind() == io::ErrorKind::NotFound;
        if is_missing {
            self.report_suspected_damage(error);
        }
        is_missing
            || (error.kind() == io::ErrorKind::WouldBlock && self.descriptor_if_open().is_none())
    }

    /// The descriptor of the log file, or `None` if the file is closed. A file that still needs a
    /// sync stays open.
    pub(crate) fn descriptor_if_open(&self) -> Option<Arc<dyn File>> {
        self.file.descriptor_if_open()
    }

    /// Call this before the log file is renamed or removed. If a `FileRange` still refers to the
    /// file, this tries to open the file now, so that the range stays readable. Returns the file,
    /// so that the caller can repeat [`SegmentFile::prepare_for_unlink`] later.
    pub(crate) fn prepare_for_unlink(&self, name: PathState) -> Weak<SegmentFile> {
        // Ignore a failure to open the file. A later read of a `FileRange` may then fail, but
        // cannot return the bytes of another file.
        let _ = Arc::clone(&self.file).prepare_for_unlink(name);
        Arc::downgrade(&self.file)
    }

    /// Marks the file as having unsynced writes. The writer must call this *after* its write.
    /// Otherwise a concurrent sync could clear the mark without covering the write.
    pub(crate) fn mark_unsynced(&self) {
        self.file.mark_unsynced();
    }

    /// Allows the file to be closed without a sync. Call this only if the unsynced bytes are no
    /// longer needed.
    pub(crate) fn clear_unsynced(&self) {
        self.file.clear_unsynced();
    }

    /// Whether there were writes since the last sync.
    pub(crate) fn is_unsynced(&self) -> bool {
        self.file.is_unsynced()
    }

    /// Syncs the file if there were writes since the last sync. Call this only on the I/O thread or
    /// one of its helper threads.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    /// Whether the segment is sealed but its index files have not been written yet. Any existing
    /// index files may be stale.
    pub(crate) fn has_unwritten_index(&self) -> bool {
        self.index.load().is_some()
    }

    /// Frees the in-memory index. Call it after the index files have been written.
    pub(crate) fn drop_in_memory_index(&self) {
        self.index.store(None);
    }

    /// Stops this segment from using its index files, because their names may soon belong to
    /// another segment.
    pub(crate) fn stop_using_index_files(&self) {
        self.are_index_files_disowned.store(true, Ordering::Release);
    }

    /// When the log file was last changed.
    pub(crate) fn modified_time(&self) -> io::Result<WallMillis> {
        Ok(self.file()?.stat()?.modified)
    }

    pub(crate) fn has_stopped_using_index_files(&self) -> bool {
        self.are_index_files_disowned.load(Ordering::Acquire)
    }

    /// Searches the index of a sealed segment.
    pub(crate) fn search_index<T>(
        &self,
        search: impl Fn(&dyn IndexEntries) -> Option<T>,
    ) -> Option<T> {
        match self.index.load_full() {
            Some(index) => search(&*index),
            None => search(&IndexFiles::of(self)),
        }
    }

    /// The segment's highest timestamp, if it is cached. `None` means not cached yet, and
    /// `Some(None)` means that no batch has a timestamp.
    pub(crate) fn cached_max_timestamp(&self) -> Option<&Option<MaxTimestampAndOffset>> {
        self.max_timestamp.get()
    }

    /// Caches the highest timestamp, unless a value is already cached. Returns the cached value.
    pub(crate) fn cache_max_timestamp(
        &self,
        found: Option<MaxTimestampAndOffset>,
    ) -> Option<MaxTimestampAndOffset> {
        *self.max_timestamp.get_or_init(|| found)
    }
}

/// Writes the offset index and the time index of a segment, each through a temporary file. Blocks
/// until both files are synced.
///
/// The caller must sync the directory.
pub(crate) fn write_index_files(
    home: &SegmentDir,
    base: Offset,
    index: &SegmentIndex,
) -> Result<(), Fault> {
    home.checksums.write_files_with_checksums(&[
        (
            &FileKind::OffsetIndex.file_name(base),
            &index.offsets().encode_from(0),
        ),
        (
            &FileKind::TimeIndex.file_name(base),
            &index.times().encode_from(0),
        ),
    ])
}

/// Replaces one small file of a segment, by writing, syncing and renaming a temporary file.
pub(crate) fn replace_small_file(
    home: &SegmentDir,
    base: Offset,
    kind: FileKind,
    bytes: &[u8],
) -> Result<(), Fault> {
    match kind {
        // These formats have checksums of their own, so they need no entry in the `checksums` file.
        FileKind::Log | FileKind::ProducerSnapshot => {
            replace_file_atomically(&*home.fs, &home.path(base, kind), bytes)
        }
        _ => home
            .checksums
            .write_files_with_checksums(&[(&kind.file_name(base), bytes)]),
    }
}

/// Returns the batch header if the file of `size` bytes consists of a single placeholder batch,
/// which stands for lost records.
pub(crate) fn read_placeholder_header(
    file: &dyn File,
    size: u64,
) -> io::Result<Option<BatchHeader>> {
    let mut bytes = [0; HEADER_SIZE];
    if size != HEADER_SIZE as u64 || file.read_at(&mut bytes, 0)? < HEADER_SIZE {
        return Ok(None);
    }
    let batch = BatchView::parse(&bytes)
        .ok()
        .filter(is_lost_records_placeholder);
    Ok(batch.map(|batch| *batch.header()))
}
