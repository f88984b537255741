//! The schema registry on real nodes, together with the other features. The crate's own tests cover
//! the REST API.

mod access;
mod life;
mod serving;
mod validation;

use serde_json::{Value, json};

use crate::lab::Lab;
use crate::lab::client::Transport;
use crate::lab::http::{exchange, http_socket, status_and_body};

/// Sends a call such as `GET /subjects`. Each of the `headers` ends with a line break.
fn send(socket: impl Transport, line: &str, headers: &str, body: &Value) -> Value {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    send_text(socket, line, headers, &body)
}

fn send_text(socket: impl Transport, line: &str, headers: &str, body: &str) -> Value {
    let head = format!("{line} HTTP/1.1\r\n{headers}Content-Length: {}", body.len());
    let (status, text) = status_and_body(&exchange(socket, &head, body));
    let answer: Value = serde_json::from_str(&text).unwrap();
    assert!(
        answer["error_code"]
            .as_u64()
            .unwrap_or(200)
            .to_string()
            .starts_with(&status.to_string()),
        "{status} {answer}"
    );
    answer
}

fn call(lab: &Lab, node: i32, line: &str) -> Value {
    send(http_socket(lab.node(node)), line, "", &Value::Null)
}

/// An Avro record without fields.
fn schema(name: &str) -> Value {
    json!({ "schema": json!({ "type": "record", "name": name, "fields": [] }).to_string() })
}

fn register(lab: &Lab, node: i32, subject: &str, name: &str) -> Value {
    send(
        http_socket(lab.node(node)),
        &format!("POST /subjects/{subject}/versions"),
        "",
        &schema(name),
    )
}

#[track_caller]
fn assert_refused(answer: &Value, code: u16, advice: &str) {
    assert!(
        answer["error_code"] == code && answer["message"].as_str().unwrap().contains(advice),
        "{answer}"
    );
}
