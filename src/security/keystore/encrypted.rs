//! Opens encrypted PKCS#8 keys.
//!
//! The pkcs8 crate reads PBES2, which OpenSSL writes by default. Java 17 cannot read that from PEM,
//! so keys that were prepared for Kafka use one of the older schemes of PKCS#12 (RFC 7292, appendix
//! C) or PKCS#5 (RFC 8018, section 6.1).

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit};
use md5::{Digest as _, Md5};
use ottla_config::Secret;
use pkcs8::der::Decode as _;
use pkcs8::{EncryptedPrivateKeyInfoRef, PrivateKeyInfoRef};
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rustls::pki_types::PrivateKeyDer;
use sha1::Sha1;

const PBES2: &str = "1.2.840.113549.1.5.13";
const MD5_DES: &str = "1.2.840.113549.1.5.3";
const SHA1_3DES: &str = "1.2.840.113549.1.12.1.3";
const SHA1_RC2_128: &str = "1.2.840.113549.1.12.1.5";
const SHA1_RC2_40: &str = "1.2.840.113549.1.12.1.6";
/// Tools use a few thousand. A damaged count must not hang the start.
const ITERATIONS_MAX: i32 = 10_000_000;
const BLOCK_BYTES: usize = 8;

const UNSUPPORTED: &str = "has a key that is encrypted in an unsupported way: convert it with `openssl pkcs8 -topk8 -v2 aes-256-cbc`";

/// The error completes a sentence that begins with the store's name.
pub(super) fn open(
    der: &[u8],
    password: Option<&Secret>,
) -> Result<PrivateKeyDer<'static>, String> {
    let password = password.ok_or("has an encrypted key: set ssl.key.password")?;
    let info = EncryptedPrivateKeyInfo::from_der(der);
    let info = info.map_err(|_| "has a damaged section ENCRYPTED PRIVATE KEY")?;
    let key = if info.encryption_algorithm.oid.to_string() == PBES2 {
        let encrypted = EncryptedPrivateKeyInfoRef::try_from(der).map_err(|_| UNSUPPORTED)?;
        let key = encrypted.decrypt(password.expose()).ok();
        key.map(|key| key.as_bytes().to_vec())
    } else {
        open_older(&info, password.expose())?
    };
    // One wrong password in 256 yields valid padding.
    let key = key.filter(|key| PrivateKeyInfoRef::from_der(key).is_ok());
    let key = key.ok_or("has a key that ssl.key.password does not decrypt")?;
    Ok(PrivateKeyDer::Pkcs8(key.into()))
}

/// `None` if the password is wrong.
fn open_older(
    info: &EncryptedPrivateKeyInfo,
    password: &str,
) -> Result<Option<Vec<u8>>, &'static str> {
    let algorithm = &info.encryption_algorithm;
    let parameters = algorithm.parameters.as_ref();
    let parameters = parameters.and_then(|any| any.decode_as::<Pkcs12PbeParams>().ok());
    let parameters = parameters.filter(|it| (1..=ITERATIONS_MAX).contains(&it.iterations));
    let Pkcs12PbeParams { salt, iterations } = parameters.ok_or(UNSUPPORTED)?;
    let salt = salt.as_bytes();
    let encrypted = info.encrypted_data.as_bytes();
    let derive =
        |kind, bytes| derive_key_utf8::<Sha1>(password, salt, kind, iterations, bytes).ok();
    let of_pkcs12 = |bytes| {
        derive(Pkcs12KeyType::EncryptionKey, bytes).zip(derive(Pkcs12KeyType::Iv, BLOCK_BYTES))
    };
    Ok(match algorithm.oid.to_string().as_str() {
        SHA1_3DES => {
            of_pkcs12(24).and_then(|(key, iv)| decrypt::<des::TdesEde3>(&key, &iv, encrypted))
        }
        SHA1_RC2_128 => {
            of_pkcs12(16).and_then(|(key, iv)| decrypt::<rc2::Rc2>(&key, &iv, encrypted))
        }
        SHA1_RC2_40 => of_pkcs12(5).and_then(|(key, iv)| decrypt::<rc2::Rc2>(&key, &iv, encrypted)),
        MD5_DES => {
            // PBKDF1, which no crate offers.
            let first = Md5::new()
                .chain_update(password)
                .chain_update(salt)
                .finalize();
            let derived = (1..iterations).fold(first, |hash, _| Md5::digest(hash));
            let (key, iv) = derived.split_at(BLOCK_BYTES);
            decrypt::<des::Des>(key, iv, encrypted)
        }
        _ => return Err(UNSUPPORTED),
    })
}

fn decrypt<C: KeyInit + BlockCipherDecrypt>(
    key: &[u8],
    iv: &[u8],
    encrypted: &[u8],
) -> Option<Vec<u8>> {
    let cipher = cbc::Decryptor::inner_iv_slice_init(C::new_from_slice(key).ok()?, iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(encrypted).ok()
}
