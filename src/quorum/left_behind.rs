//! Finds the quorum members whose addresses have changed, so that a restored copy of a cluster does
//! not use the original's brokers.
//!
//! The metadata in a backup lists the original cluster's brokers as active, and they may still be
//! serving. A node that starts at a new quorum address may belong to a restored copy. That node
//! therefore treats the broker registration of any other member with a new address as outdated.

use std::collections::{BTreeMap, BTreeSet};

use ottla_platform::collect::CollectTree as _;
use ottla_raft::{NodeId, Raft};

use super::hello::Hello;
use super::transport::Peers;
use super::{PeerPoller, node_id};

/// The other members that seem to have moved, because their address in the quorum's log is not in
/// `--peers`. They are collected only if this node has moved too, which suggests that it belongs to
/// a restored copy of the cluster.
#[derive(Clone, Debug)]
pub struct MembersWithNewAddress {
    stored: BTreeMap<NodeId, String>,
    peers: Vec<ottla_config::Peer>,
    connections: Peers,
    me: Hello,
}

impl MembersWithNewAddress {
    /// Finds the other members whose addresses in the newly opened quorum log are not in `--peers`.
    /// The result is empty unless this node's own address has changed too. `address` is used as
    /// this node's address if `--peers` does not give one.
    pub(super) fn find(raft: &Raft, peer_poller: &PeerPoller, address: Option<&str>) -> Self {
        let metrics = raft.metrics();
        let roster = peer_poller.connections.roster();
        let is_listed = |address: &str| roster.is_configured_peer_address(address);
        let members = metrics.voters.into_iter().chain(metrics.observers);
        let mut stored: BTreeMap<_, _> = members
            .map(|(node, member)| (node, member.address))
            .filter(|(_, address)| !is_listed(address))
            .collect_tree();
        let address = roster.own_address().or_else(|| address.map(str::to_owned));
        if stored
            .remove(&metrics.node)
            .is_none_or(|own| Some(own) == address)
        {
            stored.clear();
        }
        Self {
            stored,
            peers: peer_poller.peers.clone(),
            connections: peer_poller.connections.clone(),
            me: peer_poller.listener_state.hello(),
        }
    }

    /// Returns the ids of the members whose addresses have changed. A member is left out if it
    /// answers with the same `Hello` at its old and its new address, because the two addresses are
    /// then just two names for the same node.
    pub async fn confirm_by_probing(self) -> BTreeSet<NodeId> {
        let mut nodes = BTreeSet::new();
        for (node, stored) in &self.stored {
            if !self.answers_at_both_addresses(*node, stored).await {
                nodes.insert(*node);
            }
        }
        nodes
    }

    async fn answers_at_both_addresses(&self, node: NodeId, stored: &str) -> bool {
        let mut peers = self.peers.iter();
        let Some(named) = peers.find(|peer| peer.id.map(node_id) == Some(node)) else {
            return false;
        };
        let call_hello = |address| self.connections.exchange_hellos(address, &self.me);
        let answers = tokio::join!(call_hello(named.address()), call_hello(stored.to_owned()));
        matches!(answers, (Ok(new), Ok(old)) if new == old)
    }
}
