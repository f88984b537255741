//! The reasons why a connection ends, and the log messages that explain them to an operator.

use std::io;
use std::net::SocketAddr;

use ottla_wire::frame::FrameError;
use ottla_wire::header::HeaderError;
use ottla_wire::reader::Reader;

use crate::reply::CloseReason;

/// The byte position of the client id in a request header. The API key, the API version and the
/// correlation id come first.
const CLIENT_ID_POSITION: usize = 8;
const CLIENT_ID_CHARS_MAX: usize = 128;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EndReason {
    #[error("the client closed the connection")]
    Left,
    #[error("the client closed the connection in the middle of a request")]
    LeftInFrame,
    #[error("the node is stopping")]
    Stopping,
    #[error("idle")]
    Idle,
    #[error("the client stopped sending in the middle of a request, after {received} bytes")]
    Stalled { received: usize },
    #[error(
        "the client has sent no request, and the node is close to its limit of connections (which follows from its limit of \
         open files, ulimit -n); `ottla cluster health` names the clients that hold the most"
    )]
    Displaced,
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Closed(#[from] CloseReason),
    #[error("socket: {0}")]
    Socket(#[from] io::Error),
}

impl EndReason {
    /// Whether to log this reason as a warning. Other reasons are logged at debug level.
    fn deserves_warning(&self) -> bool {
        match self {
            Self::LeftInFrame | Self::Stalled { .. } | Self::Displaced | Self::Frame(_) => true,
            // `NoRoom` means that a resource limit was reached. The code that enforces the limit
            // (`Holdings`) logs its own warning.
            Self::Closed(reason) => !matches!(
                reason,
                CloseReason::UnacknowledgedProduceFailed
                    | CloseReason::SessionEnded
                    | CloseReason::NoRoom(_)
            ),
            // TLS errors are reported as `InvalidData`.
            Self::Socket(error) => error.kind() == io::ErrorKind::InvalidData,
            Self::Left | Self::Stopping | Self::Idle => false,
        }
    }

    /// Describes why the connection ended. Adds a hint if the reason points to a common mistake,
    /// such as TLS on a plaintext listener.
    fn describe_with_hint(&self) -> String {
        match self {
            // The first bytes of another protocol may have been read as a frame size.
            Self::Frame(FrameError::TooLarge { size, .. }) => match &size.to_be_bytes() {
                [0x16, 0x03, ..] => "the client speaks TLS, and this listener does not".to_owned(),
                b"GET " | b"HEAD" | b"POST" | b"PUT " | b"OPTI" | b"PRI " => {
                    "the client sent an HTTP request to a Kafka port; the console, metrics and \
                     health checks are on the port of --http"
                        .to_owned()
                }
                _ => format!(
                    "the request is too large ({self}); raise socket.request.max.bytes if this is a Kafka client"
                ),
            },
            Self::Closed(CloseReason::Header(HeaderError::UnsupportedVersion { api, version }))
                if *version < api.advertised().min =>
            {
                format!("{self}; upgrade the client to one for Kafka 2.1 or later")
            }
            _ => self.to_string(),
        }
    }

    /// Logs the end of a connection in one line.
    pub(crate) fn log(&self, peer: SocketAddr, client_id: Option<&str>) {
        if self.deserves_warning() {
            tracing::warn!(%peer, client_id, reason = %self.describe_with_hint(), "closed a connection");
        } else {
            tracing::debug!(%peer, client_id, reason = %self, "connection ended");
        }
    }
}

/// Reads the client id from a request header, cut to `CLIENT_ID_CHARS_MAX` characters. This works
/// even for an unknown API key or version.
pub(crate) fn read_client_id(frame: &[u8]) -> Option<String> {
    let id = Reader::new(frame.get(CLIENT_ID_POSITION..)?)
        .classic_nullable_str()
        .ok()??;
    Some(id.chars().take(CLIENT_ID_CHARS_MAX).collect())
}
