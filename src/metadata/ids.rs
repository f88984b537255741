//! Distinct types for the ids and epochs in the metadata. Pure: it uses no I/O and no clock.
//!
//! The numeric ids and epochs are never negative. Where the wire protocol uses a negative number
//! for "none", the code uses an `Option`.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;

use ottla_storage::ids::{DirectoryId, LogId, ParseIdError};
use uuid::Uuid;

macro_rules! non_negative_newtype {
    ($(#[$doc:meta])* $name:ident($raw:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
        pub struct $name($raw);

        impl $name {
            /// The lowest value.
            pub const ZERO: Self = Self(0);

            /// Returns `None` for a negative number, which means "none" or "unknown".
            pub const fn from_wire(raw: $raw) -> Option<Self> {
                if raw >= 0 { Some(Self(raw)) } else { None }
            }

            /// The raw number, as used on the wire.
            pub const fn get(self) -> $raw {
                self.0
            }

            /// The wire form of an optional value: -1 is "none".
            pub const fn to_wire(value: Option<Self>) -> $raw {
                match value {
                    Some(value) => value.0,
                    None => -1,
                }
            }

            /// The next value, or `None` on overflow.
            pub const fn next(self) -> Option<Self> {
                match self.0.checked_add(1) {
                    Some(raw) => Some(Self(raw)),
                    None => None,
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

non_negative_newtype! {
    /// The id of a node.
    #[derive(Hash)]
    BrokerId(i32)
}

non_negative_newtype! {
    /// Identifies one registration of a broker. Epochs come from a counter in the image and are
    /// never reused.
    BrokerEpoch(i64)
}

non_negative_newtype! {
    /// The number of a partition within its topic. Partitions are numbered consecutively from 0.
    #[derive(Hash)]
    PartitionIndex(i32)
}

non_negative_newtype! {
    /// The version of a partition's metadata. Every `PartitionChange` increases it by one
    /// (invariant M2).
    PartitionEpoch(i32)
}

impl BrokerEpoch {
    /// Precedes the number in a hash, so that a hasher can tell an epoch from other numbers. The
    /// exhaustive check relies on that.
    pub const HASH_PREFIX: &[u8] = b"BrokerEpoch";
}

impl Hash for BrokerEpoch {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(Self::HASH_PREFIX);
        state.write_i64(self.0);
    }
}

impl PartitionEpoch {
    /// Like [`BrokerEpoch::HASH_PREFIX`].
    pub const HASH_PREFIX: &[u8] = b"PartitionEpoch";
}

impl Hash for PartitionEpoch {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(Self::HASH_PREFIX);
        state.write_i64(self.0.into());
    }
}

impl PartitionIndex {
    /// Converts a position in a list to a partition index. Returns `None` if it does not fit into
    /// an `i32`.
    pub fn from_position(position: usize) -> Option<Self> {
        i32::try_from(position).ok().map(Self)
    }

    /// The index as a `usize`, for indexing a list of the topic's partitions.
    pub fn position(self) -> usize {
        usize::try_from(self.0).unwrap_or(0)
    }
}

/// The number of metadata entries that have been applied to an image, not counting rejected ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ImageVersion(pub u64);

impl ImageVersion {
    /// The version after one more entry has been applied.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for ImageVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The unique id of a topic. A topic that is recreated under the same name gets a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(Uuid);

impl TopicId {
    /// Ids up to this value are reserved for special meanings, as in Kafka.
    const RESERVED_MAX: u128 = 100;

    /// Wraps a UUID without checking it. For an id from a request, use [`TopicId::from_wire`],
    /// which treats the zero id as "no topic".
    pub const fn new(uuid: Uuid) -> Self {
        Self(uuid)
    }

    /// Converts an id from its wire form. Returns `None` for the zero id, which means "no topic
    /// id".
    pub fn from_wire(bytes: [u8; 16]) -> Option<Self> {
        let uuid = Uuid::from_bytes(bytes);
        (!uuid.is_nil()).then_some(Self(uuid))
    }

    /// The id as a UUID, which the protocol codec uses.
    pub const fn uuid(self) -> Uuid {
        self.0
    }

    /// The id's bytes in wire order.
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0.into_bytes()
    }

    /// Creates an id from random bits. Returns `None` for an id that Kafka would not assign: a
    /// reserved id, or one whose text starts with `-` and would look like a command-line flag.
    pub fn from_random(bits: u128) -> Option<Self> {
        let id = Self(uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid());
        let is_usable = id.0.as_u128() > Self::RESERVED_MAX && !id.to_string().starts_with('-');
        is_usable.then_some(id)
    }

    /// The same UUID as a `LogId`, by which the storage layer identifies the topic's logs.
    pub const fn log_id(self) -> LogId {
        LogId::new(self.0)
    }
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.log_id().fmt(f)
    }
}

impl FromStr for TopicId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        text.parse::<LogId>().map(|id| Self(id.uuid()))
    }
}

/// A UUID that identifies one run of a broker's process. It changes with every restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub Uuid);

impl Incarnation {
    /// Marks a broker as lost. A quorum recovery writes this value into the registration of each
    /// broker that did not survive.
    pub(crate) const LOST_BROKER_PLACEHOLDER: Self = Self(Uuid::nil());
}

/// The directory id of a replica that its broker has not placed in a directory yet.
pub const DIRECTORY_UNASSIGNED: DirectoryId = DirectoryId::new(Uuid::from_u128(1));

/// The directory id of a replica that its broker cannot use or cannot find.
pub const DIRECTORY_LOST: DirectoryId = DirectoryId::new(Uuid::from_u128(2));

/// The directory id of a replica whose log is damaged or conflicts with the leader's log. Such a
/// replica counts as offline, so it cannot join the ISR. Unlike a lost replica, a damaged replica
/// still serves its intact records if no other replica can lead.
pub const DIRECTORY_DAMAGED: DirectoryId = DirectoryId::new(Uuid::from_u128(64));

/// The meaning of the directory id that the metadata stores for a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// The id names the data directory that holds the replica.
    Directory,
    /// The broker has not placed the replica in a directory yet. This is stored as
    /// [`DIRECTORY_UNASSIGNED`].
    Unassigned,
    /// The replica's broker cannot use it or cannot find it. The stored id is [`DIRECTORY_LOST`].
    Lost,
    /// The replica's log is damaged, or conflicts with the leader's log (see
    /// [`DIRECTORY_DAMAGED`]).
    Damaged,
    /// The id is reserved, and has no meaning in this release.
    Reserved,
}

impl Location {
    /// Decodes a stored id.
    pub fn of(id: DirectoryId) -> Self {
        match id {
            DIRECTORY_UNASSIGNED => Self::Unassigned,
            DIRECTORY_LOST => Self::Lost,
            DIRECTORY_DAMAGED => Self::Damaged,
            _ if is_reserved_directory(id) => Self::Reserved,
            _ => Self::Directory,
        }
    }
}

/// Whether the id is reserved for a special meaning, and therefore names no real directory.
pub fn is_reserved_directory(id: DirectoryId) -> bool {
    id.uuid().as_u128() <= TopicId::RESERVED_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negative_wire_values_mean_none() {
        assert_eq!(BrokerId::from_wire(-1), None);
        assert_eq!(BrokerId::to_wire(None), -1);
        assert_eq!(PartitionEpoch::from_wire(i32::MAX).unwrap().next(), None);
    }

    #[test]
    fn random_topic_ids_never_start_with_a_dash_and_round_trip() {
        // The top six bits become the first character of the id's text, and URL-safe Base64 encodes
        // 62 as '-'.
        let flag_like = 62_u128 << 122;
        assert_eq!(TopicId::from_random(flag_like), None);
        let id = TopicId::from_random(7).unwrap();
        assert_eq!(id.to_string().parse::<TopicId>().unwrap(), id);
        assert_eq!(TopicId::from_wire([0; 16]), None);
        assert_eq!(TopicId::from_wire(id.to_bytes()), Some(id));
    }
}
