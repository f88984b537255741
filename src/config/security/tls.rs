//! Kafka's `ssl.*` settings of one listener, or of a client. No file is read here.

use std::cmp::Ordering;
use std::path::PathBuf;

use super::{Lookup, Secret};
use crate::ConfigError;
use crate::keys::key::ConfigKey;
use crate::keys::security_keys::{self, LISTENER_PREFIX};
use crate::listener::conflict;

/// The ways to run the quorum's port with TLS and without client certificates.
pub const QUORUM_CHOICES: &str = "to do without client certificates, give all nodes the same --secret-file, use SASL_SSL on that \
     port, or set cluster.allow.unauthenticated.nodes=true";

/// The settings that say where a listener's certificates are. `kafka-configs` can change them for
/// one listener of one node.
const STORE_KEYS: [&ConfigKey; 11] = [
    security_keys::SSL_KEY_LOCATION,
    security_keys::SSL_KEY_PASSWORD,
    security_keys::SSL_KEYSTORE_CERTIFICATE_CHAIN,
    security_keys::SSL_KEYSTORE_KEY,
    security_keys::SSL_KEYSTORE_LOCATION,
    security_keys::SSL_KEYSTORE_PASSWORD,
    security_keys::SSL_KEYSTORE_TYPE,
    security_keys::SSL_TRUSTSTORE_CERTIFICATES,
    security_keys::SSL_TRUSTSTORE_LOCATION,
    security_keys::SSL_TRUSTSTORE_PASSWORD,
    security_keys::SSL_TRUSTSTORE_TYPE,
];

/// The listener and the key in `listener.name.LISTENER.KEY`, if the key says where certificates
/// are.
pub fn store_key(name: &str) -> Option<(&str, ConfigKey)> {
    let (listener, key) = name.strip_prefix(LISTENER_PREFIX)?.split_once('.')?;
    let key = STORE_KEYS.into_iter().find(|it| it.name == key)?;
    Some((listener, *key))
}

/// Where certificates or a key come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Store {
    /// PEM, PKCS12 or JKS.
    File(PathBuf),
    /// PEM in the value of this setting.
    Text(&'static str, Secret),
}

impl std::fmt::Display for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Text(key, _) => f.write_str(key),
        }
    }
}

/// Whether a server asks its clients for a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    /// A client without a certificate is `User:ANONYMOUS`.
    Requested,
    Required,
}

/// One side of TLS connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// The stores that together hold this side's certificate chain and key. Empty for a client
    /// without a certificate.
    pub identity: Vec<Store>,
    /// The password for the PKCS12 and JKS files and the encrypted keys in `identity`.
    pub identity_password: Option<Secret>,
    /// The CA certificates that verify the other side. `None` means the system's CA certificates.
    pub trust: Option<Store>,
    pub trust_password: Option<Secret>,
    /// The password for an encrypted PEM key, or for the key in a JKS file.
    pub key_password: Option<Secret>,
    pub client_auth: ClientAuth,
    /// Java's names of TLS versions; empty is all.
    pub protocols: Vec<String>,
    /// Java's names of cipher suites; empty is all.
    pub cipher_suites: Vec<String>,
    /// Whether a server's certificate must name the host that was dialled.
    pub verifies_host: bool,
    /// `ssl.principal.mapping.rules`.
    pub mapping_rules: String,
    /// `ssl.allow.legacy.certificates`.
    pub allows_legacy: bool,
}

impl TlsConfig {
    /// # Errors
    /// A value is not valid for its key.
    pub fn resolve(settings: &Lookup<'_>) -> Result<Self, ConfigError> {
        for key in [
            security_keys::SSL_KEYSTORE_TYPE,
            security_keys::SSL_TRUSTSTORE_TYPE,
        ] {
            let kind = settings.value(key).map(|kind| kind.to_ascii_uppercase());
            if let Some(kind) = kind.filter(|kind| !["JKS", "PEM", "PKCS12"].contains(&&**kind)) {
                return Err(conflict(
                    key,
                    format!("{kind} is not supported: use a PEM, PKCS12 or JKS file"),
                ));
            }
        }
        let chain = store(
            settings,
            security_keys::SSL_KEYSTORE_CERTIFICATE_CHAIN,
            security_keys::SSL_KEYSTORE_LOCATION,
        )?;
        let key = store(
            settings,
            security_keys::SSL_KEYSTORE_KEY,
            security_keys::SSL_KEY_LOCATION,
        )?;
        // If a listener's key store replaces the chain that is given as text, it replaces the key
        // that is given as text too.
        let is_replaced = matches!(chain, Some(Store::File(_)))
            && settings
                .secret(security_keys::SSL_KEYSTORE_CERTIFICATE_CHAIN)
                .is_some();
        let key = key.filter(|key| !is_replaced || matches!(key, Store::File(_)));
        let client_auth = settings
            .value(security_keys::SSL_CLIENT_AUTH)
            .unwrap_or_default();
        let identification = settings.raw(security_keys::SSL_ENDPOINT_IDENTIFICATION_ALGORITHM);
        Ok(Self {
            identity: chain.into_iter().chain(key).collect(),
            identity_password: settings.secret(security_keys::SSL_KEYSTORE_PASSWORD),
            trust: store(
                settings,
                security_keys::SSL_TRUSTSTORE_CERTIFICATES,
                security_keys::SSL_TRUSTSTORE_LOCATION,
            )?,
            trust_password: settings.secret(security_keys::SSL_TRUSTSTORE_PASSWORD),
            key_password: settings.secret(security_keys::SSL_KEY_PASSWORD),
            client_auth: match client_auth.to_ascii_lowercase().as_str() {
                "" | "none" => ClientAuth::None,
                "requested" => ClientAuth::Requested,
                "required" => ClientAuth::Required,
                other => {
                    let reason = format!("{other} is not one of none, requested and required");
                    return Err(conflict(security_keys::SSL_CLIENT_AUTH, reason));
                }
            },
            protocols: settings.items(security_keys::SSL_ENABLED_PROTOCOLS),
            cipher_suites: settings.items(security_keys::SSL_CIPHER_SUITES),
            allows_legacy: settings.flag(security_keys::SSL_ALLOW_LEGACY_CERTIFICATES),
            verifies_host: identification.is_none_or(|name| !name.trim().is_empty()),
            mapping_rules: settings
                .value(security_keys::SSL_PRINCIPAL_MAPPING_RULES)
                .unwrap_or_else(|| "DEFAULT".to_owned()),
        })
    }

    /// This configuration of `listener`, with the stores that `given` names.
    ///
    /// # Errors
    /// The listener could not work with these stores.
    pub fn with_stores(
        &self,
        listener: &str,
        given: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, ConfigError> {
        let renewed = Self {
            client_auth: self.client_auth,
            ..Self::resolve(&Lookup::new(given).of_listener(listener))?
        };
        renewed.check_server(listener)
    }

    /// Refuses a configuration that a server cannot work with.
    pub(crate) fn check_server(self, listener: &str) -> Result<Self, ConfigError> {
        if self.identity.is_empty() {
            return Err(conflict(
                security_keys::SSL_KEYSTORE_LOCATION,
                format!(
                    "the listener {listener} has TLS: name a PEM, PKCS12 or JKS file with its certificate and key"
                ),
            ));
        }
        // With the system's CA certificates, anybody could buy a certificate and log in with it.
        if self.client_auth != ClientAuth::None && self.trust.is_none() {
            return Err(conflict(
                security_keys::SSL_TRUSTSTORE_LOCATION,
                format!(
                    "the listener {listener} asks for client certificates: name a file with the certificates that sign them"
                ),
            ));
        }
        Ok(self)
    }
}

/// The PEM text of one setting or the file of another, whichever is given under the more specific
/// name.
fn store(
    settings: &Lookup<'_>,
    text_key: &ConfigKey,
    file_key: &ConfigKey,
) -> Result<Option<Store>, ConfigError> {
    let text = settings
        .secret(text_key)
        .map(|text| Store::Text(text_key.name, text));
    let file = settings
        .value(file_key)
        .map(|path| Store::File(path.into()));
    if text.is_none() || file.is_none() {
        return Ok(text.or(file));
    }
    match settings.level(text_key).cmp(&settings.level(file_key)) {
        Ordering::Less => Ok(text),
        Ordering::Greater => Ok(file),
        Ordering::Equal => Err(conflict(
            file_key,
            format!(
                "would have no effect beside {}: remove one of them",
                text_key.name
            ),
        )),
    }
}
