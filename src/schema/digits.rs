//! The digits that `serde_json` drops when it reads a number as a double.

use std::borrow::Cow;
use std::collections::HashMap;

use serde_json::{Number, Value};

use crate::number::{Exact, is_number};

/// A double keeps any number of this many digits, unless the exponent is extreme.
const CERTAIN_DIGITS: usize = 15;

/// The text of each number that may have been rounded, by the address of its value. The values must
/// therefore not move.
#[derive(Default)]
pub(crate) struct Digits(HashMap<*const Value, String>);

impl Digits {
    /// Adds the numbers of `root`, which was parsed from `text`.
    pub(crate) fn add(&mut self, text: &str, root: &Value) -> Result<(), serde_json::Error> {
        if let Cow::Owned(quoted) = quote(text, may_be_rounded) {
            self.collect(root, &serde_json::from_str(&quoted)?);
        }
        Ok(())
    }

    fn collect(&mut self, value: &Value, quoted: &Value) {
        match (value, quoted) {
            (Value::Number(_), Value::String(text)) => {
                self.0.insert(std::ptr::from_ref(value), text.clone());
            }
            (Value::Array(items), Value::Array(others)) => {
                for (item, other) in items.iter().zip(others) {
                    self.collect(item, other);
                }
            }
            (Value::Object(members), Value::Object(others)) => {
                for (member, other) in members.values().zip(others.values()) {
                    self.collect(member, other);
                }
            }
            _ => {}
        }
    }

    /// Whether parsing has changed any of the numbers.
    pub(crate) fn is_any_rounded(&self) -> bool {
        self.0.values().any(|text| is_rounded(text))
    }

    /// The text of a number that may have been rounded.
    pub(crate) fn text(&self, value: &Value) -> Option<&str> {
        self.0.get(&std::ptr::from_ref(value)).map(String::as_str)
    }

    /// The number as it was written, or `None` for another kind of value.
    pub(crate) fn exact(&self, value: &Value) -> Option<Exact> {
        let number = value.as_number()?;
        Some(
            self.text(value)
                .map_or_else(|| Exact::of(number), Exact::read),
        )
    }
}

fn may_be_rounded(number: &str) -> bool {
    let is_integer = number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok();
    !is_integer && (number.len() > CERTAIN_DIGITS || number.contains(['e', 'E']))
}

/// Whether the text is a number, and parsing and printing it would yield another number or fail.
pub(crate) fn is_rounded(text: &str) -> bool {
    let is_kept = |parsed: Number| Exact::of(&parsed) == Exact::read(text);
    may_be_rounded(text) && is_number(text) && !text.parse().is_ok_and(is_kept)
}

/// Turns the numbers that `selects` chooses into strings. Text that is not JSON does not become
/// JSON.
pub(crate) fn quote(text: &str, selects: fn(&str) -> bool) -> Cow<'_, str> {
    let mut quoted = String::new();
    let mut copied = 0;
    let mut position = 0;
    while let Some(byte) = text.as_bytes().get(position) {
        let start = position;
        let rest = &text.as_bytes()[start..];
        match byte {
            b'"' => position += string_length(rest),
            b'-' | b'0'..=b'9' => {
                let is_part = |byte: &&u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
                position += rest.iter().take_while(is_part).count();
                let number = &text[start..position];
                let is_name = text[position..].trim_ascii_start().starts_with(':');
                if selects(number) && is_number(number) && !is_name {
                    quoted.extend([&text[copied..start], "\"", number, "\""]);
                    copied = position;
                }
            }
            _ => position += 1,
        }
    }
    if quoted.is_empty() {
        return Cow::Borrowed(text);
    }
    Cow::Owned(quoted + &text[copied..])
}

/// The length of the string at the start of `json`, with its quotes.
pub(crate) fn string_length(json: &[u8]) -> usize {
    let mut length = 1;
    while let Some(byte) = json.get(length) {
        match byte {
            b'"' => return length + 1,
            b'\\' => length += 2,
            _ => length += 1,
        }
    }
    json.len()
}
