//! Schedules the periodic work of replicas, so that idle replicas need no visit.
//!
//! The schedule has one list for each kind of work ([`Chore`]), sorted by due time. Each run
//! through a list (a *round*) removes the due entries and visits their replicas.
//!
//! - A replica schedules itself, either for the next round or for the time at which its records or
//!   producers expire. After each visit it schedules itself again if work remains. An unnecessary
//!   visit is harmless.
//! - Records expire by the wall clock, so the due times are wall-clock times, and each round
//!   compares them with the current time. An entry therefore becomes due when its records expire,
//!   even after a jump of the clock.
//! - The schedule is bounded, because each replica has at most one entry in each list.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, Weak};

use ottla_platform::sync::Mutex;
use ottla_storage::time::WallMillis;

use super::Replica;

/// A due time that is earlier than any reading of the clock. Work with this due time runs in the
/// next round.
pub(crate) const DUE_IN_NEXT_ROUND: WallMillis = WallMillis::from_millis(i64::MIN);
/// The due time of a replica that is not scheduled.
pub(crate) const NEVER: WallMillis = WallMillis::MAX;

/// A kind of periodic work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chore {
    /// Removes lagging followers from the ISR, times out requests, and retries the repair of a
    /// damaged log.
    CheckIsr,
    /// Applies retention, and rolls the active segment if its records are overdue for compaction.
    Retain,
    /// Forgets producers that have been idle for too long.
    ExpireProducers,
}

impl Chore {
    pub(crate) const ALL: [Self; 3] = [Self::CheckIsr, Self::Retain, Self::ExpireProducers];
}

/// The scheduled replicas, by due time. The `u64` is unique to each replica and breaks ties. A
/// `ReplicaKey` would not do, because a replica that is deleted and created again has the same key.
type ReplicasByDueTime = BTreeMap<(WallMillis, u64), Weak<Replica>>;

/// The schedule of periodic work for all replicas of one broker.
#[derive(Debug, Default)]
pub(crate) struct PeriodicWorkSchedule {
    lists: [Mutex<ReplicasByDueTime>; Chore::ALL.len()],
    next_number: AtomicU64,
}

impl PeriodicWorkSchedule {
    /// Removes and returns the replicas for which `chore` is due. The caller must do that work on
    /// each returned replica, because a skipped replica may never be scheduled again.
    pub(crate) fn take_due_replicas(&self, chore: Chore, now: WallMillis) -> Vec<Arc<Replica>> {
        let due = {
            let mut list = self.lock_list(chore);
            let later = list.split_off(&(now, u64::MAX));
            std::mem::replace(&mut *list, later)
        };
        due.values().filter_map(Weak::upgrade).collect()
    }

    pub(crate) fn scheduled_replicas(&self, chore: Chore) -> Vec<Arc<Replica>> {
        let list = self.lock_list(chore);
        list.values().filter_map(Weak::upgrade).collect()
    }

    fn lock_list(&self, chore: Chore) -> MutexGuard<'_, ReplicasByDueTime> {
        self.lists[chore as usize].lock()
    }
}

/// One replica's entries in the broker's schedule of periodic work.
#[derive(Debug)]
pub(crate) struct ReplicaDueTimes {
    schedule: Arc<PeriodicWorkSchedule>,
    replica: Weak<Replica>,
    number: u64,
    /// The time at which each kind of periodic work (`Chore`) is due for this replica, as last
    /// entered in `schedule`. The time stays here even after `take_due_replicas` has removed the
    /// entry from `schedule`.
    due_times: [WallMillis; Chore::ALL.len()],
}

impl ReplicaDueTimes {
    pub(crate) fn new(schedule: Arc<PeriodicWorkSchedule>, replica: Weak<Replica>) -> Self {
        Self {
            number: schedule.next_number.fetch_add(1, Ordering::Relaxed),
            schedule,
            replica,
            due_times: [NEVER; Chore::ALL.len()],
        }
    }

    pub(crate) fn is_due_in_next_round(&self, chore: Chore) -> bool {
        self.due_times[chore as usize] == DUE_IN_NEXT_ROUND
    }

    /// Schedules `chore` for this replica in the next round. Repeated calls before that round take
    /// no lock.
    pub(crate) fn schedule_for_next_round(&mut self, chore: Chore) {
        if !self.is_due_in_next_round(chore) {
            self.set_due_time(chore, DUE_IN_NEXT_ROUND);
        }
    }

    /// Schedules `chore` for `due_time`, replacing any previous entry. `NEVER` cancels the work.
    pub(crate) fn set_due_time(&mut self, chore: Chore, due_time: WallMillis) {
        let before = std::mem::replace(&mut self.due_times[chore as usize], due_time);
        let mut list = self.schedule.lock_list(chore);
        list.remove(&(before, self.number));
        if due_time != NEVER {
            list.insert((due_time, self.number), self.replica.clone());
        }
    }
}
