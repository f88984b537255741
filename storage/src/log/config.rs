//! The settings of a log. Most of them come from the topic's configuration, and have the same names
//! and defaults as in Kafka.

use std::time::Duration;

/// Settings of one log; may be replaced at any time with [`PartitionLog::set_config`].
///
/// [`PartitionLog::set_config`]: super::PartitionLog::set_config
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogConfig {
    /// When to roll a segment.
    pub segment: SegmentConfig,
    /// When to delete old segments.
    pub retention: RetentionConfig,
    /// When appended bytes go to stable storage.
    pub flush: FlushConfig,
    /// How long to remember producers.
    pub producers: ProducerConfig,
    /// Whether and when to compact the log.
    pub compaction: CompactionConfig,
}

/// The settings that decide when a segment is rolled, and how it is indexed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentConfig {
    /// `segment.bytes`: the size limit of a segment. A follower still accepts a larger batch, and
    /// gives it a segment of its own.
    pub bytes: u32,
    /// `segment.ms`: the age at which a segment is rolled. The age is measured from the timestamp
    /// of the segment's first batch to the timestamp of the batch being appended.
    pub age: Duration,
    /// A random duration of at most `segment.jitter.ms`. It is subtracted from `age`, so that logs
    /// do not all roll at once.
    pub jitter: Duration,
    /// `segment.index.bytes`: the maximum size of the offset index, and of the time index.
    pub index_bytes: u32,
    /// `index.interval.bytes`: the number of log bytes between two index entries.
    pub index_interval_bytes: u32,
}

impl Default for SegmentConfig {
    fn default() -> Self {
        Self {
            bytes: 1 << 30,
            age: Duration::from_hours(7 * 24),
            jitter: Duration::ZERO,
            index_bytes: 10 << 20,
            index_interval_bytes: 4096,
        }
    }
}

/// The settings that decide when old segments are deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionConfig {
    /// Whether `cleanup.policy` includes `delete`. If not, only segments below the log start are
    /// deleted.
    pub is_enabled: bool,
    /// `retention.bytes`: the log size above which old segments are deleted. `None` means no limit
    /// (-1 in Kafka).
    pub bytes: Option<u64>,
    /// `retention.ms`: the age at which segments are deleted. `None` means no limit (-1 in Kafka).
    pub age: Option<Duration>,
    /// `file.delete.delay.ms`: how long a removed file stays under its `.deleted` name.
    pub file_delete_delay: Duration,
}

impl Default for RetentionConfig {
    fn default() -> Self {
        Self {
            is_enabled: true,
            bytes: None,
            age: Some(Duration::from_hours(7 * 24)),
            file_delete_delay: Duration::from_mins(1),
        }
    }
}

/// The settings of compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionConfig {
    /// Whether `cleanup.policy` includes `compact`.
    pub is_enabled: bool,
    /// `min.cleanable.dirty.ratio`, in parts per million: the cleaner runs when the uncompacted
    /// fraction of the log exceeds this ratio.
    pub dirty_ppm_min: u32,
    /// `min.compaction.lag.ms`: records younger than this are not compacted.
    pub lag_min: Duration,
    /// `max.compaction.lag.ms`: an uncompacted record of this age starts the cleaner regardless of
    /// the dirty ratio. `None` means no limit.
    pub lag_max: Option<Duration>,
    /// `delete.retention.ms`: how long a tombstone is kept after the cleaner first processes it.
    pub delete_retention: Duration,
    /// The maximum decompressed size of a batch. A larger batch makes the log uncleanable.
    pub records_bytes_max: usize,
}

impl Default for CompactionConfig {
    fn default() -> Self {
        Self {
            is_enabled: false,
            dirty_ppm_min: 500_000,
            lag_min: Duration::ZERO,
            lag_max: None,
            delete_retention: Duration::from_hours(24),
            records_bytes_max: 256 << 20,
        }
    }
}

/// When appended bytes go to stable storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlushConfig {
    /// `flush.messages`: a flush is requested once this many records have been appended since the
    /// last request.
    pub messages: u64,
    /// `flush.ms`: a flush is requested at most this long after a write.
    pub age: Option<Duration>,
    /// `flush.on.ack`: a flush is requested after every append.
    pub on_ack: bool,
    /// `log.flush.dirty.bytes`: a flush is requested once this many bytes have been appended since
    /// the last request.
    pub dirty_bytes: u64,
    /// `log.flush.dirty.ms`: a flush is requested at most this long after a write, even if
    /// `flush.ms` is longer or unset.
    pub dirty_age: Duration,
}

impl Default for FlushConfig {
    fn default() -> Self {
        Self {
            messages: u64::MAX,
            age: None,
            on_ack: false,
            dirty_bytes: 64 << 20,
            dirty_age: Duration::from_mins(1),
        }
    }
}

/// The settings of a log's producer state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerConfig {
    /// `producer.id.expiration.ms`: a producer without an open transaction is forgotten when it has
    /// been idle for this long.
    pub expiry: Duration,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            expiry: Duration::from_hours(24),
        }
    }
}

impl FlushConfig {
    /// The longest time between a write and the request to flush it.
    pub(crate) fn flush_delay(&self) -> Duration {
        let age = self.age.unwrap_or(self.dirty_age);
        age.min(self.dirty_age)
    }
}
