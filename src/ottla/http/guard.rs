//! Who asks over HTTP, and whether they may. Users and rules are those of the client listeners.
//!
//! As long as no client listener authenticates, everybody is `User:ANONYMOUS` here too.

use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HeaderValue};
use rustls::pki_types::CertificateDer;

use super::remembered::LastPassword;
use crate::config::HttpConfig;
use crate::metadata::acl::Operation;
use crate::security::authorizer::{Caller, Resource};
use crate::security::users::{Identity, LoginError, Refusal};
use crate::security::{Security, groups, principal};

pub(super) const CHALLENGE: &str = "Basic realm=\"ottla\", charset=\"UTF-8\"";
pub(super) const TOO_EARLY: &str =
    "this node has not loaded the cluster's ACLs yet, so it serves only super users";
/// It goes to a client that has not logged in, so it does not name the issuer.
pub(super) const UNDECIDED: &str =
    "this node cannot verify the token, because it cannot load the issuer's keys: try again later";

/// The other end of a connection.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) address: SocketAddr,
    /// It is on this machine.
    pub(super) is_local: bool,
    /// The principal of its certificate.
    pub(super) certified: Option<Arc<str>>,
    /// The certificates that it has shown, its own first.
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) password: Arc<LastPassword>,
}

/// What a path tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Health,
    Metrics,
    /// Dumps, and whatever is unknown.
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Allowed,
    /// A probe's status, without its reasons: they name topics and nodes.
    StatusOnly,
    /// No login, or a wrong one.
    Unauthenticated,
    /// A token that cannot be verified now.
    Undecided,
    Denied(String),
}

#[derive(Debug)]
pub(super) struct Guard {
    pub(super) security: Arc<Security>,
    pub(super) config: HttpConfig,
}

impl Guard {
    pub(super) async fn judge(&self, headers: &HeaderMap, client: &Client, kind: Kind) -> Verdict {
        let is_open = match kind {
            Kind::Health => self.config.is_health_anonymous,
            Kind::Metrics => self.config.are_metrics_anonymous,
            Kind::Other => false,
        };
        let verdict = match self.identify(headers, client).await {
            Ok(Some(identity)) => self.authorize(&identity, client, kind, is_open),
            Ok(None) => Verdict::Unauthenticated,
            Err(LoginError::Undecided(_)) => Verdict::Undecided,
            Err(LoginError::Refused(_)) => return Verdict::Unauthenticated,
        };
        match verdict {
            Verdict::Allowed => verdict,
            _ if is_open && kind == Kind::Health => Verdict::StatusOnly,
            _ if is_open => Verdict::Allowed,
            _ => verdict,
        }
    }

    fn authorize(
        &self,
        identity: &Identity,
        client: &Client,
        kind: Kind,
        is_open: bool,
    ) -> Verdict {
        let principal = &*identity.principal;
        let operation = match kind {
            Kind::Health | Kind::Metrics => Operation::Describe,
            Kind::Other => Operation::DescribeConfigs,
        };
        let caller = Caller {
            principal,
            address: client.address.ip(),
            groups: &identity.groups,
        };
        let access = &self.security.access;
        if access.is_too_early_for(principal) {
            return Verdict::Denied(TOO_EARLY.to_owned());
        }
        let is_allowed = if is_open {
            access.permits(caller, operation, Resource::Cluster)
        } else {
            access.authorize(caller, operation, Resource::Cluster)
        };
        if is_allowed {
            Verdict::Allowed
        } else if groups::are_unknown(&identity.groups) {
            Verdict::Denied(format!(
                "{principal} may not {operation} the cluster: {}",
                groups::WHY_UNKNOWN
            ))
        } else {
            Verdict::Denied(format!(
                "{principal} needs an ACL that allows {operation} on the cluster"
            ))
        }
    }

    /// Whether clients log in, so that dumps need not be kept to the node's own machine.
    pub(super) fn has_logins(&self) -> bool {
        self.security.has_logins
    }

    /// The principal of a client's certificates, if they are a login by themselves.
    pub(super) fn certified(
        &self,
        certificates: &[CertificateDer<'_>],
    ) -> Result<Option<Arc<str>>, Refusal> {
        let Some(encryption) = &self.security.http.encryption else {
            return Ok(None);
        };
        let logins = self.security.logins(certificates);
        let own = certificates.first();
        encryption.principal(own.filter(|_| logins.is_certificate_enough()))
    }

    /// The client as the console and the registry see it. They take its certificate as a login only
    /// if the operator has chosen that.
    pub(super) fn for_data(&self, client: &Client) -> Client {
        Client {
            certified: client
                .certified
                .clone()
                .filter(|_| self.config.console_takes_certificates),
            ..client.clone()
        }
    }

    /// Who a client is that does not log in. `None` if it has to.
    pub(super) fn without_login(&self, client: &Client) -> Option<Arc<str>> {
        let anonymous = || (!self.security.has_logins).then(|| principal::ANONYMOUS.into());
        client.certified.clone().or_else(anonymous)
    }

    /// `None` if the client has to log in and has not tried. A wrong login is logged and delayed.
    pub(super) async fn identify(
        &self,
        headers: &HeaderMap,
        client: &Client,
    ) -> Result<Option<Identity>, LoginError> {
        let Some(header) = headers
            .get(AUTHORIZATION)
            .filter(|_| self.security.has_logins)
        else {
            return Ok(self.without_login(client).map(Identity::named));
        };
        let identity = self.log_in(header, client).await;
        if let Err(refusal) = &identity {
            tracing::warn!(peer = %client.address, reason = %refusal, "authentication failed over HTTP");
            tokio::time::sleep(self.security.http.failure_delay).await;
        }
        identity.map(Some)
    }

    async fn log_in(&self, header: &HeaderValue, client: &Client) -> Result<Identity, LoginError> {
        // From before the check, so that a password which is changed meanwhile is not remembered as
        // right.
        let passwords_of = self.security.http.users.passwords();
        if let Some(identity) = client.password.recall(header, &passwords_of) {
            return Ok(identity);
        }
        let logins = self.security.logins(&client.certificates);
        let malformed =
            || Refusal("the Authorization header is neither Basic nor Bearer".to_owned());
        let parts = header
            .to_str()
            .ok()
            .and_then(|header| header.split_once(' '));
        let (scheme, value) = parts.ok_or_else(malformed)?;
        if scheme.eq_ignore_ascii_case("bearer") {
            logins.check_token(value.trim()).await
        } else {
            let text = BASE64
                .decode(value.trim())
                .ok()
                .and_then(|bytes| String::from_utf8(bytes).ok());
            let text = text
                .filter(|_| scheme.eq_ignore_ascii_case("basic"))
                .ok_or_else(malformed)?;
            let (user, password) = text.split_once(':').ok_or_else(malformed)?;
            let identity = logins.check_password(user, password).await?;
            // Otherwise the password may be right only for as long as a client listener trusts the
            // certificate.
            if client.certificates.is_empty() {
                let passwords = passwords_of(&identity.principal);
                client.password.note(header, identity.clone(), passwords);
            }
            Ok(identity)
        }
    }
}
