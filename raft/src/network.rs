//! Sends openraft's calls to other nodes. Each call is translated into this crate's own message
//! format, which is stable across releases.
//!
//! Entries and snapshots use one connection, and heartbeats and votes use another, so a large call
//! never delays a heartbeat. openraft sends a heartbeat only after the previous heartbeat has been
//! answered. Between distant nodes, the round trip could exceed the election timeout, so this
//! module sends additional heartbeats while openraft waits.
//!
//! An observer never starts an election, so the leader sends it heartbeats less often. New entries
//! and commits are sent to it at once.

mod peer_client;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, RaftNetworkFactory, RaftNetworkV2};
use ottla_platform::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::elections::ElectionTimer;
use crate::engine::{
    EngineWatchReceiver, NO_NODE_ID, ServerMetrics, Snapshot, SnapshotData, Types, Vote,
};
use crate::log::LogStore;
use crate::ports::{CallClass, Transport};
use crate::rpc::{Answer, AppendAnswer, Call, MemberIdentity, Refusal};
use crate::types::{ClusterId, Member, NodeId, Peer};
use peer_client::{CallError, PeerClient};

/// The backoff after a call that did not reach a voter.
const UNREACHABLE_VOTER_BACKOFF: Duration = Duration::from_millis(20);
/// The backoff for each KiB of a failed append, because a large request is expensive to build
/// again.
const APPEND_BACKOFF_PER_KIB: Duration = Duration::from_micros(30);
/// The interval between heartbeats to an observer.
const OBSERVER_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// The backoff after a call that did not reach an observer.
const UNREACHABLE_OBSERVER_BACKOFF: Duration = Duration::from_millis(100);
/// The backoff after a failed snapshot transfer. It is long because each attempt sends much data,
/// and the failure may persist. For example, a node whose committed entries contradict the leader's
/// refuses every snapshot until an operator acts.
const SNAPSHOT_BACKOFF: Duration = Duration::from_millis(500);
/// For this long after a failed append or snapshot call, the peer is treated as not answering, even
/// if it answers heartbeats: its `last_answered_at` is not updated. A successful retry ends this
/// period early.
const UNHEALTHY_PERIOD_AFTER_FAILED_REPLICATION: Duration = Duration::from_secs(3);
/// If no member of the quorum has contacted this process yet, it does not act on a granted
/// pre-vote, but waits this long and asks again. Such a process may be running on a copy of a live
/// node's disk, so another voter should get the chance to be elected first.
const PRE_VOTE_RECHECK_DELAY: Duration = Duration::from_secs(2);
const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;

/// The factory from which openraft gets a `Connection` for each peer.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) cluster: ClusterId,
    pub(crate) local: MemberIdentity,
    pub(crate) peer_answers: Arc<PeerAnswerTracker>,
    /// The interval between a leader's heartbeats.
    pub(crate) heartbeat: Duration,
    pub(crate) election_timer: ElectionTimer,
    /// Whether this node is the leader and has paused its heartbeats so that another voter is
    /// elected.
    pub(crate) are_heartbeats_paused: Arc<AtomicBool>,
    /// openraft's metrics, which show whether a peer is a voter. Set once openraft has started.
    pub(crate) server: Arc<OnceLock<EngineWatchReceiver<ServerMetrics>>>,
    pub(crate) log: LogStore,
}

/// Tracks when each peer last answered.
///
/// While sending entries or snapshots to a peer fails, its answers to heartbeats are ignored,
/// because it cannot help to commit entries. Such failures occur if the peer's disk is full or
/// hung, or if its log contradicts the leader's.
#[derive(Debug, Default)]
pub(crate) struct PeerAnswerTracker(Mutex<BTreeMap<NodeId, PeerCallTimes>>);

#[derive(Debug, Default)]
struct PeerCallTimes {
    answered: Option<Instant>,
    /// When the last append or snapshot call to this peer failed. `None` if that call succeeded or
    /// no such call has been made.
    failed: Option<Instant>,
}

impl PeerAnswerTracker {
    pub(crate) fn last_answered_at(&self, node: NodeId) -> Option<Instant> {
        self.lock_call_times().get(&node)?.answered
    }

    fn record_call_result(&self, node: NodeId, class: CallClass, has_answered: bool) {
        let mut all = self.lock_call_times();
        let contact = all.entry(node).or_default();
        if class == CallClass::Snapshot {
            contact.failed = (!has_answered).then(Instant::now);
        }
        let is_failing = contact
            .failed
            .is_some_and(|at| at.elapsed() < UNHEALTHY_PERIOD_AFTER_FAILED_REPLICATION);
        if has_answered && !is_failing {
            contact.answered = Some(Instant::now());
        }
    }

    fn lock_call_times(&self) -> MutexGuard<'_, BTreeMap<NodeId, PeerCallTimes>> {
        self.0.lock()
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> Connection {
        self.new_connection(target, node)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Member) -> Connection {
        Connection {
            is_for_heartbeats: true,
            ..self.new_connection(target, node)
        }
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &Member) -> Connection {
        Connection {
            pause: SNAPSHOT_BACKOFF,
            ..self.new_connection(target, node)
        }
    }
}

impl Network {
    /// Asks a voter to stand for election, and returns whether it agreed.
    pub(crate) async fn request_election(
        &self,
        target: NodeId,
        node: &Member,
        vote: &Vote,
    ) -> bool {
        let is_standing = self
            .new_connection(target, node)
            .request_election(vote)
            .await;
        matches!(is_standing, Ok(true))
    }

    fn new_connection(&self, target: NodeId, node: &Member) -> Connection {
        let peer_client = PeerClient {
            network: self.clone(),
            peer: Peer {
                id: target,
                member: node.clone(),
            },
        };
        Connection {
            peer_client: Arc::new(peer_client),
            is_for_heartbeats: false,
            heartbeats: JoinSet::new(),
            pause: Duration::ZERO,
        }
    }
}

/// The client through which openraft calls one peer.
pub(crate) struct Connection {
    peer_client: Arc<PeerClient>,
    is_for_heartbeats: bool,
    /// The tasks of the extra heartbeats, which are sent while openraft's own heartbeat is waiting
    /// for its response.
    heartbeats: JoinSet<()>,
    /// The minimum backoff after a failure. It is longer for calls that are expensive to repeat.
    pause: Duration,
}

fn is_observer(server: &ServerMetrics, node: NodeId) -> bool {
    let sets = server.membership_config.membership().get_joint_config();
    !sets.is_empty() && sets.iter().all(|voters| !voters.contains(&node))
}

impl Connection {
    async fn send_heartbeat(&mut self, vote: &Vote, call: Call) -> Result<Answer, CallError> {
        let peer_client = &self.peer_client;
        let peer = self.peer_client.peer.id;
        if let Some(mut server) = peer_client.network.server.get().cloned() {
            let is_voter = async {
                while is_observer(&server.borrow_and_update(), peer)
                    && server.changed().await.is_ok()
                {}
            };
            // If the peer is an observer, delay the heartbeat, because observers need fewer of
            // them. The delay ends early if the peer becomes a voter. No backlog builds up, because
            // openraft merges the heartbeats that fall due in the meantime.
            if timeout(OBSERVER_HEARTBEAT_INTERVAL, is_voter)
                .await
                .is_err()
            {
                return peer_client.call(CallClass::Consensus, call).await;
            }
        }
        tokio::select! {
            biased;
            answer = peer_client.call(CallClass::Consensus, call) => answer,
            never = peer_client.repeat_heartbeats(vote, &mut self.heartbeats) => match never {},
        }
    }

    /// Sends a snapshot in pieces and returns the peer's current vote. Stops early if the peer's
    /// vote is higher than this leader's `vote`.
    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Result<Vote, CallError> {
        let mut rest = snapshot.snapshot.as_slice();
        let mut offset = 0;
        loop {
            let (piece, after) = rest.split_at(rest.len().min(SNAPSHOT_CHUNK_BYTES));
            let call = Call::Snapshot {
                vote: (&vote).into(),
                meta: (&snapshot.meta).into(),
                offset,
                data: piece.to_vec(),
                is_last: after.is_empty(),
            };
            let answer = self.peer_client.call(CallClass::Snapshot, call).await?;
            // Any answer but `Snapshot` is an error, even `SnapshotMismatch`. openraft then resends
            // the snapshot from the start.
            let Answer::Snapshot { vote: theirs } = answer else {
                return Err(CallError::OtherAnswer);
            };
            let theirs = Vote::from(theirs);
            if after.is_empty() || theirs > vote {
                return Ok(theirs);
            }
            offset += piece.len() as u64;
            rest = after;
        }
    }

    async fn request_election(&self, vote: &Vote) -> Result<bool, CallError> {
        let call = Call::Stand { vote: vote.into() };
        match self.peer_client.call(CallClass::Consensus, call).await? {
            Answer::Stand { is_standing } => Ok(is_standing),
            _ => Err(CallError::OtherAnswer),
        }
    }

    async fn request_pre_vote(&self, rpc: &VoteRequest<Types>) -> Result<bool, CallError> {
        let call = Call::PreVote {
            vote: (&rpc.vote).into(),
            last: rpc.last_log_id.map(Into::into),
        };
        match self.peer_client.call(CallClass::Consensus, call).await {
            Ok(Answer::PreVote { is_granted }) => Ok(is_granted),
            // A peer on an older release cannot decode a pre-vote. Count the pre-vote as granted;
            // the peer still decides in the real vote.
            Err(CallError::Refused(Refusal::Malformed)) => Ok(true),
            Ok(_) => Err(CallError::OtherAnswer),
            Err(error) => Err(error),
        }
    }
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let sizes = rpc.entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Normal(command) => command.0.len(),
            _ => 0,
        });
        let kib = u32::try_from(sizes.sum::<usize>() >> 10).unwrap_or(u32::MAX);
        self.pause = APPEND_BACKOFF_PER_KIB * kib;
        let call = Call::Append {
            vote: (&rpc.vote).into(),
            previous: rpc.prev_log_id.map(Into::into),
            entries: rpc.entries.iter().map(Into::into).collect(),
            committed: rpc.leader_commit.map(Into::into),
        };
        let answer = if self.is_for_heartbeats {
            self.send_heartbeat(&rpc.vote, call).await?
        } else {
            self.peer_client.call(CallClass::Snapshot, call).await?
        };
        match (answer, rpc.prev_log_id) {
            (Answer::Append(AppendAnswer::Success), _) => Ok(Ok(rpc.last_log_id())),
            (Answer::Append(AppendAnswer::Conflict), Some(log_id)) => {
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            (Answer::Append(AppendAnswer::HigherVote(vote)), _) => {
                Ok(Err(AppendError::HigherVote(vote.into())))
            }
            // Any other answer is invalid. That includes a conflict for a request without
            // `prev_log_id`, where nothing can conflict. It also includes a partial success, which
            // no release of this crate sends.
            _ => Err(CallError::OtherAnswer.into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, snapshot) => {
                let theirs = sent.map_err(RPCError::<Types>::from)?;
                Ok(SnapshotResponse::new(theirs))
            }
        }
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        // If no member has contacted this process yet, it may be running on a copy of a live node's
        // disk. In that case, wait after a granted pre-vote and ask again, so that another voter
        // can be elected first. A new quorum skips the delay, because none of its nodes has been
        // contacted yet.
        let has_had_leader = rpc.last_log_id.is_some_and(|id| id.index > 0);
        let may_be_clone = has_had_leader
            && !self
                .peer_client
                .network
                .election_timer
                .was_called_by_member();
        let mut is_granted = self.request_pre_vote(&rpc).await?;
        if is_granted && may_be_clone {
            sleep(PRE_VOTE_RECHECK_DELAY).await;
            is_granted = self.request_pre_vote(&rpc).await?;
        }
        // openraft's response type requires the peer's vote and last log id, but a pre-vote
        // response on the wire has neither. Pass the lowest possible values, which have no effect
        // on openraft.
        Ok(VoteResponse::new(
            Vote::new(0, NO_NODE_ID),
            None,
            is_granted,
        ))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let election_timer = &self.peer_client.network.election_timer;
        election_timer.record_candidacy_in_term(rpc.vote.leader_id.term);
        let call = Call::Vote {
            vote: (&rpc.vote).into(),
            last: rpc.last_log_id.map(Into::into),
        };
        let Answer::Vote {
            vote,
            is_granted,
            last,
        } = self.peer_client.call(CallClass::Consensus, call).await?
        else {
            return Err(CallError::OtherAnswer.into());
        };
        let last = last.map(Into::into);
        // If the peer refused its vote, adjust the election timeout according to whether the peer's
        // log is ahead of this node's or behind it. Skip that if the peer already follows a leader
        // (`is_committed`), because the refusal may then have nothing to do with the logs.
        if !is_granted && !vote.is_committed {
            election_timer.note_vote_refused(last.cmp(&rpc.last_log_id));
        }
        Ok(VoteResponse::new(Vote::from(vote), last, is_granted))
    }

    /// Asks the chosen successor to start an election, after this leader has left the quorum.
    /// openraft calls this method for every voter, but the method does nothing unless the peer is
    /// the successor.
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        if *request.to_node_id() == self.peer_client.peer.id {
            // This peer is the chosen next leader, so ask it to start an election. If it declines,
            // the voters hold an ordinary election.
            self.request_election(request.from_leader()).await?;
        }
        Ok(Ok(()))
    }

    fn backoff(&self) -> Option<Backoff> {
        let server = self.peer_client.network.server.get();
        let peer = self.peer_client.peer.id;
        let least = if server.is_some_and(|server| is_observer(&server.borrow_watched(), peer)) {
            UNREACHABLE_OBSERVER_BACKOFF
        } else {
            UNREACHABLE_VOTER_BACKOFF
        };
        let pause = least.max(self.pause);
        Some(Backoff::new(std::iter::repeat(pause)))
    }
}

#[cfg(test)]
mod tests;
