//! Chooses a group's protocol by a vote of its members.
//!
//! - A protocol is a candidate if every member supports it. A member that lists a protocol twice
//!   counts once.
//! - A joining member must support one of the candidates, so a group with members always has a
//!   candidate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::group::counts::Counts;
use crate::group::request::Protocol;

/// The number of members that support each protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct Votes {
    supporters: Counts<Arc<str>>,
}

impl Votes {
    /// Adds one member to the number of supporters of each of `protocols`.
    pub(in crate::group) fn add(&mut self, protocols: &[Protocol]) {
        for name in distinct_protocol_names(protocols) {
            self.supporters.add(&name);
        }
    }

    /// Stops counting a member that supported `protocols`.
    pub(in crate::group) fn remove(&mut self, protocols: &[Protocol]) {
        for name in distinct_protocol_names(protocols) {
            self.supporters.remove(&name);
        }
    }

    /// Whether all members support the protocol. `members` is the number of members.
    pub(in crate::group) fn is_supported_by_all(&self, name: &str, members: usize) -> bool {
        self.supporters.count_of(name) == members
    }

    /// Returns the protocol with the most votes. Each member votes for the first protocol in its
    /// list that all members support. A tie goes to the name that sorts first, so that every
    /// coordinator makes the same choice.
    pub(super) fn winning_protocol<'a>(
        &self,
        members: usize,
        ballots: impl Iterator<Item = &'a [Protocol]>,
    ) -> Option<Arc<str>> {
        let mut votes: BTreeMap<Arc<str>, usize> = BTreeMap::new();
        for protocols in ballots {
            let vote = protocols
                .iter()
                .find(|protocol| self.is_supported_by_all(&protocol.name, members));
            if let Some(protocol) = vote {
                *votes.entry(Arc::clone(&protocol.name)).or_default() += 1;
            }
        }
        // `max_by_key` returns the last maximum, so iterate in reverse to get the first name.
        let winner = votes.into_iter().rev().max_by_key(|(_, votes)| *votes);
        winner.map(|(name, _)| name)
    }
}

fn distinct_protocol_names(protocols: &[Protocol]) -> BTreeSet<Arc<str>> {
    protocols
        .iter()
        .map(|protocol| Arc::clone(&protocol.name))
        .collect()
}
