//! `DescribeTransactions`: returns the coordinator's state for each of the given transactional ids.

use ottla_coordinator::core::by_topic;
use ottla_coordinator::transaction::request::{self, Answer};
use ottla_coordinator::transaction::state::Transaction;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};

use crate::handler::repeated::AnswerBudget;
use crate::handler::transaction;
use crate::request::authorize::{Operation, Resource, permits};
use crate::request::context::Context;
use crate::{ToErrorCode as _, transactions};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeTransactionsRequest<'r>,
) -> DescribeTransactionsResponse<'r> {
    let mut response = DescribeTransactionsResponse::default();
    let mut budget = AnswerBudget::new();
    for transactional_id in request.transactional_ids {
        let found = match budget.admit(cx, transactional_id.clone()) {
            Ok(()) => query_transaction_state(cx, &transactional_id).await,
            Err(code) => Err(code),
        };
        let state = match found {
            Ok(found) => transaction_response(cx, &found),
            Err(error_code) => TransactionState {
                error_code,
                ..TransactionState::default()
            },
        };
        for topic in &state.topics {
            budget.spend(size_of_val(topic) + topic.topic.len() + size_of_val(&*topic.partitions));
        }
        response.transaction_states.push(TransactionState {
            transactional_id,
            ..state
        });
    }
    response
}

async fn query_transaction_state(cx: &Context, id: &str) -> Result<Box<Transaction>, ErrorCode> {
    transaction::check_access(cx, Operation::Describe, id)?;
    let answer =
        transactions::ask_local_coordinator(&cx.broker, id, request::Operation::Describe).await;
    match answer.map_err(|error| error.code())? {
        Answer::Described(found) => Ok(found),
        other => unreachable!("an answer to another question: {other:?}"),
    }
}

/// Converts a transaction for the response, leaving out the topics that the client may not
/// describe.
fn transaction_response(cx: &Context, found: &Transaction) -> TransactionState<'static> {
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
