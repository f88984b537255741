//! Encodes and decodes the frames of the log. A frame has a fixed-size header, an rkyv archive as
//! its body, and zero padding.
//!
//! Each header includes the previous frame's checksum, and the sequence numbers increase by one
//! across all segments. Recovery can therefore detect a missing frame, and a stale frame that a
//! crash has left behind. docs/formats/raft-log.md describes the layout.

use crate::archive::{self, EntryRecord, LogIdRecord, VoteRecord};
use crate::cursor::Cursor;

pub(crate) const MAGIC: u32 = u32::from_le_bytes(*b"OTRL");
pub(crate) const VERSION: u8 = 1;
pub(crate) const HEADER_SIZE: usize = 32;
/// Each frame starts at a multiple of this many bytes.
pub(crate) const ALIGNMENT: usize = 16;

/// The decoded content of a frame. An entry's payload is not decoded here, because it is read in
/// place later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// The first frame of a segment. It repeats the state that would otherwise be lost when earlier
    /// segments are removed.
    Segment(SegmentHeaderRecord),
    /// An entry with this id. The frame's body holds the whole entry.
    Entry(LogIdRecord),
    Vote(VoteRecord),
    /// The entries up to and including the entry with this id are committed.
    Committed(LogIdRecord),
    /// The entries from this index on were removed.
    Truncate(u64),
    /// The entries up to and including the entry with this id were removed.
    Purge(LogIdRecord),
}

/// The state of the log when a segment was started.
#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeaderRecord {
    pub(crate) number: u64,
    pub(crate) vote: Option<VoteRecord>,
    pub(crate) committed: Option<LogIdRecord>,
    pub(crate) purged: Option<LogIdRecord>,
    pub(crate) last: Option<LogIdRecord>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Segment = 1,
    Entry = 2,
    Vote = 3,
    Committed = 4,
    Truncate = 5,
    Purge = 6,
}

/// A frame found in a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) content: Content,
    /// How many bytes at the start of the segment had been synced when this frame was written.
    pub(crate) durable: u32,
    pub(crate) sequence: u64,
    pub(crate) checksum: u32,
    /// The byte range of the frame's body in the segment.
    pub(crate) body: std::ops::Range<usize>,
    /// Where the next frame begins.
    pub(crate) end: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameError {
    /// There is no frame at this position: the header's bytes are all zero, or the segment ends
    /// here.
    Empty,
    /// A newer release wrote the frame, with this format version.
    Newer(u8),
    /// The bytes are not a valid frame, for the given reason.
    Invalid(&'static str),
}

/// The sequence number and the predecessor's checksum that the next frame must carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameChainState {
    pub(crate) sequence: u64,
    /// The checksum of the previous frame.
    pub(crate) chain: u32,
}

impl FrameChainState {
    /// The values that the first frame of a new log carries.
    pub(crate) const FIRST: Self = Self {
        sequence: 1,
        chain: 0,
    };
}

pub(crate) fn padded_frame_size(body: usize) -> usize {
    (HEADER_SIZE + body).next_multiple_of(ALIGNMENT)
}

/// Appends a frame to `out`. `chain_state` supplies the frame's sequence number and the previous
/// frame's checksum, and is then advanced. `durable` is the number of bytes at the start of the
/// segment that have been synced.
pub(crate) fn encode(
    out: &mut Vec<u8>,
    chain_state: &mut FrameChainState,
    kind: Kind,
    durable: u32,
    body: &[u8],
) {
    let start = out.len();
    #[expect(
        clippy::expect_used,
        reason = "the caller has limited the body to a segment's size"
    )]
    let size = u32::try_from(body.len()).expect("a body fits a segment");
    out.extend_from_slice(&MAGIC.to_le_bytes());
    out.extend_from_slice(&[VERSION, kind as u8, 0, 0]);
    out.extend_from_slice(&size.to_le_bytes());
    out.extend_from_slice(&durable.to_le_bytes());
    out.extend_from_slice(&chain_state.sequence.to_le_bytes());
    out.extend_from_slice(&chain_state.chain.to_le_bytes());
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(out.get(start..).unwrap_or_default());
    hasher.update(body);
    let checksum = hasher.finalize();
    out.extend_from_slice(&checksum.to_le_bytes());
    out.extend_from_slice(body);
    out.resize(start + padded_frame_size(body.len()), 0);
    chain_state.sequence += 1;
    chain_state.chain = checksum;
}

/// Decodes the frame at `position`, without checking that it follows the previous frame.
pub(crate) fn decode(segment: &[u8], position: usize) -> Result<Frame, FrameError> {
    use FrameError::{Empty, Invalid, Newer};

    let rest = segment.get(position..).unwrap_or_default();
    let Some(header) = rest.get(..HEADER_SIZE) else {
        let is_blank = rest.iter().all(|byte| *byte == 0);
        return Err(if is_blank {
            Empty
        } else {
            Invalid("the header is truncated")
        });
    };
    if header.iter().all(|byte| *byte == 0) {
        return Err(Empty);
    }
    let mut cursor = Cursor::new(header);
    let mut fields = || {
        let magic = cursor.read_u32()?;
        let [version, kind, _, _] = cursor.read_array::<4>()?;
        let size = cursor.read_u32()?;
        let durable = cursor.read_u32()?;
        let sequence = cursor.read_u64()?;
        let _chain = cursor.read_u32()?;
        let checksum = cursor.read_u32()?;
        Some((magic, version, kind, size, durable, sequence, checksum))
    };
    let (magic, version, kind, size, durable, sequence, checksum) =
        fields().ok_or(Invalid("the header is truncated"))?;
    if magic != MAGIC {
        return Err(Invalid("no frame begins here"));
    }
    let size = usize::try_from(size).map_err(|_| Invalid("the body is too long"))?;
    let body_at = position + HEADER_SIZE;
    let range = body_at..body_at.saturating_add(size);
    let body = segment
        .get(range.clone())
        .ok_or(Invalid("the body is truncated"))?;
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(header.get(..HEADER_SIZE - 4).unwrap_or_default());
    hasher.update(body);
    if hasher.finalize() != checksum {
        return Err(Invalid("the checksum does not match"));
    }
    // Check the version after the checksum, so that a damaged version byte is not mistaken for a
    // newer format.
    if version != VERSION {
        return Err(Newer(version));
    }
    let content = decode_content(kind, body).ok_or(Invalid("the body is malformed"))?;
    let end = position + padded_frame_size(size);
    Ok(Frame {
        content,
        durable,
        sequence,
        checksum,
        body: range,
        end,
    })
}

/// Decodes the frame at `position`, and checks its sequence number and its predecessor's checksum
/// against `chain_state`. Then advances `chain_state`.
pub(crate) fn decode_chained(
    segment: &[u8],
    position: usize,
    chain_state: &mut FrameChainState,
) -> Result<Frame, FrameError> {
    let frame = decode(segment, position)?;
    if frame.sequence != chain_state.sequence {
        return Err(FrameError::Invalid(
            "the frame belongs elsewhere in the log",
        ));
    }
    let chain_at = position + 24;
    if segment.get(chain_at..chain_at + 4) != Some(&chain_state.chain.to_le_bytes()) {
        return Err(FrameError::Invalid("the frame belongs to another history"));
    }
    chain_state.sequence += 1;
    chain_state.chain = frame.checksum;
    Ok(frame)
}

fn decode_content(kind: u8, body: &[u8]) -> Option<Content> {
    let content = match kind {
        1 => Content::Segment(archive::from_bytes::<SegmentHeaderRecord>(body)?),
        2 => {
            let entry = archive::zero_copy_view::<EntryRecord>(body)?;
            let term = entry.id.term.into();
            let index = entry.id.index.into();
            Content::Entry(LogIdRecord { term, index })
        }
        3 => Content::Vote(archive::from_bytes::<VoteRecord>(body)?),
        4 => Content::Committed(archive::from_bytes::<LogIdRecord>(body)?),
        5 => Content::Truncate(archive::from_bytes::<u64>(body)?),
        6 => Content::Purge(archive::from_bytes::<LogIdRecord>(body)?),
        _ => return None,
    };
    Some(content)
}
