//! Calls one peer over the `Transport` that was passed to `Raft::start`, and validates the peer's
//! responses.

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
use crate::rpc::{self, Answer, AppendAnswer, Call, Envelope, MemberIdentity, Refusal, Request};
use crate::types::Peer;

/// The timeout for a vote or pre-vote. It is long, because the voter may have a slow disk, and the
/// request is not retried.
const VOTE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for an append, or for a request to start an election, before `EXTRA_TIMEOUT_PER_KIB`
/// is added. A generous value does no harm, because the transport itself detects a lost connection.
const DEFAULT_CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for a piece of a snapshot. It is long, because the peer installs the whole snapshot
/// before it answers the last piece.
const SNAPSHOT_CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// The additional timeout for each KiB of a request. It tolerates a network as slow as 1 MiB per
/// second.
const EXTRA_TIMEOUT_PER_KIB: Duration = Duration::from_millis(1);
/// The maximum number of unanswered heartbeats that `repeat_heartbeats` may have in flight to one
/// peer. The value must stay below the transport's limit on concurrent calls per connection.
const HEARTBEATS_IN_FLIGHT_MAX: usize = 12;

/// The reason why a call returned no valid response.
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

/// Makes openraft retry at once after a broken connection, and back off after other errors, which
/// are likely to persist.
impl From<CallError> for RPCError<Types> {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Transport(TransportError::Broken(_)) => NetworkError::new(&error).into(),
            _ => Unreachable::new(&error).into(),
        }
    }
}

pub(super) struct PeerClient {
    pub(super) network: Network,
    pub(super) peer: Peer,
}

impl PeerClient {
    pub(super) async fn call(&self, class: CallClass, call: Call) -> Result<Answer, CallError> {
        let sent = call.sender_vote();
        // A leader that cannot write its own log stops sending requests, so that the other voters
        // elect a new leader. openraft would not step down by itself. In openraft, a node's vote
        // for itself is "committed" once the node has won the election.
        if sent.is_committed && self.network.log.is_stalled() {
            return Err(CallError::Stalled);
        }
        let answer_within = match call {
            Call::Vote { .. } | Call::PreVote { .. } => VOTE_TIMEOUT,
            Call::Append { .. } | Call::Stand { .. } => DEFAULT_CALL_TIMEOUT,
            Call::Snapshot { .. } => SNAPSHOT_CHUNK_TIMEOUT,
        };
        let address = self.request_envelope();
        let request = rpc::encode_request(&Request { address, call });
        let kib = u32::try_from(request.len() >> 10).unwrap_or(u32::MAX);
        let limit = answer_within + EXTRA_TIMEOUT_PER_KIB * kib;
        let transport = &self.network.transport;
        let called = timeout(limit, transport.call(&self.peer, class, request, limit)).await;
        let called = called.map_err(|_| TransportError::Broken("the request timed out".into()));
        let answer = match called.flatten() {
            Ok(bytes) => self.read_answer(&bytes, sent),
            Err(error) => Err(error.into()),
        };
        self.network
            .peer_answers
            .record_call_result(self.peer.id, class, answer.is_ok());
        answer
    }

    /// Sends periodic heartbeats until the future is dropped, with up to `HEARTBEATS_IN_FLIGHT_MAX`
    /// of them unanswered.
    pub(super) async fn repeat_heartbeats(
        self: &Arc<Self>,
        vote: &Vote,
        heartbeats: &mut JoinSet<()>,
    ) -> Infallible {
        let network = &self.network;
        loop {
            sleep(network.heartbeat).await;
            while heartbeats.try_join_next().is_some() {}
            // Send nothing if this node has paused its heartbeats or has seen a later term.
            // Heartbeats would delay the next election.
            let is_over = network.are_heartbeats_paused.load(Ordering::Relaxed)
                || network.log.has_higher_term_than(vote);
            if heartbeats.len() < HEARTBEATS_IN_FLIGHT_MAX && !is_over {
                let heartbeat = Call::Append {
                    vote: vote.into(),
                    previous: None,
                    entries: Vec::new(),
                    committed: None,
                };
                let peer_client = Arc::clone(self);
                heartbeats.spawn(async move {
                    // Ignore the response. If the peer has a higher vote, openraft learns that from
                    // the response to its own next call.
                    drop(peer_client.call(CallClass::Consensus, heartbeat).await);
                });
            }
        }
    }

    fn request_envelope(&self) -> Envelope {
        Envelope {
            cluster: self.network.cluster.0,
            from: self.network.local,
            to: MemberIdentity {
                node: self.peer.id.0,
                directory: self.peer.member.directory.0,
            },
        }
    }

    /// Decodes a response, and checks that the called peer sent it and that any vote in it is
    /// possible.
    fn read_answer(&self, bytes: &[u8], sent: VoteRecord) -> Result<Answer, CallError> {
        let response = rpc::decode_response(bytes).map_err(|_| CallError::Unreadable)?;
        if let Answer::Refused(refusal) = response.answer {
            return Err(CallError::Refused(refusal));
        }
        let Envelope { cluster, from, to } = response.address;
        let called = self.request_envelope();
        if (cluster, from, to) != (called.cluster, called.to, called.from) {
            return Err(CallError::OtherSender);
        }
        if let Answer::Append(AppendAnswer::HigherVote(vote))
        | Answer::Vote { vote, .. }
        | Answer::Snapshot { vote } = response.answer
        {
            let mut known = self.network.log.stored_vote().into_iter().chain([sent]);
            if !vote.is_well_formed()
                || known.any(|known| vote.has_different_leader_for_same_term(known))
            {
                return Err(CallError::ImpossibleVote);
            }
        }
        Ok(response.answer)
    }
}
