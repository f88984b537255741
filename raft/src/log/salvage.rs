//! Rebuilds the damaged log of a single-node quorum, provided that the damage has destroyed no
//! entry.
//!
//! The intact frames must hold every entry after the snapshot. The end of the log must also be
//! known, either from the intact frames or from the file `durable`. A lost vote does no harm,
//! because no other node has relied on the vote.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::durable::SyncedEnd;
use super::frame::{self, ALIGNMENT, Content, FrameChainState, Kind, SegmentHeaderRecord};
use super::segment;
use crate::archive::{
    self, EntryRecord, LogIdRecord, MembershipRecord, PayloadRecord, SnapshotMetaRecord, VoteRecord,
};
use crate::fs::{self, Fs};
use crate::types::NodeId;

/// The number of free bytes at the end of a rebuilt segment, for later appends.
const FREE_BYTES_IN_REBUILT_SEGMENT: usize = 256 << 10;

/// The state collected from the intact frames of a log that may be damaged.
#[derive(Debug, Default)]
pub(crate) struct IntactFrames {
    /// The numbers of the segment files that were scanned.
    numbers: Vec<u64>,
    durable: Option<SyncedEnd>,
    entries: BTreeMap<u64, EntryRecord>,
    /// The runs of entries that were collected before `entries`, oldest first. A new run starts
    /// wherever two or more consecutive frames are lost, because those frames may have truncated
    /// and replaced entries of the previous run.
    earlier: Vec<BTreeMap<u64, EntryRecord>>,
    term: u64,
    /// The sequence number of the last intact frame, or 0 if there is none.
    last_frame: u64,
    /// The sequence number of the last intact entry frame, or 0 if there is none.
    last_entry: u64,
    /// The sequence number of the last frame that is known to be lost, or 0 if there is none.
    last_lost: u64,
}

/// Rebuilds the damaged log in `dir`: copies the entries after `snapshot` into one new segment, and
/// renames the old segments to `NAME.aside`. Returns `false` and changes nothing if the damage may
/// have destroyed one of those entries, or if `node` is not the quorum's only member.
pub(crate) fn salvage_single_node_log(
    fs: &dyn Fs,
    dir: &Path,
    snapshot: Option<&SnapshotMetaRecord>,
    node: NodeId,
) -> io::Result<bool> {
    let mut intact = IntactFrames::read(fs, dir)?;
    let base = snapshot.and_then(|snapshot| snapshot.last);
    intact
        .entries
        .retain(|index, _| Some(*index) > base.map(|id| id.index));
    let membership = intact
        .last_membership()
        .or_else(|| Some(&snapshot?.membership));
    let is_alone =
        membership.is_some_and(|it| matches!(&it.members[..], [one] if one.node == node.0));
    if !is_alone || !intact.has_all_entries_after(base) {
        return Ok(false);
    }
    intact.rewrite_log(fs, dir, base, node)?;
    Ok(true)
}

impl IntactFrames {
    pub(crate) fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Self> {
        let numbers = segment::parse_sorted_numbers(&fs::list_or_empty(fs, dir)?);
        let mut intact = Self::default();
        for number in &numbers {
            intact.scan_segment(&fs::read_all(fs, &dir.join(segment::file_name(*number)))?);
        }
        intact.numbers = numbers;
        intact.durable = SyncedEnd::read(fs, dir);
        if let Some(durable) = intact.durable {
            intact.note_lost_frames_before(durable.sequence);
        }
        Ok(intact)
    }

    /// Writes `self.entries` into a new segment that starts after the entry `base`. Renames the old
    /// segments to `NAME.aside`.
    pub(crate) fn rewrite_log(
        &self,
        fs: &dyn Fs,
        dir: &Path,
        base: Option<LogIdRecord>,
        node: NodeId,
    ) -> io::Result<()> {
        // Skip one segment number. Recovery ignores all segments before a gap in the numbering, so
        // creating the new segment replaces all the old ones atomically.
        let number = self.numbers.last().map_or(1, |last| last + 2);
        let frames = self.encode_segment(number, base, node);
        let size = u32::try_from(frames.len() + FREE_BYTES_IN_REBUILT_SEGMENT)
            .map_err(|_| io::ErrorKind::FileTooLarge)?;
        segment::create(fs, dir, &segment::file_name(number), size, &frames)?;
        fs::rename_with_aside_suffix(
            fs,
            dir,
            self.numbers.iter().copied().map(segment::file_name),
        )
    }

    /// Takes the collected entries, oldest first, split into parts wherever two or more consecutive
    /// frames are lost. Those lost frames may have truncated and replaced the last entries of the
    /// part before them.
    pub(crate) fn take_entries_split_at_lost_frames(&mut self) -> Vec<BTreeMap<u64, EntryRecord>> {
        let mut runs = std::mem::take(&mut self.earlier);
        runs.push(std::mem::take(&mut self.entries));
        runs
    }

    /// The highest term in any intact entry frame or vote frame.
    pub(crate) fn highest_term(&self) -> u64 {
        self.term
    }

    /// The index after the last synced entry, as recorded in the file named `durable`. Returns 0 if
    /// that file could not be read.
    pub(crate) fn synced_end_index(&self) -> u64 {
        self.durable.map_or(0, |durable| durable.log_end)
    }

    fn scan_segment(&mut self, segment: &[u8]) {
        let mut position = 0;
        while position < segment.len() {
            let frame = frame::decode(segment, position).ok();
            let Some(frame) = frame.filter(|frame| frame.sequence > self.last_frame) else {
                position += ALIGNMENT;
                continue;
            };
            // If two or more frames are missing here, one could have truncated the log and the next
            // could have appended a replacement entry. The entries collected so far may then be
            // stale, so keep them separate from the entries that follow.
            if frame.sequence - self.last_frame > 2 {
                self.earlier.push(std::mem::take(&mut self.entries));
            }
            self.note_lost_frames_before(frame.sequence);
            self.last_frame = frame.sequence;
            match frame.content {
                Content::Entry(id) => {
                    let body = segment.get(frame.body).unwrap_or_default();
                    self.entries.split_off(&id.index);
                    let entry = archive::from_bytes::<EntryRecord>(body);
                    self.entries.extend(entry.map(|entry| (id.index, entry)));
                    self.last_entry = frame.sequence;
                    self.term = self.term.max(id.term);
                }
                Content::Truncate(since) => drop(self.entries.split_off(&since)),
                Content::Vote(vote) => self.term = self.term.max(vote.term),
                Content::Segment(_) | Content::Committed(_) | Content::Purge(_) => {}
            }
            position = frame.end;
        }
    }

    /// If frames are missing between the last intact frame and `sequence`, sets `last_lost` to the
    /// highest missing sequence number.
    fn note_lost_frames_before(&mut self, sequence: u64) {
        if sequence > self.last_frame + 1 {
            self.last_lost = sequence - 1;
        }
    }

    fn last_membership(&self) -> Option<&MembershipRecord> {
        let mut entries = self.entries.values().rev();
        entries.find_map(|entry| match &entry.payload {
            PayloadRecord::Membership(membership) => Some(membership),
            _ => None,
        })
    }

    /// Whether every entry after `base` is intact, up to the end of the log. Frames that were lost
    /// after the last intact entry could have held more entries. In that case the file `durable`,
    /// which records the log's synced end, must confirm that they did not.
    fn has_all_entries_after(&self, base: Option<LogIdRecord>) -> bool {
        let (mut term, mut log_end) = base.map_or((0, 0), |id| (id.term, id.index + 1));
        for EntryRecord { id, .. } in self.entries.values() {
            if id.index != log_end || id.term < term {
                return false;
            }
            (term, log_end) = (id.term, log_end + 1);
        }
        let proves_the_end =
            |durable: SyncedEnd| durable.sequence > self.last_lost && durable.log_end == log_end;
        self.last_entry > self.last_lost || self.durable.is_some_and(proves_the_end)
    }

    fn encode_segment(&self, number: u64, base: Option<LogIdRecord>, node: NodeId) -> Vec<u8> {
        let vote = VoteRecord {
            term: self.term.max(base.map_or(0, |id| id.term)),
            voted_for: Some(node.0),
            is_committed: false,
        };
        let header = archive::to_bytes(&SegmentHeaderRecord {
            number,
            vote: Some(vote),
            committed: base,
            purged: base,
            last: base,
        });
        let mut chain_state = FrameChainState {
            sequence: self.last_frame.max(self.last_lost) + 1,
            chain: 0,
        };
        let mut frames = Vec::new();
        frame::encode(&mut frames, &mut chain_state, Kind::Segment, 0, &header);
        for entry in self.entries.values() {
            // Each frame records how much of the segment is synced. It is safe to claim all
            // preceding bytes here, because the whole segment is synced before it gets its final
            // name.
            let durable = u32::try_from(frames.len()).unwrap_or(u32::MAX);
            let body = archive::to_bytes(entry);
            frame::encode(&mut frames, &mut chain_state, Kind::Entry, durable, &body);
        }
        frames
    }
}
