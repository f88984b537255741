//! Hands the leadership to a chosen voter.
//!
//! openraft's own transfer is not used. It needs messages that older releases lack, and if the successor fails, the old leader never
//! accepts a command again.
//!
//! The leader holds back new commands, waits until the voter has its whole log, and asks it to stand for election at once. That
//! is an ordinary election, so safety does not depend on anything in this file.

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{sleep, timeout};

use crate::archive::VoteRecord;
use crate::members::OrderError;
use crate::node::{Inner, Raft};
use crate::types::NodeId;

/// The timeout for a leadership transfer. It also limits how long the leader holds back new commands.
const TRANSFER_WITHIN: Duration = Duration::from_secs(3);

impl Raft {
    /// Transfers the leadership to the voter `to`, and returns once that voter is the leader.
    ///
    /// # Errors
    /// This node is not the leader, or `to` is not a voter or was not elected in time.
    pub async fn transfer(&self, to: NodeId) -> Result<(), OrderError> {
        let transferred = timeout(TRANSFER_WITHIN, self.hand_over(to)).await;
        transferred.unwrap_or(Err(OrderError::OutcomeUnknown))
    }

    async fn hand_over(&self, to: NodeId) -> Result<(), OrderError> {
        let inner = &*self.inner;
        // Wait for one lease after this leader's own election. Until then, it would reject the successor like any other voter.
        let elected = inner
            .engine
            .with_raft_state(openraft::RaftState::vote_last_modified)
            .await;
        if let Some(elected) = elected.map_err(|_| OrderError::NotLeader)?
            && to != inner.config.node
        {
            sleep(inner.config.timing.lease.saturating_sub(elected.elapsed())).await;
        }
        let _no_commands = inner.proposing.write().await;
        let is_leader = |leader| leader == Some(inner.config.node);
        let mut metrics = inner.engine.metrics();
        let caught_up = metrics.wait_until(|now| {
            let matching = now.replication.as_ref().and_then(|all| *all.get(&to)?);
            !is_leader(now.current_leader) || matching.map(|id| id.index) >= now.last_log_index
        });
        let vote = caught_up.await.map_err(|_| OrderError::NotLeader)?.vote;
        // Confirm the leadership. The heartbeats for that restart the voters' election timers, so no voter stands before `to`.
        self.barrier().await.map_err(|_| OrderError::NotLeader)?;
        if to == inner.config.node {
            return Ok(());
        }
        let member = self.metrics().voters.remove(&to);
        let member = member.ok_or(OrderError::NotAVoter(to))?;
        if !inner.network.ask_to_stand(to, &member, &vote).await {
            return Err(OrderError::OutcomeUnknown);
        }
        let mut leadership = self.leadership();
        let next =
            leadership.wait_for(|now| now.term.0 > vote.leader_id.term && now.leader.is_some());
        let has_won = next.await.is_ok_and(|next| next.leader == Some(to));
        has_won.then_some(()).ok_or(OrderError::OutcomeUnknown)
    }
}

impl Inner {
    /// Starts an election at the request of the leader with `vote`. Returns `false` if this node declines.
    pub(crate) fn stand_on_request(&self, vote: VoteRecord) -> bool {
        let is_current = self.engine.server_metrics().borrow_watched().vote == vote.into();
        if !is_current || !self.standing().may_stand() || self.elections.is_unfit() {
            return false;
        }
        self.elections.silence.restart();
        let (engine, timing) = (self.engine.clone(), self.config.timing);
        tokio::spawn(async move {
            // These calls fail only if the engine has stopped.
            drop(engine.trigger().elect(false).await);
            // With three voters, the old leader's vote is enough. Other voters refuse until their leases have expired, so retry once after
            // that.
            sleep(timing.lease + timing.spread / 10).await;
            let now = engine.server_metrics().borrow_watched().vote;
            if !now.committed && now.leader_id.term == vote.term.saturating_add(1) {
                drop(engine.trigger().elect(false).await);
            }
        });
        true
    }
}
