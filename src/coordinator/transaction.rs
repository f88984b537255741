//! The logic of the transaction coordinator (pure). It takes decoded requests, and returns records,
//! markers and responses.
//!
//! - Invariant C3: a single record decides a transaction's outcome. Markers are written only after
//!   that record is committed. After a failover, the new coordinator sends the markers again, until
//!   all partitions have their marker.
//! - Invariant C4: a fenced producer cannot change a transaction.

pub mod request;
pub mod shard;
pub mod state;

#[cfg(test)]
mod tests;
