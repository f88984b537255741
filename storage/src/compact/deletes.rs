//! When the clean part of a log needs a round only because tombstones or markers in it have expired. Pure.
//!
//! - Each round finds the next such moment, so a log that holds nothing to remove gets no further round.
//! - The moment is not stored. A log that was opened needs one round to find it again.

use std::time::Duration;

use crate::ids::Offset;
use crate::time::WallMillis;

/// After a round, such a round waits for this part of `delete.retention.ms`. A busy log has an ordinary round by then.
const PAUSE_DIVISOR: u32 = 10;

/// A batch from which a later round can remove a tombstone or a marker. The earliest one sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Expiring {
    pub(crate) horizon: WallMillis,
    pub(crate) last_offset: Offset,
}

/// What is known about the tombstones and markers in the clean part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Deletes {
    /// No round has finished since the log was opened, or since a truncation shortened its clean part.
    #[default]
    Unknown,
    /// The last round left none that a later one could remove.
    Finished,
    Waiting {
        first: Expiring,
        not_before: WallMillis,
    },
}

impl Deletes {
    /// What a round at `now` has left.
    pub(crate) fn after_round(
        first: Option<Expiring>,
        now: WallMillis,
        delete_retention: Duration,
    ) -> Self {
        let not_before = now.saturating_add(delete_retention / PAUSE_DIVISOR);
        first.map_or(Self::Finished, |first| Self::Waiting { first, not_before })
    }

    /// R10: nothing at or above `deletable_end` may be removed, so it makes no round due.
    pub(crate) fn are_due(self, now: WallMillis, deletable_end: Offset) -> bool {
        match self {
            Self::Unknown => true,
            Self::Finished => false,
            Self::Waiting { first, not_before } => {
                first.horizon.max(not_before) <= now && first.last_offset < deletable_end
            }
        }
    }

    /// The horizon that has passed, if only `deletable_end` keeps its batch.
    pub(crate) fn held_since(self, now: WallMillis, deletable_end: Offset) -> Option<WallMillis> {
        let Self::Waiting { first, .. } = self else {
            return None;
        };
        (first.horizon <= now && first.last_offset >= deletable_end).then_some(first.horizon)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// R10.
    #[test]
    fn a_round_is_due_only_when_it_can_remove_something() {
        let at = WallMillis::from_millis;
        let left_at = |round| {
            let first = Expiring {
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
            let held_since = deletes.held_since(at(now), end);
            assert_eq!(held_since, is_held.then(|| at(1000)), "{case}");
        }
    }
}
