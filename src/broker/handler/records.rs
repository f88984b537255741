//! The APIs that write, read and delete records, and look up their offsets.

pub(crate) mod delete_records;
pub mod fetch;
pub(crate) mod list_offsets;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
