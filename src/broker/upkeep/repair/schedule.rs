//! Schedules the next repair attempt of each damaged replica. Pure: it uses no I/O and no clock.
//!
//! At most one attempt per replica runs at a time. The pause doubles after each attempt that
//! repairs nothing, up to a maximum. The pause is reset when an attempt makes progress, or when the
//! replica's missing offset ranges change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use ottla_replica::ReplicaKey;
use ottla_storage::Offset;
use ottla_storage::pace::Backoff;
use ottla_storage::time::MonoMillis;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));

#[derive(Debug, Default)]
pub(super) struct RepairSchedule {
    damaged: BTreeMap<ReplicaKey, ScheduledRepair>,
    /// The damaged replicas with no repair attempt running, ordered by the time at which their next
    /// attempt is due.
    waiting: BTreeSet<(MonoMillis, ReplicaKey)>,
    running: BTreeSet<ReplicaKey>,
}

#[derive(Debug)]
struct ScheduledRepair {
    holes: Vec<Range<Offset>>,
    /// The pause before the next attempt. It grows with each consecutive attempt that repaired
    /// nothing.
    backoff: Backoff,
    due: MonoMillis,
}

impl RepairSchedule {
    /// Replaces the set of damaged replicas and their missing offset ranges.
    /// A repair is due at once for a newly damaged replica, and for a replica whose missing ranges
    /// have changed.
    pub(super) fn set_damaged_replicas(
        &mut self,
        damaged: BTreeMap<ReplicaKey, Vec<Range<Offset>>>,
    ) {
        let mut before = std::mem::take(&mut self.damaged);
        self.waiting.clear();
        for (key, holes) in damaged {
            let unchanged = before.remove(&key).filter(|repair| repair.holes == holes);
            let repair = unchanged.unwrap_or(ScheduledRepair {
                holes,
                backoff: BACKOFF,
                due: MonoMillis::ZERO,
            });
            if !self.running.contains(&key) {
                self.waiting.insert((repair.due, key));
            }
            self.damaged.insert(key, repair);
        }
    }

    pub(super) fn next_attempt_time(&self) -> Option<MonoMillis> {
        self.waiting.first().map(|(due, _)| *due)
    }

    /// If a repair attempt is due, marks it as running. Returns the replica and the number of its
    /// consecutive failed attempts.
    pub(super) fn start_due_attempt(&mut self, now: MonoMillis) -> Option<(ReplicaKey, u32)> {
        self.next_attempt_time().filter(|due| *due <= now)?;
        let (_, key) = self.waiting.pop_first()?;
        self.running.insert(key);
        let repair = self.damaged.get(&key);
        Some((key, repair.map_or(0, |repair| repair.backoff.failures())))
    }

    pub(super) fn finish_attempt(&mut self, key: ReplicaKey, has_repaired: bool, now: MonoMillis) {
        debug_assert!(self.running.contains(&key), "no attempt was started");
        self.running.remove(&key);
        let Some(repair) = self.damaged.get_mut(&key) else {
            return;
        };
        if has_repaired {
            repair.backoff.reset();
        } else {
            repair.backoff.fail();
        }
        repair.due = now.saturating_add(repair.backoff.pause());
        self.waiting.insert((repair.due, key));
    }
}

#[cfg(test)]
pub(super) mod tests {
    use ottla_metadata::{PartitionIndex, TopicId};

    use super::super::ranges::tests::offset_ranges;
    use super::*;

    pub(crate) const KEY: ReplicaKey = ReplicaKey {
        topic: TopicId::new(uuid::Uuid::from_u128(7)),
        partition: PartitionIndex::ZERO,
    };

    fn replica_with_hole(start: u32) -> BTreeMap<ReplicaKey, Vec<Range<Offset>>> {
        BTreeMap::from([(KEY, offset_ranges(&[(start, 20)]))])
    }

    #[test]
    fn the_retry_pause_grows_until_the_missing_ranges_change() {
        let mut schedule = RepairSchedule::default();
        let mut now = MonoMillis::ZERO;
        let mut pauses = Vec::new();
        for failures in 0..8 {
            schedule.set_damaged_replicas(replica_with_hole(10));
            assert_eq!(schedule.start_due_attempt(now), Some((KEY, failures)));
            schedule.finish_attempt(KEY, false, now);
            assert_eq!(schedule.start_due_attempt(now), None);
            let due = schedule.next_attempt_time().unwrap();
            pauses.push(due.since(now).as_millis());
            now = due;
        }
        assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 5000, 5000]);
        schedule.set_damaged_replicas(replica_with_hole(15));
        assert_eq!(schedule.start_due_attempt(MonoMillis::ZERO), Some((KEY, 0)));
    }

    #[test]
    fn repair_attempts_never_overlap_and_stop_once_the_replica_is_repaired() {
        let mut schedule = RepairSchedule::default();
        schedule.set_damaged_replicas(replica_with_hole(10));
        assert!(schedule.start_due_attempt(MonoMillis::ZERO).is_some());
        schedule.set_damaged_replicas(replica_with_hole(15));
        assert_eq!(schedule.next_attempt_time(), None);
        schedule.set_damaged_replicas(BTreeMap::new());
        schedule.finish_attempt(KEY, true, MonoMillis::ZERO);
        assert_eq!(schedule.next_attempt_time(), None);
    }
}
