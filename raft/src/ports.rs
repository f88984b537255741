//! The traits that the user of this crate implements: a state machine and a network transport.
//!
//! Both handle only opaque bytes. The traits for the file system are in [`fs`](crate::fs).

use std::error::Error;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use crate::types::{LogIndex, Peer};

/// The state to which committed commands are applied. Calls come one at a time and in log order
/// (invariant Q1), but not always on the same thread.
pub trait StateMachine: Send + 'static {
    /// Applies the command at `index` and returns the response for the proposer. This cannot fail.
    /// Even an invalid command must produce a response, which must be the same on every node.
    fn apply(&mut self, index: LogIndex, command: &[u8]) -> Vec<u8>;

    /// Serializes the whole state for [`StateMachine::restore`]. Equal states must produce equal
    /// bytes.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the whole state with `snapshot`, which includes the entries up to and including
    /// `index`.
    ///
    /// # Errors
    ///
    /// The bytes are not a valid snapshot, or have an unknown version. The node then stops.
    fn restore(
        &mut self,
        index: LogIndex,
        snapshot: &[u8],
    ) -> Result<(), Box<dyn Error + Send + Sync>>;
}

/// The kinds of calls between two nodes. Each has a connection of its own, so that a heartbeat
/// never queues behind entries or a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CallClass {
    /// Votes and heartbeats: small and urgent.
    Consensus,
    /// Large calls, which carry log entries or pieces of a snapshot.
    Snapshot,
}

/// The reason why a call returned no response. The peer may or may not have processed the request.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// There is no connection and none could be made.
    #[error("cannot connect to the peer")]
    Unreachable(#[source] Box<dyn Error + Send + Sync>),
    /// The connection broke, or the call timed out.
    #[error("the request to the peer failed")]
    Broken(#[source] Box<dyn Error + Send + Sync>),
}

/// A future that resolves to the response to a call.
pub type CallFuture<'a> =
    Pin<Box<dyn Future<Output = Result<Vec<u8>, TransportError>> + Send + 'a>>;

/// Delivers a request to a peer's [`Raft::handle`](crate::Raft::handle), and returns the peer's
/// response.
pub trait Transport: Send + Sync + 'static {
    /// Sends `request` to `peer` and returns the response. The caller drops the future when
    /// `timeout` expires, so the transport need not enforce the timeout. The transport may still
    /// use it to cancel background work for the call.
    fn call<'a>(
        &'a self,
        peer: &'a Peer,
        class: CallClass,
        request: Vec<u8>,
        timeout: Duration,
    ) -> CallFuture<'a>;
}
