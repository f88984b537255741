//! The state that an open log's writer shares with the I/O thread: the current `LogView`, and how
//! much of the log is on stable storage.
//!
//! - Invariant S1: `synced <= flushed <= log_end`. The records below `synced` are durable in the
//!   log's own files. The records from `synced` up to `flushed` are durable in the write-ahead log.
//! - The log is marked dirty in the partition journal before its first unsynced write
//!   ([`LogShared::begin_write`]). It is marked clean only when every write that has begun is
//!   synced ([`LogShared::finish_flush`]). Both methods hold the same lock, so no write can begin
//!   while the log is being marked clean.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_platform::sync::Mutex;

use super::LogConfig;
use crate::checkpoint::{LEADER_EPOCH_FILE, encode_epochs};
use crate::compact::mailbox::CleanerMailbox;
use crate::directory::queue::TimerAction;
use crate::directory::{Directory, Fault, TRANSIENT_ERROR_RETRY_DELAY};
use crate::epoch_cache::EpochCache;
use crate::fs::{File as _, OpenMode};
use crate::ids::Offset;
use crate::journal::{self, LogKey, LogState};
use crate::segment::file::SegmentFile;
use crate::segment::{Segment, SegmentDir};
use crate::view::LogView;

mod extension;

pub(crate) use extension::UnflushedBatches;

#[derive(Debug)]
pub(crate) struct LogShared {
    pub(crate) key: LogKey,
    pub(crate) topic: Arc<str>,
    pub(crate) home: Arc<SegmentDir>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) view: Arc<ArcSwap<LogView>>,
    /// The state through which the cleaner and the writer exchange requests and answers.
    pub(crate) mailbox: CleanerMailbox,
    config: ArcSwap<LogConfig>,
    durable: Mutex<DurabilityState>,
    is_flush_queued: AtomicBool,
    /// Whether the next flush must sync the log's own files, instead of using the write-ahead log.
    is_sync_due: AtomicBool,
    is_low_priority_flush_queued: AtomicBool,
    /// Whether a timer is set to retry a flush that failed with a temporary error.
    is_flush_postponed: AtomicBool,
    is_dir_unsynced: AtomicBool,
    /// The number of file jobs that are waiting for a retry after a temporary error.
    retries: AtomicUsize,
    /// The segment files that still hold bytes past a truncation point. Each is shortened once no
    /// reader uses those bytes.
    tails: Mutex<Vec<TruncatedTail>>,
    /// Segments that retention has removed while they still had unsynced writes.
    removed_unsynced: Mutex<Vec<Arc<Segment>>>,
    is_closed: AtomicBool,
}

/// The bytes of a segment's file after a truncation point. They are removed once no reader uses
/// them.
#[derive(Debug)]
pub(crate) struct TruncatedTail {
    /// The segment after the truncation. If it is truncated again, the new `TruncatedTail` waits
    /// until all strong references to it are gone, including this one. The two truncations are
    /// therefore applied to the file in order (invariant S5).
    pub(crate) segment: Arc<Segment>,
    /// The file to shorten. A handle is needed because the file may be renamed, or its segment
    /// removed, before the file is shortened.
    pub(crate) file: Arc<SegmentFile>,
    pub(crate) size: u64,
    /// The segment as it was before the truncation. When its last strong reference is gone, no
    /// reader uses the truncated bytes.
    pub(crate) before: Weak<Segment>,
}

impl TruncatedTail {
    /// Shortens the file to `size`. Returns `Ok` if another process has deleted the file, because
    /// an error would block the log's flushes.
    fn shorten_file(&self) -> Result<(), Fault> {
        match self.file.truncate_to_size(self.size) {
            Err(Fault::Call(error) | Fault::OutOfResources(error))
                if self.segment.detect_missing_file(&error) =>
            {
                Ok(())
            }
            result => result,
        }
    }
}

/// How far the log is on stable storage, and which state the partition journal has recorded for the
/// log.
#[derive(Debug)]
struct DurabilityState {
    /// How far the log is durable, in its own files or in the write-ahead log. An acknowledgement
    /// that needs a flush waits for this value.
    flushed: FlushPosition,
    /// How far the log's own segment files are synced. Records that are durable only in the
    /// write-ahead log are not included. The recovery point never exceeds this position.
    synced: FlushPosition,
    generation: u64,
    /// The number of writes that have begun since the log was opened.
    writes: u64,
    is_dirty: bool,
    /// The number of a record in the partition journal that marks this log as dirty. While the log
    /// is dirty, a flush is complete only once that record is synced.
    dirty_record_number: u64,
    /// A recovery point that has been written to the partition journal. It can lag behind `synced`.
    journaled: Offset,
    high_watermark: Offset,
    /// The last stable offset: the lower of the high watermark and the first offset of the oldest
    /// unfinished transaction.
    stable_end: Offset,
    written_epochs: Arc<EpochCache>,
    flush_delay: Duration,
    is_settling: bool,
}

/// The initial state for [`LogShared::new`].
#[derive(Debug)]
pub(crate) struct InitialState {
    pub(crate) view: LogView,
    /// The leader epochs as stored in the checkpoint file. They differ from the epochs in `view` if
    /// recovery had to rebuild some epochs from the batches.
    pub(crate) written_epochs: Arc<EpochCache>,
    pub(crate) flushed: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) is_dirty: bool,
    pub(crate) config: Arc<LogConfig>,
}

/// How far a flush has reached: the log end, and the base offset and size of the active segment.
#[derive(Clone, Copy, Debug)]
struct FlushPosition {
    end: Offset,
    base: Offset,
    size: u64,
}

impl FlushPosition {
    fn of(view: &LogView) -> Self {
        Self {
            end: view.log_end,
            base: view.active_base(),
            size: view.active.size,
        }
    }

    /// Whether this position lies in the view's active segment, but not at its very start.
    fn is_inside_active_segment(self, view: &LogView) -> bool {
        self.base == view.active_base() && self.size > 0
    }

    /// Clamps this position to the end of `view`, after a truncation.
    fn clamped_to(self, view: &LogView) -> Self {
        let (base, size) = (self.base, self.size).min((view.active_base(), view.active.size));
        let end = self.end.min(view.log_end);
        Self { end, base, size }
    }
}

impl Drop for LogShared {
    fn drop(&mut self) {
        self.directory.open_files.decrement_log_count();
    }
}

impl LogShared {
    pub(crate) fn new(
        key: LogKey,
        topic: Arc<str>,
        home: Arc<SegmentDir>,
        directory: Arc<Directory>,
        opened: InitialState,
    ) -> Self {
        let synced = FlushPosition {
            end: opened.flushed,
            ..FlushPosition::of(&opened.view)
        };
        let durable = DurabilityState {
            flushed: synced,
            synced,
            generation: opened.view.generation,
            writes: opened.view.writes,
            is_dirty: opened.is_dirty,
            dirty_record_number: 0,
            journaled: opened.flushed,
            high_watermark: opened.high_watermark,
            // The last stable offset stays at 0 until the log's writer first reports it.
            stable_end: Offset::ZERO,
            written_epochs: opened.written_epochs,
            flush_delay: opened.config.flush.flush_delay(),
            is_settling: false,
        };
        debug_assert_eq!(opened.view.broken_invariant(None, opened.flushed), None);
        directory.open_files.increment_log_count();
        Self {
            key,
            topic,
            home,
            directory,
            view: Arc::new(ArcSwap::from_pointee(opened.view)),
            mailbox: CleanerMailbox::default(),
            config: ArcSwap::new(opened.config),
            durable: Mutex::new(durable),
            is_flush_queued: AtomicBool::new(false),
            is_sync_due: AtomicBool::new(false),
            is_low_priority_flush_queued: AtomicBool::new(false),
            is_flush_postponed: AtomicBool::new(false),
            is_dir_unsynced: AtomicBool::new(false),
            retries: AtomicUsize::new(0),
            tails: Mutex::default(),
            removed_unsynced: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Makes `view` the one that readers get. Only the writer calls this.
    pub(super) fn publish_view(&self, view: Arc<LogView>) {
        debug_assert_eq!(
            view.broken_invariant(Some(&self.view.load()), self.flushed_offset()),
            None
        );
        self.view.store(view);
    }

    /// Whether the log is closed. A job must not write the files or the journal record of a closed
    /// log.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        // Remove the log from the directory's list of compacted logs now. Otherwise the entry would
        // stay forever if no cleaner runs.
        self.directory.unregister_from_cleaner(self.key);
        self.directory.cleanup_delays.remove_log(self.key);
        // A queued job may keep `self` alive for a while. Clear these lists now, so that their file
        // descriptors are closed.
        self.tails.lock().clear();
        self.removed_unsynced.lock().clear();
    }

    pub(crate) fn add_truncated_tail(&self, tail: TruncatedTail) {
        self.tails.lock().push(tail);
    }

    /// Remembers segments that retention removes, so that the next sync still makes their writes
    /// durable. That matters because a power failure may undo the removal. Call this before
    /// publishing the new view.
    pub(crate) fn track_removed_segments(&self, segments: &[Arc<Segment>]) {
        let unsynced = segments.iter().filter(|segment| segment.is_unsynced());
        self.removed_unsynced.lock().extend(unsynced.cloned());
    }

    /// Shortens the segment files that still hold bytes past a truncation point. A file is skipped
    /// while a reader still uses those bytes, unless `is_closing` is set.
    pub(crate) fn shorten_truncated_files(&self, is_closing: bool) -> Result<(), Fault> {
        let mut tails = self.tails.lock();
        while let Some(at) = tails
            .iter()
            .position(|tail| is_closing || tail.before.strong_count() == 0)
        {
            // Apply the truncations oldest first. If a file was truncated twice, the older
            // truncation sets the larger file size, so applying it last would extend the file
            // again.
            if let Some(tail) = tails.get(at) {
                tail.shorten_file()?;
            }
            // Remove the entry only after the file has been shortened, so that a temporary error
            // leads to a retry.
            tails.remove(at);
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, DurabilityState> {
        self.durable.lock()
    }

    /// The offset below which all records are on stable storage.
    pub(crate) fn flushed_offset(&self) -> Offset {
        self.lock().flushed.end
    }

    pub(crate) fn set_high_watermark_and_stable_end(
        &self,
        high_watermark: Offset,
        stable_end: Offset,
    ) {
        let mut durable = self.lock();
        durable.high_watermark = high_watermark;
        durable.stable_end = stable_end;
    }

    /// The last stable offset.
    pub(crate) fn stable_end(&self) -> Offset {
        self.lock().stable_end
    }

    /// The offset below which the cleaner may work: the lower of the last stable offset and the
    /// journal's recovery point.
    pub(crate) fn cleanable_end_offset(&self) -> Offset {
        let durable = self.lock();
        durable.stable_end.min(durable.journaled)
    }

    pub(crate) fn config(&self) -> Arc<LogConfig> {
        self.config.load_full()
    }

    pub(crate) fn set_config(self: &Arc<Self>, config: &Arc<LogConfig>) {
        self.lock().flush_delay = config.flush.flush_delay();
        self.config.store(Arc::clone(config));
        if config.compaction.is_enabled {
            self.directory.register_with_cleaner(self);
        } else {
            self.directory.unregister_from_cleaner(self.key);
        }
    }

    /// Notes that a file in the log's directory was created or renamed, so that the next flush
    /// syncs the directory.
    pub(crate) fn mark_dir_unsynced(&self) {
        self.is_dir_unsynced.store(true, Ordering::Release);
    }

    fn build_journal_state(
        &self,
        durable: &DurabilityState,
        view: &LogView,
        is_dirty: bool,
    ) -> LogState {
        LogState {
            topic: Arc::clone(&self.topic),
            recovery_point: durable.synced.end,
            log_end: view.log_end,
            log_start: view.log_start,
            // A truncation may end below it, and later records at those offsets are not committed.
            high_watermark: durable.high_watermark.min(view.log_end),
            last_epoch: view.last_epoch(),
            active_base: view.active_base(),
            active_size: view.active.size,
            is_dirty,
        }
    }

    /// Marks the log dirty and counts a write. This must succeed before any byte is written.
    /// Returns the number of writes begun so far.
    pub(crate) fn begin_write(self: &Arc<Self>) -> io::Result<u64> {
        let mut durable = self.lock();
        if !durable.is_dirty {
            let state = self.build_journal_state(&durable, &self.view.load(), true);
            durable.dirty_record_number = self.directory.journal.put(self.key, state)?;
            durable.is_dirty = true;
        }
        self.start_flush_timer(&mut durable);
        durable.writes += 1;
        Ok(durable.writes)
    }

    /// Starts the timer that flushes a dirty log. Does nothing if the timer is already running.
    fn start_flush_timer(self: &Arc<Self>, durable: &mut DurabilityState) {
        if !durable.is_settling {
            durable.is_settling = true;
            let due = self.directory.now().saturating_add(durable.flush_delay);
            self.directory
                .queue
                .set_timer(due, TimerAction::Settle(Arc::downgrade(self)));
        }
    }

    /// Records a truncation, and lowers the flushed and synced offsets to the new log end. `view`
    /// is the new view, not yet published.
    ///
    /// This writes a journal record that marks the log dirty. On success, the caller must post the
    /// job that truncates the files with [`LogShared::post_already_counted_job`]. That job syncs
    /// the journal record before it touches a segment. After an error, nothing has changed.
    pub(crate) fn begin_truncation(self: &Arc<Self>, view: &LogView) -> io::Result<()> {
        let mut durable = self.lock();
        let before = durable.synced;
        durable.synced = before.clamped_to(view);
        let state = self.build_journal_state(&durable, view, true);
        match self.directory.journal.put(self.key, state) {
            Ok(mark) => durable.dirty_record_number = mark,
            Err(error) => {
                durable.synced = before;
                return Err(error);
            }
        }
        durable.stable_end = durable.stable_end.min(view.log_end);
        durable.flushed = durable.flushed.clamped_to(view);
        durable.generation = view.generation;
        durable.journaled = durable.synced.end;
        durable.is_dirty = true;
        self.start_flush_timer(&mut durable);
        // Count the truncation's file job as pending now. Otherwise the flush timer could mark the
        // log clean before the job is posted.
        self.home.jobs.fetch_add(1, Ordering::AcqRel);
        Ok(())
    }

    /// Writes the log's current offsets to the journal, without changing its dirty flag.
    pub(crate) fn write_journal_record(&self) -> io::Result<()> {
        let durable = self.lock();
        let state = self.build_journal_state(&durable, &self.view.load(), durable.is_dirty);
        self.directory.journal.put(self.key, state)?;
        Ok(())
    }

    /// Asks the I/O thread to flush the log by syncing its own files, instead of copying its new
    /// batches to the write-ahead log.
    pub(crate) fn request_sync(self: &Arc<Self>) {
        self.is_sync_due.store(true, Ordering::Release);
        self.request_flush();
    }

    /// Asks the I/O thread to make all appended records durable. It may use the write-ahead log
    /// instead of syncing the log's own files.
    pub(crate) fn request_flush(self: &Arc<Self>) {
        if !self.is_flush_queued.swap(true, Ordering::AcqRel) {
            self.directory.queue.push_flush(Arc::clone(self));
        }
    }

    /// Asks for a sync for which no client waits, such as one that lets the log's file descriptor be
    /// closed.
    pub(crate) fn request_low_priority_flush(self: &Arc<Self>) {
        if !self
            .is_low_priority_flush_queued
            .swap(true, Ordering::AcqRel)
        {
            self.directory
                .queue
                .push_low_priority_flush(Arc::clone(self));
        }
    }

    /// Raises a low-priority flush request to normal priority. Returns true if the caller must add
    /// the log to the normal flush queue.
    pub(crate) fn promote_low_priority_flush(&self) -> bool {
        self.is_low_priority_flush_queued
            .store(false, Ordering::Release);
        self.is_sync_due.store(true, Ordering::Release);
        !self.is_flush_queued.swap(true, Ordering::AcqRel)
    }

    /// Schedules the retry of a failed flush. Further flushes that fail before the timer fires
    /// share that retry.
    pub(crate) fn schedule_flush_retry(self: Arc<Self>) {
        if !self.is_flush_postponed.swap(true, Ordering::AcqRel) {
            let log = Arc::clone(&self);
            self.directory
                .run_after(TRANSIENT_ERROR_RETRY_DELAY, move |_| {
                    log.is_flush_postponed.store(false, Ordering::Release);
                    log.request_sync();
                });
        }
    }

    /// Begins a flush. Returns true if the flush must sync the log's own files, and may not use the
    /// write-ahead log instead.
    ///
    /// From this call on, a new flush request queues another flush. Call this after taking the log
    /// from the flush queue and before loading the view. The view then contains the records of all
    /// earlier requests.
    pub(crate) fn begin_flush(&self) -> bool {
        // A writer that called `request_flush` while this flag was set has queued nothing, and
        // relies on this flush for its records. Clear the flag with a swap: unlike a plain store, a
        // swap has acquire semantics, so this thread sees the `LogView` that the writer published.
        self.is_flush_queued.swap(false, Ordering::AcqRel);
        self.is_sync_due.swap(false, Ordering::AcqRel)
    }

    /// Estimates how many bytes a sync would have to write. If the log has rolled since the last
    /// sync, the estimate is the full size of all unsynced segments, even if one of them is partly
    /// synced.
    pub(crate) fn unsynced_bytes(&self) -> u64 {
        let synced = self.lock().synced;
        let view = self.view.load();
        if view.active_base() == synced.base {
            return view.active.size.saturating_sub(synced.size);
        }
        let unsynced = view.segments.iter().filter(|segment| segment.is_unsynced());
        let sealed: u64 = unsynced.filter_map(|segment| segment.sealed_size()).sum();
        sealed.saturating_add(view.active.size)
    }

    /// Starts to write the active segment to disk, without waiting. This makes nothing durable, so
    /// [`LogShared::sync`] must still follow.
    pub(crate) fn start_sync(&self) -> io::Result<()> {
        let view = self.view.load_full();
        let active = view.active_segment();
        active.map_or(Ok(()), |segment| segment.file_handle().start_sync())
    }

    /// Syncs the segments, leader epochs and directory entries of `view`. Call this only on the I/O
    /// thread or one of its helper threads.
    pub(crate) fn sync(&self, view: &LogView) -> Result<(), Fault> {
        self.run_on_files(|| self.sync_files(view))
    }

    /// Runs `work` on the log's files. Call this only on the I/O thread or one of its helper
    /// threads.
    ///
    /// If `work` fails because another process has deleted the partition's directory, this method
    /// recreates the directory, flags every segment for repair and runs `work` again. It does not
    /// simply return the error, which could take the whole data directory offline.
    pub(crate) fn run_on_files(
        &self,
        mut work: impl FnMut() -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let fs = &self.home.fs;
        let result = work();
        let is_missing = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
        let is_removed = matches!(&result, Err(Fault::Call(error) | Fault::Sync(error)) if is_missing(error))
        && fs.list(&self.home.dir).is_err_and(|error| is_missing(&error))
        // Recreate the log's directory only if the data directory still has its journal file. If
        // that is missing too, the whole disk is gone.
        && fs.open(&self.directory.path.join(journal::FILE_NAME), OpenMode::Read).is_ok();
        if !is_removed || self.is_closed() {
            return result;
        }
        fs.create_dir(&self.home.dir)
            .map_err(Fault::from_io_error)?;
        self.view.load().segments.iter().for_each(|segment| {
            segment.report_suspected_damage(&"the log's directory was removed");
        });
        work()
    }

    fn sync_files(&self, view: &LogView) -> Result<(), Fault> {
        self.shorten_truncated_files(false)?;
        // Also sync the segments that retention has removed, because a power failure may undo the
        // removal. If such a segment reappeared incomplete, recovery would discard all later
        // segments.
        let removed = std::mem::take(&mut *self.removed_unsynced.lock());
        for segment in removed.iter().chain(view.segments.iter()) {
            segment.sync().map_err(Fault::Sync)?;
        }
        self.write_epoch_checkpoint_if_changed(view)?;
        if self.is_dir_unsynced.swap(false, Ordering::AcqRel) {
            let synced = self.home.fs.sync_dir(&self.home.dir);
            synced
                .map_err(Fault::from_sync_dir_error)
                .inspect_err(|_| self.mark_dir_unsynced())?;
        }
        Ok(())
    }

    /// Writes the leader epoch checkpoint if the epochs have changed. Call this before the recovery
    /// point passes the start of a new epoch, because recovery rebuilds epochs only from the
    /// batches above the recovery point.
    pub(super) fn write_epoch_checkpoint_if_changed(&self, view: &LogView) -> Result<(), Fault> {
        let written = Arc::clone(&self.lock().written_epochs);
        if Arc::ptr_eq(&written, &view.epochs) || *written == *view.epochs {
            return Ok(());
        }
        // If the log has been truncated (`generation > 0`), the journal record that marks it dirty
        // must be durable before the shortened epoch list is written. Otherwise a power failure
        // could bring the truncated records back without their epochs. The truncation's I/O job
        // syncs the journal too, but may not have done so yet.
        if view.generation > 0 && self.is_dirty_mark_unsynced() {
            self.directory.journal.sync().map_err(Fault::Sync)?;
        }
        let text = encode_epochs(&view.epochs);
        self.home
            .checksums
            .write_files_with_checksums(&[(LEADER_EPOCH_FILE, text.as_bytes())])?;
        self.lock().written_epochs = Arc::clone(&view.epochs);
        self.mark_dir_unsynced();
        Ok(())
    }

    /// Whether the journal record that marks this log dirty is still unsynced.
    pub(crate) fn is_dirty_mark_unsynced(&self) -> bool {
        let durable = self.lock();
        durable.is_dirty
            && !self
                .directory
                .journal
                .is_synced(durable.dirty_record_number)
    }

    /// Records that everything in `view` is synced, and advances the recovery point in the journal.
    /// The offsets do not advance if the log has been truncated since `view` was taken.
    ///
    /// `is_settling` means that the log's flush timer caused this flush. A timer flush also marks
    /// the log clean in the journal, provided that `view` covers all writes and truncations and
    /// that no file job is pending.
    pub(crate) fn finish_flush(
        self: &Arc<Self>,
        view: &LogView,
        is_settling: bool,
    ) -> io::Result<()> {
        let mut durable = self.lock();
        let is_first_of_segment = !durable.synced.is_inside_active_segment(view);
        if durable.generation == view.generation {
            durable.synced = FlushPosition::of(view);
            durable.flushed = durable.synced;
        }
        let now = self.view.load();
        let is_quiet = durable.writes == view.writes && durable.generation == view.generation;
        let is_clean = is_settling && durable.is_dirty && is_quiet && self.is_file_work_finished();
        let active_base = now.active_base();
        let is_segment_done = active_base <= durable.synced.end
            && (durable.journaled < active_base
                || self.journal_has_stale_active_segment(&durable, active_base));
        let mut noted = Ok(());
        // Write each new recovery point to the journal, because the synced records may get
        // acknowledged. Recovery uses that point to distinguish damage to synced records from an
        // unsynced write that a crash interrupted.
        if is_clean || is_segment_done || durable.journaled < durable.synced.end {
            let is_dirty = durable.is_dirty && !is_clean;
            let state = self.build_journal_state(&durable, &now, is_dirty);
            noted = self.directory.journal.put(self.key, state).map(|record| {
                durable.journaled = durable.synced.end;
                durable.is_dirty = is_dirty;
                // This may be the first journal record to show that the active segment has data. If
                // so, make the next flush sync the record. Otherwise the journal could show an
                // empty active segment after a crash, and the replay of the write-ahead log would
                // assume that the segment was truncated.
                if is_first_of_segment && self.directory.write_ahead.is_allowed() {
                    durable.dirty_record_number = record;
                }
            });
        }
        if is_settling {
            durable.is_settling = false;
            if durable.is_dirty {
                self.start_flush_timer(&mut durable);
            }
        }
        noted
    }

    /// Whether the log's journal record has the right recovery point but names an old segment as
    /// active. This happens when a clean, idle log rolls. The record must then be updated, because
    /// the cleaner may rewrite the old segment.
    fn journal_has_stale_active_segment(
        &self,
        durable: &DurabilityState,
        active_base: Offset,
    ) -> bool {
        let is_idle = durable.journaled == active_base;
        let journaled = || self.directory.journal.state(self.key);
        is_idle && journaled().is_some_and(|state| state.active_base < active_base)
    }

    /// Whether the log has changed after it was opened, or has pending file work. A new leader
    /// epoch that has no records yet does not count as a change, because the journal stores that
    /// epoch.
    pub(crate) fn has_changed_since_open(&self, view: &LogView) -> bool {
        let durable = self.lock();
        let is_written = durable.is_dirty || durable.writes > 0 || durable.generation > 0;
        let with_records = |epochs: &EpochCache| {
            let mut epochs = epochs.clone();
            epochs.truncate_from_end(view.log_end);
            epochs
        };
        is_written
            || with_records(&view.epochs) != with_records(&durable.written_epochs)
            || !self.is_file_work_finished()
            || self.is_dir_unsynced.load(Ordering::Acquire)
    }

    /// Writes the log's final journal record, after everything was synced. The record marks the log
    /// as dirty if changes to its files are unfinished, or if `is_ready` is false, as it is during
    /// a truncation or after a failed write that could not be undone.
    pub(crate) fn write_final_journal_record(
        &self,
        view: &LogView,
        is_ready: bool,
    ) -> io::Result<()> {
        let mut durable = self.lock();
        durable.synced = FlushPosition::of(view);
        durable.flushed = durable.synced;
        durable.is_dirty = !is_ready || !self.is_file_work_finished();
        let state = self.build_journal_state(&durable, view, durable.is_dirty);
        self.directory.journal.put(self.key, state)?;
        Ok(())
    }

    /// Queues `job` for the I/O thread. The job counts as pending in
    /// [`LogShared::pending_job_count`] until it has run.
    pub(crate) fn post_job(
        self: &Arc<Self>,
        job: impl FnOnce(&Arc<Directory>, &Arc<Self>) + Send + 'static,
    ) {
        self.home.jobs.fetch_add(1, Ordering::AcqRel);
        self.post_already_counted_job(job);
    }

    /// Posts a job that the caller has already added to the log's count of pending jobs.
    pub(super) fn post_already_counted_job(
        self: &Arc<Self>,
        job: impl FnOnce(&Arc<Directory>, &Arc<Self>) + Send + 'static,
    ) {
        let shared = Arc::clone(self);
        self.directory
            .queue
            .push_exclusive_job(Box::new(move |directory| {
                job(directory, &shared);
                shared.decrement_pending_jobs();
            }));
    }

    /// Schedules the retry of a job. The job counts as pending until the retry has run.
    pub(crate) fn schedule_job_retry(
        self: &Arc<Self>,
        job: impl FnOnce(&Arc<Directory>, &Arc<Self>) + Send + 'static,
    ) {
        self.home.jobs.fetch_add(1, Ordering::AcqRel);
        self.retries.fetch_add(1, Ordering::AcqRel);
        let shared = Arc::clone(self);
        self.directory
            .run_after(TRANSIENT_ERROR_RETRY_DELAY, move |directory| {
                shared.retries.fetch_sub(1, Ordering::AcqRel);
                job(directory, &shared);
                shared.decrement_pending_jobs();
            });
    }

    /// Whether a file job of this log is waiting for a retry. Call this only on the I/O thread or
    /// one of its helper threads.
    pub(crate) fn has_job_awaiting_retry(&self) -> bool {
        self.retries.load(Ordering::Acquire) > 0
    }

    fn is_file_work_finished(&self) -> bool {
        self.pending_job_count() == 0 && self.tails.lock().is_empty()
    }

    /// The number of pending file jobs.
    pub(crate) fn pending_job_count(&self) -> usize {
        self.home.jobs.load(Ordering::Acquire)
    }
}
