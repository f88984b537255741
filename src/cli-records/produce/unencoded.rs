//! Warns once about a key, and once about a value, that lacks the schema id which the topic's
//! consumers expect.

use ottla_cli_base::say;
use ottla_schema::id::{self, KEY_HEADER, VALUE_HEADER};

use super::decoder::Entry;
use super::input::{Line, Parsing};
use super::json::Header;

pub(super) struct Unencoded {
    topic: String,
    /// For keys and for values: whether they have a subject, and the user has not been warned yet.
    watched: [bool; 2],
}

impl Unencoded {
    pub(super) fn new(topic: &str, watched: [bool; 2]) -> Self {
        Self {
            topic: topic.to_owned(),
            watched,
        }
    }

    /// `common` are the headers that every record gets.
    pub(super) fn check(&mut self, entries: &[Entry], parsing: &Parsing, common: &[Header]) {
        if !self.watched.contains(&true) {
            return;
        }
        for entry in entries {
            match entry {
                Entry::Text(text) => self.check_record(&parsing.line(text), &[], common),
                Entry::Record(given) => {
                    let line = Line {
                        key: given.key.as_deref(),
                        value: given.value.as_deref(),
                    };
                    self.check_record(&line, &given.headers, common);
                }
            }
        }
    }

    fn check_record(&mut self, line: &Line<'_>, own: &[Header], common: &[Header]) {
        let topic = &self.topic;
        let sides = [
            ("key", KEY_HEADER, line.key),
            ("value", VALUE_HEADER, line.value),
        ];
        for (is_watched, (side, header, bytes)) in self.watched.iter_mut().zip(sides) {
            let is_plain = bytes.is_some_and(|bytes| id::split(bytes).is_none());
            let has_header = own
                .iter()
                .chain(common)
                .any(|(name, _)| name == header.as_bytes());
            if *is_watched && is_plain && !has_header {
                *is_watched = false;
                say(&format!(
                    "warning: topic {topic} has a schema, but a {side} is not encoded with it, so \
                     deserializers will fail on it; add `--{side}-schema {topic}-{side}`"
                ));
            }
        }
    }
}
