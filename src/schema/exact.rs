//! JSON text whose numbers keep their digits. This module is for ottla's own parts, and may change
//! in any release.
//!
//! A [`Value`] holds a number as a 64-bit integer or as a double, so it cannot hold
//! 90071992547409.93.

use std::cmp::Ordering;

use serde_json::Value;

use crate::digits::{Digits, is_rounded, quote};
use crate::number::Exact;
use crate::{Format, Message, Parsed, RecordError, Schema};

/// Returns the message indexes as they are written after the id, and the payload. Only Protobuf has
/// indexes. Each number is judged as it is written. With JSON Schema, the payload is the given text.
///
/// The caller must limit the size of `json`, because its tree takes many times as much memory.
///
/// # Errors
/// The text is not JSON, does not match the schema, or exceeds one of the
/// [`limits`](crate::limits).
pub fn encode(
    schema: &Schema,
    message: &Message,
    json: &[u8],
) -> Result<(Vec<u8>, Vec<u8>), RecordError> {
    encode_with_doubt(schema, message, json, &mut None)
}

/// Like [`encode`], but it also puts a warning into an empty `doubt` if a number is an unlikely
/// date or time.
///
/// # Errors
/// The same as for [`encode`].
pub fn encode_with_doubt(
    schema: &Schema,
    message: &Message,
    json: &[u8],
    doubt: &mut Option<String>,
) -> Result<(Vec<u8>, Vec<u8>), RecordError> {
    let invalid = |error: serde_json::Error| RecordError::new(format!("invalid JSON: {error}"));
    let text = str::from_utf8(json).map_err(|_| RecordError::new("the JSON is not UTF-8 text"))?;
    let value: Value = serde_json::from_str(text).map_err(invalid)?;
    let mut digits = Digits::default();
    digits.add(text, &value).map_err(invalid)?;
    let (indexes, payload) = schema.encode(message, &value, &digits, doubt)?;
    if schema.format() == Format::Json {
        return Ok((indexes, json.trim_ascii().to_vec()));
    }
    Ok((indexes, payload))
}

/// Parses JSON as [`Schema::decode`] does: a number that a double would change becomes a string.
/// Returns `None` for other text.
///
/// The caller must limit the size of `json`.
pub fn parse(json: &[u8]) -> Option<Value> {
    serde_json::from_str(&quote(str::from_utf8(json).ok()?, is_rounded)).ok()
}

/// Whether both values are numbers, and are equal however they are spelled. The strings that
/// [`parse`] makes count as numbers.
///
/// A double also equals its longer prints, such as `49.990000000000002` for `49.99`.
pub fn is_same_number(one: &Value, other: &Value) -> bool {
    let Some((first, second)) = number(one).zip(number(other)) else {
        return false;
    };
    first == second
        || (one.is_string() && first.is_print_of(other))
        || (other.is_string() && second.is_print_of(one))
}

/// Compares two numbers in JSON's syntax with all their digits. Returns `None` if either text is
/// not a number.
pub fn compare(one: &str, other: &str) -> Option<Ordering> {
    Some(Exact::parse(one)?.cmp(&Exact::parse(other)?))
}

/// The names of the fields that hold decimals, which [`Schema::decode`] returns as strings.
pub fn decimal_fields(schema: &Schema) -> Vec<String> {
    match &schema.parsed {
        Parsed::Avro(schema) => schema.decimal_fields(),
        Parsed::Protobuf(schema) => schema.decimal_fields(),
        Parsed::Json(_) => Vec::new(),
    }
}

fn number(value: &Value) -> Option<Exact> {
    match value {
        Value::Number(number) => Some(Exact::of(number)),
        Value::String(text) if is_rounded(text) => Some(Exact::read(text)),
        _ => None,
    }
}
