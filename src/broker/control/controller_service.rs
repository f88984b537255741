//! Serves the brokers' calls while this node is the controller. It decodes each call into a
//! command, and encodes the result.
//!
//! - A call is refused if it comes from another cluster, if it is addressed to another node, or if
//!   this node does not lead the quorum.
//! - If the sender and this node have different metadata at the same version, their Raft logs have
//!   diverged, and the sender must exit (invariant M1).
//! - The controller decides whether a command is accepted. This module only translates to and from
//!   the protocol.

use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};

use ottla_controller::command::{
    AlterPartition, AlterPartitionError, AlterPartitionOne, AlteredPartition, AssignReplicas,
    AssignedReplica, Heartbeat, RegisterBroker, ReportDirectories,
};
use ottla_controller::{ControllerError, ControllerHandle, QuorumView};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::{DirectoryStates, FeatureRange};
use ottla_metadata::record::{EndpointRecord, FEATURE};
use ottla_metadata::{BrokerEpoch, BrokerId, ImageVersion, Incarnation, Publisher, TopicId};
use ottla_storage::ids::DirectoryId;
use ottla_telemetry::clock;
use ottla_wire::api::ControllerApi;
use ottla_wire::envelope::{Answer, BrokerCall, Envelope};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use ottla_wire::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, PartitionData, TopicData,
};
use ottla_wire::messages::assign_replicas_to_dirs::{
    self, AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
};
use ottla_wire::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ottla_wire::messages::broker_registration::{
    BrokerRegistrationRequest, BrokerRegistrationResponse,
};
use ottla_wire::reader::{DecodeError, Reader};
use ottla_wire::writer::{Segments, Writer};
use uuid::Uuid;

use super::admin::ControllerCallError;
use crate::ToErrorCode as _;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::controller_service";

/// The server for the brokers' calls to the controller. Clones share their state.
#[derive(Clone, Debug)]
pub struct ControllerService(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    node: BrokerId,
    cluster: Uuid,
    cluster_id: Arc<str>,
    controller: ControllerHandle,
    quorum: Arc<dyn QuorumView>,
    metadata: Publisher,
    processes: OnceLock<Weak<dyn Processes>>,
}

/// Finds out which process runs at the address of a member of the quorum.
pub trait Processes: Send + Sync {
    /// Returns the incarnation id (unique to each process start) of the process at `node`'s
    /// address, or `None` if it cannot be obtained.
    fn find(
        self: Arc<Self>,
        node: BrokerId,
    ) -> Pin<Box<dyn Future<Output = Option<Incarnation>> + Send>>;
}

/// The answer to a call, and the broker that made the call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Served {
    /// The body of the answer.
    pub bytes: Vec<u8>,
    /// The calling broker and its epoch, if the controller has just accepted its registration or
    /// heartbeat.
    pub broker: Option<(BrokerId, BrokerEpoch)>,
}

/// Why a call gets no Kafka response.
enum CallRefusal {
    NotController(Option<BrokerId>),
    Malformed(DecodeError),
    UnknownApi { key: i16, version: i16 },
}

impl From<DecodeError> for CallRefusal {
    fn from(error: DecodeError) -> Self {
        Self::Malformed(error)
    }
}

/// The broker whose registration or heartbeat was accepted, if any, and the encoded response.
type AcceptedBrokerAndResponse = (Option<(BrokerId, BrokerEpoch)>, Vec<u8>);

impl ControllerService {
    /// Creates the service for `node`.
    pub fn new(
        node: BrokerId,
        (cluster, cluster_id): (Uuid, Arc<str>),
        controller: ControllerHandle,
        quorum: Arc<dyn QuorumView>,
        metadata: Publisher,
    ) -> Self {
        Self(Arc::new(Inner {
            node,
            cluster,
            cluster_id,
            controller,
            quorum,
            metadata,
            processes: OnceLock::new(),
        }))
    }

    /// Gives the controller a way to find out which process runs at a node's address. The
    /// controller uses it to tell a restarted broker from a second process that runs on a clone of
    /// that broker's disks.
    pub fn find_processes_with(&self, processes: Weak<dyn Processes>) {
        let _ = self.0.processes.set(processes);
    }

    /// Refuses the registration of a process that runs on a clone of a registered broker's disks. A
    /// clone has the broker's directory ids, just like a restarted broker. To tell them apart, the
    /// controller checks which process answers at the node's quorum address.
    async fn refuse_cloned_broker(&self, command: &RegisterBroker) -> Result<(), ErrorCode> {
        let has_same_disk = self
            .0
            .metadata
            .load()
            .brokers()
            .find(command.broker)
            .is_some_and(|old| {
                old.incarnation != command.incarnation
                    && old
                        .directories
                        .iter()
                        .any(|it| command.directories.contains(it))
            });
        let processes = self.0.processes.get().and_then(Weak::upgrade);
        let Some(processes) =
            processes.filter(|_| has_same_disk && Feature::Checkups.exists_at(command.feature.max))
        else {
            return Ok(());
        };
        match processes.find(command.broker).await {
            Some(found) if found == command.incarnation => Ok(()),
            Some(_) => Err(ErrorCode::DuplicateBrokerRegistration),
            None => Err(ErrorCode::BrokerNotAvailable),
        }
    }

    pub(crate) fn node_id(&self) -> BrokerId {
        self.0.node
    }

    pub(crate) fn cluster_uuid(&self) -> Uuid {
        self.0.cluster
    }

    pub(crate) fn metadata_publisher(&self) -> &Publisher {
        &self.0.metadata
    }

    /// Asks the controller to check whether the process of `broker` has died. Call this when the
    /// broker's connection has closed.
    pub fn suspect(&self, broker: BrokerId, epoch: BrokerEpoch) {
        self.0.controller.suspect(broker, epoch);
    }

    /// Checks that a call is meant for this cluster and node, that this node is the controller, and
    /// that the sender's metadata have not diverged. Returns the refusal to send, or `None` if the
    /// checks pass.
    pub fn refusal(&self, envelope: &Envelope) -> Option<Answer<'static>> {
        if envelope.cluster != self.0.cluster || envelope.addressee != self.0.node.get() {
            return Some(Answer::Stranger);
        }
        let leader = self.0.quorum.leader();
        if leader != Some(self.0.node) {
            let leader = leader.map(BrokerId::get);
            return Some(Answer::NotController { leader });
        }
        let image = self.0.metadata.load();
        let is_diverged =
            envelope.image_version == image.version().0 && envelope.image_digest != image.digest();
        if is_diverged {
            let version = image.version();
            tracing::error!(
                target: LOG_TARGET,
                sender = envelope.sender,
                %version,
                "a broker's metadata differ from the controller's, probably because a data \
                 directory was restored from a backup; that broker's log says what to do"
            );
            return Some(Answer::Diverged);
        }
        None
    }

    /// Wraps `body` in a successful answer, together with this node's current metadata version.
    pub fn answered(&self, body: &[u8]) -> Vec<u8> {
        let image_version = self.0.metadata.load().version().0;
        encode(&Answer::Ok {
            image_version,
            body,
        })
    }

    /// Answers a request that a broker sends on its own behalf, such as a heartbeat. Forwarded
    /// client requests are handled elsewhere.
    pub async fn answer(&self, body: &[u8]) -> Served {
        let call = match BrokerCall::decode(body) {
            Ok(call) => call,
            Err(error) => {
                tracing::warn!(
                    target: LOG_TARGET,
                    %error,
                    "cannot decode a broker's request to the controller"
                );
                return reply_to_unanswerable_call();
            }
        };
        if let Some(refusal) = self.refusal(&call.envelope) {
            return Served {
                bytes: encode(&refusal),
                broker: None,
            };
        }
        match self.dispatch_call(&call).await {
            Ok((broker, body)) => Served {
                bytes: self.answered(&body),
                broker,
            },
            Err(CallRefusal::NotController(leader)) => {
                let leader = leader.map(BrokerId::get);
                Served {
                    bytes: encode(&Answer::NotController { leader }),
                    broker: None,
                }
            }
            Err(CallRefusal::Malformed(error)) => {
                tracing::warn!(
                    target: LOG_TARGET,
                    sender = call.envelope.sender,
                    key = call.api_key,
                    %error,
                    "cannot decode a broker's request to the controller"
                );
                reply_to_unanswerable_call()
            }
            Err(CallRefusal::UnknownApi { key, version }) => {
                tracing::warn!(
                    target: LOG_TARGET,
                    sender = call.envelope.sender,
                    key,
                    version,
                    "a broker sent the controller an unsupported request: check that the nodes run compatible releases"
                );
                reply_to_unanswerable_call()
            }
        }
    }

    async fn dispatch_call(
        &self,
        call: &BrokerCall<'_>,
    ) -> Result<AcceptedBrokerAndResponse, CallRefusal> {
        let key = call.api_key;
        let version = call.api_version;
        let api = ControllerApi::from_code(key).filter(|api| api.served().contains(version));
        let mut reader = Reader::new(call.message);
        match api.ok_or(CallRefusal::UnknownApi { key, version })? {
            ControllerApi::BrokerRegistration => {
                let request = BrokerRegistrationRequest::decode(&mut reader, version)?;
                let (broker, response) = self.handle_registration(&request).await?;
                Ok((
                    broker,
                    encode_message(|writer| response.encode(writer, version)),
                ))
            }
            ControllerApi::BrokerHeartbeat => {
                let request = BrokerHeartbeatRequest::decode(&mut reader, version)?;
                let (broker, response) = self.handle_heartbeat(&request).await?;
                Ok((
                    broker,
                    encode_message(|writer| response.encode(writer, version)),
                ))
            }
            ControllerApi::AlterPartition => {
                let request = AlterPartitionRequest::decode(&mut reader, version)?;
                let response = self.alter_partition(&request).await?;
                Ok((
                    None,
                    encode_message(|writer| response.encode(writer, version)),
                ))
            }
            ControllerApi::AssignReplicasToDirs => {
                let request = AssignReplicasToDirsRequest::decode(&mut reader, version)?;
                let response = self.handle_assign_replicas_to_dirs(&request).await?;
                Ok((
                    None,
                    encode_message(|writer| response.encode(writer, version)),
                ))
            }
            ControllerApi::AllocateProducerIds => {
                let request = AllocateProducerIdsRequest::decode(&mut reader, version)?;
                let response = self.allocate_producer_ids(&request).await?;
                Ok((
                    None,
                    encode_message(|writer| response.encode(writer, version)),
                ))
            }
        }
    }

    async fn handle_registration(
        &self,
        request: &BrokerRegistrationRequest<'_>,
    ) -> Result<(Option<(BrokerId, BrokerEpoch)>, BrokerRegistrationResponse), CallRefusal> {
        let refused = |error_code| {
            let response = BrokerRegistrationResponse {
                error_code,
                ..BrokerRegistrationResponse::default()
            };
            Ok((None, response))
        };
        if *request.cluster_id != *self.0.cluster_id {
            return refused(ErrorCode::InconsistentClusterId);
        }
        let Some(command) = registration_command(request) else {
            return refused(ErrorCode::InvalidRegistration);
        };
        if let Err(code) = self.refuse_cloned_broker(&command).await {
            return refused(code);
        }
        let broker = command.broker;
        match classify_controller_error(self.0.controller.register_broker(command).await)? {
            Ok(Ok(epoch)) => {
                self.0.controller.lock_stalls().note_registration(broker);
                let response = BrokerRegistrationResponse {
                    broker_epoch: epoch.get(),
                    ..BrokerRegistrationResponse::default()
                };
                Ok((Some((broker, epoch)), response))
            }
            Ok(Err(error)) => {
                tracing::info!(
                    target: LOG_TARGET,
                    %broker,
                    %error,
                    "the controller rejected a broker's registration"
                );
                refused(error.code())
            }
            Err(code) => refused(code),
        }
    }

    async fn handle_heartbeat(
        &self,
        request: &BrokerHeartbeatRequest,
    ) -> Result<(Option<(BrokerId, BrokerEpoch)>, BrokerHeartbeatResponse), CallRefusal> {
        let refused = |error_code| {
            let response = BrokerHeartbeatResponse {
                error_code,
                ..BrokerHeartbeatResponse::default()
            };
            Ok((None, response))
        };
        let named = parse_broker_and_epoch(request.broker_id, request.broker_epoch);
        let Some((broker, epoch)) = named else {
            return refused(ErrorCode::StaleBrokerEpoch);
        };
        self.report_full_and_cordoned_dirs(broker, epoch, request)
            .await;
        let dirs = request.offline_log_dirs.iter().copied();
        let command = Heartbeat {
            broker,
            epoch,
            applied: ImageVersion(u64::try_from(request.current_metadata_offset).unwrap_or(0)),
            wants_fence: request.want_fence,
            wants_shut_down: request.want_shut_down,
            offline_directories: dirs.map(DirectoryId::new).collect(),
        };
        let controller = &self.0.controller;
        match classify_controller_error(controller.heartbeat(command.clone()).await)? {
            Ok(Ok(answer)) => {
                controller
                    .lock_stalls()
                    .note_heartbeat(clock::mono(), &command);
                let response = BrokerHeartbeatResponse {
                    is_caught_up: answer.is_caught_up,
                    is_fenced: answer.is_fenced,
                    should_shut_down: answer.should_shut_down,
                    ..BrokerHeartbeatResponse::default()
                };
                Ok((Some((broker, epoch)), response))
            }
            // The broker is unknown or is registered with another epoch. `StaleBrokerEpoch` tells
            // the broker to register again.
            Ok(Err(_)) => refused(ErrorCode::StaleBrokerEpoch),
            Err(code) => refused(code),
        }
    }

    /// Tells the controller which of a broker's directories are full or cordoned, if the heartbeat
    /// shows a change. If the report fails, the next heartbeat causes a retry.
    ///
    /// Storing the report needs a write to the Raft log, which can fail on a full disk. The report
    /// is kept out of the `Heartbeat` command so that heartbeats succeed even then.
    async fn report_full_and_cordoned_dirs(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        request: &BrokerHeartbeatRequest,
    ) {
        let Some(cordoned) = &request.cordoned_log_dirs else {
            return;
        };
        let ids = |named: &[Uuid]| named.iter().copied().map(DirectoryId::new).collect();
        let states = DirectoryStates {
            full: ids(&request.full_log_dirs),
            cordoned: ids(cordoned),
        };
        let image = self.0.metadata.image();
        if !image.supports(Feature::DirectoryStates) || *image.directory_states(broker) == states {
            return;
        }
        let command = ReportDirectories {
            broker,
            epoch,
            states,
        };
        if let Err(error) = self.0.controller.report_directories(command).await {
            tracing::warn!(
                target: LOG_TARGET,
                %broker,
                %error,
                "could not record the broker's full and cordoned directories"
            );
        }
    }

    async fn alter_partition(
        &self,
        request: &AlterPartitionRequest,
    ) -> Result<AlterPartitionResponse, CallRefusal> {
        let refused = |error_code| {
            Ok(AlterPartitionResponse {
                error_code,
                ..AlterPartitionResponse::default()
            })
        };
        let Some((broker, epoch)) = parse_broker_and_epoch(request.broker_id, request.broker_epoch)
        else {
            return refused(ErrorCode::StaleBrokerEpoch);
        };
        let command = altering((broker, epoch), request);
        match classify_controller_error(self.0.controller.alter_partition(command).await)? {
            Ok(Ok(topics)) => {
                let topics = topics.into_iter().map(|(topic, partitions)| TopicData {
                    topic_id: topic.uuid(),
                    partitions: partitions
                        .into_iter()
                        .map(|(partition, result)| partition_data(partition, result))
                        .collect(),
                });
                Ok(AlterPartitionResponse {
                    topics: topics.collect(),
                    ..AlterPartitionResponse::default()
                })
            }
            Ok(Err(_)) => refused(ErrorCode::StaleBrokerEpoch),
            Err(code) => refused(code),
        }
    }

    async fn handle_assign_replicas_to_dirs(
        &self,
        request: &AssignReplicasToDirsRequest,
    ) -> Result<AssignReplicasToDirsResponse, CallRefusal> {
        let refused = |error_code| {
            Ok(AssignReplicasToDirsResponse {
                error_code,
                ..AssignReplicasToDirsResponse::default()
            })
        };
        let Some((broker, epoch)) = parse_broker_and_epoch(request.broker_id, request.broker_epoch)
        else {
            return refused(ErrorCode::StaleBrokerEpoch);
        };
        let directories = request.directories.iter().map(|directory| {
            let topics = directory.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter();
                let partitions = partitions.map(|one| one.partition_index).collect();
                (TopicId::new(topic.topic_id), partitions)
            });
            (DirectoryId::new(directory.id), topics.collect())
        });
        let command = AssignReplicas {
            broker,
            epoch,
            directories: directories.collect(),
        };
        match classify_controller_error(self.0.controller.assign_replicas(command).await)? {
            Ok(Ok(assigned)) => Ok(AssignReplicasToDirsResponse {
                directories: assigned
                    .into_iter()
                    .map(|(id, topics)| directory_response_entry(id, topics))
                    .collect(),
                ..AssignReplicasToDirsResponse::default()
            }),
            Ok(Err(_)) => refused(ErrorCode::StaleBrokerEpoch),
            Err(code) => refused(code),
        }
    }

    async fn allocate_producer_ids(
        &self,
        request: &AllocateProducerIdsRequest,
    ) -> Result<AllocateProducerIdsResponse, CallRefusal> {
        let refused = |error_code| {
            Ok(AllocateProducerIdsResponse {
                error_code,
                ..AllocateProducerIdsResponse::default()
            })
        };
        let Some((broker, epoch)) = parse_broker_and_epoch(request.broker_id, request.broker_epoch)
        else {
            return refused(ErrorCode::StaleBrokerEpoch);
        };
        let allocated = self.0.controller.allocate_producer_ids(broker, epoch).await;
        match classify_controller_error(allocated)? {
            Ok(Ok(block)) => Ok(AllocateProducerIdsResponse {
                producer_id_start: block.first,
                producer_id_len: block.count,
                ..AllocateProducerIdsResponse::default()
            }),
            Ok(Err(error)) => refused(error.code()),
            Err(code) => refused(code),
        }
    }
}

/// Returns `NotController` as the outer error, so that the calling broker tries another node. Any
/// other error becomes a Kafka error code in the inner result.
fn classify_controller_error<T>(
    answer: Result<T, ControllerError>,
) -> Result<Result<T, ErrorCode>, CallRefusal> {
    match answer {
        Ok(outcome) => Ok(Ok(outcome)),
        Err(ControllerError::NotController { leader }) => Err(CallRefusal::NotController(leader)),
        Err(error) => Ok(Err(ControllerCallError::from(error).code)),
    }
}

fn parse_broker_and_epoch(broker: i32, epoch: i64) -> Option<(BrokerId, BrokerEpoch)> {
    BrokerId::from_wire(broker).zip(BrokerEpoch::from_wire(epoch))
}

/// Converts a broker's `AlterPartition` request into the controller's command.
pub fn altering(
    (broker, epoch): (BrokerId, BrokerEpoch),
    request: &AlterPartitionRequest,
) -> AlterPartition {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| AlterPartitionOne {
            partition: one.partition_index,
            leader_epoch: one.leader_epoch,
            partition_epoch: one.partition_epoch,
            // Before version 3, the request has no broker epochs for the ISR's members.
            isr: if one.new_isr_with_epochs.is_empty() {
                one.new_isr.iter().map(|member| (*member, -1)).collect()
            } else {
                let members = one.new_isr_with_epochs.iter();
                members
                    .map(|member| (member.broker_id, member.broker_epoch))
                    .collect()
            },
            recovery_state: one.leader_recovery_state,
        });
        (TopicId::new(topic.topic_id), partitions.collect())
    });
    AlterPartition {
        broker,
        epoch,
        topics: topics.collect(),
    }
}

fn registration_command(request: &BrokerRegistrationRequest<'_>) -> Option<RegisterBroker> {
    let feature = request
        .features
        .iter()
        .find(|feature| *feature.name == *FEATURE);
    let feature = feature.map_or((0, 0), |feature| {
        (feature.min_supported_version, feature.max_supported_version)
    });
    let endpoints = request.listeners.iter().map(|listener| EndpointRecord {
        listener: listener.name.to_string(),
        host: listener.host.to_string(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    });
    Some(RegisterBroker {
        broker: BrokerId::from_wire(request.broker_id)?,
        incarnation: Incarnation(request.incarnation_id),
        previous_epoch: BrokerEpoch::from_wire(request.previous_broker_epoch),
        endpoints: endpoints.collect(),
        rack: request.rack.as_ref().map(ToString::to_string),
        directories: request
            .log_dirs
            .iter()
            .copied()
            .map(DirectoryId::new)
            .collect(),
        feature: FeatureRange {
            min: u16::try_from(feature.0).ok()?,
            max: u16::try_from(feature.1).ok()?,
        },
    })
}

/// Converts one partition's result into its entry in the `AlterPartition` response.
pub fn partition_data(
    partition_index: i32,
    result: Result<AlteredPartition, AlterPartitionError>,
) -> PartitionData {
    match result {
        Ok(now) => PartitionData {
            partition_index,
            error_code: ErrorCode::None,
            leader_id: BrokerId::to_wire(now.leader),
            leader_epoch: now.leader_epoch.get(),
            isr: now.isr.into_iter().map(BrokerId::get).collect(),
            leader_recovery_state: now.recovery_state as i8,
            partition_epoch: now.partition_epoch.get(),
        },
        Err(error) => PartitionData {
            partition_index,
            error_code: error.code(),
            ..PartitionData::default()
        },
    }
}

fn directory_response_entry(
    id: DirectoryId,
    topics: Vec<(TopicId, Vec<AssignedReplica>)>,
) -> assign_replicas_to_dirs::DirectoryData {
    let partition = |(partition_index, result): AssignedReplica| {
        let error_code = match result {
            Ok(()) => ErrorCode::None,
            Err(error) => error.code(),
        };
        assign_replicas_to_dirs::PartitionData {
            partition_index,
            error_code,
        }
    };
    let topics = topics.into_iter();
    assign_replicas_to_dirs::DirectoryData {
        id: id.uuid(),
        topics: topics
            .map(|(topic, partitions)| assign_replicas_to_dirs::TopicData {
                topic_id: topic.uuid(),
                partitions: partitions.into_iter().map(partition).collect(),
            })
            .collect(),
    }
}

fn encode_message(write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut writer = Writer::new();
    write(&mut writer);
    let bytes = writer.finish().ok().and_then(Segments::into_bytes);
    // Encoding cannot fail, because none of these responses reaches the maximum frame size.
    bytes.unwrap_or_default().into()
}

fn reply_to_unanswerable_call() -> Served {
    Served {
        bytes: encode(&Answer::Unanswerable),
        broker: None,
    }
}

/// Encodes `answer`, or encodes `Unanswerable` instead if `answer` would exceed the maximum frame
/// size.
pub fn encode(answer: &Answer<'_>) -> Vec<u8> {
    let encoded = answer.encode().or_else(|_| Answer::Unanswerable.encode());
    encoded.unwrap_or_default()
}
