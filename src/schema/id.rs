//! The schema id at the start of a key, a value or a header.

use std::fmt;

/// The header that holds the id of the key's schema if the key does not.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The header that holds the id of the value's schema if the value does not.
pub const VALUE_HEADER: &str = "__value_schema_id";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    Number(i32),
    Guid([u8; 16]),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Guid(bytes) => uuid::Uuid::from_bytes(*bytes).fmt(f),
        }
    }
}

/// Reads byte 0 and a number of four bytes, or byte 1 and a GUID. Returns the id and the rest.
#[inline]
pub fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => rest
            .split_first_chunk()
            .map(|(id, rest)| (SchemaId::Number(i32::from_be_bytes(*id)), rest)),
        (1, rest) => rest
            .split_first_chunk()
            .map(|(id, rest)| (SchemaId::Guid(*id), rest)),
        _ => None,
    }
}
