//! Prints the values of options and defaults, in an order that does not depend on the input.

use prost_reflect::{DynamicMessage, Kind, Value};

use super::pool::declared;
use super::tree::{Field, Type};
use crate::limits::SCHEMA_BYTES_MAX;

/// Returns `name = value` for each option. A number without a definition has no name, so it is left
/// out.
pub(super) fn assignments(options: &DynamicMessage) -> Result<Vec<String>, String> {
    members(options, true)
}

fn members(message: &DynamicMessage, outermost: bool) -> Result<Vec<String>, String> {
    let (open, close, sign) = if outermost {
        ('(', ')', " =")
    } else {
        ('[', ']', ":")
    };
    let fields = message
        .fields()
        .map(|(field, value)| (declared(field.name()).to_owned(), field.kind(), value));
    let extensions = message.extensions().map(|(field, value)| {
        (
            format!("{open}{}{close}", field.full_name()),
            field.kind(),
            value,
        )
    });
    let mut lines = Vec::new();
    let mut size = 0;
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

pub(super) fn check_size(size: usize) -> Result<(), String> {
    if size > SCHEMA_BYTES_MAX {
        return Err(format!(
            "the canonical text exceeds the limit of {SCHEMA_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

fn literal(value: &Value, kind: &Kind) -> Result<String, String> {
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
            .map_or_else(
                || number.to_string(),
                |value| declared(value.name()).to_owned(),
            ),
        Value::Message(message) => format!("{{ {} }}", members(message, false)?.join(", ")),
        Value::List(_) | Value::Map(_) => {
            return Err("a list cannot stand for a single value".to_owned());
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

/// The field's default as source text, if it has one.
pub(super) fn default_literal(field: &Field) -> Option<String> {
    let text = field.default_value.as_deref()?;
    let value = match field.kind() {
        Type::String => return Some(quoted(text)),
        Type::Bytes => unescape(text).map(|bytes| Value::Bytes(bytes.into())),
        Type::Double => text.parse().ok().map(Value::F64),
        Type::Float => text.parse().ok().map(Value::F32),
        _ => text.parse().ok().map(Value::I64),
    };
    let printed = value.and_then(|value| literal(&value, &Kind::Bytes).ok());
    Some(printed.unwrap_or_else(|| text.to_owned()))
}

/// The bytes for which text with the escapes of C stands.
pub(super) fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some((plain, escape)) = rest.split_once('\\') {
        let number = |digits: &str, radix, most| {
            let count = digits
                .chars()
                .take(most)
                .take_while(|c| c.is_digit(radix))
                .count();
            Some((u8::from_str_radix(&digits[..count], radix).ok()?, count))
        };
        let (byte, length) = match escape.chars().next()? {
            '0'..='7' => number(escape, 8, 3)?,
            'x' | 'X' => number(&escape[1..], 16, 2).map(|(byte, count)| (byte, count + 1))?,
            letter => (
                b"\x07\x08\x0c\n\r\t\x0b\\?'\""[r#"abfnrtv\?'""#.find(letter)?],
                1,
            ),
        };
        bytes.extend(plain.bytes().chain([byte]));
        rest = &escape[length..];
    }
    bytes.extend(rest.bytes());
    Some(bytes)
}
