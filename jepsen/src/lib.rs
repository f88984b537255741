//! Fault harness: disks that lose what was not synced, a launcher of real processes, histories and their checkers.
//!
//! The public items of this crate exist for ottla's own tests and for the `ottla-fault` binary.

mod decisions;
pub mod fault;
mod frames;
pub mod history;
pub mod launch;
pub mod load;
pub mod lossy;
pub mod proxy;
mod queue;
pub mod relay;
pub mod sim;
mod table;
pub mod txn;
pub mod w1;
pub mod w3;
pub mod w4;

pub use ottla::testing::port;
pub use ottla_sim_disk::{self as disk, rng};
