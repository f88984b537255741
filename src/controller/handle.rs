//! The handle through which the rest of the node sends commands to the controller.

use std::sync::{Arc, MutexGuard};

use ottla_metadata::acl::{Acl, AclFilter};
use ottla_metadata::{BrokerEpoch, BrokerId, MetadataImage};
use ottla_platform::sync::Mutex;
use ottla_storage::ids::LeaderEpoch;
use ottla_telemetry::clock;
use ottla_telemetry::problems::ElectionWait;
use tokio::sync::{mpsc, oneshot, watch};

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
use crate::stalls::Stalls;
use crate::survey::Survey;
use crate::{Command, Inquiry, Outcome, Sessions, Settings};

/// The capacity of each of the controller's queues. A full command queue applies backpressure to
/// the connections that send commands.
pub(super) const REQUEST_QUEUE_CAPACITY: usize = 1_024;

/// Why the controller could not return an outcome for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControllerError {
    /// This node isn't the controller, or could not confirm that it is. The command was not
    /// completed.
    #[error("this node is not the controller")]
    NotController {
        /// The current controller, if known.
        leader: Option<BrokerId>,
    },
    /// The command may take effect fully, partly or not at all, for example because the leadership
    /// ended before the commit.
    #[error("the controller changed before the outcome was known")]
    OutcomeUnknown,
    /// The command's records exceed the size limit for an entry of the quorum's log.
    #[error(
        "the operation needs {size} bytes of metadata in one entry, and the limit is {max}: {}split the operation, for \
         example by creating the topic with fewer partitions and then adding the rest",
        upgrade_advice(*max)
    )]
    TooLarge {
        /// The entry's size in bytes.
        size: usize,
        /// The maximum size of an entry in bytes.
        max: usize,
    },
    /// The disk of the quorum's log is full, so the command was not completed.
    #[error("the disk of the metadata log is full")]
    DiskFull,
    /// The controller has hit a bug. For example, the command's records could not be encoded or
    /// applied to the image.
    #[error(
        "the controller made a decision that does not apply to the metadata: please report this as a bug"
    )]
    Internal,
    /// The node is stopping.
    #[error("the controller is stopping")]
    Stopping,
}

fn upgrade_advice(entry_size_max: usize) -> &'static str {
    if entry_size_max == crate::driver::LEGACY_ENTRY_SIZE_MAX {
        "raise the feature level with `ottla cluster upgrade`, or "
    } else {
        ""
    }
}

/// A queued command, with the channel for its answer.
#[derive(Debug)]
pub(crate) struct Request {
    pub(super) command: Command,
    pub(super) answer: oneshot::Sender<Result<Outcome, ControllerError>>,
}

impl AsRef<Command> for Request {
    fn as_ref(&self) -> &Command {
        &self.command
    }
}

impl Request {
    /// Wraps a command that the driver issues itself. Its outcome is discarded.
    pub(super) fn without_responder(command: Command) -> Self {
        let (answer, _) = oneshot::channel();
        Self { command, answer }
    }
}

/// A registered broker whose process may have died.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SuspectedBroker {
    pub(super) broker: BrokerId,
    pub(super) epoch: BrokerEpoch,
}

/// The receiving ends of the controller's queues.
#[derive(Debug)]
pub struct Requests {
    pub(super) suspects: mpsc::Receiver<SuspectedBroker>,
    pub(super) urgent: mpsc::Receiver<Request>,
    pub(super) bulk: mpsc::Receiver<Request>,
    pub(super) survey: watch::Receiver<Arc<Survey>>,
    /// Where the driver leaves a copy of its sessions for [`ControllerHandle::election_waits`].
    pub(super) sessions: watch::Sender<Arc<Sessions>>,
}

/// Sends commands to the controller. All clones share the same queues.
#[derive(Clone, Debug)]
pub struct ControllerHandle {
    suspects: mpsc::Sender<SuspectedBroker>,
    urgent: mpsc::Sender<Request>,
    bulk: mpsc::Sender<Request>,
    survey: watch::Sender<Arc<Survey>>,
    sessions: watch::Receiver<Arc<Sessions>>,
    inquiry: watch::Sender<Arc<Inquiry>>,
    stalls: Arc<Mutex<Stalls>>,
}

/// Creates the controller's queues. Returns the handle that sends commands, and the receivers for
/// the driver.
pub fn queues() -> (ControllerHandle, Requests) {
    let (urgent, urgent_requests) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
    let (bulk, bulk_requests) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
    let (suspects, suspected) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
    let (survey, surveyed) = watch::channel(Arc::default());
    let (shared_sessions, sessions) = watch::channel(Arc::default());
    let requests = Requests {
        suspects: suspected,
        urgent: urgent_requests,
        bulk: bulk_requests,
        survey: surveyed,
        sessions: shared_sessions,
    };
    let handle = ControllerHandle {
        suspects,
        urgent,
        bulk,
        survey,
        sessions,
        inquiry: watch::Sender::default(),
        stalls: Arc::default(),
    };
    (handle, requests)
}

impl ControllerHandle {
    /// Reports that a broker's connection has closed, so its process may have died. This never
    /// blocks. If the queue is full, the report is dropped, and the session timeout detects a dead
    /// broker instead.
    pub fn suspect(&self, broker: BrokerId, epoch: BrokerEpoch) {
        let _ = self.suspects.try_send(SuspectedBroker { broker, epoch });
    }

    /// The latest survey. It is empty unless this node is the controller.
    pub fn survey(&self) -> Arc<Survey> {
        self.survey.borrow().clone()
    }

    /// Replaces the survey from which the node's problems are derived.
    pub fn set_survey(&self, survey: Arc<Survey>) {
        self.survey.send_replace(survey);
    }

    /// Replaces the copy of the log reports from which [`Self::election_waits`] are derived.
    pub fn set_inquiry(&self, inquiry: Inquiry) {
        self.inquiry.send_replace(Arc::new(inquiry));
    }

    /// What the elections wait for, if this node is the controller. This may visit every partition.
    pub fn election_waits(&self, settings: &Settings, image: &MetadataImage) -> Vec<ElectionWait> {
        let inquiry = self.inquiry.borrow().clone();
        let sessions = self.sessions.borrow().clone();
        inquiry.explain(clock::mono(), settings, image, &sessions)
    }

    /// What the brokers have told this node about their stalls while it was the controller.
    pub fn lock_stalls(&self) -> MutexGuard<'_, Stalls> {
        self.stalls.lock()
    }

    /// Submits a command and waits for its outcome. When this returns `Ok`, the node's metadata
    /// image already reflects the command.
    ///
    /// # Errors
    /// Fails if the controller could not return an outcome. The command may still take effect, in
    /// particular after `OutcomeUnknown`.
    pub async fn submit(&self, command: Command) -> Result<Outcome, ControllerError> {
        // Fencing, registrations and ISR changes take priority over admin requests.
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
        // The driver drops a request without an answer when the node shuts down. The command may
        // have been committed by then.
        outcome
            .await
            .unwrap_or(Err(ControllerError::OutcomeUnknown))
    }
}

/// Defines a typed method for one command, so that callers need not match on `Outcome`.
macro_rules! typed {
    ($(#[$doc:meta])* $method:ident, $variant:ident($command:ty) -> $outcome:ty) => {
        impl ControllerHandle {
            $(#[$doc])*
            ///
            /// # Errors
            /// See [`ControllerHandle::submit`].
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
    /// Changes the metadata about nodes, such as their roles and voting status, or sets a new
    /// cluster's first feature level.
    alter_nodes, AlterNodes(AlterNodes) -> Result<Option<BrokerId>, NodeError>
}
typed! {
    /// Changes a mirror and its topics. A mirror copies topics from another cluster.
    update_mirror, UpdateMirror(UpdateMirror) -> Result<(), MirrorError>
}
typed! {
    /// Changes the metadata about the object store, for example to record an upload or a backup.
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
    /// Restores or purges deleted topics whose data is still kept, or records the outcome of a
    /// transaction that wrote to such a topic.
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
    /// Elects a specific replica, chosen by an operator, as the leader of its partition.
    elect_replica, ElectReplica(ElectReplica) -> Result<LeaderEpoch, ElectReplicaError>
}
typed! {
    /// Starts or cancels partition reassignments.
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
    /// Removes the ACLs that match the filters. Returns one list of removed ACLs for each filter.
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
    /// Registers a broker's process. A new process stays fenced until a heartbeat or
    /// [`ControllerHandle::change_broker`] unfences it.
    register_broker, RegisterBroker(RegisterBroker) -> Result<BrokerEpoch, RegisterError>
}
typed! {
    /// Fences, unfences, shuts down or unregisters a broker.
    change_broker, ChangeBroker(ChangeBroker) -> Result<(), ChangeBrokerError>
}
typed! {
    /// Changes the ISRs of partitions.
    alter_partition, AlterPartition(AlterPartition)
        -> Result<AlteredPartitions, ChangeBrokerError>
}
typed! {
    /// Records which directories hold a broker's replicas.
    assign_replicas, AssignReplicas(AssignReplicas) -> Result<AssignedReplicas, ChangeBrokerError>
}
typed! {
    /// Records which of a broker's directories are full or cordoned.
    report_directories, ReportDirectories(ReportDirectories) -> Result<(), ChangeBrokerError>
}
typed! {
    /// Submits a broker's heartbeat.
    heartbeat, Heartbeat(Heartbeat) -> Result<HeartbeatAnswer, ChangeBrokerError>
}

impl ControllerHandle {
    /// Allocates a block of producer ids for a broker.
    ///
    /// # Errors
    /// See [`ControllerHandle::submit`].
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
