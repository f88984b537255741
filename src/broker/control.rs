//! The link to the controller: this broker's registration, its reports and calls, and the controller's
//! side of them.

pub mod admin;
pub mod alter_partition;
pub mod assign_replicas;
pub mod contact;
pub mod controller_channel;
pub mod controller_service;
pub(crate) mod deposed;
pub mod lifecycle;
pub mod members;
pub(crate) mod outages;
pub(crate) mod recently_live;
pub mod unclean_recovery;
pub mod vouch;
