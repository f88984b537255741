//! The credentials with which the brokers connect to a mirror's source.
//!
//! A secret is JSON that holds the certificates, the key and the password themselves, or references
//! to them. A broker follows a reference only through its [`Allowlist`]. Secrets are stored in the
//! metadata, so the fields keep their names and their order. docs/formats/mirror-login.md describes
//! them.

mod supply;

use std::collections::BTreeMap;

use ottla_config::Secret;
use ottla_config::security::sasl::{Mechanism, PasswordLogin, TokenLogin, TokenOrigin};
use ottla_config::security::tls::{ClientAuth, Store, TlsConfig};
use ottla_config::source::file;
use ottla_metadata::mirror::SourceSecret;
use ottla_security::SetupError;
use ottla_security::allowlist::Allowlist;
use ottla_security::client::Login;
use ottla_security::tls::ClientTls;
use serde::{Deserialize, Serialize};

use crate::Security;
use supply::BrokerSupply;

/// A secret is part of one metadata record. A trust store with all public authorities takes less
/// than half of this.
const BYTES_MAX: usize = 512 << 10;
const PLACES: &str = "${broker:...} can only be the whole value of a SASL password, a client \
    secret, sasl.oauthbearer.token, ssl.keystore.key, ssl.keystore.certificate.chain or \
    ssl.key.password";

/// Every secret begins with one of these texts. A node finds the replaced ones in its files by
/// them.
pub const BEGINNINGS: [&str; 2] = [r#"{"tls":null,"logins":["#, r#"{"tls":{"identity_pem":"#];

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    tls: Option<Encryption>,
    /// The preferred mechanism comes first.
    logins: Vec<Password>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<Token>,
    /// It comes last, where [`SourceSecret::is_version_2`] looks for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u8>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Value {
    Text(String),
    Reference { reference: String },
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Encryption {
    identity_pem: Option<String>,
    trust_pem: Option<String>,
    protocols: Vec<String>,
    cipher_suites: Vec<String>,
    verifies_host: bool,
    allows_legacy: bool,
    /// The chain and the key in place of `identity_pem`, if a reference is involved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    identity_parts: Vec<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_password: Option<Value>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Password {
    mechanism: String,
    user: String,
    text: Value,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Token {
    /// The client secret if there is an endpoint, and otherwise the token itself.
    secret: Value,
    endpoint: Option<Endpoint>,
    extensions: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Endpoint {
    url: String,
    client_id: String,
    scope: Option<String>,
    encodes_header: bool,
    tls: Encryption,
}

impl Value {
    fn text(&self) -> Result<Secret, String> {
        match self {
            Self::Text(text) => Ok(text.clone().into()),
            Self::Reference { .. } => Err(unreadable()),
        }
    }
}

impl Stored {
    /// Every value that may be a reference.
    fn values(&mut self) -> Vec<&mut Value> {
        let mut values: Vec<_> = self.logins.iter_mut().map(|it| &mut it.text).collect();
        values.extend(self.tls.iter_mut().flat_map(Encryption::values));
        if let Some(token) = &mut self.token {
            values.push(&mut token.secret);
            values.extend(token.endpoint.iter_mut().flat_map(|it| it.tls.values()));
        }
        values
    }

    fn needs_renewal(&mut self) -> bool {
        self.token.is_some()
            || self
                .values()
                .iter()
                .any(|it| matches!(it, Value::Reference { .. }))
    }

    /// How to connect, once the references are resolved and the token is there.
    fn security(&self, token: Option<Login>) -> Result<Security, String> {
        let config = self.tls.as_ref().map(Encryption::config).transpose()?;
        let tls = config
            .as_ref()
            .map(ClientTls::client)
            .transpose()
            .map_err(|error| error.to_string())?;
        let mut logins = Vec::from_iter(token);
        for password in &self.logins {
            logins.push(Login::Password(PasswordLogin {
                mechanism: mechanism(&password.mechanism)?,
                user: password.user.clone(),
                password: password.text.text()?,
            }));
        }
        Ok(Security::new(tls, logins))
    }
}

impl Encryption {
    fn values(&mut self) -> impl Iterator<Item = &mut Value> {
        self.identity_parts.iter_mut().chain(&mut self.key_password)
    }

    fn config(&self) -> Result<TlsConfig, String> {
        let whole = self.identity_pem.iter().map(|pem| Ok(pem.clone().into()));
        let parts = whole.chain(self.identity_parts.iter().map(Value::text));
        let identity = parts.map(|pem| Ok(Store::Text("the mirror's key store", pem?)));
        Ok(TlsConfig {
            identity: identity.collect::<Result<_, String>>()?,
            identity_password: None,
            trust: self
                .trust_pem
                .clone()
                .map(|pem| Store::Text("the mirror's trust store", pem.into())),
            trust_password: None,
            key_password: self.key_password.as_ref().map(Value::text).transpose()?,
            client_auth: ClientAuth::None,
            protocols: self.protocols.clone(),
            cipher_suites: self.cipher_suites.clone(),
            verifies_host: self.verifies_host,
            mapping_rules: String::new(),
            allows_legacy: self.allows_legacy,
        })
    }
}

/// The placeholders of a properties file that are left to the brokers. Any other text is taken
/// literally, whatever it looks like.
#[derive(Debug, Default)]
pub struct References(BTreeMap<String, String>);

impl References {
    /// Notes a placeholder if it is for the brokers, and returns whether it is.
    pub fn note(&mut self, placeholder: &str) -> bool {
        let inner = placeholder
            .strip_prefix("${broker:")
            .and_then(|it| it.strip_suffix('}'));
        self.0
            .extend(inner.map(|it| (placeholder.to_owned(), it.to_owned())));
        inner.is_some()
    }

    /// Reads the stores that the settings name on this machine, and packs them with the logins.
    pub fn secret(
        &self,
        tls: Option<TlsConfig>,
        logins: Vec<PasswordLogin>,
        token: Option<TokenLogin>,
    ) -> Result<SourceSecret, String> {
        if tls.is_none() && logins.is_empty() && token.is_none() {
            return Ok(SourceSecret::default());
        }
        let password = |login: PasswordLogin| Password {
            mechanism: login.mechanism.name().to_owned(),
            user: login.user,
            text: self.value(&login.password),
        };
        let failed = |error: SetupError| {
            if self.0.is_empty() {
                error.to_string()
            } else {
                format!("{error}; note that {PLACES}")
            }
        };
        let mut stored = Stored {
            tls: tls
                .map(|it| self.encryption(it))
                .transpose()
                .map_err(failed)?,
            logins: logins.into_iter().map(password).collect(),
            token: token.map(|it| self.token(it)).transpose().map_err(failed)?,
            version: None,
        };
        stored.version = stored.needs_renewal().then_some(2);
        let json = serde_json::to_string(&stored).map_err(|error| error.to_string())?;
        if self.0.keys().any(|placeholder| json.contains(placeholder)) {
            return Err(PLACES.to_owned());
        }
        check_size(&json)?;
        Ok(SourceSecret(json))
    }

    fn find(&self, text: &Secret) -> Option<String> {
        self.0.get(text.expose().trim()).cloned()
    }

    fn value(&self, text: &Secret) -> Value {
        match self.find(text) {
            Some(reference) => Value::Reference { reference },
            None => Value::Text(text.expose().to_owned()),
        }
    }

    fn encryption(&self, mut config: TlsConfig) -> Result<Encryption, SetupError> {
        let is_reference =
            |store: &Store| matches!(store, Store::Text(_, text) if self.find(text).is_some());
        let mut identity_parts = Vec::new();
        let mut key_password = None;
        if config.identity.iter().any(is_reference)
            || config.key_password.iter().any(|it| self.find(it).is_some())
        {
            key_password = config.key_password.take().map(|it| self.value(&it));
            for store in config.identity.drain(..) {
                identity_parts.push(match store {
                    Store::Text(_, text) => self.value(&text),
                    Store::File(path) => Value::Text(file::read_text(&path)?),
                });
            }
        }
        let tls = ClientTls::client(&config)?;
        Ok(Encryption {
            identity_pem: tls.identity_as_pem()?.map(|pem| pem.expose().to_owned()),
            trust_pem: tls.trust_as_pem()?,
            protocols: config.protocols,
            cipher_suites: config.cipher_suites,
            verifies_host: config.verifies_host,
            allows_legacy: config.allows_legacy,
            identity_parts,
            key_password,
        })
    }

    fn token(&self, login: TokenLogin) -> Result<Token, SetupError> {
        let (secret, endpoint) = match login.origin {
            TokenOrigin::Given(token) => (self.value(&token), None),
            TokenOrigin::File(path) => {
                let reference = format!("file:{path}");
                (Value::Reference { reference }, None)
            }
            TokenOrigin::Endpoint(client) => {
                let endpoint = Endpoint {
                    url: client.url,
                    client_id: client.id,
                    scope: client.scope,
                    encodes_header: client.encodes_header,
                    tls: self.encryption(client.tls)?,
                };
                (self.value(&client.secret), Some(endpoint))
            }
        };
        Ok(Token {
            secret,
            endpoint,
            extensions: login.extensions,
        })
    }
}

/// The SASL mechanism of this name, if a mirror can use it with a password.
pub fn mechanism(name: &str) -> Result<Mechanism, String> {
    match Mechanism::parse(name) {
        Some(known @ (Mechanism::Plain | Mechanism::Scram(_))) => Ok(known),
        _ => Err(format!(
            "a mirror cannot log in with {name}: use SCRAM-SHA-512, SCRAM-SHA-256, PLAIN, OAUTHBEARER or a client certificate"
        )),
    }
}

/// How to connect with a secret. The empty secret stands for plaintext without a login.
pub fn security(secret: &SourceSecret, allowlist: Allowlist) -> Result<Security, String> {
    if secret.0.is_empty() {
        return Ok(Security::default());
    }
    check_size(&secret.0)?;
    // The parser's message could quote a password.
    let mut stored: Stored = serde_json::from_str(&secret.0).map_err(|_| unreadable())?;
    match (secret.is_version_2(), stored.needs_renewal()) {
        (true, _) => Ok(Security::renewed(None, BrokerSupply { stored, allowlist })),
        (false, false) => stored.security(None),
        (false, true) => Err(unreadable()),
    }
}

fn unreadable() -> String {
    "the credentials for the source cannot be read: give them again with --source-config".to_owned()
}

fn check_size(json: &str) -> Result<(), String> {
    if json.len() > BYTES_MAX {
        return Err(format!(
            "the credentials for the source take {} bytes, and the limit is {BYTES_MAX}: use a \
             trust store with only the source's authorities",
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
        let Some(Login::Password(login)) = security(&stored, Allowlist::default())
            .unwrap()
            .login()
            .cloned()
        else {
            panic!("the secret has a password");
        };
        assert_eq!((login.user.as_str(), login.password.expose()), ("u", "p"));
        assert_eq!(
            References::default()
                .secret(None, vec![login], None)
                .unwrap(),
            stored
        );
    }

    #[test]
    fn the_error_about_a_malformed_secret_does_not_quote_it() {
        let error = security(
            &SourceSecret(r#"{"logins":"hunter2"}"#.to_owned()),
            Allowlist::default(),
        )
        .unwrap_err();
        assert!(!error.contains("hunter2"), "{error}");
    }
}
