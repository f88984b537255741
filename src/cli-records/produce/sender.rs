//! The producer's main loop: reads input, fills batches, sends them to every leader, and retries.
//!
//! - Each partition has one batch in flight at a time (see `queue`). Partitions are sent in
//!   parallel, and those with the same leader share a request.
//! - Input is read only while less than [`Source::BUFFERED_SIZE_MAX`] is buffered.
//! - A transient failure is retried until the delivery timeout. A permanent failure stops the run,
//!   unless it affects only one batch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use ottla_cli_base::stops::Stops;
use ottla_client::{Client, Link, Metadata, RETRY_BACKOFF, Topics};
use ottla_storage::batch::NewRecord;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::exchange::{self, Answered, Exchange, Target};
use super::partitioner::{Chooser, Partitioner};
use super::queue::{Identity, Queue, Shape};
use super::report::{Delivery, Summary};
use super::start::{find_topic, init_producer};
use super::transaction::{Transaction, TransactionOptions, check_fenced};

/// The total size of batches at which a request is full.
const REQUEST_SIZE_MAX: usize = 4 * 1024 * 1024;
/// How long a commit waits for a possible signal. Ctrl-C stops a whole pipeline, so the end of the
/// input can arrive before the signal does.
const SIGNAL_WITHIN: Duration = Duration::from_millis(100);

/// Supplies the records to send, and receives their outcomes.
pub(crate) trait Source {
    type Chunk;
    /// Uncompressed bytes that may wait in memory.
    const BUFFERED_SIZE_MAX: usize;

    /// Waits for more records, and returns `None` at the end. Must not lose records when it is
    /// cancelled.
    async fn next(&mut self) -> Option<Self::Chunk>;

    /// Pushes a chunk's records.
    fn feed(&mut self, chunk: Self::Chunk, sender: &mut Sender) -> Result<()>;

    /// Called when the broker has acknowledged a partition's oldest outstanding records.
    fn acknowledged(&mut self, partition: i32, records: usize);

    /// Called when the broker has permanently refused a batch. Returning an error stops the run.
    fn refused(&mut self, reason: &str) -> Result<()>;
}

/// How records are sent.
#[derive(Clone, Debug)]
pub(crate) struct Sending {
    pub topic: String,
    /// Whether to suppress the message that the topic was created.
    pub is_quiet: bool,
    pub acks: i16,
    pub is_idempotent: bool,
    /// All records go here, whatever their key.
    pub partition: Option<i32>,
    pub partitioner: Partitioner,
    pub shape: Shape,
    pub delivery_timeout: Duration,
    /// If set, all records are sent in one transaction, which any failure aborts.
    pub transaction: Option<TransactionOptions>,
}

pub(crate) struct Sender {
    client: Client,
    sending: Sending,
    metadata: Metadata,
    is_metadata_stale: bool,
    producer: Option<Identity>,
    transaction: Option<Transaction>,
    chooser: Chooser,
    queues: BTreeMap<i32, Queue>,
    in_flight: JoinSet<Exchange>,
    summary: Summary,
}

impl Sender {
    /// Looks up the topic, which the broker may create, and registers the producer.
    pub(crate) async fn start(mut client: Client, sending: Sending) -> Result<Self> {
        let metadata = find_topic(&mut client, &sending.topic, sending.is_quiet).await?;
        let count = metadata.existing(&sending.topic)?.partition_count();
        if let Some(partition) = sending.partition
            && !metadata
                .existing(&sending.topic)?
                .partitions
                .contains_key(&partition)
        {
            bail!(
                "topic {} has {count} partitions, numbered from 0, so there is no partition {partition}",
                sending.topic
            );
        }
        let transaction = match sending.transaction.clone() {
            Some(options) => Some(Transaction::begin(&mut client, options).await?),
            None => None,
        };
        let producer = match &transaction {
            Some(transaction) => Some(transaction.producer),
            None if sending.is_idempotent => {
                Some(init_producer(&mut client, sending.delivery_timeout).await?)
            }
            None => None,
        };
        let producer = producer.map(|(id, epoch)| Identity {
            id,
            epoch,
            is_transactional: transaction.is_some(),
        });
        Ok(Self {
            client,
            metadata,
            is_metadata_stale: false,
            producer,
            transaction,
            chooser: Chooser::new(sending.partitioner, count),
            queues: BTreeMap::new(),
            in_flight: JoinSet::new(),
            summary: Summary::new(&sending.topic),
            sending,
        })
    }

    /// Sends all input, then waits for every response. The summary counts the acknowledged records
    /// even if this returns an error.
    pub(crate) async fn run<S: Source>(&mut self, source: &mut S) -> Result<()> {
        let mut stops = if self.transaction.is_some() {
            Stops::listen()
        } else {
            Stops::ctrl_c_only()
        }?;
        let mut has_input = true;
        loop {
            self.refresh().await?;
            if let Some(transaction) = &mut self.transaction {
                let partitions = self.queues.keys().copied();
                transaction
                    .add(&mut self.client, &self.sending.topic, partitions)
                    .await?;
            }
            self.dispatch(!has_input)?;
            if !has_input && self.queues.values().all(Queue::is_empty) {
                if self.transaction.is_some() && timeout(SIGNAL_WITHIN, stops.next()).await.is_ok()
                {
                    bail!("interrupted");
                }
                return Ok(());
            }
            let ready_at = self.next_ready(!has_input);
            let may_read = has_input && self.buffered() < S::BUFFERED_SIZE_MAX;
            tokio::select! {
                chunk = source.next(), if may_read => match chunk {
                    Some(chunk) => source.feed(chunk, self)?,
                    None => has_input = false,
                },
                Some(done) = self.in_flight.join_next(), if !self.in_flight.is_empty() => {
                    // A panic in a task is a bug in this program, so propagate it.
                    let exchange = done
                        .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
                    self.settle(exchange, source)?;
                }
                () = sleep_until(ready_at) => {}
                () = stops.next() => {
                    if !has_input || self.transaction.is_some() {
                        bail!("interrupted");
                    }
                    // Stop reading, but still send the records that were read. A second Ctrl-C
                    // aborts that too.
                    has_input = false;
                }
            }
        }
    }

    /// Commits the transaction after a successful run, and aborts it otherwise. Returns `None` if
    /// there is no transaction.
    pub(super) async fn end_transaction(&mut self, run: &Result<()>) -> Option<Result<()>> {
        Some(
            self.transaction
                .as_ref()?
                .end(&mut self.client, run.is_ok())
                .await,
        )
    }

    pub(crate) fn into_summary(self) -> Summary {
        self.summary
    }

    pub(crate) fn summary(&self) -> &Summary {
        &self.summary
    }

    pub(super) fn partition_count(&self) -> Result<u32> {
        let topic = self.metadata.existing(&self.sending.topic)?;
        Ok(topic.partition_count())
    }

    /// Queues a record, and returns its partition.
    pub(crate) fn push(&mut self, record: &NewRecord<'_>, now: MonoMillis) -> Result<i32> {
        let mut chosen = || self.chooser.choose(record.key, rand::random());
        let partition = match self.sending.partition {
            Some(partition) => partition,
            None => i32::try_from(chosen()).context("the partition number is out of range")?,
        };
        self.push_to(partition, record, now)?;
        Ok(partition)
    }

    /// Queues a record for a partition that the topic has.
    pub(super) fn push_to(
        &mut self,
        partition: i32,
        record: &NewRecord<'_>,
        now: MonoMillis,
    ) -> Result<()> {
        self.summary.read();
        let shape = self.sending.shape;
        let queue = self
            .queues
            .entry(partition)
            .or_insert_with(|| Queue::new(shape));
        let is_full = queue.push(record, now).context("a record cannot be sent")?;
        if is_full {
            self.move_on_from(partition);
        }
        Ok(())
    }

    /// Records without a key go to another partition from now on.
    pub(crate) fn move_on_from(&mut self, partition: i32) {
        self.chooser
            .batch_filled(partition.unsigned_abs(), rand::random());
    }

    fn next_ready(&self, is_flushing: bool) -> Option<MonoMillis> {
        let ready = self
            .queues
            .values()
            .filter_map(|queue| queue.ready_at(is_flushing));
        ready.min()
    }

    /// Refreshes the metadata if they are marked as stale.
    async fn refresh(&mut self) -> Result<()> {
        if !self.is_metadata_stale {
            return Ok(());
        }
        let topics = Topics::Named {
            names: std::slice::from_ref(&self.sending.topic),
            may_create: false,
        };
        match self.client.metadata(topics).await {
            Ok(metadata) => {
                self.is_metadata_stale = false;
                if let Ok(topic) = metadata.existing(&self.sending.topic) {
                    self.chooser.grow(topic.partition_count());
                    self.metadata = metadata;
                }
                Ok(())
            }
            // The queues enforce the delivery timeout, and the next retry triggers another refresh.
            Err(error) if error.is_transient() => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Sends all batches that are ready, in as many requests as needed.
    fn dispatch(&mut self, is_flushing: bool) -> Result<()> {
        let now = clock::mono();
        let mut by_leader: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        let mut leaderless = Vec::new();
        for (partition, queue) in &self.queues {
            if queue
                .ready_at(is_flushing)
                .is_some_and(|ready| ready <= now)
            {
                match self.leader_of(*partition) {
                    Some(leader) => by_leader.entry(leader).or_default().push(*partition),
                    None => leaderless.push(*partition),
                }
            }
        }
        for partition in leaderless {
            self.postpone(partition, &"the partition has no leader", now)?;
        }
        for (leader, partitions) in by_leader {
            let link = match self.client.broker(leader) {
                Ok(link) => link,
                Err(error) => {
                    for partition in partitions {
                        self.postpone(partition, &error, now)?;
                    }
                    continue;
                }
            };
            let mut batches = Vec::new();
            let mut size = 0;
            for partition in partitions {
                let Some(queue) = self.queues.get_mut(&partition) else {
                    continue;
                };
                let Some(bytes) = queue.take(self.producer)? else {
                    continue;
                };
                size += bytes.len();
                batches.push((partition, bytes));
                if size >= REQUEST_SIZE_MAX {
                    self.send(&link, std::mem::take(&mut batches));
                    size = 0;
                }
            }
            if !batches.is_empty() {
                self.send(&link, batches);
            }
        }
        Ok(())
    }

    fn leader_of(&self, partition: i32) -> Option<i32> {
        let topic = self.metadata.topics.get(&self.sending.topic)?;
        topic.partitions.get(&partition)?.leader
    }

    /// Schedules a retry for a batch that could not be sent at all.
    fn postpone(
        &mut self,
        partition: i32,
        why: &dyn std::fmt::Display,
        now: MonoMillis,
    ) -> Result<()> {
        if let Some(queue) = self.queues.get_mut(&partition) {
            queue.take(self.producer)?;
        }
        self.retry(partition, why, now)
    }

    fn retry(
        &mut self,
        partition: i32,
        why: &dyn std::fmt::Display,
        now: MonoMillis,
    ) -> Result<()> {
        self.is_metadata_stale = true;
        let Some(queue) = self.queues.get_mut(&partition) else {
            return Ok(());
        };
        let waits_since = queue.retry(now.saturating_add(RETRY_BACKOFF));
        let waited = waits_since.map_or_default(|since| now.since(since));
        if waited >= self.sending.delivery_timeout {
            bail!(
                "writing to partition {partition} timed out after {} s: {why}",
                self.sending.delivery_timeout.as_secs()
            );
        }
        Ok(())
    }

    fn send(&mut self, link: &Arc<Link>, batches: Vec<(i32, Bytes)>) {
        let topic = self.metadata.topics.get(&self.sending.topic);
        let target = Target {
            link: Arc::clone(link),
            transactional_id: self.transaction.as_ref().map(|it| it.id.clone()),
            topic: self.sending.topic.clone(),
            topic_id: topic.map_or_default(|topic| topic.id),
            acks: self.sending.acks,
            held: self.client.timeout(),
        };
        self.in_flight.spawn(exchange::send(target, batches));
    }

    fn settle(&mut self, exchange: Exchange, source: &mut impl Source) -> Result<()> {
        let now = clock::mono();
        match exchange.outcome {
            Err(error) if error.is_transient() => {
                for partition in exchange.partitions {
                    self.retry(partition, &error, now)?;
                }
                Ok(())
            }
            Err(error) => Err(error.into()),
            Ok(answers) => {
                let mut unanswered = exchange.partitions;
                for answer in answers {
                    unanswered.retain(|partition| *partition != answer.partition);
                    self.settle_one(&answer, now, source)?;
                }
                for partition in unanswered {
                    self.retry(
                        partition,
                        &"the partition is missing from the broker's response",
                        now,
                    )?;
                }
                Ok(())
            }
        }
    }

    fn settle_one(
        &mut self,
        answer: &Answered,
        now: MonoMillis,
        source: &mut impl Source,
    ) -> Result<()> {
        let partition = answer.partition;
        let Some(queue) = self.queues.get_mut(&partition) else {
            return Ok(());
        };
        let text = || match &answer.message {
            Some(message) => format!("{} ({})", message, answer.code.name()),
            None => format!("{} ({})", answer.code.message(), answer.code.name()),
        };
        match answer.code {
            // A duplicate means that an earlier attempt reached the log, and only its response was
            // lost.
            ErrorCode::None | ErrorCode::DuplicateSequenceNumber => {
                let has_offset = answer.code == ErrorCode::None && answer.base_offset >= 0;
                if let Some(records) = queue.acknowledged() {
                    self.summary.delivered(Delivery {
                        partition,
                        records,
                        base_offset: has_offset.then_some(answer.base_offset),
                    });
                    source.acknowledged(partition, records);
                }
            }
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge if queue.split() => {}
            ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::InvalidRecord
            | ErrorCode::InvalidTimestamp
                if self.transaction.is_none() =>
            {
                let records = queue.refused().unwrap_or_default();
                self.summary.refused(records, &text());
                source.refused(&text())?;
            }
            code if code.is_retriable() => {
                if let Some(leader) = self.leader_of(partition) {
                    self.client.note_refusal(leader, code);
                }
                self.retry(partition, &text(), now)?;
            }
            code => {
                if self.transaction.is_some() {
                    check_fenced(code)?;
                }
                bail!("partition {partition}: {}", text());
            }
        }
        Ok(())
    }

    /// Bytes of records that wait to be sent or acknowledged.
    fn buffered(&self) -> usize {
        self.queues.values().map(Queue::buffered).sum()
    }
}

/// Never completes if there is no deadline.
async fn sleep_until(deadline: Option<MonoMillis>) {
    match deadline {
        Some(deadline) => tokio::time::sleep(deadline.since(clock::mono())).await,
        None => std::future::pending().await,
    }
}
