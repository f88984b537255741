//! Who is it, and may they: TLS, the SASL mechanisms, the authorizer and the audit log. `net`
//! carries the bytes, handlers ask.
//!
//! - A2: on a listener that authenticates, nothing but `ApiVersions` and the login is answered
//!   before the login has succeeded.
//! - A3: no password, key or token appears in a log, an answer or a dump.
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod access;
pub mod allowlist;
pub mod audit;
pub mod authority;
pub mod authorizer;
pub mod client;
pub mod files;
pub mod groups;
pub mod http;
mod jwks;
mod keystore;
pub mod logins;
pub mod messages;
pub mod node_secret;
pub mod oauth;
pub mod policy;
pub mod principal;
pub mod provider;
mod renewal;
pub mod scram;
mod setup;
pub mod subject;
mod text;
pub mod tls;
pub mod token;
pub mod trust;
pub mod users;
pub mod worker;

use std::fmt::Display;
use std::io;
use std::path::PathBuf;

use ottla_config::ConfigError;

pub use client::ClientSecurity;
pub use policy::Policy;
pub use setup::Security;
pub use text::{nonce, shortened};

/// Why certificates, keys or secrets can't be used.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error("read {}: {cause}", path.display())]
    Read { path: PathBuf, cause: io::Error },
    /// A file or a setting does not hold what it should.
    #[error("{name} {problem}")]
    Content { name: String, problem: String },
    #[error(
        "ssl.enabled.protocols and ssl.cipher.suites leave no usable cipher suite: ottla supports \
         TLSv1.2 and TLSv1.3, with AES-GCM and ChaCha20"
    )]
    NoCipherSuite,
    #[error("audit.log={} cannot be written: {source}", path.display())]
    AuditLog { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Rules(#[from] subject::RuleError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

impl SetupError {
    fn content(name: impl Display, problem: impl Display) -> Self {
        Self::Content {
            name: name.to_string(),
            problem: problem.to_string(),
        }
    }
}
