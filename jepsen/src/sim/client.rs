//! The simulated producers: their requests and the answers that they receive.

use std::sync::Arc;
use std::task::Waker;

use bytes::BytesMut;
use ottla::replica::request::{
    Acks, AskedBy, Asker, Batch, DeleteRecords, Done, Produce, Refusal, Request, RequestError,
    Submission, Writer,
};
use ottla::replica::{Replica, ReplicaKey};
use ottla_platform::sync::Mutex;
use ottla_storage::batch::{BatchBuilder, NewRecord};
use ottla_storage::log::PrepareError;
use ottla_storage::time::MonoMillis;
use ottla_storage::{Clock as _, Offset};

use super::node::SimClock;
use crate::rng::Rng;

/// An answer to a client, with the node that gave it and the request that it belongs to.
#[derive(Clone, Debug)]
pub(super) struct Told {
    pub(super) node: usize,
    pub(super) key: ReplicaKey,
    pub(super) to_all: bool,
    pub(super) records: u64,
    pub(super) crc: u32,
    pub(super) answer: Answer,
}

/// The meaning of an answer for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Done(Done),
    /// No part of the batch is in the log, or ever will be.
    NotWritten,
    /// Not written, because the topic is mirrored.
    ReadOnly,
    /// The batch's sequence number is not the next one of its producer.
    OutOfSequence,
    /// The outcome is unknown.
    Unclear,
}

impl Answer {
    fn of(outcome: &Result<Done, RequestError>) -> Self {
        match outcome {
            Ok(done) => Self::Done(*done),
            Err(RequestError::Prepare(PrepareError::Producer(_)) | RequestError::UsedSequence) => {
                Self::OutOfSequence
            }
            Err(
                RequestError::Prepare(_)
                | RequestError::TooManyProducers(_)
                | RequestError::UnconfirmedSequence
                | RequestError::NotLeaderBeforeAppend
                | RequestError::Refused(Refusal::NotEnoughReplicas),
            ) => Self::NotWritten,
            Err(RequestError::Refused(Refusal::Mirrored)) => Self::ReadOnly,
            Err(RequestError::Refused(_) | RequestError::Write(_)) => Self::Unclear,
        }
    }
}

/// Collects the answers until the step is over.
#[derive(Debug, Default)]
pub(super) struct Ears(Mutex<Vec<Told>>);

impl Ears {
    pub(super) fn take(&self) -> Vec<Told> {
        std::mem::take(&mut *self.0.lock())
    }
}

#[derive(Debug)]
struct Client {
    ears: Arc<Ears>,
    told: Told,
}

impl Asker for Client {
    fn decided(&self, _part: usize, outcome: Result<Done, RequestError>) {
        let told = Told {
            answer: Answer::of(&outcome),
            ..self.told.clone()
        };
        let mut all = self.ears.0.lock();
        all.push(told);
    }
}

/// Builds a batch with unique contents, and returns it with its number of records.
pub(super) fn batch(clock: &SimClock, number: u64, rng: &mut Rng) -> (BytesMut, u64) {
    let records = 1 + rng.below(3);
    let mut builder = BatchBuilder::new();
    for record in 0..records {
        let value = format!("{number}-{record}");
        let new = NewRecord {
            timestamp: clock.wall(),
            key: None,
            value: Some(value.as_bytes()),
            headers: &[],
        };
        // A few bytes always fit.
        let _ = builder.append(&new);
    }
    let bytes = builder.build().unwrap_or_default();
    (BytesMut::from(&bytes[..]), records)
}

/// Sends a batch to a replica that may or may not lead.
pub(super) fn produce(
    replica: &Replica,
    node: usize,
    ears: &Arc<Ears>,
    bytes: BytesMut,
    records: u64,
    to_all: bool,
    deadline: MonoMillis,
) {
    let told = Told {
        node,
        key: replica.key(),
        to_all,
        records,
        crc: super::log_content::crc_of(&bytes),
        answer: Answer::Unclear,
    };
    let request = Request::Produce(Produce {
        batch: Batch {
            writer: Writer::Client,
            bytes,
            accepts_zstd: true,
            checked: None,
            topic_deleted_at: None,
            holding: None,
            guard: None,
        },
        acks: if to_all { Acks::All } else { Acks::Leader },
        deadline,
        by: asked_by(ears, told),
    });
    submit(replica, request);
}

/// Asks a replica to delete the records below `before`, or below its high watermark if that is
/// `None`.
pub(super) fn delete(
    replica: &Replica,
    node: usize,
    ears: &Arc<Ears>,
    before: Option<Offset>,
    deadline: MonoMillis,
) {
    let told = Told {
        node,
        key: replica.key(),
        to_all: false,
        records: 0,
        crc: 0,
        answer: Answer::Unclear,
    };
    submit(
        replica,
        Request::DeleteRecords(DeleteRecords {
            before,
            deadline,
            by: asked_by(ears, told),
        }),
    );
}

fn asked_by(ears: &Arc<Ears>, told: Told) -> AskedBy {
    AskedBy {
        asker: Arc::new(Client {
            ears: ears.clone(),
            told,
        }),
        part: 0,
    }
}

fn submit(replica: &Replica, request: Request) {
    let mut submission = Submission::from(request);
    // A full queue drops the request. The client then gets no answer, as from a busy node.
    let _ = replica.poll_submit(&mut submission, Waker::noop());
}
