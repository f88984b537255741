//! The data plane of a node: the partition replicas, and the *data cores*, the threads that serve
//! clients.
//!
//! - A dedicated thread applies metadata changes to the replicas in order, so that this work blocks
//!   neither a data core nor the quorum. The same thread applies dynamic settings.
//! - Clients are served only once this broker is unfenced in its own metadata. Before that, a
//!   client could receive an empty broker list, which makes librdkafka forget the brokers it knew.
//!   Early connections wait in the listen backlog.
//! - At shutdown, waiting requests are woken, requests in flight finish, and the replicas close
//!   their logs. No request is answered after that.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_platform::memory::usable_bytes;
use ottla_runtime::jobs::{Needs, Runner, until_started};
use ottla_runtime::task;
use ottla_storage::compact::CleanerCounters;
use ottla_storage::fs::Fs;
use tokio::sync::watch;

use super::background::{BackgroundJobs, OnDemand};
use super::cleaner::Cleaner;
use super::{StartError, connection_rules};
use crate::broker::request::context::ConnectionContext;
use crate::broker::request::dispatch::Dispatcher;
use crate::broker::threads::core::Core;
use crate::broker::{Broker, apply};
use crate::config::{LiveConfig, NetworkConfig, NodeConfig};
use crate::net::{
    ConnectionCounts, ConnectionLimits, ConnectionQuota, CoreStart, Listener, ListenerConfig,
    Server,
};
use crate::security::{Policy, principal};
use crate::telemetry::problems::Problems;

/// How long requests in flight may take once the node stops.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);
/// The maximum number of requests in flight on one connection. librdkafka sends a separate produce
/// request for each partition, so this number also limits how many batches of one such producer can
/// share an fsync.
const IN_FLIGHT_REQUESTS_MAX: usize = 512;
/// The usable memory is divided by this number to derive the default memory budget for requests in
/// flight.
const MEMORY_TO_IN_FLIGHT_BYTES_RATIO: u64 = 8;

/// The running threads that serve clients and maintain the partition replicas.
#[derive(Debug)]
pub(super) struct DataPlane {
    broker: Arc<Broker>,
    cleaner: Arc<Cleaner>,
    background: BackgroundJobs,
    pub(super) quota: Arc<ConnectionQuota>,
    servers: Vec<Server>,
    metadata_applier: Runner,
    directory_mover: JoinHandle<()>,
}

impl DataPlane {
    /// Starts the replicas, the coordinators and the background jobs. Clients are not served yet.
    pub(super) fn start(
        broker: &Arc<Broker>,
        cleaner_counters: &Arc<CleanerCounters>,
        fs: &Arc<dyn Fs>,
        on_demand: OnDemand,
    ) -> Result<Self, StartError> {
        apply::set_strays_aside(broker.here(), &broker.metadata.image());
        broker.replicas.recover().map_err(StartError::Thread)?;
        broker.coordinators.start().map_err(StartError::Thread)?;
        broker.transactions.start().map_err(StartError::Thread)?;
        let background =
            BackgroundJobs::start(broker, fs, on_demand).map_err(StartError::Thread)?;
        let mut settings = broker.live.subscribe();
        let now = settings.borrow_and_update().clone();
        let cleaner = Cleaner::start(broker, &now, cleaner_counters).map_err(StartError::Thread)?;
        let quota = Arc::new(ConnectionQuota::new(0, 0));
        quota.set(connection_rules::build_rules(
            &now,
            broker.metadata.image().quotas(),
        ));
        let own = broker.clone();
        let changes = broker.metadata.subscribe();
        let cleaning = cleaner.clone();
        let connections = quota.clone();
        let follow = async move || {
            tokio::select! {
                () = apply::run(own.clone(), changes) => {}
                () = follow_cleaner_settings(settings, now, cleaning, own.problem_list()) => {}
                () = connection_rules::keep_rules_updated(own.clone(), connections) => {}
            }
        };
        let mut metadata_applier = Runner::new(broker.problem_list());
        metadata_applier
            .start("apply", Needs::Timers, follow)
            .map_err(StartError::Thread)?;
        let broker_for_mover = broker.clone();
        let directory_mover = broker
            .replicas
            .start_directory_moves(move || broker_for_mover.has_controller());
        Ok(Self {
            broker: broker.clone(),
            cleaner,
            background,
            quota,
            servers: Vec::new(),
            metadata_applier,
            directory_mover: directory_mover.map_err(StartError::Thread)?,
        })
    }

    /// Starts serving clients, and returns each listener's connection counters.
    pub(super) fn serve_clients(
        &mut self,
        config: &NodeConfig,
        listeners: Vec<Listener>,
    ) -> Result<Vec<Arc<ConnectionCounts>>, StartError> {
        let start = |(listener, policy): (Listener, &Arc<Policy>)| {
            let limits = listener_config(&config.network, self.quota.clone(), policy.clone());
            let name = listener.name().into();
            Server::start(
                listener,
                &limits,
                &DispatcherFactory {
                    broker: self.broker.clone(),
                    listener: name,
                },
            )
        };
        let servers = listeners
            .into_iter()
            .zip(&self.broker.security.listeners)
            .map(start);
        self.servers = servers.collect::<Result<Vec<_>, _>>()?;
        Ok(self.servers.iter().map(Server::counts).collect())
    }

    pub(super) fn stop(self) {
        self.broker.purgatory.close();
        // Stop the coordinators before the listeners, because a group member's request can wait in
        // a coordinator for minutes. Stopping the coordinator ends such requests, and the members
        // look for their new coordinator.
        self.broker.coordinators.stop();
        self.broker.transactions.stop();
        self.broker.stop_registry();
        self.background.stop();
        Server::stop_all(self.servers);
        // Stop the cleaner, because a compaction in progress would interfere with closing the logs.
        self.cleaner.stop();
        self.metadata_applier.stop();
        // The thread that moves replicas between data directories may be using a log, so stop that
        // thread before closing the logs.
        self.broker.replicas.directory_moves().stop();
        if self.directory_mover.join().is_err() {
            tracing::error!("the thread that moves replicas to other directories panicked");
        }
        self.broker.replicas.close();
    }
}

/// Restarts the log cleaner whenever its dynamic settings change.
async fn follow_cleaner_settings(
    mut settings: watch::Receiver<LiveConfig>,
    mut now: LiveConfig,
    cleaner: Arc<Cleaner>,
    problems: &Problems,
) {
    while settings.changed().await.is_ok() {
        let new = settings.borrow_and_update().clone();
        let is_same_cleaner = new.cleaner == now.cleaner
            && new.is_cleaner_memory_given == now.is_cleaner_memory_given;
        if !is_same_cleaner {
            // Each attempt takes the latest settings, because an operator may correct them after a
            // failure.
            let restart = async || {
                let cleaner = cleaner.clone();
                let new = settings.borrow().clone();
                tokio::task::spawn_blocking(move || cleaner.restart(&new).map(|()| new)).await?
            };
            now = until_started(problems.reporter(), "log-cleaner", restart).await;
            tracing::info!("the log cleaner's settings have changed");
        }
    }
}

/// The factory with which each data core creates a `Dispatcher` for every new connection.
#[derive(Clone, Debug)]
struct DispatcherFactory {
    broker: Arc<Broker>,
    listener: Arc<str>,
}

impl CoreStart for DispatcherFactory {
    type Service = Dispatcher;

    fn start(self, _core: usize) -> Box<dyn Fn(SocketAddr) -> Dispatcher> {
        let core = Core::start();
        self.broker.metrics.add_core();
        self.broker.replicas.counters().steps.attach();
        task::spawn_local(self.broker.pulses.add().beat());
        let anonymous: Arc<str> = principal::ANONYMOUS.into();
        Box::new(move |peer| {
            let connection = ConnectionContext::new(self.listener.clone(), peer, anonymous.clone());
            Dispatcher::new(self.broker.clone(), core.clone(), connection)
        })
    }
}

fn listener_config(
    network: &NetworkConfig,
    quota: Arc<ConnectionQuota>,
    policy: Arc<Policy>,
) -> ListenerConfig {
    let in_flight_bytes = network
        .bytes_in_flight_max
        .unwrap_or_else(|| default_in_flight_bytes(usable_bytes()));
    let in_flight_bytes = usize::try_from(in_flight_bytes).unwrap_or(usize::MAX);
    ListenerConfig {
        core_count: data_core_count(network),
        quota,
        policy,
        in_flight_bytes,
        connection: ConnectionLimits {
            frame_bytes: network.request_size_max,
            in_flight_count: IN_FLIGHT_REQUESTS_MAX,
            in_flight_bytes,
            idle: network.idle_max.unwrap_or(Duration::MAX),
        },
        grace: SHUTDOWN_GRACE,
    }
}

/// The number of data cores for each client listener. The default is the number of CPUs.
pub(super) fn data_core_count(network: &NetworkConfig) -> usize {
    let cpu_count = || std::thread::available_parallelism().map_or(1, usize::from);
    network.cores.map_or_else(cpu_count, |count| count as usize)
}

/// Returns the default memory budget for requests in flight: an eighth of the `usable` memory, but
/// at most 1 GiB. On a small machine, the budget is raised towards 32 MiB, so that large requests
/// need not wait for each other. It never exceeds a quarter of `usable`.
fn default_in_flight_bytes(usable: u64) -> u64 {
    let least = (usable / 4).min(32 << 20);
    (usable / MEMORY_TO_IN_FLIGHT_BYTES_RATIO).clamp(least, 1 << 30)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_in_flight_budget_scales_with_the_usable_memory() {
        for (usable, expected) in [
            (64 << 20, 16 << 20),
            (256 << 20, 32 << 20),
            (4 << 30, 512 << 20),
            (64 << 30, 1 << 30),
        ] {
            assert_eq!(default_in_flight_bytes(usable), expected);
        }
    }
}
