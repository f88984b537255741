//! The ISR changes that leaders propose to the controller, and the controller's answers.
//!
//! - An active leader has at most one pending proposal. After an ambiguous answer, the proposal
//!   stays pending until the metadata or another answer resolve it.
//! - A retried proposal carries the original epochs, so the controller never applies a proposal
//!   twice.

use ottla_metadata::{BrokerEpoch, BrokerId, PartitionEpoch};
use ottla_storage::LeaderEpoch;
use tokio::sync::mpsc;

use super::ReplicaKey;

/// A leader's request to the controller to change an ISR.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IsrProposal {
    /// The partition.
    pub key: ReplicaKey,
    /// The leader epoch of the proposing leader.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader knows. The controller refuses the proposal if its own
    /// partition epoch differs.
    pub partition_epoch: PartitionEpoch,
    /// The proposed members, each with the broker epoch of its last fetch, or `None` if that is
    /// unknown. The task that sends the proposal fills in the leader's own broker epoch.
    pub isr: Vec<(BrokerId, Option<BrokerEpoch>)>,
}

/// The controller's answer to a proposed ISR change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrAnswer {
    /// The controller has applied the proposal. The fields are the partition's new state.
    Accepted {
        /// The partition's leader epoch in the controller's response.
        leader_epoch: LeaderEpoch,
        /// The partition epoch after the change.
        partition_epoch: PartitionEpoch,
        /// The in-sync replicas after the change.
        isr: Vec<BrokerId>,
    },
    /// The controller has certainly not applied the proposal.
    NotApplied,
    /// The controller may have applied the proposal. Later metadata will show whether it did.
    Ambiguous,
}

/// The sending end of the queue of ISR proposals. It needs no limit, because a leader proposes
/// again only after an answer or new metadata.
pub type IsrProposals = mpsc::UnboundedSender<IsrProposal>;

/// Creates the queue that carries leaders' ISR proposals to the task that sends them to the
/// controller.
#[expect(
    clippy::disallowed_methods,
    reason = "bounded by the partitions, each of which has at most one proposal on its way"
)]
pub fn queue() -> (IsrProposals, mpsc::UnboundedReceiver<IsrProposal>) {
    mpsc::unbounded_channel()
}
