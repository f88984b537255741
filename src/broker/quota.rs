//! Client quotas on this broker (KIP-13, 55, 124, 599): which one applies to a request, and how long its client has to wait.
//!
//! - A request is served first and charged for; its answer says how long the client must wait, and for that time the connection starts
//!   nothing (KIP-219).
//! - All connections of an entity draw on one bucket. A default gives each user or client id a bucket of its own.
//! - Nodes have no quotas, and followers' fetches are not charged.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_config::QuotaWindows;
use ottla_metadata::image::QuotasImage;
use ottla_metadata::quota::{EntityName, QuotaEntity, QuotaKey};
use ottla_platform::sync::Mutex;
use ottla_security::principal;
use ottla_telemetry::clock;
use ottla_telemetry::counters::Counter;
use ottla_wire::api::ApiKey;

use super::Broker;
use super::context::{ConnectionContext, Context};

pub use ottla_net::Bucket;

/// Buckets that are kept before those without a connection and without a debt are forgotten.
const SWEEP_FROM: usize = 1_024;
/// Clients choose their ids: beyond this, debts are forgotten too.
const BUCKETS_MAX: usize = 100_000;
/// Timers and answers count milliseconds. Less stays in the bucket as a debt.
const THROTTLE_MIN: Duration = Duration::from_millis(1);

/// The buckets of one broker.
#[derive(Debug)]
pub struct Quotas {
    windows: QuotaWindows,
    /// Buckets are found by a keyed hash of their names, which can be 32 KiB long.
    names: RandomState,
    buckets: Mutex<Buckets>,
    /// Milliseconds that clients were told to wait.
    pub throttled_ms: Counter,
}

#[derive(Debug, Default)]
struct Buckets {
    by_name: HashMap<u64, Arc<Mutex<Bucket>>>,
    sweep_at: usize,
}

/// A quota that applies.
#[derive(Clone, Debug)]
struct Limit {
    key: QuotaKey,
    rate: f64,
    bucket: Arc<Mutex<Bucket>>,
}

/// What one connection knows of its quotas.
#[derive(Debug, Default)]
pub struct Allowance {
    found: Mutex<Found>,
    /// Until when it is throttled, in microseconds of uptime; 0 if it is not.
    until: AtomicU64,
}

/// The quotas of the last client id, as of one state of the metadata.
#[derive(Debug, Default)]
struct Found {
    digest: u64,
    client_id: String,
    limits: Vec<Limit>,
}

/// Whether brokers send this API for many clients at once, so that no quota applies to it.
pub(super) fn is_unmetered(api: ApiKey) -> bool {
    matches!(api, ApiKey::WriteTxnMarkers | ApiKey::StoreShareState)
}

impl Quotas {
    pub(super) fn new(windows: QuotaWindows) -> Self {
        Self {
            windows,
            names: RandomState::new(),
            buckets: Mutex::default(),
            throttled_ms: Counter::default(),
        }
    }

    fn limit(
        &self,
        quotas: &QuotasImage,
        key: QuotaKey,
        user: &str,
        client_id: &str,
    ) -> Option<Limit> {
        let (entity, rate) = applicable(quotas, key, user, client_id)?;
        let name = (
            key,
            entity.user.map(|_| user),
            entity.client_id.map(|_| client_id),
        );
        let (now, windows) = (clock::uptime(), self.windows);
        let mut buckets = self.buckets.lock();
        buckets.sweep(now);
        let bucket = buckets
            .by_name
            .entry(self.names.hash_one(name))
            .or_insert_with(|| {
                Arc::new(Mutex::new(match key {
                    QuotaKey::ControllerMutationRate => {
                        Bucket::new(now, windows.mutations, windows.mutations)
                    }
                    _ => Bucket::new(now, windows.first, windows.saved),
                }))
            });
        let bucket = bucket.clone();
        Some(Limit { key, rate, bucket })
    }
}

impl Buckets {
    fn sweep(&mut self, now: Duration) {
        if self.by_name.len() >= self.sweep_at {
            let keeps_debts = self.by_name.len() < BUCKETS_MAX;
            self.by_name.retain(|_, bucket| {
                Arc::strong_count(bucket) > 1 || (keeps_debts && bucket.lock().balance(now) < 0.0)
            });
            self.sweep_at = SWEEP_FROM.max(2 * self.by_name.len());
        }
    }
}

/// The most specific entity with a quota for `key`, in Kafka's order: the user's own before the default of users before client ids alone.
fn applicable(
    quotas: &QuotasImage,
    key: QuotaKey,
    user: &str,
    client_id: &str,
) -> Option<(QuotaEntity, f64)> {
    let choices = |name: &str| {
        [
            Some(EntityName::Named(name.to_owned())),
            Some(EntityName::Default),
            None,
        ]
    };
    let mut entities = choices(user).into_iter().flat_map(|user| {
        choices(client_id).map(|client_id| QuotaEntity {
            user: user.clone(),
            client_id,
            ip: None,
        })
    });
    entities.find_map(|entity| Some((entity.clone(), quotas.find(entity, key)?.get())))
}

impl Allowance {
    /// How long the connection must still wait.
    pub(super) fn wait(&self) -> Option<Duration> {
        let until = self.until.load(Ordering::Relaxed);
        if until == 0 {
            return None;
        }
        let wait = Duration::from_micros(until).saturating_sub(clock::uptime());
        if wait.is_zero() {
            let _ = self
                .until
                .compare_exchange(until, 0, Ordering::Relaxed, Ordering::Relaxed);
        }
        Some(wait).filter(|wait| !wait.is_zero())
    }

    /// Makes it wait at least so long from now.
    pub(super) fn throttle(&self, wait: Duration) {
        if wait >= THROTTLE_MIN {
            let until = u64::try_from((clock::uptime() + wait).as_micros()).unwrap_or(u64::MAX);
            self.until.fetch_max(until, Ordering::Relaxed);
        }
    }
}

/// The quotas of one client on one connection.
#[derive(Clone, Copy)]
pub(super) struct Meter<'a> {
    pub(super) broker: &'a Broker,
    pub(super) connection: &'a ConnectionContext,
    pub(super) client_id: Option<&'a str>,
}

impl Meter<'_> {
    fn limit(self, key: QuotaKey) -> Option<Limit> {
        let image = self.broker.metadata.load();
        let quotas = image.quotas();
        if quotas.is_empty() {
            return None;
        }
        let user = principal::user_name(&self.connection.principal)?;
        let client_id = self.client_id.unwrap_or_default();
        let mut found = self.connection.allowance.found.lock();
        if found.digest != quotas.digest() || found.client_id != client_id {
            let limits = QuotaKey::ALL.into_iter();
            *found = Found {
                digest: quotas.digest(),
                client_id: client_id.to_owned(),
                limits: limits
                    .filter_map(|key| self.broker.quotas.limit(quotas, key, user, client_id))
                    .collect(),
            };
        }
        found.limits.iter().find(|limit| limit.key == key).cloned()
    }

    /// Uses `amount` of a quota, if the client has one. Returns how long it should wait.
    pub(super) fn record(self, key: QuotaKey, amount: f64) -> Duration {
        let take = |limit: Limit| {
            limit
                .bucket
                .lock()
                .take(clock::uptime(), amount / limit.rate)
        };
        self.limit(key).map_or(Duration::ZERO, take)
    }

    /// The same, and makes it wait.
    pub(super) fn charge(self, key: QuotaKey, amount: f64) -> Duration {
        let wait = self.record(key, amount);
        if !wait.is_zero() {
            self.broker
                .quotas
                .throttled_ms
                .add(u64::try_from(wait.as_millis()).unwrap_or(0));
            self.connection.allowance.throttle(wait);
        }
        wait
    }
}

#[expect(clippy::cast_precision_loss, reason = "no request has 2^52 bytes")]
pub(super) const fn amount(count: u64) -> f64 {
    count as f64
}

impl Context {
    pub(super) fn meter(&self) -> Meter<'_> {
        Meter {
            broker: &self.broker,
            connection: &self.connection,
            client_id: self.client_id.as_deref(),
        }
    }

    pub(super) fn charge_fetch(&self, bytes: u64) {
        self.meter()
            .charge(QuotaKey::ConsumerByteRate, amount(bytes));
    }

    /// Whether the client's consumers have fetched more than their quota; if so, this connection has to wait.
    pub(super) fn is_fetch_quota_overdrawn(&self) -> bool {
        self.meter().charge(QuotaKey::ConsumerByteRate, 0.0) >= THROTTLE_MIN
    }

    /// What one fetch response of this client should hold at most, so that the wait after it is about one window.
    pub(super) fn fetch_quota(&self) -> Option<u64> {
        let bytes = self.meter().limit(QuotaKey::ConsumerByteRate)?.rate
            * self.broker.quotas.windows.first.as_secs_f64();
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "it is positive, and saturates"
        )]
        Some(bytes as u64)
    }

    /// For a request that creates or deletes partitions. From version `strict_since` on, clients understand `THROTTLING_QUOTA_EXCEEDED`.
    pub(super) fn mutations(&self, strict_since: i16) -> Mutations<'_> {
        let limit = self.meter().limit(QuotaKey::ControllerMutationRate);
        let saved = limit.map(|limit| limit.bucket.lock().balance(clock::uptime()) * limit.rate);
        Mutations {
            cx: self,
            left: saved.filter(|_| self.version >= strict_since),
            has_refused: false,
        }
    }
}

/// The partitions that one request may create or delete.
pub(super) struct Mutations<'a> {
    cx: &'a Context,
    /// `None` if nothing is refused: there is no quota, or the client is made to wait instead.
    left: Option<f64>,
    has_refused: bool,
}

impl Mutations<'_> {
    /// Whether a topic's change may go ahead. One of any size may while nothing is owed.
    pub(super) fn admit(&mut self, partitions: u64) -> bool {
        let Some(left) = &mut self.left else {
            return true;
        };
        let is_admitted = *left >= 0.0;
        if is_admitted {
            *left -= amount(partitions);
        }
        self.has_refused |= !is_admitted;
        is_admitted
    }

    /// Charges for the partitions that really changed.
    pub(super) fn settle(self, partitions: u64) {
        let (meter, key) = (self.cx.meter(), QuotaKey::ControllerMutationRate);
        if self.left.is_none() || self.has_refused {
            meter.charge(key, amount(partitions));
        } else {
            meter.record(key, amount(partitions));
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::quota::QuotaValue;

    use super::*;

    #[test]
    fn the_most_specific_of_kafkas_eight_entities_applies() {
        let named = |name: &str| Some(EntityName::Named(name.to_owned()));
        let default = || Some(EntityName::Default);
        let least_first = [
            (None, default()),
            (None, named("app")),
            (default(), None),
            (default(), default()),
            (default(), named("app")),
            (named("alice"), None),
            (named("alice"), default()),
            (named("alice"), named("app")),
        ];
        let (mut quotas, key) = (QuotasImage::default(), QuotaKey::ProducerByteRate);
        assert_eq!(applicable(&quotas, key, "alice", "app"), None);
        for (user, client_id) in least_first {
            let entity = QuotaEntity {
                user,
                client_id,
                ip: None,
            };
            quotas.set(&entity, key, QuotaValue::new(1.0));
            assert_eq!(applicable(&quotas, key, "alice", "app").unwrap().0, entity);
        }
        assert_eq!(
            applicable(&quotas, key, "bob", "other").unwrap().0.user,
            default()
        );
        assert_eq!(
            applicable(&quotas, QuotaKey::ConsumerByteRate, "alice", "app"),
            None
        );
    }
}
