//! Who may do what through the console's API. The proofs in `tests/proofs/console` try the pages in
//! a browser.

use ottla_launch::NodeProcess;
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

/// Listeners with SASL ignore `ssl.client.auth`, and yet a certificate that it asked for signed in
/// to the console.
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

fn registration(subject: &str, avro_type: &str) -> Value {
    command(
        "schema register",
        &[subject],
        &["--format=avro"],
        &json!(avro_type).to_string(),
    )
}

/// Creates a user who may write the topic `open`, and signs that user in.
fn sign_in_writer(node: &NodeProcess, admin: &str) -> String {
    let grant = ["--allow=bob", "--topic=open", "--operation=write"];
    post(
        node,
        "run",
        admin,
        &command("user create", &["bob"], &[], PASSWORD),
    );
    post(node, "run", admin, &command("acl add", &[], &grant, ""));
    sign_in(node, "bob", PASSWORD).unwrap()
}

/// A1.
#[test]
fn schemas_are_registered_and_deleted_with_the_users_permissions() {
    let lab = secured("SASL_PLAINTEXT", &[AUTHORIZER]);
    let node = lab.node(1);
    let admin = sign_in(node, "admin", PASSWORD).unwrap();
    let bob = sign_in_writer(node, &admin);
    let deletion = command("schema delete", &["open-value"], &[], "");
    for (user, call, is_allowed) in [
        (&bob, registration("open-value", "int"), true),
        (&bob, registration("hidden-value", "int"), false),
        (&bob, deletion.clone(), false),
        (&admin, deletion, true),
    ] {
        let (_, answer) = post(node, "run", user, &call);
        assert_eq!(answer["error"].is_null(), is_allowed, "{call}: {answer}");
    }
}

/// A1. Every user of the console could read all schemas that the operator's login can read.
#[test]
fn an_outside_registry_shows_only_permitted_subjects_and_is_never_changed() {
    let outside = secured("PLAINTEXT", &[]);
    outside.run("schema register open-value - --format avro", "\"int\"");
    outside.run("schema register hidden-value - --format avro", "\"long\"");
    let hidden_id = format!("--id={}", outside.json("schema show hidden-value")["id"]);
    let address = http_socket(outside.node(1)).peer_addr().unwrap();
    let setting = format!("http.console.registry.url=http://{address}");
    let lab = secured("SASL_PLAINTEXT", &[AUTHORIZER, &setting]);
    let node = lab.node(1);
    let admin = sign_in(node, "admin", PASSWORD).unwrap();
    let bob = sign_in_writer(node, &admin);
    let (_, list) = post(node, "run", &bob, &command("schema list", &[], &[], ""));
    assert_eq!(
        list["report"]["subjects"].as_array().unwrap().len(),
        1,
        "{list}"
    );
    for (user, call, is_allowed) in [
        (&bob, command("schema show", &["open-value"], &[], ""), true),
        (
            &bob,
            command("schema show", &["hidden-value"], &[], ""),
            false,
        ),
        (&bob, command("schema show", &[], &[&hidden_id], ""), false),
        (&admin, command("schema show", &[], &[&hidden_id], ""), true),
        (&admin, registration("new-value", "int"), false),
        (
            &admin,
            command("schema delete", &["open-value"], &[], ""),
            false,
        ),
    ] {
        let (_, answer) = post(node, "run", user, &call);
        assert_eq!(answer["error"].is_null(), is_allowed, "{call}: {answer}");
    }
}

/// Viewing a group or a transaction used to create its coordinator's topic.
#[test]
fn a_read_only_console_creates_no_topic_and_changes_no_schema() {
    let lab = secured("PLAINTEXT", &["http.console=read"]);
    let run = |call: Value| post(lab.node(1), "run", "Origin: http://localhost", &call);
    for name in ["group describe", "txn describe", "schema show"] {
        assert!(
            run(command(name, &["x"], &[], "")).1["error"].is_string(),
            "{name}"
        );
    }
    assert_eq!(lab.json("topic list --internal")["topics"], json!([]));
    assert_eq!(run(registration("s", "int")).0, 403);
    assert_eq!(run(command("schema delete", &["s"], &[], "")).0, 403);
}
