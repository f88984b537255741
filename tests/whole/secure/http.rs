//! The HTTP listener lets nobody in whom the client listeners would keep out, and answers probes
//! whatever strangers do.

use std::io::Read as _;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use ottla::wire::error_code::ErrorCode;

use super::sasl::{create_user, log_in, logged_in, login};
use super::{listen, secured};
use crate::lab::client::Client;
use crate::lab::http::{http_address, http_get, http_socket};
use crate::lab::keys::Identity;
use crate::lab::run::{against, finish};
use crate::lab::secured::{AUTHORIZER, PASSWORD};
use crate::lab::{Lab, assert_says, until};

/// A2. The old password stayed valid for the SCRAM mechanism that no listener offers.
#[test]
fn a_replaced_password_opens_nothing() {
    let mut lab = Lab::alone().with_keys();
    lab.write("admin.txt", "the old one");
    listen(
        &mut lab,
        "SASL_PLAINTEXT",
        &["sasl.enabled.mechanisms=SCRAM-SHA-256,PLAIN"],
    );
    let node = lab.node(1);
    let with_old = |mechanism| {
        let mut client = Client::connect(node.address());
        log_in(&mut client, &login(mechanism, "admin", "the old one")).map(|_| client)
    };
    assert_eq!(
        create_user(&mut with_old(super::sasl::SCRAM).unwrap(), "admin"),
        ErrorCode::None
    );
    let status = |password| {
        http_get(
            http_socket(node),
            "/metrics",
            Some(&format!("admin:{password}")),
        )
        .0
    };
    assert_eq!([status("the old one"), status(PASSWORD)], [401, 200]);
    assert!(with_old(ottla::config::security::sasl::Mechanism::Plain).is_err());
}

/// A2.
#[test]
fn where_the_listener_wants_a_certificate_and_a_password_http_wants_both() {
    let lab = secured(
        "SASL_SSL",
        &[
            "listener.name.sasl_ssl.ssl.client.auth=required",
            "http.listener=https://127.0.0.1:0",
            "listener.name.http.ssl.client.auth=requested",
        ],
    );
    let node = lab.node(1);
    let carol = lab.authority().issue("carol");
    let admin = format!("admin:{PASSWORD}");
    let status = |identity: Option<&Identity>, login| {
        http_get(
            lab.authority().encrypt(http_socket(node), identity),
            "/metrics",
            login,
        )
        .0
    };
    assert_eq!(status(None, Some(&*admin)), 401);
    assert_says(node, &["requires a trusted certificate as well"]);
    assert_eq!(status(Some(&carol), None), 401);
    assert_eq!(status(Some(&carol), Some(&*admin)), 200);
}

/// A1. A node with an empty disk had no ACL yet that denied anything.
#[test]
fn only_super_users_are_served_until_the_acls_are_loaded() {
    let mut lab = Lab::three().with_keys();
    let users = "sasl.jaas.config=M required user_root=\"a\" user_guest=\"b\";";
    lab.listen(
        "SASL_PLAINTEXT",
        &[
            AUTHORIZER,
            "allow.everyone.if.no.acl.found=true",
            "super.users=User:root",
            "sasl.enabled.mechanisms=PLAIN",
            users,
            "cluster.secret.file={}/secret.txt",
        ],
    );
    let statuses = |address: &str| {
        ["root:a", "guest:b"].map(|login| {
            http_get(
                TcpStream::connect(address).unwrap(),
                "/debug/settings.jsonl",
                Some(login),
            )
            .0
        })
    };
    let address = http_address(lab.node(1), "http");
    assert_eq!(statuses(&address), [200, 200]);
    for id in lab.running() {
        lab.kill(id);
    }
    lab.wipe(1);
    let restarted = lab.commands[0].clone().arguments(["--http", &address]);
    let _alone = restarted.spawn().unwrap();
    until("the node listens", || TcpStream::connect(&address).is_ok());
    assert_eq!(statuses(&address), [200, 403]);
}

/// A2. Compose passes an empty value for a variable that is not set.
#[test]
fn an_empty_password_is_none() {
    let lab = secured(
        "SASL_PLAINTEXT",
        &[
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.jaas.config=M required user_root=\"\";",
        ],
    );
    assert_eq!(
        http_get(http_socket(lab.node(1)), "/metrics", Some("root:")).0,
        401
    );
}

/// The probe waited for the five seconds after which silent connections time out.
#[test]
fn silent_connections_make_room_for_a_probe() {
    let lab = secured("SASL_PLAINTEXT", &[]);
    let node = lab.node(1);
    let mut silent: Vec<_> = (0..500).map(|_| http_socket(node)).collect();
    assert_eq!(http_get(http_socket(node), "/livez", None).0, 200);
    let mut newest = silent.pop().unwrap();
    newest
        .set_read_timeout(Some(Duration::from_millis(1)))
        .unwrap();
    assert!(
        newest.read(&mut [0]).is_err(),
        "the newest one is still open"
    );
    silent[0].set_nonblocking(true).unwrap();
    assert_eq!(
        silent[0].read(&mut [0]).unwrap(),
        0,
        "the oldest one is closed"
    );
    logged_in(Client::connect(node.address()), "admin");
}

/// In a pod, the certificate does not name the loopback address, and the working directory is
/// read-only.
#[test]
fn a_bundle_is_made_over_loopback_from_a_read_only_directory() {
    let lab = secured("SSL", &["http.listener=https://127.0.0.1:0"]);
    let port = http_socket(lab.node(1)).peer_addr().unwrap().port();
    let bundle = |authority| {
        let line = format!(
            "debug bundle --http https://localhost:{port} --tls-ca {}",
            lab.path(authority).display()
        );
        let mut command = against("", &line);
        // Not even root can create a file there.
        let read_only = if cfg!(target_os = "linux") {
            "/proc"
        } else {
            "/"
        };
        command.current_dir(read_only).env("TMPDIR", lab.path(""));
        finish(command.spawn().unwrap(), b"")
    };
    assert!(std::fs::exists(bundle("ca.pem").succeeded().trim()).unwrap());
    bundle("other-ca.pem").assert_failed(&["not signed"]);
}

/// An overloaded node gives up the handshake. Its operator was told that the listener does not
/// speak TLS.
#[test]
fn a_listener_that_hangs_up_is_not_called_plain() {
    let lab = Lab::alone().with_keys();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            socket.read_exact(&mut [0]).unwrap();
        }
    });
    let done = lab.try_run(
        &format!("debug bundle --http https://{address} --tls-ca ca.pem"),
        "",
    );
    done.assert_failed(&["closed the connection", "overloaded"]);
}
