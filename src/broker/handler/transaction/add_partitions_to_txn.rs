//! `AddPartitionsToTxn`: adds partitions to a transaction. Either all of them are added, or none.
//!
//! Producers send versions up to 3. Brokers send version 4 and later on behalf of their producers,
//! either to add the partitions or only to verify that the producer has added them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::core::TopicPartition;
use ottla_coordinator::transaction::request::{self, Answer, Partitions};
use ottla_coordinator::transaction::state::Producer;
use ottla_metadata::is_internal;
use ottla_platform::collect::CollectTree as _;
use ottla_storage::producer_state::TxnVersion;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult, AddPartitionsToTxnTransaction,
};

use crate::handler::transaction;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::request::partitions::{TopicNameOrId, find_partition, find_topic};
use crate::transactions;

/// The first `AddPartitionsToTxn` version that is for requests between brokers. Producers send the
/// earlier versions.
pub(crate) const FIRST_INTER_BROKER_VERSION: i16 = 4;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: AddPartitionsToTxnRequest<'r>,
) -> AddPartitionsToTxnResponse<'r> {
    let mut response = AddPartitionsToTxnResponse::default();
    if cx.version < FIRST_INTER_BROKER_VERSION {
        let asked = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        response.results_by_topic_v3_and_below =
            handle_one_transaction(cx, asked).await.topic_results;
    } else if authorize(cx, Operation::ClusterAction, Resource::Cluster) {
        for asked in request.transactions {
            response
                .results_by_transaction
                .push(handle_one_transaction(cx, asked).await);
        }
    } else {
        response.error_code = ErrorCode::ClusterAuthorizationFailed;
    }
    response
}

/// A default error code, and the codes of the partitions that differ from the default.
type PartitionErrorCodes = (ErrorCode, BTreeMap<TopicPartition, ErrorCode>);

async fn handle_one_transaction<'r>(
    cx: &Context,
    asked: AddPartitionsToTxnTransaction<'r>,
) -> AddPartitionsToTxnResult<'r> {
    let (usual, own) = add_or_verify_partitions(cx, &asked).await;
    let topics = asked.topics.into_iter();
    let topics = topics.filter(|topic| !asked.verify_only || !topic.partitions.is_empty());
    let topics = topics.map(|asked| {
        let topic: Arc<str> = (*asked.name).into();
        let partitions = asked.partitions.into_iter().map(|partition| {
            let of = TopicPartition {
                topic: topic.clone(),
                partition,
            };
            AddPartitionsToTxnPartitionResult {
                partition_index: partition,
                partition_error_code: own.get(&of).copied().unwrap_or(usual),
            }
        });
        AddPartitionsToTxnTopicResult {
            results_by_partition: partitions.collect(),
            name: asked.name,
        }
    });
    AddPartitionsToTxnResult {
        topic_results: topics.collect(),
        transactional_id: asked.transactional_id,
    }
}

async fn add_or_verify_partitions(
    cx: &Context,
    asked: &AddPartitionsToTxnTransaction<'_>,
) -> PartitionErrorCodes {
    let is_of_client = cx.version < FIRST_INTER_BROKER_VERSION;
    if is_of_client
        && let Err(code) = transaction::check_access(cx, Operation::Write, &asked.transactional_id)
    {
        return (code, BTreeMap::new());
    }
    let partitions = match authorized_partitions(cx, asked, is_of_client) {
        Ok(partitions) => partitions,
        Err(refused) => return (ErrorCode::OperationNotAttempted, refused),
    };
    let producer = Producer {
        id: asked.producer_id,
        epoch: asked.producer_epoch,
    };
    let partitions = Partitions {
        producer,
        partitions,
    };
    let operation = match (asked.verify_only, is_of_client) {
        (true, _) => request::Operation::Verify(partitions),
        (false, true) => request::Operation::Add(partitions, TxnVersion::V1),
        (false, false) => request::Operation::Add(partitions, TxnVersion::V2),
    };
    match transactions::ask_local_coordinator(&cx.broker, &asked.transactional_id, operation).await
    {
        Ok(Answer::Missing(missing)) => {
            let missing = missing
                .into_iter()
                .map(|of| (of, ErrorCode::TransactionAbortable));
            (ErrorCode::None, missing.collect_tree())
        }
        Ok(_) => (ErrorCode::None, BTreeMap::new()),
        Err(error) => (transaction::code_for_version(cx, error), BTreeMap::new()),
    }
}

/// Returns the requested partitions if all of them exist and are authorized. Otherwise returns the
/// refused partitions with their errors.
fn authorized_partitions(
    cx: &Context,
    asked: &AddPartitionsToTxnTransaction<'_>,
    is_of_client: bool,
) -> Result<BTreeSet<TopicPartition>, BTreeMap<TopicPartition, ErrorCode>> {
    let image = cx.broker.metadata.load();
    let mut existing = BTreeSet::new();
    let mut refused = BTreeMap::new();
    for asked in &asked.topics {
        let name = &*asked.name;
        let is_allowed = !is_of_client
            || (!is_internal(name) && authorize(cx, Operation::Write, Resource::Topic(name)));
        let found = find_topic(&image, TopicNameOrId::Name(name)).ok();
        let topic: Arc<str> = found.map_or_else(|| name.into(), |found| found.name().clone());
        for partition in asked.partitions.iter().copied() {
            let of = TopicPartition {
                topic: topic.clone(),
                partition,
            };
            if !is_allowed {
                refused.insert(of, ErrorCode::TopicAuthorizationFailed);
            } else if found.is_some_and(|found| find_partition(found, partition).is_ok()) {
                existing.insert(of);
            } else {
                refused.insert(of, ErrorCode::UnknownTopicOrPartition);
            }
        }
    }
    if refused.is_empty() {
        Ok(existing)
    } else {
        Err(refused)
    }
}
