//! The leader's part of a handover, which is a planned transfer of a partition's leadership to
//! another replica (decision 0051).
//!
//! When the controller requests a handover, the leader *drains*: it holds the new writes that a
//! retry would repeat, and answers those that it has appended. It then proposes an ISR without
//! itself, and the controller elects the successor.
//!
//! If the leader has not changed after [`DRAIN_MAX`], it appends writes again, but treats `acks=1`
//! like `acks=all`. In any case it consents only when the followers have the writes that it has
//! acknowledged alone.

use std::time::Duration;

use ottla_metadata::BrokerId;
use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;

use super::Leader;
use crate::core::effect::{Effects, Settings};
use crate::core::progress::FollowerProgress;

/// While a leader prepares to hand its leadership over, it makes `acks=1` writes wait for
/// replication, but only if every ISR follower has fetched within this time. A follower that has
/// not is unlikely to catch up soon. Once the leader has proposed an ISR without itself, the writes
/// wait in any case.
const RECENT_FETCH_WINDOW: Duration = Duration::from_secs(2);

/// How long a leader may hold writes for a handover.
const DRAIN_MAX: Duration = Duration::from_secs(2);
/// How long the leader delays its consent for the appended writes. The rest of [`DRAIN_MAX`] is for
/// the election, because writes that are released just before it would be appended and then
/// refused.
const COMMIT_WAIT_MAX: Duration = Duration::from_millis(1500);

/// The controller's request for a handover.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Handover {
    requested_at: MonoMillis,
    /// The end of the writes that the leader should answer first.
    end: Offset,
}

impl Handover {
    /// A new leader owes no answers, and it may have consented already while its log was not ready.
    pub(super) fn of_new_leader(now: MonoMillis) -> Self {
        Self {
            requested_at: now,
            end: Offset::ZERO,
        }
    }
}

impl Leader {
    /// Notes whether the controller asks for a handover. A repeated request does not extend the
    /// time for draining.
    pub(super) fn set_handover(&mut self, now: MonoMillis, is_requested: bool) {
        let new = Handover {
            requested_at: now,
            end: self.bounds.end,
        };
        self.handover = is_requested.then(|| self.handover.unwrap_or(new));
    }

    /// Whether writes that a retry would repeat must wait without being appended.
    pub(crate) fn is_draining(&self, now: MonoMillis) -> bool {
        self.handover
            .is_some_and(|it| now.since(it.requested_at) < DRAIN_MAX)
    }

    fn isr_followers(&self) -> impl Iterator<Item = BrokerId> {
        let members = self.isr.committed().iter().copied();
        members.filter(|id| *id != self.me)
    }

    fn all_isr_followers_satisfy(&self, is_so: impl Fn(&FollowerProgress) -> bool) -> bool {
        self.isr_followers()
            .all(|id| self.followers.get(&id).is_some_and(|it| is_so(it)))
    }

    /// Whether an `acks=1` write must wait for the followers, because this leader is handing its
    /// leadership over to another replica.
    pub(super) fn must_delay_acks_1_for_handover(&self, now: MonoMillis) -> bool {
        if self.handover.is_none() {
            return false;
        }
        self.isr.pending_proposal_excludes(self.me)
            || self.all_isr_followers_satisfy(|it| it.has_fetched_within(now, RECENT_FETCH_WINDOW))
    }

    pub(super) fn grant_handover_if_safe(
        &mut self,
        now: MonoMillis,
        settings: Settings,
        effects: &mut Effects,
    ) {
        let Some(handover) = self.handover else {
            return;
        };
        // All records count, not only those that a retry would repeat. A follower that has just
        // frozen then leaves the ISR first, instead of becoming the successor.
        let answered_end = if self.isr.meets_min_isr(settings.min_insync_replicas) {
            self.high_watermark()
        } else {
            self.acknowledgeable(settings).end
        };
        let awaits_answers =
            answered_end < handover.end && now.since(handover.requested_at) < COMMIT_WAIT_MAX;
        if self.isr.has_pending_proposal() || awaits_answers {
            return;
        }
        // The next leader must have all acknowledged `acks=1` writes. So wait until they are
        // committed, or until every follower in the ISR has them. If the ISR has no follower, only
        // a commit is enough: the next leader is then an eligible leader replica (ELR), which may
        // lack uncommitted records, including those that an earlier epoch has acknowledged.
        let is_safe = if self.isr_followers().next().is_some() {
            self.acks_one_end <= self.high_watermark()
                || self.all_isr_followers_satisfy(|it| it.log_end() >= Some(self.acks_one_end))
        } else {
            self.acks_one_end.max(self.epoch_start) <= self.high_watermark()
        };
        if is_safe {
            self.propose_isr(self.isr_followers().collect(), effects);
        }
    }
}
