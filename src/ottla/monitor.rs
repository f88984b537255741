//! What a node shows of itself: metrics, health, and its state for a bug report
//! (docs/monitoring.md).
//!
//! - Everything but the history is computed when it is asked for, from counters and published
//!   views. No data core waits for it.
//! - It answers from the beginning of a start, with what exists by then.
//! - Each partition is reported by its leader, each group by its coordinator, the cluster by its
//!   controller: sums over nodes count nothing twice.

mod activity;
mod catalog;
mod chronicle;
mod clients;
mod cluster;
mod counters;
mod coverage;
mod damage;
pub(crate) mod dump;
mod groups;
mod health;
mod history;
mod lag;
mod logs;
mod mirrors;
mod page;
mod process;
mod queues;
mod rates;
mod recorder;
mod remote;
mod replication;
mod requests;
mod schedules;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use ottla_client::remote::RemoteStatus;
use ottla_mirror::Reports;
use ottla_platform::sync::Mutex;
use ottla_quorum::{AddressRoster, Carriers};
use ottla_storage::time::WallMillis;

use crate::broker::Broker;
use crate::clock;
use crate::config::NodeConfig;
use crate::net::{ConnectionCounts, ConnectionQuota};
use crate::security::ClientSecurity;
use crate::telemetry::counters::{Counter, Counters};
use crate::telemetry::problems::{Code, Listing};
use catalog::Metric;
use page::Page;

pub(crate) use health::Health;
pub(crate) use lag::GroupLag;
pub(crate) use page::Names;

/// The pages of metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// No series for a topic or a partition.
    Node,
    /// The series by topic and partition.
    Partitions,
}

/// What the node's HTTP listeners had no room for.
#[derive(Debug, Default)]
pub(crate) struct HttpCounts {
    /// Requests that got no place in a queue.
    pub(crate) refused: Counter,
    /// Connections that were closed to make room for new ones.
    pub(crate) displaced: Counter,
}

/// The view into one node. The node fills it in as it starts.
#[derive(Debug)]
pub(crate) struct Monitor {
    config: NodeConfig,
    counters: Arc<Counters>,
    started: WallMillis,
    carriers: Carriers,
    /// Set once the data directories are open.
    logs_to_recover: OnceLock<usize>,
    broker: OnceLock<Arc<Broker>>,
    /// Set once clients are served.
    listeners: OnceLock<Vec<Arc<ConnectionCounts>>>,
    connection_quota: OnceLock<Arc<ConnectionQuota>>,
    is_stopping: AtomicBool,
    window: Mutex<requests::Window>,
    closed_sizes: ArcSwap<logs::ClosedSizes>,
    samples: activity::Samples,
    recorder: recorder::Recorder,
    latest_lag: Mutex<coverage::Latest>,
    mirror_reports: Arc<Reports>,
    remote_status: Arc<ArcSwapOption<RemoteStatus>>,
    http_counts: Arc<HttpCounts>,
}

impl Monitor {
    pub(crate) fn new(
        config: NodeConfig,
        counters: Arc<Counters>,
        to_quorum: &ClientSecurity,
    ) -> Self {
        Self {
            carriers: Carriers::new(
                AddressRoster::new(Some(config.node_id), &config.peers),
                to_quorum,
            ),
            config,
            counters,
            started: clock::wall(),
            logs_to_recover: OnceLock::new(),
            broker: OnceLock::new(),
            listeners: OnceLock::new(),
            connection_quota: OnceLock::new(),
            is_stopping: AtomicBool::new(false),
            window: Mutex::default(),
            closed_sizes: ArcSwap::default(),
            samples: activity::Samples::default(),
            recorder: recorder::Recorder::default(),
            latest_lag: Mutex::default(),
            mirror_reports: Arc::default(),
            remote_status: Arc::default(),
            http_counts: Arc::default(),
        }
    }

    pub(crate) fn roster(&self) -> AddressRoster {
        self.carriers.roster()
    }

    /// Where this broker's mirrors publish their state.
    pub(crate) fn mirror_reports(&self) -> Arc<Reports> {
        Arc::clone(&self.mirror_reports)
    }

    /// Where this broker publishes its own view of the object store, if it has one.
    pub(crate) fn remote_status(&self) -> Arc<ArcSwapOption<RemoteStatus>> {
        Arc::clone(&self.remote_status)
    }

    pub(crate) fn http_counts(&self) -> Arc<HttpCounts> {
        Arc::clone(&self.http_counts)
    }

    /// The data directories are open; so many logs were not closed in order.
    pub(crate) fn opened(&self, logs_to_recover: usize) {
        let _ = self.logs_to_recover.set(logs_to_recover);
    }

    /// The node belongs to a quorum, and has a broker.
    pub(crate) fn joined(self: &Arc<Self>, broker: Arc<Broker>) {
        let _ = broker.activity.set(Arc::<Self>::downgrade(self));
        let _ = self.broker.set(broker);
    }

    pub(crate) fn set_connection_quota(&self, quota: Arc<ConnectionQuota>) {
        let _ = self.connection_quota.set(quota);
    }

    /// The limits on the connections of Kafka clients, once those are served.
    pub(crate) fn connection_quota(&self) -> Option<&Arc<ConnectionQuota>> {
        self.connection_quota.get()
    }

    /// Clients are served on these listeners.
    pub(crate) fn serving(&self, listeners: Vec<Arc<ConnectionCounts>>) {
        let _ = self.listeners.set(listeners);
        self.recorder.serving.notify_one();
    }

    /// The node has begun to stop.
    pub(crate) fn stopping(&self) {
        self.is_stopping.store(true, Ordering::Release);
    }

    /// The groups that this node coordinates, with their lag. It asks other nodes, and waits a
    /// second for them at most. If there are too many, it returns the most important ones, and the
    /// metrics count the rest.
    pub(crate) async fn groups(&self) -> Vec<GroupLag> {
        let Some(broker) = self.serving_broker() else {
            return Vec::new();
        };
        let (groups, coverage) = lag::of_groups(broker, &self.carriers).await;
        self.latest_lag.lock().note(clock::mono(), coverage);
        groups
    }

    /// The broker, once clients are served.
    pub(crate) fn serving_broker(&self) -> Option<&Arc<Broker>> {
        self.broker.get().filter(|_| self.listeners.get().is_some())
    }

    /// A page in the text format of Prometheus. It may wait for a disk.
    pub(crate) fn metrics(&self, scope: Scope, names: Names, groups: &[GroupLag]) -> String {
        let mut page = Page::new(names);
        match scope {
            Scope::Node => self.of_node(&mut page, groups),
            Scope::Partitions => self.of_partitions(&mut page, groups),
        }
        page.finish()
    }

    /// This node's problems. It may wait for a disk.
    fn problems(&self) -> Listing {
        if let Some(broker) = self.serving_broker() {
            return broker.problems();
        }
        let id = self.config.node_id.get();
        let mut listing = self.counters.problems.list(id);
        listing.skip(
            Some(id),
            format!("the node is starting: {}", self.startup().status),
        );
        listing
    }

    fn of_node(&self, page: &mut Page, groups: &[GroupLag]) {
        page.add(Metric::Info, &[&self.config.node_id, &crate::VERSION], 1);
        page.set(Metric::Ready, self.readiness().ok);
        page.set(Metric::BrokerState, self.phase().broker_state());
        let problems = self.problems().problems;
        for code in Code::ALL {
            let count = problems.iter().filter(|it| it.code == code.name()).count();
            page.add(
                Metric::Problems,
                &[&code.name(), &code.severity().name()],
                count,
            );
        }
        process::write(page, self.started);
        counters::of_node(page, &self.counters);
        page.set(Metric::HttpRefused, self.http_counts.refused.get());
        page.set(Metric::HttpDisplaced, self.http_counts.displaced.get());
        let Some(broker) = self.broker.get() else {
            return;
        };
        let listeners = self.listeners.get().map_or(&[][..], Vec::as_slice);
        requests::write(page, broker, listeners, &mut self.window.lock());
        replication::of_node(page, broker);
        cluster::of_node(page, broker);
        let coverage = self.latest_lag.lock().coverage.clone();
        groups::of_node(page, groups, &coverage);
        logs::of_directories(page, broker);
        damage::of_node(page, broker, self.started);
        mirrors::of_node(page, &self.mirror_reports.load());
        schedules::of_node(page, broker);
        if let Some(status) = self.remote_status.load_full() {
            remote::of_node(page, &status, broker, self.started);
        }
        clients::write(page, broker);
    }

    fn of_partitions(&self, page: &mut Page, groups: &[GroupLag]) {
        let Some(broker) = self.broker.get() else {
            return;
        };
        counters::of_topics(page, &self.counters);
        replication::of_partitions(page, broker);
        cluster::of_topics(page, broker);
        groups::of_partitions(page, groups);
        mirrors::of_partitions(page, &self.mirror_reports.load());
        let sizes = logs::of_partitions(page, broker, &self.closed_sizes.load_full());
        self.closed_sizes.store(Arc::new(sizes));
    }
}
