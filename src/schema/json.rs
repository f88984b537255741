//! JSON Schema. A schema becomes a table of rules, which refer to each other by index.
//!
//! A schema that combines several rules, such as `type` and `enum`, becomes an `allOf` of them.
//! Confluent's compatibility rules are defined on that form.

mod compatibility;
mod matching;
mod number;
mod parse;
mod patterns;
mod resolve;
mod validate;

use std::collections::HashSet;

use indexmap::{IndexMap, IndexSet};
use serde_json::{Number, Value};

use self::number::Bound;
use crate::SchemaError;
use crate::document::Document;

/// The indexes of the schemas `true` and `false`.
const ANY: usize = 0;
const NEVER: usize = 1;

pub(crate) struct JsonSchema {
    rules: Vec<Rule>,
    root: usize,
    pub(crate) title: Option<String>,
    /// The rules that have a `default`.
    defaults: HashSet<usize>,
    /// The rules for Kafka Connect's bytes, which may be strings or numbers.
    connect_bytes: HashSet<usize>,
    /// A keyword of this schema that validation does not support.
    unchecked: Option<&'static str>,
    patterns: patterns::Patterns,
}

enum Rule {
    Any,
    Never,
    /// Stands for another rule. After parsing, that is never a `Same` itself.
    Same(usize),
    Combined(Combination, Vec<usize>),
    /// The allowed values, each as its [`identity`].
    Enum(IndexSet<String>),
    Not(usize),
    /// The rules of `if`, `then` and `else`.
    Conditional([usize; 3]),
    Typed(Box<Typed>),
}

#[derive(Clone, Copy, PartialEq)]
enum Combination {
    All,
    Any,
    One,
}

impl Combination {
    fn keyword(self) -> &'static str {
        match self {
            Self::All => "allOf",
            Self::Any => "anyOf",
            Self::One => "oneOf",
        }
    }
}

/// The keywords for values of one type.
#[derive(Default)]
struct Typed {
    name: &'static str,
    /// Without a `type` keyword, values of other types are allowed.
    implied: bool,
    bounds: Vec<Bound>,
    multiple_of: Option<Number>,
    pattern: Option<String>,
    unique: bool,
    tuple: Vec<usize>,
    contains: Option<usize>,
    properties: IndexMap<String, usize>,
    pattern_properties: IndexMap<String, usize>,
    property_names: usize,
    required: IndexSet<String>,
    dependent_required: IndexMap<String, IndexSet<String>>,
    dependent_schemas: IndexMap<String, usize>,
    /// The rule for all other items or properties.
    rest: usize,
}

impl JsonSchema {
    fn follow(&self, id: usize) -> usize {
        match self.rules[id] {
            Rule::Same(target) => target,
            _ => id,
        }
    }
}

pub(crate) fn normalize(canonical: &str) -> Result<String, SchemaError> {
    let mut root = Document::parse(canonical)?.root;
    root.sort_all_objects();
    Ok(root.to_string())
}

/// Text that is equal for equal values, regardless of the order of keys and the spelling of numbers.
fn identity(value: &Value) -> String {
    let mut parts: Vec<_> = match value {
        Value::Array(items) => items.iter().map(identity).collect(),
        Value::Object(members) => members
            .iter()
            .map(|(key, value)| format!("{key:?}:{}", identity(value)))
            .collect(),
        other => {
            return match other.as_f64() {
                // Adding zero removes the sign of a negative zero.
                Some(whole) if other.is_f64() && whole.fract() == 0.0 && whole.abs() < 1e20 => {
                    format!("{:.0}", whole + 0.0)
                }
                _ => other.to_string(),
            };
        }
    };
    if value.is_array() {
        return format!("[{}]", parts.join(","));
    }
    parts.sort_unstable();
    format!("{{{}}}", parts.join(","))
}
