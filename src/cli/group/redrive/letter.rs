//! Splits a dead letter into the copy of its record and the fields that the broker added.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use ottla_config::share::letter::{HEADERS, KEY_ADDED, TOO_LARGE, UNREADABLE, VALUE_ADDED};

use crate::queries::logs::{Place, Record};

/// How far a producer's clock may be ahead of the broker's.
const CLOCK_SKEW_MS: i64 = 60_000;

pub(super) struct Letter {
    pub(super) group: String,
    /// The partition and the offset of the dead record.
    pub(super) origin: Place,
    pub(super) offset: i64,
    /// The parts of the dead record that the letter contains, with the letter's timestamp.
    pub(super) record: Record,
    pub(super) has_copy: bool,
}

impl Letter {
    /// Returns `None` for a record that is not a dead letter.
    pub(super) fn parse(mut record: Record) -> Option<Self> {
        // The dead record may itself be a letter, so only the last header of each name is the
        // broker's.
        let [topic, partition, offset, group, _, message] = HEADERS.map(|name| {
            let at = record
                .headers
                .iter()
                .rposition(|(key, _)| key == name.as_bytes())?;
            String::from_utf8(record.headers.remove(at).1?).ok()
        });
        let message = message.unwrap_or_default();
        record.key.take_if(|_| message.contains(KEY_ADDED));
        record.value.take_if(|_| message.contains(VALUE_ADDED));
        let has_content =
            record.key.is_some() || record.value.is_some() || !record.headers.is_empty();
        Some(Self {
            group: group?,
            origin: (topic?, partition?.parse().ok().filter(|it| *it >= 0)?),
            offset: offset?
                .parse()
                .ok()
                .filter(|it| (0..i64::MAX).contains(it))?,
            has_copy: has_content && !message.contains(TOO_LARGE) && !message.contains(UNREADABLE),
            record,
        })
    }

    /// Distinguishes letters that refer to the same offset because their topic was deleted and
    /// recreated between them.
    pub(super) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let record = &self.record;
        (&record.key, &record.value, &record.headers).hash(&mut hasher);
        hasher.finish()
    }

    /// Whether `found` matches the key and the value, as far as the letter contains them.
    pub(super) fn agrees_with(&self, found: &Record) -> bool {
        let own = &self.record;
        if self.has_copy {
            own.key == found.key && own.value == found.value
        } else {
            own.key.is_none() || own.key == found.key
        }
    }

    /// Whether `found` seems to belong to a later topic with the same name. `has_deaths` says
    /// whether the group has any dead record in the current partition.
    pub(super) fn is_older_than(&self, found: &Record, has_deaths: bool) -> bool {
        let skew = if has_deaths { CLOCK_SKEW_MS } else { 0 };
        self.record.timestamp_ms.saturating_add(skew) < found.timestamp_ms
    }
}
