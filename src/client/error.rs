//! What can go wrong between a command and a broker, each with the way out.

use std::time::Duration;
use std::{fmt, io};

use ottla_security::tls;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::reader::DecodeError;
use ottla_wire::writer::EncodeError;

use super::address::HostPort;
use super::security::tls_way_out;

const ACL_CHECK: &str = "`ottla acl check USER OPERATION RESOURCE` says which rule denies it";
const NO_NODE: &str = "is the node running? Start one with `ottla node start`, or name another broker with --bootstrap HOST:PORT";
const ADVERTISED: &str = "the cluster advertises this address for a broker. If that broker runs, \
    correct its --advertise (advertised.listeners) or publish its port; `ottla doctor` checks \
    every address";

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("cannot connect to {address} ({cause}); {}", if *is_advertised { ADVERTISED } else { NO_NODE })]
    Connect {
        address: HostPort,
        cause: io::Error,
        /// The address comes from the cluster, and not from the user.
        is_advertised: bool,
    },
    #[error(
        "{address} did not answer {api} within {} ms; raise --timeout if it is only slow. If the \
         node waits for its quorum, its log says why",
        after.as_millis()
    )]
    Timeout {
        address: HostPort,
        api: ApiKey,
        after: Duration,
    },
    #[error("{address} closed the connection ({cause}); its log says why")]
    Closed { address: HostPort, cause: io::Error },
    #[error(
        "{address} speaks TLS: add --tls, or --tls-ca FILE if you have your own certificate authority; \
         in the file of --command-config, set security.protocol to SSL or SASL_SSL"
    )]
    NeedsTls { address: HostPort },
    #[error("no TLS connection to {address}: {reason}; {}", tls_way_out(reason))]
    Tls {
        address: HostPort,
        reason: tls::Failure,
    },
    /// No request was sent. A broker that stops looks the same.
    #[error(
        "{address} closed the connection during the TLS handshake ({cause}); if its listener has no \
         TLS, leave out --tls and --tls-ca; otherwise its log says why"
    )]
    Handshake { address: HostPort, cause: io::Error },
    #[error(
        "{address} asks for a login ({}): add --user NAME or --token-file FILE, or set security.protocol to SASL_SSL or \
         SASL_PLAINTEXT in the file of --command-config, whose login is ignored otherwise",
        printable(mechanisms)
    )]
    NeedsLogin {
        address: HostPort,
        mechanisms: String,
    },
    #[error("{address} refused the login: {}; {way_out}", printable(reason))]
    Login {
        address: HostPort,
        reason: String,
        way_out: &'static str,
    },
    /// A refusal in the broker's own words.
    #[error("{} ({})", printable(message), code.name())]
    Told { code: ErrorCode, message: String },
    #[error("{address} sent an answer of {length} bytes, not Kafka's protocol: is the port right?")]
    Frame { address: HostPort, length: i32 },
    #[error("{address} answered request {found} where {expected} was due: is it a Kafka broker?")]
    Correlation {
        address: HostPort,
        expected: i32,
        found: i32,
    },
    #[error("{address} sent an answer to {api} that cannot be read ({cause})")]
    Decode {
        address: HostPort,
        api: ApiKey,
        cause: DecodeError,
    },
    #[error("{api} request cannot be written: {cause}")]
    Encode { api: ApiKey, cause: EncodeError },
    #[error("{address} and this program share no version of {api}: upgrade the older of the two")]
    NoCommonVersion { address: HostPort, api: ApiKey },
    #[error("{address} refused {api}: {}{}", Said(*code), next_step(*api, *code))]
    Refused {
        address: HostPort,
        api: ApiKey,
        code: ErrorCode,
    },
    #[error("topic {topic}: {}; {}", Said(*code), way_out(*code))]
    Topic { topic: String, code: ErrorCode },
    #[error("{topic}-{partition}: {}", Said(*code))]
    Partition {
        topic: String,
        partition: i32,
        code: ErrorCode,
    },
    #[error("broker {broker} is not among the brokers that the cluster lists; try again")]
    UnknownBroker { broker: i32 },
    /// A reference could not be read, or a token could not be fetched. Nothing was sent.
    #[error("the credentials are not available: {}", printable(.0))]
    Credentials(String),
    /// A token could not be renewed, because its issuer does not answer. Nothing was sent.
    #[error("the credentials are not available: {}", printable(.0))]
    IssuerAway(String),
}

impl ClientError {
    /// The error code, if a broker has answered with one.
    const fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Told { code, .. }
            | Self::Refused { code, .. }
            | Self::Topic { code, .. }
            | Self::Partition { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// The broker may be gone for a moment: a later try, or another broker, may succeed.
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Connect { .. }
                | Self::Timeout { .. }
                | Self::Closed { .. }
                | Self::Handshake { .. }
                | Self::UnknownBroker { .. }
                | Self::IssuerAway(_)
        )
    }
}

/// An error if the code is one: in the broker's words where it has some, else the code's sentence.
pub fn told(code: ErrorCode, message: Option<&str>) -> Result<(), ClientError> {
    if !code.is_error() {
        return Ok(());
    }
    let message = message.filter(|text| !text.is_empty());
    let message = message.unwrap_or_else(|| code.message()).to_owned();
    Err(ClientError::Told { code, message })
}

/// A broker's refusal, in words that a command has chosen.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    pub code: ErrorCode,
    pub message: String,
}

/// The error code of a failure, if a broker has answered with one.
pub fn code_of(error: &anyhow::Error) -> Option<ErrorCode> {
    let refused = error.downcast_ref().map(|it: &Refused| it.code);
    refused.or_else(|| error.downcast_ref().and_then(ClientError::code))
}

/// Formats the error and its causes. Omits a cause that the preceding text already contains.
pub fn message(error: &anyhow::Error) -> String {
    let mut message = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !message.contains(&cause) {
            message.push_str(": ");
            message.push_str(&cause);
        }
    }
    message
}

/// What to add to a message if it tells of a denial, by the code's name or in a broker's words.
pub fn if_denied(message: &str) -> String {
    let words = message.to_ascii_lowercase().replace('_', " ");
    let is_denial = words.contains("authorization failed") || words.contains("not authorized");
    if is_denial && !message.contains(ACL_CHECK) {
        let joint = if message.ends_with('.') { "" } else { ";" };
        format!("{joint} {ACL_CHECK}")
    } else {
        String::new()
    }
}

/// An error code as people read it.
pub struct Said(pub ErrorCode);

impl fmt::Display for Said {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.0.message(), self.0.name())
    }
}

/// What to do about a refusal that lasted, where something can be done.
fn next_step(api: ApiKey, code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::GroupAuthorizationFailed if api == ApiKey::FindCoordinator => {
            "; you need at least the permission Describe on the group"
        }
        // Producer ids come from the controller, whose codes producers don't know.
        ErrorCode::CoordinatorLoadInProgress if api == ApiKey::InitProducerId => {
            "; `ottla quorum status` shows whether the quorum has a leader, who gives producers their ids"
        }
        ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::NotCoordinator => {
            "; `ottla topic describe __consumer_offsets` shows whether the partitions of the \
             groups have leaders, and `__transaction_state` those of the transactions"
        }
        _ => "",
    }
}

/// What to do about a topic that is not there.
fn way_out(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition => {
            "`ottla topic list` shows the topics, `ottla topic deleted` shows those that can be \
             restored, and `ottla topic create` makes a new one"
        }
        ErrorCode::InvalidTopicException => {
            "a name has up to 249 letters, digits, dots, dashes and underscores"
        }
        ErrorCode::TopicAuthorizationFailed => ACL_CHECK,
        _ => "try again, or ask `ottla cluster status`",
    }
}

/// Text from a broker, fit for a terminal: never empty, and without control characters.
pub fn printable(text: &str) -> String {
    if text.is_empty() {
        return "-".to_owned();
    }
    let mut clean = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() {
            clean.extend(c.escape_default());
        } else {
            clean.push(c);
        }
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_said_once() {
        let error = anyhow::anyhow!("no such file").context("read a.toml");
        assert_eq!(message(&error), "read a.toml: no such file");
        let error = anyhow::anyhow!("no such file").context("read a.toml: no such file");
        assert_eq!(message(&error), "read a.toml: no such file");
    }
}
