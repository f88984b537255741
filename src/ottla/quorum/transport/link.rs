//! One way to one node: a connection that may be open, or not yet, or not any more.
//!
//! - A task of its own opens it. A look-up of a name or a connect may take longer than the call that needs
//!   it, and would then never come to its end. A call
//!   that gives up does not stop the task, and the next call finds the connection open.
//! - One opening at a time; all who call meanwhile wait for that one.
//! - Where a node may be is tried turn by turn: the address where it was found stays, after another one it is the next
//!   one's turn.
//! - Found means that the node has said who it is. An old `--peers` may name an address that somebody else has by now:
//!   if that one's refusals counted as answers, the node would not be looked for where it is. It is asked before the first
//!   call, so that a call that was sent has reached its addressee; an end that accepts and hangs up counts as none.
//! - A copy of the cluster has the same identities, so the [`Roster`] must accept the node as well.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use ottla_raft::{DirectoryId, NodeId};
use tokio::sync::watch;

use crate::metadata::BrokerId;
use crate::net::peer::{PeerConnection, PeerError, PeerLimits};
use crate::quorum::hello::{Expected, Hello, HelloError};
use crate::quorum::node_id;
use crate::quorum::roster::{Roster, Verdict};
use crate::security::ClientSecurity;
use crate::task;
use crate::wire::private::{PrivateApi, PrivateRequest, answer_body};

/// How long a node may take to say who it is.
const HELLO_WITHIN: Duration = Duration::from_secs(1);

/// How an opening ended; many may have waited for it.
type Opened = Result<Arc<PeerConnection>, Arc<OpenError>>;
/// An opening under way, or over.
type Opening = watch::Receiver<Option<Opened>>;

/// A node and its disk. A wiped disk makes it another one, which refuses what is meant for the former.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::quorum) struct Identity {
    pub(super) node: NodeId,
    pub(super) directory: DirectoryId,
}

/// A way to a node.
#[derive(Debug)]
pub(super) struct Link {
    /// Where the node may be.
    addresses: Vec<String>,
    /// The node and directory that must answer; `None` takes any.
    addressee: Option<Identity>,
    limits: PeerLimits,
    security: ClientSecurity,
    roster: Arc<Roster>,
    /// Whether the log already says that a node of another copy of the cluster was found.
    has_warned: AtomicBool,
    /// Which of the addresses is tried next.
    next: AtomicUsize,
    /// What came of the last opening, or will.
    last: Mutex<Option<Opening>>,
}

/// Why there is no connection. Nothing that was to be called has been sent.
#[derive(Debug, thiserror::Error)]
pub(in crate::quorum) enum OpenError {
    /// Nobody answers there.
    #[error("{address}: {source}")]
    Connect { address: String, source: PeerError },
    /// The other end accepted and did not introduce itself.
    #[error("{address} did not identify itself as a quorum node: {source}")]
    Silent { address: String, source: PeerError },
    /// The answer is no introduction: it is no node of ottla, or one that does not know its identity yet.
    #[error("{address} did not identify itself as a quorum node: {source}")]
    Unknown { address: String, source: HelloError },
    /// Somebody else answers.
    #[error("{address} is node {} with directory {}", found.node, found.directory)]
    Other { address: String, found: Identity },
    /// The address is known only from the membership, and the node there does not expect this one.
    #[error(
        "the node at {address}, an address stored in the metadata, was started with other --peers than this node and is not \
         called. This is expected in a copy of a running cluster. Otherwise give all nodes the same --peers, or give this \
         node --join"
    )]
    Foreign { address: String },
    /// This node is a copy, and `--peers` names a node of the original.
    #[error(
        "the node at {address} is not called, because its cluster has a running node with this node's id at {twin}. If this \
         node is a copy, remove the original's addresses from --peers. If it has moved, stop the old process"
    )]
    Twin { address: String, twin: String },
    /// It goes on, and the caller no longer waits.
    #[error("the connection attempt timed out after {} ms", after.as_millis())]
    Late { after: Duration },
    /// The runtime ended meanwhile.
    #[error("the node is stopping")]
    Stopping,
}

impl Link {
    pub(super) fn new(
        addresses: Vec<String>,
        addressee: Option<Identity>,
        limits: PeerLimits,
        security: ClientSecurity,
        roster: Arc<Roster>,
    ) -> Self {
        Self {
            addresses,
            addressee,
            limits,
            security,
            roster,
            has_warned: AtomicBool::new(false),
            next: AtomicUsize::new(0),
            last: Mutex::new(None),
        }
    }

    /// The open connection, after as long as it takes to open one, but not longer than `within`. Must be called within
    /// the runtime that the connection is to live on.
    ///
    /// # Errors
    /// [`OpenError`]; the next call tries again, at the next address.
    pub(super) async fn connected(self: &Arc<Self>, within: Duration) -> Opened {
        let mut opening = self.opening();
        if let Some(opened) = &*opening.borrow() {
            return opened.clone();
        }
        let opened = tokio::time::timeout(within, opening.wait_for(Option::is_some)).await;
        let late = OpenError::Late { after: within };
        let opened = opened.map_err(|_| Arc::new(late))?;
        let opened = opened.ok().and_then(|opened| opened.clone());
        opened.unwrap_or_else(|| Err(Arc::new(OpenError::Stopping)))
    }

    /// The last opening if it is of use, else a new one.
    fn opening(self: &Arc<Self>) -> Opening {
        let mut last = self.last.lock();
        if let Some(opening) = last.as_ref().filter(|opening| is_of_use(opening)) {
            return opening.clone();
        }
        let (opened, opening) = watch::channel(None);
        let link = Arc::clone(self);
        task::spawn(async move {
            let outcome = link.open().await;
            opened.send_replace(Some(outcome.map(Arc::new).map_err(Arc::new)));
        });
        *last = Some(opening.clone());
        opening
    }

    async fn open(&self) -> Result<PeerConnection, OpenError> {
        let at = self.next.load(Ordering::Relaxed);
        let address = self.addresses.get(at % self.addresses.len().max(1));
        let address = address.map_or("", String::as_str);
        let reached = self.reach(address).await;
        if let Err(error) = &reached {
            tracing::debug!(%error, "a node was not found where it was looked for");
            let is_of_a_copy = match error {
                // A node without --peers applies to the leader, whose answer names the cause.
                OpenError::Foreign { .. } => !self.roster.peers.is_empty(),
                other => matches!(other, OpenError::Twin { .. }),
            };
            if is_of_a_copy && !self.has_warned.swap(true, Ordering::Relaxed) {
                tracing::warn!("{error}");
            }
            self.next.store(at.wrapping_add(1), Ordering::Relaxed);
        }
        reached
    }

    async fn reach(&self, address: &str) -> Result<PeerConnection, OpenError> {
        let connection = self.connect(address).await?;
        let Some(addressee) = self.addressee else {
            return Ok(connection);
        };
        let (hello, expected) = introduced(&connection, address, self.roster.own).await?;
        let found = Identity {
            node: node_id(hello.node),
            directory: DirectoryId(*hello.directory.as_bytes()),
        };
        let address = address.to_owned();
        if found != addressee {
            return Err(OpenError::Other { address, found });
        }
        match self.roster.judge(&address, &hello, &expected) {
            Verdict::Foreign => Err(OpenError::Foreign { address }),
            Verdict::OursUnlessTwinAt(twin) if self.finds_twin(&twin, &hello).await => {
                Err(OpenError::Twin { address, twin })
            }
            Verdict::Ours | Verdict::OursUnlessTwinAt(_) => Ok(connection),
        }
    }

    /// Whether another process with this node's id runs at `address`, in the cluster of `member`.
    async fn finds_twin(&self, address: &str, member: &Hello) -> bool {
        let Ok(connection) = self.connect(address).await else {
            return false;
        };
        let answer = introduced(&connection, address, None).await;
        answer.is_ok_and(|(other, _)| self.roster.is_twin(&other, member.cluster))
    }

    async fn connect(&self, address: &str) -> Result<PeerConnection, OpenError> {
        let connection =
            PeerConnection::open(host_port(address), self.limits, &self.security).await;
        connection.map_err(|source| OpenError::Connect {
            address: address.to_owned(),
            source,
        })
    }
}

/// Who the other end says it is, and where it expects the other nodes.
async fn introduced(
    connection: &PeerConnection,
    address: &str,
    asker: Option<BrokerId>,
) -> Result<(Hello, Expected), OpenError> {
    let asker = BrokerId::to_wire(asker).to_be_bytes();
    let answer = exchange(connection, PrivateApi::Hello, &asker, HELLO_WITHIN).await;
    let answer = answer.map_err(|source| OpenError::Silent {
        address: address.to_owned(),
        source,
    })?;
    Hello::decode_answer(&answer).map_err(|source| OpenError::Unknown {
        address: address.to_owned(),
        source,
    })
}

/// Sends the body of a call and waits for the body of its answer.
pub(super) async fn exchange(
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

/// Whether it is under way or its connection is open.
fn is_of_use(opening: &Opening) -> bool {
    match &*opening.borrow() {
        Some(Ok(connection)) => !connection.is_broken(),
        Some(Err(_)) => false,
        // Its task may be gone with an earlier runtime.
        None => opening.has_changed().is_ok(),
    }
}

/// The parts of `host:port`; an IPv6 address stands in brackets. What is neither can't be resolved, and says so.
pub(crate) fn host_port(address: &str) -> (&str, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    let host = host.strip_prefix('[').unwrap_or(host);
    let host = host.strip_suffix(']').unwrap_or(host);
    (host, port.parse().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    const LIMITS: PeerLimits = PeerLimits {
        in_flight_count: 1,
        response_bytes: 1 << 10,
        connect: Duration::from_secs(10),
        unacknowledged: None,
    };

    /// A name server that took 50 ms kept a leader from ever reaching its follower: each append gave up after 40 ms,
    /// and took the connection that was being made with it.
    #[tokio::test]
    async fn a_caller_that_gives_up_stops_no_opening() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let link = Arc::new(Link::new(
            vec![address],
            None,
            LIMITS,
            ClientSecurity::default(),
            Arc::default(),
        ));
        for _ in 0..30_000 {
            // Its time is over when it is first polled.
            if link.connected(Duration::ZERO).await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        panic!("it is never open");
    }

    #[test]
    fn addresses_are_read_as_they_are_written() {
        for (host, written) in [("a.b", "a.b:1"), ("::1", "[::1]:1")] {
            let peer = crate::config::Peer {
                id: None,
                host: host.to_owned(),
                port: 1,
            };
            assert_eq!(peer.address(), written);
            assert_eq!(host_port(written), (host, 1));
        }
    }
}
