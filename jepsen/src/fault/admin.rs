//! Administrative requests: moves, elections, feature levels and decommissions. Each request is
//! sent only once.

use std::path::Path;

use ottla::metadata::image::ASSIGNMENTS;
use ottla::metadata::record::{FEATURE, FEATURE_MAX, FEATURE_MIN};
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use ottla::wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use ottla::wire::messages::describe_cluster::DescribeClusterRequest;
use ottla::wire::messages::elect_leaders::ElectLeadersRequest;
use ottla::wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla::wire::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

use super::outcome::OperationError;
use super::plan::Build;
use super::shared::{Shared, TOPIC};
use super::topic::{ADMIN_WITHIN, ANSWER_WITHIN, DATA_WITHIN, accepted, millis};

/// Kafka's codes for the kinds of feature updates.
const UPGRADE: i8 = 1;
const UNSAFE_DOWNGRADE: i8 = 3;
/// Kafka's codes for the broker resource type and for the operations on a setting.
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

impl Shared {
    /// Moves each partition of a topic to these nodes.
    pub(super) async fn move_to(
        &self,
        name: &str,
        homes: &[Vec<i32>],
    ) -> Result<(), OperationError> {
        let partition = |(index, replicas): (i32, &Vec<i32>)| ReassignablePartition {
            partition_index: index,
            replicas: Some(replicas.clone()),
        };
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: millis(ADMIN_WITHIN),
            topics: vec![ReassignableTopic {
                name: name.to_owned().into(),
                partitions: (0..).zip(homes).map(partition).collect(),
            }],
            ..AlterPartitionReassignmentsRequest::default()
        };
        let answer = self.ask(self.any_node(), &request, ANSWER_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        accepted(Some(response.error_code))?;
        let topics = response.responses.iter();
        let mut partitions = topics.flat_map(|topic| &topic.partitions);
        let refused = partitions.find(|told| told.error_code.is_error());
        accepted(Some(
            refused.map_or(ErrorCode::None, |told| told.error_code),
        ))
    }

    /// Asks a node to move its replicas of these partitions of the log workload to a directory.
    pub(super) async fn move_to_directory(
        &self,
        node: i32,
        path: &Path,
        partitions: Vec<i32>,
    ) -> Result<(), OperationError> {
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![AlterReplicaLogDir {
                path: path.to_string_lossy(),
                topics: vec![AlterReplicaLogDirTopic {
                    name: TOPIC.into(),
                    partitions,
                }],
            }],
        };
        self.ask(node, &request, DATA_WITHIN).await.map(drop)
    }

    /// Asks for the preferred replica of every partition to lead.
    pub(super) async fn elect_preferred(&self) -> Result<(), OperationError> {
        let request = ElectLeadersRequest {
            topic_partitions: None,
            timeout_ms: millis(ADMIN_WITHIN),
            ..ElectLeadersRequest::default()
        };
        self.ask(self.any_node(), &request, ANSWER_WITHIN)
            .await
            .map(drop)
    }

    /// Sets the feature level for a build. Every older release knows the first level.
    pub(super) async fn set_feature_level(&self, build: Build) -> Result<(), OperationError> {
        let (level, upgrade_type) = match build {
            Build::Current => (FEATURE_MAX, UPGRADE),
            // The first level cannot keep the topics that the workload has deleted.
            Build::Older => (FEATURE_MIN, UNSAFE_DOWNGRADE),
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: millis(ADMIN_WITHIN),
            feature_updates: vec![FeatureUpdateKey {
                feature: FEATURE.into(),
                max_version_level: level.cast_signed(),
                upgrade_type,
                ..FeatureUpdateKey::default()
            }],
            validate_only: false,
        };
        let answer = self.ask(self.any_node(), &request, ANSWER_WITHIN).await?;
        accepted(Some(
            answer.decode().map_err(OperationError::Call)?.error_code,
        ))
    }

    /// Sends the same request as `ottla broker decommission`.
    pub(super) async fn decommission(&self, node: i32) -> Result<(), OperationError> {
        self.set_assignments(node, Some("none")).await
    }

    /// Sends the same request as `ottla broker recommission`.
    pub(super) async fn recommission(&self, node: i32) -> Result<(), OperationError> {
        self.set_assignments(node, None).await
    }

    async fn set_assignments(&self, node: i32, value: Option<&str>) -> Result<(), OperationError> {
        self.configure(BROKER, &node.to_string(), &[(ASSIGNMENTS, value)])
            .await
    }

    /// Sets the settings of a resource, and removes those without a value.
    pub(super) async fn configure(
        &self,
        resource_type: i8,
        name: &str,
        settings: &[(&str, Option<&str>)],
    ) -> Result<(), OperationError> {
        let configs = settings.iter().map(|&(key, value)| AlterableConfig {
            name: key.into(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value: value.map(Into::into),
        });
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type,
                resource_name: name.into(),
                configs: configs.collect(),
            }],
            validate_only: false,
        };
        let answer = self.ask(self.any_node(), &request, ANSWER_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        accepted(response.responses.first().map(|told| told.error_code))
    }

    /// Whether a node is registered, fenced or not.
    pub(super) async fn is_registered(&self, node: i32) -> Result<bool, OperationError> {
        let request = DescribeClusterRequest {
            include_fenced_brokers: true,
            ..DescribeClusterRequest::default()
        };
        let answer = self.ask(self.any_node(), &request, DATA_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        accepted(Some(response.error_code))?;
        Ok(response.brokers.iter().any(|told| told.broker_id == node))
    }
}
