//! Rebuilds the state of a log's producers and transactions from its files. The functions here block
//! on the disk.
//!
//! - Invariant S13: moving the log start changes no producer. The replay therefore includes the
//!   batches below the log start that are still in the segments.
//! - Nothing repairs those batches. If they are damaged, the replay starts again at the log start.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::time::Duration;

use super::files::{ignore_missing, snapshot_offsets};
use super::{Transactions, TransactionsOpenAtHole, aborted_files};
use crate::fs::{OpenMode, SequentialReader};
use crate::ids::{Offset, ProducerId};
use crate::index::AbortedTxnIndex;
use crate::producer_state::{ArrivalTimeRange, ProducerStates, ReadSnapshotError};
use crate::segment::checked::VerifyingBatchReader;
use crate::segment::scan::ScanError;
use crate::segment::visible::VisibleSegment;
use crate::segment::{FileKind, SegmentDir};
use crate::time::WallMillis;
use crate::view::{LogView, ReadError};

/// The minimum time for which a log remembers a producer that it loaded from a snapshot or segment.
/// The time runs from the file's last write, and is capped at `producer.id.expiration.ms`.
///
/// Without this minimum, a producer whose batches carry old timestamps would expire at once. An
/// hour is enough for a client to retry, and short enough that repeated restarts do not keep idle
/// producer ids alive.
const PRODUCER_RETRY_WINDOW: Duration = Duration::from_hours(1);
/// When producer state is rebuilt from the log, only the producers of this many most recent batches
/// are granted `PRODUCER_RETRY_WINDOW`. The window is measured from the segment's last write, and
/// older batches may have arrived days before that write.
const RETRY_WINDOW_BATCHES_MAX: usize = 10_000;

/// The producer and transaction state that was rebuilt from a log's files.
#[derive(Debug)]
pub(crate) struct RebuiltProducerState {
    pub(crate) producers: ProducerStates,
    pub(crate) transactions: Transactions,
    /// The offset at which the replay started: normally the offset of the loaded producer snapshot,
    /// or the first segment's base offset if no snapshot was usable.
    pub(crate) replayed_from: Offset,
}

/// Rebuilds the producer state of `view` by loading the newest usable snapshot and replaying the
/// batches after it.
pub(crate) fn rebuild_producers(
    view: &LogView,
    home: &SegmentDir,
    now: WallMillis,
    expiry: Duration,
) -> Result<RebuiltProducerState, ReadError> {
    let fault = |source| ReadError::Segment {
        base: view.log_start,
        source: ScanError::Io {
            position: 0,
            source,
        },
    };
    let snapshots = snapshot_offsets(home).map_err(fault)?;
    let loaded = load_newest_snapshot(view, home, &snapshots, now, expiry).map_err(fault)?;
    let mut replay = loaded.unwrap_or_else(|| Replay::empty(view.first_base(), expiry));
    if !replay.apply_deleted_batches(view)? {
        let dir = home.dir.display();
        tracing::warn!(%dir, "records below the log start are damaged, so the log forgets the \
            producers that have not written since");
        replay = Replay::empty(view.log_start, expiry);
    }
    replay.apply_remaining_batches(view)?;
    remove_obsolete_snapshots(home, view, &snapshots, replay.from);
    Ok(replay.finish(view.log_end))
}

/// Loads the newest snapshot from which the segments of `view` continue, with the transactions that
/// were aborted before it.
fn load_newest_snapshot(
    view: &LogView,
    home: &SegmentDir,
    snapshots: &[Offset],
    now: WallMillis,
    expiry: Duration,
) -> io::Result<Option<Replay>> {
    let dir = home.dir.display();
    let usable = view.first_base()..=view.log_end;
    for &offset in snapshots.iter().rev().filter(|it| usable.contains(it)) {
        let producers = match read_snapshot(home, offset, now, expiry) {
            Ok(producers) => producers,
            Err(ReadSnapshotError::Io(source)) => return Err(source),
            // Fall back to an earlier snapshot, which only makes the replay longer.
            Err(error) => {
                tracing::warn!(%dir, %offset, %error, "a producer snapshot can't be used, so the producers' state is rebuilt from the log");
                remove_snapshot(home, offset);
                continue;
            }
        };
        let Some(aborted) = aborted_files::load(home, view, offset)? else {
            tracing::warn!(%dir, "a transaction index is missing or damaged: reading the whole log");
            return Ok(None);
        };
        return Ok(Some(Replay {
            producers,
            aborted,
            ..Replay::empty(offset, expiry)
        }));
    }
    Ok(None)
}

fn read_snapshot(
    home: &SegmentDir,
    offset: Offset,
    now: WallMillis,
    expiry: Duration,
) -> Result<ProducerStates, ReadSnapshotError> {
    let path = home.path(offset, FileKind::ProducerSnapshot);
    let file = home.fs.open(&path, OpenMode::Read)?;
    let stat = file.stat()?;
    let received = producer_last_seen_range(home, stat.modified, expiry);
    let source = SequentialReader::new(&*file);
    ProducerStates::read_snapshot(source, stat.len, offset, received, now, expiry)
}

/// A producer expires `expiry` after it was last seen. For producers that are loaded from a file,
/// the last-seen time comes from a batch timestamp, and this returns the range to clamp it to.
/// `modified` is the file's modification time.
fn producer_last_seen_range(
    home: &SegmentDir,
    modified: WallMillis,
    expiry: Duration,
) -> ArrivalTimeRange {
    ArrivalTimeRange {
        earliest: modified.saturating_sub(expiry.saturating_sub(PRODUCER_RETRY_WINDOW)),
        // Take the later of the current time and the file's modification time. The clock may have
        // been behind at either moment, and too early a time would make the producers expire early.
        latest: home
            .wall_clock_now()
            .map_or(WallMillis::MAX, |now| now.max(modified)),
    }
}

/// Deletes obsolete producer snapshots, which were written when the log was closed on earlier
/// occasions. Keeps the snapshot at offset `used`, from which the producer state has just been
/// rebuilt. Also keeps the snapshots at segment base offsets, which are deleted together with their
/// segments.
fn remove_obsolete_snapshots(
    home: &SegmentDir,
    view: &LogView,
    snapshots: &[Offset],
    used: Offset,
) {
    for offset in snapshots.iter().copied() {
        if offset != used && !view.is_segment_base_offset(offset) {
            remove_snapshot(home, offset);
        }
    }
}

fn remove_snapshot(home: &SegmentDir, offset: Offset) {
    let path = home.path(offset, FileKind::ProducerSnapshot);
    if let Err(error) = ignore_missing(home.fs.remove(&path)) {
        tracing::warn!(path = %path.display(), %error, "could not delete a producer snapshot");
    }
}

/// The state of the producers and transactions while the batches of a log are applied to it.
struct Replay {
    from: Offset,
    expiry: Duration,
    producers: ProducerStates,
    aborted: AbortedTxnIndex,
    crossed_holes: Vec<TransactionsOpenAtHole>,
    /// The producers of the latest batches, each with the earliest time at which it counts as seen.
    recent: VecDeque<(ProducerId, WallMillis)>,
}

impl Replay {
    fn empty(from: Offset, expiry: Duration) -> Self {
        Self {
            from,
            expiry,
            producers: ProducerStates::new(from),
            aborted: AbortedTxnIndex::default(),
            crossed_holes: Vec::new(),
            recent: VecDeque::new(),
        }
    }

    /// Applies the batches below the log start. Returns false if some are damaged or missing. A
    /// transaction whose marker is among those would never end, so `self` must then be dropped.
    fn apply_deleted_batches(&mut self, view: &LogView) -> Result<bool, ReadError> {
        let offsets = self.from..view.log_start;
        for (at, visible) in segments_with(view, offsets.clone()) {
            if visible.segment.is_hole() {
                return Ok(false);
            }
            match self.apply_segment(view, at, visible, &offsets) {
                Ok(()) => {}
                Err(source) if source.is_damage() => return Ok(false),
                Err(source) => return Err(visible.on_scan_error(source)),
            }
        }
        Ok(true)
    }

    /// Applies the batches from the log start on.
    fn apply_remaining_batches(&mut self, view: &LogView) -> Result<(), ReadError> {
        let offsets = self.from.max(view.log_start)..view.log_end;
        for (at, visible) in segments_with(view, offsets.clone()) {
            if visible.segment.is_hole() {
                let end = view.segment_end_offset(at);
                let hole = TransactionsOpenAtHole::new(end, &self.producers);
                self.crossed_holes.push(hole);
            } else {
                self.apply_segment(view, at, visible, &offsets)
                    .map_err(|source| visible.on_scan_error(source))?;
            }
        }
        Ok(())
    }

    /// Applies the batches of one segment whose last offsets are in `offsets`.
    fn apply_segment(
        &mut self,
        view: &LogView,
        at: usize,
        visible: VisibleSegment<'_>,
        offsets: &Range<Offset>,
    ) -> Result<(), ScanError> {
        let home = visible.segment.home();
        let file = visible.file()?;
        let stat = file.stat().map_err(|source| ScanError::Io {
            position: 0,
            source,
        })?;
        let received = producer_last_seen_range(home, stat.modified, self.expiry);
        let producers = &mut self.producers;
        producers.set_arrival_time_range(ArrivalTimeRange::no_later_than(received.latest));
        let mut reader = VerifyingBatchReader::new(
            view.expected_segment_contents(at, visible),
            file,
            visible.boundary_at_or_before(offsets.start),
            1 << 20,
        );
        while let Some(batch) = reader.next()? {
            let header = batch.header();
            if header.last_offset() < offsets.start {
                continue;
            }
            if header.last_offset() >= offsets.end {
                break;
            }
            self.recent
                .extend(header.producer_id().map(|id| (id, received.earliest)));
            if self.recent.len() > RETRY_WINDOW_BATCHES_MAX {
                self.recent.pop_front();
            }
            if !header.attributes().is_control() {
                producers.replay_data(header);
            } else if let Err(error) =
                Transactions::replay_txn_batch(&mut self.aborted, producers, &batch)
            {
                tracing::error!(dir = %home.dir.display(), %error, "cannot read a transaction \
                    marker, so its transaction stays open");
            }
        }
        Ok(())
    }

    fn finish(mut self, log_end: Offset) -> RebuiltProducerState {
        for (id, seen) in self.recent {
            self.producers.postpone_expiry(id, seen);
        }
        self.producers.advance_to(log_end);
        RebuiltProducerState {
            transactions: Transactions::new(self.aborted, &self.producers, self.crossed_holes),
            producers: self.producers,
            replayed_from: self.from,
        }
    }
}

/// The segments that are not empty and hold some of `offsets`, each with its index in `view`.
fn segments_with(
    view: &LogView,
    offsets: Range<Offset>,
) -> impl Iterator<Item = (usize, VisibleSegment<'_>)> {
    let indexes = view.index_of_segment_containing(offsets.start)..view.segments.len();
    indexes.filter_map(move |at| {
        let visible = view.segment_at_index(at)?;
        let start = offsets.start.max(visible.base());
        let end = offsets.end.min(view.segment_end_offset(at));
        (visible.size > 0 && start < end).then_some((at, visible))
    })
}
