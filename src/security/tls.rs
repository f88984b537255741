//! rustls's configurations out of a listener's or a client's stores, made anew when the files
//! change.
//!
//! - New files count for new connections; open ones go on.
//! - Files that don't work (a new certificate whose key is not there yet) leave the last good ones
//!   in use.
//! - Sessions are not resumed: every connection shows a certificate that is valid and trusted now.

mod authorities;
mod failure;
mod inline;
pub(crate) mod refused;
pub(crate) mod replacement;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use ottla_config::Secret;
use ottla_config::security::tls::{ClientAuth, Store, TlsConfig};
use ottla_platform::sync::Mutex;
use ottla_telemetry::clock;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};

use super::keystore::{Contents, Purpose};
use super::trust::{self, ClientTrust, ServerTrust};
use super::{SetupError, files};

pub use self::failure::{Cause, Failure, explain};
pub use authorities::client_trusting;
pub use refused::naming_refused_certificate;

/// The bytes of the stores: those of the identity, and that of the trusted certificates.
#[derive(Clone, PartialEq, Eq)]
struct StoreBytes {
    identity: Vec<Vec<u8>>,
    trust: Option<Vec<u8>>,
}

fn read(store: &Store) -> Result<Vec<u8>, SetupError> {
    match store {
        Store::File(path) => files::read(path),
        Store::Text(_, text) => Ok(text.expose().as_bytes().to_vec()),
    }
}

impl StoreBytes {
    fn read(config: &TlsConfig) -> Result<Self, SetupError> {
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

type Build<T> = fn(&TlsConfig, &StoreBytes, Option<CertifiedKey>) -> Result<T, SetupError>;

/// A configuration of rustls, and where it came from.
struct Loaded<T> {
    config: TlsConfig,
    stored: StoreBytes,
    /// This side's certificates, its own first.
    chain: Vec<CertificateDer<'static>>,
    rustls: Arc<T>,
}

impl<T> Loaded<T> {
    fn build(
        build: Build<T>,
        config: TlsConfig,
        stored: StoreBytes,
        expired: Expired,
    ) -> Result<Self, SetupError> {
        let has_identity = !config.identity.is_empty();
        let own = has_identity
            .then(|| identity(&config, &stored, expired))
            .transpose()?;
        Ok(Self {
            chain: own.iter().flat_map(|own| own.cert.clone()).collect(),
            rustls: Arc::new(build(&config, &stored, own)?),
            config,
            stored,
        })
    }

    /// The validity of that certificate of the chain which expires first, in seconds since 1970.
    /// Among equals it is the oldest, so that a renewal does not hide the end of its authority.
    fn validity(&self) -> Option<Range<i64>> {
        let certificates = self.chain.iter().filter_map(trust::parsed);
        certificates
            .map(|it| it.validity().not_before.timestamp()..it.validity().not_after.timestamp())
            .min_by_key(|it| (it.end, it.start))
    }

    fn has_expired(&self) -> bool {
        self.validity()
            .is_some_and(|it| it.end < now().as_secs().cast_signed())
    }
}

/// The configuration of one side of TLS connections, which follows its files.
pub struct Tls<T> {
    build: Build<T>,
    loaded: ArcSwap<Loaded<T>>,
    /// What the last refresh found, even if it did not work. The stores are `None` if they could
    /// not be read.
    seen: Mutex<(TlsConfig, Option<StoreBytes>)>,
    failure: ArcSwapOption<String>,
}

pub type ServerTls = Tls<ServerConfig>;
pub type ClientTls = Tls<ClientConfig>;

impl<T> std::fmt::Debug for Tls<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls")
            .field("config", &self.loaded.load().config)
            .finish_non_exhaustive()
    }
}

impl ServerTls {
    /// # Errors
    /// A store can't be read, or does not hold what it should.
    pub fn server(config: &TlsConfig) -> Result<Arc<Self>, SetupError> {
        Self::load(config, server)
    }

    /// Checks a client's certificates, its own first, as this listener does in a handshake.
    pub(super) fn check_client(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        let (own, chain) = chain
            .split_first()
            .ok_or(rustls::Error::NoCertificatesPresented)?;
        let loaded = self.loaded.load();
        let trust = client_trust(&loaded.config, &loaded.stored);
        let trust = trust.map_err(|error| rustls::Error::General(error.to_string()))?;
        trust.check(own, chain, now())
    }

    /// Whether the listener would refuse its own certificate from another node, because that is for
    /// servers only.
    pub(super) fn is_for_servers_only(&self) -> bool {
        use rustls::CertificateError::{InvalidPurpose, InvalidPurposeContext};
        matches!(
            self.check_client(&self.loaded.load().chain),
            Err(rustls::Error::InvalidCertificate(
                InvalidPurpose | InvalidPurposeContext { .. }
            ))
        )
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
        let stored = StoreBytes::read(config)?;
        let seen = Mutex::new((config.clone(), Some(stored.clone())));
        let loaded = Loaded::build(build, config.clone(), stored, Expired::Warn)?;
        let loaded = ArcSwap::from_pointee(loaded);
        Ok(Arc::new(Self {
            build,
            loaded,
            seen,
            failure: ArcSwapOption::empty(),
        }))
    }

    /// For the next connection.
    pub fn current(&self) -> Arc<T> {
        self.loaded.load().rustls.clone()
    }

    /// See [`Loaded::validity`].
    pub(super) fn validity(&self) -> Option<Range<i64>> {
        self.loaded.load().validity()
    }

    /// Why the stores that the last refresh found are not in use.
    pub(super) fn failure(&self) -> Option<Arc<String>> {
        self.failure.load_full()
    }

    /// Loads the stores again if they have changed, or if `config` names others. Contents are
    /// compared, so it does not matter how a file is replaced. `role` is for the log.
    pub(super) fn refresh(&self, config: Option<&TlsConfig>, role: &str) {
        let mut seen = self.seen.lock();
        let config = config.unwrap_or(&seen.0).clone();
        let stored = StoreBytes::read(&config);
        if config == seen.0 && stored.as_ref().ok() == seen.1.as_ref() {
            return;
        }
        *seen = (config.clone(), stored.as_ref().ok().cloned());
        let loaded = stored.and_then(|stored| {
            let is_same = stored.identity == self.loaded.load().stored.identity;
            let expired = if is_same {
                Expired::Warn
            } else {
                Expired::Refuse
            };
            Loaded::build(self.build, config, stored, expired)
        });
        let failure = loaded.as_ref().err().map(ToString::to_string);
        self.failure.store(failure.map(Arc::new));
        match loaded {
            Ok(loaded) => {
                self.loaded.store(Arc::new(loaded));
                tracing::info!("{role}: new certificates are in use");
            }
            Err(error) => tracing::warn!(
                "{role}: reloading failed, so the previous certificates stay in use: {error}"
            ),
        }
    }
}

pub(super) fn now() -> UnixTime {
    let millis = clock::wall().as_millis().max(0).unsigned_abs();
    UnixTime::since_unix_epoch(Duration::from_millis(millis))
}

fn client_trust(config: &TlsConfig, stored: &StoreBytes) -> Result<ClientTrust, SetupError> {
    let is_mandatory = config.client_auth == ClientAuth::Required;
    let trust = ClientTrust::new(trusted(config, stored)?, is_mandatory);
    Ok(trust.allowing_legacy(config.allows_legacy))
}

fn server(
    config: &TlsConfig,
    stored: &StoreBytes,
    own: Option<CertifiedKey>,
) -> Result<ServerConfig, SetupError> {
    let own = own.ok_or_else(|| SetupError::content("ssl.keystore.location", "is not set"))?;
    let builder = ServerConfig::builder_with_provider(provider(config)?)
        .with_protocol_versions(&versions(config))
        .map_err(|_| SetupError::NoCipherSuite)?;
    let builder = if config.client_auth == ClientAuth::None {
        builder.with_no_client_auth()
    } else {
        builder.with_client_cert_verifier(Arc::new(client_trust(config, stored)?))
    };
    let mut server = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(server)
}

fn client(
    config: &TlsConfig,
    stored: &StoreBytes,
    own: Option<CertifiedKey>,
) -> Result<ClientConfig, SetupError> {
    let trust = ServerTrust::new(trusted(config, stored)?, config.verifies_host);
    let builder = ClientConfig::builder_with_provider(provider(config)?)
        .with_protocol_versions(&versions(config))
        .map_err(|_| SetupError::NoCipherSuite)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trust.allowing_legacy(config.allows_legacy)));
    let mut client = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    };
    client.resumption = rustls::client::Resumption::disabled();
    Ok(client)
}

/// With those of the configured cipher suites that rustls has: lists written for Java also name
/// older ones.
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

fn identity_contents(config: &TlsConfig, stored: &StoreBytes) -> Result<Contents, SetupError> {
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
    Ok(contents)
}

fn identity(
    config: &TlsConfig,
    stored: &StoreBytes,
    expired: Expired,
) -> Result<CertifiedKey, SetupError> {
    let contents = identity_contents(config, stored)?;
    let stores: Vec<String> = config.identity.iter().map(ToString::to_string).collect();
    let problem = |problem: &str| SetupError::content(stores.join(" with "), problem);
    let key = contents.key.ok_or_else(|| {
        problem("has no private key: append it, or name its file in ssl.key.location")
    })?;
    let key = trust::provider().key_provider.load_private_key(key);
    let key = key.map_err(|_| problem("has a key of an unsupported kind: use RSA of 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519"))?;
    let own = contents
        .certificates
        .first()
        .ok_or_else(|| problem("has no certificate"))?;
    let (_, own) = x509_parser::parse_x509_certificate(own)
        .map_err(|error| problem(&format!("has a damaged certificate: {error}")))?;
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
    Ok(CertifiedKey::new(contents.certificates, key))
}

/// The certificates of the trust store, or the system's if there is none.
fn trusted(
    config: &TlsConfig,
    stored: &StoreBytes,
) -> Result<Vec<CertificateDer<'static>>, SetupError> {
    let Some((store, bytes)) = config.trust.as_ref().zip(stored.trust.as_ref()) else {
        return Ok(authorities::of_system());
    };
    certificates_in(store, bytes, config.trust_password.as_ref())
}

fn certificates_in(
    store: &Store,
    bytes: &[u8],
    password: Option<&Secret>,
) -> Result<Vec<CertificateDer<'static>>, SetupError> {
    let mut contents = Contents::default();
    contents
        .add(bytes, Purpose::Trust { password })
        .map_err(|problem| SetupError::content(store, problem))?;
    if contents.certificates.is_empty() {
        return Err(SetupError::content(store, "has no certificate"));
    }
    Ok(contents.certificates)
}

#[cfg(test)]
mod tests;
