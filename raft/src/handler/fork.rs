//! Detects, remembers and reports a *fork*, in which the leader's history contradicts entries that
//! are committed on this node.
//!
//! A fork arises when a majority of the voters has lost committed entries and has elected a leader.
//! This node then keeps its own log and refuses the leader's entries and snapshots. An operator
//! must choose which history to keep.

mod marker;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::sync::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::archive::LogIdRecord;
use crate::config::RaftConfig;
use crate::error::StartError;
use crate::fs::Fs;
use crate::node::RaftInner;
use crate::rpc::{Call, Refusal};
use crate::types::{Leadership, NodeId};
use marker::LogDivergedMarkerFile;

const DIVERGENCE_REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Whether this node has found that the leader's log contradicts entries that are committed here.
/// The flag survives a restart.
#[derive(Debug)]
pub(crate) struct LogDivergedFlag {
    is_diverged: watch::Sender<bool>,
    reported: Mutex<Option<Instant>>,
}

impl LogDivergedFlag {
    pub(crate) fn load_and_spawn_tasks(
        fs: Arc<dyn Fs>,
        dir: &Path,
        config: &RaftConfig,
        leadership: watch::Receiver<Leadership>,
    ) -> Result<Self, StartError> {
        let marker = LogDivergedMarkerFile::open(fs, dir, config)?;
        let is_diverged = watch::Sender::new(marker.existed_when_opened());
        tokio::spawn(marker.keep_in_sync_with_flag(is_diverged.subscribe()));
        tokio::spawn(clear_diverged_flag_when_leading(
            is_diverged.clone(),
            config.node,
            leadership,
        ));
        Ok(Self {
            is_diverged,
            reported: Mutex::default(),
        })
    }

    pub(crate) fn is_set(&self) -> bool {
        *self.is_diverged.borrow()
    }

    /// Clears the flag that marks this node's log as diverged from the leader's. Call this when a
    /// leader has shown that its log holds every entry that is committed on this node.
    pub(super) fn clear(&self) {
        self.is_diverged.send_if_modified(std::mem::take);
    }

    /// Sets the flag and logs an error, which is repeated at most once per
    /// `DIVERGENCE_REPORT_INTERVAL`.
    fn on_divergence(&self, leader: u64) {
        let is_new = self
            .is_diverged
            .send_if_modified(|it| !std::mem::replace(it, true));
        let mut reported = self.reported.lock();
        if !is_new && reported.is_some_and(|at| at.elapsed() < DIVERGENCE_REPORT_INTERVAL) {
            return;
        }
        *reported = Some(Instant::now());
        tracing::error!(
            "this node holds committed metadata that the quorum's leader, node {leader}, lacks, so it does not follow that \
             leader: a data directory was probably restored from a backup. Save a copy of each node's `raft` first. \
             To keep this node's metadata, stop all nodes and replace \
             the directory `raft` of the others with a copy of this node's. To keep the leader's, stop this node and remove its \
             directory `raft`"
        );
    }
}

/// Clears the flag `is_diverged` whenever this node becomes the leader. The flag means that this
/// node's log conflicts with the leader's log (a fork), and a leader's log cannot conflict with
/// itself.
async fn clear_diverged_flag_when_leading(
    is_diverged: watch::Sender<bool>,
    node: NodeId,
    mut leadership: watch::Receiver<Leadership>,
) {
    loop {
        if leadership.borrow_and_update().leader == Some(node) {
            is_diverged.send_if_modified(std::mem::take);
        }
        if leadership.changed().await.is_err() {
            return;
        }
    }
}

impl RaftInner {
    /// Refuses `call` if the caller's history has diverged from this node's, and records the
    /// divergence in `self.log_diverged`. For example, the call may contradict entries that are
    /// committed here, or name a second leader for this node's term.
    pub(super) fn refuse_if_diverged(&self, caller: u64, call: &Call) -> Result<(), Refusal> {
        if self.conflicts_with_local_history(call) {
            self.log_diverged.on_divergence(caller);
            return Err(Refusal::UnknownSender);
        }
        Ok(())
    }

    fn conflicts_with_local_history(&self, call: &Call) -> bool {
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
            // Refuse all snapshots once a leader's log has contradicted this node's committed
            // entries (a fork). A snapshot does not list its entries, so it cannot prove that the
            // logs now agree.
            Call::Snapshot { .. } if self.log_diverged.is_set() => return true,
            Call::Snapshot { meta, .. } => {
                let ids = meta.membership_at.into_iter().chain(meta.last);
                (ids.collect(), meta.last)
            }
            Call::Vote { .. } | Call::PreVote { .. } | Call::Stand { .. } => (Vec::new(), None),
        };
        let contradiction = self.log.first_conflict_with_committed(ids);
        // Read this node's vote only after checking the log. If the vote were read first, a new
        // leader could commit the conflicting entry between the two reads. The outdated vote would
        // then make a deposed sender look like the current leader.
        let own = self.log.stored_vote();
        let vote = call.sender_vote();
        if own.is_some_and(|own| vote.has_different_leader_for_same_term(own)) {
            return true;
        }
        let Some(index) = contradiction else {
            return false;
        };
        // A conflict is normal in Raft if the sender is a deposed leader and never committed the
        // conflicting entry. Do not treat that as a fork of the log. The call then reaches
        // openraft, which answers with the newer term.
        let is_former_leader = own.is_some_and(|own| vote.term < own.term);
        let is_committed_there = committed.is_some_and(|committed| index <= committed.index);
        is_committed_there || !is_former_leader
    }
}
