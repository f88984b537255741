//! Tracks each member's replication progress and the time when it was last caught up, for
//! `DescribeQuorum`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use ottla_platform::sync::Mutex;
use tokio::time::Instant;

use crate::engine::{Engine, EngineMetrics, Vote};
use crate::metrics::Replica;
use crate::network::PeerAnswerTracker;
use crate::types::{LogIndex, NodeId};

/// The time at which each member was last known to have the leader's whole log.
#[derive(Clone, Debug, Default)]
pub(crate) struct CatchUpTimes(Arc<Mutex<BTreeMap<NodeId, Instant>>>);

impl CatchUpTimes {
    /// Spawns a task that records when each member is caught up, and warns if a member loses
    /// entries. The task ends when openraft stops.
    pub(crate) fn start_tracking(engine: &Engine) -> Self {
        let progress = Self::default();
        let noted = progress.clone();
        let mut metrics = engine.metrics();
        tokio::spawn(async move {
            let mut acknowledged = LogLossDetector::default();
            while metrics.changed().await.is_ok() {
                let now = metrics.borrow_and_update();
                noted.update_catch_up_times(&now);
                for node in acknowledged.detect_members_that_lost_entries(&now) {
                    tracing::warn!(
                        "the data directory of node {node} went back in time: it has lost metadata that it had acknowledged, \
                         and now receives it again"
                    );
                }
            }
        });
        progress
    }

    fn update_catch_up_times(&self, metrics: &EngineMetrics) {
        let mut caught_up = self.0.lock();
        let Some(replication) = &metrics.replication else {
            // This node is not the leader. Forget the catch-up times, which would be stale if the
            // node became the leader again.
            caught_up.clear();
            return;
        };
        for (node, matching) in replication {
            if matching.map(|id| id.index) >= metrics.last_log_index {
                caught_up.insert(*node, Instant::now());
            }
        }
    }

    pub(crate) fn replica_metrics(
        &self,
        metrics: &EngineMetrics,
        peer_answers: &PeerAnswerTracker,
    ) -> BTreeMap<NodeId, Replica> {
        let caught_up = self.0.lock().clone();
        let replication = metrics.replication.iter().flatten();
        let replicas = replication.map(|(node, matching)| {
            let matching = matching.map(|id| id.index);
            let is_self = *node == metrics.id;
            let answered = if is_self {
                Some(Instant::now())
            } else {
                peer_answers.last_answered_at(*node)
            };
            // Find the time at which the member was last caught up. If it has the whole log now,
            // use the time of its last response. The time in `caught_up` could be outdated, because
            // it advances only when openraft's metrics change.
            let has_all = matching >= metrics.last_log_index;
            let seen = if has_all {
                answered
            } else {
                caught_up.get(node).copied()
            };
            let replica = Replica {
                log_end: matching.map(|index| LogIndex(index + 1)),
                since_answer: answered.map(|at| at.elapsed()),
                since_caught_up: seen.map(|at| at.elapsed()),
            };
            (*node, replica)
        });
        replicas.collect()
    }
}

/// Remembers which members have acknowledged entries to this leader in the current term. If
/// openraft later reports no progress at all for one of these members, that member has lost
/// entries.
#[derive(Default)]
struct LogLossDetector {
    vote: Option<Vote>,
    members: BTreeSet<NodeId>,
}

impl LogLossDetector {
    /// Returns the members that have lost acknowledged entries since the previous call.
    fn detect_members_that_lost_entries(&mut self, metrics: &EngineMetrics) -> Vec<NodeId> {
        let Some(replication) = &metrics.replication else {
            self.members.clear();
            return Vec::new();
        };
        if self.vote.replace(metrics.vote) != Some(metrics.vote) {
            self.members.clear();
        }
        self.members.retain(|node| replication.contains_key(node));
        let mut lost = Vec::new();
        for (node, matching) in replication {
            if matching.is_some() {
                self.members.insert(*node);
            } else if self.members.remove(node) {
                lost.push(*node);
            }
        }
        lost
    }
}
