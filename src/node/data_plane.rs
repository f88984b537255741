//! The data plane of a node: replicas that follow the metadata, and the cores that serve clients.
//!
//! - Changes of the metadata reach the replicas on a thread of their own, in order: neither a core nor the quorum
//!   waits for them. Settings that change while the node runs take effect from there, too.
//! - Clients are served once this node's own metadata show it live: one that asked before would hear of a cluster without
//!   brokers, and librdkafka then forgets those that it knew. Until then their connections wait in the listeners' queues.
//! - Stop: whoever waits is woken, requests in flight finish, the replicas close their logs. Nothing is answered after.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_storage::compact::CleanerCounters;
use ottla_storage::fs::Fs;
use tokio::sync::{oneshot, watch};

use super::StartError;
use super::cleaner::Cleaner;
use super::connection_rules;
use super::marker_sender::MarkerSender;
use super::memory::usable_bytes;
use super::upkeep::Upkeep;
use crate::broker::context::ConnectionContext;
use crate::broker::core::Core;
use crate::broker::dispatch::Dispatcher;
use crate::broker::{Broker, apply};
use crate::config::{LiveConfig, NetworkConfig, NodeConfig};
use crate::mirror::Mirrors;
use crate::net::{
    ConnectionCounts, ConnectionLimits, ConnectionQuota, CoreStart, Listener, ListenerConfig,
    Server,
};
use crate::security::{Policy, principal};

/// How long requests in flight may take once the node stops.
const GRACE: Duration = Duration::from_secs(10);
/// Requests of one connection that are started and not yet answered.
const IN_FLIGHT_COUNT_MAX: usize = 100;
/// The part of the usable memory that requests in flight may take.
const MEMORY_PART: u64 = 8;

/// The running data plane.
#[derive(Debug)]
pub(super) struct DataPlane {
    broker: Arc<Broker>,
    cleaner: Arc<Cleaner>,
    markers: MarkerSender,
    upkeep: Upkeep,
    quota: Arc<ConnectionQuota>,
    servers: Vec<Server>,
    stop_applying: oneshot::Sender<()>,
    applying: JoinHandle<()>,
    moving: JoinHandle<()>,
}

impl DataPlane {
    /// Makes the replicas follow the metadata. Nobody is served yet.
    pub(super) fn start(
        broker: &Arc<Broker>,
        cleaned: &Arc<CleanerCounters>,
        fs: &Arc<dyn Fs>,
        services: (Mirrors, crate::tiering::Service),
    ) -> Result<Self, StartError> {
        apply::set_strays_aside(broker.here(), &broker.metadata.image());
        broker.replicas.recover().map_err(StartError::Thread)?;
        broker.coordinators.start().map_err(StartError::Thread)?;
        broker.transactions.start().map_err(StartError::Thread)?;
        let markers = MarkerSender::start(broker).map_err(StartError::Thread)?;
        let upkeep = Upkeep::start(broker, fs, services).map_err(StartError::Thread)?;
        let mut settings = broker.live.subscribe();
        let now = settings.borrow_and_update().clone();
        let cleaner = Cleaner::start(broker, &now, cleaned).map_err(StartError::Thread)?;
        let quota = Arc::new(ConnectionQuota::new(0, 0));
        quota.set(connection_rules::resolve(
            &now,
            broker.metadata.image().quotas(),
        ));
        let (stop_applying, stopped) = oneshot::channel();
        let cleaning = follow_settings((settings, now), cleaner.clone());
        let connecting = connection_rules::follow(broker.clone(), quota.clone());
        let live = async move {
            tokio::join!(cleaning, connecting);
        };
        let applying = start_applying(broker.clone(), live, stopped)?;
        let asked = broker.clone();
        let moving = broker
            .replicas
            .start_directory_moves(move || asked.has_controller());
        Ok(Self {
            broker: broker.clone(),
            cleaner,
            markers,
            upkeep,
            quota,
            servers: Vec::new(),
            stop_applying,
            applying,
            moving: moving.map_err(StartError::Thread)?,
        })
    }

    /// Serves clients from now on; returns the counts of each listener.
    pub(super) fn serve(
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
                &CoreServices {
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
        // Members may wait for minutes; they find the next coordinator.
        self.broker.coordinators.stop();
        self.broker.transactions.stop();
        self.upkeep.stop();
        self.markers.stop();
        Server::stop_all(self.servers);
        // Logs are closed next: a round under way would only be in the way.
        self.cleaner.stop();
        let _ = self.stop_applying.send(());
        if self.applying.join().is_err() {
            tracing::error!("the thread that applies metadata panicked");
        }
        // It gives back the log that it may have.
        self.broker.replicas.directory_moves().stop();
        if self.moving.join().is_err() {
            tracing::error!("the thread that moves replicas to other directories panicked");
        }
        self.broker.replicas.close();
    }
}

/// Puts the cleaner's settings into effect when they change.
async fn follow_settings(
    (mut settings, mut now): (watch::Receiver<LiveConfig>, LiveConfig),
    cleaner: Arc<Cleaner>,
) {
    while settings.changed().await.is_ok() {
        let new = settings.borrow_and_update().clone();
        let is_same_cleaner = new.cleaner == now.cleaner
            && new.is_cleaner_memory_given == now.is_cleaner_memory_given;
        if !is_same_cleaner {
            let (cleaner, new) = (cleaner.clone(), new.clone());
            let restarted = tokio::task::spawn_blocking(move || cleaner.restart(&new)).await;
            match restarted {
                Ok(Ok(())) => tracing::info!("the log cleaner has other settings"),
                Ok(Err(error)) => tracing::error!(%error, "the log cleaner can't be started"),
                Err(error) => tracing::error!(%error, "the log cleaner can't be restarted"),
            }
        }
        now = new;
    }
}

fn start_applying(
    broker: Arc<Broker>,
    live: impl Future<Output = ()> + Send + 'static,
    stopped: oneshot::Receiver<()>,
) -> Result<JoinHandle<()>, StartError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let runtime = runtime.map_err(StartError::Thread)?;
    let changes = broker.metadata.subscribe();
    let work = move || {
        runtime.block_on(async {
            tokio::select! {
                () = apply::run(broker, changes) => {}
                () = live => {}
                _ = stopped => {}
            }
        });
    };
    std::thread::Builder::new()
        .name("apply".to_owned())
        .spawn(work)
        .map_err(StartError::Thread)
}

/// Makes the dispatcher of each connection, on its core.
#[derive(Clone, Debug)]
struct CoreServices {
    broker: Arc<Broker>,
    listener: Arc<str>,
}

impl CoreStart for CoreServices {
    type Service = Dispatcher;

    fn start(self, _core: usize) -> Box<dyn Fn(SocketAddr) -> Dispatcher> {
        let core = Core::start();
        self.broker.metrics.add_core();
        tokio::task::spawn_local(self.broker.pulses.add().beat());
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
        .unwrap_or_else(|| in_flight_bytes(usable_bytes()));
    let in_flight_bytes = usize::try_from(in_flight_bytes).unwrap_or(usize::MAX);
    ListenerConfig {
        core_count: network.cores.map_or_else(cpu_count, |count| count as usize),
        quota,
        policy,
        in_flight_bytes,
        connection: ConnectionLimits {
            frame_bytes: network.request_size_max,
            in_flight_count: IN_FLIGHT_COUNT_MAX,
            in_flight_bytes,
            idle: network.idle_max.unwrap_or(Duration::MAX),
        },
        grace: GRACE,
    }
}

fn cpu_count() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// What requests in flight may take of the memory that there is: a part of it, and not so little that large requests
/// wait for each other, unless that were too much of a small container.
fn in_flight_bytes(usable: u64) -> u64 {
    let least = (usable / 4).min(64 << 20);
    (usable / MEMORY_PART).clamp(least, 1 << 30)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_in_flight_take_a_part_of_the_memory() {
        for (usable, expected) in [
            (64 << 20, 16 << 20),
            (256 << 20, 64 << 20),
            (4 << 30, 512 << 20),
            (64 << 30, 1 << 30),
        ] {
            assert_eq!(in_flight_bytes(usable), expected);
        }
    }
}
