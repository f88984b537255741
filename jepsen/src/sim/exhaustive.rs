//! Checks every short history of one partition on three brokers.
//!
//! The controller's decisions and sessions, the replicas' state machines, the judge and the choice
//! of a replica's directory are the node's own code. Logs, disks and messages are models, so that a
//! state can be copied. jepsen/README.md lists what the models leave out.
//!
//! - A [`Bound`] limits the *costly* events of a history: writes, faults and the ends of timers.
//!   Starts, fetches and reports are free, and happen in every order.
//! - The search goes through the states by their cost, so it visits each state once, and finds a
//!   cheapest history that fails.
//! - From every state, `verdict` brings all brokers and surviving disks back, and checks the result.

mod controller;
mod disk;
mod event;
mod fingerprint;
mod node;
mod setup;
mod verdict;
mod world;

use std::collections::HashSet;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};

pub use event::Faults;
pub use setup::{Layout, Shape, Topic};

use event::Event;
use setup::Setup;
use verdict::Checker;
use world::World;

/// The histories that one search covers.
#[derive(Clone, Copy, Debug)]
pub struct Bound {
    pub shape: Shape,
    pub faults: Faults,
    /// The most writes, faults and ends of timers in a history.
    pub cost: usize,
}

impl Bound {
    /// The bounds of all shapes. `cost` is that of three replicas with default settings. With fewer
    /// replicas or fewer kinds of faults there are fewer states, so the histories are longer.
    pub fn all(cost: usize) -> Vec<Self> {
        let bound = |replicas, layout, topic, faults, extra: usize| Self {
            shape: Shape {
                replicas,
                layout,
                topic,
            },
            faults,
            cost: (cost + extra).saturating_sub((topic != Topic::Default).into()),
        };
        let mut bounds = vec![
            bound(3, Layout::OneDisk, Topic::Default, Faults::CleanStops, 1),
            bound(
                3,
                Layout::OneDisk,
                Topic::Default,
                Faults::LostController,
                1,
            ),
            bound(3, Layout::TwoDisks, Topic::Default, Faults::MissingDisks, 1),
        ];
        for topic in [Topic::Default, Topic::Unclean, Topic::Durable] {
            for (replicas, layout, extra) in [
                (2, Layout::TwoDisks, 1),
                (3, Layout::TwoDisks, 0),
                (3, Layout::OneDisk, 0),
                (2, Layout::OneDisk, 0),
                (1, Layout::TwoDisks, 3),
                (1, Layout::OneDisk, 3),
            ] {
                bounds.push(bound(replicas, layout, topic, Faults::All, extra));
            }
        }
        bounds
    }
}

/// The result of one search.
#[derive(Clone, Debug)]
pub struct Finding {
    pub bound: Bound,
    pub state_count: usize,
    /// The steps of a history that breaks a rule, and then that rule.
    pub failure: Option<Vec<String>>,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Bound {
            shape,
            faults,
            cost,
        } = self.bound;
        let word = if self.failure.is_some() {
            "BROKEN"
        } else {
            "valid"
        };
        writeln!(
            f,
            "{word}: {shape}, {faults}, up to {cost} costly events: {} states",
            self.state_count
        )?;
        self.failure
            .iter()
            .flatten()
            .try_for_each(|line| writeln!(f, "    {line}"))
    }
}

/// Searches each of `bounds`, `threads` of them at a time, and calls `found` as each one ends.
pub fn run(bounds: &[Bound], threads: usize, found: impl Fn(Finding) + Sync) {
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(bound) = bounds.get(next.fetch_add(1, Ordering::Relaxed)) {
                    found(search(*bound));
                }
            });
        }
    });
}

fn search(bound: Bound) -> Finding {
    let setup = Setup::new(bound.shape);
    let mut search = Search {
        first: World::new(&setup),
        faults: bound.faults,
        steps: Vec::new(),
        visited: HashSet::new(),
        checker: Checker::default(),
    };
    let failure = search.explore(bound.cost).err();
    Finding {
        bound,
        state_count: search.steps.len(),
        failure,
    }
}

/// How a state was first reached: from which state, and by which event. The first state has none.
type Step = Option<(usize, Event)>;

struct Search<'a> {
    first: World<'a>,
    faults: Faults,
    /// One entry for each state. The states themselves would not fit into memory.
    steps: Vec<Step>,
    visited: HashSet<u64>,
    checker: Checker,
}

impl<'a> Search<'a> {
    fn explore(&mut self, cost: usize) -> Result<(), Vec<String>> {
        self.visit_with_free_events(self.first.clone(), None)?;
        let mut begin = 0;
        for _ in 0..cost {
            let end = self.steps.len();
            for state in begin..end {
                let world = self.replay(state);
                for event in event::costly(&world, self.faults) {
                    self.visit_with_free_events(world.after(event), Some((state, event)))?;
                }
            }
            begin = end;
        }
        Ok(())
    }

    /// Checks `world` and all states that it reaches without cost, unless they are known.
    fn visit_with_free_events(&mut self, world: World<'a>, step: Step) -> Result<(), Vec<String>> {
        let mut open = vec![(world, step)];
        while let Some((world, step)) = open.pop() {
            let fingerprint = world.fingerprint();
            if !self.visited.insert(fingerprint) {
                continue;
            }
            let state = self.steps.len();
            self.steps.push(step);
            if let Err((repairs, rule)) = self.checker.check(&world, fingerprint) {
                return Err(self.tell(state, &repairs, rule));
            }
            let next = event::free(&world, self.faults).into_iter();
            open.extend(next.map(|event| (world.after(event), Some((state, event)))));
        }
        Ok(())
    }

    fn history(&self, mut state: usize) -> Vec<Event> {
        let mut events = Vec::new();
        while let Some(&Some((before, event))) = self.steps.get(state) {
            events.push(event);
            state = before;
        }
        events.reverse();
        events
    }

    fn replay(&self, state: usize) -> World<'a> {
        let mut world = self.first.clone();
        for event in self.history(state) {
            world.apply(event);
        }
        world
    }

    fn tell(&self, state: usize, repairs: &[Event], rule: String) -> Vec<String> {
        let mut world = self.first.clone();
        let mut line = |event: &Event| {
            world.apply(*event);
            format!("{:<44}{world}", event.to_string())
        };
        let mut lines: Vec<_> = self.history(state).iter().map(&mut line).collect();
        lines.push("and when everything is brought back:".to_owned());
        lines.extend(repairs.iter().map(line));
        lines.push(rule);
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The proof `replication/every-short-history` tries longer ones.
    #[test]
    fn the_shortest_histories_of_every_shape_lose_nothing() {
        for bound in Bound::all(1) {
            let finding = search(Bound {
                cost: bound.cost.min(2),
                ..bound
            });
            assert!(finding.failure.is_none(), "{finding}");
        }
    }
}
