//! The static configuration of a node, parsed and checked once at start.

use std::path::PathBuf;
use std::time::Duration;

use ottla_metadata::BrokerId;

use crate::group::{
    Assignor, ConsumerGroupConfig, CoordinatorTopicConfig, GroupConfig, MigrationPolicy,
    WORK_AT_ONCE,
};
use crate::keys::key::{ConfigKey, NOT_ZERO};
use crate::keys::{broker_keys, remote_keys, security_keys, topic_keys};
use crate::listener::{conflict, parse_listeners, protocol_of};
use crate::membership::{ListenerFacts, MembershipConfig, Roles};
use crate::registry::RegistryConfig;
use crate::security::{ListenerSecurity, Listeners};
use crate::share::ShareGroupConfig;
use crate::transaction::TransactionConfig;
use crate::typed::Typed;
use crate::{
    ConfigError, Endpoint, HttpConfig, Layers, Listener, LiveConfig, Origin, Peer, RemoteConfig,
    SecurityConfig, SecurityProtocol, Sources, StaticConfig, cordon,
};

/// The name of the quorum's listener, unless `controller.listener.names` gives another.
const QUORUM_LISTENER: &str = "CONTROLLER";

/// A node's complete configuration at startup.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub node_id: BrokerId,
    /// The node's failure domain.
    pub rack: Option<String>,
    /// The client listeners.
    pub listeners: Vec<Listener>,
    /// The configured `advertised.listeners`. See [`NodeConfig::advertised_endpoints`].
    pub advertised: Vec<Listener>,
    /// The listener over which brokers replicate; empty on a node that is not a broker.
    pub inter_broker_listener: String,
    /// The quorum's listener, if one is among the listeners.
    pub quorum_listener: Option<Listener>,
    /// The listener for metrics and health, unless it is off.
    pub http: Option<HttpConfig>,
    /// The schema registry.
    pub registry: RegistryConfig,
    /// The initial members of the quorum. Empty for a node that runs alone or joins a cluster.
    pub peers: Vec<Peer>,
    /// Whether the node is a broker, a controller or both.
    pub roles: Roles,
    /// How the node joins a cluster.
    pub membership: MembershipConfig,
    /// The directory of the quorum's log.
    pub metadata_dir: PathBuf,
    /// How often changed metadata are written to a snapshot. With zero, only the number of entries
    /// triggers a snapshot.
    pub snapshot_interval: Duration,
    /// Connections and requests.
    pub network: NetworkConfig,
    /// Directories, flushing, retention.
    pub storage: StorageConfig,
    /// The object store for tiered topics and backups.
    pub remote: RemoteConfig,
    pub replica: ReplicaConfig,
    /// The handling of clients' requests.
    pub broker: BrokerConfig,
    /// Broker sessions and leader balancing.
    pub controller: ControllerConfig,
    /// Consumer groups.
    pub group: GroupConfig,
    pub transaction: TransactionConfig,
    /// TLS, logins and access rules.
    pub security: SecurityConfig,
    /// How long unused quota accumulates.
    pub quota: QuotaWindows,
    /// Initial values of the settings that can change at run time.
    pub live: LiveConfig,
    /// Every value as it was given, for `DescribeConfigs` and topic defaults.
    pub values: StaticConfig,
}

/// Limits of connections and requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkConfig {
    /// The largest request frame, in bytes.
    pub request_size_max: u32,
    /// A connection without a request for this long is closed. `None` means no timeout.
    pub idle_max: Option<Duration>,
    /// The kernel's queue of connections not yet accepted.
    pub listen_backlog: u32,
    /// The kernel's send buffer; `None` leaves it to the system.
    pub send_buffer_size: Option<u32>,
    /// The kernel's receive buffer; `None` leaves it to the system.
    pub receive_buffer_size: Option<u32>,
    /// The most request bytes in flight in the node; `None` derives it from memory.
    pub bytes_in_flight_max: Option<u64>,
    /// The number of data cores. `None` means one per CPU.
    pub cores: Option<u32>,
}

/// How long unused quota accumulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaWindows {
    /// A new client may use the quota of this much time in one burst.
    pub first: Duration,
    /// The accumulation time for byte rates and request time.
    pub saved: Duration,
    /// The accumulation time for controller mutations.
    pub mutations: Duration,
}

/// The data directories, and the settings for background work on them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageConfig {
    /// The data directories, at least one, none twice.
    pub dirs: Vec<PathBuf>,
    /// How often retention runs.
    pub retention_check_interval: Duration,
    /// When a disk operation is pending for this long, leaderships move away from its directory.
    pub stall: Duration,
    /// When a disk operation is pending for this long, its directory goes offline.
    pub failure_timeout: Duration,
    /// A partition with this many unsynced bytes is synced in the background.
    pub dirty_bytes_max: u64,
    /// A partition that has had unsynced bytes for this long is synced in the background.
    pub dirty_max: Duration,
    /// How many partitions of a directory are recovered concurrently.
    pub recovery_threads: u32,
    /// How often the broker looks for expired producer ids.
    pub producer_id_expiration_check_interval: Duration,
}

/// Replication between brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaConfig {
    /// A follower that hasn't caught up for this long leaves the ISR.
    pub lag_max: Duration,
    /// The most bytes that a follower requests per partition.
    pub fetch_size_max: u32,
    /// The most bytes that a follower requests per response.
    pub fetch_response_size_max: u32,
    /// The number of bytes that a follower's fetch waits for.
    pub fetch_size_min: u32,
    /// How long a follower's fetch waits.
    pub fetch_wait_max: Duration,
    /// The number of fetcher threads.
    pub fetcher_count: usize,
    /// How long a broker waits for another node's answer.
    pub request_timeout: Duration,
}

/// The only Kafka class that ottla supports in `replica.selector.class`.
const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The settings for handling clients' requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerConfig {
    /// Whether asking for a missing topic's metadata creates it.
    pub auto_create_topics: bool,
    /// Whether topics can be deleted.
    pub delete_topics: bool,
    /// The size limit of a fetch response, in bytes.
    pub fetch_size_max: u32,
    /// The most incremental fetch sessions that the broker keeps.
    pub fetch_sessions_max: u32,
    /// The size limit of one push of a client's metrics, in bytes.
    pub telemetry_size_max: u32,
    /// Whether consumers are directed to a replica in their rack, and may read from a follower.
    pub reads_nearby: bool,
    /// The most partitions in one `DescribeTopicPartitions` response.
    pub described_partitions_max: u32,
    /// The default number of partitions of a new topic.
    pub partitions_default: i32,
    /// The default replication factor of a new topic. `None` means min(3, brokers).
    pub replication_factor_default: Option<i16>,
}

/// The controller's settings for broker sessions and leader balancing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerConfig {
    /// A broker silent for this long is fenced.
    pub session_timeout: Duration,
    /// How often a broker sends a heartbeat.
    pub heartbeat_interval: Duration,
    /// Whether leaderships return to the preferred replicas automatically.
    pub rebalances_leaders: bool,
    /// How often the controller checks for leaderships to return.
    pub balance_interval: Duration,
}

impl NodeConfig {
    /// Reads, validates and parses the whole configuration.
    ///
    /// # Errors
    /// A source is unreadable, a key is unknown, or values are illegal or contradict each other.
    pub fn load(sources: &Sources) -> Result<Self, ConfigError> {
        let values = StaticConfig::read(sources)?;
        Self::from_static(values.clone()).map_err(|error| values.without_provided(error))
    }

    fn from_static(values: StaticConfig) -> Result<Self, ConfigError> {
        let typed = Typed(Layers::of_static(&values));
        let map = typed
            .text(broker_keys::LISTENER_SECURITY_PROTOCOL_MAP)
            .unwrap_or_default();
        let controller_names: Vec<String> = typed
            .items(broker_keys::CONTROLLER_LISTENER_NAMES)
            .iter()
            .map(|name| name.to_ascii_uppercase())
            .collect();
        // The usual name of a quorum listener needs no entry in the map.
        let map = format!("{map},{QUORUM_LISTENER}:PLAINTEXT");
        let given = typed.text(broker_keys::LISTENERS).unwrap_or_default();
        let (quorum, mut listeners): (Vec<Listener>, Vec<Listener>) =
            parse_listeners(broker_keys::LISTENERS, &given, &map)?
                .into_iter()
                .partition(|listener| controller_names.contains(&listener.name));
        let mut advertised = match typed.text(broker_keys::ADVERTISED_LISTENERS) {
            Some(given) => parse_listeners(broker_keys::ADVERTISED_LISTENERS, &given, &map)?,
            None => Vec::new(),
        };
        let is_given = values
            .find(broker_keys::LISTENERS.name)
            .is_some_and(|it| !it.origin.is_image());
        let listener_facts = ListenerFacts {
            has_clients: is_given && !listeners.is_empty(),
            has_quorum: !quorum.is_empty(),
            advertised: advertised
                .iter()
                .find(|it| controller_names.contains(&it.name)),
        };
        let (membership, roles, peers) =
            MembershipConfig::resolve(&typed, typed.node_id()?, &listener_facts)?;
        advertised.retain(|listener| roles.is_broker && !controller_names.contains(&listener.name));
        let inter_broker_listener = if roles.is_broker {
            check_advertised(&listeners, &advertised)?;
            inter_broker_listener(&typed, &listeners)?
        } else {
            listeners.clear();
            String::new()
        };
        check_retention(&typed.0)?;
        let storage = typed.storage()?;
        let http = HttpConfig::resolve(&typed, broker_keys::HTTP_LISTENER)?;
        // A node that leaves the quorum's listener out of `listeners` still has its protocol and
        // its settings.
        let named = controller_names
            .iter()
            .find(|name| protocol_of(name, &map).is_ok());
        let quorum_name = quorum
            .first()
            .map(|listener| &listener.name)
            .or(named)
            .map_or(QUORUM_LISTENER, String::as_str);
        let all = Listeners {
            clients: &listeners,
            inter_broker: &inter_broker_listener,
            quorum: (quorum_name, protocol_of(quorum_name, &map)?),
            has_https: http.as_ref().is_some_and(|http| http.has_tls),
            has_peers: is_clustered(&membership, roles, &peers),
        };
        let config = Self {
            security: SecurityConfig::resolve(&values, &all)?,
            quota: typed.quota_windows(),
            node_id: typed.node_id()?,
            rack: typed.text(broker_keys::BROKER_RACK),
            inter_broker_listener,
            quorum_listener: quorum.into_iter().next(),
            registry: RegistryConfig::resolve(&typed, http.as_ref())?,
            http,
            peers,
            roles,
            membership,
            metadata_dir: match typed.text(broker_keys::METADATA_LOG_DIR) {
                Some(dir) => PathBuf::from(dir),
                None => storage.dirs.first().cloned().unwrap_or_default(),
            },
            snapshot_interval: typed.millis(broker_keys::METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS),
            network: typed.network(),
            remote: RemoteConfig::resolve(&typed)?,
            replica: typed.replica(),
            broker: typed.broker(),
            controller: typed.controller(),
            group: typed.group(),
            transaction: TransactionConfig::of(&typed),
            live: LiveConfig::resolve(&typed.0).check()?,
            listeners,
            advertised,
            storage,
            values,
        };
        config.check_unnamed_port()?;
        config.check_assignments()?;
        config.check_zookeeper()?;
        config.check_inter_broker_protocol()?;
        check_groups(&config.group)?;
        let cordoned = config.values.text(broker_keys::CORDONED_LOG_DIRS.name);
        cordon::check(cordoned.unwrap_or_default(), &config.storage.dirs)?;
        Ok(config)
    }

    /// The addresses to advertise to clients and brokers. `bound_port` returns the port that a
    /// listener was bound to.
    ///
    /// A listener without an entry in `advertised.listeners` advertises the address that it listens
    /// on. If it listens on all addresses, it advertises `hostname`.
    pub fn advertised_endpoints(
        &self,
        hostname: &str,
        bound_port: impl Fn(&Listener) -> u16,
    ) -> Vec<Endpoint> {
        let endpoint = |listener: &Listener| {
            let given = self
                .advertised
                .iter()
                .find(|given| given.name == listener.name);
            let host = match given {
                Some(given) if given.host.is_empty() => hostname,
                Some(given) => given.host.as_str(),
                None if listener.is_wildcard() => hostname,
                None => listener.host.as_str(),
            };
            let port = match given {
                Some(given) if given.port > 0 => given.port,
                _ => bound_port(listener),
            };
            Endpoint {
                listener: listener.name.clone(),
                host: host.to_owned(),
                port,
            }
        };
        self.listeners.iter().map(endpoint).collect()
    }

    /// Logs the settings that have no effect, or whose effect may be surprising.
    pub fn report_unused(&self) {
        let open = self.open_listeners();
        if !open.is_empty() {
            tracing::error!(
                "NO AUTHENTICATION on {}: anybody who can connect is accepted. See \
                 docs/security.md to turn authentication on, or set open.to.all=true if this is \
                 intended",
                open.join(", ")
            );
        }
        for warning in self.warnings() {
            tracing::warn!("{warning}");
        }
        for found in self.values.ineffective() {
            let key = found.name;
            let origin = found.origin;
            let message = found.message;
            if let Some(cure) = found.cure {
                tracing::warn!(key, %origin, "{message}; {cure}");
            } else {
                tracing::info!(key, %origin, "{message}");
            }
        }
    }

    /// Whether a cluster that this node creates begins with `flush.on.ack=true`. It does if the node
    /// is the only founder, whatever its roles, and its operator has not said when to sync.
    pub fn founds_cluster_with_flush_on_ack(&self) -> bool {
        let is_alone = self.peers.len() <= 1 && self.membership.join.is_empty();
        let about_syncs = [
            broker_keys::FLUSH_ON_ACK,
            broker_keys::LOG_FLUSH_INTERVAL_MESSAGES,
            broker_keys::LOG_FLUSH_INTERVAL_MS,
        ];
        let is_chosen = about_syncs
            .iter()
            .any(|key| self.values.text(key.name).is_some());
        // The value of a separate controller reaches the brokers only as the cluster's.
        let is_asked_for = !self.roles.is_broker
            && self.values.text(broker_keys::FLUSH_ON_ACK.name) == Some("true");
        is_alone && (!is_chosen || is_asked_for)
    }

    /// Returns the warnings about the configuration, apart from [`StaticConfig::ineffective`].
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.values.remarks.clone();
        warnings.extend(self.security_warnings());
        let defaults = crate::TopicConfig::resolve(&Layers::of_static(&self.values));
        if defaults.acknowledges_before_flush() {
            warnings.push(crate::TopicConfig::flush_notice(
                broker_keys::LOG_FLUSH_INTERVAL_MESSAGES.name,
            ));
        }
        if self.values.text(remote_keys::BACKUP_PASSPHRASE.name) == Some("")
            && self.remote.url.is_some()
        {
            warnings.push("backup.passphrase is empty, so backups leave out the users' credentials and other secrets".to_owned());
        }
        warnings.extend(self.values.empty_file().map(|path| {
            format!(
                "the configuration file sets nothing, so the node uses its defaults: check {}",
                path.display()
            )
        }));
        if let Some(reason) = self.membership.roles_overruled {
            warnings.push(format!(
                "process.roles has no effect, and this node is both broker and controller, \
                 because {reason}"
            ));
        }
        warnings
    }

    /// The address of the quorum's listener, or `None` for a node that runs alone.
    ///
    /// This is the configured address, or else this node's address in `--peers`, or else the host
    /// of the inter-broker listener. If the port is 0, the node chooses one.
    pub fn quorum_address(&self) -> Option<(&str, u16)> {
        let membership = &self.membership;
        if let Some((host, port)) = &membership.listen {
            return Some((host, *port));
        }
        if !self.is_clustered() {
            return None;
        }
        if let Some(listener) = &self.quorum_listener {
            return Some((&listener.host, listener.port));
        }
        if let Some(own) = self.peers.iter().find(|peer| peer.id == Some(self.node_id)) {
            return Some((&own.host, own.port));
        }
        let beside = self
            .listeners
            .iter()
            .find(|it| it.name == self.inter_broker_listener);
        let port = membership.advertised.as_ref().map_or(0, |it| it.port);
        Some((beside.map_or("", |it| &it.host), port))
    }

    /// Whether the node listens for other nodes.
    pub fn is_clustered(&self) -> bool {
        is_clustered(&self.membership, self.roles, &self.peers)
    }

    /// Whether the settings show that the cluster has, or will have, other nodes.
    pub fn has_other_nodes(&self) -> bool {
        self.is_clustered() && (self.peers.len() != 1 || !self.roles.is_broker)
    }

    /// The same settings with the id that the cluster has given to this node.
    ///
    /// # Errors
    /// The settings contradict that id.
    pub fn with_id(self, id: BrokerId) -> Result<Self, ConfigError> {
        self.with(&[(broker_keys::NODE_ID, &id.to_string())])
    }

    /// The same settings with the quorum listener that this node had when it last ran in a cluster.
    ///
    /// # Errors
    /// The settings do not say how this node authenticates to other nodes.
    pub fn with_quorum_listener(self, listen: &str, advertised: &str) -> Result<Self, ConfigError> {
        self.with(&[
            (broker_keys::CONTROLLER_QUORUM_LISTEN, listen),
            (broker_keys::CONTROLLER_QUORUM_ADVERTISE, advertised),
        ])
    }

    fn with(self, settings: &[(&ConfigKey, &str)]) -> Result<Self, ConfigError> {
        let mut values = self.values;
        for (key, value) in settings {
            values.give(key.name, value, Origin::Flag)?;
        }
        Self::from_static(values.clone()).map_err(|error| values.without_provided(error))
    }

    /// Refuses an implicit quorum listener without authentication if clients have to log in. A
    /// Kafka broker has no quorum listener, so no firewall expects one, and it would bypass the
    /// clients' logins.
    fn check_unnamed_port(&self) -> Result<(), ConfigError> {
        let membership = &self.membership;
        let security = &self.security;
        let is_unnamed = !membership.join.is_empty()
            && membership.listen.is_none()
            && self.quorum_listener.is_none();
        let is_open = security.secret_file.is_none() && !security.quorum.authenticates();
        if is_unnamed
            && is_open
            && security
                .listeners
                .iter()
                .any(ListenerSecurity::authenticates)
        {
            let reason = "this broker needs a quorum listener, which would accept anybody although its clients have to log in: give \
                          all nodes the same --secret-file, or set this key to a HOST:PORT that only the other nodes can reach";
            return Err(conflict(
                broker_keys::CONTROLLER_QUORUM_LISTEN,
                reason.to_owned(),
            ));
        }
        Ok(())
    }

    /// Records must not travel between brokers with less protection than the operator has asked
    /// for.
    fn check_inter_broker_protocol(&self) -> Result<(), ConfigError> {
        let key = broker_keys::SECURITY_INTER_BROKER_PROTOCOL;
        let requested = self.values.text(key.name).and_then(SecurityProtocol::parse);
        let requested = requested.filter(|requested| {
            *requested != SecurityProtocol::Plaintext && self.has_other_nodes()
        });
        let name = &self.inter_broker_listener;
        let mut listeners = self.listeners.iter();
        if listeners.any(|one| {
            one.name == *name && requested.is_some_and(|requested| requested != one.protocol)
        }) {
            let reason = format!(
                "brokers would connect to the listener {name}, which has another protocol: name the right one in inter.broker.listener.name"
            );
            return Err(conflict(key, reason));
        }
        Ok(())
    }

    /// Refuses `zookeeper.connect` on a node that runs alone. In Kafka, brokers that share a
    /// `ZooKeeper` form one cluster, but here each would create its own.
    fn check_zookeeper(&self) -> Result<(), ConfigError> {
        const KEY: &str = "zookeeper.connect";
        let is_given = self.values.text(KEY).is_some_and(|given| !given.is_empty());
        if !is_given || self.is_clustered() {
            return Ok(());
        }
        let reason = "ottla has no ZooKeeper: name the nodes of the cluster in controller.quorum.voters \
                      (--peers), and leave this key out for a single node";
        Err(ConfigError::Conflict {
            key: KEY,
            reason: reason.to_owned(),
        })
    }

    /// Refuses a static `broker.assignments`. The controller reads the value from the metadata, so
    /// a static value would last until the next start at most.
    fn check_assignments(&self) -> Result<(), ConfigError> {
        let key = broker_keys::BROKER_ASSIGNMENTS;
        if self.values.text(key.name).is_none() {
            return Ok(());
        }
        let reason = "it cannot be set at startup: use `ottla broker drain`, `decommission` or `recommission` in a running cluster";
        Err(conflict(key, reason.to_owned()))
    }
}

fn is_clustered(membership: &MembershipConfig, roles: Roles, peers: &[Peer]) -> bool {
    !peers.is_empty()
        || !membership.join.is_empty()
        || membership.listen.is_some()
        || !roles.is_broker
}

fn check_advertised(listeners: &[Listener], advertised: &[Listener]) -> Result<(), ConfigError> {
    if listeners.is_empty() {
        return Err(conflict(
            broker_keys::LISTENERS,
            "a broker needs at least one client listener: add PLAINTEXT://:9092, or set process.roles=controller".to_owned(),
        ));
    }
    for given in advertised {
        if given.is_wildcard() && !given.host.is_empty() {
            let reason = format!("{given} names no host that a client could connect to");
            return Err(conflict(broker_keys::ADVERTISED_LISTENERS, reason));
        }
        if !listeners.iter().any(|listener| listener.name == given.name) {
            return Err(conflict(
                broker_keys::ADVERTISED_LISTENERS,
                format!("{} is not among the listeners", given.name),
            ));
        }
    }
    Ok(())
}

/// Refuses a retention time of 0. Only the effective key counts, which is the first one that is set
/// among milliseconds, minutes and hours.
fn check_retention(layers: &Layers<'_>) -> Result<(), ConfigError> {
    let answers = layers.topic_answers(topic_keys::RETENTION_MS);
    let winner = answers.first();
    let key = winner.filter(|winner| winner.text == "0");
    match key.and_then(|winner| broker_keys::find(&winner.name)) {
        Some(key) => Err(conflict(&key, format!("is 0, and {NOT_ZERO}"))),
        None => Ok(()),
    }
}

/// Refuses settings with which no member could stay in a group.
fn check_groups(group: &GroupConfig) -> Result<(), ConfigError> {
    group.share.check_defaults()?;
    let consumer = &group.consumer;
    if consumer.heartbeat_interval >= consumer.session_timeout {
        return Err(conflict(
            broker_keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS,
            "must be less than group.consumer.session.timeout.ms, or members time out between \
             their heartbeats"
                .to_owned(),
        ));
    }
    if group.session_timeout_min > group.session_timeout_max {
        return Err(conflict(
            broker_keys::GROUP_MIN_SESSION_TIMEOUT_MS,
            "must not be more than group.max.session.timeout.ms: no member of a classic group \
             could join"
                .to_owned(),
        ));
    }
    Ok(())
}

/// The listener that `inter.broker.listener.name` names. The default is, as in Kafka, the listener
/// that is named after the inter-broker protocol, or else the first listener.
fn inter_broker_listener(typed: &Typed<'_>, listeners: &[Listener]) -> Result<String, ConfigError> {
    let key = broker_keys::INTER_BROKER_LISTENER_NAME;
    let Some(name) = typed.text(key).map(|name| name.to_ascii_uppercase()) else {
        let protocol = typed.text(broker_keys::SECURITY_INTER_BROKER_PROTOCOL);
        let mut names = listeners.iter().map(|listener| &listener.name);
        let named = names.clone().find(|name| Some(*name) == protocol.as_ref());
        return Ok(named.or_else(|| names.next()).cloned().unwrap_or_default());
    };
    if listeners.iter().any(|listener| listener.name == name) {
        Ok(name)
    } else {
        Err(conflict(key, format!("{name} is not among the listeners")))
    }
}

impl Typed<'_> {
    fn node_id(&self) -> Result<BrokerId, ConfigError> {
        let given = self.0.fixed.text(broker_keys::NODE_ID.name).is_some();
        let old_name = self
            .number::<i32>(broker_keys::BROKER_ID)
            .filter(|id| *id >= 0 && !given);
        let id = old_name.or_else(|| self.number(broker_keys::NODE_ID));
        id.and_then(BrokerId::from_wire).ok_or_else(|| {
            conflict(
                broker_keys::NODE_ID,
                "must be a whole number of 0 or more".to_owned(),
            )
        })
    }

    fn storage(&self) -> Result<StorageConfig, ConfigError> {
        // An empty `log.dirs` is an error and does not fall back to `log.dir`. Otherwise an empty
        // variable in a template would silently move the data elsewhere.
        let key = match self.0.fixed.text(broker_keys::LOG_DIRS.name) {
            Some(_) => broker_keys::LOG_DIRS,
            None => broker_keys::LOG_DIR,
        };
        let dirs: Vec<PathBuf> = self.items(key).iter().map(PathBuf::from).collect();
        if dirs.is_empty() {
            let reason = "must not be empty: name at least one data directory";
            return Err(conflict(key, reason.to_owned()));
        }
        for (at, dir) in dirs.iter().enumerate() {
            if dirs.iter().take(at).any(|earlier| earlier == dir) {
                return Err(conflict(
                    broker_keys::LOG_DIRS,
                    format!("{} is given twice", dir.display()),
                ));
            }
        }
        Ok(StorageConfig {
            dirs,
            retention_check_interval: self.millis(broker_keys::LOG_RETENTION_CHECK_INTERVAL_MS),
            stall: self.millis(broker_keys::LOG_DIR_STALL_MS),
            failure_timeout: self.millis(broker_keys::LOG_DIR_FAILURE_TIMEOUT_MS),
            dirty_bytes_max: self.u64(broker_keys::LOG_FLUSH_DIRTY_BYTES),
            dirty_max: self.millis(broker_keys::LOG_FLUSH_DIRTY_MS),
            recovery_threads: self.u32(broker_keys::NUM_RECOVERY_THREADS_PER_DATA_DIR),
            producer_id_expiration_check_interval: self
                .millis(broker_keys::PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS),
        })
    }

    fn quota_windows(&self) -> QuotaWindows {
        // These settings accept any number. One below 1 counts as 1.
        let count = |key| self.number::<u32>(key).unwrap_or(1).max(1);
        let seconds = |key| Duration::from_secs(count(key).into());
        let first = seconds(security_keys::QUOTA_WINDOW_SIZE_SECONDS);
        QuotaWindows {
            first,
            saved: first * (count(security_keys::QUOTA_WINDOW_NUM) - 1).max(1),
            mutations: seconds(security_keys::CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS)
                * count(security_keys::CONTROLLER_QUOTA_WINDOW_NUM),
        }
    }

    fn network(&self) -> NetworkConfig {
        NetworkConfig {
            request_size_max: self.u32(broker_keys::SOCKET_REQUEST_MAX_BYTES),
            idle_max: self.millis_or_never(broker_keys::CONNECTIONS_MAX_IDLE_MS),
            listen_backlog: self.u32(broker_keys::SOCKET_LISTEN_BACKLOG_SIZE),
            send_buffer_size: self.number(broker_keys::SOCKET_SEND_BUFFER_BYTES),
            receive_buffer_size: self.number(broker_keys::SOCKET_RECEIVE_BUFFER_BYTES),
            bytes_in_flight_max: self.number(broker_keys::QUEUED_MAX_REQUEST_BYTES),
            cores: self.number(broker_keys::NUM_NETWORK_THREADS),
        }
    }

    fn replica(&self) -> ReplicaConfig {
        ReplicaConfig {
            lag_max: self.millis_or_unlimited(broker_keys::REPLICA_LAG_TIME_MAX_MS),
            fetch_size_max: self.u32(broker_keys::REPLICA_FETCH_MAX_BYTES),
            fetch_response_size_max: self.u32(broker_keys::REPLICA_FETCH_RESPONSE_MAX_BYTES),
            // A negative minimum is always reached.
            fetch_size_min: self
                .number(broker_keys::REPLICA_FETCH_MIN_BYTES)
                .unwrap_or(0),
            // A negative count also starts one thread.
            fetcher_count: self
                .number(broker_keys::NUM_REPLICA_FETCHERS)
                .unwrap_or(1)
                .clamp(1, 64),
            fetch_wait_max: self.millis_or_unlimited(broker_keys::REPLICA_FETCH_WAIT_MAX_MS),
            request_timeout: self.millis_or_unlimited(broker_keys::REQUEST_TIMEOUT_MS),
        }
    }

    fn broker(&self) -> BrokerConfig {
        BrokerConfig {
            auto_create_topics: self.flag(broker_keys::AUTO_CREATE_TOPICS_ENABLE),
            delete_topics: self.flag(broker_keys::DELETE_TOPIC_ENABLE),
            fetch_size_max: self.u32(broker_keys::FETCH_MAX_BYTES),
            fetch_sessions_max: self.u32(broker_keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS),
            telemetry_size_max: self.u32(broker_keys::TELEMETRY_MAX_BYTES),
            reads_nearby: self
                .text(broker_keys::REPLICA_SELECTOR_CLASS)
                .is_some_and(|class| class == RACK_AWARE_SELECTOR),
            described_partitions_max: self.u32(broker_keys::MAX_REQUEST_PARTITION_SIZE_LIMIT),
            partitions_default: self.i32(broker_keys::NUM_PARTITIONS),
            replication_factor_default: self.number(broker_keys::DEFAULT_REPLICATION_FACTOR),
        }
    }

    fn group(&self) -> GroupConfig {
        let retention_minutes = self.u64(broker_keys::OFFSETS_RETENTION_MINUTES);
        let segment_bytes = self.u32(broker_keys::OFFSETS_TOPIC_SEGMENT_BYTES);
        let mut group = GroupConfig {
            session_timeout_min: self.millis(broker_keys::GROUP_MIN_SESSION_TIMEOUT_MS),
            session_timeout_max: self.millis(broker_keys::GROUP_MAX_SESSION_TIMEOUT_MS),
            initial_rebalance_delay: self.millis(broker_keys::GROUP_INITIAL_REBALANCE_DELAY_MS),
            size_max: self.usize(broker_keys::GROUP_MAX_SIZE),
            offset_metadata_bytes_max: self.usize(broker_keys::OFFSET_METADATA_MAX_BYTES),
            offsets_retention: Duration::from_secs(retention_minutes.saturating_mul(60)),
            offsets_retention_check_interval: self
                .millis(broker_keys::OFFSETS_RETENTION_CHECK_INTERVAL_MS),
            commit_timeout: self.millis(broker_keys::OFFSETS_COMMIT_TIMEOUT_MS),
            consumer: self.consumer_group(),
            share: ShareGroupConfig::read(self),
            topic: CoordinatorTopicConfig {
                partitions: self.i32(broker_keys::OFFSETS_TOPIC_NUM_PARTITIONS),
                replication_factor: self.number(broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR),
                segment_bytes,
            },
            event_bytes_max: 0,
            work_at_once: WORK_AT_ONCE,
        };
        group.limit_events(segment_bytes);
        group
    }

    fn consumer_group(&self) -> ConsumerGroupConfig {
        let protocols = self.items(broker_keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS);
        let assignors = self.items(broker_keys::GROUP_CONSUMER_ASSIGNORS);
        let assignor = |name: &String| match name.as_str() {
            "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => {
                Assignor::Range
            }
            _ => Assignor::Uniform,
        };
        let migration = self.text(broker_keys::GROUP_CONSUMER_MIGRATION_POLICY);
        ConsumerGroupConfig {
            is_enabled: protocols.iter().any(|name| name == "consumer"),
            session_timeout: self.millis(broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS),
            heartbeat_interval: self.millis(broker_keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS),
            size_max: self.usize(broker_keys::GROUP_CONSUMER_MAX_SIZE),
            assignors: assignors.iter().map(assignor).collect(),
            migration: match migration.as_deref() {
                Some("disabled") => MigrationPolicy::Disabled,
                Some("upgrade") => MigrationPolicy::Upgrade,
                Some("downgrade") => MigrationPolicy::Downgrade,
                _ => MigrationPolicy::Bidirectional,
            },
            regex_refresh_interval: self
                .millis(broker_keys::GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS),
            assignment_interval: self.millis(broker_keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS),
            is_assignment_interval_given: self
                .is_given(broker_keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS),
            session_timeout_bounds: self.millis(broker_keys::GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS)
                ..=self.millis(broker_keys::GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS),
            heartbeat_interval_bounds: self
                .millis(broker_keys::GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS)
                ..=self.millis(broker_keys::GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS),
            assignment_interval_bounds: self
                .millis(broker_keys::GROUP_CONSUMER_MIN_ASSIGNMENT_INTERVAL_MS)
                ..=self.millis(broker_keys::GROUP_CONSUMER_MAX_ASSIGNMENT_INTERVAL_MS),
        }
    }

    fn controller(&self) -> ControllerConfig {
        ControllerConfig {
            session_timeout: self.millis_or_unlimited(broker_keys::BROKER_SESSION_TIMEOUT_MS),
            heartbeat_interval: self.millis_or_unlimited(broker_keys::BROKER_HEARTBEAT_INTERVAL_MS),
            rebalances_leaders: self.flag(broker_keys::AUTO_LEADER_REBALANCE_ENABLE),
            balance_interval: Duration::from_secs(
                self.u64(broker_keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(flags: &[(&str, &str)]) -> Result<NodeConfig, ConfigError> {
        let flags = flags
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
        NodeConfig::load(&Sources {
            flags,
            ..Sources::default()
        })
    }

    #[test]
    fn nothing_given_is_one_node_on_loopback() {
        let config = load(&[]).unwrap();
        assert_eq!(config.node_id.get(), 1);
        assert_eq!(config.storage.dirs, [PathBuf::from("./ottla-data")]);
        assert_eq!(config.metadata_dir, PathBuf::from("./ottla-data"));
        assert_eq!(
            config.listeners[0].to_string(),
            "PLAINTEXT://127.0.0.1:9092"
        );
        assert!(config.peers.is_empty());
        assert_eq!(config.network.request_size_max, 104_857_600);
        assert_eq!(config.network.idle_max, Some(Duration::from_mins(10)));
        assert_eq!(config.network.cores, None);
        assert_eq!(config.network.bytes_in_flight_max, None);
        assert_eq!(config.storage.stall, Duration::from_secs(2));
        assert_eq!(config.broker.replication_factor_default, None);
        assert!(config.broker.auto_create_topics && config.broker.delete_topics);
        assert_eq!(config.group, GroupConfig::default());
        assert_eq!(config.transaction, TransactionConfig::default());
    }

    #[test]
    fn what_cannot_be_advertised_falls_back_to_the_hostname() {
        let config = load(&[
            ("listeners", "PLAINTEXT://:0,INSIDE://127.0.0.1:7"),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT",
            ),
        ])
        .unwrap();
        let told = config.advertised_endpoints("box", |listener| {
            if listener.port == 0 {
                4242
            } else {
                listener.port
            }
        });
        assert_eq!((told[0].host.as_str(), told[0].port), ("box", 4242));
        assert_eq!((told[1].host.as_str(), told[1].port), ("127.0.0.1", 7));
        let config = load(&[
            ("listeners", ":9092"),
            ("advertised.listeners", "kafka.example:19092"),
        ])
        .unwrap();
        let told = config.advertised_endpoints("box", |listener| listener.port);
        assert_eq!(
            (told[0].host.as_str(), told[0].port),
            ("kafka.example", 19092)
        );
    }

    /// The second configuration matches the file that ships with Kafka 4.
    #[test]
    fn the_quorums_listener_is_not_a_clients_listener() {
        let common = [
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("controller.listener.names", "CONTROLLER"),
        ];
        let voters = [("controller.quorum.voters", "1@localhost:9093")];
        let config = load(&[&common[..], &voters].concat()).unwrap();
        assert_eq!(config.listeners.len(), 1);
        assert_eq!(config.peers[0].id, Some(config.node_id));
        let advertised = "PLAINTEXT://:9092,CONTROLLER://localhost:9093";
        let servers = [
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
            ("advertised.listeners", advertised),
        ];
        let config = load(&[&common[..], &servers].concat()).unwrap();
        assert_eq!(config.peers[0].to_string(), "localhost:9093");
        let told = config.advertised_endpoints("box", |listener| listener.port);
        assert_eq!((told.len(), told[0].host.as_str()), (1, "box"));
        let refusal = load(&servers[..1]).unwrap_err().to_string();
        assert!(refusal.contains("CONTROLLER") && refusal.contains("--peers"));
        assert_eq!(
            config.quorum_listener.map(|listener| listener.port),
            Some(9093)
        );
    }

    /// The settings are from Kafka's files for controller-only and broker-only nodes.
    #[test]
    fn a_single_role_counts_unless_the_other_settings_need_both() {
        let controller = [
            ("process.roles", "controller"),
            ("listeners", "CONTROLLER://:9093"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "1@localhost:9093"),
        ];
        let broker = [
            ("process.roles", "broker"),
            ("node.id", "2"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "1@localhost:9093"),
        ];
        let roles = |file: &[(&str, &str)]| load(file).unwrap().roles.to_string();
        assert_eq!(roles(&controller), "controller");
        assert_eq!(roles(&broker), "broker");
        let joining = load(&broker).unwrap();
        assert_eq!((joining.peers.len(), joining.membership.join.len()), (0, 1));
        // Earlier releases ran these with both roles.
        let clients = ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093");
        for (file, change) in [(controller, clients), (broker, ("node.id", "1"))] {
            assert_eq!(roles(&[&file[..], &[change]].concat()), "broker,controller");
        }
        assert_eq!(roles(&broker[..1]), "broker,controller");
    }

    /// A member whose heartbeat interval is as long as its session timeout would be fenced again
    /// and again.
    #[test]
    fn groups_in_which_no_member_could_stay_are_refused() {
        let heartbeat = |ms: &str| load(&[("group.consumer.heartbeat.interval.ms", ms)]);
        assert!(heartbeat("44999").is_ok());
        for ms in ["45000", "60000"] {
            let refusal = heartbeat(ms).unwrap_err().to_string();
            assert!(
                refusal.contains("group.consumer.session.timeout.ms"),
                "{refusal}"
            );
        }
        let session = |min: &str| load(&[("group.min.session.timeout.ms", min)]);
        assert!(session("1800000").is_ok() && session("1800001").is_err());
    }

    /// The controller refuses a topic with smaller segments, so there would never be a coordinator.
    #[test]
    fn the_topic_of_the_groups_can_be_made() {
        let segment = |bytes: &str| load(&[("offsets.topic.segment.bytes", bytes)]);
        assert_eq!(segment("1MiB").unwrap().group.topic.segment_bytes, 1 << 20);
        assert!(segment("1048575").is_err());
    }

    #[test]
    fn assignors_have_names_and_classes() {
        let assignors = |given: &str| {
            let config = load(&[("group.consumer.assignors", given)]);
            config.map(|config| config.group.consumer.assignors)
        };
        let package = "org.apache.kafka.coordinator.group.assignor";
        let both = format!("{package}.RangeAssignor,{package}.UniformAssignor");
        assert_eq!(
            assignors("range,uniform").unwrap(),
            assignors(&both).unwrap()
        );
        assert_eq!(
            assignors(&both).unwrap(),
            [Assignor::Range, Assignor::Uniform]
        );
        assert!(assignors("").is_err() && assignors("org.example.Mine").is_err());
        let policy = load(&[("group.consumer.migration.policy", "UPGRADE")]).unwrap();
        assert_eq!(policy.group.consumer.migration, MigrationPolicy::Upgrade);
    }

    /// A retention of 0 would delete every sealed segment within seconds.
    #[test]
    fn a_retention_of_nothing_is_refused() {
        for key in ["ms", "minutes", "hours"] {
            let key = format!("log.retention.{key}");
            let refusal = load(&[(&key, "0")]).unwrap_err().to_string();
            assert!(
                refusal.contains(&key)
                    && refusal.contains('0')
                    && refusal.contains("unlimited (-1)"),
                "{refusal}"
            );
            assert!(load(&[(&key, "-1")]).is_ok() && load(&[(&key, "1")]).is_ok());
        }
        let overruled = [("log.retention.ms", "5"), ("log.retention.hours", "0")];
        assert!(load(&overruled).is_ok(), "as with Kafka");
    }

    /// If these were ignored, the node would create its own cluster, or store data in an unexpected
    /// place.
    #[test]
    fn what_decides_where_things_belong_is_never_ignored() {
        for (key, value) in [
            ("zookeeper.connect", "z:2181"),
            ("cordoned.log.dirs", "/a"),
            ("remote.log.storage.system.enable", "true"),
        ] {
            let refusal = load(&[(key, value)]).unwrap_err().to_string();
            assert!(refusal.contains(key), "{refusal}");
        }
        let named = [
            ("zookeeper.connect", "z:2181"),
            ("controller.quorum.voters", "1@h:9093"),
            ("remote.log.storage.system.enable", "false"),
        ];
        assert!(load(&named).is_ok());
    }

    #[test]
    fn contradictions_are_refused() {
        for flags in [
            [("advertised.listeners", "PLAINTEXT://0.0.0.0:1")],
            [("advertised.listeners", "OTHER://h:1")],
            [("inter.broker.listener.name", "OTHER")],
            [("controller.quorum.voters", "2@h:9093")],
            [("log.dirs", "/a,/a")],
            [("log.dirs", "")],
            [("log.dir", " ")],
            [("listeners", "SSL://:9092")],
        ] {
            assert!(load(&flags).is_err(), "{flags:?}");
        }
    }

    #[test]
    fn brokers_reach_each_other_over_the_listener_that_is_called_like_their_protocol() {
        let listeners = ("listeners", "EXTERNAL://:1,PLAINTEXT://:2");
        let map = (
            "listener.security.protocol.map",
            "EXTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        );
        let chosen = |more: &[(&str, &str)]| {
            let given = [&[listeners, map], more].concat();
            load(&given).unwrap().inter_broker_listener
        };
        assert_eq!(chosen(&[]), "PLAINTEXT");
        let named = ("inter.broker.listener.name", "EXTERNAL");
        assert_eq!(chosen(&[named]), "EXTERNAL");
        let only = ("listeners", "EXTERNAL://:1");
        assert_eq!(chosen(&[only]), "EXTERNAL");
    }

    #[test]
    fn broker_id_is_the_old_name_of_node_id() {
        assert_eq!(load(&[("broker.id", "7")]).unwrap().node_id.get(), 7);
        assert_eq!(
            load(&[("broker.id", "7"), ("node.id", "8")])
                .unwrap()
                .node_id
                .get(),
            8
        );
    }
}
