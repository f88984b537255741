//! Key stores as tools write them and people save them.

use ottla_config::security::Lookup;
use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};

use super::*;

fn certified_key() -> rcgen::CertifiedKey<rcgen::KeyPair> {
    rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap()
}

/// Loads `store` as a server's key store; the error's text.
fn load(store: &[u8], password: Option<&str>) -> Result<(), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, store).unwrap();
    let given = |key: &str| match key {
        "ssl.keystore.location" => Some(file.path().display().to_string()),
        "ssl.keystore.password" => password.map(str::to_owned),
        _ => None,
    };
    let loaded = ServerTls::server(&TlsConfig::resolve(&Lookup::new(&given)).unwrap());
    let error = loaded.err().map(|error| error.to_string());
    assert!(
        error
            .as_ref()
            .is_none_or(|error| error.starts_with(file.path().to_str().unwrap())),
        "{error:?}"
    );
    error.map_or(Ok(()), Err)
}

#[test]
fn pem_loads_however_it_was_saved() {
    let made = certified_key();
    let pem = made.signing_key.serialize_pem() + &made.cert.pem();
    let utf16 = "\u{feff}"
        .encode_utf16()
        .chain(pem.encode_utf16())
        .flat_map(u16::to_le_bytes);
    for (how, saved) in [
        ("as it is", pem.clone().into_bytes()),
        (
            "by Notepad",
            format!("\u{feff}{}", pem.replace('\n', "\r\n")).into_bytes(),
        ),
        ("by PowerShell", utf16.collect()),
        ("on one line", pem.replace('\n', " ").into_bytes()),
        (
            "with escaped line ends",
            pem.replace('\n', "\\n").into_bytes(),
        ),
        (
            "with OpenSSL's remarks",
            format!("Bag Attributes\n    localKeyID: 01\n{pem}").into_bytes(),
        ),
    ] {
        assert_eq!(load(&saved, None), Ok(()), "{how}");
    }
}

#[test]
fn pkcs12_needs_its_password() {
    let made = certified_key();
    let key = PrivateKey::from_der(&made.signing_key.serialize_der()).unwrap();
    let chain = PrivateKeyChain::new(
        vec![1],
        key,
        [Certificate::from_der(made.cert.der()).unwrap()],
    );
    let mut store = KeyStore::new();
    store.add_entry("node", KeyStoreEntry::PrivateKeyChain(chain));
    let store = store.writer("changeit").write().unwrap();
    assert_eq!(load(&store, Some("changeit")), Ok(()));
    let error = load(&store, Some("hunter2")).unwrap_err();
    assert!(
        error.contains("ssl.keystore.password") && !error.contains("hunter2"),
        "{error}"
    );
}

#[test]
fn a_store_that_cannot_work_says_what_it_lacks() {
    let made = certified_key();
    let other = certified_key();
    let certificate = made.cert.pem();
    let key = made.signing_key.serialize_pem();
    for (store, said) in [
        (certificate.clone().into_bytes(), "has no private key"),
        (key.clone().into_bytes(), "has no certificate"),
        (
            (other.cert.pem() + &key).into_bytes(),
            "does not belong to its first certificate",
        ),
        (certificate.as_bytes()[..100].to_vec(), "ends in the middle"),
        (Vec::new(), "neither PEM nor PKCS12"),
        (vec![0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2], "damaged JKS"),
        (
            vec![0xce, 0xce, 0xce, 0xce, 0, 0, 0, 2],
            "keytool -importkeystore",
        ),
    ] {
        let error = load(&store, None).unwrap_err();
        assert!(error.contains(said), "{error}");
    }
}

/// It replaced a certificate that worked.
#[test]
fn an_expired_certificate_starts_a_node_and_renews_nothing() {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let pem = params.self_signed(&key).unwrap().pem() + &key.serialize_pem();
    assert_eq!(load(pem.as_bytes(), None), Ok(()));
    let given = |key: &str| (key == "ssl.keystore.location").then(|| "node.pem".to_owned());
    let config = TlsConfig::resolve(&Lookup::new(&given)).unwrap();
    let identity = vec![pem.into_bytes()];
    let trust = None;
    let error =
        super::identity(&config, &StoreBytes { identity, trust }, Expired::Refuse).unwrap_err();
    assert!(error.to_string().contains("expired on Jan"), "{error}");
}

struct Salt;

impl jks::common::RandomReader for Salt {
    fn read(&mut self, bytes: &mut [u8]) -> std::io::Result<()> {
        bytes.fill(7);
        Ok(())
    }
}

/// `security/secured-examples` uses stores that keytool has written.
#[test]
fn a_jks_store_needs_its_password_and_no_damage_panics() {
    let made = certified_key();
    let certificate = jks::Certificate {
        cert_type: "X.509".to_owned(),
        content: made.cert.der().to_vec(),
    };
    let entry = jks::PrivateKeyEntry {
        creation_time: std::time::UNIX_EPOCH,
        private_key: made.signing_key.serialize_der(),
        certificate_chain: vec![certificate],
    };
    let options = jks::KeyStoreOptions {
        rng: Box::new(Salt),
        ..Default::default()
    };
    let mut writer = jks::KeyStore::with_options(options);
    let mut store = Vec::new();
    writer
        .set_private_key_entry("node", entry, b"changeit")
        .unwrap();
    writer.store(&mut store, b"changeit").unwrap();
    assert_eq!(load(&store, Some("changeit")), Ok(()));
    assert!(
        load(&store, Some("hunter2"))
            .unwrap_err()
            .contains("check ssl.keystore.password")
    );
    let mut trusted = Contents::default();
    trusted
        .add(&store, Purpose::Trust { password: None })
        .unwrap();
    assert_eq!(trusted.certificates, [made.cert.der().clone()]);
    // With only a key password, no digest protects the reader.
    let password = "changeit".to_owned().into();
    let purpose = Purpose::Identity {
        store_password: None,
        key_password: Some(&password),
    };
    for at in 0..store.len() {
        assert!(Contents::default().add(&store[..at], purpose).is_err());
        let mut damaged = store.clone();
        damaged[at] ^= 0xff;
        let _ = Contents::default().add(&damaged, purpose);
    }
}
