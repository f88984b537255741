//! How long no leader was heard of, and how long that may last.

use std::cmp::Ordering;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::WRITES_PER_ELECTION;
use crate::config::Timing;
use crate::jitter;
use crate::log::SYNC_MAX;

/// Doublings of the pause between elections that nobody won.
const DOUBLINGS_MAX: u32 = 3;

/// Split votes explain this many elections without a leader. After more, some voter is probably slow, and every wait grows.
const ORDINARY_ELECTIONS: u32 = 3;
const SLACK_MAX: Duration = Duration::from_secs(10);

/// What the silence follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Last {
    /// A leader's call, or this node's start.
    Leader,
    /// This node's vote for another. It may win, and its first call takes as long again.
    Vote,
    /// So many attempts in a row, including pre-votes, in which this node was not elected.
    Candidacy(u32),
    /// The refusal of a voter with a longer log, which this node can't win against and would only disturb.
    LongerLog,
    /// The refusal of a voter with a shorter log, which can't win either: it was ahead in its terms, and has said so.
    ShorterLog,
}

#[derive(Clone, Copy, Debug)]
struct Lasting {
    since: Instant,
    last: Last,
}

impl Lasting {
    /// Whether this node has not stood for election since it last heard a leader. Only then does a full disk make it wait
    /// longer: if it did so before each attempt, the others' terms would run ahead, and it may be the only one that can win.
    fn is_before_elections(self) -> bool {
        !matches!(self.last, Last::Candidacy(_) | Last::ShorterLog)
    }

    /// How long it may last. `draw` is between 0 and 1.
    fn limit(self, timing: &Timing, draw: f64) -> Duration {
        // Voters that heard the leader a moment later keep to it for a moment longer.
        let beyond = timing.spread.mul_f64(0.2 + 0.8 * draw);
        match self.last {
            Last::Leader => timing.lease + beyond,
            Last::Vote | Last::LongerLog => (timing.lease + beyond) * 2,
            Last::ShorterLog => timing.spread.mul_f64(0.2 * draw),
            Last::Candidacy(count) => beyond * (1 << count.saturating_sub(1).min(DOUBLINGS_MAX)),
        }
    }
}

impl Last {
    /// The additional wait of a node whose last write took `write`, after so many `elections` that brought no leader.
    fn slack(self, timing: &Timing, write: Duration, elections: u32) -> Duration {
        let for_disks = match self {
            // A leader's heartbeats cover a shorter write.
            Self::Leader => (write * 2).saturating_sub(SYNC_MAX),
            _ => write * WRITES_PER_ELECTION,
        };
        let doublings = elections.checked_sub(ORDINARY_ELECTIONS + 1);
        let grown = doublings.map_or(Duration::ZERO, |it| timing.spread * (1 << it.min(8)));
        (for_disks + grown).min(SLACK_MAX)
    }
}

/// The time since a leader was heard. Clones are the same node's.
#[derive(Clone, Debug)]
pub(crate) struct Silence(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    lasting: Mutex<Lasting>,
    /// Calls of a leader that the engine works on: there is no silence while it is busy with them.
    calls: AtomicUsize,
    /// When a leader last called.
    heard: Mutex<Option<Instant>>,
    /// The elections in which this node has stood or voted since it last had a leader.
    elections: AtomicU32,
    /// The last term in which this node has stood.
    stood_in: AtomicU64,
    /// Whether any member has called this process.
    is_reached: AtomicBool,
    is_leader_lost: watch::Sender<bool>,
}

/// A leader's call that is being answered.
pub(crate) struct Hearing(Silence);

impl Drop for Hearing {
    fn drop(&mut self) {
        self.0.0.calls.fetch_sub(1, Relaxed);
    }
}

impl Silence {
    pub(crate) fn new() -> Self {
        let lasting = Lasting {
            since: Instant::now(),
            last: Last::Leader,
        };
        Self(Arc::new(Shared {
            lasting: Mutex::new(lasting),
            calls: AtomicUsize::new(0),
            heard: Mutex::default(),
            elections: AtomicU32::new(0),
            stood_in: AtomicU64::new(0),
            is_reached: AtomicBool::new(false),
            is_leader_lost: watch::Sender::new(false),
        }))
    }

    /// A leader of this node's term, or a later one, calls.
    pub(crate) fn hear_leader(&self) -> Hearing {
        self.0.calls.fetch_add(1, Relaxed);
        self.has_leader();
        *self.heard() = Some(Instant::now());
        Hearing(self.clone())
    }

    /// This node leads, or hears its leader.
    pub(super) fn has_leader(&self) {
        self.begin_anew();
        self.0.elections.store(0, Relaxed);
        self.0.is_leader_lost.send_if_modified(std::mem::take);
    }

    /// Whether the leader has been silent for too long. The engine still names it, because a pre-vote does not change the term.
    pub(crate) fn leader_lost(&self) -> watch::Receiver<bool> {
        self.0.is_leader_lost.subscribe()
    }

    /// When a leader last called this process.
    pub(crate) fn heard(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.heard.lock()
    }

    pub(crate) fn note_reached(&self) {
        self.0.is_reached.store(true, Relaxed);
    }

    pub(crate) fn is_reached(&self) -> bool {
        self.0.is_reached.load(Relaxed)
    }

    /// As if a leader had just been heard.
    pub(crate) fn begin_anew(&self) {
        self.note(Last::Leader);
    }

    /// This node voted for another one, or will once its lease has ended.
    pub(crate) fn voted(&self) {
        self.0.elections.fetch_add(1, Relaxed);
        self.note(Last::Vote);
    }

    /// A voter refused this node; `log` is how its log compares with the one here.
    pub(crate) fn refused(&self, log: Ordering) {
        match log {
            Ordering::Greater => self.note(Last::LongerLog),
            Ordering::Less => self.note(Last::ShorterLog),
            Ordering::Equal => {}
        }
    }

    /// This node asks a voter for its vote in `term`.
    pub(crate) fn stands_in(&self, term: u64) {
        if self.0.stood_in.fetch_max(term, Relaxed) < term {
            self.0.elections.fetch_add(1, Relaxed);
            self.lasting().since = Instant::now();
        }
    }

    /// This node asks for pre-votes.
    pub(super) fn canvasses(&self) {
        self.0.is_leader_lost.send_replace(true);
        let count = match self.lasting().last {
            Last::Candidacy(count) => count,
            Last::Leader | Last::Vote | Last::LongerLog | Last::ShorterLog => 0,
        };
        self.note(Last::Candidacy(count.saturating_add(1)));
    }

    /// Whether somebody was heard since, or a leader's call is being worked on.
    pub(super) fn has_ended_since(&self, moment: Instant) -> bool {
        self.lasting().since > moment || self.0.calls.load(Relaxed) > 0
    }

    fn note(&self, last: Last) {
        let since = Instant::now();
        *self.lasting() = Lasting { since, last };
    }

    fn lasting(&self) -> MutexGuard<'_, Lasting> {
        let lasting = &self.0.lasting;
        lasting.lock()
    }

    /// Returns once it has lasted too long. The first time it may last longer by what `more` says then.
    /// `write` tells how long the last write to the log took.
    pub(super) async fn too_long(
        &self,
        timing: &Timing,
        more: impl Fn() -> Duration,
        write: impl Fn() -> Duration,
    ) {
        let mut was_late = false;
        loop {
            let lasting = *self.lasting();
            let limit = lasting.limit(timing, jitter::share());
            // What came while this task slept may have ended a while ago: that is not late.
            let mut due = (lasting.since + limit).max(Instant::now());
            sleep_until(due).await;
            let mut longer = lasting
                .last
                .slack(timing, write(), self.0.elections.load(Relaxed));
            if lasting.is_before_elections() {
                longer += more();
            }
            let end = due + longer;
            // In steps, so that a long wait does not outlast the leader that ends it.
            while due < end && self.lasting().since == lasting.since {
                due = end.min(due + timing.lease);
                sleep_until(due).await;
            }
            if self.lasting().since != lasting.since {
                was_late = false;
            } else if self.0.calls.load(Relaxed) > 0 {
                self.begin_anew();
            } else if due.elapsed() > timing.heartbeat && !was_late {
                // This process woke up late: it was stopped or starved, and what the leader said meanwhile may still be
                // unread. If it happens twice in a row, nothing was: then the silence counts.
                was_late = true;
                self.begin_anew();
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
    fn a_silence_is_longer_than_the_lease_and_elections_that_nobody_wins_grow_rare() {
        let timing = Timing::default();
        let since = Instant::now();
        let limit = |last, draw| Lasting { since, last }.limit(&timing, draw);
        assert!(limit(Last::Leader, 0.0) > timing.lease);
        assert!(limit(Last::Leader, 1.0) > limit(Last::Leader, 0.0));
        assert!(limit(Last::Vote, 0.0) > limit(Last::Leader, 1.0));
        for count in 1..=DOUBLINGS_MAX {
            let (before, after) = (Last::Candidacy(count), Last::Candidacy(count + 1));
            assert_eq!(limit(before, 0.5) * 2, limit(after, 0.5));
        }
        let longest = limit(Last::Candidacy(u32::MAX), 1.0);
        assert!(longest < Duration::from_secs(2), "{longest:?}");
    }

    /// With one voter dead, the one with the longest log may be the one without space: nobody else can win.
    #[tokio::test(start_paused = true)]
    async fn who_waits_longer_does_so_once_and_not_between_elections() {
        let (silence, timing) = (Silence::new(), Timing::default());
        let more = Duration::from_secs(4);
        let wait = async || {
            let begin = Instant::now();
            silence.too_long(&timing, || more, Duration::default).await;
            begin.elapsed()
        };
        assert!(wait().await > more);
        silence.canvasses();
        assert!(wait().await < more);
        silence.refused(Ordering::Less);
        assert!(wait().await < timing.lease);
        drop(silence.hear_leader());
        assert!(wait().await > more);
    }

    #[tokio::test(start_paused = true)]
    async fn there_is_no_silence_while_a_leaders_call_is_worked_on() {
        let (silence, timing) = (Silence::new(), Timing::default());
        let call = silence.hear_leader();
        let waited = |within| {
            tokio::time::timeout(
                within,
                silence.too_long(&timing, Duration::default, Duration::default),
            )
        };
        assert!(waited(Duration::from_mins(1)).await.is_err());
        drop(call);
        assert!(waited(Duration::from_secs(1)).await.is_ok());
    }
}
