//! Pauses of the whole process (SIGSTOP, a suspended machine), after which other brokers may lead what it led. Its threads don't
//! notice by themselves: produces that wait in the sockets would be appended and acknowledged as if nothing had happened.
//!
//! - From a pause on, until the controller has answered a heartbeat that was sent after it and this broker has applied what
//!   the controller knew by then, it does not know whether it still leads: it appends nothing for producers. An answer that
//!   does not show that the controller still is one says nothing.
//! - The first look at the clock after a pause notices it, be it a core's with a request or the regular one.
//! - Nothing else raises doubt. A controller that can't be reached elects nobody, so leaders go on without it.
//! - A machine that sleeps together with its monotonic clock is not noticed.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_storage::time::MonoMillis;
use tokio::sync::watch;

/// The part of a session that a pause may take unnoticed: with a heartbeat before it, and what is left of the
/// session after it, it is too short for a fence.
const SESSION_PART: u32 = 4;
/// Looks in that time.
const LOOKS: u32 = 3;
/// How often a request that waits looks again: a pause that it took for one may be none by the regular look.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// There are no regular looks: the broker has not registered yet, or has stopped.
const NOBODY: u64 = u64::MAX;

/// The shortest pause of a broker that can be fenced after a second of silence.
const BRIEF_PAUSE: Duration = Duration::from_millis(750);

/// So many pauses, counted from the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PauseCount(u64);

/// The pauses of this process.
#[derive(Debug)]
pub struct Pauses {
    pause_min: Duration,
    may_be_fenced_early: AtomicBool,
    /// When the clock was last looked at, in milliseconds.
    looked: AtomicU64,
    noticed: AtomicU64,
    /// Up to which pause the controller was heard of since.
    settled: watch::Sender<u64>,
}

impl Pauses {
    /// None yet, of a broker that is fenced after `session`.
    pub(super) fn new(session: Duration) -> Self {
        Self {
            pause_min: (session / SESSION_PART).max(Duration::from_millis(1)),
            may_be_fenced_early: AtomicBool::new(false),
            looked: AtomicU64::new(NOBODY),
            noticed: AtomicU64::new(0),
            settled: watch::Sender::new(0),
        }
    }

    /// Sets whether the controller may fence this broker before its session ends.
    pub fn expect_early_fence(&self, is_possible: bool) {
        self.may_be_fenced_early
            .store(is_possible, Ordering::Relaxed);
    }

    fn shortest(&self, may_be_fenced_early: bool) -> Duration {
        if may_be_fenced_early {
            self.pause_min.min(BRIEF_PAUSE)
        } else {
            self.pause_min
        }
    }

    /// How often to look.
    pub(super) fn interval(&self, is_clustered: bool) -> Duration {
        (self.shortest(is_clustered) / LOOKS).max(Duration::from_millis(1))
    }

    /// Looks at the clock; whether that was a pause since the last time.
    pub(super) fn look(&self, now: MonoMillis) -> bool {
        let is_pause = self.is_pause(now);
        if is_pause {
            // First: a core that finds the clock looked at must also find that there was a pause.
            self.noticed.fetch_add(1, Ordering::Release);
        }
        self.looked.store(now.as_millis(), Ordering::Release);
        is_pause
    }

    /// Ends the regular looks: from now on nothing counts as a pause.
    pub(super) fn end(&self) {
        self.looked.store(NOBODY, Ordering::Release);
    }

    fn is_pause(&self, now: MonoMillis) -> bool {
        let looked = MonoMillis::from_millis(self.looked.load(Ordering::Acquire));
        now.since(looked) >= self.shortest(self.may_be_fenced_early.load(Ordering::Relaxed))
    }

    /// The pauses that a heartbeat sent now comes after; `None` if there is nothing to settle.
    pub(super) fn unsettled(&self) -> Option<PauseCount> {
        let noticed = self.noticed.load(Ordering::Acquire);
        (noticed > *self.settled.borrow()).then_some(PauseCount(noticed))
    }

    /// What the controller said to such a heartbeat is applied here.
    pub(super) fn settle(&self, PauseCount(upto): PauseCount) {
        self.settled
            .send_modify(|settled| *settled = (*settled).max(upto));
    }

    /// Whether this broker knows what it leads, as far as pauses go.
    pub(crate) fn is_sure(&self, now: MonoMillis) -> bool {
        !self.is_pause(now) && self.unsettled().is_none()
    }

    /// Waits until it knows, at most until `deadline`; whether it does.
    pub(crate) async fn sure(&self, clock: impl Fn() -> MonoMillis, deadline: MonoMillis) -> bool {
        let mut settled = self.settled.subscribe();
        loop {
            let now = clock();
            if self.is_sure(now) {
                return true;
            }
            let patience = deadline.since(now).min(LOOK_AGAIN);
            if patience.is_zero() {
                return false;
            }
            // However that ends: it is looked at again.
            let _ = tokio::time::timeout(patience, settled.changed()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: Duration = Duration::from_millis(400);

    fn at(millis: u64) -> MonoMillis {
        MonoMillis::from_millis(millis)
    }

    #[test]
    fn a_second_is_a_pause_only_for_a_broker_that_may_be_fenced_early() {
        let pauses = Pauses::new(Duration::from_secs(9));
        pauses.look(at(0));
        assert!(!pauses.look(at(1000)));
        pauses.expect_early_fence(true);
        assert!(pauses.look(at(2000)));
    }

    #[test]
    fn who_looks_regularly_has_no_doubt() {
        let pauses = Pauses::new(SESSION);
        assert!(pauses.is_sure(at(5_000)), "there is no life yet");
        for now in (5_000..6_000).step_by(99) {
            assert!(!pauses.look(at(now)));
            assert!(pauses.is_sure(at(now + 99)));
        }
        pauses.end();
        assert!(pauses.is_sure(at(50_000)), "the life is over");
    }

    #[test]
    fn a_core_that_wakes_up_first_is_in_doubt_and_so_is_who_comes_after_the_look() {
        let pauses = Pauses::new(SESSION);
        pauses.look(at(1_000));
        assert!(!pauses.is_sure(at(1_100)));
        assert!(pauses.look(at(1_101)));
        assert!(!pauses.is_sure(at(1_102)));
    }

    #[test]
    fn only_a_heartbeat_that_was_sent_after_the_last_pause_settles_it() {
        let pauses = Pauses::new(SESSION);
        pauses.look(at(1_000));
        assert_eq!(pauses.unsettled(), None);
        pauses.look(at(2_000));
        let first = pauses.unsettled().unwrap();
        pauses.look(at(3_000));
        pauses.settle(first);
        assert!(!pauses.is_sure(at(3_001)));
        let second = pauses.unsettled().unwrap();
        pauses.settle(second);
        pauses.settle(first);
        assert!(pauses.is_sure(at(3_001)));
    }

    #[tokio::test]
    async fn whoever_waits_goes_on_when_it_is_settled_and_not_after_the_deadline() {
        let pauses = Pauses::new(SESSION);
        pauses.look(at(0));
        pauses.look(at(1_000));
        let clock = || at(1_050);
        assert!(!pauses.sure(clock, at(1_050)).await);
        let count = pauses.unsettled().unwrap();
        let settle = async {
            tokio::task::yield_now().await;
            pauses.settle(count);
        };
        let (is_sure, ()) = tokio::join!(pauses.sure(clock, at(9_000)), settle);
        assert!(is_sure);
    }
}
