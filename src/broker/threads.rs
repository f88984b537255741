//! Where requests wait and run: the data cores with their timers, and the pools for slow work.

pub(crate) mod cold_reads;
pub mod core;
pub(crate) mod long_requests;
pub mod purgatory;
pub(crate) mod thread_pool;
pub(crate) mod timer;
