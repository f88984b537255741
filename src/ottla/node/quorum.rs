//! Runs the quorum and the controller on a dedicated thread.
//!
//! - Client listeners are served on other threads, so that client traffic does not hold up Raft's
//!   heartbeats and cause an election.
//! - The node stops after a fatal Raft error, or if a log entry cannot be applied. If it continued,
//!   its metadata would diverge from the other nodes' metadata.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_quorum::{
    AddressRoster, AdmissionStatus, BrokerDoor, Carriers, JoinClient, NodeRegistry, QuorumConfig,
    QuorumHandle, QuorumMember,
};
use ottla_raft::members::Leaving;
use ottla_raft::{Leadership, LogIndex, NodeId, Raft};
use ottla_runtime::task;
use ottla_storage::log_dir::LogDir;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};
use tokio::task::LocalSet;
use uuid::Uuid;

use super::broker_calls::BrokerCallService;
use super::controller_role::QuorumRelayClient;
use super::directories::{Directories, format_cluster_id};
use super::identity::QuorumListener;
use super::old_brokers::StoredRegistrations;
use super::old_secrets::ObsoleteSecretEraser;
use super::probe::TcpProber;
use super::stray::StrayCheck;
use super::surveyor::Surveyor;
use super::{Disks, Ending, StartError, StopChannel};
use crate::broker::control::admin::Admin;
use crate::broker::control::controller_channel::ControllerChannel;
use crate::broker::control::controller_service::ControllerService;
use crate::checkup::Checkups;
use crate::config::{Endpoint, NodeConfig, SecurityProtocol};
use crate::controller::command::RegisterBroker;
use crate::controller::{
    ControllerHandle, Driver, MetadataMachine, QuorumView, RaftQuorum, Settings, queues,
};
use crate::metadata::feature::Feature;
use crate::metadata::image::FeatureRange;
use crate::metadata::record::{EndpointRecord, FEATURE_MAX, FEATURE_MIN};
use crate::metadata::{Incarnation, MetadataImage, Publisher};
use crate::net::Listener;
use crate::net::peers::{PeerPool, Peers};
use crate::security::{ClientSecurity, Security};
use crate::telemetry::counters::Counters;
use crate::telemetry::steps;

/// The subdirectory of the metadata directory that holds the quorum's files.
pub(crate) const RAFT_DIR_NAME: &str = "raft";

/// The polling interval of the cleanup that follows a downgrade of the feature level.
const DOWNGRADE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The handles through which the rest of the node uses the quorum and the controller.
#[derive(Clone, Debug)]
struct QuorumThreadHandles {
    cluster: Uuid,
    /// The cluster's incarnation: at first the cluster id, and a new id after each recovery,
    /// restore or import.
    incarnation: Uuid,
    controller: ControllerHandle,
    quorum: QuorumHandle,
    admission: watch::Receiver<AdmissionStatus>,
    relay_client: QuorumRelayClient,
    door: BrokerDoor,
    stored_registrations: StoredRegistrations,
}

/// The handle of the thread that runs the Raft quorum and the controller.
#[derive(Debug)]
pub(super) struct QuorumThread {
    handles: QuorumThreadHandles,
    runtime: Handle,
    stop_channel: StopChannel,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

/// The arguments of the quorum's thread.
struct QuorumThreadSetup {
    quorum: QuorumConfig,
    listener: Option<Listener>,
    settings: Settings,
    snapshot_interval: Duration,
    dirs: Vec<Arc<LogDir>>,
    roster: AddressRoster,
    join_client: JoinClient,
    replace_after: Duration,
    /// The TLS and SASL settings for connections to the brokers' inter-broker listeners. `None` on
    /// a controller-only node.
    to_brokers: Option<ClientSecurity>,
    publisher: Publisher,
    counters: Arc<Counters>,
    stop_channel: StopChannel,
}

impl QuorumThread {
    /// Starts the quorum's thread, and blocks until this node belongs to a quorum. That quorum may
    /// not have a leader yet.
    pub(super) fn start(
        config: &NodeConfig,
        disks: &Disks,
        directories: &Directories,
        publisher: &Publisher,
        counters: &Arc<Counters>,
        listener: Option<QuorumListener>,
        roster: AddressRoster,
        security: &Security,
        stop_channel: StopChannel,
    ) -> Result<Self, StartError> {
        let mut identity = directories.cluster_identity()?;
        let (listener, address) = listener
            .map(|it| {
                identity.other_addresses = it.other_addresses;
                (it.listener, it.address)
            })
            .unzip();
        let quorum = QuorumConfig {
            node: config.node_id,
            directory: directories.metadata_dir().id().uuid(),
            peers: config.peers.clone(),
            policy: security.quorum.clone(),
            dialling: security.to_quorum.clone(),
            log_dir: directories.metadata_dir().path().join(RAFT_DIR_NAME),
            disk: disks.raft.clone(),
            identity: Arc::new(identity),
            leaving: {
                let publisher = publisher.clone();
                Box::new(move || leaving_nodes(&publisher.image()))
            },
        };
        let setup = QuorumThreadSetup {
            quorum,
            listener,
            settings: Settings::new(config),
            snapshot_interval: config.snapshot_interval,
            dirs: directories.all(),
            roster,
            join_client: JoinClient::new(config, address),
            replace_after: config.membership.replace_after,
            to_brokers: config.roles.is_broker.then(|| security.to_brokers.clone()),
            publisher: publisher.clone(),
            counters: counters.clone(),
            stop_channel: stop_channel.clone(),
        };
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(StartError::Thread)?;
        let handle = runtime.handle().clone();
        let (started, starting) = sync_channel(1);
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            run_quorum_thread(&runtime, setup, stopped, |result| {
                let _ = started.send(result);
            });
        };
        let thread = std::thread::Builder::new()
            .name("quorum".to_owned())
            .spawn(run);
        let thread = thread.map_err(StartError::Thread)?;
        let handles = starting.recv().map_err(|_| StartError::ThreadEnded)??;
        Ok(Self {
            handles,
            runtime: handle,
            stop_channel,
            stop,
            thread,
        })
    }

    /// Returns the cluster's incarnation id in base64. This id changes with each recovery, restore
    /// or import of the cluster.
    pub(super) fn cluster_incarnation(&self) -> String {
        format_cluster_id(self.handles.incarnation)
    }

    /// Creates the service that answers controller requests on this node, and the channel that
    /// sends them to the current controller.
    pub(super) fn controller_access(
        &self,
        config: &NodeConfig,
        metadata: &Publisher,
    ) -> ControllerAccess {
        let cluster_id: Arc<str> = format_cluster_id(self.handles.cluster).into();
        let view: Arc<dyn QuorumView> = Arc::new(self.handles.quorum.clone());
        let controller = self.handles.controller.clone();
        let service = ControllerService::new(
            config.node_id,
            (self.handles.incarnation, cluster_id.clone()),
            controller.clone(),
            view.clone(),
            metadata.clone(),
        );
        let channel = ControllerChannel::new(
            service.clone(),
            view.clone(),
            Box::new(self.handles.relay_client.carriers.clone()),
            self.runtime.clone(),
        );
        let admin = Admin::new(cluster_id, controller, view, channel);
        ControllerAccess { service, admin }
    }

    /// Starts the *checkups*, the periodic health checks between this node and the other nodes. A
    /// fatal finding stops this node.
    pub(super) fn start_checkups(
        &self,
        broker: Arc<crate::broker::Broker>,
        process: Incarnation,
    ) -> Arc<Checkups> {
        let QuorumRelayClient {
            raft,
            carriers,
            runtime,
            ..
        } = self.relay_client();
        let checkups = Checkups::new(
            broker,
            raft,
            carriers,
            runtime,
            self.handles.incarnation,
            process,
        );
        let running = checkups.clone().run();
        let stop_channel = self.stop_channel.clone();
        task::spawn_on(&self.runtime, async move {
            stop_channel.request_stop(Ending::Fatal(running.await));
        });
        checkups
    }

    /// Returns the clients' listeners, unless this node has created its cluster by mistake.
    pub(super) fn admit_clients(
        &self,
        config: &NodeConfig,
        listeners: Vec<Listener>,
        counters: &Counters,
    ) -> Result<Vec<Listener>, StartError> {
        let check = StrayCheck::new(
            config,
            self.handles.quorum.clone(),
            self.handles.relay_client.metadata.clone(),
        );
        let listeners = self.block_on_unless_stopped(check.clone().admit(listeners))?;
        task::spawn_on(
            &self.runtime,
            check.watch(counters.problems.reporter(), self.stop_channel.clone()),
        );
        Ok(listeners)
    }

    /// Starts serving other brokers' calls on the quorum listener.
    pub(super) fn serve_broker_calls(&self, service: BrokerCallService) {
        self.handles.door.serve(Arc::new(service));
    }

    /// Returns a receiver for the latest answer of the quorum's leader to this node's request for
    /// membership.
    pub(super) fn watch_admission_status(&self) -> watch::Receiver<AdmissionStatus> {
        self.handles.admission.clone()
    }

    pub(super) fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        self.handles.relay_client.raft.leadership()
    }

    /// Returns the transport through which a controller-only node calls brokers.
    pub(super) fn relay_client(&self) -> QuorumRelayClient {
        self.handles.relay_client.clone()
    }

    /// If this node leads the quorum, tries for at most `patience` to transfer the leadership to
    /// another voter.
    pub(super) fn transfer_leadership(&self, patience: Duration) {
        self.block_on_with_timeout(
            patience,
            self.handles
                .quorum
                .clone()
                .transfer_leadership_at_shutdown(),
        );
    }

    /// The broker registrations that were on this node's disk at startup.
    pub(super) fn stored_registrations(&self) -> StoredRegistrations {
        self.handles.stored_registrations.clone()
    }

    pub(super) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Runs the future `what` on the quorum's thread, and blocks until it completes. Fails if the
    /// node has to stop first.
    pub(super) fn block_on_unless_stopped<T: Send + 'static>(
        &self,
        what: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, StartError> {
        let (answer, answered) = sync_channel(1);
        let stop_channel = self.stop_channel.clone();
        task::spawn_on(&self.runtime, async move {
            let outcome = tokio::select! {
                biased;
                ending = stop_channel.wait_for_stop() => Err(StartError::Ended(ending)),
                value = what => Ok(value),
            };
            let _ = answer.send(outcome);
        });
        answered.recv().map_err(|_| StartError::ThreadEnded)?
    }

    /// Runs the future `what` on the quorum's thread, and blocks until it completes or the timeout
    /// `patience` expires.
    pub(super) fn block_on_with_timeout(
        &self,
        patience: Duration,
        what: impl Future<Output = ()> + Send + 'static,
    ) {
        let (answer, answered) = sync_channel(1);
        task::spawn_on(&self.runtime, async move {
            let _ = answer.send(tokio::time::timeout(patience, what).await.is_ok());
        });
        let _ = answered.recv();
    }

    pub(super) fn stop(self) {
        let _ = self.stop.send(());
        if self.thread.join().is_err() {
            tracing::error!("the metadata thread panicked");
        }
    }
}

/// The server side and the client side of requests to the controller.
pub(super) struct ControllerAccess {
    pub(super) service: ControllerService,
    pub(super) admin: Admin,
}

/// Returns the nodes that are being decommissioned, in two sets:
///
/// - `votes`: nodes that are still registered as brokers. They only lose their vote, because a
///   broker needs the metadata.
/// - `members`: the other nodes, which leave the quorum entirely.
fn leaving_nodes(image: &MetadataImage) -> Leaving {
    let mut leaving = Leaving::default();
    for broker in image.leaving() {
        let node = NodeId(u64::from(broker.get().unsigned_abs()));
        if image.brokers().find(broker).is_some() {
            leaving.votes.insert(node);
        } else {
            leaving.members.insert(node);
        }
    }
    leaving
}

/// Builds the command that registers this broker process with the controller.
pub(super) fn broker_registration_command(
    config: &NodeConfig,
    mut endpoints: Vec<Endpoint>,
    directories: &Directories,
) -> RegisterBroker {
    let protocol_of = |name: &str| {
        let listener = config
            .listeners
            .iter()
            .find(|listener| listener.name == name);
        listener.map_or(SecurityProtocol::Plaintext, |listener| listener.protocol)
    };
    // Put the inter-broker endpoint first, because controller-only nodes expect it there.
    endpoints.sort_by_key(|it| it.listener != config.inter_broker_listener);
    let endpoints = endpoints.into_iter().map(|endpoint| EndpointRecord {
        security_protocol: protocol_of(&endpoint.listener).wire_code(),
        listener: endpoint.listener,
        host: endpoint.host,
        port: endpoint.port,
    });
    RegisterBroker {
        broker: config.node_id,
        incarnation: Incarnation(Uuid::new_v4()),
        previous_epoch: directories.clean_shutdown_epoch(),
        endpoints: endpoints.collect(),
        rack: config.rack.clone(),
        directories: directories.all().iter().map(|dir| dir.id()).collect(),
        feature: FeatureRange {
            min: FEATURE_MIN,
            max: FEATURE_MAX,
        },
    }
}

/// The main function of the quorum's thread.
fn run_quorum_thread(
    runtime: &Runtime,
    setup: QuorumThreadSetup,
    stopped: oneshot::Receiver<()>,
    started: impl FnOnce(Result<QuorumThreadHandles, StartError>),
) {
    setup.counters.steps.attach();
    let local = LocalSet::new();
    local.block_on(runtime, async {
        let stop_channel = setup.stop_channel.clone();
        // Start listening for signals first, so that the node can be stopped while it waits for
        // other nodes.
        task::spawn_local(stop_on_signal(stop_channel.clone()));
        if stop_channel.owns_process {
            task::spawn_local(log_counters_on_signal(setup.counters.clone()));
        }
        let member = tokio::select! {
            biased;
            ending = stop_channel.wait_for_stop() => Err(StartError::Ended(ending)),
            member = start_member(setup) => member,
        };
        match member {
            Ok((handles, member)) => {
                task::spawn_local(stop_on_fatal_error(member.raft.clone(), stop_channel));
                started(Ok(handles));
                let _ = stopped.await;
                member.stop().await;
            }
            Err(error) => started(Err(error)),
        }
    });
}

/// Starts this node's member of the quorum, and the controller that runs on it.
async fn start_member(
    setup: QuorumThreadSetup,
) -> Result<(QuorumThreadHandles, QuorumMember), StartError> {
    let QuorumThreadSetup {
        quorum,
        listener,
        settings,
        snapshot_interval,
        dirs,
        roster,
        join_client,
        replace_after,
        to_brokers,
        publisher,
        counters,
        stop_channel,
    } = setup;
    let on_fatal = Box::new(move |error: &crate::controller::machine::MachineError| {
        stop_channel.request_stop(Ending::Fatal(error.to_string()));
    });
    let node = quorum.node;
    let machine = MetadataMachine::new(publisher.clone(), on_fatal);
    let lowered = machine.lowered();
    let mirror_writes = machine.mirror_writes();
    let secret_eraser = ObsoleteSecretEraser {
        disk: quorum.disk.clone(),
        dir: quorum.log_dir.clone(),
        metadata: publisher.clone(),
    };
    let (controller, requests) = queues();
    let registry = NodeRegistry {
        metadata: publisher.clone(),
        controller: controller.clone(),
        replace_after,
    };
    let carriers = Carriers::new(roster.clone(), &quorum.dialling);
    let member = QuorumMember::start(
        quorum,
        listener,
        machine,
        (roster, join_client, Some(registry)),
    )
    .await?;
    let of_member = member.handles.clone();
    let relay_client = QuorumRelayClient {
        raft: member.raft.clone(),
        metadata: publisher.clone(),
        carriers,
        runtime: Handle::current(),
    };
    let brokers: Box<dyn Peers> = match to_brokers {
        Some(security) => Box::new(PeerPool::new(Handle::current(), security)),
        None => Box::new(relay_client.clone()),
    };
    let stored_registrations = StoredRegistrations::new(&publisher.image(), of_member.left_behind);
    if !snapshot_interval.is_zero() {
        task::spawn_local(take_snapshots_periodically(
            member.raft.clone(),
            snapshot_interval,
        ));
    }
    task::spawn_local(purge_after_downgrades(
        member.raft.clone(),
        publisher.clone(),
        dirs,
        lowered,
    ));
    task::spawn_local(secret_eraser.run(member.raft.clone(), mirror_writes));
    let quorum = RaftQuorum::new(member.raft.clone());
    let surveyor = Surveyor {
        raft: member.raft.clone(),
        metadata: publisher.clone(),
        controller: controller.clone(),
        settings: settings.clone(),
        peers: brokers,
    };
    task::spawn_local(surveyor.run());
    let driver = Driver::new(node, settings, quorum, publisher, requests, TcpProber);
    let deciding = driver.counting(counters).run();
    task::spawn_local(steps::timed("the controller's decisions", deciding));
    let handles = QuorumThreadHandles {
        cluster: member.cluster,
        controller,
        incarnation: of_member.quorum,
        quorum: of_member.handle,
        admission: of_member.admission,
        relay_client,
        door: member.door.clone(),
        stored_registrations,
    };
    Ok((handles, member))
}

/// Waits for SIGTERM or SIGINT, and then asks the node to stop. Returns at once if the node is
/// embedded in another program.
pub(super) async fn stop_on_signal(stop_channel: StopChannel) {
    if !stop_channel.owns_process {
        return;
    }
    let ending = match (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
    ) {
        (Ok(mut terminate), Ok(mut interrupt)) => tokio::select! {
            _ = terminate.recv() => Ending::Asked,
            _ = interrupt.recv() => Ending::Asked,
        },
        (Err(error), _) | (_, Err(error)) => {
            Ending::Fatal(format!("cannot listen for signals: {error}"))
        }
    };
    stop_channel.request_stop(ending);
}

/// Logs the counters on each SIGUSR1.
async fn log_counters_on_signal(counters: Arc<Counters>) {
    match signal(SignalKind::user_defined1()) {
        Ok(mut signals) => {
            while signals.recv().await.is_some() {
                counters.say();
            }
        }
        Err(error) => {
            tracing::warn!(%error, "cannot install the handler for SIGUSR1, which logs the counters");
        }
    }
}

/// Triggers a Raft snapshot every `interval`, unless no entry has been applied since the last
/// snapshot.
async fn take_snapshots_periodically(raft: Raft, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        let metrics = raft.metrics();
        if metrics.snapshot < metrics.applied && raft.trigger_snapshot().await.is_err() {
            return;
        }
    }
}

/// After each downgrade of the feature level, takes a snapshot and purges the Raft entries that
/// older releases may be unable to read. Without the purge, the leader would still send those
/// entries to a node with an empty disk.
async fn purge_after_downgrades(
    raft: Raft,
    publisher: Publisher,
    dirs: Vec<Arc<LogDir>>,
    mut lowered: watch::Receiver<Option<LogIndex>>,
) {
    // Purge at startup too. After a downgrade, the node may have taken the snapshot and then
    // stopped before it purged the log. `lowered` would not report that downgrade, because an entry
    // that is in the snapshot is not applied again.
    let is_lower = (1..FEATURE_MAX).contains(&publisher.load().feature_level());
    if is_lower
        && let Some(covered) = raft.metrics().snapshot
        && raft.trigger_purge(covered).await.is_err()
    {
        return;
    }
    loop {
        let at = *lowered.borrow_and_update();
        if let Some(at) = at {
            wait_for_wal_removal(&publisher, &dirs).await;
            while raft.metrics().purged < Some(at) {
                // Request a snapshot that includes the downgrade entry at `at`, and then a purge of
                // the log up to that entry. One request for a snapshot may not be enough: it has no
                // effect while a snapshot that began before the downgrade is still in progress.
                let triggered = if raft.metrics().snapshot < Some(at) {
                    raft.trigger_snapshot().await
                } else {
                    raft.trigger_purge(at).await
                };
                if triggered.is_err() {
                    return;
                }
                tokio::time::sleep(DOWNGRADE_POLL_INTERVAL).await;
            }
            tracing::info!(
                "the metadata are written in the form of the lower feature level: an older release opens them"
            );
        }
        if lowered.changed().await.is_err() {
            return;
        }
    }
}

/// If the feature level is too low for write-ahead logs, waits until each data directory has
/// removed its write-ahead log. An offline directory is skipped with a warning.
async fn wait_for_wal_removal(publisher: &Publisher, dirs: &[Arc<LogDir>]) {
    for dir in dirs {
        while dir.uses_write_ahead_log() && !publisher.load().supports(Feature::WriteAheadLog) {
            if dir.failure().is_some() {
                tracing::warn!(path = %dir.path().display(), "an offline data directory cannot \
                    remove its write-ahead log, so an older release will refuse it; repair the \
                    disk and start this release once more before you roll back");
                break;
            }
            tokio::time::sleep(DOWNGRADE_POLL_INTERVAL).await;
        }
    }
}

/// Stops the node when the quorum reports a fatal error.
async fn stop_on_fatal_error(raft: Raft, stop_channel: StopChannel) {
    stop_channel.request_stop(Ending::Fatal(raft.fatal().await.to_string()));
}
