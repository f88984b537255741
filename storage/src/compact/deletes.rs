//! Schedules the extra compaction passes that remove expired tombstones and transaction markers.
//! Pure: it uses no I/O and no clock.
//!
//! - Each pass computes when the next tombstone or marker expires. If none is waiting to expire, no
//!   extra pass is scheduled.
//! - The expiry time is not persisted. After a log is opened, one pass is needed to compute the
//!   time again.

use std::time::Duration;

use crate::ids::Offset;
use crate::time::WallMillis;

/// Limits the compaction passes whose only purpose is to remove expired tombstones or transaction
/// markers. Such a pass runs no sooner than `delete.retention.ms`, divided by this number, after
/// the previous pass. On a busy log, an ordinary pass is likely to remove them first.
const TOMBSTONE_PASSES_PER_RETENTION_PERIOD_MAX: u32 = 10;

/// A batch with a tombstone or a transaction marker that a later cleaner pass has to remove. That
/// pass is not due before `horizon`. The batch with the earliest `horizon` sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BatchDeleteHorizon {
    pub(crate) horizon: WallMillis,
    pub(crate) last_offset: Offset,
}

/// Tells the cleaner when to revisit the compacted part of a log to remove expired tombstones and
/// transaction markers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TombstoneRemovalSchedule {
    /// It is not known when tombstones can next be removed, so a cleaner pass is due now. This is
    /// the state after the log is opened, and after a truncation has shortened its compacted part,
    /// until a pass finishes.
    #[default]
    Unknown,
    /// The last cleaner pass left no tombstone or transaction marker that is waiting to expire. The
    /// log may still contain markers without an expiry time, for example because records of their
    /// transactions remain.
    Finished,
    Waiting {
        first: BatchDeleteHorizon,
        not_before: WallMillis,
    },
    /// The only tombstone that is left was the log's last record.
    AwaitsWrite(BatchDeleteHorizon),
}

impl TombstoneRemovalSchedule {
    /// The state after a cleaner pass that ran at `now`. `first` tells when the next tombstone or
    /// transaction marker expires, if any.
    pub(crate) fn after_compaction_pass(
        first: Option<BatchDeleteHorizon>,
        now: WallMillis,
        delete_retention: Duration,
    ) -> Self {
        let not_before =
            now.saturating_add(delete_retention / TOMBSTONE_PASSES_PER_RETENTION_PERIOD_MAX);
        first.map_or(Self::Finished, |first| Self::Waiting { first, not_before })
    }

    /// Adds the tombstone that the pass has kept as the log's last record. If another pass is
    /// scheduled anyway, that pass will find the tombstone again.
    pub(crate) fn with_last_tombstone(self, last: Option<BatchDeleteHorizon>) -> Self {
        match (self, last) {
            (Self::Finished, Some(last)) => Self::AwaitsWrite(last),
            _ => self,
        }
    }

    /// The schedule that applies while compaction must keep the record at `last_record`.
    pub(crate) fn while_keeping(self, last_record: Option<Offset>) -> Self {
        match self {
            Self::AwaitsWrite(first) if last_record.is_none_or(|it| first.last_offset < it) => {
                let not_before = first.horizon;
                Self::Waiting { first, not_before }
            }
            Self::AwaitsWrite(_) => Self::Finished,
            _ => self,
        }
    }

    /// Whether a cleaner pass is due to remove expired tombstones or transaction markers. Other
    /// replicas may still need the batches from `deletable_end` on (invariant R10), so no pass is
    /// due while the first batch to expire is one of them.
    pub(crate) fn is_pass_due(self, now: WallMillis, deletable_end: Offset) -> bool {
        match self {
            Self::Unknown => true,
            Self::Finished | Self::AwaitsWrite(_) => false,
            Self::Waiting { first, not_before } => {
                first.horizon.max(not_before) <= now && first.last_offset < deletable_end
            }
        }
    }

    /// If a tombstone or transaction marker has expired but must be kept for other replicas,
    /// returns the time at which it expired. Other replicas may still need the batches at or above
    /// `deletable_end`. Only the batch that expires first is checked.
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

    #[test]
    fn the_last_tombstone_causes_a_pass_only_once_it_need_not_be_kept() {
        let last = BatchDeleteHorizon {
            horizon: WallMillis::from_millis(1000),
            last_offset: Offset::from(5),
        };
        let schedule = TombstoneRemovalSchedule::Finished.with_last_tombstone(Some(last));
        for (last_record, now, is_due) in [
            (Some(5), 9000, false),
            (Some(4), 9000, false),
            (Some(6), 999, false),
            (Some(6), 1000, true),
            (None, 1000, true),
        ] {
            let current = schedule.while_keeping(last_record.map(Offset::from));
            let found = current.is_pass_due(WallMillis::from_millis(now), Offset::MAX);
            assert_eq!(found, is_due, "{last_record:?} at {now}");
        }
    }

    /// Invariant R10: another replica may still need a tombstone at or above `deletable_end`, even
    /// after the tombstone has expired.
    #[test]
    fn an_expired_tombstone_triggers_a_pass_only_if_no_replica_needs_it() {
        let at = WallMillis::from_millis;
        let left_at = |round| {
            let first = BatchDeleteHorizon {
                horizon: at(1000),
                last_offset: Offset::from(5),
            };
            TombstoneRemovalSchedule::after_compaction_pass(
                Some(first),
                at(round),
                Duration::from_secs(1),
            )
        };
        for (deletes, now, deletable_end, is_due, is_held) in [
            (TombstoneRemovalSchedule::Unknown, 0, 0, true, false),
            (TombstoneRemovalSchedule::Finished, 9000, 9, false, false),
            (left_at(0), 999, 6, false, false),
            (left_at(0), 999, 5, false, false),
            (left_at(0), 1000, 6, true, false),
            (left_at(0), 1000, 5, false, true),
            (left_at(950), 1049, 6, false, false),
            (left_at(950), 1050, 6, true, false),
        ] {
            let end = Offset::from(deletable_end);
            let case = format!("{deletes:?} at {now} below {end}");
            assert_eq!(deletes.is_pass_due(at(now), end), is_due, "{case}");
            let held_since = deletes.removal_blocked_since(at(now), end);
            assert_eq!(held_since, is_held.then(|| at(1000)), "{case}");
        }
    }
}
