//! The identity provider through which people sign in (decision 0064). The node is its only client,
//! and stores no login: a person's credential is the provider's ID token, which every node verifies.
//!
//! `rules` decides who gets in, `exchange` gets the tokens, and `seal` protects the refresh token
//! that a person keeps. `discovery` finds the endpoints, `failure` explains the provider's refusals,
//! and `probe` looks for mistakes in the client's registration.

pub(crate) mod discovery;
mod exchange;
mod failure;
mod probe;
mod rules;
mod seal;

use std::path::Path;
use std::sync::Arc;

use ottla_config::security::oidc::ProviderConfig;
use ottla_config::security::sasl::TokenConfig;
use tokio::sync::{Notify, Semaphore, watch};

use super::SetupError;
use super::jwks::{Issuer, Source};
use super::node_secret::NodeSecret;
use super::token::{Claims, Unverified};
use super::users::{Identity, LoginError};
use discovery::Discovery;
pub use exchange::{Attempt, Grant, Holder, Revocation, SignInError, challenge_of};
pub(super) use rules::{check_application_name, may_name_person};
use seal::Seals;

/// How many codes the node exchanges at a time. Anybody can send one.
const CODES_AT_ONCE: usize = 4;
/// The same for renewals, which have their own limit so that wrong codes do not use it up.
const RENEWALS_AT_ONCE: usize = 16;

/// The provider, as this node's client sees it.
#[derive(Debug)]
pub struct Provider {
    config: ProviderConfig,
    discovery: Arc<Discovery>,
    pub(super) issuer: Arc<Issuer>,
    seals: Seals,
    code_turns: Semaphore,
    renewal_turns: Semaphore,
    /// Tells the probe that an exchange has failed through no fault of the person.
    suspicion: Notify,
    /// Why the last sign-in or renewal has failed, if a stranger cannot have caused that.
    last_failure: watch::Sender<Option<String>>,
}

impl Provider {
    /// Sends nothing yet. `directory` has the saved keys.
    pub(super) fn new(
        config: &ProviderConfig,
        secret: Option<&NodeSecret>,
        directory: &Path,
    ) -> Result<Arc<Self>, SetupError> {
        let discovery = Arc::new(Discovery::new(config)?);
        let tokens = TokenConfig {
            jwks_url: discovery.url.to_string(),
            jwks_refresh: config.keys_refresh,
            audiences: vec![config.client_id.clone()],
            issuer: Some(config.issuer.clone()),
            subject_claim: "sub".to_owned(),
            clock_skew: config.clock_skew,
        };
        Ok(Arc::new(Self {
            config: config.clone(),
            issuer: Issuer::new(&tokens, Source::Provider(discovery.clone()), directory)?,
            discovery,
            seals: Seals::new(config, secret),
            code_turns: Semaphore::new(CODES_AT_ONCE),
            renewal_turns: Semaphore::new(RENEWALS_AT_ONCE),
            suspicion: Notify::new(),
            last_failure: watch::Sender::new(None),
        }))
    }

    /// The only addresses to which the provider sends codes.
    pub fn console_urls(&self) -> &[String] {
        &self.config.console_urls
    }

    /// Whether the token claims to be a person's. No other issuer may then judge it.
    pub(super) fn judges(&self, token: &Unverified<'_>) -> bool {
        rules::is_for_people(&self.config, &token.claims)
    }

    pub(super) async fn verify(&self, token: &Unverified<'_>) -> Result<Identity, LoginError> {
        rules::check_addressee(&self.config, &token.claims)?;
        let claims = self.issuer.verify(token).await?;
        self.admit(token, &claims)
    }

    /// `claims` are those of the verified token.
    fn admit(&self, token: &Unverified<'_>, claims: &Claims) -> Result<Identity, LoginError> {
        let name = rules::admit(&self.config, &token.claims)?;
        let mut identity = Identity::of_token(&name, token, claims.expires, &self.issuer.config);
        identity.is_person = true;
        Ok(identity)
    }
}
