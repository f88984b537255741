//! Decides whether an election waits for the partition's last leader (invariant N4). The
//! [sessions](crate::sessions::last_leaders) know which waits are in progress.

use ottla_metadata::BrokerId;

use super::{LeaderEligibility, PartitionUpdate};
use crate::sessions::last_leaders::eligible_last_leader;
use crate::{PartitionKey, Sessions};

/// What an update knows about the wait for a last leader.
#[derive(Clone, Copy, Debug)]
pub(super) enum LastLeaderWait<'a> {
    /// A partition that has no leader may be waiting, so its other replicas are not elected. If it
    /// is not waiting, the next heartbeat of such a replica holds the election.
    Unknown,
    /// The sessions know whether a partition that has no leader is waiting.
    AsIn(&'a Sessions),
    /// The broker that leaves the ISR has asked for that, so the wait begins if it is the last.
    Begins,
    /// An operator has asked for an unclean election, which does not wait.
    EndedByOperator,
}

impl<'a> LeaderEligibility<'a> {
    /// Lets other replicas succeed a last leader for which `sessions` have no wait.
    pub(in crate::decide) const fn with_sessions(mut self, sessions: &'a Sessions) -> Self {
        self.last_leader_wait = LastLeaderWait::AsIn(sessions);
        self
    }

    /// Keeps the leadership for a broker that leaves at its own request, wherever it is the last
    /// member of the ISR.
    pub(in crate::decide) const fn at_own_request(mut self) -> Self {
        self.last_leader_wait = LastLeaderWait::Begins;
        self
    }

    /// Holds the unclean election that an operator has requested.
    pub(in crate::decide) const fn for_operator(mut self) -> Self {
        self.last_leader_wait = LastLeaderWait::EndedByOperator;
        self
    }

    pub(super) const fn is_for_operator(self) -> bool {
        matches!(self.last_leader_wait, LastLeaderWait::EndedByOperator)
    }
}

impl PartitionUpdate<'_> {
    /// The last leader, if only it may be elected. The ELR must be up to date.
    pub(super) fn awaited_last_leader(&self, key: PartitionKey) -> Option<BrokerId> {
        let leader = eligible_last_leader(&self.isr, &self.elr, &self.last_known_elr)?;
        let had_left = self.old.isr.is_empty();
        let is_awaited = match self.eligibility.last_leader_wait {
            LastLeaderWait::Unknown => had_left,
            LastLeaderWait::AsIn(sessions) => {
                had_left && sessions.awaits_last_leader(self.eligibility.image, key, leader)
            }
            LastLeaderWait::Begins => true,
            LastLeaderWait::EndedByOperator => false,
        };
        is_awaited.then_some(leader)
    }
}
