//! The messages between this broker's follower replicas and the fetchers.
//!
//! A metadata change produces a `FetchOrder`, which tells a fetcher to fetch a partition from its
//! leader. The fetcher reads the next fetch offset from the replica's published state (`View`), and
//! passes the leader's response to the replica.
//!
//! A delayed `Follow` order or response is harmless, because it carries its leader epoch.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ottla_storage::time::MonoMillis;
use ottla_storage::{LeaderEpoch, Offset};
use tokio::sync::mpsc;

pub use super::core::effect::LeaderState;
use super::{Replica, ReplicaKey};
use ottla_metadata::BrokerId;

/// Tells the fetchers to start or stop fetching a partition.
#[derive(Clone, Debug)]
pub enum FetchOrder {
    /// Fetch the partition from this leader.
    Follow {
        /// The partition.
        replica: Arc<Replica>,
        /// The broker to fetch from.
        leader: BrokerId,
        /// The current leader epoch. The leader refuses fetches with any other epoch.
        leader_epoch: LeaderEpoch,
        /// Whether this replica is in the ISR, so that producers wait for it.
        is_in_sync: bool,
    },
    /// Stop fetching, because this broker now leads the partition, the partition has no leader, or
    /// the replica was removed.
    Stop(ReplicaKey),
}

/// The sending end of the queue that tells the fetchers which partitions to start or stop fetching.
pub type FetchOrders = mpsc::UnboundedSender<FetchOrder>;

/// Creates the queue through which the fetchers are told to start or stop fetching a partition.
#[expect(
    clippy::disallowed_methods,
    reason = "bounded by the changes of the metadata; whoever takes orders does nothing else"
)]
pub fn queue() -> (FetchOrders, mpsc::UnboundedReceiver<FetchOrder>) {
    mpsc::unbounded_channel()
}

impl Replica {
    /// Records that this follower copies from its leader. The fetcher must confirm that again
    /// before `until`, so that any kind of stall ends it.
    pub fn confirm_copying(&self, until: MonoMillis) {
        self.copying_until
            .fetch_max(until.as_millis(), Ordering::Relaxed);
    }

    /// Records whether this new replica copies more slowly than its leader's log grows.
    pub fn set_falling_behind(&self, is_behind: bool) {
        self.is_falling_behind.store(is_behind, Ordering::Relaxed);
    }

    /// The last value of [`Replica::set_falling_behind`].
    pub fn is_falling_behind(&self) -> bool {
        self.is_falling_behind.load(Ordering::Relaxed)
    }

    /// Whether the last [`Replica::confirm_copying`] still holds.
    pub fn is_copying(&self, now: MonoMillis) -> bool {
        now.as_millis() < self.copying_until.load(Ordering::Relaxed)
    }
}

/// A leader's fetch response for one partition.
#[derive(Debug)]
pub struct FromLeader {
    /// The leader epoch in the fetch request.
    pub leader_epoch: LeaderEpoch,
    /// The offset from which the leader read. The follower applies the response only if its log
    /// ends there.
    pub offset: Offset,
    /// The content of the response.
    pub answer: Answer,
}

/// The kinds of fetch response that a follower's replica handles.
#[derive(Debug)]
pub enum Answer {
    /// The records from the fetch offset on. There may be none.
    Records {
        /// Record batches, the last of which may be incomplete.
        records: Bytes,
        /// The leader's high watermark and log start.
        state: LeaderState,
    },
    /// The follower's log has diverged from the leader's.
    Diverged {
        /// The largest epoch in the leader's log that does not exceed the follower's last epoch.
        epoch: LeaderEpoch,
        /// The end offset of `epoch` in the leader's log.
        end: Offset,
    },
    /// The follower's log end offset is outside the leader's local log. This variant is also used
    /// to make the follower jump ahead to `start`, past records that are in tiered storage.
    OutOfRange {
        /// The leader's log start. If the follower skips tiered records, this is the offset at
        /// which it continues.
        start: Offset,
        /// The leader's log end offset. If this answer tells the follower to skip the records in
        /// tiered storage, it equals `start` instead.
        end: Offset,
    },
}
