//! Records the counts, errors and latencies of requests by API, and logs slow requests.
//!
//! The counters are sharded by thread, to avoid lock contention. Reading the metrics adds up all
//! shards.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use ottla_telemetry::clock;
use ottla_telemetry::histogram::Histogram;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use tokio::runtime::{Handle, RuntimeMetrics};

use crate::reply::Served;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::metrics";

const SHARD_COUNT: usize = 64;
/// The rate limit for logging slow requests. One stall can make thousands of requests slow at once.
const SLOW_REQUEST_LOGS_PER_SECOND: u32 = 10;

/// The category in which a request is counted. Each API is one category, except that follower
/// fetches have a separate category.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestKind {
    Api(ApiKey),
    FollowerFetch,
}

impl RequestKind {
    /// The name that Kafka's metrics use for this kind.
    pub fn name(self) -> &'static str {
        match self {
            Self::Api(ApiKey::Fetch) => "FetchConsumer",
            Self::Api(api) => api.name(),
            Self::FollowerFetch => "FetchFollower",
        }
    }

    /// Whether the request waits by design, for records or for other group members. That wait does
    /// not count towards `request.slow.ms`.
    fn is_long_poll(self) -> bool {
        matches!(
            self,
            Self::FollowerFetch
                | Self::Api(
                    ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup
                )
        )
    }
}

/// Statistics of the finished requests of one `RequestKind`. [`Served`] defines the phases into
/// which a request's time is divided.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestStats {
    pub total: Histogram,
    /// `total` divided into the phases of a request: queue time, local time, remote time and send
    /// time, in that order.
    pub parts: [Histogram; 4],
    pub request_bytes: u64,
    pub response_bytes: u64,
    pub slow: u64,
}

impl RequestStats {
    pub fn merge(&mut self, other: &Self) {
        self.total.merge(&other.total);
        for (part, other) in self.parts.iter_mut().zip(&other.parts) {
            part.merge(other);
        }
        self.request_bytes += other.request_bytes;
        self.response_bytes += other.response_bytes;
        self.slow += other.slow;
    }
}

/// The request statistics since the node started.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    pub finished: BTreeMap<RequestKind, RequestStats>,
    /// How often each API has returned each error code. A response can count several times, for
    /// example once per partition.
    pub errors: BTreeMap<(ApiKey, ErrorCode), u64>,
}

/// One shard of the counters, aligned so that it shares no cache line with another.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Shard(Mutex<Requests>);

/// The request counters of one node.
#[derive(Debug)]
pub struct Metrics {
    shards: Box<[Shard]>,
    cores: Mutex<Vec<RuntimeMetrics>>,
    /// The value of `request.slow.ms`: a request that takes at least this long counts as slow.
    slow_ms: AtomicU64,
    /// Limits how many slow requests are logged per second. Holds the second of uptime in which the
    /// last slow request was seen, and the number of slow requests in that second.
    slow_log_window: Mutex<(u64, u32)>,
}

impl Metrics {
    pub(crate) fn new(slow_ms: u64) -> Self {
        Self {
            shards: (0..SHARD_COUNT).map(|_| Shard::default()).collect(),
            cores: Mutex::default(),
            slow_ms: AtomicU64::new(slow_ms),
            slow_log_window: Mutex::default(),
        }
    }

    pub(crate) fn set_slow_threshold_ms(&self, slow_ms: u64) {
        self.slow_ms.store(slow_ms, Ordering::Relaxed);
    }

    /// Registers the calling thread's Tokio runtime as a data core (a thread that serves
    /// connections), so that `busy_times` includes it.
    pub fn add_core(&self) {
        self.cores.lock().push(Handle::current().metrics());
    }

    /// The total busy time of each thread that serves connections. The threads register through
    /// `add_core`.
    pub fn busy_times(&self) -> Vec<Duration> {
        self.cores
            .lock()
            .iter()
            .map(|core| core.worker_total_busy_duration(0))
            .collect()
    }

    pub(crate) fn count_errors(&self, api: ApiKey, code: ErrorCode, count: u64) {
        *self
            .lock_thread_shard()
            .errors
            .entry((api, code))
            .or_default() += count;
    }

    /// Counts a finished request. A slow request is also logged, subject to a rate limit.
    pub(crate) fn record_request(
        &self,
        kind: RequestKind,
        served: &Served,
        peer: SocketAddr,
        client_id: Option<&str>,
    ) {
        let Served {
            queue,
            local,
            remote,
            send,
            request_bytes,
            response_bytes,
            ..
        } = *served;
        let total = queue + local + remote + send;
        let judged = if kind.is_long_poll() {
            queue + local + send
        } else {
            total
        };
        let is_slow = judged >= Duration::from_millis(self.slow_ms.load(Ordering::Relaxed));

        let mut shard = self.lock_thread_shard();
        let stats = shard.finished.entry(kind).or_default();
        stats.total.record(total);
        for (part, time) in stats.parts.iter_mut().zip([queue, local, remote, send]) {
            part.record(time);
        }
        stats.request_bytes += request_bytes;
        stats.response_bytes += response_bytes;
        stats.slow += u64::from(is_slow);
        drop(shard);

        if is_slow && self.try_take_slow_log_permit() {
            let [total_ms, queue_ms, local_ms, remote_ms, send_ms] =
                [total, queue, local, remote, send]
                    .map(|time| (time.as_secs_f64() * 1e5).round() / 100.0);
            tracing::info!(
                target: LOG_TARGET,
                api = kind.name(),
                %peer,
                client_id,
                total_ms,
                queue_ms,
                local_ms,
                remote_ms,
                send_ms,
                request_bytes,
                response_bytes,
                "slow request"
            );
        }
    }

    /// Returns the request statistics, summed over all threads.
    pub fn requests(&self) -> Requests {
        let mut all = Requests::default();
        for shard in &self.shards {
            let shard = shard.0.lock();
            for (kind, stats) in &shard.finished {
                all.finished.entry(*kind).or_default().merge(stats);
            }
            for (error, count) in &shard.errors {
                *all.errors.entry(*error).or_default() += count;
            }
        }
        all
    }

    fn lock_thread_shard(&self) -> MutexGuard<'_, Requests> {
        static NEXT_SHARD: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static OWN: usize = NEXT_SHARD.fetch_add(1, Ordering::Relaxed) % SHARD_COUNT);
        self.shards[OWN.with(|own| *own)].0.lock()
    }

    fn try_take_slow_log_permit(&self) -> bool {
        let mut lines = self.slow_log_window.lock();
        let second = clock::uptime().as_secs();
        *lines = (second, if lines.0 == second { lines.1 + 1 } else { 1 });
        lines.1 <= SLOW_REQUEST_LOGS_PER_SECOND
    }
}
