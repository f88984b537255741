//! `DescribeQuorum`: describes the metadata quorum as if it were Kafka's `__cluster_metadata`
//! partition. Raft indexes are reported as offsets.

use ottla_raft::{Member, Metrics, NodeId, Replica, majority};
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState,
    RequestedTopicData, TopicData,
};

use crate::control::members;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

const METADATA_TOPIC: &str = "__cluster_metadata";

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeQuorumRequest<'r>,
) -> DescribeQuorumResponse<'r> {
    if !authorize(cx, Operation::Describe, Resource::Cluster) {
        return error_response(ErrorCode::ClusterAuthorizationFailed);
    }
    let metrics = cx.broker.admin.quorum.metrics();
    let is_metadata_only = match request.topics.as_slice() {
        [topic] => {
            topic.topic_name == METADATA_TOPIC
                && matches!(topic.partitions.as_slice(), [one] if one.partition_index == 0)
        }
        _ => false,
    };
    if !is_metadata_only {
        return unknown_partitions_response(request.topics);
    }
    if metrics.leader != Some(metrics.node) {
        return error_response(ErrorCode::NotLeaderOrFollower);
    }
    // Refuse the request if this leader cannot reach a majority of the voters. In Kafka, such a
    // leader resigns and then also returns `NOT_LEADER_OR_FOLLOWER`.
    if let Some(silent) = metrics.lost_majority() {
        return DescribeQuorumResponse {
            error_message: Some(majority::describe(metrics.node, &silent).into()),
            ..error_response(ErrorCode::NotLeaderOrFollower)
        };
    }
    DescribeQuorumResponse {
        error_code: ErrorCode::None,
        error_message: None,
        topics: vec![TopicData {
            topic_name: METADATA_TOPIC.into(),
            partitions: vec![describe_metadata_partition(&metrics)],
        }],
        nodes: node_endpoints(cx, &metrics),
    }
}

fn error_response(error_code: ErrorCode) -> DescribeQuorumResponse<'static> {
    DescribeQuorumResponse {
        error_code,
        error_message: Some(error_code.message().into()),
        ..DescribeQuorumResponse::default()
    }
}

fn unknown_partitions_response(topics: Vec<RequestedTopicData<'_>>) -> DescribeQuorumResponse<'_> {
    let topics = topics.into_iter().map(|topic| TopicData {
        topic_name: topic.topic_name,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| PartitionData {
                partition_index: partition.partition_index,
                error_code: ErrorCode::UnknownTopicOrPartition,
                error_message: Some(ErrorCode::UnknownTopicOrPartition.message().into()),
                ..PartitionData::default()
            })
            .collect(),
    });
    DescribeQuorumResponse {
        error_message: None,
        topics: topics.collect(),
        ..DescribeQuorumResponse::default()
    }
}

fn describe_metadata_partition(metrics: &Metrics) -> PartitionData<'static> {
    let states = |members: &std::collections::BTreeMap<NodeId, Member>| -> Vec<ReplicaState> {
        members
            .iter()
            .map(|(node, member)| replica_state(metrics, *node, member))
            .collect()
    };
    PartitionData {
        partition_index: 0,
        error_code: ErrorCode::None,
        error_message: None,
        leader_id: metrics.leader.map_or(-1, wire_node_id),
        leader_epoch: i32::try_from(metrics.term.0).unwrap_or(i32::MAX),
        high_watermark: raft_index_to_offset(metrics.high_watermark.0),
        current_voters: states(&metrics.voters),
        observers: states(&metrics.observers),
    }
}

fn replica_state(metrics: &Metrics, node: NodeId, member: &Member) -> ReplicaState {
    let known: Replica = metrics.replicas.get(&node).copied().unwrap_or_default();
    let now = clock::wall().as_millis();
    let ago = |since: Option<std::time::Duration>| {
        since.map_or(-1, |since| {
            now.saturating_sub(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
        })
    };
    let is_leader = node == metrics.node;
    ReplicaState {
        replica_id: wire_node_id(node),
        replica_directory_id: Uuid::from_bytes(member.directory.0),
        log_end_offset: if is_leader {
            raft_index_to_offset(metrics.log_end.0)
        } else {
            known.log_end.map_or(-1, |end| raft_index_to_offset(end.0))
        },
        last_fetch_timestamp: if is_leader {
            now
        } else {
            ago(known.since_answer)
        },
        last_caught_up_timestamp: if is_leader {
            now
        } else {
            ago(known.since_caught_up)
        },
    }
}

/// Lists the voters' endpoints. The observers' endpoints are added only for ottla's own client:
/// Kafka omits them, and they would change the output of Kafka's quorum tool.
fn node_endpoints(cx: &Context, metrics: &Metrics) -> Vec<Node<'static>> {
    let observers = metrics.observers.iter().filter(|_| cx.is_from_own_client());
    let nodes = metrics
        .voters
        .iter()
        .chain(observers)
        .map(|(node, member)| {
            let listener = members::quorum_endpoint(member).map(|(host, port)| Listener {
                name: cx.broker.config.security.quorum.name.clone().into(),
                host: host.into(),
                port,
            });
            Node {
                node_id: wire_node_id(*node),
                listeners: listener.into_iter().collect(),
            }
        });
    nodes.collect()
}

fn wire_node_id(node: NodeId) -> i32 {
    i32::try_from(node.0).unwrap_or(-1)
}

fn raft_index_to_offset(index: u64) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX)
}
