//! The board on which the leaders of schedule topics publish their state, and take the requests of
//! operators. Those leaders need a Kafka client, so they live in the crate `delivery`.

mod problems;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::schedule::TargetError;
use ottla_platform::sync::Mutex;
use ottla_replica::ReplicaKey;
use ottla_schedule::Turn;
use ottla_storage::Offset;
use ottla_storage::time::WallMillis;
use tokio::sync::{mpsc, oneshot, watch};

pub(crate) use problems::problems;

const CALLS_MAX: usize = 8;

#[derive(Debug, Default)]
pub struct Board {
    partitions: Mutex<BTreeMap<ReplicaKey, (Status, mpsc::Sender<Call>)>>,
    is_stopping: watch::Sender<bool>,
}

/// One partition's place on the board, until this is dropped.
#[derive(Debug)]
pub struct Posting {
    board: Arc<Board>,
    key: ReplicaKey,
    pub calls: mpsc::Receiver<Call>,
    /// Becomes true when the node begins to stop. The node waits until this is dropped.
    pub is_stopping: watch::Receiver<bool>,
}

/// The state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// `None` until the leader has read the log.
    pub waiting: Option<u64>,
    pub next_due: Option<WallMillis>,
    /// The offsets at the end of the log that the leader has not read yet.
    pub unread: u64,
    /// Since when the leader has read none of them.
    pub unread_since: Option<WallMillis>,
    /// The record at which the last delivery has failed.
    pub refused: Option<Offset>,
    pub hindrance: Option<Hindrance>,
}

/// Why a partition does not deliver, or could not if a record were due.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Hindrance {
    #[error("it is read-only until its mirror is promoted or its restore ends")]
    Copy,
    #[error("the cluster is read-only")]
    ReadOnly,
    #[error("it is paused")]
    Paused,
    #[error(transparent)]
    Target(TargetError),
    #[error("the record at offset {0} is not delivered: {1}")]
    Refused(Offset, String),
    #[error("its log cannot be read: {0}")]
    Unreadable(String),
    #[error("its progress cannot be loaded or stored: {0}")]
    Progress(String),
    #[error("the leader's clock is in doubt")]
    Clock,
    #[error("a transaction is open from offset {0} on")]
    Transaction(Offset),
    #[error("its newest records are not replicated yet")]
    Replication,
    #[error("neither the other replicas nor the controller confirm its leader")]
    Unconfirmed,
}

/// An authorized request to a partition's leader.
#[derive(Debug)]
pub enum Call {
    /// Asks for the first `count` waiting records, or for the one with the key.
    List {
        count: usize,
        key: Option<Vec<u8>>,
        answer: oneshot::Sender<Vec<Turn>>,
    },
    /// Gives up a refused record. The answer says whether this is that record.
    Skip {
        offset: Offset,
        is_dry_run: bool,
        answer: oneshot::Sender<bool>,
    },
}

impl Status {
    /// How long the most overdue record has been due. An unread record may have been due ever since
    /// the leader has failed to read it.
    pub fn lateness(&self, now: WallMillis) -> Duration {
        let since = self.next_due.into_iter().chain(self.unread_since).min();
        let millis = since.map_or(0, |since| now.millis_since(since));
        Duration::from_millis(u64::try_from(millis).unwrap_or(0))
    }
}

impl Board {
    /// Returns `None` if the partition has a place already, or the node is stopping.
    pub fn post(self: &Arc<Self>, key: ReplicaKey) -> Option<Posting> {
        let is_stopping = self.is_stopping.subscribe();
        if *is_stopping.borrow() {
            return None;
        }
        let mut partitions = self.partitions.lock();
        let Entry::Vacant(place) = partitions.entry(key) else {
            return None;
        };
        let (sender, calls) = mpsc::channel(CALLS_MAX);
        place.insert((Status::default(), sender));
        Some(Posting {
            board: self.clone(),
            key,
            calls,
            is_stopping,
        })
    }

    pub fn len(&self) -> usize {
        self.partitions.lock().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// In the order of the partitions' keys.
    pub fn statuses(&self) -> Vec<(ReplicaKey, Status)> {
        let partitions = self.partitions.lock();
        let all = partitions.iter();
        all.map(|(key, (status, _))| (*key, status.clone()))
            .collect()
    }

    pub(crate) fn status(&self, key: ReplicaKey) -> Option<Status> {
        Some(self.partitions.lock().get(&key)?.0.clone())
    }

    /// Returns `None` unless the partition's leader is delivering here, or could be.
    pub(crate) async fn ask<T>(
        &self,
        key: ReplicaKey,
        call: impl FnOnce(oneshot::Sender<T>) -> Call,
    ) -> Option<T> {
        let calls = self.partitions.lock().get(&key)?.1.clone();
        let (answer, answered) = oneshot::channel();
        calls.send(call(answer)).await.ok()?;
        answered.await.ok()
    }

    /// Ends the deliveries for good, and waits until the leaders have stored their progress or have
    /// given that up. Their successors then repeat no record.
    pub async fn finish(&self) {
        self.is_stopping.send_replace(true);
        self.is_stopping.closed().await;
    }
}

impl Posting {
    pub const fn key(&self) -> ReplicaKey {
        self.key
    }

    pub fn publish(&self, status: Status) {
        if let Some((published, _)) = self.board.partitions.lock().get_mut(&self.key) {
            *published = status;
        }
    }
}

impl Drop for Posting {
    fn drop(&mut self) {
        self.board.partitions.lock().remove(&self.key);
    }
}
