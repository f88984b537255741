//! The calling side of the quorum's network: openraft's calls over the user's [`Transport`].
//!
//! openraft sends a follower nothing, not even heartbeats, while an append or a snapshot is on its way to it. Over a long
//! or a slow way that is a silence that costs an election, so whatever takes longer than a heartbeat has heartbeats
//! beside it, on the connection of the other [`CallClass`]. They don't wait for each other's answers.
//!
//! Nor does it send anything while this node's own disk syncs. So heartbeats go on for a while after a call.
//!
//! An observer holds no elections, so it gets few heartbeats. New entries and commits still reach it at once.

mod refill;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openraft::error::{
    Infallible, InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError,
    SnapshotMismatch, Unreachable,
};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, RaftNetwork, RaftNetworkFactory, SnapshotSegmentId};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use crate::archive::VoteRecord;
use crate::elections::Silence;
use crate::engine::{Engine, LogId, Types, Vote};
use crate::log::LogStore;
use crate::ports::{CallClass, Transport, TransportError};
use crate::rpc::{Address, Answer, AppendAnswer, Call, Identity, Refusal, Request};
use crate::snapshot::Snapshots;
use crate::types::{ClusterId, DirectoryId, Member, NodeId, Peer};

/// After a call that found nobody: well below an election timeout, as no heartbeat goes out
/// meanwhile.
const UNREACHABLE_BACKOFF: Duration = Duration::from_millis(20);
/// The same for each KiB of a large append, which is expensive to build again. Heartbeats go on during this pause.
const KIB_BACKOFF: Duration = Duration::from_micros(30);
/// Between two heartbeats to an observer that has everything.
const OBSERVER_HEARTBEAT: Duration = Duration::from_millis(500);
/// After a call that did not reach an observer.
const OBSERVER_BACKOFF: Duration = Duration::from_millis(100);
/// For an answer to a vote or a pre-vote. It may wait for a slow disk, and unlike an append it is not repeated.
const VOTE_TIMEOUT: Duration = Duration::from_secs(10);
/// For an answer to an empty append. A connection that is lost is noticed by the transport.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// For an answer to a piece of a snapshot: the last one's installs the whole of it.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a KiB may take on top: the way may be as slow as 1 MiB a second.
const KIB_TIMEOUT: Duration = Duration::from_millis(1);
/// How often, and how far apart, openraft's core has to answer before a higher vote is passed on.
const PROBE_COUNT: u32 = 3;
const PROBE_PAUSE: Duration = Duration::from_millis(1);
/// Heartbeats to one peer that wait for their answers at most.
const HEARTBEATS_MAX: usize = 8;
/// How long heartbeats go on while the leader's disk syncs: a slow sync should not cost an election, a disk that hangs should.
pub(crate) const SYNC_MAX: Duration = Duration::from_secs(1);
/// How much longer they go on for each KiB that is being written: the disk may be as slow as 4 MiB a second.
const KIB_SYNC_MAX: Duration = Duration::from_micros(250);

type CallError<E> = RPCError<NodeId, Member, RaftError<NodeId, E>>;

/// Makes connections to peers.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) cluster: ClusterId,
    pub(crate) local: Identity,
    pub(crate) contacts: Arc<Contacts>,
    /// Between two heartbeats of a leader.
    pub(crate) heartbeat: Duration,
    pub(crate) silence: Silence,
    /// Whether this node leads and waits for another one to take over.
    pub(crate) is_aside: Arc<AtomicBool>,
    pub(crate) core: Arc<Core>,
    pub(crate) log: LogStore,
    pub(crate) snapshots: Snapshots,
}

/// openraft's core, once it runs.
///
/// When a peer answers with a higher vote, openraft ends its replication task for that peer at once. If the core then still handles an
/// earlier answer and has a snapshot to send there, it takes the closed channel for a storage error and stops for good. So the
/// higher vote is passed on only after the core has handled what came before.
#[derive(Default)]
pub(crate) struct Core(Mutex<Option<Engine>>);

impl Core {
    pub(crate) fn set(&self, engine: Option<Engine>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = engine;
    }

    fn is_observer(&self, node: NodeId) -> bool {
        lock(&self.0).as_ref().is_some_and(|engine| {
            let metrics = engine.server_metrics();
            let metrics = metrics.borrow();
            let sets = metrics.membership_config.membership().get_joint_config();
            !sets.is_empty() && sets.iter().all(|voters| !voters.contains(&node))
        })
    }

    async fn catch_up(&self) {
        let engine = self
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let Some(engine) = engine else { return };
        for _ in 0..PROBE_COUNT {
            // One that has stopped sees to nothing any more.
            let _ = engine.with_raft_state(|_| ()).await;
            sleep(PROBE_PAUSE).await;
        }
    }
}

/// What the peers have answered.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    answered: Mutex<BTreeMap<NodeId, Instant>>,
    acknowledged: Mutex<BTreeMap<NodeId, Acknowledged>>,
}

/// The last entry that a peer has acknowledged to this node. It counts only in its term: a later leader may truncate it.
#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    directory: DirectoryId,
    term: u64,
    index: u64,
}

impl Contacts {
    /// When the peer last answered.
    pub(crate) fn last(&self, node: NodeId) -> Option<Instant> {
        lock(&self.answered).get(&node).copied()
    }

    fn note(&self, node: NodeId) {
        lock(&self.answered).insert(node, Instant::now());
    }

    fn acknowledged(&self, peer: &Peer, vote: &Vote) -> Option<u64> {
        let last = *lock(&self.acknowledged).get(&peer.id)?;
        let counts = (last.directory, last.term) == (peer.member.directory, vote.leader_id.term);
        counts.then_some(last.index)
    }

    fn note_acknowledged(&self, peer: &Peer, vote: &Vote, last: Option<LogId>) {
        if let Some(index) = last.map(|id| id.index).max(self.acknowledged(peer, vote)) {
            let last = Acknowledged {
                directory: peer.member.directory,
                term: vote.leader_id.term,
                index,
            };
            lock(&self.acknowledged).insert(peer.id, last);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> Connection {
        Connection {
            line: Arc::new(self.line(target, node)),
            between_calls: None,
            append_kib: 0,
            told: None,
        }
    }
}

impl Network {
    /// Asks a voter to stand for election. Returns whether it said that it does.
    pub(crate) async fn ask_to_stand(&self, target: NodeId, node: &Member, vote: &Vote) -> bool {
        let (line, call) = (self.line(target, node), Call::Stand { vote: vote.into() });
        let answer = line.call::<Infallible>(CallClass::Consensus, call).await;
        matches!(answer, Ok(Answer::Stand { is_standing: true }))
    }

    /// Asks a voter whether it would grant `vote` to a candidate whose log ends with `last`.
    pub(crate) async fn pre_vote(
        &self,
        target: NodeId,
        node: &Member,
        vote: &Vote,
        last: Option<LogId>,
    ) -> bool {
        let (vote, last) = (vote.into(), last.map(Into::into));
        let (line, call) = (self.line(target, node), Call::PreVote { vote, last });
        let answer = line.call::<Infallible>(CallClass::Consensus, call).await;
        matches!(answer, Ok(Answer::PreVote { is_granted: true }))
    }

    fn line(&self, target: NodeId, node: &Member) -> Line {
        Line {
            transport: Arc::clone(&self.transport),
            peer: Peer {
                id: target,
                member: node.clone(),
            },
            address: Address {
                cluster: self.cluster.0,
                from: self.local,
                to: Identity {
                    node: target.0,
                    directory: node.directory.0,
                },
            },
            contacts: Arc::clone(&self.contacts),
            heartbeat: self.heartbeat,
            silence: self.silence.clone(),
            is_aside: Arc::clone(&self.is_aside),
            core: Arc::clone(&self.core),
            log: self.log.clone(),
            snapshots: self.snapshots.clone(),
        }
    }
}

/// openraft's calls to one peer. It drops the connection when this node no longer leads.
pub(crate) struct Connection {
    line: Arc<Line>,
    between_calls: Option<Heartbeats>,
    /// The size of the last append.
    append_kib: u32,
    /// The last entry and the commit that the peer has confirmed, if the last append succeeded.
    told: Option<(Option<u64>, Option<u64>)>,
}

/// Heartbeats that end when this is dropped, or when a sync has taken too long.
struct Heartbeats(AbortHandle);

impl Drop for Heartbeats {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Connection {
    /// Delays the next call while the peer has everything. openraft merges the heartbeats that fall due meanwhile.
    async fn rest(&self) {
        let log = &self.line.log;
        let mut growth = log.growth();
        if self.told == Some((log.last(), log.committed())) {
            drop(timeout(OBSERVER_HEARTBEAT, growth.changed()).await);
        }
    }

    fn go_on_with_heartbeats(&mut self, vote: Vote) {
        let line = Arc::clone(&self.line);
        let task = tokio::spawn(async move {
            // The engine's own is due first.
            let first = 2 * line.heartbeat;
            let heartbeats = line.send_heartbeats(CallClass::Snapshot, &vote, first);
            let patience = async {
                sleep(line.heartbeat + SYNC_MAX).await;
                let kib = u32::try_from(line.log.claimed() >> 10).unwrap_or(u32::MAX);
                sleep(KIB_SYNC_MAX * kib).await;
            };
            tokio::select! {
                biased;
                never = heartbeats => match never {},
                () = patience => {}
            }
        });
        self.between_calls = Some(Heartbeats(task.abort_handle()));
    }
}

/// Calls one peer.
struct Line {
    transport: Arc<dyn Transport>,
    peer: Peer,
    address: Address,
    contacts: Arc<Contacts>,
    heartbeat: Duration,
    silence: Silence,
    is_aside: Arc<AtomicBool>,
    core: Arc<Core>,
    log: LogStore,
    snapshots: Snapshots,
}

#[derive(Debug, thiserror::Error)]
enum AnswerError {
    #[error("the peer refused the call: {0}")]
    Refused(Refusal),
    #[error("the peer's response is malformed")]
    Unreadable,
    #[error("the response came from an unexpected node or data directory")]
    OtherSender,
    #[error("the response belongs to a different request")]
    OtherAnswer,
    #[error("the answer has a vote that cannot exist in this quorum")]
    ImpossibleVote,
}

impl Line {
    async fn call<E: std::error::Error>(
        &self,
        class: CallClass,
        call: Call,
    ) -> Result<Answer, CallError<E>> {
        let sent = call.vote();
        let is_pre_vote = matches!(call, Call::PreVote { .. });
        let is_vote = is_pre_vote || matches!(call, Call::Vote { .. });
        let request = crate::rpc::encode_request(&Request {
            address: self.address,
            call,
        });
        let kib = u32::try_from(request.len() >> 10).unwrap_or(u32::MAX);
        let answer = match class {
            CallClass::Consensus if is_vote => VOTE_TIMEOUT,
            CallClass::Consensus => ANSWER_TIMEOUT,
            CallClass::Snapshot => SNAPSHOT_TIMEOUT,
        };
        let limit = answer + KIB_TIMEOUT * kib;
        let called = self.transport.call(&self.peer, class, request, limit);
        let called = timeout(limit, called).await;
        let called =
            called.unwrap_or_else(|_| Err(TransportError::Broken("the request timed out".into())));
        let bytes = called.map_err(|error| match error {
            TransportError::Unreachable(_) => RPCError::Unreachable(Unreachable::new(&error)),
            TransportError::Broken(_) => RPCError::Network(NetworkError::new(&error)),
        })?;
        let answer = match self.check(&bytes, sent) {
            // An earlier release cannot read the question, and decides in the election itself.
            Err(AnswerError::Refused(Refusal::Malformed)) if is_pre_vote => {
                Ok(Answer::PreVote { is_granted: true })
            }
            answer => answer,
        };
        // A refusal lasts: calling again at once would only keep both sides busy.
        answer.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }

    /// A leader's call, with heartbeats beside it for as long as it takes.
    async fn call_as_leader<E: std::error::Error>(
        self: &Arc<Self>,
        class: CallClass,
        vote: &Vote,
        call: Call,
    ) -> Result<Answer, CallError<E>> {
        let beside = match class {
            CallClass::Consensus => CallClass::Snapshot,
            CallClass::Snapshot => CallClass::Consensus,
        };
        tokio::select! {
            biased;
            answer = self.call(class, call) => answer,
            never = self.send_heartbeats(beside, vote, self.heartbeat) => match never {},
        }
    }

    /// One after `first` and then one per interval, until it is dropped. None waits for the answers to the others.
    async fn send_heartbeats(
        self: &Arc<Self>,
        class: CallClass,
        vote: &Vote,
        first: Duration,
    ) -> std::convert::Infallible {
        let mut heartbeats = JoinSet::new();
        let mut pause = first;
        loop {
            sleep(std::mem::replace(&mut pause, self.heartbeat)).await;
            while heartbeats.try_join_next().is_some() {}
            // A former leader's heartbeats would keep the voters from electing its successor.
            let is_over = self.is_aside.load(Ordering::Relaxed) || self.log.has_voted_after(vote);
            if heartbeats.len() < HEARTBEATS_MAX && !is_over {
                let heartbeat = Call::Append {
                    vote: vote.into(),
                    previous: None,
                    entries: Vec::new(),
                    committed: None,
                };
                let line = Arc::clone(self);
                heartbeats.spawn(async move {
                    // What the peer says to it, it says to the next call as well.
                    drop(line.call::<Infallible>(class, heartbeat).await);
                });
            }
        }
    }

    fn check(&self, bytes: &[u8], sent: VoteRecord) -> Result<Answer, AnswerError> {
        let response = crate::rpc::decode_response(bytes).map_err(|_| AnswerError::Unreadable)?;
        if let Answer::Refused(refusal) = response.answer {
            return Err(AnswerError::Refused(refusal));
        }
        let Address { cluster, from, to } = response.address;
        if (cluster, from, to) != (self.address.cluster, self.address.to, self.address.from) {
            return Err(AnswerError::OtherSender);
        }
        if let Answer::Append(AppendAnswer::HigherVote(vote))
        | Answer::Vote { vote, .. }
        | Answer::Snapshot { vote } = response.answer
        {
            let mut known = self.log.vote().into_iter().chain([sent]);
            if !vote.is_well_formed() || known.any(|known| vote.is_rival_of(known)) {
                return Err(AnswerError::ImpossibleVote);
            }
        }
        self.contacts.note(self.peer.id);
        Ok(response.answer)
    }
}

fn other_answer<E: std::error::Error>() -> CallError<E> {
    RPCError::Unreachable(Unreachable::new(&AnswerError::OtherAnswer))
}

impl RaftNetwork<Types> for Connection {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, CallError<Infallible>> {
        let call = || Call::Append {
            vote: (&rpc.vote).into(),
            previous: rpc.prev_log_id.map(Into::into),
            entries: rpc.entries.iter().map(Into::into).collect(),
            committed: rpc.leader_commit.map(Into::into),
        };
        self.between_calls = None;
        let is_observer = self.line.core.is_observer(self.line.peer.id);
        if is_observer {
            self.rest().await;
        }
        self.told = None;
        let sizes = rpc.entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Normal(command) => command.bytes.len(),
            _ => 0,
        });
        self.append_kib = u32::try_from(sizes.sum::<usize>() >> 10).unwrap_or(u32::MAX);
        let line = &self.line;
        let append = || line.call_as_leader(CallClass::Consensus, &rpc.vote, call());
        let mut answer = append().await;
        let acknowledged = line.contacts.acknowledged(&line.peer, &rpc.vote);
        if matches!(answer, Ok(Answer::Append(AppendAnswer::Conflict)))
            && let Some(acknowledged) = acknowledged
            && rpc.prev_log_id.is_some_and(|id| id.index <= acknowledged)
        {
            line.refill(&rpc.vote, acknowledged).await?;
            answer = append().await;
        }
        if !is_observer {
            self.go_on_with_heartbeats(rpc.vote);
        }
        match answer? {
            Answer::Append(AppendAnswer::Success) => {
                let last = rpc
                    .entries
                    .last()
                    .map(|entry| entry.log_id)
                    .or(rpc.prev_log_id);
                self.line
                    .contacts
                    .note_acknowledged(&self.line.peer, &rpc.vote, last);
                self.told = Some((
                    last.map(|id| id.index),
                    rpc.leader_commit.map(|id| id.index),
                ));
                Ok(AppendEntriesResponse::Success)
            }
            // No log conflicts with its own beginning, and no release answers with a partial success.
            Answer::Append(AppendAnswer::Conflict) if rpc.prev_log_id.is_some() => {
                Ok(AppendEntriesResponse::Conflict)
            }
            Answer::Append(AppendAnswer::HigherVote(vote)) => {
                self.line.core.catch_up().await;
                Ok(AppendEntriesResponse::HigherVote(vote.into()))
            }
            _ => Err(other_answer()),
        }
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Result<InstallSnapshotResponse<NodeId>, CallError<InstallSnapshotError>> {
        let call = Call::Snapshot {
            vote: (&rpc.vote).into(),
            meta: (&rpc.meta).into(),
            offset: rpc.offset,
            data: rpc.data,
            is_last: rpc.done,
        };
        self.between_calls = None;
        let answer = self
            .line
            .call_as_leader(CallClass::Snapshot, &rpc.vote, call);
        match answer.await? {
            Answer::Snapshot { vote } => {
                let vote = Vote::from(vote);
                if rpc.done && vote == rpc.vote {
                    self.line.contacts.note_acknowledged(
                        &self.line.peer,
                        &vote,
                        rpc.meta.last_log_id,
                    );
                }
                Ok(InstallSnapshotResponse { vote })
            }
            Answer::SnapshotMismatch { expected, found } => {
                let segment = |(id, offset)| SnapshotSegmentId { id, offset };
                let mismatch = SnapshotMismatch {
                    expect: segment(expected),
                    got: segment(found),
                };
                let error = RaftError::APIError(InstallSnapshotError::SnapshotMismatch(mismatch));
                Err(RPCError::RemoteError(RemoteError::new(
                    self.line.peer.id,
                    error,
                )))
            }
            _ => Err(other_answer()),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<NodeId>,
        _: RPCOption,
    ) -> Result<VoteResponse<NodeId>, CallError<Infallible>> {
        let call = Call::Vote {
            vote: (&rpc.vote).into(),
            last: rpc.last_log_id.map(Into::into),
        };
        match self.line.call(CallClass::Consensus, call).await? {
            Answer::Vote {
                vote,
                is_granted,
                last,
            } => {
                let last_log_id = last.map(Into::into);
                // A committed vote means that the other node follows a leader, and refuses for that reason and not for its log.
                if !is_granted && !vote.is_committed {
                    self.line.silence.refused(last_log_id.cmp(&rpc.last_log_id));
                }
                Ok(VoteResponse {
                    vote: vote.into(),
                    vote_granted: is_granted,
                    last_log_id,
                })
            }
            _ => Err(other_answer()),
        }
    }

    fn backoff(&self) -> Backoff {
        let least = if self.line.core.is_observer(self.line.peer.id) {
            OBSERVER_BACKOFF
        } else {
            UNREACHABLE_BACKOFF
        };
        let pause = least.max(KIB_BACKOFF * self.append_kib);
        Backoff::new(std::iter::repeat(pause))
    }
}

#[cfg(test)]
mod tests;
