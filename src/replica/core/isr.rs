//! The leader's view of a partition's ISR: the set that the controller has committed, and at most
//! one proposed change.
//!
//! - A leader is a member of its own ISR.
//! - While the committed ISR is smaller than the effective `min.insync.replicas`, no further
//!   records are committed (invariant R3).
//! - While a proposal is unanswered, the controller may or may not have applied it. The high
//!   watermark therefore waits for the members of both the committed and the proposed ISR
//!   (invariant R4). It waits for a joining replica as soon as the leader proposes the change, and
//!   for a leaving replica until the controller has committed the change.

use std::collections::BTreeSet;

use ottla_config::MinInsyncReplicas;
use ottla_metadata::{BrokerId, PartitionEpoch};

/// The committed ISR and the proposed ISR.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Isr {
    committed: BTreeSet<BrokerId>,
    /// The ISR that the leader has proposed to the controller, and the partition epoch of the
    /// proposal. `None` if no change is pending.
    pending: Option<(PartitionEpoch, BTreeSet<BrokerId>)>,
    settled_count: usize,
}

impl Isr {
    /// `settled_count` is the number of replicas, excluding those that a reassignment is still
    /// adding.
    pub(crate) fn new(committed: BTreeSet<BrokerId>, settled_count: usize) -> Self {
        Self {
            committed,
            pending: None,
            settled_count,
        }
    }

    pub(crate) fn committed(&self) -> &BTreeSet<BrokerId> {
        &self.committed
    }

    pub(crate) fn settled_count(&self) -> usize {
        self.settled_count
    }

    pub(crate) fn has_pending_proposal(&self) -> bool {
        self.pending.is_some()
    }

    /// Whether a proposal is pending and was made at this partition epoch.
    pub(crate) fn has_proposal_at(&self, epoch: PartitionEpoch) -> bool {
        self.pending.as_ref().is_some_and(|(at, _)| *at == epoch)
    }

    pub(crate) fn pending_proposal_excludes(&self, replica: BrokerId) -> bool {
        let pending = self.pending.as_ref();
        pending.is_some_and(|(_, members)| !members.contains(&replica))
    }

    /// Records that the leader has proposed `members` at the partition epoch `at`.
    pub(crate) fn propose(&mut self, at: PartitionEpoch, members: BTreeSet<BrokerId>) {
        debug_assert!(self.pending.is_none(), "a proposal is already pending");
        self.pending = Some((at, members));
    }

    /// Drops a proposal that the controller has certainly not applied. Returns the replicas that
    /// the proposal would have added.
    pub(crate) fn discard_proposal(&mut self) -> BTreeSet<BrokerId> {
        debug_assert!(self.pending.is_some(), "no proposal is pending");
        let proposed = self.pending.take().map(|(_, members)| members);
        &proposed.unwrap_or_default() - &self.committed
    }

    /// Installs a committed ISR, and clears the pending proposal.
    pub(crate) fn commit(&mut self, members: BTreeSet<BrokerId>) {
        self.committed = members;
        self.pending = None;
    }

    /// Whether a replica is in the committed ISR or in the proposed ISR.
    pub(crate) fn is_current_or_proposed_member(&self, replica: BrokerId) -> bool {
        let is_proposed = |(_, members): &(_, BTreeSet<BrokerId>)| members.contains(&replica);
        self.committed.contains(&replica) || self.pending.as_ref().is_some_and(is_proposed)
    }

    /// Whether the committed ISR satisfies `min.insync.replicas`. The required size never exceeds
    /// the number of replicas, not counting replicas that a reassignment is still adding.
    pub(crate) fn meets_min_isr(&self, min_insync_replicas: MinInsyncReplicas) -> bool {
        let wanted = min_insync_replicas.of(self.settled_count);
        self.committed.len() >= wanted.min(self.settled_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker_ids(ids: &[i32]) -> BTreeSet<BrokerId> {
        ids.iter()
            .filter_map(|id| BrokerId::from_wire(*id))
            .collect()
    }

    /// Invariant R4: the high watermark must wait for the members of both the committed and the
    /// proposed ISR.
    #[test]
    fn a_replica_counts_as_in_sync_from_its_proposed_addition_until_its_removal_is_committed() {
        let epoch = PartitionEpoch::ZERO;
        let third = BrokerId::from_wire(3).unwrap();
        let mut isr = Isr::new(broker_ids(&[1, 2]), 3);
        isr.propose(epoch, broker_ids(&[1, 2, 3]));
        assert!(isr.is_current_or_proposed_member(third));
        assert_eq!(isr.discard_proposal(), broker_ids(&[3]));
        assert!(!isr.is_current_or_proposed_member(third));
        isr.commit(broker_ids(&[1, 2, 3]));
        isr.propose(epoch, broker_ids(&[1]));
        assert!(
            isr.is_current_or_proposed_member(third)
                && isr.meets_min_isr(MinInsyncReplicas::Given(3))
        );
        isr.commit(broker_ids(&[1]));
        assert!(
            !isr.is_current_or_proposed_member(third)
                && !isr.meets_min_isr(MinInsyncReplicas::Derived)
        );
    }

    /// Regression: after a topic grew to three replicas, its leader kept a minimum ISR size of one,
    /// while the controller assumed two.
    #[test]
    fn the_minimum_isr_size_follows_the_current_replica_count() {
        for (settled, is_enough) in [(1, true), (2, true), (3, false), (5, false)] {
            let alone = Isr::new(broker_ids(&[1]), settled);
            assert_eq!(alone.meets_min_isr(MinInsyncReplicas::Derived), is_enough);
        }
    }
}
