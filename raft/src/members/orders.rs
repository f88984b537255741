//! Validates *orders*, which are an operator's requests to add a voter, remove a voter or transfer
//! the leadership. Pure: it uses no I/O and no clock.

use super::seats::voter_ids;
use super::{Seating, has_joint_majority, is_caught_up, is_healthy};
use crate::metrics::Metrics;
use crate::types::{DirectoryId, NodeId};

/// An operator's request to change the quorum's voters or its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Makes an observer a voter.
    Add {
        /// The observer to promote.
        node: NodeId,
        /// The directory id that the node must have, if the operator specified one.
        directory: Option<DirectoryId>,
    },
    /// Makes a voter an observer.
    Remove {
        /// The voter to demote.
        node: NodeId,
        /// The directory id that the node must have, if the operator specified one.
        directory: Option<DirectoryId>,
    },
    /// Transfers the quorum's leadership to another voter.
    Transfer {
        /// The next leader. With `None`, the current leader chooses.
        to: Option<NodeId>,
    },
}

/// Why an operator's request to change the voters or the leader failed. Except with
/// [`OrderError::OutcomeUnknown`], nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OrderError {
    /// This node is not the leader, or could not confirm its leadership with a majority.
    #[error(
        "the quorum's leader has changed or has no majority: check `ottla quorum status` and try again"
    )]
    NotLeader,
    /// The cluster's feature level is too low for the requested change, or the controller refused
    /// to store the request.
    #[error("the cluster's feature level is too low for this order")]
    Unsupported,
    /// Another change of the voters is in progress.
    #[error(
        "another change of the voters is in progress: try again when `ottla quorum status` shows its result"
    )]
    InProgress,
    /// The requested change was started but not confirmed. It may still take effect.
    #[error(
        "the change has started but is not confirmed: `ottla quorum status` shows whether it has taken effect"
    )]
    OutcomeUnknown,
    /// The node is not a member of the quorum.
    #[error("node {0} is not a member of the quorum: check the id, or start the node with --join")]
    NotAMember(NodeId),
    /// The directory id in the request differs from the node's directory id in the membership.
    #[error("node {0} has another directory id: `ottla quorum status` shows it")]
    OtherDirectory(NodeId),
    /// The node is already a voter.
    #[error("node {0} is already a voter")]
    AlreadyVoter(NodeId),
    /// The node is not a voter.
    #[error("node {0} is not a voter")]
    NotAVoter(NodeId),
    /// The node is not allowed to be a voter.
    #[error(
        "node {0} cannot be a controller: start it with `controller` in --roles, or recommission it if it is being decommissioned"
    )]
    NotAController(NodeId),
    /// The node is down or lags.
    #[error(
        "node {0} does not answer or has not caught up: start it, and try again when `ottla quorum status` shows no lag"
    )]
    Behind(NodeId),
    /// Too few voters answer. A change needs a healthy majority of both the current and the
    /// resulting voters.
    #[error(
        "the voters that answer would not be a majority after this change: start or remove the \
         voters that are down, or add another voter first"
    )]
    CostsMajority,
    /// No other voter can lead.
    #[error("no other voter is running and has caught up: start or add one first")]
    NoSuccessor,
}

impl Order {
    /// Checks the operator's request against the leader's `metrics`. Returns the node to promote,
    /// to demote or to make the leader.
    ///
    /// # Errors
    /// The reason why the request is refused.
    pub fn check(self, metrics: &Metrics, seating: &Seating) -> Result<NodeId, OrderError> {
        let refuse_if = |is_wrong, error| if is_wrong { Err(error) } else { Ok(()) };
        let (node, directory) = match self {
            Self::Add { node, directory } | Self::Remove { node, directory } => (node, directory),
            Self::Transfer { to: Some(node) } => (node, None),
            Self::Transfer { to: None } => {
                return seating.successor(metrics).ok_or(OrderError::NoSuccessor);
            }
        };
        let member = metrics
            .voters
            .get(&node)
            .or_else(|| metrics.observers.get(&node));
        let member = member.ok_or(OrderError::NotAMember(node))?;
        refuse_if(
            directory.is_some_and(|it| it != member.directory),
            OrderError::OtherDirectory(node),
        )?;
        refuse_if(metrics.voter_sets.len() > 1, OrderError::InProgress)?;
        let is_behind = !is_healthy(metrics, node) || !is_caught_up(metrics, node);
        let mut after = voter_ids(metrics);
        match self {
            Self::Add { .. } => {
                // A request to add a current voter is valid if the voter's removal is pending. The
                // request then cancels the removal.
                let is_change = after.insert(node) || seating.withdrawn.contains(&node);
                refuse_if(!is_change, OrderError::AlreadyVoter(node))?;
                refuse_if(
                    !seating.may_be_controller(node),
                    OrderError::NotAController(node),
                )?;
                refuse_if(is_behind, OrderError::Behind(node))?;
            }
            Self::Remove { .. } => {
                let is_change = after.remove(&node) || seating.promised.contains(&node);
                refuse_if(!is_change, OrderError::NotAVoter(node))?;
                // For the majority check below, also exclude the voters whose removal was requested
                // earlier and is still pending.
                after.retain(|voter| !seating.withdrawn.contains(voter));
            }
            Self::Transfer { .. } => {
                refuse_if(!after.contains(&node), OrderError::NotAVoter(node))?;
                refuse_if(!seating.may_vote(node), OrderError::NotAController(node))?;
                refuse_if(is_behind, OrderError::Behind(node))?;
            }
        }
        refuse_if(
            !has_joint_majority(metrics, &after),
            OrderError::CostsMajority,
        )?;
        let needs_successor = !after.contains(&metrics.node);
        refuse_if(
            needs_successor && seating.successor(metrics).is_none(),
            OrderError::NoSuccessor,
        )?;
        Ok(node)
    }
}

#[cfg(test)]
mod tests {
    use super::super::seats::tests::{healthy_cluster, node_ids};
    use super::super::tests::mark_unresponsive;
    use super::*;

    #[test]
    fn invalid_or_unsafe_operator_requests_are_refused() {
        let (mut metrics, mut seating) = healthy_cluster(3, 6);
        mark_unresponsive(&mut metrics, 3);
        mark_unresponsive(&mut metrics, 5);
        seating.brokers_only = node_ids(&[6]);
        let directory = None;
        let add = |id| Order::Add {
            node: NodeId(id),
            directory,
        };
        let remove = |id| Order::Remove {
            node: NodeId(id),
            directory,
        };
        let transfer = |to: Option<u64>| Order::Transfer { to: to.map(NodeId) };
        for (order, expected) in [
            (add(2), Err(OrderError::AlreadyVoter(NodeId(2)))),
            (add(4), Ok(4)),
            (add(5), Err(OrderError::Behind(NodeId(5)))),
            (add(6), Err(OrderError::NotAController(NodeId(6)))),
            (add(7), Err(OrderError::NotAMember(NodeId(7)))),
            (remove(2), Err(OrderError::CostsMajority)),
            (remove(3), Ok(3)),
            (remove(4), Err(OrderError::NotAVoter(NodeId(4)))),
            (transfer(None), Ok(2)),
            (transfer(Some(3)), Err(OrderError::Behind(NodeId(3)))),
        ] {
            assert_eq!(
                order.check(&metrics, &seating),
                expected.map(NodeId),
                "{order:?}"
            );
        }
        let (alone, seating) = healthy_cluster(1, 1);
        assert_eq!(
            remove(1).check(&alone, &seating),
            Err(OrderError::CostsMajority)
        );
    }
}
