//! `InitProducerId`: returns a producer id and epoch. An idempotent producer gets a new id from the
//! range that the controller has allocated to this broker. A transactional producer gets its id and
//! next epoch from the transaction coordinator.

use ottla_coordinator::transaction::request::{self, Answer, Init};
use ottla_coordinator::transaction::state::Producer;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use crate::handler::transaction;
use crate::request::authorize::{Operation, Resource, authorize, may_write_any_topic};
use crate::request::context::Context;
use crate::transactions;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::handler::init_producer_id";

pub(crate) async fn handle(
    cx: &Context,
    request: InitProducerIdRequest<'_>,
) -> InitProducerIdResponse {
    match init_producer(cx, &request).await {
        Ok(producer) => InitProducerIdResponse {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..InitProducerIdResponse::default()
        },
        Err(code) => error_response(code),
    }
}

async fn init_producer(
    cx: &Context,
    request: &InitProducerIdRequest<'_>,
) -> Result<Producer, ErrorCode> {
    if let Some(id) = &request.transactional_id {
        transaction::check_access(cx, Operation::Write, id)?;
    } else if !may_write_any_topic(cx)
        && !authorize(cx, Operation::IdempotentWrite, Resource::Cluster)
    {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    // KIP-360: a producer sends both its current id and its current epoch, or neither.
    let continues = match (request.producer_id, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ErrorCode::InvalidRequest),
        (id, epoch) => Some(Producer { id, epoch }),
    };
    let Some(id) = &request.transactional_id else {
        // A producer without a transactional id always gets a new producer id, even if it has sent
        // its current id.
        let id = cx.broker.next_producer_id().await.map_err(|error| {
            tracing::warn!(
                target: LOG_TARGET,
                error = error.message,
                "could not get producer ids from the controller, so the producer has to retry; see \
                 `ottla quorum status`"
            );
            to_retriable_code(error.code)
        })?;
        return Ok(Producer { id, epoch: 0 });
    };
    let init = request::Operation::Init(Init {
        timeout_ms: request.transaction_timeout_ms,
        continues,
        spare_id: None,
    });
    match transactions::ask_local_coordinator_for_client(
        cx.client_identity_for_memory_limit(),
        &cx.broker,
        id,
        init,
    )
    .await
    {
        Ok(Answer::Producer(producer)) => Ok(producer),
        Ok(other) => unreachable!("an answer to another question: {other:?}"),
        Err(error) => Err(transaction::code_for_version(cx, error)),
    }
}

/// Replaces an error from the controller, which producers would not expect, with the retriable
/// `COORDINATOR_LOAD_IN_PROGRESS`. Only `UNKNOWN_SERVER_ERROR` is returned unchanged.
fn to_retriable_code(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::UnknownServerError => code,
        _ => ErrorCode::CoordinatorLoadInProgress,
    }
}

fn error_response(error_code: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse {
        error_code,
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdResponse::default()
    }
}
