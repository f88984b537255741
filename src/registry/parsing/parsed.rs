//! A parsed schema, and the facts that decisions can learn about it.

use std::sync::{Arc, OnceLock};

use ottla_schema::{Schema, SchemaError, admission, identity};

use super::Source;
use crate::reply::{Result, invalid};

/// What decisions need to know about one schema.
#[derive(Debug)]
pub(crate) struct Description {
    pub(crate) canonical: Arc<str>,
    pub(crate) normalized: Arc<str>,
    pub(crate) checksums: Checksums,
    pub(crate) record_names: Vec<String>,
    /// Why clients could not use the schema.
    pub(crate) flaw: Option<SchemaError>,
}

/// Rules out most matches without parsing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Checksums {
    /// Of the expanded text if there is one, and otherwise of the normalized text.
    spelling: u32,
    key: u32,
}

impl Checksums {
    pub(crate) fn may_match(self, other: Self) -> bool {
        self.spelling == other.spelling || self.key == other.key
    }
}

/// The strictest form in which two schemas have the same text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Spelling {
    Different,
    Expanded,
    Normalized,
    Canonical,
}

/// What an offered schema has in common with a stored one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Likeness {
    pub(crate) spelling: Spelling,
    pub(crate) has_same_key: bool,
    pub(crate) has_same_indexes: bool,
}

/// Which of two schemas must be able to read the other's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Direction {
    /// The new schema reads.
    Backward,
    /// The old schema reads.
    Forward,
    Full,
}

/// The reasons why two schemas are incompatible, for each direction that was checked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Conflicts {
    pub(crate) backward: Vec<String>,
    pub(crate) forward: Vec<String>,
}

impl Conflicts {
    pub(crate) fn is_empty(&self) -> bool {
        self.backward.is_empty() && self.forward.is_empty()
    }
}

pub(super) struct Parsed {
    schema: Schema,
    pub(super) description: Arc<Description>,
    expanded: Option<String>,
    key: String,
    serialized: OnceLock<Option<Arc<str>>>,
    /// The size with the full name of each type. A long namespace makes this far larger than the
    /// source.
    pub(super) spelled_out_bytes: usize,
}

impl Parsed {
    pub(super) fn new(source: &Source) -> Result<Self> {
        let schema = source.parse().map_err(|error| invalid(&error))?;
        let normalized = schema.normalized();
        let expanded = schema.expanded();
        let key = identity::key(&schema);
        let checksums = Checksums {
            spelling: crc32fast::hash(expanded.as_ref().unwrap_or(&normalized).as_bytes()),
            key: crc32fast::hash(key.as_bytes()),
        };
        let description = Description {
            canonical: schema.canonical().into(),
            normalized: normalized.into(),
            checksums,
            record_names: schema.record_names(),
            flaw: admission::flaw(&schema).cloned(),
        };
        let name_bytes = description.record_names.iter().map(String::len).sum();
        Ok(Self {
            spelled_out_bytes: key.len().max(name_bytes),
            schema,
            description: Arc::new(description),
            expanded,
            key,
            serialized: OnceLock::new(),
        })
    }

    pub(super) fn is_serialized(&self) -> bool {
        self.serialized.get().is_some()
    }

    pub(super) fn serialized(&self) -> Option<Arc<str>> {
        let serialize = || self.schema.serialized().map(Arc::<str>::from);
        self.serialized.get_or_init(serialize).clone()
    }

    pub(super) fn likeness(&self, old: &Self) -> Likeness {
        let spelling = if self.description.canonical == old.description.canonical {
            Spelling::Canonical
        } else if self.description.normalized == old.description.normalized {
            Spelling::Normalized
        } else if self.expanded.is_some() && self.expanded == old.expanded {
            Spelling::Expanded
        } else {
            Spelling::Different
        };
        let has_same_key = self.key == old.key;
        Likeness {
            spelling,
            has_same_key,
            has_same_indexes: has_same_key && identity::has_same_indexes(&self.schema, &old.schema),
        }
    }

    pub(super) fn conflicts(&self, old: &Self, direction: Direction) -> Conflicts {
        let mut conflicts = Conflicts::default();
        if direction != Direction::Forward {
            conflicts.backward = self.schema.incompatibilities(&old.schema);
        }
        if direction != Direction::Backward {
            conflicts.forward = old.schema.incompatibilities(&self.schema);
        }
        conflicts
    }
}
