//! Records in the JSON form of Confluent's REST Proxy. This module exists for ottla's own parts.

use serde_json::Value;

use crate::digits::Digits;
use crate::protobuf::Forms;
use crate::{Message, Parsed, RecordError, Schema, exact, limits};

/// Like [`exact::encode`], but an Avro value is in the JSON encoding of Avro's specification, and a
/// Protobuf field may also be in Protobuf's standard JSON.
///
/// Avro's encoding writes bytes as one character each, also those of a decimal. Many such strings
/// are valid base64 as well, so the value alone cannot tell which form is meant. A decimal may also
/// be a JSON number.
///
/// # Errors
/// The text is not JSON, does not match the schema, or exceeds one of the [`limits`].
pub fn encode(
    schema: &Schema,
    message: &Message,
    json: &[u8],
) -> Result<(Vec<u8>, Vec<u8>), RecordError> {
    check_tree_size(json)?;
    match &schema.parsed {
        Parsed::Avro(avro) => with_value(json, |value, digits| {
            Ok((Vec::new(), avro.encode_standard(value, digits)?))
        }),
        Parsed::Protobuf(protobuf) => with_value(json, |value, digits| {
            protobuf.encode(message, value, digits, Forms::PrintedOrStandard)
        }),
        Parsed::Json(_) => exact::encode(schema, message, json),
    }
}

fn with_value<T>(
    json: &[u8],
    encode: impl FnOnce(&Value, &Digits) -> Result<T, RecordError>,
) -> Result<T, RecordError> {
    let invalid = |error: serde_json::Error| RecordError::new(format!("invalid JSON: {error}"));
    let text = str::from_utf8(json).map_err(|_| RecordError::new("the JSON is not UTF-8 text"))?;
    let value = serde_json::from_str(text).map_err(invalid)?;
    limits::check_value(&value, 0, &mut limits::Budget::default())?;
    let mut digits = Digits::default();
    digits.add(text, &value).map_err(invalid)?;
    encode(&value, &digits)
}

/// Estimates the size of the tree of `json` without building it, because it can take a hundred
/// times as much memory as the text.
fn check_tree_size(json: &[u8]) -> Result<(), RecordError> {
    /// An array or object starts with room for this many values.
    const CAPACITY_MIN: usize = 4;
    let mut values = 0;
    let mut is_in_string = false;
    let mut is_escaped = false;
    for &byte in json {
        is_in_string ^= byte == b'"' && !is_escaped;
        is_escaped = !is_escaped && byte == b'\\';
        match byte {
            b',' if !is_in_string => values += 1,
            b'[' | b'{' if !is_in_string => values += CAPACITY_MIN,
            _ => {}
        }
    }
    limits::Budget::default().spend(limits::Budget::VALUE_BYTES.saturating_mul(values))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Format;

    /// The tree of one value in a request could take hundreds of megabytes, because it was measured
    /// only after it was built.
    #[test]
    fn a_value_is_refused_before_its_tree_is_built() {
        let schema = Schema::parse(Format::Json, "{}", &[]).unwrap();
        let encode = |json: &str| encode(&schema, &Message::First, json.as_bytes());
        let many = "[0],".repeat(200_000);
        // A parser would report the missing end.
        let error = encode(&format!("[{many}")).unwrap_err().to_string();
        assert!(error.contains("in decoded form"), "{error}");
        assert!(encode(&format!(r#"["\\","\"{many}"]"#)).is_ok());
    }

    /// The standard JSON of a float, a Duration or a Struct was refused.
    #[test]
    fn a_protobuf_field_is_read_in_the_standard_and_in_the_printed_form() {
        for (kind, standard, printed) in [
            ("float", "37.7749295", "37.77493"),
            ("double", r#""1.5""#, "1.5"),
            ("int32", "1e3", "1000"),
            ("bytes", r#""_w""#, r#""/w==""#),
            (
                "repeated google.protobuf.Duration",
                r#"["1.500s"]"#,
                r#"[{"seconds":1,"nanos":500000000}]"#,
            ),
            (
                "google.protobuf.Struct",
                r#"{"a":"b"}"#,
                r#"{"fields":{"a":{"string_value":"b"}}}"#,
            ),
            (
                "google.protobuf.Struct",
                r#"{"fields":{"a":1}}"#,
                r#"{"fields":{"fields":{"struct_value":{"fields":{"a":{"number_value":1}}}}}}"#,
            ),
            (
                "google.protobuf.Value",
                "null",
                r#"{"null_value":"NULL_VALUE"}"#,
            ),
            ("google.protobuf.Value", "{}", r#"{"struct_value":{}}"#),
        ] {
            let imports = r#"import "google/protobuf/duration.proto"; import "google/protobuf/struct.proto";"#;
            let text = format!(
                r#"syntax = "proto3"; {imports} message A {{ B b = 1; }} message B {{ {kind} it = 1; }}"#
            );
            let schema = Schema::parse(Format::Protobuf, &text, &[]).unwrap();
            let record = |field| format!(r#"{{"b":{{"it":{field}}}}}"#).into_bytes();
            let expected = exact::encode(&schema, &Message::First, &record(printed)).unwrap();
            for json in [standard, printed] {
                let encoded = encode(&schema, &Message::First, &record(json));
                assert_eq!(encoded.ok().as_ref(), Some(&expected), "{kind} {json}");
            }
        }
    }

    #[test]
    fn avro_values_are_read_as_the_specification_encodes_them() {
        let decimal = r#"{"type":"fixed","name":"d","size":3,"logicalType":"decimal","precision":6,"scale":2}"#;
        let cases: [(&str, &str, Option<&[u8]>); 8] = [
            (r#""bytes""#, r#""abcd""#, Some(b"abcd")),
            (r#""bytes""#, r#""\u00ff""#, Some(b"\xff")),
            (r#""bytes""#, r#""\u0100""#, None),
            (decimal, r#""\u000012""#, Some(b"\x0012")),
            (
                r#"["string","bytes"]"#,
                r#"{"bytes":"abcd"}"#,
                Some(b"\x02\x08abcd"),
            ),
            (r#"["null","int"]"#, r#"{"int":1}"#, Some(b"\x02\x02")),
            (r#""float""#, "3.14159265358979", Some(b"\xdb\x0f\x49\x40")),
            (
                r#""double""#,
                "9007199254740993",
                Some(b"\0\0\0\0\0\0\x40\x43"),
            ),
        ];
        for (text, json, expected) in cases {
            let schema = Schema::parse(Format::Avro, text, &[]).unwrap();
            let encoded = encode(&schema, &Message::First, json.as_bytes()).ok();
            let payload = encoded.map(|(_, payload)| payload);
            assert_eq!(payload.as_deref(), expected, "{text} {json}");
        }
    }
}
