//! Finds the nodes of other clusters among those that this node's settings name.
//!
//! A replacement that starts once before it has its settings creates a cluster of its own. Such a
//! *stray* node has an address that the clients of the real cluster use.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_config::Peer;
use tokio::task::JoinSet;
use uuid::Uuid;

use super::QuorumHandle;

/// A member that has answered the leader within this time is of this cluster.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(2);

/// The listed nodes that belong to other clusters.
#[derive(Debug)]
pub struct Strangers {
    /// Their quorum addresses.
    pub addresses: Vec<String>,
    /// Whether they show that this node has created its cluster by mistake.
    pub is_stray: bool,
}

struct Stranger {
    address: String,
    cluster: Uuid,
    node: i32,
    lists_own_address: bool,
}

/// One witness could be the stray one itself, and a cluster with other members is no accident.
fn is_stray(is_sole_member: bool, strangers: &[Stranger]) -> bool {
    let mut first_witnesses = BTreeMap::new();
    let mut witnesses = strangers.iter().filter(|it| it.lists_own_address);
    is_sole_member
        && witnesses.any(|it| *first_witnesses.entry(it.cluster).or_insert(it.node) != it.node)
}

impl QuorumHandle {
    /// Whether this node's cluster has no other member.
    pub fn is_sole_member(&self) -> bool {
        let metrics = self.0.raft.metrics();
        metrics.voters.keys().eq([&metrics.node]) && metrics.observers.is_empty()
    }

    /// Waits until the only member of a quorum has applied its whole log. After a crash, it may do
    /// so only once it has elected itself. Returns false if that does not happen within `limit`.
    pub async fn apply_own_log(&self, limit: Duration) -> bool {
        let applied = async {
            while self.0.raft.barrier().await.is_err() {
                tokio::time::sleep(crate::PEER_POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(limit, applied).await.is_ok()
    }

    /// Leaves all requests to join unanswered from now on, so that new nodes ask their next address.
    pub fn refuse_joins(&self) {
        self.0.refuses_joins.store(true, Ordering::Relaxed);
    }

    /// Asks the `listed` nodes for their clusters. A follower leaves that to its leader.
    pub async fn strangers(&self, listed: &[Peer]) -> Strangers {
        let poller = &self.0.peer_poller;
        let me = poller.listener_state.hello();
        if self.is_sole_member() && poller.connections.roster().own_address().is_none() {
            // In a list without ids, a node finds its own entry by calling it.
            poller.request_hellos().await;
        }
        let own_address = poller.connections.roster().own_address();
        let mut calls = JoinSet::new();
        for address in self.unconfirmed(listed) {
            if me.cluster.is_none() || own_address.as_ref() == Some(&address) {
                continue;
            }
            let connections = poller.connections.clone();
            let own_address = own_address.clone();
            calls.spawn(async move {
                let (hello, known) = connections.ask_member_about(&address, me.node).await?;
                let peers = known.peers.iter().flatten().map(Peer::address);
                let mut addresses = known
                    .members
                    .into_iter()
                    .flatten()
                    .map(|(_, it)| it)
                    .chain(peers);
                Some(Stranger {
                    address,
                    cluster: hello.cluster.filter(|it| Some(*it) != me.cluster)?,
                    node: hello.node.get(),
                    lists_own_address: addresses.any(|it| Some(it) == own_address),
                })
            });
        }
        let mut found: Vec<_> = calls.join_all().await.into_iter().flatten().collect();
        found.sort_by_key(|it| it.node);
        Strangers {
            is_stray: is_stray(self.is_sole_member(), &found),
            addresses: found.into_iter().map(|it| it.address).collect(),
        }
    }

    fn unconfirmed(&self, listed: &[Peer]) -> Vec<String> {
        let raft = &self.0.raft;
        if raft.leader().is_some_and(|it| it != raft.node()) {
            return Vec::new();
        }
        let metrics = raft.metrics();
        let mut addresses: Vec<_> = listed.iter().map(Peer::address).collect();
        for (node, member) in metrics.voters.iter().chain(&metrics.observers) {
            let age = metrics.replicas.get(node).and_then(|it| it.since_answer);
            if age.is_some_and(|it| it < ANSWER_AGE_MAX) {
                addresses.retain(|it| *it != member.address);
            }
        }
        addresses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_nodes_of_one_cluster_that_expects_this_node_make_it_stray() {
        for (is_sole_member, answers, expected) in [
            (true, &[(7, 2, true), (7, 3, true)][..], true),
            (true, &[(7, 2, true), (8, 3, true), (7, 4, true)], true),
            (false, &[(7, 2, true), (7, 3, true)], false),
            (true, &[(7, 2, true)], false),
            (true, &[(7, 2, true), (7, 2, true)], false),
            (true, &[(7, 2, true), (8, 3, true)], false),
            (true, &[(7, 2, false), (7, 3, false)], false),
        ] {
            let strangers = answers
                .iter()
                .map(|&(cluster, node, lists_own_address)| Stranger {
                    address: String::new(),
                    cluster: Uuid::from_u128(cluster),
                    node,
                    lists_own_address,
                });
            let strangers: Vec<_> = strangers.collect();
            assert_eq!(
                is_stray(is_sole_member, &strangers),
                expected,
                "{answers:?}"
            );
        }
    }
}
