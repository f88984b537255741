//! What this node answers to its clients.
//!
//! A frame comes in from `net`, `dispatch` finds its handler, and a handler asks a replica or the
//! controller. What a request waits for is bounded, and it waits on the core that it came to.
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod activity;
pub mod admin;
mod admin_error;
pub mod alter_partition;
pub mod apply;
mod aside;
pub mod assign_replicas;
mod audit;
pub mod authorize;
pub mod backlog;
pub mod client_metrics;
mod cold_reads;
pub mod compaction_floor;
pub mod contact;
pub mod context;
pub mod controller_channel;
pub mod controller_service;
mod cordon;
pub mod core;
pub mod dispatch;
mod error_code;
pub mod fetch_session;
pub mod handler;
mod housekeeping;
pub mod kept_topics;
pub mod lifecycle;
pub mod members;
pub mod metrics;
pub mod mirrors;
mod partitions;
pub mod pauses;
pub mod peers;
mod problems;
pub mod purgatory;
pub mod quota;
mod read_only;
mod recently_live;
pub mod registry;
mod rehearsal;
pub mod relay;
pub mod remote;
pub mod repair;
pub mod scrub;
mod share;
mod timer;
pub mod transactions;
pub mod unclean_recovery;
pub mod vouch;
mod wait;
mod workers;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use ottla_config::{LiveConfig, NodeConfig};
use ottla_coordinator::{Coordinators, GroupMachine, TransactionMachine};
use ottla_metadata::{BrokerEpoch, BrokerId, ImageVersion, Publisher};
use ottla_platform::sync::Mutex;
use ottla_replica::Replicas;
use ottla_replica::throttle::Throttle;
use ottla_security::Security;
use ottla_telemetry::callers::Callers;
use ottla_telemetry::holdings::Pool;
use ottla_telemetry::problems::Problem;
use tokio::sync::{Semaphore, watch};

use activity::Activity;
use admin::Admin;
use aside::Aside;
use client_metrics::ClientMetrics;
use cold_reads::ColdReads;
use contact::Contact;
use fetch_session::{Room, SessionCache};
use metrics::Metrics;
use pauses::Pauses;
use peers::Peers;
use purgatory::Purgatory;
use quota::Quotas;
use recently_live::RecentlyLive;
use vouch::Pulses;
use workers::Workers;

pub use error_code::ToErrorCode;
pub use ottla_net::reply;

/// Fetches that may wait at once.
const PARKED_FETCHES_MAX: usize = 100_000;

/// The handles that every request may need: one per node, shared by its cores.
#[derive(Debug)]
pub struct Broker {
    /// This node.
    pub id: BrokerId,
    /// What it was told at start.
    pub config: NodeConfig,
    /// Its settings that change while it runs.
    pub live: watch::Sender<LiveConfig>,
    /// What the cluster has agreed on.
    pub metadata: Publisher,
    /// The way to the controller, for requests that change metadata.
    pub admin: Admin,
    /// The partitions that this broker holds.
    pub replicas: Arc<Replicas>,
    /// The coordinators of the groups whose partitions of `__consumer_offsets` this broker leads.
    pub coordinators: Coordinators<GroupMachine>,
    /// The coordinators of the transactional ids whose partitions of `__transaction_state` this broker leads.
    pub transactions: Coordinators<TransactionMachine>,
    /// The way to other brokers, once the node has one.
    pub peers: OnceLock<Box<dyn Peers>>,
    /// What followers that are not in sync get from here.
    pub leader_throttle: Arc<Throttle>,
    /// What this broker fetches for replicas that are not in sync.
    pub follower_throttle: Arc<Throttle>,
    /// Where fetches wait.
    pub purgatory: Arc<Purgatory>,
    /// Whether the cores that serve clients still answer: see `vouch`.
    pub pulses: Pulses,
    /// Unused: see `contact`.
    pub pauses: Pauses,
    /// Whether this broker can trust its leaderships.
    pub contact: Contact,
    /// The time that the clock has jumped over, which does not count towards the age of a backup.
    pub clock_jumps: watch::Sender<ottla_telemetry::clock::Jumps>,
    /// Who may connect, and who may do what.
    pub security: Arc<Security>,
    /// Counts and times of requests.
    pub metrics: Metrics,
    /// Requests and bytes by client.
    pub callers: Arc<Callers>,
    /// Who computes rates and lag for `ottla top`.
    pub activity: OnceLock<Weak<dyn Activity>>,
    /// Where requests about mirrors go, once the node runs them.
    pub mirrors: OnceLock<tokio::sync::mpsc::Sender<mirrors::Call>>,
    /// Where repairs ask for the records of a mirror's source.
    loans: OnceLock<tokio::sync::mpsc::Sender<repair::Loan>>,
    /// The way to the records that only the object store has.
    pub remote: Arc<remote::Remote>,
    marker_holds: OnceLock<tokio::sync::mpsc::Sender<transactions::Hold>>,
    /// The version of the metadata that this broker's replicas have taken in.
    pub applied: watch::Sender<ImageVersion>,
    /// The registration of this process, once it has one.
    pub registration: watch::Sender<Option<BrokerEpoch>>,
    /// What clients have used of their quotas.
    pub quotas: Quotas,
    /// The metrics that clients push.
    pub client_metrics: ClientMetrics,
    sessions: Mutex<SessionCache>,
    last_fetches: Room,
    shares: share::Shares,
    schemas: registry::Schemas,
    workers: Workers,
    cold_reads: ColdReads,
    aside: Aside,
    backlog_lookups: Arc<Semaphore>,
    recently_live: RecentlyLive,
    all_topics: handler::metadata::AllTopics,
    losses: repair::Losses,
    scrubber: scrub::Scrubber,
    survey: Mutex<problems::Survey>,
    /// The internal topics whose creation has failed.
    missing_topics: Mutex<BTreeMap<&'static str, Problem>>,
}

impl Broker {
    /// The handles of a node whose replicas follow `metadata` once [`apply::run`] does.
    pub fn new(
        config: NodeConfig,
        metadata: Publisher,
        admin: Admin,
        replicas: Arc<Replicas>,
        security: Arc<Security>,
    ) -> Self {
        let registration = admin.registration();
        let contact = Contact::new(config.controller.session_timeout);
        let coordinators =
            Coordinators::new(config.node_id, config.group.clone(), replicas.clone());
        let transactions =
            Coordinators::new(config.node_id, config.transaction.clone(), replicas.clone());
        let session_count = usize::try_from(config.broker.fetch_sessions_max).unwrap_or(0);
        let throttle = |rate| {
            let throttle = Throttle::default();
            throttle.set(rate);
            throttle.cover_all_moves(config.live.is_balanced);
            Arc::new(throttle)
        };
        let moves = replicas.directory_moves();
        moves.set_rate(config.live.directory_rate);
        limit_client_state(&replicas, &config.live);
        Self {
            leader_throttle: throttle(config.live.leader_rate),
            follower_throttle: throttle(config.live.follower_rate),
            remote: Arc::new(remote::Remote::new(metadata.clone())),
            marker_holds: OnceLock::new(),
            schemas: registry::Schemas::new(config.node_id, replicas.clone()),
            survey: problems::Survey::new(&replicas.counters().problems),
            missing_topics: Mutex::default(),
            id: config.node_id,
            security,
            quotas: Quotas::new(config.quota),
            client_metrics: ClientMetrics::new(config.broker.telemetry_size_max),
            metrics: Metrics::new(config.live.slow_request_ms),
            live: watch::Sender::new(config.live.clone()),
            config,
            metadata,
            admin,
            replicas,
            coordinators,
            transactions,
            peers: OnceLock::new(),
            callers: Arc::default(),
            activity: OnceLock::new(),
            mirrors: OnceLock::new(),
            loans: OnceLock::new(),
            purgatory: Purgatory::new(PARKED_FETCHES_MAX),
            pulses: Pulses::default(),
            pauses: Pauses(()),
            contact,
            clock_jumps: watch::Sender::default(),

            applied: watch::Sender::new(ImageVersion::default()),
            registration,
            sessions: Mutex::new(SessionCache::new(session_count)),
            last_fetches: Room::default(),
            shares: share::Shares::default(),
            workers: Workers::default(),
            cold_reads: ColdReads::default(),
            aside: Aside::default(),
            backlog_lookups: Arc::new(Semaphore::new(backlog::LOOKUPS_MAX)),
            recently_live: RecentlyLive::default(),
            all_topics: handler::metadata::AllTopics::default(),
            losses: repair::Losses::default(),
            scrubber: scrub::Scrubber::default(),
        }
    }

    /// The incremental fetch sessions that are cached.
    pub fn fetch_session_count(&self) -> usize {
        self.sessions.lock().len()
    }

    /// Notes that the controller has answered a call that was sent at `sent`, on a node that sends no heartbeats as a broker.
    pub fn heard_controller(&self, sent: ottla_storage::time::MonoMillis) {
        self.contact.heard(sent);
    }

    /// Whether the controller has answered within the last session.
    pub fn has_controller(&self) -> bool {
        self.contact.has_controller(ottla_telemetry::clock::mono())
    }

    /// Notes that this broker is fenced in another node's metadata of this version. Others may then lead its partitions.
    pub fn heard_of_fence(&self, version: ImageVersion) {
        let image = self.metadata.load();
        let registration = image.brokers().find(self.id);
        let is_news = version > image.version() && registration.is_some_and(|it| !it.is_fenced);
        if is_news {
            self.contact.fenced_in(version);
        }
    }

    /// The leader of the quorum, if a majority of the voters has confirmed it recently. The readiness check and the metrics
    /// rely on this, and not on the leader that the node remembers.
    ///
    /// The leader counts the answers of the voters. Every other node relies on its heartbeats, which the controller answers
    /// only after a majority has confirmed it.
    pub fn confirmed_quorum_leader(&self) -> Option<ottla_raft::NodeId> {
        let quorum = self.admin.quorum.metrics();
        quorum.leader.filter(|leader| {
            if *leader == quorum.node {
                quorum.lost_majority().is_none()
            } else {
                self.has_controller()
            }
        })
    }

    /// The epoch of this process's registration, once it has one. It may change: a controller that lost it gives
    /// another one.
    pub fn epoch(&self) -> Option<BrokerEpoch> {
        *self.registration.borrow()
    }
}

/// Applies `client.state.max.bytes`.
fn limit_client_state(replicas: &Replicas, live: &LiveConfig) {
    // A failover brings the state of other nodes, which is never refused.
    let derived = || ottla_platform::memory::usable_bytes() / 4;
    let limit = live.client_state_bytes_max.unwrap_or_else(derived);
    replicas.counters().holdings.set_limit(Pool::Memory, limit);
}
