//! Decides which of Kafka's directories, metadata batches and logs an import accepts. Pure.

use std::ops::Range;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use ottla_storage::checkpoint::LogName;
use ottla_storage::{DirectoryId, LeaderEpoch, LogId, Offset};

use super::records::KafkaMetadata;
use crate::metadata::{BrokerId, MetadataImage, PartitionIndex, TopicImage};

/// Kafka's lock file.
pub(crate) const LOCK: &str = ".lock";

pub(super) struct KafkaDir {
    pub(super) path: PathBuf,
    pub(super) id: Option<DirectoryId>,
    pub(super) node: BrokerId,
    /// The names of its subdirectories, apart from the metadata log.
    pub(super) subdirectories: Vec<String>,
    pub(super) cluster: String,
    /// When a name in it last changed.
    pub(super) modified: SystemTime,
}

/// Checks that `own` are different directories of one node, and that those of `--metadata` are from
/// its cluster. Returns the first.
pub(super) fn first_of_one_node<'a>(
    own: &'a [KafkaDir],
    given: &[KafkaDir],
) -> Result<&'a KafkaDir> {
    let first = own.first().context("name at least one directory")?;
    let name = first.path.display();
    for dir in own.iter().chain(given) {
        ensure!(
            dir.cluster == first.cluster,
            "{name} belongs to the cluster {} and {} to {}: give the directories of one cluster",
            first.cluster,
            dir.path.display(),
            dir.cluster
        );
    }
    for (at, dir) in own.iter().enumerate() {
        let other = dir.path.display();
        ensure!(
            dir.node == first.node,
            "{name} belongs to node {} and {other} to node {}: import one node at a time",
            first.node,
            dir.node
        );
        ensure!(
            dir.id.is_none() || own[..at].iter().all(|it| it.id != dir.id),
            "{other} has the directory.id of an earlier DIR: give each directory once"
        );
    }
    Ok(first)
}

/// The node's `log.dirs`, which must all be among `own`.
pub(super) fn log_dirs<'a>(
    own: &'a [KafkaDir],
    node: BrokerId,
    metadata: &KafkaMetadata,
) -> Result<Vec<&'a KafkaDir>> {
    let broker = metadata.brokers.get(&node.get());
    let registered = broker.map_or(&[][..], |it| &it.directories);
    for id in registered {
        ensure!(
            own.iter().any(|dir| dir.id == Some(*id)),
            "node {node} has another log directory, whose meta.properties says directory.id={id}: give all of its log.dirs"
        );
    }
    let holds_logs = |dir: &&KafkaDir| {
        let is_registered = dir.id.is_some_and(|id| registered.contains(&id));
        is_registered || dir.subdirectories.iter().any(|it| log_name(it).is_some())
    };
    Ok(own.iter().filter(holds_logs).collect())
}

/// The end of a copy of Kafka's metadata log. A greater one is newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogEnd {
    pub(super) epoch: LeaderEpoch,
    pub(super) offset: Offset,
}

/// How a batch of the metadata log relates to what has been replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// A follower that has fetched a snapshot may still have the log that the snapshot replaces.
    Replaced,
    AfterGap,
    /// Its records from the old end on count, and this is the new end.
    Continues(LogEnd),
}

impl LogEnd {
    pub(super) fn judge(self, epoch: Option<LeaderEpoch>, offsets: Range<Offset>) -> Next {
        let Some(epoch) = epoch.filter(|it| *it >= self.epoch) else {
            return Next::Replaced;
        };
        if offsets.end <= self.offset {
            return Next::Replaced;
        }
        if offsets.start > self.offset {
            return Next::AfterGap;
        }
        Next::Continues(Self {
            epoch,
            offset: offsets.end,
        })
    }
}

/// The partition whose log has a directory of this name.
pub(crate) fn log_name(directory: &str) -> Option<LogName> {
    let (topic, partition) = directory.rsplit_once('-')?;
    Some(LogName {
        topic: topic.to_owned(),
        partition: partition.parse().ok()?,
    })
}

/// The topic of a log, unless the topic was deleted or the replica has left the node. An empty log
/// may not have its topic's `id` yet.
pub(super) fn topic_of_replica<'a>(
    image: &'a MetadataImage,
    node: BrokerId,
    name: &LogName,
    id: Option<LogId>,
) -> Option<&'a TopicImage> {
    let topic = image.topics().by_name(&name.topic)?;
    let partition = topic.partition(PartitionIndex::from_wire(name.partition.cast_signed())?)?;
    let is_same_topic = id.is_none_or(|id| id == topic.id().log_id());
    (is_same_topic && partition.has_replica(node)).then_some(&**topic)
}

#[cfg(test)]
mod tests;
