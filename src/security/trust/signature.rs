//! Checks that the peer has signed the handshake with the key of its certificate.
//!
//! rustls cannot take the key out of a certificate of version 1, so it gets the bare key of those.
//! Whether such a certificate is acceptable at all has been decided before.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error};
use webpki::RawPublicKeyEntity;
use x509_parser::x509::X509Version;

use super::parsed;

fn key_of_version_1<'a>(own: &'a CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'a>> {
    let own = parsed(own).filter(|own| own.version() == X509Version::V1)?;
    Some(own.tbs_certificate.subject_pki.raw.into())
}

pub(super) fn tls13(
    message: &[u8],
    own: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    match key_of_version_1(own) {
        Some(key) => verify_tls13_signature_with_raw_key(message, &key, signed, algorithms),
        None => verify_tls13_signature(message, own, signed, algorithms),
    }
}

pub(super) fn tls12(
    message: &[u8],
    own: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let Some(key) = key_of_version_1(own) else {
        return verify_tls12_signature(message, own, signed, algorithms);
    };
    let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
    // In TLS 1.2 a scheme does not name the curve, so it can stand for several algorithms.
    let of_scheme = algorithms
        .mapping
        .iter()
        .filter(|(scheme, _)| *scheme == signed.scheme);
    let mut candidates = of_scheme.flat_map(|(_, algorithms)| *algorithms);
    if candidates.any(|one| {
        key.verify_signature(*one, message, signed.signature())
            .is_ok()
    }) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}
