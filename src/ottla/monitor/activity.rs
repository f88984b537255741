//! Rates and lag for `ottla top` and the console. However many ask, each kind of rows is computed
//! once a second at most.

use std::hash::Hash;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;

use super::history::History;
use super::rates::{Counts, Rates};
use super::{GroupLag, Monitor, logs};
use crate::broker::Broker;
use crate::broker::activity::{Activity, GroupSample, Sampled};
use crate::clock;
use crate::metadata::remote::RemoteLog;
use crate::replica::stats::Extent;
use crate::replica::view::View;
use crate::replica::{Replica, ReplicaKey};
use crate::telemetry::activity::{ClientRow, GroupRow, LagRow, LogRow};
use crate::telemetry::callers::CallerKey;
use crate::telemetry::history::{Entry, Query};
use crate::telemetry::problems::Problem;

const FRESH_FOR: Duration = Duration::from_millis(900);
/// The first who asks waits this long between two readings.
const FIRST_WINDOW: Duration = Duration::from_millis(500);

/// What the monitor remembers between questions.
#[derive(Debug, Default)]
pub(super) struct Samples {
    partitions: Sampler<ReplicaKey, LogRow>,
    clients: Sampler<CallerKey, ClientRow>,
    groups: tokio::sync::Mutex<Cached<GroupSample>>,
    history: Mutex<History>,
}

/// Counters, and their row without its rates. Counters without a row are kept for when they have
/// one.
type Reading<K, T> = (K, [u64; 3], Option<T>);

/// The latest rows, and when they were made.
#[derive(Debug)]
struct Cached<T>(Option<(MonoMillis, Arc<Vec<T>>)>);

impl<T> Default for Cached<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Cached<T> {
    async fn fresh_or(&mut self, make: impl Future<Output = Vec<T>>) -> Arc<Vec<T>> {
        if let Some((at, rows)) = &self.0
            && clock::mono().since(*at) < FRESH_FOR
        {
            return rows.clone();
        }
        let rows = Arc::new(make.await);
        self.0 = Some((clock::mono(), rows.clone()));
        rows
    }
}

#[derive(Debug)]
struct Sampler<K, T>(tokio::sync::Mutex<(Rates<K>, Cached<T>)>);

impl<K, T> Default for Sampler<K, T> {
    fn default() -> Self {
        Self(tokio::sync::Mutex::default())
    }
}

impl<K: Eq + Hash, T> Sampler<K, T> {
    /// `fill` gives a row its rates.
    async fn rows(
        &self,
        read: impl AsyncFn() -> Vec<Reading<K, T>>,
        fill: impl Fn(&mut T, [f64; 3]),
    ) -> Arc<Vec<T>> {
        let (rates, cached) = &mut *self.0.lock().await;
        let make = async {
            if !rates.expire(clock::mono()) {
                let first = read()
                    .await
                    .into_iter()
                    .map(|(key, counts, _)| (key, counts));
                rates.note(clock::mono(), first.collect());
                tokio::time::sleep(FIRST_WINDOW).await;
            }
            let readings = read().await;
            let now = clock::mono();
            let mut all = Counts::new();
            let mut rows = Vec::new();
            for (key, counts, row) in readings {
                if let Some(mut row) = row {
                    fill(&mut row, rates.of(now, &key, counts));
                    rows.push(row);
                }
                all.extend((counts != [0; 3]).then_some((key, counts)));
            }
            rates.note(now, all);
            rows
        };
        cached.fresh_or(make).await
    }
}

impl Activity for Monitor {
    fn partitions(self: Arc<Self>) -> Sampled<LogRow> {
        Box::pin(async move {
            let read = async || {
                // The size of a closed log is asked of the disk.
                let monitor = self.clone();
                let read = tokio::task::spawn_blocking(move || monitor.read_partitions());
                read.await.unwrap_or_default()
            };
            let fill =
                |row: &mut LogRow, rates| [row.records_in, row.bytes_in, row.bytes_out] = rates;
            self.samples.partitions.rows(read, fill).await
        })
    }

    fn clients(self: Arc<Self>) -> Sampled<ClientRow> {
        Box::pin(async move {
            let fill =
                |row: &mut ClientRow, rates| [row.requests, row.bytes_in, row.bytes_out] = rates;
            self.samples
                .clients
                .rows(async || self.read_clients(), fill)
                .await
        })
    }

    fn groups(self: Arc<Self>) -> Sampled<GroupSample> {
        Box::pin(async move {
            let make = async {
                let groups = Self::groups(&self).await;
                let history = self.samples.history();
                groups
                    .iter()
                    .map(|group| read_group(group, &history))
                    .collect()
            };
            self.samples.groups.lock().await.fresh_or(make).await
        })
    }

    fn silent_coordinators(&self) -> usize {
        self.latest_lag.lock().coverage.silent_coordinators
    }

    fn omitted_groups(&self) -> usize {
        let coverage = &self.latest_lag.lock().coverage;
        coverage.excess_groups + coverage.unsurveyed_groups
    }

    fn lag_problem(&self) -> Option<Problem> {
        self.latest_lag.lock().problem(clock::mono())
    }

    fn history(&self, query: &Query, sees_lag: &dyn Fn(&str, &str) -> bool) -> Vec<Entry> {
        self.recorder.read(query, sees_lag)
    }
}

impl Samples {
    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }
}

impl Monitor {
    fn read_partitions(&self) -> Vec<Reading<ReplicaKey, LogRow>> {
        let Some(broker) = self.broker.get() else {
            return Vec::new();
        };
        let image = broker.metadata.image();
        let mut readings = Vec::new();
        let led = |replica: &Replica| {
            let key = replica.key();
            let partition = image.topics().by_id(key.topic)?.partition(key.partition)?;
            (partition.leader == Some(broker.id)).then(|| LogRow {
                topic: replica.topic().to_string(),
                partition: Some(key.partition.get()),
                leader: Some(broker.id.get()),
                ..LogRow::default()
            })
        };
        let visit = |replica: &Replica, extent: &Extent, size: Option<u64>| {
            let key = replica.key();
            let bytes = size.unwrap_or(0);
            let remote = image.remote().log(key.topic, key.partition);
            let row = led(replica).map(|row| LogRow {
                bytes,
                remote_bytes: remote.map(|log| log.bytes),
                total_bytes: remote
                    .map(|log| size_with_remote_log(broker, replica, log, extent.end, bytes)),
                offsets: extent.high_watermark.since(extent.start).unwrap_or(0),
                unreadable: usize::from(size.is_none()),
                ..row
            });
            readings.push((key, replica.traffic().counts(), row));
        };
        let sizes = logs::for_each_log(broker, &self.closed_sizes.load_full(), visit);
        // The pass above skips the logs that are offline, or whose disk does not answer.
        for replica in broker.replicas.all() {
            if broker.replicas.extent(&replica, &image).is_none() {
                let row = led(&replica).map(|row| LogRow {
                    unreadable: 1,
                    ..row
                });
                readings.push((replica.key(), replica.traffic().counts(), row));
            }
        }
        self.closed_sizes.store(Arc::new(sizes));
        readings.sort_unstable_by(|(.., a), (.., b)| {
            let [a, b] = [a, b].map(|row| row.as_ref().map(|row| (&row.topic, row.partition)));
            a.cmp(&b)
        });
        readings
    }

    fn read_clients(&self) -> Vec<Reading<CallerKey, ClientRow>> {
        let callers = self
            .broker
            .get()
            .into_iter()
            .flat_map(|broker| broker.callers.all());
        let readings = callers.map(|caller| {
            let (principal, client_id, host) = &caller.key;
            let row = ClientRow {
                principal: principal.to_string(),
                client_id: client_id.to_string(),
                host: host.to_canonical().to_string(),
                requests: 0.0,
                bytes_in: 0.0,
                bytes_out: 0.0,
            };
            (caller.key.clone(), caller.counts(), Some(row))
        });
        readings.collect()
    }
}

/// Counts each record of a tiered partition once. `end` and `local_bytes` describe the local log.
pub(super) fn size_with_remote_log(
    broker: &Broker,
    replica: &Replica,
    remote: &RemoteLog,
    end: Offset,
    local_bytes: u64,
) -> u64 {
    let uploaded = Offset::from_wire(remote.end).unwrap_or_default();
    let home = broker.replicas.home_of(replica);
    match &*replica.view_owned() {
        _ if end <= uploaded => remote.bytes,
        View::Led(led) if home.is_some_and(|dir| broker.replicas.answers(dir)) => {
            remote.bytes.saturating_add(led.log.size_from(uploaded))
        }
        // The overlap of the local and the remote log is unknown until the first round of uploads
        // opens the log.
        _ => remote.bytes.max(local_bytes),
    }
}

fn read_group(
    GroupLag {
        group, backlogs, ..
    }: &GroupLag,
    history: &History,
) -> GroupSample {
    let name = group.listed.group.to_string();
    let partitions = group
        .offsets
        .iter()
        .zip(backlogs)
        .map(|((of, _), backlog)| LagRow {
            group: name.clone(),
            topic: of.topic.to_string(),
            partition: of.partition,
            lag: backlog.records,
            behind_ms: backlog.age_ms,
        });
    let partitions = partitions.collect();
    let row = GroupRow {
        group: name.clone(),
        kind: group.listed.kind.to_owned(),
        state: group.listed.state.to_owned(),
        members: group.member_count,
        lag: None,
        unknown_partitions: 0,
        records_out: history.rate_of(&name),
        worst: None,
        history: history.of(&name),
    };
    (row, partitions)
}
