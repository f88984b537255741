//! Decides which connections count as one client. Pure.

use core::net::IpAddr;
use std::fmt::{self, Display};

const ANONYMOUS: &str = "User:ANONYMOUS";
const STEM_BYTES_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Client {
    /// An application that has logged in is one client, wherever its instances run.
    LoggedIn {
        stem: Box<str>,
        principal: Box<str>,
    },
    Anonymous {
        stem: Box<str>,
        address: IpAddr,
    },
    /// All producers of the schedule topic with this name.
    Schedule(Box<str>),
    /// All clients that have found the ledger full.
    Others,
    /// Stands for state that was loaded or replicated.
    Unknown,
}

impl Client {
    pub(super) fn new(principal: &str, client_id: &str, address: IpAddr) -> Self {
        let stem = stem(client_id).into();
        if principal == ANONYMOUS {
            let address = address.to_canonical();
            return Self::Anonymous { stem, address };
        }
        let principal = principal.into();
        Self::LoggedIn { stem, principal }
    }
}

/// The words before the first one with a digit. Libraries number their instances, as in
/// `producer-17`, and a leak must not look like thousands of small clients.
fn stem(client_id: &str) -> &str {
    let text = &client_id[..client_id.floor_char_boundary(STEM_BYTES_MAX)];
    let Some(digit) = text.find(|c: char| c.is_ascii_digit()) else {
        return text;
    };
    let before = &text[..digit];
    match before.rfind(|c: char| !c.is_alphabetic()) {
        Some(end) => &before[..end],
        // The letters at the start of a random id are no name.
        None if before.chars().all(|c| c.is_ascii_hexdigit()) => "",
        None => before,
    }
}

impl Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LoggedIn { stem, principal } => {
                write!(f, "client {stem:?} of {}", principal.escape_debug())
            }
            Self::Anonymous { stem, address } if stem.is_empty() => {
                write!(f, "the client at {address}")
            }
            Self::Anonymous { stem, address } => write!(f, "client {stem:?} at {address}"),
            Self::Schedule(topic) => write!(f, "the schedule {topic}"),
            Self::Others => f.write_str("one of very many clients"),
            Self::Unknown => f.write_str("an unknown client (the state was loaded or replicated)"),
        }
    }
}
