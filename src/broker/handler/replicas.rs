//! The APIs that elect, move, inspect and repair replicas.

pub(crate) mod alter_partition_reassignments;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_logs;
pub(crate) mod elect_leaders;
pub(crate) mod elect_replica;
pub(crate) mod list_partition_reassignments;
pub(crate) mod named_logs;
pub(crate) mod read_log_range;
pub(crate) mod repair_logs;
