//! Finds, remembers and reports that a leader's history contradicts what is committed on this node.
//!
//! This happens when a majority of the voters has lost committed entries and has elected a leader. This node refuses that
//! leader's entries and snapshots and keeps its own, and only an operator can decide which history counts.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::archive::LogIdRecord;
use crate::node::Inner;
use crate::rpc::{Call, Refusal};

const REPORT_EVERY: Duration = Duration::from_secs(10);

/// When the fork was last reported, if this node has found one.
#[derive(Debug, Default)]
pub(crate) struct Fork(Mutex<Option<Instant>>);

impl Fork {
    pub(crate) fn is_found(&self) -> bool {
        self.reported().is_some()
    }

    /// A leader has shown that its log holds everything that is committed here.
    pub(super) fn agreed(&self) {
        *self.reported() = None;
    }

    fn refuse(&self, leader: u64) {
        let mut reported = self.reported();
        if reported.is_some_and(|at| at.elapsed() < REPORT_EVERY) {
            return;
        }
        *reported = Some(Instant::now());
        tracing::error!(
            "this node holds committed metadata that the quorum's leader, node {leader}, lacks, so it does not follow that \
             leader: a data directory was restored from a backup. To keep this node's metadata, stop all nodes and replace \
             the directory `raft` of the others with a copy of this node's. To keep the leader's, stop this node and remove its \
             directory `raft`"
        );
    }

    fn reported(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    /// Refuses a call that would replace what is committed here by another history.
    pub(super) fn check_history(&self, caller: u64, call: &Call) -> Result<(), Refusal> {
        if self.is_of_another_history(call) {
            self.fork.refuse(caller);
            return Err(Refusal::UnknownSender);
        }
        Ok(())
    }

    fn is_of_another_history(&self, call: &Call) -> bool {
        let (ids, committed): (Vec<LogIdRecord>, _) = match call {
            Call::Append {
                previous,
                entries,
                committed,
                ..
            } => {
                let sent = entries.iter().map(|entry| entry.id);
                (previous.iter().copied().chain(sent).collect(), *committed)
            }
            // A snapshot does not show which entries it replaces, so it cannot prove that a known fork has ended.
            Call::Snapshot { .. } if self.fork.is_found() => return true,
            Call::Snapshot { meta, .. } => {
                let ids = meta.membership_at.into_iter().chain(meta.last);
                (ids.collect(), meta.last)
            }
            Call::Vote { .. } | Call::PreVote { .. } | Call::Stand { .. } => (Vec::new(), None),
        };
        let contradiction = self.log.first_contradiction(ids);
        // The vote is read after the log, so it is at least as new as the leader that committed those entries.
        let own = self.log.vote();
        let vote = call.vote();
        if own.is_some_and(|own| vote.is_rival_of(own)) {
            return true;
        }
        let Some(index) = contradiction else {
            return false;
        };
        // A former leader may hold other entries that it never committed. openraft tells it that its term is over.
        let is_former_leader = own.is_some_and(|own| vote.term < own.term);
        let is_committed_there = committed.is_some_and(|committed| index <= committed.index);
        is_committed_there || !is_former_leader
    }
}
