//! Questions to the cluster that several nouns ask.

pub(crate) mod coordinators;
pub(crate) mod leaderless;
pub(crate) mod log_dirs;
pub(crate) mod logs;
pub(crate) mod problems;
pub(crate) mod replica_logs;
