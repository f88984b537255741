//! Kafka's `sasl.*` settings: the mechanisms of one listener, and the login of a client.

mod token;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use ottla_metadata::credential::ScramHash;

use super::listener::conflict;
use super::security::{Lookup, Secret};
use super::{ConfigError, jaas};

pub use token::TokenConfig;

/// A way to log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    Plain,
    Scram(ScramHash),
    OAuthBearer,
    /// SCRAM-SHA-256 with the secret that the nodes share.
    Node,
}

impl Mechanism {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.mechanism(),
            Self::OAuthBearer => "OAUTHBEARER",
            Self::Node => "OTTLA-NODE",
        }
    }

    /// One of those that clients use, by its name in any case.
    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::Plain, Self::OAuthBearer].into_iter();
        all.chain(ScramHash::ALL.map(Self::Scram))
            .find(|one| one.name().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// How clients log in at one listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SaslConfig {
    /// Each with its `connections.max.reauth.ms`, if that is set. Empty if the listener has no SASL.
    pub mechanisms: Vec<(Mechanism, Option<Duration>)>,
    /// Names in `sasl.enabled.mechanisms` that ottla does not have.
    pub unsupported: Vec<String>,
    /// The users of PLAIN. If there are none, it checks passwords against the SCRAM users.
    pub plain_users: BTreeMap<String, Secret>,
    pub tokens: Option<TokenConfig>,
}

/// What a client logs in with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PasswordLogin {
    /// PLAIN or SCRAM.
    pub mechanism: Mechanism,
    pub user: String,
    pub password: Secret,
}

impl SaslConfig {
    pub(super) fn resolve(settings: &Lookup<'_>, listener: &str) -> Result<Self, ConfigError> {
        const KEY: &str = "sasl.enabled.mechanisms";
        let mut config = Self::default();
        for name in settings.items(KEY) {
            let Some(mechanism) = Mechanism::parse(&name) else {
                config.unsupported.push(name);
                continue;
            };
            let settings = settings.under(mechanism.name());
            let session = Duration::from_millis(settings.number("connections.max.reauth.ms")?);
            config.mechanisms.push((
                mechanism,
                Some(session).filter(|session| !session.is_zero()),
            ));
            match mechanism {
                Mechanism::Plain => config.plain_users = plain_users(&settings)?,
                Mechanism::OAuthBearer => config.tokens = Some(TokenConfig::resolve(&settings)?),
                Mechanism::Scram(_) | Mechanism::Node => {}
            }
        }
        if config.mechanisms.is_empty() {
            return Err(conflict(
                KEY,
                format!(
                    "the listener {listener} needs one of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER"
                ),
            ));
        }
        Ok(config)
    }
}

fn jaas_options(settings: &Lookup<'_>) -> Result<BTreeMap<String, String>, ConfigError> {
    let line = settings.text(jaas::KEY);
    line.map_or_else(|| Ok(BTreeMap::new()), |line| jaas::options(&line))
}

fn plain_users(settings: &Lookup<'_>) -> Result<BTreeMap<String, Secret>, ConfigError> {
    let user = |(name, password): (String, String)| {
        Some((name.strip_prefix("user_")?.to_owned(), password.into()))
    };
    Ok(jaas_options(settings)?
        .into_iter()
        .filter_map(user)
        .collect())
}

impl TokenConfig {
    fn resolve(settings: &Lookup<'_>) -> Result<Self, ConfigError> {
        const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
        const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
        const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
        let Some(jwks_url) = settings.text(URL) else {
            let reason = "OAUTHBEARER accepts signed tokens only: say where the issuer's keys are";
            return Err(conflict(URL, reason.to_owned()));
        };
        let (audiences, issuer) = (settings.items(AUDIENCE), settings.text(ISSUER));
        for (key, is_missing, waiver) in [
            (
                AUDIENCE,
                audiences.is_empty(),
                "sasl.oauthbearer.allow.unverified.audience",
            ),
            (
                ISSUER,
                issuer.is_none(),
                "sasl.oauthbearer.allow.unverified.issuer",
            ),
        ] {
            if is_missing && !settings.flag(waiver) {
                return Err(conflict(
                    key,
                    format!("OAUTHBEARER needs it, or {waiver}=true"),
                ));
            }
        }
        Ok(Self {
            jwks_url,
            jwks_refresh: Duration::from_millis(
                settings.number("sasl.oauthbearer.jwks.endpoint.refresh.ms")?,
            ),
            audiences,
            issuer,
            subject_claim: settings
                .text("sasl.oauthbearer.sub.claim.name")
                .unwrap_or_default(),
            clock_skew: Duration::from_secs(
                settings.number("sasl.oauthbearer.clock.skew.seconds")?,
            ),
        })
    }
}

impl PasswordLogin {
    /// The options `username` and `password` of the mechanism's JAAS line; `None` if it lacks one, or the mechanism has no passwords.
    ///
    /// # Errors
    /// The line can't be read.
    pub fn resolve(
        settings: &Lookup<'_>,
        mechanism: Mechanism,
    ) -> Result<Option<Self>, ConfigError> {
        let mut options = jaas_options(&settings.under(mechanism.name()))?;
        let login = options.remove("username").zip(options.remove("password"));
        let has_passwords = matches!(mechanism, Mechanism::Plain | Mechanism::Scram(_));
        Ok(login
            .filter(|_| has_passwords)
            .map(|(user, password)| Self {
                mechanism,
                user,
                password: password.into(),
            }))
    }
}
