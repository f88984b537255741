//! What a transaction coordinator decides (pure): plain requests in; records, markers and answers out.
//!
//! - C3: a transaction's outcome is one committed record. Markers are written only after it, and again by every later coordinator
//!   until all partitions have one.
//! - C4: a producer of an earlier epoch changes nothing.

pub mod request;
pub mod shard;
pub mod state;

#[cfg(test)]
mod tests;
