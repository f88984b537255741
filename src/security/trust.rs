//! Checks the other side's certificate: rustls's rules, and where Java's differ from them.
//!
//! - A certificate that is itself in the trust store is accepted while it is valid. `openssl req -x509` marks its certificates as
//!   authorities, which rustls would refuse as a server's or a client's own.
//! - Only an authority's certificate vouches for others. rustls would let any in the trust store sign, and so name any user.
//! - The check of the host name can be turned off.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

/// The cryptography of TLS.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange: decision 0025"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Checks servers.
#[derive(Debug)]
pub struct ServerTrust {
    roots: RootCertStore,
    listed: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
    verifies_host: bool,
}

impl ServerTrust {
    /// `listed` is the trust store.
    pub fn new(listed: Vec<CertificateDer<'static>>, verifies_host: bool) -> Self {
        Self {
            roots: authorities(&listed),
            listed,
            algorithms: provider().signature_verification_algorithms,
            verifies_host,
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
}

impl ClientTrust {
    /// `listed` is the trust store.
    pub fn new(listed: Vec<CertificateDer<'static>>, is_mandatory: bool) -> Self {
        let chains = WebPkiClientVerifier::builder_with_provider(
            authorities(&listed).into(),
            provider().into(),
        );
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
        }
    }
}

fn parsed<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    Some(x509_parser::parse_x509_certificate(certificate).ok()?.1)
}

/// As Java decides it. Version 1 has no way to say so, and counts if it is self-signed.
fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    if certificate.version() == X509Version::V1 {
        return certificate.subject() == certificate.issuer();
    }
    let may_sign = certificate
        .key_usage()
        .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    certificate.is_ca() && may_sign
}

fn authorities(listed: &[CertificateDer<'static>]) -> RootCertStore {
    let authorities = listed
        .iter()
        .filter(|one| parsed(one).is_some_and(|one| is_authority(&one)));
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.cloned());
    roots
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
        let parsed = ParsedCertificate::try_from(own)?;
        if !is_listed(&self.listed, own, now) {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                chain,
                now,
                self.algorithms.all,
            )?;
        }
        if self.verifies_host {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, own, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, own, signed, &self.algorithms)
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
        if is_listed(&self.listed, own, now) {
            return Ok(ClientCertVerified::assertion());
        }
        let chains = self
            .chains
            .as_ref()
            .ok_or(CertificateError::UnknownIssuer)?;
        chains.verify_client_cert(own, chain, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, own, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, own, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
