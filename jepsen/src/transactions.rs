//! The checker of the transactions workload. It checks all rules of [`log`], and the
//! guarantees of transactions.
//!
//! Pure. An operation with the verb `txn` is one transaction, and every poll is `read_committed`.
//!
//! - C3: no value of a transaction is read before it asks to commit, or if it fails. In the end,
//!   either all its values are read or none.
//! - C4: a producer that was fenced does not commit.
//! - R7: the last stable offset stays before open transactions, never goes back, and reaches the
//!   log's end (`stable`).
//! - A history without commits, aborts, fencings and timeouts in both transaction versions proves
//!   nothing.

mod account;
mod stable;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;

pub(crate) use account::{Account, Consumed, Disturbance, End, TransactionVersion};
pub(crate) use stable::Look;

use crate::history::{Attempt, History, Outcome};
use crate::log::facts::{Facts, ValueFacts};
use crate::log::value::records;
use crate::log::{self, Anomaly, Class, Rules, Verdict, cycle};

/// Names of events in reports, by transaction version.
pub(crate) const COMMITS: [&str; 2] = ["commits in version 1", "commits in version 2"];
pub(crate) const ABORTS: [&str; 2] = ["aborts in version 1", "aborts in version 2"];
pub(crate) const FENCINGS: [&str; 2] = ["fencings in version 1", "fencings in version 2"];
const TIMEOUTS: [&str; 2] = ["timeouts in version 1", "timeouts in version 2"];
/// A member that had lost its place in its group could not commit its offsets.
pub(crate) const STALE_MEMBERS: &str = "stale members refused";
const ABANDONED: &str = "abandoned transactions";
const UNCLEAR: &str = "unclear commits";

/// Judges a history.
pub(crate) fn check(history: &History) -> Verdict {
    let verdict = log::check_with(history, Rules::default(), |facts| find(facts, history));
    let wanted = [COMMITS, ABORTS, FENCINGS, TIMEOUTS];
    verdict.lacking(first_missing(history, wanted.as_flattened()))
}

/// Counts how the history's transactions ended. Only those that wrote something are counted.
pub(crate) fn events(history: &History) -> BTreeMap<&'static str, u64> {
    let mut events = BTreeMap::new();
    for event in history.attempts().iter().filter_map(event) {
        *events.entry(event).or_default() += 1;
    }
    events
}

fn event(attempt: &Attempt) -> Option<&'static str> {
    let account = Account::of(attempt)?;
    attempt.sent().find_map(|(_, offset, _)| offset)?;
    let by_version = |[first, second]: [&'static str; 2]| match account.version {
        TransactionVersion::One => Some(first),
        TransactionVersion::Two => Some(second),
    };
    match (account.end, account.disturbance) {
        (End::Committed, _) => by_version(COMMITS),
        (End::Aborted, _) => by_version(ABORTS),
        (End::Refused, Some(Disturbance::Fenced)) => by_version(FENCINGS),
        (End::Refused, Some(Disturbance::Overslept)) => by_version(TIMEOUTS),
        (End::StaleMember, _) => Some(STALE_MEMBERS),
        (End::Abandoned, _) => Some(ABANDONED),
        (End::Unclear, _) => Some(UNCLEAR),
        (End::Refused, None) | (End::GivenUp, _) => None,
    }
}

/// The first of these events that never happened.
pub(crate) fn first_missing(history: &History, wanted: &[&'static str]) -> Option<&'static str> {
    let events = events(history);
    let mut wanted = wanted.iter().copied();
    wanted.find(|event| !events.contains_key(event))
}

/// Finds the anomalies that the log workload does not check.
pub(crate) fn find(facts: &Facts<'_>, history: &History) -> Vec<Anomaly> {
    let accounts: Vec<_> = facts.attempts.iter().map(Account::of).collect();
    let mut found = cycle::of_reads(facts);
    for value in &facts.values {
        found.extend(uncommitted_read(facts, &accounts, value));
    }
    for (position, account) in accounts.iter().enumerate() {
        let Some(account) = account else { continue };
        found.extend(fenced_commit(facts, position, account));
        if !history.is_cut_off() {
            found.extend(torn(facts, position));
        }
    }
    found.extend(stable::find(facts, &accounts, history.is_cut_off()));
    found
}

/// Finds two reads that the log workload allows: an aborted value that only failed operations read,
/// and a value that another client read before its commit was requested.
fn uncommitted_read(
    facts: &Facts<'_>,
    accounts: &[Option<Account>],
    value: &ValueFacts,
) -> Option<Anomaly> {
    let (writer, reader) = value.writer.zip(value.read_first)?;
    if writer == reader {
        return None;
    }
    let class = if facts.attempts[writer].outcome == Outcome::Fail {
        value.read_by_ok.is_none().then_some(Class::G1a)
    } else {
        let commit = accounts[writer].as_ref()?.commit_asked?;
        (facts.attempts[reader].completed?.index < commit).then_some(Class::PrecommittedRead)
    };
    Some(records(facts, class?, value, &[writer, reader]))
}

fn sent<'a>(facts: &'a Facts<'_>, writer: usize) -> impl Iterator<Item = &'a ValueFacts> {
    let sent = facts.attempts[writer].sent();
    sent.filter_map(|(key, _, value)| facts.value(key, value))
}

fn fenced_commit(facts: &Facts<'_>, writer: usize, account: &Account) -> Option<Anomaly> {
    let is_fenced = account.disturbance == Some(Disturbance::Fenced);
    let is_wrong = is_fenced && facts.is_committed(&facts.attempts[writer]);
    let value = sent(facts, writer).next().filter(|_| is_wrong)?;
    Some(records(facts, Class::FencedCommit, value, &[writer]))
}

/// The evidence is a value that is missing, its writer, and a reader of another one.
fn torn(facts: &Facts<'_>, writer: usize) -> Option<Anomaly> {
    let reader = sent(facts, writer).find_map(|value| value.read_by_ok)?;
    let missing = sent(facts, writer).find(|value| value.read_by_ok.is_none())?;
    Some(records(
        facts,
        Class::TornTransaction,
        missing,
        &[writer, reader],
    ))
}
