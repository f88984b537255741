//! The cluster's histories with disk damage on top of all other faults.
//!
//! The topics need two replicas in sync and allow no unclean election, so every committed record
//! has two copies and nothing excuses its loss. `damage` chooses the faults so that one of the
//! copies stays intact.

use super::count::{DAMAGE_KINDS, KINDS};
use super::plan::{Act, Damage, Harm, Plan, Planned, Target};
use super::run::{Options, Report};
use super::simulated::{Outcome, Simulated};
use crate::rng::Rng;

/// Runs histories.
pub fn run(options: &Options) -> Report {
    super::run::run::<DamagePlan>(options)
}

/// These events need a cancelled move or a chosen unclean election, either of which can leave a
/// record with one copy.
const LEFT_OUT: [&str; 2] = ["move cancelled", "election, unclean by choice"];

#[derive(Clone, Debug)]
struct DamagePlan(Plan);

impl Simulated for DamagePlan {
    const KINDS: &'static [&'static str] = DAMAGE_KINDS;

    fn kinds() -> Vec<&'static str> {
        let others = KINDS.iter().filter(|kind| !LEFT_OUT.contains(kind));
        others.chain(Self::KINDS).copied().collect()
    }

    fn draw(seed: u64, events: usize) -> Self {
        let mut plan = Plan::draw(seed, events);
        plan.shape.has_damage = true;
        plan.shape.min_insync = 2;
        plan.shape.is_unclean_allowed = false;
        let mut rng = Rng::new(!seed);
        // Damage has to wait while another node is short of records, so the cluster gets more time
        // and fewer other faults.
        let kept_percent = 10 + rng.below(60);
        let partitions = u64::from(plan.shape.partitions.unsigned_abs());
        let partition = |rng: &mut Rng| i32::try_from(rng.below(partitions)).unwrap_or(0);
        for planned in &mut plan.events {
            planned.at *= 2;
            let is_left_out = matches!(planned.act, Act::ElectUncleanly | Act::MoveBack { .. });
            if is_left_out || (is_fault(planned.act) && !rng.chance(kept_percent)) {
                planned.act = Act::Produce {
                    partition: partition(&mut rng),
                    to_all: true,
                };
            }
        }
        let end = plan.events.last().map_or(0, |last| last.at) + 1;
        for _ in 0..4 + end / 500 {
            let at = end / 8 + rng.below(end);
            let mut episode = episode(&mut rng, plan.shape.nodes);
            for _ in 0..6 {
                let partition = partition(&mut rng);
                episode.push((rng.below(500), Act::Consume { partition }));
            }
            plan.events
                .extend(episode.into_iter().map(|(after, act)| Planned {
                    at: at + after,
                    act,
                }));
        }
        plan.events.sort_by_key(|planned| planned.at);
        Self(plan)
    }

    fn event_count(&self) -> usize {
        self.0.event_count()
    }

    fn without(&self, at: usize, count: usize) -> Self {
        Self(self.0.without(at, count))
    }

    fn lines(&self) -> Vec<String> {
        self.0.lines()
    }

    fn play(&self, is_told: bool) -> Outcome {
        self.0.play(is_told)
    }
}

pub(super) const fn is_fault(act: Act) -> bool {
    matches!(
        act,
        Act::Kill(_)
            | Act::PowerCut(_)
            | Act::PowerCutSoon(..)
            | Act::Wipe(_)
            | Act::FailSync(_)
            | Act::LoseIndexes(_)
            | Act::Stop(_)
            | Act::Pause(_)
            | Act::Cut { .. }
            | Act::Isolate(_)
            | Act::DeposeController
            | Act::Slow(_)
    )
}

/// Events that belong together, each with its delay in milliseconds.
fn episode(rng: &mut Rng, nodes: usize) -> Vec<(u64, Act)> {
    let node = rng.index(nodes);
    let damage = Act::Damage(node, damage(rng));
    let later = 300 + rng.below(300);
    let end = if rng.chance(60) {
        Act::Stop(node)
    } else {
        Act::Kill(node)
    };
    match rng.below(12) {
        0..=3 => vec![
            (0, end),
            (250, damage),
            (260, Act::Start(node)),
            (260 + later, Act::Start(node)),
        ],
        4..=5 => vec![(0, damage), (later, Act::Scrub(node))],
        6 => {
            let other = (node + 1) % nodes;
            let flip = |seed| Damage {
                target: Target::Segment,
                harm: Harm::FlipBit,
                seed,
            };
            vec![
                (0, Act::Damage(node, flip(rng.next_u64()))),
                (0, Act::Damage(other, flip(rng.next_u64()))),
                (later, Act::Scrub(node)),
                (later, Act::Scrub(other)),
            ]
        }
        7..=8 => vec![(0, damage), (later, end), (later + 250, Act::Start(node))],
        9 => vec![
            (0, Act::BackUp(node)),
            (later, Act::Restore(node)),
            (later + 50, Act::Start(node)),
        ],
        // All nodes crash at once, and one of them returns with less than it had.
        _ => {
            let loss = if rng.chance(50) {
                Act::Restore(node)
            } else {
                damage
            };
            let mut events = vec![(0, Act::BackUp(node))];
            events.extend((0..nodes).map(|each| (later, Act::Kill(each))));
            events.push((later + 1, loss));
            events.extend((0..nodes).map(|each| (later + 2 + rng.below(300), Act::Start(each))));
            events
        }
    }
}

fn damage(rng: &mut Rng) -> Damage {
    let target = match rng.below(12) {
        0..=5 => Target::Segment,
        6 => Target::Index,
        7..=8 => Target::Checkpoint,
        9..=10 => Target::Journal,
        _ => Target::LogDirectory,
    };
    let harm = match rng.below(6) {
        _ if target == Target::LogDirectory => Harm::Remove,
        0..=2 => Harm::FlipBit,
        3 => Harm::ZeroSector,
        4 => Harm::Shorten,
        _ => Harm::Remove,
    };
    Damage {
        target,
        harm,
        seed: rng.next_u64(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histories_with_disk_damage_lose_nothing() {
        let report = run(&Options {
            seed: 1,
            seeds: 6,
            events: 300,
            threads: 2,
            twice: false,
            until_broken: true,
        });
        assert!(report.is_valid(), "{report}");
    }
}
