//! The commands with which the quorum's leader updates the nodes' roles and voting status.

use std::collections::BTreeMap;

use ottla_metadata::BrokerId;
use ottla_metadata::feature::Feature;
use ottla_metadata::node::{NodeRecord, Seat};

/// A change to the metadata about nodes, such as their roles and voting status.
#[derive(Clone, Debug)]
pub enum AlterNodes {
    /// Sets a new cluster's feature level, once all its initial nodes have started. The map has an
    /// entry for each of those nodes that is only a controller. The value is the highest feature
    /// level that the node supports.
    Begin(BTreeMap<BrokerId, u16>),
    /// Stores a node's description of itself, but leaves its voting status (`seat`) unchanged.
    Describe(BrokerId, NodeRecord),
    /// Reserves an unused node id that is higher than the given id, and stores the new node's
    /// description under the reserved id.
    Reserve(BrokerId, NodeRecord),
    /// Sets the voting status of nodes.
    Seats(Vec<(BrokerId, Seat)>),
    /// Removes the node's `NodeRecord` from the metadata.
    Forget(BrokerId),
}

/// Why an `AlterNodes` command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// The cluster has no feature level yet.
    #[error("the cluster is new, and not all of its first nodes have started yet")]
    NotBegun,
    /// The feature level is too low.
    #[error("{}", Feature::Nodes.refusal())]
    Level,
    /// The node does not support the cluster's feature level.
    #[error(
        "the cluster is at feature level {0}, which this node's release does not support: install the release that the other nodes run"
    )]
    Feature(u16),
    /// A broker that still has replicas tried to become a controller-only node.
    #[error(
        "node {0} still has replicas, so it cannot be only a controller: start it with both roles, \
         move them away with `ottla reassign plan`, and purge the deleted topics that it keeps"
    )]
    HasReplicas(BrokerId),
    /// No node id can be reserved, because the highest possible id is in use.
    #[error("no higher node id is left: choose one with --id")]
    NoIdLeft,
}
