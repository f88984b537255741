//! Scripted tests of one or a few nodes. The modules share one test binary, because every
//! additional binary would compile openraft's generic code again.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod common;
mod damage;
mod membership;
mod recovery;
mod single_node;
