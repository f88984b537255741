//! The client instances that a node knows, and Kafka's rules for when each may ask and push. Pure.
//!
//! - There are at most [`COUNT_MAX`] of them, and their series count for at most [`SIZE_MAX`] bytes.
//! - An instance has only series that a subscription asks of it now.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_metadata::ImageVersion;
use ottla_storage::batch::Compression;
use ottla_storage::time::{MonoMillis, WallMillis};

use super::series::{Point, Series};
use super::terms::{Client, Key, Subscriptions, Terms};

/// As in Kafka.
pub(super) const COUNT_MAX: usize = 16_384;
pub(super) const SIZE_MAX: usize = 32 << 20;
/// One instance's share of that, at most.
pub(super) const INSTANCE_SIZE_MAX: usize = 2 << 20;
/// How long an instance is kept after its last request: time for a scrape to see its last values. While its connection is open, it is
/// also kept for three intervals.
const KEPT: Duration = Duration::from_mins(1);
/// How often requests look for what has expired.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// Clients count whole milliseconds on another clock: one that waits for its interval may seem early by this much.
const TOLERANCE: Duration = Duration::from_millis(5);

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The push before this one said that it was the last.
    Terminated,
    /// The interval has not passed.
    TooEarly,
    /// The client's terms have changed.
    UnknownSubscription,
    UnknownCompression,
    /// More than `telemetry.max.bytes`, compressed or decompressed.
    TooLarge,
    /// The payload is not OTLP in the compression that it names.
    Unreadable,
}

/// What a client pushes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Push<'a> {
    pub(crate) subscription_id: i32,
    pub(crate) is_terminating: bool,
    /// `None` for a codec that does not exist.
    pub(crate) compression: Option<Compression>,
    pub(crate) payload: &'a [u8],
}

/// Counts the series of one instance for its client, until it is dropped.
pub(super) trait Account: std::fmt::Debug + Send {
    /// Whether the client may have `growth` more bytes of series.
    fn admits(&self, growth: usize) -> bool;

    /// Reports that points were dropped because the series of all clients have reached [`SIZE_MAX`].
    fn report_full(&self);

    fn count(&mut self, series: &Series);
}

#[derive(Debug, Default)]
pub(super) struct Instances {
    by_key: BTreeMap<Key, Instance>,
    /// Of all series.
    size: usize,
    swept_at: MonoMillis,
}

#[derive(Debug)]
struct Instance {
    /// As it was at its first request.
    client: Arc<Client>,
    /// That of its last request.
    connection: Weak<()>,
    seen_at: MonoMillis,
    terms: Arc<Terms>,
    /// Of the subscriptions that the terms were made of.
    version: ImageVersion,
    pace: Pace,
    is_terminating: bool,
    series: Arc<Series>,
    pushed_at: WallMillis,
    /// From its first push on.
    account: Option<Box<dyn Account>>,
}

/// What decides whether a request comes too early.
#[derive(Debug, Default)]
struct Pace {
    /// The last request that came in time.
    last_at: Option<MonoMillis>,
    /// Whether that was a push. Clients send their first push at a random time.
    has_pushed: bool,
    /// After some refusals a client asks for its terms at once.
    may_ask_again: bool,
}

impl Pace {
    /// Whether the request is in time; if so, the next interval begins.
    fn take_turn(&mut self, now: MonoMillis, interval: Duration, is_push: bool) -> bool {
        let is_due = self
            .last_at
            .is_none_or(|last| now.since(last) + TOLERANCE >= interval);
        let is_in_time = is_due || (is_push && !self.has_pushed);
        if is_in_time {
            (self.last_at, self.has_pushed) = (Some(now), is_push);
        }
        is_in_time
    }
}

impl Instances {
    /// The answer to `GetTelemetrySubscriptions`.
    pub(super) fn subscribe(
        &mut self,
        now: MonoMillis,
        subscriptions: &Subscriptions,
        client: Client,
    ) -> Result<Arc<Terms>, Refusal> {
        let Instance { terms, pace, .. } = self.seen(now, subscriptions, client);
        let may_ask_again = std::mem::take(&mut pace.may_ask_again);
        if pace.take_turn(now, terms.interval(), false) || may_ask_again {
            Ok(terms.clone())
        } else {
            Err(Refusal::TooEarly)
        }
    }

    /// Whether a push is taken, as far as that can be told without reading its payload.
    pub(super) fn admit(
        &mut self,
        now: MonoMillis,
        subscriptions: &Subscriptions,
        client: Client,
        push: &Push<'_>,
        size_max: usize,
    ) -> Result<Arc<Terms>, Refusal> {
        let instance = self.seen(now, subscriptions, client);
        let interval = instance.terms.interval();
        let admitted = if std::mem::replace(&mut instance.is_terminating, push.is_terminating) {
            Err(Refusal::Terminated)
        } else if !instance.pace.take_turn(now, interval, true) && !push.is_terminating {
            Err(Refusal::TooEarly)
        } else if push.subscription_id != instance.terms.id {
            Err(Refusal::UnknownSubscription)
        } else if push.compression.is_none() {
            Err(Refusal::UnknownCompression)
        } else if push.payload.len() > size_max {
            Err(Refusal::TooLarge)
        } else {
            Ok(instance.terms.clone())
        };
        instance.pace.may_ask_again = matches!(
            admitted,
            Err(Refusal::UnknownSubscription | Refusal::UnknownCompression)
        );
        admitted
    }

    /// Keeps the points of a push that was admitted; how many of them had no room. A client that may have no more series
    /// goes on with those that it has.
    pub(super) fn store(
        &mut self,
        now: WallMillis,
        key: &Key,
        mut points: Vec<Point>,
        mut account: Box<dyn Account>,
    ) -> u64 {
        let Some(instance) = self.by_key.get_mut(key) else {
            return 0;
        };
        // Its terms may have changed while the payload was read.
        points.retain(|point| instance.terms.wants(&point.id.name));
        let pushed_count = points.len();
        let new = points.iter().filter(|it| !instance.series.contains(&it.id));
        let growth: usize = new.map(|it| instance.client.size() + it.id.size()).sum();
        if growth > 0 && !account.admits(growth.min(INSTANCE_SIZE_MAX)) {
            points.retain(|point| instance.series.contains(&point.id));
        }
        let refused_count = (pushed_count - points.len()) as u64;
        let of_others = self.size - instance.series.size();
        let room = (SIZE_MAX - of_others).min(INSTANCE_SIZE_MAX);
        let (series, dropped_count) = instance.series.after(points, instance.client.size(), room);
        if dropped_count > 0 && room < INSTANCE_SIZE_MAX {
            account.report_full();
        }
        self.size = of_others + series.size();
        account.count(&series);
        instance.account = Some(account);
        (instance.series, instance.pushed_at) = (Arc::new(series), now);
        refused_count + dropped_count
    }

    /// Those that have series, with the time of their last push.
    pub(super) fn pushed(
        &mut self,
        now: MonoMillis,
        subscriptions: &Subscriptions,
    ) -> Vec<(Arc<Client>, WallMillis, Arc<Series>)> {
        self.sweep(now, subscriptions);
        let with_series = self.by_key.values().filter(|one| one.series.size() > 0);
        with_series
            .map(|one| (one.client.clone(), one.pushed_at, one.series.clone()))
            .collect()
    }

    /// The instance of a client that has sent a request, with the terms of now.
    fn seen(
        &mut self,
        now: MonoMillis,
        subscriptions: &Subscriptions,
        client: Client,
    ) -> &mut Instance {
        if now.since(self.swept_at) >= SWEEP_INTERVAL {
            self.sweep(now, subscriptions);
        }
        let (key, connection) = (client.key(), client.connection.clone());
        if self.by_key.len() >= COUNT_MAX && !self.by_key.contains_key(&key) {
            self.evict();
        }
        let instance = self.by_key.entry(key).or_insert_with(|| Instance {
            terms: Arc::new(Terms::new(subscriptions, &client)),
            version: subscriptions.version,
            client: Arc::new(client),
            connection: connection.clone(),
            seen_at: now,
            pace: Pace::default(),
            is_terminating: false,
            series: Arc::default(),
            pushed_at: WallMillis::ZERO,
            account: None,
        });
        (instance.connection, instance.seen_at) = (connection, now);
        self.size -= instance.follow(subscriptions);
        instance
    }

    /// Forgets the instance that has been silent longest, among those without series if there are any.
    fn evict(&mut self) {
        let all = self.by_key.iter();
        let least = all.min_by_key(|(_, one)| (one.series.size() > 0, one.seen_at));
        let key = least.map(|(key, _)| key.clone());
        if let Some(gone) = key.and_then(|key| self.by_key.remove(&key)) {
            self.size -= gone.series.size();
        }
    }

    /// Forgets instances that have expired, and series that nobody wants any more.
    pub(super) fn sweep(&mut self, now: MonoMillis, subscriptions: &Subscriptions) {
        self.swept_at = now;
        self.by_key.retain(|_, instance| {
            let is_kept = now.since(instance.seen_at) < instance.lifetime();
            self.size -= if is_kept {
                instance.follow(subscriptions)
            } else {
                instance.series.size()
            };
            is_kept
        });
    }
}

impl Instance {
    fn lifetime(&self) -> Duration {
        if self.is_terminating || self.connection.strong_count() == 0 {
            KEPT
        } else {
            KEPT.max(self.terms.interval() * 3)
        }
    }

    /// Takes changed subscriptions over; the bytes of series that go with that.
    fn follow(&mut self, subscriptions: &Subscriptions) -> usize {
        if self.version == subscriptions.version {
            return 0;
        }
        let (terms, size) = (Terms::new(subscriptions, &self.client), self.series.size());
        if terms.metrics != self.terms.metrics {
            self.series = Arc::new(self.series.only(|name| terms.wants(name)));
            if let Some(account) = &mut self.account {
                account.count(&self.series);
            }
        }
        (self.terms, self.version) = (Arc::new(terms), subscriptions.version);
        self.pace = Pace::default();
        size - self.series.size()
    }
}
