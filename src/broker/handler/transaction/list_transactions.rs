//! `ListTransactions`: the transactional ids that this broker coordinates and the client may see.

use std::sync::Arc;

use ottla_config::pattern::Pattern;
use ottla_coordinator::core::Unserved;
use ottla_coordinator::transaction::request::{Answer, ListFilter, Listed, Request, TxnError};
use ottla_coordinator::transaction::state::State;
use ottla_metadata::PartitionIndex;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, TransactionState,
};

use crate::ToErrorCode as _;
use crate::request::authorize::{Operation, Resource, permits};
use crate::request::context::Context;

/// State names that Kafka accepts in a filter, although no listed transaction is ever in these
/// states.
const VALID_STATES_THAT_NEVER_MATCH: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ListTransactionsRequest<'r>,
) -> ListTransactionsResponse<'r> {
    let listed = match list_matching_transactions(cx, &request).await {
        Ok(listed) => listed,
        Err(error_code) => {
            return ListTransactionsResponse {
                error_code,
                ..ListTransactionsResponse::default()
            };
        }
    };
    let visible = listed
        .into_iter()
        .filter(|it| permits(cx, Operation::Describe, Resource::TransactionalId(&it.id)));
    let states = visible.map(|it| TransactionState {
        transactional_id: it.id.to_string().into(),
        producer_id: it.producer_id,
        transaction_state: it.state.name().into(),
    });
    let mut unknown_state_filters = request.state_filters;
    let known = || {
        State::ALL
            .map(State::name)
            .into_iter()
            .chain(VALID_STATES_THAT_NEVER_MATCH)
    };
    unknown_state_filters.sort_unstable();
    unknown_state_filters.dedup();
    unknown_state_filters.retain(|name| !known().any(|known| known == name));
    ListTransactionsResponse {
        unknown_state_filters,
        transaction_states: states.collect(),
        ..ListTransactionsResponse::default()
    }
}

async fn list_matching_transactions(
    cx: &Context,
    request: &ListTransactionsRequest<'_>,
) -> Result<Vec<Listed>, ErrorCode> {
    let states = &request.state_filters;
    let ids = &request.producer_id_filters;
    let is_named = |state: &State| states.iter().any(|name| name == state.name());
    let pattern = request
        .transactional_id_pattern
        .as_deref()
        .filter(|text| !text.is_empty());
    let pattern = pattern.map(Pattern::new).transpose();
    let filter = ListFilter {
        states: (!states.is_empty()).then(|| State::ALL.into_iter().filter(is_named).collect()),
        producer_ids: (!ids.is_empty()).then(|| Arc::new(ids.iter().copied().collect_tree())),
        older_than_ms: (request.duration_filter >= 0).then_some(request.duration_filter),
        pattern: pattern.map_err(|_| ErrorCode::InvalidRegularExpression)?,
    };
    let mut all = Vec::new();
    for partition in cx.broker.transactions.led(&cx.broker.metadata.image()) {
        all.extend(list_transactions_in_partition(cx, partition, &filter).await?);
    }
    Ok(all)
}

/// Lists the matching transactions of one `__transaction_state` partition.
/// The list is fetched in pages, so that the coordinator can serve producers between two pages.
pub(crate) async fn list_transactions_in_partition(
    cx: &Context,
    partition: PartitionIndex,
    filter: &ListFilter,
) -> Result<Vec<Listed>, ErrorCode> {
    let mut all = Vec::new();
    let mut after = None;
    loop {
        let request = Request::ListPage(filter.clone(), after);
        let (listed, next) = match cx
            .broker
            .transactions
            .submit(partition, request)
            .get()
            .await
        {
            Ok(Ok(Answer::Page(listed, next))) => (listed, next),
            Ok(other) => unreachable!("an answer to another question: {other:?}"),
            // The metadata say that this broker leads the partition, but the local transaction
            // coordinator does not serve the partition. Make the client retry, because the list
            // could be incomplete.
            Err(Unserved::NotCoordinator) => return Err(ErrorCode::CoordinatorLoadInProgress),
            Err(why) => return Err(TxnError::from(why).code()),
        };
        all.extend(listed);
        if next.is_none() {
            return Ok(all);
        }
        after = next;
    }
}
