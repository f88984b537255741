//! Kafka's `sasl.*` settings: the mechanisms of one listener, and the login of a client.

pub(crate) mod accounts;
mod token;
mod token_login;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use ottla_metadata::credential::ScramHash;
use regex::Regex;

use super::jaas::{JvmOptions, Options};
use super::tls::TlsConfig;
use super::{Lookup, Secret, classes, jaas};
use crate::ConfigError;
use crate::keys::security_keys;
use crate::listener::conflict;
use accounts::Accounts;

pub use token::TokenConfig;
pub use token_login::{ClientCredentials, TokenLogin, TokenOrigin};

/// A SASL mechanism.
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

    /// Parses the name of a mechanism that clients may use, ignoring case.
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
    /// The enabled mechanisms, each with its `connections.max.reauth.ms` if that is set. Empty if
    /// the listener has no SASL.
    pub mechanisms: Vec<(Mechanism, Option<Duration>)>,
    /// Names in `sasl.enabled.mechanisms` that ottla does not have.
    pub unsupported: Vec<String>,
    /// The users of PLAIN. If there are none, PLAIN checks passwords against the SCRAM users.
    pub plain_users: BTreeMap<String, Secret>,
    pub tokens: Option<TokenConfig>,
    /// How the node connects to the issuer of the tokens.
    pub issuer_tls: Option<TlsConfig>,
    /// The URL of the proxy on the way to that issuer.
    pub issuer_proxy: Option<Secret>,
    /// Whether people may log in here with the tokens of `oidc.issuer`.
    pub accepts_provider: bool,
}

/// A client's credentials for a password mechanism.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PasswordLogin {
    /// PLAIN or SCRAM.
    pub mechanism: Mechanism,
    pub user: String,
    pub password: Secret,
}

impl SaslConfig {
    pub(crate) fn resolve(
        settings: &Lookup<'_>,
        listener: &str,
        accounts: &Accounts<'_>,
    ) -> Result<Self, ConfigError> {
        let mut config = Self::default();
        for name in settings.items(security_keys::SASL_ENABLED_MECHANISMS) {
            let Some(mechanism) = Mechanism::parse(&name) else {
                config.unsupported.push(name);
                continue;
            };
            let settings = settings.under(mechanism.name());
            classes::check(&settings, classes::MECHANISM_PLUGINS)?;
            let session =
                Duration::from_millis(settings.number(security_keys::CONNECTIONS_MAX_REAUTH_MS)?);
            config.mechanisms.push((
                mechanism,
                Some(session).filter(|session| !session.is_zero()),
            ));
            match mechanism {
                Mechanism::Plain => {
                    config.plain_users = plain_users(accounts.options(&settings, mechanism)?)?;
                }
                Mechanism::OAuthBearer if has_only_provider(&settings) => {}
                Mechanism::OAuthBearer => {
                    config.tokens = Some(TokenConfig::resolve(&settings)?);
                    config.issuer_proxy = issuer_proxy(&settings);
                    config.issuer_tls = Some(issuer_tls(
                        &accounts.options(&settings, mechanism)?,
                        accounts.jvm,
                    )?);
                }
                Mechanism::Scram(_) | Mechanism::Node => {}
            }
        }
        if config.mechanisms.is_empty() {
            return Err(conflict(
                security_keys::SASL_ENABLED_MECHANISMS,
                format!(
                    "the listener {listener} needs one of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER"
                ),
            ));
        }
        Ok(config)
    }
}

/// Beside an identity provider, a listener needs no issuer of its own.
fn has_only_provider(settings: &Lookup<'_>) -> bool {
    let keys = security_keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_URL;
    settings.value(security_keys::OIDC_ISSUER).is_some() && settings.value(keys).is_none()
}

fn plain_users(options: Options) -> Result<BTreeMap<String, Secret>, ConfigError> {
    let user = |(name, password): (String, String)| {
        let user = name.strip_prefix("user_")?.to_owned();
        Some(
            check_password(security_keys::SASL_JAAS_CONFIG.name, &password)
                .map(|()| (user, password.into())),
        )
    };
    options.into_iter().filter_map(user).collect()
}

/// Whether a value is just an unexpanded placeholder of a shell, a template or Kubernetes, or a
/// provider's placeholder with a typo.
fn is_unexpanded(value: &str) -> bool {
    const FORMS: &str = r"^(\$\{[\w.:/-]+\}?|\$\([A-Z_][A-Z0-9_]*\)|\$[A-Z]+_[A-Z0-9_]+|[${]env:\w+\}?|\{\{ *[\w.]+ *\}\})$";
    value.starts_with(['$', '{']) && Regex::new(FORMS).is_ok_and(|forms| forms.is_match(value))
}

/// Refuses a password that is an unexpanded placeholder, because anyone who can read the
/// configuration would know it.
pub(crate) fn check_password(key: &str, password: &str) -> Result<(), ConfigError> {
    if is_unexpanded(password) {
        let reason = "has a password of a form such as ${NAME}, which nothing has replaced: write ${env:NAME} \
             and set config.providers (docs/security.md)";
        return Err(ConfigError::refused(key, reason));
    }
    Ok(())
}

pub(crate) fn issuer_proxy(settings: &Lookup<'_>) -> Option<Secret> {
    let url = settings.value(security_keys::SASL_OAUTHBEARER_PROXY_URL);
    url.map(Secret::from)
}

/// The TLS settings for connections to a token issuer. As in Kafka, they come from the `ssl.*` JAAS
/// options and Java's default trust store, and not from the listener's own `ssl.*` settings.
fn issuer_tls(options: &Options, jvm: &JvmOptions) -> Result<TlsConfig, ConfigError> {
    let has_trust = options.keys().any(|key| key.starts_with("ssl.truststore."));
    let of_jvm = |property| jvm.get(property).map(str::to_owned);
    let given = |key: &str| {
        if !has_trust && key == security_keys::SSL_TRUSTSTORE_LOCATION.name {
            return of_jvm("javax.net.ssl.trustStore");
        }
        if !has_trust && key == security_keys::SSL_TRUSTSTORE_PASSWORD.name {
            return of_jvm("javax.net.ssl.trustStorePassword");
        }
        // Kafka always checks the issuer's host name.
        if key == security_keys::SSL_ENDPOINT_IDENTIFICATION_ALGORITHM.name {
            return None;
        }
        options.get(key).cloned()
    };
    TlsConfig::resolve(&Lookup::new(&given))
}

impl TokenConfig {
    fn resolve(settings: &Lookup<'_>) -> Result<Self, ConfigError> {
        let Some(jwks_url) = settings.value(security_keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_URL)
        else {
            let reason = "OAUTHBEARER accepts signed tokens only: set this to the URL of the issuer's key set (JWKS)";
            return Err(conflict(
                security_keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_URL,
                reason.to_owned(),
            ));
        };
        let audiences = settings.items(security_keys::SASL_OAUTHBEARER_EXPECTED_AUDIENCE);
        let issuer = settings.value(security_keys::SASL_OAUTHBEARER_EXPECTED_ISSUER);
        for (key, is_missing, waiver) in [
            (
                security_keys::SASL_OAUTHBEARER_EXPECTED_AUDIENCE,
                audiences.is_empty(),
                security_keys::SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE,
            ),
            (
                security_keys::SASL_OAUTHBEARER_EXPECTED_ISSUER,
                issuer.is_none(),
                security_keys::SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER,
            ),
        ] {
            if is_missing && !settings.flag(waiver) {
                return Err(conflict(
                    key,
                    format!(
                        "OAUTHBEARER needs this setting: set it, or skip the check with {}=true",
                        waiver.name
                    ),
                ));
            }
        }
        Ok(Self {
            jwks_url,
            jwks_refresh: Duration::from_millis(
                settings.number(security_keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS)?,
            ),
            audiences,
            issuer,
            subject_claim: settings
                .value(security_keys::SASL_OAUTHBEARER_SUB_CLAIM_NAME)
                .unwrap_or_default(),
            clock_skew: Duration::from_secs(
                settings.number(security_keys::SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS)?,
            ),
        })
    }
}

impl PasswordLogin {
    /// The options `username` and `password` of the mechanism's JAAS line, or else librdkafka's
    /// `sasl.username` and `sasl.password`. Returns `None` if one is missing, or if the mechanism
    /// has no passwords.
    ///
    /// # Errors
    /// The line can't be read.
    pub fn resolve(
        settings: &Lookup<'_>,
        mechanism: Mechanism,
    ) -> Result<Option<Self>, ConfigError> {
        let line = settings
            .under(mechanism.name())
            .value(security_keys::SASL_JAAS_CONFIG);
        let options = line.as_deref().map(jaas::options).transpose()?;
        let of_librdkafka =
            |name: &str| Some((name.to_owned(), settings.text(&format!("sasl.{name}"))?));
        let options = options.unwrap_or_else(|| {
            ["username", "password"]
                .into_iter()
                .filter_map(of_librdkafka)
                .collect()
        });
        Ok(Self::of(options, mechanism))
    }

    /// Like `resolve`, but reads the section `KafkaClient` of the JAAS file that `jvm` names.
    ///
    /// # Errors
    /// The file can't be read.
    pub fn from_jaas_file(
        jvm: &JvmOptions,
        mechanism: Mechanism,
    ) -> Result<Option<Self>, ConfigError> {
        Ok(Self::of(accounts::of_client(jvm, mechanism)?, mechanism))
    }

    /// The credentials with which this node logs in at a listener of other nodes.
    pub(crate) fn of_node(
        settings: &Lookup<'_>,
        mechanism: Mechanism,
        accounts: &Accounts<'_>,
    ) -> Result<Option<Self>, ConfigError> {
        let options = accounts.options(&settings.under(mechanism.name()), mechanism)?;
        Ok(Self::of(options, mechanism))
    }

    fn of(mut options: Options, mechanism: Mechanism) -> Option<Self> {
        let (user, password) = options.remove("username").zip(options.remove("password"))?;
        let has_passwords = matches!(mechanism, Mechanism::Plain | Mechanism::Scram(_));
        has_passwords.then(|| Self {
            mechanism,
            user,
            password: password.into(),
        })
    }
}
