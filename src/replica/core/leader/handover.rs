//! The leader's part of a handover (decision 0051).
//!
//! A leader that is asked for one answers `acks=1` only once the followers have the records too, so that they can catch up with
//! its earlier promises. It then proposes an in-sync set without itself, and the controller elects the successor.

use std::time::Duration;

use ottla_metadata::BrokerId;
use ottla_storage::time::MonoMillis;

use super::Leader;
use crate::core::effect::Effects;
use crate::core::progress::Progress;

/// A follower that has not fetched for this long will not catch up soon, so writers are not kept waiting for it.
const FETCHING_WITHIN: Duration = Duration::from_secs(2);

impl Leader {
    fn successors(&self) -> impl Iterator<Item = BrokerId> {
        let members = self.isr.committed().iter().copied();
        members.filter(|id| *id != self.me)
    }

    fn all_successors(&self, is_so: impl Fn(&Progress) -> bool) -> bool {
        self.successors()
            .all(|id| self.followers.get(&id).is_some_and(|it| is_so(it)))
    }

    /// Whether this leader must no longer acknowledge a write alone.
    pub(super) fn is_closing(&self, now: MonoMillis) -> bool {
        if !self.is_handing_over {
            return false;
        }
        self.isr.is_proposed_without(self.me)
            || self.all_successors(|it| it.has_fetched_within(now, FETCHING_WITHIN))
    }

    pub(super) fn grant_handover_if_safe(&mut self, effects: &mut Effects) {
        if !self.is_handing_over || self.isr.is_changing() {
            return;
        }
        // Without a follower in sync, the successor comes from the ELR, whose members have only what is committed.
        let is_committed = self.promised_alone <= self.high_watermark();
        let is_copied = self.successors().next().is_some()
            && self.all_successors(|it| it.log_end() >= Some(self.promised_alone));
        if is_committed || is_copied {
            self.propose(self.successors().collect(), effects);
        }
    }
}
