//! The `ottla` command as people and scripts meet it: a real process, its output, its exit code.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test ends at the first surprise"
)]

mod acl;
mod alone;
mod away;
mod bad_broker;
mod bench;
mod cluster;
mod dev;
mod fake;
mod group;
mod login;
mod look;
mod member;
mod old_broker;
mod quota;
mod raw;
mod run;
mod scripted;
mod secured;
mod trouble;
mod txn;
mod upgrade;
mod user;
mod whole;
