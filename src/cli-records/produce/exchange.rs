//! One produce request and its answer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{ClientError, Link};
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ottla_wire::records::Records;

/// One request and its result.
pub(super) struct Exchange {
    pub(super) partitions: Vec<i32>,
    pub(super) outcome: Result<Vec<Answered>, ClientError>,
}

/// A broker's answer for one partition.
pub(super) struct Answered {
    pub(super) partition: i32,
    pub(super) code: ErrorCode,
    pub(super) base_offset: i64,
    pub(super) message: Option<String>,
}

/// The destination and the parameters of a request.
pub(super) struct Target {
    pub(super) link: Arc<Link>,
    pub(super) transactional_id: Option<String>,
    pub(super) topic: String,
    pub(super) topic_id: Uuid,
    pub(super) acks: i16,
    /// How long the broker may delay its response.
    pub(super) held: Duration,
}

/// Sends one batch per partition to the broker that leads all of them.
pub(super) async fn send(target: Target, batches: Vec<(i32, Bytes)>) -> Exchange {
    let partitions: Vec<i32> = batches.iter().map(|(partition, _)| *partition).collect();
    let partition_data = batches
        .into_iter()
        .map(|(index, bytes)| PartitionProduceData {
            index,
            records: Some(Records::Shared(bytes)),
        });
    let request = ProduceRequest {
        transactional_id: target.transactional_id.map(Into::into),
        acks: target.acks,
        timeout_ms: i32::try_from(target.held.as_millis()).unwrap_or(i32::MAX),
        topic_data: vec![TopicProduceData {
            name: target.topic.into(),
            topic_id: target.topic_id,
            partition_data: partition_data.collect(),
        }],
    };
    let outcome = exchange(&target.link, &request, target.held, &partitions).await;
    Exchange {
        partitions,
        outcome,
    }
}

async fn exchange(
    link: &Link,
    request: &ProduceRequest<'_>,
    held: Duration,
    partitions: &[i32],
) -> Result<Vec<Answered>, ClientError> {
    if request.acks == 0 {
        link.tell(request).await?;
        let sent = |&partition: &i32| Answered {
            partition,
            code: ErrorCode::None,
            base_offset: -1,
            message: None,
        };
        return Ok(partitions.iter().map(sent).collect());
    }
    let answer = link.call_waiting(request, held).await?;
    Ok(answered(&answer.decode()?))
}

fn answered(response: &ProduceResponse<'_>) -> Vec<Answered> {
    let partitions = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partition_responses);
    partitions
        .map(|partition| Answered {
            partition: partition.index,
            code: partition.error_code,
            base_offset: partition.base_offset,
            message: partition
                .record_errors
                .first()
                .and_then(|error| error.batch_index_error_message.as_deref())
                .or(partition.error_message.as_deref())
                .map(str::to_owned),
        })
        .collect()
}
