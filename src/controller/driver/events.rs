//! Handles the events that wake the driver, the controller's main loop: new commands, probe
//! results, leadership changes and timers.
//!
//! - The driver reads all queued heartbeats before it expires a broker's session, and restarts the
//!   session timeout when it reads a heartbeat. Otherwise an overloaded controller would fence
//!   healthy brokers.
//! - Fencing has the highest priority, followed by the other urgent commands and then by admin
//!   requests.

use std::time::Duration;

use ottla_metadata::{BrokerEpoch, BrokerId, MetadataImage};
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;

use super::group::queue_up;
use super::watch::ProbeResult;
use super::{Driver, Quorum};
use crate::Command;
use crate::command::{BrokerState, ChangeBroker};
use crate::decide::spreads_replicas;
use crate::handle::{REQUEST_QUEUE_CAPACITY, Request, SuspectedBroker};
use crate::probe::Prober;

/// The maximum interval between balancing checks while a broker is being decommissioned.
const DECOMMISSION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum interval between balancing checks while `balance.enable` is set or an internal topic
/// may get more replicas.
const REPLICA_BALANCE_INTERVAL: Duration = Duration::from_secs(5);

/// An event that wakes the driver.
enum Event {
    Request(Request),
    SuspectedBroker(SuspectedBroker),
    Probed(ProbeResult),
    Leadership,
    /// A timer has fired: a broker session may have expired, or a balancing check or a delayed
    /// command is due.
    Deadline,
    /// All handles were dropped, or the quorum has stopped.
    End,
}

impl<Q: Quorum, P: Prober> Driver<Q, P> {
    /// Waits until there is a command to process, or until this node leads the quorum but is not
    /// yet the active controller. Returns false when the driver should exit.
    pub(super) async fn wait_for_work(&mut self) -> bool {
        loop {
            // Read the queued heartbeats before expiring any session.
            self.drain_request_queues();
            self.run_failure_detection();
            if self.unfinished.is_some() {
                return true;
            }
            self.queue_fencing_of_expired_broker();
            self.run_balancing_check_if_due();
            self.queue_due_delayed_commands();
            if !self.waiting.is_empty() || self.is_leader_but_not_yet_active() {
                return true;
            }
            match self.next_event().await {
                Event::Request(request) => self.on_request(request),
                Event::SuspectedBroker(suspect) => self.probe_suspected_broker(suspect),
                Event::Probed(probed) => self.handle_probe_result(probed),
                Event::Leadership | Event::Deadline => (),
                Event::End => return false,
            }
        }
    }

    async fn next_event(&mut self) -> Event {
        let wait = self.next_deadline().map(|at| at.since(clock::mono()));
        let deadline = async {
            match wait {
                Some(wait) => tokio::time::sleep(wait).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            request = self.requests.urgent.recv() => request.map_or(Event::End, Event::Request),
            probed = self.failure_detector.next_probe_result() => Event::Probed(probed),
            request = self.requests.bulk.recv() => request.map_or(Event::End, Event::Request),
            Some(suspect) = self.requests.suspects.recv() => Event::SuspectedBroker(suspect),
            is_alive = self.quorum.leadership_changed() => if is_alive {
                Event::Leadership
            } else {
                Event::End
            },
            () = deadline => Event::Deadline,
        }
    }

    /// Whether this node leads the quorum and has completed `ensure_active_controller` in the
    /// current term.
    fn is_active_controller(&self) -> bool {
        let leader = self.quorum.leader();
        leader.node == Some(self.node) && self.active_term == Some(leader.term)
    }

    fn next_deadline(&self) -> Option<MonoMillis> {
        self.is_active_controller().then(|| {
            self.next_expiry_check_at
                .min(self.next_balance_at)
                .min(self.delayed_commands.next_deadline())
        })
    }

    /// Queues the delayed commands that are due. They move leaderships back to preferred replicas
    /// and remove unneeded throttles.
    fn queue_due_delayed_commands(&mut self) {
        if self.is_active_controller() {
            let survey = self.requests.survey.borrow().clone();
            let image = self.publisher.image();
            let due = self
                .delayed_commands
                .take_due_commands(clock::mono(), &image, &survey);
            self.waiting
                .extend(due.into_iter().map(Request::without_responder));
        }
    }

    /// Runs the periodic balancing check if it is due:
    ///
    /// - Queues the balancing of leaders if the metadata have changed since the last one.
    /// - Queues the unregistration of each broker whose decommissioning is complete.
    fn run_balancing_check_if_due(&mut self) {
        let now = clock::mono();
        if !self.is_active_controller() || self.next_balance_at > now {
            return;
        }
        let image = self.publisher.image();
        self.next_balance_at = now.saturating_add(self.balance_interval(&image));
        if self.balanced_version != Some(image.version()) {
            self.waiting
                .push_back(Request::without_responder(Command::BalanceLeaders));
        }
        for broker in image.leaving().filter_map(|id| image.brokers().find(id)) {
            if !image.has_any_replica(broker.id) && !self.quorum.has_vote(broker.id) {
                tracing::info!(broker = %broker.id, "a decommissioned broker has no replicas and no vote left, and leaves the cluster");
                let to = BrokerState::Unregistered;
                self.queue_broker_change(broker.id, broker.epoch, to);
            }
        }
    }

    /// The interval between balancing checks for the cluster state in `image`.
    pub(super) fn balance_interval(&self, image: &MetadataImage) -> Duration {
        let has_left = |id| image.brokers().find(id).is_none() && !image.has_any_replica(id);
        let may_grow =
            image.growing_topics().next().is_some() && image.brokers().iter().count() > 1;
        let interval = if !image.leaving().all(has_left) {
            DECOMMISSION_CHECK_INTERVAL
        } else if may_grow || spreads_replicas(&self.settings.fixed, image) {
            REPLICA_BALANCE_INTERVAL
        } else {
            Duration::MAX
        };
        interval.min(self.settings.balance_interval)
    }

    /// Schedules the next balancing check earlier if `command` may have made one necessary, as a
    /// change to broker configs can.
    pub(super) fn reschedule_balancing(&mut self, command: &Command) {
        if matches!(command, Command::AlterConfigs(command) if command.is_about_brokers()) {
            self.next_balance_at = MonoMillis::ZERO;
        } else if matches!(
            command,
            Command::RegisterBroker(_) | Command::CreateTopics(_)
        ) {
            // Recompute the time until the next balancing check. It is shorter if an internal topic
            // can now get more replicas.
            let next = clock::mono().saturating_add(self.balance_interval(&self.publisher.image()));
            self.next_balance_at = self.next_balance_at.min(next);
        }
    }

    /// Queues the fencing of the broker whose session expired first, if any has expired.
    fn queue_fencing_of_expired_broker(&mut self) {
        if !self.is_active_controller() || self.next_expiry_check_at > clock::mono() {
            return;
        }
        let now = clock::mono();
        let image = self.publisher.image();
        let sessions = &mut self.failure_detector.sessions;
        if sessions.next_deadline(&image).is_some_and(|at| at <= now) {
            for request in &self.waiting {
                sessions.extend_for_request(now, &request.command);
            }
        }
        let expired = sessions.take_expired(now, &image);
        self.next_expiry_check_at = sessions.next_deadline(&image).unwrap_or(MonoMillis::MAX);
        if let Some((broker, epoch)) = expired {
            self.queue_fencing(broker, epoch);
        }
    }

    fn queue_fencing(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        self.queue_broker_change(broker, epoch, BrokerState::Fenced);
    }

    fn queue_broker_change(&mut self, broker: BrokerId, epoch: BrokerEpoch, to: BrokerState) {
        let change = ChangeBroker { broker, epoch, to };
        let change = Request::without_responder(Command::ChangeBroker(change));
        self.waiting.push_front(change);
    }

    /// Starts probes of the brokers that were reported as possibly dead, and handles finished
    /// probes. This runs before each group of commands, so that a steady stream of commands cannot
    /// delay failure detection.
    fn run_failure_detection(&mut self) {
        while let Ok(suspect) = self.requests.suspects.try_recv() {
            self.probe_suspected_broker(suspect);
        }
        while let Some(probed) = self.failure_detector.try_next_probe_result() {
            self.handle_probe_result(probed);
        }
    }

    fn probe_suspected_broker(&mut self, suspect: SuspectedBroker) {
        if self.is_active_controller() {
            let image = self.publisher.image();
            self.failure_detector
                .start_probing_if_fenceable(clock::mono(), &image, suspect);
        }
    }

    fn handle_probe_result(&mut self, probed: ProbeResult) {
        let now = clock::mono();
        let image = self.publisher.image();
        let (admitted, gone) = self
            .failure_detector
            .handle_probe_result(now, &image, probed);
        self.next_expiry_check_at = MonoMillis::ZERO;
        self.requeue_at_front(admitted);
        if let Some(SuspectedBroker { broker, epoch }) =
            gone.filter(|_| self.is_active_controller())
        {
            self.failure_detector
                .sessions
                .fenced_by_probe(now, broker, epoch);
            self.queue_fencing(broker, epoch);
        }
    }

    /// Takes the registrations that conflict with a broker's live session out of `waiting`. Such a
    /// registration has to wait until a probe shows whether the broker's previous process is dead.
    pub(super) fn defer_conflicting_registrations(&mut self) {
        let now = clock::mono();
        let image = self.publisher.image();
        let waiting = std::mem::take(&mut self.waiting);
        let failure_detector = &mut self.failure_detector;
        let admitted = waiting.into_iter().filter_map(|request| {
            failure_detector.intercept_conflicting_registration(now, &image, request)
        });
        self.waiting = admitted.collect();
    }

    fn is_leader_but_not_yet_active(&self) -> bool {
        let leader = self.quorum.leader();
        leader.node == Some(self.node) && self.active_term != Some(leader.term)
    }

    /// Moves requests from the channels into `waiting`. Once `waiting` holds
    /// `REQUEST_QUEUE_CAPACITY` requests, non-urgent requests stay in their channel, which applies
    /// backpressure to senders.
    pub(super) fn drain_request_queues(&mut self) {
        while let Ok(request) = self.requests.urgent.try_recv() {
            self.on_request(request);
        }
        while self.waiting.len() < REQUEST_QUEUE_CAPACITY
            && let Ok(request) = self.requests.bulk.try_recv()
        {
            self.on_request(request);
        }
    }

    /// Updates the sender's session, and queues the request.
    fn on_request(&mut self, request: Request) {
        self.failure_detector
            .sessions
            .hear(clock::mono(), &request.command);
        queue_up(&mut self.waiting, request);
    }
}
