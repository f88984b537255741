//! Rewrites a document so that it defines each type once, where the type is first used.
//!
//! Java also accepts a use before the definition and a repeated definition, and prints them in this
//! way. The parsers of most other clients and of ottla's earlier releases accept neither, so the
//! canonical text must not have them.

use std::collections::HashMap;
use std::ptr;

use serde_json::{Map, Value};

use super::{Field, Kind, NESTING_MAX, Type, full_name, split_name};

/// The places in one document that stand for a named type.
#[derive(Default)]
pub(super) struct Mentions<'a> {
    /// The type of each use and each definition, by its address.
    ids: HashMap<*const Value, usize>,
    /// The first definition of each type, until it has been written.
    definitions: HashMap<usize, &'a Value>,
}

impl<'a> Mentions<'a> {
    pub(super) fn add_use(&mut self, at: &Value, id: usize) {
        self.ids.insert(ptr::from_ref(at), id);
    }

    pub(super) fn add_definition(&mut self, at: &'a Value, id: usize) {
        self.add_use(at, id);
        self.definitions.entry(id).or_insert(at);
    }

    /// Returns nothing if the result would be nested too deeply.
    pub(super) fn reorder(
        self,
        root: &Value,
        types: &[Type],
        names: &HashMap<String, usize>,
    ) -> Option<Value> {
        let mut writer = Writer {
            mentions: self,
            types,
            names,
        };
        writer.write(root, "", 0)
    }
}

struct Writer<'a> {
    mentions: Mentions<'a>,
    types: &'a [Type],
    names: &'a HashMap<String, usize>,
}

impl Writer<'_> {
    fn write(&mut self, value: &Value, enclosing: &str, depth: usize) -> Option<Value> {
        let Some(&id) = self.mentions.ids.get(&ptr::from_ref(value)) else {
            return self.copy(value, enclosing, depth);
        };
        let name = self.types[id].name.as_str();
        let (space, short) = split_name(name, "");
        // A leading dot says that a name has no namespace.
        let absolute = format!("{space}.{short}");
        if let Some(definition) = self.mentions.definitions.remove(&id) {
            let mut copy = self.copy(definition, space, depth)?;
            copy["name"] = absolute.into();
            return Some(copy);
        }
        // Java rejects that dot in a use, so it appears only if the plain name would mean another
        // type.
        let meant = full_name(name, enclosing);
        let is_hidden = meant != name && self.names.contains_key(&meant);
        Some(if is_hidden {
            absolute.into()
        } else {
            name.into()
        })
    }

    fn copy(&mut self, value: &Value, space: &str, depth: usize) -> Option<Value> {
        match value {
            Value::Array(_) | Value::Object(_) if depth >= NESTING_MAX => None,
            Value::Array(items) => {
                let mut copy = Vec::new();
                for item in items {
                    copy.push(self.write(item, space, depth + 1)?);
                }
                Some(Value::Array(copy))
            }
            Value::Object(members) => {
                let mut copy = Map::new();
                for (key, member) in members {
                    copy.insert(key.clone(), self.write(member, space, depth + 1)?);
                }
                Some(Value::Object(copy))
            }
            _ => Some(value.clone()),
        }
    }
}

/// Whether a second definition repeats the first. As in Java, `doc`, aliases and an enum's default
/// may differ, and the first one counts.
pub(super) fn repeats(types: &[Type], first: &Type, second: &Type) -> bool {
    let is_same = |one: usize, other: usize| {
        one == other || (!types[one].kind.is_named() && repeats(types, &types[one], &types[other]))
    };
    let is_same_field = |one: &Field, other: &Field| {
        one.default == other.default
            && one.notes.properties == other.notes.properties
            && is_same(one.id, other.id)
    };
    if first.name != second.name || first.notes.properties != second.notes.properties {
        return false;
    }
    match (&first.kind, &second.kind) {
        (Kind::Fixed(one), Kind::Fixed(other)) => one == other,
        (Kind::Enum { symbols: one, .. }, Kind::Enum { symbols: other, .. }) => {
            one.iter().eq(other)
        }
        (Kind::Array(one), Kind::Array(other)) | (Kind::Map(one), Kind::Map(other)) => {
            is_same(*one, *other)
        }
        (Kind::Union(one), Kind::Union(other)) => {
            one.len() == other.len() && (0..one.len()).all(|at| is_same(one[at], other[at]))
        }
        (Kind::Record(one), Kind::Record(other)) => {
            one.keys().eq(other.keys())
                && (0..one.len()).all(|at| is_same_field(&one[at], &other[at]))
        }
        (one, other) => std::mem::discriminant(one) == std::mem::discriminant(other),
    }
}
