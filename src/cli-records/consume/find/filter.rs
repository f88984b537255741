//! Selects the records of a search. A record must meet every given condition.

use anyhow::{Context as _, Result};
use ottla_cli_base::value::Hex;
use ottla_encoding::object::members_of;
use ottla_schema::exact;
use regex::bytes::{Regex, RegexBuilder};
use serde_json::{Map, Value};

use super::comparison::Literal;
use super::condition::{FieldCondition, HeaderCondition};
use crate::consume::decoding::Reading;
use crate::consume::format::Shown;

/// A larger value is not parsed, and so has no fields, because its parsed tree would need many
/// times as much memory.
const JSON_BYTES_MAX: usize = 2 << 20;

#[derive(Debug, Default, clap::Args)]
pub(super) struct Flags {
    /// Match records that have exactly this key, or a key that decodes to this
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
    /// Match values in which a field meets this condition, such as user.id=7, 'total>=100' or
    /// 'items.*.name!=tea' (repeatable)
    #[arg(short, long, value_name = "CONDITION")]
    field: Vec<FieldCondition>,
    /// Match records that have this header, or whose header meets a condition such as source=shop
    /// (repeatable)
    #[arg(short = 'H', long, value_name = "NAME[=VALUE]")]
    header: Vec<HeaderCondition>,
}

impl Flags {
    pub(super) fn names_key(&self) -> bool {
        self.key.is_some() || !self.key_hex.is_empty()
    }
}

pub(super) struct Filter {
    /// A record must have one of these keys, unless the list is empty.
    keys: Vec<Vec<u8>>,
    decoded_key: Option<Literal>,
    text: Option<Regex>,
    fields: Vec<FieldCondition>,
    headers: Vec<HeaderCondition>,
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
            decoded_key: flags.key.as_deref().map(Literal::new),
            text: text.transpose().context("--text is too long")?,
            fields: flags.field.clone(),
            headers: flags.header.clone(),
        })
    }

    /// Judges a record by its stored bytes.
    pub(super) fn matches(&mut self, record: &Shown<'_>) -> bool {
        let stored = Reading::default();
        self.has_headers(record)
            && self.has_key(record, None)
            && self.has_content(record, &stored, &stored)
    }

    /// Fails if a condition has invalid syntax, and no record had a field with that literal name
    /// either.
    pub(super) fn check_understood(&self) -> Result<()> {
        match self.fields.iter().find_map(FieldCondition::refusal) {
            Some(refusal) => anyhow::bail!("{refusal}"),
            None => Ok(()),
        }
    }

    /// Returns a warning for each condition that is probably a mistake, judging by the records so
    /// far.
    pub(super) fn doubts(&self) -> Vec<String> {
        let is_narrowed = !self.keys.is_empty() || !self.headers.is_empty() || self.wants_text();
        let scope = if is_narrowed {
            "among those that match by key, text and headers, "
        } else {
            ""
        };
        let of_fields = self.fields.iter().filter_map(FieldCondition::doubt);
        let of_headers = self.headers.iter().filter_map(HeaderCondition::doubt);
        of_headers
            .chain(of_fields.map(|doubt| format!("{scope}{doubt}")))
            .collect()
    }

    /// Checks every condition, even after one has failed, so that the warning of each is accurate.
    pub(super) fn has_headers(&mut self, record: &Shown<'_>) -> bool {
        let mut are_met = true;
        for condition in &mut self.headers {
            are_met &= condition.check(&record.headers);
        }
        are_met
    }

    pub(super) fn wants_text(&self) -> bool {
        self.text.is_some()
    }

    pub(super) fn has_key(&self, record: &Shown<'_>, decoded: Option<&Value>) -> bool {
        let is_decoded = |(json, wanted): (&Value, &Literal)| {
            let only = json
                .as_object()
                .filter(|fields| fields.len() == 1)
                .and_then(|fields| fields.values().next());
            only.into_iter()
                .chain([json])
                .any(|found| wanted.equals(found))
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
        &mut self,
        record: &Shown<'_>,
        key: &Reading,
        value: &Reading,
    ) -> bool {
        self.has_text(record, key.json.as_ref(), value.json.as_ref())
            && self.has_fields(record, value)
    }

    fn has_text(&self, record: &Shown<'_>, key: Option<&Value>, value: Option<&Value>) -> bool {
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
    }

    fn has_fields(&mut self, record: &Shown<'_>, value: &Reading) -> bool {
        if self.fields.is_empty() {
            return true;
        }
        let stored = record
            .value
            .filter(|_| value.json.is_none())
            .and_then(|bytes| json_for(&self.fields, bytes));
        let json = value.json.as_ref().or(stored.as_ref());
        let mut are_met = true;
        for condition in &mut self.fields {
            are_met &= condition.check(json, &value.decimal_fields);
        }
        are_met
    }
}

/// JSON may follow a byte-order mark or the five bytes of a schema registry's header.
fn json_text(bytes: &[u8]) -> Option<&[u8]> {
    let ([0, _, _, _, _, text @ ..] | [0xef, 0xbb, 0xbf, text @ ..] | text) = bytes;
    (text.len() <= JSON_BYTES_MAX).then_some(text)
}

fn json_in(bytes: &[u8]) -> Option<Value> {
    exact::parse(json_text(bytes)?)
}

/// Like [`json_in`], but leaves out the members of an object that no condition reads. Building them
/// would take most of a search's time.
fn json_for(conditions: &[FieldCondition], bytes: &[u8]) -> Option<Value> {
    let text = simdutf8::basic::from_utf8(json_text(bytes)?).ok()?;
    let Some(members) = members_of(text, |name, raw| (name, raw)) else {
        return json_in(bytes);
    };
    let mut object = Map::new();
    for (name, raw) in members {
        if conditions.iter().any(|it| it.may_read(&name))
            && let Some(value) = exact::parse(raw.as_bytes())
        {
            object.insert(name.into_owned(), value);
        }
    }
    Some(Value::Object(object))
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
                header: Vec::new(),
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
        let mut filter = Filter::new(&flags).unwrap();
        let mut matches = |key: Option<&'static [u8]>| {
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
