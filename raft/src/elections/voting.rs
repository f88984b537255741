//! For whom this node votes, and how long it keeps to its leader.
//!
//! openraft has one lease for two purposes: a voter refuses candidates while it lasts, and a leader takes commands only while a
//! majority has answered a call that was sent within it. A lease that is short enough for a quick election would stop all commands
//! between distant nodes. So openraft's lease is [`ENGINE_LEASE`], and this file decides when a voter's lease has ended. It tells
//! openraft in the only way there is, as if the leader had handed over. Safety does not depend on any lease.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::RaftError;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};

use super::WRITES_PER_ELECTION;
use crate::engine::{Engine, EngineFatal, LogId, Membership, NOBODY, Types, Vote};
use crate::node::Inner;
use crate::types::NodeId;

/// openraft's lease, which must never end by itself.
pub(crate) const ENGINE_LEASE: Duration = Duration::from_hours(24 * 365);

/// Has openraft ask for pre-votes, and stand for election if a majority grants them before a leader calls.
pub(super) async fn canvass(engine: &Engine) -> Result<(), EngineFatal> {
    let vote = engine.with_raft_state(|state| *state.vote_ref()).await?;
    let end_of_lease = TransferLeaderRequest::new(vote, NOBODY, None);
    // Only the successor can refuse a transfer.
    let _ = engine.handle_transfer_leader(end_of_lease).await?;
    engine.trigger().elect(true).await
}

/// While the voters change, this takes a majority of both the old and the new ones.
fn is_majority(membership: &Membership, counts: impl Fn(NodeId) -> bool) -> bool {
    let mut sets = membership.get_joint_config().iter();
    sets.all(|set| set.iter().filter(|voter| counts(**voter)).count() > set.len() / 2)
}

/// What this node compares a candidate with.
struct Position {
    vote: Vote,
    /// The time since it gave that vote, or last heard that leader.
    vote_age: Option<Duration>,
    last: Option<LogId>,
}

impl Position {
    fn is_younger_than(&self, limit: Duration) -> bool {
        self.vote_age.is_some_and(|age| age <= limit)
    }
}

impl Inner {
    /// Answers a candidate for `vote` whose log ends with `last`.
    pub(crate) async fn vote(
        &self,
        vote: Vote,
        last: Option<LogId>,
    ) -> Result<VoteResponse<Types>, EngineFatal> {
        let own = self.position().await?;
        let refusal = VoteResponse::new(own.vote, own.last, false);
        if !self.is_open_to_candidates() {
            return Ok(refusal);
        }
        if self.keeps_to_leader(&own) {
            // A candidate that only the lease has kept from this vote asks again, as it does in a transfer. Standing against it
            // would split the votes.
            if own.vote.leader_id.term < vote.leader_id.term && own.last <= last {
                self.elections.silence.voted();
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
            self.elections.silence.voted();
        }
        Ok(answer)
    }

    /// Whether this node would vote for a candidate whose log ends with `last`.
    pub(crate) async fn would_vote(&self, last: Option<LogId>) -> Result<bool, EngineFatal> {
        let own = self.position().await?;
        // An election that waits for slow disks must not be overtaken by the next.
        let awaits_election = own.is_younger_than(self.log.writes().last() * WRITES_PER_ELECTION);
        let is_free = !awaits_election && !self.keeps_to_leader(&own);
        Ok(is_free && self.is_open_to_candidates() && last >= own.last)
    }

    async fn position(&self) -> Result<Position, EngineFatal> {
        let state = self
            .engine
            .with_raft_state(|state| (*state.vote_ref(), state.vote_last_modified()));
        let (vote, voted) = state.await?;
        Ok(Position {
            vote,
            vote_age: voted.map(|at| at.elapsed()),
            last: self.engine.data_metrics().borrow_watched().last_log,
        })
    }

    fn keeps_to_leader(&self, own: &Position) -> bool {
        own.vote.committed && own.is_younger_than(self.config.timing.lease)
    }

    fn is_open_to_candidates(&self) -> bool {
        self.standing().may_vote() && !self.leads_a_majority()
    }

    /// Whether this node leads, wants to go on, and has a majority that answers.
    fn leads_a_majority(&self) -> bool {
        let (me, metrics) = (self.config.node, self.engine.server_metrics());
        let metrics = metrics.borrow_watched();
        let answers = |voter| {
            let last = self.network.contacts.last(voter);
            voter == me || last.is_some_and(|at| at.elapsed() < self.config.timing.lease)
        };
        let hands_over =
            self.proposing.try_read().is_err() || self.elections.is_aside.load(Ordering::Relaxed);
        metrics.state.is_leader()
            && !hands_over
            && is_majority(metrics.membership_config.membership(), answers)
    }
}
