//! The broker's part in transactions: it calls the coordinators, verifies a transaction's first
//! write to a partition, and writes markers.

mod deferred;
mod hold;
mod markers;
mod sender;
mod verify;

pub(crate) use deferred::{defer_marker_command, write_deferred_markers};
pub use hold::HeldMarkers;
pub(crate) use hold::MarkerPauseRequest;
pub(crate) use markers::write_markers;
pub use sender::send_markers;
pub(crate) use verify::{
    TransactionIdentity, VerificationError, begin_verification, verify_with_coordinator,
};

use ottla_config::min_insync_replicas;
use ottla_coordinator::Caller;
use ottla_coordinator::core::Unserved;
use ottla_coordinator::transaction::request::{Operation, Request, Response, TxnError};
use ottla_metadata::feature::Feature;
use ottla_metadata::{MetadataImage, PartitionIndex, TRANSACTION_TOPIC};

use super::Broker;

/// Whether the cluster's feature level supports transactions.
pub(crate) fn are_enabled(image: &MetadataImage) -> bool {
    image.supports(Feature::Transactions)
}

/// Whether this broker leads the partition and the ISR is too small to commit a write. Callers then
/// fail at once, because a waiting request would delay the requests of other transactions or groups
/// on the same connection.
pub(crate) fn is_leader_below_min_isr(
    broker: &Broker,
    topic: &str,
    partition: PartitionIndex,
) -> bool {
    let image = broker.metadata.load();
    let Some(topic) = image.topics().by_name(topic) else {
        return false;
    };
    topic.partition(partition).is_some_and(|state| {
        let minimum = || {
            min_insync_replicas(&broker.config_layers(&image, image.topic_overrides(topic.id())))
        };
        state.leader == Some(broker.id)
            && state.is_under_replicated()
            && minimum().is_missed_by(state)
    })
}

/// Submits an operation to this broker's coordinator for the transactional id. The caller must have
/// authorized the client.
pub(crate) async fn ask_local_coordinator(
    broker: &Broker,
    id: &str,
    operation: Operation,
) -> Response {
    ask_local_coordinator_for_client(None, broker, id, operation).await
}

/// Like `ask_local_coordinator`, but also counts the memory of the transactional id's state against
/// the limits of the client `caller`.
pub(crate) async fn ask_local_coordinator_for_client(
    caller: Option<Caller>,
    broker: &Broker,
    id: &str,
    mut operation: Operation,
) -> Response {
    if id.is_empty() {
        return Err(TxnError::EmptyId);
    }
    let located = broker.transactions.locate(&broker.metadata.load(), id);
    let (partition, _) = located.ok_or(Unserved::NotCoordinator)?;
    if !matches!(operation, Operation::Describe)
        && is_leader_below_min_isr(broker, TRANSACTION_TOPIC, partition)
    {
        return Err(Unserved::NotAvailable.into());
    }
    let submit = |operation| {
        broker
            .transactions
            .submit_for(caller.clone(), partition, Request::Of(id.into(), operation))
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
            error = error.message,
            "could not get producer ids from the controller, so the producer has to retry; see \
             `ottla quorum status`"
        );
        // Answer `COORDINATOR_LOAD_IN_PROGRESS`, because that code makes the producer retry at the
        // same coordinator.
        Unserved::LoadInProgress
    })?;
    operation.supply(spare);
    submit(operation).get().await?
}
