//! Tests of the lifecycle state machine.

use super::*;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// The state machine with a simulated clock.
struct Harness {
    life: Life,
    now: MonoMillis,
}

impl Harness {
    fn with_starting_broker() -> Self {
        let now = MonoMillis::from_millis(1_000);
        Self {
            life: Life::new(now, HEARTBEAT_INTERVAL),
            now,
        }
    }

    fn handle_event(&mut self, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.life.handle(self.now, event, &mut effects);
        effects
    }

    /// Advances the clock to the next deadline, and returns the elapsed time and the effects.
    fn advance_to_deadline(&mut self) -> (Duration, Vec<Effect>) {
        let due = self.life.next_deadline().unwrap();
        let waited = due.since(self.now);
        self.now = self.now.max(due);
        (waited, self.handle_event(Event::Tick))
    }

    /// An unfenced broker whose next heartbeat is due in one interval.
    fn with_running_broker() -> Self {
        let mut story = Self::with_starting_broker();
        assert_eq!(story.handle_event(Event::Tick), [Effect::Register]);
        assert_eq!(
            story.handle_event(Event::Registered(epoch())),
            [heartbeat_effect(true, false)]
        );
        story.handle_event(heartbeat_answer(true, true));
        assert_eq!(
            story.handle_event(Event::Ready),
            [heartbeat_effect(false, false)]
        );
        assert_eq!(
            story.handle_event(heartbeat_answer(true, false)),
            [Effect::Entered(State::Running)]
        );
        story
    }
}

/// An unhealthy broker must not keep its leaderships. Until it recovers, it sends heartbeats at the
/// normal interval.
#[test]
fn an_unhealthy_broker_asks_to_be_fenced_until_it_recovers() {
    let mut story = Harness::with_running_broker();
    assert_eq!(story.handle_event(Event::Vouched(true)), []);
    assert_eq!(
        story.handle_event(Event::Vouched(false)),
        [heartbeat_effect(true, false)]
    );
    story.handle_event(heartbeat_answer(true, true));
    assert_eq!(story.handle_event(Event::Vouched(false)), []);
    assert_eq!(
        story.advance_to_deadline(),
        (HEARTBEAT_INTERVAL, vec![heartbeat_effect(true, false)])
    );
    story.handle_event(heartbeat_answer(true, true));
    assert_eq!(
        story.handle_event(Event::Vouched(true)),
        [heartbeat_effect(false, false)]
    );
}

#[test]
fn only_a_starting_broker_stays_fenced_while_it_reports_directories() {
    let mut story = Harness::with_starting_broker();
    story.life.set_reporting_directories(true);
    story.handle_event(Event::Tick);
    story.handle_event(Event::Registered(epoch()));
    story.handle_event(heartbeat_answer(true, true));
    assert_eq!(
        story.handle_event(Event::Ready),
        [heartbeat_effect(true, false)]
    );
    story.handle_event(heartbeat_answer(true, true));
    story.life.set_reporting_directories(false);
    let unfence = vec![heartbeat_effect(false, false)];
    assert_eq!(
        story.advance_to_deadline(),
        (FAST_HEARTBEAT_INTERVAL, unfence.clone())
    );

    story.handle_event(heartbeat_answer(true, false));
    story.life.set_reporting_directories(true);
    assert_eq!(story.advance_to_deadline(), (HEARTBEAT_INTERVAL, unfence));
}

#[test]
fn a_new_controller_gets_a_heartbeat_at_once_even_after_failed_calls() {
    let mut story = Harness::with_running_broker();
    for _ in 0..2 {
        assert_eq!(
            story.handle_event(Event::NewController),
            [heartbeat_effect(false, false)]
        );
        assert_eq!(story.handle_event(Event::Failed), []);
    }
}

fn epoch() -> BrokerEpoch {
    BrokerEpoch::from_wire(7).unwrap()
}

fn heartbeat_effect(wants_fence: bool, wants_shut_down: bool) -> Effect {
    Effect::Beat {
        wants_fence,
        wants_shut_down,
    }
}

fn heartbeat_answer(is_caught_up: bool, is_fenced: bool) -> Event {
    Event::Beaten(Standing {
        is_caught_up,
        is_fenced,
        should_shut_down: false,
    })
}

const SHUTDOWN_GRANTED_EVENT: Event = Event::Beaten(Standing {
    is_caught_up: true,
    is_fenced: false,
    should_shut_down: true,
});

const STOP_EVENT: Event = Event::Stop {
    patience: Duration::from_secs(30),
};

#[test]
fn a_broker_registers_catches_up_gets_ready_and_is_unfenced() {
    let mut story = Harness::with_starting_broker();
    assert_eq!(story.handle_event(Event::Tick), [Effect::Register]);
    assert_eq!(
        story.handle_event(Event::Registered(epoch())),
        [heartbeat_effect(true, false)]
    );
    assert_eq!(story.handle_event(heartbeat_answer(false, true)), []);
    assert_eq!(
        story.advance_to_deadline(),
        (FAST_HEARTBEAT_INTERVAL, vec![heartbeat_effect(true, false)])
    );
    let entered = Effect::Entered(State::Recovery);
    assert_eq!(story.handle_event(heartbeat_answer(true, true)), [entered]);
    // The broker cannot be unfenced before it is ready, so heartbeats use the normal interval
    // instead of the fast interval.
    assert_eq!(
        story.advance_to_deadline(),
        (HEARTBEAT_INTERVAL, vec![heartbeat_effect(true, false)])
    );
    // The broker becomes ready while a heartbeat is in flight, so the next heartbeat follows the
    // answer at once.
    assert_eq!(story.handle_event(Event::Ready), []);
    assert_eq!(
        story.handle_event(heartbeat_answer(true, true)),
        [heartbeat_effect(false, false)]
    );
    let entered = Effect::Entered(State::Running);
    assert_eq!(story.handle_event(heartbeat_answer(true, false)), [entered]);
    assert_eq!(
        story.advance_to_deadline(),
        (HEARTBEAT_INTERVAL, vec![heartbeat_effect(false, false)])
    );
}

/// A broker can be ready to serve before the controller has confirmed that its metadata have caught
/// up, for example in a single-node cluster. A single heartbeat response must then be enough to
/// take it through `State::Recovery` to `State::Running`.
#[test]
fn an_already_ready_broker_enters_running_after_one_heartbeat_response() {
    let mut story = Harness::with_starting_broker();
    story.handle_event(Event::Tick);
    story.handle_event(Event::Registered(epoch()));
    story.handle_event(heartbeat_answer(false, true));
    assert_eq!(
        story.handle_event(Event::Ready),
        [heartbeat_effect(false, false)]
    );
    let steps = [State::Recovery, State::Running].map(Effect::Entered);
    assert_eq!(story.handle_event(heartbeat_answer(true, false)), steps);
}

#[test]
fn a_broker_does_not_run_before_it_is_ready() {
    let mut story = Harness::with_starting_broker();
    story.handle_event(Event::Tick);
    story.handle_event(Event::Registered(epoch()));
    assert_eq!(
        story.handle_event(heartbeat_answer(true, false)),
        [Effect::Entered(State::Recovery)]
    );
    assert_eq!(story.life.state(), State::Recovery);
}

#[test]
fn after_a_failure_the_next_call_waits_longer_each_time() {
    let mut story = Harness::with_starting_broker();
    story.handle_event(Event::Tick);
    let mut last = Duration::ZERO;
    for _ in 0..20 {
        assert_eq!(story.handle_event(Event::Failed), []);
        assert_eq!(
            story.handle_event(Event::Urgent),
            [],
            "nothing is urgent now"
        );
        let (waited, effects) = story.advance_to_deadline();
        assert_eq!(effects, [Effect::Register]);
        assert!(waited >= last && waited <= BACKOFF_MAX);
        last = waited;
    }
    assert_eq!(last, BACKOFF_MAX);
    story.handle_event(Event::Registered(epoch()));
    story.handle_event(Event::Failed);
    assert_eq!(story.advance_to_deadline().0, BACKOFF_MIN);
}

#[test]
fn one_call_is_in_flight_at_a_time() {
    let mut story = Harness::with_running_broker();
    assert_eq!(
        story.handle_event(Event::Urgent),
        [heartbeat_effect(false, false)]
    );
    assert_eq!(story.handle_event(Event::Urgent), []);
    assert_eq!(story.life.next_deadline(), None);
    story.now = story.now.saturating_add(HEARTBEAT_INTERVAL * 5);
    assert_eq!(story.handle_event(Event::Tick), []);
    assert_eq!(
        story.handle_event(heartbeat_answer(true, false)),
        [heartbeat_effect(false, false)]
    );
    assert_eq!(story.handle_event(heartbeat_answer(true, false)), []);
}

#[test]
fn a_broker_with_a_stale_epoch_registers_again_and_asks_to_be_unfenced() {
    let mut story = Harness::with_running_broker();
    story.advance_to_deadline();
    assert_eq!(story.handle_event(Event::Stale), [Effect::Register]);
    assert_eq!(
        story.handle_event(Event::Registered(epoch())),
        [heartbeat_effect(false, false)]
    );
    assert_eq!(story.handle_event(heartbeat_answer(false, true)), []);
    assert_eq!(
        story.advance_to_deadline(),
        (
            FAST_HEARTBEAT_INTERVAL,
            vec![heartbeat_effect(false, false)]
        )
    );
    story.handle_event(heartbeat_answer(true, false));
    assert_eq!(story.life.state(), State::Running);
    assert_eq!(story.advance_to_deadline().0, HEARTBEAT_INTERVAL);
}

#[test]
fn a_broker_waits_for_permission_to_shut_down() {
    let mut story = Harness::with_running_broker();
    let pending = Effect::Entered(State::PendingControlledShutdown);
    assert_eq!(
        story.handle_event(STOP_EVENT),
        [pending, heartbeat_effect(false, true)]
    );
    assert_eq!(story.handle_event(heartbeat_answer(true, false)), []);
    assert_eq!(
        story.advance_to_deadline(),
        (FAST_HEARTBEAT_INTERVAL, vec![heartbeat_effect(false, true)])
    );
    assert_eq!(
        story.handle_event(SHUTDOWN_GRANTED_EVENT),
        [Effect::Entered(State::ShuttingDown)]
    );
    assert_eq!(story.life.next_deadline(), None);
}

#[test]
fn a_broker_stops_at_once_if_it_is_starting_or_the_timeout_is_zero() {
    let over = [Effect::Entered(State::ShuttingDown)];
    let mut story = Harness::with_starting_broker();
    story.handle_event(Event::Tick);
    assert_eq!(story.handle_event(STOP_EVENT), over);
    let mut story = Harness::with_running_broker();
    let patience = Duration::ZERO;
    assert_eq!(story.handle_event(Event::Stop { patience }), over);
}

/// Regression: a stopping broker could not finish transferring its leaderships, and exited while it
/// still led partitions. These partitions were unavailable until the broker's session expired.
#[test]
fn a_stopping_broker_asks_to_be_fenced_if_its_leadership_transfers_stall() {
    let mut story = Harness::with_running_broker();
    let stopped = story.now;
    let mut effects = story.handle_event(STOP_EVENT);
    while effects.contains(&heartbeat_effect(false, true)) {
        story.handle_event(heartbeat_answer(true, false));
        effects = story.advance_to_deadline().1;
    }
    assert_eq!(effects, [heartbeat_effect(true, true)]);
    assert_eq!(story.now.since(stopped), Duration::from_secs(27));
}

#[test]
fn a_controlled_shutdown_times_out_if_the_controller_never_permits_it() {
    let over = vec![Effect::Entered(State::ShuttingDown)];
    // Every call to the controller fails.
    let mut story = Harness::with_running_broker();
    let stopped = story.now;
    story.handle_event(STOP_EVENT);
    while story.life.state() != State::ShuttingDown {
        story.handle_event(Event::Failed);
        story.advance_to_deadline();
    }
    assert_eq!(story.now.since(stopped), CONTROLLER_TIMEOUT_DURING_SHUTDOWN);
    // The controller never answers the first call.
    let mut story = Harness::with_running_broker();
    story.handle_event(STOP_EVENT);
    assert_eq!(
        story.advance_to_deadline(),
        (CONTROLLER_TIMEOUT_DURING_SHUTDOWN, over)
    );
    // The controller answers, but never permits the shutdown.
    let mut story = Harness::with_running_broker();
    let stopped = story.now;
    story.handle_event(STOP_EVENT);
    while story.life.state() != State::ShuttingDown {
        story.handle_event(heartbeat_answer(true, false));
        story.advance_to_deadline();
    }
    assert_eq!(story.now.since(stopped), Duration::from_secs(30));
}
