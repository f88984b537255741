//! The records in the body of a request. Pure.
//!
//! A fault anywhere in the body refuses the whole request, before any record is written.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use ottla_encoding::object::Raw;
use ottla_encoding::records::{NamedSchema, RestEncoder};

use super::refusal::{Code, Refusal};
use super::target::{Body, Embedded, Target, partition_of};
use crate::metadata::PartitionIndex;

/// Bounds the answer, which is much longer than the shortest record. A log shipper's chunk of empty
/// lines has fewer.
pub(super) const RECORDS_MAX: usize = 200_000;
/// A schema's defaults can make records much longer than their JSON. They may take this much, and a
/// multiple of the body.
const ENCODED_BYTES_BASE: usize = 1 << 20;
const ENCODED_PER_BODY_BYTE: usize = 4;
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) partition: Option<PartitionIndex>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Content {
    /// A key or value that has a schema is still JSON.
    pub(super) records: Vec<Record>,
    pub(super) key_schema: Option<NamedSchema>,
    pub(super) value_schema: Option<NamedSchema>,
}

/// The members of an object. A null counts as missing.
struct Members<'a>(Vec<(Cow<'a, str>, Raw<'a>)>);

impl<'a> Members<'a> {
    fn of(raw: Raw<'a>, what: &str, known: &[&str]) -> Result<Self, Refusal> {
        let given = raw.members();
        let given = given.ok_or_else(|| invalid(format!("{what} must be a JSON object.")))?;
        let mut members: Vec<(Cow<'a, str>, _)> = Vec::new();
        for (name, value) in given {
            if !known.contains(&&*name) {
                return Err(invalid(format!(
                    "{what} has the unknown member `{name:.100}`: use only {}.",
                    known.join(", ")
                )));
            }
            if members.iter().any(|(earlier, _)| *earlier == name) {
                return Err(invalid(format!("{what} has the member `{name}` twice.")));
            }
            members.push((name, value));
        }
        Ok(Self(members))
    }

    fn get(&self, name: &str) -> Option<Raw<'a>> {
        let (_, raw) = self.0.iter().find(|(known, _)| known == name)?;
        Some(*raw).filter(|raw| !raw.is_null())
    }

    /// The schema of the `key` or the `value`. An id wins over a text.
    fn schema(&self, side: &str) -> Result<Option<NamedSchema>, Refusal> {
        if let Some(raw) = self.get(&format!("{side}_schema_id")) {
            let id = number_text(raw).parse();
            let id =
                id.map_err(|_| invalid(format!("{side}_schema_id must be a whole number.")))?;
            return Ok(Some(NamedSchema::Id(id)));
        }
        let Some(raw) = self.get(&format!("{side}_schema")) else {
            return Ok(None);
        };
        let text = string(raw).ok_or_else(|| {
            invalid(format!(
                "{side}_schema must be a string that contains the schema."
            ))
        })?;
        Ok(Some(NamedSchema::Text(text)))
    }
}

fn invalid(message: String) -> Refusal {
    Code::Invalid.because(message)
}

fn string(raw: Raw<'_>) -> Option<String> {
    serde_json::from_slice(raw.as_bytes()).ok()
}

/// Confluent's REST Proxy also takes a number in quotes.
fn number_text(raw: Raw<'_>) -> String {
    string(raw).unwrap_or_else(|| raw.compact())
}

impl Content {
    pub(super) fn parse(target: &Target, body: &[u8]) -> Result<Self, Refusal> {
        match &target.body {
            Body::Plain { key } => Ok(Self {
                records: vec![Record {
                    key: key.clone(),
                    value: Some(body.to_vec()),
                    partition: target.partition,
                }],
                ..Self::default()
            }),
            Body::Rest(embedded) => Self::parse_rest(*embedded, target.partition, body),
        }
    }

    fn parse_rest(
        embedded: Embedded,
        partition: Option<PartitionIndex>,
        body: &[u8],
    ) -> Result<Self, Refusal> {
        let not_json =
            |reason: String| Code::BadRequest.because(format!("The body is not JSON: {reason}."));
        let text = str::from_utf8(body).map_err(|error| not_json(error.to_string()))?;
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let raw = Raw::checked(text).map_err(|error| not_json(error.to_string()))?;
        let known = [
            "records",
            "key_schema",
            "key_schema_id",
            "value_schema",
            "value_schema_id",
        ];
        let members = Members::of(raw, "The body", &known)?;
        let elements = members.get("records").and_then(Raw::elements);
        let mut content = Self::default();
        for (index, raw) in elements.into_iter().flatten().enumerate() {
            if index == RECORDS_MAX {
                return Err(Code::TooLarge.because(format!(
                    "The request has too many records: send at most {RECORDS_MAX} at a time."
                )));
            }
            let mut record = parse_record(embedded, index, raw)?;
            record.partition = record.partition.or(partition);
            content.records.push(record);
        }
        if content.records.is_empty() {
            return Err(Code::Invalid.because(
                r#"The body needs at least one record, as in {"records":[{"value":...}]}."#,
            ));
        }
        if matches!(embedded, Embedded::Schema(_)) {
            content.key_schema = members.schema("key")?;
            content.value_schema = members.schema("value")?;
            content.check_has_schemas()?;
        }
        Ok(content)
    }

    /// The first partition that a record names, and that a topic with `count` partitions lacks.
    pub(super) fn partition_beyond(&self, count: usize) -> Option<PartitionIndex> {
        let mut named = self.records.iter().filter_map(|it| it.partition);
        named.find(|it| it.get().unsigned_abs() as usize >= count)
    }

    fn check_has_schemas(&self) -> Result<(), Refusal> {
        if self.key_schema.is_none() && self.records.iter().any(|it| it.key.is_some()) {
            return Err(Code::NoKeySchema.because(
                "The request has keys, but no schema for them: add key_schema or key_schema_id.",
            ));
        }
        if self.value_schema.is_none() && self.records.iter().any(|it| it.value.is_some()) {
            return Err(Code::NoValueSchema.because(
                "The request has values, but no schema for them: add value_schema or value_schema_id.",
            ));
        }
        Ok(())
    }
}

fn parse_record(embedded: Embedded, index: usize, raw: Raw<'_>) -> Result<Record, Refusal> {
    let what = format!("records[{index}]");
    let members = Members::of(raw, &what, &["key", "value", "partition"])?;
    let bytes = |side: &str| match members.get(side) {
        None => Ok(None),
        Some(raw) if embedded == Embedded::Binary => {
            let decoded = string(raw).and_then(|text| BASE64.decode(text).ok());
            decoded.map(Some).ok_or_else(|| {
                invalid(format!(
                    "{what}.{side} is not a string in base64: encode it, or use the Content-Type \
                     application/vnd.kafka.json.v2+json."
                ))
            })
        }
        Some(raw) => Ok(Some(raw.compact().into_bytes())),
    };
    let partition = members.get("partition").map(number_text);
    Ok(Record {
        key: bytes("key")?,
        value: bytes("value")?,
        partition: partition.as_deref().map(partition_of).transpose()?,
    })
}

/// Replaces the JSON of each key and value that has an encoder by its encoded form. A null stays a
/// null.
pub(super) fn encode(
    records: &mut [Record],
    of_keys: Option<&RestEncoder>,
    of_values: Option<&RestEncoder>,
    body_size: usize,
) -> Result<(), Refusal> {
    let size_max = ENCODED_BYTES_BASE + ENCODED_PER_BODY_BYTE * body_size;
    let mut size = 0;
    for (index, record) in records.iter_mut().enumerate() {
        for (side, encoder, bytes) in [
            ("key", of_keys, &mut record.key),
            ("value", of_values, &mut record.value),
        ] {
            let Some((encoder, bytes)) = encoder.zip(bytes.as_mut()) else {
                continue;
            };
            *bytes = encoder.encode(bytes).map_err(|reason| {
                Code::Mismatch.because(format!(
                    "records[{index}].{side} does not match its schema: {reason:.4000}"
                ))
            })?;
            size += bytes.len();
            if size > size_max {
                return Err(Code::TooLarge.because(format!(
                    "The encoded records take more than {size_max} bytes: send fewer at a time."
                )));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ottla_schema::Format;

    use super::*;

    const AVRO: Embedded = Embedded::Schema(Format::Avro);

    fn parse(body: Body, text: &str) -> Result<Content, Code> {
        let target = Target {
            deliver_at: None,
            topic: "t".to_owned(),
            partition: PartitionIndex::from_wire(7),
            body,
            is_gzip: false,
        };
        Content::parse(&target, text.as_bytes()).map_err(|it| it.code)
    }

    fn record(key: Option<&str>, value: Option<&str>, partition: i32) -> Record {
        Record {
            key: key.map(Vec::from),
            value: value.map(Vec::from),
            partition: PartitionIndex::from_wire(partition),
        }
    }

    #[test]
    fn a_plain_body_is_one_value_whatever_it_looks_like() {
        for text in [r#"{"records": [{"value": 1}]}"#, "a=b c\n", ""] {
            let content = parse(Body::Plain { key: None }, text).unwrap();
            assert_eq!(content.records, [record(None, Some(text), 7)]);
        }
    }

    #[test]
    fn a_record_has_the_bytes_that_the_rest_proxy_writes() {
        for (embedded, json, expected) in [
            (
                Embedded::Json,
                r#"{"key":"a","value":{"n": 1.10}}"#,
                record(Some(r#""a""#), Some(r#"{"n":1.10}"#), 7),
            ),
            (
                Embedded::Json,
                r#"{"key":1,"value":null,"partition":2}"#,
                record(Some("1"), None, 2),
            ),
            (
                Embedded::Json,
                r#"{"partition":"3"}"#,
                record(None, None, 3),
            ),
            (
                Embedded::Binary,
                r#"{"key":"YQ","value":"YQ=="}"#,
                record(Some("a"), Some("a"), 7),
            ),
            (
                Embedded::Binary,
                r#"{"value":"","partition":null}"#,
                record(None, Some(""), 7),
            ),
        ] {
            let content = parse(Body::Rest(embedded), &format!(r#"{{"records":[{json}]}}"#));
            assert_eq!(content.unwrap().records, [expected], "{json}");
        }
    }

    #[test]
    fn an_id_wins_over_a_text_and_only_formats_with_schemas_use_them() {
        let text = r#"{"key_schema":"\"int\"","value_schema":"x","value_schema_id":4,"records":[{"key":1,"value":2}]}"#;
        let content = parse(Body::Rest(AVRO), text).unwrap();
        assert_eq!(
            content.key_schema,
            Some(NamedSchema::Text(r#""int""#.to_owned()))
        );
        assert_eq!(content.value_schema, Some(NamedSchema::Id(4)));
        let content = parse(Body::Rest(Embedded::Json), text).unwrap();
        assert_eq!((content.key_schema, content.value_schema), (None, None));
    }

    #[test]
    fn each_fault_of_a_body_has_its_code() {
        let too_many = format!(r#"{{"records":[{}{{}}]}}"#, "{},".repeat(RECORDS_MAX));
        for (embedded, text, expected) in [
            (Embedded::Json, "", Code::BadRequest),
            (Embedded::Json, r#"{"records":[{}]} x"#, Code::BadRequest),
            (Embedded::Json, "[]", Code::Invalid),
            (Embedded::Json, r#"{"records":[]}"#, Code::Invalid),
            (Embedded::Json, r#"{"records":[1]}"#, Code::Invalid),
            (
                Embedded::Json,
                r#"{"records":[{}],"records":[{}]}"#,
                Code::Invalid,
            ),
            (
                Embedded::Json,
                r#"{"records":[{},{"headers":[]}]}"#,
                Code::Invalid,
            ),
            (
                Embedded::Json,
                r#"{"records":[{"partition":1.5}]}"#,
                Code::UnknownPartition,
            ),
            (Embedded::Json, &too_many, Code::TooLarge),
            (
                Embedded::Binary,
                r#"{"records":[{"value":"a b"}]}"#,
                Code::Invalid,
            ),
            (
                Embedded::Binary,
                r#"{"records":[{"value":1234}]}"#,
                Code::Invalid,
            ),
            (
                AVRO,
                r#"{"value_schema_id":1,"records":[{"key":1}]}"#,
                Code::NoKeySchema,
            ),
            (
                AVRO,
                r#"{"key_schema_id":1,"records":[{"value":1}]}"#,
                Code::NoValueSchema,
            ),
            (AVRO, r#"{"value_schema":{},"records":[{}]}"#, Code::Invalid),
            (
                AVRO,
                r#"{"value_schema_id":"x","records":[{}]}"#,
                Code::Invalid,
            ),
        ] {
            assert_eq!(
                parse(Body::Rest(embedded), text),
                Err(expected),
                "{text:.80}"
            );
        }
    }
}
