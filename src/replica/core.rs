//! The state machine of one replica (pure). It takes events, and returns effects for the driver to
//! carry out.

pub mod effect;
pub(crate) mod first_batch;
pub mod follower;
pub(crate) mod high_watermark;
pub mod home;
pub(crate) mod isr;
pub mod judge;
pub(crate) mod leader;
mod new_copy;
pub mod partition;
pub mod policy;
pub(crate) mod progress;
pub mod role;
