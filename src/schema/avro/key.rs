//! The key of an Avro schema: a text that is equal for a schema and for whatever Java prints for
//! it.
//!
//! The key describes the table of types and not the document. It therefore does not matter how a
//! name is spelled, where a type is defined, or whether it comes from a reference.

use std::collections::HashSet;

use indexmap::IndexSet;
use serde_json::{Map, Value};

use super::{Avro, Field, Kind, Type, defaults, split_name};

/// Java never takes these for custom properties of a type. It drops them where they have no
/// meaning, such as `name` on an array.
const RESERVED: [&str; 10] = [
    "aliases",
    "doc",
    "fields",
    "items",
    "name",
    "namespace",
    "size",
    "symbols",
    "type",
    "values",
];
const RESERVED_IN_FIELDS: [&str; 6] = ["aliases", "default", "doc", "name", "order", "type"];

/// The attributes of a type or a field that Java keeps, although they do not affect the bytes of a
/// record.
#[derive(Default)]
pub(super) struct Notes {
    doc: String,
    /// The custom properties and a field's sort order, as JSON with sorted keys.
    pub(super) properties: String,
}

impl Notes {
    pub(super) fn of_type(written: &Value, kind: &Kind) -> Self {
        let mut properties = custom(written, &RESERVED);
        if matches!(kind, Kind::Enum { .. }) {
            properties.remove("default");
        }
        let doc = written.get("doc").filter(|_| kind.is_named());
        Self::new(doc, properties)
    }

    pub(super) fn of_field(written: &Value) -> Self {
        let mut properties = custom(written, &RESERVED_IN_FIELDS);
        let order = written["order"].as_str().map(str::to_ascii_lowercase);
        if let Some(order) = order.filter(|order| order != "ascending") {
            properties.insert("order".to_owned(), order.into());
        }
        Self::new(written.get("doc"), properties)
    }

    fn new(doc: Option<&Value>, mut properties: Map<String, Value>) -> Self {
        properties.sort_keys();
        Self {
            // Java drops a `doc` that is no string, and Confluent's normalized text drops an empty
            // one.
            doc: doc.and_then(Value::as_str).unwrap_or_default().to_owned(),
            properties: Value::Object(properties).to_string(),
        }
    }
}

fn custom(written: &Value, reserved: &[&str]) -> Map<String, Value> {
    let mut properties = Map::new();
    for (key, value) in written.as_object().into_iter().flatten() {
        if !reserved.contains(&key.as_str()) {
            properties.insert(key.clone(), value.clone());
        }
    }
    properties
}

impl Avro {
    /// One line for the root, and one for each named type that it reaches. References can chain any
    /// number of types, so lines do not nest.
    pub(crate) fn key(&self) -> String {
        let mut walk = Walk {
            types: &self.types,
            reached: IndexSet::new(),
            names: IndexSet::new(),
            uses: Vec::new(),
            line: String::new(),
        };
        walk.mention(self.root);
        let mut lines = vec![std::mem::take(&mut walk.line)];
        while let Some(&id) = walk.reached.get_index(lines.len() - 1) {
            walk.describe(id);
            lines.push(std::mem::take(&mut walk.line));
        }
        // A schema may define a type of its references again, and Java's printer does so.
        let distinct: IndexSet<&str> = lines.iter().map(String::as_str).collect();
        let is_each_name_one_type = distinct.len() == walk.names.len() + 1;
        if is_each_name_one_type {
            return distinct.into_iter().collect::<Vec<_>>().join("\n");
        }
        format!("{}\n{:?}", lines.join("\n"), walk.uses)
    }
}

struct Walk<'a> {
    types: &'a [Type],
    /// The named types in the order of their first use.
    reached: IndexSet<usize>,
    /// Their names. A line refers to a type by its position here, because a name can be long.
    names: IndexSet<&'a str>,
    /// For each use, the position of its type in `reached`. This tells different types with one
    /// name apart.
    uses: Vec<usize>,
    line: String,
}

impl Walk<'_> {
    fn mention(&mut self, id: usize) {
        let item = &self.types[id];
        if !item.kind.is_named() {
            return self.describe(id);
        }
        self.uses.push(self.reached.insert_full(id).0);
        let number = self.names.insert_full(&item.name).0;
        self.word(&format!("#{number}"));
    }

    fn describe(&mut self, id: usize) {
        let item = &self.types[id];
        self.quoted(&item.name);
        self.notes(&item.notes);
        // Java prints an alias without a namespace as if it had the namespace of its type.
        self.aliases(&item.aliases, split_name(&item.name, "").0);
        self.word("(");
        match &item.kind {
            Kind::Fixed(size) => self.word(&format!("fixed {size}")),
            Kind::Enum { symbols, default } => {
                self.word(&format!("enum {default:?}"));
                for symbol in symbols {
                    self.word(symbol);
                }
            }
            Kind::Array(inner) | Kind::Map(inner) => self.mention(*inner),
            Kind::Union(branches) => {
                for &branch in branches.values() {
                    self.mention(branch);
                }
            }
            Kind::Record(fields) => {
                self.word("record");
                for (name, field) in fields {
                    self.field(name, field);
                }
            }
            _ => {}
        }
        self.word(")");
    }

    fn field(&mut self, name: &str, field: &Field) {
        self.word(name);
        self.notes(&field.notes);
        self.aliases(&field.aliases, "");
        self.mention(field.id);
        if let Some(mut default) = field.default.clone() {
            defaults::respell(self.types, field.id, &mut default);
            self.word(&format!("={default}"));
        }
    }

    fn notes(&mut self, notes: &Notes) {
        self.quoted(&notes.doc);
        self.word(&notes.properties);
    }

    fn aliases(&mut self, aliases: &HashSet<String>, own_space: &str) {
        let mut relative = Vec::new();
        for alias in aliases {
            let (space, short) = split_name(alias, own_space);
            relative.push(if space == own_space { short } else { alias });
        }
        relative.sort_unstable();
        relative.dedup();
        self.word(&format!("{relative:?}"));
    }

    fn quoted(&mut self, text: &str) {
        self.word(&format!("{text:?}"));
    }

    fn word(&mut self, word: &str) {
        self.line.extend([word, " "]);
    }
}
