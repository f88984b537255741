//! Background tasks that react to the quorum's membership. They keep the node's addresses of other
//! members up to date, store its own address, and guard against the accidental creation of a second
//! cluster.

use std::sync::Arc;

use ottla_raft::Raft;

use super::membership::MembershipManager;
use super::{ClusterIdentity, WARNING_INTERVAL};

/// After each change of the membership, updates the known addresses, closes unneeded connections
/// and stores this node's own address.
///
/// `would_found` is true if the node's settings name no other node, so that with an empty disk it
/// would create a second cluster instead of rejoining this one. This task warns about that as soon
/// as the quorum has several voters.
pub(super) async fn follow_membership_changes(
    manager: Arc<MembershipManager>,
    identity: Arc<dyn ClusterIdentity>,
    mut would_found: bool,
) {
    let connections = &manager.peer_poller.connections;
    loop {
        let metrics = manager.raft.metrics();
        connections.roster().update_from_membership(&metrics);
        connections.close_unneeded_connections(&metrics);
        let is_alone = metrics.voters.len() == 1 && metrics.observers.is_empty();
        if metrics.voters.len() > 1 && std::mem::take(&mut would_found) {
            tracing::warn!(
                "the cluster has several voters, but this node's settings name no other node, so with an empty disk it would create \
                 a second cluster: give it its new file from `ottla cluster init`, or --join with the addresses of the others"
            );
        }
        if let Some(address) = connections.roster().own_address()
            && let Err(error) = identity.note_address((!is_alone).then_some(&address))
        {
            tracing::warn!(%error, "could not store this node's address: its next start needs --peers or --join");
        }
        if !manager.raft.membership_after(metrics.membership_at).await {
            return;
        }
    }
}

/// Keeps sending `Hello` to `address` for as long as no member of the quorum has that address. If a
/// node starts there with an empty disk, it learns that the cluster exists, and does not create a
/// second one. `address` comes from `--join` or `--peers`.
pub(super) async fn announce_cluster_to_non_member(
    manager: Arc<MembershipManager>,
    address: String,
) {
    loop {
        let metrics = manager.raft.metrics();
        let mut members = metrics.voters.values().chain(metrics.observers.values());
        if metrics.voters.is_empty() || members.any(|it| it.address == address) {
            if !manager.raft.membership_after(metrics.membership_at).await {
                return;
            }
        } else {
            let me = super::Hello {
                is_initialized: true,
                ..manager.peer_poller.listener_state.hello()
            };
            // The response does not matter. The call only tells the recipient that this cluster
            // exists.
            drop(
                manager
                    .peer_poller
                    .connections
                    .exchange_hellos(address.clone(), &me)
                    .await,
            );
            tokio::time::sleep(super::CLUSTER_CREATION_DELAY * 2 / 5).await;
        }
    }
}

/// Runs on a node without a quorum listener. Warns periodically if the stored membership lists
/// other nodes, which this node cannot reach.
pub(super) async fn warn_of_missing_listener(raft: Raft) {
    let metrics = raft.metrics();
    let members = metrics.voters.iter().chain(&metrics.observers);
    let others = members.filter(|(node, _)| **node != metrics.node).take(5);
    let others: Vec<_> = others
        .map(|(node, it)| format!("{node}@{}", it.address))
        .collect();
    let others = others.join(",");
    if others.is_empty() {
        return;
    }
    loop {
        tracing::warn!(
            "this node's data belongs to a cluster with other nodes ({others}), but the node does not contact them: it has neither \
             --peers nor --join, and is not known to be at its former address, so it could be a restored copy. Start it with \
             --peers or --join. If the other voters are lost for good, see `ottla quorum recover --help`"
        );
        tokio::time::sleep(WARNING_INTERVAL).await;
    }
}
