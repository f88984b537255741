//! A broker's part in transactions: the way to its coordinators, verification before a first write, and markers.

mod markers;
mod sender;
mod verify;

pub(crate) use markers::write_markers;
pub use sender::send_markers;
pub(crate) use verify::{Claim, Unverified, begin_verification, confirm};

use super::Broker;
use crate::coordinator::core::Unserved;
use crate::coordinator::transaction::request::{Operation, Request, Response, TxnError};
use crate::metadata::MetadataImage;
use crate::metadata::record::TRANSACTIONS_SINCE;

/// Whether every broker of the cluster knows transactions.
pub(crate) fn are_enabled(image: &MetadataImage) -> bool {
    image.feature_level() >= TRANSACTIONS_SINCE
}

/// Asks the coordinator of a transactional id, if that is this broker. The caller has seen to it that the client may.
pub(crate) async fn ask(broker: &Broker, id: &str, mut operation: Operation) -> Response {
    if id.is_empty() {
        return Err(TxnError::EmptyId);
    }
    let located = broker.transactions.locate(&broker.metadata.load(), id);
    let (partition, _) = located.ok_or(Unserved::NotCoordinator)?;
    let submit = |operation| {
        broker
            .transactions
            .submit(partition, Request::Of(id.into(), operation))
    };
    if !matches!(operation, Operation::Init(_) | Operation::End(_)) {
        return submit(operation).get().await?;
    }
    let response = submit(operation.clone()).get().await?;
    if response != Err(TxnError::NeedsProducerId) {
        return response;
    }
    let spare = broker.next_producer_id().await.map_err(|error| {
        tracing::warn!(
            message = error.message,
            "no producer ids from the controller"
        );
        // Producers know this one as "ask again here".
        Unserved::LoadInProgress
    })?;
    operation.supply(spare);
    submit(operation).get().await?
}
