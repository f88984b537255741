//! JSON text, and the line on which each of its values stands.

use jsonc_parser::common::Ranged;
use jsonc_parser::{CollectOptions, ParseOptions, ast};
use serde_json::Value;

use crate::digits::{Digits, is_rounded, quote};
use crate::limits::Budget;
use crate::{RecordError, SchemaError};

/// The value in a [`Document`] that makes a schema invalid, and the reason.
pub(crate) struct Fault<'a>(pub(crate) &'a Value, pub(crate) String);

pub(crate) struct Document<'a> {
    text: &'a str,
    pub(crate) root: Value,
}

impl<'a> Document<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, SchemaError> {
        Ok(Self {
            text,
            root: strict(text)?,
        })
    }

    pub(crate) fn add_digits_to(&self, digits: &mut Digits) -> Result<(), SchemaError> {
        digits
            .add(self.text, &self.root)
            .map_err(|error| SchemaError::whole(&format!("invalid JSON: {error}")))
    }

    pub(crate) fn locate(&self, fault: &Fault<'_>) -> SchemaError {
        let offset = syntax(self.text)
            .ok()
            .and_then(|tree| offset(&tree, &self.root, fault.0));
        SchemaError::at(self.text, offset.unwrap_or(0), &fault.1)
    }
}

/// A number that a double would change becomes a string.
pub(crate) fn read_record(payload: &[u8]) -> Result<Value, RecordError> {
    // Every value but the first follows one of these bytes.
    let values = payload.iter().filter(|byte| b",[:".contains(byte)).count();
    Budget::default().spend(payload.len() + values * Budget::VALUE_BYTES)?;
    let text =
        str::from_utf8(payload).map_err(|_| RecordError::new("the record is not UTF-8 text"))?;
    strict(&quote(text, is_rounded)).map_err(|error| {
        // The added quotes shift the columns, so the stored text gives the better position.
        RecordError::new(strict(text).err().unwrap_or(error).to_string())
    })
}

fn strict(text: &str) -> Result<Value, SchemaError> {
    serde_json::from_str(text).map_err(|error| {
        let message = error.to_string();
        let reason = match message.split(" at line ").next().unwrap_or_default() {
            "recursion limit exceeded" => {
                "the JSON exceeds the limit of 127 levels of nesting".to_owned()
            }
            other => format!("invalid JSON: {other}"),
        };
        SchemaError::new(error.line(), error.column().max(1), &reason)
    })
}

/// The positions that `serde_json` drops. The text must have passed [`strict`], which limits the
/// nesting.
fn syntax(text: &str) -> Result<ast::Value<'_>, SchemaError> {
    let parsed =
        jsonc_parser::parse_to_ast(text, &CollectOptions::default(), &ParseOptions::default());
    parsed
        .ok()
        .and_then(|parsed| parsed.value)
        .ok_or_else(|| SchemaError::whole("invalid JSON"))
}

fn offset(tree: &ast::Value<'_>, value: &Value, wanted: &Value) -> Option<usize> {
    match tree {
        _ if std::ptr::eq(value, wanted) => Some(tree.start()),
        ast::Value::Array(array) => array
            .elements
            .iter()
            .zip(value.as_array()?)
            .find_map(|(tree, item)| offset(tree, item, wanted)),
        ast::Value::Object(object) => object
            .properties
            .iter()
            .rev()
            .find_map(|member| offset(&member.value, value.get(member.name.as_str())?, wanted)),
        _ => None,
    }
}

pub(crate) fn string<'a>(value: &'a Value, what: &str) -> Result<&'a str, Fault<'a>> {
    value
        .as_str()
        .ok_or_else(|| Fault(value, format!("{what} must be a string")))
}

pub(crate) fn array<'a>(value: &'a Value, what: &str) -> Result<&'a Vec<Value>, Fault<'a>> {
    value
        .as_array()
        .ok_or_else(|| Fault(value, format!("{what} must be an array")))
}
