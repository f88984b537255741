//! Decides which of a topic's limits a change of settings tightens, and how many records such a
//! limit makes due. Pure.

use std::collections::BTreeMap;
use std::fmt;

use ottla_config::ConfigSource;
use ottla_config::keys::key::list_items;
use ottla_config::keys::topic_keys::{
    CLEANUP_POLICY, MIN_COMPACTION_LAG_MS, REMOTE_STORAGE_ENABLE, RETENTION_BYTES, RETENTION_MS,
    TopicKey,
};

use ottla_cli_base::value::{bytes, span};

/// The settings that decide which records a topic keeps.
pub(super) const KEYS: [&TopicKey; 5] = [
    CLEANUP_POLICY,
    MIN_COMPACTION_LAG_MS,
    REMOTE_STORAGE_ENABLE,
    RETENTION_BYTES,
    RETENTION_MS,
];

/// Whose settings change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    Topic,
    Broker(i32),
    Cluster,
}

impl Level {
    /// Kafka's code for the source. A lower one takes precedence.
    const fn source(self) -> i8 {
        let source = match self {
            Self::Topic => ConfigSource::Topic,
            Self::Broker(_) => ConfigSource::Broker,
            Self::Cluster => ConfigSource::Cluster,
        };
        source.wire_code()
    }
}

/// The operations on a setting, with Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    Set = 0,
    Delete = 1,
    Append = 2,
    Subtract = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Edit<'a> {
    pub(crate) operation: Operation,
    pub(crate) key: &'a str,
    /// Only a deletion has none.
    pub(crate) value: Option<&'a str>,
}

impl<'a> Edit<'a> {
    /// Sets a value, or deletes the setting if there is none.
    pub(crate) const fn new(key: &'a str, value: Option<&'a str>) -> Self {
        let operation = match value {
            Some(_) => Operation::Set,
            None => Operation::Delete,
        };
        Self {
            operation,
            key,
            value,
        }
    }

    fn topic_key(&self, level: Level) -> Option<&'static TopicKey> {
        KEYS.into_iter().find(|it| match level {
            Level::Topic => it.key.name == self.key,
            Level::Broker(_) | Level::Cluster => {
                it.synonyms.first().is_some_and(|it| it.broker == self.key)
            }
        })
    }

    /// False if no topic can lose records by this edit, whatever its settings are.
    pub(super) fn may_shorten(&self, level: Level) -> bool {
        self.topic_key(level).is_some() && !matches!(self.value, Some("-1" | "true"))
    }
}

/// A limit that is new, or stricter than before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    /// In milliseconds.
    Age(i64),
    /// In bytes for each partition.
    Size(u64),
    /// The same for a topic whose size the brokers' disks do not show.
    TieredSize(u64),
    /// Compaction spares only the records that are younger than this many milliseconds.
    Compaction(i64),
    NoTiering,
}

/// What is known about a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) start: i64,
    pub(super) end: i64,
    /// The first offset that the limit spares, if the limit names one.
    pub(super) cut: Option<i64>,
    pub(super) bytes: Option<u64>,
}

impl Limit {
    pub(super) fn due(self, span: Span) -> Option<u64> {
        let count = u64::try_from(span.end - span.start).ok()?;
        match self {
            _ if count == 0 => Some(0),
            Self::Age(_) | Self::Compaction(_) | Self::NoTiering => {
                u64::try_from(span.cut?.clamp(span.start, span.end) - span.start).ok()
            }
            // This takes the records to be of one size.
            Self::Size(limit) => {
                let size = span.bytes?;
                let excess = u128::from(size.saturating_sub(limit)) * u128::from(count);
                excess.div_ceil(size.max(1).into()).try_into().ok()
            }
            Self::TieredSize(_) => None,
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Age(ms @ ..1000) => write!(out, "they are older than {ms} ms"),
            Self::Age(ms) => write!(out, "they are older than {}", span(ms.unsigned_abs())),
            Self::Size(limit) | Self::TieredSize(limit) => {
                write!(out, "a partition keeps only {}", bytes(limit))
            }
            Self::Compaction(_) => out.write_str(
                "compaction keeps only the newest record of each key, and none without a key",
            ),
            Self::NoTiering => out.write_str("only the object store has them"),
        }
    }
}

/// The values that a topic has or could inherit, each with its source, in order of precedence.
#[derive(Clone, Debug, Default)]
pub(super) struct Layers(BTreeMap<&'static str, Vec<(i8, String)>>);

impl Layers {
    pub(super) fn add(&mut self, key: &TopicKey, source: i8, value: String) {
        self.0
            .entry(key.key.name)
            .or_default()
            .push((source, value));
    }

    fn value(&self, key: &'static TopicKey) -> &str {
        let first = self.0.get(key.key.name).and_then(|it| it.first());
        first.map_or_else(|| key.key.default.unwrap_or_default(), |(_, value)| value)
    }

    fn has_policy(&self, policy: &str) -> bool {
        list_items(self.value(CLEANUP_POLICY)).contains(&policy)
    }

    /// The value of `key`, or the largest number if it limits nothing.
    fn limit(&self, policy: &str, key: &'static TopicKey) -> i64 {
        let number = self.value(key).parse().ok();
        number
            .filter(|it| *it >= 0 && self.has_policy(policy))
            .unwrap_or(i64::MAX)
    }

    /// Returns `None` for an invalid value, which the cluster will refuse.
    fn apply(&mut self, level: Level, edit: &Edit<'_>) -> Option<()> {
        let Some(key) = edit.topic_key(level) else {
            return Some(());
        };
        let given = edit.value.unwrap_or_default();
        let mut items = list_items(self.value(key));
        let value = match edit.operation {
            Operation::Delete => None,
            Operation::Set => Some(given.to_owned()),
            Operation::Append => Some([items, list_items(given)].concat().join(",")),
            Operation::Subtract => {
                items.retain(|it| !list_items(given).contains(it));
                Some(items.join(","))
            }
        };
        let values = self.0.entry(key.key.name).or_default();
        values.retain(|(source, _)| *source != level.source());
        if let Some(value) = value {
            let at = values.iter().take_while(|it| it.0 < level.source()).count();
            values.insert(at, (level.source(), key.key.normalise(&value).ok()?));
        }
        Some(())
    }

    pub(super) fn stricter_limits(
        &self,
        level: Level,
        edits: &[Edit<'_>],
        of_cluster: &[Edit<'_>],
    ) -> Vec<Limit> {
        let mut after = self.clone();
        let of_cluster = of_cluster.iter().map(|it| (Level::Cluster, it));
        let mut all = of_cluster.chain(edits.iter().map(|it| (level, it)));
        if all.any(|(level, edit)| after.apply(level, edit).is_none()) {
            return Vec::new();
        }
        let lowered =
            |policy, key| Some(after.limit(policy, key)).filter(|it| *it < self.limit(policy, key));
        let is_tiered = |layers: &Self| layers.value(REMOTE_STORAGE_ENABLE) == "true";
        let size = if is_tiered(self) {
            Limit::TieredSize
        } else {
            Limit::Size
        };
        let limits = [
            lowered("delete", RETENTION_MS).map(Limit::Age),
            lowered("delete", RETENTION_BYTES).map(|it| size(it.unsigned_abs())),
            lowered("compact", MIN_COMPACTION_LAG_MS).map(Limit::Compaction),
            (is_tiered(self) && !is_tiered(&after)).then_some(Limit::NoTiering),
        ];
        limits.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use ottla_config::keys::topic_keys;

    use super::Limit::{Age, Compaction, NoTiering, Size, TieredSize};
    use super::*;

    const WEEK: i64 = 604_800_000;

    /// `values` are `SOURCE:KEY=VALUE`. `edit` is `KEY=VALUE`, `KEY+ITEM`, `KEY~ITEM` or `KEY`.
    fn limits(values: &str, level: Level, edit: &str) -> Vec<Limit> {
        let mut layers = Layers::default();
        for word in values.split_whitespace() {
            let (source, pair) = word.split_once(':').unwrap();
            let (key, value) = pair.split_once('=').unwrap();
            layers.add(
                topic_keys::find(key).unwrap(),
                source.parse().unwrap(),
                value.into(),
            );
        }
        let signs = [
            ('=', Operation::Set),
            ('+', Operation::Append),
            ('~', Operation::Subtract),
        ];
        let with_value = signs.into_iter().find_map(|(sign, operation)| {
            let (key, value) = edit.split_once(sign)?;
            Some(Edit {
                operation,
                key,
                value: Some(value),
            })
        });
        layers.stricter_limits(
            level,
            &[with_value.unwrap_or_else(|| Edit::new(edit, None))],
            &[],
        )
    }

    #[test]
    fn only_a_limit_that_gets_stricter_counts() {
        let topic = Level::Topic;
        for (values, level, edit, expected) in [
            ("", topic, "retention.ms=30", &[Age(30)][..]),
            ("", topic, "retention.ms=1d", &[Age(86_400_000)]),
            ("", topic, "retention.ms=8d", &[]),
            ("", topic, "retention.ms=-1", &[]),
            ("", topic, "retention.ms=soon", &[]),
            ("", topic, "segment.ms=1", &[]),
            ("1:retention.ms=-1", topic, "retention.ms", &[Age(WEEK)]),
            (
                "1:retention.ms=9 3:retention.ms=5",
                topic,
                "retention.ms",
                &[Age(5)],
            ),
            (
                "1:retention.ms=9 4:retention.ms=-1",
                topic,
                "retention.ms",
                &[],
            ),
            ("", topic, "retention.bytes=1KiB", &[Size(1024)]),
            (
                "1:remote.storage.enable=true",
                topic,
                "retention.bytes=9",
                &[TieredSize(9)],
            ),
            (
                "1:remote.storage.enable=true",
                topic,
                "remote.storage.enable",
                &[NoTiering],
            ),
            ("1:cleanup.policy=compact", topic, "retention.ms=30", &[]),
            (
                "1:cleanup.policy=compact",
                topic,
                "cleanup.policy",
                &[Age(WEEK)],
            ),
            (
                "1:cleanup.policy=compact",
                topic,
                "cleanup.policy+delete",
                &[Age(WEEK)],
            ),
            (
                "1:cleanup.policy=compact,delete",
                topic,
                "cleanup.policy~delete",
                &[],
            ),
            ("", topic, "cleanup.policy=compact", &[Compaction(0)]),
            ("", Level::Cluster, "log.retention.ms=30", &[Age(30)]),
            (
                "1:retention.ms=99",
                Level::Cluster,
                "log.retention.ms=30",
                &[],
            ),
            (
                "2:retention.ms=99",
                Level::Cluster,
                "log.retention.ms=30",
                &[],
            ),
            (
                "3:retention.ms=99",
                Level::Broker(1),
                "log.retention.ms=30",
                &[Age(30)],
            ),
            (
                "3:retention.ms=-1 4:retention.ms=7",
                Level::Cluster,
                "log.retention.ms",
                &[Age(7)],
            ),
        ] {
            assert_eq!(limits(values, level, edit), expected, "{values} {edit}");
        }
    }

    #[test]
    fn a_count_is_unknown_only_if_the_partition_has_records() {
        for (limit, end, cut, bytes, expected) in [
            (Age(1), 110, Some(40), None, Some(30)),
            (Age(1), 110, Some(10), None, Some(0)),
            (Age(1), 110, Some(111), None, Some(100)),
            (Age(1), 110, None, None, None),
            (Age(1), 10, None, None, Some(0)),
            (Size(250), 110, None, Some(1000), Some(75)),
            (Size(1000), 110, None, Some(1000), Some(0)),
            (Size(250), 110, None, None, None),
            (TieredSize(250), 110, None, Some(1), None),
        ] {
            let span = Span {
                start: 10,
                end,
                cut,
                bytes,
            };
            assert_eq!(limit.due(span), expected, "{limit:?} {span:?}");
        }
    }
}
