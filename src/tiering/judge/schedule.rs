//! Decides when the periodic backups and sweeps are due.
//!
//! A recorded time that is more than one interval in the future comes from a wrong clock. It is
//! ignored, because it would postpone all further work.

use std::time::Duration;

use ottla_metadata::remote::RemoteStore;
use ottla_storage::time::WallMillis;

/// A scheduled backup waits at most this long for a clock that is in doubt. It waits because a
/// backup that is dated in the future would be mistaken for the newest.
const CLOCK_PATIENCE: Duration = Duration::from_mins(10);

/// Failing backups postpone a sweep for at most this many sweep intervals.
const PUT_OFF_INTERVALS: u32 = 24;

/// Why periodic work does not run now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    Disabled,
    TooEarly,
    ClockInDoubt,
    /// The cluster still copies tiered records from the prefix that it was restored from, so a
    /// backup would be partial.
    Copying,
    /// The metadata may have forgotten objects, so only an operator may sweep.
    Held,
    /// A sweep would delete the uploads of a failed backup, on which the next attempt can build.
    BackupFailed,
}

/// The cluster's backups, as the broker in charge sees them.
#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    pub(crate) now: WallMillis,
    /// `backup.interval.ms`.
    pub(crate) interval: Duration,
    /// `backup.enable`.
    pub(crate) is_enabled: bool,
    /// The moments of the complete backups, oldest first.
    pub(crate) complete: Vec<WallMillis>,
    /// The moment of the newest backup, if it is partial.
    pub(crate) partial: Option<WallMillis>,
    /// Whether the latest attempt has failed or was partial.
    pub(crate) has_failed: bool,
    /// Whether the feature level allows partial backups.
    pub(crate) allows_partial: bool,
    /// This broker's uptime, if the cluster is still copying from the prefix that it was restored
    /// from.
    pub(crate) copying_for: Option<Duration>,
}

impl Schedule {
    /// Decides whether a periodic backup is due. `doubted_for` is the time since the broker last
    /// trusted its clock, or `None` if it trusts the clock now.
    pub(crate) fn judge_backup(&self, doubted_for: Option<Duration>) -> Result<(), Wait> {
        if !self.is_enabled {
            return Err(Wait::Disabled);
        }
        if doubted_for.is_some_and(|it| it < CLOCK_PATIENCE) {
            return Err(Wait::ClockInDoubt);
        }
        let mut moments = self.complete.iter();
        if moments.any(|it| self.is_recent(*it, self.interval)) {
            return Err(Wait::TooEarly);
        }
        match self.copying_for {
            Some(time) if time <= self.interval || !self.allows_partial => Err(Wait::Copying),
            _ => Ok(()),
        }
    }

    /// The cluster keeps trying for a complete backup, but its schedule stores only one partial
    /// backup in each interval.
    pub(crate) fn may_be_partial(&self, is_periodic: bool) -> bool {
        let is_repeated = is_periodic && self.has_partial_within(self.interval);
        self.allows_partial && !is_repeated
    }

    pub(crate) fn judge_sweep(&self, store: &RemoteStore, interval: Duration) -> Result<(), Wait> {
        if store.is_held {
            return Err(Wait::Held);
        }
        let swept_at = WallMillis::from_millis(store.swept_at_ms);
        if self.is_recent(swept_at, interval) {
            return Err(Wait::TooEarly);
        }
        // A partial backup protects the uploads of its attempt.
        let are_uploads_safe = self.has_partial_within(self.interval.saturating_mul(2));
        let deadline = swept_at.saturating_add(interval.saturating_mul(PUT_OFF_INTERVALS));
        let may_wait = self.is_credible(swept_at, interval) && self.now < deadline;
        if self.has_failed && !are_uploads_safe && may_wait {
            return Err(Wait::BackupFailed);
        }
        Ok(())
    }

    fn is_credible(&self, time: WallMillis, interval: Duration) -> bool {
        time <= self.now.saturating_add(interval)
    }

    fn is_recent(&self, time: WallMillis, interval: Duration) -> bool {
        self.is_credible(time, interval) && self.now < time.saturating_add(interval)
    }

    fn has_partial_within(&self, span: Duration) -> bool {
        self.partial.is_some_and(|moment| {
            Duration::from_millis(moment.as_millis().abs_diff(self.now.as_millis())) < span
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 100_000;
    const INTERVAL: Duration = Duration::from_secs(1);

    fn aged(millis: i64) -> WallMillis {
        WallMillis::from_millis(NOW - millis)
    }

    fn schedule() -> Schedule {
        Schedule {
            now: aged(0),
            interval: INTERVAL,
            is_enabled: true,
            complete: Vec::new(),
            partial: None,
            has_failed: false,
            allows_partial: true,
            copying_for: None,
        }
    }

    #[test]
    fn a_backup_is_due_one_interval_after_the_newest_credible_one() {
        let cases: [(&[i64], _); 7] = [
            (&[], Ok(())),
            (&[999], Err(Wait::TooEarly)),
            (&[1000], Ok(())),
            (&[5000, 999], Err(Wait::TooEarly)),
            (&[-1000], Err(Wait::TooEarly)),
            (&[1000, -1001], Ok(())),
            (&[999, -1001], Err(Wait::TooEarly)),
        ];
        for (ages, verdict) in cases {
            let facts = Schedule {
                complete: ages.iter().copied().map(aged).collect(),
                ..schedule()
            };
            assert_eq!(facts.judge_backup(None), verdict, "{ages:?}");
        }
        let disabled = Schedule {
            is_enabled: false,
            ..schedule()
        };
        assert_eq!(disabled.judge_backup(None), Err(Wait::Disabled));
    }

    #[test]
    fn a_backup_waits_a_while_for_the_clock_and_for_inherited_records() {
        let doubted = |time| schedule().judge_backup(Some(time));
        assert_eq!(doubted(Duration::from_secs(599)), Err(Wait::ClockInDoubt));
        assert_eq!(doubted(CLOCK_PATIENCE), Ok(()));
        for (millis, allows_partial, verdict) in [
            (1000, true, Err(Wait::Copying)),
            (1001, true, Ok(())),
            (1001, false, Err(Wait::Copying)),
        ] {
            let facts = Schedule {
                copying_for: Some(Duration::from_millis(millis)),
                allows_partial,
                ..schedule()
            };
            assert_eq!(facts.judge_backup(None), verdict, "{facts:?}");
        }
    }

    #[test]
    fn the_schedule_stores_one_partial_backup_in_each_interval() {
        for (age, is_periodic, allows_partial, expected) in [
            (None, true, true, true),
            (Some(999), true, true, false),
            (Some(1000), true, true, true),
            (Some(-1000), true, true, true),
            (Some(999), false, true, true),
            (None, false, false, false),
        ] {
            let facts = Schedule {
                partial: age.map(aged),
                allows_partial,
                ..schedule()
            };
            assert_eq!(facts.may_be_partial(is_periodic), expected, "{facts:?}");
        }
    }

    #[test]
    fn a_sweep_waits_for_its_interval_for_an_operator_and_for_a_failed_backup() {
        for (swept_age, is_held, has_failed, partial_age, verdict) in [
            (999, false, false, None, Err(Wait::TooEarly)),
            (1000, false, false, None, Ok(())),
            (-1000, false, false, None, Err(Wait::TooEarly)),
            (-1001, false, false, None, Ok(())),
            (50_000, true, false, None, Err(Wait::Held)),
            (23_999, false, true, None, Err(Wait::BackupFailed)),
            (24_000, false, true, None, Ok(())),
            // Failing backups must not postpone sweeps until a date that a wrong clock recorded.
            (-1001, false, true, None, Ok(())),
            (1000, false, true, Some(1999), Ok(())),
            (1000, false, true, Some(2000), Err(Wait::BackupFailed)),
        ] {
            let store = RemoteStore {
                swept_at_ms: NOW - swept_age,
                is_held,
                ..RemoteStore::default()
            };
            let facts = Schedule {
                has_failed,
                partial: partial_age.map(aged),
                ..schedule()
            };
            let found = facts.judge_sweep(&store, INTERVAL);
            assert_eq!(found, verdict, "{facts:?} {store:?}");
        }
    }
}
