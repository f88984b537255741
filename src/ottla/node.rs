//! Assembles a node from its components. Only this module knows all of them, and the order in which
//! they start and stop.
//!
//! At startup, the node reads its certificates and secrets and binds its listeners, so that a port
//! conflict fails before anything is changed. It then serves HTTP, locks and reads the data
//! directories, and starts the quorum and the controller on their thread. Finally it registers the
//! broker, settles and declares its settings, starts the data plane, and waits to be unfenced.
//!
//! Shutdown reverses this order. The logs are flushed and closed before the clean-shutdown marker
//! is written.
//!
//! - The node serves no clients until its metadata has caught up with the quorum.
//! - The node waits indefinitely for the other members of its quorum, and logs why it waits. It can
//!   be stopped during the wait.
//! - An invariant violation in a partition's log stops only that replica. Any other violation is
//!   logged and stops the node (decision 0021).

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use ottla_fetcher::Fetchers;
use ottla_quorum::QuorumError;
use ottla_runtime::task;
use rustix::io::Errno;
use tokio::sync::watch;

use crate::broker::Broker;
use crate::broker::control::lifecycle::{End, Lifecycle, Registration, State};
use crate::broker::control::{alter_partition, assign_replicas};
use crate::clock;
use crate::config::keys::broker_keys;
use crate::config::layers::MIN_INSYNC_REPLICAS;
use crate::config::{Endpoint, Listener as ListenerConfig, NodeConfig};
use crate::console::{Console, Runner};
use crate::metadata::{BrokerEpoch, MetadataImage, Publisher};
use crate::monitor::Monitor;
use crate::net::{Listener, SocketOptions};
use crate::replica::replicas::Outbound;
use crate::replica::{ReplicaMap, Replicas, following, isr_change, worker};
use crate::security::access::is_enforced;
use crate::security::{Security, SetupError};
use crate::telemetry::counters::Counters;

mod background;
mod broker_calls;
mod cleaner;
mod connection_rules;
mod container;
mod controller_role;
mod data_plane;
mod descriptors;
pub(crate) mod directories;
pub(crate) mod embedded;
mod first_users;
mod http;
pub(crate) mod identity;
mod mistyped;
mod names;
mod old_brokers;
mod old_secrets;
mod omissions;
pub(crate) mod permissions;
mod probe;
pub(crate) mod quorum;
mod stray;
mod surveyor;
pub(crate) mod systemd;
mod trimming;
pub(crate) mod unmounted;

use broker_calls::BrokerCallService;
use data_plane::DataPlane;
use directories::Directories;
use quorum::{QuorumThread, broker_registration_command};
use systemd::SystemdNotifier;
pub use unmounted::NotMounted;

/// How long a stopping node tries to transfer the leadership of its partitions to other brokers.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// The shorter limit for a node whose address has changed. The other nodes may be unable to reach
/// it.
const RESTART_HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the last active broker tries to tell the controller that it stops. Its partitions then
/// wait for it, which they would not after a kill. Often there is no controller left to answer.
const LAST_BROKER_SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(250);

/// The file systems that a node uses. Tests can substitute simulated file systems.
#[derive(Clone, Debug)]
pub struct Disks {
    /// The file system for the partitions' logs.
    pub storage: Arc<dyn ottla_storage::fs::Fs>,
    /// The file system for the quorum's log.
    pub raft: Arc<dyn ottla_raft::fs::Fs>,
}

impl Default for Disks {
    fn default() -> Self {
        Self {
            storage: Arc::new(ottla_storage::fs::StdFs),
            raft: Arc::new(ottla_raft::fs::StdFs),
        }
    }
}

/// The reason why a node failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// `metadata.log.dir` is not a data directory, so the quorum's log would have no directory id
    /// to identify its disk.
    #[error(
        "metadata.log.dir={dir} is not one of the data directories: remove the setting, or set it to one of the --data directories"
    )]
    MetadataDir {
        /// The value of `metadata.log.dir`.
        dir: PathBuf,
    },
    /// A listener could not be bound, for example because its port is in use or its address does
    /// not belong to this machine.
    #[error("{setting}: {source}")]
    Bind {
        /// The setting that names the address, with its value.
        setting: String,
        /// The bind error, which contains the address and the operating system's error.
        source: crate::net::StartError,
    },
    /// The settings contradict what the data directory or the cluster says about this node.
    #[error(transparent)]
    Config(#[from] Box<crate::config::ConfigError>),
    /// The node would stop enforcing ACLs only because a line is missing.
    #[error(transparent)]
    Authorizer(#[from] crate::config::agreement::MissingAuthorizer),
    /// A listener's threads could not be started.
    #[error(transparent)]
    Listen(#[from] crate::net::StartError),
    /// A certificate, key or secret could not be loaded.
    #[error(transparent)]
    Security(#[from] SetupError),
    /// A data directory could not be opened.
    #[error(transparent)]
    Directory(#[from] ottla_storage::log_dir::StartError),
    /// Two of the configured data directories are the same directory.
    #[error(
        "{} and {} are the same directory: list each directory only once in --data",
        dirs[0].display(), dirs[1].display()
    )]
    SameDirectory {
        /// The two paths that lead to the same directory.
        dirs: [PathBuf; 2],
    },
    /// The data directories belong to different clusters.
    #[error(
        "{} belongs to cluster {} and {} to {}: all --data directories must belong to one cluster",
        dirs[0].display(), clusters[0], dirs[1].display(), clusters[1]
    )]
    TwoClusters {
        /// One directory from each cluster.
        dirs: [PathBuf; 2],
        /// The cluster ids of the two directories.
        clusters: [String; 2],
    },
    /// Two data directories of a single node each hold a quorum's log.
    #[error(
        "{} and {} both hold the cluster's metadata, and only one of them can be used. Choose the directory that was first \
         in --data while your topics were in use, and list it first. Then move the subdirectory `raft` out of the other one, \
         and start the node again. If partitions have directories that end in `-stray`, adopt them first (see docs/cluster.md)",
        dirs[0].display(), dirs[1].display()
    )]
    TwoQuorumLogs {
        /// The two directories.
        dirs: [PathBuf; 2],
    },
    /// The quorum's log would lie beneath a missing mount.
    #[error(transparent)]
    NotMounted(#[from] NotMounted),
    /// A data directory holds a malformed cluster id.
    #[error(
        "the cluster id {id:?} of {dir} is not 22 characters of base64: restore meta.properties"
    )]
    ClusterId {
        /// The directory.
        dir: PathBuf,
        /// The malformed id.
        id: String,
    },
    /// A recovery of the quorum was interrupted, so the node may have a mix of old and recovered
    /// files.
    #[error("`ottla quorum recover` did not finish in {dir}: run the same command again")]
    RecoveryUnfinished {
        /// The directory of the quorum's log.
        dir: PathBuf,
    },
    /// An import or restore has not finished, so the directory may lack some of its logs.
    #[error(
        "`ottla cluster restore` or `ottla import kafka` has not finished in {dir}: wait for it, or run the same command again"
    )]
    ImportUnfinished {
        /// The directory.
        dir: PathBuf,
    },
    /// A newly configured object store failed the access check that the node runs at startup.
    #[error("{message}")]
    RemoteStore { message: String, is_read_only: bool },
    /// The metadata quorum failed to start.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// The node had to stop before startup was complete, for the given reason.
    #[error("{}", .0.reason())]
    Ended(Ending),
    /// The operating system could not provide a resource such as a thread or a timer.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The metadata thread exited during startup, or an embedded node's own thread panicked.
    /// Earlier log lines give the cause.
    #[error("the metadata thread failed during startup; the earlier log lines give the cause")]
    ThreadEnded,
}

impl StartError {
    /// The file or directory that the node could not use, with the operating system's reason.
    fn file_failure(&self) -> Option<(&std::path::Path, Errno)> {
        use ottla_raft::StartError as RaftError;
        use ottla_storage::journal::JournalError;
        use ottla_storage::log_dir::{IdentityError, StartError as DirectoryError};

        let (Self::Directory(
            DirectoryError::Io { path, source }
            | DirectoryError::Identity(IdentityError::Io { path, source })
            | DirectoryError::Journal(JournalError::Io { path, source }),
        )
        | Self::Security(
            SetupError::Read {
                path,
                cause: source,
            }
            | SetupError::AuditLog { path, source },
        )
        | Self::Quorum(
            QuorumError::Start(RaftError::Io { path, source, .. })
            | QuorumError::Look { dir: path, source }
            | QuorumError::Repair { dir: path, source }
            | QuorumError::Imported { path, source },
        )) = self
        else {
            return None;
        };
        Some((path, Errno::from_io_error(source)?))
    }

    fn is_read_only_file_system(&self) -> bool {
        matches!(
            self,
            Self::RemoteStore {
                is_read_only: true,
                ..
            }
        ) || matches!(self.file_failure(), Some((_, Errno::ROFS)))
    }

    /// Whether the node's state can no longer be trusted after this error (decision 0021). If so,
    /// the node skips the clean shutdown: it does not flush its logs, write the clean-shutdown
    /// marker or wait for its threads.
    fn is_fatal(&self) -> bool {
        matches!(self, Self::Ended(Ending::Fatal(_)))
    }
}

/// The reason why a node stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// A stop was requested, for example by SIGTERM or Ctrl-C.
    Asked,
    /// An operator has removed the node from the cluster.
    Decommissioned,
    /// The node cannot continue, for the given reason.
    Fatal(String),
    /// The host name of a listener has moved to another address of this machine. The node must
    /// start again to listen there.
    AddressChanged,
    /// The node has created a cluster of its own by mistake, and must stop serving clients.
    Stray,
}

impl Ending {
    pub(crate) fn reason(&self) -> &str {
        match self {
            Self::Asked => "the node was asked to stop before it had started",
            Self::Decommissioned => {
                "this node was decommissioned and has left the cluster: to let it rejoin, run `ottla broker recommission` with its id"
            }
            Self::Fatal(reason) => reason,
            Self::AddressChanged => "the address of one of this node's listeners has changed",
            Self::Stray => "the other nodes in this node's settings belong to another cluster",
        }
    }
}

/// The channel through which any thread can ask the node to stop. The first reason reported takes
/// effect.
#[derive(Clone, Debug)]
struct StopChannel {
    sender: SyncSender<Ending>,
    first: watch::Sender<Option<Ending>>,
    /// Whether [`Ending::Asked`] was reported, even after another reason.
    was_asked: Arc<AtomicBool>,
    /// False if the node is embedded in another program. An embedded node neither catches signals
    /// nor reports to systemd.
    owns_process: bool,
}

impl StopChannel {
    fn new() -> (Self, Receiver<Ending>) {
        let (sender, endings) = sync_channel(8);
        let first = watch::Sender::new(None);
        (
            Self {
                sender,
                first,
                was_asked: Arc::default(),
                owns_process: true,
            },
            endings,
        )
    }

    /// Creates a channel and immediately starts forwarding the process's signals to it, so that no
    /// signal is lost while the node restarts.
    fn with_signal_handlers() -> Result<(Self, Receiver<Ending>), StartError> {
        let (channel, endings) = Self::new();
        names::spawn_signal_thread(channel.clone())?;
        Ok((channel, endings))
    }

    fn request_stop(&self, ending: Ending) {
        self.was_asked
            .fetch_or(ending == Ending::Asked, Ordering::Relaxed);
        let _ = self.sender.try_send(ending.clone());
        self.first.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert(ending);
            is_first
        });
    }

    /// Waits until the node must stop, and returns the reason.
    async fn wait_for_stop(&self) -> Ending {
        let mut first = self.first.subscribe();
        let ended = first.wait_for(Option::is_some).await;
        // The wait cannot fail, because `self` owns the sender.
        ended
            .ok()
            .and_then(|ended| ended.clone())
            .unwrap_or(Ending::Asked)
    }
}

/// A running node.
#[derive(Debug)]
pub struct Node {
    config: NodeConfig,
    address: SocketAddr,
    endings: Receiver<Ending>,
    counters: Arc<Counters>,
    broker: Arc<Broker>,
    /// The handle of the task that registers the broker and sends its heartbeats. `None` on a
    /// controller-only node.
    lifecycle: Option<Lifecycle>,
    fetchers: Fetchers,
    data_plane: DataPlane,
    quorum: QuorumThread,
    directories: Directories,
    monitor: Arc<Monitor>,
    console: Arc<Console>,
    http: [http::HttpListenerState; 2],
    _status_socket: Option<container::StatusSocket>,
    systemd: SystemdNotifier,
}

fn remote_store_error(config: &NodeConfig, error: &ottla_tiering::StoreError) -> StartError {
    let advice = if config
        .remote
        .url
        .as_deref()
        .is_some_and(|url| url.starts_with("file:"))
    {
        "and that the node's user may create that directory and write to it"
    } else {
        "the endpoint, the region and the keys, and that the bucket exists"
    };
    StartError::RemoteStore {
        message: format!("{error}. Check remote.storage.url, {advice}"),
        is_read_only: error.is_read_only_file_system(),
    }
}

impl Node {
    /// Starts a node, and returns once it is serving.
    ///
    /// # Errors
    /// See [`StartError`]. Unless the error is fatal, nothing is left running. A retry reuses the
    /// files that were already created.
    pub fn start(config: NodeConfig, disks: &Disks) -> Result<Self, StartError> {
        let (stop_channel, endings) = StopChannel::new();
        Self::start_with_retry(config, disks, stop_channel, endings)
    }

    /// Stops the node and starts it again, after [`Ending::AddressChanged`] or [`Ending::Stray`].
    pub(crate) fn restart(self, disks: &Disks) -> Result<Self, StartError> {
        let (stop_channel, endings) = StopChannel::with_signal_handlers()?;
        let config = self.config.clone();
        self.monitor.stopping();
        self.hand_over(RESTART_HANDOVER_TIMEOUT);
        self.stop_components();
        Self::start_with_retry(config, disks, stop_channel, endings)
    }

    /// Starts a node, and begins again if one of its addresses changes while it waits for the other
    /// nodes.
    fn start_with_retry(
        config: NodeConfig,
        disks: &Disks,
        stop_channel: StopChannel,
        endings: Receiver<Ending>,
    ) -> Result<Self, StartError> {
        let was_asked = stop_channel.was_asked.clone();
        match Self::start_with_stop_channel(config.clone(), disks, stop_channel, endings) {
            Err(StartError::Ended(Ending::AddressChanged | Ending::Stray)) => {
                let (stop_channel, endings) = StopChannel::with_signal_handlers()?;
                if was_asked.load(Ordering::Relaxed) {
                    return Err(StartError::Ended(Ending::Asked));
                }
                Self::start_with_retry(config, disks, stop_channel, endings)
            }
            started => started,
        }
    }

    fn start_with_stop_channel(
        config: NodeConfig,
        disks: &Disks,
        stop_channel: StopChannel,
        endings: Receiver<Ending>,
    ) -> Result<Self, StartError> {
        clock::distrust();
        let mut config = identity::complete_config(config, &*disks.storage, &stop_channel)?;
        config.values.begin_start();
        let publisher = Publisher::default();
        let counters = Arc::<Counters>::default();
        let security = Security::start(&config, &publisher, &counters.problems)?;
        let monitor = Arc::new(Monitor::new(
            config.clone(),
            counters.clone(),
            &security.to_quorum,
        ));
        let systemd = SystemdNotifier::start(monitor.clone(), stop_channel.owns_process)
            .map_err(StartError::Thread)?;
        let mut listeners = bind_client_listeners(&config, &stop_channel)?;
        let mut quorum_listener =
            identity::bind_quorum_listener(&config, &*disks.storage, &stop_channel)?;
        let descriptors = descriptors::create_budget(
            &config,
            &mut listeners,
            quorum_listener.as_mut().map(|it| &mut it.listener),
            counters.holdings.clone(),
        );
        let first = listeners
            .iter()
            .chain(quorum_listener.iter().map(|it| &it.listener))
            .next();
        let address = first.map_or_else(unspecified_address, Listener::local_address);
        let console = Arc::new(Console::new(&config, monitor.clone(), &security.to_quorum));
        let serve = |http: &Option<_>| {
            http::start(
                &config,
                http.as_ref(),
                &monitor,
                &console,
                &security,
                &descriptors,
                &stop_channel,
            )
        };
        let http = [serve(&config.http)?, serve(&config.registry.listener)?];
        let endpoints = advertised_endpoints(&config, &listeners);
        let status_socket = container::StatusSocket::start(&config, &endpoints, monitor.clone());
        let work = worker::start().map_err(StartError::Thread)?;
        let map = Arc::new(ReplicaMap::default());
        let directories = Directories::open(&config, disks, &map, &counters.problems)?;
        descriptors.set_directories(
            directories
                .all()
                .iter()
                .map(|dir| dir.segment_files())
                .collect(),
        );
        let has_new_disk = directories.metadata_dir().cluster_id().is_none();
        let is_replaced =
            || identity::has_replaced_disk(&config, &directories, &security, &stop_channel);
        if let Err(error) =
            ottla_tiering::check_new_url(&config, &*disks.storage, &directories.all(), is_replaced)
        {
            return Err(directories.abort_start(remote_store_error(&config, &error)));
        }
        monitor.opened(
            directories
                .all()
                .iter()
                .map(|dir| dir.unrecovered().len())
                .sum(),
        );
        let quorum = QuorumThread::start(
            &config,
            disks,
            &directories,
            &publisher,
            &counters,
            quorum_listener,
            monitor.roster(),
            &security,
            stop_channel.clone(),
        );
        let quorum = match quorum {
            Ok(quorum) => quorum,
            Err(error) => return Err(directories.abort_start(error)),
        };
        let listeners = match quorum.admit_clients(&config, listeners, &counters) {
            Ok(listeners) => listeners,
            Err(error) => return Err(abort_start(quorum, directories, None, error)),
        };
        http.iter().for_each(http::HttpListenerState::log_status);
        let (isr_proposals, proposed) = isr_change::queue();
        let (fetch_orders, ordered) = following::queue();
        let outbound = Outbound {
            isr_proposals,
            fetch_orders,
            work,
            clock: Arc::new(clock::SystemClock),
            counters: counters.clone(),
        };
        let replicas = Arc::new(Replicas::new(
            config.node_id,
            map,
            directories.all(),
            (config.storage.clone(), config.replica.lag_max),
            outbound,
        ));
        let registration = broker_registration_command(&config, endpoints, &directories);
        let controller_access = quorum.controller_access(&config, &publisher);
        let registration = Registration {
            cluster_id: controller_access.admin.cluster_id.clone(),
            command: registration,
        };
        let broker = Arc::new(Broker::new(
            config.clone(),
            publisher,
            controller_access.admin,
            replicas,
            security.clone(),
        ));
        monitor.joined(broker.clone());
        let checkups = quorum.start_checkups(broker.clone(), registration.command.incarnation);
        quorum.serve_broker_calls(
            BrokerCallService::new(controller_access.service, broker.clone())
                .with_checkups(checkups.clone()),
        );
        let lifecycle =
            start_controller_clients(&broker, &quorum, registration, proposed, stop_channel);
        let session = config.controller.session_timeout;
        let replaced = quorum
            .stored_registrations()
            .wait_until_superseded(broker.metadata.clone(), session);
        let registered = match lifecycle {
            Some(_) => quorum.block_on_unless_stopped(wait_until_registered(broker.clone())),
            None => quorum.block_on_unless_stopped(controller_role::wait_until_admitted_to_quorum(
                broker.metadata.clone(),
                quorum.watch_admission_status(),
            )),
        };
        let settled = registered
            .and_then(|()| quorum.block_on_unless_stopped(replaced))
            .and_then(|()| omissions::settle(&broker, has_new_disk))
            .and_then(|()| quorum.block_on_unless_stopped(checkups.declare()));
        if let Err(error) = settled {
            return Err(abort_start(quorum, directories, broker.epoch(), error));
        }
        let image = broker.metadata.image();
        security.metadata_loaded();
        warn_about_ignored_settings(&config, &image, broker.cluster_id(&image));
        let fetchers = {
            let metadata = broker.metadata.clone();
            let registration = broker.registration.clone();
            let epoch = Box::new(move || *registration.borrow());
            let throttle = broker.follower_throttle.clone();
            Fetchers::start(
                &config,
                security.to_brokers.clone(),
                metadata,
                (epoch, throttle),
                ordered,
                &counters.problems,
            )
        };
        let fetchers = match fetchers.map_err(StartError::Thread) {
            Ok(fetchers) => fetchers,
            Err(error) => return Err(abort_start(quorum, directories, broker.epoch(), error)),
        };
        let mirrors = ottla_mirror::Mirrors::new(
            &broker,
            &monitor.roster(),
            monitor.mirror_reports(),
            quorum.cluster_incarnation(),
        );
        let tiering =
            ottla_tiering::Service::new(&broker, monitor.roster(), monitor.remote_status());
        let on_demand = background::OnDemand {
            mirrors,
            tiering,
            deliveries: ottla_delivery::Deliveries::new(&broker, &monitor.roster()),
        };
        let data_plane = DataPlane::start(&broker, &counters.cleaner, &disks.storage, on_demand);
        let data_plane = match data_plane {
            Ok(data_plane) => data_plane,
            Err(error) => {
                broker.coordinators.stop();
                broker.transactions.stop();
                fetchers.stop();
                quorum.stop();
                // Logs may be in use by now, so the directories are not marked as stopped cleanly.
                return Err(error);
            }
        };
        let live = lifecycle.as_ref().map(|lifecycle| {
            lifecycle.ready();
            wait_until_unfenced(broker.clone(), lifecycle.state())
        });
        let mut node = Self {
            config,
            address,
            endings,
            counters,
            broker,
            lifecycle,
            fetchers,
            data_plane,
            quorum,
            directories,
            monitor,
            console,
            http,
            _status_socket: status_socket,
            systemd,
        };
        let served = live
            .map_or(Ok(()), |live| node.quorum.block_on_unless_stopped(live))
            .and_then(|()| {
                first_users::create(&node.broker, &node.quorum)?;
                node.data_plane.serve_clients(&node.config, listeners)
            });
        match served {
            Ok(listeners) => {
                node.monitor
                    .set_connection_quota(node.data_plane.quota.clone());
                node.monitor.serving(listeners);
                node.systemd.notify(systemd::READY);
                Ok(node)
            }
            Err(error) => {
                if error.is_fatal() {
                    std::mem::forget(node);
                } else {
                    node.stop();
                }
                Err(error)
            }
        }
    }

    /// The bound address of the first client listener. On a controller-only node, this is the
    /// address of the quorum listener.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Gives the web console the `runner` with which it executes `ottla` CLI commands.
    pub(crate) fn open_console(&self, runner: Runner) {
        self.console.open(runner);
    }

    /// The configuration with which the node started.
    pub(crate) fn config(&self) -> &NodeConfig {
        &self.config
    }

    /// Blocks until the node is asked to stop or cannot continue.
    pub(crate) fn wait(&self) -> Ending {
        // The quorum's thread holds a sender of this channel, so `recv` can fail only after that
        // thread has exited.
        let gone = || Ending::Fatal("the metadata thread exited unexpectedly".to_owned());
        self.endings.recv().unwrap_or_else(|_| gone())
    }

    /// Shuts the node down gracefully: transfers its leaderships, finishes the requests in flight,
    /// flushes and closes the logs, and writes the clean-shutdown markers.
    pub fn stop(self) {
        self.monitor.stopping();
        self.systemd.notify(systemd::STOPPING);
        self.hand_over(CONTROLLED_SHUTDOWN_TIMEOUT);
        self.stop_components();
    }

    /// Transfers the leadership of partitions and then of the quorum. `timeout` applies to each of
    /// the two.
    fn hand_over(&self, timeout: Duration) {
        // Requests over HTTP may need this node's partitions, and their senders cannot retry
        // without duplicates.
        self.http
            .iter()
            .for_each(http::HttpListenerState::finish_requests);
        // Storing the progress of schedule topics may need this node's coordinators.
        let broker = self.broker.clone();
        self.quorum
            .block_on_with_timeout(timeout, async move { broker.schedules.finish().await });
        self.request_controlled_shutdown(timeout);
        self.quorum.transfer_leadership(timeout);
    }

    fn stop_without_handover(self) {
        if let Some(lifecycle) = &self.lifecycle {
            lifecycle.stop(Duration::ZERO);
        }
        self.stop_components();
    }

    /// Stops the node's components and closes its logs, without transferring leadership first.
    fn stop_components(self) {
        self.broker.admin.stop();
        tracing::info!("stopping: finishing requests in flight");
        self.fetchers.stop();
        self.monitor.end_history();
        self.data_plane.stop();
        // Stop the quorum before the directories are unlocked, because the Raft log is written to
        // one of them.
        self.quorum.stop();
        self.directories
            .shut_down(BrokerEpoch::to_wire(self.broker.epoch()));
        self.counters.say();
        tracing::info!("stopped");
    }

    /// Asks the controller for a controlled shutdown. Waits for the leaderships to move only if
    /// another broker is active.
    fn request_controlled_shutdown(&self, timeout: Duration) {
        let Some(lifecycle) = &self.lifecycle else {
            return;
        };
        let image = self.broker.metadata.image();
        let others = || {
            image
                .brokers()
                .iter()
                .filter(|one| one.id != self.broker.id)
        };
        let patience = if others().any(|other| other.is_active()) {
            tracing::info!("stopping: transferring partition leadership to other brokers");
            timeout
        } else if others().next().is_some() {
            LAST_BROKER_SHUTDOWN_TIMEOUT.min(timeout)
        } else {
            Duration::ZERO
        };
        lifecycle.stop(patience);
        let left = wait_for_broker_state(lifecycle.state(), State::ShuttingDown);
        self.quorum.block_on_with_timeout(timeout, left);
    }
}

/// Cleans up after a startup that failed before any log was opened, and returns `error`. After a
/// fatal error, nothing is cleaned up. `epoch` is that of this start's registration, if any.
fn abort_start(
    quorum: QuorumThread,
    directories: Directories,
    epoch: Option<BrokerEpoch>,
    error: StartError,
) -> StartError {
    if error.is_fatal() {
        std::mem::forget((quorum, directories));
        return error;
    }
    quorum.stop();
    // With the earlier epoch in its markers, the node would next look like an older copy of itself.
    if epoch.is_some() && directories.clean_shutdown_epoch().is_some() {
        directories.shut_down(BrokerEpoch::to_wire(epoch));
        return error;
    }
    directories.abort_start(error)
}

/// Starts the tasks that call the controller. Returns the handle of the registration and heartbeat
/// task, or `None` on a controller-only node.
fn start_controller_clients(
    broker: &Arc<Broker>,
    quorum: &QuorumThread,
    registration: Registration,
    proposed: tokio::sync::mpsc::UnboundedReceiver<isr_change::IsrProposal>,
    stop_channel: StopChannel,
) -> Option<Lifecycle> {
    let runtime = quorum.runtime();
    let channel = broker.admin.channel().clone();
    task::spawn_on(
        runtime,
        controller_role::handle_membership_decisions(
            broker.clone(),
            quorum.watch_admission_status(),
            stop_channel.clone(),
        ),
    );
    if !broker.config.roles.is_broker {
        broker.peers.get_or_init(|| Box::new(quorum.relay_client()));
        return None;
    }
    task::spawn_on(
        runtime,
        alter_partition::run(broker.clone(), channel.clone(), proposed),
    );
    task::spawn_on(
        runtime,
        assign_replicas::run(broker.clone(), channel.clone()),
    );
    let on_end = Box::new(move |end| {
        stop_channel.request_stop(match end {
            End::Fatal(reason) => Ending::Fatal(reason),
            End::Decommissioned => Ending::Decommissioned,
        });
    });
    Some(Lifecycle::start(
        runtime,
        broker.clone(),
        channel,
        registration,
        quorum.watch_leadership(),
        on_end,
    ))
}

/// Logs a message for each of the following settings if it is configured but has no effect:
///
/// - an authorizer, while the cluster's feature level is too low to enforce it;
/// - a cluster id, `min.insync.replicas` or `flush.on.ack` that differs from the value that the
///   cluster already has.
fn warn_about_ignored_settings(config: &NodeConfig, image: &MetadataImage, cluster_id: &str) {
    if config.security.authorizer.is_some() && !is_enforced(image) {
        tracing::error!(
            "authorizer.class.name protects nothing yet: every client that can connect may read, write and delete \
             everything until you run `ottla cluster upgrade`; its --dry-run lists who would be denied"
        );
    }
    if let Some(given) = config
        .values
        .cluster_id()
        .filter(|given| *given != cluster_id)
    {
        tracing::warn!(
            given,
            cluster_id,
            "CLUSTER_ID has no effect: this node already belongs to a cluster with a different id"
        );
    }
    let given = config.values.text(MIN_INSYNC_REPLICAS);
    let overrides = image.cluster_overrides();
    let agreed = overrides.and_then(|all| all.get(MIN_INSYNC_REPLICAS));
    if given.is_some() && given != agreed.map(String::as_str) {
        tracing::warn!(
            given,
            agreed,
            "min.insync.replicas in this node's configuration has no effect, because it counts only when a cluster is \
             created; change it for the whole cluster with `ottla broker config set`"
        );
    }
    let key = broker_keys::FLUSH_ON_ACK.name;
    if let Some(given) = config.values.text(key)
        && let Some(agreed) = overrides.and_then(|all| all.get(key))
        && given != agreed
    {
        tracing::warn!(
            "{key}={given} in this node's configuration has no effect, because the cluster has {key}={agreed}; to change that, \
             run `ottla broker config set {key}={given}`"
        );
    }
}

/// Waits until the local metadata image contains this broker's current registration. The image then
/// has all earlier metadata too.
async fn wait_until_registered(broker: Arc<Broker>) {
    let mut versions = broker.metadata.versions();
    let mut registration = broker.registration.subscribe();
    loop {
        let epoch = *registration.borrow_and_update();
        versions.mark_unchanged();
        let image = broker.metadata.image();
        let known = image.brokers().find(broker.id).map(|own| own.epoch);
        if epoch.is_some() && known >= epoch {
            return;
        }
        tokio::select! {
            _ = versions.changed() => {}
            _ = registration.changed() => {}
        }
    }
}

/// Waits until the broker's own image shows it as unfenced, or until the broker is stopping.
async fn wait_until_unfenced(broker: Arc<Broker>, mut state: watch::Receiver<State>) {
    let mut versions = broker.metadata.versions();
    loop {
        versions.mark_unchanged();
        let is_shown = {
            let image = broker.metadata.image();
            let own = image.brokers().find(broker.id);
            own.is_some_and(|own| own.is_active() && Some(own.epoch) >= broker.epoch())
        };
        let state_now = *state.borrow_and_update();
        if state_now > State::Running || (is_shown && state_now == State::Running) {
            return;
        }
        tokio::select! {
            _ = versions.changed() => {}
            changed = state.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

/// Returns once the broker is in `wanted` or a later state.
async fn wait_for_broker_state(mut state: watch::Receiver<State>, wanted: State) {
    // An error means that the broker has stopped, so its state will not change again.
    let _ = state.wait_for(|state| *state >= wanted).await;
}

fn hostname() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
}

fn unspecified_address() -> SocketAddr {
    SocketAddr::from(([0, 0, 0, 0], 0))
}

fn bind_client_listeners(
    config: &NodeConfig,
    stop_channel: &StopChannel,
) -> Result<Vec<Listener>, StartError> {
    let size = |given: Option<u32>| given.and_then(|size| usize::try_from(size).ok());
    let network = &config.network;
    let options = SocketOptions {
        backlog: i32::try_from(network.listen_backlog).unwrap_or(i32::MAX),
        send_buffer_size: size(network.send_buffer_size),
        receive_buffer_size: size(network.receive_buffer_size),
    };
    let listeners = config.listeners.iter();
    listeners
        .map(|listener| bind_listener(listener, options, stop_channel))
        .collect()
}

fn bind_listener(
    listener: &ListenerConfig,
    options: SocketOptions,
    stop_channel: &StopChannel,
) -> Result<Listener, StartError> {
    let host = match listener.host.as_str() {
        "" => "::",
        given => given,
    };
    let setting = format!("listeners={listener}");
    let address = names::resolve_listen_address(host, listener.port, &setting, stop_channel)?;
    Listener::bind(listener.name.clone(), address, options)
        .map_err(|source| StartError::Bind { setting, source })
}

/// Returns the advertised endpoints. Unless `advertised.listeners` gives a port, an endpoint has
/// the port that its listener is bound to.
fn advertised_endpoints(config: &NodeConfig, listeners: &[Listener]) -> Vec<Endpoint> {
    config.advertised_endpoints(&hostname(), |wanted| {
        let position = config
            .listeners
            .iter()
            .position(|listener| listener.name == wanted.name);
        let bound = position.and_then(|position| listeners.get(position));
        bound.map_or(wanted.port, |bound| bound.local_address().port())
    })
}
