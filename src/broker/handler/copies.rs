//! The APIs for the copies outside the cluster: mirrors, tiered storage and backups.

pub(crate) mod coordinate_remote;
pub(crate) mod describe_mirrors;
pub(crate) mod describe_remote;
pub(crate) mod manage_mirror;
pub(crate) mod manage_remote;
pub(crate) mod read_producers;
pub(crate) mod update_mirror;
pub(crate) mod update_remote;
