//! The controller's main loop, which runs on the quorum's thread.
//!
//! The driver takes a *group* of queued commands, and *decides* each one: it computes the command's
//! outcome and metadata records. Each command sees the applied image plus the earlier records of
//! its group. The driver proposes the records as one Raft entry of up to about [`GROUP_SIZE_MAX`]
//! bytes. A larger command forms its own group, which can span several entries. Only one group is
//! in flight at a time.
//!
//! - A broker change that takes several steps is finished before any other command is decided.
//! - In each term, the driver first confirms its leadership and applies every earlier commit (a
//!   *barrier*). Only then does it decide.
//! - Between groups, it fences the brokers whose sessions have expired. It does so one at a time,
//!   using ordinary commands.
//! - A command is answered with its outcome only after its records were applied. If the leadership
//!   ends before the result of its entry is known, the answer is "outcome unknown".

mod consequences;
mod entries;
mod events;
pub mod group;
mod large;
mod quorum;
mod watch;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::feature::Feature;
use ottla_metadata::record::{Entry, Record};
use ottla_metadata::{BrokerId, ImageVersion, MetadataImage, Publisher};
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_telemetry::counters::Counters;

use crate::decide::{Draw, Settings, first_records};
use crate::follow_ups::DelayedCommandTimers;
use crate::handle::{ControllerError, Request, Requests};
use crate::machine::Applied;
use crate::probe::Prober;
use crate::{Command, Sessions};

pub use quorum::{Leader, Quorum, QuorumError, QuorumView, RaftQuorum};

use group::{DecidedGroup, Group};
use large::{may_be_large, run_blocking};
use watch::FailureDetector;

/// The controller commits the records of several commands together, up to this estimated size in
/// bytes. A single command may exceed it.
pub(crate) const GROUP_SIZE_MAX: usize = 1 << 20;
/// The size limit of a Raft entry without [`Feature::LargeEntries`]. It is low because older
/// releases must replicate an entry within one heartbeat interval.
pub(crate) const LEGACY_ENTRY_SIZE_MAX: usize = GROUP_SIZE_MAX + (64 << 10);
/// How many times the driver tries to commit the same commands. A retry is needed if the metadata
/// image changes after the commands' records were computed from it, but before those records are
/// applied.
const COMMIT_ATTEMPTS_MAX: usize = 3;
const ACTIVATION_RETRY_PAUSE: Duration = Duration::from_millis(10);
/// While the metadata do not change, the driver copies its sessions at most this often.
const SESSION_COPY_INTERVAL: Duration = Duration::from_millis(500);

/// The controller of one node.
#[derive(Debug)]
pub struct Driver<Q, P> {
    node: BrokerId,
    settings: Settings,
    quorum: Q,
    publisher: Publisher,
    requests: Requests,
    failure_detector: FailureDetector<P>,
    /// The requests that were taken from the channels and wait to be decided, in processing order.
    waiting: VecDeque<Request>,
    /// A high-priority command, such as fencing a broker, that has steps remaining. Its next step
    /// runs before any other command. Otherwise, two brokers that are being fenced at once could
    /// pass the same leaderships back and forth forever, because a broker can still be elected
    /// until its fencing is complete.
    unfinished: Option<Request>,
    /// The term in which this node became the active controller, by confirming its leadership and
    /// applying all earlier commits. `None` if `ensure_active_controller` still has to do that.
    active_term: Option<u64>,
    /// The term in which the brokers' sessions were last initialised.
    sessions_term: Option<u64>,
    /// When to check next for expired broker sessions. The check may find none, because a heartbeat
    /// extends a session without updating this time.
    next_expiry_check_at: MonoMillis,
    /// The version of the image with which the sessions were last updated.
    observed_version: Option<ImageVersion>,
    /// When the handle's copy of the sessions is out of date.
    next_session_copy_at: MonoMillis,
    /// The time of the next balancing check.
    next_balance_at: MonoMillis,
    /// The version of the image that the last balancing used. The driver skips balancing while it
    /// is unchanged.
    balanced_version: Option<ImageVersion>,
    delayed_commands: DelayedCommandTimers,
    counters: Arc<Counters>,
}

impl<Q: Quorum, P: Prober> Driver<Q, P> {
    /// Creates a controller, which does nothing until `run` is called.
    pub fn new(
        node: BrokerId,
        settings: Settings,
        quorum: Q,
        publisher: Publisher,
        requests: Requests,
        prober: P,
    ) -> Self {
        let failure_detector = FailureDetector::new(node, &settings, prober);
        Self {
            node,
            settings,
            quorum,
            publisher,
            requests,
            failure_detector,
            waiting: VecDeque::new(),
            unfinished: None,
            active_term: None,
            sessions_term: None,
            next_expiry_check_at: MonoMillis::ZERO,
            observed_version: None,
            next_session_copy_at: MonoMillis::ZERO,
            next_balance_at: MonoMillis::ZERO,
            balanced_version: None,
            delayed_commands: DelayedCommandTimers::default(),
            counters: Arc::default(),
        }
    }

    /// Sets the counters in which the controller reports elections, ISR changes and fenced brokers.
    #[must_use]
    pub fn counting(mut self, counters: Arc<Counters>) -> Self {
        self.counters = counters;
        self
    }

    /// Processes commands until all handles are dropped or the quorum stops.
    pub async fn run(mut self) {
        while self.wait_for_work().await {
            if let Some(request) = self.unfinished.take() {
                self.waiting.push_front(request);
            }
            if let Err(error) = self.ensure_active_controller().await {
                self.fail_all_requests(error);
                if error == ControllerError::Stopping {
                    return;
                }
                // Pause before the retry, because the cause of the failure is unlikely to disappear
                // immediately.
                tokio::time::sleep(ACTIVATION_RETRY_PAUSE).await;
                continue;
            }
            self.defer_conflicting_registrations();
            if !self.waiting.is_empty() {
                self.process_command_group().await;
            }
            let image = self.publisher.image();
            if self.observed_version.replace(image.version()) != Some(image.version()) {
                self.failure_detector
                    .sessions
                    .observe(clock::mono(), &image);
                self.delayed_commands
                    .update_timers(clock::mono(), &self.settings, &image);
                self.next_expiry_check_at = MonoMillis::ZERO;
                self.next_session_copy_at = MonoMillis::ZERO;
            }
            self.copy_sessions_if_due();
        }
    }

    /// Lets the handle say which elections wait for a last leader.
    fn copy_sessions_if_due(&mut self) {
        let now = clock::mono();
        if now >= self.next_session_copy_at {
            self.next_session_copy_at = now.saturating_add(SESSION_COPY_INTERVAL);
            let sessions = Arc::new(self.failure_detector.sessions.clone());
            self.requests.sessions.send_replace(sessions);
        }
    }

    /// Ensures that this node leads the quorum and has applied every earlier commit. In a new
    /// cluster, it also writes the initial configs.
    async fn ensure_active_controller(&mut self) -> Result<(), ControllerError> {
        let leader = self.quorum.leader();
        if leader.node != Some(self.node) {
            self.active_term = None;
            return Err(ControllerError::NotController {
                leader: leader.node,
            });
        }
        if self.active_term == Some(leader.term) {
            return Ok(());
        }
        self.quorum.barrier().await.map_err(ControllerError::from)?;
        let image = self.publisher.image();
        let records = first_records(&self.settings, &image);
        let begins_durable = !records.is_empty() && self.settings.begins_with_flush_on_ack;
        self.propose_records(&image, records).await?;
        if begins_durable {
            tracing::info!(
                "this new cluster syncs each record to disk before it acknowledges it. For faster writes that a power failure can \
                 lose, run `ottla broker config set flush.on.ack=false`"
            );
        }
        self.active_term = Some(leader.term);
        // If this node was already the active controller in this term, keep the broker sessions.
        // They are still accurate, because no other controller can have received heartbeats in the
        // same term.
        if self.sessions_term.replace(leader.term) != Some(leader.term) {
            self.on_new_term();
        }
        Ok(())
    }

    /// Restarts the brokers' sessions and the timers.
    fn on_new_term(&mut self) {
        let now = clock::mono();
        let image = self.publisher.image();
        self.next_balance_at = now.saturating_add(self.balance_interval(&image));
        self.failure_detector.on_activation(now, &image);
        self.delayed_commands = DelayedCommandTimers::default();
        self.delayed_commands
            .update_timers(now, &self.settings, &image);
        self.next_expiry_check_at = MonoMillis::ZERO;
        for request in &self.waiting {
            if let Command::Heartbeat(heartbeat) = &request.command {
                self.failure_detector.sessions.touch(now, heartbeat);
            }
        }
    }

    /// Decides, commits and answers one group of commands.
    async fn process_command_group(&mut self) {
        for _ in 0..COMMIT_ATTEMPTS_MAX {
            let image = self.publisher.image();
            let waiting = std::mem::take(&mut self.waiting);
            let (mut group, waiting) = self.decide_command_group(&image, waiting).await;
            self.waiting = waiting;
            let count = group.decisions.len();
            let result = self.commit_command_group(&image, &mut group).await;
            let taken: Vec<Request> = self.waiting.drain(..count).collect();
            match result {
                Ok(Applied::Done(_)) => {
                    return self.on_commands_applied(&image, taken, group);
                }
                // The metadata changed after these commands were decided, so their entry was
                // rejected. Decide them again on the new image.
                Ok(Applied::Stale) => self.requeue_at_front(taken),
                Ok(Applied::Invalid) => return fail_requests(taken, ControllerError::Internal),
                Err(ControllerError::TooLarge { .. }) if taken.len() > 1 => {
                    // The commands' records together are too large for one log entry, but those of
                    // each single command may fit.
                    return self.process_commands_one_by_one(taken).await;
                }
                Err(error) => {
                    // The error may mean that this node has lost the leadership, so clear
                    // `active_term` to have the leadership confirmed again. That is unnecessary if
                    // the disk is full or the entry is too large.
                    let is_disk_full = error == ControllerError::DiskFull;
                    let is_too_large = matches!(error, ControllerError::TooLarge { .. });
                    if !is_disk_full && !is_too_large {
                        self.active_term = None;
                    }
                    return fail_requests(taken, error);
                }
            }
        }
        self.fail_all_requests(ControllerError::NotController { leader: None });
    }

    /// Commits each command separately, because their records together were too large for one Raft
    /// entry.
    async fn process_commands_one_by_one(&mut self, requests: Vec<Request>) {
        let mut requests = requests.into_iter();
        while self.unfinished.is_none()
            && let Some(request) = requests.next()
        {
            let image = self.publisher.image();
            let (mut group, alone) = self.decide_command_group(&image, [request].into()).await;
            let alone = Vec::from(alone);
            match self.commit_command_group(&image, &mut group).await {
                Ok(Applied::Done(_)) => self.on_commands_applied(&image, alone, group),
                Ok(Applied::Stale) => self.requeue_at_front(alone),
                Ok(Applied::Invalid) => fail_requests(alone, ControllerError::Internal),
                Err(error) => fail_requests(alone, error),
            }
        }
        self.requeue_at_front(requests.collect());
    }

    /// Decides commands from the front of `requests` until their records fill one Raft entry.
    /// `requests` is handed back unchanged. It is passed by value because expensive commands are
    /// decided on another thread.
    async fn decide_command_group(
        &self,
        image: &Arc<MetadataImage>,
        requests: VecDeque<Request>,
    ) -> (DecidedGroup, VecDeque<Request>) {
        let settings = &self.settings;
        let sessions = &self.failure_detector.sessions;
        if !requests
            .iter()
            .any(|it| may_be_large(settings, image, &it.command))
        {
            return (fill_group(settings, image, sessions, &requests), requests);
        }
        let settings = settings.clone();
        let image = image.clone();
        let sessions = sessions.clone();
        run_blocking(move || {
            (
                fill_group(&settings, &image, &sessions, &requests),
                requests,
            )
        })
        .await
    }

    /// Runs after the records of `requests` were applied to `image`. Logs the effects, updates
    /// timers, and answers the finished commands.
    fn on_commands_applied(
        &mut self,
        image: &Arc<MetadataImage>,
        requests: Vec<Request>,
        group: DecidedGroup,
    ) {
        let now = clock::mono();
        for (request, each) in requests.iter().zip(&group.effects) {
            self.report_effects(&request.command, each);
            self.reschedule_balancing(&request.command);
            self.failure_detector
                .sessions
                .extend_for_request(now, &request.command);
            self.delayed_commands
                .postpone_throttle_removal(now, image, &request.command);
            if matches!(request.command, Command::BalanceLeaders) {
                self.balanced_version = Some(image.version());
            }
        }
        self.settle_requests(requests, group.decisions);
    }

    /// Commits the records of a group of commands, and waits until they are applied. Only then may
    /// the commands be answered.
    async fn commit_command_group(
        &mut self,
        image: &MetadataImage,
        group: &mut DecidedGroup,
    ) -> Result<Applied, ControllerError> {
        let sessions = &mut self.failure_detector.sessions;
        sessions.await_last_leaders(clock::mono(), group);
        if group.needs_barrier() {
            self.quorum.barrier().await?;
        }
        let records = std::mem::take(&mut group.records);
        self.propose_records(image, records).await
    }

    async fn propose_records(
        &self,
        image: &MetadataImage,
        records: Vec<Record>,
    ) -> Result<Applied, ControllerError> {
        let parts = entries::split_into_entries(records);
        let max = self.entry_size_max(image.feature_level());
        // Check all sizes first, so that an oversized entry cannot leave the operation half done.
        if parts.len() > 1
            && let Some(part) = parts.iter().find(|part| part.size > max)
        {
            let size = part.size;
            return Err(ControllerError::TooLarge { size, max });
        }
        let mut reached = image.version();
        for part in parts {
            let applied = self
                .propose_entry(image.feature_level(), reached, part)
                .await;
            match applied {
                Ok(Applied::Done(version)) => reached = version,
                // The very first entry failed, so no part of the operation has been applied before
                // it. Return that entry's result.
                applied if reached == image.version() => return applied,
                _ => return Err(ControllerError::OutcomeUnknown),
            }
        }
        Ok(Applied::Done(reached))
    }

    fn entry_size_max(&self, feature_level: u16) -> usize {
        let max = self.quorum.entry_size_max();
        if Feature::LargeEntries.exists_at(feature_level) {
            max
        } else {
            max.min(LEGACY_ENTRY_SIZE_MAX)
        }
    }

    async fn propose_entry(
        &self,
        feature_level: u16,
        decided_on: ImageVersion,
        part: entries::EntryRecords,
    ) -> Result<Applied, ControllerError> {
        let entry = Entry {
            decided_on: decided_on.0,
            records: part.records,
        };
        let bytes = if part.size > GROUP_SIZE_MAX {
            run_blocking(move || entry.encode(feature_level)).await
        } else {
            entry.encode(feature_level)
        };
        let bytes = bytes.map_err(|_| ControllerError::Internal)?;
        let size = bytes.len();
        let max = self.entry_size_max(feature_level);
        if size > max {
            return Err(ControllerError::TooLarge { size, max });
        }
        let answer = self.quorum.propose(bytes).await?;
        Applied::decode(&answer).ok_or(ControllerError::Internal)
    }

    /// Answers the requests that are complete, and queues the others again.
    fn settle_requests(&mut self, requests: Vec<Request>, decisions: Vec<group::Decided>) {
        for (request, decision) in requests.into_iter().zip(decisions) {
            match decision {
                group::Decided::Last(outcome) => {
                    // Sending fails only if the caller has stopped waiting, so the error is
                    // ignored.
                    let _ = request.answer.send(outcome);
                }
                // The command needs further commits. That can be true only of the last command in
                // `requests`, so `unfinished` never has to hold more than one request.
                group::Decided::Step if request.command.is_urgent() => {
                    self.unfinished = Some(request);
                }
                group::Decided::Step => self.waiting.push_front(request),
            }
        }
    }

    fn requeue_at_front(&mut self, requests: Vec<Request>) {
        for request in requests.into_iter().rev() {
            self.waiting.push_front(request);
        }
    }

    fn fail_all_requests(&mut self, error: ControllerError) {
        self.drain_request_queues();
        fail_requests(self.failure_detector.take_deferred_registrations(), error);
        fail_requests(self.waiting.drain(..).collect(), error);
    }
}

/// Decides commands from the front of `requests` until their Raft entry is full.
fn fill_group(
    settings: &Settings,
    image: &MetadataImage,
    sessions: &Sessions,
    requests: &VecDeque<Request>,
) -> DecidedGroup {
    let mut draw = Draw::new(rand::random());
    let mut group = Group::new(settings, image, &mut draw, sessions);
    for request in requests {
        if !group.add(&request.command) {
            break;
        }
    }
    group.decided()
}

fn fail_requests(requests: Vec<Request>, error: ControllerError) {
    for request in requests {
        let _ = request.answer.send(Err(error));
    }
}

impl From<QuorumError> for ControllerError {
    fn from(error: QuorumError) -> Self {
        match error {
            QuorumError::NotLeader { leader } => Self::NotController { leader },
            QuorumError::OutcomeUnknown => Self::OutcomeUnknown,
            QuorumError::TooLarge { size, max } => Self::TooLarge { size, max },
            QuorumError::DiskFull => Self::DiskFull,
            QuorumError::Stopped => Self::Stopping,
        }
    }
}

#[cfg(test)]
mod tests;
