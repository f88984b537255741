//! Writes the files of an imported or restored log. All files are durable once
//! [`LogBuilder::finish`] has succeeded.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{ImportError, ReplayedState};
use crate::batch::{HEADER_SIZE, OFFSETS_PER_BATCH_MAX, encode_offset_gap_filler};
use crate::directory::{Fault, replace_file_atomically};
use crate::fs::{StdFs, set_modified_if_allowed};
use crate::ids::{LeaderEpoch, LogId, Offset};
use crate::journal::LogState;
use crate::log::{ActiveSegmentState, LoadedLog, SegmentConfig, Transactions, files};
use crate::partition_metadata;
use crate::producer_state::ProducerStates;
use crate::recovery::epochs;
use crate::segment::{FileKind, Segment, SegmentDir, replace_small_file, write_index_files};

/// The largest offset gap between two segments that an import accepts. A larger gap suggests that a
/// segment's file name is wrong. The import also fills each gap with empty batches, and a larger
/// gap would need too many.
pub(super) const OFFSET_GAP_MAX: u64 = OFFSETS_PER_BATCH_MAX << 12;

/// Whether `path` may be hard-linked. It must be a regular file on `device`. The current user must
/// own it, with read and write permission.
///
/// The import cannot fix the owner or mode of a hard link, because that would change Kafka's file
/// too.
pub(super) fn may_hard_link(path: &Path, device: u64) -> bool {
    let user = rustix::process::geteuid().as_raw();
    path.symlink_metadata().is_ok_and(|it| {
        it.is_file() && it.dev() == device && it.uid() == user && it.mode() & 0o600 == 0o600
    })
}

pub(super) struct LogBuilder {
    home: Arc<SegmentDir>,
    /// The base offsets and sizes of the segments.
    segments: Vec<(Offset, u64)>,
}

impl LogBuilder {
    pub(super) fn create(dir: &Path, id: LogId) -> Result<Self, ImportError> {
        fs::create_dir(dir).map_err(|error| ImportError::Write(dir.to_owned(), error))?;
        Self::in_existing_dir(dir, id)
    }

    /// Starts a new log in an existing directory.
    pub(super) fn in_existing_dir(dir: &Path, id: LogId) -> Result<Self, ImportError> {
        let new = Self {
            home: Arc::new(SegmentDir::new(Arc::new(StdFs), dir.to_owned())),
            segments: Vec::new(),
        };
        let text = partition_metadata::encode(id);
        replace_file_atomically(&StdFs, &dir.join(partition_metadata::FILE), text.as_bytes())
            .map_err(|fault| new.to_import_error(fault))?;
        Ok(new)
    }

    fn to_import_error(&self, fault: Fault) -> ImportError {
        ImportError::Write(self.home.dir.clone(), fault.into_source())
    }

    pub(super) fn write_producer_snapshot(
        &self,
        at: Offset,
        producers: &ProducerStates,
    ) -> Result<(), ImportError> {
        replace_small_file(
            &self.home,
            at,
            FileKind::ProducerSnapshot,
            &producers.encode(),
        )
        .map_err(|fault| self.to_import_error(fault))
    }

    /// Adds the segment file `from` to the new log, and returns whether it was hard-linked. The
    /// file is copied if `tries_link` is false or linking fails. Linking can fail even within one
    /// device, for example between two mounts.
    pub(super) fn link_or_copy_segment(
        &mut self,
        from: &Path,
        base: Offset,
        segment: ActiveSegmentState,
        tries_link: bool,
    ) -> Result<bool, ImportError> {
        let to = self.home.path(base, FileKind::Log);
        let is_linked = tries_link && fs::hard_link(from, &to).is_ok();
        let file = if is_linked {
            File::open(&to)
        } else {
            copy_file_prefix(from, &to, segment.size)
        };
        file.map_err(Fault::Call)
            .and_then(|file| self.seal_segment(&file, base, segment))
            .map_err(|fault| self.to_import_error(fault))?;
        Ok(is_linked)
    }

    pub(super) fn segment_path(&self, base: Offset) -> PathBuf {
        self.home.path(base, FileKind::Log)
    }

    pub(super) fn create_segment(&self, base: Offset) -> io::Result<File> {
        File::create_new(self.segment_path(base))
    }

    /// Syncs a complete segment, and writes its indexes.
    pub(super) fn seal_segment(
        &mut self,
        file: &File,
        base: Offset,
        mut segment: ActiveSegmentState,
    ) -> Result<(), Fault> {
        // The batches were indexed in order, so closing the index cannot fail.
        let _ = segment.index.close();
        ottla_platform::file::sync_all(file).map_err(Fault::Call)?;
        write_index_files(&self.home, base, &segment.index)?;
        self.segments.push((base, segment.size));
        Ok(())
    }

    /// Covers the offsets in `gap` with new segments, each of which holds one batch without records
    /// (a filler).
    ///
    /// A filler has no timestamp, so retention uses the file's modification time. The new files get
    /// the modification time of the segment before the gap. If the log begins with the gap, the
    /// segment after the gap is used.
    fn fill_gap_with_empty_batches(
        &mut self,
        gap: &Range<Offset>,
        epoch_before: &dyn Fn(Offset) -> Option<LeaderEpoch>,
    ) -> io::Result<()> {
        let before = self
            .segments
            .iter()
            .map(|(base, _)| *base)
            .filter(|base| *base < gap.start)
            .max();
        let modified = self
            .home
            .path(before.unwrap_or(gap.end), FileKind::Log)
            .metadata()?
            .modified()?;
        let mut start = gap.start;
        while start < gap.end {
            let end = gap.end.min(start.saturating_add(OFFSETS_PER_BATCH_MAX));
            let mut file = self.create_segment(start)?;
            file.write_all(&encode_offset_gap_filler(&(start..end), epoch_before(end)))?;
            set_modified_if_allowed(&file, modified)?;
            ottla_platform::file::sync_all(&file)?;
            let index = ActiveSegmentState::new(start, &SegmentConfig::default()).index;
            write_index_files(&self.home, start, &index).map_err(Fault::into_source)?;
            self.segments.push((start, HEADER_SIZE as u64));
            start = end;
        }
        Ok(())
    }

    /// Writes the files that depend on the whole log, such as the epoch checkpoint. Returns the
    /// state to record in the partition journal.
    pub(super) fn finish(
        mut self,
        topic: &str,
        high_watermark: Offset,
        replay: ReplayedState,
    ) -> Result<LogState, ImportError> {
        self.write_log_wide_files(topic, high_watermark, replay)
            .map_err(|fault| self.to_import_error(fault))
    }

    fn write_log_wide_files(
        &mut self,
        topic: &str,
        high_watermark: Offset,
        mut replay: ReplayedState,
    ) -> Result<LogState, Fault> {
        let home = Arc::clone(&self.home);
        let log_start = replay.log_start;
        let log_end = replay.order.next_offset().max(log_start);
        if self.segments.is_empty() || replay.order.next_offset() < log_start {
            // There is no record at or above the log start offset. Make the new log empty, starting
            // at that offset.
            for (base, _) in self.segments.drain(..) {
                crate::recovery::leftovers::remove_segment(&home, base)?;
            }
            files::ensure_sole_segment_has_file(&home, 1, log_end)?;
        }
        let mut epochs = replay.listed_epochs.unwrap_or(replay.seen_epochs);
        for (gap, before) in &replay.gaps {
            self.fill_gap_with_empty_batches(gap, &|end| {
                epochs.epoch_for_offset(end.saturating_sub(1)).max(*before)
            })
            .map_err(Fault::Call)?;
        }
        epochs.truncate_from_end(log_end);
        epochs.truncate_from_start(log_start);
        epochs::write_checkpoint_if_changed(&home, &epochs)?;

        self.segments.sort_unstable();
        let (active_base, active_size) = self.segments.pop().unwrap_or((log_end, 0));
        let sealed = self
            .segments
            .iter()
            .map(|(base, size)| Segment::new_sealed(*base, Arc::clone(&home), *size));
        let segments = sealed.chain([Segment::new_unsealed(active_base, Arc::clone(&home), None)]);
        replay.producers.advance_to(log_end);
        let mut active = ActiveSegmentState::new(active_base, &SegmentConfig::default());
        active.size = active_size;
        let found = LoadedLog {
            log_start,
            log_end,
            segments: segments.map(Arc::new).collect(),
            active,
            written_epochs: epochs.clone(),
            epochs,
            transactions: Transactions::new(replay.aborted, &replay.producers, Vec::new()),
            producers: replay.producers,
            replayed_from: log_start,
            set_aside: Vec::new(),
        };
        let view = found.view();
        files::write_snapshot(&home, &view, &found.producers.encode())?;
        home.fs
            .sync_dir(&home.dir)
            .map_err(Fault::from_sync_dir_error)?;
        Ok(LogState {
            topic: topic.into(),
            recovery_point: log_end,
            log_end,
            log_start,
            high_watermark: high_watermark.clamp(log_start, log_end),
            last_epoch: view.last_epoch(),
            active_base,
            active_size,
            is_dirty: false,
        })
    }
}

/// Copies the first `size` bytes of `from` into the new file `to`, and gives `to` the same
/// modification time.
fn copy_file_prefix(from: &Path, to: &Path, size: u64) -> io::Result<File> {
    let from = File::open(from)?;
    let mut to = File::create_new(to)?;
    if io::copy(&mut (&from).take(size), &mut to)? < size {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    set_modified_if_allowed(&to, from.metadata()?.modified()?)?;
    Ok(to)
}
