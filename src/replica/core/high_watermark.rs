//! The high watermark of a partition that this broker leads.
//!
//! - Invariant R1: `log_start <= high_watermark <= log_end`.
//! - Invariant R2: within one leader epoch the high watermark never moves back.

use ottla_storage::ids::Offset;

use super::effect::LogBounds;

/// The offset below which every in-sync replica has all records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct HighWatermark(Offset);

impl HighWatermark {
    /// Creates a high watermark from the offset `known`, clamped to the log's start and end. That
    /// offset can lie outside the log if it was stored before a crash, or if a follower got it from
    /// its leader.
    pub(crate) fn clamped_to_log(known: Offset, bounds: &LogBounds) -> Self {
        Self(known.clamp(bounds.start, bounds.end.max(bounds.start)))
    }

    pub(crate) fn offset(self) -> Offset {
        self.0
    }

    /// Raises the high watermark to the minimum of the leader's `own_end` and the followers' end
    /// offsets. Returns whether it has risen.
    ///
    /// This does not assert that a follower's offset is at most `own_end`, because that offset is
    /// untrusted input from the network.
    pub(crate) fn advance(
        &mut self,
        own_end: Offset,
        followers: impl Iterator<Item = Offset>,
    ) -> bool {
        let reached = followers.fold(own_end, Ord::min);
        let moved = reached > self.0;
        self.0 = self.0.max(reached);
        moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn any_offset() -> impl Strategy<Value = Offset> {
        (0_u32..1000).prop_map(Offset::from)
    }

    proptest! {
        /// Invariants R2 and R4: the high watermark never decreases, and it advances only to an
        /// offset that every replica has reached.
        #[test]
        fn the_high_watermark_is_monotone_and_bounded_by_every_replica(
            now in any_offset(),
            own_end in any_offset(),
            followers in prop::collection::vec(any_offset(), 0..4),
        ) {
            let mut mark = HighWatermark(now);
            let moved = mark.advance(own_end, followers.iter().copied());
            prop_assert!(mark.offset() >= now);
            prop_assert_eq!(moved, mark.offset() > now);
            if moved {
                prop_assert!(followers.iter().chain([&own_end]).all(|end| mark.offset() <= *end));
            }
        }

        /// Invariant R1: at the start of an epoch the high watermark is within the log, even if the
        /// stored high watermark is not.
        #[test]
        fn the_high_watermark_starts_inside_the_log(known in any_offset(), start in any_offset(), length in 0_u64..1000) {
            let end = start.saturating_add(length);
            let bounds = LogBounds { start, end, flushed_start: start, flushed_end: start };
            let mark = HighWatermark::clamped_to_log(known, &bounds).offset();
            prop_assert!(start <= mark && mark <= end);
        }
    }
}
