//! The checker of the copy workload. It checks all rules of [`transactions`], and
//! that each level copies exactly once.
//!
//! Pure. The history names the keys of the source and of each level ([`Levels`]). Every send has a
//! unique value, which encodes its [`origin`]: the value of the source record that it is a copy of.
//!
//! - Each level holds the origins of the level before, each once. So the last one holds those of
//!   the source.
//! - Copies from one partition to one partition keep their order.
//! - No offset is consumed by two committed transactions, not even that of a marker.
//! - A history without commits, aborts and fencings in both transaction versions, or without a
//!   stale member, proves nothing.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

use crate::history::{Action, Datum, History, Key, LEVELS, Name, Offset, Value};
use crate::log::facts::{Facts, ValueFacts};
use crate::log::value::records;
use crate::log::{self, Anomaly, Class, Evidence, Rules, Verdict};
use crate::transactions::{self, Account};

/// The source's values are below this limit. A copy's value modulo this limit is its origin.
const ORIGIN_END: i64 = 100_000_000;

/// The value of the source record that a value stems from.
pub(crate) fn origin(value: Value) -> Value {
    Value(value.0 % ORIGIN_END)
}

/// The value for a copy of `original`; `unused` is a value that nobody else has.
pub(crate) fn copy_of(original: Value, unused: Value) -> Value {
    Value(unused.0 * ORIGIN_END + origin(original).0)
}

/// The keys of the source, then those that each level writes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Levels(pub Vec<Vec<Key>>);

impl Levels {
    /// The levels that a history names, or `None` if it belongs to another workload.
    pub(crate) fn of(history: &History) -> Option<Self> {
        let mut attempts = history.attempts().iter();
        let levels = attempts.find_map(|attempt| match &attempt.action {
            Action::Other(name, levels) if name.as_str() == LEVELS => Some(levels),
            _ => None,
        })?;
        let keys = |level: &Datum| {
            level
                .items()
                .iter()
                .filter_map(Datum::natural)
                .map(Key)
                .collect()
        };
        Some(Self(levels.items().iter().map(keys).collect()))
    }

    /// The operation that names them.
    pub(crate) fn action(&self) -> Action {
        let level = |keys: &Vec<Key>| Datum::of_naturals(keys.iter().map(|key| key.0));
        Action::Other(
            Name::literal(LEVELS),
            Datum::Vector(self.0.iter().map(level).collect()),
        )
    }
}

/// Judges a history.
pub(crate) fn check(history: &History) -> Verdict {
    let levels = Levels::of(history).map_or_default(|levels| levels.0);
    let verdict = log::check_with(history, Rules::default(), |facts| {
        let mut found = transactions::find(facts, history);
        found.extend(consumed_twice(facts));
        if !history.is_cut_off() {
            for (input, output) in levels.iter().zip(levels.iter().skip(1)) {
                found.extend(compare(facts, input, output));
            }
        }
        found
    });
    let mut wanted = [
        transactions::COMMITS,
        transactions::ABORTS,
        transactions::FENCINGS,
    ]
    .concat();
    wanted.push(transactions::STALE_MEMBERS);
    verdict
        .lacking((levels.len() < 2).then_some("levels"))
        .lacking(transactions::first_missing(history, &wanted))
}

/// The values that were read from these keys, key by key in the order of the logs.
fn read<'a>(facts: &'a Facts<'_>, keys: &'a [Key]) -> impl Iterator<Item = &'a ValueFacts> {
    let logs = keys.iter().filter_map(|key| facts.logs.get(key));
    let values = logs
        .flat_map(|log| &log.entries)
        .map(|entry| &facts.values[entry.value]);
    values.filter(|value| value.read_by_ok.is_some())
}

/// Compares one level with the previous one. A duplicate in the previous level is that level's
/// fault, and counts only once here.
fn compare(facts: &Facts<'_>, input: &[Key], output: &[Key]) -> Vec<Anomaly> {
    let mut originals: HashMap<Value, &ValueFacts> = HashMap::new();
    for value in read(facts, input) {
        originals.entry(origin(value.value)).or_insert(value);
    }
    let mut found = Vec::new();
    let mut report = |class, value, writers: &[&ValueFacts]| {
        let writers: Vec<_> = writers.iter().filter_map(|value| value.writer).collect();
        found.push(records(facts, class, value, &writers));
    };
    let mut copies: HashMap<Value, &ValueFacts> = HashMap::new();
    // By input and output partition: the last copy, and the offset of its original.
    let mut last = HashMap::new();
    for copy in read(facts, output) {
        let Some(original) = originals.get(&origin(copy.value)) else {
            report(Class::PhantomCopy, copy, &[copy]);
            continue;
        };
        if let Some(first) = copies.insert(origin(copy.value), copy) {
            report(Class::DuplicateCopy, copy, &[first, copy]);
        } else if let Some((before, offset)) =
            last.insert((original.key, copy.key), (copy, original.offset))
            && offset > original.offset
        {
            report(Class::ReorderedCopy, copy, &[before, copy]);
        }
    }
    for (origin, original) in originals {
        if !copies.contains_key(&origin) {
            report(Class::LostCopy, original, &[original]);
        }
    }
    found
}

/// The evidence is the first offset that both have consumed.
fn consumed_twice(facts: &Facts<'_>) -> Vec<Anomaly> {
    let mut by_key: BTreeMap<Key, Vec<_>> = BTreeMap::new();
    for attempt in facts
        .attempts
        .iter()
        .filter(|attempt| facts.is_committed(attempt))
    {
        for one in Account::of(attempt)
            .into_iter()
            .flat_map(|account| account.consumed)
        {
            let range = (one.offsets.start, one.offsets.end, attempt.index());
            by_key.entry(one.key).or_default().push(range);
        }
    }
    let mut found = Vec::new();
    for (key, mut ranges) in by_key {
        ranges.sort_unstable();
        let mut furthest = None;
        for (start, end, operation) in ranges {
            if let Some((_, other)) = furthest.filter(|(reached, _)| start < *reached) {
                let evidence = Evidence::Offsets {
                    key,
                    offsets: vec![Offset(start)],
                    operations: vec![other, operation],
                };
                found.push(Anomaly::new(Class::ConsumedTwice, evidence));
            }
            furthest = furthest.max(Some((end, operation)));
        }
    }
    found
}
