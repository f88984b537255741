//! Cutting the end of a log off, or all of it.
//!
//! - The new end is visible at once; appends wait until the files are in place ([`PartitionLog::is_ready`]).
//! - A batch is removed whole or not at all, and no byte of a file that a reader may hold a range of is rewritten:
//!   the segment that holds the cut is sealed there, and the log goes on in a new file. What lies behind the cut is
//!   taken from the old file when no reader is left.
//! - The journal says "dirty" and where the log ends, durably, before a file is touched. A crash in between leaves
//!   files that recovery cuts at the next segment's base offset.
//! - Segments go from the last to the first, so that what a crash leaves is always a prefix.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_platform::sync::Mutex;

use super::files::{self, Rebuilt, RemovedSegment};
use super::shared::Tail;
use super::snapshots::Snapshots;
use super::{Growing, LogShared, PartitionLog, Phase, aside, index_limits};
use crate::directory::events::LogEvent;
use crate::directory::{Directory, Fault, is_shortage};
use crate::ids::Offset;
use crate::index::{OffsetEntry, SegmentIndex};
use crate::producer_state::ProducerStates;
use crate::segment::checked::{CheckedReader, Expected};
use crate::segment::scan::{HeaderScan, ScanError};
use crate::segment::{Home, Segment, write_index_files};
use crate::time::WallMillis;
use crate::view::{LogView, ReadError};
use crate::write_ahead;

/// Where the I/O thread leaves what a truncation needs to be finished.
#[derive(Debug, Default)]
pub(crate) struct TruncationSlot {
    pub(crate) is_done: AtomicBool,
    rebuilt: Mutex<Option<Rebuilt>>,
}

impl TruncationSlot {
    pub(super) fn take_rebuilt(&self) -> Option<Rebuilt> {
        self.rebuilt.lock().take()
    }

    fn finish(&self, rebuilt: Rebuilt) {
        *self.rebuilt.lock() = Some(rebuilt);
        self.is_done.store(true, Ordering::Release);
    }
}

/// A segment that goes on being read below the cut.
#[derive(Debug)]
struct CutSegment {
    segment: Arc<Segment>,
    index: SegmentIndex,
    /// The segment as views before the cut know it.
    before: Weak<Segment>,
    size: u64,
}

/// The file work of one truncation.
#[derive(Debug)]
struct Truncation {
    removed: Vec<RemovedSegment>,
    cut: Option<CutSegment>,
    view: Arc<LogView>,
    slot: Arc<TruncationSlot>,
    delete_after: Duration,
    now: WallMillis,
    producer_expiry: Duration,
    /// Whether the records that are cut off are set aside rather than deleted.
    sets_aside: bool,
    /// The producers from before the cut. Freeing them may take long, so the I/O thread does that.
    outdated: Option<(ProducerStates, Snapshots)>,
}

/// Why a log could not be truncated.
#[derive(Debug, thiserror::Error)]
pub enum TruncateError {
    /// Files of another truncation, or of cleaned segments, are being put in place: try again after
    /// `LogEvent::FilesReady`.
    #[error("an earlier truncation or compaction is still replacing files")]
    Truncating,
    /// The disk is full, or there are no descriptors or no memory left: try again later.
    #[error("out of disk space, file descriptors or memory")]
    Shortage,
    /// The batch at the cut can not be found.
    #[error("cannot read segment {base}")]
    Segment {
        /// The segment's base offset.
        base: Offset,
        /// What was found.
        source: ScanError,
    },
    /// The journal did not take the new positions.
    #[error("cannot write to the partition journal")]
    Journal {
        /// What it said.
        source: std::io::Error,
    },
}

impl PartitionLog {
    /// Removes every batch that holds an offset at or above `target`, and forgets the leader epochs that begin there.
    /// Returns the new log end, which is the end of the last batch that is left: `target`, or less where a batch held it or
    /// compaction has removed what lay before it.
    ///
    /// At or above the log end no batch is removed, but epochs are: a leader that failed at once may have left one.
    /// Below the log start everything goes.
    ///
    /// # Errors
    /// [`TruncateError`]; the log is then unchanged.
    pub fn truncate_to(
        &mut self,
        target: Offset,
        now: WallMillis,
    ) -> Result<Offset, TruncateError> {
        self.cut_to(target, now, false)
            .map_err(|error| self.judged(error))
    }

    /// Like [`PartitionLog::truncate_to`], but keeps the records that are cut off for a day, in files that end with `.aside`.
    ///
    /// # Errors
    /// [`TruncateError`]; the log is then unchanged.
    pub fn truncate_and_set_aside(
        &mut self,
        target: Offset,
        now: WallMillis,
    ) -> Result<Offset, TruncateError> {
        self.cut_to(target, now, true)
            .map_err(|error| self.judged(error))
    }

    fn cut_to(
        &mut self,
        target: Offset,
        now: WallMillis,
        sets_aside: bool,
    ) -> Result<Offset, TruncateError> {
        self.check_truncatable()?;
        if target >= self.bounds.log_end {
            if Arc::make_mut(&mut self.epochs).truncate_from_end(target) {
                self.publish();
            }
            return Ok(self.bounds.log_end);
        }
        if target < self.bounds.log_start {
            self.begin_anew(target, target, now, sets_aside)?;
            return Ok(target);
        }
        let view = self.shared.view.load_full();
        let at = view.segment_at(target);
        let Some(visible) = view.visible(at) else {
            return Ok(self.bounds.log_end);
        };
        let fault = |source| {
            visible.segment.judge(&source);
            TruncateError::Segment {
                base: visible.base(),
                source,
            }
        };
        let (position, new_end) = find_cut(view.expected(at, visible), target).map_err(fault)?;
        if new_end <= self.bounds.log_start {
            // Nothing that may be read is left: the batch at the cut holds the log start too.
            let start = self.bounds.log_start;
            self.begin_anew(start, start, now, sets_aside)?;
            return Ok(start);
        }
        let cut = if position > 0 {
            Some(
                self.cut_segment(&view, at, position, new_end)
                    .map_err(fault)?,
            )
        } else {
            None
        };
        let kept = view.segments.iter().take(at).cloned();
        let kept: Vec<_> = kept
            .chain(cut.iter().map(|cut| Arc::clone(&cut.segment)))
            .collect();
        let removed = view
            .segments
            .get(if cut.is_some() { at + 1 } else { at }..)
            .unwrap_or_default();
        self.go_on_behind((new_end, new_end), kept, removed, cut, (now, sets_aside))?;
        Ok(new_end)
    }

    /// Removes everything; the log is empty and begins at `start`.
    ///
    /// # Errors
    /// [`TruncateError`]; the log is then unchanged.
    pub fn restart_at(&mut self, start: Offset, now: WallMillis) -> Result<(), TruncateError> {
        self.begin_anew(start, start, now, false)
    }

    /// Like [`PartitionLog::restart_at`], but keeps the records for a day, in files that end with `.aside`.
    ///
    /// # Errors
    /// [`TruncateError`]; the log is then unchanged.
    pub fn restart_and_set_aside(
        &mut self,
        start: Offset,
        now: WallMillis,
    ) -> Result<(), TruncateError> {
        self.begin_anew(start, start, now, true)
    }

    /// Removes everything; the log is empty and begins at `start`, in a segment that begins at `base` or above.
    pub(super) fn begin_anew(
        &mut self,
        base: Offset,
        start: Offset,
        now: WallMillis,
        sets_aside: bool,
    ) -> Result<(), TruncateError> {
        self.check_truncatable()?;
        let removed = Arc::clone(&self.segments);
        let epochs = std::mem::take(&mut self.epochs);
        let log_start = std::mem::replace(&mut self.bounds.log_start, start);
        self.go_on_behind((base, start), Vec::new(), &removed, None, (now, sets_aside))
            .map_err(|error| {
                self.epochs = epochs;
                self.bounds.log_start = log_start;
                self.judged(error)
            })
    }

    /// Tells a shortage, which passes and which the directory hears of, from what is wrong with the log.
    fn judged(&self, error: TruncateError) -> TruncateError {
        match error {
            TruncateError::Segment {
                source: ScanError::Io { source, .. },
                ..
            }
            | TruncateError::Journal { source }
                if is_shortage(&source) =>
            {
                self.shared.directory.handle(Fault::of_call(source));
                TruncateError::Shortage
            }
            error => error,
        }
    }

    fn check_truncatable(&mut self) -> Result<(), TruncateError> {
        let is_waiting = matches!(self.phase, Phase::Truncating(_)) && !self.is_ready();
        if is_waiting || self.is_swapping() {
            Err(TruncateError::Truncating)
        } else {
            Ok(())
        }
    }

    /// The segment as it is below the cut: the same file, a smaller size, and an index of what is left.
    fn cut_segment(
        &self,
        view: &LogView,
        at: usize,
        size: u64,
        end: Offset,
    ) -> Result<CutSegment, ScanError> {
        let Some(visible) = view.visible(at) else {
            return Err(ScanError::Corrupt { position: size });
        };
        let file = visible.file()?;
        let limits = index_limits(&self.config.segment);
        let kept = visible.index_below(end, limits);
        let mut index = kept.unwrap_or_else(|| SegmentIndex::new(visible.base(), limits));
        let indexed = index.offsets().last();
        let mut scan = HeaderScan::new(
            file,
            indexed.map_or(0, |entry| u64::from(entry.position)),
            size,
        );
        while let Some((position, header)) = scan.next()? {
            observe(&mut index, indexed, &header, position);
        }
        let segment = Arc::new(visible.segment.in_same_file());
        let before = Arc::downgrade(visible.segment);
        Ok(CutSegment {
            segment,
            index,
            before,
            size,
        })
    }

    /// Makes `end` the log end, with `kept` before it and a segment from `base` on behind them, and posts the removal of
    /// the rest.
    fn go_on_behind(
        &mut self,
        (base, end): (Offset, Offset),
        kept: Vec<Arc<Segment>>,
        removed: &[Arc<Segment>],
        mut cut: Option<CutSegment>,
        (now, sets_aside): (WallMillis, bool),
    ) -> Result<(), TruncateError> {
        if let Some(cut) = &mut cut {
            // Rising entries of a prefix of a good index: closing it can not fail.
            let _ = cut.index.close();
            cut.segment.seal(cut.size, &cut.index);
        }
        let mut epochs = Arc::clone(&self.epochs);
        Arc::make_mut(&mut epochs).truncate_from_end(end);
        let mut active = Growing::new(base, &self.config.segment);
        active.created = Some(now);
        let next = Arc::new(Segment::growing(base, Arc::clone(&self.shared.home), None));
        // A log that begins anew keeps nothing, even of what lay below its new start.
        let kept_end = if kept.is_empty() { Offset::ZERO } else { end };
        let transactions = self.transactions.truncated(kept_end);
        let view = Arc::new(LogView {
            log_start: self.bounds.log_start.min(end),
            log_end: end,
            epochs: Arc::clone(&epochs),
            segments: kept.into_iter().chain([next]).collect(),
            active: active.visible(),
            transactions: transactions.visible(),
            generation: self.bounds.generation + 1,
            writes: self.bounds.writes,
        });
        self.shared
            .begin_truncation(&view)
            .map_err(|source| TruncateError::Journal { source })?;
        self.bounds.log_start = view.log_start;
        self.bounds.log_end = end;
        self.bounds.generation = view.generation;
        self.segments = Arc::clone(&view.segments);
        self.epochs = epochs;
        self.active = active;
        let producers = std::mem::replace(&mut self.producers, ProducerStates::new(end));
        let snapshots = Snapshots::new(&view, &self.producers, end);
        let snapshots = std::mem::replace(&mut self.snapshots, snapshots);
        self.transactions = transactions;
        self.shared.view.store(Arc::clone(&view));
        self.forget_cleaned_above(end);
        let slot = Arc::new(TruncationSlot::default());
        self.phase = Phase::Truncating(Arc::clone(&slot));
        let truncation = Truncation {
            removed: removed
                .iter()
                .rev()
                .map(|segment| RemovedSegment::of(segment))
                .collect(),
            cut,
            view,
            slot,
            delete_after: self.config.retention.file_delete_delay,
            now,
            producer_expiry: self.config.producers.expiry,
            sets_aside,
            outdated: Some((producers, snapshots)),
        };
        self.shared
            .post_counted(move |directory, log| truncation.run(directory, log));
        Ok(())
    }
}

/// The position of the first batch that holds `target` or a later offset, and the offset at which the batch before it ends.
///
/// That offset is not where the batch begins, because compaction may have removed what lay before it. The next segment must
/// begin where this one ends, since anything else would look like lost records.
fn find_cut(expected: Expected<'_>, target: Offset) -> Result<(u64, Offset), ScanError> {
    let segment = expected.segment;
    if segment.segment.is_hole() || target <= segment.base() {
        return Ok((0, segment.base()));
    }
    let before = Offset::from_wire(target.get() - 1).unwrap_or_default();
    let mut reader =
        CheckedReader::new(expected, segment.file()?, segment.anchor(before), 16 << 10);
    loop {
        let place = reader.place();
        if reader
            .next()?
            .is_none_or(|batch| batch.header().last_offset() >= target)
        {
            reader.finish()?;
            return Ok((place.position(), place.offset()));
        }
    }
}

/// Shows a batch to an index that was taken over up to the entry `indexed`.
pub(crate) fn observe(
    index: &mut SegmentIndex,
    indexed: Option<OffsetEntry>,
    header: &crate::batch::BatchHeader,
    position: u64,
) {
    let position = u32::try_from(position).unwrap_or(u32::MAX);
    if indexed.is_some_and(|entry| position <= entry.position) {
        index.observe_tail(header);
    } else if let Err(error) = index.observe(header, position) {
        // A full index still answers: what lies behind its last entry is scanned.
        tracing::debug!(%error, "rebuilding an index");
        index.observe_tail(header);
    }
}

impl Truncation {
    fn run(mut self, directory: &Arc<Directory>, log: &Arc<LogShared>) {
        drop(self.outdated.take());
        // A log that was removed meanwhile has no files here any more, and those of its name may be another's.
        if directory.is_offline() || log.is_closed() {
            return;
        }
        // What was to be done before this must not come after it: the log goes on in files whose names an earlier job knows.
        if log.has_retries() {
            log.post_again(move |directory, log| self.run(directory, log));
            return;
        }
        let cut = self.cut.take();
        if let Err(fault) = self.put_in_place(directory, log, cut.as_ref()) {
            // Nothing was taken away that is not to go: the same work can be done again.
            self.cut = cut;
            if fault.is_passing() {
                log.post_again(move |directory, log| self.run(directory, log));
            }
            return directory.handle(fault);
        }
        files::remove_later(
            directory,
            &log.home,
            std::mem::take(&mut self.removed),
            self.delete_after,
        );
        if let Some(cut) = cut {
            log.add_tail(Tail {
                file: cut.segment.lasting_file(),
                segment: cut.segment,
                size: cut.size,
                before: cut.before,
            });
        }
        log.request_sync();
        self.finish(directory, log);
    }

    /// Finds out what the log that is left says of its producers, and lets appends go on.
    fn finish(self, directory: &Arc<Directory>, log: &Arc<LogShared>) {
        if directory.is_offline() || log.is_closed() {
            return;
        }
        let producers = files::rebuild_producers(
            &self.view,
            &log.home,
            self.now.min(log.directory.clock.confirmed()),
            self.producer_expiry,
        );
        match producers.map_err(ReadError::into_fault) {
            Ok(producers) => {
                self.slot.finish(producers);
                directory.events.partition(log.key, LogEvent::FilesReady);
            }
            Err(Ok(fault)) => {
                if fault.is_passing() {
                    log.post_again(move |directory, log| self.finish(directory, log));
                }
                directory.handle(fault);
            }
            Err(Err(error)) => {
                let reason = &error as &dyn std::error::Error;
                tracing::error!(log = %log.key, error = reason, "cannot read a log after truncating it, so it is treated as damaged");
                directory.events.partition(log.key, LogEvent::Damaged);
            }
        }
    }

    fn set_aside(
        &self,
        directory: &Directory,
        home: &Arc<Home>,
        cut: Option<&CutSegment>,
    ) -> Result<(), Fault> {
        let mut bases: Vec<_> = self.removed.iter().map(RemovedSegment::base).collect();
        if let Some(cut) = cut.filter(|_| !bases.contains(&self.view.log_end)) {
            match cut.segment.file() {
                Err(error) if cut.segment.is_gone(&error) => {}
                file => {
                    let file = file.map_err(Fault::of_call)?;
                    aside::copy_tail(home, file, (cut.size, self.view.log_end), self.now)?;
                    bases.push(self.view.log_end);
                }
            }
        }
        for segment in &self.removed {
            segment.lose_name()?;
            aside::rename(home, segment.base(), self.now)?;
        }
        aside::expire(
            directory,
            home,
            bases
                .into_iter()
                .map(|base| aside::name(base, self.now))
                .collect(),
        );
        Ok(())
    }

    fn put_in_place(
        &self,
        directory: &Arc<Directory>,
        log: &Arc<LogShared>,
        cut: Option<&CutSegment>,
    ) -> Result<(), Fault> {
        write_ahead::release(directory, log.key)?;
        if self.view.log_start == self.view.log_end {
            // The log begins anew, and a snapshot at this offset may describe another history.
            files::remove_snapshot(&log.home, self.view.log_end);
        }
        directory.journal.sync().map_err(Fault::Sync)?;
        if self.sets_aside {
            self.set_aside(directory, &log.home, cut)?;
        }
        for segment in &self.removed {
            segment.rename(&log.home)?;
        }
        files::remove_snapshots_above(&log.home, self.view.log_end)?;
        if let Some(cut) = cut {
            if let Some(before) = cut.before.upgrade() {
                before.disown_index_files();
            }
            write_index_files(&log.home, cut.segment.base(), &cut.index)?;
            cut.segment.drop_index();
        }
        let view = &self.view;
        files::keep_end(&log.home, view.segments.len(), view.active_base())?;
        log.write_epochs(view)?;
        directory.cleaned.write(directory)?;
        log.home
            .fs
            .sync_dir(&log.home.dir)
            .map_err(Fault::of_sync_dir)
    }
}
