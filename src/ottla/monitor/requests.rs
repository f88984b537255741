//! Metrics of requests, connections and data cores.
//!
//! Kafka has some as gauges over the recent past. Here those are the difference between the
//! counters and an earlier scrape's.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::catalog::Metric;
use super::page::Page;
use crate::broker::Broker;
use crate::broker::request::metrics::{RequestKind, RequestStats};
use crate::clock;
use crate::net::ConnectionCounts;
use crate::wire::api::ApiKey;

/// "Recent" goes back at least this far.
const WINDOW: Duration = Duration::from_secs(30);
/// In the order of [`RequestStats::parts`].
const PARTS: [(&str, Metric); 4] = [
    ("queue", Metric::QueueMs),
    ("local", Metric::LocalMs),
    ("remote", Metric::RemoteMs),
    ("send", Metric::SendMs),
];
/// Spelt as by the JMX exporter.
const QUANTILES: [(&str, f64); 6] = [
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];
const FETCHES: [RequestKind; 2] = [RequestKind::Api(ApiKey::Fetch), RequestKind::FollowerFetch];

/// The counters at one scrape.
#[derive(Clone, Debug, Default)]
struct Reading {
    uptime: Duration,
    requests: BTreeMap<&'static str, RequestStats>,
    /// The mean of the cores.
    busy: Duration,
    /// Accepted and closed, by listener.
    connections: BTreeMap<String, [u64; 2]>,
}

/// Two earlier readings.
#[derive(Debug, Default)]
pub(super) struct Window {
    older: Reading,
    newer: Reading,
}

impl Window {
    /// The reading that `now` is compared with.
    fn advance(&mut self, now: &Reading) -> &Reading {
        if now.uptime >= self.newer.uptime + WINDOW {
            self.older = std::mem::replace(&mut self.newer, now.clone());
        }
        &self.older
    }
}

pub(super) fn write(
    page: &mut Page,
    broker: &Broker,
    listeners: &[Arc<ConnectionCounts>],
    window: &mut Window,
) {
    let mut now = Reading {
        uptime: clock::uptime(),
        ..Reading::default()
    };
    let mut requests = broker.metrics.requests();
    // A series that begins with its first event hides that event from `rate`.
    for kind in FETCHES
        .into_iter()
        .chain([RequestKind::Api(ApiKey::Produce)])
    {
        requests.finished.entry(kind).or_default();
    }
    for (kind, stats) in &requests.finished {
        of_api(page, kind.name(), stats);
        now.requests.insert(kind.name(), *stats);
        if FETCHES.contains(kind) {
            now.requests.entry("Fetch").or_default().merge(stats);
        }
    }
    for ((api, code), count) in requests.errors {
        page.add(Metric::RequestErrors, &[&api.name(), &code], count);
    }
    page.set(Metric::WaitingFetches, broker.purgatory.parked());
    page.set(Metric::FetchSessions, broker.fetch_session_count());
    page.set(
        Metric::Throttled,
        Duration::from_millis(broker.quotas.throttled_ms.get()),
    );

    let cores = broker.metrics.busy_times();
    for (core, busy) in cores.iter().enumerate() {
        page.add(Metric::CoreBusy, &[&core], *busy);
        now.busy += *busy / u32::try_from(cores.len()).unwrap_or(u32::MAX);
    }
    for (listener, expiry) in broker.security.certificate_expiries() {
        page.add(Metric::CertificateExpiry, &[&listener], expiry);
    }
    for counts in listeners {
        let name = &counts.listener;
        let accepted = counts.accepted.get();
        let open = counts.open() as u64;
        page.add(Metric::Connections, &[name], open);
        page.add(Metric::Accepted, &[name], accepted);
        page.add(Metric::Refused, &[name], counts.refused.get());
        page.add(
            Metric::Unauthenticated,
            &[name],
            counts.unauthenticated.get(),
        );
        now.connections
            .insert(name.clone(), [accepted, accepted.saturating_sub(open)]);
    }
    write_kafka_gauges(page, &now, window.advance(&now));
}

fn of_api(page: &mut Page, api: &str, stats: &RequestStats) {
    page.add(Metric::Requests, &[&api], stats.total.count());
    page.histogram(Metric::RequestTime, &api, &stats.total);
    for ((part, _), times) in PARTS.iter().zip(&stats.parts) {
        page.add(Metric::RequestParts, &[&api, part], times.sum());
    }
    page.add(Metric::SlowRequests, &[&api], stats.slow);
    page.add(Metric::RequestBytes, &[&api], stats.request_bytes);
    page.add(Metric::ResponseBytes, &[&api], stats.response_bytes);
}

fn write_kafka_gauges(page: &mut Page, now: &Reading, then: &Reading) {
    for (api, stats) in &now.requests {
        page.add(Metric::KafkaRequests, &[api], stats.total.count());
        let earlier = then.requests.get(api).copied().unwrap_or_default();
        let parts = PARTS
            .iter()
            .enumerate()
            .map(|(at, (_, metric))| (*metric, stats.parts[at].since(&earlier.parts[at])));
        for (metric, times) in parts.chain([(Metric::TotalMs, stats.total.since(&earlier.total))]) {
            for (label, share) in QUANTILES {
                page.add(
                    metric,
                    &[api, &label],
                    times
                        .quantile(share)
                        .div_duration_f64(Duration::from_millis(1)),
                );
            }
        }
    }
    let seconds = now.uptime.saturating_sub(then.uptime).as_secs_f64();
    let busy = now.busy.saturating_sub(then.busy).as_secs_f64();
    page.set(Metric::CoresIdle, (1.0 - busy / seconds).max(0.0));
    for (listener, counts) in &now.connections {
        let earlier = then.connections.get(listener).copied().unwrap_or_default();
        for (at, metric) in [Metric::AcceptRate, Metric::CloseRate]
            .into_iter()
            .enumerate()
        {
            let count = u32::try_from(counts[at].saturating_sub(earlier[at])).unwrap_or(u32::MAX);
            page.add(metric, &[listener], f64::from(count) / seconds);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_is_never_shorter_than_half_a_minute() {
        let mut window = Window::default();
        let begins = [10, 30, 59, 60, 61, 500].map(|seconds| {
            let now = Reading {
                uptime: Duration::from_secs(seconds),
                ..Reading::default()
            };
            window.advance(&now).uptime.as_secs()
        });
        assert_eq!(begins, [0, 0, 0, 30, 30, 60]);
    }
}
