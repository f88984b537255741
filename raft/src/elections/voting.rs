//! Answers requests for votes and pre-votes. Also enforces the leader lease: for some time after
//! hearing from the leader, a voter refuses all candidates.
//!
//! openraft has a single lease duration for two conflicting purposes:
//!
//! - Voters refuse candidates during the lease, so a quick election needs a short lease.
//! - A leader accepts commands only if a majority has answered a call that was sent within the
//!   lease. So the lease must be longer than a network round trip.
//!
//! openraft is therefore given the very long [`OPENRAFT_LEADER_LEASE`], and this module times a
//! shorter lease for voters. To make openraft end its own lease early, this module pretends that
//! the leader has transferred its leadership. Safety does not depend on any lease.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::RaftError;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};

use super::DISK_WRITES_PER_ELECTION;
use crate::engine::{Engine, FatalEngineError, LogId, Membership, NO_NODE_ID, Types, Vote};
use crate::node::RaftInner;
use crate::types::NodeId;

/// The leader lease that openraft is configured with. It is so long that it never expires in
/// practice. This module enforces the real lease.
pub(crate) const OPENRAFT_LEADER_LEASE: Duration = Duration::from_hours(24 * 365);

/// Ends openraft's leader lease and starts a pre-vote. The real election follows if a majority
/// grants the pre-vote before this node hears from a leader.
pub(super) async fn start_pre_vote(engine: &Engine) -> Result<(), FatalEngineError> {
    let vote = engine.with_raft_state(|state| *state.vote_ref()).await?;
    let end_of_lease = TransferLeaderRequest::new(vote, NO_NODE_ID, None);
    // A leadership transfer without a target makes openraft end the leader lease. Ignore the
    // response, because only the target of a transfer can refuse it.
    let _ = engine.handle_transfer_leader(end_of_lease).await?;
    engine.trigger().elect(true).await
}

/// Whether the voters that satisfy `counts` are a majority. A joint configuration needs a majority
/// of both the old and the new voters.
fn is_majority(membership: &Membership, counts: impl Fn(NodeId) -> bool) -> bool {
    let mut sets = membership.get_joint_config().iter();
    sets.all(|set| set.iter().filter(|voter| counts(**voter)).count() > set.len() / 2)
}

/// This node's current vote and last log entry, which determine whether it grants a candidate's
/// request.
struct VoteAndLastEntry {
    vote: Vote,
    /// The time since this node cast `vote` or last heard from the elected leader, whichever is
    /// more recent.
    vote_age: Option<Duration>,
    last: Option<LogId>,
}

impl VoteAndLastEntry {
    fn has_voted_within(&self, limit: Duration) -> bool {
        self.vote_age.is_some_and(|age| age <= limit)
    }
}

impl RaftInner {
    /// Answers a request for `vote` from a candidate whose log ends with `last`.
    pub(crate) async fn answer_vote_request(
        &self,
        vote: Vote,
        last: Option<LogId>,
    ) -> Result<VoteResponse<Types>, FatalEngineError> {
        let own = self.read_vote_and_last_entry().await?;
        let refusal = VoteResponse::new(own.vote, own.last, false);
        if !self.may_grant_votes() {
            return Ok(refusal);
        }
        if self.is_leader_lease_active(&own) {
            // The current leader's lease has not expired, so refuse the vote. If the candidate
            // would otherwise get it, as in a leadership transfer, the candidate will ask again. In
            // that case, delay this node's own candidacy so as not to split the vote.
            if own.vote.leader_id.term < vote.leader_id.term && own.last <= last {
                self.elections.election_timer.defer_to_other_candidate();
            }
            return Ok(refusal);
        }
        let request = VoteRequest {
            vote,
            last_log_id: last,
            leadership_transfer_from: Some(own.vote),
        };
        let answer = self.engine.vote(request).await;
        let answer = answer.map_err(|RaftError::Fatal(error)| error)?;
        if answer.vote_granted {
            self.elections.election_timer.defer_to_other_candidate();
        }
        Ok(answer)
    }

    /// Answers a pre-vote: whether this node would vote for a candidate whose log ends with `last`.
    pub(crate) async fn would_grant_vote(
        &self,
        last: Option<LogId>,
    ) -> Result<bool, FatalEngineError> {
        let own = self.read_vote_and_last_entry().await?;
        // Refuse the pre-vote if this node has just voted in another election. That election's
        // winner may need this long to finish its disk writes, judging by the speed of this node's
        // own disk.
        let awaits_election = own.has_voted_within(
            self.log.write_timer().observed_write_time() * DISK_WRITES_PER_ELECTION,
        );
        let is_free = !awaits_election && !self.is_leader_lease_active(&own);
        Ok(is_free && self.may_grant_votes() && last >= own.last)
    }

    async fn read_vote_and_last_entry(&self) -> Result<VoteAndLastEntry, FatalEngineError> {
        let state = self
            .engine
            .with_raft_state(|state| (*state.vote_ref(), state.vote_last_modified()));
        let (vote, voted) = state.await?;
        Ok(VoteAndLastEntry {
            vote,
            vote_age: voted.map(|at| at.elapsed()),
            last: self.engine.data_metrics().borrow_watched().last_log,
        })
    }

    fn is_leader_lease_active(&self, own: &VoteAndLastEntry) -> bool {
        own.vote.committed && own.has_voted_within(self.config.timing.lease)
    }

    fn may_grant_votes(&self) -> bool {
        self.voter_status().may_vote() && !self.is_leader_with_live_majority()
    }

    /// Whether this node is the leader, is not handing its leadership over, and has recently heard
    /// from a majority.
    fn is_leader_with_live_majority(&self) -> bool {
        let me = self.config.node;
        let metrics = self.engine.server_metrics();
        let metrics = metrics.borrow_watched();
        let answers = |voter| {
            let last = self.network.peer_answers.last_answered_at(voter);
            voter == me || last.is_some_and(|at| at.elapsed() < self.config.timing.lease)
        };
        let hands_over = self.proposal_lock.try_read().is_err()
            || self.elections.are_heartbeats_paused.load(Ordering::Relaxed);
        metrics.state.is_leader()
            && !hands_over
            && is_majority(metrics.membership_config.membership(), answers)
    }
}
