//! Limits the number of connections and the rate of new connections, both for a whole listener and
//! for each client address.
//!
//! As in Kafka (KIP-612), a connection that exceeds its address's rate is delayed by up to a
//! second. If the rate requires a longer delay, the connection is closed.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_platform::sync::Mutex;
use ottla_telemetry::clock;

use crate::Bucket;

/// The burst allowance for new connections: at a rate of 100 per second, a window of 1 s allows 100
/// connections at once. This is also the longest delay for a connection that exceeds its address's
/// rate.
const RATE_WINDOW: Duration = Duration::from_secs(1);
/// Once a listener tracks the connection rates of this many addresses, it forgets those that have
/// been quiet long enough for their token buckets to refill.
const ADDRESS_CLEANUP_THRESHOLD: usize = 1_024;

/// The connection limits, which apply to each listener separately. Changed limits affect only new
/// connections.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConnectionRules {
    /// `max.connections`.
    pub count_max: usize,
    /// `max.connections.per.ip`.
    pub per_ip_max: usize,
    /// `max.connections.per.ip.overrides`.
    pub count_by_ip: HashMap<IpAddr, usize>,
    /// `max.connection.creation.rate`.
    pub rate: Option<f64>,
    /// The default `connection_creation_rate` quota, for addresses that are not in `rate_by_ip`.
    pub per_ip_rate: Option<f64>,
    pub rate_by_ip: HashMap<IpAddr, f64>,
}

/// The current connection limits, which can be replaced at run time.
#[derive(Debug)]
pub struct ConnectionQuota(ArcSwap<ConnectionRules>);

impl ConnectionQuota {
    /// Creates a quota that limits the number of connections, but not their rate.
    pub fn new(count_max: usize, per_ip_max: usize) -> Self {
        Self(ArcSwap::from_pointee(ConnectionRules {
            count_max,
            per_ip_max,
            ..ConnectionRules::default()
        }))
    }

    pub fn set(&self, rules: ConnectionRules) {
        self.0.store(Arc::new(rules));
    }

    /// Whether `ip` may have no connection at all.
    pub fn shuts_out(&self, ip: IpAddr) -> bool {
        self.connections_max_of(ip) == 0
    }

    fn connections_max_of(&self, ip: IpAddr) -> usize {
        let rules = self.0.load();
        rules
            .count_by_ip
            .get(&ip)
            .copied()
            .unwrap_or(rules.per_ip_max)
    }

    pub(super) fn connections_max(&self) -> usize {
        self.0.load().count_max
    }
}

/// Tracks the rate of new connections on one listener.
#[derive(Debug, Default)]
pub(super) struct ConnectionRates {
    all: Option<Bucket>,
    by_ip: HashMap<IpAddr, Bucket>,
    cleanup_at_address_count: usize,
}

impl ConnectionRates {
    /// Counts a new connection against the listener's overall rate. Returns how long the listener
    /// must pause before its next `accept`.
    pub(super) fn record_accept(&mut self, quota: &ConnectionQuota) -> Duration {
        let Some(rate) = quota.0.load().rate else {
            return Duration::ZERO;
        };
        let now = clock::uptime();
        let bucket = self
            .all
            .get_or_insert_with(|| Bucket::new(now, RATE_WINDOW, RATE_WINDOW));
        bucket.take(now, 1.0 / rate)
    }

    /// Charges a new connection to the rate of `ip`. Returns how long the connection must wait, or
    /// `None` if it must be closed.
    pub(super) fn try_admit_under_ip_rate_limit(
        &mut self,
        quota: &ConnectionQuota,
        ip: IpAddr,
    ) -> Option<Duration> {
        let rules = quota.0.load();
        let Some(rate) = rules.rate_by_ip.get(&ip).copied().or(rules.per_ip_rate) else {
            return Some(Duration::ZERO);
        };
        let now = clock::uptime();
        if self.by_ip.len() >= self.cleanup_at_address_count {
            self.by_ip
                .retain(|_, bucket| bucket.balance(now) < RATE_WINDOW.as_secs_f64());
            self.cleanup_at_address_count = ADDRESS_CLEANUP_THRESHOLD.max(2 * self.by_ip.len());
        }
        let bucket = self
            .by_ip
            .entry(ip)
            .or_insert_with(|| Bucket::new(now, RATE_WINDOW, RATE_WINDOW));
        let cost = 1.0 / rate;
        // Take tokens only if the connection is accepted. Otherwise a client that keeps retrying
        // would never get in.
        (bucket.balance(now) - cost >= -RATE_WINDOW.as_secs_f64()).then(|| bucket.take(now, cost))
    }
}

/// The number of open connections from each address. Addresses without connections have no entry.
#[derive(Debug)]
pub(super) struct ConnectionCountsByIp {
    counts: Mutex<HashMap<IpAddr, usize>>,
    quota: Arc<ConnectionQuota>,
}

/// A guard that counts one connection towards its address's limit until it is dropped.
#[derive(Debug)]
pub(super) struct PerIpConnectionPermit {
    table: Arc<ConnectionCountsByIp>,
    ip: IpAddr,
}

impl ConnectionCountsByIp {
    pub(super) fn new(quota: Arc<ConnectionQuota>) -> Arc<Self> {
        Arc::new(Self {
            counts: Mutex::default(),
            quota,
        })
    }

    /// Counts a new connection from `ip`. Returns `None` if that address has reached its limit.
    pub(super) fn try_add_connection(
        self: &Arc<Self>,
        ip: IpAddr,
    ) -> Option<PerIpConnectionPermit> {
        let mut counts = self.lock_counts();
        let count = counts.get(&ip).copied().unwrap_or(0);
        if count >= self.quota.connections_max_of(ip) {
            return None;
        }
        counts.insert(ip, count + 1);
        Some(PerIpConnectionPermit {
            table: Arc::clone(self),
            ip,
        })
    }

    fn lock_counts(&self) -> MutexGuard<'_, HashMap<IpAddr, usize>> {
        self.counts.lock()
    }
}

impl Drop for PerIpConnectionPermit {
    fn drop(&mut self) {
        let mut counts = self.table.lock_counts();
        if let Some(count) = counts.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_above_the_per_ip_rate_are_first_delayed_and_then_refused() {
        let slow = [10, 0, 0, 1].into();
        let other = [10, 0, 0, 2].into();
        let quota = ConnectionQuota::new(0, 0);
        quota.set(ConnectionRules {
            rate_by_ip: [(slow, 1.0)].into(),
            ..ConnectionRules::default()
        });
        let mut rates = ConnectionRates::default();
        let delays: Vec<_> = (0..100)
            .map(|_| rates.try_admit_under_ip_rate_limit(&quota, slow))
            .collect();
        assert_eq!(delays[0], Some(Duration::ZERO));
        assert!(delays.iter().flatten().any(|delay| !delay.is_zero()) && delays.contains(&None));
        assert!(delays.iter().flatten().all(|delay| *delay <= RATE_WINDOW));
        assert_eq!(
            rates.try_admit_under_ip_rate_limit(&quota, other),
            Some(Duration::ZERO)
        );
    }

    #[test]
    fn closed_connections_stop_counting_towards_the_per_ip_limit() {
        let quota = Arc::new(ConnectionQuota::new(10, 2));
        let table = ConnectionCountsByIp::new(quota.clone());
        let [one, other] = ["10.0.0.1", "10.0.0.2"].map(|ip| ip.parse().unwrap());
        let first = table.try_add_connection(one).unwrap();
        let second = table.try_add_connection(one).unwrap();
        assert!(table.try_add_connection(one).is_none());
        let elsewhere = table.try_add_connection(other);
        assert!(elsewhere.is_some());
        drop(first);
        let third = table.try_add_connection(one);
        assert!(third.is_some());
        quota.set(ConnectionRules {
            count_max: 10,
            per_ip_max: 1,
            ..ConnectionRules::default()
        });
        assert!(
            table.try_add_connection(one).is_none(),
            "a lower limit counts at once"
        );
        drop((second, third, elsewhere));
        assert!(table.lock_counts().is_empty());
    }
}
