//! JSON Schema. A schema becomes a table of rules, which refer to each other by index.
//!
//! A schema that combines several rules, such as `type` and `enum`, becomes an `allOf` of them.
//! Confluent's compatibility rules are defined on that form. It simplifies a few keywords and
//! rounds long numbers, so a schema that has any of them gets a second table for validation.

mod bound;
mod compatibility;
mod load;
mod matching;
mod parse;
mod patterns;
mod resolve;
mod shape;
mod validate;

use std::collections::{HashMap, HashSet};
use std::sync::OnceLock;

use indexmap::{IndexMap, IndexSet};
use serde_json::Value;

use self::bound::Bound;
use crate::SchemaError;
use crate::digits::Digits;
use crate::document::Document;
use crate::number::Exact;

/// The indexes of the schemas `true` and `false`.
const ANY: usize = 0;
const NEVER: usize = 1;

#[derive(Default)]
pub(crate) struct JsonSchema {
    rules: Vec<Rule>,
    root: usize,
    pub(crate) title: Option<String>,
    /// The rules that have a `default`.
    defaults: HashSet<usize>,
    /// The rules for Kafka Connect's bytes, which may be strings or numbers.
    connect_bytes: HashSet<usize>,
    patterns: patterns::Patterns,
    /// The [`shape`] of each rule.
    shapes: OnceLock<Vec<u64>>,
    /// The table for validation, if this one is not exact enough. An error in it does not make the
    /// schema invalid.
    for_validation: Option<Box<Result<Self, SchemaError>>>,
    /// In a table for validation, the resource to which a rule belongs, if that has dynamic
    /// anchors.
    resources: HashMap<usize, usize>,
    /// The rules of each such resource's dynamic anchors, by their names.
    dynamic_anchors: HashMap<usize, HashMap<String, usize>>,
}

enum Rule {
    Any,
    Never,
    /// Stands for another rule. In a table for comparisons, that is never a `Same` itself.
    Same(usize),
    Combined(Combination, Vec<usize>),
    /// The allowed values, each as its [`identity`].
    Enum(IndexSet<String>),
    Not(usize),
    /// The rules of `if`, `then` and `else`.
    Conditional([usize; 3]),
    Typed(Box<Typed>),
    /// For validation: the dynamic anchor of the outermost resource that has one of this name, or
    /// else `fallback`.
    Dynamic {
        anchor: String,
        fallback: usize,
    },
    /// For validation: `rule`, and the rules for the items and the properties that it leaves
    /// unevaluated.
    Unevaluated {
        rule: usize,
        items: usize,
        properties: usize,
    },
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
    multiple_of: Option<Exact>,
    pattern: Option<String>,
    unique: bool,
    tuple: Vec<usize>,
    contains: Option<usize>,
    /// Since draft 2020-12, an item that matches `contains` counts as evaluated.
    contains_evaluates: bool,
    properties: IndexMap<String, usize>,
    pattern_properties: IndexMap<String, usize>,
    property_names: usize,
    required: IndexSet<String>,
    dependent_required: IndexMap<String, IndexSet<String>>,
    dependent_schemas: IndexMap<String, usize>,
    /// The rule for all other items or properties. It is [`ANY`] only if the keyword is absent.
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

/// Text that is equal for a schema and for what Jackson prints for it.
///
/// Jackson keeps the order of keys, but it respells numbers: `-0.0` becomes `0.0`, and `1.5e1`
/// becomes `15`.
pub(crate) fn key(canonical: &str) -> String {
    match Document::parse(canonical) {
        Ok(document) => spell(&document.root, &Digits::default(), KeyOrder::Kept),
        // `parse` has already ruled this out.
        Err(_) => canonical.to_owned(),
    }
}

/// Text that is equal for equal values, regardless of the order of keys and the spelling of
/// numbers.
fn identity(value: &Value, digits: &Digits) -> String {
    spell(value, digits, KeyOrder::Sorted)
}

#[derive(Clone, Copy, PartialEq)]
enum KeyOrder {
    Kept,
    Sorted,
}

/// Prints a value, with one spelling for each number.
fn spell(value: &Value, digits: &Digits, order: KeyOrder) -> String {
    match value {
        Value::Array(items) => {
            let parts: Vec<_> = items.iter().map(|it| spell(it, digits, order)).collect();
            format!("[{}]", parts.join(","))
        }
        Value::Object(members) => {
            let mut parts: Vec<_> = members
                .iter()
                .map(|(key, value)| format!("{key:?}:{}", spell(value, digits, order)))
                .collect();
            if order == KeyOrder::Sorted {
                parts.sort_unstable();
            }
            format!("{{{}}}", parts.join(","))
        }
        other => digits
            .exact(other)
            .map_or_else(|| other.to_string(), |number| number.to_string()),
    }
}
