//! A token issuer that stands behind a web application firewall.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use crate::lab::keys::Signer;
use crate::lab::{Lab, assert_says};

/// Serves its keys only to requests with ottla's `User-Agent`. Returns its URL.
fn issuer() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let lines = BufReader::new(&socket).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|it| !it.is_empty()).collect();
            let answer = if head.iter().any(|it| it.starts_with("user-agent: ottla/")) {
                format!("HTTP/1.0 200 OK\r\n\r\n{}", Signer(1).key_set())
            } else {
                "HTTP/1.0 403 Forbidden\r\n\r\n".to_owned()
            };
            let _ = socket.write_all(answer.as_bytes());
        }
    });
    url
}

/// Requests for keys had no `User-Agent`, so a firewall refused them and nobody could log in.
#[test]
fn keys_come_through_a_firewall_that_wants_a_user_agent() {
    let url = format!("sasl.oauthbearer.jwks.endpoint.url={}", issuer());
    let mut lab = Lab::alone().with_keys();
    lab.write("token", Signer(1).token("ottla", 600));
    super::listen(
        &mut lab,
        "SASL_PLAINTEXT",
        &[
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.expected.audience=ottla",
            "sasl.oauthbearer.expected.issuer=tests",
            &url,
            "super.users=User:alice",
        ],
    );
    assert_says(lab.node(1), &["loaded the keys that sign tokens"]);
    lab.run("topic list --token-file token", "");
}
