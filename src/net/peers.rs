//! The pool of this broker's connections to other brokers. It opens one connection for each address
//! and API, on demand.
//!
//! Responses on a connection arrive in order. A request that may be slow therefore gets a
//! connection to itself.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_platform::sync::Mutex;
use ottla_security::ClientSecurity;
use ottla_wire::api::ApiKey;
use ottla_wire::writer::{EncodeError, Segments};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::peer::{PeerConnection, PeerError, PeerLimits};

/// The client id with which a broker calls other nodes. A node at its connection limit tells other
/// nodes from ordinary clients by this id and the two below.
pub const BROKER_CLIENT_ID: &str = "ottla-broker";
pub const CONTROLLER_CLIENT_ID: &str = "ottla-controller";
pub const FOLLOWER_CLIENT_ID: &str = "ottla-follower";

/// The timeout of `Peers::call`. It is longer than the called broker's own timeout for committing a
/// record or a transaction marker, so that the caller still gets a response if that commit times
/// out.
const CALL_TIMEOUT: Duration = Duration::from_secs(7);
/// The timeout of [`Peers::call_alone`], which sends requests that may take long to answer.
pub const SLOW_ANSWER_WITHIN: Duration = Duration::from_mins(1);
/// The maximum number of concurrent [`Peers::call_alone`] calls for each address and API.
pub const ALONE_MAX: usize = 16;
const LIMITS: PeerLimits = PeerLimits {
    // Stay below the number of requests that the called broker processes concurrently on one
    // connection.
    in_flight_count: 64,
    response_bytes: 64 << 20,
    connect: Duration::from_secs(1),
    unacknowledged: Some(CALL_TIMEOUT),
};

/// Builds a request's frame for a given correlation id.
pub type Encode = Box<dyn FnOnce(i32) -> Result<Segments, EncodeError> + Send>;
/// A future for the response frame or an error message. After an error, the other broker may still
/// have acted on the request.
pub type Called = Pin<Box<dyn Future<Output = Result<Bytes, String>> + Send>>;

/// The connections to other brokers.
pub trait Peers: fmt::Debug + Send + Sync {
    /// Sends a request. Each API has its own connection, so that a slow API does not delay the
    /// others.
    fn call(&self, address: (String, u16), api: ApiKey, encode: Encode) -> Called;

    /// Sends a request that may be slow. `PeerPool` uses a dedicated connection for it. The default
    /// implementation just uses `call`.
    fn call_alone(&self, address: (String, u16), api: ApiKey, encode: Encode) -> Called {
        self.call(address, api, encode)
    }
}

type Address = (String, u16);
type LazyConnection = tokio::sync::Mutex<Option<Arc<PeerConnection>>>;

/// The connections for potentially slow requests (`call_alone`) of one API to one address. Each
/// carries one request at a time.
#[derive(Debug)]
struct DedicatedConnectionPool {
    call_permits: Arc<Semaphore>,
    idle: Mutex<Vec<Arc<LazyConnection>>>,
}

impl Default for DedicatedConnectionPool {
    fn default() -> Self {
        Self {
            call_permits: Arc::new(Semaphore::new(ALONE_MAX)),
            idle: Mutex::default(),
        }
    }
}

/// A pool of connections to other brokers. All connections run on one runtime, regardless of the
/// calling thread.
#[derive(Debug)]
pub struct PeerPool {
    runtime: Handle,
    security: Arc<ClientSecurity>,
    shared_connections: Mutex<BTreeMap<(Address, ApiKey), Arc<LazyConnection>>>,
    dedicated: Mutex<BTreeMap<(Address, ApiKey), Arc<DedicatedConnectionPool>>>,
}

impl PeerPool {
    /// Creates an empty pool. Connections are opened on demand.
    pub fn new(runtime: Handle, security: ClientSecurity) -> Self {
        Self {
            runtime,
            security: Arc::new(security),
            shared_connections: Mutex::default(),
            dedicated: Mutex::default(),
        }
    }
}

impl Peers for PeerPool {
    fn call(&self, address: Address, api: ApiKey, encode: Encode) -> Called {
        let mut shared_connections = self.shared_connections.lock();
        let slot = shared_connections
            .entry((address.clone(), api))
            .or_default()
            .clone();
        let security = self.security.clone();
        // The call runs in its own task, so that a cancelled caller cannot leave half a frame on a
        // shared connection.
        let calling = call_peer(slot, address, api, security, encode, CALL_TIMEOUT);
        Box::pin(await_response_from_task(self.runtime.spawn(calling)))
    }

    fn call_alone(&self, address: Address, api: ApiKey, encode: Encode) -> Called {
        let mut all = self.dedicated.lock();
        let dedicated = all.entry((address.clone(), api)).or_default().clone();
        let security = self.security.clone();
        let runtime = self.runtime.clone();
        Box::pin(async move {
            let waiting = dedicated.call_permits.clone().acquire_owned();
            let Ok(place) = tokio::time::timeout(CALL_TIMEOUT, waiting).await else {
                return Err(format!("it has not answered {ALONE_MAX} earlier calls yet"));
            };
            let slot = dedicated.idle.lock().pop().unwrap_or_default();
            let calling = call_peer(
                slot.clone(),
                address,
                api,
                security,
                encode,
                SLOW_ANSWER_WITHIN,
            );
            // The connection stays in use until the call completes or times out, even if the caller
            // gives up.
            let task = runtime.spawn(async move {
                let answer = calling.await;
                dedicated.idle.lock().push(slot);
                drop(place);
                answer
            });
            await_response_from_task(task).await
        })
    }
}

async fn await_response_from_task(
    task: JoinHandle<Result<Bytes, PeerError>>,
) -> Result<Bytes, String> {
    let answer = task.await.map_err(|_| "this node is stopping".to_owned())?;
    answer.map_err(|error| error.to_string())
}

fn limits_for_api(api: ApiKey) -> PeerLimits {
    match api {
        // Do not limit the response's size: it contains at least one whole batch, and a topic may
        // allow batches of any size.
        ApiKey::ReadLogRange => PeerLimits {
            response_bytes: i32::MAX as usize,
            ..LIMITS
        },
        _ => LIMITS,
    }
}

/// Sends a request over the connection in `slot`. Connects first if that connection is missing or
/// broken.
async fn call_peer(
    slot: Arc<LazyConnection>,
    address: Address,
    api: ApiKey,
    security: Arc<ClientSecurity>,
    encode: Encode,
    within: Duration,
) -> Result<Bytes, PeerError> {
    let (host, port) = address;
    let limits = limits_for_api(api);
    // Another caller may hold the lock during a slow connection attempt. Limit the wait, so that
    // the queued callers fail together instead of making one slow attempt each.
    let after = limits.connect;
    let locked = tokio::time::timeout(after, slot.lock()).await;
    let mut slot = locked.map_err(|_| PeerError::Timeout { after })?;
    let connection = match slot.take().filter(|it| !it.is_broken()) {
        Some(connection) => connection,
        None => Arc::new(PeerConnection::open((&host, port), limits, &security).await?),
    };
    *slot = Some(connection.clone());
    drop(slot);
    connection.call(encode, within).await
}

#[cfg(test)]
mod tests {
    use ottla_wire::frame::encode_request;
    use ottla_wire::header::RequestHeader;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Reads a request, and returns its correlation id.
    async fn read_request_correlation_id(stream: &mut TcpStream) -> [u8; 4] {
        let mut frame = vec![0; stream.read_u32().await.unwrap() as usize];
        stream.read_exact(&mut frame).await.unwrap();
        frame[4..8].try_into().unwrap()
    }

    async fn send_empty_response(stream: &mut TcpStream, correlation_id: [u8; 4]) {
        let frame = [[0, 0, 0, 4], correlation_id].concat();
        stream.write_all(&frame).await.unwrap();
    }

    /// Regression: a broker forwarded all schema registry calls over one connection, so one slow
    /// call delayed all other calls.
    #[tokio::test]
    async fn dedicated_connections_do_not_block_each_other_and_are_reused_when_idle() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let pool = PeerPool::new(Handle::current(), ClientSecurity::default());
        let call = || {
            let api = ApiKey::CallRegistry;
            let encode = move |correlation_id| {
                let header = RequestHeader {
                    api,
                    version: 0,
                    correlation_id,
                    client_id: None,
                };
                encode_request(&header, |_| {})
            };
            tokio::spawn(pool.call_alone(("127.0.0.1".to_owned(), port), api, Box::new(encode)))
        };
        let slow = call();
        let (mut first, _) = listener.accept().await.unwrap();
        let slow_id = read_request_correlation_id(&mut first).await;

        let quick = call();
        let (mut second, _) = tokio::select! {
            accepted = listener.accept() => accepted.unwrap(),
            _ = read_request_correlation_id(&mut first) => panic!("the call was sent behind the slow one"),
        };
        let id = read_request_correlation_id(&mut second).await;
        send_empty_response(&mut second, id).await;
        quick.await.unwrap().unwrap();

        let _next = call();
        tokio::select! {
            _ = listener.accept() => panic!("an idle connection was not used again"),
            _ = read_request_correlation_id(&mut second) => {}
        }
        send_empty_response(&mut first, slow_id).await;
        slow.await.unwrap().unwrap();
    }
}
