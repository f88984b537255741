//! Shows a Protobuf record as JSON.

use prost::encoding::WireType;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value as Proto};
use serde_json::{Map, Value};

use super::numbering::candidates;
use super::pool::declared;
use super::raw::{self, Field};
use super::{DECIMAL, Protobuf, TIMESTAMP, WRAPPERS};
use crate::limits::Budget;
use crate::{Message, RecordError, scalar};

impl Protobuf {
    pub(crate) fn decode(&self, message: &Message, payload: &[u8]) -> Result<Value, RecordError> {
        let selected = self.select(message)?;
        let messages = match message {
            Message::Indexes(indexes) => candidates(&selected.parent_file(), indexes),
            Message::First | Message::Named(_) => vec![selected],
        };
        show_without_guessing(&messages, payload)
    }
}

/// Shows a record that has one of these types. A type that knows all fields of the record is
/// preferred to one that does not.
fn show_without_guessing(
    messages: &[MessageDescriptor],
    payload: &[u8],
) -> Result<Value, RecordError> {
    let mut records = Vec::new();
    let mut failure = None;
    for message in messages {
        match read(message, payload) {
            Ok(record) => records.push(record),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    if records.len() > 1 && records.iter().any(knows_all_fields) {
        records.retain(knows_all_fields);
    }
    let Some((record, others)) = records.split_first() else {
        return Err(failure.unwrap_or_else(|| RecordError::new("the schema has no message")));
    };
    let shown = show_message(record, 0, &mut Budget::default())?;
    for other in others {
        let alternative = show_message(other, 0, &mut Budget::default())?;
        if alternative != shown {
            return Err(RecordError::new(format!(
                "the record may be a {} or a {}, because clients disagree on the index of a message that is nested after a map or \
                 a group; use top-level messages. It reads as {:.100} or as {:.100}",
                record.descriptor().full_name(),
                other.descriptor().full_name(),
                shown.to_string(),
                alternative.to_string()
            )));
        }
    }
    Ok(shown)
}

fn knows_all_fields(message: &DynamicMessage) -> bool {
    fn is_known(value: &Proto) -> bool {
        match value {
            Proto::Message(inner) => knows_all_fields(inner),
            Proto::List(items) => items.iter().all(is_known),
            Proto::Map(entries) => entries.values().all(is_known),
            _ => true,
        }
    }
    message.unknown_fields().next().is_none() && message.fields().all(|(_, value)| is_known(value))
}

fn read(message: &MessageDescriptor, payload: &[u8]) -> Result<DynamicMessage, RecordError> {
    measure(message, payload, 0, &mut Budget::default())?;
    DynamicMessage::decode(message.clone(), payload).map_err(|error| {
        RecordError::new(format!(
            "the record is not a valid {}: {error}",
            message.full_name()
        ))
    })
}

/// Accounts for the library's work in advance, because the library has no limit on memory.
fn measure(
    message: &MessageDescriptor,
    mut bytes: &[u8],
    depth: usize,
    budget: &mut Budget,
) -> Result<(), RecordError> {
    budget.spend(super::MESSAGE_BYTES)?;
    while !bytes.is_empty() {
        budget.value(depth + 1)?;
        let (number, content) = raw::next_field(&mut bytes)?;
        // Setting a field clears the other fields of its oneof.
        let (kind, work) = if let Some(field) = message.get_field(number) {
            let others = field
                .containing_oneof()
                .map_or(0, |oneof| oneof.fields().len());
            (field.kind(), others)
        } else {
            budget.spend(message.extensions().len())?;
            message
                .get_extension(number)
                .map_or((Kind::Bytes, 0), |field| (field.kind(), 0))
        };
        budget.spend(work)?;
        let data = match content {
            Field::Sized(data) => data,
            Field::Group(data) if kind.as_message().is_some() => {
                // Finding the end of a group reads all of it, and does so again at each level.
                budget.spend(data.len())?;
                data
            }
            Field::Group(data) => {
                raw::message(data, depth + 1, budget)?;
                continue;
            }
            Field::Varint(_) | Field::Fixed(_) => continue,
        };
        match (kind.as_message(), kind.wire_type()) {
            (Some(inner), _) => measure(inner, data, depth + 1, budget),
            (_, WireType::LengthDelimited) => budget.spend(data.len()),
            (_, WireType::Varint) => {
                budget.spend(data.iter().filter(|&&byte| byte < 0x80).count() * Budget::VALUE_BYTES)
            }
            _ => budget.spend(data.len() / 4 * Budget::VALUE_BYTES),
        }?;
    }
    Ok(())
}

fn show_message(
    message: &DynamicMessage,
    depth: usize,
    budget: &mut Budget,
) -> Result<Value, RecordError> {
    let descriptor = message.descriptor();
    let mut unknown = Vec::new();
    message
        .unknown_fields()
        .for_each(|field| field.encode(&mut unknown));
    if unknown.is_empty()
        && let Some(value) = well_known(message, budget)
    {
        return Ok(value);
    }
    let mut shown = Map::new();
    budget.spend(descriptor.fields().len())?;
    for field in descriptor
        .fields()
        .filter(|field| !field.supports_presence() || message.has_field(field))
    {
        budget.spend(field.name().len())?;
        shown.insert(
            declared(field.name()).to_owned(),
            show(&message.get_field(&field), &field.kind(), depth + 1, budget)?,
        );
    }
    for (field, value) in message.extensions() {
        budget.spend(field.json_name().len())?;
        shown.insert(
            field.json_name().to_owned(),
            show(value, &field.kind(), depth + 1, budget)?,
        );
    }
    shown.append(&mut raw::message(&unknown, depth, budget)?);
    Ok(Value::Object(shown))
}

fn well_known(message: &DynamicMessage, budget: &mut Budget) -> Option<Value> {
    let field = |number| message.get_field_by_number(number);
    let descriptor = message.descriptor();
    match descriptor.full_name() {
        TIMESTAMP => Some(
            jiff::Timestamp::new(
                field(1)?.as_i64()?,
                field(2)?.as_i32().filter(|&nanos| nanos >= 0)?,
            )
            .ok()?
            .to_string()
            .into(),
        ),
        DECIMAL => {
            scalar::show_decimal(field(1)?.as_bytes()?, field(3)?.as_i32()?.try_into().ok()?)
        }
        _ if descriptor.parent_file().name() == WRAPPERS => {
            show(&*field(1)?, &descriptor.get_field(1)?.kind(), 0, budget).ok()
        }
        _ => None,
    }
}

fn show(
    value: &Proto,
    kind: &Kind,
    depth: usize,
    budget: &mut Budget,
) -> Result<Value, RecordError> {
    budget.value(depth)?;
    let shown = match value {
        Proto::Bool(value) => Value::Bool(*value),
        Proto::I32(number) => (*number).into(),
        Proto::I64(number) => (*number).into(),
        Proto::U32(number) => (*number).into(),
        Proto::U64(number) => (*number).into(),
        Proto::F32(number) => scalar::show_float(*number),
        Proto::F64(number) => scalar::show_double(*number),
        Proto::String(text) => text.as_str().into(),
        Proto::Bytes(bytes) => scalar::show_bytes(bytes),
        Proto::EnumNumber(number) => kind
            .as_enum()
            .and_then(|item| item.get_value(*number))
            .map_or_else(|| (*number).into(), |value| declared(value.name()).into()),
        Proto::Message(message) => show_message(message, depth, budget)?,
        Proto::List(items) => items
            .iter()
            .map(|item| show(item, kind, depth + 1, budget))
            .collect::<Result<_, _>>()?,
        Proto::Map(entries) => {
            let kind = kind
                .as_message()
                .map_or(Kind::Bytes, |entry| entry.map_entry_value_field().kind());
            let mut shown = Map::new();
            for (key, value) in entries {
                let key = match show(&key.clone().into(), &kind, depth, budget)? {
                    Value::String(text) => text,
                    other => other.to_string(),
                };
                shown.insert(key, show(value, &kind, depth + 1, budget)?);
            }
            shown.sort_keys();
            Value::Object(shown)
        }
    };
    budget.spend(shown.as_str().map_or(0, str::len))?;
    Ok(shown)
}
