//! Draws conclusions from the observations of all nodes (decision 0044). Pure.
//!
//! Silence and slowness take several witnesses. Broken links are blamed on the fewest nodes that
//! explain all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_platform::collect::CollectTree as _;
use ottla_storage::pace::Backoff;
use ottla_storage::time::MonoMillis;

use super::messages::{Observations, Sight};
use crate::metadata::BrokerId;
use crate::metadata::image::Ailment;

/// A node is slow if its answers are this late or its flushes take this long, and that is
/// [`SLOWER_BY`] times as much as the others'.
const LATE_MS: u64 = 30;
const FLUSH_MS: u64 = 100;
const SLOWER_BY: u64 = 4;
const SLOW_FOR: Duration = Duration::from_secs(5);
/// The witnesses of a broken link notice it at different moments.
pub(super) const BROKEN_FOR: Duration = Duration::from_millis(1500);
/// The stable period before a node returns. It doubles with each relapse.
const STABLE: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_mins(5));
/// A slow node often recovers just because it has less to do, so it has to be stable for this many
/// times as long.
const SLOW_STABLE_FACTOR: u32 = 3;
const RELAPSE_WITHIN: Duration = Duration::from_mins(30);

/// The observations of the leader and of the nodes that answer it.
#[derive(Debug, Default)]
pub(super) struct Picture {
    pub(super) observations: BTreeMap<BrokerId, Observations>,
    pub(super) voters: BTreeSet<BrokerId>,
    /// The voters and the unfenced brokers.
    pub(super) live: BTreeSet<BrokerId>,
}

/// A node that cannot reach another one.
pub(super) type Break = (BrokerId, BrokerId);

impl Picture {
    fn sights_of(&self, node: BrokerId) -> impl Iterator<Item = (BrokerId, &Sight)> + Clone {
        self.observations
            .iter()
            .filter_map(move |(witness, seen)| Some((*witness, seen.peers.get(&node.get())?)))
    }

    fn sights(&self) -> impl Iterator<Item = (Break, &Sight)> {
        self.observations.iter().flat_map(|(witness, seen)| {
            seen.peers
                .iter()
                .filter_map(|(node, sight)| Some(((*witness, BrokerId::from_wire(*node)?), sight)))
        })
    }

    pub(super) fn is_heard(&self, node: BrokerId) -> bool {
        self.observations.contains_key(&node) || self.sights_of(node).any(|(_, it)| !it.is_silent)
    }

    /// Whether no node hears this one, and the witnesses are a majority of both the voters and the
    /// live nodes.
    pub(super) fn is_silent(&self, node: BrokerId) -> bool {
        let is_majority = |set: &BTreeSet<_>| {
            self.sights_of(node)
                .filter(|(witness, _)| set.contains(witness))
                .count()
                > set.len() / 2
        };
        !self.is_heard(node) && is_majority(&self.voters) && is_majority(&self.live)
    }

    /// Less evidence keeps a node sidelined, so that it does not return just because a witness is
    /// busy or down.
    fn is_slow(&self, node: BrokerId, is_sidelined: bool) -> bool {
        let (factor, witnesses) = if is_sidelined {
            (SLOWER_BY / 2, 1)
        } else {
            (SLOWER_BY, 2)
        };
        let lateness = self.sights_of(node).map(|(_, it)| it.late_ms);
        let is_late = |limit| {
            lateness.clone().filter(|late| *late >= limit).count()
                >= (lateness.clone().count() / 2 + 1).max(witnesses)
        };
        let among_others = || {
            let others = self
                .sights()
                .filter(|((from, to), it)| *from != node && *to != node && !it.is_silent);
            let mut others: Vec<_> = others.map(|(_, it)| it.late_ms).collect();
            others.sort_unstable();
            others.get(others.len() / 2).copied().unwrap_or(0)
        };
        let flushes = self
            .observations
            .iter()
            .filter(|(id, _)| **id != node)
            .filter_map(|(_, it)| it.flush_ms);
        let flushes = self
            .observations
            .get(&node)
            .and_then(|it| Some((it.flush_ms?, flushes.max()?.max(it.best_flush_ms))));
        (is_late(LATE_MS) && is_late(among_others().saturating_mul(factor)))
            || flushes
                .is_some_and(|(own, others)| own >= FLUSH_MS.max(others.saturating_mul(SLOWER_BY)))
    }

    /// The broken links to nodes that are running.
    pub(super) fn breaks(&self, is_broken: fn(&Sight) -> bool) -> Vec<Break> {
        self.sights()
            .filter(|((_, to), it)| is_broken(it) && self.is_heard(*to))
            .map(|(link, _)| link)
            .collect()
    }

    /// What is wrong with each node at this moment.
    pub(super) fn ailments(
        &self,
        is_sidelined: impl Fn(BrokerId) -> bool,
    ) -> BTreeMap<BrokerId, Ailment> {
        let mut found = BTreeMap::new();
        let mut breaks = self.breaks(|it| it.is_closed);
        while let Some(node) = suspects(&breaks)
            .into_iter()
            .max_by_key(|it| (is_sidelined(*it), breaks.iter().any(|(_, to)| to == it)))
        {
            let is_unreachable = breaks.iter().any(|(_, to)| *to == node);
            found.insert(
                node,
                if is_unreachable {
                    Ailment::Unreachable
                } else {
                    Ailment::Isolated
                },
            );
            breaks.retain(|(from, to)| *from != node && *to != node);
        }
        if found.len() > (self.live.len().saturating_sub(1) / 2).max(1) {
            // The fault is the network's or the configuration's.
            found.clear();
        }
        for node in self
            .live
            .iter()
            .chain(self.observations.keys())
            .filter(|it| self.is_heard(**it) && self.is_slow(**it, is_sidelined(**it)))
        {
            found.entry(*node).or_insert(Ailment::Slow);
        }
        found
    }

    /// The voter that should lead instead of `leader`: it works with more of the `brokers`, or with
    /// as many while the leader is sick.
    pub(super) fn successor(
        &self,
        leader: BrokerId,
        brokers: &BTreeSet<BrokerId>,
        is_sick: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let reach = |voter: BrokerId, nodes: &BTreeSet<BrokerId>, works: fn(&Sight) -> bool| {
            let peers = &self.observations.get(&voter)?.peers;
            let others = nodes
                .iter()
                .filter(|it| peers.get(&it.get()).is_some_and(works));
            Some(others.count() + usize::from(nodes.contains(&voter)))
        };
        // A node that never calls anybody runs an older release.
        let calls = |it: &BrokerId| {
            self.observations.contains_key(it) || self.sights_of(*it).any(|(_, it)| !it.is_mute)
        };
        let brokers = brokers.iter().copied().filter(calls).collect_tree();
        let rank = |voter| {
            (
                reach(voter, &brokers, |it| {
                    !(it.is_deaf || it.is_mute || it.is_silent)
                }),
                !is_sick(voter),
            )
        };
        let electable =
            self.voters.iter().copied().filter(|it| {
                reach(*it, &self.voters, |it| !it.is_deaf) > Some(self.voters.len() / 2)
            });
        electable
            .max_by_key(|it| rank(*it))
            .filter(|it| rank(*it) > rank(leader))
    }
}

/// The nodes that are at an end of the most broken links.
pub(super) fn suspects(breaks: &[Break]) -> Vec<BrokerId> {
    let mut counts = BTreeMap::new();
    for node in breaks.iter().flat_map(|(from, to)| [*from, *to]) {
        *counts.entry(node).or_insert(0) += 1;
    }
    let most = counts.values().max().copied();
    counts
        .into_iter()
        .filter(|(_, count)| Some(*count) == most)
        .map(|(node, _)| node)
        .collect()
}

/// A finding that counts only once it has lasted.
#[derive(Debug)]
pub(super) struct Lasting<T>(Option<(T, MonoMillis)>);

impl<T> Default for Lasting<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Copy + PartialEq> Lasting<T> {
    pub(super) fn note(
        &mut self,
        now: MonoMillis,
        found: Option<T>,
        patience: Duration,
    ) -> Option<T> {
        let since = self
            .0
            .filter(|(before, _)| Some(*before) == found)
            .map_or(now, |(_, since)| since);
        self.0 = found.map(|it| (it, since));
        found.filter(|_| now.since(since) >= patience)
    }
}

/// The history of one process, which keeps it from flapping.
#[derive(Debug)]
pub(super) struct AilmentHistory {
    ailment: Lasting<Ailment>,
    unwell_at: MonoMillis,
    stable: Backoff,
    was_sidelined: bool,
}

/// A node at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Symptoms {
    pub(super) ailment: Option<Ailment>,
    pub(super) is_heard: bool,
    /// What the metadata say.
    pub(super) sidelined: Option<Ailment>,
}

impl AilmentHistory {
    pub(super) fn new(now: MonoMillis) -> Self {
        Self {
            ailment: Lasting::default(),
            unwell_at: now,
            stable: STABLE,
            was_sidelined: false,
        }
    }

    /// Why the node should be sidelined now, if it should. A follower may lag for at least
    /// `patience`.
    pub(super) fn note(
        &mut self,
        now: MonoMillis,
        symptoms: Symptoms,
        patience: Duration,
    ) -> Option<Ailment> {
        let Symptoms {
            ailment,
            is_heard,
            sidelined,
        } = symptoms;
        if std::mem::replace(&mut self.was_sidelined, sidelined.is_some()) && sidelined.is_none() {
            self.stable.fail();
        } else if now.since(self.unwell_at) > RELAPSE_WITHIN {
            self.stable.reset();
        }
        if ailment.is_some() || !is_heard {
            self.unwell_at = now;
        }
        let least = match ailment {
            Some(Ailment::Slow) => SLOW_FOR.max(patience),
            Some(Ailment::Isolated) => BROKEN_FOR.max(patience),
            // A leader has to be replaced before it drops the followers that cannot reach it.
            _ => BROKEN_FOR,
        };
        let factor = if sidelined == Some(Ailment::Slow) {
            SLOW_STABLE_FACTOR
        } else {
            1
        };
        let lasting = self.ailment.note(now, ailment, least);
        lasting.or_else(|| {
            sidelined.filter(|_| now.since(self.unwell_at) < self.stable.pause() * factor)
        })
    }
}

#[cfg(test)]
mod tests;
