//! `DescribeLogDirs`: lists the replicas and the free space in each of this broker's data
//! directories.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_platform::collect::CollectTree as _;
use ottla_replica::request::Refusal;
use ottla_replica::view::View;
use ottla_replica::{Replica, Replicas};
use ottla_storage::log_dir::{LogDir, LogStatus};
use ottla_storage::{DirectoryId, Offset};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::handler::describe_log_dirs";

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeLogDirsRequest<'r>,
) -> DescribeLogDirsResponse<'r> {
    if !authorize(cx, Operation::Describe, Resource::Cluster) {
        let error_code = ErrorCode::ClusterAuthorizationFailed;
        return DescribeLogDirsResponse {
            error_code,
            ..DescribeLogDirsResponse::default()
        };
    }
    let wanted: Option<BTreeSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        let of = |topic| topic_partition_pairs(topic);
        topics.iter().flat_map(of).collect_tree()
    });
    let is_wanted = |replica: &Arc<Replica>| {
        let name = (&**replica.topic(), replica.key().partition.get());
        wanted.as_ref().is_none_or(|wanted| wanted.contains(&name))
    };
    let replicas: Vec<_> = cx
        .broker
        .replicas
        .all()
        .into_iter()
        .filter(|replica| is_wanted(replica))
        .collect();
    let futures = cx.broker.replicas.directory_moves().futures();
    let mut topics_by_directory: BTreeMap<DirectoryId, PartitionsByTopic> = BTreeMap::new();
    for replica in &replicas {
        let Some(dir) = online_directory_of(&cx.broker.replicas, replica) else {
            continue;
        };
        let size = log_size_bytes(cx, replica, dir).await;
        let mut add = |directory, partition| {
            let topics: &mut PartitionsByTopic = topics_by_directory.entry(directory).or_default();
            let partitions = topics.entry(replica.topic().to_string()).or_default();
            partitions.push(partition);
        };
        let partition_index = replica.key().partition.get();
        let partition = DescribeLogDirsPartition {
            partition_index,
            partition_size: size_to_wire(size),
            offset_lag: 0,
            is_future_key: false,
        };
        add(dir.id(), partition);
        if let Some(future) = futures.get(&replica.key()) {
            let end = log_end_offset_if_open(replica).unwrap_or(future.copied_end);
            let partition = DescribeLogDirsPartition {
                partition_index,
                partition_size: size_to_wire(future.size_bytes),
                offset_lag: end.get().saturating_sub(future.copied_end.get()).max(0),
                is_future_key: true,
            };
            add(future.to, partition);
        }
    }
    let dirs = cx.broker.replicas.directories().iter();
    let cordoned = cx.broker.replicas.cordoned();
    let results = dirs.map(|dir| {
        let topics = topics_by_directory.remove(&dir.id());
        DescribeLogDirsResult {
            is_cordoned: cordoned.contains(&dir.id()),
            ..describe_directory(&cx.broker.replicas, dir, topics.unwrap_or_default())
        }
    });
    DescribeLogDirsResponse {
        results: results.collect(),
        ..DescribeLogDirsResponse::default()
    }
}

/// The partitions in one directory, by topic name. They include the future replicas that are being
/// copied into the directory.
type PartitionsByTopic = BTreeMap<String, Vec<DescribeLogDirsPartition>>;

fn size_to_wire(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

fn log_end_offset_if_open(replica: &Replica) -> Option<Offset> {
    match &**replica.view() {
        View::Led(led) => Some(led.log.log_end()),
        View::Followed(followed) => Some(followed.log.log_end()),
        View::Closed | View::Refused(_) => None,
    }
}

fn topic_partition_pairs<'a>(
    topic: &'a ottla_wire::messages::describe_log_dirs::DescribableLogDirTopic<'_>,
) -> impl Iterator<Item = (&'a str, i32)> {
    topic
        .partitions
        .iter()
        .map(|partition| (&*topic.topic, *partition))
}

/// Returns the directory assigned to the replica's log. Returns `None` if there is none, or if the
/// log is offline.
fn online_directory_of<'a>(replicas: &'a Replicas, replica: &Replica) -> Option<&'a Arc<LogDir>> {
    if matches!(**replica.view(), View::Refused(Refusal::Offline)) {
        return None;
    }
    let dir = replicas.home_of(replica)?;
    let status = dir.status(Replicas::log_key(replica.key()));
    (!matches!(status, LogStatus::Offline(_))).then_some(dir)
}

/// Returns the size of the replica's log in bytes, without opening a closed log.
async fn log_size_bytes(cx: &Context, replica: &Replica, dir: &Arc<LogDir>) -> u64 {
    match &**replica.view() {
        View::Led(led) => return led.log.size_bytes(),
        View::Followed(followed) => return followed.log.size_bytes(),
        View::Closed | View::Refused(_) => {}
    }
    let dir = dir.clone();
    let key = Replicas::log_key(replica.key());
    match dir.log(key) {
        None => 0,
        Some(state) if !state.is_dirty && state.active_base <= state.log_start => state.active_size,
        Some(_) => {
            cx.broker
                .worker_pools
                .run_with_growing_budget(move |_| Some(dir.size_on_disk(key)))
                .await
        }
    }
}

fn describe_directory(
    replicas: &Replicas,
    dir: &Arc<LogDir>,
    topics: PartitionsByTopic,
) -> DescribeLogDirsResult<'static> {
    // The protocol asks for absolute paths.
    let path = std::path::absolute(dir.path()).unwrap_or_else(|_| dir.path().to_owned());
    let log_dir = Cow::Owned(path.display().to_string());
    if dir.failure().is_some() {
        let error_code = ErrorCode::KafkaStorageError;
        return DescribeLogDirsResult {
            error_code,
            log_dir,
            ..Default::default()
        };
    }
    let (total_bytes, usable_bytes) = match replicas.answers(dir).then(|| dir.space()) {
        // The call would hang with the disk.
        None => (-1, -1),
        // A disk is declared full while it still has some free space, which is reserved for
        // deleting data and recording state. Do not report that space as usable.
        Some(Ok(space)) if dir.is_disk_full() => (size_to_wire(space.total), 0),
        Some(Ok(space)) => (size_to_wire(space.total), size_to_wire(space.available)),
        Some(Err(error)) => {
            tracing::warn!(
                target: LOG_TARGET,
                path = %dir.path().display(),
                %error,
                "could not determine the free space of a data directory"
            );
            (-1, -1)
        }
    };
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.sort_unstable_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic {
            name: Cow::Owned(name),
            partitions,
        }
    });
    DescribeLogDirsResult {
        log_dir,
        topics: topics.collect(),
        total_bytes,
        usable_bytes,
        ..Default::default()
    }
}
