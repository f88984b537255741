//! Drives the lifecycle state machine: it calls the controller, runs the timers and health checks,
//! and publishes the state. Not pure.

use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_controller::command::RegisterBroker;
use ottla_metadata::record::FEATURE;
use ottla_metadata::{BrokerEpoch, ImageVersion};
use ottla_raft::Leadership;
use ottla_storage::DirectoryId;
use ottla_storage::log_dir::LogDir;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::ControllerRequest;
use ottla_wire::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ottla_wire::messages::broker_registration::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, Feature, Listener,
};
use ottla_wire::reader::Reader;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::{Interval, MissedTickBehavior};

use super::full_disks::FullDisks;
use super::{Effect, Event, Life, Standing, State};
use crate::Broker;
use crate::control::controller_channel::{ControllerChannel, Unanswered};
use crate::control::vouch::Watchdog;
use crate::request::partitions;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::lifecycle::driver";

/// The timeout of a registration or heartbeat call, including the time to find the controller.
const CONTROLLER_CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The capacity of the driver's event queue. A small queue is enough, because it carries only the
/// node's `Ready` and `Stop` events.
const EVENT_QUEUE_CAPACITY: usize = 16;

/// The data that this process sends when it registers. See [`RegisterBroker`].
#[derive(Clone, Debug)]
pub struct Registration {
    /// The cluster id in the data directories, which must match the controller's.
    pub cluster_id: Arc<str>,
    /// The broker's addresses, directories and supported feature levels, which the controller
    /// stores.
    pub command: RegisterBroker,
}

/// The handle of the task that drives a broker's lifecycle.
#[derive(Debug)]
pub struct Lifecycle {
    events: mpsc::Sender<Event>,
    state: watch::Receiver<State>,
}

/// Why the process must exit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// An unrecoverable error, with its message for the operator.
    Fatal(String),
    /// An operator has removed this broker from the cluster.
    Decommissioned,
}

/// A callback that is invoked at most once, when the process must exit.
type ExitCallback = Box<dyn Fn(End) + Send>;

type ControllerCall = Pin<Box<dyn Future<Output = DriverInput> + Send>>;

/// The outcome of a call to the controller, or another input for the driver.
enum DriverInput {
    Event(Event),
    /// A heartbeat response, and the controller's metadata version.
    Beaten(Standing, ImageVersion),
    End(End),
}

struct Driver {
    broker: Arc<Broker>,
    channel: ControllerChannel,
    registration: Registration,
    life: Life,
    watchdog: Watchdog,
    full_disks: FullDisks,
    /// Whether this broker's metadata were stale at the last health check. A message is logged only
    /// when this value changes.
    was_stale: bool,
    has_warned_of_handovers: bool,
    health_checks: Interval,
    call: Option<ControllerCall>,
    events: mpsc::Receiver<Event>,
    leadership: watch::Receiver<Leadership>,
    state: watch::Sender<State>,
    on_end: ExitCallback,
}

impl Lifecycle {
    /// Spawns the task that registers the broker and sends its heartbeats. The task runs on
    /// `runtime` until the controlled shutdown is over, or until the broker is forced to exit.
    pub fn start(
        runtime: &Handle,
        broker: Arc<Broker>,
        channel: ControllerChannel,
        registration: Registration,
        leadership: watch::Receiver<Leadership>,
        on_end: ExitCallback,
    ) -> Self {
        let (event_sender, events) = mpsc::channel(EVENT_QUEUE_CAPACITY);
        let interval = broker.config.controller.heartbeat_interval;
        let life = Life::new(clock::mono(), interval);
        let (state_sender, state) = watch::channel(life.state());
        let watchdog = Watchdog::new(clock::mono(), &broker);
        let looks = {
            let _runtime = runtime.enter();
            let interval = watchdog
                .health_check_interval()
                .min(broker.contact.pause_detection_interval());
            let mut looks = tokio::time::interval(interval);
            looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            looks
        };
        let driver = Driver {
            watchdog,
            full_disks: FullDisks::default(),
            was_stale: false,
            has_warned_of_handovers: false,
            health_checks: looks,
            broker,
            channel,
            registration,
            life,
            call: None,
            events,
            leadership,
            state: state_sender,
            on_end,
        };
        runtime.spawn(driver.run());
        Self {
            events: event_sender,
            state,
        }
    }

    /// Reports that the broker is ready to serve clients.
    pub fn ready(&self) {
        self.send_event(Event::Ready);
    }

    /// Asks the broker to stop. A running broker first attempts a controlled shutdown, for at most
    /// `patience`.
    pub fn stop(&self, patience: Duration) {
        self.send_event(Event::Stop { patience });
    }

    /// Subscribes to the broker's state.
    pub fn state(&self) -> watch::Receiver<State> {
        self.state.clone()
    }

    fn send_event(&self, event: Event) {
        // A failed send can be ignored. Either the lifecycle task has finished, or its queue is
        // already full of `Ready` and `Stop` events.
        let _ = self.events.try_send(event);
    }
}

impl Driver {
    async fn run(mut self) {
        let mut event = Event::Tick;
        loop {
            let mut effects = Vec::new();
            let is_answered = self.broker.replicas.in_doubt().is_answered();
            self.life.set_reporting_directories(!is_answered);
            self.life.handle(clock::mono(), event, &mut effects);
            for effect in effects {
                self.perform_effect(effect);
            }
            if self.life.state() == State::ShuttingDown {
                return self.broker.contact.stop_pause_detection();
            }
            event = match self.next_input().await {
                DriverInput::Event(event) => event,
                DriverInput::Beaten(standing, version) => {
                    self.update_metadata_staleness(standing, version);
                    Event::Beaten(standing)
                }
                DriverInput::End(end) => return (self.on_end)(end),
            };
            self.broker.update_deposals();
            if let Event::Registered(epoch) = event {
                self.record_registration(epoch);
            }
        }
    }

    /// Waits for the next input: the result of a call, an event from the node, a change of a
    /// directory or of the controller, or a timer.
    async fn next_input(&mut self) -> DriverInput {
        let wait = self.life.next_deadline().map(|at| at.since(clock::mono()));
        let due = async {
            match wait {
                Some(wait) => tokio::time::sleep(wait).await,
                None => std::future::pending().await,
            }
        };
        let called = async {
            match &mut self.call {
                Some(call) => call.await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            called = called => {
                self.call = None;
                called
            }
            event = self.events.recv() => match event {
                Some(event) => DriverInput::Event(event),
                // The node has dropped the handle, so stop without a controlled shutdown.
                None => DriverInput::Event(Event::Stop { patience: Duration::ZERO }),
            },
            () = self.broker.replicas.directory_lost() => self.on_directory_failure(),
            () = self.broker.replicas.directory_states_changed() => DriverInput::Event(Event::Urgent),
            Ok(()) = self.leadership.changed() => {
                let has_leader = self.leadership.borrow().leader.is_some();
                DriverInput::Event(if has_leader { Event::NewController } else { Event::Tick })
            }
            _ = self.health_checks.tick() => self.check_health(),
            () = self.watchdog.await_followers(&self.broker) => DriverInput::Event(Event::Vouched(self.watchdog.vouches())),
            () = due => DriverInput::Event(Event::Tick),
        }
    }

    fn check_health(&mut self) -> DriverInput {
        let now = clock::mono();
        let session = self.broker.config.controller.session_timeout;
        let controller_answers = now.since(self.life.last_response_at) < session;
        self.watchdog
            .check_health(now, &self.broker, controller_answers);
        self.log_stale_metadata();
        DriverInput::Event(if self.broker.contact.detect_process_pause(now) {
            tracing::info!(
                target: LOG_TARGET,
                "this process was stopped for a while (suspended or starved of CPU), so it asks \
                 the controller which partitions it still leads"
            );
            Event::Urgent
        } else {
            Event::Vouched(self.watchdog.vouches())
        })
    }

    fn update_metadata_staleness(&self, standing: Standing, controllers: ImageVersion) {
        // Do not check for stale metadata during startup. Loading a snapshot can take long, and a
        // starting broker is fenced anyway.
        if self.life.state() >= State::Running {
            let own = self.broker.metadata.load().version();
            self.broker
                .contact
                .record_heartbeat_versions(clock::mono(), own, controllers);
        }
        if standing.is_fenced && self.life.state() == State::Running {
            self.broker.heard_of_fence(controllers);
        }
    }

    /// Logs when the metadata become stale or current.
    fn log_stale_metadata(&mut self) {
        let is_stale = self.broker.contact.is_stale();
        if is_stale && !self.was_stale {
            let own = self.broker.metadata.load().version();
            tracing::warn!(
                target: LOG_TARGET,
                %own,
                "this broker receives no metadata, so it refuses writes and asks to be fenced; \
                 check that the other nodes can reach its quorum port"
            );
        } else if self.was_stale && !is_stale {
            tracing::info!(target: LOG_TARGET, "this broker receives metadata again");
        }
        self.was_stale = is_stale;
    }

    /// Handles the failure of a data directory, normally by sending an urgent heartbeat. The node
    /// exits instead in two cases:
    ///
    /// - All directories have failed, so the broker could not serve any partition.
    /// - The directory with the Raft log hangs. If this node led the quorum, the hang would block
    ///   all metadata changes.
    fn on_directory_failure(&self) -> DriverInput {
        let directories = self.broker.replicas.directories();
        if directories.iter().all(|dir| dir.failure().is_some()) {
            return fatal_error_event(
                "every data directory has failed; the earlier log lines give the causes. Repair or \
                 replace the disks, and restart the node"
                    .to_owned(),
            );
        }
        let of_quorum = |dir: &&Arc<LogDir>| dir.path() == self.broker.config.metadata_dir;
        let of_quorum = directories.iter().find(of_quorum);
        let failure = of_quorum.and_then(|dir| dir.failure());
        if failure.is_some_and(|failure| failure.source.kind() == ErrorKind::TimedOut) {
            return fatal_error_event(
                "the data directory that holds the quorum's log hangs: check the disk and the kernel's log, and restart the node"
                    .to_owned(),
            );
        }
        DriverInput::Event(Event::Urgent)
    }

    fn record_registration(&mut self, epoch: BrokerEpoch) {
        let before = self.broker.registration.send_replace(Some(epoch));
        if before != Some(epoch) {
            tracing::info!(target: LOG_TARGET, %epoch, "registered with the controller");
        }
        // `previous_epoch` tells the controller that the last shutdown was clean. Only this
        // process's first registration may claim that.
        self.registration.command.previous_epoch = None;
    }

    fn perform_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Entered(state) => {
                tracing::debug!(target: LOG_TARGET, ?state, "the broker's state");
                self.state.send_replace(state);
            }
            Effect::Register => {
                let channel = self.channel.clone();
                let mut registration = self.registration.clone();
                // Leave out the directories that have failed since the start, so that no replica is
                // placed in them.
                let is_online = |id: &DirectoryId| {
                    let mut dirs = self.broker.replicas.directories().iter();
                    dirs.any(|dir| dir.id() == *id && dir.failure().is_none())
                };
                registration.command.directories.retain(is_online);
                self.call = Some(Box::pin(register(channel, registration)));
            }
            Effect::Beat {
                wants_fence,
                wants_shut_down,
            } => {
                if wants_fence && wants_shut_down {
                    self.warn_of_unfinished_leadership_transfers();
                }
                let request = self.heartbeat_request(wants_fence, wants_shut_down);
                let channel = self.channel.clone();
                let broker = self.broker.clone();
                self.call = Some(Box::pin(send_heartbeat(channel, request, broker)));
            }
        }
    }

    /// Logs a warning, at most once, if this stopping broker still leads partitions whose transfer
    /// to a new leader is unfinished.
    fn warn_of_unfinished_leadership_transfers(&mut self) {
        if std::mem::replace(&mut self.has_warned_of_handovers, true) {
            return;
        }
        let image = self.broker.metadata.image();
        let all = image.topics().iter().flat_map(|topic| topic.partitions());
        let led = all.filter(|(_, it)| it.leader == Some(self.broker.id));
        let partitions = led.filter(|(_, it)| it.is_handing_over).count();
        if partitions > 0 {
            tracing::warn!(
                target: LOG_TARGET,
                partitions,
                "this broker stops without having handed all partitions over, so records that it \
                 acknowledged with acks=1 and that its followers lack will be lost"
            );
        }
    }

    fn heartbeat_request(
        &mut self,
        want_fence: bool,
        want_shut_down: bool,
    ) -> BrokerHeartbeatRequest {
        let dirs = self.broker.replicas.directories().iter();
        let full = dirs.clone().filter(|dir| dir.is_disk_full());
        let full = self
            .full_disks
            .refresh_recently_full(clock::mono(), full.map(|dir| dir.id()));
        let offline = dirs.filter(|dir| dir.failure().is_some());
        let applied = *self.broker.applied.borrow();
        // Report cordoned directories only once metadata have been applied. Until then, a dynamic
        // `cordoned.log.dirs` is unknown.
        let cordoned = (applied > ImageVersion::default()).then(|| self.broker.replicas.cordoned());
        let uuids = |ids: Vec<DirectoryId>| ids.into_iter().map(DirectoryId::uuid).collect();
        BrokerHeartbeatRequest {
            broker_id: self.broker.id.get(),
            broker_epoch: BrokerEpoch::to_wire(self.broker.epoch()),
            current_metadata_offset: i64::try_from(applied.0).unwrap_or(i64::MAX),
            want_fence,
            want_shut_down,
            offline_log_dirs: offline.map(|dir| dir.id().uuid()).collect(),
            cordoned_log_dirs: cordoned.map(uuids),
            full_log_dirs: uuids(full),
        }
    }
}

async fn register(channel: ControllerChannel, registration: Registration) -> DriverInput {
    let request = registration_request(&registration);
    let body = match channel.ask(&request, CONTROLLER_CALL_TIMEOUT).await {
        Ok(answered) => answered.body,
        Err(error) => return handle_unanswered_call(error, "register"),
    };
    let version = BrokerRegistrationRequest::API.served().max;
    let response = BrokerRegistrationResponse::decode(&mut Reader::new(&body), version);
    let Ok(response) = response else {
        return DriverInput::Event(Event::Failed);
    };
    match (
        response.error_code,
        BrokerEpoch::from_wire(response.broker_epoch),
    ) {
        (ErrorCode::None, Some(epoch)) => DriverInput::Event(Event::Registered(epoch)),
        (ErrorCode::BrokerIdNotRegistered, _) => DriverInput::End(End::Decommissioned),
        // These errors are fatal, because a retry would be refused for the same reason.
        (
            code @ (ErrorCode::InconsistentClusterId
            | ErrorCode::InvalidRegistration
            | ErrorCode::UnsupportedVersion),
            _,
        ) => fatal_error_event(format!(
            "the controller rejected this broker's registration: {}",
            code.message()
        )),
        (code, _) => {
            let reason = match code {
                ErrorCode::BrokerNotAvailable => {
                    "the controller cannot reach this node's quorum port"
                }
                _ => code.message(),
            };
            tracing::warn!(
                target: LOG_TARGET,
                reason,
                "this broker is not registered yet, and will retry"
            );
            DriverInput::Event(Event::Failed)
        }
    }
}

async fn send_heartbeat(
    channel: ControllerChannel,
    request: BrokerHeartbeatRequest,
    broker: Arc<Broker>,
) -> DriverInput {
    let sent = clock::mono();
    let is_waking = broker.contact.is_catching_up_after_pause(sent);
    let answered = match channel.ask(&request, CONTROLLER_CALL_TIMEOUT).await {
        Ok(answered) => answered,
        Err(error) => return handle_unanswered_call(error, "heartbeat"),
    };
    let version = BrokerHeartbeatRequest::API.served().max;
    let response = BrokerHeartbeatResponse::decode(&mut Reader::new(&answered.body), version);
    // The response carries the controller's metadata version. If it comes from the current
    // controller, the metadata at that version show whether this broker has been fenced. So after
    // applying that version, the broker knows which partitions it still leads.
    let is_proof = response.as_ref().is_ok_and(is_from_current_controller);
    let may_lead = response.as_ref().is_ok_and(confirms_unfenced);
    if is_proof
        && (is_waking || may_lead)
        && partitions::await_metadata_applied(&broker, answered.version).await
    {
        broker.contact.record_caught_up(sent);
        if may_lead {
            broker.contact.record_confirmed_unfenced(sent);
        }
    }
    DriverInput::Event(match response {
        Ok(response) if response.error_code == ErrorCode::None => {
            return DriverInput::Beaten(
                Standing {
                    is_caught_up: response.is_caught_up,
                    is_fenced: response.is_fenced,
                    should_shut_down: response.should_shut_down,
                },
                answered.version,
            );
        }
        Ok(response)
            if matches!(
                response.error_code,
                ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered
            ) =>
        {
            Event::Stale
        }
        _ => Event::Failed,
    })
}

/// Whether the response proves that the sender was still the controller, so that the response's
/// metadata version was current.
///
/// A controller returns the three codes below only after a majority of the voters has confirmed its
/// leadership. Any other error may come from a deposed controller with outdated metadata.
fn is_from_current_controller(response: &BrokerHeartbeatResponse) -> bool {
    matches!(
        response.error_code,
        ErrorCode::None | ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered
    )
}

/// Whether the response confirms that the broker is unfenced, and may keep its leaderships.
fn confirms_unfenced(response: &BrokerHeartbeatResponse) -> bool {
    response.error_code == ErrorCode::None && !response.is_fenced
}

const fn fatal_error_event(reason: String) -> DriverInput {
    DriverInput::End(End::Fatal(reason))
}

fn handle_unanswered_call(error: Unanswered, what: &str) -> DriverInput {
    if error == Unanswered::Diverged {
        return fatal_error_event(error.to_string());
    }
    tracing::info!(
        target: LOG_TARGET,
        what,
        %error,
        "the controller did not answer, so this broker will retry; if this continues, see `ottla quorum status`"
    );
    DriverInput::Event(Event::Failed)
}

fn registration_request(registration: &Registration) -> BrokerRegistrationRequest<'_> {
    let command = &registration.command;
    let listeners = command.endpoints.iter().map(|endpoint| Listener {
        name: endpoint.listener.as_str().into(),
        host: endpoint.host.as_str().into(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    });
    let level = |level: u16| i16::try_from(level).unwrap_or(i16::MAX);
    BrokerRegistrationRequest {
        broker_id: command.broker.get(),
        cluster_id: (*registration.cluster_id).into(),
        incarnation_id: command.incarnation.0,
        listeners: listeners.collect(),
        features: vec![Feature {
            name: FEATURE.into(),
            min_supported_version: level(command.feature.min),
            max_supported_version: level(command.feature.max),
        }],
        rack: command.rack.as_deref().map(Into::into),
        is_migrating_zk_broker: false,
        log_dirs: command.directories.iter().map(|dir| dir.uuid()).collect(),
        previous_broker_epoch: BrokerEpoch::to_wire(command.previous_epoch),
    }
}
