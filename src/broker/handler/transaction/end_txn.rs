//! `EndTxn`: commits or aborts a transaction. The broker responds once the decision is replicated,
//! and writes the markers afterwards.

use ottla_coordinator::transaction::request::{self, Answer, End};
use ottla_coordinator::transaction::state::Producer;
use ottla_storage::producer_state::TxnVersion;
use ottla_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};

use crate::handler::transaction;
use crate::request::authorize::Operation;
use crate::request::context::Context;
use crate::transactions;

/// The first `EndTxn` version that uses the protocol of `transaction.version` 2 (KIP-890). Its
/// response carries the producer's next epoch.
const FIRST_VERSION_WITH_TRANSACTIONS_V2: i16 = 5;

pub(crate) async fn handle(cx: &Context, request: EndTxnRequest<'_>) -> EndTxnResponse {
    let refused = |error_code| EndTxnResponse {
        error_code,
        ..EndTxnResponse::default()
    };
    if let Err(code) = transaction::check_access(cx, Operation::Write, &request.transactional_id) {
        return refused(code);
    }
    let end = request::Operation::End(End {
        producer: Producer {
            id: request.producer_id,
            epoch: request.producer_epoch,
        },
        is_commit: request.committed,
        version: if cx.version >= FIRST_VERSION_WITH_TRANSACTIONS_V2 {
            TxnVersion::V2
        } else {
            TxnVersion::V1
        },
        spare_id: None,
    });
    let caller = cx.client_identity_for_memory_limit();
    match transactions::ask_local_coordinator_for_client(
        caller,
        &cx.broker,
        &request.transactional_id,
        end,
    )
    .await
    {
        Ok(Answer::Producer(next)) => EndTxnResponse {
            producer_id: next.id,
            producer_epoch: next.epoch,
            ..EndTxnResponse::default()
        },
        Ok(other) => unreachable!("an answer to another question: {other:?}"),
        Err(error) => refused(transaction::code_for_version(cx, error)),
    }
}
