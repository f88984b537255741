//! Why a request, or one of its records, has no offset. The numbers are those of Confluent's REST
//! Proxy where it has one. Pure.

use std::time::Duration;

/// The first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    BadRequest = 400,
    NoRoute = 404,
    NoLength = 411,
    TooLarge = 413,
    UnknownFormat = 415,
    Invalid = 422,
    OverQuota = 429,
    NotServed = 501,
    Unauthenticated = 40101,
    Denied = 40301,
    Disabled = 40303,
    UnknownTopic = 40401,
    UnknownPartition = 40402,
    NoKeySchema = 42201,
    NoValueSchema = 42202,
    Mismatch = 42203,
    InvalidSchema = 42205,
    /// Nothing was written, and the client may try again.
    Unavailable = 50302,
    /// The only code after which the record may be in the log.
    Unknown = 50401,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) code: Code,
    pub(super) message: String,
    /// Set if the same request is likely to succeed later, and cannot write a record twice.
    pub(super) retry_after: Option<Duration>,
}

impl Code {
    pub(super) fn because(self, message: impl Into<String>) -> Refusal {
        Refusal {
            code: self,
            message: message.into(),
            retry_after: (self == Self::Unavailable).then_some(Duration::from_secs(1)),
        }
    }

    pub(super) const fn status(self) -> u16 {
        match self as u16 {
            status @ ..1000 => status,
            code => code / 100,
        }
    }
}
