//! What is asked of a partition, and how the asker is told.

use std::fmt;
use std::sync::Arc;

use bytes::BytesMut;
use ottla_storage::log::{PrepareError, WriteError};
use ottla_storage::producer_state::{TxnContext, TxnVersion};
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::validate::Checked;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_telemetry::holdings::{self, Holder};

pub use super::core::effect::{Acks, FollowerFetch, Refusal};
use super::driver::Event;

/// Who asked; told once per request. Called by whoever holds the partition's lock: must not block,
/// and must not submit to a partition.
pub trait Asker: fmt::Debug + Send + Sync {
    /// The part of the request that was submitted as `part` is decided.
    fn decided(&self, part: usize, outcome: Result<Done, RequestError>);

    /// The client for which new producer ids count. Without one, they are never refused.
    fn holder(&self) -> Option<&Holder> {
        None
    }
}

/// Whom to tell about a request, and which of its partitions the answer is about.
#[derive(Clone, Debug)]
pub struct AskedBy {
    /// Told once, when the request is decided.
    pub asker: Arc<dyn Asker>,
    /// Which of the asker's partitions this is.
    pub part: usize,
}

impl AskedBy {
    pub fn tell(self, outcome: Result<Done, RequestError>) {
        self.asker.decided(self.part, outcome);
    }
}

/// What a request has taken of the memory that requests may have: given back when the last clone is dropped.
pub type Holding = Arc<dyn fmt::Debug + Send + Sync>;

/// A batch as its producer sent it.
#[derive(Debug)]
pub struct Batch {
    /// Who writes it.
    pub writer: Writer,
    /// Exactly one batch, in the request's own buffer: offsets and epoch are stamped there.
    pub bytes: BytesMut,
    /// Whether the request's version knows zstd.
    pub accepts_zstd: bool,
    /// What is known of it, if somebody has looked already.
    pub checked: Option<Checked>,
    /// When the topic was deleted, if it has been restored recently.
    pub topic_deleted_at: Option<WallMillis>,
    /// What the buffer counts for, also when the request has been answered or its connection is gone.
    pub holding: Option<Holding>,
}

/// Who writes a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// A producer, whose batches are checked.
    Client,
    /// A producer whose batch begins a transaction here, which was verified in this leader epoch and holds in no other.
    Verified(LeaderEpoch, TxnContext),
    /// A transaction coordinator, of any broker: the batch is a marker.
    Marker(TxnVersion),
    /// A coordinator of this broker, whose decisions hold in this leader epoch and no other. Its batch may be as large as a
    /// segment, because the records of one decision are not divided.
    Coordinator(LeaderEpoch, TxnContext),
}

/// A batch for one partition.
#[derive(Debug)]
pub struct Produce {
    /// The batch.
    pub batch: Batch,
    /// What the producer waits for.
    pub acks: Acks,
    /// When the producer stops waiting: it is refused with `TimedOut` then.
    pub deadline: MonoMillis,
    /// Whom to tell what became of it.
    pub by: AskedBy,
}

/// A client's wish to drop the records below an offset.
#[derive(Debug)]
pub struct DeleteRecords {
    /// The first offset to keep; `None` is the high watermark.
    pub before: Option<Offset>,
    /// When the client stops waiting.
    pub deadline: MonoMillis,
    /// Whom to tell what became of it.
    pub by: AskedBy,
}

/// What a client asks of a partition.
#[derive(Debug)]
pub enum Request {
    /// Append a batch.
    Produce(Produce),
    /// Drop records at the log's start.
    DeleteRecords(DeleteRecords),
}

impl Request {
    /// What it takes of the queue's bytes.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Produce(produce) => produce.batch.bytes.len(),
            Self::DeleteRecords(_) => 0,
        }
    }

    /// Whether there must be a log to write to.
    pub(crate) fn is_write(&self) -> bool {
        matches!(self, Self::Produce(_))
    }

    /// When its asker stops waiting.
    pub(crate) fn deadline(&self) -> MonoMillis {
        match self {
            Self::Produce(produce) => produce.deadline,
            Self::DeleteRecords(delete) => delete.deadline,
        }
    }

    /// Drops all but whom to tell.
    pub(crate) fn into_asker(self) -> AskedBy {
        match self {
            Self::Produce(produce) => produce.by,
            Self::DeleteRecords(delete) => delete.by,
        }
    }
}

/// A request on its way into a partition's queue.
#[derive(Debug)]
pub struct Submission(pub(super) Option<Event>);

impl From<Request> for Submission {
    fn from(request: Request) -> Self {
        Self(Some(Event::Request(request)))
    }
}

/// A request that ended as it should.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Done {
    /// Where the batch begins; 0 for other requests.
    pub base_offset: Offset,
    /// The append time, if that is what the topic's records are timed by.
    pub log_append_time: Option<WallMillis>,
    /// Where the log starts.
    pub log_start: Offset,
    /// The leader epoch under which it was done.
    pub leader_epoch: LeaderEpoch,
}

impl Done {
    pub(crate) fn deleted(log_start: Offset) -> Self {
        Self {
            base_offset: Offset::ZERO,
            log_append_time: None,
            log_start,
            leader_epoch: LeaderEpoch::ZERO,
        }
    }
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The partition does not do this now.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The batch is not acceptable, or the log takes none now.
    #[error(transparent)]
    Prepare(#[from] PrepareError),
    /// The group that the batch was written with failed.
    #[error("the write failed: {0}")]
    Write(WriteFailure),
    /// The batch has the sequence numbers of another one, which its producer sent before the topic was deleted and restored.
    #[error(
        "the producer used these sequence numbers for other records before the topic was deleted and restored: restart the producer"
    )]
    UsedSequence,
    /// The partition does not know the batch's producer, and its client may not make the broker remember another one.
    #[error(transparent)]
    TooManyProducers(holdings::Refusal),
}

/// Why a group was not written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteFailure {
    /// It heals.
    #[error("no space left on the disk")]
    DiskFull,
    /// It passes.
    #[error("out of file descriptors or memory")]
    OutOfResources,
    /// The directory is offline.
    #[error("the disk has failed, and its data directory is offline")]
    Disk,
}

impl From<&WriteError> for RequestError {
    fn from(error: &WriteError) -> Self {
        Self::Write(match error {
            WriteError::DiskFull => WriteFailure::DiskFull,
            WriteError::OutOfResources => WriteFailure::OutOfResources,
            WriteError::Io { .. } => WriteFailure::Disk,
        })
    }
}
