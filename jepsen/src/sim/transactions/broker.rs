//! The brokers' handling of messages: routing to the coordinator, verification before a first
//! write, and markers. It models the node's `broker::transactions` and its request handlers.

use std::collections::BTreeSet;

use ottla::coordinator::batch;
use ottla::coordinator::group::error::GroupError;
use ottla::coordinator::group::request::{
    self as group, CommitOffsets, FetchOffsets, Identity, InTransaction, NewOffset,
};
use ottla::coordinator::transaction::request::{
    Answer, Operation, Partitions, Request, Response, TxnError,
};
use ottla::coordinator::transaction::shard::Markers;
use ottla::coordinator::transaction::state::Producer;
use ottla_storage::batch::{BatchBuilder, BatchView, EndTxnMarker, NewRecord, ProducerStamp};
use ottla_storage::producer_state::{
    AppendOrigin, MarkerAppend, ProducerEntry, ProducerError, TxnContext, TxnVersion, Verdict,
};
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};

use super::ledger::{Floors, OFFSET_KEYS, id_name};
use super::log::{OFFSETS, data_partition, malformed, name_of};
use super::network::{Call, Marker, Message, Question, Reply, Verification};
use super::world::{World, cx};
use crate::sim::check::Violation;

/// The pause before markers are sent again.
pub(super) const MARKER_PAUSE: u64 = 300;
const GROUP: &str = "g";

/// A request that waits for a partition's leader or for the group coordinator.
#[derive(Clone, Copy, Debug)]
pub(super) enum Waiter {
    Write(Call, usize),
    Marker(Marker),
    Fetch(Floors),
}

/// The task of sending one transaction's markers. It lasts only as long as its coordinator.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) coordinator_epoch: i32,
    markers: Markers,
    begun: u64,
    /// The logs that have not confirmed their markers yet.
    left: BTreeSet<usize>,
    again_at: u64,
}

fn ids_of(producer: Producer) -> (ProducerId, ProducerEpoch) {
    (
        ProducerId::from_wire(producer.id).unwrap_or_default(),
        ProducerEpoch::from_wire(producer.epoch).unwrap_or_default(),
    )
}

fn reply_of(response: &Response) -> Reply {
    match response {
        Ok(Answer::Producer(producer)) => Reply::Producer(*producer),
        Ok(Answer::Missing(missing)) if !missing.is_empty() => Reply::Refused,
        Ok(_) => Reply::Done,
        Err(TxnError::Unserved(_) | TxnError::Concurrent) => Reply::Again,
        Err(_) => Reply::Refused,
    }
}

impl World<'_> {
    pub(super) fn deliver(&mut self, message: Message) -> Result<(), Violation> {
        if self.is_hazard(&message) {
            return Ok(());
        }
        self.tell(|| format!("{message:?}"));
        match message {
            Message::Question(question) => self.ask(question),
            Message::Write(call, write) => self.verify(call, write)?,
            Message::Verified(call, verification, response) => match reply_of(&response) {
                Reply::Done => self.write(call, verification)?,
                reply => self.send(Message::Reply(call, reply)),
            },
            Message::Reply(call, reply) => self.hear(call, reply),
            Message::Marker(marker) => self.mark(marker)?,
            Message::Marked(marker) => self.marked(marker),
        }
        Ok(())
    }

    /// Whether it is one of the late messages that version 1 has no defence against.
    fn is_hazard(&self, message: &Message) -> bool {
        match message {
            Message::Question(question) => match question.operation {
                Operation::Init(_) => false,
                Operation::Add(..) => self.ledger.is_hazard(question.call, true),
                _ => self.ledger.is_hazard(question.call, false),
            },
            Message::Write(call, _) | Message::Verified(call, ..) => {
                self.ledger.is_hazard(*call, false)
            }
            Message::Marker(Marker { append, begun, .. }) => {
                let id = append.id.get();
                let epoch = append.epoch.get();
                append.version == TxnVersion::V1
                    && self.ledger.begun_count(Producer { id, epoch }) != *begun
            }
            Message::Reply(..) | Message::Marked(_) => false,
        }
    }

    fn ask(&mut self, question: Question) {
        let may_stray = !matches!(question.operation, Operation::Verify(_));
        let coordinator = match &mut self.deposed {
            Some(deposed) if may_stray && self.rng.chance(self.plan.shape.to_deposed) => deposed,
            _ => &mut self.coordinator,
        };
        let request = Request::Of(id_name(question.call.id), question.operation.clone());
        if let Some(question) = coordinator.ask(&cx!(self, transactions), question, request) {
            self.send(Message::Reply(question.call, Reply::Again));
        }
    }

    /// Forwards a transaction coordinator's answer.
    pub(super) fn answer(
        &mut self,
        mut question: Question,
        response: Response,
        is_deposed: bool,
    ) -> Result<(), Violation> {
        self.tell(|| format!("ANSWER {response:?} to {question:?}, deposed: {is_deposed}"));
        self.ledger
            .answered(&question, &response, is_deposed, &mut self.counts)?;
        if is_deposed && response.is_ok() {
            self.counts.add("answer of a deposed coordinator");
        }
        match &response {
            Err(TxnError::NeedsProducerId) => {
                question.operation.supply(self.next_producer_id());
                self.ask(question);
                return Ok(());
            }
            Err(TxnError::Fenced) => self.counts.add("fenced request refused by the coordinator"),
            Ok(Answer::Missing(missing)) if !missing.is_empty() => {
                self.counts.add("write refused, its partition is not added");
            }
            _ => {}
        }
        self.send(match question.verification {
            Some(verification) => Message::Verified(question.call, verification, response),
            None => Message::Reply(question.call, reply_of(&response)),
        });
        Ok(())
    }

    /// Handles a write at its leader. The leader asks the coordinator first, unless the transaction
    /// is already open in its log.
    fn verify(&mut self, call: Call, write: usize) -> Result<(), Violation> {
        let written = &self.ledger.writes[write];
        let transaction = &self.ledger.transactions[written.transaction];
        let log = &self.logs[written.log];
        let (id, epoch) = ids_of(transaction.producer);
        let is_open = log.producers.get(id).and_then(ProducerEntry::open_epoch) == Some(epoch);
        let verification = Verification {
            write,
            leader_epoch: log.leader_epoch,
            context: TxnContext {
                version: transaction.version,
                verified_from: (!is_open).then(|| log.end()),
            },
        };
        if is_open {
            return self.write(call, verification);
        }
        let partitions = Partitions {
            producer: transaction.producer,
            partitions: [name_of(written.log)].into(),
        };
        let operation = match transaction.version {
            TxnVersion::V1 => Operation::Verify(partitions),
            TxnVersion::V2 => Operation::Add(partitions, TxnVersion::V2),
        };
        self.send(Message::Question(Question {
            call,
            operation,
            verification: Some(verification),
        }));
        Ok(())
    }

    fn write(&mut self, call: Call, verification: Verification) -> Result<(), Violation> {
        let Verification { write, context, .. } = verification;
        let written = &self.ledger.writes[write];
        let waiter = Waiter::Write(call, write);
        let (id, epoch) = ids_of(self.ledger.transactions[written.transaction].producer);
        if self.logs[written.log].leader_epoch != verification.leader_epoch {
            self.answer_as_unclear(waiter);
            return Ok(());
        }
        if written.log == OFFSETS {
            let transaction = InTransaction {
                producer: id,
                epoch,
                context,
            };
            self.ask_groups(waiter, offset_commit(write, transaction));
            return Ok(());
        }
        let stamp = ProducerStamp {
            id,
            epoch,
            base_sequence: Sequence::from_wire(written.sequence),
        };
        let mut batch = BatchBuilder::new().producer(stamp).transactional(true);
        let record = NewRecord {
            timestamp: self.wall,
            key: None,
            value: Some(&write.to_be_bytes()),
            headers: &[],
        };
        batch.append(&record).map_err(malformed)?;
        let bytes = batch.build().map_err(malformed)?;
        self.append(written.log, bytes, AppendOrigin::Client, context, waiter)
    }

    fn mark(&mut self, marker: Marker) -> Result<(), Violation> {
        let waiter = Waiter::Marker(marker);
        if marker.log == OFFSETS {
            self.ask_groups(waiter, group::Request::EndTransaction(marker.append));
            return Ok(());
        }
        let bytes = batch::encode_marker(&marker.append, self.wall).map_err(malformed)?;
        let context = TxnContext {
            version: marker.append.version,
            verified_from: None,
        };
        self.append(
            marker.log,
            bytes,
            AppendOrigin::Coordinator,
            context,
            waiter,
        )
    }

    /// Appends a batch to a data partition, with `acks=all`.
    fn append(
        &mut self,
        log: usize,
        bytes: Vec<u8>,
        origin: AppendOrigin,
        context: TxnContext,
        waiter: Waiter,
    ) -> Result<(), Violation> {
        let end = match self.logs[log].append(bytes, origin, context)? {
            Ok(Verdict::New) => {
                self.check_last_batch(log)?;
                self.logs[log].end()
            }
            Ok(Verdict::Duplicate(first)) => {
                self.counts.add("write recognised as a duplicate");
                first.last_offset.next()
            }
            Err(error) => return self.decided(waiter, Err(error)),
        };
        self.waiting.push((log, end, waiter));
        Ok(())
    }

    pub(super) fn check_last_batch(&self, log: usize) -> Result<(), Violation> {
        self.logs[log].batches.last().map_or(Ok(()), |(bytes, _)| {
            let batch = BatchView::parse(bytes).map_err(malformed)?;
            self.ledger.appended(log, &batch)
        })
    }

    /// Completes a write or a marker that is committed, or that its log has refused.
    pub(super) fn decided(
        &mut self,
        waiter: Waiter,
        result: Result<(), ProducerError>,
    ) -> Result<(), Violation> {
        self.tell(|| format!("DECIDED {result:?} for {waiter:?}"));
        match (waiter, result) {
            (Waiter::Write(call, write), Ok(())) => {
                self.ledger.acknowledged(write)?;
                self.send(Message::Reply(call, Reply::Done));
            }
            (Waiter::Write(..), Err(ProducerError::NotVerified { .. })) => {
                self.counts
                    .add("write refused, a marker came after its verification");
                self.answer_as_unclear(waiter);
            }
            (Waiter::Write(call, _), Err(error)) => {
                if matches!(error, ProducerError::InvalidEpoch { .. }) {
                    self.counts.add("fenced write refused by a log");
                }
                self.send(Message::Reply(call, Reply::Refused));
            }
            (Waiter::Marker(marker), Ok(())) => self.send(Message::Marked(marker)),
            // The sender takes this to mean that a later coordinator has completed the transaction.
            (Waiter::Marker(marker), Err(ProducerError::InvalidEpoch { .. })) => {
                self.counts.add("marker refused, earlier producer epoch");
                self.send(Message::Marked(marker));
            }
            (Waiter::Marker(_), Err(_)) => self.counts.add("marker refused, earlier coordinator"),
            (Waiter::Fetch(_), _) => {}
        }
        Ok(())
    }

    /// Answers a write with a retriable error that leaves its outcome unknown. A marker needs no
    /// answer, because it is sent again anyway.
    pub(super) fn answer_as_unclear(&mut self, waiter: Waiter) {
        if let Waiter::Write(call, _) = waiter {
            self.send(Message::Reply(call, Reply::Again));
        }
    }

    pub(super) fn fetch(&mut self) {
        let fetch = FetchOffsets {
            group: GROUP.into(),
            by: None,
            of: Some((0..OFFSET_KEYS).map(data_partition).collect()),
            require_stable: true,
        };
        let waiter = Waiter::Fetch(self.ledger.floors);
        self.ask_groups(waiter, group::Request::FetchOffsets(fetch));
    }

    fn ask_groups(&mut self, waiter: Waiter, request: group::Request) {
        if let Some(waiter) = self.groups.ask(&cx!(self, groups), waiter, request) {
            self.answer_as_unclear(waiter);
        }
    }

    /// Forwards the group coordinator's answer.
    pub(super) fn answer_of_groups(
        &mut self,
        waiter: Waiter,
        response: group::Response,
    ) -> Result<(), Violation> {
        let result = match (response, waiter) {
            (group::Response::FetchOffsets(Ok(fetched)), Waiter::Fetch(floors)) => {
                for (offset, floor) in fetched.offsets.iter().zip(floors) {
                    if offset.is_unstable {
                        self.counts.add("offset unstable");
                    } else {
                        self.counts.add("stable offset fetched");
                        self.ledger.fetched(offset, floor)?;
                    }
                }
                return Ok(());
            }
            (group::Response::FetchOffsets(result), _) => result.map(drop),
            (group::Response::CommitOffsets(result), _) => {
                result.and_then(|each| each.into_iter().collect())
            }
            (group::Response::EndTransaction(result), _) => result,
            (other, _) => {
                let text = format!("{waiter:?} is answered with {other:?}");
                return Err(Violation::new("answers", text));
            }
        };
        match result {
            Ok(()) => self.decided(waiter, Ok(()))?,
            Err(GroupError::Producer(error)) => self.decided(waiter, Err(error))?,
            Err(_) => self.answer_as_unclear(waiter),
        }
        Ok(())
    }

    pub(super) fn begin_job(
        &mut self,
        coordinator_epoch: i32,
        markers: Markers,
    ) -> Result<(), Violation> {
        self.ledger.markers_asked(&markers)?;
        let logs = (0..=OFFSETS).filter(|log| markers.partitions.contains(&name_of(*log)));
        let job = Job {
            coordinator_epoch,
            begun: self.ledger.begun_count(markers.producer),
            left: logs.collect(),
            again_at: self.now,
            markers,
        };
        let number = self.next_number();
        self.jobs.insert(number, job);
        Ok(())
    }

    pub(super) fn send_markers(&mut self) {
        let now = self.now;
        let mut due = Vec::new();
        for (number, job) in self.jobs.iter_mut().filter(|(_, it)| it.again_at <= now) {
            job.again_at = now + MARKER_PAUSE;
            let (id, epoch) = ids_of(job.markers.producer);
            let append = MarkerAppend {
                id,
                epoch,
                marker: EndTxnMarker {
                    is_commit: job.markers.is_commit,
                    coordinator_epoch: job.coordinator_epoch,
                },
                version: job.markers.version,
            };
            due.extend(job.left.iter().map(|log| Marker {
                job: *number,
                log: *log,
                append,
                begun: job.begun,
            }));
        }
        for marker in due {
            if marker.append.marker.coordinator_epoch != self.coordinator.epoch {
                self.counts.add("marker sent by a deposed coordinator");
            }
            self.send(Message::Marker(marker));
        }
    }

    fn marked(&mut self, marker: Marker) {
        let Some(job) = self.jobs.get_mut(&marker.job) else {
            return;
        };
        job.left.remove(&marker.log);
        if job.left.is_empty()
            && let Some(job) = self.jobs.remove(&marker.job)
        {
            let coordinator = match &mut self.deposed {
                Some(deposed) if deposed.epoch == job.coordinator_epoch => deposed,
                _ => &mut self.coordinator,
            };
            coordinator.work_done(&cx!(self, transactions), job.markers);
        }
    }
}

/// `TxnOffsetCommit` of a producer that names no member.
fn offset_commit(write: usize, transaction: InTransaction) -> group::Request {
    group::Request::CommitOffsets(CommitOffsets {
        group: GROUP.into(),
        by: Identity {
            member: "".into(),
            instance: None,
            generation: -1,
        },
        knows_unknown_group: true,
        retention: None,
        offsets: vec![NewOffset {
            of: data_partition(write % OFFSET_KEYS),
            offset: i64::try_from(write).unwrap_or(i64::MAX),
            leader_epoch: -1,
            metadata: "".into(),
        }],
        transaction: Some(transaction),
    })
}
