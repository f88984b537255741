//! Counters of what replication and the logs went through since this process started. `/metrics`
//! serves them; a node also logs them on SIGUSR1 and when it stops.
//!
//! - Each event is counted by one node: leaders, in-sync sets and fences by the controller that
//!   decided them, truncations by the node whose log was cut. A cluster's counts are the sums over
//!   its nodes.
//! - What a controller decided in the moment in which it lost its leadership is not counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_storage::compact::CleanerCounters;

use super::holdings::Holdings;
use super::problems::Problems;
use super::steps::Steps;
use super::traffic::Traffic;

/// A count that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Counts so many more.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// The count by now.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The counters of one node.
#[derive(Debug, Default)]
pub struct Counters {
    /// Members that left and joined in-sync sets.
    pub isr: IsrChanges,
    /// Leaders that were elected, by how safe that was.
    pub elections: Elections,
    /// Brokers that were fenced, by reason.
    pub fences: Fences,
    /// Logs of this node that were truncated, by reason.
    pub truncations: Truncations,
    /// Damage in the logs of this node, and what became of it.
    pub repairs: Repairs,
    /// Of the cleaner of this node's logs.
    pub cleaner: Arc<CleanerCounters>,
    /// Records and bytes by topic.
    pub traffic: Arc<Traffic>,
    /// The node's list of problems, which every component that counts can report into.
    pub problems: Problems,
    /// The flushes that acknowledgements have waited for.
    pub awaited_flushes: Counter,
    /// Their total time in milliseconds.
    pub awaited_flush_millis: Counter,
    /// The state that clients make this node keep.
    pub holdings: Arc<Holdings>,
    /// The durations of the steps of the shared threads.
    pub steps: Steps,
}

/// Changes of in-sync sets.
#[derive(Debug, Default)]
pub struct IsrChanges {
    /// A member left.
    pub shrinks: Counter,
    /// A member joined, under the same leader.
    pub expansions: Counter,
}

/// Partitions that another broker leads than before.
#[derive(Debug, Default)]
pub struct Elections {
    /// One that was in sync.
    pub clean: Counter,
    /// One that was not, and has all that was acknowledged (KIP-966).
    pub from_elr: Counter,
    /// One that may lack records.
    pub unclean: Counter,
    /// Nobody leads any more.
    pub leaderless: Counter,
}

/// Brokers that were taken out of service.
#[derive(Debug, Default)]
pub struct Fences {
    /// Silent for a session.
    pub session: Counter,
    /// Nothing answers at the address.
    pub probe: Counter,
    /// The broker asked: it can't vouch for its cores or its disks.
    pub asked: Counter,
    /// The broker asked: it stops.
    pub stop: Counter,
    /// Another process has its place.
    pub restart: Counter,
}

/// Logs that were cut because the leader has another history.
#[derive(Debug, Default)]
pub struct Truncations {
    /// The leader's epochs end elsewhere.
    pub diverged: Counter,
    /// The log went on where the leader's ends.
    pub out_of_range: Counter,
    /// The log ended before the leader's begins: all of it went.
    pub restarted: Counter,
    /// The offsets that went, of all of them.
    pub offsets: Counter,
}

/// Records that this node's replicas had lost.
#[derive(Debug, Default)]
pub struct Repairs {
    /// Ranges of offsets that were found to be damaged or missing.
    pub damaged_ranges: Counter,
    /// Bytes that were copied from other replicas to fill them.
    pub repaired_bytes: Counter,
    /// Offsets that an operator gave up.
    pub skipped_offsets: Counter,
}

impl Counters {
    /// Logs those of replication and of the cleaner, a line each.
    pub fn say(&self) {
        let Self {
            isr,
            elections,
            fences,
            truncations,
            cleaner,
            ..
        } = self;
        tracing::info!(
            isr_shrinks = isr.shrinks.get(),
            isr_expansions = isr.expansions.get(),
            elections_clean = elections.clean.get(),
            elections_from_elr = elections.from_elr.get(),
            elections_unclean = elections.unclean.get(),
            leaderless = elections.leaderless.get(),
            fences_session = fences.session.get(),
            fences_probe = fences.probe.get(),
            fences_asked = fences.asked.get(),
            fences_stop = fences.stop.get(),
            fences_restart = fences.restart.get(),
            truncations_diverged = truncations.diverged.get(),
            truncations_out_of_range = truncations.out_of_range.get(),
            truncations_restarted = truncations.restarted.get(),
            truncated_offsets = truncations.offsets.get(),
            "replication since the start"
        );
        tracing::info!(
            rounds = cleaner.rounds(),
            rounds_given_up = cleaner.failed_rounds(),
            bytes_read = cleaner.bytes_read(),
            bytes_written = cleaner.bytes_written(),
            records_dropped = cleaner.records_dropped(),
            last_round_ms = cleaner.last_round_ms(),
            max_dirty_percent = cleaner.max_dirty_percent(),
            uncleanable_partitions = cleaner.uncleanable(),
            "log cleaner since the start"
        );
    }
}
