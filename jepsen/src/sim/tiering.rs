//! Tiered storage and backups in one thread: the node's own procedures, over a store that fails and
//! lies.
//!
//! - Uploads, retention, the copies of backups, sweeps, the controller's decisions, the image and a
//!   new leader's `Floor` are the node's code. The local logs of one partition, their replication,
//!   and the order of a backup's steps are models.
//! - Each node has its own image, which lags. A deposed leader goes on working until it learns of
//!   the election.
//! - `audit` has the checks of T1 to T4 and of retention. At the end the faults stop, and a sweep
//!   must leave no orphan.
//! - `backups` checks B3 while one node has a wrong clock or wrong settings. Listings never hide a
//!   stamp or a backup.
//!
//! After a recovery of the quorum, only the store and the local log know what was uploaded.
//! Listings are therefore right and elections clean while sweeps are held, and the quorum is not
//! recovered once the topic has had an unclean election. A node that is behind is the only survivor
//! only if no sweep was partial, and its log has no uncommitted record of a later epoch than the
//! committed one at that offset.

mod acts;
mod audit;
mod backups;
mod executor;
mod jobs;
mod leader;
mod log;
mod plan;
mod store;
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
    fn t1_t2_t3_t4_histories_of_tiered_storage_hold() {
        let report = run(&Options {
            seed: 1,
            seeds: 20,
            events: 300,
            threads: 2,
            twice: false,
            until_broken: true,
        });
        assert!(report.is_valid(), "{report}");
    }
}
