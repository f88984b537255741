//! The part of a leader whose broker gives way, because a disk or a thread hangs (decision 0014).
//!
//! The controller will replace this leader without a handover, and the leader may not hear of that
//! for a while. So it answers `acks=1` only for records that its in-sync followers have. Unlike
//! `acks=all`, this needs no minimum ISR, and a leader without such followers waits for nobody.

use ottla_storage::Offset;

use super::Leader;
use crate::core::effect::{Effects, Settings};

impl Leader {
    pub(crate) fn is_giving_way(&self) -> bool {
        self.giving_way_from.is_some()
    }

    pub(crate) fn set_giving_way(
        &mut self,
        is_giving_way: bool,
        settings: Settings,
        effects: &mut Effects,
    ) {
        let from = self.giving_way_from.unwrap_or(self.acks_one_end);
        self.giving_way_from = is_giving_way.then_some(from);
        self.complete_requests(settings, effects);
    }

    /// Whether this leader gives way, and an in-sync follower lacks a record that the leader may
    /// have acknowledged alone.
    pub(crate) fn waits_to_give_way(&self) -> bool {
        self.giving_way_from
            .is_some_and(|from| self.isr_followers_end() < from)
    }

    /// The offset up to which the followers' progress allows answers with `acks=1`.
    pub(super) fn acks_one_limit(&self) -> Offset {
        if self.is_giving_way() {
            self.isr_followers_end()
        } else {
            Offset::MAX
        }
    }

    /// The lowest log end among the followers that are, or may be, in the ISR. `Offset::MAX` if
    /// there are none.
    fn isr_followers_end(&self) -> Offset {
        let members = self
            .followers
            .iter()
            .filter(|(id, _)| self.isr.is_current_or_proposed_member(**id));
        let ends = members.map(|(_, progress)| progress.log_end().unwrap_or(Offset::ZERO));
        ends.min().unwrap_or(Offset::MAX)
    }
}
