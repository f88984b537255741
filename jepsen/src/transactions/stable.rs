//! Anomalies of the last stable offset, found in the answers to `ListOffsets`.
//!
//! A deposed leader may report an old offset, so a *look* (one query) is compared only with looks
//! of the same or an earlier leader epoch that ended before it began. A new leader must not answer
//! until it knows as much as its predecessor (KIP-207).

use std::collections::{BTreeMap, BTreeSet};

use super::account::Account;
use crate::history::{Action, Attempt, Datum, Index, Key, Name, OFFSETS, Offset, Outcome};
use crate::log::facts::Facts;
use crate::log::{Anomaly, Class, Evidence};

/// The high watermark and the last stable offset that a key's leader reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Look {
    /// The key.
    pub key: Key,
    /// The leader epoch that the requests named.
    pub epoch: u64,
    /// The high watermark, which was asked for first.
    pub end: Offset,
    /// The last stable offset.
    pub stable: Offset,
}

impl Look {
    /// The action for the history: the request if `look` is `None`, and otherwise its answer.
    pub(crate) fn action(look: Option<Self>) -> Action {
        let numbers =
            |look: Self| Datum::of_naturals([look.key.0, look.epoch, look.end.0, look.stable.0]);
        Action::Other(Name::literal(OFFSETS), look.map_or(Datum::Nil, numbers))
    }

    /// Whether all transactions that were open at the start of the look have ended.
    pub(crate) fn is_settled(self) -> bool {
        self.stable >= self.end
    }

    fn of(attempt: &Attempt) -> Option<Self> {
        let Action::Other(name, datum) = &attempt.action else {
            return None;
        };
        let [key, epoch, end, stable] = datum.naturals().filter(|_| name.as_str() == OFFSETS)?;
        Some(Self {
            key: Key(key),
            epoch,
            end: Offset(end),
            stable: Offset(stable),
        })
    }
}

/// A look with its beginning and its end in the history.
#[derive(Clone, Copy, Debug)]
struct Timed {
    look: Look,
    began: Index,
    ended: Index,
}

/// Finds all anomalies of the last stable offset.
pub(super) fn find(
    facts: &Facts<'_>,
    accounts: &[Option<Account>],
    is_cut_off: bool,
) -> Vec<Anomaly> {
    let mut by_key: BTreeMap<Key, Vec<Timed>> = BTreeMap::new();
    for attempt in facts.attempts {
        if let Some(look) = Look::of(attempt) {
            by_key.entry(look.key).or_default().push(Timed {
                look,
                began: attempt.invoked.index,
                ended: attempt.index(),
            });
        }
    }
    let mut found = Vec::new();
    if !is_cut_off {
        let keys: BTreeSet<_> = facts.values.iter().map(|value| value.key).collect();
        let last = |key| by_key.get(&key).and_then(|looks| looks.last());
        found.extend(keys.into_iter().filter_map(|key| stuck(key, last(key))));
    }
    for looks in by_key.values_mut() {
        found.extend(nonmonotonic(looks));
        retain_rises(looks);
    }
    for (attempt, account) in facts.attempts.iter().zip(accounts) {
        let commit = account.as_ref().and_then(|account| account.commit_asked);
        found.extend(commit.and_then(|commit| premature(&by_key, attempt, commit)));
    }
    found
}

fn anomaly(class: Class, key: Key, offsets: Vec<Offset>, operations: Vec<Index>) -> Anomaly {
    let evidence = Evidence::Offsets {
        key,
        offsets,
        operations,
    };
    Anomaly::new(class, evidence)
}

/// Checks that a key's last look is settled. A key without any look also counts as stuck, because
/// nothing shows that it advanced.
fn stuck(key: Key, last: Option<&Timed>) -> Option<Anomaly> {
    let (offsets, operations) = match last {
        Some(last) if last.look.is_settled() => return None,
        Some(last) => (vec![last.look.stable, last.look.end], vec![last.ended]),
        None => Default::default(),
    };
    Some(anomaly(Class::StuckLso, key, offsets, operations))
}

/// `looks` are in the order in which they began.
fn nonmonotonic(looks: &[Timed]) -> Vec<Anomaly> {
    debug_assert!(looks.is_sorted_by_key(|timed| timed.began));
    let mut by_end = looks.to_vec();
    by_end.sort_unstable_by_key(|timed| timed.ended);
    let mut by_end = by_end.into_iter().peekable();
    let mut highest: BTreeMap<u64, Timed> = BTreeMap::new();
    let mut found = Vec::new();
    for later in looks {
        while let Some(over) = by_end.next_if(|timed| timed.ended < later.began) {
            let of_epoch = highest.entry(over.look.epoch).or_insert(over);
            if over.look.stable > of_epoch.look.stable {
                *of_epoch = over;
            }
        }
        let mut earlier = highest.range(..=later.look.epoch).map(|(_, timed)| timed);
        if let Some(earlier) = earlier.rfind(|timed| timed.look.stable > later.look.stable) {
            let offsets = vec![earlier.look.stable, later.look.stable];
            let operations = vec![earlier.ended, later.ended];
            found.push(anomaly(
                Class::NonmonotonicLso,
                later.look.key,
                offsets,
                operations,
            ));
        }
    }
    found
}

/// Keeps only the looks that reported a higher last stable offset than all that ended before them,
/// in the order of their ends.
fn retain_rises(looks: &mut Vec<Timed>) {
    looks.sort_unstable_by_key(|timed| timed.ended);
    looks.dedup_by(|later, kept| later.look.stable <= kept.look.stable);
}

/// Finds a last stable offset that passed an open transaction. Only a committed transaction is
/// known to have been open until it asked to commit, because any other may have timed out.
fn premature(
    rises: &BTreeMap<Key, Vec<Timed>>,
    attempt: &Attempt,
    commit: Index,
) -> Option<Anomaly> {
    if attempt.outcome != Outcome::Ok {
        return None;
    }
    attempt.sent().find_map(|(key, offset, _)| {
        let rises = rises.get(&key)?;
        let highest = rises[..rises.partition_point(|timed| timed.ended < commit)].last()?;
        let offset = offset.filter(|offset| highest.look.stable > *offset)?;
        let offsets = vec![offset, highest.look.stable];
        let operations = vec![attempt.index(), highest.ended];
        Some(anomaly(Class::PrematureLso, key, offsets, operations))
    })
}
