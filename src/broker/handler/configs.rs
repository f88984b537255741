//! The APIs that describe and change settings.

pub(crate) mod alter_configs;
pub(crate) mod config_resource;
pub(crate) mod describe_configs;
pub(crate) mod incremental_alter_configs;
pub(crate) mod list_config_resources;
pub(super) mod loggers;
pub(crate) mod own_paths;
