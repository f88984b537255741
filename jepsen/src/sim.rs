//! A cluster in one thread: the real replicas, logs, lifecycles and controller, on simulated disks,
//! time and links.
//!
//! - The simulator runs the node's own code: partitions with their drivers, storage and its
//!   recovery, the broker's lifecycle, the controller's decisions and sessions, and the metadata's
//!   state machine. Only the quorum is a model. It is one linear log with delays, leader changes,
//!   lost or unclear proposals, snapshots, and nodes that are slow to follow.
//! - A history is determined entirely by a plan of faults and client operations, which is drawn
//!   from a seed. The same plan gives the same history step by step, as its trace hash confirms.
//! - After every step, the simulator checks the invariants R, M and S (docs/internals) and the
//!   rules that `check` names. At the end it heals all faults, and the cluster has to converge.
//! - `policy` makes the main topic of some histories a mirrored or a tiered one.
//! - `disks` adds damage to the files, and plays the scrubber and the repair task.
//! - `healing` adds racks, and nodes that die for good.
//! - `exhaustive` draws no histories, but tries all short ones of a single partition.
//! - Full disks are not simulated. `groups`, `queues`, `schedules`, `transactions` and the object
//!   store (`tiering`) have their own simulators.
//! - A failing plan is shrunk to the shortest list of events that was found to fail.

mod act;
mod call;
mod check;
mod client;
mod controller;
mod count;
mod damage;
mod decide;
pub mod disks;
pub mod exhaustive;
mod faulty;
mod fetch;
mod following;
pub mod groups;
mod handle;
mod handovers;
pub mod healing;
mod history;
mod isr;
mod leading;
mod life;
mod log_content;
mod machine;
mod mark;
mod metadata;
mod network;
mod node;
mod plan;
mod policy;
mod policy_rules;
pub mod queues;
mod quorum;
mod recovery;
mod repair;
mod rules;
mod run;
pub mod schedules;
mod shrink;
mod simulated;
mod table;
pub mod tiering;
mod trace;
pub mod transactions;
mod unfinished;
mod world;

pub(crate) use count::Counts;
pub use run::{Options, Report};

/// Runs histories.
pub fn run(options: &Options) -> Report {
    run::run::<plan::Plan>(options)
}

#[cfg(test)]
mod tests {
    use super::count::POLICY_KINDS;
    use super::plan::Plan;
    use super::simulated::Simulated;
    use super::*;

    /// R12. In these seeds, a follower moves its log start back. It must not join the ISR before it
    /// has reported the hole.
    #[test]
    fn a_follower_that_copies_records_again_joins_the_isr_only_with_them() {
        for seed in [53, 153] {
            let outcome = <Plan as Simulated>::draw(seed, 300).play(false);
            assert_eq!(outcome.violation, None);
            assert!(outcome.counts.of("deleted records copied again") > 0);
        }
    }

    #[test]
    fn r13_answers_in_flight_count_for_nothing_and_end_with_their_epoch() {
        for seed in [1, 27, 305] {
            let outcome = <Plan as Simulated>::draw(seed, 300).play(false);
            assert_eq!(outcome.violation, None);
            assert!(outcome.counts.of("answer sent ahead of an acknowledgement") > 0);
        }
    }

    /// One entry completes a move without a sidelined broker, and then registers that broker's next
    /// process.
    #[test]
    fn a_move_is_judged_by_the_brokers_that_were_sidelined_when_it_was_decided() {
        assert_eq!(
            <Plan as Simulated>::draw(8298, 300).play(false).violation,
            None
        );
    }

    /// The seeds are chosen, because only one history in several hundred sets a leader's log aside,
    /// as the last one does. If a change of the simulator loses an event,
    /// `ottla-fault sim --seed N --seeds 1` prints the events of other seeds.
    #[test]
    fn x1_x2_t1_t4_mirrored_and_tiered_histories_hold() {
        let mirrored = [117, 27, 58, 218, 244];
        let tiered = [6, 19, 75, 314, 327, 296, 670];
        let mut counts = Counts::of_kinds(POLICY_KINDS);
        for seed in mirrored.into_iter().chain(tiered) {
            let outcome = <Plan as Simulated>::draw(seed, 300).play(false);
            assert_eq!(outcome.violation, None, "seed {seed}");
            counts.merge(&outcome.counts);
        }
        assert!(
            counts.missing().is_empty(),
            "these never happened: {:?}",
            counts.missing()
        );
    }
}
