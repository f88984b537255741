//! The client instances that a node knows, and Kafka's rules for how often each may request its
//! subscription and push metrics. Pure: it uses no I/O and no clock.
//!
//! - There are at most [`INSTANCE_COUNT_MAX`] instances, and their series use at most
//!   [`TOTAL_SERIES_BYTES_MAX`] bytes in total.
//! - A client's metric series is kept only while one of the client's subscriptions asks for that
//!   metric.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_metadata::ImageVersion;
use ottla_storage::batch::Compression;
use ottla_storage::time::{MonoMillis, WallMillis};

use super::series::{Point, SeriesSet};
use super::subscription::{Client, InstanceKey, MergedSubscription, Subscriptions};

/// The maximum number of client instances that a node tracks. Kafka has the same limit.
pub(super) const INSTANCE_COUNT_MAX: usize = 16_384;
pub(super) const TOTAL_SERIES_BYTES_MAX: usize = 32 << 20;
/// The memory limit for the metric series of one client instance.
pub(super) const SERIES_BYTES_PER_INSTANCE_MAX: usize = 2 << 20;
/// The minimum time for which the metrics of an idle client are kept, so that a monitoring system
/// can still scrape their last values.
const IDLE_TIMEOUT_MIN: Duration = Duration::from_mins(1);
/// A request triggers a scan for expired instances only if the last scan was at least this long
/// ago.
const EXPIRY_SCAN_INTERVAL: Duration = Duration::from_secs(10);
/// A telemetry request is accepted even if it arrives this long before the push interval has
/// elapsed. Clients count whole milliseconds on their own clocks, so a punctual client can appear
/// early.
const EARLY_REQUEST_TOLERANCE: Duration = Duration::from_millis(5);

/// Why the broker refuses a `GetTelemetrySubscriptions` or `PushTelemetry` request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The client's previous push had the `terminating` flag.
    Terminated,
    /// The request arrived before the end of the current push interval.
    TooEarly,
    /// The push does not have the client's current subscription id.
    UnknownSubscription,
    UnknownCompression,
    /// The payload exceeds `telemetry.max.bytes`, before or after decompression.
    TooLarge,
    /// The payload cannot be decompressed, or is not valid OTLP.
    Unreadable,
}

/// The contents of a `PushTelemetry` request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TelemetryPush<'a> {
    pub(crate) subscription_id: i32,
    pub(crate) is_terminating: bool,
    /// `None` if the request names an unknown codec.
    pub(crate) compression: Option<Compression>,
    pub(crate) payload: &'a [u8],
}

/// Charges the memory that a client instance's metric series use to the client's memory limit.
/// Dropping the account ends the charge.
pub(super) trait MemoryAccount: std::fmt::Debug + Send {
    /// Whether the client's metric series can grow by `growth` bytes without exceeding the client's
    /// memory limit.
    fn has_room_for(&self, growth: usize) -> bool;

    /// Reports that points were dropped because the series of all clients have reached
    /// [`TOTAL_SERIES_BYTES_MAX`].
    fn report_node_limit_reached(&self);

    fn set_memory_usage(&mut self, series: &SeriesSet);
}

#[derive(Debug, Default)]
pub(super) struct Instances {
    by_key: BTreeMap<InstanceKey, Instance>,
    /// The total size of the metric series of all client instances, in bytes.
    size: usize,
    swept_at: MonoMillis,
}

#[derive(Debug)]
struct Instance {
    /// The client's details at the time of its first request.
    client: Arc<Client>,
    /// A weak reference that shows whether the connection of the client's last request is still
    /// open.
    connection: Weak<()>,
    last_request_at: MonoMillis,
    merged_subscription: Arc<MergedSubscription>,
    /// The version of the cluster metadata from which this client instance's subscriptions were
    /// taken.
    version: ImageVersion,
    rate_limit: RequestRateLimit,
    is_terminating: bool,
    series: Arc<SeriesSet>,
    pushed_at: WallMillis,
    /// Counts the memory of `series` against the client's limit. `None` until the first push is
    /// stored.
    account: Option<Box<dyn MemoryAccount>>,
}

/// The rate limit of one client's telemetry requests, which refuses requests that arrive before the
/// push interval has elapsed.
#[derive(Debug, Default)]
struct RequestRateLimit {
    /// When the current push interval started.
    last_at: Option<MonoMillis>,
    /// Whether the request at `last_at` was a push rather than a subscription request. If it was
    /// not, the next push is accepted at any time, because clients send their first push after a
    /// random delay.
    has_pushed: bool,
    /// Exempts the next subscription request from the rate limit. Set after a push error that makes
    /// clients resubscribe at once.
    may_resubscribe_at_once: bool,
}

impl RequestRateLimit {
    /// Starts the next push interval at `now`. Returns `false` and changes nothing if the request
    /// is too early.
    fn try_start_push_interval(
        &mut self,
        now: MonoMillis,
        interval: Duration,
        is_push: bool,
    ) -> bool {
        let is_due = self
            .last_at
            .is_none_or(|last| now.since(last) + EARLY_REQUEST_TOLERANCE >= interval);
        let is_in_time = is_due || (is_push && !self.has_pushed);
        if is_in_time {
            (self.last_at, self.has_pushed) = (Some(now), is_push);
        }
        is_in_time
    }
}

impl Instances {
    /// Handles `GetTelemetrySubscriptions`: returns which metrics the client must push, and how
    /// often.
    pub(super) fn subscribe(
        &mut self,
        now: MonoMillis,
        subscriptions: &Subscriptions,
        client: Client,
    ) -> Result<Arc<MergedSubscription>, Refusal> {
        let Instance {
            merged_subscription,
            rate_limit,
            ..
        } = self.touch_instance(now, subscriptions, client);
        let may_resubscribe_at_once = std::mem::take(&mut rate_limit.may_resubscribe_at_once);
        if rate_limit.try_start_push_interval(now, merged_subscription.interval(), false)
            || may_resubscribe_at_once
        {
            Ok(merged_subscription.clone())
        } else {
            Err(Refusal::TooEarly)
        }
    }

    /// Validates a push without decoding its payload. On success, returns which metrics the client
    /// must push, and how often.
    pub(super) fn admit_push(
        &mut self,
        now: MonoMillis,
        subscriptions: &Subscriptions,
        client: Client,
        push: &TelemetryPush<'_>,
        size_max: usize,
    ) -> Result<Arc<MergedSubscription>, Refusal> {
        let instance = self.touch_instance(now, subscriptions, client);
        let interval = instance.merged_subscription.interval();
        let admitted = if std::mem::replace(&mut instance.is_terminating, push.is_terminating) {
            Err(Refusal::Terminated)
        } else if !instance
            .rate_limit
            .try_start_push_interval(now, interval, true)
            && !push.is_terminating
        {
            Err(Refusal::TooEarly)
        } else if push.subscription_id != instance.merged_subscription.id {
            Err(Refusal::UnknownSubscription)
        } else if push.compression.is_none() {
            Err(Refusal::UnknownCompression)
        } else if push.payload.len() > size_max {
            Err(Refusal::TooLarge)
        } else {
            Ok(instance.merged_subscription.clone())
        };
        instance.rate_limit.may_resubscribe_at_once = matches!(
            admitted,
            Err(Refusal::UnknownSubscription | Refusal::UnknownCompression)
        );
        admitted
    }

    /// Stores the data points of a push that passed `admit_push`. Returns the number of points
    /// dropped because of a limit on memory or on the number of series. A client at its memory
    /// limit can still update its existing series.
    pub(super) fn store_points(
        &mut self,
        now: WallMillis,
        key: &InstanceKey,
        mut points: Vec<Point>,
        mut account: Box<dyn MemoryAccount>,
    ) -> u64 {
        let Some(instance) = self.by_key.get_mut(key) else {
            return 0;
        };
        // Filter again, because the subscriptions may have changed while the payload was decoded.
        points.retain(|point| instance.merged_subscription.includes_metric(&point.id.name));
        let pushed_count = points.len();
        let new = points.iter().filter(|it| !instance.series.contains(&it.id));
        let growth: usize = new
            .map(|it| instance.client.size_bytes() + it.id.size_bytes())
            .sum();
        if growth > 0 && !account.has_room_for(growth.min(SERIES_BYTES_PER_INSTANCE_MAX)) {
            points.retain(|point| instance.series.contains(&point.id));
        }
        let refused_count = (pushed_count - points.len()) as u64;
        let of_others = self.size - instance.series.size_bytes();
        let room = (TOTAL_SERIES_BYTES_MAX - of_others).min(SERIES_BYTES_PER_INSTANCE_MAX);
        let (series, dropped_count) =
            instance
                .series
                .with_points_applied(points, instance.client.size_bytes(), room);
        if dropped_count > 0 && room < SERIES_BYTES_PER_INSTANCE_MAX {
            account.report_node_limit_reached();
        }
        self.size = of_others + series.size_bytes();
        account.set_memory_usage(&series);
        instance.account = Some(account);
        (instance.series, instance.pushed_at) = (Arc::new(series), now);
        refused_count + dropped_count
    }

    /// Drops expired instances. Then returns the instances that have series, each with the time of
    /// its last push.
    pub(super) fn collect_live_series(
        &mut self,
        now: MonoMillis,
        subscriptions: &Subscriptions,
    ) -> Vec<(Arc<Client>, WallMillis, Arc<SeriesSet>)> {
        self.drop_expired(now, subscriptions);
        let with_series = self
            .by_key
            .values()
            .filter(|one| one.series.size_bytes() > 0);
        with_series
            .map(|one| (one.client.clone(), one.pushed_at, one.series.clone()))
            .collect()
    }

    /// Finds or creates the entry for `client`, and records the time of the request. Also applies
    /// any changed subscriptions to the entry.
    fn touch_instance(
        &mut self,
        now: MonoMillis,
        subscriptions: &Subscriptions,
        client: Client,
    ) -> &mut Instance {
        if now.since(self.swept_at) >= EXPIRY_SCAN_INTERVAL {
            self.drop_expired(now, subscriptions);
        }
        let key = client.instance_key();
        let connection = client.connection.clone();
        if self.by_key.len() >= INSTANCE_COUNT_MAX && !self.by_key.contains_key(&key) {
            self.evict_one_instance();
        }
        let instance = self.by_key.entry(key).or_insert_with(|| Instance {
            merged_subscription: Arc::new(MergedSubscription::new(subscriptions, &client)),
            version: subscriptions.version,
            client: Arc::new(client),
            connection: connection.clone(),
            last_request_at: now,
            rate_limit: RequestRateLimit::default(),
            is_terminating: false,
            series: Arc::default(),
            pushed_at: WallMillis::ZERO,
            account: None,
        });
        (instance.connection, instance.last_request_at) = (connection, now);
        self.size -= instance.apply_subscriptions(subscriptions);
        instance
    }

    /// Evicts the client instance that has been idle the longest. Instances that have no stored
    /// metrics are evicted first.
    fn evict_one_instance(&mut self) {
        let all = self.by_key.iter();
        let least = all.min_by_key(|(_, one)| (one.series.size_bytes() > 0, one.last_request_at));
        let key = least.map(|(key, _)| key.clone());
        if let Some(gone) = key.and_then(|key| self.by_key.remove(&key)) {
            self.size -= gone.series.size_bytes();
        }
    }

    /// Drops expired instances, and the series of metrics that are no longer subscribed.
    pub(super) fn drop_expired(&mut self, now: MonoMillis, subscriptions: &Subscriptions) {
        self.swept_at = now;
        self.by_key.retain(|_, instance| {
            let is_kept = now.since(instance.last_request_at) < instance.idle_timeout();
            self.size -= if is_kept {
                instance.apply_subscriptions(subscriptions)
            } else {
                instance.series.size_bytes()
            };
            is_kept
        });
    }
}

impl Instance {
    fn idle_timeout(&self) -> Duration {
        if self.is_terminating || self.connection.strong_count() == 0 {
            IDLE_TIMEOUT_MIN
        } else {
            IDLE_TIMEOUT_MIN.max(self.merged_subscription.interval() * 3)
        }
    }

    /// If the subscriptions have changed, recomputes which metrics this client must push and how
    /// often. Drops the series that are no longer requested, and returns their size in bytes.
    fn apply_subscriptions(&mut self, subscriptions: &Subscriptions) -> usize {
        if self.version == subscriptions.version {
            return 0;
        }
        let merged_subscription = MergedSubscription::new(subscriptions, &self.client);
        let size = self.series.size_bytes();
        if merged_subscription.metrics != self.merged_subscription.metrics {
            self.series = Arc::new(
                self.series
                    .filtered_by_name(|name| merged_subscription.includes_metric(name)),
            );
            if let Some(account) = &mut self.account {
                account.set_memory_usage(&self.series);
            }
        }
        (self.merged_subscription, self.version) =
            (Arc::new(merged_subscription), subscriptions.version);
        self.rate_limit = RequestRateLimit::default();
        size - self.series.size_bytes()
    }
}
