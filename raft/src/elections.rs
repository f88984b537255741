//! Decides when this node stands for election, and which candidates it votes for.
//!
//! openraft runs the pre-vote and the election, but this module replaces openraft's election timer,
//! for two reasons:
//!
//! 1. openraft's timer waits for the leader lease to end, and that lease is configured never to
//!    expire (see [`voting`]).
//! 2. openraft identifies a voter by its node id alone. A node with a replaced disk would find its
//!    id among the voters in old membership entries, and could be elected although it has lost its
//!    log.
//!
//! The rules are:
//!
//! - After a random election timeout, a node starts a pre-vote. It stands for election if a
//!   majority grants the pre-vote.
//! - A node takes part in elections only if the membership lists both its node id and its directory
//!   id. The newest membership counts, committed or not, but a voter keeps its rights until the loss
//!   of its vote is committed.
//! - As an exception, a node that has no membership yet may vote, because the first voters of a new
//!   cluster are in that state.
//! - A leader is *unfit* if its disk is full or it is leaving the quorum. It then pauses its
//!   heartbeats, so that the other voters elect a new leader.

mod timer;
mod unfit_leader;
mod voter_status;
mod voting;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, timeout};

use crate::config::Timing;
use crate::engine::{Engine, FatalEngineError};
use crate::log::LogStore;
use crate::types::{DirectoryId, NodeId};

pub(crate) use timer::{ElectionTimer, TimerSuspensionGuard};
use unfit_leader::HeartbeatPauseSchedule;
pub(crate) use voter_status::VoterStatus;
pub(crate) use voting::OPENRAFT_LEADER_LEASE;

/// How often a leader checks whether it should let another voter lead. It should if its disk is
/// full or it is leaving the quorum.
const LEADER_STEP_DOWN_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The extra election timeout of a voter that is unfit to lead, because its disk is full or it is
/// leaving the quorum. An unfit leader pauses its heartbeats to provoke an election. This timeout
/// is longer than that pause, so that another unfit voter does not take over.
const EXTRA_TIMEOUT_IF_DISK_FULL_OR_LEAVING: Duration =
    unfit_leader::HEARTBEAT_PAUSE_DURATION.saturating_mul(2);

/// The number of consecutive disk writes that a winning candidate makes: its vote, the same vote
/// marked as won, and its first entry.
const DISK_WRITES_PER_ELECTION: u32 = 3;

/// Starts this node's elections from a background task. The rest of the node holds a clone, which
/// shares the timer and the flags.
#[derive(Clone)]
pub(crate) struct ElectionDriver {
    pub(crate) node: NodeId,
    pub(crate) directory: DirectoryId,
    pub(crate) timing: Timing,
    pub(crate) election_timer: ElectionTimer,
    pub(crate) log: LogStore,
    /// Whether this node is the leader and has paused its heartbeats so that another voter is
    /// elected.
    pub(crate) are_heartbeats_paused: Arc<AtomicBool>,
    /// Whether this node is about to leave the quorum.
    pub(crate) is_leaving: Arc<AtomicBool>,
}

impl ElectionDriver {
    /// Returns this node's Raft role and its voter status. Reads openraft's state directly, because
    /// openraft's metrics lag slightly.
    async fn read_role_and_voter_status(
        &self,
        engine: &Engine,
    ) -> Result<(ServerState, VoterStatus), FatalEngineError> {
        let node = self.node;
        let directory = self.directory;
        let look = engine.with_raft_state(move |state| {
            let committed = state.membership_state.committed().membership();
            let effective = state.membership_state.effective().membership();
            (
                state.server_state,
                VoterStatus::of(node, directory, committed, effective),
            )
        });
        look.await
    }

    /// Starts an election at once if this node is the only voter. Waiting for the timeout would
    /// only delay startup.
    pub(crate) async fn elect_if_sole_voter(
        &self,
        engine: &Engine,
    ) -> Result<(), FatalEngineError> {
        let (_, status) = self.read_role_and_voter_status(engine).await?;
        if status == VoterStatus::Alone {
            engine.trigger().elect(false).await?;
        }
        Ok(())
    }

    /// Whether this node should avoid leading, because its disk is full or it is leaving the
    /// quorum.
    pub(crate) fn is_disk_full_or_leaving(&self) -> bool {
        self.log.is_disk_full() || self.is_leaving.load(Ordering::Relaxed)
    }

    /// Runs until openraft stops. Starts a pre-vote when a voter's election timeout expires, and
    /// pauses or resumes a leader's heartbeats.
    pub(crate) async fn run(self, engine: Engine) {
        let mut pause_schedule = HeartbeatPauseSchedule::default();
        let mut was_busy = false;
        // This call fails only when openraft has stopped.
        while let Ok((state, status)) = self.read_role_and_voter_status(&engine).await {
            if state == ServerState::Leader {
                self.run_leader_step(&engine, &mut pause_schedule, status)
                    .await;
                continue;
            }
            self.set_heartbeats_paused(&engine, false);
            let longer = || {
                if self.is_disk_full_or_leaving() {
                    EXTRA_TIMEOUT_IF_DISK_FULL_OR_LEAVING
                } else {
                    Duration::ZERO
                }
            };
            self.election_timer
                .wait_for_timeout(&self.timing, longer, || {
                    self.log.write_timer().observed_write_time()
                })
                .await;
            let timed_out_at = Instant::now();
            let Ok((state, status)) = self.read_role_and_voter_status(&engine).await else {
                return;
            };
            if self
                .election_timer
                .is_suspended_or_restarted_since(timed_out_at)
            {
                was_busy = false;
                continue;
            }
            // If openraft was slow to report its status, it may be busy with a call from a live
            // leader. So restart the timer instead of starting an election. Never do so twice in a
            // row, or a node on a permanently slow machine would never start an election.
            let is_busy = timed_out_at.elapsed() > self.timing.heartbeat;
            if !status.may_be_candidate() || (is_busy && !was_busy) {
                was_busy = is_busy;
                self.election_timer.restart();
            } else if state != ServerState::Leader {
                was_busy = false;
                self.election_timer.note_pre_vote_started();
                if voting::start_pre_vote(&engine).await.is_err() {
                    return;
                }
            }
        }
    }

    /// Pauses or resumes this leader's heartbeats: a leader that has a full disk or is leaving
    /// pauses them to provoke an election. Then waits until openraft's state changes or the next
    /// check is due.
    async fn run_leader_step(
        &self,
        engine: &Engine,
        pause_schedule: &mut HeartbeatPauseSchedule,
        status: VoterStatus,
    ) {
        let is_unfit = self.is_disk_full_or_leaving() && status != VoterStatus::Alone;
        self.set_heartbeats_paused(
            engine,
            pause_schedule.should_pause_heartbeats(Instant::now(), is_unfit),
        );
        self.election_timer.note_leader_alive();
        let mut metrics = engine.server_metrics();
        drop(metrics.borrow_and_update());
        drop(timeout(LEADER_STEP_DOWN_CHECK_INTERVAL, metrics.changed()).await);
    }

    fn set_heartbeats_paused(&self, engine: &Engine, are_heartbeats_paused: bool) {
        if self
            .are_heartbeats_paused
            .swap(are_heartbeats_paused, Ordering::Relaxed)
            != are_heartbeats_paused
        {
            engine.runtime_config().heartbeat(!are_heartbeats_paused);
        }
    }
}
