//! Kafka's `ssl.*` settings of one listener, or of a client. No file is read here.

use std::cmp::Ordering;
use std::path::PathBuf;

use super::ConfigError;
use super::key::ConfigKey;
use super::listener::conflict;
use super::security::{Lookup, Secret};
use super::security_keys::{self, LISTENER_PREFIX};

/// The ways to run the quorum's port with TLS and without client certificates.
pub const QUORUM_CHOICES: &str = "to do without client certificates, give all nodes the same --secret-file, use SASL_SSL on that \
     port, or set cluster.allow.unauthenticated.nodes=true";

/// The settings that say where a listener's certificates are. `kafka-configs` can change them for one listener of one node.
const STORE_KEYS: [&str; 11] = [
    "ssl.key.location",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The listener and the key in `listener.name.LISTENER.KEY`, if the key says where certificates are.
pub fn store_key(name: &str) -> Option<(&str, ConfigKey)> {
    let (listener, key) = name.strip_prefix(LISTENER_PREFIX)?.split_once('.')?;
    let key = security_keys::find(key).filter(|_| STORE_KEYS.contains(&key))?;
    Some((listener, key))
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
    /// A client without one is `User:ANONYMOUS`.
    Requested,
    Required,
}

/// One side of TLS connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// Together they hold this side's certificate chain and key; empty for a client without a certificate.
    pub identity: Vec<Store>,
    /// Opens PKCS12 and JKS files and encrypted keys among `identity`.
    pub identity_password: Option<Secret>,
    /// Who signs the other side's certificate; `None` is the system's authorities.
    pub trust: Option<Store>,
    pub trust_password: Option<Secret>,
    /// Opens an encrypted PEM key, or the key in a JKS file.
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
    /// A value that is none of its key's.
    pub fn resolve(settings: &Lookup<'_>) -> Result<Self, ConfigError> {
        const CLIENT_AUTH: &str = "ssl.client.auth";
        for key in ["ssl.keystore.type", "ssl.truststore.type"] {
            let kind = settings.text(key).map(|kind| kind.to_ascii_uppercase());
            if let Some(kind) = kind.filter(|kind| !["JKS", "PEM", "PKCS12"].contains(&&**kind)) {
                return Err(conflict(
                    key,
                    format!("{kind} is not supported: use a PEM, PKCS12 or JKS file"),
                ));
            }
        }
        let chain = store(
            settings,
            "ssl.keystore.certificate.chain",
            "ssl.keystore.location",
        )?;
        let key = store(settings, "ssl.keystore.key", "ssl.key.location")?;
        // If a listener's key store replaces the chain that is given as text, it replaces the key that is given as text too.
        let is_replaced = matches!(chain, Some(Store::File(_)))
            && settings.secret("ssl.keystore.certificate.chain").is_some();
        let key = key.filter(|key| !is_replaced || matches!(key, Store::File(_)));
        let client_auth = settings.text(CLIENT_AUTH).unwrap_or_default();
        let identification = settings.raw("ssl.endpoint.identification.algorithm");
        Ok(Self {
            identity: chain.into_iter().chain(key).collect(),
            identity_password: settings.secret("ssl.keystore.password"),
            trust: store(
                settings,
                "ssl.truststore.certificates",
                "ssl.truststore.location",
            )?,
            trust_password: settings.secret("ssl.truststore.password"),
            key_password: settings.secret("ssl.key.password"),
            client_auth: match client_auth.to_ascii_lowercase().as_str() {
                "" | "none" => ClientAuth::None,
                "requested" => ClientAuth::Requested,
                "required" => ClientAuth::Required,
                other => {
                    let reason = format!("{other} is not one of none, requested and required");
                    return Err(conflict(CLIENT_AUTH, reason));
                }
            },
            protocols: settings.items("ssl.enabled.protocols"),
            cipher_suites: settings.items("ssl.cipher.suites"),
            allows_legacy: settings.flag("ssl.allow.legacy.certificates"),
            verifies_host: identification.is_none_or(|name| !name.trim().is_empty()),
            mapping_rules: settings
                .text("ssl.principal.mapping.rules")
                .unwrap_or_else(|| "DEFAULT".to_owned()),
        })
    }

    /// This configuration of `listener`, with the stores that `given` names.
    ///
    /// # Errors
    /// The listener could not work with them.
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

    /// Refuses what a server can't work with.
    pub(super) fn check_server(self, listener: &str) -> Result<Self, ConfigError> {
        if self.identity.is_empty() {
            return Err(conflict(
                "ssl.keystore.location",
                format!(
                    "the listener {listener} has TLS: name a PEM, PKCS12 or JKS file with its certificate and key"
                ),
            ));
        }
        // With the system's authorities, anybody could buy a certificate that logs in.
        if self.client_auth != ClientAuth::None && self.trust.is_none() {
            return Err(conflict(
                "ssl.truststore.location",
                format!(
                    "the listener {listener} asks for client certificates: name a file with the certificates that sign them"
                ),
            ));
        }
        Ok(self)
    }
}

/// The PEM text of one setting or the file of another, whichever is given under the more specific name.
fn store(
    settings: &Lookup<'_>,
    text_key: &'static str,
    file_key: &'static str,
) -> Result<Option<Store>, ConfigError> {
    let text = settings
        .secret(text_key)
        .map(|text| Store::Text(text_key, text));
    let file = settings.text(file_key).map(|path| Store::File(path.into()));
    if text.is_none() || file.is_none() {
        return Ok(text.or(file));
    }
    match settings.level(text_key).cmp(&settings.level(file_key)) {
        Ordering::Less => Ok(text),
        Ordering::Greater => Ok(file),
        Ordering::Equal => Err(conflict(
            file_key,
            format!("would have no effect beside {text_key}: remove one of them"),
        )),
    }
}
