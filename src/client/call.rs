//! Requests and the answers that belong to them.
//!
//! An answer owns its bytes; what is decoded borrows from them, so a fetched batch is not copied.

use std::marker::PhantomData;
use std::pin::Pin;

use bytes::Bytes;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::header::decode_response_header;
use ottla_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
};
use ottla_wire::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use ottla_wire::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse,
};
use ottla_wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use ottla_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
};
use ottla_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};
use ottla_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use ottla_wire::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_wire::messages::call_registry::{CallRegistryRequest, CallRegistryResponse};
use ottla_wire::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use ottla_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use ottla_wire::messages::create_acls::{CreateAclsRequest, CreateAclsResponse};
use ottla_wire::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse};
use ottla_wire::messages::create_topics::{CreateTopicsRequest, CreateTopicsResponse};
use ottla_wire::messages::delete_acls::{DeleteAclsRequest, DeleteAclsResponse};
use ottla_wire::messages::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use ottla_wire::messages::delete_records::{DeleteRecordsRequest, DeleteRecordsResponse};
use ottla_wire::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use ottla_wire::messages::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use ottla_wire::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use ottla_wire::messages::describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use ottla_wire::messages::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use ottla_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse};
use ottla_wire::messages::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use ottla_wire::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use ottla_wire::messages::describe_logs::{DescribeLogsRequest, DescribeLogsResponse};
use ottla_wire::messages::describe_mirrors::{DescribeMirrorsRequest, DescribeMirrorsResponse};
use ottla_wire::messages::describe_nodes::{DescribeNodesRequest, DescribeNodesResponse};
use ottla_wire::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse,
};
use ottla_wire::messages::describe_quorum::{DescribeQuorumRequest, DescribeQuorumResponse};
use ottla_wire::messages::describe_remote::{DescribeRemoteRequest, DescribeRemoteResponse};
use ottla_wire::messages::describe_schedules::{
    DescribeSchedulesRequest, DescribeSchedulesResponse,
};
use ottla_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};
use ottla_wire::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
};
use ottla_wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use ottla_wire::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use ottla_wire::messages::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse};
use ottla_wire::messages::elect_replica::{ElectReplicaRequest, ElectReplicaResponse};
use ottla_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use ottla_wire::messages::fetch::{FetchRequest, FetchResponse};
use ottla_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_wire::messages::incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use ottla_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use ottla_wire::messages::list_config_resources::{
    ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use ottla_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use ottla_wire::messages::list_kept_topics::{ListKeptTopicsRequest, ListKeptTopicsResponse};
use ottla_wire::messages::list_offsets::{ListOffsetsRequest, ListOffsetsResponse};
use ottla_wire::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use ottla_wire::messages::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
use ottla_wire::messages::manage_mirror::{ManageMirrorRequest, ManageMirrorResponse};
use ottla_wire::messages::manage_remote::{ManageRemoteRequest, ManageRemoteResponse};
use ottla_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use ottla_wire::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use ottla_wire::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use ottla_wire::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use ottla_wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use ottla_wire::messages::produce::{ProduceRequest, ProduceResponse};
use ottla_wire::messages::purge_topic::{PurgeTopicRequest, PurgeTopicResponse};
use ottla_wire::messages::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use ottla_wire::messages::repair_logs::{RepairLogsRequest, RepairLogsResponse};
use ottla_wire::messages::restore_topic::{RestoreTopicRequest, RestoreTopicResponse};
use ottla_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use ottla_wire::messages::share_acknowledge::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use ottla_wire::messages::share_fetch::{ShareFetchRequest, ShareFetchResponse};
use ottla_wire::messages::share_group_describe::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use ottla_wire::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use ottla_wire::messages::skip_scheduled_record::{
    SkipScheduledRecordRequest, SkipScheduledRecordResponse,
};
use ottla_wire::messages::transfer_quorum::{TransferQuorumRequest, TransferQuorumResponse};
use ottla_wire::messages::update_features::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use ottla_wire::messages::update_mirror::{UpdateMirrorRequest, UpdateMirrorResponse};
use ottla_wire::messages::update_remote::{UpdateRemoteRequest, UpdateRemoteResponse};
use ottla_wire::messages::write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use ottla_wire::reader::{DecodeError, Reader};
use ottla_wire::writer::Writer;

use super::address::HostPort;
use super::error::ClientError;

/// A request of the Kafka protocol that this client sends.
pub trait Call: Sync {
    const API: ApiKey;
    type Response<'a>;

    /// The newest version that can say this request.
    fn newest(&self) -> i16 {
        i16::MAX
    }
    fn encode(&self, writer: &mut Writer, version: i16);
    fn decode<'a>(reader: &mut Reader<'a>, version: i16)
    -> Result<Self::Response<'a>, DecodeError>;
}

/// A request without its type. The code that sends requests takes this, so that it is compiled once
/// and not once for each API.
pub(crate) trait Outgoing: Sync {
    fn api(&self) -> ApiKey;
    fn newest_version(&self) -> i16;
    fn write(&self, writer: &mut Writer, version: i16);
}

impl<R: Call> Outgoing for R {
    fn api(&self) -> ApiKey {
        R::API
    }

    fn newest_version(&self) -> i16 {
        self.newest()
    }

    fn write(&self, writer: &mut Writer, version: i16) {
        self.encode(writer, version);
    }
}

/// An answer without its type.
pub(crate) struct Incoming {
    pub(crate) address: HostPort,
    pub(crate) version: i16,
    /// The answer from its header on.
    pub(crate) frame: Bytes,
}

impl Incoming {
    /// The caller must know that this answers a request of the type `R`.
    pub(crate) fn typed<R: Call>(self) -> Answer<R> {
        Answer::new(self.address, self.version, self.frame)
    }
}

/// A call in progress. Returning it boxed keeps its code in this crate; the body of an `async fn`
/// is compiled by each caller's crate.
pub(crate) type Calling<'a> =
    Pin<Box<dyn Future<Output = Result<Incoming, ClientError>> + Send + 'a>>;

macro_rules! calls {
    ($($api:ident $request:ty => $response:ty $(, newest $newest:expr)?;)*) => {
        $(impl Call for $request {
            const API: ApiKey = ApiKey::$api;
            type Response<'a> = $response;

            $(fn newest(&self) -> i16 {
                let newest: fn(&Self) -> i16 = $newest;
                newest(self)
            })?

            fn encode(&self, writer: &mut Writer, version: i16) {
                self.encode(writer, version);
            }

            fn decode<'a>(
                reader: &mut Reader<'a>,
                version: i16,
            ) -> Result<Self::Response<'a>, DecodeError> {
                <$response>::decode(reader, version)
            }
        })*
    };
}

calls! {
    ApiVersions ApiVersionsRequest<'_> => ApiVersionsResponse<'a>;
    Metadata MetadataRequest<'_> => MetadataResponse<'a>;
    Produce ProduceRequest<'_> => ProduceResponse<'a>, newest newest_produce;
    Fetch FetchRequest<'_> => FetchResponse<'a>;
    ListOffsets ListOffsetsRequest<'_> => ListOffsetsResponse<'a>;
    InitProducerId InitProducerIdRequest<'_> => InitProducerIdResponse;
    CreateTopics CreateTopicsRequest<'_> => CreateTopicsResponse<'a>;
    DeleteTopics DeleteTopicsRequest<'_> => DeleteTopicsResponse<'a>;
    DeleteRecords DeleteRecordsRequest<'_> => DeleteRecordsResponse<'a>;
    CreatePartitions CreatePartitionsRequest<'_> => CreatePartitionsResponse<'a>;
    DescribeConfigs DescribeConfigsRequest<'_> => DescribeConfigsResponse<'a>;
    IncrementalAlterConfigs IncrementalAlterConfigsRequest<'_> => IncrementalAlterConfigsResponse<'a>;
    AlterPartitionReassignments AlterPartitionReassignmentsRequest<'_> => AlterPartitionReassignmentsResponse<'a>;
    ListPartitionReassignments ListPartitionReassignmentsRequest<'_> => ListPartitionReassignmentsResponse<'a>;
    ElectLeaders ElectLeadersRequest<'_> => ElectLeadersResponse<'a>;
    CallRegistry CallRegistryRequest<'_> => CallRegistryResponse<'a>;
    ElectReplica ElectReplicaRequest<'_> => ElectReplicaResponse<'a>;
    AlterReplicaLogDirs AlterReplicaLogDirsRequest<'_> => AlterReplicaLogDirsResponse<'a>;
    DescribeLogDirs DescribeLogDirsRequest<'_> => DescribeLogDirsResponse<'a>;
    AddRaftVoter AddRaftVoterRequest<'_> => AddRaftVoterResponse<'a>;
    RemoveRaftVoter RemoveRaftVoterRequest<'_> => RemoveRaftVoterResponse<'a>;
    TransferQuorum TransferQuorumRequest => TransferQuorumResponse<'a>;
    DescribeNodes DescribeNodesRequest => DescribeNodesResponse;
    DescribeQuorum DescribeQuorumRequest<'_> => DescribeQuorumResponse<'a>;
    DescribeTopicPartitions DescribeTopicPartitionsRequest<'_> => DescribeTopicPartitionsResponse<'a>;
    DescribeCluster DescribeClusterRequest => DescribeClusterResponse<'a>;
    FindCoordinator FindCoordinatorRequest<'_> => FindCoordinatorResponse<'a>;
    ListConfigResources ListConfigResourcesRequest => ListConfigResourcesResponse<'a>;
    ListGroups ListGroupsRequest<'_> => ListGroupsResponse<'a>;
    DescribeGroups DescribeGroupsRequest<'_> => DescribeGroupsResponse<'a>;
    DeleteGroups DeleteGroupsRequest<'_> => DeleteGroupsResponse<'a>;
    OffsetCommit OffsetCommitRequest<'_> => OffsetCommitResponse<'a>, newest newest_commit;
    OffsetFetch OffsetFetchRequest<'_> => OffsetFetchResponse<'a>, newest newest_fetch;
    OffsetForLeaderEpoch OffsetForLeaderEpochRequest<'_> => OffsetForLeaderEpochResponse<'a>;
    OffsetDelete OffsetDeleteRequest<'_> => OffsetDeleteResponse<'a>;
    ConsumerGroupHeartbeat ConsumerGroupHeartbeatRequest<'_> => ConsumerGroupHeartbeatResponse<'a>;
    UpdateFeatures UpdateFeaturesRequest<'_> => UpdateFeaturesResponse<'a>;
    ConsumerGroupDescribe ConsumerGroupDescribeRequest<'_> => ConsumerGroupDescribeResponse<'a>;
    ShareGroupHeartbeat ShareGroupHeartbeatRequest<'_> => ShareGroupHeartbeatResponse<'a>;
    ShareGroupDescribe ShareGroupDescribeRequest<'_> => ShareGroupDescribeResponse<'a>;
    ShareFetch ShareFetchRequest<'_> => ShareFetchResponse<'a>;
    ShareAcknowledge ShareAcknowledgeRequest<'_> => ShareAcknowledgeResponse<'a>;
    DescribeShareGroupOffsets DescribeShareGroupOffsetsRequest<'_> => DescribeShareGroupOffsetsResponse<'a>;
    AlterShareGroupOffsets AlterShareGroupOffsetsRequest<'_> => AlterShareGroupOffsetsResponse<'a>;
    DeleteShareGroupOffsets DeleteShareGroupOffsetsRequest<'_> => DeleteShareGroupOffsetsResponse<'a>;
    SaslHandshake SaslHandshakeRequest<'_> => SaslHandshakeResponse<'a>;
    DescribeAcls DescribeAclsRequest<'_> => DescribeAclsResponse<'a>;
    CreateAcls CreateAclsRequest<'_> => CreateAclsResponse<'a>;
    DeleteAcls DeleteAclsRequest<'_> => DeleteAclsResponse<'a>;
    DescribeClientQuotas DescribeClientQuotasRequest<'_> => DescribeClientQuotasResponse<'a>;
    AlterClientQuotas AlterClientQuotasRequest<'_> => AlterClientQuotasResponse<'a>;
    DescribeUserScramCredentials DescribeUserScramCredentialsRequest<'_> => DescribeUserScramCredentialsResponse<'a>;
    AlterUserScramCredentials AlterUserScramCredentialsRequest<'_> => AlterUserScramCredentialsResponse<'a>;
    AddPartitionsToTxn AddPartitionsToTxnRequest<'_> => AddPartitionsToTxnResponse<'a>, newest |_| NEWEST_ADD_OF_CLIENTS;
    EndTxn EndTxnRequest<'_> => EndTxnResponse, newest |_| NEWEST_END_IN_SAME_EPOCH;
    WriteTxnMarkers WriteTxnMarkersRequest<'_> => WriteTxnMarkersResponse<'a>;
    DescribeProducers DescribeProducersRequest<'_> => DescribeProducersResponse<'a>;
    DescribeTransactions DescribeTransactionsRequest<'_> => DescribeTransactionsResponse<'a>;
    ListTransactions ListTransactionsRequest<'_> => ListTransactionsResponse<'a>;
    DescribeLogs DescribeLogsRequest => DescribeLogsResponse<'a>;
    RepairLogs RepairLogsRequest => RepairLogsResponse<'a>;
    ListKeptTopics ListKeptTopicsRequest<'_> => ListKeptTopicsResponse<'a>;
    RestoreTopic RestoreTopicRequest<'_> => RestoreTopicResponse<'a>;
    DescribeMirrors DescribeMirrorsRequest<'_> => DescribeMirrorsResponse<'a>;
    ManageMirror ManageMirrorRequest<'_> => ManageMirrorResponse<'a>;
    UpdateMirror UpdateMirrorRequest<'_> => UpdateMirrorResponse<'a>;
    DescribeRemote DescribeRemoteRequest => DescribeRemoteResponse<'a>;
    ManageRemote ManageRemoteRequest<'_> => ManageRemoteResponse<'a>;
    UpdateRemote UpdateRemoteRequest<'_> => UpdateRemoteResponse<'a>;
    PurgeTopic PurgeTopicRequest<'_> => PurgeTopicResponse<'a>;
    DescribeSchedules DescribeSchedulesRequest<'_> => DescribeSchedulesResponse<'a>;
    SkipScheduledRecord SkipScheduledRecordRequest<'_> => SkipScheduledRecordResponse<'a>;
}

/// This client has one transaction for each epoch, so it speaks version 1 of their protocol, which
/// every broker knows. These are the last versions of its requests.
const NEWEST_ADD_OF_CLIENTS: i16 = 3;
const NEWEST_END_IN_SAME_EPOCH: i16 = 4;
const NEWEST_PRODUCE_AFTER_ADD: i16 = 11;

fn newest_produce(request: &ProduceRequest<'_>) -> i16 {
    if request.transactional_id.is_some() {
        NEWEST_PRODUCE_AFTER_ADD
    } else {
        i16::MAX
    }
}

/// From version 10 on a commit names topics by id only, which not everybody knows.
fn newest_commit(request: &OffsetCommitRequest<'_>) -> i16 {
    let has_ids = request.topics.iter().all(|topic| !topic.topic_id.is_nil());
    if has_ids { i16::MAX } else { NEWEST_BY_NAME }
}

/// As commits; asked for everything, a version with ids would leave out topics that are gone.
fn newest_fetch(request: &OffsetFetchRequest<'_>) -> i16 {
    let mut groups = request.groups.iter();
    let has_ids = groups.all(|group| {
        let mut topics = group.topics.iter().flatten();
        group.topics.is_some() && topics.all(|topic| !topic.topic_id.is_nil())
    });
    if has_ids { i16::MAX } else { NEWEST_BY_NAME }
}

/// The last version of `OffsetCommit` and of `OffsetFetch` with names of topics.
const NEWEST_BY_NAME: i16 = 9;

/// The bytes of one answer.
#[derive(Debug)]
pub struct Answer<R> {
    address: HostPort,
    version: i16,
    /// The answer from its header on.
    frame: Bytes,
    /// An earlier try of the request may have been carried out.
    is_repeat: bool,
    request: PhantomData<fn() -> R>,
}

impl<R: Call> Answer<R> {
    pub(super) fn new(address: HostPort, version: i16, frame: Bytes) -> Self {
        Self {
            address,
            version,
            frame,
            is_repeat: false,
            request: PhantomData,
        }
    }

    pub(super) fn repeated(self, is_repeat: bool) -> Self {
        Self { is_repeat, ..self }
    }

    /// Whether an earlier try of the request may have been carried out.
    pub fn is_repeat(&self) -> bool {
        self.is_repeat
    }

    pub fn decode(&self) -> Result<R::Response<'_>, ClientError> {
        self.decode_in(self.version)
    }

    /// The bytes from which a decoded response borrows.
    pub fn frame(&self) -> &Bytes {
        &self.frame
    }

    pub(super) fn decode_in(&self, version: i16) -> Result<R::Response<'_>, ClientError> {
        let mut reader = Reader::new(&self.frame);
        let decoded = (|| {
            decode_response_header(&mut reader, R::API, version)?;
            let response = R::decode(&mut reader, version)?;
            reader.finish()?;
            Ok(response)
        })();
        decoded.map_err(|cause| ClientError::Decode {
            address: self.address.clone(),
            api: R::API,
            cause,
        })
    }

    /// The answer's own refusal, for APIs with one code for everything.
    pub fn check(&self, code: ErrorCode) -> Result<(), ClientError> {
        if code.is_error() {
            return Err(ClientError::Refused {
                address: self.address.clone(),
                api: R::API,
                code,
            });
        }
        Ok(())
    }
}
