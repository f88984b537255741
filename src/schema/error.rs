//! Why a schema or a record was rejected.

use std::fmt;

use serde_json::Value;

/// A schema is malformed, unsupported or too large.
#[derive(Clone, Debug, thiserror::Error)]
#[error("line {line}, column {column}: {reason}")]
pub struct SchemaError {
    line: usize,
    column: usize,
    reason: String,
}

impl SchemaError {
    pub(crate) fn new(line: usize, column: usize, reason: &str) -> Self {
        Self {
            line,
            column,
            reason: clip(reason),
        }
    }

    /// An error that concerns the schema as a whole.
    pub(crate) fn whole(reason: &str) -> Self {
        Self::new(1, 1, reason)
    }

    pub(crate) fn at(text: &str, offset: usize, reason: &str) -> Self {
        let before = &text[..text.floor_char_boundary(offset)];
        let column = before.chars().rev().take_while(|&c| c != '\n').count();
        Self::new(before.matches('\n').count() + 1, column + 1, reason)
    }

    pub(crate) fn in_import(mut self, name: &str) -> Self {
        self.reason = format!("in the reference {}: {}", clip(name), self.reason);
        self
    }
}

/// A record does not match its schema, or is too large.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{path}{}{reason}", if path.is_empty() { "" } else { ": " })]
pub struct RecordError {
    path: String,
    reason: String,
}

impl RecordError {
    pub(crate) fn new(reason: impl AsRef<str>) -> Self {
        Self {
            path: String::new(),
            reason: clip(reason.as_ref()),
        }
    }

    pub(crate) fn expected(what: &str, found: &Value) -> Self {
        let found = match found {
            Value::Array(_) => "an array".to_owned(),
            Value::Object(_) => "an object".to_owned(),
            Value::String(text) => format!("{:?}", clip(text)),
            other => other.to_string(),
        };
        Self::new(format!("expected {what}, but found {found}"))
    }

    /// Adds the enclosing field or index to the front of the path.
    pub(crate) fn within(mut self, step: &dyn fmt::Display) -> Self {
        self.path = clip(&format!("/{step}{}", self.path));
        self
    }

    /// The number of steps in the path.
    pub(crate) fn depth(&self) -> usize {
        self.path.matches('/').count()
    }
}

/// Shortens a message, which may quote input of any length.
pub(crate) fn clip(text: &str) -> String {
    let (kept, rest) = text.split_at(text.floor_char_boundary(500));
    [kept, if rest.is_empty() { "" } else { "..." }].concat()
}
