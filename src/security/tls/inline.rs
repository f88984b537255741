//! Converts a client's stores to PEM text, so that another machine can use them without the files
//! and their passwords.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ottla_config::Secret;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{ClientTls, identity_contents, trusted};
use crate::SetupError;

impl ClientTls {
    /// The client's certificate chain and its unencrypted key, if it has them.
    ///
    /// # Errors
    /// A store does not hold what it should.
    pub fn identity_as_pem(&self) -> Result<Option<Secret>, SetupError> {
        let loaded = self.loaded.load();
        let contents = identity_contents(&loaded.config, &loaded.stored)?;
        Ok(contents.key.as_ref().map(|key| {
            let label = match key {
                PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
                PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
                _ => "PRIVATE KEY",
            };
            Secret::from(
                [
                    certificates(&contents.certificates),
                    section(label, key.secret_der()),
                ]
                .concat(),
            )
        }))
    }

    /// The certificates of the trust store, or `None` if the client trusts the system's
    /// authorities.
    ///
    /// # Errors
    /// The store does not hold what it should.
    pub fn trust_as_pem(&self) -> Result<Option<String>, SetupError> {
        let loaded = self.loaded.load();
        if loaded.config.trust.is_none() {
            return Ok(None);
        }
        Ok(Some(certificates(&trusted(
            &loaded.config,
            &loaded.stored,
        )?)))
    }
}

fn certificates(all: &[CertificateDer<'_>]) -> String {
    all.iter().map(|der| section("CERTIFICATE", der)).collect()
}

fn section(label: &str, der: &[u8]) -> String {
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        BASE64.encode(der)
    )
}
