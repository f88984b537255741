//! One partition of a schedule topic in one thread: the real state machine of its leader, with the
//! log, the target, the coordinator and the clocks simulated.
//!
//! - Producers schedule, replace and cancel records, some of them in transactions.
//! - Leaders hand over, crash, or are cut off and keep working. Unclean elections cut the log.
//! - Commits arrive late. The target fails, loses its answers, and refuses single records.
//! - Clocks jump, stand still, or are wrong by less than a node notices.
//!
//! `ledger` checks D1 to D3. At the end all faults stop, and every record must be finished.

mod clock;
mod ledger;
mod log;
mod plan;
mod reign;
mod world;

use super::run::{Options, Report};

/// Runs histories.
pub fn run(options: &Options) -> Report {
    super::run::run::<plan::Plan>(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// D1, D2 and D3.
    #[test]
    fn d1_d2_d3_histories_of_a_schedule_topic_hold() {
        let report = run(&Options {
            seed: 1,
            seeds: 300,
            events: 300,
            threads: 2,
            twice: false,
            until_broken: false,
        });
        assert!(report.is_valid(), "{report}");
    }
}
