//! Decides which member of a share group acquires which record of a partition (pure, decision
//! 0041).
//!
//! The partition's leader tracks the state of each record in a [`Window`]. It saves the group's
//! [`Progress`] at the group's coordinator.
//!
//! - Invariant C5: only one member at a time can acquire a record. Once the broker has confirmed
//!   that a member accepted the record, the record is never delivered again.
//! - Invariant C6: a deliverable record that is still in the log is redelivered until a member
//!   accepts or rejects it, or until it reaches the delivery limit.

mod acknowledgements;
mod progress;
mod supplement;
mod window;

pub use acknowledgements::{AckError, Acknowledgements};
pub use progress::{Cause, Claim, Fate, Progress, Revision, Span, Stored, Tally};
pub(crate) use supplement::SnapshotWithDelta;
pub use supplement::Supplement;
pub use window::{Appetite, DeadLetters, Extent, Lent, Reservation, Window};

#[cfg(test)]
mod tests;
