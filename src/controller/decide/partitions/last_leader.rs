//! Decides whether an election waits for the partition's last leader (invariant N4). The
//! [sessions](crate::sessions::last_leaders) know which waits are in progress.

use ottla_metadata::BrokerId;
use ottla_metadata::feature::Feature;

use super::{LeaderEligibility, PartitionUpdate};
use crate::sessions::last_leaders::eligible_last_leader;
use crate::{PartitionKey, Sessions};

/// Whom a partition waits for, although it might elect another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    Nobody,
    LastLeader(BrokerId),
    /// The partition has an ISR, but no leader until the controller hears from one of its members.
    SignOfLife,
}

/// What an update knows about the wait for a last leader.
#[derive(Clone, Copy, Debug)]
pub(super) enum LastLeaderWait<'a> {
    /// A partition that has no leader may be waiting, so its other replicas are not elected. If it
    /// is not waiting, the next heartbeat of such a replica holds the election.
    Unknown,
    /// The sessions know whether a partition that has no leader is waiting.
    AsIn(&'a Sessions),
    /// The broker that leaves the ISR will probably return with its log, so the wait begins if it is
    /// the last.
    Begins(&'a Sessions),
    /// An operator has asked for an unclean election, which does not wait.
    EndedByOperator,
}

impl<'a> LeaderEligibility<'a> {
    /// Lets other replicas succeed a last leader for which `sessions` have no wait.
    pub(in crate::decide) const fn with_sessions(mut self, sessions: &'a Sessions) -> Self {
        self.last_leader_wait = LastLeaderWait::AsIn(sessions);
        self
    }

    /// Keeps the leadership for the broker that leaves, wherever it is the last member of the ISR.
    pub(in crate::decide) const fn awaiting_last_leader(mut self, sessions: &'a Sessions) -> Self {
        self.last_leader_wait = LastLeaderWait::Begins(sessions);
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
    /// Whether the partition goes without a leader, because a new controller has heard from nobody
    /// in its ISR. They may all have gone while there was no controller. A replica that leads only
    /// in name would push a better one out of the ELRs:
    ///
    /// - A follower would count as the last leader, in place of the one with the last records.
    /// - A leader that is enough for the minimum ISR would be the only member, although its
    ///   follower is complete too. The partition would then depend on that leader's disk.
    pub(super) fn must_await_sign_of_life(&self) -> bool {
        if self.isr.is_empty() || !self.eligibility.image.supports(Feature::PromptHeartbeats) {
            return false;
        }
        let is_waiting = self.old.leader.is_none() && !self.old.isr.is_empty();
        let sessions = match self.eligibility.last_leader_wait {
            LastLeaderWait::EndedByOperator => return false,
            LastLeaderWait::Unknown => return is_waiting,
            LastLeaderWait::AsIn(sessions) | LastLeaderWait::Begins(sessions) => sessions,
        };
        let has_crashed = |id| self.unclean.contains(&id) && self.old.isr.contains(&id);
        let becomes_only_member = self.isr.len() == 1
            && self.min_isr() == 1
            && self.eligibility.leaving.is_some_and(has_crashed);
        // A leader that still runs may be handing over, which is the safer way to replace it.
        let is_leaving =
            |leader| self.eligibility.leaving == Some(leader) && !self.isr.contains(&leader);
        let begins =
            |leader| sessions.is_unheard(leader) && (becomes_only_member || is_leaving(leader));
        (is_waiting || self.old.leader.is_some_and(begins))
            && self.isr.iter().all(|id| sessions.is_unheard(*id))
    }

    /// The last leader, if only it may be elected. The ELR must be up to date.
    pub(super) fn awaited_last_leader(&self, key: PartitionKey) -> Option<BrokerId> {
        let leader = eligible_last_leader(&self.isr, &self.elr, &self.last_known_elr)?;
        let had_left = self.old.isr.is_empty();
        let is_awaited = match self.eligibility.last_leader_wait {
            LastLeaderWait::Unknown => had_left,
            LastLeaderWait::AsIn(sessions) => {
                let mut successors = self.elr.clone();
                if self.is_unclean_election_allowed {
                    successors.clone_from(&self.replicas);
                }
                had_left
                    && sessions.awaits_last_leader(self.eligibility.image, key, leader, &successors)
            }
            LastLeaderWait::Begins(_) => true,
            LastLeaderWait::EndedByOperator => false,
        };
        is_awaited.then_some(leader)
    }
}
