//! The ledger's rules for the schedule topic. Each of its records is a timer with a key of its own,
//! and is delivered when it is due, unless it was cancelled in time.

use std::collections::{BTreeMap, BTreeSet};

use super::{Fact, Finding, Ledger, Rule, Tick, Truth};

/// The number of a timer, which is also its key.
pub(in crate::fault::lifetime) type TimerId = usize;

#[derive(Clone, Copy, Debug)]
pub(super) struct Timer {
    due_ms: i64,
    sent_at: Tick,
}

/// What an audit has seen of the timers.
#[derive(Debug, Default)]
pub(in crate::fault::lifetime) struct SeenTimers {
    /// Listed before the copies were read.
    pub(in crate::fault::lifetime) waiting: BTreeSet<TimerId>,
    /// For each copy in the target, a time by which it had been delivered.
    pub(in crate::fault::lifetime) copies: BTreeMap<TimerId, Vec<i64>>,
}

impl Ledger {
    pub(in crate::fault::lifetime) fn send_timer(&mut self, due_ms: i64) -> TimerId {
        let id = self.timers.len();
        self.set(Fact::Timer(id), Truth::Maybe);
        self.timers.push(Timer {
            due_ms,
            sent_at: self.now,
        });
        id
    }

    /// A cancellation that is acknowledged too late may win or lose.
    pub(in crate::fault::lifetime) fn acknowledge_cancellation(
        &mut self,
        id: TimerId,
        now_ms: i64,
    ) {
        if now_ms < self.timers[id].due_ms {
            self.set(Fact::Cancelled(id), Truth::Yes);
        }
    }

    /// Says whether the next step may repeat deliveries. Only the timers that are sent after the last
    /// such step must arrive exactly once.
    pub(in crate::fault::lifetime) fn expect_repeats(&mut self, may_repeat: bool) {
        self.calm_since = (!may_repeat).then(|| self.calm_since.unwrap_or(self.now));
    }

    /// The schedule topic and its target were deleted.
    pub(in crate::fault::lifetime) fn forget_timers(&mut self) {
        self.rewind(&(0..=0), |fact| matches!(fact, Fact::Timer(_)));
    }

    /// The target was trimmed, so a timer may have arrived without leaving a copy.
    pub(in crate::fault::lifetime) fn doubt_timers(&mut self) {
        self.rewind(&(0..=self.now), |fact| matches!(fact, Fact::Timer(_)));
    }

    pub(in crate::fault::lifetime) fn judge_timers(
        &self,
        seen: &SeenTimers,
    ) -> Result<(), Finding> {
        for (id, timer) in self.timers.iter().enumerate() {
            let copies = seen.copies.get(&id).map_or(&[][..], Vec::as_slice);
            let is_seen = !copies.is_empty() || seen.waiting.contains(&id);
            let is_calm = self.calm_since.is_some_and(|tick| tick < timer.sent_at);
            let truths = [Fact::Timer(id), Fact::Cancelled(id)].map(|fact| self.truth(fact));
            let (rule, what) = match truths {
                [Truth::No, _] if is_seen => (Rule::CameBack, "was undone, and is back"),
                [_, Truth::Yes] if is_seen => {
                    (Rule::CameBack, "was cancelled in time, and is back")
                }
                [Truth::Yes, Truth::No] if !is_seen => {
                    (Rule::RecordLost, "neither waits nor was delivered")
                }
                _ if copies.iter().any(|at| *at < timer.due_ms) => {
                    (Rule::DeliveredEarly, "was delivered early")
                }
                _ if copies.len() > 1 && is_calm => {
                    (Rule::RecordChanged, "was repeated without a fault")
                }
                _ => continue,
            };
            return Err(rule.broken(format!(
                "timer {id} {what}: {timer:?} has copies from {copies:?}"
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUE_MS: i64 = 100;

    fn with_timer(cancelled_at_ms: Option<i64>) -> Ledger {
        let mut ledger = Ledger::default();
        ledger.expect_repeats(false);
        let id = ledger.send_timer(DUE_MS);
        ledger.set(Fact::Timer(id), Truth::Yes);
        if let Some(now_ms) = cancelled_at_ms {
            ledger.set(Fact::Cancelled(id), Truth::Maybe);
            ledger.acknowledge_cancellation(id, now_ms);
        }
        ledger
    }

    fn verdict(ledger: &Ledger, is_waiting: bool, copies: &[i64]) -> Option<Rule> {
        let seen = SeenTimers {
            waiting: is_waiting.then_some(0).into_iter().collect(),
            copies: [(0, copies.to_vec())].into(),
        };
        ledger.judge_timers(&seen).err().map(|finding| finding.rule)
    }

    #[test]
    fn a_timer_waits_or_arrives_once_and_on_time_unless_it_is_cancelled() {
        for (cancelled_at_ms, is_waiting, copies, rule) in [
            (None, true, &[][..], None),
            (None, false, &[100], None),
            (None, false, &[], Some(Rule::RecordLost)),
            (None, false, &[99], Some(Rule::DeliveredEarly)),
            (None, false, &[100, 101], Some(Rule::RecordChanged)),
            (Some(99), false, &[], None),
            (Some(99), true, &[], Some(Rule::CameBack)),
            (Some(99), false, &[100], Some(Rule::CameBack)),
            (Some(100), false, &[], None),
            (Some(100), false, &[100], None),
        ] {
            let found = verdict(&with_timer(cancelled_at_ms), is_waiting, copies);
            assert_eq!(found, rule, "{cancelled_at_ms:?} {is_waiting} {copies:?}");
        }
    }

    #[test]
    fn a_fault_excuses_repeats_but_no_loss() {
        let mut ledger = with_timer(None);
        ledger.expect_repeats(true);
        ledger.expect_repeats(false);
        assert_eq!(verdict(&ledger, false, &[100, 101]), None);
        assert_eq!(verdict(&ledger, false, &[]), Some(Rule::RecordLost));
    }

    #[test]
    fn a_restore_revives_a_timer_that_was_cancelled_after_the_backup() {
        let mut ledger = with_timer(None);
        let backup = ledger.now()..=ledger.now();
        ledger.acknowledge_cancellation(0, 0);
        ledger.rewind(&backup, |_| true);
        assert_eq!(verdict(&ledger, false, &[]), Some(Rule::RecordLost));
    }
}
