//! The operator and the value of a condition, such as `>=100`.

use std::cmp::Ordering;

use jiff::Timestamp;
use ottla_cli_base::value::{absolute_moment_ms, moment_ms};
use ottla_schema::exact;
use serde_json::Value;

use super::path::quoted;

/// Each operator with the orderings that satisfy it. An operator is listed before any operator that
/// is a prefix of it.
const OPERATORS: [(&str, &[Ordering]); 7] = [
    ("==", &[Ordering::Equal]),
    ("=", &[Ordering::Equal]),
    ("!=", &[Ordering::Less, Ordering::Greater]),
    ("<=", &[Ordering::Less, Ordering::Equal]),
    ("<", &[Ordering::Less]),
    (">=", &[Ordering::Greater, Ordering::Equal]),
    (">", &[Ordering::Greater]),
];

/// A value that the user has typed. `7` is both the number and the string.
#[derive(Clone, Debug)]
pub(super) struct Literal {
    text: String,
    json: Option<Value>,
}

impl Literal {
    pub(super) fn new(text: &str) -> Self {
        let in_quotes = || match quoted(text)? {
            (content, "") => Some(Value::from(content)),
            _ => None,
        };
        Self {
            text: text.to_owned(),
            json: exact::parse(text.as_bytes()).or_else(in_quotes),
        }
    }

    pub(super) fn equals(&self, found: &Value) -> bool {
        found.as_str() == Some(self.text.as_str())
            || self.json.as_ref().is_some_and(|json| is_same(found, json))
    }
}

#[derive(Clone, Debug)]
pub(super) enum Comparison {
    Equal(Literal),
    Unequal(Literal),
    Number(&'static [Ordering], String),
    Time(&'static [Ordering], Timestamp),
}

impl Comparison {
    /// Splits a condition into its left side and its comparison. Returns `None` if it has no
    /// operator.
    pub(super) fn split(text: &str) -> Result<Option<(&str, Self)>, String> {
        let mut rest = text;
        loop {
            let left = &text[..text.len() - rest.len()];
            for (operator, orders) in OPERATORS {
                if let Some(right) = rest.strip_prefix(operator) {
                    // In `name= x`, the space belongs to the value.
                    let right = if left.ends_with(' ') {
                        right.trim()
                    } else {
                        right
                    };
                    return Ok(Some((left.trim(), Self::new(operator, orders, right)?)));
                }
            }
            let mut characters = rest.chars();
            if characters.next().is_none() {
                return Ok(None);
            }
            let starts_name = left.is_empty() || left.ends_with(['.', '[']);
            rest = match quoted(rest) {
                Some((_, after)) if starts_name => after,
                _ => characters.as_str(),
            };
        }
    }

    fn new(operator: &str, orders: &'static [Ordering], value: &str) -> Result<Self, String> {
        match operator {
            "=" | "==" => return Ok(Self::Equal(Literal::new(value))),
            "!=" => return Ok(Self::Unequal(Literal::new(value))),
            _ => {}
        }
        let bound = value.trim().trim_matches(['"', '\'']);
        if exact::compare(bound, bound).is_some() {
            return Ok(Self::Number(orders, bound.to_owned()));
        }
        let time = time(bound, moment_ms).ok_or_else(|| {
            format!(
                "`{operator}` needs a number such as 99.5, or a time such as 2026-01-31T08:00:00Z \
                 or -15m; give each condition a flag of its own"
            )
        })?;
        Ok(Self::Time(orders, time))
    }

    /// Returns `None` if the value is not of the kind that the comparison needs. `is_decimal` says
    /// that a string stands for a number.
    pub(super) fn holds_for(&self, found: &Value, is_decimal: bool) -> Option<bool> {
        let equals = |wanted: &Literal| {
            let decimal = found.as_str().filter(|_| is_decimal);
            let order = decimal.and_then(|digits| exact::compare(digits, &wanted.text));
            wanted.equals(found) || order == Some(Ordering::Equal)
        };
        Some(match self {
            Self::Equal(wanted) => equals(wanted),
            Self::Unequal(unwanted) => !equals(unwanted),
            Self::Number(orders, bound) => {
                orders.contains(&exact::compare(&text_of(found)?, bound)?)
            }
            Self::Time(orders, bound) => {
                orders.contains(&time(&text_of(found)?, absolute_moment_ms)?.cmp(bound))
            }
        })
    }

    /// For a value that is not the wanted one, says how the condition would have to be written to
    /// match it.
    pub(super) fn near_miss(&self, found: &Value) -> Option<&'static str> {
        let Self::Equal(wanted) = self else {
            return None;
        };
        match found {
            Value::Array(elements) if elements.iter().any(|it| wanted.equals(it)) => Some(
                "is an array that contains the value; add `[*]` to the path to compare its elements",
            ),
            Value::Bool(truth) if wanted.text.eq_ignore_ascii_case(&truth.to_string()) => {
                Some("is a boolean; write `true` and `false` in lower case")
            }
            Value::String(text) if text.eq_ignore_ascii_case(&wanted.text) => {
                Some("differs from the value only in case, which --field does not ignore")
            }
            _ => None,
        }
    }

    /// Returns the expected text if the user probably meant it as a pattern, another operator or
    /// several conditions.
    pub(super) fn doubtful_text(&self) -> Option<&str> {
        const MARKS: [&str; 7] = ["*", "|", "&&", " and ", " or ", " AND ", " OR "];
        let (Self::Equal(Literal { text, json: None })
        | Self::Unequal(Literal { text, json: None })) = self
        else {
            return None;
        };
        let is_doubtful = text.starts_with(['=', '<', '>', '~', '!'])
            || text
                .split_once([',', ';', '&'])
                .is_some_and(|(_, rest)| rest.contains(['=', '<', '>']))
            || MARKS.into_iter().any(|mark| text.contains(mark));
        is_doubtful.then_some(text.as_str())
    }
}

fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::Number(number) => Some(number.to_string()),
        Value::String(text) => Some(text.clone()),
        _ => None,
    }
}

/// Reads RFC 3339 with all its digits, and other forms with `read_ms`.
fn time(text: &str, read_ms: fn(&str) -> Result<i64, String>) -> Option<Timestamp> {
    let precise = text.parse::<Timestamp>().ok();
    precise.or_else(|| Timestamp::from_millisecond(read_ms(text).ok()?).ok())
}

/// Compares numbers by their exact values, because a double cannot tell large ids or amounts apart.
fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(a, b)| is_same(a, b))
        }
        (Value::Object(one), Value::Object(other)) => {
            one.len() == other.len()
                && one
                    .iter()
                    .all(|(name, a)| other.get(name).is_some_and(|b| is_same(a, b)))
        }
        _ => one == other || exact::is_same_number(one, other),
    }
}
