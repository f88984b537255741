//! `ListOffsets`: looks up a partition's first offset, its end offset, or the offset for a
//! timestamp.
//!
//! A new leader reports no end offset to consumers until its high watermark has reached the start
//! of its epoch. Until then, the offset could be lower than one that the previous leader reported,
//! and a consumer that reset to it would move backwards (KIP-207).

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use ottla_replica::Replica;
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::{LeaderEpoch, LogView, Offset, TimestampHit};
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::request::partitions::{self, TopicNameOrId};

const CONSUMER_REPLICA_ID: i32 = -1;
/// The replica id that debugging tools send. Followers, and not just the leader, answer a request
/// with this id.
const DEBUGGING_REPLICA_ID: i32 = -2;
const READ_COMMITTED: i8 = 1;

/// The maximum number of partitions that one request looks up concurrently. A lookup may wait for
/// the disk or the object store.
const CONCURRENT_LOOKUPS_MAX: usize = 16;
/// The first version whose clients understand `OFFSET_NOT_AVAILABLE`.
const FIRST_VERSION_WITH_OFFSET_NOT_AVAILABLE: i16 = 5;

/// The lookup that a request's timestamp field selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OffsetSpec {
    Latest,
    Earliest,
    MaxTimestamp,
    /// The first record on the local disk.
    EarliestLocal,
    /// The last record in the object store.
    LatestTiered,
    /// The first record that has not been uploaded to the object store yet.
    EarliestPending,
    At(WallMillis),
}

impl OffsetSpec {
    /// Parses the timestamp field. Returns `None` for a special value that this version does not
    /// define.
    fn from_timestamp(timestamp: i64, version: i16) -> Option<Self> {
        let (wanted, since) = match timestamp {
            0.. => (Self::At(WallMillis::from_millis(timestamp)), 1),
            -1 => (Self::Latest, 1),
            -2 => (Self::Earliest, 1),
            -3 => (Self::MaxTimestamp, 7),
            -4 => (Self::EarliestLocal, 8),
            -5 => (Self::LatestTiered, 9),
            -6 => (Self::EarliestPending, 11),
            _ => return None,
        };
        (version >= since).then_some(wanted)
    }
}

/// The upper bound of the offsets that the client may see.
#[derive(Clone, Copy, Debug)]
enum UpperBound {
    /// The end of this broker's log, even if this broker is a follower.
    LocalLogEnd,
    LogEnd,
    HighWatermark,
    LastStable,
}

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ListOffsetsRequest<'r>,
) -> ListOffsetsResponse<'r> {
    let upper_bound = match (request.replica_id, request.isolation_level) {
        (CONSUMER_REPLICA_ID, READ_COMMITTED) => UpperBound::LastStable,
        (CONSUMER_REPLICA_ID, _) => UpperBound::HighWatermark,
        (DEBUGGING_REPLICA_ID, _) => UpperBound::LocalLogEnd,
        _ => UpperBound::LogEnd,
    };
    let given = u64::try_from(request.timeout_ms)
        .ok()
        .filter(|it| *it > 0)
        .map(Duration::from_millis);
    let deadline = clock::mono()
        .saturating_add(given.unwrap_or_else(|| cx.broker.live.borrow().remote.lookup_timeout));
    let mut asked_twice = BTreeSet::new();
    let mut asked = BTreeSet::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = (topic.name.clone(), partition.partition_index);
            if !asked.insert(key.clone()) {
                asked_twice.insert(key);
            }
        }
    }
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let is_allowed = authorize(cx, Operation::Describe, Resource::Topic(&topic.name));
        let answers = stream::iter(&topic.partitions).map(async |partition| {
            let index = partition.partition_index;
            let found = if !is_allowed {
                Err(ErrorCode::TopicAuthorizationFailed)
            } else if asked_twice.contains(&(topic.name.clone(), index)) {
                Err(ErrorCode::InvalidRequest)
            } else {
                find_offset(cx, &topic.name, partition, upper_bound, deadline).await
            };
            partition_response(index, found)
        });
        let partitions = answers.buffered(CONCURRENT_LOOKUPS_MAX).collect().await;
        topics.push(ListOffsetsTopicResponse {
            name: topic.name,
            partitions,
        });
    }
    ListOffsetsResponse {
        topics,
        ..ListOffsetsResponse::default()
    }
}

fn partition_response(
    partition_index: i32,
    found: Result<Option<TimestampHit>, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let none = ListOffsetsPartitionResponse {
        partition_index,
        ..Default::default()
    };
    match found {
        Err(error_code) => ListOffsetsPartitionResponse { error_code, ..none },
        Ok(None) => none,
        Ok(Some(hit)) => ListOffsetsPartitionResponse {
            timestamp: hit.timestamp.as_millis(),
            offset: hit.offset.get(),
            leader_epoch: LeaderEpoch::to_wire(hit.leader_epoch),
            ..none
        },
    }
}

async fn find_offset(
    cx: &Context,
    topic: &str,
    asked: &ListOffsetsPartition,
    upper_bound: UpperBound,
    deadline: MonoMillis,
) -> Result<Option<TimestampHit>, ErrorCode> {
    let wanted = OffsetSpec::from_timestamp(asked.timestamp, cx.version)
        .ok_or(ErrorCode::UnsupportedVersion)?;
    let named = TopicNameOrId::Name(topic);
    let index = asked.partition_index;
    let epoch = asked.current_leader_epoch;
    if matches!(upper_bound, UpperBound::LocalLogEnd)
        && let Some((replica, followed)) =
            partitions::find_follower_replica_and_view(cx, named, index, epoch).await?
    {
        let end = followed.log.log_end();
        return look_up_in_log(
            cx,
            &replica,
            &followed.log,
            Some(followed.leader_epoch),
            wanted,
            end,
            deadline,
        )
        .await;
    }
    let (replica, led) = partitions::find_leader_replica_and_view(cx, named, index, epoch).await?;
    let end = match upper_bound {
        UpperBound::LocalLogEnd | UpperBound::LogEnd => led.log.log_end(),
        UpperBound::HighWatermark => led.high_watermark(),
        UpperBound::LastStable => led.last_stable_offset(),
    };
    // Report the log's last epoch instead of the partition's current leader epoch. The two differ
    // in a mirrored log, whose batches keep the lower epochs of the source cluster. Clients order
    // positions by epoch, so the reported epoch must not exceed that of the next batch.
    let found = look_up_in_log(
        cx,
        &replica,
        &led.log,
        led.log.last_epoch(),
        wanted,
        end,
        deadline,
    )
    .await?;
    // KIP-207: a new leader's high watermark may be below an end offset that the previous leader
    // has reported. Until the high watermark reaches the start of this leader epoch, a consumer
    // therefore gets a retriable error instead of the end offset.
    let is_vouched = matches!(upper_bound, UpperBound::LocalLogEnd | UpperBound::LogEnd)
        || led.high_watermark() >= led.state.epoch_start;
    let is_beyond = found.is_none_or(|hit| hit.offset >= end);
    match wanted {
        OffsetSpec::Latest | OffsetSpec::MaxTimestamp | OffsetSpec::At(_)
            if is_beyond && !is_vouched =>
        {
            Err(if cx.version >= FIRST_VERSION_WITH_OFFSET_NOT_AVAILABLE {
                ErrorCode::OffsetNotAvailable
            } else {
                ErrorCode::LeaderNotAvailable
            })
        }
        OffsetSpec::Earliest
        | OffsetSpec::EarliestLocal
        | OffsetSpec::LatestTiered
        | OffsetSpec::EarliestPending
        | OffsetSpec::Latest => Ok(found),
        OffsetSpec::MaxTimestamp | OffsetSpec::At(_) => Ok(found.filter(|hit| hit.offset < end)),
    }
}

async fn look_up_in_log(
    cx: &Context,
    replica: &Replica,
    log: &LogView,
    leader_epoch: Option<LeaderEpoch>,
    wanted: OffsetSpec,
    end: Offset,
    deadline: MonoMillis,
) -> Result<Option<TimestampHit>, ErrorCode> {
    let at = |offset, leader_epoch| {
        Some(TimestampHit {
            offset,
            timestamp: WallMillis::NONE,
            leader_epoch,
        })
    };
    let key = replica.key();
    let remote = &cx.broker.remote;
    let start = remote.log_start(key, log);
    // Look up an offset's leader epoch in the local log only. If the record is only in the object
    // store, its epoch is reported as unknown, so that the request need not wait for a download.
    let at_offset = |offset| at(offset, log.epoch_at(offset));
    let uploaded = remote.log(key).filter(|it| it.manifest.is_some());
    let uploaded = uploaded.and_then(|it| {
        Some((
            Offset::from_wire(it.end)?,
            LeaderEpoch::from_wire(it.last_epoch),
        ))
    });
    Ok(match wanted {
        OffsetSpec::Latest => at(end, leader_epoch),
        OffsetSpec::Earliest => at_offset(start),
        OffsetSpec::EarliestLocal => at_offset(start.max(log.log_start())),
        OffsetSpec::LatestTiered => {
            uploaded.and_then(|(end, epoch)| at(end.saturating_sub(1), epoch))
        }
        OffsetSpec::EarliestPending => {
            at_offset(uploaded.map_or(start, |(end, _)| end)).filter(|_| replica.is_tiered())
        }
        OffsetSpec::MaxTimestamp => {
            cx.broker
                .find_by_timestamp(key, log, None, deadline)
                .await?
        }
        OffsetSpec::At(timestamp) => {
            cx.broker
                .find_by_timestamp(key, log, Some(timestamp), deadline)
                .await?
        }
    })
}
