//! The interface of every simulation: a plan that is drawn from a seed, and a history that depends
//! only on that plan.

use super::check::Violation;
use super::count::{self, Counts};
use super::plan::{Plan, Planned};
use super::world::World;

/// The result of one history.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    pub(super) violation: Option<Violation>,
    pub(super) counts: Counts,
    /// Events of the plan that had an effect, or were tried.
    pub(super) acts: usize,
    pub(super) steps: u64,
    pub(super) hash: u64,
    /// The steps of the history. Empty unless the caller asked for them.
    pub(super) story: Vec<String>,
}

/// A history before it happens.
pub(super) trait Simulated: Clone {
    /// The kinds of events that must occur if enough histories are run.
    const KINDS: &'static [&'static str];

    /// All kinds that a report lists, for a simulation that builds on another one.
    fn kinds() -> Vec<&'static str> {
        Self::KINDS.to_vec()
    }

    fn draw(seed: u64, events: usize) -> Self;

    fn event_count(&self) -> usize;

    /// A copy of the plan without the `count` events from index `at` on.
    #[must_use]
    fn without(&self, at: usize, count: usize) -> Self;

    /// The plan as text, with one event per line.
    fn lines(&self) -> Vec<String>;

    /// Plays the plan. With `is_told`, the outcome includes every step.
    fn play(&self, is_told: bool) -> Outcome;
}

/// The events without the `count` events from index `at` on.
pub(super) fn all_but<T: Clone>(events: &[T], at: usize, count: usize) -> Vec<T> {
    let kept = |(position, event): (usize, &T)| {
        (position < at || position >= at + count).then(|| event.clone())
    };
    events.iter().enumerate().filter_map(kept).collect()
}

impl Simulated for Plan {
    const KINDS: &'static [&'static str] = count::KINDS;

    fn kinds() -> Vec<&'static str> {
        [Self::KINDS, count::POLICY_KINDS, super::faulty::KINDS].concat()
    }

    fn draw(seed: u64, events: usize) -> Self {
        Self::draw(seed, events).with_policy().with_faulty_node()
    }

    fn event_count(&self) -> usize {
        self.events.len()
    }

    fn without(&self, at: usize, count: usize) -> Self {
        Self {
            events: all_but(&self.events, at, count),
            ..self.clone()
        }
    }

    fn lines(&self) -> Vec<String> {
        let event = |planned: &Planned| format!("{:>6} ms  {:?}", planned.at, planned.act);
        let shape = std::iter::once(format!("{:?}", self.shape));
        shape.chain(self.events.iter().map(event)).collect()
    }

    fn play(&self, is_told: bool) -> Outcome {
        let world = World::new(self);
        let world = world.map(|world| if is_told { world.told() } else { world });
        match world {
            Ok(world) => world.run(),
            Err(violation) => Outcome {
                violation: Some(violation),
                counts: Counts::default(),
                acts: 0,
                steps: 0,
                hash: 0,
                story: Vec::new(),
            },
        }
    }
}
