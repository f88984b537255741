//! The work of `ottla import kafka`: the directories of a stopped Kafka node become those of a new
//! node (decision 0038).
//!
//! Kafka's files are only read. The new directories are either complete, or marked so that no node
//! starts on them.

mod continuity;
pub(super) mod image;
pub(super) mod judge;
mod logs;
mod metadata_log;
mod records;
pub(super) mod settings;
mod source;

use std::hash::Hasher as _;

use anyhow::{Result, ensure};
use ottla_client::offline::import::{ImportReport, ImportRequest, Progress};
use siphasher::sip128::{Hasher128 as _, SipHasher13};
use uuid::Uuid;

use super::target::{self, Target};
use crate::metadata::snapshot;
use crate::node::directories::{cluster_uuid, format_cluster_id};
use metadata_log::MetadataLog;
use source::Source;

/// Imports one node. If the report lists anything as refused, nothing was imported.
pub(crate) fn run(request: &ImportRequest, progress: Progress) -> Result<ImportReport> {
    let config = &request.config;
    let source = Source::open(&request.directories, &request.metadata)?;
    let node = source.node;
    ensure!(
        config.membership.needs_id || config.node_id == node,
        "these directories belong to Kafka's node {node}, and a node keeps its id: add --id {node}"
    );
    let mut report = ImportReport {
        cluster_id: source.cluster.clone(),
        node: node.get(),
        ..ImportReport::default()
    };
    let log = metadata_log::newest(&source, &mut report)?;
    let incarnation = incarnation(&source.cluster, &log);
    report.import_id = format_cluster_id(incarnation);
    let image = image::build(&log.metadata, config, &mut report)?;
    ensure!(
        config.roles.is_broker || !image.has_any_replica(node),
        "node {node} holds replicas, so it needs the role `broker`: correct --roles"
    );
    let dirs = judge::log_dirs(&source.own, node, &log.metadata)?;
    let ids: Vec<_> = dirs.iter().map(|it| it.id).collect();
    ensure!(
        config.storage.dirs.len() >= dirs.len(),
        "this Kafka node has {} log directories: give --data once for each, in the same order",
        dirs.len()
    );
    let mut target = Target::check(
        config,
        &[&request.directories[..], &request.metadata].concat(),
    )?;
    let jobs = logs::find(&dirs, &image, config, node, &mut report)?;

    let writes = !request.is_dry_run && report.refused.is_empty();
    let mut import = || -> Result<()> {
        if writes {
            target.begin(cluster_uuid(&source.cluster), incarnation, node, &ids)?;
        }
        let entries = logs::import(&jobs, request, &target, writes, progress, &mut report)?;
        source.check_unchanged()?;
        if writes && report.refused.is_empty() {
            target.finish(&entries, &snapshot::encode(&image)?)?;
            report.done = true;
        }
        Ok(())
    };
    let outcome = import();
    if !report.done {
        target.undo();
    }
    outcome.map_err(|error| target::explain(error, "imported"))?;
    if request.is_dry_run {
        report
            .refused
            .extend(target.lack_of_room(report.copied_bytes));
    }
    Ok(report)
}

/// An id that is equal on all nodes that were imported from the same metadata. Its generation is 0,
/// because it counts no recovery.
fn incarnation(cluster: &str, log: &MetadataLog) -> Uuid {
    let mut hasher = SipHasher13::new();
    hasher.write(cluster.as_bytes());
    hasher.write(&log.end.epoch.get().to_be_bytes());
    hasher.write(&log.end.offset.get().to_be_bytes());
    // Many clusters have the id of an example, but the ids of their topics are random.
    for id in log.metadata.topics.keys() {
        hasher.write(id.as_bytes());
    }
    super::incarnation::new(0, hasher.finish128().as_bytes())
}
