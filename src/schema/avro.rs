//! Avro. The types of a schema and its references form one table, in which they refer to each other
//! by index.
//!
//! `apache-avro` decodes records. Decision 0050 explains why it does not parse the schemas.

mod canonical;
mod comments;
mod compatibility;
mod decode;
mod defaults;
mod encode;
mod expand;
mod key;
mod logical;
mod order;
mod parse;
mod read;

use std::collections::HashSet;
use std::sync::OnceLock;

use indexmap::{IndexMap, IndexSet};
use serde_json::Value;

pub(crate) use self::canonical::normalize;
use self::key::Notes;
use self::logical::Logical;

/// No document has more levels than this, but references and uses before a definition can nest
/// types without end.
const NESTING_MAX: usize = 127;

pub(crate) struct Avro {
    types: Vec<Type>,
    root: usize,
    /// The texts of the references, as plain JSON that defines each type at its first use.
    imports: Vec<String>,
    /// This is built for the first record, because the registry never needs it.
    layout: OnceLock<apache_avro::AvroResult<read::Layout>>,
}

struct Type {
    kind: Kind,
    /// The full name of a named type, and otherwise a word such as `int` or `array`.
    name: String,
    aliases: HashSet<String>,
    logical: Option<Logical>,
    notes: Notes,
}

enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    /// The number of bytes.
    Fixed(usize),
    Enum {
        symbols: IndexSet<String>,
        /// The position of the symbol that replaces unknown ones.
        default: Option<usize>,
    },
    Array(usize),
    Map(usize),
    /// The branches by the names of their types.
    Union(IndexMap<String, usize>),
    Record(IndexMap<String, Field>),
}

struct Field {
    id: usize,
    aliases: HashSet<String>,
    default: Option<Value>,
    notes: Notes,
}

impl Kind {
    fn is_named(&self) -> bool {
        matches!(self, Self::Record(_) | Self::Enum { .. } | Self::Fixed(_))
    }
}

impl Avro {
    /// A record of a union has the name of its branch.
    pub(crate) fn record_names(&self) -> Vec<String> {
        let root = &self.types[self.root];
        match &root.kind {
            Kind::Union(branches) => branches.keys().cloned().collect(),
            _ => vec![root.name.clone()],
        }
    }

    pub(crate) fn decimal_fields(&self) -> Vec<String> {
        let decimals = self
            .fields()
            .filter(|(_, field)| self.holds_decimals(field.id));
        decimals.map(|(name, _)| name.clone()).collect()
    }

    /// The fields of all records.
    fn fields(&self) -> impl Iterator<Item = (&String, &Field)> {
        let records = self.types.iter().filter_map(|item| match &item.kind {
            Kind::Record(fields) => Some(fields),
            _ => None,
        });
        records.flatten()
    }

    /// Only a record can contain itself, so the recursion ends.
    fn holds_decimals(&self, id: usize) -> bool {
        let item = &self.types[id];
        match &item.kind {
            Kind::Array(inner) | Kind::Map(inner) => self.holds_decimals(*inner),
            Kind::Union(branches) => branches.values().any(|id| self.holds_decimals(*id)),
            _ => matches!(item.logical, Some(Logical::Decimal { .. })),
        }
    }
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

/// Returns the namespace and the short name.
fn split_name<'a>(name: &'a str, enclosing: &'a str) -> (&'a str, &'a str) {
    name.rsplit_once('.').unwrap_or((enclosing, name))
}

fn full_name(name: &str, enclosing: &str) -> String {
    match split_name(name, enclosing) {
        ("", short) => short.to_owned(),
        (space, short) => format!("{space}.{short}"),
    }
}

/// If the value has the form `{"branch": inner}`, returns the position of the branch and the inner
/// value.
fn tagged<'a>(branches: &IndexMap<String, usize>, value: &'a Value) -> Option<(usize, &'a Value)> {
    let (name, inner) = value
        .as_object()
        .filter(|members| members.len() == 1)?
        .iter()
        .next()?;
    Some((branches.get_index_of(name)?, inner))
}
