//! What a group coordinator decides (pure): plain requests in, records and answers out.
//!
//! - C1: no two members of a generation or epoch own a partition.
//! - C2: a fetched offset is never older than the last one whose commit was acknowledged.
//! - C4: who is fenced changes nothing.

pub mod census;
pub mod classic;
pub mod consumer;
mod counts;
pub mod effects;
pub mod error;
mod expiry;
pub mod groups;
mod heap;
pub(crate) mod kept;
pub mod names;
pub mod offsets;
mod pace;
pub mod readers;
pub mod record;
pub mod request;
pub mod shard;
pub mod share;
