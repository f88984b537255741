//! The work of `ottla quorum recover`: a stopped node begins a new incarnation of its cluster, or
//! enters one (decision 0036).
//!
//! Everything is read and decided before the operator confirms, and nothing is written until then.

mod disks;
mod error;
mod judge;
mod others;
mod plan;

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use ottla_client::offline::recovery::{
    Execute, Inventory, Position, RecoveryReport, RecoveryRequest,
};
use ottla_platform::collect::CollectTree as _;
use ottla_quorum::{broker_id, node_id, raft_member};
use ottla_raft::{Raft, Remains};
use ottla_storage::fs::read_all;
use ottla_storage::journal::LogKey;

use super::incarnation;
use crate::clock;
use crate::controller::MetadataMachine;
use crate::metadata::{MetadataImage, PartitionIndex, Publisher, TopicId, snapshot};
use crate::node::directories::format_cluster_id;
use crate::node::{Disks, StartError, identity};
use disks::StoppedNode;
use error::RecoveryError;

/// Returns what the request would do, and the function that does it.
pub(crate) fn prepare(
    mut request: RecoveryRequest,
    disks: &Disks,
) -> Result<(RecoveryReport, Execute), RecoveryError> {
    if request.config.membership.needs_id
        && let Some(id) = identity::stored_node_id(&request.config, &*disks.storage)
    {
        request.config = request
            .config
            .with_id(id)
            .map_err(|error| StartError::Config(Box::new(error)))?;
    }
    let config = &request.config;
    let fs = disks.raft.clone();
    let stopped_node = StoppedNode::open(config, disks)?;
    let (remains, old) = read(&stopped_node, disks)?;
    let mut report = RecoveryReport {
        done: false,
        damage: remains.damage.iter().map(ToString::to_string).collect(),
        lost_entries: remains.lost_count,
        warnings: stopped_node.warnings.clone(),
        plan: None,
        inventory: Inventory {
            cluster_id: format_cluster_id(stopped_node.cluster),
            node: config.node_id.get(),
            generation: incarnation::generation(stopped_node.incarnation()),
            metadata: remains.last.map(|(term, index)| Position {
                term: term.0,
                index: index.0,
            }),
            logs: stopped_node.list_logs(),
        },
    };
    if let Some(address) = &request.rejoin {
        let incarnation = others::incarnation_at(config, &stopped_node, address)?;
        // Any stray may have been adopted. The next start sets the others aside again.
        let execute: Execute = Box::new(move || {
            Ok(stopped_node.enter(incarnation, &|_| true, &|dir, _| {
                Raft::set_aside(&*fs, dir).map(|()| false)
            })?)
        });
        return Ok((report, execute));
    }

    let mut obstacles = others::obstacles(&request, &stopped_node, &remains)?;
    obstacles.extend((!config.roles.is_controller).then_some(RecoveryError::NotAController));
    if !request.is_dry_run && !obstacles.is_empty() {
        return Err(obstacles.swap_remove(0));
    }
    let voters = remains
        .voters
        .iter()
        .copied()
        .filter_map(broker_id)
        .collect_tree();
    let (mut new, plan) = plan::decide(&request, &report.inventory, &old, &voters, clock::wall())?;
    report
        .warnings
        .extend(plan::warnings(&request, &report.inventory, &old, &plan));
    let is_marked = |dir: &PathBuf| {
        read_all(&*disks.storage, &dir.join(ottla_tiering::CHECKED), 1 << 16).is_ok()
    };
    if config.remote.url.is_some()
        || config.storage.dirs.iter().any(is_marked)
        || old.remote().store().is_some()
    {
        report.warnings.push(plan::hold_store(&old, &mut new)?);
    }
    report.warnings.extend(plan::mirror_warnings(&old, &new));
    let generation = plan::next_generation(&request, &report.inventory);
    let incarnation = incarnation::new(generation, uuid::Uuid::new_v4().into_bytes());
    report
        .warnings
        .extend(obstacles.iter().map(|obstacle| format!("{obstacle}.")));
    report.plan = Some(plan);

    let state = snapshot::encode(&new)?;
    let node = config.node_id;
    let listed = config.peers.iter().find(|peer| peer.id == Some(node));
    let stored = || Some(remains.members.get(&node_id(node))?.address.clone());
    let address = listed
        .map(crate::config::Peer::address)
        .or_else(stored)
        .unwrap_or_default();
    let execute: Execute = Box::new(move || {
        let is_replica = |key: LogKey| {
            let index = PartitionIndex::from_wire(key.partition.cast_signed());
            index.is_some_and(|index| {
                plan::has_replica(&new, TopicId::new(key.log.uuid()), index, node)
            })
        };
        Ok(stopped_node.enter(incarnation, &is_replica, &|dir, voter| {
            remains.begin_anew(
                &*fs,
                dir,
                node_id(node),
                raft_member(voter, address.clone()),
                &state,
            )?;
            Ok(true)
        })?)
    });
    Ok((report, execute))
}

fn read(
    stopped_node: &StoppedNode,
    disks: &Disks,
) -> Result<(Remains, Arc<MetadataImage>), RecoveryError> {
    let publisher = Publisher::default();
    let failure = Arc::new(OnceLock::new());
    let noted = failure.clone();
    let mut machine = MetadataMachine::new(
        publisher.clone(),
        Box::new(move |error| {
            noted.get_or_init(|| error.clone());
        }),
    );
    let remains = Remains::read(&*disks.raft, &stopped_node.raft_dir(), &mut machine)?;
    match failure.get() {
        Some(error) => Err(RecoveryError::Entry(error.clone())),
        None => Ok((remains, publisher.image())),
    }
}
