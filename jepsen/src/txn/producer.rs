//! A transactional producer of either transaction version, and the deliberate disturbances of its
//! transactions.
//!
//! - No transaction begins while the previous one may be open. The producer takes a new epoch
//!   first, which aborts it.
//! - In version 1 it also takes a new epoch after any attempt of unclear outcome, because that
//!   version cannot tell a late request of one transaction from a request of the next
//!   (KAFKA-17754). In version 2 the producer continues, and the broker has to tell them apart.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    ProduceRequest, TxnOffsetCommitRequest,
};
use tokio::time::sleep;

use super::client::{Call, Client, RequestError, Target, first_error, millis, partition};
use super::member::Member;
use super::records::{self, Identity};
use super::{Run, Thread};
use crate::frames::text;
use crate::history::{Key, Kind, Note, Offset, Value};
use crate::rng::Rng;
use crate::transactions::{Account, Consumed, Disturbance, End, TransactionVersion};

/// Most transactions have `TIMEOUT`, which outlasts a failover. Those that are meant to time out
/// have `SHORT_TIMEOUT`, and an oversleeping producer sleeps for `OVERSLEEP`.
const TIMEOUT: Duration = Duration::from_secs(6);
const SHORT_TIMEOUT: Duration = Duration::from_millis(400);
const OVERSLEEP: Duration = Duration::from_millis(700);
/// The percentage of plans that are drawn from those that a producer has not carried out yet.
const UNTRIED_PERCENT: u64 = 15;
/// How long a node may hold a produce request.
const PRODUCE_HELD: Duration = Duration::from_secs(1);
/// The producer id and epoch of a producer that has none.
const NOBODY: Identity = Identity { id: -1, epoch: -1 };

/// The intended fate of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    Commit,
    Abort,
    /// Another producer takes over the transactional id. This one continues, and tries to commit.
    Fence,
    /// The producer sleeps beyond the timeout, goes on, and tries to commit.
    Oversleep,
    /// The producer vanishes, and its transactional id is never used again.
    Abandon,
}

/// A transactional producer with at most one open transaction.
#[derive(Debug)]
pub(super) struct Producer {
    client: Client,
    thread: Thread,
    version: TransactionVersion,
    /// How many transactional ids it has abandoned.
    abandoned_count: u64,
    /// Its producer id and epoch.
    identity: Identity,
    /// The timeout of its epoch; none if it needs a new epoch.
    timeout: Option<Duration>,
    sequences: BTreeMap<Key, i32>,
    /// The plans that it has not carried out yet.
    untried: Vec<Plan>,
    // The following fields describe the open transaction.
    plan: Plan,
    added: BTreeSet<Key>,
    disturbance: Option<Disturbance>,
    consumed: Vec<Consumed>,
}

impl Producer {
    /// Every second thread speaks version 1.
    pub(super) fn new(run: &Rc<dyn Run>, thread: Thread) -> Self {
        Self {
            client: Client::new(run),
            thread,
            version: if thread.number % 2 == 1 {
                TransactionVersion::One
            } else {
                TransactionVersion::Two
            },
            abandoned_count: 0,
            identity: NOBODY,
            timeout: None,
            sequences: BTreeMap::new(),
            untried: vec![Plan::Abort, Plan::Fence, Plan::Oversleep],
            plan: Plan::Commit,
            added: BTreeSet::new(),
            disturbance: None,
            consumed: Vec::new(),
        }
    }

    fn id(&self) -> String {
        format!("producer-{}.{}", self.thread.number, self.abandoned_count)
    }

    /// The version of a request in transaction version 1, or in 2.
    fn speaks(&self, one: i16, two: i16) -> i16 {
        match self.version {
            TransactionVersion::One => one,
            TransactionVersion::Two => two,
        }
    }

    /// Draws the plan for the next transaction. Untried plans are favoured, so that even a run with
    /// few transactions has all kinds.
    pub(super) fn draw_plan(&self, rng: &mut Rng) -> Plan {
        if !self.untried.is_empty() && rng.chance(UNTRIED_PERCENT) {
            return self.untried[rng.index(self.untried.len())];
        }
        match rng.below(100) {
            0..12 => Plan::Abort,
            12..17 => Plan::Fence,
            17..19 => Plan::Oversleep,
            19 => Plan::Abandon,
            _ => Plan::Commit,
        }
    }

    /// Gets ready for a transaction.
    pub(super) async fn begin(&mut self, plan: Plan) -> Result<(), RequestError> {
        let timeout = match plan {
            Plan::Oversleep | Plan::Abandon => SHORT_TIMEOUT,
            Plan::Commit | Plan::Abort | Plan::Fence => TIMEOUT,
        };
        if self.timeout != Some(timeout) {
            self.timeout = None;
            // Ask to keep the producer id first (KIP-360), and start as a new producer if that is
            // refused.
            let known = std::mem::replace(&mut self.identity, NOBODY);
            self.identity = match self.init(known, timeout).await {
                Err(error) if error.is_fenced() => self.init(NOBODY, timeout).await?,
                identity => identity?,
            };
            self.timeout = Some(timeout);
            self.sequences.clear();
        }
        self.plan = plan;
        self.added.clear();
        self.client.unclear_count = 0;
        Ok(())
    }

    async fn init(
        &mut self,
        identity: Identity,
        timeout: Duration,
    ) -> Result<Identity, RequestError> {
        let id = self.id();
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(&id).into()))
            .with_transaction_timeout_ms(millis(timeout))
            .with_producer_id(identity.id.into())
            .with_producer_epoch(identity.epoch);
        let call = Call::new(
            Target::TransactionCoordinator(&id),
            self.speaks(4, 5),
            request,
            |told| Some(told.error_code),
        );
        let told = self.client.insist(&call).await?;
        Ok(Identity {
            id: told.producer_id.0,
            epoch: told.producer_epoch,
        })
    }

    /// Sends one batch, and returns the offset of its first value.
    pub(super) async fn send(
        &mut self,
        key: Key,
        values: &[Value],
    ) -> Result<Offset, RequestError> {
        if self.version == TransactionVersion::One && self.added.insert(key) {
            self.add_partition(key).await?;
        }
        let sequence = self.sequences.entry(key).or_default();
        let batch = records::batch(values, self.identity, *sequence, self.client.run.wall());
        let batch = batch.map_err(|error| self.wrong(format!("make a batch: {error}")))?;
        let data = PartitionProduceData::default()
            .with_index(partition(key))
            .with_records(Some(batch.into()));
        let topic = TopicProduceData::default()
            .with_name(self.client.topic())
            .with_partition_data(vec![data]);
        let id = self.id();
        let request = ProduceRequest::default()
            .with_transactional_id(Some(text(&id).into()))
            .with_acks(-1)
            .with_timeout_ms(millis(PRODUCE_HELD))
            .with_topic_data(vec![topic]);
        let call = Call::new(Target::Leader(key), self.speaks(11, 12), request, |told| {
            Some(
                told.responses
                    .first()?
                    .partition_responses
                    .first()?
                    .error_code,
            )
        });
        let told = self.client.insist(&call.in_transaction(&id)).await?;
        let base = u64::try_from(told.responses[0].partition_responses[0].base_offset);
        let base = base.map_err(|_| {
            self.wrong(format!(
                "partition {} acknowledges a batch without its offset",
                key.0
            ))
        })?;
        let count = u16::try_from(values.len()).unwrap_or(u16::MAX);
        *self.sequences.entry(key).or_default() += i32::from(count);
        self.client
            .run
            .acknowledged(key, Offset(base + u64::from(count) - 1));
        Ok(Offset(base))
    }

    fn wrong(&self, problem: String) -> RequestError {
        self.client.run.problem(problem.clone());
        RequestError::Unanswered(problem)
    }

    async fn add_partition(&mut self, key: Key) -> Result<(), RequestError> {
        let id = self.id();
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(self.client.topic())
            .with_partitions(vec![partition(key)]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(&id).into())
            .with_v3_and_below_producer_id(self.identity.id.into())
            .with_v3_and_below_producer_epoch(self.identity.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let call = Call::new(Target::TransactionCoordinator(&id), 3, request, |told| {
            let topic = told.results_by_topic_v3_and_below.first()?;
            Some(topic.results_by_partition.first()?.partition_error_code)
        });
        self.client.insist(&call).await.map(drop)
    }

    /// Makes a member's offsets a part of the transaction.
    pub(super) async fn send_offsets(
        &mut self,
        member: &mut Member,
        consumed: Vec<Consumed>,
    ) -> Result<(), RequestError> {
        let id = self.id();
        if self.version == TransactionVersion::One {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(text(&id).into())
                .with_producer_id(self.identity.id.into())
                .with_producer_epoch(self.identity.epoch)
                .with_group_id(text(&member.group).into());
            let call = Call::new(Target::TransactionCoordinator(&id), 3, request, |told| {
                Some(told.error_code)
            });
            self.client.insist(&call).await?;
        }
        let offset = |one: &Consumed| {
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(partition(one.key))
                .with_committed_offset(one.offsets.end.cast_signed())
        };
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(self.client.topic())
            .with_partitions(consumed.iter().map(offset).collect());
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(&id).into())
            .with_producer_id(self.identity.id.into())
            .with_producer_epoch(self.identity.epoch)
            .with_group_id(text(&member.group).into())
            .with_member_id(text(&member.id))
            .with_generation_id_or_member_epoch(member.generation)
            .with_topics(vec![topic]);
        self.consumed = consumed;
        let call = Call::new(
            Target::GroupCoordinator(&member.group),
            self.speaks(3, 5),
            request,
            |told| {
                first_error(
                    told.topics
                        .first()?
                        .partitions
                        .iter()
                        .map(|one| one.error_code),
                )
            },
        );
        let before = member.client.unclear_count;
        let told = member.client.insist(&call.in_transaction(&id)).await;
        self.client.unclear_count += member.client.unclear_count - before;
        told.map(drop)
    }

    /// Disturbs the transaction as its plan says. The transaction must already have sent something.
    /// Only the first call has an effect.
    pub(super) async fn disturb(&mut self) -> Result<(), RequestError> {
        match self.plan {
            _ if self.disturbance.is_some() => {}
            Plan::Fence => {
                // The successor does nothing else.
                self.init(NOBODY, TIMEOUT).await?;
                self.disturbance = Some(Disturbance::Fenced);
            }
            Plan::Oversleep => {
                sleep(OVERSLEEP).await;
                self.disturbance = Some(Disturbance::Overslept);
            }
            Plan::Commit | Plan::Abort | Plan::Abandon => {}
        }
        Ok(())
    }

    /// Ends the transaction as planned if its work has succeeded, and aborts it otherwise. Returns
    /// the outcome of its operation.
    pub(super) async fn finish(&mut self, work: Result<(), RequestError>) -> (Kind, Vec<Note>) {
        let work = match work {
            Ok(()) => self.disturb().await,
            failed => failed,
        };
        let mut commit_asked = None;
        let (end, error) = match (work, self.plan) {
            (work, Plan::Abandon) => (End::Abandoned, work.err()),
            (Ok(()), Plan::Abort) => match self.end(false).await {
                Ok(()) => (End::Aborted, None),
                Err(error) => (End::GivenUp, Some(error)),
            },
            (Ok(()), _) => {
                commit_asked = Some(self.client.run.next_index());
                self.commit().await
            }
            (Err(error), _) => {
                // If this fails too, the next epoch aborts it.
                let _ = self.end(false).await;
                (end_by(&error), Some(error))
            }
        };
        let is_in_doubt = self.version == TransactionVersion::One && self.client.unclear_count > 0;
        let has_ended = matches!(end, End::Committed | End::Aborted);
        if is_in_doubt || !has_ended {
            self.timeout = None;
        }
        if end == End::Aborted || (end == End::Refused && self.disturbance.is_some()) {
            self.untried.retain(|plan| *plan != self.plan);
        }
        if end == End::Abandoned {
            self.abandoned_count += 1;
            self.identity = NOBODY;
            self.client = Client::new(&self.client.run);
        }
        let account = Account {
            version: self.version,
            end,
            disturbance: self.disturbance.take(),
            commit_asked,
            consumed: std::mem::take(&mut self.consumed),
        };
        let mut notes = account.notes();
        notes.extend(error.as_ref().map(RequestError::note));
        let kind = match end {
            End::Committed => Kind::Ok,
            End::Unclear => Kind::Info,
            _ => Kind::Fail,
        };
        (kind, notes)
    }

    async fn commit(&mut self) -> (End, Option<RequestError>) {
        let before = self.client.unclear_count;
        let Err(error) = self.end(true).await else {
            return (End::Committed, None);
        };
        // If an earlier attempt may have committed, the refusal of a later attempt proves nothing.
        let is_clear = self.client.unclear_count == before;
        // These two errors say only that the transaction cannot commit in its current state. A
        // successful abort proves that it has not committed.
        let needs_abort = matches!(
            error,
            RequestError::Refused(
                ResponseError::InvalidTxnState | ResponseError::TransactionAbortable
            )
        );
        let is_failed = is_clear && (!needs_abort || self.end(false).await.is_ok());
        let end = if is_failed {
            end_by(&error)
        } else {
            End::Unclear
        };
        (end, Some(error))
    }

    async fn end(&mut self, commits: bool) -> Result<(), RequestError> {
        let id = self.id();
        let request = EndTxnRequest::default()
            .with_transactional_id(text(&id).into())
            .with_producer_id(self.identity.id.into())
            .with_producer_epoch(self.identity.epoch)
            .with_committed(commits);
        let call = Call::new(
            Target::TransactionCoordinator(&id),
            self.speaks(3, 5),
            request,
            |told| Some(told.error_code),
        );
        let told = self.client.insist(&call).await?;
        if self.version == TransactionVersion::Two {
            self.identity = Identity {
                id: told.producer_id.0,
                epoch: told.producer_epoch,
            };
            self.sequences.clear();
        }
        Ok(())
    }
}

/// The end of a transaction that this error has prevented from committing.
fn end_by(error: &RequestError) -> End {
    if error.is_fenced() {
        End::Refused
    } else if error.is_stale_member() {
        End::StaleMember
    } else {
        End::GivenUp
    }
}
