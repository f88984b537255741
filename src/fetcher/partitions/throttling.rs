//! Applies the follower's throttle, and watches whether new replicas gain on their leaders.
//!
//! While the throttle is closed, the partitions that it covers pause. The exception is a new replica
//! whose last answer was free: it has yet to copy what producers wrote during its last pause.

use std::collections::BTreeSet;

use ottla_platform::collect::CollectTree as _;
use ottla_replica::ReplicaKey;
use ottla_replica::throttle::{Backlog, Charge, Side};
use ottla_storage::time::MonoMillis;

use super::{Appended, Limit, Partitions};
use crate::trend::Trend;

/// A replica that a move is adding, while it is below the leader's high watermark.
#[derive(Debug)]
pub(super) struct NewCopy {
    backlog: Backlog,
    trend: Trend,
    was_free: bool,
}

impl Limit<'_> {
    pub(super) fn charge_for(&self, key: ReplicaKey) -> Option<Charge> {
        let side = (Side::Follower, self.me, self.me);
        let throttle = Some(self.throttle).filter(|it| it.is_set());
        throttle?.charge_for(self.image, key, side)
    }

    fn is_new(&self, key: ReplicaKey) -> bool {
        self.partition(key)
            .is_some_and(|it| it.adding_replicas.contains(&self.me))
    }
}

impl Partitions {
    /// Notes the progress of a replica, and returns how many of the bytes were its backlog.
    pub(super) fn note_progress(
        &mut self,
        now: MonoMillis,
        limit: Limit<'_>,
        key: ReplicaKey,
        appended: Appended,
    ) -> u64 {
        let known = self.new_copies.remove(&key);
        if known.is_none() && (appended.lag == 0 || !limit.is_new(key)) {
            return appended.bytes;
        }
        let mut copy = known.unwrap_or_else(|| NewCopy {
            backlog: Backlog::new(appended.high_watermark),
            trend: Trend::new(now),
            was_free: false,
        });
        let backlog = copy.backlog.share_of(
            appended.high_watermark,
            appended.offset_count,
            appended.bytes,
        );
        copy.was_free = backlog == 0;
        let mut falls_behind = Some(false);
        if appended.lag > 0 {
            falls_behind = copy.trend.note(now, appended.lag);
            self.new_copies.insert(key, copy);
        }
        if let Some((replica, falls_behind)) = self.replica(key).zip(falls_behind) {
            replica.set_falling_behind(falls_behind);
        }
        backlog
    }

    /// Pauses the throttled partitions that have not caught up, while the throttle admits no bytes.
    pub(super) fn pause_throttled(&mut self, now: MonoMillis, limit: Limit<'_>) {
        if !limit.throttle.is_set() {
            (self.throttled, self.throttled_by) = (BTreeSet::new(), None);
        }
        let Some(wait) = limit.throttle.closed_for(now) else {
            return;
        };
        let version = Some(limit.image.version());
        if std::mem::replace(&mut self.throttled_by, version) != version {
            let keys = self.all.keys().copied();
            self.throttled = keys
                .filter(|key| limit.charge_for(*key).is_some())
                .collect_tree();
        }
        let is_free = |key: &ReplicaKey| {
            self.new_copies.get(key).is_some_and(|it| it.was_free)
                && limit.charge_for(*key) == Some(Charge::Backlog)
        };
        let must_pause = |key: &ReplicaKey| {
            let followed = self.all.get(key);
            followed.is_some_and(|it| !it.is_paused && !it.has_caught_up) && !is_free(key)
        };
        let held: Vec<_> = self.throttled.iter().copied().filter(must_pause).collect();
        for key in held {
            self.pause_until(key, now.saturating_add(wait));
        }
    }
}
