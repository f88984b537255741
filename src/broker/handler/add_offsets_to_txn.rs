//! `AddOffsetsToTxn`: the partition of `__consumer_offsets` that holds a group becomes part of a transaction.

use ottla_storage::producer_state::TxnVersion;

use super::{coordinator_topic, group, transaction};
use crate::broker::authorize::Operation;
use crate::broker::context::Context;
use crate::broker::transactions;
use crate::coordinator::core::TopicPartition;
use crate::coordinator::transaction::request::{self, Partitions};
use crate::coordinator::transaction::state::Producer;
use crate::metadata::GROUP_TOPIC;
use crate::wire::error_code::ErrorCode;
use crate::wire::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

pub(crate) async fn handle(
    cx: &Context,
    request: AddOffsetsToTxnRequest<'_>,
) -> AddOffsetsToTxnResponse {
    AddOffsetsToTxnResponse {
        error_code: add(cx, &request).await.err().unwrap_or_default(),
        ..AddOffsetsToTxnResponse::default()
    }
}

async fn add(cx: &Context, request: &AddOffsetsToTxnRequest<'_>) -> Result<(), ErrorCode> {
    transaction::check(cx, Operation::Write, &request.transactional_id)?;
    group::check(cx, Operation::Read, &request.group_id)?;
    // A producer looks for the group's coordinator only afterwards.
    coordinator_topic::make_for_groups(cx).await;
    let partition =
        group::partition(cx, &request.group_id).ok_or(ErrorCode::CoordinatorLoadInProgress)?;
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
    let added = transactions::ask(&cx.broker, &request.transactional_id, add).await;
    added
        .map(drop)
        .map_err(|error| transaction::code(cx, error))
}
