//! Adapts the group coordinator's state machine (`Shard`) to the coordinator runtime. It encodes
//! and decodes the records of `__consumer_offsets`, enforces the clients' resource limits, and logs
//! the shard's messages.

mod accounts;
mod codec;
mod pacer;

use std::convert::Infallible;
use std::marker::PhantomData;
use std::sync::Arc;

use ottla_config::GroupConfig;
use ottla_metadata::{GROUP_TOPIC, PartitionIndex};
use ottla_storage::Sequence;
use ottla_storage::batch::{BatchBuilder, BatchView, ProducerStamp};
use ottla_storage::producer_state::TxnContext;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::holdings::Holdings;

use super::Caller;
use super::batch::{self, UnreadableError, UnwritableError};
use super::group::census::GroupRankingForLagMetrics;
use super::group::effects::Cx;
use super::group::error::GroupError;
use super::group::names::GroupId;
use super::group::request::{AskId, Question, Request, Response};
use super::group::shard::{Action, Event, Shard};
use super::runtime::{Answer, Coordinators, Encoded, Machine, Output};
use accounts::MemoryAccounts;
use pacer::ResponseRateLimiter;

/// The group coordinator for one partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub struct GroupMachine {
    shard: Shard,
    actions: Vec<Action>,
    /// Queues `JoinGroup` and `SyncGroup` responses, so that a large group's responses are sent
    /// gradually instead of all at once.
    pacer: ResponseRateLimiter<(AskId, Response)>,
    accounts: MemoryAccounts,
    ranking: GroupRankingForLagMetrics,
}

impl GroupMachine {
    /// Updates the recorded memory use of the groups that may have changed since the last call.
    /// Also updates their places in `ranking`, which decides which groups get lag metrics.
    fn update_stats_of_changed_groups(&mut self) {
        for id in self.shard.take_changed_group_ids() {
            let footprint = self.shard.groups().group_size_and_state(&id);
            self.accounts
                .update_memory_use_of_group(&id, footprint.as_ref());
            self.ranking.update(&id, footprint.as_ref());
        }
    }
}

/// Returns the request's group id if this kind of request is checked against the memory limits, and
/// `None` otherwise. The coordinator may then charge that group's memory to the client that sent
/// the request.
fn group_for_memory_accounting(request: &Request) -> Option<&GroupId> {
    match request {
        Request::Join(it) => Some(&it.group),
        Request::Heartbeat(it) => Some(&it.group),
        Request::ConsumerHeartbeat(it) => Some(&it.group),
        Request::ShareHeartbeat(it) => Some(&it.group),
        Request::CommitOffsets(it) => Some(&it.group),
        Request::AlterShareOffsets(it) => Some(&it.group),
        _ => None,
    }
}

impl Machine for GroupMachine {
    const TOPIC: &'static str = GROUP_TOPIC;
    const SUBJECT: &'static str = "consumer groups";
    const THREAD: &'static str = "coordinator";

    type Settings = GroupConfig;
    type Request = Request;
    type Response = Response;
    type Work = Infallible;

    fn counting_in(holdings: &Arc<Holdings>) -> Self {
        Self {
            accounts: MemoryAccounts::new(holdings.clone()),
            ..Self::default()
        }
    }

    fn kind_of(request: &Request) -> &'static str {
        request.kind()
    }

    fn replay(&mut self, batch: &BatchView<'_>) -> Result<(), UnreadableError> {
        let shard = &mut self.shard;
        let attributes = batch.header().attributes();
        let written_at = batch.header().max_timestamp();
        match batch.header().producer_id() {
            Some(producer) if attributes.is_control() => {
                if let Some(marker) = batch::decode_txn_marker(batch)? {
                    shard.replay_marker(producer, marker.is_commit);
                }
            }
            Some(producer) if attributes.is_transactional() => {
                batch::replay(batch, &mut |record| shard.replay_pending(producer, record))?;
            }
            _ => batch::replay(batch, &mut |record| {
                shard.replay(record, written_at);
            })?,
        }
        self.update_stats_of_changed_groups();
        Ok(())
    }

    fn list(&self, _: &Cx<'_>, request: &Request) -> Option<Response> {
        match request {
            Request::List(filter) => Some(Response::List(Ok(self.shard.list(filter)))),
            _ => None,
        }
    }

    fn start(&mut self, cx: &Cx<'_>) -> usize {
        self.accounts.finish_loading();
        self.shard.start(cx, &mut self.actions);
        self.shard.group_count()
    }

    fn handle(&mut self, cx: &Cx<'_>, event: Event) {
        if let Event::Ask(ask, Request::TakeCensus(_)) = event {
            self.update_stats_of_changed_groups();
            let census = Response::TakeCensus(Ok(self.ranking.summarize_for_metrics()));
            return self.actions.push(Action::Answer(ask, census));
        }
        self.shard.handle(cx, event, &mut self.actions);
    }

    fn handle_request(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        request: Request,
        caller: Option<&Caller>,
    ) {
        let Some((caller, id)) = caller.zip(group_for_memory_accounting(&request).cloned()) else {
            return self.handle(cx, Event::Ask(ask, request));
        };
        let growth = self.shard.groups().estimate_memory_growth(&request);
        if let Err(error) = self.accounts.check_limits(&id, growth, caller) {
            let refused = request.refused(error);
            return self.actions.push(Action::Answer(ask, refused));
        }
        self.handle(cx, Event::Ask(ask, request));
        self.update_stats_of_changed_groups();
        self.accounts.charge_if_unowned(&id, caller);
    }

    fn work_done(&mut self, _: &Cx<'_>, work: Infallible) {
        match work {}
    }

    fn flush(&mut self, cx: &Cx<'_>) -> Result<Vec<Output<Self>>, UnwritableError> {
        self.shard.flush(&mut self.actions);
        log_expired_offsets(self.shard.take_expiry_log_message(false));
        self.update_stats_of_changed_groups();
        let mut outputs = Vec::new();
        let mut paced = Vec::new();
        for action in self.actions.drain(..) {
            match action {
                Action::Answer(ask, response @ (Response::Join(_) | Response::Sync(_))) => {
                    paced.push((ask, response));
                }
                Action::Answer(ask, response) => outputs.push(Output::Answer(ask, response)),
                Action::Note(group, note) => {
                    // Escape the message, because it contains ids and reasons from clients.
                    let group = group.as_str();
                    let note = note.escape_debug();
                    tracing::info!(group, "consumer groups: {note}");
                }
                Action::Append(id, records) => outputs.push(Output::Append(Encoded {
                    id,
                    bytes: batch::encode(&records, cx.wall)?,
                    record_count: records.len(),
                    txn: TxnContext::default(),
                })),
                Action::AppendInTransaction(id, transaction, records) => {
                    let producer = ProducerStamp {
                        id: transaction.producer,
                        epoch: transaction.epoch,
                        base_sequence: Some(Sequence::ZERO),
                    };
                    let empty = BatchBuilder::new().producer(producer).transactional(true);
                    outputs.push(Output::Append(Encoded {
                        id,
                        bytes: batch::encode_with_builder(empty, &records, cx.wall)?,
                        record_count: records.len(),
                        txn: transaction.context,
                    }));
                }
                Action::AppendMarker(id, end) => outputs.push(Output::Append(Encoded {
                    id,
                    bytes: batch::encode_marker(&end, cx.wall)?,
                    record_count: 1,
                    txn: TxnContext {
                        version: end.version,
                        verified_from: None,
                    },
                })),
            }
        }
        let due = self.pacer.pace(cx.now, paced).into_iter();
        outputs.extend(due.map(|(ask, response)| Output::Answer(ask, response)));
        Ok(outputs)
    }

    fn next_deadline(&self) -> Option<MonoMillis> {
        let both = [self.shard.next_deadline(), self.pacer.next_send_time()];
        both.into_iter().flatten().min()
    }

    fn end(mut self) -> Vec<(AskId, Response)> {
        log_expired_offsets(self.shard.take_expiry_log_message(true));
        self.pacer.into_queued_responses().into()
    }
}

fn log_expired_offsets(expiries: Option<String>) {
    if let Some(expiries) = expiries {
        tracing::info!("consumer groups: committed offsets expired: {expiries}");
    }
}

impl Coordinators<GroupMachine> {
    /// Sends a request to the coordinator of a partition of `__consumer_offsets`. The request is
    /// queued immediately, even if the result is never awaited.
    pub fn ask<Q: Question>(&self, partition: PartitionIndex, question: Q) -> Pending<Q> {
        self.ask_for(None, partition, question)
    }

    /// Like `ask`, but names the client that sent the request. If the request would create a group
    /// or a member, the limits on clients' memory use are checked first.
    pub fn ask_for<Q: Question>(
        &self,
        caller: Option<Caller>,
        partition: PartitionIndex,
        question: Q,
    ) -> Pending<Q> {
        let answer = self.submit_for(caller, partition, question.into_request());
        Pending(answer, PhantomData)
    }
}

/// The pending response to a request of type `Q`.
#[derive(Debug)]
pub struct Pending<Q>(Answer<GroupMachine>, PhantomData<fn(Q)>);

impl<Q: Question> Pending<Q> {
    /// A response that fails with `NotCoordinator`, for use while `__consumer_offsets` does not
    /// exist.
    pub fn not_coordinator() -> Self {
        Self(Answer::not_coordinator(), PhantomData)
    }

    /// Waits for the response.
    ///
    /// # Errors
    /// The request has failed, or the coordinator is loading, unavailable or not on this broker.
    pub async fn answer(self) -> Result<Q::Answer, GroupError> {
        Q::answer(self.0.get().await?)
    }
}
