//! Decides whether a broker may still assume that it leads its partitions, based on what it hears
//! from other nodes (decision 0016).
//!
//! - A broker with *outdated* metadata refuses writes and does not serve committed offsets
//!   (invariant N1).
//! - The metadata are outdated if the controller's answers show that the broker no longer receives
//!   metadata changes. They are also outdated if another node has newer metadata in which the
//!   broker is fenced. [`crate::control::deposed`] then tells the leaders.
//! - A broker that merely cannot reach the controller keeps serving.
//! - While the whole process is paused, its partitions may get new leaders. After a pause, requests
//!   therefore wait briefly for the controller's next answer.
//! - The broker detects a pause as a gap between regular readings of the monotonic clock. It cannot
//!   detect a suspension that also stops that clock.

mod staleness;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_metadata::ImageVersion;
use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;

use staleness::Staleness;

/// The broker reads the clock periodically to detect that its process was paused. It assumes a
/// pause if the gap between two readings is at least the session timeout divided by this number.
/// Shorter gaps are unlikely to make the broker's session expire.
const SESSION_TIMEOUT_TO_PAUSE_THRESHOLD_RATIO: u32 = 4;
/// To detect pauses of the process, the clock is read every
/// `process_pause_threshold() / CLOCK_READINGS_PER_PAUSE_THRESHOLD`.
const CLOCK_READINGS_PER_PAUSE_THRESHOLD: u32 = 3;
/// When the process resumes after a pause, its metadata may be stale. Requests wait at most this
/// long for the metadata to catch up.
const METADATA_CATCH_UP_WAIT_MAX: Duration = Duration::from_secs(3);
/// After the whole process was paused, requests wait for the broker's metadata to catch up with the
/// controller. This is their polling interval.
const METADATA_CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// An `Option<MonoMillis>` that threads can read and write without a lock.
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
    confirmed_unfenced_at: AtomicTime,
    /// The time of the last `detect_process_pause` call, for detecting pauses of the process.
    /// Unset before the broker starts and after it stops.
    last_tick: AtomicTime,
    /// When the process last resumed from a pause. Cleared once a later heartbeat shows that the
    /// broker's metadata have caught up.
    resumed_at: AtomicTime,
    staleness: Mutex<Staleness>,
    /// This flag and the next two cache the results of the `Staleness` methods with the same names,
    /// so that readers need no lock.
    is_stale: AtomicBool,
    has_unapplied_fencing: AtomicBool,
    has_unapplied_deposal: AtomicBool,
}

impl Contact {
    /// The initial state. `session` is the time without heartbeats after which the controller
    /// fences a broker.
    pub(crate) fn new(session: Duration) -> Self {
        Self {
            session,
            confirmed_unfenced_at: AtomicTime::none(),
            last_tick: AtomicTime::none(),
            resumed_at: AtomicTime::none(),
            staleness: Mutex::default(),
            is_stale: AtomicBool::new(false),
            has_unapplied_fencing: AtomicBool::new(false),
            has_unapplied_deposal: AtomicBool::new(false),
        }
    }

    /// Records that the controller has answered the heartbeat sent at `sent`, and that the broker
    /// is not fenced.
    pub(crate) fn record_confirmed_unfenced(&self, sent: MonoMillis) {
        self.confirmed_unfenced_at.set(Some(sent));
    }

    /// Whether the controller has confirmed that this broker is unfenced, in answer to a heartbeat
    /// sent within the last session timeout. Also `true` before the first such confirmation.
    ///
    /// A node that is not a broker sends no heartbeats, so the controller's answers to its other
    /// calls count instead.
    pub(crate) fn has_controller(&self, now: MonoMillis) -> bool {
        let heard = self.confirmed_unfenced_at.get();
        heard.is_none_or(|sent| now.since(sent) < self.session)
    }

    /// Whether the controller's answers show that this broker's metadata no longer advance. This is
    /// reported to the operator.
    pub fn is_stale(&self) -> bool {
        self.is_stale.load(Ordering::Relaxed)
    }

    /// Whether another node has reported this broker as fenced, in a metadata version that this
    /// broker has not applied yet.
    pub(crate) fn has_unapplied_fencing(&self) -> bool {
        self.has_unapplied_fencing.load(Ordering::Relaxed)
    }

    /// Whether another node has reported this broker as fenced in metadata newer than `version`.
    pub(crate) fn is_fenced_after(&self, version: ImageVersion) -> bool {
        self.staleness.lock().is_fenced_after(version)
    }

    /// Whether this broker's metadata are too outdated to act on. This is the case if they have
    /// stopped advancing, or if the broker has been fenced and its metadata do not show that yet.
    pub(crate) fn has_outdated_metadata(&self) -> bool {
        self.is_stale() || self.has_unapplied_fencing()
    }

    /// Whether this broker's metadata would send clients to a wrong leader.
    pub(crate) fn has_misleading_metadata(&self) -> bool {
        self.has_outdated_metadata() || self.has_unapplied_deposal.load(Ordering::Relaxed)
    }

    /// Records that this broker has lost a partition that it leads in the metadata of `version`.
    pub(crate) fn record_deposed_in_version(&self, version: ImageVersion) {
        self.update_staleness(|staleness| staleness.record_deposed_in_version(version));
    }

    /// Sets whether this node is *deaf*: other nodes answer its calls, but none of their calls
    /// reach it.
    pub fn set_deaf(&self, is_deaf: bool) {
        self.update_staleness(|staleness| staleness.set_unreachable(is_deaf));
    }

    /// Records that the metadata of `version` have been applied to the broker's replicas.
    pub(crate) fn record_applied_version(&self, version: ImageVersion) {
        self.update_staleness(|staleness| staleness.record_applied_version(version));
    }

    /// Called after a heartbeat, to detect that this broker's metadata has stopped advancing
    /// (`is_stale`). `own` is this broker's metadata version, and `controllers` is the
    /// controller's.
    pub(crate) fn record_heartbeat_versions(
        &self,
        now: MonoMillis,
        own: ImageVersion,
        controllers: ImageVersion,
    ) {
        self.update_staleness(|staleness| {
            staleness.record_heartbeat_versions(now, own, controllers);
        });
    }

    /// Records another node's report that this broker is fenced. `version` is the version of that
    /// node's metadata.
    pub(crate) fn record_fenced_in_version(&self, version: ImageVersion) {
        self.update_staleness(|staleness| staleness.record_fenced_in_version(version));
    }

    fn update_staleness(&self, fact: impl FnOnce(&mut Staleness)) {
        let mut staleness = self.staleness.lock();
        fact(&mut staleness);
        self.is_stale.store(staleness.is_stale(), Ordering::Relaxed);
        self.has_unapplied_fencing
            .store(staleness.has_unapplied_fencing(), Ordering::Relaxed);
        self.has_unapplied_deposal
            .store(staleness.has_unapplied_deposal(), Ordering::Relaxed);
    }

    fn process_pause_threshold(&self) -> Duration {
        (self.session / SESSION_TIMEOUT_TO_PAUSE_THRESHOLD_RATIO).max(Duration::from_millis(1))
    }

    /// How often [`Self::detect_process_pause`] must be called.
    pub(crate) fn pause_detection_interval(&self) -> Duration {
        (self.process_pause_threshold() / CLOCK_READINGS_PER_PAUSE_THRESHOLD)
            .max(Duration::from_millis(1))
    }

    /// Records a periodic clock reading. Returns whether the gap since the previous reading shows
    /// that the process was paused.
    pub(crate) fn detect_process_pause(&self, now: MonoMillis) -> bool {
        let is_pause = self.was_paused_since_last_tick(now);
        if is_pause {
            // Set `resumed_at` first, so that a thread that sees the new `last_tick` also sees that
            // there was a pause.
            self.resumed_at.set(Some(now));
        }
        self.last_tick.set(Some(now));
        is_pause
    }

    /// Turns off the detection of process pauses. Call this when the periodic calls to
    /// `detect_process_pause` stop. Otherwise the time since the last of those calls would be
    /// mistaken for a pause.
    pub(crate) fn stop_pause_detection(&self) {
        self.last_tick.set(None);
    }

    fn was_paused_since_last_tick(&self, now: MonoMillis) -> bool {
        let looked = self.last_tick.get();
        looked.is_some_and(|at| now.since(at) >= self.process_pause_threshold())
    }

    /// Records that the broker's metadata have caught up with the controller's, as of the response
    /// to a heartbeat. `sent` is when that heartbeat was sent. If the process has been paused, only
    /// a heartbeat sent after the pause shows that the broker is up to date.
    pub(crate) fn record_caught_up(&self, sent: MonoMillis) {
        if self.resumed_at.get().is_some_and(|woke| woke <= sent) {
            self.resumed_at.set(None);
        }
    }

    /// Whether the process has just resumed from a pause, and the broker's metadata are not yet
    /// known to have caught up.
    pub(crate) fn is_catching_up_after_pause(&self, now: MonoMillis) -> bool {
        let is_recent = |woke| now.since(woke) < METADATA_CATCH_UP_WAIT_MAX;
        self.was_paused_since_last_tick(now) || self.resumed_at.get().is_some_and(is_recent)
    }

    /// If the process has just resumed from a pause, waits until the broker has caught up with the
    /// controller's metadata, for at most [`METADATA_CATCH_UP_WAIT_MAX`].
    pub(crate) async fn await_catch_up_after_pause(&self) {
        let start = clock::mono();
        let mut now = start;
        while self.is_catching_up_after_pause(now) && now.since(start) < METADATA_CATCH_UP_WAIT_MAX
        {
            tokio::time::sleep(METADATA_CATCH_UP_POLL_INTERVAL).await;
            now = clock::mono();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Contact {
        pub(crate) fn simulate_process_pause(&self, woke: MonoMillis) {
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
    fn controller_contact_expires_one_session_after_the_last_confirmed_heartbeat() {
        let contact = contact();
        assert!(contact.has_controller(at(100_000)));
        contact.record_confirmed_unfenced(at(100_000));
        assert!(contact.has_controller(at(107_999)));
        assert!(!contact.has_controller(at(108_000)));
        assert!(!contact.is_stale());
    }

    #[test]
    fn only_a_long_gap_between_clock_readings_is_a_pause() {
        let contact = contact();
        assert!(
            !contact.is_catching_up_after_pause(at(5_000)),
            "the broker has not started"
        );
        assert!(!contact.detect_process_pause(at(5_000)));
        assert!(!contact.detect_process_pause(at(6_999)));
        assert!(!contact.is_catching_up_after_pause(at(8_998)));
        assert!(
            contact.is_catching_up_after_pause(at(8_999)),
            "a core may wake up first"
        );
        contact.stop_pause_detection();
        assert!(
            !contact.is_catching_up_after_pause(at(50_000)),
            "the broker has stopped"
        );
    }

    #[test]
    fn only_a_heartbeat_that_was_sent_after_the_pause_ends_the_wait_early() {
        let contact = contact();
        contact.detect_process_pause(at(1_000));
        assert!(contact.detect_process_pause(at(9_000)));
        contact.record_caught_up(at(1_000));
        assert!(contact.is_catching_up_after_pause(at(9_001)));
        contact.record_caught_up(at(9_000));
        assert!(!contact.is_catching_up_after_pause(at(9_001)));
    }

    /// Regression: if a broker's process was paused and could not reach a controller afterwards, it
    /// never acknowledged a write again.
    #[test]
    fn the_wait_after_a_process_pause_times_out_if_no_controller_answers() {
        let contact = contact();
        for now in [1_000, 9_000, 10_000, 11_000] {
            contact.detect_process_pause(at(now));
        }
        assert!(contact.is_catching_up_after_pause(at(11_999)));
        assert!(!contact.is_catching_up_after_pause(at(12_000)));
    }
}
