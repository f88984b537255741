//! The plan of a history of transactions: its participants, and its events with the delay before
//! each.
//!
//! Every seed draws its own probabilities, and every event carries the seed for its own
//! consequences.

use ottla::coordinator::transaction::state::LAST_EPOCH;

use super::log::{OFFSETS, STATES};
use super::world::World;
use crate::rng::Rng;
use crate::sim::simulated::{Outcome, Simulated, all_but};

/// The kinds of events, in the order in which they are printed.
const KINDS: &[&str] = &[
    "commit, version 1",
    "commit, version 2",
    "abort",
    "abort at the timeout",
    "commit acknowledged",
    "fencing by another instance",
    "fenced request refused by the coordinator",
    "fenced write refused by a log",
    "write refused, its partition is not added",
    "write refused, a marker came after its verification",
    "write recognised as a duplicate",
    "marker refused, earlier producer epoch",
    "marker refused, earlier coordinator",
    "marker without an open transaction",
    "marker sent by a deposed coordinator",
    "answer of a deposed coordinator",
    "coordinator move",
    "coordinator move that lost a batch",
    "coordinator move with markers to write",
    "compacted load",
    "group coordinator move",
    "partition leader change",
    "epochs used up",
    "transactional id expired",
    "wall clock jump",
    "stable offset fetched",
    "offset unstable",
    "message lost",
    "message late",
    "message repeated",
];

/// A history before it happens.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) shape: Shape,
    pub(super) events: Vec<Planned>,
}

/// The participants, and the behaviour of the network and the logs. Probabilities are in percent.
#[derive(Clone, Debug)]
pub(super) struct Shape {
    /// For each transactional id, the epoch that it has in the log at the beginning, if it is
    /// there.
    pub(super) ids: Vec<Option<i16>>,
    /// Instances that use transaction version 2.
    pub(super) version_2: u64,
    /// Messages that are lost, late, and repeated.
    pub(super) lose: u64,
    pub(super) delay: u64,
    pub(super) repeat: u64,
    /// Requests that go to the deposed coordinator, while there is one.
    pub(super) to_deposed: u64,
    /// The chance that a coordinator's batch is appended, or that a high watermark moves, in one
    /// step.
    pub(super) progress: u64,
}

/// One external event.
#[derive(Clone, Debug)]
pub(super) struct Planned {
    /// Milliseconds since the previous event.
    pub(super) wait: u64,
    pub(super) act: Act,
    pub(super) salt: u64,
}

/// The kinds of events. Clients and logs are given by their indexes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    /// Every client takes its next step.
    Everybody,
    /// A new instance takes the client's place.
    Start(usize),
    Crash(usize),
    /// A client abandons its request.
    GiveUp(usize),
    /// A consumer asks for stable offsets.
    Fetch,
    /// A log gets a new leader.
    Elect(usize),
    /// The deposed coordinator learns that it is deposed.
    EndDeposed,
    /// A log commits nothing for this many milliseconds.
    Stall(usize, u64),
    /// The wall clock jumps by this many milliseconds.
    Jump(i64),
}

impl Shape {
    fn draw(rng: &mut Rng) -> Self {
        let id = |rng: &mut Rng| {
            let left = i16::try_from(rng.below(8)).unwrap_or(0);
            rng.chance(40).then_some(LAST_EPOCH - left)
        };
        Self {
            ids: (0..=rng.index(3)).map(|_| id(rng)).collect(),
            version_2: 50 * rng.below(3),
            lose: rng.below(5),
            delay: rng.below(12),
            repeat: rng.below(15),
            to_deposed: rng.below(30),
            progress: 40 + rng.below(61),
        }
    }

    /// Two for each transactional id.
    pub(super) fn client_count(&self) -> usize {
        2 * self.ids.len()
    }
}

fn act(rng: &mut Rng, shape: &Shape, has_jumps: bool) -> Act {
    let client = rng.index(shape.client_count());
    match rng.below(100) {
        0..=7 => Act::Start(client),
        8..=10 => Act::Crash(client),
        11..=30 => Act::GiveUp(client),
        31..=42 => Act::Elect(STATES),
        43..=54 => Act::Elect(rng.index(OFFSETS + 1)),
        55..=60 => Act::EndDeposed,
        61..=63 => Act::Stall(rng.index(STATES + 1), rng.below(7_000)),
        64..=67 if has_jumps => Act::Jump(rng.below(80_000).cast_signed() - 40_000),
        _ => Act::Fetch,
    }
}

fn wait(rng: &mut Rng, pauses: u64) -> u64 {
    if rng.below(1000) >= pauses {
        rng.below(120)
    } else if rng.chance(85) {
        rng.below(8_000)
    } else {
        // Long enough for an id to expire.
        rng.below(90_000)
    }
}

impl Simulated for Plan {
    const KINDS: &'static [&'static str] = KINDS;

    fn draw(seed: u64, events: usize) -> Self {
        let mut rng = Rng::new(seed);
        let shape = Shape::draw(&mut rng);
        let calm = 65 + rng.below(30);
        let pauses = rng.below(30);
        let has_jumps = rng.chance(40);
        // About half of the events have no effect, because every client is waiting.
        let count = 2 * (events + rng.index(events / 2 + 1));
        let planned = (0..count).map(|_| Planned {
            wait: wait(&mut rng, pauses),
            act: if rng.chance(calm) {
                Act::Everybody
            } else {
                act(&mut rng, &shape, has_jumps)
            },
            salt: rng.next_u64(),
        });
        let events = planned.collect();
        Self { shape, events }
    }

    fn event_count(&self) -> usize {
        self.events.len()
    }

    fn without(&self, at: usize, count: usize) -> Self {
        Self {
            events: all_but(&self.events, at, count),
            shape: self.shape.clone(),
        }
    }

    fn lines(&self) -> Vec<String> {
        let event = |planned: &Planned| format!("{:>6} ms later  {:?}", planned.wait, planned.act);
        let shape = std::iter::once(format!("{:?}", self.shape));
        shape.chain(self.events.iter().map(event)).collect()
    }

    fn play(&self, is_told: bool) -> Outcome {
        World::new(self, is_told).run()
    }
}
