//! Asks the other nodes before a stopped node changes its incarnation.

use std::collections::BTreeMap;

use ottla_client::offline::recovery::RecoveryRequest;
use ottla_platform::collect::CollectTree as _;
use ottla_quorum::{ProbeResult, broker_id, probe_addresses};
use ottla_raft::Remains;
use ottla_telemetry::problems::Problems;
use uuid::Uuid;

use super::disks::StoppedNode;
use super::error::RecoveryError;
use super::judge::{Neighbour, OldQuorum, Own};
use crate::config::NodeConfig;
use crate::metadata::{BrokerId, Publisher};
use crate::node::StartError;
use crate::security::Security;

fn probe(
    config: &NodeConfig,
    addresses: Vec<String>,
) -> Result<Vec<(String, ProbeResult)>, StartError> {
    let security = Security::start(config, &Publisher::default(), &Problems::default())?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    Ok(runtime
        .map_err(StartError::Thread)?
        .block_on(probe_addresses(addresses, &security.to_quorum)))
}

/// Every address at which a node of this cluster may listen, with that node if it is known.
fn addresses(config: &NodeConfig, remains: &Remains) -> BTreeMap<String, Option<BrokerId>> {
    let given = config.peers.iter().chain(&config.membership.join);
    let mut all: BTreeMap<_, _> = given.map(|peer| (peer.address(), peer.id)).collect_tree();
    let stored = remains
        .members
        .iter()
        .filter(|(_, it)| !it.address.is_empty());
    // The stored addresses of a restored copy are those of its original, which may go on running.
    let is_copy =
        !config.peers.is_empty() && !stored.clone().any(|(_, it)| all.contains_key(&it.address));
    if !is_copy {
        all.extend(stored.map(|(id, it)| (it.address.clone(), broker_id(*id))));
    }
    all.retain(|_, id| *id != Some(config.node_id));
    all
}

/// The nodes that stand in the way of a recovery. It is an error if they are a majority of the
/// voters.
pub(super) fn obstacles(
    request: &RecoveryRequest,
    stopped_node: &StoppedNode,
    remains: &Remains,
) -> Result<Vec<RecoveryError>, RecoveryError> {
    let addresses = addresses(&request.config, remains);
    let mut neighbours = Vec::new();
    for (address, probe_result) in probe(&request.config, addresses.keys().cloned().collect())? {
        neighbours.push(Neighbour {
            is_given_up: addresses[&address].is_some_and(|id| request.lost.contains(&id.get())),
            address,
            probe_result,
        });
    }
    let quorum = OldQuorum {
        members: &remains.members,
        voters: &remains.voters,
        is_intact: remains.damage.is_empty(),
    };
    facts(&request.config, stopped_node).obstacles(&quorum, neighbours)
}

/// The incarnation of the recovered node at `address`.
pub(super) fn incarnation_at(
    config: &NodeConfig,
    stopped_node: &StoppedNode,
    address: &str,
) -> Result<Uuid, RecoveryError> {
    let answer = probe(config, vec![address.to_owned()])?.pop();
    let probe_result = answer.map_or(ProbeResult::Nobody, |(_, probe_result)| probe_result);
    let verdict = facts(config, stopped_node).rejoin(&probe_result);
    verdict.map_err(|problem| RecoveryError::Rejoin {
        address: address.to_owned(),
        problem,
    })
}

fn facts(config: &NodeConfig, stopped_node: &StoppedNode) -> Own {
    Own {
        node: config.node_id,
        cluster: stopped_node.cluster,
        incarnation: stopped_node.incarnation(),
        is_unfinished: stopped_node.is_unfinished(),
        knows_peers: config.peers.len() >= 2 || !config.membership.join.is_empty(),
    }
}
