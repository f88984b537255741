//! What a new schema must satisfy beyond being parsed. This module is for ottla's own parts, and
//! may change in any release.
//!
//! [`Schema::parse`] accepts all that it can print and compare, because another registry or an
//! earlier release may have stored it.

use crate::{Parsed, Schema, SchemaError};

/// A warning about a schema that clients accept, but probably do not read as its author intends.
pub fn doubt(schema: &Schema) -> Option<String> {
    match &schema.parsed {
        Parsed::Avro(schema) => schema.ignored_logical_type(),
        _ => None,
    }
}

/// The reason why clients could not use this schema, so that it should not be registered as a new
/// one.
pub fn flaw(schema: &Schema) -> Option<&SchemaError> {
    match &schema.parsed {
        Parsed::Protobuf(schema) => schema.flaw.as_ref(),
        _ => None,
    }
}
