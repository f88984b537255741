//! The parts of `security` that read what strangers send.

#[path = "../src/security/messages.rs"]
pub mod messages;
#[path = "../src/security/scram.rs"]
pub mod scram;
#[path = "../src/security/subject.rs"]
pub mod subject;
#[path = "../src/security/text.rs"]
mod text;
#[path = "../src/security/tls"]
pub mod tls {
    pub mod handshake;
    mod keys;
    pub mod records;
}
#[path = "../src/security/token.rs"]
pub mod token;
#[path = "../src/security/trust.rs"]
pub mod trust;

pub use text::{nonce, shortened};
