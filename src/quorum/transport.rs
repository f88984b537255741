//! Calls to the other nodes of the quorum.
//!
//! - Each kind of call has its own connection to each node, so that a Raft heartbeat does not queue
//!   behind log entries or a snapshot.
//! - A node is tried both at its address in `--peers` and at its address in the Raft membership.
//!   Either address may be outdated and belong to another node by now.
//! - A cluster that was restored from a backup must not call the original cluster. The
//!   [`AddressRoster`] tells their nodes apart.
//! - The next call reopens a broken connection. The transport never resends a request.

mod link;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::control::controller_channel::{Carried, Carry, CarryClass, CarryError};
use ottla_config as config;
use ottla_metadata::BrokerId;
use ottla_net::peer::{PeerError, PeerLimits};
use ottla_platform::collect::CollectTree as _;
use ottla_platform::sync::Mutex;
use ottla_raft::{CallClass, CallFuture, Metrics, NodeId, Peer, Transport, TransportError};
use ottla_security::ClientSecurity;
use ottla_wire::private::PrivateApi;

use super::hello::{Addresses, Hello, HelloError, KnownAddresses};
use super::node_id;
use super::roster::AddressRoster;
use link::{Identity, LazyConnection, OpenError};

pub(crate) use link::describe_dns_resolution;
pub use link::split_host_port;

/// The limits of a connection to another node. The timeouts are long enough for several
/// intercontinental round trips.
const PEER_LIMITS: PeerLimits = PeerLimits {
    in_flight_count: 16,
    // Only the requests are large. Most responses are short acknowledgements.
    response_bytes: 1 << 20,
    connect: Duration::from_secs(1),
    unacknowledged: Some(Duration::from_secs(1)),
};
/// The limits for forwarded and relayed requests. Their responses can be large, for example when
/// they list every config of each new topic.
const FORWARDING_CONNECTION_LIMITS: PeerLimits = PeerLimits {
    response_bytes: 100 << 20,
    ..PEER_LIMITS
};
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);

/// The timeout for a request to join the quorum. It is long enough for the leader to check the
/// joining node with `Hello` calls before it answers.
const JOIN_CALL_TIMEOUT: Duration = Duration::from_secs(6);

/// The recipient of a request to join the cluster.
#[derive(Clone, Debug)]
pub(super) enum JoinTarget {
    /// A node that is listed in the stored quorum membership. Before the request is sent, the
    /// [`AddressRoster`] checks that the node belongs to this cluster, and not to another copy of
    /// the cluster such as a restored backup.
    Member(Peer),
    /// Whichever node listens at this address. The address comes from `--join` or `--peers`, or
    /// from a redirect to the leader.
    Address(String),
}

impl JoinTarget {
    pub(super) fn address(&self) -> &str {
        match self {
            Self::Member(peer) => &peer.member.address,
            Self::Address(address) => address,
        }
    }
}

/// The pool of connections to other nodes' quorum listeners. Connections are opened on demand.
#[derive(Clone, Debug)]
pub(super) struct Peers(Arc<PeersState>);

#[derive(Debug)]
struct PeersState {
    /// The addresses from `--peers` whose node ids are known.
    named: Mutex<BTreeMap<NodeId, String>>,
    connections: Mutex<ConnectionsByDestination>,
    security: ClientSecurity,
    roster: Arc<AddressRoster>,
}

type ConnectionsByDestination = HashMap<(CallDestination, PrivateApi), Arc<LazyConnection>>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct CallDestination {
    addresses: Vec<String>,
    /// The node id and directory id that the called node must have. With `None`, any node is
    /// accepted.
    addressee: Option<Identity>,
}

impl CallDestination {
    fn any_node_at(address: String) -> Self {
        Self {
            addresses: vec![address],
            addressee: None,
        }
    }
}

/// The reason why a call returned no response.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// The request was not sent.
    #[error(transparent)]
    NotSent(Arc<OpenError>),
    /// The call failed, but the request may have reached the peer.
    #[error(transparent)]
    Unknown(#[from] PeerError),
}

/// The reason why a `Hello` call or a request to join has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HelloOrJoinError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the response is malformed: {0}")]
    Answer(#[from] HelloError),
}

impl Peers {
    /// Creates an empty connection pool. `own` is this node's id, and `named` holds the entries of
    /// `--peers`.
    pub(super) fn new(
        own: Option<BrokerId>,
        named: &[config::Peer],
        security: &ClientSecurity,
    ) -> Self {
        Self::with_roster(AddressRoster::new(own, named), security)
    }

    pub(super) fn with_roster(roster: AddressRoster, security: &ClientSecurity) -> Self {
        let named = roster
            .peers
            .iter()
            .filter_map(|peer| Some((node_id(peer.id?), peer.address())));
        Self(Arc::new(PeersState {
            named: Mutex::new(named.collect_tree()),
            connections: Mutex::default(),
            security: security.clone(),
            roster: Arc::new(roster),
        }))
    }

    pub(super) fn roster(&self) -> &AddressRoster {
        &self.0.roster
    }

    /// Closes the connections to nodes that are no longer members. A connection that was opened by
    /// address alone, without an expected node id, is closed unless its address is in `--peers`.
    pub(super) fn close_unneeded_connections(&self, metrics: &Metrics) {
        let mut connections = self.0.connections.lock();
        connections.retain(|(destination, _), _| match destination.addressee {
            Some(Identity { node, .. }) => {
                metrics.voters.contains_key(&node) || metrics.observers.contains_key(&node)
            }
            None => destination
                .addresses
                .iter()
                .any(|it| self.0.roster.is_configured_peer_address(it)),
        });
    }

    /// Sends a request to join the cluster. Returns `None` if the recipient runs a release that
    /// does not support such requests.
    pub(super) async fn send_join_request(
        &self,
        to: &JoinTarget,
        request: &[u8],
    ) -> Result<Option<Vec<u8>>, HelloOrJoinError> {
        let destination = match to {
            JoinTarget::Member(peer) => self.destination_of(peer),
            JoinTarget::Address(address) => CallDestination::any_node_at(address.clone()),
        };
        let hello = self
            .call(destination.clone(), PrivateApi::Hello, b"", HELLO_TIMEOUT)
            .await?;
        if Hello::decode_response(&hello)?.1.members.is_none() {
            return Ok(None);
        }
        Ok(Some(
            self.call(destination, PrivateApi::Join, request, JOIN_CALL_TIMEOUT)
                .await?,
        ))
    }

    /// Records that `node` is the node that answers at `address`. Used for the addresses that
    /// `--peers` lists without a node id.
    pub(super) fn record_peer_address(&self, node: NodeId, address: &str) {
        let mut named = self.0.named.lock();
        named.insert(node, address.to_owned());
    }

    fn get_or_create_connection(
        &self,
        destination: CallDestination,
        api: PrivateApi,
    ) -> Arc<LazyConnection> {
        let mut connections = self.0.connections.lock();
        let link =
            connections
                .entry((destination, api))
                .or_insert_with_key(|(destination, api)| {
                    let limits = match api {
                        PrivateApi::Forward | PrivateApi::Relay => FORWARDING_CONNECTION_LIMITS,
                        _ => PEER_LIMITS,
                    };
                    Arc::new(LazyConnection::new(
                        destination.addresses.clone(),
                        destination.addressee,
                        limits,
                        self.0.security.clone(),
                        Arc::clone(&self.0.roster),
                    ))
                });
        Arc::clone(link)
    }

    /// Returns a destination with all known addresses of a member.
    fn destination_of(&self, peer: &Peer) -> CallDestination {
        let named = self.0.named.lock();
        let mut addresses: Vec<_> = named.get(&peer.id).cloned().into_iter().collect();
        drop(named);
        let stored = &peer.member.address;
        // A node that started as a standalone node has no stored address.
        if !stored.is_empty() && !addresses.contains(stored) {
            addresses.push(stored.clone());
        }
        let addressee = Some(Identity {
            node: peer.id,
            directory: peer.member.directory,
        });
        CallDestination {
            addresses,
            addressee,
        }
    }

    async fn call(
        &self,
        destination: CallDestination,
        api: PrivateApi,
        body: &[u8],
        within: Duration,
    ) -> Result<Vec<u8>, CallError> {
        let connection = self
            .get_or_create_connection(destination, api)
            .wait_for_connection(within)
            .await;
        let connection = connection.map_err(CallError::NotSent)?;
        Ok(link::call_private_api(&connection, api, body, within).await?)
    }

    /// Asks the node at `address` for its `Hello`. Also returns the quorum addresses that this peer
    /// reports for itself and for the voters.
    pub(super) async fn request_hello_and_addresses(
        &self,
        address: String,
    ) -> Result<(Hello, Addresses), HelloOrJoinError> {
        let answer = self.call(
            CallDestination::any_node_at(address),
            PrivateApi::Hello,
            b"",
            HELLO_TIMEOUT,
        );
        let (hello, known) = Hello::decode_response(&answer.await?)?;
        Ok((hello, known.members.unwrap_or_default()))
    }

    /// Sends `me` to the node at `address`, and returns that node's `Hello`.
    pub(super) async fn exchange_hellos(
        &self,
        address: String,
        me: &Hello,
    ) -> Result<Hello, HelloOrJoinError> {
        let me = me.encode();
        let answer = self.call(
            CallDestination::any_node_at(address),
            PrivateApi::Hello,
            &me,
            HELLO_TIMEOUT,
        );
        Ok(Hello::decode(&answer.await?)?)
    }

    /// Asks the node at `address` whether `node` is a member of its quorum. Returns `false` if a
    /// call fails.
    pub(super) async fn remote_quorum_has_member(&self, address: &str, node: BrokerId) -> bool {
        let answer = self.ask_member_about(address, node).await;
        answer.is_some_and(|(_, known)| known.members.iter().flatten().any(|(id, _)| *id == node))
    }

    /// Returns the `Hello` of the node at `address` and the addresses that it knows, including that
    /// of `node`. Returns `None` if a call fails, or if that node is in no quorum.
    pub(super) async fn ask_member_about(
        &self,
        address: &str,
        node: BrokerId,
    ) -> Option<(Hello, KnownAddresses)> {
        let call_hello = async |question: &[u8]| {
            let answer = self.call(
                CallDestination::any_node_at(address.to_owned()),
                PrivateApi::Hello,
                question,
                HELLO_TIMEOUT,
            );
            Hello::decode_response(&answer.await.ok()?).ok()
        };
        // First ask anonymously whether the recipient belongs to a quorum, and only then send the
        // node id. If a recipient with an empty disk got a node id, it would assume that an
        // existing cluster is calling, and would postpone creating a new cluster.
        call_hello(&[])
            .await
            .filter(|(hello, _)| hello.is_initialized)?;
        call_hello(&node.get().to_be_bytes()).await
    }
}

impl Transport for Peers {
    fn call<'a>(
        &'a self,
        peer: &'a Peer,
        class: CallClass,
        request: Vec<u8>,
        timeout: Duration,
    ) -> CallFuture<'a> {
        let api = match class {
            CallClass::Consensus => PrivateApi::Consensus,
            CallClass::Snapshot => PrivateApi::Snapshot,
        };
        Box::pin(async move {
            let answer = Self::call(self, self.destination_of(peer), api, &request, timeout);
            answer.await.map_err(|error| match error {
                CallError::NotSent(_) => TransportError::Unreachable(error.into()),
                CallError::Unknown(_) => TransportError::Broken(error.into()),
            })
        })
    }
}

/// The connections that carry a broker's calls to other nodes. Each kind of call has its own
/// connection.
#[derive(Clone, Debug)]
pub struct Carriers {
    peers: Peers,
    /// Separate connections for forwarding an operator's requests to change the quorum's voters or
    /// leader.
    for_orders: Peers,
}

impl Carriers {
    /// Creates an empty connection pool. Connections use the node's `roster` to tell this cluster
    /// from a restored backup of it.
    pub fn new(roster: AddressRoster, security: &ClientSecurity) -> Self {
        Self {
            peers: Peers::with_roster(roster.clone(), security),
            for_orders: Peers::with_roster(roster, security),
        }
    }

    /// The node's shared roster of quorum addresses, for creating further connection pools.
    pub fn roster(&self) -> AddressRoster {
        self.peers.roster().clone()
    }
}

/// Sends a checkup (the periodic health check between two nodes) to `peer`. Returns the response,
/// or `None` if the call fails. The checkup travels in a `Hello` call, because older releases
/// answer that call too.
pub async fn send_health_check(
    carriers: &Carriers,
    peer: &Peer,
    body: &[u8],
    within: Duration,
) -> Option<Vec<u8>> {
    carriers
        .peers
        .call(
            carriers.peers.destination_of(peer),
            PrivateApi::Hello,
            body,
            within,
        )
        .await
        .ok()
}

impl Carry for Carriers {
    fn carry<'a>(
        &'a self,
        peer: &'a Peer,
        class: CarryClass,
        body: &'a [u8],
        within: Duration,
    ) -> Carried<'a> {
        let api = match class {
            CarryClass::Lifecycle => PrivateApi::Broker,
            CarryClass::Admin | CarryClass::QuorumOrder => PrivateApi::Forward,
            CarryClass::Backlog => PrivateApi::Backlog,
            CarryClass::Relay => PrivateApi::Relay,
        };
        Box::pin(async move {
            let peers = if class == CarryClass::QuorumOrder {
                &self.for_orders
            } else {
                &self.peers
            };
            let answer = peers.call(peers.destination_of(peer), api, body, within);
            answer.await.map_err(|error| match error {
                CallError::NotSent(_) => CarryError::NotSent(error.into()),
                CallError::Unknown(_) => CarryError::Unknown(error.into()),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_raft::{DirectoryId, Member};
    use ottla_wire::private::{PrivateRequest, encode_answer};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use uuid::Uuid;

    use super::super::hello::PeersDigest;
    use super::*;

    const CALL_TIMEOUT: Duration = Duration::from_secs(10);

    fn fake_node_id() -> BrokerId {
        BrokerId::from_wire(1).unwrap()
    }

    async fn answer_calls_as_fake_node(mut socket: TcpStream, hello: Vec<u8>, directory: u128) {
        while let Ok(size) = socket.read_u32().await {
            let mut frame = vec![0; usize::try_from(size).unwrap()];
            socket.read_exact(&mut frame).await.unwrap();
            let request = PrivateRequest::decode(&frame).unwrap();
            let body = match request.api {
                PrivateApi::Hello => hello.clone(),
                _ => directory.to_be_bytes().to_vec(),
            };
            let answer = encode_answer(request.correlation_id, &body).unwrap();
            let answer = answer.into_bytes().unwrap();
            socket.write_all(&answer).await.unwrap();
        }
    }

    /// Starts a fake node 1 with the given directory id and `--peers`, and returns its address. The
    /// fake answers every call except `Hello` with the bytes of `directory`.
    async fn start_fake_node(directory: u128, peers: &[config::Peer]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let hello = Hello {
            node: fake_node_id(),
            directory: Uuid::from_u128(directory),
            cluster: None,
            is_initialized: false,
            peers: PeersDigest(0),
            incarnation: None,
        };
        let hello =
            hello.encode_response(&AddressRoster::new(None, peers).addresses_for_hello(None));
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(answer_calls_as_fake_node(socket, hello.clone(), directory));
            }
        });
        address
    }

    fn peer_list_with_address(address: &str) -> [config::Peer; 1] {
        let (host, port) = address.rsplit_once(':').unwrap();
        [config::Peer {
            id: Some(fake_node_id()),
            host: host.to_owned(),
            port: port.parse().unwrap(),
        }]
    }

    fn fake_member(directory: u128, address: &str) -> Peer {
        Peer {
            id: node_id(fake_node_id()),
            member: Member {
                directory: DirectoryId(directory.to_be_bytes()),
                address: address.to_owned(),
            },
        }
    }

    /// Regression: a peer's address in `--peers` now belonged to another node, which refused every
    /// call. The transport never tried the peer's correct address, which was stored in the Raft
    /// membership.
    #[tokio::test]
    async fn the_stored_address_is_tried_if_another_node_has_the_configured_one() {
        let other = start_fake_node(7, &[]).await;
        let right = start_fake_node(8, &peer_list_with_address(&other)).await;
        let peer = fake_member(8, &right);
        let peers = Peers::new(
            None,
            &peer_list_with_address(&other),
            &ClientSecurity::default(),
        );
        let call = || {
            Transport::call(
                &peers,
                &peer,
                CallClass::Consensus,
                b"vote".to_vec(),
                CALL_TIMEOUT,
            )
        };
        let first = call().await;
        assert!(matches!(first, Err(TransportError::Unreachable(_))));
        for _ in 0..2 {
            assert_eq!(call().await.unwrap(), 8_u128.to_be_bytes());
        }
        let carriers = Carriers::new(
            AddressRoster::new(None, &peer_list_with_address(&other)),
            &ClientSecurity::default(),
        );
        let call = || carriers.carry(&peer, CarryClass::Lifecycle, b"register", CALL_TIMEOUT);
        assert!(matches!(call().await, Err(CarryError::NotSent(_))));
        assert_eq!(call().await.unwrap(), 8_u128.to_be_bytes());
    }

    /// Regression: a proxy that accepted connections for a dead node caused a busy loop. openraft
    /// retries at once after a broken connection, and backs off only if the peer is reported as
    /// unreachable.
    #[tokio::test]
    async fn a_peer_that_accepts_and_closes_is_unreachable() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        let peers = Peers::new(None, &[], &ClientSecurity::default());
        let peer = fake_member(8, &address);
        for class in [CallClass::Consensus, CallClass::Snapshot] {
            let called =
                Transport::call(&peers, &peer, class, b"vote".to_vec(), CALL_TIMEOUT).await;
            assert!(matches!(called, Err(TransportError::Unreachable(_))));
        }
    }
}
