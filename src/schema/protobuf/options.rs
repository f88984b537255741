//! Prints options and their values, in an order that does not depend on the input.

use prost_reflect::{DynamicMessage, Kind, ReflectMessage, Value};

use crate::SchemaError;
use crate::limits::SCHEMA_BYTES_MAX;

/// Returns `name = value` for each option.
pub(super) fn assignments(options: &DynamicMessage) -> Result<Vec<String>, SchemaError> {
    members(options, true)
}

fn members(message: &DynamicMessage, outermost: bool) -> Result<Vec<String>, SchemaError> {
    if let Some(unknown) = message.unknown_fields().next() {
        return Err(SchemaError::whole(&format!(
            "no import defines the option number {} of {}",
            unknown.number(),
            message.descriptor().full_name()
        )));
    }
    let (open, close, sign) = if outermost {
        ('(', ')', " =")
    } else {
        ('[', ']', ":")
    };
    let fields = message
        .fields()
        .map(|(field, value)| (field.name().to_owned(), field.kind(), value));
    let extensions = message.extensions().map(|(field, value)| {
        (
            format!("{open}{}{close}", field.full_name()),
            field.kind(),
            value,
        )
    });
    let (mut lines, mut size) = (Vec::new(), 0);
    for (name, kind, value) in fields.chain(extensions) {
        let mut items = Vec::new();
        let mut add = |text: String| {
            size += name.len() + text.len();
            items.push(text);
            check_size(size)
        };
        if let (Value::Map(map), Kind::Message(entry)) = (value, &kind) {
            for (key, value) in map {
                let key = literal(&key.clone().into(), &kind)?;
                let value = literal(value, &entry.map_entry_value_field().kind())?;
                add(format!("{{ key: {key}, value: {value} }}"))?;
            }
            items.sort_unstable();
        } else {
            for item in value
                .as_list()
                .unwrap_or_else(|| std::slice::from_ref(value))
            {
                add(literal(item, &kind)?)?;
            }
        }
        // Only the fields inside an option have a syntax for lists.
        if !outermost && matches!(value, Value::List(_) | Value::Map(_)) {
            items = vec![format!("[{}]", items.join(", "))];
        }
        lines.extend(items.iter().map(|item| format!("{name}{sign} {item}")));
    }
    Ok(lines)
}

pub(super) fn check_size(size: usize) -> Result<(), SchemaError> {
    if size > SCHEMA_BYTES_MAX {
        return Err(SchemaError::whole(&format!(
            "the canonical text exceeds the limit of {SCHEMA_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

pub(super) fn literal(value: &Value, kind: &Kind) -> Result<String, SchemaError> {
    Ok(match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(number) => number.to_string(),
        Value::I64(number) => number.to_string(),
        Value::U32(number) => number.to_string(),
        Value::U64(number) => number.to_string(),
        Value::F32(number) => format!("{number:?}").to_ascii_lowercase(),
        Value::F64(number) => format!("{number:?}").to_ascii_lowercase(),
        Value::String(text) => quoted(text),
        Value::Bytes(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Value::EnumNumber(number) => kind
            .as_enum()
            .and_then(|item| item.get_value(*number))
            .map_or_else(|| number.to_string(), |value| value.name().to_owned()),
        Value::Message(message) => format!("{{ {} }}", members(message, false)?.join(", ")),
        Value::List(_) | Value::Map(_) => {
            return Err(SchemaError::whole("a list cannot stand for a single value"));
        }
    })
}

pub(super) fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match u8::try_from(c) {
            Ok(byte) if byte.is_ascii() && c != '\'' => {
                out.extend(byte.escape_ascii().map(char::from));
            }
            _ => out.push(c),
        }
    }
    out + "\""
}
