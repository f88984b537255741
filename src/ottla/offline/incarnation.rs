//! The id of an incarnation is random or a hash, except that its first two bytes hold its
//! *generation*: the number of the recovery that began it.
//!
//! Two incarnations of one generation use the same leader epochs for different records, so a node
//! may only move to a higher one.

use uuid::Uuid;

pub(super) fn new(generation: u16, mut bytes: [u8; 16]) -> Uuid {
    bytes[..2].copy_from_slice(&generation.to_be_bytes());
    Uuid::from_bytes(bytes)
}

/// It is 0 for a cluster that was never recovered.
pub(super) fn generation(incarnation: Option<Uuid>) -> u16 {
    let [high, low, ..] = incarnation.unwrap_or_default().into_bytes();
    u16::from_be_bytes([high, low])
}
