//! Makes a Protobuf record from JSON.

use std::collections::{HashMap, HashSet};

use prost::Message as _;
use prost_reflect::{
    Cardinality, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value as Proto,
};
use serde_json::{Value, json};

use super::numbering::indexes_of;
use super::pool::{self, declared};
use super::{DECIMAL, Protobuf, TIMESTAMP, WRAPPERS, standard};
use crate::digits::Digits;
use crate::limits::Budget;
use crate::message::write_indexes;
use crate::{Message, RecordError, scalar};

/// The forms of JSON that a value may have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Forms {
    /// The form in which ottla prints records.
    Printed,
    /// That form or, for each field that does not fit it, Protobuf's standard JSON.
    PrintedOrStandard,
    /// The printed form, while it is tried for one such field.
    PrintedOnTrial,
}

impl Protobuf {
    pub(crate) fn encode(
        &self,
        selected: &Message,
        value: &Value,
        digits: &Digits,
        forms: Forms,
    ) -> Result<(Vec<u8>, Vec<u8>), RecordError> {
        let descriptor = self.select(selected)?;
        Ok((
            write_indexes(&indexes_of(&descriptor)),
            message(&descriptor, value, digits, forms, &mut Budget::default())?.encode_to_vec(),
        ))
    }
}

/// The object for which the short form of a well-known type stands.
fn well_known(descriptor: &MessageDescriptor, value: &Value, digits: &Digits) -> Option<Value> {
    // A schema may define a recursive type with one of these names.
    if value.is_object()
        || descriptor
            .fields()
            .any(|field| field.kind().as_message().is_some())
    {
        return None;
    }
    match descriptor.full_name() {
        TIMESTAMP => {
            let time: jiff::Timestamp = value.as_str()?.parse().ok()?;
            let nanos = time.subsec_nanosecond();
            Some(
                json!({"seconds": time.as_second() - i64::from(nanos < 0), "nanos": nanos.rem_euclid(1_000_000_000)}),
            )
        }
        DECIMAL => {
            let scalar::Decimal {
                unscaled,
                precision,
                scale,
            } = scalar::decimal(value, digits, None)?;
            Some(
                json!({"value": scalar::show_bytes(&unscaled), "precision": precision, "scale": scale}),
            )
        }
        _ => (descriptor.parent_file().name() == WRAPPERS)
            .then(|| Value::from_iter([("value", value.clone())])),
    }
}

fn message(
    descriptor: &MessageDescriptor,
    value: &Value,
    digits: &Digits,
    forms: Forms,
    budget: &mut Budget,
) -> Result<DynamicMessage, RecordError> {
    budget.spend(super::MESSAGE_BYTES + descriptor.fields().len())?;
    let expanded = well_known(descriptor, value, digits);
    let members = expanded
        .as_ref()
        .unwrap_or(value)
        .as_object()
        .ok_or_else(|| {
            RecordError::expected(
                &format!("a value of type {}", descriptor.full_name()),
                value,
            )
        })?;
    let mut message = DynamicMessage::new(descriptor.clone());
    let mut given = HashSet::new();
    for (name, value) in members {
        if let Some(field) = pool::field(descriptor, name) {
            if value.is_null()
                && !(forms == Forms::PrintedOrStandard && standard::holds_null(&field))
            {
                continue;
            }
            let oneof = field.containing_oneof();
            let slot = oneof
                .as_ref()
                .map_or_else(|| field.name(), |oneof| oneof.name());
            if !given.insert(slot.to_owned()) {
                return Err(RecordError::new(format!(
                    "{} can have only one value",
                    declared(slot)
                ))
                .within(name));
            }
            message.set_field(
                &field,
                field_value(&field, value, digits, forms, budget)
                    .map_err(|error| error.within(name))?,
            );
        } else if let Some(field) = descriptor.get_extension_by_json_name(name) {
            budget.spend(descriptor.extensions().len())?;
            message.set_extension(
                &field,
                member(
                    &field.kind(),
                    field.cardinality(),
                    value,
                    digits,
                    forms,
                    budget,
                )
                .map_err(|error| error.within(name))?,
            );
        } else {
            return Err(RecordError::new(format!(
                "{} has no field {name:?}",
                descriptor.full_name()
            )));
        }
    }
    if forms == Forms::PrintedOnTrial
        && given.is_empty()
        && descriptor.full_name() == standard::VALUE
    {
        return Err(RecordError::expected("one kind of value", value));
    }
    match descriptor
        .fields()
        .find(|field| field.is_required() && !message.has_field(field))
    {
        Some(field) => Err(RecordError::new(format!(
            "the required field {} is missing",
            declared(field.name())
        ))),
        None => Ok(message),
    }
}

fn field_value(
    field: &FieldDescriptor,
    value: &Value,
    digits: &Digits,
    forms: Forms,
    budget: &mut Budget,
) -> Result<Proto, RecordError> {
    let mut read = |forms| {
        member(
            &field.kind(),
            field.cardinality(),
            value,
            digits,
            forms,
            budget,
        )
    };
    if forms != Forms::PrintedOrStandard || !standard::has_form_for(field) {
        return read(forms);
    }
    read(Forms::PrintedOnTrial).or_else(|_| standard::read(field, value, budget))
}

fn member(
    kind: &Kind,
    cardinality: Cardinality,
    value: &Value,
    digits: &Digits,
    forms: Forms,
    budget: &mut Budget,
) -> Result<Proto, RecordError> {
    if cardinality != Cardinality::Repeated {
        return single(kind, value, digits, forms, budget);
    }
    let Some(entry) = kind.as_message().filter(|entry| entry.is_map_entry()) else {
        let items = value
            .as_array()
            .ok_or_else(|| RecordError::expected("an array", value))?;
        return items
            .iter()
            .enumerate()
            .map(|(index, item)| {
                single(kind, item, digits, forms, budget).map_err(|error| error.within(&index))
            })
            .collect::<Result<_, _>>()
            .map(Proto::List);
    };
    let keys = entry.map_entry_key_field().kind();
    let values = entry.map_entry_value_field().kind();
    let mut map = HashMap::new();
    for (name, value) in value
        .as_object()
        .ok_or_else(|| RecordError::expected("an object", value))?
    {
        let key = match name.parse() {
            Ok(flag) if keys == Kind::Bool => Proto::Bool(flag),
            _ => single(&keys, &name.as_str().into(), digits, forms, budget)?,
        };
        let value =
            single(&values, value, digits, forms, budget).map_err(|error| error.within(name))?;
        if key
            .into_map_key()
            .and_then(|key| map.insert(key, value))
            .is_some()
        {
            return Err(RecordError::new(format!("the key {name} occurs twice")));
        }
    }
    Ok(Proto::Map(map))
}

fn single(
    kind: &Kind,
    value: &Value,
    digits: &Digits,
    forms: Forms,
    budget: &mut Budget,
) -> Result<Proto, RecordError> {
    match kind {
        Kind::Double => Some(Proto::F64(scalar::double(value)?)),
        Kind::Float => Some(Proto::F32(scalar::float(value)?)),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => integer(value).map(Proto::I32),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => integer(value).map(Proto::I64),
        Kind::Uint32 | Kind::Fixed32 => integer(value).map(Proto::U32),
        Kind::Uint64 | Kind::Fixed64 => integer(value).map(Proto::U64),
        Kind::Bool => value.as_bool().map(Proto::Bool),
        Kind::String => value.as_str().map(|text| Proto::String(text.to_owned())),
        Kind::Bytes => Some(Proto::Bytes(scalar::bytes(value)?.into())),
        Kind::Message(descriptor) => Some(Proto::Message(message(
            descriptor, value, digits, forms, budget,
        )?)),
        Kind::Enum(item) => match value {
            Value::String(name) => pool::constant(item, name).map(|value| value.number()),
            other => integer(other),
        }
        .map(Proto::EnumNumber),
    }
    .ok_or_else(|| RecordError::expected(&format!("a value of type {}", type_name(kind)), value))
}

fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(item) => format!(".{}", item.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

/// Protobuf's own JSON format writes integers as numbers or as strings.
fn integer<T: TryFrom<i128>>(value: &Value) -> Option<T> {
    match value {
        Value::String(text) => text.parse().ok(),
        other => other.as_number()?.as_i128(),
    }?
    .try_into()
    .ok()
}
