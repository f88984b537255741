//! The events of a history, and which of them can happen in a state.

use std::fmt;

use ottla::replica::core::effect::Acks;
use ottla::replica::core::partition::RoleState;

use super::node::{Hang, Mount, Node, Process, Stage};
use super::world::World;

/// The costly events that a search tries. A smaller choice allows longer histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Faults {
    All,
    /// Only writes with `acks=all` and clean stops, after which a broker may start without its disk.
    MissingDisks,
    /// Only clean stops and writes with `acks=1`. Every broker starts with its disk.
    CleanStops,
    /// The same, and the loss of the controller.
    LostController,
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::All => "all events",
            Self::MissingDisks => "clean stops, acks=all and missing disks",
            Self::CleanStops => "clean stops and acks=1",
            Self::LostController => "clean stops, acks=1 and lost controllers",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The event concerns the broker at this position.
    At(u8, Local),
    ControllerIsLost,
    NewController,
    /// The controller fences a broker whose session has expired.
    Expiry,
    SessionPasses,
    /// `log.dir.failure.timeout.ms` passes, but no directory fails.
    FailureTimeoutPasses,
    /// An unclean recovery stops waiting for offline brokers.
    GraceEnds,
    /// An unclean recovery stops waiting for active brokers.
    PatienceEnds,
    /// All timers end. Only the verdict uses this and the next event.
    LongWait,
    OperatorElects,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Local {
    Write(Acks),
    Stop,
    Kill,
    Hang,
    HangEnds,
    Start(Mount),
    StartWithNewDisk,
    /// A broker that stops finds no controller, and exits.
    ExitUnheard,
    Fetch,
    Heartbeat,
    IsrProposal,
    DirectoryReport,
    LogReport,
    /// `DescribeLogs` opens a replica that has no directory, as does any broker of release 0.1.7.
    Open,
    /// The controller finds the broker's port closed.
    Probe,
    LagTimerEnds,
    FollowerWaitEnds,
    HandoverWaitEnds,
    DirectoryFails,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(position, event) => write!(f, "broker {}: {event:?}", position + 1),
            other => write!(f, "{other:?}"),
        }
    }
}

/// The events among `candidates` that can happen, in their order and then by broker.
pub(super) fn possible<'a>(
    world: &'a World<'_>,
    candidates: &'a [Local],
) -> impl Iterator<Item = Event> + 'a {
    candidates.iter().flat_map(|event| {
        let holders = world.holders().iter().zip(0..);
        let ready = holders.filter(|(node, _)| can_happen(world, node, *event));
        ready.map(|(_, position)| Event::At(position, *event))
    })
}

/// The steps that the nodes take by themselves.
pub(super) const WORK: [Local; 7] = [
    Local::ExitUnheard,
    Local::Heartbeat,
    Local::DirectoryReport,
    Local::IsrProposal,
    Local::LogReport,
    Local::Fetch,
    Local::Probe,
];

pub(super) fn free(world: &World<'_>, faults: Faults) -> Vec<Event> {
    let starts: &[Local] = match faults {
        Faults::All => &[
            Local::Start(Mount::With),
            Local::Start(Mount::Without),
            Local::StartWithNewDisk,
        ],
        Faults::MissingDisks => &[Local::Start(Mount::With), Local::Start(Mount::Without)],
        Faults::CleanStops | Faults::LostController => &[Local::Start(Mount::With)],
    };
    let mut events: Vec<_> = possible(world, &WORK).collect();
    events.extend(possible(world, starts));
    events.extend(possible(world, &[Local::HangEnds, Local::Open]));
    match &world.controller {
        None => events.push(Event::NewController),
        Some(controller) if controller.has_expired_session(&world.image) => {
            events.push(Event::Expiry);
        }
        Some(_) => {}
    }
    events
}

pub(super) fn costly(world: &World<'_>, faults: Faults) -> Vec<Event> {
    let local: &[Local] = match faults {
        Faults::All => &[
            Local::Write(Acks::All),
            Local::Write(Acks::Leader),
            Local::Stop,
            Local::Kill,
            Local::Hang,
            Local::LagTimerEnds,
            Local::FollowerWaitEnds,
            Local::HandoverWaitEnds,
            Local::DirectoryFails,
        ],
        Faults::MissingDisks => &[Local::Write(Acks::All), Local::Stop],
        Faults::CleanStops | Faults::LostController => &[Local::Write(Acks::Leader), Local::Stop],
    };
    let mut events: Vec<_> = possible(world, local).collect();
    let Some(controller) = &world.controller else {
        return events;
    };
    if matches!(faults, Faults::All | Faults::LostController) {
        events.push(Event::ControllerIsLost);
    }
    if faults != Faults::All {
        return events;
    }
    let is_troubled = |node: &Node| node.process.as_ref().is_none_or(|it| it.is_giving_way);
    let is_leaderless = world.partition().leader.is_none();
    if is_leaderless || world.holders().iter().any(is_troubled) {
        events.push(Event::SessionPasses);
    }
    if is_leaderless {
        events.push(Event::FailureTimeoutPasses);
    }
    if controller.has_reports(world.setup) {
        events.extend([Event::GraceEnds, Event::PatienceEnds]);
    }
    events
}

fn can_happen(world: &World<'_>, node: &Node, event: Local) -> bool {
    let has_controller = world.controller.is_some();
    let is_fenced = world
        .image
        .brokers()
        .find(node.id)
        .is_none_or(|it| it.is_fenced);
    let Some(process) = &node.process else {
        return match event {
            // Until a process has registered, nothing distinguishes it from a broker that is down.
            Local::Start(_) | Local::StartWithNewDisk => has_controller,
            Local::Probe => has_controller && !is_fenced,
            _ => false,
        };
    };
    let is_calm = process.stage == Stage::Running && process.hang == Hang::None;
    match event {
        Local::Start(_) | Local::StartWithNewDisk | Local::Probe => false,
        Local::Write(_) => matches!(process.core.role_state(), RoleState::Leads(_)),
        Local::Stop => is_calm,
        Local::Kill => true,
        Local::Hang => is_calm && process.home.is_some() && !process.has_failed_disk,
        Local::HangEnds => process.hang != Hang::None,
        Local::ExitUnheard => !has_controller && process.stage != Stage::Running,
        Local::Fetch => process.hang == Hang::None && is_fetch_of_use(world, node),
        Local::Heartbeat => is_heartbeat_of_use(world, node, process),
        Local::IsrProposal => has_controller && process.proposal.is_some(),
        Local::DirectoryReport => {
            has_controller && node.directory_to_report(&world.image).is_some()
        }
        Local::LogReport => world.controller.as_ref().is_some_and(|it| it.asks(node.id)),
        Local::Open => process.home.is_none(),
        Local::LagTimerEnds => process.core.needs_isr_checks(),
        Local::FollowerWaitEnds => process.hang == Hang::Waiting,
        Local::HandoverWaitEnds => process.stage == Stage::Stopping,
        // The failure of the directory with the quorum's log ends the process, like a kill.
        Local::DirectoryFails => {
            process.hang == Hang::Reported
                && process.frozen_image.is_none()
                && process.home == Some(node.own.id)
        }
    }
}

/// A follower that is in sync and has everything changes nothing that a later fetch would not.
fn is_fetch_of_use(world: &World<'_>, node: &Node) -> bool {
    let Some((leader, state)) = world.leader_of(node) else {
        return false;
    };
    let partition = world.partition();
    partition.is_handing_over
        || !partition.isr.contains(&node.id)
        || state.high_watermark < leader.log().end()
        || node.log().records != leader.log().records
        || node.high_watermark() != Some(state.high_watermark)
        || leader
            .process
            .as_ref()
            .is_some_and(|it| it.hang == Hang::Waiting)
}

fn is_heartbeat_of_use(world: &World<'_>, node: &Node, process: &Process) -> bool {
    let found = world
        .controller
        .as_ref()
        .zip(world.image.brokers().find(node.id));
    let Some((controller, registration)) = found else {
        return false;
    };
    registration.is_fenced != process.wants_fence()
        || process.stage != Stage::Running
        || (process.has_failed_disk && registration.is_online(node.own.id))
        || controller.sessions.is_unheard(node.id)
        || world.partition().leader.is_none()
}
