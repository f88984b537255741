//! Transactions in one thread: the node's own coordinators and producer state, with producers, logs
//! and the network simulated.
//!
//! - The simulator runs the node's own `TransactionMachine` and `GroupMachine`, which write exactly
//!   the node's batches, and its `ProducerStates`, which validates every append. It models
//!   `coordinator::runtime`, the verification of a first write, and the sender of markers
//!   (`broker::transactions`).
//! - Producers use both transaction versions, with two instances for each transactional id. They
//!   crash, abandon requests, and continue after they were fenced. Requests, answers, verifications
//!   and markers are late, lost and repeated. The wall clock jumps, ids expire, and some ids start
//!   a few epochs below the maximum.
//! - Every log changes its leader and then loses any part of what is not committed. A new
//!   transaction coordinator may load a compacted log, and the old one goes on answering and
//!   sending markers for a while.
//!
//! `ledger` has the checks: C3, C4, stable offsets (C2) and timeouts. `coordinator` checks that
//! each request is answered once.
//!
//! In version 1 a producer keeps its epoch from one transaction to the next, so no broker can tell
//! the two apart. These hazards of that protocol are left out, for its producers only:
//! - an `EndTxn`, a write or a marker that arrives after the next transaction of the same epoch has
//!   begun;
//! - an `AddPartitionsToTxn` that arrives after its transaction's `EndTxn` was sent;
//! - a verification that goes to a deposed coordinator, which would answer for an earlier
//!   transaction.

mod broker;
mod client;
mod coordinator;
mod ledger;
mod log;
mod network;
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
    fn c3_c4_histories_of_transactions_hold() {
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
