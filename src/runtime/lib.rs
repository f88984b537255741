//! Starts a node's tasks and background jobs.
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod jobs;
pub mod task;
