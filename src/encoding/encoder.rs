//! Encodes JSON in the form that a registry's serializers write.

use anyhow::{Result, anyhow, ensure};
use ottla_schema::{Message, Schema, exact};
use serde::de::IgnoredAny;

/// The size limit for a JSON text, whose parsed tree needs many times as much memory.
const JSON_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub struct Encoder {
    pub id: i32,
    schema: Schema,
    message: Message,
    /// Values come in the JSON form of Confluent's REST Proxy, and not in the form that
    /// `ottla consume` prints.
    is_rest: bool,
}

impl Encoder {
    /// An encoder of the JSON that `ottla consume` prints.
    pub const fn new(id: i32, schema: Schema, message: Message) -> Self {
        Self {
            id,
            schema,
            message,
            is_rest: false,
        }
    }

    pub(crate) fn for_rest(id: i32, schema: Schema) -> Self {
        Self {
            id,
            schema,
            message: Message::First,
            is_rest: true,
        }
    }

    pub fn encode(&self, json: &[u8]) -> Result<Vec<u8>> {
        self.encode_with_doubt(json, &mut None)
    }

    pub fn encode_with_doubt(&self, json: &[u8], doubt: &mut Option<String>) -> Result<Vec<u8>> {
        ensure!(
            json.len() <= JSON_BYTES_MAX,
            "it has more than {JSON_BYTES_MAX} bytes"
        );
        serde_json::from_slice::<IgnoredAny>(json).map_err(|error| {
            let reason = error.to_string().replace(" at line 1 ", " at ");
            anyhow!("it is not JSON ({reason}); write each record on one line, and put a string in double quotes")
        })?;
        let (indexes, payload) = if self.is_rest {
            ottla_schema::rest::encode(&self.schema, &self.message, json)?
        } else {
            exact::encode_with_doubt(&self.schema, &self.message, json, doubt)?
        };
        Ok([&[0][..], &self.id.to_be_bytes(), &indexes, &payload].concat())
    }
}
