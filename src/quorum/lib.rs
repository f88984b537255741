//! Connects a node to the metadata quorum. The crate in `raft/` provides consensus and its
//! guarantees (invariants Q1 to Q4). This crate finds or creates the quorum at startup, and
//! provides its listener and connections.
//!
//! A recovery, restore or import starts a new *incarnation* of the cluster. Nodes of different
//! incarnations refuse each other's Raft calls.
//!
//! - The listener starts before the quorum does, because the nodes of a new cluster find each other
//!   through it.
//! - The leader updates the membership when disks are replaced, nodes apply to join, or an operator
//!   changes the voters.
//! - The cluster id is stored on disk before the quorum's log is written, so a log is never opened
//!   for the wrong cluster.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod bootstrap;
mod census;
mod damage;
mod following;
mod hello;
mod imported;
mod join_request;
mod joining;
mod left_behind;
mod listener;
mod majority;
mod membership;
pub mod relay;
mod roster;
mod strangers;
mod transport;

use std::collections::BTreeSet;
use std::error::Error;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::Peer;
use ottla_metadata::BrokerId;
use ottla_net::{ConnectionLimits, ConnectionQuota, Guard, Listener, ListenerConfig, Server};
use ottla_platform::collect::CollectTree as _;
use ottla_raft::members::Leaving;
use ottla_raft::{
    ClusterId, DirectoryId, InitializeError, Member, NodeId, Raft, RaftConfig, StateMachine,
};
use ottla_runtime::task;
use ottla_security::{ClientSecurity, Policy};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use uuid::Uuid;

use bootstrap::{BootstrapStep, PeerResponse, WaitReason};
use hello::{Hello, PeersDigest};
use join_request::JoinRequest;
use membership::MembershipManager;
use transport::Peers;

pub use census::{ProbeResult, probe_addresses};
pub use imported::IMPORTED_METADATA_FILE;
pub use joining::{AdmissionStatus, JoinClient};
pub use left_behind::MembersWithNewAddress;
use listener::ListenerState;
pub use listener::{BrokerConnection, BrokerDoor, CallAnswer, ServeBrokers};
pub use membership::{NodeRegistry, QuorumHandle};
pub use ottla_broker::control::members::node_id;
pub use roster::AddressRoster;
pub use strangers::Strangers;
use transport::describe_dns_resolution;
pub use transport::{Carriers, send_health_check, split_host_port};

/// The interval at which a starting node polls its peers.
const PEER_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a node with `--peers` and an empty disk waits before it creates a new cluster. If the
/// cluster already exists, this gives its running members time to call the node. Such a call keeps
/// the node from creating a second cluster.
const CLUSTER_CREATION_DELAY: Duration = Duration::from_millis(600);
/// How often a node that is waiting for its quorum repeats the warning about that wait.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// A running quorum admits a node that has lost its metadata within this time.
const METADATA_ARRIVAL_PATIENCE: Duration = Duration::from_secs(3);
/// How long a shutdown waits for the calls in flight on the quorum listener.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);
/// The maximum frame size on the quorum listener. It fits a forwarded client request of the default
/// maximum size (100 MiB), plus the forwarding header. Raft's appends and snapshot chunks are
/// smaller.
const FRAME_BYTES_MAX: u32 = (100 << 20) + (1 << 20);
/// The frame size that a plaintext listener reads if a client starts a TLS handshake by mistake
/// (the low bytes vary). `FRAME_BYTES_MAX` must be smaller, so that the listener refuses the
/// connection instead of waiting for that many bytes.
const TLS_HELLO_AS_FRAME_SIZE: u32 = 0x1603_0000;
const _: () = assert!(FRAME_BYTES_MAX < TLS_HELLO_AS_FRAME_SIZE);
const IN_FLIGHT_BYTES_MAX: usize = 64 << 20;
/// The timeouts of the quorum listener, and a separate memory budget for small calls such as votes
/// and heartbeats. Without that budget, snapshots and forwarded requests could use up the memory
/// and delay an election.
const LISTENER_LIMITS: Guard = Guard {
    frame_within: Duration::from_secs(10),
    small_in_flight_bytes: Some(IN_FLIGHT_BYTES_MAX),
    silence_max: Some(Duration::from_secs(10)),
};

/// Durable storage for a node's cluster id and its identity in the quorum.
pub trait ClusterIdentity: Send + Sync {
    /// The cluster id that is stored on the disk, or `None` if the disk belongs to no cluster yet.
    fn cluster(&self) -> Option<Uuid>;

    /// Prepares the disk for a cluster that this node creates, and returns the cluster's id.
    /// `chosen` is the id from an earlier attempt, which may have been a peer's.
    ///
    /// # Errors
    /// The disk must not hold a new cluster, or a write failed.
    fn found_cluster(&self, chosen: Option<Uuid>) -> Result<Uuid, Box<dyn Error + Send + Sync>>;

    /// Whether [`ClusterIdentity::found_cluster`] stored the cluster id in the current metadata
    /// directory. Only that directory can hold an interrupted first start of a single node.
    fn is_founder(&self) -> bool;

    /// Durably stores the cluster id on the disk. Storing the same id again is allowed.
    ///
    /// # Errors
    /// The disk belongs to another cluster, or the write failed.
    fn bind(&self, cluster: Uuid) -> Result<(), Box<dyn Error + Send + Sync>>;

    /// Returns where this node's copy of the quorum's log should be, according to the data
    /// directories.
    fn quorum_log(&self) -> QuorumLog;

    /// Durably records that this disk holds the quorum's log.
    ///
    /// # Errors
    /// The write failed.
    fn note_quorum_log(&self) -> Result<(), Box<dyn Error + Send + Sync>>;

    /// Whether the data directories hold any partition's log. Such a node has belonged to a quorum,
    /// unless it was just imported or restored.
    fn has_partition_logs(&self) -> bool {
        false
    }

    /// The voter id that [`ClusterIdentity::replace_voter`] stored after this node lost its Raft
    /// log. `None` if there is no such id, in which case the quorum identifies the node by its
    /// directory id.
    fn voter(&self) -> Option<Uuid> {
        None
    }

    /// Creates and durably stores a new voter id. A node that has lost its Raft log must not vote
    /// under its old id.
    ///
    /// # Errors
    /// The write failed.
    fn replace_voter(&self) -> Result<Uuid, Box<dyn Error + Send + Sync>> {
        Err("the quorum's log is damaged, and this disk cannot store a new voter id".into())
    }

    /// The cluster's incarnation id. A new one is generated by each quorum recovery, restore from a
    /// backup, or import. `None` if none of these has happened.
    fn incarnation(&self) -> Option<Uuid> {
        None
    }

    /// Durably stores the cluster's incarnation id, which changes with each recovery, restore or
    /// import of the cluster. Storing the same id again is allowed.
    ///
    /// # Errors
    /// The write failed.
    fn set_incarnation(&self, _: Option<Uuid>) -> Result<(), Box<dyn Error + Send + Sync>> {
        Err("the cluster was recovered, and this disk cannot store its incarnation".into())
    }

    /// Stores this node's quorum address for a later start without `--peers`. Pass `None` if the
    /// node is the quorum's only member.
    ///
    /// # Errors
    /// The write failed.
    fn note_address(&self, _: Option<&str>) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(())
    }
}

/// The location of a node's copy of the quorum's log, according to its data directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumLog {
    /// The data directories show no sign that this node has ever had a copy of the quorum's log.
    None,
    /// The quorum's log is expected in the current metadata directory. If it is not there, the node
    /// has lost its votes and committed entries.
    Here,
    /// The node has had a copy of the log, but not in the current metadata directory. The directory
    /// that held the copy is gone, or is no longer the metadata directory.
    Elsewhere,
}

/// The settings and resources with which a node takes part in a quorum.
pub struct QuorumConfig {
    /// This node's id.
    pub node: BrokerId,
    /// The id of the data directory that holds the quorum's log.
    pub directory: Uuid,
    /// The nodes of `--peers`, which usually include this node. Empty if `--peers` is not given.
    pub peers: Vec<Peer>,
    /// The path of the quorum's directory.
    pub log_dir: PathBuf,
    /// The file system that holds the quorum's log.
    pub disk: Arc<dyn ottla_raft::fs::Fs>,
    /// The storage for the cluster id and the node's identity.
    pub identity: Arc<dyn ClusterIdentity>,
    /// Returns the nodes that must give up their vote or leave the quorum, according to this node's
    /// current metadata.
    pub leaving: WhoLeaves,
    /// The security policy for incoming connections on the quorum listener.
    pub policy: Arc<Policy>,
    /// The security settings for outgoing connections to other quorum listeners.
    pub dialling: ClientSecurity,
}

/// A function that returns the nodes that must give up their vote or leave the quorum.
pub type WhoLeaves = Box<dyn Fn() -> Leaving + Send + Sync>;

/// The reason why a node could not join or create a quorum.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    /// The quorum listener failed to start.
    #[error("cannot start the quorum listener: {0}")]
    Listen(#[from] ottla_net::StartError),
    /// The node's identity could not be stored: the disk belongs to another cluster or is not
    /// mounted, or a write failed.
    #[error("{0}")]
    Bind(#[source] Box<dyn Error + Send + Sync>),
    /// The Raft node failed to start.
    #[error("cannot start the metadata quorum: {0}")]
    Start(#[from] ottla_raft::StartError),
    /// The quorum's log is missing, but the disk still identifies this node as a voter. If the node
    /// started with an empty log, it could contradict its earlier votes and acknowledgements.
    #[error(
        "{dir} held this node's part of the quorum's log, which is gone, and with it the topics' names and settings: run \
         `ottla quorum recover` with this node's flags, after restoring a backup of it if you have one. A node copies it from \
         other nodes only if it has --join, or if --peers names at least three"
    )]
    LogLost {
        /// The directory that held the log.
        dir: PathBuf,
    },
    /// The log or the snapshot is damaged, and there are too few other nodes to copy the metadata
    /// from.
    #[error(
        "{damage}. Changes to topics, settings and users that were stored there are lost; the partitions' records are not \
         affected. Run `ottla quorum recover --dry-run` with this node's flags to see what can be saved from {dir}, or \
         from a backup or another node's copy of it"
    )]
    LogDamaged {
        /// The quorum's directory.
        dir: PathBuf,
        /// The error that says which file is damaged, and how.
        damage: ottla_raft::StartError,
    },
    /// The quorum's files are damaged, and rebuilding them or moving them aside has failed.
    #[error("cannot repair the quorum's log in {dir}: {source}")]
    Repair {
        /// The quorum's directory.
        dir: PathBuf,
        /// The file system's error.
        source: std::io::Error,
    },
    /// A node without peers has a quorum log, but its `meta.properties` has no cluster id.
    #[error(
        "{dir} holds the log of a cluster whose id is lost, because meta.properties beside it is missing or incomplete and has \
         no copy: restore meta.properties from a backup"
    )]
    IdentityLost {
        /// The quorum's directory.
        dir: PathBuf,
    },
    /// A node without peers has partition data, but lacks the quorum's log, which maps that data to
    /// topics.
    #[error(
        "{dir} is new, and the other data directories belong to a cluster whose quorum's log is not there: check \
         that its disk is mounted, list the --data directories in their original order, or set metadata.log.dir to the directory \
         that holds the log. If that disk is lost for good, run `ottla quorum recover --adopt-all` with this node's flags"
    )]
    LogElsewhere {
        /// The directory in which the log was expected.
        dir: PathBuf,
    },
    /// The quorum's directory could not be read.
    #[error("cannot look for the quorum's log in {dir}: {source}")]
    Look {
        /// The quorum's directory.
        dir: PathBuf,
        /// The file system's error.
        source: std::io::Error,
    },
    /// The first start after `ottla import kafka` or `ottla cluster restore` failed.
    #[error("cannot start the imported or restored cluster from {path}: {source}")]
    Imported {
        /// The file with the imported metadata.
        path: PathBuf,
        /// The cause of the failure.
        source: std::io::Error,
    },
    /// The quorum could not be initialized, for example because another node had already done so.
    #[error("cannot initialize the metadata quorum: {0}")]
    Initialize(#[from] InitializeError),
    /// Raft had a fatal error during the node's startup.
    #[error("the metadata quorum stopped: {0}")]
    Fatal(#[from] ottla_raft::Fatal),
    /// A node without peers has partition logs, but no metadata that describe them.
    #[error(
        "the data directories hold partitions, but {dir} lacks the cluster's metadata, so this node does not start as a new, \
         empty cluster. List the directory that contains `raft` first in --data again, and check that its disk is mounted. \
         To move it, copy that whole directory (see docs/cluster.md). If it is lost for good, run `ottla quorum recover \
         --adopt-all` with this node's flags"
    )]
    MetadataLost {
        /// The directory in which the quorum's log was expected.
        dir: PathBuf,
    },
    /// A node without peers has neither partitions nor metadata, but its directory has belonged to
    /// a cluster that was created elsewhere.
    #[error(
        "the data directory belongs to a cluster, but {dir} lacks that cluster's metadata, so this node does not start as a \
         new, empty cluster. List the directory that holds the metadata first in --data again, and check that its disk is \
         mounted. If the cluster has other nodes, give --peers or --join. To create a new cluster, use an empty directory"
    )]
    FoundedElsewhere {
        /// The directory in which the quorum's log was expected.
        dir: PathBuf,
    },
}

/// This node's running member of the quorum, with its listener and background tasks.
#[derive(Debug)]
pub struct QuorumMember {
    /// The replicated log.
    pub raft: Raft,
    /// The cluster's id.
    pub cluster: Uuid,
    /// The quorum listener also receives broker-to-broker calls. The node uses this handle to
    /// register the handler for those calls.
    pub door: BrokerDoor,
    server: Option<Server>,
    pub handles: MemberHandles,
    tasks: Vec<JoinHandle<()>>,
}

/// The parts of a [`QuorumMember`] that only the node uses.
#[derive(Clone, Debug)]
pub struct MemberHandles {
    /// The members whose stored addresses are no longer in `--peers`.
    pub left_behind: MembersWithNewAddress,
    /// The id that all members of this quorum share: at first the cluster id, and a new id after
    /// each recovery, restore or import.
    pub quorum: Uuid,
    pub handle: QuorumHandle,
    pub admission: watch::Receiver<AdmissionStatus>,
}

impl QuorumMember {
    /// Finds the quorum that this node belongs to, or creates one. Returns as soon as the cluster
    /// is known, which may be before it has a leader. Must be called within a runtime that lives as
    /// long as the node.
    ///
    /// With `join_client` the node can ask to join an existing cluster, and with `registry` it
    /// admits other nodes.
    ///
    /// # Errors
    /// See [`QuorumError`]. Unreachable or misconfigured peers cause no error: the node logs the
    /// problem and waits.
    pub async fn start(
        config: QuorumConfig,
        listener: Option<Listener>,
        machine: impl StateMachine,
        (roster, join_client, registry): (AddressRoster, JoinClient, Option<NodeRegistry>),
    ) -> Result<Self, QuorumError> {
        if let Some(address) = join_client
            .address
            .clone()
            .filter(|_| config.peers.is_empty())
        {
            roster.set_own_address(address);
        }
        let me = Hello {
            incarnation: config.identity.incarnation(),
            node: config.node,
            directory: config.identity.voter().unwrap_or(config.directory),
            cluster: config.identity.cluster(),
            // `Elsewhere` means that this node once had a Raft log in another directory. So the cluster
            // already has a quorum, which must not be initialized again.
            is_initialized: config.identity.quorum_log() == QuorumLog::Elsewhere,
            peers: PeersDigest::of(&config.peers),
        };
        let listener_state = ListenerState::new(me, roster.clone());
        let limits = listener_config(config.policy.clone());
        let connection_factory =
            listener::QuorumConnectionFactory(listener_state.clone(), config.policy.clone());
        let serve = |listener| {
            Server::start_guarded(listener, &limits, LISTENER_LIMITS, &connection_factory)
        };
        let server = listener.map(serve).transpose()?;
        let peer_poller = PeerPoller {
            peers: config.peers.clone(),
            connections: Peers::with_roster(roster, &config.dialling),
            listener_state: listener_state.clone(),
        };
        let mut startup = QuorumStartup {
            config,
            listener_state,
            peer_poller,
            seeds: join_client.seeds.clone(),
            raft: None,
            must_join: false,
        };
        let raft = startup.run(machine).await?;
        let me = startup.listener_state.hello();
        let left_behind = MembersWithNewAddress::find(
            &raft,
            &startup.peer_poller,
            join_client.address.as_deref(),
        );
        let would_found = startup.is_standalone();
        let has_registry = registry.is_some();
        let manager = MembershipManager::new(
            raft.clone(),
            startup.peer_poller,
            startup.config.leaving,
            registry,
        );
        startup.listener_state.set_membership_manager(&manager);
        let (admitted, admission) = watch::channel(AdmissionStatus::Pending);
        task::spawn(membership::log_leader_changes(raft.clone()));
        let mut tasks = vec![task::spawn(majority::warn_about_lost_majority(
            raft.clone(),
        ))];
        if server.is_some() {
            tasks.push(task::spawn(manager.clone().run()));
            let named = join_client.seeds.iter().chain(&manager.peer_poller.peers);
            tasks.extend(named.map(|it| {
                task::spawn(following::announce_cluster_to_non_member(
                    manager.clone(),
                    it.address(),
                ))
            }));
            tasks.push(task::spawn(following::follow_membership_changes(
                manager.clone(),
                startup.config.identity,
                would_found,
            )));
            tasks.extend(
                has_registry.then(|| {
                    task::spawn(join_client.maintain_membership(manager.clone(), admitted))
                }),
            );
        } else {
            tasks.push(task::spawn(following::warn_of_missing_listener(
                raft.clone(),
            )));
        }
        Ok(Self {
            raft,
            cluster: me.cluster.unwrap_or_default(),
            door: BrokerDoor(startup.listener_state),
            server,
            handles: MemberHandles {
                left_behind,
                quorum: me.quorum_id().unwrap_or_default(),
                handle: QuorumHandle(manager),
                admission,
            },
            tasks,
        })
    }

    /// Stops this node's Raft member and the quorum listener. The Raft log is durable when this
    /// returns.
    pub async fn stop(self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        self.raft.shutdown().await;
        if let Some(server) = self.server {
            // Waiting for the server's threads blocks, so do it outside the runtime.
            let ended = tokio::task::spawn_blocking(move || server.stop()).await;
            if ended.is_err() {
                tracing::error!("the quorum listener panicked");
            }
        }
        self.door.drop_service();
    }
}

/// Polls the nodes of `--peers` by exchanging `Hello` messages, in which each node reports its id,
/// its disk and its cluster.
struct PeerPoller {
    peers: Vec<Peer>,
    connections: Peers,
    listener_state: ListenerState,
}

impl PeerPoller {
    /// Requests a `Hello` from all peers concurrently. A peer that is listed with this node's id is
    /// not called: the local `Hello` is used. If an entry of `--peers` gives only an address, this
    /// also records the id of the node that answered there.
    async fn request_hellos(&self) -> Vec<PeerResponse> {
        let me = self.listener_state.hello();
        let mut calls = tokio::task::JoinSet::new();
        for (at, peer) in self.peers.iter().cloned().enumerate() {
            let peers = self.connections.clone();
            calls.spawn(async move {
                let hello = match peer.id {
                    Some(id) if id == me.node => Ok(me),
                    _ => peers.exchange_hellos(peer.address(), &me).await,
                };
                match &hello {
                    Ok(hello) if peer.id.is_none() => {
                        peers.record_peer_address(node_id(hello.node), &peer.address());
                        if (hello.node, hello.directory) == (me.node, me.directory) {
                            peers.roster().set_own_address(peer.address());
                        }
                    }
                    Ok(_) => {}
                    Err(error) => tracing::debug!(%peer, %error, "a peer did not answer"),
                }
                let hello = hello.ok();
                (at, PeerResponse { peer, hello })
            });
        }
        let mut responses = calls.join_all().await;
        responses.sort_by_key(|(at, _)| *at);
        responses
            .into_iter()
            .map(|(_, response)| response)
            .collect()
    }
}

/// The state of a starting node while it finds or creates its quorum.
struct QuorumStartup {
    config: QuorumConfig,
    listener_state: ListenerState,
    peer_poller: PeerPoller,
    /// The addresses of `--join`.
    seeds: Vec<Peer>,
    raft: Option<Raft>,
    /// Whether a quorum must exist already, because this node has partition logs that no import or
    /// restore has brought.
    must_join: bool,
}

impl QuorumStartup {
    async fn run(&mut self, machine: impl StateMachine) -> Result<Raft, QuorumError> {
        let mut machine = Some(machine);
        let mut warning = ThrottledWarning::default();
        let me = self.listener_state.hello();
        let is_alone = self.is_standalone();
        let dir = self.config.log_dir.clone();
        if me.is_initialized && is_alone {
            return Err(QuorumError::LogElsewhere { dir });
        }
        let is_imported = me.cluster.is_some()
            && me.incarnation.is_some()
            && self.bootstrap_after_import().await?;
        self.must_join = self.config.identity.has_partition_logs() && !is_imported;
        if let Some(cluster) = me.cluster {
            self.handle_damaged_log().await?;
            if is_alone && !self.has_log()? {
                self.refuse_second_history()?;
            }
            let raft = self
                .start_raft(cluster, me.incarnation, &mut machine)
                .await?;
            if raft.is_initialized().await? {
                return Ok(raft);
            }
            let has_lost_log = me.is_initialized || self.config.identity.voter().is_some();
            match (has_lost_log, is_alone) {
                (true, true) => return Err(QuorumError::LogLost { dir }),
                (true, false) => return Ok(raft),
                (false, _) => {}
            }
        } else if is_alone && self.has_log()? {
            return Err(QuorumError::IdentityLost { dir });
        }
        if is_alone {
            self.refuse_second_history()?;
        }
        if self.must_join {
            self.listener_state.set_initialized();
        }
        if !self.seeds.is_empty() {
            return self.join(&self.seeds.clone(), &mut machine).await;
        }
        let started = tokio::time::Instant::now();
        loop {
            let is_early =
                !self.peer_poller.peers.is_empty() && started.elapsed() < CLUSTER_CREATION_DELAY;
            let (responses, step) = self.next_bootstrap_step().await;
            match step {
                BootstrapStep::Initialize { .. } if is_early => {
                    tokio::time::sleep(PEER_POLL_INTERVAL).await;
                }
                BootstrapStep::Wait(reason) => {
                    warning.warn(reason.to_string());
                    tokio::time::sleep(PEER_POLL_INTERVAL).await;
                }
                // A peer reports an incarnation id, which a cluster has only after a quorum
                // recovery, a restore or an import. The peer's id may be outdated if the peer
                // missed a later recovery, so `join` asks the quorum's leader for the current one.
                BootstrapStep::Join { .. }
                    if responses
                        .iter()
                        .any(|it| it.hello.is_some_and(|it| it.incarnation.is_some())) =>
                {
                    return self
                        .join(&self.peer_poller.peers.clone(), &mut machine)
                        .await;
                }
                BootstrapStep::Join { cluster } => {
                    tracing::info!(cluster = %ottla_storage::LogId::new(cluster), "joining the quorum of an existing cluster");
                    return self.start_raft(cluster, None, &mut machine).await;
                }
                BootstrapStep::Initialize { cluster, members } => {
                    let founded = self.config.identity.found_cluster(cluster);
                    let cluster = founded.map_err(QuorumError::Bind)?;
                    let raft = self.start_raft(cluster, None, &mut machine).await?;
                    let members = members.into_iter().map(|(node, initial_voter)| {
                        let member = raft_member(initial_voter.directory, initial_voter.address);
                        (node_id(node), member)
                    });
                    raft.initialize(members.collect_tree()).await?;
                    return Ok(raft);
                }
            }
        }
    }

    /// Fails unless a single node without metadata may create a quorum. It may do so on new
    /// directories, and after its own first start was interrupted (invariant Q5).
    fn refuse_second_history(&self) -> Result<(), QuorumError> {
        let identity = &self.config.identity;
        let dir = self.config.log_dir.clone();
        if self.must_join {
            Err(QuorumError::MetadataLost { dir })
        } else if identity.cluster().is_some() && !identity.is_founder() {
            Err(QuorumError::FoundedElsewhere { dir })
        } else {
            Ok(())
        }
    }

    /// Requests a `Hello` from all peers, and decides from the responses whether this node waits,
    /// joins a cluster or creates a cluster.
    async fn next_bootstrap_step(&self) -> (Vec<PeerResponse>, BootstrapStep) {
        let responses = self.peer_poller.request_hellos().await;
        if let Some(peers) = bootstrap::fill_in_peer_ids(&responses) {
            self.listener_state
                .set_peers_digest(PeersDigest::of(&peers));
        }
        let step = match (
            bootstrap::decide_next_step(&self.listener_state.hello(), &responses),
            self.listener_state.member_that_called_recently(),
        ) {
            (
                BootstrapStep::Initialize { .. }
                | BootstrapStep::Wait(
                    WaitReason::Silent(_) | WaitReason::Unnamed(_) | WaitReason::Lowest(_),
                ),
                Some((node, address)),
            ) => BootstrapStep::Wait(WaitReason::Called(node, address)),
            (step, _) => step,
        };
        (responses, self.postpone_if_ambiguous(step).await)
    }

    fn is_standalone(&self) -> bool {
        is_standalone(&self.seeds, &self.peer_poller.peers)
    }

    /// Waits until a leader of this node's own cluster answers at the addresses of `--join`.
    async fn await_leader_at_join_addresses(&self) {
        let me = self.listener_state.hello();
        let connections = &self.peer_poller.connections;
        joining::await_join_decision(connections, &self.seeds, Some(&me), &JoinRequest::Cluster)
            .await;
    }

    /// Asks the nodes in `seeds` for the quorum's leader, and retries until the leader is found.
    /// Then stores that leader's cluster id on disk and starts the Raft node.
    async fn join(
        &mut self,
        seeds: &[Peer],
        machine: &mut Option<impl StateMachine>,
    ) -> Result<Raft, QuorumError> {
        let me = self.listener_state.hello();
        let me = Some(&me).filter(|me| me.cluster.is_some());
        let found = joining::await_join_decision(
            &self.peer_poller.connections,
            seeds,
            me,
            &JoinRequest::Cluster,
        )
        .await;
        self.peer_poller
            .connections
            .roster()
            .set_reported_voters(found.voters);
        tracing::info!(cluster = %found.cluster, "joining the quorum of an existing cluster");
        self.start_raft(found.cluster, found.incarnation, machine)
            .await
    }

    /// Returns `step`, but turns `Initialize` into `Wait` if a peer without a configured id has a
    /// host name with several addresses. A different machine could answer each call to such a peer.
    async fn postpone_if_ambiguous(&self, step: BootstrapStep) -> BootstrapStep {
        if matches!(step, BootstrapStep::Initialize { .. }) {
            for peer in self
                .peer_poller
                .peers
                .iter()
                .filter(|peer| peer.id.is_none())
            {
                if has_several_addresses(peer).await {
                    return BootstrapStep::Wait(WaitReason::Ambiguous(peer.clone()));
                }
            }
        }
        step
    }

    /// Stores the cluster id on disk and starts the Raft node. If the Raft node is already running,
    /// only returns its handle.
    async fn start_raft(
        &mut self,
        cluster: Uuid,
        incarnation: Option<Uuid>,
        machine: &mut Option<impl StateMachine>,
    ) -> Result<Raft, QuorumError> {
        if let Some(raft) = &self.raft {
            return Ok(raft.clone());
        }
        let identity = &self.config.identity;
        if incarnation.or_else(|| identity.incarnation()).is_some() {
            identity
                .set_incarnation(incarnation)
                .map_err(QuorumError::Bind)?;
        }
        identity.bind(cluster).map_err(QuorumError::Bind)?;
        let config = RaftConfig::new(
            ClusterId(*incarnation.unwrap_or(cluster).as_bytes()),
            node_id(self.config.node),
            DirectoryId(*self.listener_state.hello().directory.as_bytes()),
        );
        let disk = self.config.disk.clone();
        let dir = self.config.log_dir.clone();
        let machine = machine.take();
        let machine = machine.ok_or(ottla_raft::StartError::Config("started twice"))?;
        let raft = Raft::start(
            config,
            disk,
            dir,
            Arc::new(self.peer_poller.connections.clone()),
            machine,
        )
        .await?;
        // Durably note that this disk holds a Raft log, before answering any Raft call. If the log
        // is missing at a later start, the note shows that the node may have lost votes or entries.
        self.config
            .identity
            .note_quorum_log()
            .map_err(QuorumError::Bind)?;
        self.listener_state.set_cluster(cluster, incarnation);
        let lacks_metadata = self.must_join && !raft.is_initialized().await?;
        if lacks_metadata || self.config.identity.voter().is_some() {
            // A node stores a voter id only after it has lost its quorum log, so in both cases the
            // quorum must already exist. Tell the peers so. Otherwise they could create the cluster
            // a second time if all nodes have lost their logs.
            self.listener_state.set_initialized();
        }
        if lacks_metadata {
            task::spawn(warn_until_metadata_arrive(raft.clone()));
        }
        self.peer_poller
            .connections
            .roster()
            .update_from_membership(&raft.metrics());
        self.listener_state.set_raft(raft.clone());
        self.raft = Some(raft.clone());
        Ok(raft)
    }
}

/// Whether a node is configured to run alone: it has no `--join`, and `--peers` has at most one
/// entry.
pub fn is_standalone(join: &[Peer], peers: &[Peer]) -> bool {
    join.is_empty() && peers.len() < 2
}

/// Tells the operator how to go on while no leader calls a node that has lost its metadata.
async fn warn_until_metadata_arrive(raft: Raft) {
    tokio::time::sleep(METADATA_ARRIVAL_PATIENCE).await;
    while matches!(raft.is_initialized().await, Ok(false)) {
        tracing::warn!("{}", WaitReason::MetadataLost);
        tokio::time::sleep(WARNING_INTERVAL).await;
    }
}

/// Whether the peer's name resolves to several IPv4 or several IPv6 addresses, as the name of a
/// load-balanced service does.
async fn has_several_addresses(peer: &Peer) -> bool {
    let Ok(found) = tokio::net::lookup_host((peer.host.as_str(), peer.port)).await else {
        return false;
    };
    let (four, six): (BTreeSet<IpAddr>, BTreeSet<IpAddr>) =
        found.map(|address| address.ip()).partition(IpAddr::is_ipv4);
    four.len().max(six.len()) > 1
}

/// Logs why a node is waiting. An unchanged message is repeated only after `WARNING_INTERVAL`.
#[derive(Default)]
struct ThrottledWarning {
    last: Option<(String, tokio::time::Instant)>,
}

impl ThrottledWarning {
    fn warn(&mut self, reason: String) {
        let now = tokio::time::Instant::now();
        let is_logged = |(last, at): &(String, tokio::time::Instant)| {
            *last == reason && now.duration_since(*at) < WARNING_INTERVAL
        };
        if !self.last.as_ref().is_some_and(is_logged) {
            tracing::warn!("{reason}");
            self.last = Some((reason, now));
        }
    }
}

/// The entry of the membership for the node that has this directory and quorum address.
pub fn raft_member(directory: Uuid, address: String) -> Member {
    Member {
        directory: DirectoryId(*directory.as_bytes()),
        address,
    }
}

/// The inverse of [`node_id`].
pub fn broker_id(node: NodeId) -> Option<BrokerId> {
    BrokerId::from_wire(node.0.try_into().ok()?)
}

/// Looks up another broker's quorum address and directory id in the membership.
pub fn peer_of(broker: &ottla_broker::Broker, other: BrokerId) -> Option<ottla_raft::Peer> {
    find_raft_peer(broker.admin.quorum.metrics(), other)
}

/// Looks up a node among the voters and observers.
pub fn find_raft_peer(
    mut quorum: ottla_raft::Metrics,
    other: BrokerId,
) -> Option<ottla_raft::Peer> {
    let id = node_id(other);
    let member = quorum
        .voters
        .remove(&id)
        .or_else(|| quorum.observers.remove(&id))?;
    Some(ottla_raft::Peer { id, member })
}

fn listener_config(policy: Arc<Policy>) -> ListenerConfig {
    ListenerConfig {
        policy,
        core_count: 1,
        // Set no fixed limit on connections, because leaked connections could reach it and lock
        // other nodes out. The number of available file descriptors still limits them.
        quota: Arc::new(ConnectionQuota::new(usize::MAX, usize::MAX)),
        in_flight_bytes: IN_FLIGHT_BYTES_MAX,
        connection: ConnectionLimits {
            frame_bytes: FRAME_BYTES_MAX,
            in_flight_count: 16,
            in_flight_bytes: IN_FLIGHT_BYTES_MAX,
            idle: Duration::MAX,
        },
        grace: SHUTDOWN_GRACE,
    }
}
