//! The election timer. It measures the *silence*, which is the time since this node last heard from
//! a leader or took part in an election. The timeout depends on the last such event and on the
//! speed of the disk.

use std::cmp::Ordering;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::DISK_WRITES_PER_ELECTION;
use crate::config::Timing;
use crate::jitter;
use crate::log::WRITE_TIME_MAX;

/// The maximum number of times that the backoff between failed elections doubles.
const BACKOFF_DOUBLINGS_MAX: u32 = 3;

/// After this many consecutive failed elections, each further failure lengthens the election
/// timeout. The first few failures are probably split votes, but more suggest that a voter is slow.
const FAILED_ELECTIONS_BEFORE_EXTRA_TIMEOUT: u32 = 3;
const EXTRA_TIMEOUT_MAX: Duration = Duration::from_secs(10);

/// The event that last restarted the election timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RestartCause {
    /// A leader called this node. `ElectionTimer::new` and `ElectionTimer::restart` also use this
    /// value.
    Leader,
    /// This node voted for another candidate, or refused its vote only because the leader lease had
    /// not expired. This node then waits twice as long before it starts an election, so that the
    /// candidate has time to win.
    Vote,
    /// This node tried to get elected. The value counts its consecutive attempts, including
    /// pre-votes.
    Candidacy(u32),
    /// A voter with a longer log refused to vote for this node. This node waits twice as long, so
    /// that the voter can be elected first.
    LongerLog,
    /// A voter refused to vote for this node although the voter's log is shorter. That can happen
    /// if the voter's term is higher. The longer log makes this node the better candidate, so it
    /// retries soon.
    ShorterLog,
}

#[derive(Clone, Copy, Debug)]
struct TimerState {
    since: Instant,
    last: RestartCause,
}

impl TimerState {
    /// Whether this node's next attempt to get elected is a first attempt rather than a retry.
    ///
    /// A node that is leaving or has a full disk delays its first attempt, but not its retries. If
    /// it delayed those too, its term would always lag behind the other voters' terms, and it would
    /// lose even when no other node can win.
    fn is_first_election_attempt(self) -> bool {
        !matches!(
            self.last,
            RestartCause::Candidacy(_) | RestartCause::ShorterLog
        )
    }

    /// Returns the election timeout without any extra delays. `draw` is a random number between 0
    /// and 1.
    fn base_timeout(self, timing: &Timing, draw: f64) -> Duration {
        // Wait at least 20 % of `spread` beyond the lease. Other voters may have heard the leader
        // slightly later than this node, and they refuse to vote until their own leases expire.
        let beyond = timing.spread.mul_f64(0.2 + 0.8 * draw);
        match self.last {
            RestartCause::Leader => timing.lease + beyond,
            RestartCause::Vote | RestartCause::LongerLog => (timing.lease + beyond) * 2,
            RestartCause::ShorterLog => timing.spread.mul_f64(0.2 * draw),
            RestartCause::Candidacy(count) => {
                beyond * (1 << count.saturating_sub(1).min(BACKOFF_DOUBLINGS_MAX))
            }
        }
    }
}

impl RestartCause {
    /// Returns the extra timeout that allows for slow disks. `write` is the duration of this node's
    /// last write, and `elections` is the number of failed elections.
    fn extra_timeout_for_slow_disks(
        self,
        timing: &Timing,
        write: Duration,
        elections: u32,
    ) -> Duration {
        let for_disks = match self {
            // Once a leader's write has lasted `WRITE_TIME_MAX`, the leader sends no heartbeats
            // until the write ends. Extend the timeout by the length of that silence, assuming that
            // the leader's writes take twice as long as this node's.
            Self::Leader => (write * 2).saturating_sub(WRITE_TIME_MAX),
            _ => write * DISK_WRITES_PER_ELECTION,
        };
        let doublings = elections.checked_sub(FAILED_ELECTIONS_BEFORE_EXTRA_TIMEOUT + 1);
        let grown = doublings.map_or(Duration::ZERO, |it| timing.spread * (1 << it.min(8)));
        (for_disks + grown).min(EXTRA_TIMEOUT_MAX)
    }
}

/// A node's election timer. Clones share the same state.
#[derive(Clone, Debug)]
pub(crate) struct ElectionTimer(Arc<SharedTimer>);

#[derive(Debug)]
struct SharedTimer {
    state: Mutex<TimerState>,
    /// The number of calls from a leader that openraft is processing. The election timer cannot
    /// expire while this number is above zero.
    calls: AtomicUsize,
    /// When this node last received a request from a Raft leader.
    last_leader_call: Mutex<Option<Instant>>,
    /// The number of elections that this node has taken part in, as a candidate or as a voter,
    /// since it last had a leader.
    elections: AtomicU32,
    /// The last term in which this node was a candidate.
    last_candidacy_term: AtomicU64,
    /// Whether another node of this cluster has contacted this process.
    was_called_by_member: AtomicBool,
    is_leader_lost: watch::Sender<bool>,
}

/// A guard that keeps the election timer from expiring while this node handles a call from the
/// leader.
pub(crate) struct TimerSuspensionGuard(ElectionTimer);

impl Drop for TimerSuspensionGuard {
    fn drop(&mut self) {
        self.0.0.calls.fetch_sub(1, Relaxed);
    }
}

impl ElectionTimer {
    pub(crate) fn new() -> Self {
        let state = TimerState {
            since: Instant::now(),
            last: RestartCause::Leader,
        };
        Self(Arc::new(SharedTimer {
            state: Mutex::new(state),
            calls: AtomicUsize::new(0),
            last_leader_call: Mutex::default(),
            elections: AtomicU32::new(0),
            last_candidacy_term: AtomicU64::new(0),
            was_called_by_member: AtomicBool::new(false),
            is_leader_lost: watch::Sender::new(false),
        }))
    }

    /// Records a call from a leader whose term is at least this node's term. The timer cannot
    /// expire until the returned guard is dropped.
    pub(crate) fn suspend_during_leader_call(&self) -> TimerSuspensionGuard {
        self.0.calls.fetch_add(1, Relaxed);
        self.note_leader_alive();
        *self.lock_last_leader_call_time() = Some(Instant::now());
        TimerSuspensionGuard(self.clone())
    }

    /// Resets the timer and the count of failed elections, because this node is the leader or has
    /// heard from the leader.
    pub(super) fn note_leader_alive(&self) {
        self.restart();
        self.0.elections.store(0, Relaxed);
        self.0.is_leader_lost.send_if_modified(std::mem::take);
    }

    /// Returns a watch that is true from the start of a pre-vote until this node leads or hears
    /// from a leader. openraft keeps reporting the old leader during a pre-vote, because the term
    /// has not changed.
    pub(crate) fn watch_leader_lost(&self) -> watch::Receiver<bool> {
        self.0.is_leader_lost.subscribe()
    }

    /// Locks and returns the time at which a leader last called this process.
    pub(crate) fn lock_last_leader_call_time(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.last_leader_call.lock()
    }

    pub(crate) fn record_rpc_from_member(&self) {
        self.0.was_called_by_member.store(true, Relaxed);
    }

    pub(crate) fn was_called_by_member(&self) -> bool {
        self.0.was_called_by_member.load(Relaxed)
    }

    /// Restarts the timer, as if a leader had just called.
    pub(crate) fn restart(&self) {
        self.restart_with_cause(RestartCause::Leader);
    }

    /// Postpones this node's own candidacy, so that it does not split the vote. Called when this
    /// node has voted for another candidate, or would have done so if the leader lease had expired.
    pub(crate) fn defer_to_other_candidate(&self) {
        self.0.elections.fetch_add(1, Relaxed);
        self.restart_with_cause(RestartCause::Vote);
    }

    /// Records that a voter has refused to vote for this node. `log` compares the two logs, and is
    /// `Greater` if the voter's log is ahead.
    pub(crate) fn note_vote_refused(&self, log: Ordering) {
        match log {
            Ordering::Greater => self.restart_with_cause(RestartCause::LongerLog),
            Ordering::Less => self.restart_with_cause(RestartCause::ShorterLog),
            Ordering::Equal => {}
        }
    }

    /// Records that this node is requesting votes in `term`. The first call for a term counts one
    /// election and restarts the timer.
    pub(crate) fn record_candidacy_in_term(&self, term: u64) {
        if self.0.last_candidacy_term.fetch_max(term, Relaxed) < term {
            self.0.elections.fetch_add(1, Relaxed);
            self.lock_state().since = Instant::now();
        }
    }

    /// Records that this node is starting a pre-vote.
    pub(super) fn note_pre_vote_started(&self) {
        self.0.is_leader_lost.send_replace(true);
        let count = match self.lock_state().last {
            RestartCause::Candidacy(count) => count,
            RestartCause::Leader
            | RestartCause::Vote
            | RestartCause::LongerLog
            | RestartCause::ShorterLog => 0,
        };
        self.restart_with_cause(RestartCause::Candidacy(count.saturating_add(1)));
    }

    /// Whether the timer was restarted after `moment`, or a call from a leader is in progress.
    pub(super) fn is_suspended_or_restarted_since(&self, moment: Instant) -> bool {
        self.lock_state().since > moment || self.0.calls.load(Relaxed) > 0
    }

    fn restart_with_cause(&self, last: RestartCause) {
        let since = Instant::now();
        *self.lock_state() = TimerState { since, last };
    }

    fn lock_state(&self) -> MutexGuard<'_, TimerState> {
        let state = &self.0.state;
        state.lock()
    }

    /// Waits until the election timeout expires. `more` returns an extra delay, which is skipped
    /// when this node retries an election. `write` returns the duration of the last write to the
    /// log.
    pub(super) async fn wait_for_timeout(
        &self,
        timing: &Timing,
        more: impl Fn() -> Duration,
        write: impl Fn() -> Duration,
    ) {
        let mut was_late = false;
        loop {
            let state = *self.lock_state();
            let limit = state.base_timeout(timing, jitter::random_fraction());
            // Never set `due` in the past. The code below treats a wake-up long after `due` as a
            // sign that the process was suspended. But the deadline may also have passed simply
            // because the timer was restarted while this loop was asleep.
            let mut due = (state.since + limit).max(Instant::now());
            sleep_until(due).await;
            let mut longer = state.last.extra_timeout_for_slow_disks(
                timing,
                write(),
                self.0.elections.load(Relaxed),
            );
            if state.is_first_election_attempt() {
                longer += more();
            }
            let end = due + longer;
            // Sleep in steps, so that a restart of the timer cuts a long wait short.
            while due < end && self.lock_state().since == state.since {
                due = end.min(due + timing.lease);
                sleep_until(due).await;
            }
            if self.lock_state().since != state.since {
                was_late = false;
            } else if self.0.calls.load(Relaxed) > 0 {
                self.restart();
            } else if due.elapsed() > timing.heartbeat && !was_late {
                // This process woke up late because it was suspended or starved, so calls from the
                // leader may still be unread. Wait for one more timeout before starting an
                // election.
                was_late = true;
                self.restart();
            } else {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_exceeds_the_lease_and_backs_off_after_failed_elections() {
        let timing = Timing::default();
        let since = Instant::now();
        let limit = |last, draw| TimerState { since, last }.base_timeout(&timing, draw);
        assert!(limit(RestartCause::Leader, 0.0) > timing.lease);
        assert!(limit(RestartCause::Leader, 1.0) > limit(RestartCause::Leader, 0.0));
        assert!(limit(RestartCause::Vote, 0.0) > limit(RestartCause::Leader, 1.0));
        for count in 1..=BACKOFF_DOUBLINGS_MAX {
            let before = RestartCause::Candidacy(count);
            let after = RestartCause::Candidacy(count + 1);
            assert_eq!(limit(before, 0.5) * 2, limit(after, 0.5));
        }
        let longest = limit(RestartCause::Candidacy(u32::MAX), 1.0);
        assert!(longest < Duration::from_secs(2), "{longest:?}");
    }

    /// A node with a full disk waits for an extra delay before its first election attempt, but not
    /// before its retries. It may have the longest log, and so be the only node that can win.
    #[tokio::test(start_paused = true)]
    async fn a_node_unfit_to_lead_delays_only_its_first_candidacy() {
        let timer = ElectionTimer::new();
        let timing = Timing::default();
        let more = Duration::from_secs(4);
        let wait = async || {
            let begin = Instant::now();
            timer
                .wait_for_timeout(&timing, || more, Duration::default)
                .await;
            begin.elapsed()
        };
        assert!(wait().await > more);
        timer.note_pre_vote_started();
        assert!(wait().await < more);
        timer.note_vote_refused(Ordering::Less);
        assert!(wait().await < timing.lease);
        drop(timer.suspend_during_leader_call());
        assert!(wait().await > more);
    }

    #[tokio::test(start_paused = true)]
    async fn the_timer_does_not_expire_during_a_leaders_call() {
        let timer = ElectionTimer::new();
        let timing = Timing::default();
        let call = timer.suspend_during_leader_call();
        let waited = |within| {
            tokio::time::timeout(
                within,
                timer.wait_for_timeout(&timing, Duration::default, Duration::default),
            )
        };
        assert!(waited(Duration::from_mins(1)).await.is_err());
        drop(call);
        assert!(waited(Duration::from_secs(1)).await.is_ok());
    }
}
