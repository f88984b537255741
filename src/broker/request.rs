//! What every request passes through: routing, permissions, limits, quotas, the audit log and error codes.

pub(crate) mod admin_error;
pub mod apis;
pub(crate) mod audit;
pub(crate) mod authorize;
pub mod context;
pub mod dispatch;
pub(crate) mod error_code;
pub(crate) mod limits;
pub mod metrics;
pub(crate) mod own_loggers;
pub(crate) mod partitions;
pub mod quota;
pub(crate) mod read_only;
pub(crate) mod rehearsal;
pub mod relay;
pub(crate) mod wait;
