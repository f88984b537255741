//! The authorities above a certificate, as OpenSSL judges them. webpki does not examine a root, and
//! ignores the key usage of an authority.

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;

use super::is_root;
use crate::trust::parsed;

/// `first` and those of `known` that are above it. Of an authority that was renewed, this takes the
/// certificate that lasts longest.
pub(super) fn path_from<'a>(
    first: &'a CertificateDer<'static>,
    known: &'a [CertificateDer<'static>],
) -> Vec<&'a CertificateDer<'static>> {
    let path = std::iter::successors(Some(first), |der| {
        let below = parsed(der).filter(|_| !is_root(der))?;
        let candidates = known.iter().filter_map(|der| Some((der, parsed(der)?)));
        let issuers = candidates.filter(|(_, it)| it.subject() == below.issuer());
        let has_signed =
            |it: &X509Certificate<'_>| below.verify_signature(Some(it.public_key())).is_ok();
        issuers
            .max_by_key(|(_, it)| (has_signed(it), it.validity().not_after))
            .map(|(der, _)| der)
    });
    path.take(known.len() + 1).collect()
}

/// Why OpenSSL refuses an `authority` with `depth` others below it. `now` is in seconds since 1970.
pub(super) fn objection(authority: &X509Certificate<'_>, depth: u32, now: i64) -> Option<String> {
    let validity = authority.validity();
    let usage = authority.key_usage().ok().flatten();
    let purposes = authority.extended_key_usage().ok().flatten();
    let constraints = authority.basic_constraints().ok().flatten();
    let depth_max = constraints.and_then(|it| it.value.path_len_constraint);
    let faults = [
        (validity.not_after.timestamp() < now, "has expired"),
        (validity.not_before.timestamp() > now, "is not valid yet"),
        (
            usage.is_some_and(|it| !it.value.key_cert_sign()),
            "may not sign certificates",
        ),
        (
            purposes.is_some_and(|it| !it.value.server_auth),
            "is not meant for servers",
        ),
        (
            depth_max.is_some_and(|it| it < depth),
            "allows fewer authorities below it",
        ),
    ];
    let (_, fault) = faults.iter().find(|(is_found, _)| *is_found)?;
    Some(format!("the authority {} {fault}", authority.subject()))
}
