//! When two texts are the same schema. This module is for ottla's own parts, and may change in any
//! release.
//!
//! Confluent's Java client parses a schema and prints it again before it looks the schema up. Its
//! printers drop and reorder parts of the text, so the canonical text cannot decide such a lookup.
//! Keys are never stored.

use crate::{Parsed, Schema, json};

/// A text that is equal for a schema and for whatever Java prints for it, also by way of the
/// serialized descriptor.
///
/// Two schemas that would read or write a payload differently have different keys. Their message
/// indexes may differ: see [`has_same_indexes`].
pub fn key(schema: &Schema) -> String {
    match &schema.parsed {
        Parsed::Avro(parsed) => parsed.key(),
        // Printing fails only at the size limit, and equal canonical texts still match then.
        Parsed::Protobuf(parsed) => parsed.key().unwrap_or_else(|_| schema.canonical.clone()),
        Parsed::Json(_) => json::key(schema.canonical()),
    }
}

/// Whether every message has the same message indexes in both schemas. Only Protobuf has indexes.
pub fn has_same_indexes(a: &Schema, b: &Schema) -> bool {
    match (&a.parsed, &b.parsed) {
        (Parsed::Protobuf(one), Parsed::Protobuf(other)) => {
            one.positions(&a.canonical) == other.positions(&b.canonical)
        }
        _ => true,
    }
}
