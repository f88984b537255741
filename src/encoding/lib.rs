//! Turns JSON into records by the schemas of a registry. The command line and the HTTP listener
//! share it.
//!
//! The public items of this crate exist for ottla's own parts and tests.

#![allow(
    clippy::missing_errors_doc,
    reason = "the errors are messages for people"
)]

pub mod encoder;
pub mod object;
pub mod records;
pub mod registry;
