//! Checks an Avro schema and builds its table of types.

use std::collections::{HashMap, HashSet};
use std::sync::OnceLock;

use indexmap::{IndexMap, IndexSet};
use serde_json::Value;

use super::order::{self, Mentions};
use super::{
    Avro, Field, Kind, Logical, NESTING_MAX, Notes, Type, canonical, comments, defaults, full_name,
    primitive, split_name,
};
use crate::document::{Document, Fault, array, string};
use crate::limits::Declarations;
use crate::{Import, SchemaError};

impl Avro {
    /// Returns the schema and its canonical text.
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<(Self, String), SchemaError> {
        let mut table = Table::default();
        let (schema, canonical) = table.build(text, imports)?;
        if !table.was_reordered {
            return Ok((schema, canonical));
        }
        // The table must be that of the canonical text: in the order of first use, and without the
        // repeated definitions.
        let mut reordered = imports.to_vec();
        for (import, text) in reordered.iter_mut().zip(&schema.imports) {
            import.text = text;
        }
        Table::default().build(&canonical, &reordered)
    }
}

/// What the documents of one schema share.
#[derive(Default)]
struct Table {
    types: Vec<Type>,
    names: HashMap<String, usize>,
    declarations: Declarations,
    was_reordered: bool,
}

impl Table {
    fn build(&mut self, text: &str, imports: &[Import<'_>]) -> Result<(Avro, String), SchemaError> {
        let mut texts = Vec::new();
        for import in imports {
            let added = self.add(import.text);
            let (_, json) = added.map_err(|error| error.in_import(import.name))?;
            texts.push(json.to_string());
        }
        let (root, json) = self.add(text)?;
        let schema = Avro {
            types: std::mem::take(&mut self.types),
            root,
            imports: texts,
            layout: OnceLock::new(),
        };
        Ok((schema, canonical::text(json, false)))
    }

    /// Returns the document's type, and its JSON with each type defined at its first use.
    fn add(&mut self, text: &str) -> Result<(usize, Value), SchemaError> {
        let text = comments::blank(text);
        let document = Document::parse(&text)?;
        let mut parser = Parser {
            imported: self.types.len(),
            types: &mut self.types,
            names: &mut self.names,
            declarations: &mut self.declarations,
            mentions: Mentions::default(),
            awaited: HashMap::new(),
            repetitions: Vec::new(),
            is_in_order: true,
        };
        let root = parser
            .document(&document.root)
            .map_err(|fault| document.locate(&fault))?;
        if parser.is_in_order {
            return Ok((root, document.root));
        }
        self.was_reordered = true;
        let reordered = parser
            .mentions
            .reorder(&document.root, parser.types, parser.names);
        let json = reordered.ok_or_else(|| {
            SchemaError::whole(&format!(
                "with each type defined at its first use, the schema exceeds the limit of {NESTING_MAX} levels of nesting; \
                define the types before you use them"
            ))
        })?;
        Ok((root, json))
    }
}

/// Adds one document to the table.
struct Parser<'a> {
    types: &'a mut Vec<Type>,
    names: &'a mut HashMap<String, usize>,
    declarations: &'a mut Declarations,
    /// The number of types from earlier documents. A later document may define their names again.
    imported: usize,
    mentions: Mentions<'a>,
    /// The full names that have been used but not yet defined.
    awaited: HashMap<String, Awaited<'a>>,
    repetitions: Vec<Repetition<'a>>,
    /// Whether each type has been defined once, and before its uses.
    is_in_order: bool,
}

struct Awaited<'a> {
    id: usize,
    first_use: &'a Value,
}

/// A second definition of a name in one document.
struct Repetition<'a> {
    first: usize,
    second: usize,
    name: &'a Value,
}

impl<'a> Parser<'a> {
    fn document(&mut self, value: &'a Value) -> Result<usize, Fault<'a>> {
        let root = self.schema(value, "")?;
        if let Some(unknown) = self.awaited.values().min_by_key(|it| it.id) {
            let name = unknown.first_use.get("type").unwrap_or(unknown.first_use);
            return Err(Fault(
                unknown.first_use,
                format!("unknown type {name}; define it, or add a reference"),
            ));
        }
        for repetition in &self.repetitions {
            let first = &self.types[repetition.first];
            if !order::repeats(self.types, first, &self.types[repetition.second]) {
                return Err(Fault(
                    repetition.name,
                    format!(
                        "the type {} is already defined in another way; rename one of the two",
                        first.name
                    ),
                ));
            }
        }
        Ok(root)
    }

    fn declare(&mut self, at: &'a Value, name: &str) -> Result<(), Fault<'a>> {
        self.declarations
            .add(name)
            .map_err(|reason| Fault(at, reason))
    }

    fn schema(&mut self, value: &'a Value, space: &str) -> Result<usize, Fault<'a>> {
        let name = match value {
            Value::String(name) => name,
            Value::Array(_) => "union",
            Value::Object(_) => string(required(value, "type")?, "\"type\"")?,
            _ => {
                return Err(Fault(
                    value,
                    "a type must be a name, an object or an array".to_owned(),
                ));
            }
        };
        self.declare(value, name)?;
        let kind = match (name, value) {
            (_, Value::Array(branches)) => self.union(branches, space)?,
            ("record" | "error" | "enum" | "fixed", Value::Object(_)) => {
                return self.named(name, value, space);
            }
            ("array", Value::Object(_)) => {
                Kind::Array(self.schema(required(value, "items")?, space)?)
            }
            ("map", Value::Object(_)) => Kind::Map(self.schema(required(value, "values")?, space)?),
            _ => match primitive(name) {
                Some(kind) => kind,
                None => return Ok(self.used(name, value, space)),
            },
        };
        self.types.push(Type {
            logical: Logical::of(value, &kind),
            notes: Notes::of_type(value, &kind),
            kind,
            name: name.to_owned(),
            aliases: HashSet::new(),
        });
        Ok(self.types.len() - 1)
    }

    /// Resolves a use of a named type. As in Java, a name that is not yet known means a later
    /// definition in the enclosing namespace.
    fn used(&mut self, name: &str, value: &'a Value, space: &str) -> usize {
        let full = full_name(name, space);
        let known = self.names.get(&full).or_else(|| self.names.get(name));
        let awaited = || self.awaited.get(&full).map(|it| it.id);
        let id = known.copied().or_else(awaited).unwrap_or_else(|| {
            let id = self.reserve(&full);
            let first_use = value;
            self.awaited.insert(full, Awaited { id, first_use });
            self.is_in_order = false;
            id
        });
        self.mentions.add_use(value, id);
        id
    }

    /// Enters a named type before its definition has been read, so that other types and its own
    /// fields can refer to it.
    fn reserve(&mut self, name: &str) -> usize {
        self.types.push(Type {
            kind: Kind::Null,
            name: name.to_owned(),
            aliases: HashSet::new(),
            logical: None,
            notes: Notes::default(),
        });
        self.types.len() - 1
    }

    fn union(&mut self, values: &'a [Value], space: &str) -> Result<Kind, Fault<'a>> {
        let mut branches = IndexMap::new();
        for value in values {
            if value.is_array() {
                return Err(Fault(
                    value,
                    "a union cannot directly contain a union".to_owned(),
                ));
            }
            let id = self.schema(value, space)?;
            let name = &self.types[id].name;
            if branches.insert(name.clone(), id).is_some() {
                return Err(Fault(value, format!("the union contains {name} twice")));
            }
        }
        Ok(Kind::Union(branches))
    }

    fn named(
        &mut self,
        keyword: &str,
        value: &'a Value,
        enclosing: &str,
    ) -> Result<usize, Fault<'a>> {
        let written = required(value, "name")?;
        let space = optional(value, "namespace")
            .map_or(Ok(enclosing), |space| string(space, "a namespace"))?;
        // Namespaces are not checked, because connectors derive them from names with hyphens.
        let (space, short) = split_name(string(written, "a name")?, space);
        let name = full_name(identifier(written, short)?, space);
        self.declare(written, &name)?;
        if primitive(&name).is_some() {
            return Err(Fault(
                written,
                format!("the type {name} is already defined"),
            ));
        }
        let id = match self.awaited.remove(&name) {
            Some(awaited) => awaited.id,
            None => self.reserve(&name),
        };
        let earlier = self.names.get(&name).copied();
        let first = earlier.filter(|&it| it >= self.imported).unwrap_or(id);
        if first != id {
            self.is_in_order = false;
            self.repetitions.push(Repetition {
                first,
                second: id,
                name: written,
            });
        }
        self.names.insert(name, first);
        self.mentions.add_definition(value, first);
        self.types[id].aliases = self.aliases(value, space)?;
        let kind = match keyword {
            "enum" => enumeration(value),
            "fixed" => fixed(value),
            _ => self.record(value, space),
        }?;
        self.types[id].logical = Logical::of(value, &kind);
        self.types[id].notes = Notes::of_type(value, &kind);
        self.types[id].kind = kind;
        Ok(first)
    }

    fn aliases(&mut self, value: &'a Value, space: &str) -> Result<HashSet<String>, Fault<'a>> {
        let mut names = HashSet::new();
        if let Some(aliases) = optional(value, "aliases") {
            for alias in array(aliases, "\"aliases\"")? {
                let name = full_name(string(alias, "an alias")?, space);
                self.declare(alias, &name)?;
                names.insert(name);
            }
        }
        Ok(names)
    }

    fn record(&mut self, value: &'a Value, space: &str) -> Result<Kind, Fault<'a>> {
        let mut fields = IndexMap::new();
        for value in array(required(value, "fields")?, "\"fields\"")? {
            let written = required(value, "name")?;
            let name = identifier(written, string(written, "a name")?)?;
            if let Some(order) = optional(value, "order")
                && !matches!(
                    &*string(order, "\"order\"")?.to_ascii_lowercase(),
                    "ascending" | "descending" | "ignore"
                )
            {
                return Err(Fault(
                    order,
                    "the order must be ascending, descending or ignore".to_owned(),
                ));
            }
            let id = self.schema(required(value, "type")?, space)?;
            let default = value.get("default");
            let field = Field {
                id,
                aliases: self.aliases(value, "")?,
                default: default.map(|it| defaults::read(it, &self.types[id].kind)),
                notes: Notes::of_field(value),
            };
            if fields.insert(name.to_owned(), field).is_some() {
                return Err(Fault(written, format!("the field {name} occurs twice")));
            }
        }
        Ok(Kind::Record(fields))
    }
}

fn enumeration(value: &Value) -> Result<Kind, Fault<'_>> {
    let mut symbols = IndexSet::new();
    for symbol in array(required(value, "symbols")?, "\"symbols\"")? {
        if !symbols.insert(identifier(symbol, string(symbol, "a symbol")?)?.to_owned()) {
            return Err(Fault(symbol, format!("the symbol {symbol} occurs twice")));
        }
    }
    let position = |default| {
        let symbol = string(default, "the default of an enum")?;
        symbols.get_index_of(symbol).ok_or_else(|| {
            Fault(
                default,
                format!("the default {default} is not one of the symbols"),
            )
        })
    };
    let default = optional(value, "default").map(position).transpose()?;
    Ok(Kind::Enum { symbols, default })
}

fn fixed(value: &Value) -> Result<Kind, Fault<'_>> {
    let size = required(value, "size")?;
    size.as_u64()
        .and_then(|size| size.try_into().ok())
        .map(Kind::Fixed)
        .ok_or_else(|| Fault(size, "the size must be a number of bytes".to_owned()))
}

fn identifier<'a, 'n>(at: &'a Value, name: &'n str) -> Result<&'n str, Fault<'a>> {
    crate::limits::check_name(name.len()).map_err(|reason| Fault(at, reason))?;
    if name.starts_with(|c: char| !c.is_numeric())
        && name.chars().all(|c| c.is_alphanumeric() || c == '_')
    {
        return Ok(name);
    }
    Err(Fault(
        at,
        format!("{name:?} is not a valid name; use letters, digits and _, and no digit first"),
    ))
}

fn optional<'a>(value: &'a Value, key: &str) -> Option<&'a Value> {
    value.get(key).filter(|found| !found.is_null())
}

fn required<'a>(value: &'a Value, key: &str) -> Result<&'a Value, Fault<'a>> {
    value
        .get(key)
        .ok_or_else(|| Fault(value, format!("the attribute {key:?} is missing")))
}
