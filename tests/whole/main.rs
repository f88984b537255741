//! Tests of the whole product: real processes, real sockets and real files.
//!
//! They are one binary, so that the library is linked once. `cargo test --test whole cluster::`
//! runs one module. All tests share a process: a test that changes process-wide state must use
//! [`lab::in_own_process`].

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stderr,
    reason = "a test ends at the first surprise"
)]

#[path = "../../src/wire/tests/wire/random.rs"]
#[allow(dead_code, reason = "the tests of the codec use the rest")]
mod random;
#[path = "../../src/wire/tests/wire/schema.rs"]
#[allow(dead_code, reason = "the tests of the codec use the rest")]
mod schema;

mod lab;

mod backups;
mod cli;
mod cluster;
mod combinations;
mod faulty;
mod http_produce;
mod import;
mod limits;
mod mirror;
mod node;
mod portable;
mod problems;
mod quorum;
mod readers;
mod reference;
mod registry;
mod released;
mod repair;
mod restore;
mod schedules;
mod secure;
mod share;
mod stores;
mod testing;
mod tiering;
