//! Writes a schema and its references as one schema, in which each type is defined where it is
//! first used.

use std::collections::HashMap;

use serde_json::Value;

use super::{Avro, NESTING_MAX, canonical, primitive, split_name};

impl Avro {
    pub(crate) fn expanded(&self, canonical: &str) -> Option<String> {
        let mut definitions = Definitions::default();
        let mut root = Value::Null;
        for text in self.imports.iter().map(String::as_str).chain([canonical]) {
            root = serde_json::from_str(text).ok()?;
            definitions.extract(&mut root, "");
        }
        definitions.inline(&mut root, 0)?;
        Some(canonical::text(root, true))
    }
}

#[derive(Default)]
struct Definitions {
    /// The latest definition of each full name. A name without a namespace starts with a dot.
    indexes: HashMap<String, usize>,
    /// What the next use of each type becomes: first its definition, and then its name.
    uses: Vec<Value>,
}

impl Definitions {
    /// Replaces each definition and each use of a named type with its index.
    fn extract(&mut self, value: &mut Value, space: &str) {
        match (
            value.get("type").unwrap_or(value).as_str(),
            value.is_object(),
        ) {
            (Some("record" | "error" | "enum" | "fixed"), true) => self.define(value, space),
            (Some("array" | "map"), true) | (None, _) => {
                for inner in inner_types(value) {
                    self.extract(inner, space);
                }
            }
            (Some(name), _) if primitive(name).is_some() => {}
            (Some(name), _) => {
                let find = |space| {
                    let (space, short) = split_name(name, space);
                    self.indexes.get(&format!("{space}.{short}"))
                };
                if let Some(&index) = find(space).or_else(|| find("")) {
                    *value = index.into();
                }
            }
        }
    }

    fn define(&mut self, value: &mut Value, enclosing: &str) {
        let (space, short) = split_name(
            value["name"].as_str().unwrap_or_default(),
            value["namespace"].as_str().unwrap_or(enclosing),
        );
        let name = format!("{space}.{short}");
        let space = space.to_owned();
        let index = self.uses.len();
        value["name"] = name.as_str().into();
        self.indexes.insert(name, index);
        self.uses.push(Value::Null);
        for inner in inner_types(value) {
            self.extract(inner, &space);
        }
        self.uses[index] = std::mem::replace(value, index.into());
    }

    fn inline(&mut self, value: &mut Value, depth: usize) -> Option<()> {
        if depth > NESTING_MAX {
            return None;
        }
        if let Some(index) = value.as_u64() {
            let next = self.uses.get_mut(usize::try_from(index).ok()?)?;
            let name = next.get("name").unwrap_or(next).clone();
            *value = std::mem::replace(next, name);
        }
        inner_types(value)
            .into_iter()
            .try_for_each(|inner| self.inline(inner, depth + 1))
    }
}

fn inner_types(value: &mut Value) -> Vec<&mut Value> {
    match value["type"].as_str() {
        Some("array") => vec![&mut value["items"]],
        Some("map") => vec![&mut value["values"]],
        Some("record" | "error") => value["fields"]
            .as_array_mut()
            .into_iter()
            .flatten()
            .filter_map(|field| field.get_mut("type"))
            .collect(),
        _ => value.as_array_mut().into_iter().flatten().collect(),
    }
}
