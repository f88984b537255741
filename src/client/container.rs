//! What a node tells the commands that run in its container.
//!
//! They cannot work it out from their environment, which lacks the node's flags and the variables
//! of its start script. So the node answers each connection to a Unix socket with one JSON object.
//! That needs no port, certificate or login, and reveals no secret.

use std::io;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// This is shorter than the timeout of the image's health check, so that Docker records the error.
const TIMEOUT: Duration = Duration::from_secs(4);
const ANSWER_BYTES_MAX: u64 = 64 * 1024;

/// The node's answer.
#[derive(Debug, Serialize, Deserialize)]
pub struct OwnNode {
    /// Whether `/readyz` would succeed.
    pub is_ready: bool,
    /// The node's state, in words.
    pub status: String,
    /// The default of `--bootstrap`, unless the node has no client listener.
    pub bootstrap: Option<String>,
}

impl OwnNode {
    pub fn new(is_ready: bool, status: String, bootstrap: Option<String>) -> Self {
        Self {
            is_ready,
            status,
            bootstrap,
        }
    }

    /// Asks the node in this container.
    ///
    /// # Errors
    /// No node runs here, or it does not answer in time.
    pub fn ask() -> io::Result<Self> {
        let stream = UnixStream::connect_addr(&ottla_platform::container::socket_address()?)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let answer = io::read_to_string(io::Read::take(stream, ANSWER_BYTES_MAX))?;
        Ok(serde_json::from_str(&answer)?)
    }
}
