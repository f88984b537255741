//! Certificates and private keys out of PEM, PKCS12, JKS and DER. The content says which of them it
//! is: `keytool` writes PKCS12 whatever the file is called.

mod encrypted;
mod java;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ottla_config::Secret;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::files;

const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

/// What stores hold.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) key: Option<PrivateKeyDer<'static>>,
}

/// What a store is read for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose<'a> {
    /// A key and its chain.
    Identity {
        store_password: Option<&'a Secret>,
        key_password: Option<&'a Secret>,
    },
    /// Every certificate; keys are left alone.
    Trust { password: Option<&'a Secret> },
}

impl Contents {
    /// Adds what one store holds. The error completes a sentence that begins with the store's name.
    pub(super) fn add(&mut self, bytes: &[u8], purpose: Purpose<'_>) -> Result<(), String> {
        if bytes.starts_with(&java::MAGIC) {
            return java::add(self, bytes, purpose);
        }
        if bytes.starts_with(&JCEKS_MAGIC) {
            return Err(
                "is a JCEKS store: convert it with `keytool -importkeystore -srckeystore FILE \
                 -srcstoretype jceks -destkeystore FILE.p12 -deststoretype pkcs12`"
                    .to_owned(),
            );
        }
        if let Some(text) = files::text(bytes) {
            return self.add_pem(&text, purpose);
        }
        if x509_parser::parse_x509_certificate(bytes).is_ok() {
            self.certificates.push(bytes.to_vec().into());
            return Ok(());
        }
        self.add_pkcs12(bytes, purpose)
    }

    /// Line ends do not matter: in a properties file or a variable, PEM stands on one line.
    fn add_pem(&mut self, text: &str, purpose: Purpose<'_>) -> Result<(), String> {
        if !text.contains("-----BEGIN ") {
            return Err("is neither PEM nor PKCS12 nor JKS".to_owned());
        }
        for section in text.split("-----BEGIN ").skip(1) {
            let parts = section
                .split_once("-----")
                .and_then(|(label, rest)| Some((label, rest.split_once("-----END ")?.0)));
            let (label, body) = parts.ok_or("ends in the middle of a PEM section")?;
            let der = || {
                let body: String = body.replace("\\n", "").split_whitespace().collect();
                BASE64
                    .decode(body)
                    .map_err(|_| format!("has a damaged section {label}"))
            };
            if label == "CERTIFICATE" {
                self.certificates.push(der()?.into());
            } else if let Purpose::Identity {
                store_password,
                key_password,
            } = purpose
                && label.ends_with("PRIVATE KEY")
            {
                if body.contains("Proc-Type:") {
                    return Err("has a key in OpenSSL's old encrypted form: convert it with `openssl pkcs8 -topk8`".to_owned());
                }
                self.key = Some(match label {
                    "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der()?.into()),
                    "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der()?.into()),
                    "ENCRYPTED PRIVATE KEY" => {
                        encrypted::open(&der()?, key_password.or(store_password))?
                    }
                    _ => PrivateKeyDer::Pkcs8(der()?.into()),
                });
            }
        }
        Ok(())
    }

    fn add_pkcs12(&mut self, bytes: &[u8], purpose: Purpose<'_>) -> Result<(), String> {
        let (password, setting, policy) = match purpose {
            Purpose::Identity {
                store_password,
                key_password,
            } => (
                store_password.or(key_password),
                "ssl.keystore.password",
                Pkcs12ImportPolicy::Strict,
            ),
            // OpenSSL does not mark certificates as trusted, as Java does.
            Purpose::Trust { password } => {
                (password, "ssl.truststore.password", Pkcs12ImportPolicy::Raw)
            }
        };
        let store = KeyStore::from_pkcs12(bytes, password.map_or("", Secret::expose), policy)
            .map_err(|error| format!("cannot be opened as PKCS12 ({error}): check {setting}"))?;
        let der = |certificate: &p12_keystore::Certificate| {
            CertificateDer::from(certificate.as_der().to_vec())
        };
        match purpose {
            Purpose::Identity { .. } => {
                let (_, chain) = store
                    .private_key_chain()
                    .ok_or("has no private key with a certificate")?;
                self.key = Some(PrivateKeyDer::Pkcs8(chain.key().as_der().to_vec().into()));
                self.certificates.extend(chain.certs().iter().map(der));
            }
            Purpose::Trust { .. } => {
                self.certificates
                    .extend(store.entries().filter_map(|(_, entry)| match entry {
                        KeyStoreEntry::Certificate(certificate) => Some(der(certificate)),
                        KeyStoreEntry::PrivateKeyChain(_) | KeyStoreEntry::Secret(_) => None,
                    }));
            }
        }
        Ok(())
    }
}
