//! The settings of a node that change while it runs, apart from those of topics.
//!
//! These settings are resolved again, through all layers, whenever a dynamic config of this broker
//! or of all brokers changes. A few other dynamic keys are read where they are used. Any remaining
//! broker key that is not the synonym of a topic key is read-only, and takes effect only at
//! startup.

use std::time::Duration;

use ottla_storage::compact::CleanerConfig;

use crate::keys::key::ConfigKey;
use crate::keys::{broker_keys, security_keys};
use crate::listener::conflict;
use crate::typed::Typed;
use crate::{ConfigError, Layers, LiveRemoteConfig};

/// The key that says how long a deleted topic is kept.
pub const DELETED_TOPIC_RETENTION: &str = broker_keys::DELETE_TOPIC_RETENTION_MS.name;

/// The current values of the settings that can change at run time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveConfig {
    /// The most connections of a listener at once.
    pub connections_max: u32,
    /// The most connections at once from one address.
    pub connections_per_ip_max: u32,
    /// Per-host overrides of `connections_per_ip_max`, or `None` if the setting is malformed.
    pub connections_by_host: Option<Vec<(String, u32)>>,
    /// The most new connections per second on each listener.
    pub connection_rate: Option<u32>,
    /// How logs are compacted; `None` if they are not.
    pub cleaner: Option<CleanerConfig>,
    /// Whether the cleaner's memory was set explicitly. The default is reduced to fit the machine's
    /// memory.
    pub is_cleaner_memory_given: bool,
    /// The limit on the bytes per second that are sent to followers that are not in sync. `None`
    /// means no limit.
    pub leader_rate: Option<u64>,
    /// The same limit for the bytes that this broker fetches for its replicas that are not in sync.
    pub follower_rate: Option<u64>,
    /// The same limit for the bytes that are copied between this broker's data directories.
    pub directory_rate: Option<u64>,
    /// `balance.enable`: the controller moves replicas by itself.
    pub is_balanced: bool,
    /// The shortest time between two target assignments of a consumer group (KIP-848), unless the
    /// group has its own setting.
    pub assignment_interval: Duration,
    /// Whether the operator has set that time. If not, it is derived from the size of each group.
    pub is_assignment_interval_given: bool,
    /// Requests that take this long are logged.
    pub slow_request_ms: u64,
    /// The time between the starts of two scheduled passes of the scrubber; `None` if they are
    /// turned off.
    pub scrub_interval: Option<Duration>,
    /// The bytes per second that the scrubber reads.
    pub scrub_rate: u64,
    /// How long a deleted topic is kept; zero if it is not.
    pub deleted_topic_retention: Duration,
    /// Kept topics are purged early when less than this percentage of a disk is free.
    pub kept_topics_free_percent: u64,
    /// Transfers to and from the object store.
    pub remote: LiveRemoteConfig,
    /// The memory limit for the state of all clients, or `None` to derive it from the node's
    /// memory.
    pub client_state_bytes_max: Option<u64>,
}

impl LiveConfig {
    /// The effective settings.
    pub fn resolve(layers: &Layers<'_>) -> Self {
        let typed = Typed(*layers);
        Self {
            connections_max: typed.u32(broker_keys::MAX_CONNECTIONS),
            connections_per_ip_max: typed.u32(broker_keys::MAX_CONNECTIONS_PER_IP),
            connections_by_host: typed
                .items(security_keys::MAX_CONNECTIONS_PER_IP_OVERRIDES)
                .iter()
                .map(|item| host_count(item))
                .collect(),
            connection_rate: typed
                .number(security_keys::MAX_CONNECTION_CREATION_RATE)
                .filter(|rate| (1..i32::MAX.unsigned_abs()).contains(rate)),
            cleaner: cleaner(&typed),
            is_cleaner_memory_given: typed.is_given(broker_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE),
            leader_rate: rate(&typed, broker_keys::LEADER_REPLICATION_THROTTLED_RATE),
            follower_rate: rate(&typed, broker_keys::FOLLOWER_REPLICATION_THROTTLED_RATE),
            directory_rate: rate(
                &typed,
                broker_keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND,
            ),
            is_balanced: typed.flag(broker_keys::BALANCE_ENABLE),
            slow_request_ms: typed.u64_or_unlimited(broker_keys::REQUEST_SLOW_MS),
            scrub_interval: Some(typed.millis(broker_keys::LOG_SCRUB_INTERVAL_MS))
                .filter(|it| !it.is_zero()),
            scrub_rate: typed.u64(broker_keys::LOG_SCRUB_BYTES_PER_SECOND),
            deleted_topic_retention: typed.millis(broker_keys::DELETE_TOPIC_RETENTION_MS),
            // An illegal value that another release has stored must not purge anything.
            kept_topics_free_percent: typed
                .number(broker_keys::DELETE_TOPIC_RETENTION_FREE_PERCENT)
                .unwrap_or(0),
            remote: LiveRemoteConfig::resolve(&typed),
            client_state_bytes_max: typed.number(broker_keys::CLIENT_STATE_MAX_BYTES),
            assignment_interval: typed.millis(broker_keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS),
            is_assignment_interval_given: typed
                .is_given(broker_keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS),
        }
    }

    /// Returns the settings unchanged, if they are well-formed and consistent.
    ///
    /// # Errors
    /// The error names the key to change.
    pub fn check(self) -> Result<Self, ConfigError> {
        if self.connections_by_host.is_none() {
            return Err(conflict(
                security_keys::MAX_CONNECTIONS_PER_IP_OVERRIDES,
                "must be a list of host:count".to_owned(),
            ));
        }
        // With too little memory for keys, a round of the cleaner could never make progress.
        let bytes_per_thread = self
            .cleaner
            .as_ref()
            .map(|cleaner| cleaner.map_bytes / (cleaner.threads.max(1) as u64));
        if bytes_per_thread.is_some_and(|bytes| bytes <= 1 << 20) {
            return Err(conflict(
                broker_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE,
                "must be more than 1 MiB for each of log.cleaner.threads".to_owned(),
            ));
        }
        Ok(self)
    }
}

fn host_count(item: &str) -> Option<(String, u32)> {
    let (host, count) = item.rsplit_once(':')?;
    Some((
        host.trim().trim_matches(['[', ']']).to_owned(),
        count.trim().parse().ok()?,
    ))
}

/// Reads a rate in bytes per second. The largest number means no limit, and is returned as `None`.
pub(super) fn rate(typed: &Typed<'_>, key: &ConfigKey) -> Option<u64> {
    let rate: Option<u64> = typed.number(key);
    rate.filter(|rate| *rate < i64::MAX.unsigned_abs())
}

fn cleaner(typed: &Typed<'_>) -> Option<CleanerConfig> {
    // Another release may have stored a negative count.
    let threads = typed.number(broker_keys::LOG_CLEANER_THREADS).unwrap_or(1);
    let is_enabled = typed.flag(broker_keys::LOG_CLEANER_ENABLE) && threads > 0;
    let load_factor = typed.fraction(broker_keys::LOG_CLEANER_IO_BUFFER_LOAD_FACTOR);
    is_enabled.then(|| CleanerConfig {
        threads,
        map_bytes: typed.u64(broker_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE),
        map_load_percent: load_factor
            .and_then(|factor| round_to_u64(factor * 100.0))
            .and_then(|percent| u32::try_from(percent).ok())
            .unwrap_or(90)
            .clamp(1, 99),
        io_bytes: typed.usize(broker_keys::LOG_CLEANER_IO_BUFFER_SIZE),
        bytes_per_second: typed
            .fraction(broker_keys::LOG_CLEANER_IO_MAX_BYTES_PER_SECOND)
            .and_then(round_to_u64),
        backoff: typed.millis(broker_keys::LOG_CLEANER_BACKOFF_MS),
    })
}

/// Rounds to the nearest integer. Returns `None` if the number is negative or too large to be
/// meaningful.
fn round_to_u64(number: f64) -> Option<u64> {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the bounds are checked"
    )]
    (0.0..1e18)
        .contains(&number)
        .then_some(number.round() as u64)
}

#[cfg(test)]
mod tests {
    use ottla_metadata::image::ASSIGNMENTS;

    use super::*;
    use crate::keys::key::{Effect, Update};
    use crate::keys::topic_keys;
    use crate::{NodeConfig, Sources};

    /// The keys behind [`LiveConfig`].
    const KEYS: &[&str] = &[
        "client.state.max.bytes",
        "max.connection.creation.rate",
        "max.connections.per.ip.overrides",
        "delete.topic.retention.free.percent",
        DELETED_TOPIC_RETENTION,
        "follower.replication.throttled.rate",
        "group.consumer.assignment.interval.ms",
        "leader.replication.throttled.rate",
        "log.cleaner.backoff.ms",
        "log.cleaner.dedupe.buffer.size",
        "log.cleaner.io.buffer.load.factor",
        "log.cleaner.io.buffer.size",
        "log.cleaner.io.max.bytes.per.second",
        "log.cleaner.threads",
        "log.scrub.bytes.per.second",
        "log.scrub.interval.ms",
        "max.connections",
        "max.connections.per.ip",
        "replica.alter.log.dirs.io.max.bytes.per.second",
        "request.slow.ms",
        "follower.fetch.last.tiered.offset.enable",
        "remote.list.offsets.request.timeout.ms",
        "remote.log.manager.copier.thread.pool.size",
        "remote.log.manager.copy.max.bytes.per.second",
        "remote.log.manager.fetch.max.bytes.per.second",
        "remote.log.reader.threads",
    ];

    fn load(flags: &[(&str, &str)]) -> Result<LiveConfig, ConfigError> {
        let flags = flags
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
        let config = NodeConfig::load(&Sources {
            flags,
            ..Sources::default()
        });
        config.map(|config| config.live)
    }

    #[test]
    fn the_cleaner_reads_fractions_and_the_largest_number_is_no_limit() {
        let cleaner = load(&[]).unwrap().cleaner.unwrap();
        assert_eq!((cleaner.threads, cleaner.map_load_percent), (1, 90));
        assert_eq!(
            (cleaner.map_bytes, cleaner.io_bytes),
            (128 << 20, 512 << 10)
        );
        assert_eq!(cleaner.bytes_per_second, None);
        let given = [
            ("log.cleaner.io.buffer.load.factor", "0.75"),
            ("log.cleaner.io.max.bytes.per.second", "1048576.0"),
        ];
        let cleaner = load(&given).unwrap().cleaner.unwrap();
        assert_eq!(cleaner.map_load_percent, 75);
        assert_eq!(cleaner.bytes_per_second, Some(1 << 20));
        let small = [
            ("log.cleaner.dedupe.buffer.size", "4MiB"),
            ("log.cleaner.threads", "4"),
        ];
        assert!(load(&small[..1]).is_ok() && load(&small).is_err());
        for off in [
            ("log.cleaner.enable", "false"),
            ("log.cleaner.threads", "0"),
        ] {
            assert_eq!(load(&[off]).unwrap().cleaner, None);
        }
    }

    /// A dynamic key that nothing reads again would be accepted and shown, but never applied.
    #[test]
    fn every_key_that_may_change_is_read_again() {
        let topics = topic_keys::TOPIC_KEYS.iter();
        let synonyms: Vec<_> = topics
            .flat_map(|key| key.synonyms.iter().map(|synonym| synonym.broker))
            .collect();
        for key in broker_keys::all() {
            let is_dynamic = key.update == Update::Dynamic && key.effect == Effect::Used;
            let is_read_again = KEYS.contains(&key.name)
                || synonyms.contains(&key.name)
                || key.name == "producer.id.expiration.ms"
                || key.name == crate::cordon::CORDONED_LOG_DIRS
                // These are read for each dead letter.
                || key.name.starts_with("errors.deadletterqueue.")
                // The broker reads it for each call of the registry.
                || key.name == crate::registry::ENABLE
                // The HTTP listener reads it for each request.
                || key.name == crate::http_produce::KEY
                // A connection reads them again after each change of the metadata.
                || crate::security::acl_groups::KEYS.contains(&key.name)
                // The controller reads these for each decision.
                || [ASSIGNMENTS, "balance.enable", crate::healing::KEY, crate::agreement::SIDELINE_ENABLE].contains(&key.name);
            assert!(
                !is_dynamic || is_read_again,
                "{} is read at a start only",
                key.name
            );
        }
    }
}
