//! The server's side of the SASL mechanisms of one listener: from a client's messages to its
//! principal.

mod identity;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::security::sasl::{Mechanism, SaslConfig};
use ottla_metadata::Publisher;
use ottla_metadata::credential::ScramHash;
use subtle::ConstantTimeEq as _;

use super::groups::UnknownGroups;
use super::jwks::Issuer;
use super::messages::{Bearer, Plain};
use super::node_secret::{self, NodeSecret};
use super::provider::{Provider, check_application_name};
use super::scram::{self, ClientFirst};
use super::token::{TokenError, Unverified};
use super::worker::Worker;
use super::{nonce, principal, shortened};
pub use identity::Identity;

/// What OAUTHBEARER tells a client whose token is refused.
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

/// Why a token is refused where the identity provider is the only issuer.
pub(super) const NOT_OF_PROVIDER: &str =
    "the token is not an ID token of oidc.issuer for oidc.client.id";

/// Why a login failed, for the log. The client is told less: see [`told`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(pub String);

impl Refusal {
    fn of_user(user: &str, reason: impl std::fmt::Display) -> Self {
        Self(format!("user {:?}: {reason}", shortened(user)))
    }
}

/// Why a login with a token has not succeeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The credentials are wrong.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The node cannot tell, because it lacks the issuer's current keys. Clients give up after a
    /// refusal, so this must not look like one.
    #[error(transparent)]
    Undecided(Refusal),
}

impl From<TokenError> for LoginError {
    fn from(error: TokenError) -> Self {
        Self::Refused(Refusal(error.to_string()))
    }
}

/// What a client whose login failed is told: Kafka's texts, which do not say whether the user
/// exists.
pub fn told(mechanism: Mechanism) -> String {
    match mechanism {
        Mechanism::Plain => "Authentication failed: Invalid username or password".to_owned(),
        Mechanism::OAuthBearer => INVALID_TOKEN.to_owned(),
        Mechanism::Scram(_) | Mechanism::Node => {
            format!(
                "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
            )
        }
    }
}

/// A login that waits for the client's next message.
#[derive(Debug)]
pub struct Exchange(State);

#[derive(Debug)]
enum State {
    First(Mechanism),
    Proof(Box<scram::Server>, String, Identity),
    /// RFC 7628: the client acknowledges the error before the login fails.
    Refused(Refusal),
}

impl Exchange {
    pub const fn begin(mechanism: Mechanism) -> Self {
        Self(State::First(mechanism))
    }

    /// Why it is going to fail, if that is known already.
    pub const fn refusal(&self) -> Option<&Refusal> {
        match &self.0 {
            State::Refused(refusal) => Some(refusal),
            State::First(_) | State::Proof(..) => None,
        }
    }
}

/// The answer to one message of a login that has not failed.
#[derive(Debug)]
pub enum Step {
    Challenge(Vec<u8>, Exchange),
    Done(Vec<u8>, Identity),
    /// The connection must be closed without an answer. See [`LoginError::Undecided`].
    Undecided(Refusal),
}

/// A user's stored password for each SCRAM mechanism. It is another one after every change.
pub type Passwords = [Option<Arc<ottla_metadata::credential::Credential>>; 2];

/// Everybody who can log in at one listener.
#[derive(Debug, Default)]
pub struct Users {
    pub(super) config: SaslConfig,
    pub(super) issuer: Option<Arc<Issuer>>,
    /// A listener that does not accept its tokens has it too, to recognise them.
    pub(super) provider: Option<Arc<Provider>>,
    pub(super) node_secret: Option<Arc<NodeSecret>>,
    pub(super) metadata: Publisher,
    /// The SCRAM mechanisms that any client listener of this node offers.
    pub(super) offered_hashes: BTreeSet<ScramHash>,
    /// All listeners of a node share it.
    pub(super) unknown_groups: Arc<UnknownGroups>,
}

impl Users {
    /// Looks a principal up in the metadata as they are now.
    pub fn passwords(&self) -> impl Fn(&str) -> Passwords + use<> {
        let image = self.metadata.image();
        move |principal| {
            let user = principal::user_name(principal);
            ScramHash::ALL.map(|hash| image.users().find(user?, hash).cloned())
        }
    }

    /// A number that changes whenever the stored users may have changed.
    pub fn version(&self) -> u64 {
        self.metadata.load().version().0
    }

    /// Whether a principal that has logged in with `mechanism` was a user in the metadata, and no
    /// longer has any password there.
    pub fn is_deleted(&self, principal: &str, mechanism: Mechanism) -> bool {
        let was_stored = match mechanism {
            Mechanism::Scram(_) => true,
            Mechanism::Plain => self.config.plain_users.is_empty(),
            Mechanism::OAuthBearer | Mechanism::Node => false,
        };
        let Some(user) = principal::user_name(principal).filter(|_| was_stored) else {
            return false;
        };
        let image = self.metadata.load();
        ScramHash::ALL
            .iter()
            .all(|hash| image.users().find(user, *hash).is_none())
    }

    /// The mechanisms that clients are told of.
    pub fn mechanisms(&self) -> impl Iterator<Item = Mechanism> {
        self.config
            .mechanisms
            .iter()
            .map(|(mechanism, _)| *mechanism)
    }

    /// The mechanism of that name if it is offered, and how long its sessions last.
    pub fn offered(&self, name: &str) -> Option<(Mechanism, Option<Duration>)> {
        let of_nodes = self.node_secret.as_ref().map(|_| (Mechanism::Node, None));
        let mut all = self.config.mechanisms.iter().copied().chain(of_nodes);
        all.find(|(mechanism, _)| mechanism.name() == name)
    }

    /// Takes the client's next message. Passwords are hashed on `worker`.
    ///
    /// # Errors
    /// The login has failed.
    pub(crate) async fn step(
        &self,
        exchange: Exchange,
        message: &[u8],
        worker: Option<&Worker>,
    ) -> Result<Step, Refusal> {
        let malformed =
            |mechanism| Refusal(format!("the client's message is not valid for {mechanism}"));
        match exchange.0 {
            State::First(mechanism @ Mechanism::Plain) => {
                let plain = Plain::parse(message).ok_or_else(|| malformed(mechanism))?;
                if !plain.acting.is_empty() && plain.acting != plain.user {
                    return Err(Refusal::of_user(plain.user, scram::ScramError::OtherUser));
                }
                let identity = self
                    .check_password(plain.user, plain.password, worker)
                    .await?;
                Ok(Step::Done(Vec::new(), identity))
            }
            State::First(mechanism @ Mechanism::OAuthBearer) => {
                let bearer = Bearer::parse(message).ok_or_else(|| malformed(mechanism))?;
                match self.check_token(bearer.token).await {
                    Ok(identity)
                        if bearer.acting.is_empty()
                            || principal::user_name(&identity.principal) == Some(bearer.acting) =>
                    {
                        Ok(Step::Done(Vec::new(), identity))
                    }
                    Ok(_) => Err(Refusal::of_user(
                        bearer.acting,
                        "the token belongs to another user",
                    )),
                    Err(LoginError::Refused(refusal)) => Ok(Step::Challenge(
                        INVALID_TOKEN.into(),
                        Exchange(State::Refused(refusal)),
                    )),
                    Err(LoginError::Undecided(reason)) => Ok(Step::Undecided(reason)),
                }
            }
            State::First(mechanism @ (Mechanism::Scram(_) | Mechanism::Node)) => {
                self.challenge(mechanism, message)
            }
            State::Proof(server, user, identity) => match server.verify(message) {
                Ok(signature) => Ok(Step::Done(signature, identity)),
                Err(scram::ScramError::Proof) if principal::is_node(&identity.principal) => Ok(
                    Step::Done(self.verify_alternate(&server, message)?, identity),
                ),
                Err(error) => Err(Refusal::of_user(&user, error)),
            },
            State::Refused(refusal) => Err(refusal),
        }
    }

    /// Checks a node's proof against the alternate secret, and returns the server's signature.
    fn verify_alternate(&self, server: &scram::Server, message: &[u8]) -> Result<Vec<u8>, Refusal> {
        let alternate = self
            .node_secret
            .as_ref()
            .and_then(|it| it.alternate.as_ref());
        alternate
            .and_then(|credential| server.verify_with(credential, message).ok())
            .ok_or_else(|| Refusal("its cluster.secret.file differs from this node's".to_owned()))
    }

    fn challenge(&self, mechanism: Mechanism, message: &[u8]) -> Result<Step, Refusal> {
        let first = ClientFirst::parse(message).map_err(|error| Refusal(error.to_string()))?;
        let user = first.user.clone();
        let found = match mechanism {
            Mechanism::Scram(hash) => {
                let credential = self.metadata.load().users().find(&user, hash).cloned();
                credential.map(|credential| (hash, (*credential).clone(), Identity::of_user(&user)))
            }
            _ => self.node_secret.as_ref().map(|secret| {
                let identity = Identity::named(principal::NODE.into());
                (node_secret::HASH, secret.credential.clone(), identity)
            }),
        };
        let (hash, credential, identity) = found
            .ok_or_else(|| Refusal::of_user(&user, format_args!("no such user for {mechanism}")))?;
        let (challenge, server) = first.challenge(hash, credential, &nonce());
        Ok(Step::Challenge(
            challenge,
            Exchange(State::Proof(Box::new(server), user, identity)),
        ))
    }

    /// Checks a password in the clear: against the users of the JAAS line if it has any, else
    /// against the SCRAM users.
    pub(super) async fn check_password(
        &self,
        user: &str,
        password: &str,
        worker: Option<&Worker>,
    ) -> Result<Identity, Refusal> {
        if self.config.plain_users.is_empty() {
            let hashes = self.hashes_for_plain(user);
            return self
                .check_scram_password(user, password, hashes, worker)
                .await;
        }
        let known = self.config.plain_users.get(user);
        let is_right =
            known.map(|known| known.expose().as_bytes().ct_eq(password.as_bytes()).into());
        verdict(user, is_right)
    }

    /// The stored passwords of a user that PLAIN accepts. Operators change a password for the
    /// mechanisms that are in use, so the one of another mechanism may be outdated. It counts only
    /// if the user has no other.
    pub(super) fn hashes_for_plain(&self, user: &str) -> BTreeSet<ScramHash> {
        let image = self.metadata.load();
        let mut offered = self.offered_hashes.iter();
        if offered.any(|hash| image.users().find(user, *hash).is_some()) {
            self.offered_hashes.clone()
        } else {
            ScramHash::ALL.into()
        }
    }

    pub(super) async fn check_scram_password(
        &self,
        user: &str,
        password: &str,
        hashes: BTreeSet<ScramHash>,
        worker: Option<&Worker>,
    ) -> Result<Identity, Refusal> {
        let image = self.metadata.image();
        let found = |hash| Some((hash, image.users().find(user, hash)?.clone()));
        let credentials: Vec<_> = hashes.into_iter().filter_map(found).collect();
        let Some(worker) = worker.filter(|_| !credentials.is_empty()) else {
            return verdict(user, None);
        };
        let password = password.to_owned();
        let check = async move {
            let mut all = credentials.iter();
            all.any(|(hash, credential)| scram::is_password(*hash, credential, password.as_bytes()))
        };
        verdict(user, Some(worker.run(check).await == Some(true)))
    }

    async fn check_token(&self, token: &str) -> Result<Identity, LoginError> {
        self.verify(&Unverified::parse(token)?).await
    }

    /// Makes the groups follow the cluster's current settings. Returns whether those have changed
    /// for this identity.
    ///
    /// # Errors
    /// The token's groups cannot be read whole, so its session must end.
    pub fn update_groups(&self, identity: &mut Identity) -> Result<bool, Refusal> {
        identity.update_groups(&self.metadata.load(), &self.unknown_groups)
    }

    pub(super) async fn verify(&self, token: &Unverified<'_>) -> Result<Identity, LoginError> {
        let mut identity = self.identify(token).await?;
        self.update_groups(&mut identity)?;
        Ok(identity)
    }

    async fn identify(&self, token: &Unverified<'_>) -> Result<Identity, LoginError> {
        let refuse = |reason: &str| Err(Refusal(reason.to_owned()).into());
        if let Some(provider) = self.provider.as_ref().filter(|it| it.judges(token)) {
            if !self.config.accepts_provider {
                return refuse("a token of oidc.issuer is not accepted on a listener for nodes");
            }
            return provider.verify(token).await;
        }
        let Some(issuer) = &self.issuer else {
            return refuse(NOT_OF_PROVIDER);
        };
        let claims = issuer.verify(token).await?;
        if self.provider.is_some() {
            check_application_name(&claims.subject)?;
        }
        Ok(Identity::of_token(
            &claims.subject,
            token,
            claims.expires,
            &issuer.config,
        ))
    }
}

/// `is_right` is `None` if there is no such user.
fn verdict(user: &str, is_right: Option<bool>) -> Result<Identity, Refusal> {
    match is_right {
        Some(true) => Ok(Identity::of_user(user)),
        Some(false) => Err(Refusal::of_user(user, "wrong password")),
        None => Err(Refusal::of_user(user, "no such user")),
    }
}
