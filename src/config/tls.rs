//! Kafka's `ssl.*` settings of one listener, or of a client. No file is read here.

use std::path::PathBuf;

use super::ConfigError;
use super::listener::conflict;
use super::security::{Lookup, Secret};

/// Where certificates or a key come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Store {
    /// PEM or PKCS12.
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
    /// Opens PKCS12 files and encrypted keys among `identity`.
    pub identity_password: Option<Secret>,
    /// Who signs the other side's certificate; `None` is the system's authorities.
    pub trust: Option<Store>,
    pub trust_password: Option<Secret>,
    /// Opens an encrypted PEM key.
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
                    format!("{kind} is not supported: use a PEM or PKCS12 file"),
                ));
            }
        }
        let file = |key| settings.text(key).map(|path| Store::File(path.into()));
        let text = |key| settings.secret(key).map(|text| Store::Text(key, text));
        let chain =
            text("ssl.keystore.certificate.chain").or_else(|| file("ssl.keystore.location"));
        let key = text("ssl.keystore.key").or_else(|| file("ssl.key.location"));
        let client_auth = settings.text(CLIENT_AUTH).unwrap_or_default();
        let identification = settings.raw("ssl.endpoint.identification.algorithm");
        Ok(Self {
            identity: chain.into_iter().chain(key).collect(),
            identity_password: settings.secret("ssl.keystore.password"),
            trust: text("ssl.truststore.certificates").or_else(|| file("ssl.truststore.location")),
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
            verifies_host: identification.is_none_or(|name| !name.trim().is_empty()),
            mapping_rules: settings
                .text("ssl.principal.mapping.rules")
                .unwrap_or_else(|| "DEFAULT".to_owned()),
        })
    }

    /// Refuses what a server can't work with.
    pub(super) fn check_server(self, listener: &str) -> Result<Self, ConfigError> {
        if self.identity.is_empty() {
            return Err(conflict(
                "ssl.keystore.location",
                format!(
                    "the listener {listener} has TLS: name a PEM or PKCS12 file with its certificate and key"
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
