//! A client of a schema registry's REST API: the cluster's own through the Kafka port, or an
//! outside one through HTTP.

mod outside;
mod stored;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ottla_client::Client;
use reqwest::Method;
use serde_json::Value;
use tokio::time::Instant;

pub use self::outside::{Login, Outside, urls};
pub use self::stored::{Imports, Reference, Stored, Version};

/// A read that fails sooner than this is repeated once, because it may have used a connection that
/// was closed while it was idle.
const RETRY_WITHIN: Duration = Duration::from_secs(1);
pub const UNEXPECTED: &str = "the answer is not that of a schema registry; check its URL";

pub enum Registry {
    Own(Client),
    Outside(Outside),
}

/// The registry has answered with an error.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub status: u16,
    /// Confluent's `error_code`, or 0.
    pub code: u64,
    message: String,
}

impl Refusal {
    pub const NO_SUBJECT: u64 = 40401;
    pub const SOFTLY_DELETED: [u64; 2] = [40404, 40406];
    pub const DISABLED: u64 = 40303;

    pub fn code_of(error: &anyhow::Error) -> u64 {
        error.downcast_ref().map_or(0, |it: &Self| it.code)
    }

    fn new(status: u16, body: &Value) -> Self {
        let message = match body["message"].as_str() {
            _ if status == 401 => "the registry needs a valid login: give --registry-user and \
                --registry-password-file, or --registry-token-file"
                .to_owned(),
            Some(message) => format!("{message:.4000}"),
            None => format!("the registry answered with HTTP status {status}; check its URL"),
        };
        Self {
            status,
            code: body["error_code"].as_u64().unwrap_or(0),
            message,
        }
    }
}

impl Registry {
    /// Whether the console's user must not see a subject. An outside registry cannot decide that,
    /// because it gets the operator's login.
    pub fn hides_subject(&self, subject: &str) -> bool {
        let Self::Outside(outside) = self else {
            return false;
        };
        let user = outside.console_user.as_ref();
        user.is_some_and(|it| !it.may_describe_subject(subject))
    }

    pub async fn get(&mut self, target: &str) -> Result<Value> {
        let began = Instant::now();
        match self.call(Method::GET, target, None).await {
            Err(error) if !error.is::<Refusal>() && began.elapsed() < RETRY_WITHIN => {
                self.call(Method::GET, target, None).await
            }
            answer => answer,
        }
    }

    pub async fn call(
        &mut self,
        method: Method,
        target: &str,
        body: Option<Value>,
    ) -> Result<Value> {
        let body = body.map_or_default(|it| it.to_string());
        let (status, answer) = match self {
            Self::Own(client) => {
                Box::pin(client.call_registry(method.as_str(), target, body.as_bytes()))
                    .await
                    .context(
                        "cannot reach the cluster's schema registry (--registry names another one)",
                    )?
            }
            Self::Outside(outside) => {
                ensure!(
                    method == Method::GET || outside.console_user.is_none(),
                    "the console cannot change an outside registry in your name: use `ottla schema` with --registry"
                );
                Box::pin(outside.call(method, target, body)).await?
            }
        };
        let answer = serde_json::from_slice(&answer).ok();
        if !(200..300).contains(&status) {
            return Err(Refusal::new(status, &answer.unwrap_or_default()).into());
        }
        answer.context(UNEXPECTED)
    }
}

/// Encodes text for a URL.
pub fn escaped(text: &str) -> String {
    let piece = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    text.bytes().map(piece).collect()
}

/// Encodes a subject as a path segment. The refused names would vanish from the path, which would
/// then address all subjects.
pub fn segment(subject: &str) -> Result<String> {
    ensure!(
        !["", ".", ".."].contains(&subject),
        "{subject:?} is not a valid name for a subject"
    );
    Ok(escaped(subject))
}
