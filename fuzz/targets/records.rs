//! The TLS records of a peer that has the keys: none panics or is kept without bound, and no data is read that was not sent.
//!
//! The input's first byte chooses the version and the side. The rest is records, each a content type, a length and the content.
//! A type above 127 sends the content as it is, unencrypted and without a header.
#![no_main]

use std::io::IoSlice;
use std::sync::{Arc, LazyLock};

use libfuzzer_sys::fuzz_target;
use ottla_security::tls::handshake::Handshake;
use ottla_security::tls::records::{RECORD_MAX, Records};
use ottla_security::trust::provider;
use rustls::crypto::cipher::{MessageEncrypter, OutboundPlainMessage};
use rustls::pki_types::PrivateKeyDer;
use rustls::version::{TLS12, TLS13};
use rustls::{
    CipherSuite, ClientConfig, ClientConnection, Connection, ConnectionTrafficSecrets, ContentType,
    ProtocolVersion, RootCertStore, ServerConfig, ServerConnection, SupportedCipherSuite,
};

static CONFIGS: LazyLock<[(Arc<ClientConfig>, Arc<ServerConfig>); 2]> = LazyLock::new(|| {
    let made = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    let mut provider = provider();
    provider.cipher_suites.retain(|suite| {
        matches!(
            suite.suite(),
            CipherSuite::TLS13_CHACHA20_POLY1305_SHA256
                | CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256
        )
    });
    let provider = Arc::new(provider);
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    [&TLS12, &TLS13].map(|version| {
        let mut client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        client.enable_secret_extraction = true;
        client.resumption = rustls::client::Resumption::disabled();
        let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key)
            .unwrap();
        server.enable_secret_extraction = true;
        (client.into(), server.into())
    })
});

/// Our side, and the peer's cipher with its next sequence number.
fn connect(choice: u8) -> (Records, Box<dyn MessageEncrypter>, u64) {
    let (client, server) = CONFIGS[usize::from(choice & 1)].clone();
    let name = "node".try_into().unwrap();
    let (ours, mut peer): (_, Connection) = if choice & 2 == 0 {
        (
            Handshake::server(server),
            ClientConnection::new(client, name).unwrap().into(),
        )
    } else {
        (
            Handshake::client(client, name),
            ServerConnection::new(server).unwrap().into(),
        )
    };
    let mut ours = ours.unwrap();
    for _ in 0..3 {
        let mut bytes = Vec::new();
        ours.advance(&mut bytes).unwrap();
        if !bytes.is_empty() {
            peer.read_tls(&mut &bytes[..]).unwrap();
            peer.process_new_packets().unwrap();
        }
        bytes.clear();
        while peer.wants_write() {
            peer.write_tls(&mut bytes).unwrap();
        }
        ours.received().extend(bytes);
    }
    let suite = peer.negotiated_cipher_suite().unwrap();
    let (sequence, secret) = peer.dangerous_extract_secrets().unwrap().tx;
    let ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } = secret else {
        unreachable!("no other cipher is offered")
    };
    let cipher = match suite {
        SupportedCipherSuite::Tls12(suite) => suite.aead_alg.encrypter(key, iv.as_ref(), &[]),
        SupportedCipherSuite::Tls13(suite) => suite.aead_alg.encrypter(key, iv),
    };
    (ours.finish().unwrap(), cipher, sequence)
}

fuzz_target!(|input: &[u8]| {
    let Some((choice, mut rest)) = input.split_first() else {
        return;
    };
    let (mut ours, mut cipher, mut sequence) = connect(*choice);
    let (mut sent, mut read) = (Vec::new(), Vec::new());
    while let Some(([kind, length], tail)) = rest.split_first_chunk() {
        let content;
        (content, rest) = tail.split_at(tail.len().min(usize::from(*length)));
        if *kind > 127 {
            ours.received().extend(content);
        } else {
            let message = OutboundPlainMessage {
                typ: ContentType::from(20 + kind % 5),
                version: ProtocolVersion::TLSv1_2,
                payload: content.into(),
            };
            if message.typ == ContentType::ApplicationData {
                sent.extend_from_slice(content);
            }
            ours.received()
                .extend(cipher.encrypt(message, sequence).unwrap().encode());
            sequence += 1;
        }
        ours.read(&mut read);
        assert!(sent.starts_with(&read));
        let written = ours.write(&[IoSlice::new(b"answer")], usize::MAX);
        match ours.is_readable() {
            Ok(false) => assert!(written.is_ok() && ours.received().len() < RECORD_MAX),
            Ok(true) => return,
            Err(_) => return assert!(written.is_err()),
        }
    }
});
