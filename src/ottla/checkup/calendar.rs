//! Decides by which time this node may delete (decision 0045). Pure.
//!
//! The node carries a *believed* time forward on its monotonic clock. The system's clock has jumped
//! if it leaves that time. It deletes by the earliest of the clocks that may be right, because a
//! clock that is behind cannot delete too early.

use std::time::Duration;

use ottla_storage::time::{MonoMillis, WallMillis};

use crate::telemetry::clock::{Jumps, agree};

/// After this long, a node accepts a new time that no other node confirms or disputes.
pub(super) const WAIT: Duration = Duration::from_mins(10);
/// A longer time since the last run cannot be told from a wrong clock.
const ABSENCE_MAX: Duration = Duration::from_hours(1);

/// Another node's clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) time: WallMillis,
    pub(super) is_steady: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Confirmed,
    /// No other node has compared it lately.
    Uncompared,
    /// The node is alone, and last ran at this time, which is long ago.
    Returned(WallMillis),
    /// The clock has left this time, and nobody has confirmed the new one.
    Jumped(WallMillis),
    /// Other nodes have another time, but no majority agrees on one.
    Disputed,
    /// The majority has this time.
    Overruled(WallMillis),
}

#[derive(Debug)]
pub(super) struct Calendar {
    /// The believed time at which the monotonic clock was zero.
    origin: WallMillis,
    /// The same by the system's clock, at the last look.
    system_origin: WallMillis,
    /// The same by the earliest credible clock, at the last comparison or in the last run.
    earliest_origin: Option<WallMillis>,
    /// When the clock last jumped or was disputed.
    doubted_at: MonoMillis,
    /// A verdict that stays for [`WAIT`] if the node is alone.
    lasting: Option<Verdict>,
    /// The time of the last run, while the clock that this run began with does not fit it.
    unexplained: Option<WallMillis>,
    pub(super) jumps: Jumps,
}

fn origin_of(now: MonoMillis, time: WallMillis) -> WallMillis {
    time.saturating_sub(now.since(MonoMillis::ZERO))
}

/// Whether a node that starts at `time` has no reason to doubt it after a run at `seen`.
fn continues(time: WallMillis, seen: WallMillis) -> bool {
    agree(time, seen) || (seen..=seen.saturating_add(ABSENCE_MAX)).contains(&time)
}

impl Calendar {
    pub(super) fn new(now: MonoMillis, system: WallMillis) -> Self {
        let origin = origin_of(now, system);
        Self {
            origin,
            system_origin: origin,
            earliest_origin: None,
            doubted_at: now,
            lasting: None,
            unexplained: None,
            jumps: Jumps::default(),
        }
    }

    /// Takes over from the last run, whose clock was last confirmed at `seen`.
    pub(super) fn resume(&mut self, now: MonoMillis, seen: WallMillis, jumps: Jumps) {
        let believed = self.believed(now);
        self.jumps = jumps;
        self.earliest_origin = Some(origin_of(now, seen));
        self.unexplained = Some(seen).filter(|seen| !continues(believed, *seen));
        if believed > seen.saturating_add(ABSENCE_MAX) {
            self.jumps.note(seen, believed);
            self.lasting = Some(Verdict::Returned(seen));
        } else if believed < seen && !agree(believed, seen) {
            self.origin = origin_of(now, seen);
        }
    }

    pub(super) fn origin(&self) -> WallMillis {
        self.origin
    }

    fn believed(&self, now: MonoMillis) -> WallMillis {
        self.origin.saturating_add(now.since(MonoMillis::ZERO))
    }

    /// The time that has come by every credible clock. There is none before the first comparison of
    /// a new node.
    pub(super) fn expiry(&self, now: MonoMillis, system: WallMillis) -> Option<WallMillis> {
        let earliest = self
            .earliest_origin?
            .saturating_add(now.since(MonoMillis::ZERO));
        Some(earliest.min(system))
    }

    pub(super) fn is_steady(&self, now: MonoMillis, system: WallMillis) -> bool {
        agree(system, self.believed(now))
    }

    fn believe(&mut self, now: MonoMillis, time: WallMillis) {
        if !self.is_steady(now, time) {
            self.jumps.note(self.believed(now), time);
        }
        self.origin = origin_of(now, time);
    }

    /// `others` has an entry for each other node that should answer.
    pub(super) fn judge(
        &mut self,
        now: MonoMillis,
        system: WallMillis,
        others: &[Option<Reading>],
    ) -> Verdict {
        let origin = origin_of(now, system);
        if !agree(std::mem::replace(&mut self.system_origin, origin), origin) {
            self.doubted_at = now;
        }
        // A single node that has started with a wrong clock accepts a correction at once, as it
        // would after a restart.
        if self
            .unexplained
            .take_if(|seen| others.is_empty() && continues(system, *seen))
            .is_some()
        {
            self.believe(now, system);
            self.lasting = None;
        }
        // A node that doubts its own clock disputes nobody's.
        let readings = others
            .iter()
            .flatten()
            .filter(|it| it.is_steady || agree(it.time, system));
        let half = readings.clone().count().div_ceil(2);
        let (with, against): (Vec<&Reading>, Vec<_>) =
            readings.partition(|it| agree(it.time, system));
        // The time from before a jump counts as this node's vote.
        let own = (!self.is_steady(now, system)).then(|| self.believed(now));
        let votes = |time| {
            against
                .iter()
                .map(|it| it.time)
                .chain(own)
                .filter(|it| agree(*it, time))
                .count()
        };
        if with.len() < half {
            (self.doubted_at, self.lasting) = (now, Some(Verdict::Disputed));
            let times = against.iter().map(|it| it.time);
            let majority = times.clone().find(|it| votes(*it) > half);
            let credible = majority.or_else(|| times.chain(own).min());
            self.earliest_origin = credible.map(|time| origin_of(now, time.min(system)));
            let Some(time) = majority else {
                return Verdict::Disputed;
            };
            self.believe(now, time);
            return Verdict::Overruled(time);
        }
        let has_waited = now.since(self.doubted_at) >= WAIT;
        let is_uncompared = with.is_empty() && !others.is_empty();
        if let Some(before) = own
            && !with.iter().any(|it| it.is_steady)
            && (is_uncompared || !has_waited)
        {
            return Verdict::Jumped(before);
        }
        self.believe(now, system);
        if is_uncompared {
            return Verdict::Uncompared;
        }
        self.unexplained.take_if(|_| has_waited);
        self.lasting.take_if(|_| has_waited || !with.is_empty());
        if self.lasting.is_none() {
            self.earliest_origin = Some(origin);
        }
        self.lasting.unwrap_or(Verdict::Confirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    fn time(minute: u32, days_ahead: i64) -> WallMillis {
        WallMillis::from_millis((20_000 + days_ahead) * DAY + i64::from(minute) * 60_000)
    }

    fn booted(days_ahead: i64) -> Calendar {
        Calendar::new(MonoMillis::ZERO, time(0, days_ahead))
    }

    /// Each clock is given by the days that it is ahead, and the others also by whether they are
    /// steady.
    fn judge(
        calendar: &mut Calendar,
        minute: u32,
        own: i64,
        others: &[Option<(i64, bool)>],
    ) -> Verdict {
        let others = others.iter().map(|it| {
            it.map(|(days, is_steady)| Reading {
                time: time(minute, days),
                is_steady,
            })
        });
        calendar.judge(
            MonoMillis::from_millis(u64::from(minute) * 60_000),
            time(minute, own),
            &others.collect::<Vec<_>>(),
        )
    }

    const RIGHT: Option<(i64, bool)> = Some((0, true));

    #[test]
    fn the_majority_overrules_a_wrong_clock_for_as_long_as_it_is_wrong() {
        for (at_boot, wrong) in [(0, 365), (0, -365), (365, 365), (-365, -365)] {
            let calendar = &mut booted(at_boot);
            assert_eq!(
                judge(calendar, 0, at_boot, &[None, None]),
                Verdict::Uncompared
            );
            assert_eq!(
                judge(calendar, 1, wrong, &[RIGHT, RIGHT]),
                Verdict::Overruled(time(1, 0))
            );
            assert_eq!(
                judge(calendar, 60, wrong, &[RIGHT, None]),
                Verdict::Overruled(time(60, 0))
            );
            assert_eq!(
                judge(calendar, 120, wrong, &[None, None]),
                Verdict::Jumped(time(120, 0))
            );
            assert_eq!(judge(calendar, 121, 0, &[RIGHT, None]), Verdict::Confirmed);
        }
    }

    /// N2. A clock that was a minute behind stopped all retention on its node, and so did an outage
    /// of the other nodes.
    #[test]
    fn a_node_deletes_by_the_earliest_credible_clock() {
        let other = |days_ahead| Some((days_ahead, true));
        // The node's own clock and the others', in days ahead, and the clock by which it deletes.
        for (own, others, expected) in [
            (-1, &[RIGHT, RIGHT][..], -1),
            (1, &[RIGHT, RIGHT], 0),
            (0, &[other(-1), RIGHT], 0),
            (0, &[other(-1), None], -1),
            (0, &[other(1), None], 0),
            (0, &[None, None], 0),
            (1, &[None, None], 0),
            (1, &[], 0),
            (-1, &[], -1),
            (1, &[Some((1, false)); 2], 0),
        ] {
            let calendar = &mut booted(0);
            judge(calendar, 0, 0, &[RIGHT, RIGHT]);
            judge(calendar, 1, own, others);
            // The verdict outlasts the nodes that it was reached with.
            judge(calendar, 2, own, &[None, None]);
            let expiry = calendar.expiry(MonoMillis::from_millis(120_000), time(2, own));
            assert_eq!(expiry, Some(time(2, expected)), "{own} {others:?}");
        }
    }

    #[test]
    fn a_clock_that_nobody_has_confirmed_deletes_only_by_the_time_of_the_last_run() {
        let calendar = &mut booted(365);
        let minute = MonoMillis::from_millis(60_000);
        judge(calendar, 1, 365, &[None, None]);
        assert_eq!(calendar.expiry(minute, time(1, 365)), None);
        calendar.resume(MonoMillis::ZERO, time(0, 0), Jumps::default());
        judge(calendar, 1, 365, &[]);
        assert_eq!(calendar.expiry(minute, time(1, 365)), Some(time(1, 0)));
    }

    #[test]
    fn one_wrong_clock_holds_back_only_a_node_that_has_no_other_to_compare_with() {
        let calendar = &mut booted(0);
        let wrong = Some((365, true));
        assert_eq!(judge(calendar, 0, 0, &[wrong, RIGHT]), Verdict::Confirmed);
        assert_eq!(judge(calendar, 1, 0, &[wrong, None]), Verdict::Disputed);
        assert_eq!(judge(calendar, 2, 0, &[]), Verdict::Disputed);
        assert_eq!(judge(calendar, 11, 0, &[]), Verdict::Confirmed);
    }

    #[test]
    fn a_jump_that_nobody_disputes_is_accepted_after_the_wait_and_never_ages_a_backup() {
        for others in [&[][..], &[Some((365, false)); 2]] {
            let calendar = &mut booted(0);
            assert_eq!(judge(calendar, 1, 365, others), Verdict::Jumped(time(1, 0)));
            assert_eq!(
                judge(calendar, 10, 365, others),
                Verdict::Jumped(time(10, 0))
            );
            assert_eq!(judge(calendar, 11, 365, others), Verdict::Confirmed);
            assert_eq!(
                calendar
                    .jumps
                    .rewind(time(11, 365), Duration::from_hours(24)),
                time(11, -1)
            );
        }
    }

    #[test]
    fn a_single_node_that_boots_with_a_wrong_clock_accepts_the_correction() {
        for wrong in [365, -365] {
            let calendar = &mut booted(wrong);
            calendar.resume(
                MonoMillis::ZERO,
                time(0, 0).saturating_sub(Duration::from_mins(5)),
                Jumps::default(),
            );
            assert_ne!(judge(calendar, 1, wrong, &[]), Verdict::Confirmed);
            assert_ne!(judge(calendar, 2, 7, &[]), Verdict::Confirmed);
            assert_eq!(judge(calendar, 3, 0, &[]), Verdict::Confirmed);
        }
    }

    #[test]
    fn a_single_node_that_boots_much_later_waits_too() {
        let calendar = &mut booted(365);
        calendar.resume(MonoMillis::ZERO, time(0, 0), Jumps::default());
        assert_eq!(judge(calendar, 9, 365, &[]), Verdict::Returned(time(0, 0)));
        assert_eq!(judge(calendar, 10, 365, &[]), Verdict::Confirmed);
        assert_eq!(
            calendar
                .jumps
                .rewind(time(10, 365), Duration::from_hours(24)),
            time(10, -1)
        );
    }
}
