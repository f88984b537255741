//! The registry's answers, and Confluent's error codes.

use serde_json::{Value, json};

/// The `error_code` of an answer. Its first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    BadRequest = 400,
    NoRoute = 404,
    WrongMethod = 405,
    Incompatible = 409,
    TooLarge = 413,
    Unsupported = 422,
    Unauthenticated = 40101,
    Denied = 40301,
    Disabled = 40303,
    UnknownSubject = 40401,
    UnknownVersion = 40402,
    UnknownSchema = 40403,
    SubjectDeleted = 40404,
    SubjectNotDeleted = 40405,
    VersionDeleted = 40406,
    VersionNotDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    SchemaTooLarge = 42209,
    /// A change may or may not have been made.
    Unconfirmed = 50002,
    /// Nothing was changed, and the client may try again.
    Unavailable = 50302,
}

impl Code {
    /// A refusal with this code.
    pub fn because(self, message: impl Into<String>) -> Refusal {
        Refusal {
            code: self,
            message: message.into(),
        }
    }
}

/// Why a call fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub(crate) code: Code,
    pub(crate) message: String,
}

pub(crate) type Result<T> = std::result::Result<T, Refusal>;

pub(crate) fn unsupported(what: &str) -> Refusal {
    Code::Unsupported.because(format!("ottla's schema registry does not support {what}."))
}

pub(crate) fn invalid(reason: &dyn std::fmt::Display) -> Refusal {
    Code::InvalidSchema.because(format!("Invalid schema: {reason}"))
}

/// An HTTP status and a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub status: u16,
    pub body: String,
}

impl Reply {
    pub(crate) fn text(body: String) -> Self {
        Self { status: 200, body }
    }

    pub(crate) fn json(value: &Value) -> Self {
        Self::text(value.to_string())
    }

    pub fn is_success(&self) -> bool {
        self.status == 200
    }

    /// The error code and the message, if this is a refusal.
    pub fn error(&self) -> Option<(u64, String)> {
        let body: Value = serde_json::from_str((!self.is_success()).then_some(&self.body)?).ok()?;
        Some((
            body["error_code"].as_u64()?,
            body["message"].as_str()?.to_owned(),
        ))
    }
}

impl From<Refusal> for Reply {
    fn from(Refusal { code, message }: Refusal) -> Self {
        let code = code as u16;
        Self {
            status: if code < 1000 { code } else { code / 100 },
            body: json!({ "error_code": code, "message": message }).to_string(),
        }
    }
}
