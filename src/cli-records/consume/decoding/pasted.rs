//! Decodes a record for the console when the registry has no schema for it, by using a pasted
//! schema or by guessing.
//!
//! A pasted schema may decode records that were written with another schema to wrong values. It is
//! therefore either tied to one id, or every record that has an id carries a warning.

use anyhow::{Context as _, Result};
use ottla_schema::{Format, Message, RecordError, Schema, decode_raw_protobuf};
use serde::Deserialize;
use serde_json::Value;

use super::{Framed, Reading, Side};
use crate::consume::format::Shown;

/// The input that a console page sends with a search.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Input {
    key: Option<Source>,
    value: Option<Source>,
    is_protobuf: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Source {
    text: String,
    message: String,
    id: String,
}

struct Parsed {
    schema: Schema,
    message: Message,
    /// Empty if the user has not said which id the schema has.
    id: String,
}

pub(crate) struct Pasted {
    key: Option<Parsed>,
    value: Option<Parsed>,
    /// The user has said that values are Protobuf.
    is_protobuf: bool,
    avro_string: Schema,
}

impl Pasted {
    pub(crate) fn parse(input: &[u8]) -> Result<Self> {
        let input: Input = if input.is_empty() {
            Input::default()
        } else {
            serde_json::from_slice(input)?
        };
        Ok(Self {
            key: input.key.map(Parsed::of).transpose()?,
            value: input.value.map(Parsed::of).transpose()?,
            is_protobuf: input.is_protobuf,
            avro_string: Schema::parse(Format::Avro, "\"string\"", &[])?,
        })
    }

    /// Replaces a `reading` for which the registry had no schema.
    pub(crate) fn complete(&self, reading: Reading, record: &Shown<'_>, side: Side) -> Reading {
        let Some(bytes) = side.of(record).filter(|_| reading.format.is_none()) else {
            return reading;
        };
        let framed = Framed::of(record, side);
        if let Some(parsed) = if side == Side::Key {
            &self.key
        } else {
            &self.value
        } {
            return parsed.read(framed.as_ref(), bytes);
        }
        if self.is_protobuf && side == Side::Value {
            let decoded = framed
                .as_ref()
                .map_or_else(|| decode_raw_protobuf(bytes), by_numbers);
            return Reading::new(reading.id, Format::Protobuf, decoded);
        }
        let (format, guess) = match framed {
            // Eight bytes are more likely an integer.
            Some(framed) if bytes.len() > 8 => match framed.payload {
                [0, ..] => (Format::Protobuf, by_numbers(&framed)),
                _ => (Format::Avro, framed.decode(&self.avro_string)),
            },
            _ => return reading,
        };
        let Ok(json) = guess else { return reading };
        Reading {
            id: reading.id,
            format: Some(format),
            json: Some(json),
            problem: reading
                .problem
                .map(|it| format!("the format is a guess, because {it}")),
            ..Reading::default()
        }
    }
}

fn by_numbers(framed: &Framed<'_>) -> Result<Value, RecordError> {
    decode_raw_protobuf(framed.protobuf()?.1)
}

fn format_of(text: &str) -> Format {
    let start = text.trim_start();
    let is_json = start.starts_with(['"', '[', '{']);
    // A file of either format may start with a comment.
    let is_commented_avro =
        start.starts_with('/') && Schema::parse(Format::Avro, text, &[]).is_ok();
    if is_json || is_commented_avro {
        Format::Avro
    } else {
        Format::Protobuf
    }
}

impl Parsed {
    fn of(source: Source) -> Result<Self> {
        let format = format_of(&source.text);
        Ok(Self {
            schema: Schema::parse(format, &source.text, &[])
                .context("the schema under Filters > Schema is not valid")?,
            message: if source.message.is_empty() {
                Message::First
            } else {
                Message::Named(source.message)
            },
            id: source.id,
        })
    }

    fn read(&self, framed: Option<&Framed<'_>>, bytes: &[u8]) -> Reading {
        let format = self.schema.format();
        let bare = || self.schema.decode(&self.message, bytes);
        let Some(framed) = framed else {
            return Reading::new(None, format, bare());
        };
        let id = framed.id;
        if self.id == id.to_string() {
            return Reading::new(Some(id), format, framed.decode(&self.schema));
        }
        if !self.id.is_empty() {
            let problem = format!(
                "it was written with schema {id}, but the pasted schema has the ID {:.40}",
                self.id
            );
            return Reading {
                id: Some(id),
                problem: Some(problem),
                ..Reading::default()
            };
        }
        // Avro data without an id may happen to start with bytes that look like an id.
        let decoded = framed
            .decode(&self.schema)
            .or_else(|error| bare().map_err(|_| error));
        let mut reading = Reading::new(Some(id), format, decoded);
        reading.problem.get_or_insert_with(|| {
            format!("the values are right only if the pasted schema is schema {id}; enter its ID under Filters > Schema")
        });
        reading
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_does_not_hide_the_format_of_a_pasted_schema() {
        assert_eq!(format_of("// Licence\n\"int\""), Format::Avro);
        assert_eq!(format_of("// Licence\nmessage M {}"), Format::Protobuf);
    }
}
