//! The broker configs that ottla acts on: Kafka 4.4's names, types, defaults and ranges.
//!
//! - The table is sorted by name. Kafka's keys that ottla does not act on are in [`unused_keys`]. A
//!   key that ottla will act on in the future is listed here but marked as unused, so that nobody
//!   relies on it.
//! - A constant is public only if another crate reads the setting. The public constants of the
//!   private tables are re-exported here.
//!
//! These settings differ from Kafka on purpose:
//!
//! - `node.id`, `listeners` and `log.dir` have defaults that work without a file. The default
//!   listener is on loopback only, because authentication is off by default.
//! - `min.insync.replicas`, `default.replication.factor`, `offsets.topic.replication.factor` and
//!   `num.network.threads` have no defaults, because their values are derived.
//! - `offsets.topic.segment.bytes` has the same minimum as a topic's segment size.
//! - Only the broker's built-in assignors are available.
//! - `group.consumer.assignment.interval.ms` is 0, because members should not wait for an
//!   assignment that takes no time to compute.

use ottla_metadata::image::{ASSIGNMENTS, Assignments};

use crate::keys::declare::{key, keys};
use crate::keys::key::{ConfigKey, Kind, Valid};
use crate::keys::{registry_keys, remote_keys, security_keys, share_keys, unused_keys};

pub use crate::keys::remote_keys::{BACKUP_ENABLE, BACKUP_RETENTION_MS, REMOTE_STORAGE_URL};
pub use crate::keys::security_keys::{
    MIRROR_LOGIN_ALLOWLIST, SASL_OAUTHBEARER_PROXY_URL, SSL_ALLOW_DN_CHANGES, SSL_ALLOW_SAN_CHANGES,
};

/// The broker key called `name`, used or not.
pub fn find(name: &str) -> Option<ConfigKey> {
    match BROKER_KEYS.binary_search_by(|key| key.name.cmp(name)) {
        Ok(at) => BROKER_KEYS.get(at).copied(),
        Err(_) => security_keys::find(name)
            .or_else(|| remote_keys::find(name))
            .or_else(|| share_keys::find(name))
            .or_else(|| registry_keys::find(name))
            .or_else(|| unused_keys::find(name)),
    }
}

/// Like [`find`], for a name that was set at startup, which may have a listener's prefix.
pub fn find_given(name: &str) -> Option<ConfigKey> {
    find(name).or_else(|| security_keys::find_prefixed(name))
}

/// Every broker key, used or not, sorted by name.
pub fn all() -> Vec<ConfigKey> {
    let mut keys: Vec<ConfigKey> = BROKER_KEYS.to_vec();
    keys.extend(security_keys::SECURITY_KEYS);
    keys.extend(remote_keys::REMOTE_KEYS);
    keys.extend(share_keys::SHARE_KEYS);
    keys.extend(registry_keys::REGISTRY_KEYS);
    keys.extend(unused_keys::all());
    keys.sort_by_key(|key| key.name);
    keys
}

keys! {
    /// The broker keys that ottla acts on, by name, apart from those in [`security_keys`],
    /// [`remote_keys`], [`registry_keys`] and [`share_keys`].
    pub(crate) static BROKER_KEYS: &[ConfigKey];

    pub(crate) ADVERTISED_LISTENERS = key("advertised.listeners", Kind::List)
        .doc("The addresses that the broker advertises to clients, one for each listener. By default, it advertises the \
              addresses in listeners.");
    pub(crate) AUTO_CREATE_TOPICS_ENABLE = key("auto.create.topics.enable", Kind::Boolean).default("true")
        .doc("Whether the broker creates a missing topic when a client requests its metadata.");
    pub(crate) AUTO_LEADER_REBALANCE_ENABLE = key("auto.leader.rebalance.enable", Kind::Boolean).default("true")
        .doc("Whether the controller moves leadership back to each partition's preferred (first) replica once that replica is in \
              sync again.");
    pub BALANCE_ENABLE = key("balance.enable", Kind::Boolean).default("false").dynamic()
        .unknown_to_kafka()
        .doc("Whether the controller spreads replicas, their bytes and preferred leaders evenly over the brokers, a few \
              partitions at a time.");
    pub(crate) BALANCE_REPAIR_AFTER_MS = key("balance.repair.after.ms", Kind::Long)
        .default("1800000").valid(Valid::BetweenOr(1000, i64::MAX, -1)).dynamic()
        .unknown_to_kafka()
        .doc("How long a broker may be down, or a data directory failed, before the controller replaces its replicas; -1 turns \
              this healing off. It needs feature level 27, and the upgrade to that level sets it to -1 unless it has a value.");
    pub(crate) BROKER_ASSIGNMENTS = key(ASSIGNMENTS, Kind::String).default("all").valid(Valid::OneOf(Assignments::VALUES)).dynamic()
        .unknown_to_kafka()
        .doc("What the controller may assign to this broker: `all`, `replicas` (it leads only where no other broker can), or \
              `none`. `ottla broker drain`, `decommission` and `recommission` set it.");
    pub(crate) BROKER_HEARTBEAT_INTERVAL_MS = key("broker.heartbeat.interval.ms", Kind::Int).default("2000")
        .doc("How often a broker sends a heartbeat to the controller.");
    pub(crate) BROKER_ID = key("broker.id", Kind::Int).default("-1")
        .doc("The old name of node.id. If both are set, node.id takes precedence.");
    pub BROKER_RACK = key("broker.rack", Kind::String)
        .doc("The failure domain of this broker: replicas of a partition are spread over racks.");
    pub BROKER_SESSION_TIMEOUT_MS = key("broker.session.timeout.ms", Kind::Int).default("9000")
        .doc("The controller fences a broker that sends no heartbeat for this long. Unless you set it, a broker that no node can \
              reach leaves the in-sync replicas of the partitions that it follows after about a second.");
    pub(crate) BROKER_SIDELINE_ENABLE = key("broker.sideline.enable", Kind::Boolean).default("true").dynamic()
        .unknown_to_kafka()
        .doc("Whether the controller moves leadership away from (sidelines) a broker that is slow or unreachable, and takes an \
              unresponsive follower out of the in-sync replicas before its session times out.");
    pub(crate) CLIENT_STATE_MAX_BYTES = key("client.state.max.bytes", Kind::Long).valid(Valid::AtLeast(0)).dynamic()
        .unknown_to_kafka()
        .doc("The memory for the groups, members, producer ids, transactional ids, sessions and metric series of all clients. Near \
              this limit, the broker refuses new ones, first to the client that holds the most. Without it, the broker refuses them \
              only if they take a quarter of the node's memory while 40 % of that memory is in use.");
    pub(crate) COMPRESSION_GZIP_LEVEL = key("compression.gzip.level", Kind::Int)
        .default("-1").valid(Valid::BetweenOr(1, 9, -1)).dynamic()
        .doc("Default of the topic config of the same name.");
    pub(crate) COMPRESSION_LZ4_LEVEL = key("compression.lz4.level", Kind::Int).default("9").valid(Valid::Between(1, 17)).dynamic()
        .doc("Default of the topic config of the same name.");
    pub(crate) COMPRESSION_TYPE = key("compression.type", Kind::String)
        .default("producer").valid(Valid::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])).dynamic()
        .doc("Default of the topic config of the same name.");
    pub(crate) COMPRESSION_ZSTD_LEVEL = key("compression.zstd.level", Kind::Int)
        .default("3").valid(Valid::Between(-131_072, 22)).dynamic()
        .doc("Default of the topic config of the same name.");
    pub(crate) CONNECTIONS_MAX_IDLE_MS = key("connections.max.idle.ms", Kind::Long).default("600000")
        .doc("The broker closes a connection that has been idle for this long.");
    pub(crate) CONTROLLER_LISTENER_NAMES = key("controller.listener.names", Kind::List)
        .doc("The name of the listener that carries the traffic of the metadata quorum.");
    pub(crate) CONTROLLER_QUORUM_ADVERTISE = key("controller.quorum.advertise", Kind::String)
        .doc("The address, `host:port`, at which other nodes reach the quorum listener of a node that joins.");
    pub(crate) CONTROLLER_QUORUM_BOOTSTRAP_SERVERS = key("controller.quorum.bootstrap.servers", Kind::List).default("")
        .doc("The initial members of the quorum, `host:port,...`, if controller.quorum.voters does not name them with their ids. \
              A node that is not among them joins their cluster.");
    pub(crate) CONTROLLER_QUORUM_JOIN = key("controller.quorum.join", Kind::List)
        .doc("The quorum listeners, `host:port,...`, of a running cluster that this node joins.");
    pub(crate) CONTROLLER_QUORUM_LISTEN = key("controller.quorum.listen", Kind::String)
        .doc("The address, `host:port`, at which this node listens for the other nodes of the quorum.");
    pub(crate) CONTROLLER_QUORUM_REPLACE_AFTER_MS = key("controller.quorum.replace.after.ms", Kind::Long)
        .default("1800000").valid(Valid::AtLeast(2000))
        .doc("How long a voter may be unresponsive before the leader gives its vote to another node.");
    pub(crate) CONTROLLER_QUORUM_VOTERS = key("controller.quorum.voters", Kind::List)
        .doc("The initial members of the quorum, `id@host:port,...`. Once the cluster exists, nodes use the list only to find \
              each other.");
    pub(crate) CORDONED_LOG_DIRS = key("cordoned.log.dirs", Kind::List).default("").dynamic()
        .doc("The data directories of this broker that take no new replicas, or * for all of them.");
    pub DEFAULT_REPLICATION_FACTOR = key("default.replication.factor", Kind::Int).valid(Valid::AtLeast(1))
        .doc("The replication factor of a topic that is created without one. The default is the number of brokers, up to 3.");
    pub(crate) DELETE_TOPIC_ENABLE = key("delete.topic.enable", Kind::Boolean).default("true")
        .doc("Whether topics can be deleted.");
    pub DELETE_TOPIC_RETENTION_FREE_PERCENT = key("delete.topic.retention.free.percent", Kind::Int)
        .default("20").valid(Valid::Between(0, 100)).dynamic()
        .unknown_to_kafka()
        .doc("When less than this share of a data directory's disk is free, the oldest deleted topics that are kept on it are \
              purged early.");
    pub(crate) DELETE_TOPIC_RETENTION_MS = key("delete.topic.retention.ms", Kind::Long)
        .default("86400000").valid(Valid::AtLeast(0)).dynamic()
        .unknown_to_kafka()
        .doc("How long a deleted topic is kept, so that `ottla topic restore` can bring it back; 0 removes it at once. It needs \
              feature level 8, and the upgrade to that level sets it to 0 unless it has a value.");
    pub(crate) FETCH_MAX_BYTES = key("fetch.max.bytes", Kind::Int).default("57671680").valid(Valid::AtLeast(1024))
        .doc("The maximum size of a fetch response in bytes, even if the client asks for more.");
    pub FLUSH_ON_ACK = key("flush.on.ack", Kind::Boolean).default("false").dynamic()
        .unknown_to_kafka()
        .doc("Default of the topic config of the same name. A single node sets it to true for the whole cluster when it creates that \
              cluster, unless its configuration has this setting, log.flush.interval.messages or log.flush.interval.ms.");
    pub(crate) FOLLOWER_REPLICATION_THROTTLED_RATE = key("follower.replication.throttled.rate", Kind::Long)
        .default("9223372036854775807").valid(Valid::AtLeast(0)).dynamic()
        .doc("The maximum bytes per second that this broker fetches for out-of-sync replicas that are listed in their topic's \
              follower.replication.throttled.replicas. If it is set, it also replaces the 32 MiB/s of healing.");
    pub(crate) GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS = key("group.consumer.assignment.interval.ms", Kind::Int)
        .default("0").valid(Valid::AtLeast(0)).dynamic()
        .doc("The shortest time between two target assignments of a group of the new consumer protocol. A longer interval \
              reduces the coordinator's load while many members join, but they wait longer for their partitions. If it is \
              not set, a small group does not wait, and a large group waits up to a second.");
    pub(crate) GROUP_CONSUMER_ASSIGNORS = key("group.consumer.assignors", Kind::List)
        .default("uniform,range")
        .valid(Valid::SomeOf(&[
            "uniform",
            "range",
            "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
            "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
        ]))
        .doc("The assignors of the new consumer protocol that groups may use, by name or by Kafka's class name. The first one is \
              the default.");
    pub(crate) GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS = key("group.consumer.heartbeat.interval.ms", Kind::Int)
        .default("5000").valid(Valid::AtLeast(1))
        .doc("How often a member of the new consumer protocol sends a heartbeat. It must be less than the session timeout.");
    pub(crate) GROUP_CONSUMER_MAX_ASSIGNMENT_INTERVAL_MS = key("group.consumer.max.assignment.interval.ms", Kind::Int)
        .default("15000").valid(Valid::AtLeast(0))
        .doc("The longest assignment interval that a group may be given.");
    pub(crate) GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS = key("group.consumer.max.heartbeat.interval.ms", Kind::Int)
        .default("15000").valid(Valid::AtLeast(1))
        .doc("The longest heartbeat interval that a group may be given.");
    pub(crate) GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS = key("group.consumer.max.session.timeout.ms", Kind::Int)
        .default("60000").valid(Valid::AtLeast(1))
        .doc("The longest session timeout that a group may be given.");
    pub(crate) GROUP_CONSUMER_MAX_SIZE = key("group.consumer.max.size", Kind::Int).default("2147483647").valid(Valid::AtLeast(1))
        .doc("The maximum number of members of a group of the new consumer protocol.");
    pub(crate) GROUP_CONSUMER_MIGRATION_POLICY = key("group.consumer.migration.policy", Kind::String)
        .default("bidirectional").valid(Valid::OneOfAnyCase(&["disabled", "downgrade", "upgrade", "bidirectional"]))
        .doc("The directions in which a group that has members may migrate between the classic and the new consumer protocol.");
    pub(crate) GROUP_CONSUMER_MIN_ASSIGNMENT_INTERVAL_MS = key("group.consumer.min.assignment.interval.ms", Kind::Int)
        .default("0").valid(Valid::AtLeast(0))
        .doc("The shortest assignment interval that a group may be given.");
    pub(crate) GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS = key("group.consumer.min.heartbeat.interval.ms", Kind::Int)
        .default("5000").valid(Valid::AtLeast(1))
        .doc("The shortest heartbeat interval that a group may be given.");
    pub(crate) GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS = key("group.consumer.min.session.timeout.ms", Kind::Int)
        .default("45000").valid(Valid::AtLeast(1))
        .doc("The shortest session timeout that a group may be given.");
    pub(crate) GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS = key("group.consumer.regex.refresh.interval.ms", Kind::Int)
        .default("600000").valid(Valid::AtLeast(10_000))
        .doc("The longest time before the coordinator matches a subscription's regular expression against the topics again.");
    pub(crate) GROUP_CONSUMER_SESSION_TIMEOUT_MS = key("group.consumer.session.timeout.ms", Kind::Int)
        .default("45000").valid(Valid::AtLeast(1))
        .doc("A member of the new consumer protocol is removed from its group after this time without a heartbeat.");
    pub(crate) GROUP_COORDINATOR_REBALANCE_PROTOCOLS = key("group.coordinator.rebalance.protocols", Kind::List)
        .default("classic,consumer,streams").valid(Valid::ListOf(&["classic", "consumer", "streams", "share"]))
        .doc("The enabled group protocols. Without `consumer`, the new consumer protocol is refused. Share groups are always \
              available, and ottla has no streams groups.");
    pub(crate) GROUP_INITIAL_REBALANCE_DELAY_MS = key("group.initial.rebalance.delay.ms", Kind::Int)
        .default("3000").valid(Valid::AtLeast(0))
        .doc("How long the coordinator waits for more members before the first rebalance of a classic group.");
    pub(crate) GROUP_MAX_SESSION_TIMEOUT_MS = key("group.max.session.timeout.ms", Kind::Int).default("1800000").valid(Valid::AtLeast(0))
        .doc("The longest session timeout that a member of a classic group may have.");
    pub(crate) GROUP_MAX_SIZE = key("group.max.size", Kind::Int).default("2147483647").valid(Valid::AtLeast(1))
        .doc("The maximum number of members of a classic group.");
    pub(crate) GROUP_MIN_SESSION_TIMEOUT_MS = key("group.min.session.timeout.ms", Kind::Int).default("6000").valid(Valid::AtLeast(0))
        .doc("The shortest session timeout that a member of a classic group may have.");
    pub(crate) HTTP_ALLOWED_HOSTS = key("http.allowed.hosts", Kind::List).default("")
        .doc("Host names under which the HTTP listener answers, besides the node's own; *.example.com allows a domain, * all.");
    pub(crate) HTTP_CONSOLE = key("http.console", Kind::String).default("auto").valid(Valid::OneOf(&["auto", "read", "write", "off"]))
        .doc("What the console allows. With `auto`, it follows the permissions of the signed-in user; without users, it is \
              read-only and serves only the node's own machine.");
    pub(crate) HTTP_LISTENER = key("http.listener", Kind::String).default(crate::DEFAULT_HTTP)
        .doc("Where the console, metrics and health are served: HOST:PORT, or off.");
    pub(crate) HTTP_PRODUCE = key("http.produce", Kind::String).default("auto").valid(Valid::OneOf(&["auto", "on", "off"])).dynamic()
        .unknown_to_kafka()
        .doc("Whether clients can produce records over HTTP. With `auto`, a cluster without logins serves only the node's own \
              machine; with `on`, every machine. An upgrade of the cluster to feature level 22 sets this to off.");
    pub(crate) INTER_BROKER_LISTENER_NAME = key("inter.broker.listener.name", Kind::String)
        .doc("The listener over which brokers replicate from each other.");
    pub LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS = key("leader.imbalance.check.interval.seconds", Kind::Long)
        .default("300").valid(Valid::AtLeast(1))
        .doc("How often the controller moves leadership back to preferred replicas, and tries to elect leaders for partitions \
              that have none. Unless you set it, a broker also gets its leaderships back once it has been in sync for 30 seconds.");
    pub(crate) LEADER_REPLICATION_THROTTLED_RATE = key("leader.replication.throttled.rate", Kind::Long)
        .default("9223372036854775807").valid(Valid::AtLeast(0)).dynamic()
        .doc("The maximum bytes per second that this broker sends to out-of-sync replicas of the partitions that are listed in \
              their topic's leader.replication.throttled.replicas.");
    pub(crate) LISTENER_SECURITY_PROTOCOL_MAP = key("listener.security.protocol.map", Kind::String)
        .default("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT")
        .doc("The security protocol of each listener name.");
    pub(crate) LISTENERS = key("listeners", Kind::List).default("PLAINTEXT://127.0.0.1:9092")
        .doc("The addresses on which the node listens, `name://host:port,...`.");
    pub(crate) LOG_CLEANER_BACKOFF_MS = key("log.cleaner.backoff.ms", Kind::Long).default("15000").valid(Valid::AtLeast(0)).dynamic()
        .doc("How long a log cleaner thread waits when it finds no log to compact.");
    pub(crate) LOG_CLEANER_DEDUPE_BUFFER_SIZE = key("log.cleaner.dedupe.buffer.size", Kind::Long)
        .default("134217728").valid(Valid::AtLeast(0)).dynamic()
        .doc("The total memory of all log cleaner threads for deduplicating keys, at 24 bytes per key. A log whose keys do not fit \
              takes several rounds, and the default is lower on a node with little memory.");
    pub LOG_CLEANER_DELETE_RETENTION_MS = key("log.cleaner.delete.retention.ms", Kind::Long)
        .default("86400000").valid(Valid::AtLeast(0)).dynamic()
        .doc("Default of the topic config delete.retention.ms.");
    pub(crate) LOG_CLEANER_ENABLE = key("log.cleaner.enable", Kind::Boolean).default("true")
        .doc("Whether logs with cleanup.policy=compact are compacted.");
    pub(crate) LOG_CLEANER_IO_BUFFER_LOAD_FACTOR = key("log.cleaner.io.buffer.load.factor", Kind::Double).default("0.9").dynamic()
        .doc("How full the log cleaner's deduplication buffer may become.");
    pub(crate) LOG_CLEANER_IO_BUFFER_SIZE = key("log.cleaner.io.buffer.size", Kind::Int)
        .default("524288").valid(Valid::AtLeast(0)).dynamic()
        .doc("The total size of the I/O buffers of all log cleaner threads, in bytes.");
    pub(crate) LOG_CLEANER_IO_MAX_BYTES_PER_SECOND = key("log.cleaner.io.max.bytes.per.second", Kind::Double)
        .default("1.7976931348623157E308").dynamic()
        .doc("The maximum bytes per second that all log cleaner threads together read and write.");
    pub(crate) LOG_CLEANER_MAX_COMPACTION_LAG_MS = key("log.cleaner.max.compaction.lag.ms", Kind::Long)
        .default("9223372036854775807").valid(Valid::AtLeast(1)).dynamic()
        .doc("Default of the topic config max.compaction.lag.ms.");
    pub(crate) LOG_CLEANER_MIN_CLEANABLE_RATIO = key("log.cleaner.min.cleanable.ratio", Kind::Double)
        .default("0.5").valid(Valid::Ratio).dynamic()
        .doc("Default of the topic config min.cleanable.dirty.ratio.");
    pub LOG_CLEANER_MIN_COMPACTION_LAG_MS = key("log.cleaner.min.compaction.lag.ms", Kind::Long)
        .default("0").valid(Valid::AtLeast(0)).dynamic()
        .doc("Default of the topic config min.compaction.lag.ms.");
    pub(crate) LOG_CLEANER_THREADS = key("log.cleaner.threads", Kind::Int).default("1").valid(Valid::AtLeast(0)).dynamic()
        .doc("The number of logs that are compacted at the same time. 0 turns compaction off.");
    pub LOG_CLEANUP_POLICY = key("log.cleanup.policy", Kind::List)
        .default("delete").valid(Valid::ListOf(&["compact", "delete"])).dynamic()
        .doc("Default of the topic config cleanup.policy.");
    pub(crate) LOG_DIR = key("log.dir", Kind::List).default("./ottla-data")
        .doc("The data directories, when log.dirs is not given.");
    pub(crate) LOG_DIR_FAILURE_TIMEOUT_MS = key("log.dir.failure.timeout.ms", Kind::Long).default("30000").valid(Valid::AtLeast(1))
        .doc("The broker takes a data directory offline when a disk operation in it has been pending for this long.");
    pub(crate) LOG_DIR_STALL_MS = key("log.dir.stall.ms", Kind::Long).default("2000").valid(Valid::AtLeast(1))
        .doc("When a disk operation has been pending for this long, leadership moves away from its data directory until the disk \
              responds, unless every partition there has one replica. If a core or all directories stall, the broker asks to be \
              fenced.");
    pub(crate) LOG_DIRS = key("log.dirs", Kind::List)
        .doc("The data directories, comma-separated.");
    pub(crate) LOG_FLUSH_DIRTY_BYTES = key("log.flush.dirty.bytes", Kind::Long).default("67108864").valid(Valid::AtLeast(1))
        .doc("The background flusher syncs a partition with this many unsynced bytes.");
    pub(crate) LOG_FLUSH_DIRTY_MS = key("log.flush.dirty.ms", Kind::Long).default("60000").valid(Valid::AtLeast(1))
        .doc("The background flusher syncs a partition that has had unsynced bytes for this long.");
    pub LOG_FLUSH_INTERVAL_MESSAGES = key("log.flush.interval.messages", Kind::Long)
        .default("9223372036854775807").valid(Valid::AtLeast(1)).dynamic()
        .doc("Default of the topic config flush.messages.");
    pub(crate) LOG_FLUSH_INTERVAL_MS = key("log.flush.interval.ms", Kind::Long).dynamic()
        .doc("Default of the topic config flush.ms.");
    pub(crate) LOG_FLUSH_SCHEDULER_INTERVAL_MS = key("log.flush.scheduler.interval.ms", Kind::Long).default("9223372036854775807")
        .doc("Default of log.flush.interval.ms when that is not given.");
    pub(crate) LOG_INDEX_INTERVAL_BYTES = key("log.index.interval.bytes", Kind::Int).default("4096").valid(Valid::AtLeast(0)).dynamic()
        .doc("Default of the topic config index.interval.bytes.");
    pub(crate) LOG_INDEX_SIZE_MAX_BYTES = key("log.index.size.max.bytes", Kind::Int)
        .default("10485760").valid(Valid::AtLeast(4)).dynamic()
        .doc("Default of the topic config segment.index.bytes.");
    pub(crate) LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS = key("log.message.timestamp.after.max.ms", Kind::Long)
        .default("3600000").valid(Valid::AtLeast(0)).dynamic()
        .doc("Default of the topic config message.timestamp.after.max.ms.");
    pub(crate) LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS = key("log.message.timestamp.before.max.ms", Kind::Long)
        .default("9223372036854775807").valid(Valid::AtLeast(0)).dynamic()
        .doc("Default of the topic config message.timestamp.before.max.ms.");
    pub(crate) LOG_MESSAGE_TIMESTAMP_TYPE = key("log.message.timestamp.type", Kind::String)
        .default("CreateTime").valid(Valid::OneOf(&["CreateTime", "LogAppendTime"])).dynamic()
        .doc("Default of the topic config message.timestamp.type.");
    pub(crate) LOG_PREALLOCATE = key("log.preallocate", Kind::Boolean).default("false").dynamic().unused()
        .doc("Default of the topic config preallocate.");
    pub LOG_RETENTION_BYTES = key("log.retention.bytes", Kind::Long).default("-1").dynamic()
        .doc("Default of the topic config retention.bytes.");
    pub(crate) LOG_RETENTION_CHECK_INTERVAL_MS = key("log.retention.check.interval.ms", Kind::Long)
        .default("300000").valid(Valid::AtLeast(1))
        .doc("How often retention looks for segments to remove.");
    pub LOG_RETENTION_HOURS = key("log.retention.hours", Kind::Int).default("168")
        .doc("Default of the topic config retention.ms, in hours. log.retention.ms and log.retention.minutes take precedence.");
    pub LOG_RETENTION_MINUTES = key("log.retention.minutes", Kind::Int)
        .doc("Default of the topic config retention.ms, in minutes. It takes precedence over log.retention.hours.");
    pub LOG_RETENTION_MS = key("log.retention.ms", Kind::Long).valid(Valid::NotZero).dynamic()
        .doc("Default of the topic config retention.ms.");
    pub(crate) LOG_ROLL_HOURS = key("log.roll.hours", Kind::Int).default("168").valid(Valid::AtLeast(1))
        .doc("Default of the topic config segment.ms, in hours.");
    pub(crate) LOG_ROLL_JITTER_HOURS = key("log.roll.jitter.hours", Kind::Int).default("0").valid(Valid::AtLeast(0))
        .doc("Default of the topic config segment.jitter.ms, in hours.");
    pub(crate) LOG_ROLL_JITTER_MS = key("log.roll.jitter.ms", Kind::Long).valid(Valid::AtLeast(0)).dynamic()
        .doc("Default of the topic config segment.jitter.ms.");
    pub(crate) LOG_ROLL_MS = key("log.roll.ms", Kind::Long).valid(Valid::AtLeast(1)).dynamic()
        .doc("Default of the topic config segment.ms.");
    pub(crate) LOG_SCRUB_BYTES_PER_SECOND = key("log.scrub.bytes.per.second", Kind::Long)
        .default("8388608").valid(Valid::AtLeast(1)).dynamic()
        .unknown_to_kafka()
        .doc("How fast the scrubber reads. A scheduled pass reads faster if it could not finish within log.scrub.interval.ms otherwise.");
    pub(crate) LOG_SCRUB_INTERVAL_MS = key("log.scrub.interval.ms", Kind::Long).default("604800000").valid(Valid::AtLeast(0)).dynamic()
        .unknown_to_kafka()
        .doc("The time between the starts of two passes of the scrubber, which reads all logs of the node to find damage. 0 turns the \
              scheduled passes off.");
    pub(crate) LOG_SEGMENT_BYTES = key("log.segment.bytes", Kind::Int).default("1073741824").valid(Valid::AtLeast(1_048_576)).dynamic()
        .doc("Default of the topic config segment.bytes.");
    pub(crate) LOG_SEGMENT_DELETE_DELAY_MS = key("log.segment.delete.delay.ms", Kind::Long)
        .default("60000").valid(Valid::AtLeast(0)).dynamic()
        .doc("Default of the topic config file.delete.delay.ms.");
    pub(crate) MAX_CONNECTIONS = key("max.connections", Kind::Int).default("2147483647").valid(Valid::AtLeast(0)).dynamic()
        .doc("The maximum number of open connections. The node closes further ones immediately.");
    pub(crate) MAX_CONNECTIONS_PER_IP = key("max.connections.per.ip", Kind::Int)
        .default("2147483647").valid(Valid::AtLeast(0)).dynamic()
        .doc("The maximum number of open connections from one IP address.");
    pub(crate) MAX_DECOMPRESSED_MESSAGE_BYTES = key("max.decompressed.message.bytes", Kind::Int)
        .default("2147483639").valid(Valid::Between(1, 2_147_483_639)).dynamic()
        .doc("Default of the topic config of the same name.");
    pub(crate) MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS = key("max.incremental.fetch.session.cache.slots", Kind::Int)
        .default("1000").valid(Valid::AtLeast(0))
        .doc("How many incremental fetch sessions are kept.");
    pub(crate) MAX_REQUEST_PARTITION_SIZE_LIMIT = key("max.request.partition.size.limit", Kind::Int)
        .default("2000").valid(Valid::AtLeast(1))
        .doc("The maximum number of partitions in one DescribeTopicPartitions response.");
    pub MESSAGE_MAX_BYTES = key("message.max.bytes", Kind::Int).default("1048588").valid(Valid::AtLeast(0)).dynamic()
        .doc("Default of the topic config max.message.bytes.");
    pub(crate) METADATA_LOG_DIR = key("metadata.log.dir", Kind::String)
        .doc("The directory of the metadata quorum's log. The default is the first data directory.");
    pub(crate) METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS = key("metadata.log.max.snapshot.interval.ms", Kind::Long)
        .default("3600000").valid(Valid::AtLeast(0))
        .doc("The longest time before a metadata change is written to a snapshot; 0 means no limit. The node also takes a \
              snapshot every 10000 entries.");
    pub(crate) MIN_INSYNC_REPLICAS = key("min.insync.replicas", Kind::Int).valid(Valid::AtLeast(1)).dynamic()
        .doc("Default of the topic config of the same name. A value in a node's configuration counts only when the cluster is created; \
              change it later with `ottla broker config set`.");
    pub(crate) NODE_ID = key("node.id", Kind::Int).default("1").valid(Valid::AtLeast(0))
        .doc("The id of this node, which must be unique in the cluster.");
    pub(crate) NUM_NETWORK_THREADS = key("num.network.threads", Kind::Int).valid(Valid::AtLeast(1))
        .doc("The number of threads that serve clients' requests. The default is one per CPU.");
    pub(crate) NUM_PARTITIONS = key("num.partitions", Kind::Int).default("1").valid(Valid::AtLeast(1))
        .doc("The default number of partitions of a new topic.");
    pub(crate) NUM_RECOVERY_THREADS_PER_DATA_DIR = key("num.recovery.threads.per.data.dir", Kind::Int)
        .default("2").valid(Valid::AtLeast(1))
        .doc("How many large partitions, or groups of small ones, a directory recovers at once after an unclean shutdown.");
    pub(crate) NUM_REPLICA_FETCHERS = key("num.replica.fetchers", Kind::Int).default("1")
        .doc("The number of threads that replicate from leaders, each with a connection to every leader. The broker starts at \
              least 1 and at most 64.");
    pub(crate) OFFSET_METADATA_MAX_BYTES = key("offset.metadata.max.bytes", Kind::Int).default("4096").valid(Valid::AtLeast(0))
        .doc("The maximum size of the metadata that a client may commit with an offset.");
    pub(crate) OFFSETS_COMMIT_TIMEOUT_MS = key("offsets.commit.timeout.ms", Kind::Int).default("5000").valid(Valid::AtLeast(1))
        .doc("How long the group coordinator waits for a write, such as an offset commit, to be replicated. After this timeout, \
              the client gets a retriable error.");
    pub(crate) OFFSETS_RETENTION_CHECK_INTERVAL_MS = key("offsets.retention.check.interval.ms", Kind::Long)
        .default("600000").valid(Valid::AtLeast(1))
        .doc("How often the coordinator looks for committed offsets that have expired under offsets.retention.minutes.");
    pub OFFSETS_RETENTION_MINUTES = key("offsets.retention.minutes", Kind::Int).default("10080").valid(Valid::AtLeast(1))
        .doc("How long the offsets of a group without members are kept.");
    pub(crate) OFFSETS_TOPIC_NUM_PARTITIONS = key("offsets.topic.num.partitions", Kind::Int).default("50").valid(Valid::AtLeast(1))
        .doc("The number of partitions with which __consumer_offsets is created. If that number changes later, groups no longer \
              find their offsets.");
    pub OFFSETS_TOPIC_REPLICATION_FACTOR = key("offsets.topic.replication.factor", Kind::Short).valid(Valid::AtLeast(1))
        .doc("The replication factor with which __consumer_offsets is created. By default, the topic has a replica on each broker, and \
              grows to at most 3 as brokers arrive.");
    pub(crate) OFFSETS_TOPIC_SEGMENT_BYTES = key("offsets.topic.segment.bytes", Kind::Int)
        .default("104857600").valid(Valid::AtLeast(1_048_576))
        .doc("The segment size with which __consumer_offsets is created.");
    pub(crate) PROCESS_ROLES = key("process.roles", Kind::List).valid(Valid::ListOf(&["broker", "controller"]))
        .doc("The roles of the node: broker, controller, or both, which is the default.");
    pub(crate) PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS = key("producer.id.expiration.check.interval.ms", Kind::Int)
        .default("600000").valid(Valid::AtLeast(1))
        .doc("How often the broker looks for expired producer ids.");
    pub(crate) PRODUCER_ID_EXPIRATION_MS = key("producer.id.expiration.ms", Kind::Int)
        .default("86400000").valid(Valid::AtLeast(1)).dynamic()
        .doc("A producer id expires in a partition to which it has not written for this long.");
    pub(crate) QUEUED_MAX_REQUEST_BYTES = key("queued.max.request.bytes", Kind::Long).default("-1")
        .doc("The maximum total size of the requests in flight on the node, in bytes; -1 derives the limit from the node's memory.");
    pub(crate) REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND = key("replica.alter.log.dirs.io.max.bytes.per.second", Kind::Long)
        .default("9223372036854775807").valid(Valid::AtLeast(0)).dynamic()
        .doc("The maximum bytes per second that this broker copies for replicas that move from one of its log directories to another.");
    pub(crate) REPLICA_FETCH_MAX_BYTES = key("replica.fetch.max.bytes", Kind::Int).default("1048576").valid(Valid::AtLeast(0))
        .doc("The maximum number of bytes that a follower requests for each partition in a fetch.");
    pub(crate) REPLICA_FETCH_MIN_BYTES = key("replica.fetch.min.bytes", Kind::Int).default("1")
        .doc("A follower's fetch waits for this many bytes.");
    pub(crate) REPLICA_FETCH_RESPONSE_MAX_BYTES = key("replica.fetch.response.max.bytes", Kind::Int)
        .default("10485760").valid(Valid::AtLeast(0))
        .doc("The maximum number of bytes that a follower requests in one fetch.");
    pub(crate) REPLICA_FETCH_WAIT_MAX_MS = key("replica.fetch.wait.max.ms", Kind::Int).default("500")
        .doc("How long a follower's fetch waits for new records.");
    pub REPLICA_LAG_TIME_MAX_MS = key("replica.lag.time.max.ms", Kind::Long).default("30000")
        .doc("A follower that has not caught up for this long leaves the ISR. With broker.sideline.enable, a silent or slow follower \
              leaves sooner.");
    pub(crate) REPLICA_SELECTOR_CLASS = key("replica.selector.class", Kind::String)
        .doc("With org.apache.kafka.common.replica.RackAwareReplicaSelector, consumers read from a replica in their client.rack. \
              Otherwise they read from the leader.");
    pub(crate) REQUEST_SLOW_MS = key("request.slow.ms", Kind::Long).default("1000").valid(Valid::AtLeast(-1)).dynamic()
        .unknown_to_kafka()
        .doc("The broker logs requests that take at least this long, with a breakdown of their time; -1 turns that off.");
    pub(crate) REQUEST_TIMEOUT_MS = key("request.timeout.ms", Kind::Int).default("30000")
        .doc("How long a broker waits for another node's answer.");
    pub(crate) SECURITY_INTER_BROKER_PROTOCOL = key("security.inter.broker.protocol", Kind::String).default("PLAINTEXT")
        .doc("Brokers connect to each other over the listener with this name, unless inter.broker.listener.name is set.");
    pub(crate) SOCKET_LISTEN_BACKLOG_SIZE = key("socket.listen.backlog.size", Kind::Int).default("1024").valid(Valid::AtLeast(1))
        .doc("The length of the kernel's queue of connections not yet accepted.");
    pub(crate) SOCKET_RECEIVE_BUFFER_BYTES = key("socket.receive.buffer.bytes", Kind::Int).default("-1")
        .doc("The kernel's receive buffer per connection; -1 leaves it to the system.");
    pub(crate) SOCKET_REQUEST_MAX_BYTES = key("socket.request.max.bytes", Kind::Int).default("104857600").valid(Valid::AtLeast(1))
        .doc("The maximum size of a request in bytes.");
    pub(crate) SOCKET_SEND_BUFFER_BYTES = key("socket.send.buffer.bytes", Kind::Int).default("-1")
        .doc("The kernel's send buffer per connection; -1 leaves it to the system.");
    pub(crate) TELEMETRY_MAX_BYTES = key("telemetry.max.bytes", Kind::Int).default("1048576").valid(Valid::AtLeast(1))
        .doc("The maximum size of the metrics that a client may push at once, both before and after decompression.");
    pub(crate) TRANSACTION_MAX_TIMEOUT_MS = key("transaction.max.timeout.ms", Kind::Int).default("900000").valid(Valid::AtLeast(1))
        .doc("The longest transaction.timeout.ms that a producer may ask for.");
    pub(crate) TRANSACTION_PARTITION_VERIFICATION_ENABLE = key("transaction.partition.verification.enable", Kind::Boolean)
        .default("true")
        .doc("Whether a leader asks the coordinator before an older client begins a transaction in a partition. Without this \
              check, a delayed batch can cause a hanging transaction.");
    pub(crate) TRANSACTION_STATE_LOG_MIN_ISR = key("transaction.state.log.min.isr", Kind::Int).default("2").valid(Valid::AtLeast(1))
        .doc("The min.insync.replicas with which __transaction_state is created. Its effective value is at most the number of replicas.");
    pub(crate) TRANSACTION_STATE_LOG_NUM_PARTITIONS = key("transaction.state.log.num.partitions", Kind::Int)
        .default("50").valid(Valid::AtLeast(1))
        .doc("The number of partitions with which __transaction_state is created.");
    pub TRANSACTION_STATE_LOG_REPLICATION_FACTOR = key("transaction.state.log.replication.factor", Kind::Short)
        .valid(Valid::AtLeast(1))
        .doc("The replication factor with which __transaction_state is created. By default, the topic has a replica on each broker, \
              and grows to at most 3 as brokers arrive.");
    pub(crate) TRANSACTION_STATE_LOG_SEGMENT_BYTES = key("transaction.state.log.segment.bytes", Kind::Int)
        .default("104857600").valid(Valid::AtLeast(1_048_576))
        .doc("The segment size with which __transaction_state is created.");
    pub TRANSACTIONAL_ID_EXPIRATION_MS = key("transactional.id.expiration.ms", Kind::Int)
        .default("604800000").valid(Valid::AtLeast(1))
        .doc("How long a transactional id without a transaction is kept.");
    pub(crate) UNCLEAN_LEADER_ELECTION_ENABLE = key("unclean.leader.election.enable", Kind::Boolean).default("false").dynamic()
        .doc("Default of the topic config of the same name.");
    pub(crate) VALIDATE_RECORDS = key("validate.records", Kind::String)
        .default("full").valid(Valid::OneOf(&["auto", "full", "header"])).dynamic()
        .unknown_to_kafka()
        .doc("Default of the topic config of the same name.");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::key::Effect;

    #[test]
    fn the_table_is_sorted_and_its_defaults_are_legal() {
        assert!(BROKER_KEYS.is_sorted_by(|a, b| a.name < b.name));
        assert!(remote_keys::REMOTE_KEYS.is_sorted_by(|a, b| a.name < b.name));
        let keys = all();
        assert!(
            keys.is_sorted_by(|a, b| a.name < b.name),
            "a key is in both tables"
        );
        for key in keys {
            if let Some(default) = key.default {
                assert_eq!(
                    key.normalise(default).as_deref(),
                    Ok(default),
                    "{}",
                    key.name
                );
            }
        }
    }

    #[test]
    fn keys_kafka_knows_and_ottla_does_not_use_are_found() {
        let unused = find("num.io.threads").map(|key| key.effect);
        assert_eq!(unused, Some(Effect::Unused));
        assert_eq!(
            find("num.partitions").map(|key| key.effect),
            Some(Effect::Used)
        );
        assert!(find("num.partition").is_none());
    }
}
