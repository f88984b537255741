//! The part of an open log that its I/O thread may touch: the view, and what is known to be on stable storage.
//!
//! - S1: `synced <= flushed <= log_end`. Everything below `synced` is durable in the log's own files, and the rest below `flushed` is
//!   durable in the write-ahead log.
//! - The journal says dirty before the first unsynced write ([`LogShared::begin_write`]), and clean only when every
//!   write begun has been covered by a sync ([`LogShared::finish_flush`]). Both happen under one short lock, so no
//!   write can slip in between.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_platform::sync::Mutex;

use super::LogConfig;
use crate::checkpoint::{LEADER_EPOCH_FILE, encode_epochs};
use crate::compact::desk::Desk;
use crate::directory::queue::Later;
use crate::directory::{Directory, Fault, RETRY_AFTER};
use crate::epoch_cache::EpochCache;
use crate::fs::{File as _, OpenMode};
use crate::ids::Offset;
use crate::journal::{self, LogKey, LogState};
use crate::segment::file::SegmentFile;
use crate::segment::{Home, Segment};
use crate::view::LogView;

mod extension;

pub(crate) use extension::Extension;

#[derive(Debug)]
pub(crate) struct LogShared {
    pub(crate) key: LogKey,
    pub(crate) topic: Arc<str>,
    pub(crate) home: Arc<Home>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) view: Arc<ArcSwap<LogView>>,
    /// Where the writer and the cleaner meet.
    pub(crate) desk: Desk,
    config: ArcSwap<LogConfig>,
    durable: Mutex<Durable>,
    is_flush_queued: AtomicBool,
    /// Whether the next flush must sync the log's own files, instead of using the write-ahead log.
    is_sync_due: AtomicBool,
    is_unhurried_flush_queued: AtomicBool,
    /// Whether a timer will repeat a flush that met a shortage.
    is_flush_postponed: AtomicBool,
    are_names_unsynced: AtomicBool,
    /// File jobs that met a shortage and wait for another try.
    retries: AtomicUsize,
    /// Files that are longer than their segment since a truncation.
    tails: Mutex<Vec<Tail>>,
    /// Segments that retention took away with writes that no sync has covered.
    leaving: Mutex<Vec<Arc<Segment>>>,
    is_closed: AtomicBool,
}

/// What lies behind the cut of a segment, to be taken off when nobody reads it any more.
#[derive(Debug)]
pub(crate) struct Tail {
    pub(crate) segment: Arc<Segment>,
    /// The segment may leave the log, and its file may lose its name, before the tail is taken off.
    pub(crate) file: Arc<SegmentFile>,
    pub(crate) size: u64,
    /// The segment as views before the cut know it: when it is gone, so are their ranges.
    pub(crate) before: Weak<Segment>,
}

impl Tail {
    /// A file that somebody else has removed has no tail left, and must not hold up the log's flushes.
    fn take_off(&self) -> Result<(), Fault> {
        match self.file.cut(self.size) {
            Err(Fault::Call(error) | Fault::OutOfResources(error))
                if self.segment.is_gone(&error) =>
            {
                Ok(())
            }
            result => result,
        }
    }
}

/// What is on stable storage, and what the journal says of it.
#[derive(Debug)]
struct Durable {
    /// What acknowledgements wait for.
    flushed: Reach,
    /// What the recovery point may say.
    synced: Reach,
    generation: u64,
    /// Writes begun since the log was opened.
    writes: u64,
    is_dirty: bool,
    /// A journal record that says so. It is synced before a flush is announced.
    dirty_mark: u64,
    /// The recovery point in the journal.
    journaled: Offset,
    high_watermark: Offset,
    /// The end of what is decided for good: high watermark, and the first open transaction.
    stable_end: Offset,
    written_epochs: Arc<EpochCache>,
    settle_after: Duration,
    is_settling: bool,
}

/// What [`LogShared::new`] starts from.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) view: LogView,
    /// What the checkpoint holds: not what the view does, where that had to be found in the batches.
    pub(crate) written_epochs: Arc<EpochCache>,
    pub(crate) flushed: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) is_dirty: bool,
    pub(crate) config: Arc<LogConfig>,
}

/// How far a flush has reached: the log end, and the base offset and size of the active segment.
#[derive(Clone, Copy, Debug)]
struct Reach {
    end: Offset,
    base: Offset,
    size: u64,
}

impl Reach {
    fn of(view: &LogView) -> Self {
        Self {
            end: view.log_end,
            base: view.active_base(),
            size: view.active.size,
        }
    }

    /// Whether it covers some bytes of the view's active segment.
    fn is_inside_active(self, view: &LogView) -> bool {
        self.base == view.active_base() && self.size > 0
    }

    /// What is left after the truncation that `view` shows.
    fn within(self, view: &LogView) -> Self {
        let (base, size) = (self.base, self.size).min((view.active_base(), view.active.size));
        let end = self.end.min(view.log_end);
        Self { end, base, size }
    }
}

impl Drop for LogShared {
    fn drop(&mut self) {
        self.directory.open_files.remove_log();
    }
}

impl LogShared {
    pub(crate) fn new(
        key: LogKey,
        topic: Arc<str>,
        home: Arc<Home>,
        directory: Arc<Directory>,
        opened: Opened,
    ) -> Self {
        let synced = Reach {
            end: opened.flushed,
            ..Reach::of(&opened.view)
        };
        let durable = Durable {
            flushed: synced,
            synced,
            generation: opened.view.generation,
            writes: opened.view.writes,
            is_dirty: opened.is_dirty,
            dirty_mark: 0,
            journaled: opened.flushed,
            high_watermark: opened.high_watermark,
            // The writer has not said yet what is open.
            stable_end: Offset::ZERO,
            written_epochs: opened.written_epochs,
            settle_after: opened.config.flush.settle_after(),
            is_settling: false,
        };
        directory.open_files.add_log();
        Self {
            key,
            topic,
            home,
            directory,
            view: Arc::new(ArcSwap::from_pointee(opened.view)),
            desk: Desk::default(),
            config: ArcSwap::new(opened.config),
            durable: Mutex::new(durable),
            is_flush_queued: AtomicBool::new(false),
            is_sync_due: AtomicBool::new(false),
            is_unhurried_flush_queued: AtomicBool::new(false),
            is_flush_postponed: AtomicBool::new(false),
            are_names_unsynced: AtomicBool::new(false),
            retries: AtomicUsize::new(0),
            tails: Mutex::default(),
            leaving: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Whether the writer is gone and the journal has its last word: nothing more may be written of this log.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        // Where no cleaner runs, nobody else would take it off the list.
        self.directory.remove_compacted(self.key);
        self.directory.holdups.forget_log(self.key);
        // A queued job may keep this value for a while, and these would keep their descriptors.
        self.tails.lock().clear();
        self.leaving.lock().clear();
    }

    pub(crate) fn add_tail(&self, tail: Tail) {
        self.tails.lock().push(tail);
    }

    /// These segments leave the log's front. To be called before the view shows it.
    pub(crate) fn add_leaving(&self, segments: &[Arc<Segment>]) {
        let unsynced = segments.iter().filter(|segment| segment.is_unsynced());
        self.leaving.lock().extend(unsynced.cloned());
    }

    /// Shortens the files that nobody reads as they were before a cut; all of them if the log is being closed.
    pub(crate) fn take_tails_off(&self, is_closing: bool) -> Result<(), Fault> {
        let mut tails = self.tails.lock();
        while let Some(at) = tails
            .iter()
            .position(|tail| is_closing || tail.before.strong_count() == 0)
        {
            // In order: a longer cut that comes after a shorter one would make the file longer again.
            if let Some(tail) = tails.get(at) {
                tail.take_off()?;
            }
            // Only now: one that passes is done again.
            tails.remove(at);
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Durable> {
        self.durable.lock()
    }

    /// Everything below is on stable storage.
    pub(crate) fn flushed(&self) -> Offset {
        self.lock().flushed.end
    }

    pub(crate) fn note_high_watermark(&self, high_watermark: Offset, stable_end: Offset) {
        let mut durable = self.lock();
        durable.high_watermark = high_watermark;
        durable.stable_end = stable_end;
    }

    /// The end of what the cleaner may look at: what is decided for good, and what no recovery would scan again, as far as
    /// the journal has heard.
    pub(crate) fn stable_end(&self) -> Offset {
        let durable = self.lock();
        durable.stable_end.min(durable.journaled)
    }

    pub(crate) fn config(&self) -> Arc<LogConfig> {
        self.config.load_full()
    }

    pub(crate) fn set_config(self: &Arc<Self>, config: &Arc<LogConfig>) {
        self.lock().settle_after = config.flush.settle_after();
        self.config.store(Arc::clone(config));
        if config.compaction.is_enabled {
            self.directory.add_compacted(self);
        } else {
            self.directory.remove_compacted(self.key);
        }
    }

    /// A name in the log's directory was made or changed: the next flush syncs the directory.
    pub(crate) fn names_changed(&self) {
        self.are_names_unsynced.store(true, Ordering::Release);
    }

    fn state(&self, durable: &Durable, view: &LogView, is_dirty: bool) -> LogState {
        LogState {
            topic: Arc::clone(&self.topic),
            recovery_point: durable.synced.end,
            log_end: view.log_end,
            log_start: view.log_start,
            high_watermark: durable.high_watermark,
            last_epoch: view.last_epoch(),
            active_base: view.active_base(),
            active_size: view.active.size,
            is_dirty,
        }
    }

    /// Must succeed before the first byte of a write; returns the number of writes begun.
    pub(crate) fn begin_write(self: &Arc<Self>) -> io::Result<u64> {
        let mut durable = self.lock();
        if !durable.is_dirty {
            let state = self.state(&durable, &self.view.load(), true);
            durable.dirty_mark = self.directory.journal.put(self.key, state)?;
            durable.is_dirty = true;
        }
        self.arm(&mut durable);
        durable.writes += 1;
        Ok(durable.writes)
    }

    /// Sees to it that a dirty log is flushed some time.
    fn arm(self: &Arc<Self>, durable: &mut Durable) {
        if !durable.is_settling {
            durable.is_settling = true;
            let due = self.directory.now().saturating_add(durable.settle_after);
            self.directory
                .queue
                .at(due, Later::Settle(Arc::downgrade(self)));
        }
    }

    /// The log now ends at `end`, and what was flushed above is void. `generation` is that of the next view.
    ///
    /// Journaled as dirty: the record is synced before any file is touched. Nothing has changed if the journal does not take
    /// it; otherwise [`LogShared::post_counted`] must follow.
    pub(crate) fn begin_truncation(self: &Arc<Self>, view: &LogView) -> io::Result<()> {
        let mut durable = self.lock();
        let before = durable.synced;
        durable.synced = before.within(view);
        let state = self.state(&durable, view, true);
        match self.directory.journal.put(self.key, state) {
            Ok(mark) => durable.dirty_mark = mark,
            Err(error) => {
                durable.synced = before;
                return Err(error);
            }
        }
        durable.stable_end = durable.stable_end.min(view.log_end);
        durable.flushed = durable.flushed.within(view);
        durable.generation = view.generation;
        durable.journaled = durable.synced.end;
        durable.is_dirty = true;
        self.arm(&mut durable);
        // Counted before the view is shown: a timer must not mark the log clean while its job is not posted yet.
        self.home.jobs.fetch_add(1, Ordering::AcqRel);
        Ok(())
    }

    /// Writes the current positions to the journal, dirty or clean as they are.
    pub(crate) fn journal(&self) -> io::Result<()> {
        let durable = self.lock();
        let state = self.state(&durable, &self.view.load(), durable.is_dirty);
        self.directory.journal.put(self.key, state)?;
        Ok(())
    }

    /// Asks the I/O thread for a flush that syncs the log's own files.
    pub(crate) fn request_sync(self: &Arc<Self>) {
        self.is_sync_due.store(true, Ordering::Release);
        self.request_flush();
    }

    /// Asks the I/O thread to make everything that the view holds durable, in the quickest way.
    pub(crate) fn request_flush(self: &Arc<Self>) {
        if !self.is_flush_queued.swap(true, Ordering::AcqRel) {
            self.directory.queue.flush(Arc::clone(self));
        }
    }

    /// Asks for a flush that nobody waits for, so that the log's file can be closed.
    pub(crate) fn request_unhurried_flush(self: &Arc<Self>) {
        if !self.is_unhurried_flush_queued.swap(true, Ordering::AcqRel) {
            self.directory.queue.flush_unhurried(Arc::clone(self));
        }
    }

    /// Turns that request into an ordinary one. Returns whether the caller has to queue it.
    pub(crate) fn promote_unhurried_flush(&self) -> bool {
        self.is_unhurried_flush_queued
            .store(false, Ordering::Release);
        self.is_sync_due.store(true, Ordering::Release);
        !self.is_flush_queued.swap(true, Ordering::AcqRel)
    }

    /// Asks for a flush after a pause. One timer serves all flushes that fail until it goes off.
    pub(crate) fn request_flush_later(self: Arc<Self>) {
        if !self.is_flush_postponed.swap(true, Ordering::AcqRel) {
            let log = Arc::clone(&self);
            self.directory.after(RETRY_AFTER, move |_| {
                log.is_flush_postponed.store(false, Ordering::Release);
                log.request_sync();
            });
        }
    }

    /// Begins a flush, and returns whether it must sync the log's own files. Requests that come later queue another flush, so the
    /// log must have left the queue, and the flush must load its view afterwards.
    pub(crate) fn take_for_flush(&self) -> bool {
        // A swap, so that the view of every request that found this flush queued is seen.
        self.is_flush_queued.swap(false, Ordering::AcqRel);
        self.is_sync_due.swap(false, Ordering::AcqRel)
    }

    /// About how many bytes a sync would have to write. After a roll, that includes all of every segment that is not synced.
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

    /// Starts the write-back of the active segment. [`LogShared::sync`] must still follow.
    pub(crate) fn start_sync(&self) -> io::Result<()> {
        let view = self.view.load_full();
        let active = view.active_segment();
        active.map_or(Ok(()), |segment| segment.lasting_file().start_sync())
    }

    /// Brings everything in `view` to stable storage: segments, names, epochs. On the I/O thread, or a thread of its group.
    pub(crate) fn sync(&self, view: &LogView) -> Result<(), Fault> {
        self.in_directory(|| self.sync_files(view))
    }

    /// Does some file work. If somebody has removed the log's directory, it makes the directory again, marks every segment as suspect
    /// and repeats the work, so that the other logs on the disk stay online. On the I/O thread only.
    pub(crate) fn in_directory(
        &self,
        mut work: impl FnMut() -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let (fs, result) = (&self.home.fs, work());
        let is_missing = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
        let is_removed = matches!(&result, Err(Fault::Call(error) | Fault::Sync(error)) if is_missing(error))
        && fs.list(&self.home.dir).is_err_and(|error| is_missing(&error))
        // Otherwise the whole disk is gone.
        && fs.open(&self.directory.path.join(journal::FILE_NAME), OpenMode::Read).is_ok();
        if !is_removed || self.is_closed() {
            return result;
        }
        fs.create_dir(&self.home.dir).map_err(Fault::of_call)?;
        self.view
            .load()
            .segments
            .iter()
            .for_each(|segment| segment.suspect(&"the log's directory was removed"));
        work()
    }

    fn sync_files(&self, view: &LogView) -> Result<(), Fault> {
        self.take_tails_off(false)?;
        // A power cut may bring back what retention took. With a hole at its end, recovery would take all behind it for lost.
        let leaving = std::mem::take(&mut *self.leaving.lock());
        for segment in leaving.iter().chain(view.segments.iter()) {
            segment.sync().map_err(Fault::Sync)?;
        }
        self.write_epochs(view)?;
        if self.are_names_unsynced.swap(false, Ordering::AcqRel) {
            let synced = self.home.fs.sync_dir(&self.home.dir);
            synced
                .map_err(Fault::of_sync_dir)
                .inspect_err(|_| self.names_changed())?;
        }
        Ok(())
    }

    /// Epochs reach the file before the recovery point passes them; recovery finds later ones in the batches.
    pub(super) fn write_epochs(&self, view: &LogView) -> Result<(), Fault> {
        let written = Arc::clone(&self.lock().written_epochs);
        if Arc::ptr_eq(&written, &view.epochs) || *written == *view.epochs {
            return Ok(());
        }
        // A flush may overtake the job of a truncation. Without the journal's record, a power cut would bring the truncated
        // records back without their epochs.
        if view.generation > 0 && self.is_mark_unsynced() {
            self.directory.journal.sync().map_err(Fault::Sync)?;
        }
        let text = encode_epochs(&view.epochs);
        self.home
            .checksums
            .write(&[(LEADER_EPOCH_FILE, text.as_bytes())])?;
        self.lock().written_epochs = Arc::clone(&view.epochs);
        self.names_changed();
        Ok(())
    }

    /// Whether the mark that makes recovery look at this log is not yet on stable storage.
    pub(crate) fn is_mark_unsynced(&self) -> bool {
        let durable = self.lock();
        durable.is_dirty && !self.directory.journal.is_synced(durable.dirty_mark)
    }

    /// Takes note that everything in `view` is synced.
    ///
    /// With `is_settling`, marks the log clean in the journal if nothing was written meanwhile.
    pub(crate) fn finish_flush(
        self: &Arc<Self>,
        view: &LogView,
        is_settling: bool,
    ) -> io::Result<()> {
        let mut durable = self.lock();
        let is_first_of_segment = !durable.synced.is_inside_active(view);
        if durable.generation == view.generation {
            durable.synced = Reach::of(view);
            durable.flushed = durable.synced;
        }
        let now = self.view.load();
        let is_quiet = durable.writes == view.writes && durable.generation == view.generation;
        let is_clean = is_settling && durable.is_dirty && is_quiet && self.has_no_file_work();
        let active_base = now.active_base();
        let is_segment_done = active_base <= durable.synced.end
            && (durable.journaled < active_base || self.is_behind(&durable, active_base));
        let mut noted = Ok(());
        // Recovery must know of every sync to tell damage from a torn tail, because an acknowledgement may rest on it.
        if is_clean || is_segment_done || durable.journaled < durable.synced.end {
            let is_dirty = durable.is_dirty && !is_clean;
            let state = self.state(&durable, &now, is_dirty);
            noted = self.directory.journal.put(self.key, state).map(|record| {
                durable.journaled = durable.synced.end;
                durable.is_dirty = is_dirty;
                // A replay needs this record to tell that the segment's entries do not precede a truncation.
                if is_first_of_segment && self.directory.write_ahead.is_allowed() {
                    durable.dirty_mark = record;
                }
            });
        }
        if is_settling {
            durable.is_settling = false;
            if durable.is_dirty {
                self.arm(&mut durable);
            }
        }
        noted
    }

    /// Whether the journal names an earlier segment as the active one, although it has heard of all below `active_base`: an
    /// idle log, clean as it is, has begun another. The cleaner may change what the journal still describes.
    fn is_behind(&self, durable: &Durable, active_base: Offset) -> bool {
        let is_idle = durable.journaled == active_base;
        let journaled = || self.directory.journal.state(self.key);
        is_idle && journaled().is_some_and(|state| state.active_base < active_base)
    }

    /// Whether the log's files say less than `view`. A leader epoch without a record is in the journal, too.
    pub(crate) fn has_changed(&self, view: &LogView) -> bool {
        let durable = self.lock();
        let is_written = durable.is_dirty || durable.writes > 0 || durable.generation > 0;
        let with_records = |epochs: &EpochCache| {
            let mut epochs = epochs.clone();
            epochs.truncate_from_end(view.log_end);
            epochs
        };
        is_written
            || with_records(&view.epochs) != with_records(&durable.written_epochs)
            || !self.has_no_file_work()
            || self.are_names_unsynced.load(Ordering::Acquire)
    }

    /// The writer's last word: everything is on stable storage. Not clean if file work is left undone.
    pub(crate) fn finish_close(&self, view: &LogView, is_ready: bool) -> io::Result<()> {
        let mut durable = self.lock();
        durable.synced = Reach::of(view);
        durable.flushed = durable.synced;
        durable.is_dirty = !is_ready || !self.has_no_file_work();
        let state = self.state(&durable, view, durable.is_dirty);
        self.directory.journal.put(self.key, state)?;
        Ok(())
    }

    /// Posts a job on the log's files; [`LogShared::jobs`] counts it until it is done.
    pub(crate) fn post(
        self: &Arc<Self>,
        job: impl FnOnce(&Arc<Directory>, &Arc<Self>) + Send + 'static,
    ) {
        self.home.jobs.fetch_add(1, Ordering::AcqRel);
        self.post_counted(job);
    }

    /// Posts a job that is counted already.
    pub(super) fn post_counted(
        self: &Arc<Self>,
        job: impl FnOnce(&Arc<Directory>, &Arc<Self>) + Send + 'static,
    ) {
        let shared = Arc::clone(self);
        self.directory.queue.post(Box::new(move |directory| {
            job(directory, &shared);
            shared.finish_job();
        }));
    }

    /// Does a job that may be done again some time later; until then it counts as not done.
    pub(crate) fn post_again(
        self: &Arc<Self>,
        job: impl FnOnce(&Arc<Directory>, &Arc<Self>) + Send + 'static,
    ) {
        self.home.jobs.fetch_add(1, Ordering::AcqRel);
        self.retries.fetch_add(1, Ordering::AcqRel);
        let shared = Arc::clone(self);
        self.directory.after(RETRY_AFTER, move |directory| {
            shared.retries.fetch_sub(1, Ordering::AcqRel);
            job(directory, &shared);
            shared.finish_job();
        });
    }

    /// Whether a job waits for another try that was posted before the one that asks. On the I/O thread only.
    pub(crate) fn has_retries(&self) -> bool {
        self.retries.load(Ordering::Acquire) > 0
    }

    fn has_no_file_work(&self) -> bool {
        self.jobs() == 0 && self.tails.lock().is_empty()
    }

    /// File jobs posted and not done.
    pub(crate) fn jobs(&self) -> usize {
        self.home.jobs.load(Ordering::Acquire)
    }
}
