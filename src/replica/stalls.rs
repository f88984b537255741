//! Finds the partitions whose writes wait without progress, whatever the cause is.

use std::sync::Arc;
use std::time::Duration;

use ottla_platform::sync::Mutex;
use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;

use super::{Chore, Replica, Replicas};

/// Since when a partition's writes have waited at the same high watermark.
#[derive(Debug, Default)]
pub(crate) struct WriteProgress(Mutex<Option<Wait>>);

#[derive(Clone, Copy, Debug)]
struct Wait {
    high_watermark: Offset,
    since: MonoMillis,
}

impl WriteProgress {
    /// `waiting_at` is the high watermark if writes wait, and `None` otherwise.
    pub(crate) fn note(&self, now: MonoMillis, waiting_at: Option<Offset>) {
        let mut wait = self.0.lock();
        if wait.map(|it| it.high_watermark) != waiting_at {
            *wait = waiting_at.map(|high_watermark| Wait {
                high_watermark,
                since: now,
            });
        }
    }
}

impl Replicas {
    /// The replicas that have had waiting writes for at least `time`, and have committed nothing
    /// meanwhile.
    pub fn stalled_for(&self, time: Duration) -> Vec<Arc<Replica>> {
        // A replica with waiting writes is always scheduled for ISR checks, so idle replicas need
        // no visit.
        let mut replicas = self.schedule.scheduled_replicas(Chore::CheckIsr);
        replicas.retain(|replica| {
            let wait = *replica.published.progress.0.lock();
            wait.is_some_and(|it| replica.clock.mono().since(it.since) >= time)
        });
        replicas
    }
}
