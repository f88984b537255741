//! The names in certificates, and the rules that make users of them: no bytes panic, and no changed
//! certificate is trusted.
//!
//! The input is tried as a certificate, as changes to a valid one, as its subject, and as mapping
//! rules.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ottla_security::subject::{MappingRules, distinguished_name};
use ottla_security::trust::ClientTrust;
use rcgen::{CertificateParams, DnType, KeyPair};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;

static VALID: LazyLock<CertificateDer<'static>> = LazyLock::new(|| {
    let mut parameters = CertificateParams::default();
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    parameters
        .distinguished_name
        .push(DnType::OrganizationName, "x".repeat(64));
    parameters
        .distinguished_name
        .push(DnType::CustomDnType(vec![1, 2, 3]), "y");
    parameters
        .self_signed(&KeyPair::generate().unwrap())
        .unwrap()
        .into()
});
static TRUST: LazyLock<ClientTrust> = LazyLock::new(|| ClientTrust::new(vec![VALID.clone()], true));
static RULES: LazyLock<MappingRules> =
    LazyLock::new(|| MappingRules::parse("RULE:.*O=(.*?),CN=(.*)/$2@$1/L,DEFAULT").unwrap());

fuzz_target!(|input: &[u8]| {
    let mut changed = VALID.to_vec();
    // The signature at the end is left alone: ECDSA has a second valid one.
    let signed = changed.len() - 90;
    for [high, low, byte] in input.as_chunks::<3>().0 {
        changed[usize::from(u16::from_be_bytes([*high, *low])) % signed] = *byte;
    }
    let mut renamed = VALID.to_vec();
    let subject = renamed
        .windows(64)
        .rposition(|window| window == [b'x'; 64])
        .unwrap();
    // From the tag of the string on.
    for (place, byte) in renamed[subject - 2..subject + 64].iter_mut().zip(input) {
        *place = *byte;
    }
    for certificate in [input, &changed, &renamed] {
        if let Some(name) = distinguished_name(certificate) {
            assert!(RULES.apply(&name).is_some());
        }
        let is_trusted = TRUST
            .verify_client_cert(&certificate.into(), &[], UnixTime::now())
            .is_ok();
        assert_eq!(is_trusted, certificate == &VALID[..]);
    }
    // Rules are the operator's, and a long pattern is slow to compile.
    if let Some(text) = str::from_utf8(input).ok().filter(|text| text.len() < 24) {
        for rules in [text.to_owned(), format!("RULE:CN=(a)(?<b>b)/{text}/")] {
            if let Ok(rules) = MappingRules::parse(&rules) {
                rules.apply("CN=ab");
            }
        }
    }
});
