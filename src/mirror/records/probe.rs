//! Asks a leader for one batch of each of many partitions, outside of any fetch session.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{ClientError, Link};
use ottla_fetcher::records_of;
use ottla_storage::batch::BatchHeader;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use tokio::time::sleep;

use super::feed::{TRANSFER_WITHIN, WAIT_MAX};
use super::last_batch::Reply;
use crate::partition::TopicPartition;

/// The most partitions that one request should name.
pub(crate) const PROBES_MAX: usize = 500;
const ANSWER_BYTES_MAX: i32 = 8 << 20;
/// The maximum number of times that a request is sent to a leader that enforces a quota.
const ATTEMPTS_MAX: usize = 3;

pub(crate) struct Probe {
    pub(crate) key: TopicPartition,
    pub(crate) topic_id: Uuid,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) offset: Offset,
    /// A larger batch arrives only if it is the first one in the answer.
    pub(crate) bytes_max: usize,
}

pub(crate) type Replies = BTreeMap<TopicPartition, Reply>;

/// A partition has no reply if a quota has kept the leader from reading it.
pub(crate) async fn send(link: &Link, probes: &[Probe]) -> Result<Replies, ClientError> {
    let request = request(probes);
    let mut replies = Replies::new();
    for _ in 0..ATTEMPTS_MAX {
        let answer = link.call_waiting(&request, TRANSFER_WITHIN).await?;
        let response = answer.decode()?;
        answer.check(response.error_code)?;
        let throttle = Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0));
        for topic in &response.responses {
            // A response identifies topics by name up to version 12, and by id in later versions.
            let is_meant =
                |it: &&Probe| it.key.topic == *topic.topic || it.topic_id == topic.topic_id;
            let Some(probe) = probes.iter().find(is_meant) else {
                continue;
            };
            for data in &topic.partitions {
                let key = TopicPartition::from_wire(&probe.key.topic, data.partition_index);
                replies.extend(key.zip(reply(data, !throttle.is_zero())));
            }
        }
        if throttle.is_zero() || !replies.is_empty() {
            break;
        }
        sleep(throttle.min(TRANSFER_WITHIN)).await;
    }
    Ok(replies)
}

fn reply(data: &PartitionData<'_>, is_throttled: bool) -> Option<Reply> {
    if data.error_code.is_error() {
        return Some(Reply::Refused(data.error_code));
    }
    match BatchHeader::decode(records_of(data)) {
        Ok(header) => Some(Reply::Batch(header)),
        Err(error) if !error.is_truncation() => Some(Reply::Refused(ErrorCode::CorruptMessage)),
        Err(_) if is_throttled => None,
        Err(_) => Some(Reply::Nothing {
            high_watermark: Offset::from_wire(data.high_watermark)?,
        }),
    }
}

fn request(probes: &[Probe]) -> FetchRequest<'static> {
    let topics = probes
        .chunk_by(|one, next| one.key.topic == next.key.topic)
        .map(|probes| {
            let partitions = probes.iter().map(|it| FetchPartition {
                partition: it.key.index.get(),
                current_leader_epoch: LeaderEpoch::to_wire(it.leader_epoch),
                fetch_offset: it.offset.get(),
                partition_max_bytes: i32::try_from(it.bytes_max).unwrap_or(i32::MAX),
                ..FetchPartition::default()
            });
            FetchTopic {
                topic: probes[0].key.topic.clone().into(),
                topic_id: probes[0].topic_id,
                partitions: partitions.collect(),
            }
        });
    FetchRequest {
        // A leader may have to load the batches from its object store.
        max_wait_ms: i32::try_from(WAIT_MAX.as_millis()).unwrap_or(i32::MAX),
        min_bytes: 1,
        max_bytes: ANSWER_BYTES_MAX,
        topics: topics.collect(),
        ..FetchRequest::default()
    }
}
