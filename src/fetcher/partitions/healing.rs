//! Paces the copies of healing, by a pause after each answer with a part of their backlog.
//!
//! The last such answer counts too, or partitions that fit into one answer would copy at any speed.
//! Its pause delays the fetch with which the copy joins the ISR.

use std::time::Duration;

use ottla_replica::ReplicaKey;
use ottla_storage::time::MonoMillis;

use super::{Appended, Limit, Partitions};

/// A longer pause is taken in steps, so that it notices a new rate.
const PAUSE_MAX: Duration = Duration::from_secs(1);

impl Limit<'_> {
    /// Whether the rate of healing applies. An operator's throttle takes its place. A copy that
    /// `was_paced` keeps that rate, even if the replica that it replaces has returned.
    pub(super) fn paces(&self, key: ReplicaKey, was_paced: bool) -> bool {
        self.partition(key).is_some_and(|it| {
            self.throttle.paces(self.image, it, self.me)
                || (was_paced && !it.isr.contains(&self.me))
        }) && self.charge_for(key).is_none()
    }
}

impl Partitions {
    /// Charges the `backlog` among the appended bytes to the rate of healing, if that applies.
    pub(super) fn pace(
        &mut self,
        now: MonoMillis,
        limit: Limit<'_>,
        key: ReplicaKey,
        (appended, backlog): (Appended, u64),
    ) {
        let was_paced = self.healing.remove(&key);
        let Some(followed) = self.all.get_mut(&key) else {
            return;
        };
        if followed.has_fetched_backlog || !appended.has_committed || !limit.paces(key, was_paced) {
            return;
        }
        followed.has_fetched_backlog = appended.lag == 0;
        if !followed.has_fetched_backlog {
            self.healing.insert(key);
        }
        if backlog > 0 {
            self.pay(now, limit, key, backlog);
        }
    }

    /// Charges `bytes`, and pauses the copy until the rate has covered all bytes so far.
    pub(super) fn pay(&mut self, now: MonoMillis, limit: Limit<'_>, key: ReplicaKey, bytes: u64) {
        let found = self.all.get(&key).zip(limit.partition(key));
        let is_urgent = found.is_some_and(|(followed, partition)| {
            followed
                .replica
                .min_insync_replicas()
                .is_missed_by(partition)
        });
        let pause = if is_urgent {
            limit.throttle.healed_urgently(now, bytes)
        } else {
            limit.throttle.healed(now, bytes)
        };
        if pause.is_zero() {
            return;
        }
        if pause > PAUSE_MAX {
            self.indebted.insert(key);
        }
        self.pause_until(key, now.saturating_add(pause.min(PAUSE_MAX)));
    }
}
