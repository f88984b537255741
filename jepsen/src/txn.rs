//! The clients of the transactional workloads: [`mix`] is judged by [`crate::transactions`],
//! and [`copy`] by [`crate::copy`].
//!
//! - They use the crate `kafka-protocol`, with the request versions that each transaction version
//!   needs. They know the cluster only through a [`Run`], so they work with any Kafka broker.
//! - A transaction is `ok` if its commit was acknowledged, `fail` if no commit can have taken
//!   effect, and `info` otherwise.
//! - An error code that no fault explains is a problem of the run.

mod client;
pub(crate) mod copy;
mod member;
pub(crate) mod mix;
mod process;
mod producer;
mod records;

use std::fmt::Debug;
use std::net::SocketAddr;

use ottla_storage::time::WallMillis;
use uuid::Uuid;

use crate::history::{Action, Index, Key, Kind, Note, Offset, Value};

/// Settings of the brokers that the clients count on: short sessions, and few partitions for
/// coordinators.
pub(crate) const CONFIG: [&str; 9] = [
    "transaction.state.log.num.partitions=6",
    "offsets.topic.num.partitions=6",
    "group.initial.rebalance.delay.ms=0",
    "group.min.session.timeout.ms=1500",
    "group.consumer.min.session.timeout.ms=1500",
    "group.consumer.session.timeout.ms=1500",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.consumer.heartbeat.interval.ms=100",
    "group.consumer.assignment.interval.ms=0",
];

/// A client found the coordinator of its transactional id on another node than before.
pub(crate) const COORDINATOR_MOVE: &str = "moves of a transaction coordinator";

/// The interface through which clients use their run. All clients run on one thread.
pub(crate) trait Run: Debug {
    /// The topic whose partitions are the keys.
    fn topic(&self) -> (&'static str, Uuid);
    /// A key's leader and leader epoch, as far as they are known.
    fn leader(&self, key: Key) -> Option<(i32, i32)>;
    /// Reports that a leader did not answer, or is no longer the leader.
    fn doubt_leaders(&self);
    /// Returns the cluster's nodes in round-robin order.
    fn any_node(&self) -> i32;
    /// Where a node listens.
    fn address(&self, node: i32) -> Option<SocketAddr>;
    /// The timestamp for a record.
    fn wall(&self) -> WallMillis;
    /// A value that nobody has sent yet.
    fn next_value(&self) -> Value;
    /// Adds an event to the history.
    fn record(&self, process: u64, kind: Kind, action: Action, notes: Vec<Note>);
    /// The index of the history's next event.
    fn next_index(&self) -> Index;
    /// Reports that a produce request to a node is in flight, or that it was answered or abandoned.
    fn producing(&self, node: i32, key: Key, is_under_way: bool);
    /// A record was acknowledged.
    fn acknowledged(&self, key: Key, offset: Offset);
    /// Counts an event.
    fn meet(&self, event: &'static str);
    /// Reports a violation that the history does not show.
    fn problem(&self, problem: String);
}

/// The place of a client among all threads of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Thread {
    /// Its number, and that of its first process.
    pub number: u64,
    /// The number of threads, which is also the difference between its successive process numbers.
    pub count: u64,
}
