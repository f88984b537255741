//! Before a transaction first writes to a partition, the partition's leader checks with the
//! transaction coordinator (KIP-890).
//!
//! In version 2 of the transaction protocol, the check adds the partition to the transaction. In
//! version 1, the check verifies that the client has added the partition, and can be disabled.
//!
//! The transaction may end while the check is running. The leader therefore notes its log end
//! offset before the check, and the log refuses the write if a commit or abort marker for the
//! producer was appended after that point.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::core::{TopicPartition, by_topic};
use ottla_coordinator::transaction::request::{Answer, Operation, Partitions};
use ottla_coordinator::transaction::state::Producer;
use ottla_metadata::{BrokerId, MetadataImage};
use ottla_platform::collect::CollectTree as _;
use ottla_replica::Replica;
use ottla_storage::producer_state::{TxnContext, TxnVersion};
use ottla_storage::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
};

use super::{are_enabled, ask_local_coordinator};
use crate::request::context::Context;
use crate::request::partitions::await_leader_view;
use crate::{Broker, ToErrorCode as _};

/// How many times to ask a coordinator that is still writing the previous transaction's markers.
/// Each attempt waits at the coordinator for up to 100 ms. Retrying here is faster than returning
/// an error, after which the franz-go client sleeps for five seconds.
const CONCURRENT_TRANSACTION_TRIES_MAX: u32 = 20;

/// The transaction to which a request claims to belong.
#[derive(Clone, Debug)]
pub(crate) struct TransactionIdentity {
    pub(crate) transactional_id: Arc<str>,
    pub(crate) producer: ProducerId,
    pub(crate) epoch: ProducerEpoch,
    pub(crate) version: TxnVersion,
}

/// Why a partition could not be verified as part of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VerificationError {
    /// The coordinator is unavailable, or its answer fits no other variant. The client should
    /// retry.
    NoAnswer,
    /// The markers of the producer's previous transaction are still being written.
    Concurrent,
    /// The client has not added the partition to the transaction.
    NotAdded,
    /// The coordinator refused the request, usually because the producer's id or epoch is not the
    /// current one.
    Refused(ErrorCode),
}

impl VerificationError {
    fn from_error_code(code: ErrorCode) -> Option<Self> {
        Some(match code {
            ErrorCode::None => return None,
            ErrorCode::ConcurrentTransactions => Self::Concurrent,
            ErrorCode::TransactionAbortable => Self::NotAdded,
            // Report `InvalidProducerEpoch` instead. A producer treats `ProducerFenced` as fatal,
            // whereas after `InvalidProducerEpoch` it can abort and continue with a new epoch.
            ErrorCode::ProducerFenced => Self::Refused(ErrorCode::InvalidProducerEpoch),
            ErrorCode::InvalidProducerIdMapping
            | ErrorCode::InvalidRequest
            | ErrorCode::UnknownServerError => Self::Refused(code),
            ErrorCode::ClusterAuthorizationFailed => Self::Refused(ErrorCode::InvalidTxnState),
            _ => Self::NoAnswer,
        })
    }
}

/// The state of a partition, noted before the leader asks the transaction coordinator to verify a
/// write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verification {
    /// The write is allowed only in this leader epoch.
    pub(crate) leader_epoch: LeaderEpoch,
    /// Passed to the log with the write, so that the log can detect a commit or abort marker that
    /// was appended during the verification.
    pub(crate) context: TxnContext,
    /// Whether the broker must ask the transaction coordinator, before the write, to confirm that
    /// the partition belongs to the transaction. See [`verify_with_coordinator`].
    pub(crate) needs_coordinator: bool,
}

/// Starts to verify a transactional write. Waits until the partition's log is open, notes the log's
/// state, and decides whether the transaction coordinator must be asked.
pub(crate) async fn begin_verification(
    cx: &Context,
    replica: &Arc<Replica>,
    claim: &TransactionIdentity,
) -> Result<Verification, ErrorCode> {
    if !are_enabled(&cx.broker.metadata.load()) {
        return Err(ErrorCode::InvalidTxnState);
    }
    let led = await_leader_view(cx, replica, LeaderEpoch::ZERO).await?;
    let is_trusted = claim.version == TxnVersion::V1 && !cx.broker.config.transaction.is_verifying;
    let needs_coordinator =
        !is_trusted && !led.log.has_open_transaction(claim.producer, claim.epoch);
    let verified_from = if is_trusted {
        Some(Offset::MAX)
    } else {
        needs_coordinator.then(|| led.log.log_end())
    };
    Ok(Verification {
        leader_epoch: led.state.leader_epoch,
        context: TxnContext {
            version: claim.version,
            verified_from,
        },
        needs_coordinator,
    })
}

/// Asks the coordinator to confirm that `partitions` belong to the transaction. Returns the
/// unconfirmed partitions, each with the reason. The caller must not write to those partitions.
pub(crate) async fn verify_with_coordinator(
    broker: &Broker,
    claim: &TransactionIdentity,
    partitions: &BTreeSet<TopicPartition>,
) -> BTreeMap<TopicPartition, VerificationError> {
    let mut tries_left = CONCURRENT_TRANSACTION_TRIES_MAX;
    loop {
        let refusals = verify_with_coordinator_once(broker, claim, partitions).await;
        tries_left -= 1;
        if tries_left == 0
            || !refusals
                .values()
                .any(|why| *why == VerificationError::Concurrent)
        {
            return refusals;
        }
    }
}

async fn verify_with_coordinator_once(
    broker: &Broker,
    claim: &TransactionIdentity,
    partitions: &BTreeSet<TopicPartition>,
) -> BTreeMap<TopicPartition, VerificationError> {
    let coordinator = coordinator_of(broker, &broker.metadata.load(), claim);
    let code = match coordinator {
        _ if partitions.is_empty() => ErrorCode::None,
        Some(coordinator) if coordinator == broker.id => match ask_local_coordinator(
            broker,
            &claim.transactional_id,
            build_coordinator_operation(claim, partitions),
        )
        .await
        {
            Ok(Answer::Missing(missing)) => {
                return missing
                    .into_iter()
                    .map(|of| (of, VerificationError::NotAdded))
                    .collect_tree();
            }
            Ok(_) => ErrorCode::None,
            Err(error) => error.code(),
        },
        Some(coordinator) => {
            let is_right =
                |image: &MetadataImage| coordinator_of(broker, image, claim) == Some(coordinator);
            let read = |response: AddPartitionsToTxnResponse<'_>| {
                unverified_partitions(&response, partitions)
            };
            match broker
                .ask_peer(
                    coordinator,
                    build_add_partitions_request(claim, partitions),
                    is_right,
                    read,
                )
                .await
            {
                Ok(refusals) => return refusals,
                Err(reason) => {
                    tracing::debug!(%coordinator, reason, "transactions: no answer from a coordinator");
                    ErrorCode::CoordinatorNotAvailable
                }
            }
        }
        None => ErrorCode::CoordinatorNotAvailable,
    };
    let why = VerificationError::from_error_code(code);
    partitions
        .iter()
        .filter_map(|of| Some((of.clone(), why?)))
        .collect_tree()
}

fn coordinator_of(
    broker: &Broker,
    image: &MetadataImage,
    claim: &TransactionIdentity,
) -> Option<BrokerId> {
    broker
        .transactions
        .locate(image, &claim.transactional_id)?
        .1
}

fn build_coordinator_operation(
    claim: &TransactionIdentity,
    partitions: &BTreeSet<TopicPartition>,
) -> Operation {
    let partitions = Partitions {
        producer: Producer {
            id: claim.producer.get(),
            epoch: claim.epoch.get(),
        },
        partitions: partitions.clone(),
    };
    match claim.version {
        TxnVersion::V1 => Operation::Verify(partitions),
        TxnVersion::V2 => Operation::Add(partitions, TxnVersion::V2),
    }
}

fn build_add_partitions_request(
    claim: &TransactionIdentity,
    partitions: &BTreeSet<TopicPartition>,
) -> AddPartitionsToTxnRequest<'static> {
    let topics = by_topic(partitions).into_iter();
    let topics = topics.map(|(name, partitions)| AddPartitionsToTxnTopic {
        name: name.to_owned().into(),
        partitions,
    });
    AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: claim.transactional_id.to_string().into(),
            producer_id: claim.producer.get(),
            producer_epoch: claim.epoch.get(),
            verify_only: claim.version == TxnVersion::V1,
            topics: topics.collect(),
        }],
        ..AddPartitionsToTxnRequest::default()
    }
}

/// The partitions that the response does not confirm, each with the reason. A partition that the
/// response omits is unconfirmed.
fn unverified_partitions(
    response: &AddPartitionsToTxnResponse<'_>,
    partitions: &BTreeSet<TopicPartition>,
) -> BTreeMap<TopicPartition, VerificationError> {
    let topics = response
        .results_by_transaction
        .iter()
        .flat_map(|it| &it.topic_results);
    let codes = topics.flat_map(|topic| {
        let partitions = topic.results_by_partition.iter();
        partitions.map(|it| ((&*topic.name, it.partition_index), it.partition_error_code))
    });
    let codes: BTreeMap<_, _> = codes.collect_tree();
    let of_all = VerificationError::from_error_code(response.error_code)
        .unwrap_or(VerificationError::NoAnswer);
    let refusals = partitions.iter().filter_map(|of| {
        let code = codes.get(&(&*of.topic, of.partition));
        let why = code.map_or(Some(of_all), |code| {
            VerificationError::from_error_code(*code)
        })?;
        Some((of.clone(), why))
    });
    refusals.collect_tree()
}
