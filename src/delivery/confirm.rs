//! Confirms that a partition had no other leader when a round began. A leader that is cut off would
//! otherwise deliver a record that was cancelled at its successor.
//!
//! A successor is one of the other replicas, and has the metadata that elected it. So the leader
//! catches up with the metadata of all of them, and checks that it still leads. If one of them is
//! unavailable, it catches up with the controller instead.

use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::RETRY_BACKOFF;
use ottla_metadata::{BrokerId, ImageVersion};
use ottla_quorum::relay::node_link;
use ottla_wire::messages::describe_schedules::DescribeSchedulesRequest;

use crate::partition::{Partition, Standing};

const REPLICA_TIMEOUT: Duration = Duration::from_millis(500);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Never returns if the leader has been replaced.
pub(crate) async fn confirm(partition: &Partition) {
    while !is_confirmed(partition).await {
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

async fn is_confirmed(partition: &Partition) -> bool {
    let broker = partition.broker();
    let version = match version_of_replicas(partition).await {
        None => broker.latest_metadata_version().await,
        known => known,
    };
    let Some(version) = version else {
        return false;
    };
    broker.metadata.reached(version, CATCH_UP_TIMEOUT).await
        && matches!(
            Standing::of(broker, partition.replica.key()),
            Standing::Leader(epoch, _) if epoch == partition.epoch
        )
}

/// The newest metadata among the replicas, if all are in sync and answer.
async fn version_of_replicas(partition: &Partition) -> Option<ImageVersion> {
    let broker = partition.broker();
    let key = partition.replica.key();
    let image = broker.metadata.image();
    let state = image.topics().by_id(key.topic)?.partition(key.partition)?;
    if state.isr.len() < state.replicas.len() {
        return None;
    }
    let others = state.replicas.iter().filter(|it| **it != broker.id);
    let versions = join_all(others.map(|id| version_of(partition, *id))).await;
    let mut versions = versions.into_iter();
    versions.try_fold(image.version(), |newest, version| {
        Some(newest.max(version?))
    })
}

async fn version_of(partition: &Partition, replica: BrokerId) -> Option<ImageVersion> {
    let carriers = &partition.node.to_replicas;
    let link = node_link(partition.broker(), carriers, replica, REPLICA_TIMEOUT)?;
    let request = DescribeSchedulesRequest {
        topics: Some(Vec::new()),
        ..DescribeSchedulesRequest::default()
    };
    let answer = link.call(&request).await.ok()?;
    let version = answer.decode().ok()?.metadata_version;
    u64::try_from(version).ok().map(ImageVersion)
}
