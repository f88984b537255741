//! Probes whether a broker's process has died, by connecting to its address. The controller decides
//! when to probe.
//!
//! - The process counts as dead only after two refused connections in a row, because a listen
//!   backlog can be full for a moment.
//! - A dying process closes its sockets one by one, so the probe may still find the listener open.
//!   A connection that is closed right after it was accepted proves nothing, and the probe
//!   continues.
//! - If the probe times out, the DNS lookup fails or the connection stays open, the process does
//!   not count as dead. The controller then relies on the broker's session timeout.

use std::io;
use std::time::Duration;

use tokio::io::AsyncReadExt as _;

use crate::controller::Prober;
use crate::metadata::record::EndpointRecord;
use crate::net::dial;

/// The timeout for a whole probe, including all its connection attempts.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// A connection that stays open for this long shows that the process is alive.
const ALIVE_AFTER: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug)]
pub(super) struct TcpProber;

impl Prober for TcpProber {
    fn is_gone(&self, endpoint: &EndpointRecord) -> impl Future<Output = bool> + Send + 'static {
        let host = endpoint.host.clone();
        let port = endpoint.port;
        async move {
            let tries = async {
                let mut refusals = 0;
                loop {
                    match probe_port_once(&host, port).await {
                        PortState::Open => return false,
                        PortState::Closing => refusals = 0,
                        PortState::Refused if refusals == 1 => return true,
                        PortState::Refused => refusals += 1,
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            };
            tokio::time::timeout(PROBE_TIMEOUT, tries)
                .await
                .unwrap_or(false)
        }
    }
}

/// The result of one connection attempt.
enum PortState {
    /// The peer's process may be alive: either the connection stayed open, or the error does not
    /// prove that the process is dead.
    Open,
    /// The connection was accepted and closed right away.
    Closing,
    Refused,
}

async fn probe_port_once(host: &str, port: u16) -> PortState {
    let mut stream = match dial::connect((host, port)).await {
        Ok(stream) => stream,
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            return PortState::Refused;
        }
        // The peer accepted the connection and closed it before `connect` returned. macOS reports
        // that as invalid input.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::ConnectionReset
                    | io::ErrorKind::ConnectionAborted
                    | io::ErrorKind::NotConnected
                    | io::ErrorKind::BrokenPipe
                    | io::ErrorKind::InvalidInput
            ) =>
        {
            return PortState::Closing;
        }
        // The address cannot be resolved or reached, which does not prove that the process is dead.
        Err(_) => return PortState::Open,
    };
    let closed = stream.read_u8();
    match tokio::time::timeout(ALIVE_AFTER, closed).await {
        Ok(Err(_)) => PortState::Closing,
        Ok(Ok(_)) | Err(_) => PortState::Open,
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// Probes a local port while `meanwhile` runs.
    fn probe_finds_process_dead(port: u16, meanwhile: impl Future<Output = ()>) -> bool {
        let endpoint = EndpointRecord {
            listener: "PLAINTEXT".to_owned(),
            host: "127.0.0.1".to_owned(),
            port,
            security_protocol: 0,
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let (is_gone, ()) = tokio::join!(TcpProber.is_gone(&endpoint), meanwhile);
            is_gone
        })
    }

    #[test]
    fn an_open_port_means_alive_and_a_closed_port_means_gone() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(!probe_finds_process_dead(port, async {}));
        drop(listener);
        assert!(probe_finds_process_dead(port, async {}));
    }

    /// Regression: a killed process closed its connection to the controller before it closed its
    /// listener. The probe could still connect, so the broker counted as alive until its session
    /// expired.
    #[test]
    fn a_process_that_exits_during_the_probe_is_gone() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let ending = async move {
            tokio::time::sleep(Duration::from_millis(1)).await;
            drop(listener);
        };
        assert!(probe_finds_process_dead(port, ending));
    }
}
