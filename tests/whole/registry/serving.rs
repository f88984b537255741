//! The calls that a broker does not simply pass to the registry's thread.

use serde_json::json;

use super::{call, send};
use crate::lab::http::http_socket;
use crate::lab::{IDS, Lab};

/// Java's client has calls for these, and they used to give 404.
#[test]
fn a_broker_tells_its_cluster_and_its_version() {
    let lab = Lab::start();
    let scope = &call(&lab, 1, "GET /v1/metadata/id")["scope"];
    let cluster_id = scope["clusters"]["kafka-cluster"].as_str().unwrap();
    assert!(!cluster_id.is_empty());
    assert!(lab.run("cluster status", "").contains(cluster_id));
    assert_eq!(
        call(&lab, 1, "GET /v1/metadata/version")["version"],
        env!("CARGO_PKG_VERSION")
    );
}

/// Two of the three brokers pass each call on. The schema is just large enough for the threads for
/// large schemas.
#[test]
fn every_broker_finds_a_large_schema_as_java_prints_it() {
    let lab = Lab::start_three();
    lab.run("cluster health --wait --brokers 3", "");
    let printed = json!({ "type": "array", "items": "int", "note": "n".repeat(40_000) });
    let mut written = printed.clone();
    written["name"] = "list".into();
    let post = |node, line, schema: &serde_json::Value| {
        let body = json!({ "schema": schema.to_string() });
        send(http_socket(lab.node(node)), line, "", &body)
    };
    assert_eq!(post(1, "POST /subjects/s/versions", &written)["id"], 1);
    for node in IDS {
        assert_eq!(post(node, "POST /subjects/s", &printed)["id"], 1);
        let verdict = post(
            node,
            "POST /compatibility/subjects/s/versions",
            &json!("int"),
        );
        assert_eq!(verdict["is_compatible"], false);
    }
}
