//! A connection to one node, which is opened on demand and reopened after a failure.
//!
//! - A separate task opens the connection, because a DNS lookup or a connect can take longer than
//!   the caller's timeout. The task continues when the caller times out, and the next call finds
//!   the connection open.
//! - Only one attempt runs at a time, and all callers wait for it.
//! - The link keeps an address for as long as it works, and moves on to the node's next address
//!   after a failed attempt.
//! - If the link is for a specific node, that node must first identify itself with `Hello`. An
//!   outdated `--peers` may point to a different node. Without this check, the link would stay
//!   connected to that wrong node and never try the right address. A peer that closes the
//!   connection instead of answering counts as unreachable.
//! - A cluster restored from a backup has the same ids as the original. So the link also asks the
//!   [`AddressRoster`] whether the called node belongs to this cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use ottla_metadata::BrokerId;
use ottla_net::hosts;
use ottla_net::peer::{PeerConnection, PeerError, PeerLimits};
use ottla_platform::sync::Mutex;
use ottla_raft::{DirectoryId, NodeId};
use ottla_runtime::task;
use ottla_security::ClientSecurity;
use ottla_wire::private::{PrivateApi, PrivateRequest, answer_body};
use tokio::sync::watch;

use crate::hello::{Hello, HelloError, KnownAddresses};
use crate::node_id;
use crate::roster::{AddressRoster, ClusterMatch};

/// The timeout of the `Hello` call that identifies the node on a new connection.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of a connection attempt, which all waiting callers share.
type ConnectResult = Result<Arc<PeerConnection>, Arc<OpenError>>;
/// A connection attempt. The value is `None` while the attempt is in progress.
type ConnectAttempt = watch::Receiver<Option<ConnectResult>>;

/// A node id and its directory id. A node with a wiped disk gets a new directory id, and refuses
/// calls that carry the old directory id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Identity {
    pub(super) node: NodeId,
    pub(super) directory: DirectoryId,
}

/// An on-demand connection to one node.
#[derive(Debug)]
pub(super) struct LazyConnection {
    /// The addresses at which the node may be listening.
    addresses: Vec<String>,
    /// The node id and directory id that the called node must have. With `None`, any node is
    /// accepted.
    addressee: Option<Identity>,
    limits: PeerLimits,
    security: ClientSecurity,
    roster: Arc<AddressRoster>,
    /// Whether this link has already warned that the peer may belong to another copy of the cluster
    /// (`OpenError::Foreign`), or that the peer's cluster has a running node with this node's id
    /// (`OpenError::Twin`).
    has_warned: AtomicBool,
    /// Whether the wrong node has answered a connection attempt. Cleared when an attempt reaches
    /// the intended node again.
    has_met_other_node: AtomicBool,
    /// The index in `addresses`, modulo its length, of the address for the next connection attempt.
    next_address_index: AtomicUsize,
    /// The latest connection attempt, which may still be in progress.
    last_attempt: Mutex<Option<ConnectAttempt>>,
}

/// The reason why a connection could not be opened. The caller's request has not been sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    /// Connecting to the address failed.
    #[error("{address}: {source}")]
    Connect { address: String, source: PeerError },
    /// The peer accepted the connection but did not answer `Hello`.
    #[error("{address} did not identify itself as a quorum node: {source}")]
    Silent { address: String, source: PeerError },
    /// The response is not a valid `Hello`. The peer is not an ottla node, or is not ready to
    /// identify itself.
    #[error("{address} did not identify itself as a quorum node: {source}")]
    Unknown { address: String, source: HelloError },
    /// The peer has an unexpected node id or directory id.
    #[error("{address} is node {} with directory {}{}", found.node, found.directory, describe_dns_resolution(address))]
    Other { address: String, found: Identity },
    /// The node at `address` has the expected ids, but may belong to another copy of the cluster,
    /// such as a restored backup. `AddressRoster::check_same_cluster` decides this from the
    /// addresses that the two nodes have on record.
    #[error(
        "the node at {address}, an address stored in the metadata, was started with other --peers than this node and is not \
         called. This is expected in a copy of a running cluster. Otherwise give all nodes the same --peers, or give this \
         node --join"
    )]
    Foreign { address: String },
    /// The called node's cluster already has a running process with this node's id, at the address
    /// `twin`. Either this node is a restored copy, or this node has moved and its old process was
    /// not stopped.
    #[error(
        "the node at {address} is not called, because its cluster has a running node with this node's id at {twin}. If this \
         node is a copy, remove the original's addresses from --peers. If it has moved, stop the old process"
    )]
    Twin { address: String, twin: String },
    /// The caller timed out. The attempt continues in the background.
    #[error("the connection attempt timed out after {} ms{resolved}", after.as_millis())]
    Late { after: Duration, resolved: String },
    /// The runtime shut down during the attempt.
    #[error("the node is stopping")]
    Stopping,
}

impl LazyConnection {
    pub(super) fn new(
        addresses: Vec<String>,
        addressee: Option<Identity>,
        limits: PeerLimits,
        security: ClientSecurity,
        roster: Arc<AddressRoster>,
    ) -> Self {
        Self {
            addresses,
            addressee,
            limits,
            security,
            roster,
            has_warned: AtomicBool::new(false),
            has_met_other_node: AtomicBool::new(false),
            next_address_index: AtomicUsize::new(0),
            last_attempt: Mutex::new(None),
        }
    }

    /// Returns the connection, waiting up to `within` for it to open. Must be called within the
    /// runtime that will drive the connection.
    ///
    /// # Errors
    /// See [`OpenError`]. After a failed attempt, the next call tries the next address.
    pub(super) async fn wait_for_connection(self: &Arc<Self>, within: Duration) -> ConnectResult {
        let mut opening = self.current_attempt();
        if let Some(opened) = &*opening.borrow() {
            return opened.clone();
        }
        let opened = tokio::time::timeout(within, opening.wait_for(Option::is_some)).await;
        let opened = opened.map_err(|_| {
            Arc::new(OpenError::Late {
                after: within,
                resolved: self
                    .addresses
                    .iter()
                    .map(|it| describe_dns_resolution(it))
                    .collect(),
            })
        })?;
        let opened = opened.ok().and_then(|opened| opened.clone());
        opened.unwrap_or_else(|| Err(Arc::new(OpenError::Stopping)))
    }

    /// Returns the latest connection attempt if it is still usable, and otherwise starts a new one.
    fn current_attempt(self: &Arc<Self>) -> ConnectAttempt {
        let mut last_attempt = self.last_attempt.lock();
        if let Some(opening) = last_attempt
            .as_ref()
            .filter(|opening| is_pending_or_open(opening))
        {
            return opening.clone();
        }
        let (opened, opening) = watch::channel(None);
        let link = Arc::clone(self);
        task::spawn(async move {
            let outcome = link.try_next_address().await;
            opened.send_replace(Some(outcome.map(Arc::new).map_err(Arc::new)));
        });
        *last_attempt = Some(opening.clone());
        opening
    }

    async fn try_next_address(&self) -> Result<PeerConnection, OpenError> {
        let at = self.next_address_index.load(Ordering::Relaxed);
        let address = self.addresses.get(at % self.addresses.len().max(1));
        let address = address.map_or("", String::as_str);
        let reached = self.connect_verified(address).await;
        if let Err(error) = &reached {
            tracing::debug!(%error, "a node was not found where it was looked for");
            let is_of_a_copy = match error {
                // If this node has no `--peers`, skip the warning: the node logs the cause when its
                // request to join fails.
                OpenError::Foreign { .. } => !self.roster.peers.is_empty(),
                other => matches!(other, OpenError::Twin { .. }),
            };
            if is_of_a_copy && !self.has_warned.swap(true, Ordering::Relaxed) {
                tracing::warn!("{error}");
            }
            self.next_address_index
                .store(at.wrapping_add(1), Ordering::Relaxed);
        }
        reached
    }

    async fn connect_verified(&self, address: &str) -> Result<PeerConnection, OpenError> {
        let connection = self.connect(address).await?;
        let Some(addressee) = self.addressee else {
            return Ok(connection);
        };
        let (hello, known) = request_hello(&connection, address, self.roster.own).await?;
        let found = Identity {
            node: node_id(hello.node),
            directory: DirectoryId(*hello.directory.as_bytes()),
        };
        let address = address.to_owned();
        if found != addressee {
            self.has_met_other_node.store(true, Ordering::Relaxed);
            return Err(OpenError::Other { address, found });
        }
        if self.has_met_other_node.swap(false, Ordering::Relaxed) {
            // An earlier attempt reached the wrong node, perhaps because two nodes swapped their IP
            // addresses. Now that the right node answers, break the connections that reached this
            // host name at another IP address. Those that do not check their peer's identity would
            // otherwise stay with the wrong node.
            let (host, _) = split_host_port(&address);
            hosts::break_connections(host, |it| it != connection.peer_ip());
        }
        match self.roster.check_same_cluster(&address, &hello, &known) {
            ClusterMatch::Foreign => Err(OpenError::Foreign { address }),
            ClusterMatch::OursUnlessTwinAt(twin)
                if self.duplicate_of_this_node_runs_at(&twin, &hello).await =>
            {
                Err(OpenError::Twin { address, twin })
            }
            ClusterMatch::Ours | ClusterMatch::OursUnlessTwinAt(_) => Ok(connection),
        }
    }

    /// Whether `address` leads to another process that has this node's id, and that has the same
    /// cluster id as the peer `member`.
    async fn duplicate_of_this_node_runs_at(&self, address: &str, member: &Hello) -> bool {
        let Ok(connection) = self.connect(address).await else {
            return false;
        };
        let answer = request_hello(&connection, address, None).await;
        answer.is_ok_and(|(other, _)| {
            self.roster
                .is_other_process_with_own_id(&other, member.cluster)
        })
    }

    async fn connect(&self, address: &str) -> Result<PeerConnection, OpenError> {
        let connection =
            PeerConnection::open(split_host_port(address), self.limits, &self.security).await;
        connection.map_err(|source| OpenError::Connect {
            address: address.to_owned(),
            source,
        })
    }
}

/// Requests the peer's `Hello`, together with the addresses that the peer has on record for the
/// cluster's nodes.
async fn request_hello(
    connection: &PeerConnection,
    address: &str,
    caller: Option<BrokerId>,
) -> Result<(Hello, KnownAddresses), OpenError> {
    let caller = BrokerId::to_wire(caller).to_be_bytes();
    let answer = call_private_api(connection, PrivateApi::Hello, &caller, HELLO_TIMEOUT).await;
    let answer = answer.map_err(|source| OpenError::Silent {
        address: address.to_owned(),
        source,
    })?;
    Hello::decode_response(&answer).map_err(|source| OpenError::Unknown {
        address: address.to_owned(),
        source,
    })
}

/// Sends the body of a call and waits for the body of its answer.
pub(super) async fn call_private_api(
    connection: &PeerConnection,
    api: PrivateApi,
    body: &[u8],
    within: Duration,
) -> Result<Vec<u8>, PeerError> {
    let encode = |correlation_id| {
        let request = PrivateRequest {
            api,
            correlation_id,
            body,
        };
        request.encode()
    };
    let frame = connection.call(encode, within).await?;
    Ok(answer_body(&frame).to_vec())
}

/// Whether the attempt is still in progress, or has produced a connection that is still open.
fn is_pending_or_open(opening: &ConnectAttempt) -> bool {
    match &*opening.borrow() {
        Some(Ok(connection)) => !connection.is_broken(),
        Some(Err(_)) => false,
        // The attempt has no result yet, so it is pending unless its task was dropped, as happens
        // when the task's runtime shuts down. `has_changed` returns an error in that case.
        None => opening.has_changed().is_ok(),
    }
}

/// Returns a clause such as `; h1 resolved to 10.0.0.7` to append to a message about `address`,
/// which has the form `host:port`. The clause may be empty; see [`hosts::resolution_note`].
pub(crate) fn describe_dns_resolution(address: &str) -> String {
    hosts::resolution_note(split_host_port(address).0)
}

/// Splits `host:port`, and removes the brackets around an IPv6 address. A missing or invalid port
/// becomes 0, so connecting fails later.
pub fn split_host_port(address: &str) -> (&str, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    let host = host.strip_prefix('[').unwrap_or(host);
    let host = host.strip_suffix(']').unwrap_or(host);
    (host, port.parse().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    const PEER_LIMITS: PeerLimits = PeerLimits {
        in_flight_count: 1,
        response_bytes: 1 << 10,
        connect: Duration::from_secs(10),
        unacknowledged: None,
    };

    /// Regression: a DNS lookup that took 50 ms kept a leader from ever reaching its follower. Each
    /// append timed out after 40 ms, which also cancelled the connection attempt.
    #[tokio::test]
    async fn a_callers_timeout_does_not_cancel_the_connection_attempt() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let link = Arc::new(LazyConnection::new(
            vec![address],
            None,
            PEER_LIMITS,
            ClientSecurity::default(),
            Arc::default(),
        ));
        for _ in 0..30_000 {
            // Each call times out at once. The connection can therefore open only if the attempt
            // continues after the caller has given up.
            if link.wait_for_connection(Duration::ZERO).await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        panic!("it is never open");
    }

    #[test]
    fn a_formatted_peer_address_splits_back_into_host_and_port() {
        for (host, written) in [("a.b", "a.b:1"), ("::1", "[::1]:1")] {
            let peer = ottla_config::Peer {
                id: None,
                host: host.to_owned(),
                port: 1,
            };
            assert_eq!(peer.address(), written);
            assert_eq!(split_host_port(written), (host, 1));
        }
    }
}
