//! ottla is a log store that speaks the Apache Kafka protocol. It is one binary and needs no JVM
//! and no formatting step.
//!
//! [`testing`] runs a cluster inside your own tests. It is the only part of this crate that other
//! programs may rely on. The rest builds a node out of ottla's other crates, which ARCHITECTURE.md
//! describes.

mod checkup;
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod console;
#[doc(hidden)]
pub mod http;
#[doc(hidden)]
pub mod monitor;
#[doc(hidden)]
pub mod node;
mod offline;
pub mod testing;

#[doc(hidden)]
pub use ottla_broker as broker;
#[doc(hidden)]
pub use ottla_config as config;
#[doc(hidden)]
pub use ottla_controller as controller;
#[doc(hidden)]
pub use ottla_coordinator as coordinator;
#[doc(hidden)]
pub use ottla_fetcher as fetcher;
#[doc(hidden)]
pub use ottla_metadata as metadata;
#[doc(hidden)]
pub use ottla_net as net;
#[doc(hidden)]
pub use ottla_quorum as quorum;
#[doc(hidden)]
pub use ottla_replica::{self as replica, throttle};
#[doc(hidden)]
pub use ottla_security as security;
#[doc(hidden)]
pub use ottla_telemetry::{self as telemetry, clock};
#[doc(hidden)]
pub use ottla_wire as wire;

/// The version of the package and, in a release build, the commit.
#[doc(hidden)]
pub const VERSION: &str = env!("VERSION_AND_COMMIT");
