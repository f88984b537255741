//! Adds the names in a refused certificate to the error of its handshake.
//!
//! rustls keeps no certificate that it has refused, and it chooses the alert for the peer by the
//! verifier's error. The verifier therefore leaves its error as it is, and passes the names to the
//! task that runs the handshake.

use std::cell::Cell;
use std::io;

use rustls::CertificateError::{BadSignature, UnknownIssuer};
use rustls::Error;
use rustls::pki_types::CertificateDer;

use crate::shortened;
use crate::subject::distinguished_name;
use crate::trust::parsed;

/// A larger trust store, such as the system's, is not listed.
const LISTED_MAX: usize = 3;

tokio::task_local! {
    static NAMES: Cell<Option<String>>;
}

pub(crate) fn note(
    certificate: &CertificateDer<'_>,
    error: &Error,
    trusted: &[CertificateDer<'_>],
) {
    let _ = NAMES.try_with(|names| names.set(describe(certificate, error, trusted)));
}

fn describe(
    certificate: &CertificateDer<'_>,
    error: &Error,
    trusted: &[CertificateDer<'_>],
) -> Option<String> {
    let quoted = |name: String| format!("{:?}", shortened(&name));
    let mut parts = vec![format!(
        "its subject is {}",
        quoted(distinguished_name(certificate)?)
    )];
    if matches!(
        error,
        Error::InvalidCertificate(UnknownIssuer | BadSignature)
    ) {
        parts.push(format!(
            "its issuer is {}",
            quoted(parsed(certificate)?.issuer().to_string())
        ));
        if (1..=LISTED_MAX).contains(&trusted.len()) {
            let names: Vec<_> = trusted
                .iter()
                .filter_map(parsed)
                .map(|it| quoted(it.subject().to_string()))
                .collect();
            parts.push(format!("the trust store has {}", names.join(" and ")));
        }
    }
    Some(parts.join("; "))
}

/// Runs one side of a handshake.
///
/// # Errors
/// The handshake's own, which then names the peer's certificate if that was refused.
pub async fn naming_refused_certificate<T>(
    handshake: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let named = |error: io::Error| match NAMES.with(Cell::take) {
        Some(names) => io::Error::new(error.kind(), format!("{error}; {names}")),
        None => error,
    };
    NAMES
        .scope(Cell::new(None), async { handshake.await.map_err(named) })
        .await
}
