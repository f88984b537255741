//! The wire format of Raft calls. Each message is an rkyv archive in a checksummed frame.
//!
//! Every request and response carries the cluster id, and the node and directory ids of its sender
//! and its recipient. docs/formats/raft-rpc.md describes the layout.

use rkyv::{Archive, Deserialize, Serialize};

use crate::archive::{self, EntryRecord, LogIdRecord, SnapshotMetaRecord, VoteRecord};
use crate::cursor::Cursor;

const MAGIC: u32 = u32::from_le_bytes(*b"OTRP");
const VERSION: u8 = 1;
const HEADER_SIZE: usize = 16;

/// The cluster, sender and recipient of a message.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Envelope {
    pub(crate) cluster: [u8; 16],
    pub(crate) from: MemberIdentity,
    pub(crate) to: MemberIdentity,
}

/// A node id and a directory id, which together identify a member.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberIdentity {
    pub(crate) node: u64,
    pub(crate) directory: [u8; 16],
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) address: Envelope,
    pub(crate) call: Call,
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    Append {
        vote: VoteRecord,
        previous: Option<LogIdRecord>,
        entries: Vec<EntryRecord>,
        committed: Option<LogIdRecord>,
    },
    Vote {
        vote: VoteRecord,
        last: Option<LogIdRecord>,
    },
    /// A piece of a snapshot.
    Snapshot {
        vote: VoteRecord,
        meta: SnapshotMetaRecord,
        offset: u64,
        data: Vec<u8>,
        is_last: bool,
    },
    /// The leader, identified by `vote`, asks the recipient to start an election. Older releases
    /// refuse this call as malformed.
    Stand { vote: VoteRecord },
    /// Asks whether the recipient would grant `vote`, without changing its vote or term. Older
    /// releases refuse this call as malformed.
    PreVote {
        vote: VoteRecord,
        last: Option<LogIdRecord>,
    },
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Response {
    pub(crate) address: Envelope,
    pub(crate) answer: Answer,
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The recipient refused the call for the given reason.
    Refused(Refusal),
    Append(AppendAnswer),
    Vote {
        vote: VoteRecord,
        is_granted: bool,
        last: Option<LogIdRecord>,
    },
    Snapshot {
        vote: VoteRecord,
    },
    /// The snapshot piece would leave a gap after the bytes received so far. Both fields hold a
    /// snapshot id and a byte offset.
    SnapshotMismatch {
        expected: (String, u64),
        found: (String, u64),
    },
    Stand {
        is_standing: bool,
    },
    PreVote {
        is_granted: bool,
    },
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) enum AppendAnswer {
    Success,
    PartialSuccess(Option<LogIdRecord>),
    Conflict,
    HigherVote(VoteRecord),
}

impl Call {
    pub(crate) const fn sender_vote(&self) -> VoteRecord {
        match *self {
            Self::Append { vote, .. }
            | Self::Vote { vote, .. }
            | Self::PreVote { vote, .. }
            | Self::Snapshot { vote, .. }
            | Self::Stand { vote } => vote,
        }
    }
}

impl VoteRecord {
    /// Whether the vote is valid: a committed vote must name a leader, and the term must be at most
    /// `u64::MAX / 2`. The term is limited because openraft panics if a term overflows.
    pub(crate) fn is_well_formed(self) -> bool {
        self.term <= u64::MAX / 2 && (self.voted_for.is_some() || !self.is_committed)
    }

    /// Whether the two votes name different leaders for the same term. This can happen if voters
    /// were restored from backups.
    pub(crate) fn has_different_leader_for_same_term(self, other: Self) -> bool {
        self.is_committed && other.is_committed && self.term == other.term && self != other
    }
}

/// Why a call was refused.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the request is malformed")]
    Malformed,
    #[error("the request comes from a newer release")]
    NewerVersion,
    #[error("the call is for another cluster")]
    OtherCluster,
    #[error("the call is for another node or directory")]
    NotAddressed,
    #[error("the sender's log contradicts what is committed here")]
    UnknownSender,
    #[error("the disk of the quorum log is full")]
    DiskFull,
    #[error("the node has stopped")]
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FrameKind {
    Request = 1,
    Response = 2,
}

pub(crate) fn encode_request(request: &Request) -> Vec<u8> {
    encode_frame(FrameKind::Request, &archive::to_bytes(request))
}

pub(crate) fn encode_response(response: &Response) -> Vec<u8> {
    encode_frame(FrameKind::Response, &archive::to_bytes(response))
}

/// Decodes a request. On failure, returns the refusal to send back.
pub(crate) fn decode_request(bytes: &[u8]) -> Result<Request, Refusal> {
    archive::from_bytes(decode_frame(FrameKind::Request, bytes)?).ok_or(Refusal::Malformed)
}

pub(crate) fn decode_response(bytes: &[u8]) -> Result<Response, Refusal> {
    archive::from_bytes(decode_frame(FrameKind::Response, bytes)?).ok_or(Refusal::Malformed)
}

fn encode_frame(kind: FrameKind, body: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_SIZE + body.len());
    out.extend_from_slice(&MAGIC.to_le_bytes());
    out.extend_from_slice(&[VERSION, kind as u8, 0, 0]);
    out.extend_from_slice(&u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes());
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&out);
    hasher.update(body);
    out.extend_from_slice(&hasher.finalize().to_le_bytes());
    out.extend_from_slice(body);
    out
}

fn decode_frame(kind: FrameKind, bytes: &[u8]) -> Result<&[u8], Refusal> {
    let mut cursor = Cursor::new(bytes);
    let mut fields = || {
        let magic = cursor.read_u32()?;
        let [version, kind, _, _] = cursor.read_array::<4>()?;
        Some((magic, version, kind, cursor.read_u32()?, cursor.read_u32()?))
    };
    let (magic, version, found_kind, size, checksum) = fields().ok_or(Refusal::Malformed)?;
    let body = cursor.rest();
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(bytes.get(..HEADER_SIZE - 4).unwrap_or_default());
    hasher.update(body);
    let is_whole = magic == MAGIC && u32::try_from(body.len()) == Ok(size);
    if !is_whole || hasher.finalize() != checksum {
        return Err(Refusal::Malformed);
    }
    if version != VERSION {
        return Err(Refusal::NewerVersion);
    }
    if found_kind == kind as u8 {
        Ok(body)
    } else {
        Err(Refusal::Malformed)
    }
}
