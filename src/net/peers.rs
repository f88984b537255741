//! The connections over which this broker asks others: one for each address and API, opened when it is needed.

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

use super::peer::{PeerConnection, PeerError, PeerLimits};

/// The client ids of a node's requests to other nodes. A node that is full of connections recognises its peers by them.
pub const BROKER_CLIENT_ID: &str = "ottla-broker";
pub const CONTROLLER_CLIENT_ID: &str = "ottla-controller";
pub const FOLLOWER_CLIENT_ID: &str = "ottla-follower";

/// Longer than a broker waits for a record or a marker to be committed.
const ANSWER_WITHIN: Duration = Duration::from_secs(7);
const LIMITS: PeerLimits = PeerLimits {
    // Fewer than a broker works on at once for one connection.
    in_flight_count: 64,
    response_bytes: 64 << 20,
    connect: Duration::from_secs(1),
    unacknowledged: Some(ANSWER_WITHIN),
};

/// Makes a request's frame for a correlation id.
pub type Encode = Box<dyn FnOnce(i32) -> Result<Segments, EncodeError> + Send>;
/// The frame of the answer, or why there is none. The other broker may have acted all the same.
pub type Called = Pin<Box<dyn Future<Output = Result<Bytes, String>> + Send>>;

/// The connections to other brokers.
pub trait Peers: fmt::Debug + Send + Sync {
    /// Sends a request. Each API has a connection of its own, so that answers to one never wait behind those to another.
    fn call(&self, address: (String, u16), api: ApiKey, encode: Encode) -> Called;
}

type Address = (String, u16);
type Slot = tokio::sync::Mutex<Option<Arc<PeerConnection>>>;

/// All of them live on one runtime, whichever thread asks.
#[derive(Debug)]
pub struct PeerPool {
    runtime: Handle,
    security: Arc<ClientSecurity>,
    slots: Mutex<BTreeMap<(Address, ApiKey), Arc<Slot>>>,
}

impl PeerPool {
    /// Nothing is connected yet.
    pub fn new(runtime: Handle, security: ClientSecurity) -> Self {
        Self {
            runtime,
            security: Arc::new(security),
            slots: Mutex::default(),
        }
    }
}

impl Peers for PeerPool {
    fn call(&self, address: Address, api: ApiKey, encode: Encode) -> Called {
        let mut slots = self.slots.lock();
        let slot = slots.entry((address.clone(), api)).or_default().clone();
        let security = self.security.clone();
        // A task of its own: a caller that gives up must not leave half a frame on a connection that others share.
        let task = self
            .runtime
            .spawn(call(slot, address, limits(api), security, encode));
        Box::pin(async {
            let answer = task.await.map_err(|_| "this node is stopping".to_owned())?;
            answer.map_err(|error| error.to_string())
        })
    }
}

fn limits(api: ApiKey) -> PeerLimits {
    match api {
        // The response holds at least one batch, whatever size the topic allows.
        ApiKey::ReadLogRange => PeerLimits {
            response_bytes: i32::MAX as usize,
            ..LIMITS
        },
        _ => LIMITS,
    }
}

async fn call(
    slot: Arc<Slot>,
    (host, port): Address,
    limits: PeerLimits,
    security: Arc<ClientSecurity>,
    encode: Encode,
) -> Result<Bytes, PeerError> {
    // Those behind an attempt that takes long give up with it, and do not each make one of their own.
    let after = limits.connect;
    let locked = tokio::time::timeout(after, slot.lock()).await;
    let mut slot = locked.map_err(|_| PeerError::Timeout { after })?;
    let connection = match slot.take().filter(|it| !it.is_broken()) {
        Some(connection) => connection,
        None => Arc::new(PeerConnection::open((&host, port), limits, &security).await?),
    };
    *slot = Some(connection.clone());
    drop(slot);
    connection.call(encode, ANSWER_WITHIN).await
}
