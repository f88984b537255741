//! Decides when the clean part of a log needs a round just to remove expired tombstones or markers. Pure.
//!
//! - Each round computes the next expiry time, so a log with nothing left to remove gets no further round.
//! - That time is not persisted. After a log is opened, one round is needed to compute it again.

use std::time::Duration;

use crate::ids::Offset;
use crate::time::WallMillis;

/// A round that only removes tombstones or markers waits at least `delete.retention.ms / PAUSE_DIVISOR` after the previous round. The pause
/// saves work on a busy log, which is likely to get an ordinary round in that time.
const PAUSE_DIVISOR: u32 = 10;

/// The time (`horizon`) from which a later round can remove a tombstone or a transaction marker, and the last offset of the batch that this
/// time comes from. The earliest time sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ExpiringBatch {
    pub(crate) horizon: WallMillis,
    pub(crate) last_offset: Offset,
}

/// When the tombstones and transaction markers in the already compacted part of a log next need a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Deletes {
    /// No round has finished since the log was opened, or since a truncation shortened its clean part.
    #[default]
    Unknown,
    /// The last round left no tombstone or marker that is waiting to expire. Markers that are still needed may remain, but they have no
    /// expiry time.
    Finished,
    Waiting {
        first: ExpiringBatch,
        not_before: WallMillis,
    },
}

impl Deletes {
    /// The state after a round that ran at `now`. `first` is the earliest-expiring batch that the round found.
    pub(crate) fn after_round(
        first: Option<ExpiringBatch>,
        now: WallMillis,
        delete_retention: Duration,
    ) -> Self {
        let not_before = now.saturating_add(delete_retention / PAUSE_DIVISOR);
        first.map_or(Self::Finished, |first| Self::Waiting { first, not_before })
    }

    /// Whether a round is due to remove tombstones or markers. Invariant R10: another replica may still need the batches at or above
    /// `deletable_end`, so they do not make a round due.
    pub(crate) fn are_due(self, now: WallMillis, deletable_end: Offset) -> bool {
        match self {
            Self::Unknown => true,
            Self::Finished => false,
            Self::Waiting { first, not_before } => {
                first.horizon.max(not_before) <= now && first.last_offset < deletable_end
            }
        }
    }

    /// If the earliest-expiring batch has expired but must stay, because it is not below `deletable_end`, returns the time at which it
    /// expired.
    pub(crate) fn removal_blocked_since(
        self,
        now: WallMillis,
        deletable_end: Offset,
    ) -> Option<WallMillis> {
        let Self::Waiting { first, .. } = self else {
            return None;
        };
        (first.horizon <= now && first.last_offset >= deletable_end).then_some(first.horizon)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Invariant R10: an expired batch triggers a round only after every replica has been compacted beyond that batch.
    #[test]
    fn a_round_is_due_only_when_it_can_remove_something() {
        let at = WallMillis::from_millis;
        let left_at = |round| {
            let first = ExpiringBatch {
                horizon: at(1000),
                last_offset: Offset::from(5),
            };
            Deletes::after_round(Some(first), at(round), Duration::from_secs(1))
        };
        for (deletes, now, deletable_end, is_due, is_held) in [
            (Deletes::Unknown, 0, 0, true, false),
            (Deletes::Finished, 9000, 9, false, false),
            (left_at(0), 999, 6, false, false),
            (left_at(0), 999, 5, false, false),
            (left_at(0), 1000, 6, true, false),
            (left_at(0), 1000, 5, false, true),
            (left_at(950), 1049, 6, false, false),
            (left_at(950), 1050, 6, true, false),
        ] {
            let end = Offset::from(deletable_end);
            let case = format!("{deletes:?} at {now} below {end}");
            assert_eq!(deletes.are_due(at(now), end), is_due, "{case}");
            let held_since = deletes.removal_blocked_since(at(now), end);
            assert_eq!(held_since, is_held.then(|| at(1000)), "{case}");
        }
    }
}
