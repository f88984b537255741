//! SCRAM (RFC 5802, RFC 7677), both sides. Nonces and salts come in as arguments. Pure.
//!
//! As in Kafka there is no channel binding, and names and passwords are taken as they are, without
//! `SASLprep`.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ottla_metadata::credential::{Credential, ScramHash};
use subtle::ConstantTimeEq as _;

/// The rounds of PBKDF2 that Kafka accepts.
pub const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;

/// Why an exchange ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScramError {
    #[error("a SCRAM message is malformed")]
    Malformed,
    #[error("the client asks to act as another user")]
    OtherUser,
    #[error("delegation tokens are not supported")]
    DelegationToken,
    #[error("the SCRAM nonce does not match this exchange")]
    Nonce,
    #[error("wrong password")]
    Proof,
    #[error("the server's SCRAM signature is wrong, so the server does not know the password")]
    Signature,
    #[error("the server asks for {0} iterations, which is outside the supported range for SCRAM")]
    Iterations(u32),
}

/// A password after PBKDF2. Whoever has it can log in.
#[derive(Clone)]
pub struct SaltedPassword {
    hash: ScramHash,
    bytes: Vec<u8>,
}

impl std::fmt::Debug for SaltedPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SaltedPassword").finish_non_exhaustive()
    }
}

impl SaltedPassword {
    /// Takes about a millisecond for each thousand iterations.
    pub fn derive(hash: ScramHash, password: &[u8], salt: &[u8], iterations: u32) -> Self {
        let algorithm = match hash {
            ScramHash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            ScramHash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut bytes = vec![0; algorithm_of(hash).digest_algorithm().output_len()];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(algorithm, iterations, salt, password, &mut bytes);
        Self { hash, bytes }
    }

    /// One that a client has derived.
    pub const fn from_bytes(hash: ScramHash, bytes: Vec<u8>) -> Self {
        Self { hash, bytes }
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// What a server keeps of it.
    pub fn credential(&self, salt: &[u8], iterations: u32) -> Credential {
        Credential {
            salt: salt.to_vec(),
            iterations,
            stored_key: hashed(self.hash, &self.client_key()),
            server_key: sign(self.hash, &self.bytes, b"Server Key"),
        }
    }

    fn client_key(&self) -> Vec<u8> {
        sign(self.hash, &self.bytes, b"Client Key")
    }
}

/// Whether a password in the clear is the one that a credential was made of. As slow as
/// [`SaltedPassword::derive`].
pub(crate) fn is_password(hash: ScramHash, credential: &Credential, password: &[u8]) -> bool {
    let salted = SaltedPassword::derive(hash, password, &credential.salt, credential.iterations);
    hashed(hash, &salted.client_key())
        .ct_eq(&credential.stored_key)
        .into()
}

/// The client's first message, as the server reads it.
#[derive(Clone, Debug)]
pub struct ClientFirst {
    pub user: String,
    /// The header that the final message repeats.
    header: String,
    bare: String,
    nonce: String,
}

impl ClientFirst {
    /// # Errors
    /// It is no such message, or asks for what is not supported.
    pub fn parse(message: &[u8]) -> Result<Self, ScramError> {
        let text = text(message)?;
        let mut parts = text.splitn(3, ',');
        let (Some("n" | "y"), Some(acting), Some(bare)) =
            (parts.next(), parts.next(), parts.next())
        else {
            return Err(ScramError::Malformed);
        };
        let mut fields = bare.split(',');
        let name = field(fields.next(), "n=")?;
        let nonce = field(fields.next(), "r=")?;
        if !acting.is_empty() && field(Some(acting), "a=")? != name {
            return Err(ScramError::OtherUser);
        }
        if fields.any(|extension| extension == "tokenauth=true") {
            return Err(ScramError::DelegationToken);
        }
        Ok(Self {
            user: name.replace("=2C", ",").replace("=3D", "="),
            header: text.strip_suffix(bare).unwrap_or_default().to_owned(),
            bare: bare.to_owned(),
            nonce: nonce.to_owned(),
        })
    }

    /// The server's first message, and the server that waits for the proof.
    pub fn challenge(
        self,
        hash: ScramHash,
        credential: Credential,
        own_nonce: &str,
    ) -> (Vec<u8>, Server) {
        let nonce = format!("{}{own_nonce}", self.nonce);
        let message = format!(
            "r={nonce},s={},i={}",
            BASE64.encode(&credential.salt),
            credential.iterations
        );
        let server = Server {
            hash,
            credential,
            binding: BASE64.encode(&self.header),
            nonce,
            transcript: format!("{},{message}", self.bare),
        };
        (message.into_bytes(), server)
    }
}

/// A server that has sent its challenge.
#[derive(Debug)]
pub struct Server {
    hash: ScramHash,
    credential: Credential,
    binding: String,
    nonce: String,
    transcript: String,
}

impl Server {
    /// Checks the client's final message, and returns the server's.
    ///
    /// # Errors
    /// The client has not proven the password.
    pub fn verify(&self, message: &[u8]) -> Result<Vec<u8>, ScramError> {
        self.verify_with(&self.credential, message)
    }

    /// Like [`Self::verify`], for a credential that has the salt and the iterations of the
    /// challenge.
    pub(crate) fn verify_with(
        &self,
        credential: &Credential,
        message: &[u8],
    ) -> Result<Vec<u8>, ScramError> {
        let (signed, proof) = text(message)?
            .rsplit_once(",p=")
            .ok_or(ScramError::Malformed)?;
        let mut fields = signed.split(',');
        if field(fields.next(), "c=")? != self.binding {
            return Err(ScramError::Malformed);
        }
        // librdkafka before 2.6.1 sends its own nonce once more in front.
        if !field(fields.next(), "r=")?.ends_with(&self.nonce) {
            return Err(ScramError::Nonce);
        }
        let transcript = format!("{},{signed}", self.transcript);
        let signature = sign(self.hash, &credential.stored_key, transcript.as_bytes());
        let proof = decode(proof)?;
        let stored_key = hashed(self.hash, &xor(&proof, &signature));
        if proof.len() != signature.len() || !bool::from(stored_key.ct_eq(&credential.stored_key)) {
            return Err(ScramError::Proof);
        }
        Ok(server_final(self.hash, &credential.server_key, &transcript))
    }
}

/// A client that has sent its first message.
#[derive(Debug)]
pub struct Client {
    bare: String,
    nonce: String,
}

/// The final message that only a server with the right credential can make.
#[derive(Debug)]
pub struct ExpectedSignature(Vec<u8>);

impl Client {
    /// The client, and its first message.
    pub fn begin(user: &str, nonce: String) -> (Self, Vec<u8>) {
        let bare = format!(
            "n={},r={nonce}",
            user.replace('=', "=3D").replace(',', "=2C")
        );
        let message = format!("n,,{bare}").into_bytes();
        (Self { bare, nonce }, message)
    }

    /// The final message. `salt` makes the salted password of the server's salt and iterations.
    ///
    /// # Errors
    /// The challenge is malformed, of another exchange, or asks for an unsafe or endless
    /// derivation.
    pub fn prove(
        &self,
        challenge: &[u8],
        salt: impl FnOnce(&[u8], u32) -> SaltedPassword,
    ) -> Result<(Vec<u8>, ExpectedSignature), ScramError> {
        let challenge = text(challenge)?;
        let mut fields = challenge.split(',');
        let nonce = field(fields.next(), "r=")?;
        let salt_bytes = decode(field(fields.next(), "s=")?)?;
        let iterations = field(fields.next(), "i=")?
            .parse()
            .map_err(|_| ScramError::Malformed)?;
        if !nonce.starts_with(&self.nonce) {
            return Err(ScramError::Nonce);
        }
        if !ITERATIONS.contains(&iterations) {
            return Err(ScramError::Iterations(iterations));
        }
        let salted = salt(&salt_bytes, iterations);
        let credential = salted.credential(&salt_bytes, iterations);
        let signed = format!("c=biws,r={nonce}");
        let transcript = format!("{},{challenge},{signed}", self.bare);
        let signature = sign(salted.hash, &credential.stored_key, transcript.as_bytes());
        let proof = BASE64.encode(xor(&salted.client_key(), &signature));
        let expected = server_final(salted.hash, &credential.server_key, &transcript);
        Ok((
            format!("{signed},p={proof}").into_bytes(),
            ExpectedSignature(expected),
        ))
    }
}

impl ExpectedSignature {
    /// # Errors
    /// The server has not proven that it knows the credential.
    pub fn check(&self, message: &[u8]) -> Result<(), ScramError> {
        let signature = message
            .split(|byte| *byte == b',')
            .next()
            .unwrap_or_default();
        bool::from(signature.ct_eq(&self.0))
            .then_some(())
            .ok_or(ScramError::Signature)
    }
}

fn server_final(hash: ScramHash, server_key: &[u8], transcript: &str) -> Vec<u8> {
    format!(
        "v={}",
        BASE64.encode(sign(hash, server_key, transcript.as_bytes()))
    )
    .into_bytes()
}

fn algorithm_of(hash: ScramHash) -> hmac::Algorithm {
    match hash {
        ScramHash::Sha256 => hmac::HMAC_SHA256,
        ScramHash::Sha512 => hmac::HMAC_SHA512,
    }
}

fn sign(hash: ScramHash, key: &[u8], message: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(algorithm_of(hash), key), message)
        .as_ref()
        .to_vec()
}

fn hashed(hash: ScramHash, bytes: &[u8]) -> Vec<u8> {
    digest::digest(algorithm_of(hash).digest_algorithm(), bytes)
        .as_ref()
        .to_vec()
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter()
        .zip(right)
        .map(|(left, right)| left ^ right)
        .collect()
}

/// An exchange keeps its messages, so they must be short.
fn text(message: &[u8]) -> Result<&str, ScramError> {
    const BYTES_MAX: usize = 8 << 10;
    let text = str::from_utf8(message)
        .ok()
        .filter(|text| text.len() <= BYTES_MAX);
    text.ok_or(ScramError::Malformed)
}

fn field<'a>(field: Option<&'a str>, name: &str) -> Result<&'a str, ScramError> {
    let value = field.and_then(|field| field.strip_prefix(name));
    value
        .filter(|value| !value.is_empty())
        .ok_or(ScramError::Malformed)
}

fn decode(text: &str) -> Result<Vec<u8>, ScramError> {
    BASE64.decode(text).map_err(|_| ScramError::Malformed)
}

#[cfg(test)]
mod tests;
