//! A client of the schema registry. It sends the REST calls over the Kafka port, so that they meet
//! the same faults and logins as all other requests.

use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Buf as _, BufMut as _, Bytes};
use ottla_platform::sync::Mutex;
use serde_json::{Value, json};

use super::client::{Client, accepted};
use super::command::{items, number, string};
use super::ledger::{Ledger, Listed, Rule};

const CALL_REGISTRY: i16 = 31022;
const SUBJECTS: [&str; 3] = ["orders-key", "orders-value", "addresses"];
const PAGE: usize = 1000;

pub(super) const TURNED_OFF: i64 = 40303;
pub(super) const READ_ONLY: i64 = 42205;

#[derive(Debug, thiserror::Error)]
#[error("the registry answers {0}")]
struct Refusal(Value);

/// The registry's error code, if it has answered.
pub(super) fn error_code(error: &anyhow::Error) -> Option<i64> {
    error.downcast_ref::<Refusal>()?.0["error_code"].as_i64()
}

const fn subject(number: usize) -> &'static str {
    SUBJECTS[number % SUBJECTS.len()]
}

/// All of these schemas are compatible with each other.
fn schema(number: usize) -> Value {
    json!({"type": "record", "name": "Order", "fields": [{"name": "serial", "type": "long", "default": number}]})
}

/// The number of the schema in an answer.
fn recognize(answer: &Value) -> Option<usize> {
    let found: Value = serde_json::from_str(string(&answer["schema"])).ok()?;
    number(&found["fields"][0]["default"])
        .ok()
        .filter(|number| found == schema(*number))
}

impl Client {
    /// Registers a new schema through the next node, and records it in the ledger.
    pub(super) fn register(&mut self, ledger: &Mutex<Ledger>) -> Result<()> {
        let serial = ledger.lock().send_schema();
        let target = format!("/subjects/{}/versions", subject(serial));
        let body = json!({"schema": schema(serial).to_string()});
        let id = number(&self.rest("POST", &target, &body.to_string())?["id"])?;
        ledger
            .lock()
            .acknowledge_schema(Listed { number: serial, id });
        Ok(())
    }

    /// Lists all versions of all subjects, and also looks the newest schema up by its id, as a
    /// consumer would.
    pub(super) fn schemas(&mut self) -> Result<Vec<Listed>> {
        let mut listed = Vec::new();
        loop {
            let page = self.rest(
                "GET",
                &format!("/schemas?offset={}&limit={PAGE}", listed.len()),
                "",
            )?;
            for one in items(&page) {
                let serial = recognize(one).filter(|serial| one["subject"] == subject(*serial));
                listed.push(Listed {
                    number: serial.ok_or_else(|| {
                        Rule::SchemaChanged.broken(format!("nobody has registered {one}"))
                    })?,
                    id: number(&one["id"])?,
                });
            }
            if items(&page).count() < PAGE {
                break;
            }
        }
        if let Some(newest) = listed.iter().max_by_key(|one| one.number) {
            let found = self.rest("GET", &format!("/schemas/ids/{}", newest.id), "")?;
            ensure!(
                recognize(&found) == Some(newest.number),
                Rule::SchemaChanged.broken(format!("the id of {newest:?} leads to {found}"))
            );
        }
        Ok(listed)
    }

    fn rest(&mut self, method: &str, target: &str, body: &str) -> Result<Value> {
        let frame = request(method, target, body)?;
        let node = self.next_node();
        let mut answer = self
            .call_raw(node, &frame)
            .with_context(|| format!("node {node} does not answer {method} {target}"))?;
        // The correlation id, the header's tagged fields and the throttle time come first.
        answer.try_copy_to_slice(&mut [0; 9])?;
        accepted(answer.try_get_i16()?)?;
        let status = answer.try_get_u16()?;
        let json = serde_json::from_slice(compact(&mut answer)?)?;
        ensure!(status == 200, Refusal(json));
        Ok(json)
    }
}

/// Encodes the request by hand, because the `kafka-protocol` crate does not know ottla's own APIs.
fn request(method: &str, target: &str, body: &str) -> Result<Vec<u8>> {
    let mut bytes = CALL_REGISTRY.to_be_bytes().to_vec();
    // The version, the correlation id, the length of the client id and the number of tagged fields
    // are all zero.
    bytes.put_bytes(0, 9);
    for text in [method, target, body] {
        let mut length = text.len() + 1;
        while length >= 0x80 {
            bytes.put_u8(u8::try_from(length & 0x7f)? | 0x80);
            length >>= 7;
        }
        bytes.put_u8(length.try_into()?);
        bytes.put_slice(text.as_bytes());
    }
    // The principal is null, the address is empty, and there are no tagged fields.
    bytes.put_slice(&[0, 1, 0]);
    Ok([&u32::try_from(bytes.len())?.to_be_bytes()[..], &bytes].concat())
}

fn compact(bytes: &mut Bytes) -> Result<&[u8]> {
    let mut length = 0;
    for shift in [0, 7, 14, 21] {
        let byte = bytes.try_get_u8()?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return bytes
                .get(..length.saturating_sub(1))
                .context("the answer is cut short");
        }
    }
    bail!("the answer is too long")
}
