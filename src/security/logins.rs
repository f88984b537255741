//! Decides the logins of the HTTP listener, which has no users of its own.
//!
//! A password or a token is right only if some client listener would let the same client in with
//! it. If that listener also requires a certificate, the client must have shown one that the
//! listener trusts.

use std::collections::BTreeSet;

use ottla_config::security::sasl::Mechanism;
use rustls::pki_types::CertificateDer;

use super::jwks::Issuer;
use super::token::Unverified;
use super::users::{Identity, LoginError, NOT_OF_PROVIDER, Refusal, Users};
use super::{Policy, Security};

/// The logins that are open to one HTTP client.
#[derive(Clone, Copy, Debug)]
pub struct Logins<'a> {
    security: &'a Security,
    certificates: &'a [CertificateDer<'a>],
}

impl Security {
    /// `certificates` are those that the client has proven in its TLS handshake, its own first.
    pub const fn logins<'a>(&'a self, certificates: &'a [CertificateDer<'a>]) -> Logins<'a> {
        Logins {
            security: self,
            certificates,
        }
    }
}

impl<'a> Logins<'a> {
    /// Whether a certificate is a login by itself. It is not if the client listeners take
    /// certificates only together with a password or a token.
    pub fn is_certificate_enough(self) -> bool {
        let listeners = self.security.listeners.iter();
        let mut asking = listeners.filter(|policy| {
            policy
                .encryption
                .as_ref()
                .is_some_and(super::policy::Encryption::asks_for_certificate)
        });
        asking.clone().all(|policy| !policy.requires_certificate())
            || asking.any(|policy| !policy.requires_login && policy.trusts(self.certificates))
    }

    /// Whether the HTTP listener would accept the certificates in a handshake now. They may have
    /// expired since the client's handshake, or the trust store may have been replaced.
    pub fn is_certificate_trusted(self) -> bool {
        self.security.http.trusts(self.certificates)
    }

    /// # Errors
    /// No client listener accepts the password from this client.
    pub async fn check_password(self, user: &str, password: &str) -> Result<Identity, Refusal> {
        // PLAIN cannot send an empty password, so no listener accepts one.
        if password.is_empty() {
            return Err(Refusal("the password is empty".to_owned()));
        }
        let (listeners, mut refusal) =
            self.reachable("no listener accepts password authentication");
        let users = &self.security.http.users;
        let worker = self.security.http.worker.as_ref();
        let mut hashes = BTreeSet::new();
        for listener in listeners.map(|policy| &policy.users) {
            for mechanism in listener.mechanisms() {
                match mechanism {
                    Mechanism::Scram(hash) => drop(hashes.insert(hash)),
                    Mechanism::Plain if listener.config.plain_users.is_empty() => {
                        hashes.extend(listener.hashes_for_plain(user));
                    }
                    Mechanism::Plain => match listener.check_password(user, password, worker).await
                    {
                        Ok(identity) => return Ok(identity),
                        Err(wrong) => refusal = wrong,
                    },
                    Mechanism::OAuthBearer | Mechanism::Node => {}
                }
            }
        }
        if hashes.is_empty() {
            return Err(refusal);
        }
        users
            .check_scram_password(user, password, hashes, worker)
            .await
    }

    /// Checks a token. The error tells a wrong token from one that cannot be verified now.
    ///
    /// # Errors
    /// No client listener accepts the token from this client.
    pub async fn check_token(self, token: &str) -> Result<Identity, LoginError> {
        let provider = self.security.provider();
        let (listeners, refusal) = self.reachable(match provider {
            Some(_) => NOT_OF_PROVIDER,
            None => "no listener accepts OAUTHBEARER",
        });
        let mut listeners = listeners.map(|it| &it.users);
        let token = Unverified::parse(token)?;
        if provider.is_some_and(|it| it.judges(&token)) {
            let users = listeners.find(|it| it.config.accepts_provider);
            return users.ok_or(refusal)?.verify(&token).await;
        }
        let with_issuers = listeners.filter_map(|it| Some((it, it.issuer.as_deref()?)));
        let mut judges: Vec<_> = with_issuers.collect();
        keep_likely_judges(&mut judges, &token);
        let mut error = LoginError::from(refusal);
        for (users, _) in judges {
            match users.verify(&token).await {
                Ok(identity) => return Ok(identity),
                Err(_) if matches!(error, LoginError::Undecided(_)) => {}
                Err(later) => error = later,
            }
        }
        Err(error)
    }

    /// The listeners at which this client would get as far as a login, and the refusal in case none
    /// of them has its kind of login.
    fn reachable(self, otherwise: &str) -> (impl Iterator<Item = &'a Policy>, Refusal) {
        let with_logins = self
            .security
            .listeners
            .iter()
            .filter(|policy| policy.requires_login);
        let (reachable, barred): (Vec<&Policy>, Vec<_>) = with_logins
            .map(|policy| &**policy)
            .partition(|policy| !policy.requires_certificate() || policy.trusts(self.certificates));
        let reason = if barred.is_empty() {
            otherwise
        } else {
            "the client listener requires a trusted certificate as well: serve HTTPS with \
             listener.name.http.ssl.client.auth=requested, and present one"
        };
        (reachable.into_iter(), Refusal(reason.to_owned()))
    }
}

/// Leaves out the issuers that the token is evidently not from. Each of them would fetch its keys,
/// and make the client wait for that.
fn keep_likely_judges(judges: &mut Vec<(&Users, &Issuer)>, token: &Unverified<'_>) {
    if judges.iter().any(|(_, it)| it.may_have_issued(token)) {
        judges.retain(|(_, it)| it.may_have_issued(token));
    }
    if judges.len() > 1 {
        let issuers = judges.iter().map(|(_, issuer)| *issuer);
        let signers: Vec<_> = issuers.filter(|it| it.has_signed(token)).collect();
        if !signers.is_empty() {
            judges.retain(|(_, it)| signers.iter().any(|signer| signer.shares_keys_with(it)));
        }
    }
}
