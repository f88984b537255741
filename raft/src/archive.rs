//! The records that this crate writes to disk and to the network, serialized as rkyv archives.
//! docs/formats/ describes their bytes.
//!
//! The layout of these types is part of the disk and wire formats. Do not change or reorder fields,
//! and add enum variants only at the end. If a type has to change, every frame that contains it
//! needs a new format version and a new golden file.

use rkyv::api::high::HighValidator;
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor::Error;
use rkyv::{Archive, Deserialize, Portable, Serialize};

/// The index of an entry and the term in which it was written.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogIdRecord {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// A node's vote for a candidate in a term. The vote is committed once a majority has granted it.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VoteRecord {
    pub(crate) term: u64,
    pub(crate) voted_for: Option<u64>,
    pub(crate) is_committed: bool,
}

/// A member of the quorum.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberRecord {
    pub(crate) node: u64,
    pub(crate) directory: [u8; 16],
    pub(crate) address: String,
}

/// The members of the quorum. `voters` holds one set of node ids, or the old and the new set during
/// a membership change (joint consensus). A member that is in no voter set is an observer.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) struct MembershipRecord {
    pub(crate) voters: Vec<Vec<u64>>,
    pub(crate) members: Vec<MemberRecord>,
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) enum PayloadRecord {
    Blank,
    Command(Vec<u8>),
    Membership(MembershipRecord),
}

/// An entry of the log.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) struct EntryRecord {
    pub(crate) id: LogIdRecord,
    pub(crate) payload: PayloadRecord,
}

/// The metadata of a snapshot: the last log entry that the snapshot includes, and the membership as
/// of that entry.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotMetaRecord {
    pub(crate) last: Option<LogIdRecord>,
    pub(crate) membership_at: Option<LogIdRecord>,
    pub(crate) membership: MembershipRecord,
    pub(crate) id: String,
}

/// Serializes `value` as an archive.
pub(crate) fn to_bytes<T>(value: &T) -> Vec<u8>
where
    T: for<'a> Serialize<
        rkyv::api::high::HighSerializer<
            rkyv::util::AlignedVec,
            rkyv::ser::allocator::ArenaHandle<'a>,
            Error,
        >,
    >,
{
    #[expect(clippy::expect_used, reason = "serialising into memory cannot fail")]
    let bytes = rkyv::to_bytes::<Error>(value).expect("serialise into memory");
    bytes.into_vec()
}

/// Returns a zero-copy view of an archive, or `None` if the bytes are malformed. Only the structure
/// is validated, not the values.
pub(crate) fn zero_copy_view<T>(bytes: &[u8]) -> Option<&T::Archived>
where
    T: Archive,
    T::Archived: Portable + for<'a> CheckBytes<HighValidator<'a, Error>>,
{
    rkyv::access::<T::Archived, Error>(bytes).ok()
}

/// Deserializes an archive. Returns `None` if the bytes are malformed.
pub(crate) fn from_bytes<T>(bytes: &[u8]) -> Option<T>
where
    T: Archive,
    T::Archived: Portable
        + for<'a> CheckBytes<HighValidator<'a, Error>>
        + Deserialize<T, rkyv::api::high::HighDeserializer<Error>>,
{
    rkyv::from_bytes::<T, Error>(bytes).ok()
}
