//! Against rustls's own connection as the peer, and against a peer that has the keys and breaks the rules.

use std::io::{Read as _, Write as _};
use std::sync::Arc;

use rustls::crypto::ring::cipher_suite as suites;
use rustls::crypto::{CipherSuiteCommon, CryptoProvider};
use rustls::pki_types::PrivateKeyDer;
use rustls::{
    ClientConfig, ClientConnection, Connection, RootCertStore, ServerConfig, ServerConnection,
    SignatureAlgorithm, SupportedCipherSuite, Tls12CipherSuite, Tls13CipherSuite,
};

use super::*;
use crate::tls::handshake::Handshake;
use crate::trust::provider;

fn tls13() -> SupportedCipherSuite {
    suites::TLS13_AES_128_GCM_SHA256
}

fn tls12() -> SupportedCipherSuite {
    suites::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
}

/// The same cipher, with keys that last for four records.
fn short_lived(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    let common = |usual: &CipherSuiteCommon| CipherSuiteCommon {
        confidentiality_limit: 4,
        ..*usual
    };
    match suite {
        SupportedCipherSuite::Tls13(usual) => {
            let common = common(&usual.common);
            SupportedCipherSuite::Tls13(Box::leak(Box::new(Tls13CipherSuite { common, ..*usual })))
        }
        SupportedCipherSuite::Tls12(usual) => {
            let common = common(&usual.common);
            SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common, ..*usual })))
        }
    }
}

fn configs(suite: SupportedCipherSuite) -> (ClientConfig, ServerConfig) {
    let made = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    let provider = Arc::new(CryptoProvider {
        cipher_suites: vec![suite],
        ..provider()
    });
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    let mut client = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key)
        .unwrap();
    (
        client.enable_secret_extraction,
        server.enable_secret_extraction,
    ) = (true, true);
    (client, server)
}

fn our_client(config: ClientConfig) -> Handshake {
    Handshake::client(config.into(), "node".try_into().unwrap()).unwrap()
}

fn their_client(config: ClientConfig) -> Peer {
    let connection = ClientConnection::new(config.into(), "node".try_into().unwrap());
    Peer(connection.unwrap().into())
}

/// rustls at the other end.
struct Peer(Connection);

impl Peer {
    /// What it has to send, after `data` was written.
    fn send(&mut self, data: &[u8]) -> Vec<u8> {
        self.0.set_buffer_limit(None);
        self.0.writer().write_all(data).unwrap();
        let mut sent = Vec::new();
        while self.0.wants_write() {
            self.0.write_tls(&mut sent).unwrap();
        }
        sent
    }

    fn receive(&mut self, mut bytes: &[u8]) -> Result<Vec<u8>, Error> {
        let mut data = Vec::new();
        while self.0.read_tls(&mut bytes).unwrap() > 0 {
            self.0.process_new_packets()?;
            let _would_block = self.0.reader().read_to_end(&mut data);
            if bytes.is_empty() {
                break;
            }
        }
        Ok(data)
    }

    /// Shakes hands with `ours`, which gets its bytes in pieces.
    fn meet(&mut self, mut ours: Handshake, piece: usize) -> Records {
        let mut incoming = VecDeque::new();
        loop {
            let mut output = Vec::new();
            let is_complete = ours.advance(&mut output).unwrap();
            if !output.is_empty() {
                self.receive(&output).unwrap();
            }
            if is_complete {
                ours.received().extend(incoming);
                return ours.finish().unwrap();
            }
            incoming.extend(self.send(&[]));
            assert!(!incoming.is_empty(), "both sides wait");
            ours.received()
                .extend(incoming.drain(..piece.min(incoming.len())));
        }
    }
}

/// Our server and their client.
fn connect(suite: SupportedCipherSuite) -> (Records, Peer) {
    let (client, server) = configs(suite);
    let mut peer = their_client(client);
    let ours = peer.meet(Handshake::server(server.into()).unwrap(), usize::MAX);
    (ours, peer)
}

/// Our client and our server.
fn pair(suite: SupportedCipherSuite) -> (Records, Records) {
    let (client, server) = configs(suite);
    let mut client = our_client(client);
    let mut server = Handshake::server(server.into()).unwrap();
    let pass = |from: &mut Handshake, to: &mut Handshake| {
        let mut output = Vec::new();
        from.advance(&mut output).unwrap();
        to.received().extend(output);
    };
    for _ in 0..3 {
        pass(&mut client, &mut server);
        pass(&mut server, &mut client);
    }
    (client.finish().unwrap(), server.finish().unwrap())
}

/// What waits to be sent, taken as a socket does that has little room.
fn unsent(records: &mut Records) -> Vec<u8> {
    let mut sent = Vec::new();
    while records.unsent().len() > 0 {
        let waiting = records.unsent().flat_map(|record| record.to_vec());
        let piece: Vec<u8> = waiting.take(10_000).collect();
        records.sent(piece.len());
        sent.extend(piece);
    }
    sent
}

fn send(records: &mut Records, data: &[u8]) -> Vec<u8> {
    let (head, body) = data.split_at(data.len() / 3);
    let written = records.write(&[IoSlice::new(head), IoSlice::new(body)], usize::MAX);
    assert_eq!(written, Ok(data.len()));
    unsent(records)
}

fn receive(records: &mut Records, bytes: &[u8]) -> Vec<u8> {
    records.received().extend_from_slice(bytes);
    let mut data = Vec::new();
    while records.read(&mut (&mut data).limit(5000)) > 0 {}
    data
}

/// Covers session tickets too: rustls's server sends them.
#[test]
fn data_passes_with_every_cipher_on_either_side_however_it_is_cut() {
    let data: Vec<u8> = (0..40_000_u32)
        .map(|n| n.to_le_bytes()[0] ^ n.to_le_bytes()[1])
        .collect();
    let mut all = provider().cipher_suites;
    all.retain(|suite| suite.usable_for_signature_algorithm(SignatureAlgorithm::ECDSA));
    assert_eq!(all.len(), 6);
    for suite in all {
        for (is_client, piece, record_max) in [
            (false, usize::MAX, None),
            (false, 1, Some(32)),
            (false, 100, Some(32)),
            (true, 777, None),
            (true, 1, Some(32)),
            (true, usize::MAX, Some(32)),
        ] {
            let (mut client, mut server) = configs(suite);
            (client.max_fragment_size, server.max_fragment_size) = (record_max, record_max);
            let (ours, mut peer) = if is_client {
                let theirs = ServerConnection::new(server.into()).unwrap();
                (our_client(client), Peer(theirs.into()))
            } else {
                (
                    Handshake::server(server.into()).unwrap(),
                    their_client(client),
                )
            };
            let mut ours = peer.meet(ours, piece);
            for size in [1, PLAINTEXT_MAX, data.len()] {
                let (data, case) = (&data[..size], (suite, is_client, piece, size));
                let sent = peer.send(data);
                let read = sent
                    .chunks(piece)
                    .flat_map(|bytes| receive(&mut ours, bytes));
                assert!(read.eq(data.iter().copied()), "{case:?}");
                assert!(
                    peer.receive(&send(&mut ours, data)).unwrap() == data,
                    "{case:?}"
                );
            }
        }
    }
}

#[test]
fn a_request_in_the_same_packet_as_the_end_of_the_handshake_is_read() {
    let (client, server) = configs(tls13());
    let mut peer = their_client(client);
    peer.0.writer().write_all(b"first").unwrap();
    let mut ours = peer.meet(Handshake::server(server.into()).unwrap(), usize::MAX);
    assert_eq!(receive(&mut ours, &[]), b"first");
}

#[test]
fn a_failed_handshake_tells_the_peer_why() {
    let (client, server) = (configs(tls12()).0, configs(tls13()).1);
    let (mut peer, mut output) = (their_client(client), Vec::new());
    let mut ours = Handshake::server(server.into()).unwrap();
    ours.received().extend(peer.send(&[]));
    assert!(matches!(
        ours.advance(&mut output),
        Err(Error::PeerIncompatible(_))
    ));
    assert!(matches!(
        peer.receive(&output),
        Err(Error::AlertReceived(_))
    ));

    // A Kafka request: the record that its first bytes announce never comes.
    let mut ours = Handshake::server(configs(tls13()).1.into()).unwrap();
    ours.received().extend([0, 0, 0, 40, 0, 18, 0, 3]);
    output.clear();
    assert_eq!(
        ours.advance(&mut output),
        Err(InvalidMessage::InvalidContentType.into())
    );
    assert_eq!(output[0], u8::from(ContentType::Alert));
}

#[test]
fn a_hello_in_records_of_one_byte_is_kept_only_up_to_the_limit() {
    let mut ours = Handshake::server(configs(tls13()).1.into()).unwrap();
    for byte in [1, 0, 0xff, 0]
        .into_iter()
        .chain(std::iter::repeat_n(0, 20_000))
    {
        ours.received().extend([22, 3, 3, 0, 1, byte]);
        if let Err(error) = ours.advance(&mut Vec::new()) {
            return assert_eq!(error, InvalidMessage::HandshakePayloadTooLarge.into());
        }
    }
    panic!("{} bytes are kept", ours.received().len());
}

/// After a hello that announces early data, 64 KiB of them took the listener's thread for seconds.
#[test]
fn empty_records_end_a_handshake() {
    let (client, server) = configs(tls13());
    let mut ours = Handshake::server(server.into()).unwrap();
    ours.received().extend(their_client(client).send(&[]));
    assert_eq!(ours.advance(&mut Vec::new()), Ok(false));
    ours.received().extend([23, 3, 3, 0, 0]);
    assert_eq!(
        ours.advance(&mut Vec::new()),
        Err(InvalidMessage::InvalidEmptyPayload.into())
    );
}

#[test]
fn requests_for_a_new_key_get_one_answer_before_the_next_data() {
    let (mut ours, mut peer) = connect(tls13());
    let plain = send(&mut ours, b"x");
    peer.receive(&plain).unwrap();
    for _ in 0..3 {
        peer.0.refresh_traffic_keys().unwrap();
        peer.0.refresh_traffic_keys().unwrap();
        assert_eq!(receive(&mut ours, &peer.send(b"new key")), b"new key");
        assert_eq!(ours.unsent().len(), 0);
        ours.write(&[IoSlice::new(b"x")], 1).unwrap();
        assert_eq!(ours.unsent().len(), 2);
        assert_eq!(peer.receive(&unsent(&mut ours)).unwrap(), b"x");
        let next = send(&mut ours, b"x");
        assert_eq!(next.len(), plain.len());
        assert_eq!(peer.receive(&next).unwrap(), b"x");
    }
}

/// A Java consumer with a low `jdk.tls.keyLimits` lost its connection in each long fetch: its requests for new keys were
/// counted as if nothing had been sent between them.
#[test]
fn a_peer_may_ask_for_new_keys_as_often_as_it_reads() {
    let (mut ours, mut peer) = connect(tls13());
    let mut requests = Vec::new();
    for _ in 0..200 {
        peer.receive(&send(&mut ours, b"part of an answer"))
            .unwrap();
        peer.0.refresh_traffic_keys().unwrap();
        requests.extend(peer.send(&[]));
    }
    requests.extend(peer.send(b"next request"));
    assert_eq!(receive(&mut ours, &requests), b"next request");
}

#[test]
fn no_key_encrypts_more_records_than_its_cipher_allows() {
    let (mut client, mut server) = pair(short_lived(tls13()));
    let data = vec![7; 7 * PLAINTEXT_MAX];
    client.write(&[IoSlice::new(&data)], usize::MAX).unwrap();
    let is_data: Vec<bool> = client.unsent().map(|record| record.len() > 100).collect();
    assert_eq!(
        is_data,
        [true, true, true, false, true, true, true, false, true]
    );
    assert!(receive(&mut server, &unsent(&mut client)) == data);
    // The peer was asked to renew its key too, and does not ask back.
    assert!(server.is_update_requested);
    assert_eq!(receive(&mut client, &send(&mut server, b"x")), b"x");
    assert!(!client.is_update_requested);

    // The handshake's last message was the first record.
    let (mut ours, mut peer) = connect(short_lived(tls12()));
    for _ in 0..2 {
        assert_eq!(peer.receive(&send(&mut ours, b"x")).unwrap(), b"x");
    }
    ours.write(&[IoSlice::new(b"x")], 1).unwrap_err();
    assert_eq!(peer.receive(&unsent(&mut ours)).unwrap(), b"");
    assert!(peer.0.process_new_packets().unwrap().peer_has_closed());
}

#[test]
fn a_record_with_any_byte_changed_gives_no_data_and_ends_the_connection() {
    for suite in [tls13(), tls12()] {
        for place in 0..connect(suite).1.send(b"changed").len() {
            let (mut ours, mut peer) = connect(suite);
            let (good, mut changed) = (peer.send(b"good"), peer.send(b"changed"));
            changed[place] ^= 1;
            let bytes = [good, changed, peer.send(&[0; 300])].concat();
            assert_eq!(receive(&mut ours, &bytes), b"good", "{suite:?} {place}");
            ours.is_readable().unwrap_err();
            ours.write(&[IoSlice::new(b"x")], 1).unwrap_err();
            let told = peer.receive(&unsent(&mut ours));
            assert!(
                matches!(told, Err(Error::AlertReceived(_))),
                "{suite:?} {place}"
            );
        }
    }
}

#[test]
fn a_record_counts_only_once_and_in_its_place() {
    for suite in [tls13(), tls12()] {
        for wrong in [0, 2] {
            let (mut ours, mut peer) = connect(suite);
            let sent = [b"a", b"b", b"c"].map(|data| peer.send(data));
            let bytes = [0, wrong, 1].map(|index| sent[index].clone()).concat();
            assert_eq!(receive(&mut ours, &bytes), b"a");
            assert_eq!(ours.is_readable(), Err(Error::DecryptError));
        }
    }
}

#[test]
fn a_record_that_is_too_long_is_refused_by_its_header() {
    let (mut ours, _) = connect(tls13());
    ours.received().extend([23, 3, 3, 0x48, 1]);
    assert_eq!(ours.is_readable(), Err(Error::PeerSentOversizedRecord));
}

#[test]
fn after_a_close_nothing_is_read_from_that_side_and_the_other_goes_on() {
    for suite in [tls13(), tls12()] {
        let (mut ours, mut peer) = connect(suite);
        let last = peer.send(b"last");
        peer.0.send_close_notify();
        let bytes = [last, peer.send(&[]), b"anything".to_vec()].concat();
        assert_eq!(receive(&mut ours, &bytes), b"last");
        assert_eq!(ours.is_readable(), Ok(true));
        assert_eq!(
            peer.receive(&send(&mut ours, b"answer")).unwrap(),
            b"answer"
        );
        ours.close();
        ours.write(&[IoSlice::new(b"x")], 1).unwrap_err();
        peer.receive(&unsent(&mut ours)).unwrap();
        assert!(peer.0.process_new_packets().unwrap().peer_has_closed());
    }
}

/// Sends the records under one key, and data after them; the error that ends the connection.
fn error_after(
    (mut sender, mut reader): (Records, Records),
    records: &[(ContentType, &[u8])],
) -> Option<String> {
    for (kind, content) in records {
        sender.queue(*kind, (*content).into()).unwrap();
    }
    let data = receive(&mut reader, &send(&mut sender, b"data"));
    let error = reader.is_readable().err();
    assert_eq!(data, if error.is_some() { "" } else { "data" }.as_bytes());
    error.map(|error| format!("{error:?}"))
}

#[test]
fn records_without_data_are_taken_only_as_the_protocol_has_them() {
    use ContentType::{Alert, ApplicationData as Data, ChangeCipherSpec, Handshake as Message};
    type Sent<'a> = &'a [(ContentType, &'a [u8])];
    let to_server = |suite, sent: Sent<'_>| error_after(pair(suite), sent);
    let to_client = |suite, sent: Sent<'_>| {
        let (client, server) = pair(suite);
        error_after((server, client), sent)
    };
    let (old, new) = (tls12(), tls13());
    let ticket: Sent<'_> = &[
        (Message, &[4, 0]),
        (Message, &[0, 2, 9]),
        (Message, &[9, 4, 0, 0, 0]),
    ];
    assert_eq!(to_client(new, ticket), None);
    assert_eq!(to_server(new, &[(Data, &[][..]); 32]), None);
    assert_eq!(to_server(new, &[(Alert, &[1, 90])]), None);
    assert_eq!(to_server(old, &[(Alert, &[1, 112])]), None);
    for (error, expected) in [
        (to_server(new, &[(Data, &[][..]); 33]), "TooManyEmpty"),
        (to_server(new, &[(Alert, &[1, 112])]), "AlertReceived"),
        (to_server(old, &[(Alert, &[2, 40])]), "AlertReceived"),
        (to_server(old, &[(Alert, &[1])]), "InappropriateMessage"),
        (
            to_server(old, &[(ChangeCipherSpec, &[1])]),
            "InappropriateMessage",
        ),
        (to_server(new, &[(Message, &[])]), "InappropriateMessage"),
        (to_server(new, ticket), "InappropriateHandshake"),
        (
            to_server(old, &[(Message, &[1, 0, 0, 50])]),
            "Renegotiation",
        ),
        (to_client(old, &[(Message, &[0, 0, 0, 0])]), "Renegotiation"),
        (
            to_server(old, &[(Message, &[24, 0, 0, 1, 0])]),
            "Renegotiation",
        ),
        (
            to_server(new, &[(Message, &[24, 0, 0, 1, 2])]),
            "InvalidKeyUpdate",
        ),
        (
            to_server(new, &[(Message, &[24, 0, 0, 2, 0])]),
            "TrailingData",
        ),
        (
            to_server(new, &[(Message, &[24, 0, 0, 1, 0, 24])]),
            "PendingFragment",
        ),
        (to_server(new, &[(Message, &[24, 0, 0, 1])]), "Interleaved"),
        // The old key counts no more.
        (
            to_server(new, &[(Message, &[24, 0, 0, 1]), (Message, &[0])]),
            "DecryptError",
        ),
        (to_client(new, &[(Message, &[4, 1, 0, 1])]), "TooLarge"),
    ] {
        assert!(
            error.as_ref().is_some_and(|error| error.contains(expected)),
            "{error:?}, not {expected}"
        );
    }
}
