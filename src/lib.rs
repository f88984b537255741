//! ottla: a log store that speaks the Apache Kafka protocol. One binary, no JVM, nothing to format.
//!
//! The binary is `cli`; `ottla node start` builds a `node` out of the components below. ARCHITECTURE.md is the map.

pub mod balance;
pub mod broker;
pub mod cli;
pub mod clock;
pub mod config;
pub mod console;
pub mod controller;
pub mod coordinator;
pub mod fetcher;
pub mod http;
pub mod metadata;
pub mod monitor;
pub mod net;
pub mod node;
pub mod pattern;
pub mod quorum;
pub mod replica;
pub mod security;
pub mod telemetry;
pub mod throttle;
pub mod wire;

/// The version of the package and, in a release build, the commit.
pub const VERSION: &str = env!("VERSION_AND_COMMIT");
