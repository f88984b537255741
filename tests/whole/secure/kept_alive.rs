//! An HTTP connection that is kept alive does not outlive the login or the certificate with which
//! it began.

use super::listen;
use super::sasl::{SCRAM, create_user, log_in, login};
use crate::lab::client::{Client, Transport};
use crate::lab::http::{basic, http_socket, round_trip, status_and_body};
use crate::lab::keys::Authority;
use crate::lab::secured::PASSWORD;
use crate::lab::{Lab, until};

/// `None` if the node closes the connection. Each of the `headers` ends with a line break.
fn status(stream: &mut dyn Transport, path: &str, headers: &str) -> Option<u16> {
    let response = round_trip(stream, &format!("GET {path} HTTP/1.1\r\n{headers}\r\n"))?;
    Some(status_and_body(&response).0)
}

/// A2.
#[test]
fn each_request_needs_a_password_that_is_still_right() {
    let mut lab = Lab::alone().with_keys();
    lab.write("admin.txt", "the old one");
    listen(
        &mut lab,
        "SASL_PLAINTEXT",
        &["sasl.enabled.mechanisms=SCRAM-SHA-256"],
    );
    let mut admin = Client::connect(lab.address(1));
    log_in(&mut admin, &login(SCRAM, "admin", "the old one")).unwrap();
    let with = |password: &str| basic(&format!("admin:{password}")) + "\r\n";
    let old = with("the old one");
    let mut socket = http_socket(lab.node(1));
    let mut ask = |headers: &str| status(&mut socket, "/metrics", headers).unwrap();
    assert_eq!(
        [&*old, &old, "", &with("the odd one"), &old].map(&mut ask),
        [200, 200, 401, 401, 200]
    );
    assert!(!create_user(&mut admin, "admin").is_error());
    assert_eq!([&*old, &with(PASSWORD)].map(&mut ask), [401, 200]);
}

/// A2.
#[test]
fn a_new_trust_store_ends_only_the_connections_that_it_does_not_trust() {
    let mut lab = Lab::alone().with_keys();
    let staying = Authority::new("staying");
    let leaving = Authority::new("leaving");
    lab.write("clients.pem", staying.pem() + &leaving.pem());
    listen(
        &mut lab,
        "SSL",
        &[
            "http.listener=https://127.0.0.1:0",
            "listener.name.http.ssl.client.auth=required",
            "listener.name.http.ssl.truststore.location={}/clients.pem",
        ],
    );
    let connect = |authority: &Authority| {
        let identity = authority.issue("carol");
        lab.authority()
            .encrypt(http_socket(lab.node(1)), Some(&identity))
    };
    let probe = |stream: &mut dyn Transport| status(stream, "/livez", "");
    let mut kept = [&staying, &leaving].map(connect);
    assert_eq!(kept.each_mut().map(|it| probe(it)), [Some(200); 2]);
    lab.write("clients.pem", staying.pem());
    until("the new trust store is in use", || {
        probe(&mut connect(&leaving)).is_none()
    });
    assert_eq!(kept.each_mut().map(|it| probe(it)), [Some(200), None]);
}
