//! The commands with which the quorum's leader keeps the records of nodes.

use std::collections::BTreeMap;

use ottla_metadata::BrokerId;
use ottla_metadata::feature::Feature;
use ottla_metadata::node::{NodeRecord, Seat};

/// A change of the records of nodes.
#[derive(Clone, Debug)]
pub enum AlterNodes {
    /// Gives a new cluster its feature level if all its first nodes are there. These are the first nodes that do not register as
    /// brokers, each with its highest level.
    Begin(BTreeMap<BrokerId, u16>),
    /// Stores what a node says about itself. Its seat stays as it is.
    Describe(BrokerId, NodeRecord),
    /// Stores the same under an unused id that is higher than this one.
    Reserve(BrokerId, NodeRecord),
    /// Sets the seats of nodes.
    Seats(Vec<(BrokerId, Seat)>),
    /// Removes the record of a node.
    Forget(BrokerId),
}

/// Why the records were not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// The cluster has no feature level yet.
    #[error("the cluster is new, and not all of its first nodes have started yet")]
    NotBegun,
    /// The feature level is too low.
    #[error("{}", Feature::Nodes.refusal())]
    Level,
    /// The node does not know the cluster's level.
    #[error(
        "the cluster is at feature level {0}, which this node's release does not support: install the release that the other nodes run"
    )]
    Feature(u16),
    /// A broker wants to be only a controller.
    #[error(
        "node {0} still has replicas, so it cannot be only a controller: start it with both roles, \
         move them away with `ottla reassign plan`, and purge the deleted topics that it keeps"
    )]
    HasReplicas(BrokerId),
    /// The highest id is in use.
    #[error("no higher node id is left: choose one with --id")]
    NoIdLeft,
}
