//! Loads and saves a share partition's progress at the group's coordinator, which answers once the
//! change is replicated.

use ottla_coordinator::group::share::StoreShare;
use ottla_coordinator::share::Stored;
use ottla_metadata::feature::Feature;
use ottla_metadata::{GROUP_TOPIC, MetadataImage};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::store_share_state::{StoreShareStateRequest, StoreShareStateResponse};
use ottla_wire::versioned;

use crate::transactions::is_leader_below_min_isr;
use crate::{Broker, ToErrorCode as _};

/// Loads or saves a share partition's progress at the group coordinator on this broker, and waits
/// for the result.
pub(crate) async fn load_or_save_at_local_coordinator(
    broker: &Broker,
    store: StoreShare,
) -> Result<Stored, ErrorCode> {
    let located = broker
        .coordinators
        .locate(&broker.metadata.load(), store.group.as_str());
    let (partition, _) = located.ok_or(ErrorCode::NotCoordinator)?;
    if is_leader_below_min_isr(broker, GROUP_TOPIC, partition) {
        return Err(ErrorCode::NotEnoughReplicas);
    }
    broker
        .coordinators
        .ask(partition, store)
        .answer()
        .await
        .map_err(|error| error.code())
}

pub(super) async fn load_or_save_at_coordinator(
    broker: &Broker,
    store: StoreShare,
) -> Result<Stored, ErrorCode> {
    let group = store.group.clone();
    let locate = |image: &MetadataImage| broker.coordinators.locate(image, group.as_str());
    let located = locate(&broker.metadata.load());
    let (_, coordinator) = located.ok_or(ErrorCode::GroupIdNotFound)?;
    let coordinator = coordinator.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    if coordinator == broker.id {
        return load_or_save_at_local_coordinator(broker, store).await;
    }
    let request = StoreShareStateRequest {
        group_id: group.to_string().into(),
        topic_id: store.of.0.uuid(),
        partition: store.of.1.get(),
        state: encode_state(broker, &store.state)?.into(),
    };
    let read = |response: StoreShareStateResponse<'_>| match response.error_code {
        ErrorCode::None => decode_state(&response.state),
        code => Err(code),
    };
    let answer = broker
        .ask_peer(coordinator, request, |image| locate(image) == located, read)
        .await;
    answer.unwrap_or_else(|reason| {
        tracing::debug!(%coordinator, reason, "share groups: no answer from a coordinator");
        Err(ErrorCode::CoordinatorNotAvailable)
    })
}

/// Whether the cluster's feature level allows a share partition's delivery statistics (`Tally`) to
/// be stored with its progress.
pub(crate) fn cluster_can_store_record_counts(broker: &Broker) -> bool {
    broker.metadata.load().supports(Feature::ShareRetries)
}

/// Encodes the state in version 1, which adds the record counts (`Tally`). Uses version 0 if the
/// feature level is too low for version 1.
pub(crate) fn encode_state(broker: &Broker, state: &Stored) -> Result<Vec<u8>, ErrorCode> {
    versioned::encode(state, cluster_can_store_record_counts(broker).into())
        .map(Vec::from)
        .map_err(|_| ErrorCode::InvalidRequest)
}

pub(crate) fn decode_state(bytes: &[u8]) -> Result<Stored, ErrorCode> {
    versioned::decode(bytes).map_err(|_| ErrorCode::InvalidRequest)
}
