//! Encodes keys and values that are given as JSON, in the form that a registry's serializers write.

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::registry_location::Location;
use ottla_cli_base::{Connect, embedded, say};
use ottla_encoding::encoder::Encoder;
use ottla_encoding::registry::{Registry, UNEXPECTED, Version};
use ottla_schema::id::{KEY_HEADER, SchemaId, VALUE_HEADER};
use ottla_schema::{Format, Message, admission, indexes};

use super::framing::is_blank;
use super::input::Parsing;
use super::json::{Fields, Given};
use super::unencoded::Unencoded;

const HEADING: &str = "Encoding by schema";

#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// Encode JSON values with this subject's schema, by default its latest version
    #[arg(long, value_name = "SUBJECT[:VERSION]", group = "of_value", help_heading = HEADING)]
    value_schema: Option<String>,
    /// Encode JSON values with the schema that has this id
    #[arg(long, value_name = "ID", group = "of_value", help_heading = HEADING)]
    value_schema_id: Option<i32>,
    /// The Protobuf message of the values [default: the first in the schema]
    #[arg(long, value_name = "NAME", requires = "of_value", help_heading = HEADING)]
    value_message: Option<String>,
    /// Encode JSON keys with this subject's schema, by default its latest version
    #[arg(long, value_name = "SUBJECT[:VERSION]", group = "of_key", help_heading = HEADING)]
    key_schema: Option<String>,
    /// Encode JSON keys with the schema that has this id
    #[arg(long, value_name = "ID", group = "of_key", help_heading = HEADING)]
    key_schema_id: Option<i32>,
    /// The Protobuf message of the keys [default: the first in the schema]
    #[arg(long, value_name = "NAME", requires = "of_key", help_heading = HEADING)]
    key_message: Option<String>,
    #[command(flatten)]
    location: Location,
}

impl Flags {
    /// Looks up which schemas the topic's consumers expect.
    pub(super) async fn watch(&self, topic: &str, connect: &Connect) -> Unencoded {
        // The console's dialog offers the schemas itself.
        let typed = if embedded::is_inside_node() {
            [false; 2]
        } else {
            let found = self.location.typed_sides(topic, connect).await;
            found.unwrap_or_else(|error| {
                say(&format!(
                    "note: cannot check whether topic {topic} has a schema: {}",
                    ottla_client::message(&error)
                ));
                [false; 2]
            })
        };
        Unencoded::new(topic, typed)
    }

    /// Returns `None` if no schema is named.
    pub(super) async fn load(
        &self,
        connect: &Connect,
        parsing: &Parsing,
    ) -> Result<Option<Schemas>> {
        let sides = [
            (
                "key",
                &self.key_schema,
                self.key_schema_id,
                &self.key_message,
            ),
            (
                "value",
                &self.value_schema,
                self.value_schema_id,
                &self.value_message,
            ),
        ];
        if sides
            .iter()
            .all(|(_, subject, id, _)| subject.is_none() && id.is_none())
        {
            return Ok(None);
        }
        let mut registry = self.location.open(connect)?;
        let mut encoders = [None, None];
        for (encoder, (side, subject, id, message)) in encoders.iter_mut().zip(sides) {
            let loaded = load_encoder(&mut registry, subject.as_deref(), id, message.clone()).await;
            *encoder = loaded.with_context(|| format!("cannot use the {side} schema"))?;
        }
        Ok(Some(Schemas {
            encoders,
            parsing: parsing.clone(),
        }))
    }
}

async fn load_encoder(
    registry: &mut Registry,
    subject: Option<&str>,
    id: Option<i32>,
    message: Option<String>,
) -> Result<Option<Encoder>> {
    let stored = match (subject, id) {
        (None, None) => return Ok(None),
        (_, Some(id)) => registry.by_id(SchemaId::Number(id)).await?,
        (Some(text), None) => {
            let split = text
                .rsplit_once(':')
                .and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
            let (subject, version) = split.unwrap_or((text, Version::Latest));
            registry.by_version(subject, version).await?
        }
    };
    stored.check_has_no_rules()?;
    let schema = registry.imports(&stored).await?.parse(&stored)?;
    ensure!(
        message.is_none() || schema.format() == Format::Protobuf,
        "only a Protobuf schema has messages to choose from"
    );
    let message = message.map_or(Message::First, Message::Named);
    if let Some(doubt) = indexes::doubt(&schema, &message).or_else(|| admission::doubt(&schema)) {
        say(&format!("warning: {doubt}"));
    }
    let id = id.or(stored.id).context(UNEXPECTED)?;
    Ok(Some(Encoder::new(id, schema, message)))
}

#[derive(Debug)]
pub(super) struct Schemas {
    /// For the key and for the value.
    encoders: [Option<Encoder>; 2],
    parsing: Parsing,
}

impl Schemas {
    /// Returns `None` for a blank line, unless that stands for a null.
    pub(super) fn line(&self, text: &[u8], doubt: &mut Option<String>) -> Result<Option<Given>> {
        let line = self.parsing.line(text);
        if text.trim_ascii().is_empty() && line.value.is_some() {
            return Ok(None);
        }
        let given = Given {
            key: line.key.map(<[u8]>::to_vec),
            value: line.value.map(<[u8]>::to_vec),
            ..Given::default()
        };
        self.encode(given, None, doubt).map(Some)
    }

    /// Whether a line that is not a value by itself may be a comment, or the start of a longer
    /// object or of an array of values.
    pub(super) fn may_start_values(&self, line: &[u8]) -> bool {
        let [_, Some(encoder)] = &self.encoders else {
            return false;
        };
        match line.trim_ascii_start() {
            _ if self.parsing.key_separator.is_some() => false,
            [b'{', ..] => true,
            // If the schema takes an array, this one may be a single value.
            [b'[', ..] => encoder.encode(b"[]").is_err(),
            _ => is_blank(line),
        }
    }

    /// Whether keys and values, respectively, are encoded.
    pub(super) fn sides(&self) -> [bool; 2] {
        self.encoders.each_ref().map(Option::is_some)
    }

    /// `fields` are those of the JSON record from which `given` was made. A null stays a null.
    pub(super) fn encode(
        &self,
        mut given: Given,
        fields: Option<&Fields<'_>>,
        doubt: &mut Option<String>,
    ) -> Result<Given> {
        let sides = [
            ("key", KEY_HEADER, &mut given.key),
            ("value", VALUE_HEADER, &mut given.value),
        ];
        for (encoder, (side, header, bytes)) in self.encoders.iter().zip(sides) {
            let json = fields
                .and_then(|fields| fields.json_to_encode(side))
                .or(bytes.as_deref());
            if let (Some(encoder), Some(json)) = (encoder, json) {
                *bytes = Some(encoder.encode_with_doubt(json, doubt).with_context(|| {
                    format!("cannot encode the {side} with schema {}", encoder.id)
                })?);
                // Readers would prefer the id in this header to the new one.
                given.headers.retain(|(name, _)| name != header.as_bytes());
            }
        }
        Ok(given)
    }
}
