//! How numbers, bytes and decimals appear in JSON, for both Avro and Protobuf.

use base64::prelude::{BASE64_STANDARD, Engine};
use num_bigint::{BigInt, Sign};
use serde_json::Value;

use crate::RecordError;
use crate::digits::Digits;
use crate::number::Exact;

/// Converting a decimal takes quadratic time.
pub(crate) const DIGITS_MAX: usize = 1000;

pub(crate) fn show_bytes(bytes: &[u8]) -> Value {
    BASE64_STANDARD.encode(bytes).into()
}

pub(crate) fn bytes(value: &Value) -> Result<Vec<u8>, RecordError> {
    value
        .as_str()
        .and_then(|text| BASE64_STANDARD.decode(text).ok())
        .ok_or_else(|| RecordError::expected("bytes in base64", value))
}

pub(crate) fn show_double(number: f64) -> Value {
    match number {
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        _ if number.is_nan() => "NaN".into(),
        _ => number.into(),
    }
}

/// Goes through the shortest text, so that 0.1 does not become 0.10000000149011612.
pub(crate) fn show_float(number: f32) -> Value {
    show_double(number.to_string().parse().unwrap_or(f64::NAN))
}

pub(crate) fn double(value: &Value) -> Result<f64, RecordError> {
    match value.as_str() {
        Some(text @ ("NaN" | "Infinity" | "-Infinity")) => text.parse().ok(),
        _ => value
            .as_f64()
            .filter(|number| value.is_f64() || format!("{number:.0}") == format!("{value}")),
    }
    .ok_or_else(|| RecordError::expected("a floating-point number that needs no rounding", value))
}

pub(crate) fn float(value: &Value) -> Result<f32, RecordError> {
    let wide = double(value)?;
    let same = |other: f64| other.to_bits() == wide.to_bits();
    wide.to_string()
        .parse::<f32>()
        .ok()
        .filter(|&narrow| {
            !wide.is_finite()
                || same(narrow.into())
                || show_float(narrow).as_f64().is_some_and(same)
        })
        .ok_or_else(|| {
            RecordError::expected("a number that fits a 32-bit float without rounding", value)
        })
}

/// Shows a big-endian two's-complement integer with `scale` digits after the point.
pub(crate) fn show_decimal(unscaled: &[u8], scale: usize) -> Option<Value> {
    if unscaled.len() > DIGITS_MAX / 2 || scale > DIGITS_MAX {
        return None;
    }
    let number = BigInt::from_signed_bytes_be(unscaled);
    let mut text = format!("{:01$}", number.magnitude(), scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    if number.sign() == Sign::Minus {
        text.insert(0, '-');
    }
    Some(text.into())
}

pub(crate) struct Decimal {
    pub(crate) unscaled: Vec<u8>,
    pub(crate) precision: usize,
    pub(crate) scale: usize,
}

/// Reads a string or a number exactly, with the given scale or else with its own.
pub(crate) fn decimal(value: &Value, digits: &Digits, scale: Option<usize>) -> Option<Decimal> {
    let Some(written) = digits.text(value).map(Exact::read) else {
        return read_decimal(&decimal_text(value)?, scale);
    };
    // A number that does not fit may be a double that was printed with more digits than it needs.
    read_decimal(&written.plain(DIGITS_MAX)?, scale).or_else(|| {
        let shortest = decimal_text(value).filter(|_| written.is_print_of(value))?;
        read_decimal(&shortest, scale)
    })
}

fn decimal_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        // A longer number may have been rounded when the JSON was read.
        Value::Number(number) if number.is_f64() => Some(number.as_f64()?.to_string())
            .filter(|text| text.trim_start_matches(['-', '0', '.']).len() <= 15),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

fn read_decimal(text: &str, scale: Option<usize>) -> Option<Decimal> {
    if text.len() > DIGITS_MAX + 3 {
        return None;
    }
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let scale = scale.unwrap_or(fraction.len());
    let fraction = fraction.trim_end_matches('0');
    if fraction.len() > scale
        || text.contains('_')
        || !whole.ends_with(|c: char| c.is_ascii_digit())
    {
        return None;
    }
    let number: BigInt = format!("{whole}{fraction:0<scale$}").parse().ok()?;
    Some(Decimal {
        unscaled: number.to_signed_bytes_be(),
        precision: number.magnitude().to_string().len(),
        scale,
    })
}
