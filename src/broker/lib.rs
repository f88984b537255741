//! The broker, which serves the Kafka requests of clients and of other nodes.
//!
//! `net` passes in a request frame, `dispatch` finds the handler, and the handler calls a replica,
//! a coordinator or the controller. A request that has to wait normally stays on the thread that
//! received it.
//!
//! The public items of this crate are meant only for ottla's other crates and for tests.

pub mod aborted;
pub mod activity;
pub mod apply;
pub mod backlog;
mod client_memory;
pub mod client_metrics;
pub mod control;
pub mod duty;
pub mod fetch_session;
pub mod findings;
pub mod handler;
pub mod mirrors;
pub mod peers;
mod problems;
pub mod registry;
pub mod remote;
pub mod request;
pub mod schedules;
mod share;
pub mod threads;
pub mod transactions;
pub mod upkeep;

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
use ottla_telemetry::problems::Problem;
use tokio::sync::{Semaphore, watch};

use self::control::admin::Admin;
use self::control::contact::Contact;
use self::control::recently_live::RecentlyLiveBrokers;
use self::control::vouch::Pulses;
use self::control::{deposed, outages};
use self::request::metrics::Metrics;
use self::request::quota::Quotas;
use self::threads::cold_reads::DiskReadPool;
use self::threads::long_requests::LongRequestPool;
use self::threads::purgatory::Purgatory;
use self::threads::thread_pool::WorkerPools;
use self::upkeep::{repair, scrub};
use activity::Activity;
use client_metrics::ClientMetrics;
use fetch_session::{LastFetchCacheBudget, SessionCache};
use peers::Peers;

pub(crate) use self::request::error_code::ToErrorCode;
pub use ottla_net::reply;

/// The most fetches that can wait in the purgatory at once.
const PARKED_FETCHES_MAX: usize = 100_000;

/// The state that all requests share. Each node has one instance, which all its threads use.
#[derive(Debug)]
pub struct Broker {
    /// This node's id.
    pub id: BrokerId,
    /// The configuration with which the node was started.
    pub config: NodeConfig,
    /// The current values of the settings that can change at run time.
    pub live: watch::Sender<LiveConfig>,
    /// The cluster's metadata.
    pub metadata: Publisher,
    /// Access to the controller, for requests that change metadata.
    pub admin: Admin,
    /// The partitions that this broker holds.
    pub replicas: Arc<Replicas>,
    /// The group coordinators, one for each `__consumer_offsets` partition that this broker leads.
    pub coordinators: Coordinators<GroupMachine>,
    /// The transaction coordinators, one for each `__transaction_state` partition that this broker
    /// leads.
    pub transactions: Coordinators<TransactionMachine>,
    /// The connections to other brokers. The node sets this during startup.
    pub peers: OnceLock<Box<dyn Peers>>,
    /// Limits the rate at which this broker sends records to followers that are not in sync.
    pub leader_throttle: Arc<Throttle>,
    /// Limits the rate at which this broker fetches records for its replicas that are not in sync.
    pub follower_throttle: Arc<Throttle>,
    /// Counts and limits the fetches that are waiting for records.
    pub purgatory: Arc<Purgatory>,
    /// Shows whether the threads that serve connections are still making progress.
    pub pulses: Pulses,
    /// Tracks contact with the controller and other nodes, to decide whether this broker may still
    /// act as its partitions' leader.
    pub contact: Contact,
    /// The recorded jumps of the wall clock. Time that the clock has skipped does not count towards
    /// the age of a backup.
    pub clock_jumps: watch::Sender<ottla_telemetry::clock::Jumps>,
    /// Authentication, authorization and the audit log.
    pub security: Arc<Security>,
    /// Request counts and latencies.
    pub metrics: Metrics,
    /// The number of requests and bytes of each client.
    pub callers: Arc<Callers>,
    /// The monitor, which computes rates and lag for `ottla top`.
    pub activity: OnceLock<Weak<dyn Activity>>,
    /// The channel to the task that runs mirrors. The node sets this during startup.
    pub mirrors: OnceLock<tokio::sync::mpsc::Sender<mirrors::Call>>,
    /// The channel for asking a mirror's source cluster for the records that a damaged mirrored log
    /// has lost.
    loans: OnceLock<tokio::sync::mpsc::Sender<repair::Loan>>,
    /// Access to the records that are only in the object store.
    pub remote: Arc<remote::Remote>,
    marker_pauses: OnceLock<tokio::sync::mpsc::Sender<transactions::MarkerPauseRequest>>,
    /// The latest metadata version that has been applied to this broker's replicas.
    pub applied: watch::Sender<ImageVersion>,
    /// This process's broker epoch, once it has registered.
    pub registration: watch::Sender<Option<BrokerEpoch>>,
    /// The clients' usage of their quotas.
    pub quotas: Quotas,
    /// The metrics that clients push.
    pub client_metrics: ClientMetrics,
    /// The state of the partitions of schedule topics that this broker leads.
    pub schedules: Arc<schedules::Board>,
    sessions: Mutex<SessionCache>,
    deposals: Mutex<deposed::Deposals>,
    last_fetches: LastFetchCacheBudget,
    shares: share::ShareGroupsState,
    schemas: registry::SchemaRegistryState,
    worker_pools: WorkerPools,
    disk_reads: DiskReadPool,
    long_requests: LongRequestPool,
    backlog_lookups: Arc<Semaphore>,
    recently_live: RecentlyLiveBrokers,
    all_topics: handler::topics::metadata::AllTopicsCache,
    lost_ranges: repair::LostRanges,
    scrubber: scrub::Scrubber,
    problem_checks: Mutex<problems::ProblemCheckState>,
    stray_sizes: problems::strays::StraySizes,
    outages: Mutex<outages::Cached>,
    /// The problem to report for each internal topic whose creation has failed.
    missing_topics: Mutex<BTreeMap<&'static str, Problem>>,
}

impl Broker {
    /// Creates the broker. Metadata changes are not applied to `replicas` until the caller starts
    /// [`apply::run`].
    pub fn new(
        config: NodeConfig,
        metadata: Publisher,
        admin: Admin,
        replicas: Arc<Replicas>,
        security: Arc<Security>,
    ) -> Self {
        let registration = admin.broker_epoch_sender();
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
        client_memory::set_limit(&replicas, &config.live);
        Self {
            leader_throttle: throttle(config.live.leader_rate),
            follower_throttle: throttle(config.live.follower_rate),
            remote: Arc::new(remote::Remote::new(metadata.clone())),
            marker_pauses: OnceLock::new(),
            schemas: registry::SchemaRegistryState::new(config.node_id, replicas.clone()),
            problem_checks: problems::ProblemCheckState::new(&replicas.counters().problems),
            missing_topics: Mutex::default(),
            stray_sizes: problems::strays::StraySizes::default(),
            outages: Mutex::default(),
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
            contact,
            clock_jumps: watch::Sender::default(),

            applied: watch::Sender::new(ImageVersion::default()),
            registration,
            sessions: Mutex::new(SessionCache::new(session_count)),
            deposals: Mutex::default(),
            last_fetches: LastFetchCacheBudget::default(),
            schedules: Arc::default(),
            shares: share::ShareGroupsState::default(),
            worker_pools: WorkerPools::default(),
            disk_reads: DiskReadPool::default(),
            long_requests: LongRequestPool::default(),
            backlog_lookups: Arc::new(Semaphore::new(backlog::CONCURRENT_LOOKUPS_MAX)),
            recently_live: RecentlyLiveBrokers::default(),
            all_topics: handler::topics::metadata::AllTopicsCache::default(),
            lost_ranges: repair::LostRanges::default(),
            scrubber: scrub::Scrubber::default(),
        }
    }

    /// The number of cached fetch sessions.
    pub fn fetch_session_count(&self) -> usize {
        self.sessions.lock().len()
    }

    /// Records that the controller has answered a call sent at `sent`. This is for nodes that send
    /// no broker heartbeats.
    pub fn heard_controller(&self, sent: ottla_storage::time::MonoMillis) {
        self.contact.record_confirmed_unfenced(sent);
    }

    /// Whether this node has heard from the controller within the session timeout. Also `true`
    /// before the first contact.
    ///
    /// For a broker, only a heartbeat response counts as contact, and only if it reports the broker
    /// as unfenced. A node that is not a broker records its contacts with `heard_controller`.
    pub fn has_controller(&self) -> bool {
        self.contact.has_controller(ottla_telemetry::clock::mono())
    }

    /// Records that another node sees this broker as fenced at metadata `version`, so this broker
    /// may have lost its leaderships. The report is ignored if the local metadata have reached
    /// `version`, or already show this broker as fenced or unregistered.
    pub fn heard_of_fence(&self, version: ImageVersion) {
        let image = self.metadata.load();
        let registration = image.brokers().find(self.id);
        let is_news = version > image.version() && registration.is_some_and(|it| !it.is_fenced);
        if is_news {
            self.contact.record_fenced_in_version(version);
        }
    }

    /// Records the version of another node's metadata. Only a node that still gets new metadata can
    /// take over this broker's partitions.
    pub fn heard_of_metadata(&self, node: BrokerId, version: ImageVersion) {
        self.deposals.lock().record_version(node, version);
        self.update_deposals();
    }

    fn update_deposals(&self) {
        self.deposals.lock().update(self);
    }

    /// Returns the quorum's last known leader, but only with recent evidence that a majority of the
    /// voters still follows it.
    ///
    /// On the leader, the evidence is the voters' responses. Other nodes rely on `has_controller`,
    /// because the controller checks its own leadership with a majority before it answers them.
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

    /// This process's broker epoch, or `None` before the registration. The epoch changes if the
    /// broker has to register again.
    pub fn epoch(&self) -> Option<BrokerEpoch> {
        *self.registration.borrow()
    }
}
