//! Prints a consumed record as one line of JSON.
//!
//! Keys and values are printed as text if they are valid UTF-8, and otherwise as base64 under a
//! different field name, so no byte is lost or replaced.

use std::borrow::Cow;
use std::io::{self, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;

use super::decoding::{Reading, Side};
use super::format::Shown;

/// One record as one line of JSON.
pub(crate) fn write_json(record: &Shown<'_>, out: &mut impl Write) -> io::Result<()> {
    serde_json::to_writer(&mut *out, &json_of(record))?;
    out.write_all(b"\n")
}

/// Like `write_json`, but adds the delivery count of a record from a share group.
pub(super) fn write_lent_json(
    record: &Shown<'_>,
    delivery_count: i16,
    out: &mut impl Write,
) -> io::Result<()> {
    #[derive(Serialize)]
    struct Lent<R> {
        #[serde(flatten)]
        record: R,
        delivery_count: i16,
    }
    let record = json_of(record);
    serde_json::to_writer(
        &mut *out,
        &Lent {
            record,
            delivery_count,
        },
    )?;
    out.write_all(b"\n")
}

/// Like `write_json` or `write_lent_json`, but adds the decoded key and value.
pub(super) fn write_decoded_json(
    record: &Shown<'_>,
    readings: [Reading; 2],
    delivery_count: Option<i16>,
    out: &mut impl Write,
) -> io::Result<()> {
    let mut json = serde_json::to_value(json_of(record))?;
    if let Some(count) = delivery_count {
        json["delivery_count"] = count.into();
    }
    let mut exact_fields = Vec::new();
    for (reading, side) in readings.into_iter().zip(Side::BOTH) {
        exact_fields.extend(reading.exact_field(side));
        reading.add_to(&mut json, side);
    }
    let mut separator = '{';
    for (name, value) in json.as_object().into_iter().flatten() {
        match exact_fields.iter().find(|(exact, _)| exact == name) {
            Some((_, text)) => write!(out, "{separator}\"{name}\":{text}")?,
            None => write!(out, "{separator}\"{name}\":{value}")?,
        }
        separator = ',';
    }
    writeln!(out, "}}")
}

/// The serializable form of a record.
pub(super) fn json_of(record: &Shown<'_>) -> impl Serialize {
    RecordJson {
        topic: record.topic,
        partition: record.partition,
        offset: record.offset,
        leader_epoch: record.leader_epoch,
        timestamp: record.timestamp_ms,
        timestamp_type: if record.is_log_append_time {
            "LogAppendTime"
        } else {
            "CreateTime"
        },
        content: ContentJson::new(record.key, record.value, record.headers.iter().copied()),
    }
}

#[derive(Serialize)]
struct RecordJson<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    leader_epoch: i32,
    timestamp: i64,
    timestamp_type: &'static str,
    #[serde(flatten)]
    content: ContentJson<'a>,
}

/// A record's key, value and headers, in a form that keeps all their bytes.
#[derive(Serialize)]
pub struct ContentJson<'a> {
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    headers: Vec<HeaderJson<'a>>,
}

impl<'a> ContentJson<'a> {
    pub fn new(
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Self {
        let (key, key_base64) = text_or_base64(key);
        let (value, value_base64) = text_or_base64(value);
        Self {
            key,
            key_base64,
            value,
            value_base64,
            headers: headers
                .map(|(name, value)| HeaderJson::new(name, value))
                .collect(),
        }
    }
}

#[derive(Serialize)]
struct HeaderJson<'a> {
    key: Cow<'a, str>,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl<'a> HeaderJson<'a> {
    fn new(name: &'a [u8], value: Option<&'a [u8]>) -> Self {
        let (value, value_base64) = text_or_base64(value);
        Self {
            key: String::from_utf8_lossy(name),
            value,
            value_base64,
        }
    }
}

fn text_or_base64(bytes: Option<&[u8]>) -> (Option<&str>, Option<String>) {
    match bytes.map(|bytes| (bytes, simdutf8::basic::from_utf8(bytes))) {
        None => (None, None),
        Some((_, Ok(text))) => (Some(text), None),
        Some((bytes, Err(_))) => (None, Some(BASE64_STANDARD.encode(bytes))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consume::format::tests::record;

    #[test]
    fn json_keeps_bytes_that_are_not_text() {
        let mut out = Vec::new();
        write_json(&record(), &mut out).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            concat!(
                r#"{"topic":"orders","partition":3,"offset":42,"leader_epoch":7,"#,
                r#""timestamp":1769846400000,"timestamp_type":"CreateTime","key":"k1","#,
                r#""value":null,"value_base64":"dv8x","#,
                r#""headers":[{"key":"a","value":"1"},{"key":"a","value":null}]}"#,
                "\n"
            )
        );
    }
}
