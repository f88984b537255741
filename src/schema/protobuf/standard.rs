//! Reads one field in Protobuf's standard JSON, with the mapping of `prost-reflect`.

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, Value as Proto};
use serde_json::Value;

use super::MESSAGE_BYTES;
use crate::RecordError;
use crate::limits::Budget;

const WELL_KNOWN_PACKAGE: &str = "google.protobuf";
pub(super) const VALUE: &str = "google.protobuf.Value";
const NULL_VALUE: &str = "google.protobuf.NullValue";

/// The type of the field's values, also if it is a map.
fn value_kind(field: &FieldDescriptor) -> Kind {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
        kind => kind,
    }
}

/// Whether the field holds scalars or well-known types. Any other message is an object of fields in
/// both forms.
pub(super) fn has_form_for(field: &FieldDescriptor) -> bool {
    value_kind(field)
        .as_message()
        .is_none_or(|it| it.package_name() == WELL_KNOWN_PACKAGE)
}

/// Whether `null` is a value of the field, and not its absence.
pub(super) fn holds_null(field: &FieldDescriptor) -> bool {
    match field.kind() {
        _ if field.is_list() => false,
        Kind::Message(it) => it.full_name() == VALUE,
        Kind::Enum(it) => it.full_name() == NULL_VALUE,
        _ => false,
    }
}

pub(super) fn read(
    field: &FieldDescriptor,
    value: &Value,
    budget: &mut Budget,
) -> Result<Proto, RecordError> {
    if value_kind(field).as_message().is_some() {
        budget.spend(MESSAGE_BYTES * count_values(value))?;
    }
    let alone = Value::from_iter([(field.json_name(), value.clone())]);
    let message = DynamicMessage::deserialize(field.parent_message().clone(), alone)
        .map_err(|error| RecordError::new(error.to_string()))?;
    Ok(message.get_field(field).into_owned())
}

fn count_values(value: &Value) -> usize {
    let inner = match value {
        Value::Array(items) => items.iter().map(count_values).sum(),
        Value::Object(members) => members.values().map(count_values).sum(),
        _ => 0,
    };
    1 + inner
}
