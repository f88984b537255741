//! A broker that may be connected to, or not yet, or not any more.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::credential::ScramHash;
use ottla_wire::messages::sasl_handshake::SaslHandshakeRequest;
use tokio::sync::Mutex;

use super::address::HostPort;
use super::call::{Answer, Call, Calling, Incoming, Outgoing};
use super::connection::{self, Connection};
use super::error::ClientError;
use super::security::Security;

/// Connecting takes at most this long, however patient the command is: a broker that is there
/// accepts within milliseconds.
const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// The same for finding out why a connection was closed.
const PROBE_WITHIN: Duration = Duration::from_secs(2);

/// Opens its one connection at the first call, and again after it broke. Calls can run side by
/// side.
#[derive(Debug)]
pub struct Link {
    address: HostPort,
    is_advertised: bool,
    timeout: Duration,
    security: Arc<Security>,
    connection: Mutex<Option<Arc<Connection>>>,
}

impl Link {
    pub(super) fn new(address: HostPort, timeout: Duration, security: Arc<Security>) -> Self {
        Self {
            address,
            is_advertised: false,
            timeout,
            security,
            connection: Mutex::new(None),
        }
    }

    /// Marks the address as one that the cluster has named.
    pub(super) fn advertised(self) -> Self {
        Self {
            is_advertised: true,
            ..self
        }
    }

    pub fn address(&self) -> &HostPort {
        &self.address
    }

    /// Whether the next call would use the connection of the last one.
    pub async fn is_connected(&self) -> bool {
        let slot = self.connection.lock().await;
        slot.as_ref()
            .is_some_and(|connection| !connection.is_broken())
    }

    /// Sends a request in the highest version that both sides know and waits for its answer.
    pub async fn call<R: Call>(&self, request: &R) -> Result<Answer<R>, ClientError> {
        self.call_waiting(request, Duration::ZERO).await
    }

    /// As `call`, for a request that the broker holds back for up to `held` on purpose.
    pub async fn call_waiting<R: Call>(
        &self,
        request: &R,
        held: Duration,
    ) -> Result<Answer<R>, ClientError> {
        self.send(request, held).await.map(Incoming::typed)
    }

    pub(super) fn send<'a>(&'a self, request: &'a dyn Outgoing, held: Duration) -> Calling<'a> {
        Box::pin(self.exchange(request, held))
    }

    async fn exchange(
        &self,
        request: &dyn Outgoing,
        held: Duration,
    ) -> Result<Incoming, ClientError> {
        if let Some(relay) = &self.security.relay {
            return connection::call_relayed(&**relay, &self.address, request, self.timeout + held)
                .await;
        }
        let connection = self.connected().await?;
        let version = connection.version_of(request)?;
        let answer = connection.call(request, version, self.timeout + held).await;
        if matches!(answer, Err(ClientError::Closed { .. }))
            && !connection.has_logged_in()
            && !connection.has_served()
            && let Some(mechanisms) = self.required_login().await
        {
            let address = self.address.clone();
            return Err(ClientError::NeedsLogin {
                address,
                mechanisms,
            });
        }
        answer
    }

    /// Sends a request that gets no answer.
    pub async fn tell<R: Call>(&self, request: &R) -> Result<(), ClientError> {
        let connection = self.connected().await?;
        let version = connection.version_of(request)?;
        connection.tell(request, version, self.timeout).await
    }

    /// The listener's mechanisms, if it has logins. Such a listener closes a connection without a
    /// word, as a broker that stops does.
    async fn required_login(&self) -> Option<String> {
        let within = PROBE_WITHIN.min(self.timeout);
        let connection = Connection::open(&self.address, within, &self.security).await;
        let connection = connection.ok()?;
        let request = SaslHandshakeRequest {
            mechanism: ScramHash::Sha512.mechanism().into(),
        };
        let version = connection.version_of(&request).ok()?;
        let answer = connection.call(&request, version, within).await.ok()?;
        let answer = answer.typed::<SaslHandshakeRequest<'_>>();
        let mechanisms = answer.decode().ok()?.mechanisms;
        (!mechanisms.is_empty()).then(|| mechanisms.join(", "))
    }

    async fn connected(&self) -> Result<Arc<Connection>, ClientError> {
        let mut slot = self.connection.lock().await;
        if let Some(connection) = slot.as_ref().filter(|connection| !connection.is_broken()) {
            return Ok(Arc::clone(connection));
        }
        *slot = None;
        let within = CONNECT_WITHIN.min(self.timeout);
        let mut opened = Connection::open(&self.address, within, &self.security).await;
        if let Err(ClientError::Connect { is_advertised, .. }) = &mut opened {
            *is_advertised = self.is_advertised;
        }
        let connection = Arc::new(opened?);
        *slot = Some(Arc::clone(&connection));
        Ok(connection)
    }
}
