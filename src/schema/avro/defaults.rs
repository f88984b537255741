//! What the default of a field means. A schema may have any default, because some connectors
//! register unusable ones.

use serde_json::Value;

use super::{Field, Kind, Type};
use crate::comparison::Comparison;
use crate::limits::RECORD_NESTING_MAX;
use crate::scalar;

/// As in Java, the default of a `float` or `double` field may be a number in a string.
pub(super) fn read(written: &Value, kind: &Kind) -> Value {
    let number = match (kind, written) {
        (Kind::Float | Kind::Double, Value::String(text)) => java_double(text),
        _ => None,
    };
    number.map_or_else(|| written.clone(), scalar::show_double)
}

/// The decimal forms of Java's `Double.parseDouble`.
fn java_double(text: &str) -> Option<f64> {
    let text = text.trim_ascii();
    let unsigned = text.trim_start_matches(['+', '-']);
    if matches!(unsigned, "NaN" | "Infinity") {
        return text.parse().ok();
    }
    if !unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return None;
    }
    let digits = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
    digits.parse().ok()
}

/// Whether a reader can fill the field from its default.
pub(super) fn is_usable(types: &[Type], field: &Field, check: &mut Comparison) -> bool {
    DefaultChecker { types, check }.field(field, 0)
}

struct DefaultChecker<'a> {
    types: &'a [Type],
    check: &'a mut Comparison,
}

impl DefaultChecker<'_> {
    fn field(&mut self, field: &Field, depth: usize) -> bool {
        match (&self.types[field.id].kind, &field.default) {
            (_, None) => false,
            // JSON has no numbers for these, and Java accepts the words only here.
            (Kind::Float | Kind::Double, Some(Value::String(text))) => {
                matches!(text.as_str(), "NaN" | "Infinity" | "-Infinity")
            }
            (_, Some(default)) => self.value(field.id, default, depth),
        }
    }

    fn value(&mut self, id: usize, value: &Value, depth: usize) -> bool {
        // The default of a recursive record can need itself.
        if depth > RECORD_NESTING_MAX || !self.check.spend(1) {
            return false;
        }
        let depth = depth + 1;
        match (&self.types[id].kind, value) {
            (Kind::Null, Value::Null)
            | (Kind::Boolean, Value::Bool(_))
            | (Kind::Float | Kind::Double, Value::Number(_))
            // Java pads or cuts the default of a `fixed`.
            | (Kind::String | Kind::Bytes | Kind::Fixed(_), Value::String(_)) => true,
            (Kind::Int, _) => value.as_i64().is_some_and(|it| i32::try_from(it).is_ok()),
            (Kind::Long, _) => value.is_i64(),
            (Kind::Enum { symbols, .. }, Value::String(text)) => {
                self.check.spend_on(text) && symbols.contains(text)
            }
            (Kind::Array(inner), Value::Array(items)) => {
                items.iter().all(|item| self.value(*inner, item, depth))
            }
            (Kind::Map(inner), Value::Object(members)) => {
                members.values().all(|item| self.value(*inner, item, depth))
            }
            (Kind::Union(branches), _) => branches
                .values()
                .any(|&branch| self.value(branch, value, depth)),
            (Kind::Record(fields), Value::Object(members)) => fields.iter().all(|(name, field)| {
                self.check.spend_on(name)
                    && match members.get(name) {
                        Some(member) => self.value(field.id, member, depth),
                        None => self.field(field, depth),
                    }
            }),
            _ => false,
        }
    }
}

/// Gives each floating-point number one spelling, such as `0.0` for `0`. Confluent's normalized
/// text has that spelling.
pub(super) fn respell(types: &[Type], id: usize, value: &mut Value) {
    match (&types[id].kind, &mut *value) {
        (Kind::Float, Value::Number(number)) => {
            if let Ok(number) = number.to_string().parse() {
                *value = scalar::show_float(number);
            }
        }
        (Kind::Double, Value::Number(number)) => {
            if let Some(number) = number.as_f64() {
                *value = scalar::show_double(number);
            }
        }
        (Kind::Array(inner), Value::Array(items)) => {
            for item in items {
                respell(types, *inner, item);
            }
        }
        (Kind::Map(inner), Value::Object(members)) => {
            for member in members.values_mut() {
                respell(types, *inner, member);
            }
        }
        (Kind::Record(fields), Value::Object(members)) => {
            for (name, member) in members {
                if let Some(field) = fields.get(name) {
                    respell(types, field.id, member);
                }
            }
        }
        // Only a number is certain to belong to the first branch.
        (Kind::Union(branches), Value::Number(_)) if !branches.is_empty() => {
            respell(types, branches[0], value);
        }
        _ => {}
    }
}
