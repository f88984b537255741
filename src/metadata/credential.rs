//! Stored SCRAM credentials (RFC 5802). They suffice to verify a user's password, but not to log in
//! as that user. Pure: it uses no I/O and no clock.
//!
//! Do not reorder the enum variants: the metadata log stores them by position, since format
//! version 4.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub enum ScramHash {
    Sha256,
    Sha512,
}

impl ScramHash {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The mechanism's number in requests and responses.
    pub const fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.code() == code)
    }

    /// The name of the SASL mechanism.
    pub const fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }
}

/// The keys derived from a user's password for one SCRAM mechanism, with the parameters of the
/// derivation.
#[derive(Clone, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Credential {
    pub salt: Vec<u8>,
    /// Rounds of PBKDF2.
    pub iterations: u32,
    /// The key with which the server verifies a client's proof.
    pub stored_key: Vec<u8>,
    /// The key with which the server authenticates itself to the client.
    pub server_key: Vec<u8>,
}

// The salt and the keys would allow an offline attack on the password, so they must not appear in
// logs or dumps.
impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}
