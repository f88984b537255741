//! The configuration of one topic as the code uses it: typed, with every default filled in.

use std::cmp::Ordering;
use std::time::Duration;

use ottla_metadata::PartitionImage;
use ottla_metadata::feature::{Feature, LevelTooLow};
use ottla_metadata::remote::BACKUP_EXCLUDE;

use crate::keys::key::{Effect, ValueError};
use crate::keys::topic_keys::TopicKey;
use crate::keys::{broker_keys, topic_keys};
use crate::schedule::ScheduleError;
use crate::{Layers, Overrides, Tiering, suggest};

/// The cleanup policy for old segments. If neither flag is set, all records are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleanup {
    /// Remove by time and size.
    pub delete: bool,
    /// Keep the latest record of each key.
    pub compact: bool,
}

/// Where the records of a topic come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicOrigin {
    /// This cluster's clients write them.
    Clients,
    /// A mirror copies them from another cluster.
    Mirror,
    /// A mirror has ended, and only the markers that abort its open transactions are written.
    Aborts,
    /// A mirror has copied the first records, and clients write the rest.
    Promoted {
        /// The leader epoch in which this cluster's records begin.
        first_epoch: i32,
        /// The source had no producer with this id or a higher one.
        first_producer_id: i64,
    },
}

/// The compression with which the broker stores batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// Whatever the producer chose.
    Producer,
    /// No compression.
    Uncompressed,
    /// gzip; `None` is the codec's default level.
    Gzip(Option<u8>),
    /// snappy.
    Snappy,
    /// lz4 at a level.
    Lz4(u8),
    /// zstd at a level; may be negative.
    Zstd(i32),
}

/// The clock from which a record's timestamp comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer's.
    CreateTime,
    /// The broker's, at append.
    LogAppendTime,
}

/// How much of a produced batch the broker validates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidateRecords {
    /// Every record, compressed or not.
    Full,
    /// Every record of an uncompressed batch, the header of a compressed one.
    Auto,
    /// The batch header only.
    Header,
}

/// One topic's configuration. Durations of `None` are "never", sizes of `None` "no limit".
#[derive(Clone, Debug, PartialEq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent settings"
)]
pub struct TopicConfig {
    /// This is not a setting. The broker takes it from the state of the topic's mirror.
    pub origin: TopicOrigin,
    /// `segment.bytes`.
    pub segment_size: u32,
    /// `segment.ms`.
    pub segment_age_max: Duration,
    /// `segment.jitter.ms`.
    pub segment_jitter_max: Duration,
    /// `segment.index.bytes`.
    pub index_size_max: u32,
    /// `index.interval.bytes`.
    pub index_interval: u32,
    /// `preallocate`.
    pub preallocate: bool,
    /// `file.delete.delay.ms`.
    pub file_delete_delay: Duration,
    /// `retention.ms`.
    pub retention: Option<Duration>,
    /// `retention.bytes`.
    pub retention_size: Option<u64>,
    /// `None` unless `remote.storage.enable` is true.
    pub tiering: Option<Tiering>,
    /// `flush.messages`.
    pub flush_messages: Option<u64>,
    /// `flush.ms`.
    pub flush_interval: Option<Duration>,
    /// Whether acknowledgements wait for the disk, by `flush.on.ack=true` or by `flush.messages=1`.
    pub flush_on_ack: bool,
    /// `cleanup.policy`.
    pub cleanup: Cleanup,
    /// Whether records must have keys. This stays true while compaction is paused because the nodes
    /// disagree on the policy.
    pub needs_keys: bool,
    /// `delete.retention.ms`.
    pub delete_retention: Duration,
    /// `min.compaction.lag.ms`.
    pub compaction_lag_min: Duration,
    /// `max.compaction.lag.ms`.
    pub compaction_lag_max: Duration,
    /// `min.cleanable.dirty.ratio`.
    pub cleanable_dirty_ratio_min: f64,
    /// `compression.type` with its level.
    pub compression: Compression,
    /// `max.message.bytes`.
    pub batch_size_max: u32,
    /// `max.decompressed.message.bytes`.
    pub record_size_max: u32,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max: Option<Duration>,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max: Option<Duration>,
    /// `validate.records`.
    pub validate_records: ValidateRecords,
    /// `min.insync.replicas` as given, or derived from the replicas; not yet clamped to them.
    pub min_insync_replicas: MinInsyncReplicas,
    /// `delete.protection`.
    pub is_delete_protected: bool,
    /// `unclean.leader.election.enable`.
    pub unclean_leader_election: bool,
    /// `producer.id.expiration.ms`, which is the broker's: a producer idle for this long is
    /// forgotten.
    pub producer_id_expiration: Duration,
}

/// Why overrides of a topic are refused (`INVALID_CONFIG`). Texts follow Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopicConfigError {
    /// No topic config has this name.
    #[error("Unknown topic config name: {key}{}", suggest::hint(suggestion.as_deref()))]
    UnknownKey {
        /// The name.
        key: String,
        /// The name that was probably meant.
        suggestion: Option<String>,
    },
    /// The value is not valid for the key.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// Two values contradict each other.
    #[error(
        "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
    )]
    CompactionLag {
        /// `min.compaction.lag.ms`.
        min: u64,
        /// `max.compaction.lag.ms`.
        max: u64,
    },
    /// Tiered storage was asked for, and the cluster has no object store.
    #[error(
        "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage."
    )]
    RemoteStorage,
    /// Some nodes may be too old for tiered storage.
    #[error("{}", LevelTooLow::new("tiered storage", *needed).at(*level))]
    TieringLevel { needed: u16, level: u16 },
    /// Coordinators read their topics from the local disk.
    #[error("Internal topics cannot be configured with remote log storage.")]
    TieredInternalTopic,
    /// Uploaded records cannot be compacted.
    #[error(
        "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list."
    )]
    TieredAndCompacted,
    /// A local limit cannot be kept without uploads.
    #[error(
        "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and `retention.{unit}` must be set to the \
         identical value because there will be no more logs copied to the remote storage."
    )]
    LocalRetentionWithoutCopying { unit: &'static str },
    /// Turning tiering off deletes records, so it needs a second setting.
    #[error(
        "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and turn to read \
         only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote storage and delete \
         all remote data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`."
    )]
    TieringTurnedOff,
    /// Older brokers do not know `backup.exclude`.
    #[error("{}", Feature::Stamps.refusal_of(BACKUP_EXCLUDE))]
    ExclusionLevel,
    /// Older brokers do not know the settings of the schema registry.
    #[error(
        "{key} cannot be set, because {} and `ottla schema enable`",
        Feature::Schemas.refusal()
    )]
    SchemasLevel { key: String },
    /// Retention or a power cut would lose schemas, and the registry reads only one partition.
    #[error(
        "With schema.registry.managed=true, the topic _schemas must have one partition and the \
         settings cleanup.policy=compact and flush.on.ack=true."
    )]
    RegistryTopic,
    /// A refused dead letter would hold up its queue.
    #[error(
        "A topic with errors.deadletterqueue.group.enable=true cannot require schema ids, because a \
         rejected dead letter would stop its queue. Require them on the queue's own topic instead."
    )]
    ValidatedDeadLetters,
    /// The settings break a rule of schedule topics.
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
}

/// The value of `min.insync.replicas`. An explicit value applies unchanged. The default is 2 for
/// three or more replicas, and 1 otherwise.
///
/// If one of three replicas is lost, the other two still hold every acknowledged record and still
/// accept writes. Kafka's default of 1 would acknowledge records that only the leader has. The
/// minimum is computed for each partition from its current replicas, because records can be lost if
/// a leader and the controller use different minimums.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MinInsyncReplicas {
    /// The value was set explicitly.
    Given(u32),
    /// The value is derived from the number of replicas.
    Derived,
}

impl MinInsyncReplicas {
    /// The minimum for a partition with this many replicas.
    pub fn of(self, replicas: usize) -> usize {
        match self {
            Self::Given(given) => usize::try_from(given).unwrap_or(usize::MAX),
            Self::Derived if replicas >= 3 => 2,
            Self::Derived => 1,
        }
    }

    /// The size that the ISR must have for a write with `acks=all`, if the partition has this many
    /// replicas apart from those that a move is adding. It is never more than those.
    pub fn required_of(self, settled: usize) -> usize {
        self.of(settled).min(settled)
    }

    /// Compares the partition's ISR with its required size. A replica that a move is adding does not
    /// raise the minimum, but counts once it is in sync.
    pub fn compare_isr(self, partition: &PartitionImage) -> Ordering {
        let required = self.required_of(partition.settled_count());
        partition.isr.len().cmp(&required)
    }

    /// Whether the partition has too few in-sync replicas for a write with `acks=all`.
    pub fn is_missed_by(self, partition: &PartitionImage) -> bool {
        self.compare_isr(partition).is_lt()
    }
}

impl TopicConfig {
    /// The effective configuration of a topic.
    pub fn resolve(layers: &Layers<'_>) -> Self {
        let typed = Typed(layers);
        let node = crate::typed::Typed(*layers);
        let tiering = Tiering::resolve(layers);
        let mut cleanup = typed.cleanup();
        // A broker's default can change to compaction after the topic was tiered.
        cleanup.compact &= tiering.is_none();
        Self {
            origin: TopicOrigin::Clients,
            segment_size: typed.number(topic_keys::SEGMENT_BYTES),
            segment_age_max: typed.millis(topic_keys::SEGMENT_MS),
            segment_jitter_max: typed.millis(topic_keys::SEGMENT_JITTER_MS),
            index_size_max: typed.number(topic_keys::SEGMENT_INDEX_BYTES),
            index_interval: typed.number(topic_keys::INDEX_INTERVAL_BYTES),
            preallocate: typed.flag(topic_keys::PREALLOCATE),
            file_delete_delay: typed.millis(topic_keys::FILE_DELETE_DELAY_MS),
            retention: typed
                .limit(topic_keys::RETENTION_MS)
                .map(Duration::from_millis),
            retention_size: typed.limit(topic_keys::RETENTION_BYTES),
            flush_messages: typed.limit(topic_keys::FLUSH_MESSAGES),
            flush_interval: typed.limit(topic_keys::FLUSH_MS).map(Duration::from_millis),
            flush_on_ack: typed.flushes_on_ack(),
            is_delete_protected: typed.flag(topic_keys::DELETE_PROTECTION),
            cleanup,
            needs_keys: cleanup.compact,
            tiering,
            delete_retention: typed.millis(topic_keys::DELETE_RETENTION_MS),
            compaction_lag_min: typed.millis(topic_keys::MIN_COMPACTION_LAG_MS),
            compaction_lag_max: typed.millis(topic_keys::MAX_COMPACTION_LAG_MS),
            cleanable_dirty_ratio_min: typed
                .text(topic_keys::MIN_CLEANABLE_DIRTY_RATIO)
                .parse()
                .unwrap_or(0.5),
            compression: typed.compression(),
            batch_size_max: typed.number(topic_keys::MAX_MESSAGE_BYTES),
            record_size_max: typed.number(topic_keys::MAX_DECOMPRESSED_MESSAGE_BYTES),
            timestamp_type: match typed.text(topic_keys::MESSAGE_TIMESTAMP_TYPE).as_str() {
                "LogAppendTime" => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            timestamp_before_max: typed
                .limit(topic_keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS)
                .map(Duration::from_millis),
            timestamp_after_max: typed
                .limit(topic_keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS)
                .map(Duration::from_millis),
            validate_records: match typed.text(topic_keys::VALIDATE_RECORDS).as_str() {
                "auto" => ValidateRecords::Auto,
                "header" => ValidateRecords::Header,
                _ => ValidateRecords::Full,
            },
            min_insync_replicas: min_insync_replicas(layers),
            unclean_leader_election: typed.flag(topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE),
            producer_id_expiration: node.millis(broker_keys::PRODUCER_ID_EXPIRATION_MS),
        }
    }

    /// Like [`Self::normalise`], for a topic that cannot be tiered.
    ///
    /// # Errors
    /// The overrides are not legal, or they turn tiering on.
    pub fn check(overrides: &Overrides) -> Result<Overrides, TopicConfigError> {
        let checked = Self::normalise(overrides)?;
        if Tiering::is_enabled(&checked) {
            return Err(TopicConfigError::RemoteStorage);
        }
        Ok(checked)
    }

    /// Validates a topic's overrides, individually and together, and returns their canonical form.
    /// The rules of tiered storage also depend on the defaults, and are left to [`Tiering::check`].
    ///
    /// # Errors
    /// A name is unknown, a value isn't legal, or two contradict each other.
    pub fn normalise(overrides: &Overrides) -> Result<Overrides, TopicConfigError> {
        let mut checked = Overrides::new();
        for (name, value) in overrides {
            let Some(entry) = topic_keys::find(name) else {
                let suggestion = suggest::topic_key(name);
                return Err(TopicConfigError::UnknownKey {
                    key: name.clone(),
                    suggestion,
                });
            };
            checked.insert(name.clone(), entry.key.normalise(value)?);
        }
        let millis = |entry: &TopicKey| checked.get(entry.key.name)?.parse::<u64>().ok();
        if let Some(min) = millis(topic_keys::MIN_COMPACTION_LAG_MS)
            && let Some(max) = millis(topic_keys::MAX_COMPACTION_LAG_MS)
            && min > max
        {
            return Err(TopicConfigError::CompactionLag { min, max });
        }
        Ok(checked)
    }

    /// Whether `flush.messages` starts fsyncs for which Kafka would delay an acknowledgement, and
    /// ottla does not.
    pub const fn acknowledges_before_flush(&self) -> bool {
        self.flush_messages.is_some() && !self.flush_on_ack
    }

    /// A notice that explains how ottla differs from Kafka, for a user who has set `key`. That is
    /// `flush.messages` or its broker setting.
    pub fn flush_notice(key: &str) -> String {
        format!(
            "with a value above 1, {key} starts an fsync, but unlike Kafka, ottla acknowledges the write \
             without waiting for it; only flush.on.ack=true waits for the disk"
        )
    }

    /// The overrides that are kept and have no effect.
    pub fn unused(overrides: &Overrides) -> impl Iterator<Item = &str> {
        overrides.keys().map(String::as_str).filter(|name| {
            topic_keys::find(name).is_none_or(|entry| entry.key.effect == Effect::Unused)
                || (Tiering::is_limit(name) && !Tiering::is_enabled(overrides))
        })
    }
}

pub fn min_insync_replicas(layers: &Layers<'_>) -> MinInsyncReplicas {
    let answers = layers.topic_answers(topic_keys::MIN_INSYNC_REPLICAS);
    let given = answers.first().and_then(|answer| answer.text.parse().ok());
    given.map_or(MinInsyncReplicas::Derived, MinInsyncReplicas::Given)
}

/// Typed access to the settings of a topic. Stored values were validated when they were set. A
/// value from another version that does not parse is read as the key's default, and never causes a
/// panic.
pub(super) struct Typed<'a>(pub(super) &'a Layers<'a>);

impl Typed<'_> {
    fn text(&self, entry: &TopicKey) -> String {
        self.0.topic_value(entry).0.unwrap_or_default()
    }

    pub(super) fn long(&self, entry: &TopicKey) -> i64 {
        let value = self.text(entry).parse().ok();
        let default = || entry.key.default?.parse().ok();
        value.or_else(default).unwrap_or(0)
    }

    pub(super) fn number(&self, entry: &TopicKey) -> u32 {
        u32::try_from(self.long(entry)).unwrap_or(0)
    }

    pub(super) fn millis(&self, entry: &TopicKey) -> Duration {
        Duration::from_millis(u64::try_from(self.long(entry)).unwrap_or(0))
    }

    /// Negative numbers and the largest one mean "no limit".
    fn limit(&self, entry: &TopicKey) -> Option<u64> {
        let value = self.long(entry);
        if value == i64::MAX {
            None
        } else {
            u64::try_from(value).ok()
        }
    }

    pub(super) fn flag(&self, entry: &TopicKey) -> bool {
        self.text(entry) == "true"
    }

    pub(super) fn flushes_on_ack(&self) -> bool {
        self.flag(topic_keys::FLUSH_ON_ACK) || self.limit(topic_keys::FLUSH_MESSAGES) == Some(1)
    }

    pub(super) fn cleanup(&self) -> Cleanup {
        let text = self.text(topic_keys::CLEANUP_POLICY);
        let words = crate::keys::key::list_items(&text);
        Cleanup {
            delete: words.contains(&"delete"),
            compact: words.contains(&"compact"),
        }
    }

    fn compression(&self) -> Compression {
        match self.text(topic_keys::COMPRESSION_TYPE).as_str() {
            "uncompressed" => Compression::Uncompressed,
            "gzip" => {
                Compression::Gzip(u8::try_from(self.long(topic_keys::COMPRESSION_GZIP_LEVEL)).ok())
            }
            "snappy" => Compression::Snappy,
            "lz4" => Compression::Lz4(
                u8::try_from(self.long(topic_keys::COMPRESSION_LZ4_LEVEL)).unwrap_or(9),
            ),
            "zstd" => Compression::Zstd(
                i32::try_from(self.long(topic_keys::COMPRESSION_ZSTD_LEVEL)).unwrap_or(3),
            ),
            _ => Compression::Producer,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StaticConfig;

    fn overrides(pairs: &[(&str, &str)]) -> Overrides {
        pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect()
    }

    fn resolve(pairs: &[(&str, &str)]) -> TopicConfig {
        let fixed = StaticConfig::default();
        let topic = TopicConfig::check(&overrides(pairs)).unwrap();
        let layers = Layers {
            topic: Some(&topic),
            ..Layers::of_static(&fixed)
        };
        TopicConfig::resolve(&layers)
    }

    #[test]
    fn the_defaults_are_kafkas() {
        let config = resolve(&[]);
        assert_eq!(config.segment_size, 1 << 30);
        assert_eq!(config.retention, Some(Duration::from_hours(168)));
        assert_eq!(config.retention_size, None);
        assert_eq!(config.flush_messages, None);
        assert_eq!(config.flush_interval, None);
        assert_eq!(
            config.cleanup,
            Cleanup {
                delete: true,
                compact: false
            }
        );
        assert_eq!(config.batch_size_max, 1_048_588);
        assert_eq!(config.timestamp_before_max, None);
        assert_eq!(config.timestamp_after_max, Some(Duration::from_hours(1)));
        assert_eq!(config.compression, Compression::Producer);
        assert_eq!(config.validate_records, ValidateRecords::Full);
    }

    #[test]
    fn min_insync_replicas_follows_the_replicas_unless_given() {
        assert_eq!(resolve(&[]).min_insync_replicas.of(1), 1);
        assert_eq!(resolve(&[]).min_insync_replicas.of(2), 1);
        assert_eq!(resolve(&[]).min_insync_replicas.of(3), 2);
        assert_eq!(resolve(&[]).min_insync_replicas.of(5), 2);
        assert_eq!(
            resolve(&[("min.insync.replicas", "1")])
                .min_insync_replicas
                .of(3),
            1
        );
        assert_eq!(
            resolve(&[("min.insync.replicas", "3")])
                .min_insync_replicas
                .of(1),
            3
        );
    }

    #[test]
    fn overrides_are_typed() {
        let config = resolve(&[
            ("compression.type", "zstd"),
            ("compression.zstd.level", "-5"),
            ("cleanup.policy", "compact"),
            ("retention.ms", "-1"),
            ("message.timestamp.type", "LogAppendTime"),
            ("flush.on.ack", "TRUE"),
            ("retention.bytes", "1GiB"),
        ]);
        assert_eq!(config.compression, Compression::Zstd(-5));
        assert_eq!(
            config.cleanup,
            Cleanup {
                delete: false,
                compact: true
            }
        );
        assert_eq!(config.retention, None);
        assert_eq!(config.timestamp_type, TimestampType::LogAppendTime);
        assert!(config.flush_on_ack);
        assert_eq!(config.retention_size, Some(1 << 30));
    }

    #[test]
    fn wrong_overrides_are_refused_in_kafkas_words() {
        let table = [
            (("foo", "1"), "Unknown topic config name: foo"),
            (
                ("segment.bytes", "100"),
                "Invalid value 100 for configuration segment.bytes: Value must be at least 1048576",
            ),
            (
                ("segment.bytes", "x"),
                "Invalid value x for configuration segment.bytes: Not a number of type INT; write a whole \
                 number, alone or with a unit such as KB, MiB or GiB",
            ),
            (
                ("compression.gzip.level", "0"),
                "Invalid value 0 for configuration compression.gzip.level: \
                 Value must be between 1 and 9 or equal to -1",
            ),
            (
                ("compression.type", "foo"),
                "Invalid value foo for configuration compression.type: String must be one of: \
                 uncompressed, zstd, lz4, snappy, gzip, producer",
            ),
            (
                ("preallocate", "foo"),
                "Invalid value foo for configuration preallocate: \
                 Expected value to be either true or false",
            ),
            (
                ("min.cleanable.dirty.ratio", "1.5"),
                "Invalid value 1.5 for configuration min.cleanable.dirty.ratio: \
                 Value must be no more than 1",
            ),
        ];
        for (pair, text) in table {
            let error = TopicConfig::check(&overrides(&[pair])).unwrap_err();
            assert_eq!(error.to_string(), text);
        }
        let lag = [
            ("min.compaction.lag.ms", "10"),
            ("max.compaction.lag.ms", "5"),
        ];
        assert_eq!(
            TopicConfig::check(&overrides(&lag)),
            Err(TopicConfigError::CompactionLag { min: 10, max: 5 })
        );
        let tiered = overrides(&[("remote.storage.enable", "true")]);
        assert_eq!(
            TopicConfig::check(&tiered),
            Err(TopicConfigError::RemoteStorage)
        );
    }

    #[test]
    fn a_text_from_another_version_reads_as_the_default() {
        let fixed = StaticConfig::default();
        let topic = overrides(&[("segment.bytes", "huge"), ("retention.ms", "")]);
        let layers = Layers {
            topic: Some(&topic),
            ..Layers::of_static(&fixed)
        };
        let config = TopicConfig::resolve(&layers);
        assert_eq!(config.segment_size, 1 << 30);
        assert_eq!(config.retention, Some(Duration::from_hours(168)));
    }
}
