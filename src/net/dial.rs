//! Opening a connection to another process.
//!
//! - Never to oneself: a socket that the kernel binds to the very port that it dials connects to itself, if that port
//!   lies in the kernel's range for outgoing connections and nobody listens there. Such a connection would look like the
//!   peer, and hold the port that the peer needs.
//! - A name that does not resolve is named in the log: who does not answer may be well, and only not to be found.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use tokio::net::{TcpStream, lookup_host};

/// How often a host is said not to be reached.
const SAY_EVERY: Duration = Duration::from_secs(10);

/// The hosts that were not reached, and when that was said last. Nobody is dialled but configured and registered nodes.
static SAID: Mutex<BTreeMap<String, MonoMillis>> = Mutex::new(BTreeMap::new());

/// Connects as [`TcpStream::connect`] does. Must be called within a runtime.
///
/// # Errors
/// Those of the system; [`io::ErrorKind::ConnectionRefused`] also if the connection is one to itself.
pub async fn connect((host, port): (&str, u16)) -> io::Result<TcpStream> {
    let addresses = match host.parse::<IpAddr>() {
        Ok(address) => vec![(address, port).into()],
        Err(_) => resolve(host.to_owned(), port).await?,
    };
    let stream = TcpStream::connect(&*addresses).await?;
    if is_to_itself(&stream)? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

/// A task of its own: a name server that is away is heard of only after the caller has given up.
async fn resolve(host: String, port: u16) -> io::Result<Vec<SocketAddr>> {
    let looking = tokio::spawn(async move {
        let found = lookup_host((host.as_str(), port)).await;
        if let Err(error) = &found {
            warn_seldom(
                &host,
                format_args!("waiting for {host} to resolve, to connect to it: {error}"),
            );
        }
        found.map(Iterator::collect)
    });
    let gone = |_| Err(io::ErrorKind::Interrupted.into());
    looking.await.unwrap_or_else(gone)
}

/// Logs why `host` is not reached, unless that was done a moment ago: connecting is tried many times a second.
pub(super) fn warn_seldom(host: &str, reason: std::fmt::Arguments<'_>) {
    let now = clock::mono();
    let mut said = SAID.lock();
    let last = said.get(host);
    if last.is_none_or(|last| now.since(*last) >= SAY_EVERY) {
        said.insert(host.to_owned(), now);
        tracing::warn!("{reason}");
    }
}

fn is_to_itself(stream: &TcpStream) -> io::Result<bool> {
    Ok(stream.local_addr()? == stream.peer_addr()?)
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn a_connection_to_itself_is_told_from_one_to_a_peer() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let own = socket.local_addr().unwrap();
        assert!(is_to_itself(&socket.connect(own).await.unwrap()).unwrap());

        let peer = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = peer.local_addr().unwrap().port();
        let stream = connect(("127.0.0.1", port)).await.unwrap();
        assert!(!is_to_itself(&stream).unwrap());
    }
}
