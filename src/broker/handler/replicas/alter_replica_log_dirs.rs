//! `AlterReplicaLogDirs`: moves replicas between this broker's data directories.

use std::collections::BTreeMap;
use std::path::{self, Path};

use ottla_metadata::PartitionIndex;
use ottla_replica::ReplicaKey;
use ottla_replica::directory_moves::MoveRefusal;
use ottla_storage::DirectoryId;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    cx: &Context,
    request: AlterReplicaLogDirsRequest<'r>,
) -> AlterReplicaLogDirsResponse<'r> {
    let is_allowed = authorize(cx, Operation::Alter, Resource::Cluster);
    let mut results: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for dir in request.dirs {
        let directory = find_directory(cx, &dir.path);
        for topic in dir.topics {
            let partitions = topic.partitions.iter().map(|partition_index| {
                let error_code = if is_allowed {
                    start_replica_move(cx, directory, &topic.name, *partition_index)
                } else {
                    ErrorCode::ClusterAuthorizationFailed
                };
                AlterReplicaLogDirPartitionResult {
                    partition_index: *partition_index,
                    error_code,
                }
            });
            let partitions: Vec<_> = partitions.collect();
            results.entry(topic.name).or_default().extend(partitions);
        }
    }
    let results = results.into_iter();
    let results = results.map(|(topic_name, partitions)| AlterReplicaLogDirTopicResult {
        topic_name,
        partitions,
    });
    AlterReplicaLogDirsResponse {
        throttle_time_ms: 0,
        results: results.collect(),
    }
}

/// Finds a data directory by its configured path, or by the absolute path that `DescribeLogDirs`
/// reports.
fn find_directory(cx: &Context, wanted: &str) -> Option<DirectoryId> {
    let wanted = Path::new(wanted);
    let is_it = |path: &Path| {
        path == wanted || path::absolute(path).is_ok_and(|absolute| absolute == wanted)
    };
    let mut dirs = cx.broker.replicas.directories().iter();
    dirs.find(|dir| is_it(dir.path())).map(|dir| dir.id())
}

fn start_replica_move(
    cx: &Context,
    to: Option<DirectoryId>,
    topic: &str,
    partition: i32,
) -> ErrorCode {
    let Some(to) = to else {
        return ErrorCode::LogDirNotFound;
    };
    let image = cx.broker.metadata.image();
    let known = image.topics().by_name(topic);
    let known = known.zip(PartitionIndex::from_wire(partition));
    let known = known.filter(|(topic, partition)| topic.partition(*partition).is_some());
    let Some((topic, partition)) = known else {
        return ErrorCode::UnknownTopicOrPartition;
    };
    let topic = topic.id();
    let key = ReplicaKey { topic, partition };
    match cx.broker.replicas.move_to_directory(key, to) {
        Ok(()) => ErrorCode::None,
        Err(MoveRefusal::NoSuchDirectory) => ErrorCode::LogDirNotFound,
        Err(MoveRefusal::Offline) => ErrorCode::KafkaStorageError,
        Err(MoveRefusal::Cordoned) => ErrorCode::InvalidReplicaAssignment,
        Err(MoveRefusal::NoReplica) => ErrorCode::ReplicaNotAvailable,
    }
}
