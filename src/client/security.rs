//! How a command secures its connections, and what to tell people when a listener wants it
//! otherwise.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_net::peer::{LoginFailure, PeerConnection, PeerError, PeerLimits};
use ottla_security::ClientSecurity;
use ottla_security::client::Login;
use ottla_security::files::has_stray_space;
use ottla_security::tls::{self, Cause, ClientTls};

use super::address::HostPort;
use super::error::ClientError;
use super::relay::Relay;
use super::renewal::{Renewal, Shortage, Supply};

/// The default is a plain connection without a login.
#[derive(Debug, Default)]
pub struct Security {
    tls: Option<Arc<ClientTls>>,
    /// The same credentials under each mechanism that may be used, the preferred first.
    logins: Vec<Login>,
    /// Which of them worked last.
    current: AtomicUsize,
    /// Inside a node there are no connections: this takes the requests, in the name of the
    /// console's user.
    pub(super) relay: Option<Arc<dyn Relay>>,
    /// If the credentials can change, this supplies those of each new connection.
    pub(super) renewal: Option<Box<Renewal>>,
}

impl Security {
    pub const fn new(tls: Option<Arc<ClientTls>>, logins: Vec<Login>) -> Self {
        Self {
            tls,
            logins,
            current: AtomicUsize::new(0),
            relay: None,
            renewal: None,
        }
    }

    pub(super) fn relayed(relay: Arc<dyn Relay>) -> Self {
        Self {
            relay: Some(relay),
            ..Self::default()
        }
    }

    /// Each connection gets its credentials from `supply`. `tls` is only what [`Self::tls`] tells.
    pub fn renewed(tls: Option<Arc<ClientTls>>, supply: impl Supply + 'static) -> Self {
        Self {
            tls,
            renewal: Some(Box::new(Renewal::new(Box::new(supply)))),
            ..Self::default()
        }
    }

    /// The credentials for a new connection.
    pub async fn current(self: &Arc<Self>) -> Result<Arc<Self>, ClientError> {
        let Some(renewal) = &self.renewal else {
            return Ok(Arc::clone(self));
        };
        Box::pin(renewal.current())
            .await
            .map_err(|shortage| match shortage {
                Shortage::Outage(reason) => ClientError::IssuerAway(reason),
                Shortage::Mistake(reason) => ClientError::Credentials(reason),
            })
    }

    /// Whether the brokers get neither a login nor a certificate.
    pub const fn is_anonymous(&self) -> bool {
        self.tls.is_none() && self.logins.is_empty() && self.renewal.is_none()
    }

    pub fn tls(&self) -> Option<&ClientTls> {
        self.tls.as_deref()
    }

    pub fn login(&self) -> Option<&Login> {
        self.logins.get(self.current.load(Ordering::Relaxed))
    }

    /// Another mechanism is tried only if the listener does not offer ours: a wrong password is
    /// sent once.
    pub(super) async fn open(
        &self,
        address: &HostPort,
        limits: PeerLimits,
    ) -> Result<PeerConnection, PeerError> {
        let opened = self.open_with(address, limits, self.login()).await;
        let Err(PeerError::Login(LoginFailure::NotOffered { offered, .. })) = &opened else {
            return opened;
        };
        let is_offered = |login: &Login| {
            let name = login.mechanism().name();
            offered.iter().any(|one| one == name)
        };
        let Some(other) = self.logins.iter().position(is_offered) else {
            return opened;
        };
        self.current.store(other, Ordering::Relaxed);
        self.open_with(address, limits, self.logins.get(other))
            .await
    }

    async fn open_with(
        &self,
        address: &HostPort,
        limits: PeerLimits,
        login: Option<&Login>,
    ) -> Result<PeerConnection, PeerError> {
        let security = ClientSecurity {
            tls: self.tls.clone(),
            login: login.cloned(),
            fallback: None,
        };
        PeerConnection::open((&address.host, address.port), limits, &security).await
    }

    /// An error of a connection's first exchanges, in terms of the flags if it is about them.
    pub(super) fn explain(&self, error: ClientError) -> ClientError {
        let has_tls = self.tls.is_some();
        match error {
            // The first bytes of a TLS alert, read as a length.
            ClientError::Frame { address, length } if !has_tls && length >> 16 == 0x1503 => {
                ClientError::NeedsTls { address }
            }
            // With TLS 1.3 a client hears only after its handshake that its certificate is refused.
            ClientError::Closed { address, cause }
                if has_tls && cause.kind() == io::ErrorKind::InvalidData =>
            {
                let reason = tls::Failure::of(&cause);
                ClientError::Tls { address, reason }
            }
            // The login reports its own failure with this kind.
            ClientError::Closed { address, cause }
                if has_tls && cause.kind() != io::ErrorKind::ConnectionAborted =>
            {
                ClientError::Handshake { address, cause }
            }
            other => other,
        }
    }

    pub(super) fn refused_login(&self, address: HostPort, failure: &LoginFailure) -> ClientError {
        let way_out = match (self.login(), failure) {
            (Some(Login::Node(_)), _) => {
                "--secret-file must hold the secret that the nodes were started with"
            }
            (_, LoginFailure::NoLogins(_)) => {
                "leave out --user and --token-file, or name a SASL listener with --bootstrap"
            }
            (_, LoginFailure::NotOffered { .. }) => "choose a mechanism with --mechanism",
            (Some(Login::Password(login)), _) if has_stray_space(&login.password) => {
                "the password has leading or trailing spaces, or a second line, which count as \
                 part of it: remove them from the password file or variable"
            }
            (Some(Login::Token(_)), _) => "the node's log says what is wrong with the token",
            _ => "check --user and the password, and --mechanism if the user has only one",
        };
        ClientError::Login {
            address,
            reason: failure.to_string(),
            way_out,
        }
    }
}

/// What to do about a TLS handshake that has failed.
pub const fn tls_way_out(failure: &tls::Failure) -> &'static str {
    match failure.cause {
        Cause::NotTls => "leave out --tls and --tls-ca, or name another port",
        Cause::LegacyCertificate => {
            "for this command, put the setting into the file of --command-config, or set OTTLA_SSL_ALLOW_LEGACY_CERTIFICATES=true"
        }
        Cause::Alert => {
            "if the listener asks for a certificate, give one that it trusts with --tls-cert and --tls-key"
        }
        Cause::WrongName => "connect with a host name that the certificate lists",
        Cause::Expired => "renew the node's certificate, or correct this machine's clock",
        Cause::Other => "give --tls-ca the node's certificate, or the one that has signed it",
    }
}
