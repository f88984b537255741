//! SASL: what is refused and how, and how long a session lasts.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use ottla::config::security::Lookup;
use ottla::config::security::sasl::Mechanism;
use ottla::config::security::tls::TlsConfig;
use ottla::security::client::Login;
use ottla::security::tls::ServerTls;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::api_versions::ApiVersionsRequest;
use ottla::wire::messages::metadata::MetadataRequest;
use ottla::wire::messages::sasl_authenticate::SaslAuthenticateRequest;

use super::sasl::{SCRAM, create_user, handshake, is_served, log_in, logged_in, login, user};
use super::{listen, secured};
use crate::lab::client::Client;
use crate::lab::http::{http_get, http_socket};
use crate::lab::keys::Signer;
use crate::lab::secured::PASSWORD;
use crate::lab::{Lab, assert_says, until};

const TOKENS: [&str; 3] = [
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER",
    "sasl.oauthbearer.expected.audience=ottla",
    "sasl.oauthbearer.expected.issuer=tests",
];

/// A3.
#[test]
fn a_failed_login_is_told_closed_and_logged_once_without_its_secret() {
    let mut lab = Lab::alone().with_keys();
    lab.write("jwks", Signer(1).key_set());
    listen(
        &mut lab,
        "SASL_SSL",
        &[
            &TOKENS[..],
            &["sasl.oauthbearer.jwks.endpoint.url=file://{}/jwks"],
        ]
        .concat(),
    );
    let node = lab.node(1);
    let tokens = [("ottla", 600), ("ottla", -600), ("billing", 600)]
        .map(|(audience, seconds)| Signer(1).token(audience, seconds));
    let [good, expired, others] = tokens.clone().map(|token| Login::Token(token.into()));
    for right in [
        good,
        user("admin"),
        login(Mechanism::Plain, "admin", PASSWORD),
    ] {
        let mut client = lab.connect_tls(node.address());
        log_in(&mut client, &right).unwrap();
        assert!(is_served(&mut client));
    }
    let failed = ErrorCode::SaslAuthenticationFailed;
    let wrong = "a-wrong-password";
    let refused = [
        (
            login(SCRAM, "admin", wrong),
            failed,
            "SCRAM-SHA-256: user \"admin\": wrong password",
        ),
        (
            login(Mechanism::Plain, "admin", wrong),
            failed,
            "PLAIN: user \"admin\": wrong password",
        ),
        (
            user("mal\nlory"),
            failed,
            "user \"mal\\nlory\": no such user",
        ),
        (
            login(
                Mechanism::parse("SCRAM-SHA-512").unwrap(),
                "admin",
                PASSWORD,
            ),
            ErrorCode::UnsupportedSaslMechanism,
            "is not offered",
        ),
        (expired, failed, "the token has expired"),
        (others, failed, "the audience \"billing\""),
    ];
    for (login, code, reason) in &refused {
        let mut client = lab.connect_tls(node.address());
        assert_eq!(log_in(&mut client, login), Err(*code), "{reason}");
        assert!(client.is_closed_by_the_node());
        assert_says(node, &["authentication failed", reason]);
    }
    let log = node.output().join("\n");
    assert_eq!(log.matches("authentication failed").count(), refused.len());
    let mut secrets = tokens.iter().map(String::as_str).chain([PASSWORD, wrong]);
    assert!(secrets.all(|secret| !log.contains(secret)), "{log}");
}

#[test]
fn after_a_handshake_of_version_0_messages_have_no_header() {
    let lab = secured("SASL_PLAINTEXT", &[]);
    let node = lab.node(1);
    for (password, is_right) in [(PASSWORD, true), ("wrong", false)] {
        let mut client = Client::connect(node.address());
        assert_eq!(
            handshake(&mut client, 0, SCRAM.name()),
            Some(ErrorCode::None)
        );
        let login = login(SCRAM, "admin", password);
        let mut next = Some(login.begin());
        while let Some((message, conversation)) = next {
            client.send_frame(&message);
            next = client
                .receive()
                .and_then(|answer| conversation.answer(&answer).unwrap());
        }
        assert_eq!(is_served(&mut client), is_right);
    }
}

#[test]
fn a_session_ends_unless_the_same_user_logs_in_again() {
    let lab = secured("SASL_PLAINTEXT", &["connections.max.reauth.ms=3000"]);
    let node = lab.node(1);
    let connect = || logged_in(Client::connect(node.address()), "admin");
    assert_eq!(create_user(&mut connect(), "bob"), ErrorCode::None);
    let [mut renewing, mut changing, mut lazy] = [(); 3].map(|()| connect());
    until("the session ends", || !is_served(&mut lazy));

    assert_eq!(log_in(&mut renewing, &user("admin")), Ok(3_000));
    assert!(is_served(&mut renewing));
    assert_eq!(
        log_in(&mut changing, &user("bob")),
        Err(ErrorCode::SaslAuthenticationFailed)
    );
    assert!(!is_served(&mut changing));
    assert_says(
        node,
        &["\"User:admin\" tried to re-authenticate as a different user, \"User:bob\""],
    );
}

/// A2: requests that are sent behind a login, before its answer, are not served if it fails.
#[test]
fn requests_behind_a_failed_login_are_not_served() {
    let lab = secured(
        "SASL_PLAINTEXT",
        &[
            "sasl.enabled.mechanisms=PLAIN",
            "connections.max.reauth.ms=600000",
        ],
    );
    let node = lab.node(1);
    for is_second_login in [false, true] {
        let mut client = Client::connect(node.address());
        if is_second_login {
            log_in(&mut client, &login(Mechanism::Plain, "admin", PASSWORD)).unwrap();
        }
        assert_eq!(handshake(&mut client, 1, "PLAIN"), Some(ErrorCode::None));
        client.send_request(
            2,
            &SaslAuthenticateRequest {
                auth_bytes: b"\0admin\0wrong".into(),
            },
        );
        client.send_request(12, &MetadataRequest::default());
        // The refusal, unless the reset that an unread request causes has overtaken it.
        client.receive();
        assert!(client.is_closed_by_the_node());
    }
}

#[test]
fn api_versions_in_the_middle_of_a_login_is_answered_before_the_connection_closes() {
    let lab = secured("SASL_PLAINTEXT", &[]);
    let mut client = Client::connect(lab.node(1).address());
    assert_eq!(
        handshake(&mut client, 1, SCRAM.name()),
        Some(ErrorCode::None)
    );
    let code = client.call(0, &ApiVersionsRequest::default(), |it| it.error_code);
    assert_eq!(code, ErrorCode::IllegalSaslState);
    assert!(client.is_closed_by_the_node());
}

#[test]
fn keys_are_fetched_cached_and_follow_a_rotation() {
    let issuer = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!(
        "sasl.oauthbearer.jwks.endpoint.url=http://{}/keys",
        issuer.local_addr().unwrap()
    );
    // The signer whose keys are served; with 0 the issuer fails.
    let current = Arc::new(AtomicU8::new(1));
    let served = current.clone();
    std::thread::spawn(move || {
        for mut socket in issuer.incoming().flatten() {
            BufReader::new(&socket)
                .lines()
                .map_while(Result::ok)
                .find(String::is_empty);
            let _ = match served.load(Ordering::Relaxed) {
                0 => write!(socket, "HTTP/1.1 503 Away\r\n\r\n"),
                signer => write!(
                    socket,
                    "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{}",
                    Signer(signer).key_set()
                ),
            };
        }
    });
    let lab = secured("SASL_PLAINTEXT", &[&TOKENS[..], &[&url]].concat());
    let node = lab.node(1);
    let log_in = |signer| {
        log_in(
            &mut Client::connect(node.address()),
            &Login::Token(Signer(signer).token("ottla", 600).into()),
        )
    };
    let lifetime = log_in(1).unwrap();
    assert!(
        (500_000..=600_000).contains(&lifetime),
        "the session ends with the token: {lifetime}"
    );

    current.store(2, Ordering::Relaxed);
    until("the new key is known", || log_in(2).is_ok());
    assert_eq!(log_in(1), Err(ErrorCode::SaslAuthenticationFailed));
    current.store(0, Ordering::Relaxed);
    assert_eq!(log_in(1), Err(ErrorCode::NetworkException));
    assert_says(node, &["could not load the keys", "503"]);
    log_in(2).unwrap();
}

/// A3.
#[test]
fn keys_come_over_a_redirect_from_an_issuer_with_its_own_authority() {
    let mut lab = Lab::alone().with_keys();
    let given = |key: &str| {
        (key == "ssl.keystore.location").then(|| lab.path("node.pem").display().to_string())
    };
    let tls = ServerTls::server(&TlsConfig::resolve(&Lookup::new(&given)).unwrap()).unwrap();
    let issuer = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!(
        "sasl.oauthbearer.jwks.endpoint.url=https://node:hunter2@{}/moved?key=hunter2",
        issuer.local_addr().unwrap()
    );
    std::thread::spawn(move || {
        for socket in issuer.incoming().flatten() {
            let mut stream = rustls::StreamOwned::new(
                rustls::ServerConnection::new(tls.current()).unwrap(),
                socket,
            );
            let head: Vec<_> = BufReader::new(&mut stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .collect();
            let (status, keys) = if head.concat().starts_with("GET /keys") {
                ("200 OK", Signer(1).key_set())
            } else {
                ("302 Found", String::new())
            };
            let _ = write!(
                stream,
                "HTTP/1.1 {status}\r\nLocation: /keys\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{keys}",
                keys.len()
            );
        }
    });
    let token = Login::Token(Signer(1).token("ottla", 600).into());
    listen(&mut lab, "SASL_PLAINTEXT", &[&TOKENS[..], &[&url]].concat());
    assert_says(
        lab.node(1),
        &["could not load the keys", "not signed by an authority"],
    );
    assert!(!lab.node(1).output().concat().contains("hunter2"));
    let jaas =
        "sasl.jaas.config=OAuthBearerLoginModule required ssl.truststore.location=\"{}/ca.pem\";";
    listen(
        &mut lab,
        "SASL_PLAINTEXT",
        &[&TOKENS[..], &[&url, jaas]].concat(),
    );
    log_in(&mut lab.connect(1), &token).unwrap();
    let (status, settings) = http_get(
        http_socket(lab.node(1)),
        "/debug/settings.jsonl",
        Some(&format!("admin:{PASSWORD}")),
    );
    assert_eq!(status, 200);
    assert!(!(settings + &lab.node(1).output().concat()).contains("hunter2"));
}
