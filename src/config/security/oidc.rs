//! The `oidc.*` settings: the identity provider through which people sign in, and the listeners
//! that accept its tokens (decision 0064).

mod allow;

use std::time::Duration;

use url::{Host, Url};

use crate::keys::key::ConfigKey;
use crate::keys::security_keys::{
    self, OIDC_ALLOW, OIDC_CLIENT_ID, OIDC_CLIENT_SECRET, OIDC_CONSOLE_URL, OIDC_ISSUER,
    OIDC_SCOPES, OIDC_USER_CLAIM,
};
use crate::listener::conflict;
use crate::security::sasl::{Mechanism, check_password, issuer_proxy};
use crate::security::{ListenerSecurity, Lookup};
use crate::{ConfigError, Secret};
pub use allow::Allow;

/// The secret is also what protects the renewals that people hold.
const SECRET_BYTES_MIN: usize = 16;
const REQUIRED: [&ConfigKey; 5] = [
    OIDC_ISSUER,
    OIDC_CLIENT_ID,
    OIDC_CLIENT_SECRET,
    OIDC_CONSOLE_URL,
    OIDC_ALLOW,
];

/// The identity provider, and this cluster's registration there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderConfig {
    pub issuer: String,
    pub client_id: String,
    pub client_secret: Secret,
    /// The redirect URIs, exactly as the operator has written them. There is at least one.
    pub console_urls: Vec<String>,
    pub allow: Allow,
    /// They include `openid`, and not `offline_access`.
    pub scopes: Vec<String>,
    pub user_claim: String,
    pub proxy: Option<Secret>,
    pub keys_refresh: Duration,
    pub clock_skew: Duration,
}

/// Parses a URL that may carry codes and tokens: one with HTTPS, or with HTTP on this machine.
///
/// # Errors
/// What is wrong with the text, as the rest of a sentence.
pub fn safe_url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text).map_err(|_| "is not a URL such as https://host.example/path")?;
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    if url.scheme() != "https" && !(url.scheme() == "http" && is_loopback) {
        return Err("must begin with https://, unless its host is a loopback address");
    }
    if !url.username().is_empty() || url.password().is_some() || url.fragment().is_some() {
        return Err("must have neither a user nor a fragment");
    }
    Ok(url)
}

fn checked_url(key: &ConfigKey, text: String) -> Result<String, ConfigError> {
    let reason = match safe_url(&text) {
        Ok(_) if text.contains(char::is_whitespace) || text.matches("://").count() > 1 => {
            "the value is not one URL: put commas between the URLs of several consoles".to_owned()
        }
        Ok(url) if url.query().is_none() => return Ok(text),
        Ok(_) => "the URL must have no query".to_owned(),
        Err(reason) => format!("the value {reason}"),
    };
    Err(conflict(key, reason))
}

impl ProviderConfig {
    /// Returns `None` if none of the required settings is given.
    ///
    /// # Errors
    /// A setting is missing or invalid.
    pub fn resolve(settings: &Lookup<'_>) -> Result<Option<Self>, ConfigError> {
        let Some(given) = REQUIRED.into_iter().find(|it| settings.value(it).is_some()) else {
            return Ok(None);
        };
        let required = |key: &ConfigKey| {
            let reason = format!("{} needs this setting (docs/company-login.md)", given.name);
            settings.value(key).ok_or_else(|| conflict(key, reason))
        };
        let issuer = checked_url(OIDC_ISSUER, required(OIDC_ISSUER)?)?;
        let client_id = required(OIDC_CLIENT_ID)?;
        let secret = required(OIDC_CLIENT_SECRET)?;
        check_password(OIDC_CLIENT_SECRET.name, &secret)?;
        if secret.len() < SECRET_BYTES_MIN {
            let reason = format!(
                "the secret has fewer than {SECRET_BYTES_MIN} bytes: let the provider generate one"
            );
            return Err(conflict(OIDC_CLIENT_SECRET, reason));
        }
        required(OIDC_CONSOLE_URL)?;
        let console_urls = settings.items(OIDC_CONSOLE_URL).into_iter();
        let console_urls = console_urls.map(|text| checked_url(OIDC_CONSOLE_URL, text));
        let allow = Allow::parse(&required(OIDC_ALLOW)?);
        let user_claim = settings.value(OIDC_USER_CLAIM);
        let refresh = security_keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS;
        let skew = security_keys::SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS;
        Ok(Some(Self {
            issuer,
            client_id,
            client_secret: secret.into(),
            console_urls: console_urls.collect::<Result<_, _>>()?,
            allow: allow.map_err(|reason| conflict(OIDC_ALLOW, reason))?,
            scopes: scopes(&settings.items(OIDC_SCOPES)),
            user_claim: user_claim
                .ok_or_else(|| conflict(OIDC_USER_CLAIM, "name a claim".to_owned()))?,
            proxy: issuer_proxy(settings),
            keys_refresh: Duration::from_millis(settings.number(refresh)?),
            clock_skew: Duration::from_secs(settings.number(skew)?),
        }))
    }

    /// The host names in the consoles' URLs.
    pub fn console_hosts(&self) -> impl Iterator<Item = String> {
        let urls = self.console_urls.iter();
        urls.filter_map(|it| Some(Url::parse(it).ok()?.domain()?.to_owned()))
    }

    /// Opens the client listeners with OAUTHBEARER to the provider's tokens. `of_nodes` is the
    /// listener on which any user counts as a node, if there is one.
    pub(crate) fn open(
        listeners: &mut [ListenerSecurity],
        of_nodes: Option<&str>,
    ) -> Result<(), ConfigError> {
        let mut offers_tokens = false;
        for listener in listeners.iter_mut() {
            let mut mechanisms = listener.sasl.mechanisms.iter();
            if mechanisms.any(|(it, _)| *it == Mechanism::OAuthBearer) {
                offers_tokens = true;
                listener.sasl.accepts_provider = Some(listener.name.as_str()) != of_nodes;
            }
        }
        // A node that is only a controller has no client listener.
        if listeners.is_empty() || listeners.iter().any(|it| it.sasl.accepts_provider) {
            return Ok(());
        }
        let reason = if offers_tokens {
            "only the inter-broker listener offers OAUTHBEARER, and its users count as nodes: give \
             the nodes a cluster.secret.file, or add a listener for clients"
        } else {
            "no listener accepts tokens: add OAUTHBEARER to sasl.enabled.mechanisms of a SASL listener"
        };
        Err(conflict(OIDC_ISSUER, reason.to_owned()))
    }

    /// Refuses a listener whose own tokens could not be told from those of people.
    pub(crate) fn check_audience(&self, listener: &ListenerSecurity) -> Result<(), ConfigError> {
        let tokens = listener.sasl.tokens.as_ref();
        if tokens.is_some_and(|it| it.audiences.contains(&self.client_id)) {
            let reason = format!(
                "{} is also an expected audience of the listener {}: register a client with another id for people",
                self.client_id, listener.name
            );
            return Err(conflict(OIDC_CLIENT_ID, reason));
        }
        Ok(())
    }
}

/// Providers' manuals separate scopes with spaces, so those count like commas.
fn scopes(items: &[String]) -> Vec<String> {
    let given = items.iter().flat_map(|it| it.split_whitespace());
    let further = given.filter(|it| !["openid", "offline_access"].contains(it));
    ["openid"]
        .into_iter()
        .chain(further)
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeConfig, Sources};

    const PROVIDER: &str = "oidc.issuer=https://login.example oidc.client.id=ottla oidc.client.secret=0123456789abcdef \
        oidc.console.url=https://ottla.example/kafka/ oidc.allow=groups=kafka \
        listeners=SASL_PLAINTEXT://127.0.0.1:1 sasl.enabled.mechanisms=OAUTHBEARER,PLAIN";
    const CLUSTER: &str = "node.id=1 controller.quorum.voters=1@127.0.0.1:5,2@127.0.0.1:6";
    const NODES_WITH_PLAIN: &str = "sasl.mechanism.inter.broker.protocol=PLAIN \
        sasl.jaas.config=x\trequired\tusername=\"n\"\tpassword=\"p\";";

    fn load(further: &str) -> Result<NodeConfig, ConfigError> {
        let words = PROVIDER.split(' ').chain(further.split(' '));
        let pairs = words.filter_map(|it| it.split_once('='));
        let flags = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        NodeConfig::load(&Sources {
            flags: flags.collect(),
            ..Sources::default()
        })
    }

    #[test]
    fn settings_that_would_let_the_wrong_people_in_are_refused() {
        let same_audience = "sasl.oauthbearer.jwks.endpoint.url=https://a sasl.oauthbearer.expected.issuer=a \
            sasl.oauthbearer.expected.audience=kafka,ottla";
        for (further, cause) in [
            ("oidc.allow=", "oidc.allow"),
            ("oidc.allow=kafka", "CLAIM=VALUE"),
            ("oidc.allow=groups=*", "exact values"),
            ("oidc.allow=*,groups=kafka", "CLAIM=VALUE"),
            ("oidc.issuer=", "oidc.issuer"),
            ("oidc.issuer=http://login.example", "https://"),
            ("oidc.console.url=http://localhost.example/", "https://"),
            ("oidc.console.url=https://a/#/topics", "fragment"),
            ("oidc.console.url=https://a/?next=b", "query"),
            ("oidc.console.url=https://a/,http://b/", "https://"),
            ("oidc.console.url=https://a/;https://b/", "put commas"),
            ("oidc.console.url=https://a/,", "must not be empty"),
            ("oidc.client.secret=0123456789abcde", "16 bytes"),
            (
                "oidc.client.secret=${OIDC_CLIENT_SECRET}",
                "nothing has replaced",
            ),
            ("sasl.enabled.mechanisms=PLAIN", "add OAUTHBEARER"),
            (same_audience, "also an expected audience"),
            (&format!("{CLUSTER} {NODES_WITH_PLAIN}"), "count as nodes"),
        ] {
            let error = load(further).unwrap_err().to_string();
            assert!(error.contains(cause), "{further}: {error}");
        }
        for further in ["oidc.allow=*", "oidc.issuer=http://127.0.0.1:1/realms/a"] {
            load(further).unwrap();
        }
    }

    #[test]
    fn no_listener_whose_users_count_as_nodes_accepts_the_provider() {
        let two = "listeners=NODES://127.0.0.1:1,PEOPLE://127.0.0.1:2 inter.broker.listener.name=NODES \
            listener.security.protocol.map=NODES:SASL_PLAINTEXT,PEOPLE:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT \
            sasl.mechanism.controller.protocol=PLAIN";
        for (further, expected) in [
            ("", [false, true]),
            ("cluster.secret.file=s", [true, true]),
            (
                "cluster.secret.file=s cluster.allow.unauthenticated.nodes=true",
                [false, true],
            ),
        ] {
            let config = load(&format!("{CLUSTER} {NODES_WITH_PLAIN} {two} {further}"));
            let security = config.unwrap().security;
            let accepting = security.listeners.iter().map(|it| it.sasl.accepts_provider);
            assert!(accepting.eq(expected), "{further}");
            assert!(!security.quorum.sasl.accepts_provider);
        }
    }

    #[test]
    fn the_scopes_always_have_openid_and_never_offline_access() {
        let given = ["email offline_access".to_owned(), "groups".to_owned()];
        assert_eq!(scopes(&given), ["openid", "email", "groups"]);
    }
}
