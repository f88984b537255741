//! The TLS stores and the password with which the brokers connect to a mirror's source.
//!
//! A secret is JSON that holds the certificates and the key themselves. It has no place for a path, so whoever creates a mirror
//! cannot make a broker read a file. Secrets are stored in the metadata, so the fields keep their names.

use ottla_config::sasl::{Mechanism, PasswordLogin};
use ottla_config::tls::{ClientAuth, Store, TlsConfig};
use ottla_metadata::mirror::SourceSecret;
use ottla_security::SetupError;
use ottla_security::client::Login;
use ottla_security::tls::ClientTls;
use serde::{Deserialize, Serialize};

use crate::Security;

/// A secret is part of one metadata record. A trust store with all public authorities takes less than half of this.
const BYTES_MAX: usize = 512 << 10;

/// Every secret begins with one of these texts. A node finds the replaced ones in its files by them.
pub const BEGINNINGS: [&str; 2] = [r#"{"tls":null,"logins":["#, r#"{"tls":{"identity_pem":"#];

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    tls: Option<Encryption>,
    /// The preferred mechanism comes first.
    logins: Vec<Password>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Encryption {
    identity_pem: Option<String>,
    trust_pem: Option<String>,
    protocols: Vec<String>,
    cipher_suites: Vec<String>,
    verifies_host: bool,
    allows_legacy: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Password {
    mechanism: String,
    user: String,
    text: String,
}

impl Encryption {
    fn read(config: TlsConfig) -> Result<Self, SetupError> {
        let tls = ClientTls::client(&config)?;
        Ok(Self {
            identity_pem: tls.identity_as_pem()?.map(|pem| pem.expose().to_owned()),
            trust_pem: tls.trust_as_pem()?,
            protocols: config.protocols,
            cipher_suites: config.cipher_suites,
            verifies_host: config.verifies_host,
            allows_legacy: config.allows_legacy,
        })
    }

    fn into_config(self) -> TlsConfig {
        let identity = self
            .identity_pem
            .map(|pem| Store::Text("the mirror's key store", pem.into()));
        TlsConfig {
            identity: identity.into_iter().collect(),
            identity_password: None,
            trust: self
                .trust_pem
                .map(|pem| Store::Text("the mirror's trust store", pem.into())),
            trust_password: None,
            key_password: None,
            client_auth: ClientAuth::None,
            protocols: self.protocols,
            cipher_suites: self.cipher_suites,
            verifies_host: self.verifies_host,
            mapping_rules: String::new(),
            allows_legacy: self.allows_legacy,
        }
    }
}

/// The SASL mechanism of this name, if a mirror can use it.
pub fn mechanism(name: &str) -> Result<Mechanism, String> {
    match Mechanism::parse(name) {
        Some(known @ (Mechanism::Plain | Mechanism::Scram(_))) => Ok(known),
        _ => Err(format!(
            "a mirror cannot log in with {name}: use SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or a client certificate"
        )),
    }
}

/// Reads the stores that `tls` names on this machine, and packs them with the logins.
pub fn secret(tls: Option<TlsConfig>, logins: Vec<PasswordLogin>) -> Result<SourceSecret, String> {
    if tls.is_none() && logins.is_empty() {
        return Ok(SourceSecret::default());
    }
    let password = |login: PasswordLogin| Password {
        mechanism: login.mechanism.name().to_owned(),
        user: login.user,
        text: login.password.expose().to_owned(),
    };
    let stored = Stored {
        tls: tls
            .map(Encryption::read)
            .transpose()
            .map_err(|error| error.to_string())?,
        logins: logins.into_iter().map(password).collect(),
    };
    let json = serde_json::to_string(&stored).map_err(|error| error.to_string())?;
    check_size(&json)?;
    Ok(SourceSecret(json))
}

/// How to connect with a secret. The empty secret stands for plaintext without a login.
pub fn security(secret: &SourceSecret) -> Result<Security, String> {
    if secret.0.is_empty() {
        return Ok(Security::default());
    }
    check_size(&secret.0)?;
    // The parser's message could quote a password.
    let stored: Stored = serde_json::from_str(&secret.0).map_err(|_| {
        "the credentials for the source cannot be read: give them again with --source-config"
            .to_owned()
    })?;
    let tls = stored.tls.map(|tls| ClientTls::client(&tls.into_config()));
    let tls = tls.transpose().map_err(|error| error.to_string())?;
    let mut logins = Vec::new();
    for password in stored.logins {
        logins.push(Login::Password(PasswordLogin {
            mechanism: mechanism(&password.mechanism)?,
            user: password.user,
            password: password.text.into(),
        }));
    }
    Ok(Security::new(tls, logins))
}

fn check_size(json: &str) -> Result<(), String> {
    if json.len() > BYTES_MAX {
        return Err(format!(
            "the credentials for the source take {} bytes, and the limit is {BYTES_MAX}: use a trust store with only the source's authorities",
            json.len()
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_secret_gives_its_login() {
        let stored = r#"{"tls":null,"logins":[{"mechanism":"PLAIN","user":"u","text":"p"}]}"#;
        let stored = SourceSecret(stored.to_owned());
        let Some(Login::Password(login)) = security(&stored).unwrap().login().cloned() else {
            panic!("the secret has a password");
        };
        assert_eq!((login.user.as_str(), login.password.expose()), ("u", "p"));
        assert_eq!(secret(None, vec![login]).unwrap(), stored);
    }

    #[test]
    fn the_error_about_a_malformed_secret_does_not_quote_it() {
        let error = security(&SourceSecret(r#"{"logins":"hunter2"}"#.to_owned())).unwrap_err();
        assert!(!error.contains("hunter2"), "{error}");
    }
}
