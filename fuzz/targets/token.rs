//! Tokens and key sets: no bytes panic, and no token is accepted that the issuer has not signed.
//!
//! The input is tried as a token, as a header, as a key set, and as the end of claims that the
//! issuer has signed.
#![no_main]

use std::sync::LazyLock;
use std::time::Duration;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use libfuzzer_sys::fuzz_target;
use ottla_config::security::sasl::TokenConfig;
use ottla_security::token::KeySet;
use ottla_storage::time::WallMillis;

const CLAIMS: &str = r#"{"sub":"a","iss":"us","aud":"ottla","exp":2000"#;

static PAIR: LazyLock<Ed25519KeyPair> =
    LazyLock::new(|| Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap());

fn signed(claims: &str) -> String {
    let text = format!(
        "{}.{}",
        BASE64.encode(r#"{"alg":"EdDSA"}"#),
        BASE64.encode(claims)
    );
    format!("{text}.{}", BASE64.encode(PAIR.sign(text.as_bytes())))
}

fuzz_target!(|input: &str| {
    let config = TokenConfig {
        jwks_url: String::new(),
        jwks_refresh: Duration::MAX,
        audiences: vec!["ottla".to_owned()],
        issuer: Some("us".to_owned()),
        subject_claim: "sub".to_owned(),
        clock_skew: Duration::from_secs(30),
    };
    let now = WallMillis::from_millis(1_000_000);
    let x = BASE64.encode(PAIR.public_key());
    let keys = KeySet::parse(&format!(
        r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","x":"{x}"}}]}}"#
    ))
    .unwrap();
    let as_header = format!(
        "{}.{}.AAAA",
        BASE64.encode(input),
        BASE64.encode(format!("{CLAIMS}}}"))
    );
    for forged in [input, &as_header] {
        assert!(keys.verify(forged, &config, now).is_err());
    }
    let token = signed(&format!("{CLAIMS}{input}}}"));
    if let Ok(claims) = keys.verify(&token, &config, now) {
        assert!(!claims.subject.is_empty() && claims.expires.as_millis() > 970_000);
    }
    if let Ok(others) = KeySet::parse(&format!(r#"{{"keys":[{{{input}}}]}}"#)) {
        let _ = others.verify(&token, &config, now);
    }
});
