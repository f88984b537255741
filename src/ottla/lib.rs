//! ottla is a log store that speaks the Apache Kafka protocol. It is one binary and needs no JVM
//! and no formatting step.
//!
//! This crate builds a [`node`] out of ottla's other crates, and [`cli::run`] is the binary's entry
//! point. ARCHITECTURE.md describes each crate. [`testing`] runs a cluster inside your own tests.
//! The other public items exist for ottla's own parts and tests.

mod checkup;
pub mod cli;
pub mod console;
pub mod http;
pub mod monitor;
pub mod node;
mod offline;
pub mod testing;

pub use ottla_balance as balance;
pub use ottla_broker as broker;
pub use ottla_config::{self as config, pattern};
pub use ottla_controller as controller;
pub use ottla_coordinator as coordinator;
pub use ottla_fetcher as fetcher;
pub use ottla_metadata as metadata;
pub use ottla_net as net;
pub use ottla_quorum as quorum;
pub use ottla_replica::{self as replica, throttle};
pub use ottla_security as security;
pub use ottla_telemetry::{self as telemetry, clock};
pub use ottla_wire as wire;

/// The version of the package and, in a release build, the commit.
pub const VERSION: &str = env!("VERSION_AND_COMMIT");
