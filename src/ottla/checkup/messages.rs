//! What the nodes tell each other in a checkup (docs/formats/hello.md). Pure.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::metadata::Overrides;

const MAGIC: &[u8] = b"OTCK";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Call {
    pub(super) quorum: u128,
    pub(super) node: i32,
    pub(super) process: u128,
    /// The quorum's leader gets the observations too.
    pub(super) leads: bool,
    /// Older releases send neither this field nor the next.
    pub(super) location: Option<Location>,
    /// Whether the caller bypasses DNS to reach the called node.
    #[serde(default)]
    pub(super) bypasses_name: bool,
}

/// The host name of a node's quorum listener, and the addresses that the node's own resolver gives
/// for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Location {
    pub(super) host: String,
    pub(super) addresses: BTreeSet<IpAddr>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) process: u128,
    /// The system's clock, uncorrected.
    pub(super) time_ms: i64,
    /// Whether the node itself believes that clock.
    pub(super) is_steady: bool,
    /// The version of its metadata.
    pub(super) version: u64,
    /// Whether the caller is fenced in those metadata. Older releases do not say.
    #[serde(default)]
    pub(super) is_fenced: bool,
    /// Whether another process answers at the caller's address.
    pub(super) is_clone: bool,
    pub(super) observations: Option<Observations>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Observations {
    pub(super) peers: BTreeMap<i32, Sight>,
    /// How long acknowledgements wait for this node's disks, if any have lately.
    pub(super) flush_ms: Option<u64>,
    /// The shortest such wait since the node started.
    pub(super) best_flush_ms: u64,
    /// The node's settings, while the metadata do not have them.
    pub(super) settings: Option<Overrides>,
    /// A version of the metadata that the broker had applied before it synced the coordinators'
    /// topics. Older releases do not say.
    pub(super) synced_in: Option<u64>,
    pub(super) is_stale: bool,
    pub(super) is_forked: bool,
}

/// How one node sees another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each direction and port can fail by itself"
)]
pub(super) struct Sight {
    /// Neither a call nor an answer has come from it for about a second.
    pub(super) is_silent: bool,
    /// It does not call.
    pub(super) is_mute: bool,
    /// Its quorum port does not answer.
    pub(super) is_deaf: bool,
    /// Its inter-broker port does not answer.
    pub(super) is_closed: bool,
    /// How much longer than at their best its answers take. This is zero unless they take at least
    /// twice as long.
    pub(super) late_ms: u64,
}

pub(super) fn encode(message: &impl Serialize) -> Vec<u8> {
    [MAGIC, &serde_json::to_vec(message).unwrap_or_default()].concat()
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    serde_json::from_slice(bytes.strip_prefix(MAGIC)?).ok()
}
