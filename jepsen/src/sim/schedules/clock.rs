//! The calendar of one node, as `telemetry::clock` presents it after the node's checkups.

use ottla_storage::time::WallMillis;

/// The true time at which a history begins.
const START_MS: i64 = 1_800_000_000_000;

pub(super) fn true_time(now: u64) -> i64 {
    START_MS + now.cast_signed()
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    /// An error that is too small for the node to notice.
    pub(super) skew_ms: i64,
    /// A jump that the node has noticed.
    pub(super) jump_ms: i64,
    /// Nobody has confirmed a later time.
    pub(super) stopped_at: Option<i64>,
}

impl Clock {
    pub(super) const fn mend(&mut self) {
        self.skew_ms = 0;
        self.jump_ms = 0;
        self.stopped_at = None;
    }

    pub(super) const fn is_right(&self) -> bool {
        self.skew_ms == 0 && self.jump_ms == 0 && self.stopped_at.is_none()
    }

    /// The time that the node believes, if it has no reason for doubt.
    pub(super) fn trusted(&self, now: u64) -> Option<WallMillis> {
        (self.jump_ms == 0).then(|| self.wall(now))
    }

    pub(super) fn wall(&self, now: u64) -> WallMillis {
        WallMillis::from_millis(true_time(now) + self.skew_ms + self.jump_ms.max(0))
    }

    pub(super) fn expiry(&self, now: u64) -> WallMillis {
        let time = true_time(now) + self.skew_ms + self.jump_ms.min(0);
        WallMillis::from_millis(time.min(self.stopped_at.unwrap_or(i64::MAX)))
    }
}
