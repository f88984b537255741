//! `AddOffsetsToTxn`: adds a group's partition of `__consumer_offsets` to a transaction.

use ottla_coordinator::core::TopicPartition;
use ottla_coordinator::transaction::request::{self, Partitions};
use ottla_coordinator::transaction::state::Producer;
use ottla_metadata::GROUP_TOPIC;
use ottla_storage::producer_state::TxnVersion;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use crate::handler::group::{self, coordinator_topic};
use crate::handler::transaction;
use crate::request::authorize::Operation;
use crate::request::context::Context;
use crate::transactions;

pub(crate) async fn handle(
    cx: &Context,
    request: AddOffsetsToTxnRequest<'_>,
) -> AddOffsetsToTxnResponse {
    AddOffsetsToTxnResponse {
        error_code: add_offsets_partition_to_txn(cx, &request)
            .await
            .err()
            .unwrap_or_default(),
        ..AddOffsetsToTxnResponse::default()
    }
}

async fn add_offsets_partition_to_txn(
    cx: &Context,
    request: &AddOffsetsToTxnRequest<'_>,
) -> Result<(), ErrorCode> {
    transaction::check_access(cx, Operation::Write, &request.transactional_id)?;
    group::check_access(cx, Operation::Read, &request.group_id)?;
    // Create `__consumer_offsets` if it is missing. `FindCoordinator` normally does that, but a
    // producer looks for the group's coordinator only after this request.
    coordinator_topic::ensure_offsets_topic(cx).await;
    let partition = group::offsets_topic_partition(cx, &request.group_id)
        .ok_or(ErrorCode::CoordinatorLoadInProgress)?;
    let of = TopicPartition {
        topic: GROUP_TOPIC.into(),
        partition: partition.get(),
    };
    let partitions = Partitions {
        producer: Producer {
            id: request.producer_id,
            epoch: request.producer_epoch,
        },
        partitions: [of].into(),
    };
    let add = request::Operation::Add(partitions, TxnVersion::V1);
    let added =
        transactions::ask_local_coordinator(&cx.broker, &request.transactional_id, add).await;
    added
        .map(drop)
        .map_err(|error| transaction::code_for_version(cx, error))
}
