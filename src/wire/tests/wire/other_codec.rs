//! Our bytes are those of another implementation: the crate kafka-protocol 0.19, generated from
//! Kafka 4.4. The versions that it lacks are compared with Kafka's own classes in
//! tests/clients/codec.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    messages,
    protocol::{Decodable, Encodable, Message},
};
use ottla_wire::api::{ApiKey, ControllerApi};
use proptest::{collection::vec, prelude::*};

use crate::dispatch::{Data, Key, Subject, recode};
use crate::every::{Case, cases};

/// Reads and writes with kafka-protocol, `None` for a version that it does not know.
fn foreign<M: Decodable + Encodable + Message>(version: i16, bytes: &[u8]) -> Option<Vec<u8>> {
    if version < M::VERSIONS.min || version > M::VERSIONS.max {
        return None;
    }
    let mut rest = Bytes::copy_from_slice(bytes);
    let message = M::decode(&mut rest, version).expect("kafka-protocol reads it");
    assert!(rest.is_empty(), "kafka-protocol reads all of it");
    let mut again = BytesMut::new();
    message
        .encode(&mut again, version)
        .expect("kafka-protocol writes it");
    Some(again.to_vec())
}

macro_rules! foreign_recode {
    ($($side:ident $table:ident {
        $($api:ident $request:ident $response:ident,)*
    })*) => {
        fn foreign_recode(case: &Case, bytes: &[u8]) -> Option<Vec<u8>> {
            match case.subject {
                $($(
                    Subject::Request(Key::$side($table::$api)) => {
                        foreign::<messages::$request>(case.version, bytes)
                    }
                    Subject::Response(Key::$side($table::$api)) => {
                        foreign::<messages::$response>(case.version, bytes)
                    }
                )*)*
                Subject::Data(Data::ConsumerProtocolSubscription) => {
                    foreign::<messages::ConsumerProtocolSubscription>(case.version, bytes)
                }
                Subject::Data(Data::ConsumerProtocolAssignment) => {
                    foreign::<messages::ConsumerProtocolAssignment>(case.version, bytes)
                }
                // It has no records of `__consumer_offsets`.
                Subject::Data(_) => None,
                Subject::Request(api) | Subject::Response(api) => {
                    assert!(!api.is_kafkas(), "{api} has no row in this file");
                    None
                }
            }
        }
    };
}

foreign_recode! {
    Client ApiKey {
        Produce ProduceRequest ProduceResponse,
        Fetch FetchRequest FetchResponse,
        ListOffsets ListOffsetsRequest ListOffsetsResponse,
        Metadata MetadataRequest MetadataResponse,
        ApiVersions ApiVersionsRequest ApiVersionsResponse,
        CreateTopics CreateTopicsRequest CreateTopicsResponse,
        DeleteTopics DeleteTopicsRequest DeleteTopicsResponse,
        DeleteRecords DeleteRecordsRequest DeleteRecordsResponse,
        InitProducerId InitProducerIdRequest InitProducerIdResponse,
        OffsetForLeaderEpoch OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse,
        DescribeConfigs DescribeConfigsRequest DescribeConfigsResponse,
        AlterConfigs AlterConfigsRequest AlterConfigsResponse,
        AlterReplicaLogDirs AlterReplicaLogDirsRequest AlterReplicaLogDirsResponse,
        DescribeLogDirs DescribeLogDirsRequest DescribeLogDirsResponse,
        CreatePartitions CreatePartitionsRequest CreatePartitionsResponse,
        ElectLeaders ElectLeadersRequest ElectLeadersResponse,
        AlterUserScramCredentials
            AlterUserScramCredentialsRequest AlterUserScramCredentialsResponse,
        DescribeUserScramCredentials
            DescribeUserScramCredentialsRequest DescribeUserScramCredentialsResponse,
        AlterClientQuotas AlterClientQuotasRequest AlterClientQuotasResponse,
        DescribeClientQuotas DescribeClientQuotasRequest DescribeClientQuotasResponse,
        SaslAuthenticate SaslAuthenticateRequest SaslAuthenticateResponse,
        DeleteAcls DeleteAclsRequest DeleteAclsResponse,
        CreateAcls CreateAclsRequest CreateAclsResponse,
        DescribeAcls DescribeAclsRequest DescribeAclsResponse,
        SaslHandshake SaslHandshakeRequest SaslHandshakeResponse,
        FindCoordinator FindCoordinatorRequest FindCoordinatorResponse,
        IncrementalAlterConfigs IncrementalAlterConfigsRequest IncrementalAlterConfigsResponse,
        AlterPartitionReassignments
            AlterPartitionReassignmentsRequest AlterPartitionReassignmentsResponse,
        ListPartitionReassignments
            ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse,
        DescribeQuorum DescribeQuorumRequest DescribeQuorumResponse,
        UpdateFeatures UpdateFeaturesRequest UpdateFeaturesResponse,
        DescribeCluster DescribeClusterRequest DescribeClusterResponse,
        ListConfigResources ListConfigResourcesRequest ListConfigResourcesResponse,
        DescribeTopicPartitions DescribeTopicPartitionsRequest DescribeTopicPartitionsResponse,
        OffsetCommit OffsetCommitRequest OffsetCommitResponse,
        OffsetFetch OffsetFetchRequest OffsetFetchResponse,
        JoinGroup JoinGroupRequest JoinGroupResponse,
        Heartbeat HeartbeatRequest HeartbeatResponse,
        LeaveGroup LeaveGroupRequest LeaveGroupResponse,
        SyncGroup SyncGroupRequest SyncGroupResponse,
        DescribeGroups DescribeGroupsRequest DescribeGroupsResponse,
        ListGroups ListGroupsRequest ListGroupsResponse,
        DeleteGroups DeleteGroupsRequest DeleteGroupsResponse,
        OffsetDelete OffsetDeleteRequest OffsetDeleteResponse,
        AddRaftVoter AddRaftVoterRequest AddRaftVoterResponse,
        RemoveRaftVoter RemoveRaftVoterRequest RemoveRaftVoterResponse,
        UnregisterBroker UnregisterBrokerRequest UnregisterBrokerResponse,
        ConsumerGroupHeartbeat ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse,
        ConsumerGroupDescribe ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse,
        ShareGroupHeartbeat ShareGroupHeartbeatRequest ShareGroupHeartbeatResponse,
        ShareGroupDescribe ShareGroupDescribeRequest ShareGroupDescribeResponse,
        ShareFetch ShareFetchRequest ShareFetchResponse,
        ShareAcknowledge ShareAcknowledgeRequest ShareAcknowledgeResponse,
        DescribeShareGroupOffsets DescribeShareGroupOffsetsRequest DescribeShareGroupOffsetsResponse,
        AlterShareGroupOffsets AlterShareGroupOffsetsRequest AlterShareGroupOffsetsResponse,
        DeleteShareGroupOffsets DeleteShareGroupOffsetsRequest DeleteShareGroupOffsetsResponse,
        AddPartitionsToTxn AddPartitionsToTxnRequest AddPartitionsToTxnResponse,
        AddOffsetsToTxn AddOffsetsToTxnRequest AddOffsetsToTxnResponse,
        EndTxn EndTxnRequest EndTxnResponse,
        WriteTxnMarkers WriteTxnMarkersRequest WriteTxnMarkersResponse,
        TxnOffsetCommit TxnOffsetCommitRequest TxnOffsetCommitResponse,
        DescribeProducers DescribeProducersRequest DescribeProducersResponse,
        DescribeTransactions DescribeTransactionsRequest DescribeTransactionsResponse,
        ListTransactions ListTransactionsRequest ListTransactionsResponse,
        GetTelemetrySubscriptions GetTelemetrySubscriptionsRequest GetTelemetrySubscriptionsResponse,
        PushTelemetry PushTelemetryRequest PushTelemetryResponse,
    }
    Controller ControllerApi {
        AlterPartition AlterPartitionRequest AlterPartitionResponse,
        BrokerRegistration BrokerRegistrationRequest BrokerRegistrationResponse,
        BrokerHeartbeat BrokerHeartbeatRequest BrokerHeartbeatResponse,
        AllocateProducerIds AllocateProducerIdsRequest AllocateProducerIdsResponse,
        AssignReplicasToDirs AssignReplicasToDirsRequest AssignReplicasToDirsResponse,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn both_write_the_same_bytes(choices in vec(any::<u8>(), 0..600)) {
        for case in cases() {
            let bytes = case.random(&choices);
            if let Some(theirs) = foreign_recode(&case, &bytes) {
                let ours = recode(case.subject, case.version, &bytes);
                prop_assert_eq!(ours, Ok(theirs), "{}", case);
            }
        }
    }
}

#[test]
fn only_what_the_other_codec_lacks_is_left_out() {
    let unknown = cases().filter(|case| foreign_recode(case, &case.random(&[])).is_none());
    let of_apis = unknown.filter_map(|case| case.subject.api().map(|api| (api, case.version)));
    let unknown: BTreeSet<_> = of_apis.filter(|(api, _)| api.is_kafkas()).collect();
    let newer = [(Key::Client(ApiKey::InitProducerId), 6)];
    let older = (0..3).map(|version| (Key::Client(ApiKey::Produce), version));
    assert_eq!(unknown, older.chain(newer).collect());
}
