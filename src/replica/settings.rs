//! Translates a topic's configuration into the settings of a replica and of its log.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::{StorageConfig, TopicConfig, TopicOrigin, ValidateRecords};
use ottla_storage::batch::{Compression, CompressionLevels, TimestampType};
use ottla_storage::log::{
    CompactionConfig, FlushConfig, LogConfig, ProducerConfig, RetentionConfig, SegmentConfig,
};
use ottla_storage::validate::{Policy, RecordChecks, TimestampPolicy};

use super::core::effect::Settings;
use super::core::policy::{AllowedWriters, LogPolicy};

/// The largest decompressed batch that the cleaner will hold in memory. Compacted topics refuse
/// larger batches.
const COMPACTED_BATCH_DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// The maximum segment size of a compacted log. It stays 128 MiB below the highest file position
/// (`i32::MAX`), because a batch can grow when the cleaner recompresses it.
const COMPACTED_SEGMENT_SIZE_MAX: u32 = i32::MAX.unsigned_abs() - (128 << 20);

/// A topic's configuration for one partition, grouped by the component that uses it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PartitionConfig {
    /// The settings with which the state machine commits records and maintains the ISR.
    pub(crate) settings: Settings,
    /// The log's settings for segments, retention and flushes.
    pub(crate) log: Arc<LogConfig>,
    /// The validation rules for clients' batches.
    pub(crate) policy: Policy,
    /// Where the topic's records come from, for example from clients or from a mirrored cluster.
    pub(crate) origin: TopicOrigin,
}

impl PartitionConfig {
    /// Derives a partition's configuration from its topic's settings. `jitter` is the partition's
    /// fixed seed for `segment.jitter.ms`.
    pub(crate) fn new(
        topic: &TopicConfig,
        storage: &StorageConfig,
        lag_max: Duration,
        jitter: u64,
    ) -> Self {
        Self {
            settings: replication_settings(topic, lag_max),
            log: Arc::new(log_config(topic, storage, jitter)),
            policy: policy(topic),
            origin: topic.origin,
        }
    }
}

/// The settings of the state machine of a topic's replicas.
pub fn replication_settings(topic: &TopicConfig, lag_max: Duration) -> Settings {
    Settings {
        min_insync_replicas: topic.min_insync_replicas,
        flush_on_ack: topic.flush_on_ack,
        lag_max,
        policy: log_policy(topic),
    }
}

fn log_policy(topic: &TopicConfig) -> LogPolicy {
    LogPolicy {
        writers: match topic.origin {
            TopicOrigin::Clients | TopicOrigin::Promoted { .. } => AllowedWriters::Clients,
            TopicOrigin::Mirror => AllowedWriters::Mirror,
            TopicOrigin::Aborts => AllowedWriters::Markers,
        },
        is_tiered: topic.tiering.is_some(),
    }
}

/// The checks that a batch for a topic with these settings must pass.
pub fn policy(topic: &TopicConfig) -> Policy {
    let millis_max = |limit: Option<Duration>| {
        limit
            .and_then(|limit| i64::try_from(limit.as_millis()).ok())
            .unwrap_or(i64::MAX)
    };
    let mut levels = CompressionLevels::default();
    let compression = match topic.compression {
        ottla_config::Compression::Producer => None,
        ottla_config::Compression::Uncompressed => Some(Compression::None),
        ottla_config::Compression::Gzip(level) => {
            levels.gzip = level.map_or(levels.gzip, i32::from);
            Some(Compression::Gzip)
        }
        ottla_config::Compression::Snappy => Some(Compression::Snappy),
        ottla_config::Compression::Lz4(level) => {
            levels.lz4 = i32::from(level);
            Some(Compression::Lz4)
        }
        ottla_config::Compression::Zstd(level) => {
            levels.zstd = level;
            Some(Compression::Zstd)
        }
    };
    Policy {
        message_size_max: saturating_usize(topic.batch_size_max),
        segment_size_max: saturating_usize(effective_segment_size(topic)),
        decompressed_size_max: if topic.needs_keys {
            COMPACTED_BATCH_DECOMPRESSED_BYTES_MAX
        } else {
            usize::MAX
        },
        record_size_max: saturating_usize(topic.record_size_max),
        is_compacted: topic.needs_keys,
        timestamps: TimestampPolicy {
            kind: match topic.timestamp_type {
                ottla_config::TimestampType::CreateTime => TimestampType::CreateTime,
                ottla_config::TimestampType::LogAppendTime => TimestampType::LogAppendTime,
            },
            before_ms_max: millis_max(topic.timestamp_before_max),
            after_ms_max: millis_max(topic.timestamp_after_max),
        },
        compression,
        levels,
        records: match topic.validate_records {
            ValidateRecords::Auto => RecordChecks::ByCodec,
            ValidateRecords::Full => RecordChecks::Full,
            ValidateRecords::Header => RecordChecks::Header,
        },
    }
}

fn saturating_usize(bytes: u32) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

fn log_config(topic: &TopicConfig, storage: &StorageConfig, jitter: u64) -> LogConfig {
    LogConfig {
        segment: SegmentConfig {
            bytes: effective_segment_size(topic),
            age: segment_age_max(topic),
            jitter: jitter_from_seed(topic.segment_jitter_max.min(segment_age_max(topic)), jitter),
            index_bytes: topic.index_size_max,
            index_interval_bytes: topic.index_interval,
        },
        retention: RetentionConfig {
            is_enabled: topic.cleanup.delete && log_policy(topic).retention_advances_log_start(),
            bytes: topic.retention_size,
            age: topic.retention,
            file_delete_delay: topic.file_delete_delay,
        },
        flush: FlushConfig {
            // `flush.on.ack` flushes every record, so it disables `flush.messages` and `flush.ms`.
            // These two limits would only add fsyncs that bypass the write-ahead log.
            messages: topic
                .flush_messages
                .filter(|_| !topic.flush_on_ack)
                .unwrap_or(u64::MAX),
            age: topic.flush_interval.filter(|_| !topic.flush_on_ack),
            // The log does not flush for acknowledgements by itself. The replica's driver requests
            // those flushes.
            on_ack: false,
            dirty_bytes: storage.dirty_bytes_max,
            dirty_age: storage.dirty_max,
        },
        producers: ProducerConfig {
            expiry: topic.producer_id_expiration,
        },
        compaction: compaction_config(topic),
    }
}

fn effective_segment_size(topic: &TopicConfig) -> u32 {
    if topic.cleanup.compact {
        topic.segment_size.min(COMPACTED_SEGMENT_SIZE_MAX)
    } else {
        topic.segment_size
    }
}

/// The age at which a segment rolls. A compacted log rolls within `max.compaction.lag.ms`, so that
/// the cleaner can process the segment.
fn segment_age_max(topic: &TopicConfig) -> Duration {
    if topic.cleanup.compact {
        topic.segment_age_max.min(topic.compaction_lag_max)
    } else {
        topic.segment_age_max
    }
}

fn compaction_config(topic: &TopicConfig) -> CompactionConfig {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a ratio from 0 to 1"
    )]
    let dirty_ppm_min = (topic.cleanable_dirty_ratio_min.clamp(0.0, 1.0) * 1e6).round() as u32;
    let lag_max = topic.compaction_lag_max;
    let never = Duration::from_millis(i64::MAX.unsigned_abs());
    CompactionConfig {
        is_enabled: topic.cleanup.compact,
        dirty_ppm_min,
        lag_min: topic.compaction_lag_min,
        lag_max: (lag_max < never).then_some(lag_max),
        delete_retention: topic.delete_retention,
        records_bytes_max: COMPACTED_BATCH_DECOMPRESSED_BYTES_MAX,
    }
}

/// Maps the seed `jitter` to a duration below `max`, so that logs do not all roll at once. Returns
/// zero if `max` is zero.
fn jitter_from_seed(max: Duration, jitter: u64) -> Duration {
    let millis = u64::try_from(max.as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(if millis == 0 { 0 } else { jitter % millis })
}

#[cfg(test)]
mod tests {
    use ottla_config::{Layers, NodeConfig, Sources};

    use super::*;

    fn configs_from_flags(flags: &[(&str, &str)]) -> (TopicConfig, StorageConfig) {
        let flags = flags.iter().map(|(k, v)| ((*k).into(), (*v).into()));
        let config = NodeConfig::load(&Sources {
            flags: flags.collect(),
            ..Sources::default()
        });
        let config = config.unwrap();
        let topic = TopicConfig::resolve(&Layers::of_static(&config.values));
        (topic, config.storage)
    }

    /// Regression: the broker accepted batches that were too large for the cleaner. One such batch
    /// stopped the partition's compaction.
    #[test]
    fn a_compacted_topic_limits_batches_to_the_cleaners_maximum_size() {
        for (policy_of, accepted) in [
            ("compact", 256 << 20),
            ("compact,delete", 256 << 20),
            ("delete", usize::MAX),
        ] {
            let (topic, storage) = configs_from_flags(&[
                ("log.cleanup.policy", policy_of),
                ("max.decompressed.message.bytes", "1000"),
                ("log.segment.bytes", "2147483647"),
            ]);
            let policy = policy(&topic);
            assert_eq!(policy.record_size_max, 1000);
            let log = log_config(&topic, &storage, 7);
            assert_eq!(policy.decompressed_size_max, accepted, "{policy_of}");
            // The cleaner ignores `max.decompressed.message.bytes`, which may have been larger when
            // the batches were written.
            assert_eq!(log.compaction.records_bytes_max, 256 << 20);
            let room = i32::MAX.unsigned_abs() - log.segment.bytes;
            assert_eq!(room > 0, topic.cleanup.compact);
            assert_eq!(policy.segment_size_max, saturating_usize(log.segment.bytes));
        }
    }

    /// Regression: a jitter larger than the maximum segment age made each segment roll at its
    /// second batch.
    #[test]
    fn the_jitter_stays_below_the_maximum_segment_age() {
        let (topic, storage) = configs_from_flags(&[
            ("log.cleanup.policy", "compact"),
            ("log.cleaner.max.compaction.lag.ms", "60000"),
            ("log.roll.jitter.ms", "3600000"),
        ]);
        for jitter in [7, 59_999, 60_000, 1_000_007, u64::MAX] {
            let SegmentConfig { age, jitter, .. } = log_config(&topic, &storage, jitter).segment;
            assert_eq!(age, Duration::from_mins(1));
            assert!(jitter < age, "{jitter:?}");
        }
    }
}
