//! One connection to one broker, in the versions that both sides know.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_net::peer::{PeerConnection, PeerError, PeerLimits};
use ottla_wire::api::ApiKey;
use ottla_wire::frame::encode_request;
use ottla_wire::header::RequestHeader;
use ottla_wire::own_client;
use ottla_wire::writer::{EncodeError, Segments};

use super::address::HostPort;
use super::call::{Incoming, Outgoing};
use super::error::ClientError;
use super::relay::{Relay, RelayError};
use super::security::Security;
use super::versions::Versions;

/// What Kafka's producers allow: with it an idempotent producer keeps its order.
const IN_FLIGHT_MAX: usize = 5;

/// Larger than any answer we ask for (see `consume`), smaller than a mistake: `HTTP` read as a
/// length is 1.2 GB.
const RESPONSE_SIZE_MAX: usize = 256 * 1024 * 1024;

#[derive(Debug)]
pub(crate) struct Connection {
    address: HostPort,
    versions: Versions,
    peer: PeerConnection,
    security: Arc<Security>,
    /// Something was answered that needs a login where there are logins.
    has_served: AtomicBool,
}

impl Connection {
    /// Connects, logs in, and learns which versions the broker serves.
    pub(crate) async fn open(
        address: &HostPort,
        within: Duration,
        security: &Arc<Security>,
    ) -> Result<Self, ClientError> {
        let current = security.current().await?;
        let opened = Self::open_with(address, within, &current).await;
        if let (Err(ClientError::Login { .. }), Some(renewal)) = (&opened, &security.renewal) {
            renewal.note_refusal(&current).await;
        }
        opened
    }

    async fn open_with(
        address: &HostPort,
        within: Duration,
        security: &Arc<Security>,
    ) -> Result<Self, ClientError> {
        let limits = PeerLimits {
            in_flight_count: IN_FLIGHT_MAX,
            response_bytes: RESPONSE_SIZE_MAX,
            connect: within,
            unacknowledged: None,
        };
        let peer = security.open(address, limits).await.map_err(|error| {
            security.explain(failed(address, security, ApiKey::ApiVersions, error))
        })?;
        let mut connection = Self {
            address: address.clone(),
            versions: Versions::default(),
            peer,
            security: Arc::clone(security),
            has_served: AtomicBool::new(false),
        };
        let versions = Versions::query(&connection, within).await;
        connection.versions = versions.map_err(|error| security.explain(error))?;
        Ok(connection)
    }

    pub(super) fn has_logged_in(&self) -> bool {
        self.security.login().is_some()
    }

    pub(super) fn has_served(&self) -> bool {
        self.has_served.load(Ordering::Relaxed)
    }

    pub(super) fn is_broken(&self) -> bool {
        self.peer.is_broken()
    }

    /// The highest version that both sides know and that can say the request.
    pub(super) fn version_of(&self, request: &dyn Outgoing) -> Result<i16, ClientError> {
        let api = request.api();
        let version = self.versions.common(api, request.newest_version());
        version.ok_or_else(|| ClientError::NoCommonVersion {
            address: self.address.clone(),
            api,
        })
    }

    /// Sends a request and waits for its answer.
    pub(super) async fn call(
        &self,
        request: &dyn Outgoing,
        version: i16,
        within: Duration,
    ) -> Result<Incoming, ClientError> {
        let answer = self.peer.call(|id| frame(request, version, id), within);
        let body = answer
            .await
            .map_err(|error| self.failed(request.api(), error))?;
        if request.api() != ApiKey::ApiVersions {
            self.has_served.store(true, Ordering::Relaxed);
        }
        Ok(Incoming {
            address: self.address.clone(),
            version,
            frame: body,
        })
    }

    /// Sends a request that gets no answer (`Produce` with `acks=0`).
    pub(super) async fn tell(
        &self,
        request: &dyn Outgoing,
        version: i16,
        within: Duration,
    ) -> Result<(), ClientError> {
        let told = self.peer.tell(|id| frame(request, version, id), within);
        told.await
            .map_err(|error| self.failed(request.api(), error))
    }

    fn failed(&self, api: ApiKey, error: PeerError) -> ClientError {
        failed(&self.address, &self.security, api, error)
    }
}

/// A request from inside a node. Nodes of the cluster serve the newest versions.
pub(super) async fn call_relayed(
    relay: &dyn Relay,
    address: &HostPort,
    request: &dyn Outgoing,
    within: Duration,
) -> Result<Incoming, ClientError> {
    let api = request.api();
    let address = address.clone();
    let version = api.served().max.min(request.newest_version());
    let frame = frame(request, version, 0).map_err(|cause| ClientError::Encode { api, cause })?;
    let frame = frame.into_bytes().unwrap_or_default();
    let without_size = frame.get(4..).unwrap_or_default();
    match relay
        .call((&address.host, address.port), without_size, within)
        .await
    {
        Ok(answer) => Ok(Incoming {
            address,
            version,
            frame: answer.into(),
        }),
        Err(RelayError::NotSent(why)) => Err(ClientError::Connect {
            address,
            is_advertised: true,
            cause: io::Error::other(why),
        }),
        Err(RelayError::Unanswered(why)) => Err(ClientError::Closed {
            address,
            cause: io::Error::other(why),
        }),
    }
}

fn failed(address: &HostPort, security: &Security, api: ApiKey, error: PeerError) -> ClientError {
    let address = address.clone();
    match error {
        PeerError::Connect(cause) => ClientError::Connect {
            address,
            cause,
            is_advertised: false,
        },
        PeerError::Tls(reason) => ClientError::Tls { address, reason },
        PeerError::Login(failure) => security.refused_login(address, &failure),
        PeerError::Closed(cause) => ClientError::Closed { address, cause },
        PeerError::Timeout { after } => ClientError::Timeout {
            address,
            api,
            after,
        },
        PeerError::Frame { length } => ClientError::Frame { address, length },
        PeerError::Correlation { expected, found } => ClientError::Correlation {
            address,
            expected,
            found,
        },
        PeerError::Encode(cause) => ClientError::Encode { api, cause },
    }
}

fn frame(
    request: &dyn Outgoing,
    version: i16,
    correlation_id: i32,
) -> Result<Segments, EncodeError> {
    let header = RequestHeader {
        api: request.api(),
        version,
        correlation_id,
        client_id: Some(own_client::CLIENT_ID.into()),
    };
    encode_request(&header, |writer| request.write(writer, version))
}
