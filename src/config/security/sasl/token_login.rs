//! The settings with which a client logs in through OAUTHBEARER.

use std::collections::BTreeMap;

use super::{issuer_proxy, issuer_tls};
use crate::keys::key::list_items;
use crate::keys::security_keys;
use crate::security::Lookup;
use crate::security::jaas::{self, JvmOptions};
use crate::security::tls::TlsConfig;
use crate::{ConfigError, Secret};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
/// Kafka has no such setting.
const TOKEN: &str = "sasl.oauthbearer.token";

#[derive(Debug)]
pub struct TokenLogin {
    pub origin: TokenOrigin,
    /// The SASL extensions of KIP-342.
    pub extensions: BTreeMap<String, String>,
}

/// Where a client gets its token.
#[derive(Debug)]
pub enum TokenOrigin {
    Given(Secret),
    /// The path of a `file:` URL.
    File(String),
    Endpoint(Box<ClientCredentials>),
}

/// The client credentials grant of RFC 6749, section 4.4.
#[derive(Debug)]
pub struct ClientCredentials {
    pub url: String,
    pub id: String,
    pub secret: Secret,
    pub scope: Option<String>,
    /// Whether the id and the secret are URL-encoded, as the RFC requires. By default, Kafka does
    /// not encode them.
    pub encodes_header: bool,
    pub tls: TlsConfig,
    /// The URL of the proxy on the way to the endpoint.
    pub proxy: Option<Secret>,
}

impl TokenLogin {
    /// Whether the settings say where the token comes from.
    pub fn is_given(settings: &Lookup<'_>) -> bool {
        settings.text(URL).is_some() || settings.text(TOKEN).is_some()
    }

    /// Reads the login settings. As in Kafka, a property takes precedence over the older option in
    /// the JAAS line.
    ///
    /// # Errors
    /// The settings are incomplete or contradict each other.
    pub fn resolve(settings: &Lookup<'_>) -> Result<Self, ConfigError> {
        let line = settings.value(security_keys::SASL_JAAS_CONFIG);
        let options = line
            .as_deref()
            .map(jaas::options)
            .transpose()?
            .unwrap_or_default();
        let find = |key, option| settings.text(key).or_else(|| options.get(option).cloned());
        let need = |key, option| {
            let reason = format!(
                "a token endpoint needs this setting, or {option} in {}",
                security_keys::SASL_JAAS_CONFIG.name
            );
            find(key, option).ok_or_else(|| ConfigError::refused(key, reason))
        };
        let origin = match (settings.text(URL), settings.text(TOKEN)) {
            (None, Some(token)) => TokenOrigin::Given(token.into()),
            (Some(url), None) => match url.strip_prefix("file:") {
                Some(path) => TokenOrigin::File(path.strip_prefix("//").unwrap_or(path).to_owned()),
                None => TokenOrigin::Endpoint(Box::new(ClientCredentials {
                    url,
                    id: need("sasl.oauthbearer.client.credentials.client.id", "clientId")?,
                    secret: need(
                        "sasl.oauthbearer.client.credentials.client.secret",
                        "clientSecret",
                    )?
                    .into(),
                    scope: find("sasl.oauthbearer.scope", "scope"),
                    encodes_header: settings
                        .text("sasl.oauthbearer.header.urlencode")
                        .is_some_and(|it| it.eq_ignore_ascii_case("true")),
                    tls: issuer_tls(&options, &JvmOptions::default())?,
                    proxy: issuer_proxy(settings),
                })),
            },
            _ => {
                let reason =
                    format!("a login with OAUTHBEARER needs either this setting or {TOKEN}");
                return Err(ConfigError::refused(URL, reason));
            }
        };
        let extensions = options
            .into_iter()
            .filter_map(|(name, value)| Some((name.strip_prefix("extension_")?.to_owned(), value)));
        let of_librdkafka = settings
            .text("sasl.oauthbearer.extensions")
            .unwrap_or_default();
        let of_librdkafka = list_items(&of_librdkafka)
            .into_iter()
            .filter_map(|it| it.split_once('='))
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        Ok(Self {
            origin,
            extensions: of_librdkafka.chain(extensions).collect(),
        })
    }
}
