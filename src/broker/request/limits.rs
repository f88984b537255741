//! Limits the memory that one request and its answer take, in proportion to the node's memory
//! (invariant W4, decision 0053).
//!
//! Handlers need no checks of their own, because the decoder enforces the [`Limits`] of a request's
//! `Body`. Only a handler that can answer one entry with a long list also uses an `AnswerBudget`.
//!
//! - The limits grow with the number of partitions, so that a request can always name them all.
//! - Requests from nodes have no limits.

use std::sync::LazyLock;

use bytes::BytesMut;
use ottla_net::peers::{BROKER_CLIENT_ID, CONTROLLER_CLIENT_ID, FOLLOWER_CLIENT_ID};
use ottla_platform::memory::usable_bytes;
use ottla_security::principal;
use ottla_wire::api::ApiKey;
use ottla_wire::messages;
use ottla_wire::reader::{DecodeError, Excess, Limits};

use super::authorize::{Operation, Resource, permits};
use super::context::{Body, Context};

/// A request of at most this size cannot take much memory, so its limits are not computed.
const SMALL_REQUEST_BYTES: usize = 4 << 10;
/// The entries of a request may take this part of the memory, and so may its bytes.
const MEMORY_PART: usize = 4;
/// An upper estimate of the memory that a handler and its answer take for one entry.
const MEMORY_PER_ENTRY: usize = 1 << 10;
/// The answer about a new topic lists all of its settings.
const MEMORY_PER_NEW_TOPIC: usize = 6 << 10;
/// An upper estimate of the copies of each byte: for the audit log, the dry run, the controller,
/// error messages and the answer.
const COPIES: usize = 8;
/// The bytes of assignments and commits only go to the group's coordinator, which limits what it
/// stores.
const COPIES_FOR_COORDINATOR: usize = 2;
/// A request can list each partition under an entry of its own for the topic.
const ENTRIES_PER_PARTITION: usize = 2;
/// This covers the longest name of a topic, and the partition's fields and replicas.
const BYTES_PER_PARTITION: usize = 512;

static MEMORY_BYTES: LazyLock<usize> =
    LazyLock::new(|| usize::try_from(usable_bytes()).unwrap_or(usize::MAX));

/// The memory that the long lists in one answer may take.
pub(crate) fn answer_bytes_max() -> usize {
    *MEMORY_BYTES / MEMORY_PART
}

/// Gives the request in `frame`, whose body begins at `start`, its limits. Fails if it is too large
/// to be copied or forwarded. Any other excess shows when the handler decodes the body.
pub(super) fn admit(cx: &Context, frame: BytesMut, start: usize) -> Result<Body, Excess> {
    let mut body = Body {
        frame,
        start,
        limits: Limits::NONE,
    };
    if body.frame.len() <= SMALL_REQUEST_BYTES || is_from_node(cx) {
        return Ok(body);
    }
    let partition_count = cx.broker.metadata.load().topics().partition_count();
    body.limits = limits_of(cx.api, *MEMORY_BYTES, partition_count);
    // Records are not copied, so `socket.request.max.bytes` is enough to limit them.
    let max = body.limits.bytes;
    if cx.api != ApiKey::Produce && body.frame.len() > max {
        return Err(Excess::Bytes { max });
    }
    match error_in_request_for_controller(cx, &body) {
        Some(DecodeError::OverLimit(excess)) => Err(excess),
        _ => Ok(body),
    }
}

/// A client id counts only where the cluster has no better way to recognize its nodes.
fn is_from_node(cx: &Context) -> bool {
    let has_other_brokers = || {
        let image = cx.broker.metadata.load();
        image.brokers().iter().any(|it| it.id != cx.broker.id)
    };
    let claims_to_be_node = matches!(
        cx.client_id.as_deref(),
        Some(BROKER_CLIENT_ID | CONTROLLER_CLIENT_ID | FOLLOWER_CLIENT_ID)
    );
    principal::is_node(&cx.connection.principal)
        || (claims_to_be_node
            && cx.is_connected_like_a_node()
            && permits(cx, Operation::ClusterAction, Resource::Cluster)
            && has_other_brokers())
}

fn limits_of(api: ApiKey, memory_bytes: usize, partition_count: usize) -> Limits {
    let room = memory_bytes / MEMORY_PART;
    let memory_per_entry = match api {
        ApiKey::CreateTopics => MEMORY_PER_NEW_TOPIC,
        _ => MEMORY_PER_ENTRY,
    };
    let copies = match api {
        ApiKey::SyncGroup | ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit => {
            COPIES_FOR_COORDINATOR
        }
        _ => COPIES,
    };
    Limits {
        entries: room / memory_per_entry + ENTRIES_PER_PARTITION * partition_count,
        entry_depth: entry_depth(api),
        bytes: room / copies + BYTES_PER_PARTITION * partition_count,
    }
}

/// How many levels of a request's arrays count as entries. By default all do, which is the strictest
/// choice.
const fn entry_depth(api: ApiKey) -> usize {
    match api {
        // Settings, the replicas of new partitions, and the partitions that a member owns.
        ApiKey::CreateTopics
        | ApiKey::CreatePartitions
        | ApiKey::DescribeConfigs
        | ApiKey::AlterConfigs
        | ApiKey::IncrementalAlterConfigs
        | ApiKey::AlterClientQuotas
        | ApiKey::ConsumerGroupHeartbeat => 1,
        // The replicas and the acknowledgements of each partition.
        ApiKey::AlterPartitionReassignments | ApiKey::ShareFetch | ApiKey::ShareAcknowledge => 2,
        _ => usize::MAX,
    }
}

/// Decodes a request with entries that this node may forward without running its handler. The
/// controller's answer passes through this node, which may have less memory than the controller.
fn error_in_request_for_controller(cx: &Context, body: &Body) -> Option<DecodeError> {
    macro_rules! decode {
        ($module:ident :: $request:ident) => {
            messages::$module::$request::decode(&mut body.reader(), cx.version).err()
        };
    }
    match cx.api {
        ApiKey::CreateTopics => decode!(create_topics::CreateTopicsRequest),
        ApiKey::DeleteTopics => decode!(delete_topics::DeleteTopicsRequest),
        ApiKey::CreateAcls => decode!(create_acls::CreateAclsRequest),
        ApiKey::DeleteAcls => decode!(delete_acls::DeleteAclsRequest),
        ApiKey::AlterConfigs => decode!(alter_configs::AlterConfigsRequest),
        ApiKey::CreatePartitions => decode!(create_partitions::CreatePartitionsRequest),
        ApiKey::ElectLeaders => decode!(elect_leaders::ElectLeadersRequest),
        ApiKey::IncrementalAlterConfigs => {
            decode!(incremental_alter_configs::IncrementalAlterConfigsRequest)
        }
        ApiKey::AlterPartitionReassignments => {
            decode!(alter_partition_reassignments::AlterPartitionReassignmentsRequest)
        }
        ApiKey::ListPartitionReassignments => {
            decode!(list_partition_reassignments::ListPartitionReassignmentsRequest)
        }
        ApiKey::AlterClientQuotas => decode!(alter_client_quotas::AlterClientQuotasRequest),
        ApiKey::AlterUserScramCredentials => {
            decode!(alter_user_scram_credentials::AlterUserScramCredentialsRequest)
        }
        ApiKey::DescribeQuorum => decode!(describe_quorum::DescribeQuorumRequest),
        ApiKey::UpdateFeatures => decode!(update_features::UpdateFeaturesRequest),
        ApiKey::AddRaftVoter => decode!(add_raft_voter::AddRaftVoterRequest),
        ApiKey::DeferTxnMarker => decode!(defer_txn_marker::DeferTxnMarkerRequest),
        ApiKey::DescribeNodes => decode!(describe_nodes::DescribeNodesRequest),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::messages::alter_partition_reassignments::{
        AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
    };
    use ottla_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
    use ottla_wire::reader::Reader;
    use ottla_wire::versioned::written;

    use super::*;

    #[test]
    fn the_limits_are_those_of_the_manual() {
        for (api, mib, partition_count, entries, bytes) in [
            (ApiKey::Fetch, 256, 0, 65_536, 8 << 20),
            (ApiKey::Fetch, 1024, 0, 262_144, 32 << 20),
            (ApiKey::Fetch, 256, 2048, 69_632, 9 << 20),
            (ApiKey::CreateTopics, 256, 0, 10_922, 8 << 20),
            (ApiKey::SyncGroup, 256, 0, 65_536, 32 << 20),
        ] {
            let limits = limits_of(api, mib << 20, partition_count);
            assert_eq!((limits.entries, limits.bytes), (entries, bytes), "{api}");
        }
    }

    /// The node has no memory at all, each partition is in a topic of its own, and the names are as
    /// long as they can be.
    #[test]
    fn a_request_can_always_name_all_partitions() {
        const COUNT: usize = 100;
        let name = "n".repeat(249);
        let topic = FetchTopic {
            topic: name.as_str().into(),
            partitions: vec![FetchPartition::default()],
            ..FetchTopic::default()
        };
        let fetch = FetchRequest {
            topics: vec![topic; COUNT],
            ..FetchRequest::default()
        };
        let bytes = written(|writer| fetch.encode(writer, 12)).unwrap();
        let decode = |partition_count| {
            let limits = limits_of(ApiKey::Fetch, 0, partition_count);
            assert!(bytes.len() <= limits.bytes);
            FetchRequest::decode(&mut Reader::with_limits(&bytes, limits), 12).err()
        };
        assert_eq!(decode(COUNT), None);
        let excess = Excess::Entries {
            max: 2 * (COUNT - 1),
        };
        assert_eq!(decode(COUNT - 1), Some(DecodeError::OverLimit(excess)));

        let topic = ReassignableTopic {
            name: name.as_str().into(),
            partitions: vec![ReassignablePartition {
                partition_index: 0,
                replicas: Some(vec![1, 2, 3, 4, 5]),
            }],
        };
        let moves = AlterPartitionReassignmentsRequest {
            topics: vec![topic; COUNT],
            ..AlterPartitionReassignmentsRequest::default()
        };
        let bytes = written(|writer| moves.encode(writer, 0)).unwrap();
        let limits = limits_of(ApiKey::AlterPartitionReassignments, 0, COUNT);
        let mut reader = Reader::with_limits(&bytes, limits);
        let decoded = AlterPartitionReassignmentsRequest::decode(&mut reader, 0);
        assert_eq!(decoded, Ok(moves));
    }
}
