//! Who may call the registry.

use std::net::TcpStream;

use serde_json::{Value, json};

use super::{assert_refused, call, schema, send, send_text};
use crate::lab::http::{basic, http_socket};
use crate::lab::secured::{ADMINISTRATOR, AUTHORIZER, PASSWORD};
use crate::lab::{IDS, Lab, free_address, until_answer};

#[test]
fn the_registrys_own_port_serves_nothing_else_and_no_other_site() {
    let address = free_address();
    let lab = Lab::with(&[&format!("schema.registry.listener={address}")]);
    let connect = || TcpStream::connect(address).unwrap();
    let own = |line, headers, body: &Value| send(connect(), line, headers, body);
    let register = "POST /subjects/s/versions";
    assert_refused(
        &own(register, "Host: other.example\r\n", &schema("A")),
        40301,
        "http.allowed.hosts",
    );
    assert_refused(
        &own(
            register,
            "Host: localhost\r\nOrigin: http://other.example\r\n",
            &schema("A"),
        ),
        40301,
        "other.example",
    );
    // The node closes a silent connection, so this text must be ready before the client connects.
    let large = schema(&"A".repeat(5 << 20)).to_string();
    assert_refused(&send_text(connect(), register, "", &large), 413, "at most");
    assert_refused(&own("GET /metrics", "", &Value::Null), 404, "/metrics");
    assert_eq!(own(register, "", &schema("B"))["id"], 1);
    assert_eq!(call(&lab, 1, "GET /subjects"), json!(["s"]));
}

/// Two of the nodes pass their calls on, and must do so in the user's name (A1).
#[test]
fn a1_acls_decide_by_subject_on_every_node_and_changes_are_audited() {
    let mut lab = Lab::three().with_keys();
    lab.listen(
        "SASL_PLAINTEXT",
        &[
            ADMINISTRATOR,
            AUTHORIZER,
            "cluster.secret.file={}/secret.txt",
            "audit.log={}/audit",
        ],
    );
    for line in [
        "user create app --new-password-file admin.txt",
        "acl add --deny app --operation read --subject orders-key",
        "acl add --allow app --operation write --topic orders",
        "acl add --allow app --operation describe --subject shared",
    ] {
        lab.run(
            &format!("{line} --user admin --password-file admin.txt"),
            "",
        );
    }
    let ask = |node, user: &str, line: &str, body: &Value| {
        send(
            http_socket(lab.node(node)),
            line,
            &(basic(&format!("{user}:{PASSWORD}")) + "\r\n"),
            body,
        )
    };
    for (subject, name) in [
        ("orders-key", "Key"),
        ("shared", "Shared"),
        ("pay-value", "Pay"),
    ] {
        ask(
            1,
            "admin",
            &format!("POST /subjects/{subject}/versions"),
            &schema(name),
        );
    }
    let mut with_id = schema("Order");
    with_id["id"] = 9.into();
    for node in IDS {
        assert_refused(&call(&lab, node, "GET /subjects"), 40101, "Log in");
        until_answer(
            || {
                ask(
                    node,
                    "app",
                    "POST /subjects/orders-value/versions",
                    &schema("Order"),
                )
            },
            |it| it["id"] == 4,
        );
        assert_eq!(
            ask(node, "app", "GET /subjects", &Value::Null),
            json!(["orders-value", "shared"])
        );
        for (line, body, needed) in [
            ("GET /schemas/ids/3", &Value::Null, "Describe"),
            (
                "GET /subjects/orders-key/versions/1",
                &Value::Null,
                "Describe",
            ),
            ("POST /subjects/shared/versions", &schema("Shared"), "Write"),
            (
                "POST /subjects/orders-value/versions",
                &with_id,
                "choose an id",
            ),
            ("DELETE /subjects/orders-value", &Value::Null, "Delete"),
            (
                "PUT /config",
                &json!({ "compatibility": "NONE" }),
                "AlterConfigs on the cluster",
            ),
        ] {
            assert_refused(&ask(node, "app", line, body), 40301, needed);
        }
    }
    let audit = std::fs::read_to_string(lab.path("audit")).unwrap();
    let count = |api: &str, allowed: bool| {
        let acts = audit
            .lines()
            .map(|it| serde_json::from_str::<Value>(it).unwrap());
        acts.filter(|it| {
            it["principal"] == "User:app"
                && it["target"] == "Subject:orders-value"
                && it["api"] == api
                && it["allowed"] == allowed
        })
        .count()
    };
    assert_eq!(
        [count("RegisterSchema", true), count("DeleteSubject", false)],
        [3, 3],
        "{audit}"
    );
}
