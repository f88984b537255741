//! Encrypts the secrets in a backup with AES-256-GCM, under a key that PBKDF2 derives from the
//! operator's passphrase.

use std::num::NonZeroU32;

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::{pbkdf2, rand};

const SALT_BYTES: usize = 16;
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();

fn derived(passphrase: &str, salt: &[u8]) -> [u8; 32] {
    let mut key = [0; 32];
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        ITERATIONS,
        salt,
        passphrase.as_bytes(),
        &mut key,
    );
    key
}

fn key(passphrase: &str, salt: &[u8]) -> Option<RandomizedNonceKey> {
    RandomizedNonceKey::new(&AES_256_GCM, &derived(passphrase, salt)).ok()
}

/// A value with which the brokers of a cluster compare their passphrases.
///
/// The cluster's `directory` is the salt. Guessing the passphrase from this value is as slow as
/// guessing it from a backup.
pub fn fingerprint(passphrase: &str, directory: &str) -> [u8; 32] {
    derived(passphrase, format!("fingerprint of {directory}").as_bytes())
}

/// Encrypts `bytes`. Returns the salt, the nonce, and the ciphertext with its tag, in that order.
pub(crate) fn seal(passphrase: &str, mut bytes: Vec<u8>) -> Option<Vec<u8>> {
    let mut salt = [0; SALT_BYTES];
    rand::fill(&mut salt).ok()?;
    let nonce = key(passphrase, &salt)?
        .seal_in_place_append_tag(Aad::empty(), &mut bytes)
        .ok()?;
    Some([&salt[..], nonce.as_ref(), &bytes].concat())
}

/// Decrypts `sealed`, or returns `None` if the passphrase is wrong.
///
/// A passphrase from a file may or may not include the file's final line break, depending on how it
/// was passed, so each variant is tried. Sealing and fingerprints use the exact text, so that all
/// releases agree.
pub(crate) fn open(passphrase: &str, sealed: &[u8]) -> Option<Vec<u8>> {
    let line = passphrase.trim_end_matches(['\r', '\n']);
    let spellings = ["", "\n", "\r\n", "\r", "\n\n"].map(|end| format!("{line}{end}"));
    let others = spellings
        .iter()
        .map(String::as_str)
        .filter(|it| *it != passphrase);
    std::iter::once(passphrase)
        .chain(others)
        .find_map(|it| open_exactly(it, sealed))
}

fn open_exactly(passphrase: &str, sealed: &[u8]) -> Option<Vec<u8>> {
    let (salt, rest) = sealed.split_at_checked(SALT_BYTES)?;
    let (nonce, rest) = rest.split_first_chunk::<NONCE_LEN>()?;
    let mut bytes = rest.to_vec();
    Some(
        key(passphrase, salt)?
            .open_in_place(Nonce::from(nonce), Aad::empty(), &mut bytes)
            .ok()?
            .to_vec(),
    )
}
