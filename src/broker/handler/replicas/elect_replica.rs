//! `ElectReplica`: an operator makes a replica the leader of its partition, and accepts the loss of
//! any records that this replica lacks.

use ottla_controller::command::{ElectReplica, ElectReplicaError};
use ottla_metadata::feature::Feature;
use ottla_storage::LeaderEpoch;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::elect_replica::{ElectReplicaRequest, ElectReplicaResponse};

use crate::ToErrorCode;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

/// Whether the cluster's feature level is too low for `ElectReplica`. If so, the controller may run
/// an older release without this API.
pub(crate) fn is_feature_level_too_low(cx: &Context) -> bool {
    !cx.broker.metadata.load().supports(Feature::Repair)
}

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ElectReplicaRequest<'r>,
) -> ElectReplicaResponse<'r> {
    if !authorize(cx, Operation::Alter, Resource::Cluster) {
        return error_response(ErrorCode::ClusterAuthorizationFailed, None);
    }
    if is_feature_level_too_low(cx) {
        let error = ElectReplicaError::Level(cx.broker.metadata.load().feature_level());
        return error_response(error.code(), Some(error.to_string()));
    }
    let elected = cx.broker.admin.controller.elect_replica(ElectReplica {
        topic: request.topic.to_string(),
        partition: request.partition_index,
        replica: request.replica_id,
        leader_epoch: LeaderEpoch::from_wire(request.leader_epoch),
    });
    match cx.await_controller(request.timeout_ms, elected).await {
        Ok(Ok(epoch)) => {
            cx.broker.wait_until_metadata_applied().await;
            ElectReplicaResponse {
                leader_epoch: epoch.get(),
                ..ElectReplicaResponse::default()
            }
        }
        Ok(Err(error)) => error_response(error.code(), Some(error.to_string())),
        Err(error) => error_response(error.code, Some(error.message)),
    }
}

fn error_response<'r>(error_code: ErrorCode, message: Option<String>) -> ElectReplicaResponse<'r> {
    ElectReplicaResponse {
        error_code,
        error_message: message.map(Into::into),
        ..ElectReplicaResponse::default()
    }
}
