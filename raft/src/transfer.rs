//! Hands the leadership to a chosen voter.
//!
//! openraft's own transfer is not used. It needs messages that older releases lack, and if the
//! successor fails, the old leader never accepts a command again.
//!
//! The leader delays new commands, waits until the chosen voter has the whole log, and asks that
//! voter to start an election at once. The election is an ordinary Raft election, so safety does
//! not depend on anything in this file.

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{sleep, timeout};

use crate::archive::VoteRecord;
use crate::members::OrderError;
use crate::node::{Raft, RaftInner};
use crate::types::NodeId;

/// The timeout for a leadership transfer. It also limits how long the leader holds back new
/// commands.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

impl Raft {
    /// Transfers the leadership to the voter `to`, and returns once that voter is the leader.
    ///
    /// # Errors
    /// - This node cannot confirm that it is the leader.
    /// - `to` is not a voter.
    /// - This node did not see `to` become the leader in time.
    pub async fn transfer(&self, to: NodeId) -> Result<(), OrderError> {
        let transferred = timeout(
            TRANSFER_TIMEOUT,
            self.transfer_leadership_without_timeout(to),
        )
        .await;
        transferred.unwrap_or(Err(OrderError::OutcomeUnknown))
    }

    async fn transfer_leadership_without_timeout(&self, to: NodeId) -> Result<(), OrderError> {
        let inner = &*self.inner;
        // A newly elected leader refuses all candidates, including `to`, until `timing.lease` has
        // passed. Wait for the rest of that time.
        let elected = inner
            .engine
            .with_raft_state(openraft::RaftState::vote_last_modified)
            .await;
        if let Some(elected) = elected.map_err(|_| OrderError::NotLeader)?
            && to != inner.config.node
        {
            sleep(inner.config.timing.lease.saturating_sub(elected.elapsed())).await;
        }
        let _no_commands = inner.proposal_lock.write().await;
        let is_leader = |leader| leader == Some(inner.config.node);
        let mut metrics = inner.engine.metrics();
        let caught_up = metrics.wait_until(|now| {
            let matching = now.replication.as_ref().and_then(|all| *all.get(&to)?);
            !is_leader(now.current_leader) || matching.map(|id| id.index) >= now.last_log_index
        });
        let vote = caught_up.await.map_err(|_| OrderError::NotLeader)?.vote;
        // `barrier` sends heartbeats to confirm the leadership. The heartbeats also restart the
        // voters' election timers, so that no other voter starts an election before `to` does.
        self.barrier().await.map_err(|_| OrderError::NotLeader)?;
        if to == inner.config.node {
            return Ok(());
        }
        let member = self.metrics().voters.remove(&to);
        let member = member.ok_or(OrderError::NotAVoter(to))?;
        if !inner.network.request_election(to, &member, &vote).await {
            return Err(OrderError::OutcomeUnknown);
        }
        let mut leadership = self.leadership();
        let next =
            leadership.wait_for(|now| now.term.0 > vote.leader_id.term && now.leader.is_some());
        let has_won = next.await.is_ok_and(|next| next.leader == Some(to));
        has_won.then_some(()).ok_or(OrderError::OutcomeUnknown)
    }
}

impl RaftInner {
    /// Starts an election because the leader has asked this node to take over. `vote` identifies
    /// that leader. Does nothing and returns `false` if `vote` is not this node's current vote, or
    /// if this node cannot lead, for example because its disk is full.
    pub(crate) fn start_requested_election(&self, vote: VoteRecord) -> bool {
        let is_current = self.engine.server_metrics().borrow_watched().vote == vote.into();
        if !is_current
            || !self.voter_status().may_be_candidate()
            || self.elections.is_disk_full_or_leaving()
        {
            return false;
        }
        self.elections.election_timer.restart();
        let engine = self.engine.clone();
        let timing = self.config.timing;
        tokio::spawn(async move {
            // Ignore the result of `elect`, here and below. It fails only if openraft has stopped.
            drop(engine.trigger().elect(false).await);
            // With three voters, this node's vote and the old leader's vote are a majority. A
            // larger quorum needs other voters too, which refuse until their leader leases expire.
            // So wait for the leases, and retry once if the election is still undecided.
            sleep(timing.lease + timing.spread / 10).await;
            let now = engine.server_metrics().borrow_watched().vote;
            if !now.committed && now.leader_id.term == vote.term.saturating_add(1) {
                drop(engine.trigger().elect(false).await);
            }
        });
        true
    }
}
