//! Checks signed JSON web tokens (RFC 7515, 7519). The jsonwebtoken crate reads the keys and
//! verifies the signatures. This file checks the claims, because the crate would read the system
//! clock for that. Pure.
//!
//! - Only public-key algorithms are accepted, and the key's own type decides which: a token can't
//!   choose `none` or a shared secret.
//! - No claim is believed before the signature has been verified. Until then, claims only choose
//!   the issuer that judges the token.

mod key;

use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::NO_PAD;
use base64::engine::{DecodePaddingMode, GeneralPurpose};
use ottla_config::security::sasl::TokenConfig;
use ottla_storage::time::WallMillis;

use serde::Deserialize;
use serde_json::Value;

use super::shortened;
use key::Key;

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
    #[error("the token's signature ({0:?}) cannot be verified with the issuer's keys")]
    Signature(String),
    #[error("the token lacks the claim {0:?}")]
    Missing(String),
    #[error("the token has expired")]
    Expired,
    #[error("the token is not valid yet")]
    Early,
    #[error(
        "the token is for the audience {0:?}, which is not in sasl.oauthbearer.expected.audience"
    )]
    Audience(String),
    #[error(
        "the token is from the issuer {0:?}, which differs from sasl.oauthbearer.expected.issuer"
    )]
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
    #[serde(deserialize_with = "usable_keys")]
    keys: Vec<Key>,
}

/// RFC 7517, section 5: a key that is not understood is skipped, and the others stay valid.
fn usable_keys<'de, D: serde::Deserializer<'de>>(json: D) -> Result<Vec<Key>, D::Error> {
    let keys = Vec::<Value>::deserialize(json)?;
    Ok(keys.iter().filter_map(Key::read).collect())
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

    pub(super) const fn len(&self) -> usize {
        self.keys.len()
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
        self.accept(&Unverified::parse(token)?, config, now)
    }

    /// Like [`Self::verify`], for a token that is already parsed.
    pub(super) fn accept(
        &self,
        token: &Unverified<'_>,
        config: &TokenConfig,
        now: WallMillis,
    ) -> Result<Claims, TokenError> {
        self.check_signature(token)?;
        token.check_issuer(config)?;
        check(&token.claims, config, now)
    }

    pub(super) fn check_signature(&self, token: &Unverified<'_>) -> Result<(), TokenError> {
        let Header { alg, kid, .. } = &token.header;
        let named = self
            .keys
            .iter()
            .filter(|key| kid.is_none() || key.id() == kid.as_deref());
        let mut named = named.peekable();
        if named.peek().is_none() {
            let kid = kid.as_deref().unwrap_or_default();
            return Err(TokenError::UnknownKey(shortened(kid).to_owned()));
        }
        if !named.any(|key| key.has_signed(alg, token.signed, token.signature)) {
            return Err(TokenError::Signature(shortened(alg).to_owned()));
        }
        Ok(())
    }
}

/// A token that has the form of a signed JWT. Anybody may have written it.
pub(super) struct Unverified<'a> {
    header: Header,
    pub(super) claims: Value,
    /// The encoded header and claims.
    signed: &'a str,
    signature: &'a str,
}

impl<'a> Unverified<'a> {
    pub(super) fn parse(token: &'a str) -> Result<Self, TokenError> {
        let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, payload) = signed.split_once('.').ok_or(TokenError::Malformed)?;
        let header: Header = json(header)?;
        if header.crit.is_some() || BASE64.decode(signature).is_err() {
            return Err(TokenError::Malformed);
        }
        Ok(Self {
            header,
            claims: decode_claims(payload)?,
            signed,
            signature,
        })
    }

    pub(super) fn encoded_claims(&self) -> &'a str {
        self.signed.split_once('.').map_or("", |(_, claims)| claims)
    }

    pub(super) const fn names_its_key(&self) -> bool {
        self.header.kid.is_some()
    }

    pub(super) fn check_issuer(&self, config: &TokenConfig) -> Result<(), TokenError> {
        let Some(expected) = &config.issuer else {
            return Ok(());
        };
        match self.claims.get("iss") {
            Some(issuer) if issuer == expected => Ok(()),
            Some(issuer) => Err(TokenError::Issuer(shown(issuer))),
            None => Err(TokenError::Missing("iss".to_owned())),
        }
    }
}

pub(super) fn decode_claims(encoded: &str) -> Result<Value, TokenError> {
    json(encoded)
}

/// A claim by its name, or by a JSON pointer (RFC 6901) if the name begins with a slash.
pub(super) fn find_claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    if name.starts_with('/') {
        claims.pointer(name)
    } else {
        claims.get(name)
    }
}

/// Whether the token only says where this claim can be fetched (OpenID Connect Core, section
/// 5.6.2).
pub(super) fn is_elsewhere(claims: &Value, name: &str) -> bool {
    let outermost = match name.strip_prefix('/').and_then(|rest| rest.split_once('/')) {
        Some((first, _)) => &name[..=first.len()],
        None => name,
    };
    find_claim(&claims["_claim_names"], outermost).is_some()
}

/// The values of a claim that may be one value or a list.
pub(super) fn items(claim: &Value) -> &[Value] {
    claim
        .as_array()
        .map_or_else(|| std::slice::from_ref(claim), Vec::as_slice)
}

/// As much of a claim as a message should hold.
fn shown(claim: &Value) -> String {
    let text = claim
        .as_str()
        .map_or_else(|| claim.to_string(), str::to_owned);
    shortened(&text).to_owned()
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
    if !config.audiences.is_empty() {
        let audience = required("aud")?;
        if !items(audience)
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
