//! Reports that the leader's history contradicts what is committed on this node.
//!
//! This happens when a majority of the voters has lost committed entries and has elected a leader. This node refuses that
//! leader's entries and keeps its own, and only an operator can decide which history counts.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// A former leader's late call can contradict the log too, but such calls end long before this.
const REPORT_AFTER: Duration = Duration::from_secs(2);
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// When the next report is due while calls are being refused, and whether one was made.
#[derive(Debug, Default)]
pub(crate) struct Fork(Mutex<Option<(Instant, bool)>>);

impl Fork {
    /// This node has refused the entries of `leader`.
    pub(super) fn refused(&self, leader: u64) {
        let now = Instant::now();
        let mut due = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if now < due.get_or_insert((now + REPORT_AFTER, false)).0 {
            return;
        }
        *due = Some((now + REPORT_EVERY, true));
        tracing::error!(
            "this node holds committed metadata that the quorum's leader, node {leader}, lacks, so it does not follow that \
             leader: a data directory was restored from a backup. To keep this node's metadata, stop all nodes and replace \
             the directory `raft` of the others with a copy of this node's. To keep the leader's, stop this node and remove its \
             directory `raft`"
        );
    }

    pub(crate) fn is_reported(&self) -> bool {
        let due = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        matches!(*due, Some((_, true)))
    }

    /// This node's log agrees with a leader's.
    pub(super) fn agreed(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}
