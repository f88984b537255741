//! Runs a [`Workload`] against real nodes under faults, with its own clients, a nemesis and a
//! verdict.
//!
//! - An operation is recorded as `fail` only if the client can prove that it had no effect.
//!   Otherwise it is `info`.
//! - The nemesis follows the steps of named [scenarios](scenario), which a seed reproduces. The
//!   history records every step.
//! - Invariants are checked while the cluster runs ([`audit`]).
//! - A run in which too little happened proves nothing, and is reported as inconclusive.
//! - Processes, namespaces and links of a run never outlive it, however it ends (see [`guard`]).

mod admin;
mod audit;
pub(crate) mod client;
mod cluster;
mod companion;
mod damage;
pub mod guard;
mod idle;
mod keyed;
mod leaders;
mod lifetime;
pub(crate) mod link;
mod nemesis;
mod network;
mod node_log;
mod outcome;
mod page;
mod passing;
mod plan;
mod queue;
mod recorder;
mod replicas;
mod report;
mod run;
pub mod scenario;
mod setup;
mod shared;
mod sweep;
mod topic;
mod view;
mod worker;
mod workload;

pub use lifetime::Lifetime;
pub use network::NetworkKind;
pub use plan::Fault;
pub use report::{Report, Result as Outcome};
pub use run::{Options, run};
pub use sweep::Sweep;
pub use workload::Workload;
