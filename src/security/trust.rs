//! Checks the other side's certificate: rustls's rules, and where Java's differ from them.
//!
//! - A certificate that is itself in the trust store is accepted while it is valid.
//!   `openssl req -x509` marks its certificates as authorities, which rustls would refuse as a
//!   server's or a client's own.
//! - Only an authority's certificate vouches for others. rustls would let any in the trust store
//!   sign, and so name any user.
//! - The check of the host name can be turned off.
//! - With `ssl.allow.legacy.certificates`, AWS-LC verifies the kinds of certificates that rustls
//!   refuses to look at.

mod legacy;
mod signature;

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use super::tls::refused;
use legacy::Role;

/// Limits the signatures that are checked only to choose the error for a refused certificate.
const EXPLAINED_CHAIN_MAX: usize = 4;

/// The cryptography of TLS.
pub fn provider() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}

/// Checks servers.
#[derive(Debug)]
pub struct ServerTrust {
    roots: RootCertStore,
    listed: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
    verifies_host: bool,
    allows_legacy: bool,
}

impl ServerTrust {
    /// `listed` is the trust store.
    pub fn new(listed: Vec<CertificateDer<'static>>, verifies_host: bool) -> Self {
        Self {
            roots: roots(&listed),
            listed,
            algorithms: provider().signature_verification_algorithms,
            verifies_host,
            allows_legacy: false,
        }
    }

    pub(super) fn allowing_legacy(self, allows_legacy: bool) -> Self {
        Self {
            allows_legacy,
            ..self
        }
    }

    fn check_chain(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.allows_legacy && is_legacy(own) {
            return verify_legacy(&self.listed, own, chain, Role::Server, now);
        }
        refuse_foreign_legacy(&self.listed, own, chain)?;
        let parsed = ParsedCertificate::try_from(own)?;
        if is_listed(&self.listed, own, now) {
            return Ok(());
        }
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            chain,
            now,
            self.algorithms.all,
        )
    }

    fn check_host(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let named = ParsedCertificate::try_from(own);
        let named = named.map_err(|_| CertificateError::NotValidForName.into());
        match (named.and_then(|own| verify_server_name(&own, name)), name) {
            // rustls does not apply an authority's name constraints to `CN`, so AWS-LC has to
            // accept the chain too.
            (Err(_), ServerName::DnsName(host))
                if self.allows_legacy && legacy::names_host(own, host.as_ref()) =>
            {
                verify_legacy(&self.listed, own, chain, Role::Server, now)
            }
            (named, _) => named,
        }
    }
}

/// Checks clients.
#[derive(Debug)]
pub struct ClientTrust {
    /// `None` if the trust store has no authority.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    listed: Vec<CertificateDer<'static>>,
    /// A client with several certificates shows one that has such an issuer.
    issuers: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    is_mandatory: bool,
    allows_legacy: bool,
}

impl ClientTrust {
    /// `listed` is the trust store.
    pub fn new(listed: Vec<CertificateDer<'static>>, is_mandatory: bool) -> Self {
        let chains =
            WebPkiClientVerifier::builder_with_provider(roots(&listed).into(), provider().into());
        let issuers = listed.iter().filter_map(|certificate| {
            let certificate = parsed(certificate)?;
            let name = if is_authority(&certificate) {
                certificate.subject()
            } else {
                certificate.issuer()
            };
            Some(name.as_raw().to_vec().into())
        });
        Self {
            chains: chains.build().ok(),
            issuers: issuers.collect(),
            listed,
            algorithms: provider().signature_verification_algorithms,
            is_mandatory,
            allows_legacy: false,
        }
    }

    pub(super) fn allowing_legacy(self, allows_legacy: bool) -> Self {
        Self {
            allows_legacy,
            ..self
        }
    }

    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.allows_legacy && is_legacy(own) {
            return verify_legacy(&self.listed, own, chain, Role::Client, now);
        }
        refuse_foreign_legacy(&self.listed, own, chain)?;
        // This refuses version 1, even if the certificate is listed.
        ParsedCertificate::try_from(own)?;
        if is_listed(&self.listed, own, now) {
            return Ok(());
        }
        let chains = self
            .chains
            .as_ref()
            .ok_or(CertificateError::UnknownIssuer)?;
        chains.verify_client_cert(own, chain, now).map(drop)
    }
}

pub(super) fn parsed<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    Some(x509_parser::parse_x509_certificate(certificate).ok()?.1)
}

/// As Java decides it. Version 1 has no way to say so, and counts if it is self-signed.
pub(super) fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    if certificate.version() == X509Version::V1 {
        return certificate.subject() == certificate.issuer();
    }
    let may_sign = certificate
        .key_usage()
        .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    certificate.is_ca() && may_sign
}

fn authorities(listed: &[CertificateDer<'static>]) -> Vec<CertificateDer<'static>> {
    let is_one = |one: &&CertificateDer<'_>| parsed(one).is_some_and(|one| is_authority(&one));
    listed.iter().filter(is_one).cloned().collect()
}

fn roots(listed: &[CertificateDer<'static>]) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities(listed));
    roots
}

/// Whether rustls refuses this kind of certificate, whoever has signed it.
fn is_legacy(own: &CertificateDer<'_>) -> bool {
    parsed(own).is_some_and(|own| own.version() == X509Version::V1 || own.is_ca())
}

/// rustls refuses a legacy certificate for its kind before it looks at the issuer. That error
/// advises a setting, which cannot help if the certificate is not trusted either.
fn refuse_foreign_legacy(
    listed: &[CertificateDer<'static>],
    own: &CertificateDer<'_>,
    chain: &[CertificateDer<'_>],
) -> Result<(), Error> {
    if !is_legacy(own) || listed.iter().any(|one| one == own) {
        return Ok(());
    }
    let shown: Vec<_> = std::iter::once(own)
        .chain(chain)
        .take(EXPLAINED_CHAIN_MAX)
        .filter_map(parsed)
        .collect();
    let may_have_signed = |authority: X509Certificate<'_>| {
        shown.iter().any(|it| {
            it.issuer() == authority.subject()
                && it.verify_signature(Some(authority.public_key()))
                    != Err(X509Error::SignatureVerificationError)
        })
    };
    if listed.iter().filter_map(parsed).any(may_have_signed) {
        return Ok(());
    }
    Err(CertificateError::UnknownIssuer.into())
}

fn verify_legacy(
    listed: &[CertificateDer<'static>],
    own: &CertificateDer<'_>,
    chain: &[CertificateDer<'_>],
    role: Role,
    now: UnixTime,
) -> Result<(), Error> {
    if is_listed(listed, own, now) {
        return Ok(());
    }
    legacy::verify_chain(own, chain, &authorities(listed), role, now)
}

fn is_listed(
    listed: &[CertificateDer<'static>],
    certificate: &CertificateDer<'_>,
    now: UnixTime,
) -> bool {
    let is_valid = || {
        let now = ASN1Time::from_timestamp(i64::try_from(now.as_secs()).ok()?).ok()?;
        Some(parsed(certificate)?.validity().is_valid_at(now))
    };
    listed.iter().any(|one| one == certificate) && is_valid() == Some(true)
}

impl ServerCertVerifier for ServerTrust {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_chain(own, chain, now)
            .inspect_err(|error| refused::note(own, error, &self.listed))?;
        if self.verifies_host {
            self.check_host(own, chain, name, now)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::tls12(message, own, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::tls13(message, own, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for ClientTrust {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(own, chain, now)
            .inspect_err(|error| refused::note(own, error, &self.listed))?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::tls12(message, own, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::tls13(message, own, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
