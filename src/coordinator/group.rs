//! The logic of the group coordinator (pure). It takes decoded requests, and returns records to
//! append and responses to send.
//!
//! `shard` is the entry point for one partition of `__consumer_offsets`. `groups` routes each
//! request to its group, which follows one of three protocols: `classic`, `consumer` (KIP-848) or
//! `share`.
//!
//! - Invariant C1: no two members of a consumer group own the same partition in the same generation
//!   or epoch.
//! - Invariant C2: a fetched offset is never older than the last acknowledged commit, unless the
//!   coordinator has been replaced and does not know it yet.
//! - Invariant C4: a fenced member cannot change anything.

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
pub(crate) mod offsets;
mod pace;
pub mod readers;
pub mod record;
pub mod request;
pub mod shard;
pub mod share;
