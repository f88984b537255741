//! The background work on this broker's logs and directories.

pub mod compaction_floor;
pub(crate) mod cordon;
pub mod directory_throttle;
pub mod kept_topics;
pub(crate) mod periodic_work;
pub mod repair;
pub mod scrub;
