//! The requests that change a partition's log, and the callback that delivers their results.

use std::fmt;
use std::sync::Arc;

use bytes::BytesMut;
use ottla_storage::batch::BatchView;
use ottla_storage::log::{PrepareError, WriteError};
use ottla_storage::producer_state::{TxnContext, TxnVersion};
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::validate::Checked;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_telemetry::holdings::{self, Holder};

pub use super::core::effect::{Acks, FollowerFetch, Refusal};
use super::driver::Event;
pub use super::order_guard::OrderGuard;

/// Receives the result of each request exactly once. The methods can be called under the
/// partition's lock, so they must not block or submit another request.
pub trait Asker: fmt::Debug + Send + Sync {
    /// Delivers a request's result. `part` is the number that the submitter put into
    /// `AskedBy::part` to tell its requests apart.
    fn decided(&self, part: usize, outcome: Result<Done, RequestError>);

    /// The client to which a new producer id in a batch is charged, for the per-client limit on
    /// producer ids. `None` means no limit.
    fn holder(&self) -> Option<&Holder> {
        None
    }
}

/// The destination of a request's result.
#[derive(Clone, Debug)]
pub struct AskedBy {
    /// Receives the result exactly once.
    pub asker: Arc<dyn Asker>,
    /// An index that is passed back to `asker` with the result. It identifies the partition within
    /// a request for several partitions.
    pub part: usize,
}

impl AskedBy {
    pub fn tell(self, outcome: Result<Done, RequestError>) {
        self.asker.decided(self.part, outcome);
    }
}

/// A request's share of the memory budget, which is released when the last clone is dropped.
pub type Holding = Arc<dyn fmt::Debug + Send + Sync>;

/// A record batch that has not been appended yet.
#[derive(Debug)]
pub struct Batch {
    /// The origin of the batch.
    pub writer: Writer,
    /// Exactly one batch. The leader writes the base offset and the leader epoch directly into this
    /// buffer.
    pub bytes: BytesMut,
    /// Whether the request's API version allows zstd compression.
    pub accepts_zstd: bool,
    /// The result of validation, if the batch has already been validated.
    pub checked: Option<Checked>,
    /// When the topic was deleted, if it was recently deleted and then restored. A producer may
    /// have restarted its sequence numbers at 0 since then, so a batch with repeated sequence
    /// numbers is not necessarily a retry.
    pub topic_deleted_at: Option<WallMillis>,
    /// Keeps the buffer charged to the memory budget, even after the request has been answered or
    /// its connection has closed.
    pub holding: Option<Holding>,
    /// Without a guard, a producer that the log does not know may start at any sequence number, as
    /// in Kafka.
    pub guard: Option<OrderGuard>,
}

/// The origin of a batch, which determines how it is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// A client's producer.
    Client,
    /// A producer whose transaction has been verified to include this partition. The batch is
    /// accepted only in the given leader epoch.
    Verified(LeaderEpoch, TxnContext),
    /// A transaction coordinator on any broker, which writes a marker.
    Marker(TxnVersion),
    /// A coordinator on this broker, whose batch is valid only in the given leader epoch. The batch
    /// may be as large as a segment, because the records of one coordinator operation must be
    /// written atomically.
    Coordinator(LeaderEpoch, TxnContext),
}

/// A request to append one batch to one partition.
#[derive(Debug)]
pub struct Produce {
    /// The batch.
    pub batch: Batch,
    /// The acknowledgement that the producer requires.
    pub acks: Acks,
    /// The time at which the request fails with `TimedOut`.
    pub deadline: MonoMillis,
    /// The destination of the result.
    pub by: AskedBy,
}

/// A client's request to delete the records below an offset.
#[derive(Debug)]
pub struct DeleteRecords {
    /// The first offset to keep. `None` stands for the high watermark.
    pub before: Option<Offset>,
    /// When the client stops waiting.
    pub deadline: MonoMillis,
    /// The destination of the result.
    pub by: AskedBy,
}

/// A request to change a partition's log.
#[derive(Debug)]
pub enum Request {
    /// Append a batch.
    Produce(Produce),
    /// Drop records at the log's start.
    DeleteRecords(DeleteRecords),
}

impl Request {
    /// The size of the request's batch in bytes, or 0 if it has no batch.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Produce(produce) => produce.batch.bytes.len(),
            Self::DeleteRecords(_) => 0,
        }
    }

    /// Whether the request appends records, and therefore needs the log's files to exist.
    pub(crate) fn is_produce(&self) -> bool {
        matches!(self, Self::Produce(_))
    }

    /// Whether this is a write that its client retries after an error, and whose retry a log cannot
    /// recognise.
    pub(crate) fn is_repeated_by_retry(&self) -> bool {
        let Self::Produce(Produce { batch, acks, .. }) = self else {
            return false;
        };
        let has_producer =
            BatchView::parse(&batch.bytes).is_ok_and(|it| it.header().producer_id().is_some());
        *acks != Acks::None && !has_producer
    }

    /// The time at which the request times out.
    pub(crate) fn deadline(&self) -> MonoMillis {
        match self {
            Self::Produce(produce) => produce.deadline,
            Self::DeleteRecords(delete) => delete.deadline,
        }
    }

    /// Drops the request's content, and returns the destination of its result.
    pub(crate) fn into_result_destination(self) -> AskedBy {
        match self {
            Self::Produce(produce) => produce.by,
            Self::DeleteRecords(delete) => delete.by,
        }
    }
}

/// A request that is waiting to enter a partition's queue.
#[derive(Debug)]
pub struct Submission(pub(super) Option<Event>);

impl From<Request> for Submission {
    fn from(request: Request) -> Self {
        Self(Some(Event::Request(request)))
    }
}

/// The result of a successful request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Done {
    /// The offset of the batch's first record, or 0 for `DeleteRecords`.
    pub base_offset: Offset,
    /// The time of the append, if the topic uses `LogAppendTime`. A duplicate batch gets the time
    /// of the original.
    pub log_append_time: Option<WallMillis>,
    /// Where the log starts.
    pub log_start: Offset,
    /// The leader epoch in which the request was accepted, or 0 for `DeleteRecords`.
    pub leader_epoch: LeaderEpoch,
}

impl Done {
    pub(crate) fn for_delete_records(log_start: Offset) -> Self {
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
    /// The partition cannot serve the request in its current state.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The batch is invalid, or the log accepts no batches at the moment.
    #[error(transparent)]
    Prepare(#[from] PrepareError),
    /// The write that contained this batch has failed.
    #[error("the write failed: {0}")]
    Write(WriteFailure),
    /// The batch reuses the sequence numbers of a different batch, which its producer sent before
    /// the topic was deleted and restored.
    #[error(
        "the producer used these sequence numbers for other records before the topic was deleted and restored: restart the producer"
    )]
    UsedSequence,
    /// The batch has a new producer id, and the client is not allowed to create more producer ids.
    #[error(transparent)]
    TooManyProducers(holdings::Refusal),
    /// The batch may have overtaken an earlier one. A retry shows whether it has.
    #[error(
        "this partition has not received the producer's previous batch: retry the oldest batch"
    )]
    UnconfirmedSequence,
    /// Like [`Refusal::NotLeader`], but the request has certainly appended nothing.
    #[error("{}", Refusal::NotLeader)]
    NotLeaderBeforeAppend,
}

/// The reason why a group of batches could not be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteFailure {
    /// The disk is full. Writes succeed again once it has space.
    #[error("no space left on the disk")]
    DiskFull,
    /// The process is temporarily out of file descriptors or memory.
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
