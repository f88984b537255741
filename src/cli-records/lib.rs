//! The commands on records and their schemas: `produce`, `consume`, `find`, `bench` and `schema`.
//!
//! The public items of this crate exist for ottla's own parts and tests.

#![allow(
    clippy::missing_errors_doc,
    reason = "the errors are messages for people"
)]

pub mod bench;
pub mod consume;
pub mod produce;
pub mod schema;
