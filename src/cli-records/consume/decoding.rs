//! Decodes keys and values, each with the schema that its own id names.

mod cache;
mod pasted;
mod waiting;

use std::sync::Arc;

use ottla_cli_base::activity::mirrors_of;
use ottla_client::Client;
use ottla_metadata::schemas::TOPIC;
use ottla_schema::id::{self, KEY_HEADER, SchemaId, VALUE_HEADER};
use ottla_schema::{Format, Message, RecordError, Schema};
use serde_json::{Value, json};

pub(super) use self::cache::{Cache, fetch};
pub(super) use self::pasted::Pasted;
pub(super) use self::waiting::Waiting;
use ottla_cli_base::{embedded, say};
use ottla_encoding::object::Raw;
use ottla_encoding::registry::Registry;

use super::format::Shown;

/// Whether the record's value seems to have a schema id, and to be unreadable without that schema.
pub(super) fn needs_decoding(record: &Shown<'_>) -> bool {
    Framed::of(record, Side::Value).is_some_and(|framed| !framed.payload.starts_with(b"{\""))
}

/// Warns about mirrored topics if the cluster's registry is not copied by the same mirror. Their
/// schema ids may then refer to different schemas.
pub(super) async fn warn_of_foreign_ids(
    client: &mut Client,
    registry: &Registry,
    topics: &[String],
) {
    if !matches!(registry, Registry::Own(_)) {
        return;
    }
    let names = [topics, &[TOPIC.to_owned()]].concat();
    let mirrors = mirrors_of(client, names).await.unwrap_or_default();
    for (topic, mirror) in &mirrors {
        if mirror.is_some() && mirrors.get(TOPIC).is_some_and(|it| it != mirror) {
            let warning = format!(
                "warning: the mirror of {topic} does not copy _schemas, so its records may be \
                 decoded with the wrong schemas; --registry names the source's registry"
            );
            say(&warning);
            embedded::note(|facts| facts.doubts_about_schemas.push(warning));
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Key,
    Value,
}

impl Side {
    pub(super) const BOTH: [Self; 2] = [Self::Key, Self::Value];

    const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    const fn of<'a>(self, record: &Shown<'a>) -> Option<&'a [u8]> {
        match self {
            Self::Key => record.key,
            Self::Value => record.value,
        }
    }
}

/// A key or a value that has a schema id.
struct Framed<'a> {
    id: SchemaId,
    /// If the id is in a header, the bytes that follow it there. They include Protobuf's message
    /// indexes.
    in_header: Option<&'a [u8]>,
    payload: &'a [u8],
}

impl<'a> Framed<'a> {
    fn of(record: &Shown<'a>, side: Side) -> Option<Self> {
        let bytes = side.of(record)?;
        let name = if side == Side::Key {
            KEY_HEADER
        } else {
            VALUE_HEADER
        };
        let header = record
            .headers
            .iter()
            .rfind(|(key, _)| *key == name.as_bytes());
        if let Some((id, rest)) = header.and_then(|(_, value)| id::split((*value)?)) {
            return Some(Self {
                id,
                in_header: Some(rest),
                payload: bytes,
            });
        }
        // Ids start at 1, whereas a small eight-byte integer would be read as id 0.
        let (id, payload) =
            id::split(bytes).filter(|(id, _)| !matches!(id, SchemaId::Number(..=0)))?;
        Some(Self {
            id,
            in_header: None,
            payload,
        })
    }

    fn protobuf(&self) -> Result<(Message, &'a [u8]), RecordError> {
        match self.in_header {
            None => Message::read_indexes(self.payload),
            Some([]) => Ok((Message::First, self.payload)),
            Some(indexes) => Ok((Message::read_indexes(indexes)?.0, self.payload)),
        }
    }

    fn decode(&self, schema: &Schema) -> Result<Value, RecordError> {
        let (message, payload) = match schema.format() {
            Format::Protobuf => self.protobuf()?,
            _ => (Message::First, self.payload),
        };
        schema.decode(&message, payload)
    }
}

/// The result of decoding a key or a value. All fields are empty if it has no schema.
#[derive(Debug, Default)]
pub(super) struct Reading {
    id: Option<SchemaId>,
    format: Option<Format>,
    pub(super) json: Option<Value>,
    /// The text of a JSON record, if `json` holds some of its numbers as strings to keep their
    /// digits.
    exact: Option<String>,
    /// The fields in which `json` has decimals as strings.
    pub(super) decimal_fields: Arc<[String]>,
    /// Why there is no JSON. In the console there may be both, and this then says why the JSON is
    /// doubtful.
    pub(super) problem: Option<String>,
}

impl Reading {
    fn new(id: Option<SchemaId>, format: Format, decoded: Result<Value, RecordError>) -> Self {
        Self {
            id,
            format: Some(format),
            problem: decoded.as_ref().err().map(ToString::to_string),
            json: decoded.ok(),
            ..Self::default()
        }
    }

    /// Keeps the long numbers of a JSON record as numbers, because `ottla produce` would store a
    /// string as a string.
    fn with_numbers_of(mut self, payload: &[u8]) -> Self {
        let is_json_record = self.format == Some(Format::Json) && self.json.is_some();
        if is_json_record && serde_json::from_slice::<Value>(payload).ok() != self.json {
            let text = str::from_utf8(payload).ok();
            self.exact = text.and_then(|it| Raw::checked(it).ok()).map(Raw::compact);
        }
        self
    }

    /// Returns the name of the decoded field that [`Self::add_to`] adds, and its exact text.
    /// Returns `None` if the field's value can be printed as it is.
    pub(super) fn exact_field(&self, side: Side) -> Option<(String, String)> {
        let text = self.exact.clone()?;
        Some((format!("{}_decoded", side.name()), text))
    }

    pub(super) fn text(&self) -> Option<String> {
        self.exact
            .clone()
            .or_else(|| self.json.as_ref().map(Value::to_string))
    }

    /// Adds fields to a record's JSON. The stored bytes stay in it, so that `ottla produce` makes
    /// an exact copy.
    pub(super) fn add_to(self, record: &mut Value, side: Side) {
        let mut add = |suffix: &str, value| record[format!("{}_{suffix}", side.name())] = value;
        if self.id.is_some() || self.format.is_some() {
            let id = self.id.map(|id| match id {
                SchemaId::Number(number) => Value::from(number),
                SchemaId::Guid(_) => id.to_string().into(),
            });
            add(
                "schema",
                json!({ "id": id, "format": self.format.map(|it| it.to_string()) }),
            );
        }
        match self.json {
            // A browser would round numbers of more than 53 bits.
            Some(json) if embedded::is_inside_node() => add("text", json.to_string().into()),
            Some(json) => add("decoded", json),
            None => {}
        }
        if let Some(problem) = self.problem {
            add("error", problem.into());
        }
    }
}
