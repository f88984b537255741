//! Checks an Avro schema and builds its table of types.

use std::collections::{HashMap, HashSet};
use std::sync::OnceLock;

use indexmap::{IndexMap, IndexSet};
use serde_json::Value;

use super::{Avro, Field, Kind, Logical, Notes, Type, canonical, defaults, full_name, split_name};
use crate::document::{Document, Fault, array, string};
use crate::limits::Declarations;
use crate::{Import, SchemaError};

impl Avro {
    /// Returns the schema and its canonical text.
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<(Self, String), SchemaError> {
        let mut parser = Parser::default();
        for import in imports {
            Document::parse(import.text)
                .and_then(|document| parser.document(&document))
                .map_err(|error| error.in_import(import.name))?;
        }
        let document = Document::parse(text)?;
        let root = parser.document(&document)?;
        Ok((
            Self {
                types: parser.types,
                root,
                imports: imports.iter().map(|it| it.text.to_owned()).collect(),
                layout: OnceLock::new(),
            },
            canonical::text(document.root, false),
        ))
    }
}

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    names: HashMap<String, usize>,
    /// The number of types from earlier documents. A later document may define their names again.
    imported: usize,
    declarations: Declarations,
}

impl Parser {
    fn document(&mut self, document: &Document<'_>) -> Result<usize, SchemaError> {
        self.imported = self.types.len();
        self.schema(&document.root, "")
            .map_err(|fault| document.locate(&fault))
    }

    fn declare<'a>(&mut self, at: &'a Value, name: &str) -> Result<(), Fault<'a>> {
        self.declarations
            .add(name)
            .map_err(|reason| Fault(at, reason))
    }

    fn schema<'a>(&mut self, value: &'a Value, space: &str) -> Result<usize, Fault<'a>> {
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
                None => {
                    return self
                        .names
                        .get(&full_name(name, space))
                        .or_else(|| self.names.get(name))
                        .copied()
                        .ok_or_else(|| {
                            Fault(
                                value,
                                format!(
                                    "unknown type {name:?}; define it first, or add a reference"
                                ),
                            )
                        });
                }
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

    fn union<'a>(&mut self, values: &'a [Value], space: &str) -> Result<Kind, Fault<'a>> {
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

    fn named<'a>(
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
        let id = self.types.len();
        if primitive(short).is_some()
            || self
                .names
                .insert(name.clone(), id)
                .is_some_and(|earlier| earlier >= self.imported)
        {
            return Err(Fault(
                written,
                format!("the type {name} is already defined"),
            ));
        }
        // The type is entered before its fields, which may refer to it.
        let aliases = self.aliases(value, space)?;
        self.types.push(Type {
            kind: Kind::Null,
            name,
            aliases,
            logical: None,
            notes: Notes::default(),
        });
        let kind = match keyword {
            "enum" => enumeration(value),
            "fixed" => fixed(value),
            _ => self.record(value, space),
        }?;
        self.types[id].logical = Logical::of(value, &kind);
        self.types[id].notes = Notes::of_type(value, &kind);
        self.types[id].kind = kind;
        Ok(id)
    }

    fn aliases<'a>(&mut self, value: &'a Value, space: &str) -> Result<HashSet<String>, Fault<'a>> {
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

    fn record<'a>(&mut self, value: &'a Value, space: &str) -> Result<Kind, Fault<'a>> {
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

fn primitive(name: &str) -> Option<Kind> {
    Some(match name {
        "null" => Kind::Null,
        "boolean" => Kind::Boolean,
        "int" => Kind::Int,
        "long" => Kind::Long,
        "float" => Kind::Float,
        "double" => Kind::Double,
        "bytes" => Kind::Bytes,
        "string" => Kind::String,
        _ => return None,
    })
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
