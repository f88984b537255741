//! Converts operations to data and back. The two file formats differ only in how they spell names.

use super::Kind;
use super::datum::{Datum, Name};

mod decode;
mod encode;

pub(super) use decode::decode;
pub(super) use encode::encode;

/// Why data is not an operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The line is not a map.
    #[error("an operation is a map")]
    NotAMap,
    /// A field that every operation has is missing.
    #[error("the field `{0}` is missing")]
    Missing(&'static str),
    /// A field appears twice.
    #[error("the field `{0}` stands twice")]
    Twice(String),
    /// A field has an invalid value.
    #[error("the field `{field}` must be {expected}")]
    Field {
        /// The field's name.
        field: &'static str,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// A client's operation has an unknown function.
    #[error("`{0}` is not what a client does")]
    UnknownFunction(String),
}

/// How a format spells a name in a place that requires one: `:ok` in EDN, `"ok"` in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Spelling {
    Keywords,
    Strings,
}

impl Spelling {
    fn name(self, name: &str) -> Datum {
        match (self, Name::new(name)) {
            (Self::Keywords, Some(name)) => Datum::Keyword(name),
            _ => Datum::Text(name.to_owned()),
        }
    }
}

const KINDS: [(Kind, &str); 4] = [
    (Kind::Invoke, "invoke"),
    (Kind::Ok, "ok"),
    (Kind::Fail, "fail"),
    (Kind::Info, "info"),
];

/// A client operation that is kept but not judged.
const UNJUDGED: &str = "debug-topic-partitions";
