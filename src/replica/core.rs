//! The state machine of one replica (pure). It takes events, and returns effects for the driver to
//! carry out.

pub(crate) mod effect;
pub(crate) mod first_batch;
pub(crate) mod follower;
pub(crate) mod high_watermark;
pub(crate) mod isr;
pub(crate) mod judge;
pub(crate) mod leader;
mod new_copy;
pub(crate) mod partition;
pub(crate) mod policy;
pub(crate) mod progress;
