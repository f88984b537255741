//! Tests through the public interface.
#![cfg(test)]

mod avro_forms;
mod avro_key;
mod compatibility;
mod groups;
mod identity;
mod indexes;
mod json_schemas;
mod limits;
mod numbers;
mod protobuf_forms;
mod protobuf_key;
mod records;

use serde_json::{Value, json};

use ottla_schema::{Format, Message, RecordError, Schema, exact};

trait EncodeValue {
    /// Encodes the text of `value`, as `ottla produce` does.
    fn encode_value(
        &self,
        message: &Message,
        value: &Value,
    ) -> Result<(Vec<u8>, Vec<u8>), RecordError>;
}

impl EncodeValue for Schema {
    fn encode_value(
        &self,
        message: &Message,
        value: &Value,
    ) -> Result<(Vec<u8>, Vec<u8>), RecordError> {
        exact::encode(self, message, value.to_string().as_bytes())
    }
}

fn avro(schema: &Value) -> Schema {
    Schema::parse(Format::Avro, &schema.to_string(), &[]).unwrap()
}

fn json_schema(schema: &Value) -> Schema {
    Schema::parse(Format::Json, &schema.to_string(), &[]).unwrap()
}

fn proto3(text: &str) -> Schema {
    Schema::parse(Format::Protobuf, &format!("syntax = 'proto3'; {text}"), &[]).unwrap()
}

/// An Avro record with the single field `a`.
fn record(name: &str, field: &Value) -> Value {
    json!({"type": "record", "name": name, "fields": [{"name": "a", "type": field}]})
}

#[track_caller]
fn fails<T>(result: Result<T, impl ToString>, expected: &str) {
    let error = result.err().expect(expected).to_string();
    assert!(error.contains(expected), "{error:?} lacks {expected:?}");
}
