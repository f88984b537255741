//! Avro, Protobuf and JSON Schema: parsing, identity, compatibility, and records as JSON.
//!
//! Pure: this crate does no I/O. `docs/schema-compatibility.md` describes its behaviour.

pub mod admission;
mod avro;
mod comparison;
mod digits;
mod document;
mod error;
pub mod exact;
pub mod id;
pub mod identity;
pub mod indexes;
mod json;
pub mod limits;
mod message;
mod number;
mod protobuf;
pub mod rest;
mod scalar;
mod varint;

use std::fmt;
use std::str::FromStr;

use serde_json::Value;

use crate::digits::Digits;
pub use crate::error::{RecordError, SchemaError};
pub use crate::message::Message;
pub use crate::protobuf::decode_raw_protobuf;

/// The language in which a schema is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Format {
    #[default]
    Avro,
    Protobuf,
    Json,
}

impl FromStr for Format {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name.to_ascii_uppercase().as_str() {
            "AVRO" => Ok(Self::Avro),
            "PROTOBUF" => Ok(Self::Protobuf),
            "JSON" => Ok(Self::Json),
            _ => Err(format!(
                "unknown schema type {name:?}; use AVRO, PROTOBUF or JSON"
            )),
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        })
    }
}

/// A referenced schema. Callers pass the transitive closure, dependencies first, each name once.
#[derive(Clone, Copy, Debug)]
pub struct Import<'a> {
    pub name: &'a str,
    pub text: &'a str,
}

/// A valid schema, together with the schemas that it references.
pub struct Schema {
    canonical: String,
    parsed: Parsed,
}

enum Parsed {
    Avro(avro::Avro),
    Protobuf(protobuf::Protobuf),
    Json(json::JsonSchema),
}

impl Schema {
    /// Parses a schema. Protobuf may be source text or a `FileDescriptorProto` in base64.
    ///
    /// # Errors
    /// The schema or one of its imports is malformed, or exceeds one of the [`limits`].
    pub fn parse(format: Format, text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        let text = without_bom(text);
        limits::check_schema(text, imports)?;
        let imports: Vec<_> = imports
            .iter()
            .map(|import| Import {
                text: without_bom(import.text),
                ..*import
            })
            .collect();
        let (parsed, canonical) = match format {
            Format::Avro => {
                avro::Avro::parse(text, &imports).map(|(schema, text)| (Parsed::Avro(schema), text))
            }
            Format::Protobuf => protobuf::Protobuf::parse(text, &imports)
                .map(|(schema, text)| (Parsed::Protobuf(schema), text)),
            Format::Json => json::JsonSchema::parse(text, &imports)
                .map(|(schema, text)| (Parsed::Json(schema), text)),
        }?;
        // The canonical text can be longer than the original, and it must parse again.
        limits::check_schema(&canonical, &imports)?;
        Ok(Self { canonical, parsed })
    }

    pub fn format(&self) -> Format {
        match self.parsed {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// The text that the registry stores. Equal schemas have equal text, and parsing it yields it
    /// again.
    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    /// The canonical text after sorting the parts whose order has no meaning.
    pub fn normalized(&self) -> String {
        let sorted = match &self.parsed {
            Parsed::Avro(_) => avro::normalize(&self.canonical),
            Parsed::Protobuf(schema) => schema.normalized(),
            Parsed::Json(_) => json::normalize(&self.canonical),
        };
        // `parse` has already ruled out the errors that can occur here.
        sorted.unwrap_or_else(|_| self.canonical.clone())
    }

    /// For Avro, the normalized text with each referenced type defined where it is first used.
    ///
    /// A schema with references and its inlined form have the same text. There is none if the types
    /// are nested too deeply to have an inlined form.
    pub fn expanded(&self) -> Option<String> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.expanded(&self.canonical),
            _ => None,
        }
    }

    /// For Protobuf, the `FileDescriptorProto` in base64.
    pub fn serialized(&self) -> Option<String> {
        match &self.parsed {
            Parsed::Protobuf(schema) => Some(schema.serialized()),
            _ => None,
        }
    }

    /// The names that `RecordNameStrategy` can give to the records of this schema.
    pub fn record_names(&self) -> Vec<String> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.record_names(),
            Parsed::Protobuf(schema) => schema.record_names(),
            Parsed::Json(schema) => schema.title.iter().cloned().collect(),
        }
    }

    /// The reasons why a reader with this schema cannot read the records of `writer`, if there are
    /// any.
    pub fn incompatibilities(&self, writer: &Self) -> Vec<String> {
        match (&self.parsed, &writer.parsed) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.incompatibilities(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => {
                reader.incompatibilities(writer)
            }
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.incompatibilities(writer),
            _ => vec![format!(
                "the reader's schema type is {}, but the writer's is {}",
                self.format(),
                writer.format()
            )],
        }
    }

    /// Decodes a payload that has no id and no message indexes. Only Protobuf uses `message`.
    ///
    /// # Errors
    /// The payload does not match the schema, or exceeds one of the [`limits`].
    pub fn decode(&self, message: &Message, payload: &[u8]) -> Result<Value, RecordError> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.decode(payload),
            Parsed::Protobuf(schema) => schema.decode(message, payload),
            Parsed::Json(_) => document::read_record(payload),
        }
    }

    /// Returns the message indexes as they are written after the id, and the payload. Only Protobuf
    /// has indexes.
    fn encode(
        &self,
        message: &Message,
        value: &Value,
        digits: &Digits,
        doubt: &mut Option<String>,
    ) -> Result<(Vec<u8>, Vec<u8>), RecordError> {
        limits::check_value(value, 0, &mut limits::Budget::default())?;
        match &self.parsed {
            Parsed::Avro(schema) => Ok((Vec::new(), schema.encode(value, digits, doubt)?)),
            Parsed::Protobuf(schema) => {
                schema.encode(message, value, digits, protobuf::Forms::Printed)
            }
            Parsed::Json(schema) => Ok((Vec::new(), schema.encode(value, digits)?)),
        }
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.format(), self.canonical)
    }
}

fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}
