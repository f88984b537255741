//! What one listener asks of a connection before it serves it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::security::sasl::Mechanism;
use ottla_config::security::tls::ClientAuth;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;

use super::access::Access;
use super::authorizer::Caller;
use super::subject::{MappingRules, distinguished_name};
use super::tls::ServerTls;
use super::users::{Exchange, Refusal, Step, Users};
use super::worker::Worker;
use super::{principal, shortened};

/// The server's side of TLS on one listener.
#[derive(Debug)]
pub struct Encryption {
    pub(super) tls: Arc<ServerTls>,
    pub(super) rules: MappingRules,
    pub(super) client_auth: ClientAuth,
}

impl Encryption {
    /// For the next connection's handshake.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.tls.current()
    }

    pub(super) fn asks_for_certificate(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    /// The principal of the client's certificate; `None` if it showed none.
    ///
    /// # Errors
    /// No mapping rule matches the certificate's subject.
    pub fn principal(
        &self,
        certificate: Option<&CertificateDer<'_>>,
    ) -> Result<Option<Arc<str>>, Refusal> {
        let Some(certificate) = certificate else {
            return Ok(None);
        };
        let subject = distinguished_name(certificate);
        let subject = subject.ok_or_else(|| {
            Refusal("the subject of the client's certificate cannot be read".to_owned())
        })?;
        match self.rules.apply(&subject) {
            Some(name) => Ok(Some(principal::of_user(&name))),
            None => Err(Refusal(format!(
                "no rule of ssl.principal.mapping.rules matches {:?}",
                shortened(&subject)
            ))),
        }
    }
}

/// Who is served once they have proven who they are.
#[derive(Debug, Default)]
pub(super) enum Admitted {
    #[default]
    Everybody,
    /// Whoever has the cluster's secret.
    Nodes,
    SuperUsers(BTreeSet<String>),
}

/// The default asks nothing.
#[derive(Debug, Default)]
pub struct Policy {
    pub encryption: Option<Encryption>,
    pub users: Users,
    /// Nothing is served before a SASL login.
    pub requires_login: bool,
    /// Connections without TLS are served as well: the cluster is on its way from plain to secured.
    pub accepts_plain: bool,
    /// How long the answer to a failed login is held back.
    pub failure_delay: Duration,
    /// The largest request before the login.
    pub login_frame_bytes: u32,
    pub(super) admitted: Admitted,
    /// On the quorum's listener, the rules that let operators connect although they are not
    /// `admitted`.
    pub(super) operators: Option<Access>,
    /// The listener's own, so that a flood of handshakes on one port does not hold up another.
    pub(super) worker: Option<Worker>,
}

impl Policy {
    /// Whether a connection has to do anything before its first request.
    pub const fn has_handshake(&self) -> bool {
        self.encryption.is_some() || self.requires_login
    }

    pub(super) fn requires_certificate(&self) -> bool {
        let encryption = self.encryption.as_ref();
        encryption.is_some_and(|it| it.client_auth == ClientAuth::Required)
    }

    pub(super) fn takes_passwords_or_certificates(&self) -> bool {
        if self.requires_login {
            return self
                .users
                .mechanisms()
                .any(|it| it != Mechanism::OAuthBearer);
        }
        let encryption = self.encryption.as_ref();
        encryption.is_some_and(Encryption::asks_for_certificate)
    }

    /// Whether the listener's trust store accepts a client's certificates.
    pub(super) fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        let encryption = self.encryption.as_ref();
        encryption.is_some_and(|it| it.tls.check_client(chain).is_ok())
    }

    /// Whether SASL requests are answered at all.
    pub const fn has_logins(&self) -> bool {
        !self.users.config.mechanisms.is_empty() || self.users.node_secret.is_some()
    }

    /// Runs the cryptography of a handshake on the listener's worker. `None` if the node stops.
    pub async fn aside<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        self.worker.as_ref()?.run(work).await
    }

    /// See [`Users::step`].
    ///
    /// # Errors
    /// The login has failed.
    pub async fn step(&self, exchange: Exchange, message: &[u8]) -> Result<Step, Refusal> {
        self.users
            .step(exchange, message, self.worker.as_ref())
            .await
    }

    /// Checks that a principal may keep its connection. Besides nodes, the quorum's listener
    /// accepts authenticated users who may describe the cluster. All other users stay out, so that
    /// they cannot use up the connections and memory that elections need.
    ///
    /// # Errors
    /// The listener is not for this principal.
    pub fn admit_connection(&self, principal: &str, address: IpAddr) -> Result<(), Refusal> {
        self.admit_member(Caller {
            principal,
            address,
            groups: &[],
        })
    }

    /// Like [`Self::admit_connection`], for a caller that may have groups.
    ///
    /// # Errors
    /// The listener is not for this caller.
    pub fn admit_member(&self, caller: Caller<'_>) -> Result<(), Refusal> {
        let principal = caller.principal;
        let operators = self
            .operators
            .as_ref()
            .filter(|_| principal != principal::ANONYMOUS);
        match (self.admit(principal), operators) {
            (Err(_), Some(rules)) if rules.is_operator(caller) => Ok(()),
            (Err(refusal), Some(_)) => Err(Refusal(format!(
                "{refusal}. To use this port as an operator, it needs the Describe permission on the cluster from an ACL"
            ))),
            (verdict, _) => verdict,
        }
    }

    /// Checks that a principal may use all of the listener. On the quorum's listener, that includes
    /// the calls between nodes.
    ///
    /// # Errors
    /// The principal is not a node.
    pub fn admit(&self, principal: &str) -> Result<(), Refusal> {
        let way_out = match &self.admitted {
            Admitted::Nodes if !principal::is_node(principal) => {
                "it has not authenticated with the cluster's secret (--secret-file)"
            }
            Admitted::SuperUsers(names) if !names.contains(principal) => "it is not in super.users",
            _ => return Ok(()),
        };
        Err(Refusal(format!(
            "{:?} is not a node of this cluster: {way_out}",
            shortened(principal)
        )))
    }
}
