//! Writes one batch to one partition of a target, as an idempotent producer with `acks=all`. A change
//! of the target's leader therefore repeats no record.

use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla_client::{Link, Said, message};
use ottla_quorum::relay::node_link;
use ottla_replica::ReplicaKey;
use ottla_storage::batch::{BatchBuilder, ProducerStamp};
use ottla_storage::pace::Backoff;
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::init_producer_id::InitProducerIdRequest;
use ottla_wire::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_wire::records::Records;
use tokio::time::{Instant, sleep};

use crate::partition::Partition;

/// A batch is sent again for this long, which outlasts a failover.
const RETRY_FOR: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(200));
const ACKS_TIMEOUT_MS: i32 = 2000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A producer whose batches were all acknowledged. After any other outcome its next sequence number is
/// unknown, and the target could take a new batch for a duplicate.
pub(crate) struct Producer {
    id: ProducerId,
    epoch: ProducerEpoch,
    next: Sequence,
}

pub(crate) enum Failure {
    /// The target's leader does not accept this batch.
    Refused(String),
    /// The batch may have been written.
    Unavailable(String),
}

/// Returns the producer for the next batch.
pub(crate) async fn send(
    partition: &Partition,
    producer: Option<Producer>,
    to: ReplicaKey,
    batch: BatchBuilder,
) -> Result<Producer, Failure> {
    let deadline = Instant::now() + RETRY_FOR;
    let mut producer = match producer {
        Some(producer) => producer,
        None => retry(deadline, async || new_producer(partition).await).await?,
    };
    let stamp = ProducerStamp {
        id: producer.id,
        epoch: producer.epoch,
        base_sequence: Some(producer.next),
    };
    let count = u32::try_from(batch.record_count()).unwrap_or(u32::MAX);
    let batch = batch.producer(stamp).build();
    let batch = batch.map_err(|error| Failure::Refused(error.to_string()))?;
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: ACKS_TIMEOUT_MS,
        topic_data: vec![TopicProduceData {
            name: "".into(),
            topic_id: to.topic.uuid(),
            partition_data: vec![PartitionProduceData {
                index: to.partition.get(),
                records: Some(Records::Shared(batch.into())),
            }],
        }],
    };
    retry(deadline, async || produce(partition, to, &request).await).await??;
    producer.next = producer.next.wrapping_add(count);
    Ok(producer)
}

async fn retry<T>(deadline: Instant, attempt: impl AsyncFn() -> Result<T>) -> Result<T, Failure> {
    let mut backoff = RETRY_BACKOFF;
    loop {
        match attempt().await {
            Ok(done) => return Ok(done),
            Err(error) if Instant::now() >= deadline => {
                return Err(Failure::Unavailable(message(&error)));
            }
            Err(_) => sleep(backoff.fail()).await,
        }
    }
}

async fn new_producer(partition: &Partition) -> Result<Producer> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        ..InitProducerIdRequest::default()
    };
    let answer = link(partition, partition.broker().id)?
        .call(&request)
        .await?;
    let response = answer.decode()?;
    answer.check(response.error_code)?;
    Ok(Producer {
        id: ProducerId::from_wire(response.producer_id).context("it has no producer id")?,
        epoch: ProducerEpoch::from_wire(response.producer_epoch).context("it has no epoch")?,
        next: Sequence::ZERO,
    })
}

/// The outer error is one after which the same batch is sent again.
async fn produce(
    partition: &Partition,
    to: ReplicaKey,
    request: &ProduceRequest<'_>,
) -> Result<Result<(), Failure>> {
    let image = partition.broker().metadata.image();
    let Some(topic) = image.topics().by_id(to.topic) else {
        return Ok(Err(Failure::Unavailable("it was deleted".to_owned())));
    };
    let leader = topic.partition(to.partition).and_then(|it| it.leader);
    let link = link(partition, leader.context("it has no leader")?)?;
    let answer = link.call(request).await?;
    let response = answer.decode()?;
    let mut results = response
        .responses
        .iter()
        .flat_map(|it| &it.partition_responses);
    let result = results.next().context("its leader's answer is empty")?;
    let of_record = result.record_errors.first();
    let of_record = of_record.and_then(|it| it.batch_index_error_message.as_ref());
    let reason = match of_record.or(result.error_message.as_ref()) {
        Some(text) => text.to_string(),
        None => Said(result.error_code).to_string(),
    };
    match result.error_code {
        ErrorCode::None => Ok(Ok(())),
        // The target has lost earlier batches, for example in an unclean election.
        ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId => {
            Ok(Err(Failure::Unavailable(reason)))
        }
        code if code.is_retriable() => Err(anyhow::Error::msg(reason)),
        _ => Ok(Err(Failure::Refused(reason))),
    }
}

fn link(partition: &Partition, to: ottla_metadata::BrokerId) -> Result<Link> {
    let link = node_link(
        partition.broker(),
        &partition.node.to_targets,
        to,
        REQUEST_TIMEOUT,
    );
    link.with_context(|| format!("broker {to} is not registered"))
}
