//! Decides whether a broker can still trust that it leads its partitions, from its contact with other nodes (decision 0016).
//!
//! - A broker's metadata are *outdated* if another node has shown that they no longer advance, or that the broker has been fenced
//!   in a newer version. The broker then rejects writes and does not serve committed offsets (invariant N1).
//! - A broker that merely cannot reach the controller keeps serving.
//! - If the whole process was paused, the broker would handle the requests in its sockets before learning that it was replaced.
//!   They therefore wait briefly for the controller's next answer. A pause is detected as a gap between regular readings of the
//!   monotonic clock, so a suspension that also stops that clock goes unnoticed.

mod staleness;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_metadata::ImageVersion;
use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;

use staleness::Staleness;

/// A gap of `session / PAUSE_SESSION_DIVISOR` between two clock readings counts as a pause. A shorter gap cannot make the session expire.
const PAUSE_SESSION_DIVISOR: u32 = 4;
/// How many times the clock is read within the shortest gap that counts as a pause.
const TICKS_PER_PAUSE: u32 = 3;
/// After the whole process was paused, requests wait at most this long for the controller to answer a heartbeat.
const WAKE_WAIT: Duration = Duration::from_secs(3);
/// How often a waiting request checks again.
const WAKE_POLL: Duration = Duration::from_millis(10);

/// An optional time that the data cores read without a lock.
#[derive(Debug)]
struct AtomicTime(AtomicU64);

impl AtomicTime {
    const NONE: u64 = u64::MAX;

    const fn none() -> Self {
        Self(AtomicU64::new(Self::NONE))
    }

    fn get(&self) -> Option<MonoMillis> {
        let millis = self.0.load(Ordering::Acquire);
        (millis != Self::NONE).then(|| MonoMillis::from_millis(millis))
    }

    fn set(&self, at: Option<MonoMillis>) {
        let millis = at.map_or(Self::NONE, MonoMillis::as_millis);
        self.0.store(millis, Ordering::Release);
    }
}

/// The state of this broker's contact with the controller and the other nodes.
#[derive(Debug)]
pub struct Contact {
    session: Duration,
    /// The send time of the last heartbeat whose answer showed this broker as unfenced.
    heard: AtomicTime,
    /// The last regular clock reading. It is unset before the broker starts and after it has stopped.
    last_tick: AtomicTime,
    /// When the process last resumed from a pause. It is cleared once the controller answers a heartbeat sent after that.
    resumed_at: AtomicTime,
    staleness: Mutex<Staleness>,
    /// This flag and the next copy the results of `staleness`, so that they can be read without its lock.
    is_stale: AtomicBool,
    is_replaced: AtomicBool,
}

impl Contact {
    /// The initial state. `session` is the time without heartbeats after which the controller fences a broker.
    pub(super) fn new(session: Duration) -> Self {
        Self {
            session,
            heard: AtomicTime::none(),
            last_tick: AtomicTime::none(),
            resumed_at: AtomicTime::none(),
            staleness: Mutex::default(),
            is_stale: AtomicBool::new(false),
            is_replaced: AtomicBool::new(false),
        }
    }

    /// Records that the controller has answered the heartbeat sent at `sent`, and that the broker is not fenced.
    pub(super) fn record_heartbeat_answer(&self, sent: MonoMillis) {
        self.heard.set(Some(sent));
    }

    /// Whether the controller has answered a heartbeat within the session timeout. Also `true` before the first answer.
    pub(super) fn has_controller(&self, now: MonoMillis) -> bool {
        let heard = self.heard.get();
        heard.is_none_or(|sent| now.since(sent) < self.session)
    }

    /// Whether the controller's answers show that this broker's metadata no longer advance. This is reported to the operator.
    pub fn is_stale(&self) -> bool {
        self.is_stale.load(Ordering::Relaxed)
    }

    /// Whether another node has said that this broker is fenced, and its own metadata do not show that yet.
    pub(super) fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Relaxed)
    }

    /// Whether this broker must not act on its metadata.
    pub(super) fn is_outdated(&self) -> bool {
        self.is_stale() || self.is_replaced()
    }

    /// Sets whether this node is *deaf*: other nodes answer its calls, but none of their calls reach it.
    pub fn set_deaf(&self, is_deaf: bool) {
        self.update_staleness(|staleness| staleness.set_deaf(is_deaf));
    }

    /// Records that the metadata of `version` have been applied to the broker's replicas.
    pub(super) fn applied(&self, version: ImageVersion) {
        self.update_staleness(|staleness| staleness.applied(version));
    }

    /// Compares this broker's metadata version with the one in the controller's answer to a heartbeat.
    pub(super) fn compare(&self, now: MonoMillis, own: ImageVersion, controllers: ImageVersion) {
        self.update_staleness(|staleness| staleness.compare(now, own, controllers));
    }

    /// Records that another node sees this broker as fenced in the metadata of `version`.
    pub(super) fn fenced_in(&self, version: ImageVersion) {
        self.update_staleness(|staleness| staleness.fenced_in(version));
    }

    fn update_staleness(&self, fact: impl FnOnce(&mut Staleness)) {
        let mut staleness = self.staleness.lock();
        fact(&mut staleness);
        self.is_stale.store(staleness.is_stale(), Ordering::Relaxed);
        self.is_replaced
            .store(staleness.is_replaced(), Ordering::Relaxed);
    }

    fn shortest_pause(&self) -> Duration {
        (self.session / PAUSE_SESSION_DIVISOR).max(Duration::from_millis(1))
    }

    /// How often [`Self::record_tick`] must be called.
    pub(super) fn tick_interval(&self) -> Duration {
        (self.shortest_pause() / TICKS_PER_PAUSE).max(Duration::from_millis(1))
    }

    /// Records a regular clock reading, and returns whether the process was paused since the previous one.
    pub(super) fn record_tick(&self, now: MonoMillis) -> bool {
        let is_pause = self.is_pause(now);
        if is_pause {
            // Set `resumed_at` before `last_tick`, so that a core that sees the new reading also sees the pause.
            self.resumed_at.set(Some(now));
        }
        self.last_tick.set(Some(now));
        is_pause
    }

    /// Turns off the detection of pauses, because the regular clock readings stop.
    pub(super) fn stop_pause_detection(&self) {
        self.last_tick.set(None);
    }

    fn is_pause(&self, now: MonoMillis) -> bool {
        let looked = self.last_tick.get();
        looked.is_some_and(|at| now.since(at) >= self.shortest_pause())
    }

    /// Records that the broker has applied all metadata that the controller had when it answered the heartbeat sent at `sent`.
    pub(super) fn caught_up(&self, sent: MonoMillis) {
        if self.resumed_at.get().is_some_and(|woke| woke <= sent) {
            self.resumed_at.set(None);
        }
    }

    /// Whether the process was paused a moment ago, and has not heard from the controller since.
    pub(super) fn is_waking(&self, now: MonoMillis) -> bool {
        let is_recent = |woke| now.since(woke) < WAKE_WAIT;
        self.is_pause(now) || self.resumed_at.get().is_some_and(is_recent)
    }

    /// If the process has just resumed from a pause, waits until it has heard from the controller, for at most [`WAKE_WAIT`].
    pub(super) async fn wait_after_pause(&self) {
        let start = clock::mono();
        let mut now = start;
        while self.is_waking(now) && now.since(start) < WAKE_WAIT {
            tokio::time::sleep(WAKE_POLL).await;
            now = clock::mono();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Contact {
        pub(crate) fn pretend_pause(&self, woke: MonoMillis) {
            self.resumed_at.set(Some(woke));
        }
    }

    fn at(millis: u64) -> MonoMillis {
        MonoMillis::from_millis(millis)
    }

    fn contact() -> Contact {
        Contact::new(Duration::from_secs(8))
    }

    #[test]
    fn contact_lasts_for_a_session_from_the_heartbeat_that_was_answered() {
        let contact = contact();
        assert!(contact.has_controller(at(100_000)));
        contact.record_heartbeat_answer(at(100_000));
        assert!(contact.has_controller(at(107_999)));
        assert!(!contact.has_controller(at(108_000)));
        assert!(!contact.is_stale());
    }

    #[test]
    fn only_a_long_gap_between_clock_readings_is_a_pause() {
        let contact = contact();
        assert!(!contact.is_waking(at(5_000)), "the broker has not started");
        assert!(!contact.record_tick(at(5_000)));
        assert!(!contact.record_tick(at(6_999)));
        assert!(!contact.is_waking(at(8_998)));
        assert!(contact.is_waking(at(8_999)), "a core may wake up first");
        contact.stop_pause_detection();
        assert!(!contact.is_waking(at(50_000)), "the broker has stopped");
    }

    #[test]
    fn only_a_heartbeat_that_was_sent_after_the_pause_ends_the_wait_early() {
        let contact = contact();
        contact.record_tick(at(1_000));
        assert!(contact.record_tick(at(9_000)));
        contact.caught_up(at(1_000));
        assert!(contact.is_waking(at(9_001)));
        contact.caught_up(at(9_000));
        assert!(!contact.is_waking(at(9_001)));
    }

    /// Regression: a broker that was paused and then found no controller never acknowledged a write again.
    #[test]
    fn the_wait_after_a_pause_ends_without_a_controller() {
        let contact = contact();
        for now in [1_000, 9_000, 10_000, 11_000] {
            contact.record_tick(at(now));
        }
        assert!(contact.is_waking(at(11_999)));
        assert!(!contact.is_waking(at(12_000)));
    }
}
