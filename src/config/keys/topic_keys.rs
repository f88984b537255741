//! The topic configs: Kafka 4.4's names, types, defaults and ranges, and those that ottla adds.
//!
//! - The table is sorted by name, so a lookup is a binary search and responses list the keys in
//!   order.
//! - A synonym is a broker key that provides a topic key's default. The first synonym that is set
//!   takes precedence.
//! - `internal.segment.bytes` is left out on purpose, because it exists for Kafka's own tests.

use ottla_metadata::{remote, schedules, schemas};

use crate::keys::declare::{key, keys};
use crate::keys::key::{ConfigKey, Kind, Update, Valid};
use crate::keys::{broker_keys, remote_keys};
use crate::registry::{RECORD_NAME_STRATEGY, TOPIC_NAME_STRATEGY, TOPIC_RECORD_NAME_STRATEGY};

/// The unit of a broker key, relative to the unit of its topic key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// The same unit.
    One,
    /// The broker key is in minutes, and the topic key in milliseconds.
    Minutes,
    /// The broker key is in hours, and the topic key in milliseconds.
    Hours,
}

/// A broker key that is the default of a topic key.
#[derive(Clone, Copy, Debug)]
pub struct Synonym {
    /// The name of the broker key.
    pub broker: &'static str,
    pub unit: Unit,
}

/// A topic config and the broker configs that give its default.
#[derive(Clone, Copy, Debug)]
pub struct TopicKey {
    pub key: ConfigKey,
    /// The broker keys that provide the default, in order of precedence.
    pub synonyms: &'static [Synonym],
}

impl Synonym {
    /// Converts the broker key's `value` to the unit of the topic key.
    pub fn convert(self, value: &str) -> String {
        let per_step = match self.unit {
            Unit::One => return value.to_owned(),
            Unit::Minutes => 60_000,
            Unit::Hours => 3_600_000,
        };
        match value.parse::<i64>() {
            // In Kafka's broker keys, any negative number means "no limit".
            Ok(count) if count < 0 => "-1".to_owned(),
            Ok(count) => count.saturating_mul(per_step).to_string(),
            Err(_) => value.to_owned(),
        }
    }
}

/// The topic key called `name`.
pub fn find(name: &str) -> Option<&'static TopicKey> {
    let at = TOPIC_KEYS
        .binary_search_by(|entry| entry.key.name.cmp(name))
        .ok()?;
    TOPIC_KEYS.get(at)
}

impl ConfigKey {
    /// Makes this a setting of topics, all of which can change at run time.
    const fn for_topics(mut self, synonyms: &'static [Synonym]) -> TopicKey {
        self.update = Update::Dynamic;
        TopicKey {
            key: self,
            synonyms,
        }
    }
}

const fn synonym(broker: &ConfigKey) -> Synonym {
    Synonym {
        broker: broker.name,
        unit: Unit::One,
    }
}

const fn in_minutes(broker: &ConfigKey) -> Synonym {
    Synonym {
        broker: broker.name,
        unit: Unit::Minutes,
    }
}

const fn in_hours(broker: &ConfigKey) -> Synonym {
    Synonym {
        broker: broker.name,
        unit: Unit::Hours,
    }
}

keys! {
    /// Every topic key, sorted by name.
    pub static TOPIC_KEYS: &[TopicKey];

    #[expect(dead_code, reason = "it is read through the name that `ottla_metadata` defines")]
    pub(crate) BACKUP_EXCLUDE = key(remote::BACKUP_EXCLUDE, Kind::Boolean).default("false")
        .unknown_to_kafka()
        .doc("Whether backups leave out the topic's records. They still hold its settings. Internal topics are always backed up.")
        .for_topics(&[]);
    pub CLEANUP_POLICY = key("cleanup.policy", Kind::List).default("delete").valid(Valid::ListOf(&["compact", "delete"]))
        .doc("What happens to old segments: `delete` removes them when they exceed the retention limits, `compact` keeps the \
              latest record of each key; both may be given. Empty keeps everything.")
        .for_topics(&[synonym(broker_keys::LOG_CLEANUP_POLICY)]);
    pub(crate) COMPRESSION_GZIP_LEVEL = key("compression.gzip.level", Kind::Int).default("-1").valid(Valid::BetweenOr(1, 9, -1))
        .doc("The gzip level used when compression.type is gzip; -1 is the codec's own default.")
        .for_topics(&[synonym(broker_keys::COMPRESSION_GZIP_LEVEL)]);
    pub(crate) COMPRESSION_LZ4_LEVEL = key("compression.lz4.level", Kind::Int).default("9").valid(Valid::Between(1, 17))
        .doc("Kafka's level for compression.type=lz4. The lz4 encoder of ottla has only one level, so all values give the same result.")
        .for_topics(&[synonym(broker_keys::COMPRESSION_LZ4_LEVEL)]);
    pub COMPRESSION_TYPE = key("compression.type", Kind::String)
        .default("producer").valid(Valid::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]))
        .doc("The compression with which the broker stores batches: one of the codecs, `uncompressed`, or `producer`, which \
              keeps what the producer chose.")
        .for_topics(&[synonym(broker_keys::COMPRESSION_TYPE)]);
    pub(crate) COMPRESSION_ZSTD_LEVEL = key("compression.zstd.level", Kind::Int).default("3").valid(Valid::Between(-131_072, 22))
        .doc("The zstd level used when compression.type is zstd.")
        .for_topics(&[synonym(broker_keys::COMPRESSION_ZSTD_LEVEL)]);
    pub(crate) CONFLUENT_KEY_SCHEMA_VALIDATION = key("confluent.key.schema.validation", Kind::Boolean).default("false")
        .unknown_to_kafka()
        .doc("Whether the broker rejects a record whose key lacks the id of a schema in the key's subject.")
        .for_topics(&[]);
    pub(crate) CONFLUENT_KEY_SUBJECT_NAME_STRATEGY = key("confluent.key.subject.name.strategy", Kind::String)
        .default(TOPIC_NAME_STRATEGY).valid(Valid::OneOf(&[TOPIC_NAME_STRATEGY, RECORD_NAME_STRATEGY, TOPIC_RECORD_NAME_STRATEGY]))
        .unknown_to_kafka()
        .doc("How the broker finds the subject of a key when it validates schema ids.")
        .for_topics(&[]);
    pub(crate) CONFLUENT_VALUE_SCHEMA_VALIDATION = key("confluent.value.schema.validation", Kind::Boolean).default("false")
        .unknown_to_kafka()
        .doc("Whether the broker rejects a record whose value lacks the id of a schema in the value's subject.")
        .for_topics(&[]);
    pub(crate) CONFLUENT_VALUE_SUBJECT_NAME_STRATEGY = key("confluent.value.subject.name.strategy", Kind::String)
        .default(TOPIC_NAME_STRATEGY).valid(Valid::OneOf(&[TOPIC_NAME_STRATEGY, RECORD_NAME_STRATEGY, TOPIC_RECORD_NAME_STRATEGY]))
        .unknown_to_kafka()
        .doc("How the broker finds the subject of a value when it validates schema ids.")
        .for_topics(&[]);
    pub DELETE_PROTECTION = key("delete.protection", Kind::Boolean).default("false")
        .unknown_to_kafka()
        .doc("Whether requests to delete the topic are refused. Retention and DeleteRecords still remove its records.")
        .for_topics(&[]);
    pub DELETE_RETENTION_MS = key("delete.retention.ms", Kind::Long).default("86400000").valid(Valid::AtLeast(0))
        .doc("How long a compacted topic keeps tombstones. A consumer that reads from the start must finish within this time to \
              see every deletion.")
        .for_topics(&[synonym(broker_keys::LOG_CLEANER_DELETE_RETENTION_MS)]);
    pub(crate) ERRORS_DEADLETTERQUEUE_GROUP_ENABLE = key("errors.deadletterqueue.group.enable", Kind::Boolean).default("false")
        .unknown_to_kafka()
        .doc("Allows share groups to write undeliverable records to this topic.")
        .for_topics(&[]);
    pub(crate) FILE_DELETE_DELAY_MS = key("file.delete.delay.ms", Kind::Long).default("60000").valid(Valid::AtLeast(0))
        .doc("How long the files of a deleted segment stay on disk after they left the log.")
        .for_topics(&[synonym(broker_keys::LOG_SEGMENT_DELETE_DELAY_MS)]);
    pub FLUSH_MESSAGES = key("flush.messages", Kind::Long).default("9223372036854775807").valid(Valid::AtLeast(1))
        .doc("An fsync starts after this many records. With 1, acknowledgements wait for it, as with flush.on.ack. With a \
              higher value they do not, unlike in Kafka.")
        .for_topics(&[synonym(broker_keys::LOG_FLUSH_INTERVAL_MESSAGES)]);
    pub(crate) FLUSH_MS = key("flush.ms", Kind::Long).default("9223372036854775807").valid(Valid::AtLeast(0))
        .doc("The log is synced to disk when records are this old and not yet synced.")
        .for_topics(&[synonym(broker_keys::LOG_FLUSH_INTERVAL_MS), synonym(broker_keys::LOG_FLUSH_SCHEDULER_INTERVAL_MS)]);
    pub FLUSH_ON_ACK = key("flush.on.ack", Kind::Boolean).default("false")
        .unknown_to_kafka()
        .doc("A record is acknowledged with acks=all only once every in-sync replica has synced it to disk. While any of your \
            topics has this setting, transactions and committed offsets wait for the disk too.")
        .for_topics(&[synonym(broker_keys::FLUSH_ON_ACK)]);
    pub FOLLOWER_REPLICATION_THROTTLED_REPLICAS = key("follower.replication.throttled.replicas", Kind::List)
        .default("").valid(Valid::ThrottledReplicas)
        .doc("Replicas whose fetching from their leader is throttled: `partition:broker` pairs, or `*`.")
        .for_topics(&[]);
    pub(crate) INDEX_INTERVAL_BYTES = key("index.interval.bytes", Kind::Int).default("4096").valid(Valid::AtLeast(0))
        .doc("The offset index gets an entry each time about this many bytes were appended.")
        .for_topics(&[synonym(broker_keys::LOG_INDEX_INTERVAL_BYTES)]);
    pub LEADER_REPLICATION_THROTTLED_REPLICAS = key("leader.replication.throttled.replicas", Kind::List)
        .default("").valid(Valid::ThrottledReplicas)
        .doc("Replicas to which the leader throttles its traffic: `partition:broker` pairs, or `*`.")
        .for_topics(&[]);
    pub(crate) LOCAL_RETENTION_BYTES = key("local.retention.bytes", Kind::Long).default("-2").valid(Valid::AtLeast(-2))
        .doc("Uploaded segments of a tiered partition are removed from the local disk while it holds more than this; -2 follows \
              retention.bytes, and -1 is no limit.")
        .for_topics(&[synonym(remote_keys::LOG_LOCAL_RETENTION_BYTES)]);
    pub(crate) LOCAL_RETENTION_MS = key("local.retention.ms", Kind::Long).default("-2").valid(Valid::AtLeast(-2))
        .doc("Uploaded segments of a tiered topic are removed from the local disk when their newest record is older than this; \
              -2 follows retention.ms, and -1 is no limit.")
        .for_topics(&[synonym(remote_keys::LOG_LOCAL_RETENTION_MS)]);
    pub MAX_COMPACTION_LAG_MS = key("max.compaction.lag.ms", Kind::Long).default("9223372036854775807").valid(Valid::AtLeast(1))
        .doc("The longest time before a record of a compacted topic becomes eligible for compaction. If it is set, \
              compaction also removes an expired tombstone that is a partition's last record.")
        .for_topics(&[synonym(broker_keys::LOG_CLEANER_MAX_COMPACTION_LAG_MS)]);
    pub(crate) MAX_DECOMPRESSED_MESSAGE_BYTES = key("max.decompressed.message.bytes", Kind::Int)
        .default("2147483639").valid(Valid::Between(1, 2_147_483_639))
        .doc("The largest size of one record of a compressed batch after decompression, where the broker decompresses. In a \
              compacted topic the records of a batch may take 256 MiB together.")
        .for_topics(&[synonym(broker_keys::MAX_DECOMPRESSED_MESSAGE_BYTES)]);
    pub MAX_MESSAGE_BYTES = key("max.message.bytes", Kind::Int).default("1048588").valid(Valid::AtLeast(0))
        .doc("The largest record batch accepted, as it arrives (compressed).")
        .for_topics(&[synonym(broker_keys::MESSAGE_MAX_BYTES)]);
    pub MESSAGE_TIMESTAMP_AFTER_MAX_MS = key("message.timestamp.after.max.ms", Kind::Long)
        .default("3600000").valid(Valid::AtLeast(0))
        .doc("How far a record's timestamp may be ahead of the broker's clock; ignored with LogAppendTime.")
        .for_topics(&[synonym(broker_keys::LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS)]);
    pub MESSAGE_TIMESTAMP_BEFORE_MAX_MS = key("message.timestamp.before.max.ms", Kind::Long)
        .default("9223372036854775807").valid(Valid::AtLeast(0))
        .doc("How far a record's timestamp may be behind the broker's clock; ignored with LogAppendTime.")
        .for_topics(&[synonym(broker_keys::LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS)]);
    pub MESSAGE_TIMESTAMP_TYPE = key("message.timestamp.type", Kind::String)
        .default("CreateTime").valid(Valid::OneOf(&["CreateTime", "LogAppendTime"]))
        .doc("Whether a record's timestamp is the producer's (CreateTime) or the broker's at append (LogAppendTime).")
        .for_topics(&[synonym(broker_keys::LOG_MESSAGE_TIMESTAMP_TYPE)]);
    pub(crate) MIN_CLEANABLE_DIRTY_RATIO = key("min.cleanable.dirty.ratio", Kind::Double).default("0.5").valid(Valid::Ratio)
        .doc("The fraction of a log's bytes that must be uncompacted before the cleaner compacts it.")
        .for_topics(&[synonym(broker_keys::LOG_CLEANER_MIN_CLEANABLE_RATIO)]);
    pub MIN_COMPACTION_LAG_MS = key("min.compaction.lag.ms", Kind::Long).default("0").valid(Valid::AtLeast(0))
        .doc("A record stays uncompacted at least this long.")
        .for_topics(&[synonym(broker_keys::LOG_CLEANER_MIN_COMPACTION_LAG_MS)]);
    pub MIN_INSYNC_REPLICAS = key("min.insync.replicas", Kind::Int).default("1").valid(Valid::AtLeast(1))
        .doc("With acks=all a write needs this many in-sync replicas. If it is not set, ottla uses 2 for topics of three or more \
              replicas, and otherwise 1.")
        .for_topics(&[synonym(broker_keys::MIN_INSYNC_REPLICAS)]);
    pub(crate) PREALLOCATE = key("preallocate", Kind::Boolean).default("false").unused()
        .doc("Whether a new segment's file gets its full size in advance.")
        .for_topics(&[synonym(broker_keys::LOG_PREALLOCATE)]);
    pub(crate) REMOTE_COPY_LAG_BYTES = key("remote.copy.lag.bytes", Kind::Long).default("-1").valid(Valid::AtLeast(-1))
        .doc("A sealed segment of a tiered topic is uploaded once this many bytes follow it, or remote.copy.lag.ms is reached; \
              -1 follows local.retention.bytes.")
        .for_topics(&[synonym(remote_keys::LOG_REMOTE_COPY_LAG_BYTES)]);
    pub(crate) REMOTE_COPY_LAG_MS = key("remote.copy.lag.ms", Kind::Long).default("0").valid(Valid::AtLeast(-1))
        .doc("A sealed segment of a tiered topic is uploaded once its newest record is this old, or remote.copy.lag.bytes is \
              reached; -1 follows local.retention.ms.")
        .for_topics(&[synonym(remote_keys::LOG_REMOTE_COPY_LAG_MS)]);
    pub(crate) REMOTE_LOG_COPY_DISABLE = key("remote.log.copy.disable", Kind::Boolean).default("false")
        .doc("Stops the uploads of a tiered topic. The records that are already uploaded stay readable.")
        .for_topics(&[]);
    pub(crate) REMOTE_LOG_DELETE_ON_DISABLE = key("remote.log.delete.on.disable", Kind::Boolean).default("false")
        .doc("Allows you to turn remote.storage.enable off, which deletes the topic's records in the object store.")
        .for_topics(&[]);
    pub REMOTE_STORAGE_ENABLE = key(remote::TIERING, Kind::Boolean).default("false")
        .doc("Whether the topic is tiered: its older records are kept in the object store that the brokers' remote.storage.url names.")
        .for_topics(&[]);
    pub RETENTION_BYTES = key("retention.bytes", Kind::Long).default("-1")
        .doc("The oldest segments are removed while a partition is larger than this; -1 is no limit.")
        .for_topics(&[synonym(broker_keys::LOG_RETENTION_BYTES)]);
    pub RETENTION_MS = key("retention.ms", Kind::Long).default("604800000").valid(Valid::AtLeast(-1))
        .doc("Segments whose newest record is older than this are removed; -1 is no limit.")
        .for_topics(&[
            synonym(broker_keys::LOG_RETENTION_MS),
            in_minutes(broker_keys::LOG_RETENTION_MINUTES),
            in_hours(broker_keys::LOG_RETENTION_HOURS),
        ]);
    pub(crate) SCHEDULE_DELAY_MAX_MS = key("schedule.delay.max.ms", Kind::Long).default("2592000000").valid(Valid::AtLeast(0))
        .unknown_to_kafka()
        .doc("A schedule refuses a record whose header deliver-at lies further ahead than this.")
        .for_topics(&[]);
    pub(crate) SCHEDULE_DELAY_MS = key("schedule.delay.ms", Kind::Long).default("0").valid(Valid::AtLeast(0))
        .unknown_to_kafka()
        .doc("How long a schedule keeps a record that has no header deliver-at. It is fixed when the topic is created.")
        .for_topics(&[]);
    pub(crate) SCHEDULE_PAUSED = key(schedules::PAUSED, Kind::Boolean).default("false")
        .unknown_to_kafka()
        .doc("Stops the deliveries of a schedule. It still accepts records.")
        .for_topics(&[]);
    pub(crate) SCHEDULE_REPLACE = key("schedule.replace", Kind::Boolean).default("false")
        .unknown_to_kafka()
        .doc("Whether a record of a schedule replaces the waiting one with its key in its partition. A null value then cancels \
              that record. It is fixed when the topic is created.")
        .for_topics(&[]);
    pub(crate) SCHEDULE_TARGET = key(schedules::TARGET, Kind::String).default("")
        .unknown_to_kafka()
        .doc("Makes the topic a schedule, whose records are copied to the topic with this name when they are due. It is fixed \
              when the topic is created.")
        .for_topics(&[]);
    pub(crate) SCHEMA_REGISTRY_MANAGED = key(schemas::MANAGED, Kind::Boolean).default("false")
        .unknown_to_kafka()
        .doc("On the topic _schemas, whether ottla's schema registry is its only writer. It has no effect on other topics.")
        .for_topics(&[]);
    pub(crate) SEGMENT_BYTES = key("segment.bytes", Kind::Int).default("1073741824").valid(Valid::AtLeast(1_048_576))
        .doc("The size at which the log rolls to a new segment.")
        .for_topics(&[synonym(broker_keys::LOG_SEGMENT_BYTES)]);
    pub(crate) SEGMENT_INDEX_BYTES = key("segment.index.bytes", Kind::Int).default("10485760").valid(Valid::AtLeast(4))
        .doc("The largest size of a segment's offset index. When the index is full, the log rolls to a new segment.")
        .for_topics(&[synonym(broker_keys::LOG_INDEX_SIZE_MAX_BYTES)]);
    pub(crate) SEGMENT_JITTER_MS = key("segment.jitter.ms", Kind::Long).default("0").valid(Valid::AtLeast(0))
        .doc("Up to this much is randomly taken off segment.ms, so that partitions don't roll together.")
        .for_topics(&[synonym(broker_keys::LOG_ROLL_JITTER_MS), in_hours(broker_keys::LOG_ROLL_JITTER_HOURS)]);
    pub(crate) SEGMENT_MS = key("segment.ms", Kind::Long).default("604800000").valid(Valid::AtLeast(1))
        .doc("The age at which the log rolls to a new segment, even if the current one is not full.")
        .for_topics(&[synonym(broker_keys::LOG_ROLL_MS), in_hours(broker_keys::LOG_ROLL_HOURS)]);
    pub UNCLEAN_LEADER_ELECTION_ENABLE = key("unclean.leader.election.enable", Kind::Boolean).default("false")
        .doc("Whether a replica outside the ISR may become the leader as a last resort, which can lose acknowledged records.")
        .for_topics(&[synonym(broker_keys::UNCLEAN_LEADER_ELECTION_ENABLE)]);
    pub(crate) VALIDATE_RECORDS = key("validate.records", Kind::String).default("full").valid(Valid::OneOf(&["auto", "full", "header"]))
        .unknown_to_kafka()
        .doc("How the broker validates a batch before acknowledging it. `full` checks each record, decompressing if necessary. \
              `auto` checks each record of an uncompressed batch, but only the header of a compressed one. `header` checks only the \
              header. Unchecked records may be unreadable for consumers, so use `auto` or `header` only if you trust all producers.")
        .for_topics(&[synonym(broker_keys::VALIDATE_RECORDS)]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_its_defaults_are_legal() {
        assert!(TOPIC_KEYS.is_sorted_by(|a, b| a.key.name < b.key.name));
        for TopicKey { key, .. } in TOPIC_KEYS {
            if let Some(default) = key.default {
                assert_eq!(
                    key.normalise(default).as_deref(),
                    Ok(default),
                    "{}",
                    key.name
                );
            }
        }
    }

    #[test]
    fn synonyms_in_other_units_are_converted() {
        let hours = in_hours(broker_keys::LOG_RETENTION_HOURS);
        assert_eq!(hours.convert("168"), "604800000");
        assert_eq!(hours.convert("-5"), "-1");
        assert_eq!(hours.convert("2147483647"), "7730941129200000");
    }
}
