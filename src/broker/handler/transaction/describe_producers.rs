//! `DescribeProducers`: lists the producers that a replica knows, with the first offset of each
//! open transaction.

use std::sync::Arc;

use ottla_controller::decide::check_name;
use ottla_metadata::TopicImage;
use ottla_replica::Producers;
use ottla_storage::producer_state::ProducerEntry;
use ottla_storage::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState,
    TopicResponse,
};

use crate::handler::repeated::AnswerBudget;
use crate::request::authorize::{Operation, find_allowed_topic};
use crate::request::context::Context;
use crate::request::partitions::{
    TopicNameOrId, await_leader_view, await_local_leader, find_local_follower,
};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeProducersRequest<'r>,
) -> DescribeProducersResponse<'r> {
    let mut response = DescribeProducersResponse::default();
    let mut budget = AnswerBudget::new();
    for asked in request.topics {
        let topic = find_readable_topic(cx, &asked.name);
        let mut partitions = Vec::with_capacity(asked.partition_indexes.len());
        for partition_index in asked.partition_indexes {
            let producers = match &topic {
                Ok(topic) => match budget.admit(cx, (topic.id(), partition_index)) {
                    Ok(()) => partition_producers(cx, topic, partition_index).await,
                    Err(code) => Err(code),
                },
                Err(code) => Err(*code),
            };
            budget.spend(producers.as_ref().map_or(0, Vec::len) * size_of::<ProducerState>());
            partitions.push(PartitionResponse {
                partition_index,
                error_code: producers.as_ref().err().copied().unwrap_or_default(),
                error_message: None,
                active_producers: producers
                    .iter()
                    .flatten()
                    .map(|(id, entry)| producer_response(*id, entry))
                    .collect(),
            });
        }
        response.topics.push(TopicResponse {
            name: asked.name,
            partitions,
        });
    }
    response
}

/// Finds the topic, and checks that the client may read it.
fn find_readable_topic(cx: &Context, name: &str) -> Result<Arc<TopicImage>, ErrorCode> {
    check_name(name).map_err(|_| ErrorCode::InvalidTopicException)?;
    let image = cx.broker.metadata.load();
    let found = find_allowed_topic(cx, &image, Operation::Read, TopicNameOrId::Name(name));
    found.cloned().map_err(|missing| missing.error_code())
}

async fn partition_producers(
    cx: &Context,
    topic: &TopicImage,
    partition: i32,
) -> Result<Producers, ErrorCode> {
    let replica = if let Some(follower) = find_local_follower(&cx.broker, topic, partition) {
        follower
    } else {
        let leader =
            await_local_leader(&cx.broker, TopicNameOrId::Name(topic.name()), partition).await?;
        await_leader_view(cx, &leader, LeaderEpoch::ZERO).await?;
        leader
    };
    replica
        .producers()
        .await
        .ok_or(ErrorCode::NotLeaderOrFollower)
}

fn producer_response(id: ProducerId, entry: &ProducerEntry) -> ProducerState {
    ProducerState {
        producer_id: id.get(),
        producer_epoch: ProducerEpoch::to_wire(entry.epoch()).into(),
        last_sequence: Sequence::to_wire(entry.last_sequence()),
        last_timestamp: entry.last_timestamp().as_millis(),
        coordinator_epoch: entry.coordinator_epoch(),
        current_txn_start_offset: Offset::to_wire(entry.txn_first_offset()),
    }
}
