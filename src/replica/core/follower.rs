//! The follower's role: decides how a replica reacts to its leader's fetch responses.
//!
//! - Invariant R6: a follower truncates its log where its leader epochs diverge from the leader's,
//!   never at the high watermark (KIP-101, KIP-279).
//! - A follower ignores responses from another leader epoch. It also ignores the high watermark in
//!   a response that reports a divergence (KAFKA-14704).
//! - Invariant R1: a follower adopts the leader's high watermark, clamped to its own log. The
//!   follower's high watermark may decrease.

use ottla_storage::epoch_cache::EpochEnd;
use ottla_storage::ids::{LeaderEpoch, Offset};

use super::effect::{Effect, Effects, FollowerMetadata, IsrMembership, LeaderState, LogBounds};
use super::high_watermark::HighWatermark;
use super::judge::Removal;
use super::new_copy::NewCopy;

/// Whether a log whose last epoch is `last` and that ends at `log_end` has diverged from the
/// leader's. `in_leader` is where that epoch, or the one before it, ends in the leader's log.
pub fn has_diverged(last: LeaderEpoch, log_end: Offset, in_leader: EpochEnd) -> bool {
    in_leader.epoch < last || in_leader.end < log_end
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Follower {
    following: FollowerMetadata,
    bounds: LogBounds,
    high_watermark: Offset,
    new_copy: Option<NewCopy>,
}

impl Follower {
    /// `is_new_copy` says whether this replica was still a new copy in its previous leader epoch.
    pub(crate) fn new(
        following: FollowerMetadata,
        bounds: LogBounds,
        high_watermark: Offset,
        is_new_copy: bool,
    ) -> Self {
        let mut follower = Self {
            following,
            bounds,
            high_watermark: HighWatermark::clamped_to_log(high_watermark, &bounds).offset(),
            new_copy: is_new_copy.then(NewCopy::default),
        };
        follower.apply_membership();
        follower
    }

    /// A replica outside the ISR is a new copy if a reassignment adds it, or if it has never had a
    /// record, as on a replaced disk.
    fn apply_membership(&mut self) {
        match self.following.membership {
            IsrMembership::InSync => self.new_copy = None,
            IsrMembership::OutOfSync if self.bounds.end > Offset::ZERO => {}
            IsrMembership::OutOfSync | IsrMembership::Adding => {
                self.new_copy.get_or_insert_default();
            }
        }
    }

    pub(crate) fn is_new_copy(&self) -> bool {
        self.new_copy.is_some()
    }

    /// Whether this is a new copy that must sync its log before it fetches again (invariant R15).
    pub(crate) fn must_sync(&self) -> bool {
        self.new_copy.is_some_and(|it| it.must_sync(self.bounds))
    }

    pub(crate) fn metadata(&self) -> FollowerMetadata {
        self.following
    }

    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Applies a metadata update within the current leader epoch. An update with an older partition
    /// epoch is ignored.
    pub(crate) fn update_metadata(&mut self, following: FollowerMetadata) {
        debug_assert_eq!(following.leader_epoch, self.following.leader_epoch);
        if following.partition_epoch < self.following.partition_epoch {
            return;
        }
        let before = std::mem::replace(&mut self.following, following);
        if before.membership != following.membership {
            self.apply_membership();
        }
    }

    pub(crate) fn on_bounds_changed(&mut self, bounds: LogBounds) {
        self.bounds = bounds;
        self.set_clamped_high_watermark(self.high_watermark);
        self.new_copy.take_if(|it| it.is_finished(bounds));
    }

    fn set_clamped_high_watermark(&mut self, high_watermark: Offset) {
        self.high_watermark = HighWatermark::clamped_to_log(high_watermark, &self.bounds).offset();
    }

    /// Takes the leader's high watermark and log start from a fetch response whose records the
    /// driver has already appended.
    pub(crate) fn on_replicated(
        &mut self,
        leader_epoch: LeaderEpoch,
        state: LeaderState,
        bounds: LogBounds,
        last_epoch: Option<LeaderEpoch>,
        effects: &mut Effects,
    ) {
        self.bounds = bounds;
        if leader_epoch != self.following.leader_epoch {
            return;
        }
        if let Some(new_copy) = &mut self.new_copy {
            new_copy.leader_high_watermark = state.high_watermark;
            new_copy.has_current_epoch = last_epoch == Some(leader_epoch);
        }
        self.set_clamped_high_watermark(state.high_watermark);
        if state.log_start.min(self.high_watermark) > bounds.start {
            effects.push(Effect::Remove(Removal::LeaderDeleted(state.log_start)));
        }
    }

    /// Whether this follower must discard its log before it accepts records from a leader whose log
    /// starts at `leader_start`.
    ///
    /// It must if its log ends exactly at `leader_start`, with uncommitted records from an older
    /// leader epoch. Those records cannot be checked for divergence, because the leader has deleted
    /// its epochs for those offsets. Advancing the log start past the records is not enough: their
    /// producer state would remain, and a crash could bring them back.
    ///
    /// If an outsider election may have left the records out (`may_be_left_out`), committed records
    /// cannot be trusted either.
    pub(crate) fn must_discard_log(
        &self,
        leader_start: Offset,
        last_epoch: Option<LeaderEpoch>,
        may_be_left_out: bool,
    ) -> bool {
        leader_start == self.bounds.end
            && (self.high_watermark < self.bounds.end || may_be_left_out)
            && last_epoch < Some(self.following.leader_epoch)
    }

    /// Requests a truncation after the leader has reported that the two logs diverge. In the
    /// leader's log, `epoch` ends at the offset `end`. `own` is the follower's highest epoch that
    /// does not exceed `epoch`, and the offset at which it ends in the follower's log.
    pub(crate) fn on_diverged(
        &self,
        leader_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
        end: Offset,
        own: Option<(LeaderEpoch, Offset)>,
        effects: &mut Effects,
    ) {
        if leader_epoch != self.following.leader_epoch {
            return;
        }
        let to = match own {
            Some((own_epoch, own_end)) if own_epoch == epoch => own_end.min(end),
            // The leader reported where `epoch` ends, but the follower's log has no such epoch.
            // Truncate at the end of the follower's last epoch before it. On the next fetch, the
            // leader checks whether the logs agree on that earlier epoch.
            Some((_, own_end)) => own_end,
            None => end,
        };
        let to = to.min(self.bounds.end);
        effects.push(Effect::Remove(Removal::Diverged(to)));
    }

    /// Handles the leader's report that this log's end offset is outside the leader's log.
    pub(crate) fn on_fetch_offset_out_of_range(
        &self,
        leader_epoch: LeaderEpoch,
        start: Offset,
        end: Offset,
        effects: &mut Effects,
    ) {
        if leader_epoch != self.following.leader_epoch {
            return;
        }
        if end < self.bounds.end {
            effects.push(Effect::Remove(Removal::LeaderEnds(end)));
        } else if start > self.bounds.end {
            effects.push(Effect::Remove(Removal::BehindLeader(start)));
        }
    }

    /// Resets the high watermark to the new log start after the whole log was discarded
    /// (KAFKA-9491).
    pub(crate) fn on_log_reset(&mut self, bounds: LogBounds) {
        self.bounds = bounds;
        self.high_watermark = bounds.start;
    }
}
