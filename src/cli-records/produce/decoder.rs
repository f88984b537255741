//! Decides whether the input is text or JSON records, and turns its lines into entries (pure).
//!
//! `--json` selects the format of the summary too, so with it the input may be either, and its
//! first value decides. Whenever a line contradicts that decision, the decoder fails or warns, and
//! names the line.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use ottla_encoding::object::Raw;
use ottla_storage::time::WallMillis;
use ottla_telemetry::listing::listed;

use super::framing::{Frame, Framer, is_blank};
use super::json::{Fields, Given, Likeness, has_another_unit};
use super::schemas::Schemas;

const CHOICE: &str =
    "add `--input json` to read records, or `--input text` to send each line unchanged";
/// The format is decided after this much input, even if all of it was blank lines and comments.
const HELD_BYTES_MAX: usize = 128 << 20;
/// As milliseconds, these numbers are in the first days of 1970. They are more likely dates such
/// as 20261225.
const LIKELY_DATES: std::ops::Range<i64> = 19_700_101..30_000_000;
/// The same for a date with a time to the minute or the second. As milliseconds, these would be in
/// 1976 or after 2600.
const LIKELY_DATE_TIMES: [std::ops::Range<i64>; 2] = [
    200_001_010_000..210_000_000_000,
    19_700_101_000_000..30_000_000_000_000,
];

/// `--input`
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    /// Each line is sent as it is
    Text,
    /// Each JSON object gives the key, value, headers and timestamp of a record
    Json,
}

/// The input options from the command line.
#[derive(Clone, Debug, Default)]
pub(super) struct Decoding {
    /// `None` if the format is detected from the input.
    pub(super) format: Option<Format>,
    /// Whether to warn when ambiguous input is interpreted as JSON records rather than as values.
    pub(super) warns_of_guess: bool,
    pub(super) default_key: Option<Vec<u8>>,
    pub(super) has_key_separator: bool,
    pub(super) is_empty_null: bool,
    /// The topic's number of partitions, if each record goes to the partition that it names.
    pub(super) kept_partitions: Option<u32>,
    pub(super) schemas: Option<Arc<Schemas>>,
}

/// The input for one record.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Text(Vec<u8>),
    Record(Given),
}

/// Entries in input order, and the warnings to print before they are sent.
#[derive(Debug, Default)]
pub(super) struct Decoded {
    pub(super) entries: Vec<Entry>,
    pub(super) warnings: Vec<String>,
}

/// Each kind of warning is given once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    SentAsText,
    UnknownFields,
    TimestampUnit,
    TextFlags,
    ReplacedBytes,
    DecodedFields,
    UnlikelyTime,
    GuessedRecords,
}

#[derive(Debug)]
pub(super) struct Decoder {
    decoding: Decoding,
    /// `None` until the first value is complete.
    format: Option<Format>,
    /// The lines that are held until the format is decided.
    held: Vec<Vec<u8>>,
    held_bytes: usize,
    framer: Framer,
    /// The lines of this file that became text entries.
    text_lines: usize,
    doubts: Vec<Doubt>,
    decoded: Decoded,
}

impl Decoder {
    pub(super) fn new(decoding: Decoding) -> Self {
        Self {
            format: decoding.format,
            decoding,
            held: Vec::new(),
            held_bytes: 0,
            framer: Framer::default(),
            text_lines: 0,
            doubts: Vec::new(),
            decoded: Decoded::default(),
        }
    }

    pub(super) fn may_be_json(&self) -> bool {
        self.format != Some(Format::Text) || self.decoding.schemas.is_some()
    }

    /// Whether the last line left a JSON object or array open.
    pub(super) fn is_inside_value(&self) -> bool {
        self.framer.is_open()
    }

    pub(super) fn entry_count(&self) -> usize {
        self.decoded.entries.len()
    }

    pub(super) fn take(&mut self) -> Decoded {
        std::mem::take(&mut self.decoded)
    }

    pub(super) fn line(&mut self, line: &[u8]) -> Result<()> {
        let mut frames = Vec::new();
        match self.format {
            Some(Format::Text) => self.text(line),
            Some(Format::Json) => {
                if let Some((object, number)) = self.framer.whole_line(line) {
                    return self.record(&object, number);
                }
                let fed = self.framer.feed(line, &mut frames);
                for frame in &frames {
                    let fields = Fields::of(Raw::parse(&frame.text, frame.line)?);
                    self.record(&fields.context("expected an object")?, frame.line)?;
                }
                fed
            }
            None => {
                let is_json = self.framer.feed(line, &mut frames).is_ok();
                let may_go_on = self.framer.is_open() || is_blank(line);
                self.held_bytes += line.len() + size_of::<Vec<u8>>();
                self.held.push(line.to_vec());
                if is_json && frames.is_empty() && may_go_on && self.held_bytes < HELD_BYTES_MAX {
                    return Ok(());
                }
                self.decide(frames.first(), is_json)
            }
        }
    }

    /// Ends a file. The next one has the same format, and its lines are counted anew.
    pub(super) fn finish(&mut self) -> Result<()> {
        if !self.held.is_empty() {
            self.decide(None, false)?;
        }
        self.text_lines = 0;
        std::mem::take(&mut self.framer).finish()
    }

    /// Chooses the format by the first object, and decodes the held lines. `is_json` says whether
    /// these have been JSON so far.
    fn decide(&mut self, first: Option<&Frame>, is_json: bool) -> Result<()> {
        debug_assert!(self.format.is_none());
        let held = std::mem::take(&mut self.held);
        let text = held.join(&b'\n');
        let fields = first.and_then(|frame| Fields::of(Raw::parse(&frame.text, frame.line).ok()?));
        let likeness = fields.as_ref().map(Fields::likeness);
        let is_record = match likeness {
            // The key before a separator may be a JSON object itself.
            _ if self.decoding.has_key_separator => is_json && likeness == Some(Likeness::Consumed),
            Some(Likeness::Consumed | Likeness::Written) => true,
            Some(Likeness::Ambiguous) => bail!(
                "line {}: the object has a key and a value, but also {}, so it may be a record or a value: {CHOICE}",
                first.map_or(1, |frame| frame.line),
                fields.as_ref().and_then(unknown).unwrap_or_default()
            ),
            Some(Likeness::Data) => false,
            // A broken record is read as JSON, which fails with the reason.
            None => starts_as_object(&text) && names_key(&text) && names_value(&text),
        };
        self.format = Some(if is_record {
            Format::Json
        } else {
            Format::Text
        });
        self.framer = Framer::default();
        let spans_lines = text.trim_ascii().contains(&b'\n');
        if is_record && likeness == Some(Likeness::Written) && self.decoding.warns_of_guess {
            self.warn(Doubt::GuessedRecords, || {
                format!("the input is read as JSON records, because its first object looks like one: {CHOICE}")
            });
        }
        let is_unchanged = !is_record && self.decoding.schemas.is_none();
        if is_unchanged && is_json && (spans_lines || text.trim_ascii() == b"[]") {
            let line = first.map_or(1, |frame| frame.line);
            self.warn(Doubt::SentAsText, || sent_as_text(line));
        }
        held.iter().try_for_each(|line| self.line(line))
    }

    fn text(&mut self, line: &[u8]) -> Result<()> {
        debug_assert_eq!(self.format, Some(Format::Text));
        self.text_lines += 1;
        let number = self.text_lines;
        if self.decoding.format.is_none() && line.iter().any(|byte| b"{\"".contains(byte)) {
            let has_key = names_key(line);
            let has_value = names_value(line);
            if has_key && has_value && is_record(line) {
                bail!(
                    "line {number} is a JSON record, but the input is read as text because of {}: {CHOICE}",
                    if self.decoding.has_key_separator {
                        "--key-separator"
                    } else {
                        "its first line, which is not a record"
                    }
                );
            }
            if has_key || has_value {
                self.warn(Doubt::SentAsText, || sent_as_text(number));
            }
        }
        if let Some(schemas) = self.decoding.schemas.clone() {
            return self.values(&schemas, line, number);
        }
        self.decoded.entries.push(Entry::Text(line.to_vec()));
        Ok(())
    }

    /// Encodes the line as one value, or else the objects that end in it.
    fn values(&mut self, schemas: &Schemas, line: &[u8], number: usize) -> Result<()> {
        if !self.framer.is_open() {
            let whole = self.value(schemas, line, number);
            if whole.is_ok() || !schemas.may_start_values(line) {
                return whole;
            }
            self.framer = Framer::after(number - 1);
        }
        let mut frames = Vec::new();
        let fed = self.framer.feed(line, &mut frames);
        for frame in frames {
            let text = Raw::parse(&frame.text, frame.line)?.text()?;
            self.value(schemas, text.as_bytes(), frame.line)?;
        }
        fed
    }

    fn value(&mut self, schemas: &Schemas, text: &[u8], line: usize) -> Result<()> {
        let mut doubt = None;
        let given = schemas
            .line(text, &mut doubt)
            .with_context(|| format!("line {line}"))?;
        self.warn_of_time(doubt, line);
        self.decoded.entries.extend(given.map(Entry::Record));
        Ok(())
    }

    fn warn_of_time(&mut self, doubt: Option<String>, line: usize) {
        if let Some(doubt) = doubt {
            self.warn(Doubt::UnlikelyTime, || format!("line {line}: {doubt}"));
        }
    }

    fn record(&mut self, fields: &Fields<'_>, line: usize) -> Result<()> {
        debug_assert_eq!(self.format, Some(Format::Json));
        let given = fields
            .record(self.decoding.default_key.as_deref())
            .and_then(|given| self.check_partition(&given).map(|()| given))
            .with_context(|| format!("line {line}"))?;
        if let Some(names) = unknown(fields) {
            self.warn(Doubt::UnknownFields, || {
                format!("line {line}: fields that are not part of a record are not sent: {names}")
            });
        }
        let timestamp = given.timestamp.map(WallMillis::as_millis);
        if let Some(ms) = timestamp.filter(|ms| {
            has_another_unit(*ms)
                || LIKELY_DATES.contains(ms)
                || LIKELY_DATE_TIMES.iter().any(|it| it.contains(ms))
        }) {
            self.warn(Doubt::TimestampUnit, || {
                format!(
                    "line {line}: the timestamp {ms} is sent as milliseconds since 1970, but seems \
                     to have another unit or to be a date; write a date as \
                     \"2026-12-25T00:00:00Z\""
                )
            });
        }
        if !self.doubts.contains(&Doubt::ReplacedBytes) && has_replaced_bytes(&given) {
            self.warn(Doubt::ReplacedBytes, || {
                format!(
                    "line {line}: the record contains U+FFFD, which tools print in place of binary \
                     data, so it may be damaged; `ottla consume --json` exports binary data \
                     intact"
                )
            });
        }
        if self.decoding.has_key_separator || self.decoding.is_empty_null {
            self.warn(Doubt::TextFlags, || {
                "--key-separator and --null-on-empty do not apply to JSON records".to_owned()
            });
        }
        let given = self
            .encoded(given, fields, line)
            .with_context(|| format!("line {line}"))?;
        self.decoded.entries.push(Entry::Record(given));
        Ok(())
    }

    /// Applies the schemas. Without one, a decoded key or value must come with its stored bytes,
    /// and those are sent.
    fn encoded(&mut self, given: Given, fields: &Fields<'_>, line: usize) -> Result<Given> {
        let has_schema = self
            .decoding
            .schemas
            .as_deref()
            .map_or_default(Schemas::sides);
        for ((side, bytes), has_schema) in [("key", &given.key), ("value", &given.value)]
            .into_iter()
            .zip(has_schema)
        {
            if has_schema || fields.decoded(side).is_none() {
                continue;
            }
            if bytes.is_none() {
                bail!(
                    "the record has `{side}_decoded` without the stored bytes; add --{side}-schema to encode it"
                );
            }
            self.warn(Doubt::DecodedFields, || {
                format!(
                    "line {line}: the stored bytes are sent, so changes to decoded fields have no \
                     effect; add --{side}-schema to encode `{side}_decoded` instead"
                )
            });
        }
        let Some(schemas) = &self.decoding.schemas else {
            return Ok(given);
        };
        let mut doubt = None;
        let given = schemas.encode(given, Some(fields), &mut doubt)?;
        self.warn_of_time(doubt, line);
        Ok(given)
    }

    fn check_partition(&self, given: &Given) -> Result<()> {
        match (self.decoding.kept_partitions, given.partition) {
            (Some(_), None) => {
                bail!("the record has no field `partition`, which --keep-partitions needs")
            }
            (Some(count), Some(partition)) if partition.unsigned_abs() >= count => bail!(
                "the topic has no partition {partition}; give it as many partitions as the original has \
                 (`ottla topic alter --partitions`), or leave out --keep-partitions"
            ),
            _ => Ok(()),
        }
    }

    fn warn(&mut self, doubt: Doubt, warning: impl FnOnce() -> String) {
        if !self.doubts.contains(&doubt) {
            self.doubts.push(doubt);
            self.decoded.warnings.push(warning());
        }
    }
}

fn has_replaced_bytes(given: &Given) -> bool {
    let headers = given.headers.iter().map(|(_, value)| value);
    let mut fields = [&given.key, &given.value]
        .into_iter()
        .chain(headers)
        .flatten();
    fields.any(|bytes| {
        !bytes.is_ascii()
            && str::from_utf8(bytes).is_ok_and(|text| text.contains(char::REPLACEMENT_CHARACTER))
    })
}

fn sent_as_text(line: usize) -> String {
    format!(
        "line {line} is sent unchanged as text, because the input does not start with a record such as \
         {{\"key\":\"k\",\"value\":\"v\"}}; add `--input text` if you want that, or `--input json`"
    )
}

/// The quoted names of the object's fields that are not part of the record format, if there are
/// any.
fn unknown(fields: &Fields<'_>) -> Option<String> {
    let names: Vec<_> = fields.unknown().map(|name| format!("`{name}`")).collect();
    (!names.is_empty()).then(|| listed(&names))
}

/// Whether a line holds one record and nothing else.
fn is_record(line: &[u8]) -> bool {
    let fields = Raw::parse(line, 1).ok().and_then(Fields::of);
    fields.is_some_and(|fields| matches!(fields.likeness(), Likeness::Consumed | Likeness::Written))
}

fn starts_as_object(text: &[u8]) -> bool {
    let mut bytes = text.iter();
    bytes.find(|byte| !byte.is_ascii_whitespace() && **byte != b'[') == Some(&b'{')
}

fn names_key(text: &[u8]) -> bool {
    names(text).any(|name| name.eq_ignore_ascii_case(b"key"))
}

fn names_value(text: &[u8]) -> bool {
    names(text).any(|name| name.eq_ignore_ascii_case(b"value") || name == b"payload")
}

/// The word before each colon, whatever quotes surround it.
fn names(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let parts = text.split_inclusive(|byte| *byte == b':');
    parts.filter_map(|part| {
        let part = part.strip_suffix(b":")?;
        let mut words = part.rsplit(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_');
        words.find(|word| !word.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = r#"{"key":"k1","value":"a"}"#;
    const TWO: &str = r#"{"key":"k2","value":"b"}"#;
    const CONSUMED: &str = r#"{"topic":"t","partition":1,"offset":0,"key":"k1","value":"a""#;

    fn decode_with(decoding: Decoding, text: &str) -> Result<Decoded> {
        let mut decoder = Decoder::new(decoding);
        for line in text.lines() {
            decoder.line(line.as_bytes())?;
        }
        decoder.finish()?;
        Ok(decoder.take())
    }

    fn decode(text: &str) -> Result<Decoded> {
        decode_with(Decoding::default(), text)
    }

    fn record(key: &str, value: &str) -> Entry {
        Entry::Record(Given {
            key: Some(key.into()),
            value: Some(value.into()),
            ..Given::default()
        })
    }

    fn lines(text: &str) -> Vec<Entry> {
        text.lines().map(|line| Entry::Text(line.into())).collect()
    }

    /// Input must be recognized as records even if its first line is not exactly what
    /// `consume --json` prints.
    #[test]
    fn records_are_read_in_any_layout() {
        for text in [
            format!("{ONE}\n{TWO}"),
            format!("\n  \n{ONE}\n\t\n{TWO}\n\n"),
            format!("{ONE}\r{TWO}\r"),
            format!("{ONE}{TWO}"),
            format!("```json\n// orders\n[\n{ONE}, // new\n# old\n{TWO}\n]\n```"),
            format!("{ONE},\n\u{feff}{TWO},\n\x1a"),
            format!("[{ONE},{TWO}]"),
            format!("[\n  {ONE},\n  {TWO}\n]\n"),
            format!("{{\n  \"value\": \"a\",\n  \"key\": \"k1\"\n}}\n{TWO}"),
        ] {
            let decoded = decode(&text).unwrap();
            let expected = [record("k1", "a"), record("k2", "b")];
            assert_eq!(decoded.entries, expected, "{text:?}");
            assert_eq!(decoded.warnings, [""; 0], "{text:?}");
        }
    }

    #[test]
    fn a_person_is_warned_of_the_guess() {
        let decoding = Decoding {
            warns_of_guess: true,
            ..Decoding::default()
        };
        let decoded = decode_with(decoding, ONE).unwrap();
        assert!(decoded.warnings.concat().contains("read as JSON records"));
    }

    #[test]
    fn other_input_stays_text() {
        for text in [
            "hello\n\nkey: value",
            "\n\nhello",
            "# title\n// remark\nhello",
            "[INFO] started\n{",
            "{\"a\":1}\n\n{\"b\":[2]}",
            "[1,2]\n[{\"a\":1}]",
            r#"{"topic":"t","partition":1,"offset":5,"lag":3}"#,
            r#"{"topic":"t","partition":1,"offset":5}"#,
        ] {
            let decoded = decode(text).unwrap();
            assert_eq!(decoded.entries, lines(text), "{text:?}");
            assert_eq!(decoded.warnings, [""; 0], "{text:?}");
        }
    }

    #[test]
    fn text_that_resembles_records_is_sent_with_one_warning() {
        for text in [
            "{\"id\":1,\"value\":42}\n{\"id\":2,\"value\":43}",
            r#"{"timestamp":1700000000000,"value":21.5}"#,
            r#"{"topic":"home/door","value":"open"}"#,
            r#"{"timestamp":1700000000000,"value":"open"}"#,
            r#"{"key":"k","vlaue":"v"}"#,
            r#"{"records":[{"key":"k","value":"v"}]}"#,
            "{\n\"a\": 1\n}",
            "[]",
        ] {
            let decoded = decode(text).unwrap();
            assert_eq!(decoded.entries, lines(text), "{text:?}");
            assert_eq!(decoded.warnings, [sent_as_text(1)], "{text:?}");
        }
    }

    #[test]
    fn a_line_that_contradicts_the_others_is_named() {
        for (text, expected) in [
            (format!("orders\n{ONE}"), "line 2 is a JSON record"),
            (format!("{ONE}\n\nhello"), "line 3: expected a JSON object"),
            (format!("{ONE}\n{{\"a\":1}}"), "line 2: the record has no"),
            (
                r#"{"topic":"t","offset":7,"key":"k"}"#.to_owned(),
                "line 1: the record has no",
            ),
            (ONE.replace('"', "'"), "line 1: this is not valid JSON"),
            (ONE.replace('}', ",}"), "line 1: this is not valid JSON"),
            (ONE.replace('}', ""), "line 1: the input ends"),
            (
                ONE.replace('}', ",\"id\":1}"),
                "line 1: the object has a key",
            ),
        ] {
            let error = format!("{:#}", decode(&text).unwrap_err());
            assert!(error.starts_with(expected), "{text:?}: {error}");
        }
    }

    #[test]
    fn a_format_that_is_given_is_not_second_guessed() {
        let text = ONE.replace('}', ",\"id\":1}");
        let given = |format| {
            let decoding = Decoding {
                format: Some(format),
                ..Decoding::default()
            };
            decode_with(decoding, &text).unwrap()
        };
        let as_text = given(Format::Text);
        let as_json = given(Format::Json);
        assert_eq!((as_text.entries, as_text.warnings), (lines(&text), vec![]));
        assert_eq!(as_json.entries, [record("k1", "a")]);
        assert!(as_json.warnings[0].contains("`id`"));
    }

    #[test]
    fn with_a_key_separator_only_consumed_records_are_json() {
        let decoding = Decoding {
            has_key_separator: true,
            ..Decoding::default()
        };
        let text = r#"{"key":"a"}|{"value":"b"}"#;
        let split = decode_with(decoding.clone(), text).unwrap();
        assert_eq!(split.entries, lines(text));
        let consumed = decode_with(decoding, &format!("{CONSUMED}}}")).unwrap();
        assert!(matches!(consumed.entries[..], [Entry::Record(_)]));
        assert!(consumed.warnings[0].contains("--key-separator"));
    }

    #[test]
    fn a_consumed_record_with_an_added_field_is_sent_with_a_warning() {
        let decoded = decode(&format!("{CONSUMED},\"note\":1}}")).unwrap();
        assert!(matches!(decoded.entries[..], [Entry::Record(_)]));
        assert!(
            decoded.warnings[0]
                .starts_with("line 1: fields that are not part of a record are not sent: `note`")
        );
    }

    #[test]
    fn a_date_as_a_timestamp_and_replaced_bytes_get_a_warning() {
        for (fields, warning) in [
            (r#""a","timestamp":20261225"#, "a date"),
            (r#""a","timestamp":20261225120000"#, "a date"),
            (r#""a\ufffd""#, "U+FFFD"),
        ] {
            let decoded = decode(&format!(r#"{{"key":"k","value":{fields}}}"#)).unwrap();
            assert!(decoded.warnings.concat().contains(warning), "{fields}");
        }
    }
}
