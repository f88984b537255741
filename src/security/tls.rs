//! rustls's configurations out of a listener's or a client's stores, made anew when the files change.
//!
//! - New files count for new connections; open ones go on.
//! - Files that don't work (a new certificate whose key is not there yet) leave the last good ones in use.
//! - Sessions are not resumed: every connection shows a certificate that is valid and trusted now.

pub mod handshake;
mod keys;
pub mod records;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_config::tls::{ClientAuth, Store, TlsConfig};
use ottla_telemetry::clock;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};

use super::keystore::{Contents, Purpose};
use super::trust::{self, ClientTrust, ServerTrust};
use super::{SetupError, files};

/// How often the files are compared with what was loaded.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The bytes of the stores: those of the identity, and that of the trusted certificates.
#[derive(Clone, PartialEq, Eq)]
struct Stored {
    identity: Vec<Vec<u8>>,
    trust: Option<Vec<u8>>,
}

impl Stored {
    fn read(config: &TlsConfig) -> Result<Self, SetupError> {
        let read = |store: &Store| match store {
            Store::File(path) => files::read(path),
            Store::Text(_, text) => Ok(text.expose().as_bytes().to_vec()),
        };
        Ok(Self {
            identity: config.identity.iter().map(read).collect::<Result<_, _>>()?,
            trust: config.trust.as_ref().map(read).transpose()?,
        })
    }
}

/// What is done about an own certificate that has expired.
#[derive(Clone, Copy)]
enum Expired {
    /// At the start: the node's other listeners are still of use.
    Warn,
    /// In place of one that is in use.
    Refuse,
}

type Build<T> = fn(&TlsConfig, &Stored, Expired) -> Result<T, SetupError>;

/// A configuration of rustls, and where it came from.
pub struct Tls<T> {
    config: TlsConfig,
    build: Build<T>,
    first: Stored,
    current: ArcSwap<T>,
}

pub type ServerTls = Tls<ServerConfig>;
pub type ClientTls = Tls<ClientConfig>;

impl<T> std::fmt::Debug for Tls<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}

impl ServerTls {
    /// # Errors
    /// A store can't be read, or does not hold what it should.
    pub fn server(config: &TlsConfig) -> Result<Arc<Self>, SetupError> {
        Self::load(config, server)
    }
}

impl ClientTls {
    /// # Errors
    /// As [`ServerTls::server`].
    pub fn client(config: &TlsConfig) -> Result<Arc<Self>, SetupError> {
        Self::load(config, client)
    }
}

impl<T> Tls<T> {
    fn load(config: &TlsConfig, build: Build<T>) -> Result<Arc<Self>, SetupError> {
        let first = Stored::read(config)?;
        Ok(Arc::new(Self {
            current: ArcSwap::from_pointee(build(config, &first, Expired::Warn)?),
            config: config.clone(),
            build,
            first,
        }))
    }

    /// For the next connection.
    pub fn current(&self) -> Arc<T> {
        self.current.load_full()
    }

    /// Follows the files for ever. Contents are compared, so it does not matter how a file is replaced. `role` is for the log.
    pub(super) async fn follow(self: Arc<Self>, role: String) {
        let mut seen = Some(self.first.clone());
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let stored = Stored::read(&self.config);
            if stored.as_ref().ok() == seen.as_ref() {
                continue;
            }
            seen = stored.as_ref().ok().cloned();
            match stored.and_then(|stored| (self.build)(&self.config, &stored, Expired::Refuse)) {
                Ok(built) => {
                    self.current.store(Arc::new(built));
                    tracing::info!("{role}: new certificates are in use");
                }
                Err(error) => {
                    tracing::warn!("{role}: the previous certificates stay in use: {error}");
                }
            }
        }
    }
}

fn server(
    config: &TlsConfig,
    stored: &Stored,
    expired: Expired,
) -> Result<ServerConfig, SetupError> {
    let provider = provider(config)?;
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions(config))
        .map_err(|_| SetupError::NoCipherSuite)?;
    let builder = if config.client_auth == ClientAuth::None {
        builder.with_no_client_auth()
    } else {
        let trust = ClientTrust::new(
            trusted(config, stored)?,
            config.client_auth == ClientAuth::Required,
        );
        builder.with_client_cert_verifier(Arc::new(trust))
    };
    let mut server = builder.with_cert_resolver(identity(config, stored, &provider, expired)?);
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    server.enable_secret_extraction = true;
    Ok(server)
}

fn client(
    config: &TlsConfig,
    stored: &Stored,
    expired: Expired,
) -> Result<ClientConfig, SetupError> {
    let provider = provider(config)?;
    let trust = ServerTrust::new(trusted(config, stored)?, config.verifies_host);
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions(config))
        .map_err(|_| SetupError::NoCipherSuite)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trust));
    let mut client = if config.identity.is_empty() {
        builder.with_no_client_auth()
    } else {
        builder.with_client_cert_resolver(identity(config, stored, &provider, expired)?)
    };
    client.resumption = rustls::client::Resumption::disabled();
    client.enable_secret_extraction = true;
    Ok(client)
}

/// With those of the configured cipher suites that rustls has: lists written for Java also name older ones.
fn provider(config: &TlsConfig) -> Result<Arc<CryptoProvider>, SetupError> {
    let mut provider = trust::provider();
    provider.cipher_suites.retain(|suite| {
        let name = suite
            .suite()
            .as_str()
            .unwrap_or_default()
            .replace("TLS13_", "TLS_");
        config.cipher_suites.is_empty() || config.cipher_suites.contains(&name)
    });
    if provider.cipher_suites.is_empty() {
        return Err(SetupError::NoCipherSuite);
    }
    Ok(Arc::new(provider))
}

fn versions(config: &TlsConfig) -> Vec<&'static SupportedProtocolVersion> {
    let all = [
        ("TLSv1.3", &rustls::version::TLS13),
        ("TLSv1.2", &rustls::version::TLS12),
    ];
    let is_enabled =
        |name: &str| config.protocols.is_empty() || config.protocols.iter().any(|one| one == name);
    let enabled = all.into_iter().filter(|(name, _)| is_enabled(name));
    enabled.map(|(_, version)| version).collect()
}

fn identity(
    config: &TlsConfig,
    stored: &Stored,
    provider: &CryptoProvider,
    expired: Expired,
) -> Result<Arc<SingleCertAndKey>, SetupError> {
    let purpose = Purpose::Identity {
        store_password: config.identity_password.as_ref(),
        key_password: config.key_password.as_ref(),
    };
    let mut contents = Contents::default();
    for (store, bytes) in config.identity.iter().zip(&stored.identity) {
        contents
            .add(bytes, purpose)
            .map_err(|problem| SetupError::content(store, problem))?;
    }
    let stores: Vec<String> = config.identity.iter().map(ToString::to_string).collect();
    let problem = |problem: &str| SetupError::content(stores.join(" with "), problem);
    let key = contents.key.ok_or_else(|| {
        problem("has no private key: append it, or name its file in ssl.key.location")
    })?;
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|_| problem("has a key of an unsupported kind: use RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519"))?;
    let own = contents
        .certificates
        .first()
        .ok_or_else(|| problem("has no certificate"))?;
    let (_, own) = x509_parser::parse_x509_certificate(own)
        .map_err(|_| problem("has a damaged certificate"))?;
    // Not by rustls, which reads certificates of version 3 only. Clients accept older ones.
    if key
        .public_key()
        .is_some_and(|public| public.as_ref() != own.public_key().raw)
    {
        return Err(problem(
            "has a key that does not belong to its first certificate",
        ));
    }
    let end = own.validity().not_after;
    if end.timestamp() < clock::wall().as_millis() / 1000 {
        let error = problem(&format!("has a certificate that expired on {end}"));
        match expired {
            Expired::Warn => tracing::warn!("{error}"),
            Expired::Refuse => return Err(error),
        }
    }
    Ok(Arc::new(
        CertifiedKey::new(contents.certificates, key).into(),
    ))
}

/// The certificates of the trust store, or the system's if there is none.
fn trusted(
    config: &TlsConfig,
    stored: &Stored,
) -> Result<Vec<CertificateDer<'static>>, SetupError> {
    let Some((store, bytes)) = config.trust.as_ref().zip(stored.trust.as_ref()) else {
        return Ok(rustls_native_certs::load_native_certs().certs);
    };
    let mut contents = Contents::default();
    let password = config.trust_password.as_ref();
    contents
        .add(bytes, Purpose::Trust { password })
        .map_err(|problem| SetupError::content(store, problem))?;
    if contents.certificates.is_empty() {
        return Err(SetupError::content(store, "has no certificate"));
    }
    Ok(contents.certificates)
}

/// Why a handshake failed, with the way out where rustls's words do not give it.
pub fn explain(error: &std::io::Error) -> String {
    const HINTS: [(&str, &str); 9] = [
        (
            "UnknownIssuer",
            "the certificate is not signed by an authority in the trust store",
        ),
        (
            "BadSignature",
            "the certificate is not signed by an authority in the trust store",
        ),
        (
            "UnsupportedCertVersion",
            "the certificate is of X.509 version 1; issue it with an extension such as subjectAltName",
        ),
        (
            "CaUsedAsEndEntity",
            "the certificate is an authority's, and not itself in the trust store",
        ),
        (
            "not valid for name",
            "the certificate's subjectAltName must name the host",
        ),
        ("InvalidContentType", "the other side does not speak TLS"),
        (
            "SignatureAlgorithmsExtensionRequired",
            "the other side offers only TLS 1.1 or older",
        ),
        (
            "alert: UnknownCA",
            "the other side does not trust the certificate that it was shown",
        ),
        (
            "alert: CertificateUnknown",
            "the other side does not accept the certificate that it was shown",
        ),
    ];
    let text = error.to_string();
    match HINTS.iter().find(|(sign, _)| text.contains(sign)) {
        Some((_, hint)) => format!("{hint} ({text})"),
        None => text,
    }
}

#[cfg(test)]
mod tests;
