//! The transport of a client that runs inside a node and opens no connections of its own.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

/// The response to a relayed request, without its size.
pub type Relayed<'a> = Pin<Box<dyn Future<Output = Result<Vec<u8>, RelayError>> + Send + 'a>>;

/// Delivers a client's requests to the brokers of the cluster that it runs in.
pub trait Relay: fmt::Debug + Send + Sync {
    /// The host and port of the node that the client runs in.
    fn own_address(&self) -> (String, u16);

    /// Sends `frame`, a request without its size, to the broker at `address`.
    fn call<'a>(
        &'a self,
        address: (&'a str, u16),
        frame: &'a [u8],
        within: Duration,
    ) -> Relayed<'a>;

    /// Whether the cluster's ACLs let the client's user describe a subject of a schema registry.
    fn may_describe_subject(&self, _subject: &str) -> bool {
        false
    }
}

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub enum RelayError {
    #[error("{0}")]
    NotSent(String),
    /// It may have been carried out.
    #[error("{0}")]
    Unanswered(String),
}
