//! Appends producers' batches on the leader. Consecutive produce requests form a *group*, which
//! shares one write.
//!
//! The driver prepares each batch, writes the whole group to the segment file, and then advances
//! the log end (`PartitionLog::commit`).
//!
//! - A failed or short write fails the whole group, so none of its batches is acknowledged.
//! - If the log cannot accept a batch until its disk has caught up, that batch and all later
//!   requests wait.

use std::collections::HashMap;

use ottla_platform::sync::Mutex;
use ottla_storage::batch::{BatchView, TimestampType};
use ottla_storage::log::{LeaderAppend, PartitionLog, PrepareError, Prepared};
use ottla_storage::producer_state::{
    AppendOrigin, AppendedBatch, ProducerError, TxnContext, TxnVersion,
};
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::validate::{Arrival, Policy};
use ottla_storage::{LeaderEpoch, Offset, ProducerId};
use ottla_telemetry::holdings::Holder;
use ottla_telemetry::traffic::ReplicaTraffic;

use super::super::core::effect::{self, Acks, Refusal, RequestTicket};
use super::super::core::first_batch::FirstBatchCheck;
use super::super::producer_holds;
use super::super::request::{Batch, Done, OrderGuard, Produce, Request, RequestError, Writer};
use super::{Driver, Log, PendingRequest, TurnState};

/// A batch that the state machine has accepted for appending. Consecutive batches are written to
/// the log together.
#[derive(Debug)]
pub(super) struct PendingAppend {
    pub(super) ticket: RequestTicket,
    pub(super) acks: Acks,
    pub(super) deadline: MonoMillis,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) batch: Batch,
    pub(super) result: Option<Result<Prepared, RequestError>>,
}

/// Checks and collects the producer ids that are new to the log, while the batches of one write are
/// prepared.
struct NewProducerIds<'a> {
    now: MonoMillis,
    pending_requests: &'a HashMap<RequestTicket, PendingRequest>,
    first_batches: &'a Mutex<FirstBatchCheck>,
    /// The new producers that have a batch in this write.
    prepared: Vec<NewProducer<'a>>,
}

struct NewProducer<'a> {
    id: ProducerId,
    /// The client that is charged for the id, or `None` for the broker's own requests.
    holder: Option<&'a Holder>,
}

impl<'a> NewProducerIds<'a> {
    /// If the batch's producer is new to the log, checks the client's limit on producer ids and the
    /// first sequence number, and returns the producer.
    fn admit_new_producer(
        &mut self,
        log: &mut PartitionLog,
        append: &PendingAppend,
    ) -> Result<Option<NewProducer<'a>>, RequestError> {
        let Ok(batch) = BatchView::parse(&append.batch.bytes) else {
            return Ok(None);
        };
        let Some(id) = batch.header().producer_id() else {
            return Ok(None);
        };
        // During a truncation the log has no producer state. No check is needed then, because the
        // log refuses the batch anyway.
        let is_new = log.is_ready()
            && log.producers().get(id).is_none()
            && self.prepared.iter().all(|it| it.id != id);
        if !is_new {
            return Ok(None);
        }
        let pending = self.pending_requests.get(&append.ticket);
        let holder = pending.and_then(|it| it.by.asker.holder());
        if let Some(holder) = holder {
            producer_holds::check_producer_id_limit(holder)
                .map_err(RequestError::TooManyProducers)?;
        }
        if needs_check_of_first_sequence(append.batch.writer)
            && let Some(guard) = &append.batch.guard
            && !self.first_batches.lock().admit(self.now, guard.batch())
        {
            return Err(RequestError::UnconfirmedSequence);
        }
        Ok(Some(NewProducer { id, holder }))
    }

    /// The client's error for a batch that the log has refused.
    fn error_for(
        &self,
        error: PrepareError,
        writer: Writer,
        guard: Option<&OrderGuard>,
    ) -> RequestError {
        if let PrepareError::Producer(ProducerError::OutOfOrderSequence { expected, .. }) = error
            && needs_check_of_first_sequence(writer)
            && let Some(guard) = guard
            && self
                .first_batches
                .lock()
                .awaits_earlier_batch(self.now, guard.batch(), expected)
        {
            return RequestError::UnconfirmedSequence;
        }
        error.into()
    }
}

/// The log itself requires a `V2` transaction to start at sequence 0, and it ignores the sequences
/// of coordinators.
fn needs_check_of_first_sequence(writer: Writer) -> bool {
    match writer {
        Writer::Client => true,
        Writer::Verified(_, txn) => txn.version != TxnVersion::V2,
        Writer::Marker(_) | Writer::Coordinator(..) => false,
    }
}

impl PendingAppend {
    /// Whether the batch has failed, so that the producer's next batch could overtake its retry.
    fn may_be_overtaken(&self, now: MonoMillis) -> bool {
        match &self.result {
            // After the deadline, the client has received a timeout, and may have sent its retry
            // before this refusal.
            Some(Err(RequestError::UnconfirmedSequence)) => self.deadline < now,
            Some(Err(_)) | None => true,
            Some(Ok(_)) => false,
        }
    }
}

impl Driver {
    /// Appends the batches collected in `self.turn.appends`, in as few writes as their size allows.
    pub(super) fn append_pending_batches(&mut self, now: MonoMillis) {
        let mut appends = std::mem::take(&mut self.turn.appends);
        let mut start = 0;
        while let Some(rest) = appends.get_mut(start..).filter(|rest| !rest.is_empty()) {
            self.forget_source_cluster_producers();
            let Log::Open(log) = &mut self.log else { break };
            let wall = self.clock.wall();
            let mut new_producers = NewProducerIds {
                now,
                pending_requests: &self.pending_requests,
                first_batches: &self.first_batches,
                prepared: Vec::new(),
            };
            let count = append_in_one_write(
                log,
                rest,
                &mut new_producers,
                wall,
                &self.config.policy,
                &mut self.turn,
                &self.traffic,
            );
            if count == 0 {
                self.requeue_appends(now, appends.split_off(start));
                break;
            }
            for NewProducer { id, holder } in new_producers.prepared {
                if log.producers().get(id).is_none() {
                    continue;
                }
                self.first_batches.lock().forget_producer(id);
                if let Some(holder) = holder {
                    self.producer_accounting.attribute_new_id_to_client(
                        holder,
                        wall,
                        log.config().producers.expiry,
                    );
                }
            }
            let log_start = log.log_start();
            self.check_giving_way(now);
            self.on_bounds_changed(now);
            for append in rest.iter_mut().take(count) {
                self.handle_append_result(now, append, log_start);
            }
            start += count;
        }
        // Batches are left over only if the log is no longer open, for example because the replica
        // has stopped. Fail them.
        for append in appends.iter().skip(start) {
            self.turn
                .answers
                .push((append.ticket, Err(Refusal::Offline.into())));
        }
        appends.clear();
        self.turn.appends = appends;
    }

    /// Puts unwritten batches back among the waiting requests. They are checked again when they are
    /// retried, because this broker may have lost the leadership by then.
    fn requeue_appends(&mut self, now: MonoMillis, appends: Vec<PendingAppend>) {
        let requests = appends.into_iter().filter_map(|append| {
            Some(Request::Produce(Produce {
                by: self.pending_requests.remove(&append.ticket)?.by,
                batch: append.batch,
                acks: append.acks,
                deadline: append.deadline,
            }))
        });
        self.waiting.requeue_at_front(now, requests.collect());
    }

    fn handle_append_result(
        &mut self,
        now: MonoMillis,
        append: &mut PendingAppend,
        log_start: Offset,
    ) {
        if let Some(guard) = append.batch.guard.take()
            && !append.may_be_overtaken(now)
        {
            guard.disarm();
        }
        let ticket = append.ticket;
        let acks = append.acks;
        let deadline = append.deadline;
        let (at, log_append_time) = match append.result.take() {
            Some(Ok(Prepared::Append {
                at,
                log_append_time,
            })) => (at, log_append_time),
            Some(Ok(Prepared::Duplicate { at }))
                if !is_retry_of_earlier_batch(&append.batch, at, &self.config.policy) =>
            {
                let error = RequestError::UsedSequence;
                return self.turn.answers.push((ticket, Err(error)));
            }
            Some(Ok(Prepared::Duplicate { at })) => match self.config.policy.timestamps.kind {
                TimestampType::CreateTime => (at, None),
                TimestampType::LogAppendTime => (at, Some(at.timestamp)),
            },
            Some(Err(error)) => return self.turn.answers.push((ticket, Err(error))),
            None => return,
        };
        if let Some(pending) = self.pending_requests.get_mut(&ticket) {
            let leader_epoch = append.leader_epoch;
            let base_offset = at.base_offset;
            pending.done = Some(Done {
                base_offset,
                log_append_time,
                log_start,
                leader_epoch,
            });
        }
        let end = at.last_offset.next();
        self.run_state_machine(
            now,
            effect::Event::Appended {
                ticket,
                acks,
                deadline,
                end,
            },
        );
    }
}

/// Whether `batch` is a retry of the earlier batch `first`, which has the same sequence numbers.
/// Normally it is. But if the topic was deleted and restored, the producer may have restarted its
/// sequence at 0, so the timestamps decide.
fn is_retry_of_earlier_batch(batch: &Batch, first: AppendedBatch, policy: &Policy) -> bool {
    let Some(deleted_at) = batch.topic_deleted_at else {
        return true;
    };
    match policy.timestamps.kind {
        TimestampType::CreateTime => BatchView::parse(&batch.bytes)
            .is_ok_and(|it| it.header().max_timestamp() == first.timestamp),
        TimestampType::LogAppendTime => first.timestamp > deleted_at,
    }
}

/// Validates and appends as many batches from the front of `appends` as fit into one write. A
/// refused batch ends the group, so that its guard reports before the next batch is checked.
///
/// Returns the number of batches handled, each of which now has a result. Returns 0 if the first
/// batch has to wait for the disk.
fn append_in_one_write(
    log: &mut PartitionLog,
    appends: &mut [PendingAppend],
    new_producers: &mut NewProducerIds<'_>,
    now: WallMillis,
    policy: &Policy,
    turn: &mut TurnState,
    traffic: &ReplicaTraffic,
) -> usize {
    let mut count = 0;
    let mut group = log.begin();
    // Batches from coordinators use this policy, because coordinators validate their own records.
    // Such a batch may be as large as a segment, regardless of `max.message.bytes`.
    let own = Policy {
        message_size_max: policy.segment_size_max,
        compression: None,
        ..*policy
    };
    for append in appends.iter_mut() {
        let new_producer = match new_producers.admit_new_producer(log, append) {
            Ok(new_producer) => new_producer,
            Err(error) => {
                append.result = Some(Err(error));
                count += 1;
                break;
            }
        };
        let (policy, origin, txn) = match append.batch.writer {
            Writer::Client => (policy, AppendOrigin::Client, TxnContext::default()),
            Writer::Verified(_, txn) => (policy, AppendOrigin::Client, txn),
            Writer::Marker(version) => {
                let verified_from = None;
                (
                    &own,
                    AppendOrigin::Coordinator,
                    TxnContext {
                        version,
                        verified_from,
                    },
                )
            }
            Writer::Coordinator(_, txn) => (&own, AppendOrigin::Coordinator, txn),
        };
        let leader_append = LeaderAppend {
            batch: &mut append.batch.bytes,
            policy,
            arrival: Arrival {
                now,
                accepts_zstd: append.batch.accepts_zstd,
                checked: append.batch.checked,
            },
            leader_epoch: append.leader_epoch,
            origin,
            txn,
        };
        match log.prepare(&mut group, leader_append) {
            Err(PrepareError::GroupFull) if count > 0 => break,
            Err(PrepareError::Backlogged) => break,
            Err(error) => {
                let (writer, guard) = (append.batch.writer, append.batch.guard.as_ref());
                append.result = Some(Err(new_producers.error_for(error, writer, guard)));
                count += 1;
                break;
            }
            Ok(prepared) => {
                new_producers.prepared.extend(new_producer);
                append.result = Some(Ok(prepared));
            }
        }
        count += 1;
    }
    match log.write(&group) {
        Ok(()) => {
            let committed = log.commit(group);
            turn.appended_bytes += committed.bytes;
            let records = committed.log_end.since(committed.first_offset);
            traffic.appended(records.unwrap_or(0), committed.bytes);
        }
        Err(error) => {
            drop(group);
            for append in appends.iter_mut().take(count) {
                // Also fail the batches that were recognized as duplicates, because their originals
                // may be part of the failed write.
                if matches!(append.result, Some(Ok(_))) {
                    append.result = Some(Err(RequestError::from(&error)));
                }
            }
        }
    }
    count
}
