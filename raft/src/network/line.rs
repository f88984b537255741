//! Calls one peer over the user's transport, and checks what it answers.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::errors::{NetworkError, RPCError, Unreachable};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Network;
use crate::archive::VoteRecord;
use crate::engine::{Types, Vote};
use crate::ports::{CallClass, TransportError};
use crate::rpc::{self, Address, Answer, AppendAnswer, Call, Identity, Refusal, Request};
use crate::types::Peer;

/// For an answer to a vote or a pre-vote. It may wait for a slow disk, and unlike an append it is not repeated.
const VOTE_TIMEOUT: Duration = Duration::from_secs(10);
/// For an answer to an empty append. A connection that is lost is noticed by the transport.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// For an answer to a piece of a snapshot: the last one's installs the whole of it.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a KiB may take on top: the way may be as slow as 1 MiB a second.
const KIB_TIMEOUT: Duration = Duration::from_millis(1);
/// Heartbeats to one peer that wait for their answers at most: fewer than a connection of the transport carries at once.
const HEARTBEATS_MAX: usize = 12;

/// Why a call has no answer that counts.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("the call was not sent, because this node cannot write its own log")]
    Stalled,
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

/// openraft calls again at once after a broken connection, and pauses after anything else, which is likely to last.
impl From<CallError> for RPCError<Types> {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Transport(TransportError::Broken(_)) => NetworkError::new(&error).into(),
            _ => Unreachable::new(&error).into(),
        }
    }
}

pub(super) struct Line {
    pub(super) network: Network,
    pub(super) peer: Peer,
}

impl Line {
    pub(super) async fn call(&self, class: CallClass, call: Call) -> Result<Answer, CallError> {
        let sent = call.vote();
        // openraft would go on leading with a disk that hangs. Its silence lets the others elect a successor.
        if sent.is_committed && self.network.log.is_stalled() {
            return Err(CallError::Stalled);
        }
        let answer_within = match call {
            Call::Vote { .. } | Call::PreVote { .. } => VOTE_TIMEOUT,
            Call::Append { .. } | Call::Stand { .. } => ANSWER_TIMEOUT,
            Call::Snapshot { .. } => SNAPSHOT_TIMEOUT,
        };
        let address = self.address();
        let request = rpc::encode_request(&Request { address, call });
        let kib = u32::try_from(request.len() >> 10).unwrap_or(u32::MAX);
        let limit = answer_within + KIB_TIMEOUT * kib;
        let transport = &self.network.transport;
        let called = timeout(limit, transport.call(&self.peer, class, request, limit)).await;
        let called = called.map_err(|_| TransportError::Broken("the request timed out".into()));
        let answer = match called.flatten() {
            Ok(bytes) => self.check(&bytes, sent),
            Err(error) => Err(error.into()),
        };
        self.network
            .contacts
            .note(self.peer.id, class, answer.is_ok());
        answer
    }

    /// Sends a heartbeat in each interval until it is dropped. None waits for the answers to the others in `heartbeats`.
    pub(super) async fn repeat_heartbeats(
        self: &Arc<Self>,
        vote: &Vote,
        heartbeats: &mut JoinSet<()>,
    ) -> Infallible {
        let network = &self.network;
        loop {
            sleep(network.heartbeat).await;
            while heartbeats.try_join_next().is_some() {}
            // A former leader's heartbeats would keep the voters from electing its successor.
            let is_over =
                network.is_aside.load(Ordering::Relaxed) || network.log.has_voted_after(vote);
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
                    drop(line.call(CallClass::Consensus, heartbeat).await);
                });
            }
        }
    }

    fn address(&self) -> Address {
        Address {
            cluster: self.network.cluster.0,
            from: self.network.local,
            to: Identity {
                node: self.peer.id.0,
                directory: self.peer.member.directory.0,
            },
        }
    }

    fn check(&self, bytes: &[u8], sent: VoteRecord) -> Result<Answer, CallError> {
        let response = rpc::decode_response(bytes).map_err(|_| CallError::Unreadable)?;
        if let Answer::Refused(refusal) = response.answer {
            return Err(CallError::Refused(refusal));
        }
        let Address { cluster, from, to } = response.address;
        let called = self.address();
        if (cluster, from, to) != (called.cluster, called.to, called.from) {
            return Err(CallError::OtherSender);
        }
        if let Answer::Append(AppendAnswer::HigherVote(vote))
        | Answer::Vote { vote, .. }
        | Answer::Snapshot { vote } = response.answer
        {
            let mut known = self.network.log.vote().into_iter().chain([sent]);
            if !vote.is_well_formed() || known.any(|known| vote.is_rival_of(known)) {
                return Err(CallError::ImpossibleVote);
            }
        }
        Ok(response.answer)
    }
}
