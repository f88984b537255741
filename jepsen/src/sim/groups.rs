//! Consumer groups in one thread: the coordinator's real shards, with simulated clients, log and
//! metadata.
//!
//! - The simulator runs the node's own `Shard` and metadata image, and writes exactly the batches
//!   that the node writes. A model replaces `coordinator::partition`. It has late or refused
//!   appends, a lagging high watermark, and a load after every move, from a log that the cleaner
//!   may have compacted. A new coordinator's log is any part of the old one's that has all
//!   committed records. The old coordinator keeps answering for a while, as a *zombie*.
//! - Members use both protocols, and are static or dynamic, eager or cooperative. They can be slow
//!   or silent, crash, lose answers, repeat requests, use former ids and change their protocol.
//!   There are also admins and simple consumers.
//! - A history is a plan that is drawn from a seed. Each event has its own randomness, so removing
//!   events does not change the others. A failing plan is shrunk.
//!
//! Checked after every step:
//! - C1: any generation or epoch that a coordinator announces to a member is, or once was, in the
//!   committed log, so no announcement can be undone. All parts of a classic generation form one
//!   assignment without overlaps. In a consumer group, no partition has two owners at any moment. A
//!   member owns its announced partitions until it reports that it owns fewer, or the committed log
//!   no longer has the member. The log itself never gives a partition to two members.
//! - C2: an offset fetch returns an offset that was committed at some moment between the request
//!   and the answer. It is never older than the last commit that was acknowledged before the
//!   request, unless the log has dropped that commit. The log drops offsets that were deleted or
//!   have expired (KIP-211). An acknowledged commit is in the committed log.
//! - C4: a refused request has written nothing. A commit that was definitely refused is never in
//!   the log. A member never gets a successful answer once the committed log has given its instance
//!   id or its membership to another member.
//! - Every request is answered once, and all are answered in the end. After a tick, no deadline is
//!   in the past. Generations and epochs rise as long as a group has members. Replaying the
//!   committed log gives the current groups, however much of it was compacted. Without members, all
//!   groups are removed in the end.
//!
//! Some answers of a zombie are not checked, because only the node around it could get them right.
//! These are fetched offsets, which the broker returns only if the controller has answered it
//! within its session, and successful answers to members that the zombie's successor has removed.
//! An assignment that a member has only from a zombie must match an earlier state of the committed
//! log, but does not count as moving a partition.

mod announced;
mod assignment;
mod clean;
mod client;
mod commits;
mod coordinator;
mod count;
mod expiry;
mod finish;
mod hear;
mod log;
mod mirror;
mod ownership;
mod plan;
mod topics;
mod world;

use super::run::{Options, Report};

/// Runs histories.
pub fn run(options: &Options) -> Report {
    super::run::run::<plan::Plan>(options)
}

#[cfg(test)]
mod tests {
    use std::sync::OnceLock;

    use super::*;

    fn report() -> &'static Report {
        static REPORT: OnceLock<Report> = OnceLock::new();
        REPORT.get_or_init(|| {
            run(&Options {
                seed: 1,
                seeds: 80,
                events: 300,
                threads: 2,
                twice: false,
                until_broken: false,
            })
        })
    }

    fn assert_holds(rule: &str) {
        let report = report();
        assert!(!report.breaks(rule), "{report}");
    }

    /// Checks all rules, as far as so few histories can. This includes the rules that have their
    /// own tests.
    #[test]
    fn histories_of_groups_hold() {
        let report = report();
        assert!(report.is_valid(), "{report}");
    }

    #[test]
    fn c1_no_two_members_have_a_partition() {
        assert_holds("C1");
    }

    #[test]
    fn c1_what_is_announced_is_committed() {
        assert_holds("announced");
    }

    #[test]
    fn c2_no_acknowledged_commit_is_lost() {
        assert_holds("C2");
    }

    #[test]
    fn c4_who_is_fenced_changes_nothing() {
        assert_holds("C4");
    }
}
