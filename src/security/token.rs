//! Signed JSON web tokens (RFC 7515, 7519) and the key sets that verify them (RFC 7517). The time comes in as an argument.
//!
//! - Only public-key algorithms are accepted, and the key's own type decides which: a token can't choose `none` or a shared secret.
//! - Claims are looked at only after the signature has been verified.

use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::NO_PAD;
use base64::engine::{DecodePaddingMode, GeneralPurpose};
use ottla_config::sasl::TokenConfig;
use ottla_storage::time::WallMillis;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde_json::Value;

use super::shortened;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    NO_PAD.with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Why a token is refused. No variant holds the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token is not a signed JWT")]
    Malformed,
    #[error("the issuer's key set has no key {0:?}")]
    UnknownKey(String),
    #[error("the token's signature ({0:?}) is not one of the issuer's keys")]
    Signature(String),
    #[error("the token lacks the claim {0:?}")]
    Missing(String),
    #[error("the token has expired")]
    Expired,
    #[error("the token is not valid yet")]
    Early,
    #[error("the token is for the audience {0:?}")]
    Audience(String),
    #[error("the token is from the issuer {0:?}")]
    Issuer(String),
}

/// What a valid token says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    pub subject: String,
    pub expires: WallMillis,
}

/// The keys of an issuer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct KeySet {
    keys: Vec<Key>,
}

/// Fields that a key's type does not have are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Key {
    kid: Option<String>,
    kty: String,
    alg: Option<String>,
    #[serde(rename = "use")]
    usage: Option<String>,
    crv: String,
    n: String,
    e: String,
    x: String,
    y: String,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that must be understood; none is.
    crit: Option<Value>,
}

impl KeySet {
    /// Reads a JWKS document.
    ///
    /// # Errors
    /// It is none.
    pub fn parse(json: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(json)
    }

    /// The claims of a token that one of these keys has signed and that `config` accepts at `now`.
    ///
    /// # Errors
    /// [`TokenError`].
    pub fn verify(
        &self,
        token: &str,
        config: &TokenConfig,
        now: WallMillis,
    ) -> Result<Claims, TokenError> {
        let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, payload) = signed.split_once('.').ok_or(TokenError::Malformed)?;
        let header: Header = json(header)?;
        if header.crit.is_some() {
            return Err(TokenError::Malformed);
        }
        let signature = BASE64
            .decode(signature)
            .map_err(|_| TokenError::Malformed)?;
        let named = self
            .keys
            .iter()
            .filter(|key| header.kid.is_none() || key.kid == header.kid);
        let mut named = named.peekable();
        if named.peek().is_none() {
            return Err(TokenError::UnknownKey(
                shortened(&header.kid.clone().unwrap_or_default()).to_owned(),
            ));
        }
        if !named.any(|key| {
            key.verify(&header.alg, signed.as_bytes(), &signature)
                .is_some()
        }) {
            return Err(TokenError::Signature(shortened(&header.alg).to_owned()));
        }
        check(&json(payload)?, config, now)
    }
}

impl Key {
    fn verify(&self, algorithm: &str, signed: &[u8], signature: &[u8]) -> Option<()> {
        let is_for_it = self.alg.as_ref().is_none_or(|own| own == algorithm)
            && self.usage.as_ref().is_none_or(|usage| usage == "sig");
        if !is_for_it {
            return None;
        }
        let bytes = |text: &str| BASE64.decode(text).ok();
        if self.kty == "RSA" {
            let parameters = match algorithm {
                "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                _ => return None,
            };
            // Java's issuers put a zero byte in front of the modulus, which ring refuses.
            let number = |text: &str| {
                Some(
                    bytes(text)?
                        .into_iter()
                        .skip_while(|byte| *byte == 0)
                        .collect::<Vec<u8>>(),
                )
            };
            let (n, e) = (number(&self.n)?, number(&self.e)?);
            return RsaPublicKeyComponents { n, e }
                .verify(parameters, signed, signature)
                .ok();
        }
        // SEC 1: the tag of an uncompressed point, then its coordinates.
        let point = || Some([vec![4], bytes(&self.x)?, bytes(&self.y)?].concat());
        let (algorithm, key): (&dyn VerificationAlgorithm, _) =
            match (&*self.kty, &*self.crv, algorithm) {
                ("EC", "P-256", "ES256") => (&signature::ECDSA_P256_SHA256_FIXED, point()?),
                ("EC", "P-384", "ES384") => (&signature::ECDSA_P384_SHA384_FIXED, point()?),
                ("OKP", "Ed25519", "EdDSA") => (&signature::ED25519, bytes(&self.x)?),
                _ => return None,
            };
        UnparsedPublicKey::new(algorithm, key)
            .verify(signed, signature)
            .ok()
    }
}

fn json<T: for<'a> Deserialize<'a>>(part: &str) -> Result<T, TokenError> {
    let bytes = BASE64.decode(part).map_err(|_| TokenError::Malformed)?;
    serde_json::from_slice(&bytes).map_err(|_| TokenError::Malformed)
}

fn check(claims: &Value, config: &TokenConfig, now: WallMillis) -> Result<Claims, TokenError> {
    let required = |name: &str| {
        claims
            .get(name)
            .ok_or_else(|| TokenError::Missing(name.to_owned()))
    };
    let skew = i64::try_from(config.clock_skew.as_millis()).unwrap_or(i64::MAX);
    let expires = millis(required("exp")?)?;
    if now.as_millis().saturating_sub(skew) >= expires {
        return Err(TokenError::Expired);
    }
    let begins = claims.get("nbf").map(millis).transpose()?;
    if begins.is_some_and(|begins| now.as_millis().saturating_add(skew) < begins) {
        return Err(TokenError::Early);
    }
    let shown = |claim: &Value| {
        shortened(
            &claim
                .as_str()
                .map_or_else(|| claim.to_string(), str::to_owned),
        )
        .to_owned()
    };
    if let Some(expected) = &config.issuer {
        let issuer = required("iss")?;
        if issuer != expected {
            return Err(TokenError::Issuer(shown(issuer)));
        }
    }
    if !config.audiences.is_empty() {
        let audience = required("aud")?;
        let named = audience
            .as_array()
            .map_or_else(|| std::slice::from_ref(audience), Vec::as_slice);
        if !named
            .iter()
            .any(|one| config.audiences.iter().any(|expected| one == expected))
        {
            return Err(TokenError::Audience(shown(audience)));
        }
    }
    let subject = required(&config.subject_claim)?.as_str().map(str::trim);
    let subject = subject.filter(|subject| !subject.is_empty());
    Ok(Claims {
        subject: subject
            .ok_or_else(|| TokenError::Missing(config.subject_claim.clone()))?
            .to_owned(),
        expires: WallMillis::from_millis(expires),
    })
}

/// A claim that is a time in seconds, which may have a fraction.
fn millis(claim: &Value) -> Result<i64, TokenError> {
    let seconds = claim.as_f64().ok_or(TokenError::Malformed)?;
    #[expect(
        clippy::cast_possible_truncation,
        reason = "it saturates, which is right for a time"
    )]
    Ok((seconds * 1000.0) as i64)
}

#[cfg(test)]
mod tests;
