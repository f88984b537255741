//! The metrics that clients push, and what a node reports about its activity and its problems.

pub(super) mod activity;
pub(crate) mod get_telemetry_subscriptions;
pub(super) mod node_facts;
pub(crate) mod push_telemetry;
pub(super) mod telemetry;
