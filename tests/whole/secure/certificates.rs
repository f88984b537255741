//! TLS: who gets in with which certificate, new files, and records through it.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use ottla::wire::error_code::ErrorCode;

use super::sasl::is_served;
use super::{listen, secured};
use crate::lab::client::Client;
use crate::lab::keys::{Authority, Identity, parameters};
use crate::lab::records::{batch, consume, create_topic, produce};
use crate::lab::run::{ottla, run_against};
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
    let expired = lab.authority().sign(&expired);
    let foreign = Authority::new("theirs").issue("Root");
    let unlisted = Identity::self_signed("Listed");
    for (identity, reason) in [
        (None, "sent no certificates"),
        (Some(&expired), "certificate expired"),
        (Some(&expired), "its subject is \"CN=Root\""),
        (
            Some(&foreign),
            "not signed by an authority in the trust store",
        ),
        (Some(&unlisted), "its issuer is \"CN=Listed\""),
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
    let first = shown();
    let renewed = lab.authority().issue("node");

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
    assert_eq!(consume(&mut client, "t"), values);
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

/// RFC 8446, section 6.1. Without the alert, OpenSSL reports "unexpected eof while reading".
#[test]
fn an_idle_client_and_one_of_a_stopping_node_get_close_notify() {
    let mut lab = secured("SSL", &["connections.max.idle.ms=2000"]);
    let connect = |lab: &Lab| {
        let mut stream = lab
            .authority()
            .encrypt(TcpStream::connect(lab.address(1)).unwrap(), None);
        // ApiVersions, version 0.
        stream
            .write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 255, 255])
            .unwrap();
        stream.read_exact(&mut [0; 4]).unwrap();
        stream
    };
    // rustls fails this read if the socket ends without the alert.
    connect(&lab).read_to_end(&mut Vec::new()).unwrap();
    listen(&mut lab, "SSL", &[]);
    let mut open = connect(&lab);
    lab.stop(1);
    open.read_to_end(&mut Vec::new()).unwrap();
}

/// The nodes refused each other for ever.
#[test]
fn a_certificate_for_servers_only_needs_another_way_to_authenticate_nodes() {
    let mut lab = Lab::three().with_keys();
    let mut for_servers = parameters("node");
    for_servers.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    lab.write("node.pem", lab.authority().sign(&for_servers).pem());
    let quorum = "listener.security.protocol.map=CONTROLLER:SSL";
    let line = format!(
        "node start --id 1 --peers 1@127.0.0.1:1,2@127.0.0.1:2 -c {quorum} -c \
         ssl.keystore.location={0}/node.pem -c ssl.truststore.location={0}/ca.pem",
        lab.path("").display()
    );
    let refused = ottla(&line.split(' ').collect::<Vec<_>>());
    let said = refused.stderr();
    assert!(
        refused.code() == 1 && said.contains("for servers only") && said.contains("--secret-file"),
        "{said}"
    );
    lab.write("shared", "0123456789abcdef0123456789abcdef");
    let line = format!(
        "{line} -c ssl.client.auth=required --secret-file {}",
        lab.path("shared").display()
    );
    let said = ottla(&line.split(' ').collect::<Vec<_>>()).stderr();
    assert!(
        said.contains("listener.name.controller.ssl.client.auth=none"),
        "{said}"
    );
    lab.listen("SSL", &[quorum, "cluster.allow.unauthenticated.nodes=true"]);
}

/// Makes `NAME.key` and `NAME.crt`, signed by `BY.key`.
fn sign(lab: &Lab, name: &str, subject: &str, by: &str, extensions: &str) {
    lab.openssl(&format!(
        "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={subject} -keyout \
         {name}.key -out {name}.csr"
    ));
    lab.write("extensions", extensions);
    // Without extensions, OpenSSL before 3.2 makes version 1.
    let more = if extensions.is_empty() {
        ""
    } else {
        " -extfile extensions"
    };
    lab.openssl(&format!("x509 -req -in {name}.csr -CA {by}.crt -CAkey {by}.key -set_serial 1 -days 2 -out {name}.crt{more}"));
}

#[test]
fn legacy_certificates_need_their_setting_and_a_trusted_signature() {
    let mut lab = Lab::alone().with_keys();
    for name in ["root", "other"] {
        lab.openssl(&format!(
            "req -x509 -newkey rsa:2048 -nodes -subj /CN=root -keyout {name}.key -out {name}.crt"
        ));
    }
    for (name, subject, by, extensions) in [
        ("own", "localhost", "root", ""),
        ("old", "alice", "root", ""),
        ("marked", "alice", "root", "basicConstraints=CA:TRUE"),
        ("foreign", "alice", "other", ""),
        ("of-a-user", "admin", "old", ""),
        (
            "server",
            "alice",
            "root",
            "basicConstraints=CA:TRUE\nextendedKeyUsage=serverAuth",
        ),
    ] {
        sign(&lab, name, subject, by, extensions);
    }
    let read = |name: &str| std::fs::read_to_string(lab.path(name)).unwrap();
    lab.write("of-a-user.crt", read("of-a-user.crt") + &read("old.crt"));
    let legacy = "ssl.allow.legacy.certificates=true";
    let settings = [
        "ssl.keystore.location={}/own.crt",
        "ssl.key.location={}/own.key",
        "ssl.truststore.location={}/root.crt",
        "ssl.client.auth=required",
        "advertised.listeners=SSL://localhost:0",
    ];
    let list = |lab: &Lab, host: &str, name: &str, more: &str| {
        let stores = format!(
            "ssl.truststore.location={0}/root.crt\nssl.keystore.location={0}/{name}.crt\nssl.key.location={0}/{name}.key",
            lab.path("").display()
        );
        lab.write(
            "client.properties",
            format!("security.protocol=SSL\n{stores}\n{more}"),
        );
        let line = format!(
            "topic list --timeout 5s --command-config {}",
            lab.path("client.properties").display()
        );
        run_against(&format!("{host}:{}", lab.address(1).port()), &line, "")
    };

    lab.listen("SSL", &settings);
    list(&lab, "localhost", "old", "").assert_failed(&[
        "ssl.allow.legacy.certificates=true",
        "OTTLA_SSL_ALLOW_LEGACY_CERTIFICATES",
    ]);
    assert_ne!(list(&lab, "localhost", "marked", legacy).code(), 0);
    assert_says(
        lab.node(1),
        &["ssl.allow.legacy.certificates=true", "CN=alice"],
    );

    lab.listen("SSL", &[&settings[..], &[legacy]].concat());
    for (name, version) in [
        ("old", "TLSv1.3"),
        ("old", "TLSv1.2"),
        ("marked", "TLSv1.3"),
    ] {
        list(
            &lab,
            "localhost",
            name,
            &format!("{legacy}\nssl.enabled.protocols={version}"),
        )
        .succeeded();
    }
    for name in ["foreign", "of-a-user", "server"] {
        assert_ne!(list(&lab, "localhost", name, legacy).code(), 0, "{name}");
    }
    list(&lab, "127.0.0.1", "old", legacy).assert_failed(&["the host"]);
}
