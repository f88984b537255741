//! Reads Java's JKS stores.
//!
//! The jks crate checks the store's digest and decrypts keys. Its own reader allocates whatever a
//! length field says and demands a password, which a trust store does not need, so the entries are
//! read here.

use jks::decoder::Decoder;
use ottla_config::Secret;
use pkcs8::der::Decode as _;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{Contents, Purpose};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const KEY_TAG: usize = 1;
const CERTIFICATE_TAG: usize = 2;
const TIMESTAMP_BYTES: usize = 8;
/// The SHA-1 digest that ends the file.
const DIGEST_BYTES: usize = 20;

const DAMAGED: &str = "is a damaged JKS store: check it with `keytool -list -keystore FILE`";

/// A trusted certificate, or an encrypted key with its chain.
struct Entry<'a> {
    alias: &'a [u8],
    key: Option<&'a [u8]>,
    chain: Vec<&'a [u8]>,
}

/// See [`Contents::add`].
pub(super) fn add(
    contents: &mut Contents,
    bytes: &[u8],
    purpose: Purpose<'_>,
) -> Result<(), String> {
    let (body, digest) = bytes.split_last_chunk::<DIGEST_BYTES>().ok_or(DAMAGED)?;
    let entries = Cursor(body).entries().ok_or(DAMAGED)?;
    let owned = |der: &&[u8]| CertificateDer::from(der.to_vec());
    match purpose {
        Purpose::Trust { password } => {
            check_digest(body, digest, password, "ssl.truststore.password")?;
            // Java also trusts the certificate of a key entry, but not the rest of its chain.
            let trusted = entries.iter().filter_map(|entry| entry.chain.first());
            contents.certificates.extend(trusted.map(owned));
        }
        Purpose::Identity {
            store_password,
            key_password,
        } => {
            check_digest(body, digest, store_password, "ssl.keystore.password")?;
            let mut keys = entries.iter().filter_map(|entry| Some((entry.key?, entry)));
            let (key, Entry { alias, chain, .. }) =
                keys.next().ok_or("has no private key with a certificate")?;
            let alias = String::from_utf8_lossy(alias);
            if keys.next().is_some() {
                tracing::warn!(
                    ?alias,
                    "a JKS store has several keys, and only this one is used: remove the others with `keytool -delete`"
                );
            }
            let password = key_password.or(store_password);
            let password = password.ok_or("has an encrypted key: set ssl.keystore.password")?;
            // The crate indexes into the structure without checking it.
            EncryptedPrivateKeyInfo::from_der(key).map_err(|_| DAMAGED)?;
            let key = jks::keyprotector::decrypt(key, &utf16(password), <[u8]>::to_vec).map_err(
                |_| {
                    format!(
                        "has the key {alias:?} with a password of its own: check ssl.key.password"
                    )
                },
            )?;
            contents.key = Some(PrivateKeyDer::Pkcs8(key.into()));
            contents.certificates.extend(chain.iter().map(owned));
        }
    }
    Ok(())
}

/// As in Java, the digest is not checked without a password.
fn check_digest(
    body: &[u8],
    mut digest: &[u8],
    password: Option<&Secret>,
    setting: &str,
) -> Result<(), String> {
    let Some(password) = password else {
        return Ok(());
    };
    let mut decoder = Decoder::new(&mut digest);
    for part in [&utf16(password), jks::common::WHITENER_MESSAGE, body] {
        decoder.update_digest(part);
    }
    let checked = decoder.verify_digest();
    checked.map_err(|_| format!("cannot be opened as JKS: check {setting}"))
}

/// The crate's own conversion is right for ASCII only.
fn utf16(password: &Secret) -> Vec<u8> {
    let units = password.expose().encode_utf16();
    units.flat_map(u16::to_be_bytes).collect()
}

struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn entries(mut self) -> Option<Vec<Entry<'a>>> {
        self.take(MAGIC.len())?;
        let has_types = match self.number(4)? {
            1 => false,
            2 => true,
            _ => return None,
        };
        let entries = (0..self.number(4)?).map(|_| self.entry(has_types));
        let entries = entries.collect::<Option<_>>();
        entries.filter(|_| self.0.is_empty())
    }

    fn entry(&mut self, has_types: bool) -> Option<Entry<'a>> {
        let tag = self.number(4)?;
        let alias = self.length_prefixed(2)?;
        self.take(TIMESTAMP_BYTES)?;
        let (key, count) = match tag {
            KEY_TAG => (Some(self.length_prefixed(4)?), self.number(4)?),
            CERTIFICATE_TAG => (None, 1),
            _ => return None,
        };
        let chain = (0..count).map(|_| {
            if has_types {
                self.length_prefixed(2)?;
            }
            self.length_prefixed(4)
        });
        let chain = chain.collect::<Option<_>>()?;
        Some(Entry { alias, key, chain })
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    /// A big-endian number of `width` bytes.
    fn number(&mut self, width: usize) -> Option<usize> {
        let bytes = self.take(width)?.iter();
        Some(bytes.fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Bytes behind a length of `width` bytes.
    fn length_prefixed(&mut self, width: usize) -> Option<&'a [u8]> {
        let count = self.number(width)?;
        self.take(count)
    }
}
