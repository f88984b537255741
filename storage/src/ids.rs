//! Types for the offsets, epochs, sequence numbers and ids in a log.
//!
//! - Every value is within its legal range. The protocol's negative values for "none", "earliest"
//!   or "unknown" are converted to `Option`s or enums when they are decoded.
//! - Sequence numbers wrap from `i32::MAX` to 0, as the protocol requires. Arithmetic on the other
//!   types is checked or saturating.

use std::fmt;
use std::str::FromStr;

use uuid::Uuid;

/// Declares a newtype over a signed wire integer whose legal values are `0..=MAX`.
macro_rules! non_negative {
    ($(#[$doc:meta])* $name:ident($raw:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name($raw);

        impl $name {
            /// The lowest value.
            pub const ZERO: Self = Self(0);
            /// The highest value.
            pub const MAX: Self = Self(<$raw>::MAX);

            /// Converts a number from the protocol. Returns `None` if it is negative, which the
            /// protocol uses for values such as "unknown".
            pub const fn from_wire(raw: $raw) -> Option<Self> {
                if raw >= 0 { Some(Self(raw)) } else { None }
            }

            /// The raw number, as used on the wire and on disk.
            pub const fn get(self) -> $raw {
                self.0
            }

            /// Converts an optional value to the protocol's number, with -1 for `None`.
            pub const fn to_wire(value: Option<Self>) -> $raw {
                match value {
                    Some(value) => value.0,
                    None => -1,
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl From<$name> for $raw {
            fn from(value: $name) -> Self {
                value.0
            }
        }
    };
}

non_negative! {
    /// The number of a record within its partition, starting at 0. It is a big-endian `i64` on the
    /// wire.
    Offset(i64)
}

non_negative! {
    /// A number that starts at 0 and increases with each leader election of a partition.
    LeaderEpoch(i32)
}

non_negative! {
    /// The id of an idempotent or transactional producer. It is a non-negative `i64`.
    ProducerId(i64)
}

non_negative! {
    /// The epoch of a producer id, starting at 0. A higher epoch fences all lower epochs.
    ProducerEpoch(i16)
}

non_negative! {
    /// The number that a producer assigns to each of its records in a partition. It starts at 0 and
    /// wraps after `i32::MAX`.
    Sequence(i32)
}

impl Offset {
    /// Adds `count` to the offset. Returns `None` if the sum exceeds [`Offset::MAX`].
    pub(crate) const fn checked_add(self, count: u64) -> Option<Self> {
        match self.0.checked_add_unsigned(count) {
            Some(raw) => Some(Self(raw)),
            None => None,
        }
    }

    /// Adds `count` to the offset, saturating at [`Offset::MAX`].
    #[must_use]
    pub const fn saturating_add(self, count: u64) -> Self {
        Self(self.0.saturating_add_unsigned(count))
    }

    /// Subtracts `count` from the offset, saturating at 0.
    #[must_use]
    pub const fn saturating_sub(self, count: u64) -> Self {
        let raw = self.0.saturating_sub_unsigned(count);
        if raw < 0 { Self::ZERO } else { Self(raw) }
    }

    /// Adds 1 to the offset, saturating at [`Offset::MAX`].
    #[must_use]
    pub const fn next(self) -> Self {
        self.saturating_add(1)
    }

    /// The number of offsets in `earlier..self`, or `None` if `earlier` is greater than `self`.
    pub const fn since(self, earlier: Self) -> Option<u64> {
        if self.0 >= earlier.0 {
            Some(self.0.abs_diff(earlier.0))
        } else {
            None
        }
    }
}

impl From<u32> for Offset {
    fn from(raw: u32) -> Self {
        Self(i64::from(raw))
    }
}

impl LeaderEpoch {
    /// The next epoch, or `None` if this epoch is [`LeaderEpoch::MAX`].
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(raw) => Some(Self(raw)),
            None => None,
        }
    }
}

impl From<u16> for LeaderEpoch {
    fn from(raw: u16) -> Self {
        Self(i32::from(raw))
    }
}

impl Sequence {
    /// Adds `count` to the sequence number, wrapping from `i32::MAX` to 0 as the protocol does.
    #[must_use]
    pub const fn wrapping_add(self, count: u32) -> Self {
        // The mask reduces the sum modulo 2^31, so an overflow of the `u32` does not affect the
        // result.
        #[expect(clippy::cast_possible_wrap, reason = "the mask clears the sign bit")]
        Self((self.0.unsigned_abs().wrapping_add(count) & 0x7fff_ffff) as i32)
    }

    /// Subtracts `count` from the sequence number, wrapping from 0 to `i32::MAX`.
    #[must_use]
    pub(crate) const fn wrapping_sub(self, count: u32) -> Self {
        #[expect(clippy::cast_possible_wrap, reason = "the mask clears the sign bit")]
        Self((self.0.unsigned_abs().wrapping_sub(count) & 0x7fff_ffff) as i32)
    }

    /// The next sequence number, wrapping from `i32::MAX` to 0.
    #[must_use]
    pub const fn next(self) -> Self {
        self.wrapping_add(1)
    }
}

/// The text is not a valid id. An id has 16 bytes, written as 22 characters of URL-safe base64.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a base64url uuid of 22 characters")]
pub struct ParseIdError;

/// Declares a 16-byte id with Kafka's text form, which is URL-safe base64 without padding.
macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Uuid);

        impl $name {
            /// Wraps a UUID. Kafka uses the all-zero UUID for "no id", but this function does not
            /// reject that value.
            pub const fn new(uuid: Uuid) -> Self {
                Self(uuid)
            }

            /// The id as a UUID.
            pub const fn uuid(self) -> Uuid {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                encode_base64url(self.0.as_u128()).try_for_each(|c| fmt::Write::write_char(f, c))
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                parse_base64url(text).map(|raw| Self(Uuid::from_u128(raw))).ok_or(ParseIdError)
            }
        }
    };
}

uuid_id! {
    /// The id of a data directory, which is stored in its `meta.properties`.
    DirectoryId
}

uuid_id! {
    /// The id of a log's topic, which is stored in the log's `partition.metadata`.
    LogId
}

const BASE64URL_ALPHABET: &[u8; 64] =
    b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Encodes 128 bits as 22 characters of six bits each. The last character holds two data bits and
/// four zero bits.
fn encode_base64url(raw: u128) -> impl Iterator<Item = char> {
    let sextet = move |i: u32| {
        if i < 21 {
            (raw >> (122 - 6 * i)) & 0x3f
        } else {
            (raw << 4) & 0x3f
        }
    };
    (0..22).map(move |i| {
        let index = usize::try_from(sextet(i)).unwrap_or_default();
        BASE64URL_ALPHABET
            .get(index)
            .map_or('A', |c| char::from(*c))
    })
}

fn parse_base64url(text: &str) -> Option<u128> {
    let (head, last) = text.as_bytes().split_at_checked(21)?;
    let sextet = |c: &u8| {
        BASE64URL_ALPHABET
            .iter()
            .position(|known| known == c)
            .map(|i| i as u128)
    };
    let high = head
        .iter()
        .try_fold(0_u128, |raw, c| Some((raw << 6) | sextet(c)?))?;
    let [last] = last else { return None };
    let low = sextet(last)?;
    // The last character has four unused bits. They must be zero, so that each id has only one text
    // form.
    (low.trailing_zeros() >= 4).then_some((high << 2) | (low >> 4))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn negative_numbers_decode_to_none() {
        assert_eq!(Offset::from_wire(-1), None);
        assert_eq!(LeaderEpoch::from_wire(i32::MIN), None);
        assert_eq!(Offset::to_wire(None), -1);
        assert_eq!(ProducerEpoch::to_wire(Some(ProducerEpoch::MAX)), i16::MAX);
    }

    #[test]
    fn sequences_wrap_to_zero() {
        assert_eq!(Sequence::MAX.next(), Sequence::ZERO);
        assert_eq!(Sequence::ZERO.wrapping_sub(1), Sequence::MAX);
        let last = Sequence::from_wire(i32::MAX - 1).unwrap().wrapping_add(4);
        assert_eq!(last.get(), 2);
    }

    #[test]
    fn offset_arithmetic_never_overflows_or_goes_negative() {
        assert_eq!(Offset::MAX.checked_add(1), None);
        assert_eq!(Offset::MAX.next(), Offset::MAX);
        assert_eq!(Offset::from(3_u32).saturating_sub(9), Offset::ZERO);
        assert_eq!(Offset::from(9_u32).since(Offset::from(3_u32)), Some(6));
        assert_eq!(Offset::from(3_u32).since(Offset::from(9_u32)), None);
        assert_eq!(Offset::ZERO.checked_add(u64::MAX), None);
    }

    /// Checks the text of Kafka's `Uuid.METADATA_TOPIC_ID`, whose value is 1, and of an id with all
    /// bits set.
    #[test]
    fn the_text_form_of_ids_matches_kafka() {
        assert_eq!(
            LogId::new(Uuid::from_u128(1)).to_string(),
            "AAAAAAAAAAAAAAAAAAAAAQ"
        );
        assert_eq!(
            LogId::new(Uuid::from_u128(u128::MAX)).to_string(),
            "_____________________w"
        );
        assert_eq!("AAAAAAAAAAAAAAAAAAAAAR".parse::<LogId>(), Err(ParseIdError));
        assert_eq!("AAAAAAAAAAAAAAAAAAAAA".parse::<LogId>(), Err(ParseIdError));
    }

    proptest! {
        #[test]
        fn ids_round_trip_through_text(raw in any::<u128>()) {
            let id = DirectoryId::new(Uuid::from_u128(raw));
            prop_assert_eq!(id.to_string().parse::<DirectoryId>(), Ok(id));
        }

        #[test]
        fn sequence_subtraction_undoes_addition(start in 0..=i32::MAX, count in any::<u32>()) {
            let start = Sequence::from_wire(start).unwrap();
            prop_assert!(start.wrapping_add(count).get() >= 0);
            prop_assert_eq!(start.wrapping_add(count).wrapping_sub(count), start);
        }
    }
}
