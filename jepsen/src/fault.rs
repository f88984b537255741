//! A [`Workload`] against real nodes under faults: a cluster, clients of its own, a nemesis, a verdict.
//!
//! - What a client can't prove to be without effect is `info`, never `fail`.
//! - The nemesis follows steps that a seed repeats, by [scenarios](scenario) with names; every step stands in the history.
//! - Invariants are checked while the cluster runs ([`audit`]).
//! - A run that met too little proves nothing, and says so.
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
