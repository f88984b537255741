//! Checks what the other nodes say before a stopped node changes its incarnation.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::offline::recovery::RecoveryRequest;
use ottla_platform::collect::CollectTree as _;
use ottla_raft::Remains;
use uuid::Uuid;

use super::disks::StoppedNode;
use super::error::RecoveryError;
use crate::config::NodeConfig;
use crate::metadata::{BrokerId, Publisher};
use crate::node::StartError;
use crate::offline::incarnation::generation;
use crate::quorum::{Presence, broker_id, census, node_id};
use crate::security::Security;

fn ask(config: &NodeConfig, addresses: Vec<String>) -> Result<Vec<(String, Presence)>, StartError> {
    let security = Security::start(config, &Publisher::default())?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    Ok(runtime
        .map_err(StartError::Thread)?
        .block_on(census(addresses, &security.to_quorum)))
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

/// The nodes that stand in the way of a recovery. It is an error if they are a majority of the voters.
pub(super) fn obstacles(
    request: &RecoveryRequest,
    own: &StoppedNode,
    remains: &Remains,
) -> Result<Vec<RecoveryError>, RecoveryError> {
    let addresses = addresses(&request.config, remains);
    let (mut obstacles, mut votes) = (Vec::new(), BTreeSet::new());
    for (address, presence) in ask(&request.config, addresses.keys().cloned().collect())? {
        let is_given_up = addresses[&address].is_some_and(|id| request.lost.contains(&id.get()));
        match presence {
            Presence::Unknown(reason) if !is_given_up => {
                obstacles.push(RecoveryError::Unidentified(address, reason));
            }
            Presence::Node {
                node,
                directory,
                cluster,
                incarnation,
                is_initialized,
            } if cluster == Some(own.cluster) => {
                let is_same = incarnation == own.incarnation();
                let member = remains.members.get(&node_id(node));
                if is_same
                    && is_initialized
                    && member.is_some_and(|it| it.directory.0 == directory.into_bytes())
                {
                    votes.insert(node_id(node));
                }
                obstacles.push(
                    if generation(incarnation) <= generation(own.incarnation()) {
                        RecoveryError::Running(node, address)
                    } else {
                        RecoveryError::Recovered(node, address)
                    },
                );
            }
            _ => {}
        }
    }
    let others = votes.intersection(&remains.voters).count();
    let has_own_vote =
        remains.damage.is_empty() && remains.voters.contains(&node_id(request.config.node_id));
    if others > 0 && others + usize::from(has_own_vote) > remains.voters.len() / 2 {
        return Err(RecoveryError::HasMajority);
    }
    Ok(obstacles)
}

/// The incarnation of the recovered node at `address`.
pub(super) fn incarnation_at(
    config: &NodeConfig,
    own: &StoppedNode,
    address: &str,
) -> Result<Uuid, RecoveryError> {
    let problem = match ask(config, vec![address.to_owned()])?.pop() {
        None | Some((_, Presence::Nobody)) => {
            "nothing listens there. Start the recovered node, and give the address of its quorum listener"
        }
        Some((_, Presence::Unknown(_))) => {
            "no node answers there. Give the quorum port (usually 9093) and not the client port, \
             and give this command the node's security settings"
        }
        Some((
            _,
            Presence::Node {
                node,
                cluster,
                incarnation,
                ..
            },
        )) => match incarnation {
            _ if cluster != Some(own.cluster) => {
                "that node is not in this node's cluster. Check the address and --data"
            }
            _ if node == config.node_id => {
                "that node has this node's id. Check the address and --data"
            }
            None => {
                "that node has not been recovered. Name the node on which you ran `ottla quorum recover`"
            }
            _ if incarnation == own.incarnation() && !own.is_unfinished() => {
                "this node already belongs to the recovered cluster. Start it"
            }
            // A node whose command did not finish has never run in the generation that it has stored.
            _ if generation(incarnation)
                <= generation(own.incarnation()).saturating_sub(own.is_unfinished().into()) =>
            {
                "this node took part in a recovery that the other node does not know. Stop all \
                 nodes and recover again, with a current --survivor report from each"
            }
            _ if config.peers.len() < 2 && config.membership.join.is_empty() => {
                "without its metadata this node could not find the cluster. Give --peers or --join, here and when you start it"
            }
            Some(incarnation) => return Ok(incarnation),
        },
    };
    let address = address.to_owned();
    Err(RecoveryError::Rejoin { address, problem })
}
