//! The variable-length integers that Avro and Protobuf share, and the bytes that they count.

use prost::encoding::{decode_varint, encode_varint};

use crate::RecordError;

pub(crate) fn read_unsigned(bytes: &mut &[u8]) -> Result<u64, RecordError> {
    decode_varint(bytes).map_err(|_| RecordError::new("an integer is truncated or too long"))
}

fn read_signed(bytes: &mut &[u8]) -> Result<i64, RecordError> {
    read_unsigned(bytes).map(|zigzag| (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
}

pub(crate) fn read_length(bytes: &mut &[u8]) -> Result<usize, RecordError> {
    usize::try_from(read_signed(bytes)?)
        .map_err(|_| RecordError::new("a length or an index is negative"))
}

pub(crate) fn take<'a>(bytes: &mut &'a [u8], length: usize) -> Result<&'a [u8], RecordError> {
    bytes.split_off(..length).ok_or_else(|| {
        RecordError::new(format!("the record ends within a value of {length} bytes"))
    })
}

pub(crate) fn write_signed(number: i64, out: &mut Vec<u8>) {
    encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

pub(crate) fn write_length(length: usize, out: &mut Vec<u8>) {
    encode_varint((length as u64) << 1, out);
}
