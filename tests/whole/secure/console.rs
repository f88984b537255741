//! Who may do what through the console's API. The proofs in `tests/proofs/console` try the pages in a browser.

use ottla_jepsen::launch::NodeProcess;
use serde_json::{Value, json};

use super::secured;
use crate::lab::client::Transport;
use crate::lab::http::{basic, exchange, http_socket, status_and_body};
use crate::lab::secured::{AUTHORIZER, PASSWORD};

/// The status and the JSON of a call with one more header.
pub(super) fn post(node: &NodeProcess, call: &str, header: &str, body: &Value) -> (u16, Value) {
    post_over(http_socket(node), call, header, body)
}

fn post_over(socket: impl Transport, call: &str, header: &str, body: &Value) -> (u16, Value) {
    let body = body.to_string();
    let head = format!(
        "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}\r\n{header}",
        body.len()
    );
    let head = format!("POST /console/api/{call} HTTP/1.1\r\n{head}");
    let (status, body) = status_and_body(&exchange(socket, &head, &body));
    (status, serde_json::from_str(&body).unwrap_or_default())
}

pub(super) fn command(command: &str, names: &[&str], flags: &[&str], input: &str) -> Value {
    json!({ "command": command, "names": names, "flags": flags, "input": input })
}

/// The header of a new session.
pub(super) fn sign_in(node: &NodeProcess, user: &str, password: &str) -> Option<String> {
    let header = basic(&format!("{user}:{password}"));
    let (_, answer) = post(node, "login", &header, &json!({}));
    Some(format!("X-Ottla-Session: {}", answer["session"].as_str()?))
}

/// A1, A2.
#[test]
fn a_user_does_what_the_acls_allow_until_the_password_changes() {
    let lab = secured("SASL_PLAINTEXT", &[AUTHORIZER, "audit.log={}/audit"]);
    let node = lab.node(1);
    let list = command("topic list", &[], &[], "");
    assert_eq!(post(node, "run", "X-Ottla-Session: guessed", &list).0, 401);
    assert_eq!(sign_in(node, "admin", "wrong"), None);
    let admin = sign_in(node, "admin", PASSWORD).unwrap();
    for step in [
        command("topic create", &["open"], &[], ""),
        command("topic create", &["hidden"], &[], ""),
        command("produce", &["open"], &[], "hello"),
        command("user create", &["bob"], &[], PASSWORD),
        command(
            "acl add",
            &[],
            &["--allow=bob", "--topic=open", "--operation=read"],
            "",
        ),
    ] {
        let (status, answer) = post(node, "run", &admin, &step);
        assert_eq!((status, &answer["error"]), (200, &Value::Null), "{step}");
    }
    let bob = sign_in(node, "bob", PASSWORD).unwrap();
    let run = |name, names| post(node, "run", &bob, &command(name, names, &[], "x")).1;
    assert_eq!(
        run("find", &["open"])["report"]["records"][0]["value"],
        "hello"
    );
    assert_eq!(
        run("top", &["topics"])["report"]["topics"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    for (name, names) in [
        ("find", &["hidden"]),
        ("produce", &["open"]),
        ("top", &["clients"]),
        ("topic delete", &["open"]),
    ] {
        assert!(run(name, names)["error"].is_string(), "{name}");
    }
    let audit = std::fs::read_to_string(lab.path("audit")).unwrap();
    assert!(audit.lines().last().unwrap().contains("User:bob"));
    post(
        node,
        "run",
        &admin,
        &command("user passwd", &["bob"], &[], "another"),
    );
    assert_eq!(post(node, "run", &bob, &list).0, 401);
    post(node, "logout", &admin, &json!({}));
    assert_eq!(post(node, "run", &admin, &list).0, 401);
}

/// Listeners with SASL ignore `ssl.client.auth`, and yet a certificate that it asked for signed in to the console.
#[test]
fn a_certificate_signs_in_only_if_the_http_listener_itself_asks_for_one() {
    for (setting, expected) in [
        ("ssl.client.auth=requested", (401, None)),
        (
            "listener.name.http.ssl.client.auth=requested",
            (200, Some("User:CN=alice")),
        ),
    ] {
        let lab = secured("SASL_SSL", &["http.listener=https://127.0.0.1:0", setting]);
        let node = lab.node(1);
        let alice = lab.authority().issue("alice");
        let [with, without] = [Some(&alice), None].map(|identity| {
            let socket = lab.authority().encrypt(http_socket(node), identity);
            post_over(socket, "user", "Origin: https://localhost", &json!({}))
        });
        assert_eq!(
            (with.0, with.1["principal"].as_str()),
            expected,
            "{setting}"
        );
        assert_eq!(without.0, 401, "{setting}");
    }
}

#[test]
fn without_users_it_only_reads_unless_told_otherwise() {
    for (setting, statuses) in [
        ("auto", [200, 403]),
        ("read", [200, 403]),
        ("write", [200, 200]),
        ("off", [405, 405]),
    ] {
        let lab = secured("PLAINTEXT", &[&format!("http.console={setting}")]);
        let node = lab.node(1);
        let calls = [
            command("topic list", &[], &[], ""),
            command("topic create", &["t"], &[], ""),
        ];
        assert_eq!(
            calls
                .each_ref()
                .map(|call| post(node, "run", "Origin: http://localhost", call).0),
            statuses,
            "{setting}"
        );
        assert_eq!(
            post(node, "run", "Origin: http://localhost:3000", &calls[0]).0,
            403
        );
    }
}
