//! A share group in one thread: the node's own windows and group coordinator, with members, logs
//! and the network simulated.
//!
//! - `Window` and `GroupMachine` run as on a node, with the batches that the coordinator writes.
//!   The code around them, which is `broker::share` and `coordinator::runtime`, is simulated.
//!   Heartbeats are left out, because leaders do not consult membership.
//! - Members accept, release, reject, renew, disconnect and let their locks expire. Some
//!   acknowledge records that are not theirs.
//! - The partition and the coordinator change their leaders, and the deposed ones keep working.
//!   Loads and saves are lost, late and out of order. Retention and compaction remove records in
//!   every state, and an operator resets the start offset.
//!
//! `ledger` checks C4, C5 and C6. At the end all faults stop, and the group must finish every
//! record.

mod coordinator;
mod leader;
mod ledger;
mod plan;
mod world;

use super::run::{Options, Report};

/// Runs histories.
pub fn run(options: &Options) -> Report {
    super::run::run::<plan::Plan>(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn c5_c6_histories_of_a_share_group_hold() {
        let report = run(&Options {
            seed: 1,
            seeds: 40,
            events: 300,
            threads: 2,
            twice: false,
            until_broken: false,
        });
        assert!(report.is_valid(), "{report}");
    }
}
