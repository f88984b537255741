//! Replays the write-ahead log after a crash, by writing its entries back into the segment files of
//! their partitions.
//!
//! A replay writes each batch to the position at which it was first appended, so repeating a replay
//! is harmless. Afterwards, normal log recovery scans each log to find its end.
//!
//! Even the entries below a log's recovery point are replayed, although they should already be on
//! disk. The recovery point is stored in the partition journal, and if that journal was damaged,
//! the point is only an estimate.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file;
use super::format::{self, Entry, FILE_BYTES_MAX, FileName};
use crate::directory::flush::LOGS_PER_THREAD;
use crate::directory::group::Parallelism;
use crate::directory::{Directory, Fault};
use crate::fs::{DirEntry, File, Fs, OpenMode, open_if_exists, read_exact_at, write_all_at};
use crate::ids::Offset;
use crate::journal::{JournalError, LogKey, LogState};
use crate::log_dir::names::log_dir_name;
use crate::recovery::write_back::copy_unless_on_disk;
use crate::segment::FileKind;

/// The state of each log, as recorded in the data directory's partition journal.
pub(crate) type LogStates = BTreeMap<LogKey, LogState>;

/// The write-ahead files that were found in a data directory. Nothing may append to them while this
/// value is in use.
#[derive(Debug)]
pub(crate) struct WriteAheadFiles<'a> {
    fs: &'a dyn Fs,
    dir: &'a Path,
    names: BTreeSet<FileName>,
    /// The write-ahead files that have a `.live` marker. A file without a marker was being created
    /// or removed, so no acknowledged record depends on that file.
    with_live_marker: BTreeSet<FileName>,
}

/// The entries of one write-ahead file that belong to one segment, sorted by their byte position in
/// the segment.
struct SegmentEntries<'a> {
    segment: PathBuf,
    log_dir: PathBuf,
    base: Offset,
    /// Whether the partition journal records this segment as the log's active segment, with a size
    /// above zero.
    is_active: bool,
    entries: &'a [Entry<'a>],
}

/// The result of comparing the write-ahead log with the segments.
#[derive(Debug)]
pub(crate) struct ReplayDryRunResult {
    /// Whether replaying the write-ahead log would change any segment.
    pub(crate) needs_replay: bool,
    /// The paths of the write-ahead files that are damaged or missing, although their `.live`
    /// marker file shows that they were in use.
    pub(crate) damaged: Vec<PathBuf>,
}

/// Replays and removes the write-ahead log at startup. `listing` is the list of files in the data
/// directory.
pub(crate) fn replay_and_remove_files(
    directory: &Directory,
    listing: &[DirEntry],
) -> Result<(), JournalError> {
    let leftovers = WriteAheadFiles::from_listing(&*directory.fs, &directory.path, listing);
    if leftovers.names.is_empty() {
        return Ok(());
    }
    let states: LogStates = directory.journal.logs().into_iter().collect();
    let mut changed = LogStates::new();
    let damaged = leftovers.for_each_file(&states, &mut |patches| {
        for last in patches.iter().filter_map(|patch| patch.entries.last()) {
            let state = changed.get(&last.key).or_else(|| states.get(&last.key));
            let state = state.map(|state| state_after_replay(state, last));
            changed.extend(state.map(|state| (last.key, state)));
        }
        leftovers.persist_entries(patches, directory.write_ahead.threads)
    })?;
    tracing::info!(path = %directory.path.display(), logs = changed.len(), "replayed the write-ahead log");
    let finish = || -> Result<(), Fault> {
        for (key, state) in changed {
            directory
                .journal
                .put(key, state)
                .map_err(Fault::from_io_error)?;
        }
        directory.journal.sync().map_err(Fault::Sync)?;
        if !damaged.is_empty() {
            mark_dirty_logs_in_doubt(directory, &damaged)?;
        }
        let mut names = leftovers.names.iter();
        names.try_for_each(|name| file::remove(leftovers.fs, leftovers.dir, *name))
    };
    finish().map_err(|fault| error_mapper_for_path(&directory.path)(into_io_error(fault)))
}

/// Marks every log that was not closed cleanly as *in doubt*: the log may lack its last records.
/// Any of these logs may have had entries in the unreadable part of the `damaged` write-ahead
/// files.
fn mark_dirty_logs_in_doubt(directory: &Directory, damaged: &[PathBuf]) -> Result<(), Fault> {
    let mut dirty = directory.journal.logs();
    dirty.retain(|(_, state)| state.is_dirty);
    let topics: BTreeSet<&str> = dirty.iter().map(|(_, state)| &*state.topic).collect();
    tracing::warn!(files = ?damaged, ?topics, "the write-ahead log is incomplete or missing. If a \
        power failure interrupted its last write, no acknowledged record is lost. If the disk has \
        damaged it, these topics may lack their last records here, so their replicas are in doubt \
        until they are in sync again");
    directory
        .doubts
        .mark_in_doubt(dirty.iter().map(|(key, _)| *key))
}

/// Whether `entry` belongs to the log's active segment according to `state`, and that segment is
/// not empty. An empty active segment is excluded because a truncation may have emptied it, and so
/// removed the entry's records on purpose.
fn is_in_nonempty_active_segment(state: &LogState, entry: &Entry<'_>) -> bool {
    state.active_base == entry.base && state.active_size > 0
}

/// Returns the log's state after `entry` is replayed.
///
/// If the entry belongs to the log's active segment, and that segment is not empty, raises the
/// recovery point to at least the entry's end offset. Log recovery then treats missing records
/// below that offset as damage (invariant S10).
fn state_after_replay(state: &LogState, entry: &Entry<'_>) -> LogState {
    let dirty = LogState {
        is_dirty: true,
        ..state.clone()
    };
    if !is_in_nonempty_active_segment(state, entry) {
        return dirty;
    }
    LogState {
        recovery_point: state.recovery_point.max(entry.end),
        log_end: state.log_end.max(entry.end),
        high_watermark: state.high_watermark.max(entry.high_watermark),
        active_size: state.active_size.max(entry.end_position()),
        ..dirty
    }
}

impl<'a> WriteAheadFiles<'a> {
    pub(crate) fn from_listing(fs: &'a dyn Fs, dir: &'a Path, listing: &[DirEntry]) -> Self {
        let mut names = BTreeSet::new();
        let mut with_live_marker = BTreeSet::new();
        for entry in listing {
            let name = FileName::parse(&entry.name);
            names.extend(name);
            with_live_marker.extend(name.filter(|name| name.live_marker_file_name() == entry.name));
        }
        Self {
            fs,
            dir,
            names,
            with_live_marker,
        }
    }

    /// Checks whether the segments already contain the bytes of the write-ahead entries. Modifies
    /// no file.
    pub(crate) fn compare_with_segments(
        &self,
        states: &LogStates,
    ) -> Result<ReplayDryRunResult, JournalError> {
        let mut needs_replay = false;
        let damaged = self.for_each_file(states, &mut |patches| {
            for patch in patches {
                needs_replay |= patch
                    .differs_from_segment(self.fs)
                    .map_err(error_mapper_for_path(&patch.segment))?;
            }
            Ok(())
        })?;
        Ok(ReplayDryRunResult {
            needs_replay,
            damaged,
        })
    }

    /// Writes the write-ahead entries into their segments. The partition journal and the
    /// write-ahead files stay unchanged until the data directory is next opened.
    pub(crate) fn copy_to_segments(&self, states: &LogStates) -> Result<(), JournalError> {
        self.for_each_file(states, &mut |patches| {
            self.persist_entries(patches, Parallelism::OnDemand)
        })?;
        Ok(())
    }

    /// Reads the write-ahead files one at a time, and calls `each` with that file's entries,
    /// grouped by segment. Returns the paths of the files that have a `.live` marker but are
    /// damaged or missing.
    fn for_each_file(
        &self,
        states: &LogStates,
        each: &mut dyn FnMut(Vec<SegmentEntries<'_>>) -> Result<(), JournalError>,
    ) -> Result<Vec<PathBuf>, JournalError> {
        let mut damaged = Vec::new();
        for name in &self.names {
            let path = self.dir.join(name.wal_file_name());
            let bytes = self
                .read_file_or_empty(&path)
                .map_err(error_mapper_for_path(&path))?;
            let mut contents = format::decode_file(*name, &bytes)
                .map_err(|error| JournalError::from_header_error(path.clone(), error))?;
            each(self.group_by_segment(states, &mut contents.entries))?;
            if !contents.is_intact && self.with_live_marker.contains(name) {
                damaged.push(path);
            }
        }
        Ok(damaged)
    }

    /// Reads a whole write-ahead file. Returns no bytes for a missing file, which
    /// `format::decode_file` then reports as not intact.
    fn read_file_or_empty(&self, path: &Path) -> io::Result<Vec<u8>> {
        let Some(file) = open_if_exists(self.fs, path, OpenMode::Read)? else {
            return Ok(Vec::new());
        };
        let len = file.stat()?.len.min(FILE_BYTES_MAX);
        let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        read_exact_at(&*file, &mut bytes, 0)?;
        Ok(bytes)
    }

    fn group_by_segment<'e>(
        &self,
        states: &LogStates,
        entries: &'e mut [Entry<'_>],
    ) -> Vec<SegmentEntries<'e>> {
        entries.sort_unstable_by_key(|entry| (entry.key, entry.base, entry.position));
        let patch = |entries: &'e [Entry<'e>]| {
            let first = entries.first()?;
            let state = states.get(&first.key)?;
            let log_dir = self
                .dir
                .join(log_dir_name(&state.topic, first.key.partition));
            Some(SegmentEntries {
                segment: log_dir.join(FileKind::Log.file_name(first.base)),
                log_dir,
                base: first.base,
                is_active: is_in_nonempty_active_segment(state, first),
                entries,
            })
        };
        let of_segments = entries.chunk_by(|a, b| a.key == b.key && a.base == b.base);
        of_segments.filter_map(patch).collect()
    }

    fn persist_entries(
        &self,
        patches: Vec<SegmentEntries<'_>>,
        threads: Parallelism,
    ) -> Result<(), JournalError> {
        let apply = |patch: SegmentEntries<'_>| {
            let applied = patch.persist_entries(self.fs).map_err(into_io_error);
            applied.map_err(error_mapper_for_path(&patch.segment))
        };
        let results = threads.map(patches, LOGS_PER_THREAD, apply);
        results.into_iter().collect()
    }
}

impl SegmentEntries<'_> {
    /// Writes the write-ahead entries to the segment file, and syncs the file. This is necessary
    /// even if the segment seems to contain them already, because after a failed sync its bytes may
    /// exist only in the page cache.
    fn persist_entries(&self, fs: &dyn Fs) -> Result<(), Fault> {
        let found =
            open_if_exists(fs, &self.segment, OpenMode::Existing).map_err(Fault::from_io_error)?;
        let file = match found {
            Some(file) => file,
            None if self.is_segment_lost(fs).map_err(Fault::from_io_error)? => {
                self.recreate_segment_file(fs)?
            }
            None => return Ok(()),
        };
        self.write_and_sync(&*file)?;
        // After a failed sync, ext4 may sync the same bytes again without storing them (decision
        // 0004).
        let ranges = self.byte_ranges();
        let restore = |copy: &dyn File| self.write_and_sync(copy);
        copy_unless_on_disk(fs, &self.log_dir, self.base, file, ranges, restore)?;
        Ok(())
    }

    fn write_and_sync(&self, file: &dyn File) -> Result<(), Fault> {
        for entry in self.entries {
            write_all_at(file, entry.batches, entry.position.into())
                .map_err(Fault::from_io_error)?;
        }
        file.sync().map_err(Fault::Sync)
    }

    /// The bytes of the segment that the entries cover. Adjacent entries form one range.
    fn byte_ranges(&self) -> Vec<Range<u64>> {
        let start = |entry: &Entry<'_>| u64::from(entry.position);
        let runs = self
            .entries
            .chunk_by(|one, next| one.end_position() == start(next));
        runs.filter_map(|run| Some(start(run.first()?)..run.last()?.end_position()))
            .collect()
    }

    /// Decides why this segment's file is missing. Returns `true` if it was lost, and `false` if
    /// retention may have deleted it.
    ///
    /// Retention does not delete the active segment, so a missing active segment was lost. Because
    /// `is_active` may be out of date, this also checks that no later segment exists.
    fn is_segment_lost(&self, fs: &dyn Fs) -> io::Result<bool> {
        let listing = match fs.list(&self.log_dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed?,
        };
        let mut files = listing
            .iter()
            .filter_map(|it| FileKind::parse_file_name(&it.name));
        let has_later = files.any(|(base, kind)| kind == FileKind::Log && base > self.base);
        Ok(self.is_active && !has_later)
    }

    /// Creates an empty file in place of a lost segment file. Log recovery later reports any
    /// offsets that the replay did not restore.
    fn recreate_segment_file(&self, fs: &dyn Fs) -> Result<Arc<dyn File>, Fault> {
        fs.create_dir(&self.log_dir).map_err(Fault::from_io_error)?;
        let created = fs.open(&self.segment, OpenMode::Create);
        let file = created.map_err(Fault::from_io_error)?;
        fs.sync_dir(&self.log_dir)
            .map_err(Fault::from_sync_dir_error)?;
        Ok(file)
    }

    fn differs_from_segment(&self, fs: &dyn Fs) -> io::Result<bool> {
        let Some(file) = open_if_exists(fs, &self.segment, OpenMode::Read)? else {
            return self.is_segment_lost(fs);
        };
        let mut found = Vec::new();
        for entry in self.entries {
            found.resize(entry.batches.len(), 0);
            let count = file.read_at(&mut found, entry.position.into())?;
            if found[..count] != *entry.batches {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Converts a `Fault` to an I/O error. A failed sync always gets `ErrorKind::Other`, even if the
/// disk is full. With `StorageFull`, the caller would retry, and a failed sync must never be
/// retried (invariant S7).
fn into_io_error(fault: Fault) -> io::Error {
    match fault {
        Fault::Sync(source) => io::Error::other(source),
        other => other.into_source(),
    }
}

fn error_mapper_for_path(path: &Path) -> impl FnOnce(io::Error) -> JournalError {
    move |source| JournalError::Io {
        path: path.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::is_disk_full_error;
    use crate::ids::LogId;

    /// Invariant S7: a failed sync is never retried, so a sync that fails for lack of space must
    /// not be classified as a full disk.
    #[test]
    fn s7_a_sync_failure_is_not_classified_as_a_retriable_full_disk() {
        let no_space = || io::ErrorKind::StorageFull.into();
        assert!(is_disk_full_error(&into_io_error(Fault::from_io_error(
            no_space()
        ))));
        assert!(!is_disk_full_error(&into_io_error(Fault::Sync(no_space()))));
    }

    #[test]
    fn an_entry_raises_the_recovery_point_unless_a_truncation_may_have_begun() {
        let log = LogId::new(uuid::Uuid::nil());
        let entry = Entry {
            key: LogKey { log, partition: 0 },
            base: 10.into(),
            position: 500,
            end: 20.into(),
            high_watermark: 18.into(),
            batches: &[0; 100],
        };
        // `expected` holds the recovery point and the high watermark after the replay.
        for (case, recovery_point, active_base, active_size, expected) in [
            ("not synced", 15, 10, 500, (20, 18)),
            ("synced", 25, 10, 900, (25, 18)),
            ("cut within the segment", 15, 17, 0, (15, 5)),
            ("cut at the segment's start", 10, 10, 0, (10, 5)),
            ("the journal missed a roll", 8, 0, 900, (8, 5)),
        ] {
            let state = LogState {
                topic: "t".into(),
                recovery_point: recovery_point.into(),
                log_end: recovery_point.into(),
                log_start: 0.into(),
                high_watermark: 5.into(),
                last_epoch: None,
                active_base: active_base.into(),
                active_size,
                is_dirty: false,
            };
            let after = state_after_replay(&state, &entry);
            assert!(after.is_dirty, "{case}");
            let found = (after.recovery_point.get(), after.high_watermark.get());
            assert_eq!(found, expected, "{case}");
        }
    }
}
