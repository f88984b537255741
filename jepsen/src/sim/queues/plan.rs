//! The plan of a share group's history. Every seed draws its own settings and its own mix of
//! events.

use std::time::Duration;

use ottla::config::share::{ShareGroupConfig, ShareRules};

use super::world::World;
use crate::rng::Rng;
use crate::sim::simulated::{Outcome, Simulated, all_but};

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) rules: ShareRules,
    /// The chance, in percent, that a message or the coordinator's log advances in a step.
    pub(super) pace: u64,
    /// Each event has the seed of its details.
    pub(super) events: Vec<(Act, u64)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    Produce,
    Fetch,
    Acknowledge,
    /// A member acknowledges a record that another one has received.
    Meddle,
    Disconnect,
    /// Up to two lock periods pass.
    Wait,
    LoseMessage,
    /// A leader stops waiting for the coordinator's answer, and for the saves of its fetches.
    TimeOut,
    MoveLeader,
    MoveCoordinator,
    Retain,
    Compact,
    Reset,
}

/// The events with their average weights.
const ACTS: &[(Act, usize)] = &[
    (Act::Produce, 16),
    (Act::Fetch, 60),
    (Act::Acknowledge, 60),
    (Act::Meddle, 3),
    (Act::Disconnect, 3),
    (Act::Wait, 3),
    (Act::LoseMessage, 2),
    (Act::TimeOut, 6),
    (Act::MoveLeader, 2),
    (Act::MoveCoordinator, 2),
    (Act::Retain, 1),
    (Act::Compact, 2),
    (Act::Reset, 1),
];

impl Simulated for Plan {
    const KINDS: &'static [&'static str] = &[
        "record lent",
        "record lent again",
        "acceptance confirmed",
        "record released",
        "record rejected",
        "lock renewed",
        "lock expired",
        "acknowledgement refused",
        "member disconnected",
        "fetch given up",
        "fetch found the window full",
        "dead letter, rejected",
        "dead letter, delivery limit",
        "dead letter written twice",
        "leader move",
        "fetch at a deposed leader",
        "load fenced",
        "save fenced",
        "coordinator move",
        "coordinator move that lost a batch",
        "compacted load",
        "request to a deposed coordinator",
        "message lost",
        "answer came too late",
        "retention passed the start offset",
        "retention removed a lent record",
        "batch compacted away",
        "marker or aborted batch",
        "start offset reset",
        "record lent after a delay",
        "last delivery",
        "load of changes since a snapshot",
    ];

    fn draw(seed: u64, events: usize) -> Self {
        let mut rng = Rng::new(seed);
        let rules = ShareRules {
            lock_duration: Duration::from_secs(1),
            delivery_limit: [2, 3, 5][rng.index(3)],
            locks_max: [5, 20, 100][rng.index(3)],
            retry_delay: Duration::from_millis([0, 0, 50, 2000][rng.index(4)]),
            retry_delay_max: Duration::from_secs(5),
            ..ShareGroupConfig::default().rules(None)
        };
        let mut urn = Vec::new();
        for &(act, weight) in ACTS {
            urn.extend(std::iter::repeat_n(act, weight / 2 + rng.index(weight + 1)));
        }
        let pace = 30 + rng.below(70);
        let count = events + rng.index(events + 1);
        let events = (0..count)
            .map(|_| (urn[rng.index(urn.len())], rng.next_u64()))
            .collect();
        Self {
            rules,
            pace,
            events,
        }
    }

    fn event_count(&self) -> usize {
        self.events.len()
    }

    fn without(&self, at: usize, count: usize) -> Self {
        Self {
            events: all_but(&self.events, at, count),
            ..*self
        }
    }

    fn lines(&self) -> Vec<String> {
        let events = self.events.iter().map(|(act, _)| format!("{act:?}"));
        std::iter::once(format!("{:?}, pace {}", self.rules, self.pace))
            .chain(events)
            .collect()
    }

    fn play(&self, is_told: bool) -> Outcome {
        World::new(self, is_told).run(self)
    }
}
