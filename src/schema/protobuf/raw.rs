//! Shows Protobuf fields for which there is no schema.

use prost::encoding::{WireType, decode_key};
use serde_json::{Map, Value};

use crate::RecordError;
use crate::limits::Budget;
use crate::varint::{read_unsigned, take};

pub(super) enum Field<'a> {
    Varint(u64),
    Fixed(&'a [u8]),
    Sized(&'a [u8]),
    /// The fields between the start of a group and its end.
    Group(&'a [u8]),
}

pub(super) fn next_field<'a>(bytes: &mut &'a [u8]) -> Result<(u32, Field<'a>), RecordError> {
    let (number, wire_type) = next_key(bytes)?;
    Ok((number, content(bytes, wire_type)?))
}

fn next_key(bytes: &mut &[u8]) -> Result<(u32, WireType), RecordError> {
    decode_key(bytes).map_err(|error| RecordError::new(error.to_string()))
}

fn content<'a>(bytes: &mut &'a [u8], wire_type: WireType) -> Result<Field<'a>, RecordError> {
    Ok(match wire_type {
        WireType::Varint => Field::Varint(read_unsigned(bytes)?),
        WireType::ThirtyTwoBit => Field::Fixed(take(bytes, 4)?),
        WireType::SixtyFourBit => Field::Fixed(take(bytes, 8)?),
        WireType::LengthDelimited => {
            let length = usize::try_from(read_unsigned(bytes)?).unwrap_or(usize::MAX);
            Field::Sized(take(bytes, length)?)
        }
        WireType::StartGroup => Field::Group(group(bytes)?),
        WireType::EndGroup => return Err(RecordError::new("a group ends that has not started")),
    })
}

/// Counts the inner groups instead of recursing into them, because a record can nest any number of
/// them.
fn group<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], RecordError> {
    let start = *bytes;
    let mut inner_groups = 0_usize;
    while !bytes.is_empty() {
        let length = start.len() - bytes.len();
        match next_key(bytes)?.1 {
            WireType::StartGroup => inner_groups += 1,
            WireType::EndGroup if inner_groups == 0 => return Ok(&start[..length]),
            WireType::EndGroup => inner_groups -= 1,
            other => _ = content(bytes, other)?,
        }
    }
    Err(RecordError::new("the record ends within a group"))
}

/// Shows fields by number. Bytes appear as text, as a message or in hexadecimal, whichever fits
/// first.
///
/// # Errors
/// The payload is not a Protobuf message, or exceeds one of the [`limits`](crate::limits).
pub fn decode_raw_protobuf(payload: &[u8]) -> Result<Value, RecordError> {
    message(payload, 0, &mut Budget::default()).map(Value::Object)
}

pub(super) fn message(
    mut bytes: &[u8],
    depth: usize,
    budget: &mut Budget,
) -> Result<Map<String, Value>, RecordError> {
    let mut fields = Map::new();
    while !bytes.is_empty() {
        // A repeated field adds an array as well as an object.
        budget.value(depth + 2)?;
        let (number, field) = next_field(&mut bytes)?;
        let value = match field {
            Field::Varint(number) => number.into(),
            Field::Fixed(data) => hex(data, budget)?,
            Field::Group(data) => {
                budget.spend(data.len())?;
                Value::Object(message(data, depth + 2, budget)?)
            }
            Field::Sized(data) => {
                budget.spend(data.len() + Budget::VALUE_BYTES)?;
                match str::from_utf8(data) {
                    Ok(text) if data.iter().all(|&byte| byte >= b' ') => text.into(),
                    _ => message(data, depth + 2, budget)
                        .map(Value::Object)
                        .or_else(|_| hex(data, budget))?,
                }
            }
        };
        match fields.entry(number.to_string()).or_insert(Value::Null) {
            slot @ Value::Null => *slot = value,
            Value::Array(values) => values.push(value),
            first => *first = Value::Array(vec![first.take(), value]),
        }
    }
    Ok(fields)
}

fn hex(bytes: &[u8], budget: &mut Budget) -> Result<Value, RecordError> {
    budget.spend(bytes.len() * 3)?;
    let digit = |nibble: u8| char::from(b"0123456789abcdef"[usize::from(nibble)]);
    Ok(Value::String(
        bytes
            .iter()
            .flat_map(|byte| [' ', digit(byte >> 4), digit(byte & 15)])
            .skip(1)
            .collect(),
    ))
}
