//! The certificate authorities of a client that has no trust store.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use ottla_config::security::tls::Store;
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use rustls_native_certs::{load_certs_from_paths, load_native_certs};

use crate::SetupError;
use crate::trust::{self, ServerTrust};

/// What was wrong with the system's authorities. The error about an unknown issuer repeats it.
pub(super) static PROBLEM: OnceLock<String> = OnceLock::new();

/// As in OpenSSL, the system's directory counts beside `SSL_CERT_FILE`, unless `SSL_CERT_DIR`
/// replaces it.
pub(super) fn of_system() -> Vec<CertificateDer<'static>> {
    let mut all = load_native_certs().certs;
    if let Some(file) = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from) {
        if load_certs_from_paths(Some(&file), None).certs.is_empty() {
            PROBLEM.get_or_init(|| {
                let problem = format!(
                    "SSL_CERT_FILE names {}, which cannot be read or holds no PEM certificate",
                    file.display()
                );
                tracing::warn!("{problem}");
                problem
            });
        }
        if std::env::var_os("SSL_CERT_DIR").is_none() {
            let directories = openssl_probe::candidate_cert_dirs();
            all.extend(directories.flat_map(|it| load_certs_from_paths(None, Some(it)).certs));
        }
    }
    if all.is_empty() {
        PROBLEM.get_or_init(|| "this system has no certificate authorities: install ca-certificates, or set SSL_CERT_FILE".to_owned());
    }
    all
}

/// The configuration of a client without a certificate, which trusts the certificates in `stores`
/// and optionally the system's.
///
/// # Errors
/// A store cannot be read, or holds no certificate.
pub fn client_trusting(
    stores: &[Store],
    trusts_system: bool,
    allows_legacy: bool,
) -> Result<ClientConfig, SetupError> {
    let mut all = if trusts_system {
        of_system()
    } else {
        Vec::new()
    };
    for store in stores {
        all.extend(super::certificates_in(store, &super::read(store)?, None)?);
    }
    let trust = ServerTrust::new(all, true).allowing_legacy(allows_legacy);
    let mut client = ClientConfig::builder_with_provider(trust::provider().into())
        .with_safe_default_protocol_versions()
        .map_err(|_| SetupError::NoCipherSuite)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trust))
        .with_no_client_auth();
    client.resumption = rustls::client::Resumption::disabled();
    Ok(client)
}
