//! The APIs for the nodes, the quorum and the feature levels.

pub(crate) mod add_raft_voter;
pub(crate) mod api_versions;
pub(crate) mod describe_cluster;
pub(crate) mod describe_nodes;
pub(crate) mod describe_quorum;
pub(super) mod quorum_order;
pub(crate) mod remove_raft_voter;
pub(crate) mod transfer_quorum;
pub(crate) mod unregister_broker;
pub(crate) mod update_features;
