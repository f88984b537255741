//! Reads a schema from a file, in whichever encoding and with whichever line ends it was saved.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use ottla_encoding::registry::{Reference, Stored};
use ottla_schema::Format;
use ottla_schema::limits::SCHEMA_BYTES_MAX;
use serde_json::{Value, json};

use ottla_cli_base::{embedded, input_file};

#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// The format of the file: avro, protobuf or json [default: by its extension, .avsc, .proto or
    /// .json]
    #[arg(long, alias = "type", value_name = "FORMAT", requires = "file")]
    format: Option<Format>,
    /// A registered schema that the file uses; NAME is an Avro type's full name, the path of an
    /// import, or a $ref (repeatable)
    #[arg(long, value_name = "NAME=SUBJECT:VERSION", requires = "file")]
    reference: Vec<Reference>,
    /// Normalize the schema, so that the order of its properties does not matter
    #[arg(long, requires = "file")]
    pub(super) normalize: bool,
}

impl Flags {
    pub(super) fn read(&self, path: &Path) -> Result<Stored> {
        let source = if path == Path::new("-") {
            Path::new("/dev/stdin")
        } else {
            path
        };
        let too_large = || {
            format!(
                "{}: a schema may have at most {SCHEMA_BYTES_MAX} bytes; check that you named the right file",
                path.display()
            )
        };
        let text = if let Some(pasted) = embedded::input() {
            String::from_utf8(pasted)?
        } else {
            // A file in UTF-16 is twice as large as its text.
            ensure!(
                source.metadata().map_or(0, |it| it.len()) / 2 <= SCHEMA_BYTES_MAX as u64,
                too_large()
            );
            ottla_config::source::file::read_text(source)?
        };
        let text = text
            .trim_matches(['\u{feff}', '\x1a'])
            .replace("\r\n", "\n")
            .replace('\r', "\n");
        ensure!(text.len() <= SCHEMA_BYTES_MAX, too_large());
        ensure!(!text.trim().is_empty(), "{} is empty", path.display());
        ensure!(
            !text.contains('\0'),
            "{} is not text in UTF-8 or UTF-16: save it as UTF-8",
            path.display()
        );
        let format = self.format.map_or_else(|| format_of(path, &text), Ok)?;
        Ok(Stored {
            kind: Some(format.to_string()),
            schema: text,
            references: Some(self.reference.clone()),
            ..Stored::default()
        })
    }
}

/// Reads a schema for a command that has none of the [`Flags`].
pub fn read_file(path: &Path, format: Option<Format>) -> Result<Stored> {
    let flags = Flags {
        format,
        reference: Vec::new(),
        normalize: false,
    };
    flags.read(path)
}

fn format_of(path: &Path, text: &str) -> Result<Format> {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    // Avro schemas are often saved as .json, and JSON Schema has none of these types.
    let is_avro = |json: Value| matches!(json["type"].as_str(), Some("record" | "enum" | "fixed"));
    Ok(match extension.to_str() {
        Some("avsc" | "avro") => Format::Avro,
        Some("proto") => Format::Protobuf,
        Some("json") if input_file::json(text).is_ok_and(is_avro) => Format::Avro,
        Some("json") => Format::Json,
        _ => bail!(
            "the name {} does not tell the schema's format: add --format avro, protobuf or json",
            path.display()
        ),
    })
}

/// The schema as the body of a request.
pub(super) fn body(schema: &Stored) -> Value {
    json!({ "schema": schema.schema, "schemaType": schema.format_name(), "references": schema.references() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_file_with_an_avro_record_may_have_comments() {
        let format = |text| format_of(Path::new("order.json"), text).unwrap();
        assert_eq!(format(r#"/* Licence */ {"type": "record"}"#), Format::Avro);
        assert_eq!(format(r#"{"type": "object"}"#), Format::Json);
    }
}
