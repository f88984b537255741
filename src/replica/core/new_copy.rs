//! Decides when a new copy of a partition syncs its log. Pure: it uses no I/O and no clock.
//!
//! Invariant R15: a new copy has synced the committed records before it joins the ISR. A move
//! deletes the old copy at that moment, and those records may have been on its disk for years.
//!
//! A leader adds a follower that fetches at or above both the high watermark and the start of the
//! leader epoch. So a new copy that has reached the high watermark syncs before it fetches again.
//! It syncs only once, because a busy partition would otherwise keep it behind. The exception is a
//! log without a record of the current epoch, which may not have reached the epoch's start yet.

use ottla_storage::Offset;

use super::effect::LogBounds;

/// The state of a new copy whose sync is still to come.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct NewCopy {
    /// The high watermark in the leader's last response, or 0 before the first one.
    pub(super) leader_high_watermark: Offset,
    pub(super) has_current_epoch: bool,
}

impl NewCopy {
    /// Whether the log must be synced before the next fetch.
    pub(super) fn must_sync(self, bounds: LogBounds) -> bool {
        self.has_caught_up(bounds) && bounds.flushed_end < bounds.end
    }

    /// Whether the copy needs no further sync to join the ISR.
    pub(super) fn is_finished(self, bounds: LogBounds) -> bool {
        self.has_current_epoch && self.has_caught_up(bounds) && !self.must_sync(bounds)
    }

    fn has_caught_up(self, bounds: LogBounds) -> bool {
        bounds.end >= self.leader_high_watermark
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_copy_syncs_when_its_next_fetch_could_put_it_into_the_isr() {
        // The leader's high watermark is 100.
        for (flushed_end, end, has_current_epoch, must_sync, is_finished) in [
            (0_u32, 99_u32, true, false, false),
            (99, 99, true, false, false),
            (0, 100, true, true, false),
            (100, 120, true, true, false),
            (120, 120, true, false, true),
            (0, 100, false, true, false),
            (100, 100, false, false, false),
        ] {
            let copy = NewCopy {
                leader_high_watermark: Offset::from(100_u32),
                has_current_epoch,
            };
            let bounds = LogBounds {
                end: end.into(),
                flushed_end: flushed_end.into(),
                ..LogBounds::default()
            };
            assert_eq!(copy.must_sync(bounds), must_sync, "{copy:?} {bounds:?}");
            assert_eq!(copy.is_finished(bounds), is_finished, "{copy:?} {bounds:?}");
        }
    }
}
