//! `TxnOffsetCommit`: stores offsets that take effect only if the producer's transaction commits.
//!
//! The transaction coordinator must first confirm that the group's `__consumer_offsets` partition
//! belongs to the transaction. If the request has a consumer's member id and generation, both must
//! still be current (KIP-447).

use ottla_coordinator::core::TopicPartition;
use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::request::{CommitOffsets, InTransaction, NewOffset};
use ottla_metadata::GROUP_TOPIC;
use ottla_replica::view::View;
use ottla_storage::producer_state::{TxnContext, TxnVersion};
use ottla_storage::{ProducerEpoch, ProducerId};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};

use crate::ToErrorCode as _;
use crate::handler::group::{self, offset_commit};
use crate::handler::transaction;
use crate::request::authorize::{Operation, find_allowed_topic};
use crate::request::context::Context;
use crate::request::partitions::{TopicNameOrId, await_local_leader};
use crate::request::read_only;
use crate::transactions::{
    TransactionIdentity, VerificationError, begin_verification, verify_with_coordinator,
};

/// The first version whose producers do not treat `COORDINATOR_LOAD_IN_PROGRESS` as fatal
/// (KAFKA-7296).
const FIRST_VERSION_WITH_RETRIABLE_LOAD_IN_PROGRESS: i16 = 2;
/// The first version whose producers understand `TRANSACTION_ABORTABLE`.
const FIRST_VERSION_WITH_TRANSACTION_ABORTABLE: i16 = 4;
/// The first version in which the commit implicitly adds the group's `__consumer_offsets` partition
/// to the transaction (KIP-890).
const FIRST_VERSION_WITH_TRANSACTIONS_V2: i16 = 5;
/// The first version with topic ids, and with specific error codes for an unknown group and a stale
/// member epoch.
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 6;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: TxnOffsetCommitRequest<'r>,
) -> TxnOffsetCommitResponse<'r> {
    let (mut topics, offsets) = check_and_collect_offsets(cx, &request);
    let count = offsets.len();
    if count > 0 {
        let codes = commit_offsets(cx, &request, offsets)
            .await
            .unwrap_or_else(|code| vec![code; count]);
        let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        let undecided = partitions.filter(|it| it.error_code == ErrorCode::None);
        for (partition, code) in undecided.zip(codes) {
            partition.error_code = code_for_version(cx, code);
        }
    }
    topics.retain(|topic| !topic.partitions.is_empty());
    TxnOffsetCommitResponse {
        topics,
        ..TxnOffsetCommitResponse::default()
    }
}

/// Authorizes and validates each partition. Returns the response entries, and one offset to commit
/// for each entry without an error. Both lists are in the order of the request.
fn check_and_collect_offsets<'r>(
    cx: &Context,
    request: &TxnOffsetCommitRequest<'r>,
) -> (Vec<TxnOffsetCommitResponseTopic<'r>>, Vec<NewOffset>) {
    let access = transaction::check_access(cx, Operation::Write, &request.transactional_id)
        .and_then(|()| group::check_access(cx, Operation::Read, &request.group_id));
    let image = cx.broker.metadata.load();
    let mut offsets = Vec::new();
    let topics = request.topics.iter().map(|topic| {
        let named = if cx.version >= FIRST_VERSION_WITH_TOPIC_IDS {
            TopicNameOrId::Id(topic.topic_id)
        } else {
            TopicNameOrId::Name(&topic.name)
        };
        let found = access.and_then(|()| {
            find_allowed_topic(cx, &image, Operation::Read, named).map_err(|it| it.error_code())
        });
        let partitions = topic.partitions.iter().map(|it| {
            let metadata = it.committed_metadata.as_deref();
            let new = found.and_then(|found| {
                offset_commit::build_offset_to_commit(
                    found,
                    it.partition_index,
                    it.committed_offset,
                    it.committed_leader_epoch,
                    metadata,
                )
            });
            TxnOffsetCommitResponsePartition {
                partition_index: it.partition_index,
                error_code: new.map(|new| offsets.push(new)).err().unwrap_or_default(),
            }
        });
        TxnOffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });
    (topics.collect(), offsets)
}

/// Verifies the transaction and sends the offsets to the group's coordinator. Returns one error
/// code for each offset.
async fn commit_offsets(
    cx: &Context,
    request: &TxnOffsetCommitRequest<'_>,
    offsets: Vec<NewOffset>,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let claim = TransactionIdentity {
        transactional_id: (*request.transactional_id).into(),
        producer: ProducerId::from_wire(request.producer_id)
            .ok_or(ErrorCode::InvalidProducerIdMapping)?,
        epoch: ProducerEpoch::from_wire(request.producer_epoch)
            .ok_or(ErrorCode::InvalidProducerEpoch)?,
        version: if cx.version >= FIRST_VERSION_WITH_TRANSACTIONS_V2 {
            TxnVersion::V2
        } else {
            TxnVersion::V1
        },
    };
    let instance = request.group_instance_id.as_deref();
    let commit = CommitOffsets {
        group: (&*request.group_id).into(),
        by: group::member_identity(
            &request.member_id,
            instance,
            request.generation_id_or_member_epoch,
        ),
        knows_unknown_group: cx.version >= FIRST_VERSION_WITH_TOPIC_IDS,
        retention: None,
        offsets,
        transaction: Some(InTransaction {
            producer: claim.producer,
            epoch: claim.epoch,
            context: verify_transaction(cx, &request.group_id, &claim).await?,
        }),
    };
    if let Some(code) = read_only::write_error(cx, &cx.broker.metadata.load(), true) {
        return Err(code);
    }
    let results = group::ask_coordinator(cx, &request.group_id, commit).await;
    let results = results.map_err(|error| refused_commit_error_code(&error))?;
    Ok(results.iter().map(group::error_code_of).collect())
}

/// The error code for a commit that the coordinator has refused as a whole.
fn refused_commit_error_code(error: &GroupError) -> ErrorCode {
    match error {
        // Report an exceeded memory limit as an authorization failure, because the Java producer
        // can still abort its transaction after that error. It treats any error code that it does
        // not expect as fatal.
        GroupError::NoRoomForGroup(_) => ErrorCode::GroupAuthorizationFailed,
        GroupError::TooLarge => ErrorCode::InvalidCommitOffsetSize,
        error => error.code(),
    }
}

/// Ensures that the group's partition of `__consumer_offsets` is part of the transaction.
async fn verify_transaction(
    cx: &Context,
    group: &str,
    claim: &TransactionIdentity,
) -> Result<TxnContext, ErrorCode> {
    let elsewhere = ErrorCode::NotCoordinator;
    let partition = group::offsets_topic_partition(cx, group)
        .ok_or(elsewhere)?
        .get();
    let replica = await_local_leader(&cx.broker, TopicNameOrId::Name(GROUP_TOPIC), partition).await;
    let replica = replica.map_err(|_| elsewhere)?;
    let verification = begin_verification(cx, &replica, claim).await;
    let verification = verification.map_err(|code| match code {
        ErrorCode::InvalidTxnState => code,
        _ => elsewhere,
    })?;
    if !verification.needs_coordinator {
        return Ok(verification.context);
    }
    let topic = GROUP_TOPIC.into();
    let refusals = verify_with_coordinator(
        &cx.broker,
        claim,
        &[TopicPartition { topic, partition }].into(),
    )
    .await;
    let is_same_leader = matches!(&**replica.view(), View::Led(led) if led.state.leader_epoch == verification.leader_epoch);
    match refusals.into_values().next() {
        None if is_same_leader => Ok(verification.context),
        None => Err(elsewhere),
        Some(VerificationError::Concurrent) if claim.version == TxnVersion::V2 => {
            Err(ErrorCode::ConcurrentTransactions)
        }
        Some(VerificationError::NoAnswer | VerificationError::Concurrent) => {
            Err(ErrorCode::CoordinatorLoadInProgress)
        }
        Some(VerificationError::NotAdded) => Err(ErrorCode::TransactionAbortable),
        Some(VerificationError::Refused(code)) => Err(code),
    }
}

/// Maps an error code to the closest code that the request's version supports.
fn code_for_version(cx: &Context, code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::CoordinatorLoadInProgress
            if cx.version < FIRST_VERSION_WITH_RETRIABLE_LOAD_IN_PROGRESS =>
        {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::TransactionAbortable
            if cx.version < FIRST_VERSION_WITH_TRANSACTION_ABORTABLE =>
        {
            ErrorCode::InvalidTxnState
        }
        ErrorCode::StaleMemberEpoch if cx.version < FIRST_VERSION_WITH_TOPIC_IDS => {
            ErrorCode::IllegalGeneration
        }
        code => code,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oversized_commit_gets_the_same_code_as_outside_a_transaction() {
        let code = refused_commit_error_code(&GroupError::TooLarge);
        assert_eq!(code, ErrorCode::InvalidCommitOffsetSize);
    }
}
