//! Finds out which nodes are listening at a list of quorum addresses. Offline commands use it while
//! their own node is stopped.

use std::time::Duration;

use ottla_metadata::BrokerId;
use ottla_security::ClientSecurity;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use uuid::Uuid;

use super::transport::{Peers, split_host_port};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of contacting one address.
#[derive(Debug)]
pub enum ProbeResult {
    /// The connection attempt failed or timed out.
    Nobody,
    /// A process accepts connections but returned no valid `Hello`. The value is the error.
    Unknown(String),
    /// An ottla node answered. The fields come from its `Hello` message.
    Node {
        node: BrokerId,
        directory: Uuid,
        cluster: Option<Uuid>,
        incarnation: Option<Uuid>,
        is_initialized: bool,
    },
}

/// Asks all quorum addresses concurrently which node is listening there. The query changes nothing
/// on the nodes.
pub async fn probe_addresses(
    addresses: Vec<String>,
    security: &ClientSecurity,
) -> Vec<(String, ProbeResult)> {
    let peers = Peers::new(None, &[], security);
    let mut probes = JoinSet::new();
    for address in addresses {
        let peers = peers.clone();
        probes.spawn(async move {
            let result = probe_address(&peers, &address).await;
            (address, result)
        });
    }
    probes.join_all().await
}

async fn probe_address(peers: &Peers, address: &str) -> ProbeResult {
    let connecting = tokio::time::timeout(
        CONNECT_TIMEOUT,
        TcpStream::connect(split_host_port(address)),
    );
    if !matches!(connecting.await, Ok(Ok(_))) {
        return ProbeResult::Nobody;
    }
    match peers.request_hello_and_addresses(address.to_owned()).await {
        Ok((hello, _)) => ProbeResult::Node {
            node: hello.node,
            directory: hello.directory,
            cluster: hello.cluster,
            incarnation: hello.incarnation,
            is_initialized: hello.is_initialized,
        },
        Err(error) => ProbeResult::Unknown(error.to_string()),
    }
}
