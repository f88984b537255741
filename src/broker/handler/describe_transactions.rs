//! `DescribeTransactions`: what the coordinator knows of transactional ids.

use super::transaction;
use crate::broker::authorize::{Operation, Resource, permits};
use crate::broker::context::Context;
use crate::broker::transactions;
use crate::coordinator::core::by_topic;
use crate::coordinator::transaction::request::{self, Answer};
use crate::coordinator::transaction::state::Transaction;
use crate::wire::error_code::ErrorCode;
use crate::wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeTransactionsRequest<'r>,
) -> DescribeTransactionsResponse<'r> {
    let mut response = DescribeTransactionsResponse::default();
    for transactional_id in request.transactional_ids {
        let state = match describe(cx, &transactional_id).await {
            Ok(found) => shown(cx, &found),
            Err(error_code) => TransactionState {
                error_code,
                ..TransactionState::default()
            },
        };
        response.transaction_states.push(TransactionState {
            transactional_id,
            ..state
        });
    }
    response
}

async fn describe(cx: &Context, id: &str) -> Result<Box<Transaction>, ErrorCode> {
    transaction::check(cx, Operation::Describe, id)?;
    match transactions::ask(&cx.broker, id, request::Operation::Describe).await? {
        Answer::Described(found) => Ok(found),
        other => unreachable!("an answer to another question: {other:?}"),
    }
}

/// Without the topics that the client may not see.
fn shown(cx: &Context, found: &Transaction) -> TransactionState<'static> {
    let topics = by_topic(&found.partitions).into_iter();
    let topics =
        topics.filter(|(topic, _)| permits(cx, Operation::Describe, Resource::Topic(topic)));
    let topics = topics.map(|(topic, partitions)| TopicData {
        topic: topic.to_owned().into(),
        partitions,
    });
    TransactionState {
        transaction_state: found.state.name().into(),
        transaction_timeout_ms: found.timeout_ms,
        transaction_start_time_ms: found.started_at.as_millis(),
        producer_id: found.producer.id,
        producer_epoch: found.producer.epoch,
        topics: topics.collect(),
        ..TransactionState::default()
    }
}
