//! How the rest of the node asks the controller.

use ottla_metadata::acl::{Acl, AclFilter};
use ottla_metadata::{BrokerEpoch, BrokerId};
use ottla_storage::ids::LeaderEpoch;
use ottla_storage::time::WallMillis;
use tokio::sync::{mpsc, oneshot};

use crate::command::{
    AllocateError, AlterConfigs, AlterConfigsError, AlterCredentials, AlterKeptTopics, AlterNodes,
    AlterPartition, AlterQuotas, AlterReassignments, AlteredPartitions, AssignReplicas,
    AssignedReplicas, ChangeBroker, ChangeBrokerError, CreatePartitions, CreatePartitionsError,
    CreateTopicError, CreateTopics, CreatedTopic, DeleteTopicError, DeleteTopics, DeletedTopic,
    ElectLeaders, ElectReplica, ElectReplicaError, FeatureError, Heartbeat, HeartbeatAnswer,
    KeptTopicError, MirrorError, NodeError, ProducerIdBlock, ReassignError, RegisterBroker,
    RegisterError, RemoteError, ReportDirectories, SecurityError, TopicElections, UpdateFeatures,
    UpdateMirror,
};
use crate::{Command, Outcome};

/// Commands that may wait at once, of each kind. A full queue holds back the connections that ask.
pub(super) const QUEUE_MAX: usize = 1_024;

/// Why a command has no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControllerError {
    /// This node isn't the controller, and the command was not carried out.
    #[error("this node is not the controller")]
    NotController {
        /// Who is, if known.
        leader: Option<BrokerId>,
    },
    /// The leadership ended first: the command may be carried out later, or never.
    #[error("the controller changed before the outcome was known")]
    OutcomeUnknown,
    /// The command makes more bytes than an entry of the quorum's log may have.
    #[error(
        "the operation needs {size} bytes of metadata in one entry, and the limit is {max}: {}split the operation, for \
         example by creating the topic with fewer partitions and then adding the rest",
        upgrade_advice(*max)
    )]
    TooLarge {
        /// Its bytes.
        size: usize,
        /// The limit.
        max: usize,
    },
    /// The disk of the quorum's log is full; nothing was carried out.
    #[error("the disk of the metadata log is full")]
    DiskFull,
    /// The facts decided don't fit the image: a bug. Nothing was carried out.
    #[error(
        "the controller made a decision that does not apply to the metadata: please report this as a bug"
    )]
    Internal,
    /// The node is stopping.
    #[error("the controller is stopping")]
    Stopping,
}

fn upgrade_advice(entry_size_max: usize) -> &'static str {
    if entry_size_max == crate::driver::EARLY_ENTRY_SIZE_MAX {
        "raise the feature level with `ottla cluster upgrade`, or "
    } else {
        ""
    }
}

/// A command on its way.
#[derive(Debug)]
pub struct Request {
    pub(super) command: Command,
    pub(super) answer: oneshot::Sender<Result<Outcome, ControllerError>>,
}

impl AsRef<Command> for Request {
    fn as_ref(&self) -> &Command {
        &self.command
    }
}

impl Request {
    /// A command of the driver's own: nobody waits for its outcome.
    pub(super) fn own(command: Command) -> Self {
        let (answer, _) = oneshot::channel();
        Self { command, answer }
    }
}

/// A registration whose process may be gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Suspect {
    pub(super) broker: BrokerId,
    pub(super) epoch: BrokerEpoch,
}

/// The driver's end of the queues.
#[derive(Debug)]
pub struct Requests {
    pub(super) suspects: mpsc::Receiver<Suspect>,
    pub(super) urgent: mpsc::Receiver<Request>,
    pub(super) bulk: mpsc::Receiver<Request>,
}

/// Asks the controller. Clones share its queues.
#[derive(Clone, Debug)]
pub struct ControllerHandle {
    suspects: mpsc::Sender<Suspect>,
    urgent: mpsc::Sender<Request>,
    bulk: mpsc::Sender<Request>,
}

/// The two ends of a controller's queues.
pub fn queues() -> (ControllerHandle, Requests) {
    let (urgent, urgent_requests) = mpsc::channel(QUEUE_MAX);
    let (bulk, bulk_requests) = mpsc::channel(QUEUE_MAX);
    let (suspects, suspected) = mpsc::channel(QUEUE_MAX);
    let requests = Requests {
        suspects: suspected,
        urgent: urgent_requests,
        bulk: bulk_requests,
    };
    let handle = ControllerHandle {
        suspects,
        urgent,
        bulk,
    };
    (handle, requests)
}

impl ControllerHandle {
    /// Tells that a broker's process may be gone, for its connection is. Waits for nothing: a hint that
    /// finds the queue full is dropped, and the broker's session decides.
    pub fn suspect(&self, broker: BrokerId, epoch: BrokerEpoch) {
        let _ = self.suspects.try_send(Suspect { broker, epoch });
    }

    /// Submits a command and waits for its outcome, which this node's image shows by then.
    ///
    /// # Errors
    /// There is no outcome: see each variant for whether the command may still be carried out.
    pub async fn submit(&self, command: Command) -> Result<Outcome, ControllerError> {
        // Fencing, registration and ISR changes go before the users' bulk work.
        let queue = if command.is_urgent() {
            &self.urgent
        } else {
            &self.bulk
        };
        let (answer, outcome) = oneshot::channel();
        let request = Request { command, answer };
        queue
            .send(request)
            .await
            .map_err(|_| ControllerError::Stopping)?;
        // The driver answers every request it took, unless the whole node ends.
        outcome
            .await
            .unwrap_or(Err(ControllerError::OutcomeUnknown))
    }
}

/// A method per command, so that callers don't match on outcomes of other commands.
macro_rules! typed {
    ($(#[$doc:meta])* $method:ident, $variant:ident($command:ty) -> $outcome:ty) => {
        impl ControllerHandle {
            $(#[$doc])*
            ///
            /// # Errors
            /// As [`ControllerHandle::submit`].
            pub async fn $method(&self, command: $command) -> Result<$outcome, ControllerError> {
                match self.submit(Command::$variant(command)).await? {
                    Outcome::$variant(outcome) => Ok(outcome),
                    _ => Err(ControllerError::Internal),
                }
            }
        }
    };
}

typed! {
    /// Changes the records of nodes.
    alter_nodes, AlterNodes(AlterNodes) -> Result<Option<BrokerId>, NodeError>
}
typed! {
    /// Changes a mirror and its topics.
    update_mirror, UpdateMirror(UpdateMirror) -> Result<(), MirrorError>
}
typed! {
    /// Records an upload, a backup or a sweep.
    update_remote, UpdateRemote(ottla_metadata::remote::RemoteChange) -> Result<(), RemoteError>
}
typed! {
    /// Creates topics.
    create_topics, CreateTopics(CreateTopics) -> Vec<Result<CreatedTopic, CreateTopicError>>
}
typed! {
    /// Deletes topics.
    delete_topics, DeleteTopics(DeleteTopics) -> Vec<Result<DeletedTopic, DeleteTopicError>>
}
typed! {
    /// Restores or purges kept topics, or settles their transactions.
    alter_kept_topics, AlterKeptTopics(AlterKeptTopics) -> Result<(), KeptTopicError>
}
typed! {
    /// Adds partitions to topics.
    create_partitions, CreatePartitions(CreatePartitions)
        -> Vec<Result<(), CreatePartitionsError>>
}
typed! {
    /// Changes dynamic configs.
    alter_configs, AlterConfigs(AlterConfigs) -> Vec<Result<(), AlterConfigsError>>
}
typed! {
    /// Elects leaders.
    elect_leaders, ElectLeaders(ElectLeaders) -> Vec<TopicElections>
}
typed! {
    /// Elects the replica that an operator names.
    elect_replica, ElectReplica(ElectReplica) -> Result<LeaderEpoch, ElectReplicaError>
}
typed! {
    /// Moves partitions to other brokers.
    alter_reassignments, AlterReassignments(AlterReassignments) -> Vec<Result<(), ReassignError>>
}
typed! {
    /// Raises or lowers the levels of features.
    update_features, UpdateFeatures(UpdateFeatures) -> Result<(), FeatureError>
}
typed! {
    /// Adds ACLs.
    create_acls, CreateAcls(Vec<Acl>) -> Result<(), SecurityError>
}
typed! {
    /// Removes the ACLs that match, and returns them by filter.
    delete_acls, DeleteAcls(Vec<AclFilter>) -> Vec<Vec<Acl>>
}
typed! {
    /// Sets or deletes the passwords of users.
    alter_credentials, AlterCredentials(AlterCredentials) -> Vec<Result<(), SecurityError>>
}
typed! {
    /// Sets or removes client quotas.
    alter_quotas, AlterQuotas(AlterQuotas) -> Result<(), SecurityError>
}
typed! {
    /// Registers a broker's process: it is fenced until [`ControllerHandle::change_broker`].
    register_broker, RegisterBroker(RegisterBroker) -> Result<BrokerEpoch, RegisterError>
}
typed! {
    /// Fences a broker, lets it in, or lets it go.
    change_broker, ChangeBroker(ChangeBroker) -> Result<(), ChangeBrokerError>
}
typed! {
    /// Changes who is in sync with a leader.
    alter_partition, AlterPartition(AlterPartition)
        -> Result<AlteredPartitions, ChangeBrokerError>
}
typed! {
    /// Notes in which directories a broker's replicas lie.
    assign_replicas, AssignReplicas(AssignReplicas) -> Result<AssignedReplicas, ChangeBrokerError>
}
typed! {
    /// Notes which of a broker's directories are full or cordoned.
    report_directories, ReportDirectories(ReportDirectories) -> Result<(), ChangeBrokerError>
}
typed! {
    /// Tells that a broker lives, and what it wants.
    heartbeat, Heartbeat(Heartbeat) -> Result<HeartbeatAnswer, ChangeBrokerError>
}

impl ControllerHandle {
    /// Deletes topics, and keeps them from `now` on for as long as the cluster's settings say.
    ///
    /// # Errors
    /// As [`ControllerHandle::submit`].
    pub async fn delete_and_keep_topics(
        &self,
        command: DeleteTopics,
        now: WallMillis,
    ) -> Result<Vec<Result<DeletedTopic, DeleteTopicError>>, ControllerError> {
        match self
            .submit(Command::DeleteAndKeepTopics(command, now))
            .await?
        {
            Outcome::DeleteTopics(outcome) => Ok(outcome),
            _ => Err(ControllerError::Internal),
        }
    }

    /// A block of producer ids for a broker.
    ///
    /// # Errors
    /// As [`ControllerHandle::submit`].
    pub async fn allocate_producer_ids(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
    ) -> Result<Result<ProducerIdBlock, AllocateError>, ControllerError> {
        match self
            .submit(Command::AllocateProducerIds { broker, epoch })
            .await?
        {
            Outcome::AllocateProducerIds(outcome) => Ok(outcome),
            _ => Err(ControllerError::Internal),
        }
    }
}
