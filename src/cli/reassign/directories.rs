//! The directories of replicas on their brokers, which a plan may choose.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_cli_base::extent::Name;
use ottla_cli_base::say;
use ottla_client::{Client, ClientError};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use serde::Serialize;

use super::apply::Refusals;
use super::moves::by_topic;
use super::plan_file::Target;
use crate::queries::log_dirs::LogDir;

/// A replica that is moving to another directory of its broker.
#[derive(Debug, Serialize)]
pub(super) struct DirectoryMove {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) broker: i32,
    pub(super) from: String,
    pub(super) to: String,
    pub(super) copied_bytes: u64,
    pub(super) total_bytes: u64,
}

/// The progress of a partition's replicas towards the directories that a plan names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    #[default]
    Done,
    Moving,
    /// A broker does not answer.
    Unknown,
    Elsewhere,
}

/// Asks the brokers to place their replicas of these partitions in the given directories.
pub(super) async fn choose<'a>(
    client: &Client,
    chosen: impl Iterator<Item = (Name, i32, &'a str)>,
) -> Result<Refusals, ClientError> {
    let mut wanted: BTreeMap<i32, BTreeMap<&str, Vec<Name>>> = BTreeMap::new();
    for (name, broker, path) in chosen {
        wanted
            .entry(broker)
            .or_default()
            .entry(path)
            .or_default()
            .push(name);
    }
    let mut refused = BTreeMap::new();
    for (broker, paths) in wanted {
        let dirs = paths.into_iter().map(|(path, names)| AlterReplicaLogDir {
            path: path.into(),
            topics: by_topic(&names)
                .into_iter()
                .map(|(name, partitions)| AlterReplicaLogDirTopic {
                    name: name.into(),
                    partitions,
                })
                .collect(),
        });
        let request = AlterReplicaLogDirsRequest {
            dirs: dirs.collect(),
        };
        let answer = client.broker(broker)?.call(&request).await?;
        for topic in answer.decode()?.results {
            for partition in topic.partitions {
                let code = partition.error_code;
                // A broker that does not have the replica yet will create it in that directory.
                if code.is_error() && code != ErrorCode::ReplicaNotAvailable {
                    let message = format!("broker {broker}: {}", code.message());
                    let name = (topic.topic_name.to_string(), partition.partition_index);
                    refused.insert(name, (code, message));
                }
            }
        }
    }
    Ok(refused)
}

pub(super) fn find<'a>(dirs: &'a [LogDir], broker: i32, path: &str) -> Option<&'a LogDir> {
    dirs.iter()
        .find(|dir| dir.broker == broker && Path::new(&dir.path) == Path::new(path))
}

/// Returns the `brokers` that have not responded.
pub(super) fn silent(dirs: &[LogDir], brokers: impl Iterator<Item = i32>) -> Vec<i32> {
    brokers
        .filter(|id| dirs.iter().all(|dir| dir.broker != *id))
        .collect()
}

pub(super) fn warn_of(silent: &[i32]) {
    for id in silent {
        say(&format!(
            "broker {id} does not answer: if it was moving replicas between its directories, it continues when it is back"
        ));
    }
}

pub(super) fn ongoing(dirs: &[LogDir]) -> Vec<DirectoryMove> {
    let futures = dirs
        .iter()
        .flat_map(|to| to.futures.iter().map(move |future| (to, future)));
    let moves = futures.filter_map(|(to, (name, copied_bytes))| {
        let mut own = dirs.iter().filter(|dir| dir.broker == to.broker);
        let (from, total_bytes) = own.find_map(|dir| Some((dir, *dir.logs.get(name)?)))?;
        Some(DirectoryMove {
            topic: name.0.clone(),
            partition: name.1,
            broker: to.broker,
            from: from.path.clone(),
            to: to.path.clone(),
            copied_bytes: *copied_bytes,
            total_bytes,
        })
    });
    moves.collect()
}

/// The progress of the partition's replica that is furthest behind.
pub(super) fn progress(dirs: &[LogDir], target: &Target) -> Progress {
    let name = target.name();
    target
        .directories()
        .map(|(broker, path)| progress_of(dirs, &name, broker, path))
        .max()
        .unwrap_or_default()
}

fn progress_of(dirs: &[LogDir], name: &Name, broker: i32, path: &str) -> Progress {
    let mut own = dirs.iter().filter(|dir| dir.broker == broker);
    let is_moving = own.clone().any(|dir| dir.futures.contains_key(name));
    match find(dirs, broker, path) {
        Some(dir) if dir.futures.contains_key(name) => Progress::Moving,
        Some(dir) if dir.logs.contains_key(name) && !is_moving => Progress::Done,
        None if own.next().is_none() => Progress::Unknown,
        _ => Progress::Elsewhere,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_there_once_no_copy_is_on_its_way() {
        let name = ("t".to_owned(), 0);
        let holding = |is_it: bool| is_it.then(|| (name.clone(), 1)).into_iter().collect();
        for (now, future, expected) in [
            ("/b", "", Progress::Done),
            ("/a", "/b", Progress::Moving),
            ("/b", "/a", Progress::Elsewhere),
            ("/a", "", Progress::Elsewhere),
            ("", "", Progress::Elsewhere),
        ] {
            let dirs = ["/a", "/b"].map(|path| LogDir {
                broker: 1,
                path: path.to_owned(),
                logs: holding(path == now),
                futures: holding(path == future),
                ..LogDir::default()
            });
            assert_eq!(
                progress_of(&dirs, &name, 1, "/b/"),
                expected,
                "{now} {future}"
            );
            assert_eq!(progress_of(&dirs, &name, 2, "/b"), Progress::Unknown);
        }
    }
}
