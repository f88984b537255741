//! Separates a dead letter into the copy of its record and what the broker has added.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use ottla_config::share::letter::{HEADERS, KEY_ADDED, TOO_LARGE, UNREADABLE, VALUE_ADDED};

use super::logs::{Place, Record};

/// How far a producer's clock may be ahead of the broker's.
const CLOCK_SKEW_MS: i64 = 60_000;

pub(super) struct Letter {
    pub(super) group: String,
    /// The partition and the offset of the record that died.
    pub(super) origin: Place,
    pub(super) offset: i64,
    /// As much of that record as the letter has, with the time of the letter.
    pub(super) record: Record,
    pub(super) has_copy: bool,
}

impl Letter {
    /// Returns `None` for a record that is not a dead letter.
    pub(super) fn parse(mut record: Record) -> Option<Self> {
        // The record that died may itself be a letter, so only the last header of each name is the broker's.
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

    /// Tells letters apart that name the same offset, because their topic was deleted and created again between them.
    pub(super) fn digest(&self) -> u64 {
        let (mut hasher, record) = (DefaultHasher::new(), &self.record);
        (&record.key, &record.value, &record.headers).hash(&mut hasher);
        hasher.finish()
    }

    /// Whether a record has the key and the value that the letter knows of.
    pub(super) fn agrees_with(&self, found: &Record) -> bool {
        let own = &self.record;
        if self.has_copy {
            own.key == found.key && own.value == found.value
        } else {
            own.key.is_none() || own.key == found.key
        }
    }

    /// Whether a record seems to belong to a later topic with the same name. `has_deaths` says whether the group has given up any
    /// record in the current partition.
    pub(super) fn is_older_than(&self, found: &Record, has_deaths: bool) -> bool {
        let skew = if has_deaths { CLOCK_SKEW_MS } else { 0 };
        self.record.timestamp_ms.saturating_add(skew) < found.timestamp_ms
    }
}
