//! The limits that bound the memory, the stack and the time that a schema or a record can take.

use serde_json::Value;

use crate::{Import, RecordError, SchemaError};

/// The size of one schema, both as it arrives and in its canonical form.
pub const SCHEMA_BYTES_MAX: usize = 900_000;
/// The number of schemas that one schema references, directly or indirectly.
pub const IMPORTS_MAX: usize = 100;
/// The size of a schema together with all the schemas that it references.
pub(crate) const TOTAL_BYTES_MAX: usize = 4_000_000;
/// The approximate size of a decoded record in memory.
pub(crate) const DECODED_BYTES_MAX: usize = 64 << 20;

/// The length of a full name or of a URI.
pub(crate) const NAME_BYTES_MAX: usize = 1000;
/// The number of types, fields, aliases and subschemas, including those of references.
pub(crate) const DECLARATIONS_MAX: usize = 50_000;
/// The nesting of Protobuf source. For the other formats, `serde_json` allows 127 levels.
pub(crate) const PROTOBUF_NESTING_MAX: usize = 31;
/// The nesting of a record as JSON.
pub(crate) const RECORD_NESTING_MAX: usize = 100;
/// The number of nested types that a comparison or a validation follows.
pub(crate) const WALK_DEPTH_MAX: usize = 200;
pub(crate) const COMPARISON_STEPS_MAX: usize = 2_000_000;
pub(crate) const REASONS_MAX: usize = 50;

pub(crate) fn check_schema(text: &str, imports: &[Import<'_>]) -> Result<(), SchemaError> {
    let sizes = || {
        imports
            .iter()
            .map(|import| import.text.len())
            .chain([text.len()])
    };
    for (what, found, limit) in [
        ("references", imports.len(), IMPORTS_MAX),
        ("bytes", sizes().max().unwrap_or(0), SCHEMA_BYTES_MAX),
        ("bytes with its references", sizes().sum(), TOTAL_BYTES_MAX),
    ] {
        if found > limit {
            return Err(SchemaError::whole(&format!(
                "the schema has {found} {what}, but the limit is {limit}"
            )));
        }
    }
    Ok(())
}

/// Counts the declarations of a schema while it is parsed.
#[derive(Default)]
pub(crate) struct Declarations(usize);

impl Declarations {
    pub(crate) fn add(&mut self, name: &str) -> Result<(), String> {
        self.0 += 1;
        if self.0 > DECLARATIONS_MAX {
            return Err(format!(
                "the schema exceeds the limit of {DECLARATIONS_MAX} declarations"
            ));
        }
        check_name(name.len())
    }
}

pub(crate) fn check_name(length: usize) -> Result<(), String> {
    if length > NAME_BYTES_MAX {
        return Err(format!(
            "a name exceeds the limit of {NAME_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

pub(crate) fn check_value(
    value: &Value,
    depth: usize,
    budget: &mut Budget,
) -> Result<(), RecordError> {
    budget.value(depth)?;
    match value {
        Value::Array(items) => items
            .iter()
            .try_for_each(|item| check_value(item, depth + 1, budget)),
        Value::Object(fields) => fields
            .values()
            .try_for_each(|item| check_value(item, depth + 1, budget)),
        other => budget.spend(other.as_str().map_or(0, str::len)),
    }
}

/// The bytes that one record has used. Failed attempts count too, so this also bounds the time.
#[derive(Default)]
pub(crate) struct Budget(usize);

impl Budget {
    pub(crate) const VALUE_BYTES: usize = 100;

    pub(crate) fn spend(&mut self, bytes: usize) -> Result<(), RecordError> {
        self.0 = self.0.saturating_add(bytes);
        self.check()
    }

    pub(crate) fn check(&self) -> Result<(), RecordError> {
        if self.0 > DECODED_BYTES_MAX {
            return Err(Self::too_large());
        }
        Ok(())
    }

    /// Accounts for one value inside `depth` arrays and objects.
    pub(crate) fn value(&mut self, depth: usize) -> Result<(), RecordError> {
        if depth > RECORD_NESTING_MAX {
            return Err(Self::too_deep());
        }
        self.spend(Self::VALUE_BYTES)
    }

    pub(crate) fn too_large() -> RecordError {
        RecordError::new(format!(
            "the record exceeds the limit of {} MiB in decoded form",
            DECODED_BYTES_MAX >> 20
        ))
    }

    pub(crate) fn too_deep() -> RecordError {
        RecordError::new(format!(
            "the record exceeds the limit of {RECORD_NESTING_MAX} levels of nesting"
        ))
    }
}
