//! Fault harness: disks that lose what was not synced, simulators, histories and their checkers.
//!
//! The public items of this crate exist for ottla's own tests and for the `ottla-fault` binary.

mod copy;
mod decisions;
pub mod fault;
mod frames;
pub mod history;
pub mod load;
pub mod log;
pub mod lossy;
mod proxy;
mod queue;
pub mod relay;
pub mod sim;
mod table;
mod transactions;
mod txn;

pub use ottla::testing::port;
pub use ottla_sim_disk::{self as disk, rng};
