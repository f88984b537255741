//! The TLS handshake of a listener that asks for certificates: no bytes panic, and none get through it.
//!
//! The input's first byte chooses the version and the size of the packets; the rest changes bytes of a real client's messages on their
//! way. That client has a certificate which the server does not trust.
#![no_main]

use std::sync::{Arc, LazyLock};

use libfuzzer_sys::fuzz_target;
use ottla_security::tls::handshake::Handshake;
use ottla_security::trust::{ClientTrust, provider};
use rustls::pki_types::PrivateKeyDer;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig};

static CONFIGS: LazyLock<(Arc<ServerConfig>, [Arc<ClientConfig>; 2])> = LazyLock::new(|| {
    let [ours, theirs] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap());
    let key = |made: &rcgen::CertifiedKey<rcgen::KeyPair>| {
        PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into())
    };
    let server = ServerConfig::builder_with_provider(provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(Arc::new(ClientTrust::new(
            vec![ours.cert.der().clone()],
            true,
        )))
        .with_single_cert(vec![ours.cert.der().clone()], key(&ours));
    let mut roots = RootCertStore::empty();
    roots.add(ours.cert.der().clone()).unwrap();
    let clients = [&TLS12, &TLS13].map(|version| {
        let client = ClientConfig::builder_with_provider(provider().into())
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots.clone())
            .with_client_auth_cert(vec![theirs.cert.der().clone()], key(&theirs));
        Arc::new(client.unwrap())
    });
    (Arc::new(server.unwrap()), clients)
});

fuzz_target!(|input: &[u8]| {
    let Some((version, changes)) = input.split_first() else {
        return;
    };
    let (server, clients) = &*CONFIGS;
    let mut server = Handshake::server(server.clone()).unwrap();
    let client = clients[usize::from(version % 2)].clone();
    let mut client = ClientConnection::new(client, "node".try_into().unwrap()).unwrap();
    for round in 0..2 {
        let mut sent = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut sent).unwrap();
        }
        for [high, low, byte] in changes
            .as_chunks::<3>()
            .0
            .iter()
            .filter(|[high, ..]| high >> 7 == round)
        {
            if let Some(place) = sent.get_mut(usize::from(u16::from_be_bytes([high & 3, *low]))) {
                *place = *byte;
            }
        }
        let mut answered = Vec::new();
        for piece in sent.chunks(usize::from(version / 2) * 8 + 3) {
            server.received().extend_from_slice(piece);
            match server.advance(&mut answered) {
                Ok(is_complete) => assert!(!is_complete),
                Err(_) => return,
            }
        }
        if client.read_tls(&mut &answered[..]).is_err() || client.process_new_packets().is_err() {
            return;
        }
    }
});
