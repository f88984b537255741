//! Says why a TLS handshake has failed.
//!
//! rustls hides the causes that its verifier finds, and they arrive inside other libraries' errors.
//! This is therefore the one place that reads rustls's words.

/// The causes that need advice of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The other side does not speak TLS.
    NotTls,
    /// The certificate is accepted only with `ssl.allow.legacy.certificates`.
    LegacyCertificate,
    /// The other side has ended the handshake with an alert.
    Alert,
    /// The certificate does not name the host.
    WrongName,
    Expired,
    Other,
}

const SIGNS: [(&str, Cause); 7] = [
    ("InvalidContentType", Cause::NotTls),
    ("UnsupportedCertVersion", Cause::LegacyCertificate),
    ("CaUsedAsEndEntity", Cause::LegacyCertificate),
    ("not valid for any names", Cause::LegacyCertificate),
    ("fatal alert", Cause::Alert),
    ("not valid for name", Cause::WrongName),
    ("certificate expired", Cause::Expired),
];

/// Why a handshake has failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub struct Failure {
    pub cause: Cause,
    text: String,
}

impl Failure {
    /// Takes an error of rustls as it is.
    pub fn of(error: &dyn std::error::Error) -> Self {
        let text = error.to_string();
        let sign = SIGNS.iter().find(|(sign, _)| text.contains(sign));
        Self {
            cause: sign.map_or(Cause::Other, |(_, cause)| *cause),
            text,
        }
    }

    /// A failure that rustls has not reported.
    pub const fn other(text: String) -> Self {
        Self {
            cause: Cause::Other,
            text,
        }
    }
}

/// Takes an error of rustls, and adds the way out to its words.
pub fn explain(error: &dyn std::error::Error) -> Failure {
    let Failure { cause, text } = Failure::of(error);
    Failure {
        cause,
        text: hinted(text),
    }
}

/// Adds the way out where rustls's words do not give it.
fn hinted(text: String) -> String {
    const UNTRUSTED: &str = "the certificate is not trusted, because it is not signed by an authority in the trust store";
    const HINTS: [(&str, &str); 11] = [
        ("UnknownIssuer", UNTRUSTED),
        ("BadSignature", UNTRUSTED),
        (
            "UnsupportedCertVersion",
            "the certificate is of X.509 version 1; issue it with an extension such as \
             subjectAltName, or set ssl.allow.legacy.certificates=true",
        ),
        (
            "CaUsedAsEndEntity",
            "the certificate is marked as an authority; issue it with basicConstraints=CA:FALSE, or set ssl.allow.legacy.certificates=true",
        ),
        (
            "not valid for any names",
            "the certificate has no subjectAltName; issue it with one that names the host, or set \
             ssl.allow.legacy.certificates=true if its CN does",
        ),
        ("NotValidForName", "the certificate does not name the host"),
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
    let text = match super::authorities::PROBLEM.get() {
        Some(problem) if text.to_ascii_lowercase().contains("issuer") => {
            format!("{text}; {problem}")
        }
        _ => text,
    };
    match HINTS.iter().find(|(sign, _)| text.contains(sign)) {
        Some((_, hint)) => format!("{hint} ({text})"),
        None => text,
    }
}
