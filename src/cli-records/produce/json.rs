//! Turns a JSON object into a record (pure).
//!
//! - It reads what `ottla consume --json`, `kcat -J` and `rpk topic consume` print, and objects
//!   that people write by hand.
//! - A record loses nothing: binary keys, values and headers, nulls and the timestamp are kept.
//! - A value that is missing is an error and not a tombstone, because a misspelt name would
//!   otherwise delete a key.

use std::borrow::Cow;

use anyhow::{Context, Result, anyhow, bail};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_encoding::object::{Raw, members_of};
use ottla_storage::time::WallMillis;

use ottla_cli_base::value::absolute_moment_ms;

use super::names::{Name, Names};

/// The fields in which consumers print a record's origin.
const ORIGIN: Names = Names::of(&[
    Name::Topic,
    Name::Partition,
    Name::Offset,
    Name::LeaderEpoch,
    Name::TimestampType,
    Name::Tstype,
    Name::Broker,
]);
const KEY: Names = Names::of(&[Name::Key, Name::KeyBase64]);
const VALUE: Names = Names::of(&[Name::Value, Name::ValueBase64, Name::Payload]);
const TIME: Names = Names::of(&[Name::Timestamp, Name::Ts]);
/// The fields that `--decode` adds.
const DECODED: Names = Names::of(&[
    Name::KeyDecoded,
    Name::KeySchema,
    Name::KeyError,
    Name::ValueDecoded,
    Name::ValueSchema,
    Name::ValueError,
]);
const UNKNOWN: Names = Names::of(&[Name::OfHeader, Name::Other]);

/// As milliseconds, these numbers are in January 1970. As seconds, they are between 2001 and 2286.
const LIKELY_SECONDS: std::ops::Range<i64> = 1_000_000_000..10_000_000_000;
/// As milliseconds, larger numbers are after the year 5000.
const LIKELY_MICROSECONDS_MIN: i64 = 100_000_000_000_000;

/// Name and value.
pub(super) type Header = (Vec<u8>, Option<Vec<u8>>);

/// A record as the input gives it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Given {
    pub(super) partition: Option<i32>,
    pub(super) timestamp: Option<WallMillis>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<Header>,
}

/// Whether an object describes a record, judging by the names of its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Likeness {
    /// A consumer printed it.
    Consumed,
    /// It has only the fields of a record.
    Written,
    /// It has a key and a value, but also fields that are not part of the record format.
    Ambiguous,
    /// It is an application's own data.
    Data,
}

/// The fields of an object.
pub(super) struct Fields<'a> {
    all: Vec<Field<'a>>,
    present: Names,
}

struct Field<'a> {
    name: Name,
    spelling: Cow<'a, str>,
    raw: Raw<'a>,
}

impl<'a> Fields<'a> {
    /// Returns `None` if `raw` is not an object.
    pub(super) fn of(raw: Raw<'a>) -> Option<Self> {
        Self::of_text(raw.as_str())
    }

    /// Returns `None` unless `text` is one valid object.
    pub(super) fn of_text(text: &'a str) -> Option<Self> {
        let mut present = Names::default();
        let all = members_of(text, |spelling, raw| {
            let name = Name::of(&spelling);
            present.add(name);
            Field {
                name,
                spelling,
                raw,
            }
        })?;
        Some(Self { all, present })
    }

    pub(super) fn likeness(&self) -> Likeness {
        let has_key = self.has(KEY);
        let has_value = self.has(VALUE);
        // `{"value":21.5}` and `{"timestamp":..., "value":"open"}` are more likely measurements
        // than records without a key.
        let mut values = self.named(Names::of(&[Name::Value, Name::ValueBase64]));
        let has_text =
            values.any(|it| it.raw.is_string()) && !self.has(Name::Topic) && !self.has(TIME);
        if self.is_consumed() {
            Likeness::Consumed
        } else if !self.has(UNKNOWN) && (has_key || has_text) {
            Likeness::Written
        } else if has_key && has_value {
            Likeness::Ambiguous
        } else {
            Likeness::Data
        }
    }

    /// The field names that are not part of the record format.
    pub(super) fn unknown(&self) -> impl Iterator<Item = &str> {
        self.named(UNKNOWN).map(|it| &*it.spelling)
    }

    /// `default_key` is used if the object has no field for the key.
    pub(super) fn record(&self, default_key: Option<&[u8]>) -> Result<Given> {
        // rpk omits the value of a tombstone.
        let may_omit = || {
            self.is_consumed()
                && !self.has(DECODED)
                && self.has(Name::Partition)
                && self.has(Name::Timestamp)
                && !self.has(UNKNOWN)
        };
        if !self.has(VALUE) && !may_omit() {
            bail!("the record has no field `value`; write `\"value\": null` for a tombstone");
        }
        let key = if self.has(KEY) {
            self.bytes(Name::Key, Name::KeyBase64)?
        } else {
            default_key.map(<[u8]>::to_vec)
        };
        Ok(Given {
            partition: self.partition()?,
            timestamp: self.timestamp()?,
            key,
            value: self.bytes(Names::of(&[Name::Value, Name::Payload]), Name::ValueBase64)?,
            headers: self.headers().context("`headers`")?,
        })
    }

    /// The decoded form of the `key` or the `value`, if `--decode` has added one.
    pub(super) fn decoded(&self, side: &str) -> Option<Raw<'a>> {
        let name = if side == "key" {
            Name::KeyDecoded
        } else {
            Name::ValueDecoded
        };
        self.named(name).next().map(|it| it.raw)
    }

    /// Returns the JSON to encode for the `key` or the `value`, or `None` if the field's content is
    /// that JSON. A consumer prints a JSON document as a string, whereas a hand-written string
    /// means a string.
    pub(super) fn json_to_encode(&self, side: &str) -> Option<&'a [u8]> {
        let written = || {
            self.get(Name::of(side))
                .ok()?
                .filter(|raw| raw.is_string() && !self.is_consumed())
        };
        self.decoded(side).or_else(written).map(Raw::as_bytes)
    }

    fn is_consumed(&self) -> bool {
        self.named(ORIGIN).nth(1).is_some()
            && self.has(Names::of(&[Name::Offset, Name::LeaderEpoch, Name::Tstype]))
            && (self.has(KEY) || self.has(VALUE) || self.has(Name::TimestampType))
    }

    fn named(&self, names: impl Into<Names>) -> impl Iterator<Item = &Field<'a>> {
        let names = names.into();
        let candidates = if self.has(names) { &self.all[..] } else { &[] };
        candidates
            .iter()
            .filter(move |it| names.overlaps(it.name.into()))
    }

    fn has(&self, names: impl Into<Names>) -> bool {
        self.present.overlaps(names.into())
    }

    /// The field that has one of these names, unless it is absent or null.
    fn get(&self, names: impl Into<Names>) -> Result<Option<Raw<'a>>> {
        let mut found = self.named(names);
        match (found.next(), found.next()) {
            (Some(first), Some(second)) => {
                bail!(
                    "the object has both `{}` and `{}`; keep one of them",
                    first.spelling,
                    second.spelling
                )
            }
            (found, _) => Ok(found.map(|it| it.raw).filter(|raw| !raw.is_null())),
        }
    }

    fn bytes(&self, plain: impl Into<Names>, encoded: Name) -> Result<Option<Vec<u8>>> {
        let label = if encoded == Name::KeyBase64 {
            "key_base64"
        } else {
            "value_base64"
        };
        match (self.get(plain)?, self.get(encoded)?) {
            (Some(_), Some(_)) => {
                bail!("the object has both `{label}` and the same field as text; keep one of them")
            }
            (plain, None) => plain.map_or(Ok(None), nullable),
            (None, Some(raw)) => {
                let decoded = BASE64_STANDARD.decode(&*raw.text()?);
                let decoded = decoded.with_context(|| format!("`{label}` is not base64"))?;
                Ok(Some(decoded))
            }
        }
    }

    /// A negative number means that there is none, as in Kafka's clients.
    fn partition(&self) -> Result<Option<i32>> {
        let Some(text) = self.get(Name::Partition)?.map(Raw::text).transpose()? else {
            return Ok(None);
        };
        let number = whole(&text).and_then(|number| i32::try_from(number).ok());
        let number = number.with_context(|| format!("`{text}` is not a partition number"))?;
        Ok((number >= 0).then_some(number))
    }

    fn timestamp(&self) -> Result<Option<WallMillis>> {
        let Some(text) = self.get(TIME)?.map(Raw::text).transpose()? else {
            return Ok(None);
        };
        let ms = match whole(&text) {
            // A copy keeps whatever timestamp the original has.
            Some(ms) if !has_another_unit(ms) || self.is_consumed() => ms,
            Some(_) => bail!("the timestamp {text} is not in milliseconds since 1970"),
            None => absolute_moment_ms(&text)
                .map_err(|reason| anyhow!("the timestamp `{text}`: {reason}"))?,
        };
        Ok((ms >= 0).then(|| WallMillis::from_millis(ms)))
    }

    fn headers(&self) -> Result<Vec<Header>> {
        let Some(raw) = self.get(Name::Headers)? else {
            return Ok(Vec::new());
        };
        if let Some(members) = raw.members() {
            let header =
                |(name, raw): (Cow<'_, str>, _)| Ok((name.into_owned().into(), nullable(raw)?));
            return members.map(header).collect();
        }
        let elements: Vec<_> = raw.elements().context(HEADER_FORMS)?.collect();
        // kcat prints names and values in turn. In a list that a person wrote, two strings may as
        // well be two headers.
        if let (pairs, []) = elements.as_chunks::<2>()
            && self.is_consumed()
            && pairs.iter().all(|[name, _]| name.is_string())
        {
            let header = |[name, value]: &[Raw<'_>; 2]| {
                Ok((name.text()?.into_owned().into(), nullable(*value)?))
            };
            return pairs.iter().map(header).collect();
        }
        elements.into_iter().map(header).collect()
    }
}

const HEADER_FORMS: &str = r#"expected {"NAME":"VALUE"} or [{"key":"NAME","value":"VALUE"}]"#;

/// Whether a timestamp is more likely in seconds, microseconds or nanoseconds than in milliseconds.
pub(super) fn has_another_unit(ms: i64) -> bool {
    LIKELY_SECONDS.contains(&ms) || ms >= LIKELY_MICROSECONDS_MIN
}

fn header(raw: Raw<'_>) -> Result<Header> {
    let fields = Fields::of(raw).context(HEADER_FORMS)?;
    let known = fields.named(Names::of(&[
        Name::Key,
        Name::OfHeader,
        Name::Value,
        Name::ValueBase64,
    ]));
    if known.count() < fields.all.len() {
        bail!(HEADER_FORMS);
    }
    let name = fields
        .get(Names::of(&[Name::Key, Name::OfHeader]))?
        .context(HEADER_FORMS)?;
    let value = fields.bytes(Name::Value, Name::ValueBase64)?;
    Ok((name.text()?.into_owned().into(), value))
}

fn nullable(raw: Raw<'_>) -> Result<Option<Vec<u8>>> {
    let text = (!raw.is_null()).then(|| raw.text()).transpose()?;
    Ok(text.map(|it| it.into_owned().into()))
}

/// Tools that keep all numbers as floats write `3.0` for 3.
fn whole(text: &str) -> Option<i64> {
    text.strip_suffix(".0").unwrap_or(text).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(text: &str) -> Fields<'_> {
        Fields::of(Raw::parse(text.as_bytes(), 1).unwrap()).unwrap()
    }

    #[test]
    fn consumers_and_people_spell_the_same_record_differently() {
        let expected = Given {
            partition: Some(2),
            timestamp: Some(WallMillis::from_millis(1_769_846_400_000)),
            key: Some(b"7".to_vec()),
            value: Some(br#"{"a":1}"#.to_vec()),
            headers: vec![(b"h".to_vec(), Some(b"1".to_vec())), (b"n".to_vec(), None)],
        };
        for text in [
            r#"{"topic":"t","partition":2,"offset":4,"leader_epoch":1,"timestamp":1769846400000,
                "timestamp_type":"CreateTime","key":"7","value":null,"value_base64":"eyJhIjoxfQ==",
                "headers":[{"key":"h","value":"1"},{"key":"n","value":null}]}"#,
            r#"{"topic":"t","partition":2,"offset":4,"tstype":"create","ts":1769846400000,"broker":1,
                "headers":["h","1","n",null],"key":"7","payload":"{\"a\":1}"}"#,
            r#"{"Key":7,"Value":{ "a": 1 },"Headers":{"h":1,"n":null},"Partition":"2",
                "Timestamp":"2026-01-31T08:00:00Z"}"#,
            r#"{"key_base64":"Nw==","value":{"a":1},"partition":2.0,"timestamp":1769846400000.0,
                "headers":[{"name":"h","value_base64":"MQ=="},{"name":"n"}]}"#,
        ] {
            assert_eq!(fields(text).record(None).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn the_default_key_does_not_replace_a_null() {
        let key = |text| fields(text).record(Some(b"d")).unwrap().key;
        assert_eq!(key(r#"{"value":"v"}"#), Some(b"d".to_vec()));
        assert_eq!(key(r#"{"key":null,"value":"v"}"#), None);
    }

    #[test]
    fn only_a_consumer_may_omit_a_value_or_give_an_odd_timestamp() {
        let text = r#"{"topic":"t","key":"k","timestamp":1700000000,"partition":0,"offset":4}"#;
        let record = fields(text).record(None).unwrap();
        assert_eq!(record.value, None);
        assert_eq!(record.timestamp.unwrap().as_millis(), 1_700_000_000);
    }

    #[test]
    fn what_could_be_misread_is_refused() {
        for (text, reason) in [
            (r#"{"key":"k"}"#, "no field `value`"),
            (
                r#"{"topic":"t","offset":1,"key":"k","vlaue":"x"}"#,
                "no field `value`",
            ),
            (r#"{"value":"x","value":"y"}"#, "both `value` and `value`"),
            (r#"{"value":"x","value_base64":"dv8x"}"#, "both"),
            (r#"{"value_base64":"?"}"#, "not base64"),
            (r#"{"value":"\ud800"}"#, "surrogate"),
            (r#"{"value":"x","timestamp":1700000000}"#, "milliseconds"),
            (r#"{"value":"x","ts":1700000000000000}"#, "milliseconds"),
            (r#"{"value":"x","timestamp":"01/02/2026"}"#, "01/02/2026"),
            (r#"{"value":"x","partition":"one"}"#, "partition number"),
            (r#"{"value":"x","headers":["a=1","b=2"]}"#, "`headers`"),
            (
                r#"{"value":"x","headers":[{"key":"a","v":1}]}"#,
                "`headers`",
            ),
        ] {
            let error = format!("{:#}", fields(text).record(None).unwrap_err());
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
