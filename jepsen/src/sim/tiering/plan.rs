//! The plan of a history of tiered storage. Every seed draws its own settings and probabilities.

use std::time::Duration;

use ottla::config::Tiering;
use ottla_remote::Limits;

use super::world::{NODE_COUNT, World};
use crate::rng::Rng;
use crate::sim::simulated::{Outcome, Simulated, all_but};

/// The kinds of events, in the order in which they are printed.
pub(super) const KINDS: &[&str] = &[
    "request delayed",
    "request dropped",
    "request answered with 503",
    "upload cut",
    "download cut",
    "bit flipped in an upload",
    "bit flipped in a download",
    "upload acknowledged but not stored",
    "upload lands late",
    "deletion lands late",
    "deletion fails for some objects",
    "listing hides objects",
    "listing shows deleted objects",
    "listing repeats objects out of order",
    "listing breaks off",
    "download returns another object",
    "record lost",
    "record lands late",
    "record refused, deposed leader",
    "record refused, other manifest",
    "record refused, fenced by a sweep",
    "upload recorded",
    "page recorded",
    "remote records read",
    "local records dropped",
    "start of the remote log moved",
    "records deleted by a client",
    "leader killed at work",
    "sweep or backup killed",
    "election",
    "election, unclean",
    "empty disk",
    "leader continues behind the uploaded records",
    "tiering switched off",
    "tiering switched on",
    "topic deleted",
    "backup recorded",
    "backup extends an earlier copy",
    "backup refused",
    "backup dated in the future",
    "backup expired",
    "backup pinned",
    "backup forgotten by the metadata",
    "backup restored exactly",
    "forgotten backup restored exactly",
    "pinned backup restored beyond its retention",
    "wrong clock",
    "differing retention",
    "sweep held by a doubt",
    "deletion refused",
    "nodes rolled back",
    "sweep stopped by a later stamp",
    "sweep finished",
    "sweep by a stale image",
    "sweep held",
    "object swept",
    "quorum recovered",
    "quorum recovered on a node that was behind",
    "gap of expired records closed by the leader",
    "forgotten uploads adopted",
    "gap of expired records closed by the operator",
    "cluster restored",
    "inherited chunks copied",
];

/// A history before it happens.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    shape: Shape,
    events: Vec<Planned>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) tiering: Tiering,
    pub(super) limits: Limits,
    pub(super) backup_retention_ms: i64,
}

#[derive(Clone, Debug)]
struct Planned {
    act: Act,
    /// The seed of everything that is random until the next event.
    salt: u64,
    /// The percentage of the calls that meet a fault until then.
    faults: u64,
    wait_ms: u64,
}

/// The kinds of events. The numbers are indexes of nodes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    Produce,
    /// The followers fetch, except for this one, and the high watermark moves.
    Commit(Option<usize>),
    /// Every node that believes it is the leader uploads and applies retention.
    Round,
    Read(usize),
    CatchUp(usize),
    DeleteRecords,
    Kill(usize),
    Wipe(usize),
    Elect {
        node: usize,
        may_be_unclean: bool,
    },
    Switch(bool),
    DeleteTopic,
    Backup(usize),
    Sweep {
        node: usize,
        is_by_operator: bool,
    },
    Recover,
    Restore,
    /// All nodes run on older metadata for a while, before the operator recovers the quorum.
    RollBack,
    Pin(usize),
    /// This node, or none, gets a wrong clock or other settings.
    Mislead(Option<usize>),
    /// The store starts or stops refusing to delete some objects.
    Lock(bool),
}

impl Shape {
    fn draw(rng: &mut Rng) -> Self {
        let mut limit = |percent, most| rng.chance(percent).then(|| rng.below(most));
        let tiering = Tiering {
            retention: limit(40, 20_000).map(Duration::from_millis),
            retention_size: limit(40, 60),
            local_retention: limit(70, 3_000).map(Duration::from_millis),
            local_retention_size: limit(50, 15),
            is_copying: true,
            copy_lag: Some(Duration::from_millis(limit(20, 2_000).unwrap_or(0))),
            copy_lag_size: limit(20, 10),
        };
        Self {
            tiering,
            limits: Limits {
                page_chunks: 2 + rng.index(6),
                step_chunks: 1 + rng.index(5),
            },
            backup_retention_ms: rng.below(20_000).cast_signed(),
        }
    }
}

fn act(rng: &mut Rng, may_be_unclean: bool) -> Act {
    let node = rng.index(NODE_COUNT);
    match rng.below(400) {
        0..=79 => Act::Produce,
        80..=139 => Act::Commit(rng.chance(60).then_some(node)),
        140..=159 => Act::Read(node),
        160..=169 => Act::CatchUp(node),
        170..=172 => Act::DeleteRecords,
        173..=182 => Act::Kill(node),
        183..=186 => Act::Wipe(node),
        187..=210 => Act::Elect {
            node,
            may_be_unclean,
        },
        211 => Act::Switch(false),
        212..=235 => Act::Switch(true),
        236 if rng.chance(50) => Act::DeleteTopic,
        237..=248 => Act::Backup(node),
        249..=262 => Act::Sweep {
            node,
            is_by_operator: rng.chance(50),
        },
        263..=265 => Act::Recover,
        266 => Act::Restore,
        267 => Act::RollBack,
        268..=269 => Act::Pin(node),
        270..=275 => Act::Mislead(rng.chance(50).then_some(node)),
        276..=279 => Act::Lock(rng.chance(30)),
        _ => Act::Round,
    }
}

impl Simulated for Plan {
    const KINDS: &'static [&'static str] = KINDS;

    fn draw(seed: u64, events: usize) -> Self {
        let mut rng = Rng::new(seed);
        let shape = Shape::draw(&mut rng);
        let may_be_unclean = rng.chance(50);
        let faults = rng.below(20);
        let planned = (0..events).map(|_| Planned {
            act: act(&mut rng, may_be_unclean),
            salt: rng.next_u64(),
            faults: if rng.chance(10) { 100 } else { faults },
            wait_ms: 1 + rng.below(200),
        });
        Self {
            shape,
            events: planned.collect(),
        }
    }

    fn event_count(&self) -> usize {
        self.events.len()
    }

    fn without(&self, at: usize, count: usize) -> Self {
        Self {
            shape: self.shape,
            events: all_but(&self.events, at, count),
        }
    }

    fn lines(&self) -> Vec<String> {
        let events = self.events.iter().map(|it| {
            format!(
                "{:?}, then {} ms with {} % of faults",
                it.act, it.wait_ms, it.faults
            )
        });
        std::iter::once(format!("{:?}", self.shape))
            .chain(events)
            .collect()
    }

    fn play(&self, is_told: bool) -> Outcome {
        let world = World::new(self.shape, is_told);
        for planned in &self.events {
            world.sim.rng.replace(Rng::new(planned.salt));
            world.sim.faults.set(planned.faults);
            world.step(planned.act, planned.wait_ms.cast_signed());
        }
        world.settle();
        world.sim.finish(self.events.len())
    }
}
