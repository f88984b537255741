//! The plan of a history: the cluster's shape, and the faults and client operations with their
//! times.
//!
//! A plan is drawn from a seed. Every seed draws its own probabilities (swarm testing), so that
//! some histories are rich in events that others lack.

use super::healing::odd_nodes::Lack;
use super::policy::{Policy, Work};
use crate::rng::Rng;

/// With this many slots, some followers get no fetch session.
pub(super) const FEW_SLOTS: &str = "2";

/// A history before it happens.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) shape: Shape,
    pub(super) events: Vec<Planned>,
}

/// The cluster, and how its links and disks behave when nothing else happens.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is drawn for itself")]
pub(super) struct Shape {
    pub(super) nodes: usize,
    pub(super) partitions: i32,
    /// The number of partitions, the last ones, that are seldom written to.
    idle_count: i32,
    /// How many fetch sessions a node keeps, and the bytes of records in a response.
    pub(super) session_slots: &'static str,
    pub(super) response_bytes: u64,
    /// The largest window of fetches, and a node that does not support windows, as in an older
    /// release.
    pub(super) fetch_count_max: u64,
    pub(super) without_grants: Option<usize>,
    pub(super) replicas: usize,
    pub(super) min_insync: u32,
    /// Whether acknowledged records are on stable storage.
    pub(super) flush_on_ack: bool,
    /// Whether the topic allows the election of replicas that may lack records.
    pub(super) is_unclean_allowed: bool,
    /// The percentages of messages that are lost, duplicated and delayed.
    pub(super) lost: u64,
    pub(super) duplicated: u64,
    pub(super) delayed: u64,
    /// The maximum delays in milliseconds. `delay_long` is for a message that is held up, and
    /// `delay` for other messages.
    pub(super) delay_long: u64,
    pub(super) delay: u64,
    pub(super) disk_delay: u64,
    pub(super) apply_delay: u64,
    /// Whether the controller detects a dead process by its closed connection.
    pub(super) probes: bool,
    /// Whether each node has a second data directory, without logs, so that it has to report each
    /// replica's directory.
    pub(super) has_spare_directories: bool,
    /// There is a compacted topic.
    pub(super) has_table: bool,
    /// The bytes per second that a node fetches for out-of-sync replicas, until all faults are
    /// healed.
    pub(super) throttle: Option<u64>,
    /// Files are damaged, and nodes scrub and repair their logs.
    pub(super) has_damage: bool,
    pub(super) policy: Policy,
    /// The node whose retention settings would delete every record.
    pub(super) misconfigured: Option<usize>,
    /// Nodes die for good, and the controller replaces their replicas.
    pub(super) heals: bool,
    /// The value of `balance.enable`.
    pub(super) balances: bool,
    /// The number of racks, which the nodes fill in turn.
    pub(super) racks: usize,
    /// The nodes that lack a setting which the others have.
    pub(super) lacks: Vec<(usize, Lack)>,
    /// In the end, a partition moves while its producer is faster than the throttle.
    pub(super) has_fast_producer: bool,
}

/// One external event.
#[derive(Clone, Debug)]
pub(super) struct Planned {
    /// Milliseconds since the cluster was whole.
    pub(super) at: u64,
    pub(super) act: Act,
}

/// The kinds of external events. Nodes are given by their indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    Produce {
        partition: i32,
        to_all: bool,
    },
    Consume {
        partition: i32,
    },
    DeleteRecords {
        partition: i32,
    },
    /// Writes to the compacted topic.
    Put {
        is_by_producer: bool,
    },
    Clean(usize),
    /// Deletes the short-lived topic, or creates it if it does not exist.
    ToggleTopic,
    /// Moves a partition to other nodes, or to more or fewer of them.
    Move {
        partition: i32,
    },
    MoveBack {
        partition: i32,
    },
    Kill(usize),
    PowerCut(usize),
    /// A power cut in the middle of a disk's work, after the given number of changes.
    PowerCutSoon(usize, u64),
    Wipe(usize),
    /// The node loses its disk, and never starts again.
    Die(usize),
    FailSync(usize),
    LoseIndexes(usize),
    Stop(usize),
    Start(usize),
    Pause(usize),
    Resume(usize),
    Cut {
        from: usize,
        to: usize,
    },
    Isolate(usize),
    Heal,
    DeposeController,
    Slow(usize),
    InstallSnapshot(usize),
    PreferLeaders,
    ElectUncleanly,
    Damage(usize, Damage),
    Scrub(usize),
    /// Takes a snapshot of a node's disk.
    BackUp(usize),
    /// Kills a node and restores its disk from its snapshot.
    Restore(usize),
    /// A mirror or tiered storage works on this partition.
    Work(i32, Work),
    /// The main topic enters the next phase of a mirror.
    NextPhase,
    Fault(usize, super::faulty::Fault),
}

/// Damage to one file. The seed chooses the file and the place in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Damage {
    pub(super) target: Target,
    pub(super) harm: Harm,
    pub(super) seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Segment,
    Index,
    /// One of the small files: checkpoints, producer snapshots, checksums, a log's topic id, the
    /// marker of a clean stop.
    Checkpoint,
    /// The partition journal, or a file of the write-ahead log.
    Journal,
    LogDirectory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    FlipBit,
    ZeroSector,
    Shorten,
    Remove,
}

impl Target {
    /// Its name in the counts.
    pub(super) const fn kind(self) -> &'static str {
        match self {
            Self::Segment => "segment damaged",
            Self::Index => "index damaged",
            Self::Checkpoint => "checkpoint damaged",
            Self::Journal => "journal damaged",
            Self::LogDirectory => "log directory removed",
        }
    }
}

impl Harm {
    /// Its name in the counts.
    pub(super) const fn kind(self) -> &'static str {
        match self {
            Self::FlipBit => "bit flipped",
            Self::ZeroSector => "sector zeroed",
            Self::Shorten => "file shortened",
            Self::Remove => "file lost",
        }
    }
}

impl Plan {
    pub(super) fn draw(seed: u64, events: usize) -> Self {
        Self::draw_for(seed, events, None)
    }

    /// `nodes` replaces the drawn number of nodes.
    pub(super) fn draw_for(seed: u64, events: usize, nodes: Option<usize>) -> Self {
        let mut rng = Rng::new(seed);
        let mut shape = Shape::draw(&mut rng);
        shape.nodes = nodes.unwrap_or(shape.nodes);
        let mut weights = Weights::draw(&mut rng);
        if !shape.is_unclean_allowed {
            weights.unclean = 0;
        }
        if !shape.has_table {
            (weights.put, weights.clean) = (0, 0);
        }
        let count = events + rng.index(events / 3 + 1);
        let mut at = 0;
        let mut planned = Vec::with_capacity(count);
        for _ in 0..count {
            at += rng.below(weights.gap);
            let act = weights.act(&mut rng, &shape);
            planned.push(Planned { at, act });
            // A fault that ends tests different behaviour from one that lasts.
            if let Some(undo) = undo(act).filter(|_| rng.chance(70)) {
                planned.push(Planned {
                    at: at + 5 + rng.below(600),
                    act: undo,
                });
            }
        }
        planned.sort_by_key(|planned| planned.at);
        Self {
            seed,
            shape,
            events: planned,
        }
    }
}

fn undo(act: Act) -> Option<Act> {
    match act {
        Act::Kill(node)
        | Act::PowerCut(node)
        | Act::PowerCutSoon(node, _)
        | Act::Wipe(node)
        | Act::Stop(node)
        | Act::LoseIndexes(node)
        | Act::FailSync(node) => Some(Act::Start(node)),
        Act::Pause(node) => Some(Act::Resume(node)),
        Act::Cut { .. } | Act::Isolate(_) => Some(Act::Heal),
        _ => None,
    }
}

impl Shape {
    /// The partitions that are seldom written to.
    pub(super) const fn idle(&self) -> std::ops::Range<i32> {
        self.partitions - self.idle_count..self.partitions
    }

    fn draw(rng: &mut Rng) -> Self {
        let nodes = 3 + rng.index(3) / 2 * 2;
        let flush_on_ack = rng.chance(20);
        let is_unclean_allowed = rng.chance(12);
        let idle_count = 1 + i32::try_from(rng.below(2)).unwrap_or(0);
        Self {
            nodes,
            partitions: 1 + i32::try_from(rng.below(3)).unwrap_or(0) + idle_count,
            idle_count,
            session_slots: if rng.chance(8) { FEW_SLOTS } else { "1000" },
            response_bytes: if rng.chance(25) { 200 } else { 1 << 20 },
            replicas: if rng.chance(15) { 2 } else { 3 },
            min_insync: if rng.chance(85) { 2 } else { 1 },
            flush_on_ack,
            is_unclean_allowed,
            lost: rng.below(4),
            duplicated: rng.below(8),
            delayed: rng.below(10),
            delay_long: if rng.chance(20) { 2_000 } else { 400 },
            delay: 2 + rng.below(6),
            disk_delay: 1 + rng.below(25),
            apply_delay: 1 + rng.below(30),
            probes: rng.chance(70),
            has_spare_directories: rng.chance(30),
            has_table: rng.chance(50),
            throttle: rng.chance(20).then(|| 100 + rng.below(4_000)),
            fetch_count_max: 1 + rng.below(6),
            without_grants: rng.chance(25).then(|| rng.index(nodes)),
            has_damage: false,
            policy: Policy::Plain,
            misconfigured: None,
            heals: false,
            balances: false,
            racks: 0,
            lacks: Vec::new(),
            has_fast_producer: false,
        }
    }
}

/// How likely each act is in this history.
struct Weights {
    gap: u64,
    produce: u64,
    consume: u64,
    delete: u64,
    put: u64,
    clean: u64,
    toggle: u64,
    moves: u64,
    move_back: u64,
    kill: u64,
    power: u64,
    wipe: u64,
    fail_sync: u64,
    indexes: u64,
    stop: u64,
    start: u64,
    pause: u64,
    cut: u64,
    heal: u64,
    depose: u64,
    slow: u64,
    snapshot: u64,
    prefer: u64,
    unclean: u64,
}

impl Weights {
    fn draw(rng: &mut Rng) -> Self {
        // Each kind is absent in some histories and frequent in others.
        let mut some = |most: u64| {
            if rng.chance(35) {
                0
            } else {
                1 + rng.below(most)
            }
        };
        Self {
            kill: some(8),
            power: some(8),
            wipe: some(3),
            fail_sync: some(3),
            indexes: some(3),
            stop: some(6),
            start: 4 + some(6),
            pause: some(6),
            cut: some(10),
            heal: 2 + some(6),
            depose: some(6),
            slow: some(4),
            snapshot: some(3),
            prefer: some(3),
            unclean: some(3),
            delete: some(4),
            put: 10 + some(60),
            clean: 4 + some(8),
            toggle: some(4),
            moves: some(8),
            move_back: some(3),
            produce: 80 + some(80),
            consume: 20 + some(20),
            gap: 4 + some(16),
        }
    }

    fn act(&self, rng: &mut Rng, shape: &Shape) -> Act {
        // One more than the main topic has. The extra index stands for the short-lived topic's
        // partition.
        let partitions = u64::from(shape.partitions.unsigned_abs()) + 1;
        let partition = i32::try_from(rng.below(partitions)).unwrap_or(0);
        // Idle partitions move as often as the others, but most of their records go elsewhere.
        let is_spared = shape.idle().contains(&partition) && rng.chance(93);
        let written = if is_spared {
            partition % shape.idle().start
        } else {
            partition
        };
        let node = rng.index(shape.nodes);
        let other = (node + 1 + rng.index(shape.nodes - 1)) % shape.nodes;
        let to_all = rng.chance(80);
        let changes = rng.below(12);
        let is_alone = rng.chance(40);
        let is_soon = rng.chance(40);
        let is_by_producer = rng.chance(60);
        let choices = [
            (
                self.produce,
                Act::Produce {
                    partition: written,
                    to_all,
                },
            ),
            (self.consume, Act::Consume { partition }),
            (self.delete, Act::DeleteRecords { partition }),
            (self.put, Act::Put { is_by_producer }),
            (self.clean, Act::Clean(node)),
            (self.toggle, Act::ToggleTopic),
            (self.moves, Act::Move { partition }),
            (self.move_back, Act::MoveBack { partition }),
            (self.kill, Act::Kill(node)),
            (
                self.power,
                if is_soon {
                    Act::PowerCutSoon(node, changes)
                } else {
                    Act::PowerCut(node)
                },
            ),
            (self.wipe, Act::Wipe(node)),
            (self.fail_sync, Act::FailSync(node)),
            (self.indexes, Act::LoseIndexes(node)),
            (self.stop, Act::Stop(node)),
            (self.start, Act::Start(node)),
            (self.pause, Act::Pause(node)),
            (
                self.cut,
                if is_alone {
                    Act::Isolate(node)
                } else {
                    Act::Cut {
                        from: node,
                        to: other,
                    }
                },
            ),
            (self.heal, Act::Heal),
            (self.depose, Act::DeposeController),
            (self.slow, Act::Slow(node)),
            (self.snapshot, Act::InstallSnapshot(node)),
            (self.prefer, Act::PreferLeaders),
            (self.unclean, Act::ElectUncleanly),
        ];
        let total: u64 = choices.iter().map(|(weight, _)| weight).sum();
        let mut drawn = rng.below(total);
        for (weight, act) in choices {
            if drawn < weight {
                return act;
            }
            drawn -= weight;
        }
        Act::Heal
    }
}
