//! The interface between a connection and the `Service` that handles its requests.
//!
//! The service returns a `Reply` for each request. The reply tells the connection to send a
//! response, to send nothing, to wait, or to close.
//!
//! - Invariant W2: unless the connection closes, each request gets exactly one response, or none
//!   with `acks=0`. The responses are sent in the order of the requests, even if they complete in
//!   another order.
//! - A response can refer to file ranges instead of containing a copy of the records. The bytes of
//!   a range never change while it is referenced.

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use ottla_security::groups::Membership;
use ottla_security::users::Refusal;
use ottla_storage::FileRange;
use ottla_storage::fs::File;
use ottla_wire::api::ApiKey;
use ottla_wire::header::HeaderError;
use ottla_wire::reader::{DecodeError, Excess};
use ottla_wire::writer::{EncodeError, Segments};

/// A guard for the memory that a request has reserved in the listener's budget. The memory is
/// released when the last clone is dropped.
pub type Holding = Arc<dyn fmt::Debug + Send + Sync>;

/// A guard that prevents a file range from being truncated or overwritten while a response refers
/// to it.
pub trait HeldFile: fmt::Debug + Send + Sync {
    /// Returns the file, or `None` if the range is empty.
    fn file(&self) -> Option<&dyn File>;

    /// Returns the bytes at these positions of the file, if the guard has a copy of them.
    fn in_memory(&self, _positions: Range<u64>) -> Option<&[u8]> {
        None
    }
}

impl HeldFile for FileRange {
    fn file(&self) -> Option<&dyn File> {
        Self::file(self)
    }

    fn in_memory(&self, positions: Range<u64>) -> Option<&[u8]> {
        Self::in_memory(self, positions)
    }
}

/// A range of a file that is part of a response.
#[derive(Clone, Debug)]
pub struct FileSlice {
    /// The file, behind a guard that keeps the range's bytes unchanged.
    pub file: Arc<dyn HeldFile>,
    /// The position of the range's first byte in the file.
    pub position: u64,
    /// The length of the range in bytes.
    pub len: u32,
}

/// An encoded response, including its size prefix.
#[derive(Clone, Debug, Default)]
pub struct Response {
    /// The pieces of the frame, in order. A `Piece::External` stands for a file range, and its
    /// `token` is an index into `files`.
    pub segments: Segments,
    /// The file ranges to which the `Piece::External` entries of `segments` refer.
    pub files: Vec<FileSlice>,
}

impl From<Segments> for Response {
    /// Creates a response without file ranges.
    fn from(segments: Segments) -> Self {
        let files = Vec::new();
        Self { segments, files }
    }
}

/// The future of an unfinished request. It runs on its connection's thread, so it need not be
/// `Send`.
pub type Pending = Pin<Box<dyn Future<Output = Reply>>>;

/// The result of a request, or a future for that result.
pub enum Reply {
    /// The request is complete, and this is its response.
    Ready(Response),
    /// The request is complete, and the client expects no response.
    Silent,
    /// The connection must be closed, after the earlier requests have been answered.
    Close(CloseReason),
    /// The request has started and is waiting for an event. Later requests may start in the
    /// meantime.
    Waiting(Pending),
    /// The request is waiting, and the connection's later requests must not start in the meantime.
    Held(Pending),
}

impl Reply {
    /// Creates a reply that keeps the connection's later requests from starting until `future`
    /// completes.
    pub fn held(future: impl Future<Output = Self> + 'static) -> Self {
        Self::Held(Box::pin(future))
    }

    /// A reply that lets later requests start while `future` waits.
    pub fn waiting(future: impl Future<Output = Self> + 'static) -> Self {
        Self::Waiting(Box::pin(future))
    }

    /// Waits until the reply is neither `Waiting` nor `Held`, and returns that final reply.
    pub async fn settled(self) -> Self {
        let mut reply = self;
        loop {
            reply = match reply {
                Self::Waiting(pending) | Self::Held(pending) => pending.await,
                ended => return ended,
            };
        }
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready(response) => f
                .debug_tuple("Ready")
                .field(&response.segments.len)
                .finish(),
            Self::Silent => f.write_str("Silent"),
            Self::Close(reason) => f.debug_tuple("Close").field(reason).finish(),
            Self::Waiting(_) => f.write_str("Waiting"),
            Self::Held(_) => f.write_str("Held"),
        }
    }
}

/// The reason why the node closes a connection. It is logged once, with the peer's address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// The request's header is malformed, or has an unsupported API or version.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The request's body cannot be decoded.
    #[error("malformed {api} request: {source}")]
    Body {
        /// The request's API.
        api: ApiKey,
        /// The decoding error.
        source: DecodeError,
    },
    /// The node has too little memory to answer a request of this size.
    #[error(
        "the {api} request has {excess}, which is too much for this node's memory; make the client send smaller requests, \
         or give the node more memory"
    )]
    TooLarge {
        /// The request's API.
        api: ApiKey,
        /// The limit that the request exceeds.
        excess: Excess,
    },
    /// A produce request with `acks=0` has failed. Closing the connection is the only way to tell
    /// the client.
    #[error("produce with acks=0 failed for a partition")]
    UnacknowledgedProduceFailed,
    /// The node cannot encode its own response.
    #[error("cannot encode the {api} response: {source}")]
    Response {
        /// The request's API.
        api: ApiKey,
        /// The encoding error.
        source: EncodeError,
    },
    /// The node failed to encode a response. The response was meant either for another node, or for
    /// a client whose request this node had forwarded to the controller.
    #[error("cannot encode the response to another node: {0}")]
    Answer(EncodeError),
    /// The client is not let in, for example because its credentials are wrong or its user has been
    /// deleted.
    #[error("authentication failed: {0}")]
    Refused(Refusal),
    /// The SASL session expired before the client re-authenticated.
    #[error("the SASL session has expired, because the client did not re-authenticate in time")]
    SessionEnded,
    /// A client has sent the quorum's listener a request that only brokers answer.
    #[error("{0} is not served on the quorum's port: connect the client to a broker's listener")]
    OnlyForBrokers(ApiKey),
    /// A client has reached the quorum's listener of a node that is still starting.
    #[error("this node cannot answer clients before it has loaded the cluster's metadata")]
    Starting,
    /// An anonymous client has sent an admin request to the quorum's listener, although the cluster
    /// requires clients to authenticate.
    #[error(
        "{0} is not served anonymously on the quorum's port, because the brokers require authentication: connect the client to a broker"
    )]
    Anonymous(ApiKey),
    /// This broker's metadata may be stale, so the client has to ask another broker.
    #[error(
        "this broker receives no metadata, so its copy may be stale and the client must ask another broker"
    )]
    StaleMetadata,
    /// This broker cannot read the controller's response to a forwarded request.
    #[error("the controller's answer cannot be read")]
    UnreadableAnswer,
    /// The node has too few file descriptors left to accept another connection from this client.
    #[error(transparent)]
    NoRoom(ottla_telemetry::holdings::Refusal),
}

/// The sizes and timings of a finished request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Served {
    /// The API key from the request's frame.
    pub api_key: i16,
    pub request_bytes: u64,
    pub response_bytes: u64,
    /// The time from reading the request's last byte until its handler started.
    pub queue: Duration,
    /// The time for which the handler ran on the connection's thread.
    pub local: Duration,
    /// The time for which the handler waited, for example for followers, new records, the disk or
    /// the controller.
    pub remote: Duration,
    /// The time from the handler's end until the last byte was written to the socket, including the
    /// wait behind earlier responses.
    pub send: Duration,
}

/// Handles the requests of one connection.
pub trait Service: 'static {
    /// Starts handling the request in `frame`, which excludes the size prefix.
    fn start(&self, frame: BytesMut) -> Reply;

    /// Like `start`, but the frame counts against the memory budget until `holding` is dropped. If
    /// a handler keeps bytes of the frame after the response is sent or the connection is closed,
    /// it must keep `holding` just as long.
    fn start_holding(&self, frame: BytesMut, _holding: Holding) -> Reply {
        self.start(frame)
    }

    /// Called when a request's response has been sent, or when a request without a response has
    /// completed.
    fn finished(&self, _served: &Served) {}

    /// Sets the principal of all further requests. Until this call, the connection is anonymous.
    fn authenticated(&mut self, _principal: Arc<str>) {}

    /// Follows `authenticated` after a login with a token. The connection keeps the groups in the
    /// membership up to date.
    fn share_membership(&mut self, _membership: Arc<Membership>) {}

    /// Returns how long the connection must wait before its next request, if the client has
    /// exceeded a quota.
    fn throttle(&self) -> Option<Duration> {
        None
    }
}
