//! Opens TCP connections to other processes.
//!
//! - A socket that has connected to itself is discarded. This can happen if nothing listens on a
//!   local port in the ephemeral range, and the kernel picks that same port as the source. The
//!   connection would look like the peer, and occupy the port that the peer needs.
//! - A host name that does not resolve is logged, so that an operator can distinguish a DNS problem
//!   from a peer that is down.
//! - The error of a failed connection names the addresses that the host name resolved to.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd as _;
use std::time::Duration;

use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use rustix::io::Errno;
use tokio::net::{TcpStream, lookup_host};

use crate::hosts;

/// The minimum time between two warnings about the same host.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// The time of the last warning about each unreachable host. Entries are not removed, because a
/// node connects to few different hosts.
static LAST_WARNING_TIME_BY_HOST: Mutex<BTreeMap<String, MonoMillis>> = Mutex::new(BTreeMap::new());

/// Connects as [`TcpStream::connect`] does, except that a [`hosts::Detour`] for this host and port
/// supplies the address in place of a DNS lookup. Must be called within a runtime.
///
/// # Errors
/// Fails if `host` cannot be resolved or reached. Returns [`io::ErrorKind::ConnectionRefused`] if
/// the socket has connected to itself.
pub async fn connect((host, port): (&str, u16)) -> io::Result<TcpStream> {
    let literal = host.parse::<IpAddr>().ok();
    let addresses = match literal.or_else(|| hosts::detour(host, port)) {
        Some(address) => vec![(address, port).into()],
        None => resolve(host, port).await?,
    };
    let connected = connect_to_any(&addresses).await;
    let stream = connected.map_err(|error| add_host_addresses_to_error(error, host, port))?;
    if is_connected_to_itself(&stream)? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    ottla_platform::socket::keep_alive(stream.as_fd())?;
    Ok(stream)
}

/// Tries the addresses in order, and returns the first connection that succeeds. If all fail,
/// returns the last error. The exception is an error that only says that this machine cannot use an
/// address: it never replaces an earlier error.
async fn connect_to_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut failure: Option<io::Error> = None;
    for address in addresses {
        match TcpStream::connect(*address).await {
            Ok(stream) => return Ok(stream),
            Err(error) if failure.is_some() && is_unusable_address_error(&error) => {}
            Err(error) => failure = Some(error),
        }
    }
    Err(failure.unwrap_or_else(|| io::Error::other("the host name has no address")))
}

/// Whether `error` means that this machine cannot use the address at all, such as an IPv6 address
/// on a machine without IPv6. Such an error does not show whether the peer is up.
fn is_unusable_address_error(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw_os_error);
    matches!(
        errno,
        Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL | Errno::NETUNREACH)
    )
}

/// Appends the IP addresses of `host`, if any are known, to the message of `error`. The error kind
/// does not change.
pub(super) fn add_host_addresses_to_error(error: io::Error, host: &str, port: u16) -> io::Error {
    let note = match hosts::detour(host, port) {
        Some(address) => format!("; {host} last called from {address}"),
        None => hosts::resolution_note(host),
    };
    if note.is_empty() {
        return error;
    }
    io::Error::new(error.kind(), format!("{error}{note}"))
}

/// Resolves `host` in a separate task, so that a failure is logged even if the caller times out
/// before the name server does.
///
/// # Errors
/// Fails if the name is unknown, or if the name server does not answer.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let host = host.to_owned();
    let looking = tokio::spawn(async move {
        let found = lookup_host((host.as_str(), port)).await;
        let found: io::Result<Vec<SocketAddr>> = found.map(Iterator::collect);
        hosts::record_lookup(&host, found.as_deref().unwrap_or_default());
        if let Err(error) = &found {
            warn_unreachable(
                &host,
                format_args!("waiting for {host} to resolve, to connect to it: {error}"),
            );
        }
        found
    });
    let gone = |_| Err(io::ErrorKind::Interrupted.into());
    looking.await.unwrap_or_else(gone)
}

/// Logs why `host` is unreachable. The warning is rate-limited, because callers retry many times
/// per second.
pub(super) fn warn_unreachable(host: &str, reason: std::fmt::Arguments<'_>) {
    let now = clock::mono();
    let mut said = LAST_WARNING_TIME_BY_HOST.lock();
    let last = said.get(host);
    if last.is_none_or(|last| now.since(*last) >= WARN_INTERVAL) {
        said.insert(host.to_owned(), now);
        tracing::warn!("{reason}");
    }
}

fn is_connected_to_itself(stream: &TcpStream) -> io::Result<bool> {
    Ok(stream.local_addr()? == stream.peer_addr()?)
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn a_self_connection_is_detected() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let own = socket.local_addr().unwrap();
        match socket.connect(own).await {
            Ok(stream) => assert!(is_connected_to_itself(&stream).unwrap()),
            // On macOS, the kernel does not let a socket connect to itself, and returns `EINVAL`.
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::InvalidInput),
        }

        let peer = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = peer.local_addr().unwrap().port();
        let stream = connect(("127.0.0.1", port)).await.unwrap();
        assert!(!is_connected_to_itself(&stream).unwrap());
    }

    #[tokio::test]
    async fn a_connection_has_keepalive() {
        let peer = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = peer.local_addr().unwrap().port();
        let stream = connect(("127.0.0.1", port)).await.unwrap();
        assert!(socket2::SockRef::from(&stream).keepalive().unwrap());
    }
}
