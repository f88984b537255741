//! The commands that the controller accepts, with their results and errors. Pure: it uses no I/O
//! and no clock.
//!
//! The quorum's log never contains commands, only the metadata records that they produce. Each
//! error carries the details for its message. `broker/request/admin_error.rs` maps the errors to Kafka
//! error codes.

mod checkups;
mod directories;
mod elections;
mod features;
mod kept;
mod mirrors;
mod nodes;
mod reassignments;
mod recovery;
mod remote;
mod replication;
mod security;

use std::collections::BTreeMap;

use ottla_config::TopicConfigError;
use ottla_config::keys::group_keys::GroupConfigError;
use ottla_config::keys::key::ValueError;
use ottla_config::subscription::SubscriptionError;
use ottla_metadata::acl::{Acl, AclFilter};
use ottla_metadata::feature::LevelTooLow;
use ottla_metadata::image::FeatureRange;
use ottla_metadata::record::EndpointRecord;
use ottla_metadata::{BrokerEpoch, BrokerId, Incarnation, Overrides, TopicId};
use ottla_storage::ids::{DirectoryId, LeaderEpoch};
use ottla_storage::time::WallMillis;

pub use checkups::Checkup;
pub use directories::{
    AssignReplicaError, AssignReplicas, AssignedReplica, AssignedReplicas, ByDirectory,
    ReportDirectories,
};
pub use elections::{ElectLeaders, ElectionError, ElectionKind, TopicElections};
pub use features::{FeatureChange, FeatureError, FeatureErrorKind, FeatureUpdate, UpdateFeatures};
pub use kept::{AlterKeptTopics, KeptTopicError};
pub use mirrors::{MirrorError, Mirrored, UpdateMirror};
pub use nodes::{AlterNodes, NodeError};
pub use reassignments::{AlterReassignments, LogSizes, ReassignError, Reassignment};
pub use recovery::{ElectReplica, ElectReplicaError, LogReport, PartitionLogs, RecoverPartitions};
pub use remote::RemoteError;
pub use replication::{
    AlterPartition, AlterPartitionError, AlterPartitionOne, AlteredPartition, AlteredPartitions,
    Heartbeat, HeartbeatAnswer,
};
pub use security::{AlterCredentials, AlterQuotas, CredentialChange, SecurityError};

/// One request to the controller.
#[derive(Clone, Debug)]
pub enum Command {
    /// Create topics.
    CreateTopics(CreateTopics),
    /// Delete topics. If the cluster keeps deleted topics, those that are not internal stay
    /// restorable.
    DeleteTopics(DeleteTopics),
    /// Restore or purge deleted topics that are still restorable, or record the outcome of a
    /// transaction that wrote to such a topic.
    AlterKeptTopics(AlterKeptTopics),
    /// Add partitions to topics.
    CreatePartitions(CreatePartitions),
    /// Change dynamic configs.
    AlterConfigs(AlterConfigs),
    /// Register a broker's process.
    RegisterBroker(RegisterBroker),
    /// Fence, unfence, shut down or unregister a broker.
    ChangeBroker(ChangeBroker),
    /// Change the ISRs of partitions.
    AlterPartition(AlterPartition),
    /// Record which directories hold a broker's replicas.
    AssignReplicas(AssignReplicas),
    /// Record which of a broker's data directories are full, and which are cordoned (closed to new
    /// replicas).
    ReportDirectories(ReportDirectories),
    /// Process a broker's heartbeat.
    Heartbeat(Heartbeat),
    /// Elect leaders.
    ElectLeaders(ElectLeaders),
    /// Run unclean elections in leaderless partitions, based on the replicas' descriptions of their
    /// logs.
    RecoverPartitions(RecoverPartitions),
    /// Elect the replica that an operator names.
    ElectReplica(ElectReplica),
    /// Move partitions to other brokers.
    AlterReassignments(AlterReassignments),
    /// Raise or lower the levels of features.
    UpdateFeatures(UpdateFeatures),
    /// Adds, changes or removes the metadata of nodes, such as their roles and voting status.
    /// This command also sets a new cluster's first feature level.
    AlterNodes(AlterNodes),
    /// Change a mirror, which copies topics from another cluster, or the state of its topics.
    UpdateMirror(UpdateMirror),
    /// Change the metadata about the object store, for example to record an upload or a backup.
    UpdateRemote(ottla_metadata::remote::RemoteChange),
    /// Add ACLs.
    CreateAcls(Vec<Acl>),
    /// Remove the ACLs that match one of the filters.
    DeleteAcls(Vec<AclFilter>),
    /// Set or delete the passwords of users.
    AlterCredentials(AlterCredentials),
    /// Set or remove client quotas.
    AlterQuotas(AlterQuotas),
    /// Give a broker a block of producer ids.
    AllocateProducerIds {
        /// The broker.
        broker: BrokerId,
        /// The broker's epoch.
        epoch: BrokerEpoch,
    },
    /// Act on the result of a health check that the nodes run on each other.
    Checkup(Checkup),
    /// Give a broker back the leadership of the partitions for which it is the preferred leader.
    /// The controller issues this command itself.
    ReturnLeaders(BrokerId),
    /// Remove the replication throttles of reassignments that have ended, unless automatic moves
    /// that are due in this survey need them. The controller issues this command itself.
    EndThrottles(std::sync::Arc<crate::survey::Survey>),
    /// Start the automatic reassignments that are due: of decommissions, healing and balancing.
    MoveReplicas(std::sync::Arc<crate::survey::Survey>),
    /// Add replicas to growing internal topics, and elect preferred leaders. The controller issues
    /// this command itself.
    BalanceLeaders,
}

impl Command {
    /// Whether this command takes priority over admin requests, because the cluster's availability
    /// depends on it.
    pub(crate) const fn is_urgent(&self) -> bool {
        match self {
            Self::RegisterBroker(_)
            | Self::ChangeBroker(_)
            | Self::AlterPartition(_)
            | Self::AssignReplicas(_)
            | Self::ReportDirectories(_)
            | Self::Heartbeat(_)
            | Self::Checkup(_)
            | Self::AlterNodes(_)
            | Self::RecoverPartitions(_)
            | Self::AllocateProducerIds { .. } => true,
            Self::CreateTopics(_)
            | Self::UpdateMirror(_)
            | Self::UpdateRemote(_)
            | Self::DeleteTopics(_)
            | Self::AlterKeptTopics(_)
            | Self::CreatePartitions(_)
            | Self::ElectLeaders(_)
            | Self::ElectReplica(_)
            | Self::AlterReassignments(_)
            | Self::MoveReplicas(_)
            | Self::BalanceLeaders
            | Self::ReturnLeaders(_)
            | Self::EndThrottles(_)
            | Self::UpdateFeatures(_)
            | Self::CreateAcls(_)
            | Self::DeleteAcls(_)
            | Self::AlterCredentials(_)
            | Self::AlterQuotas(_)
            | Self::AlterConfigs(_) => false,
        }
    }
}

/// The result of a command. If a variant holds a list, the list has one result for each item of the
/// command, in the same order. The exception is `ElectLeaders`.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The result of [`Command::CreateTopics`].
    CreateTopics(Vec<Result<CreatedTopic, CreateTopicError>>),
    /// The result of [`Command::DeleteTopics`].
    DeleteTopics(Vec<Result<DeletedTopic, DeleteTopicError>>),
    /// The result of [`Command::AlterKeptTopics`].
    AlterKeptTopics(Result<(), KeptTopicError>),
    /// The result of [`Command::CreatePartitions`].
    CreatePartitions(Vec<Result<(), CreatePartitionsError>>),
    /// The result of [`Command::AlterConfigs`].
    AlterConfigs(Vec<Result<(), AlterConfigsError>>),
    /// The result of [`Command::RegisterBroker`].
    RegisterBroker(Result<BrokerEpoch, RegisterError>),
    /// The result of [`Command::ChangeBroker`].
    ChangeBroker(Result<(), ChangeBrokerError>),
    /// The result of [`Command::AlterPartition`].
    AlterPartition(Result<AlteredPartitions, ChangeBrokerError>),
    /// The result of [`Command::AssignReplicas`].
    AssignReplicas(Result<AssignedReplicas, ChangeBrokerError>),
    /// The result of [`Command::ReportDirectories`].
    ReportDirectories(Result<(), ChangeBrokerError>),
    /// The result of [`Command::Heartbeat`].
    Heartbeat(Result<HeartbeatAnswer, ChangeBrokerError>),
    /// The result of [`Command::ElectLeaders`].
    ElectLeaders(Vec<TopicElections>),
    /// The result of [`Command::RecoverPartitions`]. The caller reads the metadata to learn which
    /// partitions got a leader.
    RecoverPartitions,
    /// The result of [`Command::ElectReplica`]: the new leader epoch.
    ElectReplica(Result<LeaderEpoch, ElectReplicaError>),
    /// The result of [`Command::AlterReassignments`].
    AlterReassignments(Vec<Result<(), ReassignError>>),
    /// The result of [`Command::UpdateFeatures`].
    UpdateFeatures(Result<(), FeatureError>),
    /// The result of [`Command::AlterNodes`], with the reserved node id if the command requested
    /// one.
    AlterNodes(Result<Option<BrokerId>, NodeError>),
    /// The result of [`Command::UpdateMirror`].
    UpdateMirror(Result<(), MirrorError>),
    /// The result of [`Command::UpdateRemote`].
    UpdateRemote(Result<(), RemoteError>),
    /// The result of [`Command::CreateAcls`].
    CreateAcls(Result<(), SecurityError>),
    /// The result of [`Command::DeleteAcls`]: the ACLs that each filter matched.
    DeleteAcls(Vec<Vec<Acl>>),
    /// The result of [`Command::AlterCredentials`].
    AlterCredentials(Vec<Result<(), SecurityError>>),
    /// The result of [`Command::AlterQuotas`].
    AlterQuotas(Result<(), SecurityError>),
    /// The result of [`Command::MoveReplicas`], [`Command::BalanceLeaders`],
    /// [`Command::ReturnLeaders`] and [`Command::EndThrottles`].
    Balance,
    /// The result of [`Command::AllocateProducerIds`].
    AllocateProducerIds(Result<ProducerIdBlock, AllocateError>),
    /// The result of [`Command::Checkup`].
    Checkup,
}

/// Topics to create.
#[derive(Clone, Debug, Default)]
pub struct CreateTopics {
    /// The topics, in the order of the request.
    pub topics: Vec<NewTopic>,
    /// Whether to validate the request without changing anything.
    pub validate_only: bool,
}

/// A topic to create.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    /// The topic's name.
    pub name: String,
    /// The number of partitions, or -1 for the default.
    pub partitions: i32,
    /// The replication factor, or -1 for the default.
    pub replication_factor: i16,
    /// The client's manual replica assignment for each partition. If the list is empty, the
    /// controller places the replicas.
    pub assignments: Vec<Assignment>,
    /// The config overrides. `None` stands for a null value in the request.
    pub configs: Vec<(String, Option<String>)>,
}

/// A client's manual replica assignment for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The partition.
    pub partition: i32,
    /// The broker ids of the replicas.
    pub brokers: Vec<i32>,
}

/// A topic that was created, or that would have been created without `validate_only`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatedTopic {
    /// The topic's id.
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of each partition.
    pub replication_factor: i16,
    /// The topic's config overrides.
    pub overrides: Overrides,
}

/// Why a topic was not created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CreateTopicError {
    /// The request names the topic more than once.
    #[error("Duplicate topic name.")]
    Duplicate,
    /// The name is reserved for the quorum's log.
    #[error("Creation of internal topic __cluster_metadata is prohibited.")]
    Reserved,
    /// The name is invalid.
    #[error("Topic name is invalid: {0}")]
    Name(NameError),
    /// A topic with this name already exists.
    #[error("Topic '{name}' already exists.")]
    Exists {
        /// The topic's name.
        name: String,
    },
    /// The name differs from an existing topic's name only in '.' and '_'.
    #[error("Topic '{name}' collides with existing topic: {existing}")]
    Collision {
        /// The requested name.
        name: String,
        /// The name of the existing topic.
        existing: String,
    },
    /// Some configs have a null value.
    #[error("Null value not supported for topic configs: {}", keys.join(","))]
    NullConfig {
        /// The config keys whose value is null.
        keys: Vec<String>,
    },
    /// A config is invalid.
    #[error(transparent)]
    Config(#[from] TopicConfigError),
    /// The request has both a manual assignment and a partition count or replication factor.
    #[error("A manual partition assignment was specified, but {what} was not set to -1.")]
    NumberWithAssignment {
        /// The name of the field that should have been -1.
        what: &'static str,
    },
    /// The manual replica assignment is invalid.
    #[error(transparent)]
    Assignment(#[from] AssignmentError),
    /// The number of partitions is invalid.
    #[error("Number of partitions was set to an invalid non-positive value.")]
    Partitions,
    /// The replicas can't be placed.
    #[error(transparent)]
    Placement(#[from] PlacementError),
    /// The request would produce too many metadata records.
    #[error(transparent)]
    TooLarge(#[from] OperationTooLarge),
    /// A node could not hold the partitions.
    #[error(transparent)]
    Memory(#[from] TooLittleMemory),
}

/// Why a topic name is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The name is empty.
    #[error("the empty string is not allowed")]
    Empty,
    /// The name is "." or "..".
    #[error("'.' or '..' is not allowed")]
    Dots,
    /// The name has more than 249 bytes.
    #[error("the length of '{name}' is longer than the max allowed length 249")]
    Length {
        /// The invalid topic name.
        name: String,
    },
    /// The name contains a character other than ASCII letters, digits, '.', '_' and '-'.
    #[error(
        "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
    )]
    Characters {
        /// The invalid topic name.
        name: String,
    },
}

/// Why a manual replica assignment is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AssignmentError {
    /// A partition is named twice.
    #[error("Found multiple manual partition assignments for partition {partition}")]
    DuplicatePartition {
        /// The index of the repeated partition.
        partition: i32,
    },
    /// The partitions are not numbered consecutively from 0.
    #[error("partitions should be a consecutive 0-based integer sequence")]
    Gap,
    /// A partition's list of replicas is empty.
    #[error("The manual partition assignment includes an empty replica list.")]
    Empty,
    /// A partition's list of replicas names the same broker twice.
    #[error("The manual partition assignment includes the broker {broker} more than once.")]
    DuplicateBroker {
        /// The broker.
        broker: i32,
    },
    /// No broker with this id is registered.
    #[error(
        "The manual partition assignment includes broker {broker}, but no such broker is registered."
    )]
    UnknownBroker {
        /// The broker.
        broker: i32,
    },
    /// The broker is being decommissioned.
    #[error("Broker {broker} is being decommissioned, and accepts no new replicas.")]
    Leaving {
        /// The broker.
        broker: i32,
    },
    /// All of the broker's data directories are listed in `cordoned.log.dirs`, so the broker takes
    /// no new replicas.
    #[error(
        "Broker {broker} takes no new replicas, because all its log directories are cordoned: \
         choose another broker, or change its cordoned.log.dirs."
    )]
    Cordoned {
        /// The broker.
        broker: i32,
    },
    /// The partitions do not all have the same number of replicas.
    #[error(
        "The manual partition assignment includes a partition with {found} replica(s), but this is \
         not consistent with previous partitions, which have {expected} replica(s)."
    )]
    ReplicationFactor {
        /// The number of replicas of this partition.
        found: usize,
        /// The number of replicas that the partitions before this one have.
        expected: usize,
    },
    /// All brokers that are assigned to a partition are fenced or shutting down.
    #[error(
        "All brokers specified in the manual partition assignment for partition {partition} are fenced or in controlled shutdown."
    )]
    NobodyActive {
        /// The partition.
        partition: i32,
    },
    /// The number of assignments differs from the number of partitions to add.
    #[error(
        "Attempted to add {added} additional partition(s), but only {assigned} assignment(s) were specified."
    )]
    Count {
        /// The number of partitions to add.
        added: i64,
        /// The number of assignments in the request.
        assigned: usize,
    },
}

/// Why replicas can't be placed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// The replication factor is neither positive nor -1.
    #[error("Replication factor must be larger than 0, or -1 to use the default value.")]
    NotPositive,
    /// No broker can lead a new partition, for example because all are fenced.
    #[error("All brokers are currently fenced.")]
    NobodyActive,
    /// Too few usable brokers remain after excluding the brokers that have all their data
    /// directories in `cordoned.log.dirs`.
    #[error(
        "The target replication factor of {wanted} cannot be reached because {cordoned} broker(s) \
         have all their log directories cordoned: add a broker, or change cordoned.log.dirs."
    )]
    Cordoned {
        /// The requested replication factor.
        wanted: usize,
        /// The number of brokers whose directories are all cordoned.
        cordoned: usize,
    },
    /// The replication factor exceeds the number of brokers.
    #[error(
        "The target replication factor of {wanted} cannot be reached because only {registered} broker(s) are registered."
    )]
    TooFewBrokers {
        /// The requested replication factor.
        wanted: usize,
        /// The number of registered brokers that are neither shutting down nor being
        /// decommissioned.
        registered: usize,
    },
}

/// The operation would exceed the limit on metadata records per operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "The operation would create more than {max} metadata records, which is the limit of one operation; split it."
)]
pub struct OperationTooLarge {
    /// The most metadata records that one operation may produce.
    pub max: usize,
}

/// A node's memory could not hold the new partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "Node {node} has {memory_mib} MiB of memory, which is enough for {possible} more such partitions, but not for {wanted}. \
     Ask for fewer, delete and purge unused topics, or give the node more memory."
)]
pub struct TooLittleMemory {
    /// The node that has room for the fewest.
    pub node: BrokerId,
    /// The memory that it has declared.
    pub memory_mib: u64,
    /// The number of new partitions.
    pub wanted: usize,
    /// How many of them the node could hold.
    pub possible: u64,
}

/// Topics to delete.
#[derive(Clone, Debug, Default)]
pub struct DeleteTopics {
    /// The topics, in the order of the request.
    pub topics: Vec<TopicRef>,
    /// The start of the period in which the topics can be restored.
    pub now: WallMillis,
}

/// A client's reference to a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef {
    /// By name.
    Name(String),
    /// By id.
    Id(TopicId),
}

/// A topic that was deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The topic's id.
    pub id: TopicId,
    /// The topic's name.
    pub name: String,
}

/// Why a topic was not deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeleteTopicError {
    /// `delete.topic.enable` is false.
    #[error("Topic deletion is disabled.")]
    Disabled,
    /// The request names the topic more than once, by name or by id.
    #[error("Duplicate topic name or topic id.")]
    Duplicate,
    /// No topic has this name.
    #[error("This server does not host this topic-partition.")]
    UnknownName,
    /// No topic has this id.
    #[error("This server does not host this topic ID.")]
    UnknownId,
    /// The topic's `delete.protection` is true.
    #[error(
        "The topic is protected from deletion. To delete it, set its delete.protection to false first."
    )]
    Protected,
}

/// Partitions to add.
#[derive(Clone, Debug, Default)]
pub struct CreatePartitions {
    /// The topics, in the order of the request.
    pub topics: Vec<MorePartitions>,
    /// Whether to validate the request without changing anything.
    pub validate_only: bool,
}

/// Partitions to add to one topic.
#[derive(Clone, Debug)]
pub struct MorePartitions {
    /// The topic.
    pub topic: String,
    /// The requested total number of partitions.
    pub total: i32,
    /// The broker ids of each new partition's replicas. With `None`, the controller places the
    /// replicas.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// Why no partitions were added.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CreatePartitionsError {
    /// The request names the topic twice.
    #[error("Duplicate topic name.")]
    Duplicate,
    /// No topic has this name.
    #[error("This server does not host this topic-partition.")]
    UnknownTopic,
    /// The topic already has the requested number of partitions.
    #[error("Topic already has {current} partition(s).")]
    Unchanged {
        /// The current number of partitions.
        current: usize,
    },
    /// The topic already has more partitions than requested.
    #[error(
        "The topic {topic} currently has {current} partition(s); {total} would not be an increase."
    )]
    Fewer {
        /// The topic.
        topic: String,
        /// The current number of partitions.
        current: usize,
        /// The requested number of partitions.
        total: i32,
    },
    /// The topic is mirrored or is being restored from a backup, so its source determines the
    /// number of partitions.
    #[error(transparent)]
    Mirrored(#[from] Mirrored),
    /// The topic is internal, and its partition count determines where each key is stored.
    #[error(
        "The number of partitions of {topic} can't be changed, because coordinators use it to locate their stored state."
    )]
    Internal {
        /// The topic.
        topic: String,
    },
    /// The topic has `schedule.replace`.
    #[error(
        "The schedule {topic} cannot get more partitions, because a cancellation would then miss the partition of its record. \
         Its target can grow without it."
    )]
    ReplacingSchedule {
        /// The topic.
        topic: String,
    },
    /// The manual replica assignment is invalid.
    #[error(transparent)]
    Assignment(#[from] AssignmentError),
    /// The replicas can't be placed.
    #[error(transparent)]
    Placement(#[from] PlacementError),
    /// The request would produce too many metadata records.
    #[error(transparent)]
    TooLarge(#[from] OperationTooLarge),
    /// A node could not hold the partitions.
    #[error(transparent)]
    Memory(#[from] TooLittleMemory),
    /// The topic would exceed the maximum number of partitions. The limit exists because restoring
    /// a deleted topic must fit into one metadata operation.
    #[error("A topic can have at most {max} partitions. Ask for fewer, or use several topics.")]
    TooMany {
        /// The most partitions that a topic can have.
        max: usize,
    },
}

/// Dynamic configs to change.
#[derive(Clone, Debug, Default)]
pub struct AlterConfigs {
    /// The resources, in the order of the request.
    pub resources: Vec<AlterResource>,
    /// Whether to validate the request without changing anything.
    pub validate_only: bool,
}

/// The config changes for one resource, such as a topic or a broker.
#[derive(Clone, Debug)]
pub struct AlterResource {
    /// The resource to configure.
    pub resource: NamedResource,
    /// The changes to the resource's configs.
    pub change: ConfigChange,
}

/// Kafka's code for the config resource type `BROKER_LOGGER`.
pub const LOGGERS: i8 = 8;

/// A config resource as specified in a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NamedResource {
    /// A topic.
    Topic(String),
    /// One broker, or all brokers if the name is empty.
    Broker(String),
    /// A consumer group or a share group, whether it exists or not.
    Group(String),
    /// A subscription to clients' metrics, whether it exists or not.
    ClientMetrics(String),
    /// The loggers of one broker. The broker changes its log levels itself, without the controller.
    Loggers(String),
    /// A resource type for which ottla has no dynamic configs.
    Other {
        /// The code of the resource type.
        kind: i8,
        /// The resource's name.
        name: String,
    },
}

/// How a resource's configs change.
#[derive(Clone, Debug)]
pub enum ConfigChange {
    /// Changes only the listed keys.
    Incremental(Vec<(String, ConfigOp)>),
    /// Replaces the resource's configs. A few keys that ottla sets itself are kept if the request
    /// omits them. Null values are refused.
    Replace(Vec<(String, Option<String>)>),
}

/// An incremental change to one config key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigOp {
    /// Sets the value.
    Set(Option<String>),
    /// Removes the override, so that the default applies.
    Delete,
    /// Adds these items to a list value.
    Append(Option<String>),
    /// Removes these items from a list value.
    Subtract(Option<String>),
}

/// Why configs were not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlterConfigsError {
    /// The request names the resource twice.
    #[error("Each resource must appear at most once.")]
    DuplicateResource,
    /// The request names a key twice.
    #[error("Error due to duplicate config keys: {key}")]
    DuplicateKey {
        /// The repeated config key.
        key: String,
    },
    /// A value is null.
    #[error("Null value not supported for : {key}")]
    NullValue {
        /// The config key whose value is null.
        key: String,
    },
    /// No such topic.
    #[error("The topic '{topic}' does not exist.")]
    UnknownTopic {
        /// The topic's name.
        topic: String,
    },
    /// The topic's name is invalid.
    #[error("Topic name is invalid: {0}")]
    Name(NameError),
    /// The name of a broker resource is not a valid broker id.
    #[error("Unable to parse broker name '{name}' as a number from 0.")]
    BrokerName {
        /// The resource name in the request.
        name: String,
    },
    /// No such broker.
    #[error("No broker with id {broker} is registered.")]
    UnknownBroker {
        /// The broker.
        broker: BrokerId,
    },
    /// Resources of this type cannot be configured.
    #[error("Resources of type {kind} have no configs that can be altered here.")]
    UnsupportedResource {
        /// The code of the resource type.
        kind: i8,
    },
    /// The key of an append or subtract operation is not a known list config.
    #[error("Can't {op} to key {key} because its type is not LIST.")]
    NotAList {
        /// The name of the attempted operation: append or subtract.
        op: &'static str,
        /// The key.
        key: String,
    },
    /// A topic config is invalid.
    #[error(transparent)]
    Topic(#[from] TopicConfigError),
    /// A broker config has an unknown name.
    #[error("Unknown broker config name: {key}")]
    UnknownBrokerKey {
        /// The key.
        key: String,
    },
    /// A broker config can't change while the broker runs.
    #[error(
        "Cannot update these configs dynamically: {key}. The node reads it only at startup: change the node's \
         configuration and restart it."
    )]
    ReadOnly {
        /// The key.
        key: String,
    },
    /// The broker config exists in Kafka, but has no effect in ottla.
    #[error(
        "Cannot update these configs dynamically: {key}. ottla does not use it, so nothing would change."
    )]
    Unused {
        /// The key.
        key: String,
    },
    /// The values conflict with each other, or with existing settings.
    #[error("{0}")]
    Conflict(String),
    /// The name of a group resource is empty.
    #[error("Default group resources are not allowed.")]
    GroupName,
    /// A group config is invalid.
    #[error(transparent)]
    Group(#[from] GroupConfigError),
    /// A client metrics subscription is invalid.
    #[error(transparent)]
    Subscription(#[from] SubscriptionError),
    /// The config needs a higher feature level.
    #[error("{}", LevelTooLow::new(what, *needed).at(*level))]
    Level {
        /// The name of the required feature.
        what: &'static str,
        /// The required feature level.
        needed: u16,
        /// The cluster's feature level.
        level: u16,
    },
    /// The config must be the same on all brokers, so it cannot be set for a single broker.
    #[error(
        "Broker-level {key} cannot be altered: set it for the whole cluster, or for a topic if topics have this setting."
    )]
    NotPerBroker {
        /// The key.
        key: String,
    },
    /// The config can only be set for a single broker.
    #[error("{key} can only be set for single brokers: specify a broker id.")]
    OnlyPerBroker {
        /// The key.
        key: String,
    },
    /// The broker cannot be decommissioned, because too few other brokers can take its replicas.
    #[error(
        "{partition} has {factor} replicas, and only {there} brokers could hold one: start more brokers, or lower the \
         replication factor with `ottla topic alter --replication-factor`."
    )]
    NoRoom {
        /// The partition whose replicas cannot be placed, as `topic-index`.
        partition: String,
        /// The partition's replication factor.
        factor: usize,
        /// The number of remaining brokers that hold or could take a replica.
        there: usize,
    },
    /// After the change, no active broker would be allowed to lead partitions.
    #[error(
        "No other broker is available to lead partitions. Start or recommission another broker first."
    )]
    NobodyLeft,
    /// After the change, no node would be allowed to vote in the controller quorum.
    #[error(
        "No other node can be the controller. Start a node with the role `controller`, or give one a vote with `ottla quorum add`."
    )]
    NoControllerLeft,
    /// The setting cannot change while the topic is mirrored or is being restored from a backup.
    #[error(transparent)]
    Mirrored(#[from] Mirrored),
    /// A value is invalid.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// A value is longer than Kafka's limit.
    #[error("The configuration value of {key} exceeds the maximum value size of {max} bytes.")]
    ValueTooLong {
        /// The key.
        key: String,
        /// The maximum length of a config value, in bytes.
        max: usize,
    },
    /// The request would produce too many metadata records.
    #[error(transparent)]
    TooLarge(#[from] OperationTooLarge),
    /// The cluster is read-only, so it refuses changes to the topic settings that are mirrored
    /// between clusters.
    #[error(transparent)]
    ReadOnlyCluster(ottla_metadata::mirror::ReadOnly),
}

/// A broker's request to register.
#[derive(Clone, Debug)]
pub struct RegisterBroker {
    /// The broker.
    pub broker: BrokerId,
    /// Identifies this run of the broker's process.
    pub incarnation: Incarnation,
    /// The broker epoch that the broker saved at its last clean shutdown. If it equals the epoch of
    /// the broker's last registration, that run ended cleanly. So the broker's remaining data
    /// directories have lost no acknowledged records.
    pub previous_epoch: Option<BrokerEpoch>,
    /// The address of each of the broker's listeners.
    pub endpoints: Vec<EndpointRecord>,
    /// The broker's rack.
    pub rack: Option<String>,
    /// Data directories that are online.
    pub directories: Vec<DirectoryId>,
    /// The levels of `ottla.version` that the broker supports.
    pub feature: FeatureRange,
}

impl RegisterBroker {
    /// Derives `previous_epoch` from the broker epochs in the clean-shutdown markers of a node's
    /// data directories. They prove a clean shutdown only if all directories have the same one.
    pub fn epoch_proved_by(mut markers: impl Iterator<Item = Option<i64>>) -> Option<BrokerEpoch> {
        let first = markers.next()??;
        BrokerEpoch::from_wire(first).filter(|_| markers.all(|it| it == Some(first)))
    }
}

/// Why a broker was not registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegisterError {
    /// Another running process is registered with this broker id.
    #[error("Another broker is registered with id {broker}.")]
    Duplicate {
        /// The broker id that is already in use.
        broker: BrokerId,
    },
    /// The list of directories is empty, or contains a reserved or duplicate id.
    #[error("The directories of the registration are empty, reserved or repeated.")]
    Directories,
    /// A directory belongs to another broker.
    #[error("Broker {owner} is already registered with the directory {directory}.")]
    DirectoryOwned {
        /// The broker that is registered with the directory.
        owner: BrokerId,
        /// The directory.
        directory: DirectoryId,
    },
    /// The broker does not support the cluster's feature level.
    #[error(
        "The cluster is at ottla.version {level}, but the broker supports only {min} to {max}. \
         Install the release that the other nodes run."
    )]
    Feature {
        /// The cluster's feature level.
        level: u16,
        /// The lowest level that the broker supports.
        min: u16,
        /// The highest level that the broker supports.
        max: u16,
    },
    /// The broker was decommissioned.
    #[error(
        "Broker {broker} was decommissioned: run `ottla broker recommission {broker}` to let it rejoin."
    )]
    Decommissioned {
        /// The broker.
        broker: BrokerId,
    },
    /// The counter for broker epochs is exhausted.
    #[error("No broker epoch is left.")]
    NoEpochLeft,
}

/// A change of a broker's state.
#[derive(Clone, Copy, Debug)]
pub struct ChangeBroker {
    /// The broker.
    pub broker: BrokerId,
    /// The epoch of the registration to change.
    pub epoch: BrokerEpoch,
    /// The broker's new state.
    pub to: BrokerState,
}

/// The target state of a `ChangeBroker` command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    /// The broker may neither lead partitions nor join ISRs.
    Fenced,
    /// The broker may lead partitions and join ISRs.
    Unfenced,
    /// The broker is in controlled shutdown, and hands over its leaderships.
    ShuttingDown,
    /// The broker's registration is removed.
    Unregistered,
}

/// Why a command that names a broker and its epoch was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeBrokerError {
    /// No broker with this id is registered.
    #[error("Broker {broker} is not registered.")]
    NotRegistered {
        /// The broker id in the request.
        broker: BrokerId,
    },
    /// The request's broker epoch is not that of the current registration.
    #[error("Broker {broker} has the epoch {current}, not {given}.")]
    StaleEpoch {
        /// The broker.
        broker: BrokerId,
        /// The epoch of the current registration.
        current: BrokerEpoch,
        /// The epoch in the request.
        given: BrokerEpoch,
    },
}

/// A block of producer ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The first id.
    pub first: i64,
    /// The number of ids.
    pub count: i32,
}

/// Why no producer ids were allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AllocateError {
    /// The broker is not registered, or the request's broker epoch is stale.
    #[error(transparent)]
    Broker(#[from] ChangeBrokerError),
    /// Too few producer ids are left for another block.
    #[error("No producer id is left.")]
    NoneLeft,
}

impl AlterConfigs {
    /// Whether the request names a broker resource.
    pub(crate) fn is_about_brokers(&self) -> bool {
        let is_broker = |one: &AlterResource| matches!(one.resource, NamedResource::Broker(_));
        self.resources.iter().any(is_broker)
    }
}

impl NewTopic {
    /// A topic with the cluster's default partition count, replication factor and configs.
    pub(crate) fn with_defaults(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: Vec::new(),
        }
    }
}

impl CreateTopics {
    /// A request to create one topic with the cluster's default settings.
    pub fn with_defaults(name: &str) -> Self {
        Self {
            topics: vec![NewTopic::with_defaults(name)],
            validate_only: false,
        }
    }
}

/// Counts the occurrences of each item, so that duplicates in a request can be refused.
pub(super) fn count_occurrences<'a, T: Ord + 'a>(
    items: impl Iterator<Item = &'a T>,
) -> BTreeMap<&'a T, usize> {
    let mut counts = BTreeMap::new();
    for item in items {
        *counts.entry(item).or_insert(0) += 1;
    }
    counts
}
