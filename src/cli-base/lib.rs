//! What all commands share: the connection and its credentials, profiles, the terminal's input and
//! output, and the queries that several nouns need.
//!
//! The public items of this crate exist for ottla's own parts and tests.

#![allow(
    clippy::missing_errors_doc,
    reason = "the errors are messages for people"
)]

pub mod access;
pub mod activity;
pub mod configs;
pub mod confirm;
mod connect;
pub mod consequences;
pub mod container;
pub mod credentials;
pub mod decode_flags;
pub mod dry_run;
pub mod embedded;
pub mod extent;
pub mod facts;
pub mod failover;
pub mod input_file;
pub mod inspect;
pub mod levels;
pub mod login;
pub mod output;
pub mod patience;
pub mod power;
pub mod private_file;
pub mod profile;
pub mod registry_location;
pub mod schedules;
pub mod selection;
pub mod share;
pub mod stops;
pub mod value;
pub mod waiting;
pub mod watch;

pub use self::connect::{Connect, Reporting};

/// Client commands run on one thread, because they mostly wait for the network and the terminal.
pub fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}

pub fn block_on(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    runtime()?.block_on(work)
}

/// Escapes the control characters in each line. A message may quote arguments, which a script may
/// have taken from an untrusted source.
pub fn printable_lines(message: &str) -> String {
    let lines: Vec<_> = message
        .split('\n')
        .map(|line| {
            if line.is_empty() {
                String::new()
            } else {
                output::printable(line)
            }
        })
        .collect();
    lines.join("\n")
}

/// Prints a message for the user on the standard error. Write errors, such as a closed stream, are
/// ignored.
pub fn say(message: &str) {
    use std::io::Write;
    if embedded::say(message).is_none() {
        let _ = writeln!(std::io::stderr().lock(), "{}", printable_lines(message));
    }
}
