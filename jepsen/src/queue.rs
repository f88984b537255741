//! The checker of the queue workload. It checks all rules of [`log`], and the
//! guarantees of a share group.
//!
//! Pure. A member alternates between a [`Loan`] and the acknowledgements of that loan.
//!
//! - Every record of the log is accepted or becomes a dead letter.
//! - No record is lent after its acceptance was confirmed.
//! - No record is lent to two members within one leader epoch and lock period.
//! - A history that lacks one of the [`events`] proves nothing.

mod operation;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

pub(crate) use operation::{Acknowledgement, Lent, Loan, Operation};

use crate::history::{Attempt, History, Key, Moment, Offset, Outcome, Value};
use crate::log::facts::Facts;
use crate::log::value::records;
use crate::log::{self, Anomaly, Class, Evidence, Rules, Verdict};

/// The lock duration of the group.
pub(crate) const LOCK: Duration = Duration::from_secs(1);
/// Nodes count in milliseconds, so a lock may end this much too early.
const ROUNDING: Duration = Duration::from_millis(2);

/// One record of a loan, and what its member did with it.
struct Delivery<'a> {
    borrowed: &'a Attempt,
    received: Moment,
    epoch: Option<u64>,
    value: Value,
    /// The acknowledgements in order: any renewals, and then one of another type.
    acknowledged: Vec<(Acknowledgement, &'a Attempt)>,
}

impl Delivery<'_> {
    fn attempt_to(&self, wanted: Acknowledgement, outcome: Outcome) -> Option<&Attempt> {
        let mut all = self.acknowledged.iter();
        let found = all.find(|(kind, attempt)| *kind == wanted && attempt.outcome == outcome);
        found.map(|(_, attempt)| *attempt)
    }

    /// The time until which the member certainly held the record. Only an answered acknowledgement
    /// shows that its session lasted that long.
    fn held_until(&self) -> Duration {
        let began = |attempt: &Attempt| Duration::from_nanos(attempt.invoked.time);
        let mut locked = began(self.borrowed);
        let mut until = Duration::ZERO;
        for (_, attempt) in &self.acknowledged {
            if attempt.outcome == Outcome::Info {
                break;
            }
            until = began(attempt).min((locked + LOCK).saturating_sub(ROUNDING));
            // A leader also confirms a late renewal if another member has finished the record
            // meanwhile.
            let is_in_time = attempt
                .completed
                .is_some_and(|end| Duration::from_nanos(end.time) + ROUNDING < locked + LOCK);
            if attempt.outcome == Outcome::Fail || !is_in_time {
                break;
            }
            locked = began(attempt);
        }
        until
    }

    fn shares_epoch_with(&self, other: &Self) -> bool {
        self.epoch.is_some() && self.epoch == other.epoch
    }

    /// The rule, if any, that is broken by `later`, a delivery that was received after this one.
    fn conflict_with(&self, later: &Self) -> Option<Class> {
        let accepted = self.attempt_to(Acknowledgement::Accept, Outcome::Ok);
        if accepted.is_some_and(|accepted| accepted.index() < later.borrowed.invoked.index) {
            return Some(Class::LentAfterAcceptance);
        }
        let received = Duration::from_nanos(later.received.time);
        // Unless one of these holds, `later` may be the delayed answer to an earlier loan that has
        // ended since.
        let is_current = self.received < later.borrowed.invoked || received < later.held_until();
        (self.shares_epoch_with(later) && is_current && received < self.held_until())
            .then_some(Class::LentTwice)
    }
}

#[derive(Default)]
struct Ledger<'a> {
    /// The deliveries of each record, in the order in which they were received.
    deliveries: BTreeMap<(Key, Offset), Vec<Delivery<'a>>>,
    /// `None` if the run never read the dead-letter topic.
    dead_letters: Option<HashSet<Value>>,
}

impl<'a> Ledger<'a> {
    fn of(history: &'a History) -> Self {
        let mut ledger = Self::default();
        for attempt in history.attempts() {
            match Operation::of(&attempt.action) {
                Some(Operation::Borrow(Some(loan))) => {
                    for lent in loan.records {
                        ledger
                            .deliveries
                            .entry((loan.key, lent.offset))
                            .or_default()
                            .push(Delivery {
                                borrowed: attempt,
                                received: attempt.completed.unwrap_or(attempt.invoked),
                                epoch: loan.epoch,
                                value: lent.value,
                                acknowledged: Vec::new(),
                            });
                    }
                }
                Some(Operation::Acknowledge(key, acknowledgements)) => {
                    for (offset, kind) in acknowledgements {
                        let mut all = ledger
                            .deliveries
                            .get_mut(&(key, offset))
                            .into_iter()
                            .flatten();
                        if let Some(own) = all.rfind(|one| one.borrowed.process == attempt.process)
                        {
                            own.acknowledged.push((kind, attempt));
                        }
                    }
                }
                Some(Operation::DeadLetters(values)) => {
                    ledger.dead_letters = Some(values.into_iter().collect());
                }
                Some(Operation::Borrow(None)) | None => {}
            }
        }
        for deliveries in ledger.deliveries.values_mut() {
            deliveries.sort_by_key(|one| one.received);
        }
        ledger
    }

    fn conflicts(&self) -> Vec<Anomaly> {
        let mut found = Vec::new();
        for (&(key, offset), deliveries) in &self.deliveries {
            for (position, one) in deliveries.iter().enumerate() {
                for later in &deliveries[position + 1..] {
                    found.extend(
                        one.conflict_with(later)
                            .map(|class| anomaly(class, key, offset, &[one, later])),
                    );
                }
            }
        }
        found
    }

    /// Compares the deliveries with the log, which has been read to its end.
    fn compare(&self, facts: &Facts<'_>, dead_letters: &HashSet<Value>) -> Vec<Anomaly> {
        let read = facts
            .values
            .iter()
            .filter(|value| value.read_by_ok.is_some());
        let log: HashMap<_, _> = read
            .filter_map(|value| Some(((value.key, value.offset?), value)))
            .collect();
        let mut found = Vec::new();
        for (record, value) in &log {
            let (key, offset) = *record;
            let deliveries = self.deliveries.get(record).map_or(&[][..], Vec::as_slice);
            let wrong = deliveries.iter().filter(|one| one.value != value.value);
            found.extend(wrong.map(|one| anomaly(Class::InconsistentOffsets, key, offset, &[one])));
            let has = |outcome| {
                deliveries
                    .iter()
                    .any(|one| one.attempt_to(Acknowledgement::Accept, outcome).is_some())
            };
            if !has(Outcome::Ok) && !has(Outcome::Info) && !dead_letters.contains(&value.value) {
                found.push(records(
                    facts,
                    Class::Unfinished,
                    value,
                    value.writer.as_slice(),
                ));
            }
        }
        found
    }

    fn events(&self) -> [(&'static str, usize); 8] {
        let count = |kind, outcome| {
            let all = self.deliveries.values().flatten();
            all.filter(|one| one.attempt_to(kind, outcome).is_some())
                .count()
        };
        let pairs = self
            .deliveries
            .values()
            .flat_map(|all| all.iter().zip(all.iter().skip(1)));
        [
            (
                "accepted records",
                count(Acknowledgement::Accept, Outcome::Ok),
            ),
            (
                "released records",
                count(Acknowledgement::Release, Outcome::Ok),
            ),
            (
                "rejected records",
                count(Acknowledgement::Reject, Outcome::Ok),
            ),
            ("renewed locks", count(Acknowledgement::Renew, Outcome::Ok)),
            (
                "refused acceptances",
                count(Acknowledgement::Accept, Outcome::Fail),
            ),
            (
                "abandoned records",
                self.deliveries
                    .values()
                    .flatten()
                    .filter(|one| one.acknowledged.is_empty())
                    .count(),
            ),
            (
                "redeliveries within a leader epoch",
                pairs
                    .filter(|(one, next)| one.shares_epoch_with(next))
                    .count(),
            ),
            (
                "dead letters",
                self.dead_letters.as_ref().map_or(0, HashSet::len),
            ),
        ]
    }
}

fn anomaly(class: Class, key: Key, offset: Offset, deliveries: &[&Delivery<'_>]) -> Anomaly {
    let evidence = Evidence::Offsets {
        key,
        offsets: vec![offset],
        operations: deliveries.iter().map(|one| one.received.index).collect(),
    };
    Anomaly::new(class, evidence)
}

/// Judges a history.
pub(crate) fn check(history: &History) -> Verdict {
    let ledger = Ledger::of(history);
    let verdict = log::check_with(history, Rules::default(), |facts| {
        let mut found = ledger.conflicts();
        if let Some(dead_letters) = &ledger.dead_letters {
            found.extend(ledger.compare(facts, dead_letters));
        }
        found
    });
    let missing = ledger.events().into_iter().find(|(_, count)| *count == 0);
    verdict.lacking(missing.map(|(event, _)| event))
}

/// What happened to the records of the share group, and how often.
pub(crate) fn events(history: &History) -> impl Iterator<Item = (&'static str, u64)> {
    let events = Ledger::of(history)
        .events()
        .into_iter()
        .filter(|(_, count)| *count > 0);
    events.map(|(event, count)| (event, count.try_into().unwrap_or(u64::MAX)))
}
