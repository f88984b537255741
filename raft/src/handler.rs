//! Handles the Raft calls that other nodes make to this one, and validates each call before
//! openraft sees it.
//!
//! - A call that is addressed to another cluster, node or directory has no effect. A node with a
//!   wiped disk therefore cannot vote or acknowledge entries in the name of its previous disk.
//! - The caller need not be in this node's copy of the membership, which may be outdated. For
//!   example, the leader may have rejoined with a new disk while this node was down.
//! - Values that openraft trusts without checking are validated here, because the peer may be
//!   faulty or an impostor.

mod append;
mod fork;
mod pieces;
mod snapshot;
#[cfg(test)]
mod tests;

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};

use crate::archive::VoteRecord;
use crate::elections::{TimerSuspensionGuard, VoterStatus};
use crate::engine::Types;
use crate::node::{Raft, RaftInner};
use crate::rpc::{self, Answer, AppendAnswer, Call, Envelope, MemberIdentity, Refusal, Response};

pub(crate) use fork::LogDivergedFlag;
pub(crate) use pieces::SnapshotAssembler;

impl Raft {
    /// Answers a peer's call. A malformed request is answered with a refusal.
    pub async fn handle(&self, request: &[u8]) -> Vec<u8> {
        let inner = &*self.inner;
        let local = MemberIdentity {
            node: inner.config.node.0,
            directory: inner.config.directory.0,
        };
        let mut to = MemberIdentity {
            node: 0,
            directory: [0; 16],
        };
        let answer = match rpc::decode_request(request) {
            Ok(request) => {
                to = request.address.from;
                inner.answer_request(local, request).await
            }
            Err(refusal) => Err(refusal),
        };
        let answer = answer.unwrap_or_else(|refusal| {
            tracing::debug!(%refusal, from = to.node, "refused a call");
            Answer::Refused(refusal)
        });
        let address = Envelope {
            cluster: inner.config.cluster.0,
            from: local,
            to,
        };
        rpc::encode_response(&Response { address, answer })
    }
}

impl RaftInner {
    async fn answer_request(
        &self,
        local: MemberIdentity,
        request: rpc::Request,
    ) -> Result<Answer, Refusal> {
        let Envelope { cluster, from, to } = request.address;
        if cluster != self.config.cluster.0 {
            return Err(Refusal::OtherCluster);
        }
        if to != local {
            return Err(Refusal::NotAddressed);
        }
        self.elections.election_timer.record_rpc_from_member();
        // If a full disk blocks the log writer, refuse the call at once. openraft would not answer
        // until the disk has space.
        if *self.log.watch_write_blocked().borrow() {
            return Err(Refusal::DiskFull);
        }
        if !is_well_formed(&request.call) {
            return Err(Refusal::Malformed);
        }
        self.refuse_if_diverged(from.node, &request.call)?;
        match request.call {
            Call::Append {
                vote,
                previous,
                entries,
                committed,
            } => {
                let _hearing = self.suspend_timer_for_leader(&vote);
                let size = entries.iter().map(estimate_entry_size).sum();
                if !entries.is_empty() && !self.log.ensure_preallocated_space(size).await {
                    return Err(Refusal::DiskFull);
                }
                let last = entries.last().map(|entry| entry.id).or(previous);
                let covers_committed = last.map(|id| id.index) >= self.log.committed_index();
                let rpc = AppendEntriesRequest::<Types> {
                    vote: vote.into(),
                    prev_log_id: previous.map(Into::into),
                    entries: entries.into_iter().map(Into::into).collect(),
                    leader_commit: committed.map(Into::into),
                };
                let answer = self.engine.append_entries(rpc).await;
                let answer = answer.map_err(|_| Refusal::Stopped)?;
                if covers_committed && answer.is_ok() {
                    self.log_diverged.clear();
                }
                let answer = Answer::Append(to_append_answer(&answer));
                refuse_if_later_vote_names_caller(answer, &vote, from)
            }
            Call::Vote { vote, last } => {
                let answer = self
                    .answer_vote_request(vote.into(), last.map(Into::into))
                    .await;
                let answer = answer.map_err(|_| Refusal::Stopped)?;
                let is_granted = answer.vote_granted;
                tracing::debug!(candidate = from.node, is_granted, "was asked for a vote");
                let answer = Answer::Vote {
                    vote: (&answer.vote).into(),
                    is_granted,
                    last: answer.last_log_id.map(Into::into),
                };
                refuse_if_later_vote_names_caller(answer, &vote, from)
            }
            Call::PreVote { last, .. } => {
                let is_granted = self.would_grant_vote(last.map(Into::into)).await;
                let is_granted = is_granted.map_err(|_| Refusal::Stopped)?;
                Ok(Answer::PreVote { is_granted })
            }
            Call::Stand { vote } => Ok(Answer::Stand {
                is_standing: self.start_requested_election(vote),
            }),
            Call::Snapshot {
                vote,
                meta,
                offset,
                data,
                is_last,
            } => {
                let _hearing = self.suspend_timer_for_leader(&vote);
                let taken = self.receive_snapshot_piece(vote.into(), meta, offset, &data, is_last);
                let answer = taken.await?;
                refuse_if_later_vote_names_caller(answer, &vote, from)
            }
        }
    }

    pub(crate) fn voter_status(&self) -> VoterStatus {
        let metrics = self.engine.server_metrics();
        let metrics = metrics.borrow_watched();
        VoterStatus::of(
            self.config.node,
            self.config.directory,
            metrics.committed_membership_config.membership(),
            metrics.membership_config.membership(),
        )
    }

    /// Restarts the election timer if the caller's `vote` shows that it is a leader whose term is
    /// at least this node's term. The timer cannot expire until the returned guard is dropped.
    fn suspend_timer_for_leader(&self, vote: &VoteRecord) -> Option<TimerSuspensionGuard> {
        let term = self
            .engine
            .server_metrics()
            .borrow_watched()
            .vote
            .leader_id
            .term;
        let is_leader = vote.is_committed && vote.term >= term;
        is_leader.then(|| self.elections.election_timer.suspend_during_leader_call())
    }
}

fn is_well_formed(call: &Call) -> bool {
    let is_possible = match call {
        Call::Append {
            vote,
            previous,
            entries,
            committed,
        } => vote.is_committed && append::is_well_formed(vote, *previous, entries, *committed),
        Call::Snapshot { vote, meta, .. } => {
            vote.is_committed && meta.last.is_none_or(|last| last.term <= vote.term)
        }
        Call::Vote { .. } | Call::PreVote { .. } | Call::Stand { .. } => true,
    };
    call.sender_vote().is_well_formed() && is_possible
}

/// Keeps the calling node from learning that this node has voted for the caller's node id in a
/// later election. Returns a refusal if `answer` contains such a vote, and otherwise returns
/// `answer`.
///
/// That vote may have been for another process with the same node id but a different disk. If the
/// caller saw the vote, it would adopt the vote and could lead without having been elected.
fn refuse_if_later_vote_names_caller(
    answer: Answer,
    requested: &VoteRecord,
    from: MemberIdentity,
) -> Result<Answer, Refusal> {
    let later = match &answer {
        Answer::Append(AppendAnswer::HigherVote(vote)) => vote,
        Answer::Snapshot { vote } | Answer::Vote { vote, .. } if vote.term > requested.term => vote,
        _ => return Ok(answer),
    };
    if later.voted_for == Some(from.node) {
        return Err(Refusal::UnknownSender);
    }
    Ok(answer)
}

fn to_append_answer(answer: &AppendResult<Types>) -> AppendAnswer {
    match answer {
        Ok(_) => AppendAnswer::Success,
        Err(AppendError::Conflict { .. }) => AppendAnswer::Conflict,
        Err(AppendError::HigherVote(vote)) => AppendAnswer::HigherVote(vote.into()),
    }
}

/// Estimates the number of bytes that an entry occupies in the log.
fn estimate_entry_size(entry: &crate::archive::EntryRecord) -> usize {
    let body = match &entry.payload {
        crate::archive::PayloadRecord::Command(bytes) => bytes.len(),
        _ => 1024,
    };
    body.saturating_add(128)
}
