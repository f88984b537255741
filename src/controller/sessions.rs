//! Tracks the brokers' sessions, which exist only in the controller's memory. Pure: it uses no I/O
//! and no clock.
//!
//! Each heartbeat renews its broker's session. When a session expires, the controller fences the
//! broker.
//!
//! - A new controller gives every registered broker a full session timeout, so a controller
//!   failover alone fences no broker.
//! - The nodes' health checks may report that a broker has stopped responding. Its session timeout
//!   then runs from the estimated start of that silence or from the last heartbeat, whichever is
//!   later.
//! - A session belongs to one registration. Commands with an older broker epoch do not renew it.
//! - Only the sessions of unfenced brokers expire. They expire one at a time, oldest first, so that
//!   each fencing sees the result of the previous one.
//! - A broker is also fenced if its address refuses a test connection (a probe). If the broker then
//!   sends a heartbeat, it is alive and something else is refusing the connections. Refused probes
//!   of that broker are then ignored for one session timeout.
//! - A partition can wait for its last leader: see [`last_leaders`].

pub(crate) mod last_leaders;

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_metadata::image::BrokerImage;
use ottla_metadata::{BrokerEpoch, BrokerId, ImageVersion, MetadataImage};
use ottla_storage::time::MonoMillis;

use crate::command::{Checkup, Heartbeat, RegisterBroker};
use crate::driver::group::DecidedGroup;
use crate::{Command, PartitionKey, Settings};
use last_leaders::{Absence, Waits};

/// The delay before the controller retries a fencing that did not take effect.
const FENCE_RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The nodes' health checks report a broker as silent only after it has not responded for at least
/// this long.
const SILENCE_BEFORE_BROKER_IS_REPORTED: Duration = Duration::from_secs(1);

/// The brokers' sessions during one term of the controller.
#[derive(Clone, Debug, Default, Hash)]
pub struct Sessions {
    timeout: Duration,
    by_broker: BTreeMap<BrokerId, Session>,
    /// How long a partition waits for a last leader that runs but cannot lead.
    last_leader_timeout: Duration,
    last_leader_waits: Waits,
    /// When the last command arrived. Decisions read no clock, so they judge the waits by this time.
    heard_at: MonoMillis,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Session {
    epoch: BrokerEpoch,
    /// When the broker registered or this controller became active, whichever was later.
    began_at: MonoMillis,
    /// Whether this controller has had a sign of life from the process.
    is_heard: bool,
    /// When the broker is due to be fenced, unless the session is renewed. `Sessions::end` sets
    /// this to zero to mark the process as dead.
    deadline: MonoMillis,
    /// The image version that the broker last reported as applied.
    applied: ImageVersion,
    /// The first observed image version in which the broker was shutting down and led no partition.
    /// This can be later than the start of the shutdown, because leaderships move in several steps.
    stopping_since: Option<ImageVersion>,
    probe: FencingByProbeState,
    /// Whether the nodes' health checks have reported the broker as unresponsive since the session
    /// was last renewed.
    is_silent: bool,
}

/// Whether the controller may fence a broker because its address refuses a test connection (a
/// probe).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum FencingByProbeState {
    /// The controller fences the broker if the broker's address refuses a test connection (a
    /// probe). This is the initial state.
    Possible,
    /// The broker is fenced because its address refused a test connection. It has sent no heartbeat
    /// since.
    Done,
    /// The broker was fenced because it refused a test connection (a probe), but then proved to be
    /// alive by sending a heartbeat. Until this time, a refused probe does not fence it again.
    BarredUntil(MonoMillis),
}

impl Session {
    fn new(broker: &BrokerImage, now: MonoMillis, timeout: Duration) -> Self {
        Self {
            epoch: broker.epoch,
            began_at: now,
            is_heard: true,
            deadline: now.saturating_add(timeout),
            applied: ImageVersion::default(),
            stopping_since: None,
            probe: FencingByProbeState::Possible,
            is_silent: false,
        }
    }

    /// Whether the broker's process is presumed dead, because its address has refused a test
    /// connection. The refusal has either triggered the broker's fencing, or made `Sessions::end`
    /// set the deadline to zero.
    fn is_process_dead(&self) -> bool {
        self.probe == FencingByProbeState::Done || self.deadline == MonoMillis::ZERO
    }
}

impl Sessions {
    /// Creates an empty set of sessions with the given session timeout. No partition waits for its
    /// last leader.
    pub(crate) const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            by_broker: BTreeMap::new(),
            last_leader_timeout: Duration::ZERO,
            last_leader_waits: Waits::NONE,
            heard_at: MonoMillis::ZERO,
        }
    }

    /// Creates an empty set of sessions with the timeouts of `settings`.
    pub fn with_settings(settings: &Settings) -> Self {
        Self {
            last_leader_timeout: settings.directory_failure_timeout,
            ..Self::new(settings.session_timeout)
        }
    }

    /// Discards all sessions, and gives every registered broker a new session that starts at `now`.
    /// Every leaderless partition then waits for its last leader, if that is still eligible.
    pub fn activate(&mut self, now: MonoMillis, image: &MetadataImage) {
        self.by_broker.clear();
        self.heard_at = now;
        self.last_leader_waits = Waits::NONE;
        self.last_leader_waits.begin(now, Absence::all_in(image));
        self.observe(now, image);
        for session in self.by_broker.values_mut() {
            session.is_heard = false;
        }
    }

    /// Starts the waits for the last leaders that leave their ISRs in `group`. Call this before the
    /// group is committed, because the outcome of a commit can be unknown.
    pub fn await_last_leaders(&mut self, now: MonoMillis, group: &DecidedGroup) {
        self.last_leader_waits.begin(now, group.absences.clone());
    }

    /// Whether only `leader`, the last leader of a partition, may be elected there. `successors`
    /// are the replicas that could lead in its place.
    pub(crate) fn awaits_last_leader(
        &self,
        image: &MetadataImage,
        key: PartitionKey,
        leader: BrokerId,
        successors: &[BrokerId],
    ) -> bool {
        let has_waited =
            |id: &BrokerId| *id != leader && self.running_for(*id) >= Some(self.timeout);
        self.last_leader_waits.since(image, key, leader).is_some()
            && (self.expects_last_leader(image, key, leader) || !successors.iter().any(has_waited))
    }

    /// Whether a partition waits for `leader`, its last leader, however long the others have run.
    pub(crate) fn expects_last_leader(
        &self,
        image: &MetadataImage,
        key: PartitionKey,
        leader: BrokerId,
    ) -> bool {
        let since = self.last_leader_waits.since(image, key, leader);
        since
            .zip(self.running_for(leader))
            .is_some_and(|(since, running)| {
                running.min(self.heard_at.since(since)) < self.last_leader_timeout
            })
    }

    /// How long the broker's session has lasted, or `None` if it has expired.
    fn running_for(&self, broker: BrokerId) -> Option<Duration> {
        let session = self.by_broker.get(&broker)?;
        (session.deadline > self.heard_at).then(|| self.heard_at.since(session.began_at))
    }

    /// Whether the broker's process was registered before this controller became active, and has
    /// given no sign of life since.
    pub fn is_unheard(&self, broker: BrokerId) -> bool {
        self.by_broker.get(&broker).is_some_and(|it| !it.is_heard)
    }

    /// Whether the broker's session has not expired. It may be fenced.
    pub(crate) fn is_running(&self, broker: BrokerId) -> bool {
        self.running_for(broker).is_some()
    }

    /// Starts a session for each new broker registration in the image, and drops the sessions of
    /// registrations that no longer exist. Also tracks the progress of controlled shutdowns.
    pub fn observe(&mut self, now: MonoMillis, image: &MetadataImage) {
        self.last_leader_waits
            .forget_ended(now, self.last_leader_timeout, image);
        let brokers = image.brokers();
        self.by_broker.retain(|id, session| {
            brokers
                .find(*id)
                .is_some_and(|broker| broker.epoch == session.epoch)
        });
        for broker in brokers.iter() {
            let begin = || Session::new(broker, now, self.timeout);
            let session = self.by_broker.entry(broker.id).or_insert_with(begin);
            if !broker.in_controlled_shutdown {
                session.stopping_since = None;
            } else if session.stopping_since.is_none() && !image.leads_any(broker.id) {
                session.stopping_since = Some(image.version());
            }
        }
    }

    /// Updates a broker's session if `command` is a sign of life from the broker, or a report that
    /// it is unresponsive. A sign of life restarts the session timeout at `now`, even if the
    /// command was queued for a long time.
    pub fn hear(&mut self, now: MonoMillis, command: &Command) {
        self.heard_at = now;
        match command {
            Command::Heartbeat(heartbeat) => self.touch(now, heartbeat),
            // These requests renew the broker's session too, because its heartbeats may be queued
            // behind them on the same connection.
            Command::AlterPartition(change) => {
                self.renew(now, change.broker, change.epoch);
            }
            Command::ReportDirectories(report) => {
                self.renew(now, report.broker, report.epoch);
            }
            Command::AssignReplicas(report) => {
                self.renew(now, report.broker, report.epoch);
            }
            Command::Checkup(Checkup::Silent(broker, epoch)) => {
                self.on_silence_report(now, *broker, *epoch);
            }
            _ => {}
        }
    }

    /// Extends the broker's session, but only at the first report since the session was last
    /// renewed.
    fn on_silence_report(&mut self, now: MonoMillis, broker: BrokerId, epoch: BrokerEpoch) {
        let end = now.saturating_add(
            self.timeout
                .saturating_sub(SILENCE_BEFORE_BROKER_IS_REPORTED),
        );
        let Some(session) = self.find_mut(broker, epoch) else {
            return;
        };
        if !session.is_silent && !session.is_process_dead() {
            session.is_silent = true;
            session.deadline = session.deadline.max(end);
        }
    }

    /// Extends a broker's session so that at least half a session timeout remains, if `command` is
    /// the broker's heartbeat, ISR change or directory report. A broker sends no heartbeat while it
    /// waits for the response, so a slow controller could otherwise cause the session to expire.
    pub(crate) fn extend_for_request(&mut self, now: MonoMillis, command: &Command) {
        let (broker, epoch) = match command {
            Command::Heartbeat(heartbeat) => (heartbeat.broker, heartbeat.epoch),
            Command::AlterPartition(change) => (change.broker, change.epoch),
            Command::ReportDirectories(report) => (report.broker, report.epoch),
            Command::AssignReplicas(report) => (report.broker, report.epoch),
            _ => return,
        };
        let least = now.saturating_add(self.timeout / 2);
        // Do not extend the session of a process that is presumed dead.
        if let Some(session) = self.find_mut(broker, epoch)
            && !session.is_process_dead()
        {
            session.deadline = session.deadline.max(least);
        }
    }

    /// Renews the broker's session, and records the image version that the broker has applied.
    pub(crate) fn touch(&mut self, now: MonoMillis, heartbeat: &Heartbeat) {
        let Some(session) = self.renew(now, heartbeat.broker, heartbeat.epoch) else {
            return;
        };
        session.applied = heartbeat.applied;
        if session.probe == FencingByProbeState::Done {
            session.probe = FencingByProbeState::BarredUntil(session.deadline);
        }
    }

    fn renew(
        &mut self,
        now: MonoMillis,
        broker: BrokerId,
        epoch: BrokerEpoch,
    ) -> Option<&mut Session> {
        let deadline = now.saturating_add(self.timeout);
        let session = self.find_mut(broker, epoch)?;
        session.deadline = deadline;
        session.is_heard = true;
        session.is_silent = false;
        Some(session)
    }

    /// Returns the unfenced broker whose session expired first, so that the caller can fence it.
    /// If the broker is still unfenced after `FENCE_RETRY_PAUSE`, it is returned again.
    pub fn take_expired(
        &mut self,
        now: MonoMillis,
        image: &MetadataImage,
    ) -> Option<(BrokerId, BrokerEpoch)> {
        let (id, deadline) = self.next_session_to_expire(image)?;
        if deadline > now {
            return None;
        }
        let session = self.by_broker.get_mut(&id)?;
        session.deadline = now.saturating_add(FENCE_RETRY_PAUSE);
        Some((id, session.epoch))
    }

    /// When the registration's session expires unless it is renewed.
    pub(crate) fn deadline(&self, broker: BrokerId, epoch: BrokerEpoch) -> Option<MonoMillis> {
        self.find(broker, epoch).map(|session| session.deadline)
    }

    /// The earliest time at which the session of an unfenced broker expires.
    pub fn next_deadline(&self, image: &MetadataImage) -> Option<MonoMillis> {
        self.next_session_to_expire(image)
            .map(|(_, deadline)| deadline)
    }

    fn next_session_to_expire(&self, image: &MetadataImage) -> Option<(BrokerId, MonoMillis)> {
        let unfenced = image.brokers().iter().filter(|broker| !broker.is_fenced);
        let ends = unfenced.filter_map(|broker| {
            let session = self.find(broker.id, broker.epoch)?;
            Some((broker.id, session.deadline))
        });
        ends.min_by_key(|(id, deadline)| (*deadline, *id))
    }

    /// Whether the broker must be presumed alive, because it is unfenced and its session has not
    /// expired.
    pub(crate) fn is_valid(&self, now: MonoMillis, broker: &BrokerImage) -> bool {
        let session = self.find(broker.id, broker.epoch);
        !broker.is_fenced && session.is_some_and(|session| session.deadline > now)
    }

    /// Returns the broker's existing registration if it belongs to another process that may still
    /// be running. The controller must probe that process before it accepts `command`.
    pub fn rival<'a>(
        &self,
        now: MonoMillis,
        image: &'a MetadataImage,
        command: &RegisterBroker,
    ) -> Option<&'a BrokerImage> {
        let old = image.brokers().find(command.broker)?;
        // If the new process registers with one of the old process's data directories, the old
        // process must have exited, because only one process can lock a data directory.
        let is_same_disk = old
            .directories
            .iter()
            .any(|dir| command.directories.contains(dir));
        let is_rival = old.incarnation != command.incarnation && !is_same_disk;
        (is_rival && self.is_valid(now, old)).then_some(old)
    }

    /// Returns the broker's registration if the controller may fence the broker as soon as a probe
    /// (a test connection) is refused, without waiting for its session to expire. Otherwise returns
    /// `None`.
    pub fn suspect<'a>(
        &self,
        now: MonoMillis,
        image: &'a MetadataImage,
        broker: BrokerId,
        epoch: BrokerEpoch,
    ) -> Option<&'a BrokerImage> {
        let found = image.brokers().find(broker)?;
        let session = self.find(broker, epoch)?;
        let is_barred = match session.probe {
            FencingByProbeState::Possible => false,
            FencingByProbeState::Done => true,
            FencingByProbeState::BarredUntil(until) => now < until,
        };
        let is_suspect = found.epoch == epoch && !found.is_fenced && !is_barred;
        is_suspect.then_some(found)
    }

    /// Ends the session of a process that is known to have died, so that a new process can
    /// register.
    pub fn end(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        if let Some(session) = self.find_mut(broker, epoch) {
            session.deadline = MonoMillis::ZERO;
        }
    }

    /// Records that the broker is being fenced because its address refused a test connection. The
    /// session is set to expire shortly, so that the controller tries again if this attempt to
    /// fence the broker fails.
    pub fn fenced_by_probe(&mut self, now: MonoMillis, broker: BrokerId, epoch: BrokerEpoch) {
        if let Some(session) = self.find_mut(broker, epoch) {
            session.probe = FencingByProbeState::Done;
            session.deadline = now.saturating_add(FENCE_RETRY_PAUSE);
        }
    }

    /// Whether the controller has decided to fence the broker because the broker's address refused
    /// a test connection. This becomes false again when the broker sends a heartbeat.
    pub(crate) fn is_gone(&self, broker: BrokerId, epoch: BrokerEpoch) -> bool {
        let session = self.find(broker, epoch);
        session.is_some_and(|session| session.probe == FencingByProbeState::Done)
    }

    /// Whether `broker` can exit safely: every active broker has applied an image in which `broker`
    /// is shutting down and leads nothing.
    pub(crate) fn is_departure_known(&self, image: &MetadataImage, broker: &BrokerImage) -> bool {
        let session = self.find(broker.id, broker.epoch);
        let Some(since) = session.and_then(|session| session.stopping_since) else {
            return false;
        };
        let mut active = image.brokers().iter().filter(|other| other.is_active());
        active.all(|other| {
            let session = self.find(other.id, other.epoch);
            session.is_some_and(|session| session.applied >= since)
        })
    }

    fn find(&self, broker: BrokerId, epoch: BrokerEpoch) -> Option<&Session> {
        let session = self.by_broker.get(&broker)?;
        (session.epoch == epoch).then_some(session)
    }

    fn find_mut(&mut self, broker: BrokerId, epoch: BrokerEpoch) -> Option<&mut Session> {
        let session = self.by_broker.get_mut(&broker)?;
        (session.epoch == epoch).then_some(session)
    }
}

#[cfg(test)]
mod tests;
