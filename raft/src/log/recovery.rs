//! Opens the log after a shutdown or a crash, by replaying its segments and finding the position
//! for the next write.
//!
//! The writer starts a segment only after the previous one is fully synced. An incomplete write (a
//! torn tail) can therefore occur only in the last segment, and an invalid frame in an earlier
//! segment is damage. An invalid frame in the last segment is also damage if a later frame or the
//! file `durable` shows that it had been synced.
//!
//! Recovery changes no segment until it has checked all of them. It then writes the frames that may
//! be unsynced again, because after a failed sync they can exist only in the page cache
//! (decision 0004).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::durable::{self, SyncedEnd, SyncedEndFile};
use super::entries::Entries;
use super::frame::{
    self, ALIGNMENT, Content, Frame, FrameChainState, FrameError, SegmentHeaderRecord,
};
use super::segment;
use super::writer::{ActiveSegment, SealedSegment};
use crate::archive::{LogIdRecord, VoteRecord};
use crate::error::StartError;
use crate::fs::{self, File, Fs};

/// The state of the log after recovery.
#[derive(Debug)]
pub(super) struct RecoveredLog {
    pub(super) entries: Entries,
    pub(super) vote: Option<VoteRecord>,
    pub(super) committed: Option<LogIdRecord>,
    pub(super) chain_state: FrameChainState,
    pub(super) sealed: Vec<SealedSegment>,
    pub(super) active: ActiveSegment,
    pub(super) has_spare: bool,
    pub(super) durable: SyncedEndFile,
}

/// The size limit of a new log's first segment, in bytes. It is small because startup waits for
/// this segment to be preallocated.
const FIRST_SEGMENT_SIZE_MAX: u32 = 256 << 10;

/// Reads the log in `dir`, or creates an empty log there. Removes an incomplete write (a torn tail)
/// from the end of the log.
pub(super) fn open(fs: &dyn Fs, dir: &Path, segment_size: u32) -> Result<RecoveredLog, StartError> {
    fs.create_dir(dir)
        .map_err(io_error_mapper("create directory", dir))?;
    segment::remove_temp_file(fs, dir).map_err(io_error_mapper("clean", dir))?;
    // A killed process may have left directory entries that are not durable yet.
    fs.sync_dir(dir)
        .map_err(io_error_mapper("sync directory", dir))?;
    let names = fs.list(dir).map_err(io_error_mapper("list", dir))?;
    let (leftover, numbers) = split_segment_numbers_at_last_gap(&names);
    let has_spare = names.iter().any(|name| name == segment::SPARE_FILE_NAME);
    let (replay, tail) = replay_segments(fs, dir, &numbers)?;
    let active = if let Some(tail) = tail {
        tail.repair_and_open(fs, dir)?
    } else {
        let name = segment::file_name(1);
        let size = segment_size.min(FIRST_SEGMENT_SIZE_MAX);
        let file = segment::create_zero_filled(fs, dir, &name, size)
            .map_err(io_error_mapper("create segment", &dir.join(name)))?;
        ActiveSegment::blank(1, file, size)
    };
    for number in leftover {
        let path = dir.join(segment::file_name(number));
        fs.remove(&path).map_err(io_error_mapper("remove", &path))?;
    }
    Ok(replay.finish(active, has_spare, SyncedEndFile::open(fs, dir)))
}

/// Checks the log in `dir` as [`open`] does, without changing it. Returns the index of the last
/// purged entry.
pub(crate) fn verify(fs: &dyn Fs, dir: &Path) -> Result<Option<u64>, StartError> {
    let names = fs::list_or_empty(fs, dir).map_err(io_error_mapper("list", dir))?;
    let (replay, _) = replay_segments(fs, dir, &split_segment_numbers_at_last_gap(&names).1)?;
    Ok(replay.entries.last_purged().map(|id| id.index))
}

/// Appends `.aside` to the names of the log's files, so that the node no longer loads them. The
/// file `durable`, which records how far the log was synced, is renamed after the segments. If a
/// crash interrupts the renames, it lets the next start detect that segments are missing.
pub(crate) fn rename_log_files_aside(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    let names = fs::list_or_empty(fs, dir)?;
    let segments = segment::parse_sorted_numbers(&names)
        .into_iter()
        .rev()
        .map(segment::file_name);
    let durable = names.into_iter().filter(|name| name == durable::FILE_NAME);
    fs::rename_with_aside_suffix(fs, dir, segments.chain(durable))
}

/// Replays the segments with the given `numbers`. Returns the resulting state of the log, and a
/// description of the last segment.
fn replay_segments(
    fs: &dyn Fs,
    dir: &Path,
    numbers: &[u64],
) -> Result<(ReplayedLogState, Option<LastSegment>), StartError> {
    let mut replay = ReplayedLogState::new();
    let mut tail = None;
    // Read the file `durable`, which records how far the log is synced, before reading the
    // segments. The node may be running and appending frames. If the file were read afterwards, it
    // could include frames that the replay did not see, which would be reported as lost.
    let durable = SyncedEnd::read(fs, dir);
    if let Some((last, sealed)) = numbers.split_last() {
        for number in sealed {
            replay_sealed_segment(fs, dir, *number, &mut replay)?;
        }
        tail = Some(replay_last_segment(fs, dir, *last, durable, &mut replay)?);
        replay.check_oldest_segments_not_missing(&dir.join(segment::file_name(*last)))?;
    }
    if durable.is_some_and(|durable| durable.sequence > replay.chain_state.sequence) {
        return Err(match tail {
            Some(tail) => StartError::Corrupt {
                path: dir.join(segment::file_name(tail.number)),
                position: position_as_u64(tail.end),
                reason: "the log ends here, although later entries had been synced to disk",
            },
            None => StartError::Corrupt {
                path: dir.to_owned(),
                position: 0,
                reason: "its segments are missing",
            },
        });
    }
    Ok((replay, tail))
}

/// Parses the segment numbers in `names`, and returns the numbers before and after the last gap in
/// the numbering. Without a gap, the first list is empty. A gap is deliberate: when the log is
/// rebuilt, it skips a number to mark all earlier segments as obsolete.
fn split_segment_numbers_at_last_gap(names: &[String]) -> (Vec<u64>, Vec<u64>) {
    let mut numbers = segment::parse_sorted_numbers(names);
    let mut pairs = numbers.iter().zip(numbers.iter().skip(1));
    let hole = pairs.rposition(|(a, b)| a + 1 != *b);
    let used = numbers.split_off(hole.map_or(0, |position| position + 1));
    (numbers, used)
}

fn replay_sealed_segment(
    fs: &dyn Fs,
    dir: &Path,
    number: u64,
    replay: &mut ReplayedLogState,
) -> Result<(), StartError> {
    let path = dir.join(segment::file_name(number));
    let file = fs
        .open_to_read(&path)
        .map_err(io_error_mapper("open segment", &path))?;
    let content = Bytes::from_owner(file.map().map_err(io_error_mapper("map segment", &path))?);
    let mut segment = SegmentReplayer::new(number, &path, &content);
    match segment.replay_frames(replay)? {
        FrameError::Empty => {}
        FrameError::Newer(found) => return Err(newer_format_error(&path, found)),
        FrameError::Invalid(reason) => return Err(segment.corruption_error(reason)),
    }
    if segment.position == 0 {
        return Err(segment.corruption_error("a segment is blank although later segments exist"));
    }
    replay.sealed.push(SealedSegment {
        number,
        last_index: segment.last_index,
    });
    Ok(())
}

fn replay_last_segment(
    fs: &dyn Fs,
    dir: &Path,
    number: u64,
    durable: Option<SyncedEnd>,
    replay: &mut ReplayedLogState,
) -> Result<LastSegment, StartError> {
    let path = dir.join(segment::file_name(number));
    let content = fs::read_all(fs, &path).map_err(io_error_mapper("read segment", &path))?;
    let content = Bytes::from(content);
    let size = u32::try_from(content.len()).map_err(|_| StartError::Corrupt {
        path: path.clone(),
        position: 0,
        reason: "the segment is too large",
    })?;
    let mut segment = SegmentReplayer::new(number, &path, &content);
    match segment.replay_frames(replay)? {
        FrameError::Newer(found) => return Err(newer_format_error(&path, found)),
        FrameError::Invalid(reason)
            if segment.has_stopped_within_synced_data(replay.chain_state) =>
        {
            return Err(segment.corruption_error(reason));
        }
        FrameError::Empty if segment.has_stopped_within_synced_data(replay.chain_state) => {
            return Err(segment.corruption_error("a frame is missing"));
        }
        FrameError::Empty | FrameError::Invalid(_) => {}
    }
    let end = segment.position;
    let rest = content.get(end..).unwrap_or_default();
    let is_synced = durable.is_some_and(|it| it.sequence == replay.chain_state.sequence);
    let synced_end = if is_synced {
        end
    } else {
        segment.last_write_start.min(end)
    };
    Ok(LastSegment {
        number,
        size,
        end,
        unsynced: content.slice(synced_end..end),
        torn_size: rest
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1),
        held: segment.held,
        last_index: segment.last_index,
    })
}

/// The log's last segment as recovery found it, before any torn write is removed.
struct LastSegment {
    number: u64,
    size: u32,
    /// The position after the last valid frame.
    end: usize,
    /// The frames just before `end` that are not known to be synced.
    unsynced: Bytes,
    /// The number of bytes that a torn write has left after `end`.
    torn_size: usize,
    held: Vec<(LogIdRecord, std::ops::Range<usize>)>,
    last_index: Option<u64>,
}

impl LastSegment {
    /// Zeroes the torn write, makes the frames durable, and opens the segment for the writer.
    fn repair_and_open(self, fs: &dyn Fs, dir: &Path) -> Result<ActiveSegment, StartError> {
        let path = dir.join(segment::file_name(self.number));
        let file = fs
            .open(&path)
            .map_err(io_error_mapper("open segment", &path))?;
        if self.torn_size > 0 {
            tracing::info!(
                segment = self.number,
                cut = self.end,
                bytes = self.torn_size,
                "removed an incomplete write (a torn tail) from the end of the quorum log, which is normal after a crash"
            );
            file.write_at(position_as_u64(self.end), &vec![0; self.torn_size])
                .map_err(io_error_mapper("repair segment", &path))?;
        }
        if !self.unsynced.is_empty() {
            let start = position_as_u64(self.end - self.unsynced.len());
            match file.write_at(start, &self.unsynced) {
                // Only a copy-on-write file system needs space for this, and a full disk must not
                // keep the node from starting.
                Err(error) if fs::is_disk_full_error(&error) => {}
                written => written.map_err(io_error_mapper("rewrite segment", &path))?,
            }
        }
        file.sync()
            .map_err(io_error_mapper("sync segment", &path))?;
        Ok(ActiveSegment {
            number: self.number,
            file,
            size: self.size,
            position: u32::try_from(self.end).unwrap_or(self.size),
            held: self.held,
            last_index: self.last_index,
        })
    }
}

/// The state of the log, accumulated from the frames replayed so far.
struct ReplayedLogState {
    entries: Entries,
    vote: Option<VoteRecord>,
    committed: Option<LogIdRecord>,
    purged: Option<LogIdRecord>,
    chain_state: FrameChainState,
    has_begun: bool,
    /// The id of the entry that precedes the oldest segment on disk, as recorded in that segment's
    /// header.
    last_before_first_segment: Option<LogIdRecord>,
    sealed: Vec<SealedSegment>,
}

impl ReplayedLogState {
    fn new() -> Self {
        Self {
            entries: Entries::default(),
            vote: None,
            committed: None,
            purged: None,
            chain_state: FrameChainState::FIRST,
            has_begun: false,
            last_before_first_segment: None,
            sealed: Vec::new(),
        }
    }

    fn init_from_first_segment_header(&mut self, header: &SegmentHeaderRecord) {
        if std::mem::replace(&mut self.has_begun, true) {
            return;
        }
        self.last_before_first_segment = header.last;
        self.entries = Entries::starting_after(header.last);
        self.vote = header.vote;
        self.committed = header.committed;
        self.purged = header.purged;
    }

    fn apply_frame(&mut self, content: &Content, archive: Bytes) -> Result<(), &'static str> {
        match content {
            Content::Segment(header) => self.init_from_first_segment_header(header),
            Content::Entry(id) => {
                self.entries
                    .append(*id, archive)
                    .map_err(|_| "an entry's index is out of sequence")?;
            }
            Content::Vote(vote) => self.vote = Some(*vote),
            Content::Committed(id) => self.committed = Some(*id),
            Content::Truncate(since) => self.entries.replay_truncate(*since),
            Content::Purge(upto) => {
                self.entries.purge(*upto);
                self.purged = Some(*upto);
            }
        }
        Ok(())
    }

    /// Checks that all entries before the first segment were purged. Otherwise segments are
    /// missing.
    fn check_oldest_segments_not_missing(&self, path: &Path) -> Result<(), StartError> {
        let last_before_first_segment = self.last_before_first_segment.map(|id| id.index);
        if last_before_first_segment <= self.purged.map(|id| id.index) {
            return Ok(());
        }
        let reason = "segments before the first one are missing";
        Err(StartError::Corrupt {
            path: path.to_owned(),
            position: 0,
            reason,
        })
    }

    fn finish(
        self,
        active: ActiveSegment,
        has_spare: bool,
        durable: SyncedEndFile,
    ) -> RecoveredLog {
        let last = self.entries.last_id();
        durable.write(SyncedEnd::new(self.chain_state.sequence, last));
        let committed = self
            .committed
            .filter(|id| Some(id.index) <= last.map(|last| last.index));
        RecoveredLog {
            entries: self.entries,
            vote: self.vote,
            committed,
            chain_state: self.chain_state,
            sealed: self.sealed,
            active,
            has_spare,
            durable,
        }
    }
}

/// Feeds the frames of one segment into a [`ReplayedLogState`].
struct SegmentReplayer<'a> {
    number: u64,
    path: &'a Path,
    content: &'a Bytes,
    position: usize,
    /// Where the write of the last replayed frame began. All earlier bytes were synced by then.
    last_write_start: usize,
    held: Vec<(LogIdRecord, std::ops::Range<usize>)>,
    last_index: Option<u64>,
}

impl<'a> SegmentReplayer<'a> {
    fn new(number: u64, path: &'a Path, content: &'a Bytes) -> Self {
        Self {
            number,
            path,
            content,
            position: 0,
            last_write_start: 0,
            held: Vec::new(),
            last_index: None,
        }
    }

    /// Applies the segment's frames to `replay` until no further frame can be decoded. `Ok` holds
    /// the reason why decoding stopped, which is `FrameError::Empty` at the normal end of a
    /// segment.
    fn replay_frames(&mut self, replay: &mut ReplayedLogState) -> Result<FrameError, StartError> {
        loop {
            let chain_state_before = replay.chain_state;
            let frame = match self.decode_next_frame(replay) {
                Ok(frame) => frame,
                Err(end) => {
                    replay.chain_state = chain_state_before;
                    return Ok(end);
                }
            };
            let is_header = matches!(frame.content, Content::Segment(_));
            if is_header != (self.position == 0) {
                return Err(self.corruption_error("a segment's header is missing or misplaced"));
            }
            if let Content::Segment(header) = &frame.content
                && header.number != self.number
            {
                return Err(
                    self.corruption_error("the segment's header does not match its file name")
                );
            }
            let archive = self.content.slice(frame.body.clone());
            replay
                .apply_frame(&frame.content, archive)
                .map_err(|reason| self.corruption_error(reason))?;
            if let Content::Entry(id) = frame.content {
                self.held.push((id, frame.body));
                self.last_index = self.last_index.max(Some(id.index));
            }
            self.position = frame.end;
            self.last_write_start = usize::try_from(frame.durable).unwrap_or(usize::MAX);
        }
    }

    fn decode_next_frame(&self, replay: &mut ReplayedLogState) -> Result<Frame, FrameError> {
        if replay.has_begun {
            return frame::decode_chained(self.content, self.position, &mut replay.chain_state);
        }
        // The first frame of the oldest segment has no predecessor, so its sequence number and its
        // predecessor's checksum are not checked.
        let frame = frame::decode(self.content, self.position)?;
        replay.chain_state = FrameChainState {
            sequence: frame.sequence + 1,
            chain: frame.checksum,
        };
        Ok(frame)
    }

    /// Whether the replay stopped in a part of the log that is known to have been synced. The
    /// evidence comes from later frames.
    fn has_stopped_within_synced_data(&self, chain_state: FrameChainState) -> bool {
        if self.starts_after_sequence_gap(chain_state) {
            return true;
        }
        let positions = (self.position..self.content.len())
            .step_by(ALIGNMENT)
            .skip(1);
        let magic = frame::MAGIC.to_le_bytes();
        positions
            .filter(|position| self.content.get(*position..*position + 4) == Some(&magic))
            .filter_map(|position| frame::decode(self.content, position).ok())
            .any(|later| {
                let durable = usize::try_from(later.durable).unwrap_or(usize::MAX);
                later.sequence > chain_state.sequence && durable > self.position
            })
    }

    /// Whether the replay stopped at this segment's first frame, because that frame's sequence
    /// number is too high. The previous segment must then have lost synced frames, since a segment
    /// is fully synced before the next is started.
    ///
    /// The usual evidence that lost bytes had been synced is a later frame's `durable` field. That
    /// evidence may be missing here, because the field is 0 in all frames of a segment's first
    /// write.
    fn starts_after_sequence_gap(&self, chain_state: FrameChainState) -> bool {
        let first = frame::decode(self.content, self.position);
        self.position == 0 && first.is_ok_and(|first| first.sequence > chain_state.sequence)
    }

    fn corruption_error(&self, reason: &'static str) -> StartError {
        let position = position_as_u64(self.position);
        StartError::Corrupt {
            path: self.path.to_owned(),
            position,
            reason,
        }
    }
}

fn newer_format_error(path: &Path, found: u8) -> StartError {
    StartError::NewerFormat {
        path: path.to_owned(),
        found,
        known: frame::VERSION,
    }
}

fn position_as_u64(position: usize) -> u64 {
    u64::try_from(position).unwrap_or(u64::MAX)
}

fn io_error_mapper(
    action: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> StartError + use<> {
    let path: PathBuf = path.to_owned();
    move |source| StartError::Io {
        action,
        path,
        source,
    }
}

impl ActiveSegment {
    pub(super) fn blank(number: u64, file: Arc<dyn File>, size: u32) -> Self {
        Self {
            number,
            file,
            size,
            position: 0,
            held: Vec::new(),
            last_index: None,
        }
    }
}
