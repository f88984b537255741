//! The state machine of a broker's registration, heartbeats and controlled shutdown. Pure:
//! `(now, event) -> effects`.
//!
//! A broker registers, catches up with the metadata, prepares to serve, and is then unfenced by the
//! controller. Before it stops, it asks for a controlled shutdown, so that the controller can move
//! its leaderships.
//!
//! - One call to the controller is in flight at a time. If a heartbeat becomes urgent meanwhile, it
//!   is sent right after the response.
//! - After a failure, the next call waits with exponential back-off, even if it is urgent.
//! - The broker asks to stay fenced until it can serve, and asks to be fenced while its health
//!   check fails.
//! - A starting broker also stays fenced until the controller has answered its reports of the
//!   replicas' directories (invariant R17).
//! - A controlled shutdown has a timeout, so an unreachable controller cannot prevent the broker
//!   from stopping.

use std::time::Duration;

use ottla_metadata::BrokerEpoch;
use ottla_storage::time::MonoMillis;

mod driver;
mod full_disks;

pub use driver::{End, Lifecycle, Registration};

/// The heartbeat interval while the broker waits to catch up, to be unfenced or to shut down. These
/// waits usually take milliseconds.
const FAST_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(10);
/// The pause after the first failed call to the controller. The pause doubles with each further
/// failure, up to `BACKOFF_MAX`.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// If the controller does not answer for this long during a controlled shutdown, the broker stops
/// without waiting any longer.
const CONTROLLER_TIMEOUT_DURING_SHUTDOWN: Duration = Duration::from_secs(3);
/// When only a tenth of the shutdown timeout is left (3 s of 30 s, for example), the broker asks to
/// be fenced. The partitions that it still leads then get new leaders before it exits.
const SHUTDOWN_FENCING_RESERVE_DIVISOR: u32 = 10;

/// The stage of a broker's lifecycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The broker registers, and applies the metadata up to its own registration.
    Starting,
    /// The broker prepares to serve, and is still fenced.
    Recovery,
    /// The controller has unfenced the broker. A later fence does not change this state.
    Running,
    /// The broker has asked for a controlled shutdown.
    PendingControlledShutdown,
    /// The controlled shutdown has finished, has timed out or was skipped. The broker is now free
    /// to stop.
    ShuttingDown,
}

/// The controller's answer to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Whether the broker has applied the metadata log up to the record of its own registration.
    pub is_caught_up: bool,
    /// Whether the broker is fenced.
    pub is_fenced: bool,
    /// Whether the broker may stop.
    pub should_shut_down: bool,
}

/// An input of the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// Time has passed.
    Tick,
    /// The controller has registered this process.
    Registered(BrokerEpoch),
    /// The controller has answered a heartbeat.
    Beaten(Standing),
    /// The controller does not recognize the heartbeat's broker epoch, so the broker must register
    /// again.
    Stale,
    /// A call got no answer, an undecodable answer, or an error that is not fatal.
    Failed,
    /// The broker is ready to serve clients. Logs that were not closed cleanly may still be waiting
    /// for recovery.
    Ready,
    /// The result of a periodic health check of the data cores, the disks and the metadata. `true`
    /// means healthy.
    Vouched(bool),
    /// A heartbeat should be sent at once, for example because a data directory has failed.
    Urgent,
    /// The quorum has a new leader. Until that controller hears from this broker, it may not elect
    /// it in place of a leader that has died.
    NewController,
    /// The node is shutting down.
    Stop {
        /// The timeout of the controlled shutdown. Zero skips the controlled shutdown.
        patience: Duration,
    },
}

/// An action that the state machine asks its caller, the lifecycle task, to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Register this process.
    Register,
    /// Send a heartbeat.
    Beat {
        /// Ask to be fenced, or to stay fenced.
        wants_fence: bool,
        /// Ask for a controlled shutdown.
        wants_shut_down: bool,
    },
    /// Publish the new state.
    Entered(State),
}

/// Whether a call to the controller is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallState {
    /// No call is in flight.
    Idle,
    /// A call is in flight.
    InFlight,
    /// A call is in flight, and an urgent heartbeat must follow as soon as the response arrives.
    InFlightThenUrgent,
}

/// The lifecycle state machine of one broker process.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct Life {
    state: State,
    interval: Duration,
    is_registered: bool,
    is_ready: bool,
    /// Whether the last health check passed.
    is_healthy: bool,
    is_reporting_directories: bool,
    call: CallState,
    failures: u32,
    /// When the next registration or heartbeat must be sent to the controller.
    next_call_at: MonoMillis,
    /// The deadline of the controlled shutdown.
    shutdown_deadline: Option<MonoMillis>,
    /// When a stopping broker gives up waiting for its leaderships to be handed over, and asks to
    /// be fenced instead.
    handover_deadline: Option<MonoMillis>,
    /// The time of the controller's last usable response, or the start of the controlled shutdown
    /// if that is later.
    last_response_at: MonoMillis,
}

impl Life {
    /// Creates the state machine of a broker that has not registered yet. `interval` is the regular
    /// heartbeat interval.
    pub const fn new(now: MonoMillis, interval: Duration) -> Self {
        Self {
            state: State::Starting,
            interval,
            is_registered: false,
            is_ready: false,
            is_healthy: true,
            is_reporting_directories: false,
            call: CallState::Idle,
            failures: 0,
            next_call_at: now,
            shutdown_deadline: None,
            handover_deadline: None,
            last_response_at: now,
        }
    }

    /// The current state.
    pub(crate) const fn state(&self) -> State {
        self.state
    }

    /// Notes whether the controller has yet to answer a report of a replica's directory.
    pub(crate) const fn set_reporting_directories(&mut self, is_reporting: bool) {
        self.is_reporting_directories = is_reporting;
    }

    /// When the next [`Event::Tick`] is due, or `None` if nothing is scheduled.
    pub(crate) fn next_deadline(&self) -> Option<MonoMillis> {
        if self.state == State::ShuttingDown {
            return None;
        }
        let call = (self.call == CallState::Idle).then_some(self.next_call_at);
        let patience = self
            .shutdown_deadline
            .map(|at| at.min(self.controller_response_deadline()));
        call.into_iter().chain(patience).min()
    }

    /// Handles an event, and appends the resulting actions to `effects`.
    pub fn handle(&mut self, now: MonoMillis, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Tick => {}
            Event::Registered(_) => {
                self.complete_controller_call(now);
                self.is_registered = true;
                self.next_call_at = now;
            }
            Event::Beaten(standing) => {
                let is_urgent = self.complete_controller_call(now);
                self.on_heartbeat_answer(standing, effects);
                let pause = if is_urgent {
                    Duration::ZERO
                } else {
                    self.heartbeat_delay(standing)
                };
                self.next_call_at = now.saturating_add(pause);
            }
            Event::Stale => {
                self.complete_controller_call(now);
                self.is_registered = false;
                self.next_call_at = now;
            }
            Event::Failed => self.back_off(now),
            Event::Ready => {
                self.is_ready = true;
                self.expedite_next_call(now);
            }
            Event::Vouched(is_healthy) => {
                if is_healthy != self.is_healthy {
                    self.is_healthy = is_healthy;
                    self.expedite_next_call(now);
                }
            }
            Event::Urgent => self.expedite_next_call(now),
            Event::NewController => {
                self.failures = 0;
                self.expedite_next_call(now);
            }
            Event::Stop { patience } => self.begin_shutdown(now, patience, effects),
        }
        self.emit_due_effects(now, effects);
    }

    /// Records that the controller has answered the call in flight. Returns whether the next
    /// heartbeat must be sent at once.
    fn complete_controller_call(&mut self, now: MonoMillis) -> bool {
        self.failures = 0;
        self.last_response_at = now;
        std::mem::replace(&mut self.call, CallState::Idle) == CallState::InFlightThenUrgent
    }

    fn on_heartbeat_answer(&mut self, standing: Standing, effects: &mut Vec<Effect>) {
        if self.state == State::Starting && standing.is_caught_up {
            self.enter_state(State::Recovery, effects);
        }
        // No `else`: if the broker is already ready and unfenced, one response takes it from
        // `Starting` through `Recovery` to `Running`.
        if self.state == State::Recovery && self.is_ready && !standing.is_fenced {
            self.enter_state(State::Running, effects);
        }
        if self.state == State::PendingControlledShutdown && standing.should_shut_down {
            self.enter_state(State::ShuttingDown, effects);
        }
    }

    /// The delay between the heartbeat response `standing` and the next heartbeat, unless an urgent
    /// heartbeat is due.
    fn heartbeat_delay(&self, standing: Standing) -> Duration {
        let waits = match self.state {
            State::Starting | State::PendingControlledShutdown => true,
            // Send fast heartbeats while the broker could serve but is fenced, for example because
            // its session has expired.
            State::Recovery | State::Running => self.can_serve() && standing.is_fenced,
            State::ShuttingDown => false,
        };
        if waits {
            FAST_HEARTBEAT_INTERVAL
        } else {
            self.interval
        }
    }

    fn back_off(&mut self, now: MonoMillis) {
        self.call = CallState::Idle;
        let factor = 1_u32.checked_shl(self.failures.min(16)).unwrap_or(u32::MAX);
        self.failures = self.failures.saturating_add(1);
        let pause = BACKOFF_MIN.saturating_mul(factor).min(BACKOFF_MAX);
        self.next_call_at = now.saturating_add(pause);
    }

    /// Schedules the next call to the controller as early as possible. It does not shorten the
    /// back-off after a failed call.
    fn expedite_next_call(&mut self, now: MonoMillis) {
        if self.call != CallState::Idle {
            self.call = CallState::InFlightThenUrgent;
        } else if self.failures == 0 {
            self.next_call_at = now;
        }
    }

    fn begin_shutdown(&mut self, now: MonoMillis, patience: Duration, effects: &mut Vec<Effect>) {
        match self.state {
            State::Starting | State::Recovery => self.enter_state(State::ShuttingDown, effects),
            State::Running if patience.is_zero() => self.enter_state(State::ShuttingDown, effects),
            State::Running => {
                self.enter_state(State::PendingControlledShutdown, effects);
                let for_handovers =
                    patience.saturating_sub(patience / SHUTDOWN_FENCING_RESERVE_DIVISOR);
                self.shutdown_deadline = Some(now.saturating_add(patience));
                self.handover_deadline = Some(now.saturating_add(for_handovers));
                self.last_response_at = now;
                self.expedite_next_call(now);
            }
            State::PendingControlledShutdown | State::ShuttingDown => {}
        }
    }

    const fn can_serve(&self) -> bool {
        self.is_ready && self.is_healthy
    }

    fn controller_response_deadline(&self) -> MonoMillis {
        self.last_response_at
            .saturating_add(CONTROLLER_TIMEOUT_DURING_SHUTDOWN)
    }

    fn emit_due_effects(&mut self, now: MonoMillis, effects: &mut Vec<Effect>) {
        let is_over = self
            .shutdown_deadline
            .is_some_and(|at| now >= at || now >= self.controller_response_deadline());
        if self.state == State::PendingControlledShutdown && is_over {
            self.enter_state(State::ShuttingDown, effects);
        }
        if self.state == State::ShuttingDown
            || self.call != CallState::Idle
            || now < self.next_call_at
        {
            return;
        }
        self.call = CallState::InFlight;
        let is_abandoning = self.handover_deadline.is_some_and(|at| now >= at);
        let is_unplaced = self.state < State::Running && self.is_reporting_directories;
        effects.push(if self.is_registered {
            Effect::Beat {
                wants_fence: !self.can_serve() || is_unplaced || is_abandoning,
                wants_shut_down: self.state == State::PendingControlledShutdown,
            }
        } else {
            Effect::Register
        });
    }

    fn enter_state(&mut self, state: State, effects: &mut Vec<Effect>) {
        self.state = state;
        effects.push(Effect::Entered(state));
    }
}

#[cfg(test)]
mod tests;
