//! Decides when a leader commits its progress.
//!
//! - One commit is in flight at a time, so a leader's commits arrive in order.
//! - A leader commits an open progress as soon as it has loaded one, and delivers nothing before that
//!   is stored. It closes the progress when it stops. Its successor waits for that, so a handover
//!   repeats no record.

use std::time::Duration;

use ottla_storage::time::MonoMillis;

use crate::progress::Progress;

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Commits {
    /// The last commit that was acknowledged. The default is closed.
    stored: Progress,
    in_flight: Option<Progress>,
    next_at: MonoMillis,
}

impl Commits {
    pub(super) const fn is_open(&self) -> bool {
        self.stored.is_open
    }

    pub(super) const fn is_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// When `progress` is to be committed, if it has to be.
    pub(super) fn next_at(&self, progress: &Progress) -> Option<MonoMillis> {
        (*progress != self.stored && !self.is_in_flight()).then_some(self.next_at)
    }

    pub(super) fn begin(&mut self, now: MonoMillis, progress: Progress) {
        self.in_flight = Some(progress);
        self.next_at = now.saturating_add(INTERVAL);
    }

    /// Takes the acknowledgement of the commit in flight, and returns what is stored now.
    pub(super) fn acknowledge(&mut self) -> &Progress {
        if let Some(progress) = self.in_flight.take() {
            self.stored = progress;
        }
        &self.stored
    }
}
