//! One public key of a token issuer (RFC 7517).

use jsonwebtoken::jwk::{Jwk, KeyOperations, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, crypto};
use serde_json::Value;

/// The members that matter for a signature. Whatever else a key has cannot make it unusable.
const MEMBERS: [&str; 10] = [
    "kty", "kid", "use", "key_ops", "alg", "crv", "n", "e", "x", "y",
];
/// The members in base64url, which some issuers pad.
const NUMBERS: [&str; 4] = ["n", "e", "x", "y"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Key(Jwk);

impl Key {
    /// `None` unless this is a public key that may verify signatures.
    pub(super) fn read(json: &Value) -> Option<Self> {
        let member = |name: &str| {
            let value = match json.get(name)? {
                Value::Null => return None,
                Value::String(text) if NUMBERS.contains(&name) => text.trim_end_matches('=').into(),
                other => other.clone(),
            };
            Some((name.to_owned(), value))
        };
        let members = MEMBERS.into_iter().filter_map(member).collect();
        let key = Self(serde_json::from_value(Value::Object(members)).ok()?);
        let usage = &key.0.common.public_key_use;
        let operations = &key.0.common.key_operations;
        let verifies = usage
            .as_ref()
            .is_none_or(|it| *it == PublicKeyUse::Signature)
            && operations
                .as_ref()
                .is_none_or(|it| it.contains(&KeyOperations::Verify));
        (verifies && key.public().is_some()).then_some(key)
    }

    pub(super) fn id(&self) -> Option<&str> {
        self.0.common.key_id.as_deref()
    }

    /// The library rejects an algorithm that does not belong to the key's type.
    pub(super) fn has_signed(&self, algorithm: &str, signed: &str, signature: &str) -> bool {
        let (Ok(algorithm), Some(key)) = (algorithm.parse::<Algorithm>(), self.public()) else {
            return false;
        };
        let own = self.0.common.key_algorithm;
        let signature = signature.trim_end_matches('=');
        own.is_none_or(|own| own == algorithm.into())
            && crypto::verify(signature, signed.as_bytes(), &key, algorithm).unwrap_or(false)
    }

    /// A key set is public, so a shared secret in it would let anybody sign.
    fn public(&self) -> Option<DecodingKey> {
        let key = DecodingKey::from_jwk(&self.0).ok()?;
        match key.kind() {
            _ if key.family() == AlgorithmFamily::Hmac => None,
            DecodingKeyKind::RsaModulusExponent { n, e } => Some(
                DecodingKey::from_rsa_raw_components(unsigned(n), unsigned(e)),
            ),
            DecodingKeyKind::SecretOrDer(_) => Some(key),
        }
    }
}

/// Java's issuers put a zero byte in front of the modulus, which the library rejects.
fn unsigned(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    number.split_at(zeros).1
}
