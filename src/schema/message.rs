//! Selects one of the messages of a Protobuf schema.

use crate::RecordError;
use crate::limits::PROTOBUF_NESTING_MAX;
use crate::varint::{read_length, write_length};

#[derive(Clone, Debug, Default)]
pub enum Message {
    /// The first message of the file.
    #[default]
    First,
    /// A name, with or without its package.
    Named(String),
    /// The position in the file, followed by the position in each enclosing message.
    Indexes(Vec<usize>),
}

impl Message {
    /// Reads the message indexes that follow a schema id, and returns the rest too.
    ///
    /// # Errors
    /// The indexes are truncated, negative or too many.
    pub fn read_indexes(mut bytes: &[u8]) -> Result<(Self, &[u8]), RecordError> {
        let invalid = || RecordError::new("the schema id is not followed by valid message indexes");
        let mut next = || read_length(&mut bytes).map_err(|_| invalid());
        let message = match next()? {
            0 => Self::First,
            count @ 1..=PROTOBUF_NESTING_MAX => {
                Self::Indexes((0..count).map(|_| next()).collect::<Result<_, _>>()?)
            }
            _ => return Err(invalid()),
        };
        Ok((message, bytes))
    }
}

pub(crate) fn write_indexes(indexes: &[usize]) -> Vec<u8> {
    let indexes = if indexes == [0] { &[] } else { indexes };
    let mut bytes = Vec::new();
    write_length(indexes.len(), &mut bytes);
    for &index in indexes {
        write_length(index, &mut bytes);
    }
    bytes
}
