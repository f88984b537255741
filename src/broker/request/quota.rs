//! Enforces client quotas on this broker (KIP-13, 55, 124, 599).
//! Each quota is a token bucket. A client is throttled while its bucket is overdrawn, that is, has
//! a negative balance.
//!
//! - A request is normally served even if it exceeds the quota. Its response carries the throttle
//!   time, during which the connection starts no further request (KIP-219).
//! - All connections of a quota entity share one bucket. A default quota gives each user or client
//!   id its own bucket.
//! - Requests from other nodes of the cluster have no quotas, and follower fetches are not charged.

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

use super::context::{ConnectionContext, Context};
use crate::Broker;

pub use ottla_net::Bucket;

/// No cleanup runs until there are at least this many token buckets. A cleanup removes the unused
/// buckets, but normally keeps those with a negative balance (see `BUCKETS_MAX`).
const BUCKET_CLEANUP_THRESHOLD: usize = 1_024;
/// A cleanup normally keeps an unused token bucket whose client is still over its quota. Once there
/// are this many buckets, it removes those too. Otherwise a client could exhaust the broker's
/// memory by inventing client ids.
const BUCKETS_MAX: usize = 100_000;
/// The shortest throttle time that is applied, because timers and responses count whole
/// milliseconds. A smaller excess over the quota is not forgiven: it counts towards the next
/// request.
const THROTTLE_MIN: Duration = Duration::from_millis(1);

/// The token buckets of one broker.
#[derive(Debug)]
pub struct Quotas {
    windows: QuotaWindows,
    /// The hasher that turns a quota type, user and client id into a key of `buckets`. Only the
    /// hash is stored, because a user name or client id can be 32 KiB long.
    hasher: RandomState,
    buckets: Mutex<Buckets>,
    /// The sum of the throttle times that clients were given, in milliseconds.
    pub throttled_ms: Counter,
}

#[derive(Debug, Default)]
struct Buckets {
    by_name: HashMap<u64, Arc<Mutex<Bucket>>>,
    sweep_at: usize,
}

/// A quota that applies to a client, with its bucket.
#[derive(Clone, Debug)]
struct AppliedQuota {
    key: QuotaKey,
    rate: f64,
    bucket: Arc<Mutex<Bucket>>,
}

/// One connection's cached quotas and its current throttle.
#[derive(Debug, Default)]
pub struct Allowance {
    cached: Mutex<CachedClientQuotas>,
    /// When the latest throttle ends, in microseconds of uptime, or 0 if there is no throttle.
    /// `remaining_throttle` resets the field to 0 once that time has passed.
    until: AtomicU64,
}

/// A connection's cache of the quotas that apply to the client id it used most recently.
/// The cache is valid while `digest` equals the digest of the quota settings in the metadata.
#[derive(Debug, Default)]
struct CachedClientQuotas {
    digest: u64,
    client_id: String,
    limits: Vec<AppliedQuota>,
}

/// Whether `api` is exempt from quotas. Brokers send these requests to each other on behalf of many
/// clients.
pub(crate) fn is_exempt_from_quotas(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::WriteTxnMarkers | ApiKey::StoreShareState | ApiKey::TakeShareTurn
    )
}

impl Quotas {
    pub(crate) fn new(windows: QuotaWindows) -> Self {
        Self {
            windows,
            hasher: RandomState::new(),
            buckets: Mutex::default(),
            throttled_ms: Counter::default(),
        }
    }

    fn find_quota(
        &self,
        quotas: &QuotasImage,
        key: QuotaKey,
        user: &str,
        client_id: &str,
    ) -> Option<AppliedQuota> {
        let (entity, rate) = most_specific_quota(quotas, key, user, client_id)?;
        let name = (
            key,
            entity.user.map(|_| user),
            entity.client_id.map(|_| client_id),
        );
        let now = clock::uptime();
        let windows = self.windows;
        let mut buckets = self.buckets.lock();
        buckets.remove_unused_if_due(now);
        let bucket = buckets
            .by_name
            .entry(self.hasher.hash_one(name))
            .or_insert_with(|| {
                Arc::new(Mutex::new(match key {
                    QuotaKey::ControllerMutationRate => {
                        Bucket::new(now, windows.mutations, windows.mutations)
                    }
                    _ => Bucket::new(now, windows.first, windows.saved),
                }))
            });
        let bucket = bucket.clone();
        Some(AppliedQuota { key, rate, bucket })
    }
}

impl Buckets {
    fn remove_unused_if_due(&mut self, now: Duration) {
        if self.by_name.len() >= self.sweep_at {
            let keeps_debts = self.by_name.len() < BUCKETS_MAX;
            self.by_name.retain(|_, bucket| {
                Arc::strong_count(bucket) > 1 || (keeps_debts && bucket.lock().balance(now) < 0.0)
            });
            self.sweep_at = BUCKET_CLEANUP_THRESHOLD.max(2 * self.by_name.len());
        }
    }
}

/// Finds the most specific entity with a quota for `key`. As in Kafka, a named user comes first,
/// then the default user, and then entities with only a client id.
fn most_specific_quota(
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
    /// The remaining throttle time of the connection, or `None` if the connection is not throttled.
    pub(crate) fn remaining_throttle(&self) -> Option<Duration> {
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

    /// Throttles the connection for at least `wait` from now. Does nothing if `wait` is shorter
    /// than `THROTTLE_MIN`.
    pub(crate) fn throttle_for(&self, wait: Duration) {
        if wait >= THROTTLE_MIN {
            let until = u64::try_from((clock::uptime() + wait).as_micros()).unwrap_or(u64::MAX);
            self.until.fetch_max(until, Ordering::Relaxed);
        }
    }
}

/// The quotas of one client on one connection.
#[derive(Clone, Copy)]
pub(crate) struct QuotaMeter<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) connection: &'a ConnectionContext,
    pub(crate) client_id: Option<&'a str>,
}

impl QuotaMeter<'_> {
    fn find_quota(self, key: QuotaKey) -> Option<AppliedQuota> {
        let image = self.broker.metadata.load();
        let quotas = image.quotas();
        if quotas.is_empty() {
            return None;
        }
        let user = principal::user_name(&self.connection.principal)?;
        let client_id = self.client_id.unwrap_or_default();
        let mut cached = self.connection.allowance.cached.lock();
        if cached.digest != quotas.digest() || cached.client_id != client_id {
            let limits = QuotaKey::ALL.into_iter();
            *cached = CachedClientQuotas {
                digest: quotas.digest(),
                client_id: client_id.to_owned(),
                limits: limits
                    .filter_map(|key| self.broker.quotas.find_quota(quotas, key, user, client_id))
                    .collect(),
            };
        }
        cached.limits.iter().find(|limit| limit.key == key).cloned()
    }

    /// Deducts `amount` from the client's quota of type `key`, if there is such a quota.
    /// Returns the resulting throttle time, but does not throttle the connection.
    pub(crate) fn charge_without_throttling(self, key: QuotaKey, amount: f64) -> Duration {
        let take = |limit: AppliedQuota| {
            limit
                .bucket
                .lock()
                .take(clock::uptime(), amount / limit.rate)
        };
        self.find_quota(key).map_or(Duration::ZERO, take)
    }

    /// Deducts `amount` from the client's quota, and throttles the connection if necessary. Returns
    /// the throttle time.
    pub(crate) fn charge_and_throttle(self, key: QuotaKey, amount: f64) -> Duration {
        let wait = self.charge_without_throttling(key, amount);
        if !wait.is_zero() {
            self.broker
                .quotas
                .throttled_ms
                .add(u64::try_from(wait.as_millis()).unwrap_or(0));
            self.connection.allowance.throttle_for(wait);
        }
        wait
    }
}

#[expect(clippy::cast_precision_loss, reason = "no request has 2^52 bytes")]
pub(crate) const fn count_as_f64(count: u64) -> f64 {
    count as f64
}

impl Context {
    pub(crate) fn quota_meter(&self) -> QuotaMeter<'_> {
        QuotaMeter {
            broker: &self.broker,
            connection: &self.connection,
            client_id: self.client_id.as_deref(),
        }
    }

    pub(crate) fn charge_fetch_quota(&self, bytes: u64) {
        self.quota_meter()
            .charge_and_throttle(QuotaKey::ConsumerByteRate, count_as_f64(bytes));
    }

    /// Whether the client exceeds its fetch quota by enough to be throttled. If so, this also
    /// throttles the connection.
    pub(crate) fn throttle_if_over_fetch_quota(&self) -> bool {
        self.quota_meter()
            .charge_and_throttle(QuotaKey::ConsumerByteRate, 0.0)
            >= THROTTLE_MIN
    }

    /// The maximum size of this client's fetch responses in bytes, or `None` if the client has no
    /// fetch quota. The limit is the quota for one window, so a single response throttles the
    /// client for at most about one window.
    pub(crate) fn fetch_bytes_limit(&self) -> Option<u64> {
        let bytes = self
            .quota_meter()
            .find_quota(QuotaKey::ConsumerByteRate)?
            .rate
            * self.broker.quotas.windows.first.as_secs_f64();
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "it is positive, and saturates"
        )]
        Some(bytes as u64)
    }

    /// Starts metering a request that creates or deletes partitions. `strict_since` is the first
    /// API version whose clients understand `THROTTLING_QUOTA_EXCEEDED`.
    pub(crate) fn controller_mutation_budget(
        &self,
        strict_since: i16,
    ) -> ControllerMutationBudget<'_> {
        let limit = self
            .quota_meter()
            .find_quota(QuotaKey::ControllerMutationRate);
        let saved = limit.map(|limit| limit.bucket.lock().balance(clock::uptime()) * limit.rate);
        ControllerMutationBudget {
            cx: self,
            left: saved.filter(|_| self.version >= strict_since),
            has_refused: false,
        }
    }
}

/// Tracks how many partitions one request may still create or delete.
pub(crate) struct ControllerMutationBudget<'a> {
    cx: &'a Context,
    /// The number of partitions that may still be created or deleted.
    /// `None` means no limit: there is no quota, or the client is too old to understand a refusal
    /// and is throttled instead.
    left: Option<f64>,
    has_refused: bool,
}

impl ControllerMutationBudget<'_> {
    /// Returns whether `partitions` partitions may be created or deleted, and if so deducts them
    /// from the request's budget. A change of any size is admitted while the budget is not
    /// negative.
    pub(crate) fn try_spend(&mut self, partitions: u64) -> bool {
        let Some(left) = &mut self.left else {
            return true;
        };
        let is_admitted = *left >= 0.0;
        if is_admitted {
            *left -= count_as_f64(partitions);
        }
        self.has_refused |= !is_admitted;
        is_admitted
    }

    /// Charges the mutation quota for the partitions that were actually created or deleted. A
    /// client that understands `THROTTLING_QUOTA_EXCEEDED` is throttled only if part of its request
    /// was refused.
    pub(crate) fn charge_quota(self, partitions: u64) {
        let meter = self.cx.quota_meter();
        let key = QuotaKey::ControllerMutationRate;
        if self.left.is_none() || self.has_refused {
            meter.charge_and_throttle(key, count_as_f64(partitions));
        } else {
            meter.charge_without_throttling(key, count_as_f64(partitions));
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
        let mut quotas = QuotasImage::default();
        let key = QuotaKey::ProducerByteRate;
        assert_eq!(most_specific_quota(&quotas, key, "alice", "app"), None);
        for (user, client_id) in least_first {
            let entity = QuotaEntity {
                user,
                client_id,
                ip: None,
            };
            quotas.set(&entity, key, QuotaValue::new(1.0));
            assert_eq!(
                most_specific_quota(&quotas, key, "alice", "app").unwrap().0,
                entity
            );
        }
        assert_eq!(
            most_specific_quota(&quotas, key, "bob", "other")
                .unwrap()
                .0
                .user,
            default()
        );
        assert_eq!(
            most_specific_quota(&quotas, QuotaKey::ConsumerByteRate, "alice", "app"),
            None
        );
    }
}
