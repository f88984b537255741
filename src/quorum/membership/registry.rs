//! Reads and changes the node records in the metadata. Also converts them into a `Seating`, from
//! which the quorum chooses its voters.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_controller::command::{AlterNodes, NodeError};
use ottla_controller::{ControllerError, ControllerHandle};
use ottla_metadata::feature::Feature;
use ottla_metadata::node::{NodeRecord, Seat};
use ottla_metadata::{BrokerId, Publisher};
use ottla_platform::collect::CollectTree as _;
use ottla_raft::members::{Seating, Spreading};
use ottla_raft::{Metrics, NodeId};

use super::MembershipManager;
use crate::join_request::JoiningNode;
use crate::{broker_id, node_id};

/// Access to the node records: they are read from `metadata`, and changed through `controller`.
pub struct NodeRegistry {
    pub metadata: Publisher,
    pub controller: ControllerHandle,
    /// How long a node may be silent before it is replaced as a voter, or its record is removed.
    pub replace_after: Duration,
}

/// The reason why a change to the node records failed or was not confirmed.
#[derive(Debug, thiserror::Error)]
pub(super) enum AlterNodesError {
    #[error(transparent)]
    Refused(#[from] NodeError),
    #[error(transparent)]
    Unanswered(#[from] ControllerError),
}

impl NodeRegistry {
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.metadata
            .load()
            .nodes()
            .map(|(id, _)| node_id(id))
            .collect()
    }

    pub(super) fn has_replicas(&self, node: NodeId) -> bool {
        broker_id(node).is_some_and(|id| self.metadata.load().has_any_replica(id))
    }

    pub(super) fn voter_selection_input(&self) -> (Seating, Spreading) {
        let image = self.metadata.load();
        let those = |is_one: fn(&NodeRecord) -> bool| {
            image
                .nodes()
                .filter(|(_, it)| is_one(it))
                .map(|(id, _)| node_id(id))
                .collect_tree()
        };
        let spreading = Spreading {
            moves_votes: image.supports(Feature::SpreadVotes),
            controllers_only: those(|it| !it.is_broker),
            pinned: those(|it| it.seat == Seat::Pinned),
        };
        // A node declares its settings only once it has checked them against the cluster's.
        let declared = image.declared_settings().map(|(id, _)| node_id(id));
        let declared: BTreeSet<_> = declared.collect_tree();
        let seating = Seating {
            started: (!declared.is_empty()).then_some(declared),
            brokers_only: those(|it| !it.is_controller),
            joined: those(|it| it.has_joined),
            promised: those(|it| it.seat.is_promised()),
            can_promise: image.supports(Feature::Nodes),
            withdrawn: those(|it| it.seat == Seat::Withdrawn),
            racks: image
                .racks()
                .filter_map(|(id, rack)| Some((node_id(id), rack.clone()?)))
                .collect_tree(),
            ..Seating::default()
        };
        (seating, spreading)
    }

    /// Marks the dead nodes that are listed in the cluster metadata as leaving, by adding them to
    /// `seating.leaving.members`. Registered brokers, voters, and nodes that are waiting to become
    /// voters are exempt.
    ///
    /// If a leaving node has already left the quorum, returns its id, so that the caller can remove
    /// it from the metadata too.
    pub(super) fn mark_dead_nodes_as_leaving(
        &self,
        metrics: &Metrics,
        seating: &mut Seating,
    ) -> Option<BrokerId> {
        let image = self.metadata.load();
        let mut gone = None;
        for (id, record) in image.nodes() {
            let node = node_id(id);
            let is_needed = image.brokers().find(id).is_some()
                || metrics.voters.contains_key(&node)
                || record.seat.is_promised();
            if !is_needed
                && (seating.dead.contains(&node) || seating.leaving.members.contains(&node))
            {
                seating.leaving.members.insert(node);
                gone = gone.or_else(|| (!metrics.observers.contains_key(&node)).then_some(id));
            }
        }
        gone
    }
}

impl MembershipManager {
    /// Returns the record of `node` from the local metadata, or the default record if none is
    /// stored.
    pub(crate) fn record(&self, node: BrokerId) -> NodeRecord {
        let registry = self.registry.as_ref();
        registry
            .and_then(|it| it.metadata.load().node(node).cloned())
            .unwrap_or_default()
    }

    /// Whether the `NodeRecord` that a joining node has sent matches the stored one. The `seat`
    /// field (whether the node should vote) is ignored, because a joining node does not send it.
    pub(crate) fn stored_record_matches(&self, joining_node: &JoiningNode) -> bool {
        let seat = joining_node.record.seat;
        joining_node.record
            == NodeRecord {
                seat,
                ..self.record(joining_node.node)
            }
    }

    pub(super) async fn alter_nodes(
        &self,
        command: AlterNodes,
    ) -> Result<Option<BrokerId>, AlterNodesError> {
        let registry = self.registry.as_ref().ok_or(NodeError::Level)?;
        Ok(registry.controller.alter_nodes(command).await??)
    }
}
