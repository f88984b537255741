//! The `ottla` command as people and scripts meet it: a real process, its output, its exit code.

mod acl;
mod alone;
mod away;
mod bad_broker;
mod bench;
mod broker_config;
mod client_metrics;
mod cluster;
mod completion;
mod consequences;
mod damage;
mod data;
mod declared;
mod dev;
mod doctor;
mod dry_run;
mod elect;
mod fake;
mod group;
mod health;
mod init;
mod inputs;
mod keys;
mod login;
mod look;
mod lost_controller;
mod member;
mod old_broker;
mod pasting;
mod profile;
mod queue;
mod quota;
mod removals;
mod schema;
mod scripted;
mod secured;
mod spellings;
mod trouble;
pub(crate) mod txn;
mod unseen;
mod unsure;
mod upgrade;
mod user;
mod whole;

use crate::lab::Lab;
use crate::lab::run::Done;

/// Members of groups are taken for dead soon.
const GROUPS: &[&str] = &[
    "offsets.topic.num.partitions=4",
    "group.initial.rebalance.delay.ms=0",
    "group.consumer.min.session.timeout.ms=1000",
    "group.consumer.session.timeout.ms=3000",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.consumer.heartbeat.interval.ms=500",
];

impl Lab {
    /// A node with groups; or the broker of `GROUP_TEST_BROKER`.
    fn for_groups() -> Self {
        match std::env::var("GROUP_TEST_BROKER") {
            Ok(address) => Self::alone_at(address.parse().unwrap()),
            Err(_) => Self::with(GROUPS),
        }
    }
}

impl Done {
    /// Checks the exit code, and that the standard error has all of `words`.
    #[track_caller]
    fn assert_said(&self, code: i32, words: &[&str]) {
        let said = self.stderr();
        assert_eq!(self.code(), code, "{said}");
        for word in words {
            assert!(said.contains(word), "{word:?} is not in: {said}");
        }
    }
}

fn numbers(range: std::ops::Range<u32>) -> String {
    let lines: Vec<_> = range.map(|n| format!("{n}\n")).collect();
    lines.concat()
}
