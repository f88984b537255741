//! Which records a search is for. A record must meet every condition that is given.

use std::str::FromStr;

use anyhow::{Context as _, Result};
use ottla_schema::exact;
use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value;

use crate::consume::format::Shown;
use crate::value::KeyValue;

/// A larger value is not parsed, and so has no fields: its tree would take many times its size.
const JSON_BYTES_MAX: usize = 2 << 20;

#[derive(Debug, Default, clap::Args)]
pub(super) struct Flags {
    /// Match records that have exactly this key; with --decode, also a key that decodes to this
    /// JSON, or whose only field has this value
    #[arg(short, long, value_name = "KEY")]
    key: Option<String>,
    /// Match records whose key is these bytes, such as 0000002a (repeatable; a record may have any
    /// one of the keys given with --key and --key-hex)
    #[arg(long, value_name = "HEX")]
    key_hex: Vec<Hex>,
    /// Match records that contain this text in the key, the value or a header, ignoring case
    #[arg(short, long, value_name = "TEXT")]
    text: Option<String>,
    /// Match JSON values in which this field has this value, such as user.id=7 or items.0.name=tea
    /// (repeatable)
    #[arg(short, long, value_name = "PATH=VALUE")]
    field: Vec<KeyValue>,
}

/// Bytes that were given as hexadecimal digits, with or without spaces.
#[derive(Clone, Debug)]
struct Hex(Vec<u8>);

impl FromStr for Hex {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let digits: Vec<_> = text.chars().filter(|digit| *digit != ' ').collect();
        let bytes = digits.chunks(2).map(|pair| match pair {
            [high, low] => u8::try_from(high.to_digit(16)? * 16 + low.to_digit(16)?).ok(),
            _ => None,
        });
        let bytes = bytes.collect::<Option<_>>().map(Self);
        bytes.ok_or("expected pairs of the digits 0-9 and a-f, such as 0000002a")
    }
}

pub(super) struct Filter {
    /// A record needs one of these keys, unless there are none.
    keys: Vec<Vec<u8>>,
    /// `--key` as text, and as JSON if it is that.
    decoded_key: Option<(String, Option<Value>)>,
    text: Option<Regex>,
    /// Each with its value as JSON, if it is that.
    fields: Vec<(KeyValue, Option<Value>)>,
}

impl Filter {
    pub(super) fn new(flags: &Flags) -> Result<Self> {
        let text = flags.text.as_ref().map(|text| {
            RegexBuilder::new(&regex::escape(text))
                .case_insensitive(true)
                .build()
        });
        let text_key = flags.key.clone().map(String::into_bytes);
        let binary_keys = flags.key_hex.iter().map(|key| key.0.clone());
        Ok(Self {
            keys: binary_keys.chain(text_key).collect(),
            decoded_key: flags
                .key
                .as_ref()
                .map(|key| (key.clone(), exact::parse(key.as_bytes()))),
            text: text.transpose().context("--text is too long")?,
            fields: flags
                .field
                .iter()
                .map(|field| (field.clone(), exact::parse(field.value.as_bytes())))
                .collect(),
        })
    }

    pub(super) fn matches(&self, record: &Shown<'_>) -> bool {
        self.has_key(record, None) && self.has_content(record, [None, None])
    }

    pub(super) fn wants_text(&self) -> bool {
        self.text.is_some()
    }

    pub(super) fn has_key(&self, record: &Shown<'_>, decoded: Option<&Value>) -> bool {
        let is_decoded = |(json, (text, parsed)): (&Value, &(String, Option<Value>))| {
            let only = json
                .as_object()
                .filter(|fields| fields.len() == 1)
                .and_then(|fields| fields.values().next());
            only.into_iter()
                .chain([json])
                .any(|found| is_wanted(found, text, parsed.as_ref()))
        };
        self.keys.is_empty()
            || self
                .keys
                .iter()
                .any(|key| record.key == Some(key.as_slice()))
            || decoded
                .zip(self.decoded_key.as_ref())
                .is_some_and(is_decoded)
    }

    /// Checks the text and the fields. A decoded key or value counts instead of its bytes.
    pub(super) fn has_content(
        &self,
        record: &Shown<'_>,
        [key, value]: [Option<&Value>; 2],
    ) -> bool {
        let has_text = |text: &Regex| {
            let headers = record
                .headers
                .iter()
                .flat_map(|(name, value)| [Some(*name), *value]);
            let is_in =
                |json: &Value| text.is_match(json.to_string().as_bytes()) || has_string(json, text);
            key.is_some_and(is_in)
                || value.is_some_and(is_in)
                || [
                    record.key.filter(|_| key.is_none()),
                    record.value.filter(|_| value.is_none()),
                ]
                .into_iter()
                .chain(headers)
                .flatten()
                .any(|bytes| {
                    text.is_match(bytes)
                        || (bytes.contains(&b'\\')
                            && json_in(bytes).is_some_and(|json| has_string(&json, text)))
                })
        };
        self.text.as_ref().is_none_or(has_text)
            && (self.fields.is_empty()
                || match value {
                    Some(json) => self.has_fields(json),
                    None => record
                        .value
                        .and_then(json_in)
                        .is_some_and(|json| self.has_fields(&json)),
                })
    }

    fn has_fields(&self, json: &Value) -> bool {
        self.fields.iter().all(|(wanted, parsed)| {
            field(json, &wanted.key)
                .is_some_and(|found| is_wanted(found, &wanted.value, parsed.as_ref()))
        })
    }
}

/// `7` is the number and the string.
fn is_wanted(found: &Value, text: &str, parsed: Option<&Value>) -> bool {
    found.as_str() == Some(text) || parsed.is_some_and(|it| is_same(found, it))
}

/// Parses JSON, which may follow a byte-order mark or the five bytes of a schema registry's header.
fn json_in(bytes: &[u8]) -> Option<Value> {
    let ([0, _, _, _, _, text @ ..] | [0xef, 0xbb, 0xbf, text @ ..] | text) = bytes;
    (text.len() <= JSON_BYTES_MAX).then(|| exact::parse(text))?
}

/// Whether any string or name contains the text once its escapes are resolved.
fn has_string(json: &Value, text: &Regex) -> bool {
    match json {
        Value::String(string) => text.is_match(string.as_bytes()),
        Value::Array(items) => items.iter().any(|it| has_string(it, text)),
        Value::Object(fields) => fields
            .iter()
            .any(|(name, it)| text.is_match(name.as_bytes()) || has_string(it, text)),
        _ => false,
    }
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

/// A name may itself hold dots.
fn field<'a>(json: &'a Value, path: &str) -> Option<&'a Value> {
    let child = |name: &str| {
        json.get(name)
            .or_else(|| json.get(name.parse::<usize>().ok()?))
    };
    child(path).or_else(|| {
        let (first, rest) = path.split_once('.')?;
        field(child(first)?, rest)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_condition_must_hold() {
        let record = Shown {
            topic: "t",
            partition: 0,
            offset: 0,
            leader_epoch: 0,
            timestamp_ms: 0,
            is_log_append_time: false,
            key: Some(b"k1"),
            value: Some(
                br#"{"user":{"id":7},"items":[{"name":"Tea (green)"}],"a.b":true,"zip":"7"}"#,
            ),
            headers: vec![(b"trace", Some(b"\xffabc"))],
        };
        for (key, text, field, matches) in [
            (None, None, None, true),
            (Some("k1"), Some("tea (G"), Some("user.id=7"), true),
            (Some("k"), None, None, false),
            (None, Some("ABC"), None, true),
            (None, Some("t.a"), None, false),
            (None, None, Some("items.0.name=Tea (green)"), true),
            (None, None, Some("a.b=true"), true),
            (None, None, Some("zip=7"), true),
            (Some("k1"), None, Some("user.id=70"), false),
            (None, None, Some("user.id.more=7"), false),
        ] {
            let flags = Flags {
                key: key.map(str::to_owned),
                key_hex: Vec::new(),
                text: text.map(str::to_owned),
                field: field
                    .into_iter()
                    .map(|field| field.parse().unwrap())
                    .collect(),
            };
            assert_eq!(
                Filter::new(&flags).unwrap().matches(&record),
                matches,
                "{flags:?}"
            );
        }
    }

    #[test]
    fn json_is_searched_by_its_value_and_not_by_its_spelling() {
        for (value, condition, matches) in [
            ("\0\0\0\0\x05{\"id\":7}", "id=7", true),
            ("\u{feff}{\"id\":7}", "id=7", true),
            (r#"{"names":["M\u00fcller"]}"#, "m\u{fc}ller", true),
            (r#"{"a\/b":1}"#, "a/b", true),
            (r#"{"total":150.0}"#, "total=150", true),
            (r#"{"all":[{"n":150}]}"#, r#"all=[{"n":1.5e2}]"#, true),
            (r#"{"total":150.5}"#, "total=150", false),
            (r#"{"id":9007199254740993}"#, "id=9007199254740992", false),
            (r#"{"id":9007199254740993}"#, "id=9007199254740992.0", false),
            (r#"{"id":9007199254740993}"#, "id=9007199254740993.0", true),
            (r#"{"n":90071992547409.93}"#, "n=90071992547409.94", false),
            (r#"{"n":90071992547409.93}"#, "n=90071992547409.930", true),
            (
                r#"{"n":20000000000000000001}"#,
                "n=20000000000000000002",
                false,
            ),
            (r#"{"n":49.990000000000002}"#, "n=49.99", true),
            (r#"{"n":49.99}"#, "n=49.990000000000002", true),
            (r#"{"n":49.990000000000001}"#, "n=49.99", false),
            (r#"{"n":1e400,"id":7}"#, "id=7", true),
            (r#"{"zip":"7.0"}"#, "zip=7", false),
        ] {
            let field = condition.parse().ok();
            let flags = Flags {
                text: field.is_none().then(|| condition.to_owned()),
                field: Vec::from_iter(field),
                ..Flags::default()
            };
            let record = Shown {
                value: Some(value.as_bytes()),
                ..crate::consume::format::tests::record()
            };
            assert_eq!(
                Filter::new(&flags).unwrap().matches(&record),
                matches,
                "{condition} in {value}"
            );
        }
    }

    #[test]
    fn a_record_may_have_any_of_the_keys() {
        let flags = Flags {
            key: Some("42".to_owned()),
            key_hex: vec!["0000002A".parse().unwrap(), "ff 00".parse().unwrap()],
            ..Flags::default()
        };
        let filter = Filter::new(&flags).unwrap();
        let matches = |key: Option<&'static [u8]>| {
            filter.matches(&Shown {
                key,
                ..crate::consume::format::tests::record()
            })
        };
        assert!(matches(Some(b"42")) && matches(Some(b"\0\0\0*")) && matches(Some(b"\xff\0")));
        assert!(!matches(Some(b"\xff")) && !matches(None));
        for wrong in ["abc", "0x2a", "+f", "\u{e9}0"] {
            assert!(wrong.parse::<Hex>().is_err(), "{wrong}");
        }
    }
}
