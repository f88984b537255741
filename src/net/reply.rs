//! How a request ends: what `net` writes, waits for, or closes the connection over.
//!
//! - W2: each request ends in exactly one response, or (`acks=0`) in none; the connection keeps the
//!   order of the requests, whatever order they end in.
//! - Bytes of a log are named, not copied: a response is the pieces that were encoded and ranges of
//!   files whose bytes never change while they are named.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use ottla_security::users::Refusal;
use ottla_storage::FileRange;
use ottla_storage::fs::File;
use ottla_wire::api::ApiKey;
use ottla_wire::header::HeaderError;
use ottla_wire::reader::DecodeError;
use ottla_wire::writer::{EncodeError, Segments};

/// A request's share of the memory budget, which is returned when the last clone is dropped.
pub type Holding = Arc<dyn fmt::Debug + Send + Sync>;

/// What keeps bytes of a file from being cut or rewritten while a response names them.
pub trait HeldFile: fmt::Debug + Send + Sync {
    /// The file; `None` if nothing of it is named.
    fn file(&self) -> Option<&dyn File>;
}

impl HeldFile for FileRange {
    fn file(&self) -> Option<&dyn File> {
        Self::file(self)
    }
}

/// Bytes of a file that a response names.
#[derive(Clone, Debug)]
pub struct FileSlice {
    /// The file.
    pub file: Arc<dyn HeldFile>,
    /// Where the bytes start.
    pub position: u64,
    /// How many there are.
    pub len: u32,
}

/// An encoded response in its frame.
#[derive(Clone, Debug, Default)]
pub struct Response {
    /// The pieces in order. The token of an external one is its index in `files`.
    pub segments: Segments,
    /// What the external pieces name.
    pub files: Vec<FileSlice>,
}

impl From<Segments> for Response {
    /// One that names no file.
    fn from(segments: Segments) -> Self {
        let files = Vec::new();
        Self { segments, files }
    }
}

/// A request that is not decided yet. It stays on its connection's core.
pub type Pending = Pin<Box<dyn Future<Output = Reply>>>;

/// How a request ends, or what must happen first.
pub enum Reply {
    /// Answered.
    Ready(Response),
    /// Done, and nobody wants to hear of it.
    Silent,
    /// The connection can't go on; what precedes is still answered.
    Close(CloseReason),
    /// Started, and waiting for something: later requests may start meanwhile.
    Waiting(Pending),
    /// Not started yet, because it must ask elsewhere first: later requests wait, because a connection's requests start in order.
    Held(Pending),
}

impl Reply {
    /// A reply that holds later requests back until `future` is done.
    pub fn held(future: impl Future<Output = Self> + 'static) -> Self {
        Self::Held(Box::pin(future))
    }

    /// A reply that lets later requests start while `future` waits.
    pub fn waiting(future: impl Future<Output = Self> + 'static) -> Self {
        Self::Waiting(Box::pin(future))
    }

    /// How it ends, after everything that it waits for.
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

/// Why a connection is closed by us; logged once, with the peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// The header names something that can't be answered.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The body is not what its header promises.
    #[error("malformed {api} request: {source}")]
    Body {
        /// The API that was asked.
        api: ApiKey,
        /// What is wrong with the bytes.
        source: DecodeError,
    },
    /// A produce that wants no answer failed: closing is the only way to say so.
    #[error("produce with acks=0 failed for a partition")]
    UnacknowledgedProduceFailed,
    /// Our own answer does not fit the protocol.
    #[error("cannot encode the {api} response: {source}")]
    Response {
        /// The API that was asked.
        api: ApiKey,
        /// Why it could not be written.
        source: EncodeError,
    },
    /// The same, among nodes.
    #[error("cannot encode the response to another node: {0}")]
    Answer(EncodeError),
    /// The client has not proven who it is.
    #[error("authentication failed: {0}")]
    Refused(Refusal),
    /// The client did not log in again in time.
    #[error("the SASL session has expired, because the client did not re-authenticate in time")]
    SessionEnded,
    /// A client has sent the quorum's listener a request that only brokers answer.
    #[error("{0} is not served on the quorum's port: connect the client to a broker's listener")]
    OnlyForBrokers(ApiKey),
    /// A client has reached the quorum's listener of a node that is still starting.
    #[error("this node cannot answer clients before it has loaded the cluster's metadata")]
    Starting,
    /// An anonymous client has tried to administer, through the quorum's listener, a cluster whose clients must authenticate.
    #[error(
        "{0} is not served anonymously on the quorum's port, because the brokers require authentication: connect the client to a broker"
    )]
    Anonymous(ApiKey),
    /// The client has to ask another broker.
    #[error(
        "this broker receives no metadata, so its copy may be stale and the client must ask another broker"
    )]
    StaleMetadata,
    /// A forwarded request has no answer that this broker could complete.
    #[error("the controller's answer cannot be read")]
    UnreadableAnswer,
    /// The node has too few descriptors left for another connection of this client.
    #[error(transparent)]
    NoRoom(ottla_telemetry::holdings::Refusal),
}

/// A finished request, and where its time went.
#[derive(Clone, Copy, Debug, Default)]
pub struct Served {
    /// The first field of its frame.
    pub api_key: i16,
    pub request_bytes: u64,
    pub response_bytes: u64,
    /// From the read of its last byte until its handler started.
    pub queue: Duration,
    /// Its handler ran on the connection's core.
    pub local: Duration,
    /// Its handler waited: for followers, records, the disk, a coordinator, the controller or another thread.
    pub remote: Duration,
    /// From its handler's end until the socket took the last byte, behind earlier responses.
    pub send: Duration,
}

/// What answers the frames of a connection.
pub trait Service: 'static {
    /// Starts the request in `frame` (without its size); the buffer is the request's own.
    fn start(&self, frame: BytesMut) -> Reply;

    /// As `start`. The frame counts against the memory for requests until `holding` is dropped: a request that keeps bytes of
    /// it for longer than the answer takes, or the connection lasts, keeps `holding` with them.
    fn start_holding(&self, frame: BytesMut, _holding: Holding) -> Reply {
        self.start(frame)
    }

    /// Called for each request whose response has left, or that has none.
    fn finished(&self, _served: &Served) {}

    /// The requests from now on are this principal's; until then they were anonymous.
    fn authenticated(&mut self, _principal: Arc<str>) {}

    /// How long no further request may start, because the client has used up a quota.
    fn throttle(&self) -> Option<Duration> {
        None
    }
}
