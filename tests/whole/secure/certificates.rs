//! TLS: who gets in with which certificate, new files, and records through it.

use std::io::Write as _;
use std::net::TcpStream;

use ottla::wire::error_code::ErrorCode;

use super::sasl::is_served;
use super::{listen, secured};
use crate::lab::client::Client;
use crate::lab::keys::{Authority, Identity, parameters};
use crate::lab::records::{batch, consume, create_topic, produce};
use crate::lab::secured::AUTHORIZER;
use crate::lab::{Lab, assert_says, until};

#[test]
fn a_clients_certificate_must_be_trusted_and_valid_and_names_its_user() {
    let mut lab = Lab::alone().with_keys();
    let listed = Identity::self_signed("Listed");
    lab.write("ca.pem", lab.authority().pem() + &listed.certificate.pem());
    let rules = "ssl.principal.mapping.rules=RULE:CN=([A-Za-z]+)/$1/L";
    listen(
        &mut lab,
        "SSL",
        &[
            "ssl.client.auth=required",
            rules,
            AUTHORIZER,
            "super.users=User:root;User:listed",
        ],
    );
    let node = lab.node(1);
    let connect = |identity| {
        Client::connect_with(node.address(), |socket| {
            lab.authority().encrypt(socket, identity)
        })
    };
    let [root, bob, unnamed] = ["Root", "bob", "no.rule"].map(|name| lab.authority().issue(name));
    assert_eq!(
        create_topic(&mut connect(Some(&root)), "a"),
        ErrorCode::None
    );
    assert_eq!(
        create_topic(&mut connect(Some(&listed)), "b"),
        ErrorCode::None
    );
    assert_eq!(
        create_topic(&mut connect(Some(&bob)), "c"),
        ErrorCode::TopicAuthorizationFailed
    );

    let mut expired = parameters("Root");
    expired.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let (expired, foreign) = (
        lab.authority().sign(&expired),
        Authority::new("theirs").issue("Root"),
    );
    let unlisted = Identity::self_signed("Listed");
    for (identity, reason) in [
        (None, "sent no certificates"),
        (Some(&expired), "certificate expired"),
        (
            Some(&foreign),
            "not signed by an authority in the trust store",
        ),
        (Some(&unlisted), "not itself in the trust store"),
        (
            Some(&unnamed),
            "no rule of ssl.principal.mapping.rules matches \"CN=no.rule\"",
        ),
    ] {
        assert!(!is_served(&mut connect(identity)), "{reason}");
        assert_says(node, &["authentication failed", reason]);
    }
}

/// A client's own certificate in the trust store could sign others, and so log in under any name.
#[test]
fn only_an_authority_vouches_for_other_certificates() {
    let mut lab = Lab::alone().with_keys();
    let alice = Authority::of(parameters("alice"));
    lab.write("ca.pem", alice.pem());
    listen(&mut lab, "SSL", &["ssl.client.auth=required"]);
    let node = lab.node(1);
    let root = alice.issue("root");
    assert!(!is_served(&mut Client::connect_with(
        node.address(),
        |socket| lab.authority().encrypt(socket, Some(&root))
    )));
    assert_says(node, &["not signed by an authority"]);
}

#[test]
fn new_certificates_count_for_new_connections_and_drop_none() {
    let lab = secured("SSL", &[]);
    let node = lab.node(1);
    let mut open = lab.connect_tls(node.address());
    assert!(is_served(&mut open));
    let shown = || {
        let mut stream = lab
            .authority()
            .encrypt(TcpStream::connect(node.address()).unwrap(), None);
        stream.conn.complete_io(&mut stream.sock).unwrap();
        stream.conn.peer_certificates().unwrap()[0].clone()
    };
    let (first, renewed) = (shown(), lab.authority().issue("node"));

    lab.write("node.pem", renewed.certificate.pem());
    assert_says(
        node,
        &[
            "the previous certificates stay in use",
            "has no private key",
        ],
    );
    assert_eq!(shown(), first);
    lab.write("node.pem", renewed.pem());
    until("the new certificate is shown", || {
        shown() == *renewed.certificate.der()
    });
    assert!(is_served(&mut open));
}

/// Far more than the socket holds, so that writes are cut everywhere.
#[test]
fn records_of_every_size_come_back_through_tls_as_they_were() {
    let lab = secured("SSL", &["socket.send.buffer.bytes=4096"]);
    let node = lab.node(1);
    let mut client = lab.connect_tls(node.address());
    assert_eq!(create_topic(&mut client, "t"), ErrorCode::None);
    let sizes = (0..60).map(|round| [1, 16_384, 65_535, 900_000, 3, 70_000][round % 6] + round);
    let values: Vec<String> = sizes
        .map(|size| format!("{size},").chars().cycle().take(size).collect())
        .collect();
    for value in &values {
        assert_eq!(
            produce(&mut client, "t", -1, &batch(&[value])).0,
            ErrorCode::None
        );
    }
    assert!(consume(&mut client, "t") == values);
}

/// Java does so after 128 GiB.
#[test]
fn a_client_that_asks_for_new_keys_is_served_on() {
    let lab = secured("SSL", &[]);
    let node = lab.node(1);
    let mut client = Client::connect_with(node.address(), |socket| {
        let mut stream = lab.authority().encrypt(socket, None);
        stream.conn.complete_io(&mut stream.sock).unwrap();
        stream.conn.refresh_traffic_keys().unwrap();
        stream
    });
    assert!(is_served(&mut client) && is_served(&mut client));
}

#[test]
fn a_damaged_record_is_named_in_the_log() {
    let lab = secured("SSL", &[]);
    let node = lab.node(1);
    let socket = TcpStream::connect(node.address()).unwrap();
    let mut stream = lab.authority().encrypt(socket, None);
    stream.conn.complete_io(&mut stream.sock).unwrap();
    stream.sock.write_all(&[23, 3, 3, 0, 1, 0]).unwrap();
    assert_says(node, &["closed a connection", "cannot decrypt"]);
}

#[test]
fn a_client_with_the_wrong_protocol_is_named_in_the_log() {
    let lab = secured("PLAINTEXT", &[]);
    let node = lab.node(1);
    assert!(!is_served(&mut lab.connect_tls(node.address())));
    assert_says(node, &["the client speaks TLS, and this listener does not"]);
}
