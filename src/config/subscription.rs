//! A subscription to clients' metrics (KIP-714): the configs of a resource of the type
//! `CLIENT_METRICS`, with Kafka's names and rules.
//!
//! A subscription exists as long as one of its keys is set.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::keys::declare::key;
use crate::keys::key::{ConfigKey, Kind, ValueError, list_items};
use crate::pattern::Pattern;
use crate::{Overrides, suggest};

const INTERVAL: &str = "interval.ms";
const MATCH: &str = "match";
const METRICS: &str = "metrics";

/// The default of `interval.ms`, and the longest interval that the broker sends to a client.
pub const INTERVAL_MS_DEFAULT: u32 = 300_000;
const INTERVALS_MS: RangeInclusive<u32> = 100..=3_600_000;

static KEYS: [ConfigKey; 3] = [
    key(INTERVAL, Kind::Int)
        .default("300000")
        .dynamic()
        .doc("How often a client pushes its metrics, from 100 ms to 1 hour."),
    key(MATCH, Kind::List).default("").dynamic().doc(
        "Which clients push: a list of SELECTOR=PATTERN, all of which \
         must match. Empty for all clients.",
    ),
    key(METRICS, Kind::List)
        .default("")
        .dynamic()
        .doc("Prefixes of the names of the metrics that are pushed, or * for all."),
];

/// Every config of a subscription, sorted by name.
pub fn keys() -> &'static [ConfigKey] {
    &KEYS
}

/// The config of this name.
pub fn find(name: &str) -> Option<&'static ConfigKey> {
    KEYS.iter().find(|key| key.name == name)
}

/// A property of a client that a subscription can match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selector {
    InstanceId,
    ClientId,
    SoftwareName,
    SoftwareVersion,
    SourceAddress,
    SourcePort,
}

const SELECTORS: [(&str, Selector); 6] = [
    ("client_instance_id", Selector::InstanceId),
    ("client_id", Selector::ClientId),
    ("client_software_name", Selector::SoftwareName),
    ("client_software_version", Selector::SoftwareVersion),
    ("client_source_address", Selector::SourceAddress),
    ("client_source_port", Selector::SourcePort),
];

/// Why a subscription is refused. Each message starts with Kafka's text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscriptionError {
    #[error("Subscription name can't be empty")]
    NoName,
    #[error("Unknown client metrics configuration: {key}{}", suggest::hint(suggestion.as_deref()))]
    UnknownKey {
        key: String,
        /// The name that was probably meant.
        suggestion: Option<String>,
    },
    #[error(transparent)]
    Value(#[from] ValueError),
    #[error("Invalid value {0} for {INTERVAL}, interval must be between 100 and 3600000 (1 hour)")]
    Interval(String),
    #[error("Illegal client matching pattern: {item}: {reason}")]
    Pattern { item: String, reason: String },
}

/// Which clients push which metrics, and how often.
#[derive(Clone, Debug)]
pub struct Subscription {
    /// Prefixes of names, or `*`.
    pub metrics: Vec<String>,
    pub interval_ms: u32,
    patterns: BTreeMap<Selector, Pattern>,
}

impl Subscription {
    /// Reads configs in their canonical form.
    ///
    /// # Errors
    /// The interval or a pattern isn't legal.
    pub fn new(configs: &Overrides) -> Result<Self, SubscriptionError> {
        let list = |key: &str| list_items(configs.get(key).map_or("", String::as_str));
        let interval_ms = match configs.get(INTERVAL) {
            Some(text) => {
                let legal = text.parse().ok().filter(|ms| INTERVALS_MS.contains(ms));
                legal.ok_or_else(|| SubscriptionError::Interval(text.clone()))?
            }
            None => INTERVAL_MS_DEFAULT,
        };
        // If a selector has two patterns, the last one applies, as in Kafka.
        let patterns = list(MATCH).into_iter().map(pattern);
        Ok(Self {
            metrics: list(METRICS).into_iter().map(str::to_owned).collect(),
            interval_ms,
            patterns: patterns.collect::<Result<_, _>>()?,
        })
    }

    /// Whether the subscription applies to a client. An unknown property of the client matches no
    /// pattern.
    pub fn matches<'a>(&self, client: impl Fn(Selector) -> Option<&'a str>) -> bool {
        let mut patterns = self.patterns.iter();
        patterns
            .all(|(selector, pattern)| client(*selector).is_some_and(|text| pattern.matches(text)))
    }
}

fn pattern(item: &str) -> Result<(Selector, Pattern), SubscriptionError> {
    let illegal = |reason: String| SubscriptionError::Pattern {
        item: item.to_owned(),
        reason,
    };
    let parts: Vec<&str> = item.trim_end_matches('=').split('=').collect();
    let [name, text] = parts[..] else {
        return Err(illegal("write SELECTOR=PATTERN, with one =".to_owned()));
    };
    let Some((_, selector)) = SELECTORS.iter().find(|(known, _)| *known == name.trim()) else {
        let names = SELECTORS.map(|(name, _)| name).join(", ");
        return Err(illegal(format!("the selectors are {names}")));
    };
    let pattern = Pattern::new(text.trim()).map_err(|invalid| illegal(invalid.0))?;
    Ok((*selector, pattern))
}

/// The canonical form of a subscription's configs.
///
/// # Errors
/// A name is unknown, or a value isn't legal.
pub fn check(configs: &Overrides) -> Result<Overrides, SubscriptionError> {
    let mut checked = Overrides::new();
    for (name, value) in configs {
        let key = find(name).ok_or_else(|| SubscriptionError::UnknownKey {
            key: name.clone(),
            suggestion: suggest::nearest(name, KEYS.iter().map(|key| key.name)),
        })?;
        let value = key.normalise(value)?;
        // Kafka accepts a repeated item and drops the duplicate.
        let mut items = list_items(&value);
        let mut seen = BTreeSet::new();
        items.retain(|item| seen.insert(*item));
        checked.insert(name.clone(), items.join(","));
    }
    Subscription::new(&checked)?;
    Ok(checked)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(key: &str, value: &str) -> Overrides {
        [(key.to_owned(), value.to_owned())].into()
    }

    #[test]
    fn values_become_canonical() {
        assert_eq!(check(&one(INTERVAL, "5s")), Ok(one(INTERVAL, "5000")));
        assert_eq!(check(&one(METRICS, "b, a,b")), Ok(one(METRICS, "b,a")));
        let default = find(INTERVAL).unwrap().default.unwrap();
        assert_eq!(default, INTERVAL_MS_DEFAULT.to_string());
    }

    #[test]
    fn what_is_not_legal_is_refused_with_the_reason() {
        for (key, value, reason) in [
            (INTERVAL, "99", "between 100 and"),
            (INTERVAL, "3600001", "between 100 and"),
            (INTERVAL, "-1", "between 100 and"),
            (INTERVAL, "soon", "Not a number"),
            (METRICS, "a,,b", "must not be empty"),
            (MATCH, "client_id", "SELECTOR=PATTERN"),
            (MATCH, "client_id=", "SELECTOR=PATTERN"),
            (MATCH, "client_id=a=b", "SELECTOR=PATTERN"),
            (MATCH, "user=a", "client_source_port"),
            (MATCH, "client_id=[", "unclosed"),
            ("metric", "*", "did you mean metrics?"),
        ] {
            let refused = check(&one(key, value)).unwrap_err().to_string();
            assert!(refused.contains(reason), "{key}={value}: {refused}");
        }
    }

    #[test]
    fn every_pattern_must_match_a_whole_value() {
        let matches = |patterns: &str| {
            let subscription = Subscription::new(&one(MATCH, patterns)).unwrap();
            subscription.matches(|selector| match selector {
                Selector::ClientId => Some("orders-1"),
                Selector::SoftwareName => Some("librdkafka"),
                _ => None,
            })
        };
        assert!(matches(""));
        assert!(matches("client_id = orders-.*,client_software_name=lib.*"));
        assert!(!matches("client_id=orders"));
        assert!(!matches("client_id=orders-.*,client_software_name=java"));
        assert!(!matches("client_source_port=.*"));
        assert!(matches("client_id=other,client_id=orders-1"));
    }
}
