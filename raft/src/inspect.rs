//! Decodes log segments and snapshots for diagnostic tools.
//!
//! Nothing in this module changes a file. [`verify`] checks whether a node could start from its
//! files. `segment` and `snapshot` only decode the bytes that they are given, which may be damaged.

use crate::archive::{self, ArchivedPayloadRecord, EntryRecord, LogIdRecord, MembershipRecord};
use crate::log::frame::{self, Content, FrameChainState, FrameError};
// The fuzz targets compile this file without the `repair` module, so fuzzing builds omit this
// re-export.
#[cfg(not(fuzzing))]
pub use crate::repair::verify;
use crate::snapshot::{self, DecodeError};
use crate::types::{DirectoryId, LogIndex, Member, NodeId, Term};

/// A frame of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The frame's byte position in the segment.
    pub position: u64,
    /// The frame's size in bytes, including its header and padding.
    pub size: u64,
    /// The frame's sequence number, which counts across all segments.
    pub sequence: u64,
    /// The number of bytes of the segment that were durable when the frame was written.
    pub durable: u64,
    /// The decoded content.
    pub item: Item,
}

/// The content of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// A segment header, which records the state of the log when the segment was started.
    Segment {
        /// The segment's number.
        number: u64,
        /// The last entry before the segment.
        last: Option<(Term, LogIndex)>,
        /// The last entry that had been purged when the segment was started.
        purged: Option<(Term, LogIndex)>,
    },
    /// An entry.
    Entry {
        /// The entry's term.
        term: Term,
        /// The entry's index.
        index: LogIndex,
        /// The entry's content.
        payload: Payload,
    },
    /// A vote.
    Vote {
        /// The term of the vote.
        term: Term,
        /// The candidate that received the vote.
        voted_for: Option<NodeId>,
        /// Whether a majority has granted the vote.
        is_committed: bool,
    },
    /// The entries up to and including this index are committed.
    Committed(LogIndex),
    /// The entries from this index on were removed.
    Truncate(LogIndex),
    /// The entries up to and including this index were removed.
    Purge(LogIndex),
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The empty entry that a new leader appends.
    Blank,
    /// A command.
    Command(Vec<u8>),
    /// A new membership, which applies from this entry on.
    Membership(Membership),
}

/// The members of the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The sets of voters: normally one set, but the old and the new set during a membership
    /// change.
    pub voters: Vec<Vec<NodeId>>,
    /// All members.
    pub members: Vec<(NodeId, Member)>,
}

/// The place at which a segment or snapshot cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at byte {position}: {reason}")]
pub struct Damage {
    /// The byte position of the frame that could not be decoded. It is always 0 for a snapshot.
    pub position: u64,
    /// The reason why decoding failed.
    pub reason: &'static str,
}

/// A decoded snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot<'a> {
    /// The last log entry that is included in the snapshot.
    pub last: Option<(Term, LogIndex)>,
    /// The quorum's membership as of the entry `last`.
    pub membership: Membership,
    /// The snapshot's id, made of the term and index of its last entry.
    pub id: String,
    /// The serialized state of the state machine.
    pub state: &'a [u8],
}

/// Iterates over the frames of a segment. The iteration ends after the first error: an incomplete
/// write, damage, or a newer format.
pub fn segment(bytes: &[u8]) -> impl Iterator<Item = Result<Frame, Damage>> {
    let mut position = 0;
    let mut chain_state: Option<FrameChainState> = None;
    let mut is_done = false;
    std::iter::from_fn(move || {
        if is_done {
            return None;
        }
        let found = match &mut chain_state {
            Some(chain_state) => frame::decode_chained(bytes, position, chain_state),
            None => frame::decode(bytes, position),
        };
        let damage = |reason| {
            Some(Err(Damage {
                position: to_u64(position),
                reason,
            }))
        };
        match found {
            Ok(frame) => {
                chain_state = Some(FrameChainState {
                    sequence: frame.sequence + 1,
                    chain: frame.checksum,
                });
                let shown = to_public_frame(bytes, position, &frame);
                position = frame.end;
                Some(Ok(shown))
            }
            Err(error) => {
                is_done = true;
                let rest = bytes.get(position..).unwrap_or_default();
                match error {
                    FrameError::Empty if rest.iter().all(|byte| *byte == 0) => None,
                    FrameError::Empty => damage("a frame is missing"),
                    FrameError::Newer(_) => damage("a newer version wrote this file"),
                    FrameError::Invalid(reason) => damage(reason),
                }
            }
        }
    })
}

/// Decodes a snapshot file.
///
/// # Errors
///
/// The bytes are not an intact snapshot of a known version.
pub fn snapshot(bytes: &[u8]) -> Result<Snapshot<'_>, Damage> {
    let view = snapshot::decode(bytes).map_err(|error| {
        let reason = match error {
            DecodeError::Newer(_) => "a newer version wrote this file",
            DecodeError::Invalid(reason) => reason,
        };
        Damage {
            position: 0,
            reason,
        }
    })?;
    Ok(Snapshot {
        last: view.meta.last.map(term_and_index),
        membership: to_public_membership(view.meta.membership),
        id: view.meta.id,
        state: view.state,
    })
}

fn to_public_frame(bytes: &[u8], position: usize, frame: &frame::Frame) -> Frame {
    let item = match &frame.content {
        Content::Segment(header) => Item::Segment {
            number: header.number,
            last: header.last.map(term_and_index),
            purged: header.purged.map(term_and_index),
        },
        Content::Entry(id) => {
            let (term, index) = term_and_index(*id);
            let payload = to_public_payload(bytes.get(frame.body.clone()).unwrap_or_default());
            Item::Entry {
                term,
                index,
                payload,
            }
        }
        Content::Vote(vote) => Item::Vote {
            term: Term(vote.term),
            voted_for: vote.voted_for.map(NodeId),
            is_committed: vote.is_committed,
        },
        Content::Committed(id) => Item::Committed(LogIndex(id.index)),
        Content::Truncate(since) => Item::Truncate(LogIndex(*since)),
        Content::Purge(upto) => Item::Purge(LogIndex(upto.index)),
    };
    Frame {
        position: to_u64(position),
        size: to_u64(frame.end - position),
        sequence: frame.sequence,
        durable: u64::from(frame.durable),
        item,
    }
}

fn to_public_payload(archive: &[u8]) -> Payload {
    let entry = archive::zero_copy_view::<EntryRecord>(archive);
    match entry.map(|entry| &entry.payload) {
        Some(ArchivedPayloadRecord::Command(bytes)) => Payload::Command(bytes.to_vec()),
        Some(ArchivedPayloadRecord::Membership(membership)) => {
            let membership = rkyv::deserialize::<MembershipRecord, rkyv::rancor::Error>(membership);
            membership.map_or(Payload::Blank, |membership| {
                Payload::Membership(to_public_membership(membership))
            })
        }
        Some(ArchivedPayloadRecord::Blank) | None => Payload::Blank,
    }
}

fn to_public_membership(membership: MembershipRecord) -> Membership {
    let voters = membership.voters.into_iter();
    let members = membership.members.into_iter().map(|member| {
        let directory = DirectoryId(member.directory);
        (
            NodeId(member.node),
            Member {
                directory,
                address: member.address,
            },
        )
    });
    Membership {
        voters: voters
            .map(|set| set.into_iter().map(NodeId).collect())
            .collect(),
        members: members.collect(),
    }
}

fn term_and_index(id: LogIdRecord) -> (Term, LogIndex) {
    (Term(id.term), LogIndex(id.index))
}

fn to_u64(n: usize) -> u64 {
    u64::try_from(n).unwrap_or(u64::MAX)
}
