//! The tables of settings: their names, types, defaults and legal values.

pub mod broker_keys;
pub(crate) mod declare;
pub mod group_keys;
pub mod key;
pub(crate) mod registry_keys;
pub(crate) mod remote_keys;
pub(crate) mod security_keys;
pub(crate) mod share_keys;
pub mod topic_keys;
pub(crate) mod unused_keys;
