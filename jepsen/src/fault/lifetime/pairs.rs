//! Tracks which pairs of features, faults and actions have *met*, meaning that they were tested
//! together.
//!
//! A feature meets everything in its lifetime, and two actions meet if they occur in the same
//! lifetime. A fault meets only the steps that begin after it and before the next audit. A step
//! that was skipped, or whose command failed, meets nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use clap::ValueEnum as _;

use super::plan::{Feature, Kind, Plan, name};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Thing {
    Feature(Feature),
    Step(Kind),
}

impl Thing {
    fn all() -> Vec<Self> {
        let features = Feature::value_variants().iter().copied().map(Self::Feature);
        let kinds = Kind::value_variants()
            .iter()
            .copied()
            .filter(|kind| *kind != Kind::Audit);
        features.chain(kinds.map(Self::Step)).collect()
    }

    fn name(self) -> String {
        match self {
            Self::Feature(feature) => name(&feature),
            Self::Step(kind) => name(&kind),
        }
    }

    pub(super) fn named(word: &str) -> Result<Self, String> {
        let all = Self::all().into_iter();
        all.clone().find(|one| one.name() == word).ok_or_else(|| {
            format!(
                "the names are {}",
                all.map(Self::name).collect::<Vec<_>>().join(", ")
            )
        })
    }

    pub(super) fn is_in(self, plan: &Plan) -> bool {
        match self {
            Self::Feature(feature) => plan.has(feature),
            Self::Step(wanted) => plan.steps().any(|(kind, _)| kind == wanted),
        }
    }

    fn is_fault(self) -> bool {
        matches!(self, Self::Step(kind) if kind.is_fault())
    }
}

#[derive(Debug, Default)]
pub(super) struct Pairs {
    counts: BTreeMap<Thing, u64>,
    /// The smaller one of each pair comes first.
    met: BTreeSet<(Thing, Thing)>,
}

impl Pairs {
    /// Adds an event of one lifetime. `faults` are those since the last audit.
    pub(super) fn add(&mut self, thing: Thing, faults: &[Kind]) {
        for &other in self.counts.keys() {
            let meets = match other {
                Thing::Feature(_) => true,
                Thing::Step(kind) if kind.is_fault() => faults.contains(&kind),
                Thing::Step(_) => !thing.is_fault(),
            };
            if meets && other != thing {
                self.met.insert((thing.min(other), thing.max(other)));
            }
        }
        *self.counts.entry(thing).or_default() += 1;
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.met.extend(&other.met);
        for (thing, count) in &other.counts {
            *self.counts.entry(*thing).or_default() += count;
        }
    }

    /// One line for each pair that has not met.
    pub(super) fn unmet(&self) -> Vec<String> {
        let all = Thing::all();
        let pairs = all
            .iter()
            .flat_map(|one| all.iter().map(move |other| (*one, *other)));
        let unmet = pairs.filter(|pair| pair.0 < pair.1 && !self.met.contains(pair));
        unmet
            .map(|(one, other)| format!("{} {}\n", one.name(), other.name()))
            .collect()
    }
}

/// Draws a triangle in which each name labels its row and the column below its first letter.
impl fmt::Display for Pairs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = Thing::all();
        for thing in &all {
            let earlier = all.iter().take_while(|other| *other < thing);
            let marks: String = earlier
                .map(|other| {
                    if self.met.contains(&(*other, *thing)) {
                        '#'
                    } else {
                        '.'
                    }
                })
                .collect();
            writeln!(
                f,
                "{marks}{} ({})",
                thing.name(),
                self.counts.get(thing).unwrap_or(&0)
            )?;
        }
        write!(
            f,
            "{} pairs have met (#), and {} have not (.)",
            self.met.len(),
            self.unmet().len()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_meets_only_the_steps_before_the_next_audit() {
        let mut pairs = Pairs::default();
        pairs.add(Thing::Feature(Feature::Backups), &[]);
        pairs.add(Thing::Step(Kind::Trim), &[]);
        pairs.add(Thing::Step(Kind::Kill), &[]);
        pairs.add(Thing::Step(Kind::BackUp), &[Kind::Kill]);
        pairs.add(Thing::Step(Kind::Sweep), &[]);
        let has_met = |pair: &str| !pairs.unmet().contains(&format!("{pair}\n"));
        assert!(
            ["backups kill", "kill back-up", "trim sweep"]
                .into_iter()
                .all(has_met)
        );
        assert!(!["kill trim", "kill sweep"].into_iter().any(has_met));
    }
}
