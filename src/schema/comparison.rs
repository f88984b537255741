//! The bookkeeping of a compatibility check: the path, the reasons, recursion and the limits.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use crate::error::clip;
use crate::limits::{COMPARISON_STEPS_MAX, REASONS_MAX, WALK_DEPTH_MAX};

/// The index of a type of the reader and of a type of the writer.
type Pair = (usize, usize);

#[derive(Default)]
pub(crate) struct Comparison {
    path: String,
    reasons: Vec<Rc<str>>,
    /// The first reason of each pair. A pair in progress counts as compatible, which ends
    /// recursion.
    verdicts: HashMap<Pair, Option<Rc<str>>>,
    /// Pairs that count as compatible, perhaps only because an earlier one is still in progress.
    assumed: Vec<Pair>,
    depth: usize,
    steps: usize,
}

impl Comparison {
    /// Returns the reasons. A check that reaches a limit never reports compatibility.
    pub(crate) fn run(check: impl FnOnce(&mut Self)) -> Vec<String> {
        let mut this = Self::default();
        check(&mut this);
        if !this.spend(0) {
            return vec![format!(
                "the comparison exceeds the limit of {COMPARISON_STEPS_MAX} steps or {WALK_DEPTH_MAX} nested types; \
                simplify the schemas, or use the compatibility level NONE"
            )];
        }
        let mut seen = HashSet::new();
        this.reasons
            .iter()
            .filter(|reason| seen.insert(*reason))
            .take(REASONS_MAX)
            .map(ToString::to_string)
            .collect()
    }

    /// Returns whether the check may continue.
    pub(crate) fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_add(steps);
        self.steps <= COMPARISON_STEPS_MAX
    }

    /// Like [`Self::spend`], for reading `text` once.
    pub(crate) fn spend_on(&mut self, text: &str) -> bool {
        self.spend(1 + text.len() / 32)
    }

    pub(crate) fn add_reason(&mut self, reason: &str) {
        let path = if self.path.is_empty() {
            "/"
        } else {
            &self.path
        };
        let reason = format!("{}: {}", clip(path), clip(reason));
        if self.spend_on(&reason) {
            self.reasons.push(reason.into());
        }
    }

    pub(crate) fn at(&mut self, step: &str, check: impl FnOnce(&mut Self)) {
        if self.spend_on(step) {
            let length = self.path.len();
            self.path.extend(["/", step]);
            check(self);
            self.path.truncate(length);
        }
    }

    /// Runs a check without keeping its reasons.
    pub(crate) fn passes(&mut self, check: impl FnOnce(&mut Self)) -> bool {
        let before = self.reasons.len();
        check(self);
        self.reasons.drain(before..).len() == 0
    }

    /// Runs a check, and withdraws its reasons if the alternative holds.
    pub(crate) fn unless(
        &mut self,
        alternative: impl FnOnce(&mut Self) -> bool,
        check: impl FnOnce(&mut Self),
    ) {
        let before = self.reasons.len();
        check(self);
        if self.reasons.len() > before && alternative(self) {
            self.reasons.truncate(before);
        }
    }

    /// Runs a check unless the verdict for the pair is known.
    pub(crate) fn once(&mut self, pair: Pair, check: impl FnOnce(&mut Self)) {
        if !self.spend(if self.depth < WALK_DEPTH_MAX {
            2
        } else {
            usize::MAX
        }) {
            return;
        }
        if let Some(verdict) = self.verdicts.get(&pair) {
            return self.reasons.extend(verdict.clone());
        }
        let reasons = self.reasons.len();
        let assumed = self.assumed.len();
        self.verdicts.insert(pair, None);
        self.assumed.push(pair);
        self.depth += 1;
        check(self);
        self.depth -= 1;
        if let Some(reason) = self.reasons.get(reasons) {
            for doubtful in self.assumed.drain(assumed..) {
                self.verdicts.remove(&doubtful);
            }
            self.verdicts.insert(pair, Some(Rc::clone(reason)));
        }
    }
}
